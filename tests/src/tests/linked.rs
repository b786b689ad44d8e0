//! A person's chats on that person's computers, and on nobody else's.

use super::household::{anna, ask, joined, link, power_cut, wait_for_refusal, wait_for_role};
use super::rules::Client;
use crate::{Node, json_of, out, refused_with, until};
use serde_json::{Value, json};
use std::path::Path;

const ID: &str = "00000000000000a1";
const PICTURE: &str = "0123456789abcdef";
const SECRET: &str = "my diary";

fn path(rest: &str) -> String {
    format!("/console/chat/conversations/{ID}{rest}")
}

/// A question and its answer for each text.
fn body(texts: &[&str]) -> String {
    let turn = |role, content| json!({ "role": role, "content": content });
    let turns = texts
        .iter()
        .flat_map(|it| [turn("user", *it), turn("assistant", "Yes.")]);
    json!({ "messages": Vec::from_iter(turns) }).to_string()
}

pub(super) fn listed(node: &Node) -> Vec<Value> {
    let mut list = json_of(node, &["conversations", "list"]);
    serde_json::from_value(list["conversations"].take()).unwrap()
}

pub(super) fn link_chats(shows: &Node, enters: &Node) {
    let code = json_of(shows, &["conversations", "link"]);
    out(
        enters,
        &[
            "conversations",
            "link",
            &code["code"].as_str().unwrap().to_uppercase(),
        ],
    );
}

fn has_text(folder: &Path, text: &str) -> bool {
    let has = |bytes: Vec<u8>| bytes.windows(text.len()).any(|it| it == text.as_bytes());
    let mut entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    entries.any(|it| has_text(&it.path(), text) || std::fs::read(it.path()).is_ok_and(has))
}

#[test]
fn a_chat_continues_on_a_second_computer_while_the_first_is_off_and_nobody_else_sees_it() {
    let mut tower = anna();
    let laptop = joined("laptop", &link(&tower, "anna"));
    // Anybody who may invite can write any name.
    let impostor = joined("desk", &link(&tower, "anna"));
    let first = format!("{SECRET} ![picture]({PICTURE})");
    let (here, there) = (Client::page(&tower), Client::page(&laptop));
    assert_eq!(here.send("PUT", &path(""), &body(&[&first])).status, 200);
    let picture = path(&format!("/pictures/{PICTURE}"));
    assert_eq!(
        here.send("PUT", &picture, &"png".repeat(100_000)).status,
        200
    );
    assert_eq!(
        Client::new(&tower.api, "any")
            .store("", 2, "another browser")
            .status,
        200
    );
    assert_eq!(
        Client::with_key(&tower, "editor", &[])
            .store("", 3, "asked by an editor")
            .status,
        200
    );

    refused_with(
        &laptop,
        &["conversations", "pull", ID],
        "No other computer is linked",
    );
    link_chats(&tower, &laptop);
    until("the laptop lists it", || listed(&laptop).len() == 1);
    assert_eq!(listed(&laptop)[0]["computer"], tower.id);
    assert!(there.send("GET", &path(""), "").text().contains(SECRET));
    assert_eq!(there.send("GET", &picture, "").text().len(), 300_000);
    assert!(
        !has_text(&laptop.home.path().join("conversations"), SECRET),
        "it has not moved"
    );

    out(&laptop, &["conversations", "copies", "on"]);
    until("it is copied", || listed(&laptop)[0]["computer"].is_null());
    let start_tower = power_cut(&mut tower);
    assert_eq!(
        there
            .send("PUT", &path(""), &body(&[&first, "and then"]))
            .status,
        200
    );
    assert_eq!(there.send("GET", &picture, "").text().len(), 300_000);
    let tower = start_tower();
    until("the tower has the rest", || {
        out(&tower, &["conversations", "show", ID]).contains("and then")
    });

    assert_eq!(listed(&impostor), [Value::Null; 0]);
    assert!(!has_text(impostor.home.path(), SECRET));
    for text in ["another browser", "asked by an editor"] {
        assert!(!has_text(laptop.home.path(), text), "{text}");
    }
    out(&laptop, &["conversations", "delete", ID]);
    until("it is gone everywhere", || {
        [&tower, &laptop]
            .iter()
            .all(|it| !has_text(&it.home.path().join("conversations"), SECRET))
    });
    let again = there.send("PUT", &path(""), &body(&[&first]));
    assert!(again.status == 409 && again.text().contains("was deleted"));
}

