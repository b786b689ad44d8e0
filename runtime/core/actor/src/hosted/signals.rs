//! Handles supervisor signals: startup, exits of other actors, and returned messages.

use super::{ATTACH_AGAIN, EVENTS_MAX, Hosted};
use crate::context::Kind;
use crate::{Actor, ActorId, Error, Event, Outcome};
use kernel::{Exit, Outbox, ReturnReason};
use messages::ports::gateway;
use messages::wire::actors::{Body, Envelope};
use messages::{Address, Message, Micros, Token, exchange};

/// The maximum random retry delay for a child when the store's mailbox is full. It spreads the
/// largest burst of children to match the store's throughput.
const STORE_AGAIN: Micros = Micros::from_secs(1);

impl<A: Actor> Hosted<A> {
    pub(super) fn on_started(&mut self, incarnation: u64, out: &mut Outbox) -> Outcome {
        self.incarnation = incarnation;
        let is_child = self.ctx.seed.name.is_child();
        if is_child && A::STORAGE_BYTES == 0 {
            self.ctx.storage.is_loaded = true;
        } else {
            self.ask_store(out);
        }
        if !is_child {
            self.attach(out);
        }
        self.start_if_ready()
    }

    /// Starts the load, or resends the pending store command.
    pub(super) fn ask_store(&mut self, out: &mut Outbox) {
        let (token, ctx) = (Token(self.ctx.next_id()), &mut self.ctx);
        // Watch first, or a store crash that loses the command would go unnoticed.
        out.watch(Address::Store);
        (ctx.storage).ask_again(ctx.now.mono, ctx.seed.name, token, out);
    }

    pub(super) fn on_down(&mut self, who: Address, why: &Exit, out: &mut Outbox) -> Outcome {
        let ctx = &mut self.ctx;
        if let Some(child) = who.as_child() {
            ctx.children.on_down(child, why);
        } else if who == Address::Exchange {
            ctx.lose_exchange();
            (self.watches_exchange, self.is_attached) = (false, ctx.seed.name.is_child());
            if !self.is_attached && self.watched.on_down(ctx.now.mono, who, why) {
                self.attach(out);
            }
            return self.on_flushed(None);
        } else if who == Address::Observer {
            if self.watched.on_down(ctx.now.mono, who, why) {
                self.follow(out);
            }
        } else if who == Address::Router {
            if self.watched.on_down(ctx.now.mono, who, why) {
                ctx.send_links();
            }
        } else if who == Address::Gateway {
            ctx.fail_all(Kind::Chat, Kind::Interrupted);
        } else if ctx.storage.deadline().is_some() {
            if !why.is_crash() {
                return Err(crate::Failure::new(format!("the store has {why}")));
            }
            self.ask_store(out);
        }
        Ok(())
    }

    pub(super) fn on_returned(&mut self, message: Message, why: ReturnReason) -> Outcome {
        let ctx = &mut self.ctx;
        if let Message::Exchange(exchange::Input::Send(all)) = message {
            for (node, Envelope { to: name, body, .. }) in all {
                let to = ActorId { node, name };
                match body {
                    Body::Ask(id, _) => ctx.fail(id, Kind::Ask(to), Kind::Failed(to, Error::Busy)),
                    Body::Tell(_) => ctx.notify(Event::SendFailed(to, Error::Busy)),
                    Body::Rejected(None, why) if self.unsent.len() < EVENTS_MAX => {
                        self.unsent.insert(to, why);
                        self.resend_at.get_or_insert(ctx.now.mono + ATTACH_AGAIN);
                    }
                    // The askers will time out.
                    Body::Reply(..) | Body::Rejected(..) => {}
                }
            }
        } else if let Message::Exchange(exchange::Input::Watch { node, target, .. }) = message {
            ctx.on_down(ActorId { node, name: target }, Error::Busy);
        } else if let Message::Exchange(exchange::Input::Step { .. })
        | Message::Gateway(
            gateway::Command::ContinueChat(..)
            | gateway::Command::NarrowChat(..)
            | gateway::Command::CancelChat(..),
        ) = message
        {
            // If the receiver is gone, its `Down` cleans up the affected operations.
            if why.is_full() {
                self.unsent_steps.push(message);
                self.resend_at.get_or_insert(ctx.now.mono + ATTACH_AGAIN);
            }
        } else if let Message::Exchange(exchange::Input::Flush(_, id)) = message {
            return self.on_flushed(Some(id));
        } else if let Message::Gateway(
            gateway::Command::Chat(_, id, _) | gateway::Command::StreamChat(_, id, _),
        ) = message
        {
            ctx.fail(id, Kind::Chat, Kind::Interrupted);
        } else if let Message::Observer(_) | Message::Router(_) = message {
            (self.watched).set(message.to(), ctx.now.mono + ATTACH_AGAIN);
        } else if let Message::Store(_) = message {
            if !ctx.seed.name.is_child() || !why.is_full() {
                return Err(crate::Failure::new("the store takes no commands"));
            }
            let pause = Micros(1 + ctx.random() % STORE_AGAIN.0);
            self.watched.set(Address::Store, ctx.now.mono + pause);
        }
        Ok(())
    }
}
