//! Starts, restarts, restart budgets and leaf actors.

use super::*;

#[test]
fn ignores_duplicate_start_in_every_phase() {
    let again = |bench: &mut Bench| check(bench.act(start(ROUTER)), &[]);
    let mut bench = Bench::new();
    check(bench.act(start(ROUTER)), &["spawn router"]);
    again(&mut bench);
    bench.started(ROUTER);
    again(&mut bench);
    bench.exited(ROUTER, failed());
    again(&mut bench);
    bench.restarted(ROUTER);
    bench.spend_budget(ROUTER);
    again(&mut bench);
    bench.wait(Micros::from_secs(60));
    bench.started(ROUTER);
    bench.world(Effect::Stop(ROUTER, How::Drain));
    again(&mut bench);
    bench.exited(ROUTER, Exit::Stopped);
    check(bench.act(start(ROUTER)), &["spawn router"]);
}

#[test]
fn restart_follows_child_profile() {
    let session = Address::Session(NETWORK, node(9));
    let request = Address::Proxy(messages::RequestId { boot: 1, n: 1 });
    for (at, exit, restarts) in [
        (ROUTER, Exit::Normal, 1),
        (session, Exit::Normal, 0),
        (session, failed(), 1),
        (request, failed(), 0),
    ] {
        let mut bench = Bench::new();
        bench.live(at);
        bench.exited(at, exit);
        assert_eq!(bench.wait(Micros::from_secs(2)).len(), restarts, "{at}");
        assert_eq!(bench.board.addresses().count(), 1 + restarts, "{at}");
    }
}

#[test]
fn schedules_first_restart_after_ten_milliseconds() {
    let mut bench = Bench::restarting();
    let due = bench.board.deadline().unwrap();
    assert_eq!((due.at, due.why), (Mono(10_000), "restart a child"));
    check(bench.wait(Micros(9_999)), &[]);
    check(bench.wait(Micros(1)), &["spawn router"]);
    assert_eq!(bench.board.deadline(), None);
}

#[test]
fn incarnations_increase_across_boots() {
    let bench = Bench::with_router();
    let next = Switchboard::new(8).leaf_up(Address::Stream(StreamId(1)));
    assert!(next > bench.incarnation(ROUTER));
}

#[test]
fn ignores_reports_about_stale_incarnations() {
    let mut bench = Bench::new();
    let past = bench.live(ROUTER);
    bench.exited(ROUTER, failed());
    check(bench.exited_as(ROUTER, past, failed()), &[]);
    let mut out = Vec::new();
    bench.board.started(ROUTER, past, &mut out);
    check(bench.after(&out), &[]);
    assert_eq!(bench.board.live(ROUTER), None);
    check(bench.wait(Micros::from_secs(1)), &["spawn router"]);
    check(bench.exited_as(ROUTER, past, failed()), &[]);
    check(bench.started(ROUTER), &["router begins"]);
    check(bench.started(ROUTER), &[]);
    check(bench.exited_as(ROUTER, past, failed()), &[]);
    assert!(bench.board.live(ROUTER) > Some(past));
}

#[test]
fn leaf_is_live_immediately_and_never_restarts() {
    let mut bench = Bench::new();
    let leaf = Address::Stream(StreamId(4));
    let incarnation = bench.board.leaf_up(leaf);
    assert_eq!(bench.board.live(leaf), Some(incarnation));
    let message = || Message::Stream(StreamId(4), ports::stream::Command::Cancel);
    let mut out = Vec::new();
    bench.board.offer(bench.sender_now(), message(), &mut out);
    assert!(matches!(&out[..], [Action::Deliver { to, .. }] if *to == leaf));
    bench.act(Effect::Watch(leaf));
    check(
        bench.exited(leaf, failed()),
        &["roster learns: stream failed: a bug"],
    );
    let back = bench.tell(message());
    assert!(back[0].starts_with("roster has back"), "{back:?}");
    assert_eq!(bench.board.deadline(), None, "a leaf never restarts");
}

#[test]
fn reports_child_states_and_resends_to_new_observer() {
    let mut bench = Bench::new();
    let observer = Address::Observer;
    bench.live(ROUTER);
    bench.world(start(observer));
    let all = [
        "observer begins",
        "observer gets roster runs (1)",
        "observer gets router runs (1)",
    ];
    check(bench.started(observer), &all);
    check(
        bench.exited(ROUTER, failed()),
        &["observer gets router restarts"],
    );
    let running = ["router begins", "observer gets router runs (2)"];
    check(bench.restarted(ROUTER), &running);
    bench.exited(observer, failed());
    let stopped = ["halt router Drain"];
    check(bench.world(Effect::Stop(ROUTER, How::Drain)), &stopped);
    check(
        bench.exited(ROUTER, Exit::Stopped),
        &["router gone waits for observer"],
    );
    let all = [
        "observer begins",
        "observer gets router gone",
        "observer gets roster runs (1)",
    ];
    check(bench.restarted(observer), &all);
}

#[test]
fn retries_with_current_state_when_observer_is_full() {
    let mut bench = Bench::with_router();
    bench.live(Address::Observer);
    let refuse = |bench: &mut Bench, address| {
        let state = ChildState::Running { starts: 9 };
        let report = Message::Observer(Observed::Supervised { address, state });
        bench.board.refused(Source::World, report, &mut Vec::new());
    };
    refuse(&mut bench, ROUTER);
    check(bench.wait(Micros(0)), &["observer gets router runs (1)"]);
    assert_eq!(bench.board.deadline(), None);

    bench.world(Effect::Stop(ROUTER, How::Drain));
    bench.exited(ROUTER, Exit::Stopped);
    refuse(&mut bench, ROUTER);
    check(bench.wait(Micros::from_millis(99)), &[]);
    let gone = ["observer gets router gone"];
    check(bench.wait(Micros::from_millis(1)), &gone);
}

#[test]
fn requests_and_streams_are_not_reported() {
    let mut bench = Bench::new();
    bench.live(Address::Observer);
    let request = Address::Proxy(messages::RequestId { boot: 1, n: 1 });
    check(bench.world(start(request)), &["spawn request"]);
    check(bench.started(request), &["request begins"]);
    check(bench.exited(request, failed()), &[]);
}
