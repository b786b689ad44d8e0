//! Reads plain text, detecting its encoding.

use super::Document;
use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::Encoding;

pub(super) fn read(bytes: &[u8]) -> Result<Document, String> {
    // A byte order mark overrides the detected encoding.
    let (text, _, has_errors) = guess(bytes).decode(bytes);
    // A crash can leave NUL bytes inside a file or at its end.
    let parts = text.trim_end_matches('\0').split('\0').enumerate();
    let parts = Vec::from_iter(
        parts
            .filter(|it| it.0 == 0 || !it.1.is_empty())
            .map(|it| it.1),
    );
    let (text, zeros) = (parts.join("\0"), parts.len() - 1);
    if zeros > 0 && text.bytes().filter(is_control).count() > 2 + text.len() / 100 {
        return Err("the file is not a PDF, an office document or a text file".to_owned());
    }
    let mut document = Document {
        text: (text.replace("\r\n", "\n").replace('\r', "\n")).replace('\0', "\u{fffd}"),
        left_out: Vec::new(),
    };
    let errors = text.matches(char::REPLACEMENT_CHARACTER).count() * usize::from(has_errors);
    document.leave_out(errors + zeros, "damaged character");
    Ok(document)
}

fn is_control(byte: &u8) -> bool {
    *byte < 0x20 && !byte.is_ascii_whitespace() && *byte != ESCAPE
}

fn guess(bytes: &[u8]) -> &'static Encoding {
    // The first megabytes of a long text may be pure ASCII.
    let ascii = Encoding::ascii_valid_up_to(bytes);
    let end = bytes.len().min(ascii + SAMPLE_BYTES);
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Allow);
    // The sample, or a truncated file, may end within a character, but hardly within its first.
    detector.feed(
        &bytes[..end],
        (1..char::MAX_LEN_UTF8).contains(&(end - ascii)),
    );
    detector.guess(None, Utf8Detection::Allow)
}

/// Large enough to distinguish encodings, and small enough to scan quickly.
const SAMPLE_BYTES: usize = 256 * 1024;
/// Switches character sets in ISO-2022-JP, used in Japanese email.
const ESCAPE: u8 = 0x1b;
