//! The owner's interface to a split model's helpers, which turn tokens into hidden states.

use super::heartbeat::Heartbeat;
use super::llama::{BatchToken, Fault, narrow};
use super::sandbox;
use bytes::Bytes;
use messages::splitter::{Computed, Pass};
use messages::wire::stage::{Reply, Token};
use models::ipc::protocol::{FromChild, PIECE_BYTES};
use split::{Chain, Mirror, Unread};
use std::sync::Arc;
use std::sync::mpsc::Receiver;

pub(super) type Helpers = Box<dyn Chain + Send>;

pub(super) struct Partner {
    pub(super) mirror: Mirror,
    pub(super) chain: Helpers,
    pub(super) count: usize,
}

impl std::fmt::Debug for Partner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Partner")
    }
}

impl Partner {
    /// Returns the hidden states for a batch.
    pub(super) fn read(&mut self, places: &[BatchToken]) -> Result<Bytes, Fault> {
        (self.mirror.read(&tokens(places), &mut *self.chain)).map_err(fault)
    }

    /// Returns the hidden states for each batch of an image.
    pub(super) fn read_picture(&mut self, slot: u16, of: Vec<Pass>) -> Result<Vec<Bytes>, Fault> {
        (self.mirror.read_picture(slot, of, &mut *self.chain)).map_err(fault)
    }

    /// Sends a later batch to the helpers early. Returns whether they had room for it.
    pub(super) fn send_ahead(&mut self, places: &[BatchToken]) -> bool {
        self.mirror.send_ahead(&tokens(places), &mut *self.chain)
    }

    /// The number of a sequence's tokens sent early.
    pub(super) fn ahead(&self, sequence: usize) -> usize {
        self.mirror.ahead(slot(sequence))
    }
}

fn tokens(places: &[BatchToken]) -> Vec<Token> {
    let token = |(at, place): (usize, &BatchToken)| Token {
        id: place.token.unsigned_abs(),
        slot: slot(place.slot),
        position: narrow(place.position),
        ends_batch: at + 1 == places.len(),
    };
    places.iter().enumerate().map(token).collect()
}

fn fault(why: Unread) -> Fault {
    match why {
        Unread::Full => Fault::Full,
        Unread::Behind => {
            Fault::Failed("no helper still has the conversation in memory".to_owned())
        }
    }
}

/// Reaches the helpers through the parent.
pub(super) struct ThroughParent {
    pub(super) heartbeat: Arc<Heartbeat>,
    pub(super) replies: Receiver<Reply>,
}

impl Chain for ThroughParent {
    fn send(&mut self, mut pass: Pass) {
        let rows = std::mem::take(&mut pass.rows);
        for piece in rows.chunks(PIECE_BYTES) {
            self.heartbeat.send(&FromChild::Rows(rows.slice_ref(piece)));
        }
        self.heartbeat.send(&FromChild::Pass(pass));
    }

    /// Waits without a timeout: the parent monitors and replaces helpers, and ends this process if
    /// none are left.
    fn receive(&mut self) -> Computed {
        let mut rows = Vec::new();
        self.heartbeat.waiting(|| {
            for end in &self.replies {
                let Reply::Rows(more) = end else {
                    let rows = rows.into();
                    return Computed { rows, end };
                };
                rows.extend_from_slice(&more);
            }
            sandbox::end()
        })
    }
}

/// Converts a sequence index for a helper. There are only a few sequences.
pub(super) fn slot(slot: usize) -> u16 {
    u16::try_from(slot).unwrap_or(u16::MAX)
}
