//! Messages of Anthropic's API.

use super::{Answer, Completed, Ending, Events, write_event};
use crate::error::ApiError;
use crate::parts::{Call, Part};
use messages::{EndReason, Usage};
use serde_json::{Value, json};

/// Claude Code does not count pings, so one keep-alive of so many is an empty delta: every 15 s.
const DELTA_EVERY: u64 = 3;

pub(super) fn whole(completed: &Completed) -> Value {
    let (answer, parts) = (&completed.answer, completed.parts());
    let mut content = Vec::new();
    if !parts.thoughts.is_empty() {
        content.push(json!({
            "type": "thinking",
            "thinking": parts.thoughts,
            "signature": "",
        }));
    }
    if !parts.text.is_empty() || parts.calls.is_empty() {
        content.push(json!({ "type": "text", "text": parts.text }));
    }
    let calls = parts.calls.iter().enumerate();
    content.extend(calls.map(|(at, call)| called(answer, at, call, call.object())));
    let mut message = message(answer, completed.ending.usage);
    message["content"] = content.into();
    set_reason(
        &mut message,
        answer,
        completed.ending,
        !parts.calls.is_empty(),
    );
    message
}

fn message(answer: &Answer, usage: Usage) -> Value {
    json!({
        "id": format!("msg_{}", answer.key),
        "type": "message",
        "role": "assistant",
        "model": answer.ask.model,
        "content": [],
        "stop_reason": null,
        "stop_sequence": null,
        "usage": self::usage(usage),
    })
}

fn called(answer: &Answer, at: usize, call: &Call, input: Value) -> Value {
    json!({
        "type": "tool_use",
        "id": answer.call_id(at),
        "name": call.name,
        "input": input,
    })
}

/// The prompt's tokens are those that were read now, and those from the cache.
fn usage(usage: Usage) -> Value {
    json!({
        "input_tokens": usage.prompt.saturating_sub(usage.cached),
        "cache_read_input_tokens": usage.cached,
        "output_tokens": usage.completion,
    })
}

/// Sets why an answer ended, and by which of its stops.
fn set_reason(into: &mut Value, answer: &Answer, ending: Ending, calls: bool) {
    let stop = ending
        .stop
        .and_then(|at| answer.ask.stops.get(usize::from(at)));
    let reason = match ending.reason {
        _ if stop.is_some() => "stop_sequence",
        EndReason::Length => "max_tokens",
        EndReason::Stop if calls => "tool_use",
        EndReason::Stop => "end_turn",
    };
    into["stop_reason"] = reason.into();
    into["stop_sequence"] = stop.map(|stop| &**stop).into();
}

/// Writes the events of one stream: the blocks of its content, one after the other.
#[derive(Debug)]
pub(super) struct Stream {
    answer: Answer,
    open: Option<Kind>,
    closed: usize,
    calls: usize,
    /// The bytes that were sent of an unfinished call's arguments.
    sent: usize,
    keep_alives: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Thoughts,
    Text,
    Call,
}

impl Events for Stream {
    fn begin(&mut self, out: &mut Vec<u8>) {
        // The length of the prompt is sent with the end.
        let message = message(&self.answer, Usage::default());
        write_event(&json!({ "type": "message_start", "message": message }), out);
    }

    fn part(&mut self, part: Part<'_>, out: &mut Vec<u8>) {
        match part {
            Part::Thoughts(text) => {
                let block = || json!({ "type": "thinking", "thinking": "", "signature": "" });
                self.open(Kind::Thoughts, block, out);
                self.delta(&json!({ "type": "thinking_delta", "thinking": text }), out);
            }
            Part::Text(text) => {
                self.open(Kind::Text, || json!({ "type": "text", "text": "" }), out);
                self.delta(&json!({ "type": "text_delta", "text": text }), out);
            }
            Part::Arguments { name, more } => self.arguments(name, more, out),
            Part::Call(call) => {
                self.arguments(&call.name, &call.arguments[self.sent..], out);
                (self.calls, self.sent) = (self.calls + 1, 0);
                self.close(out);
            }
        }
    }

    fn end(&mut self, ending: Ending, out: &mut Vec<u8>) {
        // Clients run a call when its block ends, so that of a cut call stays open.
        if self.open != Some(Kind::Call) {
            self.close(out);
        }
        let mut delta = json!({});
        set_reason(&mut delta, &self.answer, ending, self.calls > 0);
        let event = json!({
            "type": "message_delta",
            "delta": delta,
            "usage": usage(ending.usage),
        });
        write_event(&event, out);
        write_event(&json!({ "type": "message_stop" }), out);
    }

    fn error(&mut self, error: &ApiError, out: &mut Vec<u8>) {
        write_event(&error.of_anthropic(), out);
    }

    fn keep_alive(&mut self, out: &mut Vec<u8>) {
        self.keep_alives += 1;
        match self.open {
            _ if !self.keep_alives.is_multiple_of(DELTA_EVERY) => {
                write_event(&json!({ "type": "ping" }), out)
            }
            Some(Kind::Thoughts) => self.part(Part::Thoughts("".into()), out),
            Some(Kind::Text) => self.part(Part::Text("".into()), out),
            Some(Kind::Call) => self.arguments("", "", out),
            // An empty block would become a part of the message.
            None => {
                let delta = json!({ "stop_reason": null, "stop_sequence": null });
                let usage = json!({ "output_tokens": 0 });
                let event = json!({ "type": "message_delta", "delta": delta, "usage": usage });
                write_event(&event, out);
            }
        }
    }
}

impl Stream {
    pub(super) const fn new(answer: Answer) -> Self {
        Self {
            answer,
            open: None,
            closed: 0,
            calls: 0,
            sent: 0,
            keep_alives: 0,
        }
    }

    fn open(&mut self, kind: Kind, block: impl FnOnce() -> Value, out: &mut Vec<u8>) {
        if self.open == Some(kind) {
            return;
        }
        self.close(out);
        self.open = Some(kind);
        let event = json!({
            "type": "content_block_start",
            "index": self.closed,
            "content_block": block(),
        });
        write_event(&event, out);
    }

    fn arguments(&mut self, name: &str, more: &str, out: &mut Vec<u8>) {
        if self.open != Some(Kind::Call) {
            let block = called(&self.answer, self.calls, &Call::named(name), json!({}));
            self.open(Kind::Call, || block, out);
        }
        self.sent += more.len();
        self.delta(
            &json!({ "type": "input_json_delta", "partial_json": more }),
            out,
        );
    }

    fn delta(&self, delta: &Value, out: &mut Vec<u8>) {
        let event = json!({
            "type": "content_block_delta",
            "index": self.closed,
            "delta": delta,
        });
        write_event(&event, out);
    }

    fn close(&mut self, out: &mut Vec<u8>) {
        if self.open.take().is_some() {
            let event = json!({ "type": "content_block_stop", "index": self.closed });
            write_event(&event, out);
            self.closed += 1;
        }
    }
}
