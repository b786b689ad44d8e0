//! Selects the part of a chat's answer that the client sees. Pure.
//!
//! Models that think mark their thoughts in their own ways: between two tags, which llama.cpp finds
//! in the chat template, or in channels as gpt-oss does, where each message begins with
//! `<|channel|>NAME<|message|>` and the one named `final` is the answer. Outside of the engine
//! thoughts stand between [`OPEN`] and [`CLOSE`], at the beginning of the text; the node that the
//! client talks to separates them from the answer.

use super::chat::Thoughts;
use messages::tools::{THOUGHTS_CLOSE, THOUGHTS_OPEN};
use std::collections::BTreeMap;

/// The mark before thoughts.
pub(super) const OPEN: &[u8] = THOUGHTS_OPEN.as_bytes();
/// The mark after thoughts.
const CLOSE: &[u8] = THOUGHTS_CLOSE.as_bytes();

/// The marks that structure the answers of a model.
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
    /// Some vocabularies have this token as visible text.
    end: Option<i32>,
}

impl Marks {
    /// The marks of a template, with the special tokens of the vocabulary.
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

    /// Whether the name of a token may begin the model's thoughts.
    pub(super) fn may_open_thoughts(&self, name: &str) -> bool {
        let tags = self.thoughts.as_ref().filter(|_| !name.is_empty());
        tags.is_some_and(|tags| tags.open.starts_with(name))
    }

    /// Whether the name of a token may begin or end the model's thoughts.
    pub(super) fn may_mark_thoughts(&self, name: &str) -> bool {
        let closes = |tags: &Thoughts| tags.close.starts_with(name);
        self.may_open_thoughts(name) || self.thoughts.as_ref().is_some_and(closes)
    }

    /// Whether messages have headers, which define the kind of each message and the tool that it
    /// calls.
    pub(super) const fn has_headers(&self) -> bool {
        self.channels.is_some()
    }

    /// Whether a prompt ends where thoughts begin: then the answer itself has no tag that opens
    /// them.
    pub(super) fn open_thoughts(&self, prompt: &str) -> bool {
        let tags = self.thoughts.as_ref();
        tags.is_some_and(|tags| prompt.trim_end().ends_with(tags.open.trim_end()))
    }
}

/// The kind of text that comes next in an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// Thoughts, or the marks around them.
    Thoughts,
    /// Thoughts, or the answer itself.
    Either,
    Answer,
}

/// The state of the reader within an answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Reader {
    part: Part,
    /// A possible beginning of a tag: it begins with a special token, whose name is included.
    tag: Vec<u8>,
    /// The same text as the client would see it.
    unseen: Vec<u8>,
    /// The part of the channel's name that was read so far.
    name: Vec<u8>,
    /// Whether text of a channel's message follows.
    in_message: bool,
    /// Whether thoughts have begun and not ended.
    thinks: bool,
    /// Whether the answer itself has begun: later notes of the model are not shown.
    answers: bool,
    /// Whether the last token has ended thoughts and is also the first one of the answer.
    ended_by_call: bool,
    /// Whether there are tools that a channel's header may call.
    may_call: bool,
    /// Whether a header has called a tool: the rest of the answer is the call.
    calls: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Part {
    /// Only blanks were shown so far: thoughts may follow.
    #[default]
    Beginning,
    Thoughts,
    Answer,
}

impl Reader {
    /// The reader of an answer that begins with thoughts, or may begin with them.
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

    /// The kind of text that comes next.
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

    /// Whether the last token ended the thoughts and also belongs to the answer itself.
    pub(super) const fn take_first(&mut self) -> bool {
        std::mem::replace(&mut self.ended_by_call, false)
    }

    /// Whether the last token was part of a tag or a header that has not ended.
    pub(super) fn is_in_mark(&self, marks: &Marks) -> bool {
        !self.tag.is_empty() || self.header(marks).is_some()
    }

    /// The header of the call that is being written.
    pub(super) fn call(&self) -> Option<&[u8]> {
        (self.calls && self.in_message).then_some(&self.name)
    }

    /// What was read of the role or of the channel's name, while a header is written.
    pub(super) fn header(&self, marks: &Marks) -> Option<&[u8]> {
        (marks.has_headers() && !self.in_message).then_some(&self.name)
    }

    /// The beginning of a tool's name, while a header names the tool that it calls.
    pub(super) fn recipient(&self) -> Option<&[u8]> {
        let is_open = self.may_call && !self.in_message;
        let at = find(&self.name, RECIPIENT).filter(|_| is_open)?;
        let begun = &self.name[at + RECIPIENT.len()..];
        (!begun.contains(&b' ')).then_some(begun)
    }

    /// Takes the next token: the bytes that it adds to the text, and its name if it is a special
    /// token. Returns the text for the client.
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

    /// Looks for the next tag. It begins with a special token, and may continue in others.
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
        // The recipient stands before or after the channel's name.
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

/// Where a part that is not empty begins in a text.
pub(super) fn find(text: &[u8], part: &[u8]) -> Option<usize> {
    text.windows(part.len()).position(|window| window == part)
}

const FINAL: &[u8] = b"final";
/// The text before the name of a tool.
const RECIPIENT: &[u8] = b"to=functions.";
/// A channel's name is one word, and a tool's name has 64 letters at most.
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

    /// Takes the next token. The names of special tokens are not visible.
    fn take(reader: &mut Reader, marks: &Marks, token: &str) -> Vec<u8> {
        let is_special = token.starts_with(['<', '[']) && token.ends_with(['>', ']']);
        let (text, name) = if is_special {
            ("", Some(token.as_bytes()))
        } else {
            (token, None)
        };
        reader.text(marks, id(token), text.into(), name)
    }

    /// Returns the text for the client. There is a `~` between two tokens.
    fn read(marks: &Marks, thinks: bool, tokens: &str) -> String {
        let mut reader = Reader::new(thinks, true);
        let tokens = tokens.split('~');
        let text = tokens.flat_map(|token| take(&mut reader, marks, token));
        String::from_utf8(text.collect()).unwrap()
    }

    #[test]
    fn what_stands_in_other_channels_than_the_final_one_are_thoughts() {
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
            // Notes behind an answer.
            (&[answer, "~", analysis], "Hello"),
            (&[analysis, call], "<think>hm</think>{}"),
        ] {
            assert_eq!(read(&marks, false, &parts.concat()), expected);
        }
    }

    #[test]
    fn the_end_of_a_channel_is_no_text_of_it() {
        let marks = marks(&HEADERS, None);
        let mut reader = Reader::new(false, false);
        // This vocabulary has the marks as visible text.
        let mut read = |text: &str| reader.text(&marks, id(text), text.into(), None);
        let answer = "<|channel|> final <|message|> Hello <|end|> <|start|> assistant";
        let text: Vec<u8> = answer.split(' ').flat_map(&mut read).collect();
        assert_eq!(text, b"Hello");
    }

    #[test]
    fn tokens_around_thoughts_are_written_alike() {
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
    fn it_is_known_whether_the_answer_itself_comes_next() {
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
    fn a_tag_may_be_spread_over_tokens_and_nothing_else_is_held_back() {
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
