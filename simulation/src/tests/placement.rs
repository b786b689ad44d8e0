//! Tests of how a network keeps copies of its models.

use crate::builder::section;
use crate::drivers::fetcher::Numbered;
use crate::mesh::placement::FileChange;
use crate::mesh::settings::Choice;
use crate::{DiskFault, Latency, Mesh, MeshBuilder, Nat, PathModel, millis, secs};
use lending::Change;
use messages::{Address, CopyState, Holdings, Kind, Micros, Target, placer::Obstacle};

const MODEL: Numbered = Numbered(1);
const GRACE: Micros = Target::GRACE;
const HOUR: Micros = secs(3_600);

fn builder(seed: u64, nodes: usize) -> MeshBuilder {
    let all = Vec::from_iter(0..nodes);
    let mut builder = Mesh::seed(seed).nodes(nodes).engines(&all);
    (builder.placer, builder.scheduled) = (true, all);
    builder
}

/// A node for each budget in MiB. The owner has the model.
pub(crate) fn pool(seed: u64, budgets: &[u64], model: Numbered) -> Mesh {
    let mut mesh = builder(seed, budgets.len()).checked().build();
    mesh.run_for(secs(3));
    mesh.set_own_model(0, model, true);
    for (node, mib) in budgets.iter().enumerate() {
        mesh.set_disk_budget(node, *mib);
    }
    mesh.run_for(secs(3));
    mesh
}

/// The nodes with the model on their disks.
pub(crate) fn copies(mesh: &Mesh, model: Numbered) -> Vec<usize> {
    let all = mesh.world.nodes.iter().filter(|it| model.is_on(&it.disk));
    all.map(|it| it.index).collect()
}

fn running(mesh: &Mesh, model: Numbered) -> usize {
    copies(mesh, model)
        .iter()
        .filter(|it| mesh.is_up(**it))
        .count()
}

/// The bytes that placement has copied, and the copies that it has removed.
fn moved(mesh: &Mesh) -> (u64, u64) {
    let all = mesh.world.nodes.iter().map(|it| &it.disk.downloads);
    assert!(all.clone().all(|it| it.bytes_from_hub == 0));
    all.fold((0, 0), |sum, it| {
        (sum.0 + it.bytes_placed, sum.1 + it.removed)
    })
}

fn state(mesh: &Mesh, node: usize) -> Option<CopyState> {
    let records = mesh.records(node);
    let mut own = records.iter().map(|it| &it.record);
    let own = own.find(|it| it.kind == Kind::HOLDINGS && it.author == mesh.id(node))?;
    Holdings::decode(own.value.as_ref()?)
        .ok()?
        .state_of(MODEL.id())
}

fn kept(seed: u64, budgets: &[u64], count: u8) -> Mesh {
    let mut mesh = pool(seed, budgets, MODEL);
    mesh.keep(0, MODEL, count, GRACE);
    mesh.run_for(secs(90));
    assert_eq!(copies(&mesh, MODEL).len(), usize::from(count));
    mesh
}

#[test]
fn reboots_pauses_and_short_partitions_move_nothing() {
    let mut mesh = kept(1, &[0, 99, 99, 99, 99], 3);
    let (before, holder) = (moved(&mesh), copies(&mesh, MODEL)[1]);
    let others = Vec::from_iter((0..5).filter(|it| *it != holder));
    for stop in [Mesh::kill, Mesh::close] {
        stop(&mut mesh, holder);
        mesh.run_for(secs(540));
        mesh.start(holder);
        mesh.run_for(secs(60));
    }
    mesh.cut(&[holder], &others);
    mesh.run_for(secs(480));
    mesh.heal();
    mesh.run_for(secs(120));
    mesh.pause(holder, true);
    mesh.run_for(HOUR);
    mesh.kill_actor(others[1], Address::Placer);
    mesh.run_for(HOUR);
    assert_eq!(moved(&mesh), before);
    mesh.assert_clean();
}

#[test]
fn announced_sleep_has_its_own_limit() {
    let mut mesh = kept(2, &[0, 99, 99], 2);
    let sleeper = copies(&mesh, MODEL)[1];
    mesh.change_rules(sleeper, vec![Change::Wake(true)]);
    mesh.run_for(secs(5));
    mesh.suspend(sleeper);
    mesh.run_for(HOUR.times(23));
    assert_eq!(copies(&mesh, MODEL).len(), 2);
    mesh.run_for(HOUR + secs(60));
    assert_eq!(copies(&mesh, MODEL).len(), 3);
}

