//! The network's relays: packet relays (carriers), and Nostr relays through which members call each
//! other. The owner lists both kinds in tickets and, for existing members, in its own record.
//! Co-owners add relays in their records, as do invited controllers while no owner lists a carrier.
//! STUN servers are listed in the same way as Nostr relays.

use messages::limits::RELAYS_MAX;
use messages::ports::transport::DialError;
use messages::roster::Seed;
use messages::{Attempt, Capabilities, List, NodeId, NostrKey, Rank, Relay, Serves, Stamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) type RelayList = List<Relay, RELAYS_MAX>;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Relays {
    /// Whether this node is the founder.
    is_owner: bool,
    me: NodeId,
    nostr: Option<NostrKey>,
    /// The relays from the owner's configuration or a member's ticket.
    configured: RelayList,
    /// When this node's ticket was issued.
    configured_at: Stamp,
    /// `None` until the owner's record is known.
    published: Option<Published>,
    /// Relays added by each member, including this node, and whether that member is an owner.
    added: BTreeMap<NodeId, (bool, RelayList)>,
    /// The last call from each member.
    calls: BTreeMap<NodeId, Attempt>,
}

/// The relay settings in the owner's record.
#[derive(Debug, Serialize, Deserialize)]
struct Published {
    stamp: Stamp,
    relays: RelayList,
    key: Option<NostrKey>,
}

