//! Ends a grant with the membership that it was given to.
//!
//! A renewal and a new invitation both replace a revoked ticket. A renewal is issued just before
//! the revocation, and a new invitation after it. Both times are signed, so a computer that was off
//! can tell the two apart.

use crate::admins::{Admins, AdminsError};
use host::Locked;
use messages::{Basis, MemberFact, MembersFact, Micros, Name, NetworkId, NodeId, Wall};
use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::path::Path;
use std::sync::Mutex;

/// The longest time from a renewal to the revocation. An older ticket is another invitation.
const RENEWAL: Micros = Micros::from_secs(60);
/// The most memberships of one grant. A member that may invite can give itself any number.
const MEMBERSHIPS_MAX: usize = 256;

/// A membership that a computer has had since it got a grant: the network, person and tickets.
pub(crate) type Membership = (NetworkId, Name, Basis);
/// The latest report of each network's roster.
pub(crate) type Reports = BTreeMap<NetworkId, MembersFact>;

/// Checks the file of grants against the members. Only the monitor updates it.
#[derive(Debug, Default)]
pub struct Grants(Mutex<Reports>);

impl Grants {
    pub(crate) fn set_members(&self, network: NetworkId, fact: MembersFact) {
        self.0.locked().insert(network, fact);
    }

    /// The grants that are in force now, even if the file could not be updated.
    ///
    /// # Errors
    /// [`AdminsError`]. Nobody has access then.
    pub fn in_force(&self, home: &Path) -> Result<Admins, AdminsError> {
        let stored = Admins::read(home)?;
        Ok(stored.reviewed(&self.0.locked(), |it| it == State::Valid))
    }

    /// Stores new memberships, and deletes the grants that have ended.
    pub(crate) fn update_file(&self, home: &Path) -> Result<(), AdminsError> {
        let changed = || -> Result<Option<Admins>, AdminsError> {
            let stored = Admins::read(home)?;
            let next = stored.reviewed(&self.0.locked(), |it| it != State::Ended);
            Ok((next != stored).then_some(next))
        };
        // A command may have edited the file before the lock was taken, so it is read again.
        if changed()?.is_some()
            && let Some(_edit) = try_lock(home)
            && let Some(next) = changed()?
        {
            next.write(home)?;
        }
        Ok(())
    }
}

/// Takes the same lock as `commands::lock_home`, unless a command holds it.
fn try_lock(home: &Path) -> Option<File> {
    #[cfg(unix)]
    let file = File::open(home).ok()?;
    #[cfg(windows)]
    let file = File::create(home.join(platform::home::CONFIG_LOCK)).ok()?;
    let is_taken = matches!(file.try_lock(), Err(TryLockError::WouldBlock));
    (!is_taken).then_some(file)
}

/// The state of a grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Valid,
    /// The computer is not a member now, but may return with a renewed ticket.
    Suspended,
    /// The computer has returned with another invitation after its removal.
    Ended,
}

pub(crate) fn member_of(fact: &MembersFact, node: NodeId) -> Option<&MemberFact> {
    fact.members.iter().find(|it| it.node == node)
}

/// Decides the state of a grant, and updates its memberships. A grant without any is bound to the
/// first ones that are reported.
pub(crate) fn review(node: NodeId, held: &mut Vec<Membership>, reports: &Reports) -> State {
    let is_unbound = held.is_empty();
    let (mut is_valid, mut current) = (is_unbound, Vec::new());
    for (network, fact) in reports {
        let Some(member) = member_of(fact, node) else {
            continue;
        };
        let now = (*network, member.person.clone(), member.basis);
        let earlier = || held.iter().filter(|(of, ..)| of == network);
        let ends = earlier().filter_map(|(_, person, basis)| Some((person, end_of(basis, fact)?)));
        let ends = Vec::from_iter(ends);
        if ends.is_empty() {
            is_valid |= earlier().next().is_some();
        } else if let Some(&(_, issued)) = fact.issued.iter().find(|(of, _)| *of == node) {
            is_valid |= ends.iter().all(|&(person, end)| {
                let is_related = held.contains(&now) || end.since(issued) <= RENEWAL;
                *person == member.person && issued <= end && is_related
            });
            held.retain(|(of, ..)| of != network);
        }
        // Anybody with a ticket can present a credential for an absent computer.
        if member.is_here || is_unbound {
            current.push(now);
        }
    }
    if is_valid {
        current.retain(|it| !held.contains(it));
        held.extend(current);
    }
    match (is_valid, held.len()) {
        (true, 0..=MEMBERSHIPS_MAX) => State::Valid,
        (true, _) | (false, 0) => State::Ended,
        (false, _) => State::Suspended,
    }
}

/// When a membership was revoked, if it was.
fn end_of(basis: &Basis, fact: &MembersFact) -> Option<Wall> {
    let ends = fact.revoked.iter().filter(|(it, _)| basis.depends_on(*it));
    ends.map(|(_, at)| *at).min()
}

#[cfg(test)]
mod tests {
    use super::*;
    use messages::{List, Rank, TicketKey};

    const NODE: NodeId = NodeId([1; 32]);

    /// A ticket's number is the second in which it was issued. Ticket 1 may be revoked at 100.
    fn reports(person: &str, ticket: u8, is_revoked: bool) -> Reports {
        let at = |secs: u8| Wall(u64::from(secs) * 1_000_000);
        let member = MemberFact {
            node: NODE,
            person: Name::new(person),
            computer: Name::default(),
            rank: Rank::Member,
            basis: Basis {
                own: Some(TicketKey([ticket; 32])),
                ..Basis::default()
            },
            expires: None,
            is_here: true,
        };
        let fact = MembersFact {
            members: List::truncated([member]),
            issued: vec![(NODE, at(ticket))],
            revoked: Vec::from_iter(is_revoked.then(|| (TicketKey([1; 32]), at(100)))),
            ..MembersFact::default()
        };
        [(NetworkId([2; 32]), fact)].into()
    }

    #[test]
    fn only_a_renewal_keeps_a_grant_after_a_revocation() {
        for (person, ticket, expected) in [
            ("ben", 99, State::Valid),
            ("ben", 101, State::Ended),
            ("ben", 2, State::Ended),
            ("dora", 99, State::Ended),
        ] {
            let mut held = Vec::new();
            review(NODE, &mut held, &reports("ben", 1, false));
            assert_eq!(review(NODE, &mut held, &Reports::new()), State::Suspended);
            let state = review(NODE, &mut held, &reports(person, ticket, true));
            assert_eq!(state, expected, "{person} {ticket}");
        }
    }

    #[test]
    fn a_revocation_that_arrives_after_the_new_ticket_ends_the_grant() {
        let mut held = Vec::new();
        let steps = [(1, false), (101, false), (101, true)];
        let states =
            steps.map(|(it, is_revoked)| review(NODE, &mut held, &reports("ben", it, is_revoked)));
        assert_eq!(states, [State::Valid, State::Valid, State::Ended]);
    }
}
