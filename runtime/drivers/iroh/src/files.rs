//! The files that members copy from each other: models, and what one has sent to another.
//!
//! Two nodes have one connection for them in each direction, which ends with their last session, or
//! when nobody has asked for a while. Each question has a stream.

use crate::Library;
use crate::admin::{NOT_CONNECTED, why_not};
use crate::endpoint::PATH_SILENCE;
use crate::shared::{Count, Shared, code, is_refused};
use bytes::Bytes;
use host::Locked;
use iroh::EndpointId;
use iroh::endpoint::{
    ConnectOptions, Connection, QuicTransportConfig, RecvStream, SendStream, VarInt,
};
use messages::downloader;
use messages::ports::control::Answer;
use messages::wire::files::{
    ANSWER_BYTES_MAX, FILES_ALPN, FileAnswer, FileQuestion, QUESTION_BYTES_MAX, encode,
};
use messages::{Label, NodeId, QueryId};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};

/// The connections of this node for files, or those for caches.
#[derive(Debug, Default)]
pub(crate) struct Files {
    /// Those by which it asks, each made by the first question.
    asking: Mutex<BTreeMap<NodeId, Arc<Asking>>>,
    /// The peers that ask it, once for each connection.
    given: Mutex<Vec<NodeId>>,
    /// Held for a piece while this node computes answers.
    alone: tokio::sync::Mutex<()>,
}

/// What a peer was given on one connection.
#[derive(Debug, Default)]
struct Sent {
    bytes: Count,
    /// Set with the first piece: a peer may only look which files there are.
    begun: OnceLock<()>,
}

#[derive(Debug)]
struct Asking {
    conn: OnceCell<Connection>,
    last: Mutex<Instant>,
}

impl Files {
    /// Whether nobody copies a file to this node or from it.
    pub(crate) fn are_idle(&self) -> bool {
        // An entry stays where the connection has failed.
        let asks = self
            .asking
            .locked()
            .values()
            .any(|it| it.conn.initialized());
        !asks && self.given.locked().is_empty()
    }

    pub(crate) fn begin(&self, peer: NodeId) -> bool {
        let mut given = self.given.locked();
        let own = given.iter().filter(|it| **it == peer).count();
        let has_room = own < PER_PEER_MAX && given.len() < ALL_MAX;
        if has_room {
            given.push(peer);
        }
        has_room
    }

    pub(crate) fn end(&self, peer: NodeId) {
        let mut given = self.given.locked();
        if let Some(at) = given.iter().position(|it| *it == peer) {
            given.swap_remove(at);
        }
    }
}

impl Shared {
    /// Asks a peer, and tells the control socket what it answers.
    pub(crate) async fn fetch(
        self: Arc<Self>,
        query: QueryId,
        peer: NodeId,
        question: FileQuestion,
    ) {
        let answer = self.ask_in_time(peer, question).await;
        let refused = |why| Answer::Refused(Label::truncated(why));
        self.tell_control(query, answer.map_or_else(refused, Answer::File));
    }

    /// The same for the downloader.
    pub(crate) async fn download(self: Arc<Self>, question: Box<downloader::Question>) {
        let answer = self.ask_in_time(question.peer, question.about).await;
        let answer = answer.unwrap_or_else(|why| FileAnswer::Refused(Label::truncated(why)));
        let answer = downloader::Input::Member(question, answer.into());
        self.port.tell(messages::Message::Downloader(answer));
    }

