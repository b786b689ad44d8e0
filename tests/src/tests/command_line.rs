//! The command line as README and `--help` promise it.

use super::wall;
use crate::{
    Folder, Node, Process, binary, command, get, json_of, out, pair, refused_with, run, scripted,
    serving, ticket,
};
use serde_json::{Value, json};
use std::fs;
use std::net::TcpListener;
use std::process::Command;

#[test]
fn one_running_node_answers_every_command_in_json() {
    let home = Folder::new();
    // A setting without effect is logged, in the format that was asked for.
    fs::write(home.path().join("config.toml"), "colour = 1\n").unwrap();
    let mut node = scripted(&home, "0", &["--log", "json"]);
    let ends = ["--expires-in", "7d"];
    let before = wall().as_secs();
    let made = json_of(
        &home,
        &[&["ticket", "new", "--name", "x"][..], &ends].concat(),
    );
    let while_made = before..=wall().as_secs();
    let invitation = made["ticket"].as_str().expect("a ticket");
    let listed = || json_of(&home, &["ticket", "list"])["tickets"].take();
    let first = &listed()[0];
    assert_eq!(
        (&first["name"], &first["revoked"]),
        (&json!("x"), &json!(false))
    );
    let seconds = |key: &str| first[key].as_u64().expect("seconds");
    assert!(while_made.contains(&seconds("issued")), "{first}");
    // The seven days begin when the command does, which can be in the second before.
    assert!(
        while_made.contains(&(seconds("expires") - 7 * 86_400)),
        "{first}"
    );
    let key = first["ticket"].as_str().expect("a key");
    let shown = || out(&home, &["ticket", "list"]);
    assert_eq!(shown(), format!("{key} valid x\n"));
    assert_eq!(json_of(&home, &["ticket", "revoke", key])["done"], true);
    assert_eq!(shown(), format!("{key} revoked x\n"));
    assert_eq!(listed()[0]["revoked"], true);
    // The line of a ticket without a name ends with its state.
    let new = run(&home, &["ticket", "new"]);
    let note = String::from_utf8_lossy(&new.stderr).into_owned();
    assert!(note.contains("this computer's own network"), "{note}");
    let ends = |line: &str| line.ends_with(" valid");
    assert_eq!(shown().lines().filter(|line| ends(line)).count(), 1);
    // The ticket itself is accepted in place of its key.
    assert_eq!(out(&home, &["ticket", "revoke", invitation]), "revoked\n");
    assert_eq!(json_of(&home, &["identity", "show"])["node"], *node.id);
    let model = &json_of(&home, &["models"])["models"][0];
    assert_eq!(model["id"], "scripted");
    assert_eq!(out(&home, &["models"]), "scripted\n");
    let version = env!("CARGO_PKG_VERSION");
    assert_eq!(json_of(&home, &["version"])["version"], version);
    assert_eq!(out(&home, &["version"]), format!("mesh-node {version}\n"));
    assert_eq!(json_of(&home, &["config", "show"])["engine"], "llama");
    let models = get(&node.api, "/v1/models").json();
    assert_eq!(models["data"][0]["id"], "scripted");
    let reply = node.answer(3, 4);
    let served_by = reply.header("x-mesh-served-by").expect("a name");
    let shown = out(&home, &["identity", "show"]);
    assert_eq!(shown, format!("{served_by}\n"), "the same text");
    let joined = json_of(Folder::new(), &["join", &ticket(&home)]);
    let networks = json_of(&home, &["status"])["networks"].take();
    assert_eq!(joined["network"], networks[0]["id"]);
    assert_eq!(json_of(&home, &["stop"])["stopped"], true);
    assert!(node.wait());
    assert_eq!(json_of(&home, &["identity", "show"])["node"], *node.id);
    let log = home.log();
    for line in log.lines() {
        let parsed: Result<Value, _> = serde_json::from_str(line);
        assert!(parsed.is_ok_and(|line| line["level"].is_string()), "{line}");
    }
    assert!(log.contains("colour"), "{log}");
}

