//! Makes the text of Chinese, Japanese and Korean standard fonts readable.
//!
//! Such a font names a predefined encoding and has no `ToUnicode` map, and pdf-inspector drops its
//! text. So the document is changed: its strings become UTF-16, and the font gets a map for that.

use encoding_rs::{BIG5, EUC_JP, EUC_KR, Encoding, GB18030, SHIFT_JIS, UTF_8, UTF_16BE};
use lopdf::content::Content;
use lopdf::{Dictionary, Document, Object, ObjectId, Stream, StringFormat};
use std::collections::{BTreeMap, BTreeSet};

/// The encodings of such fonts by their names in a page; nothing for one that is not known here.
type Fonts = BTreeMap<Vec<u8>, Option<&'static Encoding>>;

/// What became of a document's fonts.
#[derive(Debug, Default)]
pub(super) struct Repair {
    pub(super) is_changed: bool,
    /// The pages that show text in an encoding that is not known here.
    pub(super) unreadable: BTreeSet<u32>,
}

pub(super) fn repair(pdf: &mut Document) -> Repair {
    let (mut repair, mut seen) = (Repair::default(), Seen::default());
    for (number, page) in pdf.get_pages() {
        let fonts = predefined(pdf.get_page_fonts(page).unwrap_or_default());
        let mut is_readable = true;
        if !fonts.is_empty() {
            let (content, is_whole) = transcode(&pdf.get_page_content(page), &fonts);
            // Pages may share a stream, so each gets one of its own.
            let stream = pdf.add_object(Stream::new(Dictionary::new(), content));
            if let Ok(page) = pdf.get_dictionary_mut(page) {
                page.set("Contents", stream);
            }
            (repair.is_changed, is_readable) = (true, is_whole);
        }
        for form in x_objects(pdf, page, b"Form", &mut seen) {
            if let Some(is_whole) = repair_form(pdf, form, &fonts) {
                repair.is_changed = true;
                is_readable &= is_whole;
            }
        }
        repair.unreadable.extend((!is_readable).then_some(number));
    }
    if repair.is_changed {
        let map = pdf.add_object(Stream::new(Dictionary::new(), identity_map().into_bytes()));
        pdf.objects
            .values_mut()
            .for_each(|object| add_map(object, map));
    }
    repair
}

/// Nothing if the form has no such font; else whether all its text is readable now.
fn repair_form(pdf: &mut Document, form: ObjectId, of_page: &Fonts) -> Option<bool> {
    let stream = pdf.get_object(form).ok()?.as_stream().ok()?;
    let own = within(pdf, &stream.dict, b"Resources").and_then(|it| within(pdf, it, b"Font"));
    let own = own.map(|fonts| {
        let named = fonts.iter().map(|(name, _)| name);
        let named = named.filter_map(|name| Some((name.clone(), within(pdf, fonts, name)?)));
        predefined(named.collect())
    });
    let fonts = Some(own.as_ref().unwrap_or(of_page)).filter(|it| !it.is_empty())?;
    let (content, is_whole) = transcode(&stream.get_plain_content().ok()?, fonts);
    pdf.get_object_mut(form)
        .ok()?
        .as_stream_mut()
        .ok()?
        .set_plain_content(content);
    Some(is_whole)
}

fn within<'a>(pdf: &'a Document, dictionary: &'a Dictionary, key: &[u8]) -> Option<&'a Dictionary> {
    dictionary.get_deref(key, pdf).ok()?.as_dict().ok()
}

/// The objects that were looked at. All pages may share one list of pictures.
pub(super) type Seen = BTreeSet<ObjectId>;

/// The pictures or the forms that a page and its forms list, without those that were seen before.
pub(super) fn x_objects(
    pdf: &Document,
    page: ObjectId,
    subtype: &[u8],
    seen: &mut Seen,
) -> Vec<ObjectId> {
    let (own, shared) = pdf.get_page_resources(page).unwrap_or_default();
    let shared = shared.into_iter().filter(|id| seen.insert(*id));
    let shared = shared.filter_map(|id| pdf.get_dictionary(id).ok());
    let mut resources: Vec<&Dictionary> = own.into_iter().chain(shared).collect();
    let mut found = Vec::new();
    while let Some(next) = resources.pop() {
        let list = next.get(b"XObject").and_then(Object::as_reference);
        if list.is_ok_and(|id| !seen.insert(id)) {
            continue;
        }
        let objects = within(pdf, next, b"XObject").into_iter().flatten();
        let objects = objects.filter_map(|(_, it)| it.as_reference().ok());
        for id in objects.filter(|id| seen.insert(*id)) {
            if let Ok(stream) = pdf.get_object(id).and_then(Object::as_stream) {
                found.extend((name(&stream.dict, b"Subtype") == Some(subtype)).then_some(id));
                resources.extend(within(pdf, &stream.dict, b"Resources"));
            }
        }
    }
    found
}

