//! The asking side of job streams.

use crate::control::{Unopened, open_now, reset};
use crate::frames::{FrameReader, Unwritten, write_out};
use crate::line::JobLine;
use crate::links::DRAIN_WAIT;
use crate::shared::{Shared, code};
use bytes::Bytes;
use host::{Leaf, LeafPort, Locked};
use iroh::endpoint::{SendStream, VarInt};
use kernel::{Mail, ReturnReason, Signal};
use messages::ports::stream;
use messages::request_proxy::{self, Flow};
use messages::wire::{ARRIVING, Frame, JobReply, JobRequest, Purpose};
use messages::{
    Address, Job, LinkId, Message, NetworkId, NodeId, RequestId, StreamId, peer_session,
};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

/// The inbox of the asking end of a stream.
#[derive(Debug)]
struct AskInbox {
    cancelled: Notify,
    flow: watch::Sender<Flow>,
    /// The reply that was returned, and why.
    returned: Mutex<Option<(Message, ReturnReason)>>,
}

impl Shared {
    /// Opens a job stream, or reports at once that there is none.
    pub(crate) fn open(
        self: &Arc<Self>,
        link: LinkId,
        network: NetworkId,
        peer: NodeId,
        request: RequestId,
        job: Box<Job>,
    ) {
        let attempt = job.id.attempt;
        let opened = self.open_stream(link, network, peer, request, job);
        let answer = match &opened {
            Ok((ask, _)) => peer_session::Input::Opened {
                stream: ask.id,
                request,
                attempt,
            },
            Err(why) => peer_session::Input::OpenFailed {
                request,
                attempt,
                is_full: *why == Unopened::Full,
            },
        };
        self.tell_session(network, peer, answer);
        if let Ok((ask, stream)) = opened {
            self.spawn(ask.run(stream));
        }
    }

    fn open_stream(
        &self,
        link: LinkId,
        network: NetworkId,
        peer: NodeId,
        request: RequestId,
        job: Box<Job>,
    ) -> Result<(Ask, JobStream), Unopened> {
        let (attempt, line) = (job.id.attempt, JobLine::of(&job));
        let files: Vec<Bytes> = job.options.media.contents().cloned().collect();
        let frame = JobRequest::from(job).encode();
        let frame = frame.map_err(|_| Unopened::Gone)?;
        let mut links = self.links();
        let found = links.links.get(&link).ok_or(Unopened::Gone)?;
        let large = Arc::clone(&found.large);
        let session = links.session(link, network).ok_or(Unopened::Gone)?;
        if session.end.peer != peer {
            return Err(Unopened::Gone);
        }
        let preface = session.preface(Purpose::Job);
        let alive = session.alive.subscribe();
        let (send, recv) = open_now(&session.conn)?;
        let id = StreamId(links.mint());
        drop(links);
        let inbox = Arc::new(AskInbox {
            cancelled: Notify::new(),
            flow: watch::Sender::new(Flow::Ready),
            returned: Mutex::new(None),
        });
        let leaf = self
            .port
            .leaf(Address::Stream(id), Arc::clone(&inbox) as Arc<dyn Leaf>);
        leaf.watch(Address::Proxy(request));
        let bytes = [vec![preface, Bytes::from(frame)], files].concat();
        let ask = Ask {
            id,
            request,
            attempt,
            provider: peer,
            line,
            arriving: bytes.iter().map(Bytes::len).sum::<usize>() / 1024,
            alive,
            inbox,
            leaf,
        };
        let stream = JobStream {
            bytes,
            send,
            reader: FrameReader::sharing(recv, large),
        };
        Ok((ask, stream))
    }
}

/// The asking end of one stream, which gives replies to the request that waits for them.
struct Ask {
    id: StreamId,
    request: RequestId,
    attempt: u32,
    provider: NodeId,
    line: JobLine,
    /// How many more times the provider may report that the job is arriving: once for each KiB.
    arriving: usize,
    alive: watch::Receiver<()>,
    inbox: Arc<AskInbox>,
    leaf: LeafPort,
}

struct JobStream {
    /// The preface, the request and its files.
    bytes: Vec<Bytes>,
    send: SendStream,
    reader: FrameReader<JobReply>,
}

impl Ask {
    async fn run(mut self, mut stream: JobStream) {
        let (inbox, mut alive) = (Arc::clone(&self.inbox), self.alive.clone());
        let end = tokio::select! {
            biased;
            () = inbox.cancelled.notified() => Err(code::CANCELLED),
            () = over(&mut alive) => Err(code::LOST),
            end = self.exchange(&mut stream) => end,
        };
        let (send, recv) = (&mut stream.send, stream.reader.recv_mut());
        let Err(why) = end else {
            return drop(send.finish());
        };
        reset(send, recv, why);
        if why == code::LOST {
            let attempt = self.attempt;
            let input = request_proxy::Input::StreamEnded { attempt };
            self.leaf.tell(Message::Proxy(self.request, input));
        }
    }

