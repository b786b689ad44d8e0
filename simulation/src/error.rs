//! Why a simulation has no result.

/// A failure of the simulator's use, as opposed to one that a checker has found.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A scenario, a range of seeds or a recording cannot be read or written.
    #[error("{0}")]
    Invalid(String),
    /// The run panicked, with this message.
    #[error("{0}")]
    Panicked(String),
    /// A second run did not behave like the first.
    #[error("{0}")]
    NotReproduced(String),
}

impl Error {
    pub(crate) fn invalid(why: impl std::fmt::Display) -> Self {
        Self::Invalid(why.to_string())
    }
}

impl From<Error> for String {
    fn from(error: Error) -> Self {
        error.to_string()
    }
}
