//! One child, and the frames between the driver and it.

use super::Link;
use super::failure::{Failed, explain};
use super::launch::Launch;
use super::partner::News;
use super::report::Placement;
use crate::Assignment;
use crate::child::{self, read_frame, reading, writing};
use crate::disk_cache::{Export, SealedReader};
use crate::log::Log;
use bytes::Bytes;
use messages::ports::engine::{self, Command};
use messages::ports::processes::{Cause, Event, Exit, Report, Start};
use messages::splitter::{Helper, Pass};
use messages::{DeviceId, Digest, ModelId};
use models::ipc::process::environment;
use models::ipc::protocol::{FromChild, Placed, ToChild, encode, pieces};
use std::convert::Infallible;
use std::future::pending;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// Starting a process takes milliseconds; a machine that swaps takes seconds.
const START_WAIT: Duration = Duration::from_secs(10);
/// A killed process ends at once, unless it waits for a device.
const END_WAIT: Duration = Duration::from_secs(2);
/// The child reads all the time, even while it computes.
const WRITE_WAIT: Duration = Duration::from_secs(10);
/// How long the caches of a child may take to reach the disk. The next model waits meanwhile, and
/// so does `models unload`, which gives up after twelve seconds.
const EXPORT_WAIT: Duration = Duration::from_secs(6);
/// The child's end closes the pipe, which holds 64 KiB.
const LOG_WAIT: Duration = Duration::from_millis(500);
/// Frames between two acknowledgements. Those of 64 models fit in the scheduler's mailbox.
const WINDOW: u32 = 128;
/// No conversation is longer.
const TOKENS_MAX: usize = models::CONTEXT_MAX as usize;

/// The task of one process.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) link: Link,
    pub(super) stats: Arc<Stats>,
    pub(super) resume: Arc<Notify>,
    assignment: Assignment,
    model: ModelId,
    placement: OnceLock<Placement>,
    /// Whether the process was told to hand over all its conversations.
    is_exporting: AtomicBool,
}

/// What consoles are shown of a process.
#[derive(Debug, Default)]
pub(super) struct Stats {
    pub(super) pid: AtomicU32,
    pub(super) drafted: AtomicU64,
    pub(super) accepted: AtomicU64,
}

/// The session's end of the driver's handle.
#[derive(Debug)]
pub(super) struct Inbox {
    pub(super) commands: mpsc::Receiver<ToChild>,
    pub(super) kill: oneshot::Receiver<Failed>,
}

/// What the process of a split model sends for its helpers, or that concerns them.
#[derive(Debug)]
pub(super) enum ForHelpers {
    Loaded,
    /// The process is about to get this.
    Command(Command),
    Event(engine::Event),
    /// The process has ended a job.
    Ended,
    Rows(Bytes),
    Pass(Pass),
}

/// The channels between such a process and its helpers.
#[derive(Debug)]
pub(super) struct Helped {
    pub(super) calls: mpsc::Sender<ForHelpers>,
    pub(super) replies: mpsc::Receiver<ToChild>,
}

impl Session {
    pub(super) fn new(link: Link, assignment: Assignment, model: ModelId) -> Self {
        Self {
            link,
            assignment,
            model,
            stats: Arc::default(),
            resume: Arc::default(),
            placement: OnceLock::new(),
            is_exporting: AtomicBool::new(false),
        }
    }

    pub(super) fn report(&self, report: Report) {
        // Of a process that is stopping, only the exit matters.
        if matches!(report, Report::Exited(_)) || !self.is_exporting.load(Ordering::Relaxed) {
            self.link.tell(Event::Child(self.model, report));
        }
    }

    const fn owner(&self) -> (DeviceId, ModelId) {
        (self.link.device, self.model)
    }

