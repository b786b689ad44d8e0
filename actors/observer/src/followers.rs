//! Notifies subscribed actors of changes in each network.

use kernel::{Deadline, Outbox, ReturnReason, Watched};
use messages::observer::{ChildState, Fact, FactKey};
use messages::{
    Address, Follower, Message, Mono, NetworkId, NetworkView, Sharing, Standing, gossip_store,
};
use serde::{Deserialize, Serialize};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

type Facts = BTreeMap<FactKey, Fact>;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Followers {
    followers: BTreeSet<Follower>,
    /// The networks whose rosters have started. A running node never leaves a network.
    all: BTreeSet<NetworkId>,
    /// The networks whose gossip stores are being observed. Empty until there is a follower.
    networks: BTreeMap<NetworkId, Network>,
    /// Followers and gossip stores to retry after a full mailbox.
    watched: Watched,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Network {
    sharing: Option<Sharing>,
    /// The value in the last view. Many roster updates leave it unchanged.
    standing: Option<Standing>,
}

impl Followers {
    pub(crate) fn add(&mut self, who: Follower, facts: &Facts, out: &mut Outbox) {
        self.followers.insert(who);
        for key in facts.keys() {
            if let FactKey::Members(network) = key {
                self.publish(*network, Some(who), facts, out);
            }
        }
    }

    pub(crate) fn remove(&mut self, who: Follower) {
        self.followers.remove(&who);
    }

    pub(crate) fn on_fact(&mut self, key: FactKey, facts: &Facts, out: &mut Outbox) {
        if self.followers.is_empty() {
            return;
        }
        if let FactKey::Members(network) = key {
            self.publish(network, None, facts, out);
        } else if let FactKey::Network(network) = key
            && standing(network, facts) != self.networks.get(&network).and_then(|it| it.standing)
        {
            self.publish(network, None, facts, out);
        }
    }

    pub(crate) fn on_sharing(
        &mut self,
        network: NetworkId,
        sharing: Sharing,
        facts: &Facts,
        out: &mut Outbox,
    ) {
        let known = self.networks.entry(network).or_default();
        if known.sharing.replace(sharing) != Some(sharing) {
            self.publish(network, None, facts, out);
        }
    }

    /// Resubscribes to a restarted gossip store, which has lost the subscription.
    pub(crate) fn on_supervised(&mut self, who: Address, state: &ChildState, out: &mut Outbox) {
        if let Address::Roster(network) = who {
            self.all.insert(network);
        } else if let (Address::GossipStore(network), ChildState::Running { .. }) = (who, state)
            && self.networks.contains_key(&network)
        {
            observe(network, out);
        }
    }

    pub(crate) fn on_returned(&mut self, now: Mono, who: Address, why: ReturnReason) {
        if self.follower_at(who).is_some() || matches!(who, Address::GossipStore(_)) {
            self.watched.on_returned(now, who, why);
        }
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        self.watched.deadline()
    }

    pub(crate) fn on_deadline(&mut self, now: Mono, facts: &Facts, out: &mut Outbox) {
        for who in self.watched.take_due(now) {
            if let Address::GossipStore(network) = who {
                observe(network, out);
            } else if let Some(follower) = self.follower_at(who) {
                self.add(follower, facts, out);
            }
        }
    }

    fn follower_at(&self, who: Address) -> Option<Follower> {
        self.followers
            .iter()
            .copied()
            .find(|it| it.address() == who)
    }

    /// Sends a network's view, if complete, to one follower or to all.
    fn publish(&mut self, id: NetworkId, only: Option<Follower>, facts: &Facts, out: &mut Outbox) {
        let network = match self.networks.entry(id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => {
                observe(id, out);
                place.insert(Network::default())
            }
        };
        network.standing = standing(id, facts);
        let members = facts.get(&FactKey::Members(id));
        let (Some(Fact::Members(members)), Some(standing), Some(sharing)) =
            (members, network.standing, network.sharing)
        else {
            return;
        };
        let is_meant = |who: &&Follower| only.is_none_or(|only| only == **who);
        for who in self.followers.iter().filter(is_meant) {
            out.tell(who.message(NetworkView {
                id,
                all: self.all.iter().copied().collect(),
                members: members.clone(),
                standing,
                sharing,
            }));
        }
    }
}

fn observe(network: NetworkId, out: &mut Outbox) {
    out.tell(Message::GossipStore(network, gossip_store::Input::Observe));
}

fn standing(id: NetworkId, facts: &Facts) -> Option<Standing> {
    let (Fact::Network(network), Fact::Members(members)) = (
        facts.get(&FactKey::Network(id))?,
        facts.get(&FactKey::Members(id))?,
    ) else {
        return None;
    };
    Some(Standing {
        is_own: (members.members.first()).is_some_and(|me| me.node == network.owner),
        is_labelled: !network.label.is_empty(),
        is_refused: network.refused.is_some() && !network.is_duplicate,
        has_sessions: network.active > 0,
    })
}
