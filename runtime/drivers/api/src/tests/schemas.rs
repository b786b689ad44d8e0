//! Answers that a grammar lets through although their schema forbids them.

use super::{Stage, script};
use serde_json::{Value, json};

fn asking(answer: &str, schema: &Value) -> Value {
    let mut body = script(&format!("say {answer}"));
    body["response_format"] = json!({ "type": "json_schema", "json_schema": { "schema": schema } });
    body
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_that_breaks_its_schema_is_an_error() {
    let stage = Stage::new().await;
    for (schema, right, wrong) in [
        (json!({ "uniqueItems": true }), "[1,|2]", "[1,|1]"),
        (json!({ "not": { "const": 1 } }), "<think>1</think>2", "1"),
        (json!({ "pattern": "^(?!a)" }), r#""b""#, r#""a""#),
        (
            json!({ "oneOf": [{ "minimum": 1 }, { "maximum": 2 }] }),
            "3",
            "2",
        ),
        (json!({ "items": [{ "const": 1 }] }), "[1]", "no JSON"),
    ] {
        let answered = stage.chat(&asking(right, &schema)).await;
        assert_eq!(answered.status(), 200, "{schema}: {}", answered.json());
        let mut body = asking(wrong, &schema);
        let refused = stage.chat(&body).await;
        assert_eq!(
            refused.json()["error"]["code"],
            "schema_mismatch",
            "{schema}"
        );
        body["stream"] = true.into();
        let events = stage.chat(&body).await.events().concat();
        assert!(
            events.contains("schema_mismatch") && !events.contains(r#""stop""#),
            "{events}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_costly_or_remote_schema_is_answered_or_refused_at_once() {
    let stage = Stage::new().await;
    let chain = |length: usize, link: fn(Value) -> Value| {
        let next = |n| json!({ "$ref": format!("#/$defs/{}", n + 1) });
        let mut all =
            serde_json::Map::from_iter((0..length).map(|n| (n.to_string(), link(next(n)))));
        all.insert(length.to_string(), json!({ "const": 1 }));
        json!({ "$ref": "#/$defs/0", "$defs": all })
    };
    for (schema, status) in [
        (chain(60, |it| json!({ "anyOf": [it, it] })), 502),
        (chain(4_000, |it| it), 502),
        (json!({ "$ref": "http://127.0.0.1:1/schema" }), 400),
        (json!({ "pattern": r"((\p{L}{999}){999}){999}" }), 400),
    ] {
        let answered = stage.chat(&asking("2", &schema)).await;
        assert_eq!(answered.status(), status, "{}", answered.json());
    }
}
