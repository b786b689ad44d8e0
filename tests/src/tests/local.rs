//! Sockets that can be reached only from this machine, and there only by the node's own user.

use super::needs_root;
use crate::{Folder, Node, command, finish, out, scripted, serving, why_failed, within};
use std::fs;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::Path;
use std::process::Output;

/// The TCP listeners in a process's network namespace: over IPv4, and over IPv6 as the kernel
/// writes it.
fn listeners(pid: u32) -> (Vec<SocketAddrV4>, Vec<String>) {
    let rows = |table: &str| {
        let text = fs::read_to_string(format!("/proc/{pid}/net/{table}")).unwrap_or_default();
        let rows = text.lines().skip(1).map(|row| {
            let mut words = row.split_whitespace().map(ToOwned::to_owned);
            (words.nth(1).unwrap(), words.nth(1).unwrap())
        });
        // The kernel's number for a socket that listens.
        rows.filter(|(_, state)| state == "0A")
            .map(|(local, _)| local)
            .collect::<Vec<_>>()
    };
    let address = |local: &String| {
        let (ip, port) = local.split_once(':').unwrap();
        let ip = u32::from_str_radix(ip, 16).unwrap().to_ne_bytes();
        SocketAddrV4::new(Ipv4Addr::from(ip), u16::from_str_radix(port, 16).unwrap())
    };
    let mut found: Vec<SocketAddrV4> = rows("tcp").iter().map(address).collect();
    found.sort();
    (found, rows("tcp6"))
}

#[test]
fn without_flags_a_node_listens_on_its_two_ports_on_loopback_alone_as_root() {
    needs_root("a network namespace");
    let home = Folder::new();
    let namespace = ["unshare", "--net", "sh", "-c"];
    let script = "ip link set lo up && exec \"$0\" \"$@\"";
    let serve = command(&home, &["serve", "--listen", "127.0.0.1:0"]);
    let mut serve = within(&[&namespace[..], &[script]].concat(), &serve);
    let node = Node::start(&home, &mut serve);
    let expected = ["127.0.0.1:3131", "127.0.0.1:9337"];
    assert_eq!([&*node.console, &*node.api], expected);
    let expected = expected.map(|address| address.parse().unwrap());
    let (ipv4, ipv6) = listeners(node.pid());
    assert_eq!(ipv4, expected);
    // The same ports there, where the system has IPv6: `localhost` means either.
    let loopback = "00000000000000000000000001000000:";
    assert!(ipv6.iter().all(|at| at.starts_with(loopback)), "{ipv6:?}");
    assert!([0, 2].contains(&ipv6.len()), "{ipv6:?}");
}

/// Runs a command as this user, with the right to ignore file modes.
fn as_user(node: &Node, uid: &str, arguments: &[&str]) -> Output {
    let user = ["setpriv", "--reuid", uid, "--clear-groups"];
    let right = "+dac_override";
    let above_modes = ["--inh-caps", right, "--ambient-caps", right];
    let surroundings = [&user[..], &above_modes].concat();
    finish(&mut within(&surroundings, &command(node, arguments)))
}

#[test]
fn another_user_is_refused_at_the_control_socket_as_root() {
    needs_root("a process of another user");
    let node = scripted(&Folder::new(), "0", &[]);
    let socket = fs::metadata(node.home.path().join("control.sock")).unwrap();
    assert_eq!(socket.permissions().mode() & 0o777, 0o600);
    // The same command by the node's own user is answered.
    let own = as_user(&node, "0", &["identity", "show"]);
    assert_eq!(own.stdout, format!("{}\n", node.id).into_bytes(), "{own:?}");
    for arguments in [
        &["ticket", "new", "--name", "stolen"][..],
        &["status"],
        &["stop"],
    ] {
        let refused = as_user(&node, "65534", arguments);
        assert!(refused.stdout.is_empty(), "{arguments:?}");
        let line = why_failed(&refused);
        assert!(line.contains("another user"), "{line}");
    }
    assert_eq!(out(&node, &["ticket", "list"]), "");
}

#[test]
fn a_home_with_a_long_path_has_its_socket_in_the_runtime_folder() {
    let folder = Folder::new();
    let home = folder.path().join("h".repeat(70)).join("h".repeat(70));
    fs::create_dir_all(&home).unwrap();
    let runtime = folder.path().join("run");
    let mut serve = serving(&home, &[]);
    let mut node = Node::start(&folder, serve.env("XDG_RUNTIME_DIR", &runtime));
    let pointer = home.join("control.path");
    let socket = fs::read_to_string(&pointer).expect("the socket's path in the home");
    assert!(Path::new(&socket).starts_with(&runtime), "{socket}");
    let metadata = fs::metadata(&socket).unwrap();
    assert!(metadata.file_type().is_socket());
    assert_eq!(metadata.permissions().mode() & 0o777, 0o600);
    assert!(!home.join("control.sock").exists());
    // Commands get only the home.
    assert_eq!(out(&home, &["identity", "show"]), format!("{}\n", node.id));
    out(&home, &["status"]);
    out(&home, &["stop"]);
    assert!(node.wait());
    assert!(!pointer.exists() && !Path::new(&socket).exists());
}

#[test]
fn the_management_port_needs_a_link_or_the_key_and_a_browser_stays_logged_in() {
    let (home, key) = (Folder::new(), "a-key-of-some-length");
    let path = home.path().join("api.key");
    fs::write(&path, key).unwrap();
    let node = scripted(&home, "0", &[]);
    // A forwarded port adds no header, and its end belongs to the node's own user.
    let send = |node: &Node, path: &str, key: &str, body: &str| {
        let origin = format!("http://{}", node.console);
        let headers = [("origin", &*origin), ("x-api-key", key)];
        crate::request_with_all(&node.console, ("POST", path), &headers, body).status
    };
    let add = |node: &Node, key: &str| send(node, "/api/prompts", key, r#"{"name":"x"}"#);
    assert_eq!(
        [send(&node, "/api/login", "", "{}"), add(&node, "")],
        [401; 2]
    );
    let login = node.log_in();
    drop(node);

    let with_key = ["--api-key-file", path.to_str().unwrap()];
    let node = scripted(&home, "0", &with_key);
    assert_eq!([&login, key, ""].map(|it| add(&node, it)), [201, 201, 401]);
    drop(node);
    let rows = out(&home, &["access"]);
    let browser = rows
        .split_whitespace()
        .find(|it| it.starts_with("browser:"));
    out(&home, &["access", "revoke", browser.unwrap()]);
    assert_eq!(add(&scripted(&home, "0", &[]), &login), 401);
}
