//! Relay configuration, its propagation, and reconnecting through relay calls.

use super::*;
use messages::{Attempt, Relay, Serves, relay_signaler};

fn relay(name: &str) -> Relay {
    Relay {
        url: Label::truncated(&format!("https://{name}.example.org/")),
        serves: Serves::Members,
    }
}

pub(super) fn relays(names: &[&str]) -> List<Relay, 4> {
    List::truncated(names.iter().map(|name| relay(name)))
}

/// An admin request to add the named relay.
pub(super) fn new_relays(name: &str) -> Input {
    let relays = relays(&[name]);
    super::tickets::admin(AdminRequest::RelaysNew { relays })
}

fn of_ticket(me: u8, names: &[&str]) -> Seed {
    Seed {
        relays: relays(names),
        ..seed(me)
    }
}

/// A record that lists the network's relays.
fn names(author: u8, later: i64, names: &[&str]) -> Introduction {
    // The ticket was issued at `WALL`.
    let stamp = WALL.0.saturating_add_signed(later);
    naming(author, stamp, relays(names))
}

/// The latest relays sent to the transport since the last call.
fn told(bench: &mut Fixture) -> Option<List<Relay, 4>> {
    let sent = std::mem::take(&mut bench.sent);
    kernel::told!(sent, Message::Transport(transport::Command::Relays { relays, .. }) => relays)
        .last()
}

#[test]
fn follows_relays_in_latest_owner_record() {
    let mut bench = Fixture::new(of_ticket(ME, &["old"]));
    assert_eq!(told(&mut bench), Some(relays(&["old"])));
    bench.tell(introduced(PEER, [names(OWNER, -1, &["earlier"])]));
    assert_eq!(told(&mut bench), None, "the ticket was made since");
    bench.tell(introduced(PEER, [names(OWNER, 5, &["new", "both"])]));
    assert_eq!(told(&mut bench), Some(relays(&["new", "both"])));
    bench.tell(introduced(PEER, [names(OWNER, 6, &["new", "both"])]));
    assert_eq!(told(&mut bench), None, "nothing is new");
    bench.tell(introduced(PEER, [names(OWNER, 7, &[])]));
    assert_eq!(told(&mut bench), Some(relays(&[])));
    bench.tell(introduced(OWNER, [names(PEER, 8, &["elsewhere"])]));
    assert_eq!(told(&mut bench), None, "no other member's record");
}

#[test]
fn skips_invalid_relay_urls() {
    let mut own = of_ticket(ME, &["good"]);
    let bad = Relay {
        url: Label::truncated("http://127.0.0.1:80/"),
        serves: Serves::Anybody,
    };
    own.relays = List::truncated([bad, relay("good")]);
    assert_eq!(told(&mut Fixture::new(own)), Some(relays(&["good"])));
}

#[test]
fn owner_lists_relays_in_record_and_tickets() {
    let mut bench = super::tickets::listening(of_ticket(OWNER, &["meet"]));
    bench.down(Address::Publisher(network()), Exit::Killed);
    let reached = catalog_publisher::Input::Reached {
        addrs: addrs(OWNER),
        relays: relays(&["meet"]),
        nostr: None,
    };
    let reached = Effect::Tell(Message::Publisher(network(), reached));
    assert!(bench.sent.contains(&reached), "its own record names them");
    bench.tell(super::tickets::new_ticket("laptop", None));
    bench.commit(true);
    let answers = super::tickets::answers(&mut bench);
    let [control::Answer::Ticket(text)] = &answers[..] else {
        panic!("{answers:?}")
    };
    assert_eq!(Ticket::parse(text).unwrap().relays, relays(&["meet"]));
}

#[test]
fn owner_adds_relays_at_runtime_only_if_it_has_none() {
    let mut bench = super::tickets::listening(seed(OWNER));
    assert_eq!(
        bench.tell(new_relays("meet")),
        [TellPublisher, SetRelays, Reply]
    );
    assert_eq!(bench.tell(new_relays("other")), [Reply], "there is one");
    let own = names(OWNER, 0, &["meet"]).record.record.value.clone();
    assert_eq!(bench.tell(Input::Own(own.unwrap())), [Write]);
    // A relay missing from the configuration is not restored from this node's own record.
    let mut next = Fixture::loading(seed(OWNER));
    next.tell(Input::Loaded(durable::rows(&bench)));
    assert_eq!(told(&mut next), None);
}

