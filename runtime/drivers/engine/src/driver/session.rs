//! One child, and the frames between the driver and it.

use super::Shared;
use super::jobs::Inbox;
use super::report::place;
use crate::config::LlamaConfig;
use crate::disk_cache::{Export, SealedReader};
use crate::log::Log;
use crate::models::ModelFile;
use crate::pipes::{reading, writing};
use crate::process;
use crate::protocol::{DraftKind, DraftSetup, FromChild, ModelSetup, Placed, Setup, ToChild};
use crate::protocol::{encode, pieces, read_frame};
use host::Locked;
use messages::ModelId;
use messages::ports::engine::Command;
use std::convert::Infallible;
use std::fmt::Display;
use std::future::pending;
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::mpsc;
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
/// Long compared with the duration of a check, short compared with any silence that matters.
const WATCH_EVERY: Duration = Duration::from_millis(250);
/// The child's end closes the pipe, which holds 64 KiB.
const LOG_WAIT: Duration = Duration::from_millis(500);
/// No conversation is longer.
const TOKENS_MAX: usize = crate::CONTEXT_MAX as usize;

/// What a child is started with.
#[derive(Clone, Debug)]
pub(super) struct Launch {
    pub(super) setup: Setup,
    pub(super) model: ModelSetup,
    pub(super) file: ModelFile,
}

/// Why a child has ended before it was told to.
#[derive(Debug)]
pub(super) enum Failed {
    /// llama.cpp does not load its model.
    Refused(String),
    /// No child can serve its model.
    Unservable(String),
    /// It has died, hung, or broken the protocol.
    Lost(String),
}

/// Why the exchange with a child is over.
#[derive(Debug)]
enum Over {
    /// It has closed its pipe.
    Gone,
    Failed(Failed),
    /// It was told to end.
    Done,
}

impl<T: Display> From<T> for Over {
    fn from(why: T) -> Self {
        Self::Failed(Failed::Lost(why.to_string()))
    }
}

impl Launch {
    /// For a model that divides the memory as this configuration says, beside processes that have
    /// `taken` some of it.
    pub(super) fn new(
        config: &LlamaConfig,
        id: ModelId,
        taken: &[u64],
        may_draft: bool,
    ) -> Result<Self, String> {
        let at = config.models.iter().position(|model| model.id() == id);
        let at = at.ok_or("its file is missing")?;
        let (file, (rooms, state_cache)) = (&config.models[at], config.budget(at, taken));
        // Only models with paths in UTF-8 are served.
        let path = |path: &Path| path.to_string_lossy().into_owned();
        let draft = DraftSetup {
            path: file.draft.as_ref().map(|it| path(&it.path)),
            kind: match &file.draft {
                Some(draft) if draft.shares_cache() => DraftKind::SharingHead,
                Some(draft) if !draft.is_head() => DraftKind::Model,
                Some(_) | None => DraftKind::Head,
            },
            bytes: config.draft_bytes(file),
        };
        let drafts = may_draft && draft.bytes > 0 && rooms.all.iter().any(|it| it.speculates);
        let model = ModelSetup {
            id,
            parts: file.parts.iter().map(|it| path(it)).collect(),
            rooms,
            template: file.header.chat_template.clone(),
            run: config.run(file),
            // A projector comes after the model, and computes in half as much again.
            spare: config
                .spare(at, taken)
                .saturating_add(file.projector_bytes() / 2 * 3),
            state_cache,
            purpose: file.purpose(),
            hears: file.header.hears(),
            projector: file.projector.as_ref().map(|it| path(&it.path)),
            speakers: file.speakers.as_ref().map(|it| path(&it.path)),
            head_lengths: file.header.shape.head_lengths(),
            speculation: config.speculation(file),
            snapshots: LlamaConfig::snapshots(file),
            draft: drafts.then_some(draft),
            stage: None,
        };
        let cache = config.cache.as_ref().map(|cache| {
            let cache = cache.to_str().map(str::to_owned);
            cache.ok_or("a path is too long or not UTF-8")
        });
        let setup = Setup {
            chunk: config.chunk,
            gpus: config.gpus.iter().map(|gpu| gpu.name.to_string()).collect(),
            cache: cache.transpose()?,
            disk_cache: config.disk_cache.bytes_max(),
            files: model.files(),
            is_unconfined: !config.is_confined,
        };
        let file = file.clone();
        Ok(Self { setup, model, file })
    }
}

impl Shared {
    /// Serves until the child fails, or is not wanted any more. Its memory is free afterwards.
    pub(super) async fn serve(&self, launch: Launch, inbox: Inbox) -> Result<(), Failed> {
        let (
            id,
            Inbox {
                mut commands,
                unwanted,
            },
        ) = (launch.model.id, inbox);
        let has_states = !launch.model.hears && !launch.model.purpose.pools();
        let unwanted = async {
            let _ = unwanted.await;
            let is_loaded = self
                .models
                .locked()
                .processes
                .get(&id)
                .is_some_and(|it| it.bytes > 0);
            if has_states && is_loaded {
                tokio::time::sleep(EXPORT_WAIT).await;
            }
        };
        self.serve_until(&launch, &mut commands, unwanted).await
    }

