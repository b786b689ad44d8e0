//! Messages to the steward, which carries out changes of membership that take several steps.

use crate::limits::REASON_BYTES_MAX;
use crate::ports::store::Item;
use crate::roster::Offer;
use crate::{
    Class, Coalesce, Label, List, MemberFact, Name, NetworkId, NetworkView, NodeId, QueryId,
    TicketKey, Token, Wall,
};
use serde::{Deserialize, Serialize};

/// New tickets in one change. Each is a durable write, which takes a slow disk a tenth of a second,
/// and a command waits 15 s for the whole change.
pub const RENEWALS_MAX: usize = 24;
/// Revocations in one change, for the same reason.
pub const REVOCATIONS_MAX: usize = 64;
/// The two highest bits of the steward's queries. The control socket counts its own from one.
const QUERY_PREFIX: u64 = 1;

/// What a steward is built from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// The networks at the node's start, whose unfinished changes it reads at once.
    pub networks: Vec<NetworkId>,
}

/// A message to the steward.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From the control socket: carry this out.
    Change(QueryId, Box<Change>),
    /// From the observer: a network has changed.
    Network(Box<NetworkView>),
    /// From a roster: its answer to a query.
    Roster(QueryId, RosterAnswer),
    /// From the store: the unfinished changes of a network.
    Loaded(NetworkId, Vec<Item>),
    /// From the store: a write is durable.
    Committed(Token),
    /// From the store: a write failed.
    CommitFailed(Token),
}

/// New tickets for some members, and then the revocation of old ones. This is also the row that
/// the database holds until the change is complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The network.
    pub network: NetworkId,
    /// The members who get a new ticket.
    pub renewals: List<Renewal, RENEWALS_MAX>,
    /// The tickets that end afterwards.
    pub revocations: List<TicketKey, REVOCATIONS_MAX>,
}

/// A new ticket for one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    /// The member.
    pub node: NodeId,
    /// The ticket that it has now.
    pub held: Option<TicketKey>,
    /// The name in the new ticket.
    pub person: Name,
    /// When the ticket ends.
    pub expires: Option<Wall>,
    /// What it makes of the member.
    pub offer: Offer,
}

impl Renewal {
    /// A ticket that lasts as long as the member's present one.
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

/// How a change has ended.
pub type Answer = Result<Report, Error>;

/// A change that is in force.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// What became of each renewal, in their order.
    pub renewals: Vec<Renewed>,
    /// Whether a revocation is not on the disk yet. The steward keeps trying.
    pub is_unsaved: bool,
}

/// What became of one renewal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Renewed {
    /// The member has its new ticket.
    Taken,
    /// The member is away, or of a release that takes no new ticket. It can join with this text.
    Away(String),
    /// No ticket was made.
    Failed(Error),
}

/// Why a change, or one of its renewals, is not carried out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Error {
    /// Too many changes are underway, or the steward has no room.
    #[error("mesh-node is busy with other membership changes. Try again in a moment.")]
    Busy,
    /// The node has no roster for the network at this moment.
    #[error(
        "This computer is not in that network, or part of mesh-node is restarting. Try again in a \
         moment. `mesh-node status` lists the networks."
    )]
    NoNetwork,
    /// The steward has not answered in time, and may still finish.
    #[error(
        "mesh-node did not answer in time. If it saved the change, it will finish it \
         automatically. `mesh-node members` shows the result."
    )]
    Timeout,
    /// The disk takes no new ticket.
    #[error("The new invitation could not be saved. Check the disk and try again.")]
    NotWritten,
    /// The change has failed for this reason, but its row is still on the disk.
    #[error(
        "{} Writing to the disk also failed, so mesh-node may try again after a restart.", &**.0
    )]
    NotDeleted(Label<REASON_BYTES_MAX>),
    /// The roster has refused a step, for this reason.
    #[error("{}", &**.0)]
    Refused(Label<REASON_BYTES_MAX>),
}

/// What a roster answers the steward.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RosterAnswer {
    /// The text of a new ticket.
    Ticket(String),
    /// Done, durably.
    Done,
    /// In force, but not durable yet.
    Unsaved,
    /// Not now, for this reason. The same query may succeed in a moment.
    Later(Label<REASON_BYTES_MAX>),
    /// Not done.
    Failed(Error),
}

/// The steward's query with this number.
#[must_use]
pub const fn query(number: Token) -> QueryId {
    QueryId(QUERY_PREFIX << 62 | number.0 & (u64::MAX >> 2))
}

/// Whether the steward has asked a query. A roster answers all others to the control socket.
#[must_use]
pub const fn has_asked(query: QueryId) -> bool {
    query.0 >> 62 == QUERY_PREFIX
}

impl Input {
    /// Its delivery class.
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
