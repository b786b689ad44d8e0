//! Extracts tool calls written in a model's native format from its response. Pure.
//!
//! Outside the engine, calls are delimited by the markers in [`messages::tools`]. A possible call
//! is buffered from its first marker to the end of the response, because llama.cpp parses only
//! whole responses.

use super::preview::Preview;
use super::reasoning::find;
use messages::tools::{CALL_CLOSE, CALL_OPEN};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt::Write;

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub(super) struct CallFormat {
    /// Whether this is the generic format, which any model can be prompted to use.
    pub(super) is_general: bool,
    /// Whether the template expects calls in the message text, in the generic format.
    #[serde(default)]
    pub(super) is_written: bool,
    /// Whether calls are bare JSON, which needs no parsing here.
    pub(super) is_bare: bool,
    /// Object nesting depth at which the arguments start, or `None` if they are not JSON.
    pub(super) depth: Option<u32>,
    /// Markers that start a call.
    pub(super) starts: Vec<String>,
    /// Names of the special tokens used in calls.
    pub(super) names: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(super) struct Call {
    pub(super) name: String,
    /// JSON, possibly truncated.
    pub(super) arguments: String,
}

/// Tool call parser for one response.
#[derive(Clone, Debug, Default)]
pub(super) struct Calls {
    pub(super) form: CallFormat,
    /// The available tools, in OpenAI API format.
    pub(super) tools: Vec<Value>,
    names: BTreeSet<String>,
    /// Whether a response may contain several calls.
    pub(super) several: bool,
    /// Buffered bytes, each flagged if it is visible to the client.
    held: Vec<(u8, bool)>,
    /// Whether a call appears to have started.
    pub(super) begun: bool,
    /// Whether the buffered text names a tool.
    named: bool,
    scan: Scan,
    pub(super) preview: Preview,
}

#[derive(Clone, Debug, Default)]
struct Scan {
    /// The number of bytes read.
    read: usize,
    /// The number of open objects.
    depth: u32,
    in_text: bool,
    escaped: bool,
    /// Offset at which arguments last started or ended.
    mark: usize,
    /// Whether the scanner is inside arguments.
    inside: bool,
}

/// An argument boundary crossed by a token.
#[derive(Debug, PartialEq)]
pub(super) enum Arguments {
    /// Arguments start, with the tool (`None` if unknown) and their text so far.
    Begin(Option<Value>, String),
    End,
}

impl Calls {
    pub(super) fn new(form: CallFormat, tools: Vec<Value>, several: bool) -> Self {
        let names = tools.iter().map(|tool| &tool["function"]["name"]);
        let names = names.filter_map(Value::as_str).map(str::to_owned);
        Self {
            names: names.collect(),
            form,
            tools,
            several,
            ..Self::default()
        }
    }

    /// Starts a tool call message with this header.
    pub(super) fn begin(&mut self, header: &[u8]) {
        if !self.begun {
            self.held = header.iter().map(|byte| (*byte, false)).collect();
            (self.begun, self.named) = (true, true);
        }
    }

    /// Feeds the next non-reasoning token: its text bytes, and its name if it is a special token.
    /// Returns the text to send to the client.
    pub(super) fn text(&mut self, bytes: &[u8], name: Option<&[u8]>) -> Vec<u8> {
        let is_seen = name.is_none() || !bytes.is_empty();
        let new = name.unwrap_or(bytes).iter();
        self.held.extend(new.map(|byte| (*byte, is_seen)));
        if self.begun {
            return self.check();
        }
        let text: Vec<u8> = self.held.iter().map(|(byte, _)| *byte).collect();
        let starts = self.form.starts.iter().map(String::as_bytes);
        let marks = starts.clone().filter(|start| !start.is_empty());
        let found = marks.filter_map(|start| find(&text, start)).min();
        self.begun = found.is_some();
        let keep = found.unwrap_or_else(|| {
            let may_begin =
                |at: &usize| starts.clone().any(|start| start.starts_with(&text[*at..]));
            (0..text.len()).find(may_begin).unwrap_or(text.len())
        });
        seen(self.held.drain(..keep))
    }

    /// Whether enough of a call is buffered to stream a preview to the client.
    pub(super) const fn is_long(&self) -> bool {
        self.begun && self.held.len() >= messages::tools::STREAMED_FROM
    }

    /// Flushes the buffer as plain text if no tool name appears near its start.
    fn check(&mut self) -> Vec<u8> {
        if self.named || self.held.len() < NAMED_WITHIN {
            return Vec::new();
        }
        let text = self.text_between(0, self.held.len());
        self.named = self.tool_in(&text).is_some();
        match self.named {
            true => Vec::new(),
            false => {
                (self.begun, self.scan) = (false, Scan::default());
                seen(self.held.drain(..))
            }
        }
    }

    /// Detects whether the last token started or ended JSON arguments.
    pub(super) fn arguments(&mut self) -> Option<Arguments> {
        let depth = self.form.depth.filter(|_| self.begun)?;
        let before = self.scan.clone();
        while let Some((byte, _)) = self.held.get(self.scan.read) {
            self.scan.take(*byte, depth);
        }
        match (before.inside, self.scan.inside) {
            (true, false) => Some(Arguments::End),
            (false, true) => {
                let tool = self.tool_in(&self.text_between(before.mark, self.scan.mark));
                let known = |known: &&Value| tool.is_some_and(|tool| known["name"] == *tool);
                let mut tools = self.tools.iter().map(|tool| &tool["function"]);
                let tool = tools.find(known).cloned();
                let text = self.text_between(self.scan.mark, self.held.len());
                Some(Arguments::Begin(tool, text))
            }
            (true, true) | (false, false) => None,
        }
    }

    /// Whether the tool name prefix `begun` may continue with `more`, or end if that is `None`.
    pub(super) fn may_name(&self, begun: &[u8], more: Option<&[u8]>) -> bool {
        let text = [begun, more.unwrap_or(b" ")].concat();
        self.names.iter().any(|name| {
            let rest = text.strip_prefix(name.as_bytes());
            name.as_bytes().starts_with(&text) || rest.is_some_and(|rest| rest.starts_with(b" "))
        })
    }

    /// Drains the buffer, returning the raw text and its client-visible part.
    pub(super) fn rest(&mut self) -> (String, Vec<u8>) {
        let own = self.text_between(0, self.held.len());
        (own, seen(self.held.drain(..)))
    }

    fn text_between(&self, from: usize, to: usize) -> String {
        let text: Vec<u8> = self.held[from..to].iter().map(|(byte, _)| *byte).collect();
        String::from_utf8_lossy(&text).into_owned()
    }

    /// The last tool named in `text`.
    pub(super) fn tool_in(&self, text: &str) -> Option<&str> {
        let is_apart = |at: usize, name: &str| {
            let beside = |letter: char| letter.is_alphanumeric() || matches!(letter, '_' | '-');
            !text[..at].ends_with(beside) && !text[at + name.len()..].starts_with(beside)
        };
        let names = self.names.iter().filter(|name| !name.is_empty());
        let last = |name: &&String| {
            let mut places = text.rmatch_indices(name.as_str()).map(|(at, _)| at);
            let at = places.find(|at| is_apart(*at, name))?;
            Some((at + name.len(), name.len()))
        };
        let named = names.filter(|name| last(name).is_some());
        named.max_by_key(last).map(String::as_str)
    }

    /// Fallback search for calls with JSON arguments, as llama.cpp finds none if a marker is wrong.
    pub(super) fn look_for(&self, text: &str) -> Vec<Call> {
        let Some(depth) = self.form.depth else {
            return Vec::new();
        };
        let mut calls = Vec::new();
        let mut scan = Scan::default();
        let mut named = 0..0;
        for byte in text.bytes() {
            let mark = scan.mark;
            match scan.take(byte, depth) {
                false => {}
                true if scan.inside => named = mark..scan.mark,
                true => {
                    let tool = text.get(named.clone()).and_then(|text| self.tool_in(text));
                    let call = tool.zip(text.get(mark..scan.mark));
                    calls.extend(call.map(|(name, arguments)| Call {
                        name: name.to_owned(),
                        arguments: arguments.to_owned(),
                    }));
                }
            }
        }
        calls
    }
}

impl Scan {
    /// Consumes a byte. Returns true if arguments, nested at depth `arguments`, start or end here.
    const fn take(&mut self, byte: u8, arguments: u32) -> bool {
        let was_inside = self.inside;
        self.read += 1;
        match byte {
            _ if self.escaped => self.escaped = false,
            b'\\' if self.in_text => self.escaped = true,
            b'"' if self.depth > 0 => self.in_text = !self.in_text,
            _ if self.in_text => {}
            b'{' => {
                if self.depth == arguments {
                    (self.inside, self.mark) = (true, self.read - 1);
                }
                self.depth += 1;
            }
            b'}' => {
                self.depth = self.depth.saturating_sub(1);
                if self.inside && self.depth == arguments {
                    (self.inside, self.mark) = (false, self.read);
                }
            }
            _ => {}
        }
        was_inside != self.inside
    }
}

/// Serialises calls in the wire format, skipping incomplete ones. `is_whole` is true if the model
/// finished its response.
pub(super) fn written(calls: &[Call], is_whole: bool) -> String {
    let mut text = String::new();
    for call in calls {
        let name = Value::from(call.name.as_str());
        // llama.cpp omits the closing brace if the model forgot the final marker.
        let ends: &[&str] = if is_whole { &["", "}"] } else { &[""] };
        let closed = ends.iter().map(|end| format!("{}{end}", call.arguments));
        let is_json = |text: &String| serde_json::from_str::<IgnoredAny>(text).is_ok();
        if let Some(arguments) = closed.into_iter().find(is_json) {
            // Writing to a `String` cannot fail.
            let _ = write!(
                text,
                "\n{CALL_OPEN}\n{{\"name\": {name}, \"arguments\": {arguments}}}\n{CALL_CLOSE}"
            );
        }
    }
    text
}

fn seen(bytes: impl Iterator<Item = (u8, bool)>) -> Vec<u8> {
    let seen = bytes.filter(|(_, seen)| *seen);
    seen.map(|(byte, _)| byte).collect()
}

/// A tool name must appear within this many bytes of a call's start. An id may precede it.
const NAMED_WITHIN: usize = 512;

#[cfg(test)]
mod tests {
    use super::*;

    fn calls(starts: &[&str]) -> Calls {
        let form = CallFormat {
            starts: starts.iter().map(|start| (*start).to_owned()).collect(),
            ..CallFormat::default()
        };
        let tools = ["get", "get-all", "write_file"];
        let tools = tools.map(|name| serde_json::json!({ "function": { "name": name } }));
        Calls::new(form, tools.to_vec(), true)
    }

    /// Returns the client's text and the buffered text. Tokens in brackets are special.
    fn read(calls: &mut Calls, tokens: &[&str]) -> (String, String) {
        let mut text = Vec::new();
        for token in tokens {
            text.extend(match token.starts_with('[') {
                true => calls.text(b"", Some(token.as_bytes())),
                false => calls.text(token.as_bytes(), None),
            });
        }
        let text = String::from_utf8(text).unwrap();
        (text, String::from_utf8(calls.rest().1).unwrap())
    }

    #[test]
    fn buffers_call_from_first_marker() {
        let mut special = calls(&["[CALLS]"]);
        let (text, held) = read(&mut special, &["I ", "look.", "[CALLS]", "get", "{}"]);
        assert_eq!((text.as_str(), held.as_str()), ("I look.", "get{}"));
        assert!(special.begun);
        let mut spread = calls(&["<function", "<tool"]);
        let (text, held) = read(&mut spread, &["a <b> <", "func", "tion", "=get>"]);
        assert_eq!((text.as_str(), held.as_str()), ("a <b> ", "<function=get>"));
        let mut none = calls(&["<function"]);
        let (text, held) = read(&mut none, &["a <func", " b <fu"]);
        assert_eq!((text.as_str(), held.as_str()), ("a <func b ", "<fu"));
        assert!(!none.begun);
    }

    #[test]
    fn flushes_buffer_as_text_without_tool_name() {
        let mut calls = calls(&["<function"]);
        let long = "x".repeat(NAMED_WITHIN);
        let (text, held) = read(&mut calls, &["a <function f() {", &long, " b"]);
        assert_eq!(text, format!("a <function f() {{{long} b"));
        assert_eq!(held, "");
        let (text, held) = read(&mut calls, &["<function=get>", &long, " b"]);
        assert_eq!((text.as_str(), held.len()), ("", 14 + long.len() + 2));
    }

    #[test]
    fn header_accepts_only_known_tool_names() {
        let calls = calls(&[]);
        for (begun, more, expected) in [
            ("", Some("g"), true),
            ("ge", Some("t-a"), true),
            ("get", Some(" json"), true),
            ("write_file", None, true),
            ("", None, false),
            ("", Some(" get"), false),
            ("ge", None, false),
            ("get", Some("s"), false),
            ("get", Some("_all "), false),
        ] {
            let found = calls.may_name(begun.as_bytes(), more.map(str::as_bytes));
            assert_eq!(found, expected, "{begun} {more:?}");
        }
    }

    #[test]
    fn finds_json_calls_in_any_format() {
        let arguments = "{\"a\": \"{get{}}\"}";
        let other = "[TOOL_CALLS]other[ARGS]{\"get\": {}}functions.get:0<|x|>";
        let within = "[TOOL_CALLS][{\"name\": \"get\", \"arguments\": ";
        let second = "{\"name\": \"write_it\", \"arguments\": {\"x\": \"get\"}}, {\"get\": ";
        for (depth, before, behind) in [
            (0, "[TOOL_CALLS]get[CALL_ID]abc[ARGS]", ""),
            (0, other, "<|y|>"),
            (1, within, ", \"id\": 1}]"),
            (1, second, "}"),
        ] {
            let mut calls = calls(&[]);
            calls.form.depth = Some(depth);
            let found = calls.look_for(&format!("{before}{arguments}{behind}"));
            let found = found.iter().map(|call| (&*call.name, &*call.arguments));
            assert_eq!(found.collect::<Vec<_>>(), [("get", arguments)], "{before}");
        }
        let mut calls = calls(&[]);
        calls.form.depth = Some(0);
        let found = calls.look_for("get-all{} get{} other{} {");
        let names: Vec<&str> = found.iter().map(|call| &*call.name).collect();
        assert_eq!(names, ["get-all", "get"]);
    }

    #[test]
    fn detects_argument_boundaries() {
        let mut calls = calls(&["[CALLS]"]);
        calls.form.depth = Some(0);
        let write = Some(serde_json::json!({ "name": "write_file" }));
        for (token, expected) in [
            ("get {", None),
            ("[CALLS]", None),
            ("write_", None),
            ("file", None),
            ("[ARGS]", None),
            (" {\"a", Some(Arguments::Begin(write, "{\"a".to_owned()))),
            ("get{", None),
            ("\": 1}", Some(Arguments::End)),
            ("get{}", None),
            ("other{", Some(Arguments::Begin(None, "{".to_owned()))),
            ("}", Some(Arguments::End)),
        ] {
            let special = token.starts_with('[').then_some(token.as_bytes());
            let text = special.map_or(token, |_| "");
            calls.text(text.as_bytes(), special);
            assert_eq!(calls.arguments(), expected, "{token}");
        }
        // Lossy conversion changes the length of invalid UTF-8.
        calls.text(&[0x80; 2_000], None);
        assert_eq!(calls.arguments(), None);
    }

    #[test]
    fn writes_only_complete_calls() {
        let call = |arguments: &str| Call {
            name: "a\"b".to_owned(),
            arguments: arguments.to_owned(),
        };
        let whole = "\n<tool_call>\n{\"name\": \"a\\\"b\", \"arguments\": {\"a\":1}}\n</tool_call>";
        let both = [call("{\"a\":1}"), call("{\"a\":\"x")];
        assert_eq!(written(&both, true), whole);
        assert_eq!(written(&both, false), whole);
        assert_eq!(written(&[call("{\"a\":1")], true), whole);
        assert_eq!(written(&[call("{\"a\":1")], false), "");
    }
}
