//! Who wrote a message and when. This tells deleted messages from those added meanwhile.

use crate::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Twice the computers that can be linked. Beyond it, the one that wrote longest ago is dropped.
const WRITERS_MAX: usize = 32;

/// The origin of a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// The beginning of a computer's id, changed by each restore.
    pub writer: u32,
    /// Microseconds since 1970. It is later than all that the writer knew of the chat.
    pub at: u64,
}

impl Stamp {
    /// A computer's stamp for this time.
    #[must_use]
    pub const fn new(node: NodeId, at: u64) -> Self {
        let [a, b, c, d, ..] = node.0;
        Self {
            writer: u32::from_be_bytes([a, b, c, d]),
            at,
        }
    }
}

/// A vector clock: a time for each computer that has written to a chat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clock(BTreeMap<u32, u64>);

impl Clock {
    /// Whether the clock has reached this stamp.
    #[must_use]
    pub fn covers(&self, stamp: Stamp) -> bool {
        self.0.get(&stamp.writer) >= Some(&stamp.at)
    }

    /// Moves a writer's time forward to this stamp.
    pub fn advance(&mut self, stamp: Stamp) {
        self.update(stamp, u64::max);
    }

    /// Moves a writer's time back to this stamp.
    pub fn rewind(&mut self, stamp: Stamp) {
        self.update(stamp, u64::min);
    }

    fn update(&mut self, Stamp { writer, at }: Stamp, pick: fn(u64, u64) -> u64) {
        self.0
            .entry(writer)
            .and_modify(|it| *it = pick(*it, at))
            .or_insert(at);
        if self.0.len() > WRITERS_MAX
            && let Some(oldest) = self.stamps().min_by_key(|it| it.at)
        {
            self.0.remove(&oldest.writer);
        }
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        other.stamps().for_each(|it| self.advance(it));
    }

    pub(crate) fn stamps(&self) -> impl ExactSizeIterator<Item = Stamp> {
        self.0.iter().map(|(&writer, &at)| Stamp { writer, at })
    }
}
