//! The children of application actors.

use super::*;
use messages::limits::CHILDREN_OF_NODE_MAX;

fn parent() -> ActorName {
    ActorName::new("parent").unwrap()
}

fn child(number: usize) -> Address {
    Address::App(parent().child(&number.to_string()).unwrap())
}

/// A harness with a live parent.
fn with_parent() -> (Bench, Source) {
    let (mut bench, at) = (Bench::new(), Address::App(parent()));
    let incarnation = bench.live(at);
    (bench, Source::Actor(at, incarnation))
}

/// Spawns children, skipping the per-step invariant checks that scan all of them.
fn spawn_many(bench: &mut Bench, from: Source, count: usize) -> Vec<Action> {
    let (mut effects, mut out) = ((0..count).map(|it| start(child(it))).collect(), Vec::new());
    bench.board.apply(from, &mut effects, &mut out);
    out
}

#[test]
fn only_running_parent_can_spawn_child() {
    let (mut bench, from) = with_parent();
    check(bench.act(start(child(0))), &[]);
    check(bench.effect(from, start(child(0))), &["spawn app"]);
    bench.exited(Address::App(parent()), failed());
    check(bench.effect(from, start(child(1))), &[]);
}

#[test]
fn parent_restarts_only_after_children_exit() {
    let (mut bench, from) = with_parent();
    bench.effect(from, start(child(0)));
    bench.started(child(0));
    let ended = bench.exited(Address::App(parent()), failed());
    check(ended, &["halt app Drain"]);
    check(bench.wait(Micros::from_secs(1)), &[]);
    check(bench.exited(child(0), Exit::Stopped), &["spawn app"]);
}

#[test]
fn spawn_beyond_node_limit_fails_immediately() {
    let (mut bench, from) = with_parent();
    let out = spawn_many(&mut bench, from, CHILDREN_OF_NODE_MAX + 1);
    let refusal = [
        "app learns: app could not start: the node has too many children",
        "app learns: app no such actor",
    ];
    check(bench.after(&out[CHILDREN_OF_NODE_MAX..]), &refusal);
}

#[test]
fn caps_reported_children_but_reports_failures() {
    let (mut bench, from) = with_parent();
    spawn_many(&mut bench, from, 300);
    for number in 0..300 {
        bench.started(child(number));
    }
    assert_eq!(bench.board.shown_children().len(), 256);
    bench.exited(child(299), failed());
    assert_eq!(bench.board.shown_children().len(), 257);
    bench.world(Effect::Stop(child(299), How::Drain));
    assert_eq!(bench.board.shown_children().len(), 256);
}
