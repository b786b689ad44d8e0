//! Tests of parsing alone: which values are accepted, and which parameter an error names.

use crate::ask::{Ask, Shape};
use messages::{Constraint, List, Options, Output, Text, TokenId};
use serde_json::{Value, json};

fn base(shape: Shape) -> Value {
    let name = shape.prompt_param();
    let prompt = match name {
        "messages" => json!([{ "role": "user", "content": "x" }]),
        _ => json!("x"),
    };
    json!({ "model": "m", name: prompt })
}

/// Reads a body. An error names its parameter.
fn read(shape: Shape, body: &Value) -> Result<Ask, String> {
    Ask::parse(shape, body.to_string().as_bytes()).map_err(|error| {
        assert_eq!(error.status, 400);
        assert_eq!(error.kind, "invalid_request_error");
        error.param.unwrap_or_default()
    })
}

/// Reads a request with these fields too.
pub(super) fn with(shape: Shape, fields: &Value) -> Result<Ask, String> {
    let mut body = base(shape);
    for (name, value) in fields.as_object().expect("fields") {
        body[name] = value.clone();
    }
    read(shape, &body)
}

fn parse(shape: Shape, name: &str, value: &Value) -> Result<Ask, String> {
    with(shape, &json!({ name: value }))
}

/// The two cells of each row of a table.
fn rows(table: &Value) -> impl Iterator<Item = (&Value, &Value)> {
    let rows = table.as_array().expect("a table").iter();
    rows.map(|row| (&row[0], &row[1]))
}

/// A request with this value of `name`.
fn taken(shape: Shape, name: &str, value: impl Into<Value>) -> Ask {
    parse(shape, name, &value.into()).expect("taken")
}

/// Checks a table with a row for each parameter: its name, values that are accepted and change
/// nothing, as `null` does then, and values that are refused with the parameter's name.
fn check(shapes: &[Shape], table: &Value) {
    for shape in shapes {
        let plain = read(*shape, &base(*shape)).expect("a request");
        for row in table.as_array().expect("a table") {
            let name = row[0].as_str().expect("a name");
            let ignored = row[1]
                .as_array()
                .map(|values| values.iter().chain([&Value::Null]));
            for value in ignored.into_iter().flatten() {
                let ask = parse(*shape, name, value).map(|ask| Ask {
                    given: plain.given,
                    ignored: plain.ignored.clone(),
                    ..ask
                });
                assert_eq!(ask.as_ref(), Ok(&plain), "{name}: {value}");
            }
            for value in row[2].as_array().into_iter().flatten() {
                let refused = parse(*shape, name, value);
                assert_eq!(refused, Err(name.to_owned()), "{value}");
            }
        }
    }
}

const BOTH: &[Shape] = &[Shape::Chat, Shape::Text];
const CHAT: &[Shape] = &[Shape::Chat];
const TEXT: &[Shape] = &[Shape::Text];

