//! Resolves model references to files, including multi-part models that follow llama.cpp's naming
//! scheme: `NAME-00001-of-00003.gguf`.

use super::{BUILTIN, FileError};
use messages::limits::NAME_BYTES_MAX;
use messages::placer::{CopyId, PLACED_FOLDER, STAGING_FOLDER};
use messages::ports::fetcher::MEMBERS_FOLDER;
use messages::ports::model_store::HomeFile;
use messages::wire::files::whisper_name;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::path::{MAIN_SEPARATOR, Path, PathBuf, absolute};

/// Resolves a reference to an absolute path. It may be a path, a file name in the home's `models`
/// directory or, failing that, a `.gguf` file in the working directory. The `.gguf` extension is
/// optional, and `NAME=PATH` renames the model. Any part of a multi-part model, or their common
/// prefix, resolves to the first part; all parts must exist.
///
/// # Errors
/// Returns an actionable message that does not repeat the reference.
pub fn locate(reference: &str, home: &Path) -> Result<PathBuf, FileError> {
    let folder = home.join(platform::home::MODELS);
    if let Some((scheme, rest)) = reference.split_once("://") {
        return Err(FileError::NotFound(not_downloaded(scheme, rest, &folder)));
    }
    if let Some((_, path)) = named(reference).filter(|_| !Path::new(reference).is_file()) {
        return locate(path, home);
    }
    let is_path = reference.contains(MAIN_SEPARATOR);
    let place = if is_path {
        PathBuf::from(reference)
    } else {
        folder.join(reference)
    };
    if let Some(found) = find(&place)? {
        return Ok(found);
    }
    if let Some(size) = reference.strip_prefix("whisper-").filter(|_| !is_path)
        && let Some(found) = find(&folder.join(format!("ggml-{size}.bin")))?
    {
        return Ok(found);
    }
    // The home is searched first, so that files in the working directory cannot shadow its models.
    // A bare name could match any file, so only models are accepted here.
    let here = with_ending(Path::new(reference));
    if !is_path && let Some(found) = find(&here)? {
        return Ok(found);
    }
    let bare = Path::new(reference);
    if !is_path && is_gguf(bare) {
        return Ok(whole(&absolute(bare).unwrap_or_else(|_| bare.to_owned()))?);
    }
    if let [one, other, ..] = &in_home(reference, home)[..] {
        let (one, other) = (one.display(), other.display());
        return Err(FileError::NotFound(format!(
            "several files have this name. Choose {one} or {other}"
        )));
    }
    Err(FileError::NotFound(not_found(reference, &place, &here)))
}

/// Finds models by display name under the home's `models` directory. The name is never treated as a
/// path.
#[must_use]
pub fn in_home(name: &str, home: &Path) -> Vec<PathBuf> {
    let mut models = models_below(home.join(platform::home::MODELS), DEPTH_MAX);
    models.retain(|path| super::means(name, &model_name(path)));
    models
}

/// The first file of each model downloaded into the home.
#[must_use]
pub fn downloads(home: &Path) -> Vec<PathBuf> {
    models_below(downloads_folder(home), DEPTH_MAX - 1)
}

/// The home's download directory.
pub fn downloads_folder(home: &Path) -> PathBuf {
    home.join(platform::home::MODELS).join("hub")
}

/// Lists the models under the home's `models` directory, shallowest first.
pub fn home_files(home: &Path) -> Vec<HomeFile> {
    let home = absolute(home).unwrap_or_else(|_| home.to_owned());
    let hub = downloads_folder(&home);
    let mut paths = models_below(home.join(platform::home::MODELS), DEPTH_MAX);
    // Directory symlinks are skipped, but the downloads may have been moved to another disk.
    if hub.is_symlink() {
        paths.extend(downloads(&home));
    }
    let file = |path: PathBuf| {
        let is_download = path.starts_with(&hub);
        // A repository name must not resolve to its projector.
        let is_model = !(is_download && super::is_companion(&path));
        is_model.then_some(HomeFile {
            name: model_name(&path),
            repo: repo_of(&hub, &path),
            path: path.to_str()?.to_owned(),
            is_download,
        })
    };
    paths.into_iter().filter_map(file).collect()
}

