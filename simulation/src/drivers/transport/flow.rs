//! Flow control and stalled peers. If the requester stops reading a job stream, replies fill the
//! stream's window, then the provider's queue, and finally apply backpressure to the worker.
//!
//! A stalled node's transport still acknowledges packets and closes connections. Data queued for
//! such a node is bounded in both size and time.

use super::jobs::{End, Stream};
use super::{DriverCtx, Transport};
use crate::event::{Driven, NodeIndex, Time};
use crate::network::{Body, OnWire, Packet};
use messages::inference_worker::{Input, Sink};
use messages::peer_session::LinkLoss;
use messages::request_proxy::Flow;
use messages::wire::{Frame, JobReply};
use messages::{Address, DeviceId, LinkId, Message, Micros, NetworkId, StreamId};
use std::collections::VecDeque;

/// The per-stream receive window, matching the real transport's configuration.
pub(super) const STREAM_WINDOW: usize = 64 * 1024;
/// The requester sends a window update after reading this much, the same fraction that noq uses.
pub(super) const WINDOW_UPDATE_BYTES: usize = 8 * 1024;
/// The worker is sent `Full` at the high watermark and `Ready` at the low one, as in the real
/// driver.
const HIGH_WATER: usize = 64 * 1024;
const LOW_WATER: usize = 16 * 1024;
/// The real driver's queue limit. A worker that respects backpressure never exceeds it.
const QUEUE_BYTES_MAX: usize = 128 * 1024;
/// A peer that reads nothing for this long is dropped, as in the real driver.
pub(super) const STALL_WAIT: Micros = Micros::from_secs(10);
/// The limit on control frame bytes queued per session, as in the real driver.
pub(crate) const CONTROL_BYTES_MAX: usize = 1024 * 1024;

/// A job stream's outgoing replies.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    queue: VecDeque<Vec<u8>>,
    pub(super) queued: usize,
    /// Bytes sent but not yet reported as read.
    unread: usize,
    /// The device serving the job, once assigned.
    pub(super) device: Option<DeviceId>,
    told_full: bool,
    /// When the requester stopped reading, if replies are queued.
    stuck: Option<Time>,
    /// Whether the last reply has been queued.
    pub(super) last: bool,
}

impl Outbox {
    fn put(&mut self, bytes: Vec<u8>, last: bool) {
        if !self.last {
            self.last = last;
            self.queued += bytes.len();
            self.queue.push_back(bytes);
        }
    }

    /// Pops the next reply if it fits the window. An oversized reply is sent once nothing is in
    /// flight.
    fn next(&mut self) -> Option<Vec<u8>> {
        let size = self.queue.front()?.len();
        if self.unread > 0 && self.unread + size > STREAM_WINDOW {
            kernel::sometimes!(true, "transport: a stream's window is spent");
            return None;
        }
        self.unread += size;
        self.queued -= size;
        self.queue.pop_front()
    }

    /// Updates the stall timer. Returns whether it was started or restarted.
    fn wait(&mut self, now: Time, moved: bool) -> bool {
        let waited = self.stuck.filter(|_| !moved);
        self.stuck = (!self.queue.is_empty()).then(|| waited.unwrap_or(now));
        self.stuck.is_some() && waited.is_none()
    }

    /// Returns the flow signal for the worker if a watermark was crossed.
    fn turn(&mut self) -> Option<(DeviceId, Flow)> {
        let device = self.device?;
        let full = match self.told_full {
            false => self.queued >= HIGH_WATER,
            true => self.queued > LOW_WATER,
        };
        if full == self.told_full {
            return None;
        }
        self.told_full = full;
        kernel::sometimes!(full, "transport: a worker is told to wait");
        kernel::sometimes!(!full, "transport: a worker is told to go on");
        Some((device, if full { Flow::Full } else { Flow::Ready }))
    }
}

/// A session's outgoing control frames.
#[derive(Debug, Default)]
pub(super) struct Outgoing {
    /// Bytes sent but not yet read.
    sent: usize,
    waiting: VecDeque<OnWire>,
    bytes: usize,
    /// When the peer stopped reading, if frames are queued.
    stuck: Option<Time>,
}

/// Whether the stall timeout has expired.
fn is_stalled(stuck: Option<Time>, now: Time) -> bool {
    stuck.is_some_and(|since| now >= since + STALL_WAIT.0)
}

impl Transport {
    /// Sends a worker's reply to the requester.
    pub(super) fn reply(&mut self, stream: StreamId, reply: &JobReply, ctx: &mut DriverCtx<'_>) {
        let Ok(bytes) = reply.encode() else { return };
        if let Some(outbox) = self.outbox(stream) {
            outbox.put(bytes, reply.is_last());
        }
        self.flush(stream, ctx);
    }

