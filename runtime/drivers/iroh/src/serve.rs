//! Streams that a peer opened: what they are for, and the serving side of jobs, which has a bounded
//! queue of replies and a task that writes them.

use crate::arrival;
use crate::control::reset;
use crate::frames::{FrameReader, Unwritten, finish_out, write_out};
use crate::line::JobLine;
use crate::links::EARLY_STREAMS_MAX;
use crate::shared::{Shared, code};
use bytes::Bytes;
use host::{Leaf, LeafPort, Locked};
use iroh::endpoint::{Connection, RecvStream, SendStream, VarInt};
use kernel::{Mail, ReturnReason, Signal};
use lending::{Denial, Meter};
use messages::inference_worker::{Input, Sink};
use messages::lender::{self, Verdict};
use messages::ports::stream::Command;
use messages::request_proxy::Flow;
use messages::wire::{Frame, JobReply, Preface, Purpose, Refused};
use messages::{
    Address, DeviceId, Job, LinkId, Message, Name, NetworkId, NodeId, Refusal, StreamId,
    peer_session,
};
use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::timeout;

impl Shared {
    /// Takes streams as long as the connection lasts, then tells its sessions.
    pub(crate) async fn take_streams(self: Arc<Self>, link: LinkId, conn: Connection) {
        // No deadline: the connection's idle time bounds it.
        let error = loop {
            match conn.accept_bi().await {
                Ok((send, recv)) if self.may_open(link) => {
                    let shared = Arc::clone(&self);
                    self.spawn(async move { shared.take_stream(link, send, recv).await });
                }
                Ok(_) => {
                    self.counts().early_streams.add_one();
                    conn.close(code::UNAUTHENTICATED, b"too many streams before admission");
                }
                Err(error) => break error,
            }
        };
        self.link_lost(link, &error).await;
    }

    fn may_open(&self, link: LinkId) -> bool {
        let mut links = self.links();
        let admitted = links.is_admitted(link);
        let Some(link) = links.links.get_mut(&link) else {
            return false;
        };
        link.early_streams = link.early_streams.saturating_add(u32::from(!admitted));
        admitted || link.early_streams <= EARLY_STREAMS_MAX
    }

    async fn take_stream(
        self: Arc<Self>,
        link: LinkId,
        mut send: SendStream,
        mut recv: RecvStream,
    ) {
        let mut bytes = [0; Preface::BYTES];
        let read = timeout(PREFACE_WAIT, recv.read_exact(&mut bytes)).await;
        let preface = match read {
            Ok(Ok(())) => Preface::decode(&bytes).ok(),
            Ok(Err(_)) | Err(_) => None,
        };
        let Some(preface) = preface else {
            self.counts().prefaces.add_one();
            return self.turn_away(link, &mut send, &mut recv, b"no preface came in time");
        };
        let network = self.links().network_of(link, &preface.tag);
        let Some(network) = network else {
            self.counts().tags.add_one();
            return self.turn_away(link, &mut send, &mut recv, b"no such network here");
        };
        match preface.purpose {
            Purpose::Control => self.control_opened(link, network, send, recv),
            Purpose::Job => self.take_job(link, network, send, recv).await,
            Purpose::Actors => self.actors_opened(link, network, (send, recv)),
            Purpose::Lane => self.lane_opened(link, network, send, recv).await,
        }
    }

    /// Resets a stream that makes no sense, and closes the link of an unauthenticated peer that
    /// opened it.
    fn turn_away(&self, link: LinkId, send: &mut SendStream, recv: &mut RecvStream, why: &[u8]) {
        reset(send, recv, code::BAD);
        let links = self.links();
        if let Some(found) = links.links.get(&link)
            && !links.is_admitted(link)
        {
            found.conn.close(code::UNAUTHENTICATED, why);
        }
    }

