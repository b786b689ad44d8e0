//! A community's relay as programs of Nostr see it, in virtual time.

use super::events::{About, Asked, ClientId, Dialect, Effect, Events, MESSAGE_BYTES_MAX, parse};
use super::offers::address_of;
use super::requests::Change;
use super::{NostrServer, OUTBOX_BYTES_MAX, OUTBOX_MAX, Outbox, State};
use crate::admission::Admission;
use crate::gate::Networks;
use crate::home::Home;
use crate::home::tests::Place;
use crate::members::Role;
use data_encoding::BASE64URL_NOPAD;
use messages::NodeId;
use nostr::event::{Event, EventBuilder, FinalizeEvent, Kind, Tag};
use nostr::key::{Keys, PublicKey};
use nostr::message::{ClientMessage, SubscriptionId};
use nostr::types::Timestamp;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use tokio::sync::mpsc::channel;

const HOME: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const CHALLENGE: &str = "sign this";
const URL: &str = "https://relay.example.org:8443/";

fn about() -> About {
    About {
        name: "friends".to_owned(),
        url: URL.to_owned(),
        network: "m".to_owned(),
        dialect: Dialect::Buzz,
    }
}

/// The Nostr relay of a new community.
pub(crate) fn server(place: &Place) -> NostrServer {
    let home = Home::open(&place.0).unwrap();
    let admission = Admission::new(home, [0; 16], Networks::default());
    let server = NostrServer::new(about(), Keys::generate(), &place.0, Arc::new(admission));
    server.unwrap().0
}

struct Bench {
    events: Events,
    own: Keys,
    now: Timestamp,
}

/// What a client was sent, and whether its connection ended.
#[derive(Debug, Default)]
struct Heard {
    messages: Vec<Value>,
    closed: bool,
    changes: Vec<Change>,
}

impl Heard {
    /// The first message of a kind.
    fn the(&self, kind: &str) -> &Value {
        let mut all = self.messages.iter();
        all.find(|message| message[0] == kind)
            .unwrap_or_else(|| panic!("no {kind}: {self:?}"))
    }

    /// The events, by their kinds.
    fn kinds(&self) -> Vec<u64> {
        let all = self.messages.iter().filter(|message| message[0] == "EVENT");
        all.map(|event| event[2]["kind"].as_u64().unwrap())
            .collect()
    }

    fn refusal(&self) -> &str {
        assert_eq!(self.the("OK")[2], false, "{self:?}");
        self.why("OK")
    }

    /// The words at the end of the first message of a kind.
    fn why(&self, kind: &str) -> &str {
        let parts = self.the(kind).as_array().unwrap();
        parts.last().unwrap().as_str().unwrap()
    }
}

impl Bench {
    fn new() -> Self {
        let own = Keys::generate();
        Self {
            events: Events::new(about(), own.clone(), Vec::new()),
            own,
            now: Timestamp::from_secs(1_800_000_000),
        }
    }

    fn with(members: &[(&Keys, Role)]) -> Self {
        let mut bench = Self::new();
        bench.list(members);
        bench
    }

    /// A community of one member, whose client is connected.
    fn alone(role: Role) -> (Self, Keys, ClientId) {
        let ada = Keys::generate();
        let mut bench = Self::with(&[(&ada, role)]);
        let id = bench.enter_as(&ada);
        (bench, ada, id)
    }

    fn list(&mut self, members: &[(&Keys, Role)]) {
        let members = members
            .iter()
            .map(|(keys, role)| (keys.public_key(), *role));
        self.events
            .set_members(self.now, &members.collect::<Vec<_>>());
    }

    /// What each client was sent since the last call.
    fn all_heard(&mut self) -> BTreeMap<ClientId, Heard> {
        let mut all: BTreeMap<ClientId, Heard> = BTreeMap::new();
        for effect in self.events.effects() {
            match effect {
                Effect::Send(to, text) => {
                    let message = serde_json::from_str(&text).unwrap();
                    all.entry(to).or_default().messages.push(message);
                }
                Effect::Close(of) => all.entry(of).or_default().closed = true,
                Effect::Change(Asked { client, change, .. }) => {
                    all.entry(client).or_default().changes.push(change);
                }
            }
        }
        all
    }

    fn heard(&mut self, id: ClientId) -> Heard {
        self.all_heard().remove(&id).unwrap_or_default()
    }

    fn say(&mut self, id: ClientId, message: &ClientMessage<'_>) -> Heard {
        self.events.effects();
        let text = message.as_json();
        self.events.read(self.now, id, text.len(), parse(&text));
        self.heard(id)
    }