pub(super) fn name<'a>(dictionary: &'a Dictionary, key: &[u8]) -> Option<&'a [u8]> {
    dictionary.get(key).and_then(Object::as_name).ok()
}

fn predefined(fonts: BTreeMap<Vec<u8>, &Dictionary>) -> Fonts {
    let named = fonts
        .into_iter()
        .filter_map(|(name, font)| Some((name, cmap_of(font)?)));
    named
        .map(|(name, cmap)| (name, encoding_of(cmap)))
        .collect()
}

/// The name of a composite font's predefined encoding, unless the font has a map.
fn cmap_of(font: &Dictionary) -> Option<&str> {
    let is_unmapped = name(font, b"Subtype")? == b"Type0" && !font.has(b"ToUnicode");
    let cmap = std::str::from_utf8(name(font, b"Encoding")?).ok()?;
    (is_unmapped && !cmap.starts_with("Identity")).then_some(cmap)
}

fn encoding_of(cmap: &str) -> Option<&'static Encoding> {
    let has = |parts: &[&str]| parts.iter().any(|part| cmap.contains(part));
    let known = [
        (has(&["UCS2", "UTF16"]), UTF_16BE),
        (has(&["UTF8"]), UTF_8),
        (has(&["RKSJ"]), SHIFT_JIS),
        (has(&["B5"]), BIG5),
        (has(&["GB-EUC", "GBpc-EUC", "GBK"]), GB18030),
        (has(&["KSC-EUC", "KSCpc-EUC", "UHC"]), EUC_KR),
        (cmap.starts_with("EUC-"), EUC_JP),
    ];
    known
        .into_iter()
        .find(|(is_it, _)| *is_it)
        .map(|(_, encoding)| encoding)
}

/// A content stream with the strings of these fonts in UTF-16, and whether all of them are.
fn transcode(content: &[u8], fonts: &Fonts) -> (Vec<u8>, bool) {
    if fonts.values().all(|it| *it == Some(UTF_16BE)) {
        return (content.to_vec(), true);
    }
    let Ok(mut parsed) = Content::decode(content) else {
        return (content.to_vec(), false);
    };
    let (mut font, mut saved, mut is_whole) = (None, Vec::new(), true);
    for operation in &mut parsed.operations {
        match (&*operation.operator, font) {
            ("q", _) => saved.push(font),
            ("Q", _) => font = saved.pop().flatten(),
            ("Tf", _) => {
                let name = operation.operands.first().and_then(|it| it.as_name().ok());
                font = name.and_then(|name| fonts.get(name).copied());
            }
            ("Tj" | "TJ" | "'" | "\"", Some(Some(encoding))) => {
                operation
                    .operands
                    .iter_mut()
                    .for_each(|it| to_utf_16(it, encoding));
            }
            ("Tj" | "TJ" | "'" | "\"", Some(None)) => is_whole = false,
            _ => {}
        }
    }
    parsed
        .encode()
        .map_or_else(|_| (content.to_vec(), false), |encoded| (encoded, is_whole))
}

fn to_utf_16(operand: &mut Object, encoding: &'static Encoding) {
    if let Object::Array(parts) = operand {
        parts.iter_mut().for_each(|part| to_utf_16(part, encoding));
    } else if let Object::String(bytes, format) = operand {
        let (text, _) = encoding.decode_without_bom_handling(bytes);
        (*bytes, *format) = (
            text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            StringFormat::Hexadecimal,
        );
    }
}

/// A font may stand anywhere, also within the dictionary of a page.
fn add_map(object: &mut Object, map: ObjectId) {
    let dictionary = if let Object::Stream(stream) = object {
        &mut stream.dict
    } else if let Object::Dictionary(dictionary) = object {
        dictionary
    } else {
        return;
    };
    if cmap_of(dictionary).and_then(encoding_of).is_some() {
        dictionary.set("Encoding", "Identity-H");
        dictionary.set("ToUnicode", map);
        // With a collection's name, the codes would be taken for its glyphs.
        dictionary.remove(b"DescendantFonts");
    }
    dictionary
        .iter_mut()
        .for_each(|(_, inner)| add_map(inner, map));
}

/// Each code of two bytes is the character of that number. A range may vary only in its last byte.
fn identity_map() -> String {
    let rows = (0..=0xff_u8).filter(|row| !(0xd8..=0xdf).contains(row));
    let ranges = rows.map(|row| {
        format!("1 beginbfrange <{row:02X}00> <{row:02X}FF> <{row:02X}00> endbfrange\n")
    });
    let ranges: String = ranges.collect();
    format!("begincmap\n1 begincodespacerange <0000> <FFFF> endcodespacerange\n{ranges}endcmap\n")
}