    async fn take_job(
        self: Arc<Self>,
        link: LinkId,
        network: NetworkId,
        mut send: SendStream,
        mut recv: RecvStream,
    ) {
        let Some(member) = self.member(link, network) else {
            self.counts().jobs.add_one();
            return reset(&mut send, &mut recv, code::UNAUTHENTICATED);
        };
        let stream = member.stream;
        let mut reader = FrameReader::sharing(recv, member.large);
        // A job that waits for others to arrive still has its own time afterwards.
        let request = match reader.ready(HEAD_WAIT).await {
            Ok(()) => arrival::job(&mut reader, &mut send).await,
            Err(_) => None,
        };
        let Some(request) = request else {
            self.counts().unread_jobs.add_one();
            return reset(&mut send, reader.recv_mut(), code::BAD);
        };
        let Some(mut job) = request.into_job() else {
            return arrival::refuse_unknown(&mut send).await;
        };
        job.options.set_person(&member.person);
        let line = JobLine::of(&job);
        let inbox = Arc::new(ReplyInbox::new(job.id.attempt, member.last_replies));
        let at = Address::Stream(stream);
        let leaf = self.port.leaf(at, Arc::clone(&inbox) as Arc<dyn Leaf>);
        let mut tab = Metered {
            meter: Meter::new(stream, (network, member.peer), &member.person, &job),
            shared: &self,
            leaf: &leaf,
            inbox: &inbox,
        };
        // A job is refused before its files are read.
        let room = arrival::room(&job.options.media, [&member.media, &self.media]);
        if let Err(denial) = tab.admit(&job, room.is_some()).await {
            let refusal = tab.meter.refuse(*denial).into_iter();
            refusal.for_each(|reply| drop(inbox.put(reply)));
            drop(tab);
            let _ = inbox.write(&mut send, &line, |replies| replies).await;
            drop(leaf);
            return finish_out(&mut send).await;
        }
        let _awake = platform::sleep::stay_awake();
        let files = arrival::files(&mut job.options.media, &mut reader, &mut send);
        if files.await.is_none() {
            self.counts().unread_jobs.add_one();
            return reset(&mut send, reader.recv_mut(), code::BAD);
        }
        let input = peer_session::Input::Inbound { stream, link, job };
        leaf.tell(Message::Session(network, member.peer, input));
        let (mut recv, mut alive) = (reader.into_recv(), member.alive);
        let stopped = send.stopped();
        let end = tokio::select! {
            end = inbox.write(&mut send, &line, |replies| tab.follow(replies)) => end,
            () = inbox.lost.notified() => Err(code::LOST),
            () = inbox.report(stream, &leaf) => Err(code::LOST),
            () = cancelled(&mut recv) => Err(code::CANCELLED),
            _ = stopped => Err(code::CANCELLED),
            _ = alive.changed() => Err(code::LOST),
        };
        match end {
            Ok(()) => finish_out(&mut send).await,
            Err(code) => reset(&mut send, &mut recv, code),
        }
        drop(member.served);
    }

    /// The peer that opened the stream, if its session admitted that peer.
    fn member(&self, link: LinkId, network: NetworkId) -> Option<Member> {
        let mut links = self.links();
        let found = links.links.get(&link)?;
        let (large, served) = (Arc::clone(&found.large), Arc::clone(&found.served));
        let media = Arc::clone(&found.media);
        let session = links.session(link, network)?;
        let peer = session.end.peer;
        let (alive, last_replies) = (session.alive.subscribe(), session.last_replies.clone());
        links.admits(network, peer).then(|| Member {
            peer,
            person: (links.persons.get(&(network, peer)).cloned()).unwrap_or_default(),
            stream: StreamId(links.mint()),
            alive,
            last_replies,
            large,
            media,
            served,
        })
    }
}

/// An admitted peer that opened a stream.
struct Member {
    peer: NodeId,
    person: Name,
    stream: StreamId,
    alive: watch::Receiver<()>,
    last_replies: watch::Sender<()>,
    large: Arc<Semaphore>,
    media: Arc<Semaphore>,
    /// Held as long as its job is served.
    served: Arc<()>,
}

/// A job that is counted until it ends, in whichever way.
struct Metered<'a> {
    meter: Meter,
    shared: &'a Shared,
    leaf: &'a LeafPort,
    inbox: &'a ReplyInbox,
}

impl Metered<'_> {
    /// Asks the lender, if there is memory for the job's files.
    async fn admit(&self, job: &Job, has_room: bool) -> Verdict {
        // In both cases the member is told to try again in a second.
        let busy = || Err(Box::new(Denial::Unavailable));
        if !has_room {
            return busy();
        }
        if !self.shared.config.is_metered {
            return Ok(());
        }
        let mut verdicts = self.inbox.verdict.subscribe();
        self.tell(Some(self.meter.admit(job)));
        let verdict = timeout(DECIDE_WAIT, verdicts.wait_for(Option::is_some)).await;
        let verdict = verdict.ok().and_then(|found| found.ok()?.clone());
        verdict.unwrap_or_else(busy)
    }

    /// Counts the worker's replies. Returns those that are sent in their place.
    fn follow(&mut self, replies: Vec<JobReply>) -> Vec<JobReply> {
        let now = self.shared.port.now().wall;
        let is_held = self.shared.is_held.load(Ordering::Relaxed);
        // The rules may have changed while the job waited for its worker.
        let denial = self.inbox.verdict.borrow().clone().and_then(Result::err);
        let refusal = denial.and_then(|denial| self.meter.refuse(*denial));
        let is_over = replies.first().is_some_and(JobReply::is_last);
        if let Some(refusal) = refusal.filter(|_| !is_over) {
            return vec![refusal];
        }
        let mut sent = Vec::with_capacity(replies.len());
        for reply in replies {
            if let Some(refusal) = self.meter.refuse_if_held(&reply, is_held) {
                return vec![refusal];
            }
            let metered = self.meter.follow(now, &reply, is_held);
            self.tell(metered.report);
            sent.push(reply);
            sent.extend(metered.request_to_move);
        }
        sent
    }

    fn tell(&self, input: Option<lender::Input>) {
        if let Some(input) = input.filter(|_| self.shared.config.is_metered) {
            self.leaf.tell(Message::Lender(input));
        }
    }
}

