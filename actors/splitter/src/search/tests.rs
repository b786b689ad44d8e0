//! Generation under helper failures.

use super::world::{Health, SLOTS, World};
use super::{Effect, Input};
use crate::fixtures::offer;
use Health::{Frozen, Idle, Killed, Mistaken, NotLending, Older, Replies, Well};
use bytes::Bytes;
use messages::splitter::{Computed, Pass};
use messages::wire::stage::{CHANGES_MAX, Change, Reply, Token};
use messages::{List, Micros};
use split::{Chain, Mirror, Unread};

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

fn last_digest(rows: &[u8]) -> u32 {
    f32::from_le_bytes(rows[rows.len() - 8..][..4].try_into().unwrap()) as u32
}

/// Generates a response to a seven-batch prompt, sending `ahead` batches in advance.
fn answer_ahead(world: &mut World, ahead: usize) -> Result<Vec<u32>, String> {
    let mut mirror = Mirror::new(SLOTS, true, true);
    let (mut tokens, mut read) = (Vec::from_iter(0..700), 0);
    while tokens.len() < 700 + TOKENS {
        let pieces = (read..).step_by(100).zip(tokens[read..].chunks(100));
        let pieces = Vec::from_iter(pieces.map(|(from, ids)| batch(0, from, ids)));
        for piece in pieces.iter().take(1 + ahead) {
            mirror.send_ahead(piece, world);
        }
        let rows = mirror.read(&pieces[0], world);
        let rows = rows.map_err(|_| world.alone.clone().unwrap())?;
        read += pieces[0].len();
        if read == tokens.len() {
            tokens.push(last_digest(&rows) % 1_000);
        }
    }
    Ok(tokens)
}

/// Generates a response, calling `fault` with the index of each reply before it arrives.
fn answer(
    world: &mut World,
    fault: impl FnMut(&mut World, usize) + 'static,
) -> Result<Vec<u32>, String> {
    world.fault = Some(Box::new(fault));
    answer_ahead(world, 3)
}

fn unbroken() -> Vec<u32> {
    answer_ahead(&mut World::of_two(&[Well]), 0).unwrap()
}

/// A fault that sets the health of `victim` before reply `at`.
fn strike(victim: usize, health: Health, at: usize) -> impl FnMut(&mut World, usize) {
    move |world, reply| {
        if reply == at {
            world.computers[victim].health = health;
        }
    }
}

fn waits(world: &mut World) -> String {
    world.until(|effect| {
        let Effect::Waits(why) = effect else {
            return None;
        };
        Some(why.to_string())
    })
}

/// An owner with 6 GiB and helpers with `rooms` GiB each.
fn household(rooms: &[u64]) -> World {
    let mut world = World::new(&vec![Well; rooms.len()], offer(6), |model| {
        (model.requirements.context, model.requirements.slots) = (2_048, 4);
    });
    for (computer, room) in world.computers.iter_mut().zip(rooms) {
        (computer.offer, computer.holdings.has_model) = (offer(*room), false);
    }
    world.meet();
    world
}

/// Helper sizes that fit exactly the 35 layers that the owner cannot hold.
const SEVEN: [u64; 7] = [9, 4, 6, 5, 8, 3, 7];

#[test]
fn output_is_unchanged_by_any_helper_failure() {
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
        for at in 1..TOKENS + 5 {
            let mut world = World::of_two(&[Well, NotLending, Well]);
            let answer = answer(&mut world, strike(0, health, at));
            assert_eq!(answer.as_ref(), Ok(&expected), "{health:?} at {at}");
            assert_eq!(world.connected(), [2]);
        }
    }
}

#[test]
fn survives_loss_of_any_of_seven_helpers_given_spare() {
    let expected = unbroken();
    for (victim, at) in (0..7).flat_map(|victim| (1..TOKENS + 5).map(move |at| (victim, at))) {
        let health = [Killed, Frozen][at % 2];
        let mut world = household(&[&SEVEN[..], &[9]].concat());
        let text = answer(&mut world, strike(victim, health, at));
        assert_eq!(text.as_ref(), Ok(&expected), "{victim} at {at}");
        assert!(world.now.0 < 2_500_000, "{:?}", world.now);
        let why = answer(&mut household(&SEVEN), strike(victim, health, at)).unwrap_err();
        assert!(
            why.contains(&format!("pc{victim}: ")) && why.contains(" GiB"),
            "{why}"
        );
    }
}

