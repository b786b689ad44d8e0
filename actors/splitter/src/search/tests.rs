//! What happens to an answer when helpers fail.

use super::world::{Caches, Health, SLOTS, World};
use super::{Effect, Input, Loss};
use crate::fixtures::offer;
use Health::{Frozen, Idle, Killed, NotLending, Older, Replies, Well};
use bytes::Bytes;
use messages::wire::stage::{CHANGES_MAX, Reply, Token};
use messages::{List, Micros};
use split::{Mirror, Unread};

const TOKENS: usize = 20;

fn batch(slot: u16, from: usize, ids: &[u32]) -> Vec<Token> {
    let token = |(at, id): (usize, &u32)| Token {
        id: *id,
        slot,
        position: u32::try_from(from + at).unwrap(),
        ends_batch: at + 1 == ids.len(),
    };
    ids.iter().enumerate().map(token).collect()
}

fn ready(helpers: &[Health]) -> World {
    let mut world = World::new(helpers, true);
    world.meet();
    world
}

/// An answer to a prompt of seven batches. `fault` comes before each call, with its number.
fn answer(world: &mut World, mut fault: impl FnMut(&mut World, usize)) -> Result<Vec<u32>, String> {
    let mut mirror = Mirror::new(SLOTS, true);
    let mut tokens: Vec<u32> = (0..700).collect();
    let (mut read, mut calls, mut alone) = (0, 0, String::new());
    while tokens.len() < 700 + TOKENS {
        let next = &tokens[read..tokens.len().min(read + 100)];
        let rows = mirror.read(&batch(0, read, next), |call| {
            fault(world, calls);
            calls += 1;
            world.call(call).unwrap_or_else(|why| {
                alone = why;
                (Bytes::new(), Reply::Full)
            })
        });
        let rows = rows.map_err(|_| alone.clone())?;
        read += next.len();
        if read == tokens.len() {
            let last = rows[rows.len() - 8..][..4].try_into().unwrap();
            tokens.push(f32::from_le_bytes(last) as u32 % 1_000);
        }
    }
    Ok(tokens)
}

fn unbroken() -> Vec<u32> {
    answer(&mut ready(&[Well]), |_, _| {}).unwrap()
}

/// The first helper gets this health before the call of this number.
fn strike(health: Health, at: usize) -> impl FnMut(&mut World, usize) {
    move |world, call| {
        if call == at {
            world.helpers[0].0 = health;
        }
    }
}

fn waits(world: &mut World) -> String {
    world.until(|effect| {
        let Effect::Waits(why) = effect else {
            return None;
        };
        Some(why.clone())
    })
}

#[test]
fn the_answer_is_the_same_whenever_and_however_its_helper_fails() {
    let expected = unbroken();
    let not_a_number = Replies(&[0xFF; 8]);
    for health in [
        Killed,
        Frozen,
        Idle,
        not_a_number,
        Replies(&[]),
        Replies(&[0; 808]),
    ] {
        for at in 1..TOKENS + 6 {
            let mut world = ready(&[Well, NotLending, Well]);
            let answer = answer(&mut world, strike(health, at));
            assert_eq!(answer.as_ref(), Ok(&expected), "{health:?} at {at}");
            assert_eq!(world.connected, Some(2));
        }
    }
}

#[test]
fn a_frozen_helper_costs_seconds_and_a_killed_one_less() {
    for (health, seconds) in [(Killed, 0), (Frozen, 4)] {
        let mut world = ready(&[Well, Well]);
        answer(&mut world, strike(health, 9)).unwrap();
        assert_eq!(world.now.0 / 1_000_000, seconds);
    }
}

#[test]
fn the_second_helper_may_die_while_it_reads_the_text_again() {
    for at in 10..14 {
        let mut world = ready(&[Well, Well, Well]);
        let answer = answer(&mut world, |world, call| {
            if call == 9 || call == at {
                world.helpers[usize::from(call == at)].0 = Killed;
            }
        });
        assert_eq!(answer, Ok(unbroken()));
    }
}

