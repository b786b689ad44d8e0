//! The caches of conversations that have no room in memory, or whose models have left it.
//!
//! Each state is in a file that has no name, under a key of its own that only this process has. So
//! nothing of it outlasts the node, however that ends, and there is no format to keep.

mod sealed;
mod snapshot;
#[cfg(test)]
mod tests;

use host::Locked;
use messages::{DeviceId, Digest, ModelId};
use models::ipc::protocol::STATES_MAX;
use models::ipc::protocol::Saved;
pub(crate) use sealed::{SealedReader, SealedWriter};
pub(crate) use snapshot::Snapshot;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

/// Some long conversations of a large model. Writing more would hold up the next model.
const BYTES_USUAL: u64 = 4 << 30;
/// What stays free on the disk, for the node's own data and for other programs.
const DISK_SPARE: u64 = 2 << 30;

/// The model that a state belongs to. Another device computes other numbers.
pub(crate) type Owner = (DeviceId, ModelId);

/// The states that models have evicted or left. All engines of a node share it. The default one
/// keeps nothing.
#[derive(Clone, Debug, Default)]
pub struct DiskCache(Arc<Mutex<Shelf>>);

#[derive(Debug, Default)]
struct Shelf {
    folder: PathBuf,
    bytes_max: u64,
    last_id: u64,
    /// The one that was used longest ago comes first.
    entries: Vec<Entry>,
}

#[derive(Debug)]
struct Entry {
    id: u64,
    key: u64,
    owner: Owner,
    saved: Saved,
    /// Nothing while it is written.
    file: Option<SealedReader>,
}

/// States that a process sends together, the one that was used last first. Dropping it forgets a
/// state that is not complete.
#[derive(Debug)]
pub(crate) struct Export {
    cache: DiskCache,
    owner: Owner,
    /// The ids of its states.
    ids: Vec<u64>,
    /// The state that is being written, and its missing bytes.
    writing: Option<(u64, SealedWriter, u64)>,
}

impl DiskCache {
    /// A cache of at most so many bytes in this folder.
    #[must_use]
    pub fn new(folder: PathBuf, bytes_max: Option<u64>) -> Self {
        Self(Arc::new(Mutex::new(Shelf {
            folder,
            bytes_max: bytes_max.unwrap_or(BYTES_USUAL),
            ..Shelf::default()
        })))
    }

    pub(crate) fn bytes_max(&self) -> u64 {
        self.0.locked().bytes_max
    }

    pub(crate) fn bytes_of(&self, device: DeviceId) -> u64 {
        let shelf = self.0.locked();
        let own = shelf.entries.iter().filter(|it| it.owner.0 == device);
        own.map(|it| it.saved.bytes).sum()
    }

    /// The states of a model, the oldest first.
    pub(crate) fn list(&self, owner: Owner) -> Vec<Saved> {
        let shelf = self.0.locked();
        let own = (shelf.entries.iter()).filter(|it| it.owner == owner && it.file.is_some());
        own.map(|it| it.saved.clone()).collect()
    }

    /// Takes a state out: its model has it in memory from now on.
    pub(crate) fn take(&self, owner: Owner, key: u64) -> Option<SealedReader> {
        let mut shelf = self.0.locked();
        let at = (shelf.entries.iter()).position(|it| it.owner == owner && it.key == key)?;
        shelf.entries.remove(at).file
    }

    /// Deletes the states of the models that an engine does not have any more.
    pub(crate) fn retain(&self, device: DeviceId, has: impl Fn(ModelId) -> bool) {
        (self.0.locked().entries).retain(|it| it.owner.0 != device || has(it.owner.1));
    }

    pub(crate) fn export(&self, owner: Owner) -> Export {
        Export {
            cache: self.clone(),
            owner,
            ids: Vec::new(),
            writing: None,
        }
    }
}

impl Shelf {
    /// Makes room for a state, and returns its id. It takes room only from the tenant that has the
    /// most, and never from the states of its own export, which were used later.
    fn reserve(&mut self, owner: Owner, saved: Saved, newer: &[u64]) -> Option<u64> {
        let mut left: Vec<&Entry> = self.entries.iter().collect();
        loop {
            let mut held: BTreeMap<Digest, u64> =
                BTreeMap::from([(saved.outline.tenant, saved.bytes)]);
            for entry in &left {
                let bytes = held.entry(entry.saved.outline.tenant).or_default();
                *bytes = bytes.saturating_add(entry.saved.bytes);
            }
            let all = held.values().copied().fold(0, u64::saturating_add);
            if all <= self.bytes_max && left.len() < STATES_MAX {
                break;
            }
            let most = held.values().max();
            let may_go =
                |it: &&Entry| held.get(&it.saved.outline.tenant) == most && !newer.contains(&it.id);
            left.remove(left.iter().position(may_go)?);
        }
        let left: Vec<u64> = left.iter().map(|it| it.id).collect();
        self.entries.retain(|it| left.contains(&it.id));
        self.last_id += 1;
        let at = self.entries.iter().position(|it| newer.contains(&it.id));
        let entry = Entry {
            id: self.last_id,
            key: saved.key(),
            owner,
            saved,
            file: None,
        };
        (self.entries).insert(at.unwrap_or(self.entries.len()), entry);
        Some(self.last_id)
    }
}

impl Export {
    /// Begins the next state. One without room is skipped. It blocks.
    pub(crate) fn begin(&mut self, saved: Saved) -> std::io::Result<()> {
        self.abandon();
        let (bytes, folder) = (saved.bytes, self.cache.0.locked().folder.clone());
        platform::files::make_folder(&folder)?;
        if platform::files::free_space(&folder)? < bytes.saturating_add(DISK_SPARE) {
            return Err(std::io::ErrorKind::StorageFull.into());
        }
        let writer = SealedWriter::new(&folder)?;
        let id = self.cache.0.locked().reserve(self.owner, saved, &self.ids);
        self.ids.extend(id);
        self.writing = id.map(|id| (id, writer, bytes));
        Ok(())
    }

    /// Adds a part to that state. It blocks.
    pub(crate) fn write(&mut self, part: &[u8]) -> std::io::Result<()> {
        let Some((_, writer, missing)) = &mut self.writing else {
            return Ok(());
        };
        let left = missing.checked_sub(part.len() as u64);
        *missing = left.ok_or(std::io::ErrorKind::InvalidData)?;
        writer.write(part)?;
        if let Some((id, writer, _)) = self.writing.take_if(|(.., missing)| *missing == 0) {
            let mut shelf = self.cache.0.locked();
            if let Some(entry) = shelf.entries.iter_mut().find(|it| it.id == id) {
                entry.file = Some(writer.finish());
            }
        }
        Ok(())
    }

    fn abandon(&mut self) {
        if let Some((id, ..)) = self.writing.take() {
            self.cache.0.locked().entries.retain(|it| it.id != id);
        }
    }
}

impl Drop for Export {
    fn drop(&mut self) {
        self.abandon();
    }
}
