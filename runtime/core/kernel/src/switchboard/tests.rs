//! Switchboard test harness that renders actions as short strings.

mod children;
mod delivery;
mod ends;
mod incarnations;
mod random;
mod watching;

use super::*;
use messages::observer::Input as Observed;
use messages::peer_session;
use messages::router::{Contact, Input as Routing, Outcome, PeerState, Via};
use messages::wire::{Beacon, JobReply, Load};
use messages::{
    DeviceId, LinkId, List, Micros, NetworkId, NodeId, StreamId, inference_worker, ports,
};

const NETWORK: NetworkId = NetworkId([1; 32]);
/// The sender in most tests.
const SENDER: Address = Address::Roster(NETWORK);
/// The receiver in most tests.
const ROUTER: Address = Address::Router;

/// A switchboard, its clock, and the sender.
struct Bench {
    board: Switchboard,
    now: Now,
    sender: Incarnation,
}

impl Bench {
    /// Creates a node with a live sender.
    fn new() -> Self {
        let board = Switchboard::new(7);
        let mut bench = Self {
            board,
            now: Now::default(),
            sender: Incarnation::default(),
        };
        bench.sender = bench.live(SENDER);
        bench
    }

    /// Like `new`, with a live router.
    fn with_router() -> Self {
        let mut bench = Self::new();
        bench.live(ROUTER);
        bench
    }

    /// Like `new`, with a failed router awaiting restart.
    fn restarting() -> Self {
        let mut bench = Self::with_router();
        bench.exited(ROUTER, failed());
        bench
    }

    /// Spawns a child and marks it started.
    fn live(&mut self, at: Address) -> Incarnation {
        self.world(start(at));
        self.started(at);
        self.board.live(at).unwrap()
    }

    /// The incarnation at an address, even if not yet started.
    fn incarnation(&self, at: Address) -> Incarnation {
        incarnation(&self.board, at).unwrap()
    }

    fn sender_now(&self) -> Source {
        Source::Actor(SENDER, self.sender)
    }

    /// Crashes and restarts the sender. Returns its old and new incarnations.
    fn restart_sender(&mut self) -> [Source; 2] {
        let past = self.sender_now();
        self.exited(SENDER, failed());
        self.restarted(SENDER);
        self.sender = self.incarnation(SENDER);
        [past, self.sender_now()]
    }

    /// Applies an effect from the runtime.
    fn world(&mut self, effect: Effect) -> Vec<String> {
        self.effect(Source::World, effect)
    }

    /// Applies an effect from the sender.
    fn act(&mut self, effect: Effect) -> Vec<String> {
        self.effect(self.sender_now(), effect)
    }

    /// Sends a message from the sender.
    fn tell(&mut self, message: Message) -> Vec<String> {
        self.act(Effect::Tell(message))
    }

    #[track_caller]
    fn tells(&mut self, message: Message, expected: &[&str]) {
        check(self.tell(message), expected);
    }

    fn effect(&mut self, from: Source, effect: Effect) -> Vec<String> {
        let mut out = Vec::new();
        let mut effects = vec![effect];
        self.board.apply(from, &mut effects, &mut out);
        assert!(effects.is_empty(), "effects are carried out once");
        self.after(&out)
    }

    /// Reports that the current incarnation started.
    fn started(&mut self, at: Address) -> Vec<String> {
        let mut out = Vec::new();
        self.board.started(at, self.incarnation(at), &mut out);
        self.after(&out)
    }

    /// Reports that the current incarnation exited.
    fn exited(&mut self, at: Address, exit: Exit) -> Vec<String> {
        self.exited_as(at, self.incarnation(at), exit)
    }

    fn exited_as(&mut self, at: Address, incarnation: Incarnation, exit: Exit) -> Vec<String> {
        let mut out = Vec::new();
        self.board.exited(self.now, at, incarnation, exit, &mut out);
        self.after(&out)
    }

    /// Advances the clock and runs due restarts.
    fn wait(&mut self, span: Micros) -> Vec<String> {
        self.now.mono = self.now.mono + span;
        let mut out = Vec::new();
        self.board.on_deadline(self.now, &mut out);
        self.after(&out)
    }

    /// Waits out a short backoff and marks the child started.
    fn restarted(&mut self, at: Address) -> Vec<String> {
        self.wait(Micros::from_secs(1));
        self.started(at)
    }

