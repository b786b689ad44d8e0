//! Whole-node tests of clock skew, jumps and drift, suspend, torn writes and lost fsyncs.

use super::{answered, check_text, finish, met};
use crate::{Ask, Clock, DiskFault, Mesh, Micros, millis, secs};

const HOUR_US: i64 = 3_600_000_000;

#[test]
fn wall_clock_jump_does_not_affect_deadlines_or_streams() {
    let mut mesh = met(Mesh::seed(2).nodes(2).engines(&[0]));
    let client = mesh.ask(1, Ask::new(2).max_tokens(60));
    mesh.run_for(millis(200));
    let before = mesh.clock(0);
    for node in 0..2 {
        mesh.jump_clock(node, if node == 0 { -HOUR_US } else { HOUR_US });
    }
    assert_eq!(mesh.clock(0).mono, before.mono);
    assert_eq!(mesh.clock(0).wall.0 + 3_600_000_000, before.wall.0);
    let answer = finish(&mut mesh, client);
    check_text(&answer, 2, 60);
    assert!(answer.pause_us_max < 100_000, "{answer:?}");
    mesh.run_for(secs(60));
    assert!(mesh.is_active(1, 0), "and sessions live");
}

#[test]
fn drift_change_reschedules_pending_deadlines() {
    let mut mesh = met(Mesh::seed(4).nodes(2).engines(&[0]));
    mesh.drift(1, 400_000);
    let (mono, time) = (mesh.clock(1).mono, mesh.time());
    mesh.run_for(secs(10));
    assert_eq!(
        mesh.clock(1).mono.0 - mono.0,
        (mesh.time() - time) * 14 / 10
    );
    // Measures the interval between two timer wakeups on a node without peers.
    let next_wake = |ppm| {
        let mut mesh = Mesh::seed(5).nodes(1).engines(&[0]).build();
        mesh.run_for(secs(100));
        let step = |mesh: &mut Mesh| {
            let steps = mesh.report().steps;
            assert!(mesh.run_until(secs(600), |mesh| mesh.report().steps > steps));
            mesh.run_for(Micros(1));
        };
        step(&mut mesh);
        mesh.drift(0, ppm);
        let start = mesh.time();
        step(&mut mesh);
        mesh.time() - start
    };
    let (slow, right, fast) = (next_wake(-400_000), next_wake(0), next_wake(400_000));
    assert!(slow * 10 > right * 16, "{slow} against {right}");
    assert!(fast * 14 < right * 11, "{fast} against {right}");
}

#[test]
fn clocks_keep_running_while_frozen() {
    let mut mesh = met(Mesh::seed(6).nodes(3).engines(&[0, 2]));
    let before = mesh.clock(2);
    mesh.freeze(2);
    mesh.run_for(secs(300));
    mesh.thaw(2);
    assert_eq!(mesh.clock(2).mono.since(before.mono), secs(300));
    assert_eq!(mesh.clock(2).wall.since(before.wall), secs(300));
}

#[test]
fn monotonic_clock_stops_during_suspend() {
    let mut mesh = met(Mesh::seed(6).nodes(3).engines(&[0, 2]));
    let before = mesh.clock(2);
    mesh.suspend(2);
    mesh.run_for(secs(300));
    assert_eq!(mesh.clock(2).mono, before.mono);
    assert_eq!(mesh.clock(2).wall.since(before.wall), secs(300));
    mesh.thaw(2);
    mesh.run_for(secs(5));
    let awake = mesh.clock(2);
    assert_eq!(
        awake.wall.since(before.wall).0 - awake.mono.since(before.mono).0,
        secs(300).0
    );
    mesh.suspend(2);
    mesh.kill(2);
    mesh.start(2);
    mesh.run_for(secs(7));
    assert_eq!(
        mesh.clock(2).mono.0,
        secs(7).0,
        "the next boot has a clock that runs"
    );
}

/// Measures a request's latency when node 0 is suspended or frozen for `span` part-way through.
fn answered_after(stands_still: fn(&mut Mesh, usize), span: Micros) -> u64 {
    let mut mesh = met(Mesh::seed(8).nodes(1).engines(&[0]));
    mesh.engine(0, crate::EngineFault::SlowPrefill(secs(20)));
    let asked = mesh.time();
    let client = mesh.ask(0, Ask::new(1).max_tokens(4));
    mesh.run_for(secs(5));
    stands_still(&mut mesh, 0);
    mesh.run_for(span);
    mesh.thaw(0);
    check_text(&finish(&mut mesh, client), 1, 4);
    mesh.time() - asked
}

#[test]
fn suspend_delays_request_by_exactly_its_duration() {
    let run = answered_after(Mesh::suspend, Micros(0));
    let slept = answered_after(Mesh::suspend, secs(300));
    assert!((20_000_000..20_500_000).contains(&run), "{run}");
    assert_eq!(slept, run + secs(300).0);
}

#[test]
fn wall_clock_advances_while_node_is_down() {
    let clock = Clock {
        offset_us: 5,
        drift_ppm: 200,
    };
    let mut mesh = met(Mesh::seed(7).nodes(2).engines(&[0]).clock(1, clock));
    let before = mesh.clock(1).wall;
    mesh.kill(1);
    mesh.run_for(secs(100));
    mesh.start(1);
    assert_eq!(mesh.clock(1).mono.0, 0, "a boot counts from its beginning");
    assert_eq!(mesh.clock(1).wall.since(before).0, 100_020_000);
}

/// Asserts that a restarted node reconnects and serves its clients.
fn is_well_again(mesh: &mut Mesh, node: usize) {
    let back = mesh.run_until(secs(20), |mesh| {
        mesh.is_active(node, 0) && mesh.is_active(0, node)
    });
    assert!(back, "it comes back");
    mesh.run_for(secs(1));
    answered(mesh, node, 1);
    let broken: Vec<String> = mesh
        .crashes()
        .into_iter()
        .filter(|crash| !crash.ends_with("killed"))
        .collect();
    assert_eq!(broken, Vec::<String>::new());
}

fn is_writing(mesh: &Mesh, node: usize) -> bool {
    mesh.boot(node)
        .is_some_and(|boot| boot.drivers.store.writing().is_some())
}

#[test]
fn survives_power_cut_during_initial_writes() {
    let (mut torn, mut whole) = (0, 0);
    for moment in 0..120_u64 {
        let mut mesh = Mesh::seed(moment).nodes(3).engines(&[0]).build();
        for _ in 0..=moment % 3 {
            mesh.run_until(millis(1_500), |mesh| !is_writing(mesh, 1));
            mesh.run_until(millis(1_500), |mesh| is_writing(mesh, 1));
        }
        mesh.run_for(Micros(moment * 9));
        mesh.kill(1);
        let before = mesh.disk_report(1);
        mesh.run_for(millis(500));
        mesh.start(1);
        let report = mesh.disk_report(1);
        assert!(report.rows + 3 >= before.rows && report.lost == 0);
        torn += report.torn;
        whole += report.whole;
        is_well_again(&mut mesh, 1);
    }
    assert!(
        torn > 50 && whole > 0,
        "{torn} torn writes, {whole} whole ones"
    );
}

#[test]
fn reconnects_after_losing_synced_writes() {
    for seed in 0..10 {
        let mut mesh = Mesh::seed(seed).nodes(3).engines(&[0]).build();
        mesh.disk(1, DiskFault::LoseSyncs);
        mesh.run_for(secs(4));
        mesh.kill(1);
        mesh.run_for(millis(500));
        mesh.start(1);
        is_well_again(&mut mesh, 1);
    }
}
