//! A pure, incremental parser that separates a model's reasoning from its answer.

use crate::tools::{THOUGHTS_CLOSE, THOUGHTS_OPEN};
use serde::{Deserialize, Serialize};

/// Maximum whitespace bytes before the reasoning.
pub const BLANKS_MAX: usize = 64;

/// The section that the text so far ends in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Section {
    /// Reasoning may still begin.
    Start {
        /// Whitespace bytes seen so far.
        blanks: usize,
        /// Bytes of the opening tag matched so far.
        matched: usize,
    },
    /// Inside the reasoning, with this many bytes of the closing tag matched.
    Reasoning(usize),
    /// In the whitespace after the reasoning, which is not sent to clients.
    Gap,
    Answer,
}

impl Section {
    /// The initial state.
    pub const START: Self = Self::Start {
        blanks: 0,
        matched: 0,
    };

    /// Advances the state by one byte.
    #[must_use]
    pub const fn after(self, byte: u8) -> Self {
        let (open, close) = (THOUGHTS_OPEN.as_bytes(), THOUGHTS_CLOSE.as_bytes());
        let is_blank = byte.is_ascii_whitespace();
        match self {
            Self::Start { blanks, matched } if byte == open[matched] => match matched + 1 {
                matched if matched < open.len() => Self::Start { blanks, matched },
                _ => Self::Reasoning(0),
            },
            Self::Start { blanks, matched: 0 } if is_blank && blanks < BLANKS_MAX => Self::Start {
                blanks: blanks + 1,
                matched: 0,
            },
            Self::Reasoning(matched) if byte == close[matched] => match matched + 1 {
                matched if matched < close.len() => Self::Reasoning(matched),
                _ => Self::Gap,
            },
            // No backtracking is needed: the tag's first byte does not recur in it.
            Self::Reasoning(_) => Self::Reasoning((byte == close[0]) as usize),
            Self::Gap if is_blank => Self::Gap,
            Self::Start { .. } | Self::Gap | Self::Answer => Self::Answer,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Section;

    #[test]
    fn recognises_reasoning_only_at_start() {
        for (text, expected) in [
            ("\n<think>a", Section::Reasoning(0)),
            ("<think>a <</th", Section::Reasoning(4)),
            ("<think>a<</think>\n\n", Section::Gap),
            ("<think></think> 4", Section::Answer),
            ("4 <think>", Section::Answer),
            ("<thing>", Section::Answer),
            ("< think>", Section::Answer),
        ] {
            let section = text.bytes().fold(Section::START, Section::after);
            assert_eq!(section, expected, "{text}");
        }
    }
}
