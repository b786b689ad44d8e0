//! Responses of OpenAI's newer API.

use super::scores::Lines;
use super::{Answer, Completed, Ending, Events, write_event};
use crate::error::ApiError;
use crate::parts::{Call, Part, Reader};
use messages::{EndReason, Usage};
use serde_json::{Value, json};

pub(super) fn whole(completed: &Completed) -> Value {
    let (answer, parts) = (&completed.answer, completed.parts());
    let mut items = Vec::new();
    if !parts.thoughts.is_empty() {
        items.push(Kind::Thoughts.item(answer, 0, &parts.thoughts, "completed"));
    }
    if !parts.text.is_empty() || parts.calls.is_empty() {
        let status = match parts.calls.is_empty() {
            true => status(completed.ending.reason),
            false => "completed",
        };
        let mut item = Kind::Text.item(answer, items.len(), &parts.text, status);
        if let Some(logprobs) = completed.logprobs() {
            item["content"][0]["logprobs"] = logprobs.into();
        }
        items.push(item);
    }
    for (at, call) in parts.calls.iter().enumerate() {
        items.push(called(answer, items.len(), at, call));
    }
    response(answer, items, Some(completed.ending))
}

/// The answer so far: it is complete where its ending is known.
fn response(answer: &Answer, output: Vec<Value>, ending: Option<Ending>) -> Value {
    let is_cut = ending.is_some_and(|ending| ending.reason == EndReason::Length);
    let mut response = json!({
        "id": format!("resp_{}", answer.key),
        "object": "response",
        "created_at": answer.created.as_secs(),
        "status": ending.map_or("in_progress", |ending| status(ending.reason)),
        "model": answer.ask.model,
        "output": output,
        "usage": ending.map(|ending| usage(ending.usage)),
        "error": null,
        "incomplete_details": is_cut.then(|| json!({ "reason": "max_output_tokens" })),
        "instructions": null,
        "metadata": {},
        "parallel_tool_calls": true,
        "temperature": null,
        "tool_choice": "auto",
        "tools": [],
        "top_p": null,
        "store": false,
    });
    for (name, value) in &answer.ask.echo {
        response[name] = value.clone();
    }
    response
}

/// The status of an answer and of its last text.
const fn status(why: EndReason) -> &'static str {
    match why {
        EndReason::Stop => "completed",
        EndReason::Length => "incomplete",
    }
}

fn usage(usage: Usage) -> Value {
    json!({
        "input_tokens": usage.prompt,
        "input_tokens_details": { "cached_tokens": usage.cached },
        "output_tokens": usage.completion,
        "output_tokens_details": { "reasoning_tokens": 0 },
        "total_tokens": u64::from(usage.prompt) + u64::from(usage.completion),
    })
}

fn called(answer: &Answer, at: usize, number: usize, call: &Call) -> Value {
    let declared = answer.ask.declared.get(&call.name);
    let mut item = json!({
        "type": "function_call",
        "id": item_id(answer, "fc", at),
        "call_id": answer.call_id(number),
        "name": declared.map_or(&call.name, |it| &it.name),
        "status": "completed",
    });
    if let Some(namespace) = declared.and_then(|it| it.namespace.as_deref()) {
        item["namespace"] = namespace.into();
    }
    match answer.custom_input(call) {
        Some(input) => (item["type"], item["input"]) = ("custom_tool_call".into(), input.into()),
        None => item["arguments"] = call.arguments.as_str().into(),
    }
    item
}

fn item_id(answer: &Answer, sort: &str, at: usize) -> String {
    format!("{sort}_{}_{at}", answer.key)
}

/// An item that consists of text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Thoughts,
    Text,
}

impl Kind {
    fn id(self, answer: &Answer, at: usize) -> String {
        let sort = match self {
            Self::Thoughts => "rs",
            Self::Text => "msg",
        };
        item_id(answer, sort, at)
    }

