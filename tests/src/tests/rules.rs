//! An owner who pauses or limits can rely on it, on every way into a node. These tests use only
//! commands and HTTP, so they hold however the rules are implemented.

use super::household::{anna, ask, home, is_served, joined, link, requests, wait_for_refusal};
use super::{build_lan, in_own_network};
use crate::{
    CHAT, Folder, Node, Reply, chat, json_of, out, post, request_with_all, run, scripted, serving,
    try_request, until, within,
};
use serde_json::{Value, json};
use std::fs;
use std::process::Command;

const BROWSER: (&str, &str) = ("x-mesh-browser", "0123456789abcdef0123456789abcdef");

/// An HTTP client with a key.
pub(super) struct Client {
    pub(super) address: String,
    pub(super) bearer: String,
}

impl Client {
    pub(super) fn new(address: &str, key: &str) -> Self {
        let (address, bearer) = (address.to_owned(), format!("Bearer {}", key.trim()));
        Self { address, bearer }
    }

    pub(super) fn with_key(node: &Node, name: &str, limit: &[&str]) -> Self {
        let key = out(node, &[&["keys", "new", "--name", name], limit].concat());
        Self::new(&node.api, &key)
    }

    /// The address and the secret in a link.
    pub(super) fn of_link(link: &str) -> (&str, &str) {
        let address = link.split('/').nth(2).expect("an address");
        (address, link.split_once('#').expect("a secret").1)
    }

    pub(super) fn guest(node: &Node) -> Self {
        let link = out(node, &["chat-link"]);
        let (address, key) = Self::of_link(&link);
        Self::new(address, key)
    }

    /// The node's own page, in its user's browser.
    pub(super) fn page(node: &Node) -> Self {
        Self::new(&node.console, node.login())
    }

    pub(super) fn send(&self, method: &str, path: &str, body: &str) -> Reply {
        let headers = [("authorization", &*self.bearer), BROWSER];
        request_with_all(&self.address, (method, path), &headers, body)
    }

    pub(super) fn ask(&self, tokens: u32) -> Reply {
        self.send("POST", CHAT, &chat(7, tokens, false))
    }

    /// Stores a chat. The node's own page has its routes under `/console`.
    pub(super) fn store(&self, prefix: &str, number: usize, text: &str) -> Reply {
        let body = json!({ "messages": [{ "role": "user", "content": text }] });
        let path = format!("{prefix}/chat/conversations/{number:016x}");
        self.send("PUT", &path, &body.to_string())
    }
}

fn at_once<T: Send>(count: usize, ask: impl Fn() -> T + Sync) -> Vec<T> {
    std::thread::scope(|scope| {
        let all = Vec::from_iter((0..count).map(|_| scope.spawn(&ask)));
        all.into_iter().map(|it| it.join().unwrap()).collect()
    })
}

#[test]
fn when_idle_lifts_no_restriction_and_lends_nothing_where_it_cannot_be_measured() {
    let folder = home(Some("anna"), "tower");
    let mut serve = serving(&folder, &["--engine", "scripted", "--model", "scripted"]);
    // Without these programs Linux does not tell the idle time.
    let anna = Node::start(&folder, serve.env("PATH", folder.path()));
    out(&anna, &["network", "set", "name", "Home"]);
    let dora = joined("mac", &link(&anna, "dora"));
    let set = |setting, value| out(&anna, &["network", "set", setting, value]);
    let shows = |text: &str| assert!(out(&anna, &["network", "show"]).contains(text), "{text}");
    let (page, network) = (
        Client::page(&anna),
        json_of(&anna, &["members"])["network"].take(),
    );
    for closed in ["busy", "limited"] {
        set("accepting", closed);
        set("accepting", "when-idle");
        shows(&format!("accepting   {closed}, when-idle\n"));
        for (on, rest) in [(true, ", when-idle"), (false, "")] {
            let task = json!({ "task": "when_idle", "network": network, "on": on });
            assert_eq!(
                page.send("POST", "/api/tasks", &task.to_string()).status,
                200
            );
            shows(&format!("accepting   {closed}{rest}\n"));
        }
    }
    set("accepting", "when-idle");
    set("accepting", "limited");
    shows("accepting   limited, when-idle\n");
    until("the status says why", || {
        out(&anna, &["status"]).contains("does not report its idle time")
    });
    assert_ne!(ask(&dora).status, 200);
    set("accepting", "available");
    until("Anna lends again", || ask(&dora).status == 200);
}

