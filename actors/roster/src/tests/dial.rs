//! Which peers a roster dials, and how often.

use super::*;
use crate::members::Members as Table;
use messages::limits::{ADDRS_MAX, UNREACHED_MAX};

/// The peers dialled in this time, with the moments; each dial fails at once.
fn dials(bench: &mut Fixture, span: Micros) -> Vec<(u64, NodeId)> {
    let (begin, end) = (bench.on.now.mono, bench.on.now.mono + span);
    let mut dials = Vec::new();
    while bench.on.comes_due(end) {
        bench.sent.clear();
        bench.next_deadline();
        for peer in bench.dialled() {
            dials.push((bench.on.now.mono.since(begin).as_millis(), peer));
            bench.tell(silent(peer));
        }
    }
    dials
}

/// How many of these dials are of this peer.
fn count_of(peer: u8, dials: &[(u64, NodeId)]) -> usize {
    dials.iter().filter(|(_, to)| *to == node(peer)).count()
}

/// Peers come for as long as makes them trusted, and are lost.
fn visit(bench: &mut Fixture, peers: std::ops::Range<u8>) {
    for peer in peers.clone() {
        bench.activate(peer);
        bench.tell(introduced(OWNER, [advert(peer, 1)]));
    }
    bench.wait(Micros::from_secs(10));
    for peer in peers {
        bench.part(peer, LOST);
    }
    bench.wait(Micros::from_secs(2));
}

#[test]
fn contacts_are_dialled_at_once_and_members_after_a_moment() {
    let mut bench = Fixture::loading(seed(ME));
    assert_eq!(bench.tell(Input::Loaded(Vec::new())), [TellMembers, Dial]);
    assert_eq!(bench.dialled(), [node(OWNER)]);
    bench.tell(introduced(OWNER, [advert(PEER, 1)]));
    assert!(bench.dialled().len() == 1, "not in the same step");
    bench.sent.clear();
    bench.wait(Micros::from_millis(250));
    assert_eq!(bench.dialled(), [node(PEER)]);
}

#[test]
fn who_was_not_reached_is_dialled_soon_after_a_relay_is_back() {
    let mut bench = Fixture::new(seed(ME));
    bench.tell(failed(OWNER));
    dials(&mut bench, Micros::from_secs(120));
    bench.tell(Input::Relayed);
    let after = dials(&mut bench, Micros::from_secs(3));
    assert_eq!(count_of(OWNER, &after), 1, "{after:?}");
    // For a peer that has enough neighbours nothing is new.
    bench.activate(PEER);
    bench.tell(link_up(OWNER, 1));
    bench.tell(ended(OWNER, Ended::DeniedByPeer(Deny::Enough)));
    bench.tell(Input::Relayed);
    let after = dials(&mut bench, Micros::from_secs(3));
    assert_eq!(count_of(OWNER, &after), 0, "{after:?}");
}

#[test]
fn a_node_that_leaves_dials_nobody_and_begins_no_session() {
    let mut bench = Fixture::new(seed(ME));
    bench.tell(failed(OWNER));
    bench.tell(link_up(PEER, 1));
    bench.tell(Input::Leave);
    assert_eq!(bench.on.actor.view().phase, "leaving");
    let steps = bench.tell(link_up(PEER, 2));
    assert_eq!(steps, [TellLink], "of a session that there is");
    assert_eq!(bench.tell(link_up(5, 3)), [Close]);
    bench.tell(ended(PEER, LOST));
    assert_eq!(bench.tell(link_up(PEER, 4)), [Close]);
    assert_eq!(dials(&mut bench, Micros::from_secs(300)), []);
}

#[test]
fn the_back_off_doubles_to_thirty_seconds_and_is_spread() {
    let mut bench = Fixture::new(seed(ME));
    bench.tell(failed(OWNER));
    let moments = dials(&mut bench, Micros::from_secs(300));
    let mut last = 0;
    for (number, (at, _)) in moments.iter().enumerate() {
        let base = (1_000_u64 << number.min(5)).min(30_000);
        let (wait, range) = (at - last, base * 3 / 4..=base * 5 / 4);
        assert!(range.contains(&wait), "wait {number} is {wait} ms");
        last = *at;
    }
    assert!(moments.len() >= 10, "{moments:?}");
}

#[test]
fn a_session_that_lasted_begins_the_back_off_again_and_a_short_one_does_not() {
    for (lasts, soon) in [(Micros::from_secs(10), true), (Micros::from_secs(9), false)] {
        let mut bench = Fixture::new(seed(ME));
        bench.tell(failed(OWNER));
        dials(&mut bench, Micros::from_secs(60));
        bench.activate(OWNER);
        bench.wait(lasts);
        bench.part(OWNER, LOST);
        let dials = dials(&mut bench, Micros::from_secs(40));
        let is_soon = dials.first().is_some_and(|(at, _)| *at <= 1_250);
        assert_eq!(is_soon, soon, "{dials:?}");
    }
}

