//! Relays: who names them, who is told, and how members that have lost each other call through
//! them.

use super::*;
use messages::{Attempt, Relay, Serves, relay_signaler};

fn relay(name: &str) -> Relay {
    Relay {
        url: Label::truncated(&format!("https://{name}.example.org/")),
        serves: Serves::Members,
    }
}

fn relays(names: &[&str]) -> List<Relay, 4> {
    List::truncated(names.iter().map(|name| relay(name)))
}

/// The owner's request for a relay of this name.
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

/// An author's record that names the network's relays.
fn names(author: u8, later: i64, names: &[&str]) -> Introduction {
    // The ticket was issued at the wall time of these tests.
    let stamp = WALL.0.saturating_add_signed(later);
    naming(author, stamp, relays(names))
}

/// The relays that the transport was told last, since the last call.
fn told(bench: &mut Fixture) -> Option<List<Relay, 4>> {
    let sent = std::mem::take(&mut bench.sent);
    kernel::told!(sent, Message::Transport(transport::Command::Relays { relays, .. }) => relays)
        .last()
}

#[test]
fn the_owners_latest_record_holds() {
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
fn what_is_no_address_is_left_out() {
    let mut own = of_ticket(ME, &["good"]);
    let bad = Relay {
        url: Label::truncated("http://127.0.0.1:80/"),
        serves: Serves::Anybody,
    };
    own.relays = List::truncated([bad, relay("good")]);
    assert_eq!(told(&mut Fixture::new(own)), Some(relays(&["good"])));
}

#[test]
fn the_owner_tells_members_in_its_record_and_newcomers_in_the_ticket() {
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
fn an_owner_names_relays_while_it_runs_where_there_are_none() {
    let mut bench = super::tickets::listening(seed(OWNER));
    assert_eq!(
        bench.tell(new_relays("meet")),
        [TellPublisher, SetRelays, Reply]
    );
    assert_eq!(bench.tell(new_relays("other")), [Reply], "there is one");
    let own = names(OWNER, 0, &["meet"]).record.record.value.clone();
    assert_eq!(bench.tell(Input::Own(own.unwrap())), [Write]);
    // A relay that the configuration names no more does not come back from the own record.
    let mut next = Fixture::loading(seed(OWNER));
    next.tell(Input::Loaded(durable::rows(&bench)));
    assert_eq!(told(&mut next), None);
}

#[test]
fn the_owners_record_survives_a_restart() {
    let mut bench = Fixture::new(seed(ME));
    bench.tell(introduced(PEER, [names(OWNER, 5, &["new"])]));
    bench.wait(Micros::from_secs(2));
    let next = &mut durable::restarted(&bench);
    assert_eq!(told(next), Some(relays(&["new"])));
}

#[test]
fn a_peer_without_an_address_is_looked_for_at_the_relay() {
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
fn relays_hear_of_each_revocation_and_a_new_transport_of_all() {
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

/// A member's record that names its key of Nostr.
pub(super) fn with_key(author: u8) -> Introduction {
    naming(author, 5, List::new())
}

/// One that names relays besides.
fn naming(author: u8, stamp: u64, relays: List<Relay, 4>) -> Introduction {
    let capabilities = Capabilities {
        relays,
        nostr: Some(NostrKey([author; 32])),
        ..Capabilities::default()
    };
    publishing(author, stamp, capabilities)
}

/// A record of the owner's that is newer than the ticket.
fn by_owner(relays: List<Relay, 4>) -> Input {
    introduced(PEER, [naming(OWNER, WALL.0 + 5, relays)])
}

/// A call of this node, signed with the key of another or its own.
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

/// What the signaler was told since the last look.
fn signals(bench: &mut Fixture) -> Vec<relay_signaler::Input> {
    let sent = std::mem::take(&mut bench.sent);
    kernel::told!(sent, Message::Signaler(_, input) => input).collect()
}

#[test]
fn a_member_whose_addresses_lead_nowhere_is_called() {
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
fn relays_of_nostr_start_the_signaler_and_carry_no_packets() {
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
    // It learns of new addresses at once.
    bench.tell(Input::Bound(addrs(77)));
    assert_eq!(signals(&mut bench).len(), 1);
}

#[test]
fn a_node_that_listens_before_its_disk_answers_publishes_its_key_all_the_same() {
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
fn a_caller_is_dialled_where_it_reports_that_it_listens() {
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
fn the_relay_of_a_community_speaks_for_its_members_and_its_own_node_needs_no_signaler() {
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
fn who_has_not_answered_is_called_again_while_it_is_a_missing_member() {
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
