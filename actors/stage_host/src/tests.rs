//! Stage host tests with well-behaved and misbehaving owners.

use super::*;
use kernel::{Bench, Effect, Harness};
use messages::ports::stage_link::{Command, Event as OnLink};
use messages::ports::stage_runner::{Command as Runner, Operation};
use messages::splitter::{Costs, Layer};
use messages::wire::stage::{Ask, Call, FromHelper, Offer, Span, Stage};
use messages::{
    Basis, Digest, Label, List, MemberFact, MembersFact, Micros, ModelId, Name, NodeId, Rank,
    Sharing, Standing, Wall,
};

const GIB: u64 = 1 << 30;
const FAMILY: NetworkId = NetworkId([1; 32]);
const ANNA: NodeId = NodeId([1; 32]);
const STAGE: Stage = Stage {
    span: Span::between(8, 12),
    snapshots: 0,
    context: 2_048,
    slots: 1,
    exact: false,
    bytes: 10,
};

/// Records every message that the stage host sends.
struct Rig {
    bench: Bench<StageHost>,
    sent: Vec<Message>,
}

impl Harness for Rig {
    type Actor = StageHost;
    type Seen = Message;

    fn bench(&mut self) -> &mut Bench<StageHost> {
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

fn view(is_open: bool, has_anna: bool) -> Input {
    let member = |node| MemberFact {
        account: Default::default(),
        inviters: Default::default(),
        predecessors: Vec::new(),
        earlier: Vec::new(),
        since: None,
        node,
        person: Name::default(),
        computer: Name::default(),
        rank: Rank::Member,
        basis: Basis::default(),
        expires: None,
        is_here: true,
    };
    let members = [NodeId([0; 32])]
        .into_iter()
        .chain(has_anna.then_some(ANNA));
    Input::Network(Box::new(NetworkView {
        id: FAMILY,
        all: vec![FAMILY],
        members: MembersFact {
            members: List::truncated(members.map(member)),
            ..MembersFact::default()
        },
        standing: Standing::default(),
        sharing: Sharing {
            suspended: messages::Suspended::Nothing,
            budget: messages::Budget::default(),
            gossips: true,
            is_open,
            shares_files: true,
        },
    }))
}

fn terms(is_held: bool, gibibytes: u64) -> Input {
    let memory = (gibibytes > 0).then_some(gibibytes * GIB);
    Input::Terms(Terms { is_held, memory })
}

fn costs(layers: usize) -> Costs {
    let layer = Layer {
        bytes: GIB,
        ..Layer::default()
    };
    Costs {
        layers: vec![layer; layers],
        width: 1,
        ..Costs::default()
    }
}

impl Rig {
    /// A stage host that lends 6 GiB.
    fn new(stored: &[NodeId]) -> Self {
        let networks = vec![FAMILY];
        let host = StageHost::new(Seed { networks }, Ctx::seeded(1));
        let (bench, sent) = (Bench::new(host, Wall(0)), Vec::new());
        let mut rig = Self { bench, sent };
        rig.start();
        let ready = Event::Ready(rig.bench.actor.reset, stored.iter().copied().collect());
        rig.tell(Input::Runner(ready.into()));
        rig.tell(terms(false, 6));
        rig
    }

    fn frame(&mut self, link: u64, frame: ToHelper) -> Vec<Message> {
        self.tell(Input::Link(Token(link), OnLink::Frame(frame)))
    }

    fn outcome(&mut self, link: u64, outcome: Outcome) -> Vec<Message> {
        self.tell(Input::Runner(Event::Worked(Token(link), outcome).into()))
    }

    fn ask(&mut self, link: u64, model: u8) {
        self.tell(Input::Accepted {
            link: Token(link),
            peer: ANNA,
            networks: vec![FAMILY],
        });
        let ask = Ask {
            architecture: Label::default(),
            model: ModelId([model; 32]),
            name: Label::default(),
            sample: None,
        };
        self.frame(link, ToHelper::Ask(ask));
    }

    fn offer(&mut self, link: u64, model: u8) {
        self.ask(link, model);
        self.tell(view(true, true));
        let room = 64 * GIB;
        self.outcome(
            link,
            Outcome::Inspected(Offer {
                room,
                ..Offer::default()
            }),
        );
    }

    fn fetch(&mut self, link: u64) {
        self.frame(link, ToHelper::Load(STAGE));
        self.outcome(link, Outcome::Found(false));
        self.outcome(link, Outcome::Opened(0));
    }

    fn load(&mut self, link: u64, costs: Costs) {
        self.frame(link, ToHelper::Load(STAGE));
        self.outcome(link, Outcome::Found(true));
        self.outcome(link, Outcome::Checked(costs));
        self.outcome(link, Outcome::Loaded(Digest([0; 32])));
    }

    /// The last frame sent on a connection.
    fn last(&self, link: u64) -> Option<FromHelper> {
        self.sent.iter().rev().find_map(|message| {
            let Message::Transport(transport::Command::Stage(Command::ToOwner(to, frames))) =
                message
            else {
                return None;
            };
            frames.last().filter(|_| to.0 == link).cloned()
        })
    }

    #[track_caller]
    fn assert_refused(&self, link: u64, why: &Refusal) {
        let why = Label::truncated(&why.to_string());
        assert_eq!(self.last(link), Some(FromHelper::Refused(why)));
        assert!(
            self.sent
                .contains(&Command::Close(Link(End::Helper, Token(link))).into())
        );
    }

    fn inspections(&self) -> usize {
        let is_one = |it: &&Message| {
            matches!(
                it,
                Message::StageRunner(Runner::Work(_, Operation::Inspect(..)))
            )
        };
        self.sent.iter().filter(is_one).count()
    }
}

#[test]
fn ends_loan_immediately_on_policy_change() {
    for (change, why) in [
        (terms(true, 6), Refusal::NotNow),
        (terms(false, 2), Refusal::TakenBack),
        (terms(false, 0), Refusal::TakenBack),
        (view(false, true), Refusal::NotNow),
        (view(true, false), Refusal::Removed),
    ] {
        let mut rig = Rig::new(&[]);
        rig.offer(1, 1);
        rig.load(1, costs(4));
        assert!(matches!(rig.last(1), Some(FromHelper::Loaded(_))));
        assert!(
            rig.tell(change)
                .contains(&Message::StageRunner(Runner::End(Token(1))))
        );
        rig.assert_refused(1, &why);
    }
    let mut rig = Rig::new(&[]);
    rig.offer(1, 1);
    rig.fetch(1);
    rig.tell(terms(false, 0));
    rig.assert_refused(1, &Refusal::TakenBack);
}

#[test]
fn reconnect_waits_for_old_loan_to_be_freed() {
    let mut rig = Rig::new(&[]);
    rig.offer(1, 1);
    rig.load(1, costs(4));
    rig.ask(2, 1);
    rig.assert_refused(1, &Refusal::Replaced);
    assert_eq!(rig.inspections(), 1);
    rig.tell(Input::Runner(Event::Ended(Token(1)).into()));
    assert_eq!((rig.inspections(), rig.bench.actor.lent()), (2, 0));
}

#[test]
fn offers_memory_twice_but_lends_it_once() {
    let mut rig = Rig::new(&[]);
    for link in [1, 2] {
        rig.offer(link.into(), link);
    }
    rig.load(1, costs(4));
    rig.load(2, costs(4));
    rig.assert_refused(2, &Refusal::LentToAnother);
}

#[test]
fn refuses_protocol_violations() {
    type Act = fn(&mut Rig);
    let cases: [(Act, Refusal); 6] = [
        (
            |rig| drop(rig.frame(1, ToHelper::Call(Call::default()))),
            Refusal::OutOfTurn,
        ),
        (
            |rig| {
                drop(rig.frame(
                    1,
                    ToHelper::Load(Stage {
                        slots: 999,
                        ..STAGE
                    }),
                ))
            },
            Refusal::TooLarge,
        ),
        (|rig| rig.load(1, costs(5)), Refusal::TooLarge),
        (
            |rig| {
                rig.fetch(1);
                rig.frame(1, ToHelper::Piece(vec![0; 11].into()));
            },
            Refusal::OutOfTurn,
        ),
        (
            |rig| (0..99).for_each(|_| drop(rig.frame(1, ToHelper::Echo(u32::MAX)))),
            Refusal::NotReading,
        ),
        (|rig| drop(rig.wait(Micros::from_secs(15))), Refusal::Silent),
    ];
    for (act, why) in cases {
        let mut rig = Rig::new(&[]);
        rig.offer(1, 1);
        act(&mut rig);
        rig.assert_refused(1, &why);
    }
}

#[test]
fn slow_disk_applies_backpressure_without_timeout() {
    let mut rig = Rig::new(&[]);
    rig.offer(1, 1);
    rig.fetch(1);
    let read = Message::from(Command::Read(Link(End::Helper, Token(1))));
    assert!(
        !rig.frame(1, ToHelper::Piece(vec![0; 5].into()))
            .contains(&read)
    );
    rig.wait(Micros::from_secs(60));
    assert!(rig.outcome(1, Outcome::Written).contains(&read));
    assert_eq!(rig.last(1), Some(FromHelper::Fetch(0)));
}

#[test]
fn refuses_until_network_and_runner_report() {
    for has_runner in [true, false] {
        let mut rig = Rig::new(&[]);
        rig.ask(1, 1);
        if !has_runner {
            rig.down(Address::StageRunner, Exit::Killed);
            rig.tell(view(true, true));
        }
        rig.wait(Micros::from_secs(8));
        rig.assert_refused(1, &Refusal::Starting);
        assert_eq!((rig.inspections(), rig.bench.deadline()), (0, None));
    }
}

#[test]
fn retries_deleting_former_members_stages() {
    let mut rig = Rig::new(&[ANNA]);
    assert_eq!(rig.tell(view(true, true)), []);
    let remove = Message::StageRunner(Runner::Remove([ANNA].into()));
    assert!(rig.tell(view(true, false)).contains(&remove));
    rig.tell(Input::Runner(Event::Stored([ANNA].into()).into()));
    assert_eq!(rig.next_deadline(), [remove]);
    rig.tell(Input::Runner(Event::Stored(BTreeSet::new()).into()));
    assert_eq!(rig.bench.deadline(), None);
}

#[test]
fn keeps_stages_while_membership_is_incomplete() {
    let (mut rig, mut loading) = (Rig::new(&[ANNA]), view(true, false));
    if let Input::Network(view) = &mut loading {
        view.all.push(NetworkId([2; 32]));
    }
    assert_eq!(rig.tell(loading), []);
    let mut rig = Rig::new(&[]);
    rig.offer(1, 1);
    rig.tell(view(true, false));
    rig.load(1, costs(4));
    assert!(matches!(rig.last(1), Some(FromHelper::Loaded(_))));
}

#[test]
fn refuses_owner_that_does_not_read_replies() {
    let mut rig = Rig::new(&[]);
    rig.offer(1, 1);
    rig.load(1, costs(4));
    rig.frame(1, ToHelper::Call(Call::default()));
    rig.assert_refused(1, &Refusal::NotReading);
}

#[test]
fn documented_transitions_match_behaviour() {
    fn load(rig: &mut Rig) {
        let link = rig.bench.actor.loans.len() as u64 + 1;
        rig.offer(link, u8::try_from(link).unwrap());
        rig.load(link, costs(4));
    }
    fn lose_runner(rig: &mut Rig) {
        rig.down(Address::StageRunner, Exit::Killed);
    }
    type Act = fn(&mut Rig);
    let inputs: [(&str, Act); 4] = [
        ("runner ready", |rig| {
            let ready = Event::Ready(rig.bench.actor.reset, BTreeSet::new());
            rig.tell(Input::Runner(ready.into()));
        }),
        ("a stage loads", load),
        ("last process ends", |rig| {
            drop(rig.tell(Input::Runner(Event::Ended(Token(1)).into())))
        }),
        ("runner down", lose_runner),
    ];
    let phases = ["starting", "idle", "helping"];
    kernel::check_transitions(include_str!("lib.rs"), &phases, &inputs, |phase, act| {
        let mut rig = Rig::new(&[]);
        match phase {
            "starting" => lose_runner(&mut rig),
            "helping" => load(&mut rig),
            _ => {}
        }
        act(&mut rig);
        rig.bench.actor.view().phase
    });
}

#[test]
fn deletes_stages_when_lending_stops_not_on_pause() {
    let mut rig = Rig::new(&[ANNA]);
    rig.tell(view(true, true));
    let remove = Message::StageRunner(Runner::Remove([ANNA].into()));
    assert!(!rig.tell(terms(true, 6)).contains(&remove));
    assert!(!rig.tell(Input::Terms(Terms::NOTHING)).contains(&remove));
    assert!(rig.tell(terms(false, 0)).contains(&remove));
}

#[test]
fn tells_an_owner_that_a_frame_is_not_understood() {
    let mut rig = Rig::new(&[]);
    rig.offer(1, 1);
    rig.tell(Input::Link(
        Token(1),
        messages::ports::stage_link::Event::Frame(ToHelper::Unknown),
    ));
    let last = rig.last(1);
    assert!(
        matches!(&last, Some(FromHelper::Refused(why)) if why.contains("update")),
        "{last:?}"
    );
}

#[test]
fn buffers_bounded_rows_for_next_call() {
    let mut rig = Rig::new(&[]);
    rig.offer(1, 1);
    rig.load(1, costs(4));
    let rows = |length| ToHelper::Rows(vec![7; length].into());
    rig.frame(1, rows(2_000));
    rig.frame(1, rows(48));
    rig.tell(Input::Link(Token(1), OnLink::Sent));
    let told = rig.frame(1, ToHelper::Call(Call::default()));
    assert!(
        matches!(&told[0], Message::StageRunner(Runner::Work(_, Operation::Call(pass)))
        if pass.rows == vec![7; 2_048])
    );
    let mut rig = Rig::new(&[]);
    rig.offer(1, 1);
    rig.load(1, costs(4));
    rig.frame(1, rows(2_049));
    rig.assert_refused(1, &Refusal::OutOfTurn);
}

#[test]
fn loan_is_listed_metered_and_offered_in_survey() {
    let mut rig = Rig::new(&[]);
    rig.offer(1, 1);
    rig.load(1, costs(4));
    let shown = rig.bench.actor.loans[&Token(1)].shown().unwrap();
    assert_eq!((shown.owner, shown.span), (ANNA, STAGE.span));
    rig.offer(2, 0);
    assert!(matches!(rig.last(2), Some(FromHelper::Offer(it)) if it.room == 6 * GIB));
    let token = |slot| messages::wire::stage::Token {
        id: 1,
        slot,
        position: 0,
        ends_batch: false,
    };
    let tokens = List::truncated([0, 0, 0, 1].map(token));
    for _ in 0..8 {
        rig.tell(Input::Link(Token(1), OnLink::Sent));
    }
    rig.frame(1, ToHelper::Rows(vec![0; 16].into()));
    rig.frame(
        1,
        ToHelper::Call(Call {
            tokens,
            ..Call::default()
        }),
    );
    rig.tell(Input::Link(Token(1), OnLink::Closed(String::new())));
    let reports = rig.sent.iter().filter_map(|message| {
        let Message::Lender(lender::Input::Report(report)) = message else {
            return None;
        };
        Some((report.used.prompt_tokens, report.used.answer_tokens))
    });
    assert_eq!(Vec::from_iter(reports), [(3, 1)]);
}
