//! What the drivers are asked. They read, write and run, and decide nothing. Each has at most one
//! task for each turn, which is why there are four.

use crate::{CallState, Fit, Place, Readers, TurnId};
use actor::{AsyncDriver, Audience, ChatEvent, ChatRequest, Name, NodeId, Reply};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

type Driver<M, I = ()> = Name<AsyncDriver<M, Result<Done, Fault>, I>>;

/// Keeps a turn's question readable until the ask is cancelled, and reports what may end the turn.
pub const LEASE: Driver<TurnId, Notice> = Name::new("chats.turns.lease");
/// Does the steps of a turn.
pub const STEPS: Driver<(TurnId, Step), Progress> = Name::new("chats.turns.steps");
/// Keeps unfinished answers on the disk.
pub const DRAFTS: Driver<Drafts> = Name::new("chats.turns.drafts");
/// Talks to MCP servers.
pub const MCP: Driver<Mcp> = Name::new("chats.turns.mcp");

/// A step of a turn.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Store the question, and read the messages before it.
    Open,
    /// Read the [`Rights`].
    Review,
    /// Build the next prompt, and keep it until the ask is cancelled.
    Prepare(Prepare),
    /// Read a call of this tool, and the permissions for each of these names.
    Check(CallRef, Tool, Vec<String>),
    /// Run one of the node's own tools.
    Run(Run),
    /// Add the answer to its chat, and delete its draft.
    Close,
}

/// What a prompt is built with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prepare {
    /// Whether no provider has said how long its context is.
    pub is_first: bool,
    /// Who may see the chat's documents.
    pub audience: Audience,
    /// Whether those are all the user's own computers.
    pub is_private: bool,
    /// Gives a chat with tools a tenant of its own.
    pub salt: Option<[u64; 2]>,
    /// The tools, each with the name that the model calls it by.
    pub tools: Vec<(String, Tool)>,
    /// The servers of those tools that have instructions for the model, each with its text.
    pub instructions: Vec<(String, String)>,
}

/// Where a call is in the journal of its turn. Its arguments can be larger than a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CallRef {
    /// The turn.
    pub turn: TurnId,
    /// The first byte of its line.
    pub at: u64,
}

/// A call that is to run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The call.
    pub call: CallRef,
    /// The tool's own name.
    pub tool: String,
    /// About how many bytes its result may have.
    pub most: usize,
    /// The time after which it is ended.
    pub within: Duration,
}

/// A tool of the node or of a server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tool {
    /// Its own name.
    pub name: String,
    /// What it does, for the model.
    pub description: String,
    /// The JSON Schema of its arguments.
    pub parameters: String,
    /// Its server, if it has one.
    pub server: Option<String>,
}

/// What [`DRAFTS`] is asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Drafts {
    /// Make this the rest of a turn's draft, after so many bytes of its journal.
    Append(TurnId, u64, String),
    /// Add all drafts to their chats, except those of these turns.
    Recover(Vec<TurnId>),
}

/// What [`MCP`] is asked. A `u64` names a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mcp {
    /// Start this server, send an item once it is ready, and reply when it has ended. Cancelling
    /// the ask ends the session.
    Open(u64, String),
    /// List its tools.
    List(u64),
    /// Call one.
    Call(u64, Run),
}

/// The result of an ask.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Done {
    /// Of [`Step::Open`].
    Opened(Box<Opened>),
    /// Of [`Step::Review`].
    Reviewed(Rights),
    /// Of [`Step::Check`].
    Checked(Box<Facts>),
    /// What has become of a call, and what the model is told.
    Ran(CallState, String),
    /// The id of the stored answer, if there is one.
    Closed(Option<String>),
    /// So many bytes of the journal are in the draft.
    Saved(u64),
    /// Whether no draft is left.
    Recovered(bool),
    /// The tools of a server, and its instructions for the model.
    Tools(Vec<Tool>, String),
}

