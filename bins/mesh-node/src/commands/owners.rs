//! Who owns a network: `mesh-node members`, `co-owner` and `leave`.

use super::session::Session;
use super::status::snapshot_of;
use super::{client, moving, stop};
use crate::print::Output;
use anyhow::{Context, Result, bail, ensure};
use messages::ports::store::{Asker, Table};
use messages::roster::Offer;
use messages::steward::{Renewal, Renewed};
use messages::{Hold, NetworkId, NodeId, Rank};
use node::commands::{Network, Rejoin, composed, now};
use node::control::Request;
use node::store::{Database, Home, read_key};
use node::{OwnNetwork, id_of};
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;

pub(super) fn members(home: &Path, named: Option<&str>) -> Result<Output> {
    let network = client(home).meant_network(named)?;
    let mut lines = vec![format!("network {} {}", network.name(), network.id)];
    let mut rows: Vec<Value> = Vec::new();
    let (holds, snapshot) = (holds(home, network.me.node), snapshot_of(home)?.1);
    for member in &network.fact.members {
        let (name, role) = (network.names.node(member.node), member.rank.name());
        let is_paused = holds.contains(&(member.node, Hold::Paused));
        let is_asleep = snapshot
            .sleepers()
            .any(|it| it.node == member.node && it.state.is_offered());
        let state = match (member.node == network.me.node, member.is_here) {
            (true, _) if is_paused => "this computer, paused",
            (true, _) => "this computer",
            (_, true) if is_paused => "paused",
            (_, true) => "connected",
            (_, false) if is_asleep => "asleep",
            (_, false) => "not connected",
        };
        lines.push(format!(
            "{name:<24} {role:<10} {state:<13} {}",
            member.node.short()
        ));
        let (node, connected) = (member.node.to_string(), member.is_here);
        rows.push(json!({
            "node": node,
            "name": name,
            "role": role,
            "connected": connected,
            "paused": is_paused,
            "asleep": is_asleep,
        }));
    }
    let json =
        json!({ "network": network.id.to_string(), "name": network.name(), "members": rows });
    Ok(Output::new(json, lines))
}

/// The computers that lend nothing.
fn holds(home: &Path, me: NodeId) -> Vec<(NodeId, Hold)> {
    let is_paused = client(home).rules().is_ok_and(|it| it.rules.is_paused);
    let mut holds = Vec::from_iter(is_paused.then_some((me, Hold::Paused)));
    if let Ok(status) = client(home).snapshot() {
        let peers = status.snapshot.peers();
        holds.extend(peers.filter_map(|(_, node, it)| Some((node, it.inventory.condition.hold?))));
    }
    holds
}

pub(super) fn add(home: &Path, named: Option<&str>, who: &str, is_sure: bool) -> Result<Output> {
    let network = client(home).meant_network(named)?;
    let (member, title) = (network.computer(who)?, network.name());
    let name = network.names.node(member.node);
    ensure!(
        network.me.rank.is_owner(),
        "Only an owner of {title} can add a co-owner."
    );
    // A computer chooses its own name, and may call itself as another person.
    let whole = [&*name, &*member.person, &member.node.to_string()].map(str::to_lowercase);
    ensure!(
        whole.contains(&composed(who.trim()).to_lowercase()),
        "This cannot be undone, so enter the full name if you mean {name}."
    );
    ensure!(
        has_key(&network),
        "{title} was created by an earlier release and cannot have co-owners: it uses this \
         computer's own key, which must not be shared. Run `mesh-node leave` to start a network \
         that can."
    );
    ensure!(
        is_sure,
        "{name} would get the key to {title}, and could then invite and remove anyone. This cannot \
         be undone: the only way to remove a co-owner is to start a new network. Add `--yes` to \
         continue."
    );
    ensure!(
        member.is_here,
        "{name} is not connected. Try again when it is online."
    );
    let (id, node) = (network.id, member.node);
    client(home)
        .order(&Request::GiveKey { network: id, node })
        .with_context(|| name.clone())?;
    let renewal = Renewal {
        // A co-owner's membership has no end.
        expires: None,
        ..Renewal::of(member, Offer::CoOwner)
    };
    let renew = || client(home).change_members(id, &[renewal], &[]);
    if !member.rank.is_owner() && renew()?.renewals != [Renewed::Taken] {
        bail!(
            "{name} has the key, but has not received its new invitation yet. Run this command \
             again."
        );
    }
    let line = format!("{name} is now a co-owner of {title}. Only a new network can undo this.");
    Ok(Output::new(json!({ "co_owner": node.to_string() }), [line]))
}

