//! How many lanes a sender uses: as many as the path carries without a queue.
//!
//! Bytes that wait at a bottleneck lengthen the round trip, for tokens and heartbeats too. So, as
//! in TCP Vegas, the window grows while the round trip stays near its minimum. A bottleneck
//! with a small buffer drops packets instead, so losses shrink the window too.

use super::LANES_MAX;
use crate::endpoint::STREAM_WINDOW;
use iroh::endpoint::PathId;
use std::time::Duration;
use tokio::time::Instant;

/// The window grows below this multiple of the shortest round trip, and shrinks above the next.
const NO_QUEUE: f64 = 1.125;
const QUEUE: f64 = 1.25;
/// A loss divides the window by this, as in CUBIC.
const ON_LOSS: f64 = 1.0 / 0.7;
/// The window grows if this share of it is on its way, and shrinks below half of that.
const FULL: f64 = 0.6;
/// The path is read once in two round trips, but not more often than this.
const LOOK_MIN: Duration = Duration::from_millis(10);
/// After a pause of this length, the path may have less room than before.
const IDLE: Duration = Duration::from_secs(1);
/// A window that has caused a queue waits before it grows again, twice as long each time.
const HOLD_FIRST: Duration = Duration::from_millis(500);
const HOLD_MAX: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct Window {
    lanes: usize,
    /// The path with its shortest round trip, and its losses so far.
    base: Sample,
    /// When the path was last read, and the bytes since then.
    looked: (Instant, usize),
    look_at: Instant,
    grow_at: Instant,
    hold: Duration,
    /// Whether the window has grown since it last shrank.
    has_grown: bool,
}

/// What QUIC knows of the path in use.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sample {
    pub(super) path: Option<PathId>,
    pub(super) rtt: Duration,
    pub(super) losses: u64,
}

impl Window {
    pub(super) const fn new(now: Instant, base: Sample) -> Self {
        Self {
            lanes: 1,
            base,
            looked: (now, 0),
            look_at: now,
            grow_at: now,
            hold: HOLD_FIRST,
            has_grown: false,
        }
    }

    /// Counts bytes that are about to be written, and returns the number of lanes to use.
    pub(super) fn on_write(
        &mut self,
        now: Instant,
        bytes: usize,
        path: impl FnOnce() -> Sample,
    ) -> usize {
        if now >= self.look_at {
            self.look(now, path());
        }
        self.looked.1 += bytes;
        self.lanes
    }

    fn look(&mut self, now: Instant, sample: Sample) {
        let rtt = sample.rtt;
        let is_idle = now >= self.look_at + IDLE;
        let (since, bytes) = std::mem::replace(&mut self.looked, (now, 0));
        self.look_at = now + LOOK_MIN.max(2 * rtt);
        if sample.path != self.base.path || self.base.rtt.is_zero() {
            *self = Self::new(now, sample);
            return;
        }
        self.base.rtt = self.base.rtt.min(rtt);
        let mut stretch = rtt.div_duration_f64(self.base.rtt);
        if std::mem::replace(&mut self.base.losses, sample.losses) < sample.losses {
            stretch = stretch.max(ON_LOSS);
        }
        let on_their_way = bytes as f64 * rtt.div_duration_f64(now - since);
        let used = on_their_way / (self.lanes as f64 * f64::from(STREAM_WINDOW));
        if is_idle {
            self.lanes = 1;
        } else if stretch > QUEUE && self.lanes > 1 {
            self.lanes = ((self.lanes as f64 / stretch) as usize).max(1);
            self.grow_at = now + self.hold;
            if std::mem::take(&mut self.has_grown) {
                self.hold = HOLD_MAX.min(2 * self.hold);
            }
        } else if used < FULL / 2.0 {
            self.lanes -= self.lanes / 4 + usize::from(matches!(self.lanes, 2 | 3));
        } else if stretch < NO_QUEUE
            && used >= FULL
            && now >= self.grow_at
            && self.lanes < LANES_MAX
        {
            // Two steps in a row show that the path has more room now.
            if std::mem::replace(&mut self.has_grown, true) {
                self.hold = HOLD_FIRST;
            }
            self.lanes = LANES_MAX.min(self.lanes + self.lanes.div_ceil(4));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE: f64 = 0.030;

    /// Floods a path of 30 ms for a minute. Returns the share of its capacity that was used, and
    /// the mean time that a packet has waited in its queue.
    fn flood(bytes_per_second: f64, is_fixed: bool) -> (f64, f64) {
        let path = |rtt: f64| Sample {
            rtt: Duration::from_secs_f64(rtt),
            ..Sample::default()
        };
        let (begun, mut time, mut sent, mut waited) = (Instant::now(), 0.0, 0.0, 0.0);
        let (mut window, mut lanes) = (Window::new(begun, path(BASE)), 1);
        while time < 60.0 {
            let bytes = lanes as f64 * f64::from(STREAM_WINDOW);
            let rtt = BASE.max(bytes / bytes_per_second);
            let took = rtt * 16_384.0 / bytes;
            (time, sent, waited) = (time + took, sent + 16_384.0, waited + (rtt - BASE) * took);
            let now = begun + Duration::from_secs_f64(time);
            lanes = window.on_write(now, 16_384, || path(rtt));
            lanes = if is_fixed { 1 } else { lanes };
        }
        (sent / time / bytes_per_second, waited / time)
    }

    #[test]
    fn a_fast_path_is_filled_with_a_queue_of_a_quarter_of_its_round_trip_at_most() {
        for mbit in [50.0, 100.0, 200.0, 400.0] {
            let (used, waited) = flood(mbit * 125e3, false);
            assert!(
                used > 0.65 && waited < BASE / 4.0,
                "{mbit}: {used} {waited}"
            );
        }
    }

    #[test]
    fn losses_and_a_trickle_give_the_lanes_back() {
        let rtt = Duration::from_secs_f64(BASE);
        for (bytes, loses) in [(4 << 20, true), (100, false)] {
            let (mut now, mut sample) = (
                Instant::now(),
                Sample {
                    rtt,
                    ..Sample::default()
                },
            );
            let mut window = Window {
                lanes: LANES_MAX,
                ..Window::new(now, sample)
            };
            for _ in 0..15 {
                now += 3 * rtt;
                sample.losses += u64::from(loses);
                window.on_write(now, bytes, || sample);
            }
            assert_eq!(window.lanes, 1);
        }
    }

    #[test]
    fn a_slow_path_keeps_the_queue_of_one_lane() {
        for mbit in [1.0, 10.0, 17.0, 20.0] {
            let [(_, now), (_, before)] = [false, true].map(|it| flood(mbit * 125e3, it));
            assert!(now < before + 0.000_5, "{mbit}: {now} {before}");
        }
    }
}
