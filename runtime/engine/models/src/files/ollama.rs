//! Reads Ollama's model store: content-addressed blobs, grouped by manifests.

use super::advised;
use super::find::ENTRIES_MAX;
use messages::limits::{PRESET_BYTES_MAX, STOP_BYTES_MAX, STOPS_MAX};
use messages::preset::{Parameter, Preset};
use messages::{ChatMessage, Label, List, Role, Text};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use std::fs;
use std::path::{Path, PathBuf};

/// The settings that Ollama stores for a model name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Modelfile {
    /// The system prompt, messages and parameters.
    pub preset: Preset,
    /// The names of unsupported settings, which are ignored.
    pub unused: Vec<String>,
}

/// The manifests that reference these weights, with their paths. Empty for non-Ollama files.
fn manifests(weights: &Path) -> Vec<(PathBuf, OllamaManifest)> {
    let blobs = weights.parent().filter(|it| it.ends_with("blobs"));
    let mut paths = Vec::from_iter(blobs.map(|it| it.with_file_name("manifests")));
    for _ in ["registry", "namespace", "model", "tag"] {
        let entries = paths.iter().filter_map(|path| fs::read_dir(path).ok());
        let entries = entries.flatten().flatten().take(ENTRIES_MAX);
        paths = entries.map(|entry| entry.path()).collect();
    }
    paths.sort();
    let read = |path: PathBuf| OllamaManifest::read(&path).map(|it| (path, it));
    let all = paths.into_iter().filter_map(read);
    let is_own = |it: &OllamaManifest| it.weights().is_some_and(|name| weights.ends_with(name));
    all.filter(|(_, it)| is_own(it)).collect()
}

/// The projector listed with these weights in an Ollama manifest, if any.
pub(super) fn projector(weights: &Path) -> Option<PathBuf> {
    let mut all = manifests(weights).into_iter();
    Some(weights.with_file_name(all.find_map(|(_, it)| it.file("projector"))?))
}

/// Ollama's settings for these weights under this name, if any.
pub(super) fn modelfile(name: &str, weights: &Path) -> Result<Option<Modelfile>, String> {
    let name = name.strip_suffix(":latest").unwrap_or(name);
    let is_named = |path: &Path| OllamaManifest::name(path).is_some_and(|it| it == name);
    let found = manifests(weights).into_iter().find(|it| is_named(&it.0));
    found.map(|(_, it)| it.modelfile(weights)).transpose()
}

/// Adds a workaround to a load error if the file is an Ollama blob. Ollama patches some of its
/// files at load time (gemma3, qwen35, gptoss and others); llama.cpp does not.
pub fn with_advice_for_ollama(file: &Path, why: &str) -> String {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    if !(name.starts_with("sha256-") && file.parent().is_some_and(|it| it.ends_with("blobs"))) {
        return why.to_owned();
    }
    // Strip the path: it is a digest and means nothing to the user.
    let path = format!("{}: ", file.display());
    advised(why.strip_prefix(&path).unwrap_or(why), UPSTREAM)
}

const UPSTREAM: &str = "Some of Ollama's files load only in Ollama. Serve them with `mesh-node \
    serve --upstream http://127.0.0.1:11434`";

/// Ollama's manifest for one model name.
#[derive(Debug, Deserialize)]
pub struct OllamaManifest {
    layers: Vec<Layer>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Layer {
    media_type: String,
    digest: String,
}

impl OllamaManifest {
    /// Returns `None` if the file is not a valid manifest.
    #[must_use]
    pub fn read(path: &Path) -> Option<Self> {
        let facts = fs::metadata(path).ok()?;
        let is_short = facts.is_file() && facts.len() <= MANIFEST_MAX;
        serde_json::from_slice(&is_short.then(|| fs::read(path).ok())??).ok()
    }

    /// Derives the model name, as `ollama list` shows it, from the manifest's path.
    #[must_use]
    pub fn name(path: &Path) -> Option<String> {
        let mut parts = path.iter().rev().map(|part| part.to_str());
        let [tag, model, namespace, registry] = [(); 4].map(|()| parts.next().flatten());
        let short = match (registry?, namespace?, model?) {
            ("registry.ollama.ai", "library", model) => model.to_owned(),
            ("registry.ollama.ai", namespace, model) => format!("{namespace}/{model}"),
            (registry, namespace, model) => format!("{registry}/{namespace}/{model}"),
        };
        Some(match tag? {
            "latest" => short,
            tag => format!("{short}:{tag}"),
        })
    }

