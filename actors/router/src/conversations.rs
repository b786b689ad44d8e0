//! Which provider has read which conversation: it reads only what is new of the next turn.

use messages::ModelId;
use messages::router::{Kept, Via};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// Where the last turns of conversations went, as far as requests of this node are concerned.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Conversations {
    readers: BTreeMap<u64, Reader>,
    /// The oldest first.
    order: VecDeque<u64>,
}

/// Who has read a conversation up to a turn.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Reader {
    pub(crate) via: Via,
    pub(crate) model: ModelId,
    /// About how many tokens that was.
    pub(crate) tokens: u32,
    /// Set once the turn is over, if another provider can copy its cache.
    pub(crate) kept: Option<Kept>,
}

impl From<Kept> for Reader {
    fn from(kept: Kept) -> Self {
        Self {
            via: kept.via,
            model: kept.model,
            tokens: kept.tokens,
            kept: Some(kept),
        }
    }
}

/// The mark under which the standby of a turn is remembered.
pub(crate) fn of_standby(turn: Option<u64>) -> Option<u64> {
    turn.map(|mark| !mark)
}

impl Conversations {
    pub(crate) fn reader(&self, turn: Option<u64>) -> Option<Reader> {
        self.readers.get(&turn?).copied()
    }

    /// A turn goes to this provider.
    pub(crate) fn remember(&mut self, turn: Option<u64>, reader: Reader) {
        let Some(turn) = turn else {
            return;
        };
        if self.readers.insert(turn, reader).is_some() {
            return;
        }
        self.order.push_back(turn);
        if self.order.len() > TURNS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.readers.remove(&oldest);
        }
    }

    pub(crate) fn invariants(&self) {
        assert!(self.readers.len() <= TURNS_MAX, "too many conversations");
        assert_eq!(self.readers.len(), self.order.len());
    }
}

/// More than the providers of a few networks keep in memory.
pub(crate) const TURNS_MAX: usize = 4_096;
