//! Anti-entropy between neighbours: record updates and set reconciliation.
//!
//! A node pulls missing records from a neighbour one request at a time, and the neighbour keeps no
//! state. If their digests match, a sync takes one round trip.

use crate::Digest;
use crate::NodeId;
use crate::bounded::List;
use crate::record::{Prefix, RecordClass, RecordKey, SignedRecord, Stamp};
use crate::ticket::Credential;
use serde::{Deserialize, Serialize};

/// The maximum records per frame. Large records are further limited by [`BATCH_BYTES_MAX`].
pub const BATCH_RECORDS_MAX: usize = 32;
/// The maximum record bytes per frame. The batch fits in a control frame, and delays a ping by less
/// than half a second at 1 Mbit/s.
pub const BATCH_BYTES_MAX: usize = 48 * 1024;
/// The maximum prefixes per request. The response has one part for each, with at most
/// [`ENTRIES_MAX`] entries.
pub const PLACES_MAX: usize = 8;
/// The maximum number of entries under a prefix that are listed individually.
pub const ENTRIES_MAX: usize = 64;
/// The maximum authors per request or response, enough for one batch of records.
pub const AUTHORS_MAX: usize = BATCH_RECORDS_MAX;
/// The tree's branching factor.
pub const BRANCHES: usize = 16;
/// The maximum record bytes per broadcast payload: one maximum-size record, or a dozen small ones.
/// Payloads are duplicated while the tree forms, so larger changes are synced instead.
pub const PAYLOAD_BYTES_MAX: usize = 4_608;
/// The maximum number of payloads per announcement.
pub const IHAVES_MAX: usize = 128;

/// Identifies a request from one node to one neighbour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AskId(pub u32);

/// A record sync message between neighbours.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Gossip {
    /// An unsolicited, possibly incomplete batch of records that are new to the sender.
    Update(List<SignedRecord, BATCH_RECORDS_MAX>),
    /// The sender's root digests, signalling that it has records it did not send.
    RootDigests(RootDigests),
    /// Asks the receiver to compare its digests for some prefixes with the sender's.
    Compare {
        /// The request id.
        ask: AskId,
        class: RecordClass,
        /// Prefixes, each with the requester's digest.
        places: List<(Prefix, Digest), PLACES_MAX>,
    },
    /// The response to `Compare`: the sender's contents under each prefix, in order.
    Differ {
        /// The request id.
        ask: AskId,
        /// One part per prefix.
        parts: List<Part, PLACES_MAX>,
    },
    /// Requests records by key.
    Want {
        /// The request id.
        ask: AskId,
        /// The record class. Records of other classes are not sent.
        class: RecordClass,
        keys: List<RecordKey, BATCH_RECORDS_MAX>,
    },
    /// The response to `Want`: the requested records that the sender has.
    Have {
        /// The request id.
        ask: AskId,
        records: List<SignedRecord, BATCH_RECORDS_MAX>,
    },
    /// Requests the credentials of unknown authors whose records the sender received.
    Who(List<NodeId, AUTHORS_MAX>),
    /// The response to `Who`: the known authors and their credentials.
    Credentials(List<(NodeId, Credential), AUTHORS_MAX>),
    /// A broadcast tree message for this class.
    Tree(RecordClass, TreeMessage),
}

/// A broadcast tree message. HyParView maintains the overlay, and PlumTree decides which links
/// carry payloads and which carry only announcements.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TreeMessage {
    /// Records that are new to the sender.
    Payload {
        hops: u16,
        records: List<SignedRecord, BATCH_RECORDS_MAX>,
    },
    /// The sender received a duplicate payload, and wants only announcements from now on.
    Prune,
    /// The sender wants full payloads from now on.
    Graft {
        /// A payload that the sender is missing.
        payload: Option<Digest>,
        /// The hop count from that payload's announcement.
        hops: u16,
    },
    /// Announces payloads that the sender has, each with its hop count.
    IHave(List<(Digest, u16), IHAVES_MAX>),
    /// Requests or accepts a neighbour link in the tree.
    Neighbor {
        /// Whether the sender has no other neighbour, in which case the receiver must accept.
        is_alone: bool,
    },
    /// Ends or declines a neighbour link in the tree.
    Disconnect {
        /// Whether the sender may become a neighbour again later.
        stays: bool,
    },
}

