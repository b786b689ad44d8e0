//! Memory budgets for models that share a device.

use super::{LlamaConfig, Rooms, own_cells, running, sum};
use crate::files::ModelFile;
use messages::ModelId;
use messages::memory::{Budget, Footprint, MemoryKind};

/// A typical context length, enough to chat about a document.
pub const CONTEXT_USUAL: u32 = 8_192;

impl LlamaConfig {
    /// Sets the cache budget from the memory left after weights. `free` is the free RAM.
    pub fn divide_memory(&mut self, free: u64) {
        self.memory_free = Some(free);
        self.cache_bytes = self.memory().cache_bytes(&self.footprints());
    }

    /// The device's memory budget.
    #[must_use]
    pub fn memory(&self) -> Budget {
        Budget {
            free: self.memory_free,
            limit: self.is_limited().then_some(self.memory_max),
            kind: match (self.gpus.is_empty(), self.uses_main_memory()) {
                (true, _) => MemoryKind::Main,
                (false, true) => MemoryKind::Unified(self.gpu_room()),
                (false, false) => MemoryKind::Dedicated(self.gpu_room()),
            },
        }
    }

    /// A model's memory requirements under these settings.
    #[must_use]
    pub fn footprint(&self, model: &ModelFile) -> Footprint {
        let (bytes, layers) = (
            model.bytes(),
            model.header.shape.block_count.saturating_add(1),
        );
        let on_gpus = self.run(model).gpu_layers.filter(|_| !self.gpus.is_empty());
        let elsewhere = on_gpus.map_or(0, |some| layers.saturating_sub(some));
        let least = self.least(model);
        // A speech model has no use for extra memory.
        let fixed = model
            .header
            .hears()
            .then_some(least)
            .or_else(|| self.own(model).memory);
        Footprint {
            bytes,
            weights: bytes - bytes / u64::from(layers) * u64::from(elsewhere),
            usual_cache: self.usual_cache(model),
            least_cache: least.saturating_sub(bytes),
            fixed_cache: fixed.map(|all| all.saturating_sub(bytes)),
            is_fitted: self.is_fitted(model),
        }
    }

    pub(super) fn footprints(&self) -> Vec<Footprint> {
        self.models.iter().map(|it| self.footprint(it)).collect()
    }

    /// Returns a copy restricted to these models, in this order.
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

    /// Whether a model's weights exceed GPU memory and RAM combined.
    pub fn is_too_large(&self, model: &ModelFile) -> bool {
        self.memory_free
            .is_some_and(|free| model.bytes() > self.total_room(free))
    }

    /// The candidate allocations and saved-state budget of the model at this index, given the bytes
    /// `taken` by other models.
    pub fn budget(&self, at: usize, taken: &[u64]) -> (Rooms, u64) {
        let (model, mut states) = (&self.models[at], self.state_caches()[at]);
        let mut share = self.shares()[at];
        if !taken.is_empty() {
            let left = self.memory().left(taken).saturating_sub(model.bytes());
            share = share.min(left.max(self.usual_cache(model)));
        }
        if self.uses_main_memory() {
            states = states.min(share - running(share));
        }
        (self.rooms_of(model, share), states)
    }

    /// The bytes that the model at this index leaves free on each GPU. If running models have
    /// exceeded their planned share, less is reserved for idle ones.
    pub fn spare(&self, at: usize, taken: &[u64]) -> u64 {
        let (model, planned) = (&self.models[at], self.spares()[at]);
        if taken.is_empty() {
            return planned;
        }
        let count = u64::try_from(self.gpus.len()).unwrap_or(1).max(1);
        let reserve = sum(self.gpus.iter().map(|gpu| gpu.free)) - self.gpu_room();
        let need = model.bytes().saturating_add(self.usual_cache(model));
        planned.min(reserve.saturating_add(self.memory().left(taken).saturating_sub(need)) / count)
    }

