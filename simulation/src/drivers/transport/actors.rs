//! Actor streams, sent over the simulated network as packets with per-stream flow control.

use super::flow::{STREAM_WINDOW, WINDOW_UPDATE_BYTES};
use super::{DriverCtx, Transport};
use crate::network::Body;
use messages::ports::actor_stream::{CONFIRMED, Command, Event, Stream, WINDOW};
use messages::wire::actors::{decode_frames, encode_frames};
use messages::{LinkId, NetworkId, NodeId, Token};
use std::collections::{BTreeMap, VecDeque};

/// The maximum packet size. Packets of other streams may be interleaved.
const PACKET_BYTES: usize = 8 * 1024;

/// The payload of an actor stream packet.
#[derive(Clone, Debug)]
pub(crate) enum Part {
    Open,
    Bytes(Vec<u8>),
    /// A window update: this many bytes were consumed.
    Read(usize),
    Reset,
}

pub(super) type ActorStreams = BTreeMap<(NetworkId, NodeId), End>;

/// One end of a stream.
#[derive(Debug)]
pub(super) struct End {
    stream: Stream,
    connection: u64,
    /// The stream id assigned by the opening side.
    number: Token,
    unsent: VecDeque<VecDeque<u8>>,
    /// Bytes sent but not yet reported as read by the peer.
    in_flight: usize,
    /// Batches written since the last `Written` event.
    written: usize,
    /// Received bytes waiting for space in the exchange's window.
    unread: Vec<u8>,
    /// A partial frame.
    buffer: Vec<u8>,
    /// Bytes consumed since the last window update.
    read: usize,
    window: usize,
}

impl End {
    const fn new(stream: Stream, connection: u64, number: Token) -> Self {
        Self {
            stream,
            connection,
            number,
            unsent: VecDeque::new(),
            in_flight: 0,
            written: 0,
            unread: Vec::new(),
            buffer: Vec::new(),
            read: 0,
            window: WINDOW,
        }
    }

    /// Sends and receives as much as the windows allow. Returns `None` on a malformed frame.
    fn advance(&mut self, ctx: &mut DriverCtx<'_>) -> Option<Vec<Part>> {
        let mut parts = Vec::new();
        while let Some(batch) = (self.unsent.front_mut()).filter(|_| self.in_flight < STREAM_WINDOW)
        {
            let size = (batch.len().min(PACKET_BYTES)).min(STREAM_WINDOW - self.in_flight);
            self.in_flight += size;
            parts.push(Part::Bytes(batch.drain(..size).collect()));
            if self.unsent.pop_front_if(|batch| batch.is_empty()).is_some() {
                self.written = (self.written + 1) % CONFIRMED;
                if self.written == 0 {
                    ctx.tell(self.stream.event(Event::Written));
                }
            }
        }
        if self.window > 0 && !self.unread.is_empty() {
            self.read += self.unread.len();
            self.buffer.append(&mut self.unread);
            let (frames, used) = decode_frames(&self.buffer).ok()?;
            self.buffer.drain(..used);
            if !frames.is_empty() {
                self.window -= 1;
                ctx.tell(self.stream.event(Event::Frames(frames)));
            }
        }
        if self.read >= WINDOW_UPDATE_BYTES {
            parts.push(Part::Read(std::mem::take(&mut self.read)));
        }
        Some(parts)
    }
}

impl Transport {
    pub(super) fn actor_command(
        &mut self,
        stream: Stream,
        command: Command,
        ctx: &mut DriverCtx<'_>,
    ) {
        let end = self.actor_streams.get_mut(&(stream.network, stream.peer));
        match (command, end.filter(|it| it.stream == stream)) {
            (Command::Open(link), _) => {
                return self.open_actors(link, stream, ctx);
            }
            (Command::Write(_), None) => return ctx.tell(stream.event(Event::Closed)),
            (_, None) => return,
            (Command::Close, Some(_)) => return self.lose_actors(stream, ctx),
            (Command::Read, Some(end)) => end.window += CONFIRMED,
            (Command::Write(frames), Some(end)) => match encode_frames(&frames) {
                Ok(bytes) if end.unsent.len() < WINDOW => end.unsent.push_back(bytes.into()),
                Ok(_) | Err(_) => return self.lose_actors(stream, ctx),
            },
        }
        self.advance_actors(stream, ctx);
    }

