//! Keeps an idle computer from going to sleep while it works for somebody. Closing the lid and the
//! user's own command still put it to sleep, except for a Mac on mains power.
//!
//! Systems grant this to a process, so all nodes of a process share one request.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

#[cfg(windows)]
use crate::windows::power::Inhibitor;
#[cfg(unix)]
use unix::Inhibitor;

#[cfg(unix)]
mod unix;

/// The computer stays awake while one of these exists, and for a few seconds afterwards.
#[derive(Debug)]
#[must_use]
pub struct Awake(());

#[derive(Debug)]
struct Demand {
    guards: usize,
    /// Whether a guard was created since the last poll.
    is_renewed: bool,
    is_served: bool,
}

static DEMAND: Mutex<Demand> = Mutex::new(Demand {
    guards: 0,
    is_renewed: false,
    is_served: false,
});

fn demand() -> MutexGuard<'static, Demand> {
    DEMAND.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Keeps the computer awake, if the system offers a way. It never waits for the system.
pub fn stay_awake() -> Awake {
    let mut demand = demand();
    demand.guards += 1;
    demand.is_renewed = true;
    if !demand.is_served {
        let thread = std::thread::Builder::new().name("awake".to_owned());
        demand.is_served = thread.spawn(serve).is_ok();
    }
    Awake(())
}

impl Drop for Awake {
    fn drop(&mut self) {
        demand().guards -= 1;
    }
}

/// Holds the system's inhibitor until a whole interval has passed without a guard.
fn serve() {
    let mut inhibitor = Inhibitor::default();
    loop {
        inhibitor.hold();
        std::thread::sleep(POLL_EVERY);
        let mut demand = demand();
        if !std::mem::take(&mut demand.is_renewed) && demand.guards == 0 {
            demand.is_served = false;
            return;
        }
    }
}

/// What the system shows its user as the reason.
pub(crate) const REASON: &str = "An answer or a download is running";
/// A burst of requests shares one inhibitor, and idle timers count in minutes.
const POLL_EVERY: Duration = Duration::from_secs(2);
