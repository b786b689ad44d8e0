//! Backups of running nodes, restored into new and used homes.

use super::rules::Client;
use crate::{CHAT, Folder, Node, chat, json_of, out, post, refused_with, scripted, ticket, until};
use platform::home::kind_of;
use serde_json::Value;
use std::fs;
use std::os::unix::fs::PermissionsExt;

/// A paused node with a limit, a key, an admin, a ticket and a chat. It has joined `friend`.
fn used(home: &Folder, friend: &Node) -> (Node, String) {
    out(home, &["init"]);
    out(home, &["config", "set", "name", "tower"]);
    let node = scripted(home, "0", &["--join", &ticket(friend)]);
    node.wait_for_peers(1);
    let key = out(
        &node,
        &["keys", "new", "--name", "editor", "--requests-per-day", "1"],
    );
    assert_eq!(Client::new(&node.api, &key).ask(4).status, 200);
    out(&node, &["admin", "grant", &friend.id]);
    out(&node, &["ticket", "new", "--name", "laptop"]);
    assert_eq!(
        Client::page(&node).store("/console", 1, "hello").status / 100,
        2
    );
    out(&node, &["pause"]);
    (node, key)
}

fn known(home: &Folder) -> [Value; 5] {
    let asked = [
        "ticket list",
        "keys list",
        "admin list",
        "conversations list",
        "limit",
    ];
    asked.map(|words| json_of(home, &words.split(' ').collect::<Vec<_>>()))
}

fn stop(mut node: Node) {
    out(&node, &["stop"]);
    assert!(node.wait());
}

fn file_in(folder: &Folder, name: &str) -> String {
    folder.path().join(name).display().to_string()
}

#[test]
fn the_backup_of_a_running_node_brings_all_of_it_to_another_computer() {
    let (old, new, stick) = (Folder::new(), Folder::new(), Folder::new());
    let friend = Node::serve(&Folder::new(), &[]);
    let ((node, key), file) = (used(&old, &friend), file_in(&stick, "backup"));
    let (before, id) = (known(&old), node.id.clone());
    let saved = json_of(&old, &["backup", &file]);
    assert_eq!(
        fs::metadata(&file).unwrap().permissions().mode() & 0o777,
        0o600
    );
    refused_with(&old, &["backup", &file], "already exists");
    refused_with(&old, &["restore", &file], "mesh-node stop");
    stop(node);
    assert!(saved["files"].as_u64() > Some(5), "{saved}");

    out(&new, &["init"]);
    refused_with(&new, &["restore", &file], "--replace");
    out(&new, &["restore", &file, "--replace", "--keep-access"]);
    assert_eq!(
        fs::read_dir(new.path().join("replaced")).unwrap().count(),
        1
    );
    let moved = scripted(&new, "0", &[]);
    assert_eq!((&moved.id, known(&new)), (&id, before));
    moved.wait_for_peers(1);
    assert!(
        fs::read_to_string(new.path().join("config.toml"))
            .unwrap()
            .contains("\"tower\"")
    );
    assert!(out(&moved, &["status"]).contains("paused"));
    let ask_of_member = || post(&friend.api, CHAT, &chat(7, 4, false)).status;
    assert_ne!(ask_of_member(), 200);
    out(&moved, &["resume"]);
    until("its member is served", || ask_of_member() == 200);
    assert_eq!(
        Client::new(&moved.api, &key).ask(4).status,
        429,
        "its usage counts"
    );
}

#[test]
fn every_file_of_a_used_home_is_in_a_backup_or_declared() {
    let (home, friend) = (Folder::new(), Node::serve(&Folder::new(), &[]));
    let (node, _) = used(&home, &friend);
    out(&node, &["usage"]);
    out(&node, &["console", "--open"]);
    let undeclared = || {
        let names = fs::read_dir(home.path())
            .unwrap()
            .map(|it| it.unwrap().file_name());
        let names = names.map(|name| name.into_string().unwrap());
        Vec::from_iter(names.filter(|name| kind_of(name).is_none() && name != "test.log"))
    };
    stop(node);
    assert_eq!(undeclared(), [""; 0], "declare them in `platform::home`");
}

#[test]
fn a_restore_into_a_used_home_undoes_no_later_revocation_or_deletion() {
    let (home, stick) = (Folder::new(), Folder::new());
    let friend = Node::serve(&Folder::new(), &[]);
    let ((node, _), file) = (used(&home, &friend), file_in(&stick, "backup"));
    out(&home, &["backup", &file]);
    out(&node, &["keys", "revoke", "editor"]);
    out(&node, &["admin", "revoke", &friend.id]);
    out(&node, &["ticket", "revoke", "laptop"]);
    out(&node, &["conversations", "delete", &format!("{:016x}", 1)]);
    let after = known(&home);
    stop(node);
    let joined = || {
        let networks = json_of(&home, &["state", "check"])["networks"].take();
        let joined = networks
            .as_array()
            .unwrap()
            .iter()
            .find(|it| it["joined"] == true);
        joined.map(|it| it["id"].as_str().unwrap().to_owned())
    };
    out(&home, &["leave", &joined().unwrap()]);
    let restored = json_of(&home, &["restore", &file]);
    assert_eq!(restored["left"].as_array().unwrap().len(), 1);
    let kept = restored["kept"].to_string();
    assert!(
        ["rules.json", "admins", "conversations"]
            .iter()
            .all(|it| kept.contains(it)),
        "{kept}"
    );
    assert_eq!(joined(), None);
    let _node = scripted(&home, "0", &[]);
    assert_eq!(known(&home), after);
}

#[test]
fn an_export_of_the_state_has_the_rules() {
    let (old, new, stick) = (Folder::new(), Folder::new(), Folder::new());
    let (node, _) = used(&old, &Node::serve(&Folder::new(), &[]));
    let before = known(&old);
    stop(node);
    for kind in ["identity", "state"] {
        out(&old, &[kind, "export", &file_in(&stick, kind)]);
        out(&new, &[kind, "import", &file_in(&stick, kind)]);
    }
    fs::write(new.path().join("restoring"), "").unwrap();
    refused_with(&new, &crate::SERVE, "was interrupted");
    out(
        &new,
        &[
            "state",
            "import",
            &file_in(&stick, "state"),
            "--keep-access",
        ],
    );
    let _moved = scripted(&new, "0", &[]);
    let after = known(&new);
    assert_eq!((&after[..3], &after[4]), (&before[..3], &before[4]));
}
