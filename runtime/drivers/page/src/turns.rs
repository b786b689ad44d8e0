//! The drivers of the actors in `turns`, and the routes by which clients begin and watch a turn.
//!
//! A turn's state is in its actor. What a client has sent is too large for a message, so it stays
//! here as an [`Input`], which never changes.
//!
//! | part       | job                                                  |
//! |------------|------------------------------------------------------|
//! | `routes`   | begins, stops, narrows and approves                  |
//! | `journal`  | reads a turn's lines; `view` is what they build      |
//! | `drivers`  | hands each ask to one of the following               |
//! | `storage`  | stores the question, and reads the rights            |
//! | `drafts`   | the answer on the disk                               |
//! | `prompt`   | builds a prompt; `search` finds passages             |
//! | `calls`    | reads and runs tool calls; `approved` lists "Always" |
//! | `sessions` | the connections to MCP servers                       |

mod approved;
mod calls;
mod drafts;
mod drivers;
mod journal;
mod prompt;
mod routes;
mod search;
mod sessions;
mod storage;
mod view;

pub(crate) use routes::routes;

use crate::Conversations;
use approved::Approved;
use chat_store::{FileName, MessageId};
use chats::ChatId;
use driver_api::HttpConfig;
use driver_api::server::{ApiError, Gate, MemoryReservation, Principal};
use driver_handle::Messenger;
use driver_tools::{Choice, Workspace};
use messages::{Digest, Name, NodeId, Speaker};
use platform::Locked;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::watch;
use transcript::{Entry, Notes};
use turns::{Fault, Message, Place, Reply, TURNS, TurnId};
use view::Answer;

/// The actors reply at once.
const REPLY_WAIT: Duration = Duration::from_secs(15);

/// What the routes and the drivers share.
#[derive(Debug)]
pub struct Turns {
    node: Arc<operations::Node>,
    me: NodeId,
    pub(crate) home: PathBuf,
    pub(crate) tools: driver_tools::Settings,
    pub(crate) approved: Approved,
    kept: Option<Arc<Conversations>>,
    messenger: OnceLock<Messenger>,
    /// Each lasts while its turn holds a lease, or a task works with it.
    inputs: Mutex<BTreeMap<TurnId, Weak<Input>>>,
    vectors: Mutex<search::Vectors>,
}

/// What a chat remembers.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "ChatSettings")]
pub(crate) struct Settings {
    model: messages::Label<{ messages::limits::NAME_BYTES_MAX }>,
    temperature: Option<f64>,
    /// Without it the model decides.
    thinking: Option<bool>,
    /// Where it runs: empty for any computer, `mine`, or the id of one.
    only: messages::Label<64>,
}

/// What `POST /chat/turns` takes.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
struct Request {
    /// The stored chat. Without one the turn has `messages`, and ends when its client leaves.
    conversation: Option<String>,
    /// The message of that chat after which it goes on.
    #[schemars(with = "Option<String>")]
    parent: Option<MessageId>,
    messages: Vec<Said>,
    /// Without one the last message is answered again, or continued if it is an answer.
    question: Option<String>,
    /// Data URLs, by their keys.
    pictures: BTreeMap<String, String>,
    /// A stored chat keeps its own if this is absent.
    system: Option<String>,
    standing: String,
    settings: Settings,
    tools: Option<Choice>,
    /// Lets any computer that answers see the results of the calls so far.
    share_results: bool,
    max_tokens: Option<u32>,
    seed: Option<u64>,
}

#[derive(Debug, Deserialize, JsonSchema)]
struct Said {
    role: Speaker,
    content: String,
    #[serde(default)]
    by: String,
    #[serde(default)]
    notes: Notes,
}

/// A question as its client has sent it.
#[derive(Debug)]
struct Input {
    id: TurnId,
    gate: Arc<Gate>,
    request: Request,
    /// The secret of the client's browser.
    browser: String,
    key: Option<Name>,
    chat: Option<FileName>,
    who: Principal,
    /// Names its conversation, stored or not.
    conversation: Digest,
    opened: OnceLock<Opened>,
    revocation: routes::Revocable,
    /// Whether its turn's lease holds it. Before that, only its client does.
    is_leased: watch::Sender<bool>,
    _room: MemoryReservation,
    /// Makes a drain wait for the turn.
    _admitted: Arc<()>,
}

/// What was read when the question was stored.
#[derive(Debug)]
struct Opened {
    history: Vec<Entry>,
    system: String,
    /// The answer that the turn continues, or an empty one.
    begun: Answer,
    /// The question's id, and the first line of the draft, if the chat is stored.
    stored: Option<(MessageId, String)>,
    workspace: Option<Workspace>,
}

impl Settings {
    pub(crate) fn place(&self) -> Result<Place, ApiError> {
        place_of(&self.only)
    }
}

