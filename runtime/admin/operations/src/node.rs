//! The node of one home, as operations see it.

use crate::error::Error;
use crate::fit::Computer;
use crate::names::NameKey;
use crate::operation::{Operation, call_of, outcome_of};
use crate::outcome::Outcome;
use crate::program::Program;
use crate::running::{Inside, Running};
use crate::speed::Engine;
use driver_control::Actors;
use driver_store::Home;
use hub::Places;
use management::Called;
use messages::{NetworkId, NodeId, Wall};
use serde::de::DeserializeOwned;
use std::fmt;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The time between two polls of a command that waits for the node.
pub(crate) const POLL: Duration = Duration::from_millis(50);

/// Why a program cannot do what an operation asks of it, in its own terms.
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

/// Who runs an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    /// The user at this computer, or a program of theirs.
    Local,
    /// The user on a phone that may manage.
    Phone,
    /// Another computer.
    Peer(NodeId),
}

/// The node of one home: in this process, behind its control socket, or stopped. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Node {
    pub(crate) home: PathBuf,
    pub(crate) caller: Caller,
    /// Nothing outside of the node's process.
    pub(crate) inside: Option<Arc<Inside>>,
    pub(crate) program: Option<Arc<dyn Program>>,
    pub(crate) config: Option<Arc<dyn ConfigFile>>,
    pub(crate) hub: hub::Settings,
    pub(crate) places: Places,
    pub(crate) computer: Option<Arc<Computer>>,
    pub(crate) engine: Arc<Engine>,
}

impl Node {
    /// The node of this home, as another process reaches it.
    #[must_use]
    pub fn new(home: &Path) -> Self {
        Self {
            home: home.to_owned(),
            caller: Caller::Local,
            inside: None,
            program: None,
            config: None,
            hub: hub::Settings::default(),
            places: Places::default(),
            computer: None,
            engine: Arc::default(),
        }
    }

    /// Has it reach the actors of a node in this process, which owns this network. Call it within
    /// the node's runtime.
    #[must_use]
    pub fn within(mut self, actors: Actors, own: NetworkId) -> Self {
        self.inside = Some(Arc::new(Inside {
            actors,
            own,
            runtime: tokio::runtime::Handle::current(),
            running: OnceLock::new(),
        }));
        self
    }

    /// Gives it and its clones the other parts of that node, which are built from such clones.
    pub fn attach(&self, running: &Arc<Running>) {
        if let Some(inside) = &self.inside {
            inside.running.get_or_init(|| Arc::downgrade(running));
        }
    }

    /// The same node for another caller.
    #[must_use]
    pub fn called_by(&self, caller: Caller) -> Self {
        Self {
            caller,
            ..self.clone()
        }
    }

    /// Who runs the operation.
    #[must_use]
    pub const fn caller(&self) -> Caller {
        self.caller
    }

    /// The node's folder.
    #[must_use]
    pub fn home(&self) -> &Path {
        &self.home
    }

    /// Has it leave, back up and restore through this program.
    #[must_use]
    pub fn with_program(mut self, program: Option<Arc<dyn Program>>) -> Self {
        self.program = program;
        self
    }

    /// That program, if there is one.
    #[must_use]
    pub fn program(&self) -> Option<&dyn Program> {
        self.program.as_deref()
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

    /// Has the node run an operation, and blocks until it ends. Where no node runs, the operation
    /// runs here, and fails if it needs more than the folder.
    pub fn run<O>(&self, operation: O) -> Result<Outcome<O::Output>, Error>
    where
        O: Operation<Output: DeserializeOwned>,
    {
        if self.inside.is_some() {
            return operation.run(self);
        }
        let reply = driver_control::call(&self.home, &call_of(&operation)?);
        match unless_stopped(reply.map_err(Error::from))? {
            Some(reply) => outcome_of(reply, O::decode_output),
            None => operation.run(self),
        }
    }

    /// The same for an operation that has no warnings.
    pub fn get<O>(&self, operation: O) -> Result<O::Output, Error>
    where
        O: Operation<Output: DeserializeOwned>,
    {
        Ok(self.run(operation)?.value)
    }

    /// Asks the running node to stop, whatever its version.
    pub fn stop(&self) -> Result<(), Error> {
        Ok(driver_control::stop(&self.home)??)
    }
}

/// Nothing where no node runs.
pub fn unless_stopped<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.is_not_running() => Ok(None),
        result => result.map(Some),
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

pub(crate) fn random() -> Result<[u8; 32], Error> {
    driver_store::random_bytes().map_err(|error| Error::System(error.to_string()))
}

/// The time of day.
#[must_use]
#[expect(clippy::disallowed_methods, reason = "a command reads the clock")]
pub fn now() -> Wall {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let since = since.unwrap_or_default();
    Wall(u64::try_from(since.as_micros()).unwrap_or(u64::MAX))
}
