//! Steward tests with a mock roster and store that reply, refuse or time out.

use super::*;
use kernel::{Bench, Effect, Exit, Harness, ReturnReason};
use messages::ports::store::{Key, Table};
use messages::roster::{AdminRequest, Offer};
use messages::steward::{Renewal, Renewed, Report};
use messages::{
    Basis, Grant, List, MemberFact, MembersFact, Name, NodeId, Rank, Right, Sharing, Signature,
    SignedGrant, Standing, Ticket, TicketKey, Wall,
};

const HOME: NetworkId = NetworkId([1; 32]);
const DORA: NodeId = NodeId([4; 32]);
const OLD: TicketKey = TicketKey([5; 32]);
const QUERY: QueryId = QueryId(7);

/// A steward message, simplified for assertions.
#[derive(Clone, Debug, PartialEq)]
enum Seen {
    /// A row write, with its number of renewals.
    Write(usize),
    Delete,
    Load,
    Invite,
    Renew,
    Revoke,
    Answer(steward::Answer),
    /// The members logged as having no ticket.
    Log(Vec<NodeId>),
    Readmit,
    Follow,
}

struct Rig {
    bench: Bench<Steward>,
    /// The last roster query and the last write's token.
    asked: Option<Message>,
    written: Token,
}

impl Harness for Rig {
    type Actor = Steward;
    type Seen = Seen;

    fn bench(&mut self) -> &mut Bench<Steward> {
        &mut self.bench
    }

    fn observe(&mut self, effects: Vec<Effect>) -> Vec<Seen> {
        let told = effects.into_iter().filter_map(|effect| {
            let Effect::Tell(message) = effect else {
                return None;
            };
            Some(message)
        });
        told.map(|message| self.see(message)).collect()
    }
}

impl Rig {
    fn new() -> Self {
        let steward = Steward::new(
            Seed {
                networks: vec![HOME],
            },
            Ctx::seeded(1),
        );
        let mut rig = Self {
            bench: Bench::new(steward, Wall(0)),
            asked: None,
            written: Token(0),
        };
        assert_eq!(rig.start(), [Seen::Follow, Seen::Load]);
        rig
    }

    /// A steward that has started removing a member whose guest, Dora, stays.
    fn removing() -> Self {
        let mut rig = Self::new();
        rig.tell(Input::Loaded(HOME, Vec::new()));
        assert_eq!(
            rig.tell(Input::Change(QUERY, removal().into())),
            [Seen::Write(1)]
        );
        rig
    }

    fn see(&mut self, message: Message) -> Seen {
        if let Message::Roster(_, roster::Input::Admin { request, .. }) = &message {
            self.asked = Some(message.clone());
            return if *request == (AdminRequest::TicketRevoke { ticket: OLD }) {
                Seen::Revoke
            } else if matches!(request, AdminRequest::Renew { peer: DORA, .. }) {
                Seen::Renew
            } else {
                assert!(matches!(
                    request,
                    AdminRequest::Invite {
                        offer: Offer::Replacement(DORA),
                        ..
                    }
                ));
                Seen::Invite
            };
        }
        if let Message::Store(store::Command::Commit { token, writes, .. }) = message {
            self.written = token;
            let row = writes[0].1.as_ref().and_then(|it| messages::read_whole(it));
            return row.map_or(Seen::Delete, |it: Change| Seen::Write(it.renewals.len()));
        }
        let Message::Control(command) = message else {
            let is_load = message.to() == Address::Store;
            return if is_load { Seen::Load } else { Seen::Follow };
        };
        if let control::Command::Changed { without_ticket, .. } = command {
            Seen::Log(without_ticket)
        } else if let control::Command::Answer { answer, .. } = &command
            && let Answer::Steward(answer) = &**answer
        {
            Seen::Answer((**answer).clone())
        } else {
            assert_eq!(command, control::Command::Readmit(HOME));
            Seen::Readmit
        }
    }

