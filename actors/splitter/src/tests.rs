//! Tests the splitter's messages to its engine, store and transport. `search` tests helper
//! selection, and the simulator tests both ends together.

use super::*;
use crate::fixtures::{CLUB, FAMILY, member, model, network, offer};
use kernel::{Bench, Effect, Harness};
use messages::ports::split_store::{CHUNK_BYTES, Command as Store, Event as Stored, Oversized};
use messages::ports::stage_link::Command;
use messages::unserved::Unserved;
use messages::wire::stage::{Span, Stage, ToHelper};
use messages::{Micros, NodeId, QueryId, Wall};

const BEN: NodeId = NodeId([3; 32]);
const RUN: Run = Run {
    device: DeviceId(500),
    token: Token(1),
};

/// Records every message that the splitter sends.
struct Rig {
    bench: Bench<Splitter>,
    sent: Vec<Message>,
}

impl Harness for Rig {
    type Actor = Splitter;
    type Seen = Message;

    fn bench(&mut self) -> &mut Bench<Splitter> {
        &mut self.bench
    }

    fn observe(&mut self, effects: Vec<Effect>) -> Vec<Message> {
        let told = Vec::from_iter(effects.into_iter().filter_map(|effect| {
            let Effect::Tell(message) = effect else {
                return None;
            };
            Some(message)
        }));
        self.sent.extend(told.clone());
        told
    }
}

impl Rig {
    fn new(networks: &[NetworkId]) -> Self {
        let networks = networks.to_vec();
        let splitter = Splitter::new(Seed { networks }, Ctx::seeded(1));
        let (bench, sent) = (Bench::new(splitter, Wall(0)), Vec::new());
        let mut rig = Self { bench, sent };
        rig.start();
        rig.store(Stored::Loaded(Ok(BTreeMap::new())));
        rig
    }

    fn store(&mut self, event: Stored) -> Vec<Message> {
        self.tell(Input::Store(event.into()))
    }

    fn meet(&mut self, id: NetworkId, others: &[messages::MemberFact]) -> Vec<Message> {
        self.tell(Input::Network(network(id, others).into()))
    }

    /// The most recent connection and its peer.
    fn connection(&self) -> Option<(Token, NodeId)> {
        self.sent.iter().rev().find_map(|message| {
            let Message::Transport(transport::Command::Stage(Command::Connect(link, peer))) =
                message
            else {
                return None;
            };
            Some((*link, *peer))
        })
    }

    fn link(&mut self, event: Event<FromHelper>) -> Vec<Message> {
        let (link, _) = self.connection().unwrap();
        self.tell(Input::Link(link, event))
    }

    /// Begins a run with an existing plan, as after a splitter restart.
    fn resume(&mut self, with: &str) {
        let mut model = model(with);
        let stage = Stage {
            span: Span::between(0, 20),
            context: 2_048,
            slots: 1,
            ..Stage::default()
        };
        model.plan = Some(messages::splitter::SplitPlan {
            stage,
            ..Default::default()
        });
        self.tell(Input::Begin(RUN, model.into()));
    }

    /// A rig in which Ben is connected and has requested his stage.
    fn fetching() -> Self {
        let mut rig = Self::new(&[FAMILY]);
        rig.resume(&BEN.to_string());
        rig.meet(FAMILY, &[member(3, "ben", "pc")]);
        rig.fetch();
        rig
    }

    fn fetch(&mut self) {
        self.link(Event::Sent);
        self.link(Event::Frame(FromHelper::Offer(offer(32))));
        self.store(Stored::Length(self.connection().unwrap().0, Ok(20 << 20)));
        self.link(Event::Sent);
        self.link(Event::Frame(FromHelper::Fetch(0)));
    }

    fn is_closed(&self) -> bool {
        let (link, _) = self.connection().unwrap();
        self.sent
            .contains(&Command::Close(Link(End::Owner, link)).into())
    }

    fn count(&self, such: impl Fn(&Message) -> bool) -> usize {
        self.sent.iter().filter(|it| such(it)).count()
    }
}

