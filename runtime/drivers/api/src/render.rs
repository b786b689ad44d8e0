//! Answers as bytes, in the format of the API that the client used.

mod anthropic;
mod infill;
mod ollama;
mod openai;
mod rerank;
mod responses;
mod scores;
mod speech;
mod texts;

pub(crate) use ollama::date;

use crate::ask::{Ask, Shape, TranscriptForm};
use crate::error::ApiError;
use crate::parts::{Call, Part, Reader, Whole};
use messages::ports::gateway::Resumption;
use messages::request_proxy::Failure;
use messages::{EndReason, Micros, ModelAdvert, NodeId, Output, Usage, Wall};
use scores::{Lines, Scored};
use serde::Serialize;
use serde_json::{Value, json};
use std::borrow::Cow;
use std::fmt::Debug;

/// The node that serves a request, and its model.
pub(crate) type Provider = (NodeId, Box<ModelAdvert>);

/// What all parts of one answer have in common.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) ask: Ask,
    /// Its position among the answers to a request.
    pub(crate) index: usize,
    /// The base of its ids: no other answer of any node has the same.
    key: String,
    pub(crate) created: Wall,
    /// Nothing before one has accepted the request.
    pub(crate) provider: Option<Provider>,
    /// The other computers that have seen the request so far.
    pub(crate) seen_by: Vec<NodeId>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Ending {
    pub(crate) reason: EndReason,
    pub(crate) usage: Usage,
    pub(crate) resumption: Resumption,
    pub(crate) stop: Option<u16>,
    pub(crate) at: Wall,
    pub(crate) phases: Phases,
}

/// How long the parts of a request took, as its client's node saw them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Phases {
    /// Until a provider accepted it: its queue, and the loading of the model.
    pub(crate) loading: Micros,
    /// From then until its first text.
    pub(crate) reading: Micros,
    /// From then until its end.
    pub(crate) writing: Micros,
}

#[derive(Debug)]
pub(crate) struct Completed {
    pub(crate) answer: Answer,
    pub(crate) text: Vec<u8>,
    pub(crate) ending: Ending,
}

/// What a computer has done with a request: `served`, `helped` or `seen`.
pub(crate) type Role = &'static str;

/// Writes the parts of one answer in the format of an API.
pub(crate) trait Events: Debug + Send {
    /// Writes the events before any text.
    fn begin(&mut self, out: &mut Vec<u8>);

    /// Reads text that the answer goes on with.
    fn text(&mut self, text: &str, reader: &mut Reader, out: &mut Vec<u8>) {
        reader.feed(text, &mut |part| self.part(part, out));
    }

    fn part(&mut self, part: Part<'_>, out: &mut Vec<u8>);

    /// Writes the events after all parts.
    fn end(&mut self, ending: Ending, out: &mut Vec<u8>);

    /// Names a computer that the response's head does not, where clients skip what they do not
    /// know.
    fn name(&mut self, role: Role, node: NodeId, out: &mut Vec<u8>) {
        // Without an empty line: some clients take a comment that ends with one for an event.
        out.extend(format!(": {role} by {node}\n").bytes());
    }

    /// Writes the end of the stream after all answers to a request that has several.
    fn end_of_all(&self, _usage: Usage, _out: &mut Vec<u8>) {}

    /// Writes the error of an answer that ends early.
    fn error(&mut self, error: &ApiError, out: &mut Vec<u8>);

    /// Writes what a waiting user is shown, where clients skip what they do not know.
    fn status(&mut self, _status: &str, _out: &mut Vec<u8>) {}

    /// The model is known only now, after the response's head.
    fn started_late(&mut self, _model: &ModelAdvert) {}

    /// Writes an event that adds nothing to the answer. Agents give up on a stream that has only
    /// comments or pings.
    fn keep_alive(&mut self, out: &mut Vec<u8>);
}

impl Completed {
    fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.text)
    }

    /// Its tokens with their probabilities, if the client wants those.
    fn scored(&self) -> Option<Vec<(String, Scored)>> {
        Some(self.answer.lines()?.feed(&self.text()))
    }

    /// The same in the format of the APIs for chats.
    fn logprobs(&self) -> Option<Vec<Value>> {
        Some(self.scored()?.iter().map(|it| it.1.of_chat()).collect())
    }

    /// Its text without probabilities.
    fn plain(&self) -> Cow<'_, str> {
        match self.scored() {
            Some(scored) => scored.into_iter().map(|(text, _)| text).collect(),
            None => self.text(),
        }
    }

    pub(crate) fn parts(&self) -> Whole {
        Whole::read(&self.plain(), &self.answer.ask.tools, self.ending.reason)
    }
}

