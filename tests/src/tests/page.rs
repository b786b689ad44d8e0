//! What the page relies on: managers, network-wide limits, phones, and the first start.

use super::household::{
    anna, ask, home, is_served, joined, link, power_cut, wait_for_refusal, wait_for_role,
};
use super::rules::Client;
use super::{build_lan, in_own_network, ip};
use crate::{
    CHAT, Folder, Node, Reply, chat, command, finish, json_of, out, post, refused_with, run,
    scripted, until, within,
};
use serde_json::{Value, json};
use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;

const IN_TERMINAL: &str = "import pty, sys; pty.spawn(sys.argv[1:])";

fn manage(page: &Client, computer: &Node, action: &Value) -> Reply {
    let task = json!({ "task": "manage", "computer": computer.id, "action": action });
    page.send("POST", "/api/tasks", &task.to_string())
}

#[test]
fn a_manager_pauses_but_names_no_path_and_loses_its_right_at_once() {
    let anna = anna();
    let ben = joined("laptop", &link(&anna, "ben"));
    wait_for_role(&anna, "ben/laptop", "controller");
    let (page, pause) = (Client::page(&ben), json!({ "pause": true }));
    let reason = |reply: Reply| reply.json()["error"]["reason"].take();
    assert_eq!(reason(manage(&page, &anna, &pause)), "not_manager");
    is_served(&ben);

    out(&anna, &["admin", "grant", "ben", "--role", "manager"]);
    // The right stays with the computer, whatever it is called.
    out(&ben, &["config", "set", "name", "other"]);
    assert_eq!(manage(&page, &anna, &pause).status, 200);
    assert_eq!(manage(&page, &anna, &json!("show")).json()["paused"], true);
    until("Ben's page shows the pause", || {
        page.send("GET", "/api/computers", "").json()["computers"][&anna.id]["hold"] == "paused"
    });

    let run = |task, input| json!({ "run": { "task": task, "input": input } });
    let reply = manage(&page, &anna, &run("pause", r#"{"paused":true}"#));
    assert_eq!(reply.json()["paused"], true);
    for task in ["access", "link", "unknown"] {
        assert_ne!(manage(&page, &anna, &run(task, "{}")).status, 200, "{task}");
    }

    let file = anna.home.path().join("mine.gguf");
    fs::write(&file, "GGUF").unwrap();
    let paths = [file.to_str().unwrap(), "../mine.gguf", "x=mine.gguf"];
    for (action, path) in ["get", "load", "delete"]
        .map(|it| paths.map(|path| (it, path)))
        .concat()
    {
        let reply = manage(&page, &anna, &json!({ action: path }));
        assert_ne!(reply.status, 200, "{action} {path}: {}", reply.text());
    }
    assert!(file.exists());

    out(&anna, &["admin", "revoke", &ben.id]);
    let resume = json!({ "pause": false });
    assert_eq!(reason(manage(&page, &anna, &resume)), "not_manager");
    assert_ne!(ask(&ben).status, 200);
}

#[test]
fn a_removal_ends_grants_and_a_renewal_keeps_them_also_on_a_computer_that_was_off() {
    let anna = anna();
    let for_ben = link(&anna, "ben");
    let [laptop, desk] = ["laptop", "desk"].map(|it| joined(it, &for_ben));
    let mut carla = joined("mac", &link(&anna, "carla"));
    for host in [&anna, &carla] {
        for name in ["ben/laptop", "ben/desk"] {
            wait_for_role(host, name, "controller");
            for role in ["operator", "manager"] {
                out(host, &["admin", "grant", name, "--role", role]);
            }
        }
    }
    let start = power_cut(&mut carla);
    // The desk shares the laptop's ticket, so it gets a new one.
    out(&anna, &["remove", "ben/laptop"]);
    wait_for_refusal(&laptop);
    out(&laptop, &["join", &link(&anna, "ben")]);
    let carla = start();
    let pages = [&laptop, &desk].map(Client::page);
    for host in [&anna, &carla] {
        let look = ["console", "--json", "--once", "--node", &host.id];
        let show = |page: &Client| manage(page, host, &json!("show"));
        until("the laptop is not a manager", || {
            show(&pages[0]).json()["error"]["reason"] == "not_manager"
        });
        refused_with(&laptop, &look, "mesh-node admin grant");
        until("the desk is a manager", || show(&pages[1]).status == 200);
        out(&desk, &look);
        until("the laptop's grants are deleted", || {
            !out(host, &["admin", "list"]).contains(&laptop.id)
        });
        out(host, &["admin", "grant", &laptop.id]);
        out(&laptop, &look);
    }
}

#[test]
fn a_network_wide_limit_counts_all_computers_and_survives_a_restart() {
    let mut anna = anna();
    let ben = scripted(&home(None, "pc"), "0", &[]);
    out(&ben, &["join", &link(&anna, "ben")]);
    let carla = joined("mac", &link(&anna, "carla"));
    carla.wait_for_providers(2);
    let limit = [
        "limit",
        "Carla",
        "--requests-per-day",
        "3",
        "--network-wide",
    ];
    refused_with(&ben, &limit, "owner");
    out(&anna, &limit);
    let shown = |node: &Node| json_of(node, &["limit", "--network-wide"]);
    until("Carla sees her limit", || {
        shown(&carla)["persons"]["carla"]["requests_per_day"] == 3
    });

    for server in [&anna, &ben, &anna] {
        let pinned = ("x-mesh-node", &*server.id);
        let reply = crate::request_with(&carla.api, ("POST", CHAT), pinned, &chat(7, 4, false));
        assert_eq!(reply.header("x-mesh-served-by"), Some(&*server.id));
    }
    for node in [&anna, &carla] {
        until("the counts add up", || {
            shown(node)["used"]["carla"]["requests"] == 3
        });
    }
    assert_eq!(shown(&ben)["persons"], json!({}), "Ben is no owner");

    // Anna's computer has served two, and still knows of the third.
    out(&ben, &["pause"]);
    anna.signal("TERM");
    assert!(anna.wait());
    let anna = scripted(&anna.home, "0", &[]);
    until("the counts are back", || {
        shown(&anna)["used"]["carla"]["requests"] == 3
    });
    until("Carla is told of her limit", || {
        let reply = ask(&carla);
        assert_ne!(reply.status, 200);
        reply.text().contains("requests-per-day")
    });
    out(&anna, &["limit", "carla", "--unset", "--network-wide"]);
    until("Carla is served again", || ask(&carla).status == 200);
}

#[test]
fn an_owner_who_leaves_is_gone_from_the_lists_also_after_a_restart() {
    let mut anna = anna();
    let mut ben = joined("pc", &link(&anna, "ben"));
    wait_for_role(&ben, "anna/tower", "owner");
    out(&anna, &["leave", "--yes"]);
    assert!(anna.wait());
    let names = |node: &Node| {
        let list = json_of(node, &["members"]);
        let all = list["members"].as_array().into_iter().flatten();
        Vec::from_iter(all.map(|it| it["name"].clone()))
    };
    until("Anna is gone", || names(&ben) == ["ben/pc"]);
    ben.signal("TERM");
    assert!(ben.wait());
    let ben = Node::serve(&ben.home, &[]);
    until("Anna stays gone", || names(&ben) == ["ben/pc"]);
}

#[test]
fn a_phone_and_a_guest_outlast_a_crash_but_only_in_their_network_as_root() {
    in_own_network(|| {
        build_lan();
        let mut anna = anna();
        let offered = Client::page(&anna).send("POST", "/api/phone", "{}").json();
        let (address, code) = Client::of_link(offered["links"][0].as_str().unwrap());
        let login = || post(address, "/api/login", &json!({ "link": code }).to_string());
        let key = login().json()["key"].as_str().unwrap().to_owned();
        assert_ne!(login().status, 200, "a code works once");
        let (phone, guest) = (Client::new(address, &key), Client::guest(&anna));
        let stored = fs::read_to_string(anna.home.path().join("visitors.json")).unwrap();
        assert!(!stored.contains(&key) && !stored.contains(&guest.bearer["Bearer ".len()..]));

        anna.kill();
        let anna = scripted(&anna.home, "0", &[]);
        let is_open = |it: &Client| TcpStream::connect(&it.address).is_ok();
        until("both ports open", || is_open(&phone) && is_open(&guest));
        let chat = chat(7, 4, false);
        let asked = phone.send("POST", &format!("/console{CHAT}"), &chat);
        assert_eq!((asked.status, guest.ask(4).status), (200, 200));
        for path in ["phone", "phones", "leave", "backup", "restore", "tasks"] {
            let reply = phone.send("POST", &format!("/api/{path}"), "{}");
            assert!(
                [403, 404].contains(&reply.status),
                "{path}: {}",
                reply.text()
            );
        }

        // The computer is carried into another network, and back.
        let port = |it: &Client| it.address.rsplit(':').next().unwrap().to_owned();
        let is_open_at = |ip, it| TcpStream::connect(format!("{ip}:{}", port(it))).is_ok();
        ip("addr del 192.168.7.2/24 dev lan0
            addr add 10.9.8.7/24 dev lan0");
        until("both ports close", || {
            !is_open_at("127.0.0.1", &phone) && !is_open_at("127.0.0.1", &guest)
        });
        assert!(!is_open_at("10.9.8.7", &phone));
        ip("addr add 192.168.7.2/24 dev lan0");
        until("both ports open", || is_open(&phone) && is_open(&guest));

        let page = Client::page(&anna);
        let id = page.send("GET", "/api/phones", "").json()["phones"][0]["id"].take();
        let managing = json!({ "manage": { "id": id, "minutes": 5 } }).to_string();
        assert_eq!(page.send("POST", "/api/phones", &managing).status, 200);
        let lasting = json!({ "task": "allow_managing", "computer": anna.id, "allowed": true });
        let refused = phone.send("POST", "/api/tasks", &lasting.to_string());
        assert_eq!(refused.json()["error"]["reason"], "not_local");
        let removal = json!({ "remove": { "id": id } }).to_string();
        assert_eq!(page.send("POST", "/api/phones", &removal).status, 200);
        until("the phones' port closes", || !is_open(&phone));
        assert_eq!(guest.ask(4).status, 200);
    });
}

/// Posts as a browser does.
fn post_from(node: &Node, page: &Client, path: &str, more: &[(&str, &str)]) -> Reply {
    let origin = format!("http://{}", node.console);
    let own = [("authorization", &*page.bearer), ("origin", &*origin)];
    crate::request_with_all(&node.console, ("POST", path), &[&own, more].concat(), "{}")
}

#[test]
fn neither_a_proxy_nor_the_api_key_gets_a_backup() {
    let (folder, key) = (Folder::new(), "a-key-that-is-long-enough-for-the-node");
    let file = folder.path().join("key");
    fs::write(&file, key).unwrap();
    let node = Node::serve(&folder, &["--api-key-file", file.to_str().unwrap()]);
    let link = json_of(&node, &["open"])["link"].take();
    let link = json!({ "link": Client::of_link(link.as_str().unwrap()).1 });
    let login = post(&node.console, "/api/login", &link.to_string()).json();
    let page = Client::new(&node.console, login["key"].as_str().unwrap());
    assert_eq!(post_from(&node, &page, "/api/backup", &[]).status, 200);
    let damaged = post_from(&node, &page, "/api/restore", &[]);
    assert_eq!(damaged.status, 409, "{}", damaged.text());
    for path in ["/api/backup", "/api/restore"] {
        let proxied = post_from(&node, &page, path, &[("x-forwarded-for", "192.0.2.1")]);
        let keyed = post_from(&node, &Client::new(&node.console, key), path, &[]);
        assert_eq!((proxied.status, keyed.status), (403, 403), "{path}");
    }
}

#[test]
fn the_last_owner_lets_members_invite_before_leaving_even_as_a_co_owner() {
    let mut anna = anna();
    out(&anna, &["network", "set", "members-invite", "off"]);
    let [ben, dora] = ["ben", "dora"].map(|it| joined("pc", &link(&anna, it)));
    wait_for_role(&anna, "ben/pc", "member");
    out(&anna, &["co-owner", "ben", "--yes"]);
    wait_for_role(&anna, "ben/pc", "co-owner");
    out(&anna, &["leave", "--yes"]);
    assert!(anna.wait());
    until("Ben is the last owner", || {
        !out(&ben, &["members"]).contains("anna/tower")
    });
    out(&ben, &["leave", "--yes"]);
    wait_for_role(&dora, "dora/pc", "controller");
}

/// Stops a node that a command has left running.
struct Started(Folder);

impl Drop for Started {
    fn drop(&mut self) {
        drop(run(&self.0, &["stop"]));
    }
}

#[test]
fn without_a_command_a_terminal_gets_the_page_and_a_script_gets_the_help_as_root() {
    in_own_network(|| {
        ip("link set lo up");
        let home = Started(Folder::new());
        let help = run(&home.0, &[]);
        assert!(!help.status.success(), "{help:?}");
        assert!(!run(&home.0, &["status"]).status.success());

        let mut bare = within(&["python3", "-c", IN_TERMINAL], &command(&home.0, &[]));
        let programs = Folder::new();
        let [browser, opened] = ["xdg-open", "opened"].map(|it| programs.path().join(it));
        fs::write(
            &browser,
            format!("#!/bin/sh\necho \"$1\" > '{}'", opened.display()),
        )
        .unwrap();
        fs::set_permissions(&browser, fs::Permissions::from_mode(0o755)).unwrap();
        bare.env(
            "PATH",
            format!("{}:/usr/bin:/bin", programs.path().display()),
        );
        let said = String::from_utf8(finish(&mut bare).stdout).unwrap();
        assert!(said.contains("http://127.0.0.1:3131/#"), "{said}");
        until("the browser gets a file with the link", || {
            let page = fs::read_to_string(&opened).and_then(|it| fs::read_to_string(it.trim()));
            page.is_ok_and(|it| it.contains("url=http://127.0.0.1:3131/#"))
        });
        let mut again = command(&home.0, &["open", "--json"]);
        let again: Value = serde_json::from_slice(&finish(&mut again).stdout).unwrap();
        let (address, code) = Client::of_link(again["link"].as_str().unwrap());
        let login = post(address, "/api/login", &json!({ "link": code }).to_string());
        assert_eq!(login.status, 200, "{}", login.text());
    });
}

#[test]
fn a_chat_in_a_terminal_knows_help_and_sends_no_mistyped_command() {
    let anna = anna();
    let typed = anna.home.path().join("typed");
    fs::write(&typed, "/help\n/hepl\n/bye\n").unwrap();
    let chat = command(&anna, &["run", "scripted"]);
    let mut chat = within(&["python3", "-c", IN_TERMINAL], &chat);
    let said = finish(chat.stdin(fs::File::open(typed).unwrap())).stdout;
    let said = String::from_utf8(said).unwrap();
    assert!(said.contains("/clear  Start a new chat"), "{said}");
    assert!(said.contains("There is no command /hepl"), "{said}");
}