    fn roster(&mut self, answer: RosterAnswer) -> Vec<Seen> {
        let Some(Message::Roster(_, roster::Input::Admin { query, .. })) = self.asked else {
            panic!("the roster was not asked");
        };
        assert!(steward::has_asked(query));
        self.tell(Input::Roster(query, answer))
    }

    fn commit(&mut self) -> Vec<Seen> {
        self.tell(Input::Committed(self.written))
    }

    fn phase(&self) -> &'static str {
        self.bench.actor.view().phase
    }
}

fn removal() -> Change {
    let renewal = Renewal {
        node: DORA,
        held: Some(OLD),
        person: Name::new("dora"),
        expires: None,
        offer: Offer::Usual,
    };
    Change {
        network: HOME,
        renewals: List::truncated([renewal]),
        revocations: List::truncated([OLD]),
    }
}

fn row(value: Vec<u8>) -> Input {
    let key = Key {
        network: HOME,
        table: Table::Changes,
        row: Bytes::from_static(b"earlier"),
    };
    Input::Loaded(HOME, vec![(key, value.into())])
}

fn unfinished(change: &Change) -> Input {
    row(messages::wire::files::encode(change))
}

fn ticket() -> Ticket {
    let grant = Grant {
        owner: NodeId([1; 32]),
        label: Label::default(),
        ticket: TicketKey([2; 32]),
        name: Label::default(),
        issued: Wall(3),
        expires: None,
    };
    let signature = Signature::from_bytes(&[5; 64]);
    Ticket {
        grant: SignedGrant { grant, signature },
        secret: [6; 32],
        issuer: NodeId([1; 32]),
        addrs: List::truncated(["127.0.0.1:1".parse().unwrap()]),
        right: Right::Member,
        relays: List::new(),
    }
}

fn made() -> RosterAnswer {
    RosterAnswer::Ticket(ticket().to_string())
}

/// A network view in which Dora is connected with the ticket `own`.
fn view(own: TicketKey, standing: Standing) -> Input {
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
        basis: Basis {
            own: Some(own),
            ..Basis::default()
        },
        expires: None,
        is_here: true,
    };
    Input::Network(Box::new(NetworkView {
        id: HOME,
        all: vec![HOME],
        members: MembersFact {
            members: List::truncated([NodeId([1; 32]), DORA].map(member)),
            ..MembersFact::default()
        },
        standing,
        sharing: Sharing {
            suspended: messages::Suspended::Nothing,
            budget: messages::Budget::default(),
            gossips: true,
            is_open: true,
            shares_files: true,
        },
    }))
}

fn report(renewed: Renewed, is_unsaved: bool) -> Seen {
    let renewals = vec![renewed];
    Seen::Answer(Ok(Report {
        renewals,
        is_unsaved,
    }))
}

fn refused() -> Error {
    Error::Refused(Label::truncated("no"))
}

#[test]
fn removal_stores_renews_revokes_then_replies() {
    let mut rig = Rig::removing();
    assert_eq!(rig.commit(), [Seen::Invite]);
    assert_eq!(rig.roster(made()), [Seen::Renew]);
    assert_eq!(rig.roster(RosterAnswer::Done), []);
    assert_eq!(rig.tell(view(OLD, Standing::default())), []);
    let taken = rig.tell(view(ticket().key(), Standing::default()));
    assert_eq!(taken, [Seen::Write(0), Seen::Revoke]);
    assert_eq!(rig.roster(RosterAnswer::Done), [Seen::Delete]);
    assert_eq!(rig.commit(), [report(Renewed::Taken, false)]);
    assert!(rig.bench.deadline().is_none());
}

#[test]
fn unresponsive_member_gets_code_and_does_not_block() {
    for (answer, wait) in [
        (RosterAnswer::Failed(refused()), 0),
        (RosterAnswer::Done, 4),
    ] {
        let mut rig = Rig::removing();
        rig.commit();
        rig.roster(made());
        let seen = [rig.roster(answer), rig.wait(Micros::from_secs(wait))].concat();
        assert_eq!(seen, [Seen::Write(0), Seen::Revoke]);
        rig.roster(RosterAnswer::Done);
        assert_eq!(
            rig.commit(),
            [
                report(Renewed::Away(ticket().to_string()), false),
                Seen::Log(vec![DORA])
            ]
        );
    }
}

