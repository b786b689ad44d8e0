//! A node's access link. All its connections share the bandwidth equally, so bulk traffic on one
//! adds little delay to pings on another.
//!
//! A packet's arrival time is fixed when it is sent. Unlike on a real link, later packets cannot
//! delay it, but they are themselves scheduled as if they had.

use super::path::OVERHEAD_BYTES;
use crate::event::{NodeIndex, Time};
use std::collections::BTreeMap;

/// The bandwidth of an access link in each direction, in bytes per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rates {
    pub(crate) up: Option<u64>,
    pub(crate) down: Option<u64>,
}

/// The rate-limited access links, by node and direction.
#[derive(Debug, Default)]
pub(super) struct Access(BTreeMap<(NodeIndex, Way), Line>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Way {
    Up,
    Down,
}

/// One direction of an access link.
#[derive(Clone, Debug)]
struct Line {
    bytes_per_sec: u64,
    /// Each connection's backlog as of `at`, in millionths of a byte.
    left: BTreeMap<u64, u64>,
    at: Time,
}

impl Access {
    pub(super) fn new(lines: &[(NodeIndex, Rates)]) -> Self {
        let ways = lines.iter().flat_map(|(node, rates)| {
            let ways = [(Way::Up, rates.up), (Way::Down, rates.down)];
            ways.map(|(way, rate)| Some(((*node, way), Line::new(rate?))))
        });
        Self(ways.flatten().collect())
    }

    /// Queues a packet sent at `now` that reaches the link at `at`. Returns when it will finish
    /// crossing.
    pub(super) fn carry(
        &mut self,
        (node, way): (NodeIndex, Way),
        connection: u64,
        (now, at): (Time, Time),
        bytes: u64,
    ) -> Time {
        // Most worlds have no rate-limited links.
        if self.0.is_empty() {
            return at;
        }
        let line = self.0.get_mut(&(node, way));
        line.map_or(at, |line| line.carry(connection, (now, at), bytes))
    }

    /// Like `carry`, but without queueing the packet.
    pub(super) fn carried_at(
        &self,
        (node, way): (NodeIndex, Way),
        connection: u64,
        (now, at): (Time, Time),
        bytes: u64,
    ) -> Time {
        let line = self.0.get(&(node, way)).cloned();
        line.map_or(at, |mut line| line.carry(connection, (now, at), bytes))
    }
}

impl Line {
    const fn new(bytes_per_sec: u64) -> Self {
        Self {
            bytes_per_sec,
            left: BTreeMap::new(),
            at: 0,
        }
    }

    /// Queues by send time, so a packet delayed on its path does not block others.
    fn carry(&mut self, connection: u64, (now, at): (Time, Time), bytes: u64) -> Time {
        self.run(now, None);
        let work = (bytes + OVERHEAD_BYTES).saturating_mul(1_000_000);
        *self.left.entry(connection).or_default() += work;
        let alone = work / self.bytes_per_sec.max(1);
        let carried = self.clone().run(Time::MAX, Some(connection));
        carried.max(at + alone)
    }

    /// Drains the backlog until `until`, or until connection `of` is empty. Returns that time.
    fn run(&mut self, until: Time, of: Option<u64>) -> Time {
        while let Some(least) = self.left.values().min().copied()
            && self.at < until
            && of.is_none_or(|of| self.left.contains_key(&of))
        {
            let sharing = self.left.len() as u64;
            let rate = self.bytes_per_sec.max(1);
            let span = least.saturating_mul(sharing).div_ceil(rate);
            let span = span.min(until - self.at).max(1);
            let each = span.saturating_mul(rate) / sharing;
            self.left.retain(|_, left| {
                *left = left.saturating_sub(each);
                *left > 0
            });
            self.at += span;
        }
        if of.is_none() {
            self.at = self.at.max(until);
        }
        self.at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Time = 1_000_000;

    #[test]
    fn connections_share_bandwidth_equally() {
        let mut line = Line::new(100_000);
        let ends = |line: &mut Line, connection, at: Time, bytes: u64| {
            line.carry(connection, (at, at), bytes - OVERHEAD_BYTES) / 1_000
        };
        assert_eq!(ends(&mut line, 1, 0, 200_000), 2_000);
        assert_eq!(ends(&mut line, 2, 0, 200_000), 4_000);
        // Both transfers are half done.
        assert_eq!(ends(&mut line, 3, 2 * SECOND, 1_000), 2_030, "a ping");
        // Queued behind its own connection's backlog.
        assert_eq!(ends(&mut line, 2, 2 * SECOND, 1_000), 4_020);
        assert_eq!(ends(&mut line, 1, 60 * SECOND, 100_000), 61_000);
        // A packet delayed for a minute on its path does not block others.
        let late = line.carry(3, (70 * SECOND, 130 * SECOND), 940);
        assert_eq!(late, 130 * SECOND + 10_000);
        assert_eq!(ends(&mut line, 1, 71 * SECOND, 100_000), 72_000);
    }
}
