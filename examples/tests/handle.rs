//! Real nodes in this process, through their handles.

use crate::Folder;
use node::actor::{Actor, Context, Error, Name, Outcome, Registration, Sender};
use node::{Builder, Chat, Delta, Event, Events, Handle, Node};
use serde::{Deserialize, Serialize};
use std::time::Duration;

pub(crate) const PATIENCE: Duration = Duration::from_secs(30);
const TALLY: Name<Tally> = Name::new("tally");

#[derive(Default, Serialize, Deserialize)]
struct Tally(u64);

impl Actor for Tally {
    /// The number that must be the next one, and padding.
    type Message = (u64, String);
    type Reply = u64;
    type Tag = ();

    fn start(&mut self, ctx: &mut Context<Self>) -> Outcome {
        self.0 = ctx.load("count")?.unwrap_or(0);
        Ok(())
    }

    fn handle(&mut self, ctx: &mut Context<Self>, from: Sender<u64>, it: Self::Message) -> Outcome {
        assert_eq!(it.0, self.0 + 1);
        self.0 += 1;
        if from.is_asking() {
            ctx.save("count", &self.0)?;
        }
        Ok(ctx.reply(&from, &self.0)?)
    }

    fn facts(&self) -> Vec<(&'static str, String)> {
        vec![("count", self.0.to_string())]
    }
}

fn tally() -> Registration {
    Registration::new(TALLY, Tally::default).shared()
}

pub(crate) fn builder(folder: &Folder, name: &str) -> Builder {
    let builder = Node::builder().home(folder.join(name)).name(name);
    builder.listen("127.0.0.1:0".parse().unwrap())
}

pub(crate) async fn guest_of(server: &Handle, folder: &Folder) -> Handle {
    let link = server.invite("ben").await.unwrap().link;
    builder(folder, "laptop").join(link).start().await.unwrap()
}

