//! The tree that a gossip store uses to broadcast small changes to the whole network.

use messages::wire::{BATCH_RECORDS_MAX, TreeMessage};
use messages::{List, Mono, NodeId, SignedRecord};
use std::fmt;

/// A broadcast tree over a gossip store's neighbours, implemented by a library and embedded in the
/// store's state. It does no I/O, and is deterministic given its seed, inputs and `now`.
pub trait BroadcastTree: Send + fmt::Debug {
    /// Adds a neighbour that supports broadcasts.
    fn add(&mut self, now: Mono, peer: NodeId);
    /// Removes a departed neighbour.
    fn remove(&mut self, now: Mono, peer: NodeId);
    /// Leaves the tree.
    fn leave(&mut self, now: Mono);
    /// Broadcasts this node's new records.
    fn publish(&mut self, now: Mono, records: &List<SignedRecord, BATCH_RECORDS_MAX>);
    /// Marks a record as received by other means, so that a payload with only that record is not
    /// requested.
    fn know(&mut self, record: &SignedRecord);
    /// Handles a neighbour's message and forwards its payload. The store must validate the records
    /// first.
    fn receive(&mut self, now: Mono, from: NodeId, message: &TreeMessage);
    /// The number of neighbours in the tree.
    fn neighbours(&self) -> usize;
    /// When [`Self::on_deadline`] should next be called.
    fn deadline(&self) -> Option<Mono>;
    /// Processes expired timers.
    fn on_deadline(&mut self, now: Mono);
    /// Drains the outgoing messages.
    fn take_messages(&mut self) -> Vec<(NodeId, TreeMessage)>;
}

/// Creates a node's empty tree from a random seed.
pub type NewTree = fn(NodeId, u64) -> Box<dyn BroadcastTree>;
