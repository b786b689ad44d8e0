//! Tests of network-wide limits and of an owner leaving the network.

use super::*;
use messages::gossip_store::AdminRequest as Records;
use messages::observer::{Asker, Input as Observer};
use messages::{Address, SharedLimit, Wall, catalog_publisher};

/// Builds a mesh in which Anna and Ben are providers and Carla has two computers.
fn family(seed: u64) -> Mesh {
    let mut mesh = begun(seed);
    let_in(&mut mesh, ANNA, "ben", BEN);
    let_in(&mut mesh, ANNA, "carla", CARLAS_LAPTOP);
    let_in(&mut mesh, ANNA, "Carla", CARLAS_DESKTOP);
    mesh
}

fn limit_carla(mesh: &mut Mesh, by: usize, most: u64) {
    let limit = Some(Limit {
        requests_per_day: Some(most),
        tokens_per_day: None,
    });
    let chosen = Wall(most + 1);
    let fact = lending::limit_fact(
        Some(&"carla".into()),
        &SharedLimit {
            chosen,
            limit,
            ..SharedLimit::default()
        },
    );
    mesh.ask_records(by, Records::Publish(vec![fact]));
    mesh.run_for(secs(3));
}

/// Sends requests, letting usage counts propagate after each. Returns how many were served.
fn served(mesh: &mut Mesh, node: usize, requests: usize) -> usize {
    let is_served = |_: &usize| {
        let client = ask(mesh, node, 7);
        let state = finish(mesh, client).state;
        mesh.run_for(secs(4));
        !matches!(state, State::Failed(_))
    };
    (0..requests).filter(is_served).count()
}

#[test]
fn limit_spans_all_providers_and_survives_crashes() {
    for seed in 0..3 {
        let mut mesh = family(seed);
        limit_carla(&mut mesh, ANNA, 3);
        pause(&mut mesh, BEN, true);
        assert_eq!(served(&mut mesh, CARLAS_LAPTOP, 2), 2);
        pause(&mut mesh, BEN, false);
        mesh.kill(ANNA);
        for actor in [Address::Lender, Address::GossipStore(mesh.network)] {
            mesh.kill_actor(BEN, actor);
        }
        mesh.run_for(secs(30));
        assert_eq!(served(&mut mesh, CARLAS_DESKTOP, 2), 1);
        for node in [BEN, ANNA] {
            mesh.kill(BEN);
            mesh.start(BEN);
            if node == ANNA {
                mesh.start(ANNA);
            }
            mesh.run_for(secs(60));
            let why = failure_of(&mut mesh, CARLAS_LAPTOP);
            assert!(
                matches!(&why, Failure::Limited(it) if it.most == 3),
                "{why}"
            );
        }
    }
}

#[test]
fn each_partition_serves_at_most_remaining_quota() {
    let mut mesh = family(1);
    limit_carla(&mut mesh, ANNA, 3);
    assert_eq!(served(&mut mesh, CARLAS_LAPTOP, 1), 1);
    mesh.cut(&[ANNA, CARLAS_LAPTOP], &[BEN, CARLAS_DESKTOP]);
    mesh.run_for(secs(30));
    assert_eq!(served(&mut mesh, CARLAS_LAPTOP, 3), 2);
    assert_eq!(served(&mut mesh, CARLAS_DESKTOP, 1), 1);
    heal(&mut mesh);
    assert_eq!(served(&mut mesh, CARLAS_DESKTOP, 1), 0);
    assert_eq!(mesh.crashes(), Vec::<String>::new());
}

#[test]
fn only_owner_limit_applies_and_stricter_local_limit_wins() {
    let mut mesh = family(2);
    limit_carla(&mut mesh, ANNA, 3);
    limit_carla(&mut mesh, CARLAS_LAPTOP, 1_000);
    mesh.limit(BEN, Some(1));
    pause(&mut mesh, ANNA, true);
    assert_eq!(served(&mut mesh, CARLAS_LAPTOP, 2), 1);
    pause(&mut mesh, ANNA, false);
    assert_eq!(served(&mut mesh, CARLAS_LAPTOP, 3), 2);
    assert_eq!(mesh.crashes(), Vec::<String>::new());
}

fn lists_anna(mesh: &mut Mesh, node: usize) -> bool {
    let (query, asker) = (QueryId(1), Asker::Control);
    mesh.tell(node, Message::Observer(Observer::Query { query, asker }));
    mesh.run_for(secs(1));
    let printed = &mesh.world.nodes[node].reasons.as_ref().unwrap().printed;
    let Some(Answer::Snapshot(snapshot)) = printed.last() else {
        panic!("no snapshot")
    };
    let mut members = snapshot.members().flat_map(|(_, it)| &it.members);
    members.any(|it| it.node == mesh.id(ANNA))
}

#[test]
fn owner_departure_reaches_offline_members() {
    let mut mesh = family(3);
    mesh.run_for(secs(120));
    mesh.kill(CARLAS_LAPTOP);
    let depart = catalog_publisher::Input::Depart;
    mesh.tell(ANNA, Message::Publisher(mesh.network, depart));
    mesh.run_for(secs(1));
    assert!(lists_anna(&mut mesh, BEN), "she is still connected");
    mesh.kill(ANNA);
    mesh.run_for(secs(60));
    mesh.kill(BEN);
    mesh.start(BEN);
    mesh.start(CARLAS_LAPTOP);
    mesh.run_for(secs(60));
    for node in [BEN, CARLAS_LAPTOP, CARLAS_DESKTOP] {
        assert!(!lists_anna(&mut mesh, node), "{node}");
    }
}

#[test]
fn new_provider_enforces_limit_of_absent_owner() {
    for has_left in [false, true] {
        let mut mesh = begun(4);
        let_in(&mut mesh, ANNA, "dora", DORA);
        let_in(&mut mesh, ANNA, "carla", CARLAS_LAPTOP);
        limit_carla(&mut mesh, ANNA, 2);
        if has_left {
            let depart = catalog_publisher::Input::Depart;
            mesh.tell(ANNA, Message::Publisher(mesh.network, depart));
            mesh.run_for(secs(1));
        }
        mesh.kill(ANNA);
        mesh.run_for(secs(60));
        let_in(&mut mesh, DORA, "ben", BEN);
        mesh.run_for(secs(60));
        assert_eq!(served(&mut mesh, CARLAS_LAPTOP, 3), 2, "{has_left}");
    }
}

#[test]
fn new_limit_counts_pre_restart_usage_exactly_once() {
    let mut mesh = family(1);
    let restart = |mesh: &mut Mesh| {
        for node in [ANNA, BEN] {
            mesh.run_for(secs(10));
            mesh.kill(node);
            mesh.start(node);
        }
        mesh.run_for(secs(60));
    };
    assert_eq!(served(&mut mesh, CARLAS_LAPTOP, 5), 5);
    restart(&mut mesh);
    limit_carla(&mut mesh, ANNA, 5);
    assert_eq!(served(&mut mesh, CARLAS_DESKTOP, 1), 0);
    restart(&mut mesh);
    limit_carla(&mut mesh, ANNA, 7);
    assert_eq!(served(&mut mesh, CARLAS_DESKTOP, 3), 2);
}
