//! The API available to an actor during a step.

mod reach;

use crate::children::Children;
use crate::nodes::Nodes;
use crate::payload::{decode, encode};
use crate::storage::Storage;
use crate::{Actor, ActorId, ActorRef, Data, Error, Event, Members, Name, Sender};
use kernel::{Deadline, Effect, Entropy};
use messages::ports::gateway;
use messages::wire::actors::{Body, Envelope, Payload};
use messages::{ActorName, Chat, Message, Micros, Mono, NodeId, Now, app, exchange};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The limit on pending asks, timers and chats combined. It equals the mailbox capacity.
const OPEN_MAX: usize = 4_096;
/// The limit on concurrent chats: one per slot of a large GPU. Each needs its own actor.
const CHATS_MAX: usize = 64;
/// The limit on watched actors and groups.
const WATCHES_MAX: usize = 4_096;
/// How many recent events are checked for duplicates. Keeps the loss of many children from taking
/// quadratic time.
const LOOK_BACK: usize = 256;
/// Saved values are versioned only by their type fingerprint.
pub const SAVED: u32 = 0;

/// An actor's handle to other actors, models, timers and storage. Effects are applied only after
/// the step succeeds and its writes are durable.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub struct Context<A: Actor> {
    pub(crate) seed: app::Seed,
    pub(crate) now: Now,
    entropy: Entropy,
    /// The last id issued. Ids start at a random value, so replies to an earlier incarnation never
    /// match.
    last_id: u64,
    pub(crate) nodes: Nodes,
    pub(crate) members: Members,
    pub(crate) watches_members: bool,
    pub(crate) storage: Storage,
    open: BTreeMap<u64, Open<A::Tag>>,
    /// The ids in `open`, ordered by deadline.
    due: BTreeSet<(Mono, u64)>,
    chats: usize,
    watched: BTreeSet<ActorId>,
    groups: BTreeSet<ActorName>,
    /// Actors that have been sent a tell since they came up.
    told: BTreeSet<ActorId>,
    /// Events waiting to be delivered to the actor.
    pub(crate) events: VecDeque<Event>,
    pub(crate) children: Children,
    /// The child types that the actor may spawn.
    #[serde(skip)]
    pub(crate) kinds: Arc<[&'static str]>,
    pub(crate) is_stopping: bool,
    /// The user's linked computers, as last reported to the router.
    pub(crate) links: Vec<NodeId>,
    /// A step's output, in order: early effects, outgoing messages and late effects.
    pub(crate) effects: Vec<Effect>,
    pub(crate) outgoing: Vec<(NodeId, Envelope)>,
    pub(crate) late_effects: Vec<Effect>,
}

/// A pending timer, ask or chat.
#[derive(Serialize, Deserialize)]
pub(crate) struct Open<T> {
    until: Mono,
    pub(crate) kind: Kind,
    pub(crate) tag: T,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Timer,
    Ask(ActorId),
    /// An ask that has already failed. It is due immediately.
    Failed(ActorId, Error),
    Chat,
    /// A chat that has already failed. It is due immediately.
    Interrupted,
}

impl<A: Actor> Context<A> {
    /// This node.
    #[must_use]
    pub const fn node(&self) -> NodeId {
        self.seed.me
    }

    /// The time since the node started. It is monotonic, and constant within a step.
    #[must_use]
    pub const fn uptime(&self) -> Duration {
        Duration::from_micros(self.now.mono.0)
    }

    /// The system time since the Unix epoch, which may be wrong and may jump.
    #[must_use]
    pub const fn unix_time(&self) -> Duration {
        Duration::from_micros(self.now.wall.0)
    }

    /// Returns a random number. In the simulator, it is determined by the seed.
    pub fn random(&mut self) -> u64 {
        self.entropy.number()
    }