    fn enter(&mut self) -> ClientId {
        let id = self.events.enter(self.now, HOME, CHALLENGE.to_owned());
        id.unwrap()
    }

    /// A connection of somebody who has named this key.
    fn enter_as(&mut self, keys: &Keys) -> ClientId {
        let id = self.enter();
        let login = login(self.now, keys, CHALLENGE, "wss://relay.example.org:8443");
        assert_eq!(self.say(id, &login).the("OK")[2], true);
        id
    }

    fn subscribe(&mut self, id: ClientId, name: &str, filter: Value) -> Heard {
        let filter = serde_json::from_value(filter).unwrap();
        let filters: Vec<nostr::filter::Filter> = vec![filter];
        self.say(id, &ClientMessage::req(SubscriptionId::new(name), filters))
    }

    /// Publishes an event of this kind, about this key.
    fn ask(
        &mut self,
        id: ClientId,
        keys: &Keys,
        kind: u16,
        about: Option<PublicKey>,
        content: &str,
    ) -> Heard {
        let tags = about.map(Tag::public_key).into_iter();
        let event = signed(self.now, keys, kind, content, tags.collect());
        self.say(id, &ClientMessage::event(event))
    }
}

fn signed(at: Timestamp, keys: &Keys, kind: u16, content: &str, tags: Vec<Tag>) -> Event {
    let event = EventBuilder::new(Kind::from(kind), content).tags(tags);
    event.custom_created_at(at).finalize(keys).unwrap()
}

fn login(at: Timestamp, keys: &Keys, challenge: &str, relay: &str) -> ClientMessage<'static> {
    let tags = vec![
        Tag::custom("challenge", [challenge]),
        Tag::custom("relay", [relay]),
    ];
    ClientMessage::auth(signed(at, keys, 22242, "", tags))
}

fn members_of(list: &Value) -> Vec<(String, String)> {
    let tags = list[2]["tags"].as_array().unwrap().iter();
    let tags = tags.filter(|tag| tag[0] == "member");
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    tags.map(|tag| (text(&tag[1]), text(&tag[2]))).collect()
}

#[test]
fn members_read_the_signed_list_and_nobody_else_does() {
    let (ada, ben, unknown) = (Keys::generate(), Keys::generate(), Keys::generate());
    let mut bench = Bench::with(&[(&ada, Role::Owner)]);
    let list = || json!({ "kinds": [13534, 8000, 8001] });

    let id = bench.enter();
    assert_eq!(bench.heard(id).the("AUTH")[1], CHALLENGE);
    let refused = bench.subscribe(id, "s", list());
    assert!(refused.why("CLOSED").starts_with("auth-required:"));
    let id = bench.enter_as(&unknown);
    let refused = bench.subscribe(id, "s", list());
    assert!(refused.why("CLOSED").starts_with("restricted:"));

    let id = bench.enter_as(&ada);
    let heard = bench.subscribe(id, "s", list());
    assert_eq!(heard.kinds(), [13534]);
    assert_eq!(heard.messages.last().unwrap()[0], "EOSE");
    let event = Event::from_json(heard.the("EVENT")[2].to_string()).unwrap();
    assert!(event.verify().is_ok() && event.is_protected());
    assert_eq!(event.pubkey, bench.own.public_key());
    let owner = (ada.public_key().to_hex(), "owner".to_owned());
    assert_eq!(members_of(heard.the("EVENT")), [owner]);

    bench.list(&[(&ada, Role::Owner), (&ben, Role::Member)]);
    let heard = bench.heard(id);
    assert_eq!(heard.kinds(), [13534, 8000]);
    assert_eq!(members_of(heard.the("EVENT")).len(), 2);
    bench.list(&[(&ada, Role::Owner), (&ben, Role::Member)]);
    assert!(bench.heard(id).messages.is_empty(), "nothing is new");
}

#[test]
fn a_removed_member_is_disconnected_and_offers_nothing_any_more() {
    let (ada, ben) = (Keys::generate(), Keys::generate());
    let both = [(&ada, Role::Member), (&ben, Role::Member)];
    let mut bench = Bench::with(&both);
    let (at_ada, at_ben) = (bench.enter_as(&ada), bench.enter_as(&ben));
    bench.look(&[(NODE, &ben)]);
    bench.ask(at_ben, &ben, 24620, None, &report(&["smol"]));
    bench.subscribe(at_ben, "s", json!({}));
    let all = bench.subscribe(at_ada, "s", json!({}));
    assert_eq!(all.kinds().len(), 3, "{all:?}");
    bench.list(&both[..1]);
    let heard = bench.all_heard();
    let (to_ada, to_ben) = (&heard[&at_ada], &heard[&at_ben]);
    assert_eq!(to_ada.kinds(), [13534, 8001, 31990, 30621]);
    let status = &to_ada.messages[3][2]["content"];
    let status: Value = serde_json::from_str(status.as_str().unwrap()).unwrap();
    assert_eq!(status["serveTargets"], json!([]));
    assert!(to_ben.closed);
    assert_eq!(to_ben.kinds(), [0; 0]);
    assert!(to_ben.why("CLOSED").starts_with("restricted:"));
}

