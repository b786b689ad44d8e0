//! Lowercase base32 without padding (RFC 4648 alphabet), with or without a checksum.

use data_encoding::BASE32_NOPAD_NOCASE as BASE32;

/// Checksum characters appended to an id: 25 bits, so one typo in 33 million goes undetected.
const CHECKSUM_CHARS: usize = 5;

/// The lowercase base32 of `bytes`.
pub(crate) fn encode(bytes: &[u8]) -> String {
    let mut text = BASE32.encode(bytes);
    text.make_ascii_lowercase();
    text
}

/// Decodes base32 in either case. Returns `None` if the text is invalid.
pub(crate) fn decode(text: &str) -> Option<Vec<u8>> {
    BASE32.decode(text.as_bytes()).ok()
}

/// Strips non-alphanumeric characters, which email and chat clients add to pasted text. Returns
/// `None` if more than `max` remain.
pub(crate) fn pasted(text: &str, max: usize) -> Option<String> {
    let kept = text.chars().filter(|letter| letter.is_alphanumeric());
    let kept: String = kept.take(max + 1).collect();
    (kept.len() <= max).then_some(kept)
}

/// Encodes `bytes` as base32 and appends a checksum.
pub(crate) fn encode_checked(bytes: &[u8]) -> String {
    let mut text = encode(bytes);
    text.push_str(&checksum(bytes));
    text
}

/// Decodes checksummed base32. Returns `None` if the encoding or checksum is invalid.
pub(crate) fn decode_checked(text: &str) -> Option<Vec<u8>> {
    let at = text.len().checked_sub(CHECKSUM_CHARS)?;
    if !text.is_char_boundary(at) {
        return None;
    }
    let (body, sum) = text.split_at(at);
    let bytes = decode(body)?;
    sum.eq_ignore_ascii_case(&checksum(&bytes)).then_some(bytes)
}

fn checksum(bytes: &[u8]) -> String {
    let digest = crate::Digest::of("mesh-node id checksum", &[bytes]);
    let mut text = encode(&digest.0[..4]);
    text.truncate(CHECKSUM_CHARS);
    text
}
