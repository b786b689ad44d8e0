//! Model status for members and users.

use crate::model::{Model, State};
use crate::models::Models;
use messages::limits::REASON_BYTES_MAX;
use messages::observer::{ModelFact, ModelState};
use messages::ports::engine::Event;
use messages::unserved::Unserved;
use messages::{Compute, Label, List, Micros, ModelAdvert};

impl Models {
    /// The models that are not served, with the reasons.
    pub(crate) fn unserved(&self) -> Vec<Unserved> {
        let unfit = self.planned().filter_map(|model| {
            let State::Unfit(_, why) = model.settled() else {
                return None;
            };
            Some((&model.spec.name, why))
        });
        let all = self
            .plan
            .unserved
            .iter()
            .map(|(name, why)| (name, why))
            .chain(unfit);
        all.map(|(name, why)| Unserved::new(why).of_model(name))
            .collect()
    }

    /// Events that tell the worker which models are served.
    pub(crate) fn offer(&self) -> Vec<Event> {
        let mut adverts = Vec::from_iter(
            self.planned()
                .flat_map(|it| it.adverts().into_iter().enumerate()),
        );
        // If there are too many adverts, drop aliases rather than models.
        adverts.sort_by_key(|(name, advert)| (*name > 0, !advert.compute.is_loaded()));
        let models = List::truncated(adverts.into_iter().map(|(_, advert)| advert));
        let note = Some(Label::truncated(&self.note())).filter(|it| !it.is_empty());
        [Event::Ready { models }]
            .into_iter()
            .chain(note.map(|text| Event::Note { text }))
            .collect()
    }

    /// Describes where the models run, listing restricted ones first.
    fn note(&self) -> String {
        let mut places = Vec::from_iter(
            self.planned()
                .filter_map(|it| Some((&it.spec.name, it.loaded()?))),
        );
        places.sort_by_key(|(_, loaded)| !loaded.is_restricted);
        let mut lines = Vec::from_iter(self.unserved().iter().map(ToString::to_string));
        lines.extend(
            places
                .iter()
                .map(|(name, it)| format!("{name} {}", it.place)),
        );
        shortened(lines)
    }

    /// Models that are loading, or queued to load, for the first time.
    pub(crate) fn coming(&self) -> Vec<ModelAdvert> {
        let is_new =
            |it: &&Model| it.is_offered() && it.offered_context.is_none() && !it.history.was_loaded;
        let adverts = self.planned().filter(is_new).flat_map(|model| {
            // Every change is gossiped to all members, so report at most ten steps.
            let tenths = (model.permille().unwrap_or(0) / 100).min(9);
            let compute = Compute::coming(u8::try_from(tenths * 10).unwrap_or_default());
            model.spec.adverts.iter().map(move |it| ModelAdvert {
                compute,
                ..it.clone()
            })
        });
        adverts.collect()
    }

    /// The reason and advert of a split model that is waiting for a helper.
    pub(crate) fn waiting(&self) -> Option<(Unserved, ModelAdvert)> {
        let model = self
            .planned()
            .find(|it| it.is_offered() && *it.settled() != State::Resting)?;
        let why = model.split.as_ref()?.waits.as_ref()?;
        let mut advert = model.spec.adverts.first()?.clone();
        advert.compute = Compute::coming(0);
        advert.details.split.waits = Label::truncated(&why.error.after_name());
        Some((why.clone().of_model(&model.spec.name), advert))
    }

    /// Lists unserved models first, so that users still see them if the list is truncated.
    pub(crate) fn facts(&self) -> Vec<ModelFact> {
        let fact = |name: &str, state, text: &str| ModelFact {
            name: Label::truncated(name),
            state,
            text: Label::truncated(text),
            unloads_at: None,
            lacks_memory: false,
        };
        let unserved = self.plan.unserved.iter();
        let unserved = unserved.map(|(name, why)| fact(name, ModelState::Failed, why));
        let mut all = Vec::from_iter(unserved.chain(self.planned().map(|model| {
            let (state, text) = self.describe(model);
            let text = [&[text], &model.spec.remarks[..]].concat().join("; ");
            ModelFact {
                unloads_at: model.child().and_then(|it| it.unloads_at),
                lacks_memory: matches!(&model.state, State::Ready(_, it) if it.lacks_memory),
                ..fact(&model.spec.name, state, &text)
            }
        })));
        all.sort_by_key(|fact| !matches!(fact.state, ModelState::Failed | ModelState::Unloaded));
        all
    }

