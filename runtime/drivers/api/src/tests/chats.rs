//! Conversations as programs send them: what the model thought, pictures, more than there is room
//! for.

use super::client::Client;
use super::probes::said;
use super::{CHAT, Stage, script};
use crate::ask::{Ask, Shape};
use messages::{Prompt, Role};
use serde_json::{Value, json};

/// The texts of the prompt that a request leads to.
async fn texts(stage: &mut Stage, path: &str, body: &Value) -> Vec<String> {
    let job = stage.job_of(path, body).await;
    let said = said(&job.prompt).into_iter();
    said.map(|(_, text)| text).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_model_reads_what_it_thought_since_the_last_question() {
    let mut stage = Stage::new().await;
    let function = json!({ "name": "get", "arguments": "{}" });
    let call = json!({ "id": "c", "type": "function", "function": function });
    let chat = |field: &str| {
        let mut answer = json!({ "role": "assistant", "content": "", "tool_calls": [call] });
        answer[field] = "I look.".into();
        json!({ "messages": [
            { "role": "user", "content": "Hi" },
            { "role": "assistant", "content": "Hello", field: "old" },
            { "role": "user", "content": "What is there?" },
            answer,
            { "role": "tool", "tool_call_id": "c", "content": "say x" },
        ] })
    };
    let used = json!({ "type": "tool_use", "id": "c", "name": "get", "input": {} });
    let thought = |text: &str| json!({ "type": "thinking", "thinking": text, "signature": "" });
    let result = json!({ "type": "tool_result", "tool_use_id": "c", "content": "say x" });
    let blocks = json!({ "messages": [
        { "role": "user", "content": "Hi" },
        { "role": "assistant", "content": [thought("old"), { "type": "text", "text": "Hello" }] },
        { "role": "user", "content": "What is there?" },
        { "role": "assistant", "content": [thought("I look."), used] },
        { "role": "user", "content": [result] },
    ] });
    let mut parts = chat("none");
    let thinks = json!([{ "type": "text", "text": "I look." }]);
    parts["messages"][3]["content"] = json!([{ "type": "thinking", "thinking": thinks }]);
    let thought = |text: &str| {
        json!({ "type": "reasoning", "summary": [],
                "content": [{ "type": "reasoning_text", "text": text }] })
    };
    let items = json!({ "input": [
        { "role": "user", "content": "Hi" },
        thought("old"),
        { "role": "assistant", "content": "Hello" },
        { "role": "user", "content": "What is there?" },
        thought("I look."),
        { "type": "function_call", "call_id": "c", "name": "get", "arguments": "{}" },
        { "type": "function_call_output", "call_id": "c", "output": "say x" },
    ] });
    for (path, body) in [
        (CHAT, chat("reasoning_content")),
        (CHAT, chat("reasoning")),
        (CHAT, parts),
        ("/api/chat", chat("thinking")),
        ("/v1/messages", blocks),
        ("/v1/responses", items),
    ] {
        let texts = texts(&mut stage, path, &body).await;
        assert_eq!(texts[1], "Hello", "{path}: models were trained without it");
        let wanted = "<think>\nI look.\n</think>\n\n<tool_call>\n{\"name\": \"get\", ";
        assert!(texts[3].starts_with(wanted), "{path}: {}", texts[3]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_picture_that_no_model_sees_ends_no_later_request() {
    let mut stage = Stage::new().await;
    let picture = json!({ "type": "image_url", "image_url": { "url": "data:," } });
    let shown = json!({ "role": "user", "content": [{ "type": "text", "text": "Look" }, picture] });
    let next = json!({ "role": "user", "content": "say x" });
    let sources = json!({ "type": "image", "source": {} });
    let [input, document] = ["input_image", "document"]
        .map(|kind| json!({ "role": "user", "content": [{ "type": kind }] }));
    let (see, read) = (
        "[a picture that you cannot see]",
        "[a file that you cannot read]",
    );
    let film = json!({ "role": "user", "content": [{ "type": "video_url", "video_url": {} }] });
    for (path, name, first, wanted) in [
        (CHAT, "messages", shown, format!("Look{see}")),
        (
            CHAT,
            "messages",
            film,
            "[a video that you cannot see]".to_owned(),
        ),
        ("/v1/responses", "input", input, see.to_owned()),
        ("/v1/messages", "messages", document, read.to_owned()),
        (
            "/v1/messages",
            "messages",
            json!({ "role": "user", "content": [
                { "type": "tool_result", "tool_use_id": "c", "content": [sources] }] }),
            format!("<tool_response>\n{see}\n</tool_response>"),
        ),
        (
            "/api/chat",
            "messages",
            json!({ "role": "user", "content": "Look", "images": ["aGk="] }),
            format!("{see}Look"),
        ),
    ] {
        let texts = texts(&mut stage, path, &json!({ name: [first, next] })).await;
        assert_eq!(texts, [&*wanted, "say x"], "{path}");
        if wanted.starts_with("<tool_response>") {
            continue;
        }
        // Nobody would read an answer that says nothing of the picture.
        let refused = stage.post(path, &json!({ name: [next, first] })).await;
        assert_eq!(refused.status(), 400, "{path}: {}", refused.body);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_programs_search_has_found_is_read() {
    let mut stage = Stage::new().await;
    let found = json!({ "type": "search_result", "title": "Weather", "source": "https://a.example",
        "content": [{ "type": "text", "text": "It rains." }] });
    let result = json!({ "type": "tool_result", "tool_use_id": "c", "content": [found] });
    let messages = [found, result].map(|it| json!({ "role": "user", "content": [it] }));
    let texts = texts(&mut stage, "/v1/messages", &json!({ "messages": messages })).await;
    let text = "Weather\nhttps://a.example\nIt rains.";
    let result = format!("<tool_response>\n{text}\n</tool_response>");
    assert_eq!(texts, [text, &result]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ollamas_clients_get_an_answer_without_the_oldest_messages() {
    let mut stage = Stage::new().await;
    let said_by = |role: &str, text: &str| json!({ "role": role, "content": text });
    let mut messages = vec![said_by("system", "Be brief.")];
    for turn in 0..20 {
        messages.push(said_by("user", &format!("{turn}: {}", "x".repeat(100))));
        messages.push(said_by("assistant", "Yes."));
    }
    messages.push(said_by("user", "room 30"));
    let mut body = json!({ "messages": messages, "stream": false });
    let answer = stage.told("/api/chat", &body).await;
    assert_eq!(answer["message"]["content"], "x");
    assert_eq!(
        said(&stage.next_job().await.prompt).len(),
        42,
        "all of it is tried first"
    );
    let kept = said(&stage.next_job().await.prompt);
    assert!(kept.len() <= 30, "{}", kept.len());
    assert_eq!(kept[0], (Role::System, "Be brief.".to_owned()));
    assert_eq!(kept.last().expect("the question").1, "room 30");
    // Others are told, so that they can shorten it as they like.
    let refused = stage.post(CHAT, &body).await;
    refused.is("400 context_length_exceeded at messages");
    body["truncate"] = false.into();
    assert_eq!(stage.post("/api/chat", &body).await.status(), 400);
    let messages = [
        said_by("system", &"x".repeat(40)),
        said_by("user", "context"),
    ];
    body = json!({ "messages": messages, "stream": false });
    assert_eq!(
        stage.post("/api/chat", &body).await.status(),
        400,
        "nothing is left to leave out"
    );
}

#[test]
fn only_texts_that_are_too_long_are_cut() {
    let body = json!({ "model": "m", "input": ["cat", "x".repeat(5_000)] });
    let ask = Ask::parse(Shape::OllamaVectors, body.to_string().as_bytes()).expect("a request");
    let shorter = ask.shortened((512, 5_000)).expect("a shorter one");
    let lengths: Vec<usize> = shorter.prompts.iter().map(Prompt::len).collect();
    assert!(
        lengths[0] == 3 && (300..512).contains(&lengths[1]),
        "{lengths:?}"
    );
}

#[test]
fn of_a_single_text_the_end_is_kept() {
    let text = format!("{} end", "x".repeat(5_000));
    let result = format!("<tool_response>\n{text}");
    let said = |text: &str| json!({ "messages": [{ "role": "user", "content": text }] });
    for (shape, mut body, begin) in [
        (Shape::OllamaText, json!({ "prompt": &text }), "x"),
        (
            Shape::OllamaText,
            json!({ "prompt": &text, "raw": true }),
            "x",
        ),
        (Shape::OllamaChat, said(&text), "x"),
        (Shape::OllamaChat, said(&result), "<tool_response>\nx"),
    ] {
        body["model"] = "m".into();
        let ask = Ask::parse(shape, body.to_string().as_bytes()).expect("a request");
        assert!(ask.truncates);
        let shorter = ask.shortened((512, 5_000)).expect("a shorter one");
        let text = shorter.prompts[0].texts()[0];
        let text = String::from_utf8_lossy(&text.0);
        assert!((300..512).contains(&text.len()), "{}", text.len());
        assert!(text.starts_with(begin) && text.ends_with("x end"), "{text}");
    }
}

#[test]
fn a_history_that_no_node_takes_is_cut_before_it_is_sent() {
    let said = |text: String| json!({ "role": "user", "content": text });
    let long = (0..20).map(|_| said("x".repeat(60_000)));
    let messages: Vec<_> = long.chain([said("end".to_owned())]).collect();
    let body = json!({ "model": "m", "messages": messages }).to_string();
    let ask = Ask::parse(Shape::OllamaChat, body.as_bytes()).expect("a request");
    assert!((900_000..983_040).contains(&ask.prompts[0].len()));
    assert!(Ask::parse(Shape::Chat, body.as_bytes()).is_err());
    // The last message alone may be too long.
    let messages = [said("hi".to_owned()), said("x".repeat(1_200_000) + " end")];
    let body = json!({ "model": "m", "messages": messages }).to_string();
    let ask = Ask::parse(Shape::OllamaChat, body.as_bytes()).expect("a request");
    let kept = super::probes::said(&ask.prompts[0]);
    assert!(kept.len() == 1 && kept[0].1.ends_with("x end"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_model_that_loads_is_no_unknown_one() {
    let limit = std::time::Duration::from_secs(1);
    let stage = Stage::with(|config| config.limits.silence_time = limit).await;
    let mut body = script("say x");
    for name in ["smol", "Smol:latest"] {
        body["model"] = name.into();
        let response = stage.chat(&body).await;
        response.is("503 service_unavailable");
        assert_eq!(response.header("retry-after"), Some("10"));
        assert_eq!(response.header("connection"), Some("close"));
        assert!(
            response.body.contains("loading (12 % are read)"),
            "{}",
            response.body
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_body_may_begin_with_a_byte_order_mark() {
    let stage = Stage::new().await;
    for path in [CHAT, "/api/show"] {
        let body = format!("\u{feff}{}", script("say x"));
        let response = Client::once(stage.at.api, "POST", path, "", &body).await;
        assert_eq!(response.status(), 200, "{path}: {}", response.body);
    }
}
