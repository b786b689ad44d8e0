//! Resolves a model reference.

use crate::gguf::{self, Header};
use crate::ipc::protocol::Purpose;
use crate::plan::{CacheChoice, Speculation};
use digests::Digests;
use draft::Draft;
use find::{model_name, parts_of};
use messages::limits::REASON_BYTES_MAX;
use messages::placer::PlacedFor;
use messages::preset::Preset;
use messages::wire::files::FileHasher;
use messages::{Compute, Digest, Label, Lineage, ModelAdvert, ModelDetails, ModelId};
use platform::{durable, files};
use projector::Projector;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

mod companions;
mod digests;
pub mod draft;
mod error;
mod find;
mod ollama;
mod open;
pub(crate) mod projector;
mod speakers;
mod stamp;
#[cfg(test)]
mod tests;

pub use companions::{is_companion, is_draft, is_mtp_file};
pub use draft::is_named_after;
pub use error::FileError;
pub use find::{at_main_revision, downloads_folder, home_files};
pub use find::{downloads, in_home, locate, named, placed_target, real_path, repo_of};
pub use ollama::with_advice_for_ollama;
pub use ollama::{Modelfile, OllamaManifest};
pub use open::{OpenFiles, Overwritten};
pub use speakers::SpeakerModel;
pub use speakers::{SPEAKERS_FILE, SPEAKERS_FOLDER, speaker_model};
pub use stamp::Stamp;

/// The reference for the model embedded in the binary.
pub const BUILTIN: &str = "builtin";

/// A model file that has been located, validated and hashed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModelFile {
    /// The display name: `builtin`, or the file name without its extension and part number.
    pub name: String,
    /// Aliases: the names of other files with identical contents.
    pub also: Vec<String>,
    /// The networks that it belongs to.
    pub placed_for: PlacedFor,
    /// Ollama's settings for some of these names. They do not affect the model id.
    pub modelfiles: BTreeMap<String, Modelfile>,
    /// The path. For a multi-part model, the first file, from which llama.cpp finds the rest.
    pub path: PathBuf,
    /// All of the model's files in order, including the first.
    pub parts: Vec<PathBuf>,
    /// The digest of the file contents.
    pub digest: Digest,
    /// The model's metadata.
    pub header: Header,
    /// Each file's stamp when it was hashed.
    stamps: Vec<Stamp>,
    /// The vision projector.
    pub projector: Option<Projector>,
    /// The draft model or MTP head.
    pub draft: Option<Draft>,
    /// The diarisation model, if this is a speech model.
    pub speakers: Option<SpeakerModel>,
    /// The KV cache type setting.
    pub cache_choice: CacheChoice,
    /// The speculative decoding mode.
    pub speculation: Speculation,
    /// The batch size in tokens, if set by the user.
    pub batch: Option<u32>,
}

/// Locates, validates and hashes a model. `reference` is `builtin`, anything that [`locate`]
/// accepts, or `NAME=PATH` to rename the model. Reads the whole file unless its digest is cached.
///
/// # Errors
/// Returns a user-facing message that does not repeat the reference.
pub fn resolve(reference: &str, home: &Path) -> Result<ModelFile, FileError> {
    survey(reference, home)?.digest(home, &Checked::default())
}

/// Like [`resolve`], but reads only the headers and skips hashing.
///
/// # Errors
/// Returns a user-facing message that does not repeat the reference.
pub fn survey(reference: &str, home: &Path) -> Result<Surveyed, FileError> {
    if reference == BUILTIN {
        return Ok(inspect(
            BUILTIN.to_owned(),
            &builtin(&home.join(platform::home::MODELS))?,
        )?);
    }
    let (name, path) = find_named(reference, home)?;
    let mut found = inspect(name, &path).map_err(|why| with_advice_for_ollama(&path, &why))?;
    found.keeps_revision = named(reference).is_some() && find::revision_of(&path).is_some();
    Ok(found)
}