#[test]
fn resolves_after_all_networks_report_and_retries_save() {
    let mut rig = Rig::new(&[FAMILY, CLUB]);
    assert_eq!(rig.bench.deadline(), None);
    rig.resume("ben");
    rig.meet(FAMILY, &[member(3, "ben", "pc")]);
    rig.wait(Micros::from_secs(3));
    assert_eq!(rig.connection(), None);
    rig.meet(CLUB, &[]);
    rig.wait(Micros::from_secs(2));
    assert_eq!(rig.connection().unwrap().1, BEN);
    rig.tell(Input::End(RUN));
    assert!(rig.is_closed());
    let again = rig.wait(Micros::from_secs(5));
    let [Message::SplitStore(Store::Save(token, names))] = &again[..] else {
        panic!("{again:?}")
    };
    assert!(names.contains_key("ben"));
    rig.store(Stored::Saved(*token, true));
    assert_eq!(rig.bench.deadline(), None);
}

#[test]
fn stage_reads_respect_backpressure() {
    let mut rig = Rig::fetching();
    let (link, _) = rig.connection().unwrap();
    let reads = |rig: &Rig| rig.count(|it| matches!(it, Message::SplitStore(Store::Read { .. })));
    for _ in 0..5 {
        rig.store(Stored::Read(link, Ok(vec![0; CHUNK_BYTES].into())));
    }
    assert_eq!(reads(&rig), 2);
    rig.link(Event::Sent);
    assert_eq!(reads(&rig), 3);
    rig.down(Address::SplitStore, Exit::Killed);
    assert!(rig.is_closed());
}

#[test]
fn drops_helper_on_removal_or_engine_crash() {
    let mut rig = Rig::fetching();
    rig.meet(FAMILY, &[]);
    assert!(rig.is_closed());
    let mut rig = Rig::fetching();
    rig.tell(Input::End(Run {
        token: Token(0),
        ..RUN
    }));
    assert!(!rig.is_closed(), "that was an earlier run");
    rig.down(Address::Engine(RUN.device), Exit::Killed);
    assert!(rig.is_closed() && rig.bench.actor.state.networks.is_none());
}

#[test]
fn ends_run_when_engine_misses_update() {
    let mut rig = Rig::fetching();
    let missed = to_engine(RUN, Update::Lost(String::new()));
    rig.returned(missed, ReturnReason::Busy);
    assert!(rig.is_closed());
    let told = rig.wait(Micros::from_secs(1));
    assert!(matches!(
        told[..],
        [Message::Engine(
            _,
            engine::Command::Split(_, Update::Alone(_))
        )]
    ));
}

#[test]
fn retries_refusing_member_and_updates_advice() {
    let mut rig = Rig::new(&[FAMILY]);
    let big = model("");
    rig.store(Stored::Oversized(vec![Oversized {
        name: big.name,
        costs: Ok(big.costs),
        context: 4_096,
        own: offer(24),
    }]));
    let advice = |told: Vec<Message>| {
        told.into_iter().find_map(|message| {
            let Message::SplitStore(Store::Advise { advice, .. }) = message else {
                return None;
            };
            Some(advice)
        })
    };
    assert_eq!(advice(rig.meet(FAMILY, &[member(3, "ben", "pc")])), None);
    let refused = rig.link(Event::Closed(String::new()));
    assert_eq!(
        advice(refused).unwrap(),
        "no connected computer has enough memory for the rest of it"
    );
    let asks = |it: &Message| {
        matches!(it, Message::Transport(transport::Command::Stage(Command::ToHelper(_, frames)))
            if matches!(frames[..], [ToHelper::Ask(_)]))
    };
    rig.wait(Micros::from_secs(2));
    assert_eq!(rig.count(asks), 2);
    let offered = rig.link(Event::Frame(FromHelper::NotLent(offer(24).room)));
    let expected = "it could run together with other computers if ben/pc lent memory";
    assert_eq!(advice(offered).unwrap(), expected);
    assert_eq!(rig.wait(Micros::from_secs(200)), []);
}