#[test]
fn owner_record_survives_restart() {
    let mut bench = Fixture::new(seed(ME));
    bench.tell(introduced(PEER, [names(OWNER, 5, &["new"])]));
    bench.wait(Micros::from_secs(2));
    let next = &mut durable::restarted(&bench);
    assert_eq!(told(next), Some(relays(&["new"])));
}

#[test]
fn dials_peer_without_address_through_relay() {
    let dials = |relays: &[&str]| {
        let mut own = of_ticket(ME, relays);
        for contact in &mut own.contacts {
            contact.addrs = List::new();
        }
        let mut bench = Fixture::loading(own);
        bench.tell(Input::Loaded(Vec::new())).contains(&Dial)
    };
    assert!(dials(&["meet"]));
    assert!(!dials(&[]));
}

#[test]
fn sends_revocations_to_relays_and_resends_on_restart() {
    let withdrawn = |bench: &mut Fixture| {
        let sent = std::mem::take(&mut bench.sent);
        let told = kernel::told!(
            sent,
            Message::Transport(transport::Command::Revoked { records, .. }) => records
        );
        told.flatten().collect::<Vec<_>>()
    };
    let mut bench = Fixture::new(of_ticket(ME, &["meet"]));
    for number in [7, 8] {
        bench.tell(revoked(PEER, number));
        assert_eq!(withdrawn(&mut bench), [revocation(number)]);
    }
    bench.down(Address::Transport, Exit::Killed);
    assert_eq!(withdrawn(&mut bench).len(), 2);
}

/// A member's record with its Nostr key.
pub(super) fn with_key(author: u8) -> Introduction {
    naming(author, 5, List::new())
}

/// Like `with_key`, with relays too.
fn naming(author: u8, stamp: u64, relays: List<Relay, 4>) -> Introduction {
    let capabilities = Capabilities {
        relays,
        nostr: Some(NostrKey([author; 32])),
        ..Capabilities::default()
    };
    publishing(author, stamp, capabilities)
}

/// An owner's record that is newer than the ticket.
fn by_owner(relays: List<Relay, 4>) -> Input {
    introduced(PEER, [naming(OWNER, WALL.0 + 5, relays)])
}

/// An incoming call from `peer`, signed with `key`.
pub(super) fn called(peer: u8, key: u8) -> Input {
    called_again(peer, key, 7)
}

fn called_again(peer: u8, key: u8, n: u64) -> Input {
    Input::Called {
        peer: node(peer),
        key: NostrKey([key; 32]),
        addrs: addrs(200),
        attempt: Some(Attempt { boot: 1, n }),
    }
}

fn nostr_relays(serves: Serves) -> List<Relay, 4> {
    let url = Label::truncated("wss://relay.example.org/");
    List::truncated([Relay { url, serves }])
}

fn member() -> Fixture {
    let mut bench = Fixture::new(Seed {
        relays: nostr_relays(Serves::Anybody),
        ..seed(ME)
    });
    bench.tell(introduced(OWNER, [with_key(PEER)]));
    bench.sent.clear();
    bench
}

fn not_reached(why: DialError) -> Input {
    let peer = node(PEER);
    Input::DialFailed { peer, why }
}

/// The messages sent to the signaler since the last call.
fn signals(bench: &mut Fixture) -> Vec<relay_signaler::Input> {
    let sent = std::mem::take(&mut bench.sent);
    kernel::told!(sent, Message::Signaler(_, input) => input).collect()
}

#[test]
fn calls_member_with_unreachable_addresses() {
    let mut bench = member();
    let (peer, key) = (node(PEER), NostrKey([PEER; 32]));
    let call = relay_signaler::Input::NotReached {
        peer,
        key,
        introduction: None,
    };
    for why in [
        DialError::TimedOut,
        DialError::WrongPeer,
        DialError::NoAddress,
    ] {
        bench.tell(not_reached(why));
        assert_eq!(signals(&mut bench), std::slice::from_ref(&call));
    }
    bench.tell(not_reached(DialError::Refused));
    assert_eq!(signals(&mut bench), [], "it was reached");
    let mut without = Fixture::new(seed(ME));
    without.tell(introduced(OWNER, [with_key(PEER)]));
    without.tell(failed(PEER));
    assert_eq!(signals(&mut without), [], "there is no relay for calls");
}

