//! The files of the owner's conversations, as the actor `chats` reads and writes them.
//!
//! A conversation from another computer arrives in a folder of its own under `incoming`. The page
//! reads it there, unless it is saved here. Then its pictures are saved first and its text last, so
//! a crash leaves the old version or the new one.

mod repair;
#[cfg(test)]
mod tests;

use super::pictures::{self, PICTURE_BYTES_MAX, beginning};
use super::shares::{Share, Stored};
use super::{Conversations, Head, OWNER, Whose, decode, encode, is_id, name_of, stem_of, title};
use chats::ChatId;
use chats::store::{Ancestors, SCAN_MAX, Summary, checksum};
use chats::store::{CHUNK_BYTES, Digest, Done, Fault, Install, Label, Operation, Part, Parts};
use messages::{Hasher, Turn};
use platform::Locked;
use platform::files;
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::PathBuf;
use std::sync::atomic::Ordering;

/// The text of a conversation that arrives. The page saves at most a sixteenth of it.
const TEXT_BYTES_MAX: u32 = 64 << 20;
/// Conversations of other computers that are kept for reading: one for each of a few tabs.
const OPEN_MAX: usize = 4;
/// The text while it is arriving.
const UNFINISHED: &str = "text.part";

const OWN: Whose<'static> = Whose::Browser(OWNER);

/// The length of each picture, by its key.
type Pictures = BTreeMap<u64, u32>;

/// A conversation with all that its digest covers.
struct Chat {
    head: Head,
    turns: Vec<Turn>,
    pictures: Pictures,
}

/// Why an operation has failed.
enum Failed {
    Changed,
    Kept(Fault),
    Disk(io::Error),
    Full(String),
}

impl From<io::Error> for Failed {
    fn from(error: io::Error) -> Self {
        Self::Disk(error)
    }
}

impl Chat {
    /// `present` gives the length of a picture that is there.
    fn new((head, turns): (Head, Vec<Turn>), present: impl Fn(u64) -> Option<u64>) -> Self {
        let texts = turns.iter().map(|turn| &turn.content);
        let named = texts.flat_map(|text| text.split("![picture](").skip(1));
        let keys = named
            .filter_map(|rest| rest.split_once(')'))
            .map(|(key, _)| key);
        let keys = keys
            .filter(|key| is_id(key))
            .filter_map(|key| u64::from_str_radix(key, 16).ok());
        let pictures = keys.filter_map(|key| Some((key, u32::try_from(present(key)?).ok()?)));
        let pictures = pictures.collect();
        Self {
            head,
            turns,
            pictures,
        }
    }

    fn digest(&self) -> Digest {
        let mut hasher = Hasher::new("mesh-node conversation");
        hasher.part(self.head.system.as_bytes());
        hasher.part(&self.turns.len().to_le_bytes()[..4]);
        for turn in &self.turns {
            hasher.part(&[u8::from(turn.role == messages::Speaker::User)]);
            hasher.part(turn.content.as_bytes());
            hasher.part(turn.by.as_bytes());
        }
        for (key, length) in &self.pictures {
            hasher.part(&key.to_le_bytes());
            hasher.part(&length.to_le_bytes());
        }
        hasher.finish().0.first_chunk().copied().unwrap_or_default()
    }

    fn summary(&self) -> Summary {
        let head = &self.head;
        Summary {
            digest: self.digest(),
            turns: u32::try_from(self.turns.len()).unwrap_or(u32::MAX),
            title: title(&self.turns),
            updated: head.updated.0,
            label: Label {
                title: head.is_renamed.then(|| head.title.clone()),
                folder: head.folder.clone(),
            },
            origin: head.origin.as_ref().and_then(|id| id.parse().ok()),
            branch_of: head.branch_of.as_ref().and_then(|id| id.parse().ok()),
            ancestors: head.ancestors.clone(),
        }
    }
}

fn set_label(head: &mut Head, turns: &[Turn], label: Label) {
    (head.is_renamed, head.folder) = (label.title.is_some(), label.folder);
    head.title = label.title.unwrap_or_else(|| title(turns));
}

fn length(path: PathBuf) -> Option<u64> {
    fs::metadata(path).ok().map(|it| it.len())
}

