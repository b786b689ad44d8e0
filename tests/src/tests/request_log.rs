//! The path of a request, as the logs of all nodes that it passes show it.

use crate::{CHAT, Folder, Node, chat, logged, post, request_with, serving, ticket, until};
use serde_json::Value;

/// The flags of a node with a model, which makes 50 tokens a second.
const SCRIPTED: [&str; 4] = ["--engine", "scripted", "--model", "scripted"];

/// A node whose log follows requests.
fn followed(arguments: &[&str]) -> Node {
    let home = Folder::new();
    let mut serve = serving(&home, &[&["--log", "json"][..], arguments].concat());
    Node::start(&home, serve.env("MESH_LOG", "request=debug"))
}

fn steps(node: &Node, request: &str) -> Vec<Value> {
    let log = node.home.log();
    assert!(!log.contains("hello"), "it tells what was asked: {log}");
    let fields = logged(&node.home, "request").into_iter();
    let fields = fields.map(|mut line| line["fields"].take());
    fields.filter(|it| it["request"] == request).collect()
}

fn names(steps: &[Value]) -> String {
    let names = steps.iter().map(|step| step["message"].as_str());
    let names: Option<Vec<&str>> = names.collect();
    names.expect("steps").join(", ")
}

#[test]
fn a_request_is_followed_over_three_nodes_and_the_death_of_one() {
    let a = followed(&SCRIPTED);
    let join = ["--join", &ticket(&a)];
    let b = followed(&[&SCRIPTED[..], &join].concat());
    let c = followed(&join);
    c.wait_for_providers(2);
    let mut answer = c.stream(5, 60);
    assert!(answer.read_deltas(5));
    let request = answer.header("x-request-id").expect("an id").to_owned();
    let served_by_a = answer.header("x-mesh-served-by") == Some(&*a.id);
    let (mut first, second) = if served_by_a { (a, b) } else { (b, a) };
    first.kill();
    answer.read_scripted(5, 60);

    let mut asked = steps(&c, &request);
    let is_lost = |step: &mut Value| step["message"] == "lost";
    let lost: Vec<_> = asked.extract_if(.., is_lost).collect();
    assert_eq!(lost.len(), 1, "{lost:?}");
    assert_eq!(lost[0]["provider"], first.id[..10]);
    let way = "received, routed, sent, first text, routed, resumed, finished";
    assert_eq!(names(&asked), way, "{asked:?}");
    assert_eq!(asked[0]["model"], "scripted");
    assert_eq!(asked[1]["provider"], first.id[..10]);
    let why = asked[1]["why"].as_str().expect("a reason");
    assert!(why.starts_with("a peer: "), "{why}");
    let others = asked[1]["others"].as_str().expect("the other provider");
    assert!(others.starts_with(&second.id[..10]), "{others}");
    assert_eq!(asked[4]["provider"], second.id[..10]);
    let resumed = &asked[5];
    assert!(resumed["tokens"].as_u64() >= Some(5), "{resumed}");
    assert_eq!(asked[6]["providers"], 2);

    let served = steps(&second, &request);
    let way = "received from a peer, first token, finished";
    assert_eq!(names(&served), way, "{served:?}");
    let is_for_c = |step: &Value| step["origin"] == c.id[..10];
    assert!(served.iter().all(is_for_c), "{served:?}");
    assert_eq!(served[0]["tokens"], resumed["tokens"]);
    assert_eq!(served[2]["tokens"], 60);
}

#[test]
fn a_client_that_hangs_up_is_in_the_log_of_both_nodes() {
    let a = followed(&SCRIPTED);
    let b = followed(&["--join", &ticket(&a)]);
    b.wait_for_model("scripted", true);
    let mut answer = b.stream(5, 100_000);
    assert!(answer.read_deltas(1));
    let request = answer.header("x-request-id").expect("an id").to_owned();
    drop(answer);
    for (node, way) in [
        (&b, "received, routed, sent, first text, abandoned"),
        (&a, "received from a peer, first token, abandoned"),
    ] {
        until("the end of the request", || {
            let log = node.home.log();
            log.contains("abandoned") && log.ends_with('\n')
        });
        let steps = steps(node, &request);
        assert_eq!(names(&steps), way, "{steps:?}");
        let origin = steps[steps.len() - 1]["origin"].as_str();
        assert_eq!(origin, (node.id == a.id).then_some(&b.id[..10]));
    }
}

#[test]
fn the_id_that_a_client_holds_leads_to_each_of_its_answers() {
    let node = followed(&SCRIPTED);
    let own = ("x-request-id", r#"their-"id""#);
    let two = chat(5, 8, false).replacen('{', r#"{"n":2,"#, 1);
    let reply = request_with(&node.api, ("POST", CHAT), own, &two);
    assert_eq!(reply.status, 200, "{}", reply.text());
    assert_eq!(reply.header(own.0), Some(own.1));
    let lines = logged(&node.home, "request");
    let request_of = |field: &str, value: &str| {
        let mut fields = lines.iter().map(|line| &line["fields"]);
        let line = fields.find(|fields| fields[field] == value);
        let line = line.unwrap_or_else(|| panic!("no {field} {value}: {lines:?}"));
        line["request"].as_str().expect("an id").to_owned()
    };
    let first = request_of("x_request_id", own.1);
    let second = request_of("first", &first);
    let way = "received, routed, computed here, first text, finished";
    for (request, begin) in [(first, "the client's id"), (second, "another answer")] {
        let steps = steps(&node, &request);
        assert_eq!(names(&steps), format!("{begin}, {way}"), "{steps:?}");
    }
}

#[test]
fn why_a_request_went_nowhere_is_in_the_log() {
    let node = followed(&SCRIPTED);
    let other = chat(5, 60, false).replace("scripted", "other");
    let refused = post(&node.api, CHAT, &other);
    assert_eq!(refused.status, 404, "{}", refused.text());
    let unknown = steps(&node, refused.header("x-request-id").expect("an id"));
    let way = "received, not routed, failed, answered with an error";
    assert_eq!(names(&unknown), way, "{unknown:?}");
    assert_eq!(unknown[1]["why"], "no connected computer has it");
    assert_eq!(unknown[3]["code"], "model_not_found");

    // This one ends before any actor is asked.
    let trace = "4bf92f3577b34da6a3ce929d0e0e4736";
    let given = format!("00-{trace}-00f067aa0ba902b7-01");
    let refused = request_with(&node.api, ("POST", CHAT), ("traceparent", &given), "{}");
    let early = steps(&node, refused.header("x-request-id").expect("an id"));
    assert_eq!(names(&early), "the client's trace, answered with an error");
    assert_eq!(early[0]["trace"], trace);
    assert_eq!(early[1]["status"], 400);
    assert_eq!(early[1]["code"], refused.json()["error"]["code"]);
}

#[test]
fn the_steps_name_what_a_request_is_answered_without() {
    let node = followed(&SCRIPTED);
    let body = chat(5, 8, false).replacen('{', r#"{"mirostat":2,"#, 1);
    assert_eq!(post(&node.api, CHAT, &body).status, 200);
    until("the step is logged", || {
        let lines = logged(&node.home, "request");
        let mut steps = lines.iter().map(|line| &line["fields"]);
        steps.any(|it| it["message"] == "ignored" && it["names"] == "mirostat")
    });
}
