//! The models of a node: the state that only the library changes.

use crate::ModelId;
use crate::model_name::Named;
use serde::{Deserialize, Serialize};

/// A model's file, as the store has read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModelInfo {
    /// What `--model` takes for it from any folder: `builtin`, a path, or `NAME=PATH`.
    pub reference: String,
    /// Its name for users.
    pub name: String,
    /// The path of its first file, with the links among its folders resolved.
    pub path: String,
    /// The repository from which it was downloaded.
    pub repo: Option<String>,
    /// The length of all its files.
    pub bytes: u64,
    /// Its id, which is provisional until the file is checked.
    pub id: ModelId,
    /// Whether its digest is known.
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

/// A model that the node knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Its file.
    pub file: ModelInfo,
    /// Whether its first request loads it, and not the start.
    pub is_on_demand: bool,
    /// Whether its user has unloaded it.
    pub is_unloaded: bool,
    /// Its line in the file `served`. The line is left out while the model is unloaded.
    pub line: Option<String>,
}

impl Entry {
    /// Whether it is forgotten when its file changes. A served model may be in memory, and stays.
    #[must_use]
    pub const fn follows_its_file(&self) -> bool {
        self.is_unloaded || self.is_on_demand && self.line.is_none()
    }
}

/// A model that its user has named, and whose file cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedModel {
    /// How its user named it.
    pub reference: String,
    /// The name that the model would have.
    pub name: String,
    /// The reason.
    pub why: String,
    /// Its line in the file `served`. It stays there: the file may be on a disk that comes back.
    pub line: Option<String>,
}

impl FailedModel {
    /// The failure of a reference that has no line.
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

/// The models of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// Counts the changes since the node's start.
    pub version: u64,
    /// One for each reference, in the order in which they were added.
    pub entries: Vec<Entry>,
    /// The models that the status shows as failed.
    pub failed: Vec<FailedModel>,
}

impl Inventory {
    /// The entry of a reference.
    #[must_use]
    pub fn entry(&self, reference: &str) -> Option<&Entry> {
        let mut entries = self.entries.iter();
        entries.find(|entry| entry.file.reference == reference)
    }

    /// The file of each entry.
    pub fn files(&self) -> impl Iterator<Item = &ModelInfo> + Clone {
        self.entries.iter().map(|entry| &entry.file)
    }

    /// Whether a model is unloaded. Copies share their memory, so all of them have to be.
    #[must_use]
    pub fn is_unloaded(&self, id: ModelId) -> bool {
        let mut copies = self.entries.iter().filter(|entry| entry.file.id == id);
        copies.clone().next().is_some() && copies.all(|entry| entry.is_unloaded)
    }

    /// What the file `served` has to contain.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let served = self.entries.iter().filter(|entry| !entry.is_unloaded);
        let failed = self.failed.iter().map(|failed| &failed.line);
        let lines = served.map(|entry| &entry.line).chain(failed);
        lines.flatten().cloned().collect()
    }
}