#[test]
fn a_client_names_its_key_by_signing_this_connections_challenge_for_this_relay() {
    let ada = Keys::generate();
    let mut bench = Bench::with(&[(&ada, Role::Member)]);
    let now = bench.now;
    let url = "wss://relay.example.org:8443";
    for (message, expected) in [
        (login(now, &ada, "another", url), "challenge"),
        (
            login(now, &ada, CHALLENGE, "wss://other.example.org"),
            "address is",
        ),
        (login(now + 3_600, &ada, CHALLENGE, url), "3600 s off"),
        (login(now - 3_600, &ada, CHALLENGE, url), "clock is right"),
    ] {
        let id = bench.enter();
        let why = bench.say(id, &message).refusal().to_owned();
        assert!(
            why.starts_with("invalid:") && why.contains(expected),
            "{why}"
        );
    }
    let ClientMessage::Auth(event) = login(now, &ada, CHALLENGE, url) else {
        unreachable!()
    };
    let mut forged = event.into_owned();
    forged.pubkey = Keys::generate().public_key();
    let id = bench.enter();
    let heard = bench.say(id, &ClientMessage::auth(forged));
    assert!(heard.refusal().contains("signature"));
    // Programs write the address in their own ways.
    for url in [
        "wss://RELAY.example.org:8443/",
        "wss://relay.example.org:8443/#a",
    ] {
        let id = bench.enter();
        let heard = bench.say(id, &login(now + 500, &ada, CHALLENGE, url));
        assert_eq!(heard.the("OK")[2], true, "{url}");
    }
}

#[test]
fn who_may_change_the_members() {
    const ADD: u16 = 9030;
    const REMOVE: u16 = 9031;
    const SET_ROLE: u16 = 9032;
    let keys: [Keys; 5] = std::array::from_fn(|_| Keys::generate());
    let [owner, admin, other, member, new] = &keys;
    let members = [
        (owner, Role::Owner),
        (admin, Role::Admin),
        (other, Role::Admin),
        (member, Role::Member),
    ];
    let key = Keys::public_key;
    let add = |whom: &Keys, role| Some(Change::Add(key(whom), role));
    let remove = |whom: &Keys| Some(Change::Remove(key(whom)));
    let promoted = Some(Change::SetRole(key(member), Role::Admin));
    for (by, kind, whom, role, expected) in [
        (owner, ADD, new, "admin", add(new, Role::Admin)),
        (owner, SET_ROLE, member, "admin", promoted),
        (owner, REMOVE, admin, "", remove(admin)),
        (owner, REMOVE, owner, "", None),
        (owner, SET_ROLE, new, "admin", None),
        (owner, SET_ROLE, admin, "", None),
        (owner, ADD, new, "owner", None),
        (admin, ADD, new, "", add(new, Role::Member)),
        (admin, ADD, new, "admin", None),
        (admin, ADD, member, "", add(member, Role::Member)),
        (admin, SET_ROLE, member, "admin", None),
        (admin, REMOVE, member, "", remove(member)),
        (admin, REMOVE, other, "", None),
        (admin, REMOVE, owner, "", None),
        (member, ADD, new, "", None),
        (member, REMOVE, member, "", remove(member)),
        (member, REMOVE, admin, "", None),
        (new, ADD, new, "", None),
    ] {
        let mut bench = Bench::with(&members);
        let id = bench.enter_as(by);
        let mut tags = vec![Tag::custom("p", [key(whom).to_hex().to_uppercase()])];
        tags.extend((!role.is_empty()).then(|| Tag::custom("role", [role])));
        let event = signed(bench.now, by, kind, "", tags);
        let heard = bench.say(id, &ClientMessage::event(event.clone()));
        assert_eq!(
            heard.changes,
            Vec::from_iter(expected),
            "{kind} {role}: {heard:?}"
        );
        match expected {
            // It is answered once it is durable.
            Some(_) => {
                assert!(heard.messages.is_empty());
                bench.events.changed(id, event.id, Ok(()));
                assert_eq!(bench.heard(id).the("OK")[2], true);
            }
            None => drop(heard.refusal()),
        }
    }
    let mut bench = Bench::with(&members);
    let leave = |bench: &mut Bench, by: &Keys, tags| {
        let id = bench.enter_as(by);
        let event = signed(bench.now, by, 28936, "", tags);
        bench.say(id, &ClientMessage::event(event)).changes
    };
    let protected = || vec![Tag::protected()];
    assert_eq!(
        leave(&mut bench, member, protected()),
        [Change::Remove(key(member))]
    );
    assert_eq!(leave(&mut bench, member, Vec::new()), []);
    assert_eq!(leave(&mut bench, owner, protected()), []);
}

