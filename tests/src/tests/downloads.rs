//! The downloads of the page, and unfinished ones, with real processes.

use super::builtin::chat;
use super::hub::{MODEL, PONG};
use super::rules::Client;
use crate::{CHAT, Folder, Node, json_of, out, post, refused_with, serving, ticket, until};
use messages::Address;
use serde_json::{Value, json};
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

const ASKED: &str = "org/Tiny-GGUF:Q8_0";
const HALF: usize = MODEL.len() / 2;

/// A hub with one model.
struct Hub {
    address: String,
    state: Arc<Mutex<HubState>>,
}

#[derive(Default)]
struct HubState {
    /// Until then it cuts each connection at the file's middle.
    is_whole: bool,
    /// The byte at which each connection for the file began.
    asked: Vec<usize>,
}

impl Hub {
    fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::<Mutex<HubState>>::default();
        let shared = Arc::clone(&state);
        std::thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                answer(stream, &shared);
            }
        });
        Self { address, state }
    }

    fn node(&self, home: &Folder) -> Node {
        let mut command = serving(home, &["--threads", "1"]);
        Node::start(home, command.env("HF_ENDPOINT", &self.address))
    }

    fn connections(&self) -> Vec<usize> {
        self.state.lock().unwrap().asked.clone()
    }
}

fn answer(mut stream: TcpStream, state: &Mutex<HubState>) {
    let lines = BufReader::new(Read::by_ref(&mut stream))
        .lines()
        .map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    if head.first().is_none_or(|first| first.contains("/api/")) {
        let files = json!([{ "type": "file", "path": "Tiny-Q8_0.gguf", "size": MODEL.len() }]);
        let _ = write!(
            stream,
            "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{files}"
        );
        return;
    }
    let range = head.iter().find_map(|it| it.strip_prefix("range: bytes="));
    let from = range.map_or(0, |it| it.trim_end_matches('-').parse().unwrap());
    let end = {
        let mut state = state.lock().unwrap();
        state.asked.push(from);
        if state.is_whole { MODEL.len() } else { HALF }
    };
    let (all, rest) = (MODEL.len(), MODEL.len() - from);
    let _ = write!(
        stream,
        "HTTP/1.1 206 Partial Content\r\ncontent-length: {rest}\r\n\
         content-range: bytes {from}-{}/{all}\r\n\r\n",
        all - 1
    );
    let _ = stream.write_all(&MODEL[from..end]);
}

fn get(node: &Node, model: &str) {
    let body = json!({ "model": model }).to_string();
    let reply = Client::page(node).send("POST", "/api/downloads", &body);
    assert_eq!(reply.json()["stored"], true, "{}", reply.text());
}

fn downloads(node: &Node) -> Value {
    Client::page(node).send("GET", "/api/downloads", "").json()["downloads"].take()
}

fn wait_for_half(node: &Node) {
    until("half of it is there", || {
        downloads(node)[0]["progress"]["done"] == HALF
    });
}

fn assert_answers(node: &Node, model: &str) {
    until("it is done", || downloads(node)[0]["state"] == "done");
    node.wait_for_model(model, true);
    let reply = post(
        &node.api,
        CHAT,
        &chat(PONG, false).replace("builtin", model),
    );
    assert!(reply.text().contains("PONG"), "{}", reply.text());
}

#[test]
fn a_download_of_the_page_survives_the_kill_of_its_actors_and_of_its_node() {
    let (hub, home) = (Hub::new(), Folder::new());
    let mut node = hub.node(&home);
    get(&node, ASKED);
    wait_for_half(&node);
    for actor in [Address::Fetcher, Address::Downloader] {
        super::restart(&home, actor);
        let before = hub.connections().len();
        until("it continues", || hub.connections().len() > before);
        wait_for_half(&node);
    }
    refused_with(&node, &["rm", "Tiny-Q8_0"], "is still downloading");
    node.kill();
    assert!(out(&home, &["list"]).contains("unfinished"));
    hub.state.lock().unwrap().is_whole = true;
    let node = hub.node(&home);
    assert_answers(&node, "Tiny-Q8_0");
    assert!(hub.connections()[1..].iter().all(|from| *from == HALF));
    assert_eq!(json_of(&node, &["list"])["unfinished"], json!([]));
}

#[test]
fn an_unfinished_download_is_listed_and_stays_removed() {
    let (hub, home) = (Hub::new(), Folder::new());
    let mut node = hub.node(&home);
    get(&node, ASKED);
    wait_for_half(&node);
    let list = home.path().join("models/hub/downloads.json");
    until("its file is noted", || {
        fs::read_to_string(&list).unwrap().contains(".gguf")
    });
    node.kill();
    let unfinished = json_of(&home, &["list"])["unfinished"].take();
    assert_eq!(unfinished[0]["name"], "Tiny-Q8_0");
    assert_eq!(unfinished[0]["bytes"], HALF);
    out(&home, &["rm", ASKED]);
    assert_eq!(out(&home, &["list"]), "");
    let node = hub.node(&home);
    until("the list is read", || !list.exists());
    assert_eq!(downloads(&node), json!([]));
    assert!(!home.path().join("models/hub/org").exists());
}

#[test]
fn the_page_copies_a_model_from_a_member() {
    let (theirs, home) = (Folder::new(), Folder::new());
    let file = theirs.path().join("tiny.gguf");
    fs::write(&file, MODEL).unwrap();
    let member = Node::serve(
        &theirs,
        &["--threads", "1", "--model", file.to_str().unwrap()],
    );
    let node = Node::serve(&home, &["--threads", "1", "--join", &ticket(&member)]);
    node.wait_for_model("tiny", true);
    get(&node, "TINY");
    until("it is done", || downloads(&node)[0]["state"] == "done");
    let copy = json_of(&node, &["list"])["models"][0]["path"].take();
    assert_eq!(fs::read(copy.as_str().unwrap()).unwrap(), MODEL);
    drop(member);
    assert_answers(&node, "tiny");
}
