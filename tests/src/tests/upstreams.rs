//! A node that serves the models of another program.

use crate::{
    CHAT, Folder, Node, chat, command, finish, json_of, post, refused_with, serving, stream,
    ticket, until, why_failed,
};
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

/// A program with OpenAI's API and the model `other`. It serves those who have the key, until it is
/// told that it is gone.
fn program() -> (String, Arc<AtomicBool>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = format!("http://{}", listener.local_addr().expect("an address"));
    let is_gone = Arc::new(AtomicBool::new(false));
    let gone = Arc::clone(&is_gone);
    thread::spawn(move || {
        for connection in listener.incoming().flatten() {
            if !gone.load(Ordering::Relaxed) {
                thread::spawn(move || answer(connection));
            }
        }
    });
    (address, is_gone)
}

fn answer(mut connection: TcpStream) -> Option<()> {
    let mut reader = BufReader::new(connection.try_clone().ok()?);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        reader
            .read_line(&mut head)
            .ok()
            .filter(|count| *count > 0)?;
    }
    let head = head.to_ascii_lowercase();
    let length = head.split_once("content-length: ").map(|(_, rest)| rest);
    let length = length.and_then(|rest| rest.lines().next()?.parse().ok());
    let mut asked = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut asked).ok()?;
    let has_key = head.contains("authorization: bearer of-the-program\r\n");
    let (status, body) = match (has_key, head.starts_with("get /v1/models ")) {
        (false, _) => ("401 Unauthorized", String::new()),
        (true, true) => ("200 OK", r#"{"data":[{"id":"other"}]}"#.to_owned()),
        (true, false) if String::from_utf8_lossy(&asked).contains("a whole book") => (
            "500 Internal Server Error",
            r#"{"error":{"message":"CUDA error: out of memory"}}"#.to_owned(),
        ),
        (true, false) => {
            let part = |text| format!(r#"{{"choices":[{{"delta":{{"content":"{text}"}}}}]}}"#);
            let end = r#"{"choices":[{"delta":{},"finish_reason":"stop"}]}"#.to_owned();
            let usage = r#"{"choices":[],"usage":{"prompt_tokens":1234,"completion_tokens":5}}"#;
            let events = [part("Good "), part("morning"), end, usage.to_owned()];
            (
                "200 OK",
                events.map(|event| format!("data: {event}\n\n")).concat(),
            )
        }
    };
    let head = format!("HTTP/1.1 {status}\r\nconnection: close\r\n\r\n");
    connection
        .write_all(format!("{head}{body}").as_bytes())
        .ok()
}

#[test]
fn plain_http_needs_no_ca_certificates() {
    let ((address, _), home, empty) = (program(), Folder::new(), Folder::new());
    let key = home.path().join("key");
    fs::write(&key, "of-the-program\n").unwrap();
    let no_certificates = [
        ("SSL_CERT_FILE", "/dev/null"),
        ("SSL_CERT_DIR", empty.path().to_str().unwrap()),
    ];
    let mut serve = serving(&home, &["--upstream", &address, "--upstream-key-file"]);
    let node = Node::start(&home, serve.arg(key).envs(no_certificates));
    node.wait_for_model("other", true);
    let done = finish(command(&node, &["run", "other", "Hello"]).envs(no_certificates));
    let answer = String::from_utf8_lossy(&done.stdout);
    assert_eq!(answer.trim(), "Good morning", "{done:?}");
    let mut secure = serving(&empty, &["--upstream", "https://127.0.0.1:1"]);
    let why = why_failed(&finish(secure.envs(no_certificates)));
    assert!(why.contains("No CA certificates"), "{why}");
}

#[test]
fn members_use_the_models_of_another_program_as_long_as_it_runs() {
    let (address, is_gone) = program();
    let home = Folder::new();
    let key = home.path().join("key");
    fs::write(&key, "of-the-program\n").expect("it is written");
    let key = key.to_str().expect("a path");
    let a = Node::serve(&home, &["--upstream", &address, "--upstream-key-file", key]);
    let b = Node::serve(&Folder::new(), &["--join", &ticket(&a)]);
    b.wait_for_model("other", true);
    let body = |streamed| chat(1, 9, streamed).replace("scripted", "other");
    let reply = post(&b.api, CHAT, &body(false));
    assert_eq!(
        reply.json()["choices"][0]["message"]["content"],
        "Good morning"
    );
    assert_eq!(reply.header("x-mesh-served-by"), Some(&*a.id));
    let usage = &reply.json()["usage"];
    assert!(
        usage["prompt_tokens"] == 1_234 && usage["completion_tokens"] == 5,
        "{usage}"
    );
    until("the provider has counted as its server has", || {
        json_of(&a, &["usage", "--by", "model"])["usage"][0]["prompt_tokens"] == 1_234
    });
    let mut streamed = stream(&b.api, CHAT, &body(true));
    streamed.read_all();
    assert_eq!(streamed.text, "Good morning");
    let long = r#"{"model":"other","messages":[{"role":"user","content":"a whole book"}]}"#;
    let failed = post(&b.api, CHAT, long).text();
    assert!(
        failed.contains("out of memory") && !failed.contains("Try again"),
        "{failed}"
    );
    is_gone.store(true, Ordering::Relaxed);
    b.wait_for_model("other", false);
    until("the owner reads why", || {
        json_of(&a, &["status"])
            .to_string()
            .contains("Check that the server is running")
    });
}

#[test]
fn one_key_is_for_one_server() {
    let home = Folder::new();
    fs::write(home.path().join("key"), "secret").expect("it is written");
    for (file, why) in [
        (
            "upstreams = 'example.com:11434'",
            "enter only the server's address",
        ),
        (
            "upstreams = ['http://127.0.0.1:1', 'http://127.0.0.1:2']\nupstream_key_file = 'key'",
            "only one server",
        ),
        (
            "upstreams = 'http://127.0.0.1:1'\nupstream_key_file = 'none'",
            "none",
        ),
    ] {
        fs::write(home.path().join("config.toml"), file).expect("it is written");
        refused_with(&home, &["config", "check"], why);
    }
}