    fn after(&self, out: &[Action]) -> Vec<String> {
        self.board.invariants();
        out.iter().map(line).collect()
    }

    /// Fails a child until its restart budget is exhausted.
    fn spend_budget(&mut self, at: Address) {
        for _ in 0..20 {
            self.exited(at, failed());
            if self
                .board
                .deadline()
                .is_some_and(|due| due.at.since(self.now.mono).0 > 10_000_000)
            {
                return;
            }
            self.wait(Micros::from_secs(2));
            self.started(at);
        }
        panic!("a child restarts for ever");
    }
}

/// The incarnation registered at an address, even if not yet started.
fn incarnation(board: &Switchboard, at: Address) -> Option<Incarnation> {
    let mut addresses = board.addresses();
    addresses.find_map(|(who, incarnation)| (who == at).then_some(incarnation))
}

#[track_caller]
fn check(lines: Vec<String>, expected: &[&str]) {
    assert_eq!(lines, expected);
}

fn start(at: Address) -> Effect {
    let child = Child::driver(at);
    Effect::Start(Arc::new(child))
}

fn failed() -> Exit {
    Exit::Failed("a bug".to_owned())
}

fn node(n: u64) -> NodeId {
    let mut id = [0; 32];
    id[..8].copy_from_slice(&n.to_be_bytes());
    NodeId(id)
}

fn number(node: NodeId) -> u64 {
    u64::from_be_bytes(node.0[..8].try_into().unwrap())
}

/// The `n`-th control message to the router.
fn control(n: u64) -> Message {
    Message::Router(Routing::PeerGone {
        network: NETWORK,
        peer: node(n),
        is_final: false,
    })
}

/// The `n`-th data message to the router.
fn data(n: u64) -> Message {
    let via = Via::Peer(NETWORK, node(n));
    Message::Router(Routing::Outcome {
        via,
        result: Outcome::Served,
    })
}

/// The `n`-th update about a peer. The router needs only the latest.
fn updates(peer: u64, n: u32) -> Message {
    let state = PeerState {
        network: NETWORK,
        peer: node(peer),
        contact: Contact::Fresh,
        models: List::new(),
        withheld: Vec::new(),
        paces: List::new(),
        accepting: messages::Accepting::Available,
        load: Load::default(),
        in_flight: n,
        rtt: Micros::ZERO,
    };
    Message::Router(Routing::Peer(Box::new(state)))
}

fn line(action: &Action) -> String {
    match action {
        Action::Deliver {
            to,
            mail: Mail::Message(message),
            ..
        } => {
            format!("{} gets {}", short(*to), name(message))
        }
        Action::Deliver {
            to,
            mail: Mail::Signal(signal),
            ..
        } => match signal {
            Signal::Started(_) => format!("{} begins", short(*to)),
            Signal::Down { who, why, .. } => {
                format!("{} learns: {} {why}", short(*to), short(*who))
            }
            Signal::Returned { message, why } => {
                format!("{} has back {}: {why:?}", short(*to), name(message))
            }
        },
        Action::Spawn { child, .. } => format!("spawn {}", short(child.at)),
        Action::Halt { who, how, .. } => format!("halt {} {how:?}", short(*who)),
        Action::Parked { to, message } => format!("{} waits for {}", name(message), short(*to)),
    }
}

fn short(who: Address) -> String {
    who.to_string().split('/').next().unwrap().to_owned()
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "tests send few sorts of messages"
)]
fn name(message: &Message) -> String {
    match message {
        Message::Router(Routing::PeerGone { peer, .. }) => format!("control {}", number(*peer)),
        Message::Router(Routing::Outcome { via, .. }) => format!("data {}", number(via.node())),
        Message::Router(Routing::Peer(state)) => {
            format!("update {} of {}", state.in_flight, number(state.peer))
        }
        Message::Observer(Observed::Supervised { address, state }) => {
            let state = match state {
                ChildState::Running { starts } => format!("runs ({starts})"),
                ChildState::Restarting { .. } => "restarts".to_owned(),
                ChildState::Failed { .. } => "failed".to_owned(),
                ChildState::Gone => "gone".to_owned(),
            };
            format!("{} {state}", short(*address))
        }
        other => format!("{other:?}"),
    }
}