#[test]
fn the_status_is_the_same_on_the_management_port_and_the_command_line() {
    let a = scripted(&Folder::new(), "0", &[]);
    let b = scripted(&Folder::new(), "0", &["--join", &ticket(&a)]);
    for node in [&a, &b] {
        node.wait_for_providers(1);
    }
    for node in [&a, &b] {
        let (status, answer) = calm(node, || steady(json_of(node, &["status"])));
        assert_eq!(answer, status);
        assert_eq!(answer["ready"], true);
    }
    let (status, text) = calm(&b, || out(&b, &["status"]));
    let word = |value: &Value| value.as_str().expect("a text").to_owned();
    let mut expected = vec![
        format!("name       {}", word(&status["name"])),
        format!("version    {} (boot 1)", env!("CARGO_PKG_VERSION")),
        "ready      yes".to_owned(),
        format!("api        http://{}/v1", b.api),
        format!("management http://{}", b.console),
        format!("node       {}", b.id),
    ];
    let networks = status["networks"].as_array().expect("networks");
    assert_eq!(networks.len(), 2);
    expected.extend(networks.iter().map(|network| {
        let (id, members, active) = (
            word(&network["id"]),
            &network["members"],
            &network["active"],
        );
        let name = word(&network["name"]);
        let line = format!("{name}: members {members} active {active} accepting available");
        format!("network    {line}\n           id {id}")
    }));
    let peer = &status["peers"][0];
    let path = word(&peer["path"]);
    expected.push(format!(
        "peer       {}: active {path} rtt µs available",
        word(&peer["name"])
    ));
    expected.push(format!("           id {}", a.id));
    let hardware = peer["hardware"].as_array().expect("a list");
    let hardware: Vec<String> = hardware.iter().map(word).collect();
    assert!(hardware.iter().any(|line| line.ends_with("GiB memory")));
    expected.push(format!("           {}", hardware.join(", ")));
    expected.push("model      scripted  scripted:text".to_owned());
    expected.push("device     local engine: ready running 0 waiting 0 at once 2048\n".to_owned());
    // The round-trip time varies.
    let (before, after) = text.split_once(" rtt ").expect("a peer");
    let after = after.trim_start_matches(|c: char| c.is_ascii_digit());
    assert_eq!(format!("{before} rtt{after}"), expected.join("\n"));
}

#[test]
fn logs_have_the_form_of_the_flag_else_of_the_file_else_are_for_people() {
    for (file, flags, is_json) in [
        ("", &[][..], false),
        ("log = 'json'", &[], true),
        ("log = 'json'", &["--log", "pretty"], false),
        ("log = 'pretty'", &["--log", "json"], true),
    ] {
        let home = Folder::new();
        let config = format!("colour = 1\n{file}");
        fs::write(home.path().join("config.toml"), config).unwrap();
        let log = scripted(&home, "0", flags).home.log();
        let line = log.lines().find(|line| line.contains("colour"));
        let line = line.expect("a line on the unknown key");
        let parsed = serde_json::from_str::<Value>(line);
        assert_eq!(parsed.is_ok(), is_json, "{file} {flags:?}: {line}");
        assert!(!log.contains('\u{1b}'), "colours in a file: {log}");
    }
}

/// A build without llama.cpp is a fault of its own.
#[test]
#[cfg(feature = "llama")]
fn the_doctor_names_what_is_wrong_and_fails_for_faults_alone() {
    let home = Folder::new();
    let down = run(&home, &["doctor"]);
    let answer = String::from_utf8(down.stdout).unwrap();
    assert!(!down.status.success(), "{answer}");
    assert!(
        answer.contains("fault    node: ") && answer.contains("mesh-node serve"),
        "{answer}"
    );
    let node = Node::serve(&home, &[]);
    let up = run(&node, &["doctor", "--json"]);
    assert!(up.status.success(), "{up:?}");
    let answer: Value = serde_json::from_slice(&up.stdout).unwrap();
    let findings = answer["findings"].as_array().unwrap();
    let models = findings.iter().find(|finding| finding["about"] == "models");
    let models = models.expect("one on models");
    assert_eq!(models["level"], "warning");
    assert!(models["next"].as_str().unwrap().contains("--model"));
    let mut engine = findings
        .iter()
        .filter(|finding| finding["about"] == "engine");
    let confined = engine.any(|it| {
        it["evidence"]
            .as_str()
            .unwrap()
            .contains("starts no program")
    });
    assert_eq!(confined, cfg!(feature = "llama"), "{answer}");
}

