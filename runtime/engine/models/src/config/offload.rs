//! What a model gets on GPUs that may be too small for it: its context, its batch, and whether
//! layers stay on the processor. The engine takes the first two from here, and asks llama.cpp for
//! the third.

use super::rooms::{CONTEXT_LONG, Tried};
use super::{CHUNK_MAX, CONTEXT_USUAL, LlamaConfig, Room, own_cells};
use crate::files::ModelFile;
use messages::memory::COMPUTING;

/// llama.cpp hands no smaller batch to a GPU whose weights are in main memory.
pub const BATCH_MIN: u32 = 32;
/// A computation of this size takes several gigabytes.
pub const BATCH_MAX: u32 = 8_192;
/// Experts in main memory are copied to the card for each batch, whatever its size.
const BATCH_LARGE: u32 = 2_048;
/// A smaller card would give up layers for the memory of a large batch.
const BATCH_LARGE_ROOM: u64 = 4 << 30;
/// The tokens for which [`COMPUTING`] is enough.
const COMPUTING_TOKENS: u32 = 1_024;

impl LlamaConfig {
    /// The maximum number of tokens that one computation of a model reads.
    #[must_use]
    pub fn batch(&self, model: &ModelFile) -> u32 {
        match model.batch {
            // The frames between computers limit it.
            _ if self.split.is_some() => self.chunk,
            // Some models read a picture in one batch.
            Some(chosen) if model.projector.is_some() => chosen.clamp(CHUNK_MAX, BATCH_MAX),
            Some(chosen) => chosen.clamp(BATCH_MIN, BATCH_MAX),
            None if self.streams_experts(model) => BATCH_LARGE,
            None => self.chunk,
        }
    }

    /// Whether a card computes a mixture's prompts with experts that it has no room for.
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

    /// The memory in which a model computes.
    pub(super) fn computing(&self, model: &ModelFile) -> u64 {
        COMPUTING * u64::from(self.batch(model).div_ceil(COMPUTING_TOKENS))
    }

    /// The context that a model keeps before any of its layers gets a GPU's memory. An expert in
    /// main memory costs little speed, so a mixture's context grows until it is enough for an agent
    /// or has displaced all experts.
    pub(super) fn floor(&self, model: &ModelFile, room: Room) -> u32 {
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

    /// The GPUs' memory, to be compared with all of a model's files. Its embeddings need none of
    /// it, and its projector computes in half as much again.
    fn room_on_gpus(&self, model: &ModelFile) -> u64 {
        let table = bytes_of(model, model.header.summary.table_parameters);
        let room = self.gpu_room().saturating_add(table);
        room.saturating_sub(model.projector_bytes() / 2)
    }

    /// The room that the engine is expected to find for the model at this index, and whether GPUs
    /// then compute all of it.
    #[must_use]
    pub fn expected(&self, at: usize) -> (Room, bool) {
        let (model, (rooms, _)) = (&self.models[at], self.budget(at, &[]));
        if !self.is_fitted(model) {
            let layers = self.run(model).gpu_layers.filter(|_| !self.gpus.is_empty());
            return (
                rooms.planned(),
                layers > Some(model.header.shape.block_count),
            );
        }
        let attempt = |room: Room| {
            let fits = self.tokens_within(model, room, self.room_on_gpus(model));
            let (context, is_whole) = (fits.clamp(room.floor, room.context), fits >= room.floor);
            let cells = context.saturating_mul(own_cells(self.run(model)));
            Ok(Tried {
                context,
                is_whole,
                result: (
                    Room {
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

/// About the bytes of so many of a model's weights.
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
    fn a_mixture_gives_up_experts_for_its_context_but_no_other_weights() {
        // Gibibytes of weights, of experts among them, and of the card; kibibytes for each token.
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
    fn a_chosen_batch_has_room_for_a_picture() {
        let config = sized(&[1], false, 8);
        let mut model = config.models[0].clone();
        model.batch = Some(64);
        assert_eq!(config.batch(&model), 64);
        assert_eq!(config.batch(&model.with_planned_projector(1)), 512);
    }
}
