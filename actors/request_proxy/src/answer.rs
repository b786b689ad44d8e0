//! The answer so far: its tokens and text, and what its first provider said about the prompt.

use crate::log::Log;
use crate::text::Pipeline;
use messages::ports::gateway;
use messages::request_proxy::Seed;
use messages::router::Via;
use messages::wire::Accepted;
use messages::{Compute, EndReason, ModelAdvert, ModelId, RequestId, TokenPiece, Usage};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(crate) struct Answer {
    log: Log,
    text: Pipeline,
    start: Start,
    /// Usage reported by the provider's upstream server; overrides the local counts.
    reported: Option<Usage>,
    /// Whether a provider may have copied another's cache for this request.
    has_moved_cache: bool,
    /// Whether the provider's context is full. The answer is then complete unless another provider
    /// has a longer context.
    fills_context: bool,
}

/// How the last provider to accept before the first token has read the prompt.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Start {
    first: Option<(Accepted, ModelAdvert)>,
    /// Prompt tokens that were already cached there.
    reused: u32,
}

impl Answer {
    pub(crate) fn new(seed: &Seed) -> Self {
        Self {
            log: Log::new(seed.max_tokens),
            text: Pipeline::of(seed),
            start: Start::default(),
            reported: None,
            has_moved_cache: false,
            fills_context: false,
        }
    }

    /// Takes the token limit and the stop strings of a model's defaults, before it has begun.
    pub(crate) fn apply_limits(&mut self, seed: &Seed) {
        (self.log, self.text) = (Log::new(seed.max_tokens), Pipeline::of(seed));
    }

    pub(crate) const fn log(&self) -> &Log {
        &self.log
    }

    /// Whether a provider has accepted the job.
    pub(crate) const fn has_begun(&self) -> bool {
        self.start.first.is_some()
    }

    /// The model that every later provider must have.
    pub(crate) fn model(&self) -> Option<ModelId> {
        self.start.first.as_ref().map(|(_, advert)| advert.model)
    }

    fn accepted(&self) -> Option<&Accepted> {
        self.start.first.as_ref().map(|(accepted, _)| accepted)
    }

    /// What the next provider must match, once there are tokens to resume from.
    pub(crate) fn resumed_from(&self) -> Option<&Accepted> {
        self.accepted().filter(|_| !self.log.is_empty())
    }

    /// The prompt's length in tokens, as reported by a provider.
    pub(crate) fn prompt_tokens(&self) -> u32 {
        self.accepted().map_or(0, |it| it.prompt_tokens)
    }

    /// Whether only the End is missing. A zero-token answer is complete once it is accepted.
    pub(crate) const fn is_whole(&self) -> bool {
        self.has_begun() && self.log.is_full()
    }

    pub(crate) const fn fills_context(&self) -> bool {
        self.fills_context
    }

    /// Whether another provider can take over, by resuming from token ids or by starting again.
    pub(crate) fn may_move(&self) -> bool {
        self.resumed_from().is_none_or(|it| it.compute.resumable)
    }

    /// Whether a provider that offers this can continue it.
    pub(crate) fn may_move_to(&self, advert: &ModelAdvert) -> bool {
        self.model().is_none_or(|it| it == advert.model)
            && (advert.compute.resumable || self.log.is_empty())
    }

    /// Whether a provider that has accepted the job like this would continue the same answer.
    pub(crate) fn agrees_with(&self, accepted: &Accepted) -> bool {
        (self.resumed_from())
            .is_none_or(|it| it.prompt == accepted.prompt && accepted.compute.resumable)
    }

    pub(crate) fn on_accepted(&mut self, accepted: Accepted, advert: ModelAdvert) {
        self.reported = None;
        if self.log.is_empty() {
            self.start.first = Some((accepted, advert));
            self.on_reused(0);
        }
    }

    pub(crate) const fn on_reused(&mut self, tokens: u32) {
        // Cache hits after a failover save the client nothing, so they are not reported.
        if self.log.is_empty() && !self.has_moved_cache {
            self.start.reused = tokens;
        }
    }

    pub(crate) const fn on_usage(&mut self, usage: Usage) {
        self.reported = Some(usage);
    }

    pub(crate) const fn on_cache_moved(&mut self) {
        self.has_moved_cache = true;
    }

    pub(crate) const fn on_context_full(&mut self) {
        self.fills_context = true;
    }

    /// The next provider's `Accepted` overwrites this, so a stalled attempt keeps a copy.
    pub(crate) fn start(&self) -> Start {
        self.start.clone()
    }

    pub(crate) fn return_to(&mut self, start: Start) {
        (self.start, self.reported) = (start, None);
    }

    /// Logs tokens and appends their text. Returns the end reason if the answer is over. Works
    /// token by token, because tokens after a stop string must not count.
    pub(crate) fn take(
        &mut self,
        tokens: &[TokenPiece],
        (via, compute): (Via, Compute),
        text: &mut String,
    ) -> Option<EndReason> {
        self.fills_context = false;
        for token in tokens {
            if !self.log.push(token.id, via, compute) {
                // The provider exceeded the token limit in its job.
                return Some(EndReason::Length);
            }
            if self.text.feed(&token.bytes, text) {
                return Some(EndReason::Stop);
            }
        }
        None
    }

    /// The text that was held back for a stop string.
    pub(crate) fn flush(&mut self) -> String {
        self.text.finish()
    }

    /// The last message to the gateway, after `total` bytes of text.
    pub(crate) fn finished(
        &self,
        request: RequestId,
        reason: EndReason,
        total: u64,
    ) -> gateway::Command {
        let prompt = self.prompt_tokens();
        let usage = self.reported.unwrap_or_else(|| Usage {
            prompt,
            completion: self.log.len(),
            cached: self.start.reused.min(prompt),
        });
        gateway::Command::Finished {
            request,
            reason,
            usage,
            total,
            resumption: self.log.resumption(),
            stop: self.text.stopped_by,
        }
    }

    pub(crate) fn invariants(&self) {
        assert!(self.has_begun() || self.log.is_empty(), "tokens of nobody");
        self.log.invariants();
        self.text.invariants();
    }
}
