//! Why a device cannot run a model: a report for its owner, and an error for askers.

use crate::Label;
use crate::limits::REASON_BYTES_MAX;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::Deref;

/// What an asker learns of an engine's failure. It dereferences to its text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EngineError {
    text: Label<REASON_BYTES_MAX>,
    /// A split model lacks a helper. The text then follows its name, and ends with the next step.
    needs_helper: bool,
}

impl EngineError {
    /// A failure with this cause.
    #[must_use]
    pub fn new(why: &str) -> Self {
        Self {
            text: Label::truncated(why),
            needs_helper: false,
        }
    }

    /// The cause and the next step, to follow the model's name.
    #[must_use]
    pub fn after_name(&self) -> String {
        match self.needs_helper {
            true => self.text.to_string(),
            false => {
                let why = self.text.trim_end_matches('.');
                format!("could not run: {why}. Choose another model.")
            }
        }
    }
}

impl Deref for EngineError {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for EngineError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self)
    }
}

/// Why a model is not served. It dereferences to the owner's report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unserved {
    report: String,
    /// What askers are told.
    pub error: EngineError,
}

impl Unserved {
    /// A cause that the owner and askers are told alike.
    #[must_use]
    pub fn new(why: &str) -> Self {
        Self {
            report: why.to_owned(),
            error: EngineError::new(why),
        }
    }

    /// No computer can help. Each reason has the names of those that it is about.
    #[must_use]
    pub fn no_helper(first: &(String, String), others: &[(String, String)]) -> Self {
        let all = [first].into_iter().chain(others);
        let all = Vec::from_iter(all.map(|(names, why)| format!("{names}: {why}")));
        let (names, why) = (&first.0, first.1.trim_end_matches('.'));
        Self::waiting(&all.join("; "), &format!("needs {names}, but {why}"), CHECK)
    }

    /// No computer has been tried, for this reason.
    #[must_use]
    pub fn no_candidate(why: &str) -> Self {
        let cause = format!("needs a second computer, but {}", why.trim_end_matches('.'));
        Self::waiting(why, &cause, CHECK)
    }

    /// The model will have its helpers soon.
    #[must_use]
    pub fn not_ready(why: &str) -> Self {
        let cause = format!("is not ready: {why}");
        Self::waiting(why, &cause, "Try again in a moment.")
    }

    fn waiting(why: &str, cause: &str, advice: &str) -> Self {
        // The advice must survive a long cause.
        let room = REASON_BYTES_MAX - advice.len() - ". ".len();
        let cause = &cause[..cause.floor_char_boundary(room)];
        Self {
            report: format!("waiting for a helper: {why}"),
            error: EngineError {
                text: Label::truncated(&format!("{cause}. {advice}")),
                needs_helper: true,
            },
        }
    }

    /// Names the model in the report.
    #[must_use]
    pub fn of_model(mut self, name: &str) -> Self {
        self.report = format!("{name} is not served: {}", self.report);
        self
    }
}

impl Deref for Unserved {
    type Target = str;

    fn deref(&self) -> &str {
        &self.report
    }
}

impl fmt::Display for Unserved {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self)
    }
}

const CHECK: &str = "Check that computer, then try again.";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owner_gets_all_reasons_and_askers_the_first() {
        let reason = |name: &str, why: &str| (name.to_owned(), why.to_owned());
        let first = reason("a; b", "it stopped responding");
        let why = Unserved::no_helper(&first, &[reason("pc", "gone")]).of_model("X");
        assert_eq!(
            &*why,
            "X is not served: waiting for a helper: a; b: it stopped responding; pc: gone"
        );
        let told = format!("needs a; b, but it stopped responding. {CHECK}");
        assert_eq!(why.error.after_name(), told);
        let long = Unserved::no_candidate(&"é".repeat(300));
        assert!(long.error.ends_with(CHECK));
    }

    #[test]
    fn wording_does_not_change_the_kind() {
        let error = EngineError::new("waiting for a helper: pc was overloaded");
        assert!(error.after_name().starts_with("could not run: waiting"));
    }
}