#[test]
fn simultaneous_removals_leave_the_target_and_the_last_copy() {
    for seed in 0..12 {
        let mut mesh = kept(seed, &[0, 99, 99, 99, 99, 99], 6);
        mesh.set_own_model(0, MODEL, false);
        mesh.downloads_mut(0).lost_at.clear();
        mesh.run_for(secs(2));
        // Each half learns of the lower target, and sees the other half as merely away.
        mesh.keep(0, MODEL, 2, GRACE);
        mesh.run_for(millis(400 + 100 * seed));
        mesh.cut(&[0, 1, 2], &[3, 4, 5]);
        mesh.kill_actor(1 + usize::try_from(seed).unwrap() % 5, Address::Placer);
        mesh.run_for(secs(100));
        mesh.heal();
        mesh.run_for(secs(300));
        assert!((2..=4).contains(&copies(&mesh, MODEL).len()), "seed {seed}");
        mesh.keep(0, MODEL, 2, GRACE);
        mesh.run_for(secs(200));
        assert_eq!(copies(&mesh, MODEL).len(), 2, "seed {seed}");
        // Everybody wants the disk back at once.
        mesh.keep(0, MODEL, 0, GRACE);
        (0..6).for_each(|node| mesh.set_disk_budget(node, 0));
        mesh.run_for(secs(300));
        assert_eq!(copies(&mesh, MODEL).len(), 1, "seed {seed}");
        mesh.assert_clean();
    }
}

#[test]
fn withdrawn_budget_moves_a_copy_before_removing_it() {
    let mut mesh = kept(3, &[0, 99, 0], 2);
    mesh.set_disk_budget(1, 0);
    mesh.run_for(HOUR);
    assert_eq!(copies(&mesh, MODEL), [0, 1]);
    mesh.set_disk_budget(2, 99);
    mesh.run_for(secs(60));
    assert_eq!(copies(&mesh, MODEL), [0, 2]);
    assert_eq!(mesh.library(1), Vec::<String>::new());
    mesh.assert_clean();
}

#[test]
fn own_file_that_has_changed_cannot_stand_in_for_the_last_copy() {
    for how in [FileChange::Overwrite, FileChange::Move, FileChange::Delete] {
        let mut mesh = kept(10, &[0, 99], 2);
        mesh.change_model(0, MODEL, how);
        mesh.keep(0, MODEL, 1, GRACE);
        mesh.run_for(GRACE);
        assert!(copies(&mesh, MODEL).contains(&1), "{how:?}");
        mesh.assert_clean();
    }
}

#[test]
fn pull_makes_a_copy_the_users_own_after_an_interrupted_one() {
    let mut mesh = pool(11, &[0, 99], MODEL);
    mesh.pull(1, MODEL, true);
    mesh.run_for(millis(900));
    mesh.pull(1, MODEL, false);
    mesh.keep(0, MODEL, 2, GRACE);
    mesh.run_for(secs(90));
    assert_eq!(state(&mesh, 1), Some(CopyState::Placed));
    mesh.pull(1, MODEL, true);
    mesh.keep(0, MODEL, 0, GRACE);
    mesh.run_for(GRACE);
    assert_eq!(copies(&mesh, MODEL), [0, 1]);
    mesh.assert_clean();
}

#[test]
fn copy_goes_with_its_target_whatever_its_user_has_loaded() {
    let acts: [fn(&mut Mesh); 2] = [
        |mesh| mesh.ask_library(1, messages::library::Request::Load(MODEL.name())),
        |mesh| mesh.set_own_model(1, MODEL, true),
    ];
    for act in acts {
        let mut mesh = kept(12, &[0, 99], 2);
        act(&mut mesh);
        mesh.run_for(secs(5));
        mesh.keep(0, MODEL, 0, GRACE);
        mesh.run_for(GRACE);
        assert_eq!(mesh.downloads(1).folders(), []);
        assert!(mesh.library(1).iter().all(|it| !it.contains("_placed")));
        mesh.assert_clean();
    }
}

#[test]
fn ended_target_loses_its_copies_beside_a_full_list_of_others() {
    let mut mesh = kept(13, &[0, 99], 2);
    let other = |number| {
        let target = Target {
            copies: 1,
            bytes: u64::MAX,
            ..Target::default()
        };
        target.fact(messages::ModelId([number; 32]))
    };
    for number in 0..48 {
        let facts = vec![other(number)];
        mesh.ask_records(0, messages::gossip_store::AdminRequest::Publish(facts));
        mesh.run_for(millis(100));
    }
    mesh.keep(0, MODEL, 0, GRACE);
    mesh.run_for(GRACE);
    assert_eq!(copies(&mesh, MODEL), [0]);
}