    /// Runs a process, and reports its exit once its memory is free.
    pub(super) async fn run(self, start: Start, inbox: Inbox, splitter: mpsc::Receiver<News>) {
        let config = self.assignment.config();
        if let Some(record) = config.gpu_record(self.model) {
            let fault = start.gpu_fault.as_ref().filter(|it| it.is_lasting);
            record.set_failure(fault.map(|it| it.why.to_string()));
        }
        let launch = Launch::new(&config, &start, self.assignment.disk_cache.bytes_max());
        let had_gpus = launch.as_ref().is_ok_and(|it| !it.setup.gpus.is_empty());
        let mut guard = launch.as_ref().ok().map(|it| it.guard.clone());
        if let Some(guard) = &mut guard {
            // Nothing has changed yet, but this opens the files.
            let _ = guard.check().await;
        }
        let had_draft = launch.as_ref().is_ok_and(|it| it.model.draft.is_some());
        let Err(mut failed) = match (launch, &config.split) {
            (Err(failed), _) => Err(failed),
            (Ok(launch), Some(split)) => self.serve_split(split, launch, inbox, splitter).await,
            (Ok(launch), None) => {
                let ends = self.ends(&launch, inbox.kill);
                self.serve(&launch, inbox.commands, None, ends).await
            }
        };
        // A file that shrinks under a process crashes it.
        if let Some(mut guard) = guard.filter(|_| failed.cause != Cause::Stopped) {
            failed = guard.check().await.err().unwrap_or(failed);
        }
        let (
            file,
            Failed {
                cause,
                why,
                gpu_fault,
            },
        ) = (config.model(self.model), failed);
        let (engine, model) = (self.link.port.address(), file.map(|it| &it.name));
        if !matches!(cause, Cause::Stopped | Cause::HelpersLost | Cause::NoPlan) {
            match self.placement.get() {
                Some(_) => tracing::warn!(%engine, model, %why, "the engine's process was lost"),
                None => tracing::warn!(%engine, model, %why, "a model could not be loaded"),
            }
        }
        let advice = file.map_or_else(|| why.clone(), |it| explain(&config, it, cause, &why));
        self.report(Report::Exited(Box::new(Exit {
            cause,
            why,
            advice,
            had_draft,
            gpu_fault: gpu_fault.filter(|_| had_gpus),
        })));
    }

    /// Waits until the process is killed, or has had its time to stop.
    async fn ends(&self, launch: &Launch, kill: oneshot::Receiver<Failed>) -> Failed {
        if let Ok(failed) = kill.await {
            return failed;
        }
        let has_states = !launch.model.hears && !launch.model.purpose.pools();
        if has_states && self.placement.get().is_some() {
            tokio::time::sleep(EXPORT_WAIT).await;
        }
        Failed::stopped()
    }

    /// Runs a process. Once its commands end, it hands its conversations over and exits. `ends`
    /// kills it.
    pub(super) async fn serve(
        &self,
        launch: &Launch,
        commands: mpsc::Receiver<ToChild>,
        helped: Option<Helped>,
        ends: impl Future<Output = Failed>,
    ) -> Result<Infallible, Failed> {
        let (config, name) = (&launch.config, format!("engine-{}", self.link.device.0));
        let variables = environment(&config.environment, config.cache.as_deref());
        let starting = child::start(name, config.engine_command.clone(), variables, ())?;
        let lines = timeout(START_WAIT, starting.lines)
            .await
            .ok()
            .and_then(Result::ok);
        let lines = lines.ok_or("the engine's process did not start in time")??;
        self.stats.pid.store(lines.id, Ordering::Relaxed);
        self.report(Report::Spawned);
        let mut log = Log::new(reading(lines.log)?, self.link.port.address().to_string());
        let (from_child, to_child) = (
            BufReader::new(reading(lines.pipes.input)?),
            writing(lines.pipes.output)?,
        );
        // A child asks for one state at a time. That of a split model has none on the disk.
        let ((fetches, fetched), (parts, states)) = (mpsc::channel(1), mpsc::channel(1));
        let (calls, replies) = helped.map(|it| (it.calls, it.replies)).unzip();
        let replies = replies.unwrap_or(states);
        let result = tokio::select! {
            biased;
            failed = ends => Err(failed),
            closed = self.read(from_child, launch, fetches, calls.clone()) => closed,
            Err(failed) = self.write(to_child, launch, commands, replies, calls) => Err(failed),
            never = self.fetch(fetched, parts) => match never {},
            never = async { log.follow().await; pending().await } => never,
        };
        drop(starting.keeper);
        let ending = timeout(END_WAIT, starting.ended)
            .await
            .ok()
            .and_then(Result::ok);
        // The last lines of its log may still be in the pipe.
        let _ = timeout(LOG_WAIT, log.follow()).await;
        result?;
        Err(Failed::ended(ending.unwrap_or_default(), &log.last))
    }

