//! Unit tests for the store's components. Registers are covered in `merging.rs`, and confirmed
//! authors in `confirmation.rs`.

use super::admin::SECOND;
use super::offers::model;
use super::page::listing;
use super::*;
use crate::admin::{Admin, CROWDED, Reply, refused};
use crate::broadcast::Trees;
use crate::confirmed::Confirmed;
use crate::loading::Loading;
use crate::neighbours::{Due, NEW_FOR, Neighbours, Resync};
use crate::offers::{GRACE, Offers};
use crate::own::Own;
use crate::receive::Dropped;
use crate::registers::Ground;
use crate::sync::{ANSWER_WAIT, Syncs};
use crate::unknown::{ASK_AGAIN, UnknownAuthors};
use crate::writing::Writing;
use messages::gossip_store::setting_row;
use messages::wire::{AskId, Part, TreeMessage};

const MONO: Mono = Mono(1_000_000);
const NOW: Now = Now {
    mono: MONO,
    wall: Wall(WALL),
};

/// Node 0's registers, populated with these records.
fn registers(records: &[SignedRecord]) -> Registers {
    let mut registers = Registers::new(NETWORK, id(0));
    for signed in records {
        registers.admit(signed.record.author, Ground::Member, None);
        registers.merge(NOW.wall, signed.clone(), is_of).unwrap();
    }
    registers
}

/// Nodes 1 to `count`.
fn neighbours(count: u8) -> Neighbours {
    let mut neighbours = Neighbours::new(Entropy::from_number(1));
    assert!((1..=count).all(|n| neighbours.add(MONO, id(n))));
    neighbours
}

fn reply(query: u64) -> Reply {
    (QueryId(query), Asker::Control)
}

#[test]
fn loading_buffers_values_last_offer_and_bounded_requests() {
    let mut loading = Loading::default();
    for id in ["a", "b"] {
        loading.defer_facts(vec![fact(id, None)]);
        loading.defer_offer(vec![model(id, "x")]);
    }
    let mut read = |query| loading.defer_request(reply(query), AdminRequest::Read(Kind::PROMPT));
    assert!((0..64).all(|query| read(query).is_none()));
    assert_eq!(read(64), Some(refused(CROWDED)));
    let (facts, offer, requests) = loading.finish();
    assert_eq!(facts, [fact("a", None), fact("b", None)]);
    assert_eq!((offer, requests.len()), (Some(vec![model("b", "x")]), 64));
}

#[test]
fn own_signs_once_and_retries_only_newest_record() {
    let (mut own, registers) = (Own::default(), registers(&[]));
    let publish =
        |own: &mut Own, value| own.publish(NOW.wall, fact("a", Some(value)), &registers, &key(0));
    let first = record(0, "a", WALL, Some("x"));
    let awaited = Some((first.record.key(), Stamp(WALL)));
    assert_eq!(publish(&mut own, "x"), awaited);
    let (name, value) = row(&first);
    let written = own.begin_commit(Token(1), NETWORK);
    assert_eq!(written, Some(vec![(name, Some(value))]));
    assert_eq!(publish(&mut own, "x"), awaited);
    assert_eq!(own.begin_commit(Token(2), NETWORK), None);
    publish(&mut own, "y");
    own.store_down();
    own.begin_commit(Token(2), NETWORK);
    assert!(own.end_commit(Token(1)).is_empty());
    let written = Vec::from_iter(own.end_commit(Token(2)).into_values());
    assert_eq!(written, [record(0, "a", WALL + 1, Some("y"))]);
}

#[test]
fn own_batches_changes_unless_leaving() {
    let mut own = Own::default();
    let [a, b] = ["a", "b"].map(|id| record(0, id, WALL, None).record.key());
    let (later, due) = (MONO + Micros(9), MONO + Micros::from_millis(500));
    own.on_durable(MONO, a);
    own.on_durable(later, b);
    assert_eq!((own.take_due(later), own.deadline()), (None, Some(due)));
    assert_eq!(own.take_due(due), Some(([a, b].into(), later)));
    own.on_durable(due, b);
    own.leave(due);
    assert_eq!(own.take_due(due), Some(([b].into(), due)));
    own.on_durable(due, a);
    assert_eq!(own.take_due(due), Some(([a].into(), due)));
}

