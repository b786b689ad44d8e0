//! Prompts, permissions and settings among real processes.

use crate::{Folder, Node, get, json_of, out, refused_with, ticket, until};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

/// How often a node is killed while a client writes to it.
const KILLS: u64 = 200;
/// A home with more prompts is replaced: a node publishes only so many.
const PROMPTS_MAX: usize = 150;

/// What a node shows, without the fields that depend on the node that is asked.
fn shown(node: &Node, path: &str) -> Value {
    let mut body = get(&node.console, path).json();
    for list in ["prompts", "permissions"] {
        for row in body[list].as_array_mut().into_iter().flatten() {
            let row = row.as_object_mut().expect("a row");
            for own in ["mine", "own", "tightened_by"] {
                row.remove(own);
            }
        }
    }
    body
}

fn agree(nodes: &[&Node], path: &str) -> bool {
    let first = shown(nodes[0], path);
    nodes[1..].iter().all(|node| shown(node, path) == first)
}

fn ids(node: &Node) -> BTreeSet<String> {
    let body = get(&node.console, "/api/prompts").json();
    let rows = body["prompts"].as_array().expect("prompts").clone();
    let id = |row: &Value| row["id"].as_str().expect("an id").to_owned();
    rows.iter().map(id).collect()
}

fn add((node, name): (&Node, &str)) -> String {
    let prompt = ["--name", name, "--system", "You are it"];
    let id = out(node, &[&["prompts", "add"][..], &prompt].concat());
    id.trim_end().to_owned()
}

fn set_shell(node: &Node, flags: &[&str]) {
    let set = ["permissions", "set", "shell"];
    out(node, &[&set[..], flags].concat());
}

#[test]
fn who_joins_later_holds_everything_and_who_was_away_brings_nothing_back() {
    let a = Node::serve(&Folder::new(), &[]);
    let invitation = ticket(&a);
    let join = |home: &Folder| Node::serve(home, &["--join", &invitation]);
    let [b, mut c] = [(); 2].map(|()| join(&Folder::new()));
    a.wait_for_peers(2);
    let [first, second, third] = [(&a, "first"), (&b, "second"), (&c, "third")].map(add);
    set_shell(&c, &["--mode", "denied"]);
    let all = BTreeSet::from([&first, &second, &third].map(String::clone));
    until("three hold three", || {
        [&a, &b, &c].iter().all(|node| ids(node) == all)
    });
    // The fourth joins long after everything was published.
    let d = join(&Folder::new());
    until("the fourth holds them", || ids(&d) == all);
    until("and the permission", || {
        out(&d, &["permissions", "check", "shell", "ls"]) == "refuse\n"
    });
    // One is away while others edit and delete.
    c.kill();
    out(&b, &["prompts", "edit", &first, "--name", "edited"]);
    out(&a, &["prompts", "remove", &second]);
    out(&d, &["prompts", "remove", &third]);
    let left = BTreeSet::from([first.clone()]);
    until("three know", || {
        [&a, &b, &d].iter().all(|node| ids(node) == left)
    });
    let c = join(&c.home);
    let everybody = [&a, &b, &c, &d];
    until("all agree", || {
        agree(&everybody, "/api/prompts") && agree(&everybody, "/api/permissions")
    });
    assert_eq!(ids(&c), left);
    let name = |node: &Node| json_of(node, &["prompts", "show", &first])["name"].take();
    assert!(everybody.iter().all(|node| name(node) == "edited"));
}

#[test]
fn the_gate_is_the_strictest_setting_and_a_user_loosens_it_here() {
    let a = Node::serve(&Folder::new(), &[]);
    let b = Node::serve(&Folder::new(), &["--join", &ticket(&a)]);
    b.wait_for_peers(1);
    let check = |node: &Node| out(node, &["permissions", "check", "shell", "git status"]);
    assert_eq!(check(&a), "ask\n");
    set_shell(&a, &["--mode", "ask", "--always-accept", "git status"]);
    assert_eq!(check(&a), "run\n");
    // No node loosens it for another.
    until("b has heard", || {
        let all = get(&b.console, "/api/permissions").json();
        all["permissions"][0].is_object()
    });
    assert_eq!(check(&b), "ask\n");
    set_shell(&b, &["--mode", "denied"]);
    until("a is tightened", || check(&a) == "refuse\n");
    let shown = out(&a, &["permissions", "show"]);
    let words = format!("shell denied, set here to ask, tightened by {}\n", b.id);
    assert_eq!(shown, words);
    out(&a, &["network", "set", "trusted", "none"]);
    assert_eq!(check(&a), "run\n");
    out(&a, &["network", "set", "trusted", &b.id]);
    assert_eq!(check(&a), "refuse\n");
    set_shell(&b, &["--unset"]);
    until("a has its own again", || check(&a) == "run\n");
}

