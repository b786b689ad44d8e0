//! Control frames of a session.

use super::frame::frames;
use super::gossip::Gossip;
use crate::bounded::{Label, List};
use crate::limits::{CONTROL_FRAME_BYTES_MAX, INTRODUCTIONS_MAX, REASON_BYTES_MAX};
use crate::wire::cache::Permit;
use crate::{Credential, ModelId, NodeId, SignedRecord};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Bytes of a Hello, in every version.
const HELLO_BYTES: usize = 20;

/// The first control frame on each side. Its 20 bytes are frozen outside versioning: versions
/// from and to (`u16`), features (`u64`) and boot (`u64`), little endian, fixed width.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "[u8; HELLO_BYTES]", into = "[u8; HELLO_BYTES]")]
pub struct Hello {
    /// The lowest version that the sender supports.
    pub version_min: u16,
    /// The highest version that the sender supports.
    pub version_max: u16,
    /// One bit per optional ability; [`Hello::ANSWER`] is none, but marks a Hello as an answer.
    pub features: u64,
    /// The sender's boot: a newer one replaces an older one's links.
    pub boot: u64,
}

impl Hello {
    /// The feature bit of a Hello that answers another. Either side may restart the handshake at
    /// any moment, and a Hello is answered by a Hello: without the bit, two Hellos that cross would
    /// be answered without end.
    pub const ANSWER: u64 = 1;
    /// The sender takes jobs with options.
    pub const OPTIONS: u64 = 2;
    /// The sender takes part in broadcast trees.
    pub const TREE: u64 = 4;
    /// The sender takes jobs of [`crate::JobLevel::Tasks`], and reads the reply `Usage`.
    pub const TASKS: u64 = 8;
    /// The sender has application actors in this network, and takes an actor stream.
    pub const ACTORS: u64 = 16;
    /// The sender reads the replies `Progress` and `Preview`.
    pub const PROGRESS: u64 = 32;
    /// The sender takes jobs of [`crate::JobLevel::Controls`].
    pub const CONTROLS: u64 = 64;
    /// The sender takes permits and jobs of [`crate::JobLevel::Caches`], and reads their replies.
    pub const CACHES: u64 = 128;
    /// The sender's actor stream takes the names of children, `Watch` and `Down`, and may be wide.
    pub const CHILDREN: u64 = 256;
    /// The sender enforces a job's [`crate::Scope`], and reads the reply `Helpers`.
    pub const SCOPES: u64 = 512;

    /// The highest version that both know, or nothing.
    #[must_use]
    pub fn common_version(&self, other: &Self) -> Option<u16> {
        let version = self.version_max.min(other.version_max);
        (version >= self.version_min.max(other.version_min)).then_some(version)
    }
}

impl From<Hello> for [u8; HELLO_BYTES] {
    fn from(hello: Hello) -> Self {
        let mut bytes = [0; HELLO_BYTES];
        bytes[..2].copy_from_slice(&hello.version_min.to_le_bytes());
        bytes[2..4].copy_from_slice(&hello.version_max.to_le_bytes());
        bytes[4..12].copy_from_slice(&hello.features.to_le_bytes());
        bytes[12..].copy_from_slice(&hello.boot.to_le_bytes());
        bytes
    }
}

impl From<[u8; HELLO_BYTES]> for Hello {
    fn from(bytes: [u8; HELLO_BYTES]) -> Self {
        let word = |at: usize| {
            let mut word = [0; 8];
            word.copy_from_slice(&bytes[at..at + 8]);
            u64::from_le_bytes(word)
        };
        Self {
            version_min: u16::from_le_bytes([bytes[0], bytes[1]]),
            version_max: u16::from_le_bytes([bytes[2], bytes[3]]),
            features: word(4),
            boot: word(12),
        }
    }
}

/// Why a peer is not admitted, or its admission ends. The peer shows it to its user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Deny {
    /// No version in common.
    Version,
    /// The credential does not verify.
    BadCredential,
    /// The ticket's time is over.
    Expired,
    /// The ticket was revoked.
    Revoked,
    /// No room for another member or handshake.
    Full,
    /// The handshake took too long.
    TooSlow,
    /// The peer broke the protocol.
    Protocol(Label<REASON_BYTES_MAX>),
    /// The sender has enough neighbours: nothing is wrong, and both are members as before.
    Enough,
}

impl Deny {
    /// Whether dialling again with the same credential is pointless.
    #[must_use]
    pub const fn is_final(&self) -> bool {
        matches!(
            self,
            Self::Version | Self::BadCredential | Self::Expired | Self::Revoked
        )
    }
}

