//! Plans context length, batch size and CPU offload for models that may not fit on the GPUs. The
//! engine takes the first two from here and asks llama.cpp for the third.

use super::rooms::{CONTEXT_LONG, Tried};
use super::{Allocation, CHUNK_MAX, CONTEXT_USUAL, LlamaConfig, own_cells};
use crate::files::ModelFile;
use messages::memory::COMPUTING;

/// With weights in RAM, llama.cpp does not offload smaller batches to the GPU.
pub const BATCH_MIN: u32 = 32;
/// A batch of this size needs several gigabytes of compute buffers.
pub const BATCH_MAX: u32 = 8_192;
/// Amortises copying experts from RAM to the GPU, which happens once per batch.
const BATCH_LARGE: u32 = 2_048;
/// A smaller GPU would have to give up layers to fit a large batch.
const BATCH_LARGE_ROOM: u64 = 4 << 30;
/// The batch size that [`COMPUTING`] covers.
const COMPUTING_TOKENS: u32 = 1_024;

impl LlamaConfig {
    /// A model's maximum batch size in tokens.
    #[must_use]
    pub fn batch(&self, model: &ModelFile) -> u32 {
        match model.batch {
            // Limited by the frame size between computers.
            _ if self.split.is_some() => self.chunk,
            // Some models must prefill an image in a single batch.
            Some(chosen) if model.projector.is_some() => chosen.clamp(CHUNK_MAX, BATCH_MAX),
            Some(chosen) => chosen.clamp(BATCH_MIN, BATCH_MAX),
            None if self.streams_experts(model) => BATCH_LARGE,
            None => self.chunk,
        }
    }

    /// Whether prefill streams an MoE model's experts from RAM because the GPU cannot hold them.
    fn streams_experts(&self, model: &ModelFile) -> bool {
        let run = self.run(model);
        let has_card = !self.uses_main_memory() && self.gpu_room() >= BATCH_LARGE_ROOM;
        let writes = !model.purpose().pools();
        if !model.header.summary.is_mixture || !has_card || !writes || run.exact {
            return false;
        }
        let context = match run.keeps_context {
            true => self.longest(model),
            false => self.longest(model).min(CONTEXT_LONG),
        };
        let smallest = self.cache_types(model).pop().unwrap_or_default();
        let cache = model.header.cache.with(smallest, 0);
        let cache = cache.bytes(context.into(), self.sequences(model));
        let needed = model.bytes().saturating_add(cache);
        match run.gpu_layers {
            Some(layers) => (1..=model.header.shape.block_count).contains(&layers),
            None => needed.saturating_add(COMPUTING) > self.room_on_gpus(model),
        }
    }

    /// The size of a model's compute buffers.
    pub(super) fn computing(&self, model: &ModelFile) -> u64 {
        COMPUTING * u64::from(self.batch(model).div_ceil(COMPUTING_TOKENS))
    }

    /// The context reserved on the GPU before any layers are offloaded. Keeping experts in RAM
    /// costs little speed, so an MoE model's context grows until it suffices for an agent or has
    /// displaced all experts.
    pub(super) fn floor(&self, model: &ModelFile, room: Allocation) -> u32 {
        let longest = self.longest(model);
        let usual = longest.min(CONTEXT_USUAL);
        if self.run(model).keeps_context {
            longest
        } else if model.header.summary.is_mixture {
            let all = self.memory_free.map_or(u64::MAX, |it| self.total_room(it));
            let experts = bytes_of(model, model.header.summary.expert_parameters);
            let without_experts = self.room_on_gpus(model).saturating_add(experts);
            let affordable = self.tokens_within(model, room, all.min(without_experts));
            affordable.clamp(usual, longest.min(CONTEXT_LONG))
        } else {
            usual
        }
    }

    /// GPU capacity, adjusted for comparison with the model's total file size. Embeddings need no
    /// GPU memory, and the projector needs half its size again for compute buffers.
    fn room_on_gpus(&self, model: &ModelFile) -> u64 {
        let table = bytes_of(model, model.header.summary.table_parameters);
        let room = self.gpu_room().saturating_add(table);
        room.saturating_sub(model.projector_bytes() / 2)
    }

    /// Predicts the allocation for the model at this index, and whether it fits entirely on GPUs.
    #[must_use]
    pub fn expected(&self, at: usize) -> (Allocation, bool) {
        let (model, (rooms, _)) = (&self.models[at], self.budget(at, &[]));
        if !self.is_fitted(model) {
            let layers = self.run(model).gpu_layers.filter(|_| !self.gpus.is_empty());
            return (
                rooms.planned(),
                layers > Some(model.header.shape.block_count),
            );
        }
        let attempt = |room: Allocation| {
            let fits = self.tokens_within(model, room, self.room_on_gpus(model));
            let (context, is_whole) = (fits.clamp(room.floor, room.context), fits >= room.floor);
            let cells = context.saturating_mul(own_cells(self.run(model)));
            Ok::<_, &str>(Tried {
                context,
                is_whole,
                result: (
                    Allocation {
                        context,
                        cells,
                        ..room
                    },
                    is_whole,
                ),
            })
        };
        rooms.choose(attempt).unwrap_or_default()
    }
}

/// The approximate size in bytes of `parameters` of the model's weights.
fn bytes_of(model: &ModelFile, parameters: u64) -> u64 {
    let (all, weights) = (
        model.header.summary.parameters,
        model.bytes() - model.projector_bytes(),
    );
    let bytes = u128::from(weights) * u128::from(parameters.min(all)) / u128::from(all.max(1));
    u64::try_from(bytes).unwrap_or(weights)
}

#[cfg(test)]
mod tests {
    use crate::config::together::tests::sized;
    use crate::gguf::CacheType::{F16, Q8_0};

    #[test]
    fn moe_context_displaces_only_experts() {
        // Total weights, expert weights and GPU memory in GiB; KV cache per token in KiB.
        for (name, [weights, experts, card, token], expected) in [
            ("small cache", [20, 18, 12, 20], (32, F16, false, 2_048)),
            ("whole with 8 bits", [20, 19, 24, 96], (50, Q8_0, true, 512)),
            ("large cache", [66, 60, 10, 184], (20, Q8_0, false, 2_048)),
            ("tiny card", [20, 16, 4, 20], (8, Q8_0, false, 512)),
            ("dense", [20, 0, 12, 20], (8, Q8_0, false, 512)),
        ] {
            let mut config = sized(&[weights], true, card);
            let header = &mut config.models[0].header;
            (header.context_length, header.cache.quantizes) = (131_072, true);
            (header.cache.bytes_per_token, header.summary.is_mixture) = (token << 10, experts > 0);
            let summary = &mut header.summary;
            (summary.parameters, summary.expert_parameters) = (weights, experts);
            summary.table_parameters = 0;
            config.divide_memory(64 << 30);
            let ((room, is_whole), batch) = (config.expected(0), config.batch(&config.models[0]));
            assert_eq!(
                (room.context >> 10, room.cache_type, is_whole, batch),
                expected,
                "{name}"
            );
        }
    }

    #[test]
    fn raises_configured_batch_size_for_vision_models() {
        let config = sized(&[1], false, 8);
        let mut model = config.models[0].clone();
        model.batch = Some(64);
        assert_eq!(config.batch(&model), 64);
        assert_eq!(config.batch(&model.with_planned_projector(1)), 512);
    }
}
