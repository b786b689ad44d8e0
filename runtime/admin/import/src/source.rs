//! Reads the files of a foreign home. Nothing is ever written there.

use crate::ImportError;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// The largest file that is read: the configuration of somebody with thousands of prompts, the
/// signed log of a network that is years old.
const FILE_BYTES_MAX: u64 = 8 << 20;
/// Rosters or states that are read: a file for each network that was ever joined.
const FILES_MAX: usize = 256;
/// Where MyOwnLLM keeps what its mesh daemon owns; in homes of MyOwnMesh it is the home itself.
const DAEMON: &str = ".myownmesh/";

/// The configuration, below a root.
pub(crate) const CONFIG: &str = "config.json";
/// The identity, below a root.
pub(crate) const IDENTITY: &str = ".secrets/identity.json";
/// A file for each network.
pub(crate) const FOLDERS: [&str; 2] = ["mesh/rosters", "mesh/states"];

/// A file of a foreign home.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Foreign {
    /// Where it lies in that home: `mesh/rosters/family.json`.
    pub path: String,
    /// What it holds.
    pub bytes: Vec<u8>,
}

/// The files of a foreign home that an import uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Source {
    /// What the mesh daemon of MyOwnLLM uses comes first.
    pub files: Vec<Foreign>,
    /// Entries beside rosters and states that this program cannot read.
    pub others: Vec<String>,
    /// Whether it is a home of MyOwnLLM.
    pub is_llm: bool,
}

impl Source {
    /// Refuses to import from a folder into itself, or into one below it: it is only read.
    pub fn check_apart(from: &Path, home: &Path) -> Result<(), ImportError> {
        let Ok(source) = fs::canonicalize(from) else {
            // The reader reports that it is missing.
            return Ok(());
        };
        let is_source = |at: &Path| fs::canonicalize(at).is_ok_and(|at| at == source);
        if home.ancestors().any(is_source) {
            Err(ImportError::Foreign(format!(
                "The import cannot write inside {}. Choose a folder outside it with `--home`.",
                from.display()
            )))
        } else {
            Ok(())
        }
    }

    /// Reads the home in this folder.
    ///
    /// # Errors
    /// A sentence, if the folder is no home of theirs, or if a file cannot be read or is larger
    /// than any of theirs.
    pub fn read(home: &Path) -> Result<Self, ImportError> {
        if home.join(platform::home::STATE).exists() || home.join(driver_store::KEY_FILE).exists() {
            return Err(ImportError::Foreign(format!(
                "{} is already a mesh-node folder, not a MyOwnMesh or MyOwnLLM one. Use it \
                 directly with `--home`.",
                home.display()
            )));
        }
        let mut source = Self {
            is_llm: ["conversations", DAEMON]
                .iter()
                .any(|name| home.join(name).is_dir()),
            ..Self::default()
        };
        for root in [DAEMON, ""] {
            source.add(home, &format!("{root}{CONFIG}"))?;
            source.add_identity(home, root)?;
            for folder in FOLDERS {
                source.add_folder(home, &format!("{root}{folder}"))?;
            }
        }
        if source.files.is_empty() {
            Err(ImportError::Foreign(format!(
                "{} is not a MyOwnMesh or MyOwnLLM folder: it has neither {CONFIG} nor {IDENTITY}. \
                 Try ~/.myownmesh or ~/.myownllm.",
                home.display()
            )))
        } else {
            Ok(source)
        }
    }

    /// Adds a file, if there is one.
    fn add(&mut self, home: &Path, path: &str) -> Result<bool, ImportError> {
        let Some(bytes) = read(&home.join(path))? else {
            return Ok(false);
        };
        let path = path.to_owned();
        self.files.push(Foreign { path, bytes });
        Ok(true)
    }

    /// Adds the identity of a root. The root's configuration may name another path for it.
    fn add_identity(&mut self, home: &Path, root: &str) -> Result<(), ImportError> {
        let config = format!("{root}{CONFIG}");
        let config = self.files.iter().find(|file| file.path == config);
        let elsewhere = config.and_then(|file| {
            let value: Value = serde_json::from_slice(&file.bytes).ok()?;
            value.get("identity_path")?.as_str().map(str::to_owned)
        });
        let path = format!("{root}{IDENTITY}");
        let Some(elsewhere) = elsewhere else {
            return self.add(home, &path).map(drop);
        };
        let at = home.join(root).join(elsewhere);
        let bytes = read(&at)?.ok_or_else(|| {
            ImportError::Foreign(format!(
                "{} is missing, but {root}{CONFIG} names it as the identity. Put the file back and \
                 try again.",
                at.display()
            ))
        })?;
        self.files.push(Foreign { path, bytes });
        Ok(())
    }

    fn add_folder(&mut self, home: &Path, folder: &str) -> Result<(), ImportError> {
        let at = home.join(folder);
        let entries = match fs::read_dir(&at) {
            Ok(entries) => entries,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(unreadable(&at, &error)),
        };
        let names = entries.take(FILES_MAX + 1);
        let names = names.map(|entry| entry.map(|entry| entry.file_name()));
        let names = names.collect::<io::Result<BTreeSet<_>>>();
        let names = names.map_err(|error| unreadable(&at, &error))?;
        if names.len() > FILES_MAX {
            return Err(ImportError::Foreign(format!(
                "{} has more than {FILES_MAX} entries. Check that it is a MyOwnMesh or MyOwnLLM \
                 folder.",
                at.display()
            )));
        }
        for name in names {
            let path = format!("{folder}/{}", name.to_string_lossy());
            let is_ours = path.ends_with(".json") && home.join(&path).is_file();
            if !(is_ours && self.add(home, &path)?) {
                self.others.push(path);
            }
        }
        Ok(())
    }
}

/// What a file holds; nothing if there is none.
fn read(path: &Path) -> Result<Option<Vec<u8>>, ImportError> {
    let mut bytes = Vec::new();
    let read = |bytes: &mut Vec<u8>| {
        let file = File::open(path)?;
        file.take(FILE_BYTES_MAX + 1).read_to_end(bytes)
    };
    match read(&mut bytes) {
        Ok(len) if len as u64 > FILE_BYTES_MAX => Err(ImportError::Foreign(format!(
            "{} is over {} MiB, which is too large for a MyOwnMesh or MyOwnLLM file.",
            path.display(),
            FILE_BYTES_MAX >> 20
        ))),
        Ok(_) => Ok(Some(bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(unreadable(path, &error)),
    }
}

fn unreadable(path: &Path, error: &io::Error) -> ImportError {
    ImportError::Foreign(format!("{}: {error}", path.display()))
}
