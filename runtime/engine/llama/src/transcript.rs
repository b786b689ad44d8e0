//! Detects the end of an answer that the model does not end itself. Pure.
//!
//! A model without a chat template continues the transcript with the user's next question. Its
//! answer is therefore cut at the next turn, and text that may start one is buffered. When tool
//! calls are forbidden, the answer is likewise cut at the start of a call.

/// The prefixes that start a turn in a transcript.
const TURNS: [&[u8]; 2] = [b"\nuser:", b"\nassistant:"];

/// Scans one answer for its end.
#[derive(Clone, Debug)]
pub(super) struct Turn {
    /// The stop strings.
    ends: Vec<Vec<u8>>,
    pub(super) is_transcript: bool,
    held: Vec<u8>,
    pub(super) is_over: bool,
}

impl Turn {
    /// Stops at any of `ends`, and at the next turn of a transcript. Returns `None` if there is
    /// nothing to stop at.
    pub(super) fn new(is_transcript: bool, mut ends: Vec<Vec<u8>>) -> Option<Self> {
        if is_transcript {
            ends.extend(TURNS.map(<[u8]>::to_vec));
        }
        (!ends.is_empty()).then_some(Self {
            ends,
            is_transcript,
            held: Vec::new(),
            is_over: false,
        })
    }

    /// Appends text, and returns what is certain to be part of the answer.
    pub(super) fn text(&mut self, more: &[u8]) -> Vec<u8> {
        self.held.extend_from_slice(more);
        for at in 0..self.held.len() {
            let rest = &self.held[at..];
            if self.ends.iter().any(|end| rest.starts_with(end)) {
                self.is_over = true;
                let mut text = std::mem::take(&mut self.held);
                text.truncate(at);
                return text;
            }
            if self.ends.iter().any(|end| end.starts_with(rest)) {
                return self.held.drain(..at).collect();
            }
        }
        std::mem::take(&mut self.held)
    }

    /// Flushes the buffered text when the answer ends for another reason.
    pub(super) fn rest(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.held)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stops_at_next_turn_regardless_of_chunking() {
        for (all, answer) in [
            ("Hello\nuser: hi", "Hello"),
            ("a\n\nassistant: b", "a\n"),
            ("a user: b\nusers: c\n", "a user: b\nusers: c\n"),
            ("a\nuse", "a\nuse"),
            ("", ""),
        ] {
            for length in 1..=all.len().max(1) {
                let mut turn = Turn::new(true, Vec::new()).unwrap();
                let mut text = Vec::new();
                for piece in all.as_bytes().chunks(length) {
                    if !turn.is_over {
                        text.extend(turn.text(piece));
                    }
                }
                let is_over = turn.is_over;
                text.extend(turn.rest());
                assert_eq!(String::from_utf8(text).unwrap(), answer, "{length}");
                assert_eq!(
                    is_over,
                    all.contains("\nuser:") || all.contains("\nassistant:")
                );
            }
        }
    }
}
