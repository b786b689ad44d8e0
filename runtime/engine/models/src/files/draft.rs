//! Finds a model's drafter: a small model, or separately published multi-token prediction (MTP)
//! layers.

use super::find::ENTRIES_MAX;
use super::projector::words;
use super::{FileError, is_companion, is_mtp_file, locate};
use crate::gguf::{self, Header};
use std::fs::{self, File};
use std::io::BufReader;
use std::path::{Path, PathBuf};

/// A draft model. It does not affect output, so it is not part of the model id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Draft {
    /// The file path.
    pub path: PathBuf,
    pub(crate) bytes: u64,
    pub(crate) header: Box<Header>,
}

impl Draft {
    /// Loads the draft model specified by the user.
    pub fn named(reference: &str, home: &Path) -> Result<Self, FileError> {
        let draft = locate(reference, home).and_then(|path| Ok(Self::read(&path)?));
        draft.map_err(|why| format!("{reference}: {why}").into())
    }

    /// A placeholder without a file, for memory planning.
    #[must_use]
    pub fn planned(header: Header, bytes: u64) -> Self {
        Self {
            path: PathBuf::new(),
            bytes,
            header: Box::new(header),
        }
    }

    /// Finds an MTP file next to the model or in an `MTP` subdirectory. As with projectors,
    /// multi-part models also search the parent directory.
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

    /// Whether this is a head that uses the main model's hidden state, not a standalone model.
    pub fn is_head(&self) -> bool {
        let header = &self.header;
        // A full model has more than eight tensors per layer.
        let lacks_layers = header.tensors / 8 < header.shape.block_count as usize;
        self.shares_cache() || header.cache.head_bytes_per_token > 0 && lacks_layers
    }

    /// Whether the drafter reads the main model's KV cache.
    pub fn shares_cache(&self) -> bool {
        self.header.architecture == "gemma4-assistant"
    }
}

/// Whether every non-generic word in the file's name also appears in the model's name.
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
    fn matches_mtp_file_to_model_by_name() {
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
