//! Checks that bare machines produce the same trace as real hosts under real supervisors, and as
//! machines saved and reloaded after every step. Scenario files with `hosts = true` also check
//! this, but none stops actors before they start or kills every kind of actor.

use super::{TOKENS, finish};
use crate::{Ask, ClientId, Costs, InputClass, Kind, Mesh, MeshBuilder, Report, millis, secs};
use kernel::How;
use messages::Address;

/// Sends `count` requests, 10 ms apart, alternating between nodes 1 and 2.
fn crowd(mesh: &mut Mesh, count: usize) -> Vec<ClientId> {
    let ask = |n: usize| {
        let client = mesh.ask(1 + n % 2, Ask::new(n as u64).max_tokens(300));
        mesh.run_for(millis(10));
        client
    };
    (0..count).map(ask).collect()
}

/// Slow inputs fill mailboxes. Slow starts let stops and power cuts hit children before they run.
fn slow_starts(builder: MeshBuilder) -> Report {
    let costs = Costs::NONE
        .input(Kind::Proxy, InputClass::Data, millis(8))
        .input(Kind::Session, InputClass::Deadline, millis(5))
        .start_cost(Kind::Proxy, millis(30))
        .start_cost(Kind::Session, millis(200))
        .start_cost(Kind::Router, millis(100))
        .load(secs(1));
    let builder = builder.costs(costs).shuffled().step(millis(1));
    let mut mesh = builder.nodes(3).engines(&[0, 2]).build();
    mesh.run_for(secs(3));
    for round in 0..6 {
        // Pick a request sent to node 1 either 50, 30 or 10 ms ago.
        let dying = crowd(&mut mesh, 5)[round % 3 * 2].request();
        mesh.kill_actor(1, Address::Router);
        mesh.stop(1, Address::Proxy(dying), How::Kill);
    }
    mesh.kill(2);
    mesh.start(2);
    crowd(&mut mesh, 2);
    mesh.kill(2);
    mesh.start(2);
    crowd(&mut mesh, 8);
    mesh.run_for(secs(10));
    mesh.report()
}

fn killed_actors(builder: MeshBuilder) -> Report {
    let costs = Costs::drawn(&mut kernel::Entropy::from_number(5));
    let mut mesh = builder.costs(costs).nodes(3).engines(&[0, 2]).build();
    mesh.run_for(secs(1));
    let client = mesh.ask(1, Ask::new(6).max_tokens(TOKENS));
    for round in 0..24 {
        mesh.run_for(millis(60));
        let addresses = mesh.addresses(round % 3);
        let victim = addresses[round * 5 % addresses.len()];
        if !matches!(victim, Address::Proxy(_) | Address::Stream(_)) {
            mesh.kill_actor(round % 3, victim);
        }
    }
    finish(&mut mesh, client);
    mesh.run_for(secs(5));
    mesh.report()
}

#[track_caller]
fn check(world: fn(MeshBuilder) -> Report) {
    for seed in [1, 2] {
        let machines = world(Mesh::seed(seed));
        assert_eq!(machines, world(Mesh::seed(seed).hosts()), "seed {seed}");
        let saved = world(Mesh::seed(seed).saved());
        assert_eq!(machines, saved, "seed {seed}, saved after each step");
    }
}

#[test]
fn slow_start_traces_match_across_tiers() {
    check(slow_starts);
}

#[test]
fn actor_kill_traces_match_across_tiers() {
    check(killed_actors);
}