impl Answer {
    pub(crate) const fn new(ask: Ask, index: usize, key: String, created: Wall) -> Self {
        Self {
            ask,
            index,
            key,
            created,
            provider: None,
            seen_by: Vec::new(),
        }
    }

    /// Each computer that has seen the request, some of them twice.
    pub(crate) fn witnesses(&self) -> impl Iterator<Item = NodeId> {
        let first = self.provider.iter();
        let first =
            first.flat_map(|(node, model)| model.details.split.helpers.iter().chain([node]));
        first.chain(&self.seen_by).copied()
    }

    /// Notes the parameters that its provider answers without.
    pub(crate) fn ignore(&mut self, names: &str) {
        names.split(", ").for_each(|it| self.ask.ignored.add(it));
    }

    /// The reader of its tokens, if it reports their probabilities.
    fn lines(&self) -> Option<Lines> {
        matches!(self.ask.options.output, Output::Scores(_)).then(Lines::default)
    }

    /// The text for a custom tool, if this calls one.
    fn custom_input(&self, call: &Call) -> Option<String> {
        self.ask
            .declared
            .get(&call.name)
            .filter(|it| it.is_custom)?;
        let arguments = call.object();
        Some(
            arguments["input"]
                .as_str()
                .unwrap_or(&call.arguments)
                .to_owned(),
        )
    }

    /// Identifies the provider's computation: it shows a client when a seed may give other text.
    fn fingerprint(&self) -> Option<String> {
        let (_, model) = self.provider.as_ref()?;
        Some(format!("fp_{:016x}", model.compute.digest.short()))
    }

    pub(crate) fn error(&self, failure: &Failure) -> ApiError {
        ApiError::of(failure, &self.ask.model, self.ask.shape.prompt_param())
    }

    /// The answer of Ollama's API to a request that frees a model, with the reason if it stays.
    pub(crate) fn unloaded(&self, stays: Option<&str>) -> String {
        ollama::unloaded(self, stays).to_string()
    }

    pub(crate) fn whole(all: &[Completed]) -> Result<String, ApiError> {
        let first = all.first().ok_or_else(ApiError::lost)?;
        let (answer, ending) = (&first.answer, first.ending);
        let body = match answer.ask.shape {
            Shape::Chat | Shape::Text => openai::whole(answer, all),
            Shape::Responses => responses::whole(first),
            Shape::Messages => anthropic::whole(first),
            Shape::Count => json!({ "input_tokens": ending.usage.prompt }),
            Shape::OllamaChat | Shape::OllamaText => ollama::whole(first),
            Shape::Tokens => texts::tokens(first),
            Shape::Rerank => rerank::whole(answer, all)?,
            Shape::Infill => infill::whole(first),
            Shape::Vectors => return texts::of_openai(answer, all),
            Shape::OllamaVectors => return texts::of_ollama(answer, all),
            Shape::OllamaVector => return texts::one_of_ollama(first),
            Shape::Transcript(form) => return Ok(speech::whole(first, form)),
        };
        Ok(body.to_string())
    }

