//! Referrals to providers with spare capacity. This node sends them to members whose jobs it
//! rejects, and caches those that it receives from full providers.

use crate::table::{Provider, Table};
use kernel::Entropy;
use messages::router::Via;
use messages::wire::{ROOM_MAX, SpareCapacity};
use messages::{Accepting, List, Micros, ModelId, Mono, NetworkId, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// Recent referrals from full providers, oldest first.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Referrals(VecDeque<(Mono, NetworkId, SpareCapacity)>);

impl Referrals {
    pub(crate) fn remember(&mut self, now: Mono, network: NetworkId, room: SpareCapacity) {
        let is_same =
            |of: NetworkId, known: &SpareCapacity| of == network && known.model == room.model;
        self.0
            .retain(|(at, of, known)| now.since(*at) < REFERRAL_TTL && !is_same(*of, known));
        if self.0.len() >= REFERRALS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((now, network, room));
    }

    /// The members recently recommended for a model in a network.
    pub(crate) fn of(
        &self,
        now: Mono,
        network: NetworkId,
        model: ModelId,
    ) -> List<NodeId, ROOM_MAX> {
        let mut known = self.0.iter();
        let is_it = |(at, of, room): &&(Mono, NetworkId, SpareCapacity)| {
            now.since(*at) < REFERRAL_TTL && *of == network && room.model == model
        };
        known
            .find(is_it)
            .map_or_else(List::new, |(_, _, room)| room.nodes.clone())
    }
}

impl Table {
    /// For each network in which `member` is connected, samples other members that can start a job
    /// for `model` immediately.
    pub(crate) fn room_for(
        &self,
        now: Mono,
        member: NodeId,
        model: ModelId,
        entropy: &mut Entropy,
    ) -> Vec<(NetworkId, SpareCapacity)> {
        let networks = self.networks().into_iter();
        let is_met = |network: &NetworkId| {
            let via = Via::Peer(*network, member);
            self.providers.contains_key(&via)
        };
        let mut room = Vec::new();
        for network in networks.filter(is_met) {
            let mut free: Vec<NodeId> = Vec::new();
            for (via, provider) in &self.providers {
                if let Via::Peer(of, node) = via
                    && (*of, *node != member) == (network, true)
                    && provider.has_room(now, model)
                {
                    free.push(*node);
                }
            }
            // Sample randomly, or members rejected at the same time would all pick the same
            // provider.
            let mut nodes = Vec::new();
            while nodes.len() < ROOM_MAX && !free.is_empty() {
                let drawn = entropy.below(free.len() as u64);
                nodes.push(free.swap_remove(usize::try_from(drawn).unwrap_or(0)));
            }
            if !nodes.is_empty() {
                let nodes = List::truncated(nodes);
                room.push((network, SpareCapacity { model, nodes }));
            }
        }
        room
    }
}

impl Provider {
    /// Whether a job from any member would start immediately.
    fn has_room(&self, now: Mono, model: ModelId) -> bool {
        let is_open = self.report.is_fresh() && self.report.accepting == Accepting::Available;
        let mut models = self.report.models.iter();
        is_open && models.any(|advert| advert.model == model) && self.jobs(now) < self.slots()
    }
}

/// Lifetime of a referral. It is short because free slots fill quickly.
const REFERRAL_TTL: Micros = Micros::from_secs(1);
/// Maximum number of models with a cached referral.
const REFERRALS_MAX: usize = 32;
