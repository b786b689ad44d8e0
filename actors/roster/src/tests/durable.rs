//! Persistence across restarts, and invalid inputs.

use super::*;
use messages::ports::store::{Item, Table as Rows};
use std::collections::BTreeMap;

pub(super) fn rows(bench: &Fixture) -> Vec<Item> {
    let mut rows = BTreeMap::new();
    let writes = kernel::told!(
        &bench.sent,
        Message::Store(store::Command::Commit { writes, .. }) => writes
    );
    for (key, value) in writes.flatten() {
        match value {
            Some(value) => rows.insert(key.clone(), value.clone()),
            None => rows.remove(key),
        };
    }
    rows.into_iter().collect()
}

/// A new incarnation loaded with the rows that this one wrote.
pub(super) fn restarted(bench: &Fixture) -> Fixture {
    let mut next = Fixture::loading(seed(ME));
    next.tell(Input::Loaded(rows(bench)));
    next
}

#[test]
fn restores_members_after_restart() {
    let mut bench = Fixture::with(&[10]);
    bench.tell(introduced(OWNER, [advert(10, 1), advert(11, 1)]));
    // Shutdown leaves little time to write.
    bench.tell(Input::Leave);
    bench.wait(Micros::from_millis(100));
    let mut next = restarted(&bench);
    assert_eq!(next.on.actor.members.len(), 2);
    assert!(next.on.actor.members.is_judged(node(10)));
    next.sent.clear();
    next.wait(Micros::from_millis(300));
    assert_eq!(next.dialled().len(), 2);
}

#[test]
fn trust_survives_restart() {
    let mut bench = Fixture::with(&[10, 11, 12]);
    for peer in [10, 11, 12] {
        bench.tell(introduced(peer, [advert(peer, 1)]));
    }
    bench.tell(ended(10, LOST));
    bench.wait(Micros::from_secs(10));
    bench.tell(ended(11, LOST));
    // This node crashes while the third peer is still connected.
    for _ in 0..20 {
        bench.wait(Micros::from_secs(4));
        for token in bench.writes() {
            bench.tell(Input::Committed(token));
        }
    }
    let next = restarted(&bench);
    let trusted = |peer| next.on.actor.members.standing(node(peer)).trusted;
    assert_eq!([10, 11, 12].map(trusted), [false, true, true]);
    assert!(next.on.actor.members.knows(node(10)));
}

#[test]
fn revocations_survive_restart() {
    let mut bench = Fixture::new(seed(ME));
    bench.tell(introduced(OWNER, [advert(10, 1)]));
    bench.wait(Micros::from_secs(3));
    bench.tell(revoked(OWNER, 100));
    let mut next = Fixture::loading(seed(ME));
    next.tell(introduced(OWNER, [advert(11, 1)]));
    next.tell(Input::Loaded(rows(&bench)));
    assert_eq!(next.verdict(PEER, credential(PEER)), REVOKED);
    let known = next.on.actor.members.len();
    assert_eq!(known, 0, "nobody who came by it is remembered");
    // This node joined with the revoked ticket too.
    assert!(next.on.actor.gate.why_refused(&seed(ME)).is_some());
}

#[test]
fn rejects_revoked_peer_while_loading() {
    let mut bench = Fixture::loading(seed(ME));
    let judged = |bench: &mut Fixture| bench.verdict(PEER, credential(PEER));
    assert_eq!(judged(&mut bench), Verdict::Unknown);
    bench.tell(revoked(OWNER, 100));
    assert_eq!(judged(&mut bench), REVOKED);
}

#[test]
fn deletes_expired_members_on_load() {
    let end = WALL + Micros::from_secs(30);
    let mut bench = Fixture::new(seed(ME));
    let mut entry = advert(10, 1);
    entry.credential = join(&ticket(101, Some(end)), node(10));
    bench.tell(introduced(OWNER, [entry]));
    bench.wait(Micros::from_secs(3));
    let mut next = Fixture::loading(seed(ME));
    next.on.now.wall = end;
    next.tell(Input::Loaded(rows(&bench)));
    assert_eq!(next.on.actor.members.len(), 0);
    next.wait(Micros::from_secs(3));
    let writes = kernel::told!(
        &next.sent,
        Message::Store(store::Command::Commit { writes, .. }) => writes
    );
    let row = row_key(Rows::Members, &node(10).0);
    assert!(writes.flatten().any(|write| *write == (row.clone(), None)));
}

