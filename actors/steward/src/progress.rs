//! State machine for one change, from storing its row to deleting it.

use bytes::Bytes;
use kernel::{Outbox, sometimes};
use messages::ports::control;
use messages::ports::store::{self, Asker, Key, Table};
use messages::roster::{self, AdminRequest, Offer};
use messages::steward::{self, Change, Error, Renewal, Renewed, Report, RosterAnswer};
use messages::wire::files::encode;
use messages::{
    Label, List, MemberFact, Message, Micros, Mono, NetworkId, NetworkView, NodeId, QueryId,
    Ticket, TicketKey, Token,
};
use serde::{Deserialize, Serialize};

/// Initial retry timeout for an unanswered query or write. Doubles on each attempt.
const ANSWER_WAIT: Micros = Micros::from_secs(5);
/// Initial backoff when the roster is starting or busy.
const BUSY_BACKOFF: Micros = Micros::from_millis(250);
const RETRY_MAX: Micros = Micros::from_secs(60);
/// Attempts per new ticket, taking about eight seconds. Revocations are retried forever.
const TICKET_TRIES: u32 = 6;
/// Time for members to accept: three relayed round trips plus a large network's report.
const ACCEPT_WAIT: Micros = Micros::from_secs(4);
/// Time for a restarted node to reconnect to its members, even through a relay.
const RECONNECT_WAIT: Micros = Micros::from_secs(15);

/// The clock, token counter and outbox for one step.
pub(crate) struct Step<'a> {
    now: Mono,
    last: &'a mut Token,
    out: &'a mut Outbox,
}

impl<'a> Step<'a> {
    pub(crate) const fn new(now: Mono, last: &'a mut Token, out: &'a mut Outbox) -> Self {
        Self { now, last, out }
    }

    const fn token(&mut self) -> Token {
        self.last.0 += 1;
        *self.last
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    /// Waiting for the remaining members to reconnect after a restart.
    Meeting,
    Storing,
    /// The roster is issuing a ticket for the next renewal.
    Inviting,
    /// The roster is sending this ticket to its member.
    Offering(String),
    /// Waiting for members to accept their tickets.
    Confirming,
    /// The roster is revoking the next ticket.
    Revoking,
    /// The remaining revocations are in effect but not yet durable.
    Unsaved,
    Deleting,
    Over,
}

/// A sent ticket and the index of its renewal.
#[derive(Debug, Serialize, Deserialize)]
struct Offered {
    at: usize,
    ticket: TicketKey,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Progress {
    row: Bytes,
    change: Change,
    /// The query awaiting the result, or `None` after a restart.
    asker: Option<QueryId>,
    /// False once the store has failed to write the row.
    may_be_stored: bool,
    is_reported: bool,
    phase: Phase,
    /// Identifies this phase's query or write. Retries reuse it, so a reply to any attempt counts.
    token: Token,
    /// When the phase times out or its query is retried.
    due: Mono,
    tries: u32,
    renewed: Vec<Renewed>,
    offered: Vec<Offered>,
    /// Members that accepted a ticket before the restart. A second ticket would survive a removal.
    taken_before: Vec<NodeId>,
    /// Pending revocations, in reverse order.
    left: Vec<TicketKey>,
    unsaved: Vec<TicketKey>,
    error: Option<Error>,
}

impl Progress {
    pub(crate) fn begin(row: Bytes, asker: QueryId, change: Change, step: &mut Step<'_>) -> Self {
        let mut progress = Self {
            asker: Some(asker),
            ..Self::resume(step.now, row, change)
        };
        progress.enter(Phase::Storing, step);
        progress
    }

    pub(crate) fn resume(now: Mono, row: Bytes, change: Change) -> Self {
        Self {
            row,
            left: change.revocations.iter().rev().copied().collect(),
            change,
            asker: None,
            may_be_stored: true,
            is_reported: false,
            phase: Phase::Meeting,
            token: Token(0),
            due: now + RECONNECT_WAIT,
            tries: 0,
            renewed: Vec::new(),
            offered: Vec::new(),
            taken_before: Vec::new(),
            unsaved: Vec::new(),
            error: None,
        }
    }

    pub(crate) const fn network(&self) -> NetworkId {
        self.change.network
    }

    pub(crate) const fn due(&self) -> Mono {
        self.due
    }

    pub(crate) fn is_over(&self) -> bool {
        self.phase == Phase::Over
    }

    /// The token of the query or write in flight.
    pub(crate) const fn awaited(&self) -> Option<Token> {
        match self.phase {
            Phase::Storing
            | Phase::Inviting
            | Phase::Offering(_)
            | Phase::Revoking
            | Phase::Deleting => Some(self.token),
            Phase::Meeting | Phase::Confirming | Phase::Unsaved | Phase::Over => None,
        }
    }

    pub(crate) const fn step_name(&self) -> &'static str {
        match self.phase {
            Phase::Meeting => "waiting for members",
            Phase::Storing => "storing",
            Phase::Inviting | Phase::Offering(_) | Phase::Confirming => "giving new tickets",
            Phase::Revoking => "revoking",
            Phase::Unsaved => "waiting for the disk",
            Phase::Deleting | Phase::Over => "finishing",
        }
    }

