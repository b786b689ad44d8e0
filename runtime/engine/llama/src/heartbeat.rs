//! The connection to the parent process, including progress beacons.

use super::sandbox;
use messages::Label;
use messages::ports::engine::Event;
use models::ipc::protocol::{FromChild, NotLoaded, Placed, encode};
use platform::Locked;
use std::io::{PipeWriter, Write};
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// Sends frames, with beacons in between. A beacon signals progress: a computation finished, or a
/// long one used CPU time since the last beacon. A stalled computation sends none.
#[derive(Debug)]
pub(super) struct Heartbeat(Mutex<State>);

#[derive(Debug)]
struct State {
    output: PipeWriter,
    steps: u64,
    last: Instant,
    /// While loading: the progress in thousandths, and when it was last reported.
    loading: Option<(u16, Instant)>,
    /// Number of running computations. Chat rendering can overlap with inference.
    computing: u32,
    /// Number of pending waits on a chat renderer or a helper, each with its own timeout.
    waiting: u32,
}

impl Heartbeat {
    pub(super) fn new(output: PipeWriter) -> Self {
        Self(Mutex::new(State {
            output,
            steps: 0,
            last: now(),
            loading: None,
            computing: 0,
            waiting: 0,
        }))
    }

    /// Sends a frame. If the write fails, the parent is gone and this process exits.
    pub(super) fn send(&self, message: &FromChild) {
        self.0.locked().send(message);
    }

    /// Records that a computation has finished.
    pub(super) fn beat(&self) {
        self.0.locked().beat();
    }

    /// Runs work that may outlast the parent's beacon timeout.
    pub(super) fn during<T>(&self, work: impl FnOnce() -> T) -> T {
        self.0.locked().computing += 1;
        let done = work();
        self.0.locked().computing -= 1;
        done
    }

    /// Keeps sending beacons while waiting for another process, whose timeout is enforced
    /// elsewhere.
    pub(super) fn waiting<T>(&self, wait: impl FnOnce() -> T) -> T {
        self.0.locked().waiting += 1;
        let done = wait();
        self.0.locked().waiting -= 1;
        done
    }

    /// Sends beacons while a computation makes progress. Never returns.
    pub(super) fn watch(&self) -> ! {
        let mut seen = Duration::ZERO;
        loop {
            std::thread::sleep(BEACON_EVERY);
            let used = sandbox::others_time();
            let mut state = self.0.locked();
            if state.waiting > 0 {
                state.beat();
            }
            if state.computing == 0 {
                seen = used;
            } else if used > seen + USED_MIN {
                seen = used;
                state.beat();
            }
        }
    }

    /// The progress counter.
    #[cfg(test)]
    pub(super) fn steps(&self) -> u64 {
        self.0.locked().steps
    }

    pub(super) fn begin_loading(&self) {
        let mut state = self.0.locked();
        state.loading = Some((0, now()));
        state.send(&FromChild::Loading { permille: 0 });
    }

    pub(super) fn loading(&self, permille: u16) {
        let mut state = self.0.locked();
        let is_new =
            |(known, said): (u16, Instant)| known != permille && said.elapsed() >= BEACON_EVERY;
        if state.loading.is_some_and(is_new) {
            state.loading = Some((permille, now()));
            state.send(&FromChild::Loading { permille });
        }
    }

    /// Reports the model's placement after its first token, or why it cannot be served.
    pub(super) fn loaded(&self, placed: Result<Placed, NotLoaded>, build: &str) {
        let mut state = self.0.locked();
        state.loading = None;
        state.send(&FromChild::Loaded {
            placed,
            build: Label::truncated(build),
        });
    }
}

impl State {
    fn beat(&mut self) {
        self.steps += 1;
        if self.last.elapsed() < BEACON_EVERY {
            return;
        }
        let steps = self.steps;
        self.send(&match self.loading {
            Some((permille, _)) => FromChild::Loading { permille },
            None => FromChild::Event(Event::Beacon { steps }),
        });
    }

    fn send(&mut self, message: &FromChild) {
        let Ok(frame) = encode(message) else {
            sandbox::log("a frame of the engine is too long");
            return;
        };
        if self.output.write_all(&frame).is_err() {
            sandbox::end();
        }
        // State transfers can take seconds and do not show progress, so they do not delay beacons.
        if !matches!(
            message,
            FromChild::State(_) | FromChild::Event(Event::Cache(_))
        ) {
            self.last = now();
        }
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "this process has no node whose clock it could ask"
)]
pub(super) fn now() -> Instant {
    Instant::now()
}

/// Well below the 500 ms after which a worker's peers suspect a failure.
const BEACON_EVERY: Duration = Duration::from_millis(100);
/// Minimum CPU time that counts as progress, for a computation or a read from a slow disk.
const USED_MIN: Duration = Duration::from_micros(100);
