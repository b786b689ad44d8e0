//! What members ask each other about the files of their models, on connections of their own. Each
//! stream has one question and its answer, each a postcard value up to the stream's end.

use crate::limits::{NAME_BYTES_MAX, REASON_BYTES_MAX};
use crate::{Digest, Label, List, ModelId, read_whole};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The ALPN of connections for files.
pub const FILES_ALPN: &[u8] = b"mesh-node/files/1";
/// Bytes of a question: a choice and some numbers.
pub const QUESTION_BYTES_MAX: usize = 64;
/// Bytes of a file that are digested and sent together; the last piece of a file is shorter. A home
/// with the slowest uplink in use sends one within the time that a question has.
pub const PIECE_BYTES: usize = 1 << 20;
/// Digests in one answer: a slow disk reads as many pieces within the time that a question has.
pub const DIGESTS_MAX: usize = 64;
/// Files of one model: the largest ones are published in some hundred.
pub const PARTS_MAX: usize = 512;
/// Bytes of an answer: a piece, or the names of all files.
pub const ANSWER_BYTES_MAX: usize = PIECE_BYTES + 64;

/// Characters that some system does not allow in the name of a file.
pub const NOT_IN_FILE_NAMES: &str = "/\\:*?\"<>|";

/// A question about a model that the asked node serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileQuestion {
    /// Which files it has.
    Files(ModelId),
    /// The digests of pieces, from this one on.
    Digests(PieceId),
    /// A piece.
    Piece(PieceId),
}

/// Which piece of a model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PieceId {
    /// The model.
    pub model: ModelId,
    /// The index of the file among the model's.
    pub file: u16,
    /// The index of the piece in the file.
    pub piece: u32,
}

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileAnswer {
    /// Nothing, and why.
    Refused(Label<REASON_BYTES_MAX>),
    /// The model's files, in order.
    Files(List<FileRow, PARTS_MAX>),
    /// BLAKE3 digests of pieces, in order, as many as the file has or the answer holds.
    Digests(List<Digest, DIGESTS_MAX>),
    /// A piece.
    Piece(Bytes),
    /// When a shared file was last written, in nanoseconds since 1970. It answers `Files` about
    /// such a file, which only nodes that can read it ask.
    Modified(u64),
}

impl FileAnswer {
    /// Its encoding, in two parts so that a piece is not copied.
    #[must_use]
    pub fn into_chunks(self) -> [Bytes; 2] {
        if let Self::Piece(piece) = self {
            [encode(&(PIECE_VARIANT, piece.len())).into(), piece]
        } else {
            [encode(&self).into(), Bytes::new()]
        }
    }

    /// Reads an answer. A piece shares these bytes.
    #[must_use]
    pub fn from_bytes(bytes: &Bytes) -> Option<Self> {
        match postcard::take_from_bytes::<(u32, &[u8])>(bytes) {
            Ok(((PIECE_VARIANT, piece), [])) => Some(Self::Piece(bytes.slice_ref(piece))),
            Ok(_) | Err(_) => read_whole(bytes),
        }
    }
}

/// The number by which postcard encodes [`FileAnswer::Piece`].
const PIECE_VARIANT: u32 = 3;

/// A file of a model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileRow {
    /// Its name, without a folder.
    pub name: Label<NAME_BYTES_MAX>,
    /// Its length.
    pub bytes: u64,
}

/// The bytes of a question or an answer on their stream; none for what cannot be encoded.
#[must_use]
pub fn encode(message: &impl Serialize) -> Vec<u8> {
    postcard::to_stdvec(message).unwrap_or_default()
}

/// The digest of a piece.
#[must_use]
pub fn digest_of(piece: &[u8]) -> Digest {
    Digest(*blake3::hash(piece).as_bytes())
}

/// Computes the digest of a model's file, from which the model's id follows. Each mebibyte is
/// preceded by its length: that never changes, because nodes of all releases compare the ids.
#[derive(Clone, Debug)]
pub struct FileHasher {
    hasher: blake3::Hasher,
    length: u64,
    done: u64,
}