#[test]
fn who_never_stayed_is_dialled_less_and_less_and_who_did_each_half_minute() {
    let mut bench = Fixture::with(&[OWNER]);
    for (peer, stays) in [(10, 0), (11, 10)] {
        bench.activate(peer);
        bench.tell(introduced(peer, [advert(peer, 1)]));
        bench.wait(Micros::from_secs(stays));
        bench.part(peer, LOST);
    }
    bench.tell(introduced(OWNER, [advert(12, 1)]));
    dials(&mut bench, Micros::from_secs(3_600));
    let later = dials(&mut bench, Micros::from_secs(3_600));
    for (peer, expected) in [(10, 9..=16), (11, 96..=160), (12, 9..=16)] {
        let count = count_of(peer, &later);
        assert!(expected.contains(&count), "{peer}: {count} in an hour");
    }
}

#[test]
fn at_most_eight_dials_at_once_and_two_places_are_kept_for_trusted_ones() {
    let mut bench = Fixture::new(seed(ME));
    bench.tell(introduced(OWNER, (10..30).map(|peer| advert(peer, 1))));
    bench.wait(Micros::from_secs(1));
    // The owner's dial takes one place; those known indirectly by one ticket take four.
    assert_eq!(bench.on.actor.neighbours.in_flight().len(), 5);
    // Dials by another ticket fill up to six.
    let by_another = (30..40).map(|peer| advert_by(101, peer));
    bench.tell(introduced(OWNER, by_another));
    bench.wait(Micros::from_secs(1));
    assert_eq!(bench.on.actor.neighbours.in_flight().len(), 7);
    visit(&mut bench, 40..50);
    assert_eq!(bench.on.actor.neighbours.in_flight().len(), 8);
    bench.tell(failed(OWNER));
    bench.wait(Micros::from_millis(500));
    assert_eq!(bench.on.actor.neighbours.in_flight().len(), 8);
}

#[test]
fn two_places_are_kept_from_trusted_peers_that_do_not_answer() {
    let mut bench = Fixture::new(seed(ME));
    visit(&mut bench, 40..60);
    assert_eq!(bench.on.actor.neighbours.in_flight().len(), 6);
    bench.tell(introduced(OWNER, (10..20).map(|peer| advert(peer, 1))));
    bench.wait(Micros::from_secs(1));
    assert_eq!(bench.on.actor.neighbours.in_flight().len(), 8);
}

#[test]
fn who_refused_for_good_or_was_refused_is_left_alone_until_its_record_changes() {
    // An expiry is the exception: one of the two clocks may be set right.
    for (why, seconds, is_asked_again) in [
        (Ended::DeniedByPeer(Deny::BadCredential), 600, false),
        (Ended::DeniedHere(Deny::BadCredential), 600, false),
        (Ended::DeniedHere(Deny::Expired), 60, true),
    ] {
        let mut bench = Fixture::with(&[PEER]);
        bench.tell(introduced(OWNER, [advert(PEER, 1)]));
        bench.part(PEER, why);
        bench.tell(failed(OWNER));
        let later = dials(&mut bench, Micros::from_secs(seconds));
        assert_eq!(count_of(PEER, &later) > 0, is_asked_again, "{later:?}");
        bench.tell(introduced(OWNER, [advert(PEER, 2)]));
        assert!(count_of(PEER, &dials(&mut bench, Micros::from_secs(10))) > 0);
    }
}

#[test]
fn a_record_that_changes_all_the_time_brings_no_storm() {
    let mut bench = Fixture::new(seed(ME));
    let mut count = 0;
    for stamp in 1..100 {
        bench.tell(introduced(OWNER, [advert(PEER, stamp)]));
        count += count_of(PEER, &dials(&mut bench, Micros::from_millis(600)));
    }
    assert!(count <= 18, "{count} dials in a minute");
}

