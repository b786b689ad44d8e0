//! Shared test helpers, and a check of the documented transition table.

mod auto;
mod caches;
mod choice;
mod helpers;
mod sleepers;
mod table;

use crate::Router;
use kernel::{Ctx, Effect, Exit, Incarnation, ReturnReason, Signal};
use messages::observer::{Fact, FactKey, Input as Observed};
use messages::ports::gateway::Command;
use messages::request_proxy::Input as Told;
use messages::router::{Choice, Contact, Input, Loss, NoRoute, Outcome, PeerState, Query, Via};
use messages::wire::{Load, SpareCapacity};
use messages::{
    Accepting, Address, Compute, DeviceId, Digest, Label, List, Message, Micros, ModelAdvert,
    ModelId, Mono, NetworkId, NodeId, Now, RequestId, peer_session, roster,
};

pub(super) const NETWORK: NetworkId = NetworkId([7; 32]);

pub(super) const fn node(n: u8) -> NodeId {
    NodeId([n; 32])
}

pub(super) const fn peer_via(n: u8) -> Via {
    Via::Peer(NETWORK, node(n))
}

pub(super) const fn local_via(device: u16) -> Via {
    Via::Local(node(0), DeviceId(device))
}

/// An advert whose model id is `digest` repeated, on an engine named `compute`.
pub(super) fn advert(name: &str, digest: u8, compute: &str) -> ModelAdvert {
    ModelAdvert {
        placed_for: Default::default(),
        model: ModelId([digest; 32]),
        name: Label::truncated(name),
        compute: Compute {
            digest: Digest::of(compute, &[]),
            resumable: compute != "plain",
        },
        context: 4_096,
        lineage: messages::Lineage::default(),
        details: Box::default(),
    }
}

pub(super) const fn load(active: u32, queued: u32) -> Load {
    Load {
        active,
        queued,
        slots: 4,
        queue_max: 4,
    }
}

/// A responsive, idle peer serving `models`.
pub(super) fn peer(n: u8, models: &[ModelAdvert]) -> PeerState {
    PeerState {
        network: NETWORK,
        peer: node(n),
        contact: Contact::Fresh,
        models: List::truncated(models.iter().cloned()),
        withheld: Vec::new(),
        paces: List::new(),
        accepting: Accepting::Available,
        load: load(0, 0),
        in_flight: 0,
        rtt: Micros::from_millis(10),
    }
}

/// The default test model.
pub(super) fn m() -> [ModelAdvert; 1] {
    [advert("m", 1, "a")]
}

/// A peer serving the default model under `load`.
pub(super) fn busy(n: u8, load: Load) -> PeerState {
    PeerState {
        load,
        ..peer(n, &m())
    }
}

pub(super) fn silent(state: PeerState) -> PeerState {
    PeerState {
        contact: Contact::Silent,
        ..state
    }
}

pub(super) const fn gone(n: u8) -> Input {
    Input::PeerGone {
        network: NETWORK,
        peer: node(n),
        is_final: false,
    }
}

/// Reports the removal of a peer from the network.
pub(super) const fn removed(n: u8) -> Input {
    Input::PeerGone {
        network: NETWORK,
        peer: node(n),
        is_final: true,
    }
}

pub(super) fn local(device: u16, models: &[ModelAdvert], load: Load) -> Input {
    let models = List::truncated(models.iter().cloned());
    Input::Local {
        me: node(0),
        device: DeviceId(device),
        models,
        paces: List::new(),
        load,
    }
}

/// The first query of request `n`.
pub(super) fn query(n: u64, model: &str) -> Query {
    Query::first(RequestId { boot: 1, n }, model)
}

/// A router with a clock.
pub(super) struct Rig {
    pub(super) on: kernel::Bench<Router>,
    /// The table rows that match the last input.
    rows: &'static [&'static str],
}

impl Rig {
    /// A router started at time zero, with no input yet.
    pub(super) fn new() -> Self {
        Self::seeded(1)
    }

    pub(super) fn seeded(seed: u64) -> Self {
        let (actor, now) = (Router::new(Ctx::seeded(seed)), Now::default());
        let mut rig = Self {
            on: kernel::Bench::at(actor, now),
            rows: &[],
        };
        rig.on
            .signal(Signal::Started(Incarnation { boot: 1, n: 1 }));
        rig
    }

    /// A router that has finished gathering.
    pub(super) fn routing() -> Self {
        let mut rig = Self::new();
        rig.at(1_000);
        rig
    }

    /// Advances the clock to `millis`, firing deadlines on the way.
    pub(super) fn at(&mut self, millis: u64) -> Vec<Effect> {
        let end = Mono(millis * 1_000);
        let mut effects = Vec::new();
        while self.on.comes_due(end) {
            effects.extend(self.on.wake());
        }
        effects
    }

    pub(super) fn tell(&mut self, input: Input) -> Vec<Effect> {
        self.rows = rows_of(&input);
        self.on.tell(input)
    }

    fn signal(&mut self, signal: Signal) -> Vec<Effect> {
        self.rows = rows_of_signal(&signal);
        self.on.signal(signal)
    }

