//! A user's search of the hub: repositories, the size of each download, and what its model can do.

use crate::choice::{Precision, four_bit_rank};
use crate::client::{Hub, HubError};
use crate::listing::{Variant, draft, projector, variants};
use messages::Abilities;
use messages::model_name::HubName;
use messages::ports::fetcher::RemoteFile;
use messages::wire::files::model_name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A repository with models that a node can serve.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Found {
    /// `ORG/NAME`.
    pub repository: String,
    /// How often it was downloaded in the last month.
    pub downloads: u64,
    /// What its models can do, as far as the hub says.
    pub abilities: Abilities,
    /// Its models: the usual choice, then the others from small to large. Empty if the hub did not
    /// list them.
    pub variants: Vec<Download>,
}

/// One model of a repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Download {
    /// What follows the colon in `ORG/NAME:VARIANT`.
    pub name: String,
    /// The size of all files that come with it.
    pub bytes: u64,
}

/// A row of the hub's answer.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Listed {
    id: String,
    downloads: u64,
    pipeline_tag: Option<String>,
    gguf: Option<Gguf>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Gguf {
    chat_template: Option<String>,
}

impl Hub {
    /// The most downloaded repositories whose names have these words.
    pub fn find(&self, words: &str) -> Result<Vec<Found>, HubError> {
        let named = HubName::parse(words, self.endpoint()).map(|it| it.repo);
        let limit = RESULTS_MAX.to_string();
        let mut query = vec![
            ("search", named.as_deref().unwrap_or(words)),
            ("filter", "gguf"),
            ("sort", "downloads"),
            ("limit", &limit),
        ];
        query.extend(["downloads", "pipeline_tag", "gguf"].map(|field| ("expand[]", field)));
        let mut listed: Vec<Listed> = self.list_models(&query)?;
        let is_repo =
            |id: &str| HubName::parse(id, self.endpoint()).is_some_and(|it| it.repo == id);
        let is_served = |task: &str| TEXT_TASKS.contains(&task) || VECTOR_TASKS.contains(&task);
        listed.retain(|it| is_repo(&it.id) && it.pipeline_tag.as_deref().is_none_or(is_served));
        let lower = words.to_lowercase();
        if lower.contains("whisper") || lower.contains("speech") {
            let id = WHISPER.to_owned();
            listed.insert(
                0,
                Listed {
                    id,
                    ..Listed::default()
                },
            );
        }
        listed.truncate(RESULTS_MAX);
        // Only a repository's own list has sizes. One after the other would take seconds.
        Ok(std::thread::scope(|scope| {
            let asked = listed.iter().map(|it| scope.spawn(|| self.files(&it.id)));
            let asked = Vec::from_iter(asked).into_iter();
            let files = asked.map(|thread| thread.join().ok().and_then(Result::ok));
            let all = listed.iter().zip(files);
            all.filter_map(|(it, files)| describe(it, files.as_deref()))
                .collect()
        }))
    }
}

/// Nothing if the repository is known to have no model.
fn describe(listed: &Listed, files: Option<&[RemoteFile]>) -> Option<Found> {
    let all = variants(files.unwrap_or_default());
    if all.is_empty() && files.is_some() {
        return None;
    }
    let files = files.unwrap_or_default();
    let projector = projector(files);
    let usual = all.iter().min_by_key(|it| preference(it));
    let others = all.iter().rev().filter(|it| Some(*it) != usual);
    let download = |variant: &Variant| {
        let is_unique = all.iter().filter(|it| it.quant == variant.quant).count() == 1;
        let name = match variant.files.first() {
            Some(file) if variant.quant.is_empty() || !is_unique => model_name(&file.path),
            Some(_) | None => variant.quant.clone(),
        };
        let beside = projector.into_iter().chain(draft(files, variant));
        let bytes = beside.fold(variant.bytes(), |sum, it| sum.saturating_add(it.bytes));
        Download { name, bytes }
    };
    let template = listed
        .gguf
        .as_ref()
        .and_then(|it| it.chat_template.as_deref());
    let task = listed.pipeline_tag.as_deref().unwrap_or_default();
    let vectors = VECTOR_TASKS.contains(&task);
    Some(Found {
        repository: listed.id.clone(),
        downloads: listed.downloads,
        abilities: Abilities {
            pictures: projector.is_some(),
            tools: !vectors && Abilities::describes_tools(template),
            speech: listed.id == WHISPER,
            vectors,
        },
        variants: (usual.into_iter().chain(others).take(VARIANTS_MAX))
            .map(download)
            .collect(),
    })
}

/// The order of `pull`, for a computer that is not known yet. The least comes first.
fn preference(variant: &Variant) -> (usize, usize, u64) {
    let class = match Precision::of(variant) {
        _ if variant.quant == "SMALL" => 0,
        Precision::Four => 1,
        Precision::Finer => 2,
        Precision::Other => 3,
        Precision::BelowFour => 4,
    };
    (class, four_bit_rank(&variant.quant), variant.bytes())
}

/// Each result costs one more request, and the hub limits those.
const RESULTS_MAX: usize = 12;
/// The largest repositories have about thirty.
const VARIANTS_MAX: usize = 64;
/// Whisper's models are in a format of their own, so the hub's filter misses them.
const WHISPER: &str = "ggerganov/whisper.cpp";
/// The hub's names of what a node serves. Models that draw or speak are GGUF files too.
const TEXT_TASKS: [&str; 8] = [
    "text-generation",
    "image-text-to-text",
    "image-to-text",
    "any-to-any",
    "text-ranking",
    "text-classification",
    "translation",
    "question-answering",
];
const VECTOR_TASKS: [&str; 2] = ["feature-extraction", "sentence-similarity"];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::listing::tests::files;

    #[test]
    fn a_result_has_the_usual_choice_first_and_sizes_with_the_projector() {
        let row = r#"{"id":"a/b","downloads":7,"gguf":{"chat_template":"{% if tools %}"}}"#;
        let listed: Listed = serde_json::from_str(row).unwrap();
        let all = files(&[
            ("b-Q8_0.gguf", 80),
            ("b-Q4_0.gguf", 39),
            ("b-Q4_K_M.gguf", 40),
            ("b-Q2_K.gguf", 20),
            ("mmproj-F16.gguf", 5),
        ]);
        let found = describe(&listed, Some(&all)).unwrap();
        let sizes = Vec::from_iter(found.variants.iter().map(|it| (&*it.name, it.bytes)));
        let expected = [("Q4_K_M", 45), ("Q2_K", 25), ("Q4_0", 44), ("Q8_0", 85)];
        assert_eq!(sizes, expected);
        assert!(found.abilities.pictures && found.abilities.tools && !found.abilities.vectors);
        assert_eq!(describe(&listed, Some(&files(&[("README.md", 1)]))), None);
        assert_eq!(describe(&listed, None).unwrap().variants, []);
    }

    #[test]
    fn each_variants_name_selects_that_variant() {
        let all = files(&[("a-Q4_0.gguf", 4), ("b-Q4_0.gguf", 5), ("c.gguf", 6)]);
        let known = variants(&all);
        for download in describe(&Listed::default(), Some(&all)).unwrap().variants {
            let selected = crate::listing::by_quant(&known, &download.name);
            assert_eq!(selected.map(Variant::bytes), Some(download.bytes));
        }
    }
}
