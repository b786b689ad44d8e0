//! How members find each other again: at a relay, which serves nobody else, and by mDNS.

use super::{build_lan, in_own_network};
use crate::{Folder, Node, Relay, get, now, out, scripted, ticket, until};
use messages::{RelayAccess, Serves};
use std::fs;
use std::time::Duration;

fn wait_for_log(home: &Folder, what: &str) {
    until(what, || home.log().contains(what));
}

#[test]
fn members_whose_addresses_all_changed_meet_at_the_relay() {
    let (home_a, home_b) = (Folder::new(), Folder::new());
    let relay = Relay::serve(&Folder::new(), 0, &[]);
    let chosen = ["--relay", &relay.url];
    let a = scripted(&home_a, "0", &chosen);
    let b = Node::serve(&home_b, &["--join", &ticket(&a)]);
    b.wait_for_peers(1);
    drop((a, b));
    // Each listens at another port now, and knows only the other one's old port.
    let b = Node::serve(&home_b, &[]);
    let a = scripted(&home_a, "0", &chosen);
    b.wait_for_model("scripted", true);
    assert_eq!(b.answer(42, 64).header("x-mesh-served-by"), Some(&*a.id));
    // They stay together without the relay, once they have found the direct path.
    b.wait_for("a direct path", |status| {
        status["peers"][0]["path"] == "direct"
    });
    assert!(relay.stop());
    // Longer than a silent peer counts as fresh.
    std::thread::sleep(Duration::from_secs(3));
    b.wait_for("a peer that answers", |status| {
        status["peers"][0]["fresh"] == true
    });
}

#[test]
fn a_pass_of_another_version_is_refused_with_that_reason() {
    let relay = Relay::serve(&Folder::new(), 0, &[]);
    let access: RelayAccess = relay.url.parse().unwrap();
    let asked = node::ask_to_enter(&access.relay, [7; 32], "a later pass".to_owned());
    let answer = tokio::runtime::Runtime::new().unwrap().block_on(asked);
    assert!(answer.unwrap().contains("update the older one"));
}

#[test]
fn with_one_relay_gone_members_meet_at_the_other() {
    let (home_a, home_b) = (Folder::new(), Folder::new());
    let [gone, stays] = [(); 2].map(|()| Relay::serve(&Folder::new(), 0, &[]));
    let chosen = ["--relay", &gone.url.clone(), "--relay", &stays.url];
    let a = scripted(&home_a, "0", &chosen);
    let b = Node::serve(&home_b, &["--join", &ticket(&a)]);
    b.wait_for_peers(1);
    drop((a, b));
    assert!(gone.stop());
    let b = Node::serve(&home_b, &[]);
    let _a = scripted(&home_a, "0", &chosen);
    b.wait_for_model("scripted", true);
    let url = b.status()["relay"]["url"].clone();
    assert!(url.is_string(), "{url}");
    // Its two ports see each node at one address.
    b.wait_for("the router's kind", |status| {
        status["relay"]["symmetric"] == false
    });
}

#[test]
fn an_answer_goes_on_when_one_of_two_relays_stops() {
    for is_first in [true, false] {
        let [one, other] = [(); 2].map(|()| Relay::serve(&Folder::new(), 0, &[]));
        // The nodes use different address families, so they have no direct path.
        let chosen = ["--relay", &one.url, "--relay", &other.url];
        let a = scripted(&Folder::new(), "20", &chosen);
        a.wait_for("a relay", |status| status["relay"]["connected"] == true);
        let joins = ["--listen", "[::1]:0", "--join", &ticket(&a)];
        let b = Node::serve(&Folder::new(), &joins);
        b.wait_for_model("scripted", true);
        let mut answer = b.stream(7, 300);
        assert!(answer.read_deltas(20));
        // One of them carries the answer.
        let (stops, _stays) = if is_first { (one, other) } else { (other, one) };
        assert!(stops.stop());
        answer.read_scripted(7, 300);
        assert!(answer.pause < Duration::from_secs(5), "{:?}", answer.pause);
    }
}

