//! Divides a model's memory between context length, KV cache precision and speculative decoding.

use super::{
    CELLS_PER_REQUEST, CHUNK_MAX, CONTEXT_LEAST, CONTEXT_USUAL, LlamaConfig, SHARED_MAX, own_cells,
};
use crate::files::ModelFile;
use crate::gguf::{Cache, CacheType, Sequences};
use crate::ipc::protocol::{Placed, Purpose};
use crate::plan::{CacheChoice, Speculation};
use serde::{Deserialize, Serialize};

#[cfg(test)]
mod tests;

/// Enough context for agents and long documents. Below this, length matters more than keeping the
/// KV cache at 16 bits.
pub(crate) const CONTEXT_LONG: u32 = 32_768;
/// The tokens that a recurrent model can roll back, and thus its maximum draft length. Each costs a
/// copy of every request's state, and CPUs compute four rows at a time.
pub const SNAPSHOTS: u32 = 3;
/// The KV cache size of a draft model or MTP head. A draft model would spend more on prefilling a
/// longer prompt than it saves, and a head only needs the end of the prompt.
pub const DRAFT_CELLS: u32 = 16_384;
/// The maximum number of requests that speculate at once. More already fill a batch.
pub const GUESSED_ANSWERS: u32 = 4;
/// The compute buffer size of a draft model with a large vocabulary.
const DRAFT_COMPUTING: u64 = 128 << 20;

/// A candidate allocation of a model's memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Allocation {
    /// The maximum tokens per request, including the response.
    pub context: u32,
    /// The total tokens across all requests.
    pub cells: u32,
    /// The minimum context on undersized GPUs. Layers move to the CPU to preserve it.
    pub floor: u32,
    /// The KV cache's data type.
    pub cache_type: CacheType,
    /// Whether memory is reserved for speculative decoding.
    pub speculates: bool,
}

/// A model's candidate allocations. On a GPU, only the engine process can tell which fit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rooms {
    /// Ordered by descending cache precision. Within each precision, speculation comes first.
    pub all: Vec<Allocation>,
    /// Below this context length, a less precise cache is preferred.
    pub(crate) long: u32,
    /// The minimum context that speculative decoding must leave.
    pub(crate) least: u32,
}

/// The outcome of trying a [`Allocation`].
#[derive(Debug)]
pub struct Tried<T> {
    /// The context that fits.
    pub context: u32,
    /// Whether the whole model fits.
    pub is_whole: bool,
    /// The value produced by the attempt.
    pub result: T,
}

impl Rooms {
    /// Creates a set with a single candidate.
    pub fn only(room: Allocation) -> Self {
        Self {
            all: vec![room],
            ..Self::default()
        }
    }

    /// Finds the best candidate in as few attempts as possible, or returns an error if all fail.
    /// The cache type is chosen first: precision is never traded for speculative decoding.
    pub fn choose<T, E: From<&'static str>>(
        &self,
        mut attempt: impl FnMut(Allocation) -> Result<Tried<T>, E>,
    ) -> Result<T, E> {
        let mut best = Err("there is not enough memory for the model".into());
        let is_enough = |it: &Tried<T>, context: u32| it.is_whole && it.context >= context;
        // Whether an earlier cache type reached a long context with some layers on the CPU.
        let mut is_long = false;
        for rooms in self
            .all
            .chunk_by(|one, next| one.cache_type == next.cache_type)
        {
            let (mut context, mut is_whole) = (0, false);
            let mut guessing = None;
            for room in rooms {
                match attempt(*room) {
                    Ok(it) if is_enough(&it, self.long.max(self.least)) && guessing.is_none() => {
                        return Ok(it.result);
                    }
                    // Lower precision then only pays off if it fits all layers on the GPUs.
                    Ok(_) if is_long => {}
                    Ok(it) if room.speculates && is_enough(&it, self.least) => guessing = Some(it),
                    Ok(it) => (context, is_whole, best) = (it.context, it.is_whole, Ok(it.result)),
                    Err(why) => best = best.or(Err(why)),
                }
            }
            if let Some(it) = guessing {
                (context, is_whole, best) = (context.max(it.context), true, Ok(it.result));
            }
            is_long |= context >= self.long && best.is_ok();
            if is_long && is_whole {
                break;
            }
        }
        best
    }

    /// The best candidate, assuming that each fits as planned.
    pub fn planned(&self) -> Allocation {
        let planned = |room: Allocation| {
            Ok::<_, &str>(Tried {
                context: room.context,
                is_whole: true,
                result: room,
            })
        };
        self.choose(planned).unwrap_or_default()
    }
}

impl LlamaConfig {
    /// The expected allocation of each model.
    pub(crate) fn rooms(&self) -> Vec<Allocation> {
        let models = self.models.iter().zip(self.shares());
        let planned = |(model, share)| self.rooms_of(model, share).planned();
        models.map(planned).collect()
    }

    /// The candidates for a model with `share` bytes in addition to its weights. An automatically
    /// fitted model may fill dedicated GPU memory, but not RAM.
    pub(crate) fn rooms_of(&self, model: &ModelFile, share: u64) -> Rooms {
        let (run, longest) = (self.run(model), self.longest(model));
        let may_fill = self.is_fitted(model) && (!self.uses_main_memory() || run.keeps_context);
        let share = if may_fill { u64::MAX } else { share };
        let is_free = self.draft_bytes(model) == 0 && Self::snapshots(model) == 0;
        let ways: &[bool] = match self.speculation(model) {
            Speculation::Off => &[false],
            Speculation::Auto if !is_free => &[true, false],
            Speculation::Auto | Speculation::Always => &[true],
        };
        let mut all = Vec::new();
        for kind in self.cache_types(model) {
            for speculates in ways {
                let (room, fits) = self.room(model, share, kind, *speculates);
                all.extend((fits || ways.last() == Some(speculates)).then_some(room));
            }
        }
        Rooms {
            all,
            long: longest.min(CONTEXT_LONG),
            least: longest.min(if run.keeps_context {
                longest
            } else {
                CONTEXT_USUAL
            }),
        }
    }