#[test]
fn deleted_copy_does_not_come_back_even_after_a_reboot() {
    let mut mesh = kept(4, &[0, 99], 2);
    mesh.kill(1);
    mesh.set_own_model(1, MODEL, false);
    for _ in 0..2 {
        mesh.start(1);
        mesh.run_for(HOUR);
        assert_eq!(
            state(&mesh, 1),
            Some(CopyState::Declined(Obstacle::Deleted))
        );
        mesh.kill(1);
    }
    mesh.start(1);
    mesh.keep(0, MODEL, 2, GRACE);
    mesh.run_for(secs(60));
    assert_eq!(copies(&mesh, MODEL), [0, 1]);
}

#[test]
fn failed_copy_says_why_leaves_nothing_and_is_retried() {
    type Switch = fn(&mut Mesh, bool);
    let faults: [(Switch, _); 2] = [
        (
            |mesh, on| mesh.choose(0, &Choice::ShareFiles(!on)),
            Obstacle::NoSource,
        ),
        (
            |mesh, on| mesh.downloads_mut(0).gives_wrong_file = on,
            Obstacle::Damaged,
        ),
    ];
    for (switch, why) in faults {
        let mut mesh = pool(5, &[0, 99], MODEL);
        switch(&mut mesh, true);
        mesh.keep(0, MODEL, 2, GRACE);
        mesh.run_for(secs(30));
        assert_eq!(state(&mesh, 1), Some(CopyState::Declined(why)));
        assert_eq!((mesh.downloaded(1), mesh.library(1)), (vec![], vec![]));
        switch(&mut mesh, false);
        mesh.run_for(GRACE + secs(60));
        assert_eq!(copies(&mesh, MODEL), [0, 1]);
        mesh.assert_clean();
    }
}

#[test]
fn another_computer_takes_over_from_a_full_disk_or_a_pause() {
    let faults: [fn(&mut Mesh, usize); 2] = [
        |mesh, node| mesh.disk(node, DiskFault::Full),
        |mesh, node| mesh.pause(node, true),
    ];
    for strike in faults {
        let (model, mut mesh) = (Numbered(9), pool(6, &[0, 99, 99], Numbered(9)));
        mesh.keep(0, model, 2, GRACE);
        assert!(mesh.run_until(secs(60), |mesh| moved(mesh).0 > 0));
        let first = 1 + usize::from(mesh.downloaded(1).is_empty());
        strike(&mut mesh, first);
        mesh.run_for(GRACE);
        assert_eq!(copies(&mesh, model), [0, 3 - first]);
        assert_eq!(mesh.downloaded(first), Vec::<String>::new());
    }
}

#[test]
fn small_copy_moves_to_make_room_for_a_large_one() {
    let (small, large) = (Numbered(0), Numbered(2));
    let mut mesh = pool(7, &[0, 24, 0], small);
    mesh.set_own_model(0, large, true);
    mesh.keep(0, small, 2, GRACE);
    mesh.run_for(secs(90));
    mesh.set_disk_budget(2, 8);
    mesh.keep(0, large, 2, GRACE);
    mesh.run_for(secs(120));
    assert_eq!(
        [copies(&mesh, small), copies(&mesh, large)],
        [[0, 2], [0, 1]]
    );
    mesh.assert_clean();
}

#[test]
fn placers_without_sessions_agree_by_their_records() {
    let mut mesh = builder(8, 30).degree(2).build();
    mesh.run_for(secs(20));
    mesh.set_own_model(5, MODEL, true);
    (0..30).for_each(|node| mesh.set_disk_budget(node, 99));
    mesh.keep(0, MODEL, 3, GRACE);
    mesh.run_for(HOUR);
    assert_eq!(
        (running(&mesh, MODEL), moved(&mesh).0),
        (3, 2 * MODEL.bytes())
    );
}

const NODES: usize = 50;
const WITHOUT_BUDGET: [usize; 4] = [46, 47, 48, 49];
const LATE: [usize; 4] = [42, 43, 44, 45];

fn models() -> impl Iterator<Item = (Numbered, u8)> + Clone {
    (0..10).map(|number| (Numbered(number), 3 + u8::try_from(number % 4).unwrap()))
}

