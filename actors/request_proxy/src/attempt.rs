//! One attempt at one provider, with its inter-token latency and its deadlines.

use crate::prefill::Reading;
use crate::search::SEARCH_MAX;
use kernel::{Deadline, Outbox};
use messages::inference_worker::{self, Sink};
use messages::ports::stream;
use messages::request_proxy::Flow;
use messages::router::{self, Choice, Outcome, Via};
use messages::{
    Address, Compute, DeviceId, Job, Message, Micros, ModelAdvert, Mono, RequestId, StreamId,
    peer_session,
};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Attempt {
    pub(crate) number: u32,
    pub(crate) via: Via,
    pub(crate) advert: ModelAdvert,
    /// The names of the parameters that an upstream server may not apply.
    pub(crate) ignored: String,
    request: RequestId,
    /// When the job was sent.
    pub(crate) begun: Mono,
    /// The token stream from a remote provider, once open.
    pub(crate) stream: Option<StreamId>,
    reply: Reply,
    /// The highest engine step count reported so far.
    steps: Option<u64>,
    /// The time of the last token or engine progress; initially, when the job was sent.
    pub(crate) progress: Mono,
    /// When the provider becomes suspect unless it shows progress.
    due: Mono,
    /// When the provider becomes suspect for lack of a token, even if its engine is progressing.
    dry: Mono,
    /// How long the provider may take to accept the job while its engine is progressing.
    accept_wait: Micros,
    /// Caps the wait for a long prompt, leaving time to try another provider.
    wait_max: Micros,
    /// Whether the provider has sent `Waits`: the job is queued, or is asked to vacate its slot.
    pub(crate) has_no_slot: bool,
    /// Set when the stream goes down. Its messages in flight may still arrive until this time.
    pub(crate) closing: Option<Mono>,
    pace: Pace,
    /// A timeout multiplier that doubles with each suspected provider, so that the request does not
    /// use up its attempts alternating between two slow providers.
    slack: u64,
    has_media: bool,
    /// Prefill progress, from `Accepted` until the first token.
    pub(crate) reading: Option<Reading>,
    /// The number of tokens prefilled. Set at the first token.
    context: u32,
    /// The device that holds the conversation's KV cache, once the provider has announced it.
    pub(crate) keeps: Option<DeviceId>,
    /// Set once the provider has announced that helpers could share its prefill.
    pub(crate) shares: Option<messages::wire::Shares>,
}

/// The provider's response so far.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Reply {
    /// No reply yet. The job counts as uploading until this time: a long prompt can saturate a slow
    /// path for minutes.
    None(Option<Mono>),
    /// The provider has replied but not accepted the job yet.
    Replied,
    /// The provider has accepted the job, with this compute digest.
    Accepted(Compute),
}

impl Attempt {
    /// Sends the job to the provider.
    pub(crate) fn begin(
        now: Mono,
        choice: Choice,
        job: Box<Job>,
        (suspicions, patience): (u32, Micros),
        out: &mut Outbox,
    ) -> Self {
        let (via, advert) = (choice.via, choice.advert);
        let ignored = match advert.compute.resumable {
            true => String::new(),
            false => job.options.control_names().join(", "),
        };
        let (request, number) = (job.id.request, job.id.attempt);
        let has_media = job.options.media.kind().is_some();
        let bytes = job.prompt.len() + job.options.media.length();
        let tokens = job.prompt.estimated_tokens();
        let is_long = bytes > LONG_BYTES && matches!(via, Via::Peer(..));
        let first_wait = if is_long { LONG_WAIT } else { REPLY_WAIT };
        match via {
            Via::Local(_, device) => {
                out.watch(Address::Worker(device));
                let input = inference_worker::Input::Job {
                    limited: false,
                    network: None,
                    sink: Sink::Proxy(request),
                    job,
                };
                out.tell(Message::Worker(device, input));
            }
            Via::Peer(network, peer) => {
                let input = peer_session::Input::Open { request, job };
                out.tell(Message::Session(network, peer, input));
            }
        }
        let doublings = suspicions.min(DOUBLINGS_MAX);
        kernel::sometimes!(
            doublings < suspicions,
            "request: a provider gets the most time"
        );
        let slack = 1 << doublings;
        let wait_max = Micros(patience.0 / 2);
        // A node that proxies an upstream server accepts a job only after prefill.
        let unread = if advert.compute.resumable { 0 } else { tokens };
        let accept_wait = QUEUE_WAIT
            .times(slack)
            .max(messages::Pace::slowest(0..unread).min(wait_max));
        Self {
            number,
            via,
            advert,
            ignored,
            request,
            begun: now,
            stream: None,
            reply: Reply::None(is_long.then(|| now + first_wait)),
            steps: None,
            progress: now,
            due: now + first_wait,
            dry: now + accept_wait,
            accept_wait,
            wait_max,
            has_no_slot: false,
            closing: None,
            pace: Pace::default(),
            slack,
            has_media,
            reading: None,
            context: 0,
            keeps: None,
            shares: None,
        }
    }