#[test]
fn guests_obey_the_pause_and_their_limit_as_root() {
    in_own_network(|| {
        build_lan();
        let anna = anna();
        let guest = Client::guest(&anna);
        let document = || guest.send("POST", "/chat/documents", "Hello").status;
        // The engine's process reads documents.
        let read = if cfg!(feature = "llama") { 200 } else { 400 };
        assert_eq!([guest.ask(4).status, document()], [200, read]);
        out(&anna, &["pause"]);
        assert_eq!([guest.ask(4).status, document()], [503; 2]);
        out(&anna, &["resume"]);
        out(&anna, &["limit", "--requests-per-day", "1"]);
        assert_eq!([guest.ask(4).status, document()], [429; 2]);
        out(&anna, &["limit", "guests", "--requests-per-day", "2"]);
        let second_link = Client::guest(&anna);
        assert_eq!([(); 2].map(|()| second_link.ask(4).status), [200, 429]);
        assert_eq!(requests(&anna, "person", "chat guests"), 2);
    });
}

#[test]
fn a_limit_for_a_name_that_nobody_has_gets_a_warning() {
    let anna = anna();
    link(&anna, "Carla");
    Client::with_key(&anna, "editor", &[]);
    let warning =
        |name| json_of(&anna, &["limit", name, "--requests-per-day", "5"])["warning"].take();
    for known in ["carla", "anna", "guests", "Chat guests", "unnamed"] {
        assert_eq!(warning(known), Value::Null, "{known}");
    }
    for (name, hint) in [
        ("karla", "invited"),
        ("tower", "a computer"),
        ("editor", "an API key"),
    ] {
        assert!(warning(name).to_string().contains(hint), "{name}");
    }
    let printed = run(&anna, &["limit", "karla", "--none"]).stderr;
    assert!(String::from_utf8_lossy(&printed).contains("No member is called karla"));
}

#[test]
fn a_key_fills_only_its_own_share_of_chats() {
    let node = scripted(&Folder::new(), "0", &[]);
    let key = Client::with_key(&node, "editor", &["--requests-per-day", "0"]);
    let stored = (0..2_000).take_while(|n| key.store("", *n, "Hello").status == 200);
    assert_eq!(stored.count(), 200);
    assert!(
        key.store("", 200, "Hello")
            .text()
            .contains("200 saved chats")
    );
    assert_eq!(Client::page(&node).store("/console", 1, "Mine").status, 200);
    let other = Client::with_key(&node, "other", &[]);
    assert_eq!(other.store("", 300, "Hello").status, 200);
}