    pub(crate) fn on_written(&mut self, is_durable: bool, step: &mut Step<'_>) {
        if self.phase == Phase::Storing {
            // A full disk must not block a removal.
            self.may_be_stored = is_durable;
            self.renew_next(step);
        } else if self.phase == Phase::Deleting {
            if let Some(error) = self
                .error
                .as_mut()
                .filter(|_| self.may_be_stored && !is_durable)
            {
                *error = Error::NotDeleted(Label::truncated(&error.to_string()));
                self.may_be_stored = false;
            }
            self.report(step);
            if is_durable {
                self.phase = Phase::Over;
            }
        }
    }

    pub(crate) fn on_roster(&mut self, answer: RosterAnswer, step: &mut Step<'_>) {
        match (self.phase.clone(), answer) {
            (Phase::Inviting, RosterAnswer::Later(why)) if self.tries >= TICKET_TRIES => {
                self.on_no_ticket(Error::Refused(why), step);
            }
            (Phase::Offering(text), RosterAnswer::Later(_)) if self.tries >= TICKET_TRIES => {
                self.on_away(text, step);
            }
            (Phase::Inviting | Phase::Offering(_) | Phase::Revoking, RosterAnswer::Later(_)) => {
                self.due = step.now + BUSY_BACKOFF.doubled(self.tries.saturating_sub(1), RETRY_MAX);
            }
            (Phase::Inviting, RosterAnswer::Ticket(text)) => {
                self.enter(Phase::Offering(text), step);
            }
            (Phase::Inviting, RosterAnswer::Failed(error)) => self.on_no_ticket(error, step),
            (Phase::Offering(text), RosterAnswer::Done) => {
                let at = self.renewed.len();
                let ticket = Ticket::parse(&text).map(|ticket| ticket.key());
                self.offered
                    .extend(ticket.map(|ticket| Offered { at, ticket }));
                self.on_away(text, step);
            }
            (Phase::Offering(text), RosterAnswer::Failed(_)) => self.on_away(text, step),
            (Phase::Revoking, answer) => {
                let ticket = self.left.pop();
                if let RosterAnswer::Failed(error) = answer {
                    self.error.get_or_insert(error);
                } else if answer == RosterAnswer::Unsaved {
                    self.unsaved.extend(ticket);
                }
                self.revoke_next(step);
            }
            _ => {}
        }
    }

    /// Marks the member as away until a report shows it with its new ticket.
    fn on_away(&mut self, text: String, step: &mut Step<'_>) {
        self.renewed.push(Renewed::Away(text));
        self.renew_next(step);
    }

    fn on_no_ticket(&mut self, error: Error, step: &mut Step<'_>) {
        let is_removal = !self.left.is_empty();
        if self.asker.is_none() || is_removal && error == Error::NotWritten {
            self.renewed.push(Renewed::Failed(error));
            return self.renew_next(step);
        }
        // Abort. The user can fix the cause and retry, and no remaining member is locked out.
        self.error = Some(error);
        self.enter(Phase::Deleting, step);
    }

    fn renew_next(&mut self, step: &mut Step<'_>) {
        let next = |it: &Self| it.change.renewals.get(it.renewed.len()).map(|it| it.node);
        while next(self).is_some_and(|node| self.taken_before.contains(&node)) {
            self.renewed.push(Renewed::Taken);
        }
        if next(self).is_some() {
            self.enter(Phase::Inviting, step);
        } else {
            (self.phase, self.due) = (Phase::Confirming, step.now + ACCEPT_WAIT);
        }
    }

    fn begin_to_revoke(&mut self, step: &mut Step<'_>) {
        if !self.change.renewals.is_empty() && !self.left.is_empty() {
            // Writes are ordered, so this is durable before any revocation. After a crash, the
            // revocations then resume immediately.
            let rest = Change {
                renewals: List::new(),
                ..self.change.clone()
            };
            let token = step.token();
            self.write(token, Some(&rest), step);
        }
        self.revoke_next(step);
    }

    fn revoke_next(&mut self, step: &mut Step<'_>) {
        if !self.left.is_empty() {
            self.enter(Phase::Revoking, step);
        } else if self.unsaved.is_empty() {
            self.enter(Phase::Deleting, step);
        } else {
            self.report(step);
            (self.phase, self.due) = (Phase::Unsaved, step.now + ANSWER_WAIT);
        }
    }

