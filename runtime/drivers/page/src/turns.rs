//! The driver of the actor `turns`, and the routes by which clients begin and watch a turn.
//!
//! | part      | job                                             |
//! |-----------|-------------------------------------------------|
//! | `routes`  | begins, stops and approves; `view` is watched   |
//! | `runner`  | gives each of the actor's orders a task         |
//! | `storage` | the question, the draft and the answer on disk  |
//! | `model`   | builds a prompt, and reads the model's answer   |
//! | `search`  | finds passages of long documents                |
//! | `calls`   | checks and runs tool calls; `approved` lists    |

mod approved;
mod calls;
mod model;
mod routes;
mod runner;
mod search;
mod storage;
mod view;
mod writers;

pub(crate) use routes::routes;

use crate::Conversations;
use actor::Registration;
use approved::Approved;
use chat_store::{FileName, MessageId, OWNER};
use driver_api::HttpConfig;
use driver_api::server::{ApiError, Gate, Principal, Room};
use driver_handle::Messenger;
use driver_tools::{Choice, Toolbox};
use messages::{Digest, Name, NodeId, Speaker};
use platform::Locked;
use runner::Runner;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};
use tokio::sync::watch;
use transcript::{Entry, Notes};
use turns::{DRIVER, Message, TURNS, TurnId};
use view::View;
use writers::Writers;

/// Running turns: a lecture hall of guests.
const TURNS_MAX: usize = 256;
/// Places that only the node's own user can take.
const RESERVED: usize = 16;

/// What outlives the driver's incarnations.
#[derive(Debug)]
pub struct Turns {
    me: NodeId,
    pub(crate) home: PathBuf,
    pub(crate) tools: driver_tools::Settings,
    pub(crate) approved: Approved,
    kept: Option<Arc<Conversations>>,
    messenger: OnceLock<Messenger>,
    /// Whether the actor has reached its driver since the node started.
    is_ready: watch::Sender<bool>,
    running: Mutex<BTreeMap<TurnId, Arc<Turn>>>,
    /// Held while a draft that no turn writes is added to its chat.
    recovering: Mutex<()>,
    exposed: Mutex<writers::Exposed>,
    vectors: Mutex<search::Vectors>,
}

/// What a chat remembers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Settings {
    model: messages::Label<{ messages::limits::NAME_BYTES_MAX }>,
    temperature: Option<f64>,
    /// Without it the model decides.
    thinking: Option<bool>,
    /// Where it runs: empty for any computer, `mine`, or the id of one.
    only: messages::Label<64>,
}

/// What `POST /chat/turns` takes.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Request {
    /// The stored chat. Without one the turn has `messages`, and ends when its client leaves.
    conversation: Option<String>,
    /// The message of that chat after which it goes on.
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
    max_tokens: Option<u32>,
    seed: Option<u64>,
}

#[derive(Debug, Deserialize)]
struct Said {
    role: Speaker,
    content: String,
    #[serde(default)]
    by: String,
    #[serde(default)]
    notes: Notes,
}

/// One running answer.
#[derive(Debug)]
struct Turn {
    id: TurnId,
    gate: Arc<Gate>,
    request: Request,
    /// The secret of the browser that may watch it.
    browser: String,
    key: Option<Name>,
    chat: Option<FileName>,
    who: Principal,
    /// Names its conversation, stored or not.
    conversation: Digest,
    opened: OnceLock<Opened>,
    toolbox: Mutex<Option<Arc<Toolbox>>>,
    writers: Mutex<Writers>,
    view: watch::Sender<View>,
    /// Held while its draft is written.
    draft: Mutex<storage::DraftState>,
    revocation: routes::Revocable,
    _room: Room,
}

/// What is known once the question is stored.
#[derive(Debug)]
struct Opened {
    history: Vec<Entry>,
    /// Who wrote the part that this turn continues.
    begun_by: String,
    /// The messages that the last answer did not see.
    left_out: usize,
    system: String,
    /// Whether the system prompt is the chat's, which a phone or another computer may have written.
    has_stored_system: bool,
    mine: BTreeSet<NodeId>,
    /// The only computers that may see the chat.
    only: Option<Vec<NodeId>>,
}

