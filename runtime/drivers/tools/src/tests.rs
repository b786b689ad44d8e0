#![cfg(unix)]

mod servers;

use super::*;
use std::fs;
use std::os::unix::fs::symlink;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A folder with `home`, `work` and `secret`.
struct Stage(PathBuf);

impl Stage {
    fn new(name: &str) -> Self {
        let root = std::env::temp_dir().join(format!("mesh-tools-{name}-{}", std::process::id()));
        for folder in ["home/inner", "work"] {
            fs::create_dir_all(root.join(folder)).unwrap();
        }
        fs::write(root.join("secret"), "secret").unwrap();
        Self(root.canonicalize().unwrap())
    }

    fn open(&self) -> Workspace {
        let settings = Settings {
            user_folder: Some(self.0.clone()),
            ..Settings::default()
        };
        settings.workspace("~/work", &self.0.join("home")).unwrap()
    }
}

async fn connect(script: &str) -> Result<Connection, String> {
    let server = Server {
        command: "python3".into(),
        args: vec!["-c".into(), script.into()],
        env: [("GREETING".into(), "Hello".into())].into(),
        ..Server::default()
    };
    Connection::open("echo", &server, &Variables::default())
        .await
        .map_err(|it| it.to_string())
}

const LIMITS: (usize, Duration) = (100, Duration::from_secs(60));

fn result(ran: Ran) -> Result<String, String> {
    match ran {
        Ran::Done(text) => Ok(text),
        Ran::Failed(text) => Err(text),
        Ran::TimedOut(text) => panic!("{text}"),
    }
}

impl Drop for Stage {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).unwrap();
    }
}

const SERVER: &str = r#"
import json, os, signal, sys, time
state = None
for line in sys.stdin:
    it = json.loads(line)
    params = it.get("params", {})
    text = str(os.getpid()) if params.get("name") == "pid" else os.environ["GREETING"] * 99
    result = {
        "initialize": {"protocolVersion": "2025-06-18", "capabilities": {"tools": {}},
                       "serverInfo": {"name": "echo", "version": "1"}},
        "tools/list": {"tools": [{"name": name, "inputSchema": {"type": "object"}}
                                 for name in ("pid", "shell")]},
        "tools/call": {"content": [{"type": "text", "text": text}]},
    }.get(it["method"])
    reply = {"result": result} if result else {"error": {"code": -32601, "message": "unknown"}}
    if "state" in params.get("arguments", {}):
        state = params["arguments"]["state"]
    if "id" in it:
        print(json.dumps({"jsonrpc": "2.0", "id": it["id"], **reply}), flush=True)
if state:
    print("saving", file=sys.stderr, flush=True)
    signal.signal(signal.SIGTERM, lambda *_: open(state, "a").write(", terminated"))
    open(state, "w").write("closed")
    time.sleep(600)
"#;

async fn call(tools: &Workspace, name: &str, given: Value) -> Result<String, String> {
    let decode = Arc::new(|bytes: &[u8]| Ok(format!("decoded {}", bytes.len())));
    let given = arguments(&built_in(name).parameters, true, &given.to_string());
    let given = given.map_err(|it| it.to_string())?;
    result(tools.run((name, &given), LIMITS, decode).await)
}

async fn call_server(server: &Connection, name: &str, given: Value) -> String {
    result(server.run((name, given.as_object().unwrap()), LIMITS).await).unwrap()
}

