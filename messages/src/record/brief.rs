//! Encodes adverts without their details, which would make a node's status too large. For serde's
//! `with`.

use crate::limits::NAME_BYTES_MAX;
use crate::{Compute, Label, Lineage, List, ModelAdvert, ModelDetails, ModelId};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Serialize, Deserialize)]
#[serde(remote = "ModelAdvert")]
struct Fields {
    model: ModelId,
    name: Label<NAME_BYTES_MAX>,
    compute: Compute,
    context: u32,
    lineage: Lineage,
    #[serde(skip)]
    details: Box<ModelDetails>,
    #[serde(skip)]
    placed_for: crate::placer::PlacedFor,
}

#[derive(Serialize, Deserialize)]
struct Brief(#[serde(with = "Fields")] ModelAdvert);

pub(crate) fn serialize<S: Serializer>(all: &[ModelAdvert], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(all.iter().cloned().map(Brief))
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>, const MAX: usize>(
    from: D,
) -> Result<List<ModelAdvert, MAX>, D::Error> {
    let all = List::<Brief, MAX>::deserialize(from)?;
    Ok(List::truncated(all.into_iter().map(|it| it.0)))
}
