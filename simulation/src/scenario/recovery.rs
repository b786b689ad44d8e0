//! The expectation that nodes recover: they are healed, and must make progress.

mod reach;
#[cfg(test)]
mod tests;

use super::run::{Asked, Run};
use super::values::{Nodes, ensure};
use crate::builder::section;
use crate::drivers::fetcher::HubIs;
use crate::drivers::processes::Health;
use crate::event::NodeIndex;
use crate::{Answer, Ask, ClientId, DiskFault, EngineFault, Mesh, State, millis, secs};
use messages::downloader;
use messages::ports::fetcher::Unfinished;
use messages::request_proxy::Failure;
use messages::{Address, Micros, SignedRecord};
use reach::Core;
use std::collections::BTreeSet;

/// By then all sessions of the core are active, and all its nodes list what it serves: a supervisor
/// that gave up retries after 60 s, and a dial's back-off is 30 s at most.
const AGREEMENT: Micros = secs(120);
/// By then every request that faults have troubled is over.
const ENDING: Micros = secs(120);
/// By then a worker finds out that its engine has lost a step, after 30 s of silence. Then the
/// engine loads again.
const FOUND_OUT: Micros = secs(31);
/// By then a node with a new address finds out which peers it has lost.
const MOVED: Micros = secs(3);
/// By then a healthy core answers a request of ten tokens, or reports why it cannot.
const ANSWERING: Micros = secs(20);
/// By then a node that was told to stop is gone: answers have ten seconds.
const STOPPING: Micros = secs(12);
/// By then the owner's revocation is on its disk, if nothing goes wrong.
const TOLD: Micros = secs(1);
/// By then members ask a provider again that has refused them for a pause or a limit.
const REFUSED: Micros = secs(31);
/// By then a library has been retried, and has digested every large file of a seed.
const LIBRARY: Micros = secs(300);
/// By then parked actors run again, two nodes have met, and a helper has been asked again.
const SPLIT: Micros = secs(180);
/// By then parked actors run again, and a steward has repeated the step that it waits for.
const REMOVAL: Micros = secs(180);
/// By then a download has left its members and has finished from the hub.
const DOWNLOAD: Micros = secs(60);
/// The first try may find its downloader parked, and the second a member's wrong bytes in its file.
const DOWNLOAD_TRIES: usize = 4;
/// How long a client waits before it asks again, when all providers were full.
const AGAIN: Micros = secs(1);
/// How long the core's sessions have to stay unchanged.
const CALM: Micros = secs(20);
/// How often a wait checks its condition.
const LOOK: Micros = millis(20);
/// By then missed records are found: a node syncs with each neighbour at least once a minute, and
/// passes on what it learns.
const SAME: Micros = secs(130);
/// How long an abandoned request would take by itself: minutes.
const LONG: Micros = secs(400);
/// From a request until it is abandoned: a provider serves it by then.
const SERVED: Micros = millis(500);
/// By then no provider works for a client that went away.
const CANCELLED: Micros = secs(2);
/// By then no provider works for a node that cannot report any more that it is gone: a connection
/// is given up after ten seconds of silence, and a node that was down has met the others again.
const GIVEN_UP: Micros = secs(40);
/// By then a worker has served as many jobs as one member may have there.
const SERVED_TO_THE_END: Micros = secs(60);
/// Tokens of the requests by which progress is judged.
const TOKENS: u32 = 10;

/// What happened before, as far as it determines what nodes must do afterwards.
#[derive(Clone, Debug, Default)]
pub(crate) struct FaultHistory {
    /// The nodes that got another address.
    pub(crate) moved: BTreeSet<NodeIndex>,
    /// The nodes whose tickets were revoked.
    pub(crate) revoked: BTreeSet<NodeIndex>,
    /// Whether an engine stood still.
    pub(super) engines_stood: bool,
    /// Whether a member opened job streams that bypass its own request actors.
    pub(super) has_streams: bool,
    /// Whether an owner paused or set a limit.
    pub(super) has_rules: bool,
    /// Whether a node has had a model's file.
    pub(super) has_model_files: bool,
    /// Whether a user has begun a download.
    pub(super) has_downloads: bool,
}

/// How long nodes took to recover.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Recovered {
    /// From the healing until the last session is active, in microseconds.
    pub(crate) agreed_us: u64,
    /// From then to the end of the last request that faults had troubled, in microseconds.
    pub(crate) ended_us: u64,
}

