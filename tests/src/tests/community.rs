//! A community: the operator of its relay names the members, and nobody needs a ticket.

use super::nostr::Program;
use crate::{
    CHAT, Folder, Node, Relay, ask, binary, chat, finish, json_of, out, post, refused_with, run,
    scripted, until,
};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// What `mesh-relay members` prints.
fn members(relay: &Relay, arguments: &[&str]) -> String {
    members_and_notes(relay, arguments).0
}

/// What the command prints for scripts, and for its user alone.
fn members_and_notes(relay: &Relay, arguments: &[&str]) -> (String, String) {
    let mut command = Command::new(binary("mesh-relay"));
    command.arg("members").args(arguments).arg("--home");
    let output = finish(command.arg(relay.home.path()));
    let notes = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{notes}");
    (String::from_utf8(output.stdout).expect("text"), notes)
}

/// Lets the members of this network use the models of this home's node.
fn accept(node: &Node, network: &str) {
    let of_it = ["network", "--network", network];
    let set = ["set", "accepting", "available"];
    out(node, &[of_it, set].concat());
}

/// The model `auto` stays out of a community until its user chooses that.
fn check_auto(b: &Node) {
    let auto = || {
        post(
            &b.api,
            CHAT,
            &chat(42, 16, false).replace("scripted", "auto"),
        )
        .status
    };
    assert_eq!(auto(), 404);
    out(b, &["network", "--network", "friends", "set", "auto", "on"]);
    assert_eq!(auto(), 200);
}

#[test]
fn whom_the_operator_names_is_in_and_who_is_removed_is_out() {
    let relay = Relay::serve(&Folder::new(), 0, &["--community", "friends"]);
    let address = relay.next_line();
    let owner = format!("{} Owner (owner)\n", relay.next_line());
    assert_eq!(members(&relay, &["list"]), owner);
    let a = scripted(&Folder::new(), "0", &[]);
    let [b, c] = [(); 2].map(|()| Node::serve(&Folder::new(), &[]));
    let enter = |node: &Node| run(node, &["network", "add", &address]);

    // The error for a node that is no member says what to ask the operator for.
    let refused = enter(&b);
    let why = String::from_utf8(refused.stderr).expect("text");
    let keys = [&a, &b].map(|node| out(node, &["identity", "nostr"]));
    let [key_a, key_b] = keys.each_ref().map(|key| key.trim());
    assert!(!refused.status.success() && why.contains(key_b), "{why}");

    for key in [key_a, key_b] {
        assert_eq!(members(&relay, &["add", key]), "added\n");
    }
    let joined = json_of(&a, &["network", "add", &address]);
    assert_eq!(joined["name"], "friends");
    assert_eq!(out(&b, &["network", "add", &address]), "joined friends\n");
    assert!(!enter(&c).status.success(), "its key was not named");

    // A node serves a community once its owner allows it.
    b.wait_for_peers(2);
    let ask = |node: &Node| post(&node.api, CHAT, &chat(42, 16, false));
    assert_eq!(ask(&b).status, 404);
    accept(&a, joined["network"].as_str().expect("an id"));
    b.wait_for_model("scripted", true);
    assert_eq!(b.answer(42, 16).header("x-mesh-served-by"), Some(&*a.id));
    check_auto(&b);

    // Other programs of a member read who belongs to the community, and what its nodes serve.
    let mut program = Program::connect(&relay, &b);
    let list = program.ask(13534);
    assert_eq!(list.len(), 1);
    let listed = list[0].tags.iter().filter(|tag| tag.kind() == "member");
    assert_eq!(listed.count(), 3, "{list:?}");
    let is_offered = |_| {
        std::thread::sleep(Duration::from_millis(500));
        let offers = program.ask(31990);
        offers.iter().any(|it| it.content.contains("scripted"))
    };
    assert!((0..40).any(is_offered), "nothing is offered");
    Program::connect(&relay, &b).sends_too_much();

    // The relay's own node has no port for clients, and says so.
    let own = relay.home.path().join("node");
    let status = out(&own, &["status"]);
    assert!(!status.contains("api "), "{status}");
    refused_with(&own, &["console", "--open"], "has no page");

    assert_eq!(members(&relay, &["remove", key_b]), "removed\n");
    let is_out = |_| {
        let refused = ask(&b);
        let knows_why = refused.text().contains("no longer a member of friends");
        refused.status == 403 && knows_why || {
            std::thread::sleep(Duration::from_millis(100));
            false
        }
    };
    assert!(
        (0..10).any(is_out),
        "it is served on, or not told why: {}",
        ask(&b).text()
    );
    assert!(program.is_ended(), "its programs are out too");
    assert!(!enter(&b).status.success());
    assert!(!members(&relay, &["list"]).contains(key_b));
}