    /// Reads frames until the process closes its pipe.
    async fn read(
        &self,
        mut socket: impl AsyncRead + Unpin,
        launch: &Launch,
        fetches: mpsc::Sender<u64>,
        helpers: Option<mpsc::Sender<ForHelpers>>,
    ) -> Result<(), Failed> {
        let (mut export, mut has_last_export) = (None, false);
        let call = async |call| Ok::<_, Failed>(helpers.as_ref().ok_or(UNASKED)?.send(call).await?);
        let (mut count, mut guard) = (0, launch.guard.clone());
        while let Some(frame) = read_frame(&mut socket).await.map_err(String::from)? {
            guard.check().await?;
            count = (count + 1) % WINDOW;
            if count == 0 && !self.is_exporting.load(Ordering::Relaxed) {
                self.report(Report::Paused);
                self.resume.notified().await;
            }
            let is_exporting = self.is_exporting.load(Ordering::Relaxed);
            match frame {
                FromChild::Event(event) => {
                    if helpers.is_some() {
                        call(ForHelpers::Event(event.clone())).await?;
                    }
                    self.report(Report::Job(event));
                }
                FromChild::WantsTurn => self.report(Report::WantsTurn),
                FromChild::TurnOver => self.report(Report::TurnOver),
                FromChild::Guessed { all, right } => {
                    self.stats.drafted.store(all, Ordering::Relaxed);
                    self.stats.accepted.store(right, Ordering::Relaxed);
                }
                FromChild::Loading { permille } => {
                    tracing::info!(model = %launch.file.name, permille, "loading");
                    self.report(Report::Loading(permille));
                }
                FromChild::Loaded { placed, build } => {
                    self.on_loaded(
                        launch,
                        placed.map_err(|why| Failed::not_loaded(&why))?,
                        &build,
                    )?;
                    match helpers {
                        Some(_) => call(ForHelpers::Loaded).await?,
                        None => self.report_loaded(launch, None),
                    }
                }
                FromChild::Ended => call(ForHelpers::Ended).await?,
                FromChild::Pass(pass) => call(ForHelpers::Pass(pass)).await?,
                FromChild::Rows(rows) => call(ForHelpers::Rows(rows)).await?,
                FromChild::Fetch(state) => fetches.try_send(state).map_err(|_| UNASKED)?,
                FromChild::Saved(saved) if saved.outline.tokens.len() <= TOKENS_MAX => {
                    // A running child evicts its states one by one; one that ends sends them all.
                    if !std::mem::replace(&mut has_last_export, is_exporting) {
                        export = Some(self.assignment.disk_cache.export(self.owner()));
                    }
                    store(&mut export, |it| it.begin(saved)).await?;
                }
                FromChild::State(part) => {
                    self.report(Report::Alive);
                    store(&mut export, move |it| it.write(&part)).await?;
                }
                FromChild::Exported if is_exporting => return Err(Failed::stopped()),
                FromChild::Devices(_)
                | FromChild::Checked(_)
                | FromChild::Bench(_)
                | FromChild::Confined { .. }
                | FromChild::Reply(_)
                | FromChild::Saved(_)
                | FromChild::Exported
                | FromChild::Picture(_)
                | FromChild::Undecodable(_)
                | FromChild::Document(..) => return Err(UNASKED.into()),
            }
        }
        Ok(())
    }

    fn on_loaded(&self, launch: &Launch, placed: Placed, build: &str) -> Result<(), Failed> {
        // Another file may have taken its place while it rested.
        (launch.file.unchanged()).map_err(|why| Failed::new(Cause::Unservable, why))?;
        launch.config.kernels.remember(placed.timing);
        let (incarnation, now) = (self.link.port.incarnation(), self.link.port.now());
        let (build, identity) = (
            build.to_owned(),
            [incarnation.boot, incarnation.n, now.wall.0],
        );
        Ok(self
            .placement
            .set(Placement {
                placed,
                build,
                identity,
            })
            .map_err(|_| UNASKED)?)
    }

