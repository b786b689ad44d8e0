//! The records that members share: all that this node has, or those that differ from a peer's.

use super::{Column, Row, Tone, column, span, sparse};
use crate::model::{Model, RecordKey};
use messages::{Kind, Micros, Stamp, Wall};
use std::collections::BTreeSet;

pub(super) const COLUMNS: &[Column] = &[
    column("kind", 11),
    column("author", 12),
    column("here", 14),
    column("there", 14),
    column("id", 0),
];

/// The kinds that members share, and what users call them.
pub(crate) const KINDS: [(Kind, &str); 6] = [
    (Kind::MODEL, "model"),
    (Kind::PRESET, "preset"),
    (Kind::ADDRESSES, "addresses"),
    (Kind::SESSION_CATALOG, "session"),
    (Kind::PROMPT, "prompt"),
    (Kind::TOOL_PERMISSION, "permission"),
];

pub(super) fn rows(model: &Model) -> Vec<Row> {
    let records = &model.records;
    let now = model.snapshot.wall;
    let Some((peer, theirs)) = &records.theirs else {
        let own = records.own.iter();
        // Until a peer has answered that is asked for its records, nothing is known of them.
        let there = records.of.1.map(|_| "unknown".to_owned());
        let row = |(key, stamp): (&RecordKey, &Stamp)| row(key, Some(*stamp), there.clone(), model);
        return own.map(row).collect();
    };
    let ours = records.own.keys().chain(theirs.keys());
    let all: BTreeSet<&RecordKey> = ours.filter(|key| records.has_both(key.0)).collect();
    let pairs = all
        .into_iter()
        .map(|key| (key, records.own.get(key), theirs.get(key)));
    let differ = pairs.filter(|(_, here, there)| here != there);
    let differ: Vec<_> = differ.collect();
    let heading = match differ.is_empty() {
        true => format!("no differences at {}", model.names.node(*peer)),
        false => format!("different at {}", model.names.node(*peer)),
    };
    // Only the last column has room for a sentence.
    let heading = Row::heading("peer", sparse(COLUMNS, [], &heading));
    let differ = differ.into_iter().map(|(key, here, there)| {
        let there = there.map_or_else(|| "missing".to_owned(), |stamp| age(*stamp, now));
        row(key, here.copied(), Some(there), model)
    });
    std::iter::once(heading).chain(differ).collect()
}

fn row(key: &RecordKey, here: Option<Stamp>, there: Option<String>, model: &Model) -> Row {
    let now = model.snapshot.wall;
    let (kind, author, id) = key;
    let known = KINDS.iter().find(|(known, _)| known == kind);
    let kind = known.map_or("other", |(_, name)| *name);
    let here = here.map_or_else(|| "missing".to_owned(), |stamp| age(stamp, now));
    let is_compared = there.is_some();
    let mut details = vec![
        format!("kind    {kind}"),
        format!("author  {author}"),
        format!("id      {id}"),
        format!("here    {here}"),
    ];
    details.extend(there.iter().map(|there| format!("there   {there}")));
    Row {
        key: format!("{kind}/{author}/{id}"),
        tone: match is_compared {
            true => Tone::Slow,
            false => Tone::Plain,
        },
        cells: vec![
            kind.to_owned(),
            model.names.node(*author),
            here,
            there.unwrap_or_default(),
            id.clone(),
        ],
        details,
        ..Row::default()
    }
}

/// When a version of a record was written.
fn age(stamp: Stamp, now: Wall) -> String {
    match now.0.checked_sub(stamp.0) {
        Some(ago) => format!("{} ago", span(Micros(ago))),
        None => "in the future".to_owned(),
    }
}
