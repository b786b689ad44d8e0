//! The simulated HTTP server and its clients. As in the real server, text buffered for a slow
//! client is flushed in one write once its socket drains.

pub(crate) mod actor_chats;
mod tabs;

use super::DriverOut;
use crate::event::{Driven, NodeIndex, Time};
use kernel::{Effect, Signal};
use lending::Account;
use messages::ports::gateway::{Command, DeltaPosition, Resumption};
use messages::preset::Given;
use messages::request_proxy::{Failure, Flow, Input, Seed};
use messages::{
    Address, Attachment, Audience, ChatMessage, Controls, Digest, EndReason, Label, List, Media,
    MediaKind, Message, Micros, ModelAdvert, NodeId, Options, Prompt, RequestId, Role, Text,
    TraceContext, Usage, Wall,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A client's request.
#[derive(Clone, Debug)]
#[must_use]
pub struct Ask {
    model: String,
    /// Earlier messages, alternating between user and assistant.
    said: Vec<String>,
    prompt: String,
    seed: Option<u64>,
    max_tokens: Option<u32>,
    stops: Vec<String>,
    top_k: u32,
    reasoning_budget: Option<u32>,
    media: Media,
    silence: Micros,
    pub(crate) account: Account,
    /// Whether the client requests `auto`, which is expected to resolve to `model`.
    pub(crate) is_auto: bool,
    pub(crate) is_background: bool,
    /// If set, only these nodes may see the request.
    pub(crate) only: Option<BTreeSet<NodeIndex>>,
    audience: Audience,
}

const TOKEN_TIMEOUT: Micros = Micros::from_secs(600);
/// Above this many buffered bytes the request is sent `Full`, as in the real server.
const HIGH_BYTES: usize = 16 << 10;
/// Above this many buffered bytes the request is aborted for ignoring `Full`.
const HARD_BYTES: usize = 8 << 20;
/// The accounting overhead per text chunk, in bytes.
const EVENT_BYTES: usize = 64;
/// A client that reads nothing for this long is disconnected, as in the real server.
const STALL_US: u64 = 30_000_000;
/// The final state of a response with a gap in its text.
const DEFECT: State = State::Failed(Failure::Internal);
/// The interval between a slow client's reads, in microseconds.
const READ_INTERVAL_US: u64 = 250_000;

impl Ask {
    /// Creates a request for the scripted model with the given seed.
    pub fn new(seed: u64) -> Self {
        Self {
            model: "scripted".to_owned(),
            said: Vec::new(),
            prompt: "hello".to_owned(),
            seed: Some(seed),
            max_tokens: None,
            stops: Vec::new(),
            top_k: 0,
            reasoning_budget: None,
            media: Media::default(),
            silence: TOKEN_TIMEOUT,
            account: Account::Owner,
            is_auto: false,
            is_background: false,
            only: None,
            audience: Audience::default(),
        }
    }

    /// Sets a prompt of this many bytes.
    pub fn prompt_bytes(mut self, bytes: usize) -> Self {
        self.prompt = "x".repeat(bytes);
        self
    }

    /// Makes this the given turn (zero-based) of a conversation, including all earlier messages.
    pub fn turn(mut self, conversation: u64, turn: u32) -> Self {
        let question = |n| format!("{conversation}: question {n}");
        let said = (0..turn).flat_map(|n| [question(n), format!("answer {n}")]);
        (self.said, self.prompt) = (said.collect(), question(turn));
        self
    }

    /// Pads the conversation's first message to `bytes`, simulating a pasted document.
    pub(crate) fn document(mut self, bytes: usize) -> Self {
        let first = self.said.first_mut().unwrap_or(&mut self.prompt);
        first.push_str(&"x".repeat(bytes.saturating_sub(first.len())));
        self
    }

    /// Sets the model name.
    pub fn model(mut self, model: &str) -> Self {
        model.clone_into(&mut self.model);
        self
    }

    /// Sets the maximum number of tokens to generate.
    pub const fn max_tokens(mut self, tokens: u32) -> Self {
        self.max_tokens = Some(tokens);
        self
    }

    /// Sets how long the client waits for the next token; the default is ten minutes.
    pub const fn within(mut self, silence: Micros) -> Self {
        self.silence = silence;
        self
    }

    /// Sets top-k sampling.
    pub const fn top_k(mut self, tokens: u32) -> Self {
        self.top_k = tokens;
        self
    }

    /// Sets the reasoning budget.
    pub const fn reasoning_budget(mut self, tokens: Option<u32>) -> Self {
        self.reasoning_budget = tokens;
        self
    }

    /// Attaches an image of the given size.
    pub fn picture(mut self, bytes: usize) -> Self {
        self.media = Media::of([Attachment::new(MediaKind::Picture, vec![1; bytes].into())]);
        self
    }

    /// Adds a stop sequence.
    pub fn stop(mut self, text: &str) -> Self {
        self.stops.push(text.to_owned());
        self
    }

    /// Restricts the audience to `only`, and marks the prompt for the checker.
    pub(crate) fn restrict(&mut self, id: impl Fn(NodeIndex) -> NodeId) {
        if let Some(only) = &self.only {
            self.prompt.push_str(&crate::checkers::marked(only));
            self.audience = Audience::only(only.iter().copied().map(id));
        }
    }

    pub(crate) fn seed_for(&self, request: RequestId, me: NodeId, arrived: Wall) -> Seed {
        let texts = self.said.iter().chain([&self.prompt]);
        let messages = texts.enumerate().map(|(at, text)| ChatMessage {
            role: if at % 2 == 0 {
                Role::User
            } else {
                Role::Assistant
            },
            content: Text::from(text.as_str()),
        });
        // Derive the trace id instead of drawing it, so that requests do not perturb the random
        // stream.
        let trace = Digest::of("simulated trace", &[&me.0]).short();
        Seed {
            request,
            trace: TraceContext::begin([trace, request.span()], request.span()),
            parent: None,
            me,
            model: Label::truncated(&self.model),
            prompt: Prompt::Chat(List::truncated(messages)),
            arrived,
            temperature_e6: 1_000_000,
            top_p_e6: 1_000_000,
            seed: self.seed,
            max_tokens: self.max_tokens,
            stops: List::truncated(self.stops.iter().map(|stop| Label::truncated(stop))),
            options: Options {
                top_k: self.top_k,
                scope: messages::Scope {
                    is_background: self.is_background,
                    ..messages::Scope::default()
                },
                media: self.media.clone(),
                controls: Controls {
                    reasoning_budget: self.reasoning_budget,
                    ..Controls::default()
                },
                ..Options::default()
            },
            given: Given::default(),
            ignored: Label::default(),
            wish: None,
            audience: self.audience.clone(),
            names_early: false,
            client: Label::default(),
            auto: None,
            tenant: match self.account == Account::Owner {
                true => Digest::default(),
                false => Digest::of("simulated tenant", &[self.account.name().as_bytes()]),
            },
            silence: self.silence,
        }
    }
}

/// The state of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// No provider has accepted the request yet.
    #[default]
    Waiting,
    /// The response is streaming.
    Streaming,
    /// The response is complete.
    Finished {
        /// The finish reason.
        reason: EndReason,
        /// Token usage.
        usage: Usage,
        /// How many providers contributed to the text, and whether it is exact.
        resumption: Resumption,
    },
    /// The request failed.
    Failed(Failure),
    /// The request actor, server or node died. The client sees a single error.
    Broken,
    /// The client disconnected.
    Gone,
}