/// Asks the management API of a node.
fn asks(node: &Node, method: &str, path: &str, body: &Value) -> (u16, Value) {
    let reply = super::rules::Client::page(node).send(method, path, &body.to_string());
    (reply.status, reply.json())
}

#[test]
fn the_management_api_keeps_prompts() {
    let node = Node::serve(&Folder::new(), &[]);
    let ask = |method: &str, path: &str, body: Value| asks(&node, method, path, &body);
    let new = json!({ "name": "Tutor", "system": "Slowly" });
    let (status, made) = ask("POST", "/api/prompts", new);
    assert_eq!(status, 201);
    let id = made["id"].as_str().expect("an id");
    let path = format!("/api/prompts/{id}");
    assert_eq!(ask("PATCH", &path, json!({ "user": "Begin" })).0, 200);
    let (_, row) = ask("GET", &path, Value::Null);
    let of = |key: &str| row[key].as_str().unwrap_or_default().to_owned();
    assert_eq!(
        [of("name"), of("system"), of("user")],
        ["Tutor", "Slowly", "Begin"]
    );
    assert_eq!(row["mine"], true);
    for (body, status) in [
        (json!({ "id": id, "name": "x" }), 409),
        (json!({ "nme": "x" }), 400),
        (json!({}), 400),
    ] {
        assert_eq!(ask("POST", "/api/prompts", body).0, status);
    }
    assert_eq!(ask("PATCH", &path, json!({ "id": "another" })).0, 400);
    assert_eq!(ask("PATCH", &path, json!({})).0, 400);
    assert_eq!(ask("DELETE", &path, Value::Null).0, 200);
    assert_eq!(ask("GET", &path, Value::Null).0, 404);
    assert_eq!(ask("DELETE", &path, Value::Null).0, 404);
}

#[test]
fn the_management_api_keeps_permissions_and_settings() {
    let node = Node::serve(&Folder::new(), &[]);
    let ask = |method: &str, path: &str, body: Value| asks(&node, method, path, &body);
    let tool = "/api/permissions/write%20file";
    let setting = json!({ "mode": "ask", "always_accept": ["notes.txt"] });
    assert_eq!(ask("PUT", tool, setting.clone()).0, 200);
    assert_eq!(ask("GET", tool, Value::Null).1["own"], setting);
    assert_eq!(ask("PUT", tool, json!({ "mode": "maybe" })).0, 400);
    assert_eq!(ask("PUT", tool, json!({})).0, 400);
    let check = format!("{tool}/check");
    for (command, decision) in [("notes.txt", "run"), ("other", "ask")] {
        let (_, answer) = ask("POST", &check, json!({ "command": command }));
        assert_eq!(answer["decision"], decision);
    }
    // The command line shows what the API set.
    let shown = json_of(&node, &["permissions", "show", "write file"]);
    assert_eq!(shown["own"], setting);
    assert_eq!(ask("DELETE", tool, Value::Null).0, 200);
    assert_eq!(ask("GET", tool, Value::Null).1["own"], Value::Null);
    let changes = json!({ "auto_gossip": false, "prompts": "own", "trusted": [] });
    let (_, mut settings) = ask("PATCH", "/api/network", changes.clone());
    assert_eq!(json_of(&node, &["network", "show"]), settings);
    let network = settings["network"].take();
    let network = network.as_str().expect("an id");
    let path = format!("/api/network?network={network}");
    let (_, named) = ask("GET", &path, Value::Null);
    assert_eq!(named["prompts"], changes["prompts"]);
    for trusted in [json!(["nobody"]), json!("some")] {
        let body = json!({ "trusted": trusted });
        assert_eq!(ask("PATCH", "/api/network", body).0, 400);
    }
    let nonsense = "/api/network?network=nonsense";
    assert_eq!(ask("GET", nonsense, Value::Null).0, 400);
    assert_eq!(ask("POST", "/api/network", json!({})).0, 405);
}

