//! Splits concatenated audio files and repairs WAV length fields.
//!
//! Some apps append each take or sentence to one file. A reader stops at the length in the first
//! header, so each part is opened separately. MP3 frames need no splitting.

use bytes::Bytes;
use memchr::memmem::{find, find_iter};

/// Splits a recording into its files, in order.
pub(super) fn split(bytes: &Bytes) -> Result<Vec<Bytes>, String> {
    let mut starts = headers(bytes)?;
    starts.sort_unstable();
    let (mut files, mut from) = (Vec::new(), 0);
    for start in starts.into_iter().chain([bytes.len()]) {
        // A tag belongs to the file that follows it, and its cover art may contain any bytes.
        if start > from + tags_length(&bytes[from..]) || start == bytes.len() {
            files.extend(split_frames(bytes.slice(from..start)));
            from = start;
        }
    }
    if files.len() > FILES_MAX {
        return Err(too_many());
    }
    Ok(files)
}

/// Tests whether the bytes start with a file header.
type IsHeader = fn(&[u8]) -> bool;

/// Finds file start offsets. Each signature is long enough not to match audio by chance.
fn headers(bytes: &[u8]) -> Result<Vec<usize>, String> {
    let kinds: [(&[u8], usize, IsHeader); 8] = [
        (b"WAVE", 8, |file| file.starts_with(b"RIFF")),
        (b"AIF", 8, |file| file.starts_with(b"FORM")),
        (b"caff\0\x01\0\0", 0, |_| true),
        (b"fLaC", 0, |file| {
            matches!(file, [_, _, _, _, 0 | 0x80, 0, 0, 34, ..])
        }),
        (b"ftyp", 4, |file| file.starts_with(&[0; 3])),
        (b"\x1a\x45\xdf\xa3", 0, is_matroska),
        (b"OggS\0\x02\0\0\0\0\0\0\0\0", 0, |_| true),
        (b"ID3", 0, is_tagged_sound),
    ];
    let mut starts = Vec::new();
    for (magic, offset, is_header) in kinds {
        let found = find_iter(bytes, magic).filter_map(|at| at.checked_sub(offset));
        let found = found.filter(|at| is_header(&bytes[*at..]));
        starts.extend(found.take(FILES_MAX + 1));
    }
    if starts.len() > FILES_MAX {
        return Err(too_many());
    }
    // An Ogg file starts with the first pages of all its streams, back to back.
    let next_pages: Vec<usize> = (starts.iter())
        .filter_map(|at| Some(at + ogg_page_length(&bytes[*at..])?))
        .collect();
    starts.retain(|at| !next_pages.contains(at) && !is_embedded_flac(bytes, *at));
    Ok(starts)
}

/// Ogg, Matroska and CAF embed the FLAC stream header in their own headers.
fn is_embedded_flac(bytes: &[u8], at: usize) -> bool {
    let before = &bytes[at.saturating_sub(EMBEDDED_WITHIN)..at];
    let is_announced = [&b"\x7fFLAC"[..], b"A_FLAC", b"kuki"]
        .iter()
        .any(|it| find(before, it).is_some());
    bytes[at..].starts_with(b"fLaC") && is_announced
}

fn is_matroska(file: &[u8]) -> bool {
    let header = &file[..file.len().min(64)];
    find(header, b"webm").is_some() || find(header, b"matroska").is_some()
}

/// WAV and AIFF also carry ID3 tags in a chunk, but no frame follows them.
fn is_tagged_sound(file: &[u8]) -> bool {
    let after = tag_length(file).and_then(|length| file.get(length..));
    after.is_some_and(|it| is_frame(it) || it.starts_with(b"fLaC"))
}

fn is_frame(bytes: &[u8]) -> bool {
    matches!(bytes, [0xff, 0xe0..=0xfe, ..])
}

fn ogg_page_length(page: &[u8]) -> Option<usize> {
    let count = usize::from(*page.strip_prefix(b"OggS")?.get(22)?);
    let body: usize = page
        .get(27..27 + count)?
        .iter()
        .map(|it| usize::from(*it))
        .sum();
    Some(27 + count + body)
}

/// The length of the leading ID3 tag.
fn tag_length(bytes: &[u8]) -> Option<usize> {
    let [b'I', b'D', b'3', 2..=4, 0, flags, size @ ..] = *bytes.first_chunk::<10>()? else {
        return None;
    };
    let seven_bits = |sum: usize, byte: u8| (byte < 0x80).then(|| sum << 7 | usize::from(byte));
    let footer = if flags & 0x10 == 0 { 0 } else { 10 };
    Some(10 + size.into_iter().try_fold(0, seven_bits)? + footer)
}

