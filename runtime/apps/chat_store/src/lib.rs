//! Chats as files: the logic of the driver [`chats::store::STORE`].
//!
//! It does no I/O itself. A node gives it a real [`Folder`] and the simulator one in memory, so
//! both run the same code.
//!
//! | part         | job                                                    |
//! |--------------|--------------------------------------------------------|
//! | `chat`       | a tree of messages, and the union of two               |
//! | `audience`   | which choice of computers wins when copies merge       |
//! | `log`        | the format of a chat's file                            |
//! | `store`      | reads and appends, within the limits of `shares`       |
//! | `change`     | what a user writes                                     |
//! | `operations` | what the actor asks; `transfer` moves chats in chunks  |

#![expect(clippy::missing_errors_doc, reason = "`Error` describes each failure")]

mod audience;
mod change;
mod chat;
mod folder;
mod log;
mod operations;
mod shares;
mod store;
#[cfg(test)]
mod tests;
mod transfer;

pub use change::{Base, Change, Messages, Saved};
pub use chat::{Chat, MessageId};
pub use folder::{Area, FileName, Folder, Memory, OWNER, Stat, hex_id};
pub use log::Head;
pub use shares::{Full, Share};
pub use store::Store;

/// The text of one chat: three times 5,000 usual turns. A merge
/// may double it.
pub const CHAT_BYTES_MAX: usize = 64 << 20;
/// The page scales pictures down, except those that its browser cannot decode.
pub const PICTURE_BYTES_MAX: usize = 16 << 20;

/// Why nothing was read or written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// There is no such chat, or none of its messages names that picture.
    #[error("This chat was not found.")]
    NotFound,
    /// The chat is not as expected.
    #[error("This chat was changed elsewhere.")]
    Changed,
    /// A limit is reached.
    #[error("{}", .0.message())]
    Full(Full),
    /// The system's error.
    #[error("A chat could not be read or saved: {0}")]
    Disk(String),
}

/// A result with this crate's error.
pub type Result<T> = std::result::Result<T, Error>;