/// A status without the figures that always change.
fn steady(mut status: Value) -> Value {
    assert!(status["uptime_ms"].take().is_u64(), "{status}");
    for peer in status["peers"].as_array_mut().expect("peers") {
        assert!(peer["rtt_us"].take().is_u64(), "{peer}");
    }
    status
}

/// A node's status, and what is read of it meanwhile. Keep-alives and load reports go on, so both
/// show the same state only where the status is the same before and after.
fn calm<T>(node: &Node, read: impl Fn() -> T) -> (Value, T) {
    let look = |_| {
        let (before, found) = (steady(node.status()), read());
        (before == steady(node.status())).then_some((before, found))
    };
    (0..100).find_map(look).expect("a calm moment")
}

/// Starts a node; returns what it prints up to its last line.
fn started(home: &Folder, more: &[&str], ports: [u16; 2], last: &str) -> (Process, String) {
    let arguments = [&["serve", "--listen", "127.0.0.1:0"][..], more].concat();
    let mut serve = command(home, &arguments);
    serve.env("MESH_API_PORT", ports[0].to_string());
    serve.env("MESH_CONSOLE_PORT", ports[1].to_string());
    let (process, lines) = Process::start(home, &mut serve);
    let mut text = String::new();
    while !text.lines().last().is_some_and(|line| line.contains(last)) {
        text += &lines.wait_for_line();
        text.push('\n');
    }
    (process, text)
}

/// Two ports that were free a moment ago.
fn free_ports() -> [u16; 2] {
    let held = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    held.map(|held| held.local_addr().unwrap().port())
}

#[test]
fn a_node_without_a_model_is_ready_on_the_ports_of_the_environment_and_says_how_to_add_one() {
    let home = Folder::new();
    let ports = free_ports();
    let [api, console] = ports.map(|port| format!("127.0.0.1:{port}"));
    let (node, text) = started(&home, &[], ports, "ready");
    let hints = text.lines().filter(|line| line.contains("--model builtin"));
    let hints: Vec<String> = hints.map(str::to_owned).collect();
    assert_eq!(hints.len(), 1, "{text}");
    for line in [
        format!("api http://{api}/v1"),
        format!("management http://{console}"),
        "ready".to_owned(),
    ] {
        assert!(text.lines().any(|answer| answer == line), "{line}: {text}");
    }
    for address in [&api, &console] {
        assert_eq!(get(address, "/readyz").status, 200, "{address}");
    }
    let nothing = json!({ "models": [], "availability": [] });
    assert_eq!(json_of(&home, &["models"]), nothing);
    drop(node);
    // A flag wins; the ports that the system assigned are printed, as JSON on one line.
    let flags = ["--json", "--api", "127.0.0.1:0", "--console", "127.0.0.1:0"];
    let (node, text) = started(&home, &flags, ports, "}");
    let answer: Value = serde_json::from_str(text.trim_end()).unwrap();
    assert_eq!(answer["node"], out(&home, &["identity", "show"]).trim_end());
    assert_eq!(answer["ready"], true, "{answer}");
    assert_eq!(answer["models"], json!([]));
    assert_eq!(answer["hint"], hints[0]);
    let address = |key: &str| {
        let url = answer[key].as_str().expect("a url").trim_end_matches("/v1");
        url.trim_start_matches("http://").to_owned()
    };
    for (key, other) in [("api", &api), ("management", &console)] {
        assert!(address(key) != *other && !address(key).ends_with(":0"));
        assert_eq!(get(&address(key), "/readyz").status, 200);
    }
    drop(node);
    let model = ["--engine", "scripted", "--model", "scripted"];
    let (_node, text) = started(&home, &[&flags[..], &model].concat(), ports, "}");
    let answer: Value = serde_json::from_str(text.trim_end()).unwrap();
    assert_eq!(answer["models"], json!(["scripted"]));
    assert_eq!(answer["hint"], Value::Null);
}

