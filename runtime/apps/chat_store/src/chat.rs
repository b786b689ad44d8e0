//! A chat is a tree of messages. A message's id is the digest of its text and its parent's id, so
//! every computer gives it the same one, and two copies merge without doubles.

use crate::{Head, hex_id};
use chats::store::{Clock, Content, Deleted, Digest, IDS_MAX, Label, Stamp, Summary};
use data_encoding::HEXLOWER_PERMISSIVE as HEX;
use messages::{Hasher, Speaker, Turn, Wall};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::iter::successors;

/// Characters of a title: a line of a list on a phone.
const TITLE_MAX: usize = 60;
/// Writes between two inspections of a file. After more it is merged like a restored one.
const HISTORY_MAX: usize = 64;

/// The length of each picture, by its key.
pub(crate) type Pictures = BTreeMap<u64, u32>;

/// The id of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct MessageId(pub(crate) Digest);

impl From<MessageId> for String {
    fn from(id: MessageId) -> Self {
        HEX.encode(&id.0)
    }
}

impl TryFrom<String> for MessageId {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let bytes = HEX
            .decode(text.as_bytes())
            .ok()
            .and_then(|it| it.try_into().ok());
        bytes
            .map(Self)
            .ok_or("a message's id has 32 hexadecimal digits")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Role {
    User,
    Assistant,
    /// A system prompt, or the trace of new settings. It has no parent and no children.
    System,
}

/// What a message says.
#[derive(Clone, Debug)]
pub(crate) struct Body {
    pub(crate) role: Role,
    pub(crate) content: String,
    pub(crate) by: String,
    /// What else is known of an answer. It is no part of the id, so a flat copy can regain it.
    pub(crate) notes: Value,
    /// Messages of a flat file have none.
    pub(crate) stamp: Option<Stamp>,
}

impl Body {
    fn turn(&self) -> Turn {
        let role = if self.role == Role::User {
            Speaker::User
        } else {
            Speaker::Assistant
        };
        Turn {
            role,
            content: self.content.clone(),
            by: self.by.clone(),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Message {
    pub(crate) id: MessageId,
    pub(crate) parent: Option<usize>,
    pub(crate) body: Body,
    /// The first question of its branch.
    question: Option<usize>,
    /// The checksum of all messages up to this one.
    checksum: u64,
}

/// A chat with all of its branches.
#[derive(Clone, Debug, Default)]
pub struct Chat {
    /// Its title, and which branch is the current one.
    pub head: Head,
    /// In the order of the file, so each comes after its parent.
    pub(crate) messages: Vec<Message>,
    places: BTreeMap<MessageId, usize>,
    /// The messages that name each picture, by a line `![picture](KEY)`.
    pub(crate) pictures: BTreeMap<u64, Vec<usize>>,
    /// Messages that damage has given another id, each with the one in its line.
    pub(crate) damaged: BTreeMap<MessageId, MessageId>,
    /// The places of messages whose new notes are not in the file yet.
    pub(crate) revised: Vec<usize>,
}

pub(crate) fn short(digest: messages::Digest) -> Digest {
    std::array::from_fn(|at| digest.0[at])
}

impl Chat {
    pub(crate) fn place(&self, id: Option<MessageId>) -> Option<usize> {
        self.places.get(&id?).copied()
    }

    /// Adds a message. One that is there already only gets the new notes.
    pub(crate) fn add(&mut self, parent: Option<MessageId>, body: Body) -> MessageId {
        let parent = self
            .place(parent)
            .filter(|at| ![body.role, self.messages[*at].body.role].contains(&Role::System));
        let above = parent.map(|at| &self.messages[at]);
        let parts: [&[u8]; 4] = [
            above.map_or(&[], |it| &it.id.0),
            &[body.role as u8],
            body.content.as_bytes(),
            body.by.as_bytes(),
        ];
        let digest = messages::Digest::of("mesh-node message", &parts);
        let (id, at) = (MessageId(short(digest)), self.messages.len());
        let place = *self.places.entry(id).or_insert(at);
        if place < at {
            let known = &mut self.messages[place].body.notes;
            if !body.notes.is_null() && *known != body.notes {
                *known = body.notes;
                self.revised.push(place);
            }
        } else {
            for rest in body.content.split("![picture](").skip(1) {
                if let Some(key) = rest.split_once(')').and_then(|(key, _)| hex_id(key)) {
                    self.pictures.entry(key).or_default().push(at);
                }
            }
            let question = above
                .and_then(|it| it.question)
                .or_else(|| (body.role == Role::User).then_some(at));
            let checksum = self.checksum(at) ^ digest.short();
            self.messages.push(Message {
                id,
                parent,
                body,
                question,
                checksum,
            });
        }
        id
    }

    pub(crate) fn set_system(&mut self, content: String, stamp: Option<Stamp>) {
        let body = Body {
            role: Role::System,
            content,
            by: String::new(),
            notes: Value::Null,
            stamp,
        };
        self.head.prompt = (!body.content.is_empty()).then(|| self.add(None, body));
    }

    /// Linked computers compare messages, so each change of the settings adds a hidden one.
    /// Otherwise their copies would keep the old choice of where the chat runs.
    pub(crate) fn add_trace(&mut self, by: String, stamp: Option<Stamp>) {
        let body = Body {
            role: Role::System,
            content: String::new(),
            by,
            notes: Value::Null,
            stamp,
        };
        self.add(None, body);
    }

    fn checksum(&self, count: usize) -> u64 {
        self.messages[..count].last().map_or(0, |it| it.checksum)
    }

    /// The places of a message and of all before it in its branch, backwards.
    pub(crate) fn lineage(&self, id: Option<MessageId>) -> impl Iterator<Item = usize> {
        successors(self.place(id), |at| self.messages[*at].parent)
    }

    pub(crate) fn leads_to(&self, earlier: Option<MessageId>, later: Option<MessageId>) -> bool {
        self.place(earlier)
            .is_none_or(|earlier| self.lineage(later).any(|at| at == earlier))
    }

    /// The places of the current branch's messages, which ascend.
    fn path(&self) -> Vec<usize> {
        let mut path = Vec::from_iter(self.lineage(self.head.tip));
        path.reverse();
        path
    }

    /// The current branch.
    #[must_use]
    pub fn turns(&self) -> Vec<Turn> {
        self.path()
            .into_iter()
            .map(|at| self.messages[at].body.turn())
            .collect()
    }

    /// The ids of those messages.
    #[must_use]
    pub fn ids(&self) -> Vec<MessageId> {
        self.path()
            .into_iter()
            .map(|at| self.messages[at].id)
            .collect()
    }

    /// The branch that ends at this message, from its beginning. It is empty without one.
    #[must_use]
    pub fn branch(&self, end: Option<MessageId>) -> Vec<(MessageId, Turn)> {
        let all = self.lineage(end).map(|at| &self.messages[at]);
        let mut all = Vec::from_iter(all.map(|it| (it.id, it.body.turn())));
        all.reverse();
        all
    }

    /// The notes of a message, if it has any.
    #[must_use]
    pub fn notes(&self, id: MessageId) -> Option<&Value> {
        let notes = &self.messages[self.place(Some(id))?].body.notes;
        (!notes.is_null()).then_some(notes)
    }

    /// The messages of the other branches, each with its id and its parent's.
    #[must_use]
    pub fn others(&self) -> Vec<(MessageId, Option<MessageId>, Turn)> {
        let path = self.path();
        let all = self.messages.iter().enumerate();
        let others =
            all.filter(|(at, it)| it.body.role != Role::System && path.binary_search(at).is_err());
        others
            .map(|(_, it)| (it.id, self.parent_of(it), it.body.turn()))
            .collect()
    }

    pub(crate) fn parent_of(&self, message: &Message) -> Option<MessageId> {
        message.parent.map(|at| self.messages[at].id)
    }

    /// The ids and texts of the messages in all branches, in the order of their arrival.
    pub fn texts(&self) -> impl Iterator<Item = (MessageId, &str)> {
        let spoken = self
            .messages
            .iter()
            .filter(|it| it.body.role != Role::System);
        spoken.map(|it| (it.id, &*it.body.content))
    }

    /// The system prompt.
    #[must_use]
    pub fn system(&self) -> &str {
        self.place(self.head.prompt)
            .map_or("", |at| &self.messages[at].body.content)
    }

    #[cfg(test)]
    pub(crate) fn has_branches(&self) -> bool {
        self.messages.len()
            > self.lineage(self.head.tip).count() + usize::from(self.head.prompt.is_some())
    }

    pub(crate) fn leaves(&self) -> Vec<Digest> {
        let mut is_parent = vec![false; self.messages.len()];
        self.messages
            .iter()
            .filter_map(|it| it.parent)
            .for_each(|at| is_parent[at] = true);
        let leaves = self
            .messages
            .iter()
            .zip(is_parent)
            .filter(|(_, is_parent)| !is_parent);
        leaves.rev().take(IDS_MAX).map(|(it, _)| it.id.0).collect()
    }

    /// The beginning of its first question.
    pub(crate) fn first_words(&self) -> String {
        let question = self
            .place(self.head.tip)
            .and_then(|at| self.messages[at].question);
        let asked = question.map_or("", |at| self.messages[at].body.content.trim());
        let line = asked.lines().next().unwrap_or_default();
        // A question may consist of a file alone.
        let line = match line.strip_prefix("<document name=\"") {
            Some(name) => name.trim_end_matches("\">"),
            None if line.starts_with("![picture](") => "A picture",
            None => line,
        };
        match line.char_indices().nth(TITLE_MAX) {
            Some((end, _)) => format!("{}…", line[..end].trim_end()),
            None => line.trim_end().to_owned(),
        }
    }

    /// Those of these pictures that the current branch names.
    pub(crate) fn shown(&self, pictures: &Pictures) -> Pictures {
        let (path, mut shown) = (self.path(), pictures.clone());
        shown.retain(|key, _| {
            self.pictures
                .get(key)
                .into_iter()
                .flatten()
                .any(|at| path.binary_search(at).is_ok())
        });
        shown
    }

    /// The digest of the current branch.
    pub(crate) fn digest(&self, pictures: &Pictures) -> Digest {
        let (mut hasher, path) = (Hasher::new("mesh-node conversation"), self.path());
        hasher.part(self.system().as_bytes());
        hasher.part(&path.len().to_le_bytes()[..4]);
        for body in path.into_iter().map(|at| &self.messages[at].body) {
            hasher.part(&[u8::from(body.role == Role::User)]);
            hasher.part(body.content.as_bytes());
            hasher.part(body.by.as_bytes());
        }
        short(with_pictures(hasher, &self.shown(pictures)))
    }

    pub(crate) fn content(&self, pictures: &Pictures) -> Content {
        Content {
            messages: self.checksum(self.messages.len()),
            pictures: with_pictures(Hasher::new("mesh-node pictures"), pictures).short(),
            picture_bytes: pictures.values().copied().map(u64::from).sum(),
        }
    }

    pub(crate) fn summary(&self, pictures: &Pictures) -> Summary {
        let (head, path, count) = (&self.head, self.path(), self.messages.len());
        let turns_before =
            |count| u32::try_from(path.partition_point(|at| *at < count)).unwrap_or(u32::MAX);
        let stamp = |at: usize| self.messages.get(at).map(|it| it.body.stamp);
        let ends_write = |at: &usize| *at == 0 || stamp(at - 1) != stamp(*at);
        let (mut first, mut last) = (Clock::default(), Clock::default());
        for stamp in self.messages.iter().filter_map(|it| it.body.stamp) {
            first.rewind(stamp);
            last.advance(stamp);
        }
        Summary {
            digest: self.digest(pictures),
            content: self.content(pictures),
            turns: turns_before(count),
            title: self.first_words(),
            updated: head.updated.0,
            label: Label {
                title: head.is_renamed.then(|| head.title.clone()),
                folder: head.folder.clone(),
            },
            origin: head.origin.as_ref().and_then(|id| id.parse().ok()),
            branch_of: head.branch_of.as_ref().and_then(|id| id.parse().ok()),
            history: (0..=count)
                .rev()
                .filter(ends_write)
                .take(HISTORY_MAX)
                .map(|it| (self.checksum(it), turns_before(it)))
                .collect(),
            first,
            last,
        }
    }

    /// Chooses the current branch after another copy was read into this one. That has replaced the
    /// head `own`, and has added the messages after the first `known`. Returns whether the chosen
    /// branch includes the other copy's.
    pub(crate) fn choose_branch(&mut self, own: &Head, known: usize, is_successor: bool) -> bool {
        let theirs = self.head.clone();
        let is_new = |id| self.place(id).is_some_and(|at| at >= known);
        let is_behind = self.leads_to(theirs.tip, own.tip);
        let is_later = theirs.updated > own.updated;
        let takes_tip =
            if is_new(theirs.tip) && (is_successor || self.leads_to(own.tip, theirs.tip)) {
                true
            } else if is_behind {
                // Only somebody who has seen the later messages can go back before them.
                is_later && is_successor
            } else {
                theirs.updated >= own.updated
            };
        if theirs.updated < own.updated && !(is_successor && is_new(theirs.prompt)) {
            self.head.prompt = own.prompt;
            self.head.settings.clone_from(&own.settings);
        }
        if !takes_tip {
            self.head.tip = own.tip;
        }
        // The other computer must come to the same choice.
        let step = u64::from(self.head != theirs);
        // Open tabs read a chat again when its time has changed.
        let grown = own
            .updated
            .0
            .saturating_add(u64::from(self.messages.len() > known));
        self.head.updated = Wall(grown.max(theirs.updated.0.saturating_add(step)));
        takes_tip || is_behind
    }

    /// Adds the messages of a deleted chat that its user has not deleted.
    pub(crate) fn add_remainder(&mut self, of: &Self, deleted: &Deleted) {
        let path = of.path();
        let old = deleted.known.map(|known| {
            (0..=of.messages.len())
                .find(|it| of.checksum(*it) == known)
                .unwrap_or(usize::MAX)
        });
        let is_later = |at| {
            old.is_none_or(|old| at >= old)
                && path
                    .binary_search(&at)
                    .map_or_else(|_| old.is_some(), |it| it >= deleted.turns as usize)
        };
        let (known, mut moved) = (self.messages.len(), BTreeMap::new());
        for (at, Message { parent, body, .. }) in of.messages.iter().enumerate() {
            let stamped = deleted.clock.as_ref().zip(body.stamp);
            if body.role != Role::System
                && stamped.map_or_else(|| is_later(at), |(clock, it)| !clock.covers(it))
            {
                let parent = parent.and_then(|it| moved.get(&it).copied());
                moved.insert(at, self.add(parent, body.clone()));
            }
        }
        if let Some(last) = self.messages[known..].last() {
            let tip = of.place(of.head.tip).and_then(|at| moved.get(&at).copied());
            self.head.tip = tip.or(Some(last.id));
            self.head.updated = self.head.updated.max(of.head.updated);
            self.head.origin.clone_from(&of.head.origin);
            self.inherit_settings(&of.head.settings);
        }
    }
}

fn with_pictures(mut hasher: Hasher, pictures: &Pictures) -> messages::Digest {
    for (key, length) in pictures {
        hasher.part(&key.to_le_bytes());
        hasher.part(&length.to_le_bytes());
    }
    hasher.finish()
}
