//! Tickets, and codes that stand for one: on the local network or at a relay.

use super::status::{snapshot_of, tickets};
use super::view::network_of;
use super::{answer_if_running, answer_of, community, config, order, other_answer, seconds, wall};
use crate::cli::{NewTicket, Ticket as Command};
use crate::file::File;
use crate::print::{self, Output};
use crate::relays::PUBLIC;
use anyhow::{Context, Result, anyhow, ensure};
use messages::{
    Label, List, NetworkId, NodeId, PUBLIC_DIGITS, Serves, Ticket, TicketKey, Wall, relay_url,
};
use node::control::{Request, Response};
use node::store::{Database, Home, NodeSigner, load_or_create, random_bytes};
use node::{JoinError, OwnNetwork, close_community, id_of, membership_of, public_relays, redeem};
use serde_json::json;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::Path;

#[cfg(test)]
mod tests;

/// Digits of a code.
const DIGITS: usize = 8;
/// The home's file of codes that were exchanged, a line each: they are not valid any more.
const USED: &str = platform::home::USED_CODES;
/// How many of them are remembered: a service's command line has one.
const USED_MAX: usize = 16;

/// A code, as a user types it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Code {
    digits: String,
    /// The relay at which the member offers the code; without one, it is on the local network.
    relay: Option<String>,
}

pub(super) fn run(
    home: &Path,
    network: Option<&str>,
    command: Command,
    as_json: bool,
) -> Result<Output> {
    let network = network.map(|text| network_of(home, text)).transpose();
    let network = network.context("--network")?;
    match command {
        Command::New(new) => make(home, network, new, as_json),
        Command::List => {
            let answer = answer_of(home, None, &Request::TicketList { network })?;
            let Response::Tickets(rows) = answer else {
                return Err(other_answer());
            };
            Ok(tickets(&rows))
        }
        Command::Revoke { ticket } => {
            let (of, ticket) = match ticket.parse::<TicketKey>() {
                Ok(key) => (None, key),
                Err(_) => match Ticket::parse(&ticket) {
                    Ok(ticket) => (Some(ticket.grant.grant.network()), ticket.key()),
                    Err(_) => (None, listed(home, network, &ticket)?),
                },
            };
            let network = network.or(of);
            let is_stored = super::store(home, &Request::TicketRevoke { network, ticket })?;
            Ok(Output::new(json!({ "done": true }), ["revoked"]).unsaved(!is_stored))
        }
    }
}

/// The one valid ticket of this node that has this name, or whose name or key begins like this.
fn listed(home: &Path, network: Option<NetworkId>, text: &str) -> Result<TicketKey> {
    const NONE: &str = "this is neither a ticket nor a ticket's key";
    let answer = answer_of(home, None, &Request::TicketList { network }).context(NONE)?;
    let Response::Tickets(mut rows) = answer else {
        return Err(other_answer());
    };
    let text = text.trim().to_lowercase();
    let begins = |whole: String| whole.to_lowercase().starts_with(&text) && !text.is_empty();
    rows.retain(|it| !it.revoked && (begins(it.name.to_string()) || begins(it.ticket.to_string())));
    if rows.iter().any(|it| it.name.to_lowercase() == text) {
        rows.retain(|it| it.name.to_lowercase() == text);
    }
    match &rows[..] {
        [row] => Ok(row.ticket),
        [] => Err(anyhow!("{NONE}, nor the name of one")),
        _ => Err(anyhow!(
            "several tickets fit: name one by its key, as `ticket list` shows it"
        )),
    }
}

