//! A model's default request parameters: the sampling settings recommended by its file, and
//! Ollama's settings for one of its names. Presets do not affect the model's id.

mod records;
#[cfg(test)]
mod tests;

pub use records::{PARTS_MAX, restore};

use crate::limits::{MESSAGES_MAX, STOP_BYTES_MAX, STOPS_MAX, TOKENS_MAX};
use crate::request_proxy::Seed;
use crate::tools::TOOLS_OPEN;
use crate::{ChatMessage, Digest, Label, List, Options, Output, Prompt, Role, Text};
use serde::{Deserialize, Serialize};

/// The stop strings of one request.
pub type Stops = List<Label<STOP_BYTES_MAX>, STOPS_MAX>;

/// A parameter that either a request or a preset can set. The discriminants appear in records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "they are the parameters of these names")]
pub enum Parameter {
    Temperature = 0,
    TopP = 1,
    TopK = 2,
    MinP = 3,
    RepeatPenalty = 4,
    RepeatLastN = 5,
    PresencePenalty = 6,
    FrequencyPenalty = 7,
    XtcProbability = 8,
    XtcThreshold = 9,
    Seed = 10,
    MaxTokens = 11,
    Stop = 12,
    System = 13,
}

impl Parameter {
    /// The numeric parameters, with their names in the Ollama and llama.cpp APIs.
    pub const NUMBERS: [(Self, &str); 12] = [
        (Self::Temperature, "temperature"),
        (Self::TopP, "top_p"),
        (Self::TopK, "top_k"),
        (Self::MinP, "min_p"),
        (Self::RepeatPenalty, "repeat_penalty"),
        (Self::RepeatLastN, "repeat_last_n"),
        (Self::PresencePenalty, "presence_penalty"),
        (Self::FrequencyPenalty, "frequency_penalty"),
        (Self::XtcProbability, "xtc_probability"),
        (Self::XtcThreshold, "xtc_threshold"),
        (Self::Seed, "seed"),
        (Self::MaxTokens, "num_predict"),
    ];

    /// Fractions are stored in millionths.
    const fn scale(self) -> f64 {
        match matches!(
            self,
            Self::TopK | Self::RepeatLastN | Self::Seed | Self::MaxTokens
        ) {
            true => 1.0,
            false => 1e6,
        }
    }
}

/// The set of parameters that a client specified explicitly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Given(u16);

impl Given {
    /// Marks a parameter as specified.
    pub const fn insert(&mut self, parameter: Parameter) {
        self.0 |= 1 << parameter as u16;
    }

    /// Whether the client specified this parameter.
    #[must_use]
    pub const fn contains(self, parameter: Parameter) -> bool {
        self.0 & (1 << parameter as u16) != 0
    }
}

/// Values keyed by [`Parameter`] discriminant. Unknown ones from later versions are ignored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Values(List<(u8, i64), 32>);

impl Values {
    /// Sets a value, or clears it if `value` is not finite.
    pub fn set(&mut self, parameter: Parameter, value: f64) {
        let new = (parameter as u8, (value * parameter.scale()).round() as i64);
        let others = self.0.iter().copied().filter(|(it, _)| *it != new.0);
        self.0 = List::truncated(others.chain(value.is_finite().then_some(new)));
    }

    pub fn named(&self) -> impl Iterator<Item = (&'static str, f64)> {
        let all = Parameter::NUMBERS.into_iter();
        all.filter_map(|(it, name)| Some((name, self.get(it)? as f64 / it.scale())))
    }

    fn get(&self, parameter: Parameter) -> Option<i64> {
        let found = self.0.iter().find(|(it, _)| *it == parameter as u8);
        found.map(|(_, value)| *value)
    }
}

/// A model's defaults under one of its names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preset {
    /// The file's `general.sampling.*` values, which apply under every name.
    pub of_file: Values,
    /// Values specific to this name, which override the file's.
    pub of_name: Values,
    /// The name's stop strings.
    pub stops: Stops,
    /// The name's system prompt.
    pub system: Text,
    /// Messages prepended to every chat under this name.
    pub messages: List<ChatMessage, MESSAGES_MAX>,
}

/// A preset within an advert. Adverts are small, so large presets use separate records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Advertised {
    #[default]
    None,
    /// The preset, inline.
    Whole(Box<Preset>),
    /// The preset's [`Preset::key`].
    Key(u64),
}

impl From<Preset> for Advertised {
    fn from(preset: Preset) -> Self {
        match preset == Preset::default() {
            true => Self::None,
            false => Self::Whole(Box::new(preset)),
        }
    }
}

impl Advertised {
    /// The preset, if it is inline.
    #[must_use]
    pub fn get(&self) -> Option<&Preset> {
        match self {
            Self::Whole(preset) => Some(preset),
            Self::None | Self::Key(_) => None,
        }
    }

    /// Replaces the preset with its key if it exceeds `bytes_max`.
    pub fn shorten(&mut self, bytes_max: usize) {
        if let Some(preset) = self.get().filter(|it| it.encode().len() > bytes_max) {
            *self = Self::Key(preset.key());
        }
    }
}

