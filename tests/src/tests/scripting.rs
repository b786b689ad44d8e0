//! What scripts on headless computers rely on.

use crate::{CHAT, Folder, Node, chat, out, request_with_all, scripted, ticket};

#[test]
fn log_and_console_name_the_key_and_the_clients_id() {
    let node = scripted(&Folder::new(), "0", &[]);
    let key = out(
        &node,
        &["keys", "new", "--name", "ci", "--requests-per-day", "1"],
    );
    let headers = [("x-api-key", key.trim()), ("x-request-id", "build-17")];
    let ask = || request_with_all(&node.api, ("POST", CHAT), &headers, &chat(7, 4, false)).status;
    assert_eq!([ask(), ask()], [200, 429]);
    let log = node.home.log();
    let lines = Vec::from_iter(log.lines().filter(|it| it.contains("request ended")));
    assert_eq!(lines.len(), 2, "{log}");
    for part in [
        "build-17",
        "key=\"ci\"",
        "wait_ms=",
        "answer_tokens=4",
        "finished",
    ] {
        assert!(lines[0].contains(part), "{part}: {log}");
    }
    assert!(!lines[1].contains("finished") && !log.contains(key.trim()));
    assert!(out(&node, &["console", "--json", "--once"]).contains("key ci, id build-17"));
}

#[test]
fn admin_grant_takes_the_name_of_an_owner_without_a_person() {
    let home = Folder::new();
    out(&home, &["config", "set", "name", "head"]);
    let owner = scripted(&home, "0", &[]);
    let member = Node::serve(&Folder::new(), &["--join", &ticket(&owner)]);
    member.wait_for("the owner's name", |_| {
        out(&member, &["members"]).contains("\nhead ")
    });
    assert!(out(&member, &["admin", "grant", "head", "--role", "viewer"]).contains(&owner.id));
}

#[test]
fn admin_grant_leaves_the_home_unlocked_while_it_waits_for_the_node() {
    let home = Folder::new();
    let node = scripted(&home, "0", &[]);
    node.signal("STOP");
    let grant = ["admin", "grant", &"ab".repeat(32)];
    let mut grant = crate::command(&home, &grant).spawn().unwrap();
    let folder = std::fs::File::open(&home).unwrap();
    let is_locked = (0..20).any(|_| {
        std::thread::sleep(std::time::Duration::from_millis(50));
        folder.try_lock().is_err() || folder.unlock().is_err()
    });
    node.signal("CONT");
    assert!(grant.wait().unwrap().success() && !is_locked);
}

#[test]
fn a_node_that_hangs_delays_no_revocation_and_is_given_no_code() {
    let (home, id) = (Folder::new(), messages::NodeId([7; 32]).to_string());
    let node = scripted(&home, "0", &[]);
    out(&node, &["admin", "grant", &id]);
    let admins = home.path().join("admins");
    let is_granted = || std::fs::read_to_string(&admins).is_ok_and(|it| it.contains(&id));
    assert!(is_granted());
    node.signal("STOP");
    let mut revoke = crate::command(&home, &["admin", "revoke", &id])
        .spawn()
        .unwrap();
    let join = crate::command(&home, &["join", "4821-903"])
        .output()
        .unwrap();
    let is_revoked = (0..200).any(|_| {
        std::thread::sleep(std::time::Duration::from_millis(50));
        !is_granted()
    });
    node.signal("CONT");
    assert!(revoke.wait().unwrap().success() && is_revoked);
    assert!(String::from_utf8_lossy(&join.stderr).contains("4821-903"));
}

#[cfg(feature = "llama")]
#[test]
fn load_with_wait_returns_when_the_model_is_in_memory() {
    let node = Node::serve(&Folder::new(), &[]);
    for _ in 0..2 {
        out(&node, &["models", "load", "builtin", "--wait"]);
        assert!(out(&node, &["ps"]).contains("builtin"));
        out(&node, &["models", "unload", "builtin"]);
        node.wait_for_model("builtin", false);
    }
    out(&node, &["config", "set", "llama.memory", "1MiB"]);
    out(&node, &["stop"]);
    let node = Node::serve(&node.home, &[]);
    let load = crate::run(&node, &["models", "load", "builtin", "--wait"]);
    assert!(!load.status.success());
    assert_eq!(crate::get(&node.api, "/readyz?model=builtin").status, 503);
}
