//! Ties a role, such as that of a helper or a linked computer, to an unbroken membership.
//!
//! A member keeps its roles under a new ticket if that names the old one as a predecessor, or if
//! this node has seen it with the new one while the old one still held. A computer that is invited
//! again after its removal has neither.

use crate::{Basis, MemberFact, MembersFact, Name, NodeId, Wall};
use serde::{Deserialize, Serialize};

/// How many earlier tickets a tenure remembers. A member that may invite could present any number.
const EARLIER_MAX: usize = 8;

/// The membership under which a computer has a role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tenure {
    basis: Basis,
    person: Name,
    expires: Option<Wall>,
    /// Its earlier tickets, and when it was first seen with the next. A revocation from before that
    /// time may still be on its way.
    earlier: Vec<(Basis, Wall)>,
}

impl Tenure {
    /// A tenure that begins with the member's current ticket.
    #[must_use]
    pub fn of(member: &MemberFact) -> Self {
        Self {
            basis: member.basis,
            person: member.person.folded(),
            expires: member.expires,
            earlier: Vec::new(),
        }
    }

    fn ended() -> Self {
        Self {
            basis: Basis::default(),
            person: Name::default(),
            expires: Some(Wall(0)),
            earlier: Vec::new(),
        }
    }

    /// The tenure under the member's current ticket, or `None` if its membership has had a gap.
    #[must_use]
    pub fn follow(&self, member: &MemberFact, fact: &MembersFact) -> Option<Self> {
        let mut next = Self::of(member);
        next.earlier.clone_from(&self.earlier);
        if member.basis != self.basis && !member.replaces(&self.basis) {
            let is_in_time = |since: &Wall| self.expires.is_none_or(|end| *since < end);
            let is_same = next.person == self.person && next.earlier.len() < EARLIER_MAX;
            let since = member.since.filter(|it| is_same && is_in_time(it))?;
            next.earlier.push((self.basis, since));
        }
        // A person's removal ends tickets that their issuer may revoke only much later.
        let was_removed = || {
            let keys = crate::TicketKey::of_grant(&self.person);
            fact.revoked.iter().any(|(key, _)| keys.contains(key))
        };
        let has_gap = |(basis, left): &(Basis, Wall)| {
            fact.revoked_at(basis).is_some_and(|at| at <= *left) || was_removed()
        };
        (!next.earlier.iter().any(has_gap)).then_some(next)
    }
}

/// The tenures of the computers that have a role in one network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tenures {
    held: Vec<(NodeId, Tenure)>,
    is_unknown: bool,
}

impl Tenures {
    /// For roles that were stored without tenures. A computer that is no member when they are
    /// first bound may have been removed, and is not waited for.
    #[must_use]
    pub const fn unknown() -> Self {
        Self {
            held: Vec::new(),
            is_unknown: true,
        }
    }

    /// Binds the roles of these computers to their memberships, and follows new tickets. Returns
    /// whether anything changed.
    pub fn update(&mut self, nodes: &[NodeId], fact: &MembersFact) -> bool {
        if fact.members.is_empty() || nodes.is_empty() {
            return false;
        }
        let may_be_removed = self.is_unknown && !fact.revoked.is_empty();
        let bind = |node: &NodeId| {
            let (held, member) = (self.of(*node), fact.member(*node));
            // Any ticket holder can present a credential for an offline computer.
            let followed = held.zip(member.filter(|it| it.is_here));
            let followed = followed.and_then(|(held, it)| held.follow(it, fact));
            let tenure = (followed.or_else(|| held.cloned()))
                .or_else(|| member.map(Tenure::of))
                .or_else(|| may_be_removed.then(Tenure::ended));
            Some((*node, tenure?))
        };
        let updated = Self {
            held: nodes.iter().filter_map(bind).collect(),
            is_unknown: false,
        };
        std::mem::replace(self, updated) != *self
    }

    /// Forgets the tenures of those computers that are members now, so that they are bound anew.
    pub fn unbind_members(&mut self, fact: &MembersFact) {
        self.held.retain(|(node, _)| fact.member(*node).is_none());
        self.is_unknown = false;
    }

    /// Whether a member has been out of the network since it was given its role.
    #[must_use]
    pub fn has_lapsed(&self, node: NodeId, fact: &MembersFact) -> bool {
        let held = self.of(node).zip(fact.member(node));
        held.is_some_and(|(held, it)| held.follow(it, fact).is_none())
    }

    fn of(&self, node: NodeId) -> Option<&Tenure> {
        self.held.iter().find(|it| it.0 == node).map(|it| &it.1)
    }
}

