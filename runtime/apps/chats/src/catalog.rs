//! The records of all chats, and which versions are on this disk. Each change is saved in its step.

mod deletions;
mod released;

use crate::record::{Entry, Head, Live, NOWHERE, Record};
use crate::store::{Clock, Content, Digest, Label, Summary};
use crate::tombstones::Tombstones;
use crate::version::Version;
use crate::{ChatId, Ctx};
use actor::{Failure, Outcome};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The chats of two full computers, or of one with as many tombstones. Beyond it the oldest
/// tombstone goes.
const RECORDS_MAX: usize = 100_000;
/// After more writes apart, a tombstone without a clock spares only those of the current branch.
const HISTORY_MAX: usize = 32;
/// Bytes of records in one message.
const PAGE_BYTES: usize = 128 << 10;

const RECORD: &str = "record/";
const HELD: &str = "held/";
const DOOMED: &str = "doomed/";
const SHARED: &str = "shared";

/// A chat's file on this disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Held {
    pub(crate) version: Version,
    pub(crate) digest: Digest,
    /// Unknown after a migration, until the file has been read.
    pub(crate) content: Option<Content>,
    pub(crate) first: Clock,
    /// The ranks of its last versions, each with its [`Content::messages`]. They tell what a
    /// tombstone without a clock has deleted.
    pub(crate) history: Vec<((u64, u64), u64)>,
    /// Whether it was stored before chats had branches, and has not been merged since.
    pub(crate) is_flat: bool,
    pub(crate) turns: u32,
    pub(crate) label: Label,
    /// The incarnation that has made its last edit, and so may continue that run. A restored backup
    /// must not repeat the numbers of edits that others have seen.
    writer: Option<u64>,
}

impl Held {
    pub(crate) fn is(&self, head: &Head) -> bool {
        self.digest == head.digest && self.version == head.version
    }

