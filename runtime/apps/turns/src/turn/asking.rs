//! One round up to the model's last token: the tools, the prompt, and the answer as it arrives.

use super::{Ctx, Phase, STEP_WAIT, Tag, Turn};
use crate::drivers::TIMEOUT;
use crate::tool_server::{Message, unavailable};
use crate::{Change, Done, Ending, Fault, Fit, Prepare, Prepared, Progress, Step};
use actor::{Audience, ChatEvent, Outcome, ToolCall};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::time::Duration;

/// A server that takes longer goes on starting, for the next question.
const SERVER_WAIT: Duration = Duration::from_secs(120);
/// A request has its own limits, of up to a night for a long prompt.
const MODEL_WAIT: Duration = Duration::from_secs(12 * 3_600);
/// A prompt's length is an estimate, which each refusal corrects.
const SHORTENED_MAX: u32 = 4;
/// Of one request's answer: more than any context holds.
const ANSWER_BYTES_MAX: usize = 4 << 20;
/// In a shorter prompt the template's own text would distort the scale.
const MEASURED_TOKENS_MIN: usize = 1_000;
/// The bounds of that scale.
const SCALES: (u32, u32) = (50, 1_600);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Asking {
    /// What the search or the request was told last.
    audience: Audience,
    /// Whether a prompt was built before.
    has_asked: bool,
    shortened: u32,
    estimated: usize,
    /// The bytes that one result may take.
    pub(super) room: usize,
    /// What the current request has brought.
    bytes: usize,
    calls: Vec<ToolCall>,
    thinks_since: Option<Duration>,
    /// Whether the status says what the request is waiting for.
    is_waiting: bool,
}

impl Turn {
    pub(super) fn begin_round(&mut self, ctx: &mut Ctx) -> Outcome {
        self.asking.shortened = 0;
        self.list_after(ctx, "")
    }

