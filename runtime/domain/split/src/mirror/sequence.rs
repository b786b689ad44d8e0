//! The tokens and pictures of one sequence.

use super::{PIECE_TOKENS, narrow, pass_of};
use bytes::Bytes;
use messages::splitter::Pass;
use messages::wire::stage::{TOKENS_MAX, Token};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

#[derive(Debug, Default)]
pub(super) struct Sequence {
    /// All that the helpers were sent.
    pub(super) text: Text,
    /// The positions that the owner has read.
    pub(super) read: usize,
    /// The rows that have arrived for the tokens behind them.
    pub(super) rows: VecDeque<Bytes>,
    /// Whether a helper may have tokens of a pass that failed.
    pub(super) has_surplus: bool,
    /// Whether it was restored or copied, and no helper has shown since that it has it.
    pub(super) is_unconfirmed: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Text {
    /// One for each position. Those of a picture mean nothing.
    tokens: Vec<Read>,
    pictures: Vec<Picture>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Read {
    id: u32,
    ends_batch: bool,
}

/// Its rows are kept, because a projector takes long to compute them.
#[derive(Clone, Debug)]
struct Picture {
    positions: Range<usize>,
    batches: Arc<[Pass]>,
}

impl Sequence {
    pub(super) fn of(text: Text) -> Self {
        Self {
            read: text.len(),
            is_unconfirmed: text.len() > 0,
            text,
            ..Self::default()
        }
    }

    pub(super) const fn ahead(&self) -> usize {
        self.text.len() - self.read
    }

    pub(super) fn read_text(&self) -> Text {
        self.text.first(self.read)
    }

    pub(super) fn take_row(&mut self) -> Option<Bytes> {
        let row = self.rows.pop_front()?;
        self.confirm();
        self.read += 1;
        Some(row)
    }

    /// Whether a helper may have read more of it than the owner.
    pub(super) const fn is_overrun(&self) -> bool {
        self.ahead() > 0 || self.has_surplus
    }

    /// All helpers have continued it, so they had exactly its tokens.
    pub(super) const fn confirm(&mut self) {
        (self.has_surplus, self.is_unconfirmed) = (false, false);
    }

    /// Keeps so many positions, and none of the rows that have arrived.
    pub(super) fn truncate(&mut self, count: usize) {
        self.text.tokens.truncate(count);
        (self.text.pictures).retain(|it| it.positions.end <= count);
        self.read = self.read.min(count);
        self.rows.clear();
        self.has_surplus &= count > 0;
    }

    pub(super) fn add_picture(&mut self, batches: Vec<Pass>) {
        let last = batches.last().and_then(|last| last.picture.as_ref());
        let positions = self.read..last.map_or(self.read, |last| last.end as usize);
        self.confirm();
        self.read = positions.end;
        self.text.tokens.resize(self.read, Read::default());
        let batches = batches.into();
        self.text.pictures.push(Picture { positions, batches });
    }
}

impl Text {
    pub(super) const fn len(&self) -> usize {
        self.tokens.len()
    }

    pub(super) fn id_at(&self, position: u32) -> Option<u32> {
        self.tokens.get(position as usize).map(|read| read.id)
    }

    pub(super) fn push(&mut self, Token { id, ends_batch, .. }: Token) {
        self.tokens.push(Read { id, ends_batch });
    }

    pub(super) fn first(&self, count: usize) -> Self {
        let pictures = self.pictures.iter().filter(|it| it.positions.end <= count);
        Self {
            tokens: self.tokens[..count.min(self.len())].to_vec(),
            pictures: pictures.cloned().collect(),
        }
    }

    pub(super) fn picture_bytes(&self) -> usize {
        let batches = self.pictures.iter().flat_map(|it| it.batches.iter());
        batches.map(|batch| batch.rows.len()).sum()
    }

    /// The last position up to this one from which a replay can begin.
    pub(super) fn boundary(&self, position: usize) -> usize {
        let mut pictures = self.pictures.iter().map(|it| &it.positions);
        let cut = pictures.find(|positions| positions.contains(&position));
        cut.map_or(position, |it| it.start).min(self.len())
    }

    /// The passes that read it again from a boundary on.
    pub(super) fn replay(&self, slot: u16, mut from: usize, exact: bool) -> Vec<Pass> {
        let (mut passes, first) = (Vec::new(), from);
        for picture in (self.pictures.iter()).filter(|it| it.positions.start >= first) {
            passes.extend(self.replay_tokens(slot, from..picture.positions.start, exact));
            passes.extend(picture.batches.iter().cloned().map(|mut pass| {
                // It may have been copied from another sequence.
                pass.picture.iter_mut().for_each(|it| it.slot = slot);
                pass.call.is_replay = true;
                pass
            }));
            from = picture.positions.end;
        }
        passes.extend(self.replay_tokens(slot, from..self.len(), exact));
        passes
    }

    fn replay_tokens(&self, slot: u16, positions: Range<usize>, exact: bool) -> Vec<Pass> {
        let tokens = Vec::from_iter(positions.map(|at| Token {
            id: self.tokens[at].id,
            slot,
            position: narrow(at),
            ends_batch: exact && self.tokens[at].ends_batch,
        }));
        let (mut rest, mut passes) = (&tokens[..], Vec::new());
        while !rest.is_empty() {
            let most = if exact { TOKENS_MAX } else { PIECE_TOKENS };
            let most = &rest[..rest.len().min(most)];
            let whole = most.iter().rposition(|token| token.ends_batch);
            let (next, later) = rest.split_at(whole.map_or(most.len(), |last| last + 1));
            passes.push(pass_of(next, true));
            rest = later;
        }
        passes
    }
}