const NODE: NodeId = NodeId([9; 32]);

/// What a node reports to the relay.
fn report(models: &[&str]) -> String {
    let contexts: BTreeMap<&str, u32> = models.iter().map(|name| (*name, 8_192)).collect();
    let address = json!({ "id": "09".repeat(32), "addrs": [{ "Ip": "192.0.2.7:7337" }] });
    let token = BASE64URL_NOPAD.encode(address.to_string().as_bytes());
    json!({ "token": token, "serving_models": models, "context_tokens": contexts }).to_string()
}

impl Bench {
    /// The relay looks at the nodes that are connected.
    fn look(&mut self, nodes: &[(NodeId, &Keys)]) {
        let nodes = nodes.iter().map(|(node, by)| (*node, by.public_key()));
        self.events.set_nodes(self.now, nodes.collect());
        self.events.tick(self.now);
    }
}

#[test]
fn what_nodes_offer_is_signed_when_it_changes_and_before_it_expires() {
    let (mut bench, ada, id) = Bench::alone(Role::Member);
    let offers = || json!({ "kinds": [30621, 31990] });
    bench.subscribe(id, "s", offers());
    bench.look(&[(NODE, &ada)]);
    assert_eq!(bench.heard(id).kinds(), [0; 0]);
    let node = bench.enter_as(&ada);
    let told = |bench: &mut Bench, models| {
        let event = signed(bench.now, &ada, 24620, &report(models), Vec::new());
        let message = ClientMessage::event(event);
        bench.events.read(bench.now, node, 0, Ok(message));
        bench.heard(id)
    };
    let heard = told(&mut bench, &["smol"]);
    assert_eq!(heard.kinds(), [31990, 30621]);
    let content = |message: &Value| {
        let text = message[2]["content"].as_str().unwrap();
        serde_json::from_str::<Value>(text).unwrap_or_default()
    };
    let of_node = content(&heard.messages[0]);
    assert_eq!(of_node["endpoint_id"], "09".repeat(32));
    assert_eq!(
        of_node["models"],
        json!([{ "id": "smol", "context_tokens": 8_192 }])
    );
    let there = address_of(NODE, URL);
    let target = json!([{ "modelId": "smol", "endpointAddr": there }]);
    assert_eq!(content(&heard.messages[1])["serveTargets"], target);

    let mut signed = 0;
    for round in 0..400 {
        bench.now = bench.now + 5;
        if round % 12 == 0 {
            signed += told(&mut bench, &["smol"]).kinds().len();
        }
        bench.look(&[(NODE, &ada)]);
        signed += bench.heard(id).kinds().len();
    }
    assert_eq!(signed, 8, "each 450 s of 2,000");

    let is_withdrawn = |heard: &Heard| {
        assert_eq!(heard.kinds(), [31990, 30621]);
        assert_eq!(heard.messages[0][2]["content"], "");
        assert_eq!(content(&heard.messages[1])["serveTargets"], json!([]));
    };
    is_withdrawn(&told(&mut bench, &[]));
    told(&mut bench, &["smol"]);
    bench.events.leave(node);
    bench.look(&[(NODE, &ada)]);
    is_withdrawn(&bench.heard(id));
    bench.now = bench.now + 100;
    bench.events.tick(bench.now);
    assert_eq!(
        bench.subscribe(id, "s", offers()).kinds(),
        [0; 0],
        "it is gone"
    );
}

#[test]
fn a_node_that_has_stopped_is_listed_no_more() {
    let (mut bench, ada, id) = Bench::alone(Role::Member);
    let node = bench.enter_as(&ada);
    bench.look(&[(NODE, &ada)]);
    bench.ask(node, &ada, 24620, None, &report(&["smol"]));
    bench.look(&[(NODE, &ada)]);
    let listed = |bench: &mut Bench| {
        let found = bench.subscribe(id, "s", json!({ "kinds": [30621] }));
        found.the("EVENT")[2].to_string().contains("smol")
    };
    // Its way to the relay is lost for a moment: its program is still there.
    bench.look(&[]);
    assert!(listed(&mut bench));
    bench.events.leave(node);
    bench.look(&[]);
    assert!(!listed(&mut bench));
}

