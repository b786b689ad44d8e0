//! Message delivery, parking, coalescing and returns.

use super::*;

#[test]
fn parks_all_classes_in_order_during_first_start() {
    let mut bench = Bench::new();
    bench.act(start(ROUTER));
    bench.tells(control(1), &["control 1 waits for router"]);
    bench.tells(data(2), &["data 2 waits for router"]);
    bench.tells(updates(9, 3), &["update 3 of 9 waits for router"]);
    check(
        bench.started(ROUTER),
        &[
            "router begins",
            "router gets control 1",
            "router gets data 2",
            "router gets update 3 of 9",
        ],
    );
    bench.tells(control(4), &["router gets control 4"]);
}

#[test]
fn delivers_parked_control_first_after_restart() {
    let mut bench = Bench::restarting();
    bench.tell(control(1));
    bench.wait(Micros::from_secs(1));
    // A sender cannot distinguish backoff from startup.
    bench.tells(control(2), &["control 2 waits for router"]);
    let begins = [
        "router begins",
        "router gets control 1",
        "router gets control 2",
    ];
    check(bench.started(ROUTER), &begins);
}

#[test]
fn returns_data_immediately_during_restart() {
    let mut bench = Bench::restarting();
    bench.tells(data(1), &["roster has back data 1: Busy"]);
    bench.wait(Micros::from_secs(1));
    bench.tells(data(2), &["roster has back data 2: Busy"]);
    check(bench.started(ROUTER), &["router begins"]);
}

#[test]
fn returns_parked_data_when_first_start_fails() {
    let mut bench = Bench::new();
    bench.act(start(ROUTER));
    bench.tell(control(1));
    bench.tell(data(2));
    let why = Exit::StartFailed("no file".to_owned());
    check(bench.exited(ROUTER, why), &["roster has back data 2: Busy"]);
    bench.tells(data(3), &["roster has back data 3: Busy"]);
    check(
        bench.restarted(ROUTER),
        &["router begins", "router gets control 1"],
    );
}

#[test]
fn coalesces_parked_updates_by_key() {
    let mut bench = Bench::restarting();
    bench.tell(updates(1, 1));
    bench.tell(updates(2, 2));
    bench.tell(control(3));
    bench.tell(updates(1, 4));
    check(
        bench.restarted(ROUTER),
        &[
            "router begins",
            "router gets update 2 of 2",
            "router gets control 3",
            "router gets update 4 of 1",
        ],
    );
}

#[test]
fn does_not_coalesce_delivered_updates() {
    let mut bench = Bench::with_router();
    bench.tells(updates(1, 1), &["router gets update 1 of 1"]);
    bench.tells(updates(1, 2), &["router gets update 2 of 1"]);
}

#[test]
fn returns_messages_beyond_parked_count_limit() {
    let mut bench = Bench::restarting();
    bench.tell(updates(1, 1));
    for n in 2..=256 {
        bench.tells(control(n), &[&format!("control {n} waits for router")]);
    }
    bench.tells(control(257), &["roster has back control 257: ParkFull"]);
    bench.tells(updates(2, 1), &["roster has back update 1 of 2: ParkFull"]);
    // A coalescing message needs no extra slot.
    bench.tells(updates(1, 2), &["update 2 of 1 waits for router"]);
    assert_eq!(bench.restarted(ROUTER).len(), 1 + 256);
}

#[test]
fn returns_rejected_message_as_busy() {
    let mut bench = Bench::new();
    let mut out = Vec::new();
    bench.board.refused(bench.sender_now(), data(1), &mut out);
    check(bench.after(&out), &["roster has back data 1: Busy"]);
}

#[test]
fn returns_message_only_to_sending_incarnation() {
    let mut bench = Bench::new();
    let past = bench.sender_now();
    bench.exited(SENDER, failed());
    check(bench.effect(past, Effect::Tell(control(1))), &[]);
    bench.restarted(SENDER);
    check(bench.effect(past, Effect::Tell(control(2))), &[]);
    bench.sender = bench.incarnation(SENDER);
    bench.tells(control(3), &["roster has back control 3: NoActor"]);
}

#[test]
fn returns_parked_messages_when_actor_is_removed() {
    let mut bench = Bench::new();
    // Request proxies are never restarted.
    let request = messages::RequestId { boot: 1, n: 1 };
    let taken = messages::request_proxy::Input::Taken;
    bench.act(start(Address::Proxy(request)));
    bench.tell(Message::Proxy(request, taken));
    let back = bench.exited(Address::Proxy(request), Exit::StartFailed(String::new()));
    assert!(
        back.len() == 1 && back[0].starts_with("roster has back") && back[0].ends_with("NoActor")
    );

    let mut bench = Bench::restarting();
    bench.tell(control(1));
    let back = ["roster has back control 1: NoActor"];
    check(bench.world(Effect::Stop(ROUTER, How::Drain)), &back);
}

#[test]
fn returns_parked_messages_when_budget_is_exhausted() {
    let mut bench = Bench::restarting();
    for _ in 0..12 {
        bench.wait(Micros::from_secs(2));
        bench.exited(ROUTER, Exit::StartFailed(String::new()));
    }
    bench.tell(control(1));
    bench.wait(Micros::from_secs(2));
    let back = ["roster has back control 1: StartFailed"];
    check(
        bench.exited(ROUTER, Exit::StartFailed(String::new())),
        &back,
    );
    bench.tells(control(2), &["roster has back control 2: StartFailed"]);
    bench.tells(data(3), &["roster has back data 3: StartFailed"]);
}

#[test]
fn returns_messages_beyond_parked_byte_limit() {
    let mut bench = Bench::new();
    bench.act(Effect::Start(std::sync::Arc::new(Child::driver(
        Address::Gateway,
    ))));
    let text = |len: usize| {
        Message::Gateway(messages::ports::gateway::Command::Delta {
            request: messages::RequestId { boot: 1, n: 1 },
            offset: 0,
            text: messages::Text(vec![b'x'; len].into()),
        })
    };
    let waits = |lines: Vec<String>| lines.iter().all(|line| line.contains(" waits for "));
    for _ in 0..4 {
        assert!(waits(bench.tell(text((1 << 20) - 64))));
    }
    assert!(!waits(bench.tell(text(1))), "four MiB wait");
    // A message without data or frame bytes still fits.
    let models = messages::ports::gateway::Command::Models(List::new());
    assert!(waits(bench.tell(Message::Gateway(models))));
}
