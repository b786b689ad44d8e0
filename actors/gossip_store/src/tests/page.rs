//! The table of the crate's page, cell by cell.

use super::offers::model;
use super::*;
use messages::wire::latest::{AskId, Entry, Part, TreeMessage};
use messages::{Digest, Prefix};

kernel::page_rows!(rows_of, TOLD, Input {
    Input::Loaded(_) => ["Loaded", "Loaded, neighbour"],
    Input::Committed(_) => ["Committed", "Committed, own", "Committed, set"],
    Input::CommitFailed(_) => ["CommitFailed"],
    Input::Members(_) => ["Members"],
    Input::Member(..) => ["Member", "Member, held"],
    Input::NotMember(_) => ["NotMember"],
    Input::Evicted(..) => ["Evicted"],
    Input::NotConfirmed { .. } => ["NotConfirmed", "NotConfirmed, last"],
    Input::Confirmed(_) => ["Confirmed", "Confirmed, held"],
    Input::Revoked(_) => ["Revoked", "Revoked, confirmed"],
    Input::Active(_) => ["Active", "Active, later"],
    Input::InTree(_) => ["In the tree"],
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
    Input::Withdraw => ["Withdraw"],
    Input::Admin { .. } => ["Read", "Edit", "Edit, as it is", "Set"],
});
kernel::page_rows!(rows_of_signal, SIGNALLED, Signal {
    Signal::Started(_) => ["Started"],
    Signal::Down { .. } => ["Down"],
    Signal::Returned { .. } => ["Commit returned", "Another returned", "Accepting returned"],
});
const DEADLINES: &[&str] = &["Deadline"];

/// A store, a disk that answers by hand, and one neighbour to sync with. An open store has a record
/// of its own.
struct Stage {
    world: World,
    /// What was asked first.
    ask: AskId,
    /// The rows of the page for what the store was told last.
    rows: &'static [&'static str],
    /// Whether time has passed since.
    is_later: bool,
}

impl Stage {
    fn in_phase(phase: &str) -> Self {
        let mut world = World::new(4);
        world.nodes[0].disk = None;
        if phase == "open" {
            world.publish(0, "mine", Some("x"));
            world.nodes[0].disk = Some(true);
            world.flush(0);
            world.nodes[0].disk = None;
            world.now.mono = world.now.mono + Micros::from_millis(500);
            world.wake(0);
        } else {
            // An incarnation that nobody answers yet.
            world.nodes[0].on = store(0, true);
            world.tell(0, Input::Members((0..4).map(member).collect()));
        }
        world.tell(0, Input::Active(id(1)));
        let ask = match world.air.pop_back() {
            Some((_, _, Gossip::Compare { ask, .. })) => ask,
            _ => AskId(1),
        };
        world.air.clear();
        Self {
            world,
            ask,
            rows: &[],
            is_later: false,
        }
    }

    fn hear(&mut self, n: u8, gossip: Gossip) -> Vec<Effect> {
        self.tell(Input::Heard(id(n), Box::new(gossip)))
    }

    fn tell(&mut self, input: Input) -> Vec<Effect> {
        self.rows = rows_of(&input);
        self.world.tell(0, input)
    }

    fn signal(&mut self, signal: Signal) -> Vec<Effect> {
        self.rows = rows_of_signal(&signal);
        self.world.signal(0, signal)
    }

    fn returned(&mut self, message: Message) -> Vec<Effect> {
        self.signal(Signal::returned(message, ReturnReason::Busy))
    }

    /// Publishes a record; returns its commit.
    fn publish(&mut self) -> Token {
        self.world.publish(0, "more", Some("x"));
        self.token()
    }

    /// The newest commit.
    fn token(&self) -> Token {
        let last = self.world.nodes[0].commits.back();
        last.map_or(Token(0), |(token, _)| *token)
    }

    /// Lets time pass, and returns what the store does then.
    fn later(&mut self, span: Micros) -> Vec<Effect> {
        self.is_later = true;
        self.world.now.mono = self.world.now.mono + span;
        self.world.wake(0)
    }

    fn edit(&mut self, id: &str) -> Vec<Effect> {
        self.tell(admin(1, AdminRequest::Publish(vec![fact(id, Some("x"))])))
    }

    fn not_confirmed(&mut self) -> Vec<Effect> {
        let (from, authors) = (id(1), vec![id(8)]);
        self.tell(Input::NotConfirmed { from, authors })
    }

    fn confirm(&mut self) -> Vec<Effect> {
        self.tell(Input::Confirmed(vec![(id(8), proof_by(9, id(8), None))]))
    }

    /// The first of two neighbours sends this.
    fn hear_among_two(&mut self, gossip: Gossip) -> Vec<Effect> {
        self.world.tell(0, Input::Active(id(2)));
        self.hear(1, gossip)
    }

    /// The store holds a record of an unknown author.
    fn hold(&mut self) -> Vec<Effect> {
        self.hear_among_two(update(8))
    }

