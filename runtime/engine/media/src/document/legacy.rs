//! Reads RTF and pre-2007 binary Office files.
//!
//! anydoc reads only the body, so a copy of the file is patched to move headers, footers and
//! comments into it.

use super::scripts::Script;
use super::{DAMAGED, Document, markdown, why};
use anydoc::Format;
use cfb::CompoundFile;
use memchr::memmem::find_iter;
use std::io::{self, Cursor, Read, Write};

pub(super) fn read(bytes: &[u8], format: Format) -> Result<Document, String> {
    if format == Format::Doc && has_impossible_list_count(bytes) == Some(true) {
        return Err(DAMAGED.to_owned());
    }
    let bytes = &match format == Format::Rtf {
        true => rtf_with_margins(&rtf_with_scripts(bytes)),
        false => bytes.to_vec(),
    };
    let mut document = Document {
        text: markdown(bytes, format)?,
        left_out: Vec::new(),
    };
    if let Some(header) = stream(bytes, WORD).and_then(|it| it.first_chunk().copied()) {
        add_word_scripts(bytes, &mut document)?;
        add_word_margins(bytes, header, &mut document)?;
    }
    if let Some(workbook) = stream(bytes, "Workbook") {
        let count = |kinds: &[u16]| {
            records(&workbook)
                .filter(|it| kinds.contains(&it.0))
                .count()
        };
        if records(&workbook).any(|it| it.0 == FONT && it.1.get(FONT_SCRIPT_AT) > Some(&0)) {
            document.left_out.push(FLATTENED.to_owned());
        }
        document.leave_out(count(&[NOTE]), "comment");
        if count(&[HEADER, FOOTER]) > 0 {
            document
                .left_out
                .push("the headers and footers of printed pages".to_owned());
        }
    }
    if format == Format::Ppt {
        document
            .left_out
            .push(format!("any comments, and {FLATTENED}"));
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

/// anydoc reserves memory for as many lists as a Word file claims to have, up to 64 GiB.
fn has_impossible_list_count(bytes: &[u8]) -> Option<bool> {
    let number = |bytes: &[u8], at: usize| {
        usize::try_from(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?)).ok()
    };
    let word = stream(bytes, WORD)?;
    let flags = *word.get(FLAGS_AT)?;
    if flags & ENCRYPTED != 0 || number(&word, LISTS_LENGTH_AT)? == 0 {
        return None;
    }
    let used = usize::from(flags & SECOND_TABLE != 0);
    let table = stream(bytes, TABLES[used]).or_else(|| stream(bytes, TABLES[1 - used]))?;
    let (at, length) = (
        number(&word, OVERRIDES_AT)?,
        number(&word, OVERRIDES_AT + 4)?,
    );
    Some(number(table.get(at..)?.get(..length)?, 0)? > bytes.len())
}

/// Turns header, footer and comment groups into paragraphs.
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
            // `\headerl` and similar apply to specific pages, but `\headery720` is a distance.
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

/// Replaces superscript and subscript digits and signs with their Unicode forms.
fn rtf_with_scripts(mut rest: &[u8]) -> Vec<u8> {
    let (mut all, mut script, mut outer) = (Vec::with_capacity(rest.len()), None, Vec::new());
    while let [first, after @ ..] = rest {
        let count = |from: usize, is: fn(&u8) -> bool| {
            from + after.iter().skip(from).take_while(|it| is(it)).count()
        };
        let mut length = 0;
        match first {
            b'{' => outer.push(script),
            b'}' => script = outer.pop().flatten(),
            b'\\' => {
                let word = count(0, u8::is_ascii_alphabetic);
                length = match after.first() {
                    Some(b'\'') => 3,
                    _ if word == 0 => 1,
                    _ => count(
                        word + usize::from(after.get(word) == Some(&b'-')),
                        u8::is_ascii_digit,
                    ),
                };
                let number = after
                    .get(word..length)
                    .and_then(|it| str::from_utf8(it).ok());
                let number = number.and_then(|it| it.parse::<i16>().ok()).unwrap_or(6);
                script = match &after[..word] {
                    b"up" => Script::of_offset(number),
                    b"dn" => Script::of_offset(number.saturating_neg()),
                    b"super" => Some(Script::Raised),
                    b"sub" => Some(Script::Lowered),
                    b"nosupersub" | b"plain" | b"footnote" | b"fldinst" | b"pict" => None,
                    _ => script,
                };
            }
            _ => {}
        }
        let token;
        (token, rest) = rest.split_at(rest.len().min(length + 1));
        let sign = if token == br"\u8722" {
            '−'
        } else {
            char::from(*first)
        };
        let is_alone = all.ends_with(b" ") && rest.starts_with(b"}") && first.is_ascii_alphabetic();
        match (script, script.and_then(|it| it.of_sign(sign))) {
            // The fallback character for older readers follows in the input.
            (_, Some(it)) if sign == '−' => all.extend(format!("\\u{}", u32::from(it)).bytes()),
            (_, Some(it)) => all.extend(format!("{{\\uc0\\u{} }}", u32::from(it)).bytes()),
            (Some(it), None) if is_alone => all.extend(it.apply(&sign.to_string()).bytes()),
            _ => all.extend(token),
        }
    }
    all
}

/// anydoc ignores superscripts but marks strikethrough, so a copy of the file swaps one property
/// for the other.
fn add_word_scripts(bytes: &[u8], to: &mut Document) -> Result<(), String> {
    let mut word = stream(bytes, WORD).unwrap_or_default();
    let mut raised = Vec::from_iter(find_iter(&word, RAISED).map(|at| (at, STRUCK)));
    let mut has_others = find_iter(&word, LOWERED).next().is_some();
    for at in find_iter(&word, MOVED) {
        if let [low, high, rest @ ..] = &word[at + MOVED.len()..] {
            match Script::of_offset(i16::from_le_bytes([*low, *high])) {
                Some(Script::Raised) if rest.starts_with(SIZED) && rest.len() >= 4 => {
                    raised.push((at, STRUCK_AND_PADDED));
                }
                other => has_others |= other.is_some(),
            }
        }
    }
    let is_struck = to.text.contains("~~");
    if is_struck && !raised.is_empty() || has_others {
        to.left_out.push(FLATTENED.to_owned());
    }
    if is_struck || raised.is_empty() {
        return Ok(());
    }
    for (at, struck) in raised {
        word[at..at + struck.len()].copy_from_slice(struck);
    }
    let text = markdown(
        &with_beginning(bytes, &word).map_err(|_| DAMAGED)?,
        Format::Doc,
    )?;
    let part = |(at, it): (usize, &str)| match at % 2 {
        0 => it.to_owned(),
        _ => Script::Raised.apply(&it.replace(['*', '\\'], "")),
    };
    to.text = text.split("~~").enumerate().map(part).collect();
    Ok(())
}

fn stream(bytes: &[u8], name: &str) -> Option<Vec<u8>> {
    let (mut file, mut all) = (CompoundFile::open(Cursor::new(bytes)).ok()?, Vec::new());
    file.open_stream(name).ok()?.read_to_end(&mut all).ok()?;
    Some(all)
}

/// A Word file stores its texts back to back, with their lengths in the header. Each is extracted
/// by extending the body over it and taking the added text.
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
    with_beginning(bytes, &header)
}

