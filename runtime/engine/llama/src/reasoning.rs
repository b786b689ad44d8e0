//! Selects the part of a chat's answer that the client sees. Pure.
//!
//! Reasoning models delimit their reasoning either with two tags, which llama.cpp finds in the chat
//! template, or with channels like gpt-oss, where each message begins with
//! `<|channel|>NAME<|message|>` and `final` is the answer. The engine normalises both to a leading
//! block between [`OPEN`] and [`CLOSE`], which the client's node separates from the answer.

use super::chat::Thoughts;
use messages::tools::{THOUGHTS_CLOSE, THOUGHTS_OPEN};
use std::collections::BTreeMap;

pub(super) const OPEN: &[u8] = THOUGHTS_OPEN.as_bytes();
const CLOSE: &[u8] = THOUGHTS_CLOSE.as_bytes();

/// The markers that structure a model's answers.
#[derive(Clone, Debug, Default)]
pub(super) struct Marks {
    thoughts: Option<Thoughts>,
    channels: Option<Channels>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Channels {
    start: i32,
    channel: i32,
    message: i32,
    /// Some vocabularies treat this token as visible text.
    end: Option<i32>,
}

impl Marks {
    /// Builds the markers from the vocabulary's special tokens and the template's tags.
    pub(super) fn of(special: &BTreeMap<String, i32>, thoughts: Option<&Thoughts>) -> Self {
        let token = |name: &str| special.get(name).copied();
        let channels = || {
            Some(Channels {
                start: token("<|start|>")?,
                channel: token("<|channel|>")?,
                message: token("<|message|>")?,
                end: token("<|end|>"),
            })
        };
        Self {
            thoughts: thoughts.cloned(),
            channels: channels(),
        }
    }

    /// Whether a token's name may open the reasoning.
    pub(super) fn may_open_thoughts(&self, name: &str) -> bool {
        let tags = self.thoughts.as_ref().filter(|_| !name.is_empty());
        tags.is_some_and(|tags| tags.open.starts_with(name))
    }

    /// Whether a token's name may open or close the reasoning.
    pub(super) fn may_mark_thoughts(&self, name: &str) -> bool {
        let closes = |tags: &Thoughts| tags.close.starts_with(name);
        self.may_open_thoughts(name) || self.thoughts.as_ref().is_some_and(closes)
    }

    /// Whether messages have headers that give their kind and any tool they call.
    pub(super) const fn has_headers(&self) -> bool {
        self.channels.is_some()
    }

    /// Whether a prompt ends with the opening reasoning tag, which the answer then omits.
    pub(super) fn open_thoughts(&self, prompt: &str) -> bool {
        let tags = self.thoughts.as_ref();
        tags.is_some_and(|tags| prompt.trim_end().ends_with(tags.open.trim_end()))
    }
}

/// The kind of text that comes next in an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// Reasoning or its markers.
    Thoughts,
    /// Reasoning or the answer.
    Either,
    Answer,
}

/// An incremental parser for one answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Reader {
    part: Part,
    /// A partial tag, starting with the name of a special token.
    tag: Vec<u8>,
    /// The same text as the client would see it.
    unseen: Vec<u8>,
    /// The channel name so far.
    name: Vec<u8>,
    /// Whether the parser is inside a message body.
    in_message: bool,
    /// Whether a reasoning block is open.
    thinks: bool,
    /// Whether the answer has started. Later reasoning is hidden.
    answers: bool,
    /// Whether the last token both closed the reasoning and started the answer.
    ended_by_call: bool,
    /// Whether a channel header may call a tool.
    may_call: bool,
    /// Whether a header has called a tool, making the rest of the answer its call.
    calls: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Part {
    /// Only whitespace so far, so reasoning may still follow.
    #[default]
    Beginning,
    Thoughts,
    Answer,
}

impl Reader {
    /// Creates a reader. `thinks`: the prompt has already opened the reasoning.
    pub(super) fn new(thinks: bool, may_call: bool) -> Self {
        Self {
            may_call,
            part: if thinks {
                Part::Thoughts
            } else {
                Part::Beginning
            },
            ..Self::default()
        }
    }

    pub(super) fn next(&self, marks: &Marks) -> Next {
        if marks.channels.is_some() {
            let is_shown = self.calls || self.name.starts_with(FINAL);
            return if self.in_message && is_shown {
                Next::Answer
            } else {
                Next::Thoughts
            };
        }
        match self.part {
            _ if marks.thoughts.is_none() => Next::Answer,
            _ if !self.tag.is_empty() => Next::Thoughts,
            Part::Beginning => Next::Either,
            Part::Thoughts => Next::Thoughts,
            Part::Answer => Next::Answer,
        }
    }

    /// Whether the last token both closed the reasoning and started the answer.
    pub(super) const fn take_first(&mut self) -> bool {
        std::mem::replace(&mut self.ended_by_call, false)
    }

