//! RequestProxy: serves one request.
//!
//! # Role
//! Finds a provider for one client request, forwards its answer, and resumes at another provider
//! when one is lost. Owns the token log and the text that was sent. The gateway creates it, and it
//! ends with its answer.
//!
//! # Inputs
//! `request_proxy::Input`: `Routed` from the router; `Opened` and `NotOpened` from a session;
//! `Reply` from a stream or a worker; `Sending` and `StreamEnded` from a stream; `Silent` from a
//! session; `Client`, `Taken`, `Narrow` and `ClientGone` from the gateway. `Down` of the gateway,
//! of the worker that serves, of the stream that is read.
//!
//! # Output
//! To the router `Route` and one `Outcome` for each attempt; to a provider the job, the client's
//! flow and the cancel; to the gateway `Started` once, then `Delta`s, then exactly one `Finished`
//! or `Failed`, unless the client went away. `Ignored` announces a provider that drops parameters.
//! A job carries the request's trace, under a span that is the attempt's alone.
//!
//! A `Delta` waits until the one before it is `Taken`, and carries all text that arrived meanwhile.
//! At the end of the answer the waiting text is sent at once. So a slow gateway has at most two of
//! each request in its mailbox. An `Interim` (the progress of a long prompt, or the preview of a
//! tool call) takes the place of a `Delta` while there is no text.
//!
//! *Routing*: there is no provider, and the router is asked. *Opening*: a provider was asked and
//! has not replied. *Streaming*: it has replied. *Suspecting*: it is overdue; the router is asked
//! for another while it may still continue. *Done*: the request is over.
//!
//! "route" asks the router, "ask" gives a provider the job, "cancel" withdraws it, "flow" forwards
//! Full or Ready; "begin" is Started, or Moved where another provider goes on; "text", "end" and
//! "fail" are Delta, Finished and Failed; "quit" ends without a message to the gateway. `>`
//! and a letter are the next phase, where `>U` is Suspecting and `>X` is Done; "·" means nothing,
//! and "later" marks what a deadline set by this input does.
//! "another" is an actor or a message that has no part in the attempt. An input without a row sends
//! nothing. Each attempt that ends sends its Outcome.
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
//! No token is repeated or missing: the log is contiguous, and text comes from logged tokens only.
//! Text that was sent never changes. There is exactly one Finished or Failed, and nothing after it.
//! A job that resumes goes only to a provider of the same model that supports resuming and derives
//! the same prompt tokens. At most [`ATTEMPTS_MAX`] attempts count. An attempt that was refused as
//! Busy does not count; nor does one that was left for another provider before it got a reply,
//! while there are fewer than [`router::EXCLUDED_MAX`] attempts in all, nor one that was left in a
//! provider's queue for another with a free slot.
//!
//! Progress is a new token, a `Progress` that rose and is within the prompt, or a Beacon whose
//! steps grew since another of the same attempt. An answer may take as long as one of the first two
//! keeps coming; a request that waits for them longer than its client does ends. Each of these
//! cases ends the request, or moves it to another provider, sooner:
//!
//! - Resets, crashes, ends and refusals, before or after Accepted: 16 such attempts, and 3 s from
//!   the first time that no provider is left to ask. Only a token restarts the 3 s. A job that only
//!   one provider took and lost waits until at least 10 s after its last progress, because that
//!   provider may come back. So does one that lost a provider while another's engine restarts.
//! - Silence, half a frame, a repeated Accepted, replies of other attempts, known or empty Tokens,
//!   a Beacon that does not grow: the provider is suspected by its pace, then replaced. Where there
//!   is no other, the limit is 10 s for the attempt and 13 s with the search and all later
//!   attempts.
//! - The same at one provider after the other: 30 s without progress.
//! - A prompt that is read slowly or not at all, by this node's clock: another provider, as soon as
//!   the router expects one to finish in half the time (`progress.rs`).
//! - Beacons that grow but neither a token nor a `Progress`: another provider after 10 s, or 60 s
//!   before Accepted, doubled with each suspicion. A long prompt gets the time that a slow computer
//!   needs for its unread part; in a queue and between tokens, 20 ms for each of its tokens. Where
//!   there is no other provider, the client's patience.
//! - An occasional token: what the pace allows, at most 10 s without a Beacon that grows; with such
//!   Beacons, the limits above. Tokens without text count against `max_tokens`, and the
//!   provider's context.
//! - Busy: 0.9 s, or the limits of the first case once a provider took the job. Busy after another
//!   reply counts as an attempt.
//! - `PromptMismatch`, or Accepted with another prompt once there are tokens: that provider is
//!   excluded for good; 16 attempts. Accepted with another `compute` changes no limit. A provider
//!   that gave tokens and does not support resuming cannot be replaced: the request ends with it,
//!   after 10 s of silence.
//! - A provider that receives the job slowly, some of it each second: the client's patience. The
//!   request loses only a place in a queue that it never had.
//! - A computer that sleeps: 90 s, during which the client is told so, and then 10 s until it lends
//!   (`waking.rs`).
//! - While the client takes nothing, none of these limits runs: it is the client's own time.
//!
//! A provider that sends Waits after Accepted asks to be relieved. It keeps the job until another
//! one has accepted it: `handover.rs`. A suspected provider that has read 1,024 tokens keeps its
//! job for 10 s, and gets the request back if it is ahead again by then: `stalled.rs`.
//!
//! A long conversation moves with its cache, by this request's permit (`permit.rs`). A follower
//! copies it while the provider keeps writing, before a handover or as a standby (`follower.rs`).
//! A follower's jobs are no attempts, and the table leaves them out. A standby may finish its round
//! after the answer, and the request stops only then. `Seen` names each computer that was sent the
//! request without answering it (`witnesses.rs`).
//!
//! No job and no permit goes to a computer outside the request's audience. A narrower audience ends
//! the jobs that it does not allow at once, and the answer goes on elsewhere (`narrowing.rs`).
//!
//! An answer that fills its provider's context continues at a provider with a longer context. Where
//! there is none, it ends with the reason `length`.
//!
//! # Failure
//! None of its own. Any fault of a provider ends its attempt. A Delta that the gateway still has no
//! room for fails the request, because an answer with a gap must not look complete. If a later
//! Delta arrives first, its offset shows the gap to the gateway.
//!
//! # After restart
//! It is Temporary and does not restart. The gateway sees it go down and sends one clear error;
//! streams and workers see it too and drop its job.

