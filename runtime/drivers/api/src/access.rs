//! The driver of the actor for access. It has the actor's files and its last table, and passes
//! requests on.

use crate::config::HttpConfig;
use crate::error::ApiError;
use crate::front::Front;
use crate::queries::Queries;
use host::{Driver, Locked, Port};
use kernel::{Effect, Failure, Signal, StepInput};
use lending::{Account, KeyKind};
use messages::access::{Answer, Clients, Grants, Input, Request, Table, Visitors};
use messages::ports::DriverError;
use messages::ports::access_store::Command;
use messages::{Address, Message, Token};
use std::io::ErrorKind;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;

/// How long a request waits for an actor that restarts.
const RESTART_WAIT: Duration = Duration::from_secs(2);
/// How long it then waits for its answer, which may need a write.
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// How often the file of grants is read while nobody asks. Commands and people write it too.
const POLL: Duration = Duration::from_secs(4);

const RESTARTING: &str = "A part of mesh-node is restarting. Try again in a moment.";

/// The actor for access does not answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{RESTARTING}")]
pub struct Restarting;

impl From<Restarting> for String {
    fn from(_: Restarting) -> Self {
        RESTARTING.to_owned()
    }
}

impl From<Restarting> for ApiError {
    fn from(_: Restarting) -> Self {
        Self::new(503, "unavailable", RESTARTING)
    }
}

/// The last table that the actor has published.
#[derive(Clone, Debug)]
pub(crate) struct Published {
    pub(crate) table: Arc<Table>,
    /// The way to the actor. Without one it is down, and the table admits nobody.
    pub(crate) port: Option<Port>,
}

/// What outlives the driver.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) published: watch::Sender<Published>,
    waiting: Queries<Answer>,
    /// The content of `visitors.json`. It is locked while either file is read or written.
    files: Mutex<Visitors>,
}

impl Shared {
    /// Continues from the node's file. If that cannot be read, nobody may connect.
    pub(crate) fn read(config: &HttpConfig) -> Self {
        let read = config
            .node
            .read_visitors()
            .and_then(|it| Ok(serde_json::from_slice::<Visitors>(&it)?));
        if let Err(error) = &read
            && error.kind() != ErrorKind::NotFound
        {
            tracing::warn!("Browsers, phones and guests need a new link: {error}");
        }
        let visitors = read.unwrap_or_default().for_node(Some(config.me));
        let clients = Clients {
            visitors: visitors.clone(),
            ..Clients::default()
        };
        let table = Arc::new(Table {
            clients,
            ..Table::default()
        });
        Self {
            published: watch::Sender::new(Published { table, port: None }),
            waiting: Queries::default(),
            files: Mutex::new(visitors),
        }
    }

    fn close(&self) {
        self.published.send_modify(|it| it.port = None);
        self.waiting.clear();
    }
}

impl Front {
    /// The last table, even if the actor is down. It must not admit anybody.
    pub(crate) fn last_table(&self) -> Arc<Table> {
        Arc::clone(&self.access().published.borrow().table)
    }

    /// Whether this is the account of a key for background work.
    pub(crate) fn is_background(&self, account: &Account) -> bool {
        let kind = |name| Some(self.last_table().keys.as_ref()?.get(name)?.kind);
        matches!(account, Account::Key(name) if kind(name) == Some(KeyKind::Background))
    }

    /// The table that is in force, once it has what is needed.
    pub(crate) async fn table(
        &self,
        is_ready: fn(&Table) -> bool,
    ) -> Result<(Arc<Table>, Port), Restarting> {
        let mut changes = self.access().published.subscribe();
        let open = timeout(
            RESTART_WAIT,
            changes.wait_for(|it| it.port.is_some() && is_ready(&it.table)),
        )
        .await;
        let Published { table, port } = open
            .map_err(|_| Restarting)?
            .map_err(|_| Restarting)?
            .clone();
        Ok((table, port.ok_or(Restarting)?))
    }

    /// Asks the actor for access.
    pub async fn ask_access(&self, request: Request) -> Result<Answer, Restarting> {
        let (_, port) = self.table(|_| true).await?;
        let query = self.mint_query();
        let send = || port.tell(Message::Access(Input::Request(query, request.into())));
        let answer = self.access().waiting.ask(query, send, ANSWER_WAIT).await;
        answer.filter(|it| *it != Answer::Busy).ok_or(Restarting)
    }

    /// Who has access, with the file of grants as it is at this moment.
    pub async fn read_access(&self) -> Result<Arc<Table>, Restarting> {
        let (front, (_, port)) = (self.clone(), self.table(|_| true).await?);
        let read = spawn_blocking(move || front.send_grants(&port)).await;
        if let Err(why) = read.map_err(|_| Restarting)? {
            tracing::warn!("{why}");
        }
        self.ask_access(Request::Read).await?;
        Ok(self.last_table())
    }

