//! The text of a PDF, and the pages on which something could not be read.

use super::fonts::{self, Seen, name, x_objects};
use super::{DAMAGED, Document, PASSWORD};
use lopdf::{Dictionary, ObjectId, decode_text_string};
use pdf_inspector::extractor::extract_text_with_positions_mem_pages;
use pdf_inspector::types::ItemType;
use pdf_inspector::{MarkdownOptions, PageMarkdown, PdfError, PdfOptions};
use std::collections::{BTreeMap, BTreeSet};

/// The numbers of pages, counted from 1.
type Pages = BTreeSet<u32>;

/// What the pages lack.
#[derive(Debug, Default)]
struct Losses {
    scans: Pages,
    unreadable: Pages,
}

pub(super) fn read(bytes: &[u8]) -> Result<Document, String> {
    // pdf-inspector repairs some files that this cannot load.
    let mut pdf = lopdf::Document::load_mem(bytes).unwrap_or_default();
    let (repair, mut repaired) = (fonts::repair(&mut pdf), Vec::new());
    if repair.is_changed {
        pdf.save_to(&mut repaired).map_err(|_| DAMAGED)?;
    }
    let mut losses = Losses {
        unreadable: repair.unreadable,
        ..Losses::default()
    };
    let text = text(
        if repair.is_changed { &repaired } else { bytes },
        &mut losses,
    );
    let mut document = Document {
        text: text.map_err(|error| {
            if matches!(error, PdfError::Encrypted) {
                PASSWORD
            } else {
                DAMAGED
            }
        })?,
        left_out: Vec::new(),
    };
    let pages = pdf.get_pages();
    let (mut comments, mut files) = (Vec::new(), 0);
    for (number, page) in &pages {
        let annotations = pdf.get_page_annotations(*page).unwrap_or_default();
        files += annotations.iter().filter(|it| it.has(b"FS")).count();
        let texts = annotations.into_iter().filter_map(|it| comment(&pdf, it));
        comments.extend(texts.map(|text| format!("Page {number}: {text}")));
    }
    let embedded = pdf.objects.values().filter_map(|it| it.as_stream().ok());
    let embedded = embedded.filter(|it| name(&it.dict, b"Type") == Some(b"EmbeddedFile"));
    document.add_section("Comments", comments);
    document
        .left_out
        .extend(listed(&losses.scans).map(|it| format!("the scanned {it}")));
    document
        .left_out
        .extend(listed(&losses.unreadable).map(|it| format!("unreadable text on {it}")));
    document.leave_out(pictures(&pdf, &losses.scans), "picture");
    document.leave_out(embedded.count().max(files), "attached file");
    Ok(document)
}

/// The number of pictures that are no scanned page.
fn pictures(pdf: &lopdf::Document, scans: &Pages) -> usize {
    let (pages, mut seen) = (pdf.get_pages(), Seen::default());
    let mut count = |page: &ObjectId| x_objects(pdf, *page, b"Image", &mut seen).len();
    let written = pages.iter().filter(|(number, _)| !scans.contains(number));
    let listed: usize = written.map(|(_, page)| count(page)).sum();
    // Such a scan is in a list that it shares with other pages.
    let shared = scans.iter().filter_map(|number| pages.get(number));
    listed.saturating_sub(shared.filter(|page| count(page) == 0).count())
}

fn text(bytes: &[u8], losses: &mut Losses) -> Result<String, PdfError> {
    // A footer on every page may be the only place with an account's number.
    let options = PdfOptions::new().markdown(MarkdownOptions {
        strip_headers_footers: false,
        ..MarkdownOptions::default()
    });
    let whole = pdf_inspector::process_pdf_mem_with_options(bytes, options)?;
    let has_gaps = |text: &String| text.contains(char::REPLACEMENT_CHARACTER);
    let is_sound = whole.pages_needing_ocr.is_empty() && !whole.has_encoding_issues;
    if let Some(text) = whole.markdown.filter(|text| is_sound && !has_gaps(text)) {
        return Ok(text);
    }
    let pages = pdf_inspector::extract_pages_markdown_mem(bytes, None)?.pages;
    let doubtful = pages.iter().filter(|it| it.needs_ocr).map(|it| it.page + 1);
    let mut pieces = pieces(bytes, doubtful.collect())?;
    let texts = pages.into_iter().map(|page| {
        let pieces = pieces.remove(&(page.page + 1));
        losses.judge(page, &pieces.unwrap_or_default())
    });
    Ok(texts.collect::<Vec<_>>().join("\n\n"))
}

