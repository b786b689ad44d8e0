//! The interface between a node and its engine processes: spawning and the frame protocol.

pub mod bench;
pub mod confinement;
pub mod pipes;
pub mod process;
pub mod protocol;
