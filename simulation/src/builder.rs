//! Builds a mesh.

use crate::checkers::Checks;
use crate::clock::{Clock, NodeClock};
use crate::costs::Costs;
use crate::drivers::engine::Device;
use crate::drivers::nostr::NostrRelay;
use crate::drivers::store::Disk;
use crate::event::NodeIndex;
use crate::mesh::Mesh;
use crate::models::Model;
use crate::network::{Nat, Network, NetworkConfig, PathModel};
use crate::node::{Node, NodeKey};
use crate::world::World;
use ed25519_dalek::SigningKey;
use kernel::{Entropy, Signer, Trace};
use messages::{Digest, HIGH_WATERMARK_MAX, Micros, Neighbourhood, NodeId, network_of};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// An independent RNG stream for one part of a run, so that its draws never affect other parts.
pub(crate) fn section(seed: u64, name: &str) -> Entropy {
    let digest = Digest::of("mesh-sim swarm", &[&seed.to_le_bytes(), name.as_bytes()]);
    Entropy::from_seed(digest.0)
}

/// A mesh builder, created by [`Mesh::seed`].
#[derive(Debug)]
#[must_use]
pub struct MeshBuilder {
    pub(crate) seed: u64,
    pub(crate) nodes: usize,
    pub(crate) engines: Vec<NodeIndex>,
    /// The nodes that serve the model `second` on a separate device.
    pub(crate) second: Vec<NodeIndex>,
    /// Ticket expiry times, relative to the simulation's start on the verifying node's clock.
    pub(crate) expires: BTreeMap<NodeIndex, Micros>,
    pub(crate) step: Micros,
    /// The number of concurrent requests per device.
    pub(crate) slots: u32,
    /// Per-node decode step time, and the extra time per additional request.
    pub(crate) speeds: BTreeMap<NodeIndex, (Micros, Micros)>,
    /// Per-node prefill time for the first token of a prompt.
    pub(crate) prefill: BTreeMap<NodeIndex, Micros>,
    pub(crate) net: NetworkConfig,
    pub(crate) shuffled: bool,
    pub(crate) absent: Vec<NodeIndex>,
    #[cfg(feature = "conformance")]
    pub(crate) hosts: bool,
    pub(crate) bare: bool,
    pub(crate) saved: bool,
    pub(crate) traced: bool,
    pub(crate) one_ticket: bool,
    /// The nodes that each controller invited with its own tickets.
    pub(crate) controllers: BTreeMap<NodeIndex, Vec<NodeIndex>>,
    pub(crate) clocks: BTreeMap<NodeIndex, Clock>,
    pub(crate) costs: Costs,
    pub(crate) checked: bool,
    pub(crate) neighbourhood: Neighbourhood,
    pub(crate) nostr: Option<NostrRelay>,
    /// The members of each network, owner first; node 0 owns the first. If empty, all nodes share
    /// one network. With several, tests must check agreement themselves.
    pub(crate) networks: Vec<Vec<NodeIndex>>,
    /// The nodes whose first model is split. If non-empty, every node has a name and a stage host.
    pub(crate) splits: BTreeMap<NodeIndex, SplitPlan>,
    /// Whether each node has a name and a steward, and the owner knows the first tickets.
    pub(crate) steward: bool,
    /// Whether each node has a name, a waker and a locator.
    pub(crate) lan: bool,
    /// Whether each node has a name and a placer.
    pub(crate) placer: bool,
    /// The memory that a node publishes. By default it is unknown.
    pub(crate) memory_mb: BTreeMap<NodeIndex, u32>,
    /// The providers that have a device for their library's models.
    pub(crate) scheduled: Vec<NodeIndex>,
    /// The scenario's chats and files. Lazy because `Mesh::seed` is const.
    pub(crate) apps: std::sync::LazyLock<crate::apps::Apps>,
    pub(crate) actors: BTreeMap<NodeIndex, Vec<actor::Registration>>,
    pub(crate) invariants: Vec<crate::mesh::actors::Invariant>,
}

/// The helpers specified by a user.
#[derive(Clone, Debug)]
pub(crate) struct SplitPlan {
    pub(crate) with: Vec<NodeIndex>,
    pub(crate) by_name: bool,
    /// The model's layer count.
    pub(crate) layers: u32,
}