impl FileHasher {
    /// The hasher of a file with this length.
    #[must_use]
    pub fn new(length: u64) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(b"mesh-node model file v1\0");
        Self {
            hasher,
            length,
            done: 0,
        }
    }

    /// Adds the next bytes of the file.
    pub fn update(&mut self, mut bytes: &[u8]) {
        const PART: u64 = 1 << 20;
        while !bytes.is_empty() {
            let within = self.done % PART;
            if within == 0 {
                let part = self.length.saturating_sub(self.done).min(PART);
                self.hasher.update(&part.to_le_bytes());
            }
            let room = usize::try_from(PART - within).unwrap_or(usize::MAX);
            let (part, rest) = bytes.split_at(room.min(bytes.len()));
            self.hasher.update(part);
            self.done += part.len() as u64;
            bytes = rest;
        }
    }

    /// The digest, once all bytes are added.
    #[must_use]
    pub fn finish(&self) -> Digest {
        Digest(*self.hasher.finalize().as_bytes())
    }
}

/// What users call a model of Whisper, by the name of its file: `ggml-small.bin` is
/// `whisper-small`. Nothing if the file is named otherwise.
#[must_use]
pub fn whisper_name(file: &str) -> Option<String> {
    let size = file.strip_prefix("ggml-")?.strip_suffix(".bin")?;
    let sizes = ["tiny", "base", "small", "medium", "large", "distil"];
    let is_known = sizes.iter().any(|known| size.starts_with(known));
    is_known.then(|| format!("whisper-{size}"))
}

/// The common beginning of a split model's paths, and the number of its files.
#[must_use]
pub fn split_name(path: &str) -> Option<(&str, usize)> {
    let (rest, count) = path.strip_suffix(".gguf")?.rsplit_once("-of-")?;
    let (stem, number) = rest.rsplit_once('-')?;
    let is_number = |text: &str| text.len() == 5 && text.bytes().all(|c| c.is_ascii_digit());
    (is_number(number) && is_number(count)).then(|| Some((stem, count.parse().ok()?)))?
}

/// The name that a model has by that of its first file.
#[must_use]
pub fn model_name(file: &str) -> String {
    let name = file.rsplit('/').next().unwrap_or(file);
    if let Some(name) = whisper_name(name) {
        return name;
    }
    let whole = split_name(name).map(|(stem, _)| stem);
    let name = whole.unwrap_or_else(|| name.strip_suffix(".gguf").unwrap_or(name));
    name.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chunks_of_an_answer_are_its_encoding() {
        for answer in [
            FileAnswer::Piece(vec![7; 300].into()),
            FileAnswer::Piece(Bytes::new()),
            FileAnswer::Refused(Label::truncated("no")),
        ] {
            let bytes = Bytes::from(answer.clone().into_chunks().concat());
            assert_eq!(bytes, encode(&answer));
            assert_eq!(FileAnswer::from_bytes(&bytes), Some(answer));
            assert_eq!(
                FileAnswer::from_bytes(&bytes.slice(..bytes.len() - 1)),
                None
            );
            assert_eq!(
                FileAnswer::from_bytes(&[&bytes[..], &[0]].concat().into()),
                None
            );
        }
    }

    #[test]
    fn the_digest_of_a_file_is_that_of_its_mebibytes_however_it_is_read() {
        for length in [0, 5, 1 << 20, (2 << 20) + 3] {
            let bytes: Vec<u8> = (0..length).map(|at: u32| (at % 251) as u8).collect();
            let parts: Vec<&[u8]> = bytes.chunks(1 << 20).collect();
            for step in [70_001, 3 << 20] {
                let mut hasher = FileHasher::new(length.into());
                bytes.chunks(step).for_each(|chunk| hasher.update(chunk));
                assert_eq!(
                    hasher.finish(),
                    Digest::of("mesh-node model file v1", &parts)
                );
            }
        }
    }
}
