//! Tests of shared prefill: its gain, and its cost when a helper or the path fails.

use super::{check_text, met};
use crate::checkers::tests::intercept;
use crate::mesh::settings::Choice;
use crate::{Ask, ClientId, EngineFault, Latency, Mesh, Micros, PathModel, millis, secs};
use kernel::scripted::BYTES_PER_TOKEN;
use messages::{Address, DeviceId, Message, peer_session};
use std::cell::Cell;
use std::rc::Rc;

const ASKER: usize = 0;
const WORKER: Address = Address::Worker(DeviceId(0));
/// Granite 3.1 1B on two cores.
const GRANITE: Micros = millis(7);
/// The same on one thread: 11,636 tokens then take 438 s, as `make prefill` measured.
const MEASURED: Micros = Micros(14_140);

/// Builds a requester and one provider for each pace, on paths with this many Mbit/s.
fn pool(paces: &[Micros], megabits: u64, is_on: bool) -> Mesh {
    let delay = Micros(if megabits < 1_000 { 1_500 } else { 200 });
    let path = PathModel {
        bytes_per_sec: Some(megabits * 125_000),
        ..PathModel::new(Latency::new(delay, Micros(100)))
    };
    let engines = Vec::from_iter(1..=paces.len());
    let builder = Mesh::seed(1)
        .nodes(1 + paces.len())
        .engines(&engines)
        .path(path);
    let mut builder = builder.step(millis(10)).untraced();
    builder.prefill = (1..).zip(paces.iter().copied()).collect();
    let mut mesh = met(builder);
    mesh.choose(ASKER, &Choice::SharedPrefill(is_on));
    mesh.run_for(secs(1));
    mesh
}

fn ask(mesh: &mut Mesh, tokens: usize, text: u64) -> ClientId {
    let ask = Ask::new(1).max_tokens(8).turn(text, 0);
    mesh.ask(ASKER, ask.document(tokens * BYTES_PER_TOKEN))
}

/// Waits for the answer, and returns the seconds to its first token.
fn first_token(mesh: &mut Mesh, client: ClientId) -> f64 {
    assert!(mesh.run_until(secs(900), |mesh| !mesh.answer(client).is_open()));
    assert_eq!(mesh.violations(), []);
    check_text(&mesh.answer(client), 1, 8);
    mesh.answer(client).first_us.unwrap() as f64 / 1e6
}

fn time(mut mesh: Mesh, tokens: usize) -> f64 {
    let client = ask(&mut mesh, tokens, 0);
    first_token(&mut mesh, client)
}

fn fact(mesh: &Mesh, node: usize, name: &str) -> u64 {
    let facts = mesh.facts(node, WORKER);
    let found = facts.iter().find(|it| it.0 == name);
    found.map_or(0, |it| it.1.parse().unwrap())
}

/// Runs until a request is accepted. Returns its provider.
fn provider(mesh: &mut Mesh, client: ClientId) -> usize {
    assert!(mesh.run_until(secs(10), |mesh| mesh.answer(client).served_by.is_some()));
    mesh.index(mesh.answer(client).served_by.unwrap()).unwrap()
}

#[test]
fn helpers_shorten_prefill_and_never_slow_it() {
    for (computers, token, tokens, megabits, most) in [
        (2, GRANITE, 12_000, 10_000, 0.55),
        (2, GRANITE, 12_000, 160, 0.55),
        (4, GRANITE, 12_000, 1_000, 0.33),
        // Granite's cache is half as large again as the simulated one, so this is 160 Mbit/s.
        (4, MEASURED, 12_000, 106, 0.33),
        (2, millis(1), 12_000, 1_000, 0.6),
        (2, GRANITE, 12_000, 5, 1.05),
        (2, millis(1), 12_000, 20, 1.05),
        (2, Micros(300), 12_000, 160, 1.05),
        (2, GRANITE, 600, 20, 1.1),
        (2, GRANITE, 300, 1_000, 1.01),
    ] {
        let paces = vec![token; computers];
        let [alone, shared] = [false, true].map(|it| time(pool(&paces, megabits, it), tokens));
        let case = format!("{computers} × {token}, {tokens} tokens, {megabits} Mbit/s");
        eprintln!("{case}: {:.3}", shared / alone);
        assert!(
            shared <= most * alone,
            "{case}: {shared} s, alone {alone} s"
        );
    }
}