#[test]
fn the_relay_disconnects_a_node_that_lost_its_ticket_and_remembers_it() {
    let home = Folder::new();
    let relay = Relay::serve(&home, 0, &[]);
    let a = scripted(&Folder::new(), "0", &["--relay", &relay.url]);
    let invitation = ticket(&a);
    let b = Node::serve(&Folder::new(), &["--join", &invitation]);
    b.wait_for_peers(1);
    b.wait_for("the relay", |status| status["relay"]["connected"] == true);
    let begin = now();
    out(&a, &["ticket", "revoke", &invitation]);
    wait_for_log(&home, "cut=1");
    // It takes a tenth of a second, and more on a busy machine; the next full check is after ten
    // seconds.
    let took = begin.elapsed();
    assert!(took < Duration::from_secs(5), "{took:?}");
    let (port, url) = (relay.port(), relay.url.clone());
    assert!(relay.stop());
    let relay = Relay::serve(&home, port, &[]);
    assert_eq!(relay.url, url, "members know it by its address");
    wait_for_log(&b.home, "the relay does not serve this computer");
}

#[test]
fn a_relay_whose_disk_fails_serves_members_all_the_same() {
    let relay = Relay::serve(&Folder::new(), 0, &[]);
    let a = scripted(&Folder::new(), "0", &["--relay", &relay.url]);
    let state = relay.home.path().join("networks");
    until("the relay's state", || state.exists());
    // The next state would be written here.
    let next = relay.home.path().join(".networks.mesh-node-new");
    fs::create_dir(next).expect("a folder in its way");
    out(&a, &["ticket", "revoke", &ticket(&a)]);
    wait_for_log(&relay.home, "cannot be written");
    let b = Node::serve(&Folder::new(), &["--join", &ticket(&a)]);
    b.wait_for("the relay", |status| status["relay"]["connected"] == true);
}

#[test]
fn a_ticket_for_anywhere_names_public_relays_now_and_after_a_restart_as_root() {
    // No packet of this test reaches anybody: there is no way out of this network.
    in_own_network(|| {
        build_lan();
        let home = Folder::new();
        let listen = ["--listen", "192.168.7.2:0"];
        let is_public = |text: String| {
            let ticket = messages::Ticket::parse(&text).expect("a ticket");
            let mut relays = ticket.relays.iter();
            relays.any(|of| of.serves == Serves::Anybody)
        };
        let a = scripted(&home, "0", &listen);
        assert!(!is_public(ticket(&home)));
        assert!(is_public(out(&home, &["ticket", "new", "--anywhere"])));
        drop(a);
        let _a = scripted(&home, "0", &listen);
        assert!(is_public(ticket(&home)));
    });
}

#[test]
fn members_on_one_network_whose_addresses_all_changed_find_each_other_by_mdns_as_root() {
    in_own_network(|| {
        build_lan();
        let (home_a, home_b) = (Folder::new(), Folder::new());
        // Any port, another one at each start.
        let listen = ["--listen", "192.168.7.2:0"];
        let a = scripted(&home_a, "0", &listen);
        let b = Node::serve(&home_b, &[&listen[..], &["--join", &ticket(&a)]].concat());
        b.wait_for_peers(1);
        drop((a, b));
        let mdns = [&listen[..], &["--mdns"]].concat();
        let b = Node::serve(&home_b, &mdns);
        let _a = scripted(&home_a, "0", &mdns);
        b.wait_for_model("scripted", true);
    });
}

#[test]
fn a_relay_takes_a_certificate_of_ones_own_and_serves_metrics() {
    let own = Relay::serve(&Folder::new(), 0, &[]);
    let named = |relay: &Relay| relay.url.parse::<RelayAccess>().expect("an address").relay;
    assert!(matches!(named(&own).serves, Serves::MembersPinned(_)));
    let files = own.home.path().display();
    let (certificate, key) = (
        format!("{files}/certificate.pem"),
        format!("{files}/key.pem"),
    );
    let free = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let metrics = free.local_addr().expect("its address").to_string();
    drop(free);
    let files = ["--certificate", &certificate, "--key", &key];
    let names = ["--host", "mesh-relay", "--metrics", &metrics];
    let more = [files, names].concat();
    let relay = Relay::serve(&Folder::new(), 0, &more);
    // No authority vouches for it, so its address names it.
    assert_eq!(named(&relay).serves, named(&own).serves);
    assert!(relay.url.contains("mesh-relay:"), "{}", relay.url);
    let page = get(&metrics, "/metrics");
    assert!(page.text().contains("relayserver_"), "{}", page.text());
}
