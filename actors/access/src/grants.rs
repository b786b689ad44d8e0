//! Ties each grant to a membership, so that both end together.
//!
//! A revoked computer can return with a renewal, which keeps its grants, or with a new invitation,
//! which does not. A renewal's signed name identifies its predecessor, so a computer that was
//! offline can tell the two apart.
//!
//! Community tickets and successors are shared by several computers, so they cannot name a
//! predecessor. They count as renewals if issued just before the revocation.

use messages::access::{Binding, Grants, Membership};
use messages::{
    Basis, MemberFact, MembersFact, Micros, NetworkId, NodeId, Predecessor, TicketKey, Wall,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Maximum time between issuing a shared renewal and the revocation.
const RENEWAL: Micros = Micros::from_secs(60);
/// Maximum memberships per grant. A member with invite rights could create any number.
const MEMBERSHIPS_MAX: usize = 256;

/// The latest report from a network's roster.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    members: Vec<MemberFact>,
    issued: Vec<(NodeId, Wall, Option<Predecessor>)>,
    is_community: bool,
    revoked: Vec<(TicketKey, Wall)>,
}

impl Report {
    pub(crate) fn new(fact: MembersFact, is_community: bool) -> Self {
        Self {
            is_community,
            members: fact.members.into_vec(),
            issued: fact.issued,
            revoked: fact.revoked,
        }
    }
}

pub(crate) type Reports = BTreeMap<NetworkId, Report>;

/// Splits grants into valid and suspended, dropping ended ones. `is_settled` means that the reports
/// include every known member.
pub(crate) fn sort(grants: Grants, reports: &Reports, is_settled: bool) -> (Grants, Grants) {
    let (mut valid, mut suspended) = (Grants::new(), Grants::new());
    let has_removals = reports.values().any(|it| !it.revoked.is_empty());
    for (key, binding) in grants {
        let mut held = if let Binding::Memberships(held) = &binding {
            held.clone()
        } else {
            Vec::new()
        };
        let state = review(key.0, &mut held, reports);
        match (binding, state) {
            (Binding::Unknown, _) if held.is_empty() && !is_settled => {
                suspended.insert(key, Binding::Unknown)
            }
            // Files from earlier releases may still hold a removed computer's grant.
            (Binding::Unknown, _) if held.is_empty() && has_removals => {
                suspended.insert(key, Binding::Suspended)
            }
            (Binding::Suspended, _) | (_, State::Unproven) => {
                suspended.insert(key, Binding::Suspended)
            }
            (_, State::Valid) => valid.insert(key, Binding::Memberships(held)),
            (_, State::Suspended) => suspended.insert(key, Binding::Memberships(held)),
            (_, State::Ended) => None,
        };
    }
    (valid, suspended)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Valid,
    /// The computer is not a member now, but may still present a renewed ticket.
    Suspended,
    /// The computer returned with the same person's older ticket, which may be a renewal.
    Unproven,
    /// The computer returned with a different invitation after its removal.
    Ended,
}

/// Determines a grant's state and updates its memberships. An unbound grant is bound to the first
/// memberships reported.
fn review(node: NodeId, held: &mut Vec<Membership>, reports: &Reports) -> State {
    let is_unbound = held.is_empty();
    let (mut is_valid, mut is_unproven, mut current) = (is_unbound, false, Vec::new());
    // An offline computer's record may be stale, so it cannot extend the grant to another network.
    let mut is_confirmed = is_unbound;
    for (network, fact) in reports {
        let Some(member) = fact.members.iter().find(|it| it.node == node) else {
            continue;
        };
        let now = (*network, member.person.clone(), member.basis);
        let earlier = || held.iter().filter(|(of, ..)| of == network);
        let ends = earlier().filter_map(|(_, person, basis)| Some((person, end_of(basis, fact)?)));
        let ends = Vec::from_iter(ends);
        let mut is_kept = false;
        if ends.is_empty() {
            // A different ticket counts as a renewal only once the old one is revoked.
            is_kept = earlier().any(|(.., basis)| *basis == member.basis);
        } else if let Some(&(_, issued, named)) = fact.issued.iter().find(|(of, ..)| *of == node) {
            let may_be_renewal = ends
                .iter()
                .all(|&(person, end)| *person == member.person && issued <= end);
            let is_shared = fact.is_community || member.basis.origin.is_some();
            let is_recent = ends.iter().all(|(_, end)| end.since(issued) <= RENEWAL);
            is_kept = is_shared && may_be_renewal && is_recent
                || earlier().any(|it| replaces(member, named, it));
            is_unproven |= may_be_renewal;
            held.retain(|(of, ..)| of != network);
        }
        is_valid |= is_kept;
        is_confirmed |= is_kept && member.is_here;
        // Any ticket holder can present a credential for an offline computer.
        if member.is_here || is_unbound {
            current.push(now);
        }
    }
    if is_confirmed {
        current.retain(|it| !held.contains(it));
        held.extend(current);
    }
    match (is_valid, held.len()) {
        (true, 0..=MEMBERSHIPS_MAX) => State::Valid,
        (false, 0) if is_unproven => State::Unproven,
        (true, _) | (false, 0) => State::Ended,
        (false, _) => State::Suspended,
    }
}

