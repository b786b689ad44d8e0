//! A rejected start changes nothing important in the home.

use super::*;
use crate::readiness::tests::Folder;
use messages::gossip_store::Setting;
use messages::observer::FactKey;
use messages::ports::store::Asker;
use messages::{Accepting, Address, Label, List, Seed, Ticket, Welcome};
use operations::{Inspect, Invite, ListInvitations, NameComputer, NewTicket, Pause, Remove};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::PathBuf;
use tokio::task::spawn_blocking;

const ANY: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// A ticket of the node that runs on this home.
async fn ticket(home: PathBuf) -> String {
    let made = spawn_blocking(move || operations::Node::new(&home).get(NewTicket::default()));
    made.await.unwrap().unwrap().ticket.to_string()
}

/// How many networks the node that runs on this home is in.
async fn networks(home: PathBuf) -> usize {
    let status = spawn_blocking(move || operations::Node::new(&home).get(Inspect {}));
    let snapshot = status.await.unwrap().unwrap().snapshot;
    let keys = snapshot.facts.iter().map(|(key, _)| key);
    keys.filter(|key| matches!(key, FactKey::Network(_)))
        .count()
}

/// Parts of the reason, and what a configuration is refused for.
type Refused<'a> = ([&'a str; 2], &'a dyn Fn(&mut Config));

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_start_leaves_no_membership_behind() {
    let (inviter, folder) = (Folder::new("inviter"), Folder::new("refused"));
    let a = Node::start(inviter.config(ANY)).await.unwrap();
    let ticket = ticket(inviter.config(ANY).home).await;
    let with_ticket = || Config {
        join: vec![ticket.clone()],
        ..folder.config(ANY)
    };
    let home = with_ticket().home;
    let (client, peer) = (
        TcpListener::bind(ANY).unwrap(),
        UdpSocket::bind(ANY).unwrap(),
    );
    let (client, peer) = (client.local_addr().unwrap(), peer.local_addr().unwrap());
    let (port, peer_port) = (client.port().to_string(), peer.port().to_string());
    let refusals: [Refused<'_>; 5] = [
        (["invitation", ""], &|it| it.join.push("hello".to_owned())),
        (["--engine llama", "builtin"], &|it| {
            it.models = vec!["builtin".to_owned()]
        }),
        (["--api", &port], &|it| it.api = client),
        (["--console", &port], &|it| it.console = client),
        (["--listen", &peer_port], &|it| it.listen = vec![peer]),
    ];
    for (parts, change) in refusals {
        let mut config = with_ticket();
        change(&mut config);
        let refused = Node::start(config).await.unwrap_err().to_string();
        let is_told = parts.iter().all(|part| refused.contains(part));
        assert!(is_told, "{parts:?}: {refused}");
        let database = Database::open(&Home::open(&home).unwrap()).unwrap();
        assert_eq!(database.memberships().unwrap(), Vec::new(), "{refused}");
    }
    let b = Node::start(with_ticket()).await.unwrap();
    assert_eq!(networks(home).await, 2, "its own and the joined one");
    b.stop().await;
    a.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_starts_at_once_in_the_home_and_on_the_ports_of_one_that_has_stopped() {
    let folder = Folder::new("again");
    let mut config = folder.config(ANY);
    for _ in 0..5 {
        let node = Node::start(config.clone()).await.unwrap();
        let Addresses { api, console } = node.addresses();
        (config.api, config.console) = (api, console);
        node.stop().await;
        Database::open(&Home::open(&config.home).unwrap()).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_network_that_is_joined_is_remembered_and_has_its_records_before_its_roster() {
    let (inviter, folder) = (Folder::new("host"), Folder::new("guest"));
    let a = Node::start(inviter.config(ANY)).await.unwrap();
    let ticket = ticket(inviter.config(ANY).home).await;
    a.stop().await;
    let b = Node::start(folder.config(ANY)).await.unwrap();
    let (services, database) = (&b.services, b.services.database());
    let Running {
        networks,
        clock,
        actors_of,
        ..
    } = &*services.running;
    assert!(networks.join("hello", clock.now().wall).is_err());
    assert_eq!(database.memberships().unwrap(), Vec::new());
    let seed = networks.join(&ticket, clock.now().wall).unwrap();
    let (network, [records, publisher, roster]) = (seed.network, actors_of(seed));
    let remembered = database.memberships().unwrap();
    assert_eq!(remembered.len(), 1);
    assert_eq!(remembered[0].network(), network);
    assert_eq!(records.at, Address::GossipStore(network));
    assert_eq!(publisher.at, Address::Publisher(network));
    assert_eq!(roster.at, Address::Roster(network));
    let Seed::GossipStore(seed) = records.seed else {
        panic!("{:?}", records.seed)
    };
    assert_eq!((seed.network, seed.me), (network, services.me));
    let Seed::Roster(seed) = roster.seed else {
        panic!("{:?}", roster.seed)
    };
    assert_eq!((seed.network, seed.me), (network, services.me));
    b.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_community_that_is_joined_at_a_start_is_closed_until_its_user_opens_it() {
    let (inviter, folder) = (Folder::new("community"), Folder::new("member"));
    let a = Node::start(inviter.config(ANY)).await.unwrap();
    let text = ticket(inviter.config(ANY).home).await;
    a.stop().await;
    let ticket = Ticket::parse(&text).unwrap();
    let home = folder.config(ANY).home;
    let me = load_or_create(&Home::open(&home).unwrap()).unwrap().node();
    let welcome = Welcome {
        name: Label::truncated("friends"),
        credential: membership::join(&ticket, me),
        addrs: List::new(),
        relays: List::new(),
    };
    let config = Config {
        join: vec![welcome.to_string()],
        ..folder.config(ANY)
    };
    Node::start(config).await.unwrap().stop().await;
    let network = ticket.grant.grant.network();
    let database = Database::open(&Home::open(&home).unwrap()).unwrap();
    let rows = database.load(Asker::GossipStore(network)).unwrap();
    for setting in [
        Setting::Accepting(Accepting::Busy),
        Setting::AutoGossip(false),
    ] {
        let (key, value) = messages::gossip_store::setting_row(network, &setting);
        assert!(rows.contains(&(key, value.unwrap())), "{setting:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_program_gives_its_node_commands_without_a_socket_or_a_process() {
    let folder = Folder::new("commands");
    let node = Node::start(folder.config(ANY)).await.unwrap();
    let client = node.operations();
    #[cfg(unix)]
    std::fs::remove_file(driver_control::find(&folder.0.join("home"))).unwrap();
    let used = spawn_blocking(move || {
        let person = Some("Ben".to_owned());
        let invite = Invite {
            person,
            ..Default::default()
        };
        assert!(client.run(invite).unwrap().value.link.len() > 100);
        let mut remove = Remove {
            name: "nobody".to_owned(),
            ..Default::default()
        };
        assert_eq!(
            client.run(remove.clone()).unwrap_err().code(),
            "member_not_found"
        );
        remove.name = "ben".to_owned();
        client.run(remove.clone()).unwrap();
        assert!(
            client
                .run(ListInvitations { network: None })
                .unwrap()
                .value
                .tickets[0]
                .revoked
        );
        let paused = client.run(Pause { paused: true });
        assert_eq!(paused.unwrap().json().to_string(), r#"{"paused":true}"#);
        let named = client
            .run(NameComputer {
                name: "shed".to_owned(),
            })
            .unwrap();
        assert!(named.value.is_in_force && named.warnings.len() == 1);
        client
    });
    let client = used.await.unwrap();
    node.stop().await;
    // It must not mistake the stopped node for a folder that it may write.
    let late = spawn_blocking(move || client.run(Pause { paused: false }))
        .await
        .unwrap();
    assert_eq!(late.unwrap_err().code(), "busy");
    assert!(read_rules(&folder.0.join("home")).unwrap().is_paused);
}
