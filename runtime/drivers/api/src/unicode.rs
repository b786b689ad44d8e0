//! Repairs JSON whose text a program has cut within a character. Pure.

use messages::without_lone_surrogates;
use std::borrow::Cow;

/// The text with U+FFFD for each cut character. Nothing if it has another encoding than UTF-8.
pub(crate) fn repair(json: &[u8]) -> Option<Cow<'_, str>> {
    if let Ok(text) = std::str::from_utf8(json) {
        return Some(without_lone_surrogates(text));
    }
    // A single byte is more likely a letter of Latin-1, unless it begins an emoji.
    let is_cut = |bytes: &[u8]| bytes.len() != 1 || bytes == [0xF0];
    let are_cut = json.utf8_chunks().all(|it| is_cut(it.invalid()));
    let text = are_cut.then(|| String::from_utf8_lossy(json))?;
    Some(without_lone_surrogates(&text).into_owned().into())
}

#[cfg(test)]
mod tests {
    use super::repair;

    #[test]
    fn only_halves_of_characters_are_replaced() {
        let cases: [(&[u8], &str); 6] = [
            (br#""done \ud83d""#, "done \u{fffd}"),
            (
                br#""\uDE00\ud83d\ud83d\ude00""#,
                "\u{fffd}\u{fffd}\u{1f600}",
            ),
            (br#""\\ud83d \\\ud83d\n""#, "\\ud83d \\\u{fffd}\n"),
            (br#""\u00e4""#, "\u{e4}"),
            (b"\"a\xF0\x9F\x98 \\ud83d\"", "a\u{fffd} \u{fffd}"),
            (b"\"\xF0\"", "\u{fffd}"),
        ];
        for (json, text) in cases {
            let read: String = serde_json::from_str(&repair(json).unwrap()).unwrap();
            assert_eq!(read, text);
        }
        assert_eq!(repair(b"\"caf\xE9\""), None);
    }
}
