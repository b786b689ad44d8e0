//! Makes a program's actor a machine like the node's own, which hosts and the simulator run.

#[cfg(test)]
mod tests;

use crate::context::Kind;
use crate::payload::decode;
use crate::{Actor, ActorId, Context, Error, Event, Outcome, Reply, Sender};
use kernel::{Deadline, DynMachine, Entropy, Failure, Machine, Outbox, Signal, View, Watched};
use messages::app::{Input, Seed};
use messages::ports::gateway;
use messages::wire::latest::actors::{Body, Envelope, Payload, Rejection};
use messages::{Address, Message, Micros, ModelError, Mono, Name, NodeId, Now, Token, exchange};
use messages::{Follower, observer};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::marker::PhantomData;

/// Bytes that may wait for the start or for the disk before messages are rejected: a mailbox's.
const BACKLOG_BYTES_MAX: usize = 16 << 20;
/// Timers and replies cannot be rejected. An actor whose backlog grows to this fails.
const BACKLOG_BYTES_FATAL: usize = 128 << 20;
/// Events that may wait: one for each tell that fits the exchange's mailbox, four times over.
const EVENTS_MAX: usize = 65_536;
/// The wait before the exchange is asked again, if a mailbox was full.
const ATTACH_AGAIN: Micros = Micros::from_secs(1);
/// Events and timers of one step. Many at once would otherwise look like a machine that spins.
const DUE_AT_ONCE: usize = 64;

/// The actor's own state, if a machine is an actor of this type.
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
    is_attached: bool,
    /// Whether the observer was asked for the members.
    is_following: bool,
    has_started: bool,
    /// Messages that came before the start, and their bytes.
    early: (VecDeque<(NodeId, Name, Envelope)>, usize),
    /// The rejections of this step.
    notices: Vec<(NodeId, Envelope)>,
    /// Rejections of tells for which the exchange had no room.
    unsent: BTreeMap<ActorId, Rejection>,
    resend_at: Option<Mono>,
    watched: Watched,
    incompatible: u64,
}

impl<A: Actor> Hosted<A> {
    pub(crate) fn new(actor: A, seed: Seed, entropy: Entropy) -> Self {
        Self {
            actor,
            ctx: Context::new(seed, entropy),
            incarnation: 0,
            is_attached: false,
            is_following: false,
            has_started: false,
            early: Default::default(),
            notices: Vec::new(),
            unsent: BTreeMap::new(),
            resend_at: None,
            watched: Watched::default(),
            incompatible: 0,
        }
    }