fn make(home: &Path, network: Option<NetworkId>, new: NewTicket, as_json: bool) -> Result<Output> {
    let code = new.code.then(random_digits).transpose()?;
    let request = Request::TicketNew {
        network,
        // Users who made several codes tell their tickets apart by the first digits, which are no
        // secret: relays are asked for them.
        name: match &code {
            Some(code) if new.name.is_empty() => format!("code {}", &code[..PUBLIC_DIGITS]),
            Some(_) | None => new.name,
        },
        expires: new.expires_in.as_deref().map(expiry).transpose()?,
        controls: new.controller,
    };
    let is_own = match network {
        Some(network) => {
            let (about, snapshot) = snapshot_of(home)?;
            let mut all = snapshot.networks();
            all.any(|(id, fact)| id == network && fact.owner == about.node)
        }
        None => true,
    };
    if new.anywhere {
        ensure!(
            is_own,
            "--anywhere works only for this node's own network: in another network, use \
             `mesh-node invite --anywhere`"
        );
        use_public_relays(home)?;
    }
    let Response::Ticket(text) = answer_of(home, None, &request)? else {
        return Err(other_answer());
    };
    let ticket = Ticket::parse(&text);
    // The ticket names relays that anybody may use where its node has none of its own.
    let mut relays = ticket.iter().flat_map(|ticket| ticket.relays.iter());
    let is_by_public = new.anywhere && relays.any(|relay| relay.serves == Serves::Anybody);
    let whose = if is_own { OWN_NETWORK } else { OTHER_NETWORK };
    let output = match &code {
        Some(code) => offer(home, &ticket?, text, code)?.note(whose),
        None => {
            let mut output = Output::new(json!({ "ticket": text }), [text]).note(whose);
            let snapshot = snapshot_of(home).ok();
            let outside = snapshot.and_then(|(_, snapshot)| snapshot.relay()?.outside);
            let works = |ticket: &Ticket| where_it_works(ticket, is_own, outside);
            output.notes.extend(ticket.iter().map(works));
            output
        }
    };
    if !is_by_public {
        return Ok(output);
    }
    let output = match code {
        Some(_) => output.note(NO_CODE_ELSEWHERE),
        None => output,
    };
    // The ticket is there, whatever comes of the configuration.
    output.print(as_json);
    remember(home)?;
    Ok(Output::default())
}

/// Printed with a new ticket.
const OWN_NETWORK: &str = "Anybody who has this invitation can join this node's own network until \
                           it expires or you revoke it. For a network that this node joined, use \
                           `mesh-node invite`, or add --network ID.";
const OTHER_NETWORK: &str =
    "Anybody who has this invitation can join that network until it expires or you revoke it.";
/// The note on a code where the network's relays are public ones: those exchange no codes.
const NO_CODE_ELSEWHERE: &str = "Outside the local network, a code needs a relay of your own. \
                                 Without --code this command prints a ticket, which works there \
                                 too.";

/// The wall time after a span like `90s`, `30m`, `12h`, `7d`.
pub(super) fn expiry(text: &str) -> Result<Wall> {
    let micros = seconds(text).and_then(|secs| secs.checked_mul(1_000_000));
    let end = micros.and_then(|micros| wall().0.checked_add(micros));
    let wrong = || format!("--expires-in {text}: write 90s, 30m, 12h or 7d");
    end.map(Wall).with_context(wrong)
}

/// One line for the user who made a ticket. `is_own`: the network is this node's. `outside` is
/// where a relay sees this node.
fn where_it_works(ticket: &Ticket, is_own: bool, outside: Option<SocketAddr>) -> String {
    let advice = if is_own {
        "for friends elsewhere: mesh-node ticket new --anywhere"
    } else {
        "for friends elsewhere, the network's owner must name a relay."
    };
    reach_of(ticket, outside, advice)
}

/// The same, with this advice for a ticket that works in this house alone.
pub(super) fn reach_of(ticket: &Ticket, outside: Option<SocketAddr>, advice: &str) -> String {
    if let Some(relay) = ticket.relays.first() {
        return format!("It works wherever {} is reached.", relay.url);
    }
    match ticket.addrs.iter().find(|addr| is_open(**addr, outside)) {
        Some(addr) => format!("It works where {addr} (UDP) can be reached."),
        None if ticket.addrs.iter().all(|addr| addr.ip().is_loopback()) => {
            "It works only on this computer, because the node listens nowhere else.".to_owned()
        }
        None => format!("It works in this house and over a VPN; {advice}"),
    }
}

