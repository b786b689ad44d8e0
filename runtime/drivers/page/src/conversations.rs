//! The conversations of the chat page.
//!
//! A browser sees those that it began itself, because several people may use one node. The node's
//! owner sees all. The owner's own conversations can also be on linked computers (`linked`).
//!
//! The page reads the files itself. Each write goes through the actor `chats` to [`Store`].

mod disk;
mod linked;
mod pictures;
mod renaming;
mod routes;

pub(crate) use routes::{Client, failed, list_route, routes};

use chat_store::{Area, Change, Chat, FileName, Folder, Head, OWNER, Saved, Stat, Store, hex_id};
use chats::store::{Done, Fault, Operation, Stamp};
use chats::{ChatId, Request};
use disk::Disk;
use driver_api::NodeAccess;
use messages::{Conversation, Wall};
use platform::Locked;
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

/// Words of a search that count: each is looked for in every conversation.
const WORDS_MAX: usize = 8;

/// A node's conversations.
#[derive(Debug)]
pub struct Conversations {
    disk: Disk,
    store: Mutex<Store<Disk>>,
    /// Held during a write, so that clients wait here and do not fill the actor's queue.
    writing: Mutex<()>,
    /// The head of each file, so that a list reads only the files that have changed.
    heads: Mutex<BTreeMap<FileName, (Stat, Head)>>,
    node: Arc<dyn NodeAccess>,
}

/// Why a conversation cannot be read or changed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChatError {
    /// Because of its files.
    #[error(transparent)]
    Store(#[from] chat_store::Error),
    /// Because of the actor, or another computer.
    #[error(transparent)]
    Actor(#[from] chats::Error),
    /// It cannot be fetched to be continued.
    #[error("This conversation is on a computer that is offline. Save it as a new one.")]
    Unavailable,
    /// The name of its folder is too long.
    #[error("A folder's name can have at most {0} characters.")]
    LongFolder(usize),
}

impl ChatError {
    /// There is no such conversation.
    pub const ABSENT: Self = Self::Store(chat_store::Error::NotFound);
}

type Result<T> = std::result::Result<T, ChatError>;

/// A line of the list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "ChatEntry")]
pub struct Entry {
    id: String,
    title: String,
    updated: Wall,
    #[serde(skip_serializing_if = "String::is_empty")]
    folder: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    branch_of: Option<String>,
    /// The id of the computer that keeps it, unless it is on this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    computer: Option<String>,
    /// Whether it is the owner's, and so can move.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    own: bool,
    /// The turn that is answering it.
    #[serde(skip_serializing_if = "Option::is_none")]
    turn: Option<String>,
}

impl From<Entry> for Conversation {
    fn from(
        Entry {
            id, title, updated, ..
        }: Entry,
    ) -> Self {
        Self { id, title, updated }
    }
}

fn newest_first(all: &mut [Entry]) {
    all.sort_by(|a, b| (b.updated, &a.id).cmp(&(a.updated, &b.id)));
}

/// Whose conversations are meant.
#[derive(Clone, Copy, Debug)]
pub enum Whose<'a> {
    /// Those of all browsers.
    All,
    /// Those of all browsers that have begun on this node.
    BegunHere,
    /// Those of the browser with this secret.
    Browser(&'a str),
}

impl Whose<'_> {
    fn includes(self, head: &Head) -> bool {
        head.origin.is_none() || !matches!(self, Self::BegunHere)
    }

    fn includes_linked(self) -> bool {
        matches!(self, Self::All | Self::Browser(OWNER))
    }
}

impl Conversations {
    pub(crate) fn new(folder: PathBuf, node: Arc<dyn NodeAccess>) -> Self {
        let disk = Disk(folder);
        Self {
            store: Mutex::new(Store::new(disk.clone())),
            disk,
            writing: Mutex::default(),
            heads: Mutex::default(),
            node,
        }
    }

    /// Carries out an operation of the actor `chats`.
    pub fn operate(&self, operation: Operation) -> std::result::Result<Done, Fault> {
        self.store.locked().operate(operation)
    }

