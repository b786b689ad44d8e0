//! A state on the disk, as another computer copies it. No model has to be in memory for that.

use super::{DiskCache, Owner, SealedReader};
use bytes::Bytes;
use host::Locked;
use messages::ports::cache::Export;
use messages::wire::cache::{Offer, Span};

/// It keeps its file open, even if the cache drops the state meanwhile.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    pub(crate) offer: Offer,
    head: Bytes,
    file: SealedReader,
}

impl DiskCache {
    /// The state that a permit names, if it is here and its target can use it.
    pub(crate) fn snapshot(&self, owner: Owner, export: &Export) -> Option<Snapshot> {
        let shelf = self.0.locked();
        let entry = shelf.entries.iter().rfind(|it| {
            let is_usable = it.owner == owner && it.saved.format == Some(export.need.format);
            is_usable && it.saved.outline.is_asked_for(export)
        })?;
        let head = entry.saved.head();
        let offer = Offer {
            tokens: u32::try_from(entry.saved.outline.tokens.len()).ok()?,
            bytes: entry.saved.bytes.checked_add(head.len() as u64)?,
        };
        let file = entry.file.clone()?;
        Some(Snapshot { offer, head, file })
    }
}

impl Snapshot {
    /// It blocks.
    pub(crate) fn read(mut self, span: Span) -> std::io::Result<Bytes> {
        let (first, length) = (usize::try_from(span.offset).ok(), span.length as usize);
        let head = first.and_then(|it| self.head.get(it..)).unwrap_or_default();
        let mut piece = Vec::with_capacity(length);
        piece.extend_from_slice(&head[..head.len().min(length)]);
        let offset = span.offset.saturating_sub(self.head.len() as u64);
        self.file
            .read_at(offset, length - piece.len(), &mut piece)?;
        Ok(piece.into())
    }
}
