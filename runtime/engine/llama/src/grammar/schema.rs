//! Prepares a client's JSON schema for grammar compilation. Pure.

use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

/// Tightens a schema for small models: no unbounded whitespace, and no additional properties unless
/// explicitly allowed. As on other servers, anything that a grammar cannot express is left to the
/// model, because clients generate schemas from types and nobody reviews them.
pub(super) fn strict(mut schema: Value) -> Value {
    let mut combined = BTreeSet::new();
    combine(&mut schema, &mut combined);
    fit(&mut schema, true, &combined);
    schema
}

/// Adds the `llguidance` compile options to a schema.
pub(super) fn with_options(mut schema: Value) -> Value {
    if let Some(schema) = schema.as_object_mut() {
        let options = json!({ "whitespace_pattern": BLANKS, "lenient": true });
        schema.insert("x-guidance".to_owned(), options);
    }
    schema
}

/// Inlines each single-element `allOf`, which Pydantic wraps around references, unless sibling
/// keywords constrain the same value. Collects the references in the remaining ones.
fn combine(schema: &mut Value, references: &mut BTreeSet<String>) {
    match schema {
        Value::Object(fields) => {
            let mut keys = fields.keys();
            let is_alone = keys.all(|key| key == "allOf" || ANNOTATIONS.contains(&&**key));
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

/// Collects the references that apply to the same value as this schema.
fn refer(schema: &Value, references: &mut BTreeSet<String>) {
    references.extend(schema["$ref"].as_str().map(str::to_owned));
    let all = COMBINATORS
        .iter()
        .filter_map(|name| schema[name].as_array());
    all.flatten().for_each(|part| refer(part, references));
}

/// `is_alone` is true if no other schema adds properties to the same object. It is false for the
/// definitions in `combined`.
fn fit(schema: &mut Value, is_alone: bool, combined: &BTreeSet<String>) {
    match schema {
        Value::Object(fields) => {
            let looks_around =
                |pattern: &str| LOOKAROUNDS.iter().any(|look| pattern.contains(look));
            let pattern = fields.get("pattern").and_then(Value::as_str);
            if pattern.is_some_and(looks_around) {
                fields.remove("pattern");
            }
            let has_all = fields.contains_key("allOf");
            for (name, part) in fields.iter_mut() {
                let is_definitions = ["$defs", "definitions"].contains(&&**name);
                let is_choice = COMBINATORS.contains(&&**name);
                if let Some(parts) = part.as_array_mut().filter(|_| is_choice) {
                    // Alternatives inherit `is_alone` from their parent.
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
            // Schema generators emit a type's limits, which are too large for a grammar.
            for (bound, sign) in BOUNDS.into_iter().zip([1.0, 1.0, -1.0, -1.0]) {
                let value = fields.get(bound).and_then(Value::as_f64);
                if value.is_some_and(|it| it * sign > INTEGER_MAX as f64) {
                    fields.shift_remove(bound);
                }
            }
            if is_integer(fields.get("type")) {
                // Small models may emit digits forever.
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
        // Some generators write integers as floats.
        Value::Number(number) => {
            let float = number.as_f64().filter(|_| number.is_f64());
            if let Some(whole) = float.filter(|it| it.fract() == 0.0 && it.abs() < WHOLE_MAX) {
                *number = (whole as i64).into();
            }
        }
        Value::Null | Value::Bool(_) | Value::String(_) => {}
    }
}

/// Removes these keywords at any depth, keeping properties that have the same name.
pub(super) fn without(schema: &Value, keywords: &[&str]) -> Value {
    match schema {
        Value::Object(fields) => {
            let kept = fields.iter().filter_map(|(name, part)| match &**name {
                "const" | "enum" => Some((name.clone(), part.clone())),
                _ if keywords.contains(&&**name) && (part.is_number() || part.is_string()) => None,
                _ => Some((name.clone(), without(part, keywords))),
            });
            Value::Object(kept.collect())
        }
        Value::Array(parts) => parts.iter().map(|it| without(it, keywords)).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => schema.clone(),
    }
}

/// Flattens a composite schema into one object with all its properties. A property is required only
/// if it is required unconditionally.
pub(super) fn merged(schema: &Value, root: &Value) -> Value {
    let (mut properties, mut required) = (Map::new(), BTreeSet::new());
    let (mut open, mut seen, mut is_open) = (vec![(schema, true)], BTreeSet::new(), false);
    while let Some((part, holds)) = open.pop() {
        for (name, it) in part["properties"].as_object().into_iter().flatten() {
            let known = properties.entry(name).or_insert_with(|| it.clone());
            if known != it && !holds {
                *known = Value::Bool(true);
            }
        }
        let names = part["required"].as_array().into_iter().flatten();
        required.extend(names.filter_map(Value::as_str).filter(|_| holds));
        let others = part
            .get("patternProperties")
            .or_else(|| part.get("additionalProperties"));
        is_open |= others.is_some_and(|it| it != false);
        let path = part["$ref"].as_str().filter(|it| seen.insert(*it));
        open.extend(path.and_then(|it| Some((root.pointer(it.strip_prefix('#')?)?, holds))));
        for name in COMBINATORS {
            let parts = part[name].as_array().into_iter().flatten().rev();
            open.extend(parts.map(|it| (it, holds && name == "allOf")));
        }
    }
    if !properties.is_empty() {
        for name in &required {
            properties.entry(*name).or_insert(Value::Bool(true));
        }
    }
    json!({ "properties": properties, "required": required, "additionalProperties": is_open })
}

/// Whether a type allows integers but no other numbers.
fn is_integer(of: Option<&Value>) -> bool {
    let names = |name: &str| match of {
        Some(Value::Array(types)) => types.iter().any(|one| one == name),
        Some(one) => one == name,
        None => false,
    };
    names("integer") && !names("number")
}

/// Keywords whose subschemas apply to the same value as their parent.
const COMBINATORS: [&str; 3] = ["allOf", "anyOf", "oneOf"];
/// Keywords that do not constrain the value.
pub(super) const ANNOTATIONS: [&str; 9] = [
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
/// Larger than typical 64-bit ids, and exactly representable by any JSON parser.
const INTEGER_MAX: i64 = 9_000_000_000_000_000_000;
/// All integers below this are exact in an `f64`.
const WHOLE_MAX: f64 = 9e15;
/// Regex lookahead and lookbehind syntax.
const LOOKAROUNDS: [&str; 4] = ["(?=", "(?!", "(?<=", "(?<!"];
/// Numeric bound keywords: upper bounds first, then lower.
const BOUNDS: [&str; 4] = ["maximum", "exclusiveMaximum", "minimum", "exclusiveMinimum"];
/// Whitespace between JSON tokens: one space or tab, or a newline with indentation.
pub(super) const BLANKS: &str = r"[ \t]|\n[ \t]{0,40}";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disallows_additional_properties_by_default() {
        let open = json!({ "properties": {}, "additionalProperties": true });
        let schema = json!({ "$defs": { "a": { "properties": { "b": {} } }, "o": open } });
        let closed = strict(schema);
        assert_eq!(closed["$defs"]["a"]["additionalProperties"], false);
        assert_eq!(closed["$defs"]["o"], open);
        assert_eq!(strict(Value::Bool(true)), true);
    }

    #[test]
    fn leaves_combined_schemas_open() {
        let object = || json!({ "type": "object", "properties": { "a": {} } });
        // Pydantic's output for a class-typed field with a description.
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
        // How web API generators express inheritance.
        let child = strict(json!({
            "allOf": [{ "$ref": "#/$defs/Parent" }, { "properties": { "b": object() } }],
            "$defs": { "Parent": object(), "Other": object() },
        }));
        let [parent, other] = ["Parent", "Other"].map(|name| &child["$defs"][name]);
        assert_eq!(parent.get("additionalProperties"), None);
        assert_eq!(other["additionalProperties"], false);
        let own = &child["allOf"][1];
        // Variants: only the parent in `allOf`, and a nested `anyOf`.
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
    fn integers_are_bounded() {
        let bounds = |schema: Value| {
            let schema = strict(schema);
            [&schema["minimum"], &schema["maximum"]].map(Value::as_i64)
        };
        let most = Some(INTEGER_MAX);
        let least = most.map(|most| -most);
        assert_eq!(bounds(json!({ "type": "integer" })), [least, most]);
        let maybe = json!({ "type": ["integer", "null"], "minimum": 0 });
        assert_eq!(bounds(maybe), [Some(0), most]);
        let huge = json!({ "type": "integer", "minimum": -1e19, "maximum": u64::MAX });
        assert_eq!(bounds(huge), [least, most]);
        assert_eq!(bounds(json!({ "type": "number" })), [None, None]);
    }
}
