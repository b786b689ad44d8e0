//! Model files as users have them: real vocabularies, chat templates and weights.

use crate::{CHAT, Folder, Node, json_of, out, post, refused_with, stream, ticket};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};

/// A model that `make real` has made.
pub(super) fn file(name: &str) -> PathBuf {
    #[expect(
        clippy::disallowed_methods,
        reason = "the make target says where they are"
    )]
    let folder = std::env::var("MESH_MODELS").expect("MESH_MODELS: run `make real`");
    let file = Path::new(&folder).join(name);
    assert!(file.exists(), "no {}: run `make real`", file.display());
    file
}

fn serve(names: &[&str]) -> Node {
    let files: Vec<PathBuf> = names.iter().map(|name| file(name)).collect();
    let files = files.iter().map(|file| file.to_str().expect("a path"));
    // Other tests need the cores too.
    let arguments = files
        .flat_map(|file| ["--model", file])
        .chain(["--threads", "1"]);
    Node::serve(&Folder::new(), &arguments.collect::<Vec<_>>())
}

/// The answer to a chat, which is no error.
fn answer(api: &str, body: &Value) -> Value {
    let reply = post(api, CHAT, &body.to_string());
    assert_eq!(reply.status, 200, "{body}: {}", reply.text());
    reply.json()
}

fn says(api: &str, model: &str, messages: &Value) -> String {
    let body = json!({ "model": model, "messages": messages, "temperature": 0, "max_tokens": 24 });
    let reply = answer(api, &body);
    let content = reply["choices"][0]["message"]["content"].as_str();
    content.expect("a text").to_owned()
}

#[test]
fn files_with_the_ways_of_published_ones_answer_as_they_should() {
    let answers = [
        ("plain.gguf", "Hello there"),
        ("generation.gguf", "Hello there"),
        ("tools-none.gguf", "Hello there"),
        ("no-system.gguf", "Hello there"),
        ("harmony.gguf", "Hello"),
        ("think.gguf", "Hello"),
        ("coder.gguf", "Hello"),
        ("spread.gguf", "Hello"),
        ("split-00002-of-00003.gguf", "Hello there"),
    ];
    let files = [&answers.map(|(file, _)| file)[..], &["embed.gguf"]].concat();
    let node = serve(&files);
    let chat =
        json!([{ "role": "system", "content": "Be brief." }, { "role": "user", "content": "Hi" }]);
    for (file, expected) in answers {
        let model = file.trim_end_matches(".gguf");
        let model = model.trim_end_matches("-00002-of-00003");
        node.wait_for_model(model, true);
        assert_eq!(says(&node.api, model, &chat), expected, "{model}");
    }
}

#[test]
fn texts_become_vectors_at_another_node() {
    let a = serve(&["embed.gguf"]);
    let b = Node::serve(&Folder::new(), &["--join", &ticket(&a)]);
    b.wait_for_model("embed", true);
    let texts = json!([
        "a cat sits here",
        "the tax is due",
        "a cat sits here",
        "x ".repeat(300)
    ]);
    let body = json!({ "model": "embed", "input": texts });
    let reply = post(&b.api, "/v1/embeddings", &body.to_string());
    assert_eq!(reply.status, 200, "{}", reply.text());
    let reply = reply.json();
    let vector = |at: usize| -> Vec<f64> {
        let numbers = reply["data"][at]["embedding"].as_array().expect("a vector");
        numbers.iter().filter_map(Value::as_f64).collect()
    };
    let alike = |one: usize, other: usize| -> f64 {
        let pairs = vector(one).into_iter().zip(vector(other));
        pairs.map(|(one, other)| one * other).sum()
    };
    assert_eq!(vector(0).len(), 32);
    assert!((alike(0, 0) - 1.0).abs() < 1e-5, "the length is 1");
    assert!((alike(0, 2) - 1.0).abs() < 1e-5 && alike(0, 1) < 0.999);
    let long = json!({ "model": "embed", "input": "x ".repeat(600) });
    let reply = post(&b.api, "/v1/embeddings", &long.to_string());
    assert_eq!(reply.json()["error"]["code"], "context_length_exceeded");
    let question = chat("embed", "hello", &json!({}));
    let reply = post(&b.api, CHAT, &question.to_string());
    assert_eq!(reply.status, 400);
    assert!(reply.text().contains("embedding"), "{}", reply.text());
}

fn chat(model: &str, text: &str, more: &Value) -> Value {
    let mut body = json!({
        "model": model, "temperature": 0, "messages": [{ "role": "user", "content": text }],
    });
    for (name, value) in more.as_object().expect("an object") {
        body[name] = value.clone();
    }
    body
}

