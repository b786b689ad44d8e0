//! StageRunner: the stage host's driver. Each loan has a task, which runs its operations in order.

use super::loan::Loan;
use super::{blocking, files};
use crate::Engines;
use host::{Driver, Port};
use kernel::{Failure, Signal, StepInput};
use messages::ports::stage_link::WINDOW;
use messages::ports::stage_runner::{Command, Event, Operation};
use messages::{Message, Token, stage_host};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

/// A loan has a window of pieces waiting, and one other operation.
const QUEUE_MAX: usize = 2 * WINDOW;
/// The stage host has 64 loans. Any other tasks hang.
const TASKS_MAX: usize = 128;
/// A process that has not ended by then never will, and its memory shows as used.
const RESET_WAIT: Duration = Duration::from_secs(30);
/// A helper does not learn when an answer ends. A longer gap between calls means that none runs,
/// unless the other computers take that long for one batch of a prompt.
const CALL_GAP_MAX: Duration = Duration::from_secs(20);

/// The stages of a node. It outlives the runner, as their processes do for a moment.
#[derive(Debug)]
pub struct Stages {
    pub(super) home: PathBuf,
    /// `None` on a node without an engine for model files.
    pub(super) engines: Option<Arc<Engines>>,
    pub(super) processes: Processes,
    /// The calls that are being computed.
    pub(super) calls: Processes,
    /// When the last call ended.
    pub(super) last_call: watch::Sender<Option<Instant>>,
}

impl Stages {
    /// The stages in this home.
    #[must_use]
    pub fn new(home: PathBuf, engines: Option<Arc<Engines>>) -> Self {
        Self {
            home,
            engines: engines.filter(|_| models::HAS_LLAMA),
            processes: Processes::default(),
            calls: Processes::default(),
            last_call: watch::Sender::new(None),
        }
    }

    /// Waits until no member's answer seems to need these stages.
    pub async fn until_idle(&self) {
        loop {
            self.calls.ended().await;
            let idle_at = self.last_call.borrow().map(|at| at + CALL_GAP_MAX);
            match idle_at.filter(|at| *at > Instant::now()) {
                Some(at) => sleep_until(at).await,
                None => return,
            }
        }
    }

    /// Whether a process computes for a member.
    #[must_use]
    pub fn are_running(&self) -> bool {
        *self.processes.0.borrow() > 0
    }
}

/// Counts processes whose memory is not free yet, or their running calls.
#[derive(Clone, Debug, Default)]
pub(super) struct Processes(watch::Sender<usize>);

/// One of them.
pub(super) struct Counted(Processes);

impl Processes {
    pub(super) fn count(&self) -> Counted {
        self.0.send_modify(|count| *count += 1);
        Counted(self.clone())
    }

    async fn ended(&self) {
        // The sender is alive, so the wait cannot fail.
        let _ = self.0.subscribe().wait_for(|count| *count == 0).await;
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.0.send_modify(|count| *count -= 1);
    }
}

/// The driver.
#[derive(Debug)]
pub struct StageRunner {
    stages: Arc<Stages>,
    port: Port,
    lanes: BTreeMap<Token, Lane>,
    tasks: JoinSet<()>,
}

/// Dropping it ends the loan, also in the middle of an operation.
#[derive(Debug)]
struct Lane {
    operations: mpsc::Sender<Operation>,
    _end: oneshot::Sender<()>,
}

impl StageRunner {
    /// A driver without a loan.
    #[must_use]
    pub fn new(stages: Arc<Stages>, port: Port) -> Self {
        Self {
            stages,
            port,
            lanes: BTreeMap::new(),
            tasks: JoinSet::new(),
        }
    }

    /// Runs a task that ends with an event.
    fn spawn(&mut self, task: impl Future<Output = Event> + Send + 'static) {
        let port = self.port.clone();
        (self.tasks).spawn(self.port.supervise(async move { tell(&port, task.await) }));
    }

    fn begin(&mut self, token: Token) {
        let (operations, queue) = mpsc::channel(QUEUE_MAX);
        let (end, is_ended) = oneshot::channel();
        let (own, port) = (Processes::default(), self.port.clone());
        let loan = Loan::new(Arc::clone(&self.stages), own.clone());
        self.spawn(async move {
            let report = |outcome| tell(&port, Event::Worked(token, outcome));
            tokio::select! {
                biased;
                _ = is_ended => {}
                () = loan.run(queue, report) => {}
            }
            own.ended().await;
            Event::Ended(token)
        });
        let lane = Lane {
            operations,
            _end: end,
        };
        self.lanes.insert(token, lane);
    }
}

impl Driver for StageRunner {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        if matches!(&input, StepInput::Signal(Signal::Returned { why, .. }) if why.is_full()) {
            // It recovers from the end of its driver, and would wait for that event for good.
            return Err(Failure("the stage host has missed an event".to_owned()));
        }
        let StepInput::Message(Message::StageRunner(command)) = input else {
            return Ok(());
        };
        let hangs = || Failure("the disk is not responding".to_owned());
        while self.tasks.try_join_next().is_some() {}
        let stages = Arc::clone(&self.stages);
        match command {
            _ if self.tasks.len() >= TASKS_MAX => return Err(hangs()),
            Command::Reset(token) => {
                self.lanes.clear();
                self.spawn(async move {
                    let _ = timeout(RESET_WAIT, stages.processes.ended()).await;
                    Event::Ready(token, blocking(move || files::owners(&stages.home)).await)
                });
            }
            Command::Remove(owners) => self.spawn(blocking(move || {
                files::remove_of(&stages.home, &owners);
                Event::Stored(files::owners(&stages.home))
            })),
            Command::Work(token, operation) => {
                if matches!(operation, Operation::Inspect(..)) {
                    self.begin(token);
                }
                // Any other was meant for an earlier runner, whose end the stage host is told.
                if let Some(lane) = self.lanes.get(&token) {
                    lane.operations.try_send(operation).map_err(|_| hangs())?;
                }
            }
            Command::End(token) => drop(self.lanes.remove(&token)),
        }
        Ok(())
    }
}

fn tell(port: &Port, event: Event) {
    port.tell(Message::StageHost(stage_host::Input::Runner(event.into())));
}
