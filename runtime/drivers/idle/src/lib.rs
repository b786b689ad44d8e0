//! IdleProbe: measures whether somebody uses this computer.
//!
//! It answers each `Measure` of the lender with a `Sample`, and judges nothing. One measurement
//! runs at a time: if a program of the system hangs, the lender gets no answer and lends nothing.

use host::{Driver, Port};
use kernel::{Failure, StepInput};
use messages::ports::idle_probe::{Command, Sample};
use messages::{Message, Micros, Wall, lender};
use platform::activity::{gpu_percent, since_input};
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::task::{JoinSet, spawn_blocking};

/// Returns whether this node computes an answer or a stage.
pub type IsComputing = Arc<dyn Fn() -> bool + Send + Sync>;

/// The driver.
pub struct IdleProbe {
    is_computing: IsComputing,
    port: Port,
    measuring: JoinSet<()>,
}

impl IdleProbe {
    /// A probe that measures when it is asked.
    #[must_use]
    pub fn new(is_computing: IsComputing, port: Port) -> Self {
        Self {
            is_computing,
            port,
            measuring: JoinSet::new(),
        }
    }
}

impl Driver for IdleProbe {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        while self.measuring.try_join_next().is_some() {}
        let is_asked = input == StepInput::Message(Message::IdleProbe(Command::Measure));
        if is_asked && self.measuring.is_empty() {
            let (port, is_computing) = (self.port.clone(), Arc::clone(&self.is_computing));
            self.measuring.spawn(async move {
                let now = port.now().wall;
                let is_computing = is_computing();
                match spawn_blocking(move || measure(now, is_computing)).await {
                    Ok(sample) => port.tell(Message::Lender(lender::Input::Sample(sample))),
                    Err(_) => port.fail("a measurement panicked".to_owned()),
                }
            });
        }
        Ok(())
    }
}

fn measure(now: Wall, is_computing: bool) -> Sample {
    let idle = since_input(SystemTime::UNIX_EPOCH + Duration::from_micros(now.0));
    Sample {
        since_input: idle.map(|idle| Micros(u64::try_from(idle.as_micros()).unwrap_or(u64::MAX))),
        is_computing,
        gpu_percent: (!is_computing).then(gpu_percent).flatten(),
    }
}

impl fmt::Debug for IdleProbe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("IdleProbe")
    }
}
