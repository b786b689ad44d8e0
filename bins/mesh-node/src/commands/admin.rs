//! `mesh-node admin`: which other nodes may look into this one.

use super::node_of;
use super::status::snapshot_of;
use crate::cli::{Admin, RoleName};
use crate::print::Output;
use anyhow::{Result, bail, ensure};
use messages::{MemberFact, NodeId};
use node::Admins;
use node::operations::{Error, ListAccess, Role, composed, lock_home};
use serde_json::json;
use std::collections::BTreeSet;
use std::path::Path;

pub(super) fn run(home: &Path, command: Admin) -> Result<Output> {
    // Never ask the node while the home is locked: its operations may be waiting for that lock.
    let snapshot = || snapshot_of(home).ok().map(|(_, it)| it);
    let (what, node) = match command {
        Admin::Grant { node, role } => {
            // A short id may be another node's, which was made to look alike.
            let node = node
                .trim()
                .to_lowercase()
                .parse::<NodeId>()
                .ok()
                .or_else(|| named(home, &node));
            let node = node.ok_or(Error::NoSuchComputer(
                "Enter a name that fits only one computer, such as ben or ben/laptop, or its full \
                 id. To see the id, run `mesh-node identity show` on that computer.",
            ))?;
            let snapshot = snapshot();
            let _edit = lock_home(home)?;
            let mut admins = Admins::read(home)?;
            match role {
                RoleName::Viewer => admins.grant(node, Role::Viewer),
                RoleName::Operator => admins.grant(node, Role::Operator),
                RoleName::Manager => admins.set_manager(node, true),
            }
            if let Some(snapshot) = &snapshot {
                admins.bind(snapshot);
            }
            admins.write(home)?;
            ("granted", node)
        }
        Admin::Revoke { node } => {
            let text = node.trim().to_lowercase();
            ensure!(!text.is_empty(), "Enter a computer's name or id.");
            // An id needs no node, so one that hangs cannot delay this.
            let admins = Admins::read(home)?;
            let granted = admins.iter().map(|(node, _)| node);
            let alike = granted.filter(|node| node.to_string().starts_with(&text));
            let mut alike = Vec::from_iter(BTreeSet::from_iter(alike));
            if alike.is_empty() {
                let named = node_of(home, &node).ok();
                alike.extend(named.filter(|it| admins.iter().any(|(known, _)| known == *it)));
            }
            let [node] = alike[..] else {
                let advice = "Name one computer that has access. See `mesh-node admin list`.";
                bail!(Error::NoSuchComputer(advice));
            };
            let _edit = lock_home(home)?;
            let mut admins = Admins::read(home)?;
            admins.revoke(node);
            admins.write_revocation(home)?;
            ("revoked", node)
        }
        Admin::List => return Ok(list(home, &Admins::read(home)?)),
    };
    let json = json!({ what: node.to_string() });
    let output = Output::new(json, [format!("{what} {node}")]);
    let names = snapshot().map(|it| it.names()).unwrap_or_default();
    Ok(match names.nodes().find(|(of, _)| *of == node) {
        Some((_, name)) => output.note(format!("That computer is {name}.")),
        None => output,
    })
}

fn list(home: &Path, admins: &Admins) -> Output {
    let access = super::client(home)
        .get(ListAccess {})
        .map(|it| it.access)
        .unwrap_or_default();
    let is_suspended = |node, role| {
        access
            .iter()
            .any(|it| it.suspended && it.id == format!("{role}:{node}"))
    };
    let rows = admins.iter().map(|(node, role)| {
        let mut row = json!({ "node": node.to_string(), "role": role });
        if is_suspended(node, role) {
            row["suspended"] = true.into();
        }
        row
    });
    let names = snapshot_of(home)
        .map(|(_, it)| it.names())
        .unwrap_or_default();
    let lines = admins.iter().map(|(node, role)| {
        let name = names.nodes().find(|(of, _)| *of == node);
        let line = format!("{node} {role} {}", name.map_or("", |(_, name)| name));
        line.trim_end().to_owned()
            + if is_suspended(node, role) {
                " (suspended)"
            } else {
                ""
            }
    });
    let json = json!({ "admins": rows.collect::<Vec<_>>() });
    Output::new(json, lines)
}

/// The only computer in any network that has this whole name, or whose person has it. A person's
/// name is signed, but any computer can call itself `laptop`. So a computer without a person
/// counts only if it is an owner, and no other computer has that name.
fn named(home: &Path, text: &str) -> Option<NodeId> {
    let (snapshot, text) = (
        snapshot_of(home).ok()?.1,
        composed(text.trim()).to_lowercase(),
    );
    let names = snapshot.names();
    let has_it = |it: &&MemberFact| {
        let whole = [
            names.node(it.node),
            format!("{}/{}", it.person, it.computer),
            it.person.to_string(),
        ];
        whole.iter().any(|name| name.to_lowercase() == text)
    };
    let members = snapshot.members().flat_map(|(_, fact)| &fact.members);
    let named = members.filter(|it| !it.person.is_empty() || it.rank.is_owner());
    let mut found = BTreeSet::from_iter(named.filter(has_it).map(|it| it.node));
    found
        .pop_first()
        .filter(|_| !text.is_empty() && found.is_empty())
}