#[test]
fn values_that_change_nothing_are_taken_and_wrong_ones_named() {
    let (biases, stops, long) = (vec![[1, 1]; 301], vec!["x"; 129], "x".repeat(200_000));
    let both = json!([
        ["n", [1, 1.0], [0, 17, "1", 1.5]],
        ["presence_penalty", [0, 0.0], [2.5, -3, "0", []]],
        ["frequency_penalty", [0, 0.0], [2.5, -3, "0", []]],
        ["logit_bias", [{}, []], [{ "50256": -101 }, { "a": 1 }, 1, "", biases]],
        ["logprobs", [false]],
        ["temperature", [], ["1", true, [], {}, -0.1, 2.000_001, 1e300]],
        ["top_p", [], ["1", true, [], {}, -0.1, 1.1]],
        ["max_tokens", [], [-2, 1.5, "5"]],
        ["max_completion_tokens", [], [-2, 1.5, "5"]],
        ["seed", [-1, u32::MAX], [1.5, "1", 1e30, []]],
        ["stop", [[], "", [""]], [stops, "x".repeat(257), 1, [1]]],
        ["stream", [], ["true", 1]],
        ["stream_options", [], [{ "include_usage": true }, 1, []]],
        ["model", null, ["", 1, ["m"], null]],
        // Parameters of other servers.
        ["top_k", [0, -1], [0.5, -2, "x"]],
        ["min_p", [], [1.1, "x"]],
        ["min_tokens", [0], [5]],
        ["repetition_penalty", [1], [0, 11]],
        ["repeat_penalty", [1], [0, 11]],
        ["typical_p", [1], [0.9]],
        ["grammar", [""], [{}, long]],
        ["ignore_eos", [false], [true]],
    ]);
    check(BOTH, &both);
    let function = json!({ "type": "function" });
    let many = vec![json!({ "role": "user", "content": "" }); 4097];
    let chat = json!([
        ["top_logprobs", [0, 0.0], [2, 21]],
        ["response_format", [{ "type": "text" }], ["text", 1]],
        ["tools", [[], [{ "type": "web_search" }]], [function, "x"]],
        ["functions", [[], [function]], [function, "x"]],
        ["tool_choice", ["none", "auto"], ["required", function, 1]],
        ["function_call", ["none", "auto"], ["required", function, 1]],
        ["parallel_tool_calls", [true, false], [1]],
        ["modalities", [["text"]], [["text", "audio"], []]],
        ["audio", [], [{ "voice": "x" }, {}]],
        ["messages", null, [[], "x", {}, null, many]],
        ["grammar", null, ["root ::= x"]],
        ["guided_choice", [], [[]]],
        [
            "chat_template_kwargs", [{ "messages": [], "add_generation_prompt": true }],
            ["x", [1], { "a": "x".repeat(5_000) }],
        ],
    ]);
    check(CHAT, &chat);
    let text = json!([
        ["logprobs", null, [21, 1.5, "x"]],
        ["best_of", [1], [2]],
        ["echo", [false], [true]],
        ["suffix", [""], [1]],
        ["prompt", null, [1, [], [1, 2], {}, null]],
    ]);
    check(TEXT, &text);
}

#[test]
fn what_is_asked_of_tokens_is_read_by_all_its_names() {
    /// What a parameter changes of the default options.
    type Change = fn(&mut Options);
    const BIASED: Change = |it| it.biases = List::truncated([(TokenId(5), -100_000_000)]);
    let table: [(&str, Value, Change); 9] = [
        ("top_k", json!(40), |it| it.top_k = 40),
        ("min_p", json!(0), |it| it.min_p_e6 = Some(0)),
        ("frequency_penalty", json!(-0.5), |it| {
            it.frequency_penalty_e6 = -500_000;
        }),
        ("presence_penalty", json!(2), |it| {
            it.presence_penalty_e6 = 2_000_000;
        }),
        ("repeat_penalty", json!(1.1), |it| {
            it.repeat_penalty_e6 = 1_100_000;
        }),
        ("repetition_penalty", json!(1.1), |it| {
            it.repeat_penalty_e6 = 1_100_000;
        }),
        ("logprobs", json!(true), |it| it.output = Output::Scores(0)),
        ("logit_bias", json!({ "5": -100 }), BIASED),
        ("logit_bias", json!([[5, -100]]), BIASED),
    ];
    for (name, value, change) in table {
        let mut wanted = Options::default();
        change(&mut wanted);
        assert_eq!(taken(Shape::Chat, name, value).options, wanted, "{name}");
    }
}

