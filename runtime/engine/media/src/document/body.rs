//! Rewrites the parts of an office file's body that anydoc would get wrong.
//!
//! - It merges `OpenDocument` comments into the surrounding sentence.
//! - It flattens superscripts and subscripts.
//! - It drops Word's symbols and non-breaking hyphens, turning 3×4 into 34.
//! - It shows a blank or zero for formulas saved without a computed result.

use super::office::attribute;
use super::scripts::Script;
use quick_xml::Reader;
use quick_xml::escape::escape;
use quick_xml::events::{BytesStart, Event};
use std::collections::BTreeMap;
use std::io::{Cursor, Read, Write};
use std::ops::Range;
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipArchive, ZipWriter};

/// Far beyond anydoc's own nesting limit.
const DEPTH_MAX: usize = 4_096;

/// The Symbol font's characters, starting at 0x20 and at 0xa0.
const SYMBOLS: [&str; 2] = [
    " !∀#∃%&∋()∗+,−./0123456789:;<=>?≅ΑΒΧΔΕΦΓΗΙϑΚΛΜΝΟΠΘΡΣΤΥςΩΞΨΖ[∴]⊥_‾\
     αβχδεφγηιϕκλμνοπθρστυϖωξψζ{|}∼",
    "€ϒ′≤⁄∞ƒ♣♦♥♠↔←↑→↓°±″≥×∝∂•÷≠≡≈…⏐⎯↵ℵℑℜ℘⊗⊕∅∩∪⊃⊇⊄⊂⊆∈∉∠∇®©™∏√⋅¬∧∨⇔⇐⇑⇒⇓◊⟨®©™∑",
];

/// Counts the content missing from a rewritten file.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Missing {
    pub(super) results: usize,
    pub(super) symbols: usize,
}

/// Returns the rewritten file, or `None` if nothing needs changing or the parts exceed `most`
/// bytes, which anydoc reports itself.
pub(super) fn rewrite(file: &[u8], mut most: u64) -> Option<(Vec<u8>, Missing)> {
    let mut archive = ZipArchive::new(Cursor::new(file)).ok()?;
    let mut names = Vec::from_iter(archive.file_names().map(str::to_owned));
    names.retain(|it| [".xml", "html", ".htm"].iter().any(|end| it.ends_with(end)));
    names.sort_by_key(|it| !it.ends_with("styles.xml") && !it.ends_with("workbook.xml"));
    let (mut editor, mut changed) = (Editor::default(), BTreeMap::new());
    for name in names {
        let mut xml = Vec::new();
        if let Ok(part) = archive.by_name(&name) {
            part.take(most + 1).read_to_end(&mut xml).ok()?;
        }
        most = most.checked_sub(xml.len() as u64)?;
        changed.extend(editor.edit(&xml).map(|it| (name, it)));
    }
    changed.first_key_value()?;
    let mut copy = ZipWriter::new(Cursor::new(Vec::new()));
    let stored = SimpleFileOptions::DEFAULT.compression_method(CompressionMethod::Stored);
    for index in 0..archive.len() {
        let part = archive.by_index_raw(index).ok()?;
        match changed.get(part.name()) {
            Some(xml) => {
                copy.start_file(part.name(), stored).ok()?;
                copy.write_all(xml).ok()?;
            }
            None => copy.raw_copy_file(part).ok()?,
        }
    }
    Some((copy.finish().ok()?.into_inner(), editor.missing))
}

#[derive(Debug, Default)]
struct Editor {
    /// The superscript and subscript styles, and the style currently being defined.
    styles: BTreeMap<String, Script>,
    style: Option<String>,
    /// The script in effect inside each open element.
    open: Vec<Option<Script>>,
    cell: Option<Cell>,
    /// Whether the workbook marks its saved results as not computed.
    is_uncomputed: bool,
    missing: Missing,
}

/// A cell for which no value has been seen yet.
#[derive(Debug)]
struct Cell {
    from: usize,
    /// The XML around the formula if the cell is replaced.
    around: (String, String),
    /// The formula, XML-escaped.
    formula: Option<String>,
    is_in_formula: bool,
}

