//! An answer that cannot simply be added to its chat.

use super::{ID, Tab, has_text, nobody_is_asked, script, stored};
use crate::tests::household::{home, joined, link, power_cut};
use crate::tests::linked::{link_chats, listed};
use crate::tests::{build_lan, in_own_network};
use crate::{Folder, Node, out, scripted, until};
use serde_json::{Value, json};
use std::fs;
use std::process::Command;

fn words(count: usize) -> Value {
    stored(json!({ "question": script(&[&"word ".repeat(count)]) }))
}

fn drafts(node: &Node) -> usize {
    let all = fs::read_dir(node.home.path().join("drafts"))
        .into_iter()
        .flatten()
        .flatten();
    all.filter(|it| it.path().extension().is_some_and(|it| it == "jsonl"))
        .count()
}

#[test]
fn an_answer_is_stored_whole_once_a_full_disk_has_room_as_root() {
    in_own_network(|| {
        build_lan();
        let home = Folder::new();
        let mut mount = Command::new("mount");
        let mount = mount.args(["-t", "tmpfs", "-o", "size=32m,mode=700", "tmpfs"]);
        assert!(mount.arg(home.path()).status().unwrap().success());
        let node = scripted(&home, "1000", &[]);
        let (tab, filler) = (Tab::of(&node), home.path().join("filler"));
        let mut lines = tab.begin(words(4_000));
        assert!(lines.any(|it| has_text(&it)));
        assert!(fs::write(&filler, vec![1; 32 << 20]).is_err());
        let view = lines.last().unwrap();
        assert_eq!(view["error"]["code"], "not_kept");
        let refusal = tab.begin(words(1)).next().unwrap();
        assert_eq!(refusal["error"]["code"], "not_kept");
        fs::remove_file(filler).unwrap();
        let (answer, notes) = tab.answer();
        assert_eq!(
            (&answer["content"], &notes["ending"]),
            (&view["answer"]["content"], &json!("complete"))
        );
    });
}

#[test]
fn a_draft_outlasts_a_start_without_the_folder_of_chats() {
    let mut node = scripted(&Folder::new(), "50", &[]);
    assert!(Tab::of(&node).begin(words(5_000)).any(|it| has_text(&it)));
    until("the draft is written", || drafts(&node) == 1);
    node.kill();
    let [folder, away] = ["conversations", "away"].map(|it| node.home.path().join(it));
    fs::rename(&folder, &away).unwrap();
    let mut node = scripted(&node.home, "50", &[]);
    // This turn begins after the recovery has.
    Tab::of(&node).run(
        json!({ "question": script(&[&"word ".repeat(50)]) }),
        nobody_is_asked,
    );
    node.kill();
    let _ = fs::remove_dir_all(&folder);
    fs::rename(&away, &folder).unwrap();
    let node = scripted(&node.home, "50", &[]);
    assert_eq!(Tab::of(&node).answer().1["ending"], "interrupted");
    until("the draft is gone", || drafts(&node) == 0);
}

#[test]
fn a_draft_of_version_0_5_is_recovered() {
    let mut node = scripted(&Folder::new(), "50", &[]);
    assert!(Tab::of(&node).begin(words(5_000)).any(|it| has_text(&it)));
    until("the draft is written", || drafts(&node) == 1);
    node.kill();
    let folder = node.home.path().join("drafts");
    let file = fs::read_dir(&folder).unwrap().next().unwrap().unwrap();
    let journal = fs::read_to_string(file.path()).unwrap();
    let new: Value = serde_json::from_str(journal.lines().next().unwrap()).unwrap();
    let old = json!({
        "browser": new["browser"], "chat": new["chat"],
        "question": new["question"], "at": new["at"],
        "answer": { "content": "Half of it", "by": "scripted", "notes": {} },
    });
    let name = file.file_name().into_string().unwrap();
    fs::remove_file(file.path()).unwrap();
    fs::write(
        folder.join(name.split_once('.').unwrap().1),
        old.to_string(),
    )
    .unwrap();
    let node = scripted(&node.home, "50", &[]);
    assert_eq!(Tab::of(&node).answer().0["content"], "Half of it");
}

