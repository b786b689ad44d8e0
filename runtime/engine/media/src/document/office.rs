//! Reads ZIP-based office files. anydoc converts the body; this module adds the surrounding text
//! and counts non-text content.

use super::{DAMAGED, Document, TOO_LARGE, body, markdown};
use anydoc::Format;
use quick_xml::Reader;
use quick_xml::escape::resolve_predefined_entity;
use quick_xml::events::{BytesStart, Event};
use std::io::{Cursor, Read};
use zip::ZipArchive;

pub(super) fn read(bytes: &[u8], format: Format) -> Result<Document, String> {
    let (body, missing) = body::rewrite(bytes, XML_BYTES_MAX).unzip();
    let mut document = Document {
        text: markdown(body.as_deref().unwrap_or(bytes), format)?,
        left_out: Vec::new(),
    };
    // Use the original `OpenDocument` file, since the rewrite strips its comments.
    let is_open = matches!(format, Format::Odt | Format::Ods | Format::Odp);
    let bytes = body.as_deref().filter(|_| !is_open).unwrap_or(bytes);
    let mut archive = ZipArchive::new(Cursor::new(bytes)).map_err(|_| DAMAGED)?;
    let mut names: Vec<String> = archive.file_names().map(str::to_owned).collect();
    // `header10.xml` comes after `header9.xml`.
    names.sort_by(|one, other| (one.len(), one).cmp(&(other.len(), other)));
    let (mut found, mut room) = (Found::default(), XML_BYTES_MAX);
    for name in names.iter().filter(|name| has_margins(name)) {
        let mut xml = Vec::new();
        let part = archive.by_name(name).map_err(|_| DAMAGED)?;
        part.take(room + 1)
            .read_to_end(&mut xml)
            .map_err(|_| DAMAGED)?;
        room = room.checked_sub(xml.len() as u64).ok_or(TOO_LARGE)?;
        if found.scan(&xml, name.starts_with("xl/")).is_err() {
            document
                .left_out
                .push(format!("its damaged part {}", name.escape_debug()));
        }
    }
    let [headers, footers, comments, shapes] = found.texts;
    document.add_section("Headers", headers);
    document.add_section("Footers", footers);
    document.add_section("Comments", comments);
    document.add_section("Text boxes", shapes);
    let count = |is_meant: fn(&str) -> bool| names.iter().filter(|it| is_meant(it)).count();
    document.leave_out(count(is_picture), "picture");
    document.leave_out(count(|it| it.starts_with("xl/charts/chart")), "chart");
    document.leave_out(count(is_object), "embedded object");
    let missing = missing.unwrap_or_default();
    document.leave_out(missing.results, "formula result");
    document.leave_out(missing.symbols, "symbol");
    if found.has_hidden {
        document
            .left_out
            .push("hidden sheets, rows or columns".to_owned());
    }
    Ok(document)
}

fn has_margins(name: &str) -> bool {
    let beginnings = "word/header word/footer word/comments.xml xl/comments xl/drawings/drawing \
                      xl/worksheets/ xl/workbook.xml ppt/comments/ ppt/slides/slide \
                      styles.xml content.xml";
    name.ends_with(".xml") && beginnings.split(' ').any(|it| name.starts_with(it))
}

fn is_picture(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let ending = name.rsplit_once('.').map_or("", |(_, ending)| ending);
    let endings = [
        "png", "jpg", "jpeg", "gif", "bmp", "tif", "tiff", "webp", "emf", "wmf",
    ];
    endings.contains(&ending) && !name.contains("thumbnail")
}

fn is_object(name: &str) -> bool {
    let is_media = [".mp3", ".mp4", ".m4a", ".wav", ".mov"]
        .iter()
        .any(|it| name.ends_with(it));
    is_media
        || name.contains("/embeddings/oleObject")
        || name.starts_with("ObjectReplacements/Object")
}

/// The kind of a text outside the body.
#[derive(Clone, Copy, Debug)]
enum Section {
    Header,
    Footer,
    Comment,
    Shape,
}

impl Section {
    fn of_placeholder(element: &BytesStart<'_>) -> Option<Self> {
        match &*attribute(element, b"type")? {
            "hdr" => Some(Self::Header),
            "ftr" => Some(Self::Footer),
            _ => None,
        }
    }
}

#[derive(Debug, Default)]
struct Found {
    /// Indexed by [`Section`].
    texts: [Vec<String>; 4],
    has_hidden: bool,
}

#[derive(Debug)]
struct Open {
    section: Section,
    /// The nesting depth inside this element.
    depth: usize,
    /// The depth of the nested element whose content is being skipped.
    skipped: Option<usize>,
    text: String,
}

