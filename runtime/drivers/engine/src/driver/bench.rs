//! Runs a process that measures or only loads a model. It is started as a node would start it, but
//! belongs to the calling thread, and ends with the call.

use super::launch::Launch;
use super::report::place;
use messages::ports::processes::{GpuFault, Start};
use models::LlamaConfig;
use models::ipc::bench::{Event, Prediction, Speed, Task};
use models::ipc::process::{self, Lines};
use models::ipc::protocol::{FRAME_BYTES_MAX, FromChild, Placed, ToChild, decode, encode, receive};
use std::io::Write;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;

/// How often the caller hears of the progress, and can cancel.
const TICK: Duration = Duration::from_millis(250);
/// A process that makes progress sends beacons. A driver that compiles shaders may not for a while.
const SILENT_TICKS_MAX: u32 = 4 * 120;
/// Frames that one measurement may send: ten beacons a second for over an hour.
const FRAMES_MAX: u32 = 50_000;

/// What a process has reported so far.
#[derive(Clone, Debug, Default)]
pub struct Measured {
    /// The build of llama.cpp, and what its back ends say about their devices.
    pub backend: Vec<String>,
    /// Where the model is, also in the words of the status.
    pub placed: Option<(Placed, String)>,
    /// What it predicts for a fixed text.
    pub predictions: Vec<Prediction>,
    /// Its speeds, the shorter context first.
    pub speeds: Vec<Speed>,
    /// The progress of loading, and then that of the next speed.
    pub percent: u8,
    /// Why it has ended early.
    pub failure: Option<String>,
}

/// Measures the first model of an engine. `watch` is called several times a second, and returns
/// whether to go on.
pub fn run(config: &LlamaConfig, task: Task, watch: &mut dyn FnMut(&Measured) -> bool) -> Measured {
    let mut measured = Measured::default();
    measured.failure = measure(config, (Some(task), None), &mut measured, watch).err();
    measured
}

/// Why a model has computed no token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NotLoaded(pub String);

/// Loads the first model of an engine, which computes a token. After a fault it uses no GPU.
///
/// # Errors
/// The engine's reason.
pub fn load(config: &LlamaConfig, gpu_fault: Option<GpuFault>) -> Result<Placed, NotLoaded> {
    let mut measured = Measured::default();
    let is_loading = &mut |it: &Measured| it.placed.is_none() && it.failure.is_none();
    let ended = measure(config, (None, gpu_fault), &mut measured, is_loading);
    let why = measured.failure.or_else(|| ended.err()).unwrap_or_default();
    measured.placed.map(|it| it.0).ok_or(NotLoaded(why))
}

fn measure(
    config: &LlamaConfig,
    (task, gpu_fault): (Option<Task>, Option<GpuFault>),
    measured: &mut Measured,
    watch: &mut dyn FnMut(&Measured) -> bool,
) -> Result<(), String> {
    let model = config.models.first().ok_or("there is no model")?.id();
    let start = Start {
        model,
        together: vec![model],
        taken: Vec::new(),
        may_draft: false,
        gpu_fault,
        checks_files: true,
    };
    let launch = Launch::new(config, &start, 0).map_err(|failed| failed.why)?;
    let both = Box::new((launch.setup.clone(), launch.model.clone()));
    let question = encode(&match task {
        Some(task) => ToChild::Bench(both, task),
        None => ToChild::Load(both),
    })?;
    let environment = process::environment(&config.environment, config.cache.as_deref());
    let (mut child, Lines { pipes, log, .. }) =
        process::spawn(&config.engine_command, &environment)?;
    std::thread::scope(|scope| {
        let (sender, frames) = sync_channel(1);
        let (mut pipes, last_line) = (&pipes, scope.spawn(|| process::last_line(log)));
        scope.spawn(move || {
            // If this fails, the process has ended, and its log says why.
            let _ = pipes.write_all(&question);
            while let Ok(Some(body)) = receive(pipes, FRAME_BYTES_MAX)
                && decode(&body).is_ok_and(|frame| sender.send(frame).is_ok())
            {}
        });
        let followed = follow(&frames, &launch, measured, watch);
        // Its end lets both threads end.
        let ended = process::leave(&mut child);
        drop(frames);
        let last_line = last_line.join().unwrap_or_default();
        followed.map_err(|why| {
            why.map_or_else(|| format!("the engine {ended}: {last_line}"), Into::into)
        })
    })
}

/// Takes frames up to the last one. An error without a reason means that the process has ended.
fn follow(
    frames: &Receiver<FromChild>,
    launch: &Launch,
    measured: &mut Measured,
    watch: &mut dyn FnMut(&Measured) -> bool,
) -> Result<(), Option<&'static str>> {
    let mut silent_ticks = 0;
    for _ in 0..FRAMES_MAX {
        if !watch(measured) {
            return Err(Some("it was cancelled"));
        }
        match frames.recv_timeout(TICK) {
            Ok(FromChild::Bench(Event::Done)) => return Ok(()),
            Ok(frame) => {
                silent_ticks = 0;
                measured.take(frame, launch);
            }
            Err(RecvTimeoutError::Timeout) if silent_ticks < SILENT_TICKS_MAX => silent_ticks += 1,
            Err(RecvTimeoutError::Timeout) => return Err(Some("the engine stopped responding")),
            Err(RecvTimeoutError::Disconnected) => return Err(None),
        }
    }
    Err(Some("it took too long"))
}

impl Measured {
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "other frames only show that it is alive"
    )]
    fn take(&mut self, frame: FromChild, launch: &Launch) {
        match frame {
            FromChild::Loading { permille } => self.percent = (permille / 10).min(100) as u8,
            FromChild::Loaded {
                placed: Ok(placed), ..
            } => {
                launch.config.kernels.remember(placed.timing);
                let (_, words) = place(&launch.config, &launch.file, placed, &[]);
                (self.placed, self.percent) = (Some((placed, words)), 0);
            }
            FromChild::Loaded {
                placed: Err(failed),
                ..
            } => self.failure = Some(failed.why.to_string()),
            FromChild::Bench(Event::Backend(lines)) => {
                self.backend = lines.iter().map(ToString::to_string).collect();
            }
            FromChild::Bench(Event::Predictions(all)) => self.predictions = all.into_vec(),
            FromChild::Bench(Event::Progress(percent)) => self.percent = percent.min(100),
            FromChild::Bench(Event::Speed(speed)) if self.speeds.len() < 2 => {
                self.speeds.push(speed);
                self.percent = 0;
            }
            _ => {}
        }
    }
}