#[test]
fn pausing_revoking_and_removing_hold_on_a_full_disk_and_are_stored_later_as_root() {
    in_own_network(|| {
        super::ip("link set lo up");
        let folder = Folder::new();
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=80m,mode=700", "small"]);
        assert!(mount.arg(folder.path()).status().unwrap().success());
        let mut anna = scripted(&folder, "0", &[]);
        out(&anna, &["network", "set", "name", "Home"]);
        let [ben, dora] = ["ben", "dora"].map(|it| joined("pc", &link(&anna, it)));
        out(&anna, &["admin", "grant", &dora.id, "--role", "viewer"]);
        let (key, page) = (Client::with_key(&anna, "editor", &[]), Client::page(&anna));
        let text = "x".repeat(1 << 20);
        let stored = (0..80).take_while(|n| key.store("", *n, &text).status == 200);
        assert!((1..16).contains(&stored.count()), "a key leaves room");
        assert_eq!(page.store("/console", 1, &text).status, 200);

        let filler = folder.path().join("filler");
        fs::remove_file(folder.path().join(platform::home::RESERVE)).unwrap();
        assert!(fs::write(&filler, vec![1; 80 << 20]).is_err());
        let chats = || {
            fs::read_dir(folder.path().join("conversations"))
                .unwrap()
                .count()
        };
        let before = chats();
        assert_eq!(
            (page.store("/console", 2, &text).status, chats()),
            (507, before)
        );
        assert_eq!(
            json_of(&anna, &["keys", "revoke", "editor"])["stored"],
            false
        );
        assert_eq!(key.ask(4).status, 401);
        // The database may still have free pages for this one.
        assert_eq!(
            json_of(&anna, &["remove", "ben"])["removed"],
            json!(["ben/pc"])
        );
        wait_for_refusal(&ben);
        is_served(&dora);
        // A commit can shrink the database, and so give pages back.
        let mut rest = fs::OpenOptions::new().append(true).open(&filler).unwrap();
        assert!(std::io::Write::write_all(&mut rest, &vec![1; 8 << 20]).is_err());
        drop(rest);
        let paused = run(&anna, &["pause"]);
        assert!(String::from_utf8_lossy(&paused.stderr).contains("could not be saved yet"));
        assert_ne!(ask(&dora).status, 200);
        out(&anna, &["admin", "revoke", &dora.id]);
        assert_eq!(out(&anna, &["admin", "list"]), "");

        fs::remove_file(filler).unwrap();
        until("the rules are stored", || {
            let rules = fs::read_to_string(folder.path().join("rules.json")).unwrap();
            rules.contains(r#""is_paused":true"#) && !rules.contains("editor")
        });
        anna.kill();
        let anna = scripted(&folder, "0", &[]);
        assert_eq!(json_of(&anna, &["keys", "list"]), json!({ "keys": [] }));
    });
}

#[test]
fn sixty_requests_at_once_exceed_a_limit_by_one_answer_at_most() {
    let anna = scripted(&home(Some("anna"), "tower"), "400", &["--parallel", "4"]);
    out(&anna, &["network", "set", "name", "Home"]);
    let carla = joined("pc", &link(&anna, "carla"));
    out(&anna, &["limit", "carla", "--tokens-per-day", "100"]);
    let key = Client::with_key(&anna, "editor", &["--tokens-per-day", "100"]);
    let of_key = at_once(60, || key.ask(200));
    let of_member = at_once(60, || post(&carla.api, CHAT, &chat(7, 200, false)));
    for replies in [of_key, of_member] {
        let statuses = Vec::from_iter(replies.iter().map(|reply| reply.status));
        assert_eq!(
            statuses.iter().filter(|it| **it == 200).count(),
            1,
            "{statuses:?}"
        );
        assert!(
            statuses.iter().all(|it| [200, 429, 503].contains(it)),
            "{statuses:?}"
        );
    }
    for refused in [key.ask(4), ask(&carla)] {
        assert_eq!(refused.status, 429);
        assert_eq!(refused.json()["error"]["code"], "daily_limit_reached");
        let wait: u32 = refused.header("retry-after").unwrap().parse().unwrap();
        assert!((1..=86_400).contains(&wait));
        assert_eq!(refused.header("x-should-retry"), Some("false"));
    }
}

#[test]
fn requests_that_fit_a_limit_together_wait_for_each_other_and_are_all_answered() {
    let node = scripted(&Folder::new(), "400", &[]);
    let key = Client::with_key(&node, "editor", &["--tokens-per-day", "500"]);
    assert_eq!(at_once(8, || key.ask(20).status), [200; 8]);
    let several = chat(7, 20, false).replacen('{', r#"{"n":4,"#, 1);
    assert_eq!(key.send("POST", CHAT, &several).status, 200);
    // The answers of one stream cannot wait for each other, so none of them begins.
    let streamed = chat(7, 2_000, true).replacen('{', r#"{"n":2,"#, 1);
    let refused = key.send("POST", CHAT, &streamed);
    assert_eq!(refused.json()["error"]["code"], "rate_limit_exceeded");
}

#[cfg(feature = "llama")]
#[test]
fn a_client_that_hangs_up_is_charged_the_prompt_as_its_provider_counted_it() {
    use super::builtin::{COUNT, chat};
    let node = Node::serve(&Folder::new(), &["--model", "builtin", "--threads", "1"]);
    node.wait_for("a loaded model", |it| it["models"][0]["loaded"] == true);
    let read = || json_of(&node, &["usage", "--by", "person"])["usage"][0]["prompt_tokens"].take();
    let usage = post(&node.api, CHAT, &chat(COUNT, false)).json()["usage"].take();
    let whole = usage["prompt_tokens"].as_u64().unwrap();
    assert!(crate::stream(&node.api, CHAT, &chat(COUNT, true)).read_deltas(1));
    until("both are counted", || read() != whole);
    assert_eq!(read(), 2 * whole);
}

#[test]
fn revoking_a_key_ends_its_running_and_waiting_requests() {
    let node = scripted(&Folder::new(), "20", &["--parallel", "1"]);
    let key = Client::with_key(&node, "editor", &[]);
    std::thread::scope(|scope| {
        let asked = scope.spawn(|| at_once(2, || key.ask(100_000).status));
        until("one runs and one waits", || {
            out(&node, &["status"]).contains("running 1 waiting 1")
        });
        out(&node, &["keys", "revoke", "editor"]);
        assert_eq!(asked.join().unwrap(), [401; 2]);
    });
}

#[test]
fn a_pause_keeps_an_answer_that_no_other_provider_takes_and_is_no_daily_limit() {
    let anna = scripted(&home(Some("anna"), "tower"), "40", &[]);
    out(&anna, &["network", "set", "name", "Home"]);
    let dora = joined("mac", &link(&anna, "dora"));
    let ben = scripted(&home(None, "pc"), "40", &[]);
    out(&ben, &["join", &link(&anna, "ben")]);
    out(&ben, &["limit", "--requests-per-day", "0"]);
    for (node, others) in [(&dora, 2), (&anna, 1)] {
        node.wait_for_providers(others);
    }
    let mut stream = dora.stream(7, 200);
    assert!(stream.read_deltas(1));
    out(&anna, &["pause"]);
    stream.read_scripted(7, 200);

    let refused = ask(&dora);
    assert_eq!(refused.status, 503, "{}", refused.text());
    assert!(refused.text().contains("requests-per-day") && refused.text().contains("paused"));
    assert_eq!(refused.header("retry-after"), Some("5"));
    assert_eq!(refused.header("x-should-retry"), None);
}

#[cfg(target_os = "linux")]
#[test]
fn sixteen_requests_of_63_mib_at_once_leave_a_node_with_1_gib_running() {
    // A node takes half a gibibyte of such a limit for addresses that it does not use.
    let (folder, limit) = (Folder::new(), format!("--data={}", 1_536 << 20));
    let serve = serving(&folder, &["--engine", "scripted", "--model", "scripted"]);
    let mut node = Node::start(&folder, &mut within(&["prlimit", &limit], &serve));
    let picture = json!({ "type": "image_url", "image_url": { "url": "data:image/png;base64,*" } });
    let body =
        json!({ "model": "scripted", "messages": [{ "role": "user", "content": [picture] }] });
    // In a debug build, serde would take seconds to write so long a string.
    let body = body.to_string().replace('*', &"A".repeat(63 << 20));
    let send = || try_request(&node.api, ("POST", CHAT), &[], &body).ok();
    at_once(16, send);
    let alone = send().expect("an answer");
    assert!(
        alone.text().contains("cannot read pictures"),
        "{}",
        alone.text()
    );
    let status = fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib: u64 = peak.unwrap().trim_end_matches("kB").trim().parse().unwrap();
    assert!(kib < 512 << 10, "{kib} KiB");
    assert!(node.runs());
    is_served(&node);
}

#[cfg(feature = "llama")]
#[test]
fn a_models_file_name_puts_no_control_character_into_the_log() {
    let folder = Folder::new();
    let [good, damaged] = ["a\u{1b}[2J\u{9b}1m\r.gguf", "b\u{1b}]0;x\u{7}\nWARN.gguf"];
    let [good, damaged] = [good, damaged].map(|name| folder.path().join(name));
    fs::copy(super::split::BUILTIN, &good).unwrap();
    fs::write(&damaged, "GGUF").unwrap();
    let [good, damaged] = [&good, &damaged].map(|path| path.to_str().unwrap());
    for form in ["pretty", "json"] {
        let node = Node::serve(
            &folder,
            &["--model", good, "--model", damaged, "--log", form],
        );
        node.wait_for("a loaded model", |it| it["models"][0]["loaded"] == true);
    }
    let log = folder.log();
    assert!(log.contains("[2J") && log.contains("]0;x"), "{log}");
    assert!(
        !log.contains(|c: char| c.is_control() && c != '\n'),
        "{log:?}"
    );
    assert!(!log.contains("\nWARN"), "{log:?}");
}

#[test]
fn the_lender_and_its_drivers_recover_from_a_kill_with_their_rules_and_usage() {
    use messages::Address;
    let folder = home(Some("anna"), "tower");
    let anna = scripted(&folder, "0", &[]);
    out(&anna, &["network", "set", "name", "Home"]);
    let carla = joined("pc", &link(&anna, "carla"));
    let key = Client::with_key(&anna, "editor", &["--requests-per-day", "3"]);
    let shown = || {
        let view = node::operations::View {
            after: Default::default(),
        };
        let (status, activity) = super::operations(&folder).get(view).unwrap();
        let running = activity.actors.into_iter().map(|work| work.address);
        Vec::from_iter(running.chain(status.snapshot.children.into_iter().map(|(who, _)| who)))
    };
    for actor in [Address::Lender, Address::LendingStore, Address::IdleProbe] {
        assert_eq!(key.ask(4).status, 200);
        out(&anna, &["usage"]);
        out(&anna, &["pause"]);
        super::restart(&folder, actor);
        until("the actor has restarted", || {
            let snapshot = super::operations(&folder).snapshot().unwrap().snapshot;
            let restarted = messages::observer::ChildState::Running { starts: 2 };
            snapshot.children.contains(&(actor, restarted))
        });
        assert!(shown().contains(&actor));
        assert_ne!(ask(&carla).status, 200);
        out(&anna, &["resume"]);
        until("the member is served again", || ask(&carla).status == 200);
    }
    assert_eq!(key.ask(4).status, 429);
}

#[test]
fn a_pause_takes_a_members_job_out_of_the_queue_while_another_one_runs() {
    let anna = scripted(&home(Some("anna"), "tower"), "20", &["--parallel", "1"]);
    out(&anna, &["network", "set", "name", "Home"]);
    let dora = joined("mac", &link(&anna, "dora"));
    dora.wait_for_providers(1);
    let mut running = dora.stream(7, 100_000);
    assert!(running.read_deltas(1));
    let shows = |load: &str| until(load, || out(&anna, &["status"]).contains(load));
    std::thread::scope(|scope| {
        let queued = scope.spawn(|| ask(&dora).status);
        shows("running 1 waiting 1");
        out(&anna, &["pause"]);
        assert_eq!(queued.join().unwrap(), 503);
    });
    shows("running 1 waiting 0");
}

#[test]
fn a_crash_of_the_lender_ends_a_keys_queued_request_and_spares_its_running_one() {
    let folder = Folder::new();
    let node = scripted(&folder, "20", &["--parallel", "1"]);
    let key = Client::with_key(&node, "editor", &[]);
    let shows = |load: &str| until(load, || out(&node, &["status"]).contains(load));
    std::thread::scope(|scope| {
        let asked = scope.spawn(|| at_once(2, || key.ask(100_000).status));
        shows("running 1 waiting 1");
        let actor = messages::Address::Lender;
        super::restart(&folder, actor);
        // The successor would never hear of the queued request, so no rule could reach it.
        shows("running 1 waiting 0");
        out(&node, &["keys", "revoke", "editor"]);
        let mut statuses = asked.join().unwrap();
        statuses.sort_unstable();
        assert_eq!(statuses, [401, 500]);
    });
}
