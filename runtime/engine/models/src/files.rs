//! Resolves a model reference.

use crate::gguf::{self, Header};
use crate::ipc::protocol::Purpose;
use crate::plan::{CacheChoice, Speculation};
use digests::Digests;
use draft::Draft;
use find::{model_name, named, parts_of};
use messages::limits::REASON_BYTES_MAX;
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
use std::time::SystemTime;

mod companions;
mod digests;
pub mod draft;
mod find;
mod ollama;
pub(crate) mod projector;
mod speakers;
#[cfg(test)]
mod tests;

pub use companions::{is_companion, is_draft, is_mtp_file};
pub use draft::is_named_after;
pub use find::{downloads, in_home, locate, real_path, repo_of};
pub use find::{downloads_folder, home_files};
pub use ollama::with_advice_for_ollama;
pub use ollama::{Modelfile, OllamaManifest};
pub use speakers::SpeakerModel;
pub use speakers::{SPEAKERS_FILE, SPEAKERS_FOLDER, speaker_model};

/// The reference of the model that is part of the program.
pub const BUILTIN: &str = "builtin";

/// A model file that was found, checked and digested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModelFile {
    /// Its name for users: `builtin`, or the file's name without its extension, and without the
    /// number that a file of a split model has.
    pub name: String,
    /// The names of other files with the same bytes, which refer to the same model.
    pub also: Vec<String>,
    /// What Ollama keeps for some of these names. It is no part of the model's id.
    pub modelfiles: BTreeMap<String, Modelfile>,
    /// Its path: the first file of a split model, by whose name llama.cpp finds the others.
    pub path: PathBuf,
    /// All its files in order, the first among them.
    pub parts: Vec<PathBuf>,
    /// The digest of all its bytes.
    pub digest: Digest,
    /// Its metadata.
    pub header: Header,
    /// The state of each file when it was digested.
    stamps: Vec<Stamp>,
    /// The file that lets it see pictures.
    pub projector: Option<Projector>,
    /// Its draft model or MTP head.
    pub draft: Option<Draft>,
    /// The speaker model that goes with it, if it transcribes speech.
    pub speakers: Option<SpeakerModel>,
    /// How its keys and values are stored.
    pub cache_choice: CacheChoice,
    /// When it guesses tokens ahead.
    pub speculation: Speculation,
    /// The tokens of one computation, if its user has chosen them.
    pub batch: Option<u32>,
}

/// The metadata of a file in its file system, known without reading the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stamp {
    length: u64,
    modified: Option<SystemTime>,
}

impl Stamp {
    fn of(path: &Path) -> io::Result<Self> {
        fs::metadata(path).map(|facts| Self {
            length: facts.len(),
            modified: facts.modified().ok(),
        })
    }
}

/// Finds, checks and digests the model of a reference: `builtin`, the file that [`locate`] finds,
/// or `NAME=PATH`, which gives the model of a file another name. It reads the whole file, unless
/// the home remembers its digest.
///
/// # Errors
/// Returns a sentence for users. It does not repeat the reference.
pub fn resolve(reference: &str, home: &Path) -> Result<ModelFile, String> {
    survey(reference, home)?.digest(home, &Checked::default())
}

/// Does what [`resolve`] does, except for the digest: this reads only the headers.
///
/// # Errors
/// Returns a sentence for users. It does not repeat the reference.
pub fn survey(reference: &str, home: &Path) -> Result<Surveyed, String> {
    if reference == BUILTIN {
        return inspect(
            BUILTIN.to_owned(),
            &builtin(&home.join(platform::home::MODELS))?,
        );
    }
    let (name, path) = find_named(reference, home)?;
    inspect(name, &path).map_err(|why| with_advice_for_ollama(&path, &why))
}

/// A reason, followed by advice. A status has little room, so a long reason is shortened.
pub fn advised(why: &str, advice: &str) -> String {
    let room = REASON_BYTES_MAX.saturating_sub(advice.len() + "…. ".len());
    let kept = &why[..why.floor_char_boundary(room)];
    let cut = if kept.len() < why.len() { "…" } else { "" };
    format!("{kept}{cut}. {advice}")
}

/// A model whose headers are checked, and whose digest is not known yet.
#[derive(Clone, Debug)]
pub struct Surveyed {
    /// Its digest is that of its path: good for plans, and for nothing that others see.
    pub provisional: ModelFile,
    /// Its files, by the names under which they were found.
    files: Vec<PathBuf>,
}

impl Surveyed {
    /// Its first file, by the name under which it was found.
    pub fn path(&self) -> &Path {
        &self.files[0]
    }

    /// A reference that means this model, under this name, from any folder.
    pub fn reference(&self) -> String {
        let (name, path) = (&self.provisional.name, self.path().display());
        if *name == model_name(self.path()) {
            path.to_string()
        } else {
            format!("{name}={path}")
        }
    }