    /// Runs a child. Once its commands end, it hands its caches over and ends; `unwanted` ends it
    /// at once.
    pub(super) async fn serve_until(
        &self,
        launch: &Launch,
        commands: &mut mpsc::Receiver<ToChild>,
        unwanted: impl Future<Output = ()>,
    ) -> Result<(), Failed> {
        let text = |error: std::io::Error| Failed::Lost(error.to_string());
        let (id, config) = (launch.model.id, self.config());
        let name = format!("engine-{}", self.device.0);
        let command = config.engine_command.clone();
        let environment = process::environment(&config.environment, config.cache.as_deref());
        let starting = process::start(name, command, environment, ()).map_err(Failed::Lost)?;
        let lines = timeout(START_WAIT, starting.lines)
            .await
            .ok()
            .and_then(Result::ok);
        let late = || Err("the engine's process did not start in time".to_owned());
        let lines = lines.unwrap_or_else(late).map_err(Failed::Lost)?;
        self.with_jobs(|jobs, now| {
            if let Some(child) = jobs.child(id) {
                (child.process, child.sign) = (Some(lines.id), now);
            }
        });
        let mut log = Log::new(
            reading(lines.log).map_err(text)?,
            self.port.address().to_string(),
        );
        let from_child = BufReader::new(reading(lines.pipes.input).map_err(text)?);
        let to_child = writing(lines.pipes.output).map_err(text)?;
        // A child asks for one state at a time.
        let (fetches, fetched) = mpsc::channel(1);
        let (parts, states) = mpsc::channel(1);
        let over = tokio::select! {
            biased;
            () = unwanted => Over::Done,
            Err(over) = self.read(from_child, launch, &fetches) => over,
            Err(over) = self.write(to_child, launch, commands, states) => over,
            over = self.watch(id) => over,
            never = self.fetch(id, fetched, parts) => match never {},
            never = async { log.follow().await; pending().await } => never,
        };
        drop(starting.keeper);
        let ended = timeout(END_WAIT, starting.ended).await;
        let ended = ended.ok().and_then(Result::ok);
        let ended = ended.unwrap_or_else(|| "did not exit".to_owned());
        // The last lines of its log may still be in the pipe.
        let _ = timeout(LOG_WAIT, log.follow()).await;
        match over {
            Over::Done => Ok(()),
            Over::Gone if log.last.is_empty() => {
                Err(Failed::Lost(format!("the engine's process {ended}")))
            }
            Over::Gone => Err(Failed::Lost(format!(
                "the engine's process {ended}: {}",
                log.last
            ))),
            Over::Failed(failed) => Err(failed),
        }
    }

    /// Reads the frames of a child.
    async fn read(
        &self,
        mut socket: impl AsyncRead + Unpin,
        launch: &Launch,
        fetches: &mpsc::Sender<u64>,
    ) -> Result<Infallible, Over> {
        let id = launch.model.id;
        let (mut export, mut is_exporting) = (None, false);
        loop {
            let frame = read_frame(&mut socket).await?.ok_or(Over::Gone)?;
            let (now, mut is_closed) = (self.port.now().mono, true);
            if let Some(child) = self.jobs.locked().child(id) {
                (child.sign, is_closed) = (now, false);
                if let FromChild::Guessed { all, right } = frame {
                    child.guessed = (all, right);
                }
            }
            match frame {
                FromChild::Event(event) => {
                    self.with_jobs(|jobs, now| jobs.on_event(now, id, event))?
                }
                FromChild::WantsTurn => self.with_jobs(|jobs, _| jobs.on_turn(id, true)),
                FromChild::TurnOver => self.with_jobs(|jobs, _| jobs.on_turn(id, false)),
                FromChild::Guessed { .. } => {}
                FromChild::Loading { permille } => self.on_loading(&launch.file, permille)?,
                FromChild::Loaded { placed, build } => {
                    let placed =
                        placed.map_err(|why| Over::Failed(Failed::Refused(why.to_string())))?;
                    self.on_loaded(launch, placed, &build)?;
                }
                FromChild::Pass(pass) => self.on_pass(pass)?,
                FromChild::Rows(rows) => self.on_rows(&rows)?,
                FromChild::Fetch(state) => fetches.try_send(state).map_err(|_| UNASKED)?,
                FromChild::Saved(saved) if saved.outline.tokens.len() <= TOKENS_MAX => {
                    // A running child evicts its states one by one; one that ends sends them all.
                    if !std::mem::replace(&mut is_exporting, is_closed) {
                        export = Some(self.config().disk_cache.export((self.device, id)));
                    }
                    store(&mut export, |it| it.begin(saved)).await?;
                }
                FromChild::State(part) => store(&mut export, move |it| it.write(&part)).await?,
                FromChild::Exported if is_closed => return Err(Over::Done),
                FromChild::Devices(_)
                | FromChild::Confined { .. }
                | FromChild::Reply(_)
                | FromChild::Saved(_)
                | FromChild::Exported
                | FromChild::Picture(_)
                | FromChild::Document(_) => return Err(UNASKED.into()),
            }
        }
    }

