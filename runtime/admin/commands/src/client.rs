//! How commands reach a node, and what they know of its surroundings.

use crate::error::Error;
use crate::fit::Computer;
use crate::names::NameKey;
use crate::speed::Engine;
use actor::runtime::{decode, encode};
use actor::{Actor, Name};
use driver_control::{About, LocalClient, Request, Response};
use driver_store::Home;
use hub::Places;
use management::Called;
use messages::observer::Snapshot;
use messages::{NodeId, Wall};
use std::fmt;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The time between two polls of a command that waits for the node.
pub(crate) const POLL: Duration = Duration::from_millis(50);

/// Why a program cannot read or change its configuration, in its own terms.
pub type ConfigError = Box<dyn std::error::Error + Send + Sync>;

/// The configuration from which a node's program starts it.
pub trait ConfigFile: fmt::Debug + Send + Sync {
    /// Stores a name, and returns both names as they are stored then.
    fn set_name(&self, key: NameKey, name: &str) -> Result<Called, ConfigError>;
    /// Whether it names a relay that carries packets.
    fn has_relays(&self) -> Result<bool, ConfigError>;
    /// Adds the public relays.
    fn add_public_relays(&self) -> Result<(), ConfigError>;
    /// The models that it names.
    fn models(&self) -> Vec<String>;
    /// Whether it names an API key.
    fn has_api_key(&self) -> bool {
        false
    }
}

/// Carries out commands for the node of one home.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) home: PathBuf,
    /// `None`: the node is reached through its socket, and may not be running.
    pub(crate) local: Option<LocalClient>,
    pub(crate) config: Option<Arc<dyn ConfigFile>>,
    pub(crate) hub: hub::Settings,
    pub(crate) places: Places,
    pub(crate) computer: Option<Arc<Computer>>,
    pub(crate) engine: Arc<Engine>,
}

/// A running node as it is.
#[derive(Clone, Debug)]
pub struct NodeStatus {
    /// Who it is, and where it listens.
    pub about: About,
    /// What its actors report.
    pub snapshot: Snapshot,
}

impl Client {
    /// A client that reaches the node of this home through its control socket.
    #[must_use]
    pub fn new(home: &Path) -> Self {
        Self {
            home: home.to_owned(),
            local: None,
            config: None,
            hub: hub::Settings::default(),
            places: Places::default(),
            computer: None,
            engine: Arc::default(),
        }
    }

    /// Has it reach a node in this process.
    #[must_use]
    pub fn within(mut self, node: LocalClient) -> Self {
        self.local = Some(node);
        self
    }

    /// Has it store names and relays for the node's next start.
    #[must_use]
    pub fn with_config_file(mut self, config: Option<Arc<dyn ConfigFile>>) -> Self {
        self.config = config;
        self
    }

    /// Has it know the models of this hub by their addresses, and those of other programs.
    #[must_use]
    pub fn with_models(mut self, hub: &hub::Settings, places: Places) -> Self {
        (self.hub, self.places) = (hub.clone(), places);
        self
    }

    /// Has it plan models for this computer. Otherwise it counts the main memory alone.
    #[must_use]
    pub fn with_computer(mut self, computer: Computer) -> Self {
        self.computer = Some(Arc::new(computer));
        self
    }

    /// Has it start engines like this, to measure this computer.
    #[must_use]
    pub fn with_engine(mut self, engine: Engine) -> Self {
        self.engine = Arc::new(engine);
        self
    }

    /// The answer of the running node to one request. A refusal is an error.
    pub fn ask(&self, request: &Request) -> Result<Response, Error> {
        let answer = match &self.local {
            Some(node) => node.ask(request)?,
            None => driver_control::ask(&self.home, request)?,
        };
        if let Response::Refused(why) = answer {
            return Err(Error::Refused(why));
        }
        Ok(answer)
    }

    /// Asks the running node to stop, whatever its version.
    pub fn stop(&self) -> Result<(), Error> {
        if let Response::Refused(why) = driver_control::stop(&self.home)? {
            return Err(Error::Refused(why));
        }
        Ok(())
    }

    /// Like [`Self::ask`]; nothing where no node runs.
    pub fn ask_if_running(&self, request: &Request) -> Result<Option<Response>, Error> {
        match self.ask(request) {
            Err(error) if error.is_not_running() => Ok(None),
            answer => answer.map(Some),
        }
    }

    /// Asks one of the running node's application actors.
    pub fn ask_actor<A: Actor>(
        &self,
        name: Name<A>,
        message: &A::Message,
    ) -> Result<A::Reply, Error> {
        let message = encode(A::VERSION, message).map_err(|why| Error::Refused(why.to_string()))?;
        let Response::Actor(reply) = self.ask(&Request::Actor(name.untyped(), message))? else {
            return Err(Error::OtherAnswer);
        };
        decode(A::VERSION, &reply).map_err(|_| Error::OtherAnswer)
    }

    /// Asks for something that is done or refused.
    pub fn order(&self, request: &Request) -> Result<(), Error> {
        let is_done = self.ask(request)? == Response::Done;
        is_done.then_some(()).ok_or(Error::OtherAnswer)
    }

    /// The same for a change that takes effect even if its write fails. Returns whether it is
    /// stored.
    pub(crate) fn store(&self, request: &Request) -> Result<bool, Error> {
        let answer = self.ask(request)?;
        let is_known = [Response::Done, Response::Unsaved].contains(&answer);
        let is_stored = is_known.then_some(answer == Response::Done);
        is_stored.ok_or(Error::OtherAnswer)
    }

    /// The running node as it is.
    pub fn snapshot(&self) -> Result<NodeStatus, Error> {
        let Response::Status(about, snapshot) = self.ask(&Request::Inspect(None))? else {
            return Err(Error::OtherAnswer);
        };
        let snapshot = *snapshot;
        Ok(NodeStatus { about, snapshot })
    }

    /// Like [`Self::snapshot`]; nothing where no node runs.
    pub fn running(&self) -> Result<Option<NodeStatus>, Error> {
        match self.snapshot() {
            Err(error) if error.is_not_running() => Ok(None),
            status => status.map(Some),
        }
    }

    /// Looks at the running node until something is found, for so long at most.
    pub fn wait<T>(
        &self,
        time: Duration,
        find: impl Fn(NodeId, &Snapshot) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        for _ in 0..time.as_millis() / POLL.as_millis() {
            let NodeStatus { about, snapshot } = self.snapshot()?;
            if let Some(found) = find(about.node, &snapshot) {
                return Ok(Some(found));
            }
            std::thread::sleep(POLL);
        }
        Ok(None)
    }
}

/// Locks a home while one of its files is edited; creates the home where there is none.
pub fn lock_home(home: &Path) -> Result<File, Error> {
    if !home.exists() {
        // This creates the folder for its user alone.
        Home::open(home)?;
    }
    #[cfg(unix)]
    let folder = File::open(home);
    // Windows locks files only.
    #[cfg(windows)]
    let folder = File::create(home.join(platform::home::CONFIG_LOCK));
    let folder = folder.map_err(Error::file(home))?;
    // The lock keeps both of two simultaneous edits, except on disks that cannot lock folders.
    let _ = folder.lock();
    Ok(folder)
}

/// The time of day.
#[must_use]
#[expect(clippy::disallowed_methods, reason = "a command reads the clock")]
pub fn now() -> Wall {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let since = since.unwrap_or_default();
    Wall(u64::try_from(since.as_micros()).unwrap_or(u64::MAX))
}