    /// Sends a one-way message. An error means that the message could not be encoded. Delivery
    /// failures are reported as [`Event::SendFailed`].
    pub fn tell<B: Actor>(&mut self, to: ActorRef<B>, message: &B::Message) -> Result<(), Error> {
        let (to, payload) = (to.id(), encode(B::VERSION, message)?);
        match self.check(to) {
            Ok(()) => {
                self.told.insert(to);
                self.send(to, Body::Tell(payload));
            }
            Err(why) => self.notify(Event::SendFailed(to, why)),
        }
        Ok(())
    }

    /// Sends a request. On success, [`Actor::on_reply`] is called exactly once with `tag`, within
    /// the timeout.
    pub fn ask<B: Actor>(
        &mut self,
        to: ActorRef<B>,
        message: &B::Message,
        timeout: Duration,
        tag: A::Tag,
    ) -> Result<(), Error> {
        self.begin_ask(to, message, timeout, tag).map(drop)
    }

    /// Replies to an ask, or does nothing for a tell. Only the first reply is delivered.
    pub fn reply(&mut self, to: &Sender<A::Reply>, reply: &A::Reply) -> Result<(), Error> {
        if let Some(id) = to.ask {
            self.send(to.actor, Body::Reply(id, encode(A::VERSION, reply)?));
        }
        Ok(())
    }

    /// Sends a chat request to the best available provider. On success, [`Actor::on_answer`] is
    /// called exactly once with `tag`, within the timeout.
    pub fn chat(&mut self, chat: Chat, timeout: Duration, tag: A::Tag) -> Result<(), Error> {
        let id = self.begin_chat(timeout, tag)?;
        self.tell_gateway(gateway::Command::Chat(self.seed.name, id, chat.into()));
        Ok(())
    }

    /// Schedules a call to [`Actor::on_timer`] with `tag` after `time`.
    pub fn after(&mut self, time: Duration, tag: A::Tag) -> Result<(), Error> {
        self.begin(Kind::Timer, time, tag).map(drop)
    }

    /// Requests a single [`Event::Down`] when the actor exits or its node is lost. The event fires
    /// immediately if the actor is unreachable.
    pub fn watch<B>(&mut self, actor: ActorRef<B>) -> Result<(), Error> {
        self.check_watches()?;
        let id @ ActorId { node, name: target } = actor.id();
        if let Err(why) = self.check(id) {
            self.notify(Event::Down(id, why));
        } else if self.watched.insert(id) && self.is_unlisted(id) && !self.is_parent_of(id) {
            let watcher = self.seed.name;
            let watch = exchange::Input::Watch {
                watcher,
                node,
                target,
            };
            self.effects.push(Effect::Tell(Message::Exchange(watch)));
        }
        Ok(())
    }

    /// Cancels a watch.
    pub fn unwatch<B>(&mut self, actor: ActorRef<B>) {
        self.watched.remove(&actor.id());
    }

    /// The currently reachable actors with this name, including the local one, sorted by node id.
    /// Children cannot see groups.
    #[must_use]
    pub fn group<B>(&self, name: Name<B>) -> Vec<ActorRef<B>> {
        let nodes = self.nodes.with(name.untyped());
        nodes.map(|node| name.at(node)).collect()
    }

    /// Subscribes to [`Event::Up`] for each current and future actor in the group, and to
    /// [`Event::Down`] when one leaves.
    pub fn watch_group<B>(&mut self, name: Name<B>) -> Result<(), Error> {
        self.check_watches()?;
        if self.seed.name.is_child() {
            return Err(Error::NotForChildren);
        }
        if self.groups.insert(name.untyped()) {
            let present = self.group(name).into_iter();
            self.events.extend(present.map(|it| Event::Up(it.id())));
        }
        Ok(())
    }

    /// Subscribes to [`Event::Members`], sent shortly after this call and on every change. The
    /// member list is empty until then. Calling this from a child fails the child.
    pub const fn watch_members(&mut self) {
        self.watches_members = true;
    }

