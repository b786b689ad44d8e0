//! What coding agents need: the model `auto`, `launch`, and the tools of shared prompts.

use super::household::{anna, joined, link};
use crate::{
    CHAT, Folder, Node, Reply, command, finish, get, json_of, out, pair, post, refused_with,
    scripted, until, why_failed, within,
};
use serde_json::json;
use std::fs;
use std::os::unix::fs::PermissionsExt;

fn ask_auto(node: &Node, route: &str) -> Reply {
    let messages = [json!({ "role": "user", "content": "Hello" })];
    let body = json!({ "model": "AUTO", "messages": messages, "max_tokens": 4, "stream": false });
    post(&node.api, route, &body.to_string())
}

#[test]
fn auto_names_the_model_that_answered_and_keeps_out_of_a_network_that_is_off() {
    let anna = anna();
    let mut ben = joined("pc", &link(&anna, "ben"));
    for route in [CHAT, "/v1/messages", "/api/chat"] {
        let reply = ask_auto(&ben, route);
        assert_eq!(reply.json()["model"], "scripted", "{}", reply.text());
        assert_eq!(reply.header("x-mesh-served-by"), Some(&*anna.id));
    }
    assert_ne!(out(&ben, &["run", "Auto", "Hello"]).trim(), "");
    let described = get(&ben.api, "/v1/models/auto").json();
    assert_eq!(described["mesh"]["models"][0]["id"], "scripted");
    let vectors = post(
        &ben.api,
        "/v1/embeddings",
        r#"{"model":"auto","input":"a"}"#,
    );
    assert!(vectors.text().contains("only among chat models"));
    // An agent's subagents ask at the same time.
    std::thread::scope(|scope| {
        for _ in 0..24 {
            scope.spawn(|| {
                let reply = ask_auto(&ben, CHAT);
                assert_eq!(reply.status, 200, "{}", reply.text());
            });
        }
    });

    assert_eq!(json_of(&ben, &["network", "show"])["auto"], true);
    out(&ben, &["network", "set", "auto", "off"]);
    ben.kill();
    let ben = Node::serve(&ben.home, &[]);
    ben.wait_for_model("scripted", true);
    for reply in [ask_auto(&ben, CHAT), get(&ben.api, "/v1/models/auto")] {
        assert_eq!(reply.status, 404, "{}", reply.text());
        assert!(reply.text().contains("set auto on"), "{}", reply.text());
    }
    assert_eq!(ben.answer(7, 4).status, 200, "a name still works");
}

#[test]
fn run_auto_without_a_model_says_how_to_get_one() {
    let node = Node::serve(&Folder::new(), &[]);
    refused_with(&node, &["run", "auto", "Hello"], "No model is available");
}

#[test]
fn launch_runs_what_it_prints_and_passes_arguments_and_the_exit_code() {
    let (home, programs) = (Folder::new(), Folder::new());
    let (key, key_file) = ("a-key-that-is-long-enough", home.path().join("key"));
    fs::write(&key_file, key).unwrap();
    let node = scripted(&home, "0", &["--api-key-file", key_file.to_str().unwrap()]);
    for agent in ["codex", "claude", "opencode"] {
        let words = ["launch", agent, "--model", "scripted"];
        let rest = ["--", "it's", "--help"];
        let mut launch = command(&node, &[&words[..], &rest].concat());
        launch.env("PATH", programs.path());
        assert!(why_failed(&finish(&mut launch)).contains("npm install"));

        let program = programs.path().join(agent);
        let script = "#!/bin/sh\nprintf '%s\\n' \"$@\"\necho ---\n/usr/bin/env\nexit 7\n";
        fs::write(&program, script).unwrap();
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
        let ran = finish(&mut launch);
        assert_eq!(ran.status.code(), Some(7), "{ran:?}");
        let said = String::from_utf8(ran.stdout).unwrap();
        let (arguments, variables) = said.split_once("---\n").unwrap();
        assert!(
            !arguments.contains(key) && variables.contains(key),
            "{said}"
        );
        assert!(said.contains(&format!("http://{}", node.api)), "{said}");

        let printed = out(&node, &[&words[..], &["--print", "--json"], &rest].concat());
        let printed: serde_json::Value = serde_json::from_str(&printed).unwrap();
        let given = [agent].into_iter().chain(arguments.lines());
        assert_eq!(printed["command"], json!(Vec::from_iter(given)));
        for (name, value) in printed["env"].as_object().unwrap() {
            let line = format!("{name}={}", value.as_str().unwrap());
            assert!(variables.lines().any(|it| it == line), "{line}");
        }
        let script = out(&node, &[&words[..], &["--print"], &rest].concat());
        let mut shell = std::process::Command::new("/bin/sh");
        let again = finish(shell.args(["-c", &script]).env("PATH", programs.path()));
        assert!(again.stdout.starts_with(arguments.as_bytes()), "{script}");
    }
}