#[test]
fn a_member_refuses_who_was_removed_while_it_answers_another() {
    let relay = Relay::serve(&Folder::new(), 0, &["--community", "friends"]);
    let address = relay.next_line();
    let a = scripted(&Folder::new(), "20", &[]);
    let [b, mut c] = [(); 2].map(|()| Node::serve(&Folder::new(), &[]));
    let mut network = String::new();
    for node in [&a, &b, &c] {
        let key = out(node, &["identity", "nostr"]);
        members(&relay, &["add", key.trim()]);
        let joined = json_of(node, &["network", "add", &address]);
        network = joined["network"].as_str().expect("an id").to_owned();
    }
    let shown = json_of(&a, &["network", "--network", &network, "show"]);
    assert_eq!(shown["auto_gossip"], false, "{shown}");
    accept(&a, &network);
    for node in [&b, &c] {
        node.wait_for_model("scripted", true);
    }

    // It is off while it is removed, so nobody tells it but the member that it dials.
    c.wait_for_peers(3);
    c.signal("TERM");
    assert!(c.wait());
    let key = out(&c, &["identity", "nostr"]);
    let (done, notes) = members_and_notes(&relay, &["remove", key.trim()]);
    assert_eq!((&*done, &*notes), ("removed\n", ""));
    let (_, notes) = members_and_notes(&relay, &["remove", &relay.next_line()]);
    assert!(notes.contains("has no owner now"), "{notes}");
    assert!(relay.stop());
    let answer = ask(&b.api, CHAT, &chat(42, 200, false));
    let c = Node::serve(&c.home, &[]);
    c.wait_for("a refusal", |status| {
        let networks = status["networks"].to_string();
        networks.contains(r#""refused":"you are no longer a member"#)
    });
    let refused = post(&c.api, CHAT, &chat(42, 1, false));
    assert_ne!(refused.status, 200);
    let reply = answer();
    assert_eq!(reply.status, 200, "{}", reply.text());
    assert_eq!(reply.json()["usage"]["completion_tokens"], 200);
    assert_eq!(reply.header("x-mesh-served-by"), Some(a.id.as_str()));
}

/// Copies a folder as a backup does.
fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-aT").args([from, to]).status();
    assert!(copied.expect("cp runs").success(), "a copy");
}

#[test]
fn a_restored_folder_lets_nobody_in_whom_the_operator_cannot_remove() {
    let community = ["--community", "friends"];
    let relay = Relay::serve(&Folder::new(), 0, &community);
    let (address, port) = (relay.next_line(), relay.port());
    drop(relay.next_line());
    let a = scripted(&Folder::new(), "0", &[]);
    let [late, removed] = [(); 2].map(|()| Node::serve(&Folder::new(), &[]));
    let keys = [&a, &late, &removed].map(|node| out(node, &["identity", "nostr"]));
    let [key_a, key_late, key_removed] = keys.each_ref().map(|key| key.trim());
    let enter = |node: &Node| run(node, &["network", "add", &address]);
    let is_let_in = |node: &Node| post(&node.api, CHAT, &chat(42, 1, false)).status == 200;

    for key in [key_a, key_removed] {
        assert_eq!(members(&relay, &["add", key]), "added\n");
    }
    let joined = json_of(&a, &["network", "add", &address]);
    accept(&a, joined["network"].as_str().expect("an id"));
    assert!(enter(&removed).status.success());
    until("the first answer", || is_let_in(&removed));
    let (home, older) = (relay.home.clone(), Folder::new());
    assert!(relay.stop());
    copy(home.path(), older.path());

    // One member is added after the copy was made, and another one removed.
    let relay = Relay::serve(&home, port, &community);
    drop(relay.next_line());
    assert_eq!(members(&relay, &["add", key_late]), "added\n");
    assert_eq!(members(&relay, &["remove", key_removed]), "removed\n");
    assert!(enter(&late).status.success());
    until("an answer for who came late", || is_let_in(&late));
    until("the removal", || !is_let_in(&removed));
    assert!(relay.stop());
    fs::remove_dir_all(home.path()).expect("the folder is lost");
    copy(older.path(), home.path());

    let relay = Relay::serve(&home, port, &community);
    drop(relay.next_line());
    until("the end of an unknown membership", || !is_let_in(&late));
    until("a report", || relay.home.log().contains(key_late));
    let listed = || members(&relay, &["list"]);
    until("the removal in the list", || {
        !listed().contains(key_removed)
    });
    // The relay reports a removal after it has written the list.
    until("its report", || relay.home.log().contains(key_removed));
    for node in [&late, &removed] {
        let refused = enter(node);
        let why = String::from_utf8(refused.stderr).expect("text");
        assert!(why.contains("you are not a member"), "{why}");
        assert!(!is_let_in(node));
    }
    assert!(is_let_in(&a) && listed().contains(key_a));

    // Both come in again once they are named again.
    for (key, node) in [(key_late, &late), (key_removed, &removed)] {
        assert_eq!(members(&relay, &["add", key]), "added\n");
        assert!(enter(node).status.success());
        until("an answer again", || is_let_in(node));
    }
    assert_eq!(members(&relay, &["remove", key_late]), "removed\n");
    until("a removal that counts", || !is_let_in(&late));
}

