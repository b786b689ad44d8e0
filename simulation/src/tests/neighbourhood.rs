//! Tests that a mesh stays connected when it outgrows a neighbourhood or a member creates fake
//! identities. Scenario files 80 to 83 cover losing half of the nodes, and sessions in use.

use super::answered;
use crate::{Mesh, MeshBuilder, millis, secs};
use ed25519_dalek::SigningKey;
use messages::roster::Input;
use messages::wire::Introduction;
use messages::{Capabilities, List, Message, Neighbourhood, Stamp};
use std::net::SocketAddr;

/// The high watermark for degree 6.
const HIGH_WATERMARK: usize = 12;

fn fifty(seed: u64) -> MeshBuilder {
    Mesh::seed(seed).nodes(50).degree(6).one_ticket().untraced()
}

#[test]
fn fifty_nodes_form_connected_mesh_with_bounded_degree() {
    for seed in 0..8 {
        let mut mesh = fifty(seed).build();
        mesh.run_for(secs(30));
        let graph = mesh.graph();
        assert!(graph.is_connected(), "seed {seed}: {:?}", graph.parts);
        assert_eq!(graph.sessions.len(), 50);
        assert!(
            graph.least() >= 1 && graph.most() <= HIGH_WATERMARK,
            "seed {seed}: {graph:?}"
        );
        let ends = graph.ends();
        assert!(
            (150..=400).contains(&ends),
            "seed {seed}: {ends} ends of sessions"
        );
        assert_eq!(mesh.crashes(), Vec::<String>::new(), "seed {seed}");
    }
}

#[test]
fn replaces_dead_neighbours_within_30_seconds() {
    for seed in 0..5 {
        let mut mesh = fifty(seed).build();
        mesh.run_for(secs(30));
        let poor = (1..50)
            .min_by_key(|node| mesh.neighbours(*node).len())
            .unwrap();
        for peer in mesh.neighbours(poor) {
            let peer = mesh.index(peer).unwrap();
            mesh.kill(peer);
        }
        let is_alive = |mesh: &Mesh, peer| mesh.index(peer).is_some_and(|at| mesh.is_up(at));
        let alive = |mesh: &Mesh| {
            let peers = mesh.neighbours(poor).into_iter();
            peers.filter(|peer| is_alive(mesh, *peer)).count()
        };
        assert_eq!(alive(&mesh), 0);
        let found = mesh.run_until(secs(30), |mesh| alive(mesh) >= 3);
        assert!(found, "seed {seed}: node {poor} has {}", alive(&mesh));
    }
}

#[test]
fn mesh_below_low_watermark_is_fully_connected() {
    let run = |neighbourhood: Neighbourhood| {
        let builder = Mesh::seed(3).nodes(30).engines(&[7]);
        let mut mesh = builder.neighbourhood(neighbourhood).build();
        mesh.run_for(secs(20));
        mesh.kill(7);
        mesh.run_for(secs(40));
        (mesh.graph(), mesh.report())
    };
    let (graph, report) = run(Neighbourhood::DEFAULT);
    assert_eq!((graph.least(), graph.most()), (28, 28));
    let wide = Neighbourhood::new(200, 800).unwrap();
    assert_eq!(run(wide).1.trace, report.trace);
    let narrow = Neighbourhood::new(20, 80).unwrap();
    assert_ne!(run(narrow).1.trace, report.trace);
}

/// The number of fake identities. Each is a valid member with no running node.
const MINTED: u32 = 96;

/// Builds the introduction of a fake member.
fn minted(mesh: &Mesh, number: u32) -> Introduction {
    let mut seed = [0xee; 32];
    seed[..4].copy_from_slice(&number.to_be_bytes());
    let key = SigningKey::from_bytes(&seed);
    let capabilities = Capabilities {
        addrs: List::truncated([SocketAddr::from(([203, 0, 113, 1], 9))]),
        ..Capabilities::default()
    };
    mesh.introduction(&key, capabilities.encode().ok(), Stamp(1))
}

#[test]
fn fake_members_do_not_partition_mesh() {
    let mut mesh = Mesh::seed(61)
        .nodes(12)
        .engines(&[11])
        .absent(&[8, 9, 10, 11])
        .one_ticket()
        .untraced()
        .build();
    mesh.run_for(secs(3));
    // Node 2 introduces fake members to its peers, which pass them on to every node.
    let from = mesh.id(2);
    for number in 0..MINTED {
        let to = [0, 1, 3, 4, 5, 6, 7][number as usize % 7];
        let entries = List::truncated([minted(&mesh, number)]);
        let message = Message::Roster(mesh.network(), Input::Introduced { from, entries });
        mesh.tell(to, message);
        mesh.run_for(millis(20));
    }
    mesh.run_for(secs(30));
    // Late joiners still connect to everyone, even though the fake members are dialled forever.
    for late in [8, 9, 10, 11] {
        mesh.start(late);
    }
    mesh.run_for(secs(20));
    assert_eq!(mesh.crashes(), Vec::<String>::new());
    assert_eq!(mesh.graph().least(), 11);
    answered(&mut mesh, 8, 8);
}
