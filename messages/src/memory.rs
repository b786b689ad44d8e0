//! Divides a device's memory among its models. The scheduler uses this to choose which models to
//! load together, and the engine driver to size their contexts.

use serde::{Deserialize, Serialize};

/// The size of llama.cpp's compute buffers for a large vocabulary.
pub const COMPUTING: u64 = 512 << 20;
/// The minimum KV cache: a few thousand tokens for a model with a few billion parameters. If even
/// this is not free, the load fails with an error.
const CACHE_MIN: u64 = 256 << 20;
/// A model counts as small next to one that uses this many times its memory. It costs the larger
/// model only a few GPU layers or part of its context.
const SMALL_MODEL_RATIO: u64 = 8;

/// A device's memory budget, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Budget {
    /// Free RAM before any model was loaded. If unknown, all models are assumed to fit.
    pub free: Option<u64>,
    /// The user's limit.
    pub limit: Option<u64>,
    /// The kind of memory that holds the models.
    pub kind: MemoryKind,
}

/// Where a device keeps its models.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemoryKind {
    /// RAM, for CPU inference.
    #[default]
    Main,
    /// Unified memory, of which the GPUs can use this many bytes.
    Unified(u64),
    /// Dedicated VRAM of this size.
    Dedicated(u64),
}

/// A model's memory requirements, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Footprint {
    /// The size of the model's files.
    pub bytes: u64,
    /// The weights on the device. With a fixed GPU layer count, only those layers.
    pub weights: u64,
    /// The KV cache for a typical conversation, or for the user's chosen context length.
    pub usual_cache: u64,
    /// The KV cache for the minimum context length.
    pub least_cache: u64,
    /// The KV cache size, if it is independent of the other models.
    pub fixed_cache: Option<u64>,
    /// Whether the engine chooses how many layers to offload to the GPUs.
    pub is_fitted: bool,
}

impl Footprint {
    /// The weights plus the KV cache for a typical conversation.
    #[must_use]
    pub const fn need(&self) -> u64 {
        self.bytes.saturating_add(self.usual_cache)
    }
}

fn sum(bytes: impl Iterator<Item = u64>) -> u64 {
    bytes.fold(0, u64::saturating_add)
}

/// Divides the KV cache budget. Each model gets its fixed size, or else its minimum plus an equal
/// share of the rest. If the minimums do not fit, the budget is split equally.
#[must_use]
pub fn shares(cache_bytes: u64, models: &[Footprint]) -> Vec<u64> {
    let free = cache_bytes.saturating_sub(sum(models.iter().filter_map(|it| it.fixed_cache)));
    let others = models.iter().filter(|it| it.fixed_cache.is_none());
    let count = (others.clone().count() as u64).max(1);
    let rest = free.checked_sub(sum(others.map(|it| it.least_cache)));
    let share = |model: &Footprint| match (model.fixed_cache, rest) {
        (Some(own), _) => own,
        (None, Some(rest)) => model.least_cache + rest / count,
        (None, None) => free / count,
    };
    models.iter().map(share).collect()
}

impl Budget {
    /// The memory left for KV caches after these models' weights. Half of the remaining RAM is left
    /// to other programs, unless the user has set a limit.
    #[must_use]
    pub fn cache_bytes(&self, models: &[Footprint]) -> u64 {
        let weights = sum(models.iter().map(|it| it.weights));
        let is_fixed = !models.iter().all(|it| it.is_fitted);
        let most = match self.kind {
            MemoryKind::Dedicated(room) => return room.saturating_sub(weights),
            // The engine shrinks a context that does not fit the GPU, but not with a fixed layer
            // count, and not to leave room for models loaded later.
            MemoryKind::Unified(room) if is_fixed => room.saturating_sub(weights),
            MemoryKind::Unified(room) if models.len() > 1 => {
                (room.saturating_sub(weights)).max(sum(models.iter().map(|it| it.usual_cache)))
            }
            MemoryKind::Unified(_) | MemoryKind::Main => u64::MAX,
        };
        let files = sum(models.iter().map(|it| it.bytes));
        if let Some(limit) = self.limit {
            return limit.saturating_sub(files).min(most);
        }
        let left = self.free.unwrap_or(u64::MAX).saturating_sub(files);
        // A lone model gets a typical context even if other programs then get less than half.
        let usual = match models {
            [only] => only.usual_cache.min(left.saturating_sub(COMPUTING)),
            _ => 0,
        };
        (left / 2).max(usual).max(CACHE_MIN).min(most)
    }

    /// Whether every model has room for a typical conversation. Small models may stay beside a
    /// large one that does not: otherwise an embedding model would evict the chat model on every
    /// search.
    #[must_use]
    pub fn holds(&self, models: &[Footprint]) -> bool {
        let (caches, room) = (
            sum(models.iter().map(|it| it.usual_cache)),
            self.cache_bytes(models),
        );
        let all = sum(models.iter().map(|it| it.weights)).saturating_add(caches);
        if self.free.is_none() || caches <= room && all <= self.left(&[]) {
            return true;
        }
        let mut shares = shares(room, models).into_iter().zip(models);
        let is_over_limit = self.is_strict() && shares.any(|(share, it)| share < it.least_cache);
        let largest = models.iter().map(Footprint::need).max().unwrap_or_default();
        !is_over_limit
            && sum(models.iter().map(Footprint::need)) - largest <= largest / SMALL_MODEL_RATIO
    }

    /// Greedily selects the first model and each later one that fits alongside those selected.
    pub fn together<T: PartialEq>(
        &self,
        models: impl IntoIterator<Item = (T, Footprint)>,
    ) -> Vec<T> {
        let (mut chosen, mut footprints) = (Vec::new(), Vec::new());
        for (model, footprint) in models {
            footprints.push(footprint);
            if chosen.is_empty() || !chosen.contains(&model) && self.holds(&footprints) {
                chosen.push(model);
            } else {
                footprints.pop();
            }
        }
        chosen
    }

    /// Whether a model fits alongside others that already use these amounts.
    #[must_use]
    pub fn has_room(&self, model: &Footprint, taken: &[u64]) -> bool {
        let is_small = taken
            .iter()
            .any(|bytes| model.need() <= bytes / SMALL_MODEL_RATIO);
        model.need() <= self.left(taken) || is_small && !self.is_strict()
    }

    /// The memory left for weights and KV caches after processes that use these amounts.
    #[must_use]
    pub fn left(&self, taken: &[u64]) -> u64 {
        let all = self.free.map_or(u64::MAX, |free| match self.kind {
            MemoryKind::Main => self.limit.unwrap_or(free),
            MemoryKind::Unified(room) => self.limit.unwrap_or(free).min(room),
            MemoryKind::Dedicated(room) => room,
        });
        all.saturating_sub(sum(taken.iter().copied()))
    }

    /// Whether the budget is a hard limit. GPU budgets are not, as overflow falls back to the CPU.
    fn is_strict(&self) -> bool {
        self.kind == MemoryKind::Main && self.limit.is_some()
    }
}
