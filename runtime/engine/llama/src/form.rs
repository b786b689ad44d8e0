//! Constrains an answer to a form: only tokens that a schema or a grammar allows are drawn.
//!
//! `llguidance` parses the form and limits the cost of each step. A form that costs too much is
//! refused, at the beginning or in the middle of an answer, and ends no other answer.

use super::llama::Vocabulary;
use super::prompt::Tokenizer;
use llguidance::api::{ParserLimits, TopLevelGrammar};
use llguidance::earley::SlicedBiasComputer;
use llguidance::toktrie::{ApproximateTokEnv, InferenceCapabilities, TokEnv, TokRxInfo, TokTrie};
use llguidance::{Matcher, ParserFactory};
use messages::tools::{CALL_CLOSE as CLOSE, CALL_OPEN as OPEN};
use messages::{Form, Label, Refusal, Text};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fmt::{Display, Write};
use std::sync::Arc;

/// The part that all forms share for the vocabulary of one model.
pub(super) struct Forms {
    factory: ParserFactory,
    vocabulary: Vocabulary,
}

/// The constraint of one answer.
pub(super) struct Held {
    matcher: Matcher,
    place: Place,
    vocabulary: Vocabulary,
}

/// Whether the constraint applies.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Place {
    Inside,
    /// It applies after a call's first mark: this text may be the beginning of the mark.
    Before(String),
    /// It does not apply, because the answer violates it: another provider began the answer
    /// without a form.
    Beyond,
}

/// A tool as a job names it.
#[derive(Debug, Deserialize)]
struct Tool {
    name: String,
    parameters: Value,
}

impl Forms {
    /// Reads the whole vocabulary, which takes tenths of a second.
    pub(super) fn new(tokenizer: &Tokenizer) -> Result<Self, String> {
        let vocabulary = tokenizer.vocabulary;
        let tokens = 0..vocabulary.count();
        let words: Vec<Vec<u8>> = tokens.clone().map(|token| word(tokenizer, token)).collect();
        let ends = tokens.filter(|token| vocabulary.ends(*token));
        let ends: Vec<u32> = ends.map(i32::unsigned_abs).collect();
        let Some(end) = ends.first() else {
            return Err("the model's vocabulary has no end-of-answer token".to_owned());
        };
        let info = TokRxInfo::new(vocabulary.count().unsigned_abs(), *end);
        let all = TokTrie::from(&info, &words).with_eos_tokens(&ends);
        let all: TokEnv = Arc::new(ApproximateTokEnv::new(all));
        let slices = SlicedBiasComputer::json_slices();
        let factory = ParserFactory::new(&all, InferenceCapabilities::default(), &slices);
        let mut factory = factory.map_err(|error| error.to_string())?;
        factory.quiet();
        *factory.limits_mut() = ParserLimits {
            max_lexer_states: LEXER_STATES_MAX,
            max_items_in_row: ROW_ITEMS_MAX,
            step_max_items: 4 * ROW_ITEMS_MAX,
            verbose_errors: false,
            ..ParserLimits::default()
        };
        Ok(Self {
            factory,
            vocabulary,
        })
    }

    pub(super) fn hold(&self, form: &Form) -> Result<Option<Held>, Refusal> {
        let (grammar, place) = match form {
            Form::Free => return Ok(None),
            Form::Json(schema) => (of_schema(schema), Place::Inside),
            Form::Grammar(text) => {
                let text = String::from_utf8_lossy(&text.0).into_owned();
                (Ok(TopLevelGrammar::from_lark(text)), Place::Inside)
            }
            Form::Calls {
                tools,
                required: true,
                several,
            } => (of_calls(tools, OPEN, *several), Place::Inside),
            // The constraint begins after the mark that the model writes.
            Form::Calls { tools, several, .. } => {
                (of_calls(tools, "", *several), Place::Before(String::new()))
            }
        };
        let parser = grammar.and_then(|grammar| {
            let parser = self.factory.create_parser(grammar);
            parser.map_err(|error| error.to_string())
        });
        match parser {
            Ok(parser) => {
                let matcher = Matcher::new(Ok(parser));
                let mut held = Held {
                    matcher,
                    place,
                    vocabulary: self.vocabulary,
                };
                if held.holds() {
                    // A client whose form allows no text at all is refused at once.
                    held.limit(&mut [])?;
                }
                Ok(Some(held))
            }
            // Without a constraint, the prompt still describes the format of a call.
            Err(_) if place != Place::Inside => Ok(None),
            Err(why) => Err(refused(&why)),
        }
    }
}

