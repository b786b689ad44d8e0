//! Runs a node's machines and drivers as supervised `ractor` actors.
//!
//! ractor has unbounded mailboxes and a process-wide registry. This crate bounds each mailbox on
//! enqueue ([`mailbox`](crate)), keeps a directory per node, and leaves routing, exits and restarts
//! to [`kernel::Switchboard`]. A message to a live actor takes the fast path: one concurrent map
//! lookup and one cast.

mod actor;
mod clock;
mod directory;
mod driver;
mod escape;
mod names;
mod panics;
mod probes;
mod recent;
mod recipient;
mod recorder;
mod refusals;
mod request_log;
mod spans;
mod supervisor;
mod system;
mod timer;
mod work;

#[cfg(test)]
mod tests;

pub use actor::{Body, Envelope, Host, HostArgs, Post};
pub use clock::Clock;
pub use directory::Directory;
pub use driver::{Driver, DriverFactory, LeafPort, Port};
pub use escape::escape_controls;
pub use platform::Locked;
pub use recent::LogTail;
pub use recipient::{Gauge, Leaf};
pub use recorder::{Recorder, Running};
pub use spans::{Span, SpanOf};
pub use supervisor::{ActorFactory, Supervise, Supervisor};
pub use system::{ActorSystem, ActorSystemConfig};