impl Found {
    fn scan(&mut self, xml: &[u8], is_sheet: bool) -> Result<(), quick_xml::Error> {
        let (mut reader, mut open) = (Reader::from_reader(xml), None::<Open>);
        // The section of the slide's current shape.
        let mut placeholder = None;
        reader.config_mut().expand_empty_elements = true;
        loop {
            match (reader.read_event()?, &mut open) {
                (Event::Eof, _) => return Ok(()),
                (Event::Start(element), None) => {
                    self.has_hidden |= is_hidden(&element);
                    match element.local_name().as_ref() {
                        b"sp" => placeholder = None,
                        b"ph" => placeholder = Section::of_placeholder(&element),
                        _ => {}
                    }
                    let shape = placeholder.or_else(|| is_sheet.then_some(Section::Shape));
                    open = Open::of(&element, shape);
                }
                (Event::End(_), Some(it)) if it.depth == 0 => {
                    let text = std::mem::take(&mut it.text);
                    let has_codes =
                        is_sheet && matches!(it.section, Section::Header | Section::Footer);
                    self.texts[it.section as usize].push(if has_codes {
                        without_codes(&text)
                    } else {
                        text
                    });
                    open = None;
                }
                (event, Some(it)) => it.take(event)?,
                (_, None) => {}
            }
        }
    }
}

impl Open {
    /// Matches elements by local name, since each program chooses its own prefixes.
    fn of(element: &BytesStart<'_>, shape: Option<Section>) -> Option<Self> {
        let section = match element.local_name().as_ref() {
            b"hdr" | b"header" | b"header-left" | b"header-first" | b"oddHeader"
            | b"evenHeader" | b"firstHeader" | b"header-decl" => Section::Header,
            b"ftr" | b"footer" | b"footer-left" | b"footer-first" | b"oddFooter"
            | b"evenFooter" | b"firstFooter" | b"footer-decl" => Section::Footer,
            b"comment" | b"cm" | b"annotation" => Section::Comment,
            b"txBody" => shape?,
            _ => return None,
        };
        // A comment's cell or author.
        let label = [b"ref".as_slice(), b"author"]
            .into_iter()
            .find_map(|it| attribute(element, it));
        Some(Self {
            section,
            depth: 0,
            skipped: None,
            text: label.map(|label| format!("{label}: ")).unwrap_or_default(),
        })
    }

    fn take(&mut self, event: Event<'_>) -> Result<(), quick_xml::Error> {
        let is_shown = self.skipped.is_none();
        if let Event::Start(element) = &event {
            self.depth += 1;
            let name = element.local_name();
            if is_shown && NO_TEXT.split(' ').any(|it| it.as_bytes() == name.as_ref()) {
                self.skipped = Some(self.depth);
            }
        } else if let Event::End(element) = &event {
            self.skipped.take_if(|depth| *depth == self.depth);
            self.depth -= 1;
            self.text += match element.local_name().as_ref() {
                _ if !is_shown || self.text.ends_with('\n') => "",
                b"p" | b"h" | b"br" | b"line-break" => "\n",
                b"tab" | b"s" => " ",
                b"creator" => ": ",
                _ => "",
            };
        } else if let (Event::Text(text), true) = (&event, is_shown) {
            let text = text.decode()?;
            // Line breaks between elements are only XML formatting.
            if !(text.contains('\n') && text.trim().is_empty()) {
                self.text += &text;
            }
        } else if let (Event::GeneralRef(reference), true) = (&event, is_shown) {
            self.text.extend(reference.resolve_char_ref()?);
            self.text += resolve_predefined_entity(&reference.decode()?).unwrap_or_default();
        }
        Ok(())
    }
}

pub(super) fn attribute(element: &BytesStart<'_>, name: &[u8]) -> Option<String> {
    let mut all = element.attributes().flatten();
    let found = all.find(|it| it.key.local_name().as_ref() == name)?;
    let value = String::from_utf8_lossy(&found.value);
    Some(quick_xml::escape::unescape(&value).ok()?.into_owned())
}

/// Whether this is a hidden sheet, row or column, which anydoc omits.
fn is_hidden(element: &BytesStart<'_>) -> bool {
    let has =
        |name, values: [&str; 2]| attribute(element, name).is_some_and(|it| values.contains(&&*it));
    match element.local_name().as_ref() {
        b"sheet" => has(b"state", ["hidden", "veryHidden"]),
        b"row" | b"col" => has(b"hidden", ["1", "true"]),
        _ => false,
    }
}

/// Strips the position, font and field codes from a sheet's header, as in
/// `&C&"Arial,Bold"&12Title`.
fn without_codes(text: &str) -> String {
    let (mut plain, mut characters) = (String::new(), text.chars().peekable());
    while let Some(character) = characters.next() {
        match (character == '&').then(|| characters.next()).flatten() {
            None => plain.push(character),
            Some('&') => plain.push('&'),
            Some('"') => drop(characters.find(|it| *it == '"')),
            Some('K') => drop(characters.nth(5)),
            Some('0'..='9') => while characters.next_if(char::is_ascii_digit).is_some() {},
            Some(_) => plain.push(' '),
        }
    }
    plain
}

/// Elements to skip: field codes, positions, dates, deleted text and duplicate text boxes.
const NO_TEXT: &str = "instrText delText posOffset align pctWidth pctHeight Fallback pPr rPh date \
                       date-string creator-initials sender-initials";
/// anydoc's own limit on the total size of a file's parts.
const XML_BYTES_MAX: u64 = 512 << 20;
