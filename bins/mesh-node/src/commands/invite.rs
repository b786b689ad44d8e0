//! `mesh-node invite` and `mesh-node join`.

use super::session::start_for_good;
use super::status::snapshot_of;
use super::ticket::{self, join_network, ticket_of};
use super::view::{Network, name_of, wait};
use crate::cli::Invite;
use crate::print::{self, Output};
use anyhow::{Context, Result, ensure};
use messages::observer::Snapshot;
use messages::roster::{AdminRequest, Choice, Offer};
use messages::{Grant, List, Mark, Name, NetworkId, Rank, Right, Ticket, Wall};
use node::lending::Day;
use node::store::{Database, Home};
use qrcode::render::unicode::Dense1x2;
use qrcode::{EcLevel, QrCode};
use serde_json::json;
use std::collections::BTreeSet;
use std::io::{IsTerminal, Read};
use std::path::Path;
use std::time::Duration;

pub(super) fn invite(home: &Path, arguments: &Invite, as_json: bool) -> Result<Output> {
    let person = arguments.name.as_deref().map(name_of).transpose()?;
    let person = person.unwrap_or_default();
    let expires = arguments.expires_in.as_deref().map(ticket::expiry);
    let expires = expires.transpose()?;
    let network = Network::meant(home, arguments.of.network.as_deref())?;
    check_right(&network)?;
    if arguments.anywhere && network.fact.relays.is_empty() {
        use_public_relays(&network)?;
    }
    let ticket = network.invite(&person, expires, Offer::Usual)?;
    // One ticket for both: whoever is removed after joining by the code has no link left.
    let open = || ticket::open_code(home, ticket.to_string(), &ticket::random_digits()?);
    let code = ticket::check_code(&ticket).is_ok().then(open);
    let code = code.transpose().unwrap_or_else(|why| {
        print::error(&format!("there is no code: {}", print::sentence(&why)));
        None
    });
    let (link, name) = (ticket.link(), network.name());
    // Capitals take the least room in a QR code.
    let picture = QrCode::with_error_correction_level(link.to_uppercase(), EcLevel::L);
    if let Some(picture) = picture
        .ok()
        .filter(|_| !as_json && std::io::stdout().is_terminal())
    {
        print::picture(&picture.render::<Dense1x2>().build());
    }
    let (code, elsewhere) = code.unzip();
    let elsewhere = elsewhere.flatten();
    let who = Some(&*person).filter(|it| !it.is_empty());
    let mut lines = vec![format!(
        "This invites {} to the network {name}.",
        who.unwrap_or("somebody")
    )];
    let codes = [("On this local network", &code), ("Anywhere", &elsewhere)];
    lines.extend(codes.iter().filter_map(|(place, code)| {
        let code = code.as_ref()?;
        Some(format!(
            "{place}, one computer, within ten minutes: mesh-node join {code}"
        ))
    }));
    let until = until(&ticket, &person, expires);
    lines.push(format!(
        "For anybody who has the link, {until}: mesh-node join {link}"
    ));
    lines.push(reach(&network, &ticket));
    let json = json!({
        "network": network.id.to_string(),
        "name": name,
        "person": who,
        "code": code,
        "elsewhere": elsewhere,
        "link": link,
        "ticket": ticket.to_string(),
        "expires": expires.map(Wall::as_secs),
        "may_invite": ticket.right == Right::Controller,
    });
    Ok(Output::new(json, lines))
}

fn check_right(network: &Network<'_>) -> Result<()> {
    let may = network
        .others()
        .iter()
        .filter(|it| it.rank >= Rank::Controller);
    let may: Vec<String> = may.take(3).map(|it| network.names.node(it.node)).collect();
    let later = if network.me.rank == Rank::Guest {
        " It can once it has met a computer of an owner, if the owners let members invite."
    } else {
        ""
    };
    ensure!(
        network.me.rank >= Rank::Controller,
        "This computer cannot invite to {}.{later} Ask {}.",
        network.name(),
        Some(may.join(" or "))
            .filter(|it| !it.is_empty())
            .unwrap_or_else(|| "its owner".into())
    );
    Ok(())
}

fn use_public_relays(network: &Network<'_>) -> Result<()> {
    if network.is_own {
        ticket::use_public_relays(network.home)?;
        return ticket::remember(network.home);
    }
    let relays = Choice::Relays(List::truncated(node::public_relays()));
    network.ask(AdminRequest::Choose(relays))?;
    print::note(
        "The network has no relay, so from now on its members use the public relays of iroh's \
         makers. These relays see the members' addresses, and when and how much they send, but \
         never the content. This node also asks your router to forward its port. To undo this, \
         run mesh-node network set relays none.",
    );
    Ok(())
}

fn until(ticket: &Ticket, person: &Name, expires: Option<Wall>) -> String {
    let above = match &ticket.right {
        Right::Delegated(by) => by.by.grant.grant.expires,
        Right::Member | Right::Controller => None,
    };
    match expires.into_iter().chain(above).min() {
        Some(end) => {
            let minutes = end.as_secs() % Day::SECS / 60;
            let (date, hour, minute) = (node::date_of(Day::of(end)), minutes / 60, minutes % 60);
            format!("until the membership ends on {date} at {hour:02}:{minute:02} UTC")
        }
        None if person.is_empty() => "until you revoke it".to_owned(),
        None => format!("until you remove {person}"),
    }
}

fn reach(network: &Network<'_>, ticket: &Ticket) -> String {
    let snapshot = snapshot_of(network.home).ok();
    let outside = snapshot.and_then(|(_, snapshot)| snapshot.relay()?.outside);
    let advice = "a friend in another home needs a relay: add --anywhere to use public ones";
    ticket::reach_of(ticket, outside, advice)
}

