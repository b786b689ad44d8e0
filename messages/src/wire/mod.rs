//! Bytes between peers. One folder per version; [`latest`] names the one in use.

pub mod cache;
pub mod files;
pub mod latest;
pub mod stage;
pub mod v1;
