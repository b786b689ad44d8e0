//! The messages of `iroh-gossip`, whose fields are private: these types have the same encoding.

use bytes::Bytes;
use iroh_gossip::proto::topic::Message;
use messages::wire::{BATCH_RECORDS_MAX, IHAVES_MAX, TreeMessage};
use messages::{Digest, List, NodeId, SignedRecord};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
enum Theirs {
    Swarm(HyParView),
    Gossip(PlumTree),
}

/// Variants without fields are not sent between nodes, because the roster knows the
/// members: of these only the number is read.
#[derive(Serialize, Deserialize)]
enum HyParView {
    Join,
    ForwardJoin,
    Shuffle,
    ShuffleReply(Vec<Peer>),
    /// Whether it is asked with low priority; a node without neighbours asks with a high one.
    Neighbor(bool, NoData),
    Disconnect {
        stays: bool,
        obsolete: bool,
    },
}

#[derive(Serialize, Deserialize)]
struct Peer(NodeId, NoData);

/// What `iroh-gossip` lets peers add to their id.
type NoData = Option<Bytes>;

#[derive(Serialize, Deserialize)]
enum PlumTree {
    Gossip(Digest, Bytes, Scope),
    Prune,
    Graft(Option<Digest>, u16),
    IHave(Vec<(Digest, u16)>),
}

#[derive(Serialize, Deserialize)]
enum Scope {
    Swarm(u16),
    Neighbors,
}

fn convert(message: &Theirs) -> Option<Message<NodeId>> {
    postcard::from_bytes(&postcard::to_stdvec(message).ok()?).ok()
}

pub(crate) fn payload(records: &List<SignedRecord, BATCH_RECORDS_MAX>) -> Option<Bytes> {
    postcard::to_stdvec(records).ok().map(Bytes::from)
}

pub(crate) fn id_of(payload: &[u8]) -> Digest {
    Digest(*blake3::hash(payload).as_bytes())
}

/// The message by which HyParView learns of peers.
pub(crate) fn shuffle_reply(peers: &[NodeId]) -> Option<Message<NodeId>> {
    let peers = peers.iter().map(|peer| Peer(*peer, None));
    convert(&Theirs::Swarm(HyParView::ShuffleReply(peers.collect())))
}

/// A peer's message in the form of `iroh-gossip`.
pub(crate) fn to_theirs(message: &TreeMessage) -> Option<Message<NodeId>> {
    let theirs = match message {
        TreeMessage::Payload { hops, records } => {
            let content = payload(records)?;
            let id = id_of(&content);
            Theirs::Gossip(PlumTree::Gossip(id, content, Scope::Swarm(*hops)))
        }
        TreeMessage::Prune => Theirs::Gossip(PlumTree::Prune),
        TreeMessage::Graft { payload, hops } => Theirs::Gossip(PlumTree::Graft(*payload, *hops)),
        TreeMessage::IHave(payloads) => Theirs::Gossip(PlumTree::IHave(payloads.to_vec())),
        TreeMessage::Neighbor { is_alone } => Theirs::Swarm(HyParView::Neighbor(!is_alone, None)),
        TreeMessage::Disconnect { stays } => Theirs::Swarm(HyParView::Disconnect {
            stays: *stays,
            obsolete: false,
        }),
    };
    convert(&theirs)
}

/// A message of `iroh-gossip` in the form in which nodes send it; nothing if they do not.
pub(crate) fn from_theirs(message: &Message<NodeId>) -> Vec<TreeMessage> {
    let bytes = postcard::to_stdvec(message).unwrap_or_default();
    let one = match postcard::from_bytes(&bytes).ok() {
        Some(Theirs::Gossip(PlumTree::Gossip(_, content, Scope::Swarm(hops)))) => {
            let records = postcard::from_bytes(&content).ok();
            records.map(|records| TreeMessage::Payload { hops, records })
        }
        Some(Theirs::Gossip(PlumTree::Prune)) => Some(TreeMessage::Prune),
        Some(Theirs::Gossip(PlumTree::Graft(payload, hops))) => {
            Some(TreeMessage::Graft { payload, hops })
        }
        Some(Theirs::Gossip(PlumTree::IHave(payloads))) => {
            let some = payloads.chunks(IHAVES_MAX);
            let some = some.map(|some| TreeMessage::IHave(List::truncated(some.iter().copied())));
            return some.collect();
        }
        Some(Theirs::Swarm(HyParView::Neighbor(is_low, _))) => {
            Some(TreeMessage::Neighbor { is_alone: !is_low })
        }
        Some(Theirs::Swarm(HyParView::Disconnect { stays, .. })) => {
            Some(TreeMessage::Disconnect { stays })
        }
        Some(Theirs::Gossip(PlumTree::Gossip(..)) | Theirs::Swarm(_)) | None => None,
    };
    one.into_iter().collect()
}
