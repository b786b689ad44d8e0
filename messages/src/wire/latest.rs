//! The preferred protocol version. Re-exports are explicit, so a new version needs a new directory
//! and an update to this list.

pub use super::v1::actors;
pub use super::v1::control::{
    ControlFrame, Deny, Hello, Introduction, Load, ROOM_MAX, SpareCapacity,
};
pub use super::v1::frame::{Frame, FrameError, HEADER_BYTES, Header};
pub use super::v1::gossip::{
    AUTHORS_MAX, AskId, BATCH_BYTES_MAX, BATCH_RECORDS_MAX, BRANCHES, ENTRIES_MAX, Entry, Gossip,
    IHAVES_MAX, PAYLOAD_BYTES_MAX, PLACES_MAX, Part, RootDigests, TreeMessage, batch, payload,
    payload_bytes,
};
pub use super::v1::job::{
    ARRIVING, Accepted, Beacon, Copied, End, Helpers, JobReply, JobRequest, Keeps, Limited,
    Preview, Progress, Refused, Reused, Shares, UsageReport, Waits,
};
pub use super::v1::preface::{Preface, Purpose, network_tag};
pub use super::v1::{ALPN, EXPORTER_LABEL, VERSION};
