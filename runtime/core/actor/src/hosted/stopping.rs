//! Graceful shutdown, requested by the actor itself or its parent.
//!
//! The actor waits until its writes are durable. A child also waits until its local tells reach
//! their mailboxes, because a rejection after its exit could not be reported.

use crate::{Actor, Context, Failure, Outcome};
use kernel::{Effect, How};
use messages::{Address, Message, exchange};
use serde::{Deserialize, Serialize};

/// A rejection from a full mailbox arrives after the first exchange flush and before the second.
const FLUSHES: u8 = 2;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Stopping {
    /// Whether the parent has requested a stop. The actor still starts and handles its messages
    /// first.
    pub(super) is_dismissed: bool,
    flushes: u8,
    awaited: Option<u64>,
    is_ordered: bool,
}

impl Stopping {
    /// Marks flush `id` as complete. `None` matches any flush, for when the exchange is down.
    pub(super) fn on_flushed(&mut self, id: Option<u64>) {
        self.awaited.take_if(|it| id.is_none_or(|id| id == *it));
    }

    /// Advances the shutdown, unless a flush or write is pending.
    pub(super) fn advance<A: Actor>(&mut self, ctx: &mut Context<A>) -> Outcome {
        if !ctx.is_stopping || self.is_ordered || self.awaited.is_some() {
            return Ok(());
        }
        let me = ctx.seed.name;
        if me.is_child() && ctx.has_lost_tell() {
            return Err(Failure::new("its last messages were not delivered"));
        }
        if me.is_child() && self.flushes < FLUSHES && ctx.has_told_here() {
            let id = ctx.next_id();
            (self.flushes, self.awaited) = (self.flushes + 1, Some(id));
            let flush = Message::Exchange(exchange::Input::Flush(me, id));
            ctx.late_effects.push(Effect::Tell(flush));
        } else if ctx.storage.is_settled() {
            self.is_ordered = true;
            (ctx.late_effects).push(Effect::Stop(Address::App(me), How::Drain));
        }
        Ok(())
    }
}