#[test]
fn a_port_of_the_environment_replaces_that_of_the_file_and_keeps_its_address() {
    let home = Folder::new();
    fs::write(home.path().join("config.toml"), "api = '[::1]:7'\n").unwrap();
    let output = command(&home, &["config", "show", "--json"])
        .env("MESH_API_PORT", "8001")
        .env("MESH_CONSOLE_PORT", "8002")
        .output()
        .unwrap();
    let shown: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(shown["api"], "[::1]:8001");
    assert_eq!(shown["console"], "127.0.0.1:8002");
}

#[test]
fn init_makes_a_home_once_and_loses_nothing_at_the_second_time() {
    let folder = Folder::new();
    let home = folder.path().join("deep/home");
    let first = json_of(&home, &["init"]);
    for name in ["identity/node.key", "config.toml", "state.redb"] {
        assert!(home.join(name).is_file(), "{name}");
    }
    fs::write(home.join("config.toml"), "engine = 'scripted'\n").unwrap();
    assert_eq!(json_of(&home, &["init"]), first);
    let text = fs::read_to_string(home.join("config.toml")).unwrap();
    assert_eq!(text, "engine = 'scripted'\n");
    let said = out(&home, &["init"]);
    let node = first["node"].as_str().unwrap();
    assert!(said.ends_with(&format!("node {node}\n")), "{said}");
    assert_eq!(out(&home, &["config", "check"]), "ok\n");
}

#[test]
fn the_check_says_in_json_what_is_wrong() {
    let home = Folder::new();
    for (text, ok, keys, error) in [
        ("", true, json!([]), None),
        ("modles = []", false, json!(["modles"]), None),
        ("api = 5.5", false, json!([]), Some("api = 5.5")),
        ("x = 1\nmodels = ['y']", false, json!(["x"]), Some("models")),
    ] {
        fs::write(home.path().join("config.toml"), text).unwrap();
        let output = run(&home, &["config", "check", "--json"]);
        assert_eq!(output.status.success(), ok, "{text}");
        let answer: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(
            (&answer["ok"], &answer["unknown_keys"]),
            (&ok.into(), &keys)
        );
        match error {
            None => assert_eq!(answer["error"], Value::Null),
            Some(part) => assert!(answer["error"].as_str().unwrap().contains(part), "{answer}"),
        }
    }
}

#[test]
fn words_that_make_no_sense_are_refused_before_anything_is_done() {
    let node = scripted(&Folder::new(), "0", &[]);
    for (arguments, hint) in [
        (&["ticket", "revoke", "nonsense"][..], "invitation"),
        (&["ticket", "new", "--expires-in", "soon"], "30m"),
        (&["ticket", "new", "--expires-in", "7"], "30m"),
        (&["ticket", "new", "--expires-in", "ü"], "30m"),
        (
            &["ticket", "new", "--expires-in", "99999999999999999d"],
            "30m",
        ),
    ] {
        refused_with(&node, arguments, hint);
    }
    assert_eq!(json_of(&node, &["ticket", "list"])["tickets"], json!([]));
}

#[test]
fn arguments_that_are_no_text_are_an_error_and_no_panic() {
    use std::os::unix::ffi::OsStrExt;
    let word = std::ffi::OsStr::from_bytes(b"\xff");
    let output = Command::new(binary("mesh-node"))
        .arg(word)
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(2), "{output:?}");
}

#[test]
fn the_status_names_a_member_that_is_not_reached_and_says_why() {
    let (mut a, b) = pair("0");
    b.wait_for_providers(1);
    a.signal("TERM");
    assert!(a.wait(), "it stops gracefully");
    let unreached = |status: &Value| -> Vec<Value> {
        let networks = status["networks"].as_array().into_iter().flatten();
        let lists = networks.filter_map(|network| network["unreached"].as_array());
        lists.flatten().cloned().collect()
    };
    b.wait_for("who is away", |status| unreached(status).len() == 1);
    assert_eq!(unreached(&b.status())[0]["node"], a.id);
    let (text, why) = (
        out(&b, &["status"]),
        "it does not answer at any known address",
    );
    let status = b.status();
    let name = status["names"][&a.id].as_str().expect("a name");
    let line = format!("\n           not reached: {name}: {why}\n");
    assert!(text.contains(&line), "{text}");
}

