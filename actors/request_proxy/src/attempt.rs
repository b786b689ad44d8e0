//! One attempt at one provider: how long its tokens usually keep the request waiting, and its
//! deadlines.

use crate::reading::Reading;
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
    /// Its number within the request.
    pub(crate) number: u32,
    pub(crate) via: Via,
    /// What it serves.
    pub(crate) advert: ModelAdvert,
    pub(crate) level: messages::JobLevel,
    /// The names of the parameters that it answers without.
    pub(crate) ignored: String,
    request: RequestId,
    /// When it was asked.
    pub(crate) begun: Mono,
    /// The stream to a remote provider, once it is open: the tokens come through it.
    pub(crate) stream: Option<StreamId>,
    reply: Reply,
    /// The highest count of engine steps that it reported.
    steps: Option<u64>,
    /// When it last gave a token or its engine moved; before that, when it was asked.
    pub(crate) progress: Mono,
    /// When it is suspected.
    due: Mono,
    /// When it is suspected for lack of a token, even if its engine advances.
    dry: Mono,
    /// How long it may take to accept the job, although its engine advances.
    accept_wait: Micros,
    /// The most that a long prompt is waited for, which leaves the time to try another provider.
    wait_max: Micros,
    /// Whether the provider has sent `Waits`: the job has no slot, or is asked to give it up.
    pub(crate) has_no_slot: bool,
    /// Set when the stream is gone: until then, its earlier messages may still arrive.
    pub(crate) closing: Option<Mono>,
    pace: Pace,
    /// Doubles with each provider that was left under suspicion, so that the request does not
    /// alternate between two slow providers until its attempts are spent.
    slack: u64,
    has_media: bool,
    /// From `Accepted` until the first token.
    pub(crate) reading: Option<Reading>,
    /// The tokens that the provider had to read, once it has answered with one.
    context: u32,
    /// The device that has a cache of the conversation, once the provider has announced one.
    pub(crate) keeps: Option<DeviceId>,
}

/// What the provider has replied.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Reply {
    /// Nothing. Until this time the job counts as on its way to it: a slow path needs minutes for a
    /// long prompt, and carries little else meanwhile.
    None(Option<Mono>),
    /// That the job waits, or that its prompt is read.
    Replied,
    /// That it took the job, and what it computes with.
    Accepted(Compute),
}

impl Attempt {
    /// Asks the provider.
    pub(crate) fn begin(
        now: Mono,
        choice: Choice,
        job: Box<Job>,
        (suspicions, patience): (u32, Micros),
        out: &mut Outbox,
    ) -> Self {
        let (via, advert) = (choice.via, choice.advert);
        let ignored = job.options.dropped_at(choice.level).join(", ");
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
        // A node in front of an upstream server accepts a job only once its prompt is read.
        let unread = if advert.compute.resumable { 0 } else { tokens };
        let accept_wait = QUEUE_WAIT
            .times(slack)
            .max(messages::Pace::slowest(0..unread).min(wait_max));
        Self {
            number,
            via,
            advert,
            level: choice.level,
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
        }
    }

    /// How long the provider may have no token for the job and report no progress, although its
    /// engine advances. Released nodes and upstream servers never report any.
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

    /// The stream to a remote provider is open: the provider's time to reply starts now. Returns
    /// false if nothing changes. Replies may arrive before the session's message.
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

    /// More of the job has arrived at the provider.
    pub(crate) fn sends(&mut self, now: Mono) {
        if let Reply::None(sending) = &mut self.reply {
            *sending = Some(now + SENDING_WAIT);
            self.progress = now;
            self.due = now + SENDING_WAIT;
            self.dry = now + self.accept_wait;
        }
    }

    /// Whether the job is on its way: pings queue behind it.
    pub(crate) fn is_sending(&self, now: Mono) -> bool {
        matches!(self.reply, Reply::None(Some(until)) if now < until)
    }

    /// Whether the job has no slot, as far as its provider has told.
    pub(crate) const fn waits(&self) -> bool {
        self.has_no_slot && !matches!(self.reply, Reply::Accepted(_))
    }

    /// Whether the provider runs the job, and wants another one to take over.
    pub(crate) const fn is_asked_to_move(&self) -> bool {
        self.has_no_slot && matches!(self.reply, Reply::Accepted(_))
    }

    /// The provider accepted the job: this is a promise, not progress.
    pub(crate) fn accept(&mut self, now: Mono, compute: Compute, tokens: u32) {
        self.reading = Some(Reading::new(now, tokens));
        self.reply = Reply::Accepted(compute);
        self.has_no_slot = false;
        self.put_off(now);
        self.dry = now + self.token_wait();
    }

