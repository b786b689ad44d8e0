//! What a user writes.
//!
//! A change can be far larger than an actor's message. So it waits here under a ticket, until the
//! actor has it applied.

use crate::chat::{Body, Role};
use crate::store::{Purpose, share_of};
use crate::{Chat, Error, FileName, Folder, Full, MessageId, Result, Store};
use chats::ChatId;
use chats::store::{IDS_MAX, Stamp};
use messages::{Name, NodeId, Speaker, Turn, Wall};
use serde_json::Value;
use std::collections::BTreeMap;

/// A change of one chat.
#[derive(Clone, Debug)]
pub enum Change {
    /// Adds messages, and makes their branch the current one.
    Messages(Box<Messages>),
    /// Stores a picture that a message names.
    Picture(u64, Vec<u8>),
    /// Sets the title.
    Title(String),
    /// Puts the chat into a folder.
    Folder(String),
    /// Deletes its files.
    Delete,
}

/// What new messages follow.
#[derive(Clone, Debug, Default)]
pub enum Base {
    /// Nothing.
    #[default]
    Root,
    /// This message.
    Parent(MessageId),
    /// They are a whole chat, which must continue the current branch or name it here.
    Whole(Option<Vec<Turn>>),
}

/// Messages for a chat, which is created if it does not exist.
#[derive(Clone, Debug, Default)]
pub struct Messages {
    /// What they follow.
    pub base: Base,
    /// Each follows the one before it.
    pub turns: Vec<Turn>,
    /// Their notes, in the same order. The list may be shorter.
    pub notes: Vec<Value>,
    /// New settings, unless they are null.
    pub settings: Value,
    /// A new system prompt.
    pub system: Option<String>,
    /// For a new chat: the named key in whose share it counts.
    pub key: Option<Name>,
    /// For a new chat: the one from which it is copied.
    pub branch_of: Option<ChatId>,
    /// The computer on which that one began.
    pub origin: Option<NodeId>,
    /// For an answer that was written a while ago: the end of the current branch at that time. Such
    /// an answer hides nothing that has been written since, here or on another computer.
    pub late_after: Option<MessageId>,
}

/// The result of a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Saved {
    /// The ids of its messages.
    pub ids: Vec<MessageId>,
    /// The chat's time after those. It is an earlier one if more messages follow them.
    pub updated: Wall,
}

#[derive(Debug, Default)]
pub(crate) struct Staged {
    last: u64,
    waiting: BTreeMap<u64, (FileName, Change)>,
    done: BTreeMap<u64, Result<Saved>>,
}

impl<F: Folder> Store<F> {
    /// Returns the ticket for [`chats::Request::Write`]. The caller must [`Self::collect`] it.
    pub fn stage(&mut self, name: FileName, change: Change) -> u64 {
        self.staged.last += 1;
        self.staged.waiting.insert(self.staged.last, (name, change));
        self.staged.last
    }

    /// The result of a change. Without one the change has not been applied, and never will be.
    pub fn collect(&mut self, ticket: u64) -> Option<Result<Saved>> {
        self.staged.waiting.remove(&ticket);
        self.staged.done.remove(&ticket)
    }

    pub(crate) fn apply_staged(&mut self, ticket: u64, stamp: Stamp) {
        if let Some((name, change)) = self.staged.waiting.remove(&ticket) {
            let result = self.apply(name, change, stamp);
            self.staged.done.insert(ticket, result);
        }
    }

    pub(crate) fn apply(&mut self, name: FileName, change: Change, stamp: Stamp) -> Result<Saved> {
        match change {
            Change::Messages(messages) => return self.add(name, *messages, stamp),
            Change::Picture(key, bytes) => {
                let share =
                    self.view(name, |chat, here| match chat.pictures.contains_key(&key) {
                        false => Err(Error::NotFound),
                        true if here.len() >= IDS_MAX => Err(Error::Full(Full::Chat)),
                        true => Ok(share_of(name, &chat.head)),
                    })??;
                self.put_picture((name, key), &share, &bytes, Purpose::User)?;
            }
            Change::Title(title) => {
                self.edit_head(name, |it| (it.title, it.is_renamed) = (title, true))?
            }
            Change::Folder(folder) => self.edit_head(name, |it| it.folder = folder)?,
            Change::Delete => self.remove_all(name)?,
        }
        Ok(Saved::default())
    }