    pub(super) fn report(&mut self, peer: PeerState) -> Vec<Effect> {
        self.tell(Input::Peer(Box::new(peer)))
    }

    pub(super) fn ask(&mut self, query: Query) -> Vec<Effect> {
        self.tell(Input::Route(Box::new(query)))
    }

    pub(super) fn down(&mut self, who: Address, why: Exit) -> Vec<Effect> {
        self.signal(Signal::down(who, why))
    }

    /// Sends a query and returns its single reply.
    pub(super) fn route(&mut self, query: Query) -> Result<Choice, NoRoute> {
        let effects = self.ask(query);
        let is_answer = |effect: &&Effect| name(effect) != "wanted";
        let answers: Vec<&Effect> = effects.iter().filter(is_answer).collect();
        let [Effect::Tell(Message::Proxy(_, Told::Routed { choice, .. }))] = answers.as_slice()
        else {
            panic!("not one answer: {effects:?}")
        };
        choice.clone().map(|choice| *choice)
    }
}

/// Formats effects as a cell of the documented table.
pub(super) fn names(effects: &[Effect]) -> String {
    let mut words: Vec<&str> = Vec::new();
    for word in effects.iter().map(name) {
        if !words.contains(&word) {
            words.push(word);
        }
    }
    kernel::cell(&words)
}

fn name(effect: &Effect) -> &'static str {
    match effect {
        Effect::Watch(_) => "watch",
        Effect::Unwatch(_) => "unwatch",
        Effect::Tell(Message::Gateway(Command::Models(_))) => "models",
        Effect::Tell(Message::Observer(Observed::Fact(_, fact))) => {
            assert!(matches!(**fact, Fact::Models(_)), "an unknown fact");
            "models"
        }
        Effect::Tell(Message::Proxy(_, Told::Routed { choice, .. })) => match choice {
            Ok(_) => "route",
            Err(_) => "no route",
        },
        Effect::Tell(Message::Roster(NETWORK, roster::Input::Wanted { .. })) => "wanted",
        Effect::Tell(Message::Session(NETWORK, _, peer_session::Input::Room(_))) => "room",
        Effect::Tell(_) | Effect::Start(_) | Effect::Stop(..) => panic!("unexpected: {effect:?}"),
    }
}

kernel::page_rows!(rows_of, TOLD, Input {
    Input::Peer(_) => ["Peer, new models", "Peer, as before", "Peer, awaited"],
    Input::PeerGone { .. } => ["PeerGone", "PeerGone, unknown"],
    Input::Local { .. } => ["Local, new models", "Local, as before"],
    Input::Offered { .. } => ["Offered", "Offered, as before"],
    Input::Route(_) => [
        "Route, served", "Route, not served", "Route, all left out", "Route, elsewhere",
    ],
    Input::Outcome { .. } => ["Outcome"],
    Input::Kept(..) => ["Kept"],
    Input::Standby(..) | Input::SharedPrefill(..) | Input::CannotHelp(..) => ["Standby"],
    Input::Held(_) | Input::Linked(_) => ["Held"],
    Input::Sleepers(_) => ["Sleepers"],
    Input::NoRoom { .. } => ["NoRoom", "NoRoom, own"],
    Input::Room(..) => ["Room"],
});
kernel::page_rows!(rows_of_signal, SIGNALLED, Signal {
    Signal::Started(_) => ["Started"],
    Signal::Down { .. } => [
        "Down of a session", "Session is absent", "Down of a worker", "Worker is absent",
        "Down of the gateway", "Gateway is absent", "Down of the observer", "Observer is absent",
        "Down of another",
    ],
    Signal::Returned { .. } => ["List returned", "Another returned"],
});

/// Reports that this node had no capacity for a job from `origin`.
pub(super) fn no_room(origin: u8) -> Input {
    Input::NoRoom {
        origin: node(origin),
        model: ModelId([1; 32]),
    }
}

/// A referral to `nodes` for model 1.
pub(super) fn room(nodes: &[u8]) -> SpareCapacity {
    SpareCapacity {
        model: ModelId([1; 32]),
        nodes: List::truncated(nodes.iter().copied().map(node)),
    }
}

/// A roster's report of non-neighbours' models. `left` names the network if this node had to leave
/// it.
pub(super) fn offered(models: &[ModelAdvert], left: Option<&str>) -> Input {
    Input::Offered {
        network: NETWORK,
        models: List::truncated(models.iter().cloned()),
        is_part: false,
        left: left.map(Label::truncated),
    }
}

/// A router in `phase`, with a peer serving "far", a device serving "near" and an unroutable query
/// for "other". In the routing phase its gateway is absent.
fn in_phase(phase: &str) -> Rig {
    let mut rig = Rig::new();
    rig.report(peer(1, &[advert("far", 1, "a")]));
    rig.tell(local(0, &[advert("near", 2, "a")], load(0, 0)));
    rig.ask(query(1, "other"));
    match phase {
        "gathering" => {
            rig.at(400);
        }
        "routing" => {
            rig.at(600);
            rig.down(Address::Gateway, Exit::NoActor);
            rig.at(650);
        }
        _ => panic!("a phase without a set-up: {phase}"),
    }
    rig
}

