//! What users ask of a node, and its answers: by commands, by the management API, and by other
//! nodes. The driver of the control socket carries all of it out.

use crate::activity::{Activity, Cursor};
use crate::gossip_store::{AdminRequest, Setting, Shared};
use crate::library;
use crate::limits::{NAME_BYTES_MAX, RELAY_URL_BYTES_MAX, RELAYS_MAX};
use crate::observer::Snapshot;
use crate::ports::control::TicketRow;
use crate::wire::files::{FileAnswer, FileQuestion};
use crate::wire::latest::actors::Payload;
use crate::{
    ActorName, Address, Conversation, Label, List, Name, NetworkId, NodeId, Relay, TicketKey, Turn,
    Wall, roster, steward,
};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The version of this protocol: both ends must be equal. Consoles ask other nodes by it too, which
/// may be of another release: so requests and responses keep their numbers, and new ones come last.
pub const VERSION: u16 = 5;
/// A request: some values of what is shared at most.
pub const REQUEST_BYTES_MAX: usize = 64 * 1024;
/// A response: the snapshot of a node with thousands of peers.
pub const RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Why bytes are not a message of this protocol.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    /// Another version of the program is at the other end.
    #[error(
        "The running mesh-node uses version {0} of the control protocol, but this command uses \
         version {VERSION}. Use the same mesh-node for both."
    )]
    Version(u16),
    /// Longer than allowed.
    #[error("a control message of {0} bytes is too long")]
    TooLong(usize),
    /// Not a message.
    #[error("the control message is malformed")]
    Malformed,
}

/// What a user asks of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// The node as it is, without the members of its networks.
    Status,
    /// Make a ticket.
    TicketNew {
        /// For which network; absent: the node's own.
        network: Option<NetworkId>,
        /// What to call it.
        name: String,
        /// When the membership that it grants ends.
        expires: Option<Wall>,
        /// Whether it makes controllers, who issue tickets too.
        controls: bool,
    },
    /// List the tickets of a network.
    TicketList {
        /// The network; absent: the node's own.
        network: Option<NetworkId>,
    },
    /// End what a ticket grants.
    TicketRevoke {
        /// The network; absent: the node's own.
        network: Option<NetworkId>,
        /// Which.
        ticket: TicketKey,
    },
    /// Ask what members share, or change it.
    Records {
        /// The network; absent: the node's own.
        network: Option<NetworkId>,
        /// What is asked.
        request: AdminRequest,
    },
    /// Join the network of a ticket.
    Join {
        /// The ticket's text.
        ticket: String,
    },
    /// Stop the node.
    Stop,
    /// Give a ticket, once, to a node that knows a code: on the local network, or at a relay.
    TicketCode {
        /// Eight digits.
        code: Label<8>,
        /// The ticket's text.
        ticket: String,
    },
    /// Let the members of this node's own network meet at these relays, where it has none yet.
    RelaysNew {
        /// Which.
        relays: List<Relay, RELAYS_MAX>,
    },
    /// The same as `Follow` for consoles that may know fewer reasons of the router.
    Watch {
        /// How far it has read.
        after: Cursor,
    },
    /// End an actor's incarnation, as a crash would: its supervisor starts it again.
    Restart {
        /// Which actor.
        actor: Address,
    },
    /// Ask another node, which has granted it to this one.
    At {
        /// Which node.
        node: NodeId,
        /// What is asked, as [`Question`] makes it.
        question: Question,
    },
    /// End the session with a peer. Its running jobs may end first, and the two may connect again.
    Disconnect {
        /// In which network.
        network: NetworkId,
        /// Which peer.
        peer: NodeId,
    },
    /// Record what an actor is given.
    Rewind {
        /// Which actor, as consoles write it.
        actor: Label<NAME_BYTES_MAX>,
        /// What to do about its recording.
        recording: Rewind,
    },
    /// Let guests on the local network chat, or end that.
    Guests {
        /// For so many seconds; 0 ends it.
        valid_secs: u64,
    },
    /// Take a model of this node out of memory, or load it again.
    Load {
        /// Its name.
        model: String,
        /// Whether it is to be in memory.
        is_loaded: bool,
    },
    /// Ask for the conversations of this node's chat page.
    Conversations(Kept),
    /// Make a link that logs a browser in to the management port.
    Login,
    /// Offer a model that lies in this node's home: its first request loads it. The node also
    /// forgets such models whose files are gone.
    Want {
        /// Its name.
        model: String,
    },
    /// Keep a model of this node in memory after its last request.
    KeepLoaded {
        /// Its name.
        model: String,
        /// For so many seconds. Zero holds once.
        secs: u64,
    },
    /// Ask a member about the files of a model that it serves.
    Fetch {
        /// Which member.
        node: NodeId,
        /// What is asked.
        question: FileQuestion,
    },
    /// Tell whether members may copy the models of this node.
    SharesFiles {
        /// In which network; absent: the node's own.
        network: Option<NetworkId>,
    },
    /// The node as it is, and what has happened since the console asked last.
    Follow {
        /// How far it has read.
        after: Cursor,
    },
    /// The node as it is.
    Look,
    /// Ask the roster of a network.
    Roster {
        /// The network.
        network: NetworkId,
        /// What is asked.
        request: roster::AdminRequest,
    },
    /// Read the rules for what the node lends again, and write what was used.
    Rules,
    /// Give this computer, and the person who began its own network, other names.
    Rename {
        /// Empty: its host name.
        computer: Name,
        /// Empty: none.
        person: Name,
    },
    /// Give a connected member the key of a network.
    GiveKey {
        /// The network.
        network: NetworkId,
        /// The member.
        node: NodeId,
    },
    /// From an owner's node: keep the key of a network.
    TakeKey(Secret),
    /// The rules that are in force, and what follows from them now.
    RulesInForce,
    /// Change the rules. The text is a JSON array of the crate `lending`'s changes.
    ChangeRules(String),
    /// The node as it is, with every actor that the asker can decode. The earlier requests show
    /// only those of [`Address::RELEASED_TYPES`].
    Inspect {
        /// The asker's [`Address::TYPES`].
        types: u8,
        /// For a console: how far it has read. The answer then has the node's activity too.
        after: Option<Cursor>,
    },
    /// A request for the library. Unlike `Load` and `Want`, it is answered with typed errors.
    Library(library::Request),
    /// Write the export of the database into the home's cache, as `state-NUMBER`. It may be larger
    /// than any response.
    ExportState(u64),
    /// Give members new tickets, and then revoke old ones. The node completes this after a crash.
    ChangeMembers(Box<steward::Change>),
    /// About running a model together.
    Group(Box<crate::group::Request>),
    /// From a manager. It goes only to nodes that announce [`MANAGE_FEATURE`].
    Manage(crate::command::Manage),
    /// Tell the members of a network that this owner leaves it for good.
    Depart(NetworkId),
    /// The networks to which requests for the model `auto` may go.
    AutoNetworks,
    /// Ask one of this node's application actors.
    Actor(ActorName, Payload),
    /// The networks that have active peers, all of which have received this node's name.
    Introduced,
    /// Who has access to this computer.
    Access,
    /// End the access with this id.
    RevokeAccess(String),
    /// The networks in which this node's requests may have a standby.
    StandbyNetworks,
    /// Which connected members lend nothing, and why.
    Holds,
    /// The networks that have a STUN server.
    StunNetworks,
}

