//! Each watch yields one Down, whatever the target's phase.

use super::*;

const WATCH: Effect = Effect::Watch(ROUTER);
const DOWN: &str = "roster learns: router failed: a bug";

/// Kills the router permanently and returns any outstanding Down signals.
fn bury(bench: &mut Bench) -> Vec<String> {
    let mut lines = bench.world(Effect::Stop(ROUTER, How::Kill));
    if incarnation(&bench.board, ROUTER).is_some() {
        lines.extend(bench.exited(ROUTER, failed()));
    }
    lines.retain(|line| line.contains("learns"));
    lines
}

#[test]
fn watching_absent_actor_yields_immediate_down() {
    let mut bench = Bench::new();
    check(bench.act(WATCH), &["roster learns: router no such actor"]);
}

#[test]
fn starting_or_live_child_yields_one_down_on_exit() {
    for starts in [false, true] {
        let mut bench = Bench::new();
        bench.act(start(ROUTER));
        check(bench.act(WATCH), &[]);
        check(bench.act(WATCH), &[]);
        if starts {
            bench.started(ROUTER);
        }
        check(bench.exited(ROUTER, failed()), &[DOWN]);
        assert!(bury(&mut bench).is_empty());
    }
}

#[test]
fn down_identifies_exited_incarnation() {
    let mut bench = Bench::new();
    let ended = bench.live(ROUTER);
    bench.act(WATCH);
    let mut out = Vec::new();
    let now = bench.now;
    bench.board.exited(now, ROUTER, ended, failed(), &mut out);
    let down = Mail::Signal(Signal::Down {
        who: ROUTER,
        incarnation: Some(ended),
        why: failed(),
    });
    assert!(matches!(&out[..], [Action::Deliver { mail, .. }] if *mail == down));
}

#[test]
fn watch_during_restart_targets_next_incarnation() {
    let mut bench = Bench::restarting();
    check(bench.act(WATCH), &[]);
    bench.restarted(ROUTER);
    check(bench.exited(ROUTER, failed()), &[DOWN]);
    assert!(bury(&mut bench).is_empty());
}

#[test]
fn watch_during_restart_fires_on_stop() {
    let mut bench = Bench::restarting();
    bench.act(WATCH);
    check(
        bench.world(Effect::Stop(ROUTER, How::Drain)),
        &["roster learns: router stopped"],
    );
}

#[test]
fn watching_parked_child_yields_immediate_down() {
    let mut bench = Bench::with_router();
    bench.spend_budget(ROUTER);
    let down = ["roster learns: router could not start: it spent its restarts"];
    check(bench.act(WATCH), &down);
    assert!(bury(&mut bench).is_empty());
}

#[test]
fn stopping_child_yields_down_on_exit() {
    let mut bench = Bench::with_router();
    bench.world(Effect::Stop(ROUTER, How::Drain));
    check(bench.act(WATCH), &[]);
    check(
        bench.exited(ROUTER, Exit::Stopped),
        &["roster learns: router stopped"],
    );
}

#[test]
fn unwatch_suppresses_down() {
    let mut bench = Bench::with_router();
    bench.act(WATCH);
    bench.act(Effect::Unwatch(ROUTER));
    bench.act(Effect::Unwatch(ROUTER));
    assert!(bury(&mut bench).is_empty());
}

#[test]
fn watch_is_removed_when_watcher_restarts() {
    let mut bench = Bench::with_router();
    bench.act(WATCH);
    let [past, _] = bench.restart_sender();
    // A watch from the stale incarnation is also ignored.
    check(bench.effect(past, WATCH), &[]);
    assert!(bury(&mut bench).is_empty());
}

#[test]
fn ignores_unwatch_from_stale_incarnation() {
    let mut bench = Bench::with_router();
    let [past, present] = bench.restart_sender();
    bench.effect(present, WATCH);
    bench.effect(past, Effect::Unwatch(ROUTER));
    assert_eq!(bury(&mut bench), [DOWN]);
}

#[test]
fn notifies_every_watcher() {
    let mut bench = Bench::with_router();
    let device = Address::Worker(DeviceId(1));
    let worker = Source::Actor(device, bench.live(device));
    bench.act(WATCH);
    bench.effect(worker, WATCH);
    let mut lines = bench.exited(ROUTER, failed());
    lines.sort();
    check(lines, &[DOWN, "worker learns: router failed: a bug"]);
}