impl Drop for Metered<'_> {
    fn drop(&mut self) {
        let last = self.meter.finish();
        self.tell(last);
    }
}

/// The inbox of the serving end of a stream.
#[derive(Debug)]
struct ReplyInbox {
    attempt: u32,
    /// Shows a session that closes whether a last reply is still being sent.
    last_replies: watch::Sender<()>,
    queue: Mutex<Queue>,
    more: Notify,
    /// Whether the worker is to send more.
    flow: watch::Sender<Flow>,
    /// The device that serves, once it is known.
    device: watch::Sender<Option<DeviceId>>,
    /// The lender's latest verdict.
    verdict: watch::Sender<Option<Verdict>>,
    /// Notified once the worker that served is gone.
    lost: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    replies: VecDeque<JobReply>,
    /// The bytes of the replies that wait or are being written.
    bytes: usize,
    /// Whether a denial has come that the writer has not seen.
    is_denied: bool,
    /// Set when the last reply is queued, and held from then on.
    last: Option<watch::Receiver<()>>,
}

/// Returns when the asking side resets its stream, or sends more than its request.
async fn cancelled(recv: &mut RecvStream) {
    // A finished half is not a cancel: the other half, or the link, shows a cancel.
    if let Ok(None) = recv.read_chunk(1).await {
        std::future::pending::<()>().await;
    }
}

impl ReplyInbox {
    fn new(attempt: u32, last_replies: watch::Sender<()>) -> Self {
        Self {
            attempt,
            last_replies,
            queue: Mutex::new(Queue::default()),
            more: Notify::new(),
            flow: watch::Sender::new(Flow::Ready),
            device: watch::Sender::new(None),
            verdict: watch::Sender::new(None),
            lost: Notify::new(),
        }
    }

    /// Writes replies up to the last one. `follow` may change each round.
    async fn write(
        &self,
        send: &mut SendStream,
        line: &JobLine,
        mut follow: impl FnMut(Vec<JobReply>) -> Vec<JobReply>,
    ) -> Result<(), VarInt> {
        loop {
            let (replies, bytes) = self.next().await;
            let replies = follow(replies);
            if replies.is_empty() {
                continue;
            }
            let last = replies.last().is_some_and(JobReply::is_last);
            let encoded = replies.into_iter().map(|reply| {
                line.replies(&reply);
                reply.encode().map(Bytes::from)
            });
            let mut frames: Vec<Bytes> = encoded.collect::<Result<_, _>>().map_err(|error| {
                tracing::error!(%error, "a worker's reply cannot be sent");
                code::LOST
            })?;
            write_out(send, &mut frames)
                .await
                .map_err(|why| match why {
                    Unwritten::Stalled => code::STALLED,
                    Unwritten::Stopped => code::CANCELLED,
                })?;
            self.written(bytes);
            if last {
                return Ok(());
            }
        }
    }

    async fn next(&self) -> (Vec<JobReply>, usize) {
        loop {
            let more = self.more.notified();
            {
                let mut queue = self.queue.locked();
                let (mut round, mut bytes) = (Vec::new(), 0);
                // The rounds are small, so that the worker soon learns that there is room.
                while bytes < ROUND_BYTES
                    && let Some(reply) = queue.replies.pop_front()
                {
                    bytes += reply.weight();
                    round.push(reply);
                }
                if std::mem::take(&mut queue.is_denied) || !round.is_empty() {
                    return (round, bytes);
                }
            }
            more.await;
        }
    }

    fn written(&self, bytes: usize) {
        let mut queue = self.queue.locked();
        queue.bytes = queue.bytes.saturating_sub(bytes);
        if queue.bytes <= LOW_WATER {
            self.turn(Flow::Ready);
        }
    }

    /// Tells the worker of every change of the flow, as long as the stream lasts. Returns if
    /// neither a worker nor a refusal came in time.
    async fn report(&self, stream: StreamId, leaf: &LeafPort) {
        let mut device = self.device.subscribe();
        let served = timeout(DECIDE_WAIT, device.wait_for(Option::is_some)).await;
        let Some(device) = served.ok().and_then(|found| *found.ok()?) else {
            if self.queue.locked().last.is_some() {
                std::future::pending::<()>().await;
            }
            return;
        };
        leaf.watch(Address::Worker(device));
        let mut flow = self.flow.subscribe();
        let mut told = Flow::Ready;
        loop {
            let turned = *flow.borrow_and_update();
            if std::mem::replace(&mut told, turned) != turned {
                let (sink, flow) = (Sink::Stream(stream), turned);
                leaf.tell(Message::Worker(device, Input::Sink { sink, flow }));
            }
            // The inbox lives as long as the stream.
            let _ = flow.changed().await;
        }
    }

