//! Request visibility. Everything derived from a request inherits its audience.

use crate::router::Via;
use crate::{List, ModelAdvert, NetworkId, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Maximum computers in a job's scope: four times the limit on linked computers.
pub const SCOPE_MAX: usize = 64;

/// The computers that may see a request. By default, any member may.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[must_use]
pub struct Audience(Option<Box<Limits>>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Limits {
    computers: Option<BTreeSet<NodeId>>,
    /// The subset of `computers` that may forward the request to an external upstream server.
    forwarders: BTreeSet<NodeId>,
    /// The networks over which the request may be sent.
    networks: Option<BTreeSet<NetworkId>>,
}

/// The restrictions sent to a provider with a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope {
    /// The only computers that may see the job; `None` if any may.
    pub computers: Option<List<NodeId, SCOPE_MAX>>,
    /// Whether a restricted job may be forwarded to an upstream server on another computer.
    pub may_forward: bool,
    /// Whether the job embeds a passage for retrieval, which is accounted separately.
    pub is_passage: bool,
    /// Whether the job may run only while its device has no other kind of work.
    pub is_background: bool,
}

impl Audience {
    pub fn only(computers: impl IntoIterator<Item = NodeId>) -> Self {
        Self(Some(Box::new(Limits {
            computers: Some(computers.into_iter().collect()),
            ..Limits::default()
        })))
    }

    /// Restricts the audience to the requester and the members of these networks.
    pub fn within(networks: impl IntoIterator<Item = NetworkId>) -> Self {
        Self(Some(Box::new(Limits {
            networks: Some(networks.into_iter().collect()),
            ..Limits::default()
        })))
    }

    /// The intersection of these audiences.
    pub fn common<'a>(all: impl IntoIterator<Item = &'a Self>) -> Self {
        let mut common = Self::default();
        all.into_iter().for_each(|it| _ = common.narrow(it));
        common
    }

    /// Also allows these computers' upstream servers, wherever they run.
    pub fn with_upstreams_of(mut self, computers: impl IntoIterator<Item = NodeId>) -> Self {
        if let Some(limits) = &mut self.0 {
            limits.forwarders.extend(computers);
        }
        self
    }

    #[must_use]
    pub const fn is_anyone(&self) -> bool {
        self.0.is_none()
    }

    /// The allowed computers, if restricted to a list.
    #[must_use]
    pub fn computers(&self) -> Option<&BTreeSet<NodeId>> {
        self.0.as_ref()?.computers.as_ref()
    }

    /// Whether this computer may see the request.
    #[must_use]
    pub fn includes(&self, node: NodeId) -> bool {
        self.computers().is_none_or(|it| it.contains(&node))
    }

    /// Whether the request may go through this network.
    #[must_use]
    pub fn includes_network(&self, network: NetworkId) -> bool {
        let networks = self.0.as_ref().and_then(|it| it.networks.as_ref());
        networks.is_none_or(|it| it.contains(&network))
    }

    /// Whether this provider may see the request.
    #[must_use]
    pub fn includes_provider(&self, via: Via) -> bool {
        self.includes(via.node())
            && match via {
                Via::Local(..) => true,
                Via::Peer(network, _) => self.includes_network(network),
            }
    }

    /// Whether a provider may serve the request with this model.
    #[must_use]
    pub fn includes_offer(&self, via: Via, advert: &ModelAdvert) -> bool {
        let helpers = &advert.details.split.helpers;
        self.includes_provider(via)
            && helpers.iter().all(|it| self.includes(*it))
            && (!advert.details.is_forwarded || self.may_forward(via.node()))
    }

    fn may_forward(&self, node: NodeId) -> bool {
        let listed = self.0.as_ref().filter(|it| it.computers.is_some());
        listed.is_none_or(|it| it.forwarders.contains(&node))
    }

    /// Intersects with `other`. Returns whether the audience shrank.
    pub fn narrow(&mut self, other: &Self) -> bool {
        let Some(theirs) = &other.0 else {
            return false;
        };
        let own = self.0.as_deref().cloned().unwrap_or_default();
        let mut forwarders = &own.forwarders | &theirs.forwarders;
        forwarders.retain(|it| self.may_forward(*it) && other.may_forward(*it));
        let narrowed = Limits {
            computers: both(own.computers.as_ref(), theirs.computers.as_ref()),
            networks: both(own.networks.as_ref(), theirs.networks.as_ref()),
            forwarders,
        };
        let is_less = narrowed != own;
        self.0 = Some(Box::new(narrowed));
        is_less
    }

    /// The scope of a job for this provider. A truncated list keeps the provider and its helpers.
    #[must_use]
    pub fn scope(&self, provider: NodeId, advert: &ModelAdvert) -> Scope {
        let is_needed = |it: &NodeId| *it == provider || advert.details.split.helpers.contains(it);
        let listed = self.computers().map(|all| {
            let (needed, rest): (Vec<_>, Vec<_>) = all.iter().copied().partition(is_needed);
            List::truncated(needed.into_iter().chain(rest))
        });
        Scope {
            may_forward: listed.is_some() && self.may_forward(provider),
            computers: listed,
            ..Scope::default()
        }
    }
}

