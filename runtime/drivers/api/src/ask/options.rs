//! Further options of a request: which format the text has, and what the model's chat template is
//! told. What is not supported is an error.

use super::fields::{Fields, Kind};
use super::gbnf::to_lark;
use super::{Ask, Shape};
use crate::error::ApiError;
use crate::render::quoted;
use messages::limits::{FORM_BYTES_MAX, VARIABLES_BYTES_MAX};
use messages::{Constraint, List, Output, Text};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

impl Ask {
    /// Reads the format of the answer, by the parameter names of the same servers.
    pub(super) fn parse_response_format(&mut self, fields: &Fields<'_>) -> Result<(), ApiError> {
        if let Some(text) = fields.string("grammar")?.filter(|text| !text.is_empty()) {
            self.set_format_once("grammar", grammar("grammar", &text)?)?;
        }
        if let Some(schema) = fields.raw("json_schema") {
            self.set_format_once("json_schema", json("json_schema", schema)?)?;
        }
        if let Some(named) = fields.object("response_format", "json_schema schema type")?
            && let Some(form) = format(&named, "json_schema")?
        {
            self.set_format_once("response_format", form)?;
        }
        // The parameter names of vLLM's server.
        self.parse_guided_format(fields, "guided_")?;
        let inner = fields.within("structured_outputs", "choice grammar json regex")?;
        self.parse_guided_format(&inner, "")
    }

    /// Reads a format that is given as a schema, a pattern, a choice of texts or a grammar. The
    /// names of these parameters begin with `prefix`.
    fn parse_guided_format(&mut self, fields: &Fields<'_>, prefix: &str) -> Result<(), ApiError> {
        let names = ["json", "regex", "choice", "grammar"].map(|name| format!("{prefix}{name}"));
        let [of_schema, of_pattern, of_choice, of_grammar] = &names;
        let schema = match fields.kind(of_schema) {
            // Some clients send it as a text.
            Some(Kind::Text) => fields.string(of_schema)?,
            Some(_) | None => fields.raw(of_schema).map(|schema| schema.get().to_owned()),
        };
        if let Some(schema) = schema {
            let schema: Result<&RawValue, _> = serde_json::from_str(&schema);
            let schema = schema.map_err(|_| fields.wrong(of_schema, "be a JSON schema"))?;
            let path = fields.path(of_schema);
            self.set_format_once(&path, json(&path, schema)?)?;
        }
        let pattern = fields.string(of_pattern)?;
        let pattern = pattern.map(|text| format!("start: /{}/", escape_slashes(&text)));
        let must = "be an array of one or more strings";
        let choice: Option<Vec<String>> = fields.typed(of_choice, must)?;
        if choice.as_ref().is_some_and(Vec::is_empty) {
            return Err(fields.wrong(of_choice, must));
        }
        let choice = choice.map(|texts| {
            let texts: Vec<String> = texts.iter().map(quoted).collect();
            format!("start: {}", texts.join(" | "))
        });
        let given = fields.string(of_grammar)?;
        for (name, given) in [
            (of_pattern, pattern),
            (of_choice, choice),
            (of_grammar, given),
        ] {
            if let Some(given) = given {
                let path = fields.path(name);
                self.set_format_once(&path, grammar(&path, &given)?)?;
            }
        }
        Ok(())
    }

    /// Sets the format that a parameter asks for, unless an earlier one did.
    fn set_format_once(&mut self, name: &str, form: Constraint) -> Result<(), ApiError> {
        if self.options.form != Constraint::Free {
            let message = format!(
                "`{name}` and another parameter both set the answer's format: leave one out"
            );
            return Err(ApiError::value(name, &message));
        }
        self.options.form = form;
        Ok(())
    }

    /// Reads the format of the answer where one object describes it.
    pub(super) fn parse_format_object(
        &mut self,
        inside: &Fields<'_>,
        name: &str,
    ) -> Result<(), ApiError> {
        if let Some(named) = inside.object(name, "schema type")?
            && let Some(form) = format(&named, "")?
        {
            self.options.form = form;
        }
        Ok(())
    }

