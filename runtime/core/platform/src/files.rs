//! Owner-only files and other platform-specific file operations.
//!
//! Unix uses modes. On Windows a new file inherits its folder's ACL, and a user's profile is
//! accessible only to that user, SYSTEM and administrators.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

/// Opens a file. A newly created file is private to its owner.
pub fn open_private(options: &mut OpenOptions, path: &Path) -> io::Result<File> {
    #[cfg(unix)]
    return std::os::unix::fs::OpenOptionsExt::mode(options, 0o600).open(path);
    #[cfg(windows)]
    {
        let file = options.open(path)?;
        // An export target such as a USB stick may not support ACLs.
        let _ = crate::windows::rights::make_private(path);
        Ok(file)
    }
}

/// Creates a folder and any missing parents, accessible only to the owner.
pub fn make_folder(path: &Path) -> io::Result<()> {
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(path)
}

/// Makes an existing file or folder private to its owner.
///
/// # Errors
/// Returns any I/O error. On Windows, fails if the volume does not support ACLs.
pub fn make_private(path: &Path) -> io::Result<()> {
    #[cfg(unix)]
    {
        let mode = match fs::metadata(path)?.is_dir() {
            true => 0o700,
            false => 0o600,
        };
        let mode = std::os::unix::fs::PermissionsExt::from_mode(mode);
        fs::set_permissions(path, mode)
    }
    #[cfg(windows)]
    crate::windows::rights::make_private(path)
}

/// Copies the owner and permissions of `like` to a new file.
pub fn take_permissions(file: &File, like: &fs::Metadata) -> io::Result<()> {
    #[cfg(unix)]
    {
        use std::os::unix::fs::{MetadataExt, fchown};
        // Only root can change the owner, and only root needs to.
        let _ = fchown(file, Some(like.uid()), Some(like.gid()));
    }
    file.set_permissions(like.permissions())
}

/// Fsyncs a file or directory.
pub fn sync(path: &Path) -> io::Result<()> {
    #[cfg(unix)]
    return File::open(path)?.sync_all();
    // Windows flushes only writable handles, and journals directory entries itself.
    #[cfg(windows)]
    match fs::metadata(path)?.is_dir() {
        true => Ok(()),
        false => File::options().write(true).open(path)?.sync_all(),
    }
}

/// Renames a file without overwriting the destination.
///
/// # Errors
/// [`io::ErrorKind::AlreadyExists`] if the destination exists, or any other I/O error.
pub fn rename_new(from: &Path, to: &Path) -> io::Result<()> {
    #[cfg(any(target_os = "linux", target_os = "macos"))]
    {
        use rustix::fs::{CWD, RenameFlags, renameat_with};
        use rustix::io::Errno;
        match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
            // Not every file system supports the flag.
            Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => {}
            result => return Ok(result?),
        }
    }
    File::create_new(to)?;
    fs::rename(from, to).inspect_err(|_| drop(fs::remove_file(to)))
}

/// Canonicalises an existing path, avoiding the Windows `\\?\` prefix that many programs reject.
pub fn whole(path: &Path) -> io::Result<PathBuf> {
    dunce::canonicalize(path)
}

/// Fills `bytes` from the file, starting at offset `from`.
///
/// # Errors
/// [`io::ErrorKind::UnexpectedEof`] if the file is too short, or any other I/O error.
pub fn read_exact_at(file: &File, bytes: &mut [u8], from: u64) -> io::Result<()> {
    #[cfg(unix)]
    return std::os::unix::fs::FileExt::read_exact_at(file, bytes, from);
    #[cfg(windows)]
    {
        let (mut rest, mut from) = (bytes, from);
        while !rest.is_empty() {
            match std::os::windows::fs::FileExt::seek_read(file, rest, from)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                count => (rest, from) = (&mut rest[count..], from + count as u64),
            }
        }
        Ok(())
    }
}

/// Raises this process's limit of open files to `wanted`, as far as it may. Returns the limit.
#[must_use]
pub fn raise_open_limit(wanted: u64) -> u64 {
    #[cfg(unix)]
    {
        use rustix::process::{Resource::Nofile, Rlimit, getrlimit, setrlimit};
        let limit = getrlimit(Nofile);
        // macOS refuses more than its `OPEN_MAX`, whatever maximum it reports.
        let most = if cfg!(target_os = "macos") {
            10_240
        } else {
            wanted
        };
        let raised = wanted.min(most).min(limit.maximum.unwrap_or(u64::MAX));
        let (before, current) = (limit.current.unwrap_or(u64::MAX), Some(raised));
        if raised <= before || setrlimit(Nofile, Rlimit { current, ..limit }).is_err() {
            return before.min(wanted);
        }
        raised
    }
    #[cfg(windows)]
    wanted
}

/// The free space in bytes on the volume containing `folder`.
pub fn free_space(folder: &Path) -> io::Result<u64> {
    #[cfg(unix)]
    {
        let disk = rustix::fs::statvfs(folder)?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
    }
    #[cfg(windows)]
    crate::windows::disk::free_space(folder)
}

#[cfg(test)]
mod tests;
