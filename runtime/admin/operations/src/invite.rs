//! Invitations, and the codes that stand for one: on the local network or at a relay.

use crate::error::Error;
use crate::names::name_of;
use crate::network::Network;
use crate::node::Node;
use crate::operations;
use crate::outcome::{Outcome, text};
use crate::rules::begin_local_search;
use crate::running::done;
use driver_iroh::public_relays;
use messages::ports::control::Answer;
use messages::ports::transport::Command as Transport;
use messages::roster::{AdminRequest, Choice, Offer};
use messages::{Label, List, Message, Name, NetworkId, Rank, Right, Ticket, Wall};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Digits of a code.
pub(crate) const DIGITS: usize = 8;

const UNTIL_STOP: &str = "The public relays will be used only until mesh-node stops, because this \
                          program does not save relays.";

operations! { node, asked;
    /// Invite a person.
    #[derive(Default)]
    task "invite" Invite {
        /// Without one: the network that this computer has joined, or else its own.
        network: Option<String>,
        /// The name of all computers that join by it.
        person: Option<String>,
        /// Whether a network without a relay uses the public ones from now on.
        anywhere: bool,
        /// When it ends, and its memberships with it.
        #[schemars(skip)]
        expires: Option<Wall>,
    } -> Invitation, Owner => invite(node, &asked);
}

/// A new invitation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Invitation {
    /// The network.
    #[serde(with = "text")]
    #[schemars(with = "String")]
    pub network: NetworkId,
    /// The network's name.
    pub name: String,
    /// Who is invited.
    pub person: Option<Name>,
    /// For one computer on the local network, within ten minutes.
    pub code: Option<String>,
    /// The same code for other places, if the network has a relay that exchanges codes.
    pub elsewhere: Option<String>,
    /// Why there is no code.
    #[serde(rename = "_why_no_code")]
    #[schemars(skip)]
    pub why_no_code: Option<String>,
    /// For anybody who has it, for a week or until `expires`.
    pub link: String,
    /// The ticket behind the code and the link.
    #[serde(with = "text")]
    #[schemars(with = "String")]
    pub ticket: Ticket,
    /// When it ends, in seconds since 1970.
    pub expires: Option<u64>,
    /// Whether its holders can invite others.
    pub may_invite: bool,
    /// Whether this invitation has made the network use the public relays.
    #[serde(rename = "_adds_public_relays")]
    #[schemars(skip)]
    pub adds_public_relays: bool,
    /// Whether this invitation has turned on the local search for lost members.
    pub begins_local_search: bool,
    /// Whether this node began the network.
    #[serde(rename = "_is_own")]
    #[schemars(skip)]
    pub is_own: bool,
}

/// An open code, as users type it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Code {
    /// On the local network.
    pub here: String,
    /// Anywhere else, if the network has a relay that exchanges codes.
    pub elsewhere: Option<String>,
}

/// Invites a person.
pub(crate) fn invite(node: &Node, asked: &Invite) -> Result<Outcome<Invitation>, Error> {
    let person = asked.person.as_deref().map(name_of).transpose()?;
    let network = node.meant_network(asked.network.as_deref())?;
    check_right(&network)?;
    let lacks_relays =
        asked.anywhere && network.fact.relays.is_empty() && !has_stun(node, network.id);
    let adds_public_relays = lacks_relays && add_public_relays(node, &network)?;
    let holder = person.clone().unwrap_or_default();
    let ticket = node.new_ticket(network.id, holder, asked.expires, Offer::Usual)?;
    // One ticket for both: whoever is removed after joining by the code has no link left.
    let open = || open_code(node, ticket.to_string(), &random_digits()?);
    let code = check_code(&ticket).is_ok().then(open).transpose();
    let why_no_code = code.as_ref().err().map(ToString::to_string);
    let code = code.unwrap_or_default();
    let begins_local_search = code.is_some() && !asked.anywhere && begin_local_search(node);
    let is_lost = adds_public_relays && network.is_own && node.config.is_none();
    Ok(Outcome::new(Invitation {
        network: network.id,
        name: network.name(),
        person,
        elsewhere: code.as_ref().and_then(|it| it.elsewhere.clone()),
        code: code.map(|it| it.here),
        why_no_code,
        link: ticket.link(),
        expires: asked.expires.map(Wall::as_secs),
        may_invite: ticket.right == Right::Controller,
        ticket,
        adds_public_relays,
        begins_local_search,
        is_own: network.is_own,
    })
    .warn(is_lost.then(|| UNTIL_STOP.to_owned())))
}

