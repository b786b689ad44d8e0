//! ModelStore: the library's driver. It reads model files, hands each version of the inventory to
//! the engines, and writes the file `served`.
//!
//! Each operation has a thread of its own, so a disk that hangs delays only the operations on it.
//! The library sends one change at a time, and `Open` voids those that it has given up.

mod engines;
pub(crate) mod files;
#[cfg(test)]
mod tests;

pub use engines::Engines;

use host::{Driver, Port};
use kernel::{Failure, StepInput};
use messages::ports::DriverError;
use messages::ports::model_store::{Command, Event, Operation, Outcome, Purpose, Rejection};
use messages::{Message, Token, library};
use models::files::home_files;
use models::plan::{Capacity, Helpers, LlamaSettings, Tuning};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fmt, io};
use tokio::task::{JoinSet, spawn_blocking};

/// The library runs two operations at a time. Any others hang, and it has given them up.
const OPERATIONS_MAX: usize = 16;
const WATCH_EVERY: Duration = Duration::from_secs(3);

/// Writes the file `served`.
pub trait SaveLines: fmt::Debug + Send + Sync {
    /// Makes the change from one list of lines to the next durable.
    fn save(&self, before: &[String], after: &[String]) -> io::Result<()>;
}

/// What the engines of a node start from.
#[derive(Debug)]
pub struct EnginesConfig {
    /// The node's folder.
    pub home: PathBuf,
    /// How an engine's process is started.
    pub command: Vec<String>,
    /// The user's settings.
    pub settings: LlamaSettings,
    /// More of them.
    pub tuning: Tuning,
    /// The machine before any model is loaded.
    pub machine: Capacity,
    /// With whom models are split.
    pub helpers: Helpers,
    /// Whether engines run in a sandbox.
    pub is_confined: bool,
    /// The models that the start names.
    pub references: Vec<String>,
    /// The lines of the file `served`.
    pub served: Vec<String>,
    /// What writes that file.
    pub save: Arc<dyn SaveLines>,
}

/// The driver.
#[derive(Debug)]
pub struct ModelStore {
    engines: Arc<Engines>,
    port: Port,
    _watcher: JoinSet<()>,
    operations: JoinSet<()>,
    digest: Cancel,
}

/// Ends a digest when it is dropped: a thread cannot be aborted.
#[derive(Debug, Default)]
struct Cancel(Arc<AtomicBool>);

impl Drop for Cancel {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl ModelStore {
    /// A driver for these engines.
    #[must_use]
    pub fn new(engines: Arc<Engines>, port: Port) -> Self {
        let mut watcher = JoinSet::new();
        watcher.spawn(report_changes(Arc::clone(&engines), port.clone()));
        Self {
            engines,
            port,
            _watcher: watcher,
            operations: JoinSet::new(),
            digest: Cancel::default(),
        }
    }

    fn run(
        &mut self,
        token: Token,
        work: impl FnOnce(&Engines) -> Outcome + Send + 'static,
    ) -> Result<(), Failure> {
        while self.operations.try_join_next().is_some() {}
        if self.operations.len() >= OPERATIONS_MAX {
            return Err(Failure("a disk with models is not responding".to_owned()));
        }
        let (engines, port) = (Arc::clone(&self.engines), self.port.clone());
        self.operations.spawn(async move {
            match spawn_blocking(move || work(&engines)).await {
                Ok(outcome) => answer(&port, token, outcome),
                Err(_) => port.fail("reading or planning a model panicked".to_owned()),
            }
        });
        Ok(())
    }
}

impl Driver for ModelStore {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        let StepInput::Message(Message::ModelStore(Command { token, operation })) = input else {
            return Ok(());
        };
        match operation {
            Operation::Open => {
                self.engines.epoch.fetch_add(1, Ordering::SeqCst);
                self.run(token, Engines::open)
            }
            Operation::Scan => self.run(token, |engines| {
                engines.look_for_speaker_model();
                Outcome::Scanned {
                    files: home_files(engines.files.home()),
                    changed: engines.changed(),
                }
            }),
            Operation::Inspect(reference) => self.run(token, move |engines| {
                Outcome::Read(engines.files.inspect(&reference).map_err(DriverError::new))
            }),
            Operation::Digest(reference) => {
                // The library has given up any earlier one.
                self.digest = Cancel::default();
                let is_cancelled = Arc::clone(&self.digest.0);
                self.run(token, move |engines| {
                    let progress = engines.progress_of(&reference).until(is_cancelled);
                    Outcome::Read(
                        engines
                            .files
                            .digest(&reference, &progress)
                            .map_err(DriverError::new),
                    )
                })
            }
            Operation::Apply { inventory, purpose } => {
                let epoch = self.engines.epoch.load(Ordering::SeqCst);
                self.run(token, move |engines| {
                    let outcome = engines.apply(epoch, *inventory, purpose);
                    // Nobody is told why an offer has failed. The planner logs other reasons.
                    let needs_restart = outcome == Outcome::Rejected(Rejection::NeedsRestart);
                    if needs_restart && matches!(purpose, Purpose::Offer(_)) {
                        tracing::warn!("{}", library::Error::NeedsRestart);
                    }
                    outcome
                })
            }
        }
    }
}

/// Reports each changed file, once nothing is writing to it any more.
async fn report_changes(engines: Arc<Engines>, port: Port) {
    let mut before = BTreeMap::new();
    loop {
        tokio::time::sleep(WATCH_EVERY).await;
        let engines = Arc::clone(&engines);
        let now = spawn_blocking(move || engines.overwritten())
            .await
            .unwrap_or_default();
        for (reference, _) in now.iter().filter(|it| before.get(it.0) == Some(it.1)) {
            port.tell(Message::Library(library::Input::Changed(reference.clone())));
        }
        before = now;
    }
}

fn answer(port: &Port, token: Token, outcome: Outcome) {
    let event = Box::new(Event { token, outcome });
    port.tell(Message::Library(library::Input::Store(event)));
}
