//! The models that a server lists. Pure.

use messages::{Compute, Digest, Label, Lineage, ModelAdvert, ModelDetails, ModelId};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeSet;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// What answers at the address: programs say the length of a conversation in different places.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Kind {
    Ollama,
    LmStudio,
    LlamaCpp,
    /// vLLM, which says it in its list.
    Vllm,
    /// Another node, whose network is to be joined instead: a request could come back to it for
    /// ever.
    Mesh,
    /// Something else that speaks OpenAI's API.
    #[default]
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Offered {
    /// Its name there.
    pub(crate) id: String,
    /// Tokens of a conversation.
    pub(crate) context: u32,
    /// Whether it turns texts into vectors.
    pub(crate) embeds: bool,
    /// Whether it takes pictures; nothing if the server does not say, and is to be tried.
    pub(crate) sees: Option<bool>,
    /// Whether it completes code in the middle; nothing until the server was asked.
    pub(crate) infills: Option<bool>,
    /// What the server says of its file.
    pub(crate) details: ModelDetails,
}

#[derive(Debug, Deserialize)]
struct Listed {
    data: Vec<Entry>,
}

#[derive(Debug, Deserialize)]
struct Entry {
    id: String,
    #[serde(default)]
    owned_by: Option<String>,
    #[serde(default)]
    max_model_len: Option<u32>,
    /// Of llama.cpp's server.
    #[serde(default)]
    meta: Value,
}

/// Reads the answer to `/v1/models`.
pub(crate) fn read(text: &str) -> Option<(Kind, Vec<Offered>)> {
    let listed: Listed = serde_json::from_str(text).ok()?;
    let owner = listed
        .data
        .first()
        .and_then(|entry| entry.owned_by.as_deref());
    let kind = match owner {
        Some("library") => Kind::Ollama,
        Some("organization_owner") => Kind::LmStudio,
        Some("llamacpp") => Kind::LlamaCpp,
        Some(owner) if owner.starts_with("vllm") => Kind::Vllm,
        Some("mesh") => Kind::Mesh,
        Some(_) | None => Kind::Other,
    };
    let models = listed.data.into_iter().map(|entry| Offered {
        context: entry.max_model_len.unwrap_or(match kind {
            Kind::Ollama => OLLAMA_CONTEXT,
            Kind::LmStudio | Kind::LlamaCpp | Kind::Vllm | Kind::Mesh | Kind::Other => CONTEXT,
        }),
        embeds: embeds(&entry.id),
        sees: None,
        infills: None,
        details: ModelDetails {
            file_bytes: entry.meta["size"].as_u64().unwrap_or_default(),
            parameters: entry.meta["n_params"].as_u64().unwrap_or_default(),
            ..ModelDetails::default()
        },
        id: entry.id,
    });
    Some((kind, models.collect()))
}

/// The names of the models whose prompts Ollama forwards to a remote host, from its answer to
/// `/api/tags`. `/v1/models` does not tell them from the others.
pub(crate) fn remote_at_ollama(text: &str) -> Option<BTreeSet<String>> {
    let said: Value = serde_json::from_str(text).ok()?;
    let has = |entry: &Value, key| entry[key].as_str().is_some_and(|it| !it.is_empty());
    let entries = said.get("models")?.as_array()?.iter();
    let remote = entries.filter(|it| has(it, "remote_host") || has(it, "remote_model"));
    let names = remote.flat_map(|it| [&it["name"], &it["model"]]);
    Some(
        names
            .filter_map(|it| Some(it.as_str()?.to_owned()))
            .collect(),
    )
}

/// Takes the details of these models from Ollama's answer to `/api/tags`.
pub(crate) fn read_details_at_ollama(text: &str, models: &mut [Offered]) {
    let said: Value = serde_json::from_str(text).unwrap_or_default();
    for model in models {
        let Some(entry) = entry_at_ollama(&said, &model.id) else {
            continue;
        };
        let text = |key: &str| entry["details"][key].as_str().unwrap_or_default();
        model.details = ModelDetails {
            file_bytes: entry["size"].as_u64().unwrap_or_default(),
            architecture: Label::truncated(text("family")),
            quantization: Label::truncated(text("quantization_level")),
            parameters: parameters_of(text("parameter_size")).unwrap_or_default(),
            ..ModelDetails::default()
        };
    }
}

fn entry_at_ollama<'a>(said: &'a Value, id: &str) -> Option<&'a Value> {
    said["models"]
        .as_array()?
        .iter()
        .find(|it| it["name"] == id)
}

