//! One session on a bench: messages in, the names of its effects out.

mod links;
mod liveness;
mod report;
mod streams;
mod table;
mod watched;
mod world;

use crate::PeerSession;
use crate::handshake::Phase;
use kernel::{
    Ctx, Effect, Entropy, Exit, Incarnation, Machine, Micros, Mono, ReturnReason, Signal, Wall,
    scripted,
};
use messages::peer_session::{Ended, Input, LinkLoss, Seed, Verdict};
use messages::ports::{stream, transport};
use messages::request_proxy::NotOpened;
use messages::router::Contact;
use messages::wire::latest::{ControlFrame, Deny, Gossip, Hello, Introduction, Load, Room};
use messages::{
    Accepting, Address, Capabilities, Credential, DeviceId, Digest, Job, JobId, Kind, Label,
    LinkId, List, Message, ModelAdvert, ModelId, NetworkId, NodeId, Options, Record, RecordClass,
    RequestId, Signature, SignedRecord, Stamp, StreamId, Text, gossip_store, inference_worker,
    observer, request_proxy, roster, router,
};

const NETWORK: NetworkId = NetworkId([9; 32]);
const ME: NodeId = NodeId([1; 32]);
const PEER: NodeId = NodeId([2; 32]);
const LINK: LinkId = LinkId(10);
const MODEL: ModelId = ModelId([7; 32]);
const WALL: Wall = Wall(1_000_000_000_000);

/// One session, its clock, and the link that frames come on.
struct Bench {
    on: kernel::Bench<PeerSession>,
    /// Whether the gossip store has the peer as a neighbour.
    neighbour: bool,
    /// The number of the last ping.
    pinged: u64,
    /// The effects of the last input.
    did: Vec<Effect>,
    /// The rows of the page for the last message or signal.
    rows: &'static [&'static str],
}

impl Bench {
    /// A session that has not started.
    fn unborn() -> Self {
        let actor = PeerSession::new(seed(ME, PEER, LINK, true), ctx());
        Self {
            on: kernel::Bench::new(actor, WALL),
            neighbour: false,
            pinged: 0,
            did: Vec::new(),
            rows: &[],
        }
    }

    fn start(&mut self) -> String {
        self.signal(Signal::Started(Incarnation { boot: 1, n: 1 }))
    }

    fn new() -> Self {
        let mut bench = Self::unborn();
        bench.start();
        bench
    }

    /// A session in this phase, reached in the fewest inputs.
    fn in_phase(phase: Phase) -> Self {
        Self::new().led_to(phase)
    }

    /// The same between these two.
    fn between(me: NodeId, peer: NodeId) -> Self {
        let mut bench = Self::unborn();
        bench.on.actor = PeerSession::new(seed(me, peer, LINK, true), ctx());
        bench.start();
        bench
    }

    fn led_to(self, phase: Phase) -> Self {
        let mut bench = self;
        let steps = match phase {
            Phase::Greeting => 0,
            Phase::Judging => 2,
            Phase::Admitting => 3,
            Phase::Active => 4,
            Phase::Closing => 5,
        };
        let way = [
            frame(hello(false, 1)),
            proof(),
            ADMIT,
            frame(ControlFrame::Admit(())),
            link_down(LINK),
        ];
        for input in way.into_iter().take(steps) {
            bench.tell(input);
        }
        bench.tell(Input::Serves(
            vec![(MODEL, DeviceId(3))],
            Accepting::Available,
        ));
        assert_eq!(bench.on.actor.phase(), phase, "the way to it");
        bench
    }

    fn tell(&mut self, input: Input) -> String {
        self.rows = table::rows_of(&input);
        let did = self.on.tell(input);
        self.finish(did)
    }

    /// The peer sends a frame on the first link.
    fn hear(&mut self, heard: ControlFrame) -> String {
        self.tell(frame(heard))
    }

    fn signal(&mut self, signal: Signal) -> String {
        self.rows = table::rows_of_signal(&signal);
        let did = self.on.signal(signal);
        self.finish(did)
    }

    fn down(&mut self, who: Address, why: Exit) -> String {
        self.signal(Signal::down(who, why))
    }

    fn returned(&mut self, message: Message, why: ReturnReason) -> String {
        self.signal(Signal::returned(message, why))
    }

    /// Lets time pass up to `span`, and handles every deadline on the way.
    fn wait(&mut self, span: Micros) -> Vec<String> {
        let end = self.on.now.mono + span;
        let mut said = Vec::new();
        while self.on.comes_due(end) {
            said.push(self.step());
        }
        said
    }

    /// The peer answers at the end of each second.
    fn live(&mut self, seconds: u64) -> Vec<String> {
        let mut said = Vec::new();
        for number in 1..=seconds {
            said.extend(self.wait(Micros::from_secs(1)));
            self.tell(frame(ControlFrame::Pong(number)));
        }
        said
    }

    /// Goes to the next deadline and handles it.
    fn step(&mut self) -> String {
        let Some(due) = self.on.actor.deadline() else {
            return "·".to_owned();
        };
        self.on.go(due.at);
        let did = self.on.wake();
        self.finish(did)
    }

