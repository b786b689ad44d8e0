//! The encoding of sent and saved values: a type fingerprint followed by postcard.
//!
//! Postcard is not self-describing, so bytes of one type often decode as another. The fingerprint
//! hashes the names and primitive types in the value. The reader recomputes it from the decoded
//! value and rejects a mismatch.

mod fingerprint;

#[cfg(test)]
mod tests;

use crate::Error;
use messages::wire::actors::{FINGERPRINT_BYTES, PAYLOAD_BYTES_MAX, Payload};
use postcard::de_flavors::{Flavor, Slice};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The stack budget for decoding: a quarter of a thread's stack, or 4 KiB per allowed nesting
/// level.
const STACK_BYTES_MAX: usize = 512 * 1024;

/// Encodes a value with the given type version.
pub fn encode<T: Serialize + ?Sized>(version: u32, value: &T) -> Result<Payload, Error> {
    let fingerprint = fingerprint::of(version, value)?;
    let len = postcard::experimental::serialized_size(value).map_err(|_| Error::Unencodable)?;
    if len > PAYLOAD_BYTES_MAX {
        return Err(Error::TooLarge);
    }
    let mut bytes = vec![0; FINGERPRINT_BYTES + len];
    let (head, body) = bytes.split_at_mut(FINGERPRINT_BYTES);
    head.copy_from_slice(&fingerprint.to_le_bytes());
    postcard::to_slice(value, body).map_err(|_| Error::Unencodable)?;
    Ok(Payload(bytes.into()))
}

/// Decodes a value that was encoded with the same type and version.
pub fn decode<T: Serialize + DeserializeOwned>(version: u32, from: &Payload) -> Result<T, Error> {
    let (head, body) = from.0.split_first_chunk().ok_or(Error::Incompatible)?;
    let mut reader = postcard::Deserializer::from_flavor(Shallow {
        bytes: Slice::new(body),
        base: stack_position(),
    });
    let value = T::deserialize(&mut reader).map_err(|_| Error::Incompatible)?;
    let is_whole = reader.finalize().is_ok_and(<[u8]>::is_empty);
    match is_whole && fingerprint::of(version, &value) == Ok(u64::from_le_bytes(*head)) {
        true => Ok(value),
        false => Err(Error::Incompatible),
    }
}

/// Prevents a recursive type from overflowing the stack and aborting the process. Postcard has no
/// depth limit, but each level of recursion reads a tag or a length. The outcome is the same in all
/// builds, because any value near this limit is too deep to fingerprint.
struct Shallow<'de> {
    bytes: Slice<'de>,
    base: usize,
}

#[inline(always)]
fn stack_position() -> usize {
    let marker = 0_u8;
    std::ptr::from_ref(&marker).addr()
}

impl<'de> Flavor<'de> for Shallow<'de> {
    type Remainder = &'de [u8];
    type Source = &'de [u8];

    #[inline]
    fn pop(&mut self) -> postcard::Result<u8> {
        if self.base.abs_diff(stack_position()) > STACK_BYTES_MAX {
            return Err(postcard::Error::DeserializeBadEncoding);
        }
        self.bytes.pop()
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        self.bytes.size_hint()
    }

    #[inline]
    fn try_take_n(&mut self, count: usize) -> postcard::Result<&'de [u8]> {
        self.bytes.try_take_n(count)
    }

    fn finalize(self) -> postcard::Result<&'de [u8]> {
        self.bytes.finalize()
    }
}
