//! From nothing to the first answer: models of a hub, and of other programs on the disk.

use super::builtin::chat;
use super::{in_own_network, ip};
use crate::{Folder, Node, command, finish, post, run, ticket, until};
use serde_json::{Value, json};
use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};

pub(super) const MODEL: &[u8] = include_bytes!("../../../runtime/engine/models/model/builtin.gguf");
pub(super) const PONG: &str = "Reply with exactly one word: PONG";

type Asked = Arc<Mutex<Vec<String>>>;

/// A hub on loopback with one model, as long as the test runs. Returns its address, and what it is
/// asked.
pub(super) fn hub() -> (String, Asked) {
    let file = json!({ "type": "file", "path": "Tiny-Q8_0.gguf", "size": MODEL.len(),
                       "lfs": { "oid": digest() } });
    hub_with(json!([file]))
}

/// A hub that lists these files. It sends the built-in model for each, padded to the file's size.
pub(super) fn hub_with(files: Value) -> (String, Asked) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let asked = Asked::default();
    let log = Arc::clone(&asked);
    std::thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            let (log, files) = (Arc::clone(&log), files.clone());
            std::thread::spawn(move || answer(stream, &files, &log));
        }
    });
    (address, asked)
}

/// The model's SHA-256.
fn digest() -> String {
    digest_of(MODEL)
}

/// The listing of a file that `qwen` makes.
pub(super) fn qwen_file(mtp_layers: u32) -> Value {
    let mut bytes = qwen(mtp_layers);
    bytes.resize(4_096 + mtp_layers as usize, 0);
    json!({ "type": "file", "path": "Qwen3.5-2B-Q4_K_M.gguf", "size": bytes.len(),
            "lfs": { "oid": digest_of(&bytes) }, "mtp_layers": mtp_layers })
}

fn digest_of(bytes: &[u8]) -> String {
    let folder = Folder::new();
    let path = folder.path().join("model");
    fs::write(&path, bytes).unwrap();
    let said = out(Command::new("sha256sum").arg(path));
    said.split(' ').next().unwrap().to_owned()
}

/// The header of an MTP file for Gemma 4.
fn mtp_head() -> Vec<u8> {
    header("gemma4-assistant", &[("context_length", 2_048)])
}

/// The header of a small Qwen 3.5, with so many MTP layers.
fn qwen(mtp_layers: u32) -> Vec<u8> {
    let keys = [
        ("context_length", 2_048),
        ("block_count", 4 + mtp_layers),
        ("nextn_predict_layers", mtp_layers),
        ("embedding_length", 64),
        ("attention.head_count", 2),
        ("attention.head_count_kv", 2),
    ];
    header("qwen35", &keys)
}

/// A header with these numbers, and one tensor of one number.
fn header(architecture: &str, keys: &[(&str, u32)]) -> Vec<u8> {
    let text = |text: &str| [&(text.len() as u64).to_le_bytes(), text.as_bytes()].concat();
    let words = |words: &[u32]| Vec::from_iter(words.iter().flat_map(|it| it.to_le_bytes()));
    let key = |(name, value): &(&str, u32)| {
        [text(&format!("{architecture}.{name}")), words(&[4, *value])].concat()
    };
    let parts = [
        b"GGUF".to_vec(),
        words(&[3, 1, 0, 1 + keys.len() as u32, 0]),
        text("general.architecture"),
        words(&[8]),
        text(architecture),
        keys.iter().flat_map(key).collect(),
        text("output_norm.weight"),
        words(&[1, 1, 0, 0, 0, 0]),
    ];
    parts.concat()
}

/// The built-in model under the name of an architecture that nobody knows.
pub(super) fn of_unknown_architecture() -> Vec<u8> {
    let mut model = MODEL.to_vec();
    for at in 0..2_048 {
        if model[at..].starts_with(b"llama") {
            model[at + 4] = b'z';
        }
    }
    model
}

