//! The management protocol, used by the CLI, the management API and other nodes. The control
//! socket's driver executes all requests.

use crate::activity::{Activity, Cursor};
use crate::gossip_store::{AdminRequest, Setting, Shared};
use crate::library;
use crate::limits::{NAME_BYTES_MAX, RELAY_URL_BYTES_MAX, RELAYS_MAX};
use crate::observer::Snapshot;
use crate::ports::control::TicketRow;
use crate::wire::actors::Payload;
use crate::wire::files::{FileAnswer, FileQuestion};
use crate::{
    ActorName, Address, Conversation, Label, List, Name, NetworkId, NodeId, Relay, TicketKey, Turn,
    Wall, roster, steward,
};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The protocol version, which must match at both ends.
pub const VERSION: u16 = 6;
/// Maximum request size: enough for several shared record values.
pub const REQUEST_BYTES_MAX: usize = 64 * 1024;
/// Maximum response size: enough for the snapshot of a node with thousands of peers.
pub const RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;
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

/// A management request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Get the node's state. With a console's read position, also its activity since then.
    Inspect(Option<Cursor>),
    TicketNew {
        /// The network. Defaults to the node's own.
        network: Option<NetworkId>,
        name: String,
        /// When the granted membership expires.
        expires: Option<Wall>,
        /// Whether holders become controllers, who can issue tickets too.
        controls: bool,
    },
    TicketList {
        /// The network. Defaults to the node's own.
        network: Option<NetworkId>,
    },
    TicketRevoke {
        /// The network. Defaults to the node's own.
        network: Option<NetworkId>,
        ticket: TicketKey,
    },
    /// Read or change shared records and settings.
    Records {
        /// The network. Defaults to the node's own.
        network: Option<NetworkId>,
        request: AdminRequest,
    },
    Join {
        /// The encoded ticket.
        ticket: String,
    },
    Stop,
    /// Offer a ticket once to a node that knows the code, on the local network or at a relay.
    TicketCode {
        /// The eight-digit code.
        code: Label<8>,
        /// The encoded ticket.
        ticket: String,
    },
    /// Set the relays of this node's own network, if it has none yet.
    RelaysNew {
        relays: List<Relay, RELAYS_MAX>,
    },
    /// Terminate an actor as if it had crashed, so that its supervisor restarts it.
    Restart {
        actor: Address,
    },
    /// Forward a request to another node that has granted this one access.
    At {
        node: NodeId,
        /// The request, encoded as a [`Question`].
        question: Question,
    },
    /// Close the session with a peer. Running jobs may finish first, and the nodes may reconnect.
    Disconnect {
        network: NetworkId,
        peer: NodeId,
    },
    /// Record an actor's inputs.
    Rewind {
        /// The actor's address, as displayed in consoles.
        actor: Label<NAME_BYTES_MAX>,
        /// The recording operation.
        recording: Rewind,
    },
    /// Enable or disable guest chat on the local network.
    Guests {
        /// The duration in seconds; 0 disables it.
        valid_secs: u64,
    },
    /// Load or unload a local model.
    Load {
        model: String,
        /// True to load, false to unload.
        is_loaded: bool,
    },
    /// Access the conversations of this node's chat page.
    Conversations(Kept),
    /// Create a browser login link for the management port.
    Login,
    /// Query a member for the files of a model that it serves.
    Fetch {
        node: NodeId,
        question: FileQuestion,
    },
    /// Get whether members may copy this node's models.
    SharesFiles {
        /// The network. Defaults to the node's own.
        network: Option<NetworkId>,
    },
    /// Send a request to a network's roster.
    Roster {
        network: NetworkId,
        request: roster::AdminRequest,
    },
    /// Write the usage that has been counted.
    SaveUsage,
    /// Rename this computer and the founder of its own network.
    Rename {
        /// The computer's name, or empty for the host name.
        computer: Name,
        /// The person's name, or empty for none.
        person: Name,
    },
    /// Send a network's key to a connected member.
    GiveKey {
        network: NetworkId,
        node: NodeId,
    },
    /// From an owner's node: store a network's key.
    TakeKey(Secret),
    /// Get the lending rules and their current effect.
    RulesInForce,
    ChangeRules(Vec<crate::lending::Change>),
    /// A library request. Unlike `Load`, it is only for the local user, and returns typed errors.
    Library(library::Request),
    /// Export the database to `state-NUMBER` in the home's cache, since it may exceed the response
    /// size limit.
    ExportState(u64),
    /// Issue new tickets to members, then revoke old ones. The node resumes this after a crash.
    ChangeMembers(Box<steward::Change>),
    /// A request about running a model together.
    Group(Box<crate::group::Request>),
    /// From a manager.
    Manage(crate::command::Manage),
    /// Announce to a network's members that this owner is leaving permanently.
    Depart(NetworkId),
    /// List the networks to which requests for the `auto` model may be routed.
    AutoNetworks,
    /// Send an ask to one of this node's application actors.
    Actor(ActorName, Payload),
    /// List who has access to this computer.
    Access,
    /// Revoke the access entry with this id.
    RevokeAccess(String),
    /// List the networks that have a STUN server.
    StunNetworks,
    /// List the networks in which the user has chosen this value of a setting.
    NetworksWith(Setting),
}

