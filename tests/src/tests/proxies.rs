//! Requests that a proxy has forwarded.

use crate::{CHAT, Folder, Node, chat, get, out, request_with_all, run, scripted};
use std::io::{Read, Write};
use std::net::TcpStream;

const FORWARDED: (&str, &str) = ("X-Forwarded-For", "192.0.2.1");

/// The statuses of a chat, the node's status and its metrics.
fn statuses(node: &Node, headers: &[(&str, &str)]) -> [u16; 3] {
    [
        (&node.api, ("POST", CHAT), &*chat(7, 4, false)),
        (&node.console, ("GET", "/api/status"), ""),
        (&node.console, ("GET", "/metrics"), ""),
    ]
    .map(|(address, route, body)| request_with_all(address, route, headers, body).status)
}

#[test]
fn both_ports_are_closed_to_proxies_unless_the_owner_objects() {
    let home = Folder::new();
    let node = scripted(&home, "0", &[]);
    assert_eq!(statuses(&node, &[FORWARDED]), [401; 3]);
    let made = run(&node, &["keys", "new", "--name", "app"]);
    let key = format!("Bearer {}", String::from_utf8_lossy(&made.stdout).trim());
    for header in [
        FORWARDED,
        ("Forwarded", "for=é"),
        ("X-Real-IP", ""),
        ("Via", "1.1 Caddy"),
    ] {
        assert_eq!(statuses(&node, &[header]), [401; 3], "{header:?}");
    }
    assert_eq!(
        statuses(&node, &[FORWARDED, ("Authorization", "Bearer wrong")]),
        [401; 3]
    );
    assert_eq!(
        statuses(&node, &[FORWARDED, ("Authorization", &key)]),
        [200, 401, 401]
    );
    assert_eq!(get(&node.api, "/v1/models").status, 200);

    out(&node, &["keys", "revoke", "app"]);
    drop(node);
    let node = scripted(&home, "0", &[]);
    assert_eq!(statuses(&node, &[FORWARDED]), [401; 3]);
    out(&node, &["network", "set", "proxy-keys", "off"]);
    out(&node, &["keys", "new", "--name", "other"]);
    assert_eq!(statuses(&node, &[FORWARDED]), [200; 3]);
    assert!(!home.log().contains("proxy-keys"));
}

#[test]
fn a_key_counts_beside_an_apps_own_token() {
    let node = scripted(&Folder::new(), "0", &[]);
    let key = out(
        &node,
        &["keys", "new", "--name", "app", "--requests-per-day", "2"],
    );
    let (own, key) = (("Authorization", "Bearer own"), ("x-api-key", key.trim()));
    let ask = |headers: &[(&str, &str)]| statuses(&node, headers)[0];
    assert_eq!(ask(&[FORWARDED, own, key]), 200);
    // On this computer a token alone would pass for the owner's, who has no limit.
    assert_eq!([(); 2].map(|()| ask(&[own, key])), [200, 429]);
    out(&node, &["keys", "revoke", "app"]);
    assert_eq!([ask(&[own, key]), ask(&[own])], [401, 200]);
}

#[test]
fn nginx_needs_a_key_without_adding_a_header_but_a_health_check_does_not() {
    let node = scripted(&Folder::new(), "0", &[]);
    let host = format!("Host: {}\r\nConnection: close\r\n", node.api);
    let statuses = [&*host, ""].map(|headers| {
        let (mut stream, mut status) = (TcpStream::connect(&node.api).unwrap(), [0; 12]);
        write!(stream, "GET /v1/models HTTP/1.0\r\n{headers}\r\n").unwrap();
        stream.read_exact(&mut status).unwrap();
        status
    });
    assert_eq!(statuses, [*b"HTTP/1.0 401", *b"HTTP/1.0 200"]);
}
