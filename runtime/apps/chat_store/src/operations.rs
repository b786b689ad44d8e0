//! Carries out the operations of the actor `chats`.

use crate::chat::{Pictures, short};
use crate::store::Purpose;
use crate::{
    Area, CHAT_BYTES_MAX, Chat, Error, FileName, Folder, Full, Result, Share, Stat, Store,
};
use chats::ChatId;
use chats::store::{
    Content, Deleted, Digest, Done, Fault, IDS_MAX, Operation, Proof, SCAN_MAX, Summary,
};
use messages::Hasher;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// A scan ends its page after so much text, because users' writes wait for it.
const SCAN_BYTES: u64 = CHAT_BYTES_MAX as u64 / 8;

/// The sums of each chat's files when they were last listed. Nothing before the first scan.
#[derive(Debug, Default)]
pub(crate) struct Listing(Option<BTreeMap<ChatId, Stat>>);

impl Listing {
    /// Otherwise a write that is undone by hand before the next listing would go unnoticed.
    pub(crate) fn touch(&mut self, name: FileName) {
        if let Some(all) = self.0.as_mut().filter(|_| name.is_own()) {
            all.insert(name.id, Stat::default());
        }
    }
}

impl<F: Folder> Store<F> {
    /// Carries out an operation.
    pub fn operate(&mut self, operation: Operation) -> std::result::Result<Done, Fault> {
        self.carry_out(operation).map_err(|error| match error {
            Error::NotFound | Error::Changed => Fault::Changed,
            Error::Disk(_) | Error::Full(Full::Chat) => Fault::Disk(error.to_string()),
            Error::Full(_) => Fault::Full(error.to_string()),
        })
    }

    fn carry_out(&mut self, operation: Operation) -> Result<Done> {
        let own = FileName::own;
        let (id, ()) = match operation {
            Operation::Apply(ticket, stamp) => {
                self.apply_staged(ticket, stamp);
                return Ok(Done::Written);
            }
            Operation::Scan(after) => return self.scan(after),
            Operation::Changes => return self.changes().map(Done::Changed),
            Operation::Leaves(id) => return self.view(own(id), |it, _| Done::Leaves(it.leaves())),
            Operation::ReadBack(id, digest) => {
                return self.read_back(own(id), digest).map(Done::Proof);
            }
            Operation::Offer(id, digest, leaves) => return self.offer(own(id), digest, &leaves),
            Operation::Read(id, part, offset) => return self.read_chunk(own(id), part, offset),
            Operation::Begin(id, parts, install) => return self.begin(own(id), parts, install),
            Operation::Write(part, offset, bytes) => return self.write_chunk(part, offset, &bytes),
            Operation::Finish(id, digest) => return self.finish(own(id), digest),
            Operation::Inspect(id) => (id, ()),
            Operation::Relabel(id, label) => {
                (id, self.edit_head(own(id), |it| it.set_label(label))?)
            }
            Operation::Prune(id, content, deleted) => (id, self.prune(own(id), content, &deleted)?),
            Operation::Release(id, content) => {
                let pictures = self.expect(own(id), content)?.into_keys();
                (
                    id,
                    self.remove(
                        own(id),
                        &Vec::from_iter(pictures.map(|key| own(id).picture(key))),
                    )?,
                )
            }
            Operation::Sweep(id) if self.take_if_any(own(id))?.is_some() => (id, ()),
            Operation::Remove(id) | Operation::Sweep(id) => (id, self.remove_all(own(id))?),
        };
        Ok(Done::File(self.summary(id)))
    }

    fn summary(&mut self, id: ChatId) -> Option<Summary> {
        self.view(FileName::own(id), Chat::summary).ok()
    }

    /// The pictures of a chat that has this content.
    fn expect(&mut self, name: FileName, content: Content) -> Result<Pictures> {
        self.view(name, |chat, here| {
            (chat.content(here) == content).then(|| here.clone())
        })?
        .ok_or(Error::Changed)
    }

    fn list(&self) -> Result<BTreeMap<ChatId, Stat>> {
        let mut all = BTreeMap::<ChatId, Stat>::new();
        for area in [Area::Chats, Area::Pictures] {
            for file in self.folder.list(area)? {
                if let Some(name) = FileName::of(&file).filter(|it| it.is_own())
                    && let Some(stat) = self.folder.stat(area, &file)
                {
                    let sum = all.entry(name.id).or_default();
                    sum.bytes += stat.bytes;
                    sum.modified += stat.modified;
                }
            }
        }
        Ok(all)
    }

    fn scan(&mut self, after: Option<ChatId>) -> Result<Done> {
        if after.is_none() || self.listing.0.is_none() {
            self.listing.0 = Some(self.list()?);
        }
        let range = (
            after.map_or(Bound::Unbounded, Bound::Excluded),
            Bound::Unbounded,
        );
        let later = self.listing.0.iter().flat_map(|all| all.range(range));
        let (mut page, mut bytes) = (Vec::new(), 0);
        for (id, stat) in Vec::from_iter(later.take(SCAN_MAX).map(|(id, it)| (*id, *it))) {
            page.push((id, self.summary(id)));
            bytes += stat.bytes;
            if page.len() == SCAN_MAX || bytes >= SCAN_BYTES {
                return Ok(Done::Scanned(page, Some(id)));
            }
        }
        Ok(Done::Scanned(page, None))
    }

    fn changes(&mut self) -> Result<Vec<ChatId>> {
        let (now, before) = (self.list()?, self.listing.0.get_or_insert_default());
        let changed = now
            .keys()
            .chain(before.keys())
            .filter(|id| now.get(id) != before.get(id));
        let changed = BTreeSet::from_iter(changed.take(IDS_MAX).copied());
        for id in &changed {
            before.remove(id);
            before.extend(now.get_key_value(id));
        }
        Ok(changed.into_iter().collect())
    }

    fn read_back(&mut self, name: FileName, digest: Digest) -> Result<Proof> {
        self.forget(name);
        let found = self.view(name, |chat, here| {
            (chat.digest(here) == digest).then(|| (chat.content(here), here.clone()))
        });
        let (content, pictures) = found?.ok_or(Error::Changed)?;
        let mut hasher = Hasher::new("mesh-node picture bytes");
        for key in pictures.into_keys() {
            hasher.part(&self.folder.read_all(Area::Pictures, &name.picture(key))?);
        }
        Ok(Proof {
            content,
            pictures: short(hasher.finish()),
        })
    }

    fn prune(&mut self, name: FileName, content: Content, deleted: &Deleted) -> Result<()> {
        let (pictures, to) = (
            self.expect(name, content)?,
            FileName::own(name.id.remainder()),
        );
        let mut rest = self.take_if_any(to)?.unwrap_or_default();
        let known = rest.messages.len();
        rest.add_remainder(&self.take(name)?, deleted);
        for (key, length) in pictures {
            if rest.pictures.contains_key(&key)
                && self.length(Area::Pictures, to, key) < Some(length)
            {
                let bytes = self.folder.read_all(Area::Pictures, &name.picture(key))?;
                self.put_picture((to, key), &Share::Owner, &bytes, Purpose::Upkeep)?;
            }
        }
        if rest.messages.len() > known {
            self.append(to, rest, known, Purpose::Upkeep)?;
        }
        self.remove_all(name)
    }
}
