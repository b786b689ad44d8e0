//! A node's model inventory, which only the library modifies.

use crate::ModelId;
use crate::model_name::Named;
use crate::placer::{CopyId, PlacedFor};
use serde::{Deserialize, Serialize};

/// Metadata of a model file, as read by the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModelInfo {
    /// A `--model` argument that works from any directory: `builtin`, a path, or `NAME=PATH`.
    pub reference: String,
    pub name: String,
    /// The path of the first file, with directory symlinks resolved.
    pub path: String,
    pub repo: Option<String>,
    /// The total size of the model's files.
    pub bytes: u64,
    /// The model's id, provisional until the file is verified.
    pub id: ModelId,
    /// Whether the file's digest has been computed.
    pub is_checked: bool,
}

impl Named for ModelInfo {
    fn name(&self) -> &str {
        &self.name
    }

    fn repo(&self) -> Option<&str> {
        self.repo.as_deref()
    }

    fn path(&self) -> &str {
        &self.path
    }

    fn id(&self) -> Option<ModelId> {
        Some(self.id)
    }
}

/// A model in the inventory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub file: ModelInfo,
    /// Whether the model loads on its first request rather than at startup.
    pub is_on_demand: bool,
    /// Whether the user has unloaded the model.
    pub is_unloaded: bool,
    /// The model's line in the `served` file, omitted while the model is unloaded.
    pub line: Option<String>,
}

impl Entry {
    /// Whether the entry is dropped when its file changes. Served models stay, as they may be
    /// loaded, unless they are a network's to remove.
    #[must_use]
    pub fn follows_its_file(&self) -> bool {
        self.is_unloaded || self.is_on_demand && self.line.is_none() || self.is_placed()
    }

    /// Whether it is a copy that this node keeps for a network.
    #[must_use]
    pub fn is_placed(&self) -> bool {
        CopyId::folder_of(&self.file.path).is_some()
    }
}

/// A user-specified model whose file is unusable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedModel {
    /// The reference that the user gave.
    pub reference: String,
    /// The name that the model would have.
    pub name: String,
    pub why: String,
    /// The model's line in the `served` file. Kept in case its disk is only temporarily absent.
    pub line: Option<String>,
}

impl FailedModel {
    /// Creates a failure for a reference that is not in the `served` file.
    #[must_use]
    pub fn new(reference: String, why: String) -> Self {
        let name = match reference.split_once('=') {
            Some((name, _)) if !name.starts_with(['/', '.']) && !name.contains('\\') => name,
            Some(_) | None => reference.rsplit(['/', '\\']).next().unwrap_or_default(),
        };
        Self {
            // A name may contain dots.
            name: name.strip_suffix(".gguf").unwrap_or(name).to_owned(),
            reference,
            why,
            line: None,
        }
    }
}

impl Named for FailedModel {
    fn name(&self) -> &str {
        &self.name
    }

    fn path(&self) -> &str {
        &self.reference
    }
}

/// A node's models.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// The number of changes since the node started.
    pub version: u64,
    /// One entry per reference, in insertion order.
    pub entries: Vec<Entry>,
    /// The models that the status shows as failed.
    pub failed: Vec<FailedModel>,
}

impl Inventory {
    #[must_use]
    pub fn entry(&self, reference: &str) -> Option<&Entry> {
        let mut entries = self.entries.iter();
        entries.find(|entry| entry.file.reference == reference)
    }

    pub fn files(&self) -> impl Iterator<Item = &ModelInfo> + Clone {
        self.entries.iter().map(|entry| &entry.file)
    }

    /// Whether all copies of a model are unloaded. Copies share the same memory.
    #[must_use]
    pub fn is_unloaded(&self, id: ModelId) -> bool {
        let mut copies = self.entries.iter().filter(|entry| entry.file.id == id);
        copies.clone().next().is_some() && copies.all(|entry| entry.is_unloaded)
    }

    /// Whether this node keeps a copy of a model for a network.
    #[must_use]
    pub fn has_placed(&self, id: ModelId) -> bool {
        (self.entries.iter()).any(|it| it.file.id == id && it.is_placed())
    }

    #[must_use]
    pub fn placed_for(&self, id: ModelId) -> PlacedFor {
        PlacedFor::of(self.files().filter(|it| it.id == id).map(|it| &*it.path))
    }

    /// The lines to write to the `served` file.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let served = self.entries.iter().filter(|entry| !entry.is_unloaded);
        let failed = self.failed.iter().map(|failed| &failed.line);
        let lines = served.map(|entry| &entry.line).chain(failed);
        lines.flatten().cloned().collect()
    }
}