    fn list_after(&mut self, ctx: &mut Ctx, last: &str) -> Outcome {
        let is_next = |name: &String| name.as_str() > last && self.toolbox.has_server(name);
        let Some((name, server)) = self.servers.iter().find(|it| is_next(it.0)) else {
            return self.order(ctx, Phase::Reviewing, Step::Review, STEP_WAIT);
        };
        let (name, server) = (name.clone(), *server);
        if !self.toolbox.has_list(&name) {
            self.set_status("Starting the tools…");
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
        self.asking.audience = self.trust.audience();
        let prepare = Prepare {
            is_first: !self.asking.has_asked,
            audience: self.asking.audience.clone(),
            is_private: self.trust.are_own(&self.asking.audience),
            salt: self.has_tools.then(|| self.trust.salt()),
            tools,
            instructions: self.toolbox.instructions(),
        };
        let wait = MODEL_WAIT + STEP_WAIT;
        self.order(ctx, Phase::Preparing, Step::Prepare(prepare), wait)
    }

    /// Passes a narrower audience on to the work that is running.
    pub(super) fn apply_audience(&mut self, ctx: &mut Ctx) -> Outcome {
        if !self.asking.audience.narrow(&self.trust.audience()) {
            return Ok(());
        }
        if let Phase::Asking(chat) = self.phase {
            ctx.narrow_chat(chat, self.asking.audience.clone());
        } else if self.phase == Phase::Preparing {
            return self.prepare(ctx);
        }
        Ok(())
    }

    pub(super) fn on_progress(&mut self, ctx: &mut Ctx, progress: Progress) -> Outcome {
        match progress {
            Progress::Search(ChatEvent::Status(status)) => self.set_status(&status),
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
        (self.fit.context, self.fit.left_out) = (prepared.context, prepared.left_out);
        self.fit.tool_tokens = prepared.tool_tokens;
        self.journal.add(&Change::Fit(self.fit));
        self.report(Change::Routine, "Finding a computer…");
        self.asking = Asking {
            audience: self.trust.audience(),
            has_asked: true,
            shortened: self.asking.shortened,
            estimated: prepared.estimated,
            room: prepared.room,
            ..Asking::default()
        };
        let request = prepared.request.within(&self.asking.audience);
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
                self.asking.is_waiting = true;
                self.set_status(&status);
            }
            ChatEvent::Reasoning(more) => {
                self.on_output(more.len());
                let now = ctx.uptime();
                let time = now - *self.asking.thinks_since.get_or_insert(now);
                let time = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
                self.journal.add(&Change::Thought(more, time));
            }
            ChatEvent::Text(more) => {
                self.on_output(more.len());
                self.journal.add(&Change::Text(more));
            }
            ChatEvent::Call(call) => {
                self.asking.bytes += 1_024 + call.name.len() + call.arguments.len();
                self.asking.calls.push(call);
            }
            // That of `auto` has a name only now.
            ChatEvent::Model(name, context) if name != self.writers.model => {
                (self.writers.model, self.fit.context) = (name, context);
                self.journal.add(&Change::Fit(self.fit));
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
        match self.asking.bytes > ANSWER_BYTES_MAX {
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
                Some(before) => self.set_status(&format!("{name} took over from {before}.")),
                None => self.report(Change::Routine, &format!("{name} is answering…")),
            }
            self.asking.is_waiting = false;
        }
        self.note_writers(ctx)
    }

    fn on_output(&mut self, bytes: usize) {
        self.asking.bytes += bytes;
        self.draft.has_content |= bytes > 0;
        if let Some(node) = self.writers.provider()
            && std::mem::take(&mut self.asking.is_waiting)
        {
            let status = format!("{} is answering…", self.writers.name_of(node));
            self.report(Change::Routine, &status);
        }
    }

    fn on_done(&mut self, ctx: &mut Ctx, is_cut: bool, (prompt, answer): (u32, u32)) -> Outcome {
        self.fit.tokens = prompt.saturating_add(answer);
        if self.asking.estimated >= MEASURED_TOKENS_MIN {
            self.fit.scale = scale_of(prompt, self.asking.estimated);
        }
        self.journal.add(&Change::Fit(self.fit));
        let calls = std::mem::take(&mut self.asking.calls);
        match (is_cut, self.asking.bytes) {
            (true, 0) => self.on_failed(ctx, &too_long(self.fit), None),
            (true, _) => self.end(ctx, Ending::Cut, None),
            (false, 0) if !self.draft.has_content => {
                self.fail(ctx, &Fault::new("no_answer", "The model gave no answer."))
            }
            (false, _) if calls.is_empty() => self.end(ctx, Ending::Complete, None),
            (false, _) => self.on_calls(ctx, calls),
        }
    }

    /// A prompt that is too long is built again, with what its refusal has shown.
    fn on_failed(&mut self, ctx: &mut Ctx, why: &Fault, exceeded: Option<(u32, u32)>) -> Outcome {
        if why.object()["reason"] == "outside_audience" && self.trust.withholds_results() {
            return self.fail(ctx, &withheld(why));
        }
        if !why.has_code("context_length_exceeded") && !why.has_code("payload_too_large") {
            return self.fail(ctx, why);
        }
        if let Some((context, _)) = exceeded.filter(|it| it.0 < self.fit.context) {
            self.fit.context = context;
        } else {
            let measured = exceeded.map_or(0, |it| scale_of(it.1, self.asking.estimated));
            let before = if self.fit.scale == 0 {
                100
            } else {
                self.fit.scale
            };
            self.fit.scale = (measured.max(before).saturating_mul(5) / 4).min(SCALES.1);
        }
        self.journal.add(&Change::Fit(self.fit));
        (self.journal).add(&Change::Passages(json!([]), String::new()));
        self.asking.shortened += 1;
        match self.asking.shortened > SHORTENED_MAX {
            true => self.fail(ctx, &too_long(self.fit)),
            false => self.prepare(ctx),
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

fn too_long(
    Fit {
        tool_tokens,
        context,
        ..
    }: Fit,
) -> Fault {
    if tool_tokens > context / 2 {
        let message = format!(
            "The tools fill this model's context: their descriptions take about {tool_tokens} of \
             its {context} tokens. Turn some off, or shorten your message if it is long."
        );
        return Fault::new("context_length_exceeded", &message);
    }
    let message = "Your message is too long for this model. Shorten it, or attach it as a file.";
    Fault::new("context_length_exceeded", message)
}

fn scale_of(tokens: u32, estimated: usize) -> u32 {
    let scale = u64::from(tokens) * 100 / estimated.max(1) as u64;
    u32::try_from(scale)
        .unwrap_or(u32::MAX)
        .clamp(SCALES.0, SCALES.1)
}
