//! RequestProxy: serves one request.
//!
//! # Role
//! Finds a provider for one client request, forwards its answer, and fails over when the provider
//! is lost. Owns the token log and the text sent so far. The gateway spawns it, and it stops when
//! the answer ends.
//!
//! # Inputs
//! `request_proxy::Input`: `Routed` from the router; `Opened` and `NotOpened` from a session;
//! `Reply` from a stream or a worker; `Sending` and `StreamEnded` from a stream; `Silent` from a
//! session; `Client`, `Taken`, `Narrow` and `ClientGone` from the gateway. `Down` for the gateway
//! and for the current worker or stream.
//!
//! # Output
//! To the router: `Route`, and one `Outcome` per attempt. To a provider: the job, flow control and
//! cancellation. To the gateway: `Started` once, then `Delta`s, then exactly one `Finished` or
//! `Failed`, unless the client disconnected. `Ignored` reports parameters that a provider drops.
//! Each job carries the request's trace, with a separate span per attempt.
//!
//! A `Delta` is sent only after the previous one is `Taken`, and carries all text buffered in the
//! meantime. The buffer is flushed when the answer ends, so a slow gateway has at most two per
//! request in its mailbox. While there is no text, an `Interim` (prefill progress, or a tool call
//! preview) is sent instead of a `Delta`.
//!
//! *Routing*: waiting for the router to choose a provider. *Opening*: the job was sent, with no
//! reply yet. *Streaming*: the provider has replied. *Suspecting*: the provider is overdue; it may
//! still recover while the router looks for another. *Done*: the request has ended.
//!
//! "route" queries the router, "ask" sends the job to a provider, "cancel" withdraws it, "flow"
//! forwards Full or Ready; "begin" is Started, or Moved after a failover; "text", "end" and "fail"
//! are Delta, Finished and Failed; "quit" stops without notifying the gateway. `>` and a letter
//! give the next phase (`>U` is Suspecting, `>X` is Done); "·" means no effect, and "later" marks
//! the effect of a deadline that this input sets. "another" is an actor or message unrelated to the
//! attempt. Inputs without a row send nothing. Every attempt sends its Outcome when it ends.
//!
//! | input         | Routing | Opening        | Streaming      | Suspecting         | Done   |
//! |---------------|---------|----------------|----------------|--------------------|--------|
//! | Started       | route   | ·              | ·              | ·                  | ·      |
//! | routed        | ask >O  | ·              | ·              | cancel ask >O      | ·      |
//! | unknown model | fail >X | ·              | ·              | ·                  | ·      |
//! | Opened        | cancel  | ·              | ·              | ·                  | cancel |
//! | Opened, late  | cancel  | cancel         | cancel         | cancel             | cancel |
//! | NotOpened     | ·       | route >R       | route >R       | route >R           | ·      |
//! | Accepted      | ·       | begin >S       | ·              | ·                  | ·      |
//! | Tokens        | ·       | cancel route >R | text           | text >S            | ·      |
//! | Tokens, gap   | ·       | cancel route >R | cancel route >R | cancel route >R    | ·      |
//! | Tokens, stop  | ·       | cancel route >R | text cancel end >X | text cancel end >X | ·      |
//! | Beacon        | ·       | >S             | ·              | >S                 | ·      |
//! | Beacon, still | ·       | >S             | ·              | ·                  | ·      |
//! | Waits         | ·       | route          | route          | ·                  | ·      |
//! | Limited       | ·       | route >R       | route >R       | route >R           | ·      |
//! | End           | ·       | cancel route >R | end >X         | end >X             | ·      |
//! | Refused       | ·       | route >R       | route >R       | route >R           | ·      |
//! | no context    | ·       | route >R       | route >R       | route >R           | ·      |
//! | StreamEnded   | ·       | route >R       | route >R       | route >R           | ·      |
//! | Silent        | ·       | route >U       | route >U       | ·                  | ·      |
//! | stream down   | ·       | later route >R | later route >R | later route >R     | ·      |
//! | worker down   | ·       | route >R       | route >R       | route >R           | ·      |
//! | gateway down  | quit >X | cancel quit >X | cancel quit >X | cancel quit >X     | ·      |
//! | ClientGone    | quit >X | cancel quit >X | cancel quit >X | cancel quit >X     | ·      |
//! | Full          | ·       | flow           | flow           | flow >S            | ·      |
//! | Taken         | text    | text           | text           | text               | ·      |
//! | Narrow        | ·       | cancel route >R | cancel route >R | cancel route >R    | ·      |
//! | job returned  | ·       | route >R       | route >R       | route >R           | ·      |
//! | job busy      | ·       | route >R       | route >R       | route >R           | ·      |
//! | route returned | later route | ·              | ·              | later route        | ·      |
//! | text returned | fail >X | cancel fail >X | cancel fail >X | cancel fail >X     | ·      |
//! | overdue       | route   | route >U       | route >U       | route              | ·      |
//! | out of time   | fail >X | cancel fail >X | cancel fail >X | cancel fail >X     | ·      |
//!
//! # Invariants
//! No token is repeated or missing: the log is contiguous, and text comes only from logged tokens.
//! Sent text never changes. There is exactly one Finished or Failed, and nothing after it. A job
//! resumes only on a provider that serves the same model, supports resuming and derives the same
//! prompt tokens. At most [`ATTEMPTS_MAX`] attempts are counted. An attempt is not counted if it is
//! refused as Busy, if it leaves a queue for a free slot elsewhere, or if it is replaced before any
//! reply while the total is below `router::EXCLUDED_MAX`.
//!
//! Progress means a new token, a `Progress` that increased and is within the prompt, or a Beacon
//! whose step count increased within the attempt. An answer may run as long as tokens or `Progress`
//! keep arriving; without them it fails at the client's timeout. These cases end the request, or
//! trigger a failover, sooner:
//!
//! - Resets, crashes, early ends and refusals, before or after Accepted: 16 such attempts, or 3 s
//!   after first running out of providers. Only a token resets the 3 s. If just one provider
//!   accepted and lost the job, the request waits until at least 10 s after its last progress,
//!   since that provider may return. It also waits 10 s if it lost a provider while another's
//!   engine is restarting.
//! - Silence, a partial frame, a repeated Accepted, replies to other attempts, duplicate or empty
//!   Tokens, a Beacon that does not advance: the provider is suspected after a timeout based on its
//!   pace, then replaced. With no other provider, the limit is 10 s for the attempt, and 13 s
//!   including the search and all later attempts.
//! - The same faults on successive providers: 30 s without progress.
//! - Slow or stalled prefill, measured by this node's clock: fail over as soon as the router
//!   expects another provider to finish in half the time (`progress.rs`).
//! - Advancing Beacons without a token or a `Progress`: fail over after 10 s, or 60 s before
//!   Accepted, doubled with each suspicion. A long prompt is allowed the time a slow computer needs
//!   for the remaining prefill; in a queue and between tokens, 20 ms per prompt token. With no
//!   other provider, the client's timeout applies.
//! - Sporadic tokens: the pace-based timeout, at most 10 s without an advancing Beacon; with such
//!   Beacons, the limits above. Tokens without text count against `max_tokens` and the provider's
//!   context.
//! - Busy: 0.9 s, or the limits of the first case once a provider has accepted the job. Busy after
//!   another reply counts as an attempt.
//! - `PromptMismatch`, or Accepted with a different prompt after the first token: the provider is
//!   excluded permanently; 16 attempts. Accepted with a different `compute` changes no limit. A
//!   provider that has sent tokens and does not support resuming cannot be replaced: the request
//!   fails after 10 s of silence.
//! - A slow upload of the job that advances every second: the client's timeout. The job is not
//!   queued yet, so it has no queue position to lose.
//! - A sleeping computer: 90 s, with status updates to the client, then 10 s for it to start
//!   serving (`waking.rs`).
//! - All these limits are suspended while the client applies backpressure, and while a
//!   background request waits for spare capacity (`background.rs`).
//!
//! A provider that sends Waits after Accepted is requesting a handover. It keeps the job until
//! another provider accepts it (`handover.rs`). A suspected provider that has prefilled 1,024
//! tokens keeps its job for 10 s, and takes the request back if it is ahead again by then
//! (`stalled.rs`).
//!
//! A long conversation moves with its KV cache, under a permit from this request (`permit.rs`). A
//! follower copies the cache while the provider keeps decoding, before a handover or as a standby
//! (`follower.rs`). Follower jobs are not attempts, and the table omits them. A standby may finish
//! its round after the answer ends, which delays the request's stop. `Seen` lists the computers
//! that received the request but did not answer it (`witnesses.rs`).
//!
//! Idle computers may prefill the first layers of a long prompt (`helpers.rs`). Their jobs are not
//! attempts either. They are named to the client first, and end with the provider's prefill.
//!
//! No job or permit is sent outside the request's audience. Narrowing the audience immediately
//! cancels the jobs it excludes, and the answer resumes elsewhere (`narrowing.rs`).
//!
//! An answer that fills its provider's context resumes on a provider with a longer one. If there is
//! none, it ends with the reason `length`.
//!
//! # Failure
//! The actor itself never fails. Any provider fault ends the attempt. A Delta that is returned
//! because the gateway's mailbox is full fails the request, since an answer with a gap must not
//! look complete. If a later Delta arrives first, the gateway detects the gap from its offset.
//!
//! # After restart
//! The actor is Temporary and is not restarted. The gateway sees it exit and sends one clear error;
//! streams and workers drop its job.