impl Turns {
    pub(crate) fn new(
        config: &HttpConfig,
        kept: Option<Arc<Conversations>>,
        tools: driver_tools::Settings,
    ) -> Self {
        let home = config.conversations.as_deref().and_then(Path::parent);
        let home = home.map(Path::to_owned).unwrap_or_default();
        Self {
            me: config.me,
            approved: Approved::new(home.join(platform::home::APPROVED)),
            home,
            tools,
            kept,
            messenger: OnceLock::new(),
            is_ready: watch::Sender::new(false),
            running: Mutex::default(),
            recovering: Mutex::default(),
            exposed: Mutex::default(),
            vectors: Mutex::default(),
        }
    }

    /// The actor and its driver.
    pub fn registrations(self: &Arc<Self>) -> [Registration; 2] {
        let shared = Arc::clone(self);
        let driver = Registration::driver(DRIVER, move || {
            let mut runner = Runner::new(Arc::clone(&shared));
            move |order| runner.carry_out(order)
        });
        [turns::Turns::registration(), driver]
    }

    /// Gives it its way to the actor.
    pub fn attach(&self, messenger: Messenger) {
        let _ = self.messenger.set(messenger);
    }

    /// The ids of a browser's stored chats that are being answered, each with that of its turn.
    pub(crate) fn of(&self, browser: &str) -> BTreeMap<String, String> {
        let running = self.running.locked();
        let own = running.values().filter(|it| it.browser == browser);
        own.filter_map(|it| Some((it.chat?.id.to_string(), format!("{:016x}", it.id))))
            .collect()
    }

    /// What "only mine" means. For other users than the node's own it is this computer. It blocks.
    pub(crate) fn mine(&self, is_owner: bool) -> BTreeSet<NodeId> {
        let linked = self
            .kept
            .iter()
            .filter(|_| is_owner)
            .flat_map(|it| it.linked());
        linked.chain([self.me]).collect()
    }

    fn tell(&self, message: Message) -> Result<(), ApiError> {
        let told = self
            .messenger
            .get()
            .map(|it| it.tell(TURNS.at(self.me), &message));
        told.and_then(Result::ok).ok_or_else(restarting)
    }

    fn get(&self, id: TurnId) -> Option<Arc<Turn>> {
        self.running.locked().get(&id).cloned()
    }

    /// Lists a turn, and hands it to the actor.
    fn begin(&self, turn: Turn) -> Result<(), ApiError> {
        let mut running = self.running.locked();
        if turn.chat.is_some() && running.values().any(|it| it.chat == turn.chat) {
            let message = "This chat is still being answered. Wait for that answer, or stop it.";
            return Err(ApiError::new(409, "running", message));
        }
        if running.len() + if turn.browser == OWNER { 0 } else { RESERVED } >= TURNS_MAX {
            let message = "This computer is answering too many chats. Try again in a moment.";
            return Err(ApiError::overloaded(message));
        }
        self.tell(Message::Begin(turn.id))?;
        running.insert(turn.id, Arc::new(turn));
        Ok(())
    }
}

impl Turn {
    fn opened(&self) -> Result<&Opened, ApiError> {
        self.opened.get().ok_or_else(ApiError::lost)
    }

    /// Changes what watchers see, other than by adding to the answer's text.
    fn show(&self, change: impl FnOnce(&mut View)) {
        self.view.send_modify(|view| {
            change(view);
            view.version += 1;
        });
    }

    fn set_status(&self, status: &str) {
        if self.view.borrow().status != status {
            self.show(|view| view.status = status.to_owned());
        }
    }
}

fn restarting() -> ApiError {
    ApiError::overloaded("Part of mesh-node is restarting. Try again in a moment.")
}

/// Does something that may wait for a disk, or take the processor for long.
async fn blocking<T: Send + 'static>(
    (turns, turn): (&Arc<Turns>, &Arc<Turn>),
    work: impl FnOnce(&Turns, &Turn) -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let (turns, turn) = (Arc::clone(turns), Arc::clone(turn));
    let done = tokio::task::spawn_blocking(move || work(&turns, &turn)).await;
    done.map_err(|_| ApiError::lost())?
}
