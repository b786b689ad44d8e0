//! The serving end of a member's job, as the lender sees it. Both transports use it.

use crate::{Account, Demand, Denial, Used};
use messages::lender::{Admit, AnswerId, Input, Milestone, Report, Work};
use messages::wire::cache::Follow;
use messages::wire::{JobReply, Refused, Waits};
use messages::{
    Digest, Job, Micros, ModelId, Name, NetworkId, NodeId, Output, Refusal, StreamId, Wall,
};

/// Counts the replies to one job, and reports them in batches. No reply waits for the lender.
#[derive(Debug)]
pub struct Meter {
    work: Work,
    account: Account,
    network: NetworkId,
    of: (ModelId, NodeId),
    attempt: u32,
    answer: AnswerId,
    /// What the next report says about the answer.
    milestone: Option<Milestone>,
    phase: Phase,
    /// A helper's job may end at any point of the prompt.
    is_helper: bool,
    is_passage: bool,
    is_background: bool,
    /// The pieces of the answer so far. Each has at least one token.
    pieces: u64,
    /// The tokens that were counted so far, reported or not.
    counted: Used,
    unreported: Used,
    reported_at: Wall,
    asked_to_move: Option<Wall>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Queued,
    /// A standby counts for nothing. It is admitted like any other job.
    Standby {
        is_reserved: bool,
    },
    /// The job prepares a takeover, or helps the asker. The tokens that it reads are counted.
    Following {
        prompt: u32,
        cached: u32,
        reached: u32,
    },
    Running {
        may_move: bool,
    },
    Ended,
}

/// What follows from one reply.
#[derive(Debug, Default)]
pub struct Metered {
    /// For the lender. Send it before the reply, so that the member's next job is judged after it.
    pub report: Option<Input>,
    /// A further reply, which asks the member to move the answer to another provider.
    pub request_to_move: Option<JobReply>,
}

impl Meter {
    /// The meter of a job that `peer`, a computer of `person`, has sent on this stream.
    #[must_use]
    pub fn new(
        stream: StreamId,
        (network, peer): (NetworkId, NodeId),
        person: &Name,
        job: &Job,
    ) -> Self {
        // A shared prefill is counted once: by its provider, unless that is the asker itself.
        let feeds_asker = job.options.assignment.is_some_and(|it| it.target == peer);
        Self {
            is_helper: job.options.assignment.is_some(),
            work: Work::Job(stream),
            account: Account::Person(person.folded()),
            network,
            of: (job.model, peer),
            attempt: job.id.attempt,
            answer: answer_id(peer, job),
            milestone: None,
            phase: match job.options.transfer.follow {
                Some(Follow::Standby) if !feeds_asker => Phase::Standby { is_reserved: true },
                Some(Follow::Standby | Follow::Move) => Phase::Following {
                    prompt: 0,
                    cached: 0,
                    reached: 0,
                },
                None => Phase::Queued,
            },
            is_passage: job.options.scope.is_passage && job.options.output == Output::Embedding,
            is_background: job.options.scope.is_background,
            pieces: 0,
            counted: Used::default(),
            unreported: Used::default(),
            reported_at: Wall::default(),
            asked_to_move: None,
        }
    }

    /// The message that asks the lender to admit the job.
    #[must_use]
    pub fn admit(&self, job: &Job) -> Input {
        Input::Admit(Box::new(Admit {
            work: self.work,
            account: self.account.clone(),
            network: Some(self.network),
            member: Some(self.of.1),
            model: Some(job.model),
            demand: match job.options.transfer.follow {
                Some(_) => Demand::default(),
                None => Demand::of(&job.prompt, &job.options, job.max_tokens, None),
            },
            may_wait: false,
            is_background: job.options.scope.is_background,
            answer: (self.phase == Phase::Queued).then_some(self.answer),
        }))
    }

    /// The reply that ends the job after a denial. An answer that has begun gets none.
    #[must_use]
    pub fn refuse(&self, denial: Denial) -> Option<JobReply> {
        match self.phase {
            Phase::Queued | Phase::Standby { .. } | Phase::Following { .. } => {
                Some(refusal(self.attempt, denial))
            }
            Phase::Running { .. } | Phase::Ended => None,
        }
    }

    /// The reply that is sent in place of this one, if the job would begin while the owner lends
    /// nothing. A lender that has restarted does not know the job, and cannot deny it.
    #[must_use]
    pub fn refuse_if_held(&self, reply: &JobReply, is_held: bool) -> Option<JobReply> {
        (self.refuse(Denial::Paused)).filter(|_| is_held && !reply.is_last())
    }

