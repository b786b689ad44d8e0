//! Tells a user's edits from restored and damaged files, and keeps what only such a file has.

use super::{Chat, Failed, unless_absent};
use crate::conversations::{Conversations, DAMAGED, Head, OWNER, encode, name_of, pictures};
use chats::ChatId;
use chats::store::{Fault, Part, SCAN_MAX};
use messages::Turn;
use platform::{Locked, files};
use std::collections::BTreeSet;
use std::{fs, io};

impl Conversations {
    /// Adds a stored version to the ancestors in its head, because its user is writing `next`.
    pub(in crate::conversations) fn superseded(
        &self,
        (browser, id): (&str, &str),
        text: (Head, Vec<Turn>),
        next: &[Turn],
    ) -> (Head, Vec<Turn>) {
        let (OWNER, Ok(id)) = (browser, id.parse()) else {
            return text;
        };
        let mut chat = self.with_pictures(id, text);
        let kept = chat
            .turns
            .iter()
            .zip(next)
            .take_while(|(old, new)| old == new)
            .count();
        chat.head.ancestors.push(chat.digest(), kept);
        (chat.head, chat.turns)
    }

    /// The same before its user adds a picture, which changes the digest too.
    pub(in crate::conversations) fn announce_picture(
        &self,
        browser: &str,
        id: &str,
    ) -> io::Result<()> {
        let id = id.parse().ok().filter(|_| browser == OWNER);
        let Some((id, mut chat)) = id.and_then(|id| Some((id, self.chat(id)?))) else {
            return Ok(());
        };
        chat.head.ancestors.push(chat.digest(), chat.turns.len());
        self.replace(
            &self.own_path(id, Part::Text),
            &encode(&chat.head, &chat.turns)?,
        )
    }

    /// Makes sure that a version which is about to be written is not its own ancestor.
    pub(in crate::conversations) fn without_own_digest(
        &self,
        (browser, id): (&str, &str),
        head: Head,
        turns: &[Turn],
    ) -> Head {
        let (OWNER, Ok(id)) = (browser, id.parse()) else {
            return head;
        };
        let mut chat = self.with_pictures(id, (head, turns.to_vec()));
        chat.head.ancestors.forget(chat.digest());
        chat.head
    }

    /// Deletes the damaged file and the pictures of a deleted conversation, after its text.
    pub(in crate::conversations) fn sweep_files(&self, id: ChatId) -> io::Result<()> {
        let (_writing, text) = (self.writing.locked(), self.own_path(id, Part::Text));
        fs::remove_file(text.with_extension(DAMAGED)).or_else(unless_absent)?;
        if !text.try_exists()? {
            self.keep_pictures(&text, &[])?;
        }
        Ok(())
    }

    /// The conversations that have some file, but are not among these sorted ones that have a text.
    pub(super) fn remains(&self, with_text: &[ChatId]) -> Vec<ChatId> {
        let owner = format!("{}-", name_of(OWNER));
        let entries = fs::read_dir(&self.folder).into_iter().flatten().flatten();
        let ids = entries.chain(self.pictures()).filter_map(|it| {
            it.file_name()
                .to_str()?
                .strip_prefix(&owner)?
                .get(..16)?
                .parse()
                .ok()
        });
        let ids = BTreeSet::from_iter(ids.filter(|id| with_text.binary_search(id).is_err()));
        ids.into_iter().take(SCAN_MAX).collect()
    }

    /// Succeeds if what has arrived may replace the file here. Of two pictures with one key, the
    /// shorter one was cut off.
    pub(super) fn reconcile(&self, id: ChatId, here: &Chat, arrived: &Chat) -> Result<(), Failed> {
        let has_newer_prompt =
            here.head.system != arrived.head.system && here.head.updated > arrived.head.updated;
        let is_ahead = here.turns.starts_with(&arrived.turns)
            && (here.turns.len() > arrived.turns.len() || has_newer_prompt);
        let may_replace = !is_ahead && arrived.turns.starts_with(&here.turns);
        let mut why = if is_ahead {
            Fault::Ahead
        } else {
            Fault::Diverged
        };
        for (key, length) in &arrived.pictures {
            let (own, part) = (here.pictures.get(key), Part::Picture(*key));
            if own > Some(length) {
                fs::remove_file(self.arrived(id, part))?;
            } else if own < Some(length) && is_ahead {
                let _writing = self.writing.locked();
                files::make_folder(&self.folder.join(pictures::FOLDER))?;
                self.replace(&self.own_path(id, part), &fs::read(self.arrived(id, part))?)?;
                why = Fault::Changed;
            }
        }
        if may_replace {
            return Ok(());
        }
        self.close(id)?;
        Err(Failed::Kept(why))
    }
}
