//! Frames on streams: reading them, and writing to a stream that may be slow.

use crate::shared::code;
use bytes::{Bytes, BytesMut};
use host::Locked;
use iroh::endpoint::{ReadError, RecvStream, SendStream};
use messages::wire::{Frame, FrameError, HEADER_BYTES, Header};
use std::collections::VecDeque;
use std::marker::PhantomData;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// Why no further frame comes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Ended {
    /// The peer finished the stream after a whole frame.
    Finished,
    /// The stream was reset, or the link is gone.
    Reset,
    /// The bytes are no frames.
    Bad(String),
    /// The session has no room for another frame.
    NoRoom,
}

impl From<FrameError> for Ended {
    fn from(error: FrameError) -> Self {
        Self::Bad(error.to_string())
    }
}

/// Reads frames of one family. Dropping [`FrameReader::next`] loses nothing.
pub(crate) struct FrameReader<F> {
    recv: RecvStream,
    /// The bytes that arrived and are not parsed: less than a largest frame and one chunk.
    buffer: BytesMut,
    /// What frames over one chunk share with other streams, in KiB; `None` if all are small.
    large: Option<Arc<Semaphore>>,
    /// The share of the frame that is being read.
    share: Option<OwnedSemaphorePermit>,
    family: PhantomData<F>,
}

impl<F: Frame> FrameReader<F> {
    pub(crate) fn new(recv: RecvStream) -> Self {
        Self {
            recv,
            buffer: BytesMut::new(),
            large: None,
            share: None,
            family: PhantomData,
        }
    }

    /// A reader for one of many streams: frames over one chunk wait for their share.
    pub(crate) fn sharing(recv: RecvStream, large: Arc<Semaphore>) -> Self {
        Self {
            large: Some(large),
            ..Self::new(recv)
        }
    }

    /// The next frame of a known kind. The caller bounds the wait.
    pub(crate) async fn next(&mut self) -> Result<F, Ended> {
        loop {
            if let Some(frame) = self.parse()? {
                return Ok(frame);
            }
            self.take_share().await;
            self.fill().await?;
        }
    }

    async fn fill(&mut self) -> Result<(), Ended> {
        match self.recv.read_chunk(CHUNK_BYTES).await {
            Ok(Some(bytes)) => {
                self.buffer.extend_from_slice(&bytes);
                Ok(())
            }
            Ok(None) if self.buffer.is_empty() => Err(Ended::Finished),
            Ok(None) => Err(Ended::Bad("the stream ends inside a frame".to_owned())),
            Err(
                ReadError::Reset(_)
                | ReadError::ConnectionLost(_)
                | ReadError::ClosedStream
                | ReadError::ZeroRttRejected,
            ) => Err(Ended::Reset),
        }
    }

    /// Waits until the next frame may be held whole: its header has arrived and, if it is large,
    /// its share is free. Each wait has its own limit, so a stream that waits for others still has
    /// its own time afterwards.
    pub(crate) async fn ready(&mut self, head_wait: Duration) -> Result<(), Ended> {
        let head = async {
            while self.buffer.len() < HEADER_BYTES {
                self.fill().await?;
            }
            Ok::<(), Ended>(())
        };
        let late = |_| Ended::Bad("no frame came in time".to_owned());
        timeout(head_wait, head).await.map_err(late)??;
        if let Some(head) = self.buffer.first_chunk::<HEADER_BYTES>() {
            // A larger frame could never get its share.
            Header::parse(*head, F::BYTES_MAX)?;
        }
        timeout(SHARE_WAIT, self.take_share()).await.map_err(late)
    }

    /// Appends the bytes that follow the last frame until there are so many. Dropping it loses
    /// nothing, and the caller bounds the wait.
    pub(crate) async fn rest(&mut self, bytes: &mut Vec<u8>, length: usize) -> Result<(), Ended> {
        loop {
            let count = self.buffer.len().min(length - bytes.len());
            bytes.extend_from_slice(&self.buffer.split_to(count));
            if bytes.len() == length {
                return Ok(());
            }
            self.fill().await?;
        }
    }

    /// How many bytes of the next frame have arrived.
    pub(crate) fn here(&self) -> usize {
        self.buffer.len()
    }

    pub(crate) fn into_recv(self) -> RecvStream {
        self.recv
    }

    pub(crate) const fn recv_mut(&mut self) -> &mut RecvStream {
        &mut self.recv
    }

    /// Waits until the frame whose header has arrived may be held, if it is large.
    async fn take_share(&mut self) {
        let (None, Some(large)) = (&self.share, &self.large) else {
            return;
        };
        let Some([a, b, c, d, ..]) = self.buffer.first_chunk::<HEADER_BYTES>() else {
            return;
        };
        let len = u32::from_le_bytes([*a, *b, *c, *d]);
        if len as usize > CHUNK_BYTES {
            // The semaphore is never closed.
            let share = Arc::clone(large).acquire_many_owned(len.div_ceil(1024));
            self.share = share.await.ok();
        }
    }

