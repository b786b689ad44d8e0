//! Previews a tool call while it is being generated in the model's native format. Pure.

use super::calls::Call;
use messages::limits::PREVIEW_BYTES_MAX;
use serde_json::Value;
use std::time::Instant;

#[derive(Clone, Debug, Default)]
pub(super) struct Preview {
    /// The call's JSON from the last parse.
    parsed: String,
    sent: usize,
    due: Option<Instant>,
}

impl Preview {
    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.due.is_none_or(|due| due <= now)
    }

    /// Records a parse that ran from `begin` to `end`, and returns the new text to send. The parser
    /// guesses how partial input ends, so only the common prefix of two different parses is sent.
    pub(super) fn extend(
        &mut self,
        call: Option<&Call>,
        begin: Instant,
        end: Instant,
    ) -> Option<String> {
        self.due = Some(end + (end - begin) * PAUSE_PER_PARSE);
        let Call { name, arguments } = call?;
        let name = Value::from(name.as_str());
        let parsed = format!("{{\"name\": {name}, \"arguments\": {arguments}");
        if parsed == self.parsed {
            return None;
        }
        let pairs = parsed.bytes().zip(self.parsed.bytes());
        let same = pairs.take_while(|(new, old)| new == old).count();
        let end = parsed.floor_char_boundary(same.min(self.sent + PREVIEW_BYTES_MAX));
        let new = parsed.get(self.sent..end)?.to_owned();
        (self.parsed, self.sent) = (parsed, end);
        (!new.is_empty()).then_some(new)
    }
}

/// Each parse reads the whole answer. This keeps parsing below 2 % of the time at any length.
const PAUSE_PER_PARSE: u32 = 50;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sends_only_common_prefix_of_two_parses() {
        let (mut preview, now) = (Preview::default(), super::super::heartbeat::now());
        let parses = [
            "{\"a\":\"x\"",
            "{\"a\":\"x\"",
            "{\"a\":\"xy",
            "{",
            "{\"a\":\"xyz",
        ];
        let sent = parses.map(|arguments| {
            let call = Call {
                name: "f".to_owned(),
                arguments: arguments.to_owned(),
            };
            preview.extend(Some(&call), now, now).unwrap_or_default()
        });
        assert_eq!(
            sent,
            [
                "",
                "",
                "{\"name\": \"f\", \"arguments\": {\"a\":\"x",
                "",
                "y"
            ]
        );
    }
}
