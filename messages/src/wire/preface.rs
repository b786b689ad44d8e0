//! The first frame of every stream, which identifies its session and purpose. That of a control
//! stream never changes.

use super::frame::{FrameError, HEADER_BYTES};
use crate::{Digest, NetworkId};

/// The purpose of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The session's control frames; one per session and link.
    Control,
    /// One job.
    Job,
    /// Application actor messages, in chunks that may be spread over lanes; one per session and
    /// link.
    Actors,
    /// An additional lane for one direction of an `Actors` stream.
    Lane,
}

/// The first 33 bytes of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Preface {
    pub purpose: Purpose,
    /// Identifies the network without revealing it to peers that do not already know it.
    pub tag: [u8; 32],
}

impl Preface {
    /// The encoded size.
    pub const BYTES: usize = 33;

    /// Encodes the purpose followed by the tag.
    #[must_use]
    pub fn encode(&self) -> [u8; Self::BYTES] {
        let mut bytes = [0; Self::BYTES];
        bytes[0] = match self.purpose {
            Purpose::Control => 1,
            Purpose::Job => 2,
            Purpose::Actors => 3,
            Purpose::Lane => 4,
        };
        bytes[1..].copy_from_slice(&self.tag);
        bytes
    }

    /// # Errors
    /// [`FrameError::Malformed`] if the purpose is unknown. The stream must then be reset.
    pub fn decode(bytes: &[u8; Self::BYTES]) -> Result<Self, FrameError> {
        let purpose = match bytes[0] {
            1 => Purpose::Control,
            2 => Purpose::Job,
            3 => Purpose::Actors,
            4 => Purpose::Lane,
            _ => {
                return Err(FrameError::Malformed {
                    kind: u16::from(bytes[0]),
                });
            }
        };
        let mut tag = [0; 32];
        tag.copy_from_slice(&bytes[1..]);
        Ok(Self { purpose, tag })
    }
}

const _: () = assert!(
    Preface::BYTES > HEADER_BYTES,
    "a preface cannot be mistaken for a header"
);

/// The tag of `network` on a connection with this exported keying material.
#[must_use]
pub fn network_tag(network: NetworkId, exported: &[u8; 32]) -> [u8; 32] {
    Digest::of("mesh-node network tag v1", &[&network.0, exported]).0
}