fn answer(mut stream: TcpStream, files: &Value, log: &Asked) {
    let lines = BufReader::new(stream.try_clone().unwrap()).lines();
    let mut lines = lines.map_while(Result::ok);
    let first = lines.next().unwrap_or_default();
    log.lock().unwrap().push(first.clone());
    lines.take_while(|line| !line.is_empty()).for_each(drop);
    // A listing can also hold the files of several repositories, by a part of their names.
    let mut repos = files.as_object().into_iter().flatten();
    let files = repos
        .find(|it| first.contains(it.0))
        .map_or(files, |it| it.1);
    let is_asked = |file: &&Value| first.contains(&format!("/{} ", file["path"].as_str().unwrap()));
    let (body, length) = match files.as_array().unwrap().iter().find(is_asked) {
        Some(file) if file["is_head"] == true => (mtp_head(), file["size"].as_u64()),
        Some(file) if file["mtp_layers"].is_u64() => (
            qwen(u32::from(file["mtp_layers"] == 1)),
            file["size"].as_u64(),
        ),
        Some(file) if file["is_unknown"] == true => {
            (of_unknown_architecture(), file["size"].as_u64())
        }
        Some(file) => (MODEL.to_vec(), file["size"].as_u64()),
        None => (files.to_string().into_bytes(), None),
    };
    let length = length.unwrap_or(body.len() as u64);
    let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n");
    let _ = stream.write_all(head.as_bytes());
    let _ = io::copy(&mut body.chain(io::repeat(0)).take(length), &mut stream);
}

