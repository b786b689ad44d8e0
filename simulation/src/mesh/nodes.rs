//! Node lifecycle and faults: starting, freezing, draining and crashing, and clock, disk and engine
//! faults.

use super::Mesh;
use super::settings::Cause;
use crate::apps::chat_disk::FolderChange;
use crate::apps::updates::TRIAL;
use crate::checkers::Seen;
use crate::drivers::engine::{Engine, EngineFault};
use crate::drivers::processes::{DEVICE, Process};
use crate::drivers::store::{DiskFault, DiskReport};
use crate::event::{NodeIndex, Time};
use crate::network::{Body, Packet};
use crate::node::{Boot, Drivers};
use crate::world::crashes::{Trip, Victim};
use kernel::{Effect, Source, Switchboard};
use messages::{Address, DeviceId, Micros, Now};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The drain timeout and polling interval of a leaving node, as in production.
const DRAIN_WAIT: Micros = Micros::from_secs(10);
const DRAIN_POLL: Micros = Micros::from_millis(5);

/// One boot of a node that is draining, with `until` as its deadline.
#[derive(Debug)]
pub(crate) struct Leaving {
    node: NodeIndex,
    boot: u64,
    until: Time,
    /// When to next check for remaining work.
    look: Time,
    /// The earliest time to announce the departure. Real streams close only once fully
    /// acknowledged, so the announcement never overtakes a reply.
    confirmed: Time,
    /// Whether its peers have been notified.
    left: bool,
    /// Whether it has stopped for an update, and boots at the next check.
    is_in_trial: bool,
}

impl Mesh {
    /// Whether a node is running, even if frozen.
    #[must_use]
    pub fn is_up(&self, node: NodeIndex) -> bool {
        self.world.nodes[node].boot.is_some()
    }

    /// Whether a node is running but frozen.
    #[must_use]
    pub fn is_frozen(&self, node: NodeIndex) -> bool {
        self.is_up(node) && self.world.nodes[node].frozen.is_some()
    }

    /// How many times a node has booted.
    #[must_use]
    pub fn boot_of(&self, node: NodeIndex) -> u64 {
        self.world.nodes[node].boots
    }

    /// Boots a node that is down. Its key and disk persist across boots.
    pub fn start(&mut self, node: NodeIndex) {
        let place = &mut self.world.nodes[node];
        if place.boot.is_some() {
            return;
        }
        place.boots += 1;
        place.disk.recover();
        let started = place.clock.ticks(self.world.time);
        let number = place.boots;
        let executor = self.world.executor(node);
        self.world.nodes[node].boot = Some(Boot {
            number,
            started,
            starting: BTreeSet::new(),
            switchboard: Switchboard::new(number),
            executor,
            mailboxes: kernel::Directory::default(),
            requests: 0,
            // Each driver is initialised when its first incarnation starts.
            drivers: Drivers::default(),
            outlet: self.world.outlet.take(),
        });
        self.world.network.silence(self.world.time, node, false);
        self.world.show(node, &Seen::Boots);
        self.world.plan.apps.updates.on_boot(node);
        self.issue_ticket(node);
        let children = self.plan(node, number).children();
        let effects = children
            .into_iter()
            .map(|child| Effect::Start(Arc::new(child)))
            .collect();
        self.world.apply(node, Source::World, effects);
    }

    /// Cuts a node's power.
    pub fn kill(&mut self, node: NodeIndex) {
        self.world.lose_power(node);
    }

    /// Makes a stopped node forget the network, like `mesh-node leave`. It rejoins with a new
    /// ticket on its next boot.
    pub fn forget(&mut self, node: NodeIndex) {
        self.world.show(node, &Seen::Spoiled);
        self.world.show(node, &Seen::Replaced);
        self.world.nodes[node].disk.leave(self.network);
        self.world.plan.apps.forget(node);
        let invited = self.clock(self.owner).wall;
        let (times, at) = self.forgot.entry(self.id(node)).or_default();
        (*times, *at) = (*times + 1, invited);
    }

