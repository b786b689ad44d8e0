//! Limits that hold for a whole network. Its owners publish them as records, and each computer
//! publishes what it has served the people who have one.

mod continuations;
mod invitees;
mod keys;
#[cfg(test)]
mod tests;

pub use keys::key_fact;

use crate::{Day, Limit, PERSONS_MAX, Row, Used};
use continuations::Continuations;
use invitees::Hosts;
use messages::gossip_store::Fact;
use messages::lender::{NetworkLimits, Records};
use messages::lending::{Account, Invitees};
use messages::{
    Kind, Label, Name, NetworkId, NodeId, RecordClass, SharedKey, SharedLimit, SharedUsage, Stamp,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The network-wide limits of all networks, and what counts towards them.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct NetworkWide {
    networks: BTreeMap<NetworkId, Network>,
    entry: Option<NetworkId>,
    invitees: BTreeMap<Name, Invitees>,
    /// What each computer of a person was served on the day of this incarnation's start, before it.
    stored: Option<(Day, BTreeMap<Asker, Used>)>,
}

type Asker = (Name, NodeId);

#[derive(Debug, Default, Serialize, Deserialize)]
struct Network {
    /// This node, once the gossip store has sent records.
    me: Option<NodeId>,
    owners: BTreeSet<NodeId>,
    /// `None` until the members are known.
    key_issuers: Option<BTreeSet<NodeId>>,
    /// Whether its keys come from a backup that nobody has confirmed.
    is_suspended: bool,
    /// The gossip store bounds these four. The default limit has the empty name.
    keys: BTreeMap<Name, BTreeMap<NodeId, SharedKey>>,
    revocations: BTreeMap<Name, BTreeMap<NodeId, ()>>,
    limits: BTreeMap<Name, BTreeMap<NodeId, SharedLimit>>,
    usage: BTreeMap<Name, BTreeMap<NodeId, SharedUsage>>,
    /// What this computer has served. It counts everyone, because a limit may be set at noon.
    served: BTreeMap<Name, Used>,
    continuations: Continuations,
    persons: BTreeMap<NodeId, Name>,
    members: BTreeSet<NodeId>,
    hosts: Hosts,
    /// The people whose counts an earlier incarnation has published.
    published: BTreeSet<Name>,
    /// The stored counts that `served` includes.
    recounted: BTreeSet<Asker>,
    day: Day,
    /// Whether this node's records may be out of date.
    is_changed: bool,
}

impl NetworkWide {
    /// Takes the records of a gossip store.
    pub fn take_records(&mut self, today: Day, records: Records) {
        let network = self.networks.entry(records.network).or_default();
        network.turn_to(today);
        let is_first = network.me.replace(records.me).is_none();
        if records.is_all {
            (network.keys, network.revocations) = Default::default();
            (network.limits, network.usage) = Default::default();
        }
        for ((kind, author, id), value) in records.values {
            // No other spelling counts, so that an author has one register for each person.
            let name = Name::new(&id).folded();
            let is_default = kind == Kind::LIMIT && &*id == SharedLimit::DEFAULT_ID;
            if kind == Kind::KEY && id.strip_prefix(SharedKey::REVOKED) == Some(&name) {
                set(&mut network.revocations, name, author, value.map(drop));
                network.is_changed = true;
                continue;
            }
            if !is_default && (name.is_empty() || *name != *id) {
                continue;
            }
            if kind == Kind::KEY {
                let key = value.and_then(|it| SharedKey::decode(&it).ok());
                set(&mut network.keys, name, author, key);
                network.is_changed = true;
                continue;
            }
            if kind == Kind::LIMIT {
                let limit = value.and_then(|it| SharedLimit::decode(&it).ok());
                set(&mut network.limits, name, author, limit);
                network.is_changed = true;
                continue;
            }
            let usage = value.and_then(|it| SharedUsage::decode(&it).ok());
            let is_own = |it: &&SharedUsage| author == records.me && it.day == today;
            if let Some(own) = usage.as_ref().filter(is_own) {
                network.restore(name.clone(), own.used, is_first);
                network.continuations.restore(name.clone(), &own.unfinished);
            }
            set(&mut network.usage, name, author, usage);
        }
        network.is_changed |= records.is_all;
        if is_first {
            self.recount();
        }
    }

    /// Sets whose limits count in a network.
    pub fn set_owners(&mut self, network: NetworkId, owners: BTreeSet<NodeId>) {
        let network = self.networks.entry(network).or_default();
        network.is_changed |= network.owners != owners && !network.limits.is_empty();
        network.owners = owners;
    }

    /// Sets which computers' stored usage counts in a network.
    pub fn set_members(&mut self, network: NetworkId, members: BTreeSet<NodeId>) {
        self.networks.entry(network).or_default().members = members;
        self.recount();
    }

    /// Takes today's stored usage. Only the first call counts: later rows have been counted here.
    pub fn load(&mut self, today: Day, rows: &[Row]) {
        let mut all = BTreeMap::<Asker, Used>::new();
        for row in rows {
            if let (Account::Person(_), Some((_, node))) = (&row.account, row.of) {
                all.entry((row.account.name(), node))
                    .or_default()
                    .add(row.used);
            }
        }
        self.stored.get_or_insert((today, all));
        self.recount();
    }

    /// Counts are published only for people with a limit. The others' come from the stored usage,
    /// which names no network: a computer that is in two counts in both.
    fn recount(&mut self) {
        let Some((day, stored)) = &self.stored else {
            return;
        };
        for network in self
            .networks
            .values_mut()
            .filter(|it| it.day == *day && it.me.is_some())
        {
            for (asker @ (person, node), used) in stored {
                let is_missing =
                    network.members.contains(node) && !network.published.contains(person);
                if is_missing && network.recounted.insert(asker.clone()) {
                    let place = network.place_of(person.clone());
                    network.served.entry(place).or_default().add(*used);
                    network.is_changed = true;
                }
            }
        }
    }

    /// Whether any member has published a limit or a key.
    #[must_use]
    pub fn has_limits(&self) -> bool {
        (self.networks.values()).any(|it| !it.limits.is_empty() || it.has_keys())
    }

    /// Whether [`Self::take_facts`] may have something to publish.
    #[must_use]
    pub fn is_changed(&self) -> bool {
        self.networks
            .values()
            .any(|it| it.is_changed && it.me.is_some())
    }

    /// A publication was lost.
    pub fn touch(&mut self, network: NetworkId) {
        self.networks.entry(network).or_default().is_changed = true;
    }

    /// The records that this node has to publish, by network.
    pub fn take_facts(&mut self, today: Day) -> Vec<(NetworkId, Vec<Fact>)> {
        let changed = self.networks.iter_mut().filter(|(_, it)| it.is_changed);
        let facts = changed.filter_map(|(id, network)| {
            let me = network.me?;
            network.turn_to(today);
            network.is_changed = false;
            let facts = network.repeated_limits(me).chain(network.own_usage(me));
            let revocations = network.repeated_revocations(me, self.entry == Some(*id));
            Some((*id, facts.chain(revocations).collect::<Vec<_>>()))
        });
        facts.filter(|(_, facts)| !facts.is_empty()).collect()
    }

    /// A person's limit, and what all computers have served that person today.
    pub(crate) fn allowance(&self, id: NetworkId, person: &Name, today: Day) -> (Limit, Used) {
        self.networks
            .get(&id)
            .map_or_else(Default::default, |network| {
                (network.limit_of(person), network.total(person, today))
            })
    }

    /// Counts what this computer has served.
    pub(crate) fn count(&mut self, id: NetworkId, person: Name, today: Day, used: Used) {
        let network = self.networks.entry(id).or_default();
        network.turn_to(today);
        let person = network.place_of(person);
        network.is_changed |= network.limit_of(&person) != Limit::default();
        network.served.entry(person).or_default().add(used);
    }

    /// The limits and totals of each network in which an owner has ever set one.
    #[must_use]
    pub fn report(&self, today: Day) -> Vec<(NetworkId, NetworkLimits)> {
        let all = self.networks.iter().map(|(id, it)| (*id, it.report(today)));
        all.filter(|(_, it)| *it != NetworkLimits::default())
            .collect()
    }
}

impl Network {
    fn turn_to(&mut self, today: Day) {
        if std::mem::replace(&mut self.day, today) != today {
            self.served.clear();
            self.continuations = Continuations::default();
        }
    }

    /// Takes a count that this node has published. In the first records it is that of an earlier
    /// incarnation, so what was counted since comes on top.
    fn restore(&mut self, person: Name, published: Used, is_first: bool) {
        let served = self.served.entry(person.clone()).or_default();
        if is_first {
            self.published.insert(person);
            served.add(published);
        } else if published.requests > served.requests {
            *served = published;
        }
    }

    /// A member who may invite can make up any number of names. Beyond a number, those without a
    /// limit of their own count as one person.
    fn place_of(&self, person: Name) -> Name {
        let has_place = self.served.len() < PERSONS_MAX
            || self.served.contains_key(&person)
            || self.key(&person).is_some()
            || self.latest(&person).is_some();
        if has_place {
            return person;
        }
        Name::new(Account::UNNAMED)
    }

    /// What an owner has last chosen under a name.
    fn latest(&self, name: &Name) -> Option<&SharedLimit> {
        let all = self.limits.get(name)?.iter();
        let of_owners = all.filter(|(author, _)| self.owners.contains(author));
        let order = |it: &&SharedLimit| {
            let figures = it.limit.map(|it| (it.requests_per_day, it.tokens_per_day));
            (it.chosen, figures)
        };
        of_owners.map(|(_, it)| it).max_by_key(order)
    }

    fn limit_of(&self, person: &Name) -> Limit {
        if let Some(key) = self.key(person) {
            return key.limit;
        }
        let of = |name: &Name| self.latest(name)?.limit;
        let limit = of(person).or_else(|| of(&Name::default()));
        limit.unwrap_or_default()
    }

    fn total(&self, person: &Name, today: Day) -> Used {
        let person = &self.place_of(person.clone());
        let own = self.served.get(person).filter(|_| self.day == today);
        let mut total = own.copied().unwrap_or_default();
        for (author, usage) in self.usage.get(person).into_iter().flatten() {
            if usage.day == today && Some(*author) != self.me {
                total.add(usage.used);
            }
        }
        total
    }

    /// Each owner repeats the latest limits. They then outlast the owner who set them, and an older
    /// one cannot come back when that owner's records expire.
    fn repeated_limits(&self, me: NodeId) -> impl Iterator<Item = Fact> {
        let all = self
            .limits
            .iter()
            .filter(move |_| self.owners.contains(&me));
        all.filter_map(move |(name, by_author)| {
            let latest = self
                .latest(name)
                .filter(|it| by_author.get(&me) != Some(*it))?;
            Some(limit_fact((!name.is_empty()).then_some(name), latest))
        })
    }

    /// Today's counts of the people with a limit. Those of earlier days are withdrawn.
    fn own_usage(&self, me: NodeId) -> impl Iterator<Item = Fact> {
        let names = BTreeSet::from_iter(self.served.keys().chain(self.usage.keys()));
        names.into_iter().filter_map(move |name| {
            let published = self.usage.get(name).and_then(|it| it.get(&me));
            let served = self.served.get(name).copied();
            let current = served.map(|used| SharedUsage {
                day: self.day,
                used,
                unfinished: self.continuations.unfinished(name),
            });
            // After a restart the owners are not known at once. Today's count must survive that.
            let is_needed = self.limit_of(name) != Limit::default() || published.is_some();
            let current = current.filter(|_| is_needed);
            let value = current.as_ref().and_then(|it| it.encode().ok());
            (current.as_ref() != published).then(|| fact(Kind::USAGE, name, value))
        })
    }

    fn report(&self, today: Day) -> NetworkLimits {
        let mut report = NetworkLimits {
            keys: self.valid_keys().collect(),
            revoked_keys: self.revoked().count(),
            ..NetworkLimits::default()
        };
        for (name, latest) in (self.limits.keys()).filter_map(|it| Some((it, self.latest(it)?))) {
            report.chosen = report.chosen.max(latest.chosen);
            match latest.limit {
                Some(limit) if name.is_empty() => report.everybody = limit,
                Some(limit) => drop(report.persons.insert(name.clone(), limit)),
                None => {}
            }
            let invitees = Some(&latest.invitees).filter(|it| it.invitation.is_some());
            (report.invitees).extend(invitees.map(|it| (name.clone(), it.clone())));
        }
        let names = self.served.keys().chain(self.usage.keys());
        let limited = names.filter(|name| self.limit_of(name) != Limit::default());
        let totals = limited.map(|name| (name.clone(), self.total(name, today)));
        report.used = totals.filter(|(_, it)| *it != Used::default()).collect();
        report
    }
}

/// The record that sets a person's limit, or else the default one.
#[must_use]
pub fn limit_fact(person: Option<&Name>, limit: &SharedLimit) -> Fact {
    let id = person.map_or(SharedLimit::DEFAULT_ID, |name| name);
    fact(Kind::LIMIT, id, limit.encode().ok())
}

fn fact(kind: Kind, id: &str, value: Option<bytes::Bytes>) -> Fact {
    Fact {
        class: RecordClass::Public,
        kind,
        id: Label::truncated(id),
        value,
        after: Stamp(0),
        expects: None,
    }
}

fn set<T>(all: &mut BTreeMap<Name, BTreeMap<NodeId, T>>, name: Name, by: NodeId, to: Option<T>) {
    if let Some(value) = to {
        all.entry(name).or_default().insert(by, value);
    } else if let Some(by_author) = all.get_mut(&name) {
        by_author.remove(&by);
        if by_author.is_empty() {
            all.remove(&name);
        }
    }
}
