//! Invariants of the whole world: one file per invariant, checked after every event.
//!
//! A checker knows the world by what it is shown ([`Seen`]) and by what it inspects after an event.
//! It keeps its own small model and does not rely on the state of actors, so that it does not
//! repeat an actor's mistake. Its cost is proportional to what happened.

mod acknowledgements;
mod admission;
mod agreement;
mod audience;
mod caches;
mod deadlines;
mod downloads;
mod grants;
mod jobs;
mod lending;
mod library;
mod processes;
mod queues;
mod removals;
mod requests_end_once;
mod single_writer;
mod splits;
mod supervision;
mod unbroken;
mod wasted_work;

#[cfg(test)]
pub(crate) mod tests;

pub(crate) use agreement::parts_of;
pub(crate) use audience::marked;
pub(crate) use supervision::DISK_IS_LATE;
pub(crate) use unbroken::Unbroken;

use crate::MeshBuilder;
use crate::event::{NodeIndex, Time};
use crate::world::World;
use kernel::{Effect, Incarnation, Mail, Now, TraceEvent};
use messages::{Address, Message, NodeId, RequestId, request_proxy};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The most violations that are kept of one run: the first ones show what went wrong.
const VIOLATIONS_MAX: usize = 100;

/// A broken invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// World time in microseconds.
    pub at_us: u64,
    /// The node on which it was found.
    pub node: usize,
    /// The checker that found it.
    pub checker: &'static str,
    /// A sentence that describes it.
    pub sentence: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (secs, micros) = (self.at_us / 1_000_000, self.at_us % 1_000_000);
        write!(
            f,
            "{secs}.{micros:06} s, node {}, {}: {}",
            self.node, self.checker, self.sentence
        )
    }
}

/// When and where something was seen.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EventContext {
    pub(crate) time: Time,
    pub(crate) node: NodeIndex,
    /// The node's own clocks.
    pub(crate) now: Now,
}

