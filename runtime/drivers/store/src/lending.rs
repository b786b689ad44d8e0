//! LendingStore: the files of the lender, `rules.json` and `usage/`.
//!
//! Commands run in order, one at a time, off the runtime's threads. A stop waits for them. Rules
//! whose write has failed stay in memory, where a restarted lender finds them.

mod names;
mod rules;
#[cfg(test)]
mod tests;
mod usage;

pub use rules::{read_rules, write_rules};
pub use usage::{USAGE_DAYS, UsageRow, date_of, read_usage};

/// A file of rules or usage cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LendingError {
    /// The rules cannot be read. Starting without them would lift every limit.
    #[error(
        "{}: {}. Restore the file, or delete it and set up limits and keys again.",
        .0.display(), .1
    )]
    Rules(std::path::PathBuf, std::io::Error),
    /// Any other read or write has failed.
    #[error("{}: {}", .0.display(), .1)]
    File(std::path::PathBuf, std::io::Error),
}

impl From<LendingError> for String {
    fn from(error: LendingError) -> Self {
        error.to_string()
    }
}

use host::{Driver, Locked, Port};
use kernel::{Failure, StepInput};
use messages::lending::{Day, Rules};
use messages::ports::lending_store::{Command, DayRows, Loaded, Save, Saved, StoreError, Terms};
use messages::{Message, Names, Token, lender};
use names::RowNames;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinSet, spawn_blocking};

/// The lender has one operation running, and waits at least four seconds for it.
const QUEUE_MAX: usize = 16;
/// How long a stop waits for the last writes.
const STOP_WAIT: Duration = Duration::from_secs(5);

/// The files of one home, and the state that outlives the driver. Cheap to clone.
#[derive(Clone, Debug)]
pub struct LendingFiles {
    /// Locked during each operation, so that two incarnations never write at once.
    files: Arc<Mutex<Files>>,
    terms: watch::Sender<Terms>,
}

#[derive(Debug)]
struct Files {
    home: PathBuf,
    unsaved: Option<Rules>,
    names: RowNames,
    /// Whether the last write of the usage failed: a lasting failure is logged once.
    is_usage_failing: bool,
}

impl LendingFiles {
    /// The files of a home that has these rules.
    #[must_use]
    pub fn new(home: PathBuf, rules: &Rules) -> Self {
        let files = Files {
            home,
            unsaved: None,
            names: RowNames::default(),
            is_usage_failing: false,
        };
        let terms = Terms {
            is_held: rules.is_paused || rules.when_idle,
            memory: rules.memory,
        };
        Self {
            files: Arc::new(Mutex::new(files)),
            terms: watch::Sender::new(terms),
        }
    }

    /// The terms that the lender has last announced.
    #[must_use]
    pub fn terms(&self) -> Terms {
        *self.terms.borrow()
    }

    fn set_terms(&self, terms: Terms) {
        match (self.terms.send_replace(terms).is_held, terms.is_held) {
            (false, true) => tracing::info!("this computer has stopped lending"),
            (true, false) => tracing::info!("this computer is lending again"),
            (false, false) | (true, true) => {}
        }
    }
}

impl Files {
    fn load(&mut self, token: Token, days: Vec<Day>) -> Loaded {
        let read = |day| {
            let stored = read_usage(&self.home, day);
            let stored = stored.inspect_err(|why| tracing::warn!("a day's usage was lost: {why}"));
            let rows = stored.unwrap_or_default().into_iter();
            let rows = rows.map(|named| self.names.remember(named)).collect();
            DayRows { day, rows }
        };
        let days = days.into_iter().map(read).collect();
        let rules = (self.unsaved.clone()).map_or_else(|| read_rules(&self.home), Ok);
        Loaded {
            token,
            rules: rules.map_err(|why| StoreError::Unreadable(why.to_string())),
            is_unsaved: self.unsaved.is_some(),
            days,
        }
    }

