//! Model name resolution, and the model list shown to clients.
//!
//! A name is only a label: files with different weights may share one. Every node applies the same
//! rule to its known adverts, so a name resolves to one model. The smallest [`ModelId`] keeps a
//! shared name. The others become `NAME@DIGITS`, using a prefix of the printed id. This form also
//! works for the model that keeps the plain name, and resolves the same on a node that knows fewer
//! models.
//!
//! If two models also share the id prefix, the smaller id keeps the short form and the other uses
//! its full id. A name too long for the suffix is truncated and also gets the full id, which
//! identifies the model by itself.
//!
//! Adverts are reference-counted: a large mesh serves few models, and most node updates change none
//! of them.

use messages::limits::{LISTED_MAX, NAME_BYTES_MAX};
use messages::{Digest, Label, List, ModelAdvert, ModelId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// A model's display name.
pub(crate) type Name = Label<NAME_BYTES_MAX>;

/// The adverts of all providers.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Names {
    /// Advert count per name and model. Smaller ids sort first and withdrawn models last, so
    /// resolving a name needs no scan.
    adverts: BTreeMap<(Name, Validity, ModelId), usize>,
    /// Adverts shown to clients, now or once loaded, with their provider counts.
    listed: BTreeMap<Rank, (ModelAdvert, usize)>,
    /// Incremented whenever name resolution or the list changes.
    pub(crate) edition: u64,
}

/// Sort key: by name, then id, with a model's local advert first.
type Rank = (Name, ModelId, Locality, Variant);

/// Distinguishes adverts of the same model. Adverts with details sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Variant {
    lacks_details: bool,
    compute: Digest,
    sees: bool,
    diarizes: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Locality {
    Here,
    Remote,
}

/// Whether an advert is still valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Validity {
    /// Its author has not superseded it.
    Current,
    /// The node is up but does not serve the model. A name resolves to such a model only if no
    /// current model has it, because nodes that join later never see this advert.
    Withdrawn,
}

impl Names {
    /// Adds one provider's adverts. They are listed for clients only if `place` is set.
    pub(crate) fn add(&mut self, standing: Validity, place: Option<Locality>, of: &[ModelAdvert]) {
        for advert in of {
            let count = self.adverts.entry(key(standing, advert)).or_default();
            *count += 1;
            self.edition += u64::from(*count == 1);
            if let Some(place) = place {
                let listed = self.listed.entry(rank(place, advert));
                let (_, count) = listed.or_insert_with(|| (advert.clone(), 0));
                *count += 1;
                self.edition += u64::from(*count == 1);
            }
        }
    }

    /// Removes one provider's adverts. The arguments must match those passed to `add`.
    pub(crate) fn remove(
        &mut self,
        standing: Validity,
        place: Option<Locality>,
        of: &[ModelAdvert],
    ) {
        for advert in of {
            if let Entry::Occupied(mut known) = self.adverts.entry(key(standing, advert)) {
                *known.get_mut() -= 1;
                if *known.get() == 0 {
                    known.remove();
                    self.edition += 1;
                }
            }
            let listed = place.map(|place| self.listed.entry(rank(place, advert)));
            if let Some(Entry::Occupied(mut known)) = listed {
                known.get_mut().1 -= 1;
                if known.get().1 == 0 {
                    known.remove();
                    self.edition += 1;
                }
            }
        }
    }

    /// Lists models sorted by resolved name. Each shows the longest context of any provider, and
    /// vision or diarization if any supports it, since such requests are routed there. If there are
    /// too many, remote models are dropped, starting with those that lack their plain name.
    pub(crate) fn models(&self) -> List<ModelAdvert, LISTED_MAX> {
        let mut last: Option<(&Name, ModelId)> = None;
        let mut listed: Vec<(Locality, bool, &ModelAdvert, _)> = Vec::new();
        // Clients poll the list for a model and send requests as soon as it appears.
        let there = self.listed.iter();
        let there = there.filter(|(_, (advert, _))| !advert.compute.is_coming());
        for ((name, model, place, _), (advert, _)) in there {
            let before = last.replace((name, *model));
            if before != last {
                let is_further = before.is_some_and(|(before, _)| before == name);
                listed.push((
                    *place,
                    is_further,
                    advert,
                    (advert.context, advert.lineage.sees, advert.lineage.diarizes),
                ));
            } else if let Some((.., known, (context, sees, diarizes))) = listed.last_mut() {
                *sees |= advert.lineage.sees;
                *diarizes |= advert.lineage.diarizes;
                *context = advert.context.max(*context);
                // Prefer a provider that has the model loaded, or is at least awake.
                let is_readier = advert.compute.is_loaded() || known.compute.is_asleep();
                if !known.compute.is_loaded() && is_readier {
                    *known = advert;
                }
            }
        }
        if listed.len() > LISTED_MAX {
            kernel::sometimes!(true, "router: more models than are listed");
            listed.sort_by_key(|(place, is_further, ..)| (*place, *is_further));
            listed.truncate(LISTED_MAX);
        }
        let named =
            |(.., advert, (context, sees, diarizes)): (_, _, &ModelAdvert, _)| ModelAdvert {
                name: self.of(advert),
                lineage: advert.lineage.clone().seeing(sees).diarizing(diarizes),
                context,
                ..advert.clone()
            };
        let mut models: Vec<ModelAdvert> = listed.into_iter().map(named).collect();
        models.sort_by(|one, other| one.name.cmp(&other.name));
        // Two long names of one model may truncate to the same string.
        models.dedup_by(|one, other| one.name == other.name);
        List::truncated(models)
    }