/// Lets the running node use public relays, unless it has others.
pub(super) fn use_public_relays(home: &Path) -> Result<()> {
    if !has_relays(home)? {
        print::note(
            "This node has no relay of its own, so from now on it uses the public relays of \
             iroh's makers. These relays see the addresses of this network's members, and when \
             and how much the members send, but never the content. The node also asks your router \
             to forward its port. To undo this, run mesh-node config unset relays, and start the \
             node again.",
        );
    }
    let relays = List::truncated(public_relays());
    order(home, &Request::RelaysNew { relays })
}

/// Lets later starts use them too, unless others are configured.
pub(super) fn remember(home: &Path) -> Result<()> {
    if !has_relays(home)? {
        let mut relays = File::read(home)?.0.relays;
        relays.push(PUBLIC.to_owned());
        config::change(home, "relays", Some(&relays.join(",")))?;
    }
    Ok(())
}

/// Whether a relay is configured that carries packets: those of Nostr do not.
fn has_relays(home: &Path) -> Result<bool> {
    let relays = File::read(home)?.0.relays;
    Ok(relays.iter().any(|text| !community::is_address(text)))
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

/// Lets the running node exchange a code for a ticket, and shows the code.
fn offer(home: &Path, made: &Ticket, ticket: String, digits: &str) -> Result<Output> {
    if let Err(why) = check_code(made) {
        // Revokes the ticket, because nobody is to have it.
        let (network, ticket) = (Some(made.grant.grant.network()), made.key());
        order(home, &Request::TicketRevoke { network, ticket })?;
        return Err(why);
    }
    let (code, elsewhere) = open_code(home, ticket, digits)?;
    let json = json!({ "code": code, "elsewhere": elsewhere });
    let output = Output::new(json, [&*code]).note(format!(
        "On another computer on the same local network, within ten minutes: \
         mesh-node serve --join {code}"
    ));
    Ok(match elsewhere {
        Some(code) => output.note(format!("Anywhere else: mesh-node serve --join {code}")),
        None => output,
    })
}

/// Lets the running node exchange a code for a ticket. Returns the code as it is typed on the local
/// network, and elsewhere.
pub(super) fn open_code(
    home: &Path,
    ticket: String,
    digits: &str,
) -> Result<(String, Option<String>)> {
    let request = Request::TicketCode {
        code: Label::truncated(digits),
        ticket,
    };
    let Response::Offered(relays) = answer_of(home, None, &request)? else {
        return Err(other_answer());
    };
    let (first, last) = digits.split_at(DIGITS / 2);
    let code = format!("{first}-{last}");
    let elsewhere = relays.first().map(|url| at_relay(&code, url));
    Ok((code, elsewhere))
}

pub(super) fn random_digits() -> Result<String> {
    random_bytes().map(new_code).context("no randomness")
}

/// Refuses a code for a ticket that no other computer can use.
pub(super) fn check_code(ticket: &Ticket) -> Result<()> {
    let is_near = ticket.addrs.iter().all(|addr| addr.ip().is_loopback());
    ensure!(
        !ticket.relays.is_empty() || ticket.addrs.is_empty() || !is_near,
        "no other computer can use a code: the node listens only on this computer. Start it with \
         another address in --listen, or in `listen` of config.toml"
    );
    Ok(())
}

/// A code with its relay, as short as it can be typed.
fn at_relay(code: &str, url: &str) -> String {
    let host = url.trim_start_matches("https://").trim_end_matches('/');
    format!("{code}@{host}")
}

/// Each code gets almost equally many of the 2^64 numbers.
fn new_code(random: [u8; 32]) -> String {
    let [a, b, c, d, e, f, g, h, ..] = random;
    let number = u64::from_le_bytes([a, b, c, d, e, f, g, h]) % 10_u64.pow(8);
    format!("{number:0DIGITS$}")
}

/// Reads a code as users write it; `None` where the text is none.
fn code_of(text: &str) -> Option<Code> {
    let (code, relay) = match text.split_once('@') {
        Some((code, relay)) => (code, Some(relay.trim().to_owned())),
        None => (text, None),
    };
    let known = |c: char| c.is_ascii_digit() || c == '-' || c.is_whitespace();
    let digits: String = code.chars().filter(char::is_ascii_digit).collect();
    let is_code = digits.len() == DIGITS && code.chars().all(known);
    is_code.then_some(Code { digits, relay })
}

/// Explains a text that is mistaken for a ticket: an id, or a code with a digit too many or too
/// few.
fn check_ticket(text: &str) -> Result<()> {
    ensure!(
        text.trim().parse::<NodeId>().is_err(),
        "this is a public id, not a ticket: on the node that invites you, `mesh-node ticket new` \
         prints one"
    );
    ensure!(
        !community::is_address(text),
        "this is the address of a community: mesh-node network add joins it"
    );
    let word = text.split('@').next().unwrap_or_default().trim();
    let known = |c: char| c.is_ascii_digit() || c == '-';
    ensure!(
        !(word.contains('-') && word.chars().all(known)),
        "a code has {DIGITS} digits, as in 4821-9037: {text}"
    );
    Ok(())
}

/// Joins with the codes among these texts, and returns the tickets. A code is valid once, so its
/// membership is stored before anything else can fail. A code that nobody exchanges is no error for
/// a home that is in a network.
pub(crate) fn join_by_codes(home: &Path, join: Vec<String>) -> Result<Vec<String>> {
    let is_code = |text: &String| code_of(text).is_some();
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
        let digits = code_of(&text).map(|code| code.digits).unwrap_or_default();
        if used.contains(&digits) {
            continue;
        }
        match ticket_of(text) {
            Ok(ticket) => {
                let joined = membership_of(&ticket, id_of(&signer), wall())?;
                check_other(&signer, &database, joined.network())?;
                database.join(&joined)?;
                used.push(digits);
                let last = &used[used.len().saturating_sub(USED_MAX)..];
                let text = last.join("\n");
                // Without this file the next start looks for the code again, and goes on.
                let _ = std::fs::write(home.path().join(USED), text);
            }
            Err(why) if !database.memberships()?.is_empty() => tracing::warn!("{why:#}"),
            Err(why) => return Err(why),
        }
    }
    Ok(tickets)
}

