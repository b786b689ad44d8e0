//! Ollama's folder: files are named by their digests, and a manifest says which belong together.

use super::advised;
use super::find::ENTRIES_MAX;
use serde::Deserialize;
use std::fs;
use std::path::{Path, PathBuf};

/// The projector that a manifest names together with these weights, if they are a file of Ollama.
pub(super) fn projector(weights: &Path) -> Option<PathBuf> {
    let blobs = weights.parent().filter(|it| it.ends_with("blobs"))?;
    let name = weights.file_name()?.to_str()?;
    let mut paths = vec![blobs.with_file_name("manifests")];
    for _ in ["registry", "namespace", "model", "tag"] {
        let entries = paths.iter().filter_map(|path| fs::read_dir(path).ok());
        let entries = entries.flatten().flatten().take(ENTRIES_MAX);
        paths = entries.map(|entry| entry.path()).collect();
    }
    paths.sort();
    let manifests = paths.iter().filter_map(|path| OllamaManifest::read(path));
    let mut own = manifests.filter(|it| it.weights().as_deref() == Some(name));
    Some(blobs.join(own.find_map(|it| it.file("projector"))?))
}

/// The reason why a model does not load, with the way out if it is a file of Ollama. Ollama patches
/// some of its files while it loads them (gemma3, qwen35, gptoss and others); llama.cpp does not.
pub fn with_advice_for_ollama(file: &Path, why: &str) -> String {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    if !(name.starts_with("sha256-") && file.parent().is_some_and(|it| it.ends_with("blobs"))) {
        return why.to_owned();
    }
    // The path is a digest, which tells a user nothing.
    let path = format!("{}: ", file.display());
    advised(why.strip_prefix(&path).unwrap_or(why), UPSTREAM)
}

const UPSTREAM: &str = "Some of Ollama's files load only in Ollama. Serve them with `mesh-node \
    serve --upstream http://127.0.0.1:11434`";

/// What Ollama keeps for one name of a model.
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
    /// Nothing if the file is no manifest.
    #[must_use]
    pub fn read(path: &Path) -> Option<Self> {
        let facts = fs::metadata(path).ok()?;
        let is_short = facts.is_file() && facts.len() <= MANIFEST_MAX;
        serde_json::from_slice(&is_short.then(|| fs::read(path).ok())??).ok()
    }

    /// The name of the file with its weights, in the folder `blobs`.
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

/// Bytes of a manifest, which has a dozen rows.
const MANIFEST_MAX: u64 = 1 << 20;