/// What the checkers are shown.
#[derive(Debug)]
pub(crate) enum Seen<'a> {
    /// An actor's entry of the trace.
    Step(Address, Incarnation, &'a TraceEvent),
    /// A driver or a leaf is about to process this.
    Takes(Address, &'a Mail),
    /// A driver or a leaf carries out this effect.
    Does(Address, &'a Effect),
    /// The node sends this packet.
    Sends(&'a crate::network::Packet),
    /// A leaf becomes reachable, or stops being reachable.
    Leaf(Address, bool),
    /// A client sends a request.
    Asked(&'a request_proxy::Seed),
    /// A client goes away.
    HungUp(RequestId),
    /// A client is about to read what it was given.
    Reads(RequestId),
    /// The test is about to kill this incarnation.
    Planned(Address),
    /// The node boots.
    Boots,
    /// The node loses its power.
    Dies,
    /// The node was frozen and resumes, and its clock has missed this much time.
    Thaws(Time),
    /// From now on the node's disk may lose data that it has confirmed.
    Spoiled,
    /// The node's database is emptied, or replaced by a copy.
    Replaced,
    /// Whether the node's disk takes seconds for each operation from now on.
    SlowDisk(bool),
    /// The node has a new address.
    Moved,
    /// Some fault begins or ends, here or on a path of this node.
    Disturbed,
    /// A scenario applies a fault of any kind.
    Fault,
}

impl Seen<'_> {
    /// The effects of an actor's step, or of a driver or a leaf.
    fn effects(&self) -> impl Iterator<Item = (Address, &Effect)> {
        let (who, effects) = if let Self::Step(who, _, TraceEvent::Effects(effects)) = self {
            (Some(*who), effects.as_slice())
        } else if let Self::Does(who, effect) = self {
            (Some(*who), std::slice::from_ref(*effect))
        } else {
            (None, [].as_slice())
        };
        effects
            .iter()
            .filter_map(move |effect| Some((who?, effect)))
    }

    /// The messages among them, and who sends them.
    fn told(&self) -> impl Iterator<Item = (Address, &Message)> {
        self.effects().filter_map(|(who, effect)| match effect {
            Effect::Tell(message) => Some((who, message)),
            Effect::Start(_) | Effect::Stop(..) | Effect::Watch(_) | Effect::Unwatch(_) => None,
        })
    }
}

pub(crate) trait Checker {
    /// Is shown something that happens.
    fn see(&mut self, _at: &EventContext, _seen: &Seen<'_>, _found: &mut Findings) {}
    /// Inspects the world after an event of this node.
    fn after(&mut self, _world: &World, _node: NodeIndex, _found: &mut Findings) {}
}

#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// The time of the event that is checked, and who checks it.
    time: Time,
    checker: &'static str,
    ids: BTreeMap<NodeId, NodeIndex>,
    violations: Vec<Violation>,
    reported: BTreeSet<(&'static str, NodeIndex, String)>,
}

impl Findings {
    /// Reports a violation, once per node even if its numbers change: the first report tells most.
    pub(crate) fn report(&mut self, node: NodeIndex, sentence: impl Into<String>) {
        let sentence = sentence.into();
        let kind = sentence.replace(|c: char| c.is_ascii_digit(), "");
        let key = (self.checker, node, kind);
        if self.violations.len() < VIOLATIONS_MAX && self.reported.insert(key) {
            self.violations.push(Violation {
                at_us: self.time,
                node,
                checker: self.checker,
                sentence,
            });
        }
    }

    pub(crate) fn index(&self, id: NodeId) -> Option<NodeIndex> {
        self.ids.get(&id).copied()
    }

    pub(crate) fn id(&self, index: NodeIndex) -> Option<NodeId> {
        let found = self.ids.iter().find(|(_, at)| **at == index);
        found.map(|(id, _)| *id)
    }

    /// The name of a node in a sentence.
    pub(crate) fn name(&self, id: NodeId) -> String {
        self.index(id)
            .map_or_else(|| id.short(), |index| format!("node {index}"))
    }
}

/// All checkers of one world, by their names.
pub(crate) struct Checks {
    checkers: Vec<(&'static str, Box<dyn Checker>)>,
    found: Findings,
    /// The node on which an application actor has last taken a step or ended.
    pub(crate) app_changed: Option<NodeIndex>,
}

impl Checks {
    /// Every checker, for a world of these nodes. With several networks the agreement checker is
    /// left out: it knows which nodes must meet only where all share one network.
    pub(crate) fn new(ids: impl IntoIterator<Item = NodeId>, plan: &MeshBuilder) -> Self {
        let mut checkers: Vec<(_, Box<dyn Checker>)> = vec![
            (
                "single writer",
                Box::<single_writer::SingleWriter>::default(),
            ),
            ("queues", Box::<queues::Queues>::default()),
            (
                "requests end once",
                Box::<requests_end_once::RequestsEndOnce>::default(),
            ),
            ("admission", Box::<admission::Admission>::default()),
            (
                "acknowledgements",
                Box::<acknowledgements::Acknowledgements>::default(),
            ),
            ("audience", Box::<audience::Audiences>::default()),
            ("jobs", Box::<jobs::Jobs>::default()),
            ("lending", Box::<lending::Lending>::default()),
            ("library", Box::<library::Library>::default()),
            ("downloads", Box::<downloads::Downloads>::default()),
            ("grants", Box::<grants::Grants>::default()),
            ("removals", Box::<removals::Removals>::default()),
            ("splits", Box::<splits::Splits>::default()),
            ("supervision", Box::<supervision::Supervision>::default()),
        ];
        if !plan.prefill.is_empty() {
            let checker = wasted_work::WastedWork::new(plan.prefill.clone());
            // An earlier release reports no progress, and may read a long prompt twice.
            if plan.net.releases.values().all(|it| it.moves_caches()) {
                checkers.push(("wasted work", Box::new(checker)));
            }
            checkers.push(("caches", Box::<caches::Caches>::default()));
        }
        if !plan.scheduled.is_empty() {
            checkers.push(("processes", Box::<processes::Processes>::default()));
        }
        if plan.networks.len() <= 1 {
            checkers.push(("agreement", Box::<agreement::Agreement>::default()));
        }
        Self {
            checkers,
            app_changed: None,
            found: Findings {
                ids: ids.into_iter().zip(0..).collect(),
                ..Findings::default()
            },
        }
    }

    /// What was found so far, in order.
    pub(crate) fn violations(&self) -> &[Violation] {
        &self.found.violations
    }

    /// Adds a violation of a test's own invariant.
    pub(crate) fn report(&mut self, time: Time, node: NodeIndex, name: &'static str, what: String) {
        (self.found.time, self.found.checker) = (time, name);
        self.found.report(node, what);
    }

    pub(crate) fn see(&mut self, at: &EventContext, seen: &Seen<'_>) {
        if matches!(seen, Seen::Step(Address::App(_), ..) | Seen::Dies) {
            self.app_changed = Some(at.node);
        }
        self.each(at.time, |checker, found| checker.see(at, seen, found));
    }

    pub(crate) fn after(&mut self, world: &World, node: NodeIndex) {
        self.each(world.time, |checker, found| {
            checker.after(world, node, found)
        });
    }

    fn each(&mut self, time: Time, mut call: impl FnMut(&mut dyn Checker, &mut Findings)) {
        self.found.time = time;
        for (name, checker) in &mut self.checkers {
            self.found.checker = *name;
            call(checker.as_mut(), &mut self.found);
        }
    }
}