mod attempt;
mod conversation;
mod delivery;
mod failover;
mod follower;
mod handover;
mod limits;
mod log;
mod narrowing;
mod permit;
mod preset;
mod progress;
mod reading;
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
use kernel::{Ctx, Deadline, Entropy, How, Machine, Outbox, Signal, View};
use limits::Limits;
use log::Log;
use messages::limits::REASON_BYTES_MAX;
use messages::ports::{gateway, stream};
use messages::request_proxy::{FOLLOWERS_FROM, Failure, GaveUp, Input, Seed};
use messages::wire::latest::Accepted;
use messages::{
    Address, EndReason, Label, Message, ModelAdvert, ModelId, Mono, NodeId, Now, Usage, router,
};
use router::{Kept, Loss, Outcome, WhyNot};
use search::{ProviderSearch, Question, Why};
use serde::{Deserialize, Serialize};
use stalled::Stalled;
use std::fmt;
use text::Pipeline;
use witnesses::Witnesses;

/// Limit of the attempts that count; those refused as Busy do not. If more providers fail a
/// request, the request itself is at fault.
pub const ATTEMPTS_MAX: u32 = 16;

/// One request, from its arrival to the end of its answer. See the crate's page.
#[derive(Serialize, Deserialize)]
pub struct RequestProxy {
    /// The request as the client made it.
    seed: Seed,
    /// The same with the defaults of a model. They are resolved once for each model, so every
    /// provider of an answer gets the same job.
    resolved: Option<(ModelId, Option<Box<Seed>>)>,
    /// Whether the answer began at a provider that cannot defer tools.
    describes_all_tools: bool,
    /// Seeds the sampling of every attempt.
    draw: u64,
    /// Draws the span of each attempt.
    entropy: Entropy,
    /// When the client has waited too long for the next token. Absent before the start.
    expires: Option<Mono>,
    phase: Phase,
    /// Whether the client takes no more for now, as the gateway reports.
    slow: bool,
    /// Whether the provider is told to wait: the client is slow, or the gateway is behind.
    full: bool,
    search: ProviderSearch,
    /// When the wait for a sleeping computer ends, once it has begun.
    wakes_by: Option<Mono>,
    /// Attempts so far: the number of the last one.
    attempts: u32,
    /// Those that count against [`ATTEMPTS_MAX`].
    counted: u32,
    /// Providers that were left under suspicion.
    suspicions: u32,
    /// The `Accepted` and the advert of the provider that accepted last before the first token.
    first: Option<(Accepted, ModelAdvert)>,
    /// How many of the prompt's tokens that provider does not need to read again.
    reused: u32,
    /// The counts of the server behind the provider, which replace this request's own.
    reported: Option<Usage>,
    /// What an engine has said of its failure since the last token.
    engine_error: Option<Label<REASON_BYTES_MAX>>,
    /// Why a provider cannot rerank or complete code in the middle. Another one may.
    unable: Option<Label<REASON_BYTES_MAX>>,
    /// The longest context that was too short for the request, and how many tokens its prompt has.
    exceeded: Option<(u32, u32)>,
    limits: Limits,
    handover: Handover,
    stalled: Option<Stalled>,
    following: Following,
    /// The cache of a provider that was left in good health, for the next one to copy.
    left: Option<Kept>,
    /// Whether a provider may have copied what another one has read for this request.
    has_moved_cache: bool,
    witnesses: Witnesses,
    /// Whether it has no provider because its audience has left out the last one.
    was_narrowed: bool,
    /// Whether the last question to the router was for a faster provider.
    is_reviewing: bool,
    /// The pace of each provider that was found too slow. The limits of handovers bound them.
    outpaced: Vec<(NodeId, u64)>,
    /// Whether the answer ended because the provider's context is full: it is complete unless
    /// another provider has room for more.
    filled: bool,
    log: Log,
    text: Pipeline,
    /// When the request last made progress: a token, or a step of an engine.
    quiet: Mono,
    delivery: Delivery,
}

