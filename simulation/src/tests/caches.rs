//! Tests of KV cache migration for long conversations: its cost, with and without faults.

use super::{check_text, met};
use crate::drivers::engine::caches::TOKEN_BYTES;
use crate::{Answer, Ask, ClientId, Latency, Mesh, Micros, PathModel, millis, secs};
use kernel::scripted::BYTES_PER_TOKEN;
use messages::{Address, DeviceId};

const ASKER: usize = 0;
const ANSWER: u32 = 300;

/// Builds a requester and two identical providers, with path bandwidth in Mbit/s.
fn house(seed: u64, megabits: u64, token: Micros) -> Mesh {
    let path = PathModel {
        bytes_per_sec: Some(megabits * 125_000),
        ..PathModel::new(Latency::new(Micros(500), Micros(100)))
    };
    let builder = Mesh::seed(seed).nodes(3).engines(&[1, 2]).path(path);
    let mut builder = builder.step(millis(10)).untraced();
    builder.prefill = [(1, token), (2, token)].into();
    met(builder)
}

fn ask(mesh: &mut Mesh, tokens: usize, turn: u32, answer: u32) -> ClientId {
    let ask = Ask::new(1).max_tokens(answer).turn(0, turn);
    mesh.ask(ASKER, ask.document(tokens * BYTES_PER_TOKEN))
}

/// Runs until the first token. Returns the active provider and the other one.
fn begin(mesh: &mut Mesh, client: ClientId) -> (usize, usize) {
    assert!(mesh.run_until(secs(600), |mesh| mesh.answer(client).first_us.is_some()));
    let source = mesh.index(mesh.answer(client).served_by.unwrap()).unwrap();
    (source, 3 - source)
}

fn finish(mesh: &mut Mesh, client: ClientId) -> Answer {
    assert!(mesh.run_until(secs(900), |mesh| !mesh.answer(client).is_open()));
    assert_eq!(mesh.violations(), []);
    mesh.answer(client)
}

fn fact(mesh: &Mesh, node: usize, name: &str) -> u64 {
    let facts = mesh.facts(node, Address::Worker(DeviceId(0)));
    facts
        .iter()
        .find(|it| it.0 == name)
        .map_or(0, |it| it.1.parse().unwrap())
}

/// Pauses a node and records it as a fault, so that the checkers allow a second prefill.
fn pause(mesh: &mut Mesh, node: usize) {
    mesh.world.show(0, &crate::checkers::Seen::Fault);
    mesh.pause(node, true);
}

#[test]
fn handover_latency_is_near_best_of_copy_and_prefill() {
    // Prefill speeds of a CPU and a GPU.
    for (tokens, token) in [
        (4_000, millis(7)),
        (12_000, millis(7)),
        (4_000, Micros(200)),
        (12_000, Micros(200)),
    ] {
        for megabits in [5, 20, 50, 100, 300, 1_000, 10_000] {
            let mut mesh = house(megabits, megabits, token);
            let first = ask(&mut mesh, tokens, 0, 2);
            let (source, _) = begin(&mut mesh, first);
            let reading = finish(&mut mesh, first).first_us.unwrap();
            // Baseline with a warm cache: sending the prompt and prefilling its new tokens.
            let second = ask(&mut mesh, tokens, 1, 2);
            let at_home = finish(&mut mesh, second).first_us.unwrap();
            pause(&mut mesh, source);
            mesh.run_for(secs(1));
            let third = ask(&mut mesh, tokens, 2, 2);
            let took = finish(&mut mesh, third).first_us.unwrap();
            let copying = at_home + tokens as u64 * TOKEN_BYTES * 8 / megabits;
            let ratio = took as f64 / copying.min(reading) as f64;
            eprintln!("{tokens} tokens, {token} each, {megabits} Mbit: {ratio:.3}");
            assert!(
                ratio <= 1.2,
                "{took} µs; copying {copying}, reading {reading}"
            );
        }
    }
}

#[test]
fn cache_copy_on_slow_path_does_not_stall_tokens() {
    let path = PathModel {
        bytes_per_sec: Some(20 * 125_000),
        ..PathModel::new(Latency::new(millis(10), millis(1)))
    };
    let builder = Mesh::seed(1).nodes(2).engines(&[0, 1]).path(path);
    let mut builder = builder.step(millis(30)).untraced();
    builder.prefill = [(0, millis(30)), (1, millis(30))].into();
    let mut mesh = met(builder);
    // The requester takes over later, so tokens and cache chunks share one path.
    mesh.world.show(0, &crate::checkers::Seen::Fault);
    mesh.unload(ASKER);
    let client = ask(&mut mesh, 1_000, 0, 600);
    begin(&mut mesh, client);
    mesh.kill_actor(ASKER, Address::Engine(DeviceId(0)));
    mesh.run_for(secs(2));
    pause(&mut mesh, 1);
    assert!(mesh.run_until(secs(30), |mesh| fact(mesh, ASKER, "caches copied") == 1));
    // A decode step takes 60 ms. Sending the whole cache at once would block the path for 13 s.
    let gap = mesh.answer(client).gap_us_max;
    assert!(gap < 250_000, "{gap} µs");
    check_text(&finish(&mut mesh, client), 1, 600);
}

