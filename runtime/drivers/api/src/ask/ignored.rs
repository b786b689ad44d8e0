//! The names of what a request has and its answer does not depend on.

use std::collections::BTreeSet;
use std::fmt;

/// Paths such as `tools[].strict`. They go into a header and a log, so they are plain and few.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ignored(BTreeSet<(usize, String)>);

impl Ignored {
    /// Adds a path. Its indexes are left out.
    pub(crate) fn add(&mut self, path: &str) {
        let mut name = String::new();
        for letter in path.chars().take(NAME_BYTES_MAX) {
            match letter {
                '0'..='9' if name.ends_with('[') => {}
                '[' | ']' | '.' | '_' | '-' => name.push(letter),
                _ if letter.is_ascii_alphanumeric() => name.push(letter),
                _ => name.push('?'),
            }
        }
        // Parameters of the request itself matter most, so they come first and stay.
        self.0.insert((name.matches('.').count(), name));
        if self.0.len() > NAMES_MAX + 1 {
            self.0.pop_last();
        }
    }
}

impl fmt::Display for Ignored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut names = Vec::from_iter(self.0.iter().map(|(_, name)| name.as_str()));
        names.iter_mut().skip(NAMES_MAX).for_each(|it| *it = "...");
        f.write_str(&names.join(", "))
    }
}

/// Coding agents send about fifteen. Proxies refuse a response whose headers exceed 4 KiB.
pub(super) const NAMES_MAX: usize = 32;
/// The longest path in a maker's SDK has about sixty.
const NAME_BYTES_MAX: usize = 80;
