//! Tools in the format of each API: the prompt for the model, and its calls in the answer.

use super::client::Client;
use super::probes::said;
use super::{CHAT, Stage, script};
use crate::ask::Ask;
use crate::routes::COMPLETIONS;
use messages::ports::gateway::{Command, Interim, Resumption};
use messages::{Constraint, Output, Role};
use serde_json::{Value, json};

/// The script by which the worker's probe makes a call, cut into tokens.
const CALL: &str = "say I look.\n\n<tool|_call>{\"name\": \"weather\", |\"arguments\": \
                    {\"city\": \"Kyiv\"}}</tool_call>";

fn weather() -> Value {
    json!({
        "name": "weather",
        "description": "Tells the weather.",
        "parameters": { "type": "object", "properties": { "city": { "type": "string" } } },
    })
}

/// The same question in the format of each API, with the path of its route.
fn questions(text: &str) -> [(&'static str, Value); 4] {
    let messages = json!([{ "role": "user", "content": text }]);
    let function = weather();
    let mut flat = weather();
    flat["type"] = "function".into();
    let mut anthropic = weather();
    anthropic["input_schema"] = anthropic["parameters"].take();
    let tools = json!([{ "type": "function", "function": function }]);
    let chat = json!({ "model": "scripted", "messages": messages, "tools": tools });
    let response = json!({
        "model": "scripted", "input": text, "tools": [flat, { "type": "web_search" }],
    });
    let message = json!({
        "model": "scripted", "max_tokens": 100, "messages": messages, "tools": [anthropic],
    });
    let ollama = json!({
        "model": "scripted:latest", "stream": false, "messages": messages, "tools": tools,
    });
    [
        (CHAT, chat),
        ("/v1/responses", response),
        ("/v1/messages", message),
        ("/api/chat", ollama),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_comes_back_in_the_words_of_the_api() {
    let stage = Stage::new().await;
    let (input, arguments) = (json!({ "city": "Kyiv" }), "{\"city\": \"Kyiv\"}");
    let call = json!({ "function": { "name": "weather", "arguments": arguments } });
    let chat = json!({ "choices": [{
        "finish_reason": "tool_calls", "message": { "content": "I look.", "tool_calls": [call] },
    }] });
    let response = json!({ "status": "completed", "output": [
        { "content": [{ "text": "I look." }] },
        { "type": "function_call", "name": "weather", "arguments": arguments },
    ] });
    let message = json!({ "stop_reason": "tool_use", "content": [
        { "type": "text", "text": "I look." }, { "type": "tool_use", "input": input },
    ] });
    let call = json!({ "function": { "name": "weather", "arguments": input } });
    let ollama =
        json!({ "done": true, "done_reason": "stop", "message": { "tool_calls": [call] } });
    let answers = [chat, response, message, ollama];
    let table = questions(CALL).into_iter().zip(answers);
    let table: Value = table
        .map(|((path, body), part)| json!([path, body, part]))
        .collect();
    stage.answers(&table).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_streamed_call_is_the_same_as_a_whole_one() {
    let stage = Stage::new().await;
    for (path, mut body) in questions(CALL) {
        body["stream"] = true.into();
        let response = stage.post(path, &body).await;
        assert_eq!(response.status(), 200, "{path}: {}", response.body);
        let lines = response.body.lines();
        let lines = lines.filter(|line| !line.is_empty() && !line.starts_with("event: "));
        let lines = lines.map(|line| line.trim_start_matches("data: "));
        let events = lines.filter_map(|line| serde_json::from_str(line).ok());
        let events: Vec<Value> = events.collect();
        let last = events.last().expect("an event");
        let all = |place: &'static str| events.iter().filter_map(move |it| it.pointer(place));
        let text = |place| all(place).filter_map(Value::as_str).collect::<String>();
        match path {
            CHAT => {
                assert_eq!(text("/choices/0/delta/content"), "I look.");
                let calls: Vec<_> = all("/choices/0/delta/tool_calls/0").collect();
                assert_eq!(calls.len(), 1);
                assert_eq!(calls[0]["index"], 0);
                assert_eq!(calls[0]["function"]["name"], "weather");
                assert!(calls[0]["id"].as_str().expect("an id").starts_with("call_"));
                assert_eq!(text("/choices/0/finish_reason"), "tool_calls");
            }
            "/v1/responses" => {
                for (at, event) in events.iter().enumerate() {
                    assert_eq!(event["sequence_number"], at);
                }
                assert_eq!(text("/delta"), "I look.{\"city\": \"Kyiv\"}");
                assert_eq!(last["type"], "response.completed");
                let done = "response.output_item.done";
                let done = events.iter().filter(|it| it["type"] == done);
                let done: Value = done.map(|event| event["item"].clone()).collect();
                assert_eq!(last["response"]["output"], done);
            }
            "/v1/messages" => {
                assert_eq!(text("/delta/text"), "I look.");
                assert_eq!(text("/delta/partial_json"), "{\"city\": \"Kyiv\"}");
                let kinds = all("/content_block/type").collect::<Vec<_>>();
                assert_eq!(kinds, ["text", "tool_use"]);
                assert_eq!(text("/delta/stop_reason"), "tool_use");
                assert_eq!(last["type"], "message_stop");
            }
            _ => {
                let kind = response.header("content-type");
                assert_eq!(kind, Some("application/x-ndjson"));
                assert_eq!(text("/message/content"), "I look.");
                let city = "/message/tool_calls/0/function/arguments/city";
                assert_eq!(text(city), "Kyiv");
                assert_eq!(last["done"], true);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn results_come_in_the_order_of_their_calls() {
    let mut stage = Stage::new().await;
    let call = |id: &str| {
        let function = json!({ "name": "weather", "arguments": "{}" });
        json!({ "id": id, "type": "function", "function": function })
    };
    let result = |id: &str| json!({ "role": "tool", "tool_call_id": id, "content": id });
    let body = json!({ "model": "scripted", "messages": [
        { "role": "user", "content": "Hi" },
        { "role": "assistant", "tool_calls": [call("a"), call("b"), call("c")] },
        result("c"), result("a"), result("b"),
    ] });
    let job = stage.job_of(CHAT, &body).await;
    let results = &said(&job.prompt)[2].1;
    let lines: Vec<&str> = results.lines().filter(|line| line.len() == 1).collect();
    assert_eq!(lines, ["a", "b", "c"]);
}

/// The same questions after a conversation with calls and their results.
fn histories() -> [(&'static str, Value); 4] {
    let arguments = "{\"city\":\"Kyiv\"}";
    let function = json!({ "name": "weather", "arguments": arguments });
    let call = json!({ "id": "c", "type": "function", "function": function });
    let input = json!({ "city": "Kyiv" });
    let used = json!({ "type": "tool_use", "id": "c", "name": "weather", "input": input });
    let result = |text: &str| json!({ "type": "tool_result", "tool_use_id": "c", "content": text });
    let called = json!({
        "type": "function_call", "call_id": "c", "name": "weather", "arguments": arguments,
    });
    let output =
        |text: &str| json!({ "type": "function_call_output", "call_id": "c", "output": text });
    let mut all = questions("");
    let [(_, chat), (_, response), (_, message), (_, ollama)] = &mut all;
    chat["messages"] = json!([
        { "role": "system", "content": "Be brief." },
        { "role": "user", "content": "How is it?" },
        { "role": "assistant", "content": "I look.", "tool_calls": [call, call] },
        { "role": "tool", "tool_call_id": "c", "content": "sunny" },
        { "role": "tool", "tool_call_id": "d", "content": "warm" },
        { "role": "user", "content": "say x" },
    ]);
    ollama["messages"] = chat["messages"].clone();
    message["system"] = json!([{ "type": "text", "text": "Be brief." }]);
    message["messages"] = json!([
        { "role": "user", "content": "How is it?" },
        { "role": "assistant", "content": [
            { "type": "redacted_thinking", "data": "hm" },
            { "type": "text", "text": "I look." }, used, used,
        ]},
        { "role": "user", "content": [
            result("sunny"), result("warm"), { "type": "text", "text": "say x" },
        ]},
    ]);
    response["instructions"] = "Be brief.".into();
    response["input"] = json!([
        { "role": "user", "content": [{ "type": "input_text", "text": "How is it?" }] },
        { "type": "reasoning", "summary": [] },
        { "type": "message", "role": "assistant", "content": [
            { "type": "output_text", "text": "I look." },
        ]},
        called, called, output("sunny"), output("warm"),
        { "role": "user", "content": "say x" },
    ]);
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_api_tells_the_model_the_same_tools_calls_and_results() {
    let mut stage = Stage::new().await;
    let call =
        "<tool_call>\n{\"name\": \"weather\", \"arguments\": {\"city\":\"Kyiv\"}}\n</tool_call>";
    let results =
        "<tool_response>\nsunny\n</tool_response>\n<tool_response>\nwarm\n</tool_response>";
    let tool = json!({ "type": "function", "function": weather() });
    let expected = [
        (Role::User, "How is it?".to_owned()),
        (Role::Assistant, format!("I look.\n{call}\n{call}")),
        (Role::User, results.to_owned()),
        (Role::User, "say x".to_owned()),
    ];
    let mut systems = Vec::new();
    for (path, body) in histories() {
        let mut said = said(&stage.job_of(path, &body).await.prompt);
        systems.push(said.remove(0));
        assert_eq!(said, expected, "{path}");
    }
    systems.dedup();
    let [(Role::System, system)] = &systems[..] else {
        panic!("{systems:?}")
    };
    let mut lines = system.lines().map(serde_json::from_str::<Value>);
    let has_tool = lines.any(|line| line.is_ok_and(|line| line == tool));
    assert!(has_tool && system.starts_with("Be brief.\n"), "{system}");
    assert!(system.contains("answer without a call"), "{system}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_models_calls_are_held_to_the_choice_of_tools_and_its_prompt_stays() {
    let mut stage = Stage::new().await;
    let tool = |name| json!({ "type": "function", "function": { "name": name } });
    let some = json!({ "mode": "required", "tools": [tool("look")] });
    let some = json!({ "type": "allowed_tools", "allowed_tools": some });
    let mut body = script("say x");
    body["tools"] = json!([tool("look"), tool("act")]);
    let mut prompts = Vec::new();
    for (choice, must, names) in [
        (json!("auto"), false, json!(["look", "act"])),
        (json!("required"), true, json!(["look", "act"])),
        (tool("act"), true, json!(["act"])),
        (some, true, json!(["look"])),
        (json!("none"), false, json!([])),
    ] {
        body["tool_choice"] = choice;
        let job = stage.job_of(CHAT, &body).await;
        prompts.push(said(&job.prompt));
        let Constraint::Calls {
            tools,
            required,
            several,
        } = job.options.form
        else {
            panic!("no calls");
        };
        assert_eq!((required, several), (must, !must));
        let tools: Vec<Value> = serde_json::from_slice(&tools.0).expect("a list");
        let named: Value = tools.iter().map(|tool| tool["name"].clone()).collect();
        assert_eq!(named, names);
        for tool in tools {
            // It names no arguments, so it has none.
            assert_eq!(tool["parameters"]["properties"], json!({}));
        }
    }
    // A model goes on from the same prompt, whatever it may call next.
    prompts.dedup();
    let [prompt] = &prompts[..] else {
        panic!("{prompts:?}")
    };
    let (role, system) = &prompt[0];
    assert!(
        *role == Role::System && system.ends_with("without a call."),
        "{system}"
    );
    body["tool_choice"] = tool("other");
    let refused = stage.chat(&body).await;
    refused.is("400 invalid_value at tool_choice");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn errors_have_the_form_of_the_api() {
    let stage = Stage::new().await;
    let mut unknown = script("say x");
    unknown["model"] = "unknown".into();
    let anthropic = stage.post("/v1/messages", &unknown).await;
    let error = anthropic.json();
    assert_eq!(anthropic.status(), 404);
    assert_eq!(error["type"], "error");
    assert_eq!(error["error"]["type"], "not_found_error");
    let ollama = stage.post("/api/chat", &unknown).await;
    assert!(ollama.json()["error"].is_string(), "{}", ollama.body);
    let no_model = r#"{"name":"none"}"#;
    let unknown = Client::once(stage.at.api, "POST", "/api/show", "", no_model).await;
    assert_eq!(unknown.status(), 404);
    assert!(unknown.json()["error"].is_string());
    let unpulled = stage.post("/api/pull", &json!({ "model": "none" })).await;
    assert_eq!(unpulled.status(), 404);
    assert!(stage.get("/api/nothing").await.json()["error"].is_string());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_clients_ask_besides_answers_is_told() {
    let mut stage = Stage::new().await;
    let (question, builtin) = (script("say x"), json!({ "model": "builtin" }));
    let loaded = json!({ "done": true, "done_reason": "load" });
    let about = json!({ "unknown.context_length": 4096, "general.basename": "builtin" });
    let about = json!({ "capabilities": ["completion", "tools", "vision"], "model_info": about });
    let table = json!([
        ["/v1/messages/count_tokens", question, { "input_tokens": 5 }],
        // Ollama's clients send this request to load a model.
        ["/api/chat", builtin, loaded],
        ["/api/generate", builtin, loaded],
        ["/api/show", { "model": "Builtin:latest" }, about],
        ["/api/pull", builtin, { "status": "success" }],
    ]);
    stage.answers(&table).await;
    // Only such a job may have a prompt that is longer than the context.
    assert_eq!(stage.next_job().await.options.output, Output::Tokens);
    let tags = stage.get("/api/tags").await.json();
    assert_eq!(tags["models"][0]["model"], "builtin");
    for field in ["format", "family", "parameter_size", "quantization_level"] {
        let value = &tags["models"][0]["details"][field];
        assert!(value.is_string(), "programs for Ollama want `{field}`");
    }
    let running = stage.get("/api/ps").await.json();
    assert!(super::has(&running, &tags), "{running}");
    assert_eq!(running["models"][0]["context_length"], 4096);
    let version = stage.get("//api/version").await.json();
    assert_eq!(
        version,
        json!({ "version": "0.12.0", "mesh_node": "1.2.3" })
    );
}

/// Puts values of any type in every place of a valid request: each is accepted or rejected.
#[test]
fn values_of_any_type_in_any_place_are_taken_or_refused() {
    let odd = json!([
        null, -1, 1e300, "", "x", [], [[1]], {}, { "type": "text" }, [{ "type": "function" }], true,
    ]);
    let mut count = 0;
    for (path, body) in questions("say x").into_iter().chain(histories()) {
        let route = COMPLETIONS.iter().find(|(known, ..)| *known == path);
        let (_, shape, _) = route.expect("a route");
        for place in places(&body) {
            for value in odd.as_array().expect("values") {
                let mut body = body.clone();
                *body.pointer_mut(&place).expect("a place") = value.clone();
                if let Err(error) = Ask::parse(*shape, body.to_string().as_bytes()) {
                    assert!([400, 404].contains(&error.status), "{body}: {error:?}");
                }
                count += 1;
            }
        }
    }
    assert!(count > 1_000, "{count}");
}

/// The pointers to all values in one.
fn places(value: &Value) -> Vec<String> {
    let inner: Vec<(String, &Value)> = match value {
        Value::Object(fields) => {
            let fields = fields.iter();
            fields.map(|(name, value)| (name.clone(), value)).collect()
        }
        Value::Array(values) => {
            let values = values.iter().enumerate();
            values.map(|(at, value)| (at.to_string(), value)).collect()
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Vec::new(),
    };
    let mut all = Vec::new();
    for (name, value) in inner {
        all.push(format!("/{name}"));
        all.extend(places(value).iter().map(|place| format!("/{name}{place}")));
    }
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_call_arrives_while_it_is_written_and_is_done_only_if_it_is_whole() {
    let mut stage = Stage::new().await;
    let open = format!("{{\"city\": \"{}\"", "x".repeat(200));
    let begun = format!("{{\"name\": \"weather\", \"arguments\": {open}");
    let apis = [
        (
            "/choices/0/delta/tool_calls/0/function/arguments",
            "reason\":\"tool_calls",
        ),
        ("/delta", "response.output_item.done"),
        ("/delta/partial_json", "content_block_stop"),
    ];
    for ((path, mut body), (place, done)) in questions("silent").into_iter().zip(apis) {
        body["stream"] = true.into();
        for is_whole in [true, false] {
            let mut client = stage.ask(path, &body).await;
            let request = stage.started().await;
            stage.tell(Command::Interim(
                request,
                Interim::Preview(begun.as_str().into()),
            ));
            let (head, mut seen) = (client.head().await, String::new());
            while !seen.contains("xxx") {
                seen += &client.text().await;
            }
            let text = format!("<tool_call>{begun}{}", if is_whole { "}}" } else { "}" });
            stage.delta(request, 0, &text);
            stage.finish(request, text.len() as u64, Resumption::default());
            seen += &client.rest(head, false).await.body;
            let events = seen
                .lines()
                .filter_map(|it| it.strip_prefix("data: ")?.parse().ok());
            let pieces =
                events.filter_map(|it: Value| Some(it.pointer(place)?.as_str()?.to_owned()));
            let end = if is_whole { "}" } else { "" };
            assert_eq!(pieces.collect::<String>(), format!("{open}{end}"), "{seen}");
            assert_eq!(seen.contains(done), is_whole, "{seen}");
            assert_eq!(seen.contains("invalid tool call"), !is_whole, "{seen}");
        }
    }
}
