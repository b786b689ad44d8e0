//! Messages to the steward, which carries out multi-step membership changes.

use crate::limits::REASON_BYTES_MAX;
use crate::ports::store::Item;
use crate::roster::Offer;
use crate::{
    Class, Coalesce, Label, List, MemberFact, Name, NetworkId, NetworkView, NodeId, QueryId,
    TicketKey, Token, Wall,
};
use serde::{Deserialize, Serialize};

/// The maximum number of new tickets per change. Each needs a durable write (100 ms on a slow
/// disk), and a command waits 15 s for the whole change.
pub const RENEWALS_MAX: usize = 24;
/// The maximum number of revocations per change, limited for the same reason.
pub const REVOCATIONS_MAX: usize = 64;
/// The top two bits of the steward's query ids. The control socket numbers its own from 1.
const QUERY_PREFIX: u64 = 1;

/// Startup parameters for the steward.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// The networks present at startup. Their unfinished changes are loaded immediately.
    pub networks: Vec<NetworkId>,
}

/// A message to the steward.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From the control socket: apply this change.
    Change(QueryId, Box<Change>),
    /// From the observer: a network has changed.
    Network(Box<NetworkView>),
    /// From a roster: the response to a query.
    Roster(QueryId, RosterAnswer),
    /// From the store: a network's unfinished changes.
    Loaded(NetworkId, Vec<Item>),
    /// From the store: a write is durable.
    Committed(Token),
    /// From the store: a write failed.
    CommitFailed(Token),
}

/// Issues new tickets to some members, then revokes old tickets. Stored as a database row until the
/// change completes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub network: NetworkId,
    /// The members who get a new ticket.
    pub renewals: List<Renewal, RENEWALS_MAX>,
    /// The tickets to revoke afterwards.
    pub revocations: List<TicketKey, REVOCATIONS_MAX>,
}

/// A new ticket for one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    pub node: NodeId,
    /// The member's current ticket.
    pub held: Option<TicketKey>,
    /// The name in the new ticket.
    pub person: Name,
    /// When the ticket expires.
    pub expires: Option<Wall>,
    /// The role to grant.
    pub offer: Offer,
}

impl Renewal {
    /// A renewal with the same expiry as the member's current ticket.
    #[must_use]
    pub fn of(member: &MemberFact, offer: Offer) -> Self {
        Self {
            node: member.node,
            held: member.basis.own,
            person: member.person.clone(),
            expires: member.expires,
            offer,
        }
    }
}

/// The outcome of a change.
pub type Answer = Result<Report, Error>;

/// The report for a change that has taken effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The outcome of each renewal, in order.
    pub renewals: Vec<Renewed>,
    /// Whether a revocation is not yet durable. The steward keeps retrying.
    pub is_unsaved: bool,
}

/// The outcome of one renewal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Renewed {
    /// The member received its new ticket.
    Taken,
    /// The member is offline or too old to accept a renewal. It can rejoin with this ticket text.
    Away(String),
    /// No ticket was issued.
    Failed(Error),
}

/// Why a change or one of its renewals failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Error {
    /// Too many changes are in progress, or the steward is at capacity.
    #[error("mesh-node is busy with other membership changes. Try again in a moment.")]
    Busy,
    /// The node currently has no roster for the network.
    #[error(
        "This computer is not in that network, or part of mesh-node is restarting. Try again in a \
         moment. `mesh-node status` lists the networks."
    )]
    NoNetwork,
    /// The steward did not respond in time, but may still finish.
    #[error(
        "mesh-node did not answer in time. If it saved the change, it will finish it \
         automatically. `mesh-node members` shows the result."
    )]
    Timeout,
    /// The new ticket could not be written to disk.
    #[error("The new invitation could not be saved. Check the disk and try again.")]
    NotWritten,
    /// The change failed for the given reason, and its row could not be deleted.
    #[error(
        "{} Writing to the disk also failed, so mesh-node may try again after a restart.", &**.0
    )]
    NotDeleted(Label<REASON_BYTES_MAX>),
    /// The roster rejected a step for the given reason.
    #[error("{}", &**.0)]
    Refused(Label<REASON_BYTES_MAX>),
}

/// A roster's response to the steward.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RosterAnswer {
    /// The text of a new ticket.
    Ticket(String),
    /// Applied and durable.
    Done,
    /// Applied, but not yet durable.
    Unsaved,
    /// A transient failure, with its reason. A retry may succeed.
    Later(Label<REASON_BYTES_MAX>),
    /// The query failed.
    Failed(Error),
}

/// Builds a steward query id from a sequence number.
#[must_use]
pub const fn query(number: Token) -> QueryId {
    QueryId(QUERY_PREFIX << 62 | number.0 & (u64::MAX >> 2))
}

/// Whether a query came from the steward. Rosters send all other responses to the control socket.
#[must_use]
pub const fn has_asked(query: QueryId) -> bool {
    query.0 >> 62 == QUERY_PREFIX
}

impl Input {
    #[must_use]
    pub const fn class(&self) -> Class {
        match self {
            Self::Network(view) => Class::Coalesce(Coalesce::Network(view.id)),
            Self::Change(..)
            | Self::Roster(..)
            | Self::Loaded(..)
            | Self::Committed(_)
            | Self::CommitFailed(_) => Class::Control,
        }
    }
}
