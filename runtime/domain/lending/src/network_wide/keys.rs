//! API keys for a whole network. Their usage is counted like that of a person named by their id.
//!
//! A key is valid while its author is an owner. A revocation always wins, whatever the clocks say.
//! Owners and entries repeat it, so that it outlasts the owner who made it.

use super::{Network, NetworkWide, fact};
use crate::KEYS_MAX;
use messages::gossip_store::Fact;
use messages::{Kind, Name, NetworkId, NodeId, SharedKey};
use std::collections::BTreeSet;

impl NetworkWide {
    /// Sets the current owners, whose keys count.
    pub fn set_key_issuers(&mut self, network: NetworkId, owners: BTreeSet<NodeId>) {
        let network = self.networks.entry(network).or_default();
        network.is_changed |=
            network.key_issuers.as_ref() != Some(&owners) && !network.keys.is_empty();
        network.key_issuers = Some(owners);
    }

    /// Sets the network whose keys this computer accepts.
    pub fn set_entry(&mut self, entry: Option<NetworkId>) {
        if std::mem::replace(&mut self.entry, entry) != entry {
            entry.into_iter().for_each(|it| self.touch(it));
        }
    }

    fn entered(&self) -> Option<&Network> {
        self.networks.get(&self.entry?)
    }

    /// Whether this computer is an entry, and still lacks that network's records or owners.
    #[must_use]
    pub fn lacks_keys(&self) -> bool {
        let is_known = |it: &Network| it.me.is_some() && it.key_issuers.is_some();
        self.entry.is_some() && !self.entered().is_some_and(is_known)
    }

    /// The network-wide keys that this computer accepts.
    pub fn keys(&self) -> impl Iterator<Item = (Name, SharedKey)> {
        self.entered().into_iter().flat_map(Network::valid_keys)
    }

    /// The network of an accepted key.
    pub(crate) fn network_of_key(&self, id: &Name) -> Option<NetworkId> {
        self.entered()?.key(id).and(self.entry)
    }
}

impl Network {
    pub(super) fn key(&self, id: &Name) -> Option<SharedKey> {
        let (issuers, mut all) = (self.key_issuers.as_ref()?, self.keys.get(id)?.iter());
        let (_, key) = all.find(|(author, _)| issuers.contains(author))?;
        (key.is_valid && !self.is_revoked(id)).then_some(*key)
    }

    pub(super) fn valid_keys(&self) -> impl Iterator<Item = (Name, SharedKey)> {
        let ids = self.keys.keys();
        ids.filter_map(|id| Some((id.clone(), self.key(id)?)))
            .take(KEYS_MAX)
    }

    pub(super) fn is_revoked(&self, id: &Name) -> bool {
        let counts = |author| self.owners.contains(author) || self.me.as_ref() == Some(author);
        let mut all = self.keys.get(id).into_iter().flatten();
        all.any(|(author, key)| !key.is_valid && counts(author))
    }

    pub(super) fn repeated_revocations(
        &self,
        me: NodeId,
        is_entry: bool,
    ) -> impl Iterator<Item = Fact> {
        let repeats = is_entry || self.owners.contains(&me);
        self.keys.iter().filter_map(move |(id, by_author)| {
            let is_missing = by_author.get(&me).is_none_or(|it| it.is_valid);
            (repeats && is_missing && self.is_revoked(id))
                .then(|| key_fact(id, SharedKey::default()))
        })
    }
}

/// The record that creates or revokes a key.
#[must_use]
pub fn key_fact(id: &Name, key: SharedKey) -> Fact {
    fact(Kind::KEY, id, key.encode().ok())
}
