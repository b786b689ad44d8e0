//! Chats and texts of OpenAI's API.

use super::scores::{Lines, Scored, of_text};
use super::{Answer, Completed, Ending, Events, quoted, resumption};
use crate::ask::Shape;
use crate::error::ApiError;
use crate::parts::{Call, Part, Reader, Whole};
use crate::sse::total;
use messages::{EndReason, Usage};
use serde_json::{Value, json};
use std::io::Write;

pub(super) fn whole(answer: &Answer, all: &[Completed]) -> Value {
    let spent = all.iter().map(|completed| completed.ending.usage);
    let mut body = json!({
        "id": id(answer),
        "object": if is_text(answer) { "text_completion" } else { "chat.completion" },
        "created": answer.created.as_secs(),
        "model": answer.ask.model,
        "system_fingerprint": answer.fingerprint(),
        "choices": all.iter().map(choice).collect::<Vec<_>>(),
        "usage": usage(total(spent, answer.ask.has_several_prompts)),
    });
    let mut resumed = all.iter().map(|completed| completed.ending.resumption);
    if let Some(mesh) = resumed.find_map(resumption) {
        body["mesh"] = mesh;
    }
    body
}

fn choice(completed: &Completed) -> Value {
    let (answer, why) = (&completed.answer, completed.ending.reason);
    let mut choice = match is_text(answer) {
        true => json!({ "text": completed.plain(), "finish_reason": reason(answer, why, false) }),
        false => {
            let parts = completed.parts();
            json!({
                "message": message(answer, &parts),
                "finish_reason": reason(answer, why, !parts.calls.is_empty()),
            })
        }
    };
    choice["index"] = answer.index.into();
    choice["logprobs"] = completed.scored().map(|it| logprobs(answer, &it, 0)).into();
    choice
}

fn is_text(answer: &Answer) -> bool {
    answer.ask.shape == Shape::Text
}

fn logprobs(answer: &Answer, scored: &[(String, Scored)], offset: usize) -> Value {
    if is_text(answer) {
        return of_text(scored, offset);
    }
    let content: Vec<Value> = scored.iter().map(|(_, scored)| scored.of_chat()).collect();
    json!({ "content": content, "refusal": null })
}

fn message(answer: &Answer, parts: &Whole) -> Value {
    let content = match parts.text.is_empty() && !parts.calls.is_empty() {
        true => Value::Null,
        false => parts.text.as_str().into(),
    };
    let mut message = json!({ "role": "assistant", "content": content, "refusal": null });
    if !parts.thoughts.is_empty() {
        message["reasoning_content"] = parts.thoughts.as_str().into();
    }
    if let Some(call) = parts.calls.first().filter(|_| answer.ask.has_functions) {
        message["function_call"] = called(answer, 0, call)["function"].take();
    } else if !parts.calls.is_empty() {
        let calls = parts.calls.iter().enumerate();
        message["tool_calls"] = calls.map(|(at, call)| called(answer, at, call)).collect();
    }
    message
}

fn called(answer: &Answer, at: usize, call: &Call) -> Value {
    if let Some(input) = answer.custom_input(call) {
        let custom = json!({ "name": call.name, "input": input });
        return json!({ "id": answer.call_id(at), "type": "custom", "custom": custom });
    }
    json!({
        "id": answer.call_id(at),
        "type": "function",
        "function": { "name": call.name, "arguments": call.arguments },
    })
}

#[derive(Debug)]
pub(super) struct Stream {
    answer: Answer,
    /// A chunk's text up to the list of choices, which all chunks share.
    before: String,
    calls: usize,
    /// The bytes that were sent of an unfinished call's arguments.
    sent: Option<usize>,
    lines: Option<Lines>,
    /// Tokens that no chunk has reported yet, and where their text begins.
    scored: Vec<(String, Scored)>,
    offset: usize,
}

impl Events for Stream {
    fn status(&mut self, status: &str, out: &mut Vec<u8>) {
        out.extend_from_slice(format!(": status {status}\n").as_bytes());
    }

    fn started_late(&mut self, model: &messages::ModelAdvert) {
        if self.answer.ask.auto.is_some() {
            self.answer.ask.model = model.name.clone();
            self.before = Self::before(&self.answer);
        }
    }

    fn keep_alive(&mut self, out: &mut Vec<u8>) {
        self.choice(out, self.nothing(), None, None);
    }

    fn begin(&mut self, out: &mut Vec<u8>) {
        if !is_text(&self.answer) {
            self.choice(out, "{\"role\":\"assistant\",\"content\":\"\"}", None, None);
        }
    }

    fn text(&mut self, text: &str, reader: &mut Reader, out: &mut Vec<u8>) {
        let Some(lines) = &mut self.lines else {
            return self.add(text, reader, out);
        };
        for (text, scored) in lines.feed(text) {
            self.scored.push((text.clone(), scored));
            if !text.is_empty() {
                self.add(&text, reader, out);
            }
        }
    }

    fn part(&mut self, part: Part<'_>, out: &mut Vec<u8>) {
        let has_functions = self.answer.ask.has_functions;
        let calls = if has_functions {
            "function_call"
        } else {
            "tool_calls"
        };
        // The text for a custom tool is known only when its call is whole.
        let is_custom = |name: &str| self.answer.ask.declared.contains_key(name);
        let (field, value) = match &part {
            Part::Thoughts(text) => ("reasoning_content", quoted(text)),
            Part::Text(text) => ("content", quoted(text)),
            Part::Arguments { .. } | Part::Call(_) if has_functions && self.calls > 0 => return,
            Part::Arguments { name, .. } if is_custom(name) => return,
            Part::Arguments { name, more } => (calls, self.arguments(name, more)),
            Part::Call(call) if is_custom(&call.name) => {
                let mut whole = called(&self.answer, self.calls, call);
                whole["index"] = self.calls.into();
                self.calls += 1;
                (calls, json!([whole]).to_string())
            }
            Part::Call(call) => {
                let rest = self.arguments(&call.name, &call.arguments[self.sent.unwrap_or(0)..]);
                (self.calls, self.sent) = (self.calls + 1, None);
                (calls, rest)
            }
        };
        self.choice(out, &format!("{{\"{field}\":{value}}}"), None, None);
    }

