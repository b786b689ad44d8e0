//! Generates a run's plan from its seed.

use super::conversations::Conversation;
use super::faults::{Mix, drift, skew};
use crate::builder::section;
use crate::event::NodeIndex;
use crate::scenario::file::fault::Fault;
use crate::scenario::file::{ClockPart, File, MeshPart, NatKind, NatPart};
use crate::scenario::values::{Span, Who};
use crate::{Clock, Dependence, Nat, millis, secs};
use kernel::Entropy;
use messages::Micros;
use std::collections::BTreeSet;

/// Longer than most runs.
const LIMIT: Micros = secs(600);

/// Which nodes can reach each other before the first fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topology {
    /// All nodes can reach each other.
    Full,
    /// Nodes can reach only the owner.
    Star,
    /// Isolated groups of this size, each connected to the owner.
    Islands(usize),
    /// Each pair is disconnected with this chance, per mille. The owner can reach every node.
    Holes(u64),
}

/// Client behaviour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Workload {
    /// Maximum requests per burst.
    pub burst_max: u64,
    /// Chance that requests arrive in a round, per mille.
    pub arrive: u64,
    /// Maximum tokens per response.
    pub tokens_max: u64,
    /// Chance that a client reads slowly, per mille.
    pub slow: u64,
    /// Chance that a running request is cancelled in a round, per mille.
    pub cancel: u64,
    /// Chance that a client has a short timeout, per mille.
    pub hasty: u64,
}

/// One seed's mesh, workload and faults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The seed for all random choices.
    pub seed: u64,
    /// The number of nodes.
    pub nodes: usize,
    /// The nodes that serve the scripted model.
    pub engines: Vec<NodeIndex>,
    /// The nodes that serve a second model, with or without the first.
    pub second: Vec<NodeIndex>,
    /// The nodes that are initially down.
    pub late: Vec<NodeIndex>,
    /// The base latency and jitter of every path.
    pub latency: (Micros, Micros),
    /// Whether inputs, starts and loads take time.
    pub costs: bool,
    /// Initial clock skew and drift, by node.
    pub clocks: Vec<(NodeIndex, Clock)>,
    /// The NAT in front of each node, if any.
    pub boxes: Vec<(NodeIndex, Nat)>,
    /// Nodes that share another node's NAT, as (node, other node) pairs.
    pub housed: Vec<(NodeIndex, NodeIndex)>,
    /// The outer NATs of nodes behind double NAT.
    pub outer: Vec<(NodeIndex, Nat)>,
    /// Whether nodes learn their external addresses.
    pub reflection: bool,
    /// The latency to the relay, if there is one.
    pub relay: Option<Micros>,
    /// Sessions per node, if limited.
    pub degree: Option<u16>,
    /// Whether all nodes join with the same ticket.
    pub one_ticket: bool,
    /// The nodes whose address may change.
    pub movers: Vec<NodeIndex>,
    /// The duration of a decode step.
    pub step: Micros,
    /// Whether simultaneous inputs are handled in random order.
    pub shuffled: bool,
    /// Which nodes can reach each other.
    pub topology: Topology,
    /// Client behaviour.
    pub workload: Workload,
    /// The enabled faults and their frequencies.
    pub mix: Mix,
    /// The number of rounds in the fault phase. Each draws requests, faults and a duration.
    pub rounds: u64,
    /// The maximum duration of a round.
    pub round_max: Micros,
    /// The nodes that are healed and must then make progress.
    pub core: Vec<NodeIndex>,
    /// Whether the checkers run after every step. They do not affect the run.
    pub checked: bool,
}