    fn save(&mut self, save: Save, computers: &Names) -> Saved {
        let rules = save.rules.map_or(Ok(()), |rules| self.save_rules(rules));
        let rows = save.days.iter().flat_map(|day| &day.rows);
        self.names.update(save.models, computers, rows);
        let usage = save.days.into_iter().try_for_each(|DayRows { day, rows }| {
            let rows: Vec<_> = rows.into_iter().map(|row| self.names.name(row)).collect();
            usage::write(&self.home, day, &rows)
        });
        let usage = usage.map_err(|error| format!("the usage cannot be written: {error}"));
        let was_failing = std::mem::replace(&mut self.is_usage_failing, usage.is_err());
        if let (Err(why), false) = (&usage, was_failing) {
            tracing::warn!("{why}");
        }
        Saved {
            token: save.token,
            rules: rules.map_err(StoreError::Unwritten),
            usage: usage.map_err(StoreError::Unwritten),
        }
    }

    fn save_rules(&mut self, rules: Rules) -> Result<(), String> {
        let written = write_rules(&self.home, &rules);
        match (&written, self.unsaved.is_some()) {
            (Err(why), false) => {
                tracing::warn!("the rules are in effect, but could not be saved: {why}")
            }
            (Ok(()), true) => tracing::info!("the rules are now saved"),
            (Err(_), true) | (Ok(()), false) => {}
        }
        self.unsaved = written.is_err().then_some(rules);
        Ok(written?)
    }
}

/// A command that needs the disk.
#[derive(Debug)]
enum Operation {
    Load(Token, Vec<Day>),
    Save(Box<Save>),
}

/// The driver.
#[derive(Debug)]
pub struct LendingStore {
    files: LendingFiles,
    /// `None` once it stops.
    queue: Option<mpsc::Sender<Operation>>,
    worker: JoinSet<()>,
}

impl LendingStore {
    /// A driver for these files. Call it inside the runtime.
    #[must_use]
    pub fn new(files: LendingFiles, port: Port) -> Self {
        let (queue, operations) = mpsc::channel(QUEUE_MAX);
        let mut worker = JoinSet::new();
        worker.spawn(work(Arc::clone(&files.files), operations, port));
        Self {
            files,
            queue: Some(queue),
            worker,
        }
    }
}

async fn work(files: Arc<Mutex<Files>>, mut operations: mpsc::Receiver<Operation>, port: Port) {
    while let Some(operation) = operations.recv().await {
        let (files, names) = (Arc::clone(&files), port.directory().names());
        let done = spawn_blocking(move || {
            let mut files = files.locked();
            match operation {
                Operation::Load(token, days) => {
                    lender::Input::Loaded(Box::new(files.load(token, days)))
                }
                Operation::Save(save) => lender::Input::Saved(Box::new(files.save(*save, &names))),
            }
        });
        match done.await {
            Ok(answer) => port.tell(Message::Lender(answer)),
            Err(_) => return port.fail("a read or write panicked".to_owned()),
        }
    }
}

impl Driver for LendingStore {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        let StepInput::Message(Message::LendingStore(command)) = input else {
            return Ok(());
        };
        let operation = match command {
            Command::Load { token, days } => Operation::Load(token, days),
            Command::Save(save) => Operation::Save(save),
            Command::Terms(terms) => {
                self.files.set_terms(terms);
                return Ok(());
            }
        };
        match self.queue.as_ref().map(|queue| queue.try_send(operation)) {
            Some(Ok(())) | None => Ok(()),
            Some(Err(_)) => Err(Failure("the disk does not answer".to_owned())),
        }
    }

    fn stop(&mut self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        self.queue = None;
        Box::pin(async {
            if tokio::time::timeout(STOP_WAIT, self.worker.join_next())
                .await
                .is_err()
            {
                tracing::warn!("the latest usage could not be saved in time");
            }
        })
    }
}