    /// The item's only part.
    fn part(self, text: &str) -> Value {
        match self {
            Self::Thoughts => json!({ "type": "reasoning_text", "text": text }),
            Self::Text => json!({ "type": "output_text", "text": text, "annotations": [] }),
        }
    }

    fn item(self, answer: &Answer, at: usize, text: &str, status: &str) -> Value {
        let id = self.id(answer, at);
        let mut item = match self {
            Self::Thoughts => json!({ "type": "reasoning", "summary": [] }),
            Self::Text => json!({ "type": "message", "role": "assistant" }),
        };
        item["id"] = id.into();
        item["status"] = status.into();
        item["content"] = match status {
            "in_progress" => json!([]),
            _ => json!([self.part(text)]),
        };
        item
    }

    const fn event(self) -> &'static str {
        match self {
            Self::Thoughts => "response.reasoning_text",
            Self::Text => "response.output_text",
        }
    }
}

/// Writes the events of one stream: the items of its output, one after the other.
#[derive(Debug)]
pub(super) struct Stream {
    answer: Answer,
    done: Vec<Value>,
    open: Option<(Kind, String)>,
    calls: usize,
    /// The bytes that were sent of an unfinished call's arguments.
    sent: Option<usize>,
    events: u64,
    lines: Option<Lines>,
    /// The probabilities of the open item's tokens, and how many of them were sent.
    logprobs: (Vec<Value>, usize),
}

impl Events for Stream {
    fn begin(&mut self, out: &mut Vec<u8>) {
        for name in ["response.created", "response.in_progress"] {
            let response = response(&self.answer, Vec::new(), None);
            self.event(name, json!({ "response": response }), out);
        }
    }

    fn text(&mut self, text: &str, reader: &mut Reader, out: &mut Vec<u8>) {
        let Some(lines) = &mut self.lines else {
            return reader.feed(text, &mut |part| self.part(part, out));
        };
        for (text, scored) in lines.feed(text) {
            self.logprobs.0.push(scored.of_chat());
            reader.feed(&text, &mut |part| self.part(part, out));
        }
    }

    fn part(&mut self, part: Part<'_>, out: &mut Vec<u8>) {
        match part {
            Part::Thoughts(text) => self.add(Kind::Thoughts, &text, out),
            Part::Text(text) => self.add(Kind::Text, &text, out),
            Part::Arguments { name, more } => self.arguments(name, more, out),
            Part::Call(call) => self.call(&call, out),
        }
    }

    fn end(&mut self, ending: Ending, out: &mut Vec<u8>) {
        let status = status(ending.reason);
        self.close(status, out);
        let output = std::mem::take(&mut self.done);
        let response = response(&self.answer, output, Some(ending));
        let name = format!("response.{status}");
        self.event(&name, json!({ "response": response }), out);
    }

    fn keep_alive(&mut self, out: &mut Vec<u8>) {
        // OpenAI's library for JavaScript fails at `ping`, and at a second `response.in_progress`.
        self.event("keepalive", json!({}), out);
    }

    fn error(&mut self, error: &ApiError, out: &mut Vec<u8>) {
        let output = std::mem::take(&mut self.done);
        let mut response = response(&self.answer, output, None);
        response["status"] = "failed".into();
        response["error"] = json!({ "code": error.code, "message": error.message });
        self.event("response.failed", json!({ "response": response }), out);
    }
}

impl Stream {
    pub(super) fn new(answer: Answer) -> Self {
        Self {
            lines: answer.lines(),
            logprobs: (Vec::new(), 0),
            answer,
            done: Vec::new(),
            open: None,
            calls: 0,
            sent: None,
            events: 0,
        }
    }

    fn event(&mut self, name: &str, mut event: Value, out: &mut Vec<u8>) {
        event["type"] = name.into();
        event["sequence_number"] = self.events.into();
        self.events += 1;
        write_event(&event, out);
    }

