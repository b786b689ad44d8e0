//! What an actor refuses or gives up, as consoles show it.

use serde::{Deserialize, Serialize};
use std::fmt;

/// How often something was refused or given up, and why the last time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reasons {
    count: u64,
    last: String,
}

impl Reasons {
    /// Counts one more. A reason is a type, and not any text.
    pub fn add(&mut self, why: impl std::error::Error) {
        self.count += 1;
        self.last = why.to_string();
    }

    /// How often it happened.
    #[must_use]
    pub const fn count(&self) -> u64 {
        self.count
    }
}

/// The count, with the last reason if there is one.
impl fmt::Display for Reasons {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.count {
            0 => f.write_str("0"),
            count => write!(f, "{count}; the last: {}", self.last),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Reasons;
    use std::fmt;

    #[test]
    fn the_last_reason_stands_behind_the_count() {
        let mut reasons = Reasons::default();
        assert_eq!(reasons.to_string(), "0");
        reasons.add(fmt::Error);
        reasons.add("late".parse::<bool>().unwrap_err());
        assert_eq!(
            reasons.to_string(),
            "2; the last: provided string was not `true` or `false`"
        );
        assert_eq!(reasons.count(), 2);
    }
}
