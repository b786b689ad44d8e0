//! Joins a network by a ticket, a link or a code.

use crate::error::Error;
use crate::invite::DIGITS;
use crate::node::{Node, now};
use crate::operations;
use crate::outcome::{Outcome, text};
use crate::rules::begin_local_search;
use driver_iroh::redeem;
use driver_store::{Database, Home, KEY_FILE, NodeSigner, load_or_create};
use kernel::Signer;
use management::{JoinError, NotJoined, OwnNetwork, key_file, membership_of, store_membership};
use messages::observer::Snapshot;
use messages::{Grant, Mark, NetworkId, NodeId, Ticket, relay_url};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

/// A dial over a relay, and a handshake.
const MEETING: Duration = Duration::from_secs(8);
/// The first member introduces the others, and those are dialled.
const OFFERS: Duration = Duration::from_secs(2);
/// This node publishes its first record within two seconds. A write and a round trip follow.
const INTRODUCTION: Duration = Duration::from_secs(4);

operations! { node, asked;
    /// Join a network with a code, a link or a ticket.
    task "join" Join { code: String } -> Joined, Owner
        => join(node, &Redeemed::of(&asked.code)?);
    /// Join with the ticket that the caller has got for a code.
    json "join_redeemed" Redeemed { ticket: String, is_local_code: bool } -> Joined, Owner
        => join(node, &asked);
    /// Store the membership that a ticket's text gives, without waiting for members.
    binary "join_by_ticket" JoinByTicket { ticket: String } -> NetworkId, Owner
        => join_by_ticket(node, &asked.ticket);
    /// Wait until the node has met the members of a network, for 14 seconds at most.
    json "meet" Meet { network: NetworkId } -> Meeting, Owner
        => meet_members(node, asked.network, true);
}

/// A membership that is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Joined {
    /// The network.
    #[serde(with = "text")]
    #[schemars(with = "String")]
    pub network: NetworkId,
    /// Whether this computer was a member before.
    pub was_member: bool,
    /// Whether the ticket was made for a person. Only then does the command wait for models.
    #[serde(rename = "_is_invitation")]
    #[schemars(skip)]
    pub is_invitation: bool,
    /// Whether its code has turned on the local search for lost members.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub begins_local_search: bool,
    /// What the running node has found there.
    #[serde(flatten)]
    pub meeting: Option<Meeting>,
}

/// What a node has found in a network that it has just joined.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Meeting {
    /// Why the network does not let it in.
    pub refused: Option<String>,
    /// Whether it has a session with a member.
    pub reached: bool,
    /// The network's name.
    pub name: String,
    /// The models that members offer.
    pub models: Vec<String>,
    /// What this computer is called there.
    #[serde(rename = "_me")]
    #[schemars(skip)]
    pub me: String,
}

impl Redeemed {
    /// Gets the ticket in this process. A command does so itself, so that Ctrl-C ends the search
    /// and leaves the code unused.
    pub fn of(code: &str) -> Result<Self, Error> {
        let code = code.trim_start_matches('\u{feff}').trim();
        Ok(Self {
            ticket: ticket_of(code)?,
            is_local_code: is_local_code(code),
        })
    }
}

/// Joins a network, now or at the node's next start.
fn join(node: &Node, redeemed: &Redeemed) -> Result<Outcome<Joined>, Error> {
    let text = &redeemed.ticket;
    let grant = Ticket::parse(text).ok().map(|ticket| ticket.grant.grant);
    let is_invitation = grant.as_ref().is_some_and(|it| it.mark() != Mark::Plain);
    let snapshot = node.snapshot().ok().map(|it| it.snapshot);
    let is_member = |it: &Grant| is_member(node, snapshot.as_ref(), it.network());
    let was_member = grant.as_ref().is_some_and(is_member);
    // A ticket would take from a co-owner what it is, and a join ends the network's sessions.
    let stays = |it: &Grant| {
        let is_connected = snapshot.iter().any(|all| is_connected_by(all, it));
        is_connected || key_file(&node.home, it.owner).exists()
    };
    let network = match grant.filter(|it| was_member && stays(it)) {
        Some(kept) => kept.network(),
        None => {
            let network = join_by_ticket(node, text)?;
            // The observer may still show the membership that has been replaced.
            if let Some(before) = snapshot.as_ref().and_then(|it| own_basis(it, network)) {
                let is_new = |it: &Snapshot| own_basis(it, network).is_some_and(|it| it != before);
                node.wait(OFFERS, |_, it| is_new(it).then_some(()))?;
            }
            network
        }
    };
    let begins_local_search = redeemed.is_local_code && begin_local_search(node);
    let meeting = snapshot.map(|_| meet_members(node, network, is_invitation));
    Ok(Outcome::new(Joined {
        network,
        was_member,
        is_invitation,
        begins_local_search,
        meeting: meeting.transpose()?,
    }))
}

