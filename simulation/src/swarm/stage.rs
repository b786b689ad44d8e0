//! Applies generated faults and requests to a run and records them as a scenario.

use super::faults::FaultKind;
use super::pairs::{Pair, made_by};
use super::plan::Plan;
use crate::builder::section;
use crate::event::NodeIndex;
use crate::scenario::file::expectation::Expectation;
use crate::scenario::file::fault::Fault;
use crate::scenario::file::{AskPart, ExpectPart, FaultPart, File, Waiting, When};
use crate::scenario::run::{Run, WAITING_MAX};
use crate::scenario::values::{Nodes, Span};
use kernel::Entropy;
use messages::Micros;
use std::collections::BTreeSet;
use toml::Spanned;

/// The backlog at which a node counts as busy. An idle node never reaches it.
const BUSY: usize = 12;

/// Requests end within this time of the last event.
const ENDING: Micros = crate::secs(300);

/// A run in progress and its recording.
pub(super) struct Stage<'a> {
    pub(super) plan: &'a Plan,
    pub(super) run: Run<'a>,
    /// Random stream for the tail latency of rough paths.
    pub(super) tails: Entropy,
    /// The recording. Borrowed so that it survives a simulator panic.
    file: &'a mut File,
    /// The most recent point between two events at which faults are injected.
    between: Option<InjectionPoint>,
    /// The time of the most recent fault.
    last_fault: Option<u64>,
    /// Faults that had an effect on some node.
    pub(super) struck: BTreeSet<FaultKind>,
    pub(super) pairs: BTreeSet<Pair>,
}

/// Where to inject the next fault among events that share a timestamp.
#[derive(Clone, Debug)]
struct InjectionPoint {
    time: u64,
    /// Inject once this condition holds, or directly after the previous fault if `None`.
    after: Option<Waiting>,
}

impl<'a> Stage<'a> {
    pub(super) fn new(plan: &'a Plan, run: Run<'a>, file: &'a mut File) -> Self {
        Self {
            plan,
            run,
            tails: section(plan.seed, "tails"),
            file,
            between: None,
            last_fault: None,
            struck: BTreeSet::new(),
            pairs: BTreeSet::new(),
        }
    }

    pub(super) fn wait(&mut self, span: Micros) {
        self.lasts(span);
        self.run.mesh.run_for(span);
    }

    /// Extends the recording over `span` in advance, in case the simulator panics during it.
    fn lasts(&mut self, span: Micros) {
        self.file.lasts = Span(Micros(self.run.mesh.time() + span.0));
        self.file.limit = (self.file.limit).max(Span(self.file.lasts.0 + ENDING));
    }

    /// Runs for up to a second until the node has a backlog. If this returns true, the next fault
    /// is injected at that exact event.
    pub(super) fn await_busy(&mut self, node: NodeIndex) -> bool {
        let from = Span(Micros(self.run.mesh.time()));
        self.lasts(WAITING_MAX);
        let mesh = &mut self.run.mesh;
        let is_busy = mesh.run_until(WAITING_MAX, |mesh| mesh.waiting(node) >= BUSY);
        let number = BUSY;
        let time = self.run.mesh.time();
        self.between = is_busy.then_some(InjectionPoint {
            time,
            after: Some(Waiting { node, number, from }),
        });
        is_busy
    }

    /// Applies a fault. Returns whether it changed anything.
    pub(super) fn act(&mut self, what: Fault) -> bool {
        let now = self.run.mesh.time();
        self.last_fault = Some(now);
        let between = self.between.take().filter(|between| between.time == now);
        let (is_between, waiting) = (between.is_some(), between.and_then(|it| it.after));
        self.between = is_between.then_some(InjectionPoint {
            time: now,
            after: None,
        });
        let part = FaultPart {
            at: (!is_between).then_some(Span(Micros(now))),
            after: (is_between && waiting.is_none()).then(Span::default),
            when: waiting.map(When::Waiting),
            times: 1,
            every: Span::default(),
            network: 0,
            what: what.clone(),
        };
        self.file.fault.push(Spanned::new(0..0, part));
        let pairs = made_by(&what, &self.run.mesh);
        let has_struck = self.run.strike(&what);
        self.pairs.extend(pairs.into_iter().filter(|_| has_struck));
        has_struck
    }

    /// At equal times, a scenario replays requests and expectations before faults. One that follows
    /// a fault therefore needs a later time.
    fn pass_last_fault(&mut self) {
        if self.last_fault == Some(self.run.mesh.time()) {
            self.wait(Micros(1));
        }
    }

    /// Sends and records a request.
    pub(super) fn ask(&mut self, mut part: AskPart) {
        self.pass_last_fault();
        part.at = Some(Span(Micros(self.run.mesh.time())));
        self.file.ask.push(Spanned::new(0..0, part.clone()));
        self.run.ask(&part, (0, 0), 0);
    }

    /// The number of requests so far.
    pub(super) fn asked(&self) -> usize {
        self.file.ask.len()
    }

    /// Returns the request's name if it is still in flight.
    pub(super) fn running(&self, number: u64) -> Option<String> {
        let name = name(number);
        let asked = self.run.first(&name)?;
        (!asked.is_over(&self.run.mesh)).then_some(name)
    }

    /// Heals the core and checks that it recovers.
    pub(super) fn recover(&mut self) {
        let nodes = Nodes::Of(self.plan.core.clone());
        self.expect(Expectation::Recovers(nodes.clone()));
        for failure in self.run.recover(&nodes) {
            self.run.fail(failure);
        }
    }

    /// Lets the mesh settle. Returns whether it matches the reference model.
    pub(super) fn settle(&mut self) -> bool {
        // Advance the clock: at equal times, a scenario replays expectations before faults.
        self.wait(Micros(1));
        self.expect(Expectation::Settles);
        let failures = self.run.settle();
        let is_well = failures.is_empty() && self.run.mesh.violations().is_empty();
        failures.into_iter().for_each(|it| self.run.fail(it));
        self.wait(Micros(1));
        is_well
    }

    fn expect(&mut self, that: Expectation) {
        self.pass_last_fault();
        let part = ExpectPart {
            at: Some(Span(Micros(self.run.mesh.time()))),
            after: None,
            always: false,
            network: 0,
            that,
        };
        self.file.expect.push(Spanned::new(0..0, part));
    }
}

pub(super) fn name(number: u64) -> String {
    format!("r{number}")
}
