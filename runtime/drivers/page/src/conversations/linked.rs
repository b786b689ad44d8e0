//! The owner's conversations, on any linked computer. The actor `chats` knows where each one is.

use super::{ChatError, Conversations, Entry, Result, Whose, newest_first};
use chat_store::{Area, Base, Change, Chat, FileName, Folder, Messages, Saved};
use chats::store::IDS_MAX;
use chats::{Answer, ChatId, Error, Location, Request, Status};
use messages::Wall;
use std::collections::BTreeSet;

impl Conversations {
    /// Nothing if this node has no such actor.
    pub(super) fn ask(&self, request: Request) -> Result<Option<Answer>> {
        Ok(self.node.chats(request).transpose()?)
    }

    pub(crate) fn locate(&self, name: FileName) -> Result<Location> {
        if name.is_own()
            && let Some(Answer::Location(location)) = self.ask(Request::Locate(name.id))?
        {
            return Ok(location);
        }
        let is_deleted = !name.is_own() && !self.deleted(&[name]).is_empty();
        Ok(if is_deleted {
            Location::Deleted
        } else {
            Location::Here
        })
    }

    /// Which of these were deleted. Files that were put back are removed again.
    pub(super) fn deleted(&self, names: &[FileName]) -> BTreeSet<FileName> {
        let owner = FileName::browser(chat_store::OWNER);
        let (own, foreign): (Vec<_>, Vec<_>) =
            names.iter().copied().partition(|it| it.browser == owner);
        let mut deleted = self.among(&foreign, foreign_id, Request::ForeignDeleted);
        for name in deleted.iter().filter(|it| self.has_file(**it)) {
            // It stays hidden if this fails.
            let _ = self.write(*name, Change::Delete, Wall::default());
        }
        deleted.append(&mut self.among(&own, |it| it.id, Request::Deleted));
        deleted
    }

    fn among(
        &self,
        names: &[FileName],
        id: fn(FileName) -> ChatId,
        question: fn(Vec<ChatId>) -> Request,
    ) -> BTreeSet<FileName> {
        let ask = |names: &[FileName]| match self
            .ask(question(names.iter().copied().map(id).collect()))
        {
            Ok(Some(Answer::Deleted(ids))) => ids,
            Ok(_) | Err(_) => Vec::new(),
        };
        let found = BTreeSet::from_iter(names.chunks(IDS_MAX).flat_map(ask));
        names
            .iter()
            .copied()
            .filter(|it| found.contains(&id(*it)))
            .collect()
    }

    /// Whether a full disk has kept a deletion from being recorded.
    #[must_use]
    pub fn is_unsaved(&self) -> bool {
        self.ask(Request::IsSaved) == Ok(Some(Answer::Unsaved))
    }

    /// The linked computers. There are none while the actor restarts.
    pub(super) fn status(&self, whose: Whose<'_>) -> Status {
        let asked = whose.includes_linked().then(|| self.ask(Request::Status));
        if let Some(Ok(Some(Answer::Status(status)))) = asked {
            return status;
        }
        Status::default()
    }

    /// The other computers of the node's user; `None` while the actor restarts.
    pub(crate) fn linked(&self) -> Option<Vec<messages::NodeId>> {
        let Some(Answer::Status(status)) = self.ask(Request::Status).ok()? else {
            return Some(Vec::new());
        };
        let all = status.computers.into_iter();
        let linked = all.filter(|(_, reach)| *reach != chats::Reach::Unlinked);
        Some(linked.map(|(node, _)| node).collect())
    }

    /// Whether this node has the actor, which can tell a deleted chat from a missing file.
    pub(crate) fn records_deletions(&self) -> bool {
        self.ask(Request::IsSaved) != Ok(None)
    }

    /// The conversations with their folders, the newest first. The owner's include those on linked
    /// computers.
    pub fn overview(&self, whose: Whose<'_>) -> Result<Vec<Entry>> {
        let (mut all, mut after) = (Vec::new(), None);
        // The actor is asked first: a conversation that arrives meanwhile is then listed once.
        while whose.includes_linked()
            && let Ok(Some(Answer::Rows(rows))) = self.ask(Request::List(after))
            && let Some(last) = rows.last()
        {
            after = Some(last.id);
            all.extend(rows.into_iter().map(|row| Entry {
                id: row.id.to_string(),
                title: row.title,
                updated: Wall(row.updated),
                folder: row.folder,
                branch_of: row.branch_of.map(|id| id.to_string()),
                computer: Some(row.place.to_string()),
                own: true,
                turn: None,
            }));
        }
        let elsewhere = BTreeSet::from_iter(all.iter().map(|it| it.id.clone()));
        all.extend((self.entries(whose)?.into_iter()).filter(|it| !elsewhere.contains(&it.id)));
        newest_first(&mut all);
        Ok(all)
    }

