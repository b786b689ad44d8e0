//! Job streams. Each end is a leaf actor.

use super::flow::{Outbox, WINDOW_UPDATE_BYTES};
use super::{DriverCtx, Transport, decode};
use crate::event::{Driven, Time};
use crate::network::Body;
use kernel::{Exit, ReturnReason, Signal};
use lending::{Denial, Meter};
use messages::lender::{self, Verdict};
use messages::peer_session::Input as Session;
use messages::ports::stream::Command;
use messages::request_proxy::{Flow, Input as Proxy};
use messages::wire::{Frame, HEADER_BYTES, Header, JobReply, JobRequest, Refused};
use messages::{
    Address, Job, LinkId, Message, Micros, NetworkId, NodeId, Refusal, RequestId, StreamId,
};

/// Replies delivered per batch, small enough to fit the request's mailbox.
const READ_AT_ONCE: usize = 64;
/// The delay between batches, equal to the real reader's wait for mailbox space.
const READ_PAUSE: Micros = Micros::from_millis(5);

/// The interval between upload progress reports to the requester, as in the real driver.
const ARRIVING_EVERY: Micros = Micros::from_millis(300);

/// If a job is neither assigned nor rejected within this time, its session is presumed dead, as in
/// the real driver.
const DECIDE_WAIT: Micros = Micros::from_secs(5);

/// The retry hint when a session has too many jobs. One usually finishes within a second.
const RETRY_AFTER_MS: u32 = 1_000;

/// One end of a job stream.
#[derive(Debug)]
pub(super) struct Stream {
    pub(super) connection: u64,
    /// The requester's stream id, which identifies the stream on the connection.
    pub(super) number: StreamId,
    attempt: u32,
    pub(super) end: End,
    /// The job's usage meter. Serving end only.
    meter: Option<Meter>,
    /// The message for the session, held until the lender admits the job.
    inbound: Option<Box<Message>>,
}

#[derive(Debug)]
pub(super) enum End {
    Asking(Inbox),
    Serving(Outbox),
}

/// A job stream's incoming replies.
#[derive(Debug)]
pub(super) struct Inbox {
    request: RequestId,
    paused: bool,
    /// Unread replies and their sizes, bounded by the stream's window.
    pub(super) held: Vec<(JobReply, usize)>,
    /// Bytes read since the last window update.
    read: usize,
    /// Whether the provider has closed the stream.
    ended: bool,
}

impl Transport {
    pub(super) fn open(
        &mut self,
        link: LinkId,
        (network, peer): (NetworkId, NodeId),
        request: RequestId,
        job: &Job,
        ctx: &mut DriverCtx<'_>,
    ) {
        let attempt = job.id.attempt;
        let bytes = JobRequest::from(Box::new(job.clone())).encode();
        let (Some(entry), Ok(mut bytes)) = (self.links.get(&link), bytes) else {
            let input = Session::OpenFailed {
                request,
                attempt,
                is_full: false,
            };
            return ctx.tell(Message::Session(network, peer, input));
        };
        bytes.extend(job.options.media.contents().flatten());
        let (connection, to) = (entry.connection, entry.peer_index);
        let end = End::Asking(Inbox {
            request,
            paused: false,
            held: Vec::new(),
            read: 0,
            ended: false,
        });
        let stream = self.begin_stream(connection, None, attempt, end, ctx);
        ctx.out
            .watch(Address::Stream(stream), Address::Proxy(request));
        let opened = Session::Opened {
            stream,
            request,
            attempt,
        };
        ctx.tell(Message::Session(network, peer, opened));
        let until = ctx
            .network
            .carried_at(ctx.now, connection, self.index, bytes.len());
        self.job_is_sent(stream, until, ctx);
        let body = Body::JobOpen {
            network,
            stream,
            bytes,
        };
        self.packet_to(to, connection, body, ctx);
    }

    /// Schedules the next progress report for a job that is still uploading.
    fn job_is_sent(&self, stream: StreamId, until: Time, ctx: &mut DriverCtx<'_>) {
        if until > ctx.now + ARRIVING_EVERY.0 {
            let again = Driven::Sending(stream, until);
            ctx.later(ARRIVING_EVERY, again);
        }
    }

