//! Documents that people attach. An input that begins with `ZIP` lists the files of an office file.

use crate::{pack, unpack};
use std::fs;
use std::io::{Cursor, Read, Write};
use zip::write::SimpleFileOptions;
use zip::{CompressionMethod, ZipArchive, ZipWriter};

const SAMPLES: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../runtime/engine/media/samples"
);
const TEXT_BYTES_MAX: usize = 1_000;

pub(crate) fn run(bytes: &[u8]) -> bool {
    let zipped = bytes.strip_prefix(b"ZIP").and_then(zip);
    let read = media::read_document(zipped.as_deref().unwrap_or(bytes), TEXT_BYTES_MAX);
    read.inspect(|it| assert!(it.text.len() <= TEXT_BYTES_MAX))
        .is_ok()
}

fn zip(files: &[u8]) -> Option<Vec<u8>> {
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    let stored = SimpleFileOptions::default().compression_method(CompressionMethod::Stored);
    for (name, content) in unpack(files) {
        archive
            .start_file(str::from_utf8(name).ok()?, stored)
            .ok()?;
        archive.write_all(content).ok()?;
    }
    Some(archive.finish().ok()?.into_inner())
}

/// The text files of an office file, without the large ones that only describe its looks.
fn unzip(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut archive = ZipArchive::new(Cursor::new(bytes)).ok()?;
    let mut files = Vec::new();
    for at in 0..archive.len() {
        let (mut file, mut text) = (archive.by_index(at).ok()?, String::new());
        let looks = ["theme", "slideLayout", "settings"];
        let is_needed = !looks.iter().any(|it| file.name().contains(it));
        if is_needed && file.read_to_string(&mut text).is_ok() {
            files.push((file.name().to_owned(), text));
        }
    }
    let files = pack(files.iter().map(|(name, text)| (&**name, text.as_bytes())));
    Some([b"ZIP".to_vec(), files].concat())
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let office = [
        "doc", "docx", "odp", "ods", "odt", "pptx", "rtf", "xls", "xlsx",
    ];
    let others = ["letter.pdf", "more/standard-fonts.pdf"].map(str::to_owned);
    let names = office
        .map(|it| format!("more/margins.{it}"))
        .into_iter()
        .chain(others);
    let files = names.map(|it| fs::read(format!("{SAMPLES}/{it}")).expect("a sample"));
    let mut seeds = Vec::from_iter(files.map(|it| unzip(&it).unwrap_or(it)));
    seeds.push(b"name;price\r\nK\xe4se;3\r\n".to_vec());
    seeds
}
