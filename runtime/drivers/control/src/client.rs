//! The asking side, for the command line.

use crate::place::connect;
use messages::NodeId;
use messages::ports::management::{
    ProtocolError, Question, REQUEST_BYTES_MAX, RESPONSE_BYTES_MAX, Request, Response, STOP,
    STOPPING, encode, length,
};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The longest a node takes to answer: a durable write on a slow disk.
pub(crate) const ANSWER_WAIT: Duration = Duration::from_secs(20);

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

/// Asks another node, by way of the one that runs on this home; no node: that one itself.
pub fn ask_at(
    home: &Path,
    node: Option<NodeId>,
    request: &Request,
) -> Result<Response, ClientError> {
    match node {
        None => ask(home, request),
        Some(node) => {
            let question = Question::new(request)?;
            ask(home, &Request::At { node, question })
        }
    }
}

/// Asks the node that runs on this home.
///
/// # Errors
/// [`ClientError`]. `NotRunning` where nobody listens.
pub fn ask(home: &Path, request: &Request) -> Result<Response, ClientError> {
    let answer = send(home, encode(request, REQUEST_BYTES_MAX)?)?;
    Ok(Response::from_body(&answer.into())?)
}

/// Asks the node that runs on this home to stop, whatever its version.
pub fn stop(home: &Path) -> Result<Response, ClientError> {
    let answer = send(home, STOP.to_vec())?;
    match answer == STOPPING[size_of::<u32>()..] {
        true => Ok(Response::Done),
        false => Ok(Response::from_body(&answer.into())?),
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
    let answer = exchange(home, &request);
    // Pipes know no timeouts: the thread that waits for one is left behind.
    #[cfg(windows)]
    let answer = {
        let (sender, answer) = std::sync::mpsc::channel();
        let home = home.to_owned();
        std::thread::spawn(move || sender.send(exchange(&home, &request)));
        let late = |_| Err(io::ErrorKind::TimedOut.into());
        answer.recv_timeout(ANSWER_WAIT).unwrap_or_else(late)
    };
    Ok(answer.map_err(failed)??)
}

/// Sends a request, and waits for the answer.
fn exchange(home: &Path, request: &[u8]) -> io::Result<Result<Vec<u8>, ProtocolError>> {
    let mut stream = connect(home, ANSWER_WAIT)?;
    stream.write_all(request)?;
    let mut head = [0; 4];
    stream.read_exact(&mut head)?;
    let len = match length(head, RESPONSE_BYTES_MAX) {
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
