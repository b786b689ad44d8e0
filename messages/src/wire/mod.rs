//! What peers send each other. `docs/internals/protocol.md` specifies it, and has a hash of it.

pub mod actors;
pub mod cache;
mod control;
pub mod files;
mod frame;
mod gossip;
mod job;
mod preface;
pub mod prefill;
pub mod stage;
#[cfg(test)]
mod tests;

pub use control::{ControlFrame, Deny, Hello, Introduction, Load, ROOM_MAX, SpareCapacity};
pub use frame::{Frame, FrameError, HEADER_BYTES, Header, read_body};
pub use gossip::{
    AUTHORS_MAX, AskId, BATCH_BYTES_MAX, BATCH_RECORDS_MAX, BRANCHES, ENTRIES_MAX, Entry, Gossip,
    IHAVES_MAX, PAYLOAD_BYTES_MAX, PLACES_MAX, Part, RootDigests, TreeMessage, batch, payload,
    payload_bytes,
};
pub use job::{
    ARRIVING, Accepted, Beacon, Copied, End, Helpers, JobReply, JobRequest, Keeps, NOT_UNDERSTOOD,
    Preview, Progress, Refused, Reused, Shares, UsageReport, Waits,
};
pub use preface::{Preface, Purpose, network_tag};

/// The ALPN of sessions. It never changes, so that any two versions can exchange a [`Hello`].
pub const ALPN: &[u8] = b"mesh-node/1";
/// The TLS exporter label for the keying material behind network tags.
pub const EXPORTER_LABEL: &[u8] = b"EXPORTER-mesh-node-network-tag";
/// The wire version. Peers with another one are refused, so add frames or fields instead.
pub const VERSION: u16 = 2;