    /// How long the job may go without a token or a progress report while the engine is
    /// progressing. Upstream servers never report progress.
    fn token_wait(&self) -> Micros {
        let wait = if self.has_media {
            MEDIA_WAIT
        } else {
            TOKEN_WAIT
        };
        let for_length = match &self.reading {
            Some(reading) => messages::Pace::slowest(reading.unread()),
            None => REREAD_WAIT.times(self.context.into()),
        };
        wait.times(self.slack).max(for_length.min(self.wait_max))
    }

    /// Records the open stream and starts the reply timeout. Returns false if nothing changed,
    /// since replies may overtake the session's message.
    pub(crate) fn open(&mut self, now: Mono, stream: StreamId, out: &mut Outbox) -> bool {
        if self.stream.is_some() || matches!(self.via, Via::Local(..)) {
            return false;
        }
        out.watch(Address::Stream(stream));
        self.stream = Some(stream);
        self.progress = now;
        self.due = self.due.max(now + REPLY_WAIT);
        true
    }

    /// Extends the deadlines after more of the job has been uploaded.
    pub(crate) fn sends(&mut self, now: Mono) {
        if let Reply::None(sending) = &mut self.reply {
            *sending = Some(now + SENDING_WAIT);
            self.progress = now;
            self.due = now + SENDING_WAIT;
            self.dry = now + self.accept_wait;
        }
    }

    /// Whether the job is still uploading, which delays pings.
    pub(crate) fn is_sending(&self, now: Mono) -> bool {
        matches!(self.reply, Reply::None(Some(until)) if now < until)
    }

    /// Whether the provider has reported the job as queued.
    pub(crate) const fn waits(&self) -> bool {
        self.has_no_slot && !matches!(self.reply, Reply::Accepted(_))
    }

    /// Whether the provider is running the job but wants another provider to take over.
    pub(crate) const fn is_asked_to_move(&self) -> bool {
        self.has_no_slot && matches!(self.reply, Reply::Accepted(_))
    }

    /// Records that the provider accepted the job. This does not count as progress.
    pub(crate) fn accept(&mut self, now: Mono, compute: Compute, tokens: u32) {
        self.reading = Some(Reading::new(now, tokens));
        self.reply = Reply::Accepted(compute);
        self.has_no_slot = false;
        self.put_off(now);
        self.dry = now + self.token_wait();
    }

    /// Records a prefill report. Returns whether it shows progress.
    pub(crate) fn reads(&mut self, now: Mono, tokens: u32) -> bool {
        let has_risen = (self.reading.as_mut()).is_some_and(|it| it.report(now, tokens));
        if has_risen {
            self.progress = now;
            self.put_off(now);
            self.dry = now + self.token_wait();
        }
        has_risen
    }

    /// Extends the wait for a queued job that may have `tokens` cached. The router offers any free
    /// slot elsewhere; switching to another queue is not worth a new prefill.
    pub(crate) fn stay_queued(&mut self, tokens: u32) {
        self.dry = self.dry.max(self.begun + REREAD_WAIT.times(tokens.into()));
    }

    /// Records a beacon. Returns true if it clears a suspicion: the engine has progressed since the
    /// last beacon, and no token is overdue.
    pub(crate) fn beacon(&mut self, now: Mono, steps: u64) -> bool {
        self.mark_replied();
        let moved = self.steps.is_none_or(|known| steps > known);
        if moved {
            // The first beacon is only a baseline and does not show progress.
            if self.steps.replace(steps).is_some() {
                self.progress = now;
            }
            // Engine progress extends the deadline even without a token for this job.
            self.put_off(now);
        }
        moved && now < self.dry
    }

    pub(crate) fn tokens(&mut self, now: Mono) {
        self.mark_replied();
        if let Some(reading) = self.reading.take() {
            self.context = reading.unread().end;
        }
        self.pace.arrive(now);
        self.progress = now;
        self.due = now + self.gap_max();
        self.dry = now + self.token_wait();
    }

    pub(crate) const fn mark_replied(&mut self) {
        if let Reply::None(_) = self.reply {
            self.reply = Reply::Replied;
        }
    }

    /// Restarts the deadlines when the client resumes reading.
    pub(crate) fn resume(&mut self, now: Mono) {
        self.pace.pause();
        self.progress = now;
        self.due = now + self.gap_max().max(REPLY_WAIT);
        self.dry = self.dry.max(now + self.token_wait());
    }