type Fault = fn(&mut Mesh, usize, usize);

/// Faults to inject into a migration, given its source and target.
const FAULTS: [(&str, Fault); 8] = [
    ("source dies", |mesh, source, _| mesh.kill(source)),
    ("target dies", |mesh, _, target| mesh.kill(target)),
    ("asker dies", |mesh, _, _| mesh.kill(ASKER)),
    ("path is cut", |mesh, source, target| {
        mesh.cut(&[source], &[target])
    }),
    ("source's worker dies", |mesh, source, _| {
        mesh.kill_actor(source, Address::Worker(DeviceId(0)));
    }),
    ("target's worker dies", |mesh, _, target| {
        mesh.kill_actor(target, Address::Worker(DeviceId(0)));
    }),
    ("target is paused", |mesh, _, target| {
        mesh.pause(target, true)
    }),
    ("source stops", |mesh, source, _| mesh.drain(source)),
];

#[test]
fn migration_fault_costs_at_most_one_prefill_and_cleans_up() {
    for (name, fault) in FAULTS {
        // The copy takes about half a second.
        for after in [0, 30, 33, 36, 40, 60, 300, 540, 570, 600, 640, 700] {
            let mut mesh = house(after, 1_000, millis(3));
            let client = ask(&mut mesh, 2_000, 0, ANSWER);
            let (source, target) = begin(&mut mesh, client);
            pause(&mut mesh, source);
            mesh.run_for(millis(after));
            fault(&mut mesh, source, target);
            let answer = finish(&mut mesh, client);
            // After the handover, the target is the only provider.
            let may_fail = name == "asker dies" || name.starts_with("target") && after > 500;
            if !may_fail || matches!(answer.state, crate::State::Finished { .. }) {
                eprintln!("{name} after {after} ms");
                check_text(&answer, 1, ANSWER);
                let most = answer.first_us.unwrap() * 6 / 5 + 2_000_000;
                assert!(answer.gap_us_max <= most, "{answer:?}");
            }
            mesh.run_for(secs(30));
            for node in [source, target].into_iter().filter(|it| mesh.is_up(*it)) {
                let left = (fact(&mesh, node, "copies"), mesh.jobs(node));
                assert_eq!(left, (0, 0), "{name} after {after} ms");
            }
        }
    }
}

#[test]
fn standby_catches_up_when_copy_outlasts_response() {
    let mut mesh = house(1, 300, millis(7));
    mesh.world.show(0, &crate::checkers::Seen::Fault);
    mesh.standby(ASKER, true);
    let first = ask(&mut mesh, 4_000, 0, 4);
    let (source, target) = begin(&mut mesh, first);
    let reading = finish(&mut mesh, first).first_us.unwrap();
    mesh.run_for(secs(5));
    assert_eq!(fact(&mesh, target, "caches copied"), 1);
    assert!(
        !mesh
            .addresses(ASKER)
            .iter()
            .any(|it| matches!(it, Address::Proxy(_)))
    );
    mesh.kill(source);
    mesh.run_for(secs(20));
    let second = ask(&mut mesh, 4_000, 1, 4);
    let took = finish(&mut mesh, second).first_us.unwrap();
    assert!(took < reading / 10, "{took} µs of {reading}");
}

#[test]
fn requester_acts_as_standby_unless_paused() {
    for is_paused in [false, true] {
        let mut builder = Mesh::seed(1)
            .nodes(2)
            .engines(&[0, 1])
            .step(millis(10))
            .untraced();
        builder.prefill = [(0, millis(3)), (1, millis(3))].into();
        let mut mesh = met(builder);
        mesh.world.show(0, &crate::checkers::Seen::Fault);
        mesh.standby(ASKER, true);
        mesh.pause(ASKER, is_paused);
        // The requester has no model loaded when the request starts.
        mesh.unload(ASKER);
        let client = ask(&mut mesh, 2_000, 0, 1_000);
        mesh.run_for(secs(1));
        mesh.kill_actor(ASKER, Address::Engine(DeviceId(0)));
        mesh.kill_actor(ASKER, Address::Router);
        check_text(&finish(&mut mesh, client), 1, 1_000);
        assert_eq!(fact(&mesh, ASKER, "caches copied"), u64::from(!is_paused));
    }
}
