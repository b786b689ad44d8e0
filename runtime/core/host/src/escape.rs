//! Escapes untrusted text from files and peers for terminal output.

use std::fmt::Write;

/// Escapes control characters in the JSON-compatible form `\u001b`, so that text cannot move the
/// cursor. Continuation lines are indented so that they cannot spoof log entries.
#[must_use]
pub fn escape_controls(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\n' => plain.push_str("\n    "),
            // Writing to a string cannot fail.
            _ if character.is_control() => drop(write!(plain, "\\u{:04x}", u32::from(character))),
            _ => plain.push(character),
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::escape_controls;

    #[test]
    fn escapes_controls_and_indents_continuation_lines() {
        let escaped = escape_controls("Grüße\u{1b}[2J\u{9b}1m\r\nWARN");
        assert_eq!(escaped, "Grüße\\u001b[2J\\u009b1m\\u000d\n    WARN");
    }
}
