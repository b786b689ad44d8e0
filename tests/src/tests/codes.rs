//! Eight digits in place of a ticket.

use super::{build_lan, in_own_network};
use crate::{Folder, Node, Relay, json_of, out, refused, refused_with, run, scripted, until};
use std::time::Duration;

/// Any port on the local network.
const LISTEN: [&str; 2] = ["--listen", "192.168.7.2:0"];

/// The error for a code at a home that is in no network.
fn refusal(code: &str) -> String {
    refused(Folder::new(), &["join", code])
}

/// The code with another last digit.
fn mistyped(code: &str) -> String {
    let (start, last) = code.split_at(code.len() - 1);
    format!("{start}{}", if last == "0" { 1 } else { 0 })
}

#[test]
fn a_code_lets_one_computer_in_and_no_other_as_root() {
    in_own_network(|| {
        build_lan();
        let (a, home) = (scripted(&Folder::new(), "0", &LISTEN), Folder::new());
        let code = out(&a, &["ticket", "new", "--code"]);
        let code = code.trim();
        let form = code.split('-').map(str::len).collect::<Vec<_>>();
        assert_eq!(form, [4, 4], "{code}");
        let join = || Node::serve(&home, &[&LISTEN[..], &["--join", code]].concat());
        join().wait_for_model("scripted", true);
        let why = refusal(code);
        assert!(why.contains("is offering this code"), "{why}");
        // The member that joined by the code starts with the same command again.
        join().wait_for_model("scripted", true);
    });
}

#[test]
fn three_wrong_guesses_end_a_code_as_root() {
    in_own_network(|| {
        build_lan();
        let a = scripted(&Folder::new(), "0", &LISTEN);
        let code = out(&a, &["ticket", "new", "--code"]);
        let code = code.trim();
        let wrong = mistyped(code);
        for _ in 0..3 {
            let why = refusal(&wrong);
            assert!(why.contains("The code is wrong"), "{why}");
        }
        refusal(code);
        // Its ticket is revoked.
        until("its ticket is revoked", || {
            out(&a, &["ticket", "list"]).contains("revoked")
        });
    });
}

#[test]
fn a_code_with_its_relay_works_from_anywhere() {
    let relay = Relay::serve(&Folder::new(), 0, &[]);
    let a = scripted(&Folder::new(), "0", &["--relay", &relay.url]);
    let code = json_of(&a, &["ticket", "new", "--code"]);
    let elsewhere = code["elsewhere"].as_str().expect("the code with its relay");
    let named = format!("code {}", &elsewhere[..2]);
    let tickets = out(&a, &["ticket", "list"]);
    assert!(tickets.contains(&named), "{tickets}");
    // The first two digits find the member, and the others are wrong.
    let (digits, host) = elsewhere.split_once('@').expect("a relay");
    let why = refusal(&format!("{}@{host}", mistyped(digits)));
    assert!(why.contains("The code is wrong"), "{why}");
    let b = Node::serve(&Folder::new(), &["--join", elsewhere]);
    b.wait_for_model("scripted", true);
    // The relay is told that the code was used.
    let why = refusal(elsewhere);
    let is_used = why.contains("no member offers") || why.contains("already been used");
    assert!(is_used, "{why}");
}

#[test]
fn a_code_outlasts_a_restart_of_its_relay() {
    let (at_relay, home) = (Folder::new(), Folder::new());
    let relay = Relay::serve(&at_relay, 0, &[]);
    let a = scripted(&Folder::new(), "0", &["--relay", &relay.url]);
    let code = json_of(&a, &["ticket", "new", "--code"]);
    let elsewhere = code["elsewhere"].as_str().expect("the code with its relay");
    let port = relay.port();
    assert!(relay.stop());
    let _relay = Relay::serve(&at_relay, port, &[]);
    // The member offers it there again within ten seconds.
    let joined = (0..60).any(|_| {
        std::thread::sleep(Duration::from_millis(500));
        run(&home, &["join", elsewhere]).status.success()
    });
    assert!(joined, "{}", refusal(elsewhere));
}

#[test]
fn a_node_that_nobody_else_reaches_makes_no_code() {
    let node = scripted(&Folder::new(), "0", &[]);
    let new = ["ticket", "new", "--code"];
    refused_with(&node, &new, "only from this computer");
    // The ticket behind the code is revoked.
    let tickets = out(&node, &["ticket", "list"]);
    assert!(tickets.contains("revoked"), "{tickets}");
}