#[test]
fn repartitions_when_no_single_spare_fits() {
    for (rooms, helpers) in [
        (&[20, 20, 11, 11][..], &[1, 2, 3][..]),
        (&[30, 30, 12], &[1, 2]),
    ] {
        let mut world = household(rooms);
        assert_eq!(answer(&mut world, strike(0, Killed, 3)), Ok(unbroken()));
        assert_eq!(world.connected(), helpers);
    }
}

#[test]
fn pipelines_prefill_across_stages() {
    let steps = |ahead| {
        let mut world = household(&[14, 14, 14]);
        world.compute = Micros::from_secs(1);
        assert_eq!(answer_ahead(&mut world, ahead), Ok(unbroken()));
        world.now.0 / 1_000_000 - 3 * (TOKENS as u64 - 1)
    };
    assert_eq!([steps(0), steps(3)], [7 * 3, 7 + 2]);
}

#[test]
fn failover_takes_two_seconds_if_frozen_less_if_killed() {
    for (health, seconds) in [(Killed, 0), (Frozen, 2)] {
        let mut world = World::of_two(&[Well, Well]);
        answer(&mut world, strike(0, health, 9)).unwrap();
        assert_eq!(world.now.0 / 1_000_000, seconds);
    }
}

#[test]
fn survives_replacement_crash_during_replay() {
    for at in 10..14 {
        let mut world = World::of_two(&[Well, Well, Well]);
        let answer = answer(&mut world, move |world, reply| {
            if reply == 9 || reply == at {
                world.computers[usize::from(reply == at)].health = Killed;
            }
        });
        assert_eq!(answer, Ok(unbroken()));
    }
}

/// A fault that drops a healthy helper's connection before each reply in `at`.
fn hiccups(at: &'static [usize]) -> impl FnMut(&mut World, usize) {
    move |world, reply| {
        if at.contains(&reply) {
            world.cut(world.connected()[0], "a stall");
        }
    }
}

#[test]
fn helper_resumes_after_reconnect() {
    for helpers in [&[Well][..], &[Killed, Well]] {
        let answer = answer(&mut World::of_two(helpers), hiccups(&[9, 20]));
        assert_eq!(answer, Ok(unbroken()));
    }
}

#[test]
fn fetches_stage_mid_response_only_as_last_resort() {
    let lacking = |seconds| {
        let mut world = World::of_two(&[Well, Well]);
        world.until(|effect| matches!(effect, Effect::Helped { .. }).then_some(()));
        world.computers[1].holdings.has_model = false;
        world.fetch = Micros::from_secs(seconds);
        world
    };
    let mut world = lacking(200);
    assert_eq!(answer(&mut world, hiccups(&[9])), Ok(unbroken()));
    assert_eq!((world.connected(), world.now.0 / 1_000_000), (vec![0], 0));
    assert_eq!(world.computers[1].holdings.fetched, None);
    assert_eq!(
        answer(&mut lacking(200), strike(0, Frozen, 9)),
        Ok(unbroken())
    );
    let why = answer(&mut lacking(999), strike(0, Killed, 9)).unwrap_err();
    assert_eq!(why, "waiting for a helper: pc1 is still getting its part");
}

#[test]
fn recovered_helper_preempts_fetching_replacement() {
    let mut world = World::of_two(&[Well, Well]);
    world.computers[1].holdings.has_model = false;
    let mut mirror = Mirror::new(SLOTS, true, true);
    mirror.read(&batch(0, 0, &[1]), &mut world).unwrap();
    (world.computers[0].health, world.fetch) = (Frozen, Micros::from_secs(999));
    mirror.send_ahead(&batch(0, 1, &[2]), &mut world);
    world.run_for(Micros::from_secs(30));
    assert!(world.computers[1].holdings.fetched.is_some());
    world.computers[0].health = Well;
    world.cut(0, "its question was lost");
    mirror.read(&batch(0, 1, &[2]), &mut world).unwrap();
    assert!(world.connected() == [0] && world.now.0 < 37_000_000);
}

