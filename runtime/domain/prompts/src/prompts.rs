//! Prompts, one for each id.

use crate::counted;
use messages::gossip_store::{PromptPolicy, Shared};
use messages::{Kind, NodeId, Record, SharedPrompt, Stamp};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A prompt that is in force.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PromptRow {
    /// Its id.
    pub id: String,
    /// The node that published it.
    pub author: NodeId,
    /// When it was published, by its author's clock.
    pub stamp: Stamp,
    /// Its content.
    pub prompt: SharedPrompt,
}

/// All prompts that are in force, by id: for each id that of the newest record, unless that removes
/// it. A record from the future counts only if there is no other. Of two with equal stamps, that of
/// the greater author counts, so that every node gets the same result.
#[must_use]
pub fn prompts(shared: &Shared) -> Vec<PromptRow> {
    let own_first = shared.settings.prompts == PromptPolicy::Own;
    let rank = |record: &Record| {
        let is_own = own_first && record.author == shared.me && record.value.is_some();
        let is_due = record.stamp <= shared.horizon;
        (is_own, is_due, record.stamp, record.author)
    };
    let mut versions: BTreeMap<&str, Vec<&Record>> = BTreeMap::new();
    for record in counted(shared, Kind::PROMPT) {
        versions.entry(&record.id).or_default().push(record);
    }
    let read = |record: &Record| {
        let prompt = SharedPrompt::decode(record.value.as_ref()?).ok();
        prompt.filter(|it| !it.removed)
    };
    let row = |(id, mut all): (&str, Vec<&Record>)| {
        all.sort_by_key(|record| Reverse(rank(record)));
        let (newest, older) = all.split_first()?;
        let mut prompt = read(newest)?;
        // A stored edit may have no field for tools, so the last ones stay in force.
        let mut older = older.iter().map_while(|record| read(record));
        prompt.tools = prompt.tools.or_else(|| older.find_map(|it| it.tools));
        Some(PromptRow {
            id: id.to_owned(),
            author: newest.author,
            stamp: newest.stamp,
            prompt,
        })
    };
    versions.into_iter().filter_map(row).collect()
}

/// The prompt of an id.
#[must_use]
pub fn prompt(shared: &Shared, id: &str) -> Option<PromptRow> {
    prompts(shared).into_iter().find(|row| row.id == id)
}
