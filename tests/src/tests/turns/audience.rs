//! Who sees a chat, its documents and the results of its calls.

use super::{ID, Tab, call, has_text, nobody_is_asked, script, state, stored, with_shell};
use crate::tests::household::{anna, home, joined, link, requests};
use crate::tests::linked::link_chats;
use crate::tests::{build_lan, in_own_network};
use crate::{Folder, Node, json_lines, out, scripted, until};
use serde_json::{Value, json};
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

/// An upstream server with the models `embed` and `other`.
#[derive(Clone)]
struct Server {
    url: String,
    /// The requests that it has got, and how many it answers before it fails.
    asked: Arc<AtomicUsize>,
    most: Arc<AtomicUsize>,
}

impl Server {
    fn at(host: &str) -> Self {
        let listener = TcpListener::bind((host, 0)).unwrap();
        let server = Self {
            url: format!("http://{}", listener.local_addr().unwrap()),
            asked: Arc::default(),
            most: Arc::new(usize::MAX.into()),
        };
        let shared = server.clone();
        thread::spawn(move || {
            for connection in listener.incoming().flatten() {
                let server = shared.clone();
                thread::spawn(move || server.answer(connection));
            }
        });
        server
    }

    fn asked(&self) -> usize {
        self.asked.load(Ordering::SeqCst)
    }

