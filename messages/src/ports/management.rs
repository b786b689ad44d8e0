//! The management protocol, which carries operations from commands and from other nodes. The crate
//! `operations` declares them.

use crate::NodeId;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The protocol version, which must match at both ends.
pub const VERSION: u16 = 6;
/// Maximum size of a call: enough for several shared record values.
pub const CALL_BYTES_MAX: usize = 64 * 1024;
/// Maximum size of a reply to another node: enough for a snapshot with thousands of peers.
pub const REMOTE_REPLY_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Maximum size of a reply to a command: enough for the largest chat.
pub const REPLY_BYTES_MAX: usize = 256 * 1024 * 1024;
/// An empty message, by which a node says that an operation is still running.
pub const HEARTBEAT: [u8; 4] = [0; 4];
/// The message that stops a node of any version. It never changes. Every other message begins with
/// [`VERSION`], which is how a command recognises a node of another version.
pub const STOP: [u8; 6] = [2, 0, 0, 0, 5, 6];
/// The answer to [`STOP`]. It never changes.
pub const STOPPING: [u8; 6] = [2, 0, 0, 0, 5, 5];

/// An error from encoding or decoding a message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    /// The other end uses a different protocol version.
    #[error(
        "The running mesh-node is another version than this command. Run `mesh-node stop`, then \
         start it again."
    )]
    Version(u16),
    #[error("a control message of {0} bytes is too long")]
    TooLong(usize),
    #[error("the control message is malformed")]
    Malformed,
}

/// How an operation's input and output are encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Format {
    Json,
    Postcard,
}

/// An encoded operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    pub name: String,
    pub format: Format,
    pub input: Bytes,
}

impl Call {
    /// The message, with its length.
    pub fn encode(&self) -> Result<Vec<u8>, ProtocolError> {
        encode(self, 0, CALL_BYTES_MAX)
    }

    /// Reads a message without its length.
    pub fn decode(body: &[u8]) -> Result<Self, ProtocolError> {
        crate::read_whole(without_version(body)?).ok_or(ProtocolError::Malformed)
    }
}

/// What a user should know besides an operation's output.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remarks {
    /// Whether the change is in force, but not on the disk yet.
    pub is_unsaved: bool,
    pub warnings: Vec<String>,
}

/// Why an operation has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    /// The stable code for scripts.
    pub code: String,
    pub message: String,
    /// What a caller needs to try again, as JSON. Mostly empty.
    pub details: String,
}

impl Refusal {
    /// A refusal without details.
    pub fn new(code: &str, message: &impl ToString) -> Self {
        Self {
            code: code.to_owned(),
            message: message.to_string(),
            details: String::new(),
        }
    }
}

/// The encoded result of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    pub result: Result<Remarks, Refusal>,
    /// In two parts, so that a piece of a file is not copied. A decoded one has only the first.
    pub output: [Bytes; 2],
}

impl From<Refusal> for Reply {
    fn from(why: Refusal) -> Self {
        Self {
            result: Err(why),
            output: Default::default(),
        }
    }
}

impl Reply {
    /// The message, with its length. An output of more than `max` bytes becomes a refusal.
    #[must_use]
    pub fn encode(self, max: usize) -> [Bytes; 3] {
        let [first, second] = self.output;
        match encode(&self.result, first.len() + second.len(), max) {
            Ok(head) => [head.into(), first, second],
            Err(why) => {
                let refusal = Err::<Remarks, _>(Refusal::new("protocol_error", &why));
                let head = encode(&refusal, 0, max).unwrap_or_default();
                [head.into(), Bytes::new(), Bytes::new()]
            }
        }
    }

    /// Reads a message without its length. The output shares the buffer of `body`.
    pub fn decode(body: &Bytes) -> Result<Self, ProtocolError> {
        let taken = postcard::take_from_bytes(without_version(body)?);
        let (result, output) = taken.map_err(|_| ProtocolError::Malformed)?;
        let output = [body.slice_ref(output), Bytes::new()];
        Ok(Self { result, output })
    }
}

/// A remote node's access level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// May view everything that the console shows.
    Viewer,
    /// May also restart actors, close sessions, load models, read the chat page's conversations,
    /// and set whether members may use this node.
    Operator,
}

/// Information about the responding node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct About {
    pub node: NodeId,
    /// The node's boot number.
    pub boot: u64,
    pub version: String,
    /// The API's listen address.
    pub api: String,
    /// The management port's listen address.
    pub console: String,
    /// Why the node is not ready, as reported by `/readyz`, or `None` if it is ready.
    pub why_not: Option<String>,
}

/// Encodes the length, the version and the head of a message that has `rest` more bytes.
fn encode(head: &impl Serialize, rest: usize, max: usize) -> Result<Vec<u8>, ProtocolError> {
    let prefix = [0; size_of::<u32>()];
    let bytes = postcard::to_extend(&(VERSION, head), prefix.to_vec());
    let mut bytes = bytes.map_err(|_| ProtocolError::Malformed)?;
    let body = bytes.len() - prefix.len() + rest;
    let len = u32::try_from(body).ok().filter(|_| body <= max);
    let len = len.ok_or(ProtocolError::TooLong(body))?;
    bytes[..prefix.len()].copy_from_slice(&len.to_le_bytes());
    Ok(bytes)
}

/// Decodes and checks a length prefix.
pub fn length(bytes: [u8; 4], max: usize) -> Result<usize, ProtocolError> {
    match u32::from_le_bytes(bytes) as usize {
        len if len > max => Err(ProtocolError::TooLong(len)),
        len => Ok(len),
    }
}

/// A whole message without its length.
pub fn body_of(message: &Bytes) -> Result<Bytes, ProtocolError> {
    let (prefix, body) = (message.split_first_chunk()).ok_or(ProtocolError::Malformed)?;
    let is_whole = length(*prefix, REMOTE_REPLY_BYTES_MAX)? == body.len();
    is_whole
        .then(|| message.slice_ref(body))
        .ok_or(ProtocolError::Malformed)
}

fn without_version(body: &[u8]) -> Result<&[u8], ProtocolError> {
    match postcard::take_from_bytes::<u16>(body) {
        Ok((VERSION, rest)) => Ok(rest),
        Ok((other, _)) => Err(ProtocolError::Version(other)),
        Err(_) => Err(ProtocolError::Malformed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_version_and_bad_bytes_are_refused() {
        let own = VERSION.to_le_bytes()[0];
        let newer = ProtocolError::Version(VERSION + 1);
        assert_eq!(Call::decode(&[own + 1, 0]), Err(newer));
        for body in [&[][..], &[own, 200], &[own, 0, 0, 0, 0]] {
            assert_eq!(Call::decode(body), Err(ProtocolError::Malformed));
        }
        let too_long = ProtocolError::TooLong(u32::MAX as usize);
        assert_eq!(length([255; 4], 10), Err(too_long));
    }

    #[test]
    fn reply_is_whole_or_refused() {
        let reply = Reply {
            result: Ok(Remarks::default()),
            output: [Bytes::from(vec![1; 100]), Bytes::from(vec![2; 100])],
        };
        let sent = |max| Bytes::from(reply.clone().encode(max).concat());
        let read = |message: &Bytes| Reply::decode(&body_of(message)?);
        assert_eq!(read(&sent(300)).unwrap().output[0], reply.output.concat());
        let refusal = read(&sent(150)).unwrap().result.unwrap_err();
        assert_eq!(refusal.code, "protocol_error");
        for cut in [0, 4, 100] {
            assert_eq!(read(&sent(300).slice(..cut)), Err(ProtocolError::Malformed));
        }
    }
}
