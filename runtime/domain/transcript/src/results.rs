//! Shortens the results of tools to fit a context. All lengths are estimated tokens.

use crate::{Call, estimate};
use serde_json::Value;

/// A result of this length is never shortened: without it the model would repeat its call.
pub(crate) const KEPT_MIN: usize = 100;
const LEFT_OUT: &str = "\n[The middle is left out to save room.]\n";

/// The two ends of a text, which have its subject, and its total or its error.
fn ends(text: &str, most: usize) -> String {
    let all = estimate(text);
    if all <= most {
        return text.to_owned();
    }
    let mut kept = text.len() * most.saturating_sub(estimate(LEFT_OUT)) / all;
    loop {
        let (first, last) = (kept / 2, text.len() - kept / 2);
        let ends = [
            &text[..text.floor_char_boundary(first)],
            &text[text.ceil_char_boundary(last)..],
        ];
        let shortened = ends.join(LEFT_OUT);
        if kept == 0 || estimate(&shortened) <= most {
            return shortened;
        }
        kept -= kept.div_ceil(50);
    }
}

impl Call {
    /// The lengths of its arguments and of its result.
    pub(crate) fn lengths(&self) -> [usize; 2] {
        [estimate(&self.arguments), estimate(&self.result)]
    }

    /// Leaves its result about so many tokens, and its arguments too.
    pub(crate) fn shorten(&mut self, most: usize) {
        self.result = ends(&self.result, most);
        let is_long = estimate(&self.arguments) > most;
        if is_long && let Ok(Value::Object(mut all)) = serde_json::from_str(&self.arguments) {
            let each = (most / all.len().max(1)).max(KEPT_MIN / 2);
            for value in all.values_mut() {
                let text = value
                    .as_str()
                    .map_or_else(|| value.to_string(), str::to_owned);
                if estimate(&text) > each {
                    *value = ends(&text, each).into();
                }
            }
            self.arguments = Value::Object(all).to_string();
        }
    }
}