async fn until(events: &mut Events, is_it: impl Fn(&Event) -> bool) {
    let found = async { while !is_it(&events.next().await.unwrap()) {} };
    tokio::time::timeout(PATIENCE, found).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_handle_chats_lists_pauses_and_reports_changes() {
    let folder = Folder::new("handle");
    let server = builder(&folder, "desk")
        .serve("scripted")
        .start()
        .await
        .unwrap();
    let client = guest_of(&server, &folder).await;
    assert_eq!(
        client.node().addresses().api.port() + client.node().addresses().console.port(),
        0
    );
    let chat = Chat::new("scripted").user("Hello").seed(3).max_tokens(20);
    let mut answer = client.chat(chat.clone()).await.unwrap();
    let (mut text, mut done) = (String::new(), None);
    while let Some(delta) = answer.next().await {
        let delta = delta.unwrap();
        if let Delta::Text(more) = &delta {
            text.push_str(more);
        } else if let Delta::Done(end) = delta {
            done = Some((end.completion_tokens, end.is_truncated));
        }
    }
    assert_eq!(
        (text, done),
        (simulation::expected_text(3, 20), Some((20, true)))
    );
    let mut events = client.events();
    until(
        &mut events,
        |it| matches!(it, Event::Online(desk) if desk.computer == "desk"),
    )
    .await;
    until(
        &mut events,
        |it| matches!(it, Event::Models(all) if *all == client.models()),
    )
    .await;
    assert_eq!(client.models()[0].name, "scripted");
    let members = client.members().await.unwrap();
    assert_eq!((&*members[0].person, members[1].node), ("ben", server.id()));
    let refused = client
        .chat(chat.clone().temperature(9.0))
        .await
        .unwrap_err();
    assert_eq!(refused.code, "invalid_value");
    server.pause(true).await.unwrap();
    assert!(client.chat(chat.clone()).await.is_err());
    let own = server.chat(chat).await.unwrap().text().await;
    assert_eq!(own.unwrap(), simulation::expected_text(3, 20));
    let missing = client.pull("absent").await.unwrap_err();
    assert!(matches!(missing, node::Error::Download(_)), "{missing}");
    server.stop().await;
    until(
        &mut events,
        |it| matches!(it, Event::Offline(desk) if desk.computer == "desk"),
    )
    .await;
    client.stop().await;
    while events.next().await.is_some() {}
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_cross_real_streams_in_order_and_saved_state_outlasts_a_panic_and_a_stop() {
    let folder = Folder::new("tally");
    let server = builder(&folder, "desk")
        .actor(tally())
        .start()
        .await
        .unwrap();
    let client = guest_of(&server, &folder).await;
    let to = TALLY.at(server.id());
    client.wait_for(to, PATIENCE).await.unwrap();
    assert_eq!(client.group(TALLY), [to]);
    for number in 1..=1_000 {
        let message = (
            number,
            "x".repeat(if number % 25 == 1 { 250_000 } else { 10 }),
        );
        match number % 100 {
            0 => assert_eq!(client.ask(to, &message, PATIENCE).await, Ok(number)),
            _ => client.tell(to, &message).unwrap(),
        }
    }
    assert_eq!(
        client.tell(to, &(0, "x".repeat(300_000))),
        Err(Error::TooLarge)
    );
    let wrong = (0, String::new());
    let ended = tokio::join!(biased; client.watch(to), client.ask(to, &wrong, PATIENCE));
    assert_eq!(ended, (Error::ActorEnded, Err(Error::ActorEnded)));
    client.wait_for(to, PATIENCE).await.unwrap();
    assert_eq!(
        client.ask(to, &(1_001, String::new()), PATIENCE).await,
        Ok(1_001)
    );
    server.stop().await;
    let server = builder(&folder, "desk")
        .actor(tally())
        .start()
        .await
        .unwrap();
    assert_eq!(
        server.ask(to, &(1_002, String::new()), PATIENCE).await,
        Ok(1_002)
    );
    // A single tell leaves although nothing follows it. This one ends the actor.
    let ended = tokio::join!(biased; server.watch(to), async { server.tell(to, &wrong) });
    assert_eq!(ended, (Error::ActorEnded, Ok(())));
    tokio::join!(client.stop(), server.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_shows_restarts_and_records_an_actor_and_its_recording_replays() {
    let folder = Folder::new("console");
    let node = builder(&folder, "desk")
        .actor(tally())
        .start()
        .await
        .unwrap();
    let (to, directory) = (TALLY.at(node.id()), node.node().directory());
    let address = |name: &str| {
        let mut all = directory.addresses().into_iter();
        all.find(|it| it.to_string() == name).unwrap()
    };
    let mut number = 0;
    for name in ["app/tally", "exchange", "app/handle"] {
        let (_, was_running) =
            tokio::join!(biased; node.watch(to), async { directory.kill(address(name)) });
        assert!(was_running);
        node.wait_for(to, PATIENCE).await.unwrap();
        number += 1;
        assert_eq!(
            node.ask(to, &(number, String::new()), PATIENCE).await,
            Ok(number),
            "{name}"
        );
    }
    let tally_at = address("app/tally");
    assert!(tally_at.profile().is_private && directory.record(tally_at));
    assert_eq!(
        node.ask(to, &(4, "a secret".to_owned()), PATIENCE).await,
        Ok(4)
    );
    let operations = node.node().operations();
    let status = tokio::task::spawn_blocking(move || operations.snapshot().unwrap());
    let children = status.await.unwrap().snapshot.children;
    assert!(children.iter().any(|(who, _)| *who == tally_at));
    let file = directory.recorder().file(tally_at).unwrap();
    assert!(
        simulation::Rewound::open(&file)
            .unwrap_err()
            .to_string()
            .contains("open_with")
    );
    let steps = Vec::from_iter(simulation::Rewound::open_with(&file, tally()).unwrap());
    let change = ("count", "3".to_owned(), "4".to_owned());
    assert!(
        steps.iter().any(|step| step.changed.contains(&change)),
        "{steps:?}"
    );
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_that_cannot_work_says_what_to_do() {
    let folder = Folder::new("refused");
    let home = || builder(&folder, "desk");
    let elsewhere = node::NetworkId([1; 32]);
    let engine = if cfg!(feature = "llama") {
        "run_engine_if_asked"
    } else {
        "feature `llama`"
    };
    for (builder, says) in [
        (Node::builder(), ".home("),
        (home().serve("builtin"), engine),
        (home().actor(tally()).actor(tally()), "`tally` is taken"),
        (home().actor(tally().network(elsewhere)), "has not joined"),
        (home().network(elsewhere), "has not joined"),
        (home().api("0.0.0.0:0".parse().unwrap()), "API key"),
    ] {
        let error = builder.start().await.unwrap_err().to_string();
        assert!(error.contains(says), "{error}");
    }
    let node = home()
        .api("127.0.0.1:0".parse().unwrap())
        .start()
        .await
        .unwrap();
    let addresses = node.node().addresses();
    assert!(std::net::TcpStream::connect(addresses.api).is_ok() && addresses.console.port() == 0);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_ticket_chooses_the_network_and_a_dropped_handle_ends_its_events() {
    let folder = Folder::new("networks");
    let mut both = builder(&folder, "laptop");
    let mut networks = Vec::new();
    for name in ["home", "work"] {
        let owner = builder(&folder, name).start().await.unwrap();
        both = both.join(owner.invite("ben").await.unwrap().ticket);
        networks.push(owner.network());
        owner.stop().await;
    }
    let node = both.start().await.unwrap();
    assert_eq!(node.network(), networks[1]);
    node.stop().await;
    let undecided = builder(&folder, "laptop").start().await.unwrap_err();
    assert!(undecided.to_string().contains(".network("), "{undecided}");
    let chosen = builder(&folder, "laptop").network(networks[0]);
    let node = chosen.start().await.unwrap();
    assert_eq!(node.network(), networks[0]);
    let mut events = node.events();
    drop(node);
    let ended = async { while events.next().await.is_some() {} };
    tokio::time::timeout(PATIENCE, ended).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_driver_keeps_its_state_until_it_panics() {
    const SUM: Name<node::actor::Driver<u64, u64>> = Name::new("sum");
    let driver = Registration::driver(SUM, || {
        let mut sum = 0;
        move |more: u64| {
            assert_ne!(more, 0);
            sum += more;
            sum
        }
    });
    let folder = Folder::new("driver");
    let node = builder(&folder, "desk").actor(driver).start().await;
    let node = node.unwrap();
    let to = SUM.at(node.id());
    node.wait_for(to, PATIENCE).await.unwrap();
    assert_eq!(node.ask(to, &2, PATIENCE).await, Ok(2));
    assert_eq!(node.ask(to, &3, PATIENCE).await, Ok(5));
    assert_eq!(node.ask(to, &0, PATIENCE).await, Err(Error::ActorEnded));
    node.wait_for(to, PATIENCE).await.unwrap();
    assert_eq!(node.ask(to, &4, PATIENCE).await, Ok(4));
    node.stop().await;
}
