//! Decodes uploaded images, audio and documents.
//!
//! The input is untrusted, so only an engine's sandboxed processes call this crate. Errors are
//! user-facing messages.

mod document;
mod picture;
mod sound;

pub use document::{Document, read_document};
pub use picture::{Picture, read_picture, to_jpeg};
pub use sound::{RATE, Recording};

use std::panic::{AssertUnwindSafe, catch_unwind};

/// Why a file cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The decoder of this kind of file has panicked.
    #[error("the {0} is damaged")]
    Panicked(&'static str),
    /// The file is invalid, unsupported, empty or too large.
    #[error("{0}")]
    Rejected(String),
}

impl From<Error> for String {
    fn from(error: Error) -> Self {
        error.to_string()
    }
}

/// Runs a decoder. A panic fails only this file, not the other jobs in the process.
fn guarded<T>(what: &'static str, decode: impl FnOnce() -> Result<T, String>) -> Result<T, Error> {
    catch_unwind(AssertUnwindSafe(decode))
        .map_err(|_| Error::Panicked(what))?
        .map_err(Error::Rejected)
}

#[cfg(test)]
mod tests;