fn give(rig: &mut Rig, input: &str) -> Vec<Effect> {
    let session = Address::Session(NETWORK, node(1));
    let worker = Address::Worker(DeviceId(0));
    match input {
        "Started" => rig.signal(Signal::Started(Incarnation { boot: 1, n: 2 })),
        "Peer, new models" => rig.report(peer(2, &[advert("more", 3, "a")])),
        "Peer, as before" => rig.report(peer(1, &[advert("far", 1, "a")])),
        "Peer, awaited" => rig.report(peer(2, &[advert("other", 3, "a")])),
        "PeerGone" => rig.tell(gone(1)),
        "PeerGone, unknown" => rig.tell(gone(9)),
        "Local, new models" => rig.tell(local(1, &[advert("more", 3, "a")], load(0, 0))),
        "Local, as before" => rig.tell(local(0, &[advert("near", 2, "a")], load(0, 0))),
        "Offered" => rig.tell(offered(&[advert("away", 4, "a")], None)),
        "Offered, as before" => rig.tell(offered(&[], None)),
        "Route, elsewhere" => {
            rig.tell(offered(&[advert("away", 4, "a")], None));
            rig.ask(query(2, "away"))
        }
        "Route, served" => rig.ask(query(2, "far")),
        "Route, not served" => rig.ask(query(2, "none")),
        "Route, all left out" => {
            let exclude = List::truncated([peer_via(1)]);
            let asked = query(2, "far");
            rig.ask(Query { exclude, ..asked })
        }
        "Outcome" => {
            let (via, result) = (peer_via(1), Outcome::Lost(Loss::Failed));
            rig.tell(Input::Outcome { via, result })
        }
        "Kept" => rig.tell(Input::Kept(1, caches::kept(1))),
        "Standby" => rig.tell(Input::Standby(NETWORK, true)),
        "Held" => rig.tell(Input::Held(true)),
        "Sleepers" => rig.tell(sleepers::asleep(5, &[advert("away", 4, "a")])),
        "NoRoom" => {
            rig.report(peer(2, &[advert("far", 1, "a")]));
            rig.tell(no_room(1))
        }
        "NoRoom, own" => rig.tell(no_room(9)),
        "Room" => rig.tell(Input::Room(NETWORK, room(&[2]))),
        "Down of a session" => rig.down(session, Exit::Killed),
        "Down of a worker" => rig.down(worker, Exit::Killed),
        "Session is absent" => rig.down(session, Exit::NoActor),
        "Worker is absent" => rig.down(worker, Exit::NoActor),
        "Down of the gateway" => rig.down(Address::Gateway, Exit::Killed),
        "Gateway is absent" => rig.down(Address::Gateway, Exit::NoActor),
        "Down of the observer" => rig.down(Address::Observer, Exit::Killed),
        "Observer is absent" => rig.down(Address::Observer, Exit::NoActor),
        "Down of another" => {
            let unknown = Address::Session(NETWORK, node(9));
            let others = [unknown, Address::Worker(DeviceId(9)), Address::Store];
            others.map(|who| rig.down(who, Exit::Killed)).concat()
        }
        "List returned" => {
            let fact = Box::new(Fact::Models(List::new()));
            let list = Message::Observer(Observed::Fact(FactKey::Models, fact));
            rig.signal(Signal::returned(list, ReturnReason::Busy))
        }
        "Another returned" => {
            let silent = Message::Proxy(RequestId { boot: 1, n: 1 }, Told::Silent { attempt: 1 });
            let before = rig.on.deadline();
            let effects = rig.signal(Signal::returned(silent, ReturnReason::Busy));
            assert_eq!(rig.on.deadline(), before, "nothing is planned");
            effects
        }
        "Deadline" => {
            rig.on.now.mono = rig.on.deadline().unwrap().at;
            rig.on.wake()
        }
        _ => panic!("the page names an input without a test: {input}"),
    }
}

/// Inputs that only set a deadline, with its delay in milliseconds.
const LATER: [(&str, u64); 3] = [
    ("Gateway is absent", 250),
    ("Observer is absent", 250),
    ("List returned", 1_000),
];

/// The effects of an input in a phase, formatted as a table cell.
fn cell(phase: &str, input: &str) -> String {
    let mut rig = in_phase(phase);
    let did = names(&give(&mut rig, input));
    let is_its = input == "Deadline" || rig.rows.contains(&input);
    assert!(is_its, "{input} is another input");
    let Some((_, wait)) = LATER.iter().find(|(planner, _)| *planner == input) else {
        return did;
    };
    assert_eq!(did, "·");
    let due = rig.on.now.mono.0 / 1_000 + wait;
    rig.at(due - 1);
    format!("later {}", names(&rig.at(due)))
}

#[test]
fn documented_transitions_match_behaviour() {
    let all = [TOLD, SIGNALLED, &["Deadline"]].concat();
    let phases = ["gathering", "routing"];
    kernel::check_page(include_str!("../lib.rs"), &phases, &all, |at, input| {
        cell(phases[at], input)
    });
}