    async fn ask_in_time(
        self: &Arc<Self>,
        peer: NodeId,
        question: FileQuestion,
    ) -> Result<FileAnswer, &'static str> {
        let answer = self
            .ask_for_bulk(FILES_ALPN, peer, &encode(&question))
            .await?;
        FileAnswer::from_bytes(&answer).ok_or(NO_ANSWER)
    }

    fn bulk(&self, alpn: &[u8]) -> &Files {
        match alpn == FILES_ALPN {
            true => &self.files,
            false => &self.caches.connections,
        }
    }

    /// Asks a peer on the connection for files, or on that for caches.
    pub(crate) async fn ask_for_bulk(
        self: &Arc<Self>,
        alpn: &'static [u8],
        peer: NodeId,
        question: &[u8],
    ) -> Result<Bytes, &'static str> {
        tokio::select! {
            biased;
            () = self.parted(peer) => Err(NOT_CONNECTED),
            answer = timeout(ANSWER_WAIT, self.exchange_bulk(alpn, peer, question)) => {
                answer.unwrap_or(Err(TOO_SLOW))
            }
        }
    }

    async fn exchange_bulk(
        self: &Arc<Self>,
        alpn: &'static [u8],
        peer: NodeId,
        question: &[u8],
    ) -> Result<Bytes, &'static str> {
        let asking = Arc::clone(
            self.bulk(alpn)
                .asking
                .locked()
                .entry(peer)
                .or_insert_with(|| {
                    Arc::new(Asking {
                        conn: OnceCell::new(),
                        last: Mutex::new(Instant::now()),
                    })
                }),
        );
        let conn = asking
            .conn
            .get_or_try_init(|| self.connect_for_bulk(alpn, peer, &asking));
        let conn = conn.await?;
        *asking.last.locked() = Instant::now();
        let asked = async {
            let (mut send, mut receive) = conn.open_bi().await.ok()?;
            send.write_all(question).await.ok()?;
            send.finish().ok()?;
            let answer = read_answer(&mut receive).await?;
            *asking.last.locked() = Instant::now();
            Some(answer.into())
        };
        match asked.await {
            Some(answer) => Ok(answer),
            None if is_refused(conn) => Err(REFUSED),
            None => Err(NO_ANSWER),
        }
    }

    /// Connects, and keeps the connection as long as it is used.
    async fn connect_for_bulk(
        self: &Arc<Self>,
        alpn: &'static [u8],
        peer: NodeId,
        asking: &Arc<Asking>,
    ) -> Result<Connection, &'static str> {
        let endpoint = self.endpoint.wait().await;
        let id = EndpointId::from_bytes(&peer.0).map_err(|_| "that is not a valid computer id")?;
        // This node reads what it asked for, so a member's window may be as large as a path needs.
        let config = QuicTransportConfig::builder()
            .keep_alive_interval(self.config.keep_alive)
            .default_path_keep_alive_interval(self.config.keep_alive)
            .default_path_max_idle_timeout(PATH_SILENCE)
            .max_concurrent_bidi_streams(VarInt::from_u32(0))
            .max_concurrent_uni_streams(VarInt::from_u32(0))
            .datagram_receive_buffer_size(None)
            .build();
        let options = ConnectOptions::new().with_transport_config(config);
        // A connected peer has a known path: nobody is looked for.
        let connecting = endpoint.connect_with_opts(id, alpn, options).await;
        let connecting = connecting.map_err(|_| NO_ANSWER)?;
        let conn = self.handshake_with(peer, connecting).await;
        let conn = conn.map_err(|error| why_not(&error.into()))?;
        let (shared, asking, kept) = (Arc::clone(self), Arc::clone(asking), conn.clone());
        self.spawn(async move {
            let unused = async {
                while asking.last.locked().elapsed() < UNUSED_MAX {
                    sleep(UNUSED_MAX / 4).await;
                }
            };
            tokio::select! {
                () = unused => {}
                () = shared.parted(peer) => {}
                _ = kept.closed() => {}
            }
            let mut all = shared.bulk(alpn).asking.locked();
            if all.get(&peer).is_some_and(|it| Arc::ptr_eq(it, &asking)) {
                all.remove(&peer);
            }
            drop(all);
            kept.close(code::OVER, b"over");
        });
        Ok(conn)
    }

    /// Gives a member what it asks for, until the last session with it ends.
    pub(crate) async fn give_files(self: Arc<Self>, conn: Connection) {
        let peer = NodeId(*conn.remote_id().as_bytes());
        let library = self.config.library.clone();
        let library = library.filter(|_| self.links().admits_anywhere(peer));
        let Some(library) = library.filter(|_| self.files.begin(peer)) else {
            return conn.close(code::UNAUTHENTICATED, b"not for you, or not now");
        };
        conn.set_max_concurrent_bi_streams(VarInt::from_u32(STREAMS_MAX));
        let sent = Arc::new(Sent::default());
        tokio::select! {
            () = self.give_all(&conn, (peer, &sent), &library) => {}
            () = self.parted(peer) => {}
        }
        self.files.end(peer);
        if sent.begun.get().is_some() {
            let (peer, megabytes) = (peer.short(), sent.bytes.get().div_ceil(1_000_000));
            tracing::info!(target: "node::files", "{peer} has copied {megabytes} MB of models");
        }
        conn.close(code::OVER, b"over");
    }

    async fn give_all(
        self: &Arc<Self>,
        conn: &Connection,
        (peer, sent): (NodeId, &Arc<Sent>),
        library: &Arc<dyn Library>,
    ) {
        // They end with this connection.
        let mut streams = JoinSet::new();
        loop {
            while streams.try_join_next().is_some() {}
            let next = timeout(UNUSED_MAX * 2, conn.accept_bi()).await;
            match next {
                Ok(Ok((send, receive))) => {
                    let (shared, library) = (Arc::clone(self), Arc::clone(library));
                    let sent = Arc::clone(sent);
                    streams.spawn(self.port.supervise(async move {
                        shared.give((peer, &sent), &library, send, receive).await;
                    }));
                }
                Err(_) if !streams.is_empty() => {}
                Ok(Err(_)) | Err(_) => return,
            }
        }
    }

    async fn give(
        &self,
        (peer, sent): (NodeId, &Sent),
        library: &Arc<dyn Library>,
        mut send: SendStream,
        mut receive: RecvStream,
    ) -> Option<()> {
        let question = timeout(QUESTION_WAIT, receive.read_to_end(QUESTION_BYTES_MAX));
        let Some(question) = messages::wire::read_body(&question.await.ok()?.ok()?) else {
            let why = Label::truncated("it needs an update of mesh-node");
            return refuse(&mut send, encode(&FileAnswer::Refused(why))).await;
        };
        let _awake = platform::sleep::stay_awake();
        // A piece at a time while this node answers, and a pause of three times as long after it.
        let turn = if library.is_answering() {
            Some(self.files.alone.lock().await)
        } else {
            None
        };
        let begun = Instant::now();
        let (reader, networks) = (Arc::clone(library), self.links().that_admit(peer));
        let answer = spawn_blocking(move || match reader.answer_shared(peer, question) {
            Some(answer) => (answer, false),
            None => (reader.answer(&networks, question), true),
        });
        let (answer, is_model) = answer.await.ok()?;
        if is_model && matches!(answer, FileAnswer::Piece(_)) && sent.begun.set(()).is_ok() {
            let peer = peer.short();
            tracing::info!(target: "node::files", "{peer} is copying a model from this computer");
        }
        let mut chunks = answer.into_chunks();
        let bytes: usize = chunks.iter().map(Bytes::len).sum();
        let written = timeout(ANSWER_WAIT, send.write_all_chunks(&mut chunks));
        written.await.ok()?.ok()?;
        send.finish().ok()?;
        if is_model {
            sent.bytes.add(u64::try_from(bytes).unwrap_or(u64::MAX));
        }
        if turn.is_some() {
            // The peer has all of it.
            let _ = timeout(ANSWER_WAIT, send.stopped()).await;
            sleep((begun.elapsed() * 3).min(PAUSE_MAX)).await;
        }
        Some(())
    }
}

