//! Restarts and their budget, which is spent after the fourteenth failure in a row.

use super::{caught, caught_after, met};
use crate::checkers::Seen;
use crate::{Mesh, millis, secs};
use kernel::{Effect, Exit, How, TraceEvent};
use messages::Address;

/// The failures in a row after which an actor is not restarted for a minute.
const FAILURES: usize = 14;

/// A mesh whose first node has a router that has crashed this often in a row.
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
    // Its supervisor forgets it and its earlier failures.
    mesh.stop(0, Address::Router, How::Kill);
    let plan = tree::Plan {
        networks: Vec::new(),
        workers: Vec::new(),
        machine: messages::catalog_publisher::Machine::default(),
        control: false,
        lan: false,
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
fn a_supervisor_that_keeps_its_budget_is_not_blamed() {
    let mut mesh = dying(FAILURES);
    mesh.run_for(secs(59));
    assert!(!mesh.is_alive(0, Address::Router), "its budget is spent");
    mesh.run_for(secs(2));
    assert!(mesh.is_alive(0, Address::Router), "it is tried again");
    mesh.assert_clean();
}

#[test]
fn a_restart_that_does_not_wait_is_caught() {
    for (failures, waited, what) in [
        (4, millis(0), "early after failure 4"),
        // The fourteenth failure in a row has a longer wait than the thirteenth.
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
fn a_next_try_that_does_not_come_after_the_minute_is_caught() {
    let mut mesh = dying(FAILURES);
    mesh.stop(0, Address::Router, How::Kill);
    mesh.run_for(secs(65));
    mesh.assert_clean();
    let what = "router ended and was not started again";
    caught_after(&mut mesh, secs(10), "supervision", what);
}

#[test]
fn a_node_that_stood_still_is_given_time() {
    // These moments are around the time at which the observer must be up again.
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
fn an_actor_that_is_not_started_again_is_caught() {
    let mut mesh = met(Mesh::seed(6).nodes(2));
    mesh.kill_actor(0, Address::Observer);
    mesh.run_for(secs(20));
    mesh.assert_clean();
    // Its supervisor forgets it.
    mesh.kill_actor(0, Address::Observer);
    mesh.stop(0, Address::Observer, How::Kill);
    let what = "ended and was not started again";
    caught_after(&mut mesh, secs(20), "supervision", what);
}

#[test]
fn an_actor_that_is_silently_gone_is_caught() {
    let mut mesh = met(Mesh::seed(6).nodes(2));
    let boot = mesh.world.nodes[0].boot.as_mut().unwrap();
    boot.mailboxes.remove(&Address::Router);
    let what = "router is gone, and nobody was told";
    caught_after(&mut mesh, secs(3), "supervision", what);
}

#[test]
fn a_crash_that_nobody_planned_is_caught() {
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
fn a_second_start_of_a_live_actor_is_caught() {
    let mut mesh = met(Mesh::seed(8).nodes(2));
    let boot = mesh.world.nodes[0].boot.as_ref().unwrap();
    let incarnation = boot.switchboard.live(Address::Router).unwrap();
    let again = Seen::Step(Address::Router, incarnation, &TraceEvent::Start);
    mesh.world.show(0, &again);
    let what = "router was started while it lived";
    caught(&mesh, "supervision", what);
}

#[test]
fn a_switchboard_that_contradicts_itself_is_caught() {
    // The next wait for a restart is longer than the time between two checks.
    let mut mesh = dying(10);
    // An actor that waits for its restart becomes a leaf, and its restart stays scheduled.
    let boot = mesh.world.nodes[0].boot.as_mut().unwrap();
    boot.switchboard.leaf_up(Address::Router);
    let what = "the switchboard's tables contradict each other";
    caught_after(&mut mesh, secs(2), "supervision", what);
}
