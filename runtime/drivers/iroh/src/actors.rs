//! Actor streams: one for each session whose nodes both have application actors.
//!
//! It shares the session's connection at the lowest priority, so tokens and heartbeats are sent
//! first. They find only a short queue ahead of them on the path, however many
//! [lanes](crate::lanes) are in use.

use crate::control::{open_now, reset};
use crate::frames::write_out;
use crate::lanes::{self, LANES_MAX, PRIORITY};
use crate::links::Links;
use crate::serve::PREFACE_WAIT;
use crate::shared::{Shared, code};
use bytes::{Buf, Bytes, BytesMut};
use host::Locked;
use iroh::endpoint::{RecvStream, SendStream};
use messages::ports::actor_stream::{BATCH_BYTES, CONFIRMED, Command, Event, Stream, WINDOW};
use messages::wire::Purpose;
use messages::wire::actors::{ActorFrame, decode_frames, encode_frames};
use messages::{LinkId, NetworkId, NodeId, Token};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::io::AsyncReadExt;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::timeout;

/// The stream of each session.
#[derive(Debug, Default)]
pub(crate) struct ActorStreams(Mutex<BTreeMap<(NetworkId, NodeId), Handle>>);

/// Dropping it resets the stream.
#[derive(Debug)]
struct Handle {
    id: Token,
    batches: mpsc::Sender<Vec<ActorFrame>>,
    /// A permit for each batch that the exchange takes now.
    window: Arc<Semaphore>,
    /// Its link and its id in QUIC, by which the peer names it in a lane.
    quic: (LinkId, u64),
    lanes: mpsc::Sender<(u8, RecvStream)>,
    _held: oneshot::Sender<()>,
}

impl Shared {
    pub(crate) fn actor_command(self: &Arc<Self>, stream: Stream, command: Command) {
        let streams = self.actor_streams.0.locked();
        let handle = streams.get(&(stream.network, stream.peer));
        let handle = handle.filter(|it| it.id == stream.id);
        let has_ended = match command {
            Command::Open(link) => {
                drop(streams);
                !self.open_actors(link, stream)
            }
            Command::Write(batch) => {
                let is_queued = handle.is_some_and(|it| it.batches.try_send(batch).is_ok());
                drop(streams);
                !is_queued
            }
            Command::Read => {
                return handle
                    .iter()
                    .for_each(|it| it.window.add_permits(CONFIRMED));
            }
            Command::Close => {
                drop(streams);
                self.lose_actors(stream);
                false
            }
        };
        // The exchange may have had no room for an earlier `Closed`.
        if has_ended && !self.lose_actors(stream) {
            self.port.tell(stream.event(Event::Closed));
        }
    }

    pub(crate) fn reset_actors(&self) {
        for ((network, peer), Handle { id, .. }) in
            std::mem::take(&mut *self.actor_streams.0.locked())
        {
            self.port
                .tell(Stream { network, peer, id }.event(Event::Closed));
        }
    }

    /// Resets a stream and tells the exchange, unless it has ended. Returns whether it did.
    pub(crate) fn lose_actors(&self, stream: Stream) -> bool {
        let (mut streams, session) = (self.actor_streams.0.locked(), (stream.network, stream.peer));
        let is_open = streams.get(&session).is_some_and(|it| it.id == stream.id);
        if is_open {
            streams.remove(&session);
            self.port.tell(stream.event(Event::Closed));
        }
        is_open
    }

    fn open_actors(self: &Arc<Self>, link: LinkId, stream: Stream) -> bool {
        let mut links = self.links();
        let is_admitted = links.admits(stream.network, stream.peer);
        let Some(session) = links.session(link, stream.network).filter(|_| is_admitted) else {
            return false;
        };
        let preface = session.preface(Purpose::Actors);
        let Ok(halves) = open_now(&session.conn) else {
            return false;
        };
        self.carry_actors(&mut links, (link, stream), halves, Some(preface));
        true
    }

    /// Hands the stream of an admitted peer to the exchange.
    pub(crate) fn actors_opened(
        self: &Arc<Self>,
        link: LinkId,
        network: NetworkId,
        (mut send, mut recv): (SendStream, RecvStream),
    ) {
        let mut links = self.links();
        let peer = links.session(link, network).map(|it| it.end.peer);
        let Some(peer) = peer.filter(|peer| links.admits(network, *peer)) else {
            self.counts().jobs.add_one();
            return reset(&mut send, &mut recv, code::UNAUTHENTICATED);
        };
        let id = Token(links.mint());
        let stream = Stream { network, peer, id };
        self.carry_actors(&mut links, (link, stream), (send, recv), None);
    }