/// Two linked computers that both have the model and a copy of one chat.
fn with_copies() -> (Node, Node) {
    let tower = scripted(&home(Some("anna"), "tower"), "50", &[]);
    out(&tower, &["network", "set", "name", "Home"]);
    let laptop = joined("laptop", &link(&tower, "anna"));
    link_chats(&tower, &laptop);
    out(&tower, &["conversations", "copies", "on"]);
    Tab::of(&tower).run(
        stored(json!({ "question": script(&["Hi.", &"word ".repeat(5_000)]) })),
        nobody_is_asked,
    );
    wait_for_copy(&laptop, "complete");
    (tower, laptop)
}

fn wait_for_copy(node: &Node, text: &str) {
    until("the chat is copied", || {
        let files = fs::read_dir(node.home.path().join("conversations"));
        let mut files = files.into_iter().flatten().flatten();
        files.any(|it| fs::read_to_string(it.path()).is_ok_and(|it| it.contains(text)))
    });
}

fn follow_up(tab: &Tab, question: &str) -> Value {
    stored(
        json!({ "parent": tab.stored()["ids"][1], "question": question, "max_tokens": 1_000_000 }),
    )
}

#[test]
fn a_recovered_draft_hides_no_later_message_of_another_computer() {
    let (mut tower, laptop) = with_copies();
    let tab = Tab::of(&tower);
    assert!(
        tab.begin(follow_up(&tab, "Second question"))
            .any(|it| has_text(&it))
    );
    until("the draft is written", || drafts(&tower) == 1);
    wait_for_copy(&laptop, "Second question");
    let start = power_cut(&mut tower);
    let tab = Tab::of(&laptop);
    let later = json!([
        { "role": "assistant", "content": "Later." },
        { "role": "user", "content": "Last" },
    ]);
    let later = json!({ "parent": tab.stored()["ids"][2], "messages": later }).to_string();
    let path = format!("/console/chat/conversations/{ID}/messages");
    assert_eq!(tab.0.send("POST", &path, &later).status, 200);
    let tower = start();
    wait_for_copy(&tower, "Later.");
    wait_for_copy(&laptop, "interrupted");
    for node in [&tower, &laptop] {
        assert_eq!(Tab::of(node).stored()["messages"][4]["content"], "Last");
    }
}

#[test]
fn an_answer_follows_its_question_when_an_earlier_deletion_arrives() {
    let (mut tower, mut laptop) = with_copies();
    let address = tower.status()["networks"][0]["addrs"][0].take();
    tower.kill();
    out(&laptop, &["conversations", "delete", ID]);
    let start_laptop = power_cut(&mut laptop);
    let tower = scripted(&tower.home, "50", &["--listen", address.as_str().unwrap()]);
    let tab = Tab::of(&tower);
    let mut lines = tab.begin(follow_up(&tab, "Second question"));
    let turn = lines.find(|it| it["is_open"] == true).unwrap();
    let _laptop = start_laptop();
    until("the deletion arrives", || {
        listed(&tower).first().is_some_and(|it| it["id"] != ID)
    });
    // More than a review of the rights.
    assert_eq!(lines.by_ref().filter(has_text).take(60).count(), 60);
    until("the new chat has the turn", || {
        let list = tab.0.send("GET", "/console/chat/conversations", "");
        list.json()
            .to_string()
            .contains(turn["turn"].as_str().unwrap())
    });
    assert_eq!(tab.post(&turn, "stop", &json!({}))["done"], true);
    let view = lines.last().unwrap();
    let shown = out(
        &tower,
        &[
            "conversations",
            "show",
            listed(&tower)[0]["id"].as_str().unwrap(),
        ],
    );
    let answer = view["answer"]["content"]
        .as_str()
        .unwrap()
        .lines()
        .next()
        .unwrap();
    assert!(
        view["id"].is_string() && shown.contains(answer.trim()),
        "{shown}"
    );
    assert!(
        shown.contains("Second question") && !shown.contains("Hi."),
        "{shown}"
    );
}
