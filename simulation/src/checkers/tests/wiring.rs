//! Tests that checker violations reach the code that runs the simulation.

use super::intercept;
use crate::Mesh;
use crate::swarm::Plan;
use messages::observer::{FactKey, Input as Observed};
use messages::{Address, DeviceId, Message};

/// Makes the router write a device fact, which only the worker may do. Has no other effect.
pub(crate) fn plant(mesh: &mut Mesh) {
    intercept(mesh, |_, who, message| {
        if let Message::Observer(Observed::Fact(key, _)) = message
            && who == Address::Router
        {
            *key = FactKey::Device(DeviceId(0));
        }
        true
    });
}

/// The resulting violation.
pub(crate) const SAID: &str = "single writer: router told observer what is not its to write";

#[test]
fn violation_fails_swarm_seed_only_when_checked() {
    let mut plan = Plan::draw(5);
    let output = plan.run_watched(plant).failures;
    assert!(output.iter().any(|it| it.contains(SAID)), "{output:?}");
    plan.checked = false;
    assert_eq!(plan.run_watched(plant).failures, Vec::<String>::new());
    plan.checked = true;
    let (checked, report) = (plan.run(), plan.run().report);
    plan.checked = false;
    assert_eq!(checked.failures, Vec::<String>::new());
    assert_eq!(plan.run().report, report, "who looks on changes nothing");
}
