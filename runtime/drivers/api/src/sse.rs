//! Answers that are sent as a stream: a request may have several, which come in one.

use crate::error::ApiError;
use crate::in_progress::{Call, Event};
use crate::parts::Reader;
use crate::render::{Answer, Events, reading};
use axum::body::{Body, HttpBody};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use hyper::body::Frame;
use messages::Usage;
use messages::ports::gateway::Interim;
use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use std::vec::IntoIter;
use tokio::time::{Instant, Sleep, sleep};

/// Bytes after which a part of the body is handed on: a short token becomes an event of 250 bytes,
/// so text for a client that does not read stays unformatted until there is room for it.
pub(crate) const PART_BYTES: usize = 16 << 10;

/// Writes the output of a request as events.
#[derive(Debug)]
pub(crate) struct Writer {
    reader: Reader,
    events: Box<dyn Events>,
    /// The model and the field of the prompt, which errors name.
    about: (String, &'static str),
    /// The provider in the response's head. A late start and further choices may have another.
    named: Option<messages::NodeId>,
    /// For the computers that share a prefill.
    names: std::sync::Arc<messages::Names>,
    /// The tokens of an answer that has all of its text.
    pub(crate) usage: Option<Usage>,
}

/// Turns the output of a request into events, and tells the request if it is dropped early.
#[derive(Debug)]
pub(crate) struct EventStream {
    /// Nothing once the answer is over.
    call: Option<Call>,
    pub(crate) writer: Writer,
    /// What is sent before any text.
    begin: Vec<u8>,
    keep_alive: Duration,
    tick: Pin<Box<Sleep>>,
    /// When something was sent last.
    last: Instant,
}

impl Writer {
    pub(crate) fn new(answer: Answer) -> Self {
        Self {
            reader: answer.reader(),
            about: (
                answer.ask.model.to_string(),
                answer.ask.shape.prompt_param(),
            ),
            named: answer.provider.as_ref().map(|it| it.0),
            events: answer.events(),
            names: std::sync::Arc::default(),
            usage: None,
        }
    }

    /// Writes events until a part is full. Returns whether the answer is over.
    pub(crate) fn write(&mut self, waiting: &mut IntoIter<Event>, out: &mut Vec<u8>) -> bool {
        let (events, reader) = (&mut self.events, &mut self.reader);
        while out.len() < PART_BYTES
            && let Some(event) = waiting.next()
        {
            match event {
                Event::Started { served_by, .. } if self.named == Some(served_by) => {}
                Event::Started { served_by, model } => {
                    events.started_late(&model);
                    events.name("served", served_by, out);
                    let helpers = model.details.split.helpers.iter();
                    helpers.for_each(|it| events.name("helped", *it, out));
                }
                Event::Ignored(_) | Event::Forwarded(_) => {}
                Event::Moved(to) => events.name("served", to, out),
                Event::Helped(all) => all.iter().for_each(|it| events.name("helped", *it, out)),
                Event::Seen(all) => all.iter().for_each(|it| events.name("seen", *it, out)),
                Event::Text(text) => events.text(&String::from_utf8_lossy(&text), reader, out),
                Event::Interim(Interim::Reading {
                    percent,
                    left,
                    shared_by,
                }) => events.status(&reading(percent, left, (&shared_by, &self.names)), out),
                Event::Interim(Interim::Waking { name, left }) => {
                    events.status(&waking(&name, left), out);
                }
                Event::Interim(Interim::Preview(text)) => {
                    let text = String::from_utf8_lossy(&text.0);
                    reader.preview(&text, &mut |part| events.part(part, out));
                }
                Event::Finished(ending) => {
                    reader.finish(ending.reason, &mut |part| events.part(part, out));
                    if !reader.is_broken() {
                        events.end(ending, out);
                        self.usage = Some(ending.usage);
                        return true;
                    }
                }
                Event::Failed(failure) => {
                    events.error(&ApiError::of(&failure, &self.about.0, self.about.1), out);
                    return true;
                }
            }
            if reader.is_broken() {
                events.error(&invalid_call(), out);
                return true;
            }
        }
        false
    }
}

pub(crate) fn waking(name: &str, left: messages::Micros) -> String {
    let left = left.0.div_ceil(1_000_000);
    format!("Waking {name}… (giving up in {left} s)")
}

pub(crate) fn invalid_call() -> ApiError {
    let message = "The model wrote an invalid tool call. Try again.";
    ApiError::new(502, "invalid_tool_call", message)
}

impl EventStream {
    pub(crate) fn new(call: Call, answer: Answer) -> Self {
        let keep_alive = call.gate.front.config().limits.keep_alive;
        let mut writer = Writer::new(answer);
        writer.names = call.gate.port.directory().names();
        let mut begin = Vec::new();
        writer.events.begin(&mut begin);
        Self {
            call: Some(call),
            writer,
            begin,
            keep_alive,
            tick: Box::pin(sleep(keep_alive)),
            last: Instant::now(),
        }
    }