impl Plan {
    /// Generates the plan for a seed.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let mut draw = section(seed, "mesh");
        let nodes = size(&mut draw);
        let serving = 100 + draw.below(900);
        let engines: Vec<_> = (0..nodes).filter(|_| of(&mut draw, serving)).collect();
        let joins_late = if of(&mut draw, 500) {
            draw.below(500)
        } else {
            0
        };
        let late: Vec<_> = (1..nodes).filter(|_| of(&mut draw, joins_late)).collect();
        let base = one_of(&mut draw, &[100, 1_000, 2_000, 20_000, 80_000]);
        let jitter = draw.below(base * 2);
        let step = millis(one_of(&mut draw, &[2, 10, 20, 50]));
        let shuffled = of(&mut draw, 500);
        let topology = topology(&mut draw);
        // A node is not guaranteed to find a peer that it has learned of only indirectly.
        let met = topology == Topology::Full;
        let core = core(&mut section(seed, "core"), nodes, met.then_some(&late));
        let mix = Mix::draw(&mut section(seed, "mix"), core.contains(&0));
        let degree = degree(&mut section(seed, "degree"), core.contains(&0));
        let mut boxes = boxes(&mut section(seed, "boxes"), nodes, &core);
        // A degree limits the session slots on public nodes, and two nodes behind NAT need one.
        boxes.retain(|(node, _)| degree.is_none() || !core.contains(node));
        let housed = housed(&mut section(seed, "shared boxes"), &mut boxes);
        let alone = housed.is_empty();
        let outer = outer(&mut section(seed, "outer boxes"), &boxes);
        let mut around = section(seed, "surroundings");
        let plan = Self {
            seed,
            nodes,
            engines,
            second: second(&mut section(seed, "second model"), nodes),
            late: late.clone(),
            latency: (Micros(base), Micros(jitter)),
            costs: of(&mut section(seed, "costs"), 500),
            clocks: clocks(&mut section(seed, "clocks"), nodes),
            boxes,
            housed,
            outer,
            reflection: of(&mut around, 250),
            // Never combine a relay with shared NATs: neither the recovery check nor the agreement
            // checker can predict when nodes behind two shared NATs must have connected through the
            // relay.
            relay: of(&mut around, 150)
                .then(|| Micros(around.below(80_000)))
                .filter(|_| alone),
            degree,
            one_ticket: of(&mut around, 200),
            movers: movers(&mut section(seed, "movers"), nodes, core.contains(&0)),
            step,
            shuffled,
            topology,
            workload: workload(&mut section(seed, "workload")),
            mix,
            rounds: 10 + draw.below(25),
            round_max: millis(one_of(&mut draw, &[100, 800, 800, 3_000])),
            core,
            checked: true,
        };
        if plan.is_calm() { plan.calmed() } else { plan }
    }

    /// Returns a scenario file with this mesh and no events yet.
    pub(super) fn file(&self) -> File {
        let (base, jitter) = self.latency;
        let clock = |(node, clock): &(NodeIndex, Clock)| ClockPart {
            node: *node,
            ahead: Span(Micros(clock.offset_us.max(0).unsigned_abs())),
            behind: Span(Micros(clock.offset_us.min(0).unsigned_abs())),
            drift_ppm: clock.drift_ppm,
        };
        // A node's first NAT is the innermost.
        let boxed = self.boxes.iter().chain(&self.outer);
        let keepers = super::placement::Placement::new(self).nodes;
        let mut scheduled = BTreeSet::from_iter(super::library::LibraryFaults::new(self).node);
        scheduled.extend(&keepers);
        let mut mesh = MeshPart {
            nodes: self.nodes,
            engines: self.engines.clone(),
            second: self.second.clone(),
            split: Vec::from_iter(self.split()),
            steward: self.has_steward(),
            scheduled: Vec::from_iter(scheduled),
            placer: !keepers.is_empty(),
            apps: super::apps::Users::new(self).nodes,
            turns: Vec::from_iter(super::turns::ChatWorkload::new(self).node),
            absent: self.late.clone(),
            step: Some(Span(self.step)),
            prefill: Conversation::draw(self).map_or_else(Vec::new, |it| it.prefill(self)),
            latency: Some(Span(base)),
            jitter: Some(Span(jitter)),
            shuffled: self.shuffled,
            one_ticket: self.one_ticket,
            degree: self.degree,
            nat: boxed
                .map(|(node, nat)| self.nat_part(*node, *nat))
                .collect(),
            reflection: self.reflection,
            clock: self.clocks.iter().map(clock).collect(),
            costs: self.costs,
            relay: self.relay.map(Span),
            relay_jitter: Span(Micros(self.relay.map_or(0, |leg| leg.0 / 4))),
            lan: of(&mut section(self.seed, "lan"), 300),
            ..MeshPart::default()
        };
        if self.is_calm() {
            self.add_calm_features(&mut mesh);
        }
        mesh.updaters = super::updates::Releases::nodes(self);
        let guards = format!("nodes recover from what seed {} drew", self.seed);
        let mut file = File::new(guards, self.seed, mesh);
        file.limit = Span(LIMIT);
        file
    }

    /// Describes the NAT in front of a node and any nodes that share it.
    fn nat_part(&self, node: NodeIndex, nat: Nat) -> NatPart {
        let mates = self.housed.iter().filter(|(_, host)| *host == node);
        let before = std::iter::once(node).chain(mates.map(|(mate, _)| *mate));
        let open = (!nat.udp_blocked).then_some(nat);
        NatPart {
            before: before.collect(),
            is: nat.udp_blocked.then_some(NatKind::UdpBlocked),
            mapping: open.map(|nat| nat.mapping),
            filtering: open.map(|nat| nat.filtering),
            expiry: Some(Span(nat.expiry)),
            hairpin: nat.hairpin,
        }
    }

    /// Returns the cuts that create the topology.
    pub(super) fn gaps(&self) -> Vec<Fault> {
        let mut draw = section(self.seed, "topology");
        let mut gaps = Vec::new();
        for one in 1..self.nodes {
            let mut apart = Vec::new();
            for two in one + 1..self.nodes {
                let is_apart = match self.topology {
                    Topology::Full => false,
                    Topology::Star => true,
                    Topology::Islands(size) => one / size != two / size,
                    Topology::Holes(chance) => of(&mut draw, chance),
                };
                if is_apart {
                    apart.push(Who::Node(two));
                }
            }
            if !apart.is_empty() {
                gaps.push(Fault::Cut {
                    between: vec![Who::Node(one)],
                    and: apart,
                });
            }
        }
        gaps
    }
}

