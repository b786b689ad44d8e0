//! Transport streams that connect the exchanges of two nodes.
//!
//! Both directions have flow control, so actors cannot crowd the transport's mailbox or the
//! exchange's. Each side may be [`WINDOW`] batches ahead, and confirms [`CONFIRMED`] at once.

use crate::wire::actors::ActorFrame;
use crate::{LinkId, Message, NetworkId, NodeId, Token, exchange};
use serde::{Deserialize, Serialize};

/// Maximum unacknowledged batches per stream, in each direction.
pub const WINDOW: usize = 8;
/// Batches per acknowledgement. Acknowledging each one would double the steps per round trip.
pub const CONFIRMED: usize = WINDOW / 2;
/// A batch ends at the first frame that crosses this size, which is one QUIC stream window.
pub const BATCH_BYTES: usize = 64 * 1024;

/// This node's end of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stream {
    /// The session's network.
    pub network: NetworkId,
    /// The session's peer.
    pub peer: NodeId,
    /// Unique within a boot. Assigned by the exchange for outbound streams, else by the transport.
    pub id: Token,
}

/// A command from the exchange. A `Write` to an unknown stream is answered by `Closed`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Open the stream on this link, replacing the session's current one. Frames may follow.
    Open(LinkId),
    Write(Vec<ActorFrame>),
    /// The exchange is ready for [`CONFIRMED`] more batches.
    Read,
    /// Reset the stream.
    Close,
}

/// A stream event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// An admitted peer opened the stream on this link, replacing the session's current one. The
    /// window starts closed, so a peer gains nothing by reopening streams.
    Accepted(LinkId),
    /// A batch has arrived.
    Frames(Vec<ActorFrame>),
    /// [`CONFIRMED`] batches were written.
    Written,
    /// The stream has closed, or was never opened.
    Closed,
}

impl Stream {
    /// Wraps a command for this stream in a message to the transport.
    #[must_use]
    pub const fn command(self, command: Command) -> Message {
        Message::Transport(super::transport::Command::Actors(self, command))
    }

    /// Wraps an event of this stream in a message to the exchange.
    #[must_use]
    pub const fn event(self, event: Event) -> Message {
        Message::Exchange(exchange::Input::Stream(self, event))
    }

    /// The stream that an event belongs to. A bounced event leaves a gap, so the stream is closed.
    #[must_use]
    pub const fn of(message: &Message) -> Option<Self> {
        if let Message::Exchange(exchange::Input::Stream(stream, _)) = message {
            Some(*stream)
        } else {
            None
        }
    }
}