/// Whether a network has a STUN server. Its owner has then chosen to do without public relays.
pub(crate) fn has_stun(node: &Node, network: NetworkId) -> bool {
    node.snapshot().is_ok_and(|status| {
        (status.snapshot.members()).any(|(id, it)| id == network && !it.places.stun.is_empty())
    })
}

/// Returns whether they are new to the user.
fn add_public_relays(node: &Node, network: &Network) -> Result<bool, Error> {
    if network.is_own {
        let is_new = use_public_relays(node)?;
        remember_public_relays(node)?;
        return Ok(is_new);
    }
    let request = AdminRequest::Choose(Choice::Relays(List::truncated(public_relays())));
    done(node.ask_roster(Some(network.id), request)?)?;
    Ok(true)
}

/// Lets the running node use public relays in its own network, unless it has others. Returns
/// whether its configuration names none.
pub(crate) fn use_public_relays(node: &Node) -> Result<bool, Error> {
    let has_relays = node.config.as_ref().map(|it| it.has_relays());
    let has_relays = has_relays.transpose()?;
    let relays = List::truncated(public_relays());
    node.parts()?.networks.add_relays(&relays);
    done(node.ask_roster(None, AdminRequest::RelaysNew { relays })?)?;
    Ok(has_relays != Some(true))
}

/// Lets later starts use them too, unless others are configured.
pub(crate) fn remember_public_relays(node: &Node) -> Result<(), Error> {
    match &node.config {
        Some(config) if !config.has_relays()? => Ok(config.add_public_relays()?),
        Some(_) | None => Ok(()),
    }
}

/// Lets the running node exchange a code for a ticket. `digits` are from [`random_digits`].
pub(crate) fn open_code(node: &Node, ticket: String, digits: &str) -> Result<Code, Error> {
    let invalid = || Error::InvalidCode(digits.to_owned());
    let (first, last) = digits.split_at_checked(DIGITS / 2).ok_or_else(invalid)?;
    let code = Label::truncated(digits);
    let offer = |query| Transport::Offer {
        query,
        code,
        ticket,
    };
    let Answer::Offered(relays) = node.ask(|query| Message::Transport(offer(query)))? else {
        return Err(Error::OtherAnswer);
    };
    let here = format!("{first}-{last}");
    let elsewhere = relays.first().map(|url| at_relay(&here, url));
    Ok(Code { here, elsewhere })
}

fn check_right(network: &Network) -> Result<(), Error> {
    if network.me.rank >= Rank::Controller {
        return Ok(());
    }
    let may = network
        .others()
        .iter()
        .filter(|it| it.rank >= Rank::Controller);
    Err(Error::MayNotInvite {
        network: network.name(),
        rank: network.me.rank,
        others: may.take(3).map(|it| network.names.node(it.node)).collect(),
    })
}

/// The digits of a new code.
pub(crate) fn random_digits() -> Result<String, Error> {
    crate::random().map(new_code)
}

/// Refuses a code for a ticket that no other computer can use.
pub fn check_code(ticket: &Ticket) -> Result<(), Error> {
    let is_near = ticket.addrs.iter().all(|addr| addr.ip().is_loopback());
    let is_usable = !ticket.relays.is_empty() || ticket.addrs.is_empty() || !is_near;
    is_usable.then_some(()).ok_or(Error::ListensLocally)
}

/// A code with its relay, as short as it can be typed.
pub(crate) fn at_relay(code: &str, url: &str) -> String {
    let host = url.trim_start_matches("https://").trim_end_matches('/');
    format!("{code}@{host}")
}

/// Each code gets almost equally many of the 2^64 numbers.
fn new_code(random: [u8; 32]) -> String {
    let [a, b, c, d, e, f, g, h, ..] = random;
    let number = u64::from_le_bytes([a, b, c, d, e, f, g, h]) % 10_u64.pow(8);
    format!("{number:0DIGITS$}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_code_has_eight_digits() {
        assert_eq!(new_code([0; 32]), "00000000");
        assert_eq!(new_code([7; 32]).len(), DIGITS);
        assert_ne!(new_code([7; 32]), new_code([8; 32]));
    }
}
