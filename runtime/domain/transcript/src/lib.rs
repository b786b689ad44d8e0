//! A chat's answers, and what of a chat fits into a model's context. Pure.

mod attachments;
mod notes;
mod pages;
mod passages;
mod prompt;
mod ranking;
mod results;
mod search;
#[cfg(test)]
mod tests;

pub use attachments::Document;
pub use notes::{Call, CallState, Entry, Notes, Passage, Round};
pub use prompt::{Budget, Plan, Transcript};
pub use search::Search;

/// About how many tokens a text has. Four letters make one, and most other characters are one.
#[must_use]
pub fn estimate(text: &str) -> usize {
    let quarters = |it: char| match it {
        'a'..='z' | 'A'..='Z' | ' ' => 1,
        '\u{80}'..='\u{7ff}' => 2,
        _ => 4,
    };
    text.chars().map(quarters).sum::<usize>().div_ceil(4)
}