    fn finish(&mut self, did: Vec<Effect>) -> String {
        self.did = did;
        for message in kernel::told!(&self.did, message => message) {
            if let Message::Transport(transport::Command::Send { frame, .. }) = message
                && let ControlFrame::Ping(number) = **frame
            {
                self.pinged = number;
            }
        }
        let peer = self.on.actor.seed.peer;
        for input in self.to_store() {
            if input == gossip_store::Input::Active(peer) {
                self.neighbour = true;
            } else if input == gossip_store::Input::Gone(peer) {
                assert!(self.neighbour, "gone, and was none");
                self.neighbour = false;
            } else {
                assert!(matches!(input, gossip_store::Input::Heard(who, _) if who == peer));
            }
        }
        let is_active = self.on.actor.is_active();
        assert_eq!(self.neighbour, is_active, "the gossip store");
        names(&self.did)
    }

    /// What the gossip store was told after the last input.
    fn to_store(&self) -> Vec<gossip_store::Input> {
        kernel::told!(&self.did, Message::GossipStore(NETWORK, input) => input.clone()).collect()
    }
}

/// The names of effects. Facts for users are left out; the effects of an end have one name.
fn names(effects: &[Effect]) -> String {
    let steps: Vec<&str> = effects.iter().filter_map(name).collect();
    let short = [
        ("close, gone, ended, forget, stop", "end"),
        ("parted, deny, end", "deny, end"),
        ("parted, end", "end"),
        ("job, serve, watch", "serve"),
        ("watch, opened", "opened"),
        ("watch, watch, watch, watch, watch", "all"),
        ("answer, proof", "again"),
        ("active, records, ping, fresh", "up"),
        // The router knows it already.
        ("active, records, ping", "up"),
    ];
    let text = kernel::cell(&steps);
    short
        .iter()
        .fold(text, |text, (long, short)| text.replace(long, short))
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the messages that a session sends"
)]
fn name(effect: &Effect) -> Option<&'static str> {
    Some(match effect {
        Effect::Start(_) => "start",
        Effect::Stop(..) => "stop",
        Effect::Watch(_) => "watch",
        Effect::Unwatch(_) => "unwatch",
        Effect::Tell(message) => match message {
            Message::Transport(transport::Command::Send { frame, .. }) => frame_name(frame),
            Message::Transport(transport::Command::Close { .. }) => "close",
            Message::Transport(transport::Command::Open { .. }) => "open",
            Message::Router(router::Input::Peer(state)) => match state.contact {
                Contact::Quiet => "quiet",
                Contact::Fresh => "fresh",
                Contact::Silent => "stale",
            },
            Message::Router(router::Input::PeerGone { .. }) => "gone",
            Message::Router(router::Input::Room(..)) => "named",
            Message::Router(router::Input::NoRoom { .. }) => "full",
            Message::Roster(_, roster::Input::Judge { .. }) => "judge",
            Message::Roster(_, roster::Input::InUse { .. }) => "in use",
            Message::Roster(_, roster::Input::Active { .. }) => "active",
            Message::Roster(_, roster::Input::Ended { .. }) => "ended",
            Message::Roster(_, roster::Input::Introduced { .. }) => "introduced",
            Message::Roster(_, roster::Input::Revoked { .. }) => "revoked",
            Message::Roster(_, roster::Input::LinkUp { .. }) => "link up",
            Message::Roster(_, roster::Input::Duplicate { .. }) => "duplicate",
            Message::GossipStore(_, gossip_store::Input::Active(_)) => "records",
            Message::GossipStore(_, gossip_store::Input::Gone(_)) => "parted",
            Message::GossipStore(_, gossip_store::Input::Heard(..)) => "heard",
            Message::Observer(observer::Input::Forget(_)) => "forget",
            Message::Observer(_) => return None,
            Message::Stream(_, stream::Command::Serve(_)) => "serve",
            Message::Stream(_, stream::Command::Refuse(_)) => "refuse",
            Message::Stream(_, stream::Command::Cancel) => "cancel",
            Message::Worker(_, inference_worker::Input::Job { .. }) => "job",
            Message::Proxy(_, request_proxy::Input::Opened { .. }) => "opened",
            Message::Proxy(_, request_proxy::Input::NotOpened { why, .. }) => match why {
                NotOpened::Refused(_) | NotOpened::Outdated | NotOpened::Full => "no",
                NotOpened::Unanswered => "unanswered",
            },
            Message::Proxy(_, request_proxy::Input::Silent { .. }) => "silent",
            other => panic!("a message that no session sends: {other:?}"),
        },
    })
}

