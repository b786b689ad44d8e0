//! The simulator's interface for tests and commands.

pub(crate) mod actors;
mod downloads;
mod graph;
mod lending;
mod library;
mod mailboxes;
mod networks;
mod nodes;
mod paths;
pub(crate) mod placement;
mod records;
mod removals;
pub(crate) mod settings;
mod splits;
mod watching;

use crate::builder::MeshBuilder;
use crate::checkers::Seen;
use crate::costs::Costs;
use crate::drivers::gateway::{Answer, Ask};
use crate::drivers::processes::DEVICE;
use crate::event::{NodeIndex, Time};
use crate::network::{Latency, NetworkConfig, PathModel};
use crate::node::Boot;
use crate::world::World;
use messages::catalog_publisher::Machine;
use messages::router::Auto;
use messages::{
    Address, DeviceId, Digest, Label, Micros, ModelAdvert, Neighbourhood, NetworkId, NodeId,
    RequestId, TicketKey, inference_worker,
};
use std::collections::{BTreeMap, BTreeSet};

pub use graph::Graph;
pub use records::{About, Mode};

/// Identifies one client request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientId {
    pub(crate) node: NodeIndex,
    pub(crate) request: RequestId,
}

impl ClientId {
    /// The request id.
    #[must_use]
    pub const fn request(self) -> RequestId {
        self.request
    }

    /// The node that the client is connected to.
    #[must_use]
    pub const fn node(self) -> NodeIndex {
        self.node
    }
}

/// Statistics for a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    /// World time in microseconds.
    pub time_us: u64,
    /// The number of events: machine and driver steps, packet arrivals and deadlines.
    pub events: u64,
    /// The number of machine steps.
    pub steps: u64,
    /// Messages sent between actors on all nodes, including drivers.
    pub messages: u64,
    /// The number of trace entries.
    pub trace_events: u64,
    /// The trace digest. Identical runs have identical digests.
    pub trace: Digest,
    /// Packets sent.
    pub packets: u64,
    /// Frame bytes sent.
    pub bytes: u64,
    /// The number of unexpected actor exits.
    pub crashes: usize,
}

/// A simulated mesh, fully determined by its seed and the calls made on it.
pub struct Mesh {
    pub(crate) world: World,
    pub(crate) network: NetworkId,
    /// The network's owner, which signs its tickets.
    pub(crate) owner: NodeIndex,
    /// Nodes that left the network and rejoined with a new ticket: how often, and when each was
    /// last invited.
    pub(crate) forgot: BTreeMap<NodeId, (u64, messages::Wall)>,
    /// Tickets issued to community members, each paired with the network's owner.
    pub(crate) issued: BTreeSet<(NodeIndex, TicketKey)>,
    /// Nodes that are draining.
    pub(crate) leaving: Vec<nodes::Leaving>,
    /// Nodes that created a network with a dedicated key, or joined one by invitation.
    pub(crate) household: BTreeMap<NodeIndex, messages::roster::Seed>,
    /// Nodes that may have received a new ticket from a steward.
    pub(crate) renewed: BTreeSet<NodeIndex>,
    /// The node and model of each process that had a fault injected while loading.
    pub(crate) struck_loads: BTreeSet<(NodeIndex, String)>,
    /// The number of user commands issued.
    pub(crate) commands: u64,
}

impl std::fmt::Debug for Mesh {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Mesh")
            .field("report", &self.report())
            .finish_non_exhaustive()
    }
}

impl Mesh {
    /// Starts building a mesh whose randomness derives entirely from `seed`.
    pub const fn seed(seed: u64) -> MeshBuilder {
        MeshBuilder {
            scheduled: Vec::new(),
            apps: std::sync::LazyLock::new(crate::apps::Apps::default),
            seed,
            nodes: 2,
            engines: Vec::new(),
            second: Vec::new(),
            expires: BTreeMap::new(),
            step: Micros::from_millis(20),
            prefill: BTreeMap::new(),
            speeds: BTreeMap::new(),
            net: NetworkConfig::new(PathModel::new(Latency::new(
                Micros::from_millis(2),
                Micros::from_millis(3),
            ))),
            shuffled: false,
            absent: Vec::new(),
            #[cfg(feature = "conformance")]
            hosts: false,
            bare: false,
            saved: false,
            traced: true,
            one_ticket: false,
            controllers: BTreeMap::new(),
            clocks: BTreeMap::new(),
            costs: Costs::NONE,
            checked: false,
            neighbourhood: Neighbourhood::DEFAULT,
            nostr: None,
            networks: Vec::new(),
            splits: BTreeMap::new(),
            slots: 16,
            steward: false,
            lan: false,
            placer: false,
            memory_mb: BTreeMap::new(),
            actors: BTreeMap::new(),
            invariants: Vec::new(),
        }
    }