    fn end(&mut self, ending: Ending, out: &mut Vec<u8>) {
        let mesh = resumption(ending.resumption);
        let reason = reason(&self.answer, ending.reason, self.calls > 0);
        self.choice(out, self.nothing(), Some(reason), mesh.as_ref());
        if self.answer.ask.choices == 1 {
            self.finish(ending.usage, mesh.as_ref(), out);
        }
    }

    fn end_of_all(&self, usage: Usage, out: &mut Vec<u8>) {
        self.finish(usage, None, out);
    }

    /// The stream ends without its end mark.
    fn error(&mut self, error: &ApiError, out: &mut Vec<u8>) {
        let error = error.object();
        out.extend_from_slice(format!("data: {error}\n\n").as_bytes());
    }
}

impl Stream {
    fn before(answer: &Answer) -> String {
        let object = match is_text(answer) {
            true => "text_completion",
            false => "chat.completion.chunk",
        };
        format!(
            "data: {{\"id\":{},\"object\":\"{object}\",\"created\":{},\"model\":{},\
             \"system_fingerprint\":{},\"choices\":[",
            quoted(&id(answer)),
            answer.created.as_secs(),
            quoted(&answer.ask.model),
            quoted(&answer.fingerprint()),
        )
    }

    pub(super) fn new(answer: Answer) -> Self {
        Self {
            lines: answer.lines(),
            before: Self::before(&answer),
            answer,
            calls: 0,
            sent: None,
            scored: Vec::new(),
            offset: 0,
        }
    }

    /// The content of a chunk that has none.
    fn nothing(&self) -> &'static str {
        if is_text(&self.answer) { "\"\"" } else { "{}" }
    }

    /// The next piece of a call. Only the first one names it.
    fn arguments(&mut self, name: &str, more: &str) -> String {
        let mut piece = match self.sent {
            Some(_) => json!({}),
            None => called(&self.answer, self.calls, &Call::named(name)),
        };
        piece["index"] = self.calls.into();
        piece["function"]["arguments"] = more.into();
        *self.sent.get_or_insert(0) += more.len();
        match self.answer.ask.has_functions {
            true => piece["function"].to_string(),
            false => json!([piece]).to_string(),
        }
    }

    fn add(&mut self, text: &str, reader: &mut Reader, out: &mut Vec<u8>) {
        match is_text(&self.answer) {
            true => self.choice(out, &quoted(text), None, None),
            false => reader.feed(text, &mut |part| self.part(part, out)),
        }
    }

    /// Writes the end of the stream, after the last answer.
    fn finish(&self, spent: Usage, mesh: Option<&Value>, out: &mut Vec<u8>) {
        if self.answer.ask.include_usage {
            self.chunk("", &usage(spent), mesh, out);
        }
        out.extend_from_slice(b"data: [DONE]\n\n");
    }

    fn choice(
        &mut self,
        out: &mut Vec<u8>,
        content: &str,
        reason: Option<&str>,
        mesh: Option<&Value>,
    ) {
        let scored = std::mem::take(&mut self.scored);
        let logprobs = match scored.is_empty() {
            true => Value::Null,
            false => logprobs(&self.answer, &scored, self.offset),
        };
        let characters = scored.iter().map(|(text, _)| text.chars().count());
        self.offset += characters.sum::<usize>();
        let (index, reason) = (self.answer.index, quoted(&reason));
        let field = if is_text(&self.answer) {
            "text"
        } else {
            "delta"
        };
        let choice = format!(
            "{{\"index\":{index},\"{field}\":{content},\"logprobs\":{logprobs},\
             \"finish_reason\":{reason}}}"
        );
        self.chunk(&choice, &Value::Null, mesh, out);
    }

    fn chunk(&self, choices: &str, usage: &Value, mesh: Option<&Value>, out: &mut Vec<u8>) {
        // Memory takes whatever is written.
        let _ = write!(out, "{}{choices}]", self.before);
        if self.answer.ask.include_usage {
            let _ = write!(out, ",\"usage\":{usage}");
        }
        if let Some(mesh) = mesh {
            let _ = write!(out, ",\"mesh\":{mesh}");
        }
        out.extend_from_slice(b"}\n\n");
    }
}

fn id(answer: &Answer) -> String {
    let prefix = match is_text(answer) {
        true => "cmpl",
        false => "chatcmpl",
    };
    format!("{prefix}-{}", answer.key)
}

const fn reason(answer: &Answer, reason: EndReason, calls: bool) -> &'static str {
    match reason {
        EndReason::Length => "length",
        EndReason::Stop if calls && answer.ask.has_functions => "function_call",
        EndReason::Stop if calls => "tool_calls",
        EndReason::Stop => "stop",
    }
}

fn usage(usage: Usage) -> Value {
    json!({
        "prompt_tokens": usage.prompt,
        "completion_tokens": usage.completion,
        "total_tokens": u64::from(usage.prompt) + u64::from(usage.completion),
        "prompt_tokens_details": { "cached_tokens": usage.cached },
    })
}