    /// Reports upload progress, unless a fault blocks the path.
    pub(crate) fn job_arrives(&mut self, stream: StreamId, until: Time, ctx: &mut DriverCtx<'_>) {
        let Some(entry) = self.streams.get(&stream) else {
            return;
        };
        if let End::Asking(inbox) = &entry.end
            && let Some((_, link)) = self.link_on(entry.connection)
            && ctx.network.is_open(ctx.now, self.index, link.peer_index)
        {
            let attempt = entry.attempt;
            let sending = Message::Proxy(inbox.request, Proxy::Sending { attempt });
            ctx.out.tell(Address::Stream(stream), sending);
            self.job_is_sent(stream, until, ctx);
        }
    }

    pub(super) fn job_open(
        &mut self,
        connection: u64,
        network: NetworkId,
        number: StreamId,
        bytes: &[u8],
        ctx: &mut DriverCtx<'_>,
    ) {
        let Some((link, entry)) = self.link_on(connection) else {
            return;
        };
        let peer = entry.peer;
        let Some(mut job) = job_of(bytes) else {
            return;
        };
        let end = End::Serving(Outbox::default());
        let stream = self.begin_stream(connection, Some(number), job.id.attempt, end, ctx);
        let person = self.persons.get(&(network, peer)).cloned();
        let person = person.unwrap_or_default();
        job.options.set_person(&person);
        let meter = Meter::new(stream, (network, peer), &person, &job);
        tell_lender(stream, Some(meter.admit(&job)), ctx);
        if let Some(entry) = self.streams.get_mut(&stream) {
            let input = Session::Inbound { stream, link, job };
            entry.inbound = Some(Box::new(Message::Session(network, peer, input)));
            entry.meter = Some(meter);
        }
        ctx.later(DECIDE_WAIT, Driven::Decided(stream));
    }

    /// Forwards an admitted job to its session, or rejects a denied job that has not started.
    fn on_verdict(&mut self, stream: StreamId, verdict: Verdict, ctx: &mut DriverCtx<'_>) {
        let Some(entry) = self.streams.get_mut(&stream) else {
            return;
        };
        match (verdict, entry.inbound.take(), &entry.meter) {
            (Ok(()), Some(inbound), _) => ctx.tell(*inbound),
            (Err(denial), _, Some(meter)) => {
                if let Some(reply) = meter.refuse(*denial) {
                    self.metered_reply(stream, &reply, ctx);
                }
            }
            (Ok(()), None, _) | (Err(_), _, None) => {}
        }
    }

    /// Meters and sends a reply. If lending is on hold, also asks the requester to move the job.
    fn metered_reply(&mut self, stream: StreamId, reply: &JobReply, ctx: &mut DriverCtx<'_>) {
        let entry = self.streams.get_mut(&stream);
        let meter = entry.and_then(|entry| entry.meter.as_mut());
        let refusal = (meter.as_ref()).and_then(|meter| meter.refuse_if_held(reply, self.is_held));
        if let Some(refusal) = refusal {
            return self.metered_reply(stream, &refusal, ctx);
        }
        let metered = meter.map(|meter| meter.follow(wall(ctx), reply, self.is_held));
        let metered = metered.unwrap_or_default();
        tell_lender(stream, metered.report, ctx);
        self.reply(stream, reply, ctx);
        if let Some(request) = metered.request_to_move {
            self.reply(stream, &request, ctx);
        }
    }

    /// Ends a stream whose job was neither accepted nor rejected in time.
    pub(crate) fn decided_late(&mut self, stream: StreamId, ctx: &mut DriverCtx<'_>) {
        let undecided = |outbox: &mut Outbox| outbox.device.is_none() && !outbox.last;
        if self.outbox(stream).is_some_and(undecided) {
            kernel::sometimes!(true, "transport: nobody decides about a job");
            self.end_stream(stream, ctx);
        }
    }

    /// Rejects a job that could not be delivered to its session.
    pub(super) fn not_decided(
        &mut self,
        stream: StreamId,
        why: ReturnReason,
        ctx: &mut DriverCtx<'_>,
    ) {
        let why = match why {
            ReturnReason::Busy | ReturnReason::ParkFull => {
                kernel::sometimes!(true, "transport: a session has no room for a job");
                Refusal::Busy {
                    retry_after_ms: RETRY_AFTER_MS,
                }
            }
            ReturnReason::NoActor | ReturnReason::StartFailed => {
                kernel::sometimes!(true, "transport: a job finds no session");
                Refusal::NotAdmitted
            }
        };
        self.stream_command(stream, Command::Refuse(why), ctx);
    }

