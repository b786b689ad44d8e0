//! Reports a panic anywhere in this process by its location alone. Its text may quote what a user
//! wrote (an index into a prompt quotes the prompt), so it is never printed. Steps of actors have a
//! stricter hook of their own before this one.

use crate::print;
use std::panic::{PanicHookInfo, set_hook};

#[cfg(test)]
mod tests;

/// Replaces the hook that prints the text.
pub(crate) fn install_hook() {
    set_hook(Box::new(|panic| say(&place_of(panic))));
}

fn place_of(panic: &PanicHookInfo<'_>) -> String {
    panic
        .location()
        .map_or_else(|| "an unknown place".to_owned(), ToString::to_string)
}

/// Writes a log line where there are logs, so that a reader of JSON lines gets one.
fn say(place: &str) {
    if tracing::dispatcher::has_been_set() {
        tracing::error!(%place, "internal error (panic); its message is hidden because it may \
                                 contain private text");
    } else {
        print::error(&format!("internal error (panic) at {place}"));
    }
}
