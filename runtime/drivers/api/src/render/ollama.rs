//! Answers of Ollama's API: an object in each line.

use super::scores::Lines;
use super::{Answer, Completed, Ending, Events};
use crate::ask::{Shape, pack_context};
use crate::error::ApiError;
use crate::parts::{Part, Reader, Whole};
use messages::{EndReason, Micros, Prompt, Wall};
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub(super) fn whole(completed: &Completed) -> Value {
    let (answer, parts) = (&completed.answer, completed.parts());
    let mut last = line(answer, completed.ending.at, &parts, 0);
    if let Some(logprobs) = completed.logprobs() {
        last["logprobs"] = logprobs.into();
    }
    finish(last, answer, &parts.text, completed.ending)
}

pub(super) fn unloaded(answer: &Answer, stays: Option<&str>) -> Value {
    let mut line = line(answer, answer.created, &Whole::default(), 0);
    line["done"] = true.into();
    line["done_reason"] = stays.map_or("unload", |_| "load").into();
    if let Some(why) = stays {
        line["warning"] = why.into();
    }
    line
}

/// `calls` have come in earlier lines.
fn line(answer: &Answer, at: Wall, parts: &Whole, calls: usize) -> Value {
    let mut line = json!({ "model": answer.ask.model, "created_at": date(at), "done": false });
    let place = match answer.ask.shape == Shape::OllamaText {
        true => {
            line["response"] = parts.text.as_str().into();
            &mut line
        }
        false => {
            line["message"] = json!({ "role": "assistant", "content": parts.text });
            &mut line["message"]
        }
    };
    if !parts.thoughts.is_empty() {
        place["thinking"] = parts.thoughts.as_str().into();
    }
    if !parts.calls.is_empty() {
        let all = (calls..).zip(&parts.calls).map(|(at, call)| {
            let function = json!({ "index": at, "name": call.name, "arguments": call.object() });
            json!({ "id": answer.call_id(at), "function": function })
        });
        place["tool_calls"] = all.collect();
    }
    line
}

/// Makes a line the one that ends an answer with this text.
fn finish(mut last: Value, answer: &Answer, text: &str, ending: Ending) -> Value {
    if let Some(Prompt::Chat(messages)) = answer.ask.prompts.first() {
        last["context"] = pack_context(messages, text).into();
    }
    let took = took(answer, ending);
    last["done"] = true.into();
    last["done_reason"] = match ending.reason {
        EndReason::Stop => "stop".into(),
        EndReason::Length if ending.usage.completion == 0 => match answer.ask.keep_alive {
            Some(0) => "unload".into(),
            Some(_) | None => "load".into(),
        },
        EndReason::Length => "length".into(),
    };
    let nanos = |time: Micros| time.0.saturating_mul(1_000);
    for (name, value) in [
        ("total_duration", took),
        ("load_duration", nanos(ending.phases.loading)),
        ("prompt_eval_count", ending.usage.prompt.into()),
        ("prompt_eval_duration", nanos(ending.phases.reading)),
        ("eval_count", ending.usage.completion.into()),
        ("eval_duration", nanos(ending.phases.writing)),
    ] {
        last[name] = value.into();
    }
    last
}

/// Nanoseconds from the request to the answer's end.
pub(super) const fn took(answer: &Answer, ending: Ending) -> u64 {
    ending.at.0.saturating_sub(answer.created.0) * 1_000
}

/// A time as JSON clients expect it.
pub(crate) fn date(at: Wall) -> String {
    let date = OffsetDateTime::from_unix_timestamp_nanos(i128::from(at.0) * 1_000);
    let date = date.unwrap_or(OffsetDateTime::UNIX_EPOCH);
    date.format(&Rfc3339).unwrap_or_default()
}

#[derive(Debug)]
pub(super) struct Stream {
    answer: Answer,
    calls: usize,
    /// The text so far, if the answer ends with a context.
    text: String,
    lines: Option<Lines>,
    /// The probabilities that no line has reported yet.
    logprobs: Vec<Value>,
}

impl Stream {
    pub(super) fn new(answer: Answer) -> Self {
        Self {
            lines: answer.lines(),
            answer,
            calls: 0,
            text: String::new(),
            logprobs: Vec::new(),
        }
    }

    fn line(&mut self, at: Wall, parts: &Whole) -> Value {
        let mut line = line(&self.answer, at, parts, self.calls);
        self.calls += parts.calls.len();
        if !self.logprobs.is_empty() {
            line["logprobs"] = std::mem::take(&mut self.logprobs).into();
        }
        line
    }
}

impl Events for Stream {
    fn begin(&mut self, _: &mut Vec<u8>) {}

    fn text(&mut self, text: &str, reader: &mut Reader, out: &mut Vec<u8>) {
        let Some(lines) = &mut self.lines else {
            return reader.feed(text, &mut |part| self.part(part, out));
        };
        for (text, scored) in lines.feed(text) {
            self.logprobs.push(scored.of_chat());
            reader.feed(&text, &mut |part| self.part(part, out));
        }
    }

    fn part(&mut self, part: Part<'_>, out: &mut Vec<u8>) {
        let mut parts = Whole::default();
        parts.add(part);
        if !self.answer.ask.prompts.is_empty() {
            self.text.push_str(&parts.text);
        }
        write_line(&self.line(self.answer.created, &parts), out);
    }

    fn end(&mut self, ending: Ending, out: &mut Vec<u8>) {
        let last = self.line(ending.at, &Whole::default());
        write_line(&finish(last, &self.answer, &self.text, ending), out);
    }

    fn error(&mut self, error: &ApiError, out: &mut Vec<u8>) {
        write_line(&error.of_ollama(), out);
    }

    fn name(&mut self, role: super::Role, node: messages::NodeId, out: &mut Vec<u8>) {
        let mut line = self.line(self.answer.created, &Whole::default());
        line["mesh"] = json!({ format!("{role}_by"): node.to_string() });
        write_line(&line, out);
    }

    fn status(&mut self, status: &str, out: &mut Vec<u8>) {
        let mut line = self.line(self.answer.created, &Whole::default());
        line["mesh"] = json!({ "status": status });
        write_line(&line, out);
    }

    fn keep_alive(&mut self, out: &mut Vec<u8>) {
        write_line(&self.line(self.answer.created, &Whole::default()), out);
    }
}

fn write_line(line: &Value, out: &mut Vec<u8>) {
    out.extend_from_slice(format!("{line}\n").as_bytes());
}
