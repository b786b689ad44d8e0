//! What became of the models of an engine, as it is reported to other nodes and to users.

use super::Shared;
use super::models::Models;
use crate::config::{CONTEXT_MAX, LlamaConfig};
use crate::gguf::CacheType;
use crate::models::ModelFile;
use crate::plan::{CacheChoice, Speculation};
use crate::protocol::Placed;
use host::Locked;
use messages::limits::{ENGINE_MODELS_MAX, REASON_BYTES_MAX};
use messages::observer::{Fact, FactKey, Input, ModelFact, ModelState};
use messages::ports::engine::Event;
use messages::splitter::Helper;
use messages::{Compute, Digest, Label, List, Message, Micros, ModelAdvert, ModelDetails};
use std::time::Duration;

/// The state of each model of an engine, as the node's status shows it.
pub(super) type Reported = List<ModelFact, ENGINE_MODELS_MAX>;

impl Shared {
    /// Reports the current state to the node's status if it has changed.
    pub(super) fn report(&self, models: &Models) {
        let facts = List::truncated(models.facts(&self.config()));
        let mut reported = self.reported.locked();
        if *reported != facts {
            *reported = facts;
            // This happens before the lock is released, so that reports are sent in order.
            self.tell_status(&reported);
        }
    }

    /// Repeats the report without end, because a restarted status has lost it.
    pub(super) async fn repeat(&self) {
        loop {
            tokio::time::sleep(REPEAT_EVERY).await;
            self.tell_status(&self.reported.locked());
        }
    }

    fn tell_status(&self, reported: &Reported) {
        let fact = Box::new(Fact::Engine(reported.clone()));
        let input = Input::Fact(FactKey::Engine(self.device), fact);
        self.port.tell(Message::Observer(input));
    }
}

impl Models {
    /// The models that are not served, with the reasons.
    fn unserved(&self, config: &LlamaConfig) -> Vec<String> {
        let unserved = config.unserved.iter().map(|of| (&of.name, &of.why));
        let unfit = config.models.iter().filter_map(|model| {
            let (_, why) = self.unfit.get(&model.id())?;
            Some((&model.name, why))
        });
        let sentence = |(name, why)| format!("{name} is not served: {why}");
        unserved.chain(unfit).map(sentence).collect()
    }

    /// Why no model is served; nothing if one may be.
    pub(super) fn why_none(&self, config: &LlamaConfig) -> Option<String> {
        let mut models = config.models.iter();
        let is_none = models.all(|model| self.unfit.contains_key(&model.id()));
        is_none.then(|| self.unserved(config).join("; "))
    }

    /// The events that tell a worker what the engine serves, and what it will.
    pub(super) fn offer(&self, config: &LlamaConfig) -> Vec<Event> {
        let mut events = vec![Event::Ready {
            models: List::truncated(self.adverts(config)),
        }];
        let note = self.note(config);
        if !note.is_empty() {
            let text = Label::truncated(&note);
            events.push(Event::Note { text });
        }
        let models = List::truncated(self.coming(config));
        if !models.is_empty() {
            events.push(Event::Loading { models });
        }
        events
    }

    /// The note that users see about an engine that serves: restrictions come first.
    fn note(&self, config: &LlamaConfig) -> String {
        let places = config.models.iter().filter_map(|model| {
            let (is_whole, text) =
                place(config, model, *self.placed.get(&model.id())?, self.helper());
            Some((is_whole, format!("{} {text}", model.name)))
        });
        let mut places: Vec<(bool, String)> = places.collect();
        places.sort_by_key(|(is_whole, _)| *is_whole);
        let mut lines = self.unserved(config);
        lines.extend(places.into_iter().map(|(_, line)| line));
        shortened(lines)
    }

