//! Fixtures. The tests in `parts` call components directly; the others drive a whole session.

mod links;
mod liveness;
mod parts;
mod report;
mod seen;
mod streams;
mod table;
mod watched;
mod world;

use crate::PeerSession;
use crate::handshake::Phase;
use kernel::{
    Ctx, Effect, Entropy, Exit, Harness, Incarnation, Machine, Micros, Mono, ReturnReason, Signal,
    Wall, scripted,
};
use messages::peer_session::{Ended, Input, LinkLoss, Seed, Verdict};
use messages::ports::{stream, transport};
use messages::request_proxy::NotOpened;
use messages::router::Contact::{self, Fresh, Quiet, Silent};
use messages::wire::cache::{Permit, Source};
use messages::wire::{ControlFrame, Deny, Gossip, Hello, Introduction, Load, SpareCapacity};
use messages::{
    Accepting, Address, Capabilities, Credential, DeviceId, Digest, Job, JobId, Kind, Label,
    LinkId, List, Message, ModelAdvert, ModelId, NetworkId, NodeId, Record, RecordClass, RequestId,
    Signature, SignedRecord, Stamp, StreamId, gossip_store, inference_worker, observer,
    request_proxy, roster, router,
};
use seen::Seen::{self, *};
use seen::ending;

const NETWORK: NetworkId = NetworkId([9; 32]);
const ME: NodeId = NodeId([1; 32]);
const PEER: NodeId = NodeId([2; 32]);
const LINK: LinkId = LinkId(10);
const MODEL: ModelId = ModelId([7; 32]);
const WALL: Wall = Wall(1_000_000_000_000);

struct Fixture {
    on: kernel::Bench<PeerSession>,
    /// Whether the peer is registered with the gossip store as a neighbour.
    neighbour: bool,
    /// The effects of the last step.
    did: Vec<Effect>,
}

impl Harness for Fixture {
    type Actor = PeerSession;
    type Seen = Seen;

    fn bench(&mut self) -> &mut kernel::Bench<PeerSession> {
        &mut self.on
    }

    /// Asserts that the peer is a gossip neighbour exactly while the session is active.
    fn observe(&mut self, effects: Vec<Effect>) -> Vec<Seen> {
        self.did = effects;
        let peer = self.on.actor.seed.peer;
        for input in self.to_store() {
            if input == gossip_store::Input::Active(peer) {
                self.neighbour = true;
            } else if input == gossip_store::Input::Gone(peer) {
                assert!(self.neighbour, "a peer is gone that was no neighbour");
                self.neighbour = false;
            } else {
                assert!(matches!(input, gossip_store::Input::Heard(who, _) if who == peer));
            }
        }
        assert_eq!(self.neighbour, self.on.actor.is_active());
        self.did.iter().filter_map(Seen::of).collect()
    }
}

impl Fixture {
    fn unstarted(me: NodeId, peer: NodeId) -> Self {
        let actor = PeerSession::new(seed(me, peer, LINK, true), ctx());
        Self {
            on: kernel::Bench::new(actor, WALL),
            neighbour: false,
            did: Vec::new(),
        }
    }

    /// Drives a new session to this phase with the fewest inputs.
    fn in_phase(phase: Phase) -> Self {
        Self::between(ME, PEER, phase)
    }

    fn between(me: NodeId, peer: NodeId, phase: Phase) -> Self {
        let mut bench = Self::unstarted(me, peer);
        bench.start();
        let admit = frame(ControlFrame::Admit(()));
        let way = [
            frame(hello(false, 1)),
            proof(),
            ADMIT,
            admit,
            link_down(LINK),
        ];
        let steps = match phase {
            Phase::Greeting => 0,
            Phase::Judging => 2,
            Phase::Admitting => 3,
            Phase::Active => 4,
            Phase::Closing => 5,
        };
        let serves = Input::Serves(vec![(MODEL, DeviceId(3))], Accepting::Available);
        for input in way.into_iter().take(steps).chain([serves]) {
            bench.tell(input);
        }
        assert_eq!(bench.on.actor.phase(), phase);
        bench
    }

    /// Delivers a frame from the peer on the first link.
    fn hear(&mut self, heard: ControlFrame) -> Vec<Seen> {
        self.tell(frame(heard))
    }

    /// Runs for `seconds`, answering a ping after each second. Returns the effects of each step.
    fn live(&mut self, seconds: u64) -> Vec<Vec<Seen>> {
        let mut steps = Vec::new();
        for number in 1..=seconds {
            steps.extend(self.steps(Micros::from_secs(1)));
            self.hear(ControlFrame::Pong(number));
        }
        steps
    }

    /// The messages sent to the gossip store in the last step.
    fn to_store(&self) -> Vec<gossip_store::Input> {
        kernel::told!(&self.did, Message::GossipStore(NETWORK, input) => input.clone()).collect()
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
        proof: credential.into(),
        link,
        dialled,
        has_actors: false,
    }
}

fn credential(label: &str) -> Credential {
    Credential::Owner {
        label: Label::truncated(label),
    }
}

fn room() -> SpareCapacity {
    SpareCapacity {
        model: MODEL,
        nodes: List::truncated([NodeId([3; 32])]),
    }
}

fn permit() -> Box<Permit> {
    let (node, device, token) = (ME, DeviceId(3), messages::Token(1));
    Box::new(Permit {
        source: Source {
            node,
            device,
            token,
        },
        target: NodeId([3; 32]),
        model: MODEL,
        tenant: job(PEER, 1).tenant,
        request: request(1),
    })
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

const ADMIT: Input = Input::Verdict(Verdict::Admit { until: None });

fn hello(answers: bool, boot: u64) -> ControlFrame {
    hello_with(
        messages::wire::VERSION,
        if answers { Hello::ANSWER } else { 0 },
        boot,
    )
}

fn hello_with(version: u16, flags: u64, boot: u64) -> ControlFrame {
    ControlFrame::Hello(Hello {
        version,
        flags,
        boot,
    })
}

/// A Hello with an unsupported protocol version.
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

/// The transport command that opens a stream for request `n`.
fn send_open(n: u64) -> Message {
    Message::Transport(transport::Command::Open {
        link: LINK,
        network: NETWORK,
        peer: PEER,
        request: request(n),
        job: job(ME, n),
    })
}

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

/// The record of a node with no models.
fn record(author: NodeId) -> Box<SignedRecord> {
    introduction(author, &[]).record.into()
}

fn introductions(author: NodeId, names: &[&str]) -> ControlFrame {
    ControlFrame::Introductions(List::truncated([introduction(author, names)]))
}

/// A gossip message with no updates.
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
