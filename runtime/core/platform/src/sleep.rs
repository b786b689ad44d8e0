//! Prevents idle sleep while the computer is doing work. Closing the lid or requesting sleep still
//! takes effect, except on a Mac on mains power.
//!
//! The OS grants this per process, so all nodes in a process share one inhibitor.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

#[cfg(windows)]
use crate::windows::power::Inhibitor;
#[cfg(unix)]
use unix::Inhibitor;

#[cfg(unix)]
mod unix;

/// A guard that keeps the computer awake until a few seconds after it is dropped.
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

/// Keeps the computer awake if the OS supports it. Never blocks on the OS.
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

/// Holds the inhibitor until a full interval passes with no guard.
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

/// The reason that the OS shows to the user.
pub(crate) const REASON: &str = "An answer or a download is running";
/// Lets a burst of requests share one inhibitor. Idle timeouts are minutes long.
const POLL_EVERY: Duration = Duration::from_secs(2);