#[test]
fn helping_measures_a_slower_computer_for_the_next_prompt() {
    let paces = [GRANITE, GRANITE.times(3)];
    let (alone, mut mesh) = (
        time(pool(&paces[..1], 1_000, false), 8_000),
        pool(&paces, 1_000, true),
    );
    mesh.world.show(0, &crate::checkers::Seen::Fault);
    let mut run = |text| {
        // The fast computer becomes the provider.
        mesh.pause(2, true);
        mesh.run_for(secs(1));
        let client = ask(&mut mesh, 8_000, text);
        provider(&mut mesh, client);
        mesh.pause(2, false);
        first_token(&mut mesh, client) / alone
    };
    let (first, second) = (run(0), run(1));
    // The best possible is 0.75.
    assert!(first <= 1.05 && second <= 0.85, "{first}, {second}");
}

type Fault = fn(&mut Mesh, usize, usize);

/// Faults to inject, given the provider and its helper.
const FAULTS: [(&str, Fault); 7] = [
    ("dies", |mesh, _, helper| mesh.kill(helper)),
    ("stops", |mesh, _, helper| mesh.drain(helper)),
    ("is paused", |mesh, _, helper| mesh.pause(helper, true)),
    ("is cut off", |mesh, provider, helper| {
        mesh.cut(&[provider], &[helper])
    }),
    ("loses its worker", |mesh, _, helper| {
        mesh.kill_actor(helper, WORKER);
    }),
    ("hangs", |mesh, _, helper| {
        mesh.engine(helper, EngineFault::Wedge)
    }),
    ("stalls", |mesh, _, helper| {
        mesh.engine(helper, EngineFault::Stall(secs(8)))
    }),
];

#[test]
fn failing_helper_costs_no_more_than_it_has_saved() {
    let alone = time(pool(&[GRANITE; 2], 1_000, false), 3_000);
    for (name, fault) in FAULTS {
        for after in [0, 2, 300, 900, 7_000, 15_000] {
            let mut mesh = pool(&[GRANITE; 2], 1_000, true);
            let client = ask(&mut mesh, 3_000, 0);
            let provider = provider(&mut mesh, client);
            mesh.run_for(millis(after));
            mesh.world.show(0, &crate::checkers::Seen::Fault);
            fault(&mut mesh, provider, 3 - provider);
            let took = first_token(&mut mesh, client);
            let most = 1.05 * alone - 0.7 * after as f64 / 1e3;
            assert!(
                took <= most,
                "the helper {name} after {after} ms: {took} s of {alone} s"
            );
            mesh.run_for(secs(70));
            for node in [1, 2].into_iter().filter(|it| mesh.is_up(*it)) {
                assert_eq!(fact(&mesh, node, "copies"), 0, "{name} after {after} ms");
            }
        }
    }
}

#[test]
fn chain_survives_loss_of_any_helper() {
    let alone = time(pool(&[GRANITE; 4], 1_000, false), 6_000);
    for lost in 1..=3 {
        let mut mesh = pool(&[GRANITE; 4], 1_000, true);
        let client = ask(&mut mesh, 6_000, 0);
        let provider = provider(&mut mesh, client);
        mesh.run_for(secs(5));
        mesh.kill(1 + (provider - 1 + lost) % 4);
        let took = first_token(&mut mesh, client);
        assert!(took <= 0.55 * alone, "helper {lost}: {took} s of {alone} s");
    }
}