/// Copies a Word file, overwriting the start of its main stream.
fn with_beginning(bytes: &[u8], beginning: &[u8]) -> io::Result<Vec<u8>> {
    let mut file = CompoundFile::open(Cursor::new(bytes.to_vec()))?;
    let mut stream = file.open_stream(WORD)?;
    stream.write_all(beginning)?;
    stream.flush()?;
    drop(stream);
    Ok(file.into_inner().into_inner())
}

/// The types and contents of a workbook's non-empty records.
fn records(mut workbook: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        loop {
            let ([a, b, c, d], rest) = workbook.split_first_chunk()?;
            let length = usize::from(u16::from_le_bytes([*c, *d]));
            workbook = rest.get(length..)?;
            // An empty string still has a length and flags.
            if length > 3 {
                return Some((u16::from_le_bytes([*a, *b]), &rest[..length]));
            }
        }
    })
}

/// Ends with the lengths of the body, footnotes, headers, a reserved field, comments, endnotes,
/// text boxes and header text boxes.
type WordHeader = [u8; LENGTHS_AT + 8 * 4];

const WORD: &str = "WordDocument";
const TABLES: [&str; 2] = ["0Table", "1Table"];
/// The byte of `FibBase` with `fEncrypted` and `fWhichTblStm`.
const FLAGS_AT: usize = 0x0b;
const ENCRYPTED: u8 = 1;
const SECOND_TABLE: u8 = 2;
/// `lcbPlfLst` and `fcPlfLfo` in `FibRgFcLcb97`.
const LISTS_LENGTH_AT: usize = 0x2e6;
const OVERRIDES_AT: usize = 0x2ea;
/// `FibRgLw97.ccpText`.
const LENGTHS_AT: usize = 0x4c;
/// `sprmCIss` with its two values, and `sprmCFStrike`.
const RAISED: &[u8] = b"\x48\x2a\x01";
const LOWERED: &[u8] = b"\x48\x2a\x02";
const STRUCK: &[u8] = b"\x37\x08\x01";
/// `sprmCHpsPos` and `sprmCHps`, each with a two-byte operand. An empty `sprmCShd` pads their
/// replacement.
const MOVED: &[u8] = b"\x45\x48";
const SIZED: &[u8] = b"\x43\x4a";
const STRUCK_AND_PADDED: &[u8] = b"\x37\x08\x01\x71\xca\x02\0\0";
const FLATTENED: &str = "which digits are raised or lowered";
const FONT: u16 = 0x31;
/// `Font.sss`.
const FONT_SCRIPT_AT: usize = 8;
const HEADER: u16 = 0x14;
const FOOTER: u16 = 0x15;
const NOTE: u16 = 0x1c;