/// What is known once the question is stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Opened {
    /// The node's own tools that are on.
    pub tools: Vec<Tool>,
    /// Whether the system prompt is the chat's, which a phone or another computer may have written.
    pub has_stored_system: bool,
    /// What earlier answers have found out about the context.
    pub fit: Fit,
    /// Who wrote the answer that this turn continues, if it continues one.
    pub begun_by: Option<String>,
    /// Who may see the results of that answer's calls, if it has any.
    pub readers: Option<Readers>,
}

/// What can take a right away from a running turn.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rights {
    /// The user's own computers; `None` while that cannot be read.
    pub mine: Option<BTreeSet<NodeId>>,
    /// Where the stored chat runs now.
    pub place: Place,
    /// The stored chat that has its question now.
    pub chat: Option<u64>,
    /// Whether its question has been deleted.
    pub is_deleted: bool,
}

/// What is known about a call.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts {
    /// Why the tool would not apply the arguments as they are.
    pub invalid: Option<String>,
    /// For each name, the rule of each network that has one.
    pub rules: Vec<Vec<Rule>>,
    /// Whether some permissions could not be read.
    pub is_incomplete: bool,
    /// Whether "Always" covers it.
    pub is_always: bool,
    /// What "Always" would remember.
    pub digest: String,
    /// The folder or the server in which it would run.
    pub place: String,
    /// The rights at that moment.
    pub rights: Rights,
}

/// What may become of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rule {
    /// It runs without a question.
    Run,
    /// The user decides.
    Ask,
    /// It must not run.
    Refuse,
}

/// An item of [`LEASE`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Notice {
    /// The rights have changed.
    Rights(Rights),
    /// The client has lost its access.
    Revoked,
}

/// An item of [`Step::Prepare`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// The status of the search in documents, or a computer that takes part in it.
    Search(ChatEvent),
    /// The passages that were found, as JSON, and the model that has helped to rank them.
    Found(String, String),
    /// The prompt is ready.
    Prepared(Box<Prepared>),
}

/// A prompt, and how it fits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prepared {
    /// What asks the model.
    pub request: ChatRequest,
    /// The context that it was built for.
    pub context: u32,
    /// The messages that it leaves out.
    pub left_out: usize,
    /// Its estimated tokens.
    pub estimated: usize,
    /// Those of them that describe the tools.
    pub tool_tokens: u32,
    /// The bytes that one result may take in later prompts.
    pub room: usize,
}

/// An error object of the API, as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault(pub String);

/// The code of a step that a restart has ended.
pub(crate) const INTERRUPTED: &str = "interrupted";
pub(crate) const TIMEOUT: &str = "timeout";

impl Fault {
    /// An error with this code.
    #[must_use]
    pub fn new(code: &str, message: &str) -> Self {
        Self(json!({ "code": code, "message": message }).to_string())
    }

    /// For a question that no driver has any more.
    #[must_use]
    pub fn interrupted() -> Self {
        let message = "Part of mesh-node is restarting. Try again in a moment.";
        Self::new(INTERRUPTED, message)
    }

    pub(crate) fn object(&self) -> Value {
        serde_json::from_str(&self.0).unwrap_or_default()
    }

    pub(crate) fn has_code(&self, code: &str) -> bool {
        self.object()["code"] == code
    }
}

impl From<actor::Error> for Fault {
    fn from(error: actor::Error) -> Self {
        if error == actor::Error::Timeout {
            Self::new(TIMEOUT, "This took too long. Try again.")
        } else if error == actor::Error::TooLarge {
            let message = "The tools' descriptions are too long. Turn some servers off.";
            Self::new("tools_unavailable", message)
        } else {
            Self::interrupted()
        }
    }
}

/// The reply of a driver or of a [`ToolServer`](crate::ToolServer): all have the same type.
pub(crate) fn read(reply: &Reply) -> Result<Done, Fault> {
    reply.read::<crate::ToolServer>()?
}
