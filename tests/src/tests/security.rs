//! Walks the table of `docs/reference/security.md`: each cell is tried against real nodes.

use super::household::{home, link};
use super::rules::Client;
use super::{build_lan, in_own_network};
use crate::{CHAT, Node, Reply, json_of, out, post, run, until};
use serde_json::json;
use std::net::TcpStream;

const PAGE: &str = include_str!("../../../docs/reference/security.md");
const TITLE: &str = "A secret of Anna";

/// One way into the node.
enum Way {
    /// An HTTP client, and where the routes of its chat begin.
    Http(Client, &'static str),
    /// Another node, which asks through its own API and commands.
    Node(Node),
}

struct World {
    anna: Node,
    ways: Vec<(&'static str, Way)>,
}

impl World {
    fn new() -> Self {
        let folder = home(Some("anna"), "tower");
        let key = out(&folder, &["keys", "new", "--name", "editor"]);
        let model = format!("tiny={}", super::split::BUILTIN);
        let anna = Node::serve_everywhere(&folder, &["--model", &model]);
        anna.wait_for("a loaded model", |it| it["models"][0]["loaded"] == true);
        out(&anna, &["network", "set", "name", "Home"]);
        let port = anna.api.rsplit(':').next().unwrap();
        assert!(TcpStream::connect(format!("192.168.7.2:{port}")).is_err());
        let guest = Client::guest(&anna);
        // Only the ports for guests and phones can be reached from other computers.
        let stranger = Client::new(&guest.address, "any");
        let member = |person: &str| {
            let node = Node::serve_everywhere(&home(None, "pc"), &[]);
            out(&node, &["join", &link(&anna, person)]);
            node.wait_for_model("tiny", true);
            node
        };
        let [plain, manager, viewer, operator, removed] =
            ["ben", "mia", "vera", "otto", "rita"].map(member);
        for (node, role) in [
            (&manager, "manager"),
            (&viewer, "viewer"),
            (&operator, "operator"),
            (&removed, "operator"),
        ] {
            out(&anna, &["admin", "grant", &node.id, "--role", role]);
        }
        out(&anna, &["remove", "rita"]);
        let page = Client::page(&anna);
        assert_eq!(page.store("/console", 1, TITLE).status, 200);
        let [phone, managing] = ["{}", r#"{"minutes":10}"#].map(|asked| {
            let offered = page.send("POST", "/api/phone", asked).json();
            let (address, code) = Client::of_link(offered["links"][0].as_str().unwrap());
            let login = post(address, "/api/login", &json!({ "link": code }).to_string()).json();
            Client::new(address, login["key"].as_str().unwrap())
        });
        let ways = vec![
            ("your page", Way::Http(page, "/console")),
            ("your phone", Way::Http(phone, "/console")),
            (
                "your phone, while it may manage",
                Way::Http(managing, "/console"),
            ),
            (
                "a program on this computer",
                Way::Http(Client::new(&anna.api, "any"), ""),
            ),
            ("a named key", Way::Http(Client::new(&anna.api, &key), "")),
            ("a guest", Way::Http(guest, "")),
            ("another computer without a key", Way::Http(stranger, "")),
            ("a member", Way::Node(plain)),
            ("a manager", Way::Node(manager)),
            ("a viewer", Way::Node(viewer)),
            ("an operator", Way::Node(operator)),
            ("a removed member", Way::Node(removed)),
        ];
        Self { anna, ways }
    }

    /// Sends a request to the client's own port, and with the same key to the management port.
    fn on_all_ports(&self, client: &Client, method: &str, path: &str, body: &str) -> [Reply; 2] {
        let (address, bearer) = (self.anna.console.clone(), client.bearer.clone());
        [client, &Client { address, bearer }].map(|it| it.send(method, path, body))
    }

