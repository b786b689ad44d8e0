//! Two nodes that talk to a relay, without one.

use crate::client::{ahead_of, pause};
use crate::conversation::{Conversation, Heard};
use crate::identity::Identity;
use messages::ports::nostr::{Command, StatusReport};
use messages::relay_signaler::Input;
use messages::{Attempt, Call, Label, List, NetworkId, NodeId, NostrKey, Relay, Serves, Wall};
use nostr::event::{Event, EventBuilder, FinalizeEvent, Kind, Tag};
use nostr::message::{ClientMessage, RelayMessage, SubscriptionId};
use serde_json::{Value, json};
use std::time::Duration;

const NOW: Wall = Wall(1_800_000_000_000_000);
const URL: &str = "wss://relay.example.org/";

fn identity(node: u8) -> Identity {
    Identity::of(&[node; 32])
}

fn relay(serves: Serves) -> Relay {
    let url = Label::truncated(URL);
    Relay { url, serves }
}

fn talk(node: u8) -> Conversation {
    Conversation::new(identity(node), relay(Serves::Anybody), 0)
}

/// A conversation with the relay of a community.
fn member(node: u8) -> Conversation {
    Conversation::new(identity(node), relay(Serves::Members), 0)
}

/// A call for the node with this key.
fn send(to: NostrKey) -> Command {
    let call = Box::new(call());
    Command::Send { to, call }
}

fn call() -> Call {
    Call {
        network: NetworkId([1; 32]),
        from: NodeId([2; 32]),
        to: NodeId([3; 32]),
        attempt: Attempt { boot: 1, n: 7 },
        answers: false,
        introduction: None,
        addrs: List::truncated([([192, 0, 2, 1], 7337).into()]),
    }
}

/// Somebody calls, and this key signed it.
fn called(key: NostrKey, call: Call) -> Heard {
    let call = Box::new(call);
    Heard::Told(Input::Heard { key, call })
}

fn event(sent: &str) -> Event {
    match ClientMessage::from_json(sent).unwrap() {
        ClientMessage::Event(event) | ClientMessage::Auth(event) => event.into_owned(),
        other @ (ClientMessage::Req { .. }
        | ClientMessage::Count { .. }
        | ClientMessage::Close(_)
        | ClientMessage::NegOpen { .. }
        | ClientMessage::NegMsg { .. }
        | ClientMessage::NegClose { .. }) => panic!("no event: {other:?}"),
    }
}

fn delivered(event: Event) -> String {
    RelayMessage::event(SubscriptionId::new("calls"), event).as_json()
}

#[test]
fn a_call_is_read_by_its_receiver_alone() {
    let sent = talk(2).write(NOW, &send(identity(3).public())).unwrap();
    assert!(!sent.contains(&call().to_string()), "it is encrypted");
    let sent = event(&sent);
    let heard = talk(3).read(NOW, &delivered(sent.clone()));
    assert_eq!(heard, called(identity(2).public(), call()));
    assert_eq!(talk(4).read(NOW, &delivered(sent.clone())), Heard::Nothing);
    let forged_id = sent.id;
    let mut forged = sent.clone();
    forged.sig = event(&talk(3).write(NOW, &send(identity(2).public())).unwrap()).sig;
    assert_eq!(talk(3).read(NOW, &delivered(forged)), Heard::Nothing);
    assert_eq!(talk(2).write(NOW, &send(NostrKey([0xFF; 32]))), None);
    let refused = RelayMessage::ok(forged_id, false, "rate-limited: slowly");
    let why = Heard::NotSent("rate-limited: slowly".to_owned());
    assert_eq!(talk(2).read(NOW, &refused.as_json()), why);
}

/// The login of a node that a relay asks for one, and the relay's answer.
fn login(talk: &mut Conversation, is_taken: bool) -> (Event, String) {
    let Heard::Reply(login) = talk.read(NOW, &RelayMessage::auth("sign this").as_json()) else {
        panic!("no login")
    };
    let login = event(&login);
    let answer = RelayMessage::ok(login.id, is_taken, "restricted: a club");
    (login, answer.as_json())
}