#[test]
fn retries_replacement_disconnected_during_long_fetch() {
    let (mut world, mut mirror) = (World::of_two(&[Well, Well]), Mirror::new(SLOTS, true, true));
    mirror.read(&batch(0, 0, &[1]), &mut world).unwrap();
    (world.computers[0].health, world.fetch) = (Killed, Micros::from_secs(60));
    world.computers[1].holdings.has_model = false;
    mirror.send_ahead(&batch(0, 1, &[2]), &mut world);
    world.run_for(Micros::from_secs(30));
    world.cut(1, "a stall");
    assert!(mirror.read(&batch(0, 1, &[2]), &mut world).is_ok());
}

#[test]
fn does_not_flap_between_spares_with_wrong_files() {
    let mut world = World::of_two(&[Well, Mistaken, Mistaken]);
    world.until(|effect| matches!(effect, Effect::Helped { .. }).then_some(()));
    (world.computers.iter_mut()).for_each(|it| it.holdings.has_model = false);
    world.fetch = Micros::from_secs(20);
    assert_eq!(answer(&mut world, strike(0, Killed, 9)), Ok(unbroken()));
    assert!(world.now.0 < 25_000_000, "{:?}", world.now);
}

#[test]
fn small_candidates_do_not_crowd_out_large_one() {
    let mut world = World::of_two(&[Well; 15]);
    (world.computers[1..14].iter_mut()).for_each(|it| it.offer = offer(1));
    assert_eq!(answer(&mut world, strike(0, Killed, 9)), Ok(unbroken()));
    assert_eq!(world.connected(), [14]);
}

#[test]
fn plans_with_latest_owner_memory() {
    let mut world = World::of_two(&[Well]);
    world.tell(Input::Room(1));
    assert!(waits(&mut world).contains("this computer has 1 MiB, but its part"));
    world.tell(Input::Room(offer(32).room));
    assert_eq!(answer(&mut world, |_, _| {}), Ok(unbroken()));
}

#[test]
fn sorts_failure_reasons_by_name() {
    let mut computers = [NotLending; 11];
    (computers[0], computers[2], computers[10]) = (Well, Older, Older);
    let why = answer(&mut World::of_two(&computers), strike(0, Killed, 9)).unwrap_err();
    let at = |name| why.find(name).unwrap();
    assert!(at("pc10: update it") < at("pc2: update it"), "{why}");
}

#[test]
fn gives_up_after_ten_seconds_without_helpers() {
    let mut world = World::of_two(&[Well, Well, Older, NotLending]);
    world.computers[1].offer = offer(8);
    let why = answer(&mut world, strike(0, Killed, 9)).unwrap_err();
    let expected = "waiting for a helper: pc0: gone; pc1: it can lend 8.0 GiB, but its part \
                    needs 30.1 GiB; pc2: update it; pc3: it is not lending memory. Run \
                    `mesh-node lend-memory SIZE` on that computer";
    assert_eq!(why, expected);
    assert_eq!(world.now.0 / 1_000_000, 10);
}

#[test]
fn gives_up_on_helper_that_fails_every_call() {
    let why = answer(&mut World::of_two(&[Replies(&[])]), |_, _| {}).unwrap_err();
    assert!(why.ends_with("pc0: it returned the wrong number of rows"));
}

#[test]
fn tolerates_high_latency_and_includes_it_in_plan() {
    let mut world = World::of_two(&[Well, Well]);
    world.delay = Micros::from_secs(3);
    assert_eq!(answer(&mut world, |_, _| {}), Ok(unbroken()));
    assert!(world.connected().contains(&0));
    let [Effect::Planned(planned), Effect::Helped { .. }] = &world.seen[..] else {
        panic!("{:?}", world.seen);
    };
    let expected = "layers 1 to 20 on pc0 (30.1 GiB of 32.0 GiB), 21 to 40 here (30.1 GiB of 32.0 \
                    GiB), context 16384; expect 0.2 tokens/s, with 3000.0 ms per token spent on \
                    the network";
    assert_eq!(planned.text, expected);
}