impl MembersFact {
    /// When a membership with these tickets was revoked.
    #[must_use]
    pub fn revoked_at(&self, basis: &Basis) -> Option<Wall> {
        let ends = self.revoked.iter().filter(|it| basis.depends_on(it.0));
        ends.map(|it| it.1).min()
    }

    fn member(&self, node: NodeId) -> Option<&MemberFact> {
        self.members.iter().find(|it| it.node == node)
    }
}

impl MemberFact {
    /// Whether its ticket names this earlier membership, and comes from an owner or from the
    /// controller who invited the member.
    #[must_use]
    pub fn replaces(&self, old: &Basis) -> bool {
        let (new, Some(own)) = (self.basis, old.own) else {
            return false;
        };
        let may_replace = match new.origin.filter(|_| new.own == new.by_owner) {
            Some(origin) if origin.guest == own => return true,
            // A successor's predecessors are copied from the ticket that the controller issued.
            Some(origin) => {
                old.by_owner.is_some_and(|it| origin.depends_on(it))
                    || old.origin.is_some_and(|it| it.hosts() == origin.hosts())
            }
            None => new.own == new.by_owner || new.by_owner.is_some_and(|it| old.depends_on(it)),
        };
        may_replace && (old.as_predecessor(self.node)).any(|it| self.predecessors.contains(&it))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Predecessor, Rank, TicketKey};

    fn member(ticket: u8, since: u64) -> MemberFact {
        let own = Some(TicketKey([ticket; 32]));
        MemberFact {
            node: NodeId([1; 32]),
            person: Name::new("ben"),
            computer: Name::default(),
            rank: Rank::Member,
            basis: Basis {
                own,
                by_owner: own,
                origin: None,
            },
            expires: None,
            is_here: true,
            account: Name::default(),
            inviters: Default::default(),
            predecessors: Vec::new(),
            earlier: Vec::new(),
            since: Some(Wall(since)),
        }
    }

    #[test]
    fn new_ticket_continues_a_tenure_only_without_a_gap() {
        let (first, unaware) = (Tenure::of(&member(1, 0)), MembersFact::default());
        let mut aware = unaware.clone();
        aware.revoked.push((TicketKey([1; 32]), Wall(100)));
        for (since, is_unbroken) in [(99, true), (101, false)] {
            let now = member(2, since);
            assert_eq!(first.follow(&now, &aware).is_some(), is_unbroken);
            let adopted = first.follow(&now, &unaware).unwrap();
            let after_restart = adopted.follow(&member(2, 500), &aware);
            assert_eq!(
                after_restart.is_some(),
                is_unbroken,
                "the revocation came late"
            );
        }
        let mut renewed = member(2, 101);
        renewed.predecessors = vec![Predecessor::new(renewed.node, TicketKey([1; 32]))];
        assert!(first.follow(&renewed, &aware).is_some());
    }

    #[test]
    fn role_ends_with_its_person_although_its_ticket_is_not_revoked_yet() {
        let (first, mut fact) = (member(1, 0), MembersFact::default());
        let key = TicketKey::of_person(&first.person, false, [7; 32]);
        fact.revoked.push((key, Wall(100)));
        assert_eq!(Tenure::of(&first).follow(&member(2, 200), &fact), None);
    }

    #[test]
    fn becoming_an_owner_revives_no_role() {
        let (mut again, mut fact) = (member(2, 200), MembersFact::default());
        again.rank = Rank::CoOwner;
        fact.revoked.push((TicketKey([1; 32]), Wall(100)));
        assert_eq!(Tenure::of(&member(1, 0)).follow(&again, &fact), None);
    }

    #[test]
    fn role_without_a_stored_tenure_ends_if_its_computer_may_have_been_removed() {
        let (ben, mut fact) = (member(2, 200), MembersFact::default());
        fact.revoked.push((TicketKey([1; 32]), Wall(100)));
        for (mut tenures, has_lapsed) in [(Tenures::unknown(), true), (Tenures::default(), false)] {
            let mut me = member(3, 0);
            me.node = NodeId([9; 32]);
            for members in [vec![], vec![me.clone()], vec![me, ben.clone()]] {
                fact.members = crate::List::truncated(members);
                tenures.update(&[ben.node], &fact);
            }
            assert_eq!(tenures.has_lapsed(ben.node, &fact), has_lapsed);
        }
    }

    #[test]
    fn tenure_ends_with_its_expiry_or_its_person() {
        let (mut first, mut other) = (member(1, 0), member(2, 10));
        (first.expires, other.person) = (Some(Wall(100)), Name::new("carl"));
        let follows = |it| {
            Tenure::of(&first)
                .follow(&it, &MembersFact::default())
                .is_some()
        };
        assert_eq!(
            [member(2, 99), member(2, 101), other].map(follows),
            [true, false, false]
        );
    }
}
