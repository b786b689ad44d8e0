//! Chats and texts of OpenAI's API, also with the probability of each token, as its provider writes
//! it: see [`messages::Output`].

use super::{Answer, Completed, Ending, Events, quoted, resumption};
use crate::ask::Shape;
use crate::error::ApiError;
use crate::parts::{Call, Part, Reader, Whole};
use crate::sse::total;
use data_encoding::BASE64;
use messages::{EndReason, NodeId, Output, Usage};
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
    let mut text = completed.text();
    let mut scored = Vec::new();
    if is_scored(answer) {
        scored = Lines::default().feed(&text);
        text = scored.iter().map(|(text, _)| &**text).collect();
    }
    let mut choice = match is_text(answer) {
        true => json!({ "text": text, "finish_reason": reason(why, false) }),
        false => {
            let parts = Whole::read(&text, &answer.ask.tools, why);
            json!({
                "message": message(answer, &parts),
                "finish_reason": reason(why, !parts.calls.is_empty()),
            })
        }
    };
    choice["index"] = answer.index.into();
    choice["logprobs"] = match is_scored(answer) {
        true => logprobs(answer, &scored, 0),
        false => Value::Null,
    };
    choice
}

fn is_text(answer: &Answer) -> bool {
    answer.ask.shape == Shape::Text
}

/// Whether it reports the probabilities of its tokens.
const fn is_scored(answer: &Answer) -> bool {
    matches!(answer.ask.options.output, Output::Scores(_))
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
    if !parts.calls.is_empty() {
        let calls = parts.calls.iter().enumerate();
        message["tool_calls"] = calls.map(|(at, call)| called(answer, at, call)).collect();
    }
    message
}

fn called(answer: &Answer, at: usize, call: &Call) -> Value {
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
    lines: Lines,
    /// Tokens that no chunk has reported yet, and where their text begins.
    scored: Vec<(String, Scored)>,
    offset: usize,
}

impl Events for Stream {
    fn moved(&mut self, to: NodeId, out: &mut Vec<u8>) {
        // Without an empty line: some clients take a comment that ends with one for an event.
        out.extend_from_slice(format!(": served by {to}\n").as_bytes());
    }

    fn helped(&mut self, helpers: &[NodeId], out: &mut Vec<u8>) {
        out.extend(
            helpers
                .iter()
                .flat_map(|it| format!(": helped by {it}\n").into_bytes()),
        );
    }

    fn status(&mut self, status: &str, out: &mut Vec<u8>) {
        out.extend_from_slice(format!(": status {status}\n").as_bytes());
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
        if !is_scored(&self.answer) {
            return self.add(text, reader, out);
        }
        for (text, scored) in self.lines.feed(text) {
            self.scored.push((text.clone(), scored));
            if !text.is_empty() {
                self.add(&text, reader, out);
            }
        }
    }

    fn part(&mut self, part: Part<'_>, out: &mut Vec<u8>) {
        let (field, value) = match &part {
            Part::Thoughts(text) => ("reasoning_content", quoted(text)),
            Part::Text(text) => ("content", quoted(text)),
            Part::Arguments { name, more } => ("tool_calls", self.arguments(name, more)),
            Part::Call(call) => {
                let rest = self.arguments(&call.name, &call.arguments[self.sent.unwrap_or(0)..]);
                (self.calls, self.sent) = (self.calls + 1, None);
                ("tool_calls", rest)
            }
        };
        self.choice(out, &format!("{{\"{field}\":{value}}}"), None, None);
    }

