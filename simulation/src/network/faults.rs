//! Network faults: cuts, clogs and frozen nodes.

use super::NodeIndex;
use crate::event::Time;
use std::collections::{BTreeMap, BTreeSet};

/// A set of one-way paths that drop or delay packets.
#[derive(Debug)]
pub(super) struct BlockedPaths {
    from: BTreeSet<NodeIndex>,
    to: BTreeSet<NodeIndex>,
    since: Time,
    until: Time,
}

#[derive(Debug, Default)]
pub(crate) struct Faults {
    /// Cuts last until they are healed.
    pub(super) cuts: Vec<BlockedPaths>,
    /// Clogs expire on their own.
    clogs: Vec<BlockedPaths>,
    /// Nodes that neither send nor acknowledge: dead or frozen.
    pub(super) silent: BTreeMap<NodeIndex, Time>,
    /// (sender, receiver) pairs whose receiver has stopped reading.
    unread: BTreeSet<(NodeIndex, NodeIndex)>,
}

impl BlockedPaths {
    pub(super) fn new(from: &[NodeIndex], to: &[NodeIndex], since: Time, until: Time) -> Self {
        Self {
            from: from.iter().copied().collect(),
            to: to.iter().copied().collect(),
            since,
            until,
        }
    }

    fn has(&self, from: NodeIndex, to: NodeIndex) -> bool {
        self.from.contains(&from) && self.to.contains(&to)
    }
}

impl Faults {
    pub(super) fn clog(&mut self, now: Time, until: Time, from: &[NodeIndex], to: &[NodeIndex]) {
        self.clogs.retain(|clog| clog.until > now);
        self.clogs.push(BlockedPaths::new(from, to, now, until));
    }

    pub(crate) fn clogged_until(&self) -> Time {
        let ends = self.clogs.iter().map(|clog| clog.until);
        ends.max().unwrap_or_default()
    }

    /// When the most recent expired clog ended.
    pub(crate) fn unclogged(&self, now: Time) -> Time {
        let ends = self.clogs.iter().map(|clog| clog.until);
        ends.filter(|end| *end <= now).max().unwrap_or_default()
    }

    pub(super) fn silent_since(&self, node: NodeIndex) -> Option<Time> {
        self.silent.get(&node).copied()
    }

    /// Stalls or resumes reads by `to` of data from `from`.
    pub(super) fn read(&mut self, from: NodeIndex, to: NodeIndex, reads: bool) {
        match reads {
            true => self.unread.remove(&(from, to)),
            false => self.unread.insert((from, to)),
        };
    }

    /// Whether `to` is reading data from `from`.
    pub(crate) fn reads(&self, from: NodeIndex, to: NodeIndex) -> bool {
        !self.unread.contains(&(from, to))
    }

    pub(crate) fn has_cuts(&self) -> bool {
        !self.cuts.is_empty()
    }

    /// When a path was cut, if it is.
    pub(super) fn cut_since(&self, from: NodeIndex, to: NodeIndex) -> Option<Time> {
        let cuts = self.cuts.iter();
        cuts.filter(|cut| cut.has(from, to))
            .map(|cut| cut.since)
            .min()
    }

    /// The start and end times of the active clogs on a path.
    pub(super) fn clogged(
        &self,
        now: Time,
        from: NodeIndex,
        to: NodeIndex,
    ) -> Option<(Time, Time)> {
        let clogs = self.clogs.iter();
        clogs
            .filter(|clog| clog.until > now && clog.has(from, to))
            .map(|clog| (clog.since, clog.until))
            .reduce(|one, two| (one.0.min(two.0), one.1.max(two.1)))
    }
}
