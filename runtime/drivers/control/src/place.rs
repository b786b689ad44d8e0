//! Where the socket lies.

use messages::Digest;
use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::AsyncWriteExt;

/// The longest path of a Unix socket: on Linux 107 bytes, on macOS 103.
const SOCKET_PATH_MAX: usize = if cfg!(target_os = "linux") { 107 } else { 103 };
const SOCKET: &str = platform::home::SOCKET;
/// Holds the socket's path where the home's own is too long.
const POINTER: &str = platform::home::SOCKET_PATH;

/// Why the socket cannot be made.
#[derive(Debug, thiserror::Error)]
pub enum PlaceError {
    /// The system refused.
    #[error("Could not create the control socket {path}: {source}")]
    Io {
        /// Where.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// Somebody else's folder stands in the way.
    #[error("The folder {0} belongs to another user. Remove it, or set `XDG_RUNTIME_DIR`.")]
    Foreign(PathBuf),
}

/// A bound socket. Dropping it removes it.
#[derive(Debug)]
pub struct Socket {
    pub(crate) listener: UnixListener,
    path: PathBuf,
    /// There only if the home's own path is too long.
    pointer: PathBuf,
}

impl Socket {
    /// Binds the socket of a home, readable and writable by its user alone. The home's lock is
    /// held by the caller, so a socket that is found there is a dead one.
    pub fn bind(home: &Path, runtime: &Path) -> Result<Self, PlaceError> {
        let inside = home.join(SOCKET);
        let pointer = home.join(POINTER);
        let is_long = inside.as_os_str().len() > SOCKET_PATH_MAX;
        let path = if is_long {
            let folder = runtime.join("mesh-node");
            own_folder(&folder)?;
            let inside = inside.as_os_str().as_encoded_bytes();
            let name = Digest::of("mesh-node control socket", &[inside]);
            folder.join(format!("{:016x}.sock", name.short()))
        } else {
            inside
        };
        let failed = |source| PlaceError::Io {
            path: path.clone(),
            source,
        };
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
            Ok(()) | Err(_) => {}
        }
        // One that an earlier, longer home left behind would lead commands astray.
        let _ = fs::remove_file(&pointer);
        let listener = UnixListener::bind(&path).map_err(failed)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).map_err(failed)?;
        listener.set_nonblocking(true).map_err(failed)?;
        if is_long {
            fs::write(&pointer, path.as_os_str().as_encoded_bytes()).map_err(failed)?;
        }
        Ok(Self {
            listener,
            path,
            pointer,
        })
    }

    /// Where it lies.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn listen(&self) -> io::Result<Listener> {
        let listener = self.listener.try_clone()?;
        tokio::net::UnixListener::from_std(listener).map(Listener)
    }
}

/// A connection to a command.
pub(crate) type Stream = tokio::net::UnixStream;

#[derive(Debug)]
pub(crate) struct Listener(tokio::net::UnixListener);

impl Listener {
    pub(crate) async fn accept(&self) -> io::Result<Stream> {
        self.0.accept().await.map(|(stream, _)| stream)
    }
}

/// Whether a command comes from the node's own user or root.
pub(crate) fn is_ours(stream: &Stream) -> io::Result<bool> {
    let peer = stream.peer_cred()?.uid();
    Ok(peer == 0 || peer == own_uid())
}

/// Ends an answer.
pub(crate) async fn finish(stream: &mut Stream) -> io::Result<()> {
    stream.shutdown().await
}

pub(crate) fn connect(home: &Path, wait: Duration) -> io::Result<UnixStream> {
    let stream = UnixStream::connect(find(home))?;
    stream.set_read_timeout(Some(wait))?;
    stream.set_write_timeout(Some(wait))?;
    Ok(stream)
}

impl Drop for Socket {
    fn drop(&mut self) {
        // Best effort: a socket that stays behind is replaced at the next start.
        let _ = fs::remove_file(&self.path);
        let _ = fs::remove_file(&self.pointer);
    }
}

/// The socket of a home, where there may be one.
#[must_use]
pub fn find(home: &Path) -> PathBuf {
    match fs::read_to_string(home.join(POINTER)) {
        Ok(path) if !path.is_empty() => PathBuf::from(path),
        Ok(_) | Err(_) => home.join(SOCKET),
    }
}

fn own_uid() -> u32 {
    rustix::process::getuid().as_raw()
}

/// A folder that only this user can enter.
fn own_folder(folder: &Path) -> Result<(), PlaceError> {
    let failed = |source| PlaceError::Io {
        path: folder.to_owned(),
        source,
    };
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(folder)
        .map_err(failed)?;
    let metadata = fs::symlink_metadata(folder).map_err(failed)?;
    if !metadata.is_dir() || metadata.uid() != own_uid() {
        return Err(PlaceError::Foreign(folder.to_owned()));
    }
    fs::set_permissions(folder, fs::Permissions::from_mode(0o700)).map_err(failed)
}
