//! No packet goes to an address that neither the configuration, a ticket nor a member named.
//!
//! The test runs itself again in a network namespace of its own. There the default route leads to
//! one end of a pair of interfaces whose other end is unused: a dummy on every kernel. Everything
//! that would leave the machine is captured on it: name look-ups, probes, port mappers, relays. At
//! the end the test sends a stray packet of each family; these must be the first ones.

use super::ip;
use crate::{Folder, Lines, Node, Process, ticket};
use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, UdpSocket};
use std::process::{Command, Stdio};

/// Documentation addresses: this machine's on the captured interface, and unused ones.
const OURS: [&str; 2] = ["192.0.2.2", "2001:db8::2"];
const STRAYS: [&str; 2] = ["198.51.100.7:4242", "[2001:db8:7::7]:4242"];

#[test]
fn no_packet_leaves_for_an_address_that_nobody_named_as_root() {
    super::in_own_network(|| {
        build_network();
        let (_tcpdump, captured) = capture();
        let home = Folder::new();
        // Nodes listen on every interface, as a user's do: the outside addresses are in the ticket
        // too.
        let a = provider(&home);
        let port = listens_on_both(&a);
        let b = Node::serve_everywhere(&Folder::new(), &["--join", &ticket(&a)]);
        b.wait_for_model("scripted", true);
        drop(b.answer(1, 64));
        // A node with IPv6 alone joins the mesh as well.
        let join = ["--listen", "[::]:0", "--join", &ticket(&a)];
        let c = Node::serve(&Folder::new(), &join);
        c.wait_for_model("scripted", true);
        assert_eq!(joined_groups(), Vec::<String>::new());
        drop(a);
        b.wait_for_model("scripted", false);
        drop((b, c));
        keeps_its_port_where_ipv6_is_taken(&home, port);
        let socket = UdpSocket::bind("[::]:0").unwrap();
        let other = UdpSocket::bind("0.0.0.0:0").unwrap();
        other.send_to(b"stray", STRAYS[0]).unwrap();
        socket.send_to(b"stray", STRAYS[1]).unwrap();
        for expected in ["198.51.100.7.4242", "2001:db8:7::7.4242"] {
            let next = captured.wait_for_line();
            assert!(next.contains(expected), "a packet left: {next}");
        }
    });
}

/// A node as its user starts it.
fn provider(home: &Folder) -> Node {
    let model = ["--engine", "scripted", "--model", "scripted"];
    Node::serve_everywhere(home, &model)
}

fn addrs(node: &Node) -> Vec<SocketAddr> {
    let status = node.status();
    let addrs = status["networks"][0]["addrs"].as_array().cloned();
    let addrs = addrs.unwrap_or_default().into_iter();
    addrs
        .map(|addr| addr.as_str().unwrap().parse().unwrap())
        .collect()
}

/// Checks that a node has one address of each family, with one port; returns the port.
fn listens_on_both(node: &Node) -> u16 {
    let addrs = addrs(node);
    let port = addrs.first().expect("an address").port();
    let expected = OURS.map(|ip| SocketAddr::new(ip.parse().unwrap(), port));
    assert_eq!(addrs, expected);
    port
}

/// Another process has the port over IPv6: the addresses in tickets stay valid over IPv4.
fn keeps_its_port_where_ipv6_is_taken(home: &Folder, port: u16) {
    let taken = UdpSocket::bind(("::1", port)).expect("the node is gone");
    let node = provider(home);
    let expected = SocketAddr::new(OURS[0].parse().unwrap(), port);
    assert_eq!(addrs(&node), [expected]);
    let log = home.log();
    assert!(log.contains("only over IPv4"), "{log}");
    drop(node);
    drop(taken);
    assert_eq!(listens_on_both(&provider(home)), port);
}

/// Builds a default route that leads nowhere, for both families, and keeps the kernel silent on it.
fn build_network() {
    ip("link add out0 type veth peer name out1");
    for (end, setting, value) in [
        // The kernel's own neighbour discovery is not the program's.
        ("out1", "disable_ipv6", "1"),
        ("out0", "disable_ipv6", "0"),
        ("lo", "disable_ipv6", "0"),
        ("out0", "addr_gen_mode", "1"),
        ("out0", "accept_ra", "0"),
        ("out0", "accept_dad", "0"),
        ("out0", "router_solicitations", "0"),
    ] {
        let path = format!("/proc/sys/net/ipv6/conf/{end}/{setting}");
        std::fs::write(path, value).expect("a namespace of its own");
    }
    ip("link set lo up
        addr add 192.0.2.2/24 dev out0
        -6 addr add 2001:db8::2/64 dev out0 nodad
        link set out0 up
        link set out1 up
        neigh add 192.0.2.1 lladdr 02:00:00:00:00:01 dev out0
        -6 neigh add 2001:db8::1 lladdr 02:00:00:00:00:01 dev out0
        route add default via 192.0.2.1 dev out0
        -6 route add default via 2001:db8::1 dev out0");
}

/// The groups that a program made this machine join: all but the kernel's own, which are the group
/// of all nodes and the groups for each address's neighbours.
fn joined_groups() -> Vec<String> {
    let read = |path| std::fs::read_to_string(path).expect("a list of groups");
    let ipv6 = read("/proc/net/igmp6");
    let ipv6 = ipv6
        .lines()
        .filter_map(|line| line.split_whitespace().nth(2));
    let ipv6 = ipv6.filter(|group| {
        let kernels = [
            "ff010000000000000000000000000001",
            "ff020000000000000000000000000001",
        ];
        !kernels.contains(group) && !group.starts_with("ff0200000000000000000001ff")
    });
    let ipv4 = read("/proc/net/igmp");
    // A group's line is indented; the others are those of interfaces.
    let ipv4 = ipv4.lines().filter(|line| line.starts_with('\t'));
    let ipv4 = ipv4.filter_map(|line| line.split_whitespace().next());
    let joined = ipv6.chain(ipv4.filter(|group| *group != "010000E0"));
    joined.map(ToOwned::to_owned).collect()
}

/// Captures the packets on the interface from now on, a line each, until the process is dropped:
/// one that is left behind would outlive the namespace.
fn capture() -> (Process, Lines) {
    let mut tcpdump = Command::new("tcpdump")
        .args([
            "--interface=out0",
            "-n",
            "-l",
            "--immediate-mode",
            "-Z",
            "root",
            // The kernel reports its own groups by itself, with an option before all else. Groups
            // that a program joins are checked in the kernel's list.
            "not (ip6 and ip6[6] = 0)",
        ])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("tcpdump runs (package tcpdump)");
    let mut stderr = BufReader::new(tcpdump.stderr.take().unwrap());
    let mut line = String::new();
    while !line.contains("listening on") {
        line.clear();
        assert!(stderr.read_line(&mut line).unwrap() > 0, "tcpdump ended");
    }
    let lines = Lines::of(&mut tcpdump);
    (Process(tcpdump), lines)
}
