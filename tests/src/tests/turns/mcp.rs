//! Setting an MCP server up from its JSON, and servers with more tools than a context holds.

use super::{Tab, call, script, state, stored};
use crate::{Folder, json_of, out, refused_with, scripted};
use serde_json::{Value, json};
use std::fs;

/// It has 30 tools, and describes each in so many words.
const MANY: &str = r#"
import json, sys
tools = [{"name": f"t{at}", "description": "word " * int(sys.argv[1]),
          "inputSchema": {"type": "object"}} for at in range(30)]
for it in map(json.loads, sys.stdin):
    result = {
        "initialize": {"protocolVersion": "2025-06-18", "capabilities": {"tools": {}},
                       "serverInfo": {"name": "many", "version": "1"}},
        "tools/list": {"tools": tools},
        "tools/call": {"content": [{"type": "text", "text": "Done"}]},
    }.get(it["method"])
    if "id" in it:
        print(json.dumps({"jsonrpc": "2.0", "id": it["id"], "result": result}), flush=True)
"#;

fn with_many() -> Folder {
    let (home, folder) = (Folder::new(), Folder::new());
    let server = json!({ "command": "python3", "args": ["-c", MANY, 200], "autoApprove": [] });
    let file = folder.path().join("mcp.json");
    fs::write(
        &file,
        json!({ "mcpServers": { "Many Tools": server } }).to_string(),
    )
    .unwrap();
    let said = out(&home, &["config", "import-mcp", file.to_str().unwrap()]);
    assert!(
        said.contains("server Many-Tools") && said.contains("autoApprove"),
        "{said}"
    );
    home
}

#[test]
fn json_is_imported_and_is_recognised_in_the_settings() {
    let (home, folder) = (with_many(), Folder::new());
    let (file, config) = (
        folder.path().join("more.json"),
        home.path().join("config.toml"),
    );
    let import = ["config", "import-mcp", file.to_str().unwrap()];
    let more = r#""servers": { "Many Tools": { "command": "other", "cwd": "C:\\new" },
        "wiki": { "type": "http", "url": "https://${HOST}/mcp" } },"#;
    fs::write(&file, format!("\u{feff}{more}")).unwrap();
    let by_hand = "# Mine\nname = 'desk'\n[mcp.Many-Tools]\ncommand = 'a'\n[mcp.b]\ncommand = 'b'";
    fs::write(&config, by_hand).unwrap();
    refused_with(&home, &import, "Use --replace");
    out(&home, &[&import[..], &["--replace"]].concat());
    let shown = json_of(&home, &["config", "show"])["mcp"].take();
    let expected =
        json!({ "command": "other", "args": [], "cwd": "C:\\new", "inherit_env": false });
    assert_eq!(
        (&shown["Many-Tools"], shown["wiki"].is_object()),
        (&expected, true)
    );
    assert_eq!(shown["b"]["command"], "b");
    out(&home, &["config", "check"]);
    for (text, why) in [
        (
            r#"{ "a": { "type": "sse", "url": "http://a/sse" } }"#,
            "older SSE",
        ),
        (r#"{ "a": { "command": "a", } }"#, "not valid JSON"),
        (r#"{ "mcpServers": {} }"#, "o MCP server was found"),
    ] {
        fs::write(&file, text).unwrap();
        refused_with(&home, &import, why);
    }
    let before = fs::read_to_string(&config).unwrap();
    for pasted in [more, &format!("{{\n{more}\n}}")] {
        fs::write(&config, format!("{before}\n{pasted}")).unwrap();
        refused_with(&home, &["config", "check"], "config import-mcp FILE");
    }
}

fn without(off: std::ops::Range<usize>, question: &str) -> Value {
    let off = Vec::from_iter(off.map(|it| format!("Many-Tools/t{it}")));
    json!({ "question": question, "tools": { "names": ["Many-Tools"], "off": off } })
}

#[test]
fn a_single_tool_is_off_from_the_start_or_from_the_middle_of_an_answer() {
    let node = scripted(&with_many(), "0", &[]);
    let (tab, question) = (Tab::of(&node), script(&[&call("t0", &json!({})), "Done."]));
    let view = tab.run(without(0..1, &question), |_| "once");
    assert_eq!(state(&view), &Value::Null, "the model was not offered it");
    assert_eq!(view["listed"]["Many-Tools"].as_array().unwrap().len(), 30);
    assert_eq!(
        state(&tab.run(without(1..30, &question), |_| "once")),
        "done"
    );
    let run = [
        "run",
        "scripted",
        "Hi",
        "--tools",
        "Many-Tools",
        "--tools-off",
        "t0",
    ];
    refused_with(&node, &run, "as SERVER/TOOL");
    let mut lines = tab.begin(stored(without(0..0, &question)));
    let view = lines.find(|it| it["approval"].is_object()).unwrap();
    tab.post(&view, "narrow", &json!({ "off": ["Many-Tools/t0"] }));
    assert_eq!(state(&lines.last().unwrap()), "refused");
}

#[cfg(feature = "real")]
#[test]
fn tools_that_fill_a_real_context_are_named_as_the_cause() {
    let model = crate::tests::real::file("smol.gguf");
    let flags = [
        "--model",
        model.to_str().unwrap(),
        "--context",
        "4096",
        "--threads",
        "1",
    ];
    let node = crate::Node::serve(&with_many(), &flags);
    node.wait_for_model("smol", true);
    let ask = |off| {
        let mut turn = without(off, "Hi");
        (turn["settings"], turn["max_tokens"]) = (json!({ "model": "smol" }), 4.into());
        Tab::of(&node).lines("POST", "turns", &turn).last().unwrap()
    };
    let refused = ask(0..0);
    let why = refused["error"]["message"].as_str().unwrap();
    assert!(
        why.starts_with("The tools fill this model's context"),
        "{refused}"
    );
    assert_eq!(ask(1..30)["error"], Value::Null);
}
