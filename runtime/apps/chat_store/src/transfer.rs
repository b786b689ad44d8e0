//! Chats on their way to and from another computer.
//!
//! Pictures arrive in the area `Incoming`, and the text in memory. Pictures are saved before the
//! text that names them.

use crate::chat::Pictures;
use crate::shares::Stored;
use crate::store::Purpose;
use crate::{
    Area, CHAT_BYTES_MAX, Chat, Error, FileName, Folder, Full, PICTURE_BYTES_MAX, Result, Share,
    Stat, Store,
};
use chats::store::{CHUNK_BYTES, Digest, Done, Install, Part, Parts};
use std::collections::VecDeque;

/// Chats of other computers that are kept for reading: one for each of a few tabs.
const OPEN_MAX: usize = 4;
/// Texts that wait to be fetched: a slow computer's outlasts many of a fast one.
const OFFERS_MAX: usize = 1_024;
/// The longest text, and all waiting ones together.
const TEXT_BYTES_MAX: usize = 2 * CHAT_BYTES_MAX;

#[derive(Debug, Default)]
pub(crate) struct Transfers {
    offers: VecDeque<(FileName, Part, Vec<u8>)>,
    /// The actor fetches one chat at a time.
    arriving: Option<Arriving>,
    /// The chats that have files in `Incoming`, the oldest first.
    open: VecDeque<FileName>,
}

impl Transfers {
    /// Nothing of a deleted chat is served.
    pub(crate) fn withdraw(&mut self, name: FileName) {
        self.offers.retain(|(of, ..)| *of != name);
    }
}

#[derive(Debug)]
struct Arriving {
    name: FileName,
    install: Option<Install>,
    /// The file here when the transfer began.
    before: Option<Stat>,
    pictures: Pictures,
    text: Vec<u8>,
    picture: Vec<u8>,
}

impl<F: Folder> Store<F> {
    pub(crate) fn offer(
        &mut self,
        name: FileName,
        digest: Digest,
        leaves: &[Digest],
    ) -> Result<Done> {
        let found = self.view(name, |chat, here| {
            let offer = || (chat.encode_delta(leaves), here.clone(), chat.content(here));
            (chat.digest(here) == digest).then(offer)
        })?;
        let (text, pictures, content) = found.ok_or(Error::Changed)?;
        let part = Part::Delta(messages::Digest::of("mesh-node delta", &[&text]).short());
        let mut parts = Parts::from_iter(
            pictures
                .into_iter()
                .map(|(key, it)| (Part::Picture(key), it)),
        );
        // The last part is fetched first.
        parts.push((part, text.len().try_into().unwrap_or(u32::MAX)));
        let offers = &mut self.transfers.offers;
        offers.retain(|it| (it.0, it.1) != (name, part));
        offers.push_front((name, part, text));
        while offers.len() > OFFERS_MAX
            || offers.iter().map(|(.., it)| it.len()).sum::<usize>() > TEXT_BYTES_MAX
        {
            offers.pop_back();
        }
        Ok(Done::Offer(parts, content))
    }

    pub(crate) fn read_chunk(&mut self, name: FileName, part: Part, offset: u32) -> Result<Done> {
        if let Part::Picture(key) = part {
            let range = offset.into()..u64::from(offset) + CHUNK_BYTES as u64;
            return Ok(Done::Bytes(
                self.folder
                    .read(Area::Pictures, &name.picture(key), range)?
                    .into(),
            ));
        }
        let offer = self
            .transfers
            .offers
            .iter()
            .find(|it| (it.0, it.1) == (name, part));
        let rest = offer
            .and_then(|(.., text)| text.get(offset as usize..))
            .ok_or(Error::Changed)?;
        Ok(Done::Bytes(
            rest[..rest.len().min(CHUNK_BYTES)].to_vec().into(),
        ))
    }

