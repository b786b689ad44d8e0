//! The way of requests as spans of traces, for an exporter. Without one, nothing is kept here.
//!
//! A request is a span, each attempt at a provider one below it, and the provider's job one below
//! that: the job brings the trace to the provider, so one trace shows a request on all nodes.

use kernel::Effect;
use messages::activity::Step;
use messages::inference_worker::Sink;
use messages::{
    Digest, Job, Message, NodeId, RequestId, Seed, StreamId, TraceContext, Wall, inference_worker,
    peer_session,
};
use platform::Locked;
use std::collections::BTreeMap;
use std::sync::Mutex;
use tokio::sync::mpsc::{Receiver, Sender, channel};

/// Finished spans that wait for the exporter. More are dropped: a slow exporter delays nobody.
const FINISHED_MAX: usize = 4_096;
/// Requests and jobs whose end is awaited, of each as many as may run.
const OPEN_MAX: usize = 8_192;

/// What a span is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpanOf {
    /// A request of a client of this node.
    Request,
    /// An attempt to have it served.
    Attempt,
    /// A job that this node does for a peer.
    Job,
}

/// A part of a request's way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// What it is about.
    pub of: SpanOf,
    /// Its trace, and its own id.
    pub id: TraceContext,
    /// The span that it belongs to, perhaps one of the client's.
    pub parent: Option<TraceContext>,
    /// When it began.
    pub begin: Wall,
    /// When it ended.
    pub end: Wall,
    /// The request, as the logs of all nodes name it.
    pub request: RequestId,
    /// The model that the client named.
    pub model: Option<String>,
    /// The provider of an attempt, or whose request a job belongs to.
    pub node: Option<NodeId>,
    /// Tokens of the answer.
    pub tokens: u32,
    /// Why it failed.
    pub failure: Option<String>,
}

/// Follows requests for an exporter.
#[derive(Debug)]
pub(crate) struct Spans {
    finished: Sender<Span>,
    open: Mutex<Open>,
}

#[derive(Debug, Default)]
struct Open {
    requests: BTreeMap<RequestId, Request>,
    jobs: BTreeMap<StreamId, Span>,
}

#[derive(Debug)]
struct Request {
    span: Span,
    attempt: Option<Span>,
}

impl Spans {
    pub(crate) fn new() -> (Self, Receiver<Span>) {
        let (finished, receiver) = channel(FINISHED_MAX);
        let open = Mutex::default();
        (Self { finished, open }, receiver)
    }

    /// Begins the span of an effect, if it begins one.
    pub(crate) fn follow(&self, now: Wall, effect: &Effect) {
        match effect {
            Effect::Start(child) => {
                if let Seed::Proxy(seed) = &child.seed {
                    let model = Some(seed.model.to_string());
                    let id = seed.trace;
                    let span = Span {
                        model,
                        ..Span::begin(SpanOf::Request, id, seed.parent, now, seed.request)
                    };
                    let attempt = None;
                    let mut open = self.open.locked();
                    open.requests
                        .insert(seed.request, Request { span, attempt });
                    if open.requests.len() > OPEN_MAX {
                        open.requests.pop_first();
                    }
                }
            }
            Effect::Tell(Message::Session(_, provider, peer_session::Input::Open { job, .. })) => {
                self.begin_attempt(now, job, *provider)
            }
            Effect::Tell(Message::Worker(_, inference_worker::Input::Job { sink, job, .. })) => {
                match sink {
                    Sink::Proxy(_) => self.begin_attempt(now, job, job.id.origin),
                    Sink::Stream(stream) => self.begin_job(now, *stream, job),
                }
            }
            Effect::Tell(_) | Effect::Stop(..) | Effect::Watch(_) | Effect::Unwatch(_) => {}
        }
    }

    fn begin_attempt(&self, now: Wall, job: &Job, provider: NodeId) {
        if let Some(request) = self.open.locked().requests.get_mut(&job.id.request) {
            let parent = Some(request.span.id);
            let span = Span::begin(SpanOf::Attempt, job.trace, parent, now, job.id.request);
            let node = Some(provider);
            let earlier = request.attempt.replace(Span { node, ..span });
            // An attempt that is left for another one without a word.
            self.finish(earlier, now, 0, None);
        }
    }

    fn begin_job(&self, now: Wall, stream: StreamId, job: &Job) {
        let parent = job.trace;
        // Another job has another attempt above it, which the request's node has drawn.
        let id = Digest::of("mesh-node span v1", &[parent.to_string().as_bytes()]);
        let id = parent.under(id.short());
        let span = Span::begin(SpanOf::Job, id, Some(parent), now, job.id.request);
        let node = Some(job.id.origin);
        let mut open = self.open.locked();
        open.jobs.insert(stream, Span { node, ..span });
        if open.jobs.len() > OPEN_MAX {
            open.jobs.pop_first();
        }
    }

    /// A request of this node's clients goes on, or ends.
    pub(crate) fn on_step(&self, now: Wall, request: RequestId, step: &Step) {
        if let Step::Lost { .. } = step {
            let mut open = self.open.locked();
            let request = open.requests.get_mut(&request);
            let attempt = request.and_then(|request| request.attempt.take());
            self.finish(attempt, now, 0, Some(step.to_string()));
        } else if step.is_last()
            && let Some(Request { span, attempt }) = self.open.locked().requests.remove(&request)
        {
            let (tokens, failure) = result(step);
            self.finish(attempt, now, tokens, failure.clone());
            self.finish(Some(span), now, tokens, failure);
        }
    }

    /// A peer's job ends.
    pub(crate) fn on_job_end(&self, now: Wall, stream: StreamId, step: &Step) {
        let span = self.open.locked().jobs.remove(&stream);
        let (tokens, failure) = result(step);
        self.finish(span, now, tokens, failure);
    }

    fn finish(&self, span: Option<Span>, end: Wall, tokens: u32, failure: Option<String>) {
        if let Some(span) = span {
            let _ = self.finished.try_send(Span {
                end,
                tokens,
                failure,
                ..span
            });
        }
    }
}

impl Span {
    const fn begin(
        of: SpanOf,
        id: TraceContext,
        parent: Option<TraceContext>,
        begin: Wall,
        request: RequestId,
    ) -> Self {
        Self {
            of,
            id,
            parent,
            begin,
            end: begin,
            request,
            model: None,
            node: None,
            tokens: 0,
            failure: None,
        }
    }
}

/// The tokens of an answer, or why there is none.
fn result(step: &Step) -> (u32, Option<String>) {
    if let Step::Finished { tokens, .. } = step {
        return (*tokens, None);
    }
    // A client that has what it wants leaves too.
    let is_failure = *step != Step::Abandoned;
    (0, is_failure.then(|| step.to_string()))
}
