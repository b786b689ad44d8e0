//! The membership that a ticket gives a node.

use crate::NotJoined;
use driver_store::{Database, Home, HomeError, Membership, load_or_create};
use kernel::Signer;
use membership::{Revocations, TicketFault};
use messages::gossip_store::Setting;
use messages::ports::store::{Asker, Table};
use messages::roster::Contact;
use messages::wire::Deny;
use messages::{
    Accepting, Grant, Label, NodeId, Right, Ticket, TicketError, TicketKey, Wall, Welcome,
    network_of,
};
use std::path::Path;

/// Why a ticket does not open its network to this node.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// Not a ticket.
    #[error(transparent)]
    Ticket(#[from] TicketError),
    /// Forged, damaged or expired.
    #[error(transparent)]
    Fault(#[from] TicketFault),
    /// It opens this node's own network.
    #[error("This invitation is for this computer's own network. Use it on another computer.")]
    Own,
    /// This node issued it, as a controller.
    #[error("This computer created this invitation. Use it on another computer.")]
    Issued,
    /// It replaces the ticket of another node.
    #[error("This invitation is for another computer. Use it there, or ask for a new invitation.")]
    OtherHolder,
}

/// The membership that a ticket gives this node, or the relay of its community.
pub fn membership_of(text: &str, me: NodeId, now: Wall) -> Result<Membership, JoinError> {
    if let Some(welcome) = Welcome::parse(text) {
        return welcomed(welcome, me, now);
    }
    let ticket = Ticket::parse(text)?;
    membership::verify_ticket(&membership::ed25519, &ticket, now)?;
    let Grant { owner, label, .. } = &ticket.grant.grant;
    if *owner == me {
        return Err(JoinError::Own);
    }
    if matches!(&ticket.right, Right::Delegated(delegate) if delegate.controller == me) {
        return Err(JoinError::Issued);
    }
    if !ticket.grant.grant.replacement().admits(me) {
        return Err(JoinError::OtherHolder);
    }
    // An owner has signed it, with the key of its network.
    if ticket.issuer == me {
        return Err(JoinError::Own);
    }
    Ok(Membership {
        owner: *owner,
        label: label.clone(),
        credential: membership::join(&ticket, me),
        contacts: vec![Contact {
            node: ticket.issuer,
            addrs: ticket.addrs.clone(),
        }],
        relays: ticket.relays,
        name: Label::default(),
    })
}

fn welcomed(welcome: Welcome, me: NodeId, now: Wall) -> Result<Membership, JoinError> {
    let joined = welcome.credential.joined().ok_or(TicketFault::Forged)?;
    let Grant { owner, label, .. } = joined.grant.grant.clone();
    if owner == me {
        return Err(JoinError::Own);
    }
    let network = network_of(owner, &label);
    let known =
        membership::verify_credential(&membership::ed25519, network, me, &welcome.credential, now);
    known.map_err(|why| {
        if why == Deny::Expired {
            TicketFault::Expired
        } else {
            TicketFault::Forged
        }
    })?;
    Ok(Membership {
        owner,
        label,
        credential: welcome.credential,
        contacts: vec![Contact {
            node: owner,
            addrs: welcome.addrs,
        }],
        relays: welcome.relays,
        name: welcome.name,
    })
}

/// Stores the membership that `text` gives, in place of an earlier one in that network.
///
/// # Errors
/// The ticket is closed or known to be revoked, and would only replace a working one. Or the home
/// cannot be read or written.
pub fn store_membership(
    database: &Database,
    text: &str,
    membership: &Membership,
    now: Wall,
) -> Result<(), NotJoined> {
    if is_too_late(membership, &database.memberships()?, now) {
        return Err(NotJoined::Closed);
    }
    if is_revoked(database, membership)? {
        return Err(NotJoined::Revoked);
    }
    close_community(database, text)?;
    Ok(database.join(membership)?)
}

/// Whether the stored revocations void a membership.
fn is_revoked(database: &Database, membership: &Membership) -> Result<bool, HomeError> {
    let mut revoked = Revocations::default();
    for (key, value) in database.load(Asker::Roster(membership.network()))? {
        if key.table == Table::Revoked
            && let (Ok(ticket), Some(record)) =
                (key.row[..].try_into(), messages::read_whole(&value))
        {
            revoked.add(TicketKey(ticket), &record);
        }
    }
    Ok(revoked.voids(&membership.credential))
}

/// Comes before a membership is stored. If the text that gave it is a community's, the node serves
/// nobody there and shares no prompts until its user allows it, because others choose the members.
///
/// # Errors
/// Returns a [`HomeError`] if the home cannot be read or written.
pub fn close_community(database: &Database, text: &str) -> Result<(), HomeError> {
    let welcome = Welcome::parse(text);
    let joined = welcome.as_ref().and_then(|it| it.credential.joined());
    let Some(network) = joined.map(|joined| joined.grant.grant.network()) else {
        return Ok(());
    };
    let known = database.memberships()?;
    if known.iter().any(|known| known.network() == network) {
        return Ok(());
    }
    let closed = [
        Setting::Accepting(Accepting::Busy),
        Setting::AutoGossip(false),
    ];
    database.commit(&closed.map(|setting| messages::gossip_store::setting_row(network, &setting)))
}

/// Writes tickets to the home of the node that issued them.
pub fn learn_tickets(home: &Path, tickets: &[Ticket]) -> Result<(), HomeError> {
    let home = Home::open(home)?;
    let me = load_or_create(&home)?.node();
    let grants = tickets.iter().map(|ticket| &ticket.grant.grant);
    let own = grants.filter(|grant| grant.owner == me);
    let rows: Vec<_> = own.map(membership::ticket_row).collect();
    Database::open(&home)?.commit(&rows)
}

/// The memberships that the tickets of a start give. An expired ticket is skipped where the home
/// knows its network: a service still names the ticket with which the node first joined.
///
/// # Errors
/// A ticket opens no network to this node.
pub fn opened_by(
    tickets: &[String],
    me: NodeId,
    now: Wall,
    stored: &[Membership],
) -> Result<Vec<Membership>, JoinError> {
    let mut opened = Vec::new();
    for text in tickets {
        match membership_of(text, me, now) {
            Ok(membership) if is_too_late(&membership, stored, now) => {
                tracing::warn!("{}", NotJoined::Closed);
            }
            Ok(membership) => opened.push(membership),
            Err(JoinError::Fault(TicketFault::Expired)) if is_known(text, stored) => {
                tracing::warn!(
                    "an invitation that mesh-node was started with has expired, but this computer \
                     has already joined that network"
                );
            }
            Err(why) => return Err(why),
        }
    }
    Ok(not_older(opened, stored))
}

/// Whether a closed link would take the place of another ticket. Members would refuse it.
fn is_too_late(new: &Membership, stored: &[Membership], now: Wall) -> bool {
    let is_other = |known: &Membership| {
        known.network() == new.network()
            && known.credential.own_ticket() != new.credential.own_ticket()
    };
    new.credential.is_closed(now) && stored.iter().any(is_other)
}

fn is_known(ticket: &str, stored: &[Membership]) -> bool {
    let network = Ticket::parse(ticket).map(|ticket| ticket.grant.grant.network());
    network.is_ok_and(|network| stored.iter().any(|known| known.network() == network))
}

/// The memberships that are not older than the stored ones: a start that names the node's first
/// ticket takes nothing away that a later ticket gave it.
fn not_older(joined: Vec<Membership>, stored: &[Membership]) -> Vec<Membership> {
    let issued = |of: &Membership| of.credential.joined().map(|held| held.grant.grant.issued);
    let is_older = |new: &Membership| {
        let known = stored.iter().find(|it| it.network() == new.network());
        known.is_some_and(|known| issued(known) > issued(new))
    };
    joined.into_iter().filter(|new| !is_older(new)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::Folder;
    use messages::{Credential, List, Mark, Signature, SignedGrant, TicketKey};

    fn by_link(ticket: u8) -> Membership {
        let (owner, signature) = (NodeId([1; 32]), Signature::from_bytes(&[0; 64]));
        let grant = Grant {
            owner,
            label: Label::default(),
            ticket: TicketKey([ticket; 32]),
            name: Mark::invited_for_a_week(Wall(0)).name("carla"),
            issued: Wall(0),
            expires: None,
        };
        Membership {
            owner,
            label: Label::default(),
            credential: Credential::by_ticket(SignedGrant { grant, signature }, signature),
            contacts: Vec::new(),
            relays: List::new(),
            name: Label::default(),
        }
    }

    #[test]
    fn closed_link_does_not_replace_a_membership() {
        let folder = Folder::new("closed");
        let home = Home::open(&folder.0).unwrap();
        let (database, late) = (Database::open(&home).unwrap(), Wall(u64::MAX));
        let store = |ticket, now| store_membership(&database, "", &by_link(ticket), now);
        store(2, Wall(0)).unwrap();
        assert!(matches!(store(3, late), Err(NotJoined::Closed)));
        store(2, late).unwrap();
        assert_eq!(database.memberships().unwrap(), [by_link(2)]);
        store(3, Wall(0)).unwrap();
    }

    #[test]
    fn start_with_a_closed_link_keeps_the_stored_membership() {
        let [owner, key] = ["owner", "key"]
            .map(|name| load_or_create(&Home::open(&Folder::new(name).0).unwrap()).unwrap());
        let mut stored = by_link(2);
        stored.owner = owner.node();
        let grant = Grant {
            owner: owner.node(),
            ticket: TicketKey(key.node().0),
            ..stored.credential.joined().unwrap().grant.grant.clone()
        };
        let signature = owner.sign(&grant.signing_bytes());
        let link = Ticket {
            grant: SignedGrant { grant, signature },
            secret: key.secret(),
            issuer: owner.node(),
            addrs: List::new(),
            right: Right::Member,
            relays: List::new(),
        };
        let (links, stored) = ([link.link()], [stored]);
        let opened = |now| opened_by(&links, NodeId([9; 32]), now, &stored).unwrap();
        assert_eq!(opened(Wall(0)).len(), 1);
        assert_eq!(opened(Wall(u64::MAX)), []);
    }
}
