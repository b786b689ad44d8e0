//! Typed names of actors, references to them, and the senders of messages.

use messages::{ActorName, InvalidName, NodeId};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::fmt;
use std::marker::PhantomData;

/// The name of actors of the type `A`, on whichever node they run.
///
/// An invalid name in a constant does not compile:
///
/// ```compile_fail
/// const NAME: actor::Name<()> = actor::Name::new("No Spaces");
/// # let _ = NAME;
/// ```
pub struct Name<A>(ActorName, PhantomData<fn() -> A>);

impl<A> Name<A> {
    /// A name of 1 to 32 of the characters `a-z`, `0-9`, `-`, `_` and `.`.
    ///
    /// # Panics
    /// If the text is no such name. [`Self::parse`] returns an error instead.
    #[must_use]
    #[expect(
        clippy::panic,
        reason = "in a constant, it is an error of the compiler"
    )]
    pub const fn new(text: &str) -> Self {
        match ActorName::new(text) {
            Ok(name) => Self(name, PhantomData),
            Err(InvalidName) => panic!("an actor's name has 1 to 32 of a-z, 0-9, -, _ and ."),
        }
    }

    /// The same for a text that is known only at run time.
    pub fn parse(text: &str) -> Result<Self, InvalidName> {
        ActorName::new(text).map(|name| Self(name, PhantomData))
    }

    /// The name of this actor's child, which has the type `B`.
    pub fn child<B>(self, key: &str) -> Result<Name<B>, InvalidName> {
        self.0.child(key).map(Name::of)
    }

    pub(crate) const fn of(name: ActorName) -> Self {
        Self(name, PhantomData)
    }

    /// The actor of this name on a node.
    #[must_use]
    pub const fn at(self, node: NodeId) -> ActorRef<A> {
        ActorRef(ActorId { node, name: self.0 }, PhantomData)
    }

    /// The name without its type.
    #[must_use]
    pub const fn untyped(self) -> ActorName {
        self.0
    }
}

/// An actor of any type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ActorId {
    /// Its node.
    pub node: NodeId,
    /// Its name.
    pub name: ActorName,
}

impl fmt::Display for ActorId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.name, self.node.short())
    }
}

/// An actor of the type `A`, on this node or another. The reference stays valid when the actor
/// restarts, and can be saved or sent in a message.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub struct ActorRef<A>(ActorId, #[serde(skip)] PhantomData<fn() -> A>);

impl<A> ActorRef<A> {
    /// The reference without its type, as events name it.
    #[must_use]
    pub const fn id(self) -> ActorId {
        self.0
    }

    /// The actor's node.
    #[must_use]
    pub const fn node(self) -> NodeId {
        self.0.node
    }
}

/// Derives would ask the same of the actor's type.
macro_rules! by_first_field {
    ($($type:ident),+) => {$(
        impl<A> Clone for $type<A> {
            fn clone(&self) -> Self {
                *self
            }
        }

        impl<A> Copy for $type<A> {}

        impl<A> PartialEq for $type<A> {
            fn eq(&self, other: &Self) -> bool {
                self.0 == other.0
            }
        }

        impl<A> Eq for $type<A> {}

        impl<A> PartialOrd for $type<A> {
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl<A> Ord for $type<A> {
            fn cmp(&self, other: &Self) -> Ordering {
                self.0.cmp(&other.0)
            }
        }

        impl<A> fmt::Debug for $type<A> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }

        impl<A> fmt::Display for $type<A> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }
    )+};
}

by_first_field!(Name, ActorRef);

/// Who has sent a message, and the way back for a reply of the type `R`. An actor can keep it, and
/// reply in a later step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound = "")]
pub struct Sender<R> {
    pub(crate) actor: ActorId,
    pub(crate) person: messages::Name,
    pub(crate) ask: Option<u64>,
    #[serde(skip)]
    pub(crate) reply: PhantomData<fn(R)>,
}

impl<R> Sender<R> {
    /// The sender's node. The connection has proved it.
    #[must_use]
    pub const fn node(&self) -> NodeId {
        self.actor.node
    }

    /// The name in that node's ticket, or an empty text. Anybody who may invite can write any name
    /// into a ticket, so grant rights by [`Self::node`].
    #[must_use]
    pub fn person(&self) -> &str {
        &self.person
    }

    /// The sending actor, as its node names it. A program's own messages come from `handle`.
    #[must_use]
    pub const fn actor(&self) -> ActorId {
        self.actor
    }

    /// Whether it waits for a reply.
    #[must_use]
    pub const fn is_asking(&self) -> bool {
        self.ask.is_some()
    }
}
