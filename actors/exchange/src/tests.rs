//! Tests for hostile peers and full mailboxes. See also `simulation/src/tests/actors.rs`.

use super::*;
use kernel::{Bench, Effect, Incarnation};
use messages::ports::actor_stream::{Event, WINDOW};
use messages::wire::actors::ActorFrame;
use messages::wire::actors::{Directory, Payload};
use messages::{LinkId, Wall};

const ME: NodeId = NodeId([2; 32]);
const PEER: NodeId = NodeId([1; 32]);
const HOME: NetworkId = NetworkId([7; 32]);
const LINK: LinkId = LinkId(3);
const STREAM: Stream = Stream {
    network: HOME,
    peer: PEER,
    id: Token(9),
};

fn name(text: &str) -> ActorName {
    ActorName::new(text).unwrap()
}

fn tell(from: &str, to: &str, bytes: usize) -> Envelope {
    Envelope {
        from: name(from),
        to: name(to),
        body: Body::Tell(Payload(vec![0; bytes].into())),
    }
}

fn frames(envelope: Envelope) -> Input {
    Input::Stream(STREAM, Event::Frames(vec![ActorFrame::Envelope(envelope)]))
}

fn session(is_admitted: bool) -> Input {
    let (link, person) = (LINK, Name::new("ben"));
    Input::Session {
        network: HOME,
        peer: PEER,
        admitted: is_admitted.then_some(Admitted { link, person }),
    }
}

fn started() -> Bench<Exchange> {
    let actor = |(text, network, is_shared)| app::Seed {
        name: name(text),
        me: ME,
        network,
        person: Name::default(),
        is_shared,
        all_networks: None,
        is_driver: false,
        shares_children: is_shared,
        spawned: None,
    };
    let other = NetworkId([8; 32]);
    let actors = [
        ("shared", HOME, true),
        ("private", HOME, false),
        ("other", other, true),
    ];
    let actors = actors.map(actor).to_vec();
    let mut bench = Bench::new(Exchange::new(Seed { me: ME, actors }), Wall(0));
    bench.signal(Signal::Started(Incarnation { boot: 1, n: 5 }));
    bench
}

fn up() -> Bench<Exchange> {
    let mut bench = started();
    bench.tell(session(true));
    let shown = Directory::truncated([(name("shared"), 0)]);
    let effects = bench.tell(Input::Stream(STREAM, Event::Accepted(LINK)));
    assert_eq!(effects.last(), Some(&write(ActorFrame::Directory(shown))));
    let theirs = vec![ActorFrame::Directory(Directory::new())];
    assert_eq!(
        bench
            .tell(Input::Stream(STREAM, Event::Frames(theirs)))
            .len(),
        2
    );
    bench
}

fn write(frame: ActorFrame) -> Effect {
    Effect::Tell(STREAM.command(Command::Write(vec![frame])))
}

fn closed() -> Effect {
    Effect::Tell(STREAM.command(Command::Close))
}

#[test]
fn peer_reaches_only_actors_shared_with_its_network() {
    for to in ["private", "other", "absent"] {
        let notice = tell("theirs", to, 1).rejected(Rejection::NoActor).unwrap();
        let effects = up().tell(frames(tell("theirs", to, 1)));
        assert_eq!(effects, [write(ActorFrame::Envelope(notice))], "{to}");
    }
    let (node, person, envelope) = (PEER, Name::new("ben"), tell("theirs", "shared", 1));
    let effects = up().tell(frames(envelope.clone()));
    let delivery = app::Input::Deliver {
        node,
        person,
        envelope: envelope.into(),
    };
    assert_eq!(
        effects,
        [Effect::Tell(Message::App(name("shared"), delivery))]
    );
}

#[test]
fn closes_stream_from_unadmitted_peer() {
    let accept = |link| Input::Stream(STREAM, Event::Accepted(link));
    assert_eq!(started().tell(accept(LINK)), [closed()]);
    assert_eq!(up().tell(accept(LinkId(4))), [closed()]);
    let mut bench = up();
    assert_eq!(bench.tell(session(false))[0], closed());
    assert_eq!(bench.tell(frames(tell("theirs", "shared", 1))), [closed()]);
}