    /// Handles a window update from the requester.
    pub(super) fn job_read(
        &mut self,
        connection: u64,
        number: StreamId,
        bytes: usize,
        ctx: &mut DriverCtx<'_>,
    ) {
        let Some(stream) = self.served(connection, number) else {
            return;
        };
        if let Some(outbox) = self.outbox(stream) {
            outbox.unread = outbox.unread.saturating_sub(bytes);
            outbox.stuck = None;
        }
        self.flush(stream, ctx);
    }

    /// The largest amount by which any stream exceeds its buffer limit. One extra reply is allowed:
    /// a reply may exceed the window, and the final one is always queued.
    pub(crate) fn stream_excess(&self) -> usize {
        let excess = self.streams.values().map(|stream| match &stream.end {
            End::Asking(it) => beyond(STREAM_WINDOW, it.held.iter().map(|(_, size)| *size)),
            End::Serving(it) => beyond(QUEUE_BYTES_MAX, it.queue.iter().map(Vec::len)),
        });
        excess.max().unwrap_or(0)
    }

    /// Sends as many queued replies as the window allows.
    fn flush(&mut self, stream: StreamId, ctx: &mut DriverCtx<'_>) {
        let Some(entry) = self.streams.get_mut(&stream) else {
            return;
        };
        let (connection, number) = (entry.connection, entry.number);
        let End::Serving(outbox) = &mut entry.end else {
            return;
        };
        let mut sent = Vec::new();
        while let Some(bytes) = outbox.next() {
            sent.push(bytes);
        }
        let over = outbox.last && outbox.queue.is_empty();
        if outbox.wait(ctx.now, !sent.is_empty()) {
            ctx.later(STALL_WAIT, Driven::StallCheck(connection));
        }
        if let Some((device, flow)) = outbox.turn() {
            let sink = Sink::Stream(stream);
            let turned = Message::Worker(device, Input::Sink { sink, flow });
            ctx.out.tell(Address::Stream(stream), turned);
        }
        for bytes in sent {
            let stream = number;
            self.packet(connection, Body::JobReply { stream, bytes }, ctx);
        }
        if over {
            self.end_stream(stream, ctx);
        }
    }

    /// Sends a session's frame, or queues it if the peer's window is full.
    pub(super) fn write(
        &mut self,
        (link, network): (LinkId, NetworkId),
        frame: OnWire,
        ctx: &mut DriverCtx<'_>,
    ) {
        let Some(entry) = self.links.get_mut(&link) else {
            return;
        };
        let (connection, to) = (entry.connection, entry.peer_index);
        let Some(carried) = entry.carried.get_mut(&network) else {
            return;
        };
        let (outgoing, size) = (&mut carried.outgoing, frame.len());
        let is_read = ctx.network.faults.reads(self.index, to);
        let unread = if is_read { 0 } else { outgoing.sent + size };
        if outgoing.waiting.is_empty() && unread <= STREAM_WINDOW {
            outgoing.sent = unread;
            return self.packet_to(to, connection, Body::Control { network, frame }, ctx);
        }
        if outgoing.bytes + size > CONTROL_BYTES_MAX {
            kernel::sometimes!(true, "transport: too much waits for a peer");
            return self.end_session(link, network, Some(LinkLoss::Reset), ctx);
        }
        if outgoing.stuck.is_none() {
            outgoing.stuck = Some(ctx.now);
            ctx.later(STALL_WAIT, Driven::StallCheck(connection));
        }
        outgoing.bytes += size;
        outgoing.waiting.push_back(frame);
    }

    /// Ends the streams and sessions of a connection whose peer has stalled for too long.
    pub(crate) fn check_stalls(&mut self, connection: u64, ctx: &mut DriverCtx<'_>) {
        let Some(link) = self.link_of(connection) else {
            return;
        };
        let stalled = |stream: &Stream| match &stream.end {
            End::Serving(it) => stream.connection == connection && is_stalled(it.stuck, ctx.now),
            End::Asking(_) => false,
        };
        let streams = self.streams.iter().filter(|(_, stream)| stalled(stream));
        for stream in streams.map(|(id, _)| *id).collect::<Vec<_>>() {
            kernel::sometimes!(true, "transport: an answer is not read for too long");
            self.end_stream(stream, ctx);
        }
        let carried = self.links.get(&link).map(|entry| &entry.carried);
        let stalled = carried.into_iter().flatten();
        let stalled = stalled.filter(|(_, carried)| is_stalled(carried.outgoing.stuck, ctx.now));
        for network in stalled.map(|(network, _)| *network).collect::<Vec<_>>() {
            kernel::sometimes!(true, "transport: a peer takes nothing for too long");
            self.end_session(link, network, Some(LinkLoss::TimedOut), ctx);
        }
    }