impl Held {
    /// Whether it constrains the next token.
    pub(super) fn holds(&self) -> bool {
        self.place == Place::Inside
    }

    /// Records text that the answer has already.
    pub(super) fn take_text(&mut self, text: &str) {
        for token in self.vocabulary.tokenize(text, false) {
            self.take(token, &[]);
        }
    }

    /// Whether a token may come next.
    pub(super) fn allows(&mut self, token: i32) -> Result<bool, Refusal> {
        let allowed = match self.vocabulary.ends(token) {
            true if self.matcher.is_stopped() => Ok(true),
            true => self.matcher.is_accepting(),
            false => {
                let known = self.matcher.validate_tokens(&[token.unsigned_abs()]);
                known.map(|count| count == 1)
            }
        };
        self.checked(allowed)
    }

    /// Excludes all tokens that may not come next.
    pub(super) fn limit(&mut self, logits: &mut [f32]) -> Result<(), Refusal> {
        let allowed = self.matcher.compute_mask_or_eos();
        let allowed = self.checked(allowed)?;
        if allowed.is_zero() {
            return Err(refused(NO_TEXT));
        }
        for (token, logit) in (0..).zip(logits) {
            if !allowed.is_allowed(token) {
                *logit = f32::NEG_INFINITY;
            }
        }
        Ok(())
    }

    /// Adds a token with this text to the answer.
    pub(super) fn take(&mut self, token: i32, text: &[u8]) {
        match &mut self.place {
            Place::Beyond => {}
            // A form that costs too much is reported when the next token is drawn.
            Place::Inside => match self.allows(token) {
                Ok(true) => drop(self.matcher.consume_token(token.unsigned_abs())),
                Ok(false) => self.place = Place::Beyond,
                Err(_) => {}
            },
            Place::Before(tail) => {
                tail.push_str(&String::from_utf8_lossy(text));
                let Some(at) = tail.find(OPEN) else {
                    let from = tail.len().saturating_sub(OPEN.len());
                    *tail = tail.split_off(tail.ceil_char_boundary(from));
                    return;
                };
                // The mark may end within a token.
                let behind = tail.split_off(at + OPEN.len());
                self.place = Place::Inside;
                self.take_text(&behind);
            }
        }
    }

    /// Refuses a step that costs too much. It would fail at any provider.
    fn checked<T, E: Display>(&self, step: Result<T, E>) -> Result<T, Refusal> {
        match step {
            Ok(_) if self.matcher.is_error() => Err(refused("it is too complex")),
            step => step.map_err(|error| refused(&error.to_string())),
        }
    }
}

/// A token's text for grammars. A token without text, or one that marks thoughts, is not part of an
/// answer.
fn word(tokenizer: &Tokenizer, token: i32) -> Vec<u8> {
    let text = tokenizer.vocabulary.piece(token, false);
    let name = String::from_utf8_lossy(&text);
    let is_mark = tokenizer.special.contains(&token) && tokenizer.marks.may_mark_thoughts(&name);
    match text.is_empty() || is_mark {
        false => text,
        true => [SPECIAL, &tokenizer.vocabulary.piece(token, true)].concat(),
    }
}

