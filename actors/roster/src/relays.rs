//! The relays of the network: those that carry packets, and those of Nostr, through which members
//! call each other. The owner names both kinds: in the ticket, and in its own record for members
//! that joined before.

use messages::limits::RELAYS_MAX;
use messages::ports::transport::DialError;
use messages::roster::Seed;
use messages::{Attempt, Capabilities, List, NodeId, NostrKey, Relay, Stamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub(crate) type RelayList = List<Relay, RELAYS_MAX>;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Relays {
    is_owner: bool,
    nostr: Option<NostrKey>,
    /// The relays of the owner's configuration, or of a member's ticket.
    configured: RelayList,
    /// When this node's ticket was made.
    configured_at: Stamp,
    /// `None` until the owner's record is known.
    published: Option<Published>,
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
            is_owner: seed.me == seed.owner,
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

    /// The relays that carry packets between members that do not reach each other.
    pub(crate) fn carriers(&self) -> RelayList {
        let carries = |relay: &&Relay| relay.is_sound() && !relay.is_nostr();
        List::truncated(self.named().iter().filter(carries).cloned())
    }

    pub(crate) fn has_carriers(&self) -> bool {
        self.named().iter().any(|relay| !relay.is_nostr())
    }

    /// The relays that this node names in its own record: only the owner names any.
    pub(crate) fn own(&self) -> RelayList {
        if self.is_owner {
            return self.configured.clone();
        }
        List::new()
    }

    /// The network's relays of Nostr. The owner's record names them, and no ticket does: a node
    /// that joins is in nobody's record yet.
    pub(crate) fn nostr(&self) -> RelayList {
        let published = self.published.as_ref().filter(|_| !self.is_owner);
        let relays = published.map_or(&self.configured, |published| &published.relays);
        let is_for_calls = |relay: &&Relay| relay.is_sound() && relay.is_nostr();
        List::truncated(relays.iter().filter(is_for_calls).cloned())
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
        if self.has_carriers() {
            return Vec::new();
        }
        // The owner's relays for calls come first: there are four places.
        self.configured = List::truncated(self.configured.iter().cloned().chain(relays));
        vec![Notify::Publisher, Notify::Transport]
    }

    /// Takes the owner's verified record.
    pub(crate) fn learn(&mut self, stamp: Stamp, capabilities: &Capabilities) -> Vec<Notify> {
        let (carriers, nostr) = (self.carriers(), (self.nostr(), self.owners_key()));
        let (relays, key) = (capabilities.relays.clone(), capabilities.nostr);
        self.published = Some(Published { stamp, relays, key });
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

    pub(crate) fn forget(&mut self, peer: NodeId) {
        self.calls.remove(&peer);
    }
}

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
