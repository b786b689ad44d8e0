//! Answers of Ollama's API: an object in each line.

use super::{Answer, Completed, Ending, Events};
use crate::ask::Shape;
use crate::error::ApiError;
use crate::parts::{Call, Part, Whole};
use messages::{EndReason, Micros, Wall};
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub(super) fn whole(completed: &Completed) -> Value {
    last(&completed.answer, &completed.parts(), completed.ending)
}

pub(super) fn unloaded(answer: &Answer, stays: Option<&str>) -> Value {
    let mut line = line(answer, answer.created, &Whole::default());
    line["done"] = true.into();
    line["done_reason"] = stays.map_or("unload", |_| "load").into();
    if let Some(why) = stays {
        line["warning"] = why.into();
    }
    line
}

fn line(answer: &Answer, at: Wall, parts: &Whole) -> Value {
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
        place["tool_calls"] = parts.calls.iter().map(called).collect();
    }
    line
}

fn called(call: &Call) -> Value {
    json!({ "function": { "name": call.name, "arguments": call.object() } })
}

/// The line that ends an answer.
fn last(answer: &Answer, parts: &Whole, ending: Ending) -> Value {
    let mut last = line(answer, ending.at, parts);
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
pub(super) struct Stream(pub(super) Answer);

impl Events for Stream {
    fn begin(&mut self, _: &mut Vec<u8>) {}

    fn part(&mut self, part: Part<'_>, out: &mut Vec<u8>) {
        let mut parts = Whole::default();
        parts.add(part);
        write_line(&line(&self.0, self.0.created, &parts), out);
    }

    fn end(&mut self, ending: Ending, out: &mut Vec<u8>) {
        write_line(&last(&self.0, &Whole::default(), ending), out);
    }

    fn error(&mut self, error: &ApiError, out: &mut Vec<u8>) {
        write_line(&error.of_ollama(), out);
    }

    fn status(&mut self, status: &str, out: &mut Vec<u8>) {
        let mut line = line(&self.0, self.0.created, &Whole::default());
        line["mesh"] = json!({ "status": status });
        write_line(&line, out);
    }

    fn keep_alive(&mut self, out: &mut Vec<u8>) {
        write_line(&line(&self.0, self.0.created, &Whole::default()), out);
    }
}

fn write_line(line: &Value, out: &mut Vec<u8>) {
    out.extend_from_slice(format!("{line}\n").as_bytes());
}
