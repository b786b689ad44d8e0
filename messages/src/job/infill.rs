//! The prompt for a completion in the middle of code.

use crate::Text;
use crate::bounded::List;
use crate::limits::INFILL_FILES_MAX;
use serde::{Deserialize, Serialize};

/// The code around a gap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Infill {
    /// The code before the gap.
    pub prefix: Text,
    /// The code after the gap.
    pub suffix: Text,
    /// The part of the gap that is already written: the answer continues it.
    pub middle: Text,
    /// Other files that the model may look at, the most important one last.
    pub files: List<SourceFile, INFILL_FILES_MAX>,
    /// The length to which an earlier provider of this answer has cut the prompt. The next one cuts
    /// it alike, although its context may differ.
    pub tokens: Option<u32>,
}

/// A file, or an excerpt of one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceFile {
    /// Its path.
    pub name: Text,
    /// Its code.
    pub text: Text,
}

impl Infill {
    /// All its texts.
    pub fn texts(&self) -> impl Iterator<Item = &Text> {
        let files = self.files.iter().flat_map(|file| [&file.name, &file.text]);
        files.chain([&self.prefix, &self.middle, &self.suffix])
    }
}