    /// The records of the models that are in memory, and of those that a request loads.
    fn adverts(&self, config: &LlamaConfig) -> Vec<ModelAdvert> {
        let compute = |model: &ModelFile, placed: &Placed| {
            let process = self.processes.get(&model.id());
            let (build, child) = process.map(|it| it.identity.clone()).unwrap_or_default();
            let run = config.run(model);
            let exact = u32::from(run.exact);
            let settings = [run.threads, config.chunk, placed.layers, exact];
            // Inexact results equal those of no other child.
            let mut unique: Vec<u8> = if run.exact {
                self.helper
                    .iter()
                    .flat_map(|(_, digest)| digest.0)
                    .collect()
            } else {
                child.map(u64::to_le_bytes).concat()
            };
            // Released nodes know only 16 bits, and compare their digests with this one.
            let cache_type = Some(placed.room.cache_type).filter(|it| *it != CacheType::F16);
            unique.extend(cache_type.map_or("", CacheType::name).bytes());
            let projector = model.projector.iter().filter(|_| placed.sees);
            let weights = projector.fold(model.digest.0.to_vec(), |all, it| {
                [&all, &it.digest.0[..]].concat()
            });
            let parts: [&[u8]; 5] = [
                &weights,
                &placed.room.context.to_le_bytes(),
                build.as_bytes(),
                &settings.map(u32::to_le_bytes).concat(),
                &unique,
            ];
            Compute {
                digest: Digest::of("mesh-node llama compute v2", &parts),
                resumable: true,
            }
        };
        let names = config.models.iter().filter_map(|model| {
            let id = model.id();
            Some(match self.placed.get(&id) {
                Some(placed) => {
                    let mut all =
                        model.adverts(placed.room.context, compute(model, placed), placed.sees);
                    for advert in &mut all {
                        advert.lineage.diarizes = placed.diarizes;
                        add_memory(&mut advert.details, config, model, *placed);
                        let helpers = self.helper().iter().map(|it| it.node);
                        advert.details.split.helpers = List::truncated(helpers);
                        let secs =
                            |time: Micros| u32::try_from(time.0 / 1_000_000).unwrap_or(u32::MAX);
                        advert.details.idle_secs = config.keep_loaded.time_of(id).map(secs);
                    }
                    all
                }
                None => model.adverts(
                    *self.resting.get(&id)?,
                    Compute::NOT_LOADED,
                    self.may_see(model),
                ),
            })
        });
        let mut adverts: Vec<_> = names.flat_map(|it| it.into_iter().enumerate()).collect();
        // If there are too many, second names are left out, but no model is.
        adverts.sort_by_key(|(name, advert)| (*name > 0, !advert.compute.is_loaded()));
        adverts.into_iter().map(|(_, advert)| advert).collect()
    }

    /// The models that are read for the first time, or will be, with the context that they should
    /// have.
    pub(super) fn coming(&self, config: &LlamaConfig) -> Vec<ModelAdvert> {
        let is_known = |model: &ModelFile| {
            let id = model.id();
            let is_at_hand = self.placed.contains_key(&id) || self.resting.contains_key(&id);
            is_at_hand || self.unfit.contains_key(&id) || self.known.contains(&id)
        };
        let coming = config.models.iter().filter(|model| !is_known(model));
        let adverts = coming.flat_map(|model| {
            let loading = self.loading.filter(|(id, _)| *id == model.id());
            // Each change is a record for every member, so there are ten at most.
            let tenths = loading.map_or(0, |(_, permille)| permille / 100).min(9);
            let percent = u8::try_from(tenths * 10).unwrap_or_default();
            model.adverts(
                config.longest(model),
                Compute::coming(percent),
                model.projector.is_some(),
            )
        });
        adverts.collect()
    }

    /// The state of a model, and the words for it.
    fn state(&self, config: &LlamaConfig, model: &ModelFile) -> (ModelState, String) {
        let id = model.id();
        let loading = |text: String| (ModelState::Loading, text);
        if let Some(checked) = &config.checked {
            loading(format!("checking files, {} %", checked.percent()))
        } else if self.processes.get(&id).is_some_and(|it| it.is_closing) {
            (ModelState::Loaded, "unloading".to_owned())
        } else if let Some(unfit) = self.unfit.get(&id) {
            unfit.clone()
        } else if let Some(placed) = self.placed.get(&id) {
            (
                ModelState::Loaded,
                place(config, model, *placed, self.helper()).1,
            )
        } else if let Some(text) = self.split.as_ref().filter(|_| !self.waits(id)) {
            let read = self
                .loading
                .map(|(_, permille)| format!("reading the model, {} %; ", permille / 10));
            loading(read.unwrap_or_default() + text)
        } else if let Some((_, permille)) = self.loading.filter(|(which, _)| *which == id) {
            loading(format!("reading the model, {} %", permille / 10))
        } else if self.waits(id) {
            let text = "not in memory; loads on the next request";
            (ModelState::Unloaded, text.to_owned())
        } else if config.split.is_some() {
            loading("looking for a helper".to_owned())
        } else {
            loading("waiting for other models to load".to_owned())
        }
    }