    /// Has the actor write a change. An embedded node has no such actor: there the driver is called
    /// directly, and messages get the time `now`.
    fn write(&self, name: FileName, change: Change, now: Wall) -> Result<Saved> {
        let id = Some(name.id).filter(|_| name.is_own() && !matches!(change, Change::Delete));
        let _writing = self.writing.locked();
        let ticket = self.store.locked().stage(name, change);
        let answer = self.node.chats(Request::Write(id, ticket));
        if answer.is_none() {
            let _ = self.operate(Operation::Apply(
                ticket,
                Stamp {
                    writer: 0,
                    at: now.0,
                },
            ));
        }
        let refusal = answer
            .and_then(std::result::Result::err)
            .unwrap_or(chats::Error::Restarting);
        Ok(self.store.locked().collect(ticket).ok_or(refusal)??)
    }

    /// The conversations on this disk, the newest first. An unreadable file is left out.
    pub fn list(&self, whose: Whose<'_>) -> Result<Vec<Conversation>> {
        let mut all = self.entries(whose)?;
        newest_first(&mut all);
        Ok(all.into_iter().map(Into::into).collect())
    }

    fn entries(&self, whose: Whose<'_>) -> Result<Vec<Entry>> {
        let mut names = self.disk.chats()?;
        names.sort_unstable();
        self.heads
            .locked()
            .retain(|name, _| names.binary_search(name).is_ok());
        if let Whose::Browser(secret) = whose {
            let browser = FileName::browser(secret);
            names.retain(|it| it.browser == browser);
        }
        let owner = FileName::browser(OWNER);
        let deleted = self.deleted(&names);
        names.retain(|it| !deleted.contains(it));
        let entry = |name: FileName| {
            let head = self.head(name).filter(|it| whose.includes(it))?;
            Some(Entry {
                id: name.id.to_string(),
                title: head.title,
                updated: head.updated,
                folder: head.folder,
                branch_of: head.branch_of,
                computer: None,
                own: name.browser == owner,
                turn: None,
            })
        };
        Ok(names.into_iter().filter_map(entry).collect())
    }

    pub(crate) fn head(&self, name: FileName) -> Option<Head> {
        let stat = self.disk.stat(Area::Chats, &name.text())?;
        if let Some((_, head)) = self
            .heads
            .locked()
            .get(&name)
            .filter(|(known, _)| *known == stat)
        {
            return Some(head.clone());
        }
        let head = self.disk.head(name)?;
        self.heads.locked().insert(name, (stat, head.clone()));
        Some(head)
    }

    /// The conversations of a browser that have each of these words, in any case and any branch.
    /// Those on other computers are found by their titles.
    fn search(&self, browser: &str, words: &str, limit: usize) -> Result<Vec<Entry>> {
        let (whose, words) = (Whose::Browser(browser), words.to_lowercase());
        let has_words = |entry: &Entry| {
            let chat = self
                .find(whose, &entry.id)
                .and_then(|it| self.read(it))
                .unwrap_or_default();
            let texts = chat.texts().map(|(_, text)| text).chain([&*entry.title]);
            let texts = Vec::from_iter(texts.map(str::to_lowercase));
            words
                .split_whitespace()
                .take(WORDS_MAX)
                .all(|word| texts.iter().any(|text| text.contains(word)))
        };
        Ok(self
            .overview(whose)?
            .into_iter()
            .filter(has_words)
            .take(limit)
            .collect())
    }

    pub(crate) fn read(&self, name: FileName) -> Result<Chat> {
        Ok(self.disk.chat(Area::Chats, name)?)
    }

    pub(crate) fn has_file(&self, name: FileName) -> bool {
        self.disk.stat(Area::Chats, &name.text()).is_some()
    }

    /// Which conversation an id means. One without a file here can only be the owner's.
    pub(crate) fn find(&self, whose: Whose<'_>, id: &str) -> Result<FileName> {
        let own = FileName::own(ChatId(hex_id(id).ok_or(ChatError::ABSENT)?));
        Ok(match whose {
            Whose::Browser(secret) => FileName {
                browser: FileName::browser(secret),
                ..own
            },
            _ if self.has_file(own) => own,
            Whose::All | Whose::BegunHere => self
                .disk
                .chats()?
                .into_iter()
                .find(|it| it.id == own.id)
                .unwrap_or(own),
        })
    }
}