async fn wait_for_end(pid: &str) {
    let state = || {
        std::process::Command::new("ps")
            .args(["-o", "stat=", "-p", pid.trim()])
            .output()
    };
    let ended = async {
        while state()
            .unwrap()
            .stdout
            .trim_ascii()
            .first()
            .is_some_and(|it| *it != b'Z')
        {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(Duration::from_secs(20), ended).await.unwrap();
}

#[tokio::test]
async fn files_are_written_listed_and_read_in_parts() {
    let stage = Stage::new("files");
    let tools = stage.open();
    let content = "line\n".repeat(30);
    for path in ["new/a.txt", "b.txt"] {
        call(
            &tools,
            WRITE_FILE,
            json!({ "path": path, "content": content }),
        )
        .await
        .unwrap();
    }
    let read = async |arguments| call(&tools, READ_FILE, arguments).await.unwrap();
    assert_eq!(read(json!({ "path": "" })).await, "b.txt\nnew/\n");
    let whole = stage.0.join("work/new/a.txt");
    assert!(
        read(json!({ "path": whole }))
            .await
            .ends_with("from_line 21.]")
    );
    assert_eq!(
        read(json!({ "path": "b.txt", "from_line": 21 })).await,
        content[100..]
    );
    fs::write(whole, b"\xff\xfea\0").unwrap();
    assert_eq!(read(json!({ "path": "new/a.txt" })).await, "decoded 4");
    let missing = call(&tools, WRITE_FILE, json!({ "path": "b.txt" })).await;
    assert_eq!(
        missing.unwrap_err(),
        "The argument content must be a string."
    );
}

#[tokio::test]
async fn the_file_tools_cannot_leave_the_folder_or_reach_the_home() {
    let stage = Stage::new("escape");
    let (root, work) = (&stage.0, stage.0.join("work"));
    symlink("../secret", work.join("relative")).unwrap();
    symlink(root.join("home"), work.join("folder")).unwrap();
    symlink("../new", work.join("dangling")).unwrap();
    fs::hard_link(root.join("secret"), work.join("hard")).unwrap();
    let tools = stage.open();
    call(&tools, SHELL, json!({ "command": "mkfifo pipe" }))
        .await
        .unwrap();
    let whole = root.join("secret").display().to_string();
    for path in [
        "../secret",
        &whole,
        "relative",
        "folder",
        "folder/new/a",
        "dangling",
        "hard",
        "pipe",
    ] {
        for (tool, arguments) in [
            (READ_FILE, json!({ "path": path })),
            (WRITE_FILE, json!({ "path": path, "content": "x" })),
        ] {
            let done = call(&tools, tool, arguments).await;
            assert!(done.is_err(), "{tool} {path}: {done:?}");
        }
    }
    assert_eq!(fs::read_to_string(root.join("secret")).unwrap(), "secret");
    assert!(!root.join("new").exists() && !root.join("home/new").exists());
    for folder in ["", "home", "home/inner", "work/folder", "secret"] {
        let given = root.join(folder).display().to_string();
        assert!(
            Settings::default()
                .folder(&given, &root.join("home"))
                .is_err(),
            "{folder}"
        );
    }
}

#[tokio::test]
async fn a_command_has_bounded_output_and_leaves_no_process() {
    let stage = Stage::new("shell");
    let tools = stage.open();
    let run = async |command| call(&tools, SHELL, json!({ "command": command })).await;
    assert_eq!(
        run("cat; echo a >&2; exit 3").await.unwrap_err(),
        "a\n\n[exit status: 3]"
    );
    let long = run("head -c 10000000 /dev/zero | tr '\\0' a; echo error")
        .await
        .unwrap();
    assert!(
        long.contains("a\n[9999906 bytes are left out here.]\na") && long.ends_with("error\n"),
        "{long}"
    );
    wait_for_end(&run("sleep 600 & echo $!").await.unwrap()).await;
    let file = stage.0.join("work/pid");
    let started = async {
        while !fs::read_to_string(&file).is_ok_and(|it| it.ends_with('\n')) {
            sleep(Duration::from_millis(20)).await;
        }
    };
    // A new process group.
    let command = "python3 -c 'import os, time; \
                   os.setpgid(0, 0); print(os.getpid(), flush=True); time.sleep(600)' > pid; true";
    tokio::select! {
        done = run(command) => panic!("{done:?}"),
        () = started => {}
    }
    wait_for_end(&fs::read_to_string(file).unwrap()).await;
}

#[tokio::test]
async fn a_command_gets_only_the_basic_variables() {
    let stage = Stage::new("secrets");
    let given = [
        ("LANG", "C"),
        ("HF_TOKEN", "secret"),
        ("http_proxy", "proxy:1"),
        ("HTTPS_PROXY", "anna:secret@proxy:1"),
    ];
    let settings = Settings {
        variables: given
            .map(|it| (it.0.into(), it.1.into()))
            .into_iter()
            .collect(),
        user_folder: Some(stage.0.clone()),
        ..Settings::default()
    };
    let tools = settings.workspace("~/work", &stage.0.join("home")).unwrap();
    // Cargo sets the last one for this process.
    let line = "echo $LANG,$http_proxy,$HTTPS_PROXY,$HF_TOKEN,$CARGO_PKG_NAME";
    let command = json!({ "command": line });
    assert_eq!(
        call(&tools, SHELL, command).await.unwrap(),
        "C,proxy:1,,,\n"
    );
}

#[tokio::test]
async fn a_command_that_runs_out_of_time_keeps_its_output() {
    let stage = Stage::new("late");
    let given = Map::from_iter([("command".to_owned(), json!("echo begun; sleep 600"))]);
    let (limits, decode) = (
        (100, Duration::from_secs(5)),
        Arc::new(|_: &[u8]| Ok(String::new())),
    );
    let ran = stage.open().run((SHELL, &given), limits, decode).await;
    assert_eq!(ran, Ran::TimedOut("begun\n".into()));
}

#[tokio::test]
async fn a_server_runs_while_its_connection_lives() {
    let server = connect(SERVER).await.unwrap();
    let names = server.list().await.unwrap().into_iter().map(|it| it.name);
    assert_eq!(Vec::from_iter(names), ["pid", "shell"]);
    let long = call_server(&server, "shell", json!({})).await;
    assert!(
        long.contains("Hello\n[395 bytes are left out here.]\nHello"),
        "{long}"
    );
    let pid = call_server(&server, "pid", json!({})).await;
    drop(server);
    wait_for_end(&pid).await;
    let broken = connect("raise SystemExit('no key')").await.unwrap_err();
    assert_eq!(broken, "The MCP server echo is not available: no key");
    let unknown = Settings::default().check_names(&["other".into()]);
    assert!(unknown.unwrap_err().to_string().contains("Choose from"));
}

#[tokio::test]
async fn a_server_gets_the_end_of_its_input_then_sigterm_and_is_then_killed() {
    let stage = Stage::new("exit");
    let (server, state) = (connect(SERVER).await.unwrap(), stage.0.join("state"));
    let pid = call_server(&server, "pid", json!({ "state": state })).await;
    drop(server);
    wait_for_end(&pid).await;
    assert_eq!(fs::read_to_string(state).unwrap(), "closed, terminated");
}

#[test]
fn a_call_with_an_argument_that_would_be_ignored_is_refused() {
    for (tool, given, name) in [
        (
            WRITE_FILE,
            r#"{"path":"a","content":"b","append":true}"#,
            "append",
        ),
        (SHELL, r#"{"command":"rm a","cwd":"old"}"#, "cwd"),
        (READ_FILE, r#"{"path":"a","from_line":"7"}"#, "from_line"),
        (READ_FILE, r#"{"path":"a","from_line":-7}"#, "from_line"),
    ] {
        let why = arguments(&built_in(tool).parameters, true, given).unwrap_err();
        assert!(
            why.to_string().contains(&format!("argument {name}")),
            "{why}"
        );
    }
    let given = Map::from_iter([("dry_run".to_owned(), json!(true))]);
    let takes = |schema| arguments::check_names(&schema, &given).is_ok();
    assert!(!takes(json!({ "properties": {} })));
    assert!(!takes(
        json!({ "properties": {}, "additionalProperties": false })
    ));
    assert!(takes(
        json!({ "properties": {}, "additionalProperties": {} })
    ));
    assert!(takes(json!({ "type": "object" })));
}

#[tokio::test]
async fn writing_spares_documents_links_and_permissions_and_expands_the_tilde() {
    use std::os::unix::fs::PermissionsExt;
    let stage = Stage::new("writing");
    let (tools, work) = (stage.open(), stage.0.join("work"));
    let write = async |path| {
        call(
            &tools,
            WRITE_FILE,
            json!({ "path": path, "content": "new" }),
        )
        .await
    };
    for path in [
        "~/a.txt",
        "~",
        "./~/a.txt",
        "~ben/a.txt",
        "$HOME/a.txt",
        "new.DOCX",
    ] {
        assert!(write(path).await.is_err(), "{path}");
    }
    assert_eq!(fs::read_dir(&work).unwrap().count(), 0);
    for old in [
        &b"PK\x03\x04\x14\0"[..],
        b"%PDF-1.4",
        b"\xff\xfea\0",
        br"{\rtf1 a}",
    ] {
        fs::write(work.join("report"), old).unwrap();
        assert!(write("report").await.unwrap_err().contains("plain text"));
        assert_eq!(fs::read(work.join("report")).unwrap(), old);
    }
    let script = work.join("run.sh");
    fs::write(&script, "old").unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o750)).unwrap();
    symlink("run.sh", work.join("link")).unwrap();
    write("~/work/link").await.unwrap();
    assert_eq!(fs::read_to_string(&script).unwrap(), "new");
    assert_eq!(
        script.metadata().unwrap().permissions().mode() & 0o777,
        0o750
    );
    assert_eq!(fs::read_dir(&work).unwrap().count(), 3);
}

#[test]
fn a_command_for_windows_has_one_line() {
    assert!(
        shell::check("cd old\ndel *", true)
            .unwrap_err()
            .contains("one line")
    );
    assert_eq!(
        [shell::check("dir\r\n", true), shell::check("a\nb", false)],
        [Ok(()); 2]
    );
}
