//! Typed actor names, actor references and message senders.

use messages::{ActorName, InvalidName, NodeId};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::fmt;
use std::marker::PhantomData;

/// The name of an actor of type `A`, independent of its node.
///
/// An invalid name in a constant is a compile error:
///
/// ```compile_fail
/// const NAME: actor::Name<()> = actor::Name::new("No Spaces");
/// # let _ = NAME;
/// ```
pub struct Name<A>(ActorName, PhantomData<fn() -> A>);

impl<A> Name<A> {
    /// Creates a name from 1 to 32 characters out of `a-z`, `0-9`, `-`, `_` and `.`.
    ///
    /// # Panics
    /// Panics if the name is invalid. Use [`Self::parse`] to get an error instead.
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

    /// Parses a name that is known only at run time.
    pub fn parse(text: &str) -> Result<Self, InvalidName> {
        ActorName::new(text).map(|name| Self(name, PhantomData))
    }

    /// The name of this actor's child of type `B`.
    pub fn child<B>(self, key: &str) -> Result<Name<B>, InvalidName> {
        self.0.child(key).map(Name::of)
    }

    pub(crate) const fn of(name: ActorName) -> Self {
        Self(name, PhantomData)
    }

    /// A reference to the actor with this name on `node`.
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

/// An untyped actor reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ActorId {
    /// The actor's node.
    pub node: NodeId,
    /// The actor's name.
    pub name: ActorName,
}

impl fmt::Display for ActorId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.name, self.node.short())
    }
}

/// A reference to a local or remote actor of type `A`. It stays valid across restarts, and can be
/// saved or sent in a message.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub struct ActorRef<A>(ActorId, #[serde(skip)] PhantomData<fn() -> A>);

impl<A> ActorRef<A> {
    /// The untyped id, as used in events.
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

/// Deriving these traits would add bounds on `A`.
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

/// A message's sender, and the handle for a reply of type `R`. An actor can store it and reply in a
/// later step.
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
    /// The sender's node, as authenticated by the connection.
    #[must_use]
    pub const fn node(&self) -> NodeId {
        self.actor.node
    }

    /// The name on that node's ticket, or an empty string. Any inviter can choose any name, so
    /// authorise by [`Self::node`] instead.
    #[must_use]
    pub fn person(&self) -> &str {
        &self.person
    }

    /// The sending actor, as reported by its node. Messages from the embedding program come from
    /// `handle`.
    #[must_use]
    pub const fn actor(&self) -> ActorId {
        self.actor
    }

    /// Whether the sender expects a reply.
    #[must_use]
    pub const fn is_asking(&self) -> bool {
        self.ask.is_some()
    }
}
