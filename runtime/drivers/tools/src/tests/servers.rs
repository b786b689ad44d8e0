//! Servers as their authors write them, and as their instructions set them up.

use super::{Stage, call_server};
use crate::environment::Environment;
use crate::{Connection, Error, Server, Variables};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt, BufReader};

/// It speaks one version. `echo` returns its argument `json` as the whole result.
const STRICT: &str = r#"
import http.server, json, os, sys
def answer(it, version):
    params = it.get("params", {})
    about = {"capabilities": {"tools": {}}, "instructions": "Be brief."}
    info, result = {"name": "strict", "version": "1"}, None
    if it["method"] == "initialize" and params["protocolVersion"] == version:
        result = json.dumps({"protocolVersion": version, "serverInfo": info, **about})
    elif it["method"] == "server/discover" and version == "2026-07-28":
        result = json.dumps({"supportedVersions": [version], "resultType": "complete", "ttlMs": 0,
                             "cacheScope": "private", "serverInfo": info, **about})
    elif params.get("name") == "echo":
        result = params["arguments"]["json"]
    elif params.get("name") == "look":
        seen = [os.getcwd()[-4:], sys.argv[2:], *map(os.environ.get, ["SECRET", "KEY"])]
        result = json.dumps({"content": [], "structuredContent": {"seen": seen}})
    reply = f'"result":{result}' if result else '"error":{"code":-32602,"message":"no"}'
    return f'{{"jsonrpc":"2.0","id":{it["id"]},{reply}}}' if "id" in it else ""
class Web(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        it = json.loads(self.rfile.read(int(self.headers["content-length"])))
        body, kind = answer(it, "2025-06-18"), "application/json"
        away = f"http://localhost:{self.server.server_port}/mcp/"
        status, header = {
            "/mcp": (307, ("location", "/mcp/")), "/old": (301, ("location", "/old/")),
            "/away/": (307, ("location", away)), "/sse": (405, None),
            "/login": (401, ("www-authenticate", "Bearer")),
        }.get(self.path, (200 if body else 202, None))
        if self.path == "/events":
            body, kind = body and f"data: {body}\n\n", "text/event-stream"
        self.send_response(status)
        for it in filter(None, [header, ("content-type", kind)]):
            self.send_header(*it)
        self.end_headers()
        self.wfile.write(body.encode() if status == 200 else b"")
    def log_message(*_):
        pass
if sys.argv[1] == "web":
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Web)
    print(server.server_port, flush=True)
    server.serve_forever()
for line in sys.stdin:
    if reply := answer(json.loads(line), sys.argv[1]):
        print(reply, flush=True)
"#;
const HALF_AN_EMOJI: &str = r#"{"content":[{"type":"text","text":"\ud83d\ude00 \\ud83d \ud83d"}]}"#;
const REPAIRED: &str = "😀 \\ud83d \u{fffd}";

fn strict(version: &str) -> Server {
    Server {
        command: "python3".into(),
        args: ["-c", STRICT, version].map(str::to_owned).into(),
        ..Server::default()
    }
}

async fn open(server: &Server) -> Result<Connection, Error> {
    let all = [("PATH", env!("PATH")), ("SECRET", "s")];
    let variables = Variables::from_iter(all.map(|it| (it.0.into(), it.1.into())));
    Connection::open("a", server, &variables).await
}

async fn echo(server: &Connection, result: &str) -> String {
    call_server(server, "echo", json!({ "json": result })).await
}

#[tokio::test]
async fn a_server_that_refuses_other_versions_gets_its_own() {
    for version in ["2024-11-05", "2025-11-25", "2026-07-28"] {
        let server = open(&strict(version)).await.unwrap();
        assert_eq!(server.instructions(), "Be brief.", "{version}");
    }
    let refusal = open(&strict("1999")).await.unwrap_err();
    assert!(
        refusal.to_string().ends_with("it refused the session: no"),
        "{refusal}"
    );
}