    /// The provider has read so many tokens. Returns whether that is progress.
    pub(crate) fn reads(&mut self, now: Mono, tokens: u32) -> bool {
        let has_risen = (self.reading.as_mut()).is_some_and(|it| it.report(now, tokens));
        if has_risen {
            self.progress = now;
            self.put_off(now);
            self.dry = now + self.token_wait();
        }
        has_risen
    }

    /// The job is in a queue, where so many of its tokens may be cached. A free slot elsewhere is
    /// the router's to offer; another queue is not worth reading them again.
    pub(crate) fn stay_queued(&mut self, tokens: u32) {
        self.dry = self.dry.max(self.begun + REREAD_WAIT.times(tokens.into()));
    }

    /// The job runs, or waits. Returns true if that ends a suspicion: the engine has advanced since
    /// the last beacon, and a token is not overdue.
    pub(crate) fn beacon(&mut self, now: Mono, steps: u64) -> bool {
        self.mark_replied();
        let moved = self.steps.is_none_or(|known| steps > known);
        if moved {
            // The first beacon shows the engine's position, not that it advances.
            if self.steps.replace(steps).is_some() {
                self.progress = now;
            }
            // While the engine advances without a token for this job, beacons set the pace.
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

    /// The provider has replied.
    pub(crate) const fn mark_replied(&mut self) {
        if let Reply::None(_) = self.reply {
            self.reply = Reply::Replied;
        }
    }

    /// The client takes text again: the provider's deadlines start again.
    pub(crate) fn resume(&mut self, now: Mono) {
        self.pace.pause();
        self.progress = now;
        self.due = now + self.gap_max().max(REPLY_WAIT);
        self.dry = self.dry.max(now + self.token_wait());
    }

    /// Tells the source of the tokens to stop, or to go on.
    pub(crate) fn flow(&self, flow: Flow, out: &mut Outbox) {
        let sink = Sink::Proxy(self.request);
        let to_worker = inference_worker::Input::Sink { sink, flow };
        self.tell(to_worker, stream::Command::Read(flow), out);
    }

    /// Tells a worker of this node how many tokens are read, at the numbers that it waits for.
    pub(crate) fn has_read(&self, tokens: u32, out: &mut Outbox) {
        if let Via::Local(_, device) = self.via
            && tokens.is_multiple_of(inference_worker::READ_EVERY)
        {
            let sink = Sink::Proxy(self.request);
            let read = inference_worker::Input::Read { sink, tokens };
            out.tell(Message::Worker(device, read));
        }
    }

    /// The tokens that the provider is known to have read.
    pub(crate) fn tokens_read(&self) -> u32 {
        (self.reading.as_ref()).map_or(self.context, |it| it.unread().start)
    }

    pub(crate) fn has_read_much(&self) -> bool {
        self.tokens_read() >= LONG_TOKENS
    }

    /// Tells the router how it went. `cancel` stops a provider that would go on otherwise.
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

    /// Cancels the job.
    pub(crate) fn cancel(&self, out: &mut Outbox) {
        let (sink, attempt) = (Sink::Proxy(self.request), self.number);
        let to_worker = inference_worker::Input::Cancel { sink, attempt };
        self.tell(to_worker, stream::Command::Cancel, out);
    }

    /// Tells the worker of this node, or the stream to a remote provider. A stream that is yet to
    /// open is told when it does.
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

    /// Whether the provider has replied.
    pub(crate) const fn has_replied(&self) -> bool {
        !matches!(self.reply, Reply::None(_))
    }

    /// What the provider computes with, once it has accepted the job.
    pub(crate) const fn accepted(&self) -> Option<Compute> {
        match self.reply {
            Reply::Accepted(compute) => Some(compute),
            Reply::None(_) | Reply::Replied => None,
        }
    }

    /// When the last messages of a closed stream have had their time to arrive.
    pub(crate) fn closing(&self) -> Option<Deadline> {
        Deadline::at(self.closing, "the stream is gone")
    }

    /// When it is suspected.
    pub(crate) fn suspected(&self) -> Option<Deadline> {
        Deadline::at(self.due.min(self.dry), "the provider is overdue")
    }

    /// When it is given up: after that, nothing more can be expected. The request has made no
    /// progress since `quiet`. Later attempts at a stalled provider get only the time that the
    /// first one and the search left.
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

    /// Extends the deadline from now, but not beyond the limit without progress.
    fn put_off(&mut self, now: Mono) {
        let due = now + self.gap_max().max(REPLY_WAIT);
        self.due = self.due.max(due.min(self.progress + SILENCE_MAX));
    }

    fn gap_max(&self) -> Micros {
        let gap = self.pace.gap_max().times(self.slack).min(SILENCE_MAX);
        // A move costs a long conversation minutes, so a beacon gets the time to prevent it.
        match self.context >= LONG_TOKENS {
            true => gap.max(GAP_UNKNOWN),
            false => gap,
        }
    }
}

/// The last intervals between arrivals of tokens.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Pace {
    window: VecDeque<Micros>,
    /// Their 99th percentile by nearest rank: an interval that occurred, zero where none did. Of up
    /// to 199 intervals it is the longest one or the second.
    p99: Micros,
    /// The arrival that the next interval begins at.
    last: Option<Mono>,
}

impl Pace {
    pub(crate) fn arrive(&mut self, now: Mono) {
        if let Some(last) = self.last.replace(now) {
            let interval = now.since(last);
            let is_full = self.window.len() == WINDOW;
            let oldest = self.window.pop_front_if(|_| is_full);
            self.window.push_back(interval);
            // Most tokens come sooner than that, in the place of others that did: a fast engine
            // must not cost a search for each.
            if oldest.is_none_or(|oldest| oldest.max(interval) >= self.p99) {
                self.p99 = self.p99();
            }
        }
    }

