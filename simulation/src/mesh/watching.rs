//! Diagnostics recorded during a run: reasons, answers, the text trace and violations.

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
    /// Starts recording why jobs are refused, sessions end and dials fail, and the network status
    /// that each node reports.
    pub fn hear_reasons(&mut self) {
        for node in &mut self.world.nodes {
            node.reasons.get_or_insert_default();
        }
    }

    pub(crate) fn reasons(&self, node: NodeIndex) -> Option<&Reasons> {
        self.world.nodes[node].reasons.as_ref()
    }

    /// The reasons a node refused jobs received over streams, in order.
    #[must_use]
    pub fn refusals(&self, node: NodeIndex) -> Vec<&Refusal> {
        let said = self.reasons(node).into_iter();
        said.flat_map(|said| &said.refusals).collect()
    }

    /// The reasons a node's sessions with a peer ended, in order.
    #[must_use]
    pub fn session_ends(&self, node: NodeIndex, with: NodeIndex) -> Vec<&Ended> {
        let peer = self.id(with);
        let said = self.reasons(node).into_iter().flat_map(|said| &said.ends);
        said.filter_map(|(with, why)| (*with == peer).then_some(why))
            .collect()
    }

    /// The last dial error reported to a node's roster for this peer.
    #[must_use]
    pub fn dial_error(&self, node: NodeIndex, to: NodeIndex) -> Option<&DialError> {
        self.reasons(node)?.dials.get(&self.id(to))
    }

    /// The dial error that a node displays for a peer, or `None` if not listed as unreachable.
    #[must_use]
    pub fn shown_unreached(&self, node: NodeIndex, of: NodeIndex) -> Option<&DialError> {
        let peer = self.id(of);
        let mut unreached = self.reasons(node)?.network.as_ref()?.unreached.iter();
        unreached.find(|it| it.peer == peer).map(|it| &it.why)
    }

    /// The software version that a node displays for a peer.
    #[must_use]
    pub fn shown_version(&self, node: NodeIndex, of: NodeIndex) -> Option<&str> {
        let version = self.reasons(node)?.versions.get(&self.id(of))?;
        Some(version)
    }

    /// The failure that a node displays for a parked actor, or `None` if it is not parked.
    #[must_use]
    pub fn shown_failed(&self, node: NodeIndex, who: Address) -> Option<&str> {
        match self.reasons(node)?.children.get(&who)? {
            ChildState::Failed { why } => Some(why),
            ChildState::Running { .. } | ChildState::Restarting { .. } | ChildState::Gone => None,
        }
    }

    /// The responses to user commands on a node, in order.
    #[must_use]
    pub fn told(&self, node: NodeIndex) -> &[Answer] {
        self.reasons(node)
            .map_or(&[], |said| said.answers.as_slice())
    }

    /// Starts logging these events, one per line, with node ids replaced by node numbers.
    pub fn follow(&mut self, wanted: kernel::Wanted) {
        let ids = self.world.nodes.iter().map(|node| format!("{:?}", node.me));
        let ids = ids.collect();
        self.world.trace.entries.follow(wanted, ids);
    }

    /// Takes the lines logged since the last call.
    pub fn take_timeline(&mut self) -> Vec<String> {
        self.world.trace.entries.take_timeline()
    }

    /// Replaces the node ids in a trace line with node numbers.
    pub(crate) fn with_numbers(&self, line: &str) -> String {
        let nodes = self.world.nodes.iter().enumerate();
        nodes.fold(line.to_owned(), |line, (number, node)| {
            line.replace(&format!("{:?}", node.me), &format!("node {number}"))
        })
    }

    /// Captures this zero-based range of trace entries as text.
    pub fn show(&mut self, entries: Range<u64>) {
        self.world.trace.entries.show(entries);
    }

    /// The captured trace entries.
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

    /// Marks the start or end of a fault, which resets the convergence deadline.
    pub(crate) fn disturb(&mut self) {
        self.world.show(0, &Seen::Disturbed);
    }

    /// Notifies the checkers that the test is stopping this incarnation on purpose.
    pub(super) fn plan_end_of(&mut self, node: NodeIndex, who: Address) {
        if self.is_alive(node, who) {
            self.world.show(node, &Seen::Planned(who));
        }
    }

    /// Asserts that the checkers found nothing.
    ///
    /// # Panics
    /// If there are violations, all of which are listed, or if the mesh has no checkers.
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
