//! Checks a call's arguments against its tool's schema. The user approves what is shown, so an
//! argument that would be ignored makes the call invalid.

use serde_json::{Map, Value};

/// With these keywords, a schema may define more arguments than its `properties`.
const OPEN: [&str; 7] = [
    "additionalProperties",
    "patternProperties",
    "allOf",
    "anyOf",
    "oneOf",
    "if",
    "$ref",
];

/// JSON Schema allows unlisted properties by default, but MCP servers usually drop them.
pub(crate) fn check_names(schema: &Value, arguments: &Map<String, Value>) -> Result<(), String> {
    let is_open = OPEN
        .iter()
        .any(|it| schema.get(it).is_some_and(|it| it != false));
    let Some(known) = schema["properties"].as_object().filter(|_| !is_open) else {
        return Ok(());
    };
    let unknown = arguments.keys().find(|name| !known.contains_key(*name));
    unknown.map_or(Ok(()), |name| {
        let known = Vec::from_iter(known.keys().map(String::as_str)).join(", ");
        let known = if known.is_empty() { "none" } else { &known };
        Err(format!(
            "This tool has no argument {name}, so it did not run. Its arguments: {known}."
        ))
    })
}

/// For the built-in tools, whose strings are required and whose integers are optional.
pub(crate) fn check_values(schema: &Value, arguments: &Map<String, Value>) -> Result<(), String> {
    for (name, property) in schema["properties"].as_object().into_iter().flatten() {
        let value = arguments.get(name).unwrap_or(&Value::Null);
        let (fits, kind) = match property["type"] == "string" {
            true => (value.is_string(), "a string"),
            false => (value.is_null() || value.is_u64(), "a positive integer"),
        };
        if !fits {
            return Err(format!("The argument {name} must be {kind}."));
        }
    }
    Ok(())
}