    /// Models that providers are loading for the first time.
    pub(crate) fn coming(&self) -> impl Iterator<Item = &ModelAdvert> {
        let adverts = self.listed.values().map(|(advert, _)| advert);
        adverts.filter(|advert| advert.compute.is_coming())
    }

    /// Resolves a printed id (optionally after a name), a name with digits, or a plain name. Digits
    /// take precedence, so a file cannot hijack another model by imitating its name.
    pub(crate) fn model(&self, text: &str) -> Option<ModelId> {
        let parts = text.rsplit_once(SEPARATOR);
        let id = parts.map_or(text, |(_, digits)| digits).parse().ok();
        id.or_else(|| self.with_digits(parts?))
            .or_else(|| self.smallest(text, ModelId([0; 32]), ""))
    }

    /// The shortest name that resolves to this advert's model.
    pub(crate) fn of(&self, advert: &ModelAdvert) -> Name {
        let short = || joined(&advert.name, &advert.model.short());
        let means_it = |name: &Name| self.model(name) == Some(advert.model);
        Some(advert.name.clone())
            .filter(means_it)
            .or_else(|| Some(short()).filter(means_it))
            .unwrap_or_else(|| joined(&advert.name, &advert.model.to_string()))
    }

    fn with_digits(&self, (name, digits): (&str, &str)) -> Option<ModelId> {
        if digits.len() != DIGITS {
            return None;
        }
        // The digit `a` is zero.
        let least = format!("{digits:a<ID_DIGITS$}").parse().ok()?;
        self.smallest(name, least, digits)
    }

    /// The smallest id with this name and digit prefix. `least` is the search's lower bound.
    fn smallest(&self, name: &str, least: ModelId, digits: &str) -> Option<ModelId> {
        let name = Name::try_from(name).ok()?;
        let first = |standing| {
            let from = (name.clone(), standing, least);
            let ((found, stands, model), _) = self.adverts.range(from..).next()?;
            let fits = *found == name && *stands == standing && model.short().starts_with(digits);
            fits.then_some(*model)
        };
        first(Validity::Current).or_else(|| first(Validity::Withdrawn))
    }
}

fn key(standing: Validity, advert: &ModelAdvert) -> (Name, Validity, ModelId) {
    (advert.name.clone(), standing, advert.model)
}

fn rank(place: Locality, advert: &ModelAdvert) -> Rank {
    let variant = Variant {
        lacks_details: !advert.details.are_known(),
        compute: advert.compute.digest,
        sees: advert.lineage.sees,
        diarizes: advert.lineage.diarizes,
    };
    (advert.name.clone(), advert.model, place, variant)
}

/// Joins a name and digits, truncating only the name if they do not fit.
fn joined(name: &str, digits: &str) -> Name {
    let room = NAME_BYTES_MAX - SEPARATOR.len_utf8() - digits.len();
    let name = &name[..name.floor_char_boundary(room)];
    Label::truncated(&format!("{name}{SEPARATOR}{digits}"))
}

/// Separates a name from its digits, as in container image names. Unlike `/`, `#` and `?`, it needs
/// no escaping in a URL path, and `:` already separates family and mode.
const SEPARATOR: char = '@';
/// Length of [`ModelId::short`], as shown in logs. With 50 bits, a thousand models of the same name
/// collide in one of two billion meshes.
const DIGITS: usize = 10;
/// Length of a full id, excluding its checksum.
const ID_DIGITS: usize = 52;
