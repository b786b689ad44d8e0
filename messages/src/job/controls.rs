//! Options that an upstream server may not apply. It still serves the job.

use super::bounded;
use crate::limits::{
    BREAKER_BYTES_MAX, BREAKERS_MAX, FORM_BYTES_MAX, PROMPT_BYTES_MAX, STOP_TOKEN_BYTES_MAX,
    STOPS_MAX,
};
use crate::tools::TOOLS_CLOSE;
use crate::{Job, Label, List, Prompt, Text};
use serde::{Deserialize, Serialize};

/// These options depend only on the job and the tokens so far, so any provider can resume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Controls {
    /// The repeat penalty's window in tokens. Defaults to [`Self::REPEAT_LAST_N`].
    pub repeat_last_n: Option<u32>,
    /// Penalises tokens that would extend a repeated sequence.
    pub dry: Option<Dry>,
    /// Sometimes excludes the likeliest tokens.
    pub xtc: Xtc,
    /// The number of reasoning tokens after which the reasoning is closed.
    pub reasoning_budget: Option<u32>,
    /// Control tokens that are rendered as text in the answer, so that stop strings can match them.
    pub stop_tokens: List<Label<STOP_TOKEN_BYTES_MAX>, STOPS_MAX>,
    /// The JSON schema for an answer without tool calls.
    #[serde(deserialize_with = "bounded::<_, FORM_BYTES_MAX>")]
    pub schema: Text,
    /// Callable tools described in a later message rather than the first, as JSON lines.
    #[serde(deserialize_with = "bounded::<_, FORM_BYTES_MAX>")]
    pub deferred_tools: Text,
}

/// The DRY sampler. A token that would extend a repeat of `n` tokens loses
/// `multiplier * base ^ (n - allowed_length)` of its logit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dry {
    /// In millionths.
    pub multiplier_e6: u32,
    /// In millionths.
    pub base_e6: u32,
    /// Shorter repeats are not penalised.
    pub allowed_length: u32,
    /// How many recent tokens are searched.
    pub last_n: u32,
    /// Sequence breakers: repeats are not matched across these strings.
    pub breakers: List<Label<BREAKER_BYTES_MAX>, BREAKERS_MAX>,
}

/// The XTC sampler. Removes all tokens above a threshold except the least likely one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Xtc {
    /// The probability of applying it at each position, in millionths.
    pub probability_e6: u32,
    /// The token probability threshold, in millionths.
    pub threshold_e6: u32,
}

impl Default for Xtc {
    /// Off, with llama.cpp's threshold.
    fn default() -> Self {
        Self {
            probability_e6: 0,
            threshold_e6: 100_000,
        }
    }
}

impl Xtc {
    /// Whether XTC can have any effect. Two tokens cannot both exceed a threshold above one half.
    #[must_use]
    pub const fn is_on(self) -> bool {
        self.probability_e6 > 0 && self.threshold_e6 <= 500_000
    }
}

impl Controls {
    /// llama.cpp's default.
    pub const REPEAT_LAST_N: u32 = 64;

    /// Sets the repeat penalty's window. A negative value means the whole context.
    pub fn set_repeat_last_n(&mut self, tokens: i64) {
        let tokens = u32::try_from(tokens).unwrap_or(u32::MAX);
        self.repeat_last_n = Some(tokens).filter(|it| *it != Self::REPEAT_LAST_N);
    }

    /// Collects likely control tokens, such as `<|im_end|>` or `[INST]`, from the stop strings.
    /// This is a heuristic, since only the provider has the vocabulary.
    pub fn find_stop_tokens<'a>(&mut self, stops: impl IntoIterator<Item = &'a str>) {
        let mut names = Vec::new();
        for stop in stops {
            for (at, open) in stop.match_indices(['<', '[']) {
                let close = stop[at..].find(if open == "<" { '>' } else { ']' });
                let name = close.and_then(|end| Label::try_from(&stop[at..=at + end]).ok());
                let name = name.filter(|it| names.len() < STOPS_MAX && !names.contains(it));
                names.extend(name);
            }
        }
        self.stop_tokens = List::truncated(names);
    }
}

impl Job {
    /// Merges deferred tools into the main tool list, for an upstream server.
    pub fn describe_deferred_tools(&mut self) {
        let lines = std::mem::take(&mut self.options.controls.deferred_tools);
        let fits = self.prompt.len() + lines.len() <= PROMPT_BYTES_MAX;
        if let Prompt::Chat(messages) = &mut self.prompt
            && fits
            && !lines.is_empty()
        {
            let mut all = std::mem::take(messages).into_vec();
            if let Some(first) = all.first_mut() {
                let mut text = String::from_utf8_lossy(&first.content.0).into_owned();
                if let Some(at) = text.rfind(TOOLS_CLOSE) {
                    text.insert_str(at, &String::from_utf8_lossy(&lines.0));
                    first.content = text.into();
                }
            }
            *messages = List::truncated(all);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_control_tokens_anywhere_in_stop_strings() {
        let mut controls = Controls::default();
        let long = format!("<{}>", "x".repeat(STOP_TOKEN_BYTES_MAX));
        let stops = [
            "END",
            "\n<|im_start|>user",
            "[INST]</s>",
            "</s>",
            "a < b",
            &long,
        ];
        controls.find_stop_tokens(stops);
        let names = Vec::from_iter(controls.stop_tokens.iter().map(|it| &**it));
        assert_eq!(names, ["<|im_start|>", "[INST]", "</s>"]);
    }
}