/// Returns `ORG/REPO` for a file under `ORG/REPO` in `root`.
#[must_use]
pub fn repo_of(root: &Path, file: &Path) -> Option<String> {
    let mut folders = file.parent()?.strip_prefix(root).ok()?.iter();
    let (org, repo) = (folders.next()?.to_str()?, folders.next()?.to_str()?);
    (org != MEMBERS_FOLDER && org != PLACED_FOLDER).then(|| format!("{org}/{repo}"))
}

/// Resolves symlinks in a file's parent directories, so that paths can be compared. A network's
/// copy keeps the two folders that mark it as one, also if they lead somewhere else.
#[must_use]
pub fn real_path(file: &Path) -> PathBuf {
    let is_placed = |it: &Path| it.to_str().and_then(CopyId::folder_of).is_some();
    let resolved = |levels| {
        let above = file.ancestors().nth(levels)?;
        let rest = file.strip_prefix(above).ok()?;
        Some(platform::files::whole(above).ok()?.join(rest))
    };
    let real = resolved(1).filter(|it| is_placed(it) || !is_placed(file));
    (real.or_else(|| resolved(3).filter(|_| is_placed(file)))).unwrap_or_else(|| file.to_owned())
}

/// The network's copy that any part of a model leads to. A link to one is not the user's own file.
#[must_use]
pub fn placed_target(file: &Path) -> Option<PathBuf> {
    let parts = parts_of(file).into_iter();
    let mut targets = parts.filter_map(|it| platform::files::whole(&it).ok());
    let placed = targets.find(|it| it.to_str().and_then(CopyId::folder_of).is_some())?;
    parts_of(&placed).into_iter().next()
}

/// Lists complete models down to `depth_max` levels below `folder`, shallowest first.
fn models_below(folder: PathBuf, depth_max: u32) -> Vec<PathBuf> {
    let (mut found, mut folders) = (BTreeSet::new(), vec![(folder, 0)]);
    while let Some((folder, depth)) = folders.pop() {
        let entries = fs::read_dir(&folder).into_iter().flatten().flatten();
        for path in entries.take(ENTRIES_MAX).map(|entry| entry.path()) {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let is_known = name.ends_with(".gguf") || whisper_name(&name).is_some();
            if is_known && !super::is_draft(&path) {
                found.extend(whole(&path).map(|first| (depth, first)));
            } else if depth < depth_max
                && path.is_dir()
                && (!path.is_symlink() || name == PLACED_FOLDER)
                && name != STAGING_FOLDER
            {
                folders.push((path, depth + 1));
            }
        }
    }
    found.into_iter().map(|(_, path)| path).collect()
}

/// The search depth below `models`: `hub/ORG/REPO/FOLDER`.
const DEPTH_MAX: u32 = 4;
/// The limit on entries scanned per directory, larger than any real model collection.
pub(super) const ENTRIES_MAX: usize = 10_000;

/// Splits `NAME=PATH`.
#[must_use]
pub fn named(reference: &str) -> Option<(&str, &str)> {
    let named = reference.split_once('=');
    named.filter(|(name, path)| is_name(name) && Path::new(path).is_absolute())
}

/// The same reference to a file in Hugging Face's cache, if `refs/main` names another revision
/// that has it. A file that the user has given a name stays.
#[must_use]
pub fn at_main_revision(reference: &str) -> Option<String> {
    let path = Some(Path::new(reference)).filter(|_| named(reference).is_none())?;
    let revision = revision_of(path)?;
    let main = fs::read_to_string(revision.parent()?.with_file_name("refs").join("main")).ok()?;
    let current = (revision.with_file_name(main.trim())).join(path.strip_prefix(revision).ok()?);
    let is_whole = current != path && parts_of(&current).iter().all(|it| it.is_file());
    is_whole.then(|| current.display().to_string())
}

pub(super) fn revision_of(path: &Path) -> Option<&Path> {
    (path.ancestors()).find(|it| it.parent().is_some_and(|it| it.ends_with("snapshots")))
}

/// Whether a model name is safe to use in any request.
fn is_name(name: &str) -> bool {
    let is_plain = |c: char| !c.is_control() && !c.is_whitespace();
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_plain)
}

/// Whether a file starts with the GGUF magic bytes.
fn is_gguf(path: &Path) -> bool {
    let mut magic = [0; 4];
    let read = File::open(path).and_then(|mut file| file.read_exact(&mut magic));
    read.is_ok() && magic == *b"GGUF"
}

