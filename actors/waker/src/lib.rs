//! Waker: wakes sleeping computers that serve a requested model.
//!
//! # Role
//! Tracks which members can be woken, and wakes them while a request waits. It also publishes this
//! computer's network cards, so that members can wake it or ask it to wake others. There is one per
//! node. The router decides whether a request needs a sleeping computer.
//!
//! # Inputs
//! `waker::Input`: members from the observer, the owner's wake setting from the lender, network
//! cards from the driver, and wake requests from the router and sessions. `Down` for all of these
//! except sessions, and for the catalog publishers.
//!
//! # Output
//! To the router: the wakeable members and which are overdue, so that it wakes the others. To the
//! observer: the offline ones. To the publishers: the cards.
//!
//! Each round of a wake sends a magic packet on every LAN shared with the sleeper and tells the
//! roster to dial it. For a local request, it also asks two connected members on the sleeper's LAN.
//!
//! | input                     | a member that is | becomes         |
//! |---------------------------|------------------|-----------------|
//! | Wanted, Asked             | asleep           | waking          |
//! | Network: it is connected  | any              | not listed      |
//! | the wake's time is over   | waking           | asleep          |
//! | the same, a second time   | waking           | did not wake    |
//! | the 30th wake in an hour  | waking           | woken too often |
//! | the hour is over          | woken too often  | asleep          |
//! | Network: no neighbour     | asleep           | out of reach    |
//!
//! # Invariants
//! Only the MAC address comes from the sleeper's record: packets go only to this computer's own
//! subnets. A member is woken only if the local copy of its record allows it, regardless of who
//! asks. This computer publishes its MAC address only while the owner has waking enabled.
//!
//! # Failure
//! The waker itself does not fail. Lost packets and requests are resent in the next round.
//!
//! # After restart
//! It requests the members and the wake setting again. Pending requests start new wakes, and
//! members that failed to wake are offered again.

mod sleepers;
#[cfg(test)]
mod tests;

use kernel::{Deadline, Failure, Machine, Outbox, Signal, View};
use messages::lan::{Addrs, Card, Cards, Places};
use messages::observer::{self, Fact, FactKey};
use messages::ports::lan;
use messages::waker::{Input, Sleeper, SleeperFact};
use messages::{
    Address, Follower, List, Message, Micros, Mono, NetworkId, Now, catalog_publisher, lender,
    router,
};
use serde::{Deserialize, Serialize};
use sleepers::Sleepers;
use std::collections::BTreeMap;

/// Wakes sleeping computers. See the crate documentation.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Waker {
    sleepers: Sleepers,
    /// `None` until the lender has reported.
    is_wakeable: Option<bool>,
    addrs: Addrs,
    /// `None` until the driver has reported.
    cards: Option<Cards>,
    /// When to reread the cards. A new LAN router may not change any local address.
    read_at: Option<Mono>,
    /// The last value sent to each actor, or `None` if it must be resent.
    published: BTreeMap<NetworkId, Option<Cards>>,
    offered: Option<Vec<Sleeper>>,
    shown: Option<Vec<SleeperFact>>,
}

impl Waker {
    fn on_network(&mut self, now: Mono, network: NetworkId, places: Places, out: &mut Outbox) {
        if !places.addrs.is_empty() {
            if self.addrs != places.addrs {
                self.addrs = places.addrs;
                self.read_cards(now, out);
            }
            self.published.entry(network).or_insert_with(|| {
                out.watch(Address::Publisher(network));
                None
            });
        }
        self.sleepers.follow(network, places.members);
    }

    fn read_cards(&mut self, now: Mono, out: &mut Outbox) {
        if !self.addrs.is_empty() {
            out.tell(Message::Lan(lan::Command::Cards(self.addrs.clone())));
            self.read_at = Some(now + READ_AGAIN);
        }
    }

    fn on_cards(&mut self, cards: &Cards) {
        let known = self.cards.take().unwrap_or_default();
        // The OS forgets the LAN router's address when there is no traffic to it.
        let router_of = |card: &Card| known.iter().find(|it| it.subnet == card.subnet)?.router;
        let cards = cards.iter().map(|card| Card {
            router: card.router.or_else(|| router_of(card)),
            ..*card
        });
        self.cards = Some(List::truncated(cards));
    }

