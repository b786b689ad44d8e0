//! Forwards the network's standby setting to the router.

use kernel::{Deadline, Exit, Outbox, ReturnReason, Watched};
use messages::router::Input;
use messages::{Address, Message, Mono, NetworkId};
use serde::{Deserialize, Serialize};

/// Sends nothing and does not watch the router until the setting is set.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct RouterFeed {
    /// The last value sent to the router. `None` after a restart or a returned message.
    told: Option<bool>,
    /// When to retry a router that was absent or had a full mailbox.
    watched: Watched,
}

impl RouterFeed {
    pub(crate) fn advance(
        &mut self,
        now: Mono,
        (network, setting): (NetworkId, Option<bool>),
        out: &mut Outbox,
    ) {
        self.watched.take_due(now);
        if let Some(is_on) = setting.filter(|_| self.watched.is_empty() && self.told != setting) {
            self.told = setting;
            out.watch(Address::Router);
            out.tell(Message::Router(Input::Standby(network, is_on)));
        }
    }

    pub(crate) fn on_down(&mut self, now: Mono, why: &Exit) {
        self.told = None;
        self.watched.on_down(now, Address::Router, why);
    }

    pub(crate) fn on_returned(&mut self, now: Mono, why: ReturnReason) {
        if self.watched.on_returned(now, Address::Router, why) {
            self.told = None;
        }
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        self.watched.deadline()
    }
}
