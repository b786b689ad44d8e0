//! The driver that reports a node's state to the outside: whether its networks listen, when members
//! were last seen, and the log's lines about refusals, names and grants.
//!
//! The observer tells it of each change. Only the file of grants is read on a timer, because
//! commands write that whether the node runs or not.

mod presence;
mod refusals;

use crate::admins::Admins;
use host::{Driver, LogTail, Port};
use kernel::{Effect, Failure, Signal, StepInput};
use messages::ports::monitor::Command;
use messages::{Address, Message, NetworkId, NodeId, observer};
pub use presence::Presence;
use refusals::Refusals;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

/// The least time between two writes of `seen.json`, and between two tries to reach the observer.
const PAUSE: Duration = Duration::from_secs(1);
/// With the pause, the time of a member's last session is exact to five seconds.
const POLL: Duration = Duration::from_secs(4);

/// What the driver is built from. It outlives the driver's incarnations.
#[derive(Clone, Debug)]
pub struct MonitorConfig {
    /// The node's folder.
    pub home: PathBuf,
    /// The networks at the node's start.
    pub networks: BTreeSet<NetworkId>,
    /// Set once each of those has reported an address.
    pub listens: Arc<AtomicBool>,
    /// When members were last seen.
    pub presence: Arc<Presence>,
    /// The log, which writes members' names beside their ids.
    pub log: LogTail,
}

/// The driver.
#[derive(Debug)]
pub struct Monitor {
    config: MonitorConfig,
    port: Port,
    /// The networks that have yet to report an address.
    silent: BTreeSet<NetworkId>,
    refusals: Refusals,
    /// The members that have a session, in each network.
    here: watch::Sender<BTreeMap<NetworkId, BTreeSet<NodeId>>>,
    tasks: JoinSet<()>,
}

impl Monitor {
    /// A monitor that asks the observer once it is started.
    #[must_use]
    pub fn new(config: MonitorConfig, port: Port) -> Self {
        Self {
            silent: config.networks.clone(),
            config,
            port,
            refusals: Refusals::default(),
            here: watch::Sender::default(),
            tasks: JoinSet::new(),
        }
    }

    fn on_command(&mut self, command: Command) {
        match command {
            Command::Network(id, fact) => {
                if do_all_listen(&mut self.silent, id, &fact.addrs) {
                    self.config.listens.store(true, Ordering::Relaxed);
                }
                if let Some(line) = self.refusals.change(id, *fact) {
                    tracing::warn!(target: "node", "{line}");
                }
            }
            Command::Members(id, fact) => {
                self.config.log.set_names(&self.port.directory().names());
                let others = fact.members.iter().skip(1).filter(|it| it.is_here);
                let others: BTreeSet<NodeId> = others.map(|it| it.node).collect();
                self.here.send_modify(|here| drop(here.insert(id, others)));
            }
        }
    }

    fn follow_later(&mut self) {
        while self.tasks.try_join_next().is_some() {}
        let port = self.port.clone();
        self.tasks.spawn(self.port.supervise(async move {
            sleep(PAUSE).await;
            follow(&port);
        }));
    }
}

/// Notes where a network listens. A network keeps an address that it has found.
fn do_all_listen(silent: &mut BTreeSet<NetworkId>, id: NetworkId, addrs: &[SocketAddr]) -> bool {
    if !addrs.is_empty() {
        silent.remove(&id);
    }
    silent.is_empty()
}

fn follow(port: &Port) {
    let ask = Effect::Tell(Message::Observer(observer::Input::Monitor));
    port.post(vec![Effect::Watch(Address::Observer), ask]);
}

/// Writes `seen.json`, and logs the changes of grants.
async fn keep_files(
    config: MonitorConfig,
    port: Port,
    mut here: watch::Receiver<BTreeMap<NetworkId, BTreeSet<NodeId>>>,
) {
    let mut admins: Option<Admins> = None;
    loop {
        let members = here
            .borrow_and_update()
            .values()
            .flatten()
            .copied()
            .collect();
        let (config, now) = (config.clone(), port.now().wall);
        let read = spawn_blocking(move || {
            config.presence.note(now, members);
            Admins::read(&config.home)
        });
        match read.await {
            Ok(Ok(now)) => {
                let before = admins.as_ref().unwrap_or(&now);
                for line in now.changes_since(before) {
                    tracing::info!(target: "node::console", "{line}");
                }
                admins = Some(now);
            }
            // The control driver logs that when a node asks for access.
            Ok(Err(_)) => drop(admins.get_or_insert_default()),
            Err(error) => return port.fail(error.to_string()),
        }
        sleep(PAUSE).await;
        let _ = timeout(POLL, here.changed()).await;
    }
}

impl Driver for Monitor {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        match input {
            StepInput::Message(Message::Monitor(command)) => self.on_command(command),
            StepInput::Signal(Signal::Started(_)) => {
                let files = keep_files(
                    self.config.clone(),
                    self.port.clone(),
                    self.here.subscribe(),
                );
                self.tasks.spawn(self.port.supervise(files));
                follow(&self.port);
            }
            StepInput::Signal(Signal::Down { .. }) => self.follow_later(),
            StepInput::Signal(Signal::Returned { why, .. }) => {
                // An absent observer is reported as down.
                if why.is_full() {
                    self.follow_later();
                }
            }
            StepInput::Message(_) | StepInput::Deadline => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_network_must_say_where_it_listens() {
        let [one, two, late] = [1, 2, 3].map(|id| NetworkId([id; 32]));
        let (mut silent, here) = ([one, two].into(), ["127.0.0.1:1".parse().unwrap()]);
        assert!(!do_all_listen(&mut silent, one, &here));
        assert!(!do_all_listen(&mut silent, late, &here));
        assert!(!do_all_listen(&mut silent, two, &[]));
        assert!(do_all_listen(&mut silent, two, &here));
    }
}