    /// Runs at the end of every step: sends due wake rounds and publishes changes.
    fn settle(&mut self, now: Mono, out: &mut Outbox) {
        let own = self.cards.clone().unwrap_or_default();
        self.sleepers.advance(now, &own, out);
        let offered = self.sleepers.offered(&own);
        if self.offered.as_ref() != Some(&offered) {
            self.offered = Some(offered.clone());
            out.tell(Message::Router(router::Input::Sleepers(offered)));
        }
        let shown = self.sleepers.facts(&own);
        if self.shown.as_ref() != Some(&shown) {
            self.shown = Some(shown.clone());
            let fact = Box::new(Fact::Sleepers(shown));
            out.tell(Message::Observer(observer::Input::Fact(
                FactKey::Sleepers,
                fact,
            )));
        }
        // Keep the last incarnation's record until both the cards and the setting are known.
        let cards = match (&self.cards, self.is_wakeable) {
            (Some(cards), Some(true)) => cards.clone(),
            (Some(cards), Some(false)) => Card::without_macs(cards),
            (None, _) | (_, None) => return,
        };
        for (network, published) in &mut self.published {
            if published.replace(cards.clone()).as_ref() != Some(&cards) {
                let input = catalog_publisher::Input::Cards(cards.clone());
                out.tell(Message::Publisher(*network, input));
            }
        }
    }
}

impl Machine for Waker {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        let (now, is_own) = (now.mono, matches!(input, Input::Wanted(..)));
        match input {
            Input::Network(network, places) => self.on_network(now, network, *places, out),
            Input::Wakeable(is_on) => self.is_wakeable = Some(is_on),
            Input::Cards(cards) => self.on_cards(&cards),
            Input::Wanted(network, node) | Input::Asked(network, node) => {
                let own = self.cards.as_deref().unwrap_or_default();
                // Each waiting request repeats this input twice a second.
                if !self.sleepers.want(now, (network, node), is_own, own) {
                    return Ok(());
                }
            }
        }
        self.settle(now, out);
        Ok(())
    }

    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure> {
        if let Signal::Started(_) = signal {
            WATCHED
                .into_iter()
                .for_each(|who| self.follow(now, who, out));
        }
        self.settle(now.mono, out);
        Ok(())
    }

    fn follows(&self, who: Address) -> bool {
        WATCHED.contains(&who) || matches!(who, Address::Publisher(_))
    }

    fn resync(&mut self, now: Now, who: Address, out: &mut Outbox) {
        if let Address::Publisher(network) = who {
            self.published.insert(network, None);
        } else if who == Address::Observer {
            out.tell(Message::Observer(observer::Input::Follow(Follower::Waker)));
            self.shown = None;
        } else if who == Address::Lender {
            out.tell(Message::Lender(lender::Input::AttachWaker));
        } else if who == Address::Router {
            self.offered = None;
        } else {
            self.read_cards(now.mono, out);
        }
    }

    fn deadline(&self) -> Option<Deadline> {
        Deadline::earliest([
            self.sleepers.deadline(),
            Deadline::at(self.read_at, "read the network cards"),
        ])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        let now = now.mono;
        if self.read_at.take_if(|at| *at <= now).is_some() {
            self.read_cards(now, out);
        }
        self.settle(now, out);
        Ok(())
    }

    fn view(&self) -> View {
        let (waking, offered) = (self.sleepers.waking(), self.offered.as_ref());
        View {
            phase: if waking > 0 { "waking" } else { "idle" },
            facts: vec![
                ("wakeable", offered.map_or(0, Vec::len).to_string()),
                ("waking", waking.to_string()),
                (
                    "cards",
                    self.cards.as_ref().map_or(0, |it| it.len()).to_string(),
                ),
            ],
        }
    }

    fn invariants(&self) {
        self.sleepers.invariants();
    }
}

const WATCHED: [Address; 4] = [
    Address::Lan,
    Address::Lender,
    Address::Router,
    Address::Observer,
];
/// A computer rarely sleeps within a minute of its LAN router changing.
const READ_AGAIN: Micros = Micros::from_secs(60);