fn tags_length(bytes: &[u8]) -> usize {
    let mut length = 0;
    while let Some(more) = bytes.get(length..).and_then(tag_length) {
        length += more;
    }
    length
}

/// Splits off frames that trail a WAV file, and splits AAC at rate or channel changes.
fn split_frames(mut file: Bytes) -> Vec<Bytes> {
    let mut files = Vec::new();
    let mut at = chunks(&file).last().map_or(0, |last| last.end());
    if at > 0
        && file.get(at..).is_some_and(is_frame)
        && riff_end(&file) == Some(at)
        && has_data(&file)
    {
        files.push(file.split_to(at));
    }
    at = tags_length(&file);
    let mut format = None;
    while let Some([0xff, 0xf0 | 0xf1 | 0xf8 | 0xf9, a, b, c, d, ..]) = file.get(at..) {
        let this = (a & 0xfd, b & 0xc0);
        let length = usize::from(b & 3) << 11 | usize::from(*c) << 3 | usize::from(d >> 5);
        if format.replace(this).is_some_and(|before| before != this) && files.len() <= FILES_MAX {
            files.push(file.split_to(at));
            at = 0;
        }
        at += length.max(1);
    }
    files.push(file);
    files
}

/// A chunk of a WAV file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Chunk {
    pub(super) name: [u8; 4],
    /// The offset of the chunk's payload.
    pub(super) body: usize,
    length: usize,
}

impl Chunk {
    const fn end(self) -> usize {
        self.body.saturating_add(self.length.next_multiple_of(2))
    }
}

/// Iterates over WAV chunks up to the first invalid one. Empty for other formats.
pub(super) fn chunks(file: &[u8]) -> impl Iterator<Item = Chunk> {
    let chunk_at = |at: usize| {
        let (name, rest) = file.get(at..)?.split_first_chunk::<4>()?;
        let length = u32::from_le_bytes(*rest.first_chunk()?) as usize;
        let is_named = name
            .iter()
            .all(|it| it.is_ascii_alphanumeric() || b" _".contains(it));
        // Only the data chunk may declare a length past the end of the file.
        let fits = name == b"data" || length <= file.len() - at - 8;
        (is_named && fits).then_some(Chunk {
            name: *name,
            body: at + 8,
            length,
        })
    };
    let first = riff_end(file).and_then(|_| chunk_at(12));
    std::iter::successors(first, move |chunk| chunk_at(chunk.end()))
}

/// The end offset declared in the WAV header.
fn riff_end(file: &[u8]) -> Option<usize> {
    let (length, rest) = file.strip_prefix(b"RIFF")?.split_first_chunk()?;
    let length = u32::from_le_bytes(*length) as usize;
    rest.starts_with(b"WAVE").then(|| length.saturating_add(8))
}

fn has_data(file: &[u8]) -> bool {
    chunks(file).any(|chunk| chunk.name == *b"data" && chunk.length > 0)
}

/// Corrects the lengths in a WAV header. A recorder that streams or loses power leaves them at
/// zero, at the maximum or at a stale value.
pub(super) fn with_true_length(file: &Bytes) -> Bytes {
    let mut from_data = chunks(file).skip_while(|chunk| chunk.name != *b"data");
    let Some(data) = from_data.next() else {
        return file.clone();
    };
    let rest = file.get(data.body.saturating_add(data.length)..);
    let is_ended =
        |rest: &[u8]| rest.len() <= 1 || tag_length(rest).is_some() || rest.starts_with(b"TAG");
    let is_true = from_data.next().is_some() || rest.is_some_and(is_ended);
    if is_true && riff_end(file) >= Some(data.body + data.length) {
        return file.clone();
    }
    let length = if is_true {
        data.length
    } else {
        file.len() - data.body
    };
    let mut repaired = file.to_vec();
    for (at, length) in [(4, data.body + length - 8), (data.body - 4, length)] {
        let length = u32::try_from(length).unwrap_or(u32::MAX);
        repaired[at..at + 4].copy_from_slice(&length.to_le_bytes());
    }
    repaired.into()
}

fn too_many() -> String {
    format!(
        "the recording was joined from more than {FILES_MAX} files. Convert it to a single file"
    )
}

/// Allows three hours at one sentence per file. Each file needs a new decoder.
const FILES_MAX: usize = 4_096;
/// The maximum distance, in bytes, from codec name to codec header in a track description.
const EMBEDDED_WITHIN: usize = 128;
