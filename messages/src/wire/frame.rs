//! Framing: a length, a kind and a body.
//!
//! A body is a postcard value, followed by any number of tagged fields. The protocol grows by new
//! kinds and new fields, so that computers can be updated one at a time.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The header size: a `u32` length covering kind and body, then the `u16` kind, both little-endian.
pub const HEADER_BYTES: usize = 6;
const KIND_BYTES: usize = 2;
/// A field with this tag or a greater one changes its frame's meaning, so it cannot be skipped.
const REQUIRED_FROM: u8 = 128;

/// An error from encoding or decoding a frame.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The length exceeds the stream's limit. Nothing was allocated.
    #[error("a frame of {len} bytes, where at most {max} are allowed")]
    Oversize {
        /// The length declared in the header.
        len: usize,
        /// The stream's limit.
        max: usize,
    },
    /// The length is too short to include the kind.
    #[error("a frame of {0} bytes is too short to name its kind")]
    Undersize(usize),
    /// The body does not match its kind.
    #[error("the body of a frame of kind {kind} is malformed")]
    Malformed { kind: u16 },
    /// An outgoing frame exceeds the limit.
    #[error("a frame of kind {kind} would take {len} bytes, over the limit of {max}")]
    TooLarge {
        kind: u16,
        /// The encoded length.
        len: usize,
        /// The stream's limit.
        max: usize,
    },
}

/// A frame header, validated before the body is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    pub kind: u16,
    /// The body length in bytes.
    pub body: usize,
}

impl Header {
    /// Parses a header. `max` limits the combined size of kind and body.
    ///
    /// # Errors
    /// [`FrameError::Oversize`] and [`FrameError::Undersize`]: the stream is to be reset.
    pub fn parse(bytes: [u8; HEADER_BYTES], max: usize) -> Result<Self, FrameError> {
        let [a, b, c, d, e, f] = bytes;
        let len = u32::from_le_bytes([a, b, c, d]) as usize;
        if len > max {
            return Err(FrameError::Oversize { len, max });
        }
        let body = len
            .checked_sub(KIND_BYTES)
            .ok_or(FrameError::Undersize(len))?;
        Ok(Self {
            kind: u16::from_le_bytes([e, f]),
            body,
        })
    }
}

/// The set of frames that one type of stream carries.
pub trait Frame: Sized {
    /// The maximum combined size of kind and body.
    const BYTES_MAX: usize;

    /// This variant's kind number. Numbers are never reused.
    fn kind(&self) -> u16;

    fn encode_body(&self, body: &mut Vec<u8>);

    /// The encoded size, including the header.
    fn encoded_len(&self) -> usize;

    /// Decodes a body. A frame that is not understood is the variant `Unknown` if its sender needs
    /// a reply, and else `Ok(None)`, which the caller skips.
    fn decode_body(kind: u16, body: &[u8]) -> Result<Option<Self>, FrameError>;

    /// Encodes the header and body.
    ///
    /// # Errors
    /// [`FrameError::TooLarge`]: nothing may be sent.
    fn encode(&self) -> Result<Vec<u8>, FrameError> {
        let mut bytes = Vec::new();
        self.encode_into(&mut bytes)?;
        Ok(bytes)
    }

    /// Appends the header and body to `bytes`.
    ///
    /// # Errors
    /// [`FrameError::TooLarge`]: none of `bytes` may be sent.
    fn encode_into(&self, bytes: &mut Vec<u8>) -> Result<(), FrameError> {
        let begin = bytes.len();
        bytes.resize(begin + HEADER_BYTES, 0);
        self.encode_body(bytes);
        let bytes = &mut bytes[begin..];
        let len = bytes.len() - HEADER_BYTES + KIND_BYTES;
        let (kind, max) = (self.kind(), Self::BYTES_MAX);
        match u32::try_from(len) {
            Ok(prefix) if len <= max => {
                bytes[..4].copy_from_slice(&prefix.to_le_bytes());
                bytes[4..HEADER_BYTES].copy_from_slice(&kind.to_le_bytes());
                Ok(())
            }
            Ok(_) | Err(_) => Err(FrameError::TooLarge { kind, len, max }),
        }
    }
}

/// Appends the postcard encoding of `value`, growing the buffer only once.
pub(super) fn put<T: Serialize>(value: &T, body: &mut Vec<u8>) {
    let begin = body.len();
    body.resize(begin + len_of(value), 0);
    if postcard::to_slice(value, &mut body[begin..]).is_err() {
        body.truncate(begin);
    }
}

/// The size of the postcard encoding of `value`.
pub(super) fn len_of<T: Serialize>(value: &T) -> usize {
    postcard::experimental::serialized_size(value).unwrap_or(0)
}

/// Decodes a body and skips its optional fields. `None` if it is malformed or not understood.
#[must_use]
pub fn read_body<T: DeserializeOwned>(body: &[u8]) -> Option<T> {
    take(body).ok().flatten()
}

/// Decodes a body, or returns `None` if it has a required field. This version defines no fields.
pub(super) fn take<T: DeserializeOwned>(body: &[u8]) -> postcard::Result<Option<T>> {
    let (value, mut rest) = postcard::take_from_bytes(body)?;
    while !rest.is_empty() {
        let tag;
        ((tag, _), rest) = postcard::take_from_bytes::<(u8, &[u8])>(rest)?;
        if tag >= REQUIRED_FROM {
            return Ok(None);
        }
    }
    Ok(Some(value))
}

/// Implements [`Frame`] from a table of kind numbers, and the variant for all other kinds.
macro_rules! frames {
    (
        $family:ident, $max:expr, { $($kind:literal => $variant:ident($body:ty)),+ $(,)? }
        $(, $unknown:ident)?
    ) => {
        impl $crate::wire::frame::Frame for $family {
            const BYTES_MAX: usize = $max;

            fn kind(&self) -> u16 {
                match self {
                    $(Self::$variant(_) => $kind,)+
                    $(Self::$unknown(kind) => *kind,)?
                }
            }

            fn encode_body(&self, body: &mut Vec<u8>) {
                match self {
                    $(Self::$variant(value) => $crate::wire::frame::put(value, body),)+
                    $(Self::$unknown(_) => {})?
                }
            }

            fn encoded_len(&self) -> usize {
                let body = match self {
                    $(Self::$variant(value) => $crate::wire::frame::len_of(value),)+
                    $(Self::$unknown(_) => 0,)?
                };
                $crate::wire::frame::HEADER_BYTES + body
            }

            fn decode_body(
                kind: u16,
                body: &[u8],
            ) -> Result<Option<Self>, $crate::wire::frame::FrameError> {
                let known = match kind {
                    $($kind => $crate::wire::frame::take::<$body>(body)
                        .map_err(|_| $crate::wire::frame::FrameError::Malformed { kind })?
                        .map(Self::$variant),)+
                    _ => None,
                };
                Ok(known$(.or(Some(Self::$unknown(kind))))?)
            }
        }
    };
}
pub(super) use frames;
