//! The world as tests and commands use it.

pub(crate) mod actors;
mod downloads;
mod graph;
mod lending;
mod library;
mod mailboxes;
mod networks;
mod nodes;
mod paths;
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
use crate::network::{Latency, PathModel, Plan};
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

/// One request of one client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientId {
    pub(crate) node: NodeIndex,
    pub(crate) request: RequestId,
}

impl ClientId {
    /// Its request.
    #[must_use]
    pub const fn request(self) -> RequestId {
        self.request
    }

    /// The node that the client talks to.
    #[must_use]
    pub const fn node(self) -> NodeIndex {
        self.node
    }
}

/// The figures of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    /// World time in microseconds.
    pub time_us: u64,
    /// The number of events: steps of machines and drivers, packets that arrived, deadlines.
    pub events: u64,
    /// The number of machine steps.
    pub steps: u64,
    /// Messages between the actors of all nodes, their drivers included.
    pub messages: u64,
    /// Entries of the trace.
    pub trace_events: u64,
    /// The trace's digest: equal for equal runs.
    pub trace: Digest,
    /// Packets sent.
    pub packets: u64,
    /// Bytes of frames sent.
    pub bytes: u64,
    /// Incarnations that ended without being told to.
    pub crashes: usize,
}

/// A mesh in virtual time. The seed and the calls determine all of it.
pub struct Mesh {
    pub(crate) world: World,
    pub(crate) network: NetworkId,
    /// The owner, who signs its tickets.
    pub(crate) owner: NodeIndex,
    /// The nodes that have forgotten the network, and how often. Each time they returned by a new
    /// ticket.
    /// The time is that of its last invitation.
    pub(crate) forgot: BTreeMap<NodeId, (u64, messages::Wall)>,
    /// The tickets by which members of a community joined, under the network's owner.
    pub(crate) issued: BTreeSet<(NodeIndex, TicketKey)>,
    /// The nodes that leave.
    pub(crate) leaving: Vec<nodes::Leaving>,
    /// Nodes that began a network with a key of its own, or joined it by an invitation.
    pub(crate) household: BTreeMap<NodeIndex, messages::roster::Seed>,
    /// The nodes that may have got a new ticket from a steward.
    pub(crate) renewed: BTreeSet<NodeIndex>,
    /// The models whose processes were struck while they loaded, with their nodes.
    pub(crate) struck_loads: BTreeSet<(NodeIndex, String)>,
    /// The number of commands that users have given.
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
    /// A mesh whose every draw comes from this seed.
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
            net: Plan::new(PathModel::new(Latency::new(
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
            actors: BTreeMap::new(),
            invariants: Vec::new(),
        }
    }

    /// Lets time pass.
    pub fn run_for(&mut self, span: Micros) {
        let until = self.world.time + span.0;
        while self.advance(until) {}
    }

    /// Lets time pass until the condition holds, at most this long. Returns whether it holds.
    pub fn run_until(&mut self, limit: Micros, mut holds: impl FnMut(&Self) -> bool) -> bool {
        let until = self.world.time + limit.0;
        while !holds(self) {
            if !self.advance(until) {
                return holds(self);
            }
        }
        true
    }

    /// The same for a condition that is costly to check: it is checked each time this span is over.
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

    /// Processes one event. Returns whether there was one within this span.
    pub fn step(&mut self, span: Micros) -> bool {
        let until = self.world.time + span.0;
        self.advance(until)
    }

    /// A client of this node sends a request.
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

    /// What a client has seen so far.
    #[must_use]
    pub fn answer(&self, client: ClientId) -> Answer {
        let answer = self.world.answer(client.node, client.request);
        answer.cloned().unwrap_or_default()
    }

    /// A client disconnects.
    pub fn hang_up(&mut self, client: ClientId) {
        let ClientId { node, request } = client;
        self.world.show(node, &Seen::HungUp(request));
        self.world.with_drivers(node, |drivers, _, ctx| {
            drivers.gateway.hang_up(request, ctx.out);
        });
    }

    /// Sets how many bytes per second a client reads from now on. Without a number it reads text as
    /// fast as it arrives.
    pub fn slow_reader(&mut self, client: ClientId, bytes_per_sec: Option<u64>) {
        self.world.with_drivers(client.node, |drivers, _, ctx| {
            let gateway = &mut drivers.gateway;
            gateway.set_pace(ctx.now, client.request, bytes_per_sec, ctx.out);
        });
    }

    /// The bytes of its answer that a client has not yet read.
    #[must_use]
    pub fn unread(&self, client: ClientId) -> usize {
        self.boot(client.node)
            .map_or(0, |boot| boot.drivers.gateway.waiting(client.request))
    }

    /// Every address that is in use on a node.
    #[must_use]
    pub fn addresses(&self, node: NodeIndex) -> Vec<Address> {
        let boot = self.boot(node).into_iter();
        let addresses = boot.flat_map(|boot| boot.switchboard.addresses());
        addresses.map(|(who, _)| who).collect()
    }

    /// The models that a client of this node would be shown.
    #[must_use]
    pub fn models(&self, node: NodeIndex) -> Vec<ModelAdvert> {
        self.boot(node)
            .map_or_else(Vec::new, |boot| boot.drivers.gateway.models.clone())
    }

    /// Whether a node's session with another is active, as that node sees it.
    #[must_use]
    pub fn is_active(&self, node: NodeIndex, peer: NodeIndex) -> bool {
        let who = Address::Session(self.network, self.id(peer));
        self.phase(node, who)
            .is_some_and(|phase| phase.eq_ignore_ascii_case("active"))
    }

    /// The phase of an actor of a node, as a console would show it.
    #[must_use]
    pub fn phase(&self, node: NodeIndex, who: Address) -> Option<String> {
        let view = self.world.view(node, who);
        view.map(|view| view.phase.to_owned())
    }

    /// The figures of an actor of a node, as a console would show them.
    #[must_use]
    pub fn facts(&self, node: NodeIndex, who: Address) -> Vec<(&'static str, String)> {
        let view = self.world.view(node, who);
        view.map_or_else(Vec::new, |view| view.facts)
    }

    /// One of these figures.
    fn fact(&self, node: NodeIndex, who: Address, name: &str) -> Option<String> {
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

    /// The index of a node, by its id.
    #[must_use]
    pub fn index(&self, id: NodeId) -> Option<NodeIndex> {
        self.world.nodes.iter().position(|node| node.me == id)
    }

    /// The selected network: if there is only one, the one that all nodes share.
    #[must_use]
    pub const fn network(&self) -> NetworkId {
        self.network
    }

    /// Sends a message to an actor of a node, from outside.
    pub fn tell(&mut self, node: NodeIndex, message: messages::Message) {
        self.world.tell(node, message);
    }

    /// Incarnations that ended without being told to, in order.
    #[must_use]
    pub fn crashes(&self) -> Vec<String> {
        self.world.crashes.clone()
    }

    /// World time.
    #[must_use]
    pub const fn time(&self) -> Time {
        self.world.time
    }

    /// The figures of the run so far.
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

    fn plan(&self, node: NodeIndex, boot: u64) -> tree::Plan {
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
        tree::Plan {
            apps: self.app_seeds(node, &networks),
            networks,
            workers: workers.collect(),
            machine: Machine {
                app_version: Label::truncated("simulated"),
                ..Machine::default()
            },
            control: false,
            downloads: !place.engines.is_empty(),
            splits: self.world.plan.splits.contains_key(&node),
            stages: !self.world.plan.splits.is_empty(),
            steward: self.world.plan.steward,
            lan: self.world.plan.lan,
            access: self.world.plan.apps.disks.contains_key(&node),
            library_hub: (!place.engines.is_empty())
                .then(|| messages::model_name::DEFAULT_HUB.to_owned()),
        }
    }
}
