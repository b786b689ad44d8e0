//! All nodes converge within a fixed time after the last fault. Sessions are active at both ends or
//! at neither. Nodes that know and can reach each other are connected, directly or, with bounded
//! neighbourhoods, through other nodes. Each node knows every member that it could learn of from
//! its peers. Departed peers are exempt.

use super::{Checker, EventContext, Findings, Seen};
use crate::event::{NodeIndex, Time};
use crate::network::Reach;
use crate::node::Node;
use crate::world::World;
use kernel::TraceEvent;
use messages::gossip_store::Input as Records;
use messages::observer::{Fact, Input as Observed};
use messages::ports::transport::Command;
use messages::roster::Input as Roster;
use messages::wire::{ControlFrame, Deny};
use messages::{Address, Message, NodeId, TicketKey};
use std::collections::{BTreeMap, BTreeSet};

/// The convergence time after the last fault or actor restart. A long-absent peer is dialled every
/// 30 s, and the first dial may arrive before that peer has noticed the outage.
const CONVERGENCE_US: Time = 60_000_000;
/// The convergence time with bounded neighbourhoods, where a node with enough neighbours dials one
/// random extra peer per minute.
const BOUNDED_CONVERGENCE_US: Time = 240_000_000;
/// Extra time per unreachable node. A new node dials four known peers at a time, for five seconds
/// each, and some of them twice.
const PER_DEAD_US: Time = 2_500_000;
/// A discrepancy is reported only if it persists for this long.
const RECHECK_US: Time = 5_000_000;
/// The check interval while there are no discrepancies.
const CHECK_INTERVAL_US: Time = 60_000_000;
/// A session this long is persisted: the roster requires 10 s, plus time for the disk write.
const REMEMBERED_US: Time = 15_000_000;
/// How long a session may stay active on a dead link: the idle timeout plus one second.
const DEAD_US: Time = 11_000_000;
/// A mailbox depth that shows a busy node is lagging, since it processes fewer per round.
const BACKLOG_MIN: usize = 64;

#[derive(Default)]
pub(super) struct Agreement {
    disturbed: Time,
    look: Option<Time>,
    /// Active sessions and their start times.
    active: BTreeMap<(NodeIndex, NodeId), Time>,
    /// The peers that a node remembers, even across a restart.
    met: BTreeSet<(NodeIndex, NodeId)>,
    /// The nodes whose roster has ever written. Only they remember peers, and tell an address.
    written: BTreeSet<NodeId>,
    /// The ticket by which a node has last admitted a peer.
    tickets: BTreeMap<(NodeIndex, NodeId), Option<TicketKey>>,
    /// The number of members that each node knows.
    members: BTreeMap<NodeIndex, u32>,
    /// Nodes whose address differs from the one in the tickets.
    moved: BTreeSet<NodeIndex>,
    /// Permanent rejections, as (rejecting node, rejected node). A node that knows of its own
    /// revocation counts as rejecting itself.
    gone: BTreeSet<(NodeIndex, NodeId)>,
    /// The discrepancies found by the last check.
    suspected: BTreeSet<(NodeIndex, String)>,
}

impl Checker for Agreement {
    fn see(&mut self, at: &EventContext, seen: &Seen<'_>, found: &mut Findings) {
        for (who, message) in seen.told() {
            self.told(at, who, message, found);
        }
        if let Seen::Step(who, _, event) = seen {
            if let (Address::Session(_, peer), TraceEvent::Exit(_)) = (who, event) {
                self.parted(at, *peer, found);
            } else if matches!(event, TraceEvent::Start) && !comes_and_goes(*who) {
                // Session churn is normal, but any other restarted actor needs time to catch up.
                self.disturb(at.time);
            }
        } else if matches!(seen, Seen::Dies) {
            let peers: Vec<_> = self.peers(at.node).collect();
            for peer in peers {
                self.parted(at, peer, found);
            }
            self.members.remove(&at.node);
            self.disturb(at.time);
        } else if matches!(seen, Seen::Spoiled) {
            self.met.retain(|(node, _)| *node != at.node);
            self.disturb(at.time);
        } else if matches!(seen, Seen::Moved) {
            self.moved(at, found.id(at.node));
        } else if let Seen::Planned(_) | Seen::Boots | Seen::Thaws(_) | Seen::Disturbed = seen {
            self.disturb(at.time);
        }
    }

    fn after(&mut self, world: &World, _node: NodeIndex, found: &mut Findings) {
        let look = *self.look.get_or_insert(self.disturbed + CONVERGENCE_US);
        if world.time < look {
            return;
        }
        // Clogs expire without an event.
        let unclogged = world.network.faults.unclogged(world.time);
        if unclogged > self.disturbed {
            return self.disturb(unclogged);
        }
        // A busy node runs only a tenth of the time, so it is slow to drain its mailboxes. The
        // convergence period starts once it has caught up.
        if world.nodes.iter().any(|node| is_behind(world, node)) {
            return self.disturb(world.time);
        }
        let now = self.differences(world, found);
        for (node, what) in now.intersection(&self.suspected) {
            let calm = (world.time - self.disturbed) / 1_000_000;
            found.report(*node, format!("{what}, {calm} s after the last fault"));
        }
        let pause = if now.is_empty() {
            CHECK_INTERVAL_US
        } else {
            RECHECK_US
        };
        self.look = Some(world.time + pause);
        self.suspected = now;
    }
}