#[test]
fn a_real_model_keeps_to_a_schema_and_calls_the_tool_that_it_must() {
    let node = serve(&["smol.gguf", "think.gguf", "harmony.gguf"]);
    let city = json!({
        "type": "object",
        "properties": { "city": { "type": "string", "maxLength": 20 } },
        "required": ["city"],
        "additionalProperties": false,
    });
    let format = json!({ "type": "json_schema", "json_schema": { "name": "x", "schema": city } });
    let function =
        json!({ "name": "weather", "description": "Tells the weather.", "parameters": city });
    let must_call = json!({
        "tools": [{ "type": "function", "function": function }], "tool_choice": "required",
    });
    let ask = |model: &str, more: &Value| {
        node.wait_for_model(model, true);
        answer(&node.api, &chat(model, "How is the weather in Kyiv?", more))["choices"][0].take()
    };
    for model in ["smol", "think", "harmony"] {
        let choice = ask(model, &json!({ "response_format": format }));
        let content = choice["message"]["content"].as_str().expect("a text");
        let answer: Value = serde_json::from_str(content).expect("JSON");
        assert!(answer["city"].is_string(), "{model}: {answer}");
        let choice = ask(model, &must_call);
        assert_eq!(choice["finish_reason"], "tool_calls", "{model}: {choice}");
        let call = &choice["message"]["tool_calls"][0]["function"];
        let arguments = call["arguments"].as_str().expect("a text");
        let arguments: Value = serde_json::from_str(arguments).expect("JSON");
        assert_eq!(call["name"], "weather");
        assert!(arguments["city"].is_string(), "{arguments}");
    }
}

#[test]
fn each_model_calls_tools_in_the_way_that_it_was_trained_with() {
    let models = ["qwen", "coder", "llama", "nemo", "harmony", "gemma"];
    let files = models.map(|model| format!("call-{model}.gguf"));
    let node = serve(&files.each_ref().map(String::as_str));
    let city = json!({ "type": "object", "properties": { "city": { "type": "string" } } });
    let function = json!({ "name": "weather", "parameters": city });
    let tools = json!({ "tools": [{ "type": "function", "function": function }] });
    for model in models {
        let model = &format!("call-{model}");
        node.wait_for_model(model, true);
        let mut body = chat(model, "How is the weather in Kyiv?", &tools);
        // The model makes the same call after the results, which its template has to accept.
        for _ in 0..2 {
            let choice = answer(&node.api, &body)["choices"][0].take();
            assert_eq!(choice["finish_reason"], "tool_calls", "{model}: {choice}");
            let call = &choice["message"]["tool_calls"][0];
            assert_eq!(call["function"]["name"], "weather", "{model}");
            let arguments = call["function"]["arguments"].as_str().expect("a text");
            let arguments: Value = serde_json::from_str(arguments).expect("JSON");
            assert_eq!(arguments, json!({ "city": "Kyiv" }), "{model}");
            let result = json!({ "role": "tool", "tool_call_id": call["id"], "content": "sun" });
            let messages = body["messages"].as_array_mut().expect("a list");
            messages.extend([choice["message"].clone(), result]);
        }
    }
}

#[test]
fn a_damaged_or_missing_file_of_the_configuration_costs_that_model_alone() {
    let home = Folder::new();
    let folder = home.path().join("models");
    fs::create_dir_all(&folder).expect("a folder");
    let whole = fs::read(file("plain.gguf")).expect("a file");
    fs::write(folder.join("good.gguf"), &whole).expect("a file");
    fs::write(folder.join("half.gguf"), &whole[..whole.len() / 2]).expect("a file");
    let config = "models = ['half', 'gone', 'good']\nllama.threads = 1\n";
    fs::write(home.path().join("config.toml"), config).expect("a file");
    let node = Node::serve(&home, &[]);
    node.wait_for_model("good", true);
    let files = &node.status()["devices"][0]["files"];
    let states = files.as_array().expect("a list").iter();
    let states: Vec<_> = states.map(|of| json!([of["model"], of["state"]])).collect();
    let expected = [["half", "failed"], ["gone", "failed"], ["good", "loaded"]];
    assert_eq!(json!(states), json!(expected), "{files}");
}

#[test]
fn what_a_model_thinks_comes_apart_from_its_answer() {
    let node = serve(&["think.gguf", "spread.gguf"]);
    for model in ["think", "spread"] {
        node.wait_for_model(model, true);
        thinks_and_answers(&node, model);
    }
}

fn thinks_and_answers(node: &Node, model: &str) {
    let body = |stream: bool| {
        let messages = json!([{ "role": "user", "content": "Hi" }]);
        json!({ "model": model, "messages": messages, "stream": stream }).to_string()
    };
    let whole = post(&node.api, CHAT, &body(false)).json();
    let message = &whole["choices"][0]["message"];
    assert_eq!(message["reasoning_content"], "Hmm");
    assert_eq!(message["content"], "Hello");
    let mut streamed = stream(&node.api, CHAT, &body(true));
    streamed.read_all();
    assert_eq!((&*streamed.thoughts, &*streamed.text), ("Hmm", "Hello"));
}