#[test]
fn the_owners_proof_that_this_node_is_revoked_stops_all_dials_and_shows() {
    // A community has a name, and members who never saw a ticket.
    for (name, expected) in [
        ("", "you were removed from the network"),
        ("friends", "you are no longer a member"),
    ] {
        let mut bench = Fixture::new(Seed {
            name: Label::truncated(name),
            ..seed(ME)
        });
        bench.tell(introduced(OWNER, [advert(PEER, 1)]));
        bench.tell(link_up(OWNER, 1));
        bench.part(OWNER, Ended::DeniedByPeer(Deny::Revoked));
        assert!(bench.on.actor.gate.why_refused(&seed(ME)).is_some());
        assert_eq!(dials(&mut bench, Micros::from_secs(120)), []);
        let fact = bench.on.actor.fact.as_ref();
        let shown = fact.and_then(|fact| fact.refused.clone());
        assert!(shown.is_some_and(|why| why.starts_with(expected)), "{name}");
    }
}

#[test]
fn another_node_with_this_identity_shows_as_long_as_peers_meet_it() {
    let mut bench = Fixture::new(seed(ME));
    let shown = |bench: &Fixture| bench.on.actor.fact.clone().and_then(|fact| fact.refused);
    for _ in 0..2 {
        bench.tell(Input::Duplicate { peer: node(PEER) });
        let why = shown(&bench);
        assert_eq!(why.as_deref(), Some(observer::DUPLICATE));
        bench.wait(Micros::from_secs(89));
        assert!(shown(&bench).is_some());
    }
    bench.wait(Micros::from_secs(1));
    assert_eq!(shown(&bench), None);
}

#[test]
fn a_claim_of_one_member_that_cannot_be_verified_stops_its_own_dials_alone() {
    let mut bench = Fixture::new(seed(ME));
    bench.tell(introduced(OWNER, [advert(PEER, 1)]));
    bench.tell(failed(OWNER));
    bench.tell(link_up(PEER, 1));
    bench.part(PEER, Ended::DeniedByPeer(Deny::Revoked));
    assert!(
        bench.on.actor.gate.why_refused(&seed(ME)).is_some(),
        "it shows"
    );
    let of_same_ticket = bench.verdict(3, credential(3));
    assert!(matches!(of_same_ticket, Verdict::Admit { .. }));
    let dials = dials(&mut bench, Micros::from_secs(60));
    assert!(!dials.is_empty(), "the owner is dialled");
    assert_eq!(count_of(OWNER, &dials), dials.len(), "{dials:?}");
    // Somebody else admits this node.
    bench.activate(OWNER);
    assert!(bench.on.actor.gate.why_refused(&seed(ME)).is_none());
}

#[test]
fn a_node_whose_own_ticket_is_over_or_revoked_dials_nobody() {
    let mut own = seed(ME);
    own.credential = join(&ticket(100, Some(WALL + Micros::from_secs(1))), node(ME));
    let mut bench = Fixture::new(own);
    bench.tell(failed(OWNER));
    bench.on.pass(Micros::from_secs(1));
    assert_eq!(dials(&mut bench, Micros::from_secs(120)), []);
    let mut bench = Fixture::new(seed(ME));
    bench.tell(failed(OWNER));
    bench.tell(revoked(PEER, 100));
    bench.commit(true);
    assert_eq!(dials(&mut bench, Micros::from_secs(120)), []);
}

#[test]
fn a_refusal_by_the_owner_holds_when_the_disk_speaks_after_it() {
    let mut bench = Fixture::loading(seed(ME));
    bench.tell(link_up(OWNER, 1));
    bench.tell(introduced(OWNER, [advert(PEER, 1)]));
    bench.part(OWNER, Ended::DeniedByPeer(Deny::Revoked));
    bench.tell(Input::Loaded(Vec::new()));
    assert_eq!(dials(&mut bench, Micros::from_secs(120)), []);
}

#[test]
fn a_dial_that_the_transport_forgot_is_given_up() {
    let mut bench = Fixture::new(seed(ME));
    bench.sent.clear();
    bench.wait(Micros::from_secs(29));
    assert_eq!(bench.dialled(), []);
    bench.wait(Micros::from_secs(3));
    assert_eq!(bench.dialled(), [node(OWNER)]);
    bench.sent.clear();
    bench.down(Address::Transport, Exit::Killed);
    bench.wait(Micros::from_secs(3));
    assert_eq!(bench.dialled(), [node(OWNER)], "or lost with the transport");
}

#[test]
fn no_address_of_a_group_or_of_nobody_is_dialled() {
    let bad = "0.0.0.0:1 224.0.0.1:1 255.255.255.255:1 10.0.0.1:0 [ff02::1]:1 [::]:1";
    let bad = bad.split(' ').map(|addr| addr.parse().unwrap());
    let nowhere = capabilities(bad, []);
    let mut bench = Fixture::new(seed(ME));
    bench.tell(introduced(OWNER, [publishing(PEER, 1, nowhere)]));
    assert_eq!(bench.dialled(), [node(OWNER)]);
    bench.wait(Micros::from_secs(60));
    assert!(bench.dialled().iter().all(|to| *to == node(OWNER)));
}

