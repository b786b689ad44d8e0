//! An actor's view of reachable actors, as reported by the exchange.

use crate::{ActorId, Error};
use messages::app::NodeActors;
use messages::{ActorName, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The actors on this node and on each connected member.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Nodes(BTreeMap<NodeId, NodeActors>);

/// A change in an actor's reachability. A restart produces `Down` and then `Up`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The actor became reachable.
    Up(ActorId),
    /// The actor became unreachable, and messages sent to it may be lost.
    Down(ActorId, Error),
}

impl Nodes {
    /// Applies a report. Reports are coalesced, so one may yield several changes.
    pub fn update(&mut self, node: NodeId, report: Option<NodeActors>) -> Vec<Change> {
        let before = self.0.remove(&node);
        let epoch = |of: &Option<NodeActors>| of.as_ref().map(|it| it.epoch);
        let is_same_stream = epoch(&before) == epoch(&report);
        let why = match is_same_stream {
            true => Error::ActorEnded,
            false => Error::NodeLost,
        };
        let only_in = |one: &Option<NodeActors>, other: &Option<NodeActors>| {
            let is_in_other = |entry| other.iter().any(|it| it.actors.contains(entry));
            let all = one.iter().flat_map(|it| &it.actors);
            let only = all.filter(|entry| !is_same_stream || !is_in_other(*entry));
            Vec::from_iter(only.map(|(name, _)| ActorId { node, name: *name }))
        };
        let (gone, new) = (only_in(&before, &report), only_in(&report, &before));
        self.0.extend(report.map(|it| (node, it)));
        let gone = gone.into_iter().map(|id| Change::Down(id, why));
        gone.chain(new.into_iter().map(Change::Up)).collect()
    }

    /// Forgets all nodes after the exchange exits.
    pub fn clear(&mut self) -> Vec<Change> {
        let all = Vec::from_iter(self.0.keys().copied()).into_iter();
        all.flat_map(|node| self.update(node, None)).collect()
    }

    /// Checks that an actor is reachable. If so, a later `Down` covers any message sent now. For a
    /// child, only its root actor is checked.
    pub fn check(&self, id: ActorId) -> Result<(), Error> {
        let node = self.0.get(&id.node).ok_or(Error::Unreachable)?;
        let root = id.name.root();
        let is_there = node.actors.iter().any(|(name, _)| *name == root);
        is_there.then_some(()).ok_or(Error::NoActor)
    }

    /// All actors, sorted by node id.
    pub fn all(&self) -> impl Iterator<Item = ActorId> {
        self.0.iter().flat_map(|(&node, it)| {
            let actors = it.actors.iter();
            actors.map(move |&(name, _)| ActorId { node, name })
        })
    }

    /// The nodes that run an actor with this name.
    pub fn with(&self, name: ActorName) -> impl Iterator<Item = NodeId> {
        let has_it = move |it: &NodeActors| it.actors.iter().any(|(of, _)| *of == name);
        (self.0.iter()).filter_map(move |(node, it)| has_it(it).then_some(*node))
    }
}
