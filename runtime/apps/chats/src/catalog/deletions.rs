//! Tombstones: those for all linked computers, and private ones that hold for this disk alone.

use super::{Catalog, DOOMED, SHARED, micros};
use crate::record::{Entry, Record};
use crate::store::{Clock, Stamp};
use crate::{ChatId, Ctx};
use actor::Outcome;
use std::iter::successors;
use std::ops::Bound;

/// Remainders of remainders that a deletion reaches: one for each linked computer.
const REMAINDERS_MAX: usize = crate::group::COMPUTERS_MAX;

impl Catalog {
    /// Deletes a chat on all linked computers.
    pub(crate) fn delete(&mut self, ctx: &mut Ctx, id: ChatId) -> Outcome {
        let head = self.live(id).map(|live| live.head.version.clone());
        let held = self.held(id).map(|held| held.version.clone());
        let mut clock = self.clock(id).cloned().unwrap_or_default();
        // The latest writes may not be in the record yet.
        clock.advance(self.stamp(ctx, Some(id)));
        self.publish(
            ctx,
            id,
            Record::Deleted(head.into_iter().chain(held).collect()),
            Some(clock),
        )?;
        self.doom(ctx, id)
    }

    /// Deletes the messages that this clock covers.
    pub(crate) fn delete_covered(&mut self, ctx: &mut Ctx, id: ChatId, clock: Clock) -> Outcome {
        self.publish(ctx, id, Record::Deleted(Vec::new()), Some(clock))
    }

    /// Replaces a chat's record with a private tombstone.
    pub(crate) fn forget_deleted(&mut self, ctx: &mut Ctx, id: ChatId) -> Outcome {
        self.forget(ctx, id);
        self.private.insert(ctx, id)
    }

    /// Lets a privately deleted id be used again. Returns whether it was one.
    pub(crate) fn clear_private(&mut self, ctx: &mut Ctx, id: ChatId) -> bool {
        let was_deleted = self.private.remove(ctx, id);
        if was_deleted {
            self.doomed.remove(&id);
            ctx.delete(&format!("{DOOMED}{id}"));
        }
        was_deleted
    }

    /// Has the worker remove a chat's files, whatever they hold.
    pub(crate) fn doom(&mut self, ctx: &mut Ctx, id: ChatId) -> Outcome {
        self.doomed.insert(id);
        Ok(ctx.save(&format!("{DOOMED}{id}"), &())?)
    }

    pub(crate) fn doomed(&self) -> impl Iterator<Item = ChatId> {
        self.doomed.iter().copied()
    }

    pub(crate) fn has_tombstone(&self, id: ChatId) -> bool {
        self.record(id).is_some_and(|it| it.live().is_none())
    }

    pub(crate) fn is_deleted(&self, id: ChatId) -> bool {
        self.has_tombstone(id) || self.private.contains(id)
    }

    /// What was deleted in the chats whose remainder this one is.
    pub(crate) fn deleted_before(&self, id: ChatId) -> Clock {
        let earlier = successors(Some(id.original()), |it| Some(it.original()));
        let deleted = earlier
            .take(REMAINDERS_MAX)
            .take_while(|it| self.has_tombstone(*it));
        let mut all = Clock::default();
        deleted
            .filter_map(|it| self.clock(it))
            .for_each(|it| all.merge(it));
        all
    }

    /// A stamp that no known message or deletion has reached, even if the clock was set back.
    pub(crate) fn stamp(&self, ctx: &Ctx, id: Option<ChatId>) -> Stamp {
        let deleted = id.map(|id| self.deleted_before(id));
        let known = deleted
            .iter()
            .chain(id.and_then(|id| self.clock(id)))
            .flat_map(Clock::stamps);
        let at = known.map(|it| it.at.saturating_add(1));
        let mut stamp = Stamp::new(ctx.node(), at.fold(micros(ctx), u64::max));
        // A backup lacks later deletions, and the clock may be behind them. None of them covers a
        // new writer.
        stamp.writer ^= self.restores;
        stamp
    }

    /// A tombstone is about to be added or changed.
    pub(super) fn on_tombstone(&mut self, id: ChatId) {
        if self.live(id).is_some() {
            self.unswept.insert(id);
        }
        let later = successors(Some(id.remainder()), |it| Some(it.remainder()));
        self.unsettled.extend(
            later
                .take(REMAINDERS_MAX)
                .filter(|it| self.held.contains_key(it)),
        );
    }

    /// Notes that a page, which ends at `cursor`, goes to a linked computer.
    pub(crate) fn mark_shared(
        &mut self,
        ctx: &mut Ctx,
        page: &[(ChatId, Entry)],
        cursor: u64,
    ) -> Outcome {
        if cursor > self.shared && page.iter().any(|(_, it)| it.record.live().is_none()) {
            self.shared = cursor;
            ctx.save(SHARED, &cursor)?;
        }
        Ok(())
    }

    /// For a computer that has left, or learns of its own removal. What it deleted alone must stay
    /// on the others, also after the next link.
    pub(crate) fn forget_unshared_deletions(&mut self, ctx: &mut Ctx) -> Outcome {
        let later = (self.changes).range((Bound::Excluded(self.shared), Bound::Unbounded));
        let deleted = later
            .map(|(_, id)| *id)
            .filter(|id| self.live(*id).is_none());
        for id in Vec::from_iter(deleted) {
            self.forget_deleted(ctx, id)?;
        }
        Ok(())
    }
}