    pub(crate) fn begin(
        &mut self,
        name: FileName,
        mut parts: Parts,
        install: Option<Install>,
    ) -> Result<Done> {
        let (is_new, mut pictures, mut more) = (
            self.stat(name).is_none(),
            Pictures::new(),
            Stored::default(),
        );
        // Of two pictures with one key, the shorter one was cut off.
        parts.retain(|&(part, length)| {
            let Part::Picture(key) = part else {
                more = more.zip(Stored::text(is_new, length.into()), u64::saturating_add);
                return true;
            };
            pictures.insert(key, length);
            let is_missing = self.length(Area::Pictures, name, key) < Some(length);
            if is_missing {
                more = more.zip(Stored::picture(true, length.into()), u64::saturating_add);
            }
            is_missing && self.length(Area::Incoming, name, key) != Some(length)
        });
        if more.text_bytes > TEXT_BYTES_MAX as u64
            || pictures.values().any(|it| *it as usize > PICTURE_BYTES_MAX)
        {
            return Err(Error::Full(Full::Chat));
        }
        if let Some(install) = &install {
            self.check_room(
                &Share::Owner,
                more,
                if is_new && install.is_spare {
                    Purpose::NewCopy
                } else {
                    Purpose::Upkeep
                },
            )?;
        }
        // A picture is on the disk twice while it is saved.
        if self.folder.free() < more.text_bytes + 2 * more.picture_bytes {
            return Err(Error::Full(Full::Disk));
        }
        self.transfers.open.retain(|it| *it != name);
        self.transfers.open.push_back(name);
        if self.transfers.open.len() > OPEN_MAX {
            self.close(self.transfers.open[0])?;
        }
        self.transfers.arriving = Some(Arriving {
            name,
            install,
            before: self.stat(name),
            pictures,
            text: Vec::new(),
            picture: Vec::new(),
        });
        for (empty, _) in parts.extract_if(.., |(_, length)| *length == 0) {
            self.write_chunk(empty, 0, &[])?;
        }
        Ok(Done::Parts(parts))
    }

    /// Deletes what has arrived of a chat.
    pub(crate) fn close(&mut self, name: FileName) -> Result<()> {
        self.transfers.open.retain(|it| *it != name);
        self.transfers.arriving.take_if(|it| it.name == name);
        let files = self.files_of(Area::Incoming, name)?;
        files
            .iter()
            .try_for_each(|it| self.folder.remove(Area::Incoming, it))
    }

    pub(crate) fn write_chunk(&mut self, part: Part, offset: u32, bytes: &[u8]) -> Result<Done> {
        let Arriving {
            name,
            pictures,
            text,
            picture,
            ..
        } = self.transfers.arriving.as_mut().ok_or(Error::Changed)?;
        let buffer = if matches!(part, Part::Picture(_)) {
            picture
        } else {
            text
        };
        if buffer.len() != offset as usize {
            return Err(Error::Changed);
        }
        buffer.extend(bytes);
        if let Part::Picture(key) = part
            && pictures
                .get(&key)
                .is_some_and(|it| *it as usize == buffer.len())
        {
            self.folder
                .replace(Area::Incoming, &name.picture(key), &std::mem::take(buffer))?;
        }
        Ok(Done::Written)
    }

    pub(crate) fn finish(&mut self, name: FileName, digest: Digest) -> Result<Done> {
        let arriving = self.transfers.arriving.take().filter(|it| it.name == name);
        let Arriving {
            install,
            before,
            pictures,
            text,
            ..
        } = arriving.ok_or(Error::Changed)?;
        let mut chat = self.take_if_any(name)?.unwrap_or_default();
        let (mut own, known) = (std::mem::take(&mut chat.head), chat.messages.len());
        if !chat.read(&text).1 || chat.digest(&pictures) != digest {
            return Err(Error::Changed);
        }
        let Some(install) = install else {
            self.folder.replace(Area::Incoming, &name.text(), &text)?;
            return Ok(Done::File(None));
        };
        own.tip = chat.repaired(own.tip);
        // A flat copy has no settings.
        if chat.head.settings.is_null() {
            chat.head.settings.clone_from(&own.settings);
        }
        let theirs = chat.head.settings.clone();
        let includes = chat.choose_branch(&own, known, install.is_successor);
        // A user may have written here while the other copy was on its way.
        let knows_own = install.is_successor && self.stat(name) == before;
        // Each choice leaves a message, so a copy without a new one brings no unknown choice.
        let brings_more = chat.messages.len() > known;
        let unknown = [
            (!knows_own).then_some(&own.settings),
            brings_more.then_some(&theirs),
        ];
        chat.keep_restrictions(unknown, &theirs);
        chat.head.set_label(install.label);
        chat.head.origin = install.origin.map(|node| node.to_string());
        chat.head.branch_of = install.branch_of.map(|id| id.to_string());
        for (key, length) in pictures {
            if chat.pictures.contains_key(&key)
                && self.length(Area::Pictures, name, key) < Some(length)
            {
                let bytes = self.folder.read_all(Area::Incoming, &name.picture(key))?;
                self.put_picture((name, key), &Share::Owner, &bytes, Purpose::Upkeep)?;
            }
        }
        chat.update_title();
        if let Some(text) = chat.encode_repaired() {
            self.folder.replace(Area::Chats, &name.text(), &text)?;
            self.count_change(name);
        } else if known == 0 || chat.messages.len() > known || chat.head != own {
            self.append(name, chat, known, Purpose::Upkeep)?;
        }
        self.close(name)?;
        Ok(Done::Merged(self.view(name, Chat::summary)?, includes))
    }
}