#[test]
fn revokes_on_full_disk_and_retries_until_durable() {
    let mut rig = Rig::removing();
    assert_eq!(rig.tell(Input::CommitFailed(rig.written)), [Seen::Invite]);
    let no_ticket = rig.roster(RosterAnswer::Failed(Error::NotWritten));
    assert_eq!(no_ticket, [Seen::Write(0), Seen::Revoke]);
    let answer = report(Renewed::Failed(Error::NotWritten), true);
    assert_eq!(
        rig.roster(RosterAnswer::Unsaved),
        [answer, Seen::Log(vec![DORA])]
    );
    assert_eq!(rig.next_deadline(), [Seen::Revoke]);
    assert_eq!(rig.roster(RosterAnswer::Unsaved), []);
    assert_eq!(rig.next_deadline(), [Seen::Revoke]);
    assert_eq!(rig.roster(RosterAnswer::Done), [Seen::Delete]);
    assert_eq!(rig.tell(Input::CommitFailed(rig.written)), []);
    assert_eq!(rig.next_deadline(), [Seen::Delete]);
    assert_eq!((rig.commit(), rig.phase()), (vec![], "idle"));
}

#[test]
fn refused_ticket_aborts_removal_unless_resumed() {
    let mut rig = Rig::removing();
    rig.commit();
    assert_eq!(rig.roster(RosterAnswer::Failed(refused())), [Seen::Delete]);
    assert_eq!(rig.commit(), [Seen::Answer(Err(refused()))]);

    let mut rig = Rig::new();
    assert_eq!(rig.tell(unfinished(&removal())), []);
    assert_eq!(rig.tell(view(OLD, Standing::default())), [Seen::Invite]);
    let seen = rig.roster(RosterAnswer::Failed(refused()));
    assert_eq!(seen, [Seen::Write(0), Seen::Revoke]);
    rig.roster(RosterAnswer::Done);
    assert_eq!(rig.commit(), [Seen::Log(vec![DORA])]);
}

#[test]
fn resumed_removal_waits_only_for_remaining_members() {
    let mut rig = Rig::new();
    rig.tell(unfinished(&removal()));
    assert_eq!(rig.tell(unfinished(&removal())), []);
    assert_eq!(rig.wait(Micros::from_secs(14)), []);
    assert_eq!(rig.wait(Micros::from_secs(1)), [Seen::Invite]);
    let renewals = List::new();
    let rest = Change {
        renewals,
        ..removal()
    };
    assert_eq!(Rig::new().tell(unfinished(&rest)), [Seen::Revoke]);
    assert_eq!(Rig::new().tell(row(vec![0xff])), [Seen::Delete]);
}

#[test]
fn retries_requests_without_blocking_on_store() {
    let mut rig = Rig::removing();
    assert_eq!(rig.next_deadline(), [Seen::Invite]);
    assert_eq!(rig.next_deadline(), [Seen::Invite]);
    assert_eq!(rig.commit(), [], "a late answer of the store");
    assert_eq!(rig.roster(made()), [Seen::Renew]);
    rig.roster(RosterAnswer::Failed(refused()));
    for _ in 0..20 {
        let asked = rig.asked.clone().unwrap();
        assert_eq!(rig.returned(asked, ReturnReason::NoActor), []);
        assert_eq!(rig.next_deadline(), [Seen::Revoke]);
    }
    assert_eq!(Rig::new().next_deadline(), [Seen::Load]);
    assert_eq!(rig.down(Address::Observer, Exit::Killed), [Seen::Follow]);
}

