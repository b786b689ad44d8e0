//! The text pipeline: turns token bytes into text that is final and safe to send.
//!
//! The output depends only on the bytes, not on token, batch or attempt boundaries, so resume
//! points are invisible to the client.

use crate::scores::Lines;
use messages::reasoning::Section;
use messages::request_proxy::Seed;
use messages::tools::THOUGHTS_CLOSE;
use messages::{Output, Prompt};
use serde::{Deserialize, Serialize};

/// Decodes UTF-8 incrementally and matches stop strings.
#[derive(Serialize, Deserialize)]
pub(crate) struct Pipeline {
    /// An incomplete UTF-8 character: at most three bytes.
    partial: Vec<u8>,
    /// Text that may be the start of a stop string. Shorter than the longest stop string.
    held: String,
    /// The stop strings. Empty ones never match.
    stops: Vec<String>,
    /// Stop strings apply to the answer itself, not to the reasoning before it.
    section: Section,
    /// The start of a chat answer, buffered until it is clear whether it opens a reasoning block.
    start: String,
    /// Set if the tokens are lines with probabilities.
    lines: Option<Lines>,
    /// The index of the stop string that matched.
    pub(crate) stopped_by: Option<u16>,
}

impl Pipeline {
    /// Creates a pipeline for text without reasoning.
    pub(crate) fn new<'a>(stops: impl IntoIterator<Item = &'a str>) -> Self {
        Self {
            partial: Vec::new(),
            held: String::new(),
            stops: stops.into_iter().map(str::to_owned).collect(),
            section: Section::Answer,
            start: String::new(),
            lines: None,
            stopped_by: None,
        }
    }

    pub(crate) fn of(seed: &Seed) -> Self {
        let mut new = Self::new(seed.stops.iter().map(|stop| &**stop));
        if let Prompt::Chat(_) = seed.prompt {
            new.section = Section::START;
        }
        if matches!(seed.options.output, Output::Scores(_)) && !new.stops.is_empty() {
            new.lines = Some(Lines::default());
        }
        new
    }

    /// Feeds one token's bytes and appends any sendable text to `out`. Returns true if a stop
    /// string matched, in which case `out` ends just before it and nothing follows.
    ///
    /// The first stop string to complete wins; ties go to the longest.
    pub(crate) fn feed(&mut self, token: &[u8], out: &mut String) -> bool {
        let Some(mut lines) = self.lines.take() else {
            return self.feed_bytes(token, out);
        };
        let mut text = String::new();
        let is_over = (lines.push(token).iter()).any(|it| self.feed_bytes(it, &mut text));
        lines.release(text.len(), is_over, out);
        self.lines = Some(lines);
        is_over
    }

    fn feed_bytes(&mut self, token: &[u8], out: &mut String) -> bool {
        self.partial.extend_from_slice(token);
        let mut bytes = std::mem::take(&mut self.partial);
        self.partial = bytes.split_off(bytes.len() - begun_character(&bytes));
        // Invalid bytes become replacement characters.
        let is_over = self.feed_text(&String::from_utf8_lossy(&bytes), out);
        if !is_over {
            self.release(out);
        }
        is_over
    }

    /// Returns the buffered text at the end of the answer, dropping any partial character.
    pub(crate) fn finish(&mut self) -> String {
        self.partial.clear();
        let (start, mut text) = (std::mem::take(&mut self.start), String::new());
        self.search(&start, &mut text);
        text.push_str(&std::mem::take(&mut self.held));
        let Some(mut lines) = self.lines.take() else {
            return text;
        };
        let mut out = String::new();
        lines.release(text.len(), true, &mut out);
        out
    }

    pub(crate) fn invariants(&self) {
        assert!(self.partial.len() < 4, "a whole character is kept back");
        let longest = self.stops.iter().map(String::len).max().unwrap_or(0);
        assert!(
            self.held.len() <= longest,
            "more than a stop string is held"
        );
    }

    fn feed_text(&mut self, text: &str, out: &mut String) -> bool {
        if self.stops.is_empty() {
            out.push_str(text);
            return false;
        }
        for (at, character) in text.char_indices() {
            let before = self.section;
            let bytes = text[at..at + character.len_utf8()].bytes();
            self.section = bytes.fold(before, Section::after);
            match self.section {
                Section::Answer => {
                    let start = std::mem::take(&mut self.start);
                    return self.search(&start, out) || self.search(&text[at..], out);
                }
                Section::Start { .. } => self.start.push(character),
                Section::Reasoning(_) | Section::Gap => {
                    out.extend(self.start.drain(..).chain([character]));
                }
            }
            // A client that wants only the reasoning uses the closing tag as a stop string.
            if self.section == Section::Gap && before != Section::Gap {
                let mut stops = (0..).zip(&self.stops);
                self.stopped_by = stops.find(|it| it.1 == THOUGHTS_CLOSE).map(|it| it.0);
                if self.stopped_by.is_some() {
                    return true;
                }
            }
        }
        false
    }

    /// Buffers more answer text. Returns whether a stop string matched.
    fn search(&mut self, text: &str, out: &mut String) -> bool {
        for character in text.chars() {
            self.held.push(character);
            let stops = (0..).zip(&self.stops);
            let complete =
                stops.filter(|(_, stop)| !stop.is_empty() && self.held.ends_with(stop.as_str()));
            if let Some((at, stop)) = complete.max_by_key(|(_, stop)| stop.len()) {
                out.push_str(&self.held[..self.held.len() - stop.len()]);
                self.stopped_by = Some(at);
                self.held.clear();
                return true;
            }
        }
        false
    }

    /// Releases buffered text that cannot be the start of a stop string.
    fn release(&mut self, out: &mut String) {
        let begun = self.stops.iter().map(|stop| self.begun(stop));
        let free = self.held.len() - begun.max().unwrap_or(0);
        out.extend(self.held.drain(..free));
    }

    /// The length of the longest prefix of `stop` that the buffered text ends with.
    fn begun(&self, stop: &str) -> usize {
        let mut parts = stop.char_indices().rev().map(|(end, _)| &stop[..end]);
        let begun = parts.find(|part| self.held.ends_with(part));
        begun.map_or(0, str::len)
    }
}

/// The length of the incomplete UTF-8 character at the end of `bytes`.
fn begun_character(bytes: &[u8]) -> usize {
    let last = bytes.utf8_chunks().last();
    let end = last.map_or(&[][..], |chunk| chunk.invalid());
    let is_begun = std::str::from_utf8(end).is_err_and(|error| error.error_len().is_none());
    if is_begun { end.len() } else { 0 }
}
