//! Reads chats and appends to them, within their shares.

use crate::change::Staged;
use crate::chat::Pictures;
use crate::operations::Listing;
use crate::shares::{Shares, Stored};
use crate::transfer::Transfers;
use crate::{Area, CHAT_BYTES_MAX, Chat, Error, FileName, Folder, Full, Result, Share, Stat};
use std::collections::{BTreeMap, VecDeque};

/// Chats that stay in memory, so that a turn does not read its chat again: a household's tabs.
const CACHED_MAX: usize = 16;
/// Their text together. The last one always stays.
const CACHED_BYTES_MAX: u64 = CHAT_BYTES_MAX as u64;

/// Why something is written, which decides how much room it may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A copy of another computer's chat leaves room for the user's new ones.
    NewCopy,
    User,
    /// A full share can still be merged and tidied up.
    Upkeep,
}

/// The only writer of a folder of chats.
#[derive(Debug, Default)]
pub struct Store<F> {
    /// Its disk.
    pub folder: F,
    /// Read from the disk before the first write.
    shares: Option<Shares>,
    cache: VecDeque<(FileName, Stat, Chat)>,
    revisions: BTreeMap<u8, u64>,
    pub(crate) staged: Staged,
    pub(crate) listing: Listing,
    pub(crate) transfers: Transfers,
}

impl<F: Folder> Store<F> {
    /// The store of this folder.
    pub fn new(folder: F) -> Self {
        Self {
            folder,
            shares: None,
            cache: VecDeque::new(),
            revisions: BTreeMap::new(),
            staged: Staged::default(),
            listing: Listing::default(),
            transfers: Transfers::default(),
        }
    }

    /// Changes whenever a chat of this browser does. Browsers share 256 counters.
    pub fn revision(&self, browser: u128) -> u64 {
        self.revisions
            .get(&browser.to_be_bytes()[0])
            .copied()
            .unwrap_or(0)
    }

    pub(crate) fn count_change(&mut self, name: FileName) {
        *self
            .revisions
            .entry(name.browser.to_be_bytes()[0])
            .or_default() += 1;
    }

    /// Reads a chat, from memory if its file is unchanged.
    pub(crate) fn take(&mut self, name: FileName) -> Result<Chat> {
        let cached = self.cache.iter().position(|(of, ..)| *of == name);
        match cached.and_then(|at| self.cache.remove(at)) {
            Some((_, stat, chat)) if self.stat(name) == Some(stat) => Ok(chat),
            Some(_) | None => self.folder.chat(Area::Chats, name),
        }
    }

    /// The same; nothing if it has no readable text.
    pub(crate) fn take_if_any(&mut self, name: FileName) -> Result<Option<Chat>> {
        match self.take(name) {
            Err(Error::NotFound) => Ok(None),
            found => found.map(Some),
        }
    }

    pub(crate) fn stat(&self, name: FileName) -> Option<Stat> {
        self.folder.stat(Area::Chats, &name.text())
    }

    fn remember(&mut self, name: FileName, stat: Option<Stat>, chat: Chat) {
        self.cache.extend(stat.map(|stat| (name, stat, chat)));
        while self.cache.len() > CACHED_MAX
            || self.cache.len() > 1
                && self.cache.iter().map(|(_, it, _)| it.bytes).sum::<u64>() > CACHED_BYTES_MAX
        {
            self.cache.pop_front();
        }
    }

    /// The next read of this chat goes to the disk.
    pub(crate) fn forget(&mut self, name: FileName) {
        self.cache.retain(|(of, ..)| *of != name);
    }

    /// Looks at a chat, and at those of its pictures that are here.
    pub(crate) fn view<T>(
        &mut self,
        name: FileName,
        look: impl FnOnce(&Chat, &Pictures) -> T,
    ) -> Result<T> {
        let (stat, chat) = (self.stat(name), self.take(name)?);
        let pictures = chat
            .pictures
            .keys()
            .filter_map(|key| Some((*key, self.length(Area::Pictures, name, *key)?)));
        let found = look(&chat, &pictures.collect());
        self.remember(name, stat, chat);
        Ok(found)
    }

    pub(crate) fn length(&self, area: Area, name: FileName, key: u64) -> Option<u32> {
        self.folder
            .stat(area, &name.picture(key))?
            .bytes
            .try_into()
            .ok()
    }

