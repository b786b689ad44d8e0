//! The connection to the parent, and the beacons on it.

use super::sandbox;
use messages::Label;
use messages::ports::engine::Event;
use models::ipc::protocol::{FromChild, Placed, encode};
use platform::Locked;
use std::io::{PipeWriter, Write};
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// Sends frames, and beacons between them. A beacon means that work was done: a computation has
/// ended, or a long one has used the processor since the last beacon. If a computation makes no
/// progress, there is no beacon.
#[derive(Debug)]
pub(super) struct Heartbeat(Mutex<State>);

#[derive(Debug)]
struct State {
    output: PipeWriter,
    steps: u64,
    last: Instant,
    /// While the model is loaded: how much of it is in memory, and when that was reported.
    loading: Option<(u16, Instant)>,
    /// The number of running computations: a chat may be rendered in parallel to one.
    computing: u32,
    /// The number of waits for other processes, each of which has a limit: for a chat that is
    /// rendered, or for a helper.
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

    /// Sends a frame. If the parent does not take it, the parent is gone, and this process ends.
    pub(super) fn send(&self, message: &FromChild) {
        self.0.locked().send(message);
    }

    /// Records that a computation has ended.
    pub(super) fn beat(&self) {
        self.0.locked().beat();
    }

    /// Does work that may take longer than a parent waits for a beacon.
    pub(super) fn during<T>(&self, work: impl FnOnce() -> T) -> T {
        self.0.locked().computing += 1;
        let done = work();
        self.0.locked().computing -= 1;
        done
    }

    /// Waits for another process, whose time somebody else limits. This one is alive meanwhile.
    pub(super) fn waiting<T>(&self, wait: impl FnOnce() -> T) -> T {
        self.0.locked().waiting += 1;
        let done = wait();
        self.0.locked().waiting -= 1;
        done
    }

    /// Sends beacons while a computation makes progress. It never returns.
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

    /// The amount of work done.
    #[cfg(test)]
    pub(super) fn steps(&self) -> u64 {
        self.0.locked().steps
    }

    pub(super) fn begin_loading(&self) {
        let mut state = self.0.locked();
        state.loading = Some((0, now()));
        state.send(&FromChild::Loading { permille: 0 });
    }

    /// Reports how much of the model is in memory.
    pub(super) fn loading(&self, permille: u16) {
        let mut state = self.0.locked();
        let is_new =
            |(known, said): (u16, Instant)| known != permille && said.elapsed() >= BEACON_EVERY;
        if state.loading.is_some_and(is_new) {
            state.loading = Some((permille, now()));
            state.send(&FromChild::Loading { permille });
        }
    }

    /// Reports where the model is, after it has drawn a token, or why it cannot be served.
    pub(super) fn loaded(&self, placed: Result<Placed, &str>, build: &str) {
        let mut state = self.0.locked();
        state.loading = None;
        state.send(&FromChild::Loaded {
            placed: placed.map_err(Label::truncated),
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
        // A state can take seconds to reach the disk or another computer, and is no sign of work.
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
/// The processor time that shows that a computation, or the reading of a file from a slow disk,
/// makes progress.
const USED_MIN: Duration = Duration::from_micros(100);