impl Agreement {
    fn disturb(&mut self, time: Time) {
        self.disturbed = time;
        self.look = None;
        self.suspected.clear();
    }

    /// The peers with which a node has sessions.
    fn peers(&self, node: NodeIndex) -> impl Iterator<Item = NodeId> {
        let from = (node, NodeId([0; 32]));
        let sessions = self.active.range(from..).map(|(session, _)| *session);
        sessions
            .take_while(move |(of, _)| *of == node)
            .map(|(_, peer)| peer)
    }

    /// Whether `one` considers its session with `two` active.
    fn sees(&self, one: &Node, two: &Node) -> bool {
        self.active.contains_key(&(one.index, two.me))
    }

    /// Whether both nodes consider their session active.
    fn agree(&self, one: &Node, two: &Node) -> bool {
        self.sees(one, two) && self.sees(two, one)
    }

    fn parted(&mut self, at: &EventContext, peer: NodeId, found: &Findings) {
        let since = self.active.remove(&(at.node, peer));
        let mut both = found.id(at.node).into_iter().chain([peer]);
        let have_written = both.all(|it| self.written.contains(&it));
        if have_written && since.is_some_and(|since| at.time >= since + REMEMBERED_US) {
            self.met.insert((at.node, peer));
        }
    }

    /// Handles an address change. Existing sessions may stay active until their links time out.
    fn moved(&mut self, at: &EventContext, me: Option<NodeId>) {
        self.disturb(at.time);
        self.moved.insert(at.node);
        self.met.retain(|(_, peer)| Some(*peer) != me);
        for ((_, peer), since) in &mut self.active {
            if Some(*peer) == me {
                *since = at.time + DEAD_US;
            }
        }
    }

    fn told(&mut self, at: &EventContext, who: Address, message: &Message, found: &Findings) {
        if let Message::Roster(_, Roster::Active { peer }) = message {
            self.active.insert((at.node, *peer), at.time);
            for member in [Some(*peer), found.id(at.node)].into_iter().flatten() {
                self.gone.remove(&(at.node, member));
            }
        } else if let Message::Roster(_, Roster::Ended { peer, .. }) = message {
            self.parted(at, *peer, found);
        } else if let Message::Roster(_, Roster::Committed(_)) = message {
            self.written.extend(found.id(at.node));
        } else if let Message::GossipStore(_, Records::Member(peer, ticket)) = message {
            self.tickets.insert((at.node, *peer), *ticket);
        } else if let Message::GossipStore(_, Records::Revoked(revoked)) = message {
            // It must not dial such a peer, which may never hear of its revocation.
            self.met.retain(|pair| {
                let ticket = self.tickets.get(pair).copied().flatten();
                pair.0 != at.node || ticket.is_none_or(|it| !revoked.contains(&it))
            });
        } else if let Message::Observer(Observed::Fact(_, fact)) = message {
            if let (Address::Roster(_), Fact::Network(fact)) = (who, fact.as_ref()) {
                self.members.insert(at.node, fact.members);
            }
        } else if let Message::Transport(Command::Send { frame, .. }) = message
            && let (Address::Session(_, peer), ControlFrame::Deny(why)) = (who, frame.as_ref())
        {
            // A node may learn of its own revocation before any peer has rejected it.
            let is_out = matches!(why, Deny::Protocol(it) if it.ends_with("no longer a member"));
            let own = found.id(at.node).filter(|_| is_out);
            self.gone.extend(own.map(|me| (at.node, me)));
            self.gone.extend(why.is_final().then_some((at.node, peer)));
        }
    }

    fn differences(&self, world: &World, found: &Findings) -> BTreeSet<(NodeIndex, String)> {
        let up: Vec<_> = world.nodes.iter().filter(|node| is_up(node)).collect();
        let bounded = up.len() > world.full_max();
        let calm = if bounded {
            BOUNDED_CONVERGENCE_US
        } else {
            CONVERGENCE_US
        };
        let is_due = world.time >= self.disturbed + calm;
        let mut parts = Vec::new();
        if bounded && is_due {
            parts = parts_of(up.len(), |one, two| self.agree(up[one], up[two]));
        }
        let mut wrong = BTreeSet::new();
        for (at, one) in up.iter().enumerate() {
            wrong.extend(self.unknown(one, &up));
            for (two_at, two) in up.iter().enumerate().skip(at + 1) {
                if !world.network.is_open(world.time, one.index, two.index) {
                    continue;
                }
                let name = found.name(two.me);
                let (here, there) = (self.sees(one, two), self.sees(two, one));
                if here != there {
                    let side = if here { "here" } else { "there" };
                    let what = format!("its session with {name} is active only {side}");
                    wrong.insert((one.index, what));
                }
                let is_apart = match bounded {
                    true => {
                        is_due && parts[at] != parts[two_at] && has_places(world, &up, one, two)
                    }
                    false => is_due && !here && !there,
                };
                if is_apart && self.must_meet(world, &up, [one, two], calm) {
                    let what = match bounded {
                        true => format!("{name} can be reached, and no sessions lead to it"),
                        false => format!("{name} can be reached, and there is no session with it"),
                    };
                    wrong.insert((one.index, what));
                }
            }
        }
        wrong
    }

