//! Sleeping members that can be woken. Their models are listed but not routable.

use crate::choose::{ModelSelector, bar};
use crate::names::{Locality, Validity};
use crate::table::Table;
use messages::router::{NoRoute, Query, Via, Wake};
use messages::waker::{Prospect, Sleeper};
use messages::{Compute, List, ModelAdvert};
use std::cmp::Reverse;

impl Table {
    pub(crate) fn set_sleepers(&mut self, mut sleepers: Vec<Sleeper>) {
        // Models on online computers take precedence for names.
        let (standing, place) = (Validity::Withdrawn, Some(Locality::Remote));
        for sleeper in &mut sleepers {
            sleeper
                .models
                .iter_mut()
                .for_each(|it| it.compute = Compute::ASLEEP);
            self.names.add(standing, place, &sleeper.models);
        }
        for sleeper in std::mem::replace(&mut self.sleepers, sleepers) {
            self.names.remove(standing, place, &sleeper.models);
        }
    }

    /// The computers to wake for an unroutable request, the likeliest first. That is one, until it
    /// is overdue. Then it is all: trying each in turn would outlast the client's patience.
    pub(crate) fn sleepers_for(&self, query: &Query, why: &NoRoute) -> Vec<&Sleeper> {
        let Wake::AllBut(spared) = &query.wake else {
            return Vec::new();
        };
        if self.sleepers.is_empty()
            || query.waits_at.is_some()
            || matches!(why, NoRoute::Busy { .. })
        {
            return Vec::new();
        }
        let meaning = ModelSelector::of(self, query);
        let fits = |advert: &ModelAdvert| match query.auto {
            Some(_) if query.pinned.is_none() => advert.lineage.writes(),
            Some(_) | None => meaning.fits(advert),
        };
        if self.has_awake(query, fits) {
            return Vec::new();
        }
        let offers =
            (self.sleepers.iter()).filter(|it| self.is_asleep(it) && !spared.contains(&it.node));
        let offers = offers.flat_map(|it| it.models.iter().map(move |advert| (it, advert)));
        let able = offers.filter(|(it, advert)| fits(advert) && can_take(query, it, advert));
        let quality = |advert: &ModelAdvert| query.auto.as_ref().map(|auto| auto.quality(advert));
        let mut able = Vec::from_iter(able);
        able.sort_by_key(|(it, of)| Reverse((it.prospect, quality(of), of.context, it.node)));
        let has_waited = able.iter().any(|(it, _)| it.prospect == Prospect::Overdue);
        let mut sleepers = Vec::from_iter(able.into_iter().map(|(it, _)| it));
        sleepers.truncate(if has_waited { usize::MAX } else { 1 });
        sleepers
    }

    /// Whether an online computer could still serve the request, even if it just rejected it or is
    /// not a neighbour.
    fn has_awake(&self, query: &Query, fits: impl Fn(&ModelAdvert) -> bool) -> bool {
        let unbarred = Query {
            exclude: List::new(),
            ..query.clone()
        };
        let mut providers = self.providers.iter();
        let is_near = providers.any(|(via, provider)| {
            let mut adverts = provider.report.models.iter();
            adverts.any(|it| fits(it) && bar(&unbarred, *via, &provider.report, it).is_none())
        });
        is_near || self.is_part() && self.elsewhere().any(fits)
    }

    fn is_asleep(&self, sleeper: &Sleeper) -> bool {
        let provider = self
            .providers
            .get(&Via::Peer(sleeper.network, sleeper.node));
        provider.is_none_or(|it| !it.report.is_reachable)
    }
}

fn can_take(query: &Query, sleeper: &Sleeper, advert: &ModelAdvert) -> bool {
    let via = Via::Peer(sleeper.network, sleeper.node);
    query.allows(via, advert)
        && query.media.is_none_or(|it| advert.lineage.takes(it))
        && advert.context > query.context_above
}
