//! The main loop: pop the earliest event, run one actor on one input and apply its effects.

pub(crate) mod checking;
pub(crate) mod crashes;
mod delivery;
mod driving;
mod events;
mod lan;
mod processing;

use crate::builder::MeshBuilder;
use crate::checkers::Seen;
use crate::drivers::DriverOut;
use crate::event::{Event, Instance, NodeIndex, Occurrence, Time};
use crate::executor::machines::Machines;
use crate::executor::{Executor, Outlet};
use crate::network::Network;
use crate::node::Node;
use kernel::{Action, Effect, Entropy, Exit, Mono, Now, Source, StepInput, TraceEvent};
use messages::{Address, Digest, Message, RequestId};
use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

pub(crate) struct World {
    /// The configuration it was built from. Faults may mark the Nostr relay as down.
    pub(crate) plan: MeshBuilder,
    pub(crate) time: Time,
    pub(crate) nodes: Vec<Node>,
    pub(crate) network: Network,
    pub(crate) trace: checking::Recorder,
    /// Unexpected exits, in order.
    pub(crate) crashes: Vec<String>,
    /// Requests that lost text because the gateway's mailbox was full.
    pub(crate) text_shed: BTreeSet<(NodeIndex, RequestId)>,
    pub(crate) steps: u64,
    /// The number of messages accepted by mailboxes.
    pub(crate) messages: u64,
    /// The number of events processed.
    pub(crate) happened: u64,
    /// Random stream for input processing and actor start times.
    cost_rng: Entropy,
    /// Random stream for how much of a write survives a power cut.
    pub(crate) power_cut_rng: Entropy,
    /// The armed crash triggers.
    pub(crate) trips: Vec<crashes::Trip>,
    /// Changes made by the current event. Tracked only if checkers are enabled.
    pub(crate) changed: checking::Changed,
    /// The throttling period of each busy node, which runs for a tenth of it.
    pub(crate) busy: BTreeMap<NodeIndex, Time>,
    /// The resume time of each computer that has received a magic packet.
    pub(crate) resuming: BTreeMap<NodeIndex, Time>,
    pub(crate) events: events::Events,
    spare: Spare,
    schedule: Entropy,
    /// The next boot's actors, if they run outside the simulator.
    pub(crate) outlet: Option<Box<dyn Outlet>>,
    /// Planted bugs that the checkers must catch.
    #[cfg(test)]
    pub(crate) plants: crate::checkers::tests::plant::Plants,
}

/// Reusable empty buffers. Their entries are large, so allocating them for each step would cost
/// more than processing them.
#[derive(Debug, Default)]
struct Spare {
    actions: Vec<Action>,
    more: Vec<Action>,
    effects: Vec<Effect>,
    out: DriverOut,
}

impl World {
    pub(crate) fn new(plan: MeshBuilder, network: Network, nodes: Vec<Node>) -> Self {
        let seed = plan.seed;
        Self {
            plan,
            time: 0,
            nodes,
            network,
            trace: checking::Recorder::default(),
            crashes: Vec::new(),
            text_shed: BTreeSet::new(),
            steps: 0,
            messages: 0,
            happened: 0,
            cost_rng: stream(seed, "costs"),
            trips: Vec::new(),
            changed: checking::Changed::default(),
            busy: BTreeMap::new(),
            resuming: BTreeMap::new(),
            power_cut_rng: stream(seed, "wrecks"),
            events: events::Events::default(),
            spare: Spare::default(),
            schedule: Entropy::from_number(!seed),
            outlet: None,
            #[cfg(test)]
            plants: Default::default(),
        }
    }

    /// The largest mesh size at which every pair of nodes has a session.
    pub(crate) fn full_max(&self) -> usize {
        self.plan.neighbourhood.low() + 1
    }

    pub(crate) fn executor(&self, node: NodeIndex) -> Box<dyn Executor> {
        let apps = self.plan.registry(node);
        #[cfg(feature = "conformance")]
        if self.plan.hosts {
            return Box::new(crate::executor::hosts::Hosts::new(apps));
        }
        Box::new(Machines::new(apps, self.plan.bare, self.plan.saved))
    }

    /// Processes the next event, unless it is later than `until`.
    pub(crate) fn step(&mut self, until: Time) -> bool {
        let next = self.events.next_at().filter(|at| *at <= until);
        let Some(event) = next.and_then(|_| self.events.pop()) else {
            self.time = self.time.max(until);
            return false;
        };
        self.time = self.time.max(event.at);
        self.happened += 1;
        self.trace.time = self.time;
        let node = &mut self.nodes[event.node];
        let boot = node.boot.as_ref().map(|boot| boot.number);
        if boot != Some(event.boot) {
            return true;
        }
        if let Some(missed) = &mut node.frozen {
            missed.push(event);
            return true;
        }
        let node = event.node;
        self.happen(event);
        self.check(node);
        true
    }