/// The feature of nodes that know [`Request::Manage`].
pub const MANAGE_FEATURE: &str = "manage";

/// A secret key, which nothing prints.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret(pub [u8; 32]);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret")
    }
}

impl Request {
    /// The role that another node needs to ask this, and what a user changes by it, in words for
    /// the log. Without a role it is for this node's own user alone. Without words it only asks, or
    /// a command says in another place what it did.
    #[must_use]
    #[expect(clippy::too_many_lines, reason = "an arm for each request")]
    pub fn meaning(&self) -> (Option<Role>, Option<String>) {
        let (role, in_words) = match self {
            Self::Status
            | Self::Look
            | Self::Watch { .. }
            | Self::Follow { .. }
            | Self::Inspect { .. }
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
                    Setting::Trusted(_) => "trusted".to_owned(),
                    Setting::Prompts(_) => "prompts".to_owned(),
                    Setting::ShareFiles(_) => "share_files".to_owned(),
                    Setting::Auto(_) => "auto".to_owned(),
                    Setting::Standby(_) => "standby".to_owned(),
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
            // Being a manager is independent of the roles.
            Self::Manage(action) => return (None, action.in_words()),
            Self::At { .. }
            | Self::Depart(_)
            | Self::AutoNetworks
            | Self::StandbyNetworks
            | Self::Holds
            | Self::StunNetworks
            | Self::Introduced
            | Self::Actor(..)
            | Self::Roster { .. }
            | Self::Rules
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
            | Self::Want { .. }
            | Self::Library(_)
            | Self::ExportState(_)
            | Self::ChangeMembers(_)
            | Self::Group(_)
            | Self::KeepLoaded { .. }
            | Self::Fetch { .. }
            | Self::SharesFiles { .. } => return (None, None),
        };
        (role, Some(in_words))
    }
}

/// What to do with the conversations of the chat page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kept {
    /// List them.
    List,
    /// Give what was said in the one with this id.
    Read(String),
    /// Delete it.
    Delete(String),
    /// List them with their folders, and with those on the user's other computers.
    Overview,
    /// Put the one with this id into a folder. An empty name takes it out.
    SetFolder(String, String),
    /// Give its messages from the one with this number on, as many as fit into an answer.
    ReadFrom {
        /// The conversation.
        id: String,
        /// How many messages to leave out.
        skip: u32,
        /// Whether the other branches are meant, and not the current one.
        others: bool,
    },
    /// The same, but the content of each message is the JSON of its rounds of tool calls.
    CallsFrom {
        /// The conversation.
        id: String,
        /// How many messages to leave out.
        skip: u32,
        /// Whether the other branches are meant, and not the current one.
        others: bool,
    },
}

