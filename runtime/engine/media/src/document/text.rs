//! A plain text in the encoding that its editor chose.

use super::Document;
use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

pub(super) fn read(bytes: &[u8]) -> Result<Document, String> {
    let (text, has_errors) = match bytes.split_first_chunk() {
        Some(([0xff, 0xfe, 0, 0], rest)) => (utf_32(rest, u32::from_le_bytes), true),
        Some(([0, 0, 0xfe, 0xff], rest)) => (utf_32(rest, u32::from_be_bytes), true),
        Some(_) | None => {
            // A byte order mark wins over the guess.
            let (text, _, has_errors) = guess(bytes).decode(bytes);
            (text.into_owned(), has_errors)
        }
    };
    if text.contains('\0') {
        return Err("the file is not a PDF, an office document or a text file".to_owned());
    }
    let mut document = Document {
        text: text.replace("\r\n", "\n").replace('\r', "\n"),
        left_out: Vec::new(),
    };
    if has_errors {
        let count = text.matches(char::REPLACEMENT_CHARACTER).count();
        document.leave_out(count, "damaged character");
    }
    Ok(document)
}

fn utf_32(bytes: &[u8], number: fn([u8; 4]) -> u32) -> String {
    let characters = bytes
        .as_chunks()
        .0
        .iter()
        .map(|it| char::from_u32(number(*it)));
    characters
        .map(|it| it.unwrap_or(char::REPLACEMENT_CHARACTER))
        .collect()
}

fn guess(bytes: &[u8]) -> &'static Encoding {
    if let Some(encoding) = utf_16(bytes) {
        return encoding;
    }
    // A file that was cut, or that has a line from another program, is UTF-8 all the same.
    let (mut valid, mut invalid) = (0, 0);
    for chunk in bytes.utf8_chunks() {
        valid += chunk.valid().bytes().filter(|byte| *byte >= 0xc0).count();
        invalid += usize::from(!chunk.invalid().is_empty());
    }
    if valid > invalid * VALID_PER_INVALID {
        return UTF_8;
    }
    // A long text may be ASCII for its first megabytes.
    let first = bytes
        .iter()
        .position(|byte| !byte.is_ascii() || *byte == ESCAPE);
    let rest = &bytes[first.unwrap_or(0).saturating_sub(SAMPLE_BYTES / 2)..];
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Allow);
    detector.feed(
        &rest[..rest.len().min(SAMPLE_BYTES)],
        rest.len() <= SAMPLE_BYTES,
    );
    detector.guess(None, Utf8Detection::Allow)
}

/// UTF-16 without a byte order mark: its blanks and line ends have a zero on one side.
fn utf_16(bytes: &[u8]) -> Option<&'static Encoding> {
    let units = bytes[..bytes.len().min(SAMPLE_BYTES)].as_chunks::<2>().0;
    let is_text = |unit: u16| unit >= 0x20 || [0x09, 0x0a, 0x0c, 0x0d].contains(&unit);
    let reads_as = |number: fn([u8; 2]) -> u16| {
        let mut numbers = units.iter().map(|unit| number(*unit));
        numbers.clone().all(is_text) && numbers.any(|it| it == 0x20 || it == 0x0a)
    };
    if reads_as(u16::from_le_bytes) {
        Some(UTF_16LE)
    } else {
        reads_as(u16::from_be_bytes).then_some(UTF_16BE)
    }
}

/// In other encodings, fewer than half of the characters are valid UTF-8 by chance.
const VALID_PER_INVALID: usize = 3;
/// Enough to tell encodings apart, and read in a moment.
const SAMPLE_BYTES: usize = 256 * 1024;
/// It switches between character sets in Japanese mail.
const ESCAPE: u8 = 0x1b;
