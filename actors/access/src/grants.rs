//! Ties each grant to a membership, so that both end together.
//!
//! A revoked computer can return with a renewal, which keeps its grants, or with a new invitation,
//! which does not. A renewal's signed name identifies its predecessor, so a computer that was
//! offline can tell the two apart. A community's tickets are shared and name none, so they count
//! only if the computer was seen with one before the revocation.

use messages::access::{Binding, Grants, Membership};
use messages::{MembersFact, NetworkId, NodeId};
use std::collections::BTreeMap;

/// Maximum memberships per grant. A member with invite rights could create any number.
const MEMBERSHIPS_MAX: usize = 256;

/// The latest report from each network's roster.
pub(crate) type Reports = BTreeMap<NetworkId, MembersFact>;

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
            // A migrated file may still hold a removed computer's grant.
            (Binding::Unknown, _) if held.is_empty() && has_removals => {
                suspended.insert(key, Binding::Suspended)
            }
            (Binding::Suspended, _) => suspended.insert(key, Binding::Suspended),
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
    /// The computer returned with a different invitation after its removal.
    Ended,
}

/// Determines a grant's state and updates its memberships. An unbound grant is bound to the first
/// memberships reported.
fn review(node: NodeId, held: &mut Vec<Membership>, reports: &Reports) -> State {
    let is_unbound = held.is_empty();
    let (mut is_valid, mut current) = (is_unbound, Vec::new());
    // An offline computer's record may be stale, so it cannot extend the grant to another network.
    let mut is_confirmed = is_unbound;
    for (network, fact) in reports {
        let Some(member) = fact.members.iter().find(|it| it.node == node) else {
            continue;
        };
        let now = (*network, member.person.clone(), member.basis);
        let earlier = || held.iter().filter(|(of, ..)| of == network);
        let replaces = |it: &Membership| it.1 == member.person && member.replaces(&it.2);
        let mut is_kept = false;
        if earlier().all(|it| fact.revoked_at(&it.2).is_none()) {
            // A ticket that does not name the old one counts only once that is revoked.
            is_kept = earlier().any(|it| it.2 == member.basis || replaces(it));
        } else if member.is_here {
            let was_seen_before = |it: &Membership| {
                let end = fact.revoked_at(&it.2).filter(|_| it.1 == member.person);
                member
                    .since
                    .zip(end)
                    .is_some_and(|(since, end)| since < end)
            };
            let holds = |it: &Membership| it.2 == member.basis && fact.revoked_at(&it.2).is_none();
            is_kept = earlier().any(|it| replaces(it) || was_seen_before(it) || holds(it));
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
        (true, _) | (false, 0) => State::Ended,
        (false, _) => State::Suspended,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use messages::{Basis, List, MemberFact, Name, Predecessor, Rank, TicketKey};

    const NODE: NodeId = NodeId([1; 32]);

    /// Ticket 1 is optionally revoked, and tickets 3 and 99 name it as their predecessor.
    /// Ticket 4 was seen before the revocation.
    fn reports(person: &str, ticket: u8, is_revoked: bool) -> Reports {
        let member = MemberFact {
            earlier: Vec::new(),
            account: Default::default(),
            inviters: Default::default(),
            since: Some(messages::Wall(if ticket == 4 { 99 } else { 101 })),
            predecessors: Vec::from_iter(
                ([3, 99].contains(&ticket)).then(|| Predecessor::new(NODE, TicketKey([1; 32]))),
            ),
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
            revoked: Vec::from_iter(
                is_revoked.then_some((TicketKey([1; 32]), messages::Wall(100))),
            ),
            ..MembersFact::default()
        };
        [(NetworkId([2; 32]), fact)].into()
    }

    fn edit(reports: &mut Reports, change: fn(&mut MemberFact)) {
        for fact in reports.values_mut() {
            let mut member = fact.members[0].clone();
            change(&mut member);
            fact.members = List::truncated([member]);
        }
    }

    #[test]
    fn only_renewal_keeps_grant_after_revocation() {
        for (person, ticket, expected) in [
            ("ben", 99, State::Valid),
            ("ben", 3, State::Valid),
            ("ben", 4, State::Valid),
            ("dora", 4, State::Ended),
            ("dora", 99, State::Ended),
            ("ben", 98, State::Ended),
            ("ben", 2, State::Ended),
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
        let after = |ticket, change: fn(&mut MemberFact)| {
            let (mut held, mut now) = (Vec::new(), reports("ben", ticket, true));
            review(NODE, &mut held, &reports("ben", 1, false));
            edit(&mut now, change);
            review(NODE, &mut held, &now)
        };
        let of_sibling = after(99, |it| {
            it.predecessors = vec![Predecessor::new(NodeId([9; 32]), TicketKey([1; 32]))]
        });
        let by_stranger = after(99, |it| it.basis.by_owner = Some(TicketKey([7; 32])));
        assert_eq!([of_sibling, by_stranger], [State::Ended; 2]);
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
        edit(&mut both, |it| it.is_here = false);
        both.extend(
            reports("dora", 101, false)
                .into_values()
                .map(|it| (NetworkId([3; 32]), it)),
        );
        review(NODE, &mut held, &both);
        assert_eq!(held.len(), 1);
    }

    #[test]
    fn early_renewal_is_suspended_until_revocation_unless_it_names_the_old_ticket() {
        for (ticket, early) in [(4, State::Suspended), (99, State::Valid)] {
            let mut held = Vec::new();
            let states = [(1, false), (ticket, false), (ticket, true)]
                .map(|(it, is_revoked)| review(NODE, &mut held, &reports("ben", it, is_revoked)));
            assert_eq!(states, [State::Valid, early, State::Valid]);
        }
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
