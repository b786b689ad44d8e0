//! The client's request, and the jobs and permits that are made from it.

use crate::answer::Answer;
use crate::attempt::Attempt;
use crate::permit::is_worth_copying;
use kernel::{Entropy, Outbox};
use messages::limits::{PROMPT_BYTES_MAX, TOKENS_MAX};
use messages::preset::Preset;
use messages::request_proxy::{Failure, Seed};
use messages::router::{CacheLocation, Choice, Via};
use messages::wire::cache::{Permit, Source};
use messages::{
    Audience, Job, JobId, Label, Message, ModelId, Output, Prompt, RequestId, Sampling, Scope,
    Token, inference_worker, peer_session,
};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(crate) struct Request {
    /// As the client sent it.
    seed: Seed,
    /// With the model's defaults applied. Resolved once per model, so that every provider gets the
    /// same job.
    resolved: Option<(ModelId, Option<Box<Seed>>)>,
    /// Whether the answer began on an upstream server, which cannot defer tools.
    describes_all_tools: bool,
    /// The sampling seed, shared by all attempts.
    draw: u64,
    /// Generates span ids and the tokens of permits.
    entropy: Entropy,
}

impl Request {
    pub(crate) fn new(seed: Seed, mut entropy: Entropy) -> Self {
        Self {
            draw: seed.seed.unwrap_or_else(|| entropy.number()),
            seed,
            resolved: None,
            describes_all_tools: false,
            entropy,
        }
    }

    pub(crate) const fn id(&self) -> RequestId {
        self.seed.request
    }

    /// As the client sent it.
    pub(crate) const fn seed(&self) -> &Seed {
        &self.seed
    }

    /// With the model's defaults applied.
    pub(crate) fn resolved(&self) -> &Seed {
        let resolved = self.resolved.as_ref().and_then(|(_, it)| it.as_deref());
        resolved.unwrap_or(&self.seed)
    }

    /// Returns whether the audience is smaller now.
    pub(crate) fn narrow(&mut self, audience: &Audience) -> bool {
        self.seed.audience.narrow(audience)
    }

    pub(crate) const fn is_background(&self) -> bool {
        self.seed.options.scope.is_background
    }

    /// Whether the request is for reranking, infill or word timestamps.
    pub(crate) const fn is_special_task(&self) -> bool {
        matches!(self.seed.prompt, Prompt::Pair { .. } | Prompt::Infill(_))
            || matches!(self.seed.options.output, Output::Relevance | Output::Words)
    }

    /// Whether the client has placed no restriction on the choice of computers.
    pub(crate) const fn is_open(&self) -> bool {
        self.seed.wish.is_none() && self.seed.audience.is_anyone()
    }

    /// The error if the client's restrictions rule out every provider.
    pub(crate) fn unwanted(&self) -> Failure {
        match self.seed.wish {
            Some(_) => Failure::Unsupported(Label::truncated(UNWANTED)),
            None => Failure::OutsideAudience,
        }
    }

    /// Whether an attempt may go on under the present audience.
    ///
    /// A split model picks helpers from its job's audience, so it needs a new job. A model that was
    /// not loaded yet may turn out to be split.
    pub(crate) fn may_keep(&self, attempt: &Attempt) -> bool {
        let advert = &attempt.advert;
        let is_whole = advert.compute.is_loaded() && advert.details.split.helpers.is_empty();
        is_whole && (self.seed.audience).includes_offer(attempt.via, advert)
    }

    /// The provider's `claimed` prompt length, capped since a token is at least one byte.
    pub(crate) fn prompt_tokens_at_most(&self, claimed: u32) -> u32 {
        let (prompt, options) = (&self.resolved().prompt, &self.resolved().options);
        let marks = TEMPLATE_TOKENS + prompt.texts().len() * MESSAGE_TOKENS;
        let pictures = options.media.files.len() * PICTURE_TOKENS;
        let most = prompt.len() + options.weight() + marks + pictures;
        claimed.min(u32::try_from(most.min(TOKENS_MAX)).unwrap_or(u32::MAX))
    }