    /// A conversation, also from a linked computer.
    ///
    /// # Errors
    /// It does not exist, or that computer cannot be reached and there is no copy here.
    pub fn open(&self, whose: Whose<'_>, id: &str) -> Result<Chat> {
        let name = self.find(whose, id)?;
        let chat = again_if_moved(|| match self.locate(name).unwrap_or(Location::Here) {
            Location::Deleted => Err(ChatError::ABSENT),
            Location::Elsewhere { .. } if whose.includes_linked() => self.fetch(name),
            Location::Elsewhere { .. } | Location::Here => self.read(name),
        })?;
        whose
            .includes(&chat.head)
            .then_some(chat)
            .ok_or(ChatError::ABSENT)
    }

    /// A copy here is brought up to date if possible. An older one is better than none.
    fn fetch(&self, name: FileName) -> Result<Chat> {
        let fetched = self.node.fetch_chats(Request::Open(name.id));
        self.read(name).or_else(|_| {
            fetched?;
            Ok(self.disk.chat(Area::Incoming, name)?)
        })
    }

    /// Adds messages to a conversation. One that is on another computer moves here first.
    pub(crate) fn save(&self, name: FileName, mut new: Messages, now: Wall) -> Result<Saved> {
        let original = new.branch_of.map(|id| self.locate(FileName { id, ..name }));
        if let Some(Location::Elsewhere { origin }) = original.transpose()? {
            new.origin = origin;
        }
        again_if_moved(|| {
            match self.locate(name)? {
                // Without a link, a whole conversation may take a deleted id. The actor decides.
                Location::Deleted if !matches!(new.base, Base::Whole(_)) => {
                    return Err(Error::Deleted.into());
                }
                Location::Elsewhere { .. } => {
                    if self.node.fetch_chats(Request::Pull(vec![name.id])).is_err()
                        && !self.has_file(name)
                    {
                        return Err(ChatError::Unavailable);
                    }
                }
                Location::Deleted if !name.is_own() => {
                    drop(self.ask(Request::SetForeignDeleted(foreign_id(name), false))?)
                }
                Location::Deleted | Location::Here => {}
            }
            self.write(name, Change::Messages(new.clone().into()), now)
        })
        // Its file is lost. The page then sends what it has.
        .map_err(|why| {
            if why == ChatError::ABSENT {
                chat_store::Error::Changed.into()
            } else {
                why
            }
        })
    }

    /// Changes a conversation that has a file here and is not deleted.
    pub(crate) fn amend(&self, name: FileName, change: Change) -> Result<()> {
        if self.locate(name)? == Location::Deleted {
            return Err(ChatError::ABSENT);
        }
        self.write(name, change, Wall::default()).map(drop)
    }

    /// Deletes a conversation, the owner's on all linked computers.
    ///
    /// # Errors
    /// It does not exist, or its files cannot be removed.
    pub fn delete(&self, whose: Whose<'_>, id: &str) -> Result<()> {
        let name = self.find(whose, id)?;
        if !self.has_file(name) && !matches!(self.locate(name)?, Location::Elsewhere { .. }) {
            return Err(ChatError::ABSENT);
        }
        self.ask(if name.is_own() {
            Request::Delete(name.id)
        } else {
            Request::SetForeignDeleted(foreign_id(name), true)
        })?;
        self.write(name, Change::Delete, Wall::default()).map(drop)
    }
}

/// A file can leave for another computer just after the actor has said that it is here.
fn again_if_moved<T>(attempt: impl Fn() -> Result<T>) -> Result<T> {
    attempt().or_else(|why| {
        if why == ChatError::ABSENT {
            attempt()
        } else {
            Err(why)
        }
    })
}

/// What the actor calls a conversation of another browser than the owner's.
fn foreign_id(name: FileName) -> ChatId {
    ChatId(messages::Digest::of("mesh-node chat", &[name.text().as_bytes()]).short())
}
