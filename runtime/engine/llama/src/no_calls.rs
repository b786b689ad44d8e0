//! Suppresses tool calls while leaving the tool definitions in the prompt. Pure.
//!
//! The conversation's other requests share that prompt, so it is prefilled only once.

use super::calls::CallFormat;
use messages::tools::CALL_OPEN;

/// The tokens and strings that an answer must avoid.
#[derive(Clone, Debug, Default)]
pub(super) struct NoCalls {
    /// The special tokens that begin a call.
    tokens: Vec<i32>,
    /// Plain-text call markers, for formats without a special token. They end the answer.
    pub(super) marks: Vec<Vec<u8>>,
    /// The first bytes of such calls, banned only at the start of the answer.
    letters: Vec<u8>,
}

impl NoCalls {
    /// `special` returns the special token at the start of a text, if any.
    pub(super) fn new(form: &CallFormat, special: impl Fn(&str) -> Option<i32>) -> Self {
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

    /// Whether a token is banned everywhere because it opens a call.
    pub(super) fn bans(&self, token: i32) -> bool {
        self.tokens.contains(&token)
    }

    /// Whether the answer may continue with this text.
    pub(super) fn allows(&self, text: &[u8]) -> bool {
        let first = text.trim_ascii_start().first();
        first.is_none_or(|letter| !self.letters.contains(letter))
    }

    /// Records text appended to the answer.
    pub(super) fn take(&mut self, text: &[u8]) {
        if !text.trim_ascii().is_empty() {
            self.letters.clear();
        }
    }

    /// Whether a message header may continue with this text without naming a tool or a call
    /// channel.
    pub(super) fn allows_header(begun: &[u8], text: &[u8]) -> bool {
        let name = [begun, text].concat();
        HEADERS.iter().any(|known| known.starts_with(&name))
    }
}

/// Llama 3 may emit this token before a call without markers.
pub(super) const BEFORE_BARE: &str = "<|python_tag|>";
/// The role, the reasoning channel and the answer channel.
const HEADERS: [&[u8]; 3] = [b"assistant", b"analysis", b"final"];
