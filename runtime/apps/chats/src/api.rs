//! What the actor is asked, by its user and by the user's other computers, and what it replies.

use crate::NodeId;
use crate::group::{Ended, Shared};
use crate::record::Entry;
use crate::store::{Content, Digest, Part, Parts, Proof};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The id of a chat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChatId(pub u64);

/// Any large odd number keeps remainders away from other ids.
const REMAINDER_STEP: u64 = 0x9e37_79b9_7f4a_7c15;

impl ChatId {
    /// The chat for messages that were added to this one while it was deleted elsewhere.
    #[must_use]
    pub const fn remainder(self) -> Self {
        Self(self.0.wrapping_add(REMAINDER_STEP))
    }

    /// The chat whose remainder this would be.
    pub(crate) const fn original(self) -> Self {
        Self(self.0.wrapping_sub(REMAINDER_STEP))
    }
}

impl fmt::Display for ChatId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for ChatId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let is_id = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let number = u64::from_str_radix(text, 16).ok().filter(|_| is_id);
        number.map(Self).ok_or(Error::NotFound)
    }
}

/// A message to the actor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// From this computer's user. Other nodes are refused.
    User(Request),
    /// From another computer.
    Peer(Question),
}

/// What a user asks. The reply is [`Answer::Done`] unless another is named.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// [`Answer::Status`].
    Status,
    /// Make a code with which one other computer can link itself to this one: [`Answer::Code`].
    Code,
    /// Link this computer to the one that shows this code.
    Link(String),
    /// End the link with a computer, for all. With this computer's id, end all of its links.
    Unlink(NodeId),
    /// Whether every linked computer keeps a copy of every chat.
    Copies(bool),
    /// The chats after this id whose newest version is elsewhere: [`Answer::Rows`].
    List(Option<ChatId>),
    /// [`Answer::Location`].
    Locate(ChatId),
    /// Delete a chat on all computers.
    Delete(ChatId),
    /// Give a chat a title.
    Rename(ChatId, String),
    /// Put a chat into a folder.
    SetFolder(ChatId, String),
    /// Fetch a chat for reading, and leave it where it is: [`Answer::Started`].
    Open(ChatId),
    /// Move chats to this computer or a linked one: [`Answer::Started`].
    Move(Vec<ChatId>, NodeId),
    /// Move chats to this computer: [`Answer::Started`].
    Pull(Vec<ChatId>),
    /// How far that is: [`Answer::Progress`].
    Progress(Job),
    /// [`Answer::Names`].
    Names,
    /// Write the change that waits in the driver under this ticket. With an id it is a change of
    /// one of the user's own chats, which is refused if linked computers know it as deleted.
    Write(Option<ChatId>, u64),
    /// Which of these chats have files although they were deleted. Those are removed:
    /// [`Answer::Deleted`].
    Deleted(Vec<ChatId>),
    /// [`Answer::Unsaved`] while the disk has not taken an earlier change.
    IsSaved,
    /// Note whether another browser's chat is deleted. The id covers the browser too.
    SetForeignDeleted(ChatId, bool),
    /// Which of those chats are deleted: [`Answer::Deleted`].
    ForeignDeleted(Vec<ChatId>),
}

/// Names the work of a [`Request::Open`] or a [`Request::Move`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    pub(crate) node: NodeId,
    pub(crate) id: u64,
}

/// What computers ask each other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Question(pub(crate) Ask);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Ask {
    /// The only question that an unlinked computer may ask.
    Link {
        secret: String,
        group: Shared,
    },
    /// The sender has changes.
    Announce,
    /// The records that have changed since the cursor `after`. `latest` is the asker's own number.
    Sync {
        after: u64,
        latest: u64,
    },
    Read(ChatId, Part, u32),
    /// Move these chats here.
    Pull(Vec<ChatId>),
    Progress(u64),
    /// The record of a chat whose newest version is on this disk, and the parts that a computer
    /// with these leaves lacks.
    Delta(ChatId, Vec<Digest>),
    /// The record of a chat whose newest version is kept here, with what was found on the disk.
    ReadBack(ChatId),
}