/// How a request is abandoned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    /// Its client goes away.
    Client,
    /// The gateway dies, and with it every client's connection.
    Gateway,
    /// The request's own actor dies.
    Request,
    /// The transport dies, and then the client goes away: no provider can be told.
    Transport,
    /// The power of the node fails, and comes back.
    Power,
}

const LOSSES: [Loss; 8] = [
    Loss::Client,
    Loss::Client,
    Loss::Client,
    Loss::Client,
    Loss::Gateway,
    Loss::Request,
    Loss::Transport,
    Loss::Power,
];

impl Run<'_> {
    pub(super) fn recovers(&mut self, nodes: &Nodes) -> Result<(), String> {
        let failures = self.recover(nodes);
        ensure(failures.is_empty(), || failures.join("\n"))
    }

    /// Heals these nodes, and returns what they fail to do.
    pub(crate) fn recover(&mut self, nodes: &Nodes) -> Vec<String> {
        let all = (0..self.nodes()).collect();
        let nodes = match nodes {
            Nodes::All => &all,
            Nodes::Of(nodes) => nodes,
        };
        let core = Core::new(&self.mesh, nodes, &self.fault_history);
        let asked: Vec<Asked> = self.asked.values().flatten().cloned().collect();
        let mut recovery = Recovery::new(core, &self.fault_history, &mut self.mesh);
        recovery.heal();
        let fresh = recovery.progress(&asked);
        let (failures, recovered) = (recovery.failures, recovery.recovered);
        let all = self.asked.entry("who recovered".to_owned());
        all.or_default().extend(fresh);
        self.recovered = Some(recovered);
        failures
    }
}

struct Recovery<'a> {
    core: Core,
    fault_history: &'a FaultHistory,
    mesh: &'a mut Mesh,
    /// The nodes that had a session with a provider before the healing.
    had_provider: Vec<NodeIndex>,
    failures: Vec<String>,
    recovered: Recovered,
}

impl<'a> Recovery<'a> {
    fn new(core: Core, fault_history: &'a FaultHistory, mesh: &'a mut Mesh) -> Self {
        let (mut had_provider, engines) = (core.all(), &mesh.world.plan.engines);
        had_provider.retain(|node| engines.iter().any(|it| mesh.is_active(*node, *it)));
        Self {
            core,
            had_provider,
            fault_history,
            mesh,
            failures: Vec::new(),
            recovered: Recovered::default(),
        }
    }

    /// Heals the core. All other nodes stay as the faults left them, and are cut off from the core.
    fn heal(&mut self) {
        let Self { core, mesh, .. } = self;
        let (all, path) = (core.all(), mesh.world.plan.net.path);
        let others = (0..mesh.world.plan.nodes).filter(|node| !all.contains(node));
        let others: Vec<NodeIndex> = others.collect();
        mesh.disarm();
        mesh.relay_gone(false);
        mesh.nostr_gone(false);
        mesh.lose_updates(false);
        mesh.heal();
        mesh.cut(&all, &others);
        mesh.set_path(&all, &all, path);
        for node in &all {
            mesh.busy(*node, Micros(0));
            mesh.thaw(*node);
            for from in &all {
                mesh.read(*node, *from, true);
            }
        }
        // A node that was told to stop ends before it can start again.
        until(mesh, STOPPING, |mesh| {
            !all.iter().any(|node| mesh.is_leaving(*node))
        });
        for node in &all {
            mesh.start(*node);
            mesh.wedge(*node, false);
            mesh.engine(*node, EngineFault::None);
            mesh.disk(*node, DiskFault::None);
            // A frozen process stays frozen: the scheduler has to replace it.
            mesh.strike_processes(*node, |it| it.health == Health::Starved, Health::Well);
        }
        // Only time ends a clog.
        mesh.run_for(mesh.clogged_for());
        self.finish_removals(&all);
        self.revoke_again();
        if self.fault_history.has_rules {
            self.lift_rules(&all);
        }
        if !self.mesh.world.plan.splits.is_empty() {
            self.finish_splits(&all);
        }
        if self.fault_history.has_downloads {
            self.finish_downloads(&all);
        }
        let are_settled = |mesh: &Mesh| all.iter().all(|node| mesh.is_library_settled(*node));
        if self.fault_history.has_model_files && !self.mesh.run_until(LIBRARY, are_settled) {
            let what = "a library has not checked its files, or not stored its changes";
            self.failures.push(what.to_owned());
        }
    }