/// Looks for the path as given, then with `.gguf` appended, then for the first part of a multi-part
/// model.
fn find(place: &Path) -> Result<Option<PathBuf>, String> {
    let place = absolute(place).unwrap_or_else(|_| place.to_owned());
    let named = with_ending(&place);
    if let Some(file) = [&place, &named].into_iter().find(|file| file.is_file()) {
        return whole(file).map(Some);
    }
    let Some((folder, stem)) = named.parent().zip(named.file_stem()) else {
        return Ok(None);
    };
    // An unreadable directory counts as empty.
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let counts: BTreeSet<u16> = entries
        .filter_map(|entry| {
            let name = entry.file_name();
            let (of, count) = split(name.to_str()?)?;
            (of == stem).then_some(count)
        })
        .collect();
    let mut counts = counts.into_iter();
    match (counts.next(), counts.next()) {
        (None, _) => Ok(None),
        (Some(count), None) => {
            let stem = stem.to_string_lossy();
            whole(&folder.join(part_name(&stem, 1, count))).map(Some)
        }
        (Some(one), Some(other)) => Err(format!(
            "{} exists both as {one} files and as {other}. Use the first file of one set",
            named.display()
        )),
    }
}

/// Returns the first part of the file's model, after checking that all parts exist.
fn whole(file: &Path) -> Result<PathBuf, String> {
    if is_piece(file) {
        return Err(format!(
            "{} is one piece of a larger file. Join all the pieces in order with `cat`, and use \
             the result",
            file.display()
        ));
    }
    let parts = parts_of(file);
    if parts.len() > PARTS_MAX {
        return Err(format!(
            "{} is one of {} files, but at most {PARTS_MAX} can be opened. Join them with \
             llama.cpp's `llama-gguf-split --merge`",
            file.display(),
            parts.len()
        ));
    }
    if let Some(missing) = parts.iter().find(|part| !part.is_file()) {
        let why = unfinished(missing).unwrap_or_else(|| {
            let count = parts.len();
            let missing = missing.display();
            format!("{missing} is missing: the model needs all {count} of its files in one folder")
        });
        return Err(why);
    }
    Ok(parts.into_iter().next().unwrap_or_else(|| file.to_owned()))
}

/// Whether the name indicates a raw byte-level split of a GGUF file, which llama.cpp cannot load:
/// `NAME.gguf.part1of2` or `NAME.gguf-split-a`.
fn is_piece(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    name.rsplit_once(".gguf").is_some_and(|(_, rest)| {
        let number = rest.strip_prefix(".part").unwrap_or_default();
        rest.starts_with("-split-") || number.starts_with(|letter: char| letter.is_ascii_digit())
    })
}

fn is_named_gguf(path: &Path) -> bool {
    let ending = path.extension();
    ending.is_some_and(|ending| ending.eq_ignore_ascii_case("gguf"))
}

/// Appends `.gguf` unless the path already has that extension.
fn with_ending(path: &Path) -> PathBuf {
    if is_named_gguf(path) {
        return path.to_owned();
    }
    // Names may contain dots, so append the extension instead of replacing one.
    let mut path = path.as_os_str().to_owned();
    path.push(".gguf");
    path.into()
}

/// Returns an error message if a partial download of the file exists, judging by its suffix.
fn unfinished(file: &Path) -> Option<String> {
    UNFINISHED.iter().find_map(|ending| {
        let mut path = file.as_os_str().to_owned();
        path.push(ending);
        let path = PathBuf::from(path);
        path.exists().then(|| {
            format!(
                "{} is still being downloaded. Wait for the download to finish, or download it \
                 again",
                path.display()
            )
        })
    })
}