/// A node's root digests, one for each class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootDigests {
    /// The digest of all public records.
    pub public: Digest,
    /// The digest of all opt-in records, or `None` if the node does not share them.
    pub opt_in: Option<Digest>,
}

/// A node's contents under a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Part {
    /// The contents match the requester's, or the node shares no such records.
    Same,
    /// The digests of the child prefixes, when there are too many entries to list.
    Branches(List<Digest, BRANCHES>),
    /// All entries under the prefix.
    Entries(List<Entry, ENTRIES_MAX>),
}

/// A register and its newest version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Entry {
    /// The register.
    pub key: RecordKey,
    /// The newest record's stamp.
    pub stamp: Stamp,
    /// The newest record's digest.
    pub digest: Digest,
}

/// Takes the leading records that fit in one frame, always including the first.
#[must_use]
pub fn batch(
    records: impl IntoIterator<Item = SignedRecord>,
) -> List<SignedRecord, BATCH_RECORDS_MAX> {
    let mut bytes = 0;
    let fits = |signed: &SignedRecord| {
        let first = bytes == 0;
        bytes += bytes_of(signed);
        first || bytes <= BATCH_BYTES_MAX
    };
    List::truncated(records.into_iter().take_while(fits))
}

/// Returns the records as one payload, or `None` if they do not fit.
#[must_use]
pub fn payload(records: &[&SignedRecord]) -> Option<List<SignedRecord, BATCH_RECORDS_MAX>> {
    if records.len() > BATCH_RECORDS_MAX {
        return None;
    }
    let records = List::truncated(records.iter().copied().cloned());
    (payload_bytes(&records) <= PAYLOAD_BYTES_MAX).then_some(records)
}

/// An upper bound on the wire size of these records.
#[must_use]
pub fn payload_bytes(records: &[SignedRecord]) -> usize {
    records.iter().map(bytes_of).sum()
}

/// An upper bound on a record's wire size.
fn bytes_of(signed: &SignedRecord) -> usize {
    /// A record's overhead besides its id and value: keys, stamp, signature and lengths.
    const REST_BYTES: usize = 192;
    let record = &signed.record;
    REST_BYTES + record.id.len() + record.value.as_ref().map_or(0, |value| value.len())
}

impl Gossip {
    /// The approximate size in bytes, for queue accounting.
    #[must_use]
    pub fn weight(&self) -> usize {
        /// The overhead per frame and per record, excluding values.
        const FRAME_BYTES: usize = 512;
        const RECORD_BYTES: usize = 512;
        /// Two grants with maximum-length labels and names, plus keys and signatures.
        const CREDENTIAL_BYTES: usize = 1_280;
        let records = |records: &[SignedRecord]| -> usize {
            let value = |of: &SignedRecord| of.record.value.as_ref().map_or(0, |v| v.len());
            records.iter().map(|of| RECORD_BYTES + value(of)).sum()
        };
        FRAME_BYTES
            + match self {
                Self::Update(update) => records(update),
                Self::Have { records: found, .. } => records(found),
                Self::Differ { parts, .. } => parts.iter().map(Part::weight).sum(),
                Self::Compare { places, .. } => size_of_val(&**places),
                Self::Want { keys, .. } => size_of_val(&**keys),
                Self::Who(authors) => size_of_val(&**authors),
                Self::Credentials(found) => found.len() * CREDENTIAL_BYTES,
                Self::Tree(_, TreeMessage::Payload { records: some, .. }) => records(some),
                Self::Tree(_, TreeMessage::IHave(some)) => size_of_val(&**some),
                Self::Tree(..) => 0,
                Self::RootDigests(_) => 0,
            }
    }
}

impl Part {
    fn weight(&self) -> usize {
        /// The overhead per part, plus slack for integers that are larger on the wire than in
        /// memory.
        const PART_BYTES: usize = 128;
        let listed = match self {
            Self::Same => 0,
            Self::Branches(digests) => size_of_val(&**digests),
            Self::Entries(entries) => size_of_val(&**entries),
        };
        PART_BYTES + listed
    }
}
