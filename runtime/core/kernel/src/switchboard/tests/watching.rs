//! One Down for each watch, in every phase of the watched actor.

use super::*;

const WATCH: Effect = Effect::Watch(ROUTER);
const DOWN: &str = "roster learns: router failed: a bug";

/// Ends the router's incarnation for good; every Down that is still owed comes.
fn bury(bench: &mut Bench) -> Vec<String> {
    let mut lines = bench.world(Effect::Stop(ROUTER, How::Kill));
    if incarnation(&bench.board, ROUTER).is_some() {
        lines.extend(bench.exited(ROUTER, failed()));
    }
    lines.retain(|line| line.contains("learns"));
    lines
}

#[test]
fn nobody_is_down_at_once() {
    let mut bench = Bench::new();
    check(bench.act(WATCH), &["roster learns: router no such actor"]);
}

#[test]
fn a_child_that_is_being_born_or_lives_is_down_when_it_ends_and_once() {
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
fn a_down_names_the_incarnation_that_ended() {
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
fn a_watch_while_a_child_restarts_is_for_its_next_incarnation() {
    let mut bench = Bench::restarting();
    check(bench.act(WATCH), &[]);
    bench.restarted(ROUTER);
    check(bench.exited(ROUTER, failed()), &[DOWN]);
    assert!(bury(&mut bench).is_empty());
}

#[test]
fn a_watch_while_a_child_restarts_ends_with_it_when_it_is_stopped() {
    let mut bench = Bench::restarting();
    bench.act(WATCH);
    check(
        bench.world(Effect::Stop(ROUTER, How::Drain)),
        &["roster learns: router stopped"],
    );
}

#[test]
fn a_child_that_spent_its_restarts_is_down_at_once() {
    let mut bench = Bench::with_router();
    bench.spend_budget(ROUTER);
    let down = ["roster learns: router could not start: it spent its restarts"];
    check(bench.act(WATCH), &down);
    assert!(bury(&mut bench).is_empty());
}

#[test]
fn a_child_that_is_stopping_is_down_when_it_ends() {
    let mut bench = Bench::with_router();
    bench.world(Effect::Stop(ROUTER, How::Drain));
    check(bench.act(WATCH), &[]);
    check(
        bench.exited(ROUTER, Exit::Stopped),
        &["roster learns: router stopped"],
    );
}

#[test]
fn a_watch_that_was_taken_back_yields_nothing() {
    let mut bench = Bench::with_router();
    bench.act(WATCH);
    bench.act(Effect::Unwatch(ROUTER));
    bench.act(Effect::Unwatch(ROUTER));
    assert!(bury(&mut bench).is_empty());
}

#[test]
fn a_watch_ends_with_the_incarnation_of_its_watcher() {
    let mut bench = Bench::with_router();
    bench.act(WATCH);
    let [past, _] = bench.restart_sender();
    // A watch by its past incarnation changes nothing either.
    check(bench.effect(past, WATCH), &[]);
    assert!(bury(&mut bench).is_empty());
}

#[test]
fn a_past_incarnation_takes_back_no_watch_of_the_present_one() {
    let mut bench = Bench::with_router();
    let [past, present] = bench.restart_sender();
    bench.effect(present, WATCH);
    bench.effect(past, Effect::Unwatch(ROUTER));
    assert_eq!(bury(&mut bench), [DOWN]);
}

#[test]
fn everyone_who_watches_learns_of_it() {
    let mut bench = Bench::with_router();
    let device = Address::Worker(DeviceId(1));
    let worker = Source::Actor(device, bench.live(device));
    bench.act(WATCH);
    bench.effect(worker, WATCH);
    let mut lines = bench.exited(ROUTER, failed());
    lines.sort();
    check(lines, &[DOWN, "worker learns: router failed: a bug"]);
}
