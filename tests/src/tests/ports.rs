//! Where the programs listen: a page of the manual names each port and socket, and who reaches it.
//!
//! The programs run in a network namespace of their own, so nobody else listens there, and their
//! usual ports are free.

use super::{build_lan, in_own_network};
use crate::{Folder, Node, Process, binary, command, out};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Port {
    Fixed(String),
    Free,
    SeveralFree,
}

/// A row of the manual's tables.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Named {
    /// `TCP`, `UDP`, or the path of a socket in a folder.
    what: String,
    port: Port,
    /// Options and commands, one of which opens it; none: it is open while the program serves.
    with: Vec<String>,
    /// Whether it can be reached from this computer alone.
    is_local: bool,
}

/// The ports in the table of a page.
fn named_in(page: &str) -> BTreeSet<Named> {
    let manual = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs");
    let text = fs::read_to_string(manual.join(page)).expect("a page");
    let rows = text.lines().filter_map(|row| row.strip_prefix("| "));
    let rows = rows.filter_map(|row| {
        let mut cells = row.split(" | ");
        let (port, open) = (cells.next()?, cells.next()?);
        let (what, port) = match port.split_once(' ')? {
            (what @ ("TCP" | "UDP"), port) => (what, Port::Fixed(port.to_owned())),
            ("TCP,", _) => ("TCP", Port::Free),
            ("UDP,", "free ones") => ("UDP", Port::SeveralFree),
            ("UDP,", _) => ("UDP", Port::Free),
            (socket, _) if socket.ends_with(".sock`") => (socket.trim_matches('`'), Port::Free),
            _ => return None,
        };
        let with = open.split('`').skip(1).step_by(2);
        Some(Named {
            what: what.to_owned(),
            port,
            with: with.map(str::to_owned).collect(),
            is_local: open.contains("this computer"),
        })
    });
    rows.collect()
}

/// The ports and sockets at which programs listen here: the addresses of each.
fn listening() -> BTreeMap<(String, String), Vec<String>> {
    let all = Command::new("ss").args(["-Hlntux"]).output();
    let all = all.expect("ss runs (package iproute2)").stdout;
    let mut found: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for line in String::from_utf8(all).expect("text").lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let (what, at) = (words[0].to_uppercase(), words[4]);
        let (address, port) = at.rsplit_once(':').unwrap_or((at, ""));
        let place = (what, port.to_owned());
        found.entry(place).or_default().push(address.to_owned());
    }
    found
}

/// What differs between the manual and the programs that were started with these words.
fn difference(page: &str, words: &str) -> Result<BTreeSet<Named>, String> {
    let is_open = |named: &Named| {
        let mut with = named.with.iter();
        let is_always = named.with.is_empty() && words.starts_with("serve");
        is_always || with.any(|with| words.contains(with))
    };
    // Fixed ports come first, so that no free one takes their place.
    let mut open: Vec<Named> = named_in(page).into_iter().filter(is_open).collect();
    open.sort_by_key(|named| named.port.clone());
    let mut met = BTreeSet::new();
    for ((what, port), addresses) in listening() {
        let is_it = |named: &&Named| match (&named.port, what.as_str()) {
            (Port::Fixed(fixed), _) => named.what == what && *fixed == port,
            (Port::SeveralFree, _) => named.what == what,
            (Port::Free, "TCP" | "UDP") => named.what == what && !met.contains(*named),
            (Port::Free, _) => addresses[0].ends_with(&format!("/{}", named.what)),
        };
        let named = open.iter().find(is_it);
        let named = named.ok_or_else(|| format!("no row for {what} {port} at {addresses:?}"))?;
        met.insert(named.clone());
        let is_loopback = |at: &String| ["127.0.0.1", "[::1]"].contains(&at.as_str());
        if named.is_local && !port.is_empty() && !addresses.iter().all(is_loopback) {
            return Err(format!("{named:?} is reached at {addresses:?}"));
        }
    }
    match open.iter().find(|named| !met.contains(named)) {
        None => Ok(met),
        Some(named) => Err(format!("nothing listens for {named:?}")),
    }
}