/// The connection to the helper breaks before these calls, and the helper stays well.
fn hiccups(at: &[usize]) -> impl FnMut(&mut World, usize) {
    move |world, call| {
        if at.contains(&call) {
            world.tell(Input::Lost(Loss::Closed("a stall".to_owned())));
        }
    }
}

#[test]
fn a_helper_that_comes_back_goes_on_whether_it_is_named_or_not() {
    for helpers in [&[Well][..], &[Killed, Well]] {
        assert_eq!(
            answer(&mut ready(helpers), hiccups(&[9, 20])),
            Ok(unbroken())
        );
    }
}

#[test]
fn a_stage_is_fetched_in_the_middle_of_an_answer_only_if_nobody_has_it() {
    let lacking = |seconds| {
        let mut world = ready(&[Well, Well]);
        world.lacking = (vec![1], Micros::from_secs(seconds));
        world
    };
    let mut world = lacking(200);
    assert_eq!(answer(&mut world, hiccups(&[9])), Ok(unbroken()));
    assert_eq!((world.connected, world.now.0 / 1_000_000), (Some(0), 2));
    assert_eq!(answer(&mut lacking(200), strike(Frozen, 9)), Ok(unbroken()));
    let why = answer(&mut lacking(999), strike(Killed, 9)).unwrap_err();
    assert_eq!(why, "it needs a helper: pc1 is still getting its part");
    let mut world = lacking(1);
    world.shares = false;
    world.meet();
    let why = answer(&mut world, strike(Killed, 9)).unwrap_err();
    assert!(
        why.ends_with("pc1: it lacks the file, and share-files is off here"),
        "{why}"
    );
}

#[test]
fn the_plan_follows_the_memory_that_the_owner_has_by_then() {
    let mut world = ready(&[Well]);
    world.tell(Input::Room(1));
    assert!(waits(&mut world).contains("this computer has 1 MiB itself"));
    world.tell(Input::Room(offer(32).room));
    assert_eq!(answer(&mut world, |_, _| {}), Ok(unbroken()));
}

#[test]
fn with_nobody_left_there_is_one_reason_after_ten_seconds() {
    let mut world = ready(&[Well, Well, Older, NotLending]);
    world.helpers[1].1 = offer(8);
    let why = answer(&mut world, strike(Killed, 9)).unwrap_err();
    let expected = "it needs a helper: pc0: gone; pc1: it has 8.0 GiB to lend, and its part takes \
                    30.1 GiB; pc2: update it";
    assert_eq!(why, expected);
    assert_eq!(world.now.0 / 1_000_000, 10);
}

#[test]
fn a_helper_that_loads_and_fails_each_call_is_given_up() {
    let mut world = ready(&[Replies(&[])]);
    let why = answer(&mut world, |_, _| {}).unwrap_err();
    assert!(why.ends_with("pc0: it returned the wrong number of rows"));
}

#[test]
fn a_slow_path_loses_no_helper_and_counts_in_the_plan() {
    let mut world = ready(&[Well, Well]);
    world.delay = Micros::from_secs(3);
    assert_eq!(answer(&mut world, |_, _| {}), Ok(unbroken()));
    assert_eq!(world.connected, Some(0));
    let [Effect::Planned(planned), Effect::Helped { .. }] = &world.seen[..] else {
        panic!("{:?}", world.seen);
    };
    let expected = "layers 1 to 20 on pc0 (30.1 GiB of 32.0 GiB), 21 to 40 here (30.1 GiB of 32.0 \
                    GiB), context 16384; expect 0.2 tokens/s, with 3000.0 ms of each on the way";
    assert_eq!(planned.text, expected);
}

