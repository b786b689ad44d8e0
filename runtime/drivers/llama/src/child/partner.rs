//! The helper of a split model, as the owner's engine sees it: it returns rows for tokens.

use super::heartbeat::Heartbeat;
use super::llama::{Fault, Place, narrow};
use super::sandbox;
use crate::protocol::FromChild;
use bytes::Bytes;
use messages::wire::stage::{Call, Reply, Token};
use split::{Mirror, Unread};
use std::sync::Arc;
use std::sync::mpsc::Receiver;

/// Returns the rows of a call, and the reply that ends them.
pub(super) type Caller = Box<dyn FnMut(Call) -> (Bytes, Reply) + Send>;

pub(super) struct Partner {
    pub(super) mirror: Mirror,
    pub(super) call: Caller,
}

impl std::fmt::Debug for Partner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Partner")
    }
}

impl Partner {
    /// The rows of a batch.
    pub(super) fn read(&mut self, places: &[Place]) -> Result<Bytes, Fault> {
        let token = |(at, place): (usize, &Place)| Token {
            id: place.token.unsigned_abs(),
            slot: slot(place.slot),
            position: narrow(place.position),
            ends_batch: at + 1 == places.len(),
        };
        let batch: Vec<Token> = places.iter().enumerate().map(token).collect();
        let rows = self.mirror.read(&batch, &mut self.call);
        rows.map_err(|why| match why {
            Unread::Full => Fault::Full,
            Unread::Behind => Fault::Failed("no helper keeps what it has read".to_owned()),
        })
    }
}

/// Calls the helper through the parent. The wait has no limit here: the parent watches the helper,
/// finds another one, and ends this process if nobody is left.
pub(super) fn through_parent(heartbeat: Arc<Heartbeat>, replies: Receiver<Reply>) -> Caller {
    Box::new(move |call| {
        heartbeat.send(&FromChild::Call(call));
        let mut rows = Vec::new();
        heartbeat.waiting(|| {
            for reply in &replies {
                let Reply::Rows(more) = reply else {
                    return (rows.into(), reply);
                };
                rows.extend_from_slice(&more);
            }
            sandbox::end()
        })
    })
}

/// The number of a sequence as a helper takes it: there are few.
pub(super) fn slot(slot: usize) -> u16 {
    u16::try_from(slot).unwrap_or(u16::MAX)
}
