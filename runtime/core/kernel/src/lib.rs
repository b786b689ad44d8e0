//! The pure half of the runtime: what a machine is, what it may do, and what becomes of its
//! messages and of itself.
//!
//! A step of a [`Machine`] is a function of (state, now, input, own random stream). Its effects
//! leave after it succeeded, through the [`Switchboard`], which knows which actors live, which
//! restart and who watches whom. Production and simulation use the same switchboard: production
//! puts a concurrent fast path before it, simulation calls it directly.
//!
//! What most actors need:
//!
//! - [`Watched`] tells when to resync actors that went down, or to ask them again until they
//!   answer ([`Watched::set`]);
//! - [`Awaited`] keeps requests until they are answered or late;
//! - [`Micros::doubled`] is a back-off;
//! - [`Deadline::earliest`] is the next of an actor's time limits, with its reason;
//! - [`Reasons`] counts what it refuses, and has the last reason for consoles;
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
