//! Cache affinity: tracks each conversation's provider, which only needs to prefill the new turn.

use messages::ModelId;
use messages::router::{CacheLocation, Via};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

/// The providers of recent conversation turns, for this node's requests only.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Conversations {
    readers: BTreeMap<u64, Affinity>,
    /// Oldest first.
    order: VecDeque<u64>,
}

/// The provider that has a conversation cached up to a given turn.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Affinity {
    pub(crate) via: Via,
    pub(crate) model: ModelId,
    /// The approximate number of cached tokens.
    pub(crate) tokens: u32,
    /// Set once the turn ends, if another provider can copy the cache.
    pub(crate) kept: Option<CacheLocation>,
}

impl From<CacheLocation> for Affinity {
    fn from(kept: CacheLocation) -> Self {
        Self {
            via: kept.via,
            model: kept.model,
            tokens: kept.tokens,
            kept: Some(kept),
        }
    }
}

/// The key under which a turn's standby is stored.
pub(crate) fn of_standby(turn: Option<u64>) -> Option<u64> {
    turn.map(|mark| !mark)
}

impl Conversations {
    pub(crate) fn reader(&self, turn: Option<u64>) -> Option<Affinity> {
        self.readers.get(&turn?).copied()
    }

    /// Records a turn's provider.
    pub(crate) fn remember(&mut self, turn: Option<u64>, reader: Affinity) {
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

/// More turns than the providers of a few networks can keep cached.
pub(crate) const TURNS_MAX: usize = 4_096;