impl Preset {
    /// Encodes the preset for storage in records.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_stdvec(self).unwrap_or_default()
    }

    /// Identifies the preset among those of one provider.
    #[must_use]
    pub fn key(&self) -> u64 {
        Digest::of("mesh-node preset v1", &[&self.encode()]).short()
    }

    /// The part that applies when a request does not name the model.
    #[must_use]
    pub fn unnamed(&self) -> Self {
        Self {
            of_file: self.of_file.clone(),
            ..Self::default()
        }
    }

    /// Whether it sets a control, which an upstream server may not apply.
    #[must_use]
    pub fn has_controls(&self) -> bool {
        let mut options = Options::default();
        self.fill_options(&mut options, Given::default());
        let stops = self.stops.iter().map(|it| &**it);
        options.controls.find_stop_tokens(stops);
        options.has_controls()
    }

    /// Fills in parameters that the client left unset. Values come from members, so they are
    /// clamped.
    pub fn fill(&self, seed: &mut Seed) {
        let (given, output) = (seed.given, seed.options.output);
        if let Prompt::Chat(messages) = &mut seed.prompt {
            *messages = self.before(messages, given);
        }
        let is_sound = seed.options.media.kind().is_some_and(|it| it.is_sound());
        if is_sound || !matches!(output, Output::Text | Output::Scores(_)) {
            return;
        }
        self.fill_options(&mut seed.options, given);
        let value = |parameter| self.value(parameter, given);
        if let Some(it) = value(Parameter::Temperature) {
            seed.temperature_e6 = clamp(it, 0, 2 * ONE_E6);
        }
        if let Some(it) = value(Parameter::TopP) {
            seed.top_p_e6 = clamp(it, 1, ONE_E6);
        }
        if let Some(it) = value(Parameter::Seed).filter(|it| *it != -1) {
            seed.seed = Some(it.cast_unsigned());
        }
        if let Some(it) = value(Parameter::MaxTokens).filter(|it| *it > 0) {
            seed.max_tokens = Some(clamp(it, 1, TOKENS_MAX as u32));
        }
        if !given.contains(Parameter::Stop) && !self.stops.is_empty() {
            seed.stops = self.stops.clone();
            let stops = self.stops.iter().map(|it| &**it);
            seed.options.controls.find_stop_tokens(stops);
        }
    }

    fn value(&self, parameter: Parameter, given: Given) -> Option<i64> {
        let value = (self.of_name.get(parameter)).or_else(|| self.of_file.get(parameter));
        value.filter(|_| !given.contains(parameter))
    }

    fn fill_options(&self, options: &mut Options, given: Given) {
        let value = |parameter| self.value(parameter, given);
        let signed = |it: i64| it.clamp(-2_000_000, 2_000_000) as i32;
        if let Some(it) = value(Parameter::TopK) {
            options.top_k = clamp(it, 0, u32::MAX);
        }
        if let Some(it) = value(Parameter::MinP) {
            options.min_p_e6 = Some(clamp(it, 0, ONE_E6));
        }
        if let Some(it) = value(Parameter::RepeatPenalty).filter(|it| ![0, 1_000_000].contains(it))
        {
            options.repeat_penalty_e6 = clamp(it, ONE_E6 / 100, 10 * ONE_E6);
        }
        if let Some(it) = value(Parameter::RepeatLastN) {
            options.controls.set_repeat_last_n(it);
        }
        if let Some(it) = value(Parameter::PresencePenalty) {
            options.presence_penalty_e6 = signed(it);
        }
        if let Some(it) = value(Parameter::FrequencyPenalty) {
            options.frequency_penalty_e6 = signed(it);
        }
        if let Some(it) = value(Parameter::XtcProbability) {
            options.controls.xtc.probability_e6 = clamp(it, 0, ONE_E6);
        }
        if let Some(it) = value(Parameter::XtcThreshold) {
            options.controls.xtc.threshold_e6 = clamp(it, 0, ONE_E6);
        }
    }

    /// Prepends the preset's system prompt, unless the chat has its own, and the preset's messages.
    fn before(&self, chat: &[ChatMessage], given: Given) -> List<ChatMessage, MESSAGES_MAX> {
        let leading = chat.iter().take_while(|it| it.role == Role::System).count();
        let mut all = chat[..leading].to_vec();
        if !given.contains(Parameter::System) && !self.system.is_empty() {
            let system = self.system.clone();
            // The tool descriptions must stay in the first message.
            match all.first_mut() {
                Some(first) if first.content.0.starts_with(TOOLS_OPEN.as_bytes()) => {
                    first.content =
                        Text([&system.0[..], b"\n\n", &first.content.0].concat().into());
                }
                Some(_) | None => all.insert(
                    0,
                    ChatMessage {
                        role: Role::System,
                        content: system,
                    },
                ),
            }
        }
        all.extend(self.messages.iter().chain(&chat[leading..]).cloned());
        // Skip the preset rather than truncate a chat that is at the message limit.
        List::try_from(all).unwrap_or_else(|_| List::truncated(chat.iter().cloned()))
    }
}

fn clamp(value: i64, least: u32, most: u32) -> u32 {
    value.clamp(least.into(), most.into()) as u32
}

/// 1.0 in millionths.
const ONE_E6: u32 = 1_000_000;
