//! The copy of the program from which a node runs on macOS and Windows. They tie the permission to
//! use the network to a program's path, so a node in each version's own folder would lose it with
//! every update.
//!
//! Only the node's process runs from the copy. Its engines and its package stay in that folder.

use crate::Package;
use crate::package::DESCRIPTION;
use crate::versions;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// In the folder of versions. On Windows, an older version's libraries must not lie beside it.
const FOLDER: &str = "running";

impl Package {
    /// The path of the copy. Linux needs none, and neither does a package that cannot update.
    #[must_use]
    pub fn fixed_path(&self) -> Option<PathBuf> {
        let root = self.root().filter(|_| !self.is_for_linux())?;
        Some(self.program_in(&root, FOLDER))
    }

    /// Makes the copy equal to `program`, which is this package's, and returns its path. Only the
    /// current version may run from there: see [`original_of`].
    ///
    /// # Errors
    /// The file system's.
    pub fn copy_to_fixed_path(&self, program: &Path) -> io::Result<Option<PathBuf>> {
        let is_current = |it: &PathBuf| original_of(it).is_some_and(|it| it == program);
        let Some(copy) = self.fixed_path().filter(is_current) else {
            return Ok(None);
        };
        if fs::read(&copy).ok() != Some(fs::read(program)?) {
            replace(&copy, program)?;
        }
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

/// Windows can rename a program that runs, but not overwrite or delete it.
fn replace(copy: &Path, program: &Path) -> io::Result<()> {
    let folder = copy.with_file_name("");
    fs::create_dir_all(&folder)?;
    let [new, old] = ["new", "old"].map(|it| folder.join(format!("{it}-{}", std::process::id())));
    let replaced = fs::copy(program, &new).and_then(|_| {
        let _ = fs::rename(copy, &old);
        fs::rename(&new, copy)
    });
    for left in fs::read_dir(&folder)?.flatten().map(|it| it.path()) {
        if left != copy {
            let _ = fs::remove_file(left);
        }
    }
    replaced
}
