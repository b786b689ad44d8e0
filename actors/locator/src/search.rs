//! Searches the local network for lost members.

use kernel::{Deadline, Outbox};
use messages::lan::{Addrs, MemberLocation};
use messages::ports::lan::Command;
use messages::{Message, Micros, Mono, NetworkId, NodeId, roster};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Search {
    mode: Mode,
    addrs: Addrs,
    /// Each network's members in roster order, with the time at which each connected.
    networks: BTreeMap<NetworkId, Vec<(NodeId, Option<Mono>)>>,
    /// The peers that the driver is listening for; `None` if unknown.
    listened: Option<Vec<NodeId>>,
    /// When each of those peers' last beacon arrived.
    heard: BTreeMap<NodeId, Mono>,
    next: Option<Mono>,
    last: Option<Mono>,
    /// Beacons since the last change.
    repeats: u32,
    pub(crate) beacons: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Mode {
    #[default]
    Off,
    /// The setting is unset. Listening by default lets one computer's search reconnect all members.
    Listening,
    On,
}

impl Search {
    pub(crate) fn set(&mut self, now: Mono, setting: Option<bool>) {
        let mode = match setting {
            Some(true) => Mode::On,
            Some(false) => Mode::Off,
            None => Mode::Listening,
        };
        if std::mem::replace(&mut self.mode, mode) != mode {
            self.begin_again(now);
        }
    }

    /// Returns whether this node has moved or has lost a member.
    pub(crate) fn follow(
        &mut self,
        now: Mono,
        network: NetworkId,
        addrs: Addrs,
        members: &[MemberLocation],
    ) -> bool {
        let before = BTreeMap::from_iter(self.networks.remove(&network).unwrap_or_default());
        // A member that connects only to reject this node does not reset the backoff.
        let has_lasted = |since: &Option<Mono>| since.is_some_and(|at| at + LASTING <= now);
        let is_lost =
            |it: &MemberLocation| !it.is_here && before.get(&it.node).is_none_or(has_lasted);
        let has_moved = !addrs.is_empty() && addrs != self.addrs;
        let has_changed = has_moved || members.iter().any(is_lost);
        let since = |node| before.get(&node).copied().flatten().unwrap_or(now);
        let members = members
            .iter()
            .map(|it| (it.node, it.is_here.then(|| since(it.node))));
        self.networks.insert(network, members.collect());
        if has_moved {
            self.addrs = addrs;
        }
        if has_changed {
            self.begin_again(now);
        }
        has_changed
    }

    fn begin_again(&mut self, now: Mono) {
        let earliest = self.last.map_or(now, |last| now.max(last + BACKOFF_MIN));
        (self.next, self.repeats) = (Some(earliest), 0);
    }

    /// Up to `SOUGHT_MAX` connected or disconnected members, depending on `are_here`.
    fn members(&self, are_here: bool) -> Vec<NodeId> {
        let mut known = BTreeSet::new();
        let all = self.networks.values().flatten();
        let such = all.filter(|(node, since)| since.is_some() == are_here && known.insert(*node));
        such.map(|(node, _)| *node).take(SOUGHT_MAX).collect()
    }

    pub(crate) fn lost(&self) -> usize {
        self.members(false).len()
    }

    /// A node that listens only on loopback has no local network.
    fn mode(&self) -> Mode {
        let is_on_lan = self
            .addrs
            .iter()
            .any(|it| it.is_ipv4() && !it.ip().is_loopback());
        if is_on_lan { self.mode } else { Mode::Off }
    }

    pub(crate) fn on_heard(
        &mut self,
        now: Mono,
        (peer, addr): (NodeId, SocketAddr),
        is_answer: bool,
        out: &mut Outbox,
    ) {
        let is_repeated = self
            .heard
            .get(&peer)
            .is_some_and(|at| now < *at + HEARD_PAUSE);
        if is_repeated || !self.listened.iter().flatten().any(|it| *it == peer) {
            return;
        }
        kernel::sometimes!(true, "locator: a member is heard on the local network");
        self.heard.insert(peer, now);
        for (network, members) in &self.networks {
            if members.iter().any(|(node, _)| *node == peer) {
                out.tell(Message::Roster(
                    *network,
                    roster::Input::Seek {
                        peer,
                        at: Some(addr),
                    },
                ));
            }
        }
        // Answer too: this node may hold a dead session with the peer, or a firewall may block its
        // dial.
        if !is_answer && self.mode() == Mode::On {
            self.send(vec![peer], true, out);
        }
    }

    fn send(&mut self, to: Vec<NodeId>, is_answer: bool, out: &mut Outbox) {
        self.beacons += 1;
        let addrs = self.addrs.clone();
        out.tell(Message::Lan(Command::Beacon {
            to,
            addrs,
            is_answer,
        }));
    }

    pub(crate) fn forget_driver(&mut self) {
        self.listened = None;
    }

    pub(crate) fn advance(&mut self, now: Mono, out: &mut Outbox) {
        let (mode, lost) = (self.mode(), self.members(false));
        let mut listened = match mode {
            Mode::Off => Vec::new(),
            Mode::Listening => lost.clone(),
            Mode::On => [lost.clone(), self.members(true)].concat(),
        };
        listened.sort_unstable();
        listened.dedup();
        if self.listened.as_ref() != Some(&listened) {
            self.heard.retain(|node, _| listened.contains(node));
            self.listened = Some(listened.clone());
            out.tell(Message::Lan(Command::Listen(listened)));
        }
        if mode != Mode::On || lost.is_empty() {
            self.next = None;
            return;
        }
        let later = now + BACKOFF_MIN.doubled(self.repeats, BACKOFF_MAX);
        if *self.next.get_or_insert(later) <= now {
            self.send(lost, false, out);
            (self.last, self.next) = (Some(now), Some(later));
            self.repeats = self.repeats.saturating_add(1);
        }
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        Deadline::at(self.next, "look for lost members")
    }

    pub(crate) fn phase(&self) -> &'static str {
        match self.mode() {
            Mode::Off => "off",
            Mode::On if self.next.is_some() => "searching",
            Mode::On | Mode::Listening => "listening",
        }
    }

    pub(crate) fn invariants(&self) {
        assert!(
            self.heard.len() <= 2 * SOUGHT_MAX,
            "too many beacons are remembered"
        );
    }
}

/// More computers than a home or lab network has. A full beacon takes eight packets.
const SOUGHT_MAX: usize = 64;
const BACKOFF_MIN: Micros = Micros::from_secs(1);
/// A listen-only member is found within this time after it starts.
const BACKOFF_MAX: Micros = Micros::from_secs(30);
/// Slightly below the shortest beacon interval, so that no legitimate beacon is dropped.
const HEARD_PAUSE: Micros = Micros::from_millis(900);
/// Longer than a handshake, so a rejected connection never lasts this long.
const LASTING: Micros = Micros::from_secs(10);
