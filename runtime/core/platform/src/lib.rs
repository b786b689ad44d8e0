//! What each operating system does in its own way: files that only their owner may use, the user
//! that a connection belongs to, whether somebody uses the computer, how to keep it awake, its
//! cores and graphics cards, and the limits of a process that reads files of unknown authors. Also
//! the names of the files in a home, which drivers and programs share.
//!
//! Linux' own limits are in the engine's driver: they need crates that exist for Linux alone.

pub mod activity;
pub mod connection;
pub mod durable;
pub mod files;
pub mod hardware;
pub mod home;
mod locked;
#[cfg(any(target_os = "macos", test))]
pub mod macos;
#[cfg(unix)]
pub mod signals;
pub mod sleep;
pub mod terminal;
#[cfg(windows)]
pub mod windows;

pub use locked::Locked;
