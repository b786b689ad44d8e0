//! Files that only their owner may use, and what else differs about files.
//!
//! Unix has modes. On Windows a new file has the rights of its folder, and what lies in a user's
//! profile is for that user, the system and administrators.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

/// Opens a file. If these options create it, it is private to its owner.
///
/// # Errors
/// The system's.
pub fn open_private(options: &mut OpenOptions, path: &Path) -> io::Result<File> {
    #[cfg(unix)]
    return std::os::unix::fs::OpenOptionsExt::mode(options, 0o600).open(path);
    #[cfg(windows)]
    {
        let file = options.open(path)?;
        // A stick that files are exported to may keep no rights.
        let _ = crate::windows::rights::make_private(path);
        Ok(file)
    }
}

/// Makes a folder that only its owner can enter, and those above it, where there is none.
///
/// # Errors
/// The system's.
pub fn make_folder(path: &Path) -> io::Result<()> {
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(path)
}

/// Makes a file or a folder that exists private to its owner.
///
/// # Errors
/// The system's, and on Windows one for a disk that keeps no rights.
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

/// Gives a new file the owner and the permissions of another one.
///
/// # Errors
/// The system's.
pub fn take_permissions(file: &File, like: &fs::Metadata) -> io::Result<()> {
    #[cfg(unix)]
    {
        use std::os::unix::fs::{MetadataExt, fchown};
        // Only root can give a file to another user, and only root has to.
        let _ = fchown(file, Some(like.uid()), Some(like.gid()));
    }
    file.set_permissions(like.permissions())
}

/// Makes the bytes of a file durable, or the names in a folder.
///
/// # Errors
/// The system's.
pub fn sync(path: &Path) -> io::Result<()> {
    #[cfg(unix)]
    return File::open(path)?.sync_all();
    // Windows flushes only what may be written to, and journals names by itself.
    #[cfg(windows)]
    match fs::metadata(path)?.is_dir() {
        true => Ok(()),
        false => File::options().write(true).open(path)?.sync_all(),
    }
}

/// Renames a file, unless the new name is taken.
///
/// # Errors
/// The system's, and [`io::ErrorKind::AlreadyExists`] if the name is taken.
pub fn rename_new(from: &Path, to: &Path) -> io::Result<()> {
    #[cfg(any(target_os = "linux", target_os = "macos"))]
    {
        use rustix::fs::{CWD, RenameFlags, renameat_with};
        use rustix::io::Errno;
        match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
            // Not every file system has the flag.
            Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => {}
            result => return Ok(result?),
        }
    }
    File::create_new(to)?;
    fs::rename(from, to).inspect_err(|_| drop(fs::remove_file(to)))
}

/// The whole path of a file that exists, in the form that programs take: Windows' own begins with
/// `\\?\`, which many do not.
///
/// # Errors
/// The system's.
pub fn whole(path: &Path) -> io::Result<PathBuf> {
    dunce::canonicalize(path)
}

/// Fills `bytes` from this place of a file on.
///
/// # Errors
/// The system's, and [`io::ErrorKind::UnexpectedEof`] if the file ends before.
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

/// The free bytes of the disk that holds a folder.
///
/// # Errors
/// The system's.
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