#[test]
fn a_prompts_tools_reach_members_and_stay_through_an_edit_of_its_text() {
    let anna = anna();
    let ben = joined("pc", &link(&anna, "ben"));
    let add = ["prompts", "add", "--id", "p", "--name", "Coder", "--tools"];
    let many = Vec::from_iter((0..33).map(|n| format!("tool{n}"))).join(",");
    refused_with(&anna, &[&add[..], &[&many]].concat(), "at most 32 tools");
    out(&anna, &[&add[..], &["shell, read_file"]].concat());
    let of = |node: &Node| json_of(node, &["prompts", "list"])["prompts"][0].clone();
    until("Ben has it", || of(&ben)["name"] == "Coder");
    out(&ben, &["prompts", "edit", "p", "--name", "Helper"]);
    until("Anna has the edit", || of(&anna)["name"] == "Helper");
    assert_eq!(of(&anna)["tools"], json!(["shell", "read_file"]));
    out(&ben, &["prompts", "edit", "p", "--tools", ""]);
    until("it has none", || of(&anna)["tools"] == json!([]));
}

#[test]
fn launch_exempts_the_node_from_a_proxy_and_keeps_the_users_exceptions() {
    let (node, claude) = (scripted(&Folder::new(), "0", &[]), Folder::new());
    let settings = json!({ "env": { "NO_PROXY": "wiki" } }).to_string();
    fs::write(claude.path().join("settings.json"), settings).unwrap();
    for (agent, own) in [("codex", "git"), ("opencode", "git"), ("claude", "wiki")] {
        let mut launch = command(&node, &["launch", agent, "--model", "scripted", "--print"]);
        launch.env("NO_PROXY", "git").env_remove("no_proxy");
        let printed = finish(launch.env("CLAUDE_CONFIG_DIR", claude.path())).stdout;
        let printed = String::from_utf8(printed).unwrap();
        for name in ["no_proxy", "NO_PROXY"] {
            assert!(
                printed.contains(&format!("{name}='{own},127.0.0.1'")),
                "{printed}"
            );
            let setting = format!(r#""{name}":"{own},127.0.0.1""#);
            assert_eq!(printed.contains(&setting), agent == "claude", "{printed}");
        }
    }
}

#[test]
fn the_progress_of_a_prompt_on_another_computer_reaches_the_page_and_run() {
    let (_provider, asker) = pair("20");
    let question = "word ".repeat(1_000) + "<answers>\n<reads 100>Done.\n</answers>";
    let messages = [json!({ "role": "user", "content": question })];
    let body = json!({ "model": "scripted", "messages": messages, "stream": true });
    let events = post(&asker.api, CHAT, &body.to_string()).text();
    assert!(
        events.contains("\n: status Reading, ") && events.contains(" s left\n"),
        "{events}"
    );
    let run = command(&asker, &["run", "scripted", &question]);
    let terminal = ["python3", "-c", "import pty, sys; pty.spawn(sys.argv[1:])"];
    let shown = String::from_utf8(finish(&mut within(&terminal, &run)).stdout).unwrap();
    assert!(shown.contains("\r\u{1b}[KReading, "), "{shown:?}");
    assert!(shown.contains(" s left\r\u{1b}[KDone."), "{shown:?}");
}
