//! Nodes meet by ticket, and part again.

use crate::{
    Folder, Node, command, get, json_of, now, out, pair, refused_with, scripted, serving, ticket,
    within,
};
use std::collections::BTreeSet;
use std::process::Stdio;
use std::time::Duration;

/// How long a stopping node lets answers run.
const DRAIN: Duration = Duration::from_secs(10);

#[test]
fn a_node_that_left_a_network_knows_nothing_of_it_and_may_come_again() {
    let (a, home) = (scripted(&Folder::new(), "0", &[]), Folder::new());
    let joined = out(&home, &["join", &ticket(&a)]);
    let network = joined.trim_end().strip_prefix("joined ");
    let network = network.expect("a network");
    let mut b = Node::serve(&home, &[]);
    b.wait_for_model("scripted", true);
    refused_with(&b, &["leave", network], "stop");
    assert_eq!(out(&b, &["stop"]), "stopped\n");
    assert!(b.wait());
    let export = home.path().join("export");
    out(&home, &["state", "export", export.to_str().unwrap()]);
    let left = out(&home, &["leave", network]);
    out(&home, &["state", "import", export.to_str().unwrap()]);
    assert_eq!(left, format!("left {network}\n"));
    refused_with(&home, &["leave", network], "has not joined");
    let known = out(&home, &["state", "check"]);
    assert!(!known.contains(network), "{known}");
    let mut b = Node::serve(&home, &["--join", &ticket(&a)]);
    b.wait_for_model("scripted", true);
    out(&b, &["stop"]);
    assert!(b.wait());
    let imported = json_of(&home, &["state", "import", export.to_str().unwrap()]);
    assert_eq!(
        imported["left"],
        serde_json::json!([]),
        "it has joined again"
    );
}

#[test]
fn an_import_brings_networks_to_a_new_computer_that_has_started_once() {
    let (a, old, new) = (
        scripted(&Folder::new(), "0", &[]),
        Folder::new(),
        Folder::new(),
    );
    let run_once = |home: &Folder, flags: &[&str]| {
        let mut node = Node::serve(home, flags);
        out(&node, &["stop"]);
        assert!(node.wait());
    };
    run_once(&old, &[]);
    run_once(&old, &["--join", &ticket(&a)]);
    let [identity, state] = ["identity", "state"].map(|kind| {
        let file = old
            .path()
            .join(format!("{kind}.export"))
            .display()
            .to_string();
        out(&old, &[kind, "export", &file]);
        file
    });
    out(&new, &["identity", "import", &identity]);
    run_once(&new, &[]);
    out(&new, &["state", "import", &state, "--keep-access"]);
    Node::serve(&new, &[]).wait_for_model("scripted", true);
}