#[test]
fn skips_and_counts_unreadable_rows() {
    let garbage = Bytes::from_static(&[255, 3, 1]);
    let tables = [
        Rows::Issued,
        Rows::Revoked,
        Rows::Members,
        Rows::Stamps,
        Rows::Records,
    ];
    let rows = |table| [&[1; 32][..], &[1; 2]].map(|row| row_key(table, row));
    let keys = tables.into_iter().flat_map(rows);
    let mut items: Vec<Item> = keys.map(|key| (key, garbage.clone())).collect();
    let stamp = Kind::CAPABILITIES.0.to_le_bytes();
    let mut foreign = row_key(Rows::Stamps, &stamp);
    foreign.network = NetworkId([0; 32]);
    items.push((foreign, Bytes::from_static(&[1])));
    let mut next = Fixture::loading(seed(ME));
    next.tell(Input::Loaded(items));
    assert_eq!(next.on.actor.skipped.count(), 11);
    assert_eq!(next.on.actor.members.len(), 0);
}

#[test]
fn resends_pending_writes_after_store_restart() {
    let mut bench = Fixture::new(seed(ME));
    bench.tell(revoked(OWNER, 66));
    assert_eq!(bench.down(Address::Store, Exit::Killed), [Watch, Write]);
    let spent = Exit::StartFailed("spent".to_owned());
    assert_eq!(bench.down(Address::Store, spent), []);
    let steps = bench.wait(Micros::from_secs(10));
    assert!(steps.contains(&Watch), "{steps:?}");
}

#[test]
fn ignores_commits_for_earlier_incarnation() {
    let mut bench = Fixture::with(&[10, 11]);
    bench.tell(revoked(OWNER, 66));
    for token in 0..100 {
        assert_eq!(bench.tell(Input::Committed(Token(token))), []);
    }
}

/// Random inputs must cause no panic, broken invariant or deadline in the past.
#[test]
fn random_inputs_preserve_invariants() {
    for number in 0..40 {
        let mut entropy = Entropy::from_number(number);
        let mut bench = Fixture::loading(seed(ME));
        for _ in 0..300 {
            match entropy.below(10) {
                0 => {
                    bench.next_deadline();
                }
                1 => bench.on.pass(Micros(entropy.below(4_000_000))),
                2 => {
                    let peer = 10 + u8::try_from(entropy.below(5)).unwrap();
                    let exits = [
                        Exit::Normal,
                        Exit::Killed,
                        Exit::StartFailed("spent".to_owned()),
                    ];
                    let why = exits[usize::try_from(entropy.below(3)).unwrap()].clone();
                    match entropy.below(9) {
                        0 => bench.down(Address::Store, why),
                        1 => bench.down(Address::Transport, why),
                        2 => bench.down(Address::Worker(DEVICE), why),
                        3 => bench.down(Address::GossipStore(network()), why),
                        _ => bench.session_down(peer, why),
                    };
                }
                3 if entropy.chance(300_000) => {
                    let last = bench.sent.iter().rev().take(20);
                    if let Some(message) = kernel::told!(last, message => message.clone()).last() {
                        bench.returned(message, ReturnReason::Busy);
                    }
                }
                4 => {
                    if let Some(token) = bench.writes().pop() {
                        bench.tell(if entropy.chance(700_000) {
                            Input::Committed(token)
                        } else {
                            Input::CommitFailed(token)
                        });
                    }
                }
                _ => {
                    let input = any_input(&mut entropy);
                    bench.tell(input);
                }
            }
        }
    }
}

fn any_input(entropy: &mut Entropy) -> Input {
    let peer = 10 + u8::try_from(entropy.below(5)).unwrap();
    let deny = [Deny::Revoked, Deny::Full, Deny::BadCredential];
    let deny = deny[usize::try_from(entropy.below(3)).unwrap()].clone();
    match entropy.below(14) {
        0 => Input::Loaded(Vec::new()),
        1 | 2 => link_up(peer, entropy.below(50)),
        3 | 4 => judge(
            peer,
            credential(if entropy.chance(800_000) { peer } else { 9 }),
        ),
        5 => active(peer),
        6 => ended(peer, LOST),
        7 if entropy.chance(500_000) => ended(peer, Ended::DeniedByPeer(deny)),
        7 => ended(peer, Ended::DeniedHere(deny)),
        8 => introduced(
            peer,
            [advert(peer, entropy.below(9)), advert(20, entropy.below(9))],
        ),
        9 => {
            let ticket = 60 + u8::try_from(entropy.below(9)).unwrap();
            revoked(peer, ticket)
        }
        10 => failed(peer),
        11 => Input::Bound(addrs(u8::try_from(entropy.below(3)).unwrap())),
        12 => {
            let value = vec![u8::try_from(entropy.below(4)).unwrap()];
            Input::Own(value.into())
        }
        _ => load(peer.into()),
    }
}
