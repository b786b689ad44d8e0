//! Peer-to-peer wire formats, with one directory per version. [`latest`] re-exports the current
//! one.

pub mod cache;
pub mod files;
pub mod latest;
pub mod prefill;
pub mod stage;
pub mod v1;