fn refused(why: &str) -> Refusal {
    let why = match why {
        why if why.contains("NoExtension") => NO_TEXT,
        // Schemas of tools are checked here alone: a model may read any, and be held to none.
        why if why.contains("recursion limit") => TOO_DEEP,
        why => why,
    };
    let mut lines = why.lines();
    let first = lines.next().unwrap_or_default();
    // The cause of a bad pattern follows the pattern itself.
    let cause = lines.find_map(|line| line.trim().strip_prefix("error:"));
    let cause = cause.filter(|_| first.ends_with(':')).unwrap_or_default();
    let why = format!("the requested answer format cannot be enforced: {first}{cause}");
    Refusal::Unsupported(Label::truncated(&why))
}

fn of_schema(schema: &Text) -> Result<TopLevelGrammar, String> {
    let schema = serde_json::from_slice(&schema.0).map_err(|error| error.to_string())?;
    Ok(TopLevelGrammar::from_json_schema(strict(schema)))
}

/// The grammar of calls in the format of the prompt, the first one after `open`.
fn of_calls(tools: &Text, open: &str, several: bool) -> Result<TopLevelGrammar, String> {
    let tools: Vec<Tool> = serde_json::from_slice(&tools.0).map_err(|error| error.to_string())?;
    let text = |text: &str| Value::from(text).to_string();
    let open = match open {
        "" => String::new(),
        open => text(open),
    };
    let more = match several {
        true => format!("(blanks? {} call)*", text(OPEN)),
        false => String::new(),
    };
    let names: Vec<String> = (0..tools.len()).map(|at| format!("tool_{at}")).collect();
    let mut grammar = format!(
        "start: {open} call {more} blanks?\nblanks: /[ \\n]{{1,2}}/\n\
         call: blanks? ({}) blanks? {}\n",
        names.join(" | "),
        text(CLOSE),
    );
    for (name, tool) in names.iter().zip(tools) {
        let begin = text(&format!(
            "{{\"name\": {}, \"arguments\": ",
            text(&tool.name)
        ));
        // Writing to a string does not fail.
        let _ = writeln!(
            grammar,
            "{name}: {begin} {name}_arguments \"}}\"\n{name}_arguments: %json {}",
            strict(tool.parameters)
        );
    }
    Ok(TopLevelGrammar::from_lark(grammar))
}

/// Adapts a schema to small models: no endless blanks, and no properties that the schema does not
/// name, unless it allows them explicitly. The model has to follow on its own what no grammar can
/// express, as with all servers: clients generate schemas from types, and nobody looks at them.
fn strict(mut schema: Value) -> Value {
    let mut combined = BTreeSet::new();
    combine(&mut schema, &mut combined);
    fit(&mut schema, true, &combined);
    if let Some(schema) = schema.as_object_mut() {
        let options = json!({ "whitespace_pattern": BLANKS, "lenient": true });
        schema.insert("x-guidance".to_owned(), options);
    }
    schema
}

