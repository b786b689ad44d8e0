//! Spawning and stopping child actors, and observing their exits.
//!
//! The supervisor reports exits directly, but messages travel through the exchange. An exit is
//! therefore held until the exchange is flushed, so that the parent sees it after the child's last
//! message. A stop request is also a message. If it may have been lost, the supervisor stops the
//! child instead.

use crate::context::SAVED;
use crate::payload::encode;
use crate::{Actor, ActorId, ActorRef, Context, Error, Event, Name};
use kernel::{Child, Effect, Exit, How};
use messages::limits::CHILDREN_MAX;
use messages::{ActorName, Address, Seed, app};
use serde::{Deserialize, Serialize};
use std::any::type_name;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The maximum number of exits handled per step, to keep steps short.
const FLUSHED_AT_ONCE: usize = 1_024;

/// A child's restart policy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Restart {
    /// Restart from the initial state, with backoff.
    #[default]
    OnFailure,
    /// Do not restart.
    Never,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Children {
    /// Each child's spawn id, cleared once the child is asked to stop.
    all: BTreeMap<ActorName, Option<u64>>,
    pending: VecDeque<(ActorName, End)>,
    /// The id of the flush in progress, and how many `pending` exits it covers.
    flush: Option<(u64, usize)>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum End {
    Failed,
    Gone,
}

impl<A: Actor> Context<A> {
    /// Spawns a child with this initial state, to be restarted on failure. Its type must be listed
    /// in the registration. It does not outlive this incarnation.
    pub fn spawn<B: Actor>(&mut self, key: &str, state: &B) -> Result<ActorRef<B>, Error> {
        self.spawn_with(key, state, Restart::OnFailure)
    }

    /// Like `spawn`, with an explicit restart policy.
    pub fn spawn_with<B: Actor>(
        &mut self,
        key: &str,
        state: &B,
        restart: Restart,
    ) -> Result<ActorRef<B>, Error> {
        let name = self.seed.name.child(key).map_err(|_| Error::InvalidName)?;
        if !self.kinds.contains(&type_name::<B>()) {
            return Err(Error::NotRegistered);
        }
        if self.children.all.contains_key(&name) {
            return Err(Error::KeyTaken);
        }
        if self.children.all.len() >= CHILDREN_MAX {
            return Err(Error::TooMany);
        }
        let id = self.next_id();
        let spawned = app::Spawned {
            id,
            kind: type_name::<B>().into(),
            state: encode(SAVED, state)?,
            restart: match restart {
                Restart::OnFailure => messages::Restart::Transient,
                Restart::Never => messages::Restart::Temporary,
            },
        };
        let seed = app::Seed {
            name,
            spawned: Some(spawned),
            ..self.seed.clone()
        };
        self.children.all.insert(name, Some(id));
        let child = Child::new(Address::App(name), Seed::App(seed));
        self.effects.push(Effect::Start(Arc::new(child)));
        Ok(Name::of(name).at(self.node()))
    }

    /// Looks up a child by key. It remains available until [`Event::ChildEnded`].
    #[must_use]
    pub fn child<B>(&self, key: &str) -> Option<ActorRef<B>> {
        let name = self.seed.name.child(key).ok()?;
        (self.children.all.contains_key(&name)).then(|| Name::of(name).at(self.node()))
    }

    /// The keys of this actor's children, in sorted order.
    pub fn children(&self) -> impl Iterator<Item = &str> {
        self.children.all.keys().filter_map(ActorName::key)
    }

    /// Stops a child once it has handled this actor's earlier messages. Its saved state is kept.
    pub fn stop_child(&mut self, key: &str) {
        if let Ok(name) = self.seed.name.child(key)
            && let Some(id) = self.children.all.get_mut(&name).and_then(Option::take)
        {
            let stop = app::Step::Stop.between(self.seed.name, name, id);
            self.late_effects.push(Effect::Tell(stop));
        }
    }

    /// Stops this actor permanently after this step, once its writes and messages are flushed. A
    /// child fails instead if its final tells to a local actor are rejected for lack of capacity.
    pub const fn stop(&mut self) {
        self.is_stopping = true;
    }

    /// The key that this actor was spawned with, if it is a child.
    #[must_use]
    pub fn key(&self) -> Option<&str> {
        self.seed.name.key()
    }

    /// This actor's parent, of type `P`.
    #[must_use]
    pub fn parent<P>(&self) -> Option<ActorRef<P>> {
        Some(Name::of(self.seed.name.parent()?).at(self.node()))
    }

    /// Whether `actor` is addressed as a direct child of this actor.
    pub(crate) fn is_parent_of(&self, actor: ActorId) -> bool {
        actor.name.parent() == Some(self.seed.name) && actor.node == self.node()
    }

    /// Stops a child through the supervisor, if it was already asked to stop.
    fn force_stop(&mut self, name: ActorName) {
        if self.children.all.get(&name) == Some(&None) {
            (self.effects).push(Effect::Stop(Address::App(name), How::Drain));
        }
    }

    pub(crate) fn force_all_stops(&mut self) {
        for name in Vec::from_iter(self.children.all.keys().copied()) {
            self.force_stop(name);
        }
    }

    /// Handles a child exit that was held for a flush.
    pub(crate) fn on_child_end(&mut self, name: ActorName, end: End) -> Event {
        let node = self.node();
        let id = ActorId { node, name };
        self.on_down(id, Error::ActorEnded);
        match end {
            End::Failed => {
                self.force_stop(name);
                Event::ChildFailed(id)
            }
            End::Gone => {
                self.children.all.remove(&name);
                Event::ChildEnded(id)
            }
        }
    }
}

impl Children {
    pub(crate) fn contains(&self, name: ActorName) -> bool {
        self.all.contains_key(&name)
    }

    pub(crate) fn count(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn on_down(&mut self, name: ActorName, why: &Exit) {
        let end = match *why == Exit::NoActor {
            true => End::Gone,
            false => End::Failed,
        };
        self.pending.push_back((name, end));
    }

    pub(crate) fn needs_flush(&self) -> bool {
        self.flush.is_none() && !self.pending.is_empty()
    }

    pub(crate) fn begin_flush(&mut self, id: u64) {
        self.flush = Some((id, self.pending.len().min(FLUSHED_AT_ONCE)));
    }

    /// Returns the exits held for the flush `id`. `None` matches any flush, for when the exchange
    /// is down.
    pub(crate) fn end_flush(&mut self, id: Option<u64>) -> Vec<(ActorName, End)> {
        let flush = self.flush.take_if(|(of, _)| id.is_none_or(|id| id == *of));
        let count = flush.map_or(0, |(_, count)| count);
        self.pending.drain(..count).collect()
    }
}
