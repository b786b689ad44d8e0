//! Writes of conversations and pictures: within their shares, and whole or not at all.

use super::shares::{Full, Share, Shares, Stored};
use super::{Conversations, OWNER, head, name_of};
use platform::files;
use std::fs::{self, File};
use std::io::{self, BufReader};
use std::path::Path;

impl Conversations {
    /// The shares, which are read from the disk before the first write.
    pub(super) fn shares<'a>(&self, known: &'a mut Option<Shares>) -> io::Result<&'a mut Shares> {
        match known {
            Some(shares) => Ok(shares),
            None => Ok(known.insert(self.read_shares()?)),
        }
    }

    fn read_shares(&self) -> io::Result<Shares> {
        let (mut shares, owner) = (Shares::default(), name_of(OWNER));
        for (browser, id) in self.files()? {
            let path = self.path(&browser, &id);
            let file = File::open(&path).ok();
            let key = file.and_then(|file| head(&mut BufReader::new(file))?.key);
            let share = match key {
                _ if browser == owner => Share::Owner,
                Some(key) => Share::Key(key),
                None => Share::Api,
            };
            let stored = Stored {
                conversations: 1,
                text_bytes: fs::metadata(&path).map_or(0, |it| it.len()),
                ..Stored::default()
            };
            shares.set(&stem_of(&path), share, stored);
        }
        for picture in self.pictures() {
            let name = picture.file_name().to_string_lossy().into_owned();
            let stem = name.rsplit_once('-').map_or("", |(stem, _)| stem);
            if let Some((share, mut stored)) = shares.get(stem) {
                stored.pictures += 1;
                stored.picture_bytes += picture.metadata().map_or(0, |it| it.len());
                shares.set(stem, share, stored);
            }
        }
        Ok(shares)
    }

    /// Checks that a conversation may become so large by a write of so many bytes.
    pub(super) fn check_room(
        &self,
        shares: &mut Shares,
        (stem, share): (&str, &Share),
        after: Stored,
        written: usize,
    ) -> Result<(), Full> {
        if shares.check(stem, share, after).is_err() {
            let exists = |stem: &str| {
                self.folder
                    .join(format!("{stem}{}", super::SUFFIX))
                    .exists()
            };
            shares.retain(share, exists);
            shares.check(stem, share, after)?;
        }
        match files::free_space(&self.folder) {
            Ok(free) if free < written as u64 + share.disk_reserve() => Err(Full::Disk),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// A reader finds a whole version, also after a crash. A failed write leaves no file.
    pub(super) fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        platform::durable::replace_through(&self.folder.join("new"), path, bytes)
    }
}

/// The name of a conversation's file, without its ending.
pub(super) fn stem_of(path: &Path) -> String {
    let stem = path.file_stem().unwrap_or_default();
    stem.to_string_lossy().into_owned()
}
