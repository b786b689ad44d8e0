//! `read_file` and `write_file`. `cap-std` keeps each path within the folder, also through links.

use crate::Decoder;
use cap_std::fs::Dir;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// A file is read whole, to be decoded.
pub(crate) const FILE_BYTES_MAX: u64 = 64 << 20;
/// Names in a listing: more than any result holds.
const ENTRIES_MAX: usize = 10_000;
/// Documents that are written in ASCII, but are not plain text.
const ENCODED: [&str; 3] = ["eml", "mbox", "rtf"];
const OUTSIDE: &str = "it is outside the chosen folder. Use a path relative to that folder";

#[derive(Debug)]
pub(crate) struct Folder {
    pub(crate) path: PathBuf,
    dir: Dir,
    /// What `~` stands for.
    user_folder: Option<PathBuf>,
}

pub(crate) fn check(given: &Path, home: &Path) -> Result<PathBuf, String> {
    if !given.is_absolute() {
        return Err("Enter the folder's full path, such as ~/Documents.".to_owned());
    }
    let path = dunce::canonicalize(given).ok().filter(|it| it.is_dir());
    let path = path.ok_or_else(|| format!("The folder {} was not found.", given.display()))?;
    let home = dunce::canonicalize(home).map_err(|error| error.to_string())?;
    if path.starts_with(&home) || home.starts_with(&path) {
        let why = "This folder overlaps mesh-node's data folder. Choose another one.";
        return Err(why.to_owned());
    }
    Ok(path)
}

/// The content of a file that is plain text in UTF-8.
pub(crate) fn plain_text(bytes: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(bytes).ok();
    text.filter(|it| !it.contains('\0') && !it.starts_with("%PDF"))
}

impl Folder {
    pub(crate) fn open(path: PathBuf, user_folder: Option<&Path>) -> Result<Self, String> {
        let dir = Dir::open_ambient_dir(&path, cap_std::ambient_authority());
        let dir = dir.map_err(|error| format!("Cannot open {}: {error}", path.display()))?;
        let user_folder = user_folder.and_then(|it| dunce::canonicalize(it).ok());
        Ok(Self {
            path,
            dir,
            user_folder,
        })
    }

    /// Models also write whole paths, and paths that begin with `~`.
    fn inner(&self, given: &str) -> io::Result<PathBuf> {
        let mut path = PathBuf::from(given);
        if let Ok(rest) = path.strip_prefix("~") {
            let whole = self.user_folder.as_ref().map(|it| it.join(rest));
            let whole = whole.filter(|it| it.starts_with(&self.path));
            path = whole.ok_or_else(|| io::Error::other(OUTSIDE))?;
        }
        let path = path.strip_prefix(&self.path).unwrap_or(&path);
        Ok(if path.as_os_str().is_empty() {
            ".".into()
        } else {
            path.to_owned()
        })
    }

    /// A pipe would block, and a file with a second name may also be outside the folder.
    fn check_file(&self, path: &Path) -> io::Result<u64> {
        let found = self.dir.metadata(path)?;
        #[cfg(unix)]
        if found.is_file() && cap_std::fs::MetadataExt::nlink(&found) > 1 {
            return Err(io::Error::other("it is a hard link"));
        }
        let length = found.is_file().then_some(found.len());
        length.ok_or_else(|| io::Error::other("it is not a regular file"))
    }

    fn text(&self, path: &Path, decode: &Decoder) -> io::Result<String> {
        if self.dir.is_dir(path) {
            let mut names = Vec::new();
            for entry in self.dir.read_dir(path)?.take(ENTRIES_MAX) {
                let entry = entry?;
                let end = if entry.file_type()?.is_dir() { "/" } else { "" };
                names.push(format!("{}{end}\n", entry.file_name().display()));
            }
            names.sort_unstable();
            return Ok(names.concat());
        }
        if self.check_file(path)? > FILE_BYTES_MAX {
            return Err(io::Error::other("it is larger than 64 MiB"));
        }
        let bytes = self.dir.read(path)?;
        let is_encoded =
            |it: &&std::ffi::OsStr| ENCODED.iter().any(|known| it.eq_ignore_ascii_case(known));
        match plain_text(&bytes).filter(|_| path.extension().filter(is_encoded).is_none()) {
            Some(text) => Ok(text.to_owned()),
            None => decode(&bytes),
        }
    }

    pub(crate) fn read(
        &self,
        path: &str,
        from_line: u64,
        most: usize,
        decode: &Decoder,
    ) -> Result<String, String> {
        let text = self.inner(path).and_then(|it| self.text(&it, decode));
        let text = text.map_err(|error| format!("Cannot read {path}: {error}"))?;
        let mut shown = String::new();
        for (number, line) in (1..)
            .zip(text.split_inclusive('\n'))
            .filter(|it| it.0 >= from_line)
        {
            if shown.is_empty() {
                shown = crate::shortened(line, most);
            } else if shown.len() + line.len() <= most {
                shown.push_str(line);
            } else {
                return Ok(format!(
                    "{shown}\n[There is more. Continue with from_line {number}.]"
                ));
            }
        }
        Ok(shown)
    }

    pub(crate) fn write(&self, path: &str, content: &str) -> Result<String, String> {
        let written = self.inner(path).and_then(|inner| {
            let exists = match self.check_file(&inner) {
                Err(error) if error.kind() == ErrorKind::NotFound => false,
                checked => checked.map(|_| true)?,
            };
            crate::writing::write(&self.dir, &inner, exists, content)
        });
        written.map_err(|error| format!("Cannot write {path}: {error}"))?;
        Ok(format!("Wrote {} bytes to {path}.", content.len()))
    }
}
