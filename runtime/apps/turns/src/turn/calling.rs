//! The calls of a round, one at a time: check, perhaps propose, record, check again, and run.

use super::{Ctx, Phase, STEP_WAIT, Turn};
use crate::tool_server::Message;
use crate::toolbox::names_of;
use crate::{CallRef, CallState, Change, Done, Ending, Facts, Fault, Proposal, Readers, Rule};
use crate::{Run, Step, Tool};
use actor::{Outcome, ToolCall};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Rounds of calls in one turn. A model that needs more is usually in a loop.
pub const STEPS_MAX: u32 = 25;
/// Calls in one round: nobody reviews more.
pub const CALLS_MAX: usize = 16;
/// The time for one call: a build, or a slow search.
pub const RUN_WAIT: Duration = Duration::from_secs(300);
/// The time for an approval. Meanwhile the chat is busy, and its MCP servers run.
pub const APPROVAL_WAIT: Duration = Duration::from_secs(3_600);
/// The time that a call's driver has to report that the call is late.
const REPORT_WAIT: Duration = Duration::from_secs(10);
/// The bounds of a result. Between them it may take about a third of the room in the prompt.
const RESULT_BYTES: (usize, usize) = (1_000, 64 << 10);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Calls {
    pub(super) rounds: u32,
    /// Those of the last round: what the model calls each tool, and where the call is.
    all: Vec<(String, CallRef)>,
    /// The place of the current one.
    at: usize,
    /// What "Always" would cover.
    pub(super) digest: String,
    /// Who may see its result, if it is proposed or approved.
    named: Option<Readers>,
}

impl Turn {
    pub(super) fn on_calls(&mut self, ctx: &mut Ctx, calls: Vec<ToolCall>) -> Outcome {
        self.journal.add(&Change::Round);
        self.draft.has_content = true;
        (self.calls.rounds, self.calls.at) = (self.calls.rounds + 1, 0);
        self.calls.all.clear();
        for ToolCall { name, arguments } in calls {
            let (turn, at) = (self.id, self.journal.end());
            self.calls.all.push((name.clone(), CallRef { turn, at }));
            self.journal.add(&Change::Call(name, arguments));
        }
        match self.calls.rounds > STEPS_MAX || self.calls.all.len() > CALLS_MAX {
            true => self.end(ctx, Ending::Limit, None),
            false => self.check(ctx, Phase::Checking),
        }
    }

    fn alias(&self) -> &str {
        &self.calls.all[self.calls.at].0
    }

    /// The current call, unless its tool is off.
    fn current(&self) -> Option<(CallRef, Tool)> {
        let (alias, call) = self.calls.all.get(self.calls.at)?;
        Some((*call, self.toolbox.find(alias)?.clone()))
    }

    pub(super) fn check(&mut self, ctx: &mut Ctx, phase: Phase) -> Outcome {
        let Some((call, tool)) = self.current() else {
            return self.refuse_as_off(ctx);
        };
        let names = names_of(&tool);
        self.order(ctx, phase, Step::Check(call, tool, names), STEP_WAIT)
    }

    fn refuse_as_off(&mut self, ctx: &mut Ctx) -> Outcome {
        let why = format!("The tool {} is not turned on in this chat.", self.alias());
        self.settle(ctx, CallState::Refused, why)
    }

    pub(super) fn on_checked(&mut self, ctx: &mut Ctx, mut facts: Facts) -> Outcome {
        let Some((call, tool)) = self.current() else {
            return self.refuse_as_off(ctx);
        };
        if let Some(why) = facts.invalid.take() {
            return self.settle(ctx, CallState::Refused, why);
        }
        let is_own = self.trust.is_own(&self.writers) && facts.rights.mine.is_some();
        let is_permitted = match self.toolbox.rule(&tool, &facts) {
            Rule::Refuse => {
                let why = format!(
                    "{} is denied by the network's tool permissions.",
                    self.alias()
                );
                return self.settle(ctx, CallState::Refused, why);
            }
            Rule::Run if is_own && !self.has_stored_system => true,
            Rule::Run | Rule::Ask => self.calls.named.is_some(),
        };
        match (is_permitted, self.phase == Phase::Rechecking) {
            (true, true) => self.run(ctx, call, tool),
            (true, false) => self.record(ctx),
            (false, _) => self.propose(ctx, facts, is_own),
        }
    }

