//! Extracts a document's text as Markdown.

mod body;
mod headings;
mod legacy;
mod mail;
mod office;
mod pdf;
mod scripts;
mod text;

use crate::guarded;
use anydoc::{ConvertError, Format};
use std::collections::BTreeSet;

/// The text extracted from a document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Document {
    /// The text, as Markdown.
    pub text: String,
    /// Short descriptions of the omitted content.
    pub left_out: Vec<String>,
}

/// Extracts at most `most` bytes of text from a PDF, office file, e-mail or text file.
pub fn read_document(bytes: &[u8], most: usize) -> Result<Document, crate::Error> {
    let mut document = guarded("document", || match Format::from_bytes(bytes) {
        Some(Format::Pdf) => pdf::read(bytes),
        Some(format) if bytes.starts_with(b"PK") => office::read(bytes, format),
        Some(format) => legacy::read(bytes, format),
        None => mail::read(bytes).map_or_else(|| text::read(bytes), Ok),
    })?;
    if document.text.trim().is_empty() {
        return Err(crate::Error::Rejected(match &document.left_out[..] {
            [] => "the document has no text".to_owned(),
            lost => format!("{NO_TEXT} {}. Send its pages as pictures", lost.join("; ")),
        }));
    }
    let all = document.text.len();
    if all > most {
        document
            .text
            .truncate(document.text.floor_char_boundary(most));
        let percent = ((all - most) * 100).div_ceil(all).min(99);
        document
            .left_out
            .push(format!("the last {percent} % of its text"));
    }
    Ok(document)
}

impl Document {
    /// Appends text from outside the body under a heading, without duplicates.
    fn add_section(&mut self, title: &str, texts: impl IntoIterator<Item = String>) {
        let mut seen = BTreeSet::new();
        let texts = texts.into_iter().map(|text| text.trim().to_owned());
        let texts = texts.filter(|text| !text.is_empty() && seen.insert(text.clone()));
        let texts: Vec<String> = texts.collect();
        if !texts.is_empty() {
            self.text.truncate(self.text.trim_end().len());
            self.text += &format!("\n\n## {title}\n\n{}\n", texts.join("\n\n"));
        }
    }

    /// Records that `count` items of this kind were omitted.
    fn leave_out(&mut self, count: usize, what: &str) {
        match count {
            0 => {}
            1 => self.left_out.push(format!("1 {what}")),
            _ => self.left_out.push(format!("{count} {what}s")),
        }
    }
}

/// Converts an office file's body to Markdown.
fn markdown(bytes: &[u8], format: Format) -> Result<String, &'static str> {
    let text = anydoc::to_markdown_bytes(bytes, format).map_err(why)?;
    Ok(headings::find(&text))
}

fn why(error: ConvertError) -> &'static str {
    if matches!(error, ConvertError::Encrypted) {
        PASSWORD
    } else if matches!(error, ConvertError::ResourceLimit { .. }) {
        TOO_LARGE
    } else {
        DAMAGED
    }
}

const PASSWORD: &str = "the document is protected by a password. Send a copy without one";
const TOO_LARGE: &str = "the document is too large once it is unpacked";
const NO_TEXT: &str = "the document has no readable text, only";
const DAMAGED: &str = "the document is damaged or incomplete";
