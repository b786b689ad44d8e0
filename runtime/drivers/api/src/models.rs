//! The models that a client may name, and what clients ask about them.

use crate::api::{Listener, Named, ok};
use crate::ask::Shape;
use crate::error::ApiError;
use crate::in_progress::Gate;
use crate::library;
use axum::extract::{Path, State};
use axum::http::Uri;
use axum::response::Response;
use messages::limits::NAME_BYTES_MAX;
use messages::model_name::is_spelling_of;
use messages::wire::files::NOT_IN_FILE_NAMES;
use messages::{Label, MediaKind, Micros, ModelAdvert, ModelId, Wall};
use serde_json::{Value, json};
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub struct Models {
    adverts: Vec<ModelAdvert>,
    /// Those that providers read for the first time: clients are not shown them yet.
    coming: Vec<ModelAdvert>,
    /// When the first list came: the creation time of all models.
    pub(crate) since: Wall,
    /// Those whose last provider left, and when: the oldest first.
    gone: Vec<(ModelAdvert, Wall)>,
}

impl Models {
    /// All models, also those that are still being read.
    pub(crate) fn with_coming(&self) -> impl Iterator<Item = &ModelAdvert> {
        self.adverts.iter().chain(&self.coming)
    }

    /// The list that replaces this one.
    pub(crate) fn next(&self, adverts: Vec<ModelAdvert>, now: Wall) -> Self {
        let since = match self.since {
            Wall(0) => now,
            since => since,
        };
        let (coming, adverts): (Vec<_>, Vec<_>) =
            adverts.into_iter().partition(|it| it.compute.is_coming());
        let new: BTreeSet<_> = adverts.iter().map(|advert| &advert.name).collect();
        let left = self.iter().map(|advert| (advert, now));
        let gone = self.gone.iter().map(|(advert, at)| (advert, *at));
        let gone = gone.chain(left).filter(|(it, _)| !new.contains(&it.name));
        let mut gone: Vec<_> = gone.map(|(advert, at)| (advert.clone(), at)).collect();
        let over = gone.len().saturating_sub(GONE_MAX);
        gone.drain(..over);
        Self {
            adverts,
            coming,
            since,
            gone,
        }
    }

    /// How much of a model the most advanced provider has read, if none serves it yet.
    pub(crate) fn percent_read(&self, model: &str) -> Option<u8> {
        if self.find(model).is_some() {
            return None;
        }
        let meant = self
            .coming
            .iter()
            .filter(|it| is_spelling_of(model, &it.name));
        meant.filter_map(|it| it.compute.percent_read()).max()
    }

    /// Why a split model is not served, if no provider is reading it either.
    pub(crate) fn why_waiting(&self, model: &str) -> Option<&str> {
        let meant = (self.coming.iter()).filter(|it| is_spelling_of(model, &it.name));
        let why = meant.map(|it| &*it.details.split.waits).min();
        why.filter(|why| !why.is_empty())
    }

    /// The time at which the last provider of a model left, where that is not long ago.
    pub(crate) fn left_at(&self, model: &str, now: Wall) -> Option<Wall> {
        let known = Self {
            adverts: self.gone.iter().map(|(advert, _)| advert.clone()).collect(),
            ..Self::default()
        };
        let meant = &known.find(model)?.name;
        let (_, at) = self.just_gone(now).find(|(it, _)| it.name == *meant)?;
        Some(*at)
    }

    /// The models that left not long ago.
    fn just_gone(&self, now: Wall) -> impl Iterator<Item = &(ModelAdvert, Wall)> {
        let gone = self.gone.iter();
        gone.filter(move |(_, at)| now.0.saturating_sub(at.0) < GONE.0)
    }

    pub fn iter(&self) -> impl Iterator<Item = &ModelAdvert> + Clone {
        self.adverts.iter()
    }

    /// Finds a model by name, printed digest, or family and mode, or by nearly its name.
    pub(crate) fn find(&self, id: &str) -> Option<&ModelAdvert> {
        self.named(id).or_else(|| self.alike(id))
    }

    /// Whether another model has the same name, and is therefore listed as `NAME@ID`.
    pub(crate) fn has_twin(&self, advert: &ModelAdvert) -> bool {
        let mut names = self.iter().filter_map(|it| it.name.rsplit_once('@'));
        names.any(|(name, _)| name == &*advert.name)
    }

    /// What the router takes for exactly this model, whether or not it is listed yet.
    pub(crate) fn name_for(&self, name: &str, id: ModelId) -> Label<NAME_BYTES_MAX> {
        // Names of the same weights may differ in their system prompts.
        let same = self.iter().filter(|it| it.model == id);
        if let Some(listed) = same.min_by_key(|it| *it.name != *name) {
            return listed.name.clone();
        }
        let is_other = |it: &ModelAdvert| it.model != id && is_spelling_of(name, &it.name);
        if self.with_coming().any(is_other) {
            return Label::truncated(&id.to_string());
        }
        Label::truncated(name)
    }