/// Stores the membership that a ticket's text gives. A running node joins at once.
pub(crate) fn join_by_ticket(node: &Node, ticket: &str) -> Result<NetworkId, Error> {
    let Some(parts) = crate::unless_stopped(node.parts())? else {
        let home = Home::open(&node.home)?;
        let signer = load_or_create(&home)?;
        let joined = membership_of(ticket, signer.node(), now())?;
        let database = Database::open(&home)?;
        refuse_own(&signer, &database, joined.network())?;
        store_membership(&database, ticket, &joined, now()).map_err(not_joined)?;
        return Ok(joined.network());
    };
    let seed = parts.networks.join(ticket, parts.clock.now().wall);
    let seed = seed.map_err(not_joined)?;
    let network = seed.network;
    // A node that is in the network already has a new credential for it.
    node.actors()?.replace((parts.actors_of)(seed))?;
    Ok(network)
}

fn not_joined(why: NotJoined) -> Error {
    match why {
        NotJoined::Ticket(why) => why.into(),
        NotJoined::Home(why) => why.into(),
        NotJoined::Revoked | NotJoined::Closed => Error::refused(why),
    }
}

fn is_member(node: &Node, running: Option<&Snapshot>, network: NetworkId) -> bool {
    if let Some(snapshot) = running {
        let mut all = snapshot.networks();
        return all.any(|(id, fact)| id == network && fact.refused.is_none());
    }
    let has_key = node.inside.is_none() && node.home.join(KEY_FILE).exists();
    let joined = has_key.then(|| Database::open(&Home::open(&node.home)?)?.memberships());
    joined.is_some_and(|all| all.is_ok_and(|all| all.iter().any(|it| it.network() == network)))
}

fn meet_members(node: &Node, id: NetworkId, awaits_offers: bool) -> Result<Meeting, Error> {
    let models_in = |snapshot: &Snapshot| {
        let peers = snapshot.peers().filter(|(of, ..)| *of == id);
        let models = peers.flat_map(|(.., peer)| &peer.models);
        BTreeSet::from_iter(models.map(ToString::to_string))
    };
    let fact_in = |all: &Snapshot| Some(all.networks().find(|(of, _)| *of == id)?.1.clone());
    let is_out = |all: &Snapshot| {
        all.members().any(|(of, fact)| of == id && fact.is_out)
            && fact_in(all).is_some_and(|it| it.refused.is_some() && it.active == 0)
    };
    let met = node.wait(MEETING, |_, all| {
        let is_reached = fact_in(all)?.active > 0;
        (is_reached || is_out(all)).then_some(is_reached)
    });
    let has_met = met? == Some(true);
    if has_met && awaits_offers {
        node.wait(OFFERS, |_, it| {
            let mut facts = it.members();
            let is_named = facts.any(|(of, fact)| of == id && !fact.name.is_empty());
            (is_named && !models_in(it).is_empty() || is_out(it)).then_some(())
        })?;
        node.wait(INTRODUCTION, |_, it| {
            let mut peers = it.peers().filter(|(of, _, it)| *of == id && it.is_active());
            peers.all(|(.., it)| it.is_introduced).then_some(())
        })?;
    }
    let (network, snapshot) = (node.network(id)?, node.snapshot()?.snapshot);
    // The first to answer may have been another removed computer.
    let reached = has_met && !is_out(&snapshot);
    let refused = fact_in(&snapshot).and_then(|it| it.refused);
    Ok(Meeting {
        refused: refused.filter(|_| !reached).map(|it| it.to_string()),
        reached,
        name: network.name(),
        models: Vec::from_iter(models_in(&snapshot)),
        me: network.names.node(network.me.node),
    })
}

