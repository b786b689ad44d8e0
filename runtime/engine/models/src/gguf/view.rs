//! Virtual files composed of synthetic bytes and ranges of real files.

use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

/// The contents of a virtual file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    /// The pieces, each with its end offset.
    pieces: Vec<(u64, Piece)>,
}

/// A contiguous segment of a view.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Piece {
    Bytes(Vec<u8>),
    Zeros(u64),
    /// A byte range of the file at index `file`.
    Range {
        file: usize,
        at: u64,
        length: u64,
    },
}

impl Piece {
    pub(crate) const fn len(&self) -> u64 {
        match self {
            Self::Bytes(bytes) => bytes.len() as u64,
            Self::Zeros(length) | Self::Range { length, .. } => *length,
        }
    }
}

impl View {
    /// A view of one unmodified file.
    pub fn whole(length: u64) -> Self {
        let (file, at) = (0, 0);
        let pieces = vec![(length, Piece::Range { file, at, length })];
        Self { pieces }
    }

    /// The length in bytes.
    #[expect(clippy::len_without_is_empty, reason = "it always has a header")]
    pub fn len(&self) -> u64 {
        self.pieces.last().map_or(0, |(end, _)| *end)
    }

    pub(crate) fn push(&mut self, piece: Piece) {
        let end = self.len().saturating_add(piece.len());
        match (self.pieces.last_mut(), piece) {
            (Some((before, Piece::Bytes(bytes))), Piece::Bytes(more)) => {
                bytes.extend(more);
                *before = end;
            }
            (_, piece) if piece.len() > 0 => self.pieces.push((end, piece)),
            _ => {}
        }
    }

    /// Pads with zeros to the next multiple of `to`.
    pub(crate) fn align(&mut self, to: u64) {
        self.push(Piece::Zeros(self.len().next_multiple_of(to) - self.len()));
    }

    /// Opens the backing files.
    pub fn open(&self, files: &[impl AsRef<Path>]) -> io::Result<Reader> {
        Ok(Reader {
            files: files.iter().map(File::open).collect::<Result<_, _>>()?,
            view: self.clone(),
            position: 0,
        })
    }
}

/// A seekable reader over a view.
#[derive(Debug)]
pub struct Reader {
    files: Vec<File>,
    view: View,
    position: u64,
}

impl Read for Reader {
    /// Stops at piece boundaries, so that buffered readers do not prefetch unneeded data.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let pieces = &self.view.pieces;
        let next = pieces.partition_point(|(end, _)| *end <= self.position);
        let Some((end, piece)) = pieces.get(next) else {
            return Ok(0);
        };
        let left = end - self.position;
        let within = piece.len() - left;
        let count = buffer
            .len()
            .min(usize::try_from(left).unwrap_or(usize::MAX));
        let buffer = &mut buffer[..count];
        match piece {
            Piece::Bytes(bytes) => buffer.copy_from_slice(&bytes[within as usize..][..count]),
            Piece::Zeros(_) => buffer.fill(0),
            Piece::Range { file, at, .. } => {
                let file = self.files.get_mut(*file).ok_or(io::ErrorKind::NotFound)?;
                file.seek(SeekFrom::Start(at + within))?;
                file.read_exact(buffer)?;
            }
        }
        self.position += count as u64;
        Ok(count)
    }
}

impl Seek for Reader {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::End(by) => self.view.len().checked_add_signed(by),
            SeekFrom::Current(by) => self.position.checked_add_signed(by),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}