    fn attach(&mut self, out: &mut Outbox) {
        let (name, incarnation) = (self.ctx.seed.name, self.incarnation);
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
            } => return self.on_deliver(node, person, envelope),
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
            Input::Answer(id, answer) => {
                let answer = answer.map(|text| String::from_utf8_lossy(&text.0).into_owned());
                if let Some(tag) = ctx.end(id, Kind::Chat) {
                    return self.actor.on_answer(ctx, tag, answer);
                }
            }
            Input::CommitFailed(token) => ctx.storage.pass_barrier(token),
            Input::Network(view) if ctx.watches_members && ctx.seed.is_in(view.id) => {
                ctx.members.update(*view);
                ctx.notify(Event::Members);
            }
            Input::Attached(_) | Input::Network(_) => {}
        }
        self.start_if_ready()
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

    /// A notice depends on nothing that was saved, so it does not wait for the disk.
    fn reject(&mut self, node: NodeId, envelope: &Envelope, why: Rejection) {
        (self.notices).extend(envelope.rejected(why).map(|notice| (node, notice)));
    }

    fn on_reply(&mut self, id: u64, from: ActorId, result: Result<Payload, Error>) -> Outcome {
        match self.ctx.end(id, Kind::Ask(from)) {
            Some(tag) => (self.actor).on_reply(&mut self.ctx, tag, Reply { from, result }),
            None => Ok(()),
        }
    }

    /// Gives the actor the next event and the next thing that is due. Returns whether more may be.
    fn next_due(&mut self) -> Result<bool, crate::Failure> {
        let (actor, ctx) = (&mut self.actor, &mut self.ctx);
        if let Some(event) = ctx.events.pop_front() {
            actor.on_event(ctx, event)?;
        }
        let Some((id, kind, tag)) = ctx.take_due() else {
            return Ok(!ctx.events.is_empty());
        };
        let failed = |from, why| Reply {
            from,
            result: Err(why),
        };
        match kind {
            Kind::Timer => actor.on_timer(ctx, tag),
            Kind::Ask(from) => actor.on_reply(ctx, tag, failed(from, Error::Timeout)),
            Kind::Failed(from, why) => actor.on_reply(ctx, tag, failed(from, why)),
            Kind::Chat => {
                (ctx.to_gateway).push(gateway::Command::CancelChat(ctx.seed.name, id));
                let late = ModelError::new("timeout", "the model did not answer in time");
                actor.on_answer(ctx, tag, Err(late))
            }
            Kind::Interrupted => actor.on_answer(ctx, tag, Err(ModelError::interrupted())),
        }?;
        Ok(true)
    }

    fn on_signal(&mut self, signal: Signal, out: &mut Outbox) -> Outcome {
        let ctx = &mut self.ctx;
        match signal {
            Signal::Started(incarnation) => {
                self.incarnation = incarnation.n;
                let token = Token(ctx.next_id());
                // A watch that came second would miss a crash that takes the question along.
                out.watch(Address::Store);
                ctx.storage.load(ctx.now.mono, ctx.seed.name, token, out);
                self.attach(out);
            }
            Signal::Down { who, why, .. } => {
                if who == Address::Exchange {
                    let changes = ctx.nodes.clear();
                    ctx.apply(changes);
                    self.is_attached = false;
                    if self.watched.on_down(ctx.now.mono, who, &why) {
                        self.attach(out);
                    }
                } else if who == Address::Observer {
                    if self.watched.on_down(ctx.now.mono, who, &why) {
                        self.follow(out);
                    }
                } else if who == Address::Gateway {
                    ctx.fail_all(Kind::Chat, Kind::Interrupted);
                } else if ctx.storage.deadline().is_some() {
                    if !why.is_crash() {
                        return Err(crate::Failure::new(format!("the store has {why}")));
                    }
                    let token = Token(ctx.next_id());
                    out.watch(Address::Store);
                    ctx.storage
                        .ask_again(ctx.now.mono, ctx.seed.name, token, out);
                }
            }
            Signal::Returned { message, .. } => return self.on_returned(*message),
        }
        Ok(())
    }

    fn on_returned(&mut self, message: Message) -> Outcome {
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
                    // Their askers have deadlines.
                    Body::Reply(..) | Body::Rejected(..) => {}
                }
            }
        } else if let Message::Gateway(gateway::Command::Chat(_, id, _)) = message {
            ctx.fail(id, Kind::Chat, Kind::Interrupted);
        } else if let Message::Observer(_) = message {
            (self.watched).set(Address::Observer, ctx.now.mono + ATTACH_AGAIN);
        } else if let Message::Store(_) = message {
            return Err(crate::Failure::new("the store takes no commands"));
        }
        Ok(())
    }

    /// Ends a step: what the actor has done leaves, or waits for the disk.
    fn finish(&mut self, outcome: Outcome, out: &mut Outbox) -> Result<(), Failure> {
        outcome.map_err(|failure| Failure(failure.0))?;
        if self.ctx.watches_members && !self.is_following {
            self.follow(out);
        }
        let ctx = &mut self.ctx;
        if !self.notices.is_empty() {
            let notices = std::mem::take(&mut self.notices);
            out.tell(Message::Exchange(exchange::Input::Send(notices)));
        }
        if !ctx.outgoing.is_empty() {
            let send = exchange::Input::Send(std::mem::take(&mut ctx.outgoing));
            ctx.storage.release(Message::Exchange(send), out);
        }
        for command in ctx.to_gateway.drain(..) {
            out.watch(Address::Gateway);
            ctx.storage.release(Message::Gateway(command), out);
        }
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
        let outcome = self.on_signal(signal, out);
        self.finish(outcome, out)
    }

    fn deadline(&self) -> Option<Deadline> {
        let (ctx, store) = (self.ctx.deadline(), self.ctx.storage.deadline());
        let resend = Deadline::at(self.resend_at, "send rejections again");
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
            match who == Address::Observer {
                true => self.follow(out),
                false => self.attach(out),
            }
        }
        if self.resend_at.take_if(|at| *at <= now.mono).is_some() {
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

    fn view(&self) -> View {
        let mut facts = self.actor.facts();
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