#[test]
fn keeps_pin_while_newly_joined_network_loads() {
    let splitter = Splitter::new(
        Seed {
            networks: vec![FAMILY],
        },
        Ctx::seeded(1),
    );
    let (bench, sent) = (Bench::new(splitter, Wall(0)), Vec::new());
    let mut rig = Rig { bench, sent };
    let (network_id, nodes) = (CLUB, vec![BEN]);
    let pin = split_store::Resolution::Pinned(split_store::Pin {
        tenures: Default::default(),
        network: network_id,
        nodes,
    });
    rig.store(Stored::Loaded(Ok([("ben".to_owned(), pin)].into())));
    rig.resume("ben");
    let ben = [member(3, "ben", "pc")];
    let mut family = network(FAMILY, &ben);
    family.all.push(CLUB);
    assert_eq!(rig.tell(Input::Network(family.into())), []);
    rig.meet(CLUB, &ben);
    assert_eq!(rig.connection().unwrap().1, BEN);
    let moves = |it: &Message| {
        let Message::SplitStore(Store::Save(_, all)) = it else {
            return false;
        };
        !matches!(&all["ben"], split_store::Resolution::Pinned(pin) if pin.network == CLUB)
    };
    assert_eq!(rig.count(moves), 0);
}

#[test]
fn local_stall_does_not_count_as_helper_silence() {
    let mut rig = Rig::fetching();
    rig.bench.pass(Micros::from_secs(9));
    rig.link(Event::Sent);
    assert!(!rig.is_closed());
    rig.wait(Micros::from_secs(4));
    assert!(rig.is_closed());
}

#[test]
fn documented_transitions_match_behaviour() {
    fn loaded(rig: &mut Rig) {
        rig.link(Event::Frame(FromHelper::Loaded(messages::Digest([0; 32]))));
    }
    type Act = fn(&mut Rig);
    let inputs: [(&str, Act); 4] = [
        ("begin", |rig| rig.resume("ben")),
        ("helper loaded", |rig| {
            if !rig.bench.actor.state.splits.values().any(Split::is_helped) {
                loaded(rig);
            }
        }),
        ("helper lost", |rig| {
            drop(rig.link(Event::Closed(String::new())))
        }),
        ("end", |rig| drop(rig.tell(Input::End(RUN)))),
    ];
    let phases = ["idle", "searching", "helped"];
    kernel::check_transitions(include_str!("lib.rs"), &phases, &inputs, |phase, act| {
        let mut rig = Rig::fetching();
        match phase {
            "idle" => drop(rig.tell(Input::End(RUN))),
            "helped" => loaded(&mut rig),
            _ => {}
        }
        act(&mut rig);
        rig.bench.actor.view().phase
    });
}

fn group_of(model: &str, network: NetworkId, nodes: &[u8]) -> group::Group {
    group::Group {
        tenures: Default::default(),
        model: model.to_owned(),
        network,
        nodes: nodes.iter().map(|id| NodeId([*id; 32])).collect(),
        holds: 0,
    }
}

fn answer_in(told: Vec<Message>) -> Option<control::Answer> {
    told.into_iter().find_map(|message| {
        let Message::Control(control::Command::Answer { answer, .. }) = message else {
            return None;
        };
        Some(*answer)
    })
}

impl Rig {
    fn request(&mut self, request: group::Request) -> Vec<Message> {
        self.tell(Input::Group(QueryId(1), request.into()))
    }

    fn overview(&mut self) -> group::Overview {
        let Some(control::Answer::Group(it)) = answer_in(self.request(group::Request::Survey))
        else {
            panic!("no overview");
        };
        *it
    }

    /// A rig whose engine resumes a group's plan in the family network.
    fn of_group(nodes: &[u8]) -> Self {
        let mut rig = Self::new(&[FAMILY, CLUB]);
        rig.store(Stored::Group(Some(group_of("big", FAMILY, nodes)), 0));
        let mut model = model("");
        let mut plan = messages::splitter::SplitPlan::default();
        (plan.network, plan.stage.span) = (Some(FAMILY), Span::between(0, 20));
        (model.with, model.plan) = (Vec::new(), Some(plan));
        rig.tell(Input::Begin(RUN, model.into()));
        rig.meet(CLUB, &[member(3, "ben", ""), member(5, "eve", "")]);
        rig.meet(FAMILY, &[member(3, "ben", ""), member(4, "dora", "")]);
        rig
    }

