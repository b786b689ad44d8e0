//! What a run records for its reader: reasons, answers, the trace as text, and what the checkers
//! found.

use super::Mesh;
use crate::checkers::{Seen, Violation};
use crate::event::NodeIndex;
use crate::world::checking::Reasons;
use messages::observer::ChildState;
use messages::peer_session::Ended;
use messages::ports::control::Answer;
use messages::ports::transport::DialError;
use messages::{Address, Refusal};
use std::ops::Range;

impl Mesh {
    /// Records from now on why jobs are refused, sessions end and dials fail, and what nodes show
    /// of their network.
    pub fn hear_reasons(&mut self) {
        for node in &mut self.world.nodes {
            node.reasons.get_or_insert_default();
        }
    }

    pub(crate) fn reasons(&self, node: NodeIndex) -> Option<&Reasons> {
        self.world.nodes[node].reasons.as_ref()
    }

    /// Why a node refused jobs that arrived on streams, in order.
    #[must_use]
    pub fn refusals(&self, node: NodeIndex) -> Vec<&Refusal> {
        let said = self.reasons(node).into_iter();
        said.flat_map(|said| &said.refusals).collect()
    }

    /// Why a node's sessions with another ended, in order.
    #[must_use]
    pub fn session_ends(&self, node: NodeIndex, with: NodeIndex) -> Vec<&Ended> {
        let peer = self.id(with);
        let said = self.reasons(node).into_iter().flat_map(|said| &said.ends);
        said.filter_map(|(with, why)| (*with == peer).then_some(why))
            .collect()
    }

    /// Why the last failed dial of a node to another failed, as its roster was told.
    #[must_use]
    pub fn dial_error(&self, node: NodeIndex, to: NodeIndex) -> Option<&DialError> {
        self.reasons(node)?.dials.get(&self.id(to))
    }

    /// Why a node shows another as dialled and not reached. `None` if it does not show it so.
    #[must_use]
    pub fn shown_unreached(&self, node: NodeIndex, of: NodeIndex) -> Option<&DialError> {
        let peer = self.id(of);
        let mut unreached = self.reasons(node)?.network.as_ref()?.unreached.iter();
        unreached.find(|it| it.peer == peer).map(|it| &it.why)
    }

    /// The version of another's program, as a node shows it to users.
    #[must_use]
    pub fn shown_version(&self, node: NodeIndex, of: NodeIndex) -> Option<&str> {
        let version = self.reasons(node)?.versions.get(&self.id(of))?;
        Some(version)
    }

    /// Why an actor of a node has failed so often that it is retried once a minute, as the node
    /// shows it to users. `None` if this is not the case.
    #[must_use]
    pub fn shown_failed(&self, node: NodeIndex, who: Address) -> Option<&str> {
        match self.reasons(node)?.children.get(&who)? {
            ChildState::Failed { why } => Some(why),
            ChildState::Running { .. } | ChildState::Restarting { .. } | ChildState::Gone => None,
        }
    }

    /// The answers to users of a node who made a request there, in order.
    #[must_use]
    pub fn told(&self, node: NodeIndex) -> &[Answer] {
        self.reasons(node)
            .map_or(&[], |said| said.answers.as_slice())
    }

    /// Keeps these events from now on, a line each, with the numbers of nodes for their ids.
    pub fn follow(&mut self, wanted: kernel::Wanted) {
        let ids = self.world.nodes.iter().map(|node| format!("{:?}", node.me));
        let ids = ids.collect();
        self.world.trace.entries.follow(wanted, ids);
    }

    /// The lines of those events since this was last asked.
    pub fn take_timeline(&mut self) -> Vec<String> {
        self.world.trace.entries.take_timeline()
    }

    /// A line of the trace with the numbers of nodes for their ids.
    pub(crate) fn with_numbers(&self, line: &str) -> String {
        let nodes = self.world.nodes.iter().enumerate();
        nodes.fold(line.to_owned(), |line, (number, node)| {
            line.replace(&format!("{:?}", node.me), &format!("node {number}"))
        })
    }

    /// Keeps these entries of the trace as text, counted from 0.
    pub fn show(&mut self, entries: Range<u64>) {
        self.world.trace.entries.show(entries);
    }

    /// The entries that are kept.
    #[must_use]
    pub fn shown(&self) -> &[String] {
        self.world.trace.entries.lines()
    }

    /// The violations that the checkers found, in order. Empty if the mesh has no checkers.
    #[must_use]
    pub fn violations(&self) -> &[Violation] {
        let checks = self.world.trace.checks.as_deref();
        checks.map_or(&[], |checks| checks.violations())
    }

    /// A fault begins or ends: the time until all nodes must agree starts again.
    pub(crate) fn disturb(&mut self) {
        self.world.show(0, &Seen::Disturbed);
    }

    /// Tells the checkers that the test ends this incarnation now.
    pub(super) fn plan_end_of(&mut self, node: NodeIndex, who: Address) {
        if self.is_alive(node, who) {
            self.world.show(node, &Seen::Planned(who));
        }
    }

    /// Asserts that the checkers found nothing.
    ///
    /// # Panics
    /// Panics with every violation if there is one, or if the mesh has no checkers.
    pub fn assert_clean(&self) {
        let seed = self.world.plan.seed;
        assert!(
            self.world.trace.checks.is_some(),
            "seed {seed}: build the mesh with `.checked()`"
        );
        let lines = self.violations().iter();
        let lines: String = lines.map(|found| format!("\n  {found}")).collect();
        assert!(lines.is_empty(), "seed {seed}:{lines}");
    }
}
