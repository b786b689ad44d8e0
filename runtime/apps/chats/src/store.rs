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

/// The last versions that a file had before its user wrote to it, each with the number of its
/// messages that are still unchanged. This tells an edit from a file that was restored or damaged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ancestors(Vec<(Digest, u32)>);

impl Ancestors {
    /// Writes that the actor may miss in a row. After more, it compares the copies' contents.
    const MAX: usize = 8;

    /// Records a write that keeps the first `kept` messages of the version with this digest.
    pub fn push(&mut self, digest: Digest, kept: usize) {
        let kept = u32::try_from(kept).unwrap_or(u32::MAX);
        self.0.push((digest, kept));
        self.0.drain(..self.0.len().saturating_sub(Self::MAX));
        self.0.iter_mut().for_each(|it| it.1 = it.1.min(kept));
    }

    /// Forgets a version that the file has again. Otherwise later damage would pass for an edit.
    pub fn forget(&mut self, digest: Digest) {
        self.0.retain(|it| it.0 != digest);
    }

    pub(crate) fn kept_of_last(&self) -> Option<u32> {
        self.0.last().map(|it| it.1)
    }

    /// Whether there are none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn kept_of(&self, digest: Digest) -> Option<u32> {
        self.0.iter().rfind(|it| it.0 == digest).map(|it| it.1)
    }
}

/// A number that changes when a chat is added to these or taken from them.
pub fn checksum(ids: impl IntoIterator<Item = ChatId>) -> u64 {
    ids.into_iter()
        .fold(0, |sum, id| sum ^ crate::plan::derived(id, 0).0)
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
    /// The versions that its user has made it from.
    pub ancestors: Ancestors,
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
    /// Whether that file is no known ancestor, and must stay unless the new one has all of it.
    pub compares: bool,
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
    /// The [`checksum`] of all chats that have a file: [`Done::Checksum`].
    Checksum,
    /// Summarize one: [`Done::File`].
    Inspect(ChatId),
    /// Read one back, and list its parts if it has this digest: [`Done::Parts`].
    Parts(ChatId, Digest),
    /// Read a part from this offset on: [`Done::Bytes`].
    Read(ChatId, Part, u32),
    /// Prepare for a chat with these parts. [`Done::Parts`] has those that are not here yet.
    Begin(ChatId, Parts),
    /// Append to a part that is arriving, which has this length so far.
    Write(ChatId, Part, u32, Bytes),
    /// Check that these parts have arrived and have this digest, and let the page read them. With
    /// an [`Install`] the chat is saved durably too. The reply is [`Done::File`].
    Finish(ChatId, Digest, Parts, Option<Install>),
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
    /// Delete what is left of a deleted chat: what has arrived of it, pictures without their text,
    /// and a damaged file. The reply is [`Done::File`].
    Sweep(ChatId),
}

/// The result of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Done {
    /// Chats in the order of their ids, the id after which the next scan begins, and up to
    /// [`SCAN_MAX`] chats of which only remains are there.
    Scanned(Vec<(ChatId, Summary)>, Option<ChatId>, Vec<ChatId>),
    /// See [`checksum`].
    Checksum(u64),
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
    /// The file has all that has arrived, and more.
    Ahead,
    /// The file and what has arrived each have something that the other lacks.
    Diverged,
    /// A sentence about the disk, or about the limits on saved chats.
    Disk(String),
}
