//! Traces each request through this node. Consoles see the most recent steps, and
//! `MESH_LOG=request=debug` logs all of them.
//!
//! The router chooses the provider and supplies the reasons (`actors/router/src/choose.rs`). Steps
//! are derived from messages between actors, so machines never log. They include models, nodes and
//! reasons, but no prompt or answer content. The transport logs replies to peers' jobs.

use crate::clock::Clock;
use crate::recent::Recent;
use crate::spans::{Span, Spans};
use kernel::{Effect, Source};
use messages::activity::{Page, RequestStep, Step};
use messages::inference_worker::Sink;
use messages::ports::gateway::Command;
use messages::ports::stream::Command as Reply;
use messages::router::{self, Other, Outcome};
use messages::shared_prefill::Chain;
use messages::wire::JobReply;
use messages::{
    Address, JobId, Message, RequestId, Seed, StreamId, inference_worker, peer_session,
    request_proxy,
};
use platform::Locked;
use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock};
use tokio::sync::mpsc::Receiver;
use tracing::field::display;
use tracing::{Level, debug, enabled};

/// The log target, for filtering.
const REQUEST: &str = "request";
/// The steps kept for consoles, enough for about 200 requests. Each takes at most 700 bytes.
const STEPS_MAX: usize = 1_024;

/// The maximum number of tracked peer jobs, matching the total that peers may run here.
const JOBS_MAX: usize = 8_192;

/// The most recent request steps.
#[derive(Debug)]
pub(crate) struct RequestLog {
    inner: Mutex<Inner>,
    /// Builds spans for the same requests when trace export is enabled.
    spans: OnceLock<Spans>,
}

#[derive(Debug)]
struct Inner {
    steps: Recent<RequestStep>,
    /// In-progress peer jobs, keyed by their reply stream.
    jobs: BTreeMap<StreamId, JobId>,
}

impl RequestLog {
    pub(crate) const fn new() -> Self {
        Self {
            inner: Mutex::new(Inner {
                steps: Recent::new(STEPS_MAX),
                jobs: BTreeMap::new(),
            }),
            spans: OnceLock::new(),
        }
    }

    /// Subscribes an exporter to finished spans. Returns `None` if there is already one.
    pub(crate) fn export(&self) -> Option<Receiver<Span>> {
        let (spans, finished) = Spans::new();
        self.spans.set(spans).ok().map(|()| finished)
    }

    /// Records the effect if it is a request step. Every effect passes through here, so unrelated
    /// ones must cost only a few comparisons.
    pub(crate) fn follow(&self, clock: &Clock, from: Source, effect: &Effect) {
        if is_of_follower(effect) {
            return;
        }
        if let Some(spans) = self.spans.get() {
            spans.follow(clock.now().wall, effect);
        }
        match effect {
            Effect::Tell(Message::Stream(stream, Reply::Reply(reply))) => {
                if let Some(step) = end_of(reply) {
                    self.job_ended(clock, *stream, step);
                }
            }
            Effect::Tell(Message::Proxy(request, request_proxy::Input::Helpers { chain, .. })) => {
                match chain {
                    Ok(chain) => helped(chain).for_each(|step| self.keep(clock, *request, step)),
                    Err(why) => self.keep(clock, *request, Step::NotHelped(*why)),
                }
            }
            Effect::Tell(message) => {
                if let Some((request, step)) = step_of(from, message) {
                    self.keep(clock, request, step);
                }
                if let Message::Worker(_, inference_worker::Input::Job { sink, job, .. }) = message
                    && let Sink::Stream(stream) = sink
                {
                    let mut inner = self.inner.locked();
                    inner.jobs.insert(*stream, job.id);
                    if inner.jobs.len() > JOBS_MAX {
                        inner.jobs.pop_first();
                    }
                }
            }
            Effect::Start(child) => {
                if let Seed::Proxy(seed) = &child.seed {
                    let model = seed.model.clone();
                    let step = Step::Received { model };
                    self.keep(clock, seed.request, step);
                    if !seed.client.is_empty() {
                        self.keep(clock, seed.request, Step::Client(seed.client.clone()));
                    }
                    if !seed.ignored.is_empty() {
                        let names = seed.ignored.clone();
                        self.keep(clock, seed.request, Step::Ignored { names });
                    }
                }
            }
            Effect::Stop(Address::Proxy(request), _) => self.stopped(clock, *request),
            Effect::Stop(..) | Effect::Watch(_) | Effect::Unwatch(_) => {}
        }
    }

    /// Stores and logs a step.
    fn keep(&self, clock: &Clock, request: RequestId, step: Step) {
        let mut origin = None;
        if let Step::Computed { origin: of, .. } = &step {
            origin = *of;
        }
        let at = clock.now().wall;
        if origin.is_none()
            && let Some(spans) = self.spans.get()
        {
            spans.on_step(at, request, &step);
        }
        // Deduplicate, because a request polls the router five times a second while it waits.
        if let Step::NotRouted { why, .. } = &step
            && self.inner.locked().last_of(request).is_some_and(
                |last| matches!(last, Step::NotRouted { why: before, .. } if before == why),
            )
        {
            return;
        }
        if matches!(step, Step::NotHelped(_)) && self.inner.locked().last_of(request) == Some(&step)
        {
            return;
        }
        write(request, &step);
        self.inner.locked().steps.push(RequestStep {
            at,
            request,
            origin,
            step,
        });
    }