    /// Builds a candidate and reports whether it fits in `bytes`, given the minimum context.
    fn room(
        &self,
        model: &ModelFile,
        bytes: u64,
        cache_type: CacheType,
        speculates: bool,
    ) -> (Allocation, bool) {
        let (run, longest) = (self.run(model), self.longest(model));
        let mut room = Allocation {
            context: longest,
            cells: 0,
            floor: longest,
            cache_type,
            speculates,
        };
        if model.header.hears() {
            return (room, true);
        }
        let cache = self.layout(model, room);
        let bytes = bytes.saturating_sub(self.draft_bytes(model) * u64::from(speculates));
        let affordable = self.affordable(model, &cache, bytes);
        room.context = longest.min((affordable / own_cells(run)).max(CONTEXT_LEAST));
        let mut shared = run.slots.saturating_mul(CELLS_PER_REQUEST);
        if self.uses_main_memory() && !self.is_limited() && self.own(model).memory.is_none() {
            shared = shared.min(self.affordable(model, &cache, SHARED_MAX));
        }
        room.cells = shared.min(affordable).max(room.context);
        room.floor = self.floor(model, room).min(room.context);
        (room, room.cells <= affordable)
    }

    /// The KV cache types allowed for a model, most precise first.
    pub(super) fn cache_types(&self, model: &ModelFile) -> Vec<CacheType> {
        let writes = model.purpose() == Purpose::Generate && self.split.is_none();
        match model.cache_choice {
            _ if !writes || !model.header.cache.quantizes => vec![CacheType::F16],
            CacheChoice::Fixed(kind) => vec![kind],
            CacheChoice::Auto if self.run(model).exact => vec![CacheType::F16],
            CacheChoice::Auto => vec![CacheType::F16, CacheType::Q8_0],
        }
    }

    /// The model's KV cache layout in the absence of memory pressure.
    pub(super) fn usual_layout(&self, model: &ModelFile) -> Cache {
        let is_forced = self.speculation(model) == Speculation::Always;
        let snapshots = Self::snapshots(model) * u32::from(is_forced);
        self.cache_of(model)
            .with(self.cache_types(model)[0], snapshots)
    }

    fn cache_of(&self, model: &ModelFile) -> Cache {
        Cache {
            extra_batch: self.batch(model).saturating_sub(CHUNK_MAX),
            ..model.header.cache
        }
    }

    pub(super) fn forced_draft_bytes(&self, model: &ModelFile) -> u64 {
        self.draft_bytes(model) * u64::from(self.speculation(model) == Speculation::Always)
    }

    pub(super) fn layout(&self, model: &ModelFile, room: Allocation) -> Cache {
        let snapshots = Self::snapshots(model) * u32::from(room.speculates);
        self.cache_of(model).with(room.cache_type, snapshots)
    }

    /// The effective speculation mode. Off if it would change results or cannot be rolled back.
    pub fn speculation(&self, model: &ModelFile) -> Speculation {
        let writes = model.purpose() == Purpose::Generate && !model.header.hears();
        let can_undo = model.header.cache.state_bytes == 0 || Self::snapshots(model) > 0;
        match writes && can_undo && !self.run(model).exact {
            true => model.speculation,
            false => Speculation::Off,
        }
    }

    /// The number of recurrent state snapshots that a model keeps when speculating.
    pub fn snapshots(model: &ModelFile) -> u32 {
        SNAPSHOTS * u32::from(model.header.cache.rolls_back)
    }

    /// The bytes needed for a model's draft model or MTP head, or 0 if it has none.
    pub fn draft_bytes(&self, model: &ModelFile) -> u64 {
        let cells = u64::from(self.longest(model).min(DRAFT_CELLS));
        let head = |cache: &Cache| cache.head_bytes_per_token.saturating_mul(cells);
        let bytes = match &model.draft {
            _ if self.split.is_some() => return 0,
            None if model.header.cache.head_bytes_per_token == 0 => return 0,
            None => head(&model.header.cache),
            Some(draft) if draft.is_head() => draft.bytes.saturating_add(head(&draft.header.cache)),
            Some(draft) => {
                // The draft model keeps tokens outside its sliding window so that it can roll back.
                let cache = Cache {
                    window: DRAFT_CELLS,
                    ..draft.header.cache
                };
                let cache = cache.bytes(cells, Sequences::unified(GUESSED_ANSWERS));
                draft.bytes.saturating_add(cache)
            }
        };
        bytes.saturating_add(DRAFT_COMPUTING)
    }

    /// The total and GPU-resident bytes of a loaded model with `cells` tokens of KV cache.
    pub fn bytes_of(&self, model: &ModelFile, placed: Placed, cells: u32) -> (u64, u64) {
        let cache = self.layout(model, placed.room);
        let cache = cache.bytes(cells.into(), self.sequences(model));
        let draft = self.draft_bytes(model) * u64::from(placed.drafts);
        let all = model.bytes().saturating_add(cache).saturating_add(draft);
        let on_gpus = u128::from(all) * u128::from(placed.layers);
        let on_gpus = on_gpus / u128::from(placed.layers_all.max(1));
        (all, u64::try_from(on_gpus).unwrap_or(u64::MAX))
    }
}
