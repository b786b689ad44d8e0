//! The tree over which a gossip store sends small changes to a whole network.

use messages::wire::latest::{BATCH_RECORDS_MAX, TreeMessage};
use messages::{List, Mono, NodeId, SignedRecord};
use std::fmt;

/// A broadcast tree among the neighbours of a gossip store. It is a part of the store's state that
/// a library implements: it does no I/O, and its steps depend on its seed, its inputs and `now`.
pub trait BroadcastTree: Send + fmt::Debug {
    /// A neighbour of the store takes part in broadcasts.
    fn add(&mut self, now: Mono, peer: NodeId);
    /// A neighbour of the store is gone.
    fn remove(&mut self, now: Mono, peer: NodeId);
    /// This node takes no part any more.
    fn leave(&mut self, now: Mono);
    /// Sends new records of this node to all nodes of the tree.
    fn publish(&mut self, now: Mono, records: &List<SignedRecord, BATCH_RECORDS_MAX>);
    /// This node has received a record by itself: a payload of this record alone need not be
    /// requested.
    fn know(&mut self, record: &SignedRecord);
    /// Takes a message of a neighbour, and passes its payload on. So the store has checked the
    /// payload's records.
    fn receive(&mut self, now: Mono, from: NodeId, message: &TreeMessage);
    /// How many neighbours it has in the tree.
    fn neighbours(&self) -> usize;
    /// When it wants [`Self::on_deadline`] to be called.
    fn deadline(&self) -> Option<Mono>;
    /// Does what is due.
    fn on_deadline(&mut self, now: Mono);
    /// The messages that it has for neighbours.
    fn take_messages(&mut self) -> Vec<(NodeId, TreeMessage)>;
}

/// Makes the tree of a node without neighbours, from a seed.
pub type NewTree = fn(NodeId, u64) -> Box<dyn BroadcastTree>;
