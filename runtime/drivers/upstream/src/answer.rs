//! Reads the event stream of an answer, and writes thoughts and tool calls as nodes exchange them.
//! Pure.

use crate::server::{failed, refused};
use data_encoding::BASE64;
use messages::tools::{CALL_CLOSE, CALL_OPEN, THOUGHTS_CLOSE, THOUGHTS_OPEN};
use messages::{EndReason, Refusal};
use serde::Deserialize;
use serde_json::Value;

/// One answer, as far as it has come.
#[derive(Debug, Default)]
pub(crate) struct Reader {
    /// The beginning of a line.
    held: Vec<u8>,
    section: Section,
    /// What has come of the open call's arguments.
    arguments: String,
    /// The tokens that the answer may have; nothing where its server decides.
    pub(crate) most: Option<u32>,
    /// The last piece of thoughts or of a call. It comes with the mark that closes them: as a piece
    /// of its own that would count as a token.
    late: Option<String>,
    pub(crate) end: Option<EndReason>,
    /// The tokens of the prompt, once the server has said so.
    pub(crate) prompt_tokens: Option<u32>,
    /// The tokens of the answer, as the server has counted them last.
    pub(crate) answer_tokens: Option<u32>,
    /// The tokens of the prompt that the server had read before.
    pub(crate) cached_tokens: u32,
    /// Whether nothing of use follows. Most servers send their counts after the answer's end.
    pub(crate) is_over: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Section {
    #[default]
    Text,
    Thoughts,
    /// In the call with this index.
    Call(u64),
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Chunk {
    choices: Vec<Choice>,
    usage: Option<Usage>,
    timings: Option<Timings>,
    error: Option<Value>,
    /// The fields of llama.cpp's `/infill`, which has no choices.
    content: Option<String>,
    stop: Option<Value>,
    stop_type: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Choice {
    delta: Delta,
    text: Option<String>,
    finish_reason: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Delta {
    content: Option<String>,
    /// Some servers send both names of it.
    reasoning: Option<String>,
    reasoning_content: Option<String>,
    tool_calls: Option<Vec<Call>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Call {
    index: u64,
    function: Function,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Function {
    name: Option<String>,
    arguments: Option<Value>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Usage {
    prompt_tokens: u32,
    completion_tokens: u32,
    prompt_tokens_details: Option<Value>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Timings {
    prompt_n: u32,
    cache_n: u32,
    predicted_n: u32,
}

impl Chunk {
    fn into_choices(mut self) -> Vec<Choice> {
        if self.choices.is_empty() && self.content.is_some() {
            let is_cut = self.stop_type.as_deref() == Some("limit");
            let reason = if is_cut { "length" } else { "stop" };
            self.choices.push(Choice {
                text: self.content,
                finish_reason: (self.stop == Some(true.into())).then(|| reason.to_owned()),
                ..Choice::default()
            });
        }
        self.choices
    }
}

impl Reader {
    /// Reads what has come, and hands on the text that each event adds.
    ///
    /// # Errors
    /// What the server says of a failure, or why its answer is none.
    pub(crate) fn feed(&mut self, bytes: &[u8], add: &mut dyn FnMut(&str)) -> Result<(), Refusal> {
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.held.extend_from_slice(part);
            if self.held.len() > LINE_MAX {
                return Err(failed("the upstream server sent a line that is too long"));
            }
            if part.ends_with(b"\n") {
                let line = std::mem::take(&mut self.held);
                self.line(&line, add)?;
            }
        }
        Ok(())
    }

    fn line(&mut self, line: &[u8], add: &mut dyn FnMut(&str)) -> Result<(), Refusal> {
        let Some(data) = line.strip_prefix(b"data:") else {
            return Ok(());
        };
        let data = data.trim_ascii();
        if data.is_empty() || data == b"[DONE]" {
            self.is_over |= !data.is_empty();
            return Ok(());
        }
        let chunk = serde_json::from_slice::<Chunk>(data);
        let mut chunk = chunk.map_err(|_| failed(NO_ANSWER))?;
        if let Some(error) = chunk.error.take() {
            return Err(refused(&error));
        }
        // vLLM says of a call that it is complete where it was cut.
        let written = chunk.usage.as_ref().map(|usage| usage.completion_tokens);
        let is_full = self.most.is_some_and(|most| written >= Some(most));
        self.count(&chunk);
        let is_counted = written.is_some_and(|count| count > 0);
        let mut text = String::new();
        for choice in chunk.into_choices() {
            self.choice(choice, is_full, &mut text);
        }
        self.is_over |= self.end.is_some() && is_counted;
        if self.arguments.len() > LINE_MAX {
            return Err(failed(
                "the upstream server sent a tool call that is too long",
            ));
        }
        if self.section == Section::Text {
            match self.late.take() {
                Some(late) => add(&format!("{late}{text}")),
                None if text.is_empty() => {}
                None => add(&text),
            }
        } else if !text.is_empty()
            && let Some(late) = self.late.replace(text)
        {
            add(&late);
        }
        Ok(())
    }

    /// Takes the counts of an event. Some servers fill the fields with zeros until the end.
    fn count(&mut self, chunk: &Chunk) {
        let known = |count: u32| (count > 0).then_some(count);
        if let Some(timings) = &chunk.timings {
            let prompt = timings.prompt_n.saturating_add(timings.cache_n);
            self.prompt_tokens = known(prompt).or(self.prompt_tokens);
            self.answer_tokens = known(timings.predicted_n).or(self.answer_tokens);
            self.cached_tokens = timings.cache_n;
        }
        if let Some(usage) = &chunk.usage {
            self.prompt_tokens = known(usage.prompt_tokens).or(self.prompt_tokens);
            self.answer_tokens = known(usage.completion_tokens).or(self.answer_tokens);
            let details = usage.prompt_tokens_details.as_ref();
            let cached = details.and_then(|it| u32::try_from(it["cached_tokens"].as_u64()?).ok());
            self.cached_tokens = cached.unwrap_or(self.cached_tokens);
        }
    }

    fn choice(&mut self, choice: Choice, is_full: bool, text: &mut String) {
        let delta = choice.delta;
        let thoughts = delta.reasoning_content.or(delta.reasoning);
        if let Some(thoughts) = thoughts.filter(|thoughts| !thoughts.is_empty()) {
            self.enter(Section::Thoughts, text);
            text.push_str(&thoughts);
        }
        let said = delta.content.or(choice.text);
        if let Some(said) = said.filter(|said| !said.is_empty()) {
            self.enter(Section::Text, text);
            text.push_str(&said);
        }
        for call in delta.tool_calls.into_iter().flatten() {
            self.call(call, text);
        }
        if let Some(why) = choice.finish_reason {
            let is_cut = why == "length" || is_full;
            let is_in_call = matches!(self.section, Section::Call(_));
            if is_cut && is_in_call && serde_json::from_str::<Value>(&self.arguments).is_err() {
                // Without the closing mark the client gets no call.
                self.end = Some(EndReason::Length);
                return;
            }
            self.enter(Section::Text, text);
            self.end = Some(match &*why {
                "length" => EndReason::Length,
                _ => EndReason::Stop,
            });
        }
    }

    fn call(&mut self, call: Call, text: &mut String) {
        let name = call.function.name.filter(|name| !name.is_empty());
        if let Some(name) = name {
            // Some servers give all calls of an answer the same index.
            self.enter(Section::Text, text);
            self.enter(Section::Call(call.index), text);
            text.push_str(&format!(
                "{{\"name\": {}, \"arguments\": ",
                Value::from(name)
            ));
        }
        let arguments = match call.function.arguments {
            None | Some(Value::Null) => return,
            Some(Value::String(written)) => written,
            Some(other) => other.to_string(),
        };
        if self.section == Section::Call(call.index) && !arguments.is_empty() {
            self.arguments.push_str(&arguments);
            text.push_str(&arguments);
        }
    }

    /// Writes the marks between thoughts, text and calls.
    fn enter(&mut self, section: Section, text: &mut String) {
        if self.section == section {
            return;
        }
        match self.section {
            Section::Text => {}
            Section::Thoughts => text.push_str(&format!("\n{THOUGHTS_CLOSE}\n\n")),
            Section::Call(_) => {
                let arguments = if self.arguments.is_empty() { "{}" } else { "" };
                text.push_str(&format!("{arguments}}}\n{CALL_CLOSE}"));
            }
        }
        match section {
            Section::Text => {}
            Section::Thoughts => text.push_str(&format!("{THOUGHTS_OPEN}\n")),
            Section::Call(_) => {
                self.arguments.clear();
                text.push_str(&format!("\n{CALL_OPEN}\n"));
            }
        }
        self.section = section;
    }
}

/// The vector in an answer to `/v1/embeddings`, in base64.
pub(crate) fn vector_in(answer: &Value) -> Option<String> {
    let vector = &answer["data"][0]["embedding"];
    // Some programs know numbers only.
    let Some(numbers) = vector.as_array() else {
        return vector.as_str().map(str::to_owned);
    };
    let numbers = numbers.iter().filter_map(Value::as_f64);
    let bytes = numbers.flat_map(|number| (number as f32).to_le_bytes());
    Some(BASE64.encode(&bytes.collect::<Vec<u8>>()))
}

/// The score in an answer to `/v1/rerank` with one document.
pub(crate) fn score_in(answer: &Value) -> Option<String> {
    let score = answer["results"][0]["relevance_score"].as_f64()?;
    Some((score as f32).to_string())
}

/// What a server says of a failure: a text, or an object with a message.
pub(crate) fn reason(said: &Value) -> String {
    let error = said.get("error").unwrap_or(said);
    let text = error["message"].as_str().or_else(|| error.as_str());
    text.map_or_else(|| error.to_string(), str::to_owned)
}

pub(crate) const NO_ANSWER: &str = "the upstream server sent something that is not an answer";
/// Bytes of a line: the longest ones hold a whole call.
const LINE_MAX: usize = 4 << 20;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::unsupported;
    use serde_json::json;

    fn read(lines: &[&str]) -> (String, Reader) {
        let (mut text, mut reader) = (String::new(), Reader::default());
        let all: String = lines
            .iter()
            .map(|line| format!("data: {line}\n\n"))
            .collect();
        // In pieces of any length.
        for part in all.as_bytes().chunks(7) {
            reader.feed(part, &mut |more| text.push_str(more)).unwrap();
        }
        (text, reader)
    }

    #[test]
    fn thoughts_text_and_calls_come_as_nodes_exchange_them() {
        let calls =
            |calls: Value| json!({ "choices": [{ "delta": { "tool_calls": calls } }] }).to_string();
        let (text, reader) = read(&[
            r#"{"choices":[{"delta":{"role":"assistant","content":null}}]}"#,
            r#"{"choices":[{"delta":{"reasoning":"Hm"}}]}"#,
            r#"{"choices":[{"delta":{"reasoning_content":"m."}}]}"#,
            r#"{"choices":[{"delta":{"content":"I lök."}}],"timings":{"prompt_n":3,"cache_n":9}}"#,
            &calls(json!([{ "index": 0, "function": { "name": "sky", "arguments": "" } }])),
            &calls(json!([{ "index": 0, "function": { "arguments": "{\"at\":" } }])),
            &calls(json!([{ "index": 0, "function": { "arguments": "1}" } }])),
            &calls(json!([
                { "function": { "name": "sea", "arguments": {} } },
                { "function": { "name": "air" } },
            ])),
            r#"{"choices":[{"delta":{},"finish_reason":"tool_calls"}]}"#,
            "[DONE]",
        ]);
        let call = |name: &str, arguments: &str| {
            let call = format!("{{\"name\": \"{name}\", \"arguments\": {arguments}}}");
            format!("\n<tool_call>\n{call}\n</tool_call>")
        };
        let calls = [("sky", "{\"at\":1}"), ("sea", "{}"), ("air", "{}")];
        let calls: String = calls.iter().map(|(name, with)| call(name, with)).collect();
        assert_eq!(text, format!("<think>\nHmm.\n</think>\n\nI lök.{calls}"));
        assert_eq!(
            (reader.end, reader.prompt_tokens),
            (Some(EndReason::Stop), Some(12))
        );
    }

    #[test]
    fn no_more_pieces_come_than_events_though_marks_are_added() {
        let mut pieces = Vec::new();
        let mut reader = Reader::default();
        for event in [
            r#"{"delta":{"reasoning":"Hm","reasoning_content":"Hm"}}"#,
            r#"{"delta":{"reasoning":"m.","reasoning_content":null}}"#,
            r#"{"delta":{"content":"Yes"}}"#,
            r#"{"delta":{"tool_calls":[{"function":{"name":"sky"}}]}}"#,
            r#"{"delta":{},"finish_reason":"stop"}"#,
        ] {
            let line = format!("data: {{\"choices\":[{event}]}}\n");
            let add = &mut |piece: &str| pieces.push(piece.to_owned());
            reader.feed(line.as_bytes(), add).unwrap();
        }
        let call = "\n<tool_call>\n{\"name\": \"sky\", \"arguments\": {}}\n</tool_call>";
        assert_eq!(pieces, ["<think>\nHm", "m.\n</think>\n\nYes", call]);
    }

    #[test]
    fn a_call_that_was_cut_stays_open_and_one_that_is_complete_is_closed() {
        let calls = |more: &str, why: &str, written: u32| {
            let call = json!([{ "index": 0, "function": { "name": "sky", "arguments": more } }]);
            let call = json!({ "choices": [{ "delta": { "tool_calls": call } }] });
            let end = json!({
                "choices": [{ "delta": {}, "finish_reason": why }],
                "usage": { "prompt_tokens": 1, "completion_tokens": written },
            });
            let (mut text, mut reader) = (String::new(), Reader::default());
            reader.most = Some(16);
            let all = format!("data: {call}\n\ndata: {end}\n\n");
            let add = &mut |more: &str| text.push_str(more);
            reader.feed(all.as_bytes(), add).unwrap();
            (text.ends_with("</tool_call>"), reader.end)
        };
        for (arguments, why, written, is_closed) in [
            ("", "length", 9, false),
            ("{\"at\": \"ho", "length", 16, false),
            // vLLM says so of a call that it cut.
            ("", "tool_calls", 16, false),
            ("{\"at\": 1}", "tool_calls", 16, true),
            ("", "tool_calls", 9, true),
        ] {
            let (closed, end) = calls(arguments, why, written);
            assert_eq!(closed, is_closed, "{arguments} {why}");
            assert_eq!(
                end == Some(EndReason::Length),
                !is_closed,
                "{arguments} {why}"
            );
        }
    }

    #[test]
    fn a_text_ends_where_its_server_says_and_failures_have_their_words() {
        let (text, reader) = read(&[
            r#"{"choices":[{"text":"Once"}]}"#,
            r#"{"choices":[{"text":"","finish_reason":"length"}]}"#,
            r#"{"choices":[],"usage":{"prompt_tokens":4}}"#,
        ]);
        assert_eq!(text, "Once");
        assert_eq!(
            (reader.end, reader.prompt_tokens),
            (Some(EndReason::Length), Some(4))
        );
        let fail = |line: &str| {
            Reader::default()
                .feed(line.as_bytes(), &mut |_| {})
                .unwrap_err()
        };
        let message = r#"{"message":"no","code":CODE}"#;
        let said = |code: &str| format!("data: {{\"error\":{}}}\n", message.replace("CODE", code));
        assert_eq!(fail(&said("500")), failed("no"));
        assert_eq!(fail(&said("400")), unsupported("no"));
        assert_eq!(fail("data: {\"error\":\"bad\"}\n"), failed("bad"));
        assert_eq!(fail("data: <html>\n"), failed(NO_ANSWER));
        let endless = fail(&"x".repeat(LINE_MAX + 1)).to_string();
        assert!(endless.contains("a line that is too long"), "{endless}");
        let mut reader = Reader::default();
        let begin = json!([{ "function": { "name": "sky", "arguments": "x".repeat(1 << 20) } }]);
        let more = json!([{ "function": { "arguments": "x".repeat(1 << 20) } }]);
        let mut read = |calls: &Value| {
            let event = json!({ "choices": [{ "delta": { "tool_calls": calls } }] });
            reader.feed(format!("data: {event}\n").as_bytes(), &mut |_| {})
        };
        assert_eq!(read(&begin), Ok(()));
        let fits = (0..9).take_while(|_| read(&more).is_ok()).count();
        assert_eq!(fits, 3, "a call has a limit as a line has");
    }
}