    /// Whether the parser is inside an unfinished tag or header.
    pub(super) fn is_in_mark(&self, marks: &Marks) -> bool {
        !self.tag.is_empty() || self.header(marks).is_some()
    }

    /// The header of the tool call in progress.
    pub(super) fn call(&self) -> Option<&[u8]> {
        (self.calls && self.in_message).then_some(&self.name)
    }

    /// The role or channel name so far, while inside a header.
    pub(super) fn header(&self, marks: &Marks) -> Option<&[u8]> {
        (marks.has_headers() && !self.in_message).then_some(&self.name)
    }

    /// The tool name so far, while a header is naming one.
    pub(super) fn recipient(&self) -> Option<&[u8]> {
        let is_open = self.may_call && !self.in_message;
        let at = find(&self.name, RECIPIENT).filter(|_| is_open)?;
        let begun = &self.name[at + RECIPIENT.len()..];
        (!begun.contains(&b' ')).then_some(begun)
    }

    /// Consumes a token, given its bytes and its name if it is special. Returns the text for the
    /// client.
    pub(super) fn text(
        &mut self,
        marks: &Marks,
        token: i32,
        bytes: Vec<u8>,
        name: Option<&[u8]>,
    ) -> Vec<u8> {
        match (marks.channels, &marks.thoughts) {
            (Some(channels), _) => self.of_channels(channels, token, bytes),
            (None, Some(tags)) => self.of_tags(tags, bytes, name),
            (None, None) => bytes,
        }
    }

    /// Scans for the next tag, which starts with a special token and may span several tokens.
    fn of_tags(&mut self, tags: &Thoughts, bytes: Vec<u8>, name: Option<&[u8]>) -> Vec<u8> {
        let (tag, written, next) = match self.part {
            Part::Beginning => (tags.open.as_bytes(), OPEN, Part::Thoughts),
            Part::Thoughts => (tags.close.as_bytes(), CLOSE, Part::Answer),
            Part::Answer => return bytes,
        };
        if name.is_none() && self.tag.is_empty() {
            if self.part == Part::Beginning && !bytes.trim_ascii().is_empty() {
                self.part = Part::Answer;
            }
            return bytes;
        }
        self.tag.extend_from_slice(name.unwrap_or(&bytes));
        self.unseen.extend(bytes);
        if let Some(rest) = self.tag.strip_prefix(tag) {
            let text = [written, rest].concat();
            (self.part, self.tag, self.unseen) = (next, Vec::new(), Vec::new());
            return text;
        }
        let ends = |other: &String| other.as_bytes() == self.tag;
        if self.part == Part::Thoughts && tags.others.iter().any(ends) {
            (self.part, self.ended_by_call) = (Part::Answer, true);
            self.tag.clear();
            self.unseen.clear();
            return CLOSE.to_vec();
        }
        if tag.starts_with(&self.tag) {
            return Vec::new();
        }
        self.tag.clear();
        std::mem::take(&mut self.unseen)
    }

    fn of_channels(&mut self, marks: Channels, token: i32, bytes: Vec<u8>) -> Vec<u8> {
        let begins = [marks.start, marks.channel].contains(&token);
        if self.calls && self.in_message {
            return bytes;
        }
        // The recipient may come before or after the channel name.
        self.calls |= self.may_call && !self.in_message && find(&self.name, RECIPIENT).is_some();
        if begins || marks.end == Some(token) {
            if self.calls {
                self.name.push(b' ')
            } else {
                self.name.clear()
            }
            self.in_message = false;
        } else if token == marks.message {
            self.in_message = true;
            return self.begin_message().to_vec();
        } else if self.in_message {
            let is_shown = self.thinks || self.name.starts_with(FINAL);
            return if is_shown { bytes } else { Vec::new() };
        } else if self.name.len() < NAME_BYTES_MAX {
            self.name.extend(bytes);
        }
        Vec::new()
    }

    fn begin_message(&mut self) -> &'static [u8] {
        if self.calls || self.name.starts_with(FINAL) {
            self.answers = true;
            return if std::mem::take(&mut self.thinks) {
                CLOSE
            } else {
                b""
            };
        }
        match (self.thinks, self.answers) {
            (true, _) => b"\n",
            (false, true) => b"",
            (false, false) => {
                self.thinks = true;
                OPEN
            }
        }
    }
}

/// The offset of the non-empty `part` in `text`.
pub(super) fn find(text: &[u8], part: &[u8]) -> Option<usize> {
    text.windows(part.len()).position(|window| window == part)
}