/// Fifty uneven nodes. The budgets have a fifth to spare, and each model starts on one node.
fn community(seed: u64, is_checked: bool) -> (Mesh, u64) {
    let draw = &mut section(seed, "community");
    let relay = PathModel::new(Latency::new(millis(15), millis(3)));
    let mut builder = builder(seed, NODES).relay(relay).absent(&LATE);
    for node in 1..NODES {
        builder.memory_mb.insert(
            node,
            [64, 128, 1_024, 1_024][usize::try_from(draw.below(4)).unwrap()],
        );
        if node % 3 == 1 {
            builder = builder.nat(node, Nat::SYMMETRIC);
        }
    }
    builder.checked = is_checked;
    let mut mesh = builder.untraced().build();
    mesh.run_for(secs(20));
    let needed: u64 = models()
        .map(|(it, count)| it.bytes() * u64::from(count - 1))
        .sum();
    // Every third node gives a budget, and some of those join late.
    let shares = Vec::from_iter((0..46).step_by(3).map(|node| (node, 1 + draw.below(4))));
    let total: u64 = shares.iter().map(|it| it.1).sum();
    let mib = |share: u64| (needed * 5 / 4 * share / total) >> 20;
    for (node, share) in shares.iter().filter(|it| !LATE.contains(&it.0)) {
        mesh.set_disk_budget(*node, mib(*share));
    }
    for (index, (model, count)) in models().enumerate() {
        mesh.set_own_model(
            if index < 2 {
                WITHOUT_BUDGET[index]
            } else {
                3 * index + 2
            },
            model,
            true,
        );
        mesh.run_for(secs(2));
        mesh.keep(0, model, count, GRACE);
        // The smallest come first and settle, which is the worst order for packing.
        mesh.run_for(secs(40));
    }
    LATE.into_iter().for_each(|node| mesh.start(node));
    mesh.run_for(secs(20));
    for (node, share) in shares.iter().filter(|it| LATE.contains(&it.0)) {
        mesh.set_disk_budget(*node, mib(*share));
    }
    mesh.run_for(GRACE);
    (mesh, needed)
}

fn add_budgets(mesh: &mut Mesh) {
    for node in (1..42).step_by(3) {
        mesh.set_disk_budget(node, 100);
    }
}

fn is_met(mesh: &Mesh) -> bool {
    models().all(|(model, count)| running(mesh, model) >= count.into())
}

/// `COMMUNITIES=20` tries more seeds and adds a steady day. `--nocapture` prints the figures.
#[test]
#[expect(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "it doubles as a benchmark"
)]
fn fifty_nodes_meet_and_repair_ten_targets() {
    let seeds = std::env::var("COMMUNITIES").map(|it| it.parse().unwrap());
    if seeds.is_ok() {
        let (mut mesh, _) = community(0, false);
        add_budgets(&mut mesh);
        assert_steady_day(&mut mesh, &Vec::from_iter((3..42).step_by(6)));
        assert!(is_met(&mesh));
    }
    for seed in 0..seeds.unwrap_or(1) {
        let (mut mesh, needed) = community(seed, true);
        let counts = Vec::from_iter(models().map(|(it, count)| (running(&mesh, it), count)));
        let ratio = moved(&mesh).0 as f64 / needed as f64;
        assert!(
            is_met(&mesh) && ratio <= 1.3,
            "seed {seed}: {counts:?}, {ratio}"
        );
        // A new budget replaces the one that is lost.
        let lost = copies(&mesh, Numbered(9))
            .into_iter()
            .rfind(|it| it % 3 == 0)
            .unwrap();
        add_budgets(&mut mesh);
        mesh.kill(lost);
        let (start, before) = (mesh.time(), moved(&mesh));
        mesh.run_for(GRACE);
        assert_eq!(moved(&mesh), before, "seed {seed}");
        assert!(mesh.look_until(secs(60), secs(1), is_met), "seed {seed}");
        let late = (mesh.time() - start - GRACE.0) / 1_000_000;
        println!("seed {seed}: {ratio:.2} of the least bytes, repaired {late} s after the grace");
        mesh.assert_clean();
    }
}

/// Half of the sleepers announce their sleep. The others are replaced in their first night.
fn assert_steady_day(mesh: &mut Mesh, sleepers: &[usize]) {
    for node in sleepers.iter().step_by(2) {
        mesh.change_rules(*node, vec![Change::Wake(true)]);
    }
    mesh.run_for(GRACE);
    let mut night = |length: Micros, day: Micros| {
        sleepers.iter().for_each(|it| mesh.suspend(*it));
        mesh.run_for(length);
        sleepers.iter().for_each(|it| mesh.thaw(*it));
        mesh.run_for(day);
        moved(mesh)
    };
    let first = night(HOUR, HOUR);
    assert_eq!(night(HOUR.times(8), HOUR.times(16)), first);
}

#[test]
fn steady_day_with_nightly_sleeps_moves_nothing() {
    let mut mesh = kept(9, &[0, 99, 99, 99, 99], 3);
    let sleepers = copies(&mesh, MODEL).split_off(1);
    assert_steady_day(&mut mesh, &sleepers);
    assert_eq!(running(&mesh, MODEL), 4);
}