/// The response as the client has seen it so far.
#[derive(Clone, Debug, Default)]
pub struct Answer {
    /// The text received.
    pub text: String,
    /// The request's state.
    pub state: State,
    /// The first provider to serve the request.
    pub served_by: Option<NodeId>,
    /// The number of text chunks received.
    pub deltas: u64,
    /// The longest wait in microseconds: before the first chunk, between chunks, or after the last.
    pub pause_us_max: u64,
    /// The longest gap between two chunks, in microseconds.
    pub gap_us_max: u64,
    /// Time to first chunk, in microseconds.
    pub first_us: Option<u64>,
    /// The number of terminal events received. More than one is a bug.
    pub ends: u32,
    /// When the last chunk arrived, or initially when the request was sent.
    pub(crate) last: Time,
    /// Bytes of text sent to the client.
    taken: u64,
    /// Whether the response was aborted. The client has its error and receives nothing more.
    broken_off: bool,
}

/// The HTTP server and its clients, for one boot.
#[derive(Debug, Default)]
pub(crate) struct Gateway {
    pub(crate) answers: BTreeMap<RequestId, Answer>,
    pub(crate) models: Vec<ModelAdvert>,
    /// Slow clients, each with the final state to deliver once its buffer drains.
    readers: BTreeMap<RequestId, (Reader, Option<State>)>,
    chats: BTreeMap<(messages::ActorName, u64), actor_chats::ActorChat>,
    tabs: BTreeMap<RequestId, tabs::MeteredRequest>,
}