const FINAL: &[u8] = b"final";
/// The prefix of a tool name in a header.
const RECIPIENT: &[u8] = b"to=functions.";
/// A channel name is one word, and a tool name has at most 64 characters.
const NAME_BYTES_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    const HEADERS: [&str; 4] = ["<|start|>", "<|channel|>", "<|message|>", "<|end|>"];

    fn id(token: &str) -> i32 {
        let at = HEADERS.iter().position(|name| *name == token);
        at.map_or(99, |at| at as i32)
    }

    fn marks(headers: &[&str], tags: Option<(&str, &str)>) -> Marks {
        let special = headers.iter().map(|name| ((*name).to_owned(), id(name)));
        let thoughts = tags.map(|(open, close)| Thoughts {
            open: open.to_owned(),
            close: close.to_owned(),
            others: vec!["[CALL]".to_owned()],
        });
        Marks::of(&special.collect(), thoughts.as_ref())
    }

    /// Feeds one token. Special tokens have no visible text.
    fn take(reader: &mut Reader, marks: &Marks, token: &str) -> Vec<u8> {
        let is_special = token.starts_with(['<', '[']) && token.ends_with(['>', ']']);
        let (text, name) = if is_special {
            ("", Some(token.as_bytes()))
        } else {
            (token, None)
        };
        reader.text(marks, id(token), text.into(), name)
    }

    /// Returns the text for the client. Tokens are separated by `~`.
    fn read(marks: &Marks, thinks: bool, tokens: &str) -> String {
        let mut reader = Reader::new(thinks, true);
        let tokens = tokens.split('~');
        let text = tokens.flat_map(|token| take(&mut reader, marks, token));
        String::from_utf8(text.collect()).unwrap()
    }

    #[test]
    fn treats_non_final_channels_as_reasoning() {
        let marks = marks(
            &HEADERS[..3],
            Some(("<|channel|>analysis<|message|>", "<|end|>")),
        );
        let analysis = "<|channel|>~analysis~<|message|>~hm~<|start|>~";
        let answer = "<|channel|>~fin~al~<|message|>~Hel~lo";
        let call = "<|channel|>~commentary to=functions~.get~<|message|>~{}";
        for (parts, expected) in [
            (&[answer][..], "Hello"),
            (&[analysis, answer], "<think>hm</think>Hello"),
            (&[analysis, analysis, answer], "<think>hm\nhm</think>Hello"),
            // Reasoning after the answer is hidden.
            (&[answer, "~", analysis], "Hello"),
            (&[analysis, call], "<think>hm</think>{}"),
        ] {
            assert_eq!(read(&marks, false, &parts.concat()), expected);
        }
    }

    #[test]
    fn hides_channel_end_token() {
        let marks = marks(&HEADERS, None);
        let mut reader = Reader::new(false, false);
        // This vocabulary treats the markers as visible text.
        let mut read = |text: &str| reader.text(&marks, id(text), text.into(), None);
        let answer = "<|channel|> final <|message|> Hello <|end|> <|start|> assistant";
        let text: Vec<u8> = answer.split(' ').flat_map(&mut read).collect();
        assert_eq!(text, b"Hello");
    }

    #[test]
    fn normalises_reasoning_tags() {
        let marks = marks(&[], Some(("[THINK]", "[/THINK]")));
        let thoughts = read(&marks, false, "[THINK]~hm~[/THINK]~Hello");
        assert_eq!(thoughts, "<think>hm</think>Hello");
        let late = read(&marks, false, "Hello~[/THINK]~[THINK]~!");
        assert_eq!(late, "Hello!", "no thoughts");
        let begun = read(&marks, true, "hm~[/THINK]~Hello");
        assert_eq!(begun, "hm</think>Hello");
        assert_eq!(read(&marks, true, "hm~[CALL]"), "hm</think>");
        assert!(marks.open_thoughts("<|assistant|>[THINK]\n"));
        assert!(!marks.open_thoughts("[THINK][/THINK]"));
        assert_eq!(read(&Marks::default(), false, "a~b"), "ab");
    }

    #[test]
    fn predicts_whether_answer_or_reasoning_is_next() {
        let marks = marks(&[], Some(("<think>", "</think>")));
        let mut reader = Reader::default();
        assert_eq!(reader.next(&marks), Next::Either);
        assert!(marks.may_open_thoughts("<th") && !marks.may_open_thoughts("{"));
        for (token, next) in [
            ("<think>", Next::Thoughts),
            ("hm", Next::Thoughts),
            ("</think>", Next::Answer),
        ] {
            take(&mut reader, &marks, token);
            assert_eq!(reader.next(&marks), next, "{token}");
        }
        assert_eq!(Reader::default().next(&Marks::default()), Next::Answer);
    }

    #[test]
    fn buffers_only_tags_split_across_tokens() {
        let marks = marks(&[], Some(("<|channel>thought", "<channel|>")));
        let spread = "\n~<|channel>~thou~ght~a <~[THINK]~b~<channel|>~Hel~lo <";
        let text = read(&marks, false, spread);
        assert_eq!(text, "\n<think>a <b</think>Hello <");
        assert_eq!(read(&marks, false, "<|channel>~thin~g"), "thing");
        for text in ["<", "<|channel", "    ", "\n"] {
            assert_eq!(read(&marks, false, text), text);
            assert_eq!(read(&marks, true, text), text);
        }
    }
}
