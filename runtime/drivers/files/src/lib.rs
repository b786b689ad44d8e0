//! The driver behind `actor::files`: it shares files with members, and copies theirs.
//!
//! The transport answers a member's questions from [`Shares`]. A copy runs on threads of its own,
//! and never retries after it has lost its member: the actor that asked for it decides that. An
//! unfinished copy is a hidden file in the folder for received files. Its name follows from the
//! member and the key, so no name from outside is used before the file is whole.

mod copy;
mod shares;
#[cfg(test)]
mod tests;

pub use shares::Shares;

use actor::files::{Error, Key, Remote, Reply, Request, Source, numbered, safe_name};
use copy::Job;
use host::Clock;
use messages::wire::files::{FileAnswer, FileQuestion};
use messages::{Digest, ModelId, NodeId};
use platform::files;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, fs, io};

/// Copies at once. Each holds up to 24 MiB and has seven questions open at the control driver,
/// which takes 32 requests.
const JOBS_MAX: usize = 3;
/// Copies whose verified length is remembered, so that they continue without reading it again.
const VERIFIED_MAX: usize = 256;
/// Files of one name in the folder. More would make the search for a free name slow.
const SAME_NAME_MAX: usize = 10_000;

/// Asks a member about a file, and blocks until it has answered or is given up.
pub type Fetch = Arc<dyn Fn(NodeId, FileQuestion) -> FileAnswer + Send + Sync>;

/// What outlives the driver's incarnations.
#[derive(Clone)]
pub struct FilesConfig {
    /// The folder for received files. It is created for the first one.
    pub received: PathBuf,
    /// The folder whose subfolders each hold a file that the page has uploaded.
    pub uploads: PathBuf,
    /// What members may copy.
    pub shares: Arc<Shares>,
    /// The way to members.
    pub fetch: Fetch,
    /// The node's clock.
    pub clock: Clock,
}

impl fmt::Debug for FilesConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FilesConfig({})", self.received.display())
    }
}

/// One incarnation of the driver. Dropping it stops its copies.
#[derive(Debug)]
pub struct Files {
    config: FilesConfig,
    jobs: BTreeMap<Remote, Job>,
    verified: BTreeMap<Remote, u64>,
}

impl Files {
    /// A driver that shares and copies nothing yet.
    #[must_use]
    pub const fn new(config: FilesConfig) -> Self {
        Self {
            config,
            jobs: BTreeMap::new(),
            verified: BTreeMap::new(),
        }
    }

    /// Carries out a request. It waits for the disk, but for no member.
    pub fn handle(&mut self, request: Request) -> Result<Reply, Error> {
        match request {
            Request::Inspect(path) => return shares::inspect(&path).map(Reply::Source),
            Request::Share(key, source, to) => self.config.shares.add(key, source, to)?,
            Request::Unshare(key, source) => self.unshare(key, &source)?,
            Request::Copy(remote) => return self.copy(remote),
            Request::Keep(remote, name) => return self.keep(remote, &safe_name(&name)),
            Request::Discard(remote) => {
                self.forget(remote);
                unless_absent(fs::remove_file(self.part(remote)))?;
            }
        }
        Ok(Reply::Done)
    }

    fn unshare(&self, key: Key, source: &Source) -> Result<(), Error> {
        self.config.shares.remove(key);
        let path = Path::new(&source.path);
        let folder = path.parent();
        let upload = folder.filter(|it| it.file_name().is_some());
        if let Some(upload) = upload.filter(|it| it.parent() == Some(&self.config.uploads)) {
            unless_absent(fs::remove_file(path))?;
            unless_absent(fs::remove_dir(upload))?;
        }
        Ok(())
    }

    fn copy(&mut self, remote: Remote) -> Result<Reply, Error> {
        let ended = self
            .jobs
            .extract_if(.., |of, job| *of != remote && job.is_abandoned());
        for (of, job) in Vec::from_iter(ended) {
            self.remember(of, &job);
        }
        let job = match self.jobs.remove(&remote) {
            Some(job) => job,
            None if self.jobs.len() >= JOBS_MAX => {
                return Err(Error::Interrupted("other files are arriving".to_owned()));
            }
            None => {
                fs::create_dir_all(&self.config.received).map_err(not_written)?;
                let verified = self.verified.get(&remote).copied().unwrap_or(0);
                Job::start(&self.config, remote, self.part(remote), verified)?
            }
        };
        let state = job.poll();
        match state {
            Ok(Reply::Copying(_)) => drop(self.jobs.insert(remote, job)),
            Ok(_) | Err(_) => self.remember(remote, &job),
        }
        state
    }

    fn remember(&mut self, remote: Remote, job: &Job) {
        if self.verified.len() >= VERIFIED_MAX {
            self.verified.pop_first();
        }
        self.verified.insert(remote, job.done());
    }

    fn forget(&mut self, remote: Remote) {
        self.jobs.remove(&remote);
        self.verified.remove(&remote);
    }

    fn keep(&mut self, remote: Remote, name: &str) -> Result<Reply, Error> {
        self.forget(remote);
        let (part, folder) = (self.part(remote), &self.config.received);
        let mut paths = numbered(name).take(SAME_NAME_MAX).map(|it| folder.join(it));
        let is_whole = |path: &PathBuf| fs::metadata(path).is_ok_and(|it| it.len() == remote.bytes);
        let kept = if part.exists() {
            if !is_whole(&part) {
                return Err(Error::Disk("The received file is incomplete.".to_owned()));
            }
            let renamed = paths.find_map(|path| match files::rename_new(&part, &path) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => None,
                result => Some(result.map(|()| path)),
            });
            let taken = || Err(io::Error::other("too many files have this name"));
            renamed.unwrap_or_else(taken).map_err(not_written)?
        } else {
            // The file got its name, and the reply was lost.
            let present = paths.take_while(|path| path.symlink_metadata().is_ok());
            let gone = || Error::Disk("The received file was moved or deleted.".to_owned());
            present.filter(is_whole).last().ok_or_else(gone)?
        };
        files::sync(folder).map_err(not_written)?;
        Ok(Reply::Kept(kept.display().to_string()))
    }

    fn part(&self, remote: Remote) -> PathBuf {
        let name = Digest::of("mesh-node copy", &[&remote.node.0, &id_of(remote.key).0]);
        (self.config.received).join(format!(".{}.part", &name.to_string()[..32]))
    }
}

/// A key takes the place of a model's id in the questions about files.
fn id_of(key: Key) -> ModelId {
    let bytes = key.0.map(u64::to_le_bytes);
    ModelId(Digest::of("mesh-node shared file", &[bytes.as_flattened()]).0)
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn not_written(error: io::Error) -> Error {
    Error::Disk(format!("The file could not be saved: {error}"))
}

fn unless_absent(result: io::Result<()>) -> Result<(), Error> {
    match result {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(Error::Disk(format!("A file could not be deleted: {error}")))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}
