//! API keys for a whole network. Their usage is counted like that of a person named by their id.
//!
//! A key is valid while its author is an owner. A revocation always wins, whatever the clocks say.
//! Owners and entries repeat it, so that it outlasts the owner who made it.

use super::{Network, NetworkWide, fact};
use crate::KEYS_MAX;
use messages::gossip_store::Fact;
use messages::lending::Account;
use messages::{Kind, Name, NetworkId, NodeId, SharedKey};
use std::collections::BTreeSet;

impl NetworkWide {
    /// Sets the current owners, whose keys count.
    pub fn set_key_issuers(&mut self, network: NetworkId, owners: BTreeSet<NodeId>) {
        let network = self.networks.entry(network).or_default();
        network.is_changed |= network.key_issuers.as_ref() != Some(&owners) && network.has_keys();
        network.key_issuers = Some(owners);
    }

    /// Stops accepting a network's keys, or resumes. They can still be listed and revoked.
    pub fn suspend_keys(&mut self, network: NetworkId, is_suspended: bool) {
        self.networks.entry(network).or_default().is_suspended = is_suspended;
    }

    /// Sets the network whose keys this computer accepts.
    pub fn set_entry(&mut self, entry: Option<NetworkId>) {
        if std::mem::replace(&mut self.entry, entry) != entry {
            entry.into_iter().for_each(|it| self.touch(it));
        }
    }

    fn entered(&self) -> Option<&Network> {
        (self.networks.get(&self.entry?)).filter(|it| !it.is_suspended)
    }

    /// Whether this computer is an entry, and still lacks that network's records or owners.
    #[must_use]
    pub fn lacks_keys(&self) -> bool {
        let is_known = |it: &Network| it.me.is_some() && it.key_issuers.is_some();
        (self.entry).is_some_and(|it| !self.networks.get(&it).is_some_and(is_known))
    }

    /// The network-wide keys that this computer accepts.
    pub fn keys(&self) -> impl Iterator<Item = (Name, SharedKey)> {
        self.entered().into_iter().flat_map(Network::valid_keys)
    }

    /// The network of an accepted key.
    pub(crate) fn network_of_key(&self, id: &Name) -> Option<NetworkId> {
        self.entered()?.key(id).and(self.entry)
    }

    /// The name under which a network counts an account. A member who may invite could name a
    /// person after a key, to get its limit and use it up.
    pub(crate) fn name_in(&self, network: NetworkId, account: &Account) -> Name {
        let (name, network) = (account.name(), self.networks.get(&network));
        let is_key = network.is_some_and(|it| it.key(&name).is_some());
        match is_key && matches!(account, Account::Person(_)) {
            true => Name::new(Account::UNNAMED),
            false => name,
        }
    }
}

impl Network {
    pub(super) fn has_keys(&self) -> bool {
        !self.keys.is_empty() || !self.revocations.is_empty()
    }

    pub(super) fn key(&self, id: &Name) -> Option<SharedKey> {
        let (issuers, mut all) = (self.key_issuers.as_ref()?, self.keys.get(id)?.iter());
        let (_, key) = all.find(|(author, _)| issuers.contains(author))?;
        (!self.is_revoked(id)).then_some(*key)
    }

    pub(super) fn valid_keys(&self) -> impl Iterator<Item = (Name, SharedKey)> {
        let ids = self.keys.keys();
        ids.filter_map(|id| Some((id.clone(), self.key(id)?)))
            .take(KEYS_MAX)
    }

    fn is_revoked(&self, id: &Name) -> bool {
        let counts = |author| self.owners.contains(author) || self.me.as_ref() == Some(author);
        (self.revocations.get(id)).is_some_and(|it| it.keys().any(counts))
    }

    pub(super) fn revoked(&self) -> impl Iterator<Item = &Name> {
        self.revocations.keys().filter(|id| self.is_revoked(id))
    }

    /// The revocations that this node has yet to repeat, and the deletions of its revoked keys.
    pub(super) fn repeated_revocations(
        &self,
        me: NodeId,
        is_entry: bool,
    ) -> impl Iterator<Item = Fact> {
        let repeats = is_entry || self.owners.contains(&me);
        self.revoked().flat_map(move |id| {
            let is_missing = repeats && !self.revocations[id].contains_key(&me);
            let is_own = self.keys.get(id).is_some_and(|it| it.contains_key(&me));
            let deletion = is_own.then(|| fact(Kind::KEY, id, None));
            (is_missing.then(|| key_fact(id, None)).into_iter()).chain(deletion)
        })
    }
}

/// The record that creates a key, or else revokes it.
#[must_use]
pub fn key_fact(id: &Name, key: Option<SharedKey>) -> Fact {
    let prefix = String::from_iter(key.is_none().then_some(SharedKey::REVOKED));
    fact(
        Kind::KEY,
        &(prefix + id),
        key.unwrap_or_default().encode().ok(),
    )
}
