//! The settings that trade memory, speed and precision against each other.

use super::Found;
use crate::files::draft::Draft;
use crate::gguf::CacheType;
use crate::{ModelFile, means};
use std::collections::BTreeMap;
use std::path::Path;
use std::str::FromStr;

/// How the engines are tuned. Begin with the default: it gets more fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tuning {
    /// The settings of all models. Its `draft` is for the largest one that is served at the start.
    pub all: ModelTuning,
    /// What holds for single models instead, by their names.
    pub models: BTreeMap<String, ModelTuning>,
    /// Bytes of disk for the caches of unloaded models; 0 keeps none. The default is 4 GiB.
    pub disk_cache: Option<u64>,
    /// Whose kernels compute on the processor, also for the stages of other members' models.
    pub kernels: Kernels,
    /// Limits for each kind of memory. `LlamaSettings::memory` holds as well.
    pub limits: MemoryLimits,
}

/// The most bytes that models and their requests may take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryLimits {
    /// On each GPU.
    pub gpu: Option<u64>,
    /// In main memory, of which an integrated GPU's is a part.
    pub main: Option<u64>,
}

/// How a model is tuned. What is absent is left to the engine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ModelTuning {
    /// How its keys and values are stored.
    pub cache_type: Option<CacheChoice>,
    /// When it guesses tokens ahead.
    pub speculation: Option<Speculation>,
    /// The path or the name of a small model that guesses for it.
    pub draft: Option<String>,
    /// The maximum number of tokens that one computation reads.
    pub batch: Option<u32>,
}

/// The type of a model's key/value cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CacheChoice {
    /// 16 bits, or 8 if memory would keep the context short.
    #[default]
    Auto,
    /// This type.
    Fixed(CacheType),
}

/// When a model uses speculative decoding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Speculation {
    /// If there is memory for it, and while it is measured to be faster.
    #[default]
    Auto,
    /// Whatever it costs.
    Always,
    /// Never.
    Off,
}

/// Whose kernels compute on the processor. An exact model always has llama.cpp's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Kernels {
    /// Those that are measured to be faster on this computer.
    #[default]
    Auto,
    /// mesh-node's, for all operations that they support.
    MeshNode,
    /// llama.cpp's.
    LlamaCpp,
}

impl Kernels {
    /// The words for it in settings.
    pub const WORDS: [&str; 3] = ["auto", "mesh-node", "llama.cpp"];
}

impl CacheChoice {
    /// The words for it in settings.
    pub const WORDS: [&str; 4] = ["auto", "f16", "q8_0", "q4_0"];
}

impl Speculation {
    /// The words for it in settings.
    pub const WORDS: [&str; 3] = ["auto", "always", "off"];
}

fn of_word<T, const N: usize>(word: &str, words: [&str; N], values: [T; N]) -> Result<T, String> {
    let mut all = words.into_iter().zip(values);
    let found = all.find(|(known, _)| known.eq_ignore_ascii_case(word.trim()));
    (found.map(|(_, value)| value)).ok_or_else(|| format!("use one of {}", words.join(", ")))
}

impl FromStr for CacheChoice {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        let [f16, q8, q4] = [CacheType::F16, CacheType::Q8_0, CacheType::Q4_0].map(Self::Fixed);
        of_word(word, Self::WORDS, [Self::Auto, f16, q8, q4])
    }
}

impl FromStr for Speculation {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        of_word(word, Self::WORDS, [Self::Auto, Self::Always, Self::Off])
    }
}

impl FromStr for Kernels {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        of_word(
            word,
            Self::WORDS,
            [Self::Auto, Self::MeshNode, Self::LlamaCpp],
        )
    }
}

impl Tuning {
    /// Gives a model its settings, except for a draft model.
    pub fn apply(&self, model: &mut ModelFile) {
        let own = self.models.iter().find(|(key, _)| is_for(key, model));
        let (own, all) = (own.map(|(_, own)| own), &self.all);
        let cache_type = own.and_then(|it| it.cache_type).or(all.cache_type);
        let speculation = own.and_then(|it| it.speculation).or(all.speculation);
        model.cache_choice = cache_type.unwrap_or_default();
        model.speculation = speculation.unwrap_or_default();
        model.batch = own.and_then(|it| it.batch).or(all.batch);
    }

    /// The same with its draft model. `is_largest`: among those that are served at the start.
    pub fn apply_with_draft(&self, model: &mut ModelFile, is_largest: bool, home: &Path) {
        self.apply(model);
        let mut own = self.models.iter().filter(|(key, _)| is_for(key, model));
        let own = own.find_map(|(_, own)| own.draft.as_ref());
        let named = own.or_else(|| self.all.draft.as_ref().filter(|_| is_largest));
        if let Some(Ok(draft)) = named.map(|it| Draft::named(it, home)) {
            model.draft = Some(draft);
        }
    }
}

/// The user's tuning, with the files of its draft models.
#[derive(Debug)]
pub struct Tuner {
    tuning: Tuning,
    /// Each draft model or why it cannot be read, by the name of the model that it is for.
    drafts: Vec<(String, Result<Draft, String>)>,
}

impl Tuner {
    /// Reads the headers of the draft models. `found` are the models at the start.
    pub fn new(tuning: Tuning, found: &Found, home: &Path) -> Self {
        let largest = found.served().max_by_key(|model| model.bytes());
        let largest = largest.map(|model| (&model.name, &tuning.all));
        if largest.is_none() && tuning.all.draft.is_some() {
            tracing::warn!("llama.draft has no effect, because no model is served at startup");
        }
        let all = tuning.models.iter().chain(largest);
        let drafts = all.filter_map(|(name, own)| {
            Some((name.clone(), Draft::named(own.draft.as_ref()?, home)))
        });
        Self {
            drafts: drafts.collect(),
            tuning,
        }
    }

    /// Gives each model its settings.
    pub fn apply(&self, found: &mut Found) {
        for model in &mut found.models {
            self.tuning.apply(model);
            match self.drafts.iter().find(|(key, _)| is_for(key, model)) {
                Some((_, Ok(draft))) => model.draft = Some(draft.clone()),
                Some((_, Err(why))) => {
                    let advice = found.advice.entry(model.name.clone()).or_default();
                    let separator = if advice.is_empty() { "" } else { "; " };
                    advice.push_str(&format!("{separator}its draft model is not used: {why}"));
                }
                None => {}
            }
        }
    }
}

fn is_for(key: &str, model: &ModelFile) -> bool {
    let mut names = std::iter::once(&model.name).chain(&model.also);
    names.any(|name| means(key, name))
}
