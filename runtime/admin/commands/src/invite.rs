//! Invitations, and the codes that stand for one: on the local network or at a relay.

use crate::client::Client;
use crate::error::Error;
use crate::inputs::Invite;
use crate::names::name_of;
use crate::network::Network;
use crate::outcome::{Outcome, as_text};
use driver_control::{Request, Response};
use driver_iroh::public_relays;
use driver_store::random_bytes;
use messages::roster::{AdminRequest, Choice, Offer};
use messages::{Label, List, Name, NetworkId, Rank, Right, Ticket, Wall};
use schemars::JsonSchema;
use serde::Serialize;

/// Digits of a code.
pub(crate) const DIGITS: usize = 8;

const UNTIL_STOP: &str = "The public relays will be used only until mesh-node stops, because this \
                          program does not save relays.";

/// A new invitation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Invitation {
    /// The network.
    #[serde(serialize_with = "as_text")]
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
    #[serde(skip)]
    pub why_no_code: Option<String>,
    /// For anybody who has it, for a week or until `expires`.
    pub link: String,
    /// The ticket behind the code and the link.
    #[serde(serialize_with = "as_text")]
    #[schemars(with = "String")]
    pub ticket: Ticket,
    /// When it ends, in seconds since 1970.
    pub expires: Option<u64>,
    /// Whether its holders can invite others.
    pub may_invite: bool,
    /// Whether this invitation has made the network use the public relays.
    #[serde(skip)]
    pub adds_public_relays: bool,
    /// Whether this invitation has turned on the local search for lost members.
    pub begins_local_search: bool,
    /// Whether this node began the network.
    #[serde(skip)]
    pub is_own: bool,
}

/// An open code, as users type it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Code {
    /// On the local network.
    pub here: String,
    /// Anywhere else, if the network has a relay that exchanges codes.
    pub elsewhere: Option<String>,
}

impl Client {
    /// Invites a person.
    pub fn invite(&self, asked: &Invite) -> Result<Outcome<Invitation>, Error> {
        let person = asked.person.as_deref().map(name_of).transpose()?;
        let network = self.meant_network(asked.network.as_deref())?;
        check_right(&network)?;
        let lacks_relays =
            asked.anywhere && network.fact.relays.is_empty() && !self.has_stun(network.id);
        let adds_public_relays = lacks_relays && self.add_public_relays(&network)?;
        let holder = person.clone().unwrap_or_default();
        let ticket = self.new_ticket(network.id, holder, asked.expires, Offer::Usual)?;
        // One ticket for both: whoever is removed after joining by the code has no link left.
        let open = || self.open_code(ticket.to_string(), &random_digits()?);
        let code = check_code(&ticket).is_ok().then(open).transpose();
        let why_no_code = code.as_ref().err().map(ToString::to_string);
        let code = code.unwrap_or_default();
        let begins_local_search = code.is_some() && !asked.anywhere && self.begin_local_search();
        let is_lost = adds_public_relays && network.is_own && self.config.is_none();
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
    #[must_use]
    pub fn has_stun(&self, network: NetworkId) -> bool {
        let answer = self.ask(&Request::StunNetworks);
        matches!(answer, Ok(Response::Networks(all)) if all.contains(&network))
    }

    /// Returns whether they are new to the user.
    fn add_public_relays(&self, network: &Network) -> Result<bool, Error> {
        if network.is_own {
            let is_new = self.use_public_relays()?;
            self.remember_public_relays()?;
            return Ok(is_new);
        }
        let request = AdminRequest::Choose(Choice::Relays(List::truncated(public_relays())));
        let network = network.id;
        self.order(&Request::Roster { network, request })?;
        Ok(true)
    }

    /// Lets the running node use public relays in its own network, unless it has others. Returns
    /// whether its configuration names none.
    pub fn use_public_relays(&self) -> Result<bool, Error> {
        let has_relays = self.config.as_ref().map(|it| it.has_relays());
        let has_relays = has_relays.transpose()?;
        let relays = List::truncated(public_relays());
        self.order(&Request::RelaysNew { relays })?;
        Ok(has_relays != Some(true))
    }

    /// Lets later starts use them too, unless others are configured.
    pub fn remember_public_relays(&self) -> Result<(), Error> {
        match &self.config {
            Some(config) if !config.has_relays()? => Ok(config.add_public_relays()?),
            Some(_) | None => Ok(()),
        }
    }

    /// Lets the running node exchange a code for a ticket. `digits` are from [`random_digits`].
    pub fn open_code(&self, ticket: String, digits: &str) -> Result<Code, Error> {
        let invalid = || Error::InvalidCode(digits.to_owned());
        let (first, last) = digits.split_at_checked(DIGITS / 2).ok_or_else(invalid)?;
        let code = Label::truncated(digits);
        let Response::Offered(relays) = self.ask(&Request::TicketCode { code, ticket })? else {
            return Err(Error::OtherAnswer);
        };
        let here = format!("{first}-{last}");
        let elsewhere = relays.first().map(|url| at_relay(&here, url));
        Ok(Code { here, elsewhere })
    }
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
pub fn random_digits() -> Result<String, Error> {
    let random = random_bytes().map_err(|error| Error::System(error.to_string()))?;
    Ok(new_code(random))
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
