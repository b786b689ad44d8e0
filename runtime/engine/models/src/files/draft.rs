//! Finds the file that guesses tokens for a model: a small model, or layers for multi-token
//! prediction (MTP) that were published apart from it.

use super::find::ENTRIES_MAX;
use super::projector::words;
use super::{is_companion, is_mtp_file, locate};
use crate::gguf::{self, Header};
use std::fs::{self, File};
use std::io::BufReader;
use std::path::{Path, PathBuf};

/// A draft model. It changes no answer, so it is no part of its model's id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Draft {
    /// Its file.
    pub path: PathBuf,
    pub(crate) bytes: u64,
    pub(crate) header: Box<Header>,
}

impl Draft {
    /// The draft model that a user has named.
    pub fn named(reference: &str, home: &Path) -> Result<Self, String> {
        let draft = locate(reference, home).and_then(|path| Self::read(&path));
        draft.map_err(|why| format!("{reference}: {why}"))
    }

    /// One that is no file yet, to plan with.
    #[must_use]
    pub fn planned(header: Header, bytes: u64) -> Self {
        Self {
            path: PathBuf::new(),
            bytes,
            header: Box::new(header),
        }
    }

    /// The MTP file beside a model's files, or in a folder `MTP` there. As with a projector, a
    /// model of several files may have it one folder further up.
    pub(super) fn beside(files: &[PathBuf], header: &Header) -> Option<Self> {
        let model = files.first()?;
        let folders = model.ancestors().skip(1).take(files.len().min(2));
        let entries = |folder: PathBuf| {
            let all = fs::read_dir(folder).into_iter().flatten().flatten();
            all.take(ENTRIES_MAX).map(|entry| entry.path())
        };
        let folders = folders.flat_map(|it| [it.to_owned(), it.join("MTP"), it.join("mtp")]);
        let mut paths: Vec<PathBuf> = folders.flat_map(entries).collect();
        paths.retain(|path| is_mtp_file(path) && is_named_after(path, model));
        paths.sort();
        let mut drafts = paths.iter().filter_map(|path| Self::read(path).ok());
        let fits = |it: &Self| it.shares_cache() || it.header.architecture == header.architecture;
        drafts.find(|it| !is_companion(model) && it.is_head() && fits(it))
    }

    fn read(path: &Path) -> Result<Self, String> {
        let text = |error: std::io::Error| error.to_string();
        let path = platform::files::whole(path).map_err(text)?;
        path.to_str().ok_or("its path is not UTF-8")?;
        let file = File::open(&path).map_err(text)?;
        let bytes = file.metadata().map_err(text)?.len();
        let header = gguf::read_header(BufReader::new(file), bytes).map_err(|it| it.to_string())?;
        let header = Box::new(header);
        let draft = Self {
            path,
            bytes,
            header,
        };
        let writes = draft.header.embeds() == Ok(false) && !draft.header.hears();
        match (draft.header.split, writes || draft.shares_cache()) {
            (None, true) => Ok(draft),
            (Some(_), _) => Err("a draft model must be a single file".to_owned()),
            (None, false) => Err("it is neither a chat model nor an MTP file".to_owned()),
        }
    }

    /// Whether it continues from the hidden state of its model, and is no model by itself.
    pub fn is_head(&self) -> bool {
        let header = &self.header;
        // Each layer of a whole model has more than eight tensors.
        let lacks_layers = header.tensors / 8 < header.shape.block_count as usize;
        self.shares_cache() || header.cache.head_bytes_per_token > 0 && lacks_layers
    }

    /// Whether it reads its model's own keys and values.
    pub fn shares_cache(&self) -> bool {
        self.header.architecture == "gemma4-assistant"
    }
}

/// Whether a model's name has all words of a file's name, but for those that any file may have.
#[must_use]
pub fn is_named_after(file: &Path, model: &Path) -> bool {
    let (Some(own), Some(model)) = (words(file), words(model)) else {
        return false;
    };
    let is_quant = |word: &&String| {
        let bits = word.trim_start_matches(['i', 'q', 'b', 'f']);
        bits.len() < word.len() && bits.parse::<u8>().is_ok()
    };
    let mut name = own.iter().take_while(|word| !is_quant(word));
    name.all(|word| model.contains(word) || ["mtp", "assistant"].contains(&&**word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_mtp_file_belongs_to_the_model_that_it_is_named_after() {
        let model = Path::new("gemma-4-12B-it-UD-Q4_K_XL.gguf");
        for (file, expected) in [
            ("mtp-gemma-4-12B-it.gguf", true),
            ("MTP/gemma-4-12B-it-Q8_0-MTP.gguf", true),
            ("mtp-Gemma-4-12b-it-BF16.gguf", true),
            ("mtp-gemma-4-31B-it-Q8_0.gguf", false),
            ("mtp-Qwen3.5-4B.gguf", false),
        ] {
            assert_eq!(is_named_after(Path::new(file), model), expected, "{file}");
        }
    }
}