    fn on_loading(&self, model: &ModelFile, permille: u16) -> Result<(), &'static str> {
        let (id, mut models) = (model.id(), self.models.locked());
        if models.placed.contains_key(&id) {
            return Err(UNASKED);
        }
        if models.processes.get(&id).is_some_and(|it| !it.is_closing) {
            models.loading = Some((id, permille));
            self.with_jobs(|jobs, _| jobs.moves());
            self.announce_coming(&models);
            self.report(&models);
            tracing::info!(engine = %self.port.address(), model = %model.name, permille, "loading");
        }
        Ok(())
    }

    fn on_loaded(&self, launch: &Launch, placed: Placed, build: &str) -> Result<(), String> {
        let (id, model) = (launch.model.id, &launch.file);
        // Another file may have taken its place while it rested.
        model.unchanged()?;
        let (config, mut models) = (self.config(), self.models.locked());
        let Some(process) = models.processes.get_mut(&id).filter(|it| !it.is_closing) else {
            return Ok(());
        };
        let (incarnation, now) = (self.port.incarnation(), self.port.now());
        process.identity = (
            build.to_owned(),
            [incarnation.boot, incarnation.n, now.wall.0],
        );
        let (all, on_gpus) = config.bytes_of(model, placed, placed.room.cells);
        process.bytes = match config.uses_main_memory() {
            true => all.saturating_add(launch.model.state_cache),
            false => on_gpus.max(1),
        };
        let (_, text) = place(&config, model, placed, models.helper());
        // Users see this line at the start, when the log leaves out the drivers' messages.
        tracing::info!(target: "node::models", "{} {text}", model.name);
        config.keep_loaded.is_loaded(id);
        models.on_placed(id, placed);
        if let Some(child) = self.jobs.locked().child(id) {
            (child.is_loaded, child.used) = (true, now.mono);
        }
        self.answer(super::Phase::Ready, models.offer(&config));
        self.report(&models);
        self.changes.notify_one();
        Ok(())
    }

    /// Writes the setup to a child, then its commands, and between them the states that it fetches.
    async fn write(
        &self,
        mut socket: impl AsyncWrite + Unpin,
        launch: &Launch,
        commands: &mut mpsc::Receiver<ToChild>,
        mut states: mpsc::Receiver<ToChild>,
    ) -> Result<Infallible, Over> {
        let disk = self.config().disk_cache.clone();
        let load = Box::new((launch.setup.clone(), launch.model.clone()));
        write_frame(&mut socket, &ToChild::Load(load)).await?;
        for saved in disk.list((self.device, launch.model.id)) {
            write_frame(&mut socket, &ToChild::OnDisk(saved)).await?;
        }
        loop {
            let next = tokio::select! {
                biased;
                command = commands.recv() => command,
                Some(part) = states.recv() => Some(part),
            };
            let Some(frame) = next else { break };
            write_frame(&mut socket, &frame).await?;
            if let ToChild::Command(Command::Begin(job)) = &frame {
                for file in Vec::from_iter(job.options.media.contents().cloned()) {
                    for piece in pieces(&file) {
                        write_frame(&mut socket, &piece).await?;
                    }
                }
            }
        }
        if disk.bytes_max() == 0 || self.config().model(launch.model.id).is_none() {
            return Err(Over::Done);
        }
        write_frame(&mut socket, &ToChild::Export).await?;
        pending().await
    }

    /// Reads the states that a child asks for. If one is gone or damaged, it reads the prompt.
    async fn fetch(
        &self,
        model: ModelId,
        mut wanted: mpsc::Receiver<u64>,
        parts: mpsc::Sender<ToChild>,
    ) -> Infallible {
        while let Some(key) = wanted.recv().await {
            let mut reader = self.config().disk_cache.take((self.device, model), key);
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

    /// Detects a child that owes an answer and sends no beacon.
    async fn watch(&self, id: ModelId) -> Over {
        let max = self.config().silence_max;
        loop {
            tokio::time::sleep(WATCH_EVERY).await;
            let (since, now) = (self.jobs.locked().silent_since(id), self.port.now().mono);
            if since.is_some_and(|since| now.since(since) > max) {
                return format!("the engine's process did not respond for {max}").into();
            }
        }
    }
}

/// Lets an export write, on a thread that may block. If it cannot, the rest of it is skipped.
async fn store(
    export: &mut Option<Export>,
    write: impl FnOnce(&mut Export) -> std::io::Result<()> + Send + 'static,
) -> Result<(), Over> {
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

async fn write_frame(socket: &mut (impl AsyncWrite + Unpin), frame: &ToChild) -> Result<(), Over> {
    match timeout(WRITE_WAIT, socket.write_all(&encode(frame)?)).await {
        Ok(Ok(())) => Ok(()),
        // The read side notices the child's end too, and knows more about it.
        Ok(Err(_)) => pending().await,
        Err(_) => Err("the engine's process is not accepting input".into()),
    }
}

const UNASKED: &str = "the engine sent an unexpected reply";