fn both<T: Ord + Copy>(
    one: Option<&BTreeSet<T>>,
    other: Option<&BTreeSet<T>>,
) -> Option<BTreeSet<T>> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one & other),
        (one, other) => one.or(other).cloned(),
    }
}

impl Scope {
    /// The computers that may help with the job.
    pub fn audience(&self) -> Audience {
        let listed = self.computers.as_ref();
        listed.map_or_else(Audience::default, |it| Audience::only(it.iter().copied()))
    }

    /// Whether this model keeps the job within the scope, counting helpers and upstream servers.
    #[must_use]
    pub fn allows(&self, advert: &ModelAdvert) -> bool {
        self.computers.as_ref().is_none_or(|all| {
            let mut helpers = advert.details.split.helpers.iter();
            helpers.all(|it| all.contains(it)) && (self.may_forward || !advert.details.is_forwarded)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Compute, DeviceId, Label, Lineage, ModelId};

    const NODES: [NodeId; 3] = [NodeId([0; 32]), NodeId([1; 32]), NodeId([2; 32])];
    const NETWORK: NetworkId = NetworkId([7; 32]);
    const PEER: Via = Via::Peer(NETWORK, NODES[1]);

    fn advert(helpers: &[NodeId], is_forwarded: bool) -> ModelAdvert {
        let mut advert = ModelAdvert {
            placed_for: Default::default(),
            model: ModelId([1; 32]),
            name: Label::truncated("model"),
            compute: Compute::default(),
            context: 100,
            lineage: Lineage::default(),
            details: Box::default(),
        };
        advert.details.split.helpers = List::truncated(helpers.iter().copied());
        advert.details.is_forwarded = is_forwarded;
        advert
    }

    #[test]
    fn offer_check_covers_helpers_and_upstreams() {
        let (own, anyone) = (Audience::only([NODES[0], NODES[1]]), Audience::default());
        for (advert, is_included) in [
            (advert(&[], false), true),
            (advert(&NODES[..1], false), true),
            (advert(&NODES[2..], false), false),
            (advert(&[], true), false),
        ] {
            assert_eq!(own.includes_offer(PEER, &advert), is_included);
            assert!(anyone.includes_offer(PEER, &advert));
            assert_eq!(own.scope(NODES[1], &advert).allows(&advert), is_included);
        }
        let (wider, forwarded) = (own.with_upstreams_of([NODES[1]]), advert(&[], true));
        assert!(wider.includes_offer(PEER, &forwarded));
        assert!(wider.scope(NODES[1], &forwarded).allows(&forwarded));
    }

    #[test]
    fn narrowing_never_widens_audience() {
        let forwarding = Audience::only(NODES).with_upstreams_of([NODES[1]]);
        let mut audience = Audience::default();
        assert!(audience.narrow(&forwarding) && audience == forwarding);
        assert!(!audience.narrow(&Audience::default()) && !audience.narrow(&forwarding));
        assert!(audience.narrow(&Audience::only([NODES[0], NODES[1]])));
        assert!(!audience.narrow(&forwarding) && !audience.may_forward(NODES[1]));
        assert!(audience.includes_provider(PEER) && !audience.includes(NODES[2]));
        assert!(audience.narrow(&Audience::within([])) && !audience.includes_provider(PEER));
        assert!(audience.includes_provider(Via::Local(NODES[0], DeviceId(0))));
    }

    #[test]
    fn truncated_scope_keeps_helpers() {
        let (last, all) = (NodeId([255; 32]), (0..=255).map(|n| NodeId([n; 32])));
        let split = advert(&[last], false);
        assert!(Audience::only(all).scope(NODES[0], &split).allows(&split));
    }
}
