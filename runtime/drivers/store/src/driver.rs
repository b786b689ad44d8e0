//! The database as an actor: it runs commands in order, one at a time, off the runtime's threads.
//!
//! The children of application actors have a queue of their own, which waits for the other one.
//! Their commits share transactions.

use crate::database::Database;
use host::{Driver, Port};
use kernel::{Failure, StepInput};
use messages::Message;
use messages::limits::CHILDREN_OF_NODE_MAX;
use messages::ports::store::{Command, committed, loaded};
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;
use tokio::sync::mpsc::{self, Receiver, Sender, error::TrySendError};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;

/// The commands that may wait for the disk: each network commits a few at a time.
const QUEUE_MAX: usize = 1_024;
/// A child has two commands under way at most. They share their bytes with its memory.
const CHILDREN_QUEUE_MAX: usize = 4 * CHILDREN_OF_NODE_MAX;
/// Commands of children that are run together. The node's own wait for that long at most.
const BATCH_MAX: usize = 256;
/// How long a stop waits for queued commands to become durable.
const STOP_WAIT: Duration = Duration::from_secs(2);

/// The driver.
#[derive(Debug)]
pub struct RedbStore {
    port: Port,
    /// That of the node, and that of children.
    queues: Option<[Sender<Command>; 2]>,
    work: JoinSet<()>,
}

impl RedbStore {
    /// A driver over an open database.
    #[must_use]
    pub fn new(database: Database, port: Port) -> Self {
        let (queue, commands) = mpsc::channel(QUEUE_MAX);
        let (of_children, children) = mpsc::channel(CHILDREN_QUEUE_MAX);
        let mut work = JoinSet::new();
        work.spawn(run(database, port.clone(), commands, children));
        Self {
            port,
            queues: Some([queue, of_children]),
            work,
        }
    }
}

impl Driver for RedbStore {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        let StepInput::Message(Message::Store(command)) = input else {
            return Ok(());
        };
        let Some(queues) = &self.queues else {
            return Ok(());
        };
        match queues[usize::from(command.is_of_child())].try_send(command) {
            Ok(()) => Ok(()),
            Err(TrySendError::Full(Command::Commit { asker, token, .. })) => {
                self.port.tell(committed(asker, token, false));
                Ok(())
            }
            Err(TrySendError::Full(Command::Load(_))) => Err(Failure(
                "the disk is too slow: nothing can be loaded".to_owned(),
            )),
            Err(TrySendError::Closed(_)) => Err(Failure("the database is gone".to_owned())),
        }
    }

    fn stop(&mut self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        // The queued commands are done before the task sees the queue closed.
        self.queues = None;
        Box::pin(async {
            let done = async { while self.work.join_next().await.is_some() {} };
            if timeout(STOP_WAIT, done).await.is_err() {
                tracing::warn!("the disk is too slow: some changes may not have been saved");
            }
        })
    }
}

async fn run(
    database: Database,
    port: Port,
    mut commands: Receiver<Command>,
    mut children: Receiver<Command>,
) {
    loop {
        let mut batch = Vec::new();
        tokio::select! {
            biased;
            Some(command) = commands.recv() => batch.push(command),
            1.. = children.recv_many(&mut batch, BATCH_MAX) => {}
            else => return,
        }
        let database = database.clone();
        match spawn_blocking(move || execute(&database, batch)).await {
            Ok(Ok(answers)) => answers.into_iter().for_each(|it| port.tell(it)),
            Ok(Err(why)) => return port.fail(why),
            Err(error) => return port.fail(error.to_string()),
        }
    }
}

/// Carries commands out, with one transaction for all writes. An error means that the database
/// cannot be read any more.
fn execute(database: &Database, mut batch: Vec<Command>) -> Result<Vec<Message>, String> {
    let mut all = Vec::new();
    for command in &mut batch {
        if let Command::Commit { writes, .. } = command {
            all.append(writes);
        }
    }
    // A child's load begins with an empty commit, which need not wait for the disk.
    let is_needed = |it: &Command| matches!(it, Command::Commit { .. }) && !it.is_of_child();
    let mut is_durable = true;
    if (!all.is_empty() || batch.iter().any(is_needed))
        && let Err(error) = database.commit(&all)
    {
        tracing::error!(%error, "a change could not be saved");
        is_durable = false;
    }
    let answer = |command| match command {
        Command::Load(asker) => (database.load(asker))
            .map(|items| loaded(asker, items))
            .map_err(|error| error.to_string()),
        Command::Commit { asker, token, .. } => Ok(committed(asker, token, is_durable)),
    };
    batch.into_iter().map(answer).collect()
}