    /// Reads whether the client wants the tokens' probabilities.
    pub(super) fn parse_logprobs(&mut self, fields: &Fields<'_>) -> Result<(), ApiError> {
        let most = if matches!(self.shape, Shape::OllamaChat | Shape::OllamaText) {
            let wants = fields.lenient("logprobs", Fields::flag) == Some(true);
            let top = wants.then(|| fields.whole("top_logprobs", 0, SCORES_MAX));
            top.transpose()?.map(|top| top.unwrap_or(0))
        } else if self.shape == Shape::Responses {
            let top = fields.lenient("top_logprobs", |it, name| it.whole(name, 0, SCORES_MAX));
            let included = |it: &Fields<'_>, name: &str| it.typed::<List<String, 64>>(name, "");
            let mut wants = top.is_some_and(|top| top > 0);
            for name in fields.lenient("include", included).into_iter().flatten() {
                match name == "message.output_text.logprobs" {
                    true => wants = true,
                    false => fields.ignore("include"),
                }
            }
            wants.then(|| top.unwrap_or(0))
        } else if self.shape == Shape::Chat {
            let top = fields.whole("top_logprobs", 0, SCORES_MAX)?;
            let wants = fields.flag("logprobs")? == Some(true);
            if top.is_some_and(|top| top > 0) && !wants {
                let message = "`top_logprobs` is only for `logprobs: true`";
                return Err(ApiError::value("top_logprobs", message));
            }
            wants.then(|| top.unwrap_or(0))
        } else if fields.kind("logprobs") == Some(Kind::Flag) {
            // This route takes a number, but clients send what the route for chats takes.
            (fields.flag("logprobs")? == Some(true)).then_some(0)
        } else {
            fields.whole("logprobs", 0, SCORES_MAX)?
        };
        let Some(most) = most else {
            return Ok(());
        };
        self.options.output = Output::Scores(u8::try_from(most).unwrap_or(u8::MAX));
        Ok(())
    }
}

/// The format that an object of OpenAI's API describes; nothing for plain text. `of` names the
/// inner object that has the schema, where there is one.
fn format(named: &Fields<'_>, of: &str) -> Result<Option<Constraint>, ApiError> {
    match named.string("type")?.as_deref() {
        Some("text") => Ok(None),
        Some("json_object") => match named.raw("schema") {
            Some(schema) => json(&named.path("schema"), schema).map(Some),
            None => Ok(Some(any_object())),
        },
        Some("json_schema") => {
            let inside = match named.kind(of) {
                Some(Kind::Object) => named.object(of, "schema")?,
                Some(_) | None => None,
            };
            // llama.cpp's server takes the schema without the inner object.
            let holder = inside.as_ref().unwrap_or(named);
            if let Some(schema) = holder.raw("schema") {
                return json(&holder.path("schema"), schema).map(Some);
            }
            let place = format!("{of}.schema");
            let place = place.trim_start_matches('.');
            Err(named.wrong(place, "hold the schema of the answer"))
        }
        Some(_) | None => Err(named.wrong("type", "be text, json_object or json_schema")),
    }
}

pub(super) fn any_object() -> Constraint {
    Constraint::Json(Text::from("{\"type\":\"object\"}"))
}

/// JSON that matches a schema.
pub(super) fn json(path: &str, schema: &RawValue) -> Result<Constraint, ApiError> {
    if depth(schema.get()) > DEPTH_MAX {
        let message = format!("`{path}` may be nested {DEPTH_MAX} levels deep at most");
        return Err(ApiError::value(path, &message));
    }
    within_size_limit(path, schema.get().as_bytes()).map(Constraint::Json)
}

/// Text that matches a grammar, in the syntax of llguidance or in that of llama.cpp.
fn grammar(path: &str, text: &str) -> Result<Constraint, ApiError> {
    within_size_limit(path, text.as_bytes())?;
    let lark = to_lark(text).transpose().map_err(|why| {
        let message = format!("`{path}` is not a valid grammar: {why}");
        ApiError::value(path, &message)
    })?;
    let lark = lark.as_deref().unwrap_or(text);
    within_size_limit(path, lark.as_bytes()).map(Constraint::Grammar)
}

/// Escapes a pattern for use between slashes. Many users write `\/` for a slash anyway.
fn escape_slashes(pattern: &str) -> String {
    let mut out = String::new();
    let mut escaped = false;
    for letter in pattern.chars() {
        if letter == '/' && !escaped {
            out.push('\\');
        }
        escaped = letter == '\\' && !escaped;
        out.push(letter);
    }
    out
}

fn within_size_limit(path: &str, text: &[u8]) -> Result<Text, ApiError> {
    if text.len() > FORM_BYTES_MAX {
        let message = format!("`{path}` may have {FORM_BYTES_MAX} bytes at most");
        return Err(ApiError::value(path, &message));
    }
    Ok(Text(text.to_vec().into()))
}

/// How deep a JSON text is nested.
fn depth(text: &str) -> usize {
    let (mut deepest, mut now) = (0_usize, 0_usize);
    let (mut in_text, mut escaped) = (false, false);
    for byte in text.bytes() {
        match byte {
            _ if std::mem::take(&mut escaped) => {}
            b'\\' => escaped = in_text,
            b'"' => in_text = !in_text,
            _ if in_text => {}
            b'{' | b'[' => {
                now += 1;
                deepest = deepest.max(now);
            }
            b'}' | b']' => now = now.saturating_sub(1),
            _ => {}
        }
    }
    deepest
}

/// The variables that a request sets in the model's chat template: mostly whether the model thinks
/// first, and how much.
///
/// Many clients always send an effort, and models know different ones or none. So an unknown effort
/// counts as none, as on other servers.
#[derive(Debug, Default)]
pub(super) struct Variables(Map<String, Value>);