    /// The type of a whole answer that is no JSON.
    pub(crate) const fn type_of_whole(&self) -> Option<&'static str> {
        let Shape::Transcript(form) = self.ask.shape else {
            return None;
        };
        match form {
            TranscriptForm::Json | TranscriptForm::VerboseJson | TranscriptForm::DiarizedJson => {
                None
            }
            TranscriptForm::Text | TranscriptForm::Srt => Some("text/plain; charset=utf-8"),
            TranscriptForm::Vtt => Some("text/vtt; charset=utf-8"),
        }
    }

    pub(crate) const fn content_type(&self) -> &'static str {
        match matches!(self.ask.shape, Shape::OllamaChat | Shape::OllamaText) {
            true => "application/x-ndjson",
            // Some clients read text without a character set as Latin-1.
            false => "text/event-stream; charset=utf-8",
        }
    }

    /// The reader of its stream. Ollama's API has only whole calls, and a stop string may cut one.
    pub(crate) fn reader(&self) -> Reader {
        let Ask {
            shape,
            tools,
            stops,
            ..
        } = &self.ask;
        match matches!(shape, Shape::Chat | Shape::Responses | Shape::Messages) && stops.is_empty()
        {
            true => Reader::streaming(tools.clone()),
            false => Reader::new(tools.clone()),
        }
    }

    pub(crate) fn events(self) -> Box<dyn Events> {
        match self.ask.shape {
            Shape::Chat
            | Shape::Text
            | Shape::Vectors
            | Shape::OllamaVectors
            | Shape::OllamaVector
            | Shape::Rerank
            | Shape::Tokens => Box::new(openai::Stream::new(self)),
            Shape::Infill => Box::new(infill::Stream(self)),
            Shape::Responses => Box::new(responses::Stream::new(self)),
            Shape::Messages | Shape::Count => Box::new(anthropic::Stream::new(self)),
            Shape::OllamaChat | Shape::OllamaText => Box::new(ollama::Stream::new(self)),
            Shape::Transcript(form) => Box::new(speech::Stream::new(form)),
        }
    }

    /// The id of a call: clients name it when they send the result.
    fn call_id(&self, at: usize) -> String {
        match self.index {
            0 => format!("call_{}_{at}", self.key),
            index => format!("call_{}_{index}_{at}", self.key),
        }
    }
}

/// The status line of the page and of `mesh-node run` while a prompt is read.
pub(crate) fn reading(
    percent: u8,
    left: Option<Micros>,
    (on, names): (&[NodeId], &messages::Names),
) -> String {
    let on = Vec::from_iter(on.iter().map(|it| names.node(*it)));
    // Names are `PERSON/COMPUTER`.
    let on = Vec::from_iter(on.iter().filter_map(|it| it.rsplit('/').next()));
    let done = match on.split_last() {
        Some((last, others)) => format!("Reading on {} and {last}, {percent} %", others.join(", ")),
        None => format!("Reading, {percent} %"),
    };
    let left = match left.map(|it| it.0.div_ceil(1_000_000)) {
        None | Some(0) => return done,
        Some(secs @ ..=90) => format!("{} s", secs.next_multiple_of(5)),
        Some(secs @ ..=7_200) => format!("{} min", secs.div_ceil(60)),
        Some(secs) => format!("{} h", (secs + 1_800) / 3_600),
    };
    format!("{done}, about {left} left")
}

/// Marks an answer that several providers generated, and that none alone would have given.
fn resumption(resumption: Resumption) -> Option<Value> {
    let drawn_again = resumption.providers > 1 && !resumption.exact;
    drawn_again.then(|| json!({ "holders": resumption.providers, "exact": false }))
}

pub(crate) fn quoted(value: &(impl Serialize + ?Sized)) -> String {
    serde_json::to_string(value).unwrap_or_else(|_| "null".to_owned())
}

/// An event under the name of its type, as newer APIs have them.
fn write_event(event: &Value, out: &mut Vec<u8>) {
    let name = event["type"].as_str().unwrap_or_default();
    out.extend_from_slice(format!("event: {name}\ndata: {event}\n\n").as_bytes());
}