/// The recipient of an update about relays or this node's addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Notify {
    /// Send this node's addresses and relays to the catalog publisher.
    Publisher,
    /// Send the packet relays to the transport.
    Transport,
    /// Send the newest revocations to the packet relays.
    Carriers,
    /// Update the relay signaler, starting it first if necessary.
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

    /// The owner's latest relay list: from its record, or from a newer ticket.
    fn named(&self) -> &RelayList {
        match &self.published {
            Some(published) if published.stamp >= self.configured_at => &published.relays,
            Some(_) | None => &self.configured,
        }
    }

    /// The relays added by owners, or else by controllers, depending on `by_owners`.
    fn added(&self, by_owners: bool) -> impl Iterator<Item = &Relay> {
        let such = self.added.values().filter(move |it| it.0 == by_owners);
        such.flat_map(|(_, relays)| relays)
    }

    /// The relays that carry packets between members without a direct path.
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

    /// The relays listed in this node's own record.
    pub(crate) fn own(&self) -> RelayList {
        let added = self.added.get(&self.me).into_iter().flat_map(|it| &it.1);
        let configured = self.configured.iter().filter(|_| self.is_owner);
        distinct(configured.chain(added))
    }

    /// Whether this node's user chose public relays.
    pub(crate) fn is_public_by_choice(&self) -> bool {
        let is_public = |relay: &Relay| relay.serves == Serves::Anybody && relay.is_carrier();
        self.own().iter().any(is_public)
    }

    pub(crate) fn nostr(&self) -> RelayList {
        self.of_owners(Relay::is_nostr)
    }

    pub(crate) fn stun(&self) -> RelayList {
        self.of_owners(Relay::is_stun)
    }

    /// Matching relays from the owners' records, falling back to the ticket.
    fn of_owners(&self, is_such: fn(&Relay) -> bool) -> RelayList {
        let published = self.published.as_ref().filter(|_| !self.is_owner);
        let relays = published.map_or(&self.configured, |published| &published.relays);
        let all = self.added(true).chain(relays);
        distinct(all.filter(|relay| is_such(relay) && relay.is_sound()))
    }

    /// Whether members use NAT hole punching, calling each other while they dial.
    pub(crate) fn punches(&self) -> bool {
        !self.stun().is_empty() && self.signaler().is_some()
    }

    /// The relays that a new member needs to reach this node: carriers, or else STUN and Nostr.
    pub(crate) fn for_tickets(&self) -> RelayList {
        let (carriers, stun) = (self.carriers(), self.stun().into_iter().next());
        let Some((stun, key)) = stun.zip(self.own_key()).filter(|_| carriers.is_empty()) else {
            return carriers;
        };
        List::truncated([stun.with_issuer_key(key)].into_iter().chain(self.nostr()))
    }

    /// The Nostr key for calling the issuer of this node's ticket.
    pub(crate) fn issuer_key(&self) -> Option<NostrKey> {
        self.configured.iter().find_map(Relay::issuer_key)
    }

    pub(crate) fn owners_key(&self) -> Option<NostrKey> {
        self.published.as_ref()?.key
    }

    /// The key that members use to call this node, if the network has Nostr relays.
    pub(crate) fn own_key(&self) -> Option<NostrKey> {
        self.nostr.filter(|_| !self.nostr().is_empty())
    }

    /// Starts the relay signaler, if the network needs one. A community's owner does not, since it
    /// runs in the same process as the community's relay.
    pub(crate) fn signaler(&self) -> Option<Notify> {
        let is_at_relay = self.is_owner && self.nostr().iter().any(Relay::is_community);
        (self.own_key().is_some() && !is_at_relay).then_some(Notify::StartedSignaler)
    }

    /// Resends the relays and their revocations after a transport restart.
    pub(crate) fn resync(&self) -> Vec<Notify> {
        if !self.has_carriers() {
            return Vec::new();
        }
        vec![Notify::Transport, Notify::Carriers]
    }

    /// Adds the owner's relays, unless it already has a carrier. Not persisted: a restart reverts
    /// to the configured relays.
    pub(crate) fn add(&mut self, relays: RelayList) -> Vec<Notify> {
        if self.configured.iter().any(Relay::is_carrier) {
            return Vec::new();
        }
        // The owner's signalling relays come first, since the list holds only four.
        self.configured = List::truncated(self.configured.iter().cloned().chain(relays));
        vec![Notify::Publisher, Notify::Transport]
    }

    /// Applies the owner's verified record.
    pub(crate) fn learn(&mut self, stamp: Stamp, capabilities: &Capabilities) -> Vec<Notify> {
        let (relays, key) = (capabilities.relays.clone(), capabilities.nostr);
        self.change(|it| it.published = Some(Published { stamp, relays, key }))
    }

    /// Sets a member's added relays. The caller checks that it may add them.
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
            // The signaler disconnects if it is not needed any more.
            notify.extend([Notify::Signaler, Notify::Publisher]);
        }
        notify
    }

    /// Whether `key` may call on behalf of the member that published `own`. In a community, the
    /// owner's key signs for all members.
    pub(crate) fn speaks_for(&self, key: NostrKey, own: Option<NostrKey>) -> bool {
        own.is_some_and(|own| own == key || self.owners_key() == Some(key))
    }

    /// Returns whether a member's call is new. Relays may deliver calls late or more than once.
    pub(crate) fn take_call(&mut self, peer: NodeId, attempt: Attempt) -> bool {
        let is_new = self.calls.get(&peer).is_none_or(|last| *last < attempt);
        if is_new {
            self.calls.insert(peer, attempt);
        }
        is_new
    }

    pub(crate) fn forget(&mut self, peer: NodeId) -> Vec<Notify> {
        self.calls.remove(&peer);
        self.set_added(peer, false, List::new())
    }

    /// Forgets the calls of evicted members.
    pub(crate) fn keep_calls_of(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.calls.retain(|peer, _| is_member(*peer));
    }
}

/// Deduplicates relays by URL and truncates the list.
fn distinct<'a>(relays: impl Iterator<Item = &'a Relay>) -> RelayList {
    let mut known = BTreeSet::new();
    List::truncated(relays.filter(|relay| known.insert(&relay.url)).cloned())
}

/// Maximum number of controllers whose relays are stored. A network uses only four relays.
const ADDED_MAX: usize = 16;

/// Whether a failed dial suggests that the peer's addresses are out of date.
pub(crate) const fn may_have_moved(why: &DialError) -> bool {
    match why {
        DialError::NoAddress | DialError::TimedOut | DialError::WrongPeer => true,
        DialError::Refused
        | DialError::Closed
        | DialError::PeerOutdated
        | DialError::PeerNewer
        | DialError::Denied(_)
        | DialError::NotAdmitted(_) => false,
    }
}
