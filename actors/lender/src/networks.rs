//! Gets the members from the observer for limits and keys, and publishes usage counts.

use kernel::{Deadline, Outbox};
use lending::Lending;
use messages::{Address, Follower, Message, Micros, Mono, gossip_store, observer};
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Networks {
    is_following: bool,
    /// The earliest time for the next publication.
    quiet_until: Mono,
    publish_at: Option<Mono>,
    /// Whether the node is stopping, so that a count may not outlive a pause.
    pub(crate) is_stopping: bool,
}

impl Networks {
    /// Runs after every step. Sends nothing unless the node has a cap or individual limits, or a
    /// network has limits or keys.
    pub(crate) fn advance(&mut self, now: Mono, lending: &mut Lending, out: &mut Outbox) {
        let has_rules = lending.rules.at_once.is_some() || !lending.rules.persons.is_empty();
        let needs_members = has_rules || lending.network_wide.has_limits();
        if !self.is_following && needs_members {
            self.is_following = true;
            out.watch(Address::Observer);
            subscribe(out);
        }
        if self.is_stopping {
            self.quiet_until = now;
        }
        self.publish_at = (lending.network_wide.is_changed()).then_some(self.quiet_until);
        if self.publish_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        for (network, facts) in lending.network_wide.take_facts(lending.ledger.day()) {
            self.quiet_until = now + PUBLISH_PAUSE;
            let input = gossip_store::Input::Publish(facts);
            out.tell(Message::GossipStore(network, input));
        }
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        Deadline::at(self.publish_at, "publish the counts")
    }
}

pub(crate) fn subscribe(out: &mut Outbox) {
    out.tell(Message::Observer(observer::Input::Follow(Follower::Lender)));
}

/// Each publication costs every member a write. Other computers lag by about this much.
const PUBLISH_PAUSE: Micros = Micros::from_secs(2);
