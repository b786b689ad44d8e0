//! Where an answer ends that the model does not end itself. Pure.
//!
//! A model without a chat template goes on with the transcript: it writes the user's next question
//! too. So its answer ends where the next turn begins, and text that may begin one is held back. An
//! answer that may call no tool ends in the same way where a call begins.

/// The beginnings of turns, as the transcript has them.
const TURNS: [&[u8]; 2] = [b"\nuser:", b"\nassistant:"];

/// The end of one answer.
#[derive(Clone, Debug)]
pub(super) struct Turn {
    /// The texts before which the answer ends.
    ends: Vec<Vec<u8>>,
    pub(super) is_transcript: bool,
    held: Vec<u8>,
    pub(super) is_over: bool,
}

impl Turn {
    /// An answer that ends before one of these texts, and before the next turn if it continues a
    /// transcript. Nothing if there is no such end.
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

    /// Takes more of the answer. Returns the text that is part of it for sure.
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

    /// What is held back where the answer ends otherwise.
    pub(super) fn rest(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.held)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_ends_where_the_next_turn_begins_however_it_is_cut() {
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