/// Appends advice to a reason, truncating the reason to fit the status length limit.
pub fn advised(why: &str, advice: &str) -> String {
    let room = REASON_BYTES_MAX.saturating_sub(advice.len() + "…. ".len());
    let kept = &why[..why.floor_char_boundary(room)];
    let cut = if kept.len() < why.len() { "…" } else { "" };
    format!("{kept}{cut}. {advice}")
}

/// A model whose headers are validated but whose files are not yet hashed.
#[derive(Clone, Debug)]
pub struct Surveyed {
    /// Has a placeholder digest derived from its path. Use it for planning; never publish it.
    pub provisional: ModelFile,
    /// The model's files, before symlinks are resolved.
    files: Vec<PathBuf>,
    /// Whether the user has named a file of the hub's cache, which then ignores `refs/main`.
    keeps_revision: bool,
}

impl Surveyed {
    /// The first file, before symlinks are resolved.
    pub fn path(&self) -> &Path {
        &self.files[0]
    }

    /// A reference that resolves to this model and name from any working directory.
    pub fn reference(&self) -> String {
        let (name, path) = (&self.provisional.name, self.path().display());
        if *name == model_name(self.path()) && !self.keeps_revision {
            path.to_string()
        } else {
            format!("{name}={path}")
        }
    }

    /// The number of bytes left to hash, excluding files with a cached digest.
    #[must_use]
    pub fn unread(&self, home: &Path) -> u64 {
        let known = Digests::of(home);
        let files = self.files.iter().zip(&self.provisional.stamps);
        let projector = self.provisional.projector.iter();
        let files = files.chain(projector.map(|it| (&it.path, &it.stamp)));
        let unread = files.filter(|(path, stamp)| known.find(path, **stamp).is_none());
        unread.map(|(_, stamp)| stamp.length).sum()
    }

    /// Hashes the files and returns the resolved model.
    pub fn digest(self, home: &Path, checked: &Checked) -> Result<ModelFile, FileError> {
        let mut known = Digests::of(home);
        let mut digests = Vec::new();
        for (path, stamp) in self.files.iter().zip(&self.provisional.stamps) {
            let read = || digest(File::open(path)?, stamp.length, checked);
            let digest = known.get(path, *stamp, read);
            digests.push(digest.map_err(|error| format!("{}: {error}", path.display()))?);
        }
        // If the projector is unreadable, the model is served without it.
        let projector = self.provisional.projector.clone().and_then(|it| {
            let read = || digest(File::open(&it.path)?, it.stamp.length, checked);
            let digest = known.get(&it.path, it.stamp, read).ok()?;
            Some(Projector { digest, ..it })
        });
        let model = ModelFile {
            digest: joint_digest(&digests),
            projector,
            ..self.provisional
        };
        // A file modified during hashing yields a digest that matches neither version.
        model.unchanged()?;
        Ok(model)
    }
}

/// Tracks the progress of hashing files.
#[derive(Clone, Debug, Default)]
pub struct Checked {
    done: Arc<AtomicU64>,
    all: u64,
    is_cancelled: Arc<AtomicBool>,
}

impl Checked {
    /// Starts at zero out of `all` bytes.
    #[must_use]
    pub fn of(all: u64) -> Self {
        Self {
            all,
            ..Self::default()
        }
    }

    /// Cancels hashing once this flag is set.
    pub fn until(self, is_cancelled: Arc<AtomicBool>) -> Self {
        Self {
            is_cancelled,
            ..self
        }
    }

    /// The progress, from 0 to 100.
    pub fn percent(&self) -> u64 {
        let done = self.done.load(Ordering::Relaxed).min(self.all);
        done.saturating_mul(100) / self.all.max(1)
    }
}