impl fmt::Display for Deny {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Version => f.write_str(
                "the two computers run incompatible versions. Update mesh-node on the older one.",
            ),
            Self::BadCredential => {
                f.write_str("the proof of membership is not valid. Ask for a new invitation.")
            }
            Self::Expired => f.write_str("the invitation has expired. Ask for a new one."),
            Self::Revoked => f.write_str("the invitation was revoked. Ask for a new one."),
            Self::Full => f.write_str("the network is full"),
            Self::TooSlow => f.write_str("the handshake took too long"),
            Self::Protocol(why) => write!(f, "protocol error: {why}"),
            Self::Enough => f.write_str("it has enough connections"),
        }
    }
}

/// One member's advert with the proof of its membership: any member verifies both.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Introduction {
    /// A Capabilities record.
    pub record: SignedRecord,
    /// The author's membership.
    pub credential: Credential,
}

/// How busy a node is. For direct neighbours; never a record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Load {
    /// Jobs that are decoding.
    pub active: u32,
    /// Jobs that wait.
    pub queued: u32,
    /// Jobs that may decode at once.
    pub slots: u32,
    /// Jobs that may wait.
    pub queue_max: u32,
}

/// Members that have room for jobs of a model, as the sender knows its neighbours. It comes where a
/// job of the receiver has to wait, or is refused as [`Busy`](crate::Refusal::Busy).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Room {
    /// The model.
    pub model: ModelId,
    /// The members.
    pub nodes: List<NodeId, ROOM_MAX>,
}

/// Members that are named at once: the requests of a busy moment go to several.
pub const ROOM_MAX: usize = 4;

/// A frame on a session's control stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlFrame {
    /// First on each side.
    Hello(Hello),
    /// Second: the proof of the sender's membership.
    Proof(Box<Credential>),
    /// The sender admits the receiver.
    Admit(()),
    /// The sender does not admit the receiver, or ends its admission. Last.
    Deny(Deny),
    /// Answer with the same number.
    Ping(u64),
    /// The answer.
    Pong(u64),
    /// Members and their adverts, the sender's own first.
    Introductions(List<Introduction, INTRODUCTIONS_MAX>),
    /// How busy the sender is.
    Load(Load),
    /// A ticket that the network's owner withdrew: a Revocation record.
    Revoke(Box<SignedRecord>),
    /// The sender leaves: no new jobs, running ones end or move. True: at once.
    Leave(bool),
    /// About records.
    Gossip(Box<Gossip>),
    /// Another node runs with the receiver's identity: a copy of its home.
    Duplicate(()),
    /// Who has room for a job that waits at the sender, or that it refused.
    Room(Room),
    /// Another credential for the receiver, which presents it from then on.
    Renew(Box<Credential>),
    /// The receiver may give a cache of the sender's conversation to another node.
    Permit(Box<Permit>),
    /// A request of the sender waits for this member, which sleeps on the receiver's local network.
    Wake(NodeId),
}

impl ControlFrame {
    /// About how many bytes it takes in a queue.
    #[must_use]
    pub fn weight(&self) -> usize {
        /// A frame in a mailbox, and each entry of a list, without the record's value.
        const FRAME_BYTES: usize = 512;
        const ENTRY_BYTES: usize = 1_792;
        let value = |record: &SignedRecord| record.record.value.as_ref().map_or(0, |v| v.len());
        match self {
            Self::Introductions(entries) => {
                let entry = |entry: &Introduction| ENTRY_BYTES + value(&entry.record);
                FRAME_BYTES + entries.iter().map(entry).sum::<usize>()
            }
            Self::Revoke(record) => FRAME_BYTES + value(record),
            Self::Gossip(gossip) => FRAME_BYTES + gossip.weight(),
            Self::Hello(_)
            | Self::Proof(_)
            | Self::Admit(())
            | Self::Deny(_)
            | Self::Ping(_)
            | Self::Pong(_)
            | Self::Load(_)
            | Self::Leave(_)
            | Self::Duplicate(())
            | Self::Room(_)
            | Self::Permit(_)
            | Self::Wake(_)
            | Self::Renew(_) => FRAME_BYTES,
        }
    }
}

frames!(ControlFrame, CONTROL_FRAME_BYTES_MAX, {
    1 => Hello(Hello),
    2 => Proof(Box<Credential>),
    3 => Admit(()),
    4 => Deny(Deny),
    5 => Ping(u64),
    6 => Pong(u64),
    7 => Introductions(List<Introduction, INTRODUCTIONS_MAX>),
    8 => Load(Load),
    9 => Revoke(Box<SignedRecord>),
    10 => Leave(bool),
    11 => Gossip(Box<Gossip>),
    12 => Duplicate(()),
    13 => Room(Room),
    14 => Renew(Box<Credential>),
    15 => Permit(Box<Permit>),
    16 => Wake(NodeId),
});
