//! Builds trace spans from requests. Nothing is stored unless an exporter is attached.
//!
//! Each request has a span, with a child span per attempt and a grandchild for the provider's job.
//! The job carries the trace context to the provider, so one trace covers all nodes.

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

/// The export queue size. Excess spans are dropped, so a slow exporter never blocks the node.
const FINISHED_MAX: usize = 4_096;
/// The maximum open spans for requests and for jobs, matching how many of each may run.
const OPEN_MAX: usize = 8_192;

/// The kind of a span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpanOf {
    /// A request from one of this node's clients.
    Request,
    /// One attempt to serve a request.
    Attempt,
    /// A job that this node runs for a peer.
    Job,
}

/// A timed operation within a request's trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The span's kind.
    pub of: SpanOf,
    /// The trace id and span id.
    pub id: TraceContext,
    /// The parent span, which may belong to the client.
    pub parent: Option<TraceContext>,
    /// The start time.
    pub begin: Wall,
    /// The end time.
    pub end: Wall,
    /// The request id, as it appears in the logs of all nodes.
    pub request: RequestId,
    /// The model that the client requested.
    pub model: Option<String>,
    /// The provider for an attempt, or the requesting node for a job.
    pub node: Option<NodeId>,
    /// The number of output tokens.
    pub tokens: u32,
    /// The failure reason, if any.
    pub failure: Option<String>,
}

/// Tracks request spans for an exporter.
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

    /// Opens a span if the effect starts a request, attempt or job.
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
            // Close any earlier attempt that was superseded without a reported outcome.
            self.finish(earlier, now, 0, None);
        }
    }

    fn begin_job(&self, now: Wall, stream: StreamId, job: &Job) {
        let parent = job.trace;
        // Derive the id from the attempt's span id, which is random and unique per job.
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

    /// Closes a local request's spans when an attempt is lost or the request ends.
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

    /// Closes the span of a peer's job.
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

/// Extracts the token count or failure reason from a final step.
fn result(step: &Step) -> (u32, Option<String>) {
    if let Step::Finished { tokens, .. } = step {
        return (*tokens, None);
    }
    // Not a failure, because clients also disconnect once they have enough output.
    let is_failure = *step != Step::Abandoned;
    (0, is_failure.then(|| step.to_string()))
}
