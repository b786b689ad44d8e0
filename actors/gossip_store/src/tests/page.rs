//! Checks the effects of every input in each phase, and the documented transition table.

use super::offers::model;
use super::*;
use Seen::*;
use kernel::{Bench, Harness};
use messages::wire::{AskId, Entry, Part, TreeMessage};
use messages::{Digest, Prefix};

kernel::page_rows!(rows_of, TOLD, Input {
    Input::Loaded(_) => ["Loaded", "Loaded, neighbour"],
    Input::Committed(_) => ["Committed", "Committed, own", "Committed, set"],
    Input::CommitFailed(_) => ["CommitFailed"],
    Input::Members(_) | Input::Named(_) => ["Members"],
    Input::Member(..) => ["Member", "Member, held"],
    Input::NotMember(_) => ["NotMember"],
    Input::Evicted(..) => ["Evicted"],
    Input::NotConfirmed { .. } => ["NotConfirmed", "NotConfirmed, last"],
    Input::Confirmed(_) => ["Confirmed", "Confirmed, held"],
    Input::Revoked(_) => ["Revoked", "Revoked, confirmed"],
    Input::Active(_) => ["Active", "Active, later"],
    Input::Gone(_) => ["Gone"],
    Input::Heard(..) => [
        "Update",
        "Update, known",
        "Update, unknown author",
        "RootDigests, other",
        "RootDigests, equal",
        "Compare",
        "Want",
        "Differ, asked",
        "Have, asked",
        "Who, confirmed",
        "Who, member",
        "Credentials, asked",
        "Payload",
        "Payload, unknown author",
        "not asked for",
        "of an unauthenticated peer",
    ],
    Input::Publish(_) => ["Publish", "Publish, as it is"],
    Input::Offer(_) => ["Offer", "Offer, as it is"],
    Input::Attach => ["Attach"],
    Input::Observe => ["Observe"],
    Input::Withdraw => ["Withdraw"],
    Input::Admin { .. } => ["Read", "Edit", "Edit, as it is", "Set"],
});
kernel::page_rows!(rows_of_signal, SIGNALLED, Signal {
    Signal::Started(_) => ["Started"],
    Signal::Down { .. } => ["Down"],
    Signal::Returned { .. } => ["Commit returned", "Another returned", "Accepting returned"],
});
const DEADLINES: &[&str] = &["Deadline"];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Phase {
    Loading,
    Open,
}

/// The kind of an effect, without its payload.
#[derive(Debug, PartialEq)]
enum Seen {
    Watch,
    Load,
    Commit,
    TellAccepting,
    TellSharing,
    AskRosterWho,
    AskRosterToConfirm,
    SendUpdate,
    SendRootDigests,
    SendCompare,
    SendDiffer,
    SendWant,
    SendHave,
    SendWho,
    SendCredentials,
    SendTree,
    AnswerShared,
    AnswerDone,
}

/// A store with one neighbour. Once open, it has one own record and has sent its first query.
struct Stage {
    on: Bench<GossipStore>,
    /// The latest query id and commit token.
    ask: AskId,
    token: Token,
    /// The table rows for the last message or signal.
    rows: &'static [&'static str],
}

impl Harness for Stage {
    type Actor = GossipStore;
    type Seen = Seen;

    fn bench(&mut self) -> &mut Bench<GossipStore> {
        &mut self.on
    }

    fn observe(&mut self, effects: Vec<Effect>) -> Vec<Seen> {
        effects.into_iter().map(|it| self.see(it)).collect()
    }
}

impl Stage {
    fn in_phase(phase: Phase) -> Self {
        let mut it = Self {
            on: store(0, true),
            ask: AskId(1),
            token: Token(0),
            rows: &[],
        };
        it.start();
        it.tell(Input::Members((0..4).map(member).collect()));
        if phase == Phase::Open {
            it.tell(Input::Loaded(Vec::new()));
            it.publish("mine");
            it.tell(Input::Committed(it.token));
            it.wait(Micros::from_millis(500));
        }
        it.tell(Input::Active(id(1)));
        assert_eq!(it.phase(), phase);
        it
    }

