//! A device's processes fit in its memory and load one at a time. None stays frozen, which would
//! leave its model reported as ready but unresponsive.

use super::{Checker, EventContext, Findings, Seen};
use crate::drivers::processes::{DEVICE, Health, MEMORY};
use crate::event::{NodeIndex, Time};
use crate::world::World;
use messages::Address;

/// A probe after 5 s, a 20 s timeout, and 6 s for a last-moment stop request, plus slack for a busy
/// node.
const FROZEN_MAX_US: Time = 40_000_000;

#[derive(Default)]
pub(super) struct Processes {
    /// The last time that a scheduler was unable to act.
    hindered: Time,
}

impl Checker for Processes {
    fn see(&mut self, at: &EventContext, seen: &Seen<'_>, _: &mut Findings) {
        if let Seen::Thaws(_) = seen {
            self.hindered = at.time;
        }
    }

    fn after(&mut self, world: &World, node: NodeIndex, found: &mut Findings) {
        let Some(boot) = &world.nodes[node].boot else {
            return;
        };
        let all = &boot.drivers.processes.all;
        if all.is_empty() || boot.live(Address::Engine(DEVICE)).is_none() {
            return;
        }
        if boot.live(Address::Scheduler(DEVICE)).is_none() || world.nodes[node].frozen.is_some() {
            self.hindered = world.time;
        }
        let taken: u64 = all.values().map(|it| it.bytes).sum();
        if taken > MEMORY {
            found.report(
                node,
                format!("its models take {} GiB of {}", taken >> 30, MEMORY >> 30),
            );
        }
        if all.values().filter(|it| it.is_loading()).count() > 1 {
            found.report(node, "two of its models load at once");
        }
        for it in all.values().filter(|it| it.health == Health::Frozen) {
            if world.time > it.since.max(self.hindered) + FROZEN_MAX_US {
                found.report(
                    node,
                    format!("the frozen process of {} is not replaced", it.name),
                );
            }
        }
    }
}