#[test]
fn a_form_is_read_by_all_its_names() {
    let schema = json!({ "type": "array" });
    let flat = json!({ "type": "json_schema", "schema": schema });
    let inner = json!({ "name": "x", "schema": schema });
    let (gbnf, lark) = ("root ::= \"x\"", "start: T0\nT0: \"x\"\n");
    // A schema, or a grammar as a text.
    let of_chat = json!([
        [{ "response_format": { "type": "json_schema", "json_schema": inner } }, schema],
        [{ "response_format": flat }, schema],
        [{ "response_format": { "type": "json_object", "schema": schema } }, schema],
        [{ "response_format": { "type": "json_object" } }, { "type": "object" }],
        [{ "guided_json": schema }, schema],
        [{ "guided_json": schema.to_string() }, schema],
        [{ "structured_outputs": { "json": schema } }, schema],
        [{ "structured_outputs": { "grammar": lark } }, lark],
        [{ "grammar": lark }, lark],
        [{ "grammar": gbnf }, lark],
        [{ "guided_grammar": gbnf }, lark],
        [{ "guided_regex": r"a\/b+" }, r"start: /a\/b+/"],
        [{ "guided_regex": "a/b+" }, r"start: /a\/b+/"],
        [{ "guided_choice": ["yes", "\"no\""] }, "start: \"yes\" | \"\\\"no\\\"\""],
    ]);
    let of_messages = json!([
        [{ "output_format": flat }, schema],
        [{ "output_config": { "format": flat } }, schema],
    ]);
    let of_responses = json!([[{ "text": { "format": flat } }, schema]]);
    let of_ollama = json!([[{ "format": schema }, schema]]);
    for (shape, table) in [
        (Shape::Chat, &of_chat),
        (Shape::Chat, &json!([[{ "json_schema": schema }, schema]])),
        (Shape::Messages, &of_messages),
        (Shape::Responses, &of_responses),
        (Shape::OllamaChat, &of_ollama),
        (Shape::OllamaText, &of_ollama),
    ] {
        for (given, wanted) in rows(table) {
            let wanted = match wanted.as_str() {
                Some(grammar) => Constraint::Grammar(Text::from(grammar)),
                None => Constraint::Json(Text::from(wanted.to_string())),
            };
            let ask = with(shape, given).expect("a form");
            assert_eq!(ask.options.form, wanted, "{given}");
        }
    }
    for (one, _) in rows(&of_chat) {
        let mut two = one.clone();
        two["json_schema"] = json!({});
        assert!(with(Shape::Chat, &two).is_err(), "{two}");
    }
    let mut both = json!({ "grammar": lark, "response_format": { "type": "text" } });
    assert!(with(Shape::Chat, &both).is_ok(), "one form");
    both["response_format"] = json!({ "type": "json_object" });
    assert_eq!(with(Shape::Chat, &both), Err("response_format".to_owned()));
    let mut deep = json!({});
    for _ in 0..70 {
        deep = json!({ "items": deep });
    }
    let large = json!({ "description": "x".repeat(200_000) });
    for (format, place) in [
        (json!({}), "type"),
        (json!({ "type": "json_schema" }), "json_schema.schema"),
        (json!({ "type": "json_object", "schema": deep }), "schema"),
        (json!({ "type": "json_object", "schema": large }), "schema"),
    ] {
        let refused = parse(Shape::Chat, "response_format", &format);
        assert_eq!(refused, Err(format!("response_format.{place}")));
    }
}

#[test]
fn what_nobody_knows_is_skipped() {
    let deep = serde_json::from_str::<Value>(&format!("{}{}", "[".repeat(100), "]".repeat(100)));
    let values = json!(["x", { "a": [1, 2] }, deep.expect("JSON")]);
    let names = "user store metadata service_tier reasoning_effort verbosity prediction \
                 prompt_cache_key safety_identifier web_search_options x_unknown";
    for name in names.split(' ') {
        check(BOTH, &json!([[name, values]]));
    }
    let deeper = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));
    let body = format!("{{\"model\":\"m\",\"prompt\":\"x\",\"y\":{deeper}}}");
    assert!(Ask::parse(Shape::Text, body.as_bytes()).is_ok());
    let body = format!("{{\"model\":\"m\",\"prompt\":{deeper}}}");
    assert!(Ask::parse(Shape::Text, body.as_bytes()).is_err());
}

#[test]
fn numbers_are_read_as_they_are_written() {
    let read = |name: &str, value: Value| taken(Shape::Text, name, value);
    assert_eq!(read("temperature", json!(2)).temperature_e6, 2_000_000);
    assert_eq!(read("temperature", json!(0)).temperature_e6, 0);
    assert_eq!(read("temperature", json!(0.7)).temperature_e6, 700_000);
    assert_eq!(read("top_p", json!(0)).top_p_e6, 1);
    assert_eq!(read("top_p", json!(1.0)).top_p_e6, 1_000_000);
    for name in ["max_tokens", "max_completion_tokens"] {
        // Clients send 0 to get the prompt's length, or to warm a model up.
        assert_eq!(read(name, json!(0)).max_tokens, Some(0));
        assert_eq!(read(name, json!(1)).max_tokens, Some(1));
        assert_eq!(read(name, json!(256.0)).max_tokens, Some(256));
        for all in [json!(1_000_000), json!(4_294_967_296_u64), json!(-1)] {
            assert_eq!(read(name, all).max_tokens, Some(131_072));
        }
    }
    // A chat has no limit unless its client sets one.
    assert_eq!(
        taken(Shape::Chat, "max_tokens", Value::Null).max_tokens,
        None
    );
    assert_eq!(read("seed", json!(i64::MIN)).seed, Some(1 << 63));
    assert_eq!(read("seed", json!(u64::MAX)).seed, Some(u64::MAX));
    assert_eq!(read("seed", json!(7.0)).seed, Some(7));
}

