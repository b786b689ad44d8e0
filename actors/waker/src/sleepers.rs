//! Wakeable members and wakes in progress.

use kernel::{Deadline, Outbox};
use messages::lan::{Card, Mac, MemberLocation, Subnet};
use messages::ports::lan;
use messages::waker::{Prospect, Sleep, Sleeper, SleeperFact, WAKE_WAIT};
use messages::{Message, Micros, Mono, NetworkId, NodeId, peer_session, roster};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Sleepers {
    /// Members that publish network cards, by network.
    networks: BTreeMap<NetworkId, Vec<MemberLocation>>,
    wakes: BTreeMap<NodeId, Wake>,
    /// Consecutive failed wakes per member.
    failures: BTreeMap<NodeId, u32>,
    budgets: BTreeMap<NodeId, Budget>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Wake {
    network: NetworkId,
    next_round: Mono,
    until: Mono,
    /// When a local request last needed it. Only local requests ask other members, to prevent
    /// loops.
    wanted: Option<Mono>,
}

/// Rate limit for one member: wakes in the hour since the first one.
#[derive(Debug, Serialize, Deserialize)]
struct Budget {
    wakes: u32,
    until: Mono,
}

impl Sleepers {
    pub(crate) fn follow(&mut self, network: NetworkId, mut members: Vec<MemberLocation>) {
        members.retain(|it| !it.cards.is_empty());
        self.networks.insert(network, members);
        let networks = &self.networks;
        self.failures.retain(|node, _| {
            let mut its = networks
                .values()
                .flatten()
                .filter(|it| it.node == *node)
                .peekable();
            its.peek().is_some() && its.all(|it| !it.is_here)
        });
    }

    /// Records that a request needs a member. Returns true if this starts a wake.
    pub(crate) fn want(
        &mut self,
        now: Mono,
        (network, node): (NetworkId, NodeId),
        is_own: bool,
        own: &[Card],
    ) -> bool {
        let wanted = is_own.then_some(now);
        if let Some(wake) = self.wakes.get_mut(&node) {
            wake.wanted = wanted.or(wake.wanted);
            return false;
        }
        let may_wake = self.wakeable(network, node).is_some_and(|it| {
            // A member partitioned from an awake computer keeps requesting wakes for it.
            let can_help = || !it.is_here && packets(own, it).next().is_some();
            self.state(network, it, own) == Sleep::Asleep && (is_own || can_help())
        });
        if may_wake {
            let (wakes, until) = (0, now + HOUR);
            self.budgets
                .entry(node)
                .or_insert(Budget { wakes, until })
                .wakes += 1;
            let (next_round, until) = (now, now + WAKE_MAX);
            self.wakes.insert(
                node,
                Wake {
                    network,
                    next_round,
                    until,
                    wanted,
                },
            );
        }
        may_wake
    }

    /// Sends due rounds and ends finished wakes.
    pub(crate) fn advance(&mut self, now: Mono, own: &[Card], out: &mut Outbox) {
        self.budgets.retain(|_, budget| now < budget.until);
        let due = Vec::from_iter(self.wakes.extract_if(.., |_, wake| wake.next_round <= now));
        for (node, mut wake) in due {
            let Some(sleeper) = self.wakeable(wake.network, node) else {
                continue;
            };
            // A session stays up for a few seconds after its peer falls asleep.
            let is_first = wake.next_round + WAKE_MAX == wake.until;
            let is_wanted = wake.wanted.is_some_and(|at| now < at + ROUND);
            if sleeper.is_here && !is_first && (!is_wanted || wake.until <= now) {
                continue;
            }
            if wake.until <= now {
                kernel::sometimes!(true, "waker: a computer does not wake");
                *self.failures.entry(node).or_default() += 1;
                continue;
            }
            self.round(&wake, sleeper, own, out);
            wake.next_round = now + ROUND;
            self.wakes.insert(node, wake);
        }
    }

    fn round(&self, wake: &Wake, sleeper: &MemberLocation, own: &[Card], out: &mut Outbox) {
        let (network, peer) = (wake.network, sleeper.node);
        for (subnet, mac) in packets(own, sleeper) {
            out.tell(Message::Lan(lan::Command::Wake(subnet, mac)));
        }
        let asked = if wake.wanted.is_some() { ASKED_MAX } else { 0 };
        for neighbour in self.neighbours(network, sleeper).take(asked) {
            kernel::sometimes!(true, "waker: a member is asked to wake another");
            out.tell(Message::Session(
                network,
                neighbour,
                peer_session::Input::Wake(peer),
            ));
        }
        // Dial it, because the sleeper is slower to notice that its connections are dead.
        out.tell(Message::Roster(
            network,
            roster::Input::Seek { peer, at: None },
        ));
    }

    fn wakeable(&self, network: NetworkId, node: NodeId) -> Option<&MemberLocation> {
        let mut members = self.networks.get(&network)?.iter();
        members.find(|it| it.node == node && !it.wakes_for.is_empty())
    }

    /// Connected members whose broadcasts reach the sleeper.
    fn neighbours(
        &self,
        network: NetworkId,
        sleeper: &MemberLocation,
    ) -> impl Iterator<Item = NodeId> {
        let members = self.networks.get(&network).into_iter().flatten();
        let others = members.filter(|it| it.is_here && it.node != sleeper.node);
        let near = others.filter(|it| packets(&it.cards, sleeper).next().is_some());
        near.map(|it| it.node)
    }

    fn state(&self, network: NetworkId, sleeper: &MemberLocation, own: &[Card]) -> Sleep {
        let node = &sleeper.node;
        if self.wakes.contains_key(node) {
            Sleep::Waking
        } else if self
            .failures
            .get(node)
            .is_some_and(|it| *it >= FAILURES_MAX)
        {
            Sleep::DidNotWake
        } else if self
            .budgets
            .get(node)
            .is_some_and(|it| it.wakes >= WAKES_MAX)
        {
            Sleep::WokenTooOften
        } else if packets(own, sleeper).next().is_some()
            || self.neighbours(network, sleeper).next().is_some()
        {
            Sleep::Asleep
        } else {
            Sleep::OutOfReach
        }
    }

    fn all(&self, own: &[Card]) -> impl Iterator<Item = (NetworkId, &MemberLocation, Sleep)> {
        let networks = self.networks.iter();
        let members = networks.flat_map(|(id, members)| members.iter().map(|it| (*id, it)));
        let wakeable = members.filter(|(_, it)| !it.wakes_for.is_empty());
        wakeable.map(move |(network, it)| (network, it, self.state(network, it, own)))
    }

    /// Members that a request may wake. Includes connected ones, because the router is the first to
    /// notice when one goes silent.
    pub(crate) fn offered(&self, own: &[Card]) -> Vec<Sleeper> {
        let all = self.all(own);
        let offered = all.filter(|(.., state)| matches!(state, Sleep::Asleep | Sleep::Waking));
        let sleeper = |(network, it, _): (_, &MemberLocation, _)| Sleeper {
            network,
            node: it.node,
            name: it.name.clone(),
            models: it.wakes_for.clone(),
            prospect: self.prospect(it.node),
        };
        offered.map(sleeper).collect()
    }

    fn prospect(&self, node: NodeId) -> Prospect {
        match self.wakes.get(&node) {
            Some(it) if it.next_round + WAKE_MAX >= it.until + LATE + ROUND => Prospect::Overdue,
            None if self.failures.contains_key(&node) => Prospect::Doubtful,
            Some(_) | None => Prospect::Good,
        }
    }

    pub(crate) fn facts(&self, own: &[Card]) -> Vec<SleeperFact> {
        let fact = |(_, it, state): (_, &MemberLocation, _)| SleeperFact {
            node: it.node,
            state,
            models: it.wakes_for.iter().map(|it| it.name.to_string()).collect(),
            files: it.wakes_for.iter().map(Into::into).collect(),
        };
        self.all(own)
            .filter(|(_, it, _)| !it.is_here)
            .map(fact)
            .collect()
    }

    pub(crate) fn waking(&self) -> usize {
        self.wakes.len()
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        let round = self.wakes.values().map(|it| it.next_round).min();
        let hour = self.budgets.values().map(|it| it.until).min();
        Deadline::earliest([
            Deadline::at(round, "wake a computer"),
            Deadline::at(hour, "allow a computer's wakes again"),
        ])
    }

    pub(crate) fn invariants(&self) {
        let most = self.budgets.values().map(|it| it.wakes).max();
        assert!(most <= Some(WAKES_MAX), "a computer was woken too often");
    }
}

/// The magic packets that a computer with `cards` can send to the sleeper.
fn packets(cards: &[Card], sleeper: &MemberLocation) -> impl Iterator<Item = (Subnet, Mac)> {
    sleeper.cards.iter().filter_map(|its| {
        let near = cards.iter().find(|card| card.shares_lan(its))?;
        Some((near.subnet, its.mac?))
    })
}

/// Resend interval. A card may miss a packet while its computer is still suspending.
const ROUND: Micros = Micros::from_secs(5);
/// When a wake counts as overdue. Resuming takes seconds from sleep and about a minute from
/// hibernation, so a request still has time to wait for a second computer.
const LATE: Micros = Micros::from_secs(20);
/// A wake outlasts the request that started it, so each request wakes a computer only once.
const WAKE_MAX: Micros = Micros(WAKE_WAIT.0 + ROUND.0);
/// Members asked to relay a wake. One of them may have just fallen asleep itself.
const ASKED_MAX: usize = 2;
/// One failure may be a loose cable or an update. Two mean that it is off or cannot be woken.
const FAILURES_MAX: u32 = 2;
/// Wakes per hour. Windows goes back to sleep two minutes after a network wake.
const WAKES_MAX: u32 = 30;
const HOUR: Micros = Micros::from_secs(3_600);
