//! Translates a JSON schema into a grammar that accepts object properties in any order.
//!
//! `llguidance` enforces schema order, so a model that skips a property cannot return to it. Here
//! each object is a parametric rule whose bits track the properties written so far. All other
//! values are leaves handled by `llguidance`.

#[cfg(test)]
mod tests;

use super::schema::{ANNOTATIONS, BLANKS, merged, strict, with_options, without};
use llguidance::api::TopLevelGrammar;
use llguidance::{ParserFactory, TokenParser};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A whole response. Required properties keep their order, because clients put reasoning before
    /// the result. An invalid schema is rejected.
    Answer,
    /// A tool's arguments. Nobody reviews these schemas, so unenforceable parts are dropped.
    Arguments,
}

/// Strategies for generating a grammar, in the order tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Strategy {
    AnyOrder,
    /// Like `AnyOrder`, but each leaf is first compiled alone and relaxed until it compiles.
    Repaired,
    /// Each schema is a single leaf.
    Ordered,
}

/// Builder for one grammar's rules.
pub(super) struct Rules<'a> {
    factory: &'a ParserFactory,
    purpose: Purpose,
    way: Strategy,
    text: String,
    count: usize,
    /// Rule name per leaf schema. Most properties share a few leaves.
    leaves: BTreeMap<String, String>,
    /// Rule name per reference in the current schema.
    references: BTreeMap<String, String>,
    trials: u32,
}