/// Returns true with the given chance, per mille.
pub(super) fn of(draw: &mut Entropy, thousandths: u64) -> bool {
    draw.chance(thousandths * 1_000)
}

/// Returns a random index below `end`.
pub(super) fn index(draw: &mut Entropy, end: usize) -> usize {
    usize::try_from(draw.below(end as u64)).unwrap_or(0)
}

/// Picks an element uniformly at random, or the default if there are none.
pub(super) fn one_of<T: Copy + Default>(draw: &mut Entropy, choice: &[T]) -> T {
    let at = index(draw, choice.len());
    choice.get(at).copied().unwrap_or_default()
}

/// Small meshes are cheap and find the most bugs. A large one costs a hundred times as much.
fn size(draw: &mut Entropy) -> usize {
    match draw.below(100) {
        0..70 => 2 + index(draw, 6),
        70..96 => 8 + index(draw, 9),
        96..99 => 17 + index(draw, 16),
        _ => 33 + index(draw, 18),
    }
}

fn topology(draw: &mut Entropy) -> Topology {
    match draw.below(10) {
        0..6 => Topology::Full,
        6 => Topology::Star,
        7 => Topology::Islands(2 + index(draw, 4)),
        _ => Topology::Holes(50 + draw.below(400)),
    }
}

fn boxes(draw: &mut Entropy, nodes: usize, core: &[NodeIndex]) -> Vec<(NodeIndex, Nat)> {
    let boxed = one_of(draw, &[0, 0, 300, 1_000]);
    let around = of(draw, 500);
    // Keep the owner reachable: nodes that know only its address need it to find other peers.
    let mut behind: Vec<_> = (1..nodes)
        .filter(|node| !around || !core.contains(node))
        .collect();
    behind.retain(|_| of(draw, boxed));
    behind.into_iter().map(|node| (node, nat(draw))).collect()
}

/// In some seeds, groups two or three nodes behind one shared NAT.
fn housed(draw: &mut Entropy, boxes: &mut Vec<(NodeIndex, Nat)>) -> Vec<(NodeIndex, NodeIndex)> {
    let shared = one_of(draw, &[0, 0, 500]);
    let (mut own, mut housed) = (Vec::new(), Vec::new());
    for (node, nat) in std::mem::take(boxes) {
        let host = own.last().map(|(host, _)| *host);
        let mates = housed.iter().filter(|(_, of)| Some(*of) == host).count();
        match host.filter(|_| mates < 2 && of(draw, shared)) {
            Some(host) => housed.push((node, host)),
            None => own.push((node, nat)),
        }
    }
    *boxes = own;
    housed
}

