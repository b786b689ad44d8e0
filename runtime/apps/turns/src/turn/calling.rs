//! The calls of a round, one at a time: check, perhaps propose, record, check again, and run.

use super::{Ctx, Phase, STEP_WAIT, Turn};
use crate::tool_server::Message;
use crate::toolbox::names_of;
use crate::{CallRef, CallState, Change, Done, Ending, Facts, Fault, Proposal, Rule};
use crate::{Run, Step, Tool};
use actor::{Outcome, ToolCall};
use std::time::Duration;

/// The time for one call: a build, or a slow search.
pub const RUN_WAIT: Duration = Duration::from_secs(300);
/// The time for an approval. Meanwhile the chat is busy, and its MCP servers run.
pub const APPROVAL_WAIT: Duration = Duration::from_secs(3_600);
/// The time that a call's driver has to report that the call is late.
const REPORT_WAIT: Duration = Duration::from_secs(10);
/// The bounds of a result. Between them it may take about a third of the room in the prompt.
const RESULT_BYTES: (usize, usize) = (1_000, 64 << 10);

impl Turn {
    pub(super) fn on_calls(&mut self, ctx: &mut Ctx, calls: Vec<ToolCall>) -> Outcome {
        self.draft.note_content(true);
        match self.calls.begin(self.id, calls, &mut self.journal) {
            true => self.check(ctx, Phase::Checking),
            false => self.end(ctx, Ending::Limit, None),
        }
    }

    fn alias(&self) -> &str {
        self.calls.current().map_or("", |(alias, _)| alias)
    }

    /// The current call, unless its tool is off.
    fn current(&self) -> Option<(CallRef, Tool)> {
        let (alias, call) = self.calls.current()?;
        Some((call, self.toolbox.find(alias)?.clone()))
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
            Rule::Run if is_own && !self.trust.has_stored_system() => true,
            Rule::Run | Rule::Ask => self.calls.named().is_some(),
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
        let named = self.trust.named_in_approval(&self.writers);
        self.calls.propose(facts.digest, named);
        self.journal.add(&Change::Proposal(Some(Proposal {
            step: self.step,
            call: self.calls.place(),
            place: facts.place,
            by: self.writers.by_name(),
            is_own,
        })));
        self.journal.report(Change::Status, "Waiting for approval…");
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
        let readers = self.trust.readers_with(self.calls.named());
        self.journal.add(&Change::Readers(readers));
        self.set_state(CallState::Running, String::new());
        self.flush(ctx)
    }

    fn run(&mut self, ctx: &mut Ctx, call: CallRef, tool: Tool) -> Outcome {
        self.trust.readers = Some(self.trust.readers_with(self.calls.named()));
        self.journal
            .report(Change::Status, &format!("Running {}…", self.alias()));
        let run = Run {
            call,
            tool: tool.name,
            most: self.round.room().clamp(RESULT_BYTES.0, RESULT_BYTES.1),
            within: RUN_WAIT,
        };
        let wait = RUN_WAIT + REPORT_WAIT;
        let Some(server) = tool.server.and_then(|it| self.toolbox.server(&it)) else {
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
        (self.journal).add(&Change::Result(self.calls.place(), state, result));
    }

    fn settle(&mut self, ctx: &mut Ctx, state: CallState, result: String) -> Outcome {
        self.set_state(state, result);
        match self.calls.advance() {
            true => self.check(ctx, Phase::Checking),
            false => self.begin_round(ctx),
        }
    }
}
