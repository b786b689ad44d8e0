//! The models on this disk: what a name means, and how one is loaded or deleted.

use crate::error::Error;
use crate::node::Node;
use crate::operations;
use crate::outcome::Outcome;
use crate::together::{ReadTogether, StopTogether};
use driver_store::served;
use hub::{LocalModel, LocalModels, Owner, is_busy};
use messages::library;
use messages::model_name::{Quantization, Unresolved};
use models::{BUILTIN, locate, name_of, real_path};
use schemars::JsonSchema;
use serde::Serialize;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

const DELETE_TRIES: u32 = 50;
const DELETE_PAUSE: Duration = Duration::from_millis(100);

operations! { node, asked;
    /// Load or unload a model.
    task "load" Load { model: String, loaded: bool } -> Loaded, Owner
        => node.load(&asked.model, asked.loaded);
    /// Delete a downloaded model.
    task "delete" Delete { model: String } -> Deleted, Owner => node.delete(&asked.model);
}

/// A model on this disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ModelRow {
    /// Its name.
    pub name: String,
    /// The length of all its files.
    pub bytes: u64,
    /// Its first file.
    pub path: String,
    /// The program that keeps it.
    pub from: &'static str,
    /// Where it came from on the hub.
    pub repository: Option<String>,
}

impl From<&LocalModel> for ModelRow {
    fn from(model: &LocalModel) -> Self {
        Self {
            name: model.name.clone(),
            bytes: model.bytes,
            path: model.path.display().to_string(),
            from: model.owner.name(),
            repository: model.repo.clone(),
        }
    }
}

/// A model that the node has, or would have at its start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Served {
    /// Its name.
    pub name: String,
    /// Its file.
    pub file: PathBuf,
}

/// A model that is being loaded, or is unloaded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Loaded {
    /// As the user has named it.
    pub model: String,
    /// Which of the two.
    pub loaded: bool,
}

/// A model whose files are gone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Deleted {
    /// Its name.
    pub removed: String,
    /// The space that is free again.
    pub bytes: u64,
}

impl Node {
    /// The models that this home and other programs keep.
    #[must_use]
    pub fn models_on_disk(&self) -> LocalModels {
        LocalModels::look(&self.home, &self.places)
    }

    /// The models that the node has, or would have at its start.
    #[must_use]
    pub fn served(&self) -> Vec<Served> {
        let references = match self.known_models() {
            Some(known) => known.into_iter().map(|it| it.reference).collect(),
            None => {
                let stored = served::read(&self.home).into_iter().flatten();
                let current = |it: String| models::files::at_main_revision(&it).unwrap_or(it);
                let mut all = Vec::from_iter(stored.map(current));
                all.extend(self.config.iter().flat_map(|config| config.models()));
                all
            }
        };
        let served = |reference: &String| {
            let name = name_of(reference, &self.home)?;
            let file = locate(reference, &self.home).ok()?;
            Some(Served { name, file })
        };
        let files = references.iter().filter(|it| *it != BUILTIN);
        files.filter_map(served).collect()
    }

    /// Those on the disk and these too, which may be served by their paths.
    #[must_use]
    pub fn models_with(&self, served: &[Served]) -> LocalModels {
        let mut local = self.models_on_disk();
        for Served { name, file } in served.iter().cloned() {
            local.add(name, file);
        }
        local
    }