impl Conversations {
    /// Carries out an operation of the actor `chats`.
    ///
    /// # Errors
    /// Why it has changed nothing.
    pub fn operate(&self, operation: Operation) -> Result<Done, Fault> {
        self.carry_out(operation).map_err(|failed| match failed {
            Failed::Changed => Fault::Changed,
            Failed::Kept(why) => why,
            Failed::Disk(error) => {
                Fault::Disk(format!("A chat could not be read or saved: {error}"))
            }
            Failed::Full(why) => Fault::Disk(why),
        })
    }

    fn carry_out(&self, operation: Operation) -> Result<Done, Failed> {
        let id = match operation {
            Operation::Scan(after) => return self.scan(after),
            Operation::Checksum => return Ok(Done::Checksum(checksum(self.own_ids()?))),
            Operation::Parts(id, digest) => return self.parts(id, digest),
            Operation::Read(id, part, offset) => return self.read_chunk(id, part, offset),
            Operation::Begin(id, parts) => return self.begin(id, parts),
            Operation::Write(id, part, offset, bytes) => {
                return self.append(id, part, offset, &bytes);
            }
            Operation::Inspect(id) => id,
            Operation::Finish(id, digest, parts, install) => {
                self.finish(id, digest, &parts, install).map(|()| id)?
            }
            Operation::Relabel(id, label) => {
                let change = |head: &mut Head, turns: &[Turn]| set_label(head, turns, label);
                self.edit_head(OWN, &id.to_string(), change).map(|_| id)?
            }
            Operation::Fork {
                from,
                digest,
                to,
                skip,
            } => self.fork((from, digest), to, skip).map(|()| to)?,
            Operation::Remove(id, digest) => {
                let mut shares = self.writing.locked();
                if digest.is_some() && self.chat(id).map(|it| it.digest()) != digest {
                    return Err(Failed::Changed);
                }
                self.remove(&mut shares, OWN, &id.to_string())?;
                self.close(id).map(|()| id)?
            }
            Operation::Sweep(id) => self
                .sweep_files(id)
                .and_then(|()| self.close(id))
                .map(|()| id)?,
        };
        Ok(Done::File(self.chat(id).map(|it| it.summary())))
    }

    fn own_path(&self, id: ChatId, part: Part) -> PathBuf {
        let text = self.path(&name_of(OWNER), &id.to_string());
        match part {
            Part::Text => text,
            Part::Picture(key) => {
                (self.folder.join(pictures::FOLDER)).join(format!("{}{key:016x}", beginning(&text)))
            }
        }
    }

    fn incoming(&self) -> PathBuf {
        self.folder.with_file_name(platform::home::INCOMING)
    }

    /// Where a part of another computer's conversation is, once it has arrived.
    pub(super) fn arrived(&self, id: ChatId, part: Part) -> PathBuf {
        self.incoming().join(id.to_string()).join(match part {
            Part::Text => "text".to_owned(),
            Part::Picture(key) => format!("{key:016x}"),
        })
    }

    fn arriving(&self, id: ChatId, part: Part) -> PathBuf {
        match part {
            Part::Text => self.arrived(id, part).with_file_name(UNFINISHED),
            Part::Picture(_) => self.arrived(id, part),
        }
    }

    fn chat(&self, id: ChatId) -> Option<Chat> {
        Some(self.with_pictures(id, decode(&self.own_path(id, Part::Text))?))
    }

    fn with_pictures(&self, id: ChatId, text: (Head, Vec<Turn>)) -> Chat {
        Chat::new(text, |key| length(self.own_path(id, Part::Picture(key))))
    }

    fn own_ids(&self) -> io::Result<Vec<ChatId>> {
        let (owner, files) = (name_of(OWNER), self.files()?.into_iter());
        let own = files.filter(|(browser, _)| *browser == owner);
        Ok(own.filter_map(|(_, id)| id.parse().ok()).collect())
    }

    fn scan(&self, after: Option<ChatId>) -> Result<Done, Failed> {
        let mut ids = self.own_ids()?;
        ids.sort_unstable();
        let remains = after.map_or_else(|| self.remains(&ids), |_| Vec::new());
        ids.retain(|id| Some(*id) > after);
        let next = ids.get(SCAN_MAX).map(|_| ids[SCAN_MAX - 1]);
        let summary = |id: &ChatId| Some((*id, self.chat(*id)?.summary()));
        Ok(Done::Scanned(
            ids.iter().take(SCAN_MAX).filter_map(summary).collect(),
            next,
            remains,
        ))
    }