impl Editor {
    /// Returns the edited part, or `None` if it is malformed or needs no changes.
    fn edit(&mut self, xml: &[u8]) -> Option<Vec<u8>> {
        // The reader's offsets exclude the byte order mark.
        let xml = xml.strip_prefix(b"\xef\xbb\xbf").unwrap_or(xml);
        let (mut reader, mut kept, mut from) = (Reader::from_reader(xml), Vec::new(), 0);
        reader.config_mut().expand_empty_elements = true;
        (self.open, self.style, self.cell) = (Vec::new(), None, None);
        while self.open.len() < DEPTH_MAX {
            let position = |it: &Reader<&[u8]>| usize::try_from(it.buffer_position()).ok();
            let (at, event) = (position(&reader)?, reader.read_event().ok()?);
            if matches!(event, Event::Eof) {
                return Some([&kept, xml.get(from..).filter(|_| from > 0)?].concat());
            }
            let change = if let Event::Start(it) = &event
                && it.name().as_ref() == b"office:annotation"
            {
                reader.read_to_end(it.name()).ok()?;
                Some((at..position(&reader)?, String::new()))
            } else {
                self.on_event(&event, at..position(&reader)?, xml)
            };
            if let Some((place, text)) = change.filter(|it| it.0.start >= from) {
                kept.extend([xml.get(from..place.start)?, text.as_bytes()].concat());
                from = place.end;
            }
        }
        None
    }

    fn on_event(
        &mut self,
        event: &Event<'_>,
        place: Range<usize>,
        xml: &[u8],
    ) -> Option<(Range<usize>, String)> {
        if let Event::Start(element) = event {
            self.on_style(element);
            self.on_cell(element, place.start);
            return Some((place.start..place.start, self.text_for(element)?));
        } else if let Event::End(element) = event {
            self.open.pop();
            let name = element.local_name();
            self.style.take_if(|_| name.as_ref() == b"style");
            let cell = (self.cell).take_if(|_| matches!(name.as_ref(), b"c" | b"table-cell"))?;
            let ((before, after), formula) = (cell.around, cell.formula?);
            self.missing.results += 1;
            // A shared formula is only stored in its first cell.
            let formula = if formula.is_empty() { "…" } else { &formula };
            return Some((cell.from..place.end, format!("{before}={formula}{after}")));
        } else if matches!(event, Event::Text(_) | Event::GeneralRef(_)) {
            let text = str::from_utf8(xml.get(place.clone())?).ok()?;
            match &mut self.cell {
                Some(it) if it.is_in_formula => it.formula.get_or_insert_default().push_str(text),
                Some(_) if self.is_uncomputed && text == "0" => {}
                Some(_) if !text.trim().is_empty() => self.cell = None,
                Some(_) | None => {}
            }
            let script = (*self.open.last()?).filter(|_| matches!(event, Event::Text(_)))?;
            return Some((place, script.apply(text)));
        }
        None
    }

    /// Converts a character that Word stores as a separate element into a text element.
    fn text_for(&mut self, element: &BytesStart<'_>) -> Option<String> {
        let character = match element.name().as_ref() {
            b"w:noBreakHyphen" => '-',
            b"w:sym" => symbol(element).unwrap_or_else(|| {
                self.missing.symbols += 1;
                char::REPLACEMENT_CHARACTER
            }),
            _ => return None,
        };
        let script = self.open.last().copied().flatten();
        let character = script
            .and_then(|it| it.of_sign(character))
            .unwrap_or(character);
        Some(format!("<w:t>{}</w:t>", escape(character.to_string())))
    }