#[test]
fn admin_replies_when_all_durable_or_any_lost() {
    let (mut admin, mut own, registers) = (Admin::new(true), Own::default(), registers(&[]));
    let facts = ["a", "b", "c"].map(|id| fact(id, Some("x")));
    for (query, some) in [(1, &facts[..2]), (2, &facts[1..])] {
        let edit = AdminRequest::Publish(some.to_vec());
        let answer = admin.request(NOW.wall, reply(query), edit, &mut own, &registers, &key(0));
        assert_eq!(answer, None);
    }
    let [a, b, c] = facts.map(|fact| registers.own_key(&fact));
    assert_eq!(admin.on_durable(a, Stamp(WALL)), []);
    assert_eq!(admin.on_durable(b, Stamp(WALL - 1)), []);
    assert_eq!(admin.on_durable(b, Stamp(WALL)), [reply(1)]);
    assert_eq!(admin.on_lost(b, Stamp(WALL)), []);
    assert_eq!(admin.on_lost(c, Stamp(WALL)), [reply(2)]);
}

#[test]
fn admin_retries_lost_settings_in_order() {
    let (mut admin, mut own, registers) = (Admin::new(false), Own::default(), registers(&[]));
    let settings = [
        Setting::AutoGossip(false),
        Setting::ShareFiles(true),
        Setting::AutoGossip(true),
    ];
    for setting in &settings {
        let set = AdminRequest::Set(vec![setting.clone()]);
        admin.request(NOW.wall, reply(1), set, &mut own, &registers, &key(0));
    }
    admin.begin_commit(Token(1), NETWORK);
    admin.begin_commit(Token(2), NETWORK);
    admin.store_down();
    for (token, setting) in (3..).map(Token).zip(&settings) {
        let rows = admin.begin_commit(token, NETWORK);
        assert_eq!(rows, Some(vec![setting_row(NETWORK, setting)]));
    }
    assert_eq!(admin.end_commit(Token(1)), None);
    let (_, last) = admin.end_commit(Token(5)).unwrap();
    assert!(!admin.shares() && admin.apply(last.clone()) && admin.shares());
    assert!(!admin.apply(last), "the node shares already");
}

#[test]
fn writing_serialises_commits_and_backs_off_on_failure() {
    let signed = record(1, "a", WALL, Some("x"));
    let (name, value) = row(&signed);
    let rows = vec![(name, Some(value))];
    let (mut registers, mut confirmed) = (registers(&[signed]), Confirmed::new(1));
    let (mut writing, own) = (Writing::new(u64::MAX), Own::default());
    assert_eq!(writing.next_token(), Some(Token(0)));
    let begun = writing.begin_changes(&mut registers, &mut confirmed, &own);
    assert_eq!(begun, Some(rows.clone()));
    let commit = writing.commit(NETWORK, Vec::new());
    assert_eq!(Message::Store(commit), commit_of(Token(0)));
    assert!(!writing.failed(MONO, Token(7)) && writing.failed(MONO, Token(0)));
    writing.retry(&mut registers, &mut confirmed);
    assert_eq!(writing.next_token(), None);
    writing.on_deadline(writing.deadline().unwrap());
    assert_eq!(writing.next_token(), Some(Token(1)));
    let again = writing.begin_changes(&mut registers, &mut confirmed, &own);
    assert_eq!(again, Some(rows));
    confirmed.confirm(id(8), proof_by(1, id(8), None), &mut registers);
    assert_eq!(
        writing.begin_changes(&mut registers, &mut confirmed, &own),
        None
    );
}

#[test]
fn offers_withdraws_omissions_and_resends_returned_page() {
    let offer = |n: u8| {
        let mut record = record(n, "a", WALL, Some("x")).record.clone();
        record.kind = Kind::MODEL;
        signed(n, record)
    };
    let (mut offers, own) = (Offers::default(), Own::default());
    let mut registers = registers(&[offer(0), offer(1)]);
    offers.replace(NOW, &mut [], &own, &registers);
    assert_eq!(offers.take_due(MONO, &own, &registers), []);
    let withdrawal = Fact {
        value: None,
        ..model("a", "")
    };
    assert_eq!(
        offers.take_due(MONO + GRACE, &own, &registers),
        [withdrawal]
    );
    let pages = vec![vec![(id(1), vec![offer(1)])]];
    assert_eq!(offers.take_changed(NOW, &mut registers), pages);
    offers.returned(MONO, &pages[0]);
    assert!(offers.take_changed(NOW, &mut registers).is_empty());
    let mono = MONO + SECOND;
    assert_eq!(
        offers.take_changed(Now { mono, ..NOW }, &mut registers),
        pages
    );
}