    /// Records the end of a peer's job or its stream.
    pub(crate) fn job_ended(&self, clock: &Clock, stream: StreamId, step: Step) {
        if let Some(spans) = self.spans.get() {
            spans.on_job_end(clock.now().wall, stream, &step);
        }
        let Some(job) = self.inner.locked().jobs.remove(&stream) else {
            return;
        };
        let (request, attempt, origin) = (job.request, job.attempt, job.origin);
        // The transport logs a job's final reply, but an abandoned job has none.
        if step == Step::Abandoned {
            debug!(target: REQUEST, %request, attempt, origin = %origin.short(), "abandoned");
        }
        self.inner.locked().steps.push(RequestStep {
            at: clock.now().wall,
            request,
            origin: Some(origin),
            step,
        });
    }

    /// Handles a request actor stopping. If it has not reported an end, the request was abandoned.
    fn stopped(&self, clock: &Clock, request: RequestId) {
        let has_ended = self
            .inner
            .locked()
            .last_of(request)
            .is_some_and(Step::is_last);
        if !has_ended {
            self.keep(clock, request, Step::Abandoned);
        }
    }

    /// The steps from `cursor` onwards.
    pub(crate) fn after(&self, cursor: u64) -> Page<RequestStep> {
        self.inner.locked().steps.after(cursor)
    }
}

impl Inner {
    /// The latest step of a local request, if it is recent.
    fn last_of(&self, request: RequestId) -> Option<&Step> {
        let mut newest_first = self.steps.newest_first().take(STEPS_MAX / 8);
        let is_own = |it: &&RequestStep| it.request == request && it.origin.is_none();
        newest_first.find(is_own).map(|it| &it.step)
    }
}

/// Follower rounds are not attempts, and a standby runs one every second.
fn is_of_follower(effect: &Effect) -> bool {
    let attempt = if let Effect::Tell(Message::Proxy(_, input)) = effect {
        input.attempt()
    } else if let Effect::Tell(
        Message::Session(.., peer_session::Input::Open { job, .. })
        | Message::Worker(_, inference_worker::Input::Job { job, .. }),
    ) = effect
    {
        Some(job.id.attempt)
    } else {
        None
    };
    attempt.is_some_and(|it| it >= request_proxy::FOLLOWERS_FROM)
}

/// The final step for a peer's job, or `None` if this reply does not end it.
fn end_of(reply: &JobReply) -> Option<Step> {
    if let JobReply::End(end) = reply {
        return Some(Step::Finished {
            reason: end.reason,
            tokens: end.tokens,
            providers: 1,
        });
    }
    let JobReply::Refused(refused) = reply else {
        return None;
    };
    let why = refused.why.clone();
    Some(Step::Refused { why })
}

fn step_of(from: Source, message: &Message) -> Option<(RequestId, Step)> {
    if let Message::Gateway(command) = message {
        answered(command)
    } else if let Message::Proxy(request, input) = message {
        Some((*request, routed(input)?))
    } else if let Message::Session(_, provider, peer_session::Input::Open { job, .. }) = message {
        let step = Step::Sent {
            attempt: job.id.attempt,
            provider: *provider,
            tokens: job.resume.len() as u64,
        };
        Some((job.id.request, step))
    } else if let Message::Worker(device, inference_worker::Input::Job { sink, job, .. }) = message
    {
        let step = Step::Computed {
            attempt: job.id.attempt,
            device: *device,
            origin: matches!(sink, Sink::Stream(_)).then_some(job.id.origin),
            tokens: job.resume.len() as u64,
        };
        Some((job.id.request, step))
    } else if let Message::Router(router::Input::Outcome { via, result }) = message
        && let Source::Actor(Address::Proxy(request), _) = from
        && let Outcome::Lost(why) = *result
    {
        let provider = via.node();
        let step = Step::Lost { provider, why };
        Some((request, step))
    } else {
        None
    }
}

fn routed(input: &request_proxy::Input) -> Option<Step> {
    let request_proxy::Input::Routed {
        attempt,
        choice,
        others,
    } = input
    else {
        return None;
    };
    let (attempt, others) = (*attempt, others.clone());
    Some(match choice {
        Ok(choice) => Step::Routed {
            attempt,
            provider: choice.via.node(),
            why: choice.why,
            time: choice.time,
            others,
        },
        Err(why) => Step::NotRouted {
            attempt,
            why: why.clone(),
            others,
        },
    })
}

/// One step for each helper.
fn helped(chain: &Chain) -> impl Iterator<Item = Step> {
    let mut before = 0;
    chain.helpers.iter().map(move |(choice, depth)| {
        let share = depth.saturating_sub(std::mem::replace(&mut before, *depth));
        Step::Helped {
            helper: choice.via.node(),
            percent: u8::try_from((u32::from(share) * 100 + 128) / 256).unwrap_or(100),
            alone: chain.alone,
            together: chain.together,
        }
    })
}