    /// The other computers in the actor's networks.
    #[must_use]
    pub const fn members(&self) -> &Members {
        &self.members
    }

    /// Saves a value under a key. All saves and deletes in one step are committed atomically.
    pub fn save<T: Data>(&mut self, key: &str, value: &T) -> Result<(), Error> {
        self.storage
            .put(key, encode(SAVED, value)?, A::STORAGE_BYTES)
    }

    /// Whether the last write failed. Requires [`Actor::RETRIES_WRITES`].
    #[must_use]
    pub const fn is_unsaved(&self) -> bool {
        self.storage.is_unsaved
    }

    /// Loads a key's value. Returns [`Error::Incompatible`] if it was saved as a different type.
    pub fn load<T: Data>(&self, key: &str) -> Result<Option<T>, Error> {
        let value = self.storage.get(key);
        value.map(|value| decode(SAVED, value)).transpose()
    }

    /// Deletes a key, if present.
    pub fn delete(&mut self, key: &str) {
        self.storage.delete(key);
    }

    /// The stored keys, in sorted order.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.storage.keys()
    }
}

impl<A: Actor> Context<A> {
    pub(crate) fn new(seed: app::Seed, mut entropy: Entropy, kinds: Arc<[&'static str]>) -> Self {
        Self {
            members: Members::new(&seed),
            watches_members: false,
            seed,
            now: Now::default(),
            last_id: entropy.number() >> 16,
            entropy,
            nodes: Nodes::default(),
            storage: Storage::default(),
            open: BTreeMap::new(),
            due: BTreeSet::new(),
            chats: 0,
            watched: BTreeSet::new(),
            groups: BTreeSet::new(),
            told: BTreeSet::new(),
            events: VecDeque::new(),
            children: Children::default(),
            kinds,
            is_stopping: false,
            links: Vec::new(),
            effects: Vec::new(),
            outgoing: Vec::new(),
            late_effects: Vec::new(),
        }
    }

    pub(crate) fn begin_ask<B: Actor>(
        &mut self,
        to: ActorRef<B>,
        message: &B::Message,
        timeout: Duration,
        tag: A::Tag,
    ) -> Result<u64, Error> {
        let (to, payload) = (to.id(), encode(B::VERSION, message)?);
        if let Err(why) = self.check(to) {
            return self.begin(Kind::Failed(to, why), Duration::ZERO, tag);
        }
        let id = self.begin(Kind::Ask(to), timeout, tag)?;
        self.send(to, Body::Ask(id, payload));
        Ok(id)
    }

    pub(crate) fn begin_chat(&mut self, timeout: Duration, tag: A::Tag) -> Result<u64, Error> {
        if self.chats >= CHATS_MAX {
            return Err(Error::TooMany);
        }
        let id = self.begin(Kind::Chat, timeout, tag)?;
        self.chats += 1;
        Ok(id)
    }

    pub(crate) fn send_links(&mut self) {
        let links = Message::Router(messages::router::Input::Linked(self.links.clone()));
        (self.effects).extend([
            Effect::Watch(messages::Address::Router),
            Effect::Tell(links),
        ]);
    }

    pub(crate) fn tell_gateway(&mut self, command: gateway::Command) {
        (self.late_effects).push(Effect::Tell(Message::Gateway(command)));
    }

    pub(crate) fn kind_of(&self, id: u64) -> Option<Kind> {
        self.open.get(&id).map(|open| open.kind)
    }

    pub(crate) const fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub(crate) fn send(&mut self, to: ActorId, body: Body) {
        let (node, from, to) = (to.node, self.seed.name, to.name);
        self.outgoing.push((node, Envelope { from, to, body }));
    }

    /// Queues an event unless it is a duplicate.
    pub(crate) fn notify(&mut self, event: Event) {
        let mut recent = self.events.iter().rev().take(LOOK_BACK);
        let is_queued = matches!(event, Event::SendFailed(..)) && recent.any(|it| *it == event);
        if !is_queued && self.events.back() != Some(&event) {
            self.events.push_back(event);
        }
    }

    fn check_watches(&self) -> Result<(), Error> {
        let has_room = self.watched.len() + self.groups.len() < WATCHES_MAX;
        has_room.then_some(()).ok_or(Error::TooMany)
    }

    fn begin(&mut self, kind: Kind, time: Duration, tag: A::Tag) -> Result<u64, Error> {
        if self.open.len() >= OPEN_MAX {
            return Err(Error::TooMany);
        }
        let (id, until) = (self.next_id(), later(self.now.mono, time));
        self.open.insert(id, Open { until, kind, tag });
        self.due.insert((until, id));
        Ok(id)
    }

    /// Removes the pending entry `id` if its kind matches, and returns its tag.
    pub(crate) fn end(&mut self, id: u64, kind: Kind) -> Option<A::Tag> {
        self.open.get(&id).filter(|open| open.kind == kind)?;
        let open = self.open.remove(&id)?;
        self.due.remove(&(open.until, id));
        self.chats -= usize::from(matches!(kind, Kind::Chat | Kind::Interrupted));
        Some(open.tag)
    }

    /// Removes the earliest timer, ask or chat that is due.
    pub(crate) fn take_due(&mut self) -> Option<(u64, Kind, A::Tag)> {
        let (_, id) = *self.due.first().filter(|(at, _)| *at <= self.now.mono)?;
        let kind = self.open.get(&id)?.kind;
        Some((id, kind, self.end(id, kind)?))
    }

    /// If entry `id` has kind `from`, changes it to `to` and makes it due immediately.
    pub(crate) fn fail(&mut self, id: u64, from: Kind, to: Kind) {
        if let Some(open) = self.open.get_mut(&id).filter(|open| open.kind == from) {
            self.due.remove(&(open.until, id));
            (open.until, open.kind) = (self.now.mono, to);
            self.due.insert((open.until, id));
        }
    }

    /// Applies `fail` to every entry of kind `from`.
    pub(crate) fn fail_all(&mut self, from: Kind, to: Kind) {
        let such = self.open.iter().filter(|(_, open)| open.kind == from);
        for id in Vec::from_iter(such.map(|(id, _)| *id)) {
            self.fail(id, from, to);
        }
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        Deadline::earliest([
            Deadline::at(self.events.front().map(|_| self.now.mono), "an event"),
            Deadline::at(self.due.first().map(|(at, _)| *at), "a timer or a timeout"),
        ])
    }

    pub(crate) fn open_count(&self) -> usize {
        self.open.len()
    }

    pub(crate) fn invariants(&self) {
        assert_eq!(self.open.len(), self.due.len(), "something never ends");
        assert!(self.open.len() <= OPEN_MAX && self.chats <= CHATS_MAX);
        assert!(self.outgoing.is_empty());
        assert!(self.effects.is_empty() && self.late_effects.is_empty());
    }
}

/// Adds a duration of any length to `now`, without overflowing.
#[must_use]
pub fn later(now: Mono, time: Duration) -> Mono {
    // Half the range is 290,000 years, and leaves headroom for the hosts' own arithmetic.
    let time = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    now + Micros(time.min(u64::MAX / 2))
}

impl<A: Actor> fmt::Debug for Context<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Context({})", self.seed.name)
    }
}

/// The outcome of an ask.
#[derive(Clone, Debug)]
pub struct Reply {
    pub(crate) from: ActorId,
    pub(crate) result: Result<Payload, Error>,
}

impl Reply {
    /// The actor that was asked.
    #[must_use]
    pub const fn from(&self) -> ActorId {
        self.from
    }

    /// Decodes the reply from an actor of type `B`, or returns the failure.
    pub fn read<B: Actor>(&self) -> Result<B::Reply, Error> {
        decode(B::VERSION, self.result.as_ref().map_err(|why| *why)?)
    }
}