/// What a command prints, which has to succeed.
pub(super) fn out(command: &mut Command) -> String {
    let output = finish(command);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {errors}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn one_command_leads_from_nothing_to_an_answer_and_the_model_stays_as_root() {
    in_own_network(|| {
        ip("link set lo up");
        let (home, (hub, _)) = (Folder::new(), hub());
        let ask = |arguments: &[&str]| out(command(&home, arguments).env("HF_ENDPOINT", &hub));
        assert_eq!(ask(&["run", "org/Tiny-GGUF", PONG]).trim(), "PONG");
        assert!(ask(&["list"]).starts_with("Tiny-Q8_0 "));
        assert_eq!(ask(&["ps"]), "");
        // A node that starts later serves it again.
        let node = Node::serve(&home, &[]);
        let is_served = || ask(&["models"]).trim() == "Tiny-Q8_0";
        until("the model is served", is_served);
        assert_eq!(ask(&["run", "tiny-q8_0", PONG]).trim(), "PONG");
        assert!(ask(&["ps"]).contains("Tiny-Q8_0"));
        assert!(ask(&["show", "org/Tiny-GGUF"]).contains("llama"));
        ask(&["rm", "Tiny-Q8_0"]);
        assert_eq!(ask(&["list"]), "");
        until("nothing is served", || ask(&["models"]).is_empty());
        drop(node);
    });
}

#[test]
fn a_model_of_ollama_is_served_by_its_name_from_where_it_is() {
    let (home, ollama) = (Folder::new(), Folder::new());
    let digest = "ab".repeat(32);
    let put = |path: &str, content: &[u8]| {
        let path = ollama.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    };
    let (kind, digest_of) = (
        "application/vnd.ollama.image.model",
        format!("sha256:{digest}"),
    );
    let manifest = json!({ "layers": [{ "mediaType": kind, "digest": digest_of }] }).to_string();
    put(
        "manifests/registry.ollama.ai/library/tiny/1b",
        manifest.as_bytes(),
    );
    put(&format!("blobs/sha256-{digest}"), MODEL);
    let ask = |arguments: &[&str]| {
        let mut command = command(&home, arguments);
        out(command.env("OLLAMA_MODELS", ollama.path()))
    };
    assert!(ask(&["models", "find"]).contains("tiny:1b"));
    let node = Node::serve(&home, &[]);
    ask(&["models", "load", "tiny:1b"]);
    until("it is served", || ask(&["models"]).trim() == "tiny:1b");
    let question = chat(PONG, false).replace("builtin", "tiny:1b");
    let reply = post(&node.api, "/v1/chat/completions", &question);
    assert!(reply.text().contains("PONG"), "{}", reply.text());
    let copies = fs::read_dir(home.path().join("models"));
    assert!(
        copies.is_err() || copies.unwrap().count() == 0,
        "nothing is copied"
    );
    assert!(Path::new(&ollama.path().join(format!("blobs/sha256-{digest}"))).is_file());
}

const SEEDED: &[u8] = br#"{"seed": 42, "temperature": 2, "top_p": 1, "num_predict": 3}"#;

/// A model's own seed repeats an answer, but several choices still differ.
fn check_seed(api: &str) {
    let texts = |n: u32| {
        let messages = json!([{ "role": "user", "content": "Qz wv?" }]);
        let mut body = json!({ "model": "tiny:seeded", "messages": messages, "n": n });
        // The model is sure of an answer that begins with "I". Without that letter, it guesses.
        body["logit_bias"] = json!({ "73": -100 });
        let reply = post(api, crate::CHAT, &body.to_string()).json();
        let choices = reply["choices"].as_array().unwrap().iter();
        Vec::from_iter(choices.map(|it| it["message"].clone()))
    };
    assert_eq!(texts(1), texts(1));
    let all = texts(16);
    assert!(all.iter().any(|it| *it != all[0]), "{all:?}");
}

/// A folder of Ollama in which several names share the same weights.
fn names_of_ollama() -> Folder {
    let ollama = Folder::new();
    let folder = ollama
        .path()
        .join("manifests/registry.ollama.ai/library/tiny");
    fs::create_dir_all(&folder).unwrap();
    fs::create_dir(ollama.path().join("blobs")).unwrap();
    let layer = |digit: u8, kind: &str, content: &[u8]| {
        fs::write(
            ollama.path().join(format!("blobs/sha256-{digit:064}")),
            content,
        )
        .unwrap();
        let kind = format!("application/vnd.ollama.image.{kind}");
        json!({ "mediaType": kind, "digest": format!("sha256:{digit:064}") })
    };
    let (weights, long) = (layer(0, "model", MODEL), "Be brief. ".repeat(3_000));
    for (tag, layers) in [
        ("base", json!([weights])),
        (
            "short",
            json!([weights, layer(1, "params", br#"{"num_predict": 2}"#)]),
        ),
        (
            "wordy",
            json!([weights, layer(2, "system", long.as_bytes())]),
        ),
        ("seeded", json!([weights, layer(4, "params", SEEDED)])),
        ("tuned", json!([weights, layer(3, "adapter", b"GGUF")])),
    ] {
        fs::write(folder.join(tag), json!({ "layers": layers }).to_string()).unwrap();
    }
    ollama
}

#[test]
fn a_name_of_ollama_has_its_system_prompt_and_parameters_at_every_node() {
    let (home, ollama) = (Folder::new(), names_of_ollama());
    // Otherwise a cached prompt rounds differently, and one seed may give two texts.
    let mut serve = crate::serving(&home, &["--exact"]);
    let node = Node::start(&home, serve.env("OLLAMA_MODELS", ollama.path()));
    let other = Node::serve(&Folder::new(), &["--join", &ticket(&node)]);
    let load = |name| {
        finish(command(&home, &["models", "load", name]).env("OLLAMA_MODELS", ollama.path()))
    };
    for name in ["tiny:base", "tiny:short", "tiny:wordy", "tiny:seeded"] {
        assert!(load(name).status.success());
        other.wait_for_model(name, true);
    }
    let why = String::from_utf8(load("tiny:tuned").stderr).unwrap();
    assert!(why.contains("it has an adapter"), "{why}");
    for api in [&node.api, &other.api] {
        let messages = json!([{ "role": "user", "content": PONG }]);
        let ask = |path, model, field: &str, value: Value| {
            let body = json!({ "model": model, "messages": messages, field: value });
            post(api, path, &body.to_string()).json()
        };
        let says = |model, field, value: u32| {
            ask(crate::CHAT, model, field, value.into())["choices"][0]["message"]["content"].clone()
        };
        assert_eq!(says("tiny:base", "temperature", 0), "PONG");
        assert_eq!(says("tiny:short", "temperature", 0), "PO");
        assert_eq!(says("tiny:short", "max_tokens", 3), "PON");
        assert_eq!(says("tiny:tuned", "temperature", 0), Value::Null);
        assert_eq!(
            ask("/api/show", "tiny:short", "verbose", false.into())["parameters"],
            "num_predict 2"
        );
        check_seed(api);
        // A token of this model is a byte.
        let count = |system: &str| {
            let counted = ask(
                "/v1/messages/count_tokens",
                "tiny:wordy",
                "system",
                system.into(),
            );
            counted["input_tokens"].as_u64().unwrap()
        };
        assert!(count("") > 30_000 && count("Mine.") < 200);
    }
}

#[test]
fn a_file_that_only_ollama_can_load_leads_to_upstream() {
    let (home, ollama) = (Folder::new(), Folder::new());
    let blob = ollama.path().join("blobs/sha256-ab");
    fs::create_dir(blob.parent().unwrap()).unwrap();
    let node = Node::serve(&home, &[]);
    let patched = |from: &str, to: &str| {
        let at = MODEL
            .windows(from.len())
            .position(|it| it == from.as_bytes());
        let mut file = MODEL.to_vec();
        file[at.unwrap()..][..to.len()].copy_from_slice(to.as_bytes());
        file
    };
    // This program's own check refuses the first, and llama.cpp the second.
    for (file, reason) in [
        (patched("llama.context_length", "llamb"), "context_length"),
        (
            patched("token_embd.weight", "v.ken"),
            "llama.cpp could not load",
        ),
    ] {
        fs::write(&blob, file).unwrap();
        let reference = format!("tiny={}", blob.display());
        let refused = run(&node, &["run", &reference, PONG]);
        assert!(!refused.status.success());
        let why = String::from_utf8_lossy(&refused.stderr);
        assert!(why.contains(reason), "{why}");
        assert!(
            why.contains("serve --upstream http://127.0.0.1:11434`"),
            "{why}"
        );
    }
}

#[test]
fn a_model_in_the_home_is_loaded_when_a_client_asks_and_leaves_when_nobody_does() {
    let home = Folder::new();
    let folder = home.path().join("models");
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("Tiny-Q8_0.gguf"), MODEL).unwrap();
    let node = Node::serve(&home, &["--idle-unload", "1s"]);
    let question = chat(PONG, false).replace("builtin", "tiny-q8_0");
    let ask = || post(&node.api, "/v1/chat/completions", &question);
    let first = ask();
    assert!(first.text().contains("PONG"), "{}", first.text());
    let in_memory = || out(&mut command(&home, &["ps"]));
    assert!(in_memory().starts_with("Tiny-Q8_0 "));
    until("it is out of memory", || in_memory().is_empty());
    assert_eq!(out(&mut command(&home, &["models"])).trim(), "Tiny-Q8_0");
    // The next request waits for it.
    let again = ask();
    assert!(again.text().contains("PONG"), "{}", again.text());
    let other = question.replace("tiny-q8_0", "../../etc/passwd");
    let none = post(&node.api, "/v1/chat/completions", &other);
    assert_eq!(none.status, 404, "{}", none.text());
}

#[test]
fn members_ask_for_a_download_and_the_model_before_it_makes_room() {
    let (home, friend, (hub, _)) = (Folder::new(), Folder::new(), hub());
    // Other weights, and memory for one of both.
    let mut other = MODEL.to_vec();
    *other.last_mut().unwrap() ^= 1;
    fs::create_dir_all(home.path().join("models")).unwrap();
    fs::write(home.path().join("models/other.gguf"), other).unwrap();
    let flags = ["--model", "other", "--memory", MEMORY_OF_ONE];
    let node = Node::serve(&home, &flags);
    node.wait_for_model("other", true);
    let asking = Node::serve(&friend, &["--join", &ticket(&node)]);
    out(command(&home, &["pull", "org/Tiny-GGUF:Q8_0"]).env("HF_ENDPOINT", &hub));
    asking.wait_for_model("Tiny-Q8_0", true);
    let is_alone_in_memory = |model: &str| {
        let shown = out(&mut command(&home, &["ps"]));
        shown.starts_with(model) && shown.lines().count() == 1
    };
    assert!(is_alone_in_memory("other"));
    for model in ["Tiny-Q8_0", "other", "Tiny-Q8_0"] {
        let question = chat(PONG, false).replace("builtin", model);
        let answer = post(&asking.api, "/v1/chat/completions", &question);
        assert!(answer.text().contains("PONG"), "{}", answer.text());
        until("the other model is out of memory", || {
            is_alone_in_memory(model)
        });
    }
    drop(node);
    let node = Node::serve(&home, &flags);
    node.wait_for_model("Tiny-Q8_0", true);
    until("the served model is in memory", || {
        is_alone_in_memory("other")
    });
    out(&mut command(&home, &["rm", "Tiny-Q8_0"]));
    until("the node has forgotten the download", || {
        !out(&mut command(&home, &["status"])).contains("Tiny")
    });
}

#[test]
fn large_new_files_are_served_and_offered_once_they_are_digested() {
    let home = Folder::new();
    let folder = home.path().join("models/hub/org/large");
    fs::create_dir_all(&folder).unwrap();
    for (path, megabytes) in [
        (home.path().join("models/served.gguf"), 300),
        (folder.join("offered.gguf"), 301),
    ] {
        // The zeros behind the weights take no room on the disk.
        let mut file = fs::File::create(path).unwrap();
        file.write_all(MODEL).unwrap();
        file.set_len(megabytes << 20).unwrap();
    }
    let node = Node::serve(&home, &["--model", "served"]);
    for model in ["served", "offered"] {
        node.wait_for_model(model, true);
        let question = chat(PONG, false).replace("builtin", model);
        let answer = post(&node.api, "/v1/chat/completions", &question);
        assert!(answer.text().contains("PONG"), "{}", answer.text());
    }
}

/// More than the built-in model takes with its context, and less than twice that.
const MEMORY_OF_ONE: &str = "6MiB";