    /// The neighbour answers that it has another record.
    fn differ(&mut self, ask: AskId) -> Vec<Effect> {
        let record = theirs(1).record.clone();
        let listed = Entry {
            key: record.key(),
            stamp: record.stamp,
            digest: Digest([1; 32]),
        };
        let parts = List::truncated([Part::Entries(List::truncated([listed]))]);
        self.hear(1, Gossip::Differ { ask, parts })
    }

    /// Answers until nothing is asked any more.
    fn finish_sync(&mut self) {
        for ask in (1..=8).map(AskId) {
            let parts = List::truncated([Part::Same]);
            self.hear(1, Gossip::Differ { ask, parts });
        }
    }
}

/// What happens in a row of the page.
type Act = fn(&mut Stage) -> Vec<Effect>;

/// Each row, with what happens in it.
const ACTS: &[(&str, Act)] = &[
    ("Loaded", |it| {
        it.world.tell(0, Input::Gone(id(1)));
        it.tell(Input::Loaded(Vec::new()))
    }),
    ("Loaded, neighbour", |it| it.tell(Input::Loaded(Vec::new()))),
    ("Committed", |it| it.tell(Input::Committed(Token(0)))),
    ("Committed, own", |it| {
        let token = it.publish();
        let effects = it.tell(Input::Committed(token));
        assert_eq!(effects, []);
        match it.world.nodes[0].on.actor.own.deadline() {
            Some(_) => it.later(Micros::from_millis(500)),
            None => effects,
        }
    }),
    ("Committed, set", |it| {
        it.world.set(0, 1, Setting::Accepting(Accepting::Limited));
        let token = it.token();
        it.tell(Input::Committed(token))
    }),
    ("CommitFailed", |it| {
        let token = it.publish();
        it.tell(Input::CommitFailed(token))
    }),
    ("Members", |it| {
        it.tell(Input::Members((0..4).map(member).collect()))
    }),
    ("Member", |it| it.tell(Input::Member(id(8), None))),
    ("Member, held", |it| {
        it.hold();
        it.tell(Input::Member(id(8), None))
    }),
    ("Active", |it| {
        it.world.tell(0, Input::Gone(id(1)));
        it.tell(Input::Active(id(2)))
    }),
    ("Active, later", |it| {
        it.world.now.mono = it.world.now.mono + Micros::from_secs(6);
        it.tell(Input::Active(id(2)))
    }),
    ("In the tree", |it| it.tell(Input::InTree(id(1)))),
    ("Gone", |it| it.tell(Input::Gone(id(1)))),
    ("Offer", |it| it.tell(Input::Offer(vec![model("a", "x")]))),
    ("Offer, as it is", |it| it.tell(Input::Offer(Vec::new()))),
    ("Attach", |it| it.tell(Input::Attach)),
    ("Withdraw", |it| {
        it.tell(Input::Offer(vec![model("a", "x")]));
        it.tell(Input::Withdraw)
    }),
    ("Publish", |it| {
        it.tell(Input::Publish(vec![fact("more", Some("x"))]))
    }),
    ("Publish, as it is", |it| {
        it.tell(Input::Publish(vec![fact("mine", Some("x"))]))
    }),
    ("Read", |it| {
        it.tell(admin(1, AdminRequest::Read(Kind::PROMPT)))
    }),
    ("Edit", |it| it.edit("more")),
    ("Edit, as it is", |it| it.edit("mine")),
    ("Set", |it| {
        it.tell(admin(
            1,
            AdminRequest::Set(vec![Setting::AutoGossip(false)]),
        ))
    }),
    ("Started", |it| {
        it.signal(Signal::Started(Incarnation { boot: 1, n: 2 }))
    }),
    ("Down", |it| it.signal(store_is_down(Exit::Killed))),
    ("Commit returned", |it| {
        let token = it.publish();
        it.returned(commit_of(token))
    }),
    ("Another returned", |it| {
        it.returned(Message::Store(Command::Load(OfStore::GossipStore(NETWORK))))
    }),
    ("Accepting returned", |it| {
        let accepting = catalog_publisher::Input::Accepting(Accepting::Available);
        assert_eq!(it.returned(Message::Publisher(NETWORK, accepting)), []);
        it.later(Micros::from_secs(1))
    }),
    ("Deadline", |it| {
        it.rows = DEADLINES;
        // Long enough for any deadline.
        it.later(Micros::from_secs(61))
    }),
    ("NotConfirmed", |it| {
        it.hold();
        it.world.hear(0, 2, update(8));
        it.not_confirmed()
    }),
    ("NotConfirmed, last", |it| {
        it.hold();
        it.not_confirmed()
    }),
    ("Confirmed", Stage::confirm),
    ("Confirmed, held", |it| {
        it.hold();
        it.confirm()
    }),
    ("Revoked", |it| {
        it.tell(Input::Revoked(vec![TicketKey([9; 32])]))
    }),
    ("Revoked, confirmed", |it| {
        it.confirm();
        let token = it.token();
        it.world.tell(0, Input::Committed(token));
        it.tell(Input::Revoked(vec![TicketKey([9; 32])]))
    }),
    ("NotMember", |it| it.tell(Input::NotMember(id(0)))),
    ("Evicted", |it| {
        let proof = it.world.proof(id(0));
        it.tell(Input::Evicted(id(0), proof))
    }),
    ("Update", |it| it.hear_among_two(update(1))),
    ("Update, known", |it| {
        let mine = it.world.registers(0).all().next().cloned();
        it.hear(1, Gossip::Update(List::truncated(mine)))
    }),
    ("Update, unknown author", Stage::hold),
    ("RootDigests, other", |it| {
        it.world.tell(0, Input::Gone(id(1)));
        it.world.tell(0, Input::Active(id(1)));
        it.finish_sync();
        let (public, opt_in) = (Digest([9; 32]), None);
        it.hear(1, Gossip::RootDigests(RootDigests { public, opt_in }))
    }),
    ("RootDigests, equal", |it| {
        it.finish_sync();
        let digests = it.world.root_digests(0);
        it.hear(1, Gossip::RootDigests(digests))
    }),
    ("Payload", |it| it.hear_among_two(payload(1))),
    ("Payload, unknown author", |it| {
        it.hear_among_two(payload(8))
    }),
    ("Compare", |it| {
        let places = List::truncated([(Prefix::ROOT, Digest([1; 32]))]);
        let (ask, class) = (it.ask, RecordClass::Public);
        it.hear(1, Gossip::Compare { ask, class, places })
    }),
    ("Want", |it| {
        let (ask, class, keys) = (it.ask, RecordClass::Public, List::new());
        it.hear(1, Gossip::Want { ask, class, keys })
    }),
    ("Differ, asked", |it| it.differ(it.ask)),
    ("not asked for", |it| it.differ(AskId(it.ask.0 + 7))),
    ("Have, asked", |it| {
        it.world.tell(0, Input::Active(id(2)));
        it.differ(it.ask);
        let (ask, records) = (AskId(it.ask.0 + 1), List::truncated([theirs(1)]));
        it.hear(1, Gossip::Have { ask, records })
    }),
    ("Who, confirmed", |it| {
        it.confirm();
        it.hear(1, Gossip::Who(List::truncated([id(8)])))
    }),
    ("Who, member", |it| {
        it.hear(1, Gossip::Who(List::truncated([id(2)])))
    }),
    ("Credentials, asked", |it| {
        it.hold();
        // A credential of another author is no part of the answer.
        let shown = [7, 8].map(|n| (id(n), proof_by(9, id(n), None)));
        it.hear(1, Gossip::Credentials(List::truncated(shown)))
    }),
    ("of an unauthenticated peer", |it| it.hear(3, update(1))),
];

