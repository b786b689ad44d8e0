//! A document's text, as Markdown.

use crate::guarded;
use anydoc::{ConvertError, Format};
use encoding_rs::{Encoding, WINDOWS_1252};

/// What a model can read of a document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Document {
    /// Its text.
    pub text: String,
    /// What the text lacks, each in some words.
    pub left_out: Vec<String>,
}

/// Reads a PDF, an office file or a text, and keeps at most `most` bytes of its text.
///
/// # Errors
/// A sentence for the sender.
pub fn read_document(bytes: &[u8], most: usize) -> Result<Document, String> {
    let mut document = guarded("document", || match Format::from_bytes(bytes) {
        Some(Format::Pdf) => pdf(bytes),
        Some(format) => Ok(Document {
            text: anydoc::to_markdown_bytes(bytes, format).map_err(why)?,
            left_out: vec![PICTURES.to_owned()],
        }),
        None => text(bytes),
    })?;
    if document.text.trim().is_empty() {
        return Err(NO_TEXT.to_owned());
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

fn pdf(bytes: &[u8]) -> Result<Document, String> {
    let mut left_out = vec![PICTURES.to_owned()];
    let text = match anydoc::to_markdown_bytes(bytes, Format::Pdf) {
        Err(ConvertError::NeedsOcr { pages, page_count }) => {
            left_out.push(format!(
                "{} of {page_count} pages, which are scans",
                pages.len()
            ));
            let read = pdf_inspector::extract_pages_markdown_mem(bytes, None);
            let pages = read.map_err(|_| DAMAGED)?.pages.into_iter();
            let texts = pages.filter(|it| !it.needs_ocr).map(|it| it.markdown);
            texts.collect::<Vec<_>>().join("\n\n")
        }
        Err(ConvertError::Unsupported(_)) => String::new(),
        text => text.map_err(why)?,
    };
    Ok(Document { text, left_out })
}

/// A text in UTF-8, in an encoding that its first bytes name, or in that of Western Windows.
fn text(bytes: &[u8]) -> Result<Document, String> {
    let mut left_out = Vec::new();
    let text = match (Encoding::for_bom(bytes), std::str::from_utf8(bytes)) {
        (Some((encoding, _)), _) => encoding.decode(bytes).0,
        (None, Ok(text)) => text.into(),
        (None, Err(_)) => {
            left_out.push("perhaps some letters, because it is not in UTF-8".to_owned());
            WINDOWS_1252.decode(bytes).0
        }
    };
    if text.contains('\0') {
        return Err(UNKNOWN.to_owned());
    }
    let text = text.replace("\r\n", "\n");
    Ok(Document { text, left_out })
}

fn why(error: ConvertError) -> &'static str {
    if matches!(error, ConvertError::Encrypted) {
        "the document has a password: send a copy without one"
    } else if matches!(error, ConvertError::ResourceLimit { .. }) {
        "the document is too large once it is unpacked"
    } else {
        DAMAGED
    }
}

const PICTURES: &str = "its pictures and layout";
const UNKNOWN: &str = "the file is no PDF, office file or text";
const NO_TEXT: &str = "the document has no text: send scanned pages as pictures";
const DAMAGED: &str = "the document is damaged or incomplete";
