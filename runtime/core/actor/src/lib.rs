//! Actors of your own, on a node and in its simulator. `docs/guides/embedding.md` is the manual.
//!
//! An [`Actor`] is plain data with synchronous methods. A call uses no
//! clock, file, socket or random source but its [`Context`], so the same actor runs on real nodes,
//! in the simulator, and again from a recording.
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
//! A message is handled at most once. Messages from one actor to another are handled in the order
//! in which they were sent. An ask ends with one reply or one [`Error`]. A sender of tells gets
//! [`Event::SendFailed`] if one was rejected, or if the receiver or its node went away after it.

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
pub use members::{Member, Members};
pub use messages::{ActorName, Audience, Chat, ChatEvent, ChatRequest, InvalidName, ModelError};
pub use messages::{NetworkId, NodeId, Tool, ToolCall};
pub use reference::{ActorId, ActorRef, Name, Sender};
pub use registry::{Registration, RegistrationError};
pub use streams::{Item, StreamId};

/// What the node and the simulator need to run actors. Programs use none of it.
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

/// Data that serde can write and read.
pub trait Data: Serialize + DeserializeOwned + Send + 'static {}

impl<T: Serialize + DeserializeOwned + Send + 'static> Data for T {}

/// An actor: its state, and what it does with each input.
///
/// A method that returns an error or panics ends this incarnation. Nothing that it has sent or
/// saved takes effect. What earlier calls have done is lost too, unless it has left or is on the
/// disk. The supervisor builds the actor again after a back-off.
#[expect(
    unused_variables,
    reason = "the names of parameters document the defaults"
)]
pub trait Actor: Data {
    /// What it is told and asked.
    type Message: Data;
    /// What it replies to an ask.
    type Reply: Data;
    /// What it attaches to its own timers, asks and chats, and gets back when they end.
    type Tag: Data;

    /// Raise it if a message or a reply changes its meaning but not its type. Changes of the types
    /// are detected without it.
    const VERSION: u32 = 1;

    /// How many bytes it may save. All of them are in memory, and are read at each start. With
    /// zero, a child starts without waiting for the disk.
    const STORAGE_BYTES: usize = 64 << 20;

    /// Whether it carries on when a write fails, as on a full disk. The write is then retried, and
    /// its messages leave meanwhile, although a crash would undo what they report. See
    /// [`Context::is_unsaved`]. Otherwise a failed write ends the incarnation.
    const RETRIES_WRITES: bool = false;

    /// The first step of each incarnation. Saved values can be loaded from here on.
    fn start(&mut self, ctx: &mut Context<Self>) -> Outcome {
        Ok(())
    }

    /// A message has arrived.
    fn handle(
        &mut self,
        ctx: &mut Context<Self>,
        from: Sender<Self::Reply>,
        message: Self::Message,
    ) -> Outcome;

    /// A timer of [`Context::after`] is due.
    fn on_timer(&mut self, ctx: &mut Context<Self>, tag: Self::Tag) -> Outcome {
        Ok(())
    }

    /// An ask of [`Context::ask`] has ended.
    fn on_reply(&mut self, ctx: &mut Context<Self>, tag: Self::Tag, reply: Reply) -> Outcome {
        Ok(())
    }

    /// A chat of [`Context::chat`] has ended.
    fn on_answer(
        &mut self,
        ctx: &mut Context<Self>,
        tag: Self::Tag,
        answer: Result<String, ModelError>,
    ) -> Outcome {
        Ok(())
    }

    /// More of a chat of [`Context::stream_chat`] has arrived.
    fn on_chat_event(
        &mut self,
        ctx: &mut Context<Self>,
        stream: StreamId,
        event: ChatEvent,
    ) -> Outcome {
        Ok(())
    }

    /// A driver has sent an item of a [`Context::stream`].
    fn on_item(&mut self, ctx: &mut Context<Self>, stream: StreamId, item: Item) -> Outcome {
        Ok(())
    }

    /// Something has happened to a child, or to an actor that this one watches or has sent to.
    fn on_event(&mut self, ctx: &mut Context<Self>, event: Event) -> Outcome {
        Ok(())
    }

    /// Figures for the console. Operators and remote admins see them, so leave users' text out.
    fn facts(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }
}

/// What happens to other actors, and to members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, serde::Deserialize)]
#[non_exhaustive]
pub enum Event {
    /// An actor of a watched group can be reached.
    Up(ActorId),
    /// A watched actor, or one of a watched group, has ended or cannot be reached.
    Down(ActorId, Error),
    /// Tells to this actor were lost, or may have been. One event may stand for several.
    SendFailed(ActorId, Error),
    /// [`Context::members`] may have changed.
    Members,
    /// An incarnation of a child has failed. It restarts, or [`Event::ChildEnded`] follows.
    ChildFailed(ActorId),
    /// A child is gone for good, and its key is free.
    ChildEnded(ActorId),
}
