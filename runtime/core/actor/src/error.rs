//! Why a message is not handled, and why an actor fails.

use messages::InvalidName;
use messages::app::Loss;
use messages::wire::latest::actors::Rejection;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Why a message was not handled or got no reply, or why a value was not saved or loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Not delivered.
    #[error("no such actor runs on that node, or it is not shared with this network")]
    NoActor,
    /// Not delivered.
    #[error("the node is not connected, or has no actors in this network")]
    Unreachable,
    /// Not delivered.
    #[error("the actor's mailbox is full")]
    MailboxFull,
    /// Not delivered.
    #[error("too many messages are waiting to be sent")]
    Busy,
    /// The message was not handled, or its reply or a saved value cannot be read.
    #[error("the value was written with another version of its type")]
    Incompatible,
    /// The message may have been handled.
    #[error("the actor has ended or restarted")]
    ActorEnded,
    /// The message may have been handled.
    #[error("the connection to the actor's node was lost")]
    NodeLost,
    /// The message may have been handled, or may still be.
    #[error("no reply came in time")]
    Timeout,
    /// Nothing was sent or saved.
    #[error("the value takes more than 256 KiB, or is nested more than 128 levels deep")]
    TooLarge,
    /// Nothing was sent or saved.
    #[error("postcard cannot encode the value: avoid serde's `flatten` and `skip_serializing_if`")]
    Unencodable,
    /// Nothing was started.
    #[error("too many asks, chats, timers, watches or children are open")]
    TooMany,
    /// Nothing was saved.
    #[error("a key has 1 to 128 bytes")]
    InvalidKey,
    /// Nothing was saved.
    #[error("the actor has saved 64 MiB, which is its limit")]
    StorageFull,
    /// Nothing was spawned.
    #[error("{}", InvalidName)]
    InvalidName,
    /// Nothing was spawned.
    #[error("the actor has a child with this key: wait for `Event::ChildEnded`")]
    KeyTaken,
    /// Nothing was spawned.
    #[error("the child's type is not registered: add `.child::<TYPE>()` to the registration")]
    NotRegistered,
    /// Nothing is watched.
    #[error("a child cannot watch groups or members: let its parent do that")]
    NotForChildren,
}

impl Error {
    /// Whether messages that were on their way may have been handled.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_loss(self) -> bool {
        matches!(self, Self::ActorEnded | Self::NodeLost)
    }
}

impl From<Loss> for Error {
    fn from(loss: Loss) -> Self {
        match loss {
            Loss::Rejected(why) | Loss::TellRejected(why) => why.into(),
            Loss::Absent => Self::NoActor,
            Loss::Ended => Self::ActorEnded,
            Loss::NodeLost => Self::NodeLost,
        }
    }
}

impl From<Rejection> for Error {
    fn from(why: Rejection) -> Self {
        match why {
            Rejection::NoActor => Self::NoActor,
            Rejection::MailboxFull => Self::MailboxFull,
            Rejection::Incompatible => Self::Incompatible,
            Rejection::Unreachable => Self::Unreachable,
            Rejection::Busy => Self::Busy,
        }
    }
}

/// How a step ends.
pub type Outcome = Result<(), Failure>;

/// Ends an incarnation. `?` makes one of any error. Its text goes to the log and the console.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure(pub(crate) String);

impl Failure {
    /// A failure with this text.
    pub fn new(why: impl fmt::Display) -> Self {
        Self(why.to_string())
    }
}

impl<E: std::error::Error> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::new(error)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
