//! The transport's streams between the exchanges of two nodes.
//!
//! Both directions have flow control, so actors cannot crowd the transport's mailbox or the
//! exchange's. Each side may be [`WINDOW`] batches ahead, and confirms [`CONFIRMED`] at once.

use crate::wire::latest::actors::ActorFrame;
use crate::{LinkId, Message, NetworkId, NodeId, Token, exchange};
use serde::{Deserialize, Serialize};

/// Batches of one stream that may be unconfirmed, in each direction.
pub const WINDOW: usize = 8;
/// Batches that one confirmation stands for. One for each would double the steps of a round trip.
pub const CONFIRMED: usize = WINDOW / 2;
/// A batch ends with the frame that crosses this size: one window of a QUIC stream.
pub const BATCH_BYTES: usize = 64 * 1024;

/// This node's end of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stream {
    /// The session's network.
    pub network: NetworkId,
    /// The session's peer.
    pub peer: NodeId,
    /// Unique in a boot. The exchange picks it if it opens the stream, and else the transport.
    pub id: Token,
}

/// A command of the exchange. A `Write` for an unknown stream is answered by `Closed`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Open the stream on this link, in place of any other of the session. Frames may follow.
    Open(LinkId),
    /// The same for a peer that takes wide streams, whose window follows the path.
    OpenWide(LinkId),
    /// Write a batch.
    Write(Vec<ActorFrame>),
    /// The exchange takes [`CONFIRMED`] more batches.
    Read,
    /// Reset the stream.
    Close,
}

/// What happens to a stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// An admitted peer has opened it on this link. It replaces any other of the session. Its
    /// window begins closed, so a peer gains nothing by opening one stream after another.
    Accepted(LinkId),
    /// A batch has arrived.
    Frames(Vec<ActorFrame>),
    /// [`CONFIRMED`] batches are written.
    Written,
    /// It has ended, or was never opened.
    Closed,
}

impl Stream {
    /// The message that gives the transport a command for it.
    #[must_use]
    pub const fn command(self, command: Command) -> Message {
        Message::Transport(super::transport::Command::Actors(self, command))
    }

    /// The message that tells the exchange of an event.
    #[must_use]
    pub const fn event(self, event: Event) -> Message {
        Message::Exchange(exchange::Input::Stream(self, event))
    }

    /// The stream that an event is about. If an event comes back, the stream has a gap and ends.
    #[must_use]
    pub const fn of(message: &Message) -> Option<Self> {
        if let Message::Exchange(exchange::Input::Stream(stream, _)) = message {
            Some(*stream)
        } else {
            None
        }
    }
}
