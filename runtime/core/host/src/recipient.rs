//! Enforces mailbox limits on enqueue.

use crate::actor::Envelope;
use crate::work::Work;
use kernel::{Depth, Mail, admit};
use messages::{Class, Coalesce, MailboxLimits, Message};
use platform::Locked;
use ractor::ActorRef;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

/// A message sink without a hosted actor, such as one end of a stream.
pub trait Leaf: Send + Sync {
    /// Accepts a message or signal without blocking, or returns a rejected message. This runs under
    /// the directory's lock, so it must not send messages or drop its own
    /// [`LeafPort`](crate::LeafPort).
    fn offer(&self, mail: Mail) -> Result<(), Box<Message>>;
}

/// Tracks the depth of an actor's mailbox.
#[derive(Debug)]
pub struct Gauge {
    limits: MailboxLimits,
    messages: AtomicUsize,
    data_bytes: AtomicUsize,
    frame_bytes: AtomicUsize,
    work: Work,
    newest: Mutex<BTreeMap<Coalesce, Message>>,
}

impl Gauge {
    /// Creates an empty gauge with these limits.
    #[must_use]
    pub const fn new(limits: MailboxLimits) -> Self {
        Self {
            limits,
            messages: AtomicUsize::new(0),
            data_bytes: AtomicUsize::new(0),
            frame_bytes: AtomicUsize::new(0),
            work: Work::new(),
            newest: Mutex::new(BTreeMap::new()),
        }
    }

    /// The current depth.
    #[must_use]
    pub fn depth(&self) -> Depth {
        Depth {
            messages: self.messages.load(Ordering::Relaxed),
            data_bytes: self.data_bytes.load(Ordering::Relaxed),
            frame_bytes: self.frame_bytes.load(Ordering::Relaxed),
        }
    }

    pub(crate) const fn work(&self) -> &Work {
        &self.work
    }

    /// Subtracts a dequeued item from the depth.
    pub(crate) fn leave(&self, less: Depth) {
        self.messages.fetch_sub(less.messages, Ordering::Relaxed);
        self.data_bytes
            .fetch_sub(less.data_bytes, Ordering::Relaxed);
        self.frame_bytes
            .fetch_sub(less.frame_bytes, Ordering::Relaxed);
    }

    pub(crate) fn take_newest(&self, key: &Coalesce) -> Option<Message> {
        self.newest.locked().remove(key)
    }

    /// Adds an enqueued item to the depth.
    pub fn enter(&self, more: Depth) {
        self.messages.fetch_add(more.messages, Ordering::Relaxed);
        self.data_bytes
            .fetch_add(more.data_bytes, Ordering::Relaxed);
        self.frame_bytes
            .fetch_add(more.frame_bytes, Ordering::Relaxed);
    }
}

/// The delivery target for an incarnation.
#[derive(Clone)]
pub(crate) enum Recipient {
    /// An actor's mailbox and its gauge.
    Actor(ActorRef<Envelope>, Arc<Gauge>),
    Leaf(Arc<dyn Leaf>),
}

/// Why a message was not enqueued.
#[derive(Debug)]
pub(crate) enum Undelivered {
    Full(Box<Message>),
    /// The incarnation has exited. The message is absent if coalescing has consumed it.
    Dead(Option<Box<Message>>),
}

impl Recipient {
    /// Asks an actor to publish its state for consoles.
    pub(crate) fn look(&self) {
        if let Self::Actor(actor, _) = self {
            // Ignore the error if the actor has already exited.
            let _ = actor.cast(Envelope::Look);
        }
    }

    /// Enqueues mail without blocking.
    pub(crate) fn enter(&self, mail: Mail) -> Result<(), Undelivered> {
        match (self, mail) {
            (Self::Leaf(leaf), mail) => leaf.offer(mail).map_err(Undelivered::Full),
            (Self::Actor(actor, gauge), Mail::Signal(signal)) => {
                gauge.enter(Depth::of(&Class::Control));
                // Signals to a dead incarnation are dropped. The next incarnation gets its own.
                let _ = actor.cast(Envelope::Signal(signal));
                Ok(())
            }
            (Self::Actor(actor, gauge), Mail::Message(message)) => {
                enter_actor(actor, gauge, message)
            }
        }
    }
}

fn enter_actor(
    actor: &ActorRef<Envelope>,
    gauge: &Gauge,
    message: Message,
) -> Result<(), Undelivered> {
    let class = message.class();
    if admit(&class, gauge.depth(), gauge.limits).is_err() {
        return Err(Undelivered::Full(Box::new(message)));
    }
    let depth = Depth::of(&class);
    let envelope = match class {
        Class::Control | Class::Frame(_) | Class::Data(_) => Envelope::Message(message, depth),
        Class::Coalesce(key) => {
            let mut newest = gauge.newest.locked();
            if newest.insert(key.clone(), message).is_some() {
                return Ok(());
            }
            Envelope::Coalesced(key)
        }
    };
    gauge.enter(depth);
    actor.cast(envelope).map_err(|error| {
        gauge.leave(depth);
        dead(error, gauge)
    })
}

/// Recovers the message from a failed cast, if possible.
fn dead(error: ractor::MessagingErr<Envelope>, gauge: &Gauge) -> Undelivered {
    Undelivered::Dead(match error {
        ractor::MessagingErr::SendErr(Envelope::Message(message, _)) => Some(Box::new(message)),
        ractor::MessagingErr::SendErr(Envelope::Coalesced(key)) => {
            gauge.take_newest(&key).map(Box::new)
        }
        ractor::MessagingErr::SendErr(_)
        | ractor::MessagingErr::ChannelClosed
        | ractor::MessagingErr::InvalidActorType => None,
    })
}
