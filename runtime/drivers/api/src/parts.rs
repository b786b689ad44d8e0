//! Splits an answer into the model's reasoning, its text and its tool calls. Pure.
//!
//! The provider of a chat puts the reasoning between `<think>` and `</think>` at the beginning of
//! the text. Clients expect it in a field of its own.
//!
//! A model that is offered tools writes a call as JSON between two marks, as its instructions say
//! (see [`crate::ask`]). Some write the JSON alone, as their whole answer. Anything that is no call
//! of an offered tool stays text.

mod streamed;
#[cfg(test)]
mod tests;

use messages::EndReason;
use messages::tools::{
    CALL_CLOSE, CALL_OPEN, THOUGHTS_CLOSE as THINK_CLOSE, THOUGHTS_OPEN as THINK_OPEN,
};
use serde::Deserialize;
use serde::de::Error;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::borrow::Cow;
use streamed::Streamed;

/// The names of the tools that a client offers, and whether the model may call each.
pub(crate) type Offered = Vec<(String, bool)>;

/// Blanks that are held back because reasoning or a call may follow them.
const BLANKS_MAX: usize = 64;

/// Closing marks within the arguments of one call: after each the call is parsed once more.
const INNER_MAX: u32 = 64;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Part<'a> {
    Thoughts(Cow<'a, str>),
    Text(Cow<'a, str>),
    /// More of the arguments of the next call.
    Arguments {
        name: &'a str,
        more: &'a str,
    },
    /// A whole call, including the arguments that came before.
    Call(Call),
}

#[derive(Debug, Default)]
pub(crate) struct Whole {
    pub(crate) thoughts: String,
    pub(crate) text: String,
    pub(crate) calls: Vec<Call>,
}

/// Reads the text of one answer, in pieces of any length.
#[derive(Debug, Default)]
pub(crate) struct Reader {
    /// Without tools there are no calls.
    tools: Offered,
    place: ParserState,
    /// Text that may yet belong to a mark or a call.
    held: String,
    /// The blanks before a possible call, which belong to the text if it is no call.
    blanks: String,
    /// The length of the held text in which no end of a call was found.
    looked: usize,
    /// Closing marks in the held text that do not end the call.
    inner: u32,
    /// Whether there was text before the calls: text after them begins on a new line.
    has_text: bool,
    /// Set if long calls are passed on while they are written.
    streamed: Option<Streamed>,
    /// The beginning of a call that the provider holds back.
    preview: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ParserState {
    /// Only blanks so far.
    #[default]
    Begin,
    Thoughts,
    /// After the reasoning, where blanks are dropped.
    Thought,
    /// Before the answer, which may consist of a call alone.
    Start,
    Text,
    /// After the opening mark of a call.
    Call,
    /// After a call, where blanks are dropped.
    Gap,
    /// In an answer that begins like the JSON of a call.
    Bare,
}

impl Whole {
    /// Reads a whole answer that may call these tools.
    pub(crate) fn read(text: &str, tools: &[(String, bool)], why: EndReason) -> Self {
        let mut whole = Self::default();
        let mut reader = Reader::new(tools.to_vec());
        reader.feed(text, &mut |part| whole.add(part));
        reader.finish(why, &mut |part| whole.add(part));
        whole
    }

    pub(crate) fn add(&mut self, part: Part<'_>) {
        match part {
            Part::Thoughts(thoughts) => self.thoughts.push_str(&thoughts),
            Part::Text(text) => self.text.push_str(&text),
            Part::Arguments { .. } => {}
            Part::Call(call) => self.calls.push(call),
        }
    }
}

impl Reader {
    pub(crate) fn new(tools: Offered) -> Self {
        Self {
            tools,
            ..Self::default()
        }
    }

    /// A reader that emits [`Part::Arguments`].
    pub(crate) fn streaming(tools: Offered) -> Self {
        Self {
            streamed: Some(Streamed::default()),
            ..Self::new(tools)
        }
    }

    /// Whether a call that was partly emitted has turned out to be malformed. No part follows.
    pub(crate) fn is_broken(&self) -> bool {
        self.streamed.as_ref().is_some_and(|it| it.is_broken)
    }

    /// Reads more of a call that later text will bring whole.
    pub(crate) fn preview(&mut self, text: &str, emit: &mut dyn FnMut(Part<'_>)) {
        self.preview.push_str(text);
        // Otherwise something else comes first, or the call has overtaken its preview.
        let is_next = matches!(
            self.place,
            ParserState::Begin | ParserState::Thought | ParserState::Start | ParserState::Text
        ) && self.held.trim().is_empty();
        if let Some(streamed) = self.streamed.as_mut().filter(|_| is_next) {
            streamed.advance(&self.preview, &self.tools, emit);
        }
    }

    /// Runs `read`, and emits those of its parts that fit a partly emitted call.
    fn checked(
        &mut self,
        emit: &mut dyn FnMut(Part<'_>),
        read: impl FnOnce(&mut Self, &mut dyn FnMut(Part<'_>)),
    ) {
        let mut streamed = self.streamed.take();
        read(self, &mut |part| {
            if streamed.as_mut().is_none_or(|it| it.allows(&part)) {
                emit(part);
            }
        });
        self.streamed = streamed;
    }

    pub(crate) fn feed(&mut self, text: &str, emit: &mut dyn FnMut(Part<'_>)) {
        if self.place == ParserState::Text && self.tools.is_empty() {
            // Nothing but text can follow, so none is held back.
            if !text.is_empty() {
                emit(Part::Text(text.into()));
            }
            return;
        }
        self.held.push_str(text);
        self.checked(emit, |reader, emit| while reader.step(emit) {});
        // Bare JSON is a call only if nothing follows it, which is known at the end.
        if let Some(streamed) = self
            .streamed
            .as_mut()
            .filter(|_| self.place == ParserState::Call)
        {
            streamed.advance(&self.held, &self.tools, emit);
        }
    }

    /// Emits the parts that were held back, at the end of the answer.
    pub(crate) fn finish(&mut self, why: EndReason, emit: &mut dyn FnMut(Part<'_>)) {
        let is_open = self.streamed.as_ref().is_some_and(Streamed::is_open);
        if is_open && self.place != ParserState::Call {
            // These are the blanks before a call of which only the preview came.
            self.held.clear();
        }
        self.checked(emit, |reader, emit| reader.flush(why, emit));
        if let Some(streamed) = &mut self.streamed {
            streamed.is_broken |= streamed.is_open() && why != EndReason::Length;
        }
    }

    fn flush(&mut self, why: EndReason, emit: &mut dyn FnMut(Part<'_>)) {
        if self.place == ParserState::Begin && !self.held.is_empty() {
            self.place = ParserState::Start;
            while self.step(emit) {}
        }
        if self.place == ParserState::Bare && Call::read(&self.held, &self.tools).is_err() {
            // There may be a call behind it.
            self.place = ParserState::Text;
            while self.step(emit) {}
        }
        let held = std::mem::take(&mut self.held);
        let place = std::mem::replace(&mut self.place, ParserState::Text);
        // The end of the answer can replace the closing mark of a call.
        if matches!(place, ParserState::Bare | ParserState::Call)
            && let Ok(calls) = Call::read(&held, &self.tools)
        {
            return self.allowed(calls).for_each(emit);
        }
        let text = match place {
            ParserState::Thoughts if !held.is_empty() => return emit(Part::Thoughts(held.into())),
            // A truncated call is of no use.
            ParserState::Call if why == EndReason::Length => String::new(),
            ParserState::Call => self.no_call(&held),
            ParserState::Text if why == EndReason::Length && begun(&held, CALL_OPEN) > 0 => {
                String::new()
            }
            ParserState::Gap => String::new(),
            ParserState::Begin
            | ParserState::Thoughts
            | ParserState::Thought
            | ParserState::Start
            | ParserState::Text
            | ParserState::Bare => held,
        };
        if !text.is_empty() {
            emit(Part::Text(text.into()));
        }
    }

    /// The calls that the client allows. A model that makes another one has misunderstood what it
    /// is asked, and its user could not read it.
    fn allowed(&self, calls: Vec<Call>) -> impl Iterator<Item = Part<'static>> {
        let may = |call: &Call| {
            self.tools
                .iter()
                .any(|(name, may)| *may && *name == call.name)
        };
        let calls = calls.into_iter().filter(may).collect::<Vec<_>>();
        calls.into_iter().map(Part::Call)
    }

    /// The text that looked like a call, with its opening mark and the blanks before it.
    fn no_call(&mut self, behind: &str) -> String {
        format!("{}{CALL_OPEN}{behind}", std::mem::take(&mut self.blanks))
    }

    /// Reads on in the held text. Returns whether there may be more to read.
    fn step(&mut self, emit: &mut dyn FnMut(Part<'_>)) -> bool {
        match self.place {
            ParserState::Begin => {
                let text = self.held.trim_start();
                if let Some(thoughts) = text.strip_prefix(THINK_OPEN) {
                    self.held = thoughts.to_owned();
                    self.place = ParserState::Thoughts;
                } else if !THINK_OPEN.starts_with(text) || self.held.len() >= BLANKS_MAX {
                    self.place = ParserState::Start;
                }
                self.place != ParserState::Begin
            }
            ParserState::Thoughts => self.in_thoughts(emit),
            ParserState::Thought => {
                self.held = self.held.trim_start().to_owned();
                if !self.held.is_empty() {
                    self.place = ParserState::Start;
                }
                self.place == ParserState::Start
            }
            ParserState::Start if self.tools.is_empty() => {
                self.place = ParserState::Text;
                emit(Part::Text(std::mem::take(&mut self.held).into()));
                false
            }
            ParserState::Start => {
                match begins_call(self.held.trim_start(), &self.tools) {
                    Some(true) => self.place = ParserState::Bare,
                    Some(false) => self.place = ParserState::Text,
                    None => {}
                }
                self.place == ParserState::Text
            }
            ParserState::Text => self.in_text(emit),
            ParserState::Call => self.in_call(emit),
            ParserState::Gap => {
                let text = self.held.trim_start();
                if !text.is_empty() {
                    let line = if self.has_text { "\n" } else { "" };
                    self.held = format!("{line}{text}");
                    self.place = ParserState::Text;
                }
                self.place == ParserState::Text
            }
            ParserState::Bare => false,
        }
    }

    fn in_thoughts(&mut self, emit: &mut dyn FnMut(Part<'_>)) -> bool {
        let close = self.held.find(THINK_CLOSE);
        let end = close.unwrap_or_else(|| self.held.len() - begun(&self.held, THINK_CLOSE));
        if end > 0 {
            emit(Part::Thoughts(self.held[..end].into()));
            self.held.drain(..end);
        }
        if close.is_some() {
            self.held.drain(..THINK_CLOSE.len());
            self.place = ParserState::Thought;
        }
        close.is_some()
    }

    fn in_text(&mut self, emit: &mut dyn FnMut(Part<'_>)) -> bool {
        if let Some(at) = self.held.find(CALL_OPEN) {
            let text = self.held[..at].trim_end();
            self.blanks = self.held[text.len()..at].to_owned();
            if !text.is_empty() {
                self.has_text = true;
                emit(Part::Text(text.into()));
            }
            self.held.drain(..at + CALL_OPEN.len());
            (self.place, self.looked, self.inner) = (ParserState::Call, 0, 0);
            return true;
        }
        let end = self.held.len() - begun(&self.held, CALL_OPEN);
        let text = self.held[..end].trim_end().len();
        let end = if end - text > BLANKS_MAX { end } else { text };
        if end > 0 {
            self.has_text = true;
            emit(Part::Text(self.held[..end].into()));
            self.held.drain(..end);
        }
        false
    }

    fn in_call(&mut self, emit: &mut dyn FnMut(Part<'_>)) -> bool {
        let from = self.looked.saturating_sub(CALL_CLOSE.len());
        let from = self.held.floor_char_boundary(from);
        let Some(end) = self.held[from..].find(CALL_CLOSE).map(|at| from + at) else {
            self.looked = self.held.len();
            return false;
        };
        let rest = self.held.split_off(end + CALL_CLOSE.len());
        let call = std::mem::replace(&mut self.held, rest);
        match Call::read(&call[..end], &self.tools) {
            Ok(calls) => {
                self.allowed(calls).for_each(emit);
                self.place = ParserState::Gap;
            }
            // The closing mark is inside a string of the arguments.
            Err(why) if why.is_eof() && self.inner < INNER_MAX => {
                self.inner += 1;
                let rest = std::mem::replace(&mut self.held, call);
                self.looked = self.held.len() + CALL_CLOSE.len();
                self.held.push_str(&rest);
            }
            Err(_) => {
                emit(Part::Text(self.no_call(&call).into()));
                self.place = ParserState::Text;
            }
        }
        true
    }
}

/// How many bytes at the end of a text may be the beginning of this mark.
fn begun(text: &str, mark: &str) -> usize {
    let may_begin = |length: &usize| text.ends_with(&mark[..*length]);
    (1..mark.len()).rev().find(may_begin).unwrap_or(0)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    pub(crate) name: String,
    /// A JSON object.
    pub(crate) arguments: String,
}

/// The same as it is written.
#[derive(Deserialize)]
struct Written<'a> {
    name: String,
    #[serde(borrow, default, alias = "parameters")]
    arguments: Option<&'a RawValue>,
}

impl Call {
    /// A call whose arguments are yet to come.
    pub(crate) fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            arguments: String::new(),
        }
    }

    /// Reads a text that consists of calls of these tools alone.
    fn read(text: &str, tools: &[(String, bool)]) -> serde_json::Result<Vec<Self>> {
        let written = serde_json::Deserializer::from_str(text).into_iter::<Written<'_>>();
        let calls = written.map(|written| written?.call(tools));
        let calls = calls.collect::<serde_json::Result<Vec<Self>>>()?;
        match calls.is_empty() {
            true => Err(Error::custom("no call")),
            false => Ok(calls),
        }
    }

    /// The arguments as an object, for APIs with this format.
    pub(crate) fn object(&self) -> Value {
        // JSON's syntax allows numbers and lone surrogates that have no value.
        serde_json::from_str(&self.arguments)
            .unwrap_or_else(|_| json!({ "arguments": self.arguments }))
    }
}

impl Written<'_> {
    fn call(self, tools: &[(String, bool)]) -> serde_json::Result<Call> {
        if !tools.iter().any(|(tool, _)| *tool == self.name) {
            return Err(Error::custom("no such tool"));
        }
        let arguments = match self.arguments.map(RawValue::get) {
            None | Some("null") => "{}".to_owned(),
            // Some models encode the object as a string.
            Some(text) if text.starts_with('"') => {
                let inner: String = serde_json::from_str(text)?;
                serde_json::from_str::<&RawValue>(&inner)?;
                inner
            }
            Some(object) => object.to_owned(),
        };
        match arguments.trim_start().starts_with('{') {
            true => Ok(Call {
                name: self.name,
                arguments,
            }),
            false => Err(Error::custom("arguments are an object")),
        }
    }
}

/// Whether a text begins like the JSON of a call of these tools; nothing if it is too short.
fn begins_call(text: &str, tools: &[(String, bool)]) -> Option<bool> {
    let mut rest = text;
    for token in ["{", "\"name\"", ":", "\""] {
        rest = rest.trim_start();
        match rest.strip_prefix(token) {
            Some(behind) => rest = behind,
            None if token.starts_with(rest) => return None,
            None => return Some(false),
        }
    }
    match rest.split_once('"') {
        Some((name, _)) => Some(tools.iter().any(|(tool, _)| tool == name)),
        None if tools.iter().any(|(tool, _)| tool.starts_with(rest)) => None,
        None => Some(false),
    }
}