/// Reads an answer as its packets arrive, so that their buffers are used again while they are in
/// the processor's cache.
async fn read_answer(receive: &mut RecvStream) -> Option<Vec<u8>> {
    let mut answer = Vec::with_capacity(ANSWER_BYTES_MAX);
    let mut chunks = [const { Bytes::new() }; CHUNKS_AT_ONCE];
    while let Some(count) = receive.read_many_chunks(&mut chunks).await.ok()? {
        for chunk in chunks[..count].iter_mut().map(std::mem::take) {
            if answer.len() + chunk.len() > ANSWER_BYTES_MAX {
                return None;
            }
            answer.extend_from_slice(&chunk);
        }
    }
    Some(answer)
}

/// Answers a question that this version does not understand.
pub(crate) async fn refuse(send: &mut SendStream, answer: Vec<u8>) -> Option<()> {
    let written = timeout(QUESTION_WAIT, send.write_chunk(answer.into()));
    written.await.ok()?.ok()?;
    send.finish().ok()
}

/// The packets that the system hands over together.
const CHUNKS_AT_ONCE: usize = 64;
const NO_ANSWER: &str = "that computer is not sharing files right now";
const TOO_SLOW: &str = "that computer is sending too slowly";
const REFUSED: &str =
    "that computer is busy sending files to others, or does not recognize this one as a member";

/// How long an answer takes, its way included: under the time that the control socket waits.
pub(crate) const ANSWER_WAIT: Duration = Duration::from_secs(13);
/// How long a question takes to arrive.
pub(crate) const QUESTION_WAIT: Duration = Duration::from_secs(5);
/// How long a connection is kept after the beginning of its last question: longer than one takes.
pub(crate) const UNUSED_MAX: Duration = Duration::from_secs(30);
/// The longest pause after a piece: the asking node still gets the next one in time.
const PAUSE_MAX: Duration = Duration::from_secs(4);
/// Connections of one peer: a new one may begin before the end of the old one is known.
const PER_PEER_MAX: usize = 2;
/// Connections of all peers. Each may have some pieces in memory.
const ALL_MAX: usize = 16;
/// Questions of one connection at a time.
const STREAMS_MAX: u32 = 8;

#[cfg(test)]
mod tests {
    use super::{ALL_MAX, Files, PER_PEER_MAX};
    use messages::NodeId;

    #[test]
    fn each_peer_and_all_together_have_few_connections() {
        let files = Files::default();
        let peer = |byte: usize| NodeId([u8::try_from(byte).unwrap(); 32]);
        assert!((0..PER_PEER_MAX).all(|_| files.begin(peer(0))));
        assert!(!files.begin(peer(0)));
        files.end(peer(0));
        assert!(files.begin(peer(0)));
        let others = (1..ALL_MAX).filter(|at| files.begin(peer(*at)));
        assert_eq!(others.count(), ALL_MAX - PER_PEER_MAX);
    }
}