fn answered(command: &Command) -> Option<(RequestId, Step)> {
    if let Command::Delta {
        request, offset, ..
    } = command
    {
        (*offset == 0).then_some((*request, Step::FirstText))
    } else if let Command::Finished {
        request,
        reason,
        usage,
        resumption,
        ..
    } = command
    {
        let step = Step::Finished {
            reason: *reason,
            tokens: usage.completion,
            providers: resumption.providers,
        };
        Some((*request, step))
    } else if let Command::Ignored { request, names } = command {
        let names = names.clone();
        Some((*request, Step::Ignored { names }))
    } else if let Command::Failed { request, why } = command {
        let why = why.clone();
        Some((*request, Step::Failed { why }))
    } else {
        None
    }
}

/// Formats the rejected providers with their reasons.
fn listed(others: &[Other]) -> String {
    let each = |other: &Other| format!("{}: {}", other.provider.short(), other.why);
    others.iter().map(each).collect::<Vec<_>>().join(", ")
}

fn write(request: RequestId, step: &Step) {
    if !enabled!(target: REQUEST, Level::DEBUG) {
        return;
    }
    match step {
        Step::Received { model } => debug!(target: REQUEST, %request, model = &**model, "received"),
        Step::Routed {
            attempt,
            provider,
            why,
            time,
            others,
        } => {
            let (provider, others) = (provider.short(), listed(others));
            let expected_ms = time.0 / 1_000;
            debug!(
                target: REQUEST, %request, attempt, %provider, %why, expected_ms, others, "routed"
            );
        }
        Step::NotRouted {
            attempt,
            why,
            others,
        } => {
            debug!(target: REQUEST, %request, attempt, %why, others = listed(others), "not routed");
        }
        Step::Sent {
            attempt,
            provider,
            tokens,
        } => {
            let (provider, tokens) = (provider.short(), Some(tokens).filter(|it| **it > 0));
            debug!(target: REQUEST, %request, attempt, %provider, tokens, "{}", step.name());
        }
        Step::Computed {
            attempt,
            device,
            origin,
            tokens,
        } => {
            let device = Address::Worker(*device);
            let origin = origin.map(|origin| display(origin.short()));
            debug!(target: REQUEST, %request, attempt, origin, %device, tokens, "{}", step.name());
        }
        Step::Lost { provider, why } => {
            debug!(target: REQUEST, %request, provider = %provider.short(), %why, "lost");
        }
        Step::FirstText | Step::Abandoned => debug!(target: REQUEST, %request, "{}", step.name()),
        Step::Finished {
            reason,
            tokens,
            providers,
        } => debug!(target: REQUEST, %request, ?reason, tokens, providers, "finished"),
        Step::Failed { why } => debug!(target: REQUEST, %request, %why, "failed"),
        Step::Helped { helper, .. } => {
            debug!(target: REQUEST, %request, helper = %helper.short(), %step, "shared prefill");
        }
        Step::NotHelped(why) => debug!(target: REQUEST, %request, %why, "{}", step.name()),
        // The gateway logs these.
        Step::Client(_) => {}
        Step::Ignored { names } => debug!(target: REQUEST, %request, names = &**names, "ignored"),
        // Only the transport sees these, and it logs them itself.
        Step::Refused { .. } => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kernel::scripted;
    use messages::router::{Because, Choice, NoRoute, Via, Why};
    use messages::{DeviceId, List, NodeId};

    #[test]
    fn deduplicates_repeated_routing_failures() {
        let (log, clock, request) = (
            RequestLog::new(),
            Clock::start(),
            RequestId { boot: 1, n: 1 },
        );
        let busy = NoRoute::Busy { retry_after_ms: 1 };
        for (attempt, why) in (1..).zip([NoRoute::NoneLeft, NoRoute::NoneLeft, busy]) {
            let routed = request_proxy::Input::Routed {
                attempt,
                choice: Err(why),
                others: List::new(),
            };
            let told = Effect::Tell(Message::Proxy(request, routed));
            log.follow(&clock, Source::World, &told);
        }
        assert_eq!(log.after(0).events.len(), 2);
    }

    #[test]
    fn routed_step_includes_time_estimate_if_known() {
        for time in [0, 7_000] {
            let choice = Choice {
                preset: messages::preset::Preset::default(),
                via: Via::Local(NodeId([1; 32]), DeviceId(0)),
                advert: scripted::advert(),
                why: Why {
                    is_peer: false,
                    because: Because::Only,
                    left_out: 0,
                },
                time: messages::Micros(time),
                prompt_pace: 0,
                kept: None,
            };
            let step = routed(&request_proxy::Input::Routed {
                attempt: 1,
                choice: Ok(Box::new(choice)),
                others: List::new(),
            });
            assert!(
                matches!(step, Some(Step::Routed { time: it, .. }) if it == messages::Micros(time))
            );
        }
    }
}