    fn parts(&self, id: ChatId, digest: Digest) -> Result<Done, Failed> {
        let _writing = self.writing.locked();
        let chat = self
            .chat(id)
            .filter(|it| it.digest() == digest)
            .ok_or(Failed::Changed)?;
        let text = length(self.own_path(id, Part::Text)).and_then(|it| u32::try_from(it).ok());
        let pictures = chat
            .pictures
            .into_iter()
            .map(|(key, it)| (Part::Picture(key), it));
        // The last part is fetched first, while the text is least likely to have changed.
        Ok(Done::Parts(
            pictures
                .chain([(Part::Text, text.unwrap_or(u32::MAX))])
                .collect(),
        ))
    }

    fn read_chunk(&self, id: ChatId, part: Part, offset: u32) -> Result<Done, Failed> {
        let mut file = File::open(self.own_path(id, part)).map_err(|_| Failed::Changed)?;
        file.seek(SeekFrom::Start(offset.into()))?;
        let mut chunk = Vec::new();
        file.take(CHUNK_BYTES as u64).read_to_end(&mut chunk)?;
        Ok(Done::Bytes(chunk.into()))
    }

    fn begin(&self, id: ChatId, mut parts: Parts) -> Result<Done, Failed> {
        let is_too_large = |(part, length): &(Part, u32)| match part {
            Part::Text => *length > TEXT_BYTES_MAX,
            Part::Picture(_) => *length as usize > PICTURE_BYTES_MAX,
        };
        if parts.iter().any(is_too_large) {
            return Err(Failed::Full(
                "This chat is too large to be fetched.".to_owned(),
            ));
        }
        self.close_oldest(id)?;
        files::make_folder(&self.incoming().join(id.to_string()))?;
        let has = |path, wanted: u32| length(path) == Some(wanted.into());
        parts.retain(|&(part, wanted)| {
            part == Part::Text
                || !has(self.own_path(id, part), wanted) && !has(self.arrived(id, part), wanted)
        });
        let needed: u64 = parts.iter().map(|(_, length)| u64::from(*length)).sum();
        // Saving it takes as much again.
        if files::free_space(&self.incoming()).is_ok_and(|free| free / 2 < needed) {
            return Err(Failed::Full(super::shares::Full::Disk.message()));
        }
        for (part, _) in &parts {
            let mut options = OpenOptions::new();
            files::open_private(
                options.write(true).create(true).truncate(true),
                &self.arriving(id, *part),
            )?;
        }
        parts.retain(|(_, length)| *length > 0);
        Ok(Done::Parts(parts))
    }

    fn close_oldest(&self, but: ChatId) -> io::Result<()> {
        let entries = fs::read_dir(self.incoming())
            .into_iter()
            .flatten()
            .flatten();
        let others = entries.filter(|it| it.file_name() != *but.to_string());
        let dated = others.map(|it| (it.metadata().and_then(|it| it.modified()).ok(), it.path()));
        let mut dated = Vec::from_iter(dated);
        dated.sort_unstable();
        let mut oldest = dated.iter().rev().skip(OPEN_MAX - 1);
        oldest.try_for_each(|(_, path)| fs::remove_dir_all(path))
    }

    fn close(&self, id: ChatId) -> io::Result<()> {
        fs::remove_dir_all(self.incoming().join(id.to_string())).or_else(unless_absent)
    }

    fn append(&self, id: ChatId, part: Part, offset: u32, bytes: &[u8]) -> Result<Done, Failed> {
        let path = self.arriving(id, part);
        if length(path.clone()) != Some(offset.into()) {
            return Err(Failed::Changed);
        }
        OpenOptions::new()
            .append(true)
            .open(path)?
            .write_all(bytes)?;
        Ok(Done::Written)
    }

