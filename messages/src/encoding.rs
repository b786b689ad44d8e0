//! The serialisation format for the wire and for storage.

use serde::de::DeserializeOwned;

/// Decodes exactly one postcard value. Returns `None` for invalid or trailing bytes, since a node
/// that relayed trailing bytes would relay values of unbounded size.
#[must_use]
pub fn read_whole<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => Some(value),
        Ok(_) | Err(_) => None,
    }
}