    /// Flushes queued control frames once the peer resumes reading.
    pub(crate) fn window(&mut self, connection: u64, ctx: &mut DriverCtx<'_>) {
        let link = self.link_of(connection);
        let Some(entry) = link.and_then(|link| self.links.get_mut(&link)) else {
            return;
        };
        let (from, to) = (self.index, entry.peer_index);
        for (network, carried) in &mut entry.carried {
            for frame in std::mem::take(&mut carried.outgoing).waiting {
                let network = *network;
                ctx.out.packets.push(Packet {
                    from,
                    to,
                    connection,
                    body: Body::Control { network, frame },
                });
            }
        }
    }

    /// Returns the packet, or holds it back if this node has stopped reading from its sender.
    pub(super) fn take_in(&mut self, packet: Packet, ctx: &DriverCtx<'_>) -> Option<Packet> {
        let on_stream = matches!(
            packet.body,
            Body::Control { .. }
                | Body::JobOpen { .. }
                | Body::JobReply { .. }
                | Body::JobEnd { .. }
                | Body::Actors { .. }
        );
        let is_unread = on_stream && !ctx.network.faults.reads(packet.from, self.index);
        if !is_unread || self.link_of(packet.connection).is_none() {
            return Some(packet);
        }
        self.unread.push(packet);
        None
    }

    /// Removes and returns the packets held back from a node, in order.
    pub(crate) fn take_unread(&mut self, from: NodeIndex) -> Vec<Packet> {
        let theirs = self.unread.extract_if(.., |packet| packet.from == from);
        theirs.collect()
    }

    /// Total bytes queued for stalled peers.
    pub(crate) fn unsent(&self) -> usize {
        let sessions = self.links.values().flat_map(|link| link.carried.values());
        let frames = sessions.map(|carried| carried.outgoing.bytes);
        let replies = self.streams.values().map(|stream| match &stream.end {
            End::Serving(outbox) => outbox.queued,
            End::Asking(_) => 0,
        });
        frames.chain(replies).sum()
    }

    pub(super) fn outbox(&mut self, stream: StreamId) -> Option<&mut Outbox> {
        match &mut self.streams.get_mut(&stream)?.end {
            End::Serving(outbox) => Some(outbox),
            End::Asking(_) => None,
        }
    }
}

/// The amount by which the sum of `sizes`, excluding the largest, exceeds `limit`.
fn beyond(limit: usize, sizes: impl Iterator<Item = usize>) -> usize {
    let (sum, most) = sizes.fold((0, 0), |(sum, most), size| (sum + size, size.max(most)));
    (sum - most).saturating_sub(limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends the replies that fit the window and returns their count.
    fn sent(outbox: &mut Outbox) -> usize {
        std::iter::from_fn(|| outbox.next()).count()
    }

    #[test]
    fn unread_replies_fill_window_then_queue() {
        const DEVICE: DeviceId = DeviceId(0);
        let mut outbox = Outbox {
            device: Some(DEVICE),
            ..Outbox::default()
        };
        let mut worker_told = Vec::new();
        for _ in 0..256 {
            outbox.put(vec![0; 1_024], false);
            sent(&mut outbox);
            worker_told.extend(outbox.turn());
        }
        assert_eq!(outbox.unread, STREAM_WINDOW);
        assert_eq!(worker_told, [(DEVICE, Flow::Full)]);
        let mut read = 0;
        while worker_told.len() < 2 {
            outbox.unread -= 8 * 1_024;
            read += 8 * 1_024;
            assert_eq!(sent(&mut outbox), 8);
            worker_told.extend(outbox.turn());
        }
        assert_eq!(worker_told[1], (DEVICE, Flow::Ready));
        assert_eq!(read, 256 * 1_024 - STREAM_WINDOW - LOW_WATER);
    }

    #[test]
    fn oversized_reply_is_sent_alone() {
        let mut outbox = Outbox::default();
        outbox.put(vec![0; STREAM_WINDOW + 1], false);
        outbox.put(vec![0; 1], true);
        assert_eq!(sent(&mut outbox), 1);
        outbox.unread = 0;
        assert_eq!(sent(&mut outbox), 1);
        assert!(outbox.last && outbox.queued == 0);
    }
}