/// Returns a parser for the first strategy whose grammar compiles.
pub(super) fn compile(
    factory: &ParserFactory,
    purpose: Purpose,
    write: impl Fn(Rules<'_>) -> TopLevelGrammar,
) -> Result<TokenParser, String> {
    let attempt = |way| {
        let parser = factory.create_parser(write(Rules {
            factory,
            purpose,
            way,
            text: String::new(),
            count: 0,
            leaves: BTreeMap::new(),
            references: BTreeMap::new(),
            trials: 0,
        }));
        parser.map_err(|error| error.to_string())
    };
    let parser = attempt(Strategy::AnyOrder).or_else(|_| attempt(Strategy::Repaired));
    parser.or_else(|_| attempt(Strategy::Ordered))
}

/// Quotes text as a grammar or JSON string literal.
pub(super) fn literal(text: &str) -> String {
    Value::from(text).to_string()
}

impl Rules<'_> {
    pub(super) fn grammar_of(mut self, schema: &Value) -> TopLevelGrammar {
        match self.way {
            // These errors cite no lines of a generated grammar that the client has never seen.
            Strategy::Ordered => {
                TopLevelGrammar::from_json_schema(with_options(strict(schema.clone())))
            }
            Strategy::AnyOrder | Strategy::Repaired => {
                let start = self.of(schema);
                self.finish(&start)
            }
        }
    }

    /// Adds the rules for a schema and returns the name of its root rule.
    pub(super) fn of(&mut self, schema: &Value) -> String {
        let root = strict(schema.clone());
        self.references.clear();
        let before = self.text.len();
        let rule = (self.way != Strategy::Ordered).then(|| self.value(&root, &root, 0));
        rule.flatten().unwrap_or_else(|| {
            self.text.truncate(before);
            self.leaves.clear();
            self.leaf(root)
        })
    }

    pub(super) fn finish(self, start: &str) -> TopLevelGrammar {
        let rules = self.text;
        TopLevelGrammar::from_lark(format!(
            "start: {start}\nws: /{BLANKS}/\nKEY: /{KEY}/\n{rules}"
        ))
    }

    /// The rule for a subschema of `root`, or `None` if only `llguidance` can resolve its
    /// references.
    fn value(&mut self, schema: &Value, root: &Value, depth: u32) -> Option<String> {
        if depth > DEPTH_MAX || self.text.len() > GRAMMAR_BYTES_MAX {
            return None;
        }
        let has_only = |known: &[&str]| {
            let mut others = STRUCTURE.iter().filter(|it| !known.contains(it));
            others.all(|keyword| schema.get(keyword).is_none())
        };
        // Losing an argument is worse than allowing a combination that the tool will reject.
        let is_loose = self.purpose == Purpose::Arguments;
        let is_alone = |it: &str| has_only(&[it]) || is_loose && has_only(&[it, "type"]);
        let choice = ["anyOf", "oneOf"].into_iter().find(|it| is_alone(it));
        let choice = choice.and_then(|it| schema[it].as_array());
        let or_null = |name: &str| match &schema["type"] {
            Value::Null => Some(""),
            one if one == name => Some(""),
            two if [json!([name, "null"]), json!(["null", name])].contains(two) => {
                Some(" | \"null\"")
            }
            Value::Bool(_)
            | Value::Number(_)
            | Value::String(_)
            | Value::Array(_)
            | Value::Object(_) => None,
        };
        let body = if let Some(path) = schema["$ref"].as_str().filter(|_| is_alone("$ref")) {
            return self.reference(path, root, depth);
        } else if let Some(parts) = choice.filter(|it| it.iter().any(has_objects)) {
            let parts = parts.iter().map(|it| self.value(it, root, depth + 1));
            parts.collect::<Option<Vec<_>>>()?.join(" | ")
        } else if let Some(null) = or_null("object").filter(|_| has_only(&OBJECT))
            && let Some(properties) = properties(schema)
        {
            self.object(schema, properties, root, depth)? + null
        } else if let Some(null) = or_null("array").filter(|_| has_only(&ARRAY))
            && schema["items"].is_object()
            && has_objects(&schema["items"])
        {
            self.array(schema, root, depth)? + null
        } else if let Some(null) = or_null("object").filter(|_| is_loose)
            && let whole = merged(schema, root)
            && let Some(properties) = properties(&whole)
        {
            self.object(&whole, properties, root, depth)? + null
        } else {
            return Some(self.leaf(standalone(schema, root)?));
        };
        let name = self.name();
        self.text += &format!("{name}: {body}\n");
        Some(name)
    }

    fn reference(&mut self, path: &str, root: &Value, depth: u32) -> Option<String> {
        if let Some(name) = self.references.get(path) {
            return Some(name.clone());
        }
        let (name, target) = (self.name(), root.pointer(path.strip_prefix('#')?)?);
        self.references.insert(path.to_owned(), name.clone());
        let rule = self.value(target, root, depth + 1)?;
        self.text += &format!("{name}: {rule}\n");
        Some(name)
    }

    /// The first `required` entries of `properties` are the required ones.
    fn object(
        &mut self,
        schema: &Value,
        (properties, required): (Vec<(&String, &Value)>, usize),
        root: &Value,
        depth: u32,
    ) -> Option<String> {
        let name = self.name();
        let (mut members, mut keys) = (Vec::new(), Vec::new());
        for (bit, (key, value)) in properties.iter().enumerate() {
            let (key, value) = (literal(&literal(key)), self.value(value, root, depth + 1)?);
            let is_ordered = self.purpose == Purpose::Answer && (1..required).contains(&bit);
            let then = match bit {
                _ if is_ordered => {
                    format!(
                        "set_bit({bit}) %if and(bit_clear({bit}), bit_set({}))",
                        bit - 1
                    )
                }
                ..BITS => format!("set_bit({bit}) %if bit_clear({bit})"),
                // These properties may repeat, which is better than losing them.
                BITS.. => "_".to_owned(),
            };
            members.push(format!("{key} ws? \":\" ws? {value} {name}_more::{then}"));
            keys.push(key);
        }
        let others = schema
            .get("additionalProperties")
            .unwrap_or(&Value::Bool(true));
        if others != false {
            let (value, key) = (self.value(others, root, depth + 1)?, name.to_uppercase());
            self.text += &format!("{key}: KEY & ~({})\n", keys.join(" | "));
            members.push(format!("{key} ws? \":\" ws? {value} {name}_more::_"));
        }
        let has_room = match members.len() {
            all @ ..=BITS if others == false => format!(" %if not(is_ones([0:{all}]))"),
            _ => String::new(),
        };
        let (is_whole, empty) = match required {
            0 => (String::new(), " | \"{\" ws? \"}\""),
            _ => (format!(" %if is_ones([0:{required}])"), ""),
        };
        self.text += &format!(
            "{name}::_ : {}\n{name}_more::_ : ws? \",\" ws? {name}::_{has_room}\n\
             | ws? \"}}\"{is_whole}\n",
            members.join("\n| "),
        );
        Some(format!("\"{{\" ws? {name}::0x0{empty}"))
    }

    fn array(&mut self, schema: &Value, root: &Value, depth: u32) -> Option<String> {
        let item = self.value(&schema["items"], root, depth + 1)?;
        let bound = |name: &str| schema[name].as_u64().filter(|it| *it <= ITEMS_MAX);
        let least = bound("minItems").unwrap_or(0);
        let most = match bound("maxItems") {
            Some(0) => return Some("\"[\" ws? \"]\"".to_owned()),
            Some(most) => (most.max(least) - 1).to_string(),
            None => String::new(),
        };
        let more = match least.saturating_sub(1) {
            _ if most == "0" => String::new(),
            least => format!("(ws? \",\" ws? {item}){{{least},{most}}}"),
        };
        let optional = if least == 0 { "?" } else { "" };
        Some(format!("\"[\" ws? ({item} {more} ws?){optional} \"]\""))
    }

    fn leaf(&mut self, schema: Value) -> String {
        let key = schema.to_string();
        if let Some(name) = self.leaves.get(&key) {
            return name.clone();
        }
        let schema = match self.way {
            Strategy::AnyOrder => schema,
            Strategy::Repaired | Strategy::Ordered => self.repaired(schema),
        };
        let name = self.name();
        self.text += &format!("{name}: %json {}\n", with_options(schema));
        self.leaves.insert(key, name.clone());
        name
    }

    /// The strictest variant of a leaf that compiles: minus one keyword, minus all, or any value.
    fn repaired(&mut self, schema: Value) -> Value {
        let keywords = match self.purpose {
            Purpose::Answer => &LIMITS[..LIMITS.len() - 2],
            Purpose::Arguments => &LIMITS,
        };
        let fewer = keywords.chunks(1).chain([keywords]);
        let fewer = fewer
            .map(|it| without(&schema, it))
            .filter(|it| *it != schema);
        let found = std::iter::once(schema.clone()).chain(fewer).find(|it| {
            self.trials += 1;
            let grammar = || TopLevelGrammar::from_json_schema(with_options(it.clone()));
            self.trials <= TRIALS_MAX && self.factory.create_parser(grammar()).is_ok()
        });
        found.unwrap_or_else(|| match self.purpose {
            Purpose::Answer => schema,
            Purpose::Arguments => json!({}),
        })
    }

    fn name(&mut self) -> String {
        self.count += 1;
        format!("v{}", self.count)
    }
}

