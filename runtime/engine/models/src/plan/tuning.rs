//! Settings that trade off memory, speed and precision.

use super::Found;
use crate::files::draft::Draft;
use crate::gguf::CacheType;
use crate::{ModelFile, means};
use std::collections::BTreeMap;
use std::path::Path;
use std::str::FromStr;

/// Engine tuning. Start from the default, since fields may be added.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tuning {
    /// Defaults for all models. `draft` applies only to the largest model served at startup.
    pub all: ModelTuning,
    /// Per-model overrides, keyed by model name.
    pub models: BTreeMap<String, ModelTuning>,
    /// Disk budget in bytes for unloaded models' caches. 0 disables it; the default is 4 GiB.
    pub disk_cache: Option<u64>,
    /// The CPU kernel selection, which also applies to stages of other members' models.
    pub kernels: Kernels,
    /// Limits per memory type, in addition to `LlamaSettings::memory`.
    pub limits: MemoryLimits,
}

/// Memory limits in bytes for models and their requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryLimits {
    /// The limit per GPU.
    pub gpu: Option<u64>,
    /// The RAM limit, which includes integrated GPU memory.
    pub main: Option<u64>,
}

/// Tuning for one model. The engine chooses any unset values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ModelTuning {
    /// The KV cache type.
    pub cache_type: Option<CacheChoice>,
    /// The speculative decoding mode.
    pub speculation: Option<Speculation>,
    /// The path or name of a draft model.
    pub draft: Option<String>,
    /// The maximum batch size in tokens.
    pub batch: Option<u32>,
}

/// The KV cache type setting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CacheChoice {
    /// 16 bits, or 8 bits if memory would otherwise force a short context.
    #[default]
    Auto,
    /// Always uses this type.
    Fixed(CacheType),
}

/// When a model uses speculative decoding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Speculation {
    /// Enabled if memory allows and while it is measurably faster.
    #[default]
    Auto,
    /// Always enabled, regardless of cost.
    Always,
    /// Disabled.
    Off,
}

/// The CPU kernel implementation. Exact mode always uses llama.cpp's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Kernels {
    /// Whichever kernels benchmark faster on this computer.
    #[default]
    Auto,
    /// mesh-node's kernels, for every operation that they support.
    MeshNode,
    /// llama.cpp's kernels.
    LlamaCpp,
}

impl Kernels {
    /// The values accepted in settings.
    pub const WORDS: [&str; 3] = ["auto", "mesh-node", "llama.cpp"];
}

impl CacheChoice {
    /// The values accepted in settings.
    pub const WORDS: [&str; 4] = ["auto", "f16", "q8_0", "q4_0"];
}

impl Speculation {
    /// The values accepted in settings.
    pub const WORDS: [&str; 3] = ["auto", "always", "off"];
}

/// A setting's value is none of these words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("use one of {}", .0.join(", "))]
pub struct UnknownWord(Vec<&'static str>);

fn of_word<T, const N: usize>(
    word: &str,
    words: [&'static str; N],
    values: [T; N],
) -> Result<T, UnknownWord> {
    let mut all = words.into_iter().zip(values);
    let found = all.find(|(known, _)| known.eq_ignore_ascii_case(word.trim()));
    (found.map(|(_, value)| value)).ok_or_else(|| UnknownWord(words.to_vec()))
}

impl FromStr for CacheChoice {
    type Err = UnknownWord;

    fn from_str(word: &str) -> Result<Self, UnknownWord> {
        let [f16, q8, q4] = [CacheType::F16, CacheType::Q8_0, CacheType::Q4_0].map(Self::Fixed);
        of_word(word, Self::WORDS, [Self::Auto, f16, q8, q4])
    }
}

impl FromStr for Speculation {
    type Err = UnknownWord;

    fn from_str(word: &str) -> Result<Self, UnknownWord> {
        of_word(word, Self::WORDS, [Self::Auto, Self::Always, Self::Off])
    }
}

impl FromStr for Kernels {
    type Err = UnknownWord;

    fn from_str(word: &str) -> Result<Self, UnknownWord> {
        of_word(
            word,
            Self::WORDS,
            [Self::Auto, Self::MeshNode, Self::LlamaCpp],
        )
    }
}

impl Tuning {
    /// Applies all settings except the draft model.
    pub fn apply(&self, model: &mut ModelFile) {
        let own = self.models.iter().find(|(key, _)| is_for(key, model));
        let (own, all) = (own.map(|(_, own)| own), &self.all);
        let cache_type = own.and_then(|it| it.cache_type).or(all.cache_type);
        let speculation = own.and_then(|it| it.speculation).or(all.speculation);
        model.cache_choice = cache_type.unwrap_or_default();
        model.speculation = speculation.unwrap_or_default();
        model.batch = own.and_then(|it| it.batch).or(all.batch);
    }

    /// Applies all settings, including the draft model. `is_largest` is whether this is the largest
    /// model served at startup.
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

/// The user's tuning, with its draft models resolved.
#[derive(Debug)]
pub struct Tuner {
    tuning: Tuning,
    /// Each draft model or its load error, with the name of its target model.
    drafts: Vec<(String, Result<Draft, crate::files::FileError>)>,
}

impl Tuner {
    /// Reads the draft models' headers. `found` holds the models present at startup.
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

    /// Applies the tuning to every model.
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