fn own_basis(snapshot: &Snapshot, network: NetworkId) -> Option<messages::Basis> {
    let (_, fact) = snapshot.members().find(|(of, _)| *of == network)?;
    Some(fact.members.first()?.basis)
}

/// Whether a node has sessions that this very ticket admits it to.
fn is_connected_by(snapshot: &Snapshot, grant: &Grant) -> bool {
    let id = grant.network();
    let own = own_basis(snapshot, id).and_then(|it| it.own);
    let mut networks = snapshot.networks();
    own == Some(grant.ticket) && networks.any(|(of, fact)| of == id && fact.active > 0)
}

/// Refuses a ticket that a member has made for this node's own network.
pub fn refuse_own(signer: &NodeSigner, database: &Database, of: NetworkId) -> Result<(), Error> {
    let is_other = OwnNetwork::of(signer, database)?.id() != of;
    is_other.then_some(()).ok_or(Error::Join(JoinError::Own))
}

/// The digits of a code as users write it; `None` where the text is none.
#[must_use]
pub fn digits_of(text: &str) -> Option<String> {
    let code = text.split('@').next().unwrap_or_default();
    let known = |c: char| c.is_ascii_digit() || c == '-' || c.is_whitespace();
    let digits: String = code.chars().filter(char::is_ascii_digit).collect();
    (digits.len() == DIGITS && code.chars().all(known)).then_some(digits)
}

/// Whether a text is a code for the local network.
#[must_use]
pub fn is_local_code(text: &str) -> bool {
    digits_of(text).is_some() && !text.contains('@')
}

/// The relay at which a member offers a code; without one, it is on the local network.
fn relay_of(code: &str) -> Result<Option<String>, Error> {
    // Of an address that mesh-relay printed, only the part before `#` matters here.
    let url = |(_, relay): (&str, &str)| relay_url(relay.trim().split('#').next().unwrap_or(""));
    let url = code.split_once('@').map(url).transpose();
    Ok(url
        .map_err(|_| Error::InvalidRelay)?
        .map(|url| url.to_string()))
}

/// What follows the scheme, if a text is the address of a community.
#[must_use]
pub fn community_of(address: &str) -> Option<&str> {
    let (scheme, rest) = address.split_at_checked(6)?;
    scheme.eq_ignore_ascii_case("wss://").then_some(rest)
}

/// Explains a text that is mistaken for a ticket: an id, or a code with a digit too many or too
/// few.
pub fn check_ticket(text: &str) -> Result<(), Error> {
    let word = text.split('@').next().unwrap_or_default().trim();
    if text.trim().parse::<NodeId>().is_ok() {
        Err(Error::IdForTicket)
    } else if community_of(text.trim()).is_some() {
        Err(Error::CommunityForTicket)
    } else if word.contains('-') && word.chars().all(|c| c.is_ascii_digit() || c == '-') {
        Err(Error::InvalidCode(text.to_owned()))
    } else {
        Ok(())
    }
}

/// The ticket that a text is or stands for. A code is exchanged for a ticket, and is used up then.
pub fn ticket_of(text: &str) -> Result<String, Error> {
    let Some(digits) = digits_of(text) else {
        return check_ticket(text).map(|()| text.to_owned());
    };
    let relay = relay_of(text)?;
    let runtime = tokio::runtime::Runtime::new().map_err(|why| Error::System(why.to_string()))?;
    let ticket = runtime.block_on(redeem(&digits, relay.as_deref()));
    ticket.map_err(|why| Error::CodeRefused(why.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invite::at_relay;

    #[test]
    fn a_code_is_read_as_people_write_it_and_a_ticket_is_none() {
        for text in ["48219037", "4821-9037", " 4821 9037\n", "48-21-90-37"] {
            assert_eq!(digits_of(text).as_deref(), Some("48219037"), "{text}");
            assert_eq!(relay_of(text).unwrap(), None);
        }
        for text in ["", "4821-903", "4821-90371", "4821-9037x", "aaaaaaaa", "@"] {
            assert_eq!(digits_of(text), None, "{text}");
        }
        let url = "https://relay.example.org:8443/";
        let whole = at_relay("4821-9037", url);
        assert_eq!(whole, "4821-9037@relay.example.org:8443");
        assert_eq!(digits_of(&whole).as_deref(), Some("48219037"));
        assert_eq!(relay_of(&whole).unwrap().as_deref(), Some(url));
    }
}