    fn answer(&self, mut connection: TcpStream) -> Option<()> {
        let (mut reader, mut head) = (BufReader::new(connection.try_clone().ok()?), String::new());
        while !head.ends_with("\r\n\r\n") {
            reader.read_line(&mut head).ok().filter(|it| *it > 0)?;
        }
        let head = head.to_ascii_lowercase();
        let length = head.split_once("content-length: ");
        let length = length.and_then(|it| it.1.lines().next()?.parse().ok());
        reader.read_exact(&mut vec![0; length.unwrap_or(0)]).ok()?;
        let text = r#"{"choices":[{"delta":{"content":"Hello."},"finish_reason":"stop"}]}"#;
        let (status, body) = if head.starts_with("get /v1/models ") {
            (
                200,
                r#"{"data":[{"id":"embed"},{"id":"other"}]}"#.to_owned(),
            )
        } else if !head.starts_with("post /v1/") {
            (404, String::new())
        } else if self.asked.fetch_add(1, Ordering::SeqCst) >= self.most.load(Ordering::SeqCst) {
            (400, r#"{"error":{"message":"broken"}}"#.to_owned())
        } else if head.starts_with("post /v1/embeddings ") {
            (200, r#"{"data":[{"embedding":[1.0,0.5]}]}"#.to_owned())
        } else {
            (200, format!("data: {text}\n\ndata: [DONE]\n\n"))
        };
        let head = format!("HTTP/1.1 {status} -\r\nconnection: close\r\n\r\n");
        connection.write_all((head + &body).as_bytes()).ok()
    }
}

/// Anna's tower, and Ben's computer with an embedding model.
fn with_embedder() -> (Node, Node, Server) {
    let (anna, server) = (anna(), Server::at("127.0.0.1"));
    let ben = Node::serve(&home(None, "pc"), &["--upstream", &server.url]);
    out(&ben, &["join", &link(&anna, "ben")]);
    anna.wait_for_model("embed", true);
    (anna, ben, server)
}

/// A turn whose diary has to be searched. It has a few dozen passages.
fn about_a_diary(mut turn: Value, year: u32) -> Value {
    let days =
        String::from_iter((0..1_200).map(|day| format!("Day {day} of {year}: it rained.\n")));
    let diary = format!("Read it.\n\n<document name=\"diary\">\n{days}</document>");
    let filler = (1..200).map(
        |at| json!({ "role": (["user", "assistant"][at % 2]), "content": "a1 ".repeat(3_000) }),
    );
    let first = json!({ "role": "user", "content": diary });
    turn["messages"] = [first].into_iter().chain(filler).collect();
    turn
}

#[test]
fn a_search_keeps_to_the_networks_of_auto_and_is_part_of_its_question() {
    let (anna, ben, server) = with_embedder();
    let turn = about_a_diary(
        json!({ "question": "When did it rain?", "max_tokens": 4 }),
        1,
    );
    out(&anna, &["network", "set", "auto", "off"]);
    let answer = Tab::of(&anna).run(turn.clone(), nobody_is_asked)["answer"].take();
    assert!(answer["notes"]["passages"].is_array(), "{answer}");
    let mut there = turn.clone();
    there["settings"] = json!({ "model": "scripted", "only": ben.id });
    Tab::of(&anna).run(there, nobody_is_asked);
    assert_eq!(
        (server.asked(), &answer["by"]),
        (0, &json!("scripted, on anna’s tower"))
    );

    out(&anna, &["network", "set", "auto", "on"]);
    let answer = Tab::of(&anna).run(turn, nobody_is_asked)["answer"].take();
    assert_eq!(answer["notes"]["ranked_by"], "embed");
    assert_eq!(
        answer["by"],
        "scripted, on anna’s tower; also seen by ben’s pc"
    );
    assert!(server.asked() > 20);
    until("the passages are counted", || {
        !requests(&ben, "model", "embed").is_null()
    });
    assert_eq!(requests(&ben, "model", "embed"), 0);
}

#[test]
fn an_embedding_computer_that_fails_is_named_and_suspends_always() {
    let ((anna, _ben, server), folder) = (with_embedder(), Folder::new());
    out(
        &anna,
        &["permissions", "set", "shell", "--mode", "accept-all"],
    );
    server.most.store(3, Ordering::SeqCst);
    let view = Tab::of(&anna).run(about_a_diary(with_shell(&folder, "true"), 2), |approval| {
        assert!(
            approval["by"].as_str().unwrap().contains("ben’s pc"),
            "{approval}"
        );
        "no"
    });
    assert_eq!(
        (state(&view), &view["answer"]["notes"]["ranked_by"]),
        (&json!("declined"), &Value::Null)
    );
    assert_eq!(
        view["answer"]["by"],
        "scripted, on anna’s tower; also seen by ben’s pc"
    );
}

/// Anna's tower, Ben's computer, both with the model, and Anna's laptop, linked to the tower.
fn household(rate: &str) -> (Node, Node, Node) {
    let tower = scripted(&home(Some("anna"), "tower"), rate, &[]);
    out(&tower, &["network", "set", "name", "Home"]);
    let ben = scripted(&home(None, "pc"), rate, &[]);
    out(&ben, &["join", &link(&tower, "ben")]);
    let laptop = joined("laptop", &link(&tower, "anna"));
    laptop.wait_for_providers(2);
    link_chats(&tower, &laptop);
    (tower, ben, laptop)
}

/// Begins a turn at this provider, while the other one is paused.
fn begin_without(other: &Node, tab: &Tab, turn: Value) -> impl Iterator<Item = Value> + use<> {
    out(other, &["pause"]);
    let mut lines = tab.begin(turn);
    assert!(lines.any(|it| {
        it["answer"]["by"]
            .as_str()
            .is_some_and(|it| it.contains(", on "))
    }));
    out(other, &["resume"]);
    lines
}

fn choose_only_mine(tab: &Tab) {
    let parent = tab.stored()["ids"][0].take();
    let change = json!({ "parent": parent, "messages": [], "settings": { "only": "mine" } });
    let path = format!("/console/chat/conversations/{ID}/messages");
    assert_eq!(tab.0.send("POST", &path, &change.to_string()).status, 200);
}

#[test]
fn only_mine_applies_to_a_running_answer() {
    let (mut tower, ben, laptop) = household("20");
    let (tab, long) = (
        Tab::of(&laptop),
        stored(json!({ "question": "Hello", "max_tokens": 2_000 })),
    );
    let mut lines = begin_without(&tower, &tab, long.clone());
    laptop.wait_for_providers(2);
    choose_only_mine(&tab);
    let has_moved = |it: &Value| it["status"] == "anna’s tower took over from ben’s pc.";
    let view = lines.find(has_moved).unwrap();
    tab.post(&view, "stop", &json!({}));
    assert_eq!(
        lines.last().unwrap()["answer"]["notes"]["ending"],
        "stopped"
    );

    let mut lines = begin_without(&ben, &tab, long);
    assert!(lines.any(|it| has_text(&it)));
    laptop.wait_for_providers(2);
    let before = requests(&ben, "model", "scripted");
    choose_only_mine(&tab);
    tower.kill();
    assert_eq!(lines.last().unwrap()["answer"]["notes"]["ending"], "failed");
    assert_eq!(requests(&ben, "model", "scripted"), before);
}

#[test]
fn a_link_from_a_backup_is_not_mine_until_it_is_confirmed() {
    let (tower, outside, home) = (anna(), Folder::new(), Folder::new());
    let mut laptop = joined("laptop", &link(&tower, "anna"));
    link_chats(&tower, &laptop);
    let backup = outside.path().join("backup").display().to_string();
    out(&laptop, &["backup", &backup]);
    laptop.kill();
    out(&home, &["restore", &backup]);
    let laptop = Node::serve(&home, &[]);
    laptop.wait_for_model("scripted", true);
    let ending = || {
        let turn = json!({ "question": "Hi", "max_tokens": 4, "settings": { "only": "mine" } });
        Tab::of(&laptop).run(turn, nobody_is_asked)["answer"]["notes"]["ending"].take()
    };
    assert_eq!(ending(), "failed");
    out(&laptop, &["access", "keep"]);
    until("the tower answers", || ending() != "failed");
}

#[test]
fn an_unlinked_computer_gets_no_result_and_its_next_command_needs_an_approval() {
    let (anna, folder) = (anna(), Folder::new());
    let laptop = joined("laptop", &link(&anna, "anna"));
    link_chats(&anna, &laptop);
    out(
        &laptop,
        &["permissions", "set", "shell", "--mode", "accept-all"],
    );
    let shell = |line| call("shell", &json!({ "command": line }));
    let calls = [
        shell("touch begun; until [ -e go ]; do sleep 0.1; done"),
        shell("touch next"),
    ];
    let mut turn = with_shell(&folder, "");
    turn["question"] = script(&[&calls.join("\n"), "Done."]).into();
    let view = thread::scope(|scope| {
        scope.spawn(|| {
            until("the first command runs", || {
                folder.path().join("begun").exists()
            });
            out(&laptop, &["conversations", "unlink", "tower"]);
            fs::write(folder.path().join("go"), "").unwrap();
        });
        Tab::of(&laptop).run(turn, |_| "no")
    });
    assert!(!folder.path().join("next").exists());
    let message = view["error"]["message"].as_str().unwrap();
    assert!(message.contains("allow more computers"), "{view}");
    assert_eq!(view["error"]["reason"], "outside_audience");
    assert_eq!(requests(&anna, "model", "scripted"), 1);
}

#[test]
fn the_header_and_an_approval_restrict_a_turn_also_when_it_is_continued() {
    let ((tower, ben, laptop), folder) = (household("0"), Folder::new());
    let (tab, carla) = (Tab::of(&laptop), scripted(&home(None, "mac"), "0", &[]));
    let origin = format!("http://{}", tab.0.address);
    let ask = |only: &str| {
        let headers = [
            ("authorization", &*tab.0.bearer),
            ("origin", &origin),
            ("x-mesh-only", only),
        ];
        let turn = json!({ "question": script(&["Hi."]), "settings": { "model": "scripted" } });
        let route = ("POST", "/console/chat/turns");
        json_lines(&tab.0.address, route, &headers, &turn.to_string())
            .last()
            .unwrap()
    };
    assert_eq!(ask(&ben.id)["answer"]["by"], "scripted, on ben’s pc");
    assert_eq!(ask(&tower.id)["answer"]["by"], "scripted, on anna’s tower");
    assert_eq!(ask("pc")["error"]["code"], "invalid_header");

    out(&tower, &["pause"]);
    let mut lines = tab.begin(stored(with_shell(&folder, "touch begun; sleep 600")));
    let view = lines.find(|it| it["approval"].is_object()).unwrap();
    tab.post(
        &view,
        "approval",
        &json!({ "step": view["approval"]["step"], "decision": "once" }),
    );
    until("the command runs", || folder.path().join("begun").exists());
    tab.post(&view, "stop", &json!({}));
    let stopped = lines.last().unwrap()["id"].take();
    out(&ben, &["pause"]);
    out(&carla, &["join", &link(&tower, "carla")]);
    until("the third computer answers", || {
        ask(&carla.id)["error"].is_null()
    });
    let view = tab.run(stored(json!({ "parent": stopped })), nobody_is_asked);
    assert_eq!(view["answer"]["notes"]["ending"], "failed");
    out(&ben, &["resume"]);
    until("the second one answers", || ask(&ben.id)["error"].is_null());
    let view = tab.run(stored(json!({ "parent": stopped })), nobody_is_asked);
    assert_eq!(view["answer"]["content"], "Done.");
    assert!(!view["answer"]["by"].as_str().unwrap().contains("mac"));
}

#[test]
fn an_approved_result_stays_with_those_named_until_the_user_shares_it() {
    let ((tower, ben, laptop), folder) = (household("0"), Folder::new());
    let (tab, carla) = (Tab::of(&laptop), scripted(&home(None, "mac"), "0", &[]));
    out(&tower, &["pause"]);
    laptop.wait_for_providers(1);
    let first = tab.run(stored(with_shell(&folder, "echo secret")), |_| "once");
    assert_eq!(first["answer"]["by"], "scripted, on ben’s pc");
    out(&carla, &["join", &link(&tower, "carla")]);
    out(&tower, &["remove", &ben.id]);
    let next = |parent: &Value, shares: bool| {
        let question = script(&["Hi."]);
        let turn = json!({ "parent": parent, "question": question, "share_results": shares });
        tab.run(stored(turn), nobody_is_asked)
    };
    until("only the third computer could answer", || {
        next(&first["id"], false)["error"]["results_withheld"] == true
    });
    assert!(requests(&carla, "model", "scripted").is_null());
    let shared = next(&first["id"], true);
    for view in [&shared, &next(&shared["id"], false)] {
        assert_eq!(view["answer"]["by"], "scripted, on carla’s mac", "{view}");
    }
}

#[test]
fn only_mine_uses_an_upstream_elsewhere_once_its_owner_has_claimed_it_as_root() {
    in_own_network(|| {
        build_lan();
        let (server, home) = (Server::at("192.168.7.2"), home(Some("anna"), "tower"));
        let ask = |flags: &[&str], only: &str| {
            let mut node = Node::serve(&home, &[&["--upstream", &*server.url], flags].concat());
            node.wait_for_model("other", true);
            let turn = json!({ "question": "Hi", "settings": { "model": "other", "only": only } });
            let view = Tab::of(&node).lines("POST", "turns", &turn).last().unwrap();
            node.kill();
            view
        };
        assert_eq!(ask(&[], "mine")["answer"]["notes"]["ending"], "failed");
        assert_eq!(server.asked(), 0);
        let by = ask(&[], "")["answer"]["by"].take();
        assert!(
            by.as_str()
                .unwrap()
                .contains("also seen by the server behind"),
            "{by}"
        );
        for flags in [&["--upstream-is-mine", "yes"][..], &[]] {
            assert_eq!(ask(flags, "mine")["answer"]["content"], "Hello.");
        }
    });
}
