//! Writes a text file. A failure leaves the old content, and text never replaces a document.

use crate::files::{FILE_BYTES_MAX, plain_text};
use cap_std::fs::{Dir, Metadata, OpenOptions};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read, Write};
use std::path::Path;

/// No program could open plain text under these extensions.
const DOCUMENTS: &str = "doc docx epub numbers odp ods odt pages pdf ppt pptx xls xlsx";
const NOT_TEXT: &str = "this tool writes only plain text in UTF-8, and that is another kind of \
                        file. Write a new .txt, .md or .csv file instead";

pub(crate) fn write(dir: &Dir, path: &Path, exists: bool, content: &str) -> io::Result<()> {
    if exists {
        // A link stays, and its target is replaced.
        let path = dir.canonicalize(path)?;
        let old = check_replaceable(dir, &path, content)?;
        return replace(dir, &path, Some(&old), content);
    }
    let extension = path.extension().unwrap_or_default();
    if DOCUMENTS
        .split(' ')
        .any(|it| extension.eq_ignore_ascii_case(it))
    {
        return Err(io::Error::other(NOT_TEXT));
    }
    if dir.symlink_metadata(path).is_ok() {
        return Err(io::Error::other("it is a broken link"));
    }
    // Whoever then removes a folder named `~` or `$HOME` in a shell may delete their home.
    let is_unexpanded = |it: &Path| {
        let name = it.file_name().unwrap_or_default().to_string_lossy();
        let is_variable = ["$HOME", "${HOME}", "%USERPROFILE%"].contains(&&*name);
        (name.starts_with('~') || is_variable) && !dir.exists(it)
    };
    if path.ancestors().any(is_unexpanded) {
        return Err(io::Error::other(
            "~ and variables are not expanded there. Use a relative path",
        ));
    }
    path.parent().map_or(Ok(()), |it| dir.create_dir_all(it))?;
    replace(dir, path, None, content)
}

fn check_replaceable(dir: &Dir, path: &Path, content: &str) -> io::Result<Metadata> {
    // A rename would also replace a file that the user may not write.
    let mut file = dir.open_with(path, OpenOptions::new().read(true).write(true))?;
    let (old, mut bytes) = (file.metadata()?, Vec::new());
    if old.len() > FILE_BYTES_MAX {
        return Err(io::Error::other("it is larger than 64 MiB"));
    }
    file.read_to_end(&mut bytes)?;
    let is_rich = |text: &str| text.starts_with(r"{\rtf");
    match plain_text(&bytes) {
        Some(text) if !is_rich(text) || is_rich(content) => Ok(old),
        Some(_) | None => Err(io::Error::other(NOT_TEXT)),
    }
}

fn replace(dir: &Dir, path: &Path, old: Option<&Metadata>, content: &str) -> io::Result<()> {
    // Several chats may write at once.
    let temporary = path.with_file_name(format!(
        ".mesh-node-{:x}",
        RandomState::new().hash_one(path)
    ));
    let mut file = dir.open_with(&temporary, OpenOptions::new().write(true).create_new(true))?;
    let inherit = |old: &Metadata| {
        #[cfg(unix)]
        {
            use cap_std::fs::MetadataExt;
            // Only root may keep another owner, and only a group's member may keep that group.
            let _ = std::os::unix::fs::fchown(&file, None, Some(old.gid()));
            let _ = std::os::unix::fs::fchown(&file, Some(old.uid()), None);
        }
        file.set_permissions(old.permissions())
    };
    let written = old
        .map_or(Ok(()), inherit)
        .and_then(|()| file.write_all(content.as_bytes()))
        .and_then(|()| file.sync_all());
    drop(file);
    let renamed = written.and_then(|()| dir.rename(&temporary, dir, path));
    renamed.inspect_err(|_| drop(dir.remove_file(&temporary)))
}
