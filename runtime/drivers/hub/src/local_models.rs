//! Models on this disk: those that mesh-node downloaded, and those that other programs keep.

use crate::part::{is_locked, place_of};
use messages::model_name::{Named, Quantization, Unresolved, matching, resolve};
use messages::placer::STAGING_FOLDER;
use messages::ports::fetcher::MEMBERS_FOLDER;
use messages::wire::files::{model_name, whisper_name};
use models::{OllamaManifest, is_companion, is_draft, real_path, repo_of};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// Where other programs keep their models, as the user's environment has it.
#[derive(Clone, Debug, Default)]
pub struct Places {
    /// Folders `models` of Ollama.
    pub ollama: Vec<PathBuf>,
    /// Folders `models` of LM Studio.
    pub lm_studio: Vec<PathBuf>,
    /// The caches of llama.cpp.
    pub llama_cpp: Vec<PathBuf>,
    /// The caches of the hub's own programs.
    pub hub: Vec<PathBuf>,
}

/// Whose a model is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Owner {
    /// It was downloaded into this home.
    MeshNode,
    /// It lies in this home's folder `models`, where the user put it.
    User,
    /// Ollama.
    Ollama,
    /// LM Studio.
    LmStudio,
    /// llama.cpp.
    LlamaCpp,
    /// The cache of the hub's own programs.
    Hub,
    /// It lies in some other folder, and the user has named it by its path.
    Elsewhere,
}

impl Owner {
    /// Its name for users.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::MeshNode => "mesh-node",
            Self::User => "models folder",
            Self::Ollama => "Ollama",
            Self::LmStudio => "LM Studio",
            Self::LlamaCpp => "llama.cpp",
            Self::Hub => "Hugging Face cache",
            Self::Elsewhere => "another folder",
        }
    }
}

/// A model on this disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalModel {
    /// Its name for users.
    pub name: String,
    /// Its file: the first one if there are several.
    pub path: PathBuf,
    /// The length of all its files.
    pub bytes: u64,
    /// When it was last written.
    pub modified: Option<SystemTime>,
    /// Whose it is.
    pub owner: Owner,
    /// The repository that it came from: `ORG/NAME`.
    pub repo: Option<String>,
}

/// The models that can be served without a download.
#[derive(Clone, Debug)]
pub struct LocalModels {
    /// All of them, the home's first.
    pub models: Vec<LocalModel>,
}

impl LocalModels {
    /// Where the models of this home are that mesh-node downloaded.
    #[must_use]
    pub fn downloads(home: &Path) -> PathBuf {
        home.join(platform::home::MODELS).join("hub")
    }

    /// Where those are that members gave, each in a folder with its id.
    #[must_use]
    pub fn of_members(home: &Path) -> PathBuf {
        Self::downloads(home).join(MEMBERS_FOLDER)
    }

    /// Looks for models. Folders that cannot be read have none.
    #[must_use]
    pub fn look(home: &Path, places: &Places) -> Self {
        let mut models = Vec::new();
        let downloads = Self::downloads(home);
        let of_repos = |root: &Path, owner| {
            let found = files_below(root, DEPTH).into_iter();
            let model = found.filter_map(move |path| of_repository(root, path, owner));
            model.collect::<Vec<LocalModel>>()
        };
        models.extend(of_repos(&downloads, Owner::MeshNode));
        let own = files_below(&home.join(platform::home::MODELS), 1);
        models.extend(own.into_iter().filter_map(|path| plain(path, Owner::User)));
        for root in &places.ollama {
            models.extend(of_ollama(root));
        }
        for root in &places.lm_studio {
            models.extend(of_repos(root, Owner::LmStudio));
        }
        for root in &places.llama_cpp {
            models.extend(of_llama_cpp(root));
        }
        for root in &places.hub {
            models.extend(of_hub_cache(root));
        }
        let mut seen = BTreeSet::new();
        models.retain(|model| seen.insert((model.name.clone(), model.path.clone())));
        Self { models }
    }

    /// The downloads of this home that lack some bytes, each with the length that it has so far.
    #[must_use]
    pub fn unfinished(home: &Path) -> Vec<LocalModel> {
        let downloads = Self::downloads(home);
        let parts = files_below_any(&downloads, DEPTH).into_iter();
        let places = parts
            .filter_map(|part| place_of(&part))
            .filter(|it| !is_companion(it));
        let mut models: Vec<LocalModel> = Vec::new();
        for place in places {
            let mut model = LocalModel {
                name: stem_of(&place),
                repo: repo_of(&downloads, &place),
                path: place,
                bytes: 0,
                modified: None,
                owner: Owner::MeshNode,
            };
            let files = model.files();
            model.bytes = files
                .iter()
                .filter_map(|it| fs::metadata(it).ok())
                .map(|it| it.len())
                .sum();
            if let Some(first) = files.into_iter().next() {
                model.path = place_of(&first).unwrap_or(first);
            }
            if !models.contains(&model) {
                models.push(model);
            }
        }
        models
    }

