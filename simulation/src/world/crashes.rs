//! Power failures, process exits, and crashes part-way through a step's effects. No interleaving of
//! whole steps can reproduce such a crash.

use super::World;
use crate::checkers::Seen;
use crate::event::{Instance, NodeIndex};
use kernel::{Effect, Exit, Source};
use messages::Address;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Victim {
    /// The whole node loses power.
    Node,
    /// The actor executing the step.
    Stepping,
    Other(Address),
}

/// Triggers a crash after a given number of a node's effects.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Trip {
    pub(crate) node: NodeIndex,
    /// The number of effects left before the crash.
    pub(crate) effects: u64,
    pub(crate) victim: Victim,
}

/// Returns the actor that crashes in place of `who`: streams belong to the transport.
pub(super) const fn whole(who: Address) -> Address {
    if matches!(who, Address::Stream(_)) {
        Address::Transport
    } else {
        who
    }
}

impl World {
    /// Returns how many of these effects precede the next crash, and its victim.
    fn next_trip(&mut self, node: NodeIndex, effects: usize) -> Option<(usize, Victim)> {
        let count = effects as u64;
        let here = self.trips.iter().enumerate();
        let touched = here
            .filter(|(_, trip)| trip.node == node && trip.effects < count)
            .min_by_key(|(_, trip)| trip.effects)
            .map(|(at, _)| at);
        let touched = touched.map(|at| self.trips.swap_remove(at));
        let passed = touched.map_or(count, |trip| trip.effects);
        for trip in self.trips.iter_mut().filter(|trip| trip.node == node) {
            trip.effects = trip.effects.saturating_sub(passed);
        }
        touched.map(|trip| (passed as usize, trip.victim))
    }

    /// Cuts a node's power, tearing any disk write in progress.
    pub(crate) fn lose_power(&mut self, node: NodeIndex) {
        let place = &mut self.nodes[node];
        if let Some(boot) = &place.boot {
            let writing = boot.drivers.store.writing();
            let lost = place.disk.report().lost;
            place.disk.lose_power(writing, &mut self.power_cut_rng);
            if place.disk.report().lost > lost {
                self.plan.apps.forget(node);
            }
        }
        self.go_down(node);
    }

    /// Tears down a node whose process has exited for any reason.
    pub(crate) fn go_down(&mut self, node: NodeIndex) {
        self.show(node, &Seen::Dies);
        let place = &mut self.nodes[node];
        if let Some(boot) = place.boot.take() {
            place.past.extend(boot.drivers.gateway.cut_off());
        }
        place.frozen = None;
        place.clock.resume(self.time);
        self.network.silence(self.time, node, true);
        self.network.died(self.time, node);
        self.schedule_network();
    }

    /// Applies a step's effects, injecting any crashes due among them. The remaining effects are
    /// dropped if the actor itself crashes. Drivers call this once per effect.
    pub(super) fn apply_step(
        &mut self,
        node: NodeIndex,
        (who, incarnation): Instance,
        mut effects: Vec<Effect>,
    ) {
        let source = Source::Actor(who, incarnation);
        while let Some((before, victim)) = self.next_trip(node, effects.len()) {
            let rest = effects.split_off(before);
            self.apply(node, source, effects);
            effects = rest;
            let victim = match victim {
                Victim::Node => return self.lose_power(node),
                Victim::Stepping => whole(who),
                Victim::Other(other) => other,
            };
            self.crash(node, victim);
            if victim == whole(who) {
                return;
            }
        }
        self.apply(node, source, effects);
    }

    /// Crashes an actor or driver. Returns whether it was alive.
    pub(crate) fn crash(&mut self, node: NodeIndex, who: Address) -> bool {
        let Some(boot) = &mut self.nodes[node].boot else {
            return false;
        };
        let Some(incarnation) = boot.switchboard.live(who) else {
            return false;
        };
        let instance = (who, incarnation);
        boot.executor.halt(instance);
        self.show(node, &Seen::Planned(who));
        self.exited(node, instance, Exit::Killed);
        true
    }
}
