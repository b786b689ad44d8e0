//! A computer's chats in memory, behind the operations of the real driver.

use actor::{NodeId, Registration};
use chats::ChatId;
use chats::store::{Digest, Done, Fault, Label, Operation, Part, SCAN_MAX, STORE, Summary};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Small, so that a chat takes several.
const CHUNK_BYTES: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChatFile {
    pub(crate) turns: Vec<String>,
    pub(crate) label: Label,
    pub(crate) origin: Option<NodeId>,
    pub(crate) branch_of: Option<ChatId>,
}

impl ChatFile {
    fn digest(&self) -> Digest {
        let parts = Vec::from_iter(self.turns.iter().map(String::as_bytes));
        let whole = messages::Digest::of("chat", &parts);
        std::array::from_fn(|at| whole.0[at])
    }

    fn summary(&self) -> Summary {
        Summary {
            digest: self.digest(),
            turns: self.turns.len().try_into().unwrap_or_default(),
            title: self.turns.first().cloned().unwrap_or_default(),
            updated: 0,
            label: self.label.clone(),
            origin: self.origin,
            branch_of: self.branch_of,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Files {
    pub(crate) saved: BTreeMap<ChatId, ChatFile>,
    pub(crate) opened: BTreeMap<ChatId, ChatFile>,
    pub(crate) is_full: bool,
    pub(crate) operations: usize,
    arriving: Vec<u8>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Disk(Arc<Mutex<Files>>);

impl Disk {
    pub(crate) fn files(&self) -> MutexGuard<'_, Files> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn driver(&self) -> Registration {
        let disk = self.clone();
        Registration::driver(STORE, move || {
            let disk = disk.clone();
            move |operation| disk.files().operate(operation)
        })
    }
}

impl Files {
    fn with(&self, id: ChatId, digest: Digest) -> Result<&ChatFile, Fault> {
        (self.saved.get(&id))
            .filter(|it| it.digest() == digest)
            .ok_or(Fault::Changed)
    }

    fn put(
        &mut self,
        id: ChatId,
        file: ChatFile,
        replaces: Option<Digest>,
    ) -> Result<ChatId, Fault> {
        if self.saved.get(&id).map(ChatFile::digest) != replaces {
            return Err(Fault::Changed);
        }
        if self.is_full {
            return Err(Fault::Disk("The disk is full.".to_owned()));
        }
        self.saved.insert(id, file);
        Ok(id)
    }

    fn fetch(&mut self, operation: &Operation) -> Result<Option<Done>, Fault> {
        let encoded = |file: &ChatFile| postcard::to_stdvec(file).unwrap_or_default();
        Ok(Some(if let Operation::Parts(id, digest) = *operation {
            let length = encoded(self.with(id, digest)?)
                .len()
                .try_into()
                .unwrap_or_default();
            Done::Parts(vec![(Part::Text, length)])
        } else if let Operation::Read(id, _, offset) = *operation {
            let all = encoded(self.saved.get(&id).ok_or(Fault::Changed)?);
            Done::Bytes(
                all.into_iter()
                    .skip(offset as usize)
                    .take(CHUNK_BYTES)
                    .collect(),
            )
        } else if let Operation::Begin(_, parts) = operation {
            self.arriving.clear();
            Done::Parts(parts.clone())
        } else if let Operation::Write(.., bytes) = operation {
            self.arriving.extend(bytes);
            Done::Written
        } else {
            return Ok(None);
        }))
    }

    fn operate(&mut self, operation: Operation) -> Result<Done, Fault> {
        self.operations += 1;
        if let Some(done) = self.fetch(&operation)? {
            return Ok(done);
        }
        let id = match operation {
            Operation::Scan(after) => {
                let later = self.saved.iter().filter(|(id, _)| Some(**id) > after);
                let page = Vec::from_iter(later.take(SCAN_MAX).map(|(id, it)| (*id, it.summary())));
                let next = page.get(SCAN_MAX - 1).map(|(id, _)| *id);
                return Ok(Done::Scanned(page, next));
            }
            Operation::Inspect(id) => id,
            Operation::Finish(id, digest, install) => {
                let file = postcard::from_bytes::<ChatFile>(&self.arriving).ok();
                let mut file = file
                    .filter(|it| it.digest() == digest)
                    .ok_or(Fault::Changed)?;
                let Some(it) = install else {
                    self.opened.insert(id, file);
                    return self.operate(Operation::Inspect(id));
                };
                (file.label, file.origin, file.branch_of) = (it.label, it.origin, it.branch_of);
                self.put(id, file, it.replaces)?
            }
            Operation::Relabel(id, label) => {
                self.saved.entry(id).and_modify(|it| it.label = label);
                id
            }
            Operation::Fork {
                from,
                digest,
                to,
                skip,
            } => {
                let mut file = self.with(from, digest)?.clone();
                file.turns.drain(..skip as usize);
                file.branch_of = (skip == 0).then_some(from);
                self.put(to, file, None)?
            }
            Operation::Remove(id, digest) => {
                digest.map(|digest| self.with(id, digest)).transpose()?;
                self.saved.remove(&id);
                return self.operate(Operation::Close(id));
            }
            Operation::Close(id) => {
                self.opened.remove(&id);
                id
            }
            Operation::Parts(..)
            | Operation::Read(..)
            | Operation::Begin(..)
            | Operation::Write(..) => {
                unreachable!()
            }
        };
        Ok(Done::File(self.saved.get(&id).map(ChatFile::summary)))
    }
}