/// The next full minute after a date, in seconds since 1970. Each change is announced to all peers,
/// and each request moves the date.
fn minute_of(date: &Value) -> Option<u64> {
    let date = OffsetDateTime::parse(date.as_str()?, &Rfc3339).ok()?;
    Some(
        u64::try_from(date.unix_timestamp())
            .ok()?
            .next_multiple_of(60),
    )
}

/// `8.0B`, `137M`.
fn parameters_of(text: &str) -> Option<u64> {
    let units = [('T', 1e12), ('B', 1e9), ('M', 1e6), ('K', 1e3)];
    let (unit, factor) = units.into_iter().find(|(unit, _)| text.ends_with(*unit))?;
    let number: f64 = text.strip_suffix(unit)?.parse().ok()?;
    Some((number * factor) as u64)
}

/// Whether a name has the tag of Ollama's cloud, which also shows through a proxy.
pub(crate) fn is_cloud(id: &str) -> bool {
    let tag = id.rsplit_once(':').map(|(_, tag)| tag.to_ascii_lowercase());
    tag.is_some_and(|tag| tag == "cloud" || tag.ends_with("-cloud"))
}

/// Whether a model turns texts into vectors: few programs say so, and names do.
fn embeds(id: &str) -> bool {
    let id = id.to_ascii_lowercase();
    let parts = ["embed", "minilm", "bge-", "gte-", "e5-"];
    parts.iter().any(|part| id.contains(part))
}

impl Kind {
    /// Where it says how long conversations may be.
    pub(crate) const fn limits(self) -> Option<&'static str> {
        match self {
            Self::Ollama => Some("/api/ps"),
            Self::LmStudio => Some("/api/v0/models"),
            Self::LlamaCpp => Some("/props"),
            Self::Vllm | Self::Mesh | Self::Other => None,
        }
    }

    /// Takes the lengths from what it says there, and which models see.
    pub(crate) fn read_limits(self, text: &str, models: &mut [Offered]) {
        let Ok(said) = serde_json::from_str::<Value>(text) else {
            return;
        };
        let context_of = |id: &str| -> Option<u64> {
            let one_of = |list: &Value, name: &str, fields: &[&str]| {
                let mut entries = list.as_array()?.iter();
                let entry = entries.find(|entry| entry[name] == id)?;
                fields.iter().find_map(|field| entry[*field].as_u64())
            };
            match self {
                Self::Ollama => one_of(&said["models"], "name", &["context_length"]),
                Self::LmStudio => {
                    let fields = ["loaded_context_length", "max_context_length"];
                    one_of(&said["data"], "id", &fields)
                }
                Self::LlamaCpp => said["default_generation_settings"]["n_ctx"].as_u64(),
                Self::Vllm | Self::Mesh | Self::Other => None,
            }
        };
        let sees = |id: &str| match self {
            Self::LmStudio => {
                let entry = said["data"].as_array()?.iter().find(|it| it["id"] == id)?;
                Some(entry["type"].as_str()? == "vlm")
            }
            Self::LlamaCpp => said["modalities"]["vision"].as_bool(),
            Self::Ollama | Self::Vllm | Self::Mesh | Self::Other => None,
        };
        for model in models {
            let loaded = entry_at_ollama(&said, &model.id);
            model.details.is_on_disk = match self {
                Self::Ollama => loaded.is_none(),
                Self::LmStudio => (said["data"].as_array().into_iter().flatten())
                    .any(|it| it["id"] == model.id && it["state"] == "not-loaded"),
                Self::LlamaCpp | Self::Vllm | Self::Mesh | Self::Other => false,
            };
            if let Some(loaded) = loaded {
                model.details.unloads_secs = minute_of(&loaded["expires_at"]).unwrap_or_default();
                model.details.memory_bytes = loaded["size"].as_u64().unwrap_or_default();
                model.details.gpu_bytes = loaded["size_vram"].as_u64().unwrap_or_default();
            }
            model.sees = sees(&model.id).or(model.sees);
            let context = context_of(&model.id).and_then(|tokens| u32::try_from(tokens).ok());
            model.context = context.filter(|it| *it > 0).unwrap_or(model.context);
        }
    }
}

