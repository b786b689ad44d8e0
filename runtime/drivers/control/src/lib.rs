//! The control socket: a Unix socket in the node's home, for its own user alone.
//!
//! The command line finds a running node by it. Frames are a `u32` length (little endian) and a
//! body that begins with the protocol's version: one call, one reply, and then the connection
//! closes. Only a peer of the same user (or root) is heard. Other nodes send the same frames over
//! the mesh.
//!
//! The driver knows no operation. It passes each call to [`Operations`], which reach the node's
//! actors through [`Actors`].

mod actors;
mod client;
mod driver;
#[cfg_attr(windows, path = "pipe.rs")]
mod place;

#[cfg(test)]
#[cfg(unix)]
mod tests;

pub use actors::{ActorError, Actors};
pub use client::{ClientError, call, stop};
pub use driver::{ControlConfig, ControlSocket, Operations, Readmission};
pub use place::{PlaceError, Socket, find};
