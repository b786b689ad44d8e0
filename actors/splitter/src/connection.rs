//! The connection to one helper, and the stage that it fetches.

use crate::search::Loss;
use crate::step::Step;
use bytes::Bytes;
use messages::ports::split_store;
use messages::ports::stage_link::Command;
use messages::wire::stage::{PIECE_BYTES, Stage, ToHelper};
use messages::{Micros, ModelId, Mono, NodeId, Token};
use serde::{Deserialize, Serialize};

/// Chunks of a stage that wait in the transport: one is written while the next one is read.
const CHUNKS_AHEAD: usize = 2;
/// A disk that has spun down is back by then. The helper's silence would not show one that hangs.
const READ_WAIT: Micros = Micros::from_secs(60);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Connection {
    pub(crate) link: Token,
    model: ModelId,
    /// Batches that the transport has not written yet.
    unsent: usize,
    /// The stage that the helper was told to load.
    stage: Option<Stage>,
    /// The next byte of its file, while the helper fetches that.
    offset: Option<u64>,
    /// When the store's answer is given up: the length of the file, or a chunk of it.
    read_by: Option<Mono>,
}

impl Connection {
    pub(crate) fn open(peer: NodeId, model: ModelId, step: &mut Step<'_>) -> Self {
        Self {
            link: step.connect(peer),
            model,
            unsent: 0,
            stage: None,
            offset: None,
            read_by: None,
        }
    }

    pub(crate) fn send(&mut self, frames: Vec<ToHelper>, step: &mut Step<'_>) {
        // Whatever waits is a sign of life too.
        if frames != [ToHelper::Alive] || self.unsent == 0 {
            self.send_all(frames, step);
        }
    }

    /// Has the helper load a stage, once the length of its file is known.
    pub(crate) fn load(&mut self, stage: Stage, step: &mut Step<'_>) {
        (self.stage, self.read_by) = (Some(stage), Some(step.now + READ_WAIT));
        step.store(split_store::Command::Length {
            token: self.link,
            model: self.model,
            span: stage.span,
        });
    }

    pub(crate) fn on_length(
        &mut self,
        length: Result<u64, String>,
        step: &mut Step<'_>,
    ) -> Result<(), Loss> {
        if let (Some(_), Some(stage)) = (self.read_by.take(), &mut self.stage) {
            stage.bytes = length.map_err(Loss::Unreadable)?;
            let frame = stage.frame();
            self.send_all(vec![frame], step);
        }
        Ok(())
    }

    fn send_all(&mut self, frames: Vec<ToHelper>, step: &mut Step<'_>) {
        self.unsent += 1;
        step.out.tell(Command::ToHelper(self.link, frames).into());
    }

    pub(crate) fn send_file(&mut self, from: u64, step: &mut Step<'_>) {
        self.offset = Some(from);
        self.read_ahead(step);
    }

    pub(crate) const fn is_sending_file(&self) -> bool {
        matches!((self.offset, self.stage), (Some(offset), Some(stage)) if offset < stage.bytes)
    }

    pub(crate) fn on_sent(&mut self, step: &mut Step<'_>) {
        self.unsent = self.unsent.saturating_sub(1);
        self.read_ahead(step);
    }

    pub(crate) fn on_read(
        &mut self,
        chunk: Result<Bytes, String>,
        step: &mut Step<'_>,
    ) -> Result<(), Loss> {
        if self.read_by.take().is_none() {
            return Ok(());
        }
        let chunk = chunk.map_err(Loss::Unreadable)?;
        let offset = self.offset.ok_or(Loss::OutOfTurn)?;
        if chunk.is_empty() {
            return Err(Loss::Unreadable(
                "the file is shorter than it was".to_owned(),
            ));
        }
        self.offset = Some(offset + chunk.len() as u64);
        let pieces = chunk.chunks(PIECE_BYTES).map(|it| chunk.slice_ref(it));
        self.send_all(pieces.map(ToHelper::Piece).collect(), step);
        self.read_ahead(step);
        Ok(())
    }

    pub(crate) const fn read_by(&self) -> Option<Mono> {
        self.read_by
    }

    fn read_ahead(&mut self, step: &mut Step<'_>) {
        let may_read = self.read_by.is_none() && self.unsent < CHUNKS_AHEAD;
        if let (Some(stage), Some(offset)) = (self.stage, self.offset)
            && may_read
            && offset < stage.bytes
        {
            self.read_by = Some(step.now + READ_WAIT);
            step.store(split_store::Command::Read {
                token: self.link,
                model: self.model,
                span: stage.span,
                offset,
            });
        }
    }
}
