//! What users ask, and what they are answered.

use super::*;
use crate::admin::{CROWDED, NOT_WRITTEN, OVERRULED};
use messages::gossip_store::{PromptPolicy, Settings, Shared, Trusted};
use messages::limits::RECORD_BYTES_MAX;

pub(super) const SECOND: Micros = Micros::from_secs(1);

pub(super) fn prompt(id: &str, value: Option<&str>) -> Fact {
    Fact {
        class: RecordClass::OptIn,
        kind: Kind::PROMPT,
        ..fact(id, value)
    }
}

pub(super) fn publish(world: &mut World, query: u64, id: &str, value: Option<&str>) {
    world.edit(0, query, vec![prompt(id, value)]);
}

/// Checks that the nth answer of node 0 refuses this request for such a reason.
#[track_caller]
fn check_refused(world: &World, nth: usize, query: u64, why: &str) {
    let answer = &world.nodes[0].answers[nth];
    let is_so = matches!(answer, (of, Answer::Refused(it)) if *of == query && it.contains(why));
    assert!(is_so, "{answer:?}");
}

fn read(world: &mut World, n: u8) -> Shared {
    world.ask(n, 99, AdminRequest::Read(Kind::PROMPT));
    match world.nodes[usize::from(n)].answers.pop() {
        Some((99, Answer::Shared(shared))) => *shared,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_record_of_a_clock_that_was_ahead_cannot_be_changed_once_others_overrule_it() {
    let mut world = World::new(2);
    let year = 365 * 24 * 60 * 60 * 1_000_000;
    world.now.wall = Wall(WALL + year);
    publish(&mut world, 1, "a", Some("of the future"));
    publish(&mut world, 2, "b", Some("of the future"));
    world.now.wall = Wall(WALL);
    // Nobody else has published this prompt: the newer record counts.
    publish(&mut world, 3, "a", Some("later"));
    assert_eq!(world.nodes[0].answers[2], (3, Answer::Done));
    world.edit(1, 4, vec![prompt("b", Some("of today"))]);
    world.connect(0, 1);
    world.run_for(SECOND);
    publish(&mut world, 5, "b", Some("later"));
    check_refused(&world, 3, 5, OVERRULED);
    // A change by another node to a record from the future counts at once.
    world.edit(1, 6, vec![prompt("a", Some("changed"))]);
    world.run_for(SECOND);
    let shared = read(&mut world, 0);
    let of_1 = |of: &&SignedRecord| (of.record.author, &*of.record.id) == (id(1), "a");
    let changed = shared.records.iter().find(of_1).unwrap();
    assert!(changed.record.stamp <= shared.horizon);
}

#[test]
fn a_record_from_the_future_locks_nobody_out() {
    let mut world = World::new(2);
    let year = 365 * 24 * 60 * 60 * 1_000_000;
    for stamp in [WALL + year, u64::MAX / 2] {
        world.has(0, prompt_of(1, "a", stamp, Some("for later")));
        publish(&mut world, stamp, "a", Some(&stamp.to_string()));
        assert_eq!(world.nodes[0].answers.last(), Some(&(stamp, Answer::Done)));
        let shared = read(&mut world, 0);
        let own = shared.records.iter().find(|of| of.record.author == id(0));
        assert!(own.unwrap().record.stamp <= shared.horizon);
    }
}

#[test]
fn what_the_disk_does_not_take_is_refused_and_does_not_come_later() {
    let mut world = World::new(1);
    world.nodes[0].disk = Some(false);
    publish(&mut world, 1, "a", Some("x"));
    // No user waits for this write: it is tried again.
    world.publish(0, "b", Some("y"));
    check_refused(&world, 0, 1, NOT_WRITTEN);
    world.nodes[0].disk = Some(true);
    world.run_for(Micros::from_secs(20));
    assert_eq!(world.value(0, 0, "a"), None);
    assert_eq!(world.value(0, 0, "b").as_deref(), Some("y"));
}

#[test]
fn a_database_that_restarts_is_given_it_again_and_then_it_is_answered() {
    let mut world = World::new(1);
    world.nodes[0].disk = None;
    publish(&mut world, 1, "a", Some("x"));
    world.set(0, 2, Setting::AutoGossip(false));
    world.nodes[0].commits.clear();
    world.signal(0, store_is_down(Exit::Killed));
    world.nodes[0].disk = Some(true);
    world.run_for(Micros::from_secs(3));
    let mut answers = world.nodes[0].answers.clone();
    answers.sort_by_key(|(query, _)| *query);
    assert_eq!(answers, [(1, Answer::Done), (2, Answer::Done)]);
    assert!(!read(&mut world, 0).settings.auto_gossip);
}

#[test]
fn settings_are_durable_before_they_hold_and_known_to_the_next_incarnation() {
    let mut world = World::new(2);
    world.nodes[0].disk = Some(false);
    world.share(0, false);
    check_refused(&world, 0, 0, NOT_WRITTEN);
    assert!(world.nodes[0].on.actor.admin.shares());
    world.nodes[0].disk = Some(true);
    world.run_for(Micros::from_secs(6));
    world.share(0, false);
    let trusted = Trusted::Only(List::truncated([id(1)]));
    world.set(0, 1, Setting::Trusted(trusted.clone()));
    world.set(0, 2, Setting::Prompts(PromptPolicy::Own));
    world.set(0, 3, Setting::Accepting(Accepting::Limited));
    let told = std::mem::take(&mut world.nodes[0].accepting);
    assert_eq!(told.last(), Some(&Accepting::Limited), "the publisher");
    assert!(!world.nodes[0].on.actor.admin.shares());
    // A new incarnation is built as one that shares.
    world.nodes[0].on = store(0, true);
    world.start(0);
    assert!(!world.nodes[0].on.actor.admin.shares());
    let told = world.nodes[0].accepting.last();
    assert_eq!(told, Some(&Accepting::Limited), "the next one tells it too");
    let settings = Settings {
        auto_gossip: false,
        trusted,
        prompts: PromptPolicy::Own,
        accepting: Accepting::Limited,
    };
    assert_eq!(read(&mut world, 0).settings, settings);
}

#[test]
fn what_members_share_is_read_with_its_deletions_and_without_the_rest() {
    let mut world = World::pair();
    publish(&mut world, 1, "a", Some("x"));
    publish(&mut world, 2, "b", Some("y"));
    world.publish(0, "a session", Some("z"));
    world.run_for(SECOND);
    publish(&mut world, 3, "a", None);
    world.run_for(SECOND);
    let shared = read(&mut world, 1);
    assert_eq!((shared.me, shared.network), (id(1), NETWORK));
    assert_eq!(shared.left_out, 0);
    let shown = shared.records.iter().map(|signed| &signed.record);
    let shown: Vec<_> = shown.map(|of| (&*of.id, of.value.is_some())).collect();
    // The newest first.
    assert_eq!(shown, [("a", false), ("b", true)]);
}

#[test]
fn a_request_with_an_invalid_value_is_refused_whole() {
    let mut world = World::new(1);
    let too_long = "x".repeat(RECORD_BYTES_MAX + 1);
    let facts = vec![prompt("a", Some("x")), prompt("b", Some(&too_long))];
    world.edit(0, 1, facts);
    check_refused(&world, 0, 1, "4096 bytes");
    let most = crate::registers::AUTHOR_RECORDS_MAX;
    let facts = (0..=most).map(|n| prompt(&n.to_string(), Some("x")));
    world.edit(0, 2, facts.collect());
    check_refused(&world, 1, 2, "at most 4096 records");
    let public = Fact {
        class: RecordClass::Public,
        ..prompt("a", Some("x"))
    };
    world.edit(0, 3, vec![public]);
    check_refused(&world, 2, 3, "the wrong class");
    assert_eq!(world.registers(0).len(), 0);
}

#[test]
fn a_question_before_the_rows_are_here_is_answered_then_and_a_crowd_is_refused() {
    let mut world = World::new(1);
    publish(&mut world, 0, "before", Some("x"));
    world.nodes[0].answers.clear();
    world.nodes[0].on = store(0, true);
    publish(&mut world, 1, "a", Some("x"));
    world.ask(0, 2, AdminRequest::Read(Kind::PROMPT));
    assert_eq!(world.nodes[0].answers, []);
    world.start(0);
    let mut answers = std::mem::take(&mut world.nodes[0].answers);
    answers.sort_by_key(|(query, _)| *query);
    assert_eq!(answers[0], (1, Answer::Done));
    assert!(matches!(&answers[1].1, Answer::Shared(shared) if shared.records.len() == 1));
    world.nodes[0].disk = None;
    for query in 2..100 {
        publish(&mut world, query, &query.to_string(), Some("x"));
    }
    let answers = &world.nodes[0].answers;
    assert_eq!(answers.len(), 98 - 64);
    let is_refused = |(_, answer): &(_, Answer)| *answer == crate::refused(CROWDED);
    assert!(answers.iter().all(is_refused));
}

#[test]
fn of_two_changes_on_their_way_each_is_answered_by_its_own_write() {
    let mut world = World::new(1);
    world.nodes[0].disk = None;
    publish(&mut world, 1, "a", Some("first"));
    publish(&mut world, 2, "a", Some("second"));
    world.commit(0, true);
    assert_eq!(world.nodes[0].answers, [(1, Answer::Done)]);
    world.commit(0, false);
    check_refused(&world, 1, 2, NOT_WRITTEN);
    assert_eq!(world.value(0, 0, "a").as_deref(), Some("first"));
    world.nodes[0].disk = Some(true);
    world.restart(0);
    assert_eq!(world.value(0, 0, "a").as_deref(), Some("first"));
}

#[test]
fn a_value_that_is_published_again_before_it_is_durable_waits_for_it() {
    let mut world = World::new(1);
    world.nodes[0].disk = None;
    publish(&mut world, 1, "a", Some("x"));
    publish(&mut world, 2, "a", Some("x"));
    assert_eq!(world.nodes[0].answers, []);
    assert_eq!(world.nodes[0].commits.len(), 1);
    world.commit(0, false);
    check_refused(&world, 0, 1, NOT_WRITTEN);
    check_refused(&world, 1, 2, NOT_WRITTEN);
}

#[test]
fn a_write_that_a_database_does_not_take_is_refused_and_holds_up_nothing() {
    for why in [ReturnReason::Busy, ReturnReason::StartFailed] {
        let mut world = World::new(1);
        world.nodes[0].disk = None;
        publish(&mut world, 1, "a", Some("x"));
        let (token, _) = world.nodes[0].commits.pop_front().unwrap();
        world.returned(0, commit_of(token), why);
        check_refused(&world, 0, 1, NOT_WRITTEN);
        world.nodes[0].disk = Some(true);
        world.run_for(Micros::from_secs(6));
        publish(&mut world, 2, "a", Some("y"));
        assert_eq!(world.nodes[0].answers[1], (2, Answer::Done));
    }
}

#[test]
fn what_somebody_else_changed_meanwhile_is_not_overwritten() {
    let mut world = World::new(1);
    world.nodes[0].disk = None;
    let from_nothing = |value: &str| Fact {
        expects: Some(Stamp(0)),
        ..prompt("a", Some(value))
    };
    world.edit(0, 1, vec![from_nothing("x")]);
    // A value that is not durable yet is not overwritten either.
    world.edit(0, 2, vec![from_nothing("y")]);
    assert_eq!(world.nodes[0].answers[0], (2, Answer::Changed));
    world.commit(0, true);
    world.edit(0, 3, vec![from_nothing("y")]);
    assert_eq!(world.nodes[0].answers[2], (3, Answer::Changed));
    let stamp = world.registers(0).all().next().unwrap().record.stamp;
    let from_it = Fact {
        expects: Some(stamp),
        ..prompt("a", Some("y"))
    };
    world.nodes[0].disk = Some(true);
    world.edit(0, 4, vec![from_it]);
    assert_eq!(world.value(0, 0, "a").as_deref(), Some("y"));
}

#[test]
fn a_prompt_is_changed_for_nodes_that_trust_others_too() {
    let mut world = World::new(2);
    world.has(0, prompt_of(1, "a", WALL + 90_000_000, Some("theirs")));
    world.set(0, 1, Setting::Trusted(Trusted::Only(List::new())));
    publish(&mut world, 2, "a", Some("mine"));
    let shared = read(&mut world, 0);
    // The record of an author that is not trusted is not shown, but the new one is newer all the
    // same.
    assert_eq!(shared.records.len(), 1);
    assert_eq!(shared.records[0].record.stamp, Stamp(WALL + 90_000_001));
}

#[test]
fn what_is_too_much_for_one_answer_is_counted_and_leaves_out_others_first_and_no_other_kind() {
    let mut world = World::new(3);
    let long = "x".repeat(RECORD_BYTES_MAX);
    publish(&mut world, 1, "mine", Some("x"));
    // One author has very many records, another a single old one.
    let much = (0..3_000_u64).map(|n| (1, n.to_string(), WALL + 1_000 + n));
    for (author, id, stamp) in much.chain([(2, "old".to_owned(), WALL)]) {
        world.has(0, prompt_of(author, &id, stamp, Some(&long)));
    }
    let shared = read(&mut world, 0);
    assert_eq!(shared.records.len() as u64 + shared.left_out, 3_002);
    let bytes = shared.records.len() * RECORD_BYTES_MAX;
    assert!((6 << 20..8 << 20).contains(&bytes), "{bytes}");
    let ids = shared.records.iter().map(|signed| &*signed.record.id);
    assert!(ids.take(3).eq(["mine", "2999", "old"]));
    world.ask(0, 99, AdminRequest::Read(Kind::TOOL_PERMISSION));
    let (_, answer) = world.nodes[0].answers.pop().unwrap();
    assert!(matches!(answer, Answer::Shared(shared) if shared.left_out == 0));
}

#[test]
fn records_that_wait_for_the_disk_count_towards_the_limit() {
    let mut world = World::new(1);
    let most = crate::registers::AUTHOR_RECORDS_MAX as u64;
    let facts = |ids: std::ops::Range<u64>| {
        AdminRequest::Publish(ids.map(|n| prompt(&n.to_string(), Some("x"))).collect())
    };
    world.ask(0, 1, facts(0..most - 2));
    world.nodes[0].disk = None;
    world.ask(0, 2, facts(most..most + 2));
    world.ask(0, 3, facts(most + 5..most + 6));
    check_refused(&world, 1, 3, "at most 4096 records");
    // There is room for a deletion, and for a change of a record that exists.
    world.edit(0, 4, vec![prompt("0", None), prompt("1", Some("y"))]);
    world.nodes[0].disk = Some(true);
    world.flush(0);
    let mut done = world.nodes[0].answers.clone();
    done.retain(|(_, answer)| *answer == Answer::Done);
    done.sort_unstable_by_key(|(query, _)| *query);
    assert_eq!(done, [1, 2, 4].map(|query| (query, Answer::Done)));
}
