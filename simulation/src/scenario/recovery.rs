//! The `recovers` expectation: once healed, nodes must make progress.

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

/// Time for the core to activate all sessions and list all its models. A parked actor is retried
/// after 60 s, and dial backoff is at most 30 s.
const AGREEMENT: Micros = secs(120);
/// Time for all requests affected by faults to end.
const ENDING: Micros = secs(120);
/// The same for background requests, which wait 20 minutes for a model that has no computer left.
const BACKGROUND_ENDING: Micros = secs(20 * 60 + 120);
/// Time for a worker to detect a lost engine step (30 s of silence) and reload the engine.
const STALL_DETECTION: Micros = secs(31);
/// Time for a node with a new address to detect which peers it has lost.
const MOVED: Micros = secs(3);
/// Time for a healthy core to answer a ten-token request, or return an error.
const ANSWERING: Micros = secs(20);
/// Time for a draining node to stop: running jobs get ten seconds.
const STOPPING: Micros = secs(12);
/// Time for an owner's command to reach the disk, barring faults.
const PERSIST_TIME: Micros = secs(1);
/// Time for members to retry a provider that refused them because of a pause or limit.
const REFUSED: Micros = secs(31);
/// Time for a library to be retried and to hash all of a seed's large files.
const LIBRARY: Micros = secs(300);
/// Time for parked actors to restart, two nodes to connect, and a helper to be retried.
const SPLIT: Micros = secs(180);
/// Time for parked actors to restart and for a steward to retry its pending step.
const REMOVAL: Micros = secs(180);
/// Time for a download to give up on members and finish from the hub.
const DOWNLOAD: Micros = secs(60);
/// The first attempt may hit a parked downloader, and the second corrupt bytes from a member.
const DOWNLOAD_TRIES: usize = 4;
/// A client's retry delay when all providers are busy.
const RETRY_DELAY: Micros = secs(1);
/// How long the core's sessions must remain stable.
const STABLE_PERIOD: Micros = secs(20);
const POLL_INTERVAL: Micros = millis(20);
/// Time for records to converge: nodes sync with each neighbour at least once a minute, and forward
/// what they learn.
const SAME: Micros = secs(130);
/// How long an abandoned request would run if it were not cancelled.
const LONG: Micros = secs(400);
/// The delay before a request is abandoned, long enough for a provider to start serving it.
const SERVED: Micros = millis(500);
/// Time for providers to cancel the jobs of a disconnected client.
const CANCELLED: Micros = secs(2);
/// Time for providers to cancel the jobs of a node that cannot notify them: connections time out
/// after ten seconds, and a restarted node has to reconnect.
const GIVEN_UP: Micros = secs(40);
/// Time for a worker to finish the maximum number of jobs that one member may submit.
const SERVED_TO_THE_END: Micros = secs(60);
/// The token count of the requests that test for progress.
const TOKENS: u32 = 10;

/// The facts about earlier faults that determine what recovery requires.
#[derive(Clone, Debug, Default)]
pub(crate) struct FaultHistory {
    /// The nodes whose address changed.
    pub(crate) moved: BTreeSet<NodeIndex>,
    pub(crate) revoked: BTreeSet<NodeIndex>,
    /// The nodes that took a new ticket after theirs was revoked or could expire. Their roles end.
    pub(super) invited_again: BTreeSet<NodeIndex>,
    /// Whether an engine has stalled.
    pub(super) engines_stood: bool,
    /// Whether a member opened job streams that bypass its own request actors.
    pub(super) has_streams: bool,
    /// Whether an owner paused or set a limit.
    pub(super) has_rules: bool,
    pub(super) has_model_files: bool,
    pub(super) has_downloads: bool,
}

/// How long nodes took to recover.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Recovered {
    /// Microseconds from healing until the last session is active.
    pub(crate) agreed_us: u64,
    /// Microseconds from then until the last request affected by faults ends.
    pub(crate) ended_us: u64,
}

