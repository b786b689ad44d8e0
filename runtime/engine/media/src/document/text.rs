//! Reads plain text, detecting its encoding.

use super::Document;
use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

pub(super) fn read(bytes: &[u8]) -> Result<Document, String> {
    let (text, has_errors) = match bytes.split_first_chunk() {
        Some(([0xff, 0xfe, 0, 0], rest)) => (utf_32(rest, u32::from_le_bytes), true),
        Some(([0, 0, 0xfe, 0xff], rest)) => (utf_32(rest, u32::from_be_bytes), true),
        Some(_) | None => {
            // A byte order mark overrides the detected encoding.
            let (text, _, has_errors) = guess(bytes).decode(bytes);
            (text.into_owned(), has_errors)
        }
    };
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
    // A truncated file, or one with a line in another encoding, still counts as UTF-8.
    let (mut valid, mut invalid) = (0, 0);
    for chunk in bytes.utf8_chunks() {
        valid += chunk.valid().bytes().filter(|byte| *byte >= 0xc0).count();
        invalid += usize::from(!chunk.invalid().is_empty());
    }
    if valid > invalid * VALID_PER_INVALID {
        return UTF_8;
    }
    // The first megabytes of a long text may be pure ASCII.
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

/// Detects UTF-16 without a byte order mark by the zero bytes beside spaces and newlines.
fn utf_16(bytes: &[u8]) -> Option<&'static Encoding> {
    let sample = &bytes[..bytes.len().min(SAMPLE_BYTES)];
    let controls = sample.iter().filter(|it| is_control(it)).count();
    if controls <= 1 && sample.len() > 2 && str::from_utf8(sample).is_ok() {
        return None;
    }
    let units = sample.as_chunks::<2>().0;
    let is_text = |unit: u16| unit >= 0x20 || [0x09, 0x0a, 0x0c, 0x0d].contains(&unit);
    let reads_as = |number: fn([u8; 2]) -> u16| {
        let numbers = || units.iter().map(|unit| number(*unit));
        let blanks = |mask| {
            numbers()
                .filter(|it| matches!(it & mask, 0x20 | 0x0a))
                .count()
        };
        // One character in 128 has such a low byte by chance.
        let (whole, halves) = (
            blanks(0xffff),
            blanks(0xff).saturating_sub(units.len() / 64),
        );
        numbers().all(is_text) && 2 * whole > halves
    };
    if reads_as(u16::from_le_bytes) {
        Some(UTF_16LE)
    } else {
        reads_as(u16::from_be_bytes).then_some(UTF_16BE)
    }
}

/// In other encodings, fewer than half of the characters are valid UTF-8 by chance.
const VALID_PER_INVALID: usize = 3;
/// Large enough to distinguish encodings, and small enough to scan quickly.
const SAMPLE_BYTES: usize = 256 * 1024;
/// Switches character sets in ISO-2022-JP, used in Japanese email.
const ESCAPE: u8 = 0x1b;
