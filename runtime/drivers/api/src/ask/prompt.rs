//! The prompt for a model, as every model can read it: tools, calls of them and their results are
//! texts. Pure.
//!
//! The first system message describes the tools, in a form that many models were trained with and
//! others follow. So they work with every model and every provider of it. An engine that knows how
//! its model was trained to call tools describes them in that form.

use super::pictures::Pictures;
use crate::error::ApiError;
use crate::render::quoted;
use messages::limits::MESSAGES_MAX;
use messages::tools::{
    CALL_CLOSE, CALL_OPEN, RESULT_CLOSE, RESULT_OPEN, THOUGHTS_CLOSE, THOUGHTS_OPEN,
};
use messages::without_lone_surrogates;
use messages::{ChatMessage, List, Prompt, Role, Text};
use serde_json::value::RawValue;

#[derive(Debug, Default)]
pub(super) struct Conversation {
    messages: Vec<Said>,
    /// What the model thought before its next message or call.
    thoughts: String,
    /// The calls of the last message.
    calls: Vec<Called>,
    /// The results of its calls so far, each with the position of its call.
    results: Vec<(usize, String)>,
    /// What the client has told the model after these results.
    notes: String,
    /// Whether system messages after results are such notes, as those of Claude Code are.
    pub(super) has_system_notes: bool,
    /// Whether it begins with a system message of the client's.
    pub(super) has_system: bool,
    pub(super) pictures: Pictures,
}

#[derive(Debug)]
struct Called {
    name: String,
    id: Option<String>,
    has_result: bool,
}

#[derive(Debug)]
struct Said {
    role: Role,
    text: String,
    /// What the model thought before it.
    thoughts: String,
    /// Whether these are results of calls.
    is_result: bool,
}

impl Said {
    const fn new(role: Role, text: String) -> Self {
        Self {
            role,
            text,
            thoughts: String::new(),
            is_result: false,
        }
    }
}

impl Conversation {
    pub(super) fn add(&mut self, role: Role, text: String) {
        // As a message of its own, a note would count as a new question. Templates then drop the
        // reasoning before it, and the whole prompt is read again.
        let is_note = || role == Role::System && self.has_system_notes || is_reminder(&text);
        if !self.results.is_empty() && role != Role::Assistant && is_note() {
            return self.notes.extend(["\n\n", &text]);
        }
        self.has_system |= role == Role::System && self.messages.is_empty();
        self.finish_results();
        self.calls.clear();
        self.messages.push(Said::new(role, text));
        self.take_thoughts();
    }

    /// Adds what the model thought before its next message or call.
    pub(super) fn think(&mut self, thoughts: &str) {
        if !thoughts.trim().is_empty() {
            join(&mut self.thoughts, thoughts);
        }
    }

    /// Gives the last message what was thought before it, if the model wrote it.
    fn take_thoughts(&mut self) {
        let thoughts = std::mem::take(&mut self.thoughts);
        let last = self.messages.last_mut();
        if let Some(last) = last.filter(|it| it.role == Role::Assistant && !thoughts.is_empty()) {
            join(&mut last.thoughts, &thoughts);
        }
    }

    /// Adds a call to the model's last message, or as a message of its own.
    pub(super) fn call(&mut self, name: &str, arguments: &str, id: Option<String>) {
        self.finish_results();
        let arguments = &*without_lone_surrogates(arguments);
        let arguments = match serde_json::from_str::<&RawValue>(arguments) {
            Ok(json) => json.get().to_owned(),
            Err(_) if arguments.trim().is_empty() => "{}".to_owned(),
            Err(_) => quoted(arguments),
        };
        let call = format!("{{\"name\": {}, \"arguments\": {arguments}}}", quoted(name));
        let call = format!("{CALL_OPEN}\n{call}\n{CALL_CLOSE}");
        match self.messages.last_mut() {
            Some(last) if last.role == Role::Assistant => {
                join(&mut last.text, &call);
                self.take_thoughts();
            }
            Some(_) | None => self.add(Role::Assistant, call),
        }
        self.calls.push(Called {
            name: name.to_owned(),
            id,
            has_result: false,
        });
    }

