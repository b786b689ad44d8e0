//! Application actors that run on a node or in its simulator. See `docs/guides/embedding.md`.
//!
//! An [`Actor`] is plain data with synchronous methods. All time, I/O and randomness go through its
//! [`Context`], so the same actor runs on real nodes, in the simulator and in replays.
//!
//! ```
//! use actor::{Actor, Context, Name, Outcome, Registration, Sender};
//! use serde::{Deserialize, Serialize};
//!
//! const COUNTER: Name<Counter> = Name::new("counter");
//!
//! #[derive(Default, Serialize, Deserialize)]
//! struct Counter(u64);
//!
//! impl Actor for Counter {
//!     type Message = u64;
//!     type Reply = u64;
//!     type Tag = ();
//!
//!     fn start(&mut self, ctx: &mut Context<Self>) -> Outcome {
//!         self.0 = ctx.load("sum")?.unwrap_or(0);
//!         Ok(())
//!     }
//!
//!     fn handle(&mut self, ctx: &mut Context<Self>, from: Sender<u64>, more: u64) -> Outcome {
//!         self.0 = self.0.saturating_add(more);
//!         ctx.save("sum", &self.0)?;
//!         // The reply leaves once the sum is on the disk.
//!         Ok(ctx.reply(&from, &self.0)?)
//!     }
//! }
//!
//! let registration = Registration::new(COUNTER, Counter::default).shared();
//! assert_eq!(registration.name().as_str(), "counter");
//! ```
//!
//! # Delivery
//! Delivery is at most once, and ordered between each pair of actors. Every ask ends with exactly
//! one reply or [`Error`]. The sender of a tell gets [`Event::SendFailed`] if it was rejected, or
//! if the receiver or its node went down afterwards.

mod async_driver;
mod children;
mod context;
mod driver;
mod error;
pub mod files;
mod hosted;
mod members;
mod nodes;
mod payload;
mod reference;
mod registry;
mod storage;
mod streams;

pub use async_driver::{AsyncDriver, Task};
pub use children::Restart;
pub use context::{Context, Reply};
pub use driver::Driver;
pub use error::{Error, Failure, Outcome};
pub use members::{Member, Members, Tenures};
pub use messages::{ActorName, Audience, Chat, ChatEvent, ChatRequest, InvalidName, ModelError};
pub use messages::{NetworkId, NodeId, Tool, ToolCall};
pub use reference::{ActorId, ActorRef, Name, Sender};
pub use registry::{Registration, RegistrationError};
pub use streams::{Item, StreamId};

/// Internals for the node and the simulator. Not for use by applications.
#[doc(hidden)]
pub mod runtime {
    pub use crate::async_driver::{BoxFuture, Handler, TASKS_MAX, TaskHost, Work};
    pub use crate::context::{SAVED, later};
    pub use crate::driver::Function;
    pub use crate::hosted::state_of;
    pub use crate::nodes::{Change, Nodes};
    pub use crate::payload::{decode, encode};
    pub use crate::registry::Registry;
}

use serde::Serialize;
use serde::de::DeserializeOwned;

/// A value that serde can serialise and deserialise.
pub trait Data: Serialize + DeserializeOwned + Send + 'static {}

impl<T: Serialize + DeserializeOwned + Send + 'static> Data for T {}

/// An actor's state and input handlers.
///
/// If a method returns an error or panics, the incarnation ends and that call's messages and writes
/// are discarded. Effects of earlier calls are lost too, unless already sent or durable. The
/// supervisor restarts the actor with backoff.
#[expect(
    unused_variables,
    reason = "the names of parameters document the defaults"
)]
pub trait Actor: Data {
    /// The message type for tells and asks.
    type Message: Data;
    /// The reply type for asks.
    type Reply: Data;
    /// A value attached to each timer, ask and chat, and passed back on completion.
    type Tag: Data;

    /// Increment this when a message or reply changes meaning without changing type. Type changes
    /// are detected automatically.
    const VERSION: u32 = 1;

    /// The storage quota in bytes. All stored data is kept in memory and loaded at each start. If
    /// zero, a child starts without waiting for the disk.
    const STORAGE_BYTES: usize = 64 << 20;

    /// Whether the actor survives a failed write, for example on a full disk. If true, the write is
    /// retried and messages are sent in the meantime, even though a crash would lose the state they
    /// reflect. See [`Context::is_unsaved`]. If false, a failed write ends the incarnation.
    const RETRIES_WRITES: bool = false;

    /// Called at the start of each incarnation, once saved values are available.
    fn start(&mut self, ctx: &mut Context<Self>) -> Outcome {
        Ok(())
    }

    /// Handles a tell or an ask.
    fn handle(
        &mut self,
        ctx: &mut Context<Self>,
        from: Sender<Self::Reply>,
        message: Self::Message,
    ) -> Outcome;

    /// Called when a timer set with [`Context::after`] fires.
    fn on_timer(&mut self, ctx: &mut Context<Self>, tag: Self::Tag) -> Outcome {
        Ok(())
    }

    /// Called when a [`Context::ask`] completes.
    fn on_reply(&mut self, ctx: &mut Context<Self>, tag: Self::Tag, reply: Reply) -> Outcome {
        Ok(())
    }

    /// Called when a [`Context::chat`] completes.
    fn on_answer(
        &mut self,
        ctx: &mut Context<Self>,
        tag: Self::Tag,
        answer: Result<String, ModelError>,
    ) -> Outcome {
        Ok(())
    }

    /// Called for each event of a [`Context::stream_chat`].
    fn on_chat_event(
        &mut self,
        ctx: &mut Context<Self>,
        stream: StreamId,
        event: ChatEvent,
    ) -> Outcome {
        Ok(())
    }

    /// Called for each item of a [`Context::stream`].
    fn on_item(&mut self, ctx: &mut Context<Self>, stream: StreamId, item: Item) -> Outcome {
        Ok(())
    }

    /// Called for events about children, watched actors and message recipients.
    fn on_event(&mut self, ctx: &mut Context<Self>, event: Event) -> Outcome {
        Ok(())
    }

    /// Metrics for the console. Operators and remote admins can see them, so exclude user text.
    fn facts(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }
}

/// A notification about other actors or members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, serde::Deserialize)]
#[non_exhaustive]
pub enum Event {
    /// An actor in a watched group became reachable.
    Up(ActorId),
    /// A watched actor, or an actor in a watched group, exited or became unreachable.
    Down(ActorId, Error),
    /// Tells to this actor may have been lost. One event may cover several tells.
    SendFailed(ActorId, Error),
    /// [`Context::members`] may have changed.
    Members,
    /// A child failed. It either restarts or is followed by [`Event::ChildEnded`].
    ChildFailed(ActorId),
    /// A child has exited permanently, and its key can be reused.
    ChildEnded(ActorId),
}
