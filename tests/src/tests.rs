//! Whole-system tests.

mod access;
mod agents;
mod awake;
mod backup;
mod bad_input;
#[cfg(feature = "llama")]
mod bench;
#[cfg(feature = "llama")]
mod builtin;
mod codes;
mod command_line;
mod community;
mod console;
mod control;
#[cfg(feature = "llama")]
mod downloads;
mod draining;
mod edge;
#[cfg(feature = "real")]
mod embedded;
mod entries;
mod examples;
#[cfg(feature = "llama")]
mod friends;
#[cfg(feature = "gpu")]
mod gpu;
mod hermetic;
mod hostile;
mod household;
#[cfg(feature = "llama")]
mod hub;
#[cfg(feature = "llama")]
mod kernels;
#[cfg(feature = "llama")]
mod library;
mod linked;
mod local;
#[cfg(feature = "real")]
mod media;
mod mesh;
mod moving;
mod nostr;
mod page;
#[cfg(feature = "real")]
mod placement;
mod ports;
#[cfg(feature = "real")]
mod prefill;
mod proxies;
#[cfg(feature = "llama")]
mod pull;
#[cfg(feature = "real")]
mod real;
mod relay;
mod request_log;
mod rules;
#[cfg(all(feature = "llama", target_os = "linux"))]
mod sandbox;
mod scripting;
#[cfg(feature = "llama")]
mod security;
mod sending;
mod setup;
mod shared;
#[cfg(feature = "real")]
mod speakers;
#[cfg(feature = "llama")]
mod split;
mod stop;
mod survival;
#[cfg(feature = "real")]
mod tasks;
#[cfg(feature = "llama")]
mod together;
mod traces;
mod turns;
mod upstreams;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// This variable is set where a test runs itself again.
const INSIDE: &str = "MESH_TEST_NAMESPACE";

/// Runs a test's body with a network and mounts of its own: the test starts itself again there. The
/// body is a closure of the test.
#[expect(
    clippy::disallowed_methods,
    reason = "the inner run is told apart by a variable"
)]
fn in_own_network<Body: FnOnce()>(body: Body) {
    if std::env::var_os(INSIDE).is_some() {
        return body();
    }
    needs_root("a network namespace");
    // The name of the test, behind the crate's.
    let (_, name) = std::any::type_name::<Body>()
        .split_once("::")
        .expect("modules");
    let name = name.trim_end_matches("::{{closure}}");
    let output = std::process::Command::new("unshare")
        .args(["--net", "--mount"])
        .arg(std::env::current_exe().expect("this test's path"))
        .args([name, "--exact", "--nocapture"])
        .env(INSIDE, "1")
        .output()
        .expect("unshare runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned()
        + &String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && text.contains("1 passed"),
        "{text}"
    );
}

/// The time since 1970: tickets expire by it, and records are stamped.
#[expect(clippy::disallowed_methods, reason = "it is the machine's clock")]
fn wall() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap()
}

/// Sets up interfaces: the arguments of `ip`, one command a line.
fn ip(lines: &str) {
    for line in lines.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let set = std::process::Command::new("ip")
            .args(line.split(' '))
            .status();
        let set = set.expect("ip runs (package iproute2)");
        assert!(set.success(), "ip {line}");
    }
}

/// Builds one local network for all nodes in a test's own namespace: this machine is 192.168.7.2
/// there.
fn build_lan() {
    ip("link set lo up
        link add lan0 type veth peer name lan1
        link set lan0 up
        link set lan1 up
        addr add 192.168.7.2/24 dev lan0
        route add default dev lan0");
}

fn is_root() -> bool {
    use std::os::unix::fs::MetadataExt;
    std::fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0)
}

/// Fails, rather than passes silently, where the test's user lacks the rights for this. `.ci/tests`
/// skips and lists such tests for other users, by the end of their names.
fn needs_root(what: &str) {
    let thread = std::thread::current();
    // On one core a test runs in the main thread, and has no name.
    let name = thread.name().filter(|name| *name != "main");
    assert!(
        name.is_none_or(|it| it.ends_with("_as_root")),
        "end its name with _as_root"
    );
    assert!(is_root(), "{what} needs root: run this test with sudo");
}

/// The node of a home, for operations that no command runs.
fn operations(home: &crate::Folder) -> node::operations::Node {
    node::operations::Node::new(home.path())
}

/// Ends an actor as if it had crashed.
fn restart(home: &crate::Folder, actor: messages::Address) {
    operations(home)
        .run(node::operations::Restart { actor })
        .unwrap();
}
