//! A model that one computer has comes to the others without a hub.

use super::hub::{MODEL, PONG, hub, out};
use crate::{Folder, Node, command, out as text_of, refused_with, ticket, until};
use std::fs;
use std::process::Command;

/// A hub that nobody reaches.
const NO_HUB: &str = "http://127.0.0.1:9";

/// A command that reaches no hub.
fn alone(home: &Folder, arguments: &[&str]) -> Command {
    let mut command = command(home, arguments);
    command.env("HF_ENDPOINT", NO_HUB);
    command
}

/// A node that serves a model, and the home of another one that has joined it.
fn first() -> (Folder, Node, Folder) {
    let (home, friend) = (Folder::new(), Folder::new());
    let models = home.path().join("models");
    fs::create_dir_all(&models).unwrap();
    fs::write(models.join("Tiny-Q8_0.gguf"), MODEL).unwrap();
    let node = Node::serve(&home, &["--model", "Tiny-Q8_0"]);
    node.wait_for_model("Tiny-Q8_0", true);
    text_of(&friend, &["join", &ticket(&node)]);
    (home, node, friend)
}

#[test]
fn a_second_computer_gets_the_model_from_the_first() {
    let (home, node, friend) = first();
    text_of(&home, &["network", "set", "share-files", "off"]);
    let shown = text_of(&home, &["network", "show"]);
    assert!(shown.contains("share-files off"), "{shown}");
    let second = Node::serve(&friend, &[]);
    second.wait_for_model("Tiny-Q8_0", true);
    refused_with(
        &friend,
        &["pull", "Tiny-Q8_0"],
        "does not share model files",
    );
    text_of(&home, &["network", "set", "share-files", "on"]);
    let said = out(&mut alone(&friend, &["pull", "tiny-q8_0"]));
    assert!(said.contains("Tiny-Q8_0 is downloaded"), "{said}");
    assert!(text_of(&friend, &["list"]).starts_with("Tiny-Q8_0 "));
    drop(node);
    until("the copy is served", || {
        let mut load = alone(&friend, &["models", "load", "Tiny-Q8_0"]);
        out(&mut load);
        text_of(&friend, &["models"]).trim() == "Tiny-Q8_0"
    });
    let answer = out(&mut alone(&friend, &["run", "Tiny-Q8_0", PONG]));
    assert_eq!(answer.trim(), "PONG");
    assert!(home.log().contains("is copying a model"), "{}", home.log());
}

#[test]
fn a_restored_computer_gives_no_model_until_its_user_confirms_who_has_access() {
    let (home, mut node, friend) = first();
    let (restored, backup) = (Folder::new(), home.path().join("backup"));
    text_of(&home, &["backup", backup.to_str().unwrap()]);
    node.kill();
    text_of(&restored, &["restore", backup.to_str().unwrap()]);
    let model = home.path().join("models/Tiny-Q8_0.gguf");
    let node = Node::serve(&restored, &["--model", model.to_str().unwrap()]);
    node.wait_for_model("Tiny-Q8_0", true);
    text_of(&friend, &["join", &ticket(&node)]);
    let _second = Node::serve(&friend, &[]);
    node.wait_for_peers(1);
    let pull = || alone(&friend, &["pull", "Tiny-Q8_0"]).output().unwrap();
    assert!(!pull().status.success());
    text_of(&restored, &["access", "keep"]);
    until("it is copied", || pull().status.success());
}

#[test]
fn members_give_what_a_hub_names() {
    let (_home, _node, friend) = first();
    let (hub, asked) = hub();
    let second = Node::serve(&friend, &[]);
    second.wait_for_model("Tiny-Q8_0", true);
    let mut pull = command(&friend, &["pull", "org/Tiny-GGUF:Q8_0"]);
    out(pull.env("HF_ENDPOINT", hub));
    let asked = asked.lock().unwrap().clone();
    assert!(
        !asked.iter().any(|path| path.contains("/resolve/")),
        "{asked:?}"
    );
    let copy = friend
        .path()
        .join("models/hub/org/Tiny-GGUF/Tiny-Q8_0.gguf");
    assert!(fs::read(copy).unwrap() == MODEL);
}
