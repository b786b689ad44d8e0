//! The tools of a request, and how they are offered to the model. Pure.

use super::chat::list;
use super::fields::Fields;
use crate::error::ApiError;
use crate::parts::Offered;
use crate::render::quoted;
use messages::limits::FORM_BYTES_MAX;
use messages::tools::{TOOLS_CLOSE, TOOLS_OPEN, TOOLS_OPTIONAL};
use messages::{Constraint, Text};
use serde::Serialize;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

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
    /// The index of each, by its name.
    places: BTreeMap<String, usize>,
    /// The names of those that the model may call; nothing: all.
    pub(super) allowed: Option<Vec<String>>,
    pub(super) choice: Choice,
    /// Whether an answer may have several calls, where the client sets this.
    pub(super) several: Option<bool>,
    /// Whether they came as `functions`.
    pub(super) has_functions: bool,
}

/// A tool as the model reads it: a function.
#[derive(Debug, Serialize)]
pub(super) struct Tool<'a> {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    description: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    parameters: Option<&'a RawValue>,
    #[serde(skip)]
    declared: Option<Declared>,
    /// Whether only the result of a search describes it.
    #[serde(skip)]
    pub(super) is_deferred: bool,
    /// Whether the client relies on its calls matching `parameters`.
    #[serde(skip)]
    is_strict: bool,
}

/// How a client knows a tool that is no plain function.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Declared {
    pub(crate) name: String,
    pub(crate) namespace: Option<String>,
    /// Whether it takes a text, which the model writes as the argument `input`.
    pub(crate) is_custom: bool,
}

/// What a request needs for its tools. All is empty where there are none.
#[derive(Debug, Default)]
pub(super) struct Offer {
    pub(super) names: Offered,
    pub(super) declared: BTreeMap<String, Declared>,
    pub(super) strict: BTreeMap<String, Text>,
    pub(super) instructions: String,
    pub(super) form: Constraint,
    /// The definitions that the instructions leave out.
    pub(super) deferred: String,
    /// The bytes of the form and of these definitions.
    pub(super) bytes: usize,
    pub(super) has_functions: bool,
}

/// The name by which the model knows the tool that an object names. Models have learned to call
/// the tools of MCP servers in this form.
pub(super) fn qualified_name(fields: &Fields<'_>) -> Result<Option<String>, ApiError> {
    let namespace = fields.lenient("namespace", Fields::string);
    Ok((fields.string("name")?).map(|name| qualify(namespace.as_deref(), &name)))
}

fn qualify(namespace: Option<&str>, name: &str) -> String {
    match namespace.filter(|it| !it.is_empty()) {
        Some(namespace) => format!("{}__{name}", namespace.trim_end_matches('_')),
        None => name.to_owned(),
    }
}

/// The arguments of a call of a custom tool.
pub(super) fn custom_arguments(call: &Fields<'_>) -> Result<String, ApiError> {
    let input = call.string("input")?.unwrap_or_default();
    Ok(format!("{{\"input\": {}}}", quoted(&input)))
}

impl<'a> Tool<'a> {
    /// Reads a function. `schema` names the field that has the schema of its parameters.
    pub(super) fn function(fields: &Fields<'a>, schema: &str) -> Result<Self, ApiError> {
        let Some(name) = fields.string("name")?.filter(|name| !name.is_empty()) else {
            let message = "a tool must have a `name`";
            return Err(ApiError::value(&fields.path("name"), message));
        };
        Ok(Self {
            name,
            description: fields.string("description")?,
            parameters: fields.raw(schema),
            declared: None,
            is_deferred: false,
            is_strict: fields.lenient("strict", Fields::flag) == Some(true),
        })
    }

    /// Reads a tool that takes a text. The model is shown its grammar, and is not held to it.
    pub(super) fn custom(fields: &Fields<'a>) -> Result<Self, ApiError> {
        let mut tool = Self::function(fields, "")?;
        tool.parameters = serde_json::from_str(CUSTOM).ok();
        let format = fields.peek().within("format", "definition grammar")?;
        let inner = format.object("grammar", "definition")?;
        if let Some(grammar) = inner.as_ref().unwrap_or(&format).string("definition")? {
            let description = tool.description.get_or_insert_default();
            description.extend(["\nThe `input` must match this grammar:\n", &grammar]);
        }
        tool.declared = Some(Declared {
            name: tool.name.clone(),
            namespace: None,
            is_custom: true,
        });
        Ok(tool)
    }

    /// Its definition in a prompt.
    fn line(&self) -> String {
        format!("{{\"type\":\"function\",\"function\":{}}}\n", quoted(self))
    }

    /// The form of its calls: JSON with the name and the schema of the parameters.
    fn form(&self) -> String {
        // A tool that names no arguments takes none.
        let none = "{\"type\":\"object\",\"properties\":{}}";
        let parameters = self.parameters.map_or(none, RawValue::get);
        let name = quoted(&self.name);
        format!("{{\"name\":{name},\"parameters\":{parameters}}}")
    }
}

impl<'a> Tools<'a> {
    /// Adds a tool. It replaces an earlier one of its name.
    pub(super) fn add(&mut self, tool: Tool<'a>) {
        let place = *(self.places.entry(tool.name.clone())).or_insert(self.offered.len());
        match self.offered.get_mut(place) {
            Some(known) => *known = tool,
            None => self.offered.push(tool),
        }
    }