#[test]
fn gives_up_on_busy_roster_before_command_timeout() {
    let mut rig = Rig::removing();
    let (begun, later) = (
        rig.bench.now.mono,
        RosterAnswer::Later(Label::truncated("no")),
    );
    rig.commit();
    while rig.roster(later.clone()).is_empty() {
        assert_eq!(rig.next_deadline(), [Seen::Invite]);
    }
    assert!(rig.bench.now.mono.since(begun) < Micros::from_secs(10));
    assert_eq!(rig.commit(), [Seen::Answer(Err(refused()))]);
}

#[test]
fn limits_changes_and_does_not_resume_own_rows() {
    let mut rig = Rig::new();
    for _ in 0..CHANGES_MAX {
        rig.tell(Input::Change(QUERY, removal().into()));
    }
    let refused = rig.tell(Input::Change(QUERY, removal().into()));
    assert_eq!(refused, [Seen::Answer(Err(Error::Busy))]);
    let Input::Loaded(_, mut rows) = unfinished(&removal()) else {
        unreachable!()
    };
    rows[0].0.row = rig.bench.actor.changes.keys().next_back().unwrap().clone();
    rig.tell(Input::Loaded(HOME, rows));
    assert_eq!(rig.commit(), [Seen::Invite]);
}

#[test]
fn retries_readmission_with_backoff_until_admitted() {
    let mut rig = Rig::new();
    rig.tell(Input::Loaded(HOME, Vec::new()));
    let mut asked = |is_labelled, is_refused, has_sessions, secs| {
        let is_own = false;
        rig.tell(view(
            OLD,
            Standing {
                is_own,
                is_labelled,
                is_refused,
                has_sessions,
            },
        ));
        rig.wait(Micros::from_secs(secs)).len()
    };
    assert_eq!(asked(false, true, false, 600), 0, "a household");
    assert_eq!(asked(true, true, true, 300), 60);
    assert_eq!(asked(true, false, false, 600), 10);
    assert_eq!(asked(true, false, true, 600), 0);
    assert_eq!(asked(true, false, false, 10), 2);
}

#[test]
fn documented_transitions_match_behaviour() {
    type Act = fn(&mut Rig);
    let begin: Act = |rig| drop(rig.tell(Input::Change(QUERY, removal().into())));
    let finish: Act = |rig| {
        if !rig.commit().is_empty() {
            rig.roster(RosterAnswer::Failed(refused()));
            rig.commit();
        }
    };
    let inputs: [(&str, Act); 3] = [
        ("change", begin),
        ("unfinished row read", |rig| {
            drop(rig.tell(unfinished(&removal())))
        }),
        ("last row is deleted", finish),
    ];
    let phases = ["idle", "changing"];
    kernel::check_transitions(include_str!("lib.rs"), &phases, &inputs, |phase, act| {
        let mut rig = Rig::new();
        if phase == "changing" {
            begin(&mut rig);
        }
        act(&mut rig);
        rig.phase()
    });
}

#[test]
fn warns_when_failed_change_cannot_be_deleted() {
    for is_stored in [true, false] {
        let mut rig = Rig::removing();
        let first = [Input::CommitFailed, Input::Committed][usize::from(is_stored)];
        rig.tell(first(rig.written));
        rig.roster(RosterAnswer::Failed(refused()));
        let kept = Error::NotDeleted(Label::truncated("no"));
        let answer = Seen::Answer(Err(if is_stored { kept } else { refused() }));
        assert_eq!(rig.tell(Input::CommitFailed(rig.written)), [answer]);
        assert_eq!(rig.next_deadline(), [Seen::Delete]);
    }
}

#[test]
fn does_not_reissue_ticket_accepted_before_crash() {
    let mut rig = Rig::new();
    rig.tell(unfinished(&removal()));
    let seen = rig.tell(view(ticket().key(), Standing::default()));
    assert_eq!(seen, [Seen::Write(0), Seen::Revoke]);
    rig.roster(RosterAnswer::Done);
    assert_eq!(rig.commit(), [Seen::Log(Vec::new())]);
}
