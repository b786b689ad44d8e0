//! Tests for restarts and the restart budget of fourteen consecutive failures.

use super::{caught, caught_after, met};
use crate::checkers::Seen;
use crate::{Mesh, millis, secs};
use kernel::{Effect, Exit, How, TraceEvent};
use messages::Address;

/// After this many consecutive failures, an actor is parked for a minute.
const FAILURES: usize = 14;

/// Builds a mesh in which node 0's router has crashed `failures` times in a row.
fn dying(failures: usize) -> Mesh {
    let mut mesh = met(Mesh::seed(8).nodes(2));
    for _ in 0..failures {
        let back = mesh.run_until(secs(3), |mesh| mesh.is_alive(0, Address::Router));
        assert!(back && mesh.kill_actor(0, Address::Router));
    }
    mesh.assert_clean();
    mesh
}

/// Starts the router as if it had never crashed.
fn start(mesh: &mut Mesh) {
    // Make the supervisor forget the router and its failure count.
    mesh.stop(0, Address::Router, How::Kill);
    let plan = tree::TreeConfig {
        networks: Vec::new(),
        workers: Vec::new(),
        machine: messages::catalog_publisher::Machine::default(),
        control: false,
        lan: false,
        placer: false,
        library_hub: None,
        downloads: false,
        splits: false,
        stages: false,
        steward: false,
        access: false,
        apps: Vec::new(),
    };
    let children = plan.children().into_iter();
    let router = children.filter(|child| child.at == Address::Router);
    let effects = router.map(|child| Effect::Start(std::sync::Arc::new(child)));
    let effects = effects.collect();
    mesh.world.apply(0, kernel::Source::World, effects);
}

#[test]
fn allows_parking_after_budget_is_spent() {
    let mut mesh = dying(FAILURES);
    mesh.run_for(secs(59));
    assert!(!mesh.is_alive(0, Address::Router), "its budget is spent");
    mesh.run_for(secs(2));
    assert!(mesh.is_alive(0, Address::Router), "it is tried again");
    mesh.assert_clean();
}

#[test]
fn catches_restart_before_backoff_expires() {
    for (failures, waited, what) in [
        (4, millis(0), "early after failure 4"),
        // The fourteenth consecutive failure has a longer backoff than the thirteenth.
        (FAILURES, millis(2_100), "router was started 57"),
        (FAILURES, secs(59), "early after failure 0"),
    ] {
        let mut mesh = dying(failures);
        mesh.run_for(waited);
        start(&mut mesh);
        caught_after(&mut mesh, millis(10), "supervision", what);
    }
}

#[test]
fn catches_parked_actor_never_retried() {
    let mut mesh = dying(FAILURES);
    mesh.stop(0, Address::Router, How::Kill);
    mesh.run_for(secs(65));
    mesh.assert_clean();
    let what = "router ended and was not started again";
    caught_after(&mut mesh, secs(10), "supervision", what);
}

#[test]
fn freeze_extends_restart_deadline() {
    // Sweep the freeze duration across the observer's restart deadline.
    for moment in 0..40 {
        let mut mesh = met(Mesh::seed(6).nodes(2));
        mesh.kill_actor(0, Address::Observer);
        mesh.freeze(0);
        mesh.run_for(millis(9_950 + moment * 3));
        mesh.thaw(0);
        mesh.run_for(secs(25));
        mesh.assert_clean();
    }
}

#[test]
fn catches_missing_restart() {
    let mut mesh = met(Mesh::seed(6).nodes(2));
    mesh.kill_actor(0, Address::Observer);
    mesh.run_for(secs(20));
    mesh.assert_clean();
    // Make the supervisor forget the observer.
    mesh.kill_actor(0, Address::Observer);
    mesh.stop(0, Address::Observer, How::Kill);
    let what = "ended and was not started again";
    caught_after(&mut mesh, secs(20), "supervision", what);
}

#[test]
fn catches_silent_actor_exit() {
    let mut mesh = met(Mesh::seed(6).nodes(2));
    let boot = mesh.world.nodes[0].boot.as_mut().unwrap();
    boot.mailboxes.remove(&Address::Router);
    let what = "router is gone, and nobody was told";
    caught_after(&mut mesh, secs(3), "supervision", what);
}

#[test]
fn catches_unplanned_crash() {
    let mut mesh = met(Mesh::seed(7).nodes(2));
    let incarnation = mesh.world.nodes[0].boot.as_ref().unwrap();
    let incarnation = incarnation.switchboard.live(Address::Router).unwrap();
    let exit = Exit::Failed("a broken table".to_owned());
    mesh.world.exited(0, (Address::Router, incarnation), exit);
    caught(
        &mesh,
        "supervision",
        "failed: a broken table, which nobody had planned",
    );
}

#[test]
fn catches_live_actor_started_twice() {
    let mut mesh = met(Mesh::seed(8).nodes(2));
    let boot = mesh.world.nodes[0].boot.as_ref().unwrap();
    let incarnation = boot.switchboard.live(Address::Router).unwrap();
    let again = Seen::Step(Address::Router, incarnation, &TraceEvent::Start);
    mesh.world.show(0, &again);
    let what = "router was started while it lived";
    caught(&mesh, "supervision", what);
}

#[test]
fn catches_inconsistent_switchboard() {
    // After ten failures, the backoff exceeds the interval between checks.
    let mut mesh = dying(10);
    // Turn the router into a leaf while its restart is still scheduled.
    let boot = mesh.world.nodes[0].boot.as_mut().unwrap();
    boot.switchboard.leaf_up(Address::Router);
    let what = "the switchboard's tables contradict each other";
    caught_after(&mut mesh, secs(2), "supervision", what);
}
