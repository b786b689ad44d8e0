//! The sessions of MCP servers, and tools that are turned off or have large results.

use super::{ID, Tab, call, has_ended, nobody_is_asked, script, state, stored, with_shell};
use crate::{Folder, Node, json_of, out, scripted, until};
use serde_json::{Value, json};
use std::fs;

/// It counts its calls, and has a second tool after the first one. `hang` never returns.
const COUNTER: &str = r#"
import json, os, sys, time
count = 0
def send(message):
    print(json.dumps({"jsonrpc": "2.0", **message}), flush=True)
for it in map(json.loads, sys.stdin):
    if it["method"] == "tools/call":
        count += 1
        send({"method": "notifications/tools/list_changed"})
        if it["params"]["name"] == "hang":
            print(os.getpid(), file=open(sys.argv[1], "w"), flush=True)
            time.sleep(600)
    names = ["count", "hang"][: 1 + min(count, 1)]
    result = {
        "initialize": {"protocolVersion": "2025-06-18",
                       "capabilities": {"tools": {"listChanged": True}},
                       "serverInfo": {"name": "counter", "version": "1"}},
        "tools/list": {"tools": [{"name": name, "inputSchema": {"type": "object"}}
                                 for name in names]},
        "tools/call": {"content": [{"type": "text", "text": str(count)}]},
    }.get(it["method"])
    reply = {"result": result} if result else {"error": {"code": -32601, "message": "unknown"}}
    if "id" in it:
        send({"id": it["id"], **reply})
open(sys.argv[1], "w").write(f"saved {count}")
"#;

fn accept(node: &Node, tool: &str) {
    out(node, &["permissions", "set", tool, "--mode", "accept-all"]);
}

#[test]
fn a_server_keeps_its_state_for_its_chat_and_is_replaced_if_it_hangs() {
    let (home, folder) = (Folder::new(), Folder::new());
    let file = folder.path().join("state");
    let args = format!("['-c', '''{COUNTER}''', '{}']", file.display());
    let settings = format!("[mcp.counter]\ncommand = 'python3'\nargs = {args}");
    fs::write(home.path().join("config.toml"), settings).unwrap();
    let node = scripted(&home, "0", &[]);
    ["count", "hang"].iter().for_each(|it| accept(&node, it));
    let turn = |tool| {
        let question = script(&[&call(tool, &json!({})), "Done."]);
        json!({ "question": question, "tools": { "names": ["counter"] } })
    };
    let tab = Tab::of(&node);
    let count = |turn| {
        tab.run(turn, nobody_is_asked)["answer"]["notes"]["rounds"][0]["calls"][0]["result"].take()
    };
    assert_eq!([1, 2].map(|_| count(stored(turn("count")))), ["1", "2"]);
    assert_eq!(
        count(turn("count")),
        "1",
        "another chat has its own session"
    );
    let mut other = turn("count");
    other["question"] = format!("Hi. {}", other["question"].as_str().unwrap()).into();
    assert_eq!(count(other), "1", "so has one that is not stored");

    let view = tab.begin(stored(turn("hang"))).next().unwrap();
    let said = || fs::read_to_string(&file).unwrap_or_default();
    until("the new tool runs", || said().ends_with('\n'));
    tab.post(&view, "stop", &json!({}));
    let pid = said();
    until("the chat is free", || tab.stored()["turn"].is_null());
    assert_eq!(count(stored(turn("count"))), "1");
    until("the first server ends", || has_ended(&pid));
    out(&node, &["stop"]);
    until("a server has saved", || said() == "saved 1");
}

#[test]
fn a_tool_that_is_turned_off_ends_its_call_and_runs_no_other() {
    let (node, folder) = (scripted(&Folder::new(), "0", &[]), Folder::new());
    accept(&node, "shell");
    let shell = |line| call("shell", &json!({ "command": line }));
    let calls = [shell("echo $$ > pid; exec sleep 600"), shell("touch next")].join("\n");
    let mut turn = stored(with_shell(&folder, ""));
    turn["question"] = script(&[&calls, "Done."]).into();
    let (tab, file) = (Tab::of(&node), folder.path().join("pid"));
    let mut lines = tab.begin(turn);
    let (view, pid) = (lines.next().unwrap(), || {
        fs::read_to_string(&file).unwrap_or_default()
    });
    until("the command runs", || pid().ends_with('\n'));
    assert_eq!(
        tab.post(&view, "narrow", &json!({ "tools": [] }))["done"],
        true
    );
    let view = lines.last().unwrap();
    assert_eq!(state(&view), "aborted");
    assert_eq!(
        view["answer"]["notes"]["rounds"][0]["calls"][1]["state"],
        "refused"
    );
    until("the command ends", || has_ended(&pid()));
    assert!(!folder.path().join("next").exists());

    let shown = out(&node, &["conversations", "show", ID]);
    let call = "Tool call (refused): shell {\"command\":\"touch next\"}\n  The tool shell is not";
    assert!(shown.contains(call), "{shown}");
    let shown = json_of(&node, &["conversations", "show", ID]);
    assert_eq!(
        shown["messages"][1]["rounds"],
        view["answer"]["notes"]["rounds"]
    );
}

/// The bytes that a process has written to files, pipes and sockets.
fn written_by(node: &Node) -> usize {
    let counts = fs::read_to_string(format!("/proc/{}/io", node.pid())).unwrap();
    let line = counts.lines().find_map(|it| it.strip_prefix("wchar: "));
    line.unwrap().parse().unwrap()
}

#[test]
fn large_results_are_sent_and_written_a_few_times_each() {
    let (node, folder) = (scripted(&Folder::new(), "0", &[]), Folder::new());
    accept(&node, "shell");
    let one = call("shell", &json!({ "command": "yes word | head -c 65000" }));
    let round = [&*one; 16].join("\n");
    let mut turn = stored(with_shell(&folder, ""));
    turn["question"] = script(&[&round, &round, &round, "Done."]).into();
    let (before, lines) = (
        written_by(&node),
        Vec::from_iter(Tab::of(&node).begin(turn)),
    );
    let sent: usize = lines.iter().map(|it| it.to_string().len()).sum();
    let rounds = &lines.last().unwrap()["answer"]["notes"]["rounds"];
    let calls = rounds
        .as_array()
        .unwrap()
        .iter()
        .flat_map(|it| it["calls"].as_array().unwrap());
    assert_eq!(
        calls.filter(|it: &&Value| it["state"] == "done").count(),
        48
    );
    let results = rounds.to_string().len();
    assert!(
        results > 1_000_000 && sent < 3 * results,
        "{sent} for {results}"
    );
    // The draft, the chat, and the stream.
    let written = written_by(&node) - before;
    assert!(written < 7 * results, "{written} for {results}");
}
