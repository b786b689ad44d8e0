//! Text as editors and shells save it. Notepad and PowerShell add a byte order mark, and may write
//! UTF-16.

use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// Reads a file that a user may have edited.
pub fn read_text(path: &Path) -> io::Result<String> {
    text_of(std::fs::File::open(path)?)
}

/// Reads text to its end.
pub fn text_of(mut source: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    source.read_to_end(&mut bytes)?;
    match encoding_rs::UTF_8.decode(&bytes) {
        (text, _, false) => Ok(text.into_owned()),
        (_, _, true) => Err(io::Error::new(ErrorKind::InvalidData, NO_TEXT)),
    }
}

const NO_TEXT: &str = "the file is not UTF-8 text: save it with that encoding";