    /// The model of this file, if it is among them.
    #[must_use]
    pub fn at(&self, file: &Path) -> Option<&LocalModel> {
        let file = real_path(file);
        self.models.iter().find(|it| real_path(&it.path) == file)
    }

    /// Adds a file that the user has named by its path, unless it is among them.
    pub fn add(&mut self, name: String, file: PathBuf) {
        if self.at(&file).is_none() {
            self.models.extend(kept(name, file, Owner::Elsewhere));
        }
    }

    /// The models that a user means by a name: their own name, or their repository's.
    #[must_use]
    pub fn find(&self, text: &str, endpoint: &str) -> Vec<&LocalModel> {
        matching(text, endpoint, self.models.iter())
    }

    /// The one model that a user means by a name.
    pub fn resolve(
        &self,
        text: &str,
        endpoint: &str,
        quantization: Quantization,
    ) -> Result<&LocalModel, Unresolved> {
        resolve(text, endpoint, self.models.iter(), quantization)
    }
}

impl Named for LocalModel {
    fn name(&self) -> &str {
        &self.name
    }

    fn path(&self) -> &str {
        self.path.to_str().unwrap_or_default()
    }

    fn repo(&self) -> Option<&str> {
        self.repo.as_deref()
    }

    /// Two programs may each have downloaded the same file. Reading both would take minutes.
    fn is_copy_of(&self, other: &Self) -> bool {
        let is_same_download = self.repo.is_some()
            && (&self.repo, &self.name, self.bytes) == (&other.repo, &other.name, other.bytes);
        is_same_download || real_path(&self.path) == real_path(&other.path)
    }
}

impl LocalModel {
    /// What `--model` takes for it.
    #[must_use]
    pub fn reference(&self) -> String {
        let path = self.path.display();
        match self.owner == Owner::Ollama {
            // Such a file is named by its digest.
            true => format!("{}={path}", self.name),
            false => path.to_string(),
        }
    }

    /// The projectors beside it that are under way.
    pub(crate) fn projector_parts(&self) -> Vec<PathBuf> {
        // A model of several files has its projector one folder further up.
        let folders = self
            .path
            .ancestors()
            .skip(1)
            .take(self.files().len().min(2));
        let mut parts: Vec<PathBuf> = folders.flat_map(names_in).collect();
        parts.retain(|path| place_of(path).is_some_and(|it| is_companion(&it)));
        parts
    }

    /// Whether a download is writing one of its files now.
    #[must_use]
    pub fn is_being_downloaded(&self) -> bool {
        let mut files = self.files().into_iter().chain(self.projector_parts());
        files.any(|file| is_locked(&file))
    }

    /// All its files, also those that are under way.
    #[must_use]
    pub fn files(&self) -> Vec<PathBuf> {
        let folder = self.path.parent().unwrap_or(&self.path);
        let mut files: Vec<PathBuf> = names_in(folder)
            .into_iter()
            .filter(|path| stem_of(place_of(path).as_ref().unwrap_or(path)) == stem_of(&self.path))
            .collect();
        files.sort();
        files
    }
}

/// The model's name in that of its file, without the number of a part.
fn stem_of(path: &Path) -> String {
    model_name(&path.file_name().unwrap_or_default().to_string_lossy())
}

fn is_model(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let name = name.to_ascii_lowercase();
    let is_later = name
        .rsplit_once("-of-")
        .is_some_and(|(rest, _)| !rest.ends_with("-00001"));
    let is_known = name.ends_with(".gguf") || whisper_name(&name).is_some();
    is_known && !is_later && !is_companion(path) && !name.starts_with('.')
}

/// The model of a file, by the file's name.
fn plain(path: PathBuf, owner: Owner) -> Option<LocalModel> {
    let name = stem_of(&path);
    kept(name, path, owner)
}

fn kept(name: String, path: PathBuf, owner: Owner) -> Option<LocalModel> {
    let facts = fs::metadata(&path).ok().filter(fs::Metadata::is_file)?;
    let mut model = LocalModel {
        name,
        path,
        bytes: facts.len(),
        modified: facts.modified().ok(),
        owner,
        repo: None,
    };
    if owner != Owner::Ollama {
        let lengths = model
            .files()
            .into_iter()
            .filter_map(|file| fs::metadata(file).ok());
        model.bytes = lengths.map(|facts| facts.len()).sum();
    }
    Some(model)
}