/// Whether a member's ticket names this membership as its predecessor. The issuer must be able to
/// revoke the membership: an owner, or the controller who invited the member.
fn replaces(
    member: &MemberFact,
    named: Option<Predecessor>,
    (_, person, old): &Membership,
) -> bool {
    let new = member.basis;
    let may_replace = new.own == new.by_owner || new.by_owner.is_some_and(|it| old.depends_on(it));
    let is_named = old
        .own
        .is_some_and(|it| named == Some(Predecessor::new(member.node, it)));
    is_named && may_replace && *person == member.person
}

/// The revocation time of a membership, if any.
fn end_of(basis: &Basis, fact: &Report) -> Option<Wall> {
    let ends = fact.revoked.iter().filter(|(it, _)| basis.depends_on(*it));
    ends.map(|(_, at)| *at).min()
}

#[cfg(test)]
mod tests {
    use super::*;
    use messages::{List, Name, Rank};

    const NODE: NodeId = NodeId([1; 32]);

    /// A ticket's number is its issue time in seconds. Ticket 1 is optionally revoked at 100, and
    /// tickets 3 and 99 name it as their predecessor.
    fn reports(person: &str, ticket: u8, is_revoked: bool) -> Reports {
        let at = |secs: u8| Wall(u64::from(secs) * 1_000_000);
        let member = MemberFact {
            node: NODE,
            person: Name::new(person),
            computer: Name::default(),
            rank: Rank::Member,
            basis: Basis {
                own: Some(TicketKey([ticket; 32])),
                by_owner: Some(TicketKey([ticket; 32])),
                origin: None,
            },
            expires: None,
            is_here: true,
        };
        let fact = MembersFact {
            members: List::truncated([member]),
            issued: vec![(
                NODE,
                at(ticket),
                [3, 99]
                    .contains(&ticket)
                    .then(|| Predecessor::new(NODE, TicketKey([1; 32]))),
            )],
            revoked: Vec::from_iter(is_revoked.then(|| (TicketKey([1; 32]), at(100)))),
            ..MembersFact::default()
        };
        [(NetworkId([2; 32]), Report::new(fact, false))].into()
    }

    #[test]
    fn only_renewal_keeps_grant_after_revocation() {
        for (person, ticket, expected) in [
            ("ben", 99, State::Valid),
            ("ben", 3, State::Valid),
            ("ben", 98, State::Unproven),
            ("ben", 101, State::Ended),
            ("ben", 2, State::Unproven),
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
    fn predecessor_must_match_computer_and_issuer() {
        let after = |ticket, change: fn(&mut Report)| {
            let (mut held, mut now) = (Vec::new(), reports("ben", ticket, true));
            review(NODE, &mut held, &reports("ben", 1, false));
            now.values_mut().for_each(change);
            review(NODE, &mut held, &now)
        };
        let of_sibling = after(99, |it| {
            it.issued[0].2 = Some(Predecessor::new(NodeId([9; 32]), TicketKey([1; 32])))
        });
        let by_stranger = after(99, |it| {
            it.members[0].basis.by_owner = Some(TicketKey([7; 32]))
        });
        assert_eq!([of_sibling, by_stranger], [State::Unproven; 2]);
        let in_community = [98, 2].map(|ticket| after(ticket, |it| it.is_community = true));
        assert_eq!(in_community, [State::Valid, State::Unproven]);
    }

    #[test]
    fn upgrade_suspends_grants_of_possibly_removed_nodes() {
        let grant =
            |node, binding| Grants::from([((node, messages::access::Right::Operator), binding)]);
        let (absent, waiting) = (NodeId([9; 32]), Binding::Memberships(Vec::new()));
        let in_force =
            |grants, has_removals| sort(grants, &reports("ben", 7, has_removals), true).0.len();
        assert_eq!(in_force(grant(NODE, Binding::Unknown), true), 1);
        assert_eq!(in_force(grant(absent, Binding::Unknown), false), 1);
        assert_eq!(in_force(grant(absent, waiting), true), 1);
        assert_eq!(in_force(grant(NODE, Binding::Suspended), true), 0);
        for (is_settled, after) in [(false, Binding::Unknown), (true, Binding::Suspended)] {
            let sorted = sort(
                grant(absent, Binding::Unknown),
                &reports("ben", 7, true),
                is_settled,
            );
            assert_eq!(sorted.1, grant(absent, after));
        }
    }

    #[test]
    fn grant_does_not_transfer_to_another_person() {
        let (mut held, mut both) = (Vec::new(), reports("ben", 1, false));
        review(NODE, &mut held, &both);
        assert_eq!(
            review(NODE, &mut held, &reports("dora", 101, false)),
            State::Suspended
        );
        both.values_mut()
            .for_each(|it| it.members[0].is_here = false);
        both.extend(
            reports("dora", 101, false)
                .into_values()
                .map(|it| (NetworkId([3; 32]), it)),
        );
        review(NODE, &mut held, &both);
        assert_eq!(held.len(), 1);
    }

    #[test]
    fn early_renewal_is_suspended_until_revocation() {
        let mut held = Vec::new();
        let states = [(1, false), (99, false), (99, true)]
            .map(|(it, is_revoked)| review(NODE, &mut held, &reports("ben", it, is_revoked)));
        assert_eq!(states, [State::Valid, State::Suspended, State::Valid]);
    }

    #[test]
    fn late_revocation_ends_grant_despite_new_ticket() {
        let mut held = Vec::new();
        let steps = [(1, false), (101, false), (101, true)];
        let states =
            steps.map(|(it, is_revoked)| review(NODE, &mut held, &reports("ben", it, is_revoked)));
        assert_eq!(states, [State::Valid, State::Suspended, State::Ended]);
    }
}
