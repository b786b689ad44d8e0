//! The console: what it shows of a running node, in a terminal and to scripts, and of another node
//! that has granted it.

use crate::{
    Folder, Node, binary, finish, json_of, out, pair, post, refused, refused_with, request_with,
    scripted, until,
};
use serde_json::{Value, json};
use std::process::{Command, Output};

fn types(status: &Value) -> Vec<&str> {
    let actors = status["actors"].as_array().expect("actors");
    actors.iter().filter_map(|it| it["type"].as_str()).collect()
}

#[test]
fn scripts_see_the_actors_and_the_way_of_requests() {
    let node = scripted(&Folder::new(), "0", &[]);
    let answer = node.answer(1, 8);
    let id = answer.header("x-request-id").expect("an id");
    let status = json_of(&node, &["console", "--once"]);
    for kind in ["Roster", "InferenceWorker", "Router", "HttpGateway"] {
        assert!(types(&status).contains(&kind), "{status}");
    }
    let actors = status["activity"]["actors"].as_array().expect("actors");
    let roster = actors.iter().find(|it| it["type"] == "Roster").expect("it");
    assert_eq!(roster["phase"], "ready", "{roster}");
    assert!(roster["facts"]["members"].is_string(), "{roster}");
    let steps = status["activity"]["requests"].as_array().expect("steps");
    let steps = steps.iter().filter(|step| step["request"] == id);
    let steps: Vec<&str> = steps.filter_map(|step| step["step"].as_str()).collect();
    assert_eq!(steps.first(), Some(&"received"), "{status}");
    assert_eq!(steps.last(), Some(&"finished"), "{status}");
    refused_with(&node, &["console", "--restart", "nobody"], "router");
    out(&node, &["console", "--restart", "Router"]);
    until("the tree shows the restart", || {
        let tree = out(&node, &["console", "--once"]);
        tree.lines()
            .any(|it| it.split_whitespace().eq(["Router", "running", "1"]))
    });
}

/// Runs the console on a terminal, with these keys.
fn on_a_terminal(node: &Node, keys: &str) -> Output {
    // No terminal is without a size.
    let console = format!(
        "stty cols 80 rows 24; {} --home {} console",
        binary("mesh-node").display(),
        node.home.path().display()
    );
    let keys = format!("(sleep 1; printf '{keys}') | TERM=xterm script -qec '{console}' /dev/null");
    finish(Command::new("sh").args(["-c", &keys]))
}

#[test]
fn the_terminal_is_as_before_when_the_console_is_left() {
    let node = scripted(&Folder::new(), "0", &[]);
    for leave in ["q", "\\003"] {
        let output = on_a_terminal(&node, &format!("2{leave}"));
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{text}");
        assert!(text.contains("actors") && text.contains("NODE"), "{text}");
        // It leaves the screen that it drew on.
        let left = text.rfind("\u{1b}[?1049l").expect("the usual screen");
        assert!(!text[left..].contains("\u{1b}[?1049h"), "{text}");
    }
}

#[test]
fn a_node_is_shown_to_those_whom_its_owner_lets_look() {
    let (a, b) = pair("0");
    b.wait_for_providers(1);
    let look_into = ["console", "--json", "--once", "--node", &a.id];
    refused_with(&b, &look_into, "mesh-node admin grant");

    out(&a, &["admin", "grant", &b.id]);
    let status: Value = serde_json::from_str(&out(&b, &look_into)).expect("one object");
    assert_eq!(status["node"], a.id, "{status}");
    assert!(types(&status).contains(&"PeerSession"), "{status}");

    // An unset variable of a script names nobody.
    refused(&a, &["admin", "revoke", ""]);
    out(&b, &look_into);
    out(&a, &["admin", "revoke", &b.id]);
    refused(&b, &look_into);

    out(&a, &["admin", "grant", &b.id]);
    until("all see later who may look in", || {
        out(&a, &["console", "--json", "--once"]).contains("has access to this computer as viewer")
    });
}

