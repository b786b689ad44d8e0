//! The device status reported to the worker. Each change is sent once.

use crate::model::{Model, State};
use crate::models::Models;
use messages::ports::engine::Event;
use messages::unserved::Unserved;
use messages::{List, ModelAdvert, NetworkId};
use serde::{Deserialize, Serialize};

/// Whether the device accepts jobs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// The first model is loading.
    #[default]
    Starting,
    Ready,
    /// No model can be served.
    Refused,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Offer {
    pub(crate) phase: Phase,
    /// The only network that may use a split model.
    pub(crate) network: Option<NetworkId>,
    /// The events that describe the phase.
    events: Vec<Event>,
    coming: Vec<ModelAdvert>,
}

impl Offer {
    /// The reply to `Attach`, based on the current state.
    pub(crate) fn all(&self) -> Vec<Event> {
        let network = self.network.map(Event::Network).into_iter();
        network
            .chain(self.events.clone())
            .chain(self.loading())
            .collect()
    }

    /// Returns the events that the worker has not seen yet.
    pub(crate) fn update(&mut self, models: &Models) -> Vec<Event> {
        let Some((phase, events)) = self.judge(models) else {
            return Vec::new();
        };
        let coming = if phase == Phase::Refused {
            Vec::new()
        } else {
            models.coming()
        };
        let is_same = (phase, &events) == (self.phase, &self.events);
        if is_same && coming == self.coming {
            return Vec::new();
        }
        // `Ready` clears the worker's list of loading models.
        let mut news = if is_same && !coming.is_empty() {
            Vec::new()
        } else {
            events.clone()
        };
        (self.phase, self.events, self.coming) = (phase, events, coming);
        news.extend(self.loading());
        news
    }

    /// Computes the next phase, or `None` to leave the worker's view unchanged.
    fn judge(&self, models: &Models) -> Option<(Phase, Vec<Event>)> {
        let any = |such: fn(&Model) -> bool| models.all.iter().any(such);
        let all_rest = models
            .planned()
            .all(|it| matches!(it.settled(), State::Resting | State::Unfit(..)));
        let unserved = models.unserved();
        if let Some(why) = &models.plan.obstacle {
            Some(self.refusal(Unserved::new(why), None))
        } else if models.plan.checking.is_some() {
            None
        } else if !unserved.is_empty() && !any(|it| it.is_offered() || it.child().is_some()) {
            let why = match &unserved[..] {
                [only] => only.clone(),
                all => Unserved::new(&Vec::from_iter(all.iter().map(|it| &**it)).join("; ")),
            };
            Some(self.refusal(why, None))
        } else if let Some((why, advert)) = models.waiting() {
            Some(self.refusal(why, Some(advert)))
        } else if self.phase == Phase::Ready || all_rest || any(|it| it.loaded().is_some()) {
            Some((Phase::Ready, models.offer()))
        } else {
            // A refused split model is not announced as loading until it has a helper.
            let stays = models.plan.is_split && self.phase == Phase::Refused;
            let is_loading = any(|it| matches!(it.state, State::Loading(..)));
            (!stays || is_loading).then_some((Phase::Starting, Vec::new()))
        }
    }

    fn refusal(&self, why: Unserved, waiting: Option<ModelAdvert>) -> (Phase, Vec<Event>) {
        let waiting = self.network.map(|_| Event::Waiting(waiting.map(Box::new)));
        let failed = Event::Failed { why };
        (
            Phase::Refused,
            waiting.into_iter().chain([failed]).collect(),
        )
    }

    fn loading(&self) -> Option<Event> {
        let models = List::truncated(self.coming.iter().cloned());
        (!models.is_empty()).then_some(Event::Loading { models })
    }
}