mod attempt;
mod background;
mod conversation;
mod delivery;
mod failover;
mod follower;
mod handover;
mod helpers;
mod limits;
mod log;
mod narrowing;
mod permit;
mod prefill;
mod preset;
mod progress;
mod replies;
mod scores;
mod search;
mod stalled;
mod text;
mod waking;
mod witnesses;

use attempt::Attempt;
use delivery::Delivery;
use follower::Following;
use handover::Handover;
use helpers::Helpers;
use kernel::{Ctx, Deadline, Entropy, How, Machine, Outbox, Signal, View};
use limits::Limits;
use log::Log;
use messages::limits::REASON_BYTES_MAX;
use messages::ports::{gateway, stream};
use messages::request_proxy::{FOLLOWERS_FROM, Failure, GaveUp, HELPERS_FROM, Input, Seed};
use messages::wire::Accepted;
use messages::{
    Address, EndReason, Label, Message, ModelAdvert, ModelId, Mono, NodeId, Now, Usage, router,
};
use router::{CacheLocation, Loss, Outcome, WhyNot};
use search::{ProviderSearch, QueryState, Why};
use serde::{Deserialize, Serialize};
use stalled::Stalled;
use std::fmt;
use text::Pipeline;
use witnesses::Witnesses;

/// Maximum number of counted attempts; Busy refusals do not count. If more providers fail, the
/// request itself is probably at fault.
pub const ATTEMPTS_MAX: u32 = 16;