    /// Whether this node has no outstanding permanent rejection.
    fn belongs(&self, id: NodeId) -> bool {
        !self.gone.iter().any(|(_, gone)| *gone == id)
    }

    /// Reports a node that knows fewer members than one of its peers is connected to.
    fn unknown(&self, node: &Node, up: &[&Node]) -> Option<(NodeIndex, String)> {
        let known = *self.members.get(&node.index)?;
        let known = usize::try_from(known).unwrap_or(usize::MAX);
        let belongs = |id: &NodeId| self.belongs(*id);
        let is_peer = |peer: &&&Node| self.agree(node, peer) && self.belongs(peer.me);
        let members = |peer: &Node| self.peers(peer.index).filter(belongs).count();
        let peers = up.iter().filter(is_peer);
        let (most, peer) = peers.map(|peer| (members(peer), peer.index)).max()?;
        (known < 1 + most && self.belongs(node.me)).then(|| {
            let what = format!("it knows {known} members, and node {peer} has {most} peers");
            (node.index, what)
        })
    }

    /// Whether two nodes must be connected by now: both are members, and one can find the other.
    fn must_meet(&self, world: &World, up: &[&Node], pair: [&Node; 2], calm: Time) -> bool {
        let [one, two] = pair;
        world.time >= self.disturbed + calm + dead(world, pair) * PER_DEAD_US
            && pair.iter().all(|node| self.belongs(node.me))
            && (self.finds(world, up, one, two) || self.finds(world, up, two, one))
    }

    /// Whether `from` knows a reachable address for `to`.
    fn finds(&self, world: &World, up: &[&Node], from: &Node, to: &Node) -> bool {
        let moved = |node: &Node| self.moved.contains(&node.index);
        let open = |node: &Node| !world.network.is_boxed(node.index);
        // A common neighbour introduces them.
        let mut by = up
            .iter()
            .filter(|by| self.agree(by, from) && self.agree(by, to));
        match world.network.reach(from.index, to.index) {
            // `from` knows the address of `to` if `to` is the owner and still at the address in the
            // tickets, if they have met since `to` last moved, or if a common neighbour introduces
            // them.
            Reach::Known => {
                to.index == 0 && !moved(to)
                    || self.met.contains(&(from.index, to.me))
                    || by.next().is_some()
            }
            // A publicly reachable common neighbour tells both their public addresses.
            Reach::Learnt => !moved(from) && !moved(to) && by.any(|by| open(by)),
            Reach::Never => false,
        }
    }
}

/// Labels each node with its connected component. The first node's component is 0.
pub(crate) fn parts_of(nodes: usize, is_edge: impl Fn(usize, usize) -> bool) -> Vec<usize> {
    let mut parts: Vec<usize> = (0..nodes).collect();
    for one in 0..nodes {
        for two in one + 1..nodes {
            let (low, high) = (parts[one].min(parts[two]), parts[one].max(parts[two]));
            if low != high && is_edge(one, two) {
                let joined = parts.iter_mut().filter(|part| **part == high);
                joined.for_each(|part| *part = low);
            }
        }
    }
    parts
}

fn is_up(node: &Node) -> bool {
    node.boot.is_some() && node.frozen.is_none()
}

fn is_behind(world: &World, node: &Node) -> bool {
    let boot = node.boot.as_ref();
    let boot = boot.filter(|_| world.busy.contains_key(&node.index) && node.frozen.is_none());
    boot.is_some_and(|boot| {
        let mut mailboxes = boot.mailboxes.each();
        mailboxes.any(|(_, mailbox)| mailbox.mail.len() >= BACKLOG_MIN)
    })
}

const fn comes_and_goes(who: Address) -> bool {
    matches!(
        who,
        Address::Session(..) | Address::Proxy(_) | Address::Stream(_)
    )
}

/// Whether there is capacity for all nodes behind NAT. Any public node can accept them all, since
/// its high watermark is four times the low one.
fn has_places(world: &World, up: &[&Node], one: &Node, two: &Node) -> bool {
    let known = |from: &Node, to: &Node| world.network.reach(from.index, to.index) == Reach::Known;
    let boxed = up.iter().filter(|node| world.network.is_boxed(node.index));
    known(one, two) && known(two, one) || boxed.count() < world.full_max()
}

/// The larger of the two nodes' counts of unreachable peers.
fn dead(world: &World, pair: [&Node; 2]) -> Time {
    let gone = |node: &Node, other: &Node| {
        !is_up(other)
            || !world.network.is_open(world.time, node.index, other.index)
            || world.network.reach(node.index, other.index) == Reach::Never
    };
    let count = |node: &Node| world.nodes.iter().filter(|other| gone(node, other)).count();
    pair.into_iter().map(count).max().unwrap_or(0) as Time
}
