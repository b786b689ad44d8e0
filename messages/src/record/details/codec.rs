//! The two encodings of an advert's details, for serde's `with`.

/// Encodes every field. Recordings need them all, or replay would diverge.
pub(crate) mod whole {
    use crate::ModelDetails;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(crate) fn serialize<S: Serializer>(it: &ModelDetails, to: S) -> Result<S::Ok, S::Error> {
        (it, &it.split, it.calls_tools, &it.preset, it.is_forwarded).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Box<ModelDetails>, D::Error> {
        let (details, split, calls_tools, preset, is_forwarded) = Deserialize::deserialize(from)?;
        Ok(Box::new(ModelDetails {
            split,
            calls_tools,
            preset,
            is_forwarded,
            ..details
        }))
    }
}

/// Encodes adverts without details, as released versions expect in a node status.
pub(crate) mod brief {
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
}
