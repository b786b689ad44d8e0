//! Tracks which owners have stages on disk, and schedules their deletion.
//!
//! An owner's stages are deleted when it or this node leaves a network that they shared. All stages
//! are deleted when the user stops lending memory.

use kernel::{Outbox, sometimes};
use messages::ports::stage_runner::Command;
use messages::{Message, Micros, Mono, NetworkId, NetworkView, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Initial retry delay. Windows cannot delete a file until the process using it exits.
const RETRY: Micros = Micros::from_secs(2);
/// Maximum backoff for a file that cannot be deleted.
const RETRY_MAX: Micros = Micros::from_secs(600);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Files {
    /// Each owner, with the networks that it shared with this node at the last review.
    owners: BTreeMap<NodeId, BTreeSet<NetworkId>>,
    /// The owners whose stages are being deleted.
    removing: BTreeSet<NodeId>,
    remove_at: Option<Mono>,
    attempts: u32,
}

impl Files {
    pub(crate) fn is_empty(&self) -> bool {
        self.owners.is_empty()
    }

    /// Reconciles with the runner's directory listing.
    pub(crate) fn on_listed(&mut self, stored: &BTreeSet<NodeId>) {
        self.removing.retain(|owner| stored.contains(owner));
        for owner in stored.difference(&self.removing) {
            self.owners.entry(*owner).or_default();
        }
        if self.removing.is_empty() {
            self.remove_at = None;
        }
    }

    /// Records that a stage is being written for this owner.
    pub(crate) fn add(&mut self, owner: NodeId) {
        self.owners.entry(owner).or_default();
    }

    /// Whether a pending deletion could still remove a new stage from this owner.
    pub(crate) fn is_removing(&self, owner: NodeId) -> bool {
        self.removing.contains(&owner)
    }

    /// Returns the owners whose stages are now being deleted. `networks` must be complete.
    pub(crate) fn review(
        &mut self,
        now: Mono,
        networks: &[NetworkView],
        has_loan: impl Fn(NodeId) -> bool,
    ) -> Vec<NodeId> {
        let is_in = |it: &&NetworkView| !it.standing.is_refused || it.standing.has_sessions;
        let has_left = |owner: &NodeId, before: &mut BTreeSet<NetworkId>| {
            let has_owner = |it: &&NetworkView| it.others().iter().any(|it| it.node == *owner);
            let shared = networks.iter().filter(is_in).filter(has_owner);
            let was = std::mem::replace(before, shared.map(|it| it.id).collect());
            // In a large network, the roster can lag a member's admission by up to a second.
            before.is_empty() && !has_loan(*owner) || !was.is_subset(before)
        };
        let left = Vec::from_iter(self.owners.extract_if(.., has_left).map(|(owner, _)| owner));
        if !left.is_empty() {
            sometimes!(
                true,
                "stage host: the stages of a former member are deleted"
            );
            self.removing.extend(&left);
            (self.remove_at, self.attempts) = (Some(now), 0);
        }
        left
    }

    pub(crate) fn remove_all(&mut self, now: Mono) {
        if !self.owners.is_empty() {
            self.removing
                .extend(std::mem::take(&mut self.owners).into_keys());
            (self.remove_at, self.attempts) = (Some(now), 0);
        }
    }

    pub(crate) const fn due(&self) -> Option<Mono> {
        self.remove_at
    }

    pub(crate) fn advance(&mut self, now: Mono, out: &mut Outbox) {
        if self.remove_at.is_some_and(|at| at <= now) {
            out.tell(Message::StageRunner(Command::Remove(self.removing.clone())));
            self.remove_at = Some(now + RETRY.doubled(self.attempts, RETRY_MAX));
            self.attempts = self.attempts.saturating_add(1);
        }
    }
}