    /// Hands a lane to the reader of its stream, which only an admitted peer has.
    pub(crate) async fn lane_opened(
        &self,
        link: LinkId,
        network: NetworkId,
        mut send: SendStream,
        mut recv: RecvStream,
    ) {
        let named = async { Some((recv.read_u64_le().await.ok()?, recv.read_u8().await.ok()?)) };
        let named = timeout(PREFACE_WAIT, named).await.ok().flatten();
        let peer = self.links().session(link, network).map(|it| it.end.peer);
        let found = named.zip(peer).and_then(|((id, lane), peer)| {
            let streams = self.actor_streams.0.locked();
            let handle = streams
                .get(&(network, peer))
                .filter(|it| it.quic == (link, id))?;
            Some((lane, handle.lanes.clone().try_reserve_owned().ok()?))
        });
        match found {
            Some((lane, place)) => drop(place.send((lane, recv))),
            None => reset(&mut send, &mut recv, code::BAD),
        }
    }

    /// Runs a stream until either side ends it, or the session's end of the link is gone. Only the
    /// side that opens it has a preface.
    fn carry_actors(
        self: &Arc<Self>,
        links: &mut Links,
        (link, stream): (LinkId, Stream),
        (mut send, mut recv): (SendStream, RecvStream),
        preface: Option<Bytes>,
    ) {
        let Some(session) = links.session(link, stream.network) else {
            return;
        };
        let mut alive = session.alive.subscribe();
        let (batches, queued) = mpsc::channel(WINDOW);
        let (held, dropped) = oneshot::channel();
        let window = Arc::new(Semaphore::new(if preface.is_some() { WINDOW } else { 0 }));
        let (lanes, opened) = mpsc::channel(LANES_MAX);
        let (id, of_lanes) = (u64::from(send.id()), session.preface(Purpose::Lane));
        let writer = lanes::Writer::new(session.conn.clone(), &of_lanes, id);
        let reader = lanes::Reader::new(opened);
        let handle = Handle {
            id: stream.id,
            batches,
            window: Arc::clone(&window),
            quic: (link, id),
            lanes,
            _held: held,
        };
        (self.actor_streams.0.locked()).insert((stream.network, stream.peer), handle);
        if preface.is_none() {
            self.port.tell(stream.event(Event::Accepted(link)));
        }
        // A stream that is closed already ends below.
        let _ = send.set_priority(PRIORITY);
        let shared = Arc::clone(self);
        self.spawn(async move {
            tokio::select! {
                _ = shared.write_actors(stream, (&mut send, writer), preface, queued) => {}
                _ = shared.read_actors(stream, (&mut recv, reader), &window) => {}
                _ = dropped => {}
                _ = alive.changed() => {}
            }
            reset(&mut send, &mut recv, code::OVER);
            shared.lose_actors(stream);
        });
    }

    /// Returns when the stream has failed.
    async fn write_actors(
        &self,
        stream: Stream,
        (send, mut lanes): (&mut SendStream, lanes::Writer),
        preface: Option<Bytes>,
        mut batches: mpsc::Receiver<Vec<ActorFrame>>,
    ) -> Option<()> {
        write_out(send, &mut Vec::from_iter(preface)).await.ok()?;
        loop {
            for _ in 0..CONFIRMED {
                let bytes = encode_frames(&batches.recv().await?).ok()?.into();
                lanes.write(send, bytes).await?;
            }
            self.port.tell(stream.event(Event::Written));
        }
    }

    /// Returns when the stream has ended or has a malformed frame. The session's pings bound the
    /// silence.
    async fn read_actors(
        &self,
        stream: Stream,
        (recv, mut lanes): (&mut RecvStream, lanes::Reader),
        window: &Semaphore,
    ) -> Option<()> {
        let mut buffer = BytesMut::new();
        loop {
            window.acquire().await.ok()?.forget();
            let frames = loop {
                buffer.reserve(BATCH_BYTES);
                lanes.read(recv, &mut buffer).await?;
                let (frames, used) = decode_frames(&buffer).ok()?;
                buffer.advance(used);
                if !frames.is_empty() {
                    break frames;
                }
            };
            self.port.offer(stream.event(Event::Frames(frames))).ok()?;
        }
    }
}
