//! The built-in model, real tokens from llama.cpp, across real processes.

use crate::{
    CHAT, Folder, Node, Reply, binary, now, out, post, refused_with, serving, signal, stream,
    ticket, until,
};
use std::fs;
use std::process::Command;
use std::time::Duration;

/// Answers that lose their server.
const KILLS: usize = 12;
/// The longest wait of a client whose machine lost its engine.
const RESTART_MAX: Duration = Duration::from_secs(10);
/// An answer of 390 tokens and a third of a second.
pub(super) const COUNT: &str = "Count from 1 to 100";
const PONG: &str = "Reply with exactly one word: PONG";

fn provider(home: &Folder, more: &[&str]) -> Node {
    // Other tests need the cores too.
    let model = ["--model", "builtin", "--threads", "1"];
    Node::serve(home, &[&model[..], more].concat())
}

pub(super) fn chat(prompt: &str, streamed: bool) -> String {
    serde_json::json!({
        "model": "builtin",
        "messages": [{ "role": "user", "content": prompt }],
        "temperature": 0,
        "stream": streamed,
    })
    .to_string()
}

fn content(reply: &Reply) -> String {
    assert_eq!(reply.status, 200, "{}", reply.text());
    let reply = reply.json();
    let content = reply["choices"][0]["message"]["content"].as_str();
    content.expect("a text").to_owned()
}

/// 1 to 100, as the model writes it.
pub(super) fn counted() -> String {
    let numbers: Vec<String> = (1..=100).map(|n| n.to_string()).collect();
    numbers.join(", ")
}

/// Jobs that a node's device has finished, by its status, which lags a little.
fn finished(node: &Node) -> u64 {
    let status = node.status();
    status["devices"][0]["finished"].as_u64().expect("a count")
}

/// The engines of this node: its children, except a program that keeps the computer awake.
pub(super) fn children(node: &Node) -> Vec<u32> {
    let parent = format!("PPid:\t{}", node.pid());
    // Before a child starts its program, it has the name of the thread that has started it.
    let is_engine = |status: &str| {
        let others = ["awake", "gnome-session", "kde-inhibit", "systemd-inhibit"];
        !others
            .iter()
            .any(|name| status.starts_with(&format!("Name:\t{name}")))
    };
    let processes = fs::read_dir("/proc").expect("a list of processes");
    let numbers = processes.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    numbers
        .filter(|pid: &u32| {
            // A process that has ended meanwhile is nobody's child.
            let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
            status.lines().any(|line| line == parent) && is_engine(&status)
        })
        .collect()
}

#[test]
fn a_killed_server_leaves_the_text_of_the_model_identical() {
    let client = Node::serve(&Folder::new(), &[]);
    let join = ticket(&client);
    // Machines differ: their limits are no part of the model's identity.
    let limits = ["480", "512"];
    let mut providers =
        limits.map(|limit| provider(&Folder::new(), &["--join", &join, "--context", limit]));
    client.wait_for_peers(2);
    client.wait_for_model("builtin", true);
    let mut moved = 0;
    for kill in 0..KILLS {
        let mut answer = stream(&client.api, CHAT, &chat(COUNT, true));
        assert_eq!(answer.status, 200);
        let by = answer.header("x-mesh-served-by").expect("a name");
        let served = providers.iter().position(|provider| provider.id == by);
        let served = served.expect("a provider serves");
        let before = finished(&providers[1 - served]);
        answer.read_deltas(1 + kill);
        providers[served].kill();
        answer.read_all();
        assert_eq!(answer.errors, Vec::<String>::new(), "kill {kill}");
        assert_eq!(answer.text, counted(), "kill {kill}");
        assert_eq!(answer.finish.as_deref(), Some("stop"), "kill {kill}");
        let limit = ["--context", limits[served]];
        providers[served] = provider(&providers[served].home, &limit);
        providers[served].wait_for_peers(2);
        client.wait_for_peers(2);
        // If the other provider has finished the answer, the kill came in time.
        moved += finished(&providers[1 - served]) - before;
    }
    assert!(moved > 0, "no kill came in the middle of the answer");
}

