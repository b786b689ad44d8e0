//! Adapts an application actor into a machine that hosts and the simulator can run.

mod signals;
mod stopping;
mod streams;
#[cfg(test)]
mod tests;

use crate::context::Kind;
use crate::payload::decode;
use crate::{Actor, ActorId, Context, Error, Event, Outcome, Reply, Sender};
use kernel::{Deadline, DynMachine, Effect, Entropy, Failure, Machine, Outbox};
use kernel::{Signal, View, Watched};
use messages::app::{Input, Seed, Step};
use messages::wire::actors::{Body, Envelope, Payload, Rejection};
use messages::{Address, Message, Micros, ModelError, Mono, Name, NodeId, Now, Token, exchange};
use messages::{Follower, observer};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::marker::PhantomData;
use std::sync::Arc;
use stopping::Stopping;

/// The backlog, awaiting startup or disk, above which messages are rejected. Matches the mailbox
/// size.
const BACKLOG_BYTES_MAX: usize = 16 << 20;
/// Timers and replies cannot be rejected, so the actor fails if its backlog exceeds this.
const BACKLOG_BYTES_FATAL: usize = 128 << 20;
/// The maximum queued events: one per possible exchange monitor, plus the exchange's reports.
const EVENTS_MAX: usize = 1 << 19;
/// The retry delay after a full mailbox rejects a message to the exchange.
const ATTACH_AGAIN: Micros = Micros::from_secs(1);
/// The maximum events and timers per step. Without batching, a burst would look like a spinning
/// machine.
const DUE_AT_ONCE: usize = 64;

/// Returns the actor's state, if `machine` hosts a started actor of type `A`.
#[must_use]
pub fn state_of<A: Actor>(machine: &dyn DynMachine) -> Option<&A> {
    let hosted = machine.as_any().downcast_ref::<Hosted<A>>()?;
    hosted.has_started.then_some(&hosted.actor)
}

#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub(crate) struct Hosted<A: Actor> {
    actor: A,
    ctx: Context<A>,
    incarnation: u64,
    /// Always true for children, which need no reports and never attach.
    is_attached: bool,
    watches_exchange: bool,
    stopping: Stopping,
    /// Whether the actor has subscribed to the observer's member updates.
    is_following: bool,
    has_started: bool,
    /// Messages received before startup, and their total size.
    early: (VecDeque<(NodeId, Name, Envelope)>, usize),
    /// Rejections produced in this step.
    notices: Vec<(NodeId, Envelope)>,
    /// Tell rejections to resend because the exchange's mailbox was full.
    unsent: BTreeMap<ActorId, Rejection>,
    /// Stream and stop messages to resend because a mailbox was full.
    unsent_steps: Vec<Message>,
    resend_at: Option<Mono>,
    watched: Watched,
    incompatible: u64,
}

