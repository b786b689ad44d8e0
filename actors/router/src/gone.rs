//! Models whose providers are gone.
//!
//! A node briefly has no provider when it loses its last one or switches to another. Requests then
//! wait, as for a silent provider, instead of failing with an unknown model. The model keeps its
//! name meanwhile, so that requests do not resolve to a different model. Requests do not wait for a
//! provider whose membership has ended.
//!
//! Providers never return in a network that this node has left. A request for a model served there
//! fails immediately, with an error that names the network.

use crate::names::{Names, Validity};
use messages::limits::{MODELS_MAX, NAME_BYTES_MAX};
use messages::{Label, Micros, ModelAdvert, Mono, NetworkId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::slice::from_ref;

/// The networks that this node has left, and the models served there.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct LeftNetworks(BTreeMap<NetworkId, Network>);

#[derive(Debug, Serialize, Deserialize)]
struct Network {
    name: Label<NAME_BYTES_MAX>,
    /// At most [`MODELS_MAX`]: the names that this node's clients request.
    served: Vec<ModelAdvert>,
}

impl LeftNetworks {
    /// Records that membership of a network has ended. Returns whether this is new.
    pub(crate) fn add(&mut self, network: NetworkId, name: Label<NAME_BYTES_MAX>) -> bool {
        let is_new = !self.0.contains_key(&network);
        let served = Vec::new();
        self.0.entry(network).or_insert(Network { name, served });
        is_new
    }

    /// Records that membership is restored. Returns whether it had ended.
    pub(crate) fn remove(&mut self, network: NetworkId) -> bool {
        self.0.remove(&network).is_some()
    }

    /// Records models that were served in a network that this node has left.
    pub(crate) fn remember(&mut self, network: NetworkId, models: &[ModelAdvert]) {
        let Some(Network { served, .. }) = self.0.get_mut(&network) else {
            return;
        };
        for advert in models {
            if served.len() < MODELS_MAX && !served.contains(advert) {
                served.push(advert.clone());
            }
        }
    }

    /// Forgets these models in other networks, since they are now served in `network` or locally.
    pub(crate) fn forget(&mut self, network: Option<NetworkId>, models: &[ModelAdvert]) {
        let others = self.0.iter_mut().filter(|(of, _)| Some(**of) != network);
        for (_, of) in others {
            let is_here = |it: &ModelAdvert| models.iter().any(|model| model.model == it.model);
            of.served.retain(|it| !is_here(it));
        }
    }

    pub(crate) fn contains(&self, network: Option<NetworkId>) -> bool {
        network.is_some_and(|network| self.0.contains_key(&network))
    }

    /// The name of a network that served a matching model.
    pub(crate) fn network_of(
        &self,
        is_meant: impl Fn(&ModelAdvert) -> bool,
    ) -> Option<&Label<NAME_BYTES_MAX>> {
        let mut all = self.0.values();
        let found = all.find(|of| of.served.iter().any(&is_meant));
        found.map(|of| &of.name)
    }

    /// The name of a network with no remembered models.
    pub(crate) fn unremembered(&self) -> Option<&Label<NAME_BYTES_MAX>> {
        let found = self.0.values().find(|of| of.served.is_empty());
        found.map(|of| &of.name)
    }
}

/// The models of recently lost providers, oldest first.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct RecentlyLost {
    gone: VecDeque<Gone>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Gone {
    until: Mono,
    whence: ProviderOrigin,
    advert: ModelAdvert,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProviderOrigin {
    /// The provider's network; `None` for a local device.
    pub(crate) network: Option<NetworkId>,
    /// Whether the provider is still a member, and so may return.
    pub(crate) may_return: bool,
}

impl RecentlyLost {
    pub(crate) fn remember(
        &mut self,
        now: Mono,
        whence: ProviderOrigin,
        models: &[ModelAdvert],
        names: &mut Names,
    ) {
        self.forget(now, names);
        for advert in models {
            let is_known = |gone: &Gone| (gone.whence, &gone.advert) == (whence, advert);
            let known = self.gone.iter().position(is_known);
            let is_full = known.is_none() && self.gone.len() == GONE_MAX;
            kernel::sometimes!(is_full, "router: too many models left at once");
            let replaced = known.or_else(|| is_full.then_some(0));
            if let Some(replaced) = replaced.and_then(|at| self.gone.remove(at)) {
                names.remove(Validity::Current, None, from_ref(&replaced.advert));
            }
            names.add(Validity::Current, None, from_ref(advert));
            self.gone.push_back(Gone {
                until: now + GONE_MEMORY,
                whence,
                advert: advert.clone(),
            });
        }
    }

    /// Removes expired entries. Returns whether there were any.
    pub(crate) fn forget(&mut self, now: Mono, names: &mut Names) -> bool {
        let before = self.gone.len();
        while let Some(gone) = self.gone.pop_front_if(|gone| gone.until <= now) {
            names.remove(Validity::Current, None, from_ref(&gone.advert));
        }
        self.gone.len() < before
    }

    pub(crate) fn until(&self) -> Option<Mono> {
        self.gone.front().map(|gone| gone.until)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (ProviderOrigin, &ModelAdvert)> {
        self.gone.iter().map(|gone| (gone.whence, &gone.advert))
    }
}

/// Matches the timeout of a request's provider search.
const GONE_MEMORY: Micros = Micros::from_secs(3);
/// Enough for several providers leaving at once. Beyond this, the oldest entries are evicted early.
const GONE_MAX: usize = 256;
