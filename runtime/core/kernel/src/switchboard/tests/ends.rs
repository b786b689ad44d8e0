//! Stopping an actor in each phase.

use super::*;

const STOP: Effect = Effect::Stop(ROUTER, How::Drain);
const KILL: Effect = Effect::Stop(ROUTER, How::Kill);

/// Asserts that the stopped router is removed and never restarts.
#[track_caller]
fn is_gone(bench: &mut Bench) {
    assert!(incarnation(&bench.board, ROUTER).is_none());
    assert_eq!(bench.board.deadline(), None);
    check(bench.wait(Micros::from_secs(100)), &[]);
}

#[test]
fn stopped_child_never_restarts_regardless_of_exit() {
    for exit in [Exit::Stopped, Exit::Normal, failed(), Exit::Killed] {
        let mut bench = Bench::with_router();
        check(bench.act(STOP), &["halt router Drain"]);
        assert_eq!(bench.board.live(ROUTER), None);
        bench.tells(control(1), &["roster has back control 1: NoActor"]);
        bench.exited(ROUTER, exit);
        is_gone(&mut bench);
    }
}

#[test]
fn stop_during_startup_returns_parked_messages() {
    let mut bench = Bench::new();
    bench.act(start(ROUTER));
    bench.tell(data(1));
    check(
        bench.act(KILL),
        &["halt router Kill", "roster has back data 1: NoActor"],
    );
    // The stop arrived during construction, so the halt is repeated after startup.
    check(bench.started(ROUTER), &["halt router Kill"]);
    assert_eq!(bench.board.live(ROUTER), None);
    bench.tells(data(2), &["roster has back data 2: NoActor"]);
    bench.exited(ROUTER, Exit::Killed);
    is_gone(&mut bench);
}

#[test]
fn stop_during_backoff_removes_child_immediately() {
    let mut bench = Bench::restarting();
    check(bench.act(STOP), &[]);
    is_gone(&mut bench);
}

#[test]
fn stop_removes_parked_child_immediately() {
    let mut bench = Bench::with_router();
    bench.spend_budget(ROUTER);
    check(bench.act(STOP), &[]);
    is_gone(&mut bench);
}

#[test]
fn second_drain_is_ignored_but_kill_is_not() {
    let mut bench = Bench::with_router();
    bench.act(STOP);
    check(bench.act(STOP), &[]);
    check(bench.act(KILL), &["halt router Kill"]);
    bench.exited(ROUTER, Exit::Killed);
    is_gone(&mut bench);
}

#[test]
fn stale_incarnation_cannot_stop_its_successor() {
    let mut bench = Bench::new();
    let past = Source::Actor(ROUTER, bench.live(ROUTER));
    bench.exited(ROUTER, failed());
    check(bench.wait(Micros::from_secs(1)), &["spawn router"]);
    check(bench.effect(past, STOP), &[]);
    check(bench.started(ROUTER), &["router begins"]);
    check(bench.effect(past, STOP), &[]);
    let present = Source::Actor(ROUTER, bench.incarnation(ROUTER));
    check(bench.effect(present, STOP), &["halt router Drain"]);
}

#[test]
fn leaf_can_be_halted() {
    let mut bench = Bench::new();
    let leaf = Address::Stream(StreamId(4));
    bench.board.leaf_up(leaf);
    check(
        bench.act(Effect::Stop(leaf, How::Kill)),
        &["halt stream Kill"],
    );
    check(bench.exited(leaf, Exit::Killed), &[]);
    assert!(incarnation(&bench.board, leaf).is_none());
}