#[test]
fn an_operator_sees_who_is_online_removes_one_computer_and_readmits_a_member() {
    let relay = Relay::serve(&Folder::new(), 0, &["--community", "friends"]);
    let address = relay.next_line();
    let (tower, laptop) = (Folder::new(), Folder::new());
    out(&tower, &["config", "set", "name", "tower"]);
    out(&laptop, &["config", "set", "name", "laptop"]);
    let tower = scripted(&tower, "0", &[]);
    let key = out(&tower, &["identity", "nostr"]);
    // Both computers are one member's.
    let file = "identity/nostr.key";
    fs::create_dir_all(laptop.path().join("identity")).unwrap();
    fs::copy(tower.home.path().join(file), laptop.path().join(file)).unwrap();
    let [laptop, other] = [laptop, Folder::new()].map(|home| Node::serve(&home, &[]));
    let others = out(&other, &["identity", "nostr"]);
    let (key, others) = (key.trim(), others.trim());
    members(&relay, &["add", key]);
    members(&relay, &["add", others]);
    let joined = [&tower, &laptop, &other].map(|it| json_of(it, &["network", "add", &address]));
    accept(&tower, joined[0]["network"].as_str().expect("an id"));
    let status = |node: &Node| post(&node.api, CHAT, &chat(42, 4, false)).status;
    until("all are served", || {
        [&laptop, &other].map(status) == [200; 2]
    });
    until("the operator sees them", || {
        let seen = members(&relay, &["status"]);
        seen.contains(" laptop for ") && seen.contains(" s, serves scripted")
    });
    let mut program = Program::connect(&relay, &other);
    let offers = program.ask(31990);
    let offer = offers.iter().find(|it| it.content.contains("scripted"));
    let offer = &offer.expect("an offer").content;
    assert!(offer.contains(r#""max_concurrency":"#), "{offer}");
    let at = format!("127.0.0.1:{}", relay.port());
    let mut curl = Command::new("curl");
    curl.args([
        "-sk",
        "--noproxy",
        "*",
        "-H",
        "Accept: application/nostr+json",
    ]);
    let about = finish(curl.arg(format!("https://{at}"))).stdout;
    let about: serde_json::Value = serde_json::from_slice(&about).unwrap();
    assert!(about["iroh_relay_url"].to_string().contains(&at), "{about}");

    let done = members(&relay, &["remove", key, "--computer", "laptop"]);
    assert!(
        done.starts_with(&format!("removed {}\n", laptop.id)),
        "{done}"
    );
    until("the laptop is out", || status(&laptop) == 403);
    assert!(!run(&laptop, &["network", "add", &address]).status.success());
    until("the tower stays", || status(&other) == 200);

    members(&relay, &["remove", others]);
    until("the member is out", || status(&other) == 403);
    members(&relay, &["add", others]);
    until("it is back by itself", || status(&other) == 200);
}

#[test]
fn two_members_that_a_restored_folder_lacks_stop_serving_each_other() {
    let community = ["--community", "friends"];
    let relay = Relay::serve(&Folder::new(), 0, &community);
    let (address, port) = (relay.next_line(), relay.port());
    let (home, older) = (relay.home.clone(), Folder::new());
    assert!(relay.stop());
    copy(home.path(), older.path());
    let relay = Relay::serve(&home, port, &community);
    let (a, b) = (
        scripted(&Folder::new(), "0", &[]),
        Node::serve(&Folder::new(), &[]),
    );
    for node in [&a, &b] {
        members(&relay, &["add", out(node, &["identity", "nostr"]).trim()]);
        let joined = json_of(node, &["network", "add", &address]);
        accept(node, joined["network"].as_str().expect("an id"));
    }
    b.wait_for_model("scripted", true);

    assert!(relay.stop());
    fs::remove_dir_all(home.path()).expect("the folder is lost");
    copy(older.path(), home.path());
    let _relay = Relay::serve(&home, port, &community);
    for node in [&a, &b] {
        until("it knows of its removal", || {
            out(node, &["status"]).contains("no longer a member")
        });
    }
    until("nobody serves it", || {
        post(&b.api, CHAT, &chat(7, 4, false)).status == 403
    });
    a.wait_for_peers(0);
}
