//! Which model a name means, and which models a client may name.
//!
//! A name is only a label: files with different weights may have the same one. Every node applies
//! one rule to the adverts that it knows, and so a name means one model. Of the models that share a
//! name the smallest [`ModelId`] keeps it. Each other one is called `NAME@DIGITS`, after the first
//! characters of its printed id. Every model can be asked for in that way, also the one that keeps
//! the plain name: the answer is the same on a node that knows fewer of them.
//!
//! Where two models of one name begin with the same digits, the smaller id keeps the short form,
//! and the other one is called by all its digits. A name that leaves no room for digits is cut, and
//! then has all of them too: the whole id finds the model without the name.
//!
//! Adverts are counted: a mesh of many nodes serves few models, and most updates of its nodes
//! change none.

use messages::limits::{LISTED_MAX, NAME_BYTES_MAX};
use messages::{Digest, Label, List, ModelAdvert, ModelId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// What people call a model.
pub(crate) type Name = Label<NAME_BYTES_MAX>;

/// The adverts of all providers.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Names {
    /// How many there are of each model under each name. The smallest id comes first, and withdrawn
    /// models come last, so that a name is found without a scan.
    adverts: BTreeMap<(Name, Standing, ModelId), usize>,
    /// Those that clients are shown, or will be once they are read, and how many providers have
    /// each.
    listed: BTreeMap<Rank, (ModelAdvert, usize)>,
    /// Another number after each change of what names mean, or of what is listed.
    pub(crate) edition: u64,
}

/// Names in order, then ids; of one model this node's own advert comes first.
type Rank = (Name, ModelId, Place, Variant);

/// What differs between the adverts of one model. Those with details come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Variant {
    lacks_details: bool,
    compute: Digest,
    sees: bool,
    diarizes: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Place {
    Here,
    Remote,
}

/// Whether an advert still holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Standing {
    /// Its author has published nothing else since.
    Current,
    /// Its node is there and does not serve the model. A name means such a model only where no
    /// current one has that name: a node that joins later does not know it.
    Withdrawn,
}

impl Names {
    /// One more provider has these. Clients are shown them where it has a place in the list.
    pub(crate) fn add(&mut self, standing: Standing, place: Option<Place>, of: &[ModelAdvert]) {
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

    /// One provider fewer has these, which were added in the same way.
    pub(crate) fn remove(&mut self, standing: Standing, place: Option<Place>, of: &[ModelAdvert]) {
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

    /// Each model by the name that means it, in order, with the longest context that a provider has
    /// for it, and with sight or diarization if one has that: such requests go there. If there are
    /// too many, some that only peers serve are left out, first those without their plain name.
    pub(crate) fn models(&self) -> List<ModelAdvert, LISTED_MAX> {
        let mut last: Option<(&Name, ModelId)> = None;
        let mut listed: Vec<(Place, bool, &ModelAdvert, _)> = Vec::new();
        // Programs wait in the list for a model, and then ask at once.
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
                // Some provider has it in memory, or at least is awake.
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
        // Two long names of one model may be cut to the same one.
        models.dedup_by(|one, other| one.name == other.name);
        List::truncated(models)
    }

    /// The models that providers read for the first time.
    pub(crate) fn coming(&self) -> impl Iterator<Item = &ModelAdvert> {
        let adverts = self.listed.values().map(|(advert, _)| advert);
        adverts.filter(|advert| advert.compute.is_coming())
    }

    /// The one model that this text means: a printed id, also behind a name; a name with digits; or
    /// a plain name. Digits come first, so that no file can take the name of another model by being
    /// called like it.
    pub(crate) fn model(&self, text: &str) -> Option<ModelId> {
        let parts = text.rsplit_once(SEPARATOR);
        let id = parts.map_or(text, |(_, digits)| digits).parse().ok();
        id.or_else(|| self.with_digits(parts?))
            .or_else(|| self.smallest(text, ModelId([0; 32]), ""))
    }

    /// The name by which clients find the model of this advert, the shortest that means it.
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

    /// The smallest id of this name that begins with these digits; `least` is the first that could.
    fn smallest(&self, name: &str, least: ModelId, digits: &str) -> Option<ModelId> {
        let name = Name::try_from(name).ok()?;
        let first = |standing| {
            let from = (name.clone(), standing, least);
            let ((found, stands, model), _) = self.adverts.range(from..).next()?;
            let fits = *found == name && *stands == standing && model.short().starts_with(digits);
            fits.then_some(*model)
        };
        first(Standing::Current).or_else(|| first(Standing::Withdrawn))
    }
}

fn key(standing: Standing, advert: &ModelAdvert) -> (Name, Standing, ModelId) {
    (advert.name.clone(), standing, advert.model)
}

fn rank(place: Place, advert: &ModelAdvert) -> Rank {
    let variant = Variant {
        lacks_details: !advert.details.are_known(),
        compute: advert.compute.digest,
        sees: advert.lineage.sees,
        diarizes: advert.lineage.diarizes,
    };
    (advert.name.clone(), advert.model, place, variant)
}

/// The name, cut where both have no room, and the digits, which are never cut.
fn joined(name: &str, digits: &str) -> Name {
    let room = NAME_BYTES_MAX - SEPARATOR.len_utf8() - digits.len();
    let name = &name[..name.floor_char_boundary(room)];
    Label::truncated(&format!("{name}{SEPARATOR}{digits}"))
}

/// Stands between a name and digits, as in the names of container images. It needs no escape in the
/// path of a URL, as `/`, `#` and `?` do, and `:` stands between a family and a mode.
const SEPARATOR: char = '@';
/// Digits of [`ModelId::short`], as logs show them: 50 bits, so that of a thousand models of one
/// name two begin alike once in two billion meshes.
const DIGITS: usize = 10;
/// Digits of a whole id without its checksum.
const ID_DIGITS: usize = 52;
