//! The process that computes a helper's stage, or a sample of one.

use super::files::Source;
use super::{Computer, blocking};
use crate::child::{self, Starting, read_frame, reading, writing};
use crate::log::Log;
use messages::splitter::Pass;
use messages::wire::stage::{Call, Reply, Sample, Span, Stage, Token};
use messages::{Digest, List, ModelId};
use models::config::{Allocation, Rooms, Run};
use models::gguf::{self, Table};
use models::gpu_health::{GpuRecord, fault_of};
use models::ipc::process;
use models::ipc::protocol::{FromChild, ModelSetup, Setup, StageSetup, ToChild, encode, pieces};
use models::plan::Speculation;
use std::time::Duration;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

/// Dropping it kills the process.
pub(super) struct StageProcess {
    /// Its frames, and then why it has ended.
    frames: mpsc::Receiver<Result<FromChild, String>>,
    input: Box<dyn AsyncWrite + Send + Unpin>,
    _reader: JoinSet<()>,
}

/// The setup of a process for a stage: a helper's, with its table, or the owner's, with the number
/// of its helpers.
pub(super) fn setup_of(
    source: Source,
    (table, helpers): (Option<Table>, u32),
    stage: Stage,
    mut model: ModelSetup,
) -> ModelSetup {
    // Only models and homes with paths in UTF-8 are used.
    let files = source
        .files
        .iter()
        .map(|path| path.to_string_lossy().into_owned());
    model.parts = files.collect();
    model.snapshots = stage.snapshots;
    let (context, cells, view) = (stage.context, stage.context, source.view);
    model.rooms = Rooms::only(Allocation {
        context,
        cells,
        speculates: model.speculation != Speculation::Off || stage.snapshots > 0,
        ..Allocation::default()
    });
    (model.run.slots, model.run.exact) = (stage.slots, stage.exact);
    model.stage = Some(StageSetup {
        view,
        table,
        helpers,
    });
    model
}

impl StageProcess {
    /// Starts it and waits until the stage is in memory, with so many bytes for saved states.
    /// Returns a digest of what its results depend on. `guard` is dropped when that memory is free.
    pub(super) async fn load(
        computer: &Computer,
        (source, table): (Source, Table),
        stage: Stage,
        state_cache: u64,
        guard: impl Send + 'static,
    ) -> Result<(Self, Digest), String> {
        let model = ModelSetup {
            id: ModelId([0; 32]),
            parts: Vec::new(),
            rooms: Rooms::default(),
            template: None,
            run: Run {
                threads: computer.threads,
                slots: stage.slots,
                exact: stage.exact,
                gpu_layers: None,
                context_max: stage.context,
                keeps_context: true,
            },
            spare: 0,
            state_cache,
            purpose: models::ipc::protocol::Purpose::Generate,
            hears: false,
            projector: None,
            speakers: None,
            speculation: Speculation::Off,
            heads: gguf::Heads::default(),
            snapshots: 0,
            draft: None,
            stage: None,
        };
        let cache = (!computer.gpus.is_empty()).then(|| computer.home.join(platform::home::CACHE));
        let model = setup_of(source, (Some(table), 0), stage, model);
        let setup = Setup {
            disk_cache: 0,
            // The weights may be another member's.
            is_unconfined: false,
            chunk: models::config::CHUNK_MAX,
            gpus: computer
                .gpus
                .iter()
                .map(|gpu| gpu.name.to_string())
                .collect(),
            cache: cache
                .as_ref()
                .map(|path| path.to_string_lossy().into_owned()),
            files: model.files(),
            kernels: computer.kernels.setup(),
        };
        let environment = process::environment(&computer.environment, cache.as_deref());
        let command = computer.command.clone();
        let starting = child::start("stage".to_owned(), command, environment, guard)?;
        let mut process = Self::attach(starting, computer.gpu_record.clone()).await?;
        process
            .send(&ToChild::Load(Box::new((setup, model))))
            .await?;
        loop {
            if let FromChild::Loaded { placed, build } = process.next().await? {
                (computer.kernels).remember(placed.ok().and_then(|it| it.timing));
                let settings = [computer.threads, stage.span.layers]
                    .map(u32::to_le_bytes)
                    .concat();
                let digest = Digest::of("mesh-node stage v1", &[build.as_bytes(), &settings]);
                return Ok((process, digest));
            }
        }
    }

