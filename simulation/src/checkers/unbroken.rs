//! The text sent to a client must always be a prefix of the scripted engine's uninterrupted output,
//! and must equal it once the request finishes.

use crate::drivers::gateway::{Answer, State};
use crate::models::Model;
use kernel::scripted;
use messages::{EndReason, Label, request_proxy};

/// The expected output of an uninterrupted run.
#[derive(Debug)]
pub(crate) struct Unbroken {
    seed: u64,
    max_tokens: Option<u32>,
    stops: Vec<String>,
    /// The expected text, generated lazily.
    script: Vec<u8>,
    tokens: u32,
    /// How many bytes of the client's text have been checked.
    compared: usize,
}

impl Unbroken {
    pub(crate) fn new(seed: u64, max_tokens: Option<u32>, stop: Option<String>) -> Self {
        Self {
            seed,
            max_tokens,
            stops: Vec::from_iter(stop),
            script: Vec::new(),
            tokens: 0,
            compared: 0,
        }
    }

    /// Returns the expected output for a request, or `None` if the client set no seed.
    pub(super) fn of(seed: &request_proxy::Seed) -> Option<Self> {
        let model = Model::of(&seed.model)?;
        Some(Self {
            stops: seed.stops.iter().map(Label::to_string).collect(),
            ..Self::new(model.seed(seed.seed?), seed.max_tokens, None)
        })
    }

    /// Checks that `answer` is a prefix of the expected output, or equal to it if finished.
    pub(crate) fn compare(&mut self, answer: &Answer) -> Result<(), String> {
        let text = answer.text.as_bytes();
        self.extend(text.len());
        let (new, said) = (text.iter(), self.script.iter());
        let mut pairs = new.zip(said).enumerate().skip(self.compared);
        if let Some((at, _)) = pairs.find(|(_, (one, two))| one != two) {
            let tokens = self.tokens;
            return Err(format!(
                "its text leaves the script at byte {at}, before token {tokens}"
            ));
        }
        if text.len() > self.script.len() {
            return Err("its text is longer than the script".to_owned());
        }
        self.compared = text.len();
        match &answer.state {
            State::Finished { reason, usage, .. } => {
                self.whole(&answer.text, *reason, usage.completion)
            }
            State::Waiting | State::Streaming | State::Failed(_) | State::Broken | State::Gone => {
                Ok(())
            }
        }
    }

    /// Checks that a finished text is complete.
    fn whole(&self, text: &str, reason: EndReason, tokens: u32) -> Result<(), String> {
        let length = self.length();
        let whole = scripted::text(self.seed, length);
        let stops = self.stops.iter().filter(|stop| !stop.is_empty());
        let cut = stops.filter_map(|stop| whole.find(stop.as_str())).min();
        let wanted = &whole[..cut.unwrap_or(whole.len())];
        if text.len() != wanted.len() {
            let (is, was) = (text.len(), wanted.len());
            return Err(format!("it finished after {is} bytes of {was}"));
        }
        if cut.is_none() && tokens != length {
            return Err(format!(
                "{tokens} tokens were counted, where {length} were drawn"
            ));
        }
        let stopped = cut.is_some() || self.max_tokens.is_none();
        match (reason, stopped) {
            (EndReason::Stop, true) | (EndReason::Length, false) => Ok(()),
            (EndReason::Stop, false) => Err("it says that it was stopped".to_owned()),
            (EndReason::Length, true) => Err("it says that it was cut short".to_owned()),
        }
    }

    /// The output length in tokens, unless a stop sequence matches.
    fn length(&self) -> u32 {
        let most = self.max_tokens.unwrap_or(scripted::ANSWER_TOKENS);
        most.min(scripted::CONTEXT_TOKENS)
    }

    /// Extends the script to `length` bytes, or to its end.
    fn extend(&mut self, length: usize) {
        while self.script.len() < length && self.tokens < self.length() {
            let token = scripted::token(self.seed, self.tokens);
            self.script.extend_from_slice(&token.bytes);
            self.tokens += 1;
        }
    }
}
