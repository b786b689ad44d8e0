//! Dial selection and backoff.

use super::*;
use crate::members::Members as Table;
use messages::limits::{ADDRS_MAX, UNREACHED_MAX};

/// Runs for `span`, failing every dial immediately. Returns each dial's time (ms) and peer.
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

fn count_of(peer: u8, dials: &[(u64, NodeId)]) -> usize {
    dials.iter().filter(|(_, to)| *to == node(peer)).count()
}

/// Connects the peers long enough to become trusted, then drops them.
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
fn dials_contacts_immediately_and_members_with_jitter() {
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
fn redials_unreachable_peers_when_relay_reconnects() {
    let mut bench = Fixture::new(seed(ME));
    bench.tell(failed(OWNER));
    dials(&mut bench, Micros::from_secs(120));
    bench.tell(Input::Relayed);
    let after = dials(&mut bench, Micros::from_secs(3));
    assert_eq!(count_of(OWNER, &after), 1, "{after:?}");
    // The relay does not end the cooldown of a peer with enough neighbours.
    bench.activate(PEER);
    bench.tell(link_up(OWNER, 1));
    bench.tell(ended(OWNER, Ended::DeniedByPeer(Deny::Enough)));
    bench.tell(Input::Relayed);
    let after = dials(&mut bench, Micros::from_secs(3));
    assert_eq!(count_of(OWNER, &after), 0, "{after:?}");
}

#[test]
fn leaving_node_starts_no_dials_or_sessions() {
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
fn backoff_doubles_up_to_30s_with_jitter() {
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
fn only_lasting_sessions_reset_backoff() {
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
fn untrusted_peers_back_off_longer_than_trusted() {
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
fn reserves_two_of_eight_dial_slots_for_trusted_peers() {
    let mut bench = Fixture::new(seed(ME));
    bench.tell(introduced(OWNER, (10..30).map(|peer| advert(peer, 1))));
    bench.wait(Micros::from_secs(1));
    // One slot for the owner, and four for indirectly known peers of one ticket.
    assert_eq!(bench.on.actor.neighbours.in_flight().len(), 5);
    // A second ticket brings the indirect dials up to six.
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
fn reserves_two_dial_slots_for_indirect_peers() {
    let mut bench = Fixture::new(seed(ME));
    visit(&mut bench, 40..60);
    assert_eq!(bench.on.actor.neighbours.in_flight().len(), 6);
    bench.tell(introduced(OWNER, (10..20).map(|peer| advert(peer, 1))));
    bench.wait(Micros::from_secs(1));
    assert_eq!(bench.on.actor.neighbours.in_flight().len(), 8);
}

#[test]
fn permanent_refusal_stops_dials_until_record_changes() {
    // Expiry is the exception, since either clock may be corrected.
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
fn record_churn_does_not_cause_dial_storm() {
    let mut bench = Fixture::new(seed(ME));
    let mut count = 0;
    for stamp in 1..100 {
        bench.tell(introduced(OWNER, [advert(PEER, stamp)]));
        count += count_of(PEER, &dials(&mut bench, Micros::from_millis(600)));
    }
    assert!(count <= 18, "{count} dials in a minute");
}

#[test]
fn revocation_by_owner_stops_dials_and_is_reported() {
    // A community has a name, and its members never see tickets.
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
fn duplicate_identity_warning_expires_unless_renewed() {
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
fn unproven_revocation_stops_only_dials_to_claimant() {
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
    // Another peer admits this node.
    bench.activate(OWNER);
    assert!(bench.on.actor.gate.why_refused(&seed(ME)).is_none());
}

#[test]
fn stops_dialling_when_own_ticket_expires_or_is_revoked() {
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
fn owner_refusal_during_load_still_applies() {
    let mut bench = Fixture::loading(seed(ME));
    bench.tell(link_up(OWNER, 1));
    bench.tell(introduced(OWNER, [advert(PEER, 1)]));
    bench.part(OWNER, Ended::DeniedByPeer(Deny::Revoked));
    bench.tell(Input::Loaded(Vec::new()));
    assert_eq!(dials(&mut bench, Micros::from_secs(120)), []);
}

#[test]
fn retries_dials_lost_by_transport() {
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
fn does_not_dial_multicast_or_unspecified_addresses() {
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
fn caps_number_of_contacts() {
    let contacts = (100..200).map(|number| Contact {
        node: NodeId([number; 32]),
        addrs: addrs(number),
    });
    let table = crate::members::Members::new(node(ME), &Vec::from_iter(contacts));
    assert_eq!(table.contacts().len(), 64);
}

/// The unreachable members last reported to the observer.
fn shown(bench: &Fixture) -> Vec<(NodeId, DialError)> {
    let away = &bench.on.actor.fact.as_ref().unwrap().unreached;
    away.iter().map(|one| (one.peer, one.why.clone())).collect()
}

#[test]
fn reports_dial_error_until_member_connects() {
    let mut bench = Fixture::new(seed(ME));
    let (peer, why) = (node(OWNER), DialError::WrongPeer);
    bench.tell(Input::DialFailed { peer, why });
    assert_eq!(shown(&bench), [(peer, DialError::WrongPeer)]);
    // The latest error wins, and unauthenticated peers are not listed.
    bench.tell(failed(OWNER));
    bench.tell(failed(PEER));
    let silent = [(node(OWNER), DialError::TimedOut)];
    assert_eq!(shown(&bench), silent);
    bench.tell(link_up(OWNER, 1));
    assert_eq!(shown(&bench), []);
}

#[test]
fn caps_list_of_unreachable_members() {
    let mut bench = Fixture::new(seed(ME));
    let last = 100 + UNREACHED_MAX as u8;
    for member in 100..last + 4 {
        bench.tell(introduced(OWNER, [advert(member, 1)]));
        bench.tell(failed(member));
    }
    assert_eq!(shown(&bench).len(), UNREACHED_MAX);
    // A member that connects frees its slot in the list.
    bench.tell(link_up(100, 1));
    bench.tell(failed(last));
    let shown = shown(&bench);
    assert_eq!(shown.len(), UNREACHED_MAX);
    assert!(shown.iter().any(|(peer, _)| *peer == node(last)));
}

#[test]
fn reports_disconnect_reason_before_next_dial() {
    use DialError::{Denied, NotAdmitted};
    use Ended::{DeniedByPeer, DeniedHere, Left};
    for (why, expected) in [
        (LOST, Some(DialError::TimedOut)),
        (DeniedByPeer(Deny::Full), Some(Denied(Deny::Full))),
        (
            DeniedByPeer(Deny::SenderOutdated),
            Some(DialError::PeerOutdated),
        ),
        (
            DeniedHere(Deny::ReceiverOutdated),
            Some(DialError::PeerOutdated),
        ),
        (
            DeniedByPeer(Deny::ReceiverOutdated),
            Some(DialError::PeerNewer),
        ),
        (DeniedHere(Deny::SenderOutdated), Some(DialError::PeerNewer)),
        (DeniedHere(Deny::Full), Some(NotAdmitted(Deny::Full))),
        // Both nodes remain members.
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
fn prefers_published_addresses_when_truncating() {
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
fn refusal_counts_only_for_the_current_proof() {
    let mut bench = Fixture::new(seed(ME));
    bench.tell(link_up(OWNER, 1));
    bench.tell(Input::Ended {
        peer: node(OWNER),
        why: Ended::DeniedByPeer(Deny::Revoked),
        refused: None,
    });
    bench.session_down(OWNER, Exit::Normal);
    assert!(!bench.on.actor.gate.is_out());
    assert!(!dials(&mut bench, Micros::from_secs(3)).is_empty());
    bench.tell(link_up(OWNER, 2));
    bench.part(OWNER, Ended::DeniedByPeer(Deny::Revoked));
    assert!(bench.on.actor.gate.is_out());
}
