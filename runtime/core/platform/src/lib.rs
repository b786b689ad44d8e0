//! OS-specific code: private files, user activity, sleep inhibition, CPU and GPU detection, and
//! sandboxing of processes that read untrusted files. Also defines the file names in a home, which
//! drivers and programs share.
//!
//! The Linux sandbox is in the engine driver because it needs Linux-only crates.

pub mod activity;
pub mod durable;
pub mod files;
pub mod hardware;
pub mod home;
mod locked;
#[cfg(any(target_os = "macos", test))]
pub mod macos;
pub mod reserve;
#[cfg(unix)]
pub mod signals;
pub mod sleep;
pub mod terminal;
pub mod text;
#[cfg(windows)]
pub mod windows;

pub use locked::Locked;
