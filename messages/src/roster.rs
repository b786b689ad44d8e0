//! Messages to the roster of a network.

use crate::bounded::{Label, List};
use crate::limits::{ADDRS_MAX, INTRODUCTIONS_MAX, NAME_BYTES_MAX, RELAYS_MAX};
use crate::peer_session::Ended;
use crate::ports::store::Item;
use crate::ports::transport::DialError;
use crate::router::Wish;
use crate::wire::latest::{AUTHORS_MAX, Introduction, Load, ROOM_MAX};
use crate::{
    Accepting, Attempt, Class, Coalesce, Credential, DeviceId, LinkId, ModelId, Name,
    Neighbourhood, NetworkId, NodeId, NostrKey, QueryId, Relay, SignedRecord, TicketKey, Token,
    Wall,
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// What a roster is built from.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Seed {
    /// The network.
    pub network: NetworkId,
    /// This node.
    pub me: NodeId,
    /// The number of this node's boot.
    pub boot: u64,
    /// The key that signs grants and revocations: the network's own, or its owner's node id.
    pub owner: NodeId,
    /// The owner's label for the network.
    pub label: Label<NAME_BYTES_MAX>,
    /// What its users call it: the name of a community, which is no part of the network's id.
    pub name: Label<NAME_BYTES_MAX>,
    /// The proof of this node's membership.
    pub credential: Credential,
    /// Whom to dial first, from the ticket or the configuration.
    pub contacts: Vec<Contact>,
    /// The relays for members that cannot reach each other directly: on the owner's node those that
    /// the owner chose, on others those of the ticket.
    pub relays: List<Relay, RELAYS_MAX>,
    /// The low and the high watermark of its sessions.
    pub neighbourhood: Neighbourhood,
    /// The key by which others call this node through relays of Nostr.
    pub nostr: Option<NostrKey>,
    /// Whether this node, the network's owner, revokes tickets that it did not issue as far as it
    /// knows. Its folder may have been restored from an older copy.
    pub revokes_unknown: bool,
    /// What this computer is called. The roster of one without a name reports no names at all.
    pub computer: Name,
    /// Whether this node has application actors in the network.
    pub has_actors: bool,
}

/// A node and where it may be reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contact {
    /// The node.
    pub node: NodeId,
    /// The addresses.
    pub addrs: List<SocketAddr, ADDRS_MAX>,
}

/// A message to a roster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// From the store: what is durable.
    Loaded(Vec<Item>),
    /// From the store: a write is durable.
    Committed(Token),
    /// From the store: a write failed; nothing that depends on it may be sent.
    CommitFailed(Token),
    /// From the transport: where this node listens.
    Bound(List<SocketAddr, ADDRS_MAX>),
    /// From the transport: a relay is connected, after none was.
    Relayed,
    /// From the transport: a connection carries this network.
    LinkUp {
        /// Who, as TLS proved.
        peer: NodeId,
        /// The connection.
        link: LinkId,
        /// Whether this side dialled.
        dialled: bool,
    },
    /// From the transport: a dial failed.
    DialFailed {
        /// Who was dialled.
        peer: NodeId,
        /// Why not.
        why: DialError,
    },
    /// From a session: it asks whether this peer is a member.
    Judge {
        /// Who, as TLS proved.
        peer: NodeId,
        /// The credential that it shows.
        credential: Box<Credential>,
    },
    /// From a session: both sides have admitted each other.
    Active {
        /// The peer.
        peer: NodeId,
    },
    /// From a session: it ended.
    Ended {
        /// The peer.
        peer: NodeId,
        /// Why.
        why: Ended,
    },
    /// From a session: its peer knows of another node with this one's identity.
    Duplicate {
        /// The peer.
        peer: NodeId,
    },
    /// From a session that was told to end: it is in use.
    InUse {
        /// The peer.
        peer: NodeId,
    },
    /// From the router: a request asks for a model that no connected provider can serve now.
    Wanted {
        /// The model.
        model: ModelId,
        /// Whether neighbours serve it, and have no room.
        is_served: bool,
        /// Members that a full provider named: they have room.
        named: List<NodeId, ROOM_MAX>,
        /// Which computer the client wants.
        wish: Option<Wish>,
        /// Who may see the request.
        audience: crate::Audience,
    },
    /// From a session: the peer names members. From the relay signaler: a caller names itself.
    Introduced {
        /// Who named them.
        from: NodeId,
        /// The members.
        entries: List<Introduction, INTRODUCTIONS_MAX>,
    },
    /// From a session: the peer passes on a revocation.
    Revoked {
        /// Who passed it on.
        from: NodeId,
        /// The signed revocation.
        record: Box<SignedRecord>,
    },
    /// From a session: the peer gives this node another credential.
    Renewed {
        /// The peer.
        from: NodeId,
        /// The credential.
        credential: Box<Credential>,
    },
    /// From the gossip store: it asks whether the credentials that a peer sent are valid.
    Confirm {
        /// The peer.
        from: NodeId,
        /// Authors, each with the credential that the peer sent.
        shown: Vec<(NodeId, Credential)>,
    },
    /// From the gossip store: a peer that received records of these authors asks for their
    /// credentials.
    Who {
        /// The peer.
        peer: NodeId,
        /// The authors.
        authors: List<NodeId, AUTHORS_MAX>,
    },
    /// From the gossip store: the records of all that these members offer; none where a member
    /// offers nothing any more.
    Offers(Vec<(NodeId, Vec<SignedRecord>)>),
    /// From the catalog publisher: which device serves each model, and whether the owner lets
    /// members use this node.
    Serves(Vec<(ModelId, DeviceId)>, Accepting),
    /// From the catalog publisher: the load of all devices together.
    Load(Load),
    /// From the catalog publisher: the value of this node's own record of capabilities.
    Own(Bytes),
    /// From the control socket and the steward, and from the transport where a code ended unused.
    Admin {
        /// Names the answer.
        query: QueryId,
        /// What is asked.
        request: AdminRequest,
    },
    /// From the relay signaler, as it starts: it asks for the relays.
    Signaler,
    /// From the relay signaler: a node that has this key of Nostr reports where it listens.
    Called {
        /// The node.
        peer: NodeId,
        /// The key.
        key: NostrKey,
        /// Where it listens.
        addrs: List<SocketAddr, ADDRS_MAX>,
        /// The call that it wants to be answered; nothing if it answers a call of this node.
        attempt: Option<Attempt>,
    },
    /// From the relay signaler: nobody answers its calls of these members, and a relay is back.
    Unanswered(Vec<NodeId>),
    /// From the control socket: this incarnation replaces one that may have had another ticket.
    Rejoined,
    /// The node leaves: the roster dials no peer and begins no session any more.
    Leave,
    /// From the locator and the waker: dial a member now, unless it has a session.
    Seek {
        /// The member.
        peer: NodeId,
        /// The address that its beacon names.
        at: Option<SocketAddr>,
    },
}