    pub(crate) fn schedule(&mut self, at: Time, node: NodeIndex, what: Occurrence) {
        let place = &self.nodes[node];
        let Some(boot) = place.boot.as_ref().map(|boot| boot.number) else {
            return;
        };
        // An event scheduled during suspend keeps its full delay after resume.
        let asleep = place.clock.asleep_since();
        let at = asleep.map_or(at, |since| since + at.saturating_sub(self.time));
        let drawn = self.plan.shuffled && matches!(what, Occurrence::Step(_));
        let tie = if drawn { self.schedule.number() } else { 0 };
        let event = Event {
            at,
            tie,
            node,
            boot,
            what,
        };
        self.events.push(self.time, event);
    }

    /// Applies effects in order on behalf of `from`, as a host would.
    pub(crate) fn apply(&mut self, node: NodeIndex, from: Source, mut effects: Vec<Effect>) {
        if let Some(boot) = &mut self.nodes[node].boot
            && let Some(outlet) = &mut boot.outlet
        {
            return outlet.apply(from, effects);
        }
        for effect in effects.drain(..) {
            match effect {
                Effect::Tell(message) => self.post(node, from, message),
                Effect::Start(_) | Effect::Stop(..) | Effect::Watch(_) | Effect::Unwatch(_) => {
                    self.ask_switchboard(node, from, effect);
                }
            }
        }
        self.spare.effects = effects;
    }

    pub(crate) fn apply_one(&mut self, node: NodeIndex, from: Source, effect: Effect) {
        let mut effects = take(&mut self.spare.effects);
        effects.push(effect);
        self.apply(node, from, effects);
    }

    /// Injects an external message.
    pub(crate) fn tell(&mut self, node: NodeIndex, message: Message) {
        self.apply_one(node, Source::World, Effect::Tell(message));
    }

    pub(crate) fn exited(&mut self, node: NodeIndex, instance: Instance, exit: Exit) {
        let now = self.now(node);
        let (who, incarnation) = instance;
        self.trace
            .add(node, now, instance, &TraceEvent::Exit(exit.clone()));
        if exit.is_abnormal() {
            self.crashes.push(format!("{node}: {who} {exit}"));
        }
        let Some(boot) = &mut self.nodes[node].boot else {
            return;
        };
        if let Some(outlet) = &mut boot.outlet {
            return outlet.leaf_down(who);
        }
        boot.mailboxes.remove(&who);
        let mut actions = Vec::new();
        let is_transport = who == Address::Transport;
        let leaves = is_transport.then(|| boot.drivers.transport.stream_addresses());
        boot.switchboard
            .exited(now, who, incarnation, exit, &mut actions);
        for leaf in leaves.into_iter().flatten() {
            if let Some(incarnation) = boot.switchboard.live(leaf) {
                let gone = Seen::Leaf(leaf, false);
                self.trace.show(node, now, &gone);
                boot.mailboxes.remove(&leaf);
                boot.switchboard
                    .exited(now, leaf, incarnation, Exit::Normal, &mut actions);
            }
        }
        self.act(node, actions);
    }

    pub(crate) fn now(&self, node: NodeIndex) -> Now {
        let place = &self.nodes[node];
        let started = place.boot.as_ref().map_or(0, |boot| boot.started);
        Now {
            mono: Mono(place.clock.ticks(self.time).saturating_sub(started)),
            wall: place.clock.wall(self.time),
        }
    }

    fn happen(&mut self, event: Event) {
        let node = event.node;
        match event.what {
            Occurrence::Step(instance) => self.process(node, instance),
            Occurrence::Wake(instance, at) => self.wake(node, instance, at),
            Occurrence::Restarts => {
                let now = self.now(node);
                let mut actions = Vec::new();
                if let Some(boot) = &mut self.nodes[node].boot {
                    boot.switchboard.on_deadline(now, &mut actions);
                }
                self.act(node, actions);
            }
            Occurrence::Start(child, incarnation) => self.start_ended(node, &child, incarnation),
            Occurrence::Driven(driven) => self.drive(node, driven),
        }
    }

    fn machine_step(&mut self, node: NodeIndex, instance: Instance, input: StepInput) {
        let now = self.now(node);
        self.steps += 1;
        if let StepInput::Message(message) = &input {
            self.hear(node, message);
        }
        self.trace.add_step(node, now, instance, &input);
        let Some(boot) = &mut self.nodes[node].boot else {
            return;
        };
        let (effects, deadline) = match boot.executor.step(instance, now, input) {
            Ok(done) => done,
            Err(exit) => return self.exited(node, instance, exit),
        };
        self.arm_for(
            node,
            instance,
            deadline.map(|deadline| deadline.at),
            now.mono,
        );
        #[cfg(test)]
        let effects = self.tampered_effects(node, instance.0, effects);
        if !effects.is_empty() {
            let effects = TraceEvent::Effects(effects);
            self.trace.add(node, now, instance, &effects);
            if let TraceEvent::Effects(effects) = effects {
                self.apply_step(node, instance, effects);
            }
        }
    }
}

/// Derives an independent random stream for the simulator itself.
fn stream(seed: u64, name: &str) -> Entropy {
    let seed = Digest::of("simulated world", &[name.as_bytes(), &seed.to_le_bytes()]);
    Entropy::from_seed(seed.0)
}
