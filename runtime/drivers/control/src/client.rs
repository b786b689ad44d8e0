//! The asking side, for the command line.

use crate::place::connect;
use messages::ports::management::{
    Call, HEARTBEAT, ProtocolError, REPLY_BYTES_MAX, Refusal, Reply, STOP, STOPPING, length,
};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The longest silence of a node. It sends heartbeats while an operation runs.
const ANSWER_WAIT: Duration = Duration::from_secs(20);

/// Why a node did not answer.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// Nobody listens.
    #[error(
        "mesh-node is not running in {0}. Start it with `mesh-node serve`, or choose another \
         folder with `--home`."
    )]
    NotRunning(PathBuf),
    /// The connection broke.
    #[error("mesh-node in {home} did not answer: {source}")]
    Io {
        /// Whose.
        home: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The answer is none.
    #[error(transparent)]
    Protocol(#[from] ProtocolError),
}

impl ClientError {
    /// The kind of error, for scripts.
    #[must_use]
    pub const fn code(&self) -> &'static str {
        match self {
            Self::NotRunning(_) => "not_running",
            Self::Io { .. } => "timeout",
            Self::Protocol(_) => "protocol_error",
        }
    }
}

/// Has the node that runs on this home run an operation.
///
/// # Errors
/// [`ClientError`]. `NotRunning` where nobody listens.
pub fn call(home: &Path, call: &Call) -> Result<Reply, ClientError> {
    Ok(Reply::decode(&send(home, call.encode()?)?.into())?)
}

/// Asks the node that runs on this home to stop, whatever its version.
pub fn stop(home: &Path) -> Result<Result<(), Refusal>, ClientError> {
    let answer = send(home, STOP.to_vec())?;
    match answer == STOPPING[size_of::<u32>()..] {
        true => Ok(Ok(())),
        false => Ok(Reply::decode(&answer.into())?.result.map(drop)),
    }
}

/// Sends a message, and returns the body of the answer.
fn send(home: &Path, request: Vec<u8>) -> Result<Vec<u8>, ClientError> {
    let nobody = [io::ErrorKind::NotFound, io::ErrorKind::ConnectionRefused];
    let failed = |source: io::Error| {
        if nobody.contains(&source.kind()) {
            ClientError::NotRunning(home.to_owned())
        } else {
            ClientError::Io {
                home: home.to_owned(),
                source,
            }
        }
    };
    #[cfg(unix)]
    let answer = exchange(home, &request, || {});
    // Pipes know no timeouts: the thread that waits for one is left behind.
    #[cfg(windows)]
    let answer = {
        let (sender, answer) = std::sync::mpsc::channel();
        let home = home.to_owned();
        std::thread::spawn(move || {
            let answer = exchange(&home, &request, || drop(sender.send(None)));
            sender.send(Some(answer))
        });
        let mut heard = std::iter::from_fn(|| answer.recv_timeout(ANSWER_WAIT).ok()).flatten();
        (heard.next()).unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into()))
    };
    Ok(answer.map_err(failed)??)
}

/// Sends a request, and waits for the answer.
fn exchange(
    home: &Path,
    request: &[u8],
    on_heartbeat: impl Fn(),
) -> io::Result<Result<Vec<u8>, ProtocolError>> {
    let mut stream = connect(home, ANSWER_WAIT)?;
    stream.write_all(request)?;
    let mut head = [0; 4];
    stream.read_exact(&mut head)?;
    while head == HEARTBEAT {
        on_heartbeat();
        stream.read_exact(&mut head)?;
    }
    let len = match length(head, REPLY_BYTES_MAX) {
        Ok(len) => len,
        Err(error) => return Ok(Err(error)),
    };
    // This fills memory that was not cleared first: a model passes here.
    let mut body = Vec::with_capacity(len);
    if stream.take(len as u64).read_to_end(&mut body)? < len {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(Ok(body))
}