    pub(crate) fn edit_head(
        &mut self,
        name: FileName,
        change: impl FnOnce(&mut crate::Head),
    ) -> Result<()> {
        let mut chat = self.take(name)?;
        change(&mut chat.head);
        let known = chat.messages.len();
        self.append(name, chat, known, Purpose::Upkeep)
    }

    fn add(&mut self, name: FileName, new: Messages, mut stamp: Stamp) -> Result<Saved> {
        let mut chat = match self.take_if_any(name)? {
            Some(chat) => chat,
            None if matches!(new.base, Base::Parent(_)) => return Err(Error::NotFound),
            None => self.new_chat(name, &new),
        };
        let (before, is_whole) = (chat.head.clone(), matches!(new.base, Base::Whole(_)));
        chat.head.tip = match new.base {
            Base::Root => None,
            Base::Parent(id) if chat.place(Some(id)).is_some() => Some(id),
            Base::Whole(replaces) if may_replace(chat.turns(), replaces.as_ref(), &new.turns) => {
                None
            }
            Base::Parent(_) | Base::Whole(_) => return Err(Error::Changed),
        };
        stamp.at = stamp.at.max(chat.head.updated.0.saturating_add(1));
        let (known, mut updated, stamp) = (chat.messages.len(), Wall(stamp.at), Some(stamp));
        if let Some(system) = new.system {
            chat.set_system(system, stamp);
        }
        if !new.settings.is_null() && new.settings != chat.head.settings {
            chat.head.settings = new.settings;
            chat.add_trace(updated.0.to_string(), stamp);
        }
        if new.late_after.is_some() {
            updated = Wall(before.updated.0.saturating_add(1));
        }
        let (mut ids, mut notes) = (Vec::new(), new.notes.into_iter());
        for Turn { role, content, by } in new.turns {
            let role = if role == Speaker::User {
                Role::User
            } else {
                Role::Assistant
            };
            chat.head.tip = Some(chat.add(
                chat.head.tip,
                Body {
                    role,
                    content,
                    by,
                    notes: notes.next().unwrap_or_default(),
                    stamp,
                },
            ));
            ids.extend(chat.head.tip);
            if chat.messages.len() > CHAT_MESSAGES_MAX {
                return Err(Error::Full(Full::Chat));
            }
        }
        chat.head.updated = updated;
        // A save that is repeated, or comes from a stale tab, must not hide what has followed.
        let is_old = chat.head.tip != before.tip && chat.place(chat.head.tip) < Some(known);
        if is_old && !is_whole && chat.leads_to(chat.head.tip, before.tip) {
            (chat.head.tip, updated) = (before.tip, before.updated);
        }
        if new.late_after.is_some_and(|it| Some(it) != before.tip) {
            chat.head.tip = before.tip;
        }
        self.append(name, chat, known, Purpose::User)?;
        Ok(Saved { ids, updated })
    }

    fn new_chat(&self, name: FileName, new: &Messages) -> Chat {
        let original = new
            .branch_of
            .and_then(|id| self.folder.head(FileName { id, ..name }));
        let (mut chat, original) = (Chat::default(), original.unwrap_or_default());
        (chat.head.folder, chat.head.settings) = (original.folder, original.settings);
        chat.head.origin = original
            .origin
            .or_else(|| new.origin.map(|it| it.to_string()));
        chat.head.branch_of = new.branch_of.map(|id| id.to_string());
        chat.head.key.clone_from(&new.key);
        chat
    }
}

/// More would not fit into a file even if they were empty.
const CHAT_MESSAGES_MAX: usize = crate::CHAT_BYTES_MAX / 128;

fn may_replace(mut current: Vec<Turn>, named: Option<&Vec<Turn>>, next: &[Turn]) -> bool {
    let is_named = named == Some(&current);
    // A question without an answer may be asked in other words.
    current.pop_if(|last| last.role == Speaker::User);
    is_named || next.starts_with(&current)
}
