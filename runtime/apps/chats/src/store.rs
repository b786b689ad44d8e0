//! What the actor asks of the driver that has the chats' files.
//!
//! The page writes the same files. So each operation that replaces or deletes one names the digest
//! that it expects, and does nothing if the file has another.

use crate::{ChatId, NodeId};
use actor::{Driver, Name};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The driver's name.
pub const STORE: Name<Store> = Name::new("chats.driver");

/// The driver's type.
pub type Store = Driver<Operation, Result<Done, Fault>>;

/// Bytes that are read, sent and written at a time. They fit into a message.
pub const CHUNK_BYTES: usize = 192 << 10;
/// Summaries in one reply. With the longest titles they fit into a message.
pub const SCAN_MAX: usize = 128;

/// Of a chat's system prompt, its messages, and the keys and lengths of its pictures.
pub type Digest = [u8; 16];

/// What a user can change without changing the chat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Label {
    /// A chosen title.
    pub title: Option<String>,
    /// Empty if it is in no folder.
    pub folder: String,
}

/// A chat's file, without its messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// Of its content.
    pub digest: Digest,
    /// The number of its messages.
    pub turns: u32,
    /// The beginning of its first question.
    pub title: String,
    /// When somebody last spoke, in microseconds since 1970.
    pub updated: u64,
    /// Its chosen title and its folder.
    pub label: Label,
    /// The computer on which it began, if that is another one.
    pub origin: Option<NodeId>,
    /// The chat from which it has branched off.
    pub branch_of: Option<ChatId>,
}

/// One of a chat's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Part {
    /// Its messages.
    Text,
    /// The picture with this key.
    Picture(u64),
}

/// Files of a chat, each with its length.
pub type Parts = Vec<(Part, u32)>;

/// How a chat that has arrived is saved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Install {
    /// The digest of the file that it replaces. Without one there must be no file.
    pub replaces: Option<Digest>,
    /// As in [`Summary`].
    pub label: Label,
    /// As in [`Summary`].
    pub origin: Option<NodeId>,
    /// As in [`Summary`].
    pub branch_of: Option<ChatId>,
}

/// An operation on the chats of the node's own user. It never touches those of other browsers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Summarize the next [`SCAN_MAX`] chats after this id: [`Done::Scanned`].
    Scan(Option<ChatId>),
    /// Summarize one: [`Done::File`].
    Inspect(ChatId),
    /// List the parts of one that has this digest: [`Done::Parts`].
    Parts(ChatId, Digest),
    /// Read a part from this offset on: [`Done::Bytes`].
    Read(ChatId, Part, u32),
    /// Prepare for a chat with these parts. [`Done::Parts`] has those that are not here yet.
    Begin(ChatId, Parts),
    /// Append to a part that is arriving, which has this length so far.
    Write(ChatId, Part, u32, Bytes),
    /// Check what has arrived against this digest, and let the page read it. With an [`Install`] it
    /// is saved durably too. The reply is [`Done::File`].
    Finish(ChatId, Digest, Option<Install>),
    /// Give a chat this label: [`Done::File`].
    Relabel(ChatId, Label),
    /// Copy a chat to a new id, without its first `skip` messages. [`Done::File`] is about the
    /// copy.
    Fork {
        /// The chat.
        from: ChatId,
        /// Its digest.
        digest: Digest,
        /// An id without a file.
        to: ChatId,
        /// With none, the copy is marked as a branch.
        skip: u32,
    },
    /// Delete a chat, if it has this digest or none is given, and what has arrived of it. The reply
    /// is [`Done::File`].
    Remove(ChatId, Option<Digest>),
    /// Delete only what has arrived of a chat. The reply is [`Done::File`].
    Close(ChatId),
}

/// The result of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Done {
    /// Chats in the order of their ids, and the id after which the next scan begins.
    Scanned(Vec<(ChatId, Summary)>, Option<ChatId>),
    /// The file as it is now.
    File(Option<Summary>),
    /// Parts of a chat.
    Parts(Parts),
    /// Up to [`CHUNK_BYTES`].
    Bytes(Bytes),
    /// The bytes are written.
    Written,
}

/// Why an operation has done nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fault {
    /// A file is not as expected.
    Changed,
    /// A sentence about the disk, or about the limits on saved chats.
    Disk(String),
}
