//! Which computers of a community are connected: a file that the relay writes, and that
//! `members status` reads.

use crate::admission::now;
use crate::home::content_of;
use crate::members::Members;
use anyhow::{Context, Result};
use messages::{Name, NodeId};
use node::operations::Inspect;
use node::store::replace;
use nostr::key::PublicKey;
use serde::{Deserialize, Serialize};
use std::path::Path;

pub(crate) const FILE: &str = "online.json";

/// A connected node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Online {
    pub(crate) node: String,
    pub(crate) member: PublicKey,
    pub(crate) name: Name,
    /// Seconds since 1970.
    pub(crate) since: u64,
    pub(crate) models: Vec<String>,
}

pub(crate) fn write<'a>(path: &Path, all: impl Iterator<Item = &'a Online>) -> Result<()> {
    let text = serde_json::to_vec(&all.collect::<Vec<_>>())?;
    replace(path, &text).with_context(|| format!("{} cannot be written", path.display()))
}

/// Each member on a line, and below it a line for each of its computers that is connected.
pub(crate) fn status(home: &Path) -> Result<Vec<String>> {
    let members = Members::of(home);
    // A relay that was killed has left its file.
    members.order(Inspect {})?;
    let online = content_of(&home.join(FILE))?.map(|it| serde_json::from_slice(&it));
    let online: Vec<Online> = online.transpose()?.unwrap_or_default();
    let mut lines = Vec::new();
    for member in members.read()? {
        let its: Vec<&Online> = online.iter().filter(|it| it.member == member.key).collect();
        let state = if its.is_empty() { "offline" } else { "online" };
        lines.push(format!("{} {state}", member.to_string().trim_end()));
        lines.extend(its.iter().map(|it| it.line(now().as_secs())));
        lines.extend(
            member
                .removed
                .iter()
                .map(|node| format!("  {node} removed")),
        );
    }
    Ok(lines)
}

impl Online {
    fn line(&self, now: u64) -> String {
        let id = self.node.parse().map(|it: NodeId| it.short());
        let span = match now.saturating_sub(self.since) {
            secs @ 0..120 => format!("{secs} s"),
            secs @ 120..7_200 => format!("{} min", secs / 60),
            secs @ 7_200..172_800 => format!("{} h", secs / 3_600),
            secs => format!("{} days", secs / 86_400),
        };
        let models = self.models.join(", ").replace(char::is_control, "");
        let models = Some(&*models).filter(|it| !it.is_empty());
        let name = format!("{} {}", id.unwrap_or_default(), self.name);
        let models = models.unwrap_or("nothing");
        format!("  {} for {span}, serves {models}", name.trim_end())
    }
}