/// Serves one request, from its arrival to the end of its answer. See the crate docs.
#[derive(Serialize, Deserialize)]
pub struct RequestProxy {
    /// The client's original request.
    seed: Seed,
    /// The request with the model's defaults applied. Resolved once per model, so that every
    /// provider gets the same job.
    resolved: Option<(ModelId, Option<Box<Seed>>)>,
    /// Whether the answer began on an upstream server, which cannot defer tools.
    describes_all_tools: bool,
    /// The sampling seed, shared by all attempts.
    draw: u64,
    /// Generates each attempt's span id.
    entropy: Entropy,
    /// The client's deadline for the next token. `None` before the start.
    expires: Option<Mono>,
    phase: Phase,
    /// Whether the gateway reports backpressure from the client.
    slow: bool,
    /// Whether the provider is paused because the client or the gateway is slow.
    full: bool,
    search: ProviderSearch,
    /// The deadline for a sleeping computer to wake, once the wait has begun.
    wakes_by: Option<Mono>,
    attempts: u32,
    /// Attempts that count against [`ATTEMPTS_MAX`].
    counted: u32,
    /// The number of providers replaced while suspected.
    suspicions: u32,
    /// `Accepted` and the advert from the last provider to accept before the first token.
    first: Option<(Accepted, ModelAdvert)>,
    /// Prompt tokens that were already cached on that provider.
    reused: u32,
    /// Usage reported by the provider's upstream server; overrides the local counts.
    reported: Option<Usage>,
    /// The engine error reported since the last token, if any.
    engine_error: Option<Label<REASON_BYTES_MAX>>,
    /// Why a provider cannot rerank or infill. Another provider may be able to.
    unable: Option<Label<REASON_BYTES_MAX>>,
    /// The longest context that proved too short, and the prompt's length in tokens.
    exceeded: Option<(u32, u32)>,
    limits: Limits,
    handover: Handover,
    stalled: Option<Box<Stalled>>,
    following: Following,
    helpers: Helpers,
    /// The cache of the previous, still healthy provider, for the next one to copy.
    left: Option<CacheLocation>,
    /// Whether a provider may have copied another's cache for this request.
    has_moved_cache: bool,
    witnesses: Witnesses,
    /// Whether the last provider was dropped because the audience was narrowed.
    was_narrowed: bool,
    /// Whether the last router query asked for a faster provider.
    is_reviewing: bool,
    /// The pace of each provider found too slow. Bounded by the handover limits.
    outpaced: Vec<(NodeId, u64)>,
    /// Whether the provider's context is full. The answer is then complete unless another provider
    /// has a longer context.
    filled: bool,
    log: Log,
    text: Pipeline,
    /// The time of the last progress: a token or an engine step.
    quiet: Mono,
    delivery: Delivery,
}

