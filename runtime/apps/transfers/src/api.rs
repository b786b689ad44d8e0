//! What the actor is asked, by its user and by other members, and what it replies.

use actor::NodeId;
use actor::files::Key;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

/// Names a transfer on one computer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TransferId(pub u32);

impl fmt::Display for TransferId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

impl FromStr for TransferId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        u32::from_str_radix(text.trim(), 16).map(Self)
    }
}

/// A message to the actor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// From this computer's user. Other nodes are refused.
    User(Request),
    /// From a sender, again and again: the reply is the [`Answer::State`] at the receiver.
    Offer {
        /// Names the file.
        key: Key,
        /// Its name.
        name: String,
        /// Its length.
        bytes: u64,
    },
    /// From a receiver that is about to copy. The reply is [`Answer::Done`] once the file is
    /// shared, or the state in which the transfer has ended.
    Resume(Key),
    /// From either side: the transfer has ended there.
    Ended(Key),
}

/// What a user asks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Offer the file at this whole path to a member. The reply is [`Answer::Started`].
    Send(String, NodeId),
    /// Take an offered file.
    Accept(TransferId),
    /// Decline an offer, or stop a transfer in either direction.
    Cancel(TransferId),
    /// The reply is [`Answer::List`].
    List,
    /// Whether a computer can be offered a file right now: [`Answer::Done`], or an error.
    Reach(NodeId),
}

/// A reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The request was carried out, durably.
    Done,
    /// The offer is saved, and is repeated until the other side decides.
    Started(TransferId),
    /// All transfers, the newest first.
    List(Vec<Row>),
    /// The state at the other side, and the bytes that have arrived.
    State(State, u64),
}

/// How far a transfer is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    /// The receiver has not decided.
    Offered,
    /// The file is on its way.
    Accepted,
    /// The file is whole, and is getting its name.
    Copied,
    /// It has arrived.
    Done,
    /// The receiver does not want it.
    Declined,
    /// One side has stopped it.
    Cancelled,
    /// It cannot continue, for this reason.
    Failed(String),
}

impl State {
    /// Whether it stays like this.
    #[must_use]
    pub const fn has_ended(&self) -> bool {
        !matches!(self, Self::Offered | Self::Accepted | Self::Copied)
    }
}

/// A transfer as users see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    /// Its id.
    pub id: TransferId,
    /// The other computer.
    pub peer: NodeId,
    /// Whether this computer receives.
    pub is_incoming: bool,
    /// The file's name, made safe.
    pub name: String,
    /// Its length.
    pub bytes: u64,
    /// The bytes that have arrived.
    pub done: u64,
    /// How far it is.
    pub state: State,
    /// Why it is not making progress, if it is not.
    pub obstacle: Option<String>,
    /// Where a received file is.
    pub path: Option<String>,
    /// When it was offered, in seconds since 1970.
    pub since: u64,
}

/// Why a request is refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[expect(missing_docs, reason = "the sentence of each variant describes it")]
pub enum Error {
    #[error("No file transfer has this id. The sender may have withdrawn it, or gone offline.")]
    NotFound,
    #[error("This transfer has already ended.")]
    Ended,
    #[error("This computer is the sender. Only the receiver can accept a file.")]
    NotIncoming,
    #[error("That computer is not a member of any of this computer's networks.")]
    NotMember,
    #[error("That computer cannot receive files. Update mesh-node there.")]
    Unreachable,
    #[error("{0} files are already on their way. Wait for some to arrive, or cancel them.")]
    TooMany(usize),
    #[error("The other computer has too many unanswered or recently declined offers.")]
    TooManyOffers,
    #[error("Only this computer's user can do that.")]
    NotAllowed,
    #[error("A part of mesh-node is restarting. Try again in a moment.")]
    Restarting,
    #[error("The sender's file was moved, or its disk is not connected.")]
    Missing,
    #[error(transparent)]
    File(#[from] actor::files::Error),
}
