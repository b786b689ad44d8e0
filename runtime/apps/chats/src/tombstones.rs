//! Deletions that hold for this disk alone.

use crate::{ChatId, Ctx};
use actor::{Failure, Outcome};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// As many as a computer holds chats. Beyond it the oldest is forgotten.
const TOMBSTONES_MAX: usize = 50_000;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tombstones {
    /// What their keys begin with.
    prefix: String,
    /// When each chat was deleted, in seconds since 1970.
    times: BTreeMap<ChatId, u64>,
}

impl Tombstones {
    pub(crate) fn load(ctx: &Ctx, prefix: &str) -> Result<Self, Failure> {
        let mut times = BTreeMap::new();
        for key in ctx.keys() {
            if let Some(id) = key.strip_prefix(prefix) {
                times.insert(id.parse()?, ctx.load(key)?.unwrap_or(0));
            }
        }
        Ok(Self {
            prefix: prefix.to_owned(),
            times,
        })
    }

    pub(crate) fn contains(&self, id: ChatId) -> bool {
        self.times.contains_key(&id)
    }

    pub(crate) fn insert(&mut self, ctx: &mut Ctx, id: ChatId) -> Outcome {
        if self.times.len() >= TOMBSTONES_MAX
            && let Some((&oldest, _)) = self.times.iter().min_by_key(|(_, at)| **at)
        {
            self.remove(ctx, oldest);
        }
        let now = ctx.unix_time().as_secs();
        self.times.insert(id, now);
        Ok(ctx.save(&format!("{}{id}", self.prefix), &now)?)
    }

    /// Returns whether it was there.
    pub(crate) fn remove(&mut self, ctx: &mut Ctx, id: ChatId) -> bool {
        self.times
            .remove(&id)
            .inspect(|_| ctx.delete(&format!("{}{id}", self.prefix)))
            .is_some()
    }
}