#[test]
fn the_flags_of_a_running_node_are_shown_with_its_configuration() {
    let home = Folder::new();
    let mut serve = serving(&home, &["--context", "4096"]);
    // A variable is named beside the flag that wins over it.
    serve.env("MESH_API_PORT", "8001");
    serve.env("MESH_CONSOLE_PORT", "8002");
    let mut node = Node::start(&home, &mut serve);
    let shown = out(&home, &["config", "show"]);
    let flags = shown.lines().last().expect("a line");
    let variables = "MESH_API_PORT=8001 MESH_CONSOLE_PORT=8002";
    let named = ["was started with", "--context 4096", variables];
    assert!(named.iter().all(|word| flags.contains(word)), "{shown}");
    let of_json = json_of(&home, &["config", "show"])["flags_in_use"].to_string();
    assert!(of_json.contains(r#""--context","4096""#), "{of_json}");
    node.signal("TERM");
    assert!(node.wait());
    let shown = out(&home, &["config", "show"]);
    assert!(!shown.contains("4096"), "{shown}");
}

#[test]
fn members_see_a_pause_and_a_cap_and_an_invitation_names_its_computers() {
    let a = scripted(&Folder::new(), "0", &[]);
    let b = Node::serve(&Folder::new(), &["--join", &ticket(&a)]);
    b.wait_for_providers(1);
    let tickets = json_of(&a, &["ticket", "list"]);
    let mut tickets = tickets["tickets"].as_array().expect("a list").iter();
    assert!(tickets.any(|it| it["computers"] == json!([b.id])));

    let page = super::rules::Client::page(&b);
    out(&a, &["network", "set", "at-once", "2"]);
    out(&a, &["pause"]);
    crate::until("the pause and the cap arrive", || {
        let computers = page.send("GET", "/api/computers", "").json();
        out(&b, &["members"]).contains(" paused ") && computers["computers"][&a.id]["at_once"] == 2
    });
    assert!(out(&a, &["members"]).contains("this computer, paused"));
}

#[test]
fn a_join_fails_if_it_is_refused_and_is_pending_if_nobody_answers() {
    let [owner, joiner, late] = [(); 3].map(|()| Node::serve(&Folder::new(), &[]));
    let [revoked, valid] = [(); 2].map(|()| crate::ticket(&owner));
    out(&owner, &["ticket", "revoke", &revoked]);
    let refusal = run(&joiner, &["join", &revoked]);
    assert!(crate::why_failed(&refusal).contains("refused") && refusal.stdout.is_empty());
    assert!(out(&joiner, &["join", &valid]).starts_with("joined "));
    drop(owner);
    assert!(out(&late, &["join", &valid]).starts_with("pending "));
    assert_eq!(json_of(Folder::new(), &["join", &valid])["pending"], true);
}

#[test]
fn a_revoked_ticket_does_not_replace_a_working_one() {
    let owner = Node::serve(&Folder::new(), &[]);
    let [revoked, valid] = [(); 2].map(|()| crate::ticket(&owner));
    let [mut member, removed] =
        [&valid, &revoked].map(|it| Node::serve(&Folder::new(), &["--join", it]));
    let has_peers = |node: &Node, count| {
        crate::until("its peers are right", || {
            json_of(node, &["status"])["peers"]
                .as_array()
                .unwrap()
                .len()
                == count
        });
    };
    has_peers(&member, 2);
    out(&owner, &["ticket", "revoke", &revoked]);
    has_peers(&member, 1);
    drop(removed);
    crate::refused_with(&member, &["join", &revoked], "was revoked");
    let start = super::household::power_cut(&mut member);
    crate::refused_with(&member.home, &["join", &revoked], "was revoked");
    has_peers(&start(), 1);
}