/// Progress is ignored when configurations are compared.
impl PartialEq for Checked {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Checked {}

/// Resolves a reference to a model name and a file.
fn find_named(reference: &str, home: &Path) -> Result<(String, PathBuf), String> {
    let path = locate(reference, home)?;
    let named = named(reference).filter(|_| !Path::new(reference).is_file());
    let name = named.map_or_else(|| model_name(&path), |(name, _)| name.to_owned());
    Ok((name, path))
}

/// A stored reference with its new path, if it names a file of `models` by where the home was
/// before it was moved. The name alone proves nothing: the file may be on an unplugged disk.
#[must_use]
pub fn after_move(reference: &str, home: &Path) -> Option<String> {
    let stored = named(reference).map_or(reference, |(_, path)| path);
    let (name, stored) = (reference.strip_suffix(stored)?, Path::new(stored));
    let folders = stored
        .ancestors()
        .filter(|it| it.ends_with(platform::home::MODELS));
    let mut ends = folders.filter_map(|it| stored.strip_prefix(it.parent()?).ok());
    let home = std::path::absolute(home)
        .ok()
        .filter(|_| !stored.exists())?;
    let end = ends.find(|end| Digests::of(&home).has_moved(&home.join(end), stored))?;
    Some(format!("{name}{}", home.join(end).display()))
}

/// The display name for a reference, or `None` if no such file exists.
#[must_use]
pub fn name_of(reference: &str, home: &Path) -> Option<String> {
    if reference == BUILTIN {
        Some(BUILTIN.to_owned())
    } else {
        Some(find_named(reference, home).ok()?.0)
    }
}

/// Whether user input matches this model name, allowing file names and case differences.
#[must_use]
pub fn means(user: &str, name: &str) -> bool {
    messages::model_name::is_spelling_of(user, name)
}

impl ModelFile {
    /// A placeholder model without a file, for memory planning.
    #[must_use]
    pub fn planned(header: Header, length: u64) -> Self {
        Self {
            name: String::new(),
            also: Vec::new(),
            placed_for: PlacedFor::default(),
            modelfiles: BTreeMap::new(),
            path: PathBuf::new(),
            parts: Vec::new(),
            digest: Digest([0; 32]),
            header,
            stamps: vec![Stamp::planned(length)],
            projector: None,
            draft: None,
            speakers: None,
            cache_choice: CacheChoice::Auto,
            speculation: Speculation::Auto,
            batch: None,
        }
    }

    /// Sets a placeholder projector of this length, or none if `length` is 0.
    #[must_use]
    pub fn with_planned_projector(self, length: u64) -> Self {
        let projector = (length > 0).then(|| Projector {
            path: PathBuf::new(),
            stamp: Stamp::planned(length),
            digest: self.digest,
        });
        Self { projector, ..self }
    }

    /// The model's files in order, with their lengths.
    pub fn parts_with_lengths(&self) -> impl Iterator<Item = (&Path, u64)> {
        let lengths = self.stamps.iter().map(|stamp| stamp.length);
        self.parts.iter().map(PathBuf::as_path).zip(lengths)
    }

    /// The vision projector's path and length.
    #[must_use]
    pub fn projector(&self) -> Option<(&Path, u64)> {
        let projector = self.projector.as_ref()?;
        Some((&projector.path, projector.stamp.length))
    }

    /// The vision projector's path and length, unless the file was modified or deleted.
    #[must_use]
    pub fn unchanged_projector(&self) -> Option<(&Path, u64)> {
        let is_same = |it: &Projector| Stamp::of(&it.path).is_ok_and(|now| now == it.stamp);
        let is_same = self.projector.as_ref().is_some_and(is_same);
        self.projector().filter(|_| is_same)
    }

    /// The projector's length, or 0 if there is none.
    pub fn projector_bytes(&self) -> u64 {
        self.projector().map_or(0, |(_, length)| length)
    }

    /// Checks that the files are there, and have not changed since hashing.
    pub fn unchanged(&self) -> Result<(), FileError> {
        for (path, stamp) in self.parts.iter().zip(&self.stamps) {
            let now =
                Stamp::of(path).map_err(|it| FileError::Missing(path.clone(), it.to_string()));
            if now? != *stamp {
                return Err(FileError::Changed(path.clone()));
            }
        }
        Ok(())
    }

