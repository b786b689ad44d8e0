//! Repairs JSON that serde rejects although programs commonly write it.

use std::borrow::Cow;

/// JavaScript and Java cut texts between the halves of an emoji, and escape the half that is left.
#[must_use]
pub fn without_lone_surrogates(json: &str) -> Cow<'_, str> {
    let unit = |at: usize| {
        let digits = json.get(at..at + ESCAPE_BYTES)?.strip_prefix("\\u")?;
        u16::from_str_radix(digits, 16).ok()
    };
    let (mut repaired, mut next) = (Cow::Borrowed(json), 0);
    for (at, _) in json.match_indices('\\') {
        if at < next {
            continue;
        }
        next = at + 2;
        match unit(at) {
            Some(0xD800..0xDC00) if matches!(unit(at + ESCAPE_BYTES), Some(0xDC00..0xE000)) => {
                next = at + 2 * ESCAPE_BYTES;
            }
            Some(0xD800..0xE000) => {
                (repaired.to_mut()).replace_range(at..at + ESCAPE_BYTES, "\\ufffd");
            }
            Some(_) | None => {}
        }
    }
    repaired
}

const ESCAPE_BYTES: usize = 6;