pub(super) fn join(home: &Path, text: String, may_start: bool) -> Result<Output> {
    let text = ticket_of(if text == "-" { piped()? } else { text })?;
    let grant = Ticket::parse(&text).ok().map(|ticket| ticket.grant.grant);
    let is_invitation = grant.as_ref().is_some_and(|it| it.mark() != Mark::Plain);
    let was_member = grant
        .as_ref()
        .is_some_and(|it| is_member(home, it.network()));
    // A ticket would take from a co-owner what it is, and a join ends the network's sessions.
    let stays = |it: &Grant| node::key_file(home, it.owner).exists() || is_connected_by(home, it);
    let kept = grant.filter(|it| was_member && stays(it));
    let network = kept.map_or_else(|| join_network(home, &text), |it| Ok(it.network()))?;
    let json = json!({ "network": network.to_string(), "was_member": was_member });
    let mut output = Output::new(json, [format!("joined {network}")]);
    if !is_invitation {
        let already = was_member.then_some("This computer was a member already.");
        output.notes.extend(already.map(str::to_owned));
        return Ok(output.note(format!(
            "This network has its own prompts, permissions and settings: to use them, add \
             --network {network} to a command."
        )));
    }
    if snapshot_of(home).is_err() {
        if !may_start {
            return Ok(output.note("The node joins when it starts: mesh-node serve"));
        }
        start_for_good(home).context("this computer is a member now")?;
        output = output.note(
            "The node runs until you log out, or run `mesh-node stop`. `mesh-node service install` \
             starts it at each login.",
        );
    }
    describe(home, network, was_member, output)
}

/// The code or the link on the standard input, where other users of this computer cannot read it.
fn piped() -> Result<String> {
    let text = std::io::read_to_string(std::io::stdin().take(LINK_BYTES_MAX));
    let text = text.context("the standard input is no text in UTF-8")?;
    Ok(text.trim_start_matches('\u{feff}').trim().to_owned())
}

/// Whether the running node has sessions that this very ticket admits it to.
fn is_connected_by(home: &Path, grant: &Grant) -> bool {
    let id = grant.network();
    snapshot_of(home).is_ok_and(|(_, snapshot)| {
        let own = snapshot.members().find(|(of, _)| *of == id);
        let own = own.and_then(|(_, fact)| fact.members.first()?.basis.own);
        let mut networks = snapshot.networks();
        own == Some(grant.ticket) && networks.any(|(of, fact)| of == id && fact.active > 0)
    })
}

fn is_member(home: &Path, network: NetworkId) -> bool {
    if let Ok((_, snapshot)) = snapshot_of(home) {
        let mut all = snapshot.networks();
        return all.any(|(id, fact)| id == network && fact.refused.is_none());
    }
    let has_key = home.join(node::store::KEY_FILE).exists();
    let joined = has_key.then(|| Database::open(&Home::open(home)?)?.memberships());
    joined.is_some_and(|all| all.is_ok_and(|all| all.iter().any(|it| it.network() == network)))
}

/// Says what can be used now, once the node has met the members.
fn describe(home: &Path, id: NetworkId, was_member: bool, mut output: Output) -> Result<Output> {
    let models_in = |snapshot: &Snapshot| {
        let peers = snapshot.peers().filter(|(of, ..)| *of == id);
        let models = peers.flat_map(|(.., peer)| &peer.models);
        BTreeSet::from_iter(models.map(ToString::to_string))
    };
    let met = wait(home, MEETING, |_, snapshot| {
        let (_, fact) = snapshot.networks().find(|(of, _)| *of == id)?;
        (fact.active > 0).then_some(())
    })?;
    if met.is_some() {
        wait(home, OFFERS, |_, it| {
            let mut facts = it.members();
            let is_named = facts.any(|(of, fact)| of == id && !fact.name.is_empty());
            (is_named && !models_in(it).is_empty()).then_some(())
        })?;
    }
    let (network, (_, snapshot)) = (Network::of(home, id)?, snapshot_of(home)?);
    let mut facts = snapshot.networks().filter(|(of, _)| *of == id);
    let refused = facts.find_map(|(_, fact)| fact.refused.clone().filter(|_| met.is_none()));
    let (name, models) = (network.name(), Vec::from_iter(models_in(&snapshot)));
    let me = network.names.node(network.me.node);
    output.lines = vec![match (&refused, was_member) {
        (Some(why), _) => format!("The network {name} does not let this computer in: {why}"),
        (None, true) => {
            format!("This computer is a member of the network {name} already, as {me}.")
        }
        (None, false) => format!("This computer has joined the network {name}, as {me}."),
    }];
    output
        .lines
        .extend(refused.is_none().then(|| match models.first() {
            Some(first) => format!(
                "You can use {} now: mesh-node run {first}",
                models.join(", ")
            ),
            None if met.is_some() => "No member offers a model at the moment.".to_owned(),
            None => "No member is reached yet: `mesh-node doctor` says why.".to_owned(),
        }));
    output.is_failure = refused.is_some();
    output.json["refused"] = refused.as_deref().into();
    output.json["reached"] = met.is_some().into();
    output.json["name"] = name.into();
    output.json["models"] = models.into();
    Ok(output)
}

/// A dial over a relay, and a handshake.
const MEETING: Duration = Duration::from_secs(8);
/// The first member introduces the others, and those are dialled.
const OFFERS: Duration = Duration::from_secs(2);
/// Several times the longest link.
const LINK_BYTES_MAX: u64 = 64 << 10;
