//! Transport connections between a split model's owner and its helpers.
//!
//! Both directions are flow-controlled. The transport delivers [`WINDOW`] frames per connection,
//! plus one for each `Read`. It acknowledges each written batch with `Sent`.

use crate::wire::stage::{FromHelper, ToHelper};
use crate::{Message, NodeId, Token, splitter, stage_host};
use serde::{Deserialize, Serialize};

/// Maximum unprocessed frames per connection: one mebibyte.
pub const WINDOW: usize = 16;
/// Maximum batches queued for writing. The connection to a slower peer is closed.
pub const UNSENT_MAX: usize = 16;

/// This node's end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum End {
    /// The splitter opened the connection and assigned its id.
    Owner,
    /// The stage host serves the connection, and the transport assigned its id.
    Helper,
}

/// One connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Link(pub End, pub Token);

/// A command from the splitter or the stage host. Ignored if the connection is unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Connect to a peer that has a session with this node. Frames may follow immediately.
    Connect(Token, NodeId),
    /// Send a batch of frames to the helper.
    ToHelper(Token, Vec<ToHelper>),
    /// Send a batch of frames to the owner.
    ToOwner(Token, Vec<FromHelper>),
    /// The actor has processed one frame.
    Read(Link),
    /// Close a connection. A helper's pending frames are flushed first, as they carry the reason.
    Close(Link),
    /// This end's actor has started: close the connections of its earlier incarnations.
    Reset(End),
}

/// An event on a connection whose peer sends frames of type `F`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event<F> {
    Frame(F),
    /// The oldest batch was written.
    Sent,
    /// The connection closed or could not be established, for this reason.
    Closed(String),
}

impl Link {
    /// The message that notifies the connection's actor of its closure.
    #[must_use]
    pub fn closed(self, why: &str) -> Message {
        let (Self(end, link), why) = (self, why.to_owned());
        match end {
            End::Owner => Message::Splitter(splitter::Input::Link(link, Event::Closed(why))),
            End::Helper => Message::StageHost(stage_host::Input::Link(link, Event::Closed(why))),
        }
    }

    /// The connection that a transport message refers to. If the message bounces, the actor has
    /// missed an event, so the connection must be closed.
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
