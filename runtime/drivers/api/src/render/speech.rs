//! The words of a recording, in the forms of OpenAI's API.

use super::{Completed, Ending, Events, write_event};
use crate::ask::TranscriptForm;
use crate::error::ApiError;
use crate::parts::{Part, Reader};
use messages::{Output, Segment};
use serde_json::{Value, json};

/// A transcript as it grows: events with the text that each segment adds, and comments with the
/// progress, which clients skip.
#[derive(Debug)]
pub(super) struct Stream {
    writer: Writer,
    /// A line without its end.
    begun: String,
}

/// The text of segments in one form.
#[derive(Debug)]
struct Writer {
    form: TranscriptForm,
    text: String,
    count: usize,
    /// Who said the last segment.
    speaker: Option<char>,
}

impl Writer {
    fn new(form: TranscriptForm) -> Self {
        let text = if form == TranscriptForm::Vtt {
            "WEBVTT\n\n"
        } else {
            ""
        };
        let (text, count) = (text.to_owned(), 0);
        Self {
            form,
            text,
            count,
            speaker: None,
        }
    }

    /// Adds a segment that has words. Returns what it adds to the text.
    fn add(&mut self, segment: &Segment) -> String {
        self.count += 1;
        let times = |comma| {
            [segment.start, segment.end]
                .map(|it| clock(it, comma))
                .join(" --> ")
        };
        let words = segment.text.trim();
        let speaker = speaker(segment);
        let is_new = std::mem::replace(&mut self.speaker, speaker) != speaker;
        let more = match self.form {
            TranscriptForm::Srt => {
                let who = speaker
                    .map(|it| format!("Speaker {it}: "))
                    .unwrap_or_default();
                let words = words.replace("-->", "->");
                format!("{}\n{}\n{who}{words}\n\n", self.count, times(','))
            }
            TranscriptForm::Vtt => {
                let who = speaker
                    .map(|it| format!("<v Speaker {it}>"))
                    .unwrap_or_default();
                let words = words.replace('&', "&amp;").replace('<', "&lt;");
                format!("{}\n{who}{}\n\n", times('.'), words.replace('>', "&gt;"))
            }
            TranscriptForm::Json
            | TranscriptForm::Text
            | TranscriptForm::VerboseJson
            | TranscriptForm::DiarizedJson => match (speaker.filter(|_| is_new), self.count) {
                (Some(who), 1) => format!("{who}: {words}"),
                (Some(who), _) => format!("\n{who}: {words}"),
                (None, 1) => words.to_owned(),
                (None, _) => segment.text.trim_end().to_owned(),
            },
        };
        self.text.push_str(&more);
        more
    }
}

/// As in OpenAI's API, speakers are `A`, `B` and so on.
fn speaker(segment: &Segment) -> Option<char> {
    ('A'..='Z').nth(segment.speaker?.into())
}

/// A segment of `diarized_json`, which is also an event of its stream.
fn diarized(index: usize, segment: &Segment) -> Value {
    json!({
        "type": "transcript.text.segment", "id": format!("seg_{index}"),
        "start": seconds(segment.start), "end": seconds(segment.end),
        "text": segment.text, "speaker": speaker(segment),
    })
}

/// Hundredths of a second, as subtitles write them.
fn clock(time: u32, comma: char) -> String {
    let (hours, minutes, seconds) = (time / 360_000, time / 6_000 % 60, time / 100 % 60);
    format!(
        "{hours:02}:{minutes:02}:{seconds:02}{comma}{:02}0",
        time % 100
    )
}

fn seconds(time: u32) -> f64 {
    f64::from(time) / 100.0
}

fn usage(ending: Ending) -> Value {
    let seconds = ending.usage.prompt.div_ceil(Segment::TOKENS_PER_SECOND);
    json!({ "type": "duration", "seconds": seconds })
}