/// What to do about the recording of an actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rewind {
    /// Begin one, with a new incarnation.
    Begin {
        /// Whether it may hold prompts, answers and the secrets of tickets.
        is_private: bool,
    },
    /// Give it.
    Save,
    /// End and forget it.
    End,
}

/// A request for another node, encoded. So none is within another without end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Question(pub Bytes);

impl Question {
    /// The question for a request.
    ///
    /// # Errors
    /// [`ProtocolError::TooLong`].
    pub fn new(request: &Request) -> Result<Self, ProtocolError> {
        Ok(Self(encode(request, REQUEST_BYTES_MAX)?.into()))
    }
}

/// What another node may do here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// It sees what the console shows.
    Viewer,
    /// It restarts actors, ends sessions, loads models, reads the conversations of the chat page,
    /// and says whether members may use this node, too.
    Operator,
}

/// Who answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct About {
    /// The node.
    pub node: NodeId,
    /// Its boot.
    pub boot: u64,
    /// The program's version.
    pub version: String,
    /// Where the API listens.
    pub api: String,
    /// Where the management port listens.
    pub console: String,
    /// Why it cannot serve, as `/readyz` says it; nothing where it can.
    pub why_not: Option<String>,
}

/// What a node answers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Response {
    /// The node as it is.
    Status(About, Box<Snapshot>),
    /// A ticket's text.
    Ticket(String),
    /// The tickets of a network.
    Tickets(Vec<TicketRow>),
    /// What members share.
    Shared(Box<Shared>),
    /// The network that was joined.
    Joined(NetworkId),
    /// Done, durably.
    Done,
    /// Not done, and why.
    Refused(String),
    /// A code is open, on the local network and at these relays.
    Offered(List<Label<RELAY_URL_BYTES_MAX>, RELAYS_MAX>),
    /// Not done: somebody else has changed the same. It is to be read again.
    Changed,
    /// The node as it is, and what has happened since the console asked last.
    View(About, Box<Snapshot>, Box<Activity>),
    /// The file of a recording.
    Recording(Bytes),
    /// Guests can chat.
    Guests {
        /// At this port of every IPv4 address.
        port: u16,
        /// With this key.
        key: String,
    },
    /// The conversations of the chat page, the newest first.
    Conversations(Vec<Conversation>),
    /// What was said in one.
    Turns(Vec<Turn>),
    /// A link, which works once.
    Link(String),
    /// A member's answer about files.
    File(FileAnswer),
    /// Whether members may copy the models of this node.
    SharesFiles(bool),
    /// In force, but not durable yet: the write failed, and is tried again.
    Unsaved,
    /// The rules that are in force, as JSON, so that later releases can add to it.
    RulesInForce(String),
    /// The library's answer.
    Library(library::Answer),
    /// The steward's answer.
    MembersChanged(steward::Answer),
    /// What the node knows of split models.
    Group(Box<crate::group::Overview>),
    /// The answer to a manager, as JSON, so that later releases can add to it.
    Managed(String),
    /// The asker may not manage this node.
    NotManager,
    /// Some of this node's networks.
    Networks(Vec<NetworkId>),
    /// An application actor's reply.
    Actor(Payload),
    /// The answer to [`Kept::Overview`], as JSON, so that later releases can add to it.
    Overview(String),
    /// Who has access.
    Access(Vec<crate::access::Row>),
    /// The connected members that lend nothing, and why.
    Holds(Vec<(NodeId, crate::Hold)>),
}

/// A message with its version and length.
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
    /// What [`encode`] gives, in two parts so that the piece of a file is not copied.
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

    /// What [`decode`] gives. The piece of a file shares these bytes.
    pub fn from_body(body: &Bytes) -> Result<Self, ProtocolError> {
        let Some(answer) = body.strip_prefix(&Self::file_variant()?[..]) else {
            return decode(body);
        };
        let answer = FileAnswer::from_bytes(&body.slice_ref(answer));
        answer.map(Self::File).ok_or(ProtocolError::Malformed)
    }

    /// The bytes of a body before a [`FileAnswer`].
    fn file_variant() -> Result<Vec<u8>, ProtocolError> {
        let answer = FileAnswer::Piece(Bytes::new());
        let after = crate::wire::files::encode(&answer).len();
        let all = encode(&Self::File(answer), RESPONSE_BYTES_MAX)?;
        Ok(all[size_of::<u32>()..all.len() - after].to_vec())
    }
}

/// The length that a message announces.
pub fn length(bytes: [u8; 4], max: usize) -> Result<usize, ProtocolError> {
    match u32::from_le_bytes(bytes) as usize {
        len if len > max => Err(ProtocolError::TooLong(len)),
        len => Ok(len),
    }
}

/// The message in a body.
pub fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, ProtocolError> {
    let (version, rest) =
        postcard::take_from_bytes::<u16>(body).map_err(|_| ProtocolError::Malformed)?;
    if version != VERSION {
        return Err(ProtocolError::Version(version));
    }
    crate::read_whole(rest).ok_or(ProtocolError::Malformed)
}
