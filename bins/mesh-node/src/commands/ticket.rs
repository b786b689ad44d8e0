//! Tickets, and codes that stand for one: on the local network or at a relay.

use super::status::snapshot_of;
use super::{client, seconds};
use crate::cli::{NewTicket, Ticket as Command};
use crate::print::{self, Output};
use anyhow::{Context, Result};
use messages::locator::Mapping;
use messages::observer::Snapshot;
use messages::{NetworkId, Relay, Ticket, Wall};
use node::operations::{
    Code, Error, ListInvitations, Revoke, TicketInfo, check_ticket, digits_of, is_local_code, now,
    refuse_own, ticket_of,
};
use node::store::lending::{read_rules, write_rules};
use node::store::{Database, Home, load_or_create};
use node::{id_of, membership_of};
use serde_json::json;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::Path;

#[cfg(test)]
mod tests;

/// The home's file of codes that were exchanged, a line each: they are not valid any more.
const USED: &str = platform::home::USED_CODES;
/// How many of them are remembered: a service's command line has one.
const USED_MAX: usize = 16;

pub(super) const PUBLIC_RELAYS: &str = "This computer has no relay of its own, so from now on it \
                                        will use the public relays run by the makers of iroh. \
                                        These relays see the members' addresses, and when and how \
                                        much they send, but never the content. This computer also \
                                        asks your router to forward its port. To undo this, run \
                                        `mesh-node config unset relays` and restart mesh-node.";

pub(super) const LOCAL_SEARCH: &str = "From now on this computer searches the local network for \
                                       members that it has lost, such as after a new router. \
                                       Strangers cannot recognise it by that. To undo this, run \
                                       `mesh-node network set local-search off`.";

pub(super) fn run(
    home: &Path,
    network: Option<&str>,
    command: Command,
    as_json: bool,
) -> Result<Output> {
    let client = client(home);
    let id = network.map(|text| client.network_id(text)).transpose();
    let id = id.context("--network")?;
    let network = id.map(|it| it.to_string());
    match command {
        Command::New(new) => make(home, id, new, as_json),
        Command::List => {
            let outcome = client.run(ListInvitations { network })?;
            Ok(Output::of(&outcome, outcome.value.tickets.iter().map(line)))
        }
        Command::Revoke { ticket } => Ok(Output::of(
            &client.run(Revoke { network, ticket })?,
            ["revoked"],
        )),
    }
}

fn line(info: &TicketInfo) -> String {
    let state = match (info.revoked, info.closed) {
        (true, _) => "revoked",
        (false, true) => "closed",
        (false, false) => "valid",
    };
    let sort = if info.controller { "controller " } else { "" };
    let line = format!("{} {state} {sort}{}", info.ticket, info.name);
    line.trim_end().to_owned()
}

fn make(home: &Path, network: Option<NetworkId>, new: NewTicket, as_json: bool) -> Result<Output> {
    let made = client(home).get(node::operations::NewTicket {
        network,
        name: new.name,
        expires: new.expires_in.as_deref().map(expiry).transpose()?,
        controls: new.controller,
        anywhere: new.anywhere,
        with_code: new.code,
    })?;
    if made.adds_public_relays {
        print::note(PUBLIC_RELAYS);
    }
    let whose = if made.is_own {
        OWN_NETWORK
    } else {
        OTHER_NETWORK
    };
    let output = match made.code {
        Some(code) => {
            let mut output = show_code(code).note(whose);
            (output.notes).extend(made.begins_local_search.then(|| LOCAL_SEARCH.to_owned()));
            (output.notes).extend(made.is_by_public.then(|| NO_CODE_ELSEWHERE.to_owned()));
            output
        }
        None => {
            let text = made.ticket.to_string();
            let output = Output::new(json!({ "ticket": text }), [text]).note(whose);
            output.note(where_it_works(&made.ticket, made.is_own, outside(home)))
        }
    };
    let Some(why) = made.not_remembered else {
        return Ok(output);
    };
    // The ticket is there, whatever comes of the configuration.
    output.print(as_json);
    Err(Error::Config(why.into()).into())
}

/// Printed with a new ticket.
const OWN_NETWORK: &str = "Anyone who has this invitation can join this computer's own network \
                           until it expires or you revoke it. For a network that this computer has \
                           joined, use `mesh-node invite`, or add `--network ID`.";
const OTHER_NETWORK: &str =
    "Anyone who has this invitation can join that network until it expires or you revoke it.";
/// The note on a code where the network's relays are public ones: those exchange no codes.
const NO_CODE_ELSEWHERE: &str = "Outside the local network, a code needs a relay of your own. \
                                 Without --code this command prints a ticket, which works there \
                                 too.";

/// The wall time after a span like `90s`, `30m`, `12h`, `7d`.
pub(super) fn expiry(text: &str) -> Result<Wall> {
    let micros = seconds(text).and_then(|secs| secs.checked_mul(1_000_000));
    let end = micros.and_then(|micros| now().0.checked_add(micros));
    let wrong = format!("--expires-in {text}: use a time such as 90s, 30m, 12h or 7d");
    Ok(Wall(end.ok_or(Error::InvalidSetting(wrong))?))
}

/// One line for the user who made a ticket. `is_own`: the network is this node's. `outside` is
/// where a relay sees this node.
fn where_it_works(ticket: &Ticket, is_own: bool, outside: Option<SocketAddr>) -> String {
    let advice = if is_own {
        "For friends elsewhere, run `mesh-node ticket new --anywhere`."
    } else {
        "For friends elsewhere, the network's owner must add a relay."
    };
    reach_of(ticket, outside, advice)
}

