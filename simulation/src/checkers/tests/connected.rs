//! Connectivity checks across NATs and in meshes too large to be fully connected.

use super::{caught, caught_if, intercept};
use crate::{Dependence, Latency, Mesh, MeshBuilder, Nat, PathModel, millis, secs};
use messages::Message;
use messages::ports::transport::Command;

/// Drops every dial between two nodes for which `apart` holds.
fn deaf(mesh: &mut Mesh, apart: impl Fn(usize, usize) -> bool + 'static) {
    let nodes = mesh.world.nodes.iter();
    let ids: Vec<_> = nodes.map(|node| node.me).collect();
    let is_apart = move |node, peer| (0..ids.len()).any(|to| ids[to] == peer && apart(node, to));
    intercept(mesh, move |node, _, message| {
        !matches!(
            message,
            Message::Transport(Command::Dial { peer, .. }) if is_apart(node, *peer)
        )
    });
}

/// Starts nodes 1 and 2 after node 0. If `planted`, dials between them are dropped.
fn meet(builder: MeshBuilder, planted: bool) -> Mesh {
    let mut mesh = builder.nodes(3).absent(&[1, 2]).checked().build();
    if planted {
        deaf(&mut mesh, |from, to| from > 0 && to > 0);
    }
    mesh.run_for(secs(1));
    mesh.start(1);
    mesh.start(2);
    mesh.run_for(secs(130));
    assert!(mesh.is_active(1, 0) && mesh.is_active(2, 0));
    mesh
}

#[test]
fn catches_missing_session_when_nat_is_traversable() {
    let nat = |node, nat| move || Mesh::seed(9).nodes(3).nat(node, nat);
    let both = |one, two| move || Mesh::seed(9).nodes(3).nat(1, one).nat(2, two);
    let relay = || PathModel::new(Latency::new(millis(20), millis(2)));
    let worlds: [&dyn Fn() -> MeshBuilder; 6] = [
        // One of the two has a public address.
        &nat(2, Nat::SYMMETRIC),
        &nat(1, Nat::PORT_RESTRICTED),
        &|| nat(1, Nat::FULL_CONE)().reflection(),
        // Both discover their external addresses, and one NAT is full cone.
        &|| both(Nat::FULL_CONE, Nat::PORT_RESTRICTED)().reflection(),
        // A relay works with any NAT.
        &|| both(Nat::SYMMETRIC, Nat::SYMMETRIC)().relay(relay()),
        &|| both(Nat::UDP_BLOCKED, Nat::FULL_CONE)().relay(relay()),
    ];
    for (at, world) in worlds.into_iter().enumerate() {
        let mesh = meet(world(), false);
        assert!(mesh.is_active(1, 2), "world {at}");
        mesh.assert_clean();
        let what = "node 2 can be reached, and there is no session with it";
        caught(&meet(world(), true), "agreement", what);
    }
}

#[test]
fn allows_missing_session_when_nat_traversal_may_fail() {
    let half = Nat {
        mapping: Dependence::Address,
        ..Nat::FULL_CONE
    };
    let both = |one, two| Mesh::seed(9).nodes(3).nat(1, one).nat(2, two);
    for world in [
        // Neither node discovers its external address.
        both(Nat::FULL_CONE, Nat::FULL_CONE),
        // The outcome depends on dial order and timing.
        both(Nat::PORT_RESTRICTED, Nat::PORT_RESTRICTED).reflection(),
        both(Nat::FULL_CONE, Nat::SYMMETRIC).reflection(),
        // Dials may succeed in only one direction.
        Mesh::seed(9).nodes(3).nat(1, half).reflection(),
    ] {
        meet(world, true).assert_clean();
    }
}

/// Partitions a bounded mesh for `spans[0]` seconds, then heals it. After `spans[1]` more seconds
/// the mesh must be connected again, or the checker must report a violation.
fn heal(builder: MeshBuilder, is_off: fn(usize) -> bool, spans: [u64; 2], planted: bool) {
    let mut mesh = builder.checked().build();
    mesh.run_for(secs(20));
    let (off, others): (Vec<_>, Vec<_>) =
        (0..mesh.world.nodes.len()).partition(|node| is_off(*node));
    mesh.cut(&off, &others);
    if planted {
        deaf(&mut mesh, move |from, to| is_off(from) != is_off(to));
    }
    mesh.run_for(secs(spans[0]));
    mesh.heal();
    mesh.run_for(secs(spans[1]));
    assert_eq!(mesh.graph().is_connected(), !planted);
    let what = "can be reached, and no sessions lead to it";
    caught_if(planted, &mesh, "agreement", what);
}

#[test]
fn catches_bounded_mesh_staying_partitioned() {
    for planted in [false, true] {
        // Seed 1 hits the known bug of scenario 83: eight nodes with one neighbour each.
        for seed in [0, 2] {
            let builder = Mesh::seed(seed).nodes(8).degree(2).one_ticket();
            heal(builder, |node| node % 2 == 0, [60, 310], planted);
        }
        let builder = Mesh::seed(7).nodes(10).degree(4).nat(9, Nat::SYMMETRIC);
        heal(builder, |node| node == 9, [20, 370], planted);
    }
}

#[test]
fn allows_missing_session_while_required_relay_is_down() {
    let leg = PathModel::new(Latency::new(millis(20), millis(2)));
    let world = Mesh::seed(9).nodes(3).relay(leg);
    let world = world.nat(1, Nat::SYMMETRIC).nat(2, Nat::SYMMETRIC);
    let mut mesh = world.absent(&[1, 2]).checked().build();
    mesh.relay_gone(true);
    mesh.run_for(secs(1));
    mesh.start(1);
    mesh.start(2);
    mesh.run_for(secs(130));
    assert!(!mesh.is_active(1, 2));
    mesh.assert_clean();
}
