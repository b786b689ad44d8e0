//! Repairs what apps commonly write in a schema against the standard, because the validator
//! refuses it. Pure.

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::Value;

/// What the fragment of a URI cannot hold.
const NOT_IN_FRAGMENT: &AsciiSet = &(CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'['))
    .union(AsciiSet::EMPTY.add(b']').add(b'\\').add(b'^').add(b'`'))
    .union(AsciiSet::EMPTY.add(b'{').add(b'|').add(b'}'));

pub(super) fn repair(schema: &mut Value) {
    if let Value::Array(all) = schema {
        all.iter_mut().for_each(repair);
    }
    let Value::Object(keywords) = schema else {
        return;
    };
    // OpenAPI's way to allow null.
    if keywords.get("nullable") == Some(&Value::Bool(true))
        && let Some(kind) = keywords.get_mut("type")
        && kind.as_str().is_some_and(|it| it != "null")
    {
        *kind = serde_json::json!([kind, "null"]);
    }
    keywords.retain(|keyword, value| {
        match (keyword.as_str(), value) {
            ("const", _) | ("enum", Value::Array(_)) => {}
            ("required", Value::Array(names)) => {
                names.sort_by_cached_key(Value::to_string);
                names.dedup();
            }
            ("default" | "description" | "examples" | "format" | "required" | "title", _)
            | (_, Value::Null) => return false,
            ("$ref", Value::String(uri)) => {
                *uri = utf8_percent_encode(uri, NOT_IN_FRAGMENT).to_string();
            }
            ("pattern", Value::String(pattern)) => *pattern = with_literal_hyphens(pattern),
            (
                "$defs" | "definitions" | "dependencies" | "dependentRequired" | "dependentSchemas"
                | "patternProperties" | "properties",
                Value::Object(named),
            ) => named.values_mut().for_each(repair),
            (_, value) => repair(value),
        }
        true
    });
}

/// JavaScript reads the hyphen in `[\w-.]` as itself, because a class cannot begin a range.
fn with_literal_hyphens(pattern: &str) -> String {
    let escape = |part: &str| {
        let classes = [r"\d", r"\s", r"\w"].into_iter();
        classes.fold(part.to_owned(), |part, class| {
            part.replace(&format!("{class}-"), &format!(r"{class}\x2D"))
        })
    };
    Vec::from_iter(pattern.split(r"\\").map(escape)).join(r"\\")
}