#[test]
fn an_operator_reads_the_conversations_of_a_node() {
    let (a, b) = pair("0");
    b.wait_for_providers(1);
    // As the chat page keeps one.
    let id = "00112233445566aa";
    let path = format!("/chat/conversations/{id}");
    let browser = ("X-Mesh-Browser", "0123456789abcdef0123456789abcdef");
    let said = r#"{"messages":[{"role":"user","content":"Why?"}]}"#;
    let answer = request_with(&a.api, ("PUT", &path), browser, said);
    assert_eq!(answer.status, 200, "{}", answer.text());
    let list = format!("{id} Why?\n");
    let (own, there) = (["conversations", "list"], ["--node", &a.id]);
    let of_a = [own, there].concat();
    assert_eq!(out(&a, &own), list);
    out(&a, &["admin", "grant", &b.id]);
    refused(&b, &of_a);
    out(&a, &["admin", "grant", &b.id, "--role", "operator"]);
    assert_eq!(out(&b, &of_a), list);
    let said = out(&b, &[&["conversations", "show", id][..], &there].concat());
    assert_eq!(said, "User:\nWhy?\n\n");
    assert_eq!(out(&a, &["conversations", "delete", id]), "deleted\n");
    assert_eq!(out(&a, &own), "");
}

#[test]
fn a_recorded_actor_runs_again_in_the_simulator() {
    let node = scripted(&Folder::new(), "0", &[]);
    refused_with(&node, &["rewind", "worker/0", "--begin"], "--private");
    let driver = ["rewind", "store", "--begin", "--private"];
    refused_with(&node, &driver, "driver");
    node.wait_for_model("scripted", true);
    // As the console shows it.
    out(&node, &["rewind", "Router", "--begin"]);
    drop(node.answer(1, 8));
    let file = node.home.path().join("router.steps");
    let file = file.to_str().expect("a path");
    let save = ["rewind", "router", file];
    out(&node, &save);
    refused_with(&node, &save, "Could not create the new file");
    let step = finish(Command::new(binary("mesh-sim")).args(["step", file]));
    let text = String::from_utf8_lossy(&step.stdout).into_owned();
    assert!(step.status.success(), "{step:?}");
    assert!(text.contains("Route(") && text.contains("Routed"), "{text}");
    // It is the router that ran before, not a new one.
    assert!(!text.contains("Started("), "{text}");
    let test = finish(Command::new(binary("mesh-sim")).args(["test", file]));
    assert!(test.status.success(), "{test:?}");
    out(&node, &["rewind", "router", "--end"]);
    refused(&node, &["rewind", "router", "other.steps"]);
}

#[test]
fn the_page_has_the_nodes_program_set_limits_and_tell_who_used_it_at_which_hour() {
    let node = scripted(&Folder::new(), "0", &[]);
    let link = json_of(&node, &["console", "--open"])["link"].take();
    let link = link.as_str().and_then(|it| it.split('#').nth(1));
    let opened = post(
        &node.console,
        "/api/login",
        &json!({ "link": link }).to_string(),
    );
    let key = format!("Bearer {}", opened.json()["key"].as_str().expect("a key"));
    let task = |task: Value| {
        let (route, key) = (("POST", "/api/tasks"), ("Authorization", &*key));
        request_with(&node.console, route, key, &task.to_string()).json()
    };
    task(json!({ "task": "limit", "person": "Ben", "requests_per_day": 3 }));
    task(json!({ "task": "limit", "person": "Ben", "tokens_per_day": 9 }));
    let limit = json_of(&node, &["limit"])["persons"]["ben"].take();
    assert!(
        limit["tokens_per_day"] == 9 && limit["requests_per_day"].is_null(),
        "{limit}"
    );
    let refused = task(json!({ "task": "lend_memory", "size": "much" }));
    assert_eq!(refused["error"]["reason"], "invalid_size");
    assert_eq!(
        task(json!({ "task": "name_computer", "name": "42" }))["value"],
        "42"
    );
    assert_eq!(json_of(&node, &["config", "show"])["name"], "42");
    assert!(
        refused["error"]["message"].to_string().contains("20GiB"),
        "{refused}"
    );

    drop(node.answer(1, 8));
    until("the request is counted in its hour", || {
        let usage = task(json!({ "task": "usage", "days": 2 }));
        let mut hours = usage["usage"][0]["hours"].as_object().into_iter().flatten();
        hours.any(|(_, used)| used["answer_tokens"] == 8)
    });
}