/// A record of the nth node; the eighth is no member that is known.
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

fn names(effects: &[Effect]) -> String {
    let mut words: Vec<&str> = effects.iter().map(name).collect();
    words.dedup();
    kernel::cell(&words)
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the effects that a gossip store has"
)]
fn name(effect: &Effect) -> &'static str {
    match effect {
        Effect::Watch(_) => "watch",
        Effect::Tell(Message::Store(Command::Load(_))) => "load",
        Effect::Tell(Message::Roster(_, roster::Input::Confirm { .. })) => "confirm",
        Effect::Tell(Message::Roster(_, roster::Input::Who { .. })) => "who",
        Effect::Tell(Message::Publisher(..)) => "accepting",
        Effect::Tell(Message::Store(Command::Commit { .. })) => "write",
        Effect::Tell(Message::Session(_, _, peer_session::Input::Gossip(gossip))) => {
            match &**gossip {
                Gossip::Update(_) => "update",
                Gossip::RootDigests(_) => "root digests",
                Gossip::Compare { .. } | Gossip::Want { .. } => "sync",
                Gossip::Who(_) => "who",
                Gossip::Tree(..) => "tree",
                Gossip::Differ { .. } | Gossip::Have { .. } | Gossip::Credentials(_) => "answer",
            }
        }
        Effect::Tell(Message::Control(control::Command::Answer { answer, .. })) => {
            match &**answer {
                Answer::Shared(_) => "shared",
                Answer::Done => "done",
                Answer::Refused(_) => "refused",
                other => panic!("unexpected: {other:?}"),
            }
        }
        other => panic!("unexpected: {other:?}"),
    }
}

#[test]
fn every_cell_of_the_page_holds() {
    let (page, phases) = (include_str!("../lib.rs"), ["loading", "open"]);
    let all = [TOLD, SIGNALLED, DEADLINES].concat();
    kernel::check_page(page, &phases, &all, |phase, row| {
        let mut stage = Stage::in_phase(phases[phase]);
        let act = ACTS.iter().find(|(name, _)| *name == row);
        let did = names(&act.expect(row).1(&mut stage));
        assert!(stage.rows.contains(&row), "{row} is another input");
        match stage.is_later && row != "Deadline" {
            true => format!("later {did}"),
            false => did,
        }
    });
}
