use super::*;
use llguidance::Matcher;
use llguidance::toktrie::{ApproximateTokEnv, InferenceCapabilities};

fn parser(schema: &Value, purpose: Purpose) -> Result<TokenParser, String> {
    let bytes = ApproximateTokEnv::single_byte_env();
    let mut factory = ParserFactory::new(&bytes, InferenceCapabilities::default(), &[]).unwrap();
    factory.quiet();
    compile(&factory, purpose, |rules| rules.grammar_of(schema))
}

/// Checks which inputs a schema accepts. Inputs use `'` in place of `"`.
#[track_caller]
fn check(schema: &Value, purpose: Purpose, allowed: &[&str], refused: &[&str]) {
    let start = Matcher::new(Ok(parser(schema, purpose).unwrap()));
    for text in allowed.iter().chain(refused) {
        let mut matcher = start.deep_clone();
        let is_taken = text.replace('\'', "\"").bytes().all(|byte| {
            let mask = matcher.compute_mask_or_eos().unwrap();
            assert!(!mask.is_zero(), "a dead end in {text}");
            mask.is_allowed(byte.into()) && matcher.consume_token(byte.into()).is_ok()
        });
        let is_whole = is_taken && (matcher.is_stopped() || matcher.is_accepting().unwrap());
        assert_eq!(is_whole, allowed.contains(text), "{text}");
    }
}

fn range() -> Value {
    json!({ "type": "object", "required": ["file"], "properties": {
        "file": { "type": "string" }, "end": { "type": "integer" }, "start": { "type": "integer" },
    } })
}

#[test]
fn accepts_each_property_once_in_any_order() {
    let allowed = [
        "{'file': 'a', 'start': 10, 'end': 20}",
        "{'start':1,'file':'a'}",
        "{\n  'end' : 2,\n  'file': ''\n}",
    ];
    let refused = [
        "{}",
        " {'file': 'a'}",
        "{'start': 1}",
        "{'file': 'a', 'file': 'b'}",
        "{'file': 'a', 'other': 1}",
        "{'file': 'a', 'end': 'x'}",
        "{'file': 'a', 'start': 1, 'end': 2,}",
        "{'file':     'a'}",
    ];
    check(&range(), Purpose::Arguments, &allowed, &refused);
    check(&range(), Purpose::Answer, &allowed, &refused);
}

#[test]
fn response_keeps_required_properties_in_order() {
    let schema = json!({ "properties": { "why": {}, "note": {}, "sum": {} },
                         "required": ["sum", "why"] });
    let swapped = "{'sum': 1, 'why': 2}";
    let ordered = "{'why': [1], 'sum': {'a': 2}, 'note': null}";
    check(&schema, Purpose::Answer, &[ordered], &[swapped]);
    check(&schema, Purpose::Arguments, &[ordered, swapped], &[]);
}

#[test]
fn nested_objects_accept_any_order() {
    let mut maybe = range();
    maybe["type"] = json!(["object", "null"]);
    let schema = json!({ "$defs": { "Range": range(), "N": { "type": "integer" } }, "properties": {
        "list": { "type": "array", "items": { "$ref": "#/$defs/Range" }, "maxItems": 2 },
        "some": { "type": "array", "items": range(), "minItems": 2 },
        "one": { "anyOf": [{ "type": "null" }, { "$ref": "#/$defs/Range" }] },
        "maybe": maybe,
        "child": { "$ref": "#" },
        "pair": { "type": "array", "prefixItems": [{ "$ref": "#/$defs/N" }] },
    } });
    let it = "{'start': 1, 'end': 2, 'file': 'a'}";
    let allowed = [
        format!("{{'one': {it}, 'list': [{it}, {it}], 'maybe': null}}"),
        format!("{{'child': {{'maybe': {it}, 'one': null, 'list': []}}, 'pair': [1]}}"),
        format!("{{'some': [{it}, {it}, {it}]}}"),
        "{}".to_owned(),
    ];
    let refused = [
        format!("{{'list': [{it}, {it}, {it}]}}"),
        format!("{{'some': [{it}]}}"),
        "{'one': {}}".to_owned(),
        "{'pair': ['a']}".to_owned(),
    ];
    let [allowed, refused] = [&allowed, &refused].map(|it| it.each_ref().map(String::as_str));
    check(&schema, Purpose::Arguments, &allowed, &refused);
}

#[test]
fn arguments_accept_any_order_in_complex_schemas() {
    let with = |name: &str, value: Value| {
        let mut schema = range();
        schema[name] = value;
        schema
    };
    let (path, definitions) = ("#/$defs/Range", json!({ "Range": range() }));
    let more = json!({ "properties": { "more": {} } });
    for schema in [
        with(
            "anyOf",
            json!([{ "required": ["start"] }, { "required": ["end"] }]),
        ),
        with("minProperties", json!(1)),
        with("patternProperties", json!({ "^x": {} })),
        json!({ "allOf": [{ "$ref": path }, more], "$defs": definitions }),
        json!({ "type": "object", "$ref": path, "$defs": definitions }),
        json!({ "type": "object", "oneOf": [range()] }),
    ] {
        let allowed = ["{'start': 1, 'end': 2, 'file': 'a'}"];
        check(
            &schema,
            Purpose::Arguments,
            &allowed,
            &["{'start': 1}", "{'file': 1}"],
        );
    }
}

#[test]
fn accepts_additional_properties_anywhere() {
    let mut schema = range();
    schema["additionalProperties"] = json!({ "type": "boolean" });
    let allowed = ["{'fil': true, 'start': 1, 'files': false, 'file': 'a', 'end': 2}"];
    let refused = ["{'file': 'a', 'end': true}", "{'file': 'a', 'x': 1}"];
    check(&schema, Purpose::Arguments, &allowed, &refused);
}

#[test]
fn supports_more_properties_than_parameter_bits() {
    let all = (0..640).map(|at| (format!("p{at}"), json!({ "type": "boolean" })));
    let schema = json!({ "properties": Map::from_iter(all), "required": ["p600"] });
    let allowed = ["{'p639': true, 'p600': true, 'p64': true, 'p0': false}"];
    check(&schema, Purpose::Arguments, &allowed, &["{'p1': true}"]);
}

#[test]
fn drops_only_the_unenforceable_bound() {
    for bound in [
        json!({ "type": "integer", "minimum": 0, "maximum": 1e19 }),
        json!({ "type": "number", "minimum": 0, "exclusiveMaximum": f64::MAX }),
        json!({ "type": "integer", "minimum": 0, "multipleOf": 1e-30 }),
    ] {
        let mut schema = range();
        schema["properties"]["end"] = bound;
        let refused = ["{'file': 'a', 'end': -1}", "{'file': 'a', 'start': 'x'}"];
        for purpose in [Purpose::Arguments, Purpose::Answer] {
            check(&schema, purpose, &["{'end': 5, 'file': 'a'}"], &refused);
        }
    }
}

#[test]
fn invalid_schema_fails_response_but_not_arguments() {
    for mistake in [
        json!({ "type": "string", "pattern": "(" }),
        json!({ "type": "str" }),
    ] {
        let mut schema = range();
        schema["properties"]["end"] = mistake;
        assert!(parser(&schema, Purpose::Answer).is_err());
        let allowed = ["{'end': 'x', 'file': 'a'}"];
        check(&schema, Purpose::Arguments, &allowed, &["{'file': 1}"]);
    }
}