pub(super) fn whole(completed: &Completed, form: TranscriptForm) -> String {
    let lines = completed.text();
    let all: Vec<Segment> = lines.split('\n').filter_map(Segment::parse).collect();
    let said = all.iter().filter(|it| !it.text.trim().is_empty());
    let mut writer = Writer::new(form);
    said.clone().for_each(|segment| drop(writer.add(segment)));
    let (text, usage) = (writer.text, usage(completed.ending));
    let (ask, last) = (&completed.answer.ask, all.last());
    let duration = last.map_or_else(|| usage["seconds"].clone(), |it| seconds(it.of).into());
    let task = if ask.options.media.translates {
        "translate"
    } else {
        "transcribe"
    };
    let mut body = match form {
        TranscriptForm::Srt | TranscriptForm::Vtt => return text,
        TranscriptForm::Text => return text + "\n",
        TranscriptForm::Json => json!({ "text": text, "usage": usage }),
        TranscriptForm::VerboseJson => {
            let segments = said.enumerate().map(|(id, it)| {
                let mut segment = json!({
                    "id": id, "seek": it.start, "start": seconds(it.start), "end": seconds(it.end),
                    "text": it.text, "tokens": [], "compression_ratio": 1.0,
                    "temperature": f64::from(ask.temperature_e6) / 1e6,
                    "avg_logprob": f64::from(it.logprob_e3) / 1e3,
                    "no_speech_prob": f64::from(it.no_speech_e3) / 1e3,
                });
                if let Some(speaker) = speaker(it) {
                    segment["speaker"] = json!(speaker);
                }
                segment
            });
            json!({
                "task": task, "language": last.map_or("", |it| &it.language), "duration": duration,
                "text": text, "segments": segments.collect::<Vec<_>>(), "usage": usage,
            })
        }
        TranscriptForm::DiarizedJson => {
            let segments = said.enumerate().map(|(index, it)| diarized(index, it));
            json!({
                "task": task, "duration": duration,
                "text": text, "segments": segments.collect::<Vec<_>>(), "usage": usage,
            })
        }
    };
    if ask.options.output == Output::Words {
        body["words"] = all.iter().flat_map(words).collect();
    }
    body.to_string()
}

/// As in OpenAI's API, a word has neither the blank before it nor the punctuation around it.
fn words(segment: &Segment) -> impl Iterator<Item = Value> {
    let is_mark = |it: char| it.is_whitespace() || PUNCTUATION.contains(it);
    let words = segment.timed_words();
    let words = words.map(move |(text, at)| (text.trim_matches(is_mark), at));
    words.filter(|(word, _)| !word.is_empty()).map(
        |(word, at)| json!({ "word": word, "start": seconds(at.start), "end": seconds(at.end) }),
    )
}

const PUNCTUATION: &str = ".,;:!?\"()[]«»“”„¿¡…。，、！？：；「」،؟।";

impl Stream {
    pub(super) fn new(form: TranscriptForm) -> Self {
        Self {
            writer: Writer::new(form),
            begun: String::new(),
        }
    }
}

fn delta_event(delta: &str) -> Value {
    json!({ "type": "transcript.text.delta", "delta": delta })
}

impl Events for Stream {
    fn begin(&mut self, out: &mut Vec<u8>) {
        if !self.writer.text.is_empty() {
            write_event(&delta_event(&self.writer.text), out);
        }
    }

    fn text(&mut self, text: &str, _: &mut Reader, out: &mut Vec<u8>) {
        self.begun.push_str(text);
        let ended = text
            .rfind('\n')
            .map_or(0, |at| self.begun.len() - text.len() + at + 1);
        for segment in self.begun[..ended].split('\n').filter_map(Segment::parse) {
            let (heard, of) = (seconds(segment.end), seconds(segment.of));
            out.extend(format!(": heard {heard} of {of} s\n").bytes());
            if !segment.text.trim().is_empty() {
                let mut event = delta_event(&self.writer.add(&segment));
                if !segment.words.is_empty() {
                    event["words"] = words(&segment).collect();
                }
                let whole = (self.writer.form == TranscriptForm::DiarizedJson)
                    .then(|| diarized(self.writer.count - 1, &segment));
                if let Some(whole) = &whole {
                    event["segment_id"] = whole["id"].clone();
                }
                for event in std::iter::once(event).chain(whole) {
                    write_event(&event, out);
                }
            }
        }
        self.begun.drain(..ended);
    }

    /// The reader of chats gets none of the text.
    fn part(&mut self, _: Part<'_>, _: &mut Vec<u8>) {}

    fn end(&mut self, _: Ending, out: &mut Vec<u8>) {
        write_event(
            &json!({ "type": "transcript.text.done", "text": self.writer.text }),
            out,
        );
    }

    fn keep_alive(&mut self, out: &mut Vec<u8>) {
        write_event(&delta_event(""), out);
    }

    fn error(&mut self, error: &ApiError, out: &mut Vec<u8>) {
        let mut event = error.object();
        event["type"] = "error".into();
        write_event(&event, out);
    }
}
