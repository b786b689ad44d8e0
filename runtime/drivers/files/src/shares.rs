//! The files that members may copy, and the answers to their questions.

use crate::id_of;
use actor::files::{Error, Key, Source};
use host::Locked;
use messages::wire::files::{DIGESTS_MAX, FileAnswer, FileQuestion, PIECE_BYTES, digest_of};
use messages::{Label, List, ModelId, NodeId};
use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Seek, SeekFrom};
use std::sync::Mutex;
use std::time::UNIX_EPOCH;

/// Files that are shared at once: far more than the transport has connections for.
const SHARES_MAX: usize = 1_024;

/// Which member may copy which file.
#[derive(Debug, Default)]
pub struct Shares(Mutex<BTreeMap<ModelId, (NodeId, Source)>>);

impl Shares {
    pub(crate) fn add(&self, key: Key, source: Source, to: NodeId) -> Result<(), Error> {
        // The reason names the path, which the receiver is not to see.
        let missing = |_| Error::Interrupted("the file cannot be read".to_owned());
        if inspect(&source.path).map_err(missing)? != source {
            return Err(Error::Changed);
        }
        let mut all = self.0.locked();
        if all.len() >= SHARES_MAX && !all.contains_key(&id_of(key)) {
            let why = format!("At most {SHARES_MAX} files can be shared at once.");
            return Err(Error::Disk(why));
        }
        all.insert(id_of(key), (to, source));
        Ok(())
    }

    pub(crate) fn remove(&self, key: Key) {
        self.0.locked().remove(&id_of(key));
    }

    /// Answers a member. Nothing unless it asks about a file that is shared with it.
    pub fn answer(&self, peer: NodeId, question: FileQuestion) -> Option<FileAnswer> {
        let id = match question {
            FileQuestion::Digests(id) | FileQuestion::Piece(id) => id,
            FileQuestion::Files(id) => {
                let (to, source) = self.0.locked().get(&id)?.clone();
                return (to == peer).then_some(FileAnswer::Modified(source.modified));
            }
        };
        let (to, source) = self.0.locked().get(&id.model)?.clone();
        let read = || {
            let mut file = File::open(&source.path)?;
            file.seek(SeekFrom::Start(u64::from(id.piece) * PIECE_BYTES as u64))?;
            let answer = match question {
                FileQuestion::Digests(_) => digests(&mut file)?,
                FileQuestion::Piece(_) | FileQuestion::Files(_) => {
                    let mut piece = Vec::with_capacity(PIECE_BYTES);
                    read_piece(&mut file, &mut piece)?;
                    FileAnswer::Piece(piece.into())
                }
            };
            // After the read, so that no piece of a later version leaves.
            let is_same = describe(&source.path, &file.metadata()?) == source;
            let changed = || io::Error::other("the file has changed");
            is_same.then_some(answer).ok_or_else(changed)
        };
        let refused = |why: io::Error| FileAnswer::Refused(Label::truncated(&why.to_string()));
        (to == peer).then(|| read().unwrap_or_else(refused))
    }
}

fn digests(file: &mut File) -> io::Result<FileAnswer> {
    let (mut all, mut piece) = (Vec::new(), Vec::with_capacity(PIECE_BYTES));
    while all.len() < DIGESTS_MAX && read_piece(file, &mut piece)? > 0 {
        all.push(digest_of(&piece));
    }
    Ok(FileAnswer::Digests(List::truncated(all)))
}

pub(crate) fn read_piece(file: &mut File, piece: &mut Vec<u8>) -> io::Result<usize> {
    piece.clear();
    file.take(PIECE_BYTES as u64).read_to_end(piece)
}

pub(crate) fn inspect(path: &str) -> Result<Source, Error> {
    let unreadable = |error: io::Error| Error::Disk(format!("{path} cannot be read: {error}"));
    // Opening a pipe would wait for its writer.
    let facts = fs::metadata(path).map_err(unreadable)?;
    if facts.is_dir() {
        let why = format!("{path} is a folder. Pack it into one file first, such as a zip file.");
        return Err(Error::Disk(why));
    }
    if !facts.is_file() {
        return Err(Error::Disk(format!("{path} is not a regular file.")));
    }
    File::open(path).map_err(unreadable)?;
    Ok(describe(path, &facts))
}

fn describe(path: &str, facts: &Metadata) -> Source {
    let modified = facts.modified().ok();
    let modified = modified.and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    Source {
        path: path.to_owned(),
        bytes: facts.len(),
        modified: u64::try_from(modified.unwrap_or_default().as_nanos()).unwrap_or(u64::MAX),
    }
}
