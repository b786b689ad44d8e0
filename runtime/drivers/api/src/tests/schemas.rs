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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_strict_tool_gets_only_arguments_that_match_its_schema() {
    let stage = Stage::new().await;
    let parameters = json!({ "properties": { "ids": { "uniqueItems": true } } });
    for (ids, strict, status) in [("1,2", true, 200), ("1,1", true, 502), ("1,1", false, 200)] {
        let call = format!(r#"{{"name": "get", "arguments": {{"ids": [{ids}]}}}}"#);
        let mut body = script(&format!("say <tool_call>{call}</tool_call>"));
        let function = json!({ "name": "get", "parameters": parameters, "strict": strict });
        body["tools"] = json!([{ "type": "function", "function": function }]);
        let answered = stage.chat(&body).await;
        assert_eq!(answered.status(), status, "{}", answered.json());
        body["stream"] = true.into();
        let events = stage.chat(&body).await.events().concat();
        assert_eq!(events.contains("tool_calls"), status == 200, "{events}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schema_is_checked_beside_tools_that_leave_the_grammar_no_room() {
    let stage = Stage::new().await;
    let mut body = asking("[1,1]", &json!({ "uniqueItems": true }));
    let parameters = json!({ "description": "a".repeat(messages::limits::FORM_BYTES_MAX - 50) });
    let function = json!({ "name": "get", "parameters": parameters });
    body["tools"] = json!([{ "type": "function", "function": function }]);
    let refused = stage.chat(&body).await.json();
    assert_eq!(refused["error"]["code"], "schema_mismatch", "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_with_a_stop_is_checked_unless_that_has_cut_it() {
    let stage = Stage::new().await;
    let mut body = asking("[1,|2]", &json!({ "uniqueItems": true }));
    body["stop"] = ",".into();
    let answered = stage.chat(&body).await.json();
    assert_eq!(answered["choices"][0]["message"]["content"], "[1");
    let mut whole = asking("[1,1]|END", &json!({ "uniqueItems": true }));
    whole["stop"] = "END".into();
    assert_eq!(stage.chat(&whole).await.status(), 502);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schema_as_apps_write_it_is_enforced() {
    let stage = Stage::new().await;
    let named = |name: &str| {
        let reference = format!("#/$defs/{name}");
        json!({ "$ref": reference, "$defs": { name: { "const": 1 } } })
    };
    let draft = "http://json-schema.org/draft-07/schema#";
    let described = json!({ "description": { "const": null, "title": null, "required": true } });
    for (schema, right, wrong) in [
        (json!({ "pattern": r"^[\w-.]\d-$" }), r#""-1-""#, r#""+1-""#),
        (json!({ "pattern": r"^[\w-\.]$" }), r#"".""#, r#""+""#),
        (json!({ "type": "string", "nullable": true }), "null", "1"),
        (named("Größe"), "1", "2"),
        (named("Page[Item]"), "1", "2"),
        (json!({ "required": ["a", "a"] }), r#"{"a":1}"#, "{}"),
        (
            json!({ "properties": described, "required": null }),
            r#"{"description":null}"#,
            r#"{"description":1}"#,
        ),
        (
            json!({ "$schema": draft, "format": "date", "type": "string" }),
            r#""today""#,
            "1",
        ),
    ] {
        for (answer, status) in [(right, 200), (wrong, 502)] {
            let answered = stage.chat(&asking(answer, &schema)).await;
            assert_eq!(answered.status(), status, "{schema}: {}", answered.json());
        }
    }
}