    /// The bytes that must be read for its digest, because the home does not remember them.
    #[must_use]
    pub fn unread(&self, home: &Path) -> u64 {
        let known = Digests::of(home);
        let files = self.files.iter().zip(&self.provisional.stamps);
        let projector = self.provisional.projector.iter();
        let files = files.chain(projector.map(|it| (&it.path, &it.stamp)));
        let unread = files.filter(|(path, stamp)| known.find(path, **stamp).is_none());
        unread.map(|(_, stamp)| stamp.length).sum()
    }

    /// The model with its digest.
    ///
    /// # Errors
    /// A sentence that names the file.
    pub fn digest(self, home: &Path, checked: &Checked) -> Result<ModelFile, String> {
        let mut known = Digests::of(home);
        let mut digests = Vec::new();
        for (path, stamp) in self.files.iter().zip(&self.provisional.stamps) {
            let read = || digest(File::open(path)?, stamp.length, checked);
            let digest = known.get(path, *stamp, read);
            digests.push(digest.map_err(|error| format!("{}: {error}", path.display()))?);
        }
        // A model is served without a projector that cannot be read.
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
        // If a file is written while it is digested, the digest matches no version of it.
        model.unchanged()?;
        Ok(model)
    }
}

/// How much of some files is digested.
#[derive(Clone, Debug, Default)]
pub struct Checked {
    done: Arc<AtomicU64>,
    all: u64,
    is_cancelled: Arc<AtomicBool>,
}

impl Checked {
    /// Nothing yet of so many bytes.
    #[must_use]
    pub fn of(all: u64) -> Self {
        Self {
            all,
            ..Self::default()
        }
    }

    /// The same progress, for a digest that ends early once this flag is set.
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

/// The progress is no part of a configuration.
impl PartialEq for Checked {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Checked {}

/// The name and the file of a reference.
fn find_named(reference: &str, home: &Path) -> Result<(String, PathBuf), String> {
    let path = locate(reference, home)?;
    let named = named(reference).filter(|_| !Path::new(reference).is_file());
    let name = named.map_or_else(|| model_name(&path), |(name, _)| name.to_owned());
    Ok((name, path))
}

/// The name that the model of a reference has for users; nothing if there is no such file.
#[must_use]
pub fn name_of(reference: &str, home: &Path) -> Option<String> {
    if reference == BUILTIN {
        Some(BUILTIN.to_owned())
    } else {
        Some(find_named(reference, home).ok()?.0)
    }
}

/// Whether a user means the model of this name, by its file's name or in other letters.
#[must_use]
pub fn means(user: &str, name: &str) -> bool {
    messages::model_name::is_spelling_of(user, name)
}

impl ModelFile {
    /// A model that is no file yet, to plan with.
    #[must_use]
    pub fn planned(header: Header, length: u64) -> Self {
        Self {
            name: String::new(),
            also: Vec::new(),
            modelfiles: BTreeMap::new(),
            path: PathBuf::new(),
            parts: Vec::new(),
            digest: Digest([0; 32]),
            header,
            stamps: vec![Stamp {
                length,
                modified: None,
            }],
            projector: None,
            draft: None,
            speakers: None,
            cache_choice: CacheChoice::Auto,
            speculation: Speculation::Auto,
            batch: None,
        }
    }

    /// The same with a projector of this length, or with none for 0.
    #[must_use]
    pub fn with_planned_projector(self, length: u64) -> Self {
        let modified = None;
        let projector = (length > 0).then(|| Projector {
            path: PathBuf::new(),
            stamp: Stamp { length, modified },
            digest: self.digest,
        });
        Self { projector, ..self }
    }

    /// Its files in order, each with its length.
    pub fn parts_with_lengths(&self) -> impl Iterator<Item = (&Path, u64)> {
        let lengths = self.stamps.iter().map(|stamp| stamp.length);
        self.parts.iter().map(PathBuf::as_path).zip(lengths)
    }

    /// The file with which it sees, and its length.
    #[must_use]
    pub fn projector(&self) -> Option<(&Path, u64)> {
        let projector = self.projector.as_ref()?;
        Some((&projector.path, projector.stamp.length))
    }

    /// The file with which it sees and its length, unless that was changed or deleted.
    #[must_use]
    pub fn unchanged_projector(&self) -> Option<(&Path, u64)> {
        let is_same = |it: &Projector| Stamp::of(&it.path).is_ok_and(|now| now == it.stamp);
        let is_same = self.projector.as_ref().is_some_and(is_same);
        self.projector().filter(|_| is_same)
    }

    /// The length of its projector; 0 without one.
    pub fn projector_bytes(&self) -> u64 {
        self.projector().map_or(0, |(_, length)| length)
    }

