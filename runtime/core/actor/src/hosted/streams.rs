//! Delivers stream items and events to the actor, and acknowledges them.

use super::Hosted;
use crate::context::Kind;
use crate::{Actor, ActorId, Context, Item, Outcome, StreamId};
use kernel::Outbox;
use messages::app::Step;
use messages::ports::gateway;
use messages::wire::actors::Payload;
use messages::{ActorName, ChatEvent, Message};

impl<A: Actor> Hosted<A> {
    /// Returns whether this driver request is still pending, and cancels it if not.
    pub(super) fn awaits(&self, name: ActorName, id: u64, out: &mut Outbox) -> bool {
        let node = self.ctx.node();
        let is_open = self.ctx.kind_of(id) == Some(Kind::Ask(ActorId { node, name }));
        if !is_open {
            out.tell(Step::Cancel.between(self.ctx.seed.name, name, id));
        }
        is_open
    }

    /// Acknowledges immediately, because an acknowledgement does not depend on saved state.
    pub(super) fn on_item(
        &mut self,
        name: ActorName,
        id: u64,
        item: Payload,
        out: &mut Outbox,
    ) -> Outcome {
        if !self.awaits(name, id, out) {
            return Ok(());
        }
        out.tell(Step::Next.between(self.ctx.seed.name, name, id));
        (self.actor).on_item(&mut self.ctx, StreamId(id), Item(item))
    }

    pub(super) fn on_chat_events(
        &mut self,
        id: u64,
        events: Vec<ChatEvent>,
        out: &mut Outbox,
    ) -> Outcome {
        let is_open = |ctx: &Context<A>| ctx.kind_of(id) == Some(Kind::Chat) && !ctx.is_stopping;
        for event in events {
            if is_open(&self.ctx) {
                (self.actor).on_chat_event(&mut self.ctx, StreamId(id), event)?;
            }
        }
        // The chat may belong to an earlier incarnation.
        out.tell(Message::Gateway(match is_open(&self.ctx) {
            true => gateway::Command::ContinueChat(self.ctx.seed.name, id),
            false => gateway::Command::CancelChat(self.ctx.seed.name, id),
        }));
        Ok(())
    }
}