    /// Advances time by `span`.
    pub fn run_for(&mut self, span: Micros) {
        let until = self.world.time + span.0;
        while self.advance(until) {}
    }

    /// Runs until the condition holds or `limit` elapses. Returns whether it holds.
    pub fn run_until(&mut self, limit: Micros, mut holds: impl FnMut(&Self) -> bool) -> bool {
        let until = self.world.time + limit.0;
        while !holds(self) {
            if !self.advance(until) {
                return holds(self);
            }
        }
        true
    }

    /// Like `run_until`, but checks an expensive condition only once per `look` interval.
    pub(crate) fn look_until(
        &mut self,
        limit: Micros,
        look: Micros,
        holds: impl Fn(&Self) -> bool,
    ) -> bool {
        let end = self.world.time + limit.0;
        while !holds(self) {
            if self.world.time >= end {
                return false;
            }
            self.run_for(look);
        }
        true
    }

    /// Processes one event. Returns false if none is due within `span`.
    pub fn step(&mut self, span: Micros) -> bool {
        let until = self.world.time + span.0;
        self.advance(until)
    }

    /// Sends a request from a client of this node.
    pub fn ask(&mut self, node: NodeIndex, mut ask: Ask) -> ClientId {
        ask.restrict(|it| self.id(it));
        let arrived = self.world.now(node).wall;
        let place = &mut self.world.nodes[node];
        let me = place.me;
        let request = place.next_request();
        let boot = place.boot.as_ref();
        if boot.is_some_and(|boot| boot.live(Address::Gateway).is_some()) {
            let mut seed = ask.seed_for(request, me, arrived);
            self.world.show(node, &Seen::Asked(&seed));
            if ask.is_auto {
                (seed.model, seed.auto) = (Label::truncated(Auto::NAME), Some(self.auto(node)));
            }
            self.world.with_drivers(node, |drivers, _, ctx| {
                drivers.gateway.ask_as(ctx.now, ask.account, seed, ctx.out);
            });
        } else {
            place.past.insert(request, Answer::refused());
        }
        ClientId { node, request }
    }

    /// The response as the client has seen it so far.
    #[must_use]
    pub fn answer(&self, client: ClientId) -> Answer {
        let answer = self.world.answer(client.node, client.request);
        answer.cloned().unwrap_or_default()
    }

    /// Disconnects a client.
    pub fn hang_up(&mut self, client: ClientId) {
        let ClientId { node, request } = client;
        self.world.show(node, &Seen::HungUp(request));
        self.world.with_drivers(node, |drivers, _, ctx| {
            drivers.gateway.hang_up(request, ctx.out);
        });
    }

    /// Limits a client's read rate. With `None` it reads text as fast as it arrives.
    pub fn slow_reader(&mut self, client: ClientId, bytes_per_sec: Option<u64>) {
        self.world.with_drivers(client.node, |drivers, _, ctx| {
            let gateway = &mut drivers.gateway;
            gateway.set_pace(ctx.now, client.request, bytes_per_sec, ctx.out);
        });
    }

    /// Response bytes that the client has not read yet.
    #[must_use]
    pub fn unread(&self, client: ClientId) -> usize {
        self.boot(client.node)
            .map_or(0, |boot| boot.drivers.gateway.waiting(client.request))
    }

    /// All addresses in use on a node.
    #[must_use]
    pub fn addresses(&self, node: NodeIndex) -> Vec<Address> {
        let boot = self.boot(node).into_iter();
        let addresses = boot.flat_map(|boot| boot.switchboard.addresses());
        addresses.map(|(who, _)| who).collect()
    }

