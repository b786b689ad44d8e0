//! `mesh-node admin`: which other nodes may look into this one.

use super::config;
use super::status::snapshot_of;
use crate::cli::{Admin, RoleName};
use crate::print::Output;
use anyhow::{Context, Result, bail, ensure};
use messages::NodeId;
use node::Admins;
use node::control::Role;
use serde_json::json;
use std::path::Path;

pub(super) fn run(home: &Path, command: Admin) -> Result<Output> {
    let _edit = match command {
        Admin::List => None,
        Admin::Grant { .. } | Admin::Revoke { .. } => Some(config::begin(home)?),
    };
    let mut admins = Admins::read(home)?;
    let (what, node) = match command {
        Admin::Grant { node, role } => {
            // A short id may be another node's, which was made to look alike.
            let node = node.trim().to_lowercase().parse::<NodeId>();
            let node =
                node.context("write the whole id, as `mesh-node identity show` prints it")?;
            let role = match role {
                RoleName::Viewer => Role::Viewer,
                RoleName::Operator => Role::Operator,
            };
            admins.grant(node, role);
            ("granted", node)
        }
        Admin::Revoke { node } => {
            let text = node.trim().to_lowercase();
            ensure!(!text.is_empty(), "write a node's id, or its beginning");
            let granted = admins.iter().map(|(node, _)| node);
            let alike = granted.filter(|node| node.to_string().starts_with(&text));
            let alike: Vec<NodeId> = alike.collect();
            let [node] = alike[..] else {
                bail!("`mesh-node admin list` shows which nodes have a grant: name one of them");
            };
            admins.revoke(node);
            ("revoked", node)
        }
        Admin::List => {
            let rows = admins.iter();
            let rows = rows.map(|(node, role)| json!({ "node": node.to_string(), "role": role }));
            let lines = admins.iter().map(|(node, role)| format!("{node} {role}"));
            let json = json!({ "admins": rows.collect::<Vec<_>>() });
            return Ok(Output::new(json, lines));
        }
    };
    admins.write(home)?;
    let json = json!({ what: node.to_string() });
    Ok(Output::new(json, [format!("{what} {node}")]))
}

/// The node that an id names, or the beginning of one that this node is connected with.
pub(super) fn node_of(home: &Path, text: &str) -> Result<NodeId> {
    let text = text.trim().to_lowercase();
    ensure!(!text.is_empty(), "write a node's id, or its beginning");
    if let Ok(node) = text.parse() {
        return Ok(node);
    }
    let (_, snapshot) = snapshot_of(home).with_context(|| {
        format!("{text} is not a whole node id, and the connected nodes cannot be listed")
    })?;
    let mut alike: Vec<NodeId> = Vec::new();
    for (_, peer, _) in snapshot.peers() {
        if peer.to_string().starts_with(&text) && !alike.contains(&peer) {
            alike.push(peer);
        }
    }
    match alike[..] {
        [node] => Ok(node),
        [] => bail!("no connected node's id begins with {text}: `mesh-node status` lists them"),
        _ => bail!("the ids of several connected nodes begin with {text}: write more of it"),
    }
}