#[test]
fn a_connection_speaks_for_each_key_that_it_has_named() {
    let (ada, ben, eve) = (Keys::generate(), Keys::generate(), Keys::generate());
    let both = [(&ada, Role::Member), (&ben, Role::Member)];
    let mut bench = Bench::with(&both);
    let id = bench.enter_as(&ada);
    let name = |bench: &mut Bench, keys: &Keys| {
        let login = login(bench.now, keys, CHALLENGE, "wss://relay.example.org:8443");
        bench.say(id, &login)
    };
    for keys in [&ben, &eve] {
        assert_eq!(name(&mut bench, keys).the("OK")[2], true);
    }
    for keys in [&ada, &ben] {
        let heard = bench.ask(id, keys, 24620, None, &report(&["smol"]));
        assert_eq!(heard.the("OK")[2], true);
    }
    let heard = bench.ask(id, &eve, 24620, None, &report(&["smol"]));
    assert!(heard.refusal().starts_with("restricted:"), "no member's");
    // Messages for either of them arrive.
    bench.subscribe(id, "c", json!({ "kinds": [24622], "limit": 0 }));
    let heard = bench.ask(
        id,
        &ada,
        24621,
        Some(ben.public_key()),
        &call(&at(1), &at(9)),
    );
    assert_eq!(heard.kinds(), [24622, 24622]);
    // It stays open while one of them belongs to a member.
    bench.list(&both[..1]);
    assert!(!bench.heard(id).closed);
    bench.list(&[]);
    assert!(bench.heard(id).closed);

    bench.list(&both);
    let id = bench.enter_as(&ada);
    let last = (0..16).map(|_| {
        let url = "wss://relay.example.org:8443";
        let login = login(bench.now, &Keys::generate(), CHALLENGE, url);
        bench.say(id, &login)
    });
    assert!(last.last().unwrap().refusal().contains("at most 16 keys"));
}

#[test]
fn a_program_reports_what_it_serves_itself() {
    let (ada, ben) = (Keys::generate(), Keys::generate());
    let mut bench = Bench::with(&[(&ada, Role::Member), (&ben, Role::Member)]);
    let (at_ada, at_ben) = (bench.enter_as(&ada), bench.enter_as(&ben));
    let status = || json!({ "kinds": [30621] });
    let report = json!({
        "token": "here", "hosted_models": ["big"], "my_vram_gb": 8,
        "peers": [{ "invite_token": "elsewhere", "hosted_models": ["of another"] }],
    });
    let heard = bench.ask(at_ada, &ada, 24620, None, &report.to_string());
    assert_eq!(heard.the("OK")[2], true);
    let found = bench.subscribe(at_ben, "s", status());
    let text = found.the("EVENT")[2]["content"].as_str().unwrap();
    assert!(text.contains("big") && !text.contains("another"), "{text}");
    let event = Event::from_json(found.the("EVENT")[2].to_string()).unwrap();
    let ends = event.tags.expiration();
    assert_eq!(
        ends,
        Some(bench.now + 60),
        "it lives no longer than a report"
    );
    // It stops, in the same second.
    let stops = r#"{"token":"","hosted_models":[],"serving_models":[],"peers":[]}"#;
    bench.ask(at_ada, &ada, 24620, None, stops);
    let found = bench.subscribe(at_ben, "s", status());
    assert_eq!(found.kinds(), [30621]);
    assert!(!found.the("EVENT")[2].to_string().contains("big"));

    bench.ask(at_ada, &ada, 24620, None, &report.to_string());
    for _ in 0..20 {
        bench.now = bench.now + 5;
        bench.events.tick(bench.now);
    }
    let found = bench.subscribe(at_ben, "s", status());
    assert!(
        !found.the("EVENT")[2].to_string().contains("big"),
        "it is silent"
    );
    let names: Vec<String> = (0..65).map(|n| n.to_string()).collect();
    let many = json!({ "token": "here", "hosted_models": names });
    for bad in ["[", "[1]", &many.to_string()] {
        let heard = bench.ask(at_ada, &ada, 24620, None, bad);
        assert!(heard.refusal().starts_with("invalid:"), "{bad}");
    }
    let heard = bench.ask(at_ben, &ada, 24620, None, "{}");
    assert!(heard.refusal().contains("another key"), "of another member");
}

/// The address of some machine.
fn at(number: u8) -> String {
    address_of(NodeId([number; 32]), URL)
}

/// A member's wish to be connected, with the address of either end.
fn call(own: &str, peer: &str) -> String {
    json!({ "self_endpoint_addr": own, "peer_endpoint_addr": peer, "attempt_id": "1" }).to_string()
}