#[test]
fn stops_are_one_or_several_and_a_stream_has_options() {
    for (given, wanted) in [(json!(["a", "b"]), &["a", "b"][..]), (json!("a"), &["a"])] {
        let stops = taken(Shape::Chat, "stop", given).stops;
        assert!(stops.iter().map(|stop| &**stop).eq(wanted.iter().copied()));
    }
    let mut body = base(Shape::Chat);
    body["stream"] = json!(true);
    body["stream_options"] = json!({ "include_usage": "yes" });
    let refused = read(Shape::Chat, &body);
    assert_eq!(refused, Err("stream_options.include_usage".to_owned()));
}

#[test]
fn prompts_are_texts() {
    let picture = json!({ "type": "image_url", "image_url": {} });
    let sound = json!({ "type": "input_audio", "input_audio": {} });
    let wrong = json!([
        [1, ""],
        [{ "content": "x" }, ".role"],
        [{ "role": "boss", "content": "x" }, ".role"],
        [{ "role": 1, "content": "x" }, ".role"],
        [{ "role": "user" }, ".content"],
        [{ "role": "user", "content": null }, ".content"],
        [{ "role": "user", "content": 5 }, ".content"],
        [{ "role": "user", "content": ["x"] }, ".content[0]"],
        [{ "role": "user", "content": [{ "type": "text" }] }, ".content[0].text"],
        [{ "role": "user", "content": [{ "type": "text", "text": "x" }, picture] },
            ".content[1].image_url.url"],
        [{ "role": "user", "content": [sound] }, ".content[0].type"],
        [{ "role": "assistant", "content": null, "tool_calls": ["x"] }, ".tool_calls[0]"],
    ]);
    for (message, place) in rows(&wrong) {
        let refused = parse(Shape::Chat, "messages", &json!([message]));
        let place = place.as_str().expect("a place");
        assert_eq!(refused, Err(format!("messages[0]{place}")));
    }
    let lone = br#"{"model":"m","prompt":"\ud800"}"#;
    let read = Ask::parse(Shape::Text, lone).expect("half a character");
    assert_eq!(*read.prompts[0].texts()[0], "\u{fffd}".into());
}

#[test]
fn a_template_is_told_how_much_to_think() {
    let none = json!({ "enable_thinking": false, "thinking": false, "reasoning_effort": "low" });
    let [thinks, not] = [true, false].map(|it| json!({ "enable_thinking": it, "thinking": it }));
    let [low, high, max] = ["low", "high", "max"].map(|it| json!({ "reasoning_effort": it }));
    let of_chat = json!([
        [{ "reasoning_effort": "none" }, none],
        [{ "reasoning_effort": "minimal" }, low],
        [{ "reasoning_effort": "high" }, high],
        [{ "reasoning_effort": "odd" }, null],
        [{ "enable_thinking": false }, not],
        [{ "chat_template_kwargs": { "a": [1] } }, { "a": [1] }],
    ]);
    let of_messages = json!([
        [{ "thinking": { "type": "disabled" } }, not],
        [{ "thinking": { "type": "adaptive" } }, null],
        [{ "output_config": { "effort": "max" } }, max],
    ]);
    let of_ollama = json!([[{ "think": true }, thinks], [{ "think": "low" }, low]]);
    for (shape, table) in [
        (Shape::Chat, &of_chat),
        (Shape::Messages, &of_messages),
        (Shape::OllamaChat, &of_ollama),
        (Shape::OllamaText, &of_ollama),
        (
            Shape::Responses,
            &json!([[{ "reasoning": { "effort": "low" } }, low]]),
        ),
        (Shape::Text, &json!([[{ "reasoning_effort": "low" }, null]])),
    ] {
        for (given, wanted) in rows(table) {
            let told = with(shape, given).expect("taken").options.variables.0;
            let told: Value = serde_json::from_slice(&told).unwrap_or_default();
            assert_eq!(told, *wanted, "{shape:?} {given}");
        }
    }
}

#[test]
fn only_the_flex_tier_marks_background_work() {
    for (tier, is_background) in [("flex", true), (" Flex", true), ("priority", false)] {
        let ask = taken(Shape::Chat, "service_tier", json!(tier));
        assert_eq!(ask.options.scope.is_background, is_background);
        assert_eq!(ask.ignored.to_string().is_empty(), is_background);
    }
}
