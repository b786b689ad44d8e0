//! Why a tool cannot be used.

use std::fmt;

/// Its text is a sentence for the user and the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The tools cannot work in the chosen folder, for this reason.
    Folder(String),
    /// No tool or server has this name. The others are the names that exist.
    UnknownName(String, Vec<String>),
    /// The tool would not apply a call's arguments as they are, for this reason.
    Arguments(String),
    /// The server of this name does not start or answer, for this reason.
    Server(String, String),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(why) | Self::Arguments(why) => f.write_str(why),
            Self::UnknownName(name, known) => {
                let known = known.join(", ");
                write!(
                    f,
                    "There is no tool or MCP server {name}. Choose from {known}."
                )
            }
            Self::Server(name, why) => write!(f, "The MCP server {name} is not available: {why}"),
        }
    }
}

impl std::error::Error for Error {}