    /// Advances as far as the time and current membership allow.
    pub(crate) fn advance(&mut self, view: Option<&NetworkView>, step: &mut Step<'_>) {
        let member = |node: NodeId| -> Option<&MemberFact> {
            view?.others().iter().find(|it| it.node == node)
        };
        if self.phase == Phase::Meeting {
            let is_here = |node| member(node).is_some_and(|it| it.is_here);
            if self.due <= step.now || self.change.renewals.iter().all(|it| is_here(it.node)) {
                let renewals = self.change.renewals.iter();
                let has_taken =
                    |it: &&Renewal| member(it.node).is_some_and(|now| self.has_taken(it, now));
                self.taken_before = renewals.filter(has_taken).map(|it| it.node).collect();
                self.renew_next(step);
            }
        }
        self.offered.retain(|offered| {
            let member = member(self.change.renewals[offered.at].node);
            // One that has not taken it is listed under it too, once the old ticket is revoked.
            let is_taken =
                member.is_some_and(|it| it.is_here && it.basis.depends_on(offered.ticket));
            if is_taken {
                sometimes!(true, "steward: a member takes its new ticket");
                self.renewed[offered.at] = Renewed::Taken;
            }
            !is_taken
        });
        if self.phase == Phase::Storing && self.due <= step.now {
            self.renew_next(step);
        }
        let is_due = self.due <= step.now;
        match self.phase {
            Phase::Confirming if is_due || self.offered.is_empty() => self.begin_to_revoke(step),
            Phase::Unsaved if is_due => {
                self.left = std::mem::take(&mut self.unsaved);
                self.revoke_next(step);
            }
            Phase::Inviting | Phase::Offering(_) | Phase::Revoking | Phase::Deleting if is_due => {
                self.send(step);
            }
            Phase::Meeting
            | Phase::Storing
            | Phase::Inviting
            | Phase::Offering(_)
            | Phase::Confirming
            | Phase::Revoking
            | Phase::Unsaved
            | Phase::Deleting
            | Phase::Over => {}
        }
    }

    /// Whether a member has switched to a ticket that will survive this change.
    fn has_taken(&self, renewal: &Renewal, member: &MemberFact) -> bool {
        let (basis, mut revoked) = (member.basis, self.change.revocations.iter());
        // A successor ticket does not count, since it ends with the guest's host.
        basis.own != renewal.held
            && basis.origin.is_none()
            && !revoked.any(|it| basis.depends_on(*it))
    }

    fn enter(&mut self, phase: Phase, step: &mut Step<'_>) {
        (self.phase, self.token, self.tries) = (phase, step.token(), 0);
        self.send(step);
    }

    /// Sends the current phase's query or write.
    fn send(&mut self, step: &mut Step<'_>) {
        self.due = step.now + ANSWER_WAIT.doubled(self.tries, RETRY_MAX);
        self.tries = self.tries.saturating_add(1);
        let renewal = self.change.renewals.get(self.renewed.len());
        let request = match (&self.phase, renewal, self.left.last()) {
            (Phase::Storing, ..) => return self.write(self.token, Some(&self.change), step),
            (Phase::Deleting, ..) => return self.write(self.token, None, step),
            (Phase::Inviting, Some(renewal), _) => AdminRequest::Invite {
                person: renewal.person.clone(),
                expires: renewal.expires,
                holder: Some(renewal.node),
                offer: match renewal.offer {
                    // Stored rows may have this for a removal.
                    Offer::Usual => Offer::Replacement(renewal.node),
                    Offer::Controller
                    | Offer::CoOwner
                    | Offer::Replacement(_)
                    | Offer::Continuation(_) => renewal.offer,
                },
            },
            (Phase::Offering(ticket), Some(renewal), _) => AdminRequest::Renew {
                peer: renewal.node,
                ticket: ticket.clone(),
            },
            (Phase::Revoking, _, Some(ticket)) => AdminRequest::TicketRevoke { ticket: *ticket },
            _ => return,
        };
        let query = steward::query(self.token);
        let admin = roster::Input::Admin { query, request };
        step.out.tell(Message::Roster(self.network(), admin));
    }

    fn write(&self, token: Token, change: Option<&Change>, step: &mut Step<'_>) {
        let key = Key {
            network: self.network(),
            table: Table::Changes,
            row: self.row.clone(),
        };
        step.out.tell(Message::Store(store::Command::Commit {
            asker: Asker::Steward(self.network()),
            token,
            writes: vec![(key, change.map(|it| encode(it).into()))],
        }));
    }

    /// Reports the result to the user, at most once.
    fn report(&mut self, step: &mut Step<'_>) {
        if std::mem::replace(&mut self.is_reported, true) {
            return;
        }
        if let Some(query) = self.asker {
            let report = Report {
                renewals: self.renewed.clone(),
                is_unsaved: !self.unsaved.is_empty(),
            };
            let answer = self.error.clone().map_or(Ok(report), Err);
            crate::answer(query, answer, step.out);
        }
        let all = self.change.renewals.iter().zip(&self.renewed);
        let without = all.filter(|(_, renewed)| **renewed != Renewed::Taken);
        let without_ticket = Vec::from_iter(without.map(|(renewal, _)| renewal.node));
        if self.asker.is_none() || !without_ticket.is_empty() {
            step.out.tell(Message::Control(control::Command::Changed {
                network: self.network(),
                is_resumed: self.asker.is_none(),
                without_ticket,
                error: self.error.clone(),
            }));
        }
    }

    pub(crate) fn invariants(&self) {
        assert!(self.renewed.len() <= self.change.renewals.len());
        assert!(
            self.phase != Phase::Revoking || self.renewed.len() == self.change.renewals.len(),
            "it revokes before each member who stays was offered a ticket"
        );
    }
}
