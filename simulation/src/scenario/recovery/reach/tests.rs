//! Tests for the reachability model.

use super::*;
use crate::{Latency, MeshBuilder, PathModel, secs};

const ALL: [NodeIndex; 5] = [0, 1, 2, 3, 4];

/// Four nodes, with node 2 as the provider.
fn four() -> MeshBuilder {
    Mesh::seed(1).nodes(4).engines(&[2])
}

fn core(mesh: &Mesh) -> Core {
    let nodes = mesh.world.plan.nodes;
    Core::new(mesh, &ALL[..nodes], &FaultHistory::default())
}

fn with_relay(builder: MeshBuilder) -> Core {
    let leg = PathModel::new(Latency::new(secs(1), secs(0)));
    core(&builder.relay(leg).build())
}

/// The core after these nodes have changed address.
fn after_moves(builder: MeshBuilder, nodes: &[NodeIndex], moved: &[NodeIndex]) -> Core {
    let fault_history = FaultHistory {
        moved: moved.iter().copied().collect(),
        ..FaultHistory::default()
    };
    Core::new(&builder.build(), nodes, &fault_history)
}

#[test]
fn nat_requires_public_peer_reflection_or_relay() {
    let boxed = || four().nat(1, Nat::PORT_RESTRICTED).nat(2, Nat::FULL_CONE);
    let mesh = boxed().build();
    let apart = core(&mesh);
    assert!(apart.must_meet(0, 3) && apart.must_meet(1, 0) && apart.must_meet(3, 2));
    assert!(!apart.must_meet(1, 2));
    assert_eq!(apart.is_served(&mesh, 1), None);
    assert_eq!(apart.is_served(&mesh, 3), Some(true));
    assert!(core(&boxed().reflection().build()).must_meet(1, 2));
    let moved = after_moves(boxed().reflection(), &ALL[..4], &[2]);
    assert!(
        !moved.must_meet(1, 2),
        "nobody tells it that its box has another address"
    );
    let doubled = || boxed().reflection().nat(1, Nat::SYMMETRIC);
    assert!(!core(&doubled().build()).must_meet(1, 2));
    assert!(with_relay(doubled()).must_meet(1, 2));
    let blocked = || boxed().nat(3, Nat::UDP_BLOCKED);
    assert!(with_relay(blocked()).must_meet(1, 3));
    assert!(!core(&blocked().build()).must_meet(0, 3));
}

#[test]
fn moved_node_is_found_only_through_owner() {
    let boxed = || four().nat(1, Nat::FULL_CONE);
    assert!(after_moves(boxed(), &ALL[..4], &[2]).must_meet(1, 2));
    let without_owner = after_moves(boxed(), &[1, 2, 3], &[2]);
    assert!(!without_owner.must_meet(1, 2));
    assert!(without_owner.must_meet(2, 3) && without_owner.must_meet(1, 3));
}

#[test]
fn bounded_mesh_must_connect_but_need_not_serve_all() {
    let mut mesh = four().degree(2).build();
    assert_eq!(core(&mesh).is_served(&mesh, 2), Some(true));
    assert_eq!(core(&mesh).is_served(&mesh, 1), None);
    let without = four().engines(&[]).degree(2).build();
    assert_eq!(core(&without).is_served(&without, 1), Some(false));
    assert_eq!(core(&mesh).apart(&mesh).len(), 3);
    mesh.run_for(secs(60));
    assert!(core(&mesh).agrees(&mesh));
    mesh.kill(3);
    assert_eq!(core(&mesh).apart(&mesh), vec![(0, 3)]);
}

#[test]
fn nodes_sharing_nat_connect_and_move_together() {
    let shared = |nat| four().nat_of(&[1, 2], nat).nat(3, Nat::FULL_CONE);
    let mut mesh = shared(Nat::SYMMETRIC).build();
    let apart = core(&mesh);
    assert_eq!(apart.behind_same_nat(1), vec![1, 2]);
    assert!(apart.must_meet(1, 2) && !apart.must_meet(1, 3));
    mesh.run_for(secs(20));
    assert!(apart.agrees(&mesh), "{:?}", apart.apart(&mesh));
    let open = || shared(Nat::FULL_CONE).reflection();
    let together = core(&open().build());
    assert!(together.must_meet(1, 3) && together.must_meet(2, 3));
    let moved = after_moves(open(), &ALL[..4], &[2]);
    assert!(!moved.must_meet(1, 3), "its box moves with its neighbour");
    assert!(moved.must_meet(1, 2));
    let blocked = core(&four().nat_of(&[1, 2], Nat::UDP_BLOCKED).build());
    assert!(!blocked.must_meet(1, 2), "nobody tells them of each other");
}

#[test]
fn private_address_collision_misdirects_dials() {
    let five = || {
        let boxed = Mesh::seed(1).nodes(5).nat_of(&[1, 2], Nat::FULL_CONE);
        boxed.nat_of(&[3, 4], Nat::FULL_CONE).reflection()
    };
    let misled = core(&five().build());
    assert!(!misled.must_meet(1, 4) && !misled.must_meet(4, 1));
    assert!(!misled.must_meet(2, 3));
    // In these pairs, the colliding private address is the dialler's own.
    assert!(misled.must_meet(1, 3) && misled.must_meet(2, 4));
    assert!(!with_relay(five()).must_meet(1, 4));
    // The neighbour with the colliding address is not in the core, so it cannot reply.
    assert!(after_moves(five(), &[0, 1, 4], &[]).must_meet(1, 4));
}

#[test]
fn members_drop_revoked_peer_once_notified() {
    let mut mesh = four().build();
    mesh.run_for(secs(20));
    let without = |mesh: &Mesh, node| {
        let fault_history = FaultHistory {
            revoked: BTreeSet::from([node]),
            ..FaultHistory::default()
        };
        Core::new(mesh, &ALL[..4], &fault_history)
    };
    let core = without(&mesh, 2);
    assert_eq!(
        (&core.members[..], &core.revoked[..]),
        (&[0, 1, 3][..], &[2][..])
    );
    assert!(core.agrees(&mesh), "nobody has been told");
    assert_eq!(core.is_served(&mesh, 1), None);
    mesh.revoke(2);
    mesh.run_for(secs(2));
    assert!(core.agrees(&mesh), "{:?}", core.wrongly_met(&mesh));
    assert_eq!(core.is_served(&mesh, 1), Some(false));
    assert_eq!(core.is_served(&mesh, 2), Some(true), "it serves itself");
    let other = without(&mesh, 1);
    mesh.cut(&[0], &[1, 3]);
    mesh.run_for(secs(20));
    mesh.revoke(1);
    mesh.run_for(secs(1));
    assert!(mesh.knows_revoked(0, 1) && !mesh.knows_revoked(3, 1));
    assert!(
        mesh.is_active(3, 1) && other.wrongly_met(&mesh).is_empty(),
        "nobody told it"
    );
    mesh.heal();
    mesh.run_until(secs(60), |mesh| mesh.knows_revoked(3, 1));
    mesh.run_for(secs(1));
    assert!(!mesh.is_active(3, 1) && other.wrongly_met(&mesh).is_empty());
}