    async fn attach(starting: Starting, gpu_record: Option<GpuRecord>) -> Result<Self, String> {
        let text = |error: std::io::Error| error.to_string();
        let Starting {
            keeper,
            lines,
            ended,
        } = starting;
        let lines = timeout(SILENCE_MAX, lines).await.ok().and_then(Result::ok);
        let lines = lines.ok_or("its engine could not start")??;
        let mut log = Log::new(reading(lines.log).map_err(text)?, "stage".to_owned());
        let mut output = reading(lines.pipes.input).map_err(text)?;
        let (sender, frames) = mpsc::channel(FRAMES_MAX);
        let mut reader = JoinSet::new();
        reader.spawn(async move {
            let forward = async {
                while let Ok(Some(frame)) = read_frame(&mut output).await
                    && sender.send(Ok(frame)).await.is_ok()
                {}
                drop(keeper);
            };
            tokio::join!(forward, log.follow());
            let how = ended.await.unwrap_or_default();
            let fault = fault_of(how, &log.last).filter(|it| it.is_lasting);
            if let Some((record, fault)) = gpu_record.zip(fault) {
                record.set_failure(Some(fault.why.to_string()));
            }
            let _ = sender
                .send(Err(format!("its engine {how}: {}", log.last)))
                .await;
        });
        Ok(Self {
            frames,
            input: Box::new(writing(lines.pipes.output).map_err(text)?),
            _reader: reader,
        })
    }

    async fn send(&mut self, frame: &ToChild) -> Result<(), String> {
        let frame = encode(frame)?;
        // The next frame says why a process has ended that takes nothing.
        let written = timeout(SILENCE_MAX, self.input.write_all(&frame)).await;
        written.map(drop).map_err(|_| SILENT.to_owned())
    }

    /// The next frame of a process that owes one.
    async fn next(&mut self) -> Result<FromChild, String> {
        let next = timeout(SILENCE_MAX, self.frames.recv()).await;
        next.ok().flatten().ok_or(SILENT)?
    }

    /// Waits until a process ends that owes nothing. Returns the reason.
    pub(super) async fn ended(&mut self) -> String {
        loop {
            match self.frames.recv().await {
                Some(Ok(_)) => {}
                Some(Err(why)) => return why,
                None => return SILENT.to_owned(),
            }
        }
    }

    pub(super) async fn call(&mut self, mut pass: Pass) -> Result<(), String> {
        let rows = std::mem::take(&mut pass.rows);
        self.send(&ToChild::Pass(pass, rows.len())).await?;
        for piece in pieces(&rows) {
            self.send(&piece).await?;
        }
        Ok(())
    }

    /// The next part of the reply to a call.
    pub(super) async fn reply(&mut self) -> Result<Reply, String> {
        loop {
            if let FromChild::Reply(reply) = self.next().await? {
                return Ok(reply);
            }
        }
    }
}

/// The bytes of weights that a computer computes in a second, for one token. `guard` is dropped
/// when the memory of the measurement is free.
pub(super) async fn speed(
    computer: &Computer,
    sample: Sample,
    guard: impl Send + 'static,
) -> Result<u64, String> {
    let view = gguf::sample(sample).ok_or("the sample is malformed")?;
    let (bytes, home) = (view.len(), computer.home.clone());
    if bytes > computer.room {
        // No stage fits either, which the plan says.
        return Ok(0);
    }
    let source = blocking(move || {
        let source = Source {
            view,
            files: Vec::new(),
        };
        let (_, table) = source.check()?;
        Ok::<_, String>((source.readable(&home, &name_of(sample))?, table))
    });
    let stage = Stage {
        span: Span::between(0, sample.layers),
        snapshots: 0,
        context: 256,
        slots: 1,
        exact: false,
        bytes,
    };
    let (mut process, _) = StageProcess::load(computer, source.await?, stage, 0, guard).await?;
    let mut times = Vec::new();
    for position in 0..STEPS {
        let (begin, id, slot, ends_batch) = (Instant::now(), 0, 0, true);
        let tokens = List::truncated([Token {
            id,
            slot,
            position,
            ends_batch,
        }]);
        process
            .call(Pass::from(Call {
                tokens,
                ..Call::default()
            }))
            .await?;
        while let Reply::Rows(_) = process.reply().await? {}
        times.push(begin.elapsed());
    }
    times.sort_unstable();
    Ok((bytes as f64 / times[times.len() / 2].as_secs_f64()) as u64)
}

/// The same outside any runtime. It leaves no file behind.
pub fn measure_speed(computer: &Computer, sample: Sample) -> Option<u64> {
    let measure = || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let (guard, ended) = tokio::sync::oneshot::channel::<()>();
        runtime.map_err(|error| error.to_string())?.block_on(async {
            let speed = speed(computer, sample, guard).await;
            let _ = timeout(SILENCE_MAX, ended).await;
            speed
        })
    };
    // The caller's thread may belong to a runtime.
    let speed = std::thread::scope(|scope| scope.spawn(measure).join());
    let _ = std::fs::remove_file(super::files::path(&computer.home, &name_of(sample)));
    speed
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        .ok()
}

/// The name of a sample's file, on systems that need one.
fn name_of(
    Sample {
        kind,
        width,
        layers,
    }: Sample,
) -> String {
    format!("sample-{kind}-{width}-{layers}")
}

const SILENT: &str = "its engine is not responding";
/// A process that makes progress sends a beacon every 100 ms. As for the engines of a node.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// Frames on their way: the pipe holds more.
const FRAMES_MAX: usize = 4;
/// Tokens of a measurement. The first ones are slow on a GPU, so the median counts.
const STEPS: u32 = 15;