    /// A model finds its named helper again, if the two can meet. Then its user serves it whole,
    /// because the other helpers may all be gone, and no memory stays lent.
    fn finish_splits(&mut self, all: &[NodeIndex]) {
        for (owner, split) in self.mesh.world.plan.splits.clone() {
            let is_in = |node: &NodeIndex| self.core.members.contains(node);
            let can_help = |helper: &&NodeIndex| {
                is_in(&owner) && is_in(helper) && self.core.must_meet(owner, **helper)
            };
            // Each computer holds five layers.
            let needed = split.layers.div_ceil(5) as usize - 1;
            let named = split.with.iter().find(can_help);
            let others = all.iter().filter(|it| **it != owner && Some(*it) != named);
            let helpers = named.into_iter().chain(others.filter(can_help));
            let helpers = Vec::from_iter(helpers.copied().take(needed.max(1)));
            if let Some(helper) = named.filter(|_| !self.core.is_bounded && helpers.len() >= needed)
            {
                let end = self.mesh.time() + SPLIT.0;
                while !self.mesh.is_helped(owner) && self.mesh.time() < end {
                    helpers.iter().for_each(|it| self.mesh.lend_memory(*it, 6));
                    self.mesh.run_for(TOLD);
                }
                if !self.mesh.is_helped(owner) {
                    self.failures
                        .push(format!("node {helper} does not help node {owner}"));
                }
            }
            self.mesh.unsplit(owner);
        }
        let is_free = |mesh: &Mesh| all.iter().all(|node| mesh.lent(*node) == 0);
        if !until(self.mesh, SPLIT, is_free) {
            self.failures
                .push("a helper keeps the memory of a stage".to_owned());
        }
    }

    /// The hub is back. Users try their failed downloads from it again, and give up the copies from
    /// members, who may all be gone.
    fn finish_downloads(&mut self, all: &[NodeIndex]) {
        let are_over = |mesh: &Mesh| all.iter().all(|node| mesh.are_downloads_over(*node));
        for _ in 0..DOWNLOAD_TRIES {
            for node in all {
                self.mesh.downloads_mut(*node).hub = HubIs::Well;
                for Unfinished { asked, .. } in self.mesh.downloads(*node).list.clone() {
                    let request = if asked.contains('/') {
                        downloader::Request::Start(asked)
                    } else {
                        downloader::Request::Forget(asked)
                    };
                    self.mesh.ask_downloader(*node, request);
                }
            }
            if self.mesh.run_until(DOWNLOAD, are_over) {
                return;
            }
        }
        self.failures.push("a download does not finish".to_owned());
    }

    /// The owners resume and remove their limits, and repeat that until it is stored.
    fn lift_rules(&mut self, all: &[NodeIndex]) {
        let end = self.mesh.time() + AGREEMENT.0;
        let mut left = all.to_vec();
        while !left.is_empty() && self.mesh.time() < end {
            for node in &left {
                self.mesh.lift_rules(*node);
            }
            self.mesh.run_for(TOLD);
            left.retain(|node| !self.mesh.has_no_rules(*node));
        }
        if !left.is_empty() {
            let what = format!("the owners of the nodes {left:?} cannot lift their rules");
            self.failures.push(what);
        }
        self.mesh.run_for(REFUSED);
    }

    /// A removal that has reached the disk is completed without its user.
    fn finish_removals(&mut self, all: &[NodeIndex]) {
        let are_done = |mesh: &Mesh| all.iter().all(|node| mesh.unfinished_changes(*node) == 0);
        if self.mesh.world.plan.steward && !until(self.mesh, REMOVAL, are_done) {
            let what = "a steward has not completed a removal";
            self.failures.push(what.to_owned());
        }
    }

    /// Power cuts and bad disks may have lost the owner's revocations. The user who made them
    /// notices that, and repeats them.
    fn revoke_again(&mut self) {
        if !self.core.members.contains(&0) {
            return;
        }
        for gone in &self.core.revoked {
            let end = self.mesh.time() + AGREEMENT.0;
            while !self.mesh.knows_revoked(0, *gone) && self.mesh.time() < end {
                self.mesh.revoke(*gone);
                self.mesh.run_for(TOLD);
            }
            if !self.mesh.knows_revoked(0, *gone) {
                let what = format!("the healed owner cannot revoke node {gone}");
                self.failures.push(what);
            }
        }
    }