    /// The new stamps of the files that exist but differ from what was hashed.
    pub fn changes(&self) -> impl Iterator<Item = Stamp> {
        let projector = self.projector.iter().map(|it| (&it.path, &it.stamp));
        let all = self.parts.iter().zip(&self.stamps).chain(projector);
        all.filter_map(|(path, old)| Stamp::of(path).ok().filter(|new| new != old))
    }

    /// Opens its files. Check afterwards that they are [unchanged](Self::unchanged).
    #[must_use]
    pub fn open(&self) -> OpenFiles {
        let projector = self.projector.iter().map(|it| &it.path);
        OpenFiles::new(self.parts.iter().chain(projector))
    }

    /// Reads the layer layout, if the model can be split.
    pub fn layout(&self) -> Result<gguf::Layout, FileError> {
        if self.header.hears() {
            return Err("speech models cannot be split".into());
        }
        self.unchanged()?;
        gguf::Layout::read(&mut of_each(&self.parts, |path| File::open(path))?)
    }

    /// Whether both models have the same files and stamps, ignoring names. A projector may be new.
    pub fn has_files_of(&self, other: &Self) -> bool {
        (&self.parts, &self.stamps, &self.speakers)
            == (&other.parts, &other.stamps, &other.speakers)
            && (self.projector.is_none() || self.projector == other.projector)
    }

    /// Whether this is an embedding model.
    #[must_use]
    pub fn embeds(&self) -> bool {
        self.header.embeds() == Ok(true)
    }

    /// The total size of the model's files, including the projector.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let parts: u64 = self.stamps.iter().map(|stamp| stamp.length).sum();
        parts.saturating_add(self.projector_bytes())
    }

    /// The model id: a digest of the weights and everything else that affects output, except
    /// sampling. It is machine-independent, so one node can resume another's answer even if they
    /// serve different context lengths.
    #[must_use]
    pub fn id(&self) -> ModelId {
        let context = self.header.context_length.min(CONTEXT_OF_ID).to_le_bytes();
        // The embedded template is covered by the file digest and cannot be overridden.
        let parts: [&[u8]; 3] = [&self.digest.0, b"template of the file", &context];
        ModelId(Digest::of("mesh-node llama model v1", &parts).0)
    }

    /// The records to publish, one per name, when the model is served with this `compute` and
    /// context.
    pub fn adverts(&self, context: u32, compute: Compute, sees: bool) -> Vec<ModelAdvert> {
        let names = std::iter::once(&self.name).chain(&self.also);
        let advert = |name: &String| ModelAdvert {
            model: self.id(),
            name: Label::truncated(name),
            compute,
            context,
            lineage: self.lineage().seeing(sees),
            details: Box::new(self.details(name)),
            placed_for: self.placed_for.clone(),
        };
        names.map(advert).collect()
    }

    fn details(&self, name: &str) -> ModelDetails {
        let (header, summary) = (&self.header, &self.header.summary);
        let of_name = self.modelfiles.get(name).map(|it| it.preset.clone());
        let preset = Preset {
            of_file: summary.sampling.clone(),
            ..of_name.unwrap_or_default()
        };
        let modified = self.stamps.iter().filter_map(|it| it.modified).max();
        let modified = modified.and_then(|at| at.duration_since(std::time::UNIX_EPOCH).ok());
        ModelDetails {
            file_bytes: self.bytes(),
            modified_secs: modified.unwrap_or_default().as_secs(),
            architecture: Label::truncated(if header.hears() {
                "whisper"
            } else {
                &header.architecture
            }),
            quantization: Label::truncated(summary.quantization.unwrap_or_default()),
            parameters: summary.parameters,
            embedding_length: header.shape.embedding_length,
            infills: summary.infills,
            calls_tools: messages::Abilities::describes_tools(header.chat_template.as_deref()),
            preset: preset.into(),
            ..ModelDetails::default()
        }
    }