impl Answer {
    pub(crate) fn asked(now: Time) -> Self {
        Self {
            last: now,
            ..Self::default()
        }
    }

    /// The response when the server is down.
    pub(crate) fn refused() -> Self {
        Self {
            state: State::Broken,
            ends: 1,
            ..Self::default()
        }
    }

    /// Whether the client is still waiting for output.
    pub(crate) const fn is_open(&self) -> bool {
        matches!(self.state, State::Waiting | State::Streaming)
    }

    fn read(&mut self, now: Time, text: &str) {
        let pause = self.pause(now);
        match self.first_us {
            Some(_) => self.gap_us_max = self.gap_us_max.max(pause),
            None => self.first_us = Some(pause),
        }
        self.deltas += 1;
        self.text.push_str(text);
    }

    /// Delivers the final state to the client.
    fn close(&mut self, now: Time, state: State) {
        self.pause(now);
        self.state = state;
    }

    /// Records the time since the last event and returns it.
    fn pause(&mut self, now: Time) -> u64 {
        let pause = now - self.last;
        self.pause_us_max = self.pause_us_max.max(pause);
        self.last = now;
        pause
    }
}

impl Gateway {
    pub(crate) fn ask(&mut self, now: Time, seed: Seed, out: &mut DriverOut) {
        self.answers.insert(seed.request, Answer::asked(now));
        Self::start(seed, out);
    }

    fn start(seed: Seed, out: &mut DriverOut) {
        let request = seed.request;
        let child = Arc::new(tree::request_child(seed));
        out.effects.push((Address::Gateway, Effect::Start(child)));
        out.watch(Address::Gateway, Address::Proxy(request));
    }

    pub(crate) fn hang_up(&mut self, request: RequestId, out: &mut DriverOut) {
        if let Some(answer) = self.answers.get_mut(&request) {
            answer.state = State::Gone;
            self.readers.remove(&request);
            out.tell(Address::Gateway, Message::Proxy(request, Input::ClientGone));
            self.close_tab(request, &State::Gone, out);
        }
    }

    pub(crate) fn command(&mut self, now: Time, command: Command, out: &mut DriverOut) {
        self.follow_chats(&command);
        match command {
            Command::Models(models) => self.models = models.into_vec(),
            Command::Started {
                prompt_tokens: _,
                request,
                served_by,
                model,
            } => {
                self.begin_tab(request, (model.model, served_by), out);
                // Ignore a repeated start if the client's connection has closed.
                let answer = self.answers.get_mut(&request);
                if let Some(answer) = answer.filter(|answer| answer.is_open()) {
                    answer.served_by = Some(served_by);
                    answer.state = State::Streaming;
                }
            }
            // Simulated clients track only the first provider.
            Command::Moved { .. }
            | Command::Ignored { .. }
            | Command::Seen { .. }
            | Command::Forwarded(..) => {}
            Command::Interim(request, _) => {
                out.tell(Address::Gateway, Message::Proxy(request, Input::Taken));
            }
            Command::Delta {
                request,
                offset,
                text,
            } => self.delta(now, request, (offset, text), out),
            Command::Finished {
                request,
                reason,
                usage,
                total,
                resumption,
                stop: _,
            } => {
                let state = State::Finished {
                    reason,
                    usage,
                    resumption,
                };
                let taken = self.answers.get(&request).map(|answer| answer.taken);
                if taken.is_some_and(|taken| taken != total) {
                    self.break_off(now, request, DEFECT, out);
                } else {
                    self.end(now, request, state, out);
                }
            }
            Command::Failed { request, why } => self.end(now, request, State::Failed(why), out),
            Command::Verdict { request, verdict } => self.on_verdict(now, request, &verdict, out),
            Command::Answer { .. } | Command::LenderReady => {}
            // The world handles these, since it assigns request ids.
            Command::Chat(..) | Command::StreamChat(..) => {}
            Command::ContinueChat(actor, id) => self.continue_chat((actor, id)),
            Command::NarrowChat(actor, id, to) => self.narrow_chat((actor, id), to, out),
            Command::CancelChat(actor, id) => self.cancel_chats(actor, Some(id), out),
        }
    }

