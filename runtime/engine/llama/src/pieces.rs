//! The pieces of caches that come and go. The thread that reads commands handles them, because the
//! engine's loop would take only a window of them between two computations.

use super::heartbeat::{Heartbeat, now};
use super::serve::Input;
use bytes::Bytes;
use messages::ports::cache::{Command, Event};
use messages::ports::engine;
use messages::wire::cache::{Piece, Span};
use messages::{JobId, Token};
use models::ipc::protocol::{FromChild, ToChild};
use platform::Locked;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The snapshots that other computers copy. The loop takes them, and [`Pieces`] reads them.
#[derive(Clone, Debug, Default)]
pub(super) struct Snapshots(Arc<Mutex<BTreeMap<Token, Snapshot>>>);

#[derive(Debug)]
struct Snapshot {
    parts: Vec<Bytes>,
    used: Instant,
}

impl Snapshots {
    pub(super) fn insert(&self, token: Token, parts: Vec<Bytes>) {
        let used = now();
        self.0.locked().insert(token, Snapshot { parts, used });
    }

    fn read(&self, token: Token, span: Span) -> Option<Bytes> {
        let mut all = self.0.locked();
        let snapshot = all.get_mut(&token)?;
        snapshot.used = now();
        let (mut skip, length) = (usize::try_from(span.offset).ok()?, span.length as usize);
        let mut piece = Vec::with_capacity(length);
        for part in &snapshot.parts {
            let rest = part.get(skip..).unwrap_or_default();
            piece.extend_from_slice(&rest[..rest.len().min(length - piece.len())]);
            skip = skip.saturating_sub(part.len());
        }
        Some(piece.into())
    }
}

pub(super) struct Pieces {
    snapshots: Snapshots,
    /// What has arrived for each job.
    arriving: BTreeMap<JobId, Vec<u8>>,
    heartbeat: Arc<Heartbeat>,
}

impl Pieces {
    pub(super) fn new(snapshots: &Snapshots, heartbeat: &Arc<Heartbeat>) -> Self {
        Self {
            snapshots: snapshots.clone(),
            arriving: BTreeMap::new(),
            heartbeat: Arc::clone(heartbeat),
        }
    }

    /// Handles a frame. Returns what is left of it for the loop.
    pub(super) fn filter(&mut self, frame: ToChild) -> Option<Input> {
        (self.snapshots.0.locked()).retain(|_, it| it.used.elapsed() < UNUSED_MAX);
        let ToChild::Command(engine::Command::Cache(_, command)) = frame else {
            if let ToChild::Command(engine::Command::End(job)) = &frame {
                self.arriving.remove(job);
            }
            return Some(Input::Frame(frame));
        };
        match command {
            Command::Export(export) => return Some(Input::Export(export)),
            Command::Proceed(job) => return Some(Input::Proceed(job)),
            Command::Import(job) => {
                return Some(Input::Import(
                    job,
                    self.arriving.remove(&job).unwrap_or_default(),
                ));
            }
            Command::Release(token) => drop(self.snapshots.0.locked().remove(&token)),
            Command::Discard(job) => {
                self.arriving.remove(&job);
                return Some(Input::Discard(job));
            }
            Command::Read(token, span) => {
                let piece = Piece(self.snapshots.read(token, span).unwrap_or_default());
                self.send(Event::Piece(token, span, piece));
            }
            Command::Write {
                job,
                total,
                span,
                piece,
            } => {
                if write(self.arriving.entry(job).or_default(), total, span, &piece.0).is_none() {
                    self.arriving.remove(&job);
                    self.send(Event::Imported(job, 0));
                }
                self.send(Event::Written(job, span));
            }
        }
        None
    }

    fn send(&self, event: Event) {
        self.heartbeat
            .send(&FromChild::Event(engine::Event::Cache(event)));
    }
}

/// Fails if the piece has another length, or if there is no memory for the whole cache.
fn write(cache: &mut Vec<u8>, total: u64, span: Span, piece: &[u8]) -> Option<()> {
    let [total, first, end] = [total, span.offset, span.end()].map(usize::try_from);
    let (total, place) = (total.ok()?, first.ok()?..end.ok()?);
    (place.len() == piece.len() && place.end <= total).then_some(())?;
    cache.try_reserve_exact(total - cache.len()).ok()?;
    if let Some(gap) = cache.get_mut(place.clone()) {
        gap.copy_from_slice(piece);
    } else {
        // Only the gap before a piece that has overtaken others is filled twice.
        cache.resize(place.start, 0);
        cache.extend_from_slice(piece);
    }
    Some(())
}

/// A worker that restarts releases nothing. One that runs releases a snapshot sooner.
const UNUSED_MAX: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_fit_together_in_any_order_and_only_within_the_cache() {
        let (mut cache, length) = (Vec::new(), 2);
        for (offset, piece) in [(4, b"ef"), (0, b"ab"), (6, b"gh"), (2, b"cd")] {
            write(&mut cache, 8, Span { offset, length }, piece).unwrap();
        }
        assert_eq!(cache, b"abcdefgh");
        assert_eq!(
            write(&mut cache, 8, Span { offset: 7, length }, b"ij"),
            None
        );
        assert_eq!(write(&mut cache, 8, Span { offset: 0, length }, b"i"), None);
    }
}
