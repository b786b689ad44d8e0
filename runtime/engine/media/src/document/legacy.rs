//! RTF, and the binary files of Office before 2007.
//!
//! anydoc reads only the body of a text. So a copy of the file is changed to have its headers,
//! footers and comments in the body.

use super::{DAMAGED, Document, why};
use anydoc::Format;
use cfb::CompoundFile;
use memchr::memmem::find_iter;
use std::io::{self, Cursor, Read, Write};

pub(super) fn read(bytes: &[u8], format: Format) -> Result<Document, String> {
    let bytes = &match format == Format::Rtf {
        true => rtf_with_margins(bytes),
        false => bytes.to_vec(),
    };
    let mut document = Document {
        text: anydoc::to_markdown_bytes(bytes, format).map_err(why)?,
        left_out: Vec::new(),
    };
    if let Some(header) = stream(bytes, WORD).and_then(|it| it.first_chunk().copied()) {
        add_word_margins(bytes, header, &mut document)?;
    }
    if let Some(workbook) = stream(bytes, "Workbook") {
        let count = |kinds: &[u16]| records(&workbook).filter(|it| kinds.contains(it)).count();
        document.leave_out(count(&[NOTE]), "comment");
        if count(&[HEADER, FOOTER]) > 0 {
            document
                .left_out
                .push("the headers and footers of printed pages".to_owned());
        }
    }
    let assets = anydoc::to_document(bytes, format).map_err(why)?.assets;
    let pictures = assets
        .iter()
        .filter(|it| it.media_type.starts_with("image/"))
        .count();
    document.leave_out(pictures, "picture");
    document.leave_out(assets.len() - pictures, "embedded object");
    Ok(document)
}

/// Turns the groups of headers, footers and comments into paragraphs.
fn rtf_with_margins(bytes: &[u8]) -> Vec<u8> {
    let groups = [
        ("{\\header", "{\\par Header: "),
        ("{\\footer", "{\\par Footer: "),
        ("{\\*\\annotation", "{ Comment: "),
    ];
    let mut whole = bytes.to_vec();
    for (group, replacement) in groups {
        let (mut changed, mut from) = (Vec::with_capacity(whole.len()), 0);
        for at in find_iter(&whole, group) {
            // `\headerl` and its like are for some pages. `\headery720` is a distance.
            let end = at + group.len();
            let end = end + usize::from(matches!(whole.get(end), Some(b'l' | b'r' | b'f')));
            if !whole.get(end).is_some_and(u8::is_ascii_alphanumeric) {
                changed.extend([&whole[from..at], replacement.as_bytes()].concat());
                from = end;
            }
        }
        changed.extend(&whole[from..]);
        whole = changed;
    }
    whole
}

fn stream(bytes: &[u8], name: &str) -> Option<Vec<u8>> {
    let (mut file, mut all) = (CompoundFile::open(Cursor::new(bytes)).ok()?, Vec::new());
    file.open_stream(name).ok()?.read_to_end(&mut all).ok()?;
    Some(all)
}

/// The texts of a Word file follow each other, and its header has the length of each. So a text is
/// what a body gains by reaching to its end.
fn add_word_margins(bytes: &[u8], header: WordHeader, to: &mut Document) -> Result<(), String> {
    let lengths = header[LENGTHS_AT..].as_chunks().0.iter();
    let lengths: Vec<u32> = lengths.map(|it| u32::from_le_bytes(*it)).collect();
    let text_before = |index: usize| {
        let length = (lengths[..index].iter()).fold(0_u32, |sum, it| sum.saturating_add(*it));
        let copy = with_body_length(bytes, header, length).map_err(|_| DAMAGED)?;
        anydoc::to_markdown_bytes(&copy, Format::Doc).map_err(why)
    };
    let texts = [
        ("Headers and footers", 2, 3),
        ("Comments", 4, 5),
        ("Text boxes", 6, 8),
    ];
    for (title, from, end) in texts {
        if lengths[from..end].iter().any(|length| *length > 0) {
            let (before, with) = (text_before(from)?, text_before(end)?);
            let same = before.bytes().zip(with.bytes()).take_while(|(a, b)| a == b);
            let gained = &with[with.floor_char_boundary(same.count())..];
            to.add_section(title, gained.split("\n\n").map(str::to_owned));
        }
    }
    Ok(())
}

fn with_body_length(bytes: &[u8], mut header: WordHeader, length: u32) -> io::Result<Vec<u8>> {
    header[LENGTHS_AT..].fill(0);
    header[LENGTHS_AT..][..4].copy_from_slice(&length.to_le_bytes());
    let mut file = CompoundFile::open(Cursor::new(bytes.to_vec()))?;
    let mut stream = file.open_stream(WORD)?;
    stream.write_all(&header)?;
    stream.flush()?;
    drop(stream);
    Ok(file.into_inner().into_inner())
}

/// The kinds of a workbook's records, without the empty ones.
fn records(mut workbook: &[u8]) -> impl Iterator<Item = u16> {
    std::iter::from_fn(move || {
        loop {
            let ([a, b, c, d], rest) = workbook.split_first_chunk()?;
            let length = usize::from(u16::from_le_bytes([*c, *d]));
            workbook = rest.get(length..)?;
            // An empty text is its length and its flags.
            if length > 3 {
                return Some(u16::from_le_bytes([*a, *b]));
            }
        }
    })
}

/// It ends with the lengths of the body, the footnotes, the margins, nothing, the comments, the
/// endnotes, the text boxes and the margins' text boxes.
type WordHeader = [u8; LENGTHS_AT + 8 * 4];

const WORD: &str = "WordDocument";
/// `FibRgLw97.ccpText`.
const LENGTHS_AT: usize = 0x4c;
const HEADER: u16 = 0x14;
const FOOTER: u16 = 0x15;
const NOTE: u16 = 0x1c;
