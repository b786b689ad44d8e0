//! The control socket, through which the CLI talks to a running node.

use crate::bounded::{Label, List};
use crate::gossip_store::Shared;
use crate::limits::{NAME_BYTES_MAX, REASON_BYTES_MAX, RELAY_URL_BYTES_MAX, RELAYS_MAX};
use crate::observer::Snapshot;
use crate::wire::files::FileAnswer;
use crate::{NetworkId, NodeId, QueryId, TicketKey, Wall, steward};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A message to the control socket's driver.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// The response to a query that the driver forwarded.
    Answer { query: QueryId, answer: Box<Answer> },
    /// From the transport: a control request from a connected peer, which waits for an
    /// [`Answer`](super::transport::Command::Answer).
    Asked {
        ask: u64,
        /// The peer, authenticated by its connection.
        peer: NodeId,
        /// The encoded request.
        request: Bytes,
    },
    /// From a community owner's roster: it revoked an unknown ticket with this name, removing the
    /// holder.
    Removed(Label<NAME_BYTES_MAX>),
    /// From the steward: request a ticket from this community's relay, and join if it is new.
    Readmit(NetworkId),
    /// From the steward, for the log: it finished a change that was interrupted or that left
    /// members without new tickets. The user may have stopped waiting.
    Changed {
        network: NetworkId,
        /// Whether the change was interrupted.
        is_resumed: bool,
        /// Members that have not accepted their replacement tickets.
        without_ticket: Vec<NodeId>,
        /// Why a ticket was not revoked.
        error: Option<steward::Error>,
    },
    /// From the library: measure this computer's speed, unless it is known.
    Measure,
}

/// A response to a user request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Answer {
    /// The node's current state.
    Snapshot(Snapshot),
    /// An encoded ticket.
    Ticket(String),
    Tickets(Vec<TicketRow>),
    /// The shared records and settings.
    Shared(Box<Shared>),
    /// The change is applied and durable.
    Done,
    Refused(Label<REASON_BYTES_MAX>),
    /// The code is active on the local network and at these relays.
    Offered(List<Label<RELAY_URL_BYTES_MAX>, RELAYS_MAX>),
    /// Rejected because of a concurrent change. Read again and retry.
    Changed,
    /// A peer's response to a remote request.
    Remote(Bytes),
    /// A peer's response to a model file request.
    File(FileAnswer),
    /// Applied but not yet durable: the write failed and will be retried.
    Unsaved,
    /// From the lender: the current rules.
    Rules(Box<Result<crate::lender::Status, super::lending_store::StoreError>>),
    /// From the library.
    Library(Box<crate::library::Answer>),
    /// From the downloader.
    Downloads(Box<crate::downloader::Answer>),
    /// From the splitter: one sentence per name in `with`.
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
    /// The ticket's key, as accepted by `ticket revoke`.
    pub ticket: TicketKey,
    pub name: Label<NAME_BYTES_MAX>,
    pub issued: Wall,
    /// When the membership expires.
    pub expires: Option<Wall>,
    /// Whether its holders become controllers.
    pub controls: bool,
    /// Whether it admits no new computers, because its week is over.
    pub closed: bool,
    /// The only computer that may use it, if it is a replacement.
    pub holder: Option<crate::Holder>,
    /// The guest's ticket that ends with it, if it is a successor.
    pub origin: Option<TicketKey>,
    pub revoked: bool,
}