    /// The one model on this disk that a name means, if any.
    pub fn resolve<'a>(
        &self,
        local: &'a LocalModels,
        named: &str,
        quantization: Quantization,
    ) -> Result<Option<&'a LocalModel>, Error> {
        match local.resolve(named, self.hub.endpoint(), quantization) {
            Ok(model) => Ok(Some(model)),
            Err(Unresolved::NotFound) => Ok(None),
            Err(Unresolved::Ambiguous(choices)) => {
                let name = named.trim().to_owned();
                Err(library::Error::Ambiguous { name, choices }.into())
            }
        }
    }

    /// The only model that a name or a path means.
    pub fn find_model<'a>(
        &self,
        local: &'a LocalModels,
        named: &str,
    ) -> Result<&'a LocalModel, Error> {
        let found = self.resolve(local, named, Quantization::Named)?;
        let found = found.or_else(|| local.at(&std::path::absolute(named).ok()?));
        found.ok_or_else(|| Error::NoModel(named.to_owned()))
    }

    /// What a running node takes for a model on this disk. It may run in another folder.
    pub fn reference_for_node(&self, named: &str) -> Result<Option<String>, Error> {
        if named == BUILTIN {
            return Ok(Some(named.to_owned()));
        }
        let local = self.models_on_disk();
        let on_disk = self.resolve(&local, named, Quantization::Any)?;
        Ok(match locate(named, &self.home) {
            Ok(_) if named.contains('=') => Some(named.to_owned()),
            Ok(path) => Some(path.display().to_string()),
            Err(_) => on_disk.map(LocalModel::reference),
        })
    }

    /// Loads a model of the running node or of this disk, or unloads one.
    pub(crate) fn load(&self, model: &str, loaded: bool) -> Result<Outcome<Loaded>, Error> {
        let is_new = loaded && !self.has_model(model)?;
        let file = is_new.then(|| self.reference_for_node(model));
        let file = file.transpose()?.flatten();
        if let Some(file) = &file {
            // A large file takes longer to be read than a node has for its answer. The home
            // remembers what was found.
            models::resolve(file, &self.home)
                .map_err(|why| library::Error::Unreadable(why.to_string()))?;
        }
        let is_stored = match self.set_loaded(file.as_deref().unwrap_or(model), loaded) {
            Err(Error::Library(library::Error::Unreadable(why))) if is_new && file.is_none() => {
                return Err(Error::NoFile(why));
            }
            is_stored => is_stored?,
        };
        let model = model.to_owned();
        Ok(Outcome::new(Loaded { model, loaded }).unsaved(!is_stored))
    }

    /// Deletes a model that mesh-node has downloaded, or begun to.
    pub(crate) fn delete(&self, named: &str) -> Result<Outcome<Deleted>, Error> {
        if named == BUILTIN {
            return Err(Error::BuiltIn);
        }
        let (mut local, unfinished) = (
            self.models_with(&self.served()),
            LocalModels::unfinished(&self.home),
        );
        (local.models).retain(|model| unfinished.iter().all(|it| it.path != model.path));
        local.models.splice(..0, unfinished);
        let model = self.find_model(&local, named)?;
        let name = model.name.clone();
        if model.is_being_downloaded() {
            return Err(Error::Downloading(name));
        } else if model.owner != Owner::MeshNode {
            let (owner, path) = (model.owner.name(), model.path.clone());
            return Err(Error::NotDownloaded { name, owner, path });
        }
        // Another file of this name would inherit the consent.
        if (self.get(ReadTogether { survey: false }))
            .is_ok_and(|it| it.group.is_some_and(|it| it.model == name))
        {
            self.run(StopTogether {})?;
        }
        // A node that has it in memory lets it go first.
        let has_library = self.release(&model.path)?;
        for file in model.files() {
            delete_file(&file).map_err(Error::file(&file))?;
        }
        self.offer(&name);
        if !has_library {
            let is_it = |line: &str| real_path(Path::new(line)) == real_path(&model.path);
            let list = self.home.join(platform::home::SERVED);
            served::remove(&self.home, is_it).map_err(Error::file(&list))?;
        }
        delete_folder(&local, model);
        Ok(Outcome::new(Deleted {
            removed: name,
            bytes: model.bytes,
        }))
    }
}

/// Windows keeps a file as long as the engine has it, which ends a moment later.
fn delete_file(file: &Path) -> io::Result<()> {
    for _ in 0..DELETE_TRIES {
        match fs::remove_file(file) {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                std::thread::sleep(DELETE_PAUSE);
            }
            done => return done,
        }
    }
    fs::remove_file(file)
}

/// Deletes the folder of a model that was the last one in it.
fn delete_folder(local: &LocalModels, model: &LocalModel) {
    let folder = model.path.parent();
    let mut others = local.models.iter().filter(|it| it.path != model.path);
    // What was copied from members has no repository, and a folder for each model.
    let is_last = !others.any(|it| match model.repo {
        Some(_) => it.repo == model.repo && it.owner == model.owner,
        None => folder.is_none_or(|folder| it.path.starts_with(folder)),
    });
    if let Some(folder) = folder.filter(|folder| is_last && !is_busy(folder)) {
        // What is left is by which the model sees, or a download that was given up.
        let _ = fs::remove_dir_all(folder);
        let _ = folder.parent().map(fs::remove_dir);
    }
}