/// Explains why a reference was not found and how to fix it.
fn not_found(reference: &str, place: &Path, here: &Path) -> String {
    let named = with_ending(place);
    let places = [place, &named, here];
    let hidden = places.into_iter().find(|path| {
        // Without access to the directory, we cannot tell whether the file exists.
        let looked = fs::metadata(path);
        looked.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
    });
    if let Some(hidden) = hidden {
        return format!(
            "{} is in a folder that this user may not read. Change its permissions, or start \
             mesh-node as another user",
            hidden.display()
        );
    }
    if let Some(link) = places.into_iter().find(|path| path.is_symlink()) {
        let link = link.display();
        return format!("{link} is a link to a file that does not exist");
    }
    if let Some(why) = [named.as_path(), here].into_iter().find_map(unfinished) {
        return why;
    }
    if place.is_dir() {
        let place = place.display();
        return format!("{place} is a folder. Choose the model's file inside it");
    }
    let looked = if named == place {
        place.display().to_string()
    } else {
        format!("{} or {}", place.display(), named.display())
    };
    if Path::new(reference).is_file() {
        return format!(
            "there is no file at {looked}. For the file in the current folder, use \
             .{MAIN_SEPARATOR}{reference}"
        );
    }
    let there = if reference.contains(MAIN_SEPARATOR) {
        "there"
    } else {
        "there or in the current folder"
    };
    format!(
        "there is no file at {looked}. Put the model {there}. To try the built-in model, use \
        `{BUILTIN}`"
    )
}

/// Explains why a URL is rejected and what to do instead.
fn not_downloaded(scheme: &str, rest: &str, folder: &Path) -> String {
    let rest = rest.trim_matches('/');
    let is_hub = ["huggingface.co/", "hf.co/"]
        .iter()
        .any(|host| rest.starts_with(host));
    if scheme == "hf" || is_hub {
        return format!(
            "this model must be downloaded first. Run `mesh-node pull {scheme}://{rest}`"
        );
    }
    let file = rest.rsplit('/').next().unwrap_or_default();
    if is_named_gguf(Path::new(file)) {
        let place = folder.join(file);
        return format!(
            "{scheme}:// models cannot be downloaded. Get {file} yourself, save it as {} and use \
             the name {file}",
            place.display()
        );
    }
    let of = match rest {
        "" => String::new(),
        repository => format!(" of {repository}"),
    };
    format!(
        "{scheme}:// models cannot be downloaded. Get a .gguf file{of} yourself, put it in the \
         folder {} and use its file name",
        folder.display()
    )
}

/// Parses a part's file name into its prefix and part count, or `None` for a single-file model.
/// llama.cpp requires exactly this format, in lower case.
fn split(name: &str) -> Option<(&str, u16)> {
    let (rest, count) = name.strip_suffix(".gguf")?.rsplit_once("-of-")?;
    let (stem, number) = rest.rsplit_once('-')?;
    let (number, count) = (five_digits(number)?, five_digits(count)?);
    // A file named as part 1 of 1 is a complete model and keeps its name.
    let is_part = !stem.is_empty() && count > 1 && (1..=count).contains(&number);
    is_part.then_some((stem, count))
}

/// The file name of a part. `number` starts at 1.
fn part_name(stem: &str, number: u16, count: u16) -> String {
    format!("{stem}-{number:05}-of-{count:05}.gguf")
}

fn five_digits(text: &str) -> Option<u16> {
    let are_digits = text.len() == 5 && text.bytes().all(|byte| byte.is_ascii_digit());
    are_digits.then(|| text.parse().ok())?
}

/// Derives the paths of all parts, in order, from the file name alone. A single-file model has one
/// part.
pub(super) fn parts_of(file: &Path) -> Vec<PathBuf> {
    let name = file.file_name().and_then(|name| name.to_str());
    match name.and_then(split) {
        None => vec![file.to_owned()],
        Some((stem, count)) => (1..=count)
            .map(|number| file.with_file_name(part_name(stem, number, count)))
            .collect(),
    }
}

/// The display name: the file name without `.gguf` and without any part number.
pub(super) fn model_name(file: &Path) -> String {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    if let Some(name) = whisper_name(&name) {
        return name;
    }
    let whole = || file.file_stem().unwrap_or_default().to_string_lossy();
    split(&name).map_or_else(|| whole().into_owned(), |(stem, _)| stem.to_owned())
}

/// The largest published models have dozens of parts, and the engine process is limited to 256 open
/// files across all its models.
const PARTS_MAX: usize = 128;
/// Partial-download suffixes used by Firefox, Chromium, Safari, curl and wget wrappers, and the
/// Hugging Face client.
const UNFINISHED: [&str; 5] = [
    ".part",
    ".crdownload",
    ".download",
    ".partial",
    ".incomplete",
];