    /// Sessions agree, troubled requests end, new ones are answered, and sessions stay.
    ///
    /// Returns the new requests.
    fn progress(&mut self, asked: &[Asked]) -> Vec<Asked> {
        let begun = self.mesh.time();
        if !self.is_well_in_time() && !self.is_well_once_asked() {
            let core = &self.core;
            let apart = core.apart(self.mesh);
            let wrong = wrong_lists(core, self.mesh);
            if !apart.is_empty() || !wrong.is_empty() {
                self.failures.push(format!(
                    "{AGREEMENT} after the healing: no session {apart:?}, lists of models that \
                     show whom nobody serves or hide who serves: {wrong:?}",
                ));
            }
            self.still_met();
            return Vec::new();
        }
        self.recovered.agreed_us = self.mesh.time() - begun;
        let begun = self.mesh.time();
        let (all, mut troubled) = (self.core.all(), asked.to_vec());
        troubled.retain(|one| all.contains(&one.client.node()) && !one.is_over(self.mesh));
        for one in &troubled {
            self.mesh.slow_reader(one.client, None);
        }
        self.ended(&troubled, ENDING);
        self.recovered.ended_us = self.mesh.time() - begun;
        let found_out = self.found_out();
        if found_out.0 > 0 {
            self.mesh.run_for(found_out);
            self.is_well_in_time();
        }
        let mut fresh = self.ask_core();
        fresh.extend(self.ask_libraries());
        self.mesh.run_for(CALM);
        if self.core.is_bounded {
            // Sessions of bounded neighbourhoods come and go, and a released node looks for other
            // neighbours.
            until(self.mesh, AGREEMENT, |mesh| self.core.agrees(mesh));
        }
        let apart = self.core.apart(self.mesh);
        self.none("a session of the healed core ended", &apart);
        self.same_records();
        self.still_met();
        self.abandon();
        self.lingering();
        fresh
    }

    /// How long the nodes that faults struck may fail to notice them.
    fn found_out(&self) -> Micros {
        match (
            self.fault_history.engines_stood,
            self.fault_history.moved.is_empty(),
        ) {
            (true, _) => FOUND_OUT,
            (false, false) => MOVED,
            (false, true) => Micros(0),
        }
    }

    fn still_met(&mut self) {
        let met = self.core.wrongly_met(self.mesh);
        self.none("who was revoked has a session", &met);
    }

    /// Pairs of nodes that are not as they must be are a failure.
    fn none(&mut self, what: &str, pairs: &[(NodeIndex, NodeIndex)]) {
        if !pairs.is_empty() {
            self.failures.push(format!("{what}: {pairs:?}"));
        }
    }

    fn is_well_in_time(&mut self) -> bool {
        let core = &self.core;
        let is_well = |mesh: &Mesh| core.agrees(mesh) && wrong_lists(core, mesh).is_empty();
        until(self.mesh, AGREEMENT, is_well)
    }

    /// In a large mesh, a node may find out that a provider is gone only when a client asks for its
    /// model: if no provider was its neighbour, or if the quarter of its sessions that it reserves
    /// for providers is too small for two models.
    fn is_well_once_asked(&mut self) -> bool {
        if !self.core.agrees(self.mesh) {
            return false;
        }
        let plan = &self.mesh.world.plan;
        let is_crowded = !plan.second.is_empty() && plan.neighbourhood.high() / 4 < 2;
        for node in wrong_lists(&self.core, self.mesh) {
            if !self.core.is_bounded || !is_crowded && self.had_provider.contains(&node) {
                return false;
            }
            self.mesh.ask(node, Ask::new(0).max_tokens(TOKENS));
        }
        let core = &self.core;
        let is_well = |mesh: &Mesh| core.agrees(mesh) && wrong_lists(core, mesh).is_empty();
        until(self.mesh, ANSWERING, is_well)
    }