    /// Prepares for an attempt at this provider, with its model's defaults. The model is fixed once
    /// a provider has accepted the job, and the prompt once the answer has a token.
    pub(crate) fn resolve(&mut self, choice: &Choice, answer: &mut Answer) -> Result<(), Failure> {
        if answer.log().is_empty() {
            self.describes_all_tools = !choice.advert.compute.resumable;
        }
        let model = choice.advert.model;
        if answer.has_begun() || self.resolved.as_ref().is_some_and(|it| it.0 == model) {
            return Ok(());
        }
        let filled = (choice.preset != Preset::default()).then(|| {
            let mut seed = Box::new(self.seed.clone());
            choice.preset.fill(&mut seed);
            seed
        });
        self.resolved = Some((model, filled));
        let seed = self.resolved();
        if seed.prompt.len() > PROMPT_BYTES_MAX {
            let (context, prompt) = (choice.advert.context, seed.prompt.estimated_tokens());
            return Err(Failure::ContextExceeded { context, prompt });
        }
        answer.apply_limits(seed);
        Ok(())
    }

    /// The job with this attempt number, which continues the answer.
    pub(crate) fn job(&mut self, choice: &Choice, answer: &Answer, attempt: u32) -> Box<Job> {
        let span = self.entropy.number();
        let (seed, log) = (self.resolved(), answer.log());
        let mut prompt = seed.prompt.clone();
        if let Prompt::Infill(infill) = &mut prompt {
            infill.tokens = (!log.is_empty()).then(|| answer.prompt_tokens());
        }
        let mut options = seed.options.clone();
        options.scope = Scope {
            is_passage: options.scope.is_passage,
            is_background: self.is_background(),
            ..self.seed.audience.scope(choice.via.node(), &choice.advert)
        };
        let mut job = Box::new(Job {
            id: JobId {
                origin: seed.me,
                request: seed.request,
                attempt,
            },
            trace: seed.trace.under(span),
            model: choice.advert.model,
            prompt,
            template_time: seed.arrived,
            sampling: Sampling {
                temperature_e6: seed.temperature_e6,
                top_p_e6: seed.top_p_e6,
                seed: seed.seed.unwrap_or(self.draw),
            },
            max_tokens: seed.max_tokens,
            resume: log.resume(),
            // The prompt digest only has to match when there are tokens to resume from.
            expect: answer.resumed_from().map(|it| it.prompt),
            tenant: seed.tenant,
            options,
        });
        if self.describes_all_tools {
            job.describe_deferred_tools();
        }
        job
    }

    /// A secret that two providers share.
    pub(crate) fn token(&mut self) -> Token {
        Token(self.entropy.number())
    }

    /// Sends a permit to the cache's provider if copying is worthwhile. Returns the job's source.
    pub(crate) fn permit(
        &mut self,
        kept: CacheLocation,
        to: &Choice,
        out: &mut Outbox,
    ) -> Option<Source> {
        if !is_worth_copying(&kept, to) || !self.seed.audience.includes_provider(kept.via) {
            return None;
        }
        let source = Source {
            node: kept.via.node(),
            device: kept.device,
            token: self.token(),
        };
        let permit = Box::new(Permit {
            source,
            target: to.via.node(),
            model: kept.model,
            tenant: self.seed.tenant,
            request: kept.request,
        });
        out.tell(match kept.via {
            Via::Local(_, device) => {
                let session = None;
                Message::Worker(device, inference_worker::Input::Permit { session, permit })
            }
            Via::Peer(network, peer) => {
                Message::Session(network, peer, peer_session::Input::Permit(permit))
            }
        });
        Some(source)
    }
}

/// Some templates add a page-long system prompt.
const TEMPLATE_TOKENS: usize = 512;
/// Per-message overhead: the role and delimiter tokens.
const MESSAGE_TOKENS: usize = 16;
/// On a CPU, images are scaled to half of this. A GPU uses more tokens but needs only seconds.
const PICTURE_TOKENS: usize = 2_048;
/// The error when the `x-mesh-node` header rules out every provider.
const UNWANTED: &str = "The chosen computer does not offer this model right now. Check the \
                        `x-mesh-node` header: `mesh-node status --json` shows which computers \
                        offer it.";