    pub(crate) fn signal(&mut self, now: Time, signal: &Signal, out: &mut DriverOut) {
        self.follow_lender(now, signal, out);
        if let Signal::Down {
            who: Address::Proxy(request),
            ..
        } = signal
            && let Some(answer) = self.answers.get(request)
            && answer.is_open()
            && answer.ends == 0
        {
            self.end(now, *request, State::Broken, out);
        }
    }

    fn delta(
        &mut self,
        now: Time,
        request: RequestId,
        (offset, text): (u64, Text),
        out: &mut DriverOut,
    ) {
        let answer = self.answers.get_mut(&request);
        let hears = |answer: &&mut Answer| !answer.broken_off && answer.state != State::Gone;
        let Some(answer) = answer.filter(hears) else {
            // A request that started during a server restart may not know that its client is gone.
            return out.tell(Address::Gateway, Message::Proxy(request, Input::ClientGone));
        };
        match DeltaPosition::of(answer.taken, offset, text.len()) {
            DeltaPosition::Next => {
                answer.taken += u64::try_from(text.len()).unwrap_or(0);
                let text = String::from_utf8_lossy(&text.0);
                let taken = Message::Proxy(request, Input::Taken);
                let Some((reader, _)) = self.readers.get_mut(&request) else {
                    out.tell(Address::Gateway, taken);
                    return answer.read(now, &text);
                };
                let Ok(flow) = reader.push(&text) else {
                    return self.break_off(now, request, DEFECT, out);
                };
                out.flow(request, flow);
                out.tell(Address::Gateway, taken);
                self.pump(request, out);
            }
            DeltaPosition::Repeat => {
                out.tell(Address::Gateway, Message::Proxy(request, Input::Taken));
            }
            DeltaPosition::Gap => self.break_off(now, request, DEFECT, out),
        }
    }

    /// Aborts the response. The client receives one error and nothing further.
    fn break_off(&mut self, now: Time, request: RequestId, end: State, out: &mut DriverOut) {
        self.readers.remove(&request);
        self.end(now, request, end, out);
        if let Some(answer) = self.answers.get_mut(&request) {
            answer.broken_off = true;
            out.tell(Address::Gateway, Message::Proxy(request, Input::ClientGone));
        }
    }

    fn end(&mut self, now: Time, request: RequestId, state: State, out: &mut DriverOut) {
        self.close_tab(request, &state, out);
        if let Some(answer) = self.answers.get_mut(&request)
            && answer.state != State::Gone
            && !answer.broken_off
        {
            answer.ends += 1;
            match self.readers.get_mut(&request) {
                Some((reader, end)) if !reader.is_empty() => *end = Some(state),
                Some(_) | None => answer.close(now, state),
            }
        }
    }

    /// Sets a client's read rate. With `None` it reads text as fast as it arrives.
    pub(crate) fn set_pace(
        &mut self,
        now: Time,
        request: RequestId,
        rate: Option<u64>,
        out: &mut DriverOut,
    ) {
        if self.answers.contains_key(&request) {
            let (reader, _) = self.readers.entry(request).or_default();
            reader.rate = rate.unwrap_or(u64::MAX);
            if rate.is_none() {
                self.reads(now, request, out);
                self.readers.remove(&request);
            }
        }
    }

    /// Performs a slow client's next read.
    pub(crate) fn reads(&mut self, now: Time, request: RequestId, out: &mut DriverOut) {
        let answer = self.answers.get_mut(&request);
        let (Some(answer), Some((reader, end))) = (answer, self.readers.get_mut(&request)) else {
            return;
        };
        let Some((text, flow)) = reader.read() else {
            // The client has stalled past the timeout.
            return self.break_off(now, request, State::Broken, out);
        };
        if !text.is_empty() {
            answer.read(now, &text);
        }
        if reader.is_empty()
            && let Some(state) = end.take()
        {
            answer.close(now, state);
        }
        out.flow(request, flow);
        self.pump(request, out);
    }

