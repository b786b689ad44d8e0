//! Step effects and actor signals.

use messages::{Address, Message, Restart, Seed};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// One incarnation of an actor. Later incarnations compare greater, even across boots.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Incarnation {
    /// The node's durable boot counter.
    pub boot: u64,
    /// A counter shared by all actors within that boot.
    pub n: u64,
}

/// The origin of an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Source {
    /// A specific incarnation of an actor.
    Actor(Address, Incarnation),
    /// Outside the actor system. Undeliverable messages are not returned.
    World,
}

/// How an incarnation ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Exit {
    /// It stopped itself because its work was done.
    Normal,
    /// It was asked to stop.
    Stopped,
    /// It reported a broken invariant or corrupt state.
    Failed(String),
    /// A step panicked.
    Panicked(String),
    /// It could not be started.
    StartFailed(String),
    /// It was killed.
    Killed,
    /// There is no such actor.
    NoActor,
}

impl Exit {
    /// Whether a transient child is restarted after this exit.
    #[must_use]
    pub const fn is_abnormal(&self) -> bool {
        match self {
            Self::Failed(_) | Self::Panicked(_) | Self::StartFailed(_) | Self::Killed => true,
            Self::Normal | Self::Stopped | Self::NoActor => false,
        }
    }

    /// Whether the actor failed while running, in which case it restarts shortly.
    #[must_use]
    pub const fn is_crash(&self) -> bool {
        self.is_abnormal() && !matches!(self, Self::StartFailed(_))
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Normal => f.write_str("ended"),
            Self::Stopped => f.write_str("stopped"),
            Self::Failed(why) => write!(f, "failed: {why}"),
            Self::Panicked(why) => write!(f, "panicked: {why}"),
            Self::StartFailed(why) => write!(f, "could not start: {why}"),
            Self::Killed => f.write_str("killed"),
            Self::NoActor => f.write_str("no such actor"),
        }
    }
}

/// Why a message was returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReturnReason {
    /// No actor has that address.
    NoActor,
    /// The mailbox is full, or this is a data message and the actor is restarting.
    Busy,
    /// The actor is restarting, and its queue of parked messages is full.
    ParkFull,
    /// The actor has exhausted its restart budget.
    StartFailed,
}

impl From<ReturnReason> for messages::library::Error {
    /// Only nodes with an engine for model files have a library.
    fn from(why: ReturnReason) -> Self {
        match why {
            ReturnReason::NoActor => Self::NoEngine,
            ReturnReason::Busy | ReturnReason::ParkFull | ReturnReason::StartFailed => Self::Busy,
        }
    }
}

impl ReturnReason {
    /// Whether the actor still exists but had no capacity.
    #[must_use]
    pub const fn is_full(self) -> bool {
        match self {
            Self::Busy | Self::ParkFull => true,
            Self::NoActor | Self::StartFailed => false,
        }
    }
}

/// A lifecycle notification to an actor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Signal {
    /// The first signal of every incarnation.
    Started(Incarnation),
    /// A watched incarnation exited. Sent exactly once per watch. An application actor implicitly
    /// watches its children: it gets one signal per failure, and `NoActor` once a child is gone.
    Down {
        /// The watched actor.
        who: Address,
        /// The incarnation that exited, if there was one.
        incarnation: Option<Incarnation>,
        /// The exit reason.
        why: Exit,
    },
    /// A message could not be delivered.
    Returned {
        /// The message.
        message: Box<Message>,
        /// The reason.
        why: ReturnReason,
    },
}

impl Signal {
    /// Creates a `Down` signal without an incarnation.
    #[must_use]
    pub const fn down(who: Address, why: Exit) -> Self {
        let incarnation = None;
        Self::Down {
            who,
            incarnation,
            why,
        }
    }

    /// Creates a `Returned` signal.
    #[must_use]
    pub fn returned(message: Message, why: ReturnReason) -> Self {
        let message = Box::new(message);
        Self::Returned { message, why }
    }
}

/// The specification of an actor to start.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Child {
    /// The actor's address.
    pub at: Address,
    /// The parameters used at each start.
    pub seed: Seed,
}

impl Child {
    /// Creates a child. Its other settings come from [`Address::profile`].
    #[must_use]
    pub const fn new(at: Address, seed: Seed) -> Self {
        Self { at, seed }
    }

    /// Creates a driver child, which the host or simulator builds.
    #[must_use]
    pub const fn driver(at: Address) -> Self {
        Self::new(at, Seed::Driver)
    }

    /// The restart policy. Application actors choose it per child.
    #[must_use]
    pub const fn restart(&self) -> Restart {
        if let Seed::App(seed) = &self.seed
            && let Some(spawned) = &seed.spawned
        {
            return spawned.restart;
        }
        self.at.profile().restart
    }
}

/// How to stop an actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum How {
    /// Stop after handling the queued messages.
    Drain,
    /// Stop immediately, dropping queued messages.
    Kill,
}

/// One effect of a step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Effect {
    /// Send a message.
    Tell(Message),
    /// Start a child. If the address is taken, this is a no-op and later messages go to the
    /// existing actor.
    Start(Arc<Child>),
    /// Stop an actor permanently. An actor can stop itself by using its own address.
    Stop(Address, How),
    /// Request a signal when this actor's incarnation exits. During a restart, the watch applies to
    /// the next incarnation. If there will be none, `Down` is sent immediately. Watching is
    /// idempotent.
    Watch(Address),
    /// Cancel a watch.
    Unwatch(Address),
}

/// Collects the effects of one step.
#[derive(Debug, Default)]
pub struct Outbox(Vec<Effect>);

impl Outbox {
    /// Creates an empty outbox.
    #[must_use]
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Sends a message.
    pub fn tell(&mut self, message: Message) {
        self.0.push(Effect::Tell(message));
    }

    /// Starts a child.
    pub fn start(&mut self, child: Child) {
        self.0.push(Effect::Start(Arc::new(child)));
    }

    /// Stops an actor.
    pub fn stop(&mut self, who: Address, how: How) {
        self.0.push(Effect::Stop(who, how));
    }

    /// Watches an actor.
    pub fn watch(&mut self, who: Address) {
        self.0.push(Effect::Watch(who));
    }

    /// Stops watching an actor.
    pub fn unwatch(&mut self, who: Address) {
        self.0.push(Effect::Unwatch(who));
    }

    /// The effects so far.
    #[must_use]
    pub fn effects(&self) -> &[Effect] {
        &self.0
    }

    /// The effects in order, for the host or simulator to apply and drain.
    pub const fn effects_mut(&mut self) -> &mut Vec<Effect> {
        &mut self.0
    }
}
