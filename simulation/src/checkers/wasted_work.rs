//! Checks that, before the first fault, no long prefill is abandoned for a node that is no faster,
//! and no turn of a long conversation is prefilled twice. A job may leave a provider that is busy
//! with other jobs.

use super::{Checker, EventContext, Findings, Seen};
use crate::drivers::engine::prefill::prefixes;
use crate::event::NodeIndex;
use messages::inference_worker::Input;
use messages::ports::engine::{Command, Drawn, Event};
use messages::request_proxy::FOLLOWERS_FROM;
use messages::{Digest, Job, JobId, Message, Micros, NodeId, RequestId};
use std::collections::BTreeMap;

/// Below this length, repeating the prefill can be faster than routing to the cache.
const LONG_TOKENS: u32 = 1_024;

#[derive(Debug, Default)]
pub(super) struct WastedWork {
    paces: BTreeMap<NodeIndex, Micros>,
    has_faults: bool,
    /// The latest attempt of each request.
    attempts: BTreeMap<(NodeId, RequestId), Attempt>,
    /// The node that served each prompt.
    answered: BTreeMap<Digest, NodeIndex>,
}

#[derive(Debug)]
struct Attempt {
    node: NodeIndex,
    prompt: Digest,
    is_running: bool,
    was_alone: bool,
    has_answered: bool,
    /// Tokens from earlier turns that missed the cache.
    uncached: u32,
}

impl WastedWork {
    pub(super) fn new(paces: BTreeMap<NodeIndex, Micros>) -> Self {
        Self {
            paces,
            ..Self::default()
        }
    }

    fn attempt(&mut self, node: NodeIndex, job: JobId) -> Option<&mut Attempt> {
        let attempt = self.attempts.get_mut(&(job.origin, job.request));
        attempt.filter(|it| it.node == node && job.attempt < FOLLOWERS_FROM)
    }

    fn is_idle(&self, node: NodeIndex) -> bool {
        !(self.attempts.values()).any(|it| it.is_running && it.node == node)
    }

    fn on_begin(&mut self, node: NodeIndex, job: &Job, found: &mut Findings) {
        let (prefixes, request) = (prefixes(job, &job.id.origin.0), job.id.request);
        let (prompt, tokens) = prefixes.last().copied().unwrap_or_default();
        let is_as_fast = |other: NodeIndex| self.paces.get(&other) <= self.paces.get(&node);
        if let Some(left) = self.attempts.remove(&(job.id.origin, request))
            && tokens >= LONG_TOKENS
            && left.was_alone
            && is_as_fast(left.node)
        {
            let left = left.node;
            found.report(
                node,
                format!("request {request} left node {left}, which is as fast"),
            );
        }
        let could_serve = |at: &NodeIndex| *at == node || is_as_fast(*at) && self.is_idle(*at);
        let earlier = prefixes.iter().rfind(|(key, tokens)| {
            *tokens >= LONG_TOKENS && self.answered.get(key).is_some_and(could_serve)
        });
        let attempt = Attempt {
            node,
            prompt,
            is_running: true,
            has_answered: false,
            was_alone: self.is_idle(node),
            uncached: earlier.map_or(0, |it| it.1),
        };
        for other in self.attempts.values_mut().filter(|it| it.is_running) {
            other.was_alone &= other.node != node;
        }
        self.attempts.insert((job.id.origin, request), attempt);
    }

    fn on_end(&mut self, node: NodeIndex, job: JobId, found: &mut Findings) {
        let Some(attempt) = self.attempt(node, job) else {
            return;
        };
        attempt.is_running = false;
        let (request, tokens, prompt) = (job.request, attempt.uncached, attempt.prompt);
        if tokens > 0 {
            found.report(
                node,
                format!("request {request} had {tokens} tokens read again"),
            );
        }
        if attempt.has_answered {
            self.answered.insert(prompt, node);
        }
    }

    fn on_event(&mut self, node: NodeIndex, event: &Event) {
        if let Event::Reused { job, tokens } = event
            && let Some(attempt) = self.attempt(node, *job)
        {
            attempt.uncached = attempt.uncached.saturating_sub(*tokens);
        } else if let Event::Stepped(parts) = event {
            for part in parts.iter().filter(|it| it.drawn != Drawn::Later) {
                if let Some(attempt) = self.attempt(node, part.job) {
                    attempt.has_answered = true;
                }
            }
        }
    }
}

impl Checker for WastedWork {
    fn see(&mut self, at: &EventContext, seen: &Seen<'_>, found: &mut Findings) {
        self.has_faults |= matches!(seen, Seen::Fault);
        if self.has_faults {
            return;
        }
        for (_, message) in seen.told() {
            if let Message::Engine(_, Command::Begin(job)) = message
                && job.options.transfer.follow.is_none()
            {
                self.on_begin(at.node, job, found);
            } else if let Message::Engine(_, Command::End(job)) = message {
                self.on_end(at.node, *job, found);
            } else if let Message::Worker(_, Input::Engine(event)) = message {
                self.on_event(at.node, event);
            }
        }
    }
}
