//! Text from files and from other nodes, made safe for a terminal.

use std::fmt::Write;

/// Writes control characters as `\u001b`, which JSON reads too, so that no text moves the cursor.
/// Further lines are indented, so that none passes for an entry of a log.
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
    fn no_control_character_and_no_unindented_line_gets_through() {
        let escaped = escape_controls("Grüße\u{1b}[2J\u{9b}1m\r\nWARN");
        assert_eq!(escaped, "Grüße\\u001b[2J\\u009b1m\\u000d\n    WARN");
    }
}
