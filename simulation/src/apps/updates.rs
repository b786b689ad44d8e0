//! Simulates updates with the real updater, a release server, and a program that drains and
//! restarts its node. It reports any request or restart that the user has not allowed, any restart
//! with an outdated download, and any two computers that share a model and are down for automatic
//! updates together.

#[cfg(test)]
mod tests;

use crate::checkers::Seen;
use crate::event::{NodeIndex, Time};
use crate::mesh::actors::Invariant;
use crate::{Mesh, MeshBuilder, secs};
use actor::{Registration, Task};
use messages::{Address, DeviceId, Micros};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use updater::installer::{Command, Failure, INSTALLER, Release, Report, State};
use updater::{Message, Mode, Models, Request, UPDATER, Updater};

/// The time between the end of a drain and the next boot.
pub(crate) const TRIAL: Micros = secs(3);
/// An updated provider reports this load time. It exceeds the updater's wait after a start.
const LOADING: Micros = secs(25);
/// How long a restarting computer must be waited for, less a margin for drifting clocks.
const AWAITED: Micros = secs(updater::ABSENCE.as_secs() * 9 / 10);

/// A user action on updates, or a change on the release server, which all nodes share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum UpdateAction {
    /// Sets `auto_update` to `off`.
    Off,
    /// Sets it to `notify`.
    Notify,
    /// Sets it to `install`.
    Automatic,
    /// Checks for a newer version.
    Check,
    /// Runs `mesh-node update`.
    Install,
    /// Publishes the next version. Its download takes 2 s, its trial 3 s, and loading 25 s.
    Publish,
    /// Publishes a version that fails its trial.
    PublishBroken,
    /// Takes the latest version back, so that the server offers the one before.
    Withdraw,
    /// Until the next release, the server does not answer and no restart begins.
    ServerDown,
}

/// The release server, and each node's installation.
#[derive(Clone, Debug, Default)]
pub(crate) struct Updates {
    pub(crate) nodes: Vec<NodeIndex>,
    shared: Arc<Mutex<Shared>>,
}

#[derive(Debug, Default)]
struct Shared {
    latest: u64,
    broken: BTreeSet<u64>,
    is_withdrawn: bool,
    is_down: bool,
    computers: BTreeMap<NodeIndex, Computer>,
    /// Commands that need the mesh: a node, and the version to restart with, if any.
    pending: Vec<(NodeIndex, Option<u64>)>,
    violation: Option<String>,
}

#[derive(Debug, Default)]
struct Computer {
    version: u64,
    state: State,
    /// The requests that it has sent to the server.
    requests: u64,
    cancellations: u64,
    /// Whether it has not checked since its last download began.
    has_downloaded: bool,
    /// Whether the latest version has changed in that time.
    is_outdated: bool,
    /// The setting at its boot, and what its user has chosen since.
    chosen: Vec<UpdateAction>,
    ready_at: Time,
    /// The latest update, until the node serves again.
    restart: Option<Restart>,
}

#[derive(Debug)]
struct Restart {
    version: u64,
    boot: u64,
    began: Time,
    /// The connected nodes that share a model, with their boots. Empty if the user ordered it.
    must_wait: Vec<(NodeIndex, u64)>,
}

impl Updates {
    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The version that is installed on a node.
    pub(crate) fn version(&self, node: NodeIndex) -> u64 {
        self.lock().computer(node).version
    }

    pub(crate) fn requests(&self, node: NodeIndex) -> u64 {
        self.lock().computer(node).requests
    }

    /// A new process knows nothing of earlier updates.
    pub(crate) fn on_boot(&self, node: NodeIndex) {
        use UpdateAction::{Automatic, Notify, Off};
        if let Some(Computer { state, chosen, .. }) = self.lock().computers.get_mut(&node) {
            (state.is_restarting, state.failed) = (false, None);
            let setting = chosen
                .drain(..)
                .rfind(|it| matches!(it, Off | Notify | Automatic));
            chosen.extend(setting);
        }
    }

    pub(crate) fn is_restarting(&self, node: NodeIndex) -> bool {
        self.nodes.contains(&node) && self.lock().computer(node).state.is_restarting
    }