    fn parse(&mut self) -> Result<Option<F>, Ended> {
        loop {
            let Some(head) = self.buffer.first_chunk::<HEADER_BYTES>() else {
                return Ok(None);
            };
            let header = Header::parse(*head, F::BYTES_MAX)?;
            let end = HEADER_BYTES + header.body;
            if self.buffer.len() < end {
                return Ok(None);
            }
            self.share = None;
            let bytes = self.buffer.split_to(end);
            if let Some(frame) = F::decode_body(header.kind, &bytes[HEADER_BYTES..])? {
                return Ok(Some(frame));
            }
        }
    }
}

/// Frames of a control stream that wait to be written.
#[derive(Debug, Default)]
pub(crate) struct Outgoing {
    /// The frames that wait; the writer may hold as much again.
    queue: Mutex<Queue>,
    more: Notify,
    /// Notified once all that was queued is acknowledged, or never will be.
    over: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    frames: VecDeque<Bytes>,
    bytes: usize,
    finishing: bool,
}

/// A writer gave up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unwritten {
    /// The peer took nothing for [`STALL_WAIT`].
    Stalled,
    /// The peer stopped the stream, or the link is gone.
    Stopped,
}

impl Outgoing {
    /// Queues a frame. Returns false if there is no room: the peer takes nothing.
    pub(crate) fn push(&self, frame: Bytes) -> bool {
        let mut queue = self.queue.locked();
        if queue.bytes + frame.len() > QUEUE_BYTES_MAX {
            return false;
        }
        queue.bytes += frame.len();
        queue.frames.push_back(frame);
        drop(queue);
        self.more.notify_one();
        true
    }

    /// Ends the stream after the frames that are queued.
    pub(crate) fn finish(&self) {
        self.queue.locked().finishing = true;
        self.more.notify_one();
    }

    /// Waits until all that was queued arrived, or never will. The caller bounds the wait.
    pub(crate) async fn flushed(&self) {
        self.over.notified().await;
    }

    /// Writes until the end is requested or the stream fails.
    pub(crate) async fn run(&self, mut send: SendStream) -> Result<(), Unwritten> {
        let written = async {
            while let Some(mut frames) = self.next().await {
                write_out(&mut send, &mut frames).await?;
            }
            finish_out(&mut send).await;
            Ok(())
        };
        let result = written.await;
        if result.is_err() {
            let _ = send.reset(code::STALLED);
        }
        self.over.notify_one();
        result
    }

    async fn next(&self) -> Option<Vec<Bytes>> {
        loop {
            let more = self.more.notified();
            {
                let mut queue = self.queue.locked();
                if !queue.frames.is_empty() {
                    queue.bytes = 0;
                    return Some(queue.frames.drain(..).collect());
                }
                if queue.finishing {
                    return None;
                }
            }
            more.await;
        }
    }
}

/// Writes all of `chunks`, as long as the peer takes some of it every [`STALL_WAIT`].
pub(crate) async fn write_out(
    send: &mut SendStream,
    chunks: &mut [Bytes],
) -> Result<(), Unwritten> {
    let mut rest = chunks;
    while !rest.is_empty() {
        match timeout(STALL_WAIT, send.write_many_chunks(&mut rest)).await {
            Ok(Ok(_)) => {}
            Ok(Err(_)) => return Err(Unwritten::Stopped),
            Err(_) => return Err(Unwritten::Stalled),
        }
    }
    Ok(())
}

/// Finishes the stream and waits a moment for the peer to have all of it.
pub(crate) async fn finish_out(send: &mut SendStream) {
    if send.finish().is_ok() {
        // A peer that confirms later still gets all of it, because the link goes on resending.
        let _ = timeout(CONFIRM_WAIT, send.stopped()).await;
    }
}

/// A share becomes free when an earlier job has arrived, and each job has its own time limit. The
/// asker gives its request up before this wait ends.
const SHARE_WAIT: Duration = Duration::from_secs(60);
/// The size of one read, which is more than a datagram. A stream may hold twice this of a frame
/// without a share: 32 MiB if a peer holds all its streams open.
const CHUNK_BYTES: usize = 16 * 1024;
/// A peer that takes nothing for so long is dropped, not waited for.
pub(crate) const STALL_WAIT: Duration = Duration::from_secs(10);
/// Longer than two of the slowest round trips between continents.
const CONFIRM_WAIT: Duration = Duration::from_secs(1);
/// Sixteen largest control frames: so much waits only for a peer that takes nothing.
const QUEUE_BYTES_MAX: usize = 1024 * 1024;