/// Whether a network has a key of its own: then its founder has a ticket too.
const fn has_key(network: &Network) -> bool {
    network.me.basis.own.is_some()
}

pub(super) fn leave(home: &Path, named: Option<&str>, is_sure: bool) -> Result<Output> {
    moving::identity_of(home)?;
    let session = Session::open(home)?;
    let id = match named.map(str::parse) {
        Some(Ok(id)) => id,
        // Only a running node knows names.
        Some(Err(_)) | None => {
            session.start_node()?;
            let named = named.map(|text| client(home).network_id(text));
            named.unwrap_or_else(|| Ok(client(home).meant_network(None)?.id))?
        }
    };
    let is_by_id = named.is_some_and(|text| text.parse::<NetworkId>().is_ok());
    if own_network(home)?.0 != id {
        if !is_by_id {
            let name = client(home).network(id)?.name();
            ensure!(
                is_sure,
                "This will stop mesh-node and leave {name}. Add `--yes` to continue."
            );
            for Rejoin { name, code } in begin_leaving(home, id)? {
                crate::print::note(&rejoin_line(&name, &code));
            }
            stop(home)?;
        }
        return moving::leave(home, id);
    }
    session.start_node()?;
    let network = client(home).network(id)?;
    ensure!(
        is_sure,
        "{} is this computer's own network. {} This computer will then start a new network. Add \
         `--yes` to continue.",
        network.name(),
        afterwards(&network)
    );
    let mut lines = hand_over(home)?;
    stop(home)?;
    finish_leaving(home, id)?;
    lines.push(format!("left {id}"));
    let output = Output::new(json!({ "left": id.to_string(), "handover": lines }), lines);
    Ok(output.note(
        "mesh-node has stopped. The next time it starts, it will have a new network of its own.",
    ))
}

/// What leaving needs a running node for. Returns the invitations of members who were away.
pub(super) fn begin_leaving(home: &Path, id: NetworkId) -> Result<Vec<Rejoin>> {
    let (network, mut codes) = (client(home).network(id)?, Vec::new());
    if network.me.rank.is_owner() && !network.others().is_empty() {
        hand_over_network(home, id, &mut codes)?;
    }
    Ok(codes)
}

/// The rest, once the node has stopped.
pub(super) fn finish_leaving(home: &Path, id: NetworkId) -> Result<()> {
    if own_network(home)?.0 != id {
        return moving::leave(home, id).map(drop);
    }
    let (signer, home) = (moving::identity_of(home)?, Home::open(home)?);
    let database = Database::open(&home)?;
    OwnNetwork::of(&signer, &database)?.leave(&database, now())?;
    Ok(())
}

/// Nobody can remove an owner, so members list one until it says that it has left.
fn announce_departure(home: &Path, network: &Network) {
    if client(home).order(&Request::Depart(network.id)).is_ok() {
        std::thread::sleep(DEPARTURE);
    }
}

/// The node's own network, and whether that has other members.
fn own_network(home: &Path) -> Result<(NetworkId, bool)> {
    if let Ok((about, snapshot)) = snapshot_of(home) {
        let own = snapshot
            .networks()
            .find(|(_, fact)| fact.owner == about.node);
        let own = own.map(|(id, fact)| (id, fact.members > 1));
        return own.context("mesh-node is still starting. Try again in a moment.");
    }
    let signer = read_key(home)?.context("This folder has no key.")?;
    let home = Home::open(home)?;
    let database = Database::open(&home)?;
    let id = OwnNetwork::of(&signer, &database)?.id();
    let mut rows = database.load(Asker::Roster(id))?.into_iter();
    let me = id_of(&signer).0;
    Ok((
        id,
        rows.any(|(key, _)| key.table == Table::Members && *key.row != me),
    ))
}