#[test]
fn chats_move_with_their_folders_and_an_operator_sees_only_those_begun_there() {
    let tower = anna();
    let mut laptop = joined("laptop", &link(&tower, "anna"));
    let operator = joined("desk", &link(&tower, "ben"));
    out(
        &tower,
        &["admin", "grant", &operator.id, "--role", "operator"],
    );
    link_chats(&laptop, &tower);
    let (here, there) = (Client::page(&tower), Client::page(&laptop));
    assert_eq!(there.send("PUT", &path(""), &body(&[SECRET])).status, 200);
    assert_eq!(there.store("/console", 2, "second").status, 200);
    assert_eq!(here.store("/console", 3, "begun here").status, 200);
    until("the tower lists all", || listed(&tower).len() == 3);
    out(&tower, &["conversations", "folder", ID, "Größe"]);
    until("the folder is at the chat", || {
        out(&laptop, &["conversations", "list"]).contains("(in Größe)")
    });

    let moved = out(&laptop, &["conversations", "push", "--folder", "GRÖßE"]);
    assert!(moved.contains("Moved 1 of 1 to anna/tower"), "{moved}");
    until("the source is deleted", || {
        !has_text(&laptop.home.path().join("conversations"), SECRET)
    });
    let seen = out(&operator, &["conversations", "list", "--node", &tower.id]);
    assert_eq!(seen.trim(), "0000000000000003 begun here");
    refused_with(
        &operator,
        &["conversations", "show", ID, "--node", &tower.id],
        "No conversation",
    );

    // Continuing a chat brings it along.
    assert_eq!(
        there
            .send("PUT", &path(""), &body(&[SECRET, "more"]))
            .status,
        200
    );
    until("it has left the tower", || {
        !has_text(&tower.home.path().join("conversations"), SECRET)
    });
    assert_eq!(listed(&laptop)[0]["folder"], "Größe");
    laptop.kill();
    until("the laptop is offline", || {
        out(&tower, &["conversations", "computers"]).contains("offline")
    });
    refused_with(&tower, &["conversations", "show", ID], "offline");
    refused_with(&tower, &["conversations", "pull", "--all"], "offline");
    out(&tower, &["conversations", "unlink", "laptop"]);
    assert_eq!(listed(&tower).len(), 1);
}

fn files(node: &Node, folder: &str) -> Vec<std::path::PathBuf> {
    let all = std::fs::read_dir(node.home.path().join(folder))
        .into_iter()
        .flatten()
        .flatten();
    all.map(|it| it.path()).filter(|it| it.is_file()).collect()
}

#[test]
fn a_copy_repairs_an_older_file_a_lost_picture_and_an_emptied_file() {
    let mut tower = anna();
    let laptop = joined("laptop", &link(&tower, "anna"));
    link_chats(&tower, &laptop);
    out(&tower, &["conversations", "copies", "on"]);
    let (first, page) = (format!("![picture]({PICTURE})"), Client::page(&tower));
    assert_eq!(page.send("PUT", &path(""), &body(&[&first])).status, 200);
    assert_eq!(
        page.send("PUT", &path(&format!("/pictures/{PICTURE}")), "a photo")
            .status,
        200
    );
    let [text, picture] =
        ["conversations", "conversations/pictures"].map(|it| files(&tower, it).remove(0));
    let older = std::fs::read(&text).unwrap();
    assert_eq!(
        page.send("PUT", &path(""), &body(&[&first, SECRET])).status,
        200
    );
    let is_whole = |node: &Node| {
        let texts = files(node, "conversations")
            .into_iter()
            .filter(|it| it.extension().is_some());
        texts
            .flat_map(std::fs::read_to_string)
            .any(|it| it.contains(SECRET))
            && has_text(&node.home.path().join("conversations/pictures"), "a photo")
            && !node.home.path().join("incoming").join(ID).exists()
    };
    until("it is copied", || is_whole(&laptop));
    for is_restored in [true, false] {
        let start = power_cut(&mut tower);
        if is_restored {
            std::fs::write(&text, &older).unwrap();
        } else {
            std::fs::remove_file(&picture).unwrap();
        }
        tower = start();
        until("it is repaired", || is_whole(&tower));
    }
    std::fs::write(&text, "").unwrap();
    out(&tower, &["conversations", "copies", "off"]);
    until("it is repaired", || is_whole(&tower));
    until("both list it once", || {
        [&tower, &laptop].map(|it| listed(it).len()) == [1, 1]
    });
    out(&tower, &["conversations", "delete", ID]);
    assert_eq!(files(&tower, "conversations").len(), 0);
}