fn place_of(only: &str) -> Result<Place, ApiError> {
    let wrong = |_| ApiError::value("only", "Use \"mine\", or a computer's full id.");
    match only {
        "" => Ok(Place::Any),
        "mine" => Ok(Place::Mine),
        id => id.parse().map(Place::Only).map_err(wrong),
    }
}

impl Turns {
    pub(crate) fn new(
        config: &HttpConfig,
        kept: Option<Arc<Conversations>>,
        tools: driver_tools::Settings,
        node: Arc<operations::Node>,
    ) -> Self {
        let home = config.conversations.as_deref().and_then(Path::parent);
        let home = home.map(Path::to_owned).unwrap_or_default();
        Self {
            node,
            me: config.me,
            approved: Approved::new(home.join(platform::home::APPROVED)),
            home,
            tools,
            kept,
            messenger: OnceLock::new(),
            inputs: Mutex::default(),
            vectors: Mutex::default(),
        }
    }

    /// Gives it its way to the actors.
    pub fn attach(&self, messenger: Messenger) {
        let _ = self.messenger.set(messenger);
    }

    /// A browser's running turns, each with its stored chat; `None` if the actor does not answer.
    async fn running(&self, browser: &str) -> Option<Vec<(TurnId, Option<u64>)>> {
        let list = Message::List(FileName::browser(browser).to_le_bytes());
        match self.ask_parent(&list).await? {
            turns::Answer::Running(all) => Some(all),
            turns::Answer::Begun(_) | turns::Answer::Told => None,
        }
    }

    /// The ids of a browser's stored chats that are being answered, each with that of its turn.
    pub(crate) async fn of(&self, browser: &str) -> BTreeMap<String, String> {
        let named = |(id, chat): (TurnId, Option<u64>)| {
            Some((ChatId(chat?).to_string(), format!("{id:016x}")))
        };
        let running = self.running(browser).await;
        running.into_iter().flatten().filter_map(named).collect()
    }

    /// Applies a stored chat's new setting to the turn that is answering it, if any.
    pub(crate) async fn narrow(&self, browser: &str, chat: &str, place: Place) {
        let running = self.of(browser).await.remove(chat);
        if let Some(id) = running.and_then(|it| chat_store::hex_id(&it)) {
            // A turn that misses this reads the setting within a second.
            let _ = self.ask(id, &turns::Request::Narrow(place)).await;
        }
    }

    /// What "only mine" means. For other users than the node's own it is this computer. It blocks,
    /// and is `None` while the actor `chats` restarts.
    fn own_computers(&self, is_owner: bool) -> Option<BTreeSet<NodeId>> {
        let kept = self.kept.as_ref().filter(|_| is_owner);
        let linked = kept.map_or(Some(Vec::new()), |it| it.linked())?;
        Some(linked.into_iter().chain([self.me]).collect())
    }

    pub(crate) fn mine(&self, is_owner: bool) -> BTreeSet<NodeId> {
        (self.own_computers(is_owner)).unwrap_or_else(|| [self.me].into())
    }

    async fn ask_parent(&self, message: &Message) -> Option<turns::Answer> {
        let asked = (self.messenger.get()?).ask(TURNS.at(self.me), message, REPLY_WAIT);
        asked.await.ok()
    }

    async fn ask(&self, id: TurnId, request: &turns::Request) -> Result<Reply, actor::Error> {
        let messenger = self.messenger.get().ok_or(actor::Error::NoActor)?;
        (messenger.ask(turns::turn_at(self.me, id)?, request, REPLY_WAIT)).await
    }

    fn add_input(&self, input: Input) -> Arc<Input> {
        let (input, mut all) = (Arc::new(input), self.inputs.locked());
        all.retain(|_, it| it.strong_count() > 0);
        all.insert(input.id, Arc::downgrade(&input));
        input
    }

    fn input(&self, id: TurnId) -> Option<Arc<Input>> {
        self.inputs.locked().get(&id)?.upgrade()
    }
}

impl Input {
    fn opened(&self) -> Result<&Opened, Fault> {
        self.opened.get().ok_or_else(Fault::interrupted)
    }

    fn is_owner(&self) -> bool {
        self.browser == chat_store::OWNER
    }
}

/// The shared parts, and the question of one turn.
type Of<'a> = (&'a Arc<Turns>, &'a Arc<Input>);

fn fault(error: ApiError) -> Fault {
    Fault(error.object()["error"].to_string())
}

/// Does something that may wait for a disk, or take the processor for long.
async fn blocking<T: Send + 'static>(
    (turns, input): Of<'_>,
    work: impl FnOnce(&Turns, &Input) -> Result<T, Fault> + Send + 'static,
) -> Result<T, Fault> {
    let (turns, input) = (Arc::clone(turns), Arc::clone(input));
    let done = tokio::task::spawn_blocking(move || work(&turns, &input)).await;
    done.map_err(|_| fault(ApiError::lost()))?
}
