//! Locator: helps members find each other without a relay.
//!
//! # Role
//! Searches the local network for lost members (`search.rs`), and learns this node's public address
//! from a STUN server (`public_address.rs`). There is one per node. Dialling is the roster's job.
//!
//! # Inputs
//! `locator::Input`: members, local addresses and STUN servers from the observer; the
//! `local-search` setting from the lender; beacons and probe results from the driver. `Down` of
//! these three and of the transport.
//!
//! # Output
//! To the driver: the peers to listen for, beacons and probes. To the rosters: members' addresses.
//! To the transport: the public address. To the observer: the NAT's port mapping behaviour.
//!
//! | input                     | search on      | not set        | search off |
//! |---------------------------|----------------|----------------|------------|
//! | a member is lost          | listen, beacon | listen         | ·          |
//! | own addresses change      | beacon         | ·              | ·          |
//! | beacon from a lost member | dial, reply    | dial           | ·          |
//! | reply from a lost member  | dial           | dial           | ·          |
//! | no member is lost         | ·              | stop listening | ·          |
//!
//! # Invariants
//! No beacon is sent unless the search is on, and no probe unless a network has a STUN server.
//! Beacons back off exponentially from 1 s to 30 s. At most one beacon per member is handled each
//! second.
//!
//! # Failure
//! The locator itself never fails. Lost beacons and probes are retried.
//!
//! # After restart
//! It requests the members and the setting again. The transport keeps the public address meanwhile.

mod public_address;
mod search;
#[cfg(test)]
mod tests;

use kernel::{Deadline, Failure, Machine, Outbox, Signal, View};
use messages::lan::Places;
use messages::locator::Input;
use messages::{Address, Follower, Message, Mono, NetworkId, Now, lender, observer};
use public_address::PublicAddress;
use search::Search;
use serde::{Deserialize, Serialize};

/// Discovers members' addresses. See the crate documentation.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Locator {
    search: Search,
    outside: PublicAddress,
}

impl Locator {
    fn on_network(&mut self, now: Mono, network: NetworkId, places: Places) {
        let has_changed = self
            .search
            .follow(now, network, places.addrs, &places.members);
        self.outside.follow(now, network, places.stun, has_changed);
    }

    /// Runs after every step: sends due beacons and probes.
    fn settle(&mut self, now: Mono, out: &mut Outbox) {
        self.search.advance(now, out);
        self.outside.advance(now, self.search.lost() > 0, out);
    }
}

impl Machine for Locator {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        let now = now.mono;
        match input {
            Input::Network(network, places) => self.on_network(now, network, *places),
            Input::Search(setting) => self.search.set(now, setting),
            Input::Heard {
                peer,
                addr,
                is_answer,
            } => {
                self.search.on_heard(now, (peer, addr), is_answer, out);
            }
            Input::Probed(mapping) => self.outside.on_probed(now, mapping, out),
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
        WATCHED.contains(&who)
    }

    fn resync(&mut self, _now: Now, who: Address, out: &mut Outbox) {
        if who == Address::Observer {
            out.tell(Message::Observer(observer::Input::Follow(
                Follower::Locator,
            )));
            self.outside.tell_observer(out);
        } else if who == Address::Lender {
            out.tell(Message::Lender(lender::Input::AttachLocator));
        } else if who == Address::Transport {
            self.outside.tell_transport(out);
        } else {
            self.search.forget_driver();
        }
    }

    fn deadline(&self) -> Option<Deadline> {
        Deadline::earliest([self.search.deadline(), self.outside.deadline()])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        self.settle(now.mono, out);
        Ok(())
    }

    fn view(&self) -> View {
        View {
            phase: self.search.phase(),
            facts: vec![
                ("lost", self.search.lost().to_string()),
                ("beacons", self.search.beacons.to_string()),
                ("public address", self.outside.describe()),
            ],
        }
    }

    fn invariants(&self) {
        self.search.invariants();
    }
}

const WATCHED: [Address; 4] = [
    Address::Lan,
    Address::Lender,
    Address::Transport,
    Address::Observer,
];
