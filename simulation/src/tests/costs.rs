//! Tests of simulated input, start and load times: mailboxes fill and children can stop early.

use super::{TOKENS, answered, ask, check_text, finish, met};
use crate::drivers::engine::Engine;
use crate::{
    Ask, Costs, EngineFault, InputClass, Kind, Mesh, MeshBuilder, Report, State, millis, secs,
};
use kernel::How;
use messages::{Address, Message, Micros, observer};

#[test]
fn slow_steps_fill_mailboxes() {
    let deepest = |costs| {
        let mut mesh = met(Mesh::seed(1).nodes(3).engines(&[0]).costs(costs));
        for seed in 0..30 {
            mesh.ask(1, Ask::new(seed).max_tokens(40));
        }
        let mut deepest = 0;
        mesh.run_until(secs(20), |mesh| {
            deepest = deepest.max(mesh.deepest(1));
            false
        });
        deepest
    };
    let slow = Costs::NONE.input(Kind::Gateway, InputClass::Data, Micros(2_000));
    let (free, slow) = (deepest(Costs::NONE), deepest(slow));
    assert!(slow >= 40 && slow > 2 * free, "{slow} against {free}");
}

#[test]
fn steps_run_back_to_back_at_configured_cost() {
    let cost = Micros(1_000);
    let costs = Costs::NONE.input(Kind::Observer, InputClass::Control, cost);
    let mut mesh = Mesh::seed(3).nodes(1).costs(costs).build();
    mesh.run_for(secs(1));
    let before = mesh.report().steps;
    for n in 0..100 {
        mesh.tell(0, query(n));
    }
    mesh.run_for(Micros(50_000));
    let steps = mesh.report().steps - before;
    assert!(
        (33..=67).contains(&steps),
        "{steps} steps of about 1 ms in 50 ms"
    );
    mesh.run_for(millis(200));
    assert!(mesh.report().steps - before >= 100, "all have their turn");
}

fn query(n: u64) -> Message {
    Message::Observer(observer::Input::Query {
        query: messages::QueryId(n),
        asker: observer::Asker::Control,
    })
}

#[test]
fn messages_queue_while_actor_starts() {
    let costs = Costs::NONE.start_cost(Kind::Router, millis(300));
    let mut mesh = Mesh::seed(5).nodes(1).engines(&[0]).costs(costs).build();
    mesh.run_for(millis(100));
    assert!(mesh.addresses(0).contains(&Address::Router), "it is named");
    assert_eq!(mesh.phase(0, Address::Router), None, "it is not there");
    assert!(!mesh.kill_actor(0, Address::Router), "nor can it die");
    mesh.run_for(millis(400));
    assert!(mesh.phase(0, Address::Router).is_some());
    assert_eq!(
        mesh.models(0).len(),
        1,
        "what it was told meanwhile it knows"
    );
}

#[test]
fn stopping_child_during_startup_notifies_watcher() {
    for after_ms in [0, 10, 49] {
        let costs = Costs::NONE.start_cost(Kind::Proxy, millis(100));
        let mut mesh = met(Mesh::seed(6).nodes(2).engines(&[0]).costs(costs));
        let client = mesh.ask(1, Ask::new(6).max_tokens(8));
        mesh.run_for(millis(after_ms));
        let who = Address::Proxy(client.request());
        assert_eq!(mesh.phase(1, who), None, "it is being built");
        mesh.stop(1, who, How::Drain);
        mesh.run_for(secs(1));
        assert!(
            !mesh.addresses(1).contains(&who),
            "no ghost has its address"
        );
        assert_eq!(mesh.answer(client).state, State::Broken, "one Down");
        assert_eq!(mesh.phase(1, who), None, "and it does not live on");
        let again = mesh.ask(1, Ask::new(7).max_tokens(8));
        check_text(&finish(&mut mesh, again), 7, 8);
    }
}

#[test]
fn engine_serves_only_after_load_completes() {
    let costs = Costs::NONE.load(secs(40));
    let mut mesh = Mesh::seed(1).nodes(2).engines(&[0]).costs(costs).build();
    mesh.run_for(secs(39));
    assert_eq!(mesh.models(1).len(), 0, "nothing is promised before");
    mesh.run_for(secs(3));
    assert_eq!(mesh.models(1).len(), 1);
    answered(&mut mesh, 1, 1);
}

#[test]
fn engine_resumes_after_brief_stall() {
    let mut mesh = met(Mesh::seed(2).nodes(2).engines(&[0]));
    let client = ask(&mut mesh, 1, 2);
    mesh.run_until(secs(5), |mesh| mesh.drawn(0) == 5);
    mesh.engine(0, EngineFault::Stall(millis(400)));
    mesh.run_for(millis(399));
    assert_eq!(mesh.drawn(0), 5, "it stands still");
    let answer = finish(&mut mesh, client);
    check_text(&answer, 2, TOKENS);
    assert!(
        (400_000..600_000).contains(&answer.pause_us_max),
        "{answer:?}"
    );
    assert_eq!(
        mesh.drawn(0),
        u64::from(TOKENS),
        "and nothing is drawn twice"
    );
}

#[test]
fn client_disconnect_aborts_prefill() {
    let mut mesh = met(Mesh::seed(6).nodes(2).engines(&[0]));
    mesh.engine(0, EngineFault::SlowPrefill(secs(600)));
    let client = mesh.ask(1, Ask::new(6).max_tokens(5));
    mesh.run_for(secs(2));
    assert_eq!(mesh.jobs(0), 1);
    mesh.hang_up(client);
    mesh.run_for(secs(1));
    let boot = mesh.world.nodes[0].boot.as_ref().unwrap();
    assert!(boot.drivers.engines.values().all(Engine::is_idle));
}

#[test]
fn wedged_engine_recovers_when_fault_clears() {
    let mut mesh = met(Mesh::seed(7).nodes(2).engines(&[0]));
    mesh.engine(0, EngineFault::Wedge);
    let client = ask(&mut mesh, 1, 7);
    mesh.run_for(secs(2));
    assert_eq!((mesh.drawn(0), mesh.answer(client).deltas), (0, 0));
    mesh.engine(0, EngineFault::None);
    mesh.run_for(secs(60));
    answered(&mut mesh, 1, 8);
}

fn report_of(builder: MeshBuilder) -> Report {
    let mut mesh = builder.nodes(6).engines(&[0, 5]).build();
    mesh.run_for(secs(2));
    mesh.ask(1, Ask::new(7).max_tokens(24));
    mesh.run_for(secs(10));
    mesh.report()
}

#[test]
fn bare_mode_changes_only_trace_digest() {
    let whole = report_of(Mesh::seed(7));
    let bare = report_of(Mesh::seed(7).bare());
    assert_ne!(whole.trace, bare.trace);
    let trace = whole.trace;
    assert_eq!(whole, Report { trace, ..bare });
}
