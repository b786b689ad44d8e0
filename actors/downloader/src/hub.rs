//! The retry policy for hub downloads.

use kernel::sometimes;
use messages::Micros;
use messages::downloader::Failure;
use messages::ports::fetcher::Disconnect;
use serde::{Deserialize, Serialize};

/// Maximum consecutive connections without progress, about 90 s in total.
const FAILURES_MAX: u32 = 8;
/// Maximum wait for a rate-limited hub. Hugging Face resets quotas every five minutes.
const BUSY_MAX: Micros = Micros::from_secs(301);
/// Maximum restarts from byte zero. Without range requests, a flaky connection would never deliver
/// the whole file.
const STARTS_MAX: u32 = 4;

/// Retry counters for one file.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Retries {
    failures: u32,
    starts: u32,
}

impl Retries {
    /// Returns the delay before reconnecting, or the failure if retries are exhausted.
    pub(crate) fn after(
        &mut self,
        end: Disconnect,
        has_gained: bool,
        file: &str,
    ) -> Result<Micros, Failure> {
        let pause = match end {
            Disconnect::Ended => Micros(0),
            Disconnect::FromTheStart => {
                self.starts += 1;
                Micros(0)
            }
            Disconnect::Busy(pause, _) if pause <= BUSY_MAX => pause,
            Disconnect::Cut(_) if has_gained || self.failures < FAILURES_MAX => {
                sometimes!(has_gained, "downloader: the hub's connection is cut");
                Micros::from_secs(1 << self.failures.min(4))
            }
            Disconnect::Busy(_, why) | Disconnect::Cut(why) => return Err(Failure::Hub(why)),
        };
        self.failures = if has_gained { 0 } else { self.failures + 1 };
        if self.failures > FAILURES_MAX || self.starts > STARTS_MAX {
            return Err(Failure::Incomplete(file.to_owned()));
        }
        Ok(pause)
    }
}