    fn phase(&self) -> Phase {
        let loading = self.on.actor.loading.as_ref();
        loading.map_or(Phase::Open, |_| Phase::Loading)
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the effects that a gossip store has"
    )]
    fn see(&mut self, effect: Effect) -> Seen {
        match effect {
            Effect::Watch(Address::Store) => Watch,
            Effect::Tell(Message::Store(Command::Load(_))) => Load,
            Effect::Tell(Message::Store(Command::Commit { token, .. })) => {
                self.token = token;
                Commit
            }
            Effect::Tell(Message::Roster(_, roster::Input::Confirm { .. })) => AskRosterToConfirm,
            Effect::Tell(Message::Roster(_, roster::Input::Who { .. })) => AskRosterWho,
            Effect::Tell(Message::Publisher(..)) => TellAccepting,
            Effect::Tell(Message::Observer(_)) => TellSharing,
            Effect::Tell(Message::Session(_, _, peer_session::Input::Gossip(gossip))) => {
                if let Gossip::Compare { ask, .. } | Gossip::Want { ask, .. } = *gossip {
                    self.ask = ask;
                }
                match *gossip {
                    Gossip::Update(_) => SendUpdate,
                    Gossip::RootDigests(_) => SendRootDigests,
                    Gossip::Compare { .. } => SendCompare,
                    Gossip::Differ { .. } => SendDiffer,
                    Gossip::Want { .. } => SendWant,
                    Gossip::Have { .. } => SendHave,
                    Gossip::Who(_) => SendWho,
                    Gossip::Credentials(_) => SendCredentials,
                    Gossip::Tree(..) => SendTree,
                }
            }
            Effect::Tell(Message::Control(control::Command::Answer { answer, .. })) => {
                match *answer {
                    Answer::Shared(_) => AnswerShared,
                    Answer::Done => AnswerDone,
                    other => panic!("unexpected: {other:?}"),
                }
            }
            other => panic!("unexpected: {other:?}"),
        }
    }

    fn give(&mut self, input: Input) -> Vec<Seen> {
        self.rows = rows_of(&input);
        self.tell(input)
    }

    fn raise(&mut self, signal: Signal) -> Vec<Seen> {
        self.rows = rows_of_signal(&signal);
        self.signal(signal)
    }

    fn bounce(&mut self, message: Message) -> Vec<Seen> {
        self.raise(Signal::returned(message, ReturnReason::Busy))
    }

    fn hear(&mut self, n: u8, gossip: Gossip) -> Vec<Seen> {
        self.give(Input::Heard(id(n), Box::new(gossip)))
    }

    /// Adds a second neighbour, then delivers `gossip` from the first.
    fn hear_among_two(&mut self, gossip: Gossip) -> Vec<Seen> {
        self.tell(Input::Active(id(2)));
        self.hear(1, gossip)
    }

    fn publish(&mut self, id: &str) -> Vec<Seen> {
        self.give(Input::Publish(vec![fact(id, Some("x"))]))
    }

    fn edit(&mut self, id: &str) -> Vec<Seen> {
        self.give(admin(1, AdminRequest::Publish(vec![fact(id, Some("x"))])))
    }

    fn set(&mut self, setting: Setting) -> Vec<Seen> {
        self.give(admin(1, AdminRequest::Set(vec![setting])))
    }

    /// Makes the store hold a record from an unknown author.
    fn hold(&mut self) -> Vec<Seen> {
        self.hear_among_two(update(8))
    }

    fn confirm(&mut self) -> Vec<Seen> {
        self.give(Input::Confirmed(vec![(id(8), proof_by(9, id(8), None))]))
    }

    fn not_confirmed(&mut self) -> Vec<Seen> {
        let (from, authors) = (id(1), vec![id(8)]);
        self.give(Input::NotConfirmed { from, authors })
    }

    fn revoke(&mut self) -> Vec<Seen> {
        self.give(Input::Revoked(vec![TicketKey([9; 32])]))
    }

    /// The neighbour responds with a record that the store lacks.
    fn differ(&mut self, ask: AskId) -> Vec<Seen> {
        let parts = List::truncated([listing(&theirs(1))]);
        self.hear(1, Gossip::Differ { ask, parts })
    }

    /// The neighbour responds that both classes match.
    fn finish_sync(&mut self) {
        for _ in 0..2 {
            let (ask, parts) = (self.ask, List::truncated([Part::Same]));
            self.hear(1, Gossip::Differ { ask, parts });
        }
    }
}

/// An action and its expected effects in the loading and open phases.
struct Case(
    fn(&mut Stage) -> Vec<Seen>,
    &'static [Seen],
    &'static [Seen],
);