    /// Counts a reply. `is_held` says whether the owner needs the computer: the answer then runs
    /// here only until another provider takes it.
    pub fn follow(&mut self, now: Wall, reply: &JobReply, is_held: bool) -> Metered {
        if let (JobReply::Accepted(accepted), Phase::Queued) = (reply, self.phase) {
            let may_move = accepted.compute.resumable;
            self.phase = Phase::Running { may_move };
            self.unreported = Used {
                prompt_tokens: accepted.prompt_tokens.into(),
                ..Used::REQUEST
            };
            self.counted = self.unreported;
            self.milestone = Some(Milestone::Begun(self.answer));
        } else if let (JobReply::End(_), Phase::Running { .. }) = (reply, self.phase) {
            self.milestone = Some(Milestone::Finished(self.answer));
        } else if let (JobReply::Refused(refused), true) = (reply, self.is_background) {
            let is_busy = matches!(refused.why, Refusal::Busy { .. }) && self.counted.requests > 0;
            self.milestone = is_busy.then_some(Milestone::Suspended(
                self.answer,
                self.counted.prompt_tokens,
            ));
        } else if let JobReply::Tokens(batch) = reply {
            self.pieces += batch.tokens.len() as u64;
            self.count_up_to(0, self.pieces);
        } else if let JobReply::Usage(report) = reply {
            self.count_up_to(report.usage.prompt.into(), report.usage.completion.into());
        }
        self.note_reading(reply);
        if reply.is_last() {
            return Metered {
                report: self.finish(),
                request_to_move: None,
            };
        }
        if let Phase::Standby { is_reserved } = &mut self.phase {
            return Metered {
                report: std::mem::take(is_reserved).then_some(Input::Close(self.work)),
                request_to_move: None,
            };
        }
        let Phase::Running { may_move } = self.phase else {
            return Metered::default();
        };
        let is_recent = |at: Wall, span: Micros| at <= now && now.since(at) < span;
        let is_due = self.unreported.requests > 0
            || self.unreported.answer_tokens >= BATCH_TOKENS
            || self.unreported.answer_tokens > 0 && !is_recent(self.reported_at, REPORT_EVERY);
        if is_due {
            self.reported_at = now;
        }
        let was_asked = (self.asked_to_move).is_some_and(|at| is_recent(at, ASK_TO_MOVE_EVERY));
        let should_move = is_held && may_move && !was_asked;
        if should_move {
            self.asked_to_move = Some(now);
        }
        let attempt = self.attempt;
        Metered {
            report: is_due.then(|| self.report(false)),
            request_to_move: should_move.then_some(JobReply::Waits(Waits { attempt })),
        }
    }

    fn note_reading(&mut self, reply: &JobReply) {
        let Phase::Following {
            prompt,
            cached,
            reached,
        } = &mut self.phase
        else {
            return;
        };
        if let JobReply::Accepted(accepted) = reply {
            *prompt = accepted.prompt_tokens;
        } else if let JobReply::Reused(reused) = reply {
            *cached = reused.tokens;
        } else if let JobReply::Progress(progress) = reply {
            *reached = progress.tokens;
        } else if let (JobReply::End(end), false) = (reply, self.is_helper) {
            *reached = prompt.saturating_add(end.tokens);
        }
    }

    /// Raises the counts. The ledger takes nothing back, so an estimate that was too high stays.
    fn count_up_to(&mut self, prompt: u64, answer: u64) {
        let prompt = prompt.saturating_sub(self.counted.prompt_tokens);
        let answer = answer.saturating_sub(self.counted.answer_tokens);
        for used in [&mut self.counted, &mut self.unreported] {
            used.prompt_tokens += prompt;
            used.answer_tokens += answer;
        }
    }

    /// Ends the job in any way. Returns the last message for the lender, once.
    pub fn finish(&mut self) -> Option<Input> {
        match std::mem::replace(&mut self.phase, Phase::Ended) {
            Phase::Standby { is_reserved } => is_reserved.then_some(Input::Close(self.work)),
            Phase::Following {
                cached, reached, ..
            } if reached > cached => {
                self.count_up_to((reached - cached).into(), 0);
                Some(self.report(true))
            }
            Phase::Queued | Phase::Following { .. } => Some(Input::Close(self.work)),
            Phase::Running { .. } => Some(self.report(true)),
            Phase::Ended => None,
        }
    }

    fn report(&mut self, is_last: bool) -> Input {
        Input::Report(Box::new(Report {
            work: self.work,
            account: self.account.clone(),
            network: Some(self.network),
            model: self.of.0,
            node: self.of.1,
            used: std::mem::take(&mut self.unreported),
            is_last,
            milestone: self.milestone.take(),
            is_passage: self.is_passage,
        }))
    }
}

/// It is the same for every attempt of a request, and `peer` cannot name another node's request.
fn answer_id(peer: NodeId, job: &Job) -> AnswerId {
    let (request, trace) = (job.id.request, job.trace.trace_id());
    let most = job.max_tokens.map_or(u64::MAX, u64::from);
    let numbers = [request.boot, request.n, job.template_time.0, most].map(u64::to_le_bytes);
    let parts = [&peer.0, numbers.as_flattened(), trace.as_bytes()];
    AnswerId(Digest::of("mesh-node answer", &parts).short())
}

fn refusal(attempt: u32, denial: Denial) -> JobReply {
    let busy = |retry_after_ms| Refusal::Busy { retry_after_ms };
    let why = match denial {
        Denial::Paused | Denial::KeyRevoked => busy(RETRY_AFTER_MS),
        Denial::Reserved => busy(RESERVED_RETRY_MS),
        Denial::Full => busy(FULL_RETRY_MS),
        Denial::Unavailable => busy(RESTART_RETRY_MS),
        Denial::Limit(limit) => Refusal::Limited(limit),
    };
    JobReply::Refused(Refused { attempt, why })
}

/// Retry delay after a refusal. Pauses change rarely.
const RETRY_AFTER_MS: u32 = 30_000;
/// Retry delay while the same person's running answers hold the rest of the limit.
const RESERVED_RETRY_MS: u32 = 5_000;
/// Retry delay at the owner's cap on requests at once. A place may become free at any moment.
const FULL_RETRY_MS: u32 = 1_000;
/// Retry delay while the lender restarts.
const RESTART_RETRY_MS: u32 = 1_000;
/// Another provider may become free at any time, and each request costs the asker one routing.
pub(crate) const ASK_TO_MOVE_EVERY: Micros = Micros::from_secs(1);
/// A fast engine costs the lender one message for this many tokens. They are reserved meanwhile.
const BATCH_TOKENS: u64 = 256;
/// A slow answer shows in the usage this soon.
const REPORT_EVERY: Micros = Micros::from_secs(1);
