//! Ends a model's reasoning when its token budget is exhausted. Pure.
//!
//! The forced closing tokens are part of the response like sampled ones, so any provider can resume
//! during or after them.

use messages::reasoning::Section;
use std::collections::VecDeque;

/// The reasoning budget of one response.
#[derive(Clone, Debug)]
pub(super) struct Budget {
    left: u32,
    section: Section,
    /// Bytes still missing from the last UTF-8 character.
    missing: u32,
    /// Tokens to emit next instead of sampling.
    forced: VecDeque<i32>,
    /// How many times the reasoning has been force-closed.
    pub(super) closed: u8,
}

impl Budget {
    /// `thinks` is true if the prompt already opened the reasoning section.
    pub(super) const fn new(tokens: u32, thinks: bool) -> Self {
        Self {
            left: tokens,
            section: match thinks {
                true => Section::Reasoning(0),
                false => Section::START,
            },
            missing: 0,
            forced: VecDeque::new(),
            closed: 0,
        }
    }

    /// Records a token and its client-visible text.
    pub(super) fn take(&mut self, token: i32, text: &[u8]) {
        if self.forced.pop_front() != Some(token) {
            self.forced.clear();
        }
        if let Section::Reasoning(_) = self.section {
            self.left = self.left.saturating_sub(1);
        }
        for byte in text {
            self.section = self.section.after(*byte);
            self.missing = match byte.leading_ones() {
                1 => self.missing.saturating_sub(1),
                ones => ones.saturating_sub(1),
            };
        }
    }

    /// Whether the reasoning must be closed now.
    pub(super) fn is_spent(&self) -> bool {
        let is_between = self.section == Section::Reasoning(0) && self.missing == 0;
        self.left == 0 && is_between && self.forced.is_empty() && self.closed < CLOSED_MAX
    }

    /// Queues the closing tokens.
    pub(super) fn close(&mut self, tokens: impl IntoIterator<Item = i32>) {
        self.forced.extend(tokens);
        self.closed += 1;
    }

    pub(super) fn forced(&self) -> Option<i32> {
        self.forced.front().copied()
    }
}

/// A model with channels may reopen its reasoning once. After that, closing has no effect.
const CLOSED_MAX: u8 = 2;

#[cfg(test)]
mod tests {
    use super::Budget;

    #[test]
    fn counts_only_reasoning_and_never_splits_characters() {
        let mut budget = Budget::new(2, false);
        let texts: [&[u8]; 5] = [b"\n", b"<think>", b"a", b"\xE2\x82", b"\xAC"];
        for text in texts {
            assert!(!budget.is_spent());
            budget.take(0, text);
        }
        assert!(budget.is_spent());
        budget.close([7, 8]);
        budget.take(7, b"\n");
        assert_eq!((budget.forced(), budget.is_spent()), (Some(8), false));
        budget.take(8, b"</think>");
        assert_eq!((budget.forced(), budget.is_spent()), (None, false));

        let mut none = Budget::new(0, false);
        none.take(0, b"4 <think>");
        assert!(!none.is_spent() && Budget::new(0, true).is_spent());
    }
}