    /// The next interval would not be the provider's own: it is not counted.
    pub(crate) const fn pause(&mut self) {
        self.last = None;
    }

    /// How long to wait for the next tokens before the provider is suspected: eight times the 99th
    /// percentile of its own intervals.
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

/// How long a stream may take to open, and how long a provider may take to reply: a provider sends
/// something every 500 ms.
const REPLY_WAIT: Micros = Micros::from_secs(1);
/// Size of a prompt above which a slow path may need longer than a provider has to reply.
const LONG_BYTES: usize = 16 * 1024;
/// A context that another provider needs seconds to read, or far longer.
const LONG_TOKENS: u32 = 1_024;
/// How long the first `Sending` of such a prompt may take: pings queue behind it.
const LONG_WAIT: Micros = Micros::from_secs(2);
/// The same for each later `Sending`: a packet that a full queue dropped is sent again once the
/// queue is empty, and everything behind it waits.
const SENDING_WAIT: Micros = Micros::from_secs(5);
/// How long to wait for a stalled provider when there is no other: paths recover within this time,
/// and an honest engine advances each second while it reads a prompt.
pub(crate) const SILENCE_MAX: Micros = Micros::from_secs(10);
/// How long the first token may take once the job was accepted, and each next one, before the
/// search for another provider starts although the engine advances: it may read another client's
/// long prompt. A long prompt of its own extends this.
const TOKEN_WAIT: Micros = Micros::from_secs(10);
/// The same for a job with pictures or sound: a processor takes a minute for a large photo, or for
/// half a minute of speech with a large model. Another provider would begin again.
const MEDIA_WAIT: Micros = Micros::from_secs(120);
/// The same before the job is accepted: it may wait in a queue, or its own prompt is long. A job
/// that moves to another provider loses its place, so this is a multiple of the time an answer
/// takes.
const QUEUE_WAIT: Micros = Micros::from_secs(60);
/// How long a conversation waits at a working provider for each token that another one would have
/// to read again. A split model that replaces a helper takes about as long on processors.
const REREAD_WAIT: Micros = Micros::from_millis(20);
/// How long messages of a stream may still arrive after it is gone, on a loaded node.
pub(crate) const CLOSING_WAIT: Micros = Micros::from_millis(50);
/// [`Attempt::slack`] grows at most sixteenfold: [`SILENCE_MAX`] bounds it anyway.
const DOUBLINGS_MAX: u32 = 4;
/// Intervals that the percentile is taken over: some seconds of a fast engine.
const WINDOW: usize = 128;
const _: () = assert!(WINDOW < 200, "another interval is the percentile");
/// How many times its own 99th percentile a provider may be late.
const LATE_FACTOR: u64 = 8;
/// The least wait for a token: shorter gaps are jitter of paths and schedulers.
const GAP_MIN: Micros = Micros::from_millis(250);
/// The wait for a provider whose pace is not known. A beacon arrives within it, and a client
/// whose provider dies at its first tokens waits less than a second.
const GAP_UNKNOWN: Micros = Micros::from_millis(600);
/// How many intervals it takes until the pace counts as known.
const SAMPLES_MIN: usize = 8;