    /// Finds a model, but of a family one that takes such media, as the router chooses.
    pub(crate) fn taking(&self, id: &str, kind: Option<MediaKind>) -> Option<&ModelAdvert> {
        let found = self.find(id)?;
        let is_family = &*found.name != id;
        let mut family = self
            .iter()
            .filter(|it| is_family && it.lineage.is_meant_by(id));
        family
            .find(|it| kind.is_some_and(|kind| it.lineage.takes(kind)))
            .or(Some(found))
    }

    /// The model for a recording. Programs have OpenAI's names built in, and get any that hears.
    pub(crate) fn for_speech(
        &self,
        id: &str,
        kind: Option<MediaKind>,
        now: Wall,
    ) -> Result<Label<NAME_BYTES_MAX>, ApiError> {
        let id = Label::truncated(id);
        let is_any = ["", "whisper", "whisper-1"].contains(&&*id)
            || id.trim_end_matches("-diarize").ends_with("-transcribe");
        if !is_any || self.find(&id).is_some() {
            return Ok(id);
        }
        let hears = |it: &&ModelAdvert| it.lineage.hears();
        let served = self.iter().filter(hears);
        // By the name of one that loads, or has left, the client is told to try again.
        let away = self
            .coming
            .iter()
            .chain(self.just_gone(now).map(|(it, _)| it));
        let takes = |it: &ModelAdvert| kind.is_some_and(|kind| it.lineage.takes(kind));
        let found =
            served.min_by_key(|it| (!takes(it), it.compute.is_asleep(), !it.compute.is_loaded()));
        let found = found.into_iter().chain(away).filter(hears);
        let found = found.min_by_key(|it| !takes(it));
        found.map(|it| it.name.clone()).ok_or_else(|| {
            let message = "No connected computer has a speech model. Download one with `mesh-node \
                           pull ggerganov/whisper.cpp`.";
            ApiError::new(404, "model_not_found", message).about("model")
        })
    }

    /// The model for a request to rerank or to infill that names none. One that is loaded comes
    /// first, and then the smallest: an editor asks after each keystroke.
    pub(crate) fn any_for(&self, shape: Shape) -> Result<Label<NAME_BYTES_MAX>, ApiError> {
        let is_rerank = shape == Shape::Rerank;
        let able = self.with_coming().filter(|it| {
            if is_rerank {
                it.lineage.reranks()
            } else {
                it.details.infills && it.lineage.writes()
            }
        });
        let found = able.min_by_key(|it| {
            (
                it.compute.is_asleep(),
                !it.compute.is_loaded(),
                it.details.file_bytes,
            )
        });
        found.map(|it| it.name.clone()).ok_or_else(|| {
            let what = if is_rerank {
                "reranks"
            } else {
                "fills in code"
            };
            let message = format!(
                "No connected computer has a model that {what}. Download one with `mesh-node \
                 pull`, or name one in `model`."
            );
            ApiError::new(404, "model_not_found", &message).about("model")
        })
    }

    /// The name of the model that a client means, where no model has exactly this name.
    pub(crate) fn corrected(&self, id: &str) -> Option<Label<NAME_BYTES_MAX>> {
        match self.named(id) {
            Some(_) => None,
            None => self.alike(id).map(|advert| advert.name.clone()),
        }
    }

    /// The only model whose name differs in the case of its letters, or lacks the tag that programs
    /// for Ollama add, or the end of its file's name. Otherwise a member's copy, which is named
    /// like its file: `llama3.2-3b` for `llama3.2:3b`.
    fn alike(&self, id: &str) -> Option<&ModelAdvert> {
        let of_copy = id.replace(|c| NOT_IN_FILE_NAMES.contains(c), "-");
        let is_known = |name: &str| self.with_coming().any(|it| is_spelling_of(name, &it.name));
        let id = if is_known(id) { id } else { &of_copy };
        let mut alike = self.iter().filter(|it| is_spelling_of(id, &it.name));
        alike.next().filter(|_| alike.next().is_none())
    }

    fn named(&self, id: &str) -> Option<&ModelAdvert> {
        self.iter()
            .find(|it| &*it.name == id)
            .or_else(|| self.iter().find(|it| it.model.to_string() == id))
            .or_else(|| self.iter().find(|it| it.lineage.is_meant_by(id)))
    }
}

fn model_json(advert: &ModelAdvert, since: Wall) -> Value {
    let mut about = json!({ "digest": advert.model.to_string(), "context": advert.context });
    about["inputs"] = json!(advert.lineage.inputs());
    let abilities = [
        ("embeds", advert.lineage.embeds()),
        ("reranks", advert.lineage.reranks()),
        ("infills", advert.details.infills),
        ("diarize", advert.lineage.diarizes),
        ("tools", advert.details.calls_tools),
        ("asleep", advert.compute.is_asleep()),
    ];
    for (name, _) in abilities.into_iter().filter(|(_, has)| *has) {
        about[name] = true.into();
    }
    json!({
        "id": &*advert.name,
        "object": "model",
        "created": since.as_secs(),
        "owned_by": "mesh",
        "mesh": about,
    })
}

