//! The draft, and the end of a turn. An answer stays in memory until some file has all of it.

use super::{Ctx, Phase, STEP_WAIT, Tag, Turn, tell_parent};
use crate::{CallState, Change, DRAFTS, Done, Drafts, Ending, Fault, Message, Step};
use actor::Outcome;
use std::time::Duration;

/// How often an answer is offered to a full disk. Its chat takes no question meanwhile.
const RETRY_EVERY: Duration = Duration::from_secs(3);

impl Turn {
    /// Writes the next part of the journal, if there is one and no write is under way.
    pub(super) fn save(&mut self, ctx: &mut Ctx) -> Outcome {
        if let Some((offset, part)) = self.draft.begin_write(&self.journal) {
            let append = Drafts::Append(self.id, offset, part);
            ctx.stream(DRAFTS, &append, STEP_WAIT, Tag::Save)?;
        }
        Ok(())
    }

    /// Writes all of the journal, and then goes on with the step that waits for that.
    pub(super) fn flush(&mut self, ctx: &mut Ctx) -> Outcome {
        self.save(ctx)?;
        if self.draft.is_saving() {
            Ok(())
        } else if self.phase == Phase::Recording {
            self.check(ctx, Phase::Rechecking)
        } else {
            self.draft.complete();
            self.close(ctx)
        }
    }

    pub(super) fn on_saved(&mut self, ctx: &mut Ctx, result: Result<Done, Fault>) -> Outcome {
        let is_awaited = matches!(self.phase, Phase::Recording | Phase::Ending);
        if let Ok(Done::Saved(bytes)) = result {
            self.draft.end_write(Some(bytes));
            return match is_awaited {
                true => self.flush(ctx),
                false if self.draft.is_far_behind(&self.journal) => self.save(ctx),
                false => Ok(()),
            };
        }
        self.draft.end_write(None);
        if self.phase == Phase::Recording {
            self.fail(ctx, &result.err().unwrap_or_else(Fault::interrupted))
        } else if is_awaited {
            // The chat may have room although the draft has none.
            self.close(ctx)
        } else {
            // The next tick tries again.
            Ok(())
        }
    }

    /// Does nothing if the turn has ended before.
    pub(super) fn end(&mut self, ctx: &mut Ctx, ending: Ending, why: Option<&Fault>) -> Outcome {
        if self.has_ended() {
            return Ok(());
        }
        if matches!(self.phase, Phase::Recording | Phase::Rechecking) {
            self.set_state(CallState::Waiting, String::new());
        }
        self.enter(ctx, Phase::Ending);
        (self.journal).add(&Change::End(ending, why.map(Fault::object)));
        self.flush(ctx)
    }

    fn close(&mut self, ctx: &mut Ctx) -> Outcome {
        match self.draft.is_needed() {
            true => self.order(ctx, Phase::Closing, Step::Close, STEP_WAIT),
            false => self.on_closed(ctx, Ok(Done::Closed(None))),
        }
    }

    pub(super) fn on_closed(&mut self, ctx: &mut Ctx, result: Result<Done, Fault>) -> Outcome {
        let (id, why) = match result {
            Ok(Done::Closed(id)) => (id, None),
            other => (None, Some(other.err().unwrap_or_else(Fault::interrupted))),
        };
        let is_left = why.as_ref().is_some_and(|it| !it.has_code("gone"));
        // Without the lease, the drivers do not know its chat.
        if is_left && self.lease.is_some() && !self.draft.is_complete() {
            let tag = self.enter(ctx, Phase::Unsaved);
            ctx.after(RETRY_EVERY, tag)?;
            tell_parent(ctx, &Message::Unsaved(self.id))?;
        } else {
            self.enter(ctx, Phase::Over);
            if let Some(lease) = self.lease.take() {
                ctx.cancel(lease);
            }
            tell_parent(ctx, &Message::Finished(self.id, is_left))?;
        }
        if self.draft.take_report() {
            (self.journal).add(&Change::Over(id, why.as_ref().map(Fault::object)));
        }
        Ok(())
    }
}
