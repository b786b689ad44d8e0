//! Keeps an answer from calling a tool while the prompt describes the tools. Pure.
//!
//! The other requests of the conversation share that prompt, so it is read once.

use super::calls::Form;
use messages::tools::CALL_OPEN;

/// What an answer may not have.
#[derive(Clone, Debug, Default)]
pub(super) struct NoCalls {
    /// The special tokens that begin a call.
    tokens: Vec<i32>,
    /// The texts that begin a call, where no special token does. They end the answer.
    pub(super) marks: Vec<Vec<u8>>,
    /// The letters with which such a call begins, until the answer has begun with another one.
    letters: Vec<u8>,
}

impl NoCalls {
    /// `special` gives the special token with which a text begins, if it begins with one.
    pub(super) fn new(form: &Form, special: impl Fn(&str) -> Option<i32>) -> Self {
        let starts = form.starts.iter().map(String::as_str).chain([CALL_OPEN]);
        let starts = starts.filter(|start| !start.is_empty());
        let mut new = Self {
            tokens: starts.clone().filter_map(&special).collect(),
            ..Self::default()
        };
        if form.is_bare {
            new.tokens.extend(special(BEFORE_BARE));
            new.letters.push(b'{');
        } else if new.tokens.is_empty() {
            new.marks = starts.map(|start| start.as_bytes().to_vec()).collect();
            new.letters = new.marks.iter().map(|mark| mark[0]).collect();
        }
        new
    }

    /// Whether a token begins a call anywhere.
    pub(super) fn bans(&self, token: i32) -> bool {
        self.tokens.contains(&token)
    }

    /// Whether the answer itself may go on with this text.
    pub(super) fn allows(&self, text: &[u8]) -> bool {
        let first = text.trim_ascii_start().first();
        first.is_none_or(|letter| !self.letters.contains(letter))
    }

    /// The answer itself goes on with this text.
    pub(super) fn take(&mut self, text: &[u8]) {
        if !text.trim_ascii().is_empty() {
            self.letters.clear();
        }
    }

    /// Whether the header of a message may go on with this text: it names no tool, and no channel
    /// for calls.
    pub(super) fn allows_header(begun: &[u8], text: &[u8]) -> bool {
        let name = [begun, text].concat();
        HEADERS.iter().any(|known| known.starts_with(&name))
    }
}

/// Llama 3 may write this token before a call that has no marks.
pub(super) const BEFORE_BARE: &str = "<|python_tag|>";
/// The role, and the channels of thoughts and of the answer.
const HEADERS: [&[u8]; 3] = [b"assistant", b"analysis", b"final"];