    /// The end of the stream after several answers, this one included.
    pub(crate) fn end_of_all(&self, usage: Usage) -> Bytes {
        let mut out = Vec::new();
        self.writer.events.end_of_all(usage, &mut out);
        out.into()
    }

    /// The next bytes, in parts of a limited size; nothing at the end.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Bytes>> {
        let mut out = std::mem::take(&mut self.begin);
        // Repeats until there is something to send, or the queue is empty and knows the waker: some
        // events have no text.
        while out.is_empty() {
            let Some(call) = &mut self.call else {
                return Poll::Ready(None);
            };
            if call.poll(cx).is_pending() {
                return self.poll_silence(cx);
            }
            if self.writer.write(&mut call.waiting, &mut out) {
                self.call = None;
            }
            // Clients do not count comments.
            if out.first().is_some_and(|byte| *byte != b':') {
                self.last = Instant::now();
            }
        }
        Poll::Ready(Some(out.into()))
    }

    /// Sends an empty event now and then, so that neither clients nor proxies give up.
    fn poll_silence(&mut self, cx: &mut Context<'_>) -> Poll<Option<Bytes>> {
        while self.tick.as_mut().poll(cx).is_ready() {
            let now = Instant::now();
            let is_due = now >= self.last + self.keep_alive;
            self.last = if is_due { now } else { self.last };
            self.tick.as_mut().reset(self.last + self.keep_alive);
            if is_due {
                let mut out = Vec::new();
                self.writer.events.keep_alive(&mut out);
                return Poll::Ready(Some(out.into()));
            }
        }
        Poll::Pending
    }
}

/// The streams of all answers as one.
#[derive(Debug)]
pub(crate) struct Choices {
    streams: Vec<EventStream>,
    /// The stream that is polled first, so that a fast one does not hold the others back.
    next: usize,
    has_several_prompts: bool,
    is_over: bool,
}

/// The usage of all answers together. A prompt that they share counts once.
pub(crate) fn total(all: impl Iterator<Item = Usage>, has_several_prompts: bool) -> Usage {
    let of_prompts = |sum: u32, one: u32| match has_several_prompts {
        true => sum.saturating_add(one),
        false => sum.max(one),
    };
    let add = |sum: Usage, one: Usage| Usage {
        prompt: of_prompts(sum.prompt, one.prompt),
        completion: sum.completion.saturating_add(one.completion),
        cached: of_prompts(sum.cached, one.cached),
    };
    all.fold(Usage::default(), add)
}

impl Choices {
    pub(crate) const fn new(streams: Vec<EventStream>, has_several_prompts: bool) -> Self {
        Self {
            streams,
            next: 0,
            has_several_prompts,
            is_over: false,
        }
    }

    /// The end of the stream after several complete answers. One that is alone has its own.
    fn end(&self) -> Option<Bytes> {
        let [first, _, ..] = &*self.streams else {
            return None;
        };
        let all: Option<Vec<Usage>> = self.streams.iter().map(|it| it.writer.usage).collect();
        let usage = total(all?.into_iter(), self.has_several_prompts);
        Some(first.end_of_all(usage))
    }

    pub(crate) fn response(self, content_type: &'static str) -> Response {
        let headers = [
            ("content-type", content_type),
            ("cache-control", "no-cache"),
            // A buffering proxy on the way would hold tokens back.
            ("x-accel-buffering", "no"),
        ];
        (headers, Body::new(self)).into_response()
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Bytes>> {
        if self.is_over {
            return Poll::Ready(None);
        }
        let count = self.streams.len();
        let mut is_over = true;
        for step in 0..count {
            let at = (self.next + step) % count;
            match self.streams[at].poll(cx) {
                Poll::Ready(Some(part)) => {
                    self.next = at + 1;
                    return Poll::Ready(Some(part));
                }
                Poll::Ready(None) => {}
                Poll::Pending => is_over = false,
            }
        }
        if !is_over {
            return Poll::Pending;
        }
        self.is_over = true;
        Poll::Ready(self.end())
    }
}

impl HttpBody for Choices {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let part = self.poll(cx);
        part.map(|part| part.map(|part| Ok(Frame::data(part))))
    }

    fn is_end_stream(&self) -> bool {
        self.is_over
    }
}