#[test]
fn reports_wait_reason_and_proceeds_when_resolved() {
    let mut world = World::of_two(&[Killed]);
    assert_eq!(
        waits(&mut world),
        "waiting for a helper: pc0 is not connected"
    );
    world.computers[0].health = Older;
    world.meet();
    assert_eq!(waits(&mut world), "waiting for a helper: pc0: update it");
    world.computers[0].health = NotLending;
    assert!(waits(&mut world).contains("`mesh-node lend-memory SIZE` on that computer"));
    (world.computers[0].health, world.computers[0].offer) = (Well, offer(4));
    // Ten layers, each with four exact KV caches at the minimum context.
    let expected = "waiting for a helper: pc0: it can lend 4.0 GiB, but its part needs 10.7 GiB";
    assert_eq!(waits(&mut world), expected);
    world.computers[0].offer = offer(32);
    assert_eq!(answer(&mut world, |_, _| {}), Ok(unbroken()));
}

/// Runs random operations on all sequences, some pipelined, while three helpers randomly lose
/// state.
#[test]
fn random_state_loss_does_not_change_results() {
    for seed in 0..200_u64 {
        let mut state = seed;
        let mut below = |end: usize| {
            state = (state.wrapping_mul(6_364_136_223_846_793_005)).wrapping_add(1_442_695);
            usize::try_from(state >> 33).unwrap() % end
        };
        let mut world = World::new(&[Well; 3], offer(13), |it| it.requirements.exact = false);
        world.meet();
        let (mut mirror, mut saved) = (Mirror::new(SLOTS, false, seed % 2 == 0), Vec::new());
        let mut texts: [Vec<u32>; SLOTS] = Default::default();
        for _ in 0..100 {
            let (at, other) = (below(SLOTS), below(SLOTS));
            let [slot, from] = [at, other].map(|it| u16::try_from(it).unwrap());
            let count = below(texts[other].len() + 1);
            let narrow = |count: usize| u32::try_from(count).unwrap();
            // The tokens usually match those sent ahead.
            let (length, shift) = (texts[at].len(), below(8) / 7);
            let ids = Vec::from_iter((0..=below(40)).map(|it| narrow(length + it + shift)));
            match below(12) {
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
                4 => (world.computers[below(3)].connection.iter_mut())
                    .for_each(|it| it.caches.saved.clear()),
                5 if below(2) == 0 && mirror.ahead(slot) > 0 => world.cut(below(3), "a stall"),
                6..=8 => drop(mirror.send_ahead(&batch(slot, length, &ids), &mut world)),
                _ => {
                    let rows = mirror.read(&batch(slot, length, &ids), &mut world).unwrap();
                    assert_eq!(rows.len(), ids.len() * 8);
                    texts[at].extend(ids);
                    let digest =
                        (texts[at].iter()).fold(1, |it, id| (it * 31 + id * 2) % 1_000_003);
                    assert_eq!(last_digest(&rows), digest, "{seed}");
                }
            }
        }
    }
}

#[test]
fn changes_and_replays_are_bounded() {
    struct Forgetful;
    impl Chain for Forgetful {
        fn send(&mut self, _: Pass) {}
        fn receive(&mut self) -> Computed {
            let (rows, end) = (Bytes::new(), Reply::Behind(List::new()));
            Computed { rows, end }
        }
    }
    let (mut mirror, mut world) = (Mirror::new(SLOTS, false, true), World::of_two(&[Well]));
    let mut read = |mirror: &mut Mirror, slot| mirror.read(&batch(slot, 0, &[5]), &mut world);
    read(&mut mirror, 0).unwrap();
    for _ in 0..CHANGES_MAX {
        mirror.save(0);
    }
    mirror.keep(0, 0);
    assert_eq!(read(&mut mirror, 0), read(&mut mirror, 1));
    assert_eq!(
        mirror.read(&batch(0, 1, &[5]), &mut Forgetful),
        Err(Unread::Behind)
    );
}