impl Variables {
    /// Reads the parameters of OpenAI's API: `reasoning_effort`, and the variables themselves by
    /// the name that vLLM's and llama.cpp's servers use.
    pub(super) fn of_openai(fields: &Fields<'_>) -> Result<Self, ApiError> {
        let mut variables = Self::default();
        variables.set_effort(fields, "reasoning_effort");
        if let Some(Kind::Flag) = fields.kind(THINKS) {
            variables.think(fields.flag(THINKS)? == Some(true));
        }
        let given: Option<Map<String, Value>> = fields.typed(GIVEN, "be an object")?;
        let given = given.unwrap_or_default().into_iter();
        let others = given.filter(|(name, _)| OWN.split(' ').all(|own| own != name));
        variables.0.extend(others);
        Ok(variables)
    }

    /// Reads how much the model thinks from the parameter with this `name`.
    pub(super) fn set_effort(&mut self, fields: &Fields<'_>, name: &str) {
        let effort = match fields.string(name).ok().flatten().as_deref() {
            Some("none") => {
                self.think(false);
                // Some models always think.
                "low"
            }
            // Fewer templates know this effort and `xhigh`.
            Some("minimal" | "low") => "low",
            Some("medium") => "medium",
            Some("high" | "xhigh") => "high",
            Some("max") => "max",
            Some(_) | None if fields.raw(name).is_some() => return fields.ignore(name),
            Some(_) | None => return,
        };
        self.set("reasoning_effort", effort.into());
    }

    /// Reads Anthropic's `thinking.type`.
    pub(super) fn set_mode(&mut self, thinking: &Fields<'_>) {
        match thinking.lenient("type", Fields::string).as_deref() {
            Some("enabled") => self.think(true),
            Some("disabled") => self.think(false),
            // The model decides.
            Some("adaptive") | None => {}
            Some(other) => thinking.ignore_type(other),
        }
    }

    pub(super) fn think(&mut self, thinks: bool) {
        // Templates use one name or the other.
        self.set(THINKS, thinks.into());
        self.set("thinking", thinks.into());
    }

    fn set(&mut self, name: &str, value: Value) {
        self.0.insert(name.to_owned(), value);
    }
}

impl Ask {
    pub(super) fn set_template_variables(&mut self, variables: Variables) -> Result<(), ApiError> {
        if variables.0.is_empty() {
            return Ok(());
        }
        let text = Value::Object(variables.0).to_string();
        if text.len() > VARIABLES_BYTES_MAX {
            let message = format!("`{GIVEN}` may have {VARIABLES_BYTES_MAX} bytes at most");
            return Err(ApiError::value(GIVEN, &message));
        }
        self.options.variables = Text::from(text);
        Ok(())
    }
}

/// Rejects the first parameter with a value that would change the output and is not supported. Many
/// clients always send these parameters, so values that change nothing are accepted.
pub(super) fn check(shape: Shape, fields: &Fields<'_>) -> Result<(), ApiError> {
    // Only the route for chats reads any of those.
    let own = if shape == Shape::Text { TEXT } else { CHAT };
    for (name, neutral) in COMMON.iter().chain(own) {
        let is_neutral = |value: &RawValue| match *name {
            // Ollama takes it from every program, and its engine does not use it.
            "typical_p" if matches!(shape, Shape::OllamaChat | Shape::OllamaText) => {
                fields.ignore(name);
                true
            }
            "modalities" => {
                let given: Result<[&str; 1], _> = serde_json::from_str(value.get());
                given.is_ok_and(|given| given == ["text"])
            }
            _ => {
                let number = value.get().parse::<f64>();
                value.get() == *neutral || number.is_ok_and(|it| neutral.parse() == Ok(it))
            }
        };
        if fields.raw(name).is_some_and(|value| !is_neutral(value)) {
            let path = fields.path(name);
            let message = format!("`{path}` is not supported yet, except {neutral}: leave it out");
            return Err(ApiError::unsupported(&path, &message));
        }
    }
    Ok(())
}

/// Parameters of other servers of this API, which many clients know, with the values that change
/// nothing.
const COMMON: &[(&str, &str)] = &[
    ("typical_p", "1"),
    ("ignore_eos", "false"),
    ("min_tokens", "0"),
];
const CHAT: &[(&str, &str)] = &[("modalities", "[\"text\"]"), ("audio", "null")];
const TEXT: &[(&str, &str)] = &[("best_of", "1"), ("echo", "false")];

const GIVEN: &str = "chat_template_kwargs";
/// The variables that a template gets from the conversation itself. Some clients send them again.
const OWN: &str = "add_generation_prompt bos_token eos_token messages tools";
const THINKS: &str = "enable_thinking";
/// Levels of a schema: those of published tools have under ten.
const DEPTH_MAX: usize = 64;
/// Likely tokens that are reported for each position: the API's own limit.
const SCORES_MAX: i32 = 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_in_texts_are_not_nested() {
        assert_eq!(depth("{}"), 1);
        assert_eq!(depth(r#"{"a":[{"b":"[[[[\"]]{"}],"c":{}}"#), 3);
        assert_eq!(depth(&"[".repeat(1_000_000)), 1_000_000);
    }
}