#[test]
fn older_programs_read_the_names_that_they_know() {
    let (ada, ben) = (Keys::generate(), Keys::generate());
    for (dialect, word) in [(Dialect::Buzz, "buzz"), (Dialect::Sprout, "sprout")] {
        let mut bench = Bench::new();
        let about = About { dialect, ..about() };
        bench.events = Events::new(about, bench.own.clone(), Vec::new());
        bench.list(&[(&ada, Role::Member), (&ben, Role::Member)]);
        let (at_ada, at_ben) = (bench.enter_as(&ada), bench.enter_as(&ben));
        bench.ask(at_ada, &ada, 24620, None, &report(&["smol"]));
        let filter = json!({ "kinds": [30621], "#k": [format!("{word}-mesh-status")] });
        let found = bench.subscribe(at_ben, "s", filter);
        let text = found.the("EVENT").to_string();
        let id = format!("{word}-relay-mesh:{}", ada.public_key());
        assert!(text.contains(&id), "{text}");
        bench.subscribe(at_ben, "c", json!({ "kinds": [24622] }));
        let call = call(&at(1), &at(3));
        let heard = bench.ask(at_ben, &ben, 24621, Some(ada.public_key()), &call);
        let text = heard.the("EVENT")[2]["content"].to_string();
        assert!(text.contains(&format!("{word}-iroh-call-me-now")), "{text}");
    }
}

/// Where the other end of a call is, as one of them is told.
fn called(heard: &Heard) -> String {
    let text = heard.the("EVENT")[2]["content"].as_str().unwrap();
    let call: Value = serde_json::from_str(text).unwrap();
    call["peer_endpoint_addr"].as_str().unwrap().to_owned()
}

#[test]
fn two_members_are_told_at_once_how_to_reach_each_other_and_nobody_else() {
    let (ada, ben, eve) = (Keys::generate(), Keys::generate(), Keys::generate());
    let all = [&ada, &ben, &eve].map(|keys| (keys, Role::Member));
    let mut bench = Bench::with(&all);
    let ids = [&ada, &ben, &eve].map(|keys| bench.enter_as(keys));
    let (own, there) = (at(1), at(3));
    let content = call(&own, &there);
    let whom = Some(ben.public_key());
    let heard = bench.ask(ids[0], &ada, 24621, whom, &content);
    assert!(heard.refusal().contains("not connected"));
    for id in ids {
        bench.subscribe(id, "s", json!({ "kinds": [24622], "limit": 0 }));
    }
    let tags = vec![Tag::public_key(ben.public_key())];
    let event = signed(bench.now, &ada, 24621, &content, tags);
    let asked = ClientMessage::event(event);
    bench.events.read(bench.now, ids[0], 0, Ok(asked));
    let heard = bench.all_heard();
    assert_eq!(called(&heard[&ids[0]]), there);
    assert_eq!(called(&heard[&ids[1]]), own);
    assert!(!heard.contains_key(&ids[2]));

    // The address in a node's report counts. Before that it is reached through the relay.
    let of_node = |bench: &mut Bench| {
        let wanted = call(&own, &address_of(NODE, "https://elsewhere.example.org"));
        called(&bench.ask(ids[0], &ada, 24621, whom, &wanted))
    };
    bench.look(&[(NODE, &ben)]);
    assert_eq!(of_node(&mut bench), address_of(NODE, URL));
    let odd = r#"{"token":"no address at all"}"#;
    bench.ask(ids[1], &ben, 24620, None, odd);
    assert_eq!(
        of_node(&mut bench),
        address_of(NODE, URL),
        "nobody dials that"
    );
    bench.ask(ids[1], &ben, 24620, None, &report(&[]));
    let reported: Value = serde_json::from_str(&report(&[])).unwrap();
    assert_eq!(of_node(&mut bench), reported["token"].as_str().unwrap());
    bench.ask(ids[1], &ben, 24620, None, "{}");
    bench.look(&[]);

    let itself = Some(ada.public_key());
    let heard = bench.ask(ids[0], &ada, 24621, itself, &call(&own, &own));
    assert!(heard.refusal().contains("itself"));
    let heard = bench.ask(ids[0], &ada, 24621, itself, &content);
    let why = "a machine that is not there, and its program listens";
    assert!(heard.refusal().contains("not connected"), "{why}");
    bench.look(&[(NODE, &ada)]);
    let heard = bench.ask(ids[0], &ada, 24621, itself, &call(&own, &at(9)));
    assert_eq!(called(&heard), at(9), "another machine of one member");
    let without_way =
        BASE64URL_NOPAD.encode(json!({ "id": "09".repeat(32) }).to_string().as_bytes());
    for bad in ["there", &without_way, &own[1..]] {
        for content in [call(&own, bad), call(bad, &there)] {
            let heard = bench.ask(ids[0], &ada, 24621, whom, &content);
            assert!(heard.refusal().contains("EndpointAddr"), "{content}");
        }
    }
    bench.now = bench.now + 1;
    let unknown = Some(Keys::generate().public_key());
    let heard = bench.ask(ids[0], &ada, 24621, unknown, &content);
    assert!(heard.refusal().starts_with("restricted:"));
    let last = (0..20)
        .map(|_| bench.ask(ids[0], &ada, 24621, whom, &content))
        .last();
    assert!(last.unwrap().refusal().starts_with("rate-limited:"));
    bench.now = bench.now + 1;
    assert_eq!(
        bench.ask(ids[0], &ada, 24621, whom, &content).the("OK")[2],
        true
    );
}