#[test]
fn of_two_edits_at_once_neither_is_lost() {
    let node = Node::serve(&Folder::new(), &[]);
    let path = "/api/permissions/shell";
    for round in 0..30 {
        let command = format!("round {round}");
        let mode = ["denied", "accept_all"][round % 2];
        std::thread::scope(|both| {
            let edits = [
                json!({ "mode": mode }),
                json!({ "always_accept": [command] }),
            ];
            for edit in edits {
                let node = &node;
                both.spawn(move || assert_eq!(asks(node, "PUT", path, &edit).0, 200));
            }
        });
        let own = asks(&node, "GET", path, &Value::Null).1["own"].take();
        assert_eq!(own, json!({ "mode": mode, "always_accept": [command] }));
    }
}

#[test]
fn what_members_wrote_begins_no_line_of_its_own() {
    let node = Node::serve(&Folder::new(), &[]);
    let name = json!({ "id": "p", "name": "one\ntwo\u{1b}[2J" });
    assert_eq!(asks(&node, "POST", "/api/prompts", &name).0, 201);
    let listed = out(&node, &["prompts", "list"]);
    assert_eq!(listed, "p one\u{fffd}two\u{fffd}[2J mine\n");
}

#[test]
fn what_cannot_be_done_is_a_clear_sentence() {
    let home = Folder::new();
    refused_with(&home, &["prompts", "list"], "mesh-node is not running in");
    let node = Node::serve(&home, &[]);
    let long = "x".repeat(4_000);
    let elsewhere = messages::NetworkId([7; 32]).to_string();
    for (arguments, why) in [
        (
            &["prompts", "edit", "no", "--name", "x"][..],
            "There is no prompt called no",
        ),
        (&["prompts", "remove", "no"], "There is no prompt called no"),
        (&["prompts", "show", "no"], "There is no prompt called no"),
        (
            &["prompts", "add", "--name", "x", "--system", &long],
            "the limit is 3072 bytes",
        ),
        (&["permissions", "set", "shell"], "Nothing to change"),
        (
            &["network", "set", "auto-gossip", "maybe"],
            "auto-gossip on|off",
        ),
        (
            &["network", "set", "trusted", "me,you"],
            "ids separated by commas",
        ),
        (
            &["prompts", "list", "--network", "?"],
            "Could not identify the network",
        ),
        (
            &["prompts", "list", "--network", &elsewhere],
            "not in that network",
        ),
    ] {
        refused_with(&node, arguments, why);
    }
    assert_eq!(json_of(&node, &["network", "show"])["standby"], false);
    for (chosen, is_on) in [("off", false), ("on", true)] {
        out(&node, &["network", "set", "standby", chosen]);
        assert_eq!(json_of(&node, &["network", "show"])["standby"], is_on);
        out(&node, &["network", "set", "auto-gossip", chosen]);
        assert_eq!(json_of(&node, &["network", "show"])["auto_gossip"], is_on);
    }
}

/// A client that adds prompts until its node is gone; returns those that were acknowledged. It
/// reports each answer.
fn tell_until_it_dies(console: &str, key: &str, answered: &Sender<()>) -> Vec<String> {
    let body = json!({ "name": "x", "system": "y" }).to_string();
    let add = || {
        crate::try_request(
            console,
            ("POST", "/api/prompts"),
            &[("x-api-key", key)],
            &body,
        )
        .ok()
    };
    let replies = std::iter::from_fn(add).inspect(|_| answered.send(()).expect("a listener"));
    let added = replies.take_while(|reply| reply.status == 201);
    let id = |reply: crate::Reply| reply.json()["id"].as_str().expect("an id").to_owned();
    added.map(id).collect()
}

#[test]
fn nothing_that_was_acknowledged_is_lost_in_two_hundred_kills() {
    let mut home = Folder::new();
    let mut acknowledged = BTreeSet::new();
    for kill in 0..KILLS {
        let mut node = Node::serve(&home, &[]);
        let known = ids(&node);
        let lost: Vec<_> = acknowledged.difference(&known).collect();
        assert!(lost.is_empty(), "kill {kill}: {lost:?}");
        if known.len() > PROMPTS_MAX {
            (home, acknowledged) = (Folder::new(), BTreeSet::new());
            node = Node::serve(&home, &[]);
        }
        let (console, (answered, answers)) = (node.console.clone(), channel());
        let key = node.log_in();
        let client = std::thread::spawn(move || tell_until_it_dies(&console, &key, &answered));
        // The time counts from the first answer, so each kill has something to lose, however slow
        // the machine is.
        answers.recv().expect("an answer");
        std::thread::sleep(Duration::from_micros(kill * 7_919 % 20_000));
        node.kill();
        let added = client.join().expect("a client");
        assert!(!added.is_empty(), "kill {kill}");
        acknowledged.extend(added);
    }
}
