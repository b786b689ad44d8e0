//! Splits a preset into `PRESET` records with the ids `KEY/0`, `KEY/1`, …

use super::{Advertised, Preset};
use crate::limits::{NAME_BYTES_MAX, PRESET_BYTES_MAX, RECORD_BYTES_MAX};
use crate::{Kind, Label, ModelAdvert, SignedRecord, read_whole};
use bytes::Bytes;
use std::collections::BTreeMap;

/// Maximum records per preset.
pub const PARTS_MAX: usize = PRESET_BYTES_MAX / RECORD_BYTES_MAX;

impl Preset {
    /// The ids and values of the preset's records.
    #[must_use]
    pub fn parts(&self) -> Vec<(Label<NAME_BYTES_MAX>, Bytes)> {
        let (key, bytes) = (self.key(), self.encode());
        let parts = bytes.chunks(RECORD_BYTES_MAX).enumerate();
        let part = |(at, part)| (id(key, at), Bytes::copy_from_slice(part));
        parts.map(part).collect()
    }
}

/// Replaces preset keys in one author's adverts with the presets, if all their records are present.
pub fn restore(adverts: &mut [ModelAdvert], records: &[SignedRecord]) {
    let parts = records.iter().filter(|it| it.record.kind == Kind::PRESET);
    let parts = parts.filter_map(|it| Some((&it.record.id, it.record.value.as_deref()?)));
    let parts = BTreeMap::from_iter(parts);
    for advert in adverts {
        if let Advertised::Key(key) = advert.details.preset {
            let all = (0..PARTS_MAX).map_while(|at| parts.get(&id(key, at)).copied());
            let preset = read_whole::<Preset>(&Vec::from_iter(all).concat());
            if let Some(preset) = preset.filter(|it| it.key() == key) {
                advert.details.preset = preset.into();
            }
        }
    }
}

fn id(key: u64, part: usize) -> Label<NAME_BYTES_MAX> {
    Label::truncated(&format!("{key:016x}/{part}"))
}