#[test]
fn late_helper_copies_the_cache_and_joins() {
    let [alone, shared] = [false, true].map(|is_on| {
        let mut mesh = pool(&[GRANITE; 2], 1_000, false);
        let client = ask(&mut mesh, 12_000, 0);
        let provider = provider(&mut mesh, client);
        mesh.run_for(secs(60));
        mesh.choose(ASKER, &Choice::SharedPrefill(is_on));
        let took = first_token(&mut mesh, client);
        assert_eq!(fact(&mesh, 3 - provider, "caches copied"), u64::from(is_on));
        took - 60.0
    });
    assert!(shared <= 0.6 * alone, "{shared} s of {alone} s");
}

#[test]
fn helper_yields_to_its_own_request() {
    let [idle, helping] = [false, true].map(|is_on| {
        let mut mesh = pool(&[GRANITE; 2], 1_000, is_on);
        let long = ask(&mut mesh, 6_000, 0);
        let provider = provider(&mut mesh, long);
        mesh.run_for(secs(5));
        assert_eq!(fact(&mesh, provider, "batches from helpers") > 0, is_on);
        let own = mesh.ask(3 - provider, Ask::new(1).max_tokens(8));
        let took = first_token(&mut mesh, own);
        first_token(&mut mesh, long);
        took
    });
    assert!(helping <= idle + 1.0, "{helping} s, idle {idle} s");
}

#[test]
fn loaded_pool_loses_no_throughput() {
    let [alone, shared] = [false, true].map(|is_on| {
        let mut mesh = pool(&[GRANITE; 3], 1_000, is_on);
        mesh.world.show(0, &crate::checkers::Seen::Fault);
        let begin = mesh.time();
        let clients = Vec::from_iter((0..9).map(|text| {
            mesh.run_for(millis(700));
            ask(&mut mesh, 3_000, text)
        }));
        clients
            .into_iter()
            .for_each(|it| _ = first_token(&mut mesh, it));
        (mesh.time() - begin) as f64
    });
    assert!(
        shared <= 1.02 * alone,
        "{shared} µs, without helpers {alone} µs"
    );
}

#[test]
fn turning_it_off_stops_working_helpers() {
    let mut mesh = pool(&[GRANITE; 2], 1_000, true);
    let client = ask(&mut mesh, 12_000, 0);
    let provider = provider(&mut mesh, client);
    mesh.run_for(secs(10));
    assert_eq!(fact(&mesh, 3 - provider, "copies"), 1);
    mesh.choose(ASKER, &Choice::SharedPrefill(false));
    mesh.run_for(secs(7));
    assert_eq!(fact(&mesh, 3 - provider, "copies"), 0);
    first_token(&mut mesh, client);
}

#[test]
fn useless_helper_is_not_recruited_again() {
    let mut mesh = pool(&[GRANITE; 2], 2, true);
    let client = ask(&mut mesh, 20_000, 0);
    let provider = provider(&mut mesh, client);
    mesh.run_for(secs(5));
    assert_eq!(fact(&mesh, 3 - provider, "copies"), 1);
    assert!(mesh.run_until(secs(90), |it| fact(it, 3 - provider, "copies") == 0));
    assert!(!mesh.run_until(secs(30), |it| fact(it, 3 - provider, "copies") > 0));
}

#[test]
fn incompatible_helper_is_not_shown_the_next_prompt() {
    let mut mesh = pool(&[GRANITE; 2], 1_000, true);
    mesh.world.show(0, &crate::checkers::Seen::Fault);
    mesh.engine(2, EngineFault::OtherTokens);
    let jobs = Rc::new(Cell::new(0));
    let count = Rc::clone(&jobs);
    intercept(&mut mesh, move |_, _, message| {
        if let Message::Session(.., peer_session::Input::Open { job, .. }) = message {
            count.set(count.get() + u32::from(job.options.assignment.is_some()));
        }
        true
    });
    let helper_jobs = [0, 1].map(|text| {
        mesh.pause(2, true);
        mesh.run_for(secs(1));
        let client = ask(&mut mesh, 6_000, text);
        provider(&mut mesh, client);
        mesh.pause(2, false);
        first_token(&mut mesh, client);
        // Other failures are forgotten by then.
        mesh.run_for(secs(600));
        jobs.take()
    });
    assert_eq!(helper_jobs, [1, 0]);
}
