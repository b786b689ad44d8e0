//! The real folders of chats.

use chat_store::{Area, Error, Folder, Result, Stat};
use platform::{durable, files};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

/// The folder of the texts, which need not exist.
#[derive(Clone, Debug)]
pub(super) struct Disk(pub(super) PathBuf);

fn failed(error: io::Error) -> Error {
    if error.kind() == ErrorKind::NotFound {
        Error::NotFound
    } else {
        Error::Disk(error.to_string())
    }
}

impl Disk {
    fn folder(&self, area: Area) -> PathBuf {
        match area {
            Area::Chats => self.0.clone(),
            Area::Pictures => self.0.join("pictures"),
            Area::Incoming => self.0.with_file_name(platform::home::INCOMING),
        }
    }
}

impl Folder for Disk {
    fn list(&self, area: Area) -> Result<Vec<String>> {
        match fs::read_dir(self.folder(area)).map_err(failed) {
            Err(Error::NotFound) => Ok(Vec::new()),
            entries => Ok(entries?
                .filter_map(|it| it.ok()?.file_name().into_string().ok())
                .collect()),
        }
    }

    fn stat(&self, area: Area, file: &str) -> Option<Stat> {
        let found = fs::metadata(self.folder(area).join(file)).ok()?;
        let modified = found
            .modified()
            .ok()
            .and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        Some(Stat {
            bytes: found.len(),
            modified: modified.unwrap_or_default().as_nanos(),
        })
    }

    fn read(&self, area: Area, file: &str, range: Range<u64>) -> Result<Vec<u8>> {
        let (mut file, mut bytes) = (
            File::open(self.folder(area).join(file)).map_err(failed)?,
            Vec::new(),
        );
        file.seek(SeekFrom::Start(range.start)).map_err(failed)?;
        file.take(range.end - range.start)
            .read_to_end(&mut bytes)
            .map_err(failed)?;
        Ok(bytes)
    }

    fn append(&mut self, file: &str, bytes: &[u8]) -> Result<()> {
        // Windows cannot shorten a file that was opened for appending.
        let mut file = File::options()
            .write(true)
            .open(self.0.join(file))
            .map_err(failed)?;
        let end = file.seek(SeekFrom::End(0)).map_err(failed)?;
        let written = file.write_all(bytes).and_then(|()| file.sync_data());
        written
            .inspect_err(|_| drop(file.set_len(end)))
            .map_err(failed)
    }

    fn replace(&mut self, area: Area, file: &str, bytes: &[u8]) -> Result<()> {
        let folder = self.folder(area);
        files::make_folder(&folder).map_err(failed)?;
        durable::replace_through(&folder.join("new"), &folder.join(file), bytes).map_err(failed)
    }

    fn remove(&mut self, area: Area, file: &str) -> Result<()> {
        let folder = self.folder(area);
        match fs::remove_file(folder.join(file))
            .and_then(|()| files::sync(&folder))
            .map_err(failed)
        {
            Err(Error::NotFound) => Ok(()),
            removed => removed,
        }
    }

    fn free(&self) -> u64 {
        self.0
            .ancestors()
            .find_map(|it| files::free_space(it).ok())
            .unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chat_store::{FileName, Store};
    use chats::store::Operation;

    #[test]
    fn a_failed_write_leaves_no_file_and_pictures_go_only_after_their_text() {
        let folder = std::env::temp_dir().join(format!("mesh-chat-disk-{}", std::process::id()));
        let (mut disk, name) = (Disk(folder.clone()), FileName::own(chats::ChatId(1)));
        // A folder can be neither replaced nor removed like a file.
        fs::create_dir_all(folder.join(name.text())).unwrap();
        assert!(disk.replace(Area::Chats, &name.text(), b"text").is_err());
        assert_eq!(disk.list(Area::Chats), Ok(vec![name.text()]));
        disk.replace(Area::Pictures, &name.picture(7), b"png")
            .unwrap();
        assert!(
            Store::new(disk.clone())
                .operate(Operation::Remove(name.id))
                .is_err()
        );
        assert_eq!(disk.list(Area::Pictures), Ok(vec![name.picture(7)]));
        fs::remove_dir_all(folder).unwrap();
    }
}
