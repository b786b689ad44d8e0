//! What a node and an engine's process share: how that is started, and the frames between them.

pub mod bench;
pub mod confinement;
pub mod pipes;
pub mod process;
pub mod protocol;