    /// Whether the model generates, embeds or reranks.
    pub fn purpose(&self) -> Purpose {
        if self.header.reranks() {
            Purpose::Rerank
        } else if self.embeds() {
            Purpose::Embed
        } else {
            Purpose::Generate
        }
    }

    /// The family and purpose from the header. The family defaults to the architecture, and the
    /// purpose to chat if there is a chat template.
    fn lineage(&self) -> Lineage {
        let header = &self.header;
        let family = header.basename.as_ref().unwrap_or(&header.architecture);
        let mode = match (&header.finetune, &header.chat_template) {
            _ if self.embeds() => Lineage::EMBEDDING,
            _ if header.reranks() => Lineage::RERANK,
            _ if header.hears() => Lineage::TRANSCRIPTION,
            (Some(finetune), _) => finetune.as_str(),
            (None, Some(_)) => "chat",
            (None, None) => "text",
        };
        Lineage::new(family, mode).diarizing(self.speakers.is_some())
    }
}

/// Validates the headers of all parts of the model that `path` belongs to.
fn inspect(name: String, path: &Path) -> Result<Surveyed, String> {
    let files = parts_of(path);
    let parts = real(&files).map_err(|error| format!("{}: {error}", path.display()))?;
    if let Some(path) = parts.iter().find(|path| path.to_str().is_none()) {
        let path = path.display();
        return Err(format!("{path}: the path is too long or not UTF-8"));
    }
    let modelfile = ollama::modelfile(&name, path)?;
    let stamps = of_each(&files, Stamp::of)?;
    let header = joint_header(&files, &stamps)?;
    let writes = !header.reranks() && !header.embeds()? && !header.hears();
    let projector = writes.then(|| projector::beside(&files, &header)).flatten();
    let place = parts[0].as_os_str().as_encoded_bytes();
    let provisional = ModelFile {
        modelfiles: modelfile.map(|it| (name.clone(), it)).into_iter().collect(),
        name,
        also: Vec::new(),
        placed_for: PlacedFor::default(),
        path: parts[0].clone(),
        digest: Digest::of("mesh-node provisional model v1", &[place]),
        draft: writes.then(|| Draft::beside(&files, &header)).flatten(),
        parts,
        header,
        stamps,
        projector,
        speakers: None,
        cache_choice: CacheChoice::Auto,
        speculation: Speculation::Auto,
        batch: None,
    };
    Ok(Surveyed {
        keeps_revision: false,
        provisional,
        files,
    })
}

/// Resolves symlinks. Parts keep their file names, which llama.cpp needs to find the other parts:
/// other tools' caches link these names to content-addressed blobs.
fn real(files: &[PathBuf]) -> io::Result<Vec<PathBuf>> {
    if let [file] = files {
        return Ok(vec![files::whole(file)?]);
    }
    let one = |file: &PathBuf| {
        let name = file.file_name().unwrap_or_default();
        Ok(files::whole(file.parent().unwrap_or(file))?.join(name))
    };
    files.iter().map(one).collect()
}

/// Applies `look` to each file. The error names the first file that fails.
fn of_each<T>(files: &[PathBuf], look: impl Fn(&Path) -> io::Result<T>) -> Result<Vec<T>, String> {
    let one = |file: &PathBuf| look(file).map_err(|error| format!("{}: {error}", file.display()));
    files.iter().map(one).collect()
}

