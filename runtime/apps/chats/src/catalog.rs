//! The records of all chats, and which versions are on this disk. Each change is saved in its step.

use crate::record::{Live, NOWHERE, Record};
use crate::store::{Digest, Label, Summary};
use crate::version::Version;
use crate::{ChatId, Ctx};
use actor::{Failure, Outcome};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The 2,000 chats of each of 16 computers, and tombstones. Beyond it the oldest tombstone goes.
/// The largest records then take two thirds of what an actor may save.
const RECORDS_MAX: usize = 40_000;
/// Bytes of records in one message.
const PAGE_BYTES: usize = 128 << 10;

const RECORD: &str = "record/";
const HELD: &str = "held/";
const DOOMED: &str = "doomed/";
const EXPECTED: &str = "expected";
const SHARED: &str = "shared";

/// A chat's file on this disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Held {
    pub(crate) version: Version,
    pub(crate) digest: Digest,
    pub(crate) turns: u32,
    pub(crate) label: Label,
    /// The incarnation that has made its last edit, and so may continue that run. A restored backup
    /// must not repeat the numbers of edits that others have seen.
    writer: Option<u64>,
}

/// A file that the driver is about to write. After a crash it is recognized by its digest.
pub(crate) type Expected = (ChatId, Digest, Version);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Catalog {
    /// Each with the number of its last change here.
    records: BTreeMap<ChatId, (u64, Record)>,
    changes: BTreeMap<u64, ChatId>,
    latest: u64,
    /// The tombstones up to this number have gone to a linked computer.
    shared: u64,
    held: BTreeMap<ChatId, Held>,
    /// Chats that were deleted here, and whose files may still exist.
    doomed: BTreeSet<ChatId>,
    expected: Option<Expected>,
    incarnation: u64,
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
            expected: ctx.load(EXPECTED)?,
            shared: ctx.load(SHARED)?.unwrap_or(0),
            ..Self::default()
        };
        for key in ctx.keys() {
            if let Some(id) = key.strip_prefix(RECORD) {
                catalog
                    .records
                    .extend(Some(id.parse()?).zip(ctx.load(key)?));
            } else if let Some(id) = key.strip_prefix(HELD) {
                catalog.held.extend(Some(id.parse()?).zip(ctx.load(key)?));
            } else if let Some(id) = key.strip_prefix(DOOMED) {
                catalog.doomed.insert(id.parse()?);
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

    pub(crate) fn record(&self, id: ChatId) -> Option<&Record> {
        self.records.get(&id).map(|(_, record)| record)
    }

    pub(crate) fn live(&self, id: ChatId) -> Option<&Live> {
        self.record(id)?.live()
    }

    pub(crate) fn held(&self, id: ChatId) -> Option<&Held> {
        self.held.get(&id)
    }

    pub(crate) fn held_ids(&self) -> impl Iterator<Item = ChatId> {
        self.held.keys().copied()
    }

    /// The record of a chat whose newest version is on this disk.
    pub(crate) fn current(&self, id: ChatId) -> Option<&Live> {
        let held = self.held(id)?;
        self.live(id).filter(|live| live.head.digest == held.digest)
    }

    pub(crate) fn live_after(
        &self,
        after: Option<ChatId>,
    ) -> impl Iterator<Item = (ChatId, &Live)> {
        let all = self.records.range((
            after.map_or(Bound::Unbounded, Bound::Excluded),
            Bound::Unbounded,
        ));
        all.filter_map(|(id, (_, record))| Some((*id, record.live()?)))
    }

    pub(crate) fn unsettle_all(&mut self) {
        let live = self.live_after(None).map(|(id, _)| id);
        self.unsettled = live.chain(self.held_ids()).collect();
    }

    /// The next records after a cursor, the next cursor, and whether more follow.
    pub(crate) fn page(&self, after: u64) -> (Vec<(ChatId, Record)>, u64, bool) {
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
            page.extend(self.record(*id).map(|record| (*id, record.clone())));
            (cursor, bytes) = (*number, bytes + self.record(*id).map_or(0, Record::weight));
        }
        (page, self.latest, false)
    }

    /// Notes that a page, which ends at `cursor`, goes to a linked computer.
    pub(crate) fn mark_shared(
        &mut self,
        ctx: &mut Ctx,
        page: &[(ChatId, Record)],
        cursor: u64,
    ) -> Outcome {
        if cursor > self.shared && page.iter().any(|(_, it)| it.live().is_none()) {
            self.shared = cursor;
            ctx.save(SHARED, &cursor)?;
        }
        Ok(())
    }

    /// For a computer that has left, or learns of its own removal. What it deleted alone must stay
    /// on the others, also after the next link.
    pub(crate) fn forget_unshared_deletions(&mut self, ctx: &mut Ctx) {
        let later = (self.changes).range((Bound::Excluded(self.shared), Bound::Unbounded));
        let deleted = later
            .map(|(_, id)| *id)
            .filter(|id| self.live(*id).is_none());
        for id in Vec::from_iter(deleted) {
            self.forget(ctx, id);
        }
    }

    /// Takes a record. Returns whether anything has changed.
    pub(crate) fn merge(
        &mut self,
        ctx: &mut Ctx,
        id: ChatId,
        other: &Record,
    ) -> Result<bool, Failure> {
        let mut record = self.record(id).unwrap_or(other).clone();
        record.merge(other);
        if self.record(id) == Some(&record) {
            return Ok(false);
        }
        if self.records.len() >= RECORDS_MAX && !self.records.contains_key(&id) {
            let mut oldest = self.changes.values().copied();
            let Some(tombstone) = oldest.find(|id| self.live(*id).is_none()) else {
                return Ok(false);
            };
            self.forget(ctx, tombstone);
        }
        if record.live().is_none() && self.live(id).is_some() {
            self.unswept.insert(id);
        }
        // By the clock, so that changes after a restore are still beyond the others' cursors.
        let now = u64::try_from(ctx.unix_time().as_micros()).unwrap_or(0);
        self.latest = now.max(self.latest + 1);
        let entry = (self.latest, record);
        ctx.save(&format!("{RECORD}{id}"), &entry)?;
        if let Some((number, _)) = self.records.insert(id, entry) {
            self.changes.remove(&number);
        }
        self.changes.insert(self.latest, id);
        self.unsettled.insert(id);
        Ok(true)
    }

    /// Takes a change that was made on this computer.
    fn publish(&mut self, ctx: &mut Ctx, id: ChatId, record: &Record) -> Outcome {
        self.has_updates |= self.merge(ctx, id, record)?;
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
        self.publish(ctx, id, &Record::Live(live.into()))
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
    /// so that a copy which turns up later is compared with that file, and not overwritten.
    pub(crate) fn give_up_head(&mut self, ctx: &mut Ctx, id: ChatId) -> Outcome {
        let Some((held, live)) = self.held(id).zip(self.live(id)) else {
            return self.edit(ctx, id, |live| live.head.place.set(NOWHERE));
        };
        let depth = live.head.version.rank().0.saturating_add(1);
        let version = Version::unrelated(depth, ctx.random(), held.turns);
        self.adopt(ctx, id, version)
    }

    pub(crate) fn delete(&mut self, ctx: &mut Ctx, id: ChatId) -> Outcome {
        let head = self.live(id).map(|live| live.head.version.clone());
        let held = self.held(id).map(|held| held.version.clone());
        self.publish(
            ctx,
            id,
            &Record::Deleted(head.into_iter().chain(held).collect()),
        )?;
        self.doomed.insert(id);
        Ok(ctx.save(&format!("{DOOMED}{id}"), &())?)
    }

    pub(crate) fn doomed(&self) -> impl Iterator<Item = ChatId> {
        self.doomed.iter().copied()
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

    pub(crate) fn expect(&mut self, ctx: &mut Ctx, expected: Expected) -> Outcome {
        Ok(ctx.save(EXPECTED, self.expected.insert(expected))?)
    }

    /// Notes that a file has the content of this version.
    pub(crate) fn adopt(&mut self, ctx: &mut Ctx, id: ChatId, version: Version) -> Outcome {
        let Some(held) = self.held(id).cloned() else {
            return Ok(());
        };
        let writer = None;
        self.hold(
            ctx,
            id,
            Held {
                version,
                writer,
                ..held
            },
        )
    }

    fn hold(&mut self, ctx: &mut Ctx, id: ChatId, held: Held) -> Outcome {
        self.unsettled.insert(id);
        if self.held(id) != Some(&held) {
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
        // What the file's label was before its user may have changed it.
        let before = match (self.held(id), self.live(id)) {
            (Some(held), Some(live))
                if held.version.is_related_to(&version) || file.updated > live.head.updated =>
            {
                held.label.clone()
            }
            (_, Some(_)) => file.label.clone(),
            (_, None) => Label::default(),
        };
        if (self.live(id)).is_none_or(|live| live.head.version.rank() < version.rank()) {
            let live = Live::of(file, version.clone(), ctx.node());
            self.publish(ctx, id, &Record::Live(live.into()))?;
        }
        self.edit(ctx, id, |live| {
            if file.label.title != before.title {
                live.title.set(file.label.title.clone());
            }
            if file.label.folder != before.folder {
                live.folder.set(file.label.folder.clone());
            }
        })?;
        let held = Held {
            version,
            digest: file.digest,
            turns: file.turns,
            label: file.label.clone(),
            writer,
        };
        self.hold(ctx, id, held)
    }

    fn version_of(&mut self, ctx: &mut Ctx, id: ChatId, file: &Summary) -> (Version, Option<u64>) {
        let is_it = |(of, digest, _): &mut Expected| (*of, *digest) == (id, file.digest);
        if let Some((.., version)) = self.expected.take_if(is_it) {
            ctx.delete(EXPECTED);
            return (version, None);
        }
        let held = self.held(id);
        if let Some(held) = held.filter(|held| held.digest == file.digest) {
            return (held.version.clone(), held.writer);
        }
        let edited = held.and_then(|held| Some((held, file.ancestors.kept_of(held.digest)?)));
        let (parent, continues) = match (edited, self.record(id)) {
            (_, Some(Record::Live(live))) if live.head.digest == file.digest => {
                return (live.head.version.clone(), None);
            }
            // A run of its own records where the messages were cut.
            (Some((held, kept)), _) if kept < held.turns => {
                (held.version.next(ctx.random(), kept), false)
            }
            (Some((held, _)), _) => (held.version.clone(), held.writer == Some(self.incarnation)),
            (None, Some(Record::Deleted(all))) => (all.first().cloned().unwrap_or_default(), false),
            // It was restored or damaged, and may have been continued since.
            (None, Some(Record::Live(live))) => {
                let kept = file
                    .ancestors
                    .kept_of_last()
                    .filter(|_| file.updated > live.head.updated);
                return (
                    Version::unrelated(0, ctx.random(), kept.unwrap_or(file.turns)),
                    None,
                );
            }
            (None, None) => (Version::default(), false),
        };
        let run = if continues {
            parent.run()
        } else {
            ctx.random()
        };
        (parent.next(run, file.turns), Some(self.incarnation))
    }
}