#[rustfmt::skip]
const CASES: &[(&str, Case)] = &[
    ("Started", Case(|it| it.raise(Signal::Started(Incarnation { boot: 1, n: 2 })),
        &[Watch, Load], &[Watch, Load])),
    ("Loaded", Case(|it| {
        it.tell(Input::Gone(id(1)));
        it.give(Input::Loaded(Vec::new()))
    }, &[TellAccepting], &[TellAccepting])),
    ("Loaded, neighbour", Case(|it| it.give(Input::Loaded(Vec::new())),
        &[SendTree, SendTree, TellAccepting, SendCompare], &[TellAccepting])),
    ("Committed", Case(|it| it.give(Input::Committed(Token(0))), &[], &[])),
    ("Committed, own", Case(|it| {
        it.publish("more");
        assert_eq!(it.give(Input::Committed(it.token)), []);
        it.wait(Micros::from_millis(500))
    }, &[], &[SendUpdate])),
    ("Committed, set", Case(|it| {
        it.set(Setting::Accepting(Accepting::Limited));
        it.give(Input::Committed(it.token))
    }, &[], &[TellAccepting, AnswerDone])),
    ("CommitFailed", Case(|it| {
        it.publish("more");
        it.give(Input::CommitFailed(it.token))
    }, &[], &[])),
    ("Members", Case(|it| it.give(Input::Members((0..4).map(member).collect())), &[], &[])),
    ("Member", Case(|it| it.give(Input::Member(id(8), None)), &[], &[])),
    ("Member, held", Case(|it| {
        it.hold();
        it.give(Input::Member(id(8), None))
    }, &[], &[SendRootDigests, Commit])),
    ("NotMember", Case(|it| it.give(Input::NotMember(id(0))), &[], &[Commit])),
    ("Evicted", Case(|it| it.give(Input::Evicted(id(0), proof_by(1, id(0), None))),
        &[], &[Commit])),
    ("Confirmed", Case(Stage::confirm, &[], &[Commit])),
    ("Confirmed, held", Case(|it| {
        it.hold();
        it.confirm()
    }, &[], &[SendRootDigests, Commit])),
    ("NotConfirmed", Case(|it| {
        it.hold();
        it.hear(2, update(8));
        it.not_confirmed()
    }, &[], &[SendWho])),
    ("NotConfirmed, last", Case(|it| {
        it.hold();
        it.not_confirmed()
    }, &[], &[])),
    ("Revoked", Case(Stage::revoke, &[], &[])),
    ("Revoked, confirmed", Case(|it| {
        it.confirm();
        it.tell(Input::Committed(it.token));
        it.revoke()
    }, &[], &[Commit])),
    ("Active", Case(|it| {
        it.tell(Input::Gone(id(1)));
        it.give(Input::Active(id(2)))
    }, &[], &[SendTree, SendTree, SendCompare])),
    ("Active, later", Case(|it| {
        it.finish_sync();
        it.on.pass(Micros::from_secs(6));
        it.give(Input::Active(id(2)))
    }, &[], &[SendTree, SendTree])),
    ("Gone", Case(|it| it.give(Input::Gone(id(1))), &[], &[])),
    ("Update", Case(|it| it.hear_among_two(update(1)), &[], &[SendRootDigests, Commit])),
    ("Update, known", Case(|it| {
        let mine = it.on.actor.registers.all().next().cloned();
        it.hear(1, Gossip::Update(List::truncated(mine)))
    }, &[], &[])),
    ("Update, unknown author", Case(Stage::hold, &[], &[SendWho])),
    ("RootDigests, other", Case(|it| {
        it.finish_sync();
        let (public, opt_in) = (Digest([9; 32]), None);
        it.hear(1, Gossip::RootDigests(RootDigests { public, opt_in }))
    }, &[], &[SendCompare])),
    ("RootDigests, equal", Case(|it| {
        it.finish_sync();
        let digests = it.on.actor.registers.root_digests(true);
        it.hear(1, Gossip::RootDigests(digests))
    }, &[], &[])),
    ("Payload", Case(|it| it.hear_among_two(payload(1)), &[], &[SendRootDigests, Commit])),
    ("Payload, unknown author", Case(|it| it.hear_among_two(payload(8)), &[], &[SendWho])),
    ("Compare", Case(|it| {
        let places = List::truncated([(Prefix::ROOT, Digest([1; 32]))]);
        it.hear(1, Gossip::Compare { ask: it.ask, class: RecordClass::Public, places })
    }, &[], &[SendDiffer])),
    ("Want", Case(|it| {
        it.hear(1, Gossip::Want { ask: it.ask, class: RecordClass::Public, keys: List::new() })
    }, &[], &[SendHave])),
    ("Differ, asked", Case(|it| it.differ(it.ask), &[], &[SendWant])),
    ("Have, asked", Case(|it| {
        it.tell(Input::Active(id(2)));
        it.differ(it.ask);
        it.hear(1, Gossip::Have { ask: it.ask, records: List::truncated([theirs(1)]) })
    }, &[], &[SendRootDigests, SendCompare, Commit])),
    ("Who, confirmed", Case(|it| {
        it.confirm();
        it.hear(1, Gossip::Who(List::truncated([id(8)])))
    }, &[], &[SendCredentials])),
    ("Who, member", Case(|it| it.hear(1, Gossip::Who(List::truncated([id(2)]))),
        &[], &[AskRosterWho])),
    ("Credentials, asked", Case(|it| {
        it.hold();
        // The unrequested credential is ignored.
        let shown = [7, 8].map(|n| (id(n), proof_by(9, id(n), None)));
        it.hear(1, Gossip::Credentials(List::truncated(shown)))
    }, &[], &[AskRosterToConfirm])),
    ("not asked for", Case(|it| it.differ(AskId(it.ask.0 + 7)), &[], &[])),
    ("of an unauthenticated peer", Case(|it| it.hear(3, update(1)), &[], &[])),
    ("Publish", Case(|it| it.publish("more"), &[], &[Commit])),
    ("Publish, as it is", Case(|it| it.publish("mine"), &[], &[])),
    ("Offer", Case(|it| it.give(Input::Offer(vec![model("a", "x")])), &[], &[Commit])),
    ("Offer, as it is", Case(|it| it.give(Input::Offer(Vec::new())), &[], &[])),
    ("Attach", Case(|it| it.give(Input::Attach), &[], &[TellAccepting])),
    ("Observe", Case(|it| it.give(Input::Observe), &[], &[TellSharing])),
    ("Withdraw", Case(|it| {
        it.tell(Input::Offer(vec![model("a", "x")]));
        it.give(Input::Withdraw)
    }, &[], &[Commit])),
    ("Read", Case(|it| it.give(admin(1, AdminRequest::Read(Kind::PROMPT))), &[], &[AnswerShared])),
    ("Edit", Case(|it| it.edit("more"), &[], &[Commit])),
    ("Edit, as it is", Case(|it| it.edit("mine"), &[], &[AnswerDone])),
    ("Set", Case(|it| it.set(Setting::AutoGossip(false)), &[], &[Commit])),
    ("Down", Case(|it| it.raise(store_is_down(Exit::Killed)), &[Watch], &[Watch])),
    ("Commit returned", Case(|it| {
        it.publish("more");
        it.bounce(commit_of(it.token))
    }, &[], &[])),
    ("Another returned", Case(|it| {
        it.bounce(Message::Store(Command::Load(OfStore::GossipStore(NETWORK))))
    }, &[], &[])),
    ("Accepting returned", Case(|it| {
        it.finish_sync();
        let accepting = catalog_publisher::Input::Accepting(Accepting::Available);
        assert_eq!(it.bounce(Message::Publisher(NETWORK, accepting)), []);
        it.wait(Micros::from_secs(2))
    }, &[Load], &[TellAccepting])),
    ("Deadline", Case(|it| {
        it.rows = DEADLINES;
        it.next_deadline()
    }, &[Load], &[SendCompare])),
];

