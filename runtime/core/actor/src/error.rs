//! Messaging errors and actor failures.

use messages::InvalidName;
use messages::app::Loss;
use messages::wire::actors::Rejection;
use serde::{Deserialize, Serialize};
use std::fmt;

/// An error from sending a message, awaiting a reply, or saving or loading a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The message was not delivered.
    #[error("no such actor runs on that node, or it is not shared with this network")]
    NoActor,
    /// The message was not delivered.
    #[error("the node is not connected, or has no actors in this network")]
    Unreachable,
    /// The message was not delivered.
    #[error("the actor's mailbox is full")]
    MailboxFull,
    /// The message was not delivered.
    #[error("too many messages are waiting to be sent")]
    Busy,
    /// The message was not handled, or a reply or saved value could not be decoded.
    #[error("the value was written with another version of its type")]
    Incompatible,
    /// The message may have been handled.
    #[error("the actor has ended or restarted")]
    ActorEnded,
    /// The message may have been handled.
    #[error("the connection to the actor's node was lost")]
    NodeLost,
    /// The message may have been handled, or may be handled later.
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
    /// No watch was registered.
    #[error("a child cannot watch groups or members: let its parent do that")]
    NotForChildren,
}

impl Error {
    /// Whether in-flight messages may have been handled.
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

/// The result of a step.
pub type Outcome = Result<(), Failure>;

/// An error that ends an incarnation. `?` converts any error into it. The message appears in the
/// log and the console.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure(pub(crate) String);

impl Failure {
    /// Creates a failure with the given message.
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
