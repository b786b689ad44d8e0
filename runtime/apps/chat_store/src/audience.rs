//! The one setting of a chat that the store understands: which computers may see the chat.

use crate::Chat;
use serde_json::Value;

/// The setting is empty for any computer, [`MINE`], or the id of one computer.
const ONLY: &str = "only";
const MINE: &str = "mine";

fn only(settings: &Value) -> &str {
    settings[ONLY].as_str().unwrap_or_default()
}

/// Keeps the restriction of `other`, which whoever chose `settings` may not have known.
///
/// Two different restrictions become [`MINE`]: the user's own computers store the chat anyway. So
/// all copies reach the same result, in whatever order they merge.
fn narrow(settings: &mut Value, other: &Value) {
    let narrower = match (only(settings), only(other)) {
        (_, "") => return,
        (own, theirs) if own.is_empty() || own == theirs => theirs,
        _ => MINE,
    };
    if !settings.is_object() {
        settings.clone_from(other);
    }
    settings[ONLY] = narrower.into();
}

impl Chat {
    /// Ends a merge: keeps the restrictions in these settings, each of which the other copy's user
    /// may not have known. `theirs` are the settings that the other copy has sent.
    pub(crate) fn keep_restrictions(&mut self, unknown: [Option<&Value>; 2], theirs: &Value) {
        for settings in unknown.into_iter().flatten() {
            narrow(&mut self.head.settings, settings);
        }
        if only(&self.head.settings) != only(theirs) {
            self.head.updated.0 = self.head.updated.0.saturating_add(1);
            self.add_trace(self.head.updated.0.to_string(), None);
        }
    }

    /// Gives the remainder of a deleted chat the settings of that chat.
    pub(crate) fn inherit_settings(&mut self, deleted: &Value) {
        if self.head.settings.is_null() {
            self.head.settings.clone_from(deleted);
        }
        narrow(&mut self.head.settings, deleted);
        if !only(deleted).is_empty() {
            self.add_trace(only(deleted).to_owned(), None);
        }
    }
}
