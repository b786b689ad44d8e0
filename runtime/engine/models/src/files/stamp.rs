//! Tells whether a file has changed, without reading it.

use std::path::Path;
use std::time::SystemTime;
use std::{fs, io};

/// A file's size and times.
#[derive(Clone, Copy, Debug, Default, Eq)]
pub struct Stamp {
    pub(super) length: u64,
    pub(super) modified: Option<SystemTime>,
    /// Unix's change time in nanoseconds, which `cp -p` and `rsync` cannot set.
    pub(super) changed: i128,
    /// Not compared, because some file systems number their files again at each mount.
    pub(super) inode: u64,
    /// Its mode, owner, group and count of links, which explain a new change time. Not compared.
    pub(super) attributes: (u32, u32, u32, u64),
}

impl PartialEq for Stamp {
    fn eq(&self, other: &Self) -> bool {
        (self.length, self.modified, self.changed) == (other.length, other.modified, other.changed)
    }
}

impl Stamp {
    pub(super) fn of(path: &Path) -> io::Result<Self> {
        let facts = fs::metadata(path)?;
        #[cfg(unix)]
        let (changed, inode, attributes) = {
            use std::os::unix::fs::MetadataExt;
            let seconds = i128::from(facts.ctime()) * 1_000_000_000;
            let attributes = (facts.mode(), facts.uid(), facts.gid(), facts.nlink());
            (
                seconds + i128::from(facts.ctime_nsec()),
                facts.ino(),
                attributes,
            )
        };
        #[cfg(not(unix))]
        let (changed, inode, attributes) = Default::default();
        Ok(Self {
            length: facts.len(),
            modified: facts.modified().ok(),
            changed,
            inode,
            attributes,
        })
    }

    /// Whether the same file was written to, and not only renamed over, linked or protected.
    pub(super) fn is_overwritten_as(&self, new: &Self) -> bool {
        let is_same = (self.length, self.modified) == (new.length, new.modified);
        self.inode == new.inode && self != new && !(is_same && self.attributes != new.attributes)
    }

    /// The stamp of a file that exists only in a plan.
    pub(super) fn planned(length: u64) -> Self {
        Self {
            length,
            ..Self::default()
        }
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;
    use crate::gguf::forge::Home;

    #[test]
    fn link_is_no_write_but_a_write_with_the_old_time_is() {
        let home = Home::new("stamp");
        let path = home.0.join("model");
        fs::write(&path, "one").unwrap();
        let old = Stamp::of(&path).unwrap();
        std::thread::sleep(std::time::Duration::from_millis(20));
        fs::hard_link(&path, home.0.join("link")).unwrap();
        assert!(!old.is_overwritten_as(&Stamp::of(&path).unwrap()));
        fs::remove_file(home.0.join("link")).unwrap();
        fs::write(&path, "two").unwrap();
        let file = fs::File::options().write(true).open(&path).unwrap();
        file.set_modified(old.modified.unwrap()).unwrap();
        assert!(old.is_overwritten_as(&Stamp::of(&path).unwrap()));
    }
}
