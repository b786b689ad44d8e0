//! A community: people whom the relay's operator names by their Nostr keys.
//!
//! Their nodes are one network, which belongs to a node that the relay runs. Each member has a
//! ticket there that never leaves the relay. A node gets the membership that the relay makes from
//! it, which is worth nothing to another node. So a member who is removed is out everywhere, as
//! with any ticket.

use crate::members::{Member, Members};
use anyhow::{Context, Result};
use messages::{Label, List, NodeId, Relay, RelayAccess, Ticket, TicketError, Wall, Welcome};
use node::store::read_key;
use node::{Config, Engine, Node, Settings, nostr_secret};
use nostr::key::{Keys, SecretKey};
use nostr::nips::nip98::{HttpMethod, verify_auth_header};
use nostr::types::{Timestamp, Url};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::Path;

#[cfg(test)]
mod tests;

/// The first characters of the text with which a member asks for a node's membership: NIP-98.
const SCHEME: &str = "Nostr ";
/// The folder of the relay's own node, inside the relay's folder.
pub(crate) const NODE: &str = "node";

/// Why a node gets no membership: what its user reads.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NotAdmitted {
    #[error("this relay has no community: ask the network's owner for a ticket")]
    NoCommunity,
    /// Nobody signed this request for this node, at this relay and now.
    #[error(
        "{0}: use the address that the relay printed, and check that the clocks of this computer \
         and of the relay are right"
    )]
    BadRequest(String),
    #[error("the relay cannot read its list of members")]
    NoList,
    #[error("you are not a member of this community: ask its operator to add your key")]
    NoMember,
    #[error("the community's operator has removed this computer")]
    Removed,
    #[error(transparent)]
    BadTicket(#[from] TicketError),
}

/// The community, and who may enter it.
#[derive(Debug)]
pub(crate) struct Community {
    name: String,
    relay: Relay,
    members: Members,
}

impl Community {
    pub(crate) fn new(name: String, relay: Relay, home: &Path) -> Self {
        let members = Members::of(home);
        Self {
            name,
            relay,
            members,
        }
    }

    /// Whether a text is a member's request.
    pub(crate) fn is_asked(text: &str) -> bool {
        text.starts_with(SCHEME)
    }

    /// The membership of a node, if a member signed the request for it.
    pub(crate) fn admit(&self, node: NodeId, who: &str, now: Wall) -> Result<Welcome, NotAdmitted> {
        let entrance = Url::parse(&self.relay.entrance(node))
            .map_err(|why| NotAdmitted::BadRequest(why.to_string()))?;
        let now = Timestamp::from_secs(now.as_secs());
        let key = verify_auth_header(who, &entrance, HttpMethod::GET, now, None)
            .map_err(|why| NotAdmitted::BadRequest(why.to_string()))?;
        let members = self.members.read().map_err(|why| {
            tracing::error!("{why:#}");
            NotAdmitted::NoList
        })?;
        let mut members = members.iter().filter(|member| !member.leaves);
        let member = members.find(|member| member.key == key);
        // A list from an older copy may name somebody whose membership has ended since.
        let member = member.filter(|member| !self.members.is_revoked(member));
        self.welcome(node, member.ok_or(NotAdmitted::NoMember)?)
    }

    fn welcome(&self, node: NodeId, member: &Member) -> Result<Welcome, NotAdmitted> {
        if member.removed.contains(&node.to_string()) {
            return Err(NotAdmitted::Removed);
        }
        let ticket = Ticket::parse(&member.ticket)?;
        Ok(Welcome {
            name: Label::truncated(&self.name),
            credential: membership::join(&ticket, node),
            // The ticket has the addresses of the day when the member was added.
            addrs: self.members.addrs_of_owner().unwrap_or(ticket.addrs),
            relays: List::truncated([self.relay.clone()]),
        })
    }
}

/// Starts the node that owns the community's network. It serves no model, and no client.
pub(crate) async fn own_node(home: &Path, access: &RelayAccess, at: SocketAddr) -> Result<Node> {
    let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let config = Config {
        home: home.join(NODE),
        runtime: std::env::temp_dir(),
        api: loopback,
        console: loopback,
        listen: if at.ip().is_unspecified() {
            Vec::new()
        } else {
            vec![node_address_beside(at)]
        },
        models: Vec::new(),
        engine: Engine::Scripted { rate: 0 },
        neighbourhood: messages::Neighbourhood::DEFAULT,
        join: Vec::new(),
        api_key: None,
        hosts: Vec::new(),
        origins: Vec::new(),
        engine_command: Vec::new(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    // Members connect to both.
    let for_programs = RelayAccess {
        relay: access.relay.for_programs(),
        secret: None,
    };
    let settings = Settings {
        relays: vec![access.clone(), for_programs],
        ..Settings::default()
    };
    let tickets = Members::of(home).all_tickets();
    let started = Node::start_community(config, settings, tickets.as_deref()).await;
    started.context("the community's node does not start")
}

/// The key with which the relay signs what members read. It is that of its own node, whose record
/// names it to them.
pub(crate) fn signing_key(home: &Path) -> Result<Keys> {
    let signer = read_key(&home.join(NODE))?;
    let signer = signer.context("the community's node has no key")?;
    Ok(Keys::new(SecretKey::from_slice(&nostr_secret(&signer))?))
}

/// The second UDP port after the relay's, because the relay uses the one between too. If another
/// program has it, any port is used.
fn node_address_beside(relay: SocketAddr) -> SocketAddr {
    let next = relay.port().checked_add(2).unwrap_or_default();
    let next = SocketAddr::new(relay.ip(), next);
    match UdpSocket::bind(next) {
        Ok(_) => next,
        Err(_) => SocketAddr::new(relay.ip(), 0),
    }
}