fn frame_name(frame: &ControlFrame) -> &'static str {
    match frame {
        ControlFrame::Hello(hello) if hello.features & Hello::ANSWER != 0 => "answer",
        ControlFrame::Hello(_) => "hello",
        ControlFrame::Proof(_) => "proof",
        ControlFrame::Admit(()) => "admit",
        ControlFrame::Deny(_) => "deny",
        ControlFrame::Ping(_) => "ping",
        ControlFrame::Pong(_) => "pong",
        ControlFrame::Introductions(_) => "members",
        ControlFrame::Load(_) => "load",
        ControlFrame::Revoke(_) => "revoke",
        ControlFrame::Leave(_) => "leave",
        ControlFrame::Gossip(_) => "gossip",
        ControlFrame::Duplicate(()) => "warn",
        ControlFrame::Room(_) => "room",
    }
}

fn ctx() -> Ctx {
    Ctx::seeded(1)
}

fn seed(me: NodeId, peer: NodeId, link: LinkId, dialled: bool) -> Seed {
    let credential = credential("mine");
    Seed {
        network: NETWORK,
        me,
        boot: 1,
        peer,
        credential,
        link,
        dialled,
    }
}

fn credential(label: &str) -> Credential {
    Credential::Owner {
        label: Label::truncated(label),
    }
}

fn room() -> Room {
    Room {
        model: MODEL,
        nodes: List::truncated([NodeId([3; 32])]),
    }
}

fn frame(frame: ControlFrame) -> Input {
    on(LINK, frame)
}

fn on(link: LinkId, frame: ControlFrame) -> Input {
    Input::Frame { link, frame }
}

fn link_up(link: LinkId, dialled: bool) -> Input {
    Input::Link { link, dialled }
}

fn link_down(link: LinkId) -> Input {
    let why = LinkLoss::Reset;
    Input::LinkDown { link, why }
}

fn proof() -> Input {
    frame(ControlFrame::Proof(credential("peer").into()))
}

/// The roster admits the peer.
const ADMIT: Input = Input::Verdict(Verdict::Admit { until: None });

fn hello(answers: bool, boot: u64) -> ControlFrame {
    hello_with(1, if answers { Hello::ANSWER } else { 0 }, boot)
}

fn hello_with(version: u16, features: u64, boot: u64) -> ControlFrame {
    ControlFrame::Hello(Hello {
        version_min: version,
        version_max: version,
        features,
        boot,
    })
}

/// A Hello of a protocol that this node does not speak.
fn foreign_hello() -> ControlFrame {
    hello_with(7, 0, 1)
}

fn request(n: u64) -> RequestId {
    RequestId { boot: 1, n }
}

fn open(n: u64) -> Input {
    let (request, job) = (request(n), job(ME, n));
    Input::Open { request, job }
}

fn opened(stream: u64, n: u64) -> Input {
    Input::Opened {
        stream: StreamId(stream),
        request: request(n),
        attempt: 1,
    }
}

fn open_failed(n: u64) -> Input {
    Input::OpenFailed {
        request: request(n),
        attempt: 1,
        is_full: false,
    }
}

/// What a session asks of the transport for a request.
fn send_open(n: u64) -> Message {
    Message::Transport(transport::Command::Open {
        link: LINK,
        network: NETWORK,
        peer: PEER,
        request: request(n),
        job: job(ME, n),
    })
}

/// What a session asks of the transport for a frame.
fn send(frame: ControlFrame) -> Message {
    let (link, network, frame) = (LINK, NETWORK, Box::new(frame));
    Message::Transport(transport::Command::Send {
        link,
        network,
        frame,
    })
}

fn job(origin: NodeId, n: u64) -> Box<Job> {
    let id = JobId {
        origin,
        request: request(n),
        attempt: 1,
    };
    let model = MODEL;
    Box::new(Job {
        model,
        ..scripted::job(id)
    })
}

fn introduction(author: NodeId, names: &[&str]) -> Introduction {
    let advert = |name: &&str| scripted::plain(MODEL.0[0], name);
    let capabilities = Capabilities {
        llms: List::truncated(names.iter().map(advert)),
        ..Default::default()
    };
    let record = Record {
        network: NETWORK,
        class: RecordClass::Public,
        kind: Kind::CAPABILITIES,
        author,
        id: Label::default(),
        stamp: Stamp(1),
        value: Some(capabilities.encode().unwrap()),
    };
    let signature = Signature::from_bytes(&[0; 64]);
    Introduction {
        record: SignedRecord::new(record, signature),
        credential: credential("author"),
    }
}

/// A record of a node that serves nothing.
fn record(author: NodeId) -> Box<SignedRecord> {
    introduction(author, &[]).record.into()
}

fn introductions(author: NodeId, names: &[&str]) -> ControlFrame {
    ControlFrame::Introductions(List::truncated([introduction(author, names)]))
}

/// A message about records that contains no updates.
fn gossip() -> Box<Gossip> {
    Box::new(Gossip::Update(List::new()))
}

fn load(active: u32) -> Load {
    Load {
        active,
        queued: 0,
        slots: 4,
        queue_max: 8,
    }
}

fn inbound(n: u64, link: LinkId, origin: NodeId) -> Input {
    Input::Inbound {
        stream: StreamId(n),
        link,
        job: job(origin, n),
    }
}
