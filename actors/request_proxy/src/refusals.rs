//! What providers have refused and why, to choose the client's error if none is left.

use crate::answer::Answer;
use crate::limits::Limits;
use crate::request::Request;
use messages::limits::REASON_BYTES_MAX;
use messages::request_proxy::{Failure, GaveUp};
use messages::router::{Loss, Other};
use messages::unserved::EngineError;
use messages::{Label, NodeId, Refusal};
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Refusals {
    /// The engine error reported since the last token, if any.
    engine_error: Option<EngineError>,
    /// Why a provider cannot rerank or infill. Another provider may be able to.
    unable: Option<Label<REASON_BYTES_MAX>>,
    /// The longest context that proved too short, and the prompt's length in tokens.
    exceeded: Option<(u32, u32)>,
    limits: Limits,
    /// Whether the last provider was dropped because the audience was narrowed.
    was_narrowed: bool,
    /// Whether the last provider was asked to continue an answer.
    continues: bool,
}

/// The state of a request that a refusal meets.
#[derive(Clone, Copy)]
pub(crate) struct Refused<'a> {
    pub(crate) request: &'a Request,
    pub(crate) answer: &'a Answer,
    pub(crate) provider: Option<NodeId>,
    /// Whether the provider is paused for the client.
    pub(crate) is_paused: bool,
}

impl Refusals {
    pub(crate) fn on_asked(&mut self, provider: NodeId, answer: &Answer) {
        (self.was_narrowed, self.continues) = (false, answer.has_begun());
        self.limits.on_asked(provider);
    }

    /// Records the providers that the router skipped.
    pub(crate) fn on_routed(&mut self, others: &[Other]) {
        self.limits.on_routed(others);
    }

    pub(crate) const fn on_narrowed(&mut self) {
        self.was_narrowed = true;
    }

    /// An engine's error does not explain what happens after progress or another kind of loss.
    pub(crate) fn forget_engine_error(&mut self) {
        self.engine_error = None;
    }

    /// How the attempt is lost, or the request's error if no other provider would do better.
    pub(crate) fn judge(&mut self, why: Refusal, at: Refused<'_>) -> Result<Loss, Failure> {
        let fresh = !at.answer.has_begun();
        Ok(match why {
            // Another computer may have enough memory for a longer context.
            Refusal::ContextExceeded { context, prompt } if fresh => {
                self.exceeded = self.exceeded.max(Some((context, prompt)));
                Loss::TooShort
            }
            // Upstream servers differ in what they support, even for the same model name.
            Refusal::Unsupported(why) if fresh && at.request.is_special_task() => {
                self.unable = Some(why);
                Loss::Unfit
            }
            // A grammar can lead nowhere in the middle of an answer.
            Refusal::Unsupported(why) if fresh || !self.continues => {
                return Err(Failure::Unsupported(Label::truncated(&why)));
            }
            Refusal::NotUnderstood => {
                self.unable = fresh.then(|| Label::truncated(OUTDATED));
                Loss::Unfit
            }
            // Each provider counts separately.
            Refusal::Limited(limit) => {
                if let Some(provider) = at.provider {
                    self.limits.on_limited(provider, limit);
                }
                Loss::Unfit
            }
            Refusal::Busy { retry_after_ms } => Loss::Busy(retry_after_ms),
            // Another provider has already accepted the request, so only this one is at fault.
            Refusal::ContextExceeded { .. } | Refusal::Unsupported(_) | Refusal::PromptMismatch => {
                Loss::Unfit
            }
            // A provider briefly serves no models while its engine restarts.
            Refusal::NoModel => Loss::NoModel,
            Refusal::NotAdmitted => Loss::NotAdmitted,
            Refusal::EngineFailed(error) => {
                self.engine_error = Some(error).filter(|it| !it.is_empty());
                Loss::EngineFailed
            }
            Refusal::Draining => Loss::Leaving,
            Refusal::TooSlow if at.is_paused => Loss::TooSlow,
            Refusal::TooSlow => Loss::Failed,
        })
    }

    /// The longest context that proved too short.
    pub(crate) fn short_context(&self) -> u32 {
        self.exceeded.map_or(0, |(context, _)| context)
    }

    /// The error if a provider's context was too short for the prompt.
    pub(crate) fn too_long(&self) -> Option<Failure> {
        (self.exceeded).map(|(context, prompt)| Failure::ContextExceeded { context, prompt })
    }

    pub(crate) const fn has_unable(&self) -> bool {
        self.unable.is_some()
    }

    pub(crate) const fn was_narrowed(&self) -> bool {
        self.was_narrowed
    }

    /// Whether every provider tried has reported a daily limit.
    pub(crate) fn is_limited_everywhere(&self) -> bool {
        self.limits.are_everywhere()
    }

    /// The error when no provider is left after so many attempts. `busy_for` is the retry delay, if
    /// every provider was full.
    pub(crate) fn failure(
        &mut self,
        (request, answer): (&Request, &Answer),
        (attempts, why): (u32, GaveUp),
        busy_for: Option<u32>,
    ) -> Failure {
        if attempts == 0 && !request.is_open() || self.was_narrowed {
            return request.unwanted();
        }
        if let Some(failure) = self.limits.failure().filter(|_| !answer.has_begun()) {
            return failure;
        }
        let has_only_refusals = !answer.has_begun() && self.engine_error.is_none();
        if let Some(why) = self
            .unable
            .take()
            .filter(|_| has_only_refusals && busy_for.is_none())
        {
            return Failure::Unsupported(Label::truncated(&why));
        }
        kernel::sometimes!(true, "request: it gives up");
        let busy_for = busy_for.filter(|_| answer.log().is_empty());
        kernel::sometimes!(
            busy_for.is_some(),
            "request: all providers are full for too long"
        );
        match busy_for {
            Some(retry_after_ms) => Failure::Busy { retry_after_ms },
            None => Failure::ProvidersLost {
                attempts,
                why,
                engine_error: self.engine_error.take(),
            },
        }
    }
}

/// The error when no provider understands the job.
const OUTDATED: &str = "The computers that have this model run an older version of mesh-node, \
                        which cannot do this. Update them.";