    pub(crate) fn stream_command(
        &mut self,
        stream: StreamId,
        command: Command,
        ctx: &mut DriverCtx<'_>,
    ) {
        let Some(entry) = self.streams.get_mut(&stream) else {
            return;
        };
        let attempt = entry.attempt;
        match command {
            Command::Serve(device) => {
                if let End::Serving(outbox) = &mut entry.end {
                    outbox.device = Some(device);
                }
                ctx.out
                    .watch(Address::Stream(stream), Address::Worker(device));
            }
            Command::Reply(reply) => self.metered_reply(stream, &reply, ctx),
            Command::Verdict(verdict) => self.on_verdict(stream, verdict, ctx),
            Command::Refuse(why) => {
                let refused = JobReply::Refused(Refused { attempt, why });
                self.metered_reply(stream, &refused, ctx);
            }
            Command::Cancel => self.end_stream(stream, ctx),
            Command::Read(flow) => {
                if let End::Asking(inbox) = &mut entry.end {
                    inbox.paused = flow == Flow::Full;
                }
                self.deliver(stream, ctx);
            }
        }
    }

    /// Handles the exit of a stream's owner, or a returned message.
    pub(crate) fn stream_signal(
        &mut self,
        stream: StreamId,
        signal: &Signal,
        ctx: &mut DriverCtx<'_>,
    ) {
        match signal {
            // The stream will close once its final reply is sent.
            Signal::Down { .. } if self.outbox(stream).is_some_and(|outbox| outbox.last) => {
                kernel::sometimes!(true, "transport: a worker dies behind its last reply");
            }
            Signal::Down { .. } => self.end_stream(stream, ctx),
            Signal::Returned { message, .. }
                if matches!(**message, Message::Lender(lender::Input::Admit(_))) =>
            {
                self.on_verdict(stream, Err(Box::new(Denial::Unavailable)), ctx);
            }
            Signal::Started(_) | Signal::Returned { .. } => {}
        }
    }

    pub(super) fn job_reply(&mut self, number: StreamId, bytes: &[u8], ctx: &mut DriverCtx<'_>) {
        let Some(stream) = self.streams.get_mut(&number) else {
            return;
        };
        let End::Asking(inbox) = &mut stream.end else {
            return;
        };
        match decode::<JobReply>(bytes) {
            Ok(Some(reply)) if reply.attempt() == stream.attempt => {
                inbox.held.push((reply, bytes.len()));
                self.deliver(number, ctx);
            }
            // Skip unknown frame kinds.
            Ok(None) => {}
            // A malformed frame or a reply to another attempt is a protocol violation.
            Ok(Some(_)) | Err(_) => {
                kernel::sometimes!(true, "transport: a reply is none");
                self.end_stream(number, ctx);
            }
        }
    }

    /// Handles the provider closing the stream. The request is always notified, and ignores this if
    /// the attempt has already finished.
    pub(super) fn job_end(&mut self, number: StreamId, ctx: &mut DriverCtx<'_>) {
        if let Some(inbox) = self.inbox(number)
            && !inbox.held.is_empty()
        {
            // Deliver the buffered replies before closing.
            kernel::sometimes!(true, "transport: a stream ends before it is read");
            inbox.ended = true;
            return;
        }
        self.forget_stream(number, ctx);
    }

    pub(super) fn job_cancel(
        &mut self,
        connection: u64,
        number: StreamId,
        ctx: &mut DriverCtx<'_>,
    ) {
        if let Some(stream) = self.served(connection, number) {
            self.forget_stream(stream, ctx);
        }
    }

    /// Maps the requester's stream id to the local id of the serving end.
    pub(super) fn served(&self, connection: u64, number: StreamId) -> Option<StreamId> {
        let found = self.streams.iter().find(|(_, stream)| {
            stream.connection == connection
                && stream.number == number
                && matches!(stream.end, End::Serving(_))
        });
        found.map(|(id, _)| *id)
    }

    /// Closes a stream from this end.
    pub(super) fn end_stream(&mut self, stream: StreamId, ctx: &mut DriverCtx<'_>) {
        let Some(entry) = self.streams.get(&stream) else {
            return;
        };
        let number = entry.number;
        let body = match entry.end {
            End::Asking(_) => Body::JobCancel { stream: number },
            End::Serving(_) => Body::JobEnd { stream: number },
        };
        self.packet(entry.connection, body, ctx);
        self.forget_stream(stream, ctx);
    }