    /// Adds the result of the call with this id, or else of this tool. Templates treat the role of
    /// a tool differently, or do not know it, so results are messages of the user, as many models
    /// were trained to read them.
    pub(super) fn result(&mut self, text: String, id: Option<&str>, tool: Option<&str>) {
        let open = |is_meant: &dyn Fn(&Called) -> bool| {
            (self.calls.iter()).position(|it| !it.has_result && is_meant(it))
        };
        let place = open(&|it| id.is_some() && it.id.as_deref() == id)
            .or_else(|| open(&|it| Some(&*it.name) == tool))
            .or_else(|| open(&|_| true));
        if let Some(place) = place {
            self.calls[place].has_result = true;
        }
        self.results.push((place.unwrap_or(usize::MAX), text));
    }

    /// Makes a message of the results, in the order of the calls.
    fn finish_results(&mut self) {
        let mut results = std::mem::take(&mut self.results);
        results.sort_by_key(|(place, _)| *place);
        if let Some((_, last)) = results.last_mut() {
            last.push_str(&std::mem::take(&mut self.notes));
        }
        let marked = |(_, text)| format!("{RESULT_OPEN}\n{text}\n{RESULT_CLOSE}");
        let texts: Vec<String> = results.into_iter().map(marked).collect();
        if !texts.is_empty() {
            self.messages.push(Said {
                is_result: true,
                ..Said::new(Role::User, texts.join("\n"))
            });
        }
    }

    /// Appends instructions to the first system message, which it adds where there is none.
    pub(super) fn instruct(&mut self, instructions: String) {
        self.finish_results();
        match self.messages.first_mut() {
            _ if instructions.is_empty() => {}
            Some(first) if first.role == Role::System => {
                first.text.push('\n');
                join(&mut first.text, &instructions);
            }
            Some(_) | None => {
                let first = Said::new(Role::System, instructions);
                self.messages.insert(0, first);
            }
        }
    }

    /// The prompt for the model; `param` names the parameter that holds the messages. Of what the
    /// model thought, it has the part after the last question: models were trained without the
    /// rest.
    pub(super) fn prompt(mut self, param: &str) -> Result<Prompt, ApiError> {
        self.finish_results();
        if self.messages.is_empty() || self.messages.len() > MESSAGES_MAX {
            let wanted = format!("`{param}` must hold 1 to {MESSAGES_MAX} messages");
            return Err(ApiError::value(param, &wanted));
        }
        let mut all = self.messages.iter();
        let question = all.rposition(|it| it.role == Role::User && !it.is_result);
        let message = |(at, said): (usize, Said)| ChatMessage {
            role: said.role,
            content: match said.thoughts.is_empty() || question.is_some_and(|last| at < last) {
                true => Text::from(said.text),
                false => {
                    let (thoughts, text) = (said.thoughts.trim(), said.text);
                    let thoughts = format!("{THOUGHTS_OPEN}\n{thoughts}\n{THOUGHTS_CLOSE}");
                    Text::from(format!("{thoughts}\n\n{text}"))
                }
            },
        };
        let messages = self.messages.into_iter().enumerate().map(message);
        Ok(Prompt::Chat(List::truncated(messages)))
    }
}

pub(super) fn join(text: &mut String, more: &str) {
    if !text.is_empty() {
        text.push('\n');
    }
    text.push_str(more);
}

/// Whether a text is a coding agent's own note to the model, and nothing that its user has said.
fn is_reminder(text: &str) -> bool {
    let tags = [
        ("<system-reminder>", "</system-reminder>"),
        ("<total_tokens>", "</total_tokens>"),
    ];
    let mut rest = text.trim();
    while let Some((_, more)) =
        (tags.iter()).find_map(|it| rest.strip_prefix(it.0)?.split_once(it.1))
    {
        rest = more.trim_start();
    }
    rest.is_empty() && !text.is_empty()
}
