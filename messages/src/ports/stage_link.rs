//! The transport's connections between the owner of a split model and its helpers.
//!
//! Both directions have flow control. The transport delivers [`WINDOW`] frames of a connection, and
//! one more for each `Read`. It confirms each batch of frames that it has written with `Sent`.

use crate::wire::stage::{FromHelper, ToHelper};
use crate::{Message, NodeId, Token, splitter, stage_host};
use serde::{Deserialize, Serialize};

/// Frames of one connection that an actor may hold: a mebibyte.
pub const WINDOW: usize = 16;
/// Batches that may wait to be written. A peer that lets more pile up loses its connection.
pub const UNSENT_MAX: usize = 16;

/// This node's end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum End {
    /// The splitter has opened it, and has named it.
    Owner,
    /// The stage host serves it, and the transport has named it.
    Helper,
}

/// One connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Link(pub End, pub Token);

/// A command of the splitter or the stage host. One for an unknown connection has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Connect to a peer that has a session with this node. Frames may follow at once.
    Connect(Token, NodeId),
    /// Write a batch of frames.
    ToHelper(Token, Vec<ToHelper>),
    /// The same at the other end.
    ToOwner(Token, Vec<FromHelper>),
    /// The actor is done with one frame.
    Read(Link),
    /// End a connection. A helper's last frames are written first, because they give the reason.
    Close(Link),
    /// The actor of this end has started: end the connections of its earlier incarnations.
    Reset(End),
}

/// What happens to a connection whose peer sends frames of the type `F`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event<F> {
    /// A frame has arrived.
    Frame(F),
    /// The oldest batch is written.
    Sent,
    /// The connection has ended or was never made, for this reason.
    Closed(String),
}

impl Link {
    /// The message that tells its actor that it has ended.
    #[must_use]
    pub fn closed(self, why: &str) -> Message {
        let (Self(end, link), why) = (self, why.to_owned());
        match end {
            End::Owner => Message::Splitter(splitter::Input::Link(link, Event::Closed(why))),
            End::Helper => Message::StageHost(stage_host::Input::Link(link, Event::Closed(why))),
        }
    }

    /// The connection that a message of the transport is about. If that message comes back, its
    /// actor has missed an event, so the connection must end.
    #[must_use]
    pub const fn of(message: &Message) -> Option<Self> {
        if let Message::Splitter(splitter::Input::Link(link, _)) = message {
            Some(Self(End::Owner, *link))
        } else if let Message::StageHost(
            stage_host::Input::Link(link, _) | stage_host::Input::Accepted { link, .. },
        ) = message
        {
            Some(Self(End::Helper, *link))
        } else {
            None
        }
    }
}

impl Command {
    /// The connection that it is about.
    #[must_use]
    pub const fn link(&self) -> Option<Link> {
        match self {
            Self::Connect(link, _) | Self::ToHelper(link, _) => Some(Link(End::Owner, *link)),
            Self::ToOwner(link, _) => Some(Link(End::Helper, *link)),
            Self::Read(link) | Self::Close(link) => Some(*link),
            Self::Reset(_) => None,
        }
    }
}

impl From<Command> for Message {
    fn from(command: Command) -> Self {
        Self::Transport(super::transport::Command::Stage(command))
    }
}
