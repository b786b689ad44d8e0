//! Answers of `/infill`, as llama.cpp's server writes them.

use super::{Answer, Completed, Ending, Events};
use crate::error::ApiError;
use crate::parts::{Part, Reader};
use messages::{EndReason, Micros};
use serde_json::{Value, json};

pub(super) fn whole(completed: &Completed) -> Value {
    last(&completed.answer, &completed.text(), completed.ending)
}

fn last(answer: &Answer, content: &str, ending: Ending) -> Value {
    let word = ending
        .stop
        .and_then(|at| answer.ask.stops.get(usize::from(at)));
    let usage = ending.usage;
    let read = usage.prompt.saturating_sub(usage.cached);
    let millis = |time: Micros| time.0 as f64 / 1e3;
    let rate = |tokens: u32, time: Micros| f64::from(tokens) * 1e6 / time.0.max(1) as f64;
    let (reading, writing) = (ending.phases.reading, ending.phases.writing);
    json!({
        "index": 0,
        "content": content,
        "stop": true,
        "model": answer.ask.model,
        "stop_type": match (word, ending.reason) {
            (Some(_), _) => "word",
            (None, EndReason::Stop) => "eos",
            (None, EndReason::Length) => "limit",
        },
        "stopping_word": word.map_or("", |word| &**word),
        "tokens_evaluated": usage.prompt,
        "tokens_predicted": usage.completion,
        "tokens_cached": usage.cached,
        "timings": {
            "cache_n": usage.cached,
            "prompt_n": read,
            "prompt_ms": millis(reading),
            "prompt_per_second": rate(read, reading),
            "predicted_n": usage.completion,
            "predicted_ms": millis(writing),
            "predicted_per_second": rate(usage.completion, writing),
        },
    })
}

#[derive(Debug)]
pub(super) struct Stream(pub(super) Answer);

impl Events for Stream {
    fn begin(&mut self, _: &mut Vec<u8>) {}

    fn text(&mut self, text: &str, _: &mut Reader, out: &mut Vec<u8>) {
        write_data(&json!({ "index": 0, "content": text, "stop": false }), out);
    }

    /// Code has neither thoughts nor calls, so the reader gets none of it.
    fn part(&mut self, _: Part<'_>, _: &mut Vec<u8>) {}

    fn end(&mut self, ending: Ending, out: &mut Vec<u8>) {
        write_data(&last(&self.0, "", ending), out);
    }

    fn keep_alive(&mut self, out: &mut Vec<u8>) {
        self.text("", &mut Reader::default(), out);
    }

    fn error(&mut self, error: &ApiError, out: &mut Vec<u8>) {
        write_data(&error.object(), out);
    }
}

fn write_data(event: &Value, out: &mut Vec<u8>) {
    out.extend_from_slice(format!("data: {event}\n\n").as_bytes());
}
