//! The effects of a step, and the signals to an actor.

use messages::{Address, Message, Restart, Seed};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// One incarnation of an actor. Ordered: a later incarnation is greater, across boots too.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Incarnation {
    /// The node's durable boot counter.
    pub boot: u64,
    /// Counted over all actors of that boot.
    pub n: u64,
}

/// Who caused an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Source {
    /// An actor, in one of its incarnations.
    Actor(Address, Incarnation),
    /// The world itself. Nothing is returned to it.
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
    /// Whether a transient child is started again after it.
    #[must_use]
    pub const fn is_abnormal(&self) -> bool {
        match self {
            Self::Failed(_) | Self::Panicked(_) | Self::StartFailed(_) | Self::Killed => true,
            Self::Normal | Self::Stopped | Self::NoActor => false,
        }
    }

    /// Whether it failed while it ran. Its next incarnation begins within moments.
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
    /// The actor's mailbox is full, or the actor restarts and the message is data.
    Busy,
    /// The actor restarts, and no more messages may wait for it.
    ParkFull,
    /// The actor spent its restarts.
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
    /// Whether the actor had no room, and is not gone.
    #[must_use]
    pub const fn is_full(self) -> bool {
        match self {
            Self::Busy | Self::ParkFull => true,
            Self::NoActor | Self::StartFailed => false,
        }
    }
}

/// What happens to an actor, apart from messages.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Signal {
    /// The first signal of every incarnation.
    Started(Incarnation),
    /// A watched actor's incarnation ended. Exactly one per watch. An application actor needs no
    /// watch for its children: it gets one for each failure, and `NoActor` once a child is gone.
    Down {
        /// Who.
        who: Address,
        /// Which incarnation; absent where there was none.
        incarnation: Option<Incarnation>,
        /// How it ended.
        why: Exit,
    },
    /// A message could not be delivered.
    Returned {
        /// The message.
        message: Box<Message>,
        /// Why.
        why: ReturnReason,
    },
}

impl Signal {
    /// The end of an actor of which no incarnation is named.
    #[must_use]
    pub const fn down(who: Address, why: Exit) -> Self {
        let incarnation = None;
        Self::Down {
            who,
            incarnation,
            why,
        }
    }

    /// The return of a message.
    #[must_use]
    pub fn returned(message: Message, why: ReturnReason) -> Self {
        let message = Box::new(message);
        Self::Returned { message, why }
    }
}

/// An actor that is to be started.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Child {
    /// Its address.
    pub at: Address,
    /// What it is built from, at each start.
    pub seed: Seed,
}

impl Child {
    /// A child whose address says the rest: [`Address::profile`].
    #[must_use]
    pub const fn new(at: Address, seed: Seed) -> Self {
        Self { at, seed }
    }

    /// One that the world builds.
    #[must_use]
    pub const fn driver(at: Address) -> Self {
        Self::new(at, Seed::Driver)
    }

    /// When it is started again. An application actor chooses that for each of its children.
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

/// How an actor is stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum How {
    /// After the messages that it already has.
    Drain,
    /// At once: the messages in its mailbox are lost.
    Kill,
}

/// One effect of a step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Effect {
    /// Send a message.
    Tell(Message),
    /// Start a child. This does nothing where the address is taken: a message after it reaches the
    /// actor that has the address.
    Start(Arc<Child>),
    /// Stop an actor for good. An actor stops itself by its own address.
    Stop(Address, How),
    /// Be signalled when this actor's incarnation ends. While the actor restarts, the watch is for
    /// its next incarnation; where none will come, Down follows at once. A second watch of the same
    /// actor changes nothing.
    Watch(Address),
    /// End a watch.
    Unwatch(Address),
}

/// Collects the effects of one step.
#[derive(Debug, Default)]
pub struct Outbox(Vec<Effect>);

impl Outbox {
    /// An empty one.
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

    /// Ends the watch of an actor.
    pub fn unwatch(&mut self, who: Address) {
        self.0.push(Effect::Unwatch(who));
    }

    /// The effects so far.
    #[must_use]
    pub fn effects(&self) -> &[Effect] {
        &self.0
    }

    /// All effects, in order, for the world that carries them out and empties the list.
    pub const fn effects_mut(&mut self) -> &mut Vec<Effect> {
        &mut self.0
    }
}
