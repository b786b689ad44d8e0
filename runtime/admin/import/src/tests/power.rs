//! A disk in memory whose power can be cut after any operation.
//!
//! A file's content is durable once the file was synced, and its name once its folder was. The two
//! are independent, as on a file system that promises no more.

use crate::disk::Disk;
use bytes::Bytes;
use driver_store::{BEGUN, HomeError, KEY_FILE, NodeSigner};
use kernel::Entropy;
use messages::ports::store::{Asker, Item, Key};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

/// What a power cut leaves of what was not durable.
#[derive(Clone, Copy, Debug)]
pub(super) enum Cut {
    Nothing,
    Everything,
    /// All names, and half of what the files hold.
    Torn,
    /// For each folder's names and each file's content nothing, all or a part, by this seed.
    Chance(u64),
}

/// A file's content, and the part of it that is durable.
#[derive(Clone, Debug, Default)]
struct Content {
    now: Vec<u8>,
    durable: Vec<u8>,
}

/// The names of a folder: files by their content's number, folders without one.
type Names = BTreeMap<String, Option<usize>>;

/// The disk. Names are whole: `imported/rosters/family.json`.
#[derive(Clone, Debug, Default)]
pub(super) struct Power {
    now: Names,
    durable: Names,
    contents: Vec<Content>,
    rows: BTreeMap<Key, Bytes>,
    /// Operations until the power is cut; nothing if it never is.
    pub(super) left: Option<usize>,
    pub(super) count: usize,
}

fn folder_of(name: &str) -> &str {
    name.rsplit_once('/').map_or("", |(folder, _)| folder)
}

impl Power {
    pub(super) fn tree(&self) -> (BTreeMap<String, String>, BTreeMap<Key, Bytes>) {
        let text = |at: &usize| String::from_utf8_lossy(&self.contents[*at].now).into_owned();
        let files = self.now.iter();
        let files = files.filter_map(|(name, at)| Some((name.clone(), text(at.as_ref()?))));
        (files.collect(), self.rows.clone())
    }

    /// The disk after the power came back: all that is there is durable.
    pub(super) fn cut(&self, how: Cut) -> Self {
        let seed = if let Cut::Chance(seed) = how { seed } else { 0 };
        let mut chance = Entropy::from_number(seed);
        let mut keeps = BTreeMap::new();
        for name in self.now.keys().chain(self.durable.keys()) {
            keeps.entry(folder_of(name)).or_insert_with(|| match how {
                Cut::Nothing => false,
                Cut::Everything | Cut::Torn => true,
                Cut::Chance(_) => chance.below(2) == 0,
            });
        }
        let mut names = Names::new();
        for (folder, keeps) in keeps {
            // A folder that is not there holds nothing.
            if !folder.is_empty() && !names.contains_key(folder) {
                continue;
            }
            let all = if keeps { &self.now } else { &self.durable };
            let of_it = all.iter().filter(|(name, _)| folder_of(name) == folder);
            names.extend(of_it.map(|(name, at)| (name.clone(), *at)));
        }
        let left = self.contents.iter().map(|content| {
            let Content { now, durable } = content;
            if now == durable {
                return content.clone();
            }
            let fate = match how {
                Cut::Nothing => 0,
                Cut::Everything => 1,
                Cut::Torn => 2,
                Cut::Chance(_) => chance.below(4),
            };
            let now = match fate {
                0 => durable.clone(),
                1 => now.clone(),
                2 => now[..now.len() / 2].to_vec(),
                // The file's length reached the disk, and its bytes did not.
                _ => vec![0; now.len()],
            };
            let durable = now.clone();
            Content { now, durable }
        });
        Self {
            contents: left.collect(),
            durable: names.clone(),
            now: names,
            rows: self.rows.clone(),
            left: None,
            count: 0,
        }
    }

    fn step(&mut self) -> Result<(), HomeError> {
        if self.left == Some(self.count) {
            return Err(failed("the power is cut"));
        }
        self.count += 1;
        Ok(())
    }