/// The ticket that a text is or stands for. A code is exchanged for a ticket, and is used up then.
pub(super) fn ticket_of(text: String) -> Result<String> {
    let Some(code) = code_of(&text) else {
        check_ticket(&text)?;
        return Ok(text);
    };
    // Of an address that mesh-relay printed, only the part before `#` matters here.
    let url = |relay: &String| relay_url(relay.split('#').next().unwrap_or_default());
    let relay = code.relay.as_ref().map(url).transpose();
    let form = "write the relay's name after the @, as in 4821-9037@relay.example.org:8443";
    let relay = relay.map_err(|_| anyhow!(form))?;
    let runtime = tokio::runtime::Runtime::new().context("the runtime cannot start")?;
    runtime
        .block_on(redeem(&code.digits, relay.as_deref()))
        .map_err(|why| anyhow!("{why}"))
}

/// Joins by a ticket's text, now or at the node's next start.
pub(super) fn join_network(path: &Path, ticket: &str) -> Result<NetworkId> {
    let request = Request::Join {
        ticket: ticket.to_owned(),
    };
    match answer_if_running(path, &request)? {
        Some(Response::Joined(network)) => Ok(network),
        Some(_) => Err(other_answer()),
        None => {
            let home = Home::open(path)?;
            let signer = load_or_create(&home)?;
            let joined = membership_of(ticket, id_of(&signer), wall())?;
            let database = Database::open(&home)?;
            check_other(&signer, &database, joined.network())?;
            close_community(&database, ticket)?;
            database.join(&joined)?;
            Ok(joined.network())
        }
    }
}

/// Refuses a ticket that a member has made for this node's own network.
fn check_other(signer: &NodeSigner, database: &Database, network: NetworkId) -> Result<()> {
    ensure!(
        OwnNetwork::of(signer, database)?.id() != network,
        JoinError::Own
    );
    Ok(())
}