/// What becomes of a network without this computer.
fn afterwards(network: &Network) -> String {
    let owners = network.others().iter().filter(|it| it.rank.is_owner());
    let owners: Vec<String> = owners.map(|it| network.names.node(it.node)).collect();
    if network.others().is_empty() {
        return "It has no other members.".to_owned();
    } else if !owners.is_empty() {
        return format!("It continues, owned by {}.", owners.join(" and "));
    }
    let advice = " To avoid that, first add a co-owner with `mesh-node co-owner NAME`.";
    format!(
        "Its members become controllers, who can invite. Without an owner, nobody can remove \
         controllers or change relays.{}",
        if has_key(network) { advice } else { "" }
    )
}

/// What `uninstall` would do to the node's own network, if that has other members.
pub(super) fn warning(home: &Path) -> Option<String> {
    let (id, _) = own_network(home)
        .ok()
        .filter(|(_, has_members)| *has_members)?;
    Some(match client(home).network(id) {
        Ok(network) => format!(
            "This computer owns {}. {}",
            network.name(),
            afterwards(&network)
        ),
        Err(_) => "This computer owns a network. Unless it has a co-owner, its members become \
                   controllers, and nobody can then remove controllers or change relays."
            .to_owned(),
    })
}

/// Makes the members of the node's own network controllers, unless another owner stays. Returns
/// what it did. A node that does not run is started for that.
pub(super) fn hand_over(home: &Path) -> Result<Vec<String>> {
    let Ok((id, true)) = own_network(home) else {
        return Ok(Vec::new());
    };
    hand_over_network(home, id, &mut Vec::new())
}

fn rejoin_line(name: &str, code: &str) -> String {
    format!("To become a controller, {name} must run: mesh-node join {code}")
}

fn hand_over_network(home: &Path, id: NetworkId, codes: &mut Vec<Rejoin>) -> Result<Vec<String>> {
    let session = Session::open(home)?;
    session.start_node()?;
    client(home).wait(MEETING, |_, snapshot| {
        let (_, fact) = snapshot.networks().find(|(of, _)| *of == id)?;
        let is_settled = snapshot.uptime.0 > MEETING.as_micros() as u64;
        (is_settled || fact.members > 1 && fact.active + 1 >= fact.members).then_some(())
    })?;
    let network = client(home).network(id)?;
    let mut lines = Vec::new();
    let has_owner = network.others().iter().any(|it| it.rank.is_owner());
    let plain = network
        .others()
        .iter()
        .filter(|it| it.rank < Rank::Controller);
    let plain = plain.filter(|_| !has_owner);
    let renewals = Vec::from_iter(plain.map(|member| Renewal::of(member, Offer::Controller)));
    let report = (!renewals.is_empty()).then(|| client(home).change_members(id, &renewals, &[]));
    for (renewal, renewed) in renewals
        .iter()
        .zip(report.transpose()?.unwrap_or_default().renewals)
    {
        let name = network.names.node(renewal.node);
        lines.push(match renewed {
            Renewed::Taken => format!("{name} is now a controller."),
            Renewed::Away(code) => {
                let line = rejoin_line(&name, &code);
                codes.push(Rejoin { name, code });
                line
            }
            Renewed::Failed(why) => format!("{name} remains an ordinary member: {why}"),
        });
    }
    lines.push(if has_owner {
        format!("{}: {}", network.name(), afterwards(&network))
    } else {
        let name = network.name();
        format!(
            "{name} continues without an owner, so nobody can remove controllers or change relays."
        )
    });
    announce_departure(home, &network);
    Ok(lines)
}

/// A node that has just started has met its members by then.
const MEETING: Duration = Duration::from_secs(5);
/// A record is published after a quarter of a second, written, and then sent.
const DEPARTURE: Duration = Duration::from_secs(1);
