//! The relays of the network: those that carry packets, and those of Nostr, through which members
//! call each other. The owner names both kinds: in the ticket, and in its own record for members
//! that joined before. Co-owners add relays in their records, and so do invited controllers while
//! no owner names one that carries packets. STUN servers are named like relays of Nostr.

use messages::limits::RELAYS_MAX;
use messages::ports::transport::DialError;
use messages::roster::Seed;
use messages::{Attempt, Capabilities, List, NodeId, NostrKey, Rank, Relay, Serves, Stamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) type RelayList = List<Relay, RELAYS_MAX>;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Relays {
    /// Whether this node began the network.
    is_owner: bool,
    me: NodeId,
    nostr: Option<NostrKey>,
    /// The relays of the owner's configuration, or of a member's ticket.
    configured: RelayList,
    /// When this node's ticket was made.
    configured_at: Stamp,
    /// `None` until the owner's record is known.
    published: Option<Published>,
    /// The relays that members add, this node too, and whether each member is an owner.
    added: BTreeMap<NodeId, (bool, RelayList)>,
    /// The last call of each member.
    calls: BTreeMap<NodeId, Attempt>,
}

/// What the network's owner names in its own record.
#[derive(Debug, Serialize, Deserialize)]
struct Published {
    stamp: Stamp,
    relays: RelayList,
    key: Option<NostrKey>,
}

/// Who must hear of the relays, or of this node's addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Notify {
    /// The catalog publisher: where this node is reached.
    Publisher,
    /// The transport: the relays that carry packets.
    Transport,
    /// The relays that carry packets: the newest revocations.
    Carriers,
    /// The relay signaler, which is started first unless it runs.
    StartedSignaler,
    Signaler,
}

impl Relays {
    pub(crate) fn new(seed: &Seed) -> Self {
        let joined = seed.credential.joined();
        Self {
            is_owner: seed.credential.rank() == Rank::Founder,
            me: seed.me,
            added: BTreeMap::new(),
            nostr: seed.nostr,
            configured: seed.relays.clone(),
            configured_at: Stamp(joined.map_or(0, |joined| joined.grant.grant.issued.0)),
            published: None,
            calls: BTreeMap::new(),
        }
    }

    /// The relays as the owner named them last: in its record, or in a ticket that was made since.
    fn named(&self) -> &RelayList {
        match &self.published {
            Some(published) if published.stamp >= self.configured_at => &published.relays,
            Some(_) | None => &self.configured,
        }
    }

    /// Those that owners add, or those that controllers add.
    fn added(&self, by_owners: bool) -> impl Iterator<Item = &Relay> {
        let such = self.added.values().filter(move |it| it.0 == by_owners);
        such.flat_map(|(_, relays)| relays)
    }

    /// The relays that carry packets between members that do not reach each other.
    pub(crate) fn carriers(&self) -> RelayList {
        let carries = |relay: &&Relay| relay.is_sound() && relay.is_carrier();
        let of_owners = distinct(self.added(true).chain(self.named()).filter(carries));
        if !of_owners.is_empty() {
            return of_owners;
        }
        distinct(self.added(false).filter(carries))
    }

    pub(crate) fn has_carriers(&self) -> bool {
        let all = self.added(true).chain(self.added(false));
        all.chain(self.named()).any(Relay::is_carrier)
    }

    /// The relays that this node names in its own record.
    pub(crate) fn own(&self) -> RelayList {
        let added = self.added.get(&self.me).into_iter().flat_map(|it| &it.1);
        let configured = self.configured.iter().filter(|_| self.is_owner);
        distinct(configured.chain(added))
    }

    /// Whether this node's user chose relays that anybody may use.
    pub(crate) fn is_public_by_choice(&self) -> bool {
        let is_public = |relay: &Relay| relay.serves == Serves::Anybody && relay.is_carrier();
        self.own().iter().any(is_public)
    }

    /// The network's relays of Nostr.
    pub(crate) fn nostr(&self) -> RelayList {
        self.of_owners(Relay::is_nostr)
    }

    pub(crate) fn stun(&self) -> RelayList {
        self.of_owners(Relay::is_stun)
    }

    /// Those that the owners' records name, or else the ticket.
    fn of_owners(&self, is_such: fn(&Relay) -> bool) -> RelayList {
        let published = self.published.as_ref().filter(|_| !self.is_owner);
        let relays = published.map_or(&self.configured, |published| &published.relays);
        let all = self.added(true).chain(relays);
        distinct(all.filter(|relay| is_such(relay) && relay.is_sound()))
    }

    /// Whether members get through their routers by calling each other while they dial.
    pub(crate) fn punches(&self) -> bool {
        !self.stun().is_empty() && self.signaler().is_some()
    }

    /// What a new member needs to reach this node: relays that carry packets, or else the means to
    /// call it.
    pub(crate) fn for_tickets(&self) -> RelayList {
        let (carriers, stun) = (self.carriers(), self.stun().into_iter().next());
        let Some((stun, key)) = stun.zip(self.own_key()).filter(|_| carriers.is_empty()) else {
            return carriers;
        };
        List::truncated([stun.with_issuer_key(key)].into_iter().chain(self.nostr()))
    }

