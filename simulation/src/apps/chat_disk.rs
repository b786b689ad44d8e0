//! A computer's chats in memory, behind the operations of the real driver.

use actor::{NodeId, Registration};
use chats::ChatId;
use chats::store::{
    Ancestors, Digest, Done, Fault, Install, Label, Operation, Part, SCAN_MAX, STORE, Summary,
    checksum,
};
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
    pub(crate) updated: u64,
    #[serde(skip)]
    ancestors: Ancestors,
}

impl ChatFile {
    /// Adds a message, as the page does.
    pub(crate) fn say(&mut self, text: &str) {
        self.edit(self.turns.len(), text);
    }

    /// Replaces the messages from this one on.
    pub(crate) fn edit(&mut self, at: usize, text: &str) {
        self.ancestors.push(self.digest(), at);
        self.turns.splice(at.., [text.to_owned()]);
    }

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
            updated: self.updated,
            label: self.label.clone(),
            origin: self.origin,
            branch_of: self.branch_of,
            ancestors: self.ancestors.clone(),
        }
    }
}

/// What happens to the folder of chats behind the node's back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum FolderChange {
    /// It is copied to a backup.
    BackUp,
    /// The last backup replaces it. Without one it becomes empty.
    Restore,
    /// The file of this chat is lost.
    Lose(u64),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Files {
    pub(crate) saved: BTreeMap<ChatId, ChatFile>,
    pub(crate) opened: BTreeMap<ChatId, ChatFile>,
    pub(crate) is_full: bool,
    pub(crate) operations: usize,
    backup: BTreeMap<ChatId, ChatFile>,
    /// The files that were read back so that another copy can be deleted.
    vouched: Vec<(ChatId, Vec<String>)>,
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
    /// Returns the messages that were lost after they had been read back. Their other copy may be
    /// about to be deleted, which no protocol can prevent.
    pub(crate) fn change(&mut self, change: FolderChange) -> Vec<String> {
        match change {
            FolderChange::BackUp => self.backup.clone_from(&self.saved),
            FolderChange::Restore => self.saved.clone_from(&self.backup),
            FolderChange::Lose(chat) => drop(self.saved.remove(&ChatId(chat))),
        }
        let is_lost = |(id, turns): &mut (ChatId, Vec<String>)| {
            self.saved
                .get(id)
                .is_none_or(|it| !it.turns.starts_with(turns))
        };
        self.vouched
            .extract_if(.., is_lost)
            .flat_map(|(_, turns)| turns)
            .collect()
    }

    pub(crate) fn has(&self, text: &String) -> bool {
        self.saved.values().any(|it| it.turns.contains(text))
    }

    fn install(&mut self, id: ChatId, mut file: ChatFile, how: Install) -> Result<ChatId, Fault> {
        if let Some(digest) = how.replaces.filter(|_| how.compares) {
            let here = &self.with(id, digest)?.turns;
            if !file.turns.starts_with(here) {
                return Err(if here.starts_with(&file.turns) {
                    Fault::Ahead
                } else {
                    Fault::Diverged
                });
            }
        }
        (file.label, file.origin, file.branch_of) = (how.label, how.origin, how.branch_of);
        self.put(id, file, how.replaces)
    }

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
            self.vouched
                .push((id, self.with(id, digest)?.turns.clone()));
            Done::Parts(vec![(Part::Text, length)])
        } else if let Operation::Read(id, _, offset) = *operation {
            // It was read back to be copied.
            self.vouched.pop_if(|(of, _)| (*of, offset) == (id, 0));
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
                return Ok(Done::Scanned(page, next, Vec::new()));
            }
            Operation::Checksum => return Ok(Done::Checksum(checksum(self.saved.keys().copied()))),
            Operation::Inspect(id) => id,
            Operation::Finish(id, digest, _, install) => {
                let file = postcard::from_bytes::<ChatFile>(&self.arriving).ok();
                let file = file
                    .filter(|it| it.digest() == digest)
                    .ok_or(Fault::Changed)?;
                let Some(it) = install else {
                    self.opened.insert(id, file);
                    return self.operate(Operation::Inspect(id));
                };
                self.install(id, file, it)?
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
                file.ancestors = Ancestors::default();
                self.vouched.push((to, file.turns.clone()));
                self.put(to, file, None)?
            }
            Operation::Remove(id, digest) => {
                digest.map(|digest| self.with(id, digest)).transpose()?;
                self.saved.remove(&id);
                return self.operate(Operation::Sweep(id));
            }
            Operation::Sweep(id) => {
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