pub(crate) async fn models(State(at): State<Listener>) -> Response {
    let all = at.gate.front.models();
    let data = all.iter().map(|advert| model_json(advert, all.since));
    ok(&json!({ "object": "list", "data": data.collect::<Vec<_>>() }))
}

pub(crate) async fn model(
    State(at): State<Listener>,
    id: Named,
    uri: Uri,
) -> Result<Response, ApiError> {
    let Path(id) = id.map_err(|_| ApiError::unknown_model(uri.path()))?;
    if crate::auto::is_named(&id) && !crate::auto::is_own_model(&at.gate).await? {
        return Ok(ok(&crate::auto::describe(&at.gate).await?));
    }
    let advert = meant(&at.gate, &id).await?;
    Ok(ok(&model_json(&advert, at.gate.front.models().since)))
}

/// The listed model that a client means, in any spelling.
pub(crate) async fn meant(gate: &Gate, text: &str) -> Result<ModelAdvert, ApiError> {
    if text.len() > NAME_BYTES_MAX {
        return Err(ApiError::unknown_model(text));
    }
    let name = library::resolve(gate, text).await?;
    let advert = gate.front.models().find(&name).cloned();
    advert.ok_or_else(|| ApiError::unknown_model(text))
}

/// How long an error reports that a model's last provider left, and not that the model is unknown.
const GONE: Micros = Micros::from_secs(3_600);
/// Models for which that time is remembered: those of a few providers.
const GONE_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;
    use messages::{Compute, Lineage};

    fn advert(name: &str, lineage: Lineage, compute: Compute) -> ModelAdvert {
        ModelAdvert {
            placed_for: Default::default(),
            model: ModelId([0; 32]),
            name: Label::truncated(name),
            compute,
            context: 0,
            lineage,
            details: Box::default(),
        }
    }

    #[test]
    fn a_model_that_is_still_being_read_is_not_mistaken_for_its_twin() {
        let twin = |id, compute| ModelAdvert {
            model: ModelId([id; 32]),
            ..advert("twin", Lineage::default(), compute)
        };
        let both = vec![twin(1, Compute::NOT_LOADED), twin(2, Compute::coming(10))];
        let models = Models::default().next(both, Wall(1));
        let [served, coming] = [1, 2].map(|id| ModelId([id; 32]));
        assert_eq!(&*models.name_for("twin", served), "twin");
        assert_eq!(*models.name_for("twin", coming), coming.to_string());
        assert_eq!(&*models.name_for("other", ModelId([3; 32])), "other");
    }

    #[test]
    fn a_family_sees_if_one_of_its_models_does() {
        let family = [("small", false), ("large", true)].map(|(name, sees)| {
            let lineage = Lineage::new("gemma", "it").seeing(sees);
            advert(name, lineage, Compute::NOT_LOADED)
        });
        let models = Models::default().next(family.to_vec(), Wall(1));
        let taking = |id| &*models.taking(id, Some(MediaKind::Picture)).unwrap().name;
        assert_eq!([taking("gemma:it"), taking("small")], ["large", "small"]);
    }

    #[test]
    fn any_model_for_speakers_is_one_that_tells_them_apart() {
        let both = [("plain", false), ("with", true)].map(|(name, diarizes)| {
            let lineage = Lineage::new("whisper", Lineage::TRANSCRIPTION).diarizing(diarizes);
            advert(name, lineage, Compute::NOT_LOADED)
        });
        let models = Models::default().next(both.to_vec(), Wall(1));
        let (name, kind) = ("gpt-4o-transcribe-diarize", Some(MediaKind::Speakers));
        assert_eq!(&*models.for_speech(name, kind, Wall(1)).unwrap(), "with");
        let left = models.next(both[..1].to_vec(), Wall(1));
        assert_eq!(&*left.for_speech(name, kind, Wall(2)).unwrap(), "with");
    }

    #[test]
    fn any_model_for_speech_is_also_one_that_loads_or_has_just_left() {
        let lineage = Lineage::new("whisper", Lineage::TRANSCRIPTION);
        let with = |compute| vec![advert("whisper-tiny", lineage.clone(), compute)];
        let loading = Models::default().next(with(Compute::coming(10)), Wall(1));
        let served = loading.next(with(Compute::NOT_LOADED), Wall(1));
        let left = served.next(Vec::new(), Wall(1));
        for models in [&loading, &served, &left] {
            assert_eq!(
                &*models.for_speech("", None, Wall(2)).unwrap(),
                "whisper-tiny"
            );
        }
        assert!(left.for_speech("", None, Wall(1 + GONE.0)).is_err());
    }
}