#[test]
fn a_backup_warns_of_chats_elsewhere_and_a_removed_computer_can_be_unlinked() {
    let mut tower = anna();
    let laptop = joined("laptop", &link(&tower, "ben"));
    link_chats(&tower, &laptop);
    assert_eq!(
        Client::page(&laptop).store("/console", 2, SECRET).status,
        200
    );
    until("the tower lists it", || listed(&tower).len() == 1);
    let home = tower.home.clone();
    let warning = |name| {
        let made = crate::run(&home, &["backup", home.path().join(name).to_str().unwrap()]);
        String::from_utf8(made.stderr).unwrap()
    };
    let said = warning("first.backup");
    assert!(said.contains("lacks 1 of your chats"), "{said}");
    out(&tower, &["remove", "ben"]);
    until("it is gone", || listed(&tower).is_empty());
    let start = power_cut(&mut tower);
    assert!(warning("second.backup").contains("kept only on linked computers"));
    let tower = start();
    out(&tower, &["conversations", "unlink", "laptop"]);
    refused_with(
        &tower,
        &["conversations", "unlink", "laptop"],
        "No other computer is linked",
    );
}

#[test]
fn five_thousand_turns_and_more_than_two_thousand_chats_are_saved_and_copied() {
    let tower = anna();
    let laptop = joined("laptop", &link(&tower, "anna"));
    let (page, text) = (Client::page(&tower), "word ".repeat(800));
    assert_eq!(page.store("/console", 1, "small").status, 200);
    let small = files(&tower, "conversations").remove(0);
    for id in 1_000..3_100 {
        let name = small
            .to_str()
            .unwrap()
            .replace("0000000000000001", &format!("{id:016x}"));
        std::fs::copy(&small, name).unwrap();
    }
    assert_eq!(
        page.send("PUT", &path(""), &body(&vec![&*text; 5_000]))
            .status,
        200
    );
    link_chats(&tower, &laptop);
    until("the laptop lists all", || listed(&laptop).len() == 2_102);
    let there = Client::page(&laptop);
    let opened = there.send("GET", &path(""), "");
    assert_eq!(opened.status, 200, "{}", opened.text());
    let parent = opened.json()["ids"][9_999].take();
    let more = json!({ "parent": parent, "messages": [{ "role": "user", "content": SECRET }] });
    assert_eq!(
        there
            .send("POST", &path("/messages"), &more.to_string())
            .status,
        200
    );
    assert_eq!(
        json_of(&laptop, &["conversations", "show", ID])["messages"][10_000]["content"],
        SECRET
    );
}

#[test]
fn a_deleted_chat_stays_deleted_when_its_file_is_put_back_without_a_link() {
    for prefix in ["/console", ""] {
        let tower = anna();
        let page = if prefix.is_empty() {
            Client::new(&tower.api, "any")
        } else {
            Client::page(&tower)
        };
        let route = format!("{prefix}/chat/conversations/{ID}");
        assert_eq!(page.send("PUT", &route, &body(&[SECRET])).status, 200);
        let file = files(&tower, "conversations").remove(0);
        let backup = std::fs::read(&file).unwrap();
        out(&tower, &["conversations", "delete", ID]);
        std::fs::write(&file, backup).unwrap();
        assert_eq!(
            (page.send("GET", &route, "").status, listed(&tower).len()),
            (404, 0)
        );
        until("its file is gone", || !file.exists());
        assert_eq!(page.send("PUT", &route, &body(&["new"])).status, 200);
        assert_eq!(listed(&tower)[0]["title"], "new");
    }
}

#[test]
fn a_new_invitation_ends_a_link_and_a_new_link_holds_on_a_computer_that_was_off() {
    let tower = anna();
    let mut desk = joined("desk", &link(&tower, "anna"));
    let laptop = joined("laptop", &link(&tower, "ben"));
    let links = |node: &Node| {
        let access = json_of(node, &["access"]).to_string();
        access.contains(&format!("link:{}", laptop.id))
    };
    link_chats(&tower, &desk);
    link_chats(&tower, &laptop);
    desk.wait_for_peers(2);
    until("the desk knows the link", || links(&desk));
    let start = power_cut(&mut desk);
    out(&tower, &["remove", "ben"]);
    wait_for_refusal(&laptop);
    out(&laptop, &["join", &link(&tower, "ben")]);
    until("it is served", || ask(&laptop).status == 200);
    assert!(!links(&tower));

    link_chats(&tower, &laptop);
    let desk = start();
    desk.wait_for_peers(2);
    let stored = Client::page(&desk).store("/console", 2, SECRET);
    assert_eq!(stored.status, 200);
    until("the laptop lists it", || listed(&laptop).len() == 1);
    assert!(links(&tower) && links(&desk));
}