    /// Reads `tools` in the format of the Responses API.
    pub(super) fn read_flat(&mut self, fields: &Fields<'a>) -> Result<(), ApiError> {
        for tool in list(fields, "tools", FLAT)? {
            if tool.string("type")?.as_deref() != Some("namespace") {
                flat(&tool)?.into_iter().for_each(|it| self.add(it));
                continue;
            }
            let namespace = tool.string("name")?;
            let mut about = tool.string("description")?.filter(|it| !it.is_empty());
            for inner in list(&tool, "tools", FLAT)? {
                let Some(mut new) = flat(&inner)? else {
                    continue;
                };
                // The first tool says what the whole namespace is for.
                if let Some(about) = about.take() {
                    let own = new.description.unwrap_or_default();
                    new.description = Some(format!("{about}\n{own}"));
                }
                let qualified = qualify(namespace.as_deref(), &new.name);
                new.declared = Some(Declared {
                    name: std::mem::replace(&mut new.name, qualified),
                    namespace: namespace.clone(),
                    is_custom: new.declared.is_some(),
                });
                self.add(new);
            }
        }
        Ok(())
    }

    /// Whether the model can ask the client for deferred tools, as with Claude Code's `ToolSearch`.
    pub(super) fn has_search(&self) -> bool {
        let names = self.offered.iter().filter(|it| !it.is_deferred);
        let mut names = names.map(|it| it.name.to_ascii_lowercase());
        names.any(|it| it.contains("tool") && it.contains("search"))
    }

    /// Describes all tools in the instructions.
    pub(super) fn defer_none(&mut self) {
        (self.offered.iter_mut()).for_each(|it| it.is_deferred = false);
    }

    /// What the model reads where a search has found a tool.
    pub(super) fn reference(&self, name: &str) -> String {
        let tool = self.places.get(name).map(|at| &self.offered[*at]);
        let definition = tool.filter(|it| it.is_deferred).map(Tool::line);
        let definition = definition.as_deref().unwrap_or(name).trim_end();
        format!("You can call this function: {definition}")
    }

    fn is_callable(&self, tool: &Tool<'_>) -> bool {
        let own = tool.declared.as_ref().map(|it| &it.name);
        let is_named = |name: &String| {
            *name == tool.name || own == Some(name) && !self.places.contains_key(name)
        };
        match &self.choice {
            Choice::None => false,
            Choice::One(name) => is_named(name),
            Choice::Auto | Choice::Any => {
                (self.allowed.as_ref()).is_none_or(|names| names.iter().any(is_named))
            }
        }
    }

    pub(super) fn offer(self) -> Result<Offer, ApiError> {
        let callable = self.offered.iter().filter(|it| self.is_callable(it));
        let forms = Vec::from_iter(callable.map(Tool::form));
        let required = matches!(self.choice, Choice::Any | Choice::One(_));
        if required && forms.is_empty() {
            let message = "`tool_choice` requires a tool that is not in `tools`";
            return Err(ApiError::value("tool_choice", message));
        }
        let mut offer = self.names();
        if self.offered.is_empty() {
            return Ok(offer);
        }
        let forms = format!("[{}]", forms.join(","));
        let lines = |are_deferred: bool| -> String {
            let some = self
                .offered
                .iter()
                .filter(|it| it.is_deferred == are_deferred);
            some.map(Tool::line).collect()
        };
        let (mut described, deferred) = (lines(false), lines(true));
        match forms.len() + deferred.len() <= FORM_BYTES_MAX {
            true => offer.deferred = deferred,
            false => described += &deferred,
        }
        offer.bytes = forms.len() + offer.deferred.len();
        offer.instructions = format!("{TOOLS_OPEN}{described}{TOOLS_CLOSE}{TOOLS_OPTIONAL}");
        if self.several == Some(false) {
            offer.instructions += " Call one function at a time.";
        }
        // Where there are too many tools, only the text describes the form of a call.
        if forms.len() <= FORM_BYTES_MAX {
            offer.form = Constraint::Calls {
                tools: Text::from(forms),
                required,
                // Small models that must call a tool go on calling as long as they may.
                several: self.several.unwrap_or(!required),
            };
        } else if required {
            offer.instructions += " Your next answer must be a call.";
        }
        Ok(offer)
    }

    /// An offer with the names that a call may have. A model may leave out a namespace where no
    /// other tool has the same name.
    fn names(&self) -> Offer {
        let mut offer = Offer {
            has_functions: self.has_functions,
            ..Offer::default()
        };
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for declared in self.offered.iter().filter_map(|it| it.declared.as_ref()) {
            *counts.entry(&declared.name).or_default() += 1;
        }
        for tool in &self.offered {
            let own = tool.declared.as_ref().map(|it| &it.name);
            let own = own.filter(|it| counts[it.as_str()] == 1 && !self.places.contains_key(*it));
            for name in [&tool.name].into_iter().chain(own) {
                offer.names.push((name.clone(), self.is_callable(tool)));
                (offer.declared).extend(tool.declared.clone().map(|it| (name.clone(), it)));
                let schema = tool.parameters.filter(|_| tool.is_strict);
                (offer.strict).extend(schema.map(|it| (name.clone(), it.get().to_owned().into())));
            }
        }
        offer
    }
}

/// A tool of the Responses API. Nothing for those that run at OpenAI, or that only its models know.
fn flat<'a>(tool: &Fields<'a>) -> Result<Option<Tool<'a>>, ApiError> {
    match tool.string("type")?.as_deref() {
        None if tool.raw("name").is_some() => Tool::function(tool, "parameters").map(Some),
        Some("function") => Tool::function(tool, "parameters").map(Some),
        Some("custom") => Tool::custom(tool).map(Some),
        other => {
            tool.ignore_type(other.unwrap_or("function"));
            Ok(None)
        }
    }
}

const FLAT: &str = "description format name parameters strict tools type";
const CUSTOM: &str =
    r#"{"type":"object","properties":{"input":{"type":"string"}},"required":["input"]}"#;
