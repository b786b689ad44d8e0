//! Which models of an engine have room in memory together. The others take turns with them.

use super::{LlamaConfig, Rooms, own_cells, running, sum};
use crate::models::ModelFile;
use messages::ModelId;

/// Tokens with which a chat about a document goes well.
pub const CONTEXT_USUAL: u32 = 8_192;
/// The memory in which llama.cpp computes, with a large vocabulary.
pub const COMPUTING: u64 = 512 << 20;

impl LlamaConfig {
    /// Gives the caches what the weights leave. Of the main memory, other programs keep half of
    /// that, unless the user has set a limit. `free` is the free main memory.
    pub fn divide_memory(&mut self, free: u64) {
        self.memory_free = Some(free);
        let on_gpus = self.gpu_room().saturating_sub(self.weights());
        if !self.uses_main_memory() {
            self.cache_bytes = on_gpus;
            return;
        }
        let weights = sum(self.models.iter().map(ModelFile::bytes));
        self.cache_bytes = if self.is_limited() {
            self.memory_max.saturating_sub(weights)
        } else {
            let left = free.saturating_sub(weights);
            // A model that is alone gets a usual conversation before others get their half.
            let usual = match &self.models[..] {
                [only] => self.usual_cache(only).min(left.saturating_sub(COMPUTING)),
                _ => 0,
            };
            (left / 2).max(usual).max(CACHE_LEAST)
        };
        // The engine shortens a context that the GPU cannot hold, but not with a fixed number of
        // layers, and not for the sake of the models that it loads next.
        let is_fixed = !self.models.iter().all(|model| self.is_fitted(model));
        if !self.gpus.is_empty() && (is_fixed || self.models.len() > 1) {
            let least = sum(self.models.iter().map(|model| self.usual_cache(model)));
            let least = if is_fixed { 0 } else { least };
            self.cache_bytes = self.cache_bytes.min(on_gpus.max(least));
        }
    }

    /// The same engine with these models alone, in this order.
    #[must_use]
    pub fn with_only(&self, models: &[ModelId]) -> Self {
        let models = models.iter().filter_map(|id| self.model(*id));
        let mut only = Self {
            models: models.cloned().collect(),
            ..self.clone()
        };
        if let Some(free) = self.memory_free {
            only.divide_memory(free);
        }
        only
    }

    /// The first of these models, and each further one that has room beside those before it.
    pub(crate) fn together(&self, models: impl IntoIterator<Item = ModelId>) -> Vec<ModelId> {
        let mut together = Vec::new();
        for model in models {
            if together.contains(&model) {
                continue;
            }
            together.push(model);
            if together.len() > 1 && !self.with_only(&together).holds_all() {
                together.pop();
            }
        }
        together
    }

    /// Whether the weights of a model exceed the memory of the GPUs and the main memory together.
    pub(crate) fn is_too_large(&self, model: &ModelFile) -> bool {
        self.memory_free
            .is_some_and(|free| model.bytes() > self.total_room(free))
    }

    /// Whether each model has room for a usual conversation. Small models stay beside a large one
    /// that has less: an embedding model would otherwise cost a chat its model at each search.
    pub(crate) fn holds_all(&self) -> bool {
        let Some(free) = self.memory_free else {
            return true;
        };
        let caches = sum(self.models.iter().map(|model| self.usual_cache(model)));
        if caches <= self.cache_bytes
            && sum([self.weights(), caches].into_iter()) <= self.memory(free)
        {
            return true;
        }
        let is_over_limit = self.gpus.is_empty()
            && self.is_limited()
            && (0..self.models.len()).any(|at| self.lacks_memory(at));
        let needs = self.models.iter();
        let needs = needs.map(|model| model.bytes().saturating_add(self.usual_cache(model)));
        let largest = needs.clone().max().unwrap_or_default();
        !is_over_limit && sum(needs) - largest <= largest / SMALL_PART
    }

    /// Whether a model has room beside others that have taken these bytes already.
    pub(crate) fn has_room(&self, model: &ModelFile, taken: &[u64]) -> bool {
        let need = model.bytes().saturating_add(self.usual_cache(model));
        let is_small = taken.iter().any(|bytes| need <= bytes / SMALL_PART);
        let is_strict = self.gpus.is_empty() && self.is_limited();
        need <= self.left(taken) || is_small && !is_strict
    }