    /// Delivers a batch of buffered replies unless the request is paused. Then schedules the next
    /// batch, or closes the stream if it is drained and the provider has finished.
    pub(crate) fn deliver(&mut self, stream: StreamId, ctx: &mut DriverCtx<'_>) {
        let Some(inbox) = self.inbox(stream) else {
            return;
        };
        if inbox.paused {
            kernel::sometimes!(true, "transport: a reply waits for its reader");
            return;
        }
        let most = inbox.held.len().min(READ_AT_ONCE);
        for (reply, bytes) in inbox.held.drain(..most) {
            inbox.read += bytes;
            let reply = Message::Proxy(inbox.request, Proxy::Reply(reply));
            ctx.out.tell(Address::Stream(stream), reply);
        }
        let (left, ended) = (inbox.held.len(), inbox.ended);
        if inbox.read >= WINDOW_UPDATE_BYTES {
            let bytes = std::mem::take(&mut inbox.read);
            let connection = self.streams[&stream].connection;
            self.packet(connection, Body::JobRead { stream, bytes }, ctx);
        }
        if left > 0 {
            kernel::sometimes!(true, "transport: a backlog is read in parts");
            ctx.later(READ_PAUSE, Driven::Read(stream));
        } else if ended {
            self.forget_stream(stream, ctx);
        }
    }

    fn inbox(&mut self, stream: StreamId) -> Option<&mut Inbox> {
        match &mut self.streams.get_mut(&stream)?.end {
            End::Asking(inbox) => Some(inbox),
            End::Serving(_) => None,
        }
    }

    pub(super) fn forget_stream(&mut self, stream: StreamId, ctx: &mut DriverCtx<'_>) {
        let Some(entry) = self.streams.remove(&stream) else {
            return;
        };
        tell_lender(stream, entry.meter.and_then(|mut it| it.finish()), ctx);
        let at = Address::Stream(stream);
        if let End::Asking(inbox) = entry.end {
            let attempt = entry.attempt;
            let replies = inbox.held.into_iter();
            let replies = replies.map(|(reply, _)| Proxy::Reply(reply));
            for input in replies.chain([Proxy::StreamEnded { attempt }]) {
                ctx.out.tell(at, Message::Proxy(inbox.request, input));
            }
        }
        ctx.out.leaves_down.push((at, Exit::Normal));
    }

    pub(super) fn packet(&self, connection: u64, body: Body, ctx: &mut DriverCtx<'_>) {
        if let Some((_, link)) = self.link_on(connection) {
            self.packet_to(link.peer_index, connection, body, ctx);
        }
    }

    /// Creates one end of a stream. The requester passes no `number`, and its own id is used.
    fn begin_stream(
        &mut self,
        connection: u64,
        number: Option<StreamId>,
        attempt: u32,
        end: End,
        ctx: &mut DriverCtx<'_>,
    ) -> StreamId {
        self.streams_minted += 1;
        // Include the node index so that the two ends never generate the same id.
        let id = StreamId(self.streams_minted * 65_536 + self.index as u64);
        let stream = Stream {
            connection,
            number: number.unwrap_or(id),
            attempt,
            end,
            meter: None,
            inbound: None,
        };
        self.streams.insert(id, stream);
        ctx.out.leaves_up.push(Address::Stream(id));
        id
    }
}

fn tell_lender(stream: StreamId, input: Option<lender::Input>, ctx: &mut DriverCtx<'_>) {
    if let Some(input) = input {
        (ctx.out).tell(Address::Stream(stream), Message::Lender(input));
    }
}

/// The world's wall time.
const fn wall(ctx: &DriverCtx<'_>) -> messages::Wall {
    messages::Wall(crate::clock::EPOCH_US + ctx.now)
}

/// Decodes a job from its request frame and the attachments that follow.
fn job_of(bytes: &[u8]) -> Option<Box<Job>> {
    let header = Header::parse(*bytes.first_chunk()?, JobRequest::BYTES_MAX).ok()?;
    let (frame, files) = bytes.split_at_checked(HEADER_BYTES + header.body)?;
    let mut job = decode::<JobRequest>(frame).ok()??.into_job()?;
    job.options.media.fill(files.to_vec().into()).ok()?;
    Some(job)
}
