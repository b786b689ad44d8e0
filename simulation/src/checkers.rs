//! Global invariants, one per file, checked after every event.
//!
//! A checker observes events ([`Seen`]) and inspects the world after each one. It keeps its own
//! small model instead of trusting actor state, so that it cannot repeat an actor's bug. Its cost
//! is proportional to the number of events.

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
mod placement;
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
pub(crate) use supervision::{DISK_IS_LATE, TELLS_ARE_LOST};
pub(crate) use unbroken::Unbroken;

use crate::MeshBuilder;
use crate::event::{NodeIndex, Time};
use crate::world::World;
use kernel::{Effect, Incarnation, Mail, Now, TraceEvent};
use messages::{Address, Message, NodeId, RequestId, request_proxy};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The violations kept per run. The earliest ones point to the cause.
const VIOLATIONS_MAX: usize = 100;

/// An invariant violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// World time in microseconds.
    pub at_us: u64,
    /// The node on which it was detected.
    pub node: usize,
    /// The checker that detected it.
    pub checker: &'static str,
    /// A description of the violation.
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

/// The time and node of an observed event.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EventContext {
    pub(crate) time: Time,
    pub(crate) node: NodeIndex,
    /// The node's local clocks.
    pub(crate) now: Now,
}

#[derive(Debug)]
pub(crate) enum Seen<'a> {
    /// An actor's trace entry.
    Step(Address, Incarnation, &'a TraceEvent),
    /// A driver or leaf is about to process this mail.
    Takes(Address, &'a Mail),
    /// A driver or leaf performs this effect.
    Does(Address, &'a Effect),
    Sends(&'a crate::network::Packet),
    /// A leaf becomes reachable or unreachable.
    Leaf(Address, bool),
    /// A client sends a request.
    Asked(&'a request_proxy::Seed),
    HungUp(RequestId),
    /// A client is about to read its buffered response.
    Reads(RequestId),
    /// The test is about to kill this incarnation.
    Planned(Address),
    Boots,
    /// The node loses power.
    Dies,
    /// The node resumes from a freeze, during which its clock lost this much time.
    Thaws(Time),
    /// From now on, the node's disk may lose acknowledged writes.
    Spoiled,
    /// The node's database is wiped or replaced by a copy.
    Replaced,
    /// Whether each disk operation on the node now takes seconds.
    SlowDisk(bool),
    /// The node's address changes.
    Moved,
    /// A fault starts or ends on this node or on one of its paths.
    Disturbed,
    /// A scenario injects a fault of any kind.
    Fault,
}

impl Seen<'_> {
    /// The effects produced by an actor's step, a driver or a leaf.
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

    /// The messages among the effects, with their senders.
    fn told(&self) -> impl Iterator<Item = (Address, &Message)> {
        self.effects().filter_map(|(who, effect)| match effect {
            Effect::Tell(message) => Some((who, message)),
            Effect::Start(_) | Effect::Stop(..) | Effect::Watch(_) | Effect::Unwatch(_) => None,
        })
    }
}

pub(crate) trait Checker {
    fn see(&mut self, _at: &EventContext, _seen: &Seen<'_>, _found: &mut Findings) {}
    /// Inspects the world after an event on this node.
    fn after(&mut self, _world: &World, _node: NodeIndex, _found: &mut Findings) {}
}

#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// The time of the current event, and the name of the running checker.
    time: Time,
    checker: &'static str,
    ids: BTreeMap<NodeId, NodeIndex>,
    violations: Vec<Violation>,
    reported: BTreeSet<(&'static str, NodeIndex, String)>,
}

impl Findings {
    /// Reports a violation once per node, ignoring repeats that differ only in their numbers.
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

    pub(crate) fn name(&self, id: NodeId) -> String {
        self.index(id)
            .map_or_else(|| id.short(), |index| format!("node {index}"))
    }
}

/// All of a world's checkers, with their names.
pub(crate) struct Checks {
    checkers: Vec<(&'static str, Box<dyn Checker>)>,
    found: Findings,
    /// The node on which an application actor most recently stepped or exited.
    pub(crate) app_changed: Option<NodeIndex>,
}

impl Checks {
    /// Creates the checkers for these nodes. The agreement checker is omitted if there are several
    /// networks, since it assumes that all nodes share one.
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
            checkers.push(("wasted work", Box::new(checker)));
            checkers.push(("caches", Box::<caches::Caches>::default()));
        }
        if !plan.scheduled.is_empty() {
            checkers.push(("processes", Box::<processes::Processes>::default()));
        }
        if plan.placer {
            checkers.push(("placement", Box::<placement::Placement>::default()));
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

    /// The violations found so far, in order.
    pub(crate) fn violations(&self) -> &[Violation] {
        &self.found.violations
    }

    /// Records a violation of a test-specific invariant.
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