/// Replaces each `allOf` with a single part, as Pydantic writes them around a reference, by that
/// part, if nothing beside it describes the same value. Collects the references in the others.
fn combine(schema: &mut Value, references: &mut BTreeSet<String>) {
    match schema {
        Value::Object(fields) => {
            let mut keys = fields.keys();
            let is_alone = keys.all(|key| key == "allOf" || NOTES.contains(&&**key));
            let parts = fields.get_mut("allOf").and_then(Value::as_array_mut);
            match parts.map(|parts| (parts.len() == 1 && is_alone, parts)) {
                Some((true, parts)) => {
                    let only = parts.pop();
                    fields.remove("allOf");
                    if let Some(Value::Object(only)) = only {
                        for (name, value) in only {
                            fields.entry(name).or_insert(value);
                        }
                    }
                }
                Some((false, parts)) => parts.iter().for_each(|part| refer(part, references)),
                None => {}
            }
            for part in fields.values_mut() {
                combine(part, references);
            }
        }
        Value::Array(parts) => parts.iter_mut().for_each(|part| combine(part, references)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Adds the references to what describes the same value as this schema.
fn refer(schema: &Value, references: &mut BTreeSet<String>) {
    references.extend(schema["$ref"].as_str().map(str::to_owned));
    let all = CHOICES.iter().filter_map(|name| schema[name].as_array());
    all.flatten().for_each(|part| refer(part, references));
}

/// `is_alone`: no other schema describes the same object, which would name further properties. The
/// definitions that are `combined` with others are not.
fn fit(schema: &mut Value, is_alone: bool, combined: &BTreeSet<String>) {
    match schema {
        Value::Object(fields) => {
            let looks_around = |pattern: &str| LOOKS.iter().any(|look| pattern.contains(look));
            let pattern = fields.get("pattern").and_then(Value::as_str);
            if pattern.is_some_and(looks_around) {
                fields.remove("pattern");
            }
            let has_all = fields.contains_key("allOf");
            for (name, part) in fields.iter_mut() {
                let is_definitions = ["$defs", "definitions"].contains(&&**name);
                let is_choice = CHOICES.contains(&&**name);
                if let Some(parts) = part.as_array_mut().filter(|_| is_choice) {
                    // The parts of a choice are alone if it is.
                    let are_alone = is_alone && name != "allOf" && !has_all;
                    parts
                        .iter_mut()
                        .for_each(|part| fit(part, are_alone, combined));
                } else if let Some(all) = part.as_object_mut().filter(|_| is_definitions) {
                    for (inner, part) in all {
                        let reference = format!("#/{name}/{inner}");
                        fit(part, !combined.contains(&reference), combined);
                    }
                } else {
                    fit(part, true, combined);
                }
            }
            if is_integer(fields.get("type")) {
                // Small models may write digits without end.
                for (bound, value) in [("minimum", -INTEGER_MAX), ("maximum", INTEGER_MAX)] {
                    fields.entry(bound).or_insert_with(|| value.into());
                }
            }
            let is_alone = is_alone && !has_all;
            if is_alone && fields.get("properties").is_some_and(Value::is_object) {
                let others = fields.entry("additionalProperties");
                others.or_insert(Value::Bool(false));
            }
        }
        Value::Array(parts) => parts.iter_mut().for_each(|part| fit(part, true, combined)),
        // Some programs write whole numbers as floats.
        Value::Number(number) => {
            let float = number.as_f64().filter(|_| number.is_f64());
            if let Some(whole) = float.filter(|it| it.fract() == 0.0 && it.abs() < WHOLE_MAX) {
                *number = (whole as i64).into();
            }
        }
        Value::Null | Value::Bool(_) | Value::String(_) => {}
    }
}

/// Whether a type allows whole numbers, and no others.
fn is_integer(of: Option<&Value>) -> bool {
    let names = |name: &str| match of {
        Some(Value::Array(types)) => types.iter().any(|one| one == name),
        Some(one) => one == name,
        None => false,
    };
    names("integer") && !names("number")
}

/// Parts of a schema that describe the same value as the schema does.
const CHOICES: [&str; 3] = ["allOf", "anyOf", "oneOf"];
/// Keys of a schema that say nothing of its value.
const NOTES: [&str; 9] = [
    "title",
    "description",
    "default",
    "examples",
    "deprecated",
    "readOnly",
    "writeOnly",
    "$defs",
    "definitions",
];
/// Ids of 64 bits are smaller; all programs that parse it represent it exactly.
const INTEGER_MAX: i64 = 9_000_000_000_000_000_000;
/// All whole numbers below this are exact.
const WHOLE_MAX: f64 = 9e15;
/// The look-ahead and look-behind syntax of patterns.
const LOOKS: [&str; 4] = ["(?=", "(?!", "(?<=", "(?<!"];
/// The prefix of a token's name if the token is not text.
const SPECIAL: &[u8] = &[0xFF];
/// The space between two parts of a JSON text: a blank, or a new line with its indentation.
const BLANKS: &str = r"[ \t]|\n[ \t]{0,40}";
/// Each state takes a kilobyte or two. Published schemas need some thousands.
const LEXER_STATES_MAX: usize = 50_000;
/// Four for each property that may come next: a schema of 128 KiB has some thousands.
const ROW_ITEMS_MAX: usize = 32_000;
const TOO_DEEP: &str = "a schema can be nested at most 60 objects deep";
const NO_TEXT: &str = "no text can match it. A rule may refer only to itself";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_has_the_properties_that_its_schema_names() {
        let open = json!({ "properties": {}, "additionalProperties": true });
        let schema = json!({ "$defs": { "a": { "properties": { "b": {} } }, "o": open } });
        let closed = strict(schema);
        assert_eq!(closed["$defs"]["a"]["additionalProperties"], false);
        assert_eq!(closed["$defs"]["o"], open);
        assert_eq!(strict(Value::Bool(true)), true);
    }

    #[test]
    fn schemas_that_are_combined_name_their_properties_together() {
        let object = || json!({ "type": "object", "properties": { "a": {} } });
        // As Pydantic writes a field of a class that has a description.
        let person = strict(json!({
            "properties": {
                "home": { "allOf": [{ "$ref": "#/definitions/Home" }], "description": "Where" },
            },
            "definitions": { "Home": object() },
        }));
        let home = json!({ "$ref": "#/definitions/Home", "description": "Where" });
        assert_eq!(person["properties"]["home"], home);
        assert_eq!(person["additionalProperties"], false);
        assert_eq!(person["definitions"]["Home"]["additionalProperties"], false);
        // As generators for web APIs write a class with a parent.
        let child = strict(json!({
            "allOf": [{ "$ref": "#/$defs/Parent" }, { "properties": { "b": object() } }],
            "$defs": { "Parent": object(), "Other": object() },
        }));
        let [parent, other] = ["Parent", "Other"].map(|name| &child["$defs"][name]);
        assert_eq!(parent.get("additionalProperties"), None);
        assert_eq!(other["additionalProperties"], false);
        let own = &child["allOf"][1];
        // The same with the parent alone in it, and with a choice.
        let beside = strict(json!({
            "allOf": [{ "$ref": "#/$defs/Parent" }], "properties": { "b": {} },
            "$defs": { "Parent": object() },
        }));
        let choice = json!({ "anyOf": [object(), { "$ref": "#/$defs/Other" }] });
        let chosen = strict(json!({
            "allOf": [object(), choice], "$defs": { "Other": object() },
        }));
        for part in [
            &beside,
            &beside["$defs"]["Parent"],
            &chosen["allOf"][1]["anyOf"][0],
            &chosen["$defs"]["Other"],
        ] {
            assert_eq!(part.get("additionalProperties"), None, "{part}");
        }
        assert_eq!(own.get("additionalProperties"), None);
        assert_eq!(own["properties"]["b"]["additionalProperties"], false);
    }

    #[test]
    fn whole_numbers_have_an_end() {
        let bounds = |schema: Value| {
            let schema = strict(schema);
            [&schema["minimum"], &schema["maximum"]].map(Value::as_i64)
        };
        let most = Some(INTEGER_MAX);
        let least = most.map(|most| -most);
        assert_eq!(bounds(json!({ "type": "integer" })), [least, most]);
        let maybe = json!({ "type": ["integer", "null"], "minimum": 0 });
        assert_eq!(bounds(maybe), [Some(0), most]);
        assert_eq!(bounds(json!({ "type": "number" })), [None, None]);
    }

    #[test]
    fn a_refusal_names_the_cause() {
        for (why, cause) in [
            ("stop reason NoExtensionBias", NO_TEXT),
            (
                "invalid pattern:\n  (\nerror: unclosed group",
                "invalid pattern: unclosed group",
            ),
            ("too many rules", "too many rules"),
        ] {
            let expected = format!("the requested answer format cannot be enforced: {cause}");
            let expected = Refusal::Unsupported(Label::truncated(&expected));
            assert_eq!(refused(why), expected);
        }
    }
}