    /// Models that are not served come first: users look for them if not all can be shown.
    fn facts(&self, config: &LlamaConfig) -> Vec<ModelFact> {
        let fact = |name: &str, state, text: &str| ModelFact {
            name: Label::truncated(name),
            state,
            text: Label::truncated(&match config.advice.get(name) {
                Some(advice) => format!("{text}; {advice}"),
                None => text.to_owned(),
            }),
            unloads_at: None,
        };
        let unserved = config.unserved.iter();
        let unserved = unserved.map(|of| fact(&of.name, ModelState::Failed, &of.why));
        let models = config.models.iter().map(|model| {
            let (state, mut text) = self.state(config, model);
            let same = config.models.iter().filter(|it| it.name == model.name);
            if same.count() > 1 {
                // The name under which each of them can be requested.
                let (name, id) = (&model.name, model.id().short());
                text = format!("{text}; {name}@{id} in {}", model.path.display());
            }
            if !model.also.is_empty() {
                text = format!("{text}; also called {}", model.also.join(", "));
            }
            let process = self.processes.get(&model.id());
            ModelFact {
                unloads_at: process.and_then(|it| it.unloads_at),
                ..fact(&model.name, state, &text)
            }
        });
        let mut all: Vec<ModelFact> = unserved.chain(models).collect();
        all.sort_by_key(|fact| !matches!(fact.state, ModelState::Failed | ModelState::Unloaded));
        all
    }
}

/// Adds what a loaded model takes with its whole context.
fn add_memory(details: &mut ModelDetails, config: &LlamaConfig, model: &ModelFile, placed: Placed) {
    (details.memory_bytes, details.gpu_bytes) = config.bytes_of(model, placed, placed.room.context);
}

/// Where a model runs, how long a request may be, and why not longer. Also returns whether there is
/// no restriction.
pub(super) fn place(
    config: &LlamaConfig,
    model: &ModelFile,
    placed: Placed,
    helpers: &[Helper],
) -> (bool, String) {
    let (context, layers, all) = (placed.room.context, placed.layers, placed.layers_all);
    let gpus: Vec<&str> = config.gpus.iter().map(|gpu| &*gpu.name).collect();
    let gpus = gpus.join(", ");
    let full = match config.run(model).gpu_layers {
        None => format!(", {}", ModelFact::NO_MEMORY),
        Some(_) => ", as configured".to_owned(),
    };
    let at = match layers {
        0 if config.is_fitted(model) => {
            format!("on the processor, {} on {gpus}", ModelFact::NO_MEMORY)
        }
        0 => "on the processor".to_owned(),
        some if some < all => format!("{some} of {all} layers on {gpus}{full}"),
        _ => format!("on {gpus}"),
    };
    let theirs = helpers.iter().map(|it| match it.span.layers {
        1 => format!("1 of its layers on {}, ", it.name),
        layers => format!("{layers} layers on {}, ", it.name),
    });
    let at = match String::from_iter(theirs) {
        theirs if theirs.is_empty() => at,
        theirs => format!("{theirs}{} here {at}", all.saturating_sub(1)),
    };
    let longest = config.longest(model);
    let most = model.header.context_length;
    let wanted = config.run(model).context_max;
    let why = if context < longest {
        format!(" of {longest}, {}", ModelFact::NO_MEMORY)
    } else if most < wanted && wanted < CONTEXT_MAX {
        // The user has configured this number.
        format!(" of {wanted}, the model's maximum")
    } else {
        String::new()
    };
    let memory = placed.memory.map(in_use).unwrap_or_default();
    let is_whole = context >= longest && (config.gpus.is_empty() || layers >= all);
    if model.header.hears() {
        let speakers = match (placed.diarizes, model.speakers.is_some()) {
            (true, _) => ", tells speakers apart",
            (false, true) => ", cannot tell speakers apart: see the log",
            (false, false) => "",
        };
        return (true, format!("{at}, transcribes speech{speakers}{memory}"));
    }
    let sight = match (placed.sees, model.projector.is_some()) {
        (true, _) => ", sees pictures",
        (false, true) if !helpers.is_empty() => {
            ", cannot see pictures: a helper needs an update, or its mmproj file did not load"
        }
        (false, true) => ", cannot see pictures: its mmproj file did not load",
        (false, false) => "",
    };
    let tuning = tuning(config, model, placed);
    (
        is_whole,
        format!("{at}, context {context}{why}{tuning}{sight}{memory}"),
    )
}

/// What a loaded model's cache and its speculative decoding are like, if they are not as usual.
fn tuning(config: &LlamaConfig, model: &ModelFile, placed: Placed) -> String {
    let (kind, name) = (placed.room.cache_type, placed.room.cache_type.name());
    let cache = match model.cache_choice {
        CacheChoice::Auto if kind == CacheType::F16 => String::new(),
        CacheChoice::Auto => format!(", cache {name} for a longer context"),
        CacheChoice::Fixed(wanted) if wanted == kind => format!(", cache {name}"),
        CacheChoice::Fixed(wanted) => format!(", cache {name}, as it cannot use {}", wanted.name()),
    };
    let file = model.draft.as_ref().and_then(|it| it.path.file_stem());
    let drafter = file.map_or_else(|| "its MTP head".into(), |name| name.to_string_lossy());
    let speculation = match config.speculation(model) {
        Speculation::Off => String::new(),
        _ if placed.drafts => format!(", drafts with {drafter}"),
        _ if !placed.room.speculates => ", not enough memory for speculative decoding".to_owned(),
        _ if config.draft_bytes(model) > 0 => format!(", cannot draft with {drafter}: see the log"),
        Speculation::Auto | Speculation::Always => String::new(),
    };
    cache + &speculation
}