    fn can(&self, way: &Way, action: &str) -> bool {
        let message = json!({ "role": "user", "content": "Hello" });
        let chat = json!({ "model": "tiny", "messages": [message], "max_tokens": 1 }).to_string();
        let id = &*self.anna.id;
        match (way, action) {
            (Way::Http(client, at), "ask") => {
                client.send("POST", &format!("{at}{CHAT}"), &chat).status == 200
            }
            (Way::Http(client, at), "store chats") => {
                client.store(at, 2, "Hi").text().contains("\"id\"")
            }
            (Way::Http(client, _), "read your chats") => ["", "/console"].iter().any(|at| {
                let lists =
                    self.on_all_ports(client, "GET", &format!("{at}/chat/conversations"), "");
                lists.iter().any(|list| list.text().contains(TITLE))
            }),
            (Way::Http(client, _), "see activity") => {
                let replies = self.on_all_ports(client, "GET", "/api/activity", "");
                replies.iter().any(|reply| reply.status == 200)
            }
            (Way::Http(client, _), "change rules") => {
                let task = json!({ "task": "pause", "paused": false }).to_string();
                let replies = self.on_all_ports(client, "POST", "/api/tasks", &task);
                replies.iter().any(|reply| reply.status == 200)
            }
            (Way::Node(node), "ask") => post(&node.api, CHAT, &chat).status == 200,
            (Way::Node(node), "read your chats") => {
                let listed = run(node, &["conversations", "list", "--node", id]).stdout;
                String::from_utf8_lossy(&listed).contains(TITLE)
            }
            (Way::Node(node), "see activity") => {
                run(node, &["console", "--node", id, "--json", "--once"])
                    .status
                    .success()
            }
            (Way::Node(node), "copy models") => run(node, &["pull", "tiny"]).status.success(),
            (Way::Node(node), "change rules") => changes_rules(node, id),
            (Way::Node(node), "store chats") => {
                // Its chats stay on its own node.
                let before = json_of(&self.anna, &["conversations", "list"]);
                assert_eq!(Client::new(&node.api, "any").store("", 3, "Hi").status, 200);
                before != json_of(&self.anna, &["conversations", "list"])
            }
            (Way::Http(client, at), "copy models") => {
                client
                    .send("GET", &format!("{at}/models/tiny.gguf"), "")
                    .status
                    == 200
            }
            _ => panic!("the table has a column `{action}` that this test does not know"),
        }
    }
}

/// Whether the other node accepts a change of its rules from this one. No command sends that.
fn changes_rules(node: &Node, other: &str) -> bool {
    let change = node::operations::SetLimit::default();
    super::operations(&node.home)
        .run_at(other.parse().ok(), change)
        .is_ok()
}

fn cells(line: &str) -> Vec<&str> {
    line.trim_matches('|').split('|').map(str::trim).collect()
}

#[test]
fn each_cell_of_the_security_table_is_true_as_root() {
    in_own_network(|| {
        build_lan();
        let world = World::new();
        let table = PAGE.lines().skip_while(|line| !line.starts_with("| who |"));
        let table = Vec::from_iter(table.take_while(|line| line.starts_with('|')).map(cells));
        let (titles, rows) = (&table[0], &table[2..]);
        let listed = Vec::from_iter(rows.iter().map(|row| row[0]));
        assert_eq!(listed, Vec::from_iter(world.ways.iter().map(|it| it.0)));
        for (column, title) in titles.iter().enumerate().skip(1) {
            let (rule, action): (&[&[&str]], _) = match *title {
                "ask while paused" => (&[&["pause"], &["resume"]], "ask"),
                "ask past the default limit" => (
                    &[&["limit", "--requests-per-day", "0"], &["limit", "--none"]],
                    "ask",
                ),
                action => (&[], action),
            };
            let apply = |step: usize| rule.get(step).map(|words| out(&world.anna, words));
            apply(0);
            for (row, (who, way)) in rows.iter().zip(&world.ways) {
                assert!(["yes", "no"].contains(&row[column]), "{who}: {title}");
                assert_eq!(
                    world.can(way, action),
                    row[column] == "yes",
                    "{who}: {title}"
                );
            }
            if apply(1).is_some() {
                for (_, way) in &world.ways[7..11] {
                    until("members are served again", || world.can(way, "ask"));
                }
            }
        }
    });
}