impl<A: Actor> Hosted<A> {
    pub(crate) fn new(actor: A, seed: Seed, entropy: Entropy, kinds: Arc<[&'static str]>) -> Self {
        Self {
            actor,
            is_attached: seed.name.is_child(),
            ctx: Context::new(seed, entropy, kinds),
            incarnation: 0,
            watches_exchange: false,
            stopping: Stopping::default(),
            is_following: false,
            has_started: false,
            early: Default::default(),
            notices: Vec::new(),
            unsent: BTreeMap::new(),
            unsent_steps: Vec::new(),
            resend_at: None,
            watched: Watched::default(),
            incompatible: 0,
        }
    }

    fn attach(&mut self, out: &mut Outbox) {
        let (name, incarnation) = (self.ctx.seed.name, self.incarnation);
        self.watches_exchange = true;
        out.watch(Address::Exchange);
        out.tell(Message::Exchange(exchange::Input::Attach {
            name,
            incarnation,
        }));
        (self.watched).set(Address::Exchange, self.ctx.now.mono + ATTACH_AGAIN);
    }

    fn follow(&mut self, out: &mut Outbox) {
        self.is_following = true;
        let follower = Follower::App(self.ctx.seed.name);
        out.watch(Address::Observer);
        out.tell(Message::Observer(observer::Input::Follow(follower)));
    }

    fn take(&mut self, input: Input, out: &mut Outbox) -> Outcome {
        let ctx = &mut self.ctx;
        match input {
            Input::Deliver {
                node,
                person,
                envelope,
            } => return self.on_deliver(node, person, *envelope),
            Input::Node(node, report) => {
                let changes = ctx.nodes.update(node, report);
                ctx.apply(changes);
            }
            Input::Attached(incarnation) if incarnation == self.incarnation => {
                self.is_attached = true;
                self.watched.forget(Address::Exchange);
            }
            Input::Loaded(items) => ctx.storage.on_loaded(items),
            Input::Committed(token) => ctx.storage.on_committed(token, out),
            Input::CommitFailed(token) if A::RETRIES_WRITES && ctx.storage.is_awaited(token) => {
                ctx.storage.retry_later(ctx.now.mono, out);
            }
            Input::CommitFailed(token) if ctx.storage.is_awaited(token) => {
                return Err(crate::Failure::new(
                    "its state cannot be written to the disk",
                ));
            }
            Input::CommitFailed(token) => ctx.storage.pass_barrier(token),
            Input::Down(all) => {
                for (node, name, loss) in all {
                    ctx.on_loss(ActorId { node, name }, loss);
                }
            }
            Input::Flushed(id) => return self.on_flushed(Some(id)),
            _ if ctx.is_stopping => {}
            Input::Step(from, id, Step::Begun) => drop(self.awaits(from, id, out)),
            Input::Step(from, id, Step::Item(item)) => return self.on_item(from, id, item, out),
            Input::Step(_, id, Step::Stop) => {
                self.stopping.is_dismissed |=
                    ctx.seed.spawned.as_ref().is_some_and(|it| it.id == id);
            }
            Input::ChatEvents(id, events) => return self.on_chat_events(id, events, out),
            Input::Answer(id, answer) => {
                let answer = answer.map(|text| String::from_utf8_lossy(&text.0).into_owned());
                if let Some(tag) = ctx.end(id, Kind::Chat) {
                    return self.actor.on_answer(ctx, tag, answer);
                }
            }
            Input::Network(view) if ctx.watches_members && ctx.seed.is_in(view.id) => {
                ctx.members.update(*view);
                ctx.notify(Event::Members);
            }
            Input::Attached(_) | Input::Network(_) | Input::Step(..) => {}
        }
        self.start_if_ready()
    }

    fn on_flushed(&mut self, id: Option<u64>) -> Outcome {
        self.stopping.on_flushed(id);
        for (name, end) in self.ctx.children.end_flush(id) {
            let event = self.ctx.on_child_end(name, end);
            if !self.ctx.is_stopping {
                self.actor.on_event(&mut self.ctx, event)?;
            }
        }
        Ok(())
    }

    fn start_if_ready(&mut self) -> Outcome {
        if self.has_started || !self.is_attached || !self.ctx.storage.is_loaded {
            return Ok(());
        }
        self.has_started = true;
        self.actor.start(&mut self.ctx)?;
        for (node, person, envelope) in std::mem::take(&mut self.early).0 {
            self.on_deliver(node, person, envelope)?;
        }
        Ok(())
    }

    fn on_deliver(&mut self, node: NodeId, person: Name, envelope: Envelope) -> Outcome {
        let name = envelope.from;
        let (ctx, actor) = (&mut self.ctx, ActorId { node, name });
        let (ask, payload) = match &envelope.body {
            Body::Tell(payload) => (None, payload),
            Body::Ask(id, payload) => (Some(*id), payload),
            Body::Reply(id, payload) => return self.on_reply(*id, actor, Ok(payload.clone())),
            Body::Rejected(Some(id), why) => return self.on_reply(*id, actor, Err((*why).into())),
            Body::Rejected(None, why) => {
                if ctx.has_told(actor) {
                    ctx.notify(Event::SendFailed(actor, (*why).into()));
                }
                return Ok(());
            }
        };
        if ctx.is_stopping {
            self.reject(node, &envelope, Rejection::NoActor);
            return Ok(());
        }
        if ctx.storage.backlog() + self.early.1 > BACKLOG_BYTES_MAX {
            self.reject(node, &envelope, Rejection::MailboxFull);
            return Ok(());
        }
        if !self.has_started {
            self.early.1 += envelope.weight();
            self.early.0.push_back((node, person, envelope));
            return Ok(());
        }
        let Ok(message) = decode(A::VERSION, payload) else {
            self.incompatible += 1;
            self.reject(node, &envelope, Rejection::Incompatible);
            return Ok(());
        };
        let from = Sender {
            actor,
            person,
            ask,
            reply: PhantomData,
        };
        self.actor.handle(ctx, from, message)
    }

    /// Rejections do not depend on saved state, so they are sent without waiting for the disk.
    fn reject(&mut self, node: NodeId, envelope: &Envelope, why: Rejection) {
        (self.notices).extend(envelope.rejected(why).map(|notice| (node, notice)));
    }

    fn on_reply(&mut self, id: u64, from: ActorId, result: Result<Payload, Error>) -> Outcome {
        let tag = self.ctx.end(id, Kind::Ask(from));
        match tag.filter(|_| !self.ctx.is_stopping) {
            Some(tag) => (self.actor).on_reply(&mut self.ctx, tag, Reply { from, result }),
            None => Ok(()),
        }
    }

    /// Delivers the next event and the next due timer or timeout. Returns whether more may be
    /// pending.
    fn next_due(&mut self) -> Result<bool, crate::Failure> {
        let (actor, ctx) = (&mut self.actor, &mut self.ctx);
        if let Some(event) = ctx.events.pop_front_if(|_| !ctx.is_stopping) {
            actor.on_event(ctx, event)?;
        }
        if ctx.is_stopping {
            return Ok(false);
        }
        let Some((id, kind, tag)) = ctx.take_due() else {
            return Ok(!ctx.events.is_empty());
        };
        ctx.abandon(id, kind);
        let failed = |from, why| Reply {
            from,
            result: Err(why),
        };
        match kind {
            Kind::Timer => actor.on_timer(ctx, tag),
            Kind::Ask(from) => actor.on_reply(ctx, tag, failed(from, Error::Timeout)),
            Kind::Failed(from, why) => actor.on_reply(ctx, tag, failed(from, why)),
            Kind::Chat => {
                let late = ModelError::new("timeout", "the model did not answer in time");
                actor.on_answer(ctx, tag, Err(late))
            }
            Kind::Interrupted => actor.on_answer(ctx, tag, Err(ModelError::interrupted())),
        }?;
        Ok(true)
    }

    fn release_effects(&mut self, out: &mut Outbox) {
        let (me, ctx) = (self.ctx.seed.name, &mut self.ctx);
        let tell = |input| Effect::Tell(Message::Exchange(input));
        let outgoing = std::mem::take(&mut ctx.outgoing);
        let send = (!outgoing.is_empty()).then(|| tell(exchange::Input::Send(outgoing)));
        if ctx.children.needs_flush() {
            let id = ctx.next_id();
            ctx.children.begin_flush(id);
            ctx.late_effects.push(tell(exchange::Input::Flush(me, id)));
        }
        let (early, late) = (ctx.effects.drain(..), ctx.late_effects.drain(..));
        for effect in early.chain(send).chain(late) {
            if let Effect::Tell(Message::Gateway(_)) = effect {
                out.watch(Address::Gateway);
            } else if let Effect::Tell(_) = effect
                && !std::mem::replace(&mut self.watches_exchange, true)
            {
                out.watch(Address::Exchange);
            }
            ctx.storage.release(effect, out);
        }
    }

    /// Finishes a step by releasing its effects, or holding them until its writes are durable.
    fn finish(&mut self, outcome: Outcome, out: &mut Outbox) -> Result<(), Failure> {
        self.ctx.is_stopping |= self.stopping.is_dismissed && self.has_started;
        let outcome = outcome.and_then(|()| self.stopping.advance(&mut self.ctx));
        outcome.map_err(|failure| Failure(failure.0))?;
        if self.ctx.watches_members && self.ctx.seed.name.is_child() {
            return Err(Failure(Error::NotForChildren.to_string()));
        }
        if self.ctx.watches_members && !self.is_following {
            self.follow(out);
        }
        if !self.notices.is_empty() {
            let notices = std::mem::take(&mut self.notices);
            out.tell(Message::Exchange(exchange::Input::Send(notices)));
        }
        self.release_effects(out);
        let ctx = &mut self.ctx;
        if ctx.storage.should_commit() {
            let token = Token(ctx.next_id());
            out.watch(Address::Store);
            ctx.storage.commit(ctx.now.mono, ctx.seed.name, token, out);
        }
        if ctx.storage.backlog() > BACKLOG_BYTES_FATAL || ctx.events.len() > EVENTS_MAX {
            return Err(Failure(
                "it sends faster than the node can follow".to_owned(),
            ));
        }
        Ok(())
    }
}

impl<A: Actor> Machine for Hosted<A> {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        self.ctx.now = now;
        let outcome = self.take(input, out);
        self.finish(outcome, out)
    }

    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure> {
        self.ctx.now = now;
        let outcome = match signal {
            Signal::Started(incarnation) => self.on_started(incarnation.n, out),
            Signal::Down { who, why, .. } => self.on_down(who, &why, out),
            Signal::Returned { message, why } => self.on_returned(*message, why),
        };
        self.finish(outcome, out)
    }

