//! The tickets that this node has issued.

use crate::client::Client;
use crate::error::Error;
use crate::names::is_start_of_id;
use crate::outcome::{Done, Outcome, as_text};
use driver_control::{Request, Response};
use messages::ports::control::TicketRow;
use messages::{Name, NetworkId, Ticket, TicketKey, Wall};
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeMap;

/// The tickets of one network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Tickets {
    /// The revoked ones too.
    pub tickets: Vec<TicketInfo>,
}

/// One issued ticket. Times are seconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct TicketInfo {
    /// Its key.
    #[serde(serialize_with = "as_text")]
    #[schemars(with = "String")]
    pub ticket: TicketKey,
    /// What it was called.
    pub name: String,
    /// When it was made.
    pub issued: u64,
    /// When the membership ends.
    pub expires: Option<u64>,
    /// Whether it makes controllers.
    pub controller: bool,
    /// Whether it was withdrawn.
    pub revoked: bool,
    /// Whether it admits no new computers, because its week is over.
    pub closed: bool,
    /// The ids of the computers whose membership ends with it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub computers: Vec<String>,
}

/// Warns of each valid ticket for controllers that followed a revoked one for members of the same
/// name. A removal by version 0.5 or earlier left such pairs. Unnamed tickets are unrelated.
fn promotions(rows: &[TicketRow]) -> Vec<String> {
    let mut first = BTreeMap::new();
    let revoked = rows.iter().filter(|it| it.revoked && !it.controls);
    for row in revoked.filter(|it| !it.name.is_empty()) {
        let issued = first.entry(Name::new(&row.name)).or_insert(row.issued);
        *issued = row.issued.min(*issued);
    }
    let is_promoted = |it: &&TicketRow| {
        let before = first.get(&Name::new(&it.name));
        it.controls && !it.revoked && before.is_some_and(|at| *at < it.issued)
    };
    let warning = |it: &TicketRow| {
        format!(
            "The ticket \"{}\" can invite, but an earlier one of that name could not. If you did \
             not intend that, run `mesh-node ticket revoke {}` and create a new one.",
            &*it.name, it.ticket
        )
    };
    rows.iter().filter(is_promoted).map(warning).collect()
}

impl Client {
    /// Lists the tickets of a network; without a name, those of the node's own.
    pub fn tickets(&self, network: Option<&str>) -> Result<Outcome<Tickets>, Error> {
        let network = network.map(|text| self.network_id(text)).transpose()?;
        self.await_roster(network)?;
        let status = self.snapshot().ok();
        let computers = |ticket| {
            let networks = status.iter().flat_map(|it| it.snapshot.members());
            let members = networks.flat_map(|(_, fact)| &fact.members);
            let bound = members.filter(|it| it.basis.depends_on(ticket) && !it.rank.is_owner());
            bound.map(|it| it.node.to_string()).collect()
        };
        let info = |row: TicketRow| TicketInfo {
            ticket: row.ticket,
            name: row.name.to_string(),
            issued: row.issued.as_secs(),
            expires: row.expires.map(Wall::as_secs),
            controller: row.controls,
            closed: row.closed,
            revoked: row.revoked,
            computers: computers(row.ticket),
        };
        let rows = self.ticket_rows(network)?;
        let warnings = promotions(&rows);
        let tickets = rows.into_iter().map(info).collect();
        Ok(Outcome::new(Tickets { tickets }).warn(warnings))
    }

    /// Revokes a ticket, given by its text, its key or its name.
    pub fn revoke(&self, network: Option<&str>, ticket: &str) -> Result<Outcome<Done>, Error> {
        let network = network.map(|text| self.network_id(text)).transpose()?;
        let whole = Ticket::parse(ticket).ok();
        let network = network.or_else(|| Some(whole.as_ref()?.grant.grant.network()));
        self.await_roster(network)?;
        let key = whole.map(|it| it.key()).or_else(|| ticket.parse().ok());
        let ticket = key.map_or_else(|| self.listed(network, ticket), Ok)?;
        let is_stored = self.store(&Request::TicketRevoke { network, ticket })?;
        Ok(Outcome::done().unsaved(!is_stored))
    }

    pub(crate) fn ticket_rows(&self, network: Option<NetworkId>) -> Result<Vec<TicketRow>, Error> {
        let Response::Tickets(rows) = self.ask(&Request::TicketList { network })? else {
            return Err(Error::OtherAnswer);
        };
        Ok(rows)
    }

    /// The one valid ticket of this node that has this name, or whose key begins like this.
    fn listed(&self, network: Option<NetworkId>, text: &str) -> Result<TicketKey, Error> {
        let rows = self.ticket_rows(network);
        let mut rows = rows.map_err(|why| Error::NoTicketKey(Box::new(why)))?;
        let text = text.trim().to_lowercase();
        let is_named = |it: &TicketRow| it.name.to_lowercase() == text && !text.is_empty();
        rows.retain(|it| !it.revoked && (is_named(it) || is_start_of_id(&text, &it.ticket)));
        match &rows[..] {
            [row] => Ok(row.ticket),
            [] => Err(Error::UnknownTicket),
            _ => Err(Error::AmbiguousTicket),
        }
    }
}
