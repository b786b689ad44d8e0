//! Streaming, cancellable asks and chats.

use crate::context::Kind;
use crate::payload::decode;
use crate::{Actor, AsyncDriver, Audience, ChatRequest, Context, Data, Error, Name};
use kernel::Effect;
use messages::app::Step;
use messages::ports::gateway;
use messages::wire::actors::{Body, Payload};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Items are versioned only by their type fingerprint.
pub(crate) const ITEM: u32 = 0;

/// Identifies an open stream within one incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StreamId(pub(crate) u64);

/// An item that a driver sent with [`Task::send`](crate::Task::send).
#[derive(Clone, Debug)]
pub struct Item(pub(crate) Payload);

impl Item {
    /// Decodes the item as type `I`.
    pub fn read<I: Data>(&self) -> Result<I, Error> {
        decode(ITEM, &self.0)
    }
}

impl<A: Actor> Context<A> {
    /// Like [`Self::chat`], but streams the answer to [`Actor::on_chat_event`].
    pub fn stream_chat(
        &mut self,
        request: impl Into<ChatRequest>,
        timeout: Duration,
        tag: A::Tag,
    ) -> Result<StreamId, Error> {
        let (id, request) = (self.begin_chat(timeout, tag)?, Box::new(request.into()));
        self.tell_gateway(gateway::Command::StreamChat(self.seed.name, id, request));
        Ok(StreamId(id))
    }

    /// Restricts a running chat to this audience. If the current provider is excluded, another
    /// takes over.
    pub fn narrow_chat(&mut self, StreamId(id): StreamId, audience: Audience) {
        if self.kind_of(id) == Some(Kind::Chat) {
            self.tell_gateway(gateway::Command::NarrowChat(self.seed.name, id, audience));
        }
    }

    /// Tells the router which computers are the user's own. Only the node's `chats` actor may.
    #[doc(hidden)]
    pub fn report_links(&mut self, links: Vec<messages::NodeId>, is_first: bool) {
        if is_first || links != self.links {
            self.links = links;
            self.send_links();
        }
    }

    /// Like [`Self::ask`], but calls [`Actor::on_item`] for each item that the driver sends before
    /// replying.
    pub fn stream<M: Data, R: Data, I: Data>(
        &mut self,
        driver: Name<AsyncDriver<M, R, I>>,
        message: &M,
        timeout: Duration,
        tag: A::Tag,
    ) -> Result<StreamId, Error> {
        let to = driver.at(self.node());
        self.begin_ask(to, message, timeout, tag).map(StreamId)
    }

    /// Cancels a stream and its underlying work, with no further callbacks. Returns its tag, or
    /// `None` if it had already ended.
    pub fn cancel(&mut self, StreamId(id): StreamId) -> Option<A::Tag> {
        let kind = self.kind_of(id)?;
        self.abandon(id, kind);
        self.end(id, kind)
    }

    /// Sends a cancellation to the gateway or driver that is handling this id.
    pub(crate) fn abandon(&mut self, id: u64, kind: Kind) {
        let me = self.seed.name;
        match kind {
            Kind::Chat => self.tell_gateway(gateway::Command::CancelChat(me, id)),
            Kind::Ask(to) if to.node == self.node() && !to.name.is_child() => {
                // Cancel after the ask if it is from this step. Otherwise cancel first, to free a
                // slot for new asks.
                let mut bodies = self.outgoing.iter().map(|(_, it)| &it.body);
                let effects = match bodies.any(|it| matches!(it, Body::Ask(of, _) if *of == id)) {
                    true => &mut self.late_effects,
                    false => &mut self.effects,
                };
                effects.push(Effect::Tell(Step::Cancel.between(me, to.name, id)));
            }
            Kind::Ask(_) | Kind::Timer | Kind::Failed(..) | Kind::Interrupted => {}
        }
    }
}