    fn on_style(&mut self, element: &BytesStart<'_>) {
        let value = |name: &[u8]| attribute(element, name);
        let styled = |name| self.styles.get(&value(name)?).copied();
        // The script, and how many ancestor levels it applies to.
        let found = match element.local_name().as_ref() {
            b"sup" if element.name().prefix().is_none() => Some((Some(Script::Raised), 0)),
            b"sub" if element.name().prefix().is_none() => Some((Some(Script::Lowered), 0)),
            b"span" => styled(b"style-name").map(|it| (Some(it), 0)),
            b"note" | b"instrText" | b"drawing" | b"pict" => Some((None, 0)),
            b"rPr" => value(b"baseline").map(|it| (script_of(&it), 1)),
            b"text-properties" => value(b"text-position").map(|it| (script_of(&it), 0)),
            b"vertAlign" => value(b"val").map(|it| (script_of(&it), 2)),
            b"position" => value(b"val").and_then(|it| Some((Some(of_offset(&it)?), 2))),
            b"rStyle" => Some((styled(b"val"), 2)),
            b"style" => {
                self.style = value(b"styleId").or_else(|| value(b"name"));
                None
            }
            _ => None,
        };
        self.open.push(self.open.last().copied().flatten());
        if let Some((script, levels)) = found {
            self.styles.extend(self.style.clone().zip(script));
            let from = self.open.len().saturating_sub(levels + 1);
            self.open[from..].fill(script);
        }
    }

    fn on_cell(&mut self, element: &BytesStart<'_>, from: usize) {
        let has = |name: &[u8]| attribute(element, name);
        let tag = || String::from_utf8_lossy(element.name().as_ref()).into_owned();
        let cell = |around, formula| Cell {
            from,
            around,
            formula,
            is_in_formula: false,
        };
        match (element.local_name().as_ref(), &mut self.cell) {
            // This formula type may have an empty string as its valid result.
            (b"c", _) if has(b"t").is_some_and(|it| it == "str") => self.cell = None,
            (b"c", _) => {
                let tag = tag();
                let prefix = tag.trim_end_matches('c');
                let place = has(b"r").map(|it| format!(" r=\"{}\"", escape(it)));
                let place = place.unwrap_or_default();
                let before = format!("<{tag}{place} t=\"inlineStr\"><{prefix}is><{prefix}t>");
                let after = format!("</{prefix}t></{prefix}is></{tag}>");
                self.cell = Some(cell((before, after), None));
            }
            (b"calcPr", _) => {
                self.is_uncomputed = has(b"fullCalcOnLoad").is_some_and(|it| it == "1")
            }
            (b"f", Some(it)) => (it.formula, it.is_in_formula) = (Some(String::new()), true),
            (b"v", Some(it)) => it.is_in_formula = false,
            (b"table-cell", _) => {
                let formula = has(b"formula").filter(|_| has(b"value-type").is_none());
                self.cell = formula.map(|it| {
                    let before = format!("<{}><text:p>", String::from_utf8_lossy(element));
                    let formula = escape(it.split_once('=').map_or(&*it, |it| it.1));
                    let around = (before, format!("</text:p></{}>", tag()));
                    cell(around, Some(formula.into_owned()))
                });
            }
            _ => self.cell = None,
        }
    }
}

fn symbol(element: &BytesStart<'_>) -> Option<char> {
    let code = u32::from_str_radix(&attribute(element, b"char")?, 16).ok()?;
    if attribute(element, b"font")? == "Symbol" {
        let at = usize::try_from(code & 0x7f).ok()?.checked_sub(0x20)?;
        return SYMBOLS[usize::from(code & 0x80 != 0)].chars().nth(at);
    }
    char::from_u32(code).filter(|_| (0x100..0xe000).contains(&code))
}

fn of_offset(half_points: &str) -> Option<Script> {
    Script::of_offset(half_points.parse().ok()?)
}

/// Parses a keyword or a baseline offset such as `-25000` or `33% 58%`.
fn script_of(position: &str) -> Option<Script> {
    let height = position.split(['%', ' ']).next()?.parse().unwrap_or(0.0);
    if position.starts_with("super") || height > 0.0 {
        Some(Script::Raised)
    } else {
        (position.starts_with("sub") || height < 0.0).then_some(Script::Lowered)
    }
}
