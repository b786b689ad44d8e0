//! Fill-in-the-middle prompts for code completion.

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
    /// The already written start of the gap, which the answer continues.
    pub middle: Text,
    /// Extra context files, most important last.
    pub files: List<SourceFile, INFILL_FILES_MAX>,
    /// The length to which an earlier provider truncated the prompt. The next provider uses the
    /// same length, even if its context size differs.
    pub tokens: Option<u32>,
}

/// A file, or an excerpt of one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceFile {
    /// The file's path.
    pub name: Text,
    pub text: Text,
}

impl Infill {
    pub fn texts(&self) -> impl Iterator<Item = &Text> {
        let files = self.files.iter().flat_map(|file| [&file.name, &file.text]);
        files.chain([&self.prefix, &self.middle, &self.suffix])
    }
}
