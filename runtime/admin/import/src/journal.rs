//! The journal of an import: a line for each finished item, durable before the next one begins.
//!
//! While an import is not finished, its journal is in the home as `importing`, and no key is made
//! there. At the end the journal gets a name of its own below `imported`, by which the same import
//! is recognized.

use crate::disk::Disk;
use crate::plan::Plan;
use crate::steps::Became;
use driver_store::{BEGUN, HomeError, IMPORTING};
use messages::NodeId;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const VERSION: u64 = 1;

/// The journal of one plan in one home.
#[derive(Debug)]
pub(crate) struct Journal {
    /// What became of items, by their place in the plan; nothing of those that are not done.
    pub(crate) done: BTreeMap<u64, Became>,
    /// Its path once all items are done.
    closed: String,
    is_closed: bool,
}

impl Journal {
    /// Continues the journal of this plan and this node, or begins it. The journal of another
    /// import is replaced: what that import did is found when its items are checked.
    pub(crate) fn open(
        disk: &mut impl Disk,
        plan: &Plan,
        from: &str,
        node: NodeId,
    ) -> Result<Self, HomeError> {
        let closed = format!("imported/journal-{:016x}", plan.digest.short());
        let head = json!({
            "kind": "mesh-node import",
            "version": VERSION,
            "plan": plan.digest.to_string(),
            "from": from,
            "node": node.to_string(),
        });
        let head = format!("{head}\n");
        let known = disk.read(IMPORTING)?.unwrap_or_default();
        let known = known.strip_prefix(head.as_bytes());
        // After a power cut at its end the journal may have both names: then it is not closed yet.
        // Without its mark the home may have lost what was done.
        let ended = match known.is_none() && disk.read(BEGUN)?.is_some() {
            true => disk.read(&closed)?,
            false => None,
        };
        let ended = ended.filter(|bytes| node_of(bytes) == Some(node));
        let done = lines(ended.as_deref().or(known).unwrap_or_default());
        if ended.is_none() {
            // A power cut may have torn the last line, and text behind a torn line is not read: the
            // journal is written again.
            let whole = done.iter().map(|(item, became)| line(*item, became));
            let whole: String = std::iter::once(head).chain(whole).collect();
            disk.put(IMPORTING, whole.as_bytes())?;
        }
        Ok(Self {
            done,
            closed,
            is_closed: ended.is_some(),
        })
    }

    /// Notes durably that an item is done.
    pub(crate) fn note(
        &self,
        disk: &mut impl Disk,
        item: u64,
        became: &Became,
    ) -> Result<(), HomeError> {
        disk.append(IMPORTING, line(item, became).as_bytes())?;
        disk.sync(IMPORTING)
    }

    /// Closes the journal: all items are done.
    pub(crate) fn close(self, disk: &mut impl Disk) -> Result<(), HomeError> {
        if !self.is_closed {
            disk.make_folder("imported")?;
            disk.rename(IMPORTING, &self.closed)?;
        }
        // An earlier run may have closed the journal and been killed before this.
        disk.sync_names(&self.closed)
    }
}

/// The node of an import that is not finished; nothing if there is none.
pub(crate) fn unfinished(disk: &impl Disk) -> Result<Option<NodeId>, HomeError> {
    Ok(disk.read(IMPORTING)?.and_then(|bytes| node_of(&bytes)))
}

/// The node that a journal is for, by its head.
fn node_of(journal: &[u8]) -> Option<NodeId> {
    let head = journal.split(|byte| *byte == b'\n').next()?;
    let head: Value = serde_json::from_slice(head).ok()?;
    head.get("node")?.as_str()?.parse().ok()
}

/// A line does not tell whether the item was there before: a run after a crash cannot know.
fn line(item: u64, became: &Became) -> String {
    let line = match became {
        Became::New(what) | Became::Known(what) => json!({ "item": item, "became": what }),
        Became::Left(why) => json!({ "item": item, "left": why }),
    };
    format!("{line}\n")
}

/// Reads all lines that are whole.
fn lines(bytes: &[u8]) -> BTreeMap<u64, Became> {
    let read = |line: &[u8]| {
        let line: Value = serde_json::from_slice(line).ok()?;
        let text = |key| line.get(key).and_then(Value::as_str).map(str::to_owned);
        let became = text("became").map(Became::Known);
        let became = became.or_else(|| text("left").map(Became::Left))?;
        Some((line.get("item")?.as_u64()?, became))
    };
    bytes
        .split(|byte| *byte == b'\n')
        .filter_map(read)
        .collect()
}