    async fn run(self, node: NodeIndex, command: Command, task: Task) -> Result<Report, Failure> {
        match &command {
            Command::Inspect => {
                self.lock().pending.push((node, None));
                task.sleep(Duration::from_millis(1)).await;
                Ok(Report::State(self.lock().computer(node).state.clone()))
            }
            Command::Check => {
                let newer = self.lock().fetch(node, false);
                task.sleep(Duration::from_millis(100)).await;
                newer.map(Report::Newer)
            }
            Command::Download => {
                let cancellations = || self.lock().computer(node).cancellations;
                let before = cancellations();
                let newer = self.lock().fetch(node, true);
                for _chunk in 0..4 {
                    task.sleep(Duration::from_millis(500)).await;
                    if cancellations() != before {
                        return Ok(Report::Cancelled);
                    }
                }
                newer.map(Report::Newer)
            }
            Command::Cancel => {
                self.lock().computer(node).cancellations += 1;
                Ok(Report::Cancelled)
            }
            Command::Restart(version) => {
                let mut shared = self.lock();
                let version = version.parse().ok().filter(|_| !shared.is_down);
                let version = version.ok_or_else(|| Failure("the version is gone".to_owned()))?;
                if shared.computer(node).is_outdated {
                    shared.violation = Some(format!("node {node} installs an outdated download"));
                }
                shared.pending.push((node, Some(version)));
                Ok(Report::Restarting)
            }
        }
    }
}

impl Shared {
    fn computer(&mut self, node: NodeIndex) -> &mut Computer {
        self.computers.entry(node).or_default()
    }

    fn offer(&mut self, latest: u64, is_withdrawn: bool) {
        (self.latest, self.is_withdrawn) = (latest, is_withdrawn);
        (self.computers.values_mut()).for_each(|it| it.is_outdated = it.has_downloaded);
    }

    fn fetch(&mut self, node: NodeIndex, downloads: bool) -> Result<Option<Release>, Failure> {
        use UpdateAction::{Automatic, Check, Install, Notify};
        let computer = self.computer(node);
        computer.requests += 1;
        (computer.has_downloaded, computer.is_outdated) = (downloads, false);
        let installed = computer.version;
        if ![Notify, Automatic, Check, Install]
            .iter()
            .any(|it| computer.chosen.contains(it))
        {
            self.violation = Some(format!("node {node} contacts the server without consent"));
        }
        if self.is_down {
            return Err(Failure("the server does not answer".to_owned()));
        }
        let offered = self.latest.saturating_sub(u64::from(self.is_withdrawn));
        Ok((offered > installed).then(|| Release {
            version: offered.to_string(),
            obstacle: None,
        }))
    }
}

impl MeshBuilder {
    pub(crate) fn add_updaters(&mut self, nodes: &[NodeIndex]) {
        self.apps.updates.nodes = nodes.to_vec();
        for &node in nodes {
            let updates = self.apps.updates.clone();
            let driver = Registration::async_driver(INSTALLER, move || {
                let updates = updates.clone();
                move |command, task| updates.clone().run(node, command, task)
            });
            let actors = self.actors.entry(node).or_default();
            actors.extend([Updater::registration(), driver]);
        }
        if !nodes.is_empty() {
            let updates = self.apps.updates.clone();
            let check = move |_: &Mesh| updates.lock().violation.clone().map_or(Ok(()), Err);
            self.invariants.push(Invariant("updates", Box::new(check)));
        }
    }
}

