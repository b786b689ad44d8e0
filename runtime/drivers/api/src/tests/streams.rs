//! The streaming contract, byte by byte, and text that is lost, repeated or overtaken on the way.

use super::client::{Client, Response};
use super::{CHAT, ME, Stage, script, streamed};
use messages::ports::gateway::{Command, Resumption};
use messages::request_proxy::{Failure, GaveUp};
use messages::{Address, NodeId, RequestId};
use serde_json::{Value, json};
use std::time::Duration;

/// A stream is these choices, each with its text and its reason to end, then the tokens where they
/// were asked for, and the end mark.
fn is_these_bytes(
    response: &Response,
    object: &str,
    choices: &[(&str, &str)],
    usage: Option<&Value>,
) {
    let (events, me) = ("text/event-stream; charset=utf-8", ME.to_string());
    for (name, value) in [
        ("content-type", events),
        ("cache-control", "no-cache"),
        ("x-mesh-served-by", &*me),
    ] {
        assert_eq!(response.header(name), Some(value));
    }
    let first = &response.chunks()[0];
    let begin = format!(
        "data: {{\"id\":{},\"object\":\"{object}\",\"created\":{},\"model\":\"scripted\",\
         \"system_fingerprint\":\"fp_abababababababab\",\"choices\":[",
        first["id"], first["created"]
    );
    let no_usage = usage.map_or("", |_| ",\"usage\":null");
    let chunk = |(text, reason): &(&str, &str)| {
        let choice = format!("{text},\"logprobs\":null,\"finish_reason\":{reason}");
        format!("{begin}{{\"index\":0,{choice}}}]{no_usage}}}\n\n")
    };
    let mut expected: String = choices.iter().map(chunk).collect();
    if let Some(usage) = usage {
        expected += &format!("{begin}],\"usage\":{usage}}}\n\n");
    }
    assert_eq!(response.body, expected + "data: [DONE]\n\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_is_these_bytes() {
    let stage = Stage::new().await;
    let chat = [
        (r#""delta":{"role":"assistant","content":""}"#, "null"),
        (r#""delta":{"content":"one"}"#, "null"),
        (r#""delta":{"content":" \"two\""}"#, "null"),
        (r#""delta":{}"#, "\"length\""),
    ];
    let texts = [
        (r#""text":"one""#, "null"),
        (r#""text":" \"two\"""#, "null"),
        (r#""text":"""#, "\"length\""),
    ];
    let usage = json!({ "prompt_tokens": 5, "completion_tokens": 2, "total_tokens": 7,
        "prompt_tokens_details": { "cached_tokens": 0 } });
    let mut body = streamed("say one| \"two\"|three");
    body["prompt"] = json!("say one| \"two\"|three");
    body["max_tokens"] = json!(2);
    for usage in [None, Some(&usage)] {
        let options = json!({ "include_usage": usage.is_some(), "include_obfuscation": false });
        body["stream_options"] = options;
        let response = stage.chat(&body).await;
        is_these_bytes(&response, "chat.completion.chunk", &chat, usage);
        let response = stage.post("/v1/completions", &body).await;
        is_these_bytes(&response, "text_completion", &texts, usage);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_and_a_whole_answer_say_the_same() {
    let stage = Stage::new().await;
    for words in ["say ", "say \u{1F600}| \u{e4}|\n\n| data: x", "count 300"] {
        let mut body = streamed(words);
        body["stop"] = json!("x x x x x x x x x x x x x x x x x x x x ");
        let response = stage.chat(&body).await;
        body["stream"] = json!(false);
        assert_eq!(stage.chat(&body).await.said(), response.said());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_behind_the_first_byte_is_an_event_without_an_end_mark() {
    let mut stage = Stage::new().await;
    for (killed, code) in [(false, "peer_failed"), (true, "internal_error")] {
        let (mut client, request) = stage.asked(&streamed("begin one|two")).await;
        assert_eq!(client.head().await.status, 200);
        while !client.text().await.contains("two") {}
        if killed {
            stage.system.directory().kill(Address::Proxy(request));
        } else {
            let why = lost(2);
            stage.tell(Command::Failed { request, why });
        }
        let event = client.text().await;
        let json = event.strip_prefix("data: ");
        let json = json.and_then(|event| event.strip_suffix("\n\n"));
        let error: Value = serde_json::from_str(json.expect("an event")).expect("JSON");
        assert_eq!(error["error"]["code"], code);
        let fields = error["error"].as_object().map(serde_json::Map::len);
        assert_eq!(fields, Some(4));
        assert_eq!(client.chunk().await, None, "nothing comes behind the error");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_of_several_providers_that_is_not_exact_says_so_last() {
    let mut stage = Stage::new().await;
    let table = [(1, false, false), (2, true, false), (2, false, true)];
    for (providers, exact, told) in table {
        for (mut body, stream) in [(script("hold"), false), (streamed("hold"), true)] {
            if stream {
                body["stream_options"] = json!({ "include_usage": true });
            }
            let mut client = stage.ask(CHAT, &body).await;
            let request = stage.started().await;
            stage.finish(request, 0, Resumption { providers, exact });
            let response = client.response(false).await;
            let mesh = json!({ "holders": 2, "exact": false });
            let expected = told.then_some(&mesh);
            if stream {
                let chunks = response.chunks();
                assert_eq!(chunks[chunks.len() - 1].get("mesh"), expected);
                assert_eq!(chunks[chunks.len() - 2].get("mesh"), expected);
                assert_eq!(chunks[0].get("mesh"), None);
            } else {
                assert_eq!(response.json().get("mesh"), expected);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silence_on_an_open_stream_is_broken_in_the_words_of_the_api() {
    let limit = Duration::from_millis(50);
    let mut stage = Stage::with(|config| config.limits.keep_alive = limit).await;
    let body = streamed("hold");
    let (mut client, request) = stage.asked(&body).await;
    assert_eq!(client.head().await.status, 200);
    assert!(client.text().await.contains("assistant"));
    for _ in 0..3 {
        assert!(client.text().await.contains("\"delta\":{},"));
    }
    stage.delta(request, 0, "x");
    loop {
        let chunk = client.text().await;
        if !chunk.contains("\"delta\":{},") {
            assert!(chunk.contains("\"content\":\"x\""), "{chunk}");
            break;
        }
    }
    let mut client = stage.ask("/v1/messages", &body).await;
    assert_eq!(client.head().await.status, 200);
    for event in [
        "event: message_start",
        "event: ping",
        "event: ping",
        "event: message_delta",
    ] {
        assert!(client.text().await.starts_with(event));
    }
    let input = json!({ "model": "scripted", "input": "hold", "stream": true });
    let mut client = stage.ask("/v1/responses", &input).await;
    assert_eq!(client.head().await.status, 200);
    for event in ["event: response.created", "event: keepalive"] {
        assert!(client.text().await.starts_with(event));
    }
    // Ollama's clients read each line as a part of the answer.
    let mut client = stage.ask("/api/chat", &body).await;
    assert_eq!(client.head().await.status, 200);
    let line: Value = serde_json::from_str(&client.text().await).expect("a line of JSON");
    assert_eq!(line["message"]["content"], "");
    assert_eq!(line["done"], false);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_without_an_end_is_timed_out() {
    for body in [script("silent"), streamed("silent")] {
        let limit = Duration::from_millis(300);
        let mut stage = Stage::with(|config| config.limits.silence_time = limit).await;
        let (mut client, _) = stage.asked(&body).await;
        client.response(false).await.is("504 timeout");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn several_answers_have_no_end_mark_where_one_fails() {
    let mut stage = Stage::new().await;
    let mut body = streamed("begin one");
    body["n"] = json!(2);
    let mut client = stage.ask(CHAT, &body).await;
    let requests = [stage.job().await, stage.job().await];
    let head = client.head().await;
    for request in requests {
        let why = lost(2);
        stage.tell(Command::Failed { request, why });
    }
    let seen = client.rest(head, false).await.body;
    assert_eq!(seen.matches("peer_failed").count(), 2, "{seen}");
    assert!(!seen.contains("[DONE]"), "{seen}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_names_the_node_that_goes_on_with_it() {
    let mut stage = Stage::new().await;
    let mut client = stage.ask(CHAT, &streamed("silent")).await;
    let request = stage.started().await;
    let served_by = NodeId([4; 32]);
    stage.tell(Command::Moved { request, served_by });
    let resumption = Resumption {
        providers: 2,
        exact: true,
    };
    stage.finish(request, 0, resumption);
    let response = client.response(false).await;
    let comment = format!(": served by {served_by}\n");
    assert!(response.body.contains(&comment), "{}", response.body);
    assert_eq!(response.said(), "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_names_a_standby_and_each_replacement_of_a_helper() {
    let mut stage = Stage::new().await;
    let [standby, second, third] = [4, 5, 6].map(|n| NodeId([n; 32]));
    for stream in [false, true] {
        let (mut client, request) = begun(&mut stage, stream).await;
        for (node, are_helpers) in [
            (standby, false),
            (second, true),
            (third, true),
            (second, true),
        ] {
            let nodes = vec![node];
            stage.tell(Command::Seen {
                request,
                nodes,
                are_helpers,
            });
        }
        let (providers, exact) = (1, true);
        stage.finish(request, 0, Resumption { providers, exact });
        let response = client.response(false).await;
        if stream {
            let named = Vec::from_iter(response.body.lines().filter(|it| it.contains(" by ")));
            let lines = [("seen", standby), ("helped", second), ("helped", third)];
            assert_eq!(named, lines.map(|(how, node)| format!(": {how} by {node}")));
        } else {
            let named = response.header("x-mesh-seen-by").unwrap();
            let all = [ME, standby, second, third];
            assert!(
                all.iter()
                    .all(|it| named.matches(&it.to_string()).count() == 1),
                "{named}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_streams_of_other_apis_name_a_standby_too() {
    let (mut stage, standby) = (Stage::new().await, NodeId([4; 32]));
    let mut body = streamed("silent");
    body["max_tokens"] = json!(9);
    for (path, line) in [
        ("/v1/messages", format!(": seen by {standby}\n")),
        ("/api/chat", format!(r#""mesh":{{"seen_by":"{standby}"}}"#)),
    ] {
        let mut client = stage.ask(path, &body).await;
        let request = stage.started().await;
        let (nodes, are_helpers) = (vec![standby], false);
        stage.tell(Command::Seen {
            request,
            nodes,
            are_helpers,
        });
        let (providers, exact) = (1, true);
        stage.finish(request, 0, Resumption { providers, exact });
        let body = client.response(false).await.body;
        assert!(body.contains(&line), "{body}");
    }
}

/// A client whose request was accepted by a provider that sends no tokens.
async fn begun(stage: &mut Stage, stream: bool) -> (Client, RequestId) {
    let mut body = script("hold");
    body["stream"] = json!(stream);
    let client = stage.ask(CHAT, &body).await;
    (client, stage.started().await)
}

/// The answer is an error, and the request was told that its client is gone.
async fn is_broken_off(stage: &mut Stage, response: &Response, stream: bool) {
    let error = if stream {
        let mut events = response.events();
        let last = events.pop().expect("an event");
        let text = events.concat();
        assert!(!text.contains("late") && !text.contains("[DONE]"), "{text}");
        serde_json::from_str(&last).expect("JSON")
    } else {
        assert_eq!(response.status(), 500);
        response.json()
    };
    assert_eq!(error["error"]["code"], json!("internal_error"), "{error}");
    let keys = error.as_object().map(serde_json::Map::len);
    assert_eq!((keys, error.get("choices")), (Some(1), None::<&Value>));
    stage.cancelled().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeat_of_text_is_not_sent_again() {
    let mut stage = Stage::new().await;
    for stream in [false, true] {
        let (mut client, request) = begun(&mut stage, stream).await;
        for (offset, piece) in [
            (0, "one"),
            (0, "one"),
            (3, " two"),
            (3, " tw"),
            (0, "one two"),
        ] {
            stage.delta(request, offset, piece);
        }
        stage.finish(request, 7, Resumption::default());
        let response = client.response(false).await;
        assert_eq!(response.said(), "one two");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_with_a_hole_or_without_its_last_text_is_an_error() {
    let mut stage = Stage::new().await;
    for stream in [false, true] {
        for (offset, total) in [
            (Some(4), 8),
            (Some(2), 8),
            (Some(u64::MAX), 8),
            (None, 0),
            (None, 2),
            (None, 4),
        ] {
            let (mut client, request) = begun(&mut stage, stream).await;
            stage.delta(request, 0, "one");
            if let Some(offset) = offset {
                stage.delta(request, offset, "late");
            }
            stage.finish(request, total, Resumption::default());
            let response = client.response(false).await;
            is_broken_off(&mut stage, &response, stream).await;
        }
    }
}

const fn lost(attempts: u32) -> Failure {
    let why = GaveUp::NoneLeft;
    Failure::ProvidersLost {
        attempts,
        why,
        engine_error: None,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_sees_that_a_computer_is_being_woken_and_that_it_did_not_wake() {
    use messages::ports::gateway::Interim;
    let mut stage = Stage::new().await;
    let waking = || Interim::Waking {
        name: "tower".into(),
        left: messages::Micros(88_500_000),
    };
    let why = || messages::request_proxy::Failure::NotWoken("tower".into());
    let (mut client, request) = stage.asked(&streamed("silent")).await;
    stage.tell(Command::Interim(request, waking()));
    let (head, mut seen) = (client.head().await, String::new());
    while !seen.contains(": status Waking tower… (giving up in 89 s)") {
        stage.tell(Command::Interim(request, waking()));
        seen += &client.text().await;
    }
    stage.tell(Command::Failed {
        request,
        why: why(),
    });
    let rest = client.rest(head, false).await.body;
    assert!(
        rest.contains("did not wake within 90 s. Turn it on"),
        "{rest}"
    );

    let (mut client, request) = stage.asked(&script("silent")).await;
    stage.tell(Command::Interim(request, waking()));
    stage.tell(Command::Failed {
        request,
        why: why(),
    });
    client.response(false).await.is("504 timeout");
}