/// A model below `ORG/REPO` of a folder.
fn of_repository(root: &Path, path: PathBuf, owner: Owner) -> Option<LocalModel> {
    // A file directly in the folder belongs to no such model.
    path.strip_prefix(root).ok()?.iter().nth(1)?;
    Some(LocalModel {
        repo: repo_of(root, &path),
        ..plain(path, owner)?
    })
}

/// llama.cpp's cache has all files in one folder, named `ORG_REPO_FILE`, and a manifest for each
/// repository.
fn of_llama_cpp(root: &Path) -> Vec<LocalModel> {
    let names = names_in(root);
    let repos: Vec<(String, String)> = names
        .iter()
        .filter_map(|path| {
            let name = path.file_name()?.to_str()?.strip_prefix("manifest=")?;
            let mut parts = name.split('=');
            let (org, repo) = (parts.next()?, parts.next()?);
            Some((format!("{org}_{repo}_"), format!("{org}/{repo}")))
        })
        .collect();
    let models = names.into_iter().filter(|path| is_model(path));
    let model = |path: PathBuf| {
        let mut model = plain(path, Owner::LlamaCpp)?;
        let of = repos
            .iter()
            .find(|(start, _)| model.name.starts_with(start));
        if let Some((start, repo)) = of {
            model.name = model.name[start.len()..].to_owned();
            model.repo = Some(repo.clone());
        }
        // An underscore stands for each slash of the path in the repository.
        let inside = model.name.replace('_', "/");
        let is_draft = Path::new(&inside).ancestors().any(is_draft);
        (!is_draft).then_some(model)
    };
    models.filter_map(model).collect()
}

/// The hub's cache has `models--ORG--REPO/snapshots/REVISION/FILE`.
fn of_hub_cache(root: &Path) -> Vec<LocalModel> {
    let folders = names_in(root).into_iter().filter_map(|folder| {
        let name = folder.file_name()?.to_str()?.strip_prefix("models--")?;
        Some((name.replacen("--", "/", 1), folder))
    });
    let models = folders.flat_map(|(repo, folder)| {
        current_files(&folder).into_iter().filter_map(move |path| {
            let repo = Some(repo.clone());
            let model = plain(path, Owner::Hub)?;
            Some(LocalModel { repo, ..model })
        })
    });
    models.collect()
}

/// Each file of a cached repository, in the revision of `refs/main` or else the newest. A revision
/// holds only the files that were fetched at it.
fn current_files(repo: &Path) -> Vec<PathBuf> {
    let main = fs::read_to_string(repo.join("refs/main")).unwrap_or_default();
    let mut revisions = names_in(&repo.join("snapshots"));
    revisions.sort_by_cached_key(|it| {
        let modified = fs::metadata(it).and_then(|it| it.modified()).ok();
        Reverse((it.file_name() == Some(main.trim().as_ref()), modified))
    });
    let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
    for revision in &revisions {
        let is_new = |it: &PathBuf| seen.insert(it.strip_prefix(revision).ok().map(Path::to_owned));
        all.extend(files_below(revision, DEPTH - 1).into_iter().filter(is_new));
    }
    all
}

/// Ollama has a manifest for each name, and files that are named by their digests.
fn of_ollama(root: &Path) -> Vec<LocalModel> {
    let manifests = root.join("manifests");
    let found = files_below_any(&manifests, 4).into_iter();
    let model = |manifest: PathBuf| {
        let inside = manifest.strip_prefix(&manifests).ok()?;
        let name = OllamaManifest::name(inside)?;
        let blob = OllamaManifest::read(&manifest)?.weights()?;
        kept(name, root.join("blobs").join(blob), Owner::Ollama)
    };
    found.filter_map(model).collect()
}

/// What a folder holds, in order.
fn names_in(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut found: Vec<PathBuf> = entries
        .take(ENTRIES_MAX)
        .map(|entry| entry.path())
        .collect();
    found.sort();
    found
}

/// The models below a folder, so many folders deep.
fn files_below(folder: &Path, depth: u32) -> Vec<PathBuf> {
    let mut found = files_below_any(folder, depth);
    found.retain(|path| is_model(path));
    found
}

fn files_below_any(folder: &Path, depth: u32) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for path in names_in(folder) {
        if found.len() >= ENTRIES_MAX {
            break;
        }
        // Links to files are followed, those to folders may lead in a circle.
        if path.is_dir() && !path.is_symlink() {
            if depth > 1 && !path.ends_with(STAGING_FOLDER) {
                found.extend(files_below_any(&path, depth - 1));
            }
        } else {
            found.push(path);
        }
    }
    found
}

/// `ORG/REPO/FOLDER/FILE`.
const DEPTH: u32 = 4;
/// Entries of a folder: more than any collection of models has.
const ENTRIES_MAX: usize = 10_000;
