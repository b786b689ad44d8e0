//! A chat's file: lines of JSON, to which each write appends its messages and then a head.
//!
//! A **flat** file has one head, followed by messages without ids. Such a file is a valid
//! beginning of a log. A line that cannot be read, as after a crash, is skipped and stays.

use crate::chat::{Body, Chat, Message, MessageId, Role};
use chats::store::{Digest, Label, Stamp};
use messages::{Name, Wall};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::borrow::Cow;
use std::collections::BTreeSet;

/// What is true of a chat as a whole. The last head of a file counts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// Its title.
    pub title: String,
    /// Whether its user has chosen the title.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_renamed: bool,
    /// When somebody last spoke.
    pub updated: Wall,
    /// The last message of the current branch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tip: Option<MessageId>,
    /// The current system prompt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) prompt: Option<MessageId>,
    /// The system prompt of a flat file.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    system: String,
    /// The named key in whose share it counts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<Name>,
    /// Empty if it is in no folder.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub folder: String,
    /// The id of the computer on which it began, if that is another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    /// The id of the chat from which it was copied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub branch_of: Option<String>,
    /// Its model, and how that is asked.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub settings: Value,
}

impl Head {
    pub(crate) fn set_label(&mut self, label: Label) {
        (self.is_renamed, self.folder) = (label.title.is_some(), label.folder);
        self.title = label.title.unwrap_or_default();
    }
}

#[derive(Serialize, Deserialize)]
struct Line<'a> {
    role: Role,
    content: Cow<'a, str>,
    #[serde(default)]
    by: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    notes: Option<Cow<'a, Value>>,
    id: Option<MessageId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    parent: Option<MessageId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stamp: Option<Stamp>,
}

fn push(text: &mut Vec<u8>, line: &impl Serialize) {
    if !text.is_empty() {
        text.push(b'\n');
    }
    text.extend(serde_json::to_vec(line).unwrap_or_default());
}

impl Chat {
    /// Nothing if no line can be read.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut chat = Self::default();
        let (read, _) = chat.read(text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text));
        chat.update_title();
        chat.revised.clear();
        (read > 0).then_some(chat)
    }

    /// Takes more lines. Returns how many it has read, and whether all were intact.
    pub(crate) fn read(&mut self, text: &[u8]) -> (usize, bool) {
        let (mut read, mut is_intact) = (0, true);
        for line in text
            .split(|it| *it == b'\n')
            .filter(|it| !it.trim_ascii().is_empty())
        {
            if let Ok(message) = serde_json::from_slice(line) {
                is_intact &= self.read_message(message);
            } else if let Ok(head) = serde_json::from_slice(line) {
                self.read_head(head);
            } else {
                is_intact = false;
                continue;
            }
            read += 1;
        }
        (read, is_intact)
    }

    /// A message whose parent is lost follows the one before it, so that it stays in view.
    fn or_current(&self, id: Option<MessageId>) -> Option<MessageId> {
        if id.is_some() && self.place(id).is_none() {
            self.head.tip
        } else {
            id
        }
    }

    fn read_message(
        &mut self,
        Line {
            role,
            content,
            by,
            notes,
            id,
            parent,
            stamp,
        }: Line<'_>,
    ) -> bool {
        let parent = if id.is_some() {
            self.or_current(parent)
        } else {
            self.head.tip
        };
        let found = self.add(
            parent,
            Body {
                role,
                content: content.into(),
                by: by.into(),
                notes: notes.unwrap_or_default().into_owned(),
                stamp,
            },
        );
        if role != Role::System {
            self.head.tip = Some(found);
        }
        self.head.updated = self.head.updated.max(Wall(stamp.map_or(0, |it| it.at)));
        let wrong = id.filter(|id| *id != found);
        self.damaged.extend(wrong.map(|id| (found, id)));
        wrong.is_none()
    }

    fn read_head(&mut self, mut head: Head) {
        let system = std::mem::take(&mut head.system);
        head.tip = self.or_current(head.tip);
        head.prompt.take_if(|id| self.place(Some(*id)).is_none());
        // A flat head has no settings, and one of them says who may see the chat.
        if head.settings.is_null() {
            head.settings = self.head.settings.take();
        }
        self.head = head;
        if !system.is_empty() {
            self.set_system(system, None);
        }
    }

    pub(crate) fn update_title(&mut self) {
        if !self.head.is_renamed {
            self.head.title = self.first_words();
        }
    }

    /// The lines of these messages, and the head.
    pub(crate) fn encode<'a>(&self, messages: impl IntoIterator<Item = &'a Message>) -> Vec<u8> {
        let mut text = Vec::new();
        for message in messages {
            let Body {
                role,
                content,
                by,
                notes,
                stamp,
            } = &message.body;
            let line = Line {
                role: *role,
                content: content.into(),
                by: by.into(),
                notes: (!notes.is_null()).then_some(Cow::Borrowed(notes)),
                id: Some(message.id),
                parent: self.parent_of(message),
                stamp: *stamp,
            };
            push(&mut text, &line);
        }
        push(&mut text, &self.head);
        text
    }

    /// The lines that a copy with these leaves may lack.
    pub(crate) fn encode_delta(&self, leaves: &[Digest]) -> Vec<u8> {
        let mut is_known = vec![false; self.messages.len()];
        for leaf in leaves {
            for at in self.lineage(Some(MessageId(*leaf))) {
                if std::mem::replace(&mut is_known[at], true) {
                    break;
                }
            }
        }
        self.encode(
            self.messages
                .iter()
                .zip(is_known)
                .filter(|(_, is_known)| !is_known)
                .map(|(it, _)| it),
        )
    }

    /// The intact message that has arrived for a damaged one, or else that one.
    pub(crate) fn repaired(&self, id: Option<MessageId>) -> Option<MessageId> {
        self.damaged
            .get(&id?)
            .copied()
            .filter(|it| self.place(Some(*it)).is_some())
            .or(id)
    }

    /// The whole file without the damaged messages that are repaired, if there are any. One that
    /// was continued stays.
    pub(crate) fn encode_repaired(&self) -> Option<Vec<u8>> {
        self.damaged.first_key_value()?;
        let (mut needed, mut kept) = (
            BTreeSet::from([self.head.tip, self.head.prompt]),
            Vec::new(),
        );
        for it in self.messages.iter().rev() {
            if needed.contains(&Some(it.id)) || self.repaired(Some(it.id)) == Some(it.id) {
                needed.insert(self.parent_of(it));
                kept.push(it);
            }
        }
        (kept.len() < self.messages.len()).then(|| self.encode(kept.into_iter().rev()))
    }
}