    /// Pauses or resumes the token source.
    pub(crate) fn flow(&self, flow: Flow, out: &mut Outbox) {
        let sink = Sink::Proxy(self.request);
        let to_worker = inference_worker::Input::Sink { sink, flow };
        self.tell(to_worker, stream::Command::Read(flow), out);
    }

    /// Acknowledges consumed tokens to a local worker, every `READ_EVERY` tokens.
    pub(crate) fn has_read(&self, tokens: u32, out: &mut Outbox) {
        if let Via::Local(_, device) = self.via
            && tokens.is_multiple_of(inference_worker::READ_EVERY)
        {
            let sink = Sink::Proxy(self.request);
            let read = inference_worker::Input::Read { sink, tokens };
            out.tell(Message::Worker(device, read));
        }
    }

    /// The number of tokens that the provider is known to have prefilled.
    pub(crate) fn tokens_read(&self) -> u32 {
        (self.reading.as_ref()).map_or(self.context, |it| it.unread().start)
    }

    pub(crate) fn has_read_much(&self) -> bool {
        self.tokens_read() >= LONG_TOKENS
    }

    /// Reports the outcome to the router. `cancel` stops a provider that is still running the job.
    pub(crate) fn end(self, result: Outcome, cancel: bool, out: &mut Outbox) {
        if cancel {
            self.cancel(out);
        }
        let via = self.via;
        if let Via::Local(_, device) = via {
            // The worker outlives the attempt.
            out.unwatch(Address::Worker(device));
        }
        out.tell(Message::Router(router::Input::Outcome { via, result }));
    }

    pub(crate) fn cancel(&self, out: &mut Outbox) {
        let (sink, attempt) = (Sink::Proxy(self.request), self.number);
        let to_worker = inference_worker::Input::Cancel { sink, attempt };
        self.tell(to_worker, stream::Command::Cancel, out);
    }

    /// Sends a message to the local worker or to the remote provider's stream. A stream that is not
    /// open yet is updated when it opens.
    fn tell(
        &self,
        to_worker: inference_worker::Input,
        to_stream: stream::Command,
        out: &mut Outbox,
    ) {
        match (self.via, self.stream) {
            (Via::Local(_, device), _) => out.tell(Message::Worker(device, to_worker)),
            (Via::Peer(..), Some(stream)) => out.tell(Message::Stream(stream, to_stream)),
            (Via::Peer(..), None) => {}
        }
    }

    pub(crate) const fn has_replied(&self) -> bool {
        !matches!(self.reply, Reply::None(_))
    }

    /// The provider's compute digest, once it has accepted the job.
    pub(crate) const fn accepted(&self) -> Option<Compute> {
        match self.reply {
            Reply::Accepted(compute) => Some(compute),
            Reply::None(_) | Reply::Replied => None,
        }
    }

    /// The end of the grace period for a closed stream's last messages.
    pub(crate) fn closing(&self) -> Option<Deadline> {
        Deadline::at(self.closing, "the stream is gone")
    }

    /// When the provider becomes suspect.
    pub(crate) fn suspected(&self) -> Option<Deadline> {
        Deadline::at(self.due.min(self.dry), "the provider is overdue")
    }

    /// When to abandon the provider. `quiet` is the request's last progress. Later attempts at a
    /// stalled provider get only the time left over from the first attempt and the search.
    pub(crate) fn given_up(&self, quiet: Mono) -> Option<Deadline> {
        let alone = (quiet + SILENCE_MAX + SEARCH_MAX).max(self.due);
        let at = alone.min(self.progress + SILENCE_MAX);
        Deadline::at(at, "the provider is silent")
    }

    pub(crate) fn invariants(&self) {
        let is_remote = matches!(self.via, Via::Peer(..));
        assert!(self.stream.is_none() || is_remote, "a stream to itself");
        self.pace.invariants();
    }

    /// Extends the deadline, up to `SILENCE_MAX` after the last progress.
    fn put_off(&mut self, now: Mono) {
        let due = now + self.gap_max().max(REPLY_WAIT);
        self.due = self.due.max(due.min(self.progress + SILENCE_MAX));
    }

    fn gap_max(&self) -> Micros {
        let gap = self.pace.gap_max().times(self.slack).min(SILENCE_MAX);
        // Failing over a long conversation costs minutes, so allow time for a beacon to arrive.
        match self.context >= LONG_TOKENS {
            true => gap.max(GAP_UNKNOWN),
            false => gap,
        }
    }
}

