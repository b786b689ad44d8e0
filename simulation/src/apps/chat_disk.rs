//! The real chat store, backed by an in-memory directory.

use actor::Registration;
use chat_store::{Area, Base, Change, Chat, FileName, Folder, Memory, Messages, Store};
use chats::ChatId;
use chats::store::{Done, Fault, Operation, STORE};
use messages::{Speaker, Turn};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Small, so that a chat spans several chunks.
const CHUNK_BYTES: usize = 128;

/// An external change to the chat directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum FolderChange {
    /// Takes a backup.
    BackUp,
    /// Restores the last backup, or empties the directory if there is none.
    Restore,
    /// Deletes this chat's file.
    Lose(u64),
    /// Empties this chat's file.
    Empty(u64),
    /// Truncates this chat's file to half its length.
    Cut(u64),
}

/// Message texts, each with its chat id.
pub(crate) type Texts = BTreeSet<(ChatId, String)>;

#[derive(Debug, Default)]
pub(crate) struct Files {
    pub(crate) store: Store<Memory>,
    pub(crate) backup: Memory,
    pub(crate) operations: usize,
    pub(crate) bytes_sent: usize,
    /// A bug injected by a test.
    pub(crate) tamper: Option<fn(&mut Operation)>,
    /// The messages that were reported to the actor.
    pub(super) inspected: Texts,
    /// The messages that were read back before deleting another copy.
    read_back: Texts,
    /// The messages on disk. Cleared whenever the disk may have changed.
    texts: Option<Texts>,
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
    pub(crate) fn chat(&self, area: Area, id: ChatId) -> Option<Chat> {
        self.store.folder.chat(area, FileName::own(id)).ok()
    }

    pub(crate) fn saved(&self) -> BTreeMap<ChatId, Chat> {
        let all = self.store.folder.chats().unwrap_or_default().into_iter();
        all.filter_map(|it| Some((it.id, self.chat(Area::Chats, it.id)?)))
            .collect()
    }

    /// Every branch of every chat, each joined into one string.
    pub(crate) fn branches(&self) -> Vec<String> {
        let mut all = Vec::new();
        for chat in self.saved().into_values() {
            let parents = [None].into_iter().chain(chat.ids().into_iter().map(Some));
            let current = chat.ids().into_iter().zip(parents).zip(chat.turns());
            let (mut paths, mut inner) = (BTreeMap::new(), BTreeSet::new());
            for (id, parent, turn) in current
                .map(|((id, parent), it)| (id, parent, it))
                .chain(chat.others())
            {
                let before = parent.map(|it| format!("{} ", paths[&it]));
                paths.insert(id, before.unwrap_or_default() + &turn.content);
                inner.extend(parent);
            }
            paths.retain(|id, _| !inner.contains(id));
            all.extend(paths.into_values());
        }
        all.sort();
        all
    }

    pub(crate) fn texts_of(&self, id: ChatId) -> Texts {
        self.chat(Area::Chats, id)
            .unwrap_or_default()
            .texts()
            .map(|(_, it)| (id, it.to_owned()))
            .collect()
    }

    pub(crate) fn texts(&mut self) -> &Texts {
        let read = self.texts.take().unwrap_or_else(|| {
            self.saved()
                .into_keys()
                .flat_map(|id| self.texts_of(id))
                .collect()
        });
        self.texts.insert(read)
    }

    pub(crate) fn has(&mut self, text: &str) -> bool {
        self.texts().iter().any(|(_, it)| it == text)
    }

    /// Stages a message after at most `after` messages of the current branch. Returns its ticket.
    pub(crate) fn stage(&mut self, id: ChatId, after: usize, text: &str) -> u64 {
        let parent = self
            .chat(Area::Chats, id)
            .and_then(|it| it.ids().into_iter().take(after).next_back());
        let new = Messages {
            base: parent.map_or(Base::Root, Base::Parent),
            turns: vec![Turn {
                role: Speaker::User,
                content: text.to_owned(),
                by: String::new(),
            }],
            ..Messages::default()
        };
        self.store
            .stage(FileName::own(id), Change::Messages(new.into()))
    }

    /// Applies the change and returns the messages lost after being read back. Their other copy may
    /// be about to be deleted, a loss that no protocol can prevent.
    pub(crate) fn change(&mut self, change: FolderChange) -> Vec<String> {
        let (files, file) = (&mut self.store.folder.files, |id| {
            (Area::Chats, FileName::own(ChatId(id)).text())
        });
        match change {
            FolderChange::BackUp => self.backup.files.clone_from(files),
            FolderChange::Restore => files.clone_from(&self.backup.files),
            FolderChange::Lose(id) => drop(files.remove(&file(id))),
            FolderChange::Empty(id) => drop(files.entry(file(id)).and_modify(|(it, _)| it.clear())),
            FolderChange::Cut(id) => drop(
                files
                    .entry(file(id))
                    .and_modify(|(it, _)| it.truncate(it.len() / 2)),
            ),
        }
        self.texts = None;
        let left = self.texts().clone();
        self.read_back
            .extract_if(.., |it| !left.contains(it))
            .map(|(_, text)| text)
            .collect()
    }

    pub(crate) fn operate(&mut self, mut operation: Operation) -> Result<Done, Fault> {
        (self.operations, self.texts) = (self.operations + 1, None);
        self.tamper.inspect(|it| it(&mut operation));
        let mut done = self.store.operate(operation.clone())?;
        if let Operation::ReadBack(id, _) = operation {
            self.read_back.extend(self.texts_of(id));
        } else if let Operation::Release(id, _) = operation {
            self.read_back.retain(|(of, _)| *of != id);
        } else if let Operation::Inspect(id) = operation {
            self.inspected.extend(self.texts_of(id));
        } else if let Done::Bytes(bytes) = &mut done {
            bytes.truncate(CHUNK_BYTES);
            self.bytes_sent += bytes.len();
        }
        Ok(done)
    }
}
