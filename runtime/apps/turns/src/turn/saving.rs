//! The draft, and the end of a turn. An answer stays in memory until some file has all of it.

use super::{Ctx, Phase, STEP_WAIT, Tag, Turn, tell_parent};
use crate::{CallState, Change, DRAFTS, Done, Drafts, Ending, Fault, Message, Step};
use actor::Outcome;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How often an answer is offered to a full disk. Its chat takes no question meanwhile.
const RETRY_EVERY: Duration = Duration::from_secs(3);

#[derive(Debug, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Draft {
    is_stored: bool,
    /// Whether the answer has anything to keep.
    pub(super) has_content: bool,
    /// The bytes of the journal that are on the disk.
    saved: u64,
    is_saving: bool,
    /// Whether the draft has the end of the answer.
    is_complete: bool,
    /// Whether watchers have been sent the last line.
    is_reported: bool,
}

impl Draft {
    pub(super) const fn new(is_stored: bool) -> Self {
        Self {
            is_stored,
            has_content: false,
            saved: 0,
            is_saving: false,
            is_complete: false,
            is_reported: false,
        }
    }

    pub(super) const fn is_stored(&self) -> bool {
        self.is_stored
    }

    const fn is_needed(&self) -> bool {
        self.is_stored && self.has_content
    }
}

impl Turn {
    /// Writes the next part of the journal, if there is one and no write is under way.
    pub(super) fn save(&mut self, ctx: &mut Ctx) -> Outcome {
        let draft = &mut self.draft;
        if draft.is_needed() && !draft.is_saving && draft.saved < self.journal.end() {
            draft.is_saving = true;
            let part = self.journal.part(draft.saved).to_owned();
            let append = Drafts::Append(self.id, draft.saved, part);
            ctx.stream(DRAFTS, &append, STEP_WAIT, Tag::Save)?;
        }
        Ok(())
    }

    /// Writes all of the journal, and then goes on with the step that waits for that.
    pub(super) fn flush(&mut self, ctx: &mut Ctx) -> Outcome {
        self.save(ctx)?;
        if self.draft.is_saving {
            Ok(())
        } else if self.phase == Phase::Recording {
            self.check(ctx, Phase::Rechecking)
        } else {
            self.draft.is_complete = true;
            self.close(ctx)
        }
    }

    pub(super) fn on_saved(&mut self, ctx: &mut Ctx, result: Result<Done, Fault>) -> Outcome {
        self.draft.is_saving = false;
        let is_awaited = matches!(self.phase, Phase::Recording | Phase::Ending);
        if let Ok(Done::Saved(bytes)) = result {
            self.draft.saved = bytes;
            let is_far_behind =
                bytes + (self.journal.part(bytes).len() as u64) < self.journal.end();
            return match is_awaited {
                true => self.flush(ctx),
                false if is_far_behind => self.save(ctx),
                false => Ok(()),
            };
        }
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
        if is_left && self.lease.is_some() && !self.draft.is_complete {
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
        if !std::mem::replace(&mut self.draft.is_reported, true) {
            (self.journal).add(&Change::Over(id, why.as_ref().map(Fault::object)));
        }
        Ok(())
    }
}