#[test]
fn a_link_outlasts_a_replaced_ticket_on_a_computer_that_was_off() {
    let tower = anna();
    let bens = link(&tower, "ben");
    let [desk, mut away, _laptop] = ["desk", "away", "laptop"].map(|it| joined(it, &bens));
    link_chats(&desk, &away);
    let has_link = |node: &Node, id: &str| {
        let access = json_of(node, &["access"]).to_string();
        access.contains(&format!("link:{id}"))
    };
    let id = away.id.clone();
    let start = power_cut(&mut away);
    let removal = json_of(&tower, &["remove", "ben/laptop"]);
    until("the desk has heard of the removal", || {
        !out(&desk, &["members"]).contains("ben/laptop")
    });

    let away = start();
    wait_for_refusal(&away);
    out(
        &away,
        &["join", removal["codes"][0]["code"].as_str().unwrap()],
    );
    assert_eq!(Client::page(&desk).store("/console", 2, SECRET).status, 200);
    until("it lists the chat", || listed(&away).len() == 1);
    assert!(has_link(&desk, &id) && has_link(&away, &desk.id));
}

#[test]
fn a_printed_replacement_outlasts_another_removal_and_admits_no_other_computer() {
    let tower = anna();
    let mut away = {
        let bens = link(&tower, "ben");
        let [away, _laptop] = ["away", "laptop"].map(|it| joined(it, &bens));
        away
    };
    let desk = joined("desk", &link(&tower, "ben"));
    let start = power_cut(&mut away);
    let removal = json_of(&tower, &["remove", "ben/laptop"]);
    let code = removal["codes"][0]["code"].as_str().unwrap();
    out(&tower, &["remove", "ben/desk"]);
    refused_with(&desk, &["join", code], "for another computer");

    let away = start();
    wait_for_refusal(&away);
    out(&away, &["join", code]);
    until("it is served", || ask(&away).status == 200);
}

#[test]
fn a_link_outlasts_a_successor_and_a_replacement_that_the_other_computer_missed() {
    let tower = anna();
    let mut desk = joined("desk", &link(&tower, "anna"));
    let ben = joined("pc", &link(&tower, "ben"));
    out(&tower, &["network", "set", "members-invite", "off"]);
    let laptop = joined("laptop", &link(&ben, "dora"));
    desk.wait_for_peers(3);
    link_chats(&desk, &laptop);
    let start = shut_down(&mut desk);
    out(&tower, &["network", "set", "members-invite", "on"]);
    wait_for_role(&tower, "dora/laptop", "controller");
    out(&tower, &["remove", "ben", "--keep-guests"]);

    let desk = start();
    until("the desk has heard of the removal", || {
        let members = out(&desk, &["members"]);
        !members.contains("ben/pc") && members.contains("dora/laptop")
    });
    assert_eq!(Client::page(&desk).store("/console", 2, SECRET).status, 200);
    until("the laptop lists it", || listed(&laptop).len() == 1);
}

/// Like `power_cut`, but the node first stores the members that it knows.
fn shut_down(node: &mut Node) -> impl FnOnce() -> Node + use<> {
    let address = node.status()["networks"][0]["addrs"][0].take();
    let home = node.home.clone();
    out(&*node, &["stop"]);
    node.kill();
    move || Node::serve(&home, &["--listen", address.as_str().unwrap()])
}

#[test]
fn a_new_invitation_ends_a_link_on_a_computer_that_knew_it_only_from_another() {
    let mut tower = anna();
    let annas = link(&tower, "anna");
    let [mut first, mut second] = ["first", "second"].map(|it| joined(it, &annas));
    let mut laptop = joined("laptop", &link(&tower, "ben"));
    let id = format!("link:{}", laptop.id);
    let has_link = |node: &Node| json_of(node, &["access"]).to_string().contains(&id);
    link_chats(&first, &second);
    second.wait_for_peers(3);
    let start_second = shut_down(&mut second);
    link_chats(&first, &laptop);
    let start_laptop = shut_down(&mut laptop);
    let mut second = start_second();
    until("it hears of the link", || has_link(&second));
    let (start_second, _) = (shut_down(&mut second), shut_down(&mut first));

    out(&tower, &["remove", "ben"]);
    let again = link(&tower, "ben");
    let start_tower = shut_down(&mut tower);
    out(&laptop, &["join", "--no-start", &again]);
    let (_laptop, second) = (start_laptop(), start_second());
    second.wait_for_peers(1);
    let _tower = start_tower();
    until("the link ends", || !has_link(&second));
}