    /// Tells the scheduler where the model is, if it has loaded.
    pub(super) fn report_loaded(&self, launch: &Launch, helpers: Option<&(Vec<Helper>, Digest)>) {
        if let Some(placement) = self.placement.get() {
            let loaded = placement.describe(launch, helpers);
            // Users see this line at the start, when the log leaves out the drivers' messages.
            tracing::info!(target: "node::models", "{} {}", launch.file.name, loaded.place);
            self.report(Report::Loaded(Box::new(loaded)));
        }
    }

    /// Writes the setup to a child, then its commands, and between them the replies to its own
    /// requests.
    async fn write(
        &self,
        mut socket: impl AsyncWrite + Unpin,
        launch: &Launch,
        mut commands: mpsc::Receiver<ToChild>,
        mut replies: mpsc::Receiver<ToChild>,
        helpers: Option<mpsc::Sender<ForHelpers>>,
    ) -> Result<Infallible, Failed> {
        let disk = &self.assignment.disk_cache;
        let load = Box::new((launch.setup.clone(), launch.model.clone()));
        write_frame(&mut socket, &ToChild::Load(load)).await?;
        for saved in disk.list(self.owner()) {
            write_frame(&mut socket, &ToChild::OnDisk(saved)).await?;
        }
        loop {
            let next = tokio::select! {
                biased;
                command = commands.recv() => command,
                Some(part) = replies.recv() => Some(part),
            };
            let Some(frame) = next else { break };
            if let (ToChild::Command(command), Some(helpers)) = (&frame, &helpers) {
                helpers.send(ForHelpers::Command(command.clone())).await?;
            }
            write_frame(&mut socket, &frame).await?;
            if let ToChild::Command(Command::Begin(job)) = &frame {
                for file in Vec::from_iter(job.options.media.contents().cloned()) {
                    for piece in pieces(&file) {
                        write_frame(&mut socket, &piece).await?;
                    }
                }
            }
        }
        if disk.bytes_max() == 0 || self.assignment.config().model(self.model).is_none() {
            return Err(Failed::stopped());
        }
        self.is_exporting.store(true, Ordering::Relaxed);
        self.resume.notify_one();
        write_frame(&mut socket, &ToChild::Export).await?;
        pending().await
    }

    /// Reads the states that a child asks for. If one is gone or damaged, it reads the prompt.
    async fn fetch(
        &self,
        mut wanted: mpsc::Receiver<u64>,
        parts: mpsc::Sender<ToChild>,
    ) -> Infallible {
        while let Some(key) = wanted.recv().await {
            let mut reader = self.assignment.disk_cache.take(self.owner(), key);
            loop {
                let part = next_part(&mut reader).await.unwrap_or_default();
                let is_last = part.is_empty();
                if parts.send(ToChild::State(part.into())).await.is_err() || is_last {
                    break;
                }
            }
        }
        pending().await
    }
}

/// Lets an export write, on a thread that may block. If it cannot, the rest of it is skipped.
async fn store(
    export: &mut Option<Export>,
    write: impl FnOnce(&mut Export) -> std::io::Result<()> + Send + 'static,
) -> Result<(), Failed> {
    let Some(mut own) = export.take() else {
        return Ok(());
    };
    match spawn_blocking(move || write(&mut own).map(|()| own)).await? {
        Ok(own) => *export = Some(own),
        Err(error) => {
            tracing::warn!("could not save the caches of a model's conversations: {error}");
        }
    }
    Ok(())
}

async fn next_part(reader: &mut Option<SealedReader>) -> Option<Vec<u8>> {
    let mut own = reader.take()?;
    let (part, own) = spawn_blocking(move || (own.read(), own)).await.ok()?;
    *reader = Some(own);
    let warn = |error: &_| tracing::warn!("could not read the cache of a conversation: {error}");
    part.inspect_err(warn).ok()
}

async fn write_frame(
    socket: &mut (impl AsyncWrite + Unpin),
    frame: &ToChild,
) -> Result<(), Failed> {
    match timeout(WRITE_WAIT, socket.write_all(&encode(frame)?)).await {
        Ok(Ok(())) => Ok(()),
        // The read side notices the child's end too, and knows more about it.
        Ok(Err(_)) => pending().await,
        Err(_) => Err("the engine's process is not accepting input".into()),
    }
}

pub(super) const UNASKED: &str = "the engine sent an unexpected reply";
