//! A document's text, as Markdown.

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

/// What a model can read of a document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Document {
    /// Its text.
    pub text: String,
    /// What the text lacks, each in some words.
    pub left_out: Vec<String>,
}

/// Reads a PDF, an office file, an e-mail or a text, and keeps at most `most` bytes of its text.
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
    /// Adds text from outside the body under a heading. A text that repeats is added once.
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

    /// Notes that so many things of a kind are not in the text.
    fn leave_out(&mut self, count: usize, what: &str) {
        match count {
            0 => {}
            1 => self.left_out.push(format!("1 {what}")),
            _ => self.left_out.push(format!("{count} {what}s")),
        }
    }
}

/// The body of an office file.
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