#[tokio::test]
async fn a_result_keeps_its_data_and_survives_invalid_json() {
    let server = open(&strict("2025-11-25")).await.unwrap();
    assert_eq!(echo(&server, HALF_AN_EMOJI).await, REPAIRED);
    for (text, data, expected) in [
        ("NaN found", r#"{"n":-1,"mean":NaN}"#, None),
        ("{ \"n\": 1 }", r#"{"n":1}"#, Some("{ \"n\": 1 }")),
        ("Hi", r#"{"result":"Hi"}"#, Some("Hi")),
    ] {
        let content = json!([{ "type": "text", "text": text }]);
        let told = echo(
            &server,
            &format!(r#"{{"content":{content},"structuredContent":{data}}}"#),
        )
        .await;
        match expected {
            Some(expected) => assert_eq!(told, expected),
            None => {
                let data: Value = told.strip_prefix("NaN found\n").unwrap().parse().unwrap();
                assert_eq!(data, json!({ "n": -1, "mean": null }));
            }
        }
    }
}

#[tokio::test]
async fn an_address_is_followed_within_its_origin_and_a_refusal_is_explained() {
    let mut web = tokio::process::Command::new("python3");
    web.args(["-c", STRICT, "web"])
        .stdout(Stdio::piped())
        .kill_on_drop(true);
    let mut web = web.spawn().unwrap();
    let port = BufReader::new(web.stdout.take().unwrap())
        .lines()
        .next_line()
        .await;
    let origin = format!("http://127.0.0.1:{}", port.unwrap().unwrap());
    let open_at = async |path| {
        let url = format!("{origin}{path}");
        open(&Server {
            url,
            ..Server::default()
        })
        .await
    };
    for path in ["/mcp", "/old", "/events"] {
        assert_eq!(
            echo(&open_at(path).await.unwrap(), HALF_AN_EMOJI).await,
            REPAIRED,
            "{path}"
        );
    }
    for (path, cause) in [
        ("/away/", "redirects"),
        ("/sse", "older SSE"),
        ("/login", "OAuth"),
    ] {
        let why = open_at(path).await.unwrap_err().to_string();
        assert!(
            why.contains(cause) && !why.contains("::") && !why.contains('`'),
            "{why}"
        );
    }
    web.kill().await.unwrap();
    let why = open_at("/mcp").await.unwrap_err().to_string();
    assert!(
        why.contains("cannot be reached (Connection refused"),
        "{why}"
    );
}

#[tokio::test]
async fn a_server_gets_only_the_variables_that_it_names() {
    let stage = Stage::new("variables");
    let mut server = strict("2025-11-25");
    server.cwd = stage.0.join("work").display().to_string();
    server
        .env
        .insert("KEY".into(), "${SECRET}${NONE:-1}".into());
    server
        .args
        .extend(["${env:SECRET}1", "$${A}"].map(str::to_owned));
    for (inherit_env, secret) in [
        (Some(true), json!("s")),
        (None, Value::Null),
        (Some(false), Value::Null),
    ] {
        server.inherit_env = inherit_env;
        let opened = open(&server).await.unwrap();
        let seen = json!({ "seen": ["work", ["s1", "${A}"], secret, "s1"] });
        assert_eq!(
            call_server(&opened, "look", json!({})).await,
            seen.to_string()
        );
    }
    server.args.push("${NONE}".into());
    let why = open(&server).await.unwrap_err();
    assert!(why.to_string().contains("${NONE}, but"), "{why}");
    server.inherit_env = None;
    assert!(open(&server).await.is_ok(), "a script's own variable");
}

#[tokio::test]
async fn a_service_finds_the_programs_of_its_users_shell() {
    let stage = Stage::new("login");
    let (shell, own) = (stage.0.join("shell"), stage.0.join("work"));
    let script = format!(
        "#!/bin/sh\nprintf Welcome\nPATH={}:$PATH\neval \"$4\"\n",
        own.display()
    );
    // A file that this process has written may still be open in another test's child.
    let write = format!("cat > {}", shell.display());
    let mut writer = std::process::Command::new("sh");
    let writer = writer.args(["-c", &format!("printf %s \"$1\" | {write}"), "sh", &script]);
    assert!(writer.status().unwrap().success());
    fs::set_permissions(&shell, fs::Permissions::from_mode(0o700)).unwrap();
    let mut service = Environment::default();
    service.set("PATH", "/bin");
    service.set("SHELL", &shell);
    let found = service.clone().with_login_path().await;
    assert_eq!(
        found.get("PATH").unwrap(),
        &*format!("/bin:{}", own.display())
    );
    service.set("TERM", "xterm");
    assert_eq!(service.with_login_path().await.get("PATH").unwrap(), "/bin");

    // As on Windows.
    let mut windows = found;
    windows.set("PATHEXT", ".EXE;.CMD");
    for name in ["npx", "npx.CMD"] {
        fs::write(own.join(name), "").unwrap();
    }
    assert_eq!(windows.find("npx", &stage.0), own.join("npx.CMD"));
}

#[test]
fn the_settings_of_an_earlier_server_keep_their_digest() {
    let fields = json!({ "command": "", "args": [], "env": {}, "url": "", "headers": {} });
    assert_eq!(json!(Server::default()), fields);
}

#[tokio::test]
async fn a_script_keeps_its_own_variables_and_an_error_shows_no_key() {
    let script = "A=mine; echo \"${A:-default} $KEY $0\" >&2";
    let server = Server {
        command: "sh".into(),
        args: ["-c", script, "--path=${PATH}"].map(str::to_owned).into(),
        env: [("KEY".into(), "sk-123456".into())].into(),
        ..Server::default()
    };
    let why = open(&server).await.unwrap_err();
    assert!(why.to_string().ends_with(": mine … …"), "{why}");
}

#[test]
fn cmd_is_left_out_where_it_only_starts_a_program() {
    use crate::mcp::opening::without_cmd;
    let plain = ["/C", "npx", "db?a=1&b=2"].map(str::to_owned);
    assert_eq!(without_cmd("cmd", &plain, true), ("npx", &plain[2..]));
    let line = ["/c", "cd", "app", "&&", "node", "."].map(str::to_owned);
    assert_eq!(without_cmd("cmd", &line, true), ("cmd", &line[..]));
}