#[test]
fn a_relay_that_asks_for_a_login_gets_it() {
    let mut talk = talk(2);
    let why = "auth-required: who?";
    let closed = RelayMessage::closed(SubscriptionId::new("calls"), why).as_json();
    assert_eq!(talk.read(NOW, &closed), Heard::Nothing);
    let (login, answer) = login(&mut talk, true);
    assert!(login.verify().is_ok());
    let tag = |name: &str| {
        let tag = login.tags.iter().find(|tag| tag.kind() == name);
        tag.and_then(|tag| tag.content()).map(str::to_owned)
    };
    assert_eq!(tag("challenge").as_deref(), Some("sign this"));
    assert_eq!(tag("relay").as_deref(), Some(URL));
    let subscribed = Heard::Reply(talk.subscribe());
    assert_eq!(talk.read(NOW, &answer), subscribed);
    let done = RelayMessage::eose(SubscriptionId::new("calls")).as_json();
    assert_eq!(talk.read(NOW, &done), Heard::Told(Input::Connected));
    assert_eq!(talk.read(NOW, &closed), Heard::Refused(why.to_owned()));
}

#[test]
fn a_relay_that_refuses_says_why() {
    let mut talk = talk(2);
    let (_, no) = login(&mut talk, false);
    let why = "restricted: a club".to_owned();
    assert_eq!(talk.read(NOW, &no), Heard::Refused(why));
}

/// An event that the node with this number signs as the relay of its community.
fn signed(node: u8, kind: u16, content: &str, tags: Vec<Tag>) -> String {
    let event = EventBuilder::new(Kind::from(kind), content).tags(tags);
    delivered(event.finalize(identity(node).keys()).unwrap())
}

