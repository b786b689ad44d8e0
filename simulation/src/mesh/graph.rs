//! The mesh's connectivity graph.

use super::Mesh;
use crate::event::NodeIndex;
use messages::{Address, Micros, NodeId};
use std::collections::BTreeMap;

/// The session graph, with an edge for each session that at least one end considers active.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Graph {
    /// The number of active sessions of each running node.
    pub sessions: BTreeMap<NodeIndex, usize>,
    /// The connected components, largest first.
    pub parts: Vec<Vec<NodeIndex>>,
}

impl Graph {
    /// Whether all running nodes are connected.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.parts.len() <= 1
    }

    /// The minimum session count over all nodes.
    #[must_use]
    pub fn least(&self) -> usize {
        self.sessions.values().min().copied().unwrap_or(0)
    }

    /// The maximum session count over all nodes.
    #[must_use]
    pub fn most(&self) -> usize {
        self.sessions.values().max().copied().unwrap_or(0)
    }

    /// The sum of all nodes' session counts.
    #[must_use]
    pub fn ends(&self) -> usize {
        self.sessions.values().sum()
    }
}

impl Mesh {
    /// The peers with which a node has an active session.
    #[must_use]
    pub fn neighbours(&self, node: NodeIndex) -> Vec<NodeId> {
        let active = self.addresses(node).into_iter().filter_map(|who| {
            let Address::Session(_, peer) = who else {
                return None;
            };
            let phase = self.phase(node, who)?;
            phase.eq_ignore_ascii_case("active").then_some(peer)
        });
        active.collect()
    }

    /// Builds the session graph.
    #[must_use]
    pub fn graph(&self) -> Graph {
        let places = self.world.nodes.iter().enumerate();
        let index: BTreeMap<NodeId, NodeIndex> = places.map(|(at, node)| (node.me, at)).collect();
        let mut roots: Vec<NodeIndex> = (0..self.world.nodes.len()).collect();
        let mut sessions = BTreeMap::new();
        for node in (0..roots.len()).filter(|node| self.is_up(*node)) {
            let peers = self.neighbours(node);
            sessions.insert(node, peers.len());
            let up = |peer: &NodeIndex| self.is_up(*peer);
            let known = |peer: &NodeId| index.get(peer).copied();
            for peer in peers.iter().filter_map(known).filter(up) {
                let (one, other) = (root(&mut roots, node), root(&mut roots, peer));
                roots[one.max(other)] = one.min(other);
            }
        }
        let mut parts: BTreeMap<NodeIndex, Vec<NodeIndex>> = BTreeMap::new();
        for node in sessions.keys() {
            parts
                .entry(root(&mut roots, *node))
                .or_default()
                .push(*node);
        }
        let mut parts: Vec<_> = parts.into_values().collect();
        parts.sort_by_key(|part| std::cmp::Reverse(part.len()));
        Graph { sessions, parts }
    }

    /// Starts these nodes one by one, evenly spaced across `over`.
    pub fn arrive(&mut self, nodes: &[NodeIndex], over: Micros) {
        let pause = over.0 / nodes.len().max(1) as u64;
        for node in nodes {
            self.start(*node);
            self.run_for(Micros(pause));
        }
    }
}

/// Finds a node's union-find root, with path compression.
fn root(roots: &mut [NodeIndex], node: NodeIndex) -> NodeIndex {
    let mut at = node;
    while roots[at] != at {
        roots[at] = roots[roots[at]];
        at = roots[at];
    }
    at
}
