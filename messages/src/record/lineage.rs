//! A model's family, and what it was made for.

use crate::MediaKind;
use crate::bounded::Label;
use crate::limits::LINEAGE_BYTES_MAX;
use serde::{Deserialize, Serialize};

/// A family and a mode, both in lower case: `FAMILY:MODE` means any model of both. Either may be
/// unknown: then `FAMILY:MODE` does not match the model.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(from = "Written", into = "Written")]
pub struct Lineage {
    /// The family: `qwen2.5`.
    pub family: Label<LINEAGE_BYTES_MAX>,
    /// What it was made for: `instruct`.
    pub mode: Label<LINEAGE_BYTES_MAX>,
    /// Whether it takes pictures at this provider.
    pub sees: bool,
    /// Whether it tells speakers apart at this provider.
    pub diarizes: bool,
}

/// The released form, which has two texts: a mode ends with [`SEES`] or [`DIARIZES`] if the model
/// does. None does both.
#[derive(Serialize, Deserialize)]
struct Written(Label<LINEAGE_BYTES_MAX>, Label<LINEAGE_BYTES_MAX>);

/// No mode has a slash of its own.
const SEES: &str = "/image";
const DIARIZES: &str = "/speakers";

impl From<Lineage> for Written {
    fn from(lineage: Lineage) -> Self {
        let suffix = match (lineage.sees, lineage.diarizes) {
            (true, _) => SEES,
            (false, true) => DIARIZES,
            (false, false) => return Self(lineage.family, lineage.mode),
        };
        let mode = &lineage.mode;
        let mode = &mode[..mode.floor_char_boundary(LINEAGE_BYTES_MAX - suffix.len())];
        let mode = Label::truncated(&format!("{mode}{suffix}"));
        Self(lineage.family, mode)
    }
}

impl From<Written> for Lineage {
    fn from(Written(family, mode): Written) -> Self {
        let [seeing, diarizing] =
            [SEES, DIARIZES].map(|suffix| mode.strip_suffix(suffix).map(Label::truncated));
        Self {
            family,
            sees: seeing.is_some(),
            diarizes: diarizing.is_some(),
            mode: seeing.or(diarizing).unwrap_or(mode),
        }
    }
}

impl Lineage {
    /// The mode of models that turn texts into vectors.
    pub const EMBEDDING: &'static str = "embedding";
    /// The mode of models that score documents for a query.
    pub const RERANK: &'static str = "rerank";
    /// The mode of models that turn speech into text.
    pub const TRANSCRIPTION: &'static str = "transcription";

    /// The names in a model's file: in lower case, without blanks, cut to what a label holds.
    #[must_use]
    pub fn new(family: &str, mode: &str) -> Self {
        Self {
            family: plain(family),
            mode: plain(mode),
            sees: false,
            diarizes: false,
        }
    }

    /// The same for a model that takes pictures, or does not.
    #[must_use]
    pub fn seeing(self, sees: bool) -> Self {
        Self { sees, ..self }
    }

    /// The same for a model that tells speakers apart, or does not.
    #[must_use]
    pub fn diarizing(self, diarizes: bool) -> Self {
        Self { diarizes, ..self }
    }

    /// Whether a model of such lineage turns speech into text, and does nothing else.
    #[must_use]
    pub fn hears(&self) -> bool {
        *self.mode == *Self::TRANSCRIPTION
    }

    /// Whether a job with such media may go to the model.
    #[must_use]
    pub fn takes(&self, kind: MediaKind) -> bool {
        match kind {
            MediaKind::Picture => self.sees,
            MediaKind::Sound => self.hears(),
            MediaKind::Speakers => self.diarizes,
        }
    }

    /// What the model takes, as users read it.
    #[must_use]
    pub fn inputs(&self) -> &'static [&'static str] {
        match (self.hears(), self.sees) {
            (true, _) => &["audio"],
            (false, true) => &["text", "image"],
            (false, false) => &["text"],
        }
    }

    /// Whether a model of such lineage turns texts into vectors, and writes none.
    #[must_use]
    pub fn embeds(&self) -> bool {
        *self.mode == *Self::EMBEDDING
    }

    /// Whether a model of such lineage scores documents, and writes no text.
    #[must_use]
    pub fn reranks(&self) -> bool {
        *self.mode == *Self::RERANK
    }

    /// Whether a model of such lineage continues texts and answers chats.
    #[must_use]
    pub fn writes(&self) -> bool {
        !self.embeds() && !self.reranks() && !self.hears()
    }

    /// Whether this text of a client means a model of such lineage.
    #[must_use]
    pub fn is_meant_by(&self, text: &str) -> bool {
        let known = !self.family.is_empty() && !self.mode.is_empty();
        known
            && text.split_once(':').is_some_and(|(family, mode)| {
                family.eq_ignore_ascii_case(&self.family) && mode.eq_ignore_ascii_case(&self.mode)
            })
    }
}

fn plain(text: &str) -> Label<LINEAGE_BYTES_MAX> {
    let text = text.trim().to_ascii_lowercase();
    Label::truncated(&text.replace([' ', ':', '/'], "-"))
}
