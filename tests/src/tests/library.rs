//! Loading, unloading and naming models, with real processes.

use super::builtin::{chat, children};
use super::hub::{MODEL, PONG};
use crate::{CHAT, Folder, Node, Reply, json_of, out, post, refused_with, until};
use messages::Address;
use messages::observer::ChildState;
use serde_json::json;
use std::fs;
use std::path::Path;

/// Writes the built-in model, with so many further bytes that it is a model of its own.
fn put(folder: &Folder, path: &str, variant: usize) -> String {
    let path = folder.path().join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, [MODEL, &vec![0; variant]].concat()).unwrap();
    path.display().to_string()
}

fn serve(home: &Folder, more: &[&str]) -> Node {
    Node::serve(home, &[&["--threads", "1"], more].concat())
}

fn ask(node: &Node, model: &str) -> Reply {
    post(
        &node.api,
        CHAT,
        &chat(PONG, false).replace("builtin", model),
    )
}

fn served(home: &Folder) -> Vec<String> {
    let text = fs::read_to_string(home.path().join("served")).unwrap_or_default();
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

#[test]
fn loads_at_the_same_time_are_all_stored_and_listed() {
    let (home, files) = (Folder::new(), Folder::new());
    let paths = Vec::from_iter((10..42).map(|n| put(&files, &format!("m{n}.gguf"), 0)));
    let node = serve(&home, &[]);
    std::thread::scope(|threads| {
        for some in paths.chunks(8) {
            let home = home.path();
            threads.spawn(move || {
                some.iter()
                    .for_each(|it| drop(out(home, &["models", "load", it])))
            });
        }
    });
    assert_eq!(served(&home), paths);
    assert_eq!(out(&home, &["list"]).lines().count(), 32);
    drop(node);
    assert_eq!(out(&home, &["list"]).lines().count(), 32);
    assert!(out(&home, &["show", "m10"]).contains(&paths[0]));
    refused_with(&home, &["rm", "m10"], "only models that it downloaded");
}

#[test]
fn a_file_that_the_start_named_is_loaded_by_its_name_once_it_is_there() {
    let (home, files) = (Folder::new(), Folder::new());
    let path = files.path().join("late.gguf").display().to_string();
    let node = serve(&home, &["--model", "builtin", "--model", &path]);
    refused_with(&node, &["models", "load", "late"], "there is no file at");
    put(&files, "late.gguf", 0);
    out(&node, &["models", "load", "late"]);
    node.wait_for_model("late", true);
    assert!(!node.status().to_string().contains("there is no file at"));
}

#[test]
fn each_spelling_of_a_download_is_answered_and_a_name_of_two_files_is_refused() {
    let home = Folder::new();
    put(&home, "models/hub/anna/Tiny-GGUF/Tiny-Q8_0.gguf", 0);
    let removed = put(&home, "models/hub/ben/Tiny-GGUF/Tiny-Q8_0.gguf", 1);
    let node = serve(&home, &[]);
    until("both are offered", || {
        out(&node, &["models"]).lines().count() == 2
    });
    let choices = ["anna/Tiny-GGUF:Tiny-Q8_0", "ben/Tiny-GGUF:Tiny-Q8_0"];
    let refusal = ask(&node, "tiny-q8_0");
    assert_eq!(refusal.json()["error"]["code"], "ambiguous_model");
    assert!(choices.iter().all(|it| refusal.text().contains(it)));
    for command in [&["run"][..], &["models", "load"], &["show"], &["rm"]] {
        let arguments = [command, &["Tiny-Q8_0"]].concat();
        let why = refused_with(&node, &arguments, "several models");
        assert!(choices.iter().all(|it| why.contains(it)), "{why}");
    }
    let digest = |model: &str| {
        let shown = crate::get(&node.api, &format!("/v1/models/{model}"));
        shown.json()["mesh"]["digest"].as_str().unwrap().to_owned()
    };
    assert_ne!(digest(choices[0]), digest(choices[1]));
    for model in [
        choices[0],
        choices[1],
        "anna/tiny-gguf",
        "hf.co/ben/Tiny-GGUF:Q8_0",
        "https://huggingface.co/anna/Tiny-GGUF/blob/main/Tiny-Q8_0.gguf",
    ] {
        let reply = ask(&node, model);
        assert!(reply.text().contains("PONG"), "{model}: {}", reply.text());
        assert_eq!(out(&node, &["run", model, PONG]).trim(), "PONG");
    }
    for model in choices {
        let body = json!({ "model": model, "keep_alive": 0 }).to_string();
        let reply = post(&node.api, "/api/generate", &body).text();
        assert!(
            reply.contains("done_reason") && !reply.contains("several"),
            "{reply}"
        );
    }
    out(&node, &["rm", "hf://ben/Tiny-GGUF"]);
    assert!(!Path::new(&removed).exists() && !served(&home).contains(&removed));
    until("the name means the other one", || {
        ask(&node, "Tiny-Q8_0").status == 200
    });
}

#[test]
fn a_start_serves_its_download_although_another_program_has_a_file_of_that_name() {
    let (home, cache) = (Folder::new(), Folder::new());
    put(&home, "models/hub/anna/Tiny-GGUF/Tiny-Q8_0.gguf", 0);
    put(&cache, "Tiny-Q8_0.gguf", 1);
    let mut command = crate::serving(&home, &["--threads", "1", "--model", "Tiny-Q8_0"]);
    let node = Node::start(&home, command.env("LLAMA_CACHE", cache.path()));
    until("it is loaded", || out(&node, &["ps"]).contains("Tiny-Q8_0"));
    assert!(
        !node.status()["devices"][0]["files"]
            .to_string()
            .contains("failed")
    );
}

#[test]
fn a_model_leaves_the_memory_alone_and_the_other_one_keeps_its_process() {
    let home = Folder::new();
    let other = put(&home, "models/other.gguf", 1);
    let node = serve(&home, &["--model", "builtin", "--model", &other]);
    until("both are loaded", || {
        let models = json_of(&node, &["ps"])["models"].take();
        let loaded = models
            .as_array()
            .unwrap()
            .iter()
            .filter(|it| it["loading"] == false);
        loaded.count() == 2 && out(&node, &["models"]).lines().count() == 2
    });
    let free = |model: &str| {
        let body = json!({ "model": model, "keep_alive": 0 }).to_string();
        post(&node.api, "/api/generate", &body).json()
    };
    let both = children(&node);
    assert_eq!(free("builtin")["done_reason"], "unload");
    until("one process is left", || children(&node).len() == 1);
    assert!(both.len() == 2 && both.contains(&children(&node)[0]));
    let loaded = out(&node, &["ps"]);
    assert!(
        loaded.contains("other") && !loaded.contains("builtin"),
        "{loaded}"
    );
    assert_eq!(free("other")["done_reason"], "unload");
    until("the memory is free", || children(&node).is_empty());
}

#[test]
fn the_library_and_its_store_recover_from_a_kill_and_no_model_leaves_memory() {
    let home = Folder::new();
    let node = serve(&home, &["--model", "builtin"]);
    node.wait_for_model("builtin", true);
    for (variant, actor) in [(1, Address::Library), (2, Address::ModelStore)] {
        assert_eq!(ask(&node, "builtin").status, 200);
        let engine = children(&node);
        super::restart(&home, actor);
        until("the actor has restarted", || {
            let snapshot = super::operations(&home).snapshot().unwrap().snapshot;
            (snapshot.children).contains(&(actor, ChildState::Running { starts: 2 }))
        });
        let name = format!("new{variant}");
        put(&home, &format!("models/{name}.gguf"), variant);
        assert_eq!(ask(&node, &name).status, 200, "it is offered now");
        assert!(engine.iter().all(|pid| children(&node).contains(pid)));
        out(&node, &["models", "load", &name]);
        until("it answers", || ask(&node, &name).status == 200);
    }
    assert_eq!(served(&home).len(), 2);
}

#[test]
fn an_operator_loads_only_what_the_node_has() {
    let (home, files) = (Folder::new(), Folder::new());
    put(&home, "models/hub/org/repo/known.gguf", 0);
    let secret = put(&files, "secret.gguf", 1);
    let node = serve(&home, &[]);
    let operator = serve(&Folder::new(), &["--join", &crate::ticket(&node)]);
    operator.wait_for_model("known", true);
    out(
        &node,
        &["admin", "grant", &operator.id, "--role", "operator"],
    );
    let load = |model: &str| {
        let load = node::operations::SetLoaded {
            model: model.to_owned(),
            loaded: true,
        };
        super::operations(&operator.home).run_at(node.id.parse().ok(), load)
    };
    for model in [secret.clone(), format!("known={secret}")] {
        let refusal = load(&model).unwrap_err().to_string();
        assert!(refusal.contains("own user"), "{refusal}");
    }
    load("org/repo").unwrap();
    assert!(matches!(&served(&home)[..], [line] if line.ends_with("known.gguf")));
}

fn save_a_setting(node: &Node) -> Reply {
    post_settings(node, &json!({ "main_memory": 4_u64 << 30 }))
}

fn post_settings(node: &Node, change: &serde_json::Value) -> Reply {
    let (page, origin) = (
        super::rules::Client::page(node),
        format!("http://{}", node.console),
    );
    let headers = [("authorization", &*page.bearer), ("origin", &*origin)];
    let change = change.to_string();
    crate::request_with_all(&node.console, ("POST", "/api/settings"), &headers, &change)
}

#[test]
fn the_page_is_told_why_this_computer_cannot_be_woken() {
    let node = Node::serve(&Folder::new(), &[]);
    let warning = post_settings(&node, &json!({})).json()["wake_warning"].to_string();
    assert!(
        warning.contains("does not listen on any local network"),
        "{warning}"
    );
}

#[test]
fn a_setting_never_ends_a_node_whose_address_is_gone_or_taken() {
    let home = Folder::new();
    let listen_at = |address: &str| {
        fs::write(
            home.path().join("config.toml"),
            format!("listen = ['{address}']"),
        )
        .unwrap();
    };
    listen_at("127.0.0.1:0");

    let node = Node::start(&home, &mut crate::command(&home, &crate::SERVE));
    // This range is for documentation, and nothing is sent to it.
    listen_at("192.0.2.1:7337");
    let refusal = save_a_setting(&node).text();
    assert!(refusal.contains("does not have the address"), "{refusal}");

    let taken = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    listen_at(&taken.local_addr().unwrap().to_string());
    assert_eq!(save_a_setting(&node).json()["restarts"], true);
    until("it has fallen back", || {
        home.log().contains("keeps its earlier settings")
    });
    until("it runs again", || {
        std::net::TcpStream::connect(&node.api).is_ok()
    });
    assert_eq!(json_of(&node, &["status"])["node"], node.id);
}

#[test]
fn a_setting_is_refused_while_the_node_could_not_start_again() {
    let (home, files) = (Folder::new(), Folder::new());
    let path = put(&files, "moved.gguf", 0);
    let node = serve(&home, &["--model", &path]);
    node.wait_for_model("moved", true);
    let save = || save_a_setting(&node);
    fs::rename(&path, files.path().join("elsewhere")).unwrap();
    let refusal = save().text();
    assert!(
        refusal.contains("Nothing was changed") && refusal.contains("moved.gguf"),
        "{refusal}"
    );
    assert_eq!(ask(&node, "moved").status, 200);
    put(&files, "moved.gguf", 0);
    assert_eq!(save().json()["restarts"], true);
}

#[test]
fn the_first_request_waits_for_the_load_and_counts_once() {
    let files = Folder::new();
    // The check of so large a file outlasts the start.
    let path = put(&files, "large.gguf", 0);
    fs::File::options()
        .write(true)
        .open(&path)
        .unwrap()
        .set_len(1 << 30)
        .unwrap();
    for (model, name) in [("builtin", "builtin"), (&path, "large"), (&path, "auto")] {
        let node = serve(&Folder::new(), &["--model", model]);
        let reply = ask(&node, name);
        assert_eq!(reply.status, 200, "{name}: {}", reply.text());
        assert_eq!(super::household::requests(&node, "person", "you"), 1);
    }
}

#[test]
fn an_overwritten_file_never_answers_under_its_old_digest() {
    let (home, files) = (Folder::new(), Folder::new());
    let path = put(&files, "own.gguf", 1);
    let node = serve(&home, &["--model", &path]);
    let digest = || crate::get(&node.api, "/v1/models/own").json()["mesh"]["digest"].take();
    until("it answers", || ask(&node, "own").status == 200);
    for byte in [1, 2] {
        let old = digest();
        // As `cp -p` does with a file of the same size and time.
        let mut file = fs::File::options().write(true).open(&path).unwrap();
        let modified = file.metadata().unwrap().modified().unwrap();
        std::io::Write::write_all(&mut file, &[MODEL, &[byte]].concat()).unwrap();
        file.set_modified(modified).unwrap();
        until("the new file answers", || ask(&node, "own").status == 200);
        assert!(digest().is_string() && digest() != old);
    }
}

#[test]
fn the_hubs_cache_gives_the_revision_that_main_names() {
    let (home, cache) = (Folder::new(), Folder::new());
    let repo = "models--anna--Tiny-GGUF";
    let main = put(&cache, &format!("{repo}/snapshots/bb/Tiny-Q8_0.gguf"), 0);
    put(&cache, &format!("{repo}/snapshots/aa/Tiny-Q8_0.gguf"), 0);
    let other = put(&cache, &format!("{repo}/snapshots/aa/Tiny-Q4_0.gguf"), 0);
    fs::create_dir(cache.path().join(repo).join("refs")).unwrap();
    fs::write(cache.path().join(repo).join("refs/main"), "bb").unwrap();
    for (name, path) in [("Tiny-Q8_0", main), ("Tiny-Q4_0", other)] {
        let mut show = crate::command(&home, &["show", name]);
        let shown = crate::finish(show.env("HF_HUB_CACHE", cache.path()));
        assert!(
            String::from_utf8_lossy(&shown.stdout).contains(&path),
            "{shown:?}"
        );
    }
}

#[test]
fn a_loaded_model_of_the_hubs_cache_follows_main_at_the_next_start() {
    let (home, cache) = (Folder::new(), Folder::new());
    let old = put(&cache, "models--anna--Tiny/snapshots/aa/Tiny.gguf", 1);
    let new = put(&cache, "models--anna--Tiny/snapshots/bb/Tiny.gguf", 2);
    let mut node = serve(&home, &[]);
    crate::out(&node, &["models", "load", &old]);
    let kept = put(&cache, "models--anna--Tiny/snapshots/aa/kept.gguf", 3);
    put(&cache, "models--anna--Tiny/snapshots/bb/kept.gguf", 4);
    crate::out(&node, &["models", "load", &kept]);
    crate::out(&node, &["models", "load", &format!("kept={kept}")]);
    node.kill();
    fs::create_dir(cache.path().join("models--anna--Tiny/refs")).unwrap();
    fs::write(cache.path().join("models--anna--Tiny/refs/main"), "bb\n").unwrap();
    let node = serve(&home, &[]);
    until("it answers", || ask(&node, "Tiny").status == 200);
    assert!(crate::out(&node, &["show", "Tiny"]).contains(&new));
    assert!(crate::out(&node, &["show", "kept"]).contains(&kept));
    crate::out(&node, &["models", "unload", "Tiny"]);
    let served = fs::read_to_string(home.path().join("served")).unwrap_or_default();
    assert!(served.lines().eq([format!("kept={kept}")]), "{served}");
}
