//! All that an import does to a home, one step after the other.
//!
//! After each of these steps the power may be cut: tests do it after every single one.

use bytes::Bytes;
use driver_store::{Database, Home, HomeError, NodeSigner, load, replace};
use messages::ports::store::{Asker, Item, Key};
use platform::files;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Write};
use std::path::PathBuf;

/// The most that is read of a file. Anything that an import compares with it is smaller.
const READ_BYTES_MAX: u64 = 16 << 20;

/// A home's files, by their names in it, and its database.
pub(crate) trait Disk {
    /// The node's key; nothing where the home never had one.
    fn key(&self) -> Result<Option<NodeSigner>, HomeError>;
    /// The path of a file, as users see it.
    fn at(&self, name: &str) -> PathBuf;
    /// What a file holds; nothing where there is none.
    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, HomeError>;
    /// Makes a folder where there is none, for this user alone.
    fn make_folder(&mut self, name: &str) -> Result<(), HomeError>;
    /// Puts a file in its place in a folder, whole and durable, for this user alone.
    fn replace(&mut self, name: &str, bytes: &[u8]) -> Result<(), HomeError>;
    /// Appends to a file. The bytes are not durable yet.
    fn append(&mut self, name: &str, bytes: &[u8]) -> Result<(), HomeError>;
    /// Makes durable what a file holds, or the names in a folder; the home itself has no name.
    fn sync(&mut self, name: &str) -> Result<(), HomeError>;
    /// Renames a file, in place of any that has the new name. The name is not durable yet.
    fn rename(&mut self, from: &str, to: &str) -> Result<(), HomeError>;
    fn rows(&mut self, asker: Asker) -> Result<Vec<Item>, HomeError>;
    /// Makes all of these writes durable, or none.
    fn commit(&mut self, writes: &[(Key, Option<Bytes>)]) -> Result<(), HomeError>;

    /// Puts a file in its place, whole and durable, and its folders too.
    fn put(&mut self, name: &str, bytes: &[u8]) -> Result<(), HomeError> {
        for folder in folders(name).into_iter().skip(1) {
            self.make_folder(folder)?;
        }
        self.replace(name, bytes)?;
        self.sync_names(name)
    }

    /// Makes the name of a file and those of its folders durable.
    fn sync_names(&mut self, name: &str) -> Result<(), HomeError> {
        let mut folders = folders(name).into_iter();
        folders.try_for_each(|folder| self.sync(folder))
    }
}

/// The folders that a file is in: first the home, then what is in it.
fn folders(name: &str) -> Vec<&str> {
    let ends = name.match_indices('/').map(|(at, _)| &name[..at]);
    std::iter::once("").chain(ends).collect()
}

#[derive(Debug)]
pub(crate) struct HomeDisk<'a> {
    home: &'a Home,
    /// Opened when rows are first needed: an import that changes nothing does not touch it.
    database: Option<Database>,
}

impl<'a> HomeDisk<'a> {
    pub(crate) const fn new(home: &'a Home) -> Self {
        let database = None;
        Self { home, database }
    }

    /// Does something with a file or a folder.
    fn with<T>(
        &self,
        name: &str,
        work: impl FnOnce(PathBuf) -> io::Result<T>,
    ) -> Result<T, HomeError> {
        work(self.at(name)).map_err(HomeError::io(&self.at(name)))
    }

    fn database(&mut self) -> Result<&Database, HomeError> {
        let open = match self.database.take() {
            Some(open) => open,
            None => Database::open(self.home)?,
        };
        Ok(self.database.insert(open))
    }
}

impl Disk for HomeDisk<'_> {
    fn key(&self) -> Result<Option<NodeSigner>, HomeError> {
        load(self.home)
    }

    fn at(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, HomeError> {
        self.with(name, |path| {
            let mut bytes = Vec::new();
            match File::open(&path) {
                Ok(file) => file.take(READ_BYTES_MAX).read_to_end(&mut bytes)?,
                // A link to nothing is a user's: it counts as an empty file, and its name is taken.
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    return Ok(path.is_symlink().then_some(bytes));
                }
                Err(error) => return Err(error),
            };
            Ok(Some(bytes))
        })
    }

    fn make_folder(&mut self, name: &str) -> Result<(), HomeError> {
        self.with(name, |path| files::make_folder(&path))
    }

    fn replace(&mut self, name: &str, bytes: &[u8]) -> Result<(), HomeError> {
        self.with(name, |path| replace(&path, bytes))
    }

    fn append(&mut self, name: &str, bytes: &[u8]) -> Result<(), HomeError> {
        self.with(name, |path| {
            OpenOptions::new().append(true).open(path)?.write_all(bytes)
        })
    }

    fn sync(&mut self, name: &str) -> Result<(), HomeError> {
        self.with(name, |path| files::sync(&path))
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), HomeError> {
        let to = self.at(to);
        self.with(from, |from| fs::rename(from, to))
    }

    fn rows(&mut self, asker: Asker) -> Result<Vec<Item>, HomeError> {
        self.database()?.load(asker)
    }

    fn commit(&mut self, writes: &[(Key, Option<Bytes>)]) -> Result<(), HomeError> {
        self.database()?.commit(writes)
    }
}
