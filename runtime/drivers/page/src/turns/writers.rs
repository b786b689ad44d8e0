//! Which computers may see a turn, and which ones have.

use super::{Opened, Turn, Turns};
use driver_api::server::Principal;
use messages::{Digest, NodeId};
use platform::Locked;
use std::collections::BTreeSet;

/// Chats that are remembered in [`Exposed`]. Beyond this all start again with empty caches.
const EXPOSED_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(super) struct Writers {
    pub(super) model: String,
    /// In the order in which they have answered.
    pub(super) providers: Vec<NodeId>,
    /// In the order of their layers, and then their replacements.
    pub(super) helpers: Vec<NodeId>,
    /// Standbys, and providers that have refused.
    pub(super) witnesses: BTreeSet<NodeId>,
    /// Those that have ranked passages.
    pub(super) embedders: BTreeSet<NodeId>,
    /// What [`Turn::is_own`] said of the last calls.
    pub(super) is_own: bool,
}

/// The tenants of chats with tools that somebody else's computer has seen.
///
/// Such a computer may have filled a cache that one of the user's own has copied since, and so
/// could steer its calls. Each chat with tools is therefore a tenant of its own, until the node
/// restarts.
#[derive(Debug, Default)]
pub(super) struct Exposed {
    tenants: BTreeSet<Digest>,
    epoch: u64,
}

impl Writers {
    fn all(&self) -> BTreeSet<NodeId> {
        let others = self.helpers.iter().chain(&self.witnesses);
        self.providers.iter().chain(others).copied().collect()
    }
}

impl Turn {
    pub(super) fn name_of(&self, node: NodeId) -> String {
        match self.gate.port.directory().names().node(node) {
            name if name == node.short() => "another computer".to_owned(),
            name => name.replacen('/', "’s ", 1),
        }
    }

    fn list(&self, nodes: impl Iterator<Item = NodeId>) -> String {
        match &Vec::from_iter(nodes.map(|it| self.name_of(it)))[..] {
            [one, other] => format!("{one} and {other}"),
            [all @ .., last] if !all.is_empty() => format!("{}, and {last}", all.join(", ")),
            few => few.concat(),
        }
    }

    /// The line below an answer.
    pub(super) fn by(&self) -> String {
        let it = self.writers.locked();
        let providers = Vec::from_iter(it.providers.iter().map(|it| self.name_of(*it)));
        let mut by = format!("{}, on {}", it.model, providers.join(", then "));
        let is_named = |node: &NodeId| it.providers.contains(node) || it.helpers.contains(node);
        let others = it
            .witnesses
            .union(&it.embedders)
            .copied()
            .filter(|it| !is_named(it));
        let helpers = self.list(it.helpers.iter().copied());
        for (word, names) in [(", with ", helpers), ("; also seen by ", self.list(others))] {
            by.extend([word, &names].into_iter().filter(|_| !names.is_empty()));
        }
        match self.opened.get().map(|it| &it.begun_by) {
            Some(begun) if begun.ends_with(&by) => begun.clone(),
            Some(begun) if !begun.is_empty() => format!("{begun}; continued by {by}"),
            Some(_) | None => by,
        }
    }

    /// The computers that took part in its calls.
    pub(super) fn writers_by_name(&self) -> String {
        self.list(self.writers.locked().all().into_iter())
    }

    /// For whom its next request is made.
    pub(super) fn principal(&self, turns: &Turns, opened: &Opened) -> Principal {
        let mut who = Principal {
            only: opened.only.clone(),
            ..self.who.clone()
        };
        if self.request.tools.is_some() {
            let is_private = opened
                .only
                .as_ref()
                .is_some_and(|it| it.iter().all(|it| opened.mine.contains(it)));
            let (boot, epoch) = (self.gate.front.config().boot, turns.exposed.locked().epoch);
            let salt = [boot, epoch, is_private.into()]
                .map(u64::to_le_bytes)
                .concat();
            who.tenant = Digest::of(
                "mesh-node tools",
                &[&who.tenant.0, &self.conversation.0, &salt],
            );
            // Results go only to the computers that an approval has named, and to the user's own.
            let writers = self.writers.locked().all();
            if !writers.is_empty() && !self.view.borrow().answer.notes.rounds.is_empty() {
                who.only
                    .get_or_insert_with(|| writers.union(&opened.mine).copied().collect());
            }
        }
        who
    }

    /// Notes who has taken part so far. Returns whether that was only ever the user's own
    /// computers.
    pub(super) fn is_own(&self, turns: &Turns, opened: &Opened, tenant: Digest) -> bool {
        let is_own = self.writers.locked().all().is_subset(&opened.mine);
        let mut exposed = turns.exposed.locked();
        if !is_own && self.request.tools.is_some() {
            if exposed.tenants.len() >= EXPOSED_MAX {
                *exposed = Exposed {
                    tenants: BTreeSet::new(),
                    epoch: exposed.epoch + 1,
                };
            }
            exposed.tenants.insert(tenant);
        }
        is_own && !exposed.tenants.contains(&tenant)
    }
}