#[test]
fn everything_has_a_limit_and_the_description_names_those_of_subscriptions() {
    let (mut bench, ada, id) = Bench::alone(Role::Member);
    let about = bench.events.description();
    assert_eq!(about["name"], "friends");
    assert_eq!(about["self"], bench.own.public_key().to_hex());
    let limits = &about["limitation"];
    assert_eq!(limits["auth_required"], true);
    let limit = |name: &str| usize::try_from(limits[name].as_u64().unwrap()).unwrap();
    let longest = limit("max_subid_length");
    let name = |n: usize| format!("{n:0longest$}");
    for n in 0..limit("max_subscriptions") {
        let heard = bench.subscribe(id, &name(n), json!({}));
        assert_eq!(heard.kinds(), [13534]);
    }
    let refused = bench.subscribe(id, "more", json!({}));
    assert!(refused.why("CLOSED").contains("20 subscriptions"));
    let again = bench.subscribe(id, &name(0), json!({}));
    assert_eq!(again.kinds(), [13534], "it takes its own place");
    bench.say(id, &ClientMessage::close(SubscriptionId::new(name(0))));
    let long = bench.subscribe(id, &name(0).repeat(2), json!({}));
    assert!(long.why("CLOSED").starts_with("invalid:"));
    let filters = vec![nostr::filter::Filter::new(); 11];
    let heard = bench.say(id, &ClientMessage::req(SubscriptionId::new("0"), filters));
    assert!(heard.why("CLOSED").contains("10 filters"));
    for text in [
        "",
        "[]",
        "{}",
        r#"["EVENT",{}]"#,
        r#"["REQ","s"]"#,
        &"[".repeat(10_000),
    ] {
        bench.events.read(bench.now, id, text.len(), parse(text));
        let heard = bench.heard(id);
        assert!(heard.why("NOTICE").starts_with("invalid:"), "{text}");
    }
    let note = bench.ask(id, &ada, 1, None, "a note");
    assert!(note.refusal().starts_with("restricted:"));
    for _ in 0..50 {
        bench.events.read(bench.now, id, 0, parse(""));
    }
    let heard = bench.heard(id);
    assert!(heard.closed, "{heard:?}");
    let last = heard.messages.last().unwrap();
    assert!(last[1].as_str().unwrap().starts_with("rate-limited:"));
}

#[test]
fn the_programs_of_a_house_have_limited_room_and_time_to_name_their_key() {
    let ada = Keys::generate();
    let mut bench = Bench::with(&[(&ada, Role::Member)]);
    // A key that is no member's is as good as none.
    let (member, unknown) = (bench.enter_as(&ada), bench.enter_as(&Keys::generate()));
    let ids: Vec<ClientId> = (2..256).map(|_| bench.enter()).collect();
    assert!(bench.events.enter(bench.now, HOME, String::new()).is_err());
    bench.now = bench.now + 121;
    bench.events.tick(bench.now);
    assert!(bench.heard(ids[0]).closed);
    bench.now = bench.now + 1;
    assert!(!bench.events.is_member(unknown) && bench.events.is_member(member));
    assert_eq!(bench.subscribe(member, "all", json!({})).kinds(), [13534]);
    assert!(
        bench
            .subscribe(unknown, "all", json!({}))
            .messages
            .is_empty()
    );
}

#[test]
fn a_request_that_has_expired_changes_nothing() {
    let (mut bench, ada, id) = Bench::alone(Role::Admin);
    for (ends, changes) in [(bench.now - 1, 0), (bench.now + 1, 1)] {
        let new = Tag::public_key(Keys::generate().public_key());
        let event = signed(bench.now, &ada, 9030, "", vec![new, Tag::expiration(ends)]);
        let heard = bench.say(id, &ClientMessage::event(event));
        assert_eq!(heard.changes.len(), changes, "{heard:?}");
        assert!(changes == 1 || heard.refusal().contains("expired"));
    }
}