    fn content(&mut self, name: &str) -> Result<&mut Content, HomeError> {
        let at = self.now.get(name).copied().flatten();
        let at = at.ok_or_else(|| failed(&format!("no file {name}")))?;
        Ok(&mut self.contents[at])
    }

    fn write(&mut self, name: &str, bytes: &[u8]) -> Result<(), HomeError> {
        self.step()?;
        assert!(self.is_folder(folder_of(name)), "{name} has no place");
        if !self.now.contains_key(name) {
            self.now.insert(name.to_owned(), Some(self.contents.len()));
            self.contents.push(Content::default());
        }
        self.content(name)?.now = bytes.to_vec();
        Ok(())
    }

    fn is_folder(&self, name: &str) -> bool {
        name.is_empty() || self.now.get(name) == Some(&None)
    }
}

fn failed(why: &str) -> HomeError {
    HomeError::io("simulated".as_ref())(io::Error::other(why.to_owned()))
}

impl Disk for Power {
    fn key(&self) -> Result<Option<NodeSigner>, HomeError> {
        let key = self.read(KEY_FILE)?;
        Ok(key.map(|bytes| NodeSigner::from_file(&bytes).expect("never half a key")))
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, HomeError> {
        let at = self.now.get(name).copied().flatten();
        Ok(at.map(|at| self.contents[at].now.clone()))
    }

    fn make_folder(&mut self, name: &str) -> Result<(), HomeError> {
        self.step()?;
        assert!(self.is_folder(folder_of(name)), "{name} has no place");
        self.now.entry(name.to_owned()).or_insert(None);
        Ok(())
    }

    fn at(&self, name: &str) -> PathBuf {
        name.into()
    }

    fn replace(&mut self, name: &str, bytes: &[u8]) -> Result<(), HomeError> {
        let beside = format!("{name}.new");
        self.write(&beside, bytes)?;
        self.sync(&beside)?;
        self.rename(&beside, name)?;
        self.sync(folder_of(name))
    }

    fn append(&mut self, name: &str, bytes: &[u8]) -> Result<(), HomeError> {
        self.step()?;
        self.content(name)?.now.extend_from_slice(bytes);
        Ok(())
    }

    fn sync(&mut self, name: &str) -> Result<(), HomeError> {
        self.step()?;
        if self.is_folder(name) {
            self.durable.retain(|of, _| folder_of(of) != name);
            let now = self.now.iter().filter(|(of, _)| folder_of(of) == name);
            self.durable.extend(now.map(|(of, at)| (of.clone(), *at)));
            return Ok(());
        }
        let content = self.content(name)?;
        content.durable.clone_from(&content.now);
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), HomeError> {
        self.step()?;
        assert!(self.is_folder(folder_of(to)), "{to} has no place");
        let at = self.now.remove(from).expect("a file to rename");
        self.now.insert(to.to_owned(), at);
        Ok(())
    }

    fn rows(&mut self, asker: Asker) -> Result<Vec<Item>, HomeError> {
        // Opening a database marks its home, durably.
        if !self.now.contains_key(BEGUN) {
            let begun = Some(self.contents.len());
            self.contents.push(Content::default());
            self.now.insert(BEGUN.to_owned(), begun);
            self.durable.insert(BEGUN.to_owned(), begun);
        }
        let of_it = |key: &Key| key.network == asker.network() && asker.owns(key);
        let rows = self.rows.clone().into_iter();
        Ok(rows.filter(|(key, _)| of_it(key)).collect())
    }

    fn commit(&mut self, writes: &[(Key, Option<Bytes>)]) -> Result<(), HomeError> {
        self.step()?;
        for (key, value) in writes.iter().cloned() {
            match value {
                Some(value) => drop(self.rows.insert(key, value)),
                None => drop(self.rows.remove(&key)),
            }
        }
        Ok(())
    }
}