    fn deadline(&self) -> Option<Deadline> {
        let ctx = self.ctx.deadline().filter(|_| !self.ctx.is_stopping);
        let store = self.ctx.storage.deadline();
        let resend = Deadline::at(self.resend_at, "send again what found no room");
        let retry = Deadline::at(self.ctx.storage.retry_at, "write again");
        Deadline::earliest([ctx, store, retry, resend, self.watched.deadline()])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        self.ctx.now = now;
        if (self.ctx.storage.deadline()).is_some_and(|late| late.at <= now.mono) {
            return Err(Failure("the disk has not answered for 30 s".to_owned()));
        }
        self.ctx.storage.retry_at.take_if(|at| *at <= now.mono);
        for who in self.watched.take_due(now.mono) {
            if who == Address::Observer {
                self.follow(out);
            } else if who == Address::Router {
                self.ctx.send_links();
            } else if who == Address::Exchange {
                self.attach(out);
            } else if self.ctx.storage.deadline().is_some() {
                self.ask_store(out);
            }
        }
        if self.resend_at.take_if(|at| *at <= now.mono).is_some() {
            self.unsent_steps.drain(..).for_each(|it| out.tell(it));
            for (ActorId { node, name: to }, why) in std::mem::take(&mut self.unsent) {
                let (from, body) = (self.ctx.seed.name, Body::Rejected(None, why));
                self.notices.push((node, Envelope { from, to, body }));
            }
        }
        for _ in 0..DUE_AT_ONCE {
            if !self.next_due().map_err(|failure| Failure(failure.0))? {
                break;
            }
        }
        self.finish(Ok(()), out)
    }

    fn keep(&mut self, earlier: Self) {
        self.ctx.kinds = earlier.ctx.kinds;
    }

    fn view(&self) -> View {
        let mut facts = self.actor.facts();
        if !self.ctx.kinds.is_empty() {
            facts.push(("children", self.ctx.children.count().to_string()));
        }
        facts.extend([
            ("open", self.ctx.open_count().to_string()),
            ("bytes saved", self.ctx.storage.bytes().to_string()),
            ("incompatible", self.incompatible.to_string()),
        ]);
        let phase = match (self.has_started, self.ctx.storage.deadline()) {
            (false, _) => "starting",
            (true, Some(_)) => "saving",
            (true, None) => "running",
        };
        View { phase, facts }
    }

    fn invariants(&self) {
        self.ctx.invariants();
    }
}
