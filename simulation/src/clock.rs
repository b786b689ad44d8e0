//! A node's wall and monotonic clocks. They share one crystal, which may drift from world time.

use crate::event::Time;
use kernel::Wall;
use serde::{Deserialize, Serialize};

/// Wall time at the start of the simulation: 2026-01-01 00:00 UTC.
pub(crate) const EPOCH_US: u64 = 1_767_225_600_000_000;
const MILLION: u64 = 1_000_000;
/// The maximum drift: 50%. Real crystals drift by less than 0.1%.
const DRIFT_MAX_PPM: i32 = 500_000;

/// A node's clock offset and drift.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clock {
    /// How far the wall clock is ahead of the world's, in microseconds.
    pub offset_us: i64,
    /// How fast both clocks drift ahead, in parts per million.
    pub drift_ppm: i32,
}

/// A crystal that ticks about once per microsecond and drives both clocks. It keeps running while
/// the node is frozen or down. During sleep the wall clock advances but the monotonic clock stops,
/// as on Linux.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NodeClock {
    /// Ticks at `base`.
    ticks: u64,
    /// World time at which the drift was last changed.
    base: Time,
    ppm: i32,
    offset_us: i64,
    /// Total ticks spent asleep.
    slept: u64,
    /// The tick count when the current sleep began.
    asleep: Option<u64>,
    /// The world times at which the last sleep began and ended.
    sleep: (Time, Time),
}

impl NodeClock {
    pub(crate) fn new(clock: Clock) -> Self {
        let mut new = Self {
            offset_us: clock.offset_us,
            ..Self::default()
        };
        new.drift(0, clock.drift_ppm);
        new
    }

    /// Reads the monotonic clock.
    pub(crate) fn ticks(&self, time: Time) -> u64 {
        let counted = self.counted(time);
        self.asleep.map_or(counted, |at| counted.min(at)) - self.slept
    }

    fn counted(&self, time: Time) -> u64 {
        let passed = time.saturating_sub(self.base);
        if self.ppm == 0 {
            return self.ticks + passed;
        }
        let ticks = u128::from(passed) * u128::from(self.rate()) / u128::from(MILLION);
        self.ticks + u64::try_from(ticks).unwrap_or(u64::MAX)
    }

    /// The earliest world time at which the monotonic clock reaches `ticks`, assuming no sleep.
    pub(crate) fn time_of(&self, ticks: u64) -> Time {
        let more = (ticks + self.slept).saturating_sub(self.ticks);
        if self.ppm == 0 {
            return self.base + more;
        }
        let passed = (u128::from(more) * u128::from(MILLION)).div_ceil(u128::from(self.rate()));
        self.base + u64::try_from(passed).unwrap_or(u64::MAX)
    }

    /// Reads the wall clock, saturating at zero.
    pub(crate) fn wall(&self, time: Time) -> Wall {
        Wall((EPOCH_US + self.counted(time)).saturating_add_signed(self.offset_us))
    }

    /// Steps the wall clock, as a user or NTP would. Deadlines are not affected.
    pub(crate) const fn jump(&mut self, by_us: i64) {
        self.offset_us = self.offset_us.saturating_add(by_us);
    }

    pub(crate) fn drift(&mut self, time: Time, ppm: i32) {
        self.ticks = self.counted(time);
        self.base = time;
        self.ppm = ppm.clamp(-DRIFT_MAX_PPM, DRIFT_MAX_PPM);
    }

    pub(crate) fn suspend(&mut self, time: Time) {
        if self.asleep.is_none() {
            self.asleep = Some(self.counted(time));
            self.sleep = (time, Time::MAX);
        }
    }

    /// Wakes the computer. Returns when the sleep began, or `None` if it was awake.
    pub(crate) fn resume(&mut self, time: Time) -> Option<Time> {
        let at = self.asleep.take()?;
        self.slept += self.counted(time) - at;
        self.sleep.1 = time;
        Some(self.sleep.0)
    }

    pub(crate) fn asleep_since(&self) -> Option<Time> {
        self.asleep.map(|_| self.sleep.0)
    }

    /// Time spent asleep between `since` and `now`. Only the last sleep is tracked, since no
    /// measured interval is long enough to include an earlier one.
    pub(crate) fn missed(&self, since: Time, now: Time) -> Time {
        let (from, to) = self.sleep;
        to.min(now).saturating_sub(from.max(since))
    }

    /// Ticks per second of world time.
    fn rate(&self) -> u64 {
        MILLION.saturating_add_signed(i64::from(self.ppm))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_monotonic_and_invertible_under_drift() {
        let mut clock = NodeClock::new(Clock::default());
        let mut last = 0;
        let mut time = 0;
        for (span, ppm) in [
            (7, 200),
            (1_000_003, -300_000),
            (999, 0),
            (5_000_001, 400_000),
        ] {
            clock.drift(time, ppm);
            for step in 0..1_000 {
                let at = time + span * step / 1_000;
                let ticks = clock.ticks(at);
                assert!(ticks >= last, "it never goes back");
                last = ticks;
                let first = clock.time_of(ticks + 1);
                assert!(clock.ticks(first) > ticks, "not too early");
                assert!(clock.ticks(first - 1) <= ticks, "and no later than that");
            }
            time += span;
        }
    }

    #[test]
    fn wall_clock_saturates_at_zero() {
        let mut clock = NodeClock::new(Clock::default());
        clock.jump(i64::MIN);
        assert_eq!(clock.wall(0), Wall(0));
    }

    #[test]
    fn sleep_stops_only_monotonic_clock() {
        let mut clock = NodeClock::new(Clock {
            offset_us: 7,
            drift_ppm: 200_000,
        });
        clock.suspend(1_000);
        clock.suspend(2_000);
        assert_eq!(clock.ticks(500), 600, "what was before is as it was");
        assert_eq!((clock.ticks(1_000), clock.ticks(5_000)), (1_200, 1_200));
        assert_eq!(clock.wall(5_000).0, EPOCH_US + 6_007);
        clock.drift(5_000, 0);
        assert_eq!(
            (clock.ticks(6_000), clock.missed(3_000, 6_000)),
            (1_200, 3_000)
        );
        assert_eq!(
            (clock.resume(6_000), clock.resume(7_000)),
            (Some(1_000), None)
        );
        assert_eq!((clock.ticks(6_000), clock.ticks(7_000)), (1_200, 2_200));
        assert_eq!(clock.wall(7_000).0, EPOCH_US + 8_007);
        assert_eq!(clock.time_of(2_200), 7_000, "and deadlines wait as long");
        assert_eq!(clock.missed(0, 9_000), 5_000);
        assert_eq!(
            (clock.missed(2_000, 4_000), clock.missed(6_500, 9_000)),
            (2_000, 0)
        );
    }
}