#[test]
fn message_before_directory_closes_stream() {
    let mut bench = started();
    bench.tell(session(true));
    bench.tell(Input::Stream(STREAM, Event::Accepted(LINK)));
    assert_eq!(bench.tell(frames(tell("theirs", "shared", 1))), [closed()]);
}

#[test]
fn full_queue_does_not_block_other_actors() {
    let mut bench = up();
    let mut send = |from| bench.tell(Input::Send(vec![(PEER, tell(from, "theirs", 200_000))]));
    let is_rejected =
        |effects: Vec<Effect>| matches!(effects[..], [Effect::Tell(Message::App(..))]);
    let accepted = (0..100)
        .take_while(|_| !is_rejected(send("shared")))
        .count();
    assert_eq!(accepted, WINDOW - 1 + peer::QUEUED_BYTES_MAX / 200_000);
    assert_eq!(send("private"), []);
}

#[test]
fn closes_stream_when_unread_notices_overflow() {
    let mut bench = up();
    let absent = |n: usize| frames(tell("theirs", &format!("absent-{n}"), 1));
    let last = (0..2 * peer::NOTICES_MAX).find(|n| bench.tell(absent(*n)).contains(&closed()));
    assert_eq!(last, Some(peer::NOTICES_MAX + WINDOW - 1));
}

#[test]
fn resends_latest_report_after_full_mailbox() {
    let mut bench = up();
    bench.tell(session(false));
    let gone = Message::App(name("shared"), app::Input::Node(PEER, None));
    assert_eq!(
        bench.signal(Signal::returned(gone.clone(), ReturnReason::Busy)),
        []
    );
    bench.pass(TELL_AGAIN);
    assert_eq!(bench.wake(), [Effect::Tell(gone)]);
}

#[test]
fn drops_unsolicited_rejection_notices() {
    let (mut bench, sent) = (up(), tell("private", "theirs", 1));
    let notice = || frames(sent.rejected(Rejection::MailboxFull).unwrap());
    assert_eq!(bench.tell(notice()), []);
    bench.tell(Input::Send(vec![(PEER, sent.clone())]));
    assert!(matches!(
        bench.tell(notice())[..],
        [Effect::Tell(Message::App(..))]
    ));
}

fn child(parent: ActorName, key: &str) -> ActorName {
    parent.child(key).unwrap()
}

#[test]
fn exposes_only_shared_direct_children_to_peers() {
    let hear = |frame| up().tell(Input::Stream(STREAM, Event::Frames(vec![frame])));
    let shared = child(name("shared"), "a");
    let watch = Effect::Watch(Address::App(shared));
    assert_eq!(hear(ActorFrame::Watch(shared)), [watch]);
    for to in [
        child(shared, "b"),
        child(name("private"), "a"),
        child(name("other"), "a"),
    ] {
        let down = write(ActorFrame::Down((to, false)));
        assert_eq!(hear(ActorFrame::Watch(to)), [down]);
        let message = Envelope {
            to,
            ..tell("theirs", "shared", 1)
        };
        let notice = ActorFrame::Envelope(message.rejected(Rejection::NoActor).unwrap());
        assert_eq!(hear(ActorFrame::Envelope(message)), [write(notice)]);
    }
}

#[test]
fn resends_down_after_full_mailbox() {
    let mut bench = started();
    let down = vec![(PEER, child(name("theirs"), "a"), Loss::NodeLost)];
    let down = Message::App(name("private"), app::Input::Down(down));
    assert_eq!(
        bench.signal(Signal::returned(down.clone(), ReturnReason::Busy)),
        []
    );
    assert!(bench.comes_due(bench.now.mono + TELL_AGAIN));
    assert_eq!(bench.wake(), [Effect::Tell(down)]);
}