    fn admits_on(&self, link: LinkId, network: NetworkId) -> Option<&super::Link> {
        let link = self.links.get(&link);
        link.filter(|it| it.is_admitted && it.carried.contains_key(&network))
    }

    fn open_actors(&mut self, link: LinkId, stream: Stream, ctx: &mut DriverCtx<'_>) {
        let Some(link) = self.admits_on(link, stream.network) else {
            return ctx.tell(stream.event(Event::Closed));
        };
        let end = End::new(stream, link.connection, stream.id);
        self.send_part(&end, Part::Open, ctx);
        self.replace_actors(end, ctx);
    }

    fn replace_actors(&mut self, end: End, ctx: &mut DriverCtx<'_>) {
        let session = (end.stream.network, end.stream.peer);
        if let Some(old) = self.actor_streams.insert(session, end) {
            self.send_part(&old, Part::Reset, ctx);
        }
    }

    pub(super) fn actor_packet(
        &mut self,
        connection: u64,
        (network, number): (NetworkId, Token),
        part: Part,
        ctx: &mut DriverCtx<'_>,
    ) {
        let Some((link, peer)) = self.link_on(connection).map(|(id, it)| (id, it.peer)) else {
            return;
        };
        let end = self.actor_streams.get_mut(&(network, peer));
        let end = end.filter(|it| (it.connection, it.number) == (connection, number));
        let stream = match (part, end) {
            (Part::Open, _) => {
                self.streams_minted += 1;
                let id = Token(self.streams_minted);
                let mut end = End::new(Stream { network, peer, id }, connection, number);
                end.window = 0;
                if self.admits_on(link, network).is_none() {
                    return self.send_part(&end, Part::Reset, ctx);
                }
                ctx.tell(end.stream.event(Event::Accepted(link)));
                return self.replace_actors(end, ctx);
            }
            (_, None) => return,
            (Part::Reset, Some(&mut End { stream, .. })) => return self.lose_actors(stream, ctx),
            (Part::Bytes(bytes), Some(end)) => {
                end.unread.extend(bytes);
                end.stream
            }
            (Part::Read(bytes), Some(end)) => {
                end.in_flight = end.in_flight.saturating_sub(bytes);
                end.stream
            }
        };
        self.advance_actors(stream, ctx);
    }

    fn advance_actors(&mut self, stream: Stream, ctx: &mut DriverCtx<'_>) {
        let session = (stream.network, stream.peer);
        let parts = self
            .actor_streams
            .get_mut(&session)
            .and_then(|it| it.advance(ctx));
        let Some((parts, end)) = parts.zip(self.actor_streams.get(&session)) else {
            return self.lose_actors(stream, ctx);
        };
        for part in parts {
            self.send_part(end, part, ctx);
        }
    }

    /// Resets a stream and notifies the exchange, unless the stream has been replaced.
    pub(super) fn lose_actors(&mut self, stream: Stream, ctx: &mut DriverCtx<'_>) {
        let session = (stream.network, stream.peer);
        let found = (self.actor_streams).extract_if(session..=session, |_, it| it.stream == stream);
        for (_, end) in Vec::from_iter(found) {
            self.send_part(&end, Part::Reset, ctx);
            ctx.tell(stream.event(Event::Closed));
        }
    }

    pub(super) fn reset_actors(&mut self, ctx: &mut DriverCtx<'_>) {
        for stream in Vec::from_iter(self.actor_streams.values().map(|it| it.stream)) {
            self.lose_actors(stream, ctx);
        }
    }

    /// Closes a session's actor stream when the session leaves the connection.
    pub(super) fn end_actors(
        &mut self,
        connection: u64,
        session: (NetworkId, NodeId),
        ctx: &mut DriverCtx<'_>,
    ) {
        let end = self.actor_streams.get(&session);
        if let Some(end) = end.filter(|it| it.connection == connection) {
            self.lose_actors(end.stream, ctx);
        }
    }

    fn send_part(&self, end: &End, part: Part, ctx: &mut DriverCtx<'_>) {
        let body = Body::Actors {
            network: end.stream.network,
            number: end.number,
            part,
        };
        self.packet(end.connection, body, ctx);
    }
}