/// A user's request to a roster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdminRequest {
    /// Make a ticket.
    TicketNew {
        /// What to call it.
        name: Label<NAME_BYTES_MAX>,
        /// When the membership that it grants ends.
        expires: Option<Wall>,
        /// Whether it makes controllers, who issue tickets too.
        controls: bool,
    },
    /// List the tickets that this node issued.
    TicketList,
    /// End what a ticket grants.
    TicketRevoke {
        /// The ticket.
        ticket: TicketKey,
    },
    /// Give the network these relays, where it has none yet.
    RelaysNew {
        /// The relays.
        relays: List<Relay, RELAYS_MAX>,
    },
    /// Make a ticket for a person.
    Invite {
        /// Who.
        person: Name,
        /// When the membership that it grants ends.
        expires: Option<Wall>,
        /// What it makes of its holder.
        offer: Offer,
    },
    /// Give a connected member the credential of a ticket, in place of its own.
    Renew {
        /// The member.
        peer: NodeId,
        /// The ticket's text.
        ticket: String,
    },
    /// Change a setting, durably.
    Choose(Choice),
}

/// What an invitation makes of its holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Offer {
    /// The most that this node's invitations do.
    Usual,
    /// A controller.
    Controller,
    /// An owner, once it has the network's key.
    CoOwner,
    /// What this member is now, and no more. The ticket names the one that it replaces.
    Replacement(NodeId),
}

/// A setting that concerns all members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Choice {
    /// What the network is called.
    Name(Name),
    /// Whether this owner's invitations let members invite.
    MembersInvite(bool),
    /// The relays that this node adds to the network's.
    Relays(List<Relay, RELAYS_MAX>),
}

impl Input {
    /// Its delivery class.
    #[must_use]
    pub fn class(&self) -> Class {
        match self {
            Self::Load(_) => Class::Coalesce(Coalesce::Load),
            Self::Wanted { model, .. } => Class::Coalesce(Coalesce::Wanted(*model)),
            Self::Introduced { entries, .. } => Class::Data(entries.len() * 1_792),
            Self::Confirm { shown, .. } => Class::Data(shown.len() * 1_280),
            Self::Who { .. } | Self::Called { .. } | Self::Renewed { .. } | Self::Seek { .. } => {
                Class::Data(1024)
            }
            Self::Loaded(_)
            | Self::Committed(_)
            | Self::CommitFailed(_)
            | Self::Bound(_)
            | Self::Relayed
            | Self::LinkUp { .. }
            | Self::DialFailed { .. }
            | Self::Judge { .. }
            | Self::Active { .. }
            | Self::Ended { .. }
            | Self::Duplicate { .. }
            | Self::InUse { .. }
            | Self::Revoked { .. }
            | Self::Offers(_)
            | Self::Serves(..)
            | Self::Own(_)
            | Self::Admin { .. }
            | Self::Signaler
            | Self::Unanswered(_)
            | Self::Rejoined
            | Self::Leave => Class::Control,
        }
    }
}