/// A record by node `n`. Node 8 is not a known member.
fn theirs(n: u8) -> SignedRecord {
    record(n, "theirs", WALL, Some("y"))
}

fn update(n: u8) -> Gossip {
    Gossip::Update(List::truncated([theirs(n)]))
}

fn payload(n: u8) -> Gossip {
    let (hops, records) = (0, List::truncated([theirs(n)]));
    Gossip::Tree(RecordClass::Public, TreeMessage::Payload { hops, records })
}

/// A response part that lists this record.
pub(super) fn listing(signed: &SignedRecord) -> Part {
    let (key, (stamp, digest)) = (signed.record.key(), crate::tree::version_of(signed));
    Part::Entries(List::truncated([Entry { key, stamp, digest }]))
}

#[test]
fn every_input_has_expected_effects_in_each_phase() {
    let rows = BTreeSet::from_iter([TOLD, SIGNALLED, DEADLINES].concat());
    assert_eq!(rows, CASES.iter().map(|(row, _)| *row).collect());
    for (row, Case(act, loading, open)) in CASES {
        for (phase, expected) in [(Phase::Loading, loading), (Phase::Open, open)] {
            let mut stage = Stage::in_phase(phase);
            assert_eq!(act(&mut stage), *expected, "{row}, {phase:?}");
            assert!(stage.rows.contains(row), "{row} is another input");
        }
    }
}

#[test]
fn documented_transitions_match_behaviour() {
    let (page, phases) = (include_str!("../lib.rs"), [Phase::Loading, Phase::Open]);
    kernel::check_transitions(page, &phases, CASES, |phase, Case(act, ..)| {
        let mut stage = Stage::in_phase(phase);
        act(&mut stage);
        stage.phase()
    });
}