#[test]
fn push_skips_neighbours_covered_by_first_sync() {
    let (mut neighbours, later) = (neighbours(1), MONO + NEW_FOR);
    neighbours.add(later, id(2));
    let new = record(0, "a", WALL, Some("x"));
    let update = Gossip::Update(List::truncated([new.clone()]));
    assert_eq!(
        neighbours.push(later, &[&new], &[], MONO),
        [(id(1), update)]
    );
    assert_eq!(neighbours.take_due(later), [(id(2), Due::RootDigests)]);
    // Node 2 was notified too recently, and node 1 is the sender.
    neighbours.pass_on(id(1), &[]);
    assert_eq!(neighbours.take_due(later), []);
    assert_eq!(
        neighbours.take_due(later + SECOND),
        [(id(2), Due::RootDigests)]
    );
}

#[test]
fn sync_fetches_each_class_in_turn_and_times_out() {
    let (mut syncs, mut all, mut mine) = (Syncs::default(), neighbours(1), registers(&[]));
    let theirs = record(1, "a", WALL, Some("x"));
    let compares =
        |next, of| matches!(next, Some((_, Gossip::Compare { class, .. })) if class == of);
    assert!(compares(
        syncs.next(MONO, true, &mut all, &mut mine),
        RecordClass::Public
    ));
    assert_eq!(syncs.next(MONO, true, &mut all, &mut mine), None);
    let mut differ =
        |n, parts: &[Part]| syncs.on_differ(id(n), AskId(1), parts, &mut mine, |_| false);
    assert_eq!(differ(2, &[Part::Same]), Err(Dropped::NoQuestion));
    assert_eq!(differ(1, &[]), Err(Dropped::NoQuestion));
    assert_eq!(differ(1, &[listing(&theirs)]), Ok(MONO));
    let (ask, class) = (AskId(2), RecordClass::Public);
    let keys = List::truncated([theirs.record.key()]);
    let want = (id(1), Gossip::Want { ask, class, keys });
    assert_eq!(syncs.next(MONO, true, &mut all, &mut mine), Some(want));
    let other = record(1, "b", WALL, Some("x"));
    assert_eq!(
        syncs.on_have(id(1), ask, &[other]),
        Err(Dropped::NoQuestion)
    );
    assert_eq!(syncs.on_have(id(1), ask, &[theirs]), Ok(MONO));
    assert!(compares(
        syncs.next(MONO, true, &mut all, &mut mine),
        RecordClass::OptIn
    ));
    assert_eq!(syncs.answer_until(), Some(MONO + ANSWER_WAIT));
    syncs.on_deadline(MONO + ANSWER_WAIT, &mut all);
    assert_eq!(syncs.answer_until(), None);
}

#[test]
fn joins_only_shared_trees_at_six_neighbours() {
    let mut ctx = Ctx::seeded(1);
    ctx.tree = Some(driver_gossip::tree);
    let (mut trees, mut all) = (Trees::new(id(0), &mut ctx), neighbours(6));
    let notice = |n, class, stays| {
        (
            id(n),
            Gossip::Tree(class, TreeMessage::Disconnect { stays }),
        )
    };
    for n in 1..=6 {
        assert_eq!(trees.review(MONO, false, &mut all), []);
        let takes_no_part =
            [RecordClass::Public, RecordClass::OptIn].map(|it| notice(n, it, false));
        assert_eq!(trees.add(MONO, id(n), &mut all), takes_no_part);
    }
    let mut joins = Vec::from_iter((1..=6).map(|n| notice(n, RecordClass::Public, true)));
    joins.sort_by_key(|(peer, _)| *peer);
    assert_eq!(trees.review(MONO, false, &mut all), joins);
    assert!(trees.taken(RecordClass::OptIn).is_none());
}

#[test]
fn unknown_author_queries_each_sender_then_resyncs() {
    let (mut unknown, held) = (UnknownAuthors::default(), record(9, "a", WALL, Some("x")));
    unknown.hold(MONO, id(1), held.clone());
    assert!(
        !unknown.has_room(id(2), &held),
        "the record is held already"
    );
    let who = |n| {
        (
            vec![(id(n), Gossip::Who(List::truncated([id(9)])))],
            Resync::NONE,
        )
    };
    assert_eq!(unknown.questions(MONO), who(1));
    assert_eq!(unknown.questions(MONO + ASK_AGAIN), who(2));
    assert_eq!(unknown.not_confirmed(MONO, id(2), &[id(9)]), Resync::NONE);
    assert_eq!(
        unknown.not_confirmed(MONO, id(1), &[id(9)]),
        Resync::AllBut(id(1))
    );
    assert_eq!(unknown.expire(MONO), Resync::NONE);
    let spared = Resync::Only([id(1), id(2)].into());
    assert_eq!(unknown.expire(unknown.deadline().unwrap()), spared);
}
