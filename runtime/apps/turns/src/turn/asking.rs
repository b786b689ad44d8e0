//! One round up to the model's last token: the tools, the prompt, and the answer as it arrives.

use super::round::Finish;
use super::{Ctx, Phase, STEP_WAIT, Tag, Turn};
use crate::drivers::TIMEOUT;
use crate::tool_server::{Message, unavailable};
use crate::{Change, Done, Ending, Fault, Prepare, Prepared, Progress, Step};
use actor::{ChatEvent, Outcome};
use serde_json::json;
use std::time::Duration;

/// A server that takes longer goes on starting, for the next question.
const SERVER_WAIT: Duration = Duration::from_secs(120);
/// A request has its own limits, of up to a night for a long prompt.
const MODEL_WAIT: Duration = Duration::from_secs(12 * 3_600);

impl Turn {
    pub(super) fn begin_round(&mut self, ctx: &mut Ctx) -> Outcome {
        self.round.begin();
        self.list_after(ctx, "")
    }

    fn list_after(&mut self, ctx: &mut Ctx, last: &str) -> Outcome {
        let Some((name, server)) = self.toolbox.server_after(last) else {
            return self.order(ctx, Phase::Reviewing, Step::Review, STEP_WAIT);
        };
        if !self.toolbox.has_list(&name) {
            self.journal.report(Change::Status, "Starting the tools…");
        }
        let tag = self.enter(ctx, Phase::Listing(name));
        Ok(ctx.ask(server, &Message::List, SERVER_WAIT, tag)?)
    }

    pub(super) fn on_listed(
        &mut self,
        ctx: &mut Ctx,
        server: &String,
        result: Result<Done, Fault>,
    ) -> Outcome {
        match result {
            Ok(Done::Tools(tools, instructions)) => {
                if let Some(names) = self.toolbox.on_listed(server, tools, instructions) {
                    self.journal.add(&Change::Listed(server.clone(), names));
                }
            }
            // The model can still use the results that it has, and is told why further calls fail.
            _ if self.toolbox.has_list(server) || !self.toolbox.has_server(server) => {}
            Err(why) if why.has_code(TIMEOUT) => {
                let why = "it is still starting. Try again in a moment.";
                return self.fail(ctx, &unavailable(server, why));
            }
            other => return self.fail(ctx, &other.err().unwrap_or_else(Fault::interrupted)),
        }
        self.list_after(ctx, server)
    }

    pub(super) fn prepare(&mut self, ctx: &mut Ctx) -> Outcome {
        let tools = match self.toolbox.offer() {
            Ok(tools) => tools,
            Err(why) => return self.fail(ctx, &why),
        };
        let audience = self.trust.audience();
        let prepare = Prepare {
            is_first: self.round.prepare(audience.clone()),
            is_private: self.trust.are_own(&audience),
            audience,
            salt: self.toolbox.is_chosen().then(|| self.trust.salt()),
            tools,
            instructions: self.toolbox.instructions(),
        };
        let wait = MODEL_WAIT + STEP_WAIT;
        self.order(ctx, Phase::Preparing, Step::Prepare(prepare), wait)
    }

    /// Passes a narrower audience on to the work that is running.
    pub(super) fn apply_audience(&mut self, ctx: &mut Ctx) -> Outcome {
        let Some(audience) = self.round.narrow(&self.trust.audience()) else {
            return Ok(());
        };
        if let Phase::Asking(chat) = self.phase {
            ctx.narrow_chat(chat, audience);
        } else if self.phase == Phase::Preparing {
            return self.prepare(ctx);
        }
        Ok(())
    }

    pub(super) fn on_progress(&mut self, ctx: &mut Ctx, progress: Progress) -> Outcome {
        match progress {
            Progress::Search(ChatEvent::Status(status)) => {
                self.journal.report(Change::Status, &status)
            }
            Progress::Search(event) => {
                self.writers.note(&event, true);
                self.note_writers(ctx)?;
            }
            Progress::Found(passages, model) => {
                (self.journal).add(&Change::Passages(serde_json::from_str(&passages)?, model));
            }
            Progress::Prepared(prepared) => self.ask(ctx, *prepared)?,
        }
        Ok(())
    }

