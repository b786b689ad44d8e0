//! Races a KV cache copy against prefill, so that a failed copy costs almost no extra time.
//!
//! The copy gets a short head start, because it usually wins and prefill would slow it down. It is
//! abandoned once the measured speeds show that prefill will finish first.

use messages::wire::cache::{PIECE_BYTES_MAX, QUESTIONS_MAX};
use messages::{Micros, Pace};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// How long a job waits for its cache before prefilling `tokens`: a tenth of the expected prefill
/// time. `pace` is in microseconds per token, or zero if unknown.
pub(crate) fn head_start(pace: u32, tokens: u32) -> Micros {
    let pace = if pace == 0 { UNMEASURED_PACE } else { pace };
    Micros(u64::from(pace) * u64::from(tokens) / 10).min(HEAD_START_MAX)
}

/// The progress of the copy or the prefill, in any unit of work.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Runner {
    pub(crate) took: Micros,
    pub(crate) done: u64,
    pub(crate) left: u64,
}

impl Runner {
    /// A prefill that has processed the positions in `read` and finishes at `end`.
    pub(crate) fn reading(took: Micros, read: Range<u32>, end: u32) -> Self {
        Self {
            took,
            left: Pace::work(read.end..end, READING_DOUBLES),
            done: Pace::work(read, READING_DOUBLES),
        }
    }

    /// The estimated remaining time in microseconds; `None` until the speed is known.
    fn needs(self) -> Option<u128> {
        let time = u128::from(self.took.0) * u128::from(self.left);
        time.checked_div(self.done.into())
    }
}

/// Whether the copy will overrun its head start, in which case waiting gains nothing.
pub(crate) fn is_late(copying: Runner, rest: Micros) -> bool {
    copying.took >= LATE_AFTER && copying.needs().is_some_and(|it| it > rest.0.into())
}

/// Whether prefill will clearly finish first. Estimates are rough and a wasted copy costs only
/// bandwidth, so a close race continues.
pub(crate) fn reading_wins(copying: Runner, reading: Runner) -> bool {
    let times = copying.needs().zip(reading.needs());
    let is_faster = times.is_some_and(|(copying, reading)| reading + reading / 2 < copying);
    reading.left == 0 || copying.took >= JUDGED_AFTER && is_faster
}

/// Limits a copy's bytes in flight. The window shrinks when pieces queue up, so tokens and
/// heartbeats on the same path are delayed by little more than [`QUEUE_MAX`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Window {
    bytes: u32,
    /// The shortest round-trip time of any piece.
    fastest: Option<Micros>,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            bytes: WINDOW_MIN,
            fastest: None,
        }
    }
}

impl Window {
    /// The length of the next piece, if it fits alongside the pieces and bytes in flight.
    pub(crate) fn next(&self, pieces: usize, bytes: u32) -> Option<u32> {
        let length = (self.bytes / 4).clamp(WINDOW_MIN / 2, PIECE_BYTES_MAX);
        (pieces < QUESTIONS_MAX && bytes + length <= self.bytes).then_some(length)
    }

    /// Adjusts the window for a piece that arrived with round-trip time `took`.
    pub(crate) fn on_piece(&mut self, length: u32, took: Micros) {
        let fastest = self.fastest.map_or(took, |it| it.min(took));
        self.fastest = Some(fastest);
        let bytes = match took.0 <= fastest.0 + QUEUE_MAX.0 {
            true => self.bytes + length,
            false => self.bytes.saturating_sub(length / 2),
        };
        self.bytes = bytes.clamp(WINDOW_MIN, WINDOW_MAX);
    }
}

/// Microseconds per token: between a typical GPU and a typical CPU.
const UNMEASURED_PACE: u32 = 4_000;
/// Bounds the cost of a wrong speed estimate.
const HEAD_START_MAX: Micros = Micros::from_secs(2);
/// Long enough to measure the speed of a local network.
const LATE_AFTER: Micros = Micros::from_millis(100);
/// The window needs several round trips to open.
const JUDGED_AFTER: Micros = Micros::from_secs(1);
/// The position at which a small model's prefill speed has halved.
const READING_DOUBLES: u32 = 4_096;
/// Below the inter-token delay that a user would notice.
const QUEUE_MAX: Micros = Micros::from_millis(50);
/// Two pieces, or 100 ms on a 5 Mbit/s uplink.
const WINDOW_MIN: u32 = 64 * 1024;
const WINDOW_MAX: u32 = PIECE_BYTES_MAX * QUESTIONS_MAX as u32;

#[cfg(test)]
mod tests {
    use super::*;

    const fn runner(secs: u64, done: u64, left: u64) -> Runner {
        let took = Micros::from_secs(secs);
        Runner { took, done, left }
    }

    #[test]
    fn abandons_copy_only_when_prefill_clearly_wins() {
        let reading = runner(2, 10, 90);
        assert!(!reading_wins(runner(2, 50, 50), reading));
        assert!(!reading_wins(runner(2, 8, 92), reading), "a close race");
        assert!(reading_wins(runner(2, 1, 99), reading));
        assert!(!reading_wins(runner(0, 1, 99), reading), "too early");
        assert!(!reading_wins(runner(2, 1, 99), runner(2, 0, 100)));
        assert!(reading_wins(runner(0, 99, 1), runner(2, 100, 0)));
    }

    #[test]
    fn slow_copy_forfeits_head_start() {
        let rest = Micros::from_secs(1);
        assert!(is_late(runner(1, 40, 60), rest));
        assert!(!is_late(runner(1, 60, 40), rest));
        assert!(!is_late(runner(0, 1, 99), rest), "too early");
    }

    #[test]
    fn head_start_is_tenth_of_prefill_up_to_two_seconds() {
        assert_eq!(head_start(200, 10_000), Micros::from_millis(200));
        assert_eq!(head_start(0, 1_000), Micros::from_millis(400));
        assert_eq!(head_start(u32::MAX, u32::MAX), HEAD_START_MAX);
    }

    #[test]
    fn window_grows_until_path_is_congested() {
        let mut window = Window::default();
        let mut run = |millis| {
            for _ in 0..100 {
                let length = window.next(0, 0).unwrap();
                window.on_piece(length, Micros::from_millis(millis));
            }
            window.bytes
        };
        assert_eq!(
            [run(30), run(80), run(81)],
            [WINDOW_MAX, WINDOW_MAX, WINDOW_MIN]
        );
        assert_eq!(window.next(2, WINDOW_MIN), None);
    }
}