/// The same, with this advice for a ticket that works in this house alone.
pub(super) fn reach_of(ticket: &Ticket, outside: Option<SocketAddr>, advice: &str) -> String {
    let find = |is: fn(&Relay) -> bool| ticket.relays.iter().find(|it| is(it));
    if find(Relay::is_carrier).is_none()
        && find(Relay::is_nostr).is_some()
        && find(Relay::is_stun).is_some()
    {
        return "It works in other homes too, if both routers keep their ports. `mesh-node doctor` \
                says whether this one does."
            .to_owned();
    }
    if let Some(relay) = find(|it| !it.is_stun()) {
        return format!("It works wherever {} can be reached.", relay.url);
    }
    match ticket.addrs.iter().find(|addr| is_open(**addr, outside)) {
        Some(addr) => format!("It works where {addr} (UDP) can be reached."),
        None if ticket.addrs.iter().all(|addr| addr.ip().is_loopback()) => {
            "It works only on this computer, because mesh-node does not listen on any network \
             address."
                .to_owned()
        }
        None => format!("It works on this local network and over a VPN. {advice}"),
    }
}

/// Where the running node is seen from outside.
pub(super) fn outside(home: &Path) -> Option<SocketAddr> {
    seen_at(&snapshot_of(home).ok()?.1)
}

/// Where a relay or a STUN server sees a node.
pub(super) fn seen_at(snapshot: &Snapshot) -> Option<SocketAddr> {
    snapshot.relay().and_then(|it| it.outside).or_else(|| {
        let Mapping::KeepsPorts(ip) = snapshot.mapping()? else {
            return None;
        };
        let mut addrs = snapshot.networks().flat_map(|(_, fact)| fact.addrs.iter());
        addrs.find(|it| it.ip() == ip).copied()
    })
}

/// Whether everybody reaches this node at an address: one of its own, or one whose port a router
/// forwards. At the address where a relay sees the node, a router lets in answers, and perhaps
/// other packets.
pub(super) fn is_open(address: SocketAddr, outside: Option<SocketAddr>) -> bool {
    // This sends nothing: the system knows its own addresses.
    let is_own = || UdpSocket::bind((address.ip(), 0)).is_ok();
    is_public(address.ip()) && (outside != Some(address) || is_own())
}

/// Whether an address is one on the internet.
fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(ip) => {
            let [first, second, ..] = ip.octets();
            // Carriers share 100.64.0.0/10 among their customers; VPNs use it too.
            let is_shared = first == 100 && (64..128).contains(&second);
            !(ip.is_private() || ip.is_loopback() || ip.is_link_local() || is_shared)
        }
        // Only 2000::/3 is routed.
        IpAddr::V6(ip) => ip.segments()[0] >> 13 == 1,
    }
}

fn show_code(
    Code {
        here: code,
        elsewhere,
    }: Code,
) -> Output {
    let json = json!({ "code": code, "elsewhere": elsewhere });
    let output = Output::new(json, [&*code]).note(format!(
        "On another computer on the same local network, within ten minutes: \
         mesh-node serve --join {code}"
    ));
    match elsewhere {
        Some(code) => output.note(format!("Anywhere else: mesh-node serve --join {code}")),
        None => output,
    }
}

/// Joins with the codes among these texts, and returns the tickets. A code is valid once, so its
/// membership is stored before anything else can fail. A code that nobody exchanges is no error for
/// a home that is in a network.
pub(crate) fn join_by_codes(home: &Path, join: Vec<String>) -> Result<Vec<String>> {
    let is_code = |text: &String| digits_of(text).is_some();
    let (codes, tickets): (Vec<_>, Vec<_>) = join.into_iter().partition(is_code);
    tickets.iter().try_for_each(|text| check_ticket(text))?;
    if codes.is_empty() {
        return Ok(tickets);
    }
    let home = Home::open(home)?;
    let signer = load_or_create(&home)?;
    let database = Database::open(&home)?;
    let used = std::fs::read_to_string(home.path().join(USED)).unwrap_or_default();
    let mut used: Vec<String> = used.lines().map(str::to_owned).collect();
    for text in codes {
        // A service still names the code with which the node first joined.
        let digits = digits_of(&text).unwrap_or_default();
        if used.contains(&digits) {
            continue;
        }
        let is_local = is_local_code(&text);
        match ticket_of(&text) {
            Ok(ticket) => {
                let joined = membership_of(&ticket, id_of(&signer), now())?;
                refuse_own(&signer, &database, joined.network())?;
                database.join(&joined)?;
                used.push(digits);
                let last = &used[used.len().saturating_sub(USED_MAX)..];
                let text = last.join("\n");
                // Without this file the next start looks for the code again, and goes on.
                let _ = std::fs::write(home.path().join(USED), text);
                if is_local && let Err(why) = begin_local_search(home.path()) {
                    tracing::warn!("the search for lost members was not turned on: {why}");
                }
            }
            Err(why) if !database.memberships()?.is_empty() => tracing::warn!("{why:#}"),
            Err(why) => return Err(why.into()),
        }
    }
    Ok(tickets)
}

/// For a home that this process holds, before its node starts.
fn begin_local_search(home: &Path) -> Result<(), String> {
    let mut rules = read_rules(home)?;
    if rules.begin_local_search() {
        write_rules(home, &rules)?;
        tracing::info!("{LOCAL_SEARCH}");
    }
    Ok(())
}