impl SplitPlan {
    fn names(&self, ids: &[NodeId]) -> Vec<String> {
        let name = |helper: &NodeIndex| match self.by_name {
            true => Mesh::computer_name(*helper),
            false => ids[*helper].to_string(),
        };
        self.with.iter().map(name).collect()
    }
}

impl MeshBuilder {
    /// Sets the number of nodes. Node 0 owns the network; the others hold its tickets.
    pub const fn nodes(mut self, nodes: usize) -> Self {
        self.nodes = nodes;
        self
    }

    /// Sets which nodes serve the scripted model.
    pub fn engines(mut self, nodes: &[NodeIndex]) -> Self {
        self.engines = nodes.to_vec();
        self
    }

    /// Sets the decode step time. The default is 20 ms.
    pub const fn step(mut self, step: Micros) -> Self {
        self.step = step;
        self
    }

    /// Sets one node's decode step time, and the extra time per additional request.
    pub fn speed(mut self, node: NodeIndex, step: Micros, further: Micros) -> Self {
        self.speeds.insert(node, (step, further));
        self
    }

    /// Sets the path model for all links. The default is 2 ms of latency plus up to 3 ms of jitter.
    pub const fn path(mut self, path: PathModel) -> Self {
        self.net.path = path;
        self
    }

    /// Puts a node behind its own NAT or firewall. Calling this again adds an outer box (double
    /// NAT). All boxes assign the same private addresses.
    pub fn nat(self, node: NodeIndex, nat: Nat) -> Self {
        self.nat_of(&[node], nat)
    }

    /// Puts these nodes, and any boxes that they already have, behind one shared NAT.
    pub fn nat_of(mut self, nodes: &[NodeIndex], nat: Nat) -> Self {
        self.net.boxes.push((nodes.to_vec(), nat));
        self
    }

    /// Lets nodes learn their public address from the peers that they dial, and publish it.
    ///
    /// The real node does not do this yet: iroh's QUIC can report the observed address, but the
    /// node neither requests nor reads it.
    pub const fn reflection(mut self) -> Self {
        self.net.reflection = true;
        self
    }

    /// Adds a relay with this path to every node. Every dial also tries the relay, and relayed
    /// connections then look for a direct path.
    pub const fn relay(mut self, leg: PathModel) -> Self {
        self.net.relay = Some(leg);
        self
    }

    /// Randomises the order of simultaneous inputs, while preserving ordering guarantees.
    pub const fn shuffled(mut self) -> Self {
        self.shuffled = true;
        self
    }

    /// Sets which nodes are initially stopped.
    pub fn absent(mut self, nodes: &[NodeIndex]) -> Self {
        self.absent = nodes.to_vec();
        self
    }

    /// Makes all nodes join with the same ticket. By default, each has its own.
    pub const fn one_ticket(mut self) -> Self {
        self.one_ticket = true;
        self
    }

    /// Sets a node's clock error. By default, clocks are exact.
    pub fn clock(mut self, node: NodeIndex, clock: Clock) -> Self {
        self.clocks.insert(node, clock);
        self
    }

    /// Sets the time to process an input, start an actor and load a model. All default to zero.
    pub const fn costs(mut self, costs: Costs) -> Self {
        self.costs = costs;
        self
    }

    /// Round-trips each actor's state through serialisation after every step.
    pub const fn saved(mut self) -> Self {
        self.saved = true;
        self
    }

    /// Disables tracing and invariant checks, to measure their overhead.
    pub const fn bare(mut self) -> Self {
        self.bare = true;
        self.untraced()
    }

    /// Counts trace entries without hashing them, for runs that are not compared with others.
    pub const fn untraced(mut self) -> Self {
        self.traced = false;
        self
    }

    /// Runs every checker after every event: see [`Mesh::violations`] and [`Mesh::assert_clean`].
    pub const fn checked(mut self) -> Self {
        self.checked = true;
        self
    }

