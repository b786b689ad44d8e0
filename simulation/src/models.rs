//! Simulated models. They share a vocabulary but never generate the same text, so an answer from
//! the wrong model is detected.

use kernel::scripted;
use messages::{Digest, Label, Lineage, ModelAdvert, ModelId};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Model {
    /// `scripted`, which clients request by default.
    #[default]
    First,
    /// `second`, which only some nodes serve.
    Second,
}

impl Model {
    pub(crate) fn of(name: &str) -> Option<Self> {
        match name {
            "scripted" => Some(Self::First),
            "second" => Some(Self::Second),
            _ => None,
        }
    }

    pub(crate) fn advert(self) -> ModelAdvert {
        match self {
            Self::First => scripted::advert(),
            Self::Second => ModelAdvert {
                model: ModelId(Digest::of("simulated second model", &[]).0),
                name: Label::truncated("second"),
                lineage: Lineage::new("second", "text"),
                ..scripted::advert()
            },
        }
    }

    /// Derives this model's generation seed from the seed in the request.
    pub(crate) const fn seed(self, asked: u64) -> u64 {
        match self {
            Self::First => asked,
            Self::Second => !asked,
        }
    }
}