    fn describe(&self, model: &Model) -> (ModelState, String) {
        if let Some(why) = &self.plan.obstacle {
            return (ModelState::Failed, why.clone());
        }
        if let Some(percent) = self.plan.checking {
            return (ModelState::Loading, format!("checking files, {percent} %"));
        }
        match &model.state {
            State::Unfit(state, why) => (*state, why.clone()),
            State::Resting => (
                ModelState::Unloaded,
                "not in memory; loads on the next request".to_owned(),
            ),
            State::Ready(_, loaded) => (ModelState::Loaded, loaded.place.clone()),
            State::Stopping { .. } => (ModelState::Loaded, "unloading".to_owned()),
            State::Queued | State::Retrying(_) | State::Starting(_) | State::Loading(..) => {
                let read = model
                    .permille()
                    .map(|it| format!("reading the model, {} %", it / 10));
                let text = match (read, &model.split) {
                    (Some(read), Some(split)) => format!("{read}; {}", split.text),
                    (Some(read), None) => read,
                    (None, Some(split)) => split.text.clone(),
                    (None, None) if self.plan.is_split => "looking for a helper".to_owned(),
                    (None, None) => "waiting for other models to load".to_owned(),
                };
                (ModelState::Loading, text)
            }
        }
    }
}

impl Model {
    const fn permille(&self) -> Option<u16> {
        if let State::Loading(_, permille) = self.state {
            permille
        } else {
            None
        }
    }

    /// The model's adverts, if it is loaded or loads on demand.
    fn adverts(&self) -> Vec<ModelAdvert> {
        let Some(context) = self.loaded().map(|it| it.context).or(self.offered_context) else {
            return Vec::new();
        };
        let mut all = self.spec.adverts.clone();
        for advert in &mut all {
            (advert.context, advert.compute) = (context, Compute::NOT_LOADED);
            advert.lineage.sees &= !self.history.projector_failed;
            if let Some(loaded) = self.loaded() {
                advert.compute = loaded.compute;
                (advert.lineage.sees, advert.lineage.diarizes) = (loaded.sees, loaded.diarizes);
                let details = &mut advert.details;
                (details.memory_bytes, details.gpu_bytes) = loaded.shown_bytes;
                details.split.helpers = List::truncated(loaded.helpers.iter().copied());
                let secs = |time: Micros| u32::try_from(time.0 / 1_000_000).unwrap_or(u32::MAX);
                details.idle_secs = self.idle_max().map(secs);
            }
        }
        all
    }
}

/// Joins as many lines as fit and appends the number omitted.
fn shortened(mut lines: Vec<String>) -> String {
    let all = lines.len();
    loop {
        let left_out = all - lines.len();
        let mut text = lines.join("; ");
        if left_out > 0 {
            text.push_str(&format!("; and {left_out} more, see the log"));
        }
        if text.len() <= REASON_BYTES_MAX || lines.len() <= 1 {
            return text;
        }
        lines.pop();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_note_counts_omitted_lines() {
        let line = |n: usize| format!("model-{n} on the processor, context 4096");
        let few: Vec<String> = (0..3).map(line).collect();
        assert_eq!(shortened(few.clone()), few.join("; "));
        let many = shortened((0..40).map(line).collect());
        assert!(many.len() <= REASON_BYTES_MAX, "{many}");
        assert!(many.starts_with("model-0 ") && many.ends_with("; and 35 more, see the log"));
        assert_eq!(shortened(Vec::new()), "");
    }
}