/// The phase of a request, with what is valid only in it.
#[derive(Serialize, Deserialize)]
#[expect(
    clippy::large_enum_variant,
    reason = "a request has one phase, and serves for nearly all of its time"
)]
enum Phase {
    /// There is no provider: the router is asked for one.
    Routing(Question),
    /// A provider has the job. While it is overdue, the router is asked for another.
    Serving(Attempt, Option<Question>),
    /// The request is over.
    Done,
}

impl Phase {
    const fn attempt(&self) -> Option<&Attempt> {
        match self {
            Self::Serving(attempt, _) => Some(attempt),
            Self::Routing(_) | Self::Done => None,
        }
    }

    /// The question for a provider, or for another one.
    const fn question(&self) -> Option<Question> {
        match self {
            Self::Routing(question) => Some(*question),
            Self::Serving(_, question) => *question,
            Self::Done => None,
        }
    }

    const fn ask(&mut self, next: Question) {
        match self {
            Self::Routing(question) => *question = next,
            Self::Serving(_, question) => *question = Some(next),
            Self::Done => {}
        }
    }

    /// Whether the router's answer is awaited.
    const fn is_asked(&self) -> bool {
        matches!(self.question(), Some(Question::Asked(_)))
    }
}

impl RequestProxy {
    /// A request that has not begun.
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
            phase: Phase::Routing(Question::Held),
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

    /// The phase, as the crate's page names it: an attempt has three names there.
    const fn phase_name(&self) -> &'static str {
        match &self.phase {
            Phase::Routing(_) => "Routing",
            Phase::Serving(_, Some(_)) => "Suspecting",
            Phase::Serving(attempt, None) if attempt.has_replied() => "Streaming",
            Phase::Serving(_, None) => "Opening",
            Phase::Done => "Done",
        }
    }

    /// How many tokens the prompt has, as a provider counted them.
    fn prompt_tokens(&self) -> u32 {
        let first = self.first.as_ref();
        first.map_or(0, |(accepted, _)| accepted.prompt_tokens)
    }

    /// Ends a complete answer: held-back text is sent first. `cancel` tells a provider that does
    /// not know yet.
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

    /// Ends the request when there is no client left to answer.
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
            self.on_follower(now, number, input, out);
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
            // In every phase, a stream of an attempt that is not current is cancelled.
            Input::Opened { attempt, stream } if !self.is_current(attempt) => {
                out.tell(Message::Stream(stream, stream::Command::Cancel));
            }
            _ if matches!(self.phase, Phase::Done) => {}
            // These come from an earlier attempt.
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
                // An unload looks the same, so only a request that had a provider waits longer.
                self.search.awaits_engine =
                    is_reloading && self.attempts > self.search.without_model;
                self.on_routed(now, attempt, choice, out);
            }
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
            // Each incarnation gets only one.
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
        let asks = |question: &Question| is_due(question.deadline(), now);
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
            Phase::Routing(question) if asks(question) => {
                // A question without an answer was lost with the router.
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
            Phase::Routing(Question::Held) => {
                assert!(self.full || self.expires.is_none(), "it waits for nothing");
            }
            Phase::Serving(attempt, _) => attempt.invariants(),
            Phase::Routing(Question::Asked(_) | Question::Pause(_)) | Phase::Done => {}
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
