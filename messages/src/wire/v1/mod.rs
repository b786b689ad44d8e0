//! Protocol version 1. `docs/internals/protocol.md` specifies it and records this directory's hash.

pub mod actors;
pub mod control;
pub mod frame;
pub mod gossip;
pub mod job;
pub mod preface;

#[cfg(test)]
mod tests;

/// The protocol's ALPN identifier.
pub const ALPN: &[u8] = b"mesh-node/1";
/// The TLS exporter label for the keying material behind network tags.
pub const EXPORTER_LABEL: &[u8] = b"EXPORTER-mesh-node-network-tag";
/// This version's number in a Hello.
pub const VERSION: u16 = 1;