/// What computers answer each other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Response(pub(crate) Tell);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Tell {
    Linked(Shared),
    Unlinked(Ended),
    Changes {
        group: Shared,
        tenures: crate::LinkTenures,
        records: Vec<(ChatId, Entry)>,
        cursor: u64,
        has_more: bool,
    },
    Bytes(Bytes),
    Delta(Entry, Parts, Content),
    Proof(Entry, Proof),
}

/// A reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The request was carried out.
    Done,
    /// The linked computers.
    Status(Status),
    /// It works once, for ten minutes.
    Code(String),
    /// Some chats, in the order of their ids. The list ends with an empty reply.
    Rows(Vec<Row>),
    /// Where a chat is.
    Location(Location),
    /// The work has begun.
    Started(Job),
    /// How far it is.
    Progress(Progress),
    /// For another computer.
    Peer(Response),
    /// The linked computers with their last names, also those that are in no network any more.
    Names(Vec<(NodeId, String)>),
    /// Chats that were deleted.
    Deleted(Vec<ChatId>),
    /// A restart would undo the latest changes.
    Unsaved,
}

/// A user's computers, as one of them sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// Changes whenever the list of chats or of computers may have.
    pub revision: u64,
    /// Whether each keeps a copy of every chat.
    pub copies: bool,
    /// The others.
    pub computers: Vec<(NodeId, Reach)>,
    /// Chats that this computer has yet to copy.
    pub missing: u32,
    /// Why the last chat could not be saved here.
    pub fault: Option<String>,
}

/// Whether chats can travel to a linked computer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Reach {
    /// They can.
    Online,
    /// It is not connected.
    Offline,
    /// `auto-gossip` is off on one of the two.
    Isolated,
    /// It knows of no link, as after it was restored from an older backup. Or this computer was
    /// restored, and its links are suspended.
    Unlinked,
}

/// A chat whose newest version is on another computer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    /// Its id.
    pub id: ChatId,
    /// Its title.
    pub title: String,
    /// Empty if it is in no folder.
    pub folder: String,
    /// When somebody last spoke, in microseconds since 1970.
    pub updated: u64,
    /// The chat from which it has branched off.
    pub branch_of: Option<ChatId>,
    /// Where it is kept.
    pub place: NodeId,
}

/// Where the newest version of a chat is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Location {
    /// On this disk, if anywhere.
    Here,
    /// On a linked computer.
    Elsewhere {
        /// The computer on which it began, if that is another one.
        origin: Option<NodeId>,
    },
    /// It was deleted, and its id is not used again.
    Deleted,
}

/// How far a job is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Chats that have arrived.
    pub arrived: u32,
    /// Chats that stay where they are.
    pub failed: u32,
    /// The reason for the first of those.
    pub error: Option<Error>,
    /// Whether the job has ended.
    pub has_ended: bool,
}

/// Why a request is refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[expect(missing_docs, reason = "the sentence of each variant describes it")]
pub enum Error {
    #[error("This chat was not found.")]
    NotFound,
    #[error("The computer that has this chat is offline.")]
    SourceOffline,
    #[error("That computer is offline.")]
    Offline,
    #[error("That computer is not linked to this one.")]
    NotLinked,
    #[error(
        "No other computer is linked and in your networks. `mesh-node conversations link` links \
         one."
    )]
    NoLinks,
    #[error(
        "Chats do not travel between the two computers, because auto-gossip is off on one of them."
    )]
    Isolated,
    #[error("That is not a code for linking. It has 16 letters and digits, in four groups.")]
    InvalidCode,
    #[error("This code is from this computer. Enter it on your other computer.")]
    OwnCode,
    #[error(
        "No connected computer matches this code. Check the code, and that both computers are \
         online in the same network."
    )]
    UnknownCode,
    #[error("This code is wrong, was already used, or has expired. Get a new one.")]
    WrongCode,
    #[error("At most {0} computers can be linked.")]
    TooManyComputers(usize),
    #[error("At most {0} chats can be moved at once.")]
    TooManyChats(usize),
    #[error("Too many chats are on their way. Try again in a moment.")]
    Busy,
    #[error("The chat was changing while it was being fetched. Try again.")]
    Changed,
    #[error("mesh-node is starting, or has just restarted. Try again in a moment.")]
    Restarting,
    #[error("Only this computer's user can do that.")]
    NotAllowed,
    #[error("{0}")]
    Disk(String),
    #[error("This chat was deleted.")]
    Deleted,
}