    /// The bytes needed in addition to the weights, at the typical or user-configured context.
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
        // Dedicated GPU memory holds the compute buffers, but not finished requests.
        running.saturating_add(if self.uses_main_memory() {
            running / 3
        } else {
            model.bytes().min(self.computing(model))
        })
    }

    pub(super) const fn is_limited(&self) -> bool {
        self.memory_max != u64::MAX
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::config::tests::config;

    /// Models with the given weights in GiB, on a GPU or in RAM of the given size.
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

    /// The models that can be loaded together, given this priority order.
    fn together(config: &LlamaConfig, order: &[usize]) -> Vec<usize> {
        config
            .memory()
            .together(order.iter().map(|at| (*at, config.footprints()[*at])))
    }

    #[test]
    fn budget_excludes_memory_of_running_models() {
        let mut config = sized(&[4, 4], false, 16);
        for model in &mut config.models {
            model.header.context_length = 131_072;
            model.header.cache.bytes_per_token = 64 << 10;
        }
        let budget = |taken: u64| {
            let (rooms, states) = config.budget(1, &[taken << 30]);
            (rooms.planned().context, states >> 20)
        };
        assert_eq!([budget(6), budget(11)], [(24_576, 512), (12_288, 256)]);
    }

    #[test]
    fn gpu_reserve_never_starves_loading_model() {
        let config = sized(&[4, 4, 4], true, 24);
        let taken = 14 << 30;
        assert!(config.spares()[1] > 8 << 30);
        assert!(config.spare(1, &[taken]) + taken + (4 << 30) < 24 << 30);
        assert_eq!(config.spare(1, &[taken + (9 << 30)]), 1 << 30);
    }

    #[test]
    fn size_limit_is_gpu_memory_plus_ram() {
        let config = sized(&[30, 32], true, 16);
        assert_eq!(
            [0, 1].map(|at| config.is_too_large(&config.models[at])),
            [false, true]
        );
    }

    #[test]
    fn loads_first_model_then_others_that_fit() {
        for has_gpu in [false, true] {
            let config = sized(&[8, 9, 4], has_gpu, 16);
            assert_eq!(together(&config, &[0, 1, 2]), [0, 2]);
            assert_eq!(together(&config, &[1, 0, 1, 2]), [1, 2]);
            let config = sized(&[8, 9, 4], has_gpu, 32);
            assert_eq!(together(&config, &[2, 1, 0]), [2, 1, 0]);
        }
    }

    #[test]
    fn small_model_stays_loaded_when_gpu_is_full() {
        let config = sized(&[20, 1, 5], true, 16);
        assert_eq!(together(&config, &[0, 2, 1]), [0, 1]);
        assert_eq!(together(&config, &[1, 0]), [1, 0]);
    }

    #[test]
    fn memory_limit_applies_to_small_models() {
        let mut config = sized(&[20, 1], false, 64);
        assert_eq!(together(&config, &[0, 1]), [0, 1]);
        config.memory_max = 21 << 30;
        assert_eq!(together(&config, &[0, 1]), [0]);
    }

    #[test]
    fn configured_context_displaces_other_models() {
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

    /// A 16 GiB Mac with 12 GiB free, and models with 128 KiB of KV cache per token.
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
    fn counts_unified_memory_once() {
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
    fn default_context_leaves_half_of_unified_memory_free() {
        let mut config = mac(&[4]);
        let running = u64::from(config.rooms()[0].cells) * (128 << 10);
        assert_eq!(running + config.state_caches()[0], 4 << 30);
        assert_eq!(config.spares(), [1 << 30], "no layer leaves the GPU for it");
        (config.all.context_max, config.all.keeps_context) = (50_000, true);
        assert_eq!(config.context(0), 50_000, "the user's choice holds");
    }

    #[test]
    fn later_model_context_does_not_displace_gpu_layers() {
        let mut config = mac(&[5, 1]);
        config.divide_memory(30 << 30);
        let left_to_the_first = (11 << 30) - config.spares()[0];
        assert!(left_to_the_first >= (5 << 30) + config.usual_cache(&config.models[0]));
    }

    #[test]
    fn typical_context_takes_priority_over_system_reserve() {
        let mut config = mac(&[4]);
        config.divide_memory(6 << 30);
        assert_eq!(config.context(0), CONTEXT_USUAL);
        config.divide_memory(5 << 30);
        assert_eq!(config.context(0), 3_072);
    }

    #[test]
    fn sole_model_gets_memory_freed_by_others() {
        let config = sized(&[8, 9], false, 20);
        assert_eq!(config.cache_bytes, (3 << 30) / 2);
        let alone = config.with_only(&[config.models[0].id()]);
        assert_eq!(alone.cache_bytes, 6 << 30);
    }
}
