//! The copy of the program from which a node runs on macOS and Windows. They tie the permission to
//! use the network to a program's path, so a node in each version's own folder would lose it with
//! every update.
//!
//! Only the node's process runs from the copy. Its engines and its package stay in that folder.

use crate::Package;
use crate::package::DESCRIPTION;
use crate::versions;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// In the folder of versions.
const FOLDER: &str = "running";
/// Several nodes of one installation may start together.
const LOCK: &str = ".lock";

impl Package {
    /// The path of the copy. Linux needs none, and neither does a package that cannot update.
    #[must_use]
    pub fn fixed_path(&self) -> Option<PathBuf> {
        let root = self.root().filter(|_| !self.is_for_linux())?;
        Some(self.program_in(&root, FOLDER))
    }

    /// Copies `program`, which is this package's, with the libraries that Windows looks for beside
    /// it. Returns the copy. Only the current version may run from there: see [`original_of`].
    ///
    /// # Errors
    /// The file system's.
    pub fn copy_to_fixed_path(&self, program: &Path) -> io::Result<Option<PathBuf>> {
        let is_current = |it: &PathBuf| original_of(it).is_some_and(|it| it == program);
        let Some(copy) = self.fixed_path().filter(is_current) else {
            return Ok(None);
        };
        let folder = copy.with_file_name("");
        fs::create_dir_all(&folder)?;
        let lock = File::create(folder.join(LOCK))?;
        lock.lock()?;
        let mut kept = vec![folder.join(LOCK)];
        for entry in fs::read_dir(program.with_file_name(""))? {
            let (from, name) = entry.map(|it| (it.path(), it.file_name()))?;
            if from == program || from.extension().is_some_and(|it| it == "dll") {
                replace(&folder.join(&name), &from)?;
                kept.push(folder.join(name));
            }
        }
        let all = fs::read_dir(&folder)?.flatten().map(|it| it.path());
        all.filter(|it| !kept.contains(it))
            .for_each(|it| drop(fs::remove_file(it)));
        Ok(Some(copy))
    }
}

/// The installed program that a process stands for, if it runs from the copy.
#[must_use]
pub fn original_of(copy: &Path) -> Option<PathBuf> {
    let root = copy.parent().filter(|it| it.ends_with(FOLDER))?.parent()?;
    let folder = match versions::current(root).ok()? {
        Some(version) => root.join(version.to_string()),
        None => root.parent()?.to_owned(),
    };
    let program = folder.join(copy.file_name()?);
    folder.join(DESCRIPTION).is_file().then_some(program)
}

/// Windows can rename a file that a process runs from, but not overwrite or delete it.
fn replace(copy: &Path, original: &Path) -> io::Result<()> {
    if fs::read(copy).ok() == Some(fs::read(original)?) {
        return Ok(());
    }
    let _ = fs::rename(
        copy,
        copy.with_added_extension(std::process::id().to_string()),
    );
    fs::copy(original, copy).map(drop)
}