    /// Backs up a node's data folder.
    pub fn copy(&mut self, node: NodeIndex) {
        self.world.nodes[node].disk.copy();
        self.world
            .plan
            .apps
            .change_folder(node, FolderChange::BackUp);
    }

    /// Whether a node is down and has a backup.
    pub(crate) fn can_restore(&self, node: NodeIndex) -> bool {
        !self.is_up(node) && self.world.nodes[node].disk.has_copy()
    }

    /// Restores a stopped node's data folder from its backup.
    pub fn restore(&mut self, node: NodeIndex) {
        self.world.show(node, &Seen::Spoiled);
        self.world.show(node, &Seen::Replaced);
        self.world.nodes[node].disk.restore();
        self.world.plan.apps.note_restore(node);
        self.world
            .plan
            .apps
            .change_folder(node, FolderChange::Restore);
        self.world.plan.apps.forget(node);
        self.world.plan.apps.note_new_writer(node);
    }

    /// Terminates a node's process and closes its connections.
    pub fn close(&mut self, node: NodeIndex) {
        let close = |(connection, to)| Packet {
            from: node,
            to,
            connection,
            body: Body::Close,
        };
        let held = self.world.network.held_by(node).into_iter();
        self.world.send(held.map(close).collect());
        self.world.go_down(node);
    }

    /// Freezes a node, like a stopped process.
    pub fn freeze(&mut self, node: NodeIndex) {
        self.world.show(node, &Seen::Disturbed);
        self.world.nodes[node].frozen.get_or_insert_default();
        self.world.network.silence(self.world.time, node, true);
        self.world.network.check_hearing(self.world.time);
        self.world.schedule_network();
    }

    /// Suspends a node, like closing a laptop's lid. The node freezes and its monotonic clock
    /// stops, while the wall clock keeps running.
    pub fn suspend(&mut self, node: NodeIndex) {
        if !self.is_up(node) {
            return;
        }
        let time = self.world.time;
        self.world.nodes[node].clock.suspend(time);
        self.freeze(node);
    }

    /// Resumes a frozen node. Queued events and overdue timers fire immediately. After a suspend,
    /// timers instead keep the time they had left.
    pub fn thaw(&mut self, node: NodeIndex) {
        let time = self.world.time;
        self.world.resuming.remove(&node);
        let place = &mut self.world.nodes[node];
        let was_frozen = place.frozen.is_some();
        let missed = place.frozen.take().unwrap_or_default();
        let slept = place.clock.resume(time);
        if let Some(input) = place.input.as_mut().filter(|_| was_frozen) {
            *input = (time.cast_signed(), Cause::Resume);
        }
        if self.is_up(node) {
            self.world.network.silence(time, node, false);
        }
        for event in missed {
            let left = slept.map_or(0, |since| event.left(since));
            self.world.schedule(time + left, node, event.what);
        }
        let slept = slept.map_or(0, |since| time - since);
        self.world.show(node, &Seen::Thaws(slept));
    }

    /// Crashes an actor or driver on a node. Returns whether it was alive.
    pub fn kill_actor(&mut self, node: NodeIndex, who: Address) -> bool {
        self.world.crash(node, who)
    }

    /// Cuts a node's power after its actors apply this many more effects, even mid-step.
    pub fn kill_after_effects(&mut self, node: NodeIndex, effects: u64) {
        self.arm(node, effects, Victim::Node);
    }

    /// Crashes an actor after the node's actors apply this many more effects. If `who` is `None`,
    /// the actor currently stepping crashes.
    pub fn kill_actor_after_effects(
        &mut self,
        node: NodeIndex,
        effects: u64,
        who: Option<Address>,
    ) {
        self.arm(node, effects, who.map_or(Victim::Stepping, Victim::Other));
    }

    /// Cancels all pending crashes.
    pub fn disarm(&mut self) {
        self.world.trips.clear();
    }

    fn arm(&mut self, node: NodeIndex, effects: u64, victim: Victim) {
        self.world.trips.push(Trip {
            node,
            effects,
            victim,
        });
    }