impl Mesh {
    fn updates(&self) -> MutexGuard<'_, Shared> {
        self.world.plan.apps.updates.lock()
    }

    /// Returns false if the node has no updater.
    pub(crate) fn act_on_updates(&mut self, node: NodeIndex, action: UpdateAction) -> bool {
        if !self.world.plan.apps.updates.nodes.contains(&node) {
            return false;
        }
        let mut shared = self.updates();
        let computer = shared.computer(node);
        computer.chosen.push(action);
        let mut set = |mode| {
            computer.state.mode = Some(mode);
            Request::Reload
        };
        let request = match action {
            UpdateAction::Off => set(Mode::Off),
            UpdateAction::Notify => set(Mode::Notify),
            UpdateAction::Automatic => set(Mode::Install),
            UpdateAction::Check => Request::Check,
            UpdateAction::Install => Request::Install,
            UpdateAction::Publish | UpdateAction::PublishBroken => {
                let next = shared.latest + 1;
                shared.offer(next, false);
                shared.is_down = false;
                let broken = (action == UpdateAction::PublishBroken).then_some(shared.latest);
                shared.broken.extend(broken);
                return true;
            }
            UpdateAction::Withdraw => {
                let latest = shared.latest;
                shared.offer(latest, true);
                return true;
            }
            UpdateAction::ServerDown => return !std::mem::replace(&mut shared.is_down, true),
        };
        drop(shared);
        let is_told = self.tell_actor(node, UPDATER, &Message::User(request));
        is_told.is_ok() || request == Request::Reload
    }

    /// Carries out what the installers were asked during the last event.
    pub(crate) fn run_installers(&mut self) {
        if self.world.plan.apps.updates.nodes.is_empty() {
            return;
        }
        let pending = std::mem::take(&mut self.updates().pending);
        for (node, version) in pending {
            match version {
                Some(version) if self.is_up(node) && !self.is_leaving(node) => {
                    self.begin_update(node, version);
                }
                Some(_) | None => self.inspect_for_update(node),
            }
        }
    }

    fn served_models(&self, node: NodeIndex) -> Models {
        let plan = &self.world.plan;
        let providers = (0..).zip([&plan.engines, &plan.second]);
        Models::from_iter(providers.filter_map(|(model, all)| all.contains(&node).then_some(model)))
    }

    fn inspect_for_update(&self, node: NodeIndex) {
        let worker = self.phase(node, Address::Worker(DeviceId(0)));
        let mut shared = self.updates();
        let Computer {
            version,
            state,
            ready_at,
            restart,
            ..
        } = shared.computer(node);
        (state.version, state.models) = (version.to_string(), self.served_models(node));
        let is_loading = self.time() < *ready_at || worker.is_some_and(|it| it == "loading");
        state.is_loading = is_loading && !state.models.is_empty();
        let serves = self.is_up(node) && !state.is_loading;
        restart.take_if(|it| serves && it.boot < self.boot_of(node));
    }

    fn begin_update(&mut self, node: NodeIndex, version: u64) {
        let (nodes, now) = (&self.world.plan.apps.updates.nodes, self.time());
        nodes.iter().for_each(|it| self.inspect_for_update(*it));
        let mut shared = self.updates();
        let chosen = &shared.computer(node).chosen;
        let [is_ordered, is_automatic] =
            [UpdateAction::Install, UpdateAction::Automatic].map(|it| chosen.contains(&it));
        let me = (node, self.boot_of(node));
        let is_awaited = |it: &Restart| now < it.began + AWAITED.0 && it.must_wait.contains(&me);
        let mut others = shared.computers.iter();
        let other = others.find(|(_, it)| it.restart.as_ref().is_some_and(is_awaited));
        let fault = match other {
            _ if is_ordered => None,
            _ if !is_automatic => Some("without consent".to_owned()),
            other => other.map(|(other, _)| format!("before node {other} serves again")),
        };
        if let Some(fault) = fault {
            shared.violation = Some(format!("node {node} restarts for an update {fault}"));
        }
        let models = self.served_models(node);
        let must_wait = nodes.iter().filter(|it| {
            let is_connected = self.is_active(node, **it) && self.is_active(**it, node);
            !is_ordered && is_connected && !models.is_disjoint(&self.served_models(**it))
        });
        let computer = shared.computer(node);
        computer.state.is_restarting = true;
        computer.restart = Some(Restart {
            version,
            boot: me.1,
            began: now,
            must_wait: must_wait.map(|it| (*it, self.boot_of(*it))).collect(),
        });
        drop(shared);
        self.world.show(node, &Seen::Fault);
        self.drain(node);
    }

    /// Boots a node after its trial.
    pub(crate) fn finish_update(&mut self, node: NodeIndex) {
        self.start(node);
        let mut shared = self.updates();
        let version = shared
            .computer(node)
            .restart
            .as_ref()
            .map_or(0, |it| it.version);
        let is_broken = shared.broken.contains(&version);
        let computer = shared.computer(node);
        computer.ready_at = self.time() + LOADING.0;
        if is_broken {
            let (version, obstacle) = (version.to_string(), Some("the trial failed".to_owned()));
            computer.state.failed = Some(Release { version, obstacle });
        } else {
            computer.version = version;
        }
    }
}
