//! The API as clients use it, at a real node.

use crate::{
    CHAT, Folder, Node, ask, chat, logged, pair, post, request_with, scripted, stream, ticket,
};
use serde_json::{Value, json};

const TEXT: &str = "/v1/completions";

/// A short request for a route, with these extra fields.
fn request(route: &str, more: &Value) -> String {
    let mut body = json!({ "model": "scripted", "seed": 5, "max_tokens": 3 });
    match route {
        CHAT => body["messages"] = json!([{ "role": "user", "content": "hello" }]),
        _ => body["prompt"] = json!("hello"),
    }
    for (name, value) in more.as_object().expect("fields") {
        body[name] = value.clone();
    }
    body.to_string()
}

#[test]
fn an_answer_of_some_tokens_or_none_comes_from_here_and_from_a_peer() {
    let (a, b) = pair("0");
    for (more, tokens) in [
        (json!({ "max_tokens": 7 }), 7),
        (json!({ "max_completion_tokens": 0 }), 0),
    ] {
        for node in [&a, &b] {
            for route in [CHAT, TEXT] {
                let reply = post(&node.api, route, &request(route, &more));
                assert_eq!(reply.status, 200, "{more}: {}", reply.text());
                assert_eq!(reply.header("x-mesh-served-by"), Some(a.id.as_str()));
                let body = reply.json();
                let choice = &body["choices"][0];
                let text = choice
                    .get("text")
                    .unwrap_or_else(|| &choice["message"]["content"]);
                assert_eq!(*text, kernel::scripted::text(5, tokens), "{more}");
                assert_eq!(choice["finish_reason"], "length", "{more}");
                let usage = &body["usage"];
                assert_eq!(usage["completion_tokens"], tokens, "{more}");
                assert!(usage["prompt_tokens"].as_u64() > Some(0), "{usage}");
            }
        }
    }
    let nothing = json!({ "max_tokens": 0, "stream": true });
    let mut streamed = stream(&b.api, CHAT, &request(CHAT, &nothing));
    streamed.read_all();
    assert_eq!(streamed.status, 200);
    assert_eq!((&*streamed.text, streamed.errors.len()), ("", 0));
    assert_eq!(streamed.finish.as_deref(), Some("length"));
}

#[test]
fn an_answer_says_how_long_it_took_and_an_error_what_is_wrong() {
    let node = scripted(&Folder::new(), "50", &[]);
    // Twenty tokens at fifty a second.
    let whole = node.answer(1, 20);
    let took = whole.header("openai-processing-ms").expect("a time");
    assert!(took.parse::<u64>().expect("a number") >= 200, "{took}");
    let streamed = node.stream(1, 5);
    assert!(streamed.header("openai-processing-ms").is_some());
    let (one, other) = (
        whole.header("x-request-id"),
        streamed.header("x-request-id"),
    );
    assert!(one.is_some() && other.is_some() && one != other);
    for (name, value, status, part) in [
        // A model has its lineage for a second name.
        ("model", json!("scripted:text"), 200, ""),
        (
            "model",
            json!("scripted:chat"),
            404,
            "model scripted:chat is",
        ),
        ("n", json!(200), 400, "`n`"),
    ] {
        let reply = post(&node.api, CHAT, &request(CHAT, &json!({ name: value })));
        assert_eq!(reply.status, status, "{}", reply.text());
        assert!(reply.text().contains(part), "{}", reply.text());
        assert_eq!(reply.header("x-mesh-served-by").is_some(), status == 200);
    }
}

/// Jobs that the node's device computes, and those that wait for it.
fn jobs(status: &Value) -> Option<u64> {
    let device = &status["devices"][0];
    Some(device["active"].as_u64()? + device["queued"].as_u64()?)
}

#[test]
fn a_client_that_hangs_up_frees_its_slot_here_and_across_the_mesh() {
    let (a, b) = pair("50");
    for node in [&a, &b] {
        for streamed in [true, false] {
            // Half an hour, where nobody cancels it.
            let asked = ask(&node.api, CHAT, &chat(3, 100_000, streamed));
            a.wait_for("a job", |status| jobs(status) == Some(1));
            drop(asked);
            a.wait_for("a free slot", |status| jobs(status) == Some(0));
            b.wait_for("no stream", |status| status["peers"][0]["streams"] == 0);
        }
    }
}

#[test]
fn a_clients_trace_is_in_the_log_of_the_node_that_serves_it_and_of_the_one_that_asks() {
    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
    let a = scripted(&Folder::new(), "0", &["--log", "json"]);
    let join = ["--join", &ticket(&a), "--log", "json"];
    let b = Node::serve(&Folder::new(), &join);
    b.wait_for_model("scripted", true);
    let body = json!({ "model": "scripted", "max_tokens": 3, "messages": [
        { "role": "user", "content": "the secret question" },
    ] })
    .to_string();
    let given = format!("00-{TRACE}-00f067aa0ba902b7-01");
    let traced = request_with(&b.api, ("POST", CHAT), ("traceparent", &given), &body);
    let malformed = given.to_uppercase();
    let malformed = request_with(&b.api, ("POST", CHAT), ("traceparent", &malformed), &body);
    let untraced = post(&b.api, CHAT, &body);
    // A local job does not cross the mesh.
    let local = request_with(&a.api, ("POST", CHAT), ("traceparent", &given), &body);
    assert_eq!(local.status, 200, "{}", local.text());
    let [served, asked] = [&a, &b].map(|node| {
        let log = node.home.log();
        assert!(!log.contains("the secret question"), "{log}");
        let lines = logged(&node.home, "job");
        assert!(lines.iter().all(|line| line["level"] == "INFO"), "{log}");
        lines
    });
    assert_eq!((served.len(), asked.len()), (3, 3), "{served:?} {asked:?}");
    let mut traces = Vec::new();
    for (at, reply) in [traced, malformed, untraced].iter().enumerate() {
        assert_eq!(reply.status, 200, "{}", reply.text());
        assert_eq!(reply.header("x-mesh-served-by"), Some(a.id.as_str()));
        let told: Vec<_> = reply.header("traceresponse").unwrap().split('-').collect();
        let (served, asked) = (&served[at]["fields"], &asked[at]["fields"]);
        for line in [served, asked] {
            assert_eq!(line["trace"], told[1], "{line}");
            assert_eq!(line["request"], reply.header("x-request-id").unwrap());
            assert_eq!(line["attempt"], 1);
            assert_eq!(line["model"], asked["model"]);
        }
        // The provider serves under the span that the asking node gave the attempt.
        assert_eq!(served["parent"], asked["span"]);
        assert_ne!(asked["span"], told[2], "the request's own");
        assert_eq!(served["origin"], b.id[..10]);
        assert_eq!(asked["provider"], a.id[..10]);
        traces.push(told[1].to_owned());
    }
    assert_eq!(traces[0], TRACE);
    assert!(traces[1] != TRACE && traces[2] != TRACE && traces[1] != traces[2]);
}
