//! Starts a node inside another program.

use crate::config::{Config, Engine, LlamaSettings, Options, Settings};
use crate::embedding::Embedding;
use crate::handle::{Error, Handle};
use crate::node::{Node, StartError};
use actor::Registration;
use actor::runtime::Registry;
use driver_upstream::Upstream;
use messages::{Name, Neighbourhood, NetworkId, RelayAccess};
use std::net::SocketAddr;
use std::path::PathBuf;

/// The model of the test engine.
const SCRIPTED: &str = "scripted";

/// The plan of a node: [`Node::builder`] begins one. Only [`Self::home`] is required.
#[must_use]
pub struct Builder {
    config: Config,
    settings: Settings,
    options: Options,
    api: Option<SocketAddr>,
    console: Option<SocketAddr>,
    network: Option<NetworkId>,
    actors: Vec<Registration>,
    files: Option<PathBuf>,
}

impl Node {
    /// A node for this program. By default it serves no model and opens no TCP port.
    ///
    /// ```
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// # let folder = std::env::temp_dir().join(format!("mesh-doc-{}", std::process::id()));
    /// # let local = "127.0.0.1:0".parse()?;
    /// use node::{Chat, Node};
    ///
    /// let server = Node::builder().home(folder.join("server")).serve("scripted");
    /// let server = server.listen(local).start().await?;
    /// let ticket = server.invite("ben").await?.ticket;
    ///
    /// let client = Node::builder().home(folder.join("client")).join(ticket);
    /// let client = client.listen(local).start().await?;
    /// let answer = client.chat(Chat::new("scripted").user("Hello").max_tokens(4)).await?;
    /// assert!(!answer.text().await?.is_empty());
    /// # client.stop().await;
    /// # server.stop().await;
    /// # std::fs::remove_dir_all(folder)?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn builder() -> Builder {
        Builder {
            config: Config::new(""),
            settings: Settings::default(),
            options: Options::default(),
            api: None,
            console: None,
            network: None,
            actors: Vec::new(),
            files: None,
        }
    }
}

impl Builder {
    /// The node's folder, with its identity and its memberships. It is created if it is missing.
    pub fn home(mut self, folder: impl Into<PathBuf>) -> Self {
        self.config.home = folder.into();
        self
    }

    /// Joins a network by an invitation's link or ticket. The home remembers it. A code works too,
    /// but only once.
    pub fn join(mut self, ticket: impl ToString) -> Self {
        self.config.join.push(ticket.to_string());
        self
    }

    /// Serves a model: `builtin`, the path of a `.gguf` file, or the name of a downloaded model.
    /// This needs the feature `llama`, and [`crate::run_engine_if_asked`] in `main`. The model
    /// `scripted` needs neither, and answers with repeatable nonsense for tests.
    pub fn serve(mut self, model: impl Into<String>) -> Self {
        self.config.models.push(model.into());
        self
    }

    /// Serves the models of another server, such as Ollama.
    pub fn upstream(mut self, server: Upstream) -> Self {
        self.options.upstreams.push(server);
        self
    }

    /// Runs an actor of this program.
    pub fn actor(mut self, actor: Registration) -> Self {
        self.actors.push(actor);
        self
    }

    /// Adds the driver [`actor::files::FILES`]. It puts the files that it copies into this folder.
    pub fn files(mut self, folder: impl Into<PathBuf>) -> Self {
        self.files = Some(folder.into());
        self
    }

    /// The network of the handle and the actors. By default it is that of the last [`Self::join`],
    /// else the only one that the home has joined, else the node's own.
    pub const fn network(mut self, network: NetworkId) -> Self {
        self.network = Some(network);
        self
    }

    /// What members call this computer. By default it is the host name.
    pub fn name(mut self, computer: &str) -> Self {
        self.options.called.computer = Name::new(computer);
        self
    }

    /// Opens the OpenAI-compatible API. Port 0 takes any port.
    pub const fn api(mut self, address: SocketAddr) -> Self {
        self.api = Some(address);
        self
    }

    /// Opens the page and the management API.
    pub const fn console(mut self, address: SocketAddr) -> Self {
        self.console = Some(address);
        self
    }

    /// The key that HTTP clients must present. A port that other machines can reach needs one.
    pub fn api_key(mut self, key: impl Into<String>) -> Self {
        self.config.api_key = Some(key.into());
        self
    }

    /// A UDP address for peers. By default it is every interface, on a port that the home keeps.
    pub fn listen(mut self, address: SocketAddr) -> Self {
        self.config.listen.push(address);
        self
    }

    /// A relay for members of this node's own network who cannot reach each other directly.
    pub fn relay(mut self, relay: RelayAccess) -> Self {
        self.settings.relays.push(relay);
        self
    }

    /// How many members it stays connected to. Actors reach only those.
    pub const fn neighbourhood(mut self, neighbourhood: Neighbourhood) -> Self {
        self.config.neighbourhood = neighbourhood;
        self
    }

    /// How llama.cpp runs the models.
    pub fn llama(mut self, settings: LlamaSettings) -> Self {
        self.settings.llama = settings;
        self
    }

    /// Sets the type of the models' caches, and their speculative decoding.
    pub fn tuning(mut self, tuning: crate::Tuning) -> Self {
        self.options.tuning = tuning;
        self
    }

    /// The hub from which [`Handle::pull`] downloads.
    pub fn hub(mut self, hub: hub::Settings) -> Self {
        self.options.hub = hub;
        self
    }

    /// Starts the node on the current tokio runtime. It connects to members in the background.
    ///
    /// # Errors
    /// The home, a ticket, a model, a port or an actor's name cannot be used. Nothing runs then.
    pub async fn start(mut self) -> Result<Handle, Error> {
        if self.config.home.as_os_str().is_empty() {
            return Err(refused(
                "the node needs a folder: call `.home(…)` on the builder",
            ));
        }
        Registry::new(self.actors.clone())?;
        choose_engine(&mut self.config)?;
        for text in &mut self.config.join {
            let given = text.trim_start_matches('\u{feff}').trim().to_owned();
            *text = crate::handle::blocking(move || operations::ticket_of(&given)).await?;
        }
        let embedding = Embedding {
            api: self.api,
            console: self.console,
            network: self.network,
            actors: self.actors,
            files: self.files,
        };
        let node = Node::start_embedded(embedding, self.config, self.settings, self.options);
        Handle::of(node.await?).await
    }
}

impl std::fmt::Debug for Builder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        (f.debug_struct("Builder").field("config", &self.config)).finish_non_exhaustive()
    }
}

fn choose_engine(config: &mut Config) -> Result<(), Error> {
    if config.models.iter().any(|model| model == SCRIPTED) {
        config.engine = Engine::Scripted { rate: 0 };
        return Ok(());
    }
    match crate::engine::own_engine_command() {
        Ok(command) => config.engine_command = command,
        Err(_) if config.models.is_empty() => {}
        Err(why) => return Err(refused(&why.to_string())),
    }
    Ok(())
}

fn refused(why: &str) -> Error {
    StartError::Config(why.to_owned()).into()
}