/// In some seeds, puts some nodes behind double NAT.
fn outer(draw: &mut Entropy, boxes: &[(NodeIndex, Nat)]) -> Vec<(NodeIndex, Nat)> {
    let doubled = one_of(draw, &[0, 0, 500]);
    let mut nodes: Vec<_> = boxes.iter().map(|(node, _)| *node).collect();
    nodes.retain(|_| of(draw, doubled));
    nodes.into_iter().map(|node| (node, nat(draw))).collect()
}

fn nat(draw: &mut Entropy) -> Nat {
    let dependence = |draw: &mut Entropy| match draw.below(3) {
        0 => Dependence::Endpoint,
        1 => Dependence::Address,
        _ => Dependence::AddressAndPort,
    };
    Nat {
        mapping: dependence(draw),
        filtering: dependence(draw),
        expiry: secs(one_of(draw, &[10, 30, 120])),
        hairpin: of(draw, 500),
        udp_blocked: of(draw, 100),
    }
}

/// Limits the degree only if the owner is in the core, since new peers are found through it.
fn degree(draw: &mut Entropy, with_owner: bool) -> Option<u16> {
    let bounded = of(draw, 80) && with_owner;
    bounded.then(|| one_of(draw, &[2, 4, 6, 8]))
}

/// Two nodes that both change address while partitioned can find each other only through the owner,
/// whose address is fixed and known to all.
fn movers(draw: &mut Entropy, nodes: usize, with_owner: bool) -> Vec<NodeIndex> {
    if with_owner && of(draw, 500) {
        return (1..nodes).collect();
    }
    let first = usize::from(with_owner);
    vec![first + index(draw, nodes - first)]
}

fn clocks(draw: &mut Entropy, nodes: usize) -> Vec<(NodeIndex, Clock)> {
    let wrong = one_of(draw, &[0, 0, 300, 1_000]);
    let mut nodes: Vec<_> = (0..nodes).collect();
    nodes.retain(|_| of(draw, wrong));
    let clock = |draw: &mut Entropy| Clock {
        offset_us: skew(draw),
        drift_ppm: drift(draw),
    };
    nodes.into_iter().map(|node| (node, clock(draw))).collect()
}

/// In some seeds, some nodes serve another model too.
fn second(draw: &mut Entropy, nodes: usize) -> Vec<NodeIndex> {
    let serving = one_of(draw, &[0, 0, 300, 800]);
    (0..nodes).filter(|_| of(draw, serving)).collect()
}

fn workload(draw: &mut Entropy) -> Workload {
    Workload {
        burst_max: one_of(draw, &[1, 2, 4, 24]),
        arrive: 200 + draw.below(800),
        tokens_max: one_of(draw, &[4, 30, 60, 300]),
        cancel: one_of(draw, &[0, 0, 100, 600]),
        slow: one_of(draw, &[0, 0, 200]),
        hasty: one_of(draw, &[0, 0, 200]),
    }
}

/// Picks two or more nodes. Without the owner, only nodes that have already met can reconnect.
fn core(draw: &mut Entropy, nodes: usize, absent: Option<&Vec<NodeIndex>>) -> Vec<NodeIndex> {
    if of(draw, 200) {
        return (0..nodes).collect();
    }
    let late = absent.map_or(&[][..], |late| late);
    let without_owner = of(draw, 400) && absent.is_some();
    let mut able: Vec<_> = (0..nodes)
        .filter(|node| !without_owner || *node != 0 && !late.contains(node))
        .collect();
    if able.len() < 2 {
        return (0..nodes).collect();
    }
    let wanted = 2 + index(draw, able.len() - 1);
    let mut core = Vec::new();
    if !without_owner {
        core.push(able.remove(0));
    }
    while core.len() < wanted {
        let at = index(draw, able.len());
        core.push(able.remove(at));
    }
    core.sort_unstable();
    core
}