#[test]
fn the_owner_says_what_it_waits_for_and_goes_on_when_that_comes() {
    let mut world = ready(&[Killed]);
    assert_eq!(waits(&mut world), "it needs a helper: pc0 is not connected");
    world.helpers[0].0 = Older;
    world.meet();
    assert_eq!(waits(&mut world), "it needs a helper: pc0: update it");
    world.helpers[0].0 = NotLending;
    assert!(waits(&mut world).contains("`mesh-node lend-memory SIZE` there"));
    world.helpers[0] = (Well, offer(4));
    // Ten layers, each with four exact caches of the shortest context.
    let expected = "it needs a helper: pc0: it has 4.0 GiB to lend, and its part takes 10.7 GiB";
    assert_eq!(waits(&mut world), expected);
    world.helpers[0].1 = offer(32);
    assert_eq!(answer(&mut world, |_, _| {}), Ok(unbroken()));
}

#[test]
fn others_stand_by_until_the_named_helper_has_had_time_to_connect() {
    let mut world = ready(&[Killed, Well]);
    world.until(|effect| matches!(effect, Effect::Planned(..)).then_some(()));
    assert_eq!(world.now.0 / 1_000_000, 10);
}

/// Random work on all sequences, with a helper that forgets at random, beside one that does not.
#[test]
fn a_helper_that_forgets_computes_the_rows_of_one_that_does_not() {
    for seed in 0..200_u64 {
        let mut state = seed;
        let mut below = |end: usize| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695);
            usize::try_from(state >> 33).unwrap() % end
        };
        let mut mirror = Mirror::new(SLOTS, false);
        let (mut helper, mut saved) = (Caches::default(), Vec::new());
        let mut texts: [Vec<u32>; SLOTS] = Default::default();
        for _ in 0..100 {
            let (at, other) = (below(SLOTS), below(SLOTS));
            let [slot, from] = [at, other].map(|it| u16::try_from(it).unwrap());
            let count = below(texts[other].len() + 1);
            let narrow = |count: usize| u32::try_from(count).unwrap();
            match below(9) {
                0 => {
                    texts[other].truncate(count);
                    mirror.keep(from, narrow(count));
                }
                1 if at != other => {
                    texts[at] = texts[other][..count].to_vec();
                    mirror.copy(from, slot, narrow(count));
                }
                2 => saved.push((texts[at].clone(), mirror.save(slot))),
                3 if !saved.is_empty() => {
                    let (text, state) = &saved[below(saved.len())];
                    texts[at] = text[..below(text.len() + 1)].to_vec();
                    mirror.restore(slot, state, narrow(texts[at].len()));
                }
                4 if below(2) == 0 => helper.saved.clear(),
                4 => helper = Caches::default(),
                _ => {
                    let ids: Vec<u32> = (0..=below(40)).map(|_| narrow(below(999))).collect();
                    let tokens = batch(slot, texts[at].len(), &ids);
                    let rows = mirror.read(&tokens, |call| helper.call(&call)).unwrap();
                    texts[at].extend(ids);
                    let digest = texts[at]
                        .iter()
                        .fold(1, |it, id| (it * 31 + id * 2) % 1_000_003);
                    assert_eq!(rows[rows.len() - 8..][..4], (digest as f32).to_le_bytes());
                }
            }
        }
    }
}

#[test]
fn neither_changes_nor_replays_are_without_end() {
    let (mut mirror, mut helper) = (Mirror::new(SLOTS, false), Caches::default());
    let mut read = |mirror: &mut Mirror, slot, from| {
        mirror.read(&batch(slot, from, &[5]), |call| helper.call(&call))
    };
    read(&mut mirror, 0, 0).unwrap();
    for _ in 0..CHANGES_MAX {
        mirror.save(0);
    }
    mirror.keep(0, 0);
    assert_eq!(read(&mut mirror, 0, 0), read(&mut mirror, 1, 0));
    let behind = |_| (Bytes::new(), Reply::Behind(List::new()));
    assert_eq!(mirror.read(&batch(0, 1, &[5]), behind), Err(Unread::Behind));
}
