//! How the models of a device divide its memory. The scheduler decides by this which models are
//! loaded together, and the engine's driver how long their contexts are.

use serde::{Deserialize, Serialize};

/// The memory in which llama.cpp computes, with a large vocabulary.
pub const COMPUTING: u64 = 512 << 20;
/// Some thousand tokens of a model of a few billion parameters. If even that is not free, the model
/// fails to load and reports it.
const CACHE_LEAST: u64 = 256 << 20;
/// Models are small beside one that takes so many times their memory: they cost it a few layers on
/// a GPU, or a part of its context.
const SMALL_PART: u64 = 8;

/// The memory of a device, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Budget {
    /// The main memory that was free before any model was loaded. If it is unknown, all models fit.
    pub free: Option<u64>,
    /// The user's limit.
    pub limit: Option<u64>,
    /// Where models are computed.
    pub kind: MemoryKind,
}

/// Where a device keeps its models.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemoryKind {
    /// In main memory, for the processor.
    #[default]
    Main,
    /// In main memory, of which its GPUs can use so much.
    Unified(u64),
    /// In so much memory of its GPUs.
    Dedicated(u64),
}

/// What a model needs, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Footprint {
    /// Its files.
    pub bytes: u64,
    /// The part of them on the device: with a fixed number of GPU layers, only those.
    pub weights: u64,
    /// Its caches for a usual conversation, or for the context that its user has chosen.
    pub usual_cache: u64,
    /// Its caches for the shortest context.
    pub least_cache: u64,
    /// Its caches, if they do not depend on the other models.
    pub fixed_cache: Option<u64>,
    /// Whether the engine decides how many of its layers the GPUs hold.
    pub is_fitted: bool,
}

impl Footprint {
    /// Its weights and a usual conversation.
    #[must_use]
    pub const fn need(&self) -> u64 {
        self.bytes.saturating_add(self.usual_cache)
    }
}

fn sum(bytes: impl Iterator<Item = u64>) -> u64 {
    bytes.fold(0, u64::saturating_add)
}

/// Divides the bytes for caches. A model gets its fixed number, or its shortest context and an
/// equal part of the rest. If there is less than that, all get the same.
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
    /// What the weights of these models leave for caches. Of the main memory, other programs keep
    /// half of that, unless the user has set a limit.
    #[must_use]
    pub fn cache_bytes(&self, models: &[Footprint]) -> u64 {
        let weights = sum(models.iter().map(|it| it.weights));
        let is_fixed = !models.iter().all(|it| it.is_fitted);
        let most = match self.kind {
            MemoryKind::Dedicated(room) => return room.saturating_sub(weights),
            // The engine shortens a context that the GPU cannot hold, but not with a fixed number
            // of layers, and not for the sake of the models that it loads next.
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
        // A model that is alone gets a usual conversation before others get their half.
        let usual = match models {
            [only] => only.usual_cache.min(left.saturating_sub(COMPUTING)),
            _ => 0,
        };
        (left / 2).max(usual).max(CACHE_LEAST).min(most)
    }

    /// Whether each model has room for a usual conversation. Small models stay beside a large one
    /// that has less: an embedding model would otherwise cost a chat its model at each search.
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
        !is_over_limit && sum(models.iter().map(Footprint::need)) - largest <= largest / SMALL_PART
    }

    /// The first of these models, and each further one that has room beside those before it.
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

    /// Whether a model has room beside others that have taken these bytes already.
    #[must_use]
    pub fn has_room(&self, model: &Footprint, taken: &[u64]) -> bool {
        let is_small = taken.iter().any(|bytes| model.need() <= bytes / SMALL_PART);
        model.need() <= self.left(taken) || is_small && !self.is_strict()
    }

    /// What processes that have taken these bytes leave for weights and caches.
    #[must_use]
    pub fn left(&self, taken: &[u64]) -> u64 {
        let all = self.free.map_or(u64::MAX, |free| match self.kind {
            MemoryKind::Main => self.limit.unwrap_or(free),
            MemoryKind::Unified(room) => self.limit.unwrap_or(free).min(room),
            MemoryKind::Dedicated(room) => room,
        });
        all.saturating_sub(sum(taken.iter().copied()))
    }

    /// Whether nothing may exceed it. What does not fit on a GPU goes to the processor instead.
    fn is_strict(&self) -> bool {
        self.kind == MemoryKind::Main && self.limit.is_some()
    }
}