#[test]
fn lost_snapshot_does_not_replay_other_sequences() {
    let mut world = World::new(&[Well; 3], offer(13), |it| it.requirements.exact = false);
    world.meet();
    let mut mirror = Mirror::new(SLOTS, false, false);
    mirror.read(&batch(0, 0, &[1; 100]), &mut world).unwrap();
    mirror.read(&batch(1, 0, &[2; 5]), &mut world).unwrap();
    let saved = mirror.save(1);
    mirror.read(&batch(0, 100, &[1]), &mut world).unwrap();
    let mut caches = Vec::from_iter(world.computers.iter_mut().flat_map(|it| &mut it.connection));
    caches.sort_by_key(|it| it.caches.span);
    caches[2].caches.saved.clear();
    mirror.restore(2, &saved, 5);
    let both = [batch(0, 101, &[1]), batch(2, 5, &[3])].concat();
    assert_eq!(mirror.read(&both, &mut world).unwrap().len(), 16);
    let helpers = world.computers.iter().flat_map(|it| &it.connection);
    assert!(helpers.map(|it| it.caches.read).max() < Some(120));
}

#[test]
fn does_not_copy_possibly_overrun_sequence() {
    struct Recorder(Vec<Change>, Reply);
    impl Chain for Recorder {
        fn send(&mut self, pass: Pass) {
            self.0.extend(pass.call.changes.iter());
        }
        fn receive(&mut self) -> Computed {
            let (rows, end) = (vec![0; 8].into(), self.1.clone());
            Computed { rows, end }
        }
    }
    let (mut mirror, mut chain) = (
        Mirror::new(SLOTS, false, false),
        Recorder(vec![], Reply::Done),
    );
    for (at, end) in [Reply::Done, Reply::Full].into_iter().enumerate() {
        chain.1 = end;
        assert_eq!(
            mirror.read(&batch(0, at, &[5]), &mut chain).is_ok(),
            at == 0
        );
    }
    chain.1 = Reply::Done;
    for (slot, at) in [(1, 1), (2, 2)] {
        mirror.copy(0, slot, 1);
        mirror.read(&batch(0, at, &[5]), &mut chain).unwrap();
    }
    let (from, slot, count) = (0, 2, 1);
    let expected = [
        Change::Keep { slot: 1, count: 0 },
        Change::Copy { from, slot, count },
    ];
    assert_eq!(chain.0, expected);
}

#[test]
fn narrowed_pass_does_not_reach_a_replacement() {
    let mut world = World::of_two(&[Well, Well]);
    world.until(|effect| matches!(effect, Effect::Helped { .. }).then_some(()));
    world.computers[0].health = Killed;
    world.send(Pass::from(messages::wire::stage::Call {
        tokens: List::truncated(batch(0, 0, &[5])),
        ..Default::default()
    }));
    let first = messages::Audience::only([messages::NodeId([0; 32])]);
    world.tell(super::Input::Narrow(first));
    let is_answered = world.until(|effect| {
        let is_reply = matches!(effect, Effect::Reply(_));
        (is_reply || matches!(effect, Effect::Alone(_))).then_some(is_reply)
    });
    assert!(!is_answered);
}

#[test]
fn completed_pass_does_not_restrict_later_helpers() {
    let mut world = World::of_two(&[Well, Well]);
    let call = messages::wire::stage::Call {
        tokens: List::truncated(batch(0, 0, &[5])),
        ..Default::default()
    };
    world.send(Pass {
        audience: messages::Audience::only([messages::NodeId([0; 32])]),
        ..call.into()
    });
    assert_eq!(world.receive().end, Reply::Done);
    world.computers[0].health = Killed;
    world.run_for(Micros::from_secs(60));
    assert_eq!(world.connected().last(), Some(&1));
}