    fn modelfile(&self, weights: &Path) -> Result<Modelfile, String> {
        if self.file("adapter").is_some() {
            return Err("it has an adapter (LoRA), which mesh-node cannot apply".to_owned());
        }
        let layer = |kind: &str| {
            let Some(path) = self.file(kind).map(|it| weights.with_file_name(it)) else {
                return Ok(Vec::new());
            };
            let read = match fs::metadata(&path).is_ok_and(|it| it.len() > MANIFEST_MAX) {
                true => return Err(too_long()),
                false => fs::read(&path),
            };
            read.map_err(|error| format!("its layer `{kind}` cannot be read: {error}"))
        };
        let mut new = Modelfile::default();
        (new.unused).extend(self.file("template").map(|_| "template".to_owned()));
        new.preset.system = Text::from(&*String::from_utf8_lossy(&layer("system")?));
        let said: Vec<ModelfileMessage> = parse("messages", &layer("messages")?)?;
        let said = Vec::from_iter(said.into_iter().map(ChatMessage::from));
        new.preset.messages = List::try_from(said).map_err(|_| too_long())?;
        for (name, value) in parse::<Map<String, Value>>("params", &layer("params")?)? {
            let parameter = Parameter::NUMBERS.iter().find(|it| it.1 == name);
            match (parameter.zip(value.as_f64()), value.as_array()) {
                (Some(((parameter, _), value)), _) => new.preset.of_name.set(*parameter, value),
                (None, Some(stops)) if name == "stop" => {
                    let stops = stops.iter().map(|it| Label::try_from(it.as_str()?).ok());
                    let stops = stops.collect::<Option<Vec<_>>>();
                    let stops = stops.and_then(|it| it.try_into().ok());
                    new.preset.stops = stops.ok_or_else(|| {
                        format!("it may have {STOPS_MAX} stop strings of {STOP_BYTES_MAX} bytes")
                    })?;
                }
                (None, _) => new.unused.push(name),
            }
        }
        match new.preset.encode().len() + FILE_VALUES_BYTES <= PRESET_BYTES_MAX {
            true => Ok(new),
            false => Err(too_long()),
        }
    }

    /// The name of the weights file in the `blobs` directory.
    #[must_use]
    pub fn weights(&self) -> Option<String> {
        self.file("model")
    }

    fn file(&self, kind: &str) -> Option<String> {
        let kind = format!("application/vnd.ollama.image.{kind}");
        let layer = self.layers.iter().find(|layer| layer.media_type == kind)?;
        let digest = layer.digest.strip_prefix("sha256:")?;
        let is_digest = digest.len() == 64 && digest.bytes().all(|c| c.is_ascii_hexdigit());
        is_digest.then(|| format!("sha256-{digest}"))
    }
}

#[derive(Deserialize)]
struct ModelfileMessage {
    role: String,
    content: String,
}

impl From<ModelfileMessage> for ChatMessage {
    fn from(said: ModelfileMessage) -> Self {
        let role = match &*said.role {
            "system" => Role::System,
            "assistant" => Role::Assistant,
            _ => Role::User,
        };
        let content = said.content.into();
        Self { role, content }
    }
}

/// Parses a JSON layer. A missing layer yields the default value.
fn parse<T: DeserializeOwned + Default>(kind: &str, bytes: &[u8]) -> Result<T, String> {
    let read = (!bytes.is_empty()).then(|| serde_json::from_slice::<Option<T>>(bytes));
    let read = read.transpose().map(|it| it.flatten().unwrap_or_default());
    read.map_err(|error| format!("its layer `{kind}` is damaged: {error}"))
}

fn too_long() -> String {
    let most = PRESET_BYTES_MAX / 1024;
    format!("its system prompt and messages are longer than {most} KiB")
}

/// Bytes reserved in a preset for the sampling defaults in the weights file.
const FILE_VALUES_BYTES: usize = 128;
/// The manifest size limit. A typical manifest has about a dozen entries.
const MANIFEST_MAX: u64 = 1 << 20;
