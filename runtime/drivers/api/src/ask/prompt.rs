//! The prompt for a model, as every model can read it: tools, calls of them and their results are
//! texts. Pure.
//!
//! The first system message describes the tools, in a form that many models were trained with and
//! others follow. So they work with every model and every provider of it. An engine that knows how
//! its model was trained to call tools describes them in that form.

use super::fields::Fields;
use super::pictures::Pictures;
use crate::error::ApiError;
use crate::parts::Offered;
use crate::render::quoted;
use messages::limits::{FORM_BYTES_MAX, MESSAGES_MAX};
use messages::tools::{
    CALL_CLOSE, CALL_OPEN, RESULT_CLOSE, RESULT_OPEN, THOUGHTS_CLOSE, THOUGHTS_OPEN, TOOLS_CLOSE,
    TOOLS_OPEN, TOOLS_OPTIONAL,
};
use messages::{ChatMessage, Form, List, Prompt, Role, Text};
use serde::Serialize;
use serde_json::value::RawValue;

#[derive(Debug, Default)]
pub(super) struct Conversation {
    messages: Vec<Said>,
    /// What the model thought before its next message or call.
    thoughts: String,
    /// The ids of the last message's calls.
    calls: Vec<Option<String>>,
    /// The results of its calls so far, each with the position of its call.
    results: Vec<(usize, String)>,
    pub(super) pictures: Pictures,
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
        let arguments = match serde_json::from_str::<&RawValue>(arguments) {
            Ok(json) => json.get().to_owned(),
            Err(_) if arguments.trim().is_empty() => "{}".to_owned(),
            Err(_) => quoted(arguments),
        };
        let name = quoted(name);
        let call = format!("{{\"name\": {name}, \"arguments\": {arguments}}}");
        let call = format!("{CALL_OPEN}\n{call}\n{CALL_CLOSE}");
        match self.messages.last_mut() {
            Some(last) if last.role == Role::Assistant => {
                join(&mut last.text, &call);
                self.take_thoughts();
            }
            Some(_) | None => self.add(Role::Assistant, call),
        }
        self.calls.push(id);
    }

    /// Adds the result of the call with this id. Templates treat the role of a tool differently, or
    /// do not know it, so results are messages of the user, as many models were trained to read
    /// them.
    pub(super) fn result(&mut self, text: &str, id: Option<&str>) {
        let mut calls = self.calls.iter();
        let known = calls.position(|call| id.is_some() && call.as_deref() == id);
        // Without an id they come in the order of the calls.
        let place = known.unwrap_or(self.results.len());
        let result = format!("{RESULT_OPEN}\n{text}\n{RESULT_CLOSE}");
        self.results.push((place, result));
    }

    /// Makes a message of the results, in the order of the calls.
    fn finish_results(&mut self) {
        let mut results = std::mem::take(&mut self.results);
        results.sort_by_key(|(place, _)| *place);
        let texts: Vec<String> = results.into_iter().map(|(_, text)| text).collect();
        if !texts.is_empty() {
            self.messages.push(Said {
                is_result: true,
                ..Said::new(Role::User, texts.join("\n"))
            });
        }
    }

    /// Appends instructions to the first system message, which it adds where there is none.
    pub(super) fn instruct(&mut self, instructions: &str) {
        self.finish_results();
        match self.messages.first_mut() {
            _ if instructions.is_empty() => {}
            Some(first) if first.role == Role::System => {
                first.text.push('\n');
                join(&mut first.text, instructions);
            }
            Some(_) | None => {
                let first = Said::new(Role::System, instructions.to_owned());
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

/// Whether the model must call a tool.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Choice {
    #[default]
    Auto,
    None,
    Any,
    One(String),
}

#[derive(Debug, Default)]
pub(super) struct Tools<'a> {
    offered: Vec<Tool<'a>>,
    /// The names of those that the model may call; nothing: all.
    allowed: Option<Vec<String>>,
    pub(super) choice: Choice,
    /// Whether an answer may have several calls, where the client sets this.
    pub(super) several: Option<bool>,
}

#[derive(Debug, Serialize)]
struct Tool<'a> {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    description: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    parameters: Option<&'a RawValue>,
}

impl<'a> Tools<'a> {
    pub(super) fn allow(&mut self, names: Vec<String>) {
        self.allowed = Some(names);
    }

    /// Reads a tool. `schema` names the field that has the schema of its parameters.
    pub(super) fn read(&mut self, fields: &Fields<'a>, schema: &str) -> Result<(), ApiError> {
        let Some(name) = fields.string("name")?.filter(|name| !name.is_empty()) else {
            let message = "a tool must have a `name`";
            return Err(ApiError::value(&fields.path("name"), message));
        };
        self.offered.push(Tool {
            name,
            description: fields.string("description")?,
            parameters: fields.raw(schema),
        });
        Ok(())
    }

    /// The names of the tools, the instructions about them, and the form of their calls: all empty
    /// where there are no tools.
    pub(super) fn instructions(self) -> Result<(Offered, String, Form), ApiError> {
        let is_callable = |tool: &&Tool<'_>| match &self.choice {
            Choice::None => false,
            Choice::One(name) => tool.name == *name,
            Choice::Auto | Choice::Any => {
                let allowed = self.allowed.as_ref();
                allowed.is_none_or(|names| names.contains(&tool.name))
            }
        };
        let callable: Vec<&Tool<'_>> = self.offered.iter().filter(is_callable).collect();
        let required = matches!(self.choice, Choice::Any | Choice::One(_));
        if required && callable.is_empty() {
            let message = "`tool_choice` requires a tool that is not in `tools`";
            return Err(ApiError::value("tool_choice", message));
        }
        if self.offered.is_empty() {
            return Ok((Vec::new(), String::new(), Form::Free));
        }
        let line = |tool| format!("{{\"type\":\"function\",\"function\":{}}}\n", quoted(tool));
        let lines: String = self.offered.iter().map(line).collect();
        let mut text = format!("{TOOLS_OPEN}{lines}{TOOLS_CLOSE}{TOOLS_OPTIONAL}");
        if self.several == Some(false) {
            text.push_str(" Call one function at a time.");
        }
        let forms = callable.iter().map(|tool| tool.form()).collect::<Vec<_>>();
        let forms = format!("[{}]", forms.join(","));
        // Where there are too many tools, only the text describes the form of a call.
        let form = match forms.len() > FORM_BYTES_MAX {
            true => {
                if required {
                    text.push_str(" Your next answer must be a call.");
                }
                Form::Free
            }
            false => Form::Calls {
                tools: Text::from(forms),
                required,
                // Small models that must call a tool go on calling as long as they may.
                several: self.several.unwrap_or(!required),
            },
        };
        let offered = self.offered.iter();
        let names = offered.map(|tool| (tool.name.clone(), is_callable(&tool)));
        Ok((names.collect(), text, form))
    }
}

impl Tool<'_> {
    /// The form of its calls: JSON with the name and the schema of the parameters.
    fn form(&self) -> String {
        // A tool that names no arguments takes none.
        let none = "{\"type\":\"object\",\"properties\":{}}";
        let parameters = self.parameters.map_or(none, RawValue::get);
        let name = quoted(&self.name);
        format!("{{\"name\":{name},\"parameters\":{parameters}}}")
    }
}
