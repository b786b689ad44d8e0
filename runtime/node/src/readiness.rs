//! Whether the node is ready: every static actor runs, and every network knows where it listens.
//! Also logs which networks do not let the node in.

use crate::admins::Admins;
use driver_control::{Request, Response, ask};
use driver_http::Readiness;
use host::Directory;
use messages::observer::{NetworkFact, Snapshot};
use messages::{Address, NetworkId};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{JoinSet, spawn_blocking};

/// How long a start waits before it goes on without being ready.
const READY_WAIT: Duration = Duration::from_secs(10);
/// How often a starting node is checked.
const START_LOOK: Duration = Duration::from_millis(5);
/// How often a running node is checked.
const LOOK: Duration = Duration::from_secs(1);
/// Checks of a running node between two checks of the networks' refusals.
const LOOKS_AT_NETWORKS: usize = 5;

/// Checks the node, and publishes whether it is ready.
pub(crate) struct ReadinessCheck {
    directory: Arc<Directory>,
    expected: Vec<Address>,
    home: PathBuf,
    ready: Readiness,
}

impl ReadinessCheck {
    /// Waits for the node in this home to be ready, for a bounded time, then goes on checking until
    /// the set is dropped. The `expected` static actors have to run.
    pub(crate) async fn begin(
        directory: &Arc<Directory>,
        expected: Vec<Address>,
        home: &Path,
        ready: &Readiness,
    ) -> JoinSet<()> {
        let check = Self {
            directory: Arc::clone(directory),
            expected,
            home: home.to_owned(),
            ready: ready.clone(),
        };
        let is_ready = async {
            while !check.look().await {
                tokio::time::sleep(START_LOOK).await;
            }
        };
        if tokio::time::timeout(READY_WAIT, is_ready).await.is_err() {
            check.publish(judge(&check.missing(), false, false));
        }
        let mut look = JoinSet::new();
        look.spawn(check.keep_looking());
        look
    }

    /// Goes on checking as long as the node runs.
    async fn keep_looking(self) {
        let mut refusals = Refusals::default();
        let mut admins = Admins::read(&self.home).unwrap_or_default();
        loop {
            for _ in 0..LOOKS_AT_NETWORKS {
                tokio::time::sleep(LOOK).await;
                self.look().await;
            }
            for line in refusals.changes(&self.snapshot().await.unwrap_or_default()) {
                tracing::warn!("{line}");
            }
            // Commands write the file, whether the node runs or not.
            if let Ok(now) = Admins::read(&self.home) {
                for line in now.changes_since(&admins) {
                    tracing::info!(target: "node::console", "{line}");
                }
                admins = now;
            }
        }
    }

    /// Checks once. Returns whether the node is ready.
    async fn look(&self) -> bool {
        let missing = self.missing();
        let was_ready = self.ready.why_not().is_none();
        // A node that was ready has addresses; one that waits for an actor need not ask for them.
        let listens = missing.is_empty() && !was_ready && self.networks_listen().await;
        let verdict = judge(&missing, was_ready, listens);
        let ready = verdict.is_ok();
        self.publish(verdict);
        ready
    }

    fn publish(&self, verdict: Result<(), String>) {
        match verdict {
            Ok(()) => self.ready.set_ready(),
            Err(why) => self.ready.set_not_ready(&why),
        }
    }

    /// The static actors that do not run.
    fn missing(&self) -> Vec<Address> {
        let runs = |who: &&Address| self.directory.depth(**who).is_some();
        let missing = self.expected.iter().filter(|who| !runs(who));
        missing.copied().collect()
    }

    async fn networks_listen(&self) -> bool {
        let snapshot = self.snapshot().await;
        snapshot.is_some_and(|snapshot| all_listen(&self.expected, &snapshot))
    }

    /// Asks over the control socket, as a command would.
    async fn snapshot(&self) -> Option<Snapshot> {
        let home = self.home.clone();
        spawn_blocking(move || snapshot_of(&home)).await.ok()?
    }
}

/// The snapshot of the node in this home. It waits for the answer.
pub(crate) fn snapshot_of(home: &Path) -> Option<Snapshot> {
    match ask(home, &Request::Look) {
        Ok(Response::Status(_, snapshot)) => Some(*snapshot),
        Ok(_) | Err(_) => None,
    }
}

/// Whether the node is ready, and why not. A network keeps the address that it found, so `listens`
/// counts only for a node that was not ready.
fn judge(missing: &[Address], was_ready: bool, listens: bool) -> Result<(), String> {
    if !missing.is_empty() {
        let names: Vec<String> = missing.iter().map(ToString::to_string).collect();
        return Err(format!("not running: {}", names.join(", ")));
    }
    match was_ready || listens {
        true => Ok(()),
        false => Err("no address to listen on was found".to_owned()),
    }
}

/// Whether every network reports the addresses on which it listens.
fn all_listen(expected: &[Address], snapshot: &Snapshot) -> bool {
    let listens = |network: &Address| {
        let mut all = snapshot.networks();
        all.any(|(id, fact)| Address::Roster(id) == *network && !fact.addrs.is_empty())
    };
    let is_roster = |who: &&Address| matches!(who, Address::Roster(_));
    expected.iter().filter(is_roster).all(listens)
}

/// Each network as it was last reported.
#[derive(Debug, Default)]
struct Refusals(BTreeMap<NetworkId, NetworkFact>);

impl Refusals {
    /// The changes since the last call, a line for each network.
    fn changes(&mut self, snapshot: &Snapshot) -> Vec<String> {
        let mut lines = Vec::new();
        for (id, fact) in snapshot.networks() {
            let before = self.0.insert(id, fact.clone());
            let was_duplicate = before.as_ref().is_some_and(NetworkFact::is_duplicate);
            if before.and_then(|before| before.refused) != fact.refused {
                lines.push(line(id, fact, was_duplicate));
            }
        }
        lines
    }
}

fn line(id: NetworkId, fact: &NetworkFact, was_duplicate: bool) -> String {
    let network = match &*fact.label {
        "" => id.short().to_string(),
        label => label.to_owned(),
    };
    match fact.refused.as_deref() {
        None if was_duplicate => {
            format!("network {network}: no other node has this one's identity any more")
        }
        None => format!("network {network} lets this node in again"),
        Some(why) if fact.is_duplicate() => format!("network {network}: {why}"),
        Some(why) => format!("network {network} does not let this node in: {why}"),
    }
}

#[cfg(test)]
pub(crate) mod tests;
