//! The pure half of the runtime: machines, their effects, message routing and supervision.
//!
//! A [`Machine`] step is a pure function of state, time, input and the actor's random stream. On
//! success, its effects go through the [`Switchboard`], which tracks live actors, restarts and
//! watches. Production and simulation share the switchboard: production adds a concurrent fast path
//! in front, and simulation calls it directly.
//!
//! Common building blocks for actors:
//!
//! - [`Watched`] schedules resyncs with actors that went down, and retries until they respond
//!   ([`Watched::set`]);
//! - [`Awaited`] tracks requests until they are answered or time out;
//! - [`Micros::doubled`] computes exponential backoff;
//! - [`Deadline::earliest`] picks an actor's next deadline, with its reason;
//! - [`Reasons`] counts rejections and keeps the last reason for consoles;
//! - [`Bench`], [`Harness`], [`told!`], [`check_transitions`], [`page_rows!`] and [`check_page`]
//!   are for their tests.

mod awaited;
mod bench;
mod broadcast;
mod directory;
mod effect;
mod entropy;
mod machine;
mod mailbox;
mod page;
mod reasons;
mod recording;
mod restart;
mod switchboard;
mod trace;
mod watched;

pub mod marks;
pub mod pieces;
pub mod scripted;

pub use awaited::Awaited;
pub use bench::{Bench, Harness};
pub use broadcast::{BroadcastTree, NewTree};
pub use directory::Directory;
pub use effect::{Child, Effect, Exit, How, Incarnation, Outbox, ReturnReason, Signal, Source};
pub use entropy::Entropy;
pub use machine::{
    Ctx, Deadline, DynMachine, Erased, Failure, Machine, Signed, Signer, StepInput, View, no_signer,
};
pub use mailbox::{Depth, Shed, admit};
pub use messages::{Micros, Mono, Now, Wall};
pub use page::{cell, check_page, check_transitions};
pub use reasons::Reasons;
pub use recording::{Origin, Recorded, Recording};
pub use restart::{Decision, History, decide};
pub use switchboard::{Action, Mail, Switchboard};
pub use trace::{Trace, TraceEvent, Wanted};
pub use watched::Watched;
