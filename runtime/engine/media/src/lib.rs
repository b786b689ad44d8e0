//! Decodes the files that people send: pictures, recordings and documents.
//!
//! Any of them may be hostile, so only the sandboxed processes of an engine call this crate. Each
//! error is a sentence for the file's sender.

mod document;
mod picture;
mod sound;

pub use document::{Document, read_document};
pub use picture::{Picture, read_picture, to_jpeg};
pub use sound::{RATE, Recording};

use std::panic::{AssertUnwindSafe, catch_unwind};

/// Runs a decoder. Its panic costs this file, and not the other jobs of the process.
fn guarded<T>(what: &str, decode: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(decode)).unwrap_or_else(|_| Err(format!("the {what} is damaged")))
}

#[cfg(test)]
mod tests;
