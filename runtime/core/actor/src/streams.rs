//! Asks and chats that report as they go, and can be cancelled.

use crate::context::Kind;
use crate::payload::decode;
use crate::{Actor, AsyncDriver, Audience, ChatRequest, Context, Data, Error, Name};
use kernel::Effect;
use messages::app::Step;
use messages::ports::gateway;
use messages::wire::latest::actors::{Body, Payload};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Items have no version but their type's fingerprint.
pub(crate) const ITEM: u32 = 0;

/// Names an open stream of one incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StreamId(pub(crate) u64);

/// What a driver has sent with [`Task::send`](crate::Task::send).
#[derive(Clone, Debug)]
pub struct Item(pub(crate) Payload);

impl Item {
    /// The item of a driver whose items have the type `I`.
    pub fn read<I: Data>(&self) -> Result<I, Error> {
        decode(ITEM, &self.0)
    }
}

impl<A: Actor> Context<A> {
    /// Asks a model like [`Self::chat`], and has [`Actor::on_chat_event`] called as it answers.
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

    /// Keeps a running chat from all computers outside this audience. If one of them is answering,
    /// another computer takes over.
    pub fn narrow_chat(&mut self, StreamId(id): StreamId, audience: Audience) {
        if self.kind_of(id) == Some(Kind::Chat) {
            self.tell_gateway(gateway::Command::NarrowChat(self.seed.name, id, audience));
        }
    }

    /// Asks a driver like [`Self::ask`], and has [`Actor::on_item`] called for each item that it
    /// sends before its reply.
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

    /// Ends a stream and the work behind it. No method is called for it any more. Returns its tag,
    /// unless it had ended before.
    pub fn cancel(&mut self, StreamId(id): StreamId) -> Option<A::Tag> {
        let kind = self.kind_of(id)?;
        self.abandon(id, kind);
        self.end(id, kind)
    }

    /// Tells whoever works for this id that nobody waits any more.
    pub(crate) fn abandon(&mut self, id: u64, kind: Kind) {
        let me = self.seed.name;
        match kind {
            Kind::Chat => self.tell_gateway(gateway::Command::CancelChat(me, id)),
            Kind::Ask(to) if to.node == self.node() && !to.name.is_child() => {
                // It follows its ask, and makes room for the other asks of this step.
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