    pub(crate) fn waiting(&self, request: RequestId) -> usize {
        let reader = self.readers.get(&request);
        reader.map_or(0, |(reader, _)| reader.waiting())
    }

    pub(crate) fn waiting_max(&self) -> usize {
        let waiting = self.readers.values().map(|(reader, _)| reader.waiting());
        waiting.max().unwrap_or(0)
    }

    /// Breaks all connections when the server dies. Clients keep the text they have received.
    pub(crate) fn cut_off(mut self) -> BTreeMap<RequestId, Answer> {
        for answer in self.answers.values_mut().filter(|answer| answer.is_open()) {
            answer.state = State::Broken;
            answer.ends = 1;
            answer.broken_off = true;
        }
        self.answers
    }

    /// Returns the server's next incarnation.
    pub(crate) fn renewed(self) -> Self {
        Self {
            answers: self.cut_off(),
            ..Self::default()
        }
    }

    fn pump(&mut self, request: RequestId, out: &mut DriverOut) {
        if let Some((reader, _)) = self.readers.get_mut(&request) {
            out.flow(request, reader.pump());
            if let Some(after) = reader.look() {
                out.later.push((after, Driven::Reads(request)));
            }
        }
    }
}

/// A slow client's read rate and buffered text.
#[derive(Debug, Default)]
struct Reader {
    /// Read rate in bytes per second.
    rate: u64,
    lane: String,
    /// The accounted size of `lane`, including per-chunk overhead.
    bytes: usize,
    full: bool,
    /// Text written to the socket but not yet read.
    socket: String,
    /// Whether the next read is already scheduled.
    looks: bool,
}

struct Overflow;

impl Reader {
    /// Buffers text. Returns a backpressure signal if the high watermark is crossed.
    fn push(&mut self, text: &str) -> Result<Option<Flow>, Overflow> {
        self.bytes += text.len() + EVENT_BYTES;
        if self.bytes > HARD_BYTES {
            kernel::sometimes!(true, "gateway: too much waits for a client");
            return Err(Overflow);
        }
        self.lane.push_str(text);
        let crossed = self.bytes > HIGH_BYTES && !self.full;
        kernel::sometimes!(crossed, "gateway: a request is told to wait");
        self.full |= crossed;
        Ok(crossed.then_some(Flow::Full))
    }

    /// Flushes buffered text to the socket if it is empty, releasing backpressure.
    fn pump(&mut self) -> Option<Flow> {
        if !self.socket.is_empty() || self.lane.is_empty() {
            return None;
        }
        self.socket = std::mem::take(&mut self.lane);
        self.bytes = 0;
        std::mem::take(&mut self.full).then_some(Flow::Ready)
    }

    /// The time until the client's next read, if one has to be scheduled.
    fn look(&mut self) -> Option<u64> {
        let waits = !self.socket.is_empty() && !self.looks;
        self.looks |= waits;
        waits.then_some(if self.rate == 0 {
            STALL_US
        } else {
            READ_INTERVAL_US
        })
    }

    /// Returns the text read in this interval and any flow signal, or `None` if the client is
    /// stalled.
    fn read(&mut self) -> Option<(String, Option<Flow>)> {
        self.looks = false;
        if self.rate == 0 && !self.socket.is_empty() {
            kernel::sometimes!(true, "gateway: a client reads nothing for too long");
            return None;
        }
        let most = self.rate.saturating_mul(READ_INTERVAL_US) / 1_000_000;
        let mut most = usize::try_from(most).unwrap_or(usize::MAX).max(1);
        let (mut text, mut flow) = (String::new(), None);
        while most > 0 && !self.is_empty() {
            // Never split a character.
            let end = self.socket.ceil_char_boundary(most.min(self.socket.len()));
            text.extend(self.socket.drain(..end));
            most = most.saturating_sub(end);
            flow = self.pump().or(flow);
        }
        Some((text, flow))
    }

    const fn is_empty(&self) -> bool {
        self.socket.is_empty() && self.lane.is_empty()
    }

    const fn waiting(&self) -> usize {
        self.socket.len() + self.lane.len()
    }
}

impl DriverOut {
    fn flow(&mut self, request: RequestId, flow: Option<Flow>) {
        if let Some(flow) = flow {
            let input = Input::Client(flow);
            self.tell(Address::Gateway, Message::Proxy(request, input));
        }
    }
}

#[cfg(test)]
mod tests;