    fn connections(&self) -> usize {
        self.count(|it| {
            matches!(
                it,
                Message::Transport(transport::Command::Stage(Command::Connect(..)))
            )
        })
    }
}

#[test]
fn uses_only_group_members_while_consent_holds() {
    let mut rig = Rig::of_group(&[3, 5]);
    assert_eq!((rig.connections(), rig.connection().unwrap().1), (1, BEN));
    // The engine has not unloaded its model yet.
    rig.request(group::Request::Agree(Some(group_of(
        "other",
        FAMILY,
        &[3, 4],
    ))));
    assert!(rig.is_closed());
    rig.wait(Micros::from_secs(9));
    assert_eq!(rig.connections(), 1);
}

#[test]
fn repository_consent_binds_to_first_model() {
    let (mut rig, mut model) = (Rig::new(&[FAMILY]), model(""));
    rig.store(Stored::Group(Some(group_of("Org/Big", FAMILY, &[3])), 0));
    (model.with, model.repo) = (Vec::new(), Some("org/big".to_owned()));
    rig.tell(Input::Begin(RUN, model.into()));
    assert_eq!(rig.overview().group, Some(group_of("big", FAMILY, &[3])));
}

#[test]
fn ends_run_when_group_changes_network() {
    let mut rig = Rig::of_group(&[3]);
    let told = rig.request(group::Request::Agree(Some(group_of("big", CLUB, &[3, 5]))));
    assert!(told.contains(&to_engine(
        RUN,
        Update::Alone(Unserved::new("it is moving to another network"))
    )));
    assert!(rig.is_closed() && rig.connections() == 1);
}

#[test]
fn replies_after_group_write_and_retries_on_full_disk() {
    let (mut rig, group) = (Rig::new(&[FAMILY]), group_of("big", FAMILY, &[3]));
    let mut told = rig.request(group::Request::Agree(Some(group.clone())));
    for (is_durable, expected) in [(false, Some(control::Answer::Unsaved)), (true, None)] {
        let [Message::SplitStore(Store::SaveGroup(token, Some(saved)))] = &told[..] else {
            panic!("{told:?}");
        };
        assert_eq!(*saved, group);
        rig.store(Stored::Group(None, 0));
        assert_eq!(
            answer_in(rig.store(Stored::Saved(*token, is_durable))),
            expected
        );
        told = rig.wait(Micros::from_secs(5));
    }
    assert_eq!(rig.bench.deadline(), None);
    let nobody = group::Request::Agree(Some(group_of("big", FAMILY, &[])));
    assert!(matches!(
        answer_in(rig.request(nobody)),
        Some(control::Answer::Refused(_))
    ));
    assert_eq!(rig.overview().group, Some(group));
}

#[test]
fn survey_lists_lenders_per_network_and_expires() {
    let mut rig = Rig::new(&[FAMILY, CLUB]);
    assert!(!rig.overview().is_complete);
    rig.meet(FAMILY, &[member(3, "ben", ""), member(4, "dora", "")]);
    rig.meet(CLUB, &[member(5, "eve", "")]);
    let [ben, eve] = [8, 4].map(|room| FromHelper::Offer(offer(room)));
    for frame in [ben, FromHelper::NotLent(1 << 40), eve] {
        assert!(!rig.overview().is_complete);
        rig.link(Event::Frame(frame));
    }
    let overview = rig.overview();
    let pools = Vec::from_iter(
        overview
            .pools
            .into_iter()
            .map(|it| (it.network, it.lenders)),
    );
    let eve = NodeId([5; 32]);
    assert_eq!(
        pools,
        [(FAMILY, vec![(BEN, 8 << 30)]), (CLUB, vec![(eve, 4 << 30)])]
    );
    assert!(overview.is_complete);
    rig.wait(Micros::from_secs(30));
    assert_eq!(rig.bench.deadline(), None);
    assert!(!rig.overview().is_complete, "a new survey asks again");
}
