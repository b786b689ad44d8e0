//! What the actor asks of the driver that has the chats' files.
//!
//! A user's write does not wait for the worker, and people restore files by hand. So an operation
//! that deletes a file names the content that it expects, and does nothing if the file has another.

pub use crate::clock::{Clock, Stamp};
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
pub const SCAN_MAX: usize = 64;
/// Ids of chats or messages in one request or reply.
pub const IDS_MAX: usize = 8_192;

/// A message's id, or the digest of a chat's current branch: its system prompt, its messages, and
/// the keys and lengths of its pictures.
pub type Digest = [u8; 16];

/// What a user can change without changing the chat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Label {
    /// A chosen title.
    pub title: Option<String>,
    /// Empty if it is in no folder.
    pub folder: String,
}

/// Identifies all that a chat holds, in all of its branches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Content {
    /// A checksum of its messages' ids, in any order.
    pub messages: u64,
    /// A checksum of its pictures' keys and lengths.
    pub pictures: u64,
    /// The sum of those lengths.
    pub picture_bytes: u64,
}

/// What was found when a chat was read back from the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proof {
    /// Its content.
    pub content: Content,
    /// The digest of its pictures' bytes.
    pub pictures: Digest,
}

/// A chat's file, without its messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// Of its current branch.
    pub digest: Digest,
    /// Of all its branches.
    pub content: Content,
    /// The number of messages in its current branch.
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
    /// Its latest values of [`Content::messages`], each with the number of turns that it had by
    /// then. They tell a file that has grown from one that was restored or damaged.
    pub history: Vec<(u64, u32)>,
    /// Each writer's first message.
    pub first: Clock,
    /// Each writer's last message.
    pub last: Clock,
}

/// One of a chat's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Part {
    /// The picture with this key.
    Picture(u64),
    /// The messages that one computer lacks. The number names the offer.
    Delta(u64),
}

/// Files of a chat, each with its length.
pub type Parts = Vec<(Part, u32)>;

/// How a chat that has arrived is saved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Install {
    /// Whether it was made from the version here, whatever the clocks say.
    pub is_successor: bool,
    /// Whether it is only a spare copy, which must leave room for new chats.
    pub is_spare: bool,
    /// As in [`Summary`].
    pub label: Label,
    /// As in [`Summary`].
    pub origin: Option<NodeId>,
    /// As in [`Summary`].
    pub branch_of: Option<ChatId>,
}

/// Which messages of a chat its user has deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deleted {
    /// Those that this clock covers. A migrated tombstone has none.
    pub clock: Option<Clock>,
    /// Without a clock or a stamp: so many turns of the current branch,
    pub turns: u32,
    /// and all that the file had at this value of [`Content::messages`], or else all branches.
    pub known: Option<u64>,
}

/// An operation on the chats of the node's own user. Only `Apply` touches those of other browsers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Write the change that waits under this ticket: [`Done::Written`].
    Apply(u64, Stamp),
    /// Summarize up to [`SCAN_MAX`] chats after this id: [`Done::Scanned`].
    Scan(Option<ChatId>),
    /// List the chats whose files have changed since the last time: [`Done::Changed`].
    Changes,
    /// Summarize one: [`Done::File`].
    Inspect(ChatId),
    /// List the last message of each branch: [`Done::Leaves`].
    Leaves(ChatId),
    /// Read a chat with this digest back, and all of its pictures: [`Done::Proof`].
    ReadBack(ChatId, Digest),
    /// Prepare a chat with this digest for a computer that has these leaves: [`Done::Offer`].
    Offer(ChatId, Digest, Vec<Digest>),
    /// Read a part from this offset on: [`Done::Bytes`].
    Read(ChatId, Part, u32),
    /// Prepare for a chat with these parts, which is saved if there is an [`Install`].
    /// [`Done::Parts`] has those that are not here yet.
    Begin(ChatId, Parts, Option<Install>),
    /// Append to a part that is arriving, which has this length so far: [`Done::Written`].
    Write(Part, u32, Bytes),
    /// Check that what has arrived has this digest. It is then merged into the chat here
    /// ([`Done::Merged`]), or kept for reading ([`Done::File`]).
    Finish(ChatId, Digest),
    /// Give a chat this label: [`Done::File`].
    Relabel(ChatId, Label),
    /// Delete a chat with this content, and move the messages that its user has not deleted to
    /// [`ChatId::remainder`]: [`Done::File`].
    Prune(ChatId, Content, Deleted),
    /// Delete a copy with this content: [`Done::File`].
    Release(ChatId, Content),
    /// Delete all files of a chat: [`Done::File`].
    Remove(ChatId),
    /// The same, unless its text can be read.
    Sweep(ChatId),
}

/// The result of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Done {
    /// Chats in the order of their ids, and the id after which the next scan begins. A chat without
    /// a summary has only pictures, or an unreadable text.
    Scanned(Vec<(ChatId, Option<Summary>)>, Option<ChatId>),
    /// Up to [`IDS_MAX`] chats. The others follow next time.
    Changed(Vec<ChatId>),
    /// The file as it is now.
    File(Option<Summary>),
    /// The same, and whether its current branch includes the one that has arrived.
    Merged(Summary, bool),
    /// The newest [`IDS_MAX`].
    Leaves(Vec<Digest>),
    /// The chat is on the disk.
    Proof(Proof),
    /// The parts to fetch, and all that the chat holds.
    Offer(Parts, Content),
    /// Parts of a chat.
    Parts(Parts),
    /// Up to [`CHUNK_BYTES`].
    Bytes(Bytes),
    /// The operation is done.
    Written,
}

/// Why an operation has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fault {
    /// A file is not as expected.
    Changed,
    /// There is no room for more chats. A sentence says why.
    Full(String),
    /// A sentence about this chat's files.
    Disk(String),
}