/// A secret key, redacted in debug output.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret(pub [u8; 32]);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret")
    }
}

impl Request {
    /// The role that a remote node needs for this request, and a log description of the change. No
    /// role means that only the local user may send it. No description means that it is read-only
    /// or is logged elsewhere.
    #[must_use]
    #[expect(clippy::too_many_lines, reason = "an arm for each request")]
    pub fn meaning(&self) -> (Option<Role>, Option<String>) {
        let (role, in_words) = match self {
            Self::Inspect(_)
            | Self::Records {
                request: AdminRequest::Read(_),
                ..
            } => return (Some(Role::Viewer), None),
            Self::Conversations(Kept::List | Kept::Read(_)) => {
                return (Some(Role::Operator), None);
            }
            Self::Restart { actor } => (Some(Role::Operator), format!("restarts {actor}")),
            Self::Disconnect { peer, .. } => {
                let in_words = format!("ends the session with {}", peer.short());
                (Some(Role::Operator), in_words)
            }
            Self::Load { model, is_loaded } => {
                let loads = if *is_loaded { "loads" } else { "unloads" };
                (Some(Role::Operator), format!("{loads} {model}"))
            }
            Self::Records {
                request: AdminRequest::Set(settings),
                ..
            } if !settings.is_empty() => {
                let is_accepting = |setting: &Setting| matches!(setting, Setting::Accepting(_));
                let is_operators = settings.iter().all(is_accepting);
                let settings = settings.iter().map(|setting| match setting {
                    Setting::Accepting(accepting) => format!("accepting {}", accepting.name()),
                    Setting::AutoGossip(_) => "auto_gossip".to_owned(),
                    Setting::Suspended(_) => "suspended".to_owned(),
                    Setting::Trusted(_) | Setting::TrustedTenures(_) => "trusted".to_owned(),
                    Setting::Prompts(_) => "prompts".to_owned(),
                    Setting::ShareFiles(_) => "share_files".to_owned(),
                    Setting::Auto(_) => "auto".to_owned(),
                    Setting::Standby(_) => "standby".to_owned(),
                    Setting::DiskBudget(_) => "disk_budget".to_owned(),
                    Setting::SharedPrefill(_) => "shared_prefill".to_owned(),
                });
                let in_words = format!("sets {}", settings.collect::<Vec<_>>().join(", "));
                (is_operators.then_some(Role::Operator), in_words)
            }
            Self::TicketRevoke { ticket, .. } => (None, format!("revokes the invitation {ticket}")),
            Self::ChangeMembers(change) if !change.revocations.is_empty() => {
                let each = |ticket| format!("revokes the invitation {ticket}");
                (
                    None,
                    Vec::from_iter(change.revocations.iter().map(each)).join(", "),
                )
            }
            Self::Rewind {
                actor,
                recording: Rewind::Begin { .. },
            } => (None, format!("records {}", &**actor)),
            Self::Guests { valid_secs: 0 } => (None, "ends the guests' links".to_owned()),
            Self::Guests { valid_secs } => {
                let minutes = valid_secs.div_ceil(60);
                (None, format!("lets guests chat for {minutes} min"))
            }
            Self::Library(library::Request::Load(model)) => (None, format!("loads {model}")),
            Self::Library(library::Request::Unload(model)) => (None, format!("unloads {model}")),
            Self::Stop => (None, "stops mesh-node".to_owned()),
            Self::GiveKey { node, .. } => (None, format!("makes {} a co-owner", node.short())),
            Self::TakeKey(_) => (None, "gives this computer a network's key".to_owned()),
            // Manager rights are independent of roles.
            Self::Manage(action) => return (None, action.in_words()),
            Self::At { .. }
            | Self::Depart(_)
            | Self::AutoNetworks
            | Self::StunNetworks
            | Self::NetworksWith(_)
            | Self::Actor(..)
            | Self::Roster { .. }
            | Self::SaveUsage
            | Self::RulesInForce
            | Self::ChangeRules(_)
            | Self::Rename { .. }
            | Self::TicketNew { .. }
            | Self::TicketList { .. }
            | Self::TicketCode { .. }
            | Self::Records { .. }
            | Self::Join { .. }
            | Self::RelaysNew { .. }
            | Self::Rewind { .. }
            | Self::Conversations(
                Kept::Delete(_)
                | Kept::Overview
                | Kept::SetFolder(..)
                | Kept::ReadFrom { .. }
                | Kept::CallsFrom { .. },
            )
            | Self::Access
            | Self::RevokeAccess(_)
            | Self::Login
            | Self::Library(_)
            | Self::ExportState(_)
            | Self::ChangeMembers(_)
            | Self::Group(_)
            | Self::Fetch { .. }
            | Self::SharesFiles { .. } => return (None, None),
        };
        (role, Some(in_words))
    }
}