    /// Appends the head, and the messages after the first `known`.
    pub(crate) fn append(
        &mut self,
        name: FileName,
        mut chat: Chat,
        known: usize,
        purpose: Purpose,
    ) -> Result<()> {
        chat.update_title();
        let revised = std::mem::take(&mut chat.revised).into_iter();
        let revised = revised
            .filter(|at| *at < known)
            .map(|at| &chat.messages[at]);
        let mut text = chat.encode(revised.chain(&chat.messages[known..]));
        let before = self.stat(name);
        if before.is_some() {
            text.insert(0, b'\n');
        }
        let (share, more) = (
            share_of(name, &chat.head),
            Stored::text(before.is_none(), text.len() as u64),
        );
        let length = before.map_or(0, |it| it.bytes) + more.text_bytes;
        if length > CHAT_BYTES_MAX as u64 * if purpose == Purpose::User { 1 } else { 2 } {
            return Err(Error::Full(Full::Chat));
        }
        self.check_room(&share, more, purpose)?;
        match before {
            Some(_) => self.folder.append(&name.text(), &text)?,
            None => self.folder.replace(Area::Chats, &name.text(), &text)?,
        }
        self.remember(name, self.stat(name).filter(|it| it.bytes == length), chat);
        self.on_written(name, &share, more);
        Ok(())
    }

    pub(crate) fn put_picture(
        &mut self,
        (name, key): (FileName, u64),
        share: &Share,
        bytes: &[u8],
        purpose: Purpose,
    ) -> Result<()> {
        let before = self.length(Area::Pictures, name, key).map(u64::from);
        let more = Stored::picture(
            before.is_none(),
            (bytes.len() as u64).saturating_sub(before.unwrap_or(0)),
        );
        self.check_room(share, more, purpose)?;
        self.folder
            .replace(Area::Pictures, &name.picture(key), bytes)?;
        self.on_written(name, share, more);
        Ok(())
    }

    fn on_written(&mut self, name: FileName, share: &Share, more: Stored) {
        self.shares
            .iter_mut()
            .for_each(|it| it.add(name, share, more));
        self.listing.touch(name);
        self.count_change(name);
    }

    /// Deletes a chat's text, and then these pictures. After a crash, a text without its pictures
    /// would pass for the chat.
    pub(crate) fn remove(&mut self, name: FileName, pictures: &[String]) -> Result<()> {
        self.forget(name);
        self.transfers.withdraw(name);
        self.folder.remove(Area::Chats, &name.text())?;
        self.shares.iter_mut().for_each(|it| it.remove(name));
        self.listing.touch(name);
        self.count_change(name);
        pictures
            .iter()
            .try_for_each(|it| self.folder.remove(Area::Pictures, it))
    }

    /// Deletes all that is here of a chat.
    pub(crate) fn remove_all(&mut self, name: FileName) -> Result<()> {
        self.remove(name, &self.files_of(Area::Pictures, name)?)?;
        self.close(name)
    }

    pub(crate) fn files_of(&self, area: Area, name: FileName) -> Result<Vec<String>> {
        let (mut files, text) = (self.folder.list(area)?, name.text());
        files.retain(|it| it.starts_with(text.trim_end_matches(".jsonl")));
        Ok(files)
    }

    pub(crate) fn check_room(
        &mut self,
        share: &Share,
        more: Stored,
        purpose: Purpose,
    ) -> Result<()> {
        let (percent, reserve) = match purpose {
            Purpose::NewCopy => (90, COPY_RESERVE),
            Purpose::User => (100, share.disk_reserve()),
            Purpose::Upkeep => (101, share.disk_reserve()),
        };
        if self.folder.free() < more.text_bytes + more.picture_bytes + reserve {
            return Err(Error::Full(Full::Disk));
        }
        if self
            .shares
            .as_ref()
            .is_some_and(|it| it.check(share, more, percent).is_ok())
        {
            return Ok(());
        }
        // Files may have been deleted by hand.
        let shares = self.read_shares()?;
        self.shares
            .insert(shares)
            .check(share, more, percent)
            .map_err(Error::Full)
    }

    fn read_shares(&self) -> Result<Shares> {
        let mut shares = Shares::default();
        for name in self.folder.chats()? {
            let share = match self.shares.as_ref().and_then(|it| it.get(name)) {
                Some((share, _)) => share.clone(),
                None if name.is_own() => Share::Owner,
                None => share_of(name, &self.folder.head(name).unwrap_or_default()),
            };
            shares.add(
                name,
                &share,
                Stored::text(true, self.stat(name).map_or(0, |it| it.bytes)),
            );
        }
        for file in self.folder.list(Area::Pictures)? {
            if let Some(name) = FileName::of(&file)
                && let Some((share, _)) = shares.get(name).cloned()
            {
                let bytes = self
                    .folder
                    .stat(Area::Pictures, &file)
                    .map_or(0, |it| it.bytes);
                shares.add(name, &share, Stored::picture(true, bytes));
            }
        }
        Ok(shares)
    }
}

/// What new copies leave free on the disk: room for a few days of the user's own chats.
const COPY_RESERVE: u64 = 1 << 20;

pub(crate) fn share_of(name: FileName, head: &crate::Head) -> Share {
    match &head.key {
        _ if name.is_own() => Share::Owner,
        Some(key) => Share::Key(key.clone()),
        None => Share::Api,
    }
}