    /// The step goes on, because its driver keeps the prompt.
    fn ask(&mut self, ctx: &mut Ctx, prepared: Prepared) -> Outcome {
        let audience = self.trust.audience();
        self.round.ask(&prepared, audience.clone());
        self.note_fit();
        self.journal.report(Change::Routine, "Finding a computer…");
        let request = prepared.request.within(&audience);
        self.phase = Phase::Asking(ctx.stream_chat(request, MODEL_WAIT, Tag::Step(self.step))?);
        Ok(())
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the others are about computers"
    )]
    pub(super) fn on_event_of_model(&mut self, ctx: &mut Ctx, event: ChatEvent) -> Outcome {
        match event {
            ChatEvent::Status(status) => {
                self.round.set_waiting(true);
                self.journal.report(Change::Status, &status);
            }
            ChatEvent::Reasoning(more) => {
                self.on_output(more.len());
                let time = self.round.on_thought(ctx.uptime());
                self.journal.add(&Change::Thought(more, time));
            }
            ChatEvent::Text(more) => {
                self.on_output(more.len());
                self.journal.add(&Change::Text(more));
            }
            ChatEvent::Call(call) => self.round.on_call(call),
            // That of `auto` has a name only now.
            ChatEvent::Model(name, context) if name != self.writers.model => {
                self.writers.model = name;
                self.round.set_context(context);
                self.note_fit();
            }
            ChatEvent::Done {
                is_truncated,
                prompt_tokens,
                completion_tokens,
            } => return self.on_done(ctx, is_truncated, (prompt_tokens, completion_tokens)),
            ChatEvent::Failed { error, exceeded } => {
                return self.on_failed(ctx, &Fault(error), exceeded);
            }
            other => self.on_computer(ctx, &other)?,
        }
        match self.round.is_overlong() {
            true => self.end(ctx, Ending::Cut, None),
            false => Ok(()),
        }
    }

    fn on_computer(&mut self, ctx: &mut Ctx, event: &ChatEvent) -> Outcome {
        let before = self.writers.provider();
        self.writers.note(event, false);
        if let ChatEvent::ServedBy(node) = *event {
            let name = self.writers.name_of(node);
            match before
                .filter(|it| *it != node)
                .map(|it| self.writers.name_of(it))
            {
                Some(before) => self
                    .journal
                    .report(Change::Status, &format!("{name} took over from {before}.")),
                None => self
                    .journal
                    .report(Change::Routine, &format!("{name} is answering…")),
            }
            self.round.set_waiting(false);
        }
        self.note_writers(ctx)
    }

    fn on_output(&mut self, bytes: usize) {
        self.round.on_output(bytes);
        self.draft.note_content(bytes > 0);
        if let Some(node) = self.writers.provider()
            && self.round.set_waiting(false)
        {
            let status = format!("{} is answering…", self.writers.name_of(node));
            self.journal.report(Change::Routine, &status);
        }
    }

    fn note_fit(&mut self) {
        self.journal.add(&Change::Fit(self.round.fit()));
    }

    fn on_done(&mut self, ctx: &mut Ctx, is_cut: bool, tokens: (u32, u32)) -> Outcome {
        let finish = self.round.on_done(is_cut, tokens);
        self.note_fit();
        match finish {
            Finish::NoRoom => self.shorten(ctx, None),
            Finish::Cut => self.end(ctx, Ending::Cut, None),
            Finish::Empty if !self.draft.has_content() => {
                self.fail(ctx, &Fault::new("no_answer", "The model gave no answer."))
            }
            Finish::Empty | Finish::Complete => self.end(ctx, Ending::Complete, None),
            Finish::Calls(calls) => self.on_calls(ctx, calls),
        }
    }

    fn on_failed(&mut self, ctx: &mut Ctx, why: &Fault, exceeded: Option<(u32, u32)>) -> Outcome {
        if why.object()["reason"] == "outside_audience" && self.trust.withholds_results() {
            return self.fail(ctx, &withheld(why));
        }
        if !why.has_code("context_length_exceeded") && !why.has_code("payload_too_large") {
            return self.fail(ctx, why);
        }
        self.shorten(ctx, exceeded)
    }

    /// A prompt that is too long is built again, with what its refusal has shown.
    fn shorten(&mut self, ctx: &mut Ctx, exceeded: Option<(u32, u32)>) -> Outcome {
        let shortened = self.round.shorten(exceeded);
        self.note_fit();
        (self.journal).add(&Change::Passages(json!([]), String::new()));
        match shortened {
            Ok(()) => self.prepare(ctx),
            Err(why) => self.fail(ctx, &why),
        }
    }
}

/// Tells the client that sharing the results would help.
fn withheld(why: &Fault) -> Fault {
    let mut error = why.object();
    error["message"] =
        "Tool results in this chat may go only to your computers and those that you \
                        approved, and none of them can answer now. Try again later, or allow more \
                        computers."
            .into();
    error["results_withheld"] = true.into();
    Fault(error.to_string())
}
