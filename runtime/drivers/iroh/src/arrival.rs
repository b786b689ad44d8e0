//! A job on its way to this node: its frame, and the files that follow it. Its asker is told as
//! long as more arrives: over a slow path that takes minutes, and a silent provider could not be
//! told from one that is gone.

use crate::frames::{FrameReader, finish_out, write_out};
use bytes::Bytes;
use iroh::endpoint::SendStream;
use messages::Media;
use messages::wire::{ARRIVING, Frame, JobReply, JobRequest, NOT_UNDERSTOOD};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// Reads a job's frame.
pub(crate) async fn job(
    reader: &mut FrameReader<JobRequest>,
    send: &mut SendStream,
) -> Option<JobRequest> {
    let mut progress = Progress::default();
    loop {
        if let Ok(request) = timeout(ARRIVING_EVERY, reader.next()).await {
            return request.ok();
        }
        progress.tell(reader.here(), send).await?;
    }
}

/// Tells the asker that its request is not understood.
pub(crate) async fn refuse_unknown(send: &mut SendStream) {
    let reply = JobReply::Refused(NOT_UNDERSTOOD).encode();
    let _ = write_out(send, &mut Vec::from_iter(reply.map(Bytes::from))).await;
    finish_out(send).await;
}

/// Takes the memory for a job's files from each budget; nothing if one lacks it.
pub(crate) fn room(
    media: &Media,
    budgets: [&Arc<Semaphore>; 2],
) -> Option<Vec<OwnedSemaphorePermit>> {
    let kib = u32::try_from(media.length().div_ceil(1024)).ok()?;
    let take = |budget: &Arc<Semaphore>| Arc::clone(budget).try_acquire_many_owned(kib).ok();
    budgets.into_iter().filter(|_| kib > 0).map(take).collect()
}

/// Reads the files that follow a job's frame.
pub(crate) async fn files(
    media: &mut Media,
    reader: &mut FrameReader<JobRequest>,
    send: &mut SendStream,
) -> Option<()> {
    let (length, mut progress) = (media.length(), Progress::default());
    let mut bytes = Vec::with_capacity(length);
    loop {
        if let Ok(read) = timeout(ARRIVING_EVERY, reader.rest(&mut bytes, length)).await {
            read.ok()?;
            return media.fill(bytes.into()).ok();
        }
        progress.tell(bytes.len(), send).await?;
    }
}

#[derive(Debug, Default)]
struct Progress {
    here: usize,
    /// The intervals so far, and those since more arrived.
    intervals: u32,
    still: u32,
}

impl Progress {
    /// After an interval so many bytes are here. Nothing if the job is given up.
    async fn tell(&mut self, here: usize, send: &mut SendStream) -> Option<()> {
        let has_moved = here >= std::mem::replace(&mut self.here, here) + ARRIVING_BYTES;
        self.still = if has_moved { 0 } else { self.still + 1 };
        self.intervals += 1;
        if has_moved {
            let beacon = JobReply::Beacon(ARRIVING).encode().ok()?;
            write_out(send, &mut [Bytes::from(beacon)]).await.ok()?;
        }
        (self.still < STILL_MAX && self.intervals < INTERVALS_MAX).then_some(())
    }
}

/// How often a job's asker is told that it arrives: well under the second that the asker waits.
const ARRIVING_EVERY: Duration = Duration::from_millis(300);
/// The bytes that must arrive in that time to count as progress.
const ARRIVING_BYTES: usize = 1024;
/// Ten minutes: enough for the largest frame at 3 KiB a second, and the largest files at 220.
const INTERVALS_MAX: u32 = 2_000;
/// After this many intervals without progress, 10 s in all, the job is given up.
const STILL_MAX: u32 = 33;