    /// Reads a node's wall and monotonic clocks.
    #[must_use]
    pub fn clock(&self, node: NodeIndex) -> Now {
        self.world.now(node)
    }

    /// Steps a node's wall clock. The monotonic clock is not affected.
    pub fn jump_clock(&mut self, node: NodeIndex, by_us: i64) {
        self.disturb();
        self.world.nodes[node].clock.jump(by_us);
    }

    /// Sets the drift of both of a node's clocks, in parts per million.
    pub fn drift(&mut self, node: NodeIndex, ppm: i32) {
        self.disturb();
        let time = self.world.time;
        self.world.nodes[node].clock.drift(time, ppm);
        self.world.arm_all(node);
    }

    /// Simulates CPU contention: the node's actors run for only a tenth of each `round`. Zero
    /// disables this.
    pub fn busy(&mut self, node: NodeIndex, round: Micros) {
        self.disturb();
        match round.0 {
            0 => self.world.busy.remove(&node),
            round => self.world.busy.insert(node, round),
        };
    }

    /// Sets a node's disk fault.
    pub fn disk(&mut self, node: NodeIndex, fault: DiskFault) {
        if let Some(chats) = self.world.plan.apps.disks.get(&node) {
            chats.files().store.folder.is_full = fault == DiskFault::Full;
        }
        if !matches!(fault, DiskFault::None | DiskFault::Slow(_)) {
            self.world.show(node, &Seen::Spoiled);
        }
        let is_slow = matches!(fault, DiskFault::Slow(_));
        self.world.show(node, &Seen::SlowDisk(is_slow));
        self.world.nodes[node].disk.set(fault);
    }

    /// Permanently makes all disks acknowledge writes without storing them. This saves memory in
    /// meshes where no node restarts and disks would outweigh the actors.
    pub fn discard_writes(&mut self) {
        for node in &mut self.world.nodes {
            node.disk.discards = true;
        }
    }

    /// A node's disk statistics.
    #[must_use]
    pub fn disk_report(&self, node: NodeIndex) -> DiskReport {
        self.world.nodes[node].disk.report()
    }

    /// Injects a fault into a node's engines.
    pub fn engine(&mut self, node: NodeIndex, fault: EngineFault) {
        self.disturb();
        if fault == EngineFault::Crash {
            let dying = self.addresses(node).into_iter();
            for who in dying.filter(|who| matches!(who, Address::Engine(id) if *id != DEVICE)) {
                self.plan_end_of(node, who);
            }
        }
        for device in &mut self.world.nodes[node].engines {
            device.set(fault);
        }
        self.world.with_drivers(node, |drivers, _, ctx| {
            for engine in drivers.engines.values_mut() {
                engine.fault(ctx.now, fault, ctx.out);
            }
        });
    }

    /// Sets whether a node's engines hang, accepting commands without replying.
    pub fn wedge(&mut self, node: NodeIndex, wedged: bool) {
        if let Some(boot) = &mut self.world.nodes[node].boot {
            for engine in boot.drivers.engines.values_mut() {
                engine.wedged = wedged;
            }
        }
    }

    /// Whether each running engine on a node is wedged.
    pub fn wedged(&self, node: NodeIndex) -> impl Iterator<Item = bool> {
        self.engines_of(node).map(|engine| engine.wedged)
    }

    /// Tokens generated by a node's engines since they started.
    #[must_use]
    pub fn drawn(&self, node: NodeIndex) -> u64 {
        self.engines_of(node).map(|engine| engine.drawn).sum()
    }

    /// The number of jobs in a node's engines.
    #[must_use]
    pub fn jobs(&self, node: NodeIndex) -> usize {
        self.engines_of(node)
            .map(Engine::jobs)
            .chain(self.processes(node).map(Process::jobs))
            .sum()
    }

    /// The number of jobs queued for a slot at a node's first worker.
    #[must_use]
    pub fn queued(&self, node: NodeIndex) -> u64 {
        let queued = self.fact(node, Address::Worker(DeviceId(0)), "queued");
        queued.and_then(|value| value.parse().ok()).unwrap_or(0)
    }