#[test]
fn a_communitys_relay_tells_both_ends_of_a_call_where_the_other_one_is() {
    let sent = event(&member(2).write(NOW, &send(identity(3).public())).unwrap());
    let receiver = sent.tags.public_keys().next().map(|key| key.to_bytes());
    assert_eq!(receiver, Some(identity(3).public().0));
    assert_eq!(sent.kind.as_u16(), 24_621);
    let asked: Value = serde_json::from_str(&sent.content).unwrap();
    assert!(asked["attempt_id"].as_str().unwrap().len() <= 256);
    let told = |address: &Value, kind: &str, ends: u64| {
        let content = json!({
            "type": kind, "peer_endpoint_addr": address, "attempt_id": asked["attempt_id"],
            "expires_at": ends,
        });
        signed(9, 24_622, &content.to_string(), Vec::new())
    };
    let (now, own) = (NOW.as_secs(), &asked["self_endpoint_addr"]);
    for kind in ["buzz-iroh-call-me-now", "sprout-iroh-call-me-now"] {
        let heard = member(3).read(NOW, &told(own, kind, now));
        assert_eq!(heard, called(identity(9).public(), call()));
    }
    // The caller learns of the other end.
    let answer = Call {
        from: call().to,
        to: call().from,
        answers: true,
        addrs: List::new(),
        ..call()
    };
    let peer = &asked["peer_endpoint_addr"];
    let heard = member(2).read(NOW, &told(peer, "buzz-iroh-call-me-now", now));
    assert_eq!(heard, called(identity(9).public(), answer));
    let other = json!(data_encoding::BASE64URL_NOPAD.encode(br#"{"id":"00","addrs":[]}"#));
    for odd in [
        told(own, "buzz-iroh-call-me-now", now - 1),
        told(own, "another", now),
        told(&other, "buzz-iroh-call-me-now", now),
        signed(9, 24_622, "{}", Vec::new()),
        signed(9, 24_623, &sent.content, Vec::new()),
    ] {
        assert_eq!(member(3).read(NOW, &odd), Heard::Nothing, "{odd}");
    }
}

#[test]
fn a_communitys_relay_lists_members_and_is_told_what_a_node_serves() {
    let key = identity(3).public();
    let member_tag = |key: &str| Tag::custom("member", [key, "admin"]);
    let hex = data_encoding::HEXLOWER.encode(&key.0);
    let list = signed(9, 13_534, "", vec![member_tag(&hex), member_tag("x")]);
    let (signer, members) = (identity(9).public(), vec![key]);
    let listed = Input::Listed {
        key: signer,
        members,
    };
    assert_eq!(member(2).read(NOW, &list), Heard::Told(listed));
    assert_eq!(talk(2).read(NOW, &list), Heard::Nothing, "another relay's");

    let report = Command::Report(Box::new(StatusReport {
        node: NodeId([2; 32]),
        addrs: call().addrs,
        models: List::truncated([(Label::truncated("smol"), 8_192)]),
        lent: Default::default(),
    }));
    assert_eq!(talk(2).write(NOW, &report), None);
    let sent = event(&member(2).write(NOW, &report).unwrap());
    assert_eq!(sent.kind.as_u16(), 24_620);
    let content: Value = serde_json::from_str(&sent.content).unwrap();
    assert_eq!(content["serving_models"], json!(["smol"]));
    assert_eq!(content["context_tokens"], json!({ "smol": 8_192 }));
    let address = content["token"].as_str().unwrap().as_bytes();
    let address = data_encoding::BASE64URL_NOPAD.decode(address).unwrap();
    let address: Value = serde_json::from_slice(&address).unwrap();
    let addrs = json!([{ "Ip": "192.0.2.1:7337" }, { "Relay": "https://relay.example.org/" }]);
    assert_eq!(address, json!({ "id": "02".repeat(32), "addrs": addrs }));
}

#[test]
fn events_have_the_time_of_the_relays_clock() {
    let hour = 3_600;
    let ahead = ahead_of(NOW, Some("Fri, 15 Jan 2027 09:00:00 GMT"));
    assert_eq!(ahead, hour);
    assert_eq!((ahead_of(NOW, None), ahead_of(NOW, Some("now"))), (0, 0));
    for ahead in [hour, -hour] {
        let talk = Conversation::new(identity(2), relay(Serves::Members), ahead);
        let sent = event(&talk.write(NOW, &send(identity(3).public())).unwrap());
        let off = sent.created_at.as_secs().cast_signed() - NOW.as_secs().cast_signed();
        assert_eq!(off, ahead);
    }
}

#[test]
fn a_flood_of_events_is_not_read() {
    let sent = talk(2).write(NOW, &send(identity(3).public())).unwrap();
    let sent = delivered(event(&sent));
    let mut talk = talk(3);
    let mut read = |now| {
        (0..100)
            .filter(|_| talk.read(now, &sent) != Heard::Nothing)
            .count()
    };
    assert_eq!(read(NOW), 100);
    assert_eq!(read(Wall(NOW.0 + 1_000_000)), 100);
}

#[test]
fn what_is_no_message_is_ignored() {
    for text in [
        "",
        "[]",
        r#"["EVENT"]"#,
        "{}",
        r#"["NOTICE","hello"]"#,
        r#"["X",1]"#,
    ] {
        assert_eq!(talk(2).read(NOW, text), Heard::Nothing, "{text}");
    }
}

#[test]
fn not_all_members_come_back_to_a_relay_at_once() {
    for failures in 0..20 {
        let longest = Duration::from_secs(300);
        let mut waits: Vec<_> = (1..=50)
            .map(|node| pause(&identity(node), failures, longest))
            .collect();
        waits.sort_unstable();
        let (first, last) = (waits[0], waits[49]);
        assert!(last <= longest && last.as_secs_f64() > 1.5 * first.as_secs_f64());
        waits.dedup();
        assert!(waits.len() > 30, "{waits:?}");
    }
}