    /// The key at which the issuer of this node's ticket takes calls.
    pub(crate) fn issuer_key(&self) -> Option<NostrKey> {
        self.configured.iter().find_map(Relay::issuer_key)
    }

    /// The key by which the network's owner signs at relays of Nostr.
    pub(crate) fn owners_key(&self) -> Option<NostrKey> {
        self.published.as_ref()?.key
    }

    /// The key by which members call this node, if the network has relays of Nostr.
    pub(crate) fn own_key(&self) -> Option<NostrKey> {
        self.nostr.filter(|_| !self.nostr().is_empty())
    }

    /// Starts the relay signaler, if this network needs one. The owner of a community needs none:
    /// it runs in the process of the community's relay.
    pub(crate) fn signaler(&self) -> Option<Notify> {
        let is_at_relay = self.is_owner && self.nostr().iter().any(Relay::is_community);
        (self.own_key().is_some() && !is_at_relay).then_some(Notify::StartedSignaler)
    }

    /// A transport that has started knows neither the relays nor the revocations for them.
    pub(crate) fn resync(&self) -> Vec<Notify> {
        if !self.has_carriers() {
            return Vec::new();
        }
        vec![Notify::Transport, Notify::Carriers]
    }

    /// The owner adds relays, unless one carries packets already. The next incarnation of the
    /// roster has those of the configuration again.
    pub(crate) fn add(&mut self, relays: RelayList) -> Vec<Notify> {
        if self.configured.iter().any(Relay::is_carrier) {
            return Vec::new();
        }
        // The owner's relays for calls come first: there are four places.
        self.configured = List::truncated(self.configured.iter().cloned().chain(relays));
        vec![Notify::Publisher, Notify::Transport]
    }

    /// Takes the owner's verified record.
    pub(crate) fn learn(&mut self, stamp: Stamp, capabilities: &Capabilities) -> Vec<Notify> {
        let (relays, key) = (capabilities.relays.clone(), capabilities.nostr);
        self.change(|it| it.published = Some(Published { stamp, relays, key }))
    }

    /// Takes the relays that a member adds and may add.
    pub(crate) fn set_added(&mut self, by: NodeId, is_owner: bool, to: RelayList) -> Vec<Notify> {
        if to.is_empty() && !self.added.contains_key(&by) {
            return Vec::new();
        }
        self.change(|it| {
            it.added.remove(&by);
            if !to.is_empty() && (is_owner || by == it.me || it.added.len() < ADDED_MAX) {
                it.added.insert(by, (is_owner, to));
            }
        })
    }

    fn change(&mut self, change: impl FnOnce(&mut Self)) -> Vec<Notify> {
        let (carriers, nostr) = (self.carriers(), (self.nostr(), self.owners_key()));
        change(self);
        let mut notify = Vec::new();
        if self.carriers() != carriers {
            notify.push(Notify::Transport);
        }
        if (self.nostr(), self.owners_key()) != nostr {
            notify.extend(self.signaler());
            // A signaler that is not needed any more disconnects.
            notify.extend([Notify::Signaler, Notify::Publisher]);
        }
        notify
    }

    /// Whether a key may call for the member that published `own`. The owner's key signs for all
    /// members of a community.
    pub(crate) fn speaks_for(&self, key: NostrKey, own: Option<NostrKey>) -> bool {
        own.is_some_and(|own| own == key || self.owners_key() == Some(key))
    }

    /// Returns whether a member's call is new: relays may deliver it several times, and late.
    pub(crate) fn take_call(&mut self, peer: NodeId, attempt: Attempt) -> bool {
        let is_new = self.calls.get(&peer).is_none_or(|last| *last < attempt);
        if is_new {
            self.calls.insert(peer, attempt);
        }
        is_new
    }

    /// Forgets a node that is no member any more.
    pub(crate) fn forget(&mut self, peer: NodeId) -> Vec<Notify> {
        self.calls.remove(&peer);
        self.set_added(peer, false, List::new())
    }

    /// Forgets the calls of members that were evicted.
    pub(crate) fn keep_calls_of(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.calls.retain(|peer, _| is_member(*peer));
    }
}

/// The first ones, each once.
fn distinct<'a>(relays: impl Iterator<Item = &'a Relay>) -> RelayList {
    let mut known = BTreeSet::new();
    List::truncated(relays.filter(|relay| known.insert(&relay.url)).cloned())
}

/// Controllers whose relays are kept: a network uses four relays.
const ADDED_MAX: usize = 16;

/// Whether a failed dial suggests that the peer's addresses are out of date.
pub(crate) const fn may_have_moved(why: &DialError) -> bool {
    match why {
        DialError::NoAddress | DialError::TimedOut | DialError::WrongPeer => true,
        DialError::Refused
        | DialError::Closed
        | DialError::Denied(_)
        | DialError::NotAdmitted(_) => false,
    }
}
