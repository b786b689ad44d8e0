//! Takes the comments out of an `OpenDocument` file. They stand inside its paragraphs, so anydoc
//! would run their author, date and text into the sentence around them.

use quick_xml::Reader;
use quick_xml::events::Event;
use std::io::{Cursor, Read, Write};
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipArchive, ZipWriter};

const CONTENT: &str = "content.xml";

/// A copy of the file without comments. Nothing if it has none, or if its content is damaged or
/// longer than `most` bytes: the reader of the body reports that.
pub(super) fn remove(file: &[u8], most: u64) -> Option<Vec<u8>> {
    let mut archive = ZipArchive::new(Cursor::new(file)).ok()?;
    let mut xml = Vec::new();
    let mut content = archive.by_name(CONTENT).ok()?.take(most + 1);
    content.read_to_end(&mut xml).ok()?;
    drop(content);
    if xml.len() as u64 > most {
        return None;
    }
    let xml = without_comments(&xml)?;
    let mut copy = ZipWriter::new(Cursor::new(Vec::new()));
    for index in 0..archive.len() {
        let part = archive.by_index_raw(index).ok()?;
        if part.name() != CONTENT {
            copy.raw_copy_file(part).ok()?;
        }
    }
    let stored = SimpleFileOptions::DEFAULT.compression_method(CompressionMethod::Stored);
    copy.start_file(CONTENT, stored).ok()?;
    copy.write_all(&xml).ok()?;
    Some(copy.finish().ok()?.into_inner())
}

fn without_comments(xml: &[u8]) -> Option<Vec<u8>> {
    // The reader's positions do not count a byte order mark.
    let xml = xml.strip_prefix(b"\xef\xbb\xbf").unwrap_or(xml);
    let (mut reader, mut kept, mut from) = (Reader::from_reader(xml), Vec::new(), 0);
    loop {
        let at = usize::try_from(reader.buffer_position()).ok()?;
        let event = reader.read_event().ok()?;
        if matches!(event, Event::Eof) {
            kept.extend_from_slice(xml.get(from..).filter(|_| from > 0)?);
            return Some(kept);
        }
        if let Event::Start(element) = event
            && element.name().as_ref() == b"office:annotation"
        {
            reader.read_to_end(element.name()).ok()?;
            kept.extend_from_slice(xml.get(from..at)?);
            from = usize::try_from(reader.buffer_position()).ok()?;
        }
    }
}