#[test]
fn only_so_many_contacts_are_kept() {
    let contacts = (100..200).map(|number| Contact {
        node: NodeId([number; 32]),
        addrs: addrs(number),
    });
    let table = crate::members::Members::new(node(ME), &Vec::from_iter(contacts));
    assert_eq!(table.contacts().len(), 64);
}

/// What the observer was told last.
fn shown(bench: &Fixture) -> Vec<(NodeId, DialError)> {
    let away = &bench.on.actor.fact.as_ref().unwrap().unreached;
    away.iter().map(|one| (one.peer, one.why.clone())).collect()
}

#[test]
fn a_member_that_is_not_reached_is_shown_with_the_reason_until_it_is() {
    let mut bench = Fixture::new(seed(ME));
    let (peer, why) = (node(OWNER), DialError::WrongPeer);
    bench.tell(Input::DialFailed { peer, why });
    assert_eq!(shown(&bench), [(peer, DialError::WrongPeer)]);
    // The newest reason counts, and unauthenticated peers are not shown.
    bench.tell(failed(OWNER));
    bench.tell(failed(PEER));
    let silent = [(node(OWNER), DialError::TimedOut)];
    assert_eq!(shown(&bench), silent);
    bench.tell(link_up(OWNER, 1));
    assert_eq!(shown(&bench), []);
}

#[test]
fn as_many_members_that_are_not_reached_are_shown_as_people_look_at() {
    let mut bench = Fixture::new(seed(ME));
    let last = 100 + UNREACHED_MAX as u8;
    for member in 100..last + 4 {
        bench.tell(introduced(OWNER, [advert(member, 1)]));
        bench.tell(failed(member));
    }
    assert_eq!(shown(&bench).len(), UNREACHED_MAX);
    // A member that connected leaves its place to another.
    bench.tell(link_up(100, 1));
    bench.tell(failed(last));
    let shown = shown(&bench);
    assert_eq!(shown.len(), UNREACHED_MAX);
    assert!(shown.iter().any(|(peer, _)| *peer == node(last)));
}

#[test]
fn how_a_session_ended_is_shown_before_the_next_dial_fails() {
    use DialError::{Denied, NotAdmitted};
    use Ended::{DeniedByPeer, DeniedHere, Left};
    for (why, expected) in [
        (LOST, Some(DialError::TimedOut)),
        (DeniedByPeer(Deny::Version), Some(Denied(Deny::Version))),
        (DeniedHere(Deny::Full), Some(NotAdmitted(Deny::Full))),
        // Both are members as before.
        (DeniedByPeer(Deny::Enough), None),
        (DeniedHere(Deny::Enough), None),
        (Left, None),
    ] {
        let mut bench = Fixture::with(&[PEER]);
        assert_eq!(shown(&bench), []);
        bench.part(PEER, why);
        let expected = expected.map(|why| (node(PEER), why));
        assert_eq!(shown(&bench), Vec::from_iter(expected));
        bench.tell(link_up(PEER, 9));
        assert_eq!(shown(&bench), []);
    }
}

#[test]
fn a_member_of_too_many_addresses_is_dialled_at_those_of_its_records_first() {
    let at = |port: usize| SocketAddr::from(([127, 0, 0, 1], port as u16));
    let all = |first| List::truncated((first..first + ADDRS_MAX).map(at));
    let contact = Contact {
        node: node(PEER),
        addrs: all(1),
    };
    let mut table = Table::new(node(ME), &[contact]);
    assert_eq!(table.addrs_of(node(PEER)), all(1));
    table.offers(
        node(PEER),
        Some(crate::members::RecordedProvider {
            addrs: List::truncated([at(900)]),
            models: Vec::new(),
        }),
    );
    let both = std::iter::once(at(900)).chain((1..ADDRS_MAX).map(at));
    assert_eq!(table.addrs_of(node(PEER)), List::truncated(both));
}

#[test]
fn after_a_rejoin_only_the_owners_second_refusal_is_of_the_new_ticket() {
    let mut bench = Fixture::new(seed(ME));
    bench.tell(Input::Rejoined);
    bench.tell(link_up(OWNER, 1));
    bench.part(OWNER, Ended::DeniedByPeer(Deny::Revoked));
    assert!(!bench.on.actor.gate.is_out());
    assert!(!dials(&mut bench, Micros::from_secs(3)).is_empty());
    bench.tell(link_up(OWNER, 2));
    bench.part(OWNER, Ended::DeniedByPeer(Deny::Revoked));
    assert!(bench.on.actor.gate.is_out());
}