    /// Every node of the core gets an answer. A client that is told that all providers are full
    /// asks again: jobs from outside the core may have to end first.
    fn ask_core(&mut self) -> Vec<Asked> {
        let end = self.mesh.time() + ANSWERING.0;
        let (mut nodes, mut asked) = (self.core.all(), Vec::new());
        while !nodes.is_empty() {
            let ask = |node: &NodeIndex| {
                let seed = *node as u64;
                let client = self.mesh.ask(*node, Ask::new(seed).max_tokens(TOKENS));
                Asked::new(self.mesh, client, (seed, Some(TOKENS)))
            };
            let fresh: Vec<_> = nodes.iter().map(ask).collect();
            self.ended(&fresh, ANSWERING);
            nodes.clear();
            for one in &fresh {
                let answer = self.mesh.answer(one.client);
                let is_full = matches!(answer.state, State::Failed(Failure::Busy { .. }));
                match is_full && self.mesh.time() < end {
                    true => nodes.push(one.client.node()),
                    false => self.judge_answer(one.client.node(), &answer),
                }
            }
            asked.extend(fresh);
            if !nodes.is_empty() {
                self.mesh.run_for(AGAIN);
            }
        }
        asked
    }

    /// Each model that a library offers answers, although the others may have to make room.
    fn ask_libraries(&mut self) -> Vec<Asked> {
        let (mut nodes, mut asked) = (self.mesh.world.plan.scheduled.clone(), Vec::new());
        nodes.retain(|node| self.core.all().contains(node));
        for node in nodes {
            self.mesh.run_for(AGREEMENT);
            let mut offered = self.mesh.models(node);
            let files = Vec::from_iter(
                self.mesh
                    .inventory(node)
                    .into_iter()
                    .flat_map(|it| it.files()),
            );
            offered.retain(|advert| files.iter().any(|it| it.id == advert.model));
            for advert in offered {
                let name = advert.name;
                let client = self
                    .mesh
                    .ask(node, Ask::new(0).model(&name).max_tokens(TOKENS));
                asked.push(Asked::new(self.mesh, client, (0, Some(TOKENS))));
                self.ended(&asked, ANSWERING);
                let state = self.mesh.answer(client).state;
                if !matches!(state, State::Finished { .. }) {
                    self.failures
                        .push(format!("node {node} offers {name}, and answers {state:?}"));
                }
            }
        }
        asked
    }

    fn judge_answer(&mut self, node: NodeIndex, answer: &Answer) {
        let finished = matches!(answer.state, State::Finished { .. });
        let served = self.core.is_served(self.mesh, node);
        if served.is_some_and(|served| served != finished) {
            self.failures.push(format!(
                "the healed core's node {node} is answered {:?} though providers are {}",
                answer.state,
                if finished { "gone" } else { "up" },
            ));
        }
    }

    /// Waits until these requests are over, which has to be within this time.
    fn ended(&mut self, asked: &[Asked], limit: Micros) {
        until(self.mesh, limit, |mesh| {
            asked.iter().all(|one| one.is_over(mesh))
        });
        for one in asked {
            if !one.is_over(self.mesh) {
                let answer = self.mesh.answer(one.client);
                let client = one.client;
                self.failures.push(format!(
                    "{client:?} is not over after {limit}: {:?}, {} pieces of text",
                    answer.state, answer.deltas
                ));
            }
        }
    }

    /// Neighbours of the core hold the same records, of all members: a node that has never met an
    /// author gets the author's credential.
    fn same_records(&mut self) {
        let all = self.core.all();
        let pairs = |mesh: &Mesh| -> Vec<(NodeIndex, NodeIndex)> {
            let pairs = all.iter().flat_map(|a| all.iter().map(|b| (*a, *b)));
            let met = pairs.filter(|(a, b)| a < b && mesh.is_active(*a, *b));
            met.collect()
        };
        let same = |mesh: &Mesh| {
            let mut pairs = pairs(mesh).into_iter();
            pairs.all(|(one, other)| mesh.holds_the_same(one, other))
        };
        if until(self.mesh, SAME, same) {
            return;
        }
        let of = |node: NodeIndex| -> BTreeSet<_> {
            let version = |signed: &SignedRecord| {
                let record = &signed.record;
                (record.key(), record.stamp, record.value.clone())
            };
            self.mesh.records(node).iter().map(version).collect()
        };
        let pairs = pairs(self.mesh).into_iter();
        let other: Vec<_> = pairs.filter(|(a, b)| of(*a) != of(*b)).collect();
        let what = format!("{SAME} after the healing they hold other records");
        self.none(&what, &other);
    }