    fn finish(
        &self,
        id: ChatId,
        digest: Digest,
        parts: &Parts,
        install: Option<Install>,
    ) -> Result<(), Failed> {
        let source = |key| {
            let arrived = self.arrived(id, Part::Picture(key));
            if arrived.exists() {
                arrived
            } else {
                self.own_path(id, Part::Picture(key))
            }
        };
        let text = decode(&self.arriving(id, Part::Text)).ok_or(Failed::Changed)?;
        // The other computer may have lost a picture that is still here.
        let listed = BTreeMap::from_iter(parts.iter().copied());
        let is_listed = |key| listed.contains_key(&Part::Picture(key));
        let mut chat = Chat::new(text, |key| length(source(key)).filter(|_| is_listed(key)));
        if chat.digest() != digest {
            // A picture that was cut off would otherwise be taken for part of the next attempt.
            self.close(id)?;
            return Err(Failed::Changed);
        }
        let Some(install) = install else {
            return Ok(fs::rename(
                self.arriving(id, Part::Text),
                self.arrived(id, Part::Text),
            )?);
        };
        let here = install.compares.then(|| self.chat(id)).flatten();
        if let Some(here) = here.filter(|it| Some(it.digest()) == install.replaces) {
            self.reconcile(id, &here, &chat)?;
        }
        chat.head.ancestors = Ancestors::default();
        set_label(&mut chat.head, &chat.turns, install.label);
        chat.head.origin = install.origin.map(|node| node.to_string());
        chat.head.branch_of = install.branch_of.map(|id| id.to_string());
        self.put(id, &chat, install.replaces, source)?;
        Ok(self.close(id)?)
    }

    fn fork(&self, (from, digest): (ChatId, Digest), to: ChatId, skip: u32) -> Result<(), Failed> {
        let chat = self.chat(from).filter(|it| it.digest() == digest);
        let Chat {
            mut head,
            mut turns,
            pictures,
        } = chat.ok_or(Failed::Changed)?;
        turns.drain(..turns.len().min(skip as usize));
        head.ancestors = Ancestors::default();
        head.branch_of = (skip == 0).then(|| from.to_string());
        if skip > 0 {
            set_label(&mut head, &turns, Label::default());
            head.system.clear();
        }
        let chat = Chat::new((head, turns), |key| {
            pictures.get(&key).map(|it| (*it).into())
        });
        self.put(to, &chat, None, |key| {
            self.own_path(from, Part::Picture(key))
        })
    }

    /// Saves a conversation in the owner's share, in place of the one with this digest.
    fn put(
        &self,
        id: ChatId,
        chat: &Chat,
        replaces: Option<Digest>,
        source: impl Fn(u64) -> PathBuf,
    ) -> Result<(), Failed> {
        let mut shares = self.writing.locked();
        let (path, present) = (self.own_path(id, Part::Text), self.chat(id));
        if present.is_none() && path.exists() {
            // A file that merely cannot be read at the moment is not damaged.
            fs::read(&path)?;
            fs::rename(&path, path.with_extension(super::DAMAGED))?;
        }
        if present.map(|it| it.digest()) != replaces {
            return Err(Failed::Changed);
        }
        files::make_folder(&self.folder.join(pictures::FOLDER))?;
        let (shares, stem) = (self.shares(&mut shares)?, stem_of(&path));
        let text = encode(&chat.head, &chat.turns)?;
        let stored = Stored {
            conversations: 1,
            text_bytes: text.len() as u64,
            pictures: chat.pictures.len() as u64,
            picture_bytes: chat.pictures.values().map(|it| u64::from(*it)).sum(),
        };
        let room = self.check_room(shares, (&stem, &Share::Owner), stored, text.len());
        room.map_err(|full| Failed::Full(full.message()))?;
        let had_pictures = shares.get(&stem).is_some_and(|(_, it)| it.pictures > 0);
        for key in chat.pictures.keys().copied() {
            let (from, to) = (source(key), self.own_path(id, Part::Picture(key)));
            if from != to {
                self.replace(&to, &fs::read(from)?)?;
            }
        }
        self.replace(&path, &text)?;
        shares.set(&stem, Share::Owner, stored);
        self.revision(&stem).fetch_add(1, Ordering::Relaxed);
        if had_pictures {
            self.keep_pictures(&path, &chat.turns)?;
        }
        Ok(())
    }
}

fn unless_absent(error: io::Error) -> io::Result<()> {
    (error.kind() == io::ErrorKind::NotFound)
        .then_some(())
        .ok_or(error)
}