    fn propose(&mut self, ctx: &mut Ctx, facts: Facts, is_own: bool) -> Outcome {
        if self.phase == Phase::Rechecking {
            self.set_state(CallState::Waiting, String::new());
        }
        let tag = self.enter(ctx, Phase::Proposing);
        self.calls.digest = facts.digest;
        self.calls.named = Some(self.trust.named_in_approval(&self.writers));
        self.journal.add(&Change::Proposal(Some(Proposal {
            step: self.step,
            call: self.calls.at,
            place: facts.place,
            by: self.writers.by_name(),
            is_own,
        })));
        self.set_status("Waiting for approval…");
        Ok(ctx.after(APPROVAL_WAIT, tag)?)
    }

    pub(super) fn on_decided(&mut self, ctx: &mut Ctx, is_approved: bool) -> Outcome {
        match is_approved {
            true => self.record(ctx),
            false => self.settle(
                ctx,
                CallState::Declined,
                "The user declined this call.".into(),
            ),
        }
    }

    fn record(&mut self, ctx: &mut Ctx) -> Outcome {
        self.enter(ctx, Phase::Recording);
        let readers = self.trust.readers_with(self.calls.named.as_ref());
        self.journal.add(&Change::Readers(readers));
        self.set_state(CallState::Running, String::new());
        self.flush(ctx)
    }

    fn run(&mut self, ctx: &mut Ctx, call: CallRef, tool: Tool) -> Outcome {
        self.trust.readers = Some(self.trust.readers_with(self.calls.named.as_ref()));
        self.set_status(&format!("Running {}…", self.alias()));
        let run = Run {
            call,
            tool: tool.name,
            most: self.asking.room.clamp(RESULT_BYTES.0, RESULT_BYTES.1),
            within: RUN_WAIT,
        };
        let wait = RUN_WAIT + REPORT_WAIT;
        let Some(server) = tool.server.and_then(|it| self.servers.get(&it).copied()) else {
            return self.order(ctx, Phase::Running(None), Step::Run(run), wait);
        };
        let tag = self.enter(ctx, Phase::Running(Some(server)));
        Ok(ctx.ask(server, &Message::Call(run), wait, tag)?)
    }

    pub(super) fn on_ran(&mut self, ctx: &mut Ctx, result: Result<Done, Fault>) -> Outcome {
        match result {
            Ok(Done::Ran(state, text)) => self.settle(ctx, state, text),
            other => self.fail(ctx, &other.err().unwrap_or_else(Fault::interrupted)),
        }
    }

    /// Ends the current call if its tool has been turned off.
    pub(super) fn apply_selection(&mut self, ctx: &mut Ctx) -> Outcome {
        if self.current().is_some() {
            Ok(())
        } else if self.phase == Phase::Proposing {
            self.refuse_as_off(ctx)
        } else if matches!(self.phase, Phase::Running(_)) {
            let why = "The user turned this tool off. The call may have run in part or in full.";
            self.settle(ctx, CallState::Aborted, why.into())
        } else {
            Ok(())
        }
    }

    pub(super) fn set_state(&mut self, state: CallState, result: String) {
        (self.journal).add(&Change::Result(self.calls.at, state, result));
    }

    fn settle(&mut self, ctx: &mut Ctx, state: CallState, result: String) -> Outcome {
        self.set_state(state, result);
        (self.calls.at, self.calls.named) = (self.calls.at + 1, None);
        match self.calls.at < self.calls.all.len() {
            true => self.check(ctx, Phase::Checking),
            false => self.begin_round(ctx),
        }
    }
}