/// The rows of a page for what was started with these words. A program that has just started may
/// still wait for an answer of the router.
#[track_caller]
fn check(page: &str, words: &str) -> BTreeSet<Named> {
    let mut last = Err(String::new());
    for _ in 0..100 {
        last = difference(page, words);
        if last.is_ok() {
            break;
        }
        sleep(Duration::from_millis(200));
    }
    last.unwrap_or_else(|why| panic!("{page}, {words}: {why}"))
}

#[test]
fn the_manual_names_every_port_of_a_node_as_root() {
    in_own_network(|| {
        build_lan();
        let mut seen = BTreeSet::new();
        let engines = ["--engine scripted --model scripted", "--model builtin"];
        for engine in &engines[..1 + usize::from(cfg!(feature = "llama"))] {
            for more in ["", " --mdns", " --port-mapping"] {
                let words = format!("serve {engine}{more}");
                let home = Folder::new();
                let started: Vec<&str> = words.split(' ').collect();
                let node = Node::start(&home, &mut command(&home, &started));
                seen.extend(check("guides/networks.md", &words));
                for later in ["chat-link", "ticket new --code"] {
                    let arguments: Vec<&str> = later.split(' ').collect();
                    drop(out(&node, &arguments));
                }
                let words = format!("{words}, chat-link, ticket new --code");
                seen.extend(check("guides/networks.md", &words));
            }
        }
        let (home, words) = (Folder::new(), format!("serve {}", engines[0]));
        let started: Vec<&str> = words.split(' ').collect();
        let node = Node::start(&home, &mut command(&home, &started));
        let member = Node::serve(&Folder::new(), &["--join", &crate::ticket(&node)]);
        member.wait_for_providers(1);
        drop(member);
        for setting in ["on", "off"] {
            out(&node, &["network", "set", "local-search", setting]);
            seen.extend(check(
                "guides/networks.md",
                &format!("{words}, local-search {setting}"),
            ));
        }
        drop(node);
        // It looks for a code that nobody has made.
        let home = Folder::new();
        let mut join = command(&home, &["join", "4821-9037"]);
        let (_process, _) = Process::start(&home, &mut join);
        seen.extend(check("guides/networks.md", "join 4821-9037"));
        assert_eq!(seen, named_in("guides/networks.md"));
        assert!(seen.len() > 5, "{seen:?}");
    });
}

#[test]
fn the_manual_names_every_port_of_a_relay_as_root() {
    in_own_network(|| {
        build_lan();
        let mut seen = BTreeSet::new();
        let home = Folder::new();
        let files = home.path().display();
        let certificate = format!(
            "--host relay.example.org --certificate {files}/certificate.pem --key {files}/key.pem"
        );
        // Nobody signs its certificate here.
        let acme = format!(
            "--acme relay.example.org --listen 0.0.0.0:8443 --acme-server https://127.0.0.1:9/ \
             --acme-root {files}/certificate.pem"
        );
        for (more, lines) in [
            ("", 1),
            ("--metrics 127.0.0.1:9100", 1),
            (&*certificate, 1),
            // The address, that of the community, and the key of its owner.
            ("--community friends", 3),
            ("--community friends --metrics 127.0.0.1:9100", 2),
            ("--community friends --listen 192.168.7.2:8443", 2),
            (&*acme, 1),
        ] {
            let mut serve = Command::new(binary("mesh-relay"));
            serve.arg("serve").args(more.split_whitespace());
            serve.arg("--home").arg(home.path()).stdin(Stdio::null());
            let (_process, printed) = Process::start(&home, &mut serve);
            for _ in 0..lines {
                drop(printed.wait_for_line());
            }
            seen.extend(check("guides/relay.md", &format!("serve {more}")));
        }
        assert_eq!(seen, named_in("guides/relay.md"));
        assert!(seen.len() > 5, "{seen:?}");
    });
}
