//! A model's family and purpose.

use crate::MediaKind;
use crate::bounded::Label;
use crate::limits::LINEAGE_BYTES_MAX;
use serde::{Deserialize, Serialize};

/// A lowercase family and mode. `FAMILY:MODE` selects any model that matches both. It never matches
/// a model whose family or mode is unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Lineage {
    /// The model family, such as `qwen2.5`.
    pub family: Label<LINEAGE_BYTES_MAX>,
    /// The model's purpose, such as `instruct`.
    pub mode: Label<LINEAGE_BYTES_MAX>,
    /// Whether this provider supports image input for the model.
    pub sees: bool,
    /// Whether this provider supports speaker diarization for the model.
    pub diarizes: bool,
}

impl Lineage {
    /// The mode of embedding models.
    pub const EMBEDDING: &'static str = "embedding";
    /// The mode of reranking models.
    pub const RERANK: &'static str = "rerank";
    /// The mode of speech-to-text models.
    pub const TRANSCRIPTION: &'static str = "transcription";

    /// Normalises names from a model file: lowercase, no spaces, truncated to fit a label.
    #[must_use]
    pub fn new(family: &str, mode: &str) -> Self {
        Self {
            family: plain(family),
            mode: plain(mode),
            sees: false,
            diarizes: false,
        }
    }

    /// Sets whether the model accepts images.
    #[must_use]
    pub fn seeing(self, sees: bool) -> Self {
        Self { sees, ..self }
    }

    /// Sets whether the model supports diarization.
    #[must_use]
    pub fn diarizing(self, diarizes: bool) -> Self {
        Self { diarizes, ..self }
    }

    /// Whether this is a dedicated speech-to-text model.
    #[must_use]
    pub fn hears(&self) -> bool {
        *self.mode == *Self::TRANSCRIPTION
    }

    #[must_use]
    pub fn takes(&self, kind: MediaKind) -> bool {
        match kind {
            MediaKind::Picture => self.sees,
            MediaKind::Sound => self.hears(),
            MediaKind::Speakers => self.diarizes,
        }
    }

    /// The user-facing names of the model's input modalities.
    #[must_use]
    pub fn inputs(&self) -> &'static [&'static str] {
        match (self.hears(), self.sees) {
            (true, _) => &["audio"],
            (false, true) => &["text", "image"],
            (false, false) => &["text"],
        }
    }

    #[must_use]
    pub fn embeds(&self) -> bool {
        *self.mode == *Self::EMBEDDING
    }

    #[must_use]
    pub fn reranks(&self) -> bool {
        *self.mode == *Self::RERANK
    }

    /// Whether the model generates text, for completions and chats.
    #[must_use]
    pub fn writes(&self) -> bool {
        !self.embeds() && !self.reranks() && !self.hears()
    }

    /// Whether a client's `FAMILY:MODE` selector matches this lineage.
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