#[derive(Serialize, Deserialize)]
#[expect(
    clippy::large_enum_variant,
    reason = "a request has one phase, and serves for nearly all of its time"
)]
enum Phase {
    /// Waiting for the router to choose a provider.
    Routing(QueryState),
    /// A provider has the job. While it is overdue, the router is queried for another.
    Serving(Attempt, Option<QueryState>),
    Done,
}

impl Phase {
    const fn attempt(&self) -> Option<&Attempt> {
        match self {
            Self::Serving(attempt, _) => Some(attempt),
            Self::Routing(_) | Self::Done => None,
        }
    }

    /// The state of the router query, if there is one.
    const fn question(&self) -> Option<QueryState> {
        match self {
            Self::Routing(question) => Some(*question),
            Self::Serving(_, question) => *question,
            Self::Done => None,
        }
    }

    const fn ask(&mut self, next: QueryState) {
        match self {
            Self::Routing(question) => *question = next,
            Self::Serving(_, question) => *question = Some(next),
            Self::Done => {}
        }
    }

    /// Whether a router query is in flight.
    const fn is_asked(&self) -> bool {
        matches!(self.question(), Some(QueryState::Asked(_)))
    }
}

impl RequestProxy {
    /// Creates a request that has not started yet.
    #[must_use]
    pub fn new(seed: Seed, mut ctx: Ctx) -> Self {
        Self {
            draw: seed.seed.unwrap_or_else(|| ctx.entropy.number()),
            log: Log::new(seed.max_tokens),
            text: Pipeline::of(&seed),
            seed,
            resolved: None,
            describes_all_tools: false,
            entropy: ctx.entropy,
            expires: None,
            phase: Phase::Routing(QueryState::Held),
            slow: false,
            full: false,
            search: ProviderSearch::default(),
            wakes_by: None,
            attempts: 0,
            counted: 0,
            suspicions: 0,
            first: None,
            reused: 0,
            reported: None,
            engine_error: None,
            unable: None,
            exceeded: None,
            limits: Limits::default(),
            handover: Handover::default(),
            stalled: None,
            following: Following::default(),
            helpers: Helpers::default(),
            left: None,
            has_moved_cache: false,
            witnesses: Witnesses::default(),
            was_narrowed: false,
            is_reviewing: false,
            outpaced: Vec::new(),
            filled: false,
            quiet: Mono::default(),
            delivery: Delivery::default(),
        }
    }

