//! Simulated LANs: one for the nodes behind each NAT, and one for all public nodes.

use super::World;
use crate::event::{Driven, NodeIndex, Occurrence, Time};
use messages::lan::{Card, Mac};
use messages::ports::lan::Command;
use messages::{Address, List, Message, NodeId, locator, waker};

/// Broadcast latency.
const BROADCAST_US: Time = 300;
/// The delay from a magic packet until the computer resumes.
const RESUME_US: Time = 3_000_000;

impl World {
    pub(super) fn drive_lan(&mut self, node: NodeIndex, command: Command) {
        match command {
            Command::Cards(_) => {
                let cards = waker::Input::Cards(List::truncated([self.card(node)]));
                self.lan_tells(node, 0, Message::Waker(cards));
            }
            Command::Wake(subnet, mac) if self.card(node).subnet == subnet => {
                let hears = |it: &NodeIndex| self.card(*it).mac == Some(mac);
                let sleeper = self.on_lan_of(node).into_iter().find(hears);
                let asleep = sleeper.filter(|it| self.nodes[*it].clock.asleep_since().is_some());
                if let Some(sleeper) = asleep {
                    self.resuming
                        .entry(sleeper)
                        .or_insert(self.time + RESUME_US);
                }
            }
            Command::Wake(..) => {}
            Command::Listen(peers) => self.with_drivers(node, |it, _, _| it.listens_to = peers),
            Command::Beacon { to, is_answer, .. } => self.beacon(node, &to, is_answer),
            Command::Probe(_) => {
                let probed = locator::Input::Probed(self.network.mapping(self.time, node));
                let round_trip = 2 * self.plan.net.path.latency.base.0;
                self.lan_tells(node, round_trip, Message::Locator(probed));
            }
        }
    }

    fn beacon(&mut self, node: NodeIndex, to: &[NodeId], is_answer: bool) {
        let (peer, addr) = (self.nodes[node].me, self.network.address(node));
        for other in self.on_lan_of(node) {
            let there = &self.nodes[other];
            let listens = there
                .boot
                .as_ref()
                .is_some_and(|it| it.drivers.listens_to.contains(&peer));
            if listens && there.frozen.is_none() && to.contains(&there.me) {
                let heard = locator::Input::Heard {
                    peer,
                    addr,
                    is_answer,
                };
                self.lan_tells(other, BROADCAST_US, Message::Locator(heard));
            }
        }
    }

    /// The other nodes in a node's broadcast domain.
    fn on_lan_of(&self, node: NodeIndex) -> Vec<NodeIndex> {
        let (all, lan) = (0..self.nodes.len(), self.network.lan_of(node));
        let near = all.filter(|it| *it != node && self.network.lan_of(*it) == lan);
        near.filter(|it| !self.network.is_cut(node, *it)).collect()
    }

    pub(crate) fn card(&self, node: NodeIndex) -> Card {
        let (subnet, router) = self.network.lan_of(node);
        let mac = self.nodes[node].me.0.first_chunk().copied().map(Mac);
        Card {
            subnet,
            router: Some(router),
            mac,
        }
    }

    fn lan_tells(&mut self, node: NodeIndex, after: Time, message: Message) {
        let told = Driven::Tells(Address::Lan, Box::new(message));
        self.schedule(self.time + after, node, Occurrence::Driven(told));
    }
}
