//! Unit tests for the roster's components. `Members` is covered in `eviction.rs`.

use super::*;
use crate::advert::{Advert, Bound, Publish};
use crate::durable::{Durable, WriteKind};
use crate::gate::OwnMembership;
use crate::introductions::{Introductions, PendingUpdates};
use crate::members::Members;
use crate::neighbours::{Closed, Context, Decision, Link, Neighbours};
use crate::offers::{Offered, Offers};
use crate::relays::{Notify, Relays};
use crate::rows::Row;
use crate::tickets::{NewTicket, Refusal, Tickets};
use membership::Revocations;
use messages::{Relay, Serves};
use peer_session::Input as ToSession;

type Change = fn(&mut Record);

const NOW: Mono = Mono(5_000_000);
const SECOND: Micros = Micros::from_secs(1);

fn link(id: u64) -> Link {
    Link {
        id: LinkId(id),
        dialled: false,
    }
}

/// Runs a test on the `Neighbours` of a node whose only contact is the owner.
fn with_neighbours(test: impl FnOnce(&mut Neighbours, &mut Context<'_>)) {
    let mut cx = Context {
        now: NOW,
        entropy: &mut Entropy::from_number(1),
        members: &Members::new(node(ME), &seed(ME).contacts),
        introductions: &Introductions::default(),
        has_relays: false,
    };
    test(
        &mut Neighbours::new(node(ME), Neighbourhood::DEFAULT),
        &mut cx,
    );
}

#[test]
fn neighbours_dial_contact_on_start_and_after_backoff() {
    with_neighbours(|neighbours, cx| {
        let dial = [Decision::Dial(node(OWNER), addrs(OWNER))];
        assert_eq!(neighbours.dial(cx, false), []);
        neighbours.start(cx);
        assert_eq!(neighbours.dial(cx, true), [], "this node is no member");
        assert_eq!(neighbours.dial(cx, false), dial);
        assert_eq!(
            neighbours.dial_failed(cx, node(OWNER)),
            Decision::Absent(node(OWNER))
        );
        assert_eq!(neighbours.dial(cx, false), []);
        cx.now = NOW + SECOND.times(2);
        assert_eq!(neighbours.dial(cx, false), dial);
    });
}

#[test]
fn neighbours_hold_newest_link_for_next_session() {
    with_neighbours(|neighbours, cx| {
        let peer = node(PEER);
        let begun = [
            Decision::Start(peer, link(1)),
            Decision::Link(peer, link(1)),
            Decision::Brief(peer),
            Decision::Watch(peer),
        ];
        assert_eq!(neighbours.link_up(cx, peer, link(1)), begun);
        assert!(neighbours.activate(NOW, peer));
        let (later, lasted, why) = (NOW + SECOND.times(10), true, LOST);
        assert_eq!(
            neighbours.ended(later, peer, LOST),
            [Decision::Ended { peer, lasted, why }]
        );
        assert_eq!(neighbours.link_up(cx, peer, link(2)), []);
        let close = Decision::Close(link(2), Closed::Replaced);
        assert_eq!(neighbours.link_up(cx, peer, link(3)), [close]);
        let gone = Decision::Gone(peer, Some(link(3)));
        assert_eq!(neighbours.down(later, peer, &Exit::Normal), [gone]);
    });
}

#[test]
fn page_lists_revocations_then_self_then_peers() {
    let (mut introductions, mut revoked) = (Introductions::default(), Revocations::default());
    revoked.add(ticket_key(7), &revocation(7));
    let mut active = [node(PEER), node(4)];
    active.sort_unstable();
    let entry = |peer| Some(advert(if peer == node(4) { 4 } else { PEER }, 1));
    introductions.begin(node(PEER));
    let own = Some(advert(ME, 1));
    let page = introductions.take_page(NOW, node(PEER), &revoked, own, &active, entry);
    let members = ToSession::Introduce(List::truncated([advert(ME, 1), advert(4, 1)]));
    assert_eq!(page, [ToSession::Revoke(revocation(7).into()), members]);
    assert!(!introductions.is_owed(node(PEER)));
    assert_eq!(introductions.deadline(), None);
}

#[test]
fn introductions_restart_after_missed_update() {
    let (mut introductions, update) = (Introductions::default(), ToSession::Introduce(List::new()));
    introductions.missed(NOW, (node(PEER), &update), ReturnReason::Busy, true);
    assert_eq!(introductions.deadline().unwrap().at, NOW + SECOND);
    let round = (vec![node(PEER)], PendingUpdates::default());
    assert_eq!(introductions.take_round(NOW + SECOND), round);
}

#[test]
fn gate_denies_revoked_ticket_including_own() {
    let (mut gate, me) = (Gate::default(), identity(ME));
    let judge = |gate: &Gate| gate.judge(&me, node(PEER), &credential(PEER), WALL);
    assert_eq!(judge(&gate), Ok(None));
    let (ticket, record) = (ticket_key(100), revocation(100));
    assert_eq!(gate.check_revocation(&me, &record), Ok(Some(ticket)));
    assert_eq!(gate.revoke(&me, ticket, &record), OwnMembership::Ended);
    assert_eq!(gate.check_revocation(&me, &record), Ok(None));
    assert_eq!(judge(&gate), Err(Deny::Revoked));
}

#[test]
fn gate_trusts_only_owner_about_own_membership() {
    let (mut gate, me) = (Gate::default(), identity(ME));
    let own = [PEER, OWNER].map(|by| gate.denied(&me, WALL, node(by), Deny::Revoked));
    assert_eq!(own, [OwnMembership::Unchanged, OwnMembership::Ended]);
    for (by, is_out) in [(PEER, true), (OWNER, false)] {
        gate.admitted(&me, WALL, node(by));
        assert_eq!(gate.is_out(), is_out);
    }
}

#[test]
fn rejects_each_kind_of_invalid_introduction() {
    assert_eq!(fault(&advert(PEER, 1)), None);
    let changed = |change: Change| {
        let mut record = advert(PEER, 1).record.record.clone();
        change(&mut record);
        introduction(PEER, record)
    };
    let late = changed(|record| record.stamp = Stamp(u64::MAX));
    assert_eq!(fault(&late), None);
    let faults: [Change; 6] = [
        |record| record.network = NetworkId([0; 32]),
        |record| record.kind = Kind::REVOCATION,
        |record| record.class = RecordClass::OptIn,
        |record| record.id = Label::truncated("x"),
        |record| record.value = None,
        |record| record.value = Some(Bytes::from_static(&[255; 9])),
    ];
    for change in faults {
        let entry = changed(change);
        assert_eq!(fault(&entry), Some(Skipped::NotAnAdvert), "{entry:?}");
    }
    assert_eq!(fault(&forged(PEER)), Some(Skipped::Forged));
    let mut unknown = advert(PEER, 1);
    unknown.credential = credential(4);
    let no_member = Skipped::NotAMember(Deny::BadCredential);
    assert_eq!(fault(&unknown), Some(no_member));
}

#[test]
fn issues_ticket_or_returns_specific_refusal() {
    let issue = |me, expires, addrs| {
        let new = NewTicket {
            expires,
            addrs,
            ..NewTicket::default()
        };
        let (revoked, entropy) = (Revocations::default(), &mut Entropy::from_number(1));
        let issued = Tickets::default().issue(&identity(me), &revoked, new, WALL, entropy);
        issued.map(|(ticket, _)| ticket.right)
    };
    assert_eq!(issue(OWNER, None, addrs(OWNER)), Ok(Right::Member));
    assert_eq!(
        issue(OWNER, Some(WALL), addrs(OWNER)),
        Err(Refusal::Expired)
    );
    assert_eq!(issue(OWNER, None, List::new()), Err(Refusal::NoAddress));
    assert_eq!(
        issue(ME, None, addrs(ME)),
        Err(Refusal::MayNotInvite(node(OWNER)))
    );
}

#[test]
fn advert_serialises_writes_and_publishes_when_durable() {
    let (mut advert, me) = (Advert::default(), identity(ME));
    advert.set_value(Bytes::from_static(b"one"));
    let Some(Publish::Write(record)) = advert.publish(&me, WALL) else {
        panic!("no record is signed")
    };
    assert_eq!(
        (advert.publish(&me, WALL), advert.introduction(&me)),
        (None, None)
    );
    advert.written((*record).clone());
    assert_eq!(advert.introduction(&me).unwrap().record, *record);
    assert_eq!(advert.publish(&me, WALL), None);
    let bound = [1, 1, 2].map(|at| advert.bind(&addrs(at)));
    assert_eq!(bound, [Bound::Added, Bound::Same, Bound::Moved]);
}

#[test]
fn retries_failed_writes_except_user_requests() {
    let mut durable = Durable::new(network(), 1);
    assert!(durable.loaded());
    let write = durable.revoke(ticket_key(7), revocation(7)).unwrap();
    assert_eq!(durable.revoke(ticket_key(8), revocation(8)), None);
    let awaited = WriteKind::Withdrawn(QueryId(5), ticket_key(9), revocation(9));
    durable.commit(awaited.clone(), &[]);
    let told = [1, 2].map(|token| durable.failed(NOW, Token(token)));
    assert_eq!(told, [None, Some(awaited)]);
    assert_eq!(durable.take_due(NOW), []);
    assert_eq!(durable.take_due(NOW + SECOND.times(5)), [write]);
    assert_eq!(
        durable.committed(Token(1)),
        Some(WriteKind::Revoked(vec![ticket_key(7)]))
    );
}

#[test]
fn rows_round_trip() {
    let grant = ticket(100, Some(WALL)).grant.grant;
    let issued = Row::Issued(grant.ticket, membership::Issued::of(&grant));
    assert_eq!(issued.write(network()), membership::ticket_row(&grant));
    let stored = (
        Some(advert(PEER, 1).record),
        credential(PEER),
        crate::members::Known::Lasted,
    );
    let member = Row::Member(node(PEER), Some(stored.into()));
    let revoked = Row::Revoked(ticket_key(7), revocation(7).into());
    for row in [issued, member, revoked, Row::Stamp(Stamp(9))] {
        let (key, value) = row.write(network());
        assert_eq!(Row::read(network(), &key, &value.unwrap()), Some(row));
    }
}

#[test]
fn uses_relays_from_owner_record_unless_ticket_is_newer() {
    let (url, serves) = (
        Label::truncated("https://meet.example.org/"),
        Serves::Members,
    );
    let mut named = capabilities([], []);
    named.relays = List::truncated([Relay { url, serves }]);
    let mut relays = Relays::new(&seed(ME));
    assert_eq!(relays.learn(Stamp(WALL.0 - 1), &named), []);
    assert_eq!(relays.learn(Stamp(WALL.0), &named), [Notify::Transport]);
    assert_eq!(relays.carriers(), named.relays);
    assert_eq!(relays.resync(), [Notify::Transport, Notify::Carriers]);
}

#[test]
fn withdraws_offers_of_unreachable_member() {
    let mut offers = Offers::new();
    let value = capabilities([], [model(7)]).encode().unwrap();
    offers.update(
        node(PEER),
        &[signed(PEER, record(PEER, Kind::MODEL, "", 1, value))],
    );
    offers.tell_by(NOW);
    let offered = |models| {
        Some(Offered {
            models,
            is_part: true,
            left: None,
        })
    };
    let told = offers.take_due(NOW, |_| false, |_, _| true, false, None);
    assert_eq!(told, offered(List::truncated([model(7)])));
    offers.mark_absent(NOW, node(PEER));
    let told = offers.take_due(NOW + SECOND, |_| false, |_, _| true, false, None);
    assert_eq!(told, offered(List::new()));
}

#[test]
fn retried_choice_does_not_overwrite_newer_one() {
    use crate::choices::Choices;
    let mut durable = Durable::new(network(), 1);
    durable.loaded();
    let mut choose = |query, choices| {
        let row = crate::rows::Row::Choices(Box::new(choices));
        durable.commit_choices(Some(QueryId(query)), row)
    };
    choose(1, Choices::default());
    let later = Choices::default().renewed(Wall(1), None, seed(ME).credential);
    let store::Command::Commit { writes: latest, .. } = choose(2, later) else {
        panic!("a choice is written");
    };
    durable.failed(Mono(0), Token(1));
    durable.committed(Token(2));
    let again = durable.take_due(Mono(60_000_000));
    assert!(matches!(&again[..], [store::Command::Commit { writes, .. }] if *writes == latest));
}
