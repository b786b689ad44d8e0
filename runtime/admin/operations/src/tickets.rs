//! The tickets that this node has issued.

use crate::error::Error;
use crate::invite::{
    Code, check_code, has_stun, open_code, random_digits, remember_public_relays, use_public_relays,
};
use crate::names::is_start_of_id;
use crate::node::Node;
use crate::operations;
use crate::outcome::{Done, Outcome, text};
use crate::rules::begin_local_search;
use crate::running::{done, is_unsaved};
use messages::ports::control::{Answer, TicketRow};
use messages::roster::AdminRequest;
use messages::{
    Label, Name, NetworkId, NodeId, PUBLIC_DIGITS, Relay, Serves, Ticket, TicketKey, Wall,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

operations! { node, asked;
    /// List this computer's invitations. Without a network, those of its own.
    task "invitations" ListInvitations { network: Option<String> } -> Tickets, Owner
        => tickets(node, asked.network.as_deref());
    /// Revoke an invitation, given by its text, key or name, and remove its computers.
    task "revoke" Revoke { network: Option<String>, ticket: String } -> Done, Owner
        => revoke(node, asked.network.as_deref(), &asked.ticket);
    /// Make a plain ticket, and perhaps a code for it.
    #[derive(Default)]
    json "new_ticket" NewTicket {
        /// Without one: the node's own.
        network: Option<NetworkId>,
        name: String,
        expires: Option<Wall>,
        /// Whether its holders can invite.
        controls: bool,
        /// Whether a network without a relay uses the public ones from now on.
        anywhere: bool,
        with_code: bool,
    } -> MadeTicket, Local => new_ticket(node, asked);
    /// List the tickets as the roster stores them.
    binary "ticket_rows" TicketRows { network: Option<NetworkId> } -> Vec<TicketRow>, Owner
        => ticket_rows(node, asked.network);
    /// Revoke the ticket with this key, without waiting for a roster that starts.
    binary "revoke_ticket" RevokeTicket { network: Option<NetworkId>, ticket: TicketKey }
        -> Done, Owner => revoke_key(node, asked.network, asked.ticket);
    /// Replace a connected member's credential with one from this ticket.
    binary "renew" Renew { network: NetworkId, peer: NodeId, ticket: String } -> (), Local => {
        let Renew { network, peer, ticket } = asked;
        done(node.ask_roster(Some(network), AdminRequest::Renew { peer, ticket })?)
    };
}

/// A new plain ticket.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MadeTicket {
    /// The ticket.
    #[serde(with = "text")]
    pub ticket: Ticket,
    /// What stands for it, if that was asked for.
    pub code: Option<Code>,
    /// Whether it is for the node's own network.
    pub is_own: bool,
    /// Whether it names public relays, which exchange no codes.
    pub is_by_public: bool,
    /// Whether those are new to the user.
    pub adds_public_relays: bool,
    /// Why later starts will not use them.
    pub not_remembered: Option<String>,
    /// Whether its code has turned on the local search for lost members.
    pub begins_local_search: bool,
}

/// The tickets of one network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Tickets {
    /// The revoked ones too.
    pub tickets: Vec<TicketInfo>,
}

/// One issued ticket. Times are seconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TicketInfo {
    /// Its key.
    #[serde(with = "text")]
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
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub computers: Vec<String>,
}

/// Warns of each valid ticket for controllers that followed a revoked one for members of the same
/// name. Stored lists have such pairs from removals. Unnamed tickets are unrelated.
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

/// Lists the tickets of a network; without a name, those of the node's own.
pub(crate) fn tickets(node: &Node, network: Option<&str>) -> Result<Outcome<Tickets>, Error> {
    let network = network.map(|text| node.network_id(text)).transpose()?;
    node.await_roster(network)?;
    let status = node.snapshot().ok();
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
    let rows = ticket_rows(node, network)?;
    let warnings = promotions(&rows);
    let tickets = rows.into_iter().map(info).collect();
    Ok(Outcome::new(Tickets { tickets }).warn(warnings))
}

/// Revokes a ticket, given by its text, its key or its name.
pub(crate) fn revoke(
    node: &Node,
    network: Option<&str>,
    ticket: &str,
) -> Result<Outcome<Done>, Error> {
    let network = network.map(|text| node.network_id(text)).transpose()?;
    let whole = Ticket::parse(ticket).ok();
    let network = network.or_else(|| Some(whole.as_ref()?.grant.grant.network()));
    node.await_roster(network)?;
    let key = whole.map(|it| it.key()).or_else(|| ticket.parse().ok());
    let ticket = key.map_or_else(|| listed(node, network, ticket), Ok)?;
    revoke_key(node, network, ticket)
}

fn revoke_key(
    node: &Node,
    network: Option<NetworkId>,
    ticket: TicketKey,
) -> Result<Outcome<Done>, Error> {
    let answer = node.ask_roster(network, AdminRequest::TicketRevoke { ticket })?;
    node.log(format_args!("revokes the invitation {ticket}"));
    Ok(Outcome::done().unsaved(is_unsaved(&answer)?))
}

fn new_ticket(node: &Node, asked: NewTicket) -> Result<MadeTicket, Error> {
    let digits = asked.with_code.then(random_digits).transpose()?;
    node.await_roster(asked.network)?;
    let network = node.or_own(asked.network)?;
    let is_own = network == node.or_own(None)?;
    if asked.anywhere && !is_own {
        return Err(Error::refused(
            "`--anywhere` works only for this computer's own network. For another network, use \
             `mesh-node invite --anywhere`.",
        ));
    }
    let adds_public_relays = asked.anywhere && !has_stun(node, network) && use_public_relays(node)?;
    let request = AdminRequest::TicketNew {
        // Users who made several codes tell their tickets apart by the first digits, which are no
        // secret: relays are asked for them.
        name: Label::truncated(&match &digits {
            Some(it) if asked.name.is_empty() => format!("code {}", &it[..PUBLIC_DIGITS]),
            Some(_) | None => asked.name,
        }),
        expires: asked.expires,
        controls: asked.controls,
    };
    let Answer::Ticket(text) = node.ask_roster(Some(network), request)? else {
        return Err(Error::OtherAnswer);
    };
    let ticket = Ticket::parse(&text)?;
    if let (Some(_), Err(why)) = (&digits, check_code(&ticket)) {
        // Nobody is to have it.
        revoke_key(node, Some(network), ticket.key())?;
        return Err(why);
    }
    let code = digits.map(|it| open_code(node, text, &it)).transpose()?;
    // The ticket names relays that anybody may use where its node has none of its own.
    let is_public = |it: &Relay| it.serves == Serves::Anybody && it.is_carrier();
    let is_by_public = asked.anywhere && ticket.relays.iter().any(is_public);
    let remembered = is_by_public.then(|| remember_public_relays(node));
    Ok(MadeTicket {
        begins_local_search: code.is_some() && !asked.anywhere && begin_local_search(node),
        not_remembered: remembered.and_then(Result::err).map(|it| it.to_string()),
        ticket,
        code,
        is_own,
        is_by_public,
        adds_public_relays,
    })
}

pub(crate) fn ticket_rows(
    node: &Node,
    network: Option<NetworkId>,
) -> Result<Vec<TicketRow>, Error> {
    let Answer::Tickets(rows) = node.ask_roster(network, AdminRequest::TicketList)? else {
        return Err(Error::OtherAnswer);
    };
    Ok(rows)
}

/// The one valid ticket of this node that has this name, or whose key begins like this.
fn listed(node: &Node, network: Option<NetworkId>, text: &str) -> Result<TicketKey, Error> {
    let rows = ticket_rows(node, network);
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