    /// Writes the request, then reads replies up to the last one. An error is the code with which
    /// the stream ends: the job was cancelled, or its last reply will not arrive.
    async fn exchange(&mut self, stream: &mut JobStream) -> Result<(), VarInt> {
        if !self.send_job(stream).await? {
            return Ok(());
        }
        stream.bytes = Vec::new();
        let mut flow = self.inbox.flow.subscribe();
        let mut accepted = false;
        loop {
            // Unread replies fill the stream's window, and then the serving side's queue.
            let is_full = *flow.borrow_and_update() == Flow::Full;
            let reply = tokio::select! {
                // The inbox lives as long as the stream.
                _ = flow.changed() => continue,
                // No deadline: the request has its own, and cancels.
                reply = stream.reader.next(), if !is_full => reply,
            };
            let reply = match reply {
                Ok(JobReply::Beacon(ARRIVING)) => {
                    self.is_arriving()?;
                    continue;
                }
                Ok(reply) => reply.of_attempt(self.attempt).ok_or(code::LOST)?,
                Err(_) => return Err(code::LOST),
            };
            // It is logged once, even if a provider accepts several times.
            if matches!(reply, JobReply::Accepted(_)) && !accepted {
                accepted = true;
                self.line.is_served_by(self.provider);
            }
            let last = reply.is_last();
            self.deliver(reply).await?;
            if last {
                return Ok(());
            }
        }
    }

    /// Writes the request. Meanwhile its provider may report that the request is arriving, or
    /// refuse it before its files have. Returns whether the job goes on.
    async fn send_job(&mut self, stream: &mut JobStream) -> Result<bool, VarInt> {
        let mut written = pin!(write_out(&mut stream.send, &mut stream.bytes));
        loop {
            let reply = tokio::select! {
                biased;
                written = &mut written => match written {
                    // The stream has a refusal, or is reset.
                    Ok(()) | Err(Unwritten::Stopped) => return Ok(true),
                    Err(Unwritten::Stalled) => return Err(code::LOST),
                },
                reply = stream.reader.next() => reply,
            };
            match reply {
                Ok(JobReply::Beacon(ARRIVING)) => self.is_arriving()?,
                Ok(reply @ JobReply::Refused(_)) => {
                    let reply = reply.of_attempt(self.attempt).ok_or(code::LOST)?;
                    return self.deliver(reply).await.map(|()| false);
                }
                Ok(_) | Err(_) => return Err(code::LOST),
            }
        }
    }

    /// Tells the proxy that the provider has received more of the request.
    fn is_arriving(&mut self) -> Result<(), VarInt> {
        // Without this limit a provider could go on for ever, and keep the request from all others.
        self.arriving = self.arriving.checked_sub(1).ok_or(code::LOST)?;
        let attempt = self.attempt;
        let input = request_proxy::Input::Sending { attempt };
        self.leaf.tell(Message::Proxy(self.request, input));
        Ok(())
    }

    /// Delivers a reply. If the request has no room, this tries again for a while, because a lost
    /// reply would leave a gap.
    async fn deliver(&self, reply: JobReply) -> Result<(), VarInt> {
        let mut message = Message::Proxy(self.request, request_proxy::Input::Reply(reply));
        for _ in 0..DELIVER_TRIES {
            self.leaf.tell(message);
            let returned = self.inbox.returned.locked().take();
            match returned {
                None => return Ok(()),
                Some((_, ReturnReason::NoActor | ReturnReason::StartFailed)) => {
                    return Err(code::CANCELLED);
                }
                Some((back, ReturnReason::Busy | ReturnReason::ParkFull)) => message = back,
            }
            sleep(DELIVER_PAUSE).await;
        }
        Err(code::LOST)
    }
}

/// Returns when the session's end of the link is over and there was time to read what came before.
async fn over(alive: &mut watch::Receiver<()>) {
    let _ = alive.changed().await;
    sleep(DRAIN_WAIT).await;
}

impl Leaf for AskInbox {
    fn offer(&self, mail: Mail) -> Result<(), Box<Message>> {
        match mail {
            Mail::Message(Message::Stream(_, command)) => match command {
                stream::Command::Cancel => self.cancelled.notify_one(),
                stream::Command::Read(flow) => drop(self.flow.send_replace(flow)),
                // Meant for a serving end.
                stream::Command::Serve(_)
                | stream::Command::Reply(_)
                | stream::Command::Refuse(_)
                | stream::Command::Verdict(_) => {}
            },
            Mail::Signal(Signal::Returned { message, why }) => {
                let mut returned = self.returned.locked();
                *returned = Some((*message, why));
            }
            // It watches only the request.
            Mail::Signal(Signal::Down { .. }) => self.cancelled.notify_one(),
            Mail::Signal(Signal::Started(_)) | Mail::Message(_) => {}
        }
        Ok(())
    }
}

/// Together 10 s: a request that takes nothing for so long is stuck.
const DELIVER_TRIES: u32 = 2_000;
const DELIVER_PAUSE: Duration = Duration::from_millis(5);
