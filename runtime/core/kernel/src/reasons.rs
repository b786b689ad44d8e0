//! Counts an actor's rejections and abandoned operations, for consoles.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A count of rejections or abandoned operations, with the most recent reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reasons {
    count: u64,
    last: String,
}

impl Reasons {
    /// Records one occurrence. The reason must be an error type rather than arbitrary text.
    pub fn add(&mut self, why: impl std::error::Error) {
        self.count += 1;
        self.last = why.to_string();
    }

    /// The number of occurrences.
    #[must_use]
    pub const fn count(&self) -> u64 {
        self.count
    }
}

/// Formats the count, followed by the last reason if there is one.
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
    fn displays_count_and_last_reason() {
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
