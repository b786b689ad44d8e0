//! Sends the lending terms to subscribers on each change and after they restart.

use kernel::Outbox;
use messages::access::{self, NamedKeys};
use messages::lending::Rules;
use messages::ports::gateway;
use messages::ports::lending_store::{self, Terms};
use messages::ports::transport;
use messages::{Address, Hold, Message, catalog_publisher, locator, router, stage_host, waker};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Subscribers {
    /// `None` until the first load finishes.
    terms: Option<Terms>,
    hold: Option<Hold>,
    /// All off until the rules are loaded.
    switches: Switches,
    /// `None` until the rules are loaded. Access keeps its current keys meanwhile.
    keys: Option<(NamedKeys, Option<bool>)>,
    /// The publishers, the stage host, access, waker, locator and placer. Each
    /// attaches when it starts. The router is added when lending is first suspended.
    attached: BTreeSet<Address>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Switches {
    at_once: Option<u32>,
    wake: bool,
    local_search: Option<bool>,
}

impl Default for Switches {
    fn default() -> Self {
        Self {
            at_once: None,
            wake: false,
            local_search: Some(false),
        }
    }
}

pub(crate) const DRIVERS: [Address; 3] =
    [Address::Gateway, Address::Transport, Address::LendingStore];

impl Subscribers {
    pub(crate) fn attach(&mut self, who: Address, out: &mut Outbox) {
        self.attached.insert(who);
        self.tell(who, out);
    }

    /// Call before the first `set_terms`, which notifies all subscribers.
    pub(crate) fn set_switches(&mut self, rules: &Rules, can_lend: bool, out: &mut Outbox) {
        let Rules {
            at_once,
            wake,
            local_search,
            ..
        } = *rules;
        let wake = wake && can_lend;
        let switches = Switches {
            at_once,
            wake,
            local_search,
        };
        let before = std::mem::replace(&mut self.switches, switches);
        let has_news = |who: &&Address| {
            matches!(who, Address::Publisher(_)) && before.at_once != at_once
                || matches!(who, Address::Waker | Address::Placer) && before.wake != wake
                || **who == Address::Locator && before.local_search != local_search
        };
        let attached = self.attached.iter();
        attached
            .filter(has_news)
            .for_each(|who| self.tell(*who, out));
    }

    /// `why` is the reason to report if lending is suspended.
    pub(crate) fn set_terms(&mut self, terms: Terms, why: Hold, out: &mut Outbox) {
        let hold = terms.is_held.then_some(why);
        let before = (
            self.terms.replace(terms),
            std::mem::replace(&mut self.hold, hold),
        );
        if terms.is_held && self.attached.insert(Address::Router) {
            out.watch(Address::Router);
        }
        if before != (Some(terms), hold) {
            let attached = self.attached.iter().copied();
            for who in attached.chain([Address::Transport, Address::LendingStore]) {
                self.tell(who, out);
            }
        }
    }

    pub(crate) fn set_keys(&mut self, lending: &lending::Lending, out: &mut Outbox) {
        let keys = (lending.named_keys(), lending.rules.proxy_keys);
        if self.keys.as_ref() != Some(&keys) {
            if self.keys.replace(keys).is_none() {
                self.tell(Address::Gateway, out);
            }
            if self.attached.contains(&Address::Access) {
                self.tell(Address::Access, out);
            }
        }
    }

    pub(crate) fn tell(&self, who: Address, out: &mut Outbox) {
        let message = if who == Address::Gateway {
            self.keys
                .as_ref()
                .map(|_| Message::Gateway(gateway::Command::LenderReady))
        } else if who == Address::Access {
            self.keys
                .clone()
                .map(|(keys, proxy_keys)| Message::Access(access::Input::Keys(keys, proxy_keys)))
        } else {
            self.terms.map(|terms| {
                if let Address::Publisher(network) = who {
                    let held = catalog_publisher::Input::Held(self.hold, self.switches.at_once);
                    Message::Publisher(network, held)
                } else if who == Address::Waker {
                    Message::Waker(waker::Input::Wakeable(self.switches.wake))
                } else if who == Address::Placer {
                    let (is_held, sleeps) = (terms.is_held, self.switches.wake);
                    Message::Placer(messages::placer::Input::Terms { is_held, sleeps })
                } else if who == Address::Locator {
                    Message::Locator(locator::Input::Search(self.switches.local_search))
                } else if who == Address::Transport {
                    Message::Transport(transport::Command::Held(terms.is_held))
                } else if who == Address::Router {
                    Message::Router(router::Input::Held(terms.is_held))
                } else if who == Address::StageHost {
                    Message::StageHost(stage_host::Input::Terms(terms))
                } else {
                    Message::LendingStore(lending_store::Command::Terms(terms))
                }
            })
        };
        if let Some(message) = message {
            out.tell(message);
        }
    }

    pub(crate) fn is_attached(&self, who: Address) -> bool {
        self.attached.contains(&who)
    }

    pub(crate) fn detach(&mut self, who: Address) {
        self.attached.remove(&who);
    }
}
