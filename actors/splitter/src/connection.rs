//! The connection to one helper, including the transfer of its stage.

use crate::search::Loss;
use crate::step::Step;
use bytes::Bytes;
use messages::ports::DriverError;
use messages::ports::split_store;
use messages::ports::stage_link::Command;
use messages::wire::stage::{PIECE_BYTES, Stage, ToHelper};
use messages::{Micros, ModelId, Mono, NodeId, Token};
use serde::{Deserialize, Serialize};

/// Stage chunks queued in the transport: one is sent while the next is read.
const CHUNKS_AHEAD: usize = 2;
/// Read timeout, long enough for a disk to spin up. Heartbeats would not reveal a hung disk.
const READ_WAIT: Micros = Micros::from_secs(60);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Connection {
    pub(crate) link: Token,
    model: ModelId,
    /// Batches that the transport has not written yet.
    unsent: usize,
    /// The stage that the helper was told to load.
    stage: Option<Stage>,
    /// Next offset in the stage file during a transfer.
    offset: Option<u64>,
    /// Deadline for the store's reply to a length or chunk request.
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
        // Skip the heartbeat if other frames are queued, since they also show liveness.
        if frames != [ToHelper::Alive] || self.unsent == 0 {
            self.send_all(frames, step);
        }
    }

    /// Requests the stage's file length, then tells the helper to load the stage.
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
        length: Result<u64, DriverError>,
        step: &mut Step<'_>,
    ) -> Result<(), Loss> {
        if let (Some(_), Some(stage)) = (self.read_by.take(), &mut self.stage) {
            stage.bytes = length.map_err(|why| Loss::Unreadable(why.to_string()))?;
            let frame = ToHelper::Load(*stage);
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

    pub(crate) fn on_sent(&mut self, step: &mut Step<'_>) {
        self.unsent = self.unsent.saturating_sub(1);
        self.read_ahead(step);
    }

    pub(crate) fn on_read(
        &mut self,
        chunk: Result<Bytes, DriverError>,
        step: &mut Step<'_>,
    ) -> Result<(), Loss> {
        if self.read_by.take().is_none() {
            return Ok(());
        }
        let chunk = chunk.map_err(|why| Loss::Unreadable(why.to_string()))?;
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