#[test]
fn a_member_reports_five_times_a_second_at_most() {
    let (mut bench, ada, id) = Bench::alone(Role::Member);
    for _ in 0..5 {
        let heard = bench.ask(id, &ada, 24620, None, &report(&["smol"]));
        assert_eq!(heard.the("OK")[2], true);
    }
    let heard = bench.ask(id, &ada, 24620, None, &report(&["smol"]));
    assert!(heard.refusal().starts_with("rate-limited:"));
}

#[test]
fn a_faulty_program_uses_up_no_tickets_and_no_memory() {
    let (mut bench, ada, id) = Bench::alone(Role::Admin);
    let add = |bench: &mut Bench| {
        bench.now = bench.now + 1;
        let tags = vec![Tag::public_key(Keys::generate().public_key())];
        let event = signed(bench.now, &ada, 9030, "", tags);
        bench.say(id, &ClientMessage::event(event))
    };
    bench.now = Timestamp::from_secs(bench.now.as_secs() / 86_400 * 86_400);
    assert!((0..100).all(|_| add(&mut bench).changes.len() == 1));
    assert!(add(&mut bench).refusal().starts_with("rate-limited:"));
    bench.now = bench.now + 86_400;
    assert_eq!(add(&mut bench).changes.len(), 1, "the next day");

    // A subscription takes the place of its filters.
    let long = json!({ "#t": ["x".repeat(200_000)] });
    for name in ["a", "b", "b"] {
        assert_eq!(bench.subscribe(id, name, long.clone()).messages.len(), 1);
    }
    let refused = bench.subscribe(id, "c", long);
    assert!(refused.why("CLOSED").contains("too long"));
}

#[test]
fn a_restarted_relay_goes_on_with_its_events() {
    let (ada, ben) = (Keys::generate(), Keys::generate());
    let mut bench = Bench::with(&[(&ada, Role::Admin)]);
    bench.list(&[(&ada, Role::Admin), (&ben, Role::Member)]);
    let saved: Vec<Event> = bench.events.durable().into_iter().cloned().collect();
    assert_eq!(saved.len(), 2);
    bench.events = Events::new(about(), bench.own.clone(), saved.clone());
    // The clock goes back meanwhile.
    bench.now = bench.now - 3_600;
    bench.list(&[(&ada, Role::Admin), (&ben, Role::Member)]);
    assert_eq!(bench.events.durable(), saved.iter().collect::<Vec<_>>());
    bench.list(&[(&ada, Role::Admin)]);
    let now = bench.events.durable();
    assert_eq!(now.len(), 3);
    assert!(
        now[2].created_at > saved[1].created_at,
        "the newer list counts"
    );
    // With another key it begins again.
    let other = Events::new(about(), Keys::generate(), saved);
    assert!(other.durable().is_empty());
}

#[test]
fn a_client_that_does_not_read_is_disconnected() {
    let long = "x".repeat(MESSAGE_BYTES_MAX);
    for (text, taken) in [
        (long, OUTBOX_BYTES_MAX / MESSAGE_BYTES_MAX),
        (String::new(), OUTBOX_MAX),
    ] {
        let mut state = State {
            events: Events::new(about(), Keys::generate(), Vec::new()),
            outboxes: BTreeMap::new(),
            read: None,
            leaving: None,
            failed: None,
            tickets: BTreeMap::new(),
            stuck: None,
            online: None,
        };
        let (texts, unread) = channel(OUTBOX_MAX);
        let waiting = Arc::default();
        state.outboxes.insert(1, Outbox { texts, waiting });
        for _ in 0..taken {
            state.send(1, text.clone());
        }
        assert!(!unread.is_closed(), "it has all of its room");
        state.send(1, text);
        assert!(unread.is_closed());
    }
}

#[test]
fn the_last_list_of_members_stays_in_force_while_there_is_none() {
    let place = Place::new("list");
    let server = server(&place);
    let path = place.0.join("members.json");
    let key = Keys::generate().public_key();
    let list = json!([{ "key": key, "ticket": "" }]).to_string();
    // The second list is of another length, and so of another version.
    for list in [list.clone(), list + "\n"] {
        std::fs::write(&path, list).unwrap();
        server.look_at_members();
        assert_eq!(server.state().failed, None);
        std::fs::remove_file(&path).unwrap();
        server.look_at_members();
        let state = server.state();
        assert_eq!(state.events.role(key), Some(Role::Member));
        assert_eq!(state.failed, Some(None), "it is logged each time");
    }
}