/// An operation on the chat page's conversations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kept {
    List,
    Read(String),
    Delete(String),
    /// List the conversations with their folders, including those on the user's other computers.
    Overview,
    /// Move the conversation with this id to a folder. An empty name removes it from its folder.
    SetFolder(String, String),
    /// Get as many messages as fit in one response, starting at an offset.
    ReadFrom {
        id: String,
        skip: u32,
        /// Whether to read the other branches instead of the current one.
        others: bool,
    },
    /// Like `ReadFrom`, but each message's content is the JSON of its tool call rounds.
    CallsFrom {
        id: String,
        skip: u32,
        /// Whether to read the other branches instead of the current one.
        others: bool,
    },
}

/// An operation on an actor's recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rewind {
    /// Start recording with a new incarnation.
    Begin {
        /// Whether the recording may contain prompts, answers and ticket secrets.
        is_private: bool,
    },
    /// Return the recording.
    Save,
    /// Stop and discard the recording.
    End,
}

/// An encoded request for another node. Keeping it opaque prevents unbounded nesting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Question(pub Bytes);

impl Question {
    /// Encodes a request.
    pub fn new(request: &Request) -> Result<Self, ProtocolError> {
        Ok(Self(encode(request, REQUEST_BYTES_MAX)?.into()))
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

/// A management response.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Response {
    /// The node's current state.
    Status(About, Box<Snapshot>),
    /// An encoded ticket.
    Ticket(String),
    Tickets(Vec<TicketRow>),
    /// The shared records and settings.
    Shared(Box<Shared>),
    Joined(NetworkId),
    /// The change is applied and durable.
    Done,
    Refused(String),
    /// The code is active on the local network and at these relays.
    Offered(List<Label<RELAY_URL_BYTES_MAX>, RELAYS_MAX>),
    /// Rejected because of a concurrent change. Read again and retry.
    Changed,
    /// The node's state and its activity since the console's last poll.
    View(About, Box<Snapshot>, Box<Activity>),
    Recording(Bytes),
    /// Guest chat is enabled.
    Guests {
        /// The port, on all IPv4 addresses.
        port: u16,
        /// The guests' access key.
        key: String,
    },
    /// The chat page's conversations, newest first.
    Conversations(Vec<Conversation>),
    /// A conversation's messages.
    Turns(Vec<Turn>),
    /// A single-use login link.
    Link(String),
    /// A member's response to a file query.
    File(FileAnswer),
    SharesFiles(bool),
    /// Applied but not yet durable: the write failed and will be retried.
    Unsaved,
    /// The current rules, as JSON.
    RulesInForce(String),
    Library(library::Answer),
    /// The steward's response.
    MembersChanged(steward::Answer),
    /// The node's view of split models.
    Group(Box<crate::group::Overview>),
    /// The response to a manager, as JSON.
    Managed(String),
    /// The caller may not manage this node.
    NotManager,
    Networks(Vec<NetworkId>),
    /// An application actor's reply.
    Actor(Payload),
    /// The response to [`Kept::Overview`], as JSON.
    Overview(String),
    Access(Vec<crate::access::Row>),
}

/// Encodes a message, prefixed with its length and the protocol version.
pub fn encode<T: Serialize>(message: &T, max: usize) -> Result<Vec<u8>, ProtocolError> {
    let head = [0; size_of::<u32>()];
    let bytes = postcard::to_extend(&(VERSION, message), head.to_vec());
    let mut bytes = bytes.map_err(|_| ProtocolError::Malformed)?;
    let body = bytes.len() - head.len();
    match u32::try_from(body) {
        Ok(len) if body <= max => {
            bytes[..head.len()].copy_from_slice(&len.to_le_bytes());
            Ok(bytes)
        }
        Ok(_) | Err(_) => Err(ProtocolError::TooLong(body)),
    }
}

impl Response {
    /// Like [`encode`], but returns two chunks to avoid copying file data.
    pub fn into_chunks(self) -> Result<[Bytes; 2], ProtocolError> {
        let Self::File(answer) = self else {
            return Ok([encode(&self, RESPONSE_BYTES_MAX)?.into(), Bytes::new()]);
        };
        let [begin, piece] = answer.into_chunks();
        let variant = Self::file_variant()?;
        let body = variant.len() + begin.len() + piece.len();
        let length = u32::try_from(body).map_err(|_| ProtocolError::TooLong(body))?;
        Ok([
            [&length.to_le_bytes()[..], &variant, &begin]
                .concat()
                .into(),
            piece,
        ])
    }