    /// The phase's name in the crate docs, where `Serving` is split into three.
    const fn phase_name(&self) -> &'static str {
        match &self.phase {
            Phase::Routing(_) => "Routing",
            Phase::Serving(_, Some(_)) => "Suspecting",
            Phase::Serving(attempt, None) if attempt.has_replied() => "Streaming",
            Phase::Serving(_, None) => "Opening",
            Phase::Done => "Done",
        }
    }

    /// The prompt's length in tokens, as reported by a provider.
    fn prompt_tokens(&self) -> u32 {
        let first = self.first.as_ref();
        first.map_or(0, |(accepted, _)| accepted.prompt_tokens)
    }

    /// Flushes buffered text and completes the answer. `cancel` stops a provider that is still
    /// generating.
    fn finish(&mut self, reason: EndReason, cancel: bool, out: &mut Outbox) {
        self.delivery.waiting.push_str(&self.text.finish());
        self.deliver(out);
        self.end_attempt(Outcome::Served, cancel, out);
        self.deliver_all(out);
        let prompt = self.prompt_tokens();
        let usage = self.reported.unwrap_or_else(|| Usage {
            prompt,
            completion: self.log.len(),
            cached: self.reused.min(prompt),
        });
        let (request, resumption) = (self.seed.request, self.log.resumption());
        let finished = gateway::Command::Finished {
            request,
            reason,
            usage,
            total: self.delivery.sent,
            resumption,
            stop: self.text.stopped_by,
        };
        self.witnesses.flush(request, out);
        out.tell(Message::Gateway(finished));
        if self.following.linger(self.quiet) {
            self.release_attempts(out);
        } else {
            self.stop(out);
        }
    }

    fn fail(&mut self, why: Failure, out: &mut Outbox) {
        let outcome = match &self.phase {
            Phase::Serving(_, Some(_)) => Outcome::Lost(Loss::Overdue),
            Phase::Serving(_, None) | Phase::Routing(_) | Phase::Done => Outcome::Served,
        };
        self.end_attempt(outcome, true, out);
        self.deliver_all(out);
        let request = self.seed.request;
        self.witnesses.flush(request, out);
        out.tell(Message::Gateway(gateway::Command::Failed { request, why }));
        self.stop(out);
    }

    /// Ends the request after the client has disconnected.
    fn quit(&mut self, out: &mut Outbox) {
        kernel::sometimes!(true, "request: the client or its gateway is gone");
        self.end_attempt(Outcome::Served, true, out);
        self.stop(out);
    }

    fn release_attempts(&mut self, out: &mut Outbox) {
        self.release_outgoing(Loss::Leaving, out);
        self.release_stalled(out);
        self.phase = Phase::Done;
    }

    fn stop(&mut self, out: &mut Outbox) {
        self.release_attempts(out);
        self.following.release(out);
        out.stop(Address::Proxy(self.seed.request), How::Drain);
    }
}

