//! Tracks the durability and deletion guarantees given to users for their chats.

use super::chat_disk::{Disk, Texts};
use crate::event::NodeIndex;
use actor::{Driver, Name, Registration};
use chats::ChatId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Replies with a ticket where one is needed.
pub(super) const PAGE: Name<Driver<Note, u64>> = Name::new("page");

/// A step that the web page performs before or after a request to the actor.
#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Note {
    /// The last field here and in `Deleting` is the node's local time.
    Stage(ChatId, usize, String, Duration),
    Collect(ChatId, u64, String),
    Deleting(ChatId, Duration),
    /// The flag is whether the tombstone is durable and destined for linked computers.
    Deleted(ChatId, bool),
}

#[derive(Debug, Default)]
pub(super) struct Guarantees {
    /// Acknowledged messages that no user could have deleted.
    pub(super) kept: Texts,
    /// In-flight writes that no deletion has superseded.
    pub(super) staged: Texts,
    /// The messages on the deleting node's disk, per chat. Cleared on a second deletion, since a
    /// computer may know only of the first.
    pub(super) deleted: BTreeMap<ChatId, Texts>,
    /// The computers that have stored a tombstone.
    pub(super) tombstones: BTreeSet<(NodeIndex, ChatId)>,
    /// The local time at which each computer deleted a chat, and whether it has since lost that
    /// record.
    pub(super) deleted_at: BTreeMap<(NodeIndex, ChatId), (Duration, bool)>,
    /// Deletions still in flight.
    deleting: Vec<ChatId>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Ledger(Arc<Mutex<Guarantees>>);

impl Ledger {
    pub(super) fn promises(&self) -> MutexGuard<'_, Guarantees> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn page(&self, node: NodeIndex, disk: Disk) -> Registration {
        let ledger = self.clone();
        Registration::driver(PAGE, move || {
            let (ledger, disk) = (ledger.clone(), disk.clone());
            move |note| ledger.note(node, &disk, note)
        })
    }

    fn note(&self, node: NodeIndex, disk: &Disk, note: Note) -> u64 {
        let (mut files, mut all) = (disk.files(), self.promises());
        match note {
            Note::Stage(chat, after, text, now) => {
                // If the database is lost and the clock set back too, the write predates the
                // deletion.
                let deletion = all.deleted_at.get(&(node, chat));
                let precedes = deletion.is_some_and(|(at, is_lost)| *is_lost && now <= *at);
                if !all.deleting.contains(&chat) && !precedes {
                    all.staged.insert((chat, text.clone()));
                }
                return files.stage(chat, after, &text);
            }
            Note::Collect(chat, ticket, text) => {
                let staged = all.staged.take(&(chat, text));
                all.kept
                    .extend(staged.filter(|_| matches!(files.store.collect(ticket), Some(Ok(_)))));
            }
            Note::Deleting(chat, now) => {
                let deletion = all.deleted_at.entry((node, chat)).or_default();
                deletion.0 = deletion.0.max(now);
                all.deleting.push(chat);
                all.kept.retain(|(of, _)| *of != chat);
                all.staged.retain(|(of, _)| *of != chat);
                all.deleted
                    .entry(chat)
                    .and_modify(Texts::clear)
                    .or_insert_with(|| &files.texts_of(chat) & &files.inspected);
            }
            Note::Deleted(chat, is_stored) => {
                if let Some(at) = all.deleting.iter().position(|it| *it == chat) {
                    all.deleting.remove(at);
                }
                all.tombstones.extend(is_stored.then_some((node, chat)));
            }
        }
        0
    }
}
