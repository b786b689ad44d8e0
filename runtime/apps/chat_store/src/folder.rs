//! The files of chats: their names, and what a disk must do with them.

use crate::{CHAT_BYTES_MAX, Chat, Error, Full, Head, Result};
use chats::ChatId;
use messages::Digest;
use std::collections::BTreeMap;
use std::ops::Range;

/// The secret of the node's own user, in every browser that is logged in. It is too short for any
/// other browser.
pub const OWNER: &str = "owner";
/// More than the longest head.
const TAIL_BYTES: u64 = 4_096;

/// One of the three folders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Area {
    /// The text of each chat.
    Chats,
    /// Their pictures.
    Pictures,
    /// Files of other computers, while they arrive or are open.
    Incoming,
}

/// What shows that a file has changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stat {
    /// Its length.
    pub bytes: u64,
    /// Its modification time, in any unit.
    pub modified: u128,
}

/// Names the files of one browser's chat. It does not reveal the browser's secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileName {
    /// See [`Self::browser`].
    pub browser: u128,
    /// The chat.
    pub id: ChatId,
}

/// Reads the id of a chat or the key of a picture: sixteen hexadecimal digits in lower case.
#[must_use]
pub fn hex_id(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16)
        .ok()
        .filter(|it| format!("{it:016x}") == text)
}

impl FileName {
    /// The number of the browser with this secret.
    #[must_use]
    pub fn browser(secret: &str) -> u128 {
        u128::from_be_bytes(crate::chat::short(Digest::of(
            "mesh-node browser",
            &[secret.as_bytes()],
        )))
    }

    /// A chat of the node's own user.
    #[must_use]
    pub fn own(id: ChatId) -> Self {
        Self {
            browser: Self::browser(OWNER),
            id,
        }
    }

    /// Whether it is such a chat.
    #[must_use]
    pub fn is_own(self) -> bool {
        self == Self::own(self.id)
    }

    /// The chat that a text or a picture belongs to.
    pub(crate) fn of(file: &str) -> Option<Self> {
        let (browser, rest) = file.split_once('-')?;
        Some(Self {
            browser: u128::from_str_radix(browser, 16).ok()?,
            id: ChatId(hex_id(rest.get(..16)?)?),
        })
    }

    /// The name of its text.
    #[must_use]
    pub fn text(self) -> String {
        format!("{:032x}-{}.jsonl", self.browser, self.id)
    }

    /// The name of one of its pictures.
    #[must_use]
    pub fn picture(self, key: u64) -> String {
        format!("{:032x}-{}-{key:016x}", self.browser, self.id)
    }
}

/// A disk. Each write is durable when it returns.
pub trait Folder {
    /// The names of an area's files.
    fn list(&self, area: Area) -> Result<Vec<String>>;
    /// Nothing if there is no such file.
    fn stat(&self, area: Area, file: &str) -> Option<Stat>;
    /// As much of this range as the file has. A missing file is [`Error::NotFound`].
    fn read(&self, area: Area, file: &str, range: Range<u64>) -> Result<Vec<u8>>;
    /// Adds to an existing text. A crash may leave a part of the bytes.
    fn append(&mut self, file: &str, bytes: &[u8]) -> Result<()>;
    /// Writes a file whole or not at all.
    fn replace(&mut self, area: Area, file: &str, bytes: &[u8]) -> Result<()>;
    /// Deletes a file, if it exists.
    fn remove(&mut self, area: Area, file: &str) -> Result<()>;
    /// The bytes that are free.
    fn free(&self) -> u64;

    /// A whole file.
    fn read_all(&self, area: Area, file: &str) -> Result<Vec<u8>> {
        let most = 2 * CHAT_BYTES_MAX as u64;
        if self.stat(area, file).is_some_and(|it| it.bytes > most) {
            return Err(Error::Full(Full::Chat));
        }
        self.read(area, file, 0..most)
    }

    /// All chats that have a text.
    fn chats(&self) -> Result<Vec<FileName>> {
        let files = self.list(Area::Chats)?.into_iter();
        Ok(files
            .filter_map(|file| FileName::of(&file).filter(|it| it.text() == file))
            .collect())
    }

    /// Reads a chat. A file without a readable line is [`Error::NotFound`].
    fn chat(&self, area: Area, name: FileName) -> Result<Chat> {
        Chat::parse(&self.read_all(area, &name.text())?).ok_or(Error::NotFound)
    }

    /// Reads a chat's head, which is usually its last line.
    fn head(&self, name: FileName) -> Option<Head> {
        let end = self.stat(Area::Chats, &name.text())?.bytes;
        let tail = self
            .read(
                Area::Chats,
                &name.text(),
                end.saturating_sub(TAIL_BYTES)..end,
            )
            .ok()?;
        let last = serde_json::from_slice(tail.rsplit(|it| *it == b'\n').next()?).ok();
        last.or_else(|| Some(self.chat(Area::Chats, name).ok()?.head))
    }
}

/// A disk in memory, for the simulator and for tests.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    /// Each file's bytes, and the value of `written` after its last change.
    pub files: BTreeMap<(Area, String), (Vec<u8>, u128)>,
    /// Whether it has no free byte.
    pub is_full: bool,
    /// Counts the bytes that were written.
    pub written: u128,
}

impl Memory {
    fn write(&mut self, area: Area, file: &str, bytes: &[u8], keeps: usize) -> Result<()> {
        if self.is_full {
            return Err(Error::Full(Full::Disk));
        }
        let (content, modified) = self.files.entry((area, file.to_owned())).or_default();
        content.truncate(keeps);
        content.extend(bytes);
        self.written += bytes.len() as u128;
        *modified = self.written;
        Ok(())
    }
}

impl Folder for Memory {
    fn list(&self, area: Area) -> Result<Vec<String>> {
        let files = self
            .files
            .range((area, String::new())..)
            .take_while(|((of, _), _)| *of == area);
        Ok(files.map(|((_, file), _)| file.clone()).collect())
    }

    fn stat(&self, area: Area, file: &str) -> Option<Stat> {
        let (bytes, modified) = self.files.get(&(area, file.to_owned()))?;
        Some(Stat {
            bytes: bytes.len() as u64,
            modified: *modified,
        })
    }

    fn read(&self, area: Area, file: &str, range: Range<u64>) -> Result<Vec<u8>> {
        let (bytes, _) = self
            .files
            .get(&(area, file.to_owned()))
            .ok_or(Error::NotFound)?;
        let [start, end] = [range.start, range.end]
            .map(|it| usize::try_from(it).unwrap_or(usize::MAX).min(bytes.len()));
        Ok(bytes[start..end].to_vec())
    }

    fn append(&mut self, file: &str, bytes: &[u8]) -> Result<()> {
        self.write(Area::Chats, file, bytes, usize::MAX)
    }

    fn replace(&mut self, area: Area, file: &str, bytes: &[u8]) -> Result<()> {
        self.write(area, file, bytes, 0)
    }

    fn remove(&mut self, area: Area, file: &str) -> Result<()> {
        self.files.remove(&(area, file.to_owned()));
        Ok(())
    }

    fn free(&self) -> u64 {
        if self.is_full { 0 } else { u64::MAX }
    }
}
