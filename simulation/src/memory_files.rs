//! An in-memory `actor::files::FILES` driver for simulated nodes.

use crate::Mesh;
use crate::event::NodeIndex;
use actor::files::{Error, FILES, Key, Remote, Reply, Request, Source, numbered, safe_name};
use actor::{NodeId, Registration};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Bytes transferred per [`Request::Copy`]. Kept low so that even small files take many steps.
const STEP_BYTES: usize = 1_000;

/// The in-memory disks of all nodes in a mesh. Files survive a node's crash, but shares do not.
///
/// Copies bypass the network. They progress as long as the sender's driver is running and sharing
/// the file.
#[derive(Clone, Debug, Default)]
pub struct MemoryFiles(Arc<Mutex<BTreeMap<NodeIndex, Disk>>>);

#[derive(Debug, Default)]
struct Disk {
    id: Option<NodeId>,
    /// Each file's contents and write count.
    files: BTreeMap<String, (Vec<u8>, u64)>,
    parts: BTreeMap<Remote, Vec<u8>>,
    kept: BTreeMap<Remote, String>,
    shares: BTreeMap<Key, (NodeId, Source)>,
    copied: usize,
}

impl Disk {
    fn inspect(&self, path: &str) -> Result<Source, Error> {
        let absent = || Error::Disk(format!("{path} cannot be read."));
        let (content, writes) = self.files.get(path).ok_or_else(absent)?;
        Ok(Source {
            path: path.to_owned(),
            bytes: content.len() as u64,
            modified: *writes,
        })
    }

    fn keep(&mut self, remote: Remote, name: &str) -> Result<Reply, Error> {
        if let Some(content) = self.parts.remove(&remote) {
            let name = safe_name(name);
            let mut paths = numbered(&name).map(|it| format!("received/{it}"));
            let path = paths
                .find(|it| !self.files.contains_key(it))
                .unwrap_or_default();
            self.files.insert(path.clone(), (content, 0));
            self.kept.insert(remote, path);
        }
        let kept = self.kept.get(&remote).cloned().map(Reply::Kept);
        kept.ok_or_else(|| Error::Disk("The received file is gone.".to_owned()))
    }
}

/// One incarnation of a node's driver.
struct Running(MemoryFiles, NodeIndex);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.disks().entry(self.1).or_default().shares.clear();
    }
}

impl MemoryFiles {
    fn disks(&self) -> MutexGuard<'_, BTreeMap<NodeIndex, Disk>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the driver registration for a node.
    pub fn driver(&self, node: NodeIndex) -> Registration {
        let all = self.clone();
        Registration::driver(FILES, move || {
            let running = Running(all.clone(), node);
            move |request| running.handle(request)
        })
    }

    /// Writes a file on a node. A node can serve copies only after at least one such write.
    pub fn write(&self, mesh: &Mesh, node: NodeIndex, path: &str, content: &[u8]) {
        let mut disks = self.disks();
        let disk = disks.entry(node).or_default();
        disk.id = Some(mesh.id(node));
        let file = disk.files.entry(path.to_owned()).or_default();
        *file = (content.to_vec(), file.1 + 1);
    }

    /// Renames a file on a node, if it exists, without marking it as modified.
    pub fn rename(&self, node: NodeIndex, from: &str, to: &str) {
        let mut disks = self.disks();
        let files = &mut disks.entry(node).or_default().files;
        if let Some(file) = files.remove(from) {
            files.insert(to.to_owned(), file);
        }
    }

    /// Returns a node's files. Received copies are in the `received` folder.
    #[must_use]
    pub fn files(&self, node: NodeIndex) -> BTreeMap<String, Vec<u8>> {
        let mut disks = self.disks();
        let files = disks.entry(node).or_default().files.iter();
        files
            .map(|(path, (content, _))| (path.clone(), content.clone()))
            .collect()
    }

    /// Returns the bytes in a node's partial copies, and the total bytes it has received.
    #[must_use]
    pub fn copied(&self, node: NodeIndex) -> (usize, usize) {
        let mut disks = self.disks();
        let disk = disks.entry(node).or_default();
        (disk.parts.values().map(Vec::len).sum(), disk.copied)
    }

    /// The members that a node is sharing files with.
    #[must_use]
    pub fn shared_with(&self, node: NodeIndex) -> Vec<NodeId> {
        let mut disks = self.disks();
        disks
            .entry(node)
            .or_default()
            .shares
            .values()
            .map(|(to, _)| *to)
            .collect()
    }
}

impl Running {
    fn handle(&self, request: Request) -> Result<Reply, Error> {
        let mut disks = self.0.disks();
        let disk = disks.entry(self.1).or_default();
        match request {
            Request::Inspect(path) => return disk.inspect(&path).map(Reply::Source),
            Request::Share(_, source, _) if !disk.files.contains_key(&source.path) => {
                return Err(Error::Interrupted("the file cannot be read".to_owned()));
            }
            Request::Share(_, source, _) if disk.inspect(&source.path).as_ref() != Ok(&source) => {
                return Err(Error::Changed);
            }
            Request::Share(key, source, to) => drop(disk.shares.insert(key, (to, source))),
            Request::Unshare(key, _) => drop(disk.shares.remove(&key)),
            Request::Keep(remote, name) => return disk.keep(remote, &name),
            Request::Discard(remote) => drop(disk.parts.remove(&remote)),
            Request::Copy(remote) => {
                let done = disk.parts.entry(remote).or_default().len();
                if done as u64 == remote.bytes {
                    return Ok(Reply::Copied);
                }
                let sender = disks.values().find(|it| it.id == Some(remote.node));
                let next = sender.and_then(|sender| {
                    let (_, source) = sender.shares.get(&remote.key)?;
                    let (content, writes) = sender.files.get(&source.path)?;
                    let rest = content.get(done..).filter(|_| *writes == source.modified)?;
                    rest.chunks(STEP_BYTES).next().map(<[u8]>::to_vec)
                });
                let next = next.ok_or_else(|| Error::Interrupted("it is not shared".to_owned()))?;
                let disk = disks.entry(self.1).or_default();
                disk.copied += next.len();
                disk.parts.entry(remote).or_default().extend(&next);
                return Ok(Reply::Copying((done + next.len()) as u64));
            }
        }
        Ok(Reply::Done)
    }
}