    /// Checks that its files are still those that were digested, by their lengths and times.
    ///
    /// # Errors
    /// A sentence that names the file.
    pub fn unchanged(&self) -> Result<(), String> {
        for (path, stamp) in self.parts.iter().zip(&self.stamps) {
            let now = Stamp::of(path);
            let path = path.display();
            if now.map_err(|error| format!("{path} is missing: {error}"))? != *stamp {
                return Err(format!("{path} has changed. Restart mesh-node to serve it"));
            }
        }
        Ok(())
    }

    /// Where its layers are, if it can be split.
    pub fn layout(&self) -> Result<gguf::Layout, String> {
        if self.header.hears() {
            return Err("speech models cannot be split".to_owned());
        }
        self.unchanged()?;
        gguf::Layout::read(&mut of_each(&self.parts, |path| File::open(path))?)
    }

    /// Whether both are the same files in the same state, under whatever names.
    pub fn has_files_of(&self, other: &Self) -> bool {
        self.parts == other.parts && self.stamps == other.stamps && self.speakers == other.speakers
    }

    /// Whether it turns texts into vectors, and writes no text.
    #[must_use]
    pub fn embeds(&self) -> bool {
        self.header.embeds() == Ok(true)
    }

    /// The length of all its files together, with its projector.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let parts: u64 = self.stamps.iter().map(|stamp| stamp.length).sum();
        parts.saturating_add(self.projector_bytes())
    }

    /// The model's id: a digest of its weights and of everything that changes its output except the
    /// sampling. It does not depend on the machine, so that one node can continue an answer of
    /// another one, whatever context each of them serves.
    #[must_use]
    pub fn id(&self) -> ModelId {
        let context = self.header.context_length.min(CONTEXT_OF_ID).to_le_bytes();
        // The file's own template is part of its digest; no setting overrides it.
        let parts: [&[u8]; 3] = [&self.digest.0, b"template of the file", &context];
        ModelId(Digest::of("mesh-node llama model v1", &parts).0)
    }

    /// The records to publish about it, one for each of its names, once an engine of this `compute`
    /// serves it with this context.
    pub fn adverts(&self, context: u32, compute: Compute, sees: bool) -> Vec<ModelAdvert> {
        let names = std::iter::once(&self.name).chain(&self.also);
        let advert = |name: &String| ModelAdvert {
            model: self.id(),
            name: Label::truncated(name),
            compute,
            context,
            lineage: self.lineage().seeing(sees),
            details: Box::new(self.details(name)),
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
        let modified = modified.and_then(|at| at.duration_since(SystemTime::UNIX_EPOCH).ok());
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

    /// What it does with a text.
    pub fn purpose(&self) -> Purpose {
        if self.header.reranks() {
            Purpose::Rerank
        } else if self.embeds() {
            Purpose::Embed
        } else {
            Purpose::Generate
        }
    }

    /// Its family and its purpose, by its own header. The default family is its architecture; the
    /// default purpose is chat if it has a template for chats.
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

/// Checks the headers of all files of the model to which the file belongs.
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
    Ok(Surveyed { provisional, files })
}

/// Resolves links to files. A file of a split model keeps its name, by which llama.cpp finds the
/// others: caches of other tools link such names to files that are named by their digests.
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

/// Applies `look` to each file. Returns a sentence that names the first file for which it fails.
fn of_each<T>(files: &[PathBuf], look: impl Fn(&Path) -> io::Result<T>) -> Result<Vec<T>, String> {
    let one = |file: &PathBuf| look(file).map_err(|error| format!("{}: {error}", file.display()));
    files.iter().map(one).collect()
}

/// Checks the header of each file, and that the files belong together. Returns the first header,
/// with the number of tensors in all files.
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

/// The digest of a model. That of a single file is the file's own, which released nodes compare.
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

/// Has the home remember the digest of a file that was just written, so that nobody reads the file
/// for it.
///
/// # Errors
/// The system's.
pub fn remember_digest(path: &Path, digest: Digest, home: &Path) -> io::Result<()> {
    Digests::of(home).get(path, Stamp::of(path)?, || Ok(digest))?;
    Ok(())
}

/// The built-in model's file. It is written if it is missing or has other contents.
fn builtin(folder: &Path) -> Result<PathBuf, String> {
    if BUILTIN_BYTES.is_empty() {
        return Err("the built-in model is available only in builds with llama.cpp".to_owned());
    }
    let digest = Digest::of("mesh-node builtin model v1", &[BUILTIN_BYTES]);
    let path = folder.join(format!(".builtin-{:016x}.gguf", digest.short()));
    if fs::read(&path).is_ok_and(|bytes| bytes == BUILTIN_BYTES) {
        return Ok(path);
    }
    // Two nodes may start at once with two homes, but never with one: a home has one lock.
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

/// The longest context that counts in a model's id: nodes of every release compute the same id.
const CONTEXT_OF_ID: u32 = 8_192;
/// Bytes that are read at once: they are hashed while they are in the processor's cache.
const BUFFER_BYTES: usize = 512 << 10;
