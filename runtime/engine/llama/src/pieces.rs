//! Sends and receives the chunks of KV cache transfers. This runs on the command thread, because
//! the engine loop would handle only one window of chunks per batch.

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

/// Snapshots for other computers to copy. The engine loop creates them, and [`Pieces`] reads them.
#[derive(Clone, Debug, Default)]
pub(super) struct Snapshots(Arc<Mutex<BTreeMap<Token, Snapshot>>>);

#[derive(Debug)]
struct Snapshot {
    parts: Vec<Bytes>,
    used: Instant,
    /// The helper job that holds it. Such a snapshot ends with its job, and does not expire.
    job: Option<JobId>,
}

impl Snapshots {
    pub(super) fn insert(&self, token: Token, parts: Vec<Bytes>, job: Option<JobId>) {
        let used = now();
        self.0.locked().insert(token, Snapshot { parts, used, job });
    }

    pub(super) fn end(&self, job: JobId) {
        self.0.locked().retain(|_, it| it.job != Some(job));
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
    /// The bytes received so far for each job.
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

    /// Handles a frame, and returns any input that the engine loop must process.
    pub(super) fn filter(&mut self, frame: ToChild) -> Option<Input> {
        (self.snapshots.0.locked())
            .retain(|_, it| it.job.is_some() || it.used.elapsed() < UNUSED_MAX);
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
            Command::Share(job, batch) => return Some(Input::Share(job, batch)),
            Command::Bound(job, bounds) => return Some(Input::Bound(job, bounds)),
            Command::Feed(job, start) => {
                let results = self.arriving.remove(&job).unwrap_or_default();
                return Some(Input::Feed(job, start, results));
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

/// Fails if the chunk has the wrong length, or if the whole cache cannot be allocated.
fn write(cache: &mut Vec<u8>, total: u64, span: Span, piece: &[u8]) -> Option<()> {
    let [total, first, end] = [total, span.offset, span.end()].map(usize::try_from);
    let (total, place) = (total.ok()?, first.ok()?..end.ok()?);
    (place.len() == piece.len() && place.end <= total).then_some(())?;
    cache.try_reserve_exact(total - cache.len()).ok()?;
    if let Some(gap) = cache.get_mut(place.clone()) {
        gap.copy_from_slice(piece);
    } else {
        // Only the gap before an out-of-order chunk is written twice.
        cache.resize(place.start, 0);
        cache.extend_from_slice(piece);
    }
    Some(())
}

/// Expires snapshots leaked by a restarted worker. A live worker releases them sooner.
const UNUSED_MAX: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reassembles_unordered_chunks_within_bounds() {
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
