//! The control socket: what the command line asks a running node.

use crate::bounded::{Label, List};
use crate::gossip_store::Shared;
use crate::limits::{NAME_BYTES_MAX, REASON_BYTES_MAX, RELAY_URL_BYTES_MAX, RELAYS_MAX};
use crate::observer::Snapshot;
use crate::wire::files::FileAnswer;
use crate::{NetworkId, NodeId, QueryId, TicketKey, Wall, steward};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// What the control socket may be told.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// The answer to a query that it passed on.
    Answer {
        /// Which.
        query: QueryId,
        /// The answer.
        answer: Box<Answer>,
    },
    /// From the transport: a connected peer asks what the control socket may be asked. It waits for
    /// [`Answer`](super::transport::Command::Answer).
    Asked {
        /// Names the answer.
        ask: u64,
        /// The peer, as its connection proves.
        peer: NodeId,
        /// The question.
        request: Bytes,
    },
    /// From the roster of a community's owner: it revoked a ticket of this name that it did not
    /// know, and so removed its holder.
    Removed(Label<NAME_BYTES_MAX>),
    /// From the steward: ask the relay of this community for a ticket, and join if it is a new one.
    Readmit(NetworkId),
    /// From the steward, for the log: it has ended a change that was interrupted, or that has left
    /// members without their new tickets. The user may not be waiting any more.
    Changed {
        /// The network.
        network: NetworkId,
        /// Whether it was interrupted.
        is_resumed: bool,
        /// The members who were to get a new ticket, and have not taken one.
        without_ticket: Vec<NodeId>,
        /// Why a ticket was not revoked.
        error: Option<steward::Error>,
    },
    /// From the library: measure this computer's speed, unless it is known.
    Measure,
}

/// An answer for a user.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Answer {
    /// The node as it is.
    Snapshot(Snapshot),
    /// A ticket's text.
    Ticket(String),
    /// The tickets that this node issued.
    Tickets(Vec<TicketRow>),
    /// What members share.
    Shared(Box<Shared>),
    /// Done, durably.
    Done,
    /// Not done.
    Refused(Label<REASON_BYTES_MAX>),
    /// A code is open, on the local network and at these relays.
    Offered(List<Label<RELAY_URL_BYTES_MAX>, RELAYS_MAX>),
    /// Not done: somebody else has changed the same. It is to be read again.
    Changed,
    /// A peer's answer to a question for it.
    Remote(Bytes),
    /// A peer's answer about the files of a model.
    File(FileAnswer),
    /// In force, but not durable yet: the write failed, and is tried again.
    Unsaved,
    /// From the lender: the rules in force.
    Rules(Box<Result<crate::lender::Status, super::lending_store::StoreError>>),
    /// From the library.
    Library(Box<crate::library::Answer>),
    /// From the downloader.
    Downloads(Box<crate::downloader::Answer>),
    /// From the splitter: a sentence for each name in `with`.
    Helpers(Vec<String>),
    /// From the steward.
    Steward(Box<steward::Answer>),
    /// From the splitter, without the loans.
    Group(Box<crate::group::Overview>),
    /// From the stage host.
    Loans(Vec<crate::group::Loan>),
}

/// One issued ticket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TicketRow {
    /// Its key: what `ticket revoke` takes.
    pub ticket: TicketKey,
    /// What it was called.
    pub name: Label<NAME_BYTES_MAX>,
    /// When it was made.
    pub issued: Wall,
    /// When the membership ends.
    pub expires: Option<Wall>,
    /// Whether it makes controllers.
    pub controls: bool,
    /// Whether it was withdrawn.
    pub revoked: bool,
}
