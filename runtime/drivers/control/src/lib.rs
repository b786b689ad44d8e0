//! The control socket: a Unix socket in the node's home, for its own user alone.
//!
//! The command line finds a running node by it. Frames are a `u32` length (little endian) and a
//! postcard body that begins with the protocol's version; one request, one answer, then the
//! connection closes. Only a peer of the same user (or root) is heard.
//!
//! Other nodes ask the same over the mesh, as far as their [`Role`] goes. The page, and a program
//! that embeds the node, ask through a [`LocalClient`].

mod client;
mod driver;
mod duties;
mod joining;
mod local;
mod members;
mod models;
mod peers;
#[cfg_attr(windows, path = "pipe.rs")]
mod place;
mod rewind;
mod rules;

#[cfg(test)]
#[cfg(unix)]
mod tests;

pub use client::{ClientError, ask, ask_at, stop};
pub use driver::{ControlConfig, ControlSocket};
pub use duties::{ActorReply, Duties, NewTicket};
pub use local::{LocalClient, LocalError, LocalListener};
pub use messages::ports::management::{
    About, Kept, ProtocolError, Question, Request, Response, Rewind, Role, VERSION,
};
pub use place::{PlaceError, Socket, find};
