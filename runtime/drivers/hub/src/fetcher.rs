//! Fetcher: the downloader's driver. It talks to the hub, and writes the files of downloads and
//! their list.
//!
//! Each job has a thread, which runs its operations in order, and so has the list. A thread that
//! panics fails the driver.

mod job;
mod list;
mod placed;
mod resolve;

pub use placed::delete_copies;

use crate::{Places, Settings};
use host::{Driver, Port};
use job::Job;
use kernel::{Failure, StepInput};
use messages::ports::fetcher::{Command, Event, Operation, Outcome};
use messages::{Message, Token, downloader, placer};
use models::plan::LlamaSettings;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};

/// A download has 24 pieces and a few other operations waiting. The list has one, unless it hangs.
const QUEUE_MAX: usize = 64;
/// Eight jobs run. The others have ended, and wait for the hub for half a minute at most.
const THREADS_MAX: usize = 64;

/// What a fetcher needs to know of its user and its computer.
#[derive(Clone, Debug, Default)]
pub struct FetcherConfig {
    /// The node's folder.
    pub home: PathBuf,
    /// The user's hub.
    pub hub: Settings,
    /// Where the speaker model comes from.
    pub speakers: crate::SpeakersSource,
    /// Where other programs keep their models.
    pub places: Places,
    /// The settings with which a model will be served: they decide which file fits.
    pub llama: LlamaSettings,
    /// More of them.
    pub tuning: models::plan::Tuning,
    /// How an engine's process is started, which names the GPUs.
    pub engine_command: Vec<String>,
}

/// Takes each event, or else the reason why the fetcher is lost.
type Report = dyn Fn(Result<Event, String>) + Send + Sync;

/// The driver.
pub struct Fetcher {
    config: Arc<FetcherConfig>,
    /// Each thread holds a reference.
    report: Arc<Report>,
    jobs: BTreeMap<Token, Lane<Operation>>,
    list: Option<Lane<Command>>,
}

/// A thread that runs work in order. Dropping it ends the work: a thread cannot be aborted.
struct Lane<T> {
    queue: SyncSender<T>,
    is_ended: Arc<AtomicBool>,
}

impl<T: Send + 'static> Lane<T> {
    fn start(
        report: &Arc<Report>,
        mut run: impl FnMut(T, &AtomicBool, &dyn Fn(Event)) + Send + 'static,
    ) -> Result<Self, Failure> {
        if Arc::strong_count(report) > THREADS_MAX {
            return Err(Failure("too many downloads are stuck".to_owned()));
        }
        let (queue, waiting) = sync_channel(QUEUE_MAX);
        let is_ended = Arc::<AtomicBool>::default();
        let (report, flag) = (Arc::clone(report), Arc::clone(&is_ended));
        let work = move || {
            let all = AssertUnwindSafe(|| {
                for work in waiting.iter().take_while(|_| !flag.load(Ordering::Relaxed)) {
                    run(work, &flag, &|event| report(Ok(event)));
                }
            });
            if catch_unwind(all).is_err() {
                report(Err(
                    "The download failed because of an internal error. Try again.".to_owned(),
                ));
            }
        };
        let thread = std::thread::Builder::new().name("fetcher".to_owned());
        thread
            .spawn(work)
            .map_err(|why| Failure(format!("could not start a thread: {why}")))?;
        Ok(Self { queue, is_ended })
    }

    fn send(&self, work: T) -> Result<(), Failure> {
        let sent = self.queue.try_send(work);
        sent.map_err(|_| Failure("the disk is not responding".to_owned()))
    }
}

impl<T> Drop for Lane<T> {
    fn drop(&mut self) {
        self.is_ended.store(true, Ordering::Relaxed);
    }
}

impl Fetcher {
    /// The driver of a node.
    #[must_use]
    pub fn new(config: Arc<FetcherConfig>, port: Port) -> Self {
        Self::reporting_to(config, move |event| match event {
            Ok(Event::Placed(token, all)) => {
                port.tell(Message::Placer(placer::Input::Listing(token, all)));
            }
            Ok(event) => port.tell(Message::Downloader(downloader::Input::Fetcher(Box::new(
                event,
            )))),
            Err(why) => port.fail(why),
        })
    }

    pub(crate) fn reporting_to(
        config: Arc<FetcherConfig>,
        report: impl Fn(Result<Event, String>) + Send + Sync + 'static,
    ) -> Self {
        Self {
            config,
            report: Arc::new(report),
            jobs: BTreeMap::new(),
            list: None,
        }
    }

    pub(crate) fn command(&mut self, command: Command) -> Result<(), Failure> {
        match command {
            Command::Reset => self.jobs.clear(),
            Command::End(job) => drop(self.jobs.remove(&job)),
            Command::Work(job, operation) => self.work(job, operation)?,
            Command::Load | Command::Save(..) | Command::Placed(..) => {
                let home = self.config.home.clone();
                let lane = match self.list.take() {
                    Some(lane) => lane,
                    None => Lane::start(&self.report, move |command, is_ended, tell| {
                        list::run(&home, command, is_ended)
                            .into_iter()
                            .for_each(tell);
                    })?,
                };
                self.list.insert(lane).send(command)?;
            }
        }
        Ok(())
    }

    fn work(&mut self, token: Token, operation: Operation) -> Result<(), Failure> {
        let lane = match self.jobs.entry(token) {
            Entry::Occupied(lane) => lane.into_mut(),
            Entry::Vacant(place)
                if matches!(operation, Operation::Resolve(_) | Operation::Begin(_)) =>
            {
                let mut job = Job::new(Arc::clone(&self.config));
                place.insert(Lane::start(
                    &self.report,
                    move |operation, is_ended, tell| {
                        job.run(operation, is_ended, &|it: Outcome| {
                            tell(Event::Worked(token, it))
                        });
                    },
                )?)
            }
            // It was meant for an earlier fetcher, whose end the downloader is told.
            Entry::Vacant(_) => return Ok(()),
        };
        lane.send(operation)
    }
}

impl Driver for Fetcher {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        let StepInput::Message(Message::Fetcher(command)) = input else {
            return Ok(());
        };
        self.command(command)
    }
}

impl fmt::Debug for Fetcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Fetcher({} jobs)", self.jobs.len())
    }
}