pub(super) fn gigabytes(bytes: u64) -> String {
    format!("{:.1} GB", bytes as f64 / 1e9)
}

/// How full the memory of the GPUs is, with this model and all else that is there.
fn in_use((used, all): (u64, u64)) -> String {
    let [used, all] = [used, all].map(|bytes| bytes as f64 / 1e9);
    format!(", {used:.1} of {all:.1} GB in use")
}

/// As many of the lines as fit, and the number of missing ones.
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

/// Long compared with its cost, short compared with how long a user looks for a model.
const REPEAT_EVERY: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Unserved, tests::config};

    #[test]
    fn the_memory_of_gpus_is_told_as_their_makers_do() {
        let text = in_use((20_060_000_000, 24_000_000_000));
        assert_eq!(text, ", 20.1 of 24.0 GB in use");
    }

    #[test]
    fn a_note_without_room_for_all_says_how_many_are_missing() {
        let line = |n: usize| format!("model-{n} on the processor, context 4096");
        let few: Vec<String> = (0..3).map(line).collect();
        assert_eq!(shortened(few.clone()), few.join("; "));
        let many = shortened((0..40).map(line).collect());
        assert!(many.len() <= REASON_BYTES_MAX, "{many}");
        assert!(many.starts_with("model-0 ") && many.ends_with("; and 35 more, see the log"));
        assert_eq!(shortened(Vec::new()), "");
    }

    #[test]
    fn the_status_names_the_cache_and_the_drafter() {
        let mut config = config(&["one"], &[]);
        let mut placed = Placed::default();
        let said = |config: &LlamaConfig, placed| tuning(config, &config.models[0], placed);
        placed.room.speculates = true;
        assert_eq!(said(&config, placed), "");
        placed.room.cache_type = CacheType::Q8_0;
        assert_eq!(said(&config, placed), ", cache q8_0 for a longer context");
        placed.room.cache_type = CacheType::F16;
        config.models[0].header.cache.head_bytes_per_token = 1;
        assert_eq!(
            said(&config, placed),
            ", cannot draft with its MTP head: see the log"
        );
        placed.room.speculates = false;
        assert_eq!(
            said(&config, placed),
            ", not enough memory for speculative decoding"
        );
        placed.drafts = true;
        config.models[0].cache_choice = CacheChoice::Fixed(CacheType::Q4_0);
        let expected = ", cache f16, as it cannot use q4_0, drafts with its MTP head";
        assert_eq!(said(&config, placed), expected);
    }

    #[test]
    fn each_model_has_its_own_word() {
        let mut config = config(&["one", "two", "three", "four", "four"], &[]);
        config.unserved = vec![Unserved {
            name: "gone".to_owned(),
            why: "it is no file".to_owned(),
        }];
        let mut placed = Placed::default();
        placed.room.context = 2_048;
        let ids: Vec<_> = config.models.iter().map(ModelFile::id).collect();
        let mut models = Models::default();
        models.on_not_placed(ids[1], "it is odd".to_owned());
        models.on_placed(ids[0], placed);
        models.loading = Some((ids[2], 457));
        let reported = models.facts(&config);
        let reported = reported.iter().map(|it| (&*it.name, it.state, &*it.text));
        let reported: Vec<_> = reported.collect();
        assert_eq!(reported[0], ("gone", ModelState::Failed, "it is no file"));
        assert_eq!(reported[1], ("two", ModelState::Failed, "it is odd"));
        assert_eq!((reported[2].0, reported[2].1), ("one", ModelState::Loaded));
        assert!(reported[2].2.starts_with("on the processor, context 2048"));
        assert_eq!(
            reported[3],
            ("three", ModelState::Loading, "reading the model, 45 %")
        );
        // The fourth and the fifth are two files of one name.
        let coming = models.coming(&config);
        let coming = coming.iter();
        let coming = coming.map(|it| (&*it.name, it.compute.percent_read()));
        let expected = [("three", Some(40)), ("four", Some(0)), ("four", Some(0))];
        assert_eq!(coming.collect::<Vec<_>>(), expected);
        models.known.extend(&ids[2..]);
        assert_eq!(models.coming(&config), []);
        let path = config.models[0].path.display().to_string();
        assert_eq!(
            (reported[4].0, reported[4].1),
            ("four", ModelState::Loading)
        );
        assert!(reported[4].2.contains(&path) && reported[5].2.contains(&path));
    }
}
