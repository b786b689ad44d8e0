//! The people on whose memberships a member's depends, as its signed ticket names them.
//!
//! An owner who removes a person may never have met that person's computers, and must still be able
//! to say whom they invited.

use crate::invitation::SEPARATOR;
use crate::{Credential, Digest, List, Name, base32, plain_name};
use serde::{Deserialize, Serialize};
use std::fmt;

const INVITERS_MAX: usize = 8;

/// Short digests of their names, nearest first. Empty for a member that an owner invited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inviters(List<[u8; 4], INVITERS_MAX>);

impl Inviters {
    /// The inviters of the members that this person invites, if `self` are the person's own.
    #[must_use]
    pub fn with(&self, person: &Name) -> Self {
        let all = [digest(person)].into_iter().chain(self.0.iter().copied());
        Self(List::truncated(all))
    }

    #[must_use]
    pub fn contains(&self, person: &Name) -> bool {
        self.0.contains(&digest(person))
    }

    fn in_name(name: &str) -> Self {
        let field = name.split(SEPARATOR).nth(4).and_then(base32::decode);
        let field = field.unwrap_or_default();
        Self(List::truncated(field.as_chunks().0.iter().copied()))
    }
}

fn digest(person: &Name) -> [u8; 4] {
    let digest = Digest::of("mesh-node inviter v1", &[person.folded().as_bytes()]).0;
    std::array::from_fn(|at| digest[at])
}

impl fmt::Display for Inviters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&base32::encode(self.0.as_flattened()))
    }
}

impl Credential {
    /// Who invited the holder, and who invited them. Only names that an owner signed count.
    #[must_use]
    pub fn inviters(&self) -> Inviters {
        let name = self.by_owner().map_or("", |it| &it.grant.grant.name);
        match self {
            Self::Delegated(_) => Inviters::in_name(name).with(&Name::new(plain_name(name))),
            Self::Owner { .. } | Self::Ticket(_) | Self::Controller(_) => Inviters::in_name(name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invitation::host_of;
    use crate::{Mark, NodeId, Origin, Predecessor, Replacement, TicketKey};

    #[test]
    fn longest_name_keeps_the_nearest_inviters() {
        let (node, guest) = (NodeId([1; 32]), TicketKey([2; 32]));
        let terms = Replacement {
            holder: Some(node.into()),
            predecessors: List::truncated([Predecessor::new(node, guest); 9]),
        };
        let people = Vec::from_iter((0..=INVITERS_MAX).map(|at| Name::new(&format!("P{at}"))));
        let inviters = (people.iter()).fold(Inviters::default(), |all, it| all.with(it));
        let host = host_of(guest);
        let long = Name::new(&"x".repeat(Name::BYTES_MAX));
        let name =
            Mark::Successor(Origin { guest, host }).continued(&long, &terms, &long, &inviters);

        assert_eq!(Replacement::in_name(&name), terms);
        assert_eq!(name.split(SEPARATOR).nth(3), Some(&*long));
        let read = Inviters::in_name(&name);
        assert!(!read.contains(&people[0]));
        assert!(people[1..].iter().all(|it| read.contains(&it.folded())));
    }
}
