//! A file without a name, whose parts are encrypted and authenticated with a key of its own.

use data_encoding::HEXLOWER;
use models::ipc::protocol::PIECE_BYTES;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::sync::Arc;

#[derive(Debug)]
struct Sealed {
    file: File,
    key: LessSafeKey,
    /// The bytes of the file.
    length: u64,
}

/// Writes parts of `PIECE_BYTES`; only the last one may be shorter.
#[derive(Debug)]
pub(crate) struct SealedWriter(Sealed);

/// Reads them in order, or by their place.
#[derive(Clone, Debug)]
pub(crate) struct SealedReader {
    sealed: Arc<Sealed>,
    position: u64,
}

fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    (SystemRandom::new().fill(&mut bytes)).map_err(|_| io::Error::other("no random numbers"))?;
    Ok(bytes)
}

/// No two parts have the same key and position, and a part cannot be moved to another position.
fn nonce(position: u64) -> Nonce {
    let mut nonce = [0; 12];
    nonce[..8].copy_from_slice(&position.to_le_bytes());
    Nonce::assume_unique_for_key(nonce)
}

fn sealed_piece() -> u64 {
    (PIECE_BYTES + CHACHA20_POLY1305.tag_len()) as u64
}

impl SealedWriter {
    pub(super) fn new(folder: &Path) -> io::Result<Self> {
        let path = folder.join(format!(".state-{}", HEXLOWER.encode(&random::<8>()?)));
        let mut options = OpenOptions::new();
        let file =
            platform::files::open_private(options.read(true).write(true).create_new(true), &path)?;
        // The system frees its space when it is closed, also if this process is killed.
        std::fs::remove_file(&path)?;
        let key = UnboundKey::new(&CHACHA20_POLY1305, &random::<32>()?);
        let key = LessSafeKey::new(key.map_err(|_| ErrorKind::InvalidInput)?);
        Ok(Self(Sealed {
            file,
            key,
            length: 0,
        }))
    }

    pub(super) fn write(&mut self, part: &[u8]) -> io::Result<()> {
        let Sealed { file, key, length } = &mut self.0;
        if part.is_empty() || part.len() > PIECE_BYTES || !length.is_multiple_of(sealed_piece()) {
            return Err(ErrorKind::InvalidData.into());
        }
        let mut bytes = Vec::with_capacity(part.len() + CHACHA20_POLY1305.tag_len());
        bytes.extend_from_slice(part);
        let sealed = key.seal_in_place_append_tag(nonce(*length), Aad::empty(), &mut bytes);
        sealed.map_err(|_| ErrorKind::InvalidData)?;
        *length += bytes.len() as u64;
        file.write_all(&bytes)
    }

    pub(super) fn finish(self) -> SealedReader {
        SealedReader {
            sealed: Arc::new(self.0),
            position: 0,
        }
    }
}

impl SealedReader {
    /// The next part; an empty one at the end. It blocks.
    pub(crate) fn read(&mut self) -> io::Result<Vec<u8>> {
        let Sealed { file, key, length } = &*self.sealed;
        let count = length.saturating_sub(self.position).min(sealed_piece());
        let mut bytes = vec![0; usize::try_from(count).unwrap_or(0)];
        if count > 0 {
            platform::files::read_exact_at(file, &mut bytes, self.position)?;
            let opened = key.open_in_place(nonce(self.position), Aad::empty(), &mut bytes);
            let length = opened.map_err(|_| ErrorKind::InvalidData)?.len();
            bytes.truncate(length);
            self.position += count;
        }
        Ok(bytes)
    }

    /// Appends so many bytes of the state from an offset on. It blocks.
    pub(crate) fn read_at(
        &mut self,
        offset: u64,
        count: usize,
        to: &mut Vec<u8>,
    ) -> io::Result<()> {
        let (piece, end) = (PIECE_BYTES as u64, to.len() + count);
        let mut skip = usize::try_from(offset % piece).unwrap_or(0);
        self.position = offset / piece * sealed_piece();
        while to.len() < end {
            let part = self.read()?;
            let rest = part.get(std::mem::take(&mut skip)..);
            let rest = rest
                .filter(|it| !it.is_empty())
                .ok_or(ErrorKind::UnexpectedEof)?;
            to.extend_from_slice(&rest[..rest.len().min(end - to.len())]);
        }
        Ok(())
    }

    #[cfg(test)]
    pub(super) fn file(&self) -> &File {
        &self.sealed.file
    }
}
