//! The caches of conversations that providers copy from each other.
//!
//! They have a connection of their own, which works like that for files. This side only checks that
//! the peer is admitted. The worker checks the permit, and sets the pace.

use crate::files::{ANSWER_WAIT, Files, QUESTION_WAIT, UNUSED_MAX};
use crate::shared::{Shared, code};
use host::Locked;
use iroh::endpoint::{Connection, RecvStream, SendStream, VarInt};
use messages::inference_worker::Input;
use messages::wire::cache::{Answer, CACHE_ALPN, QUESTIONS_MAX, Question};
use messages::wire::files::{QUESTION_BYTES_MAX, encode};
use messages::{DeviceId, Message, NodeId};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::timeout;

#[derive(Debug, Default)]
pub(crate) struct Caches {
    pub(crate) connections: Files,
    /// The questions of peers that a worker has yet to answer.
    waiting: Mutex<BTreeMap<(NodeId, Question), oneshot::Sender<Answer>>>,
}

impl Caches {
    pub(crate) fn answer(&self, peer: NodeId, question: Question, answer: Answer) {
        if let Some(waiting) = self.waiting.locked().remove(&(peer, question)) {
            // Its stream may have ended.
            let _ = waiting.send(answer);
        }
    }

    fn expect(&self, peer: NodeId, question: Question) -> oneshot::Receiver<Answer> {
        let (sender, answer) = oneshot::channel();
        let mut waiting = self.waiting.locked();
        waiting.retain(|_, it| !it.is_closed());
        waiting.insert((peer, question), sender);
        answer
    }
}

impl Shared {
    /// Asks a peer, and tells the worker of this device what it answers.
    pub(crate) async fn ask_for_cache(
        self: Arc<Self>,
        device: DeviceId,
        peer: NodeId,
        question: Question,
    ) {
        let answer = self
            .ask_for_bulk(CACHE_ALPN, peer, &encode(&question))
            .await;
        let answer = answer
            .ok()
            .and_then(|bytes| messages::wire::read_body(&bytes));
        let input = Input::Answered(peer, question, answer.unwrap_or(Answer::Refused));
        self.port.tell(Message::Worker(device, input));
    }

    /// Passes a member's questions to the workers, until the last session with it ends.
    pub(crate) async fn give_caches(self: Arc<Self>, conn: Connection) {
        let peer = NodeId(*conn.remote_id().as_bytes());
        if !self.links().admits_anywhere(peer) || !self.caches.connections.begin(peer) {
            return conn.close(code::UNAUTHENTICATED, b"not for you, or not now");
        }
        conn.set_max_concurrent_bi_streams(VarInt::from_u32(STREAMS_MAX));
        // They end with this connection.
        let mut streams = JoinSet::new();
        let serve = async {
            while let Ok(Ok((send, receive))) = timeout(UNUSED_MAX * 2, conn.accept_bi()).await {
                while streams.try_join_next().is_some() {}
                let shared = Arc::clone(&self);
                streams.spawn(self.port.supervise(async move {
                    shared.give_cache(peer, send, receive).await;
                }));
            }
        };
        tokio::select! {
            () = serve => {}
            () = self.parted(peer) => {}
        }
        self.caches.connections.end(peer);
        conn.close(code::OVER, b"over");
    }

    async fn give_cache(
        &self,
        peer: NodeId,
        mut send: SendStream,
        mut receive: RecvStream,
    ) -> Option<()> {
        let question = timeout(QUESTION_WAIT, receive.read_to_end(QUESTION_BYTES_MAX));
        let Some(question) = messages::wire::read_body::<Question>(&question.await.ok()?.ok()?)
        else {
            return crate::files::refuse(&mut send, encode(&Answer::Refused)).await;
        };
        self.links().admits_anywhere(peer).then_some(())?;
        let _awake = platform::sleep::stay_awake();
        let answer = self.caches.expect(peer, question);
        let asked = Message::Worker(question.device, Input::Asked(peer, question));
        self.port.offer(asked).ok()?;
        let answer = encode(&timeout(ANSWER_WAIT, answer).await.ok()?.ok()?);
        let written = timeout(ANSWER_WAIT, send.write_chunk(answer.into()));
        written.await.ok()?.ok()?;
        send.finish().ok()
    }
}

/// Two copies at once, and room for the streams that have just ended.
const STREAMS_MAX: u32 = 3 * QUESTIONS_MAX as u32;