impl Machine for RequestProxy {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), kernel::Failure> {
        let now = now.mono;
        if let Some(number) = input.attempt().filter(|it| *it >= FOLLOWERS_FROM) {
            match number {
                HELPERS_FROM.. => self.on_helper(now, number, &input, out),
                _ => self.on_follower(now, number, input, out),
            }
            return Ok(());
        }
        match input {
            Input::Reply(reply) if self.handover.is_outgoing(reply.attempt()) => {
                self.on_outgoing_reply(now, reply, out);
            }
            Input::StreamEnded { attempt } if self.handover.is_outgoing(attempt) => {
                self.release_outgoing(Loss::Severed, out);
            }
            Input::Opened { attempt, stream } if self.handover.is_outgoing(attempt) => {
                self.handover.on_opened(now, stream, out);
            }
            Input::Reply(reply) if self.is_stalled(reply.attempt()) => {
                self.on_stalled_reply(now, reply, out);
            }
            Input::StreamEnded { attempt } if self.is_stalled(attempt) => self.release_stalled(out),
            // Streams of stale attempts are cancelled in every phase.
            Input::Opened { attempt, stream } if !self.is_current(attempt) => {
                out.tell(Message::Stream(stream, stream::Command::Cancel));
            }
            _ if matches!(self.phase, Phase::Done) => {}
            // Ignore inputs from earlier attempts.
            Input::NotOpened { attempt, .. }
            | Input::Sending { attempt }
            | Input::StreamEnded { attempt }
            | Input::Silent { attempt }
                if !self.is_current(attempt) => {}
            Input::Reply(reply) if !self.is_current(reply.attempt()) => {}
            Input::Opened { stream, .. } => self.on_opened(now, stream, out),
            Input::Routed {
                attempt,
                choice,
                others,
            } => {
                self.limits.on_routed(&others);
                let is_reloading = others.iter().any(|it| it.why == WhyNot::Withdrawn);
                // An unload looks the same, so only wait longer if the request had a provider.
                self.search.awaits_engine =
                    is_reloading && self.attempts > self.search.without_model;
                self.on_routed(now, attempt, choice, out);
            }
            Input::Helpers { attempt, chain } if self.is_current(attempt) => match chain {
                Ok(chain) => self.on_chain(now, &chain, out),
                Err(_) => self.helpers.release(out),
            },
            Input::Helpers { .. } => {}
            Input::NotOpened { why, .. } => self.on_not_opened(now, why, out),
            Input::Reply(reply) => self.on_reply(now, reply, out),
            Input::Sending { .. } => self.on_sending(now),
            Input::StreamEnded { .. } => self.lose(now, Loss::Severed, out),
            Input::Silent { .. } => {
                let is_sending = self.phase.attempt().is_some_and(|it| it.is_sending(now));
                if !(self.full || self.phase.question().is_some() || is_sending) {
                    self.suspect(now, out);
                }
            }
            Input::ClientGone => self.quit(out),
            Input::Client(flow) => self.on_client(now, flow, out),
            Input::Taken => self.on_taken(now, out),
            Input::Narrow(audience) => self.on_narrow(now, &audience, out),
        }
        Ok(())
    }

    fn signal(
        &mut self,
        now: Now,
        signal: Signal,
        out: &mut Outbox,
    ) -> Result<(), kernel::Failure> {
        let now = now.mono;
        match signal {
            _ if matches!(self.phase, Phase::Done) => {}
            Signal::Started(_) if self.expires.is_none() => {
                self.progress(now);
                out.watch(Address::Gateway);
                self.ask_router(now, out);
            }
            // `Started` arrives only once per incarnation.
            Signal::Started(_) => {}
            Signal::Down { who, .. } => self.on_down(now, who, out),
            Signal::Returned { message, why } => self.on_returned(now, *message, why, out),
        }
        Ok(())
    }

    fn deadline(&self) -> Option<Deadline> {
        let silent = Deadline::at(self.expires, "no token came in time");
        let stalled = Deadline::earliest([self.stalled_deadline(), self.following.deadline()]);
        match &self.phase {
            Phase::Routing(question) => {
                Deadline::earliest([silent, stalled, question.deadline(), self.gives_up()])
            }
            Phase::Serving(attempt, question) => {
                let own = match question {
                    _ if self.full => None,
                    Some(question) => {
                        Deadline::earliest([question.deadline(), attempt.given_up(self.quiet)])
                    }
                    None => attempt.suspected(),
                };
                Deadline::earliest([silent, stalled, own, self.stalls(), attempt.closing()])
            }
            Phase::Done => self.following.deadline(),
        }
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), kernel::Failure> {
        let now = now.mono;
        if is_due(self.stalled_deadline(), now) {
            self.release_stalled(out);
        }
        if is_due(self.following.deadline(), now) {
            self.end_round(now, false, out);
        }
        let asks = |question: &QueryState| is_due(question.deadline(), now);
        match &self.phase {
            Phase::Done => {}
            _ if self.expires.is_some_and(|at| at <= now) => {
                kernel::sometimes!(true, "request: the client has waited too long");
                self.fail(Failure::DeadlineExceeded, out);
            }
            Phase::Routing(_) if is_due(self.gives_up(), now) => {
                kernel::sometimes!(true, "request: the search takes too long");
                self.give_up(GaveUp::NoneLeft, out);
            }
            Phase::Routing(question @ QueryState::Asked(_))
                if asks(question) && self.background().is_some() =>
            {
                self.wait_for_capacity(now, out);
            }
            Phase::Routing(question) if asks(question) => {
                // An unanswered query was lost in a router crash.
                if self.phase.is_asked() {
                    kernel::sometimes!(true, "request: the router does not answer");
                    self.search.no(now, Why::Lost);
                }
                self.ask_router(now, out);
            }
            Phase::Routing(_) => {}
            Phase::Serving(attempt, _) if is_due(attempt.closing(), now) => {
                self.lose(now, Loss::Severed, out);
            }
            Phase::Serving(..) if self.full => {}
            Phase::Serving(..) if is_due(self.stalls(), now) => self.lose(now, Loss::Silent, out),
            Phase::Serving(attempt, Some(question)) => {
                if is_due(attempt.given_up(self.quiet), now) {
                    self.lose(now, Loss::Silent, out);
                } else if asks(question) {
                    self.ask_router(now, out);
                }
            }
            Phase::Serving(attempt, None) if is_due(attempt.suspected(), now) => {
                self.suspect(now, out);
            }
            Phase::Serving(_, None) => {}
        }
        Ok(())
    }

    fn view(&self) -> View {
        View {
            phase: self.phase_name(),
            facts: vec![
                ("attempts", self.attempts.to_string()),
                ("providers", self.log.resumption().providers.to_string()),
                ("tokens", self.log.len().to_string()),
                ("sent_bytes", self.delivery.sent.to_string()),
            ],
        }
    }

    fn invariants(&self) {
        match &self.phase {
            Phase::Routing(QueryState::Held) => {
                assert!(self.full || self.expires.is_none(), "it waits for nothing");
            }
            Phase::Serving(attempt, _) => attempt.invariants(),
            Phase::Routing(QueryState::Asked(_) | QueryState::Pause(_)) | Phase::Done => {}
        }
        let attempts = ATTEMPTS_MAX.min(self.attempts);
        assert!(self.counted <= attempts, "too many attempts");
        let has_begun = self.first.is_some();
        assert!(has_begun || self.log.is_empty(), "tokens of nobody");
        self.log.invariants();
        self.search.invariants();
        self.text.invariants();
        self.delivery.invariants();
    }
}

fn is_due(deadline: Option<Deadline>, now: Mono) -> bool {
    deadline.is_some_and(|due| due.at <= now)
}

impl fmt::Debug for RequestProxy {
    /// Shows the request's id and phase, not its content.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RequestProxy")
            .field("request", &self.seed.request)
            .field("phase", &self.phase_name())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