    /// How many of a file's turns were here already. Nothing if the file has lost something.
    fn turns_kept_in(&self, file: &Summary) -> Option<u32> {
        let (before, now) = (self.content?, file.content);
        let has_pictures =
            now.pictures == before.pictures || now.picture_bytes > before.picture_bytes;
        let earlier = file
            .history
            .iter()
            .find(|(messages, _)| *messages == before.messages);
        earlier.filter(|_| has_pictures).map(|(_, turns)| *turns)
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Catalog {
    /// Each with the number of its last change here.
    records: BTreeMap<ChatId, (u64, Entry)>,
    changes: BTreeMap<u64, ChatId>,
    latest: u64,
    /// The tombstones up to this number have gone to a linked computer.
    shared: u64,
    held: BTreeMap<ChatId, Held>,
    /// Chats that were deleted here, and whose files may still exist.
    doomed: BTreeSet<ChatId>,
    /// The chats that were deleted without a link.
    private: Tombstones,
    /// Those of other browsers, which cannot crowd the user's own out.
    pub(crate) foreign: Tombstones,
    incarnation: u64,
    /// A hash of the marks that restores have left; zero without any.
    restores: u32,
    /// Chats whose file may not be what their record asks for.
    pub(crate) unsettled: BTreeSet<ChatId>,
    /// Deleted chats of which something may be left on the disk.
    pub(crate) unswept: BTreeSet<ChatId>,
    /// Whether this computer has changed a record since its last announcement.
    pub(crate) has_updates: bool,
}

impl Catalog {
    pub(crate) fn load(ctx: &mut Ctx) -> Result<Self, Failure> {
        let mut catalog = Self {
            incarnation: ctx.random(),
            private: Tombstones::load(ctx, "private/")?,
            foreign: Tombstones::load(ctx, "foreign/")?,
            shared: ctx.load(SHARED)?.unwrap_or(0),
            ..Self::default()
        };
        for key in ctx.keys() {
            if let Some(id) = key.strip_prefix(RECORD) {
                catalog
                    .records
                    .extend(Some(id.parse()?).zip(released::entry(ctx, key)?));
            } else if let Some(id) = key.strip_prefix(HELD) {
                catalog
                    .held
                    .extend(Some(id.parse()?).zip(released::held(ctx, key)?));
            } else if let Some(id) = key.strip_prefix(DOOMED) {
                catalog.doomed.insert(id.parse()?);
            } else if key.starts_with(crate::RESTORE) {
                catalog.restores = key.bytes().fold(catalog.restores, |all, it| {
                    all.wrapping_mul(31).wrapping_add(it.into())
                });
            }
        }
        catalog.changes = (catalog.records.iter())
            .map(|(id, (number, _))| (*number, *id))
            .collect();
        catalog.latest = catalog.changes.keys().last().copied().unwrap_or(0);
        Ok(catalog)
    }

    pub(crate) const fn latest(&self) -> u64 {
        self.latest
    }

    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    pub(crate) fn entry(&self, id: ChatId) -> Option<&Entry> {
        self.records.get(&id).map(|(_, entry)| entry)
    }

    pub(crate) fn clock(&self, id: ChatId) -> Option<&Clock> {
        self.entry(id)?.clock.as_ref()
    }

    pub(crate) fn record(&self, id: ChatId) -> Option<&Record> {
        self.entry(id).map(|it| &it.record)
    }

    pub(crate) fn live(&self, id: ChatId) -> Option<&Live> {
        self.record(id)?.live()
    }

    pub(crate) fn held(&self, id: ChatId) -> Option<&Held> {
        self.held.get(&id)
    }

    pub(crate) fn held_after(&self, after: Option<ChatId>) -> impl Iterator<Item = ChatId> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.held.range((from, Bound::Unbounded)).map(|(id, _)| *id)
    }

    pub(crate) fn held_count(&self) -> usize {
        self.held.len()
    }

    /// The record of a chat whose newest version is on this disk.
    pub(crate) fn current(&self, id: ChatId) -> Option<&Live> {
        let held = self.held(id)?;
        self.live(id).filter(|live| held.is(&live.head))
    }

    pub(crate) fn live_after(
        &self,
        after: Option<ChatId>,
    ) -> impl Iterator<Item = (ChatId, &Live)> {
        let all = self.records.range((
            after.map_or(Bound::Unbounded, Bound::Excluded),
            Bound::Unbounded,
        ));
        all.filter_map(|(id, (_, it))| Some((*id, it.record.live()?)))
    }

    pub(crate) fn unsettle_all(&mut self) {
        let live = self.live_after(None).map(|(id, _)| id);
        self.unsettled = live.chain(self.held_after(None)).collect();
    }

    /// The next records after a cursor, the next cursor, and whether more follow.
    pub(crate) fn page(&self, after: u64) -> (Vec<(ChatId, Entry)>, u64, bool) {
        // A cursor from the future has seen a state that a restore has undone.
        let after = if after > self.latest { 0 } else { after };
        let (mut page, mut cursor, mut bytes) = (Vec::new(), after, 0);
        for (number, id) in self
            .changes
            .range((Bound::Excluded(after), Bound::Unbounded))
        {
            if bytes >= PAGE_BYTES {
                return (page, cursor, true);
            }
            page.extend(self.entry(*id).map(|it| (*id, it.clone())));
            (cursor, bytes) = (*number, bytes + self.entry(*id).map_or(0, Entry::weight));
        }
        (page, self.latest, false)
    }

    /// Takes a record. Returns whether anything has changed.
    pub(crate) fn merge(
        &mut self,
        ctx: &mut Ctx,
        id: ChatId,
        other: &Entry,
    ) -> Result<bool, Failure> {
        let mut entry = self.entry(id).unwrap_or(other).clone();
        entry.merge(other);
        if self.entry(id) == Some(&entry) {
            return Ok(false);
        }
        if self.records.len() >= RECORDS_MAX && !self.records.contains_key(&id) {
            let mut oldest = self.changes.values().copied();
            let Some(tombstone) = oldest.find(|id| self.live(*id).is_none()) else {
                return Ok(false);
            };
            self.forget(ctx, tombstone);
        }
        if entry.record.live().is_none() {
            self.on_tombstone(id);
        }
        self.clear_private(ctx, id);
        // By the clock, so that changes after a restore are still beyond the others' cursors.
        self.latest = micros(ctx).max(self.latest + 1);
        let entry = (self.latest, entry);
        ctx.save(&format!("{RECORD}{id}"), &entry)?;
        if let Some((number, _)) = self.records.insert(id, entry) {
            self.changes.remove(&number);
        }
        self.changes.insert(self.latest, id);
        self.unsettled.insert(id);
        Ok(true)
    }

    /// Takes a change that was made on this computer.
    fn publish(
        &mut self,
        ctx: &mut Ctx,
        id: ChatId,
        record: Record,
        clock: Option<Clock>,
    ) -> Outcome {
        self.has_updates |= self.merge(ctx, id, &Entry { record, clock })?;
        Ok(())
    }

    /// Changes the registers of a chat that is not deleted.
    pub(crate) fn edit(
        &mut self,
        ctx: &mut Ctx,
        id: ChatId,
        change: impl FnOnce(&mut Live),
    ) -> Outcome {
        let Some(mut live) = self.live(id).cloned() else {
            return Ok(());
        };
        change(&mut live);
        self.publish(ctx, id, Record::Live(live.into()), None)
    }

    /// Makes this computer the place of a chat, if it has the newest version.
    pub(crate) fn claim(&mut self, ctx: &mut Ctx, id: ChatId) -> Result<bool, Failure> {
        let (me, is_here) = (ctx.node(), self.current(id).is_some());
        if is_here {
            self.edit(ctx, id, |live| live.head.place.set(me))?;
        }
        Ok(is_here)
    }

    /// No computer has the newest version. The file here replaces it without descending from it,
    /// so that a copy which turns up later is merged with that file, and not overwritten.
    pub(crate) fn give_up_head(&mut self, ctx: &mut Ctx, id: ChatId) -> Outcome {
        let Some((held, live)) = self.held(id).zip(self.live(id)) else {
            return self.edit(ctx, id, |live| live.head.place.set(NOWHERE));
        };
        let version = live.head.version.rival(ctx.random(), held.turns);
        self.hold(
            ctx,
            id,
            Held {
                version,
                writer: None,
                ..held.clone()
            },
        )
    }

    pub(crate) fn forget(&mut self, ctx: &mut Ctx, id: ChatId) {
        if let Some((number, _)) = self.records.remove(&id) {
            self.changes.remove(&number);
            ctx.delete(&format!("{RECORD}{id}"));
        }
    }

    /// Forgets the chats of computers that were linked earlier, so that new ones do not learn of
    /// them.
    pub(crate) fn forget_others(&mut self, ctx: &mut Ctx) {
        let live = self.live_after(None).map(|(id, _)| id);
        for id in Vec::from_iter(live.filter(|id| self.current(*id).is_none())) {
            self.forget(ctx, id);
        }
    }

    fn hold(&mut self, ctx: &mut Ctx, id: ChatId, held: Held) -> Outcome {
        if self.held(id) != Some(&held) {
            self.unsettled.insert(id);
            ctx.save(&format!("{HELD}{id}"), &held)?;
            self.held.insert(id, held);
        }
        Ok(())
    }

    /// Takes what the driver has found. A missing file is no deletion: only a user deletes a chat.
    pub(crate) fn observe(&mut self, ctx: &mut Ctx, id: ChatId, file: Option<&Summary>) -> Outcome {
        let Some(file) = file else {
            if self.doomed.remove(&id) {
                ctx.delete(&format!("{DOOMED}{id}"));
            }
            if self.held.remove(&id).is_some() {
                ctx.delete(&format!("{HELD}{id}"));
                self.unsettled.insert(id);
            }
            return Ok(());
        };
        let (version, writer) = self.version_of(ctx, id, file);
        let is_flat = self.held(id).is_some_and(|it| it.is_flat);
        self.observe_as(ctx, id, file, (version, writer), is_flat)
    }

    /// Takes a file whose version is known.
    pub(crate) fn observe_as(
        &mut self,
        ctx: &mut Ctx,
        id: ChatId,
        file: &Summary,
        (version, writer): (Version, Option<u64>),
        is_flat: bool,
    ) -> Outcome {
        if self.private.contains(id) {
            return self.doom(ctx, id);
        }
        // A restored file must not undo a rename.
        let before = match (self.held(id), self.live(id)) {
            (Some(held), Some(live)) if file.updated > live.head.updated => held.label.clone(),
            (_, Some(_)) => file.label.clone(),
            (_, None) => Label::default(),
        };
        let newest = self
            .live(id)
            .filter(|live| live.head.version.rank() >= version.rank());
        let live = newest
            .cloned()
            .unwrap_or_else(|| Live::of(file, version.clone(), ctx.node()));
        self.publish(ctx, id, Record::Live(live.into()), Some(file.last.clone()))?;
        self.edit(ctx, id, |live| {
            if file.label.title != before.title {
                live.title.set(file.label.title.clone());
            }
            if file.label.folder != before.folder {
                live.folder.set(file.label.folder.clone());
            }
        })?;
        let grown = self.held(id).filter(|_| version.rank().0 > 0);
        let mut history = grown.map(|it| it.history.clone()).unwrap_or_default();
        history.push((version.rank(), file.content.messages));
        history.dedup();
        history.drain(..history.len().saturating_sub(HISTORY_MAX));
        let held = Held {
            history,
            is_flat,
            version,
            digest: file.digest,
            content: Some(file.content),
            first: file.first.clone(),
            turns: file.turns,
            label: file.label.clone(),
            writer,
        };
        self.hold(ctx, id, held)
    }

    fn version_of(&self, ctx: &mut Ctx, id: ChatId, file: &Summary) -> (Version, Option<u64>) {
        let held = self.held(id);
        let is_same =
            |it: &&Held| it.digest == file.digest && it.content.is_none_or(|it| it == file.content);
        if let Some(held) = held.filter(is_same) {
            return (held.version.clone(), held.writer);
        }
        let (parent, continues) = match held.and_then(|it| Some((it, it.turns_kept_in(file)?))) {
            // A run of its own records where the branch begins.
            Some((held, kept)) if kept < held.turns => {
                (held.version.next(ctx.random(), kept), false)
            }
            Some((held, _)) => (held.version.clone(), held.writer == Some(self.incarnation)),
            // It was restored or damaged, and is published only after a merge.
            None if self.record(id).is_some() => {
                return (Version::unrelated(0, ctx.random(), file.turns), None);
            }
            None => (Version::default(), false),
        };
        let run = if continues {
            parent.run()
        } else {
            ctx.random()
        };
        (parent.next(run, file.turns), Some(self.incarnation))
    }
}

fn micros(ctx: &Ctx) -> u64 {
    u64::try_from(ctx.unix_time().as_micros()).unwrap_or(0)
}