    fn add(&mut self, kind: Kind, more: &str, out: &mut Vec<u8>) {
        if self.open.as_ref().is_none_or(|(open, _)| *open != kind) {
            self.close("completed", out);
            self.open = Some((kind, String::new()));
            let at = self.done.len();
            let item = kind.item(&self.answer, at, "", "in_progress");
            let event = json!({ "output_index": at, "item": item });
            self.event("response.output_item.added", event, out);
            self.about(
                kind,
                "response.content_part.added",
                "part",
                kind.part(""),
                out,
            );
        }
        if let Some((_, text)) = &mut self.open {
            text.push_str(more);
        }
        let name = format!("{}.delta", kind.event());
        self.about(kind, &name, "delta", more.into(), out);
    }

    /// Writes an event about the text of the open item, with this field.
    fn about(&mut self, kind: Kind, name: &str, field: &str, value: Value, out: &mut Vec<u8>) {
        let (at, is_part) = (self.done.len(), value.is_object());
        let id = kind.id(&self.answer, at);
        let mut event = json!({ "item_id": id, "output_index": at, "content_index": 0 });
        // The macro would copy the text once more for each token.
        event[field] = value;
        if !is_part {
            let (all, sent) = &mut self.logprobs;
            let from = if field == "delta" {
                std::mem::replace(sent, all.len())
            } else {
                0
            };
            event["logprobs"] = all[from..].into();
        }
        self.event(name, event, out);
    }

    fn close(&mut self, status: &str, out: &mut Vec<u8>) {
        let Some((kind, text)) = self.open.take() else {
            return;
        };
        let name = format!("{}.done", kind.event());
        self.about(kind, &name, "text", text.as_str().into(), out);
        self.about(
            kind,
            "response.content_part.done",
            "part",
            kind.part(&text),
            out,
        );
        let mut item = kind.item(&self.answer, self.done.len(), &text, status);
        let (all, sent) = &mut self.logprobs;
        let logprobs = Vec::from_iter(all.drain(..std::mem::take(sent)));
        if self.lines.is_some() && kind == Kind::Text {
            item["content"][0]["logprobs"] = logprobs.into();
        }
        self.item_done(item, out);
    }

    /// Writes the next piece of a call. If the call is cut, its item is never done.
    fn arguments(&mut self, name: &str, more: &str, out: &mut Vec<u8>) {
        self.close("completed", out);
        let at = self.done.len();
        if self.sent.is_none() {
            let mut begun = called(&self.answer, at, self.calls, &Call::named(name));
            begun["status"] = "in_progress".into();
            let event = json!({ "output_index": at, "item": begun });
            self.event("response.output_item.added", event, out);
        }
        *self.sent.get_or_insert(0) += more.len();
        // The text for a custom tool is known only when its call is whole.
        if (self.answer.ask.declared.get(name)).is_some_and(|it| it.is_custom) {
            return;
        }
        let id = item_id(&self.answer, "fc", at);
        let event = json!({ "item_id": id, "output_index": at, "delta": more });
        self.event("response.function_call_arguments.delta", event, out);
    }

    fn call(&mut self, call: &Call, out: &mut Vec<u8>) {
        self.arguments(&call.name, &call.arguments[self.sent.unwrap_or(0)..], out);
        let at = self.done.len();
        let done = called(&self.answer, at, self.calls, call);
        (self.calls, self.sent) = (self.calls + 1, None);
        let mut event = |name: &str, field: &str, value: &Value| {
            let event = json!({ "item_id": done["id"], "output_index": at, field: value });
            self.event(name, event, out);
        };
        match done.get("input") {
            Some(input) => {
                event("response.custom_tool_call_input.delta", "delta", input);
                event("response.custom_tool_call_input.done", "input", input);
            }
            None => event(
                "response.function_call_arguments.done",
                "arguments",
                &done["arguments"],
            ),
        }
        self.item_done(done, out);
    }

    fn item_done(&mut self, item: Value, out: &mut Vec<u8>) {
        let event = json!({ "output_index": self.done.len(), "item": item });
        self.done.push(item);
        self.event("response.output_item.done", event, out);
    }
}
