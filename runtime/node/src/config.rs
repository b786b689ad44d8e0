//! What a node is told at its start.

use host::LogTail;
use management::Called;
use messages::{Neighbourhood, RelayAccess};
pub use models::ModelSettings;
pub use models::plan::{
    CacheChoice, Helpers, Kernels, LlamaSettings, ModelTuning, Speculation, Tuning,
};
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

/// Which engine runs the models.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Engine {
    /// llama.cpp, in a child process per model.
    Llama,
    /// Deterministic tokens, for tests and benchmarks.
    Scripted {
        /// Tokens per second of each job; 0 is as fast as possible.
        rate: u32,
    },
}

/// What a node may be told besides its [`Config`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// How llama.cpp runs the models.
    pub llama: LlamaSettings,
    /// Where the members of this node's own network meet that do not reach each other. Networks
    /// that it joined have their own.
    pub relays: Vec<RelayAccess>,
    /// Whether members are looked for on the local network whose addresses have changed, and find
    /// this node there: it announces its id and addresses to all.
    pub mdns: bool,
    /// Whether this node asks its router to forward its UDP port. It does so too where `relays`
    /// has one that anybody may use.
    pub port_mapping: bool,
    /// Where traces of requests are sent, by OTLP over HTTP: a collector's address.
    pub otlp: Option<String>,
    /// The end of the log, for consoles. The program that sets the log up writes to it.
    pub log: LogTail,
}

/// What a node may be told besides its [`Settings`]. Begin with the default: it gets more fields.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// Its names.
    pub called: Called,
    /// Other servers, whose models it serves too.
    pub upstreams: Vec<driver_upstream::Upstream>,
    /// With whom it splits models.
    pub helpers: Helpers,
    /// The type of its models' caches, and their speculative decoding.
    pub tuning: Tuning,
    /// Has no effect: the node carries out the commands of its page itself.
    pub program: Option<PathBuf>,
    /// Where commands store names and relays for the next start. Without it such a change lasts
    /// until the node stops.
    pub config_file: Option<Arc<dyn operations::ConfigFile>>,
    /// Whether the engines of its own models run without their sandbox. Documents and parts of
    /// members' models are always read in one.
    pub is_unconfined: bool,
    /// The hub from which its page downloads models. Names of models may begin with its address.
    pub hub: hub::Settings,
    /// Where other programs keep models, which its page need not download.
    pub places: hub::Places,
    /// What leaves, backs up and restores for the page. Without it the page does not offer those.
    pub maintenance: Option<Arc<dyn operations::Program>>,
    /// What installs new versions. Without it the node runs no updater.
    pub installer: Option<Arc<dyn crate::Installer>>,
    /// The folder for files that members send. Without one it is `received` in the home.
    pub received: Option<PathBuf>,
    /// The tools that its user can turn on in a chat.
    pub tools: driver_tools::Settings,
    /// A listener for a reverse proxy, which trusts no address.
    pub public: Option<driver_api::Public>,
    /// Whether it runs without peers, relays and downloads, as it does in the trial of an update.
    pub is_isolated: bool,
}

/// What a node is told at its start.
#[derive(Clone)]
pub struct Config {
    /// The node's folder: made where there is none.
    pub home: PathBuf,
    /// Where the control socket lies if the home's path is too long for one.
    pub runtime: PathBuf,
    /// Where the OpenAI-compatible API listens; port 0 takes any.
    pub api: SocketAddr,
    /// Where the management API listens; port 0 takes any.
    pub console: SocketAddr,
    /// Where peers connect (UDP). Empty: every interface, IPv4 and IPv6, on a port that the home
    /// remembers.
    pub listen: Vec<SocketAddr>,
    /// What this node serves: `builtin`, a `.gguf` path, a name in the models folder; `scripted`
    /// with the scripted engine.
    pub models: Vec<String>,
    /// Which engine runs them.
    pub engine: Engine,
    /// How many sessions it looks for in each network, and how many it keeps.
    pub neighbourhood: Neighbourhood,
    /// Tickets of networks to join, before the node starts.
    pub join: Vec<String>,
    /// What clients must present; required where a listener is reachable from other machines.
    pub api_key: Option<String>,
    /// Names, besides `localhost`, under which clients call this node.
    pub hosts: Vec<String>,
    /// Sites whose pages may call the API; `*`: all.
    pub origins: Vec<String>,
    /// How the engine's child process is started; empty: `llama` cannot be used.
    pub engine_command: Vec<String>,
    /// The program's version, for status and adverts.
    pub version: String,
}

impl Config {
    /// A node in this folder that serves no model. Its HTTP ports are any free ones on loopback.
    pub fn new(home: impl Into<PathBuf>) -> Self {
        let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        Self {
            home: home.into(),
            runtime: std::env::temp_dir(),
            api: loopback,
            console: loopback,
            listen: Vec::new(),
            models: Vec::new(),
            engine: Engine::Llama,
            neighbourhood: Neighbourhood::DEFAULT,
            join: Vec::new(),
            api_key: None,
            hosts: Vec::new(),
            origins: Vec::new(),
            engine_command: Vec::new(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        }
    }
}

impl fmt::Debug for Config {
    /// Without the key and the tickets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("home", &self.home)
            .field("api", &self.api)
            .field("console", &self.console)
            .field("listen", &self.listen)
            .field("models", &self.models)
            .field("engine", &self.engine)
            .finish_non_exhaustive()
    }
}