    fn engines_of(&self, node: NodeIndex) -> impl Iterator<Item = &Engine> {
        let boot = self.boot(node).into_iter();
        boot.flat_map(|boot| boot.drivers.engines.values())
    }

    /// The time of the next event, including drain checks.
    #[cfg(feature = "conformance")]
    pub(crate) fn next_at(&self) -> Option<Time> {
        let looks = self.leaving.iter().map(|leaving| leaving.look);
        let resumes = self.world.resuming.values().copied();
        looks
            .chain(resumes)
            .chain(self.world.events.next_at())
            .min()
    }

    /// Processes the next event or drain check. Returns false if none is due by `until`.
    pub(crate) fn advance(&mut self, until: Time) -> bool {
        let has_advanced = self.next_event(until);
        self.run_installers();
        self.check_invariants();
        has_advanced
    }

    fn next_event(&mut self, until: Time) -> bool {
        let resumes = self.world.resuming.iter().map(|(node, at)| (*at, *node));
        let Some((at, node)) = resumes.min().filter(|(at, _)| *at <= until) else {
            return self.next_of_running(until);
        };
        if !self.next_of_running(at) {
            self.thaw(node);
        }
        true
    }

    fn next_of_running(&mut self, until: Time) -> bool {
        let looks = self.leaving.iter().map(|leaving| leaving.look);
        let next = looks.enumerate().min_by_key(|(_, look)| *look);
        let Some((place, look)) = next.filter(|(_, look)| *look <= until) else {
            return self.world.step(until);
        };
        // Run the drain check once no earlier event remains.
        if !self.world.step(look) {
            let leaving = self.leaving.remove(place);
            self.rests(leaving);
        }
        true
    }

    /// Shuts down a draining node as soon as it is idle.
    pub(crate) fn end_when_idle(&mut self, node: NodeIndex) {
        let now = self.world.time;
        self.leaving.push(Leaving {
            node,
            boot: self.boot_of(node),
            until: now + DRAIN_WAIT.0,
            look: now,
            confirmed: now,
            left: false,
            is_in_trial: false,
        });
    }

    /// Whether a running node is draining.
    #[must_use]
    pub fn is_leaving(&self, node: NodeIndex) -> bool {
        let now = (node, self.boot_of(node));
        let mut leaving = self.leaving.iter();
        self.is_up(node) && leaving.any(|leaving| (leaving.node, leaving.boot) == now)
    }

    /// Polls a draining node, which notifies its peers once its requests and jobs have ended or
    /// moved.
    fn rests(&mut self, mut leaving: Leaving) {
        let (time, node) = (self.world.time, leaving.node);
        let is_same_boot = self.boot_of(node) == leaving.boot;
        if is_same_boot && leaving.is_in_trial {
            return self.finish_update(node);
        }
        if !self.is_up(node) || !is_same_boot {
            return;
        }
        // A frozen node continues draining when it resumes.
        if self.world.nodes[node].frozen.is_none() {
            let late = time >= leaving.until;
            let asks = |who: &Address| matches!(who, Address::Proxy(_));
            let is_stream = |who: &Address| matches!(who, Address::Stream(_));
            let works = |who: &Address| asks(who) || is_stream(who);
            if leaving.left && (late || !self.addresses(node).iter().any(works)) {
                if self.world.plan.apps.updates.is_restarting(node) {
                    (leaving.is_in_trial, leaving.look) = (true, time + TRIAL.0);
                    self.leaving.push(leaving);
                }
                return self.close(node);
            }
            if self.addresses(node).iter().any(is_stream) {
                let jitter = self.world.plan.net.path.latency.jitter;
                leaving.confirmed = time + DRAIN_POLL.0 + jitter.0;
            }
            let is_done = time >= leaving.confirmed && !self.addresses(node).iter().any(works);
            if !leaving.left && (late || is_done) {
                self.leave_peers(node);
                leaving.left = true;
            }
        }
        leaving.look = time + DRAIN_POLL.0;
        self.leaving.push(leaving);
    }
}
