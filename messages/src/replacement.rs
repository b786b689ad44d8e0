//! What a replacement ticket says in its signed name: whom it is for, and which tickets it follows.
//!
//! It names several, because a computer that was off may have missed those in between.

use crate::invitation::{Host, host_of};
use crate::{Basis, Credential, Digest, List, NodeId, TicketKey, base32};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::RangeInclusive;

const PREDECESSORS_MAX: usize = 4;

/// A membership that a replacement continues: a digest of the node id and its old ticket. This
/// stops a removed computer with the same ticket from impersonating the remaining one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Predecessor([u8; 16]);

impl Predecessor {
    /// Identifies this node's membership under this ticket.
    #[must_use]
    pub fn new(node: NodeId, ticket: TicketKey) -> Self {
        Self::digest("mesh-node predecessor v1", &[&node.0, &ticket.0])
    }

    /// How an owner repeats a controller's claim, which then still counts only for that
    /// controller's guests.
    fn claimed_by(self, host: &Host) -> Self {
        Self::digest("mesh-node claimed predecessor v1", &[&self.0, host])
    }

    fn digest(context: &'static str, parts: &[&[u8]]) -> Self {
        let digest = Digest::of(context, parts).0;
        Self(std::array::from_fn(|at| digest[at]))
    }
}

impl Basis {
    /// The ways in which a later ticket can name this membership of a node.
    pub fn as_predecessor(&self, node: NodeId) -> impl Iterator<Item = Predecessor> {
        let host = self.host();
        let both = move |it: Predecessor| [Some(it), host.map(|host| it.claimed_by(&host))];
        self.own_predecessors(node).flat_map(both).flatten()
    }

    /// Its ticket, and the one that a successor stands for.
    fn own_predecessors(&self, node: NodeId) -> impl Iterator<Item = Predecessor> + use<> {
        let before = self.invitation().filter(|it| Some(*it) != self.own);
        let tickets = self.own.into_iter().chain(before);
        tickets.map(move |it| Predecessor::new(node, it))
    }

    /// The controller who invited the member, unless an owner did.
    fn host(&self) -> Option<Host> {
        match self.own == self.by_owner {
            true => self.origin.map(|it| it.host),
            false => self.by_owner.map(host_of),
        }
    }
}

/// The only computer that may use a ticket: enough of its id to resist forgery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder([u8; 12]);

impl From<NodeId> for Holder {
    fn from(node: NodeId) -> Self {
        Self(std::array::from_fn(|at| node.0[at]))
    }
}

impl Holder {
    /// A key that stands for a removal of this computer, and voids the replacements from those who
    /// had not heard of it. `random` sets it apart from that of an earlier removal.
    #[must_use]
    pub fn key(self, random: [u8; 32]) -> TicketKey {
        TicketKey::padded(TicketKey::HOLDER, &[&self.0[..], &random].concat())
    }

    /// The keys of all its removals.
    #[must_use]
    pub fn keys(self) -> RangeInclusive<TicketKey> {
        self.key([0; 32])..=self.key([u8::MAX; 32])
    }
}

/// The terms of a replacement. They are empty for any other ticket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replacement {
    pub holder: Option<Holder>,
    /// How many removals of the holder its issuer knew of.
    pub removals: u8,
    /// Newest first, according to the issuer.
    pub predecessors: List<Predecessor, PREDECESSORS_MAX>,
}

impl Replacement {
    /// The terms of the ticket that replaces a node's credential.
    #[must_use]
    pub fn of(node: NodeId, held: &Credential, is_by_owner: bool, removals: u8) -> Self {
        let basis = held.basis();
        let host = basis.host().filter(|_| is_by_owner);
        let earlier = held.replacement().predecessors.to_vec().into_iter();
        let earlier = earlier.map(|it| host.map_or(it, |host| it.claimed_by(&host)));
        Self {
            holder: Some(node.into()),
            removals,
            predecessors: List::truncated(basis.own_predecessors(node).chain(earlier)),
        }
    }

    /// Whether this node may use the ticket.
    #[must_use]
    pub fn admits(&self, node: NodeId) -> bool {
        self.holder.is_none_or(|it| it == node.into())
    }

    /// Reads the terms from a grant's name.
    #[must_use]
    pub fn in_name(name: &str) -> Self {
        let field = name.split(crate::invitation::SEPARATOR).nth(2);
        let mut parts = field.unwrap_or_default().split('.');
        let mut next = || parts.next().and_then(base32::decode).unwrap_or_default();
        let (predecessors, holder) = (next(), next());
        Self {
            holder: holder.first_chunk().copied().map(Holder),
            removals: holder.get(size_of::<Holder>()).copied().unwrap_or(0),
            predecessors: List::truncated(
                predecessors.as_chunks().0.iter().map(|it| Predecessor(*it)),
            ),
        }
    }
}

impl fmt::Display for Replacement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let predecessors = Vec::from_iter(self.predecessors.iter().flat_map(|it| it.0));
        f.write_str(&base32::encode(&predecessors))?;
        let Some(Holder(holder)) = self.holder else {
            return Ok(());
        };
        let removals = Some(self.removals).filter(|it| *it > 0);
        let field = [&holder, removals.as_slice()].concat();
        write!(f, ".{}", base32::encode(&field))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stored tickets have this form.
    #[test]
    fn reads_a_whole_digest_without_a_holder() {
        let (node, ticket) = (NodeId([1; 32]), TicketKey([2; 32]));
        let digest = Digest::of("mesh-node predecessor v1", &[&node.0, &ticket.0]);
        let field = base32::encode(&digest.0);
        let terms = Replacement::in_name(&format!("ben\u{1f}i\u{1f}{field}"));
        assert!(terms.predecessors.contains(&Predecessor::new(node, ticket)));
        assert!(terms.admits(NodeId([9; 32])));
        assert_eq!(terms.to_string(), field, "successors stay the same");
    }
}
