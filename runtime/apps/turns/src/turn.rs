//! One turn: which step follows which, and how long each may take.

use crate::{Ending, Report, Rule, Skipped, Work};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Rounds of calls in one turn. A model that needs more is usually in a loop.
pub const STEPS_MAX: u32 = 25;
/// Calls in one round: nobody reviews more.
pub const CALLS_MAX: u32 = 16;
/// The time for one call: a build, or a slow search.
pub const RUN_WAIT: Duration = Duration::from_secs(300);
/// The time for an approval. Meanwhile the chat is busy, and its MCP servers run.
pub const APPROVAL_WAIT: Duration = Duration::from_secs(3_600);
/// A request has its own limits, of up to a night for a long prompt. This covers a lost report.
const MODEL_WAIT: Duration = Duration::from_secs(12 * 3_600);
/// A chat may have to come from another computer, and an MCP server may first install itself.
const DRIVER_WAIT: Duration = Duration::from_secs(240);
/// A prompt's length is an estimate, which each refusal corrects.
const SHORTENED_MAX: u32 = 4;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Turn {
    work: Option<Work>,
    /// The number of that step, and its deadline.
    step: u32,
    until: Duration,
    rounds: u32,
    shortened: u32,
    /// The calls of the last round.
    calls: u32,
    is_own: bool,
    /// Whether the user has approved the current call.
    is_approved: bool,
    /// Once it has ended: whether its answer is in its chat.
    outcome: Option<bool>,
}

impl Turn {
    /// Returns the step's number.
    pub(crate) fn begin(&mut self, work: Work, now: Duration) -> u32 {
        let wait = match work {
            Work::Ask => MODEL_WAIT,
            Work::Propose(_) => APPROVAL_WAIT,
            Work::Run(_) => RUN_WAIT,
            Work::Open | Work::Check(_) | Work::Record(_) | Work::Skip(..) | Work::End(_) => {
                DRIVER_WAIT
            }
        };
        (self.work, self.until) = (Some(work), now + wait);
        self.step += 1;
        self.step
    }

    pub(crate) const fn outcome(&self) -> Option<bool> {
        self.outcome
    }

    pub(crate) const fn awaits_approval(&self) -> bool {
        matches!(self.work, Some(Work::Propose(_)))
    }

    pub(crate) fn stop(&self) -> Option<Work> {
        (!matches!(self.work, Some(Work::End(_)))).then_some(Work::End(Ending::Stopped))
    }

    pub(crate) fn on_approval(&mut self, step: u32, is_approved: bool) -> Option<Work> {
        let Work::Propose(call) = self.work.filter(|_| step == self.step)? else {
            return None;
        };
        self.is_approved = is_approved;
        Some(match is_approved {
            // A member may have denied the tool while the question was open.
            true => Work::Check(call),
            false => Work::Skip(call, Skipped::Declined),
        })
    }

    pub(crate) fn on_report(&mut self, step: u32, report: Report) -> Option<Work> {
        Some(match (self.work.filter(|_| step == self.step)?, report) {
            (Work::End(_), _) => {
                self.outcome = Some(report == Report::Done);
                return None;
            }
            (Work::Open, Report::Done) => Work::Ask,
            (Work::Ask, Report::TooLong) if self.shortened < SHORTENED_MAX => {
                self.shortened += 1;
                Work::Ask
            }
            (Work::Ask, Report::Cut) => Work::End(Ending::Cut),
            (Work::Ask, Report::Answered { calls: 0, .. }) => Work::End(Ending::Complete),
            (Work::Ask, Report::Answered { calls, is_own }) => self.on_calls(calls, is_own),
            (Work::Check(call), Report::Checked(rule)) => match rule {
                Rule::Refuse => Work::Skip(call, Skipped::Refused),
                Rule::Run if self.is_own => Work::Record(call),
                Rule::Run | Rule::Ask if self.is_approved => Work::Record(call),
                Rule::Run | Rule::Ask => Work::Propose(call),
            },
            (Work::Record(call), Report::Done) => Work::Run(call),
            (Work::Run(call) | Work::Skip(call, _), Report::Done) => {
                self.is_approved = false;
                match call + 1 < self.calls {
                    true => Work::Check(call + 1),
                    false => Work::Ask,
                }
            }
            _ => Work::End(Ending::Failed),
        })
    }

    fn on_calls(&mut self, calls: u32, is_own: bool) -> Work {
        (self.calls, self.is_own, self.shortened) = (calls, is_own, 0);
        self.rounds += 1;
        match self.rounds > STEPS_MAX || calls > CALLS_MAX {
            true => Work::End(Ending::Limit),
            false => Work::Check(0),
        }
    }

    pub(crate) fn on_time(&mut self, now: Duration) -> Option<Work> {
        match self.work.filter(|_| now >= self.until)? {
            Work::Run(call) => Some(Work::Skip(call, Skipped::TimedOut)),
            Work::Propose(_) => Some(Work::End(Ending::Unapproved)),
            Work::Open
            | Work::Ask
            | Work::Check(_)
            | Work::Record(_)
            | Work::Skip(..)
            | Work::End(_) => self.on_report(self.step, Report::Failed),
        }
    }
}
