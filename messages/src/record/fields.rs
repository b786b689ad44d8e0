//! Record values are lists of tagged fields. Decoders skip unknown tags.

use super::RecordError;
use crate::bounded::List;
use crate::read_whole;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The maximum number of fields per record, including unknown ones.
pub(super) const FIELDS_MAX: usize = 32;

#[derive(Serialize, Deserialize)]
pub(super) struct Field {
    pub(super) tag: u8,
    pub(super) body: Bytes,
}

pub(super) fn encode_fields(fields: &[Field], max: usize) -> Result<Bytes, RecordError> {
    let bytes = postcard::to_stdvec(fields).map_err(|_| RecordError::Malformed)?;
    match bytes.len() {
        len if len > max => Err(RecordError::TooLarge(len, max)),
        _ => Ok(Bytes::from(bytes)),
    }
}

pub(super) fn decode_fields(
    bytes: &[u8],
    max: usize,
) -> Result<List<Field, FIELDS_MAX>, RecordError> {
    if bytes.len() > max {
        return Err(RecordError::TooLarge(bytes.len(), max));
    }
    read_whole(bytes).ok_or(RecordError::Malformed)
}

pub(super) fn field(tag: u8, body: &impl Serialize) -> Field {
    Field {
        tag,
        body: Bytes::from(postcard::to_stdvec(body).unwrap_or_default()),
    }
}

pub(super) fn value<T: DeserializeOwned + Default>(body: &[u8]) -> T {
    read_whole(body).unwrap_or_default()
}

/// Implements `encode` and `decode` for a record value from a table of field tags.
macro_rules! fields {
    ($value:ident, $max:ident, { $($tag:literal => $field:ident),+ $(,)? }) => {
        impl $value {
            /// Encodes the record value.
            ///
            /// # Errors
            /// [`RecordError::TooLarge`] if the encoded fields exceed the size limit.
            pub fn encode(&self) -> Result<Bytes, RecordError> {
                encode_fields(&[$(field($tag, &self.$field)),+], $max)
            }

            /// Decodes a record value. Malformed fields keep their defaults.
            pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
                let mut read = Self::default();
                for Field { tag, body } in &decode_fields(bytes, $max)? {
                    match tag {
                        $($tag => read.$field = value(body),)+
                        _ => {}
                    }
                }
                Ok(read)
            }
        }
    };
}
pub(super) use fields;