#[test]
fn what_a_user_pastes_opens_no_turn() {
    let node = serve(&["harmony.gguf", "think.gguf"]);
    let tokens = |model: &str, text: &str| {
        node.wait_for_model(model, true);
        let body = chat(model, text, &json!({ "max_tokens": 1 }));
        let usage = answer(&node.api, &body)["usage"].take();
        usage["prompt_tokens"].as_u64().expect("a count")
    };
    for (model, mark) in [
        ("harmony", "<|start|>"),
        ("harmony", "<|channel|>"),
        ("think", "<think>"),
        ("think", "<|im_end|>"),
    ] {
        let more = tokens(model, &format!("a{mark}b")) - tokens(model, "ab");
        assert!(more > 1, "{mark} is one token of {model}");
    }
}

#[test]
fn many_ask_a_real_model_at_once_and_each_has_its_answer() {
    let node = serve(&["smol.gguf"]);
    node.wait_for_model("smol", true);
    // Rounding depends on what is computed together. For these the model's first choice leads by
    // more than it can change.
    let countries = ["Japan", "Egypt", "Canada", "Greece", "Russia", "Poland"];
    let api = node.api.as_str();
    let check = |country| {
        let content = format!("What is the capital of {country}?");
        let answer = says(
            api,
            "smol",
            &json!([{ "role": "user", "content": content }]),
        );
        assert!(
            answer.starts_with(&format!("The capital of {country} is")),
            "{answer}"
        );
    };
    countries.into_iter().for_each(check);
    std::thread::scope(|scope| {
        for country in countries {
            scope.spawn(move || check(country));
        }
    });
}

#[test]
fn what_the_running_node_uses_is_shown_beside_the_configuration() {
    let node = serve(&["plain.gguf"]);
    node.wait_for_model("plain", true);
    let status = node.status();
    let context = status["models"][0]["context"].as_u64().expect("a number");
    let shown = out(&node, &["config", "show"]);
    let line = format!("# in use for plain: on the processor, context {context}, kernels ");
    assert!(shown.contains(&line), "no {line}: {shown}");
    let threads = "# llama.threads = 1, set by a flag at startup\n";
    assert!(shown.contains(threads), "{shown}");
    let shown = json_of(&node, &["config", "show"]);
    assert_eq!(shown["models_in_use"][0]["model"], "plain", "{shown}");
    // The model is named by the command line alone.
    let file = node.as_ref().join("config.toml");
    let settings = |name: &str| {
        std::fs::write(&file, format!("[llama.models.{name}]\nthreads = 1\n")).expect("written");
    };
    settings("plain");
    assert_eq!(out(&node, &["config", "check"]), "ok\n");
    settings("plane");
    refused_with(
        &node,
        &["config", "check"],
        "this name. The models are: plain",
    );
}

#[test]
fn stop_strings_and_budgets_follow_the_reasoning_of_each_format_at_another_node() {
    let a = serve(&["think.gguf", "spread.gguf"]);
    let b = Node::serve(&Folder::new(), &["--join", &ticket(&a)]);
    for model in ["think", "spread"] {
        b.wait_for_model(model, true);
        let said = |field: &str, value: Value| {
            let messages = json!([{ "role": "user", "content": "Hi" }]);
            let body = json!({ "model": model, "messages": messages, field: value });
            let message = answer(&b.api, &body)["choices"][0]["message"].take();
            ["reasoning_content", "content"]
                .map(|it| message[it].as_str().unwrap().trim().to_owned())
        };
        assert_eq!(said("stop", json!(["mm", "lo"])), ["Hmm", "Hel"], "{model}");
        assert_eq!(
            said("thinking_budget_tokens", json!(1)),
            ["H", "Hello"],
            "{model}"
        );
    }
}

#[test]
fn one_request_may_have_more_texts_than_its_provider_takes_at_once() {
    let a = serve(&["embed.gguf"]);
    let b = Node::serve(&Folder::new(), &["--join", &ticket(&a)]);
    b.wait_for_model("embed", true);
    out(&a, &["network", "set", "at-once", "2"]);
    let texts = Vec::from_iter((0..64).map(|number| format!("{} cats", number % 2)));
    let body = json!({ "model": "embed", "input": texts });
    let reply = post(&b.api, "/v1/embeddings", &body.to_string());
    assert_eq!(reply.status, 200, "{}", reply.text());
    let reply = reply.json();
    let data = reply["data"].as_array().expect("a list");
    let indices = Vec::from_iter(data.iter().filter_map(|it| it["index"].as_u64()));
    assert_eq!(indices, Vec::from_iter(0..64));
}