#[test]
fn a_revoked_ticket_cuts_its_holder_at_once_and_for_good() {
    let (home_a, home_b) = (Folder::new(), Folder::new());
    // The node uses the port that its home remembers, so that the ticket's addresses outlive a
    // restart.
    let model = ["--engine", "scripted", "--model", "scripted"];
    let a = Node::serve_everywhere(&home_a, &model);
    let invitation = ticket(&a);
    let b = Node::serve(&home_b, &["--join", &invitation]);
    b.wait_for_model("scripted", true);
    out(&a, &["ticket", "revoke", &invitation]);
    a.wait_for_peers(0);
    b.wait_for_model("scripted", false);
    let listed = json_of(&a, &["ticket", "list"]);
    assert_eq!(listed["tickets"][0]["revoked"], true);
    drop(a);
    let a = Node::serve_everywhere(&home_a, &model);
    drop(b);
    let b = Node::serve(&home_b, &["--join", &invitation]);
    b.wait_for("a refusal", |status| {
        status["networks"].to_string().contains(r#""refused":""#)
    });
    let shown = out(&b, &["status"]);
    assert!(shown.contains("\n           refused: "), "{shown}");
    a.wait_for_peers(0);
    // A holder that has heard of the revocation may be the first to end a session.
    let unaware = Node::serve(&Folder::new(), &["--join", &invitation]);
    let ends = [
        (&home_a, "a peer is not admitted"),
        (&home_b, "you were removed from the network"),
        (&unaware.home, "a peer does not admit this node"),
    ];
    for (home, line) in ends {
        crate::until(line, || home.log().contains(line));
    }
    // A new ticket renews the membership of the running node.
    out(&b, &["join", &ticket(&a)]);
    b.wait_for_model("scripted", true);
    a.wait_for_peers(1);
}

/// Why a node cannot serve; all its interfaces must give the same reason.
fn verdict(node: &Node) -> Option<String> {
    let readyz = get(&node.api, "/readyz").json();
    for answer in [json_of(node, &["status"]), node.status()] {
        assert_eq!(answer["ready"], readyz["ready"], "{answer}");
        assert_eq!(answer["why_not"], readyz["reason"], "{answer}");
    }
    let why_not = readyz["reason"].as_str().map(str::to_owned);
    let line = match &why_not {
        None => "ready      yes".to_owned(),
        Some(why) => format!("ready      no: {why}"),
    };
    let text = out(node, &["status"]);
    assert!(text.lines().any(|answer| answer == line), "{line}: {text}");
    why_not
}

#[test]
fn a_lost_answer_that_nobody_else_can_give_ends_in_a_clear_error() {
    let (mut a, b) = pair("50");
    let mut answer = b.stream(9, 900);
    assert!(answer.read_deltas(5));
    a.kill();
    answer.read_all();
    assert_eq!(answer.errors.len(), 1, "{:?}", answer.errors);
    assert!(answer.errors[0].contains(' '), "{:?}", answer.errors);
    assert_eq!(answer.finish, None);
    let expected = kernel::scripted::text(9, 900);
    assert!(expected.starts_with(&answer.text), "{}", answer.text);
}

#[test]
fn a_stop_lets_running_answers_end() {
    let (mut a, b) = pair("50");
    let mut answer = b.stream(7, 300);
    assert!(answer.read_deltas(10));
    assert_eq!(verdict(&a), None);
    let mut stop = command(&a, &["stop", "--json"]);
    let stopping = stop.stdout(Stdio::piped()).spawn().unwrap();
    // Meanwhile it reports that it is not ready for more, and that it is healthy.
    while get(&a.api, "/readyz").status == 200 {}
    assert_eq!(get(&a.api, "/readyz").status, 503);
    assert_eq!(get(&a.api, "/health").status, 200);
    assert_eq!(verdict(&a).as_deref(), Some("the node is stopping"));
    let stopped = stopping.wait_with_output().unwrap();
    assert!(stopped.status.success());
    let body: serde_json::Value = serde_json::from_slice(&stopped.stdout).unwrap();
    assert_eq!(body["stopped"], true);
    assert!(a.wait());
    answer.read_scripted(7, 300);
}

#[test]
fn an_answer_that_outlasts_a_stop_is_told_that_the_node_stops() {
    let mut node = scripted(&Folder::new(), "1", &[]);
    let mut answer = node.stream(7, 100);
    assert!(answer.read_deltas(2));
    let stop = command(&node, &["stop"]).spawn().unwrap();
    answer.read_all();
    let message = answer.errors.concat();
    assert!(message.contains("mesh-node is stopping"), "{message:?}");
    assert!(!message.contains("internal error"), "{message:?}");
    assert!(kernel::scripted::text(7, 100).starts_with(&answer.text));
    assert!(stop.wait_with_output().unwrap().status.success());
    assert!(node.wait());
}

#[test]
fn who_asks_twice_does_not_wait_for_running_answers() {
    let mut node = scripted(&Folder::new(), "1", &[]);
    let mut answer = node.stream(7, 1_000);
    assert!(answer.read_deltas(2));
    let begin = now();
    while node.runs() {
        node.signal("INT");
    }
    assert!(node.wait());
    assert!(begin.elapsed() < DRAIN / 2, "{:?}", begin.elapsed());
}

#[test]
fn a_signal_to_a_process_and_its_group_asks_for_one_stop() {
    let mut node = scripted(&Folder::new(), "50", &[]);
    let mut answer = node.stream(7, 60);
    assert!(answer.read_deltas(2));
    node.signal("TERM");
    node.signal("TERM");
    answer.read_scripted(7, 60);
    assert!(node.wait());
    let log = node.home.log();
    assert!(!log.contains("ERROR"), "{log}");
}

#[test]
fn a_closed_terminal_does_not_stop_a_node_that_nohup_started() {
    let home = Folder::new();
    let mut serve = within(&["nohup"], &serving(&home, &[]));
    let mut node = Node::start(&home, &mut serve);
    node.signal("HUP");
    std::thread::sleep(Duration::from_secs(1));
    assert!(node.runs());
}

#[test]
fn a_stop_while_nobody_answers_a_dial_is_no_error() {
    let mut a = scripted(&Folder::new(), "0", &[]);
    let ticket = ticket(&a);
    a.kill();
    let mut b = Node::serve(&Folder::new(), &["--join", &ticket]);
    b.signal("TERM");
    assert!(b.wait());
    let log = b.home.log();
    assert!(!log.contains("ERROR"), "{log}");
}

#[test]
fn two_nodes_on_copies_of_one_home_both_say_so() {
    let a = scripted(&Folder::new(), "0", &[]);
    let homes = [(); 2].map(|()| Folder::new());
    out(&homes[0], &["join", &ticket(&a)]);
    let mut copy = std::process::Command::new("cp");
    copy.arg("-r")
        .args([&homes[0].path().join("."), homes[1].path()]);
    assert!(copy.status().expect("cp runs").success());
    let nodes = homes.map(|home| Node::serve(&home, &[]));
    assert_eq!(nodes[0].id, nodes[1].id);
    let why = "another node runs with this node's identity";
    for node in &nodes {
        node.wait_for("the other node", |status| {
            let log = node.home.log();
            status["networks"].to_string().contains(why) && log.contains(why)
        });
        assert!(out(node, &["status"]).contains(why));
    }
}

#[test]
fn a_controller_lets_others_in_and_out_while_the_owner_is_away() {
    let mut owner = scripted(&Folder::new(), "0", &[]);
    let new = ["ticket", "new", "--controller", "--name", "friend"];
    let controls = out(&owner, &new);
    let listed = out(&owner, &["ticket", "list"]);
    assert!(listed.ends_with("valid controller friend\n"), "{listed}");
    let friend = scripted(&Folder::new(), "0", &["--join", controls.trim_end()]);
    let member = scripted(&Folder::new(), "0", &["--join", &ticket(&owner)]);
    member.wait_for_peers(2);
    let own = owner.status()["networks"][0].take();
    let network = own["id"].as_str().expect("an id");
    // The address where the others look for the owner.
    let address = own["addrs"][0].as_str().expect("an address");
    owner.kill();

    let of_network = ["ticket", "--network", network];
    let new = [&of_network[..], &["new"]].concat();
    let invitation = out(&friend, &new);
    let invitation = invitation.trim_end();
    let guest = Node::serve(&Folder::new(), &["--join", invitation]);
    guest.wait_for_peers(2);
    refused_with(&member, &new, "its controllers can invite");

    // The owner does not know the guest yet, and accepts it as a member.
    let owner = scripted(&owner.home, "0", &["--listen", address]);
    owner.wait_for_peers(3);
    let revoke = [&of_network[..], &["revoke", invitation]].concat();
    assert_eq!(out(&friend, &revoke), "revoked\n");
    guest.wait_for_peers(0);
    for node in [&owner, &friend, &member] {
        node.wait_for_peers(2);
    }
}

#[test]
fn a_node_listens_at_several_addresses_of_one_family() {
    let home = Folder::new();
    let listen = ["127.0.0.2:0", "127.0.0.1:0", "[::1]:0"];
    let listen = listen.map(|address| ["--listen", address]).concat();
    let node = scripted(&home, "0", &listen);
    let addrs = node.status()["networks"][0]["addrs"].take();
    let hosts = addrs.as_array().expect("addresses").iter();
    let hosts: BTreeSet<&str> = hosts
        .filter_map(|addr| Some(addr.as_str()?.rsplit_once(':')?.0))
        .collect();
    assert_eq!(hosts, BTreeSet::from(["127.0.0.1", "127.0.0.2", "[::1]"]));
}