    /// The rooms of the model at this index beside others that have taken these bytes, and the
    /// bytes for the states of its ended requests.
    pub(crate) fn budget(&self, at: usize, taken: &[u64]) -> (Rooms, u64) {
        let (model, mut states) = (&self.models[at], self.state_caches()[at]);
        let mut share = self.shares()[at];
        if !taken.is_empty() {
            let left = self.left(taken).saturating_sub(model.bytes());
            share = share.min(left.max(self.usual_cache(model)));
        }
        if self.uses_main_memory() {
            states = states.min(share - running(share));
        }
        (self.rooms_of(model, share), states)
    }

    /// The bytes that the model at this index keeps free on each GPU. Running models may have taken
    /// more than this plan gives them, and then those that only rest go without.
    pub(crate) fn spare(&self, at: usize, taken: &[u64]) -> u64 {
        let (model, planned) = (&self.models[at], self.spares()[at]);
        if taken.is_empty() {
            return planned;
        }
        let count = u64::try_from(self.gpus.len()).unwrap_or(1).max(1);
        let reserve = sum(self.gpus.iter().map(|gpu| gpu.free)) - self.gpu_room();
        let need = model.bytes().saturating_add(self.usual_cache(model));
        planned.min(reserve.saturating_add(self.left(taken).saturating_sub(need)) / count)
    }

    fn left(&self, taken: &[u64]) -> u64 {
        let all = self.memory_free.map_or(u64::MAX, |free| self.memory(free));
        all.saturating_sub(sum(taken.iter().copied()))
    }

    /// Bytes that a model takes beside its weights, for a usual conversation or for the context
    /// that its user has chosen.
    fn usual_cache(&self, model: &ModelFile) -> u64 {
        if let Some(memory) = self.own(model).memory {
            return memory.saturating_sub(model.bytes());
        }
        let run = self.run(model);
        let mut context = self.longest(model);
        if !run.keeps_context {
            context = context.min(CONTEXT_USUAL);
        }
        let cells = u64::from(context) * u64::from(own_cells(run));
        let running = self.cache(model, cells);
        // In a GPU's own memory the computation counts too, and ended requests do not.
        running.saturating_add(if self.uses_main_memory() {
            running / 3
        } else {
            model.bytes().min(COMPUTING)
        })
    }

    /// Bytes for weights and caches together.
    fn memory(&self, free: u64) -> u64 {
        let main = if self.is_limited() {
            self.memory_max
        } else {
            free
        };
        match (self.gpus.is_empty(), self.uses_main_memory()) {
            (true, _) => main,
            (false, true) => main.min(self.gpu_room()),
            (false, false) => self.gpu_room(),
        }
    }

    pub(super) const fn is_limited(&self) -> bool {
        self.memory_max != u64::MAX
    }
}

