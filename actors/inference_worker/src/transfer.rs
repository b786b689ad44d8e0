//! Moves one snapshot in pieces. KV cache copies and shared prefill both use it.

use crate::race::{Runner, Window};
use messages::wire::cache::{Answer, PIECE_BYTES_MAX, Piece, QUESTIONS_MAX, Span};
use messages::{Mono, Token};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The sender's side. The receiver gets at most the snapshot's size in bytes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Outgoing {
    bytes: u64,
    /// The number of bytes that the receiver may still request.
    left: u64,
    /// Pieces requested from the engine and not received yet.
    owed: BTreeSet<Span>,
}

impl Outgoing {
    pub(crate) const fn new(bytes: u64) -> Self {
        Self {
            bytes,
            left: bytes,
            owed: BTreeSet::new(),
        }
    }

    /// Records a request for a piece. Returns false if it is out of bounds.
    pub(crate) fn admit(&mut self, span: Span) -> bool {
        let is_allowed = (1..=PIECE_BYTES_MAX).contains(&span.length)
            && span.end() <= self.bytes
            && u64::from(span.length) <= self.left
            && self.owed.len() < QUESTIONS_MAX
            && self.owed.insert(span);
        self.left -= if is_allowed { span.length.into() } else { 0 };
        is_allowed
    }

    /// The answer for a piece from the engine, if it was requested.
    pub(crate) fn answer(&mut self, token: Token, span: Span, piece: Piece) -> Option<Answer> {
        self.owed.remove(&span).then(|| match piece.0.is_empty() {
            true => Answer::Refused,
            false => Answer::Piece(span.digest(token, &piece.0), piece),
        })
    }

    pub(crate) fn is_over(&self) -> bool {
        self.left == 0 && self.owed.is_empty()
    }
}

/// The receiver's side.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Incoming {
    pub(crate) bytes: u64,
    since: Mono,
    pub(crate) window: Window,
    /// Bytes requested from the sender, and bytes written to the engine.
    asked: u64,
    written: u64,
    /// Pieces not yet written to the engine, with the request time of those still in flight.
    open: BTreeMap<Span, Option<Mono>>,
}

impl Incoming {
    pub(crate) const fn new(now: Mono, bytes: u64, window: Window) -> Self {
        Self {
            bytes,
            since: now,
            window,
            asked: 0,
            written: 0,
            open: BTreeMap::new(),
        }
    }

    pub(crate) fn runner(&self, now: Mono) -> Runner {
        Runner {
            took: now.since(self.since),
            done: self.written,
            left: self.bytes - self.written,
        }
    }

    /// The next piece to request, if the window has room.
    pub(crate) fn next(&mut self, now: Mono) -> Option<Span> {
        let in_flight = self.open.keys().map(|span| span.length).sum();
        let rest = u32::try_from(self.bytes - self.asked).unwrap_or(u32::MAX);
        let length = self.window.next(self.open.len(), in_flight)?.min(rest);
        let offset = self.asked;
        let span = Some(Span { offset, length }).filter(|_| length > 0)?;
        self.asked = span.end();
        self.open.insert(span, Some(now));
        Some(span)
    }

    /// Records that a piece has arrived. Returns false if it was not expected.
    pub(crate) fn on_piece(&mut self, now: Mono, span: Span) -> bool {
        let asked = self.open.get_mut(&span).and_then(Option::take);
        asked.is_some_and(|asked| {
            self.window.on_piece(span.length, now.since(asked));
            true
        })
    }

    /// Records that the engine has a piece. Returns whether that completes the snapshot.
    pub(crate) fn on_written(&mut self, span: Span) -> bool {
        let is_new = self.open.get(&span) == Some(&None) && self.open.remove(&span).is_some();
        self.written += if is_new { span.length.into() } else { 0 };
        is_new && self.written == self.bytes
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.open.is_empty()
    }
}

/// Whether a piece is the one that was requested under this permit.
pub(crate) fn is_intact(token: Token, span: Span, digest: messages::Digest, piece: &Piece) -> bool {
    piece.0.len() <= span.length as usize && digest == span.digest(token, &piece.0)
}
