//! Why a model's files cannot be used. No message repeats the model's reference.

use std::path::PathBuf;

/// A failure to find, read or divide a model.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FileError {
    /// The reference names no model, or several. The text has the next step.
    #[error("{0}")]
    NotFound(String),
    /// A file is gone since it was hashed, for this reason.
    #[error("{} is missing: {}", .0.display(), .1)]
    Missing(PathBuf, String),
    /// A file has changed since it was hashed.
    #[error("{} has changed", .0.display())]
    Changed(PathBuf),
    /// The files cannot be read, or are no model that can be used this way.
    #[error("{0}")]
    Unusable(String),
}

impl From<String> for FileError {
    fn from(why: String) -> Self {
        Self::Unusable(why)
    }
}

impl From<&str> for FileError {
    fn from(why: &str) -> Self {
        Self::Unusable(why.to_owned())
    }
}

impl From<FileError> for String {
    fn from(error: FileError) -> Self {
        error.to_string()
    }
}