    /// The models that this node lists to its clients.
    #[must_use]
    pub fn models(&self, node: NodeIndex) -> Vec<ModelAdvert> {
        self.boot(node)
            .map_or_else(Vec::new, |boot| boot.drivers.gateway.models.clone())
    }

    /// Whether `node` considers its session with `peer` active.
    #[must_use]
    pub fn is_active(&self, node: NodeIndex, peer: NodeIndex) -> bool {
        let who = Address::Session(self.network, self.id(peer));
        self.phase(node, who)
            .is_some_and(|phase| phase.eq_ignore_ascii_case("active"))
    }

    /// An actor's phase, as shown in the console.
    #[must_use]
    pub fn phase(&self, node: NodeIndex, who: Address) -> Option<String> {
        let view = self.world.view(node, who);
        view.map(|view| view.phase.to_owned())
    }

    /// An actor's facts, as shown in the console.
    #[must_use]
    pub fn facts(&self, node: NodeIndex, who: Address) -> Vec<(&'static str, String)> {
        let view = self.world.view(node, who);
        view.map_or_else(Vec::new, |view| view.facts)
    }

    pub(crate) fn fact(&self, node: NodeIndex, who: Address, name: &str) -> Option<String> {
        let mut facts = self.facts(node, who).into_iter();
        facts.find_map(|(of, value)| (of == name).then_some(value))
    }

    pub(crate) fn boot(&self, node: NodeIndex) -> Option<&Boot> {
        self.world.nodes[node].boot.as_ref()
    }

    /// A node's id.
    #[must_use]
    pub fn id(&self, node: NodeIndex) -> NodeId {
        self.world.nodes[node].me
    }

    /// Looks up a node's index by id.
    #[must_use]
    pub fn index(&self, id: NodeId) -> Option<NodeIndex> {
        self.world.nodes.iter().position(|node| node.me == id)
    }

    /// The selected network. By default all nodes share a single one.
    #[must_use]
    pub const fn network(&self) -> NetworkId {
        self.network
    }

    /// Injects a message into a node.
    pub fn tell(&mut self, node: NodeIndex, message: messages::Message) {
        self.world.tell(node, message);
    }

    /// Unexpected actor exits, in order.
    #[must_use]
    pub fn crashes(&self) -> Vec<String> {
        self.world.crashes.clone()
    }

    /// World time.
    #[must_use]
    pub const fn time(&self) -> Time {
        self.world.time
    }

    /// Statistics for the run so far.
    #[must_use]
    pub fn report(&self) -> Report {
        Report {
            time_us: self.world.time,
            events: self.world.happened,
            steps: self.world.steps,
            messages: self.world.messages,
            trace_events: self.world.trace.entries.events(),
            trace: self.world.trace.entries.digest(),
            packets: self.world.network.packets,
            bytes: self.world.network.bytes,
            crashes: self.world.crashes.len(),
        }
    }

    fn plan(&self, node: NodeIndex, boot: u64) -> tree::TreeConfig {
        let place = &self.world.nodes[node];
        let me = place.me;
        let devices = (0..).map(DeviceId).take(place.engines.len());
        let scheduled = self.world.plan.scheduled.contains(&node).then_some(DEVICE);
        let workers = devices
            .chain(scheduled)
            .map(|device| inference_worker::Seed {
                me,
                device,
                slots: self.world.plan.slots,
                queue_max: 64,
                per_origin_max: 64,
                has_scheduler: device == DEVICE,
            });
        let networks = self.rosters((node, boot));
        tree::TreeConfig {
            apps: self.app_seeds(node, &networks),
            networks,
            workers: workers.collect(),
            machine: Machine {
                app_version: Label::truncated("simulated"),
                ram_mb: self.world.plan.memory_mb.get(&node).copied(),
                ..Machine::default()
            },
            control: false,
            downloads: !place.engines.is_empty(),
            splits: self.world.plan.splits.contains_key(&node),
            stages: !self.world.plan.splits.is_empty(),
            steward: self.world.plan.steward,
            lan: self.world.plan.lan,
            placer: self.world.plan.placer,
            access: self.world.plan.apps.disks.contains_key(&node),
            library_hub: (!place.engines.is_empty())
                .then(|| messages::model_name::DEFAULT_HUB.to_owned()),
        }
    }
}
