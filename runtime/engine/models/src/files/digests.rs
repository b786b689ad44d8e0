//! Caches file digests, so that a model is not rehashed at every start.
//!
//! `cache/digests` in the home has one line per file: digest, length, two times and path.
//! It is safe to delete.

use super::{Checked, Stamp};
use data_encoding::HEXLOWER;
use messages::Digest;
use platform::Locked;
use platform::files;
use std::fs::{self};
use std::io::{self};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

/// A home's digest cache.
#[derive(Debug)]
pub(super) struct Digests {
    file: PathBuf,
    rows: Vec<Row>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Row {
    digest: Digest,
    stamp: Stamp,
    path: PathBuf,
}

impl Row {
    fn parse(line: &str) -> Option<Self> {
        let mut words = line.splitn(4, ' ');
        let mut next = || words.next();
        let digest = HEXLOWER.decode(next()?.as_bytes()).ok()?;
        let length = next()?.parse().ok()?;
        let nanos: u64 = next()?.parse().ok()?;
        let modified = Some(SystemTime::UNIX_EPOCH + Duration::from_nanos(nanos));
        // A stored row without a change time fits no file, but still shows where one has been.
        let rest = next()?;
        let both = rest.split_once(' ');
        let both = both.and_then(|(changed, path)| Some((changed.parse().ok()?, path)));
        let (changed, path) = both.unwrap_or((-1, rest));
        Some(Self {
            digest: Digest(digest.try_into().ok()?),
            stamp: Stamp {
                length,
                modified,
                changed,
            },
            path: path.into(),
        })
    }

    /// Serialises the row, or returns `None` if its time or path cannot be represented.
    fn line(&self) -> Option<String> {
        let since = self.stamp.modified?.duration_since(SystemTime::UNIX_EPOCH);
        let nanos = u64::try_from(since.ok()?.as_nanos()).ok()?;
        let path = self.path.to_str().filter(|path| !path.contains('\n'))?;
        let (digest, length, changed) = (self.digest, self.stamp.length, self.stamp.changed);
        Some(format!("{digest} {length} {nanos} {changed} {path}\n"))
    }
}

impl Digests {
    /// Loads the cache. A missing or corrupt file is treated as empty.
    pub(super) fn of(home: &Path) -> Self {
        Self::read(home.join(platform::home::CACHE).join("digests"))
    }

    fn read(file: PathBuf) -> Self {
        let is_short = |file: &PathBuf| fs::metadata(file).is_ok_and(|it| it.len() <= BYTES_MAX);
        let text = Some(&file).filter(|file| is_short(file));
        let text = text.and_then(|file| fs::read_to_string(file).ok());
        let text = text.unwrap_or_default();
        let rows = text.lines().filter_map(Row::parse);
        Self {
            rows: rows.collect(),
            file,
        }
    }

    /// The cached digest, if the file is unchanged.
    pub(super) fn find(&self, path: &Path, stamp: Stamp) -> Option<Digest> {
        let path = files::whole(path).ok()?;
        let known = self.rows.iter().find(|row| row.path == path)?;
        (known.stamp == stamp).then_some(known.digest)
    }

    /// Whether this file was hashed as `before`. Rows have real paths, and that one may not be.
    pub(super) fn has_moved(&self, path: &Path, before: &Path) -> bool {
        let Ok(now) = Stamp::of(path) else {
            return false;
        };
        let real = before.ancestors().find_map(|it| {
            let rest = before.strip_prefix(it).ok()?;
            Some(files::whole(it).ok()?.join(rest))
        });
        let row = self.rows.iter().find(|it| Some(&it.path) == real.as_ref());
        // An archive keeps only whole seconds.
        let facts = |it: Stamp| {
            let since = it.modified?.duration_since(SystemTime::UNIX_EPOCH).ok()?;
            Some((it.length, since.as_secs()))
        };
        // A copy has a new time.
        let read = || super::digest(fs::File::open(path)?, now.length, &Checked::default());
        let row = row.filter(|it| it.stamp.length == now.length);
        row.is_some_and(|it| facts(it.stamp) == facts(now) || read().ok() == Some(it.digest))
    }

    /// Returns the cached digest, or computes it with `read` and caches it.
    pub(super) fn get(
        &mut self,
        path: &Path,
        stamp: Stamp,
        read: impl FnOnce() -> io::Result<Digest>,
    ) -> io::Result<Digest> {
        if let Some(known) = self.find(path, stamp) {
            return Ok(known);
        }
        let path = files::whole(path)?;
        let digest = read()?;
        // Do not cache the digest if the file changed while it was being read.
        if Stamp::of(&path)? == stamp {
            // Reload, since other digests may have been added in the meantime.
            let _writing = WRITING.locked();
            *self = Self::read(self.file.clone());
            self.rows
                .retain(|row| row.path != path && row.path.is_file());
            self.rows.truncate(ROWS_MAX - 1);
            let row = Row {
                digest,
                stamp,
                path,
            };
            self.rows.insert(0, row);
            // A failed save only slows down the next start.
            let _ = self.save();
        }
        Ok(digest)
    }

    fn save(&self) -> io::Result<()> {
        if let Some(folder) = self.file.parent() {
            files::make_folder(folder)?;
        }
        let text: String = self.rows.iter().filter_map(Row::line).collect();
        // A CLI command and the node may write concurrently.
        let unfinished = self.file.with_extension(std::process::id().to_string());
        platform::durable::replace_through(&unfinished, &self.file, text.as_bytes())
    }
}

/// Serialises writes, since a process's threads share one temporary file.
static WRITING: Mutex<()> = Mutex::new(());
/// Enough entries for a large collection of multi-part models.
const ROWS_MAX: usize = 512;
/// Enough for a full cache with maximum-length paths.
const BYTES_MAX: u64 = 4 << 20;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gguf::forge::Home;

    fn read(home: &Home, path: &Path, digest: u8) -> Digest {
        let stamp = Stamp::of(path).unwrap();
        let read = || Ok(Digest([digest; 32]));
        Digests::of(&home.0).get(path, stamp, read).unwrap()
    }

    #[test]
    fn rehashes_only_changed_files() {
        let home = Home::new("digests");
        let path = home.0.join("a model");
        fs::write(&path, "one").unwrap();
        assert_eq!(read(&home, &path, 1), Digest([1; 32]));
        assert_eq!(read(&home, &path, 2), Digest([1; 32]), "it is known");
        fs::write(&path, "another").unwrap();
        assert_eq!(read(&home, &path, 3), Digest([3; 32]));
        let file = home.0.join("cache/digests");
        fs::write(&file, "no digest\n\u{0}").unwrap();
        assert_eq!(read(&home, &path, 4), Digest([4; 32]));
        let lines = fs::read_to_string(&file).unwrap();
        assert_eq!(lines.lines().count(), 1, "{lines}");
    }
}