    fn end(&mut self, ending: Ending, out: &mut Vec<u8>) {
        let mesh = resumption(ending.resumption);
        let reason = reason(ending.reason, self.calls > 0);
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
    pub(super) fn new(answer: Answer) -> Self {
        let object = match is_text(&answer) {
            true => "text_completion",
            false => "chat.completion.chunk",
        };
        let before = format!(
            "data: {{\"id\":{},\"object\":\"{object}\",\"created\":{},\"model\":{},\
             \"system_fingerprint\":{},\"choices\":[",
            quoted(&id(&answer)),
            answer.created.as_secs(),
            quoted(&answer.ask.model),
            quoted(&answer.fingerprint()),
        );
        Self {
            answer,
            before,
            calls: 0,
            sent: None,
            lines: Lines::default(),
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
        json!([piece]).to_string()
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

const fn reason(reason: EndReason, calls: bool) -> &'static str {
    match reason {
        EndReason::Length => "length",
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

/// A token, and others that were likely in its place.
#[derive(Clone, Debug, PartialEq)]
struct Scored {
    token: Likely,
    others: Vec<Likely>,
}

/// A token and the natural logarithm of its probability.
#[derive(Clone, Debug, PartialEq)]
struct Likely {
    bytes: Vec<u8>,
    score: f64,
}

/// Reads an answer that has a line for each token, in pieces of any length.
#[derive(Debug, Default)]
struct Lines {
    held: String,
    /// The beginning of a character whose rest is in the next token.
    partial: Vec<u8>,
}

impl Lines {
    /// The tokens that a piece completes, each with the whole characters that it adds.
    fn feed(&mut self, text: &str) -> Vec<(String, Scored)> {
        self.held.push_str(text);
        let whole = self.held.rfind('\n').map_or(0, |at| at + 1);
        let rest = self.held.split_off(whole);
        let lines = std::mem::replace(&mut self.held, rest);
        let scored = lines.lines().filter_map(Scored::parse);
        scored
            .map(|scored| (self.characters(&scored.token.bytes), scored))
            .collect()
    }

    fn characters(&mut self, bytes: &[u8]) -> String {
        self.partial.extend_from_slice(bytes);
        let valid = match std::str::from_utf8(&self.partial) {
            Err(error) if error.error_len().is_none() => error.valid_up_to(),
            Ok(_) | Err(_) => self.partial.len(),
        };
        let rest = self.partial.split_off(valid);
        let whole = std::mem::replace(&mut self.partial, rest);
        String::from_utf8_lossy(&whole).into_owned()
    }
}

impl Scored {
    /// Reads a line; nothing where it is malformed.
    fn parse(line: &str) -> Option<Self> {
        let mut all = line.split(' ').map(Likely::parse);
        Some(Self {
            token: all.next()??,
            others: all.collect::<Option<_>>()?,
        })
    }

    /// The token in the format of OpenAI's chat API.
    fn of_chat(&self) -> Value {
        let mut value = self.token.json();
        value["top_logprobs"] = self.others.iter().map(Likely::json).collect();
        value
    }
}

impl Likely {
    fn parse(text: &str) -> Option<Self> {
        let (bytes, score) = text.split_once(':')?;
        Some(Self {
            bytes: BASE64.decode(bytes.as_bytes()).ok()?,
            // JSON has no infinite numbers.
            score: score.parse::<f64>().ok()?.clamp(LEAST, 0.0),
        })
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes).into_owned()
    }

    fn json(&self) -> Value {
        json!({ "token": self.text(), "logprob": self.score, "bytes": self.bytes })
    }
}

/// The tokens of a text in the format of OpenAI's older API. `offset` is where the text begins.
fn of_text(scored: &[(String, Scored)], mut offset: usize) -> Value {
    let mut offsets = Vec::new();
    for (text, _) in scored {
        offsets.push(offset);
        offset += text.chars().count();
    }
    let tokens = scored.iter().map(|(_, scored)| scored);
    let likely = |scored: &Scored| {
        // The token itself is one of them, however unlikely it was.
        let others = scored.others.iter().chain([&scored.token]);
        Value::from_iter(others.map(|other| (other.text(), other.score)))
    };
    json!({
        "tokens": tokens.clone().map(|it| it.token.text()).collect::<Vec<_>>(),
        "token_logprobs": tokens.clone().map(|it| it.token.score).collect::<Vec<_>>(),
        "top_logprobs": tokens.map(likely).collect::<Vec<_>>(),
        "text_offset": offsets,
    })
}

/// The score that is reported for a token that could not be drawn.
const LEAST: f64 = -9_999.0;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_come_with_their_text_however_the_lines_are_cut() {
        // "a", then the two halves of "\u{e4}", then a malformed line.
        let text = "YQ==:-0.50000 YQ==:-0.50000 Yg==:-1.00000\nww==:-0.10000\npA==:-inf\nno\n";
        for length in 1..=text.len() {
            let mut lines = Lines::default();
            let pieces: Vec<String> = text
                .as_bytes()
                .chunks(length)
                .map(|piece| String::from_utf8(piece.to_vec()).unwrap())
                .collect();
            let read: Vec<_> = pieces.iter().flat_map(|piece| lines.feed(piece)).collect();
            let texts: Vec<&str> = read.iter().map(|(text, _)| &**text).collect();
            assert_eq!(texts, ["a", "", "\u{e4}"]);
            let first = read[0].1.of_chat();
            assert_eq!(first["logprob"], -0.5);
            assert_eq!(first["top_logprobs"][1]["token"], "b");
            let all = of_text(&read, 7);
            assert_eq!(all["text_offset"], json!([7, 8, 8]));
            assert_eq!(all["token_logprobs"], json!([-0.5, -0.1, LEAST]));
            assert_eq!(all["top_logprobs"][0]["b"], -1.0);
            // The token itself, though it was not among the likeliest.
            assert_eq!(all["top_logprobs"][1]["\u{fffd}"], -0.1);
        }
    }
}