    /// A file that cannot be read lets nobody in. It blocks.
    fn send_grants(&self, port: &Port) -> Result<(), String> {
        let _in_order = self.access().files.locked();
        let read = self
            .config()
            .node
            .read_grants()
            .map_err(|why| why.to_string());
        port.tell(Message::Access(Input::Grants(
            read.clone().unwrap_or_default(),
        )));
        read.map(drop)
    }

    /// It blocks.
    fn save_visitors(&self, visitors: Visitors) -> Result<(), String> {
        let mut stored = self.access().files.locked();
        if *stored != visitors {
            let bytes = serde_json::to_vec(&visitors).unwrap_or_default();
            self.config()
                .node
                .write_visitors(&bytes)
                .map_err(|error| error.to_string())?;
            *stored = visitors;
        }
        Ok(())
    }
}

/// The work for the disk. A later write replaces one that has not begun.
#[derive(Clone, Debug, Default)]
struct Work {
    save: Option<(Token, Visitors)>,
    update: Option<(Grants, Grants)>,
    reads: bool,
}

/// The driver.
#[derive(Debug)]
pub struct AccessStore {
    front: Front,
    port: Port,
    work: watch::Sender<Work>,
    _task: JoinSet<()>,
}

impl AccessStore {
    /// The driver for the server of `front`.
    #[must_use]
    pub fn new(front: Front, port: Port) -> Self {
        let (work, mut task) = (watch::Sender::default(), JoinSet::new());
        task.spawn(port.supervise(keep_files(front.clone(), port.clone(), work.clone())));
        Self {
            front,
            port,
            work,
            _task: task,
        }
    }

    fn load(&self) {
        let clients = self.front.last_table().clients.clone();
        self.port.tell(Message::Access(Input::Loaded(
            clients.into(),
            self.front.config().api_key.is_some(),
        )));
        self.work.send_modify(|it| it.reads = true);
    }

    fn on_command(&self, command: Command) {
        match command {
            Command::Load => self.load(),
            Command::Publish(table) => {
                self.port.post(vec![Effect::Watch(Address::Access)]);
                self.front.access().published.send_replace(Published {
                    table: table.into(),
                    port: Some(self.port.clone()),
                });
            }
            Command::Save(token, visitors) => self
                .work
                .send_modify(|it| it.save = Some((token, *visitors))),
            Command::UpdateGrants(before, after) => self
                .work
                .send_modify(|it| it.update = Some((before, after))),
            Command::Answer(query, answer) => {
                self.front.access().waiting.answer(query, answer);
            }
        }
    }
}

async fn keep_files(front: Front, port: Port, work: watch::Sender<Work>) {
    let (mut changes, mut has_failed) = (work.subscribe(), false);
    loop {
        let wanted = changes.wait_for(|it| it.reads || it.save.is_some() || it.update.is_some());
        let is_due = timeout(POLL, wanted).await.is_err();
        let (
            Work {
                save,
                update,
                reads,
            },
            front,
            to,
        ) = (
            work.send_replace(Work::default()),
            front.clone(),
            port.clone(),
        );
        let done = spawn_blocking(move || {
            if let Some((token, visitors)) = save {
                let result = front.save_visitors(visitors);
                if !std::mem::replace(&mut has_failed, result.is_err())
                    && let Err(why) = &result
                {
                    tracing::warn!("the list of logins could not be saved: {why}");
                }
                to.tell(Message::Access(Input::Saved(
                    token,
                    result.map_err(DriverError::new),
                )));
            }
            let is_updated = update
                .is_some_and(|(before, after)| front.config().node.update_grants(&before, after));
            if is_due || reads || is_updated {
                // An unreadable file is logged when somebody asks.
                let _ = front.send_grants(&to);
            }
            has_failed
        });
        match done.await {
            Ok(failed) => has_failed = failed,
            Err(error) => return port.fail(error.to_string()),
        }
    }
}

impl Driver for AccessStore {
    /// Tries an unsaved change once more.
    fn stop(&mut self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        let front = self.front.clone();
        let saved = spawn_blocking(move || {
            front.save_visitors(front.last_table().clients.visitors.clone())
        });
        Box::pin(async { drop(timeout(RESTART_WAIT, saved).await) })
    }

    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        match input {
            StepInput::Message(Message::AccessStore(command)) => self.on_command(command),
            StepInput::Signal(Signal::Down { .. }) => self.front.access().close(),
            StepInput::Message(_) | StepInput::Signal(_) | StepInput::Deadline => {}
        }
        Ok(())
    }
}

impl Drop for AccessStore {
    fn drop(&mut self) {
        let port = self.front.access().published.borrow().port.clone();
        if port.is_some_and(|it| it.incarnation() == self.port.incarnation()) {
            self.front.access().close();
        }
    }
}
