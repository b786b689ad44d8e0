//! Finds a model's vision projector: a file with `mmproj` in its name, or a layer in an Ollama
//! manifest.

use super::find::ENTRIES_MAX;
use super::{Stamp, is_companion, ollama};
use crate::gguf::{self, Header};
use messages::Digest;
use std::fs::{self, File};
use std::io::BufReader;
use std::path::{Path, PathBuf};

/// A vision projector. It is not part of the model id: a node without it serves the same model but
/// rejects images.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Projector {
    pub path: PathBuf,
    pub digest: Digest,
    pub(super) stamp: Stamp,
}

/// Finds a projector next to the model, without hashing it. Repositories put multi-part models in a
/// subdirectory, with the projector one level up.
pub(super) fn beside(files: &[PathBuf], header: &Header) -> Option<Projector> {
    let model = files.first()?;
    let folders = model.ancestors().skip(1).take(files.len().min(2));
    let entries = folders.filter_map(|folder| fs::read_dir(folder).ok());
    let paths = entries.flat_map(|it| it.flatten().take(ENTRIES_MAX).map(|it| it.path()));
    let paths: Vec<PathBuf> = paths.collect();
    let declared = ollama::projector(model);
    let named = candidates(&paths, model).map(|(words, path)| (words > 0, path));
    let mut all = declared.iter().map(|path| (true, &**path)).chain(named);
    all.find_map(|(is_named, path)| {
        let path = platform::files::whole(path).ok()?;
        let stamp = Stamp::of(&path).ok().filter(|_| path.to_str().is_some())?;
        let width = gguf::read_projector(BufReader::new(File::open(&path).ok()?), stamp.length)?;
        // Some projectors declare a different width from their model, so a name match suffices.
        let fits = is_named || width == header.shape.embedding_length;
        let digest = Digest::default();
        fits.then_some(Projector {
            path,
            digest,
            stamp,
        })
    })
}

/// Candidate projectors, best first, with the number of words that match the model's name. If the
/// directory mixes model families, candidates with no matching word are skipped.
fn candidates<'a>(paths: &'a [PathBuf], model: &Path) -> impl Iterator<Item = (usize, &'a Path)> {
    let family = |path: &Path| {
        let words = words(path)?;
        let is_model = words.last()? == "gguf" && !is_companion(path);
        words.into_iter().next().filter(|_| is_model)
    };
    let own = family(model);
    let mut families = paths.iter().filter_map(|path| family(path));
    let is_mixed = families.any(|it| Some(&it) != own.as_ref());
    let mut named: Vec<(usize, &Path)> = paths
        .iter()
        .filter_map(|path| Some((words_in_common(path, model)?, &**path)))
        .filter(|(words, _)| *words > 0 || !is_mixed)
        .collect();
    named.sort_by_key(|(words, path)| (std::cmp::Reverse(*words), *path));
    named.into_iter()
}

pub(super) fn words(path: &Path) -> Option<Vec<String>> {
    let name = path.file_name()?.to_str()?.to_ascii_lowercase();
    let words = name.split(|c: char| !c.is_alphanumeric());
    Some(words.map(str::to_owned).collect())
}

/// Counts the words that a projector's name shares with the model's. Returns `None` if the file is
/// not a projector or names another model.
fn words_in_common(file: &Path, model: &Path) -> Option<usize> {
    let (mut own, model) = (words(file)?, words(model)?);
    if own.pop()? != "gguf" || !own.iter().any(|word| word == "mmproj") {
        return None;
    }
    let is_quant = |word: &str| {
        word.strip_prefix('q')
            .is_some_and(|it| it.parse::<u8>().is_ok())
    };
    let mut after_quant = false;
    own.retain(|word| {
        // Skips quantisation suffixes such as `Q8_0` and `Q4_K_M`.
        after_quant = is_quant(word) || after_quant && word.len() == 1;
        !after_quant && !GENERIC_WORDS.contains(&&**word)
    });
    own.iter()
        .all(|word| model.contains(word))
        .then_some(own.len())
}

/// Generic words that do not identify a model.
const GENERIC_WORDS: [&str; 8] = ["", "mmproj", "model", "f16", "fp16", "bf16", "f32", "fp32"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generic_projector_requires_single_model_family() {
        let (any, named) = ("mmproj-F16.gguf", "mmproj-gemma-3.gguf");
        for (other, expected) in [
            ("gemma-3-Q8_0.gguf", &[named, any][..]),
            ("mtp-gemma-3.gguf", &[named, any]),
            ("qwen3-Q8_0.gguf", &[named]),
        ] {
            let paths = ["gemma-3-Q4_0.gguf", other, any, named, "README.md"].map(PathBuf::from);
            let found = candidates(&paths, &paths[0]).map(|(_, path)| path);
            assert!(found.eq(expected.iter().map(Path::new)), "{other}");
        }
    }

    #[test]
    fn projector_name_must_match_model_or_be_generic() {
        let model = Path::new("a/SmolVLM-256M-Instruct-Q4_K_M.gguf");
        for (file, expected) in [
            ("mmproj-SmolVLM-256M-Instruct-Q8_0.gguf", Some(3)),
            ("smolvlm-256m.MMPROJ-f16.GGUF", Some(2)),
            ("mmproj-model-f16.gguf", Some(0)),
            ("mmproj-BF16.gguf", Some(0)),
            ("mmproj-SmolVLM-500M-Instruct-f16.gguf", None),
            ("mmproj-F16.gguf.part", None),
            ("SmolVLM-256M-Instruct-Q8_0.gguf", None),
        ] {
            assert_eq!(words_in_common(Path::new(file), model), expected, "{file}");
        }
    }
}