/// How a request is abandoned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    /// The client disconnects.
    Client,
    /// The gateway crashes, dropping all client connections.
    Gateway,
    /// The request's own actor crashes.
    Request,
    /// The transport crashes before the client disconnects, so no provider can be notified.
    Transport,
    /// The node loses power and reboots.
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

    /// Heals these nodes and returns any recovery failures.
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
    /// The nodes that had a session with a provider before healing.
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

    /// Heals the core and partitions it from the other nodes, which keep their faults.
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
        // A draining node must stop before it can be restarted.
        until(mesh, STOPPING, |mesh| {
            !all.iter().any(|node| mesh.is_leaving(*node))
        });
        for node in &all {
            mesh.start(*node);
            mesh.wedge(*node, false);
            mesh.engine(*node, EngineFault::None);
            mesh.disk(*node, DiskFault::None);
            // Leave frozen processes frozen: the scheduler must replace them.
            mesh.strike_processes(*node, |it| it.health == Health::Starved, Health::Well);
        }
        // Clogs cannot be healed, so wait for them to expire.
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

    /// Checks that a split model regains its named helper, if reachable. Then unsplits it, since
    /// the other helpers may be gone, and checks that all lent memory is released.
    fn finish_splits(&mut self, all: &[NodeIndex]) {
        for (owner, split) in self.mesh.world.plan.splits.clone() {
            let is_in = |node: &NodeIndex| self.core.members.contains(node);
            let can_help = |helper: &&NodeIndex| {
                let is_same = !self.fault_history.invited_again.contains(helper);
                is_same && is_in(&owner) && is_in(helper) && self.core.must_meet(owner, **helper)
            };
            // Each computer holds five layers.
            let needed = split.layers.div_ceil(5) as usize - 1;
            // Only those that are named may help.
            let named = split.with.iter().find(can_help);
            let helpers = split.with.iter().filter(can_help);
            let helpers = Vec::from_iter(helpers.copied().take(needed.max(1)));
            if let Some(helper) = named.filter(|_| !self.core.is_bounded && helpers.len() >= needed)
            {
                let end = self.mesh.time() + SPLIT.0;
                while !self.mesh.is_helped(owner) && self.mesh.time() < end {
                    helpers.iter().for_each(|it| self.mesh.lend_memory(*it, 6));
                    self.mesh.run_for(PERSIST_TIME);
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

    /// Restores the hub and retries failed downloads from it. Cancels copies from members, since
    /// those may all be gone.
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

    /// Resumes lending and removes limits, retrying until the change is stored.
    fn lift_rules(&mut self, all: &[NodeIndex]) {
        let end = self.mesh.time() + AGREEMENT.0;
        let mut left = all.to_vec();
        while !left.is_empty() && self.mesh.time() < end {
            for node in &left {
                self.mesh.lift_rules(*node);
            }
            self.mesh.run_for(PERSIST_TIME);
            left.retain(|node| !self.mesh.has_no_rules(*node));
        }
        if !left.is_empty() {
            let what = format!("the owners of the nodes {left:?} cannot lift their rules");
            self.failures.push(what);
        }
        self.mesh.run_for(REFUSED);
    }

    /// Checks that a persisted removal completes without user action.
    fn finish_removals(&mut self, all: &[NodeIndex]) {
        let are_done = |mesh: &Mesh| all.iter().all(|node| mesh.unfinished_changes(*node) == 0);
        if self.mesh.world.plan.steward && !until(self.mesh, REMOVAL, are_done) {
            let what = "a steward has not completed a removal";
            self.failures.push(what.to_owned());
        }
    }

    /// Repeats any revocations lost to power cuts or disk faults, as the owner would.
    fn revoke_again(&mut self) {
        if !self.core.members.contains(&0) {
            return;
        }
        for gone in &self.core.revoked {
            let end = self.mesh.time() + AGREEMENT.0;
            while !self.mesh.knows_revoked(0, *gone) && self.mesh.time() < end {
                self.mesh.revoke(*gone);
                self.mesh.run_for(PERSIST_TIME);
            }
            if !self.mesh.knows_revoked(0, *gone) {
                let what = format!("the healed owner cannot revoke node {gone}");
                self.failures.push(what);
            }
        }
    }

    /// Checks that sessions converge and stay up, old requests end, and new ones are answered.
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
        let may_wait = |one: &mut Asked| {
            let is_served = self.core.is_served(self.mesh, one.client.node()) == Some(true);
            one.is_background && (one.is_selective || !is_served)
        };
        let background = Vec::from_iter(troubled.extract_if(.., may_wait));
        self.ended(&troubled, ENDING);
        self.recovered.ended_us = self.mesh.time() - begun;
        self.ended(&background, BACKGROUND_ENDING);
        let found_out = self.found_out();
        if found_out.0 > 0 {
            self.mesh.run_for(found_out);
            self.is_well_in_time();
        }
        let mut fresh = self.ask_core();
        fresh.extend(self.ask_libraries());
        self.mesh.run_for(STABLE_PERIOD);
        if self.core.is_bounded {
            // Sessions churn in bounded neighbourhoods, and a dropped node looks for new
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

    /// How long nodes may take to detect the faults that hit them.
    fn found_out(&self) -> Micros {
        match (
            self.fault_history.engines_stood,
            self.fault_history.moved.is_empty(),
        ) {
            (true, _) => STALL_DETECTION,
            (false, false) => MOVED,
            (false, true) => Micros(0),
        }
    }

    fn still_met(&mut self) {
        let met = self.core.wrongly_met(self.mesh);
        self.none("who was revoked has a session", &met);
    }

    /// Records a failure if there are any offending pairs.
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

    /// In a large mesh, a node may only notice a lost provider when a client requests its model.
    /// This happens if it had no provider as a neighbour, or if the quarter of its sessions
    /// reserved for providers is too small for two models.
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

    /// Checks that every core node gets a response. Clients retry on busy errors, since jobs from
    /// outside the core may have to finish first.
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
                self.mesh.run_for(RETRY_DELAY);
            }
        }
        asked
    }

    /// Checks that every model a library offers responds, even if others must be evicted.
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

    /// Waits for these requests to end, and records a failure for any that exceed the limit.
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

    /// Checks that neighbours in the core hold the same records from all members. A node that has
    /// never met an author receives the author's credential.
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

    /// Starts long requests, then abandons them through disconnects and crashes.
    fn abandon(&mut self) {
        let (step, seed) = (self.mesh.world.plan.step, self.mesh.world.plan.seed);
        let tokens = u32::try_from(LONG.0 / step.0.max(1)).unwrap_or(u32::MAX);
        let tokens = tokens.min(kernel::scripted::CONTEXT_TOKENS / 2);
        if self.fault_history.has_streams {
            // Jobs that a member opened without a request run to completion.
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

    /// Checks that ended and abandoned requests have left no jobs, actors or counters behind.
    fn lingering(&mut self) {
        self.failures.extend(left(self.mesh, &self.core.all()));
    }
}

/// Runs the mesh until the condition holds or the limit expires, polling periodically.
fn until(mesh: &mut Mesh, limit: Micros, holds: impl Fn(&Mesh) -> bool) -> bool {
    mesh.look_until(limit, POLL_INTERVAL, holds)
}

/// Core nodes that list a model which no node serves, or omit one that is served.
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
    // A request actor that has not started yet can neither crash nor see earlier crashes.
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

/// Describes the request state leaked on these nodes.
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
        // Whether any of these counters is non-zero.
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
