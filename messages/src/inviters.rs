//! The members through whom a member was invited, as its signed ticket names them.
//!
//! A removal must say whom it ends, also if the remover has never met those in between, or if they
//! have other tickets by now.

use crate::invitation::SEPARATOR;
use crate::{Credential, Digest, List, Name, TicketKey, base32, plain_name};
use serde::{Deserialize, Serialize};
use std::fmt;

const INVITERS_MAX: usize = 8;

/// Nearest first. Empty for a member that an owner invited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inviters(List<Inviter, INVITERS_MAX>);

/// The starts of a digest of its person's name, and of the ticket by which it invited.
type Inviter = [[u8; 4]; 2];

impl Inviters {
    /// The inviters of those whom a member invites by this ticket, if `self` are the member's own.
    #[must_use]
    pub fn with(&self, person: &Name, ticket: TicketKey) -> Self {
        let all = [[digest(person), start(&ticket.0)]].into_iter();
        Self(List::truncated(all.chain(self.0.iter().copied())))
    }

    #[must_use]
    pub fn has_person(&self, person: &Name) -> bool {
        self.0.iter().any(|[it, _]| *it == digest(person))
    }

    #[must_use]
    pub fn has_ticket(&self, ticket: TicketKey) -> bool {
        self.0.iter().any(|[_, it]| *it == start(&ticket.0))
    }

    /// The keys whose revocation ends the member: see [`TicketKey::of_guests`].
    pub fn keys(&self) -> impl Iterator<Item = TicketKey> {
        self.0.iter().map(|[_, it]| TicketKey::of_start(*it))
    }

    /// Those in the name of a grant.
    #[must_use]
    pub fn in_name(name: &str) -> Self {
        let field = name.split(SEPARATOR).nth(4).and_then(base32::decode);
        let field = field.unwrap_or_default();
        let parts = field.as_chunks().0;
        Self(List::truncated(parts.as_chunks().0.iter().copied()))
    }
}

impl TicketKey {
    const GUESTS: &[u8] = b"guests of";
    pub(crate) const HOLDER: &[u8] = b"a holder";

    /// A key that stands for all who came through this ticket. Their own tickets need not depend on
    /// it, and the remover may not know them.
    #[must_use]
    pub fn of_guests(self) -> Self {
        Self::of_start(start(&self.0))
    }

    fn of_start(start: [u8; 4]) -> Self {
        Self::padded(Self::GUESTS, &start)
    }

    pub(crate) fn padded(kind: &[u8], of: &[u8]) -> Self {
        let mut bytes = kind.iter().chain(of).copied();
        Self(std::array::from_fn(|_| bytes.next().unwrap_or_default()))
    }

    /// Whether it stands for a person, guests or replacements, and is no ticket's key.
    #[must_use]
    pub fn is_of_a_group(&self) -> bool {
        self.is_of_a_person()
            || self.0.starts_with(Self::GUESTS)
            || self.0.starts_with(Self::HOLDER)
    }
}

fn digest(person: &Name) -> [u8; 4] {
    start(&Digest::of("mesh-node inviter v1", &[person.folded().as_bytes()]).0)
}

fn start(bytes: &[u8; 32]) -> [u8; 4] {
    std::array::from_fn(|at| bytes[at])
}

impl fmt::Display for Inviters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&base32::encode(self.0.as_flattened().as_flattened()))
    }
}

impl Credential {
    /// Who invited the holder, and who invited them. Only names that an owner signed count.
    #[must_use]
    pub fn inviters(&self) -> Inviters {
        let Some(grant) = self.by_owner().map(|it| &it.grant.grant) else {
            return Inviters::default();
        };
        let above = Inviters::in_name(&grant.name);
        match self {
            Self::Delegated(_) => above.with(&Name::new(plain_name(&grant.name)), grant.ticket),
            Self::Owner { .. } | Self::Ticket(_) | Self::Controller(_) => above,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invitation::host_of;
    use crate::{Mark, NodeId, Origin, Predecessor, Replacement};

    #[test]
    fn longest_name_keeps_the_nearest_inviters() {
        let (node, guest) = (NodeId([1; 32]), TicketKey([2; 32]));
        let terms = Replacement {
            holder: Some(node.into()),
            removals: u8::MAX,
            predecessors: List::truncated([Predecessor::new(node, guest); 9]),
        };
        let people = Vec::from_iter((0..=INVITERS_MAX).map(|at| Name::new(&format!("P{at}"))));
        let inviters = (people.iter()).fold(Inviters::default(), |all, it| all.with(it, guest));
        let host = host_of(guest);
        let long = Name::new(&"x".repeat(Name::BYTES_MAX));
        let name =
            Mark::Successor(Origin { guest, host }).continued(&long, &terms, &long, &inviters);

        assert_eq!(Replacement::in_name(&name), terms);
        assert_eq!(name.split(SEPARATOR).nth(3), Some(&*long));
        let read = Inviters::in_name(&name);
        assert!(read.has_ticket(guest) && !read.has_ticket(TicketKey([3; 32])));
        let replacement = Mark::Invited.continued(&long, &terms, &long, &inviters);
        assert_eq!(Inviters::in_name(&replacement), read);
        assert!(!read.has_person(&people[0]));
        assert!(people[1..].iter().all(|it| read.has_person(&it.folded())));
    }
}
