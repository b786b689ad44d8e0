//! The protocol for fetching model files from members, over dedicated connections. Each stream
//! carries one request and one response, each a postcard value delimited by the end of the stream.

use crate::limits::{NAME_BYTES_MAX, REASON_BYTES_MAX};
use crate::{Digest, Label, List, ModelId};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The ALPN for file transfers.
pub const FILES_ALPN: &[u8] = b"mesh-node/files/1";
/// The maximum request size: a variant tag and a few numbers.
pub const QUESTION_BYTES_MAX: usize = 64;
/// The unit of hashing and transfer. A file's last piece is shorter. The slowest home uplink in use
/// can send one piece within the request timeout.
pub const PIECE_BYTES: usize = 1 << 20;
/// The maximum digests per response. A slow disk reads this many pieces within the request timeout.
pub const DIGESTS_MAX: usize = 64;
/// The maximum number of files per model. The largest models ship as a few hundred.
pub const PARTS_MAX: usize = 512;
/// The maximum response size: one piece, or the full file list.
pub const ANSWER_BYTES_MAX: usize = PIECE_BYTES + 64;

/// Characters that at least one operating system forbids in file names.
pub const NOT_IN_FILE_NAMES: &str = "/\\:*?\"<>|";

/// A request about a model that the remote node serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileQuestion {
    /// Lists the model's files.
    Files(ModelId),
    /// Fetches piece digests, starting at this piece.
    Digests(PieceId),
    /// Fetches one piece.
    Piece(PieceId),
}

/// Identifies a piece of a model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PieceId {
    pub model: ModelId,
    /// The file's index within the model.
    pub file: u16,
    /// The piece's index within the file.
    pub piece: u32,
}

/// The response to a file request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileAnswer {
    /// The request was refused for the given reason.
    Refused(Label<REASON_BYTES_MAX>),
    /// The model's files, in order.
    Files(List<FileRow, PARTS_MAX>),
    /// Consecutive BLAKE3 piece digests, up to the end of the file or the response limit.
    Digests(List<Digest, DIGESTS_MAX>),
    Piece(Bytes),
    /// A shared file's modification time in Unix nanoseconds. Sent in response to `Files` for a
    /// shared file, which only nodes that support this variant request.
    Modified(u64),
}

impl FileAnswer {
    /// Encodes the response as two chunks, to avoid copying a piece.
    #[must_use]
    pub fn into_chunks(self) -> [Bytes; 2] {
        if let Self::Piece(piece) = self {
            [encode(&(PIECE_VARIANT, piece.len())).into(), piece]
        } else {
            [encode(&self).into(), Bytes::new()]
        }
    }

    /// Decodes a response. A piece shares the buffer of `bytes`.
    #[must_use]
    pub fn from_bytes(bytes: &Bytes) -> Option<Self> {
        match postcard::take_from_bytes::<(u32, &[u8])>(bytes) {
            Ok(((PIECE_VARIANT, piece), [])) => Some(Self::Piece(bytes.slice_ref(piece))),
            Ok(_) | Err(_) => super::read_body(bytes),
        }
    }
}

/// The postcard discriminant of [`FileAnswer::Piece`].
const PIECE_VARIANT: u32 = 3;

/// One of a model's files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileRow {
    /// The file name, without a directory.
    pub name: Label<NAME_BYTES_MAX>,
    /// The file size.
    pub bytes: u64,
}

/// Encodes a request or response. Returns an empty vector if encoding fails.
#[must_use]
pub fn encode(message: &impl Serialize) -> Vec<u8> {
    postcard::to_stdvec(message).unwrap_or_default()
}

#[must_use]
pub fn digest_of(piece: &[u8]) -> Digest {
    Digest(*blake3::hash(piece).as_bytes())
}

/// Computes a model file's digest, from which the model id is derived. Each mebibyte is
/// length-prefixed. This must never change, because ids are compared across releases.
#[derive(Clone, Debug)]
pub struct FileHasher {
    hasher: blake3::Hasher,
    length: u64,
    done: u64,
}

impl FileHasher {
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

    /// Returns the digest. Call this after all bytes have been added.
    #[must_use]
    pub fn finish(&self) -> Digest {
        Digest(*self.hasher.finalize().as_bytes())
    }
}

/// Derives a Whisper model's name from its file name: `ggml-small.bin` becomes `whisper-small`.
/// Returns `None` for other files.
#[must_use]
pub fn whisper_name(file: &str) -> Option<String> {
    let size = file.strip_prefix("ggml-")?.strip_suffix(".bin")?;
    let sizes = ["tiny", "base", "small", "medium", "large", "distil"];
    let is_known = sizes.iter().any(|known| size.starts_with(known));
    is_known.then(|| format!("whisper-{size}"))
}

/// Parses the path of a multi-file model into its common stem and file count.
#[must_use]
pub fn split_name(path: &str) -> Option<(&str, usize)> {
    let (rest, count) = path.strip_suffix(".gguf")?.rsplit_once("-of-")?;
    let (stem, number) = rest.rsplit_once('-')?;
    let is_number = |text: &str| text.len() == 5 && text.bytes().all(|c| c.is_ascii_digit());
    (is_number(number) && is_number(count)).then(|| Some((stem, count.parse().ok()?)))?
}

/// Derives a model's name from the name of its first file.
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
    fn answer_chunks_concatenate_to_its_encoding() {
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
    fn file_digest_is_independent_of_read_size() {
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