    /// Like [`decode`], but file data shares the buffer of `body`.
    pub fn from_body(body: &Bytes) -> Result<Self, ProtocolError> {
        let Some(answer) = body.strip_prefix(&Self::file_variant()?[..]) else {
            return decode(body);
        };
        let answer = FileAnswer::from_bytes(&body.slice_ref(answer));
        answer.map(Self::File).ok_or(ProtocolError::Malformed)
    }

    /// The body prefix that precedes a [`FileAnswer`].
    fn file_variant() -> Result<Vec<u8>, ProtocolError> {
        let answer = FileAnswer::Piece(Bytes::new());
        let after = crate::wire::files::encode(&answer).len();
        let all = encode(&Self::File(answer), RESPONSE_BYTES_MAX)?;
        Ok(all[size_of::<u32>()..all.len() - after].to_vec())
    }
}

/// Decodes and checks a length prefix.
pub fn length(bytes: [u8; 4], max: usize) -> Result<usize, ProtocolError> {
    match u32::from_le_bytes(bytes) as usize {
        len if len > max => Err(ProtocolError::TooLong(len)),
        len => Ok(len),
    }
}

/// Decodes a message body after checking its version.
pub fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, ProtocolError> {
    let (version, rest) =
        postcard::take_from_bytes::<u16>(body).map_err(|_| ProtocolError::Malformed)?;
    if version != VERSION {
        return Err(ProtocolError::Version(version));
    }
    crate::read_whole(rest).ok_or(ProtocolError::Malformed)
}
