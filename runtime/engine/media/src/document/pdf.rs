//! Extracts a PDF's text and lists the pages with unreadable content.
//!
//! A PDF contains only positioned glyphs and lines. `canvas` collects them, `spans` joins the
//! glyphs, `layout` sorts the spans into reading order, and `table` rebuilds tables with `bounds`
//! and `columns`.

mod bounds;
mod canvas;
mod columns;
mod layout;
mod rules;
mod spans;
mod table;

use super::{DAMAGED, Document, PASSWORD};
use canvas::Canvas;
use hayro_interpret::InterpreterCache;
use hayro_interpret::hayro_syntax::object::{self, Array, Dict, Name};
use hayro_interpret::hayro_syntax::{LoadPdfError, Pdf};
use std::collections::BTreeSet;

/// One-based page numbers.
type Pages = BTreeSet<u32>;

pub(super) fn read(bytes: &[u8]) -> Result<Document, String> {
    let pdf = Pdf::new(bytes.to_vec()).map_err(|error| match error {
        LoadPdfError::Decryption(_) => PASSWORD,
        LoadPdfError::Invalid => DAMAGED,
    })?;
    let (mut document, cache) = (Document::default(), InterpreterCache::new());
    let (mut scans, mut unreadable, mut pictures) = (Pages::new(), Pages::new(), BTreeSet::new());
    let (mut notes, mut earlier) = (Annotations::default(), layout::PageContext::default());
    for (number, page) in (1..).zip(pdf.pages().iter()) {
        let mut canvas = Canvas::of(page, &cache);
        if canvas.is_scan() {
            scans.insert(number);
        } else {
            pictures.append(&mut canvas.pictures);
        }
        unreadable.extend(canvas.has_unreadable_text().then_some(number));
        let text = layout::text(canvas.glyphs, &canvas.lines, &mut earlier);
        if pdf.pages().len() > 1 && !text.is_empty() {
            // The chat uses this marker to locate pages.
            document.text += &format!("[Page {number}]\n\n");
        }
        document.text += &text;
        let annotations = page.raw().get::<Array<'_>>("Annots").unwrap_or_default();
        (annotations.filter_iter()).for_each(|it| notes.add(number, &it));
    }
    notes.links.retain(|it| !document.text.contains(it));
    document.add_section("Form fields", notes.fields);
    document.add_section("Comments", notes.comments);
    document.add_section("Links", notes.links);
    let lost = [
        listed(&scans).map(|it| format!("the scanned {it}")),
        listed(&unreadable).map(|it| format!("unreadable text on {it}")),
    ];
    document.left_out.extend(lost.into_iter().flatten());
    document.leave_out(pictures.len(), "picture");
    let is_file = |it: &Dict<'_>| name(it, "Type").is_some_and(|it| it == "EmbeddedFile");
    let streams = pdf.objects().into_iter().filter_map(|it| it.into_stream());
    let files = streams.filter(|it| is_file(it.dict())).count();
    document.leave_out(files.max(notes.files), "attached file");
    Ok(document)
}

/// Page content other than the drawn text.
#[derive(Debug, Default)]
struct Annotations {
    comments: Vec<String>,
    fields: Vec<String>,
    links: Vec<String>,
    files: usize,
}

impl Annotations {
    fn add(&mut self, page: u32, it: &Dict<'_>) {
        self.files += usize::from(it.contains_key("FS"));
        let labelled = |label: Option<String>, text| match label {
            Some(label) => format!("Page {page}: {label}: {text}"),
            None => format!("Page {page}: {text}"),
        };
        match name(it, "Subtype").as_deref() {
            Some("Link") if self.links.len() < LINKS_MAX => {
                (self.links).extend(it.get::<Dict<'_>>("A").and_then(|it| text(&it, "URI")));
            }
            Some("Widget") => {
                let field = it.get("Parent").filter(|_| !it.contains_key("V"));
                let field = field.as_ref().unwrap_or(it);
                let typed = text(field, "V");
                let value = typed.or_else(|| name(field, "V").filter(|it| it != "Off"));
                let label = text(field, "TU").or_else(|| text(field, "T"));
                self.fields.extend(value.map(|it| labelled(label, it)));
            }
            Some("Link" | "Popup") | None => {}
            Some(_) => {
                let said = text(it, "Contents").map(|said| labelled(text(it, "T"), said));
                self.comments.extend(said);
            }
        }
    }
}

fn name(of: &Dict<'_>, key: &str) -> Option<String> {
    Some(of.get::<Name<'_>>(key)?.as_str().to_owned())
}

/// Reads a non-blank text string, as Latin-1 unless it has a byte order mark.
fn text(of: &Dict<'_>, key: &str) -> Option<String> {
    let string = of.get::<object::String<'_>>(key)?;
    let text = encoding_rs::WINDOWS_1252.decode(string.as_bytes()).0;
    Some(text.into_owned()).filter(|it| !it.trim().is_empty())
}

/// Formats pages as `page 2` or `pages 1–3, 7`.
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

/// The most page ranges that fit on one line of the chat page.
const RUNS_MAX: usize = 12;
/// Caps the cost of searching the whole text for each link, which filters out visible addresses.
const LINKS_MAX: usize = 2_000;