/// A sliding window of inter-token intervals.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Pace {
    window: VecDeque<Micros>,
    /// The window's nearest-rank 99th percentile, or zero if it is empty. With up to 199 samples,
    /// this is the longest or second longest interval.
    p99: Micros,
    /// The start of the current interval.
    last: Option<Mono>,
}

impl Pace {
    pub(crate) fn arrive(&mut self, now: Mono) {
        if let Some(last) = self.last.replace(now) {
            let interval = now.since(last);
            let is_full = self.window.len() == WINDOW;
            let oldest = self.window.pop_front_if(|_| is_full);
            self.window.push_back(interval);
            // Rescan only if the new or evicted sample affects the percentile, to keep fast engines
            // cheap.
            if oldest.is_none_or(|oldest| oldest.max(interval) >= self.p99) {
                self.p99 = self.p99();
            }
        }
    }

    /// Skips the next interval, because the delay is not caused by the provider.
    pub(crate) const fn pause(&mut self) {
        self.last = None;
    }

    /// The token timeout after which the provider is suspect: eight times its p99 interval.
    pub(crate) fn gap_max(&self) -> Micros {
        let floor = if self.window.len() < SAMPLES_MIN {
            GAP_UNKNOWN
        } else {
            GAP_MIN
        };
        self.p99.times(LATE_FACTOR).max(floor)
    }

    fn p99(&self) -> Micros {
        let (mut first, mut second) = (Micros::ZERO, Micros::ZERO);
        for gap in &self.window {
            second = second.max(first.min(*gap));
            first = first.max(*gap);
        }
        match self.window.len() {
            ..100 => first,
            _ => second,
        }
    }

    pub(crate) fn invariants(&self) {
        assert!(self.window.len() <= WINDOW, "the window of intervals grows");
        assert_eq!(self.p99, self.p99(), "the percentile is an old one");
    }
}

/// The timeout for opening a stream and for a reply. Providers send a message every 500 ms.
const REPLY_WAIT: Micros = Micros::from_secs(1);
/// A larger prompt may take longer to upload on a slow path than the reply timeout allows.
const LONG_BYTES: usize = 16 * 1024;
/// A context of this length takes another provider seconds or more to prefill.
const LONG_TOKENS: u32 = 1_024;
/// The timeout for a long prompt's first `Sending`. Pings queue behind the upload.
const LONG_WAIT: Micros = Micros::from_secs(2);
/// The timeout for each later `Sending`. A packet dropped by a full queue is retransmitted only
/// once the queue drains, and blocks everything behind it.
const SENDING_WAIT: Micros = Micros::from_secs(5);
/// How long to wait for a stalled provider when there is no alternative. Paths recover within this
/// time, and a healthy engine reports progress every second during prefill.
pub(crate) const SILENCE_MAX: Micros = Micros::from_secs(10);
/// The timeout for each token of an accepted job while the engine is progressing, for example on
/// another client's long prompt. On expiry the search for another provider starts. A long prompt
/// extends it.
const TOKEN_WAIT: Micros = Micros::from_secs(10);
/// The token timeout for a job with images or audio. A CPU needs a minute for a large photo, or for
/// 30 s of speech with a large model, and another provider would start from scratch.
const MEDIA_WAIT: Micros = Micros::from_secs(120);
/// The timeout for accepting a job, which may be queued or have a long prompt. Moving loses the
/// queue position, so this is several times the duration of an answer.
const QUEUE_WAIT: Micros = Micros::from_secs(60);
/// The extra wait at a live provider per token that another would have to prefill again. A split
/// model on CPUs takes about as long to replace a helper.
const REREAD_WAIT: Micros = Micros::from_millis(20);
/// How long a closed stream's messages may still be in flight on a loaded node.
pub(crate) const CLOSING_WAIT: Micros = Micros::from_millis(50);
/// Caps `Attempt::slack` at 16, since `SILENCE_MAX` bounds the wait anyway.
const DOUBLINGS_MAX: u32 = 4;
/// The number of intervals in the window: a few seconds of a fast engine's output.
const WINDOW: usize = 128;
const _: () = assert!(WINDOW < 200, "another interval is the percentile");
/// The multiple of its p99 interval after which a provider is late.
const LATE_FACTOR: u64 = 8;
/// The minimum token timeout. Shorter gaps are network or scheduler jitter.
const GAP_MIN: Micros = Micros::from_millis(250);
/// The token timeout until the pace is known. Long enough for a beacon, yet a client waits under a
/// second if its provider dies during the first tokens.
const GAP_UNKNOWN: Micros = Micros::from_millis(600);
/// The number of intervals needed before the pace counts as known.
const SAMPLES_MIN: usize = 8;