/// What a page shows, piece by piece.
#[derive(Debug, Default)]
struct Pieces {
    texts: Vec<String>,
    has_picture: bool,
    /// Whether some of the text is the invisible result of a scanner's own reading.
    has_text_layer: bool,
}

/// pdf-inspector gives no text of a page that it doubts, although most of it may be readable.
fn pieces(bytes: &[u8], pages: Pages) -> Result<BTreeMap<u32, Pieces>, PdfError> {
    let mut all: BTreeMap<u32, Pieces> = BTreeMap::new();
    let pages = pages.into_iter().collect();
    for item in extract_text_with_positions_mem_pages(bytes, Some(&pages))? {
        let pieces = all.entry(item.page).or_default();
        if matches!(item.item_type, ItemType::Image) {
            pieces.has_picture = true;
        } else if !item.text.trim().is_empty() {
            pieces.has_text_layer |= item.render_mode == Some(INVISIBLE);
            pieces.texts.push(item.text);
        }
    }
    Ok(all)
}

impl Losses {
    /// The readable text of a page. Notes what it lacks.
    fn judge(&mut self, page: PageMarkdown, pieces: &Pieces) -> String {
        let number = page.page + 1;
        let has_gaps = |text: &str| text.contains(char::REPLACEMENT_CHARACTER);
        if !page.needs_ocr {
            self.unreadable
                .extend(has_gaps(&page.markdown).then_some(number));
            return page.markdown;
        }
        let readable = pieces.texts.iter().filter(|it| !has_gaps(it));
        let readable: Vec<&str> = readable.map(String::as_str).collect();
        let has_lost = readable.len() < pieces.texts.len();
        match page.ocr_reason.as_deref() {
            // Text that is drawn as lines.
            Some(pdf_inspector::OCR_REASON_VECTOR_TEXT) => self.unreadable.extend([number]),
            Some(pdf_inspector::OCR_REASON_SUSPECTED_GARBLED_TEXT) | None
                if !pieces.texts.is_empty() =>
            {
                self.unreadable.insert(number);
                // Its letters are wrong, and nothing tells which.
                if !has_lost {
                    return String::new();
                }
            }
            // A blank page.
            None if !pieces.has_picture => {}
            Some(_) | None => self
                .scans
                .extend((!pieces.has_text_layer).then_some(number)),
        }
        readable.join("\n")
    }
}

/// The text of a note, with its author.
fn comment(pdf: &lopdf::Document, annotation: &Dictionary) -> Option<String> {
    let text = |key| decode_text_string(annotation.get_deref(key, pdf).ok()?).ok();
    let is_comment = !matches!(
        name(annotation, b"Subtype")?,
        b"Link" | b"Widget" | b"Popup"
    );
    let said = text(b"Contents").filter(|it| is_comment && !it.trim().is_empty())?;
    let author = text(b"T").filter(|it| !it.is_empty());
    Some(author.map_or_else(|| said.clone(), |author| format!("{author}: {said}")))
}

/// `page 2`, or `pages 1–3, 7`.
fn listed(pages: &Pages) -> Option<String> {
    let pages: Vec<u32> = pages.iter().copied().collect();
    let runs = pages
        .chunk_by(|one, next| one + 1 == *next)
        .map(|run| match run {
            [first, .., last] => format!("{first}–{last}"),
            _ => run[0].to_string(),
        });
    let mut runs: Vec<String> = runs.collect();
    if runs.len() > RUNS_MAX {
        runs.truncate(RUNS_MAX);
        runs.push(format!("and more, {} in all", pages.len()));
    }
    let noun = if pages.len() == 1 { "page" } else { "pages" };
    (!pages.is_empty()).then(|| format!("{noun} {}", runs.join(", ")))
}

/// The mode in which text is neither filled nor stroked.
const INVISIBLE: u8 = 3;
/// Ranges of pages that fit a line of the chat page.
const RUNS_MAX: usize = 12;