#[test]
fn nostr_relays_start_signaler_but_carry_no_packets() {
    let is_start = |effect: &&Effect| matches!(effect, Effect::Start(_));
    let starts = |bench: &Fixture| bench.sent.iter().filter(is_start).count();
    let mut bench = Fixture::new(seed(ME));
    bench.tell(Input::Bound(addrs(ME)));
    assert_eq!(starts(&bench), 0);
    bench.tell(by_owner(nostr_relays(Serves::Anybody)));
    assert_eq!(starts(&bench), 1);
    let reached = catalog_publisher::Input::Reached {
        addrs: addrs(ME),
        relays: List::new(),
        nostr: Some(NostrKey([ME; 32])),
    };
    let publishes = Effect::Tell(Message::Publisher(network(), reached));
    assert!(bench.sent.contains(&publishes), "others need its key");
    let mut carrying = kernel::told!(
        &bench.sent,
        Message::Transport(transport::Command::Relays { relays, .. }) => relays
    );
    assert!(carrying.all(|relays| relays.is_empty()));
    let reached = relay_signaler::Input::Reached {
        relays: nostr_relays(Serves::Anybody),
        addrs: addrs(ME),
        owner: Some(NostrKey([OWNER; 32])),
    };
    assert_eq!(signals(&mut bench).pop(), Some(reached));
    // The signaler receives new addresses immediately.
    bench.tell(Input::Bound(addrs(77)));
    assert_eq!(signals(&mut bench).len(), 1);
}

#[test]
fn publishes_nostr_key_when_bound_before_load() {
    let mut bench = Fixture::new(seed(ME));
    bench.tell(by_owner(nostr_relays(Serves::Anybody)));
    bench.wait(Micros::from_secs(3));
    let mut next = Fixture::loading(seed(ME));
    next.tell(Input::Bound(addrs(ME)));
    next.tell(Input::Loaded(durable::rows(&bench)));
    let keys = kernel::told!(
        &next.sent,
        Message::Publisher(_, catalog_publisher::Input::Reached { nostr, .. }) => *nostr
    );
    assert_eq!(keys.last(), Some(Some(NostrKey([ME; 32]))));
}

#[test]
fn dials_caller_at_reported_addresses() {
    let mut bench = member();
    assert_eq!(bench.tell(called(PEER, PEER)), [TellSignaler, Dial]);
    let mut dialled = kernel::told!(
        &bench.sent,
        Message::Transport(transport::Command::Dial { addrs, .. }) => addrs
    );
    assert_eq!(dialled.next().unwrap()[..], [addr(200), addr(PEER)]);
    let mut again = |n| bench.tell(called_again(PEER, PEER, n));
    assert_eq!(again(7), [], "a relay delivers it twice");
    assert_eq!(again(8), [TellSignaler], "it is dialled already");
    assert_eq!(again(7), [], "it comes late");
    bench.tell(link_up(PEER, 1));
    let lost = bench.tell(called_again(PEER, PEER, 9));
    assert_eq!(lost, [TellSignaler], "it has lost this node");
}

#[test]
fn community_relay_signs_calls_and_needs_no_signaler() {
    let relays = nostr_relays(Serves::Members);
    let by = |owner: u8| {
        let mut bench = Fixture::new(Seed {
            relays: relays.clone(),
            owner: node(owner),
            credential: credential(if owner == ME { OWNER } else { ME }),
            ..seed(ME)
        });
        bench.tell(Input::Bound(addrs(ME)));
        !signals(&mut bench).is_empty()
    };
    assert_eq!((by(ME), by(OWNER)), (false, true));

    let mut bench = member();
    bench.tell(by_owner(relays));
    assert_eq!(bench.tell(called(PEER, OWNER)), [TellSignaler, Dial]);
    assert_eq!(bench.tell(called(9, OWNER)), [], "it is no member");
}

#[test]
fn retries_unanswered_calls_until_member_connects() {
    let mut bench = member();
    let ask = |bench: &mut Fixture| {
        bench.tell(Input::Unanswered(vec![node(PEER), node(9)]));
        signals(bench).len()
    };
    assert_eq!(ask(&mut bench), 1);
    bench.tell(link_up(PEER, 1));
    signals(&mut bench);
    assert_eq!(ask(&mut bench), 0);
}