    /// Starts long requests and abandons them: clients go away, and their servers fail.
    fn abandon(&mut self) {
        let (step, seed) = (self.mesh.world.plan.step, self.mesh.world.plan.seed);
        let tokens = u32::try_from(LONG.0 / step.0.max(1)).unwrap_or(u32::MAX);
        let tokens = tokens.min(kernel::scripted::CONTEXT_TOKENS / 2);
        if self.fault_history.has_streams {
            // Jobs without a request, which a member opened, are served to their end.
            let core = self.core.all();
            until(self.mesh, SERVED_TO_THE_END, |mesh| {
                left(mesh, &core).is_empty()
            });
        }
        let mut draw = section(seed, "end");
        let ask = |node: &NodeIndex| self.mesh.ask(*node, Ask::new(1).max_tokens(tokens));
        let clients: Vec<ClientId> = self.core.all().iter().map(ask).collect();
        self.mesh.run_for(SERVED);
        let only_clients = draw.below(2) == 0;
        for client in clients {
            let loss = LOSSES[draw.below(LOSSES.len() as u64) as usize];
            let loss = if only_clients { Loss::Client } else { loss };
            give_up(self.mesh, client, loss);
        }
        self.mesh.run_for(CANCELLED);
        if !only_clients {
            let core = self.core.all();
            until(self.mesh, GIVEN_UP, |mesh| left(mesh, &core).is_empty());
        }
    }

    /// Every request is over, and the abandoned ones are long given up: no actor works, waits or
    /// counts for them.
    fn lingering(&mut self) {
        self.failures.extend(left(self.mesh, &self.core.all()));
    }
}

/// Lets time pass until the condition holds, and checks it as often as it matters.
fn until(mesh: &mut Mesh, limit: Micros, holds: impl Fn(&Mesh) -> bool) -> bool {
    mesh.look_until(limit, LOOK, holds)
}

/// Nodes of the core whose clients see a model that no node serves, or do not see the one that is
/// served.
fn wrong_lists(core: &Core, mesh: &Mesh) -> Vec<NodeIndex> {
    let first = kernel::scripted::model();
    let is_wrong = |node: &NodeIndex| {
        let models = mesh.models(*node);
        let is_listed = models.iter().any(|advert| advert.model == first);
        let served = core.is_served(mesh, *node);
        served.is_some_and(|served| served != is_listed)
    };
    core.all().into_iter().filter(is_wrong).collect()
}

fn give_up(mesh: &mut Mesh, client: ClientId, loss: Loss) {
    let node = client.node();
    // A request that is not built yet cannot die, and will not learn of what died before it.
    let is_built = mesh.phase(node, Address::Proxy(client.request())).is_some();
    let loss = if is_built { loss } else { Loss::Client };
    match loss {
        Loss::Client => mesh.hang_up(client),
        Loss::Gateway => {
            mesh.kill_actor(node, Address::Gateway);
        }
        Loss::Request => {
            mesh.kill_actor(node, Address::Proxy(client.request()));
        }
        Loss::Transport => {
            mesh.kill_actor(node, Address::Transport);
            mesh.hang_up(client);
        }
        Loss::Power => {
            mesh.kill(node);
            mesh.start(node);
        }
    }
}

/// What is left of requests on these nodes.
fn left(mesh: &Mesh, core: &[NodeIndex]) -> Vec<String> {
    core.iter().flat_map(|node| left_on(mesh, *node)).collect()
}

pub(super) fn left_on(mesh: &Mesh, node: NodeIndex) -> Vec<String> {
    let mut left = Vec::new();
    let jobs = mesh.jobs(node);
    if jobs > 0 {
        left.push(format!("node {node} works on {jobs} jobs of nobody"));
    }
    for who in mesh.addresses(node) {
        // Whether the actor shows more than zero under one of these names.
        let reports = |names: &[&str]| {
            let shown = mesh.facts(node, who);
            let is_some = |(name, figure): &(&str, String)| names.contains(name) && figure != "0";
            shown.iter().any(is_some)
        };
        let what = if matches!(who, Address::Proxy(_)) {
            "a request is left"
        } else if matches!(who, Address::Stream(_)) {
            "a stream is left"
        } else if matches!(who, Address::Worker(_)) && reports(&["active", "queued"]) {
            "a worker counts jobs of nobody"
        } else if matches!(who, Address::Session(..)) && reports(&["jobs there", "jobs here"]) {
            "a session counts jobs of nobody"
        } else if who == Address::Lender && reports(&["admitted", "waiting"]) {
            "a lender keeps a reservation of nobody"
        } else if who == Address::Router && reports(&["waiting"]) {
            "a router keeps a question of nobody"
        } else {
            continue;
        };
        left.push(format!("node {node}: {what}: {who}"));
    }
    left
}
