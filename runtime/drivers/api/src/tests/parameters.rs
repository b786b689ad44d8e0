//! What a client sends is what the model gets, or is named as ignored.

use super::asks::with;
use super::probes::said;
use super::{CHAT, Stage, has, script};
use crate::ask::{Ask, Shape};
use messages::Role;
use messages::preset::Parameter;
use serde_json::{Value, json};

const CHATS: [Shape; 4] = [
    Shape::Chat,
    Shape::Responses,
    Shape::Messages,
    Shape::OllamaChat,
];

fn read(shape: Shape, fields: &Value) -> Ask {
    with(shape, fields).expect("a request")
}

fn texts(ask: &Ask) -> Vec<String> {
    said(&ask.prompts[0]).into_iter().map(|it| it.1).collect()
}

/// A script by which the probe calls a tool.
fn calls(name: &str, arguments: &Value) -> String {
    format!("say <tool_call>{{\"name\": \"{name}\", |\"arguments\": {arguments}}}</tool_call>")
}

/// The whole answer, and the events of the same answer as a stream.
async fn both(stage: &Stage, path: &str, mut body: Value) -> (Value, Vec<Value>) {
    body["stream"] = false.into();
    let whole = stage.told(path, &body).await;
    body["stream"] = true.into();
    body["model"] = "scripted".into();
    let stream = stage.post(path, &body).await.body;
    let lines = stream.lines().map(|it| it.trim_start_matches("data: "));
    (whole, lines.flat_map(serde_json::from_str).collect())
}