/// An object's properties, required first, and the required count. `None` if a parameter's bits
/// cannot track whether the object is complete.
fn properties(schema: &Value) -> Option<(Vec<(&String, &Value)>, usize)> {
    let all = schema["properties"].as_object()?;
    let names = schema["required"].as_array().map_or(&[][..], |it| it);
    let is_known = |name: &Value| name.as_str().is_some_and(|it| all.contains_key(it));
    if names.len() > BITS || !names.iter().all(is_known) {
        return None;
    }
    let allowed = all.iter().filter(|(_, schema)| *schema != false);
    let is_required = |(name, _): &(&String, &Value)| names.iter().any(|it| it == *name);
    let (mut properties, optional): (Vec<_>, Vec<_>) = allowed.partition(is_required);
    let required = properties.len();
    properties.extend(optional);
    (!properties.is_empty()).then_some((properties, required))
}

/// Whether a schema may contain an object with named properties.
fn has_objects(schema: &Value) -> bool {
    let mut inner = schema.as_object().into_iter().flatten();
    let mut parts = schema.as_array().into_iter().flatten();
    inner.any(|(name, it)| name == "properties" || name == "$ref" || has_objects(it))
        || parts.any(has_objects)
}

/// Extracts a subschema of `root`, or `None` if it references anything but definitions.
fn standalone(schema: &Value, root: &Value) -> Option<Value> {
    let Some(fields) = schema.as_object() else {
        return (schema == true).then(|| json!({}));
    };
    let own = fields
        .iter()
        .filter(|(name, _)| !ANNOTATIONS.contains(&&***name));
    let mut own: Map<String, Value> = own.map(|(name, it)| (name.clone(), it.clone())).collect();
    let text = Value::Object(own.clone()).to_string();
    let mut paths = text.split("\"$ref\":\"").skip(1).peekable();
    if paths.peek().is_some() {
        let all = ["$defs", "definitions"].map(|it| Some((it.to_owned(), root.get(it)?.clone())));
        own.extend(all.into_iter().flatten());
    }
    let is_definition = |it: &str| it.starts_with("#/$defs/") || it.starts_with("#/definitions/");
    paths.all(is_definition).then_some(Value::Object(own))
}

/// Keywords that define the structure of an object or array.
const STRUCTURE: [&str; 18] = [
    "type",
    "enum",
    "const",
    "$ref",
    "allOf",
    "anyOf",
    "oneOf",
    "items",
    "additionalItems",
    "prefixItems",
    "minItems",
    "maxItems",
    "properties",
    "additionalProperties",
    "patternProperties",
    "required",
    "minProperties",
    "maxProperties",
];
const OBJECT: [&str; 4] = ["type", "properties", "required", "additionalProperties"];
const ARRAY: [&str; 4] = ["type", "items", "minItems", "maxItems"];
/// Keywords that may be dropped from a leaf. Response schemas keep the last two.
const LIMITS: [&str; 11] = [
    "maximum",
    "minimum",
    "exclusiveMaximum",
    "exclusiveMinimum",
    "multipleOf",
    "maxLength",
    "minLength",
    "maxItems",
    "minItems",
    "format",
    "pattern",
];
/// Matches any quoted key.
const KEY: &str = r#""([^"\\\x00-\x1F]|\\["\\bfnrt]|\\u[0-9a-fA-F]{4})*""#;
/// Width of a rule's parameter in bits.
const BITS: usize = 64;
/// No context window can hold a longer array of objects.
const ITEMS_MAX: u64 = 10_000;
/// Stops reference chains from overflowing the stack. Deeper JSON is rejected anyway.
const DEPTH_MAX: u32 = 64;
/// Every leaf with references carries all definitions. Typical grammars are under 100 KiB.
const GRAMMAR_BYTES_MAX: usize = 2 << 20;
/// Limit on trial compilations, which block other responses. Coding agents need under 100.
const TRIALS_MAX: u32 = 256;
