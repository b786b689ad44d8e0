//! Sleeping members that can be woken. Their models are listed but not routable.

use crate::choose::{ModelSelector, bar};
use crate::names::{Locality, Validity};
use crate::table::Table;
use messages::router::{NoRoute, Query, Via, Wake};
use messages::waker::Sleeper;
use messages::{Compute, List, ModelAdvert};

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

    /// Picks the computer to wake for an unroutable request. The choice is stable until that
    /// computer is overdue.
    pub(crate) fn sleeper_for(&self, query: &Query, why: &NoRoute) -> Option<&Sleeper> {
        let Wake::AllBut(spared) = &query.wake else {
            return None;
        };
        if self.sleepers.is_empty()
            || query.waits_at.is_some()
            || matches!(why, NoRoute::Busy { .. })
        {
            return None;
        }
        let meaning = ModelSelector::of(self, query);
        let fits = |advert: &ModelAdvert| match query.auto {
            Some(_) if query.pinned.is_none() => advert.lineage.writes(),
            Some(_) | None => meaning.fits(advert),
        };
        if self.has_awake(query, fits) {
            return None;
        }
        let offers =
            (self.sleepers.iter()).filter(|it| self.is_asleep(it) && !spared.contains(&it.node));
        let offers = offers.flat_map(|it| it.models.iter().map(move |advert| (it, advert)));
        let able = offers.filter(|(it, advert)| fits(advert) && can_take(query, it, advert));
        let quality = |advert| query.auto.as_ref().map(|auto| auto.quality(advert));
        let best =
            able.max_by_key(|(it, advert)| (!it.is_late, quality(advert), advert.context, it.node));
        best.map(|(sleeper, _)| sleeper)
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
