//! Where commands find the node on Windows: a named pipe.
//!
//! Its name is new at each start and stands in the home, so nobody takes it before the node does.
//! Every user of the computer can list the names of pipes, and take that of a node that has
//! crashed: commands speak only to a pipe of their own user.

use platform::windows::pipe::{create, open};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::windows::named_pipe::NamedPipeServer;
use tokio::sync::Mutex;

/// Holds the pipe's name.
const POINTER: &str = platform::home::SOCKET_PATH;
/// What the names of all pipes begin with.
const PIPES: &str = r"\\.\pipe\mesh-node-";
/// The system's error where all instances of a pipe are in use.
const BUSY: i32 = 231;
/// Between two tries to reach a pipe whose instances are all in use.
const RETRY_WAIT: Duration = Duration::from_millis(20);

/// Why the pipe cannot be made.
#[derive(Debug, thiserror::Error)]
pub enum PlaceError {
    /// The system refused.
    #[error("Could not create the control pipe for {path}: {source}")]
    Io {
        /// Of which home.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
}

/// A pipe that waits for commands. Dropping it removes its name.
#[derive(Debug)]
pub struct Socket {
    name: PathBuf,
    pointer: PathBuf,
    /// The instance that the next command connects to.
    next: Mutex<NamedPipeServer>,
}

/// A connection to a command.
pub(crate) type Stream = NamedPipeServer;

impl Socket {
    /// Makes the pipe of a home, in a runtime. The home's lock is held by the caller.
    pub fn bind(home: &Path, _runtime: &Path) -> Result<Self, PlaceError> {
        let failed = |source| PlaceError::Io {
            path: home.to_owned(),
            source,
        };
        let mut random = [0_u8; 16];
        getrandom::fill(&mut random).map_err(|error| failed(io::Error::other(error)))?;
        let name = format!("{PIPES}{:032x}", u128::from_le_bytes(random));
        let first = create(name.as_ref(), true).map_err(failed)?;
        let pointer = home.join(POINTER);
        fs::write(&pointer, &name).map_err(failed)?;
        Ok(Self {
            name: name.into(),
            pointer,
            next: Mutex::new(first),
        })
    }

    /// Its name.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.name
    }

    pub(crate) fn listen(self: &Arc<Self>) -> io::Result<Listener> {
        Ok(Listener(Arc::clone(self)))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.pointer);
    }
}

#[derive(Debug)]
pub(crate) struct Listener(Arc<Socket>);

impl Listener {
    pub(crate) async fn accept(&self) -> io::Result<Stream> {
        let mut next = self.0.next.lock().await;
        loop {
            let connected = next.connect().await;
            let new = create(self.0.name.as_ref(), false)?;
            let old = std::mem::replace(&mut *next, new);
            // A command that has gone again needs no answer.
            if connected.is_ok() {
                return Ok(old);
            }
        }
    }
}

/// Whether a command comes from the node's own user: the system lets nobody else open the pipe.
pub(crate) fn is_ours(_stream: &Stream) -> io::Result<bool> {
    Ok(true)
}

/// Waits until the command has read its answer: an end that is closed early takes it along.
pub(crate) async fn finish(stream: &mut Stream) -> io::Result<()> {
    let _ = stream.read(&mut [0]).await;
    Ok(())
}

/// The pipe of a home, where there may be one.
#[must_use]
pub fn find(home: &Path) -> PathBuf {
    let pointer = home.join(POINTER);
    fs::read_to_string(&pointer).map_or(pointer, PathBuf::from)
}

pub(crate) fn connect(home: &Path, wait: Duration) -> io::Result<File> {
    let path = find(home);
    if !path.to_string_lossy().starts_with(PIPES) {
        return Err(io::ErrorKind::NotFound.into());
    }
    let mut waited = Duration::ZERO;
    loop {
        match open(&path) {
            Err(error) if error.raw_os_error() == Some(BUSY) && waited < wait => {
                std::thread::sleep(RETRY_WAIT);
                waited += RETRY_WAIT;
            }
            // Another user has taken the name of a node that is gone.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                return Err(io::ErrorKind::NotFound.into());
            }
            opened => return opened,
        }
    }
}