/// Validates each header and checks that the parts belong together. Returns the first header, with
/// the tensor count summed over all parts.
fn joint_header(files: &[PathBuf], stamps: &[Stamp]) -> Result<Header, String> {
    let fault = |at: usize, why: &dyn Display| format!("{}: {why}", files[at].display());
    let open = |at: usize| {
        let file = File::open(&files[at]).map_err(|error| fault(at, &error))?;
        Ok::<_, String>((BufReader::new(file), stamps[at].length))
    };
    let (file, length) = open(0)?;
    let mut header = gguf::read_header(file, length).map_err(|error| fault(0, &error))?;
    let count = files.len();
    for at in 0..count {
        let gguf::Part {
            split,
            tensors,
            parameters,
        } = match at {
            0 => gguf::Part {
                split: header.split,
                ..gguf::Part::default()
            },
            _ => {
                let (file, length) = open(at)?;
                gguf::read_later_part(file, length).map_err(|error| fault(at, &error))?
            }
        };
        header.tensors += tensors;
        header.summary.parameters = header.summary.parameters.saturating_add(parameters);
        let (number, told) = split.map_or((0, 1), |split| (split.number, split.count));
        if (usize::from(number), usize::from(told)) != (at, count) {
            let why = format!(
                "its name says that it is file {} of {count} of a model, but its header says \
                 file {} of {told}. Give each file its original name",
                at + 1,
                number + 1
            );
            return Err(fault(at, &why));
        }
    }
    let told = header.split.and_then(|split| split.tensors);
    if told.is_some_and(|told| usize::try_from(told) != Ok(header.tensors)) {
        let why = "the files of this model are from different versions. Download all of them again";
        return Err(fault(0, &why));
    }
    Ok(header)
}

/// Combines the part digests. A single file keeps its own digest.
fn joint_digest(digests: &[Digest]) -> Digest {
    if let [digest] = digests {
        return *digest;
    }
    let digests: Vec<&[u8]> = digests.iter().map(|digest| &digest.0[..]).collect();
    Digest::of("mesh-node split model v1", &digests)
}

fn digest(mut file: File, length: u64, checked: &Checked) -> io::Result<Digest> {
    let (mut hasher, mut buffer) = (FileHasher::new(length), vec![0; BUFFER_BYTES]);
    while let count @ 1.. = file.read(&mut buffer)? {
        if checked.is_cancelled.load(Ordering::Relaxed) {
            return Err(io::Error::other("its check was cancelled"));
        }
        hasher.update(&buffer[..count]);
        checked.done.fetch_add(count as u64, Ordering::Relaxed);
    }
    Ok(hasher.finish())
}

/// Caches the digest of a newly written file, so that it need not be hashed again.
pub fn remember_digest(path: &Path, digest: Digest, home: &Path) -> io::Result<()> {
    Digests::of(home).get(path, Stamp::of(path)?, || Ok(digest))?;
    Ok(())
}

/// Returns the built-in model's path, writing the file if it is missing or differs.
fn builtin(folder: &Path) -> Result<PathBuf, String> {
    if BUILTIN_BYTES.is_empty() {
        return Err("the built-in model is available only in builds with llama.cpp".to_owned());
    }
    let digest = Digest::of("mesh-node builtin model v1", &[BUILTIN_BYTES]);
    let path = folder.join(format!(".builtin-{:016x}.gguf", digest.short()));
    if fs::read(&path).is_ok_and(|bytes| bytes == BUILTIN_BYTES) {
        return Ok(path);
    }
    // The home's lock prevents two nodes from writing this file concurrently.
    let written = fs::create_dir_all(folder).and_then(|()| durable::replace(&path, BUILTIN_BYTES));
    match written {
        Ok(()) => Ok(path),
        Err(error) => Err(format!(
            "cannot write the built-in model to {}: {error}",
            path.display()
        )),
    }
}

#[cfg(feature = "llama")]
const BUILTIN_BYTES: &[u8] = include_bytes!("../model/builtin.gguf");
const _: () = assert!(
    BUILTIN_BYTES.len() <= 4 << 20,
    "every clone and every program carries it"
);
#[cfg(not(feature = "llama"))]
const BUILTIN_BYTES: &[u8] = &[];

/// Caps the context length hashed into a model id, so that all releases compute the same id.
const CONTEXT_OF_ID: u32 = 8_192;
/// The read size, small enough for the data to stay in the CPU cache while it is hashed.
const BUFFER_BYTES: usize = 512 << 10;