/// Some thousand tokens of a model of a few billion parameters. Where even that is not free, the
/// model fails to load and reports it.
const CACHE_LEAST: u64 = 256 << 20;
/// Models are small beside one that takes so many times their memory: they cost it a few layers on
/// a GPU, or a part of its context.
const SMALL_PART: u64 = 8;

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::config::tests::config;

    /// Models with so many gibibytes of weights, and a GPU of this size or as much main memory.
    pub(crate) fn sized(weights: &[u64], has_gpu: bool, gibibytes: u64) -> LlamaConfig {
        let names = &["a", "b", "c", "d"][..weights.len()];
        let gpus = [gibibytes << 30];
        let mut config = config(names, &gpus[..usize::from(has_gpu)]);
        for (model, weights) in config.models.iter_mut().zip(weights) {
            let (name, digest) = (model.name.clone(), model.digest);
            *model = ModelFile::planned(model.header.clone(), weights << 30);
            (model.name, model.digest) = (name, digest);
        }
        config.divide_memory(gibibytes << 30);
        config
    }

    /// The models that are in memory together, if they are wanted in this order.
    fn together(config: &LlamaConfig, order: &[usize]) -> Vec<usize> {
        let ids: Vec<ModelId> = config.models.iter().map(ModelFile::id).collect();
        let together = config.together(order.iter().map(|at| ids[*at]));
        let at = |id| ids.iter().position(|known| *known == id).unwrap();
        together.into_iter().map(at).collect()
    }

    #[test]
    fn the_first_model_and_those_that_fit_beside_it_are_together() {
        for has_gpu in [false, true] {
            let config = sized(&[8, 9, 4], has_gpu, 16);
            assert_eq!(together(&config, &[0, 1, 2]), [0, 2]);
            assert_eq!(together(&config, &[1, 0, 1, 2]), [1, 2]);
            let config = sized(&[8, 9, 4], has_gpu, 32);
            assert_eq!(together(&config, &[2, 1, 0]), [2, 1, 0]);
        }
    }

    #[test]
    fn a_small_model_stays_beside_one_that_fills_the_gpu() {
        let config = sized(&[20, 1, 5], true, 16);
        assert_eq!(together(&config, &[0, 2, 1]), [0, 1]);
        assert_eq!(together(&config, &[1, 0]), [1, 0]);
    }

    #[test]
    fn the_users_limit_holds_for_small_models_too() {
        let mut config = sized(&[20, 1], false, 64);
        assert_eq!(together(&config, &[0, 1]), [0, 1]);
        config.memory_max = 21 << 30;
        assert_eq!(together(&config, &[0, 1]), [0]);
    }

    #[test]
    fn a_context_that_its_user_chose_takes_room_from_other_models() {
        let mut config = sized(&[1, 1], false, 64);
        for model in &mut config.models {
            model.header.context_length = 131_072;
        }
        let usual = config.usual_cache(&config.models[0]);
        config.memory_max = 2 * ((1 << 30) + usual);
        assert_eq!(together(&config, &[0, 1]), [0, 1]);
        config.all.keeps_context = true;
        assert_eq!(together(&config, &[0, 1]), [0]);
    }

    /// A Mac with 16 GiB, of which 12 are free, and models with 128 KiB for each token.
    fn mac(weights: &[u64]) -> LlamaConfig {
        let mut config = sized(weights, true, 11);
        config.gpus[0].description = messages::Label::truncated("Apple M2");
        for model in &mut config.models {
            model.header.context_length = 131_072;
            model.header.cache.bytes_per_token = 128 << 10;
        }
        config.divide_memory(12 << 30);
        config
    }

    #[test]
    fn memory_that_a_gpu_shares_with_the_processor_counts_once() {
        let config = mac(&[13, 11]);
        assert!(config.is_too_large(&config.models[0]));
        assert!(!config.is_too_large(&config.models[1]));
        let with_own_memory = sized(&[13], true, 11);
        assert!(!with_own_memory.is_too_large(&with_own_memory.models[0]));
        let mut config = mac(&[2, 2]);
        assert_eq!(together(&config, &[0, 1]), [0, 1]);
        config.divide_memory(5 << 30);
        assert_eq!(together(&config, &[0, 1]), [0]);
    }

    #[test]
    fn the_default_context_leaves_half_of_the_shared_memory_to_other_programs() {
        let mut config = mac(&[4]);
        let running = u64::from(config.rooms()[0].cells) * (128 << 10);
        assert_eq!(running + config.state_caches()[0], 4 << 30);
        assert_eq!(config.spares(), [1 << 30], "no layer leaves the GPU for it");
        (config.all.context_max, config.all.keeps_context) = (50_000, true);
        assert_eq!(config.context(0), 50_000, "the user's choice holds");
    }

    #[test]
    fn the_context_of_a_later_model_takes_no_layers_of_an_earlier_one_off_a_shared_gpu() {
        let mut config = mac(&[5, 1]);
        config.divide_memory(30 << 30);
        let left_to_the_first = (11 << 30) - config.spares()[0];
        assert!(left_to_the_first >= (5 << 30) + config.usual_cache(&config.models[0]));
    }

    #[test]
    fn a_model_alone_gets_a_usual_conversation_before_other_programs_get_their_half() {
        let mut config = mac(&[4]);
        config.divide_memory(6 << 30);
        assert_eq!(config.context(0), CONTEXT_USUAL);
        config.divide_memory(5 << 30);
        assert_eq!(config.context(0), 3_072);
    }

    #[test]
    fn a_model_alone_has_the_memory_that_the_others_leave() {
        let config = sized(&[8, 9], false, 20);
        assert_eq!(config.cache_bytes, (3 << 30) / 2);
        let alone = config.with_only(&[config.models[0].id()]);
        assert_eq!(alone.cache_bytes, 6 << 30);
    }
}
