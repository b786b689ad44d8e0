//! Cuts a long document into passages that can be understood without the text around them.

use crate::{Document, Passage};

/// A paragraph. In any script it fits the 512 tokens of small embedding models.
const PASSAGE_BYTES_MAX: usize = 900;
/// Where a passage may end, the best first.
const BREAKS: [&str; 5] = ["\n\n", "\n", ". ", "。", " "];
/// The line with which the reader of PDFs begins a page, up to its number.
pub(crate) const PAGE: &str = "[Page ";
/// After so many passages they are full again, so that tiny pages cannot fill the memory.
const PAGES_MAX: usize = 10_000;
/// What separates the values in a text that is a table.
const SEPARATORS: [char; 3] = [',', ';', '\t'];

/// The passages of a document, in order. None of them is on two pages.
pub(crate) fn split(Document { name, text }: Document<'_>) -> Vec<Passage> {
    let (mut all, mut rest, mut page) = (Vec::new(), text.trim_start(), 0);
    let (first_row, mut table) = (first_row(name, rest), "");
    while !rest.is_empty() {
        let piece = first_passage(rest, all.len() < PAGES_MAX);
        page = page_of(piece).unwrap_or(page);
        let headings = match first_row {
            Some(row) if !all.is_empty() => row,
            Some(_) | None => table,
        };
        all.push(Passage {
            document: name.to_owned(),
            percent: ((text.len() - rest.len()) * 100 / text.len()) as u8,
            text: piece.trim_end().to_owned(),
            headings: headings[..headings.floor_char_boundary(PASSAGE_BYTES_MAX)].to_owned(),
            page,
            document_bytes: text.len(),
        });
        table = open_table(table, rest, piece.len());
        rest = rest[piece.len()..].trim_start();
    }
    all
}

fn first_passage(text: &str, ends_at_page: bool) -> &str {
    let window = &text[..text.floor_char_boundary(PASSAGE_BYTES_MAX)];
    let mut lines = window.match_indices('\n').map(|it| it.0 + 1);
    let next_page = lines.find(|at| ends_at_page && page_of(&text[*at..]).is_some());
    let ends = BREAKS
        .iter()
        .filter_map(|it| Some(window.rfind(it)? + it.len()));
    let mut ends = ends.filter(|_| window.len() < text.len());
    let end = next_page.or_else(|| ends.find(|end| *end > window.len() / 3));
    &window[..end.unwrap_or(window.len())]
}

fn page_of(text: &str) -> Option<u32> {
    let rest = text.strip_prefix(PAGE)?;
    rest[..rest.floor_char_boundary(8)]
        .split_once("]\n")?
        .0
        .parse()
        .ok()
}

/// The headings of the Markdown table that goes on after the first `length` bytes of a text, if
/// any. `open` are those of the table in which the text begins.
fn open_table<'a>(mut open: &'a str, text: &'a str, length: usize) -> &'a str {
    let near = &text[..text.floor_char_boundary(length + 4 * PASSAGE_BYTES_MAX)];
    let (mut lines, mut at) = (near.split_inclusive('\n').peekable(), 0);
    while let Some(line) = lines.next().filter(|_| at < length) {
        if lines
            .peek()
            .is_some_and(|it| it.starts_with("| ---") || it.starts_with("|---"))
        {
            open = line.trim_end();
        } else if !line.contains('|') && line.ends_with('\n') {
            open = "";
        }
        at += line.len();
    }
    open
}

/// The headings of a CSV file: its first line with as many values as the next one, after a title.
fn first_row<'a>(name: &str, text: &'a str) -> Option<&'a str> {
    let name = name.to_lowercase();
    let is_named = [".csv", ".tsv"].iter().any(|it| name.ends_with(it));
    let lines = Vec::from_iter(text.lines().take(12));
    let values = |line: &str, by: char| line.split(by).filter(|it| !it.trim().is_empty()).count();
    let is_regular = |by: &char| {
        let count = |line: &str| line.matches(*by).count();
        is_named || lines.len() == 12 && lines.iter().all(|it| count(it) == count(lines[0]))
    };
    let widest = |by: &char| lines.iter().map(|it| values(it, *by)).max().unwrap_or(0);
    let by = SEPARATORS
        .into_iter()
        .filter(is_regular)
        .max_by_key(widest)?;
    let is_full = |it: &&str| values(it, by) > 1 && 2 * values(it, by) > widest(&by);
    lines.iter().copied().find(is_full)
}
