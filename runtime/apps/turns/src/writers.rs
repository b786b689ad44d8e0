//! The computers that have seen a turn, and how its answer names them.

use actor::{ChatEvent, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Writers {
    pub(crate) model: String,
    /// Who wrote the part that this turn continues.
    begun_by: String,
    /// The line below the answer, as last reported.
    line: String,
    /// In the order in which they have answered.
    providers: Vec<NodeId>,
    /// In the order of their layers, and then their replacements.
    helpers: Vec<NodeId>,
    /// Those two kinds, standbys, providers that have refused, and those that have ranked passages.
    pub(crate) all: BTreeSet<NodeId>,
    /// Those of them that have passed it to an upstream server elsewhere.
    pub(crate) forwarders: BTreeSet<NodeId>,
    names: BTreeMap<NodeId, String>,
}

impl Writers {
    pub(crate) fn new(model: String) -> Self {
        Self {
            model,
            ..Self::default()
        }
    }

    pub(crate) fn open(&mut self, begun_by: String) {
        (self.line, self.begun_by) = (begun_by.clone(), begun_by);
    }

    /// The line below the answer, if it is new.
    pub(crate) fn changed_line(&mut self) -> Option<String> {
        let line = self.by();
        (std::mem::replace(&mut self.line, line.clone()) != line).then_some(line)
    }

    /// Takes an event that may be about a computer. One that only searches writes nothing.
    pub(crate) fn note(&mut self, event: &ChatEvent, is_search: bool) {
        if let ChatEvent::Named(node, name) = event {
            self.names.insert(*node, name.clone());
        } else if let ChatEvent::ForwardedBy(node) = *event {
            self.forwarders.insert(node);
        } else if let ChatEvent::ServedBy(node) = *event {
            self.providers.extend(Some(node).filter(|_| !is_search));
            self.providers.dedup();
            self.all.insert(node);
        } else if let ChatEvent::HelpedBy(node) = *event {
            let is_new = !is_search && !self.helpers.contains(&node);
            self.helpers.extend(is_new.then_some(node));
            self.all.insert(node);
        } else if let ChatEvent::SeenBy(node) = *event {
            self.all.insert(node);
        }
    }

    pub(crate) fn provider(&self) -> Option<NodeId> {
        self.providers.last().copied()
    }

    pub(crate) fn name_of(&self, node: NodeId) -> &str {
        self.names.get(&node).map_or("another computer", |it| it)
    }

    fn list(&self, nodes: impl Iterator<Item = NodeId>, has_servers: bool) -> String {
        let servers = self.forwarders.iter().filter(|_| has_servers);
        let servers = servers.map(|it| format!("the server behind {}", self.name_of(*it)));
        let names = nodes.map(|it| self.name_of(it).to_owned()).chain(servers);
        match &Vec::from_iter(names)[..] {
            [one, other] => format!("{one} and {other}"),
            [all @ .., last] if !all.is_empty() => format!("{}, and {last}", all.join(", ")),
            few => few.concat(),
        }
    }

    /// All of them, for an approval.
    pub(crate) fn by_name(&self) -> String {
        self.list(self.all.iter().copied(), true)
    }

    /// The line below an answer.
    pub(crate) fn by(&self) -> String {
        let providers = Vec::from_iter(self.providers.iter().map(|it| self.name_of(*it)));
        let is_named = |node: &NodeId| self.providers.contains(node) || self.helpers.contains(node);
        let others = self.all.iter().copied().filter(|it| !is_named(it));
        let mut by = self.model.clone();
        for (word, names) in [
            (", on ", providers.join(", then ")),
            (", with ", self.list(self.helpers.iter().copied(), false)),
            ("; also seen by ", self.list(others, true)),
        ] {
            by.extend([word, &names].into_iter().filter(|_| !names.is_empty()));
        }
        match &self.begun_by {
            begun if begun.ends_with(&by) || self.all.is_empty() => begun.clone(),
            begun if begun.is_empty() => by,
            begun => format!("{begun}; continued by {by}"),
        }
    }
}
