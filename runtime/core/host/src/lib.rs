//! Machines and drivers as supervised `ractor` actors of one node.
//!
//! ractor's mailboxes are unbounded and its registry is global to the process. Here every mailbox
//! is bounded at its entrance ([`mailbox`](crate)), addresses live in a directory per node, and
//! what becomes of messages, exits and restarts is decided by [`kernel::Switchboard`]. A message to
//! a live actor takes the fast path: one look into a concurrent map and one cast.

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