    /// Queues a reply. A last one is always accepted.
    fn put(&self, reply: JobReply) -> Result<(), JobReply> {
        let mut queue = self.queue.locked();
        if queue.last.is_some() {
            return Ok(());
        }
        let weight = reply.weight();
        if !reply.is_last() && queue.bytes > 0 && queue.bytes + weight > QUEUE_BYTES_MAX {
            return Err(reply);
        }
        queue.last = reply.is_last().then(|| self.last_replies.subscribe());
        queue.bytes += weight;
        queue.replies.push_back(reply);
        if queue.bytes >= HIGH_WATER {
            self.turn(Flow::Full);
        }
        drop(queue);
        self.more.notify_one();
        Ok(())
    }

    fn turn(&self, to: Flow) {
        self.flow
            .send_if_modified(|flow| std::mem::replace(flow, to) != to);
    }

    fn refuse(&self, why: Refusal) {
        // A last reply is always accepted, and nothing is sent after one.
        let _ = self.put(JobReply::Refused(Refused {
            attempt: self.attempt,
            why,
        }));
    }

    /// A denial wakes the writer, so that a job leaves its worker's queue at once.
    fn on_verdict(&self, verdict: Verdict) {
        let is_denied = verdict.is_err();
        self.verdict.send_replace(Some(verdict));
        if is_denied {
            self.queue.locked().is_denied = true;
            self.more.notify_one();
        }
    }

    /// Handles the loss of the worker. Its last reply is still sent if it is queued.
    fn lose(&self) {
        if self.queue.locked().last.is_none() {
            self.lost.notify_one();
        }
    }

    /// Only a returned job or admission matters: a worker that misses a change of flow gets its
    /// replies back.
    fn returned(&self, message: &Message, why: ReturnReason) {
        if matches!(message, Message::Lender(lender::Input::Admit(_))) {
            (self.verdict).send_replace(Some(Err(Box::new(Denial::Unavailable))));
        }
        if !matches!(message, Message::Session(..)) {
            return;
        }
        self.refuse(match why.is_full() {
            true => Refusal::Busy {
                retry_after_ms: RETRY_AFTER_MS,
            },
            false => Refusal::NotAdmitted,
        });
    }
}

impl Leaf for ReplyInbox {
    fn offer(&self, mail: Mail) -> Result<(), Box<Message>> {
        match mail {
            Mail::Message(Message::Stream(stream, Command::Reply(reply))) => {
                let back = |reply| Box::new(Message::Stream(stream, Command::Reply(reply)));
                return self.put(reply).map_err(back);
            }
            Mail::Message(Message::Stream(_, command)) => match command {
                Command::Serve(device) => drop(self.device.send_replace(Some(device))),
                Command::Refuse(why) => self.refuse(why),
                Command::Verdict(verdict) => self.on_verdict(verdict),
                // Cancel and Read are meant for an asking end.
                Command::Cancel | Command::Read(_) | Command::Reply(_) => {}
            },
            Mail::Signal(Signal::Returned { message, why }) => self.returned(&message, why),
            // It watches only the worker.
            Mail::Signal(Signal::Down { .. }) => self.lose(),
            Mail::Signal(Signal::Started(_)) | Mail::Message(_) => {}
        }
        Ok(())
    }
}

/// A preface follows its stream's opening in the same datagram, unless it is lost once.
pub(crate) const PREFACE_WAIT: Duration = Duration::from_secs(5);
/// The head of a request follows the preface.
const HEAD_WAIT: Duration = Duration::from_secs(10);
/// The queued bytes at which the worker is told Full: some hundred steps of the fastest engine.
const HIGH_WATER: usize = 64 * 1024;
/// The queued bytes at which it is told Ready: enough to write until the worker reacts.
const LOW_WATER: usize = 16 * 1024;
/// The bytes that are encoded and written at once, unless one reply is larger.
const ROUND_BYTES: usize = 16 * 1024;
/// A reply that would exceed this limit is returned. Above the mark at which Full is told, there is
/// room for seven batches of the most tokens, at nine bytes each. A larger batch is accepted by an
/// empty queue. All job streams of one peer together may hold 128 MiB of unread replies.
const QUEUE_BYTES_MAX: usize = 128 * 1024;
/// A session decides in one step; this time is for one that restarts.
const DECIDE_WAIT: Duration = Duration::from_secs(5);
/// A session that is full of jobs has room again when one of them ends.
const RETRY_AFTER_MS: u32 = 1_000;