#[test]
fn samplers_and_budgets_are_read_on_every_route() {
    let sampling = json!({
        "dry_multiplier": 0.8, "dry_penalty_last_n": -1, "dry_sequence_breakers": "[\"a\"]",
        "xtc_probability": 0.5, "repeat_last_n": 256,
    });
    for shape in CHATS.into_iter().chain([Shape::Text, Shape::OllamaText]) {
        let is_ollama = matches!(shape, Shape::OllamaChat | Shape::OllamaText);
        let fields = if is_ollama {
            json!({ "options": sampling })
        } else {
            sampling.clone()
        };
        let ask = read(shape, &fields);
        let (controls, ignored) = (ask.options.controls, ask.ignored.to_string());
        let dry = controls.dry.expect("DRY");
        assert_eq!(
            (dry.multiplier_e6, dry.last_n, &*dry.breakers[0]),
            (800_000, u32::MAX, "a")
        );
        assert_eq!(
            (controls.xtc.probability_e6, controls.repeat_last_n),
            (500_000, Some(256))
        );
        assert!(
            ask.given.contains(Parameter::RepeatLastN) && ignored.is_empty(),
            "{ignored}"
        );
    }
    for (shape, fields) in [
        (
            Shape::Messages,
            json!({ "thinking": { "type": "enabled", "budget_tokens": 9 } }),
        ),
        (
            Shape::Chat,
            json!({ "thinking": { "type": "enabled", "budget_tokens": 9 } }),
        ),
        (
            Shape::Chat,
            json!({ "thinking_budget_tokens": 9, "reasoning_budget": -1 }),
        ),
        (Shape::Chat, json!({ "thinking_token_budget": 9 })),
        (Shape::Chat, json!({ "reasoning": { "max_tokens": 9 } })),
        (
            Shape::Responses,
            json!({ "reasoning": { "max_tokens": 9 } }),
        ),
        (Shape::OllamaChat, json!({ "think": 9 })),
        (
            Shape::OllamaText,
            json!({ "options": { "reasoning_budget": 9 } }),
        ),
    ] {
        let budget = read(shape, &fields).options.controls.reasoning_budget;
        assert_eq!(budget, Some(9), "{fields}");
    }
    let mut stops = Vec::from_iter((0..127).map(|it| format!("stop {it}")));
    stops.push("<|im_start|>".to_owned());
    let options = json!({ "options": { "stop": stops, "seed": -1 } });
    let ask = read(Shape::OllamaChat, &options);
    assert_eq!((ask.stops.len(), ask.seed), (128, None));
    assert_eq!(&*ask.options.controls.stop_tokens[0], "<|im_start|>");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_has_no_effect_is_named_in_a_header() {
    let stage = Stage::new().await;
    let mut body = script("say x");
    assert_eq!(stage.chat(&body).await.header("x-mesh-ignored"), None);
    body["messages"][0]["name"] = "Ann".into();
    body["tools"] = json!([{ "type": "web_search", "size": 1 }]);
    (body["mirostat"], body["dry_base"], body["a\r\nb"]) = (2.into(), "x".into(), 1.into());
    body["user"] = Value::Null;
    for stream in [false, true] {
        body["stream"] = stream.into();
        let expected = "a??b, dry_base, mirostat, messages[].name, tools[].web_search";
        assert_eq!(
            stage.chat(&body).await.header("x-mesh-ignored"),
            Some(expected)
        );
    }
    let many = (0..1_000).map(|it| (format!("{it:0100}"), json!(1)));
    let names = read(Shape::Chat, &Value::Object(many.collect()))
        .ignored
        .to_string();
    assert!(names.len() < 3_000, "{names}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tools_in_a_namespace_are_seen_and_their_calls_name_it() {
    let stage = Stage::new().await;
    let namespace = |name, tools| json!({ "type": "namespace", "name": name, "tools": tools });
    let function = |name| json!({ "type": "function", "name": name });
    let patch = json!({ "type": "custom", "name": "patch" });
    let tools = json!([
        namespace("mcp__lamp", json!([function("switch"), function("dim")])),
        namespace("mcp__fan", json!([function("switch"), patch])),
    ]);
    let (input, long) = (json!({ "input": "a\nb" }), "x".repeat(300));
    for (name, arguments, item) in [
        (
            "mcp__lamp__switch",
            json!({}),
            json!({ "name": "switch", "namespace": "mcp__lamp" }),
        ),
        (
            "mcp__fan__switch",
            json!({ "a": long }),
            json!({ "namespace": "mcp__fan" }),
        ),
        (
            "dim",
            json!({}),
            json!({ "name": "dim", "namespace": "mcp__lamp" }),
        ),
        (
            "mcp__fan__patch",
            input,
            json!({ "type": "custom_tool_call", "input": "a\nb" }),
        ),
    ] {
        let body = json!({ "input": calls(name, &arguments), "tools": tools });
        let (whole, events) = both(&stage, "/v1/responses", body).await;
        let done = &events[events.len() - 2]["item"];
        assert!(
            has(&whole["output"][0], &item) && has(done, &item),
            "{whole} {done}"
        );
        // The model reads its call as it knows the tool.
        let ask = read(
            Shape::Responses,
            &json!({ "input": [done], "tools": tools }),
        );
        let [system, call] = &texts(&ask)[..] else {
            panic!("{ask:?}")
        };
        let name = format!("{}__{}", done["namespace"], done["name"]).replace('"', "");
        assert!(system.contains(&name) && call.contains(&name), "{call}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_sends_functions_gets_a_function_call() {
    let stage = Stage::new().await;
    let mut body = script(&calls("now", &json!({})));
    (body["functions"], body["function_call"]) =
        (json!([{ "name": "now" }]), json!({ "name": "now" }));
    let (whole, events) = both(&stage, CHAT, body).await;
    let (call, choice) = (
        json!({ "name": "now", "arguments": "{}" }),
        &whole["choices"][0],
    );
    assert_eq!(choice["message"]["function_call"], call);
    assert_eq!(
        events[1]["choices"][0]["delta"],
        json!({ "function_call": call })
    );
    for choice in [choice, &events[2]["choices"][0]] {
        assert_eq!(choice["finish_reason"], "function_call");
    }
}

#[test]
fn a_schema_beside_tools_goes_to_the_provider() {
    let tools = json!([{ "type": "function", "function": { "name": "now" } }]);
    let fields = json!({ "tools": tools, "format": { "type": "array" } });
    let schema = read(Shape::OllamaChat, &fields).options.controls.schema;
    assert_eq!(schema, r#"{"type":"array"}"#.into());
}

/// A task, and so many turns in which the model reads two files.
fn tool_loop(turns: usize, bytes: usize) -> Ask {
    let call = |name| json!({ "function": { "name": name, "arguments": {} } });
    let mut messages = vec![json!({ "role": "user", "content": "The task." })];
    for turn in 0..turns {
        let result =
            |name: &str, content| json!({ "role": "tool", "tool_name": name, "content": content });
        messages.extend([
            json!({ "role": "assistant", "tool_calls": [call("read"), call("time")] }),
            result("time", format!("noon {turn}")),
            result("read", format!("first{}last", "\u{e4}".repeat(bytes / 2))),
        ]);
    }
    read(Shape::OllamaChat, &json!({ "messages": messages }))
}

#[test]
fn results_find_their_calls_by_name_and_give_way_before_the_task() {
    let results = &texts(&tool_loop(1, 0))[2];
    assert!(results.find("first") < results.find("noon"), "{results}");
    for (turns, bytes, messages) in [(10, 2_000, 21..22), (3, 90_000, 7..8), (1_000, 10, 9..99)] {
        let ask = tool_loop(turns, bytes);
        let length = u32::try_from(ask.prompts[0].len()).expect("a length");
        let ask = ask.shortened((12_000, length)).expect("a shorter one");
        let (all, length) = (texts(&ask), ask.prompts[0].len());
        assert!(
            messages.contains(&all.len()) && length <= 9_000,
            "{} {length}",
            all.len()
        );
        assert!(
            all[0] == "The task." && all[1].starts_with("<tool_call>"),
            "{all:?}"
        );
        let last = &all[all.len() - 1];
        let parts = [
            "<tool_response>\nfirst",
            "last\n</",
            &format!("noon {}", turns - 1),
        ];
        assert!(parts.iter().all(|it| last.contains(it)), "{last}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ollamas_context_continues_a_conversation() {
    let stage = Stage::new().await;
    let body = json!({ "system": "Be brief.", "prompt": "say <think>Hm</think>\u{e4}|b" });
    let (whole, lines) = both(&stage, "/api/generate", body).await;
    assert_eq!(whole["context"], lines[lines.len() - 1]["context"]);
    let next = read(Shape::OllamaText, &json!({ "context": whole["context"] }));
    let (roles, texts): (Vec<_>, Vec<_>) = said(&next.prompts[0]).into_iter().unzip();
    assert_eq!(
        roles,
        [Role::System, Role::User, Role::Assistant, Role::User]
    );
    assert_eq!(texts[2..], ["\u{e4}b", "x"]);
    let foreign = with(Shape::OllamaText, &json!({ "context": [151_644, 872] }));
    assert_eq!(foreign, Err("context".to_owned()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ollamas_routes_and_responses_report_probabilities() {
    let stage = Stage::new().await;
    let say = "say YQ==:-0.5 Yg==:-1\n|Yw==:-2\n";
    let tokens = json!([
        { "token": "a", "logprob": -0.5, "top_logprobs": [{ "token": "b" }] }, { "token": "c" },
    ]);
    let body = json!({ "prompt": say, "logprobs": true, "top_logprobs": 1 });
    let (whole, lines) = both(&stage, "/api/generate", body).await;
    assert!(
        has(&whole, &json!({ "response": "ac", "logprobs": tokens })),
        "{whole}"
    );
    assert!(
        has(
            &lines[1],
            &json!({ "response": "c", "logprobs": [tokens[1]] })
        ),
        "{lines:?}"
    );
    let body = json!({ "input": say, "include": ["message.output_text.logprobs"] });
    let (whole, events) = both(&stage, "/v1/responses", body).await;
    let expected = json!({ "output": [{ "content": [{ "text": "ac", "logprobs": tokens }] }] });
    for response in [&whole, &events[events.len() - 1]["response"]] {
        assert!(has(response, &expected), "{response}");
    }
}

#[test]
fn each_request_of_claude_code_continues_the_one_before() {
    let tool = |name, is_deferred| json!({ "name": name, "defer_loading": is_deferred });
    let text = |text: &str| json!({ "type": "text", "text": text });
    let system = |run| {
        json!([
            text(&format!("x-anthropic-billing-header: v={run};")),
            text("Work.")
        ])
    };
    let mut body = json!({
        "system": system(1), "tools": [tool("ToolSearch", false)],
        "messages": [{ "role": "user", "content": "Switch on" }],
    });
    let first = texts(&read(Shape::Messages, &body));
    let found = json!([{ "type": "tool_reference", "tool_name": "lamp" }]);
    (body["system"], body["tools"]) = (
        system(2),
        json!([tool("ToolSearch", false), tool("lamp", true)]),
    );
    body["messages"].as_array_mut().expect("messages").extend([
        json!({ "role": "assistant", "content": [
            { "type": "thinking", "thinking": "Hm." }, { "type": "tool_use", "name": "ToolSearch" },
        ] }),
        json!({ "role": "user", "content": [
            { "type": "tool_result", "content": found },
            text("<system-reminder>Be careful.</system-reminder>"),
        ] }),
        json!({ "role": "system", "content": "<total_tokens>9 left</total_tokens>" }),
    ]);
    let ask = read(Shape::Messages, &body);
    let second = texts(&ask);
    assert!(
        second.starts_with(&first) && first[0].starts_with("Work."),
        "{second:?}"
    );
    let [_, _, call, result] = &second[..] else {
        panic!("{second:?}")
    };
    let parts = ["\"name\":\"lamp\"", "Be careful.", "9 left"];
    assert!(
        call.contains("Hm.") && parts.iter().all(|it| result.contains(it)),
        "{result}"
    );
    assert!(ask.tools.contains(&("lamp".to_owned(), true)));
    assert!(!ask.options.controls.deferred_tools.is_empty());
    // Without a tool that finds it, the model would never learn of it.
    body["tools"] = json!([tool("lamp", true)]);
    assert!(texts(&read(Shape::Messages, &body))[0].contains("lamp"));
}

#[test]
fn words_of_the_user_or_the_system_after_a_result_stay_messages_of_their_own() {
    let note = "<system-reminder>a</system-reminder>";
    for (role, content, count) in [
        ("user", format!("{note}\n{note}"), 1),
        ("user", format!("{note}Stop.{note}"), 2),
        ("system", "Answer in French.".to_owned(), 2),
    ] {
        let messages = json!([{ "role": "tool" }, { "role": role, "content": content }]);
        assert_eq!(
            texts(&read(Shape::Chat, &json!({ "messages": messages }))).len(),
            count
        );
    }
}

#[test]
fn documents_errors_and_refusals_reach_the_model_and_stored_state_is_refused() {
    let source = json!({ "type": "text", "data": "The text." });
    let content = json!([
        { "type": "tool_result", "content": "No file.", "is_error": true },
        { "type": "document", "title": "Notes", "source": source },
    ]);
    let body = json!({ "messages": [{ "role": "user", "content": content }] });
    let said = texts(&read(Shape::Messages, &body));
    assert!(
        said[0].contains("Error: No file.") && said[1] == "Notes\nThe text.",
        "{said:?}"
    );
    let body = json!({ "messages": [{ "role": "assistant", "refusal": "No." }] });
    assert_eq!(texts(&read(Shape::Chat, &body)), ["No."]);
    assert!(read(Shape::Responses, &json!({ "truncation": "auto" })).truncates);
    let thread = json!({ "thread": { "type": "continue", "previous_message_id": "a" } });
    assert_eq!(with(Shape::Messages, &thread), Err("thread".to_owned()));
}
