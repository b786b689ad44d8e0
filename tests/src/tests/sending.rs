//! Files that one member sends to another.

use super::household::{anna, joined, link, power_cut};
use super::rules::Client;
use crate::request_with_all;
use crate::{Folder, Node, command, finish, json_of, out, refused_with, serving, ticket, until};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};

fn newest(node: &Node) -> Value {
    json_of(node, &["transfers"])["transfers"][0].take()
}

/// Waits for an offer, and returns its id.
fn offer(node: &impl AsRef<Path>) -> String {
    let find = || {
        let list = json_of(node, &["transfers"]);
        let found = list["transfers"]
            .as_array()?
            .iter()
            .find(|it| it["state"] == "offered")?;
        Some(found["id"].as_str()?.to_owned())
    };
    until("an offer arrives", || find().is_some());
    find().unwrap()
}

/// A file in which no two pieces are equal.
fn write(folder: &Folder, name: &str, mebibytes: u32) -> PathBuf {
    let path = folder.path().join(name);
    let pieces = Vec::from_iter((0..mebibytes).map(|it| it.to_le_bytes().repeat(1 << 18)));
    fs::write(&path, pieces.concat()).unwrap();
    path
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

#[test]
fn a_file_arrives_whole_after_both_sides_were_killed() {
    let mut anna = anna();
    let mut ben = joined("laptop", &link(&anna, "ben"));
    let (own, received) = (Folder::new(), ben.home.path().join("received"));
    let file = write(&own, "Urlaub ü.zip", 400);
    out(&anna, &["send", text(&file), "Ben", "--no-wait"]);
    let id = offer(&ben);
    let listed = out(&ben, &["transfers"]);
    assert!(
        listed.contains("Urlaub ü.zip (420 MB) from anna/tower"),
        "{listed}"
    );
    assert!(!received.exists(), "nothing is written before the answer");

    out(&ben, &["transfers", "accept", &id, "--no-wait"]);
    let written = || {
        let parts = fs::read_dir(&received).into_iter().flatten().flatten();
        parts
            .filter_map(|it| Some(it.metadata().ok()?.len()))
            .sum::<u64>()
    };
    for victim in [&mut anna, &mut ben] {
        let before = written();
        until("it makes progress", || written() > before + (16 << 20));
        let start = power_cut(victim);
        assert!(written() < 400 << 20, "it was killed too late");
        *victim = start();
    }
    let said = out(&ben, &["transfers", "accept", &id]);
    let arrived = received.join("Urlaub ü.zip");
    assert!(said.contains(text(&arrived)), "{said}");
    assert!(fs::read(arrived).unwrap() == fs::read(file).unwrap());
    assert_eq!(fs::read_dir(&received).unwrap().count(), 1);
    until("the sender knows", || newest(&anna)["state"] == "done");
}

#[test]
fn the_sender_chooses_the_computer_and_hears_of_a_refusal_or_a_removal() {
    let anna = anna();
    let invitation = link(&anna, "ben");
    let [laptop, _desk] = ["laptop", "desk"].map(|it| joined(it, &invitation));
    let own = Folder::new();
    let file = write(&own, "a.bin", 1);
    refused_with(&anna, &["send", text(&file), "ben"], "ben/desk, ben/laptop");
    refused_with(&anna, &["send", text(&file), "carla"], "no name or id");
    refused_with(&anna, &["send", text(own.path()), "laptop"], "is a folder");
    refused_with(
        &anna,
        &["send", "absent.txt", "laptop"],
        "absent.txt cannot be read",
    );
    let ended = |end: &dyn Fn(&str)| {
        std::thread::scope(|scope| {
            let sending =
                scope.spawn(|| finish(&mut command(&anna.home, &["send", text(&file), "laptop"])));
            end(&offer(&laptop));
            String::from_utf8(sending.join().unwrap().stderr).unwrap()
        })
    };
    let said = ended(&|id| drop(out(&laptop, &["transfers", "decline", id])));
    assert!(said.contains("Declined."), "{said}");
    let said = ended(&|_| drop(out(&anna, &["remove", "ben"])));
    assert!(said.contains("no longer in the same network"), "{said}");
    assert!(!laptop.home.path().join("received").exists());
}

#[test]
fn the_page_sends_a_file_that_replaces_nothing_and_leaves_no_copy() {
    let anna = anna();
    let ben = joined("laptop", &link(&anna, "ben"));
    let received = ben.home.path().join("received");
    fs::create_dir(&received).unwrap();
    fs::write(received.join("state.redb"), "mine").unwrap();
    let path = format!("/api/files/{}/..%2F..%2Fstate.redb", ben.id);
    assert_eq!(
        Client::new(&anna.console, "none")
            .send("POST", &path, "x")
            .status,
        401
    );
    let page = Client::page(&anna);
    assert_eq!(
        page.send("POST", &path.replace(&ben.id, &anna.id), "x")
            .status,
        409
    );
    let headers = [
        ("authorization", &*page.bearer),
        ("content-encoding", "gzip"),
    ];
    let compressed = request_with_all(&anna.console, ("POST", &path), &headers, "x");
    assert_eq!(compressed.status, 415);
    let dated = |date| {
        page.send("POST", &format!("{path}?modified={date}"), "theirs")
            .status
    };
    assert_eq!(["yesterday", "1000000000000"].map(dated), [400, 200]);
    out(&ben, &["transfers", "accept", &offer(&ben)]);
    let read = |name| fs::read_to_string(received.join(name)).unwrap();
    assert_eq!(
        [read("state.redb"), read("state (2).redb")],
        ["mine", "theirs"]
    );
    let date = fs::metadata(received.join("state (2).redb"))
        .unwrap()
        .modified()
        .unwrap();
    assert_eq!(
        date.duration_since(std::time::UNIX_EPOCH)
            .unwrap()
            .as_secs(),
        1_000_000_000
    );
    let uploads = anna.home.path().join("outgoing");
    until("the upload is deleted", || {
        fs::read_dir(&uploads).unwrap().count() == 0
    });
}

#[test]
fn a_node_in_its_usual_folder_saves_files_among_the_downloads() {
    let (anna, user) = (anna(), Folder::new());
    let (home, downloads) = (user.path().join("mesh-node"), user.path().join("Downloads"));
    fs::create_dir(&downloads).unwrap();
    let mut serve = serving(&home, &["--join", &ticket(&anna)]);
    serve.envs(["HOME", "XDG_DATA_HOME"].map(|name| (name, user.path())));
    let ben = Node::start(&user, &mut serve);
    anna.wait_for_peers(1);
    let file = write(&user, "a.bin", 1);
    out(&anna, &["send", text(&file), &ben.id, "--no-wait"]);
    out(&home, &["transfers", "accept", &offer(&home)]);
    assert!(fs::read(downloads.join("mesh-node/a.bin")).unwrap() == fs::read(file).unwrap());
}

#[test]
fn an_upload_that_a_crash_has_cut_is_deleted_at_the_next_start() {
    let mut anna = anna();
    let (host, key) = (&anna.console, Client::page(&anna).bearer);
    let mut upload = std::net::TcpStream::connect(host).unwrap();
    let head = format!("POST /api/files/{}/a HTTP/1.1\r\nhost: {host}\r\n", anna.id);
    let half = format!("{head}authorization: {key}\r\ncontent-length: 8\r\n\r\nhalf");
    std::io::Write::write_all(&mut upload, half.as_bytes()).unwrap();
    let uploads = anna.home.path().join("outgoing");
    let folders = || fs::read_dir(&uploads).into_iter().flatten().flatten();
    until("it is arriving", || {
        folders().any(|it| fs::read_dir(it.path()).unwrap().count() > 0)
    });
    let _anna = super::household::power_cut(&mut anna)();
    assert_eq!(folders().count(), 0);
}