impl Offered {
    /// What members read of it. Models of one name are taken for the same: any of their servers may
    /// answer a request.
    pub(crate) fn advert(&self) -> ModelAdvert {
        let name = self.id.strip_suffix(":latest").unwrap_or(&self.id);
        // Some servers call a model by the path of its file, which is nobody's business.
        let is_path = name.starts_with(['/', '.', '~']) || name.contains('\\');
        let name = match name.strip_suffix(".gguf") {
            Some(path) => last(path),
            None if is_path => last(name),
            None => name,
        };
        let parts: [&[u8]; 1] = [name.as_bytes()];
        let family = last(name);
        let family = family.split(':').next().unwrap_or(family);
        // Few programs say which models rerank, and their names do.
        let lower = self.id.to_ascii_lowercase();
        let mode = match self.embeds {
            _ if lower.contains("rerank") || lower.contains("ms-marco") => Lineage::RERANK,
            true => Lineage::EMBEDDING,
            false => "",
        };
        ModelAdvert {
            placed_for: Default::default(),
            model: ModelId(Digest::of("mesh-node upstream model v1", &parts).0),
            name: Label::truncated(name),
            compute: Compute {
                digest: Digest::of("mesh-node upstream v1", &parts),
                // Such a server names no tokens from which another one could go on.
                resumable: false,
            },
            context: self.context,
            lineage: Lineage::new(family, mode).seeing(self.sees.unwrap_or(mode.is_empty())),
            details: Box::new(ModelDetails {
                infills: self.infills == Some(true),
                ..self.details.clone()
            }),
        }
    }
}

fn last(path: &str) -> &str {
    let path = path.trim_end_matches(['/', '\\']);
    path.rsplit(['/', '\\']).next().unwrap_or(path)
}

/// The least that Ollama gives a model by itself. It forgets the beginning of what is longer.
const OLLAMA_CONTEXT: u32 = 4_096;
/// Where a server says nothing. It refuses by itself what is too long.
const CONTEXT: u32 = 32_768;

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(text: &str) -> (Kind, Vec<Offered>) {
        read(text).expect("a list")
    }

    #[test]
    fn each_program_says_how_long_conversations_may_be() {
        let cases = [
            (
                r#"{"object":"list","data":[{"id":"llama3.2:latest","owned_by":"library"}]}"#,
                Kind::Ollama,
                r#"{"models":[{"name":"llama3.2:latest","context_length":8192}]}"#,
                4_096,
                8_192,
            ),
            (
                r#"{"data":[{"id":"qwen3-8b","object":"model","owned_by":"organization_owner"}]}"#,
                Kind::LmStudio,
                r#"{"data":[{"id":"qwen3-8b","state":"not-loaded","max_context_length":40960}]}"#,
                32_768,
                40_960,
            ),
            (
                r#"{"models":[],"data":[{"id":"a.gguf","owned_by":"llamacpp","meta":{}}]}"#,
                Kind::LlamaCpp,
                r#"{"default_generation_settings":{"n_ctx":16384}}"#,
                32_768,
                16_384,
            ),
            (
                r#"{"data":[{"id":"a","owned_by":"vllm-frontend-rs","max_model_len":5000}]}"#,
                Kind::Vllm,
                "no JSON",
                5_000,
                5_000,
            ),
        ];
        for (text, kind, limits, before, after) in cases {
            let (found, mut models) = listed(text);
            assert_eq!((found, models[0].context), (kind, before));
            kind.read_limits(limits, &mut models);
            assert_eq!(models[0].context, after, "{kind:?}");
        }
        assert!(read("<html>").is_none());
    }

    #[test]
    fn ollama_says_which_models_are_in_memory_and_until_when() {
        let (kind, mut models) =
            listed(r#"{"data":[{"id":"a","owned_by":"library"},{"id":"b","owned_by":"library"}]}"#);
        let running = r#"{"models":[{"name":"b","expires_at":"1970-01-01T01:02:03.25+01:00"}]}"#;
        kind.read_limits(running, &mut models);
        let told = models
            .iter()
            .map(|it| (it.details.is_on_disk, it.details.unloads_secs));
        assert_eq!(told.collect::<Vec<_>>(), [(true, 0), (false, 180)]);
    }

    #[test]
    fn a_model_has_one_id_at_every_server_and_cannot_be_resumed() {
        let ids = [
            "llama3.2:latest",
            "llama3.2",
            "org/nomic-embed-text:v1",
            "/a/b.Q4.gguf",
            "C:\\\\models\\\\c",
            "all-minilm",
        ];
        let entries = ids.map(|id| format!("{{\"id\":\"{id}\"}}")).join(",");
        let (_, models) = listed(&format!("{{\"data\":[{entries}]}}"));
        let adverts: Vec<ModelAdvert> = models.iter().map(Offered::advert).collect();
        assert_eq!(adverts[0], adverts[1]);
        assert_eq!(&*adverts[0].name, "llama3.2");
        assert!(!adverts[0].compute.resumable && adverts[0].compute.is_loaded());
        assert!(adverts[2].lineage.embeds() && !adverts[0].lineage.embeds());
        assert_eq!(&*adverts[2].lineage.family, "nomic-embed-text");
        assert_eq!([&*adverts[3].name, &*adverts[4].name], ["b.Q4", "c"]);
        assert!(adverts[5].lineage.embeds());
    }
}