#[test]
fn an_answer_that_is_too_long_for_one_machine_goes_on_at_another() {
    let short = provider(&Folder::new(), &["--context", "100"]);
    short.wait_for_model("builtin", true);
    let cut = post(&short.api, CHAT, &chat(COUNT, false)).json();
    assert_eq!(cut["choices"][0]["finish_reason"], "length", "alone");
    let long = provider(&Folder::new(), &["--join", &ticket(&short)]);
    short.wait_for_providers(1);
    let before = finished(&short);
    for _ in 0..4 {
        let whole = post(&short.api, CHAT, &chat(COUNT, false));
        assert_eq!(content(&whole), counted());
    }
    assert!(finished(&short) > before, "the short one begins some");
    // An answer arrives before its end is counted.
    long.wait_for("four answers", |_| finished(&long) >= 4);
}

#[test]
fn a_prompt_that_is_too_long_is_a_bad_request_here_and_across_the_mesh() {
    let a = provider(&Folder::new(), &[]);
    let b = Node::serve(&Folder::new(), &["--join", &ticket(&a)]);
    b.wait_for_model("builtin", true);
    // A token is a byte, and the context has 512.
    for api in [&a.api, &b.api] {
        for streamed in [false, true] {
            let reply = post(api, CHAT, &chat(&"word ".repeat(200), streamed));
            assert_eq!(reply.status, 400, "{}", reply.text());
            assert_eq!(reply.json()["error"]["code"], "context_length_exceeded");
            assert!(reply.text().contains("512 tokens"), "{}", reply.text());
        }
        let reply = post(api, CHAT, &chat("Say hello", false));
        assert_eq!(reply.status, 200, "{}", reply.text());
    }
}

#[test]
fn a_question_does_not_wait_for_a_running_answer() {
    let a = provider(&Folder::new(), &[]);
    a.wait_for_model("builtin", true);
    let mut long = stream(&a.api, CHAT, &chat(COUNT, true));
    assert!(long.read_deltas(1));
    let begin = now();
    let reader = std::thread::spawn(move || {
        long.read_all();
        (long.text, begin.elapsed())
    });
    let short = post(&a.api, CHAT, &chat(PONG, false));
    let took = begin.elapsed();
    assert_eq!(content(&short), "PONG");
    let (text, rest) = reader.join().expect("the long answer");
    assert_eq!(text, counted());
    assert!(took < rest, "{took:?} beside {rest:?}");
}

#[test]
fn a_killed_engine_serves_again_within_ten_seconds() {
    let a = provider(&Folder::new(), &[]);
    let b = Node::serve(&Folder::new(), &["--join", &ticket(&a)]);
    b.wait_for_model("builtin", true);
    for api in [&a.api, &b.api] {
        let engines = children(&a);
        assert_eq!(engines.len(), 1, "{engines:?}");
        signal(engines[0], "KILL");
        let begin = now();
        let reply = post(api, CHAT, &chat(PONG, false));
        assert_eq!(content(&reply), "PONG", "after {:?}", begin.elapsed());
        assert!(begin.elapsed() <= RESTART_MAX, "{:?}", begin.elapsed());
        assert_ne!(children(&a), engines, "another process serves");
    }
}

#[test]
fn an_engine_comes_back_though_another_program_has_taken_the_nodes_place() {
    let home = Folder::new();
    let (program, newer) = (home.path().join("program"), home.path().join("newer"));
    fs::copy(binary("mesh-node"), &program).expect("a copy");
    let usual = serving(&home, &["--model", "builtin", "--threads", "1"]);
    let node = Node::start(&home, Command::new(&program).args(usual.get_args()));
    node.wait_for_model("builtin", true);
    // As an upgrade does.
    fs::write(&newer, "not this program").expect("a file");
    fs::rename(&newer, &program).expect("a new program");
    signal(children(&node)[0], "KILL");
    let reply = post(&node.api, CHAT, &chat(PONG, false));
    assert_eq!(content(&reply), "PONG");
}

#[test]
fn a_model_that_its_user_unloads_is_out_of_memory_until_it_is_loaded_again() {
    let node = provider(&Folder::new(), &[]);
    node.wait_for_model("builtin", true);
    refused_with(&node, &["models", "unload", "none"], "no model named none");
    out(&node, &["models", "unload", "BUILTIN"]);
    node.wait_for_model("builtin", false);
    until("its memory is free", || children(&node).is_empty());
    let status = node.status().to_string();
    assert!(status.contains("it was unloaded on request"), "{status}");
    out(&node, &["models", "load", "builtin"]);
    node.wait_for_model("builtin", true);
    let reply = post(&node.api, CHAT, &chat(PONG, false));
    assert_eq!(content(&reply), "PONG");
}