    /// Sets the average number of sessions per node, from 1 to 448: the low watermark is half of
    /// it, and the high watermark is twice it. By default a node uses its own setting.
    pub fn degree(self, degree: u16) -> Self {
        let degree = degree.clamp(1, HIGH_WATERMARK_MAX / 2);
        let low = degree.div_ceil(2);
        let neighbourhood = Neighbourhood::new(low, 4 * low);
        self.neighbourhood(neighbourhood.unwrap_or(Neighbourhood::DEFAULT))
    }

    /// Sets the low and high watermarks for each node's session count.
    pub const fn neighbourhood(mut self, neighbourhood: Neighbourhood) -> Self {
        self.neighbourhood = neighbourhood;
        self
    }

    /// Runs the machines in real hosts under real supervisors.
    #[cfg(feature = "conformance")]
    pub const fn hosts(mut self) -> Self {
        self.hosts = true;
        self
    }

    /// The nodes that run from the start.
    pub(crate) fn present(&self) -> Vec<NodeIndex> {
        let is_here = |node: &NodeIndex| !self.absent.contains(node);
        (0..self.nodes).filter(is_here).collect()
    }

    fn speed_of(&self, node: NodeIndex) -> (Micros, Micros) {
        let speed = self.speeds.get(&node).copied();
        speed.unwrap_or((self.step, Micros::ZERO))
    }

    /// Starts the mesh and runs it until the condition holds. Returns `None` if `limit` elapses
    /// first.
    #[must_use]
    pub fn run_until(self, limit: Micros, holds: impl FnMut(&Mesh) -> bool) -> Option<Mesh> {
        let mut mesh = self.build();
        mesh.run_until(limit, holds).then_some(mesh)
    }

    /// Starts the mesh.
    #[must_use]
    pub fn build(self) -> Mesh {
        let mut entropy = Entropy::from_number(self.seed);
        let checked = Arc::default();
        let mut nodes: Vec<Node> = (0..self.nodes)
            .map(|index| {
                let signer = Arc::new(NodeKey {
                    key: SigningKey::from_bytes(&entropy.bytes()),
                    checked: Arc::clone(&checked),
                });
                let serving = [(&self.engines, Model::First), (&self.second, Model::Second)];
                let serving = serving.iter().filter(|(nodes, _)| nodes.contains(&index));
                let (step, further) = self.speed_of(index);
                let engines = serving.map(|(_, model)| Device {
                    model: *model,
                    step_us: step.0,
                    further_us: further.0,
                    token_us: self.prefill.get(&index).map_or(0, |it| it.0),
                    ..Device::default()
                });
                let engines = engines.collect();
                Node {
                    index,
                    me: signer.node(),
                    signer,
                    disk: Disk::default(),
                    boots: 0,
                    boot: None,
                    frozen: None,
                    engines,
                    split: None,
                    clock: NodeClock::new(self.clocks.get(&index).copied().unwrap_or_default()),
                    past: BTreeMap::new(),
                    input: None,
                    reasons: None,
                }
            })
            .collect();
        let owner = nodes.first().map_or(NodeId([0; 32]), |node| node.me);
        let network = network_of(owner, "");
        let ids: Vec<NodeId> = nodes.iter().map(|node| node.me).collect();
        for (node, split) in &self.splits {
            let model = crate::drivers::stages::model(split.names(&ids), split.layers);
            nodes[*node].split = Some(model);
        }
        let mut paths = Network::new(&self.net, ids.clone(), Entropy::from_seed(entropy.bytes()));
        paths.carries_frames = self.bare;
        let here = self.present();
        let mut world = World::new(self, paths, nodes);
        if !world.plan.traced {
            world.trace.entries = Trace::off();
        }
        if world.plan.checked {
            let checks = Checks::new(ids, &world.plan);
            world.trace.checks = Some(Box::new(checks));
        }
        let mut mesh = Mesh {
            world,
            network,
            owner: 0,
            forgot: BTreeMap::new(),
            issued: BTreeSet::new(),
            leaving: Vec::new(),
            household: BTreeMap::new(),
            renewed: BTreeSet::new(),
            struck_loads: BTreeSet::new(),
            commands: 0,
        };
        for node in here {
            mesh.start(node);
        }
        mesh
    }
}
