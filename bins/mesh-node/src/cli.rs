//! The command line.

mod household;

pub(crate) use household::{By, Invite, Keys, LimitCommand, Remove};

use crate::file::{below_home, read_collector};
use crate::llama::Llama;
use crate::units;
use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::{Args, Parser, Subcommand, ValueEnum};
use std::net::SocketAddr;
use std::path::PathBuf;

/// Pools machines of people who trust each other behind one OpenAI-compatible endpoint.
#[derive(Debug, Parser)]
#[command(
    name = "mesh-node",
    version,
    after_help = "Examples:\n  mesh-node run ORG/NAME\n  mesh-node serve --model builtin"
)]
pub(crate) struct Cli {
    /// The node's folder [default: the platform's data directory].
    #[arg(long, global = true, value_name = "DIR")]
    pub(crate) home: Option<PathBuf>,
    /// Print JSON where there is output.
    #[arg(long, global = true)]
    pub(crate) json: bool,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run the node until it is stopped.
    #[command(after_help = "Examples:\n  mesh-node serve --model builtin\n  \
                      mesh-node serve --join TICKET --api 127.0.0.1:9400")]
    Serve(Box<Serve>),
    /// Chat with a model in the terminal. If necessary, the model is first downloaded and loaded.
    #[command(after_help = "Examples:\n  mesh-node run ORG/NAME\n  \
                      mesh-node run qwen3-8b 'Why is the sky blue?'")]
    Run {
        /// A model that this node or its network serves, one on this disk, a .gguf file, or a model
        /// on huggingface.co: ORG/NAME, ORG/NAME:Q4_K_M, or the address of its page.
        #[arg(value_name = "NAME")]
        model: String,
        /// A question; without one a conversation begins.
        #[arg(value_name = "WORDS")]
        words: Vec<String>,
    },
    /// Copy a model from members of the network, or download it from huggingface.co. Run the same
    /// command again to continue an interrupted download.
    #[command(after_help = "Examples:\n  mesh-node pull qwen3-8b\n  \
                      mesh-node pull ORG/NAME:Q4_K_M")]
    Pull {
        /// A model that a member serves, by the name that `status` shows; or ORG/NAME, with :QUANT
        /// to choose a quantisation (by default the best one that fits this computer); or the
        /// address of its page.
        #[arg(value_name = "NAME")]
        model: String,
    },
    /// List the models that are downloaded.
    #[command(alias = "ls", after_help = "Example: mesh-node list")]
    List,
    /// List the models that the running node has in memory.
    #[command(after_help = "Example: mesh-node ps")]
    Ps,
    /// Show the details of a model on this disk.
    #[command(after_help = "Example: mesh-node show NAME")]
    Show {
        /// Its name, as `list` and `models find` show it.
        #[arg(value_name = "NAME")]
        model: String,
    },
    /// Delete a model that mesh-node has downloaded.
    #[command(after_help = "Example: mesh-node rm NAME")]
    Rm {
        /// Its name, as `list` shows it.
        #[arg(value_name = "NAME")]
        model: String,
    },
    /// Create the node's folder: key, database and a configuration to edit.
    #[command(after_help = "Example: mesh-node init --home ./alice")]
    Init,
    /// Import the identity, prompts, permissions and settings of a MyOwnMesh or MyOwnLLM home. Stop
    /// this node first. The old home is not changed. If the import is interrupted, run it again to
    /// continue.
    #[command(after_help = "Example: mesh-node import --from ~/.myownllm --dry-run")]
    Import(Import),
    /// Invite nodes, list invitations, or revoke them.
    #[command(after_help = "Example: mesh-node ticket new --name laptop --expires-in 7d")]
    Ticket {
        /// The name or id of a network in which this node is a controller [default: the node's own
        /// network].
        #[arg(long, value_name = "ID", global = true)]
        network: Option<String>,
        #[command(subcommand)]
        command: Ticket,
    },
    /// Invite somebody to the network that this computer has joined, or else to its own.
    #[command(after_help = "Example: mesh-node invite carla")]
    Invite(Invite),
    /// Join a network. With an invitation, the node is started unless it runs; with a ticket of
    /// `ticket new`, it joins now or at its next start.
    #[command(after_help = "Example: mesh-node join 4821-9037")]
    Join {
        /// A code of eight digits, with or without its relay, a link, or a ticket; `-` reads it
        /// from the standard input.
        ticket: String,
        /// Do not start the node.
        #[arg(long)]
        no_start: bool,
    },
    /// List the computers of a network, by name.
    #[command(after_help = "Example: mesh-node members")]
    Members(OfNetwork),
    /// End the membership of a person's computers, or of one computer.
    #[command(after_help = "Examples:\n  mesh-node remove carla\n  mesh-node remove carla/laptop")]
    Remove(Remove),
    /// Give a connected computer the network's key, so that the network outlives this one. Nobody
    /// can take the key back: only a new network shuts a co-owner out.
    #[command(after_help = "Example: mesh-node co-owner ben/desktop --yes")]
    CoOwner {
        /// The computer.
        name: String,
        /// Confirm it.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        of: OfNetwork,
    },
    /// Leave a network and delete its data. The node's own network is handed over to its members,
    /// and the node begins a new one.
    #[command(after_help = "Example: mesh-node leave --yes")]
    Leave {
        /// The network's name, or its id while the node is stopped [default: the one that the node
        /// has joined, or else its own].
        network: Option<String>,
        /// Confirm it, and stop the node for it.
        #[arg(long)]
        yes: bool,
    },
    /// Lend nothing to any network until `resume`. Running answers move to other members.
    #[command(after_help = "Example: mesh-node pause")]
    Pause,
    /// Lend again after `pause`.
    #[command(after_help = "Example: mesh-node resume")]
    Resume,
    /// Show or set how much memory members may borrow, for a model that is too large for their
    /// computer alone.
    #[command(after_help = "Examples:\n  mesh-node lend-memory 20GiB\n  mesh-node lend-memory off")]
    LendMemory {
        /// For all members together, as in 20GiB: of the GPUs, if there are any. `on` lends all
        /// that is free. `off` lends none, and deletes the parts of models that were fetched.
        #[arg(value_name = "SIZE|on|off", num_args = 0..=2)]
        size: Vec<String>,
    },
    /// Run a large model together with computers that lend memory. They can read its prompts.
    #[command(after_help = "Examples:\n  mesh-node together\n  \
                            mesh-node together big --with ben,carla\n  mesh-node together --stop")]
    Together {
        /// A model on this disk, or a repository to download it from. Without one, this shows who
        /// takes part and who could.
        model: Option<String>,
        /// The only computers that may help. Without it, the command asks.
        #[arg(long, value_name = "NAME", value_delimiter = ',', requires = "model")]
        with: Vec<String>,
        /// The network of those computers, by its name or id.
        #[arg(long, value_name = "NETWORK", requires = "model")]
        network: Option<String>,
        /// Stop running the model together, and unload it.
        #[arg(long, conflicts_with = "model")]
        stop: bool,
    },
    /// Show or set how much this computer gives a person in a day.
    #[command(
        after_help = "Examples:\n  mesh-node limit carla --requests-per-day 50\n  \
                      mesh-node limit --tokens-per-day 100000"
    )]
    Limit(LimitCommand),
    /// API keys with a name, each with a limit of its own: new, list, revoke.
    #[command(subcommand, after_help = "Example: mesh-node keys new --name editor")]
    Keys(Keys),
    /// Show who has used this computer and its API, and how much.
    #[command(after_help = "Example: mesh-node usage --by person --days 30")]
    Usage {
        /// So many days, today included.
        #[arg(long, value_name = "N", default_value_t = 7)]
        days: u64,
        /// Add up by these, with commas [default: all of them].
        #[arg(long, value_enum, value_delimiter = ',')]
        by: Vec<By>,
    },
    /// Show the running node: networks, peers, models, actors.
    #[command(after_help = "Example: mesh-node status --json")]
    Status,
    /// Look inside the running node: its actors, peers, models, requests, log and tickets, live.
    #[command(
        after_help = "Examples:\n  mesh-node console\n  mesh-node console --open\n  \
                      mesh-node console --json --once"
    )]
    Console(Console),
    /// Print a link, and a QR code, with which a phone or computer on the same network can chat.
    #[command(
        after_help = "Examples:\n  mesh-node chat-link --valid 2h\n  mesh-node chat-link --end"
    )]
    ChatLink {
        /// How long the link works: 90s, 30m, 12h, 7d.
        #[arg(long, value_name = "TIME", default_value = "12h")]
        valid: String,
        /// End the current link.
        #[arg(long)]
        end: bool,
    },
    /// Record an actor's inputs for a developer: `mesh-sim step` runs the same steps again.
    #[command(after_help = "Examples:\n  mesh-node rewind router --begin\n  \
                      mesh-node rewind router router.steps")]
    Rewind(Rewind),
    /// Conversations that the chat page keeps on a node: list, show, delete.
    #[command(subcommand, after_help = "Example: mesh-node conversations list")]
    Conversations(ConversationsCommand),
    /// Choose which other nodes may look into this one, with `console --node`.
    #[command(
        subcommand,
        after_help = "Example: mesh-node admin grant NODE --role viewer"
    )]
    Admin(Admin),
    /// Diagnose the node and its connections, and suggest what to do.
    #[command(after_help = "Example: mesh-node doctor")]
    Doctor,
    /// List the models that clients of the running node may name; load or unload one of its own.
    #[command(after_help = "Examples:\n  mesh-node models\n  mesh-node models unload NAME")]
    Models {
        #[command(subcommand)]
        command: Option<ModelsCommand>,
    },
    /// List the devices that can run models: GPUs and the processor, with their memory.
    #[command(after_help = "Example: mesh-node devices")]
    Devices,
    /// Prompts that the members of a network share: add, edit, remove, list, show.
    #[command(after_help = "Example: mesh-node prompts add --name Tutor --system 'Explain slowly'")]
    Prompts {
        #[command(flatten)]
        of: OfNetwork,
        #[command(subcommand)]
        command: Prompts,
    },
    /// Show or change what tools may do here without asking. The strictest setting of this node and
    /// of trusted members applies.
    #[command(after_help = "Example: mesh-node permissions set shell --mode ask \
                      --always-accept 'git status'")]
    Permissions {
        #[command(flatten)]
        of: OfNetwork,
        #[command(subcommand)]
        command: Permissions,
    },
    /// Show or change what this node does in a network, or join a community's network.
    #[command(after_help = "Examples:\n  mesh-node network set auto-gossip off\n  \
                      mesh-node network add 'wss://203.0.113.7:8443/#…'")]
    Network {
        #[command(flatten)]
        of: OfNetwork,
        #[command(subcommand)]
        command: NetworkCommand,
    },
    /// Stop the running node gracefully.
    #[command(after_help = "Example: mesh-node stop")]
    Stop,
    /// Keep this node running: the system starts it at login and after a crash.
    #[command(subcommand, after_help = "Example: mesh-node service install")]
    Service(Service),
    /// Stop the node, and remove what belongs to it. Without --yes, only list what would be
    /// removed.
    #[command(after_help = "Example: mesh-node uninstall")]
    Uninstall(Uninstall),
    /// Check, show or change the configuration.
    #[command(subcommand, after_help = "Example: mesh-node config check")]
    Config(Config),
    /// Show this node's identity, or move it to another home.
    #[command(subcommand, after_help = "Example: mesh-node identity show")]
    Identity(Identity),
    /// Save this node to one file: keys, networks, rules, usage and chats, but no models. The node
    /// may be running.
    #[command(after_help = "Example: mesh-node backup node.backup")]
    Backup {
        /// The new file. Keep it as safe as a password.
        #[arg(value_parser = path())]
        file: PathBuf,
    },
    /// Bring a node back from its backup. A folder that this node has used keeps its own rules and
    /// chats, which are newer.
    #[command(after_help = "Example: mesh-node restore node.backup")]
    Restore {
        /// The backup.
        #[arg(value_parser = path())]
        file: PathBuf,
        /// If the folder belongs to another node, move that node's files aside.
        #[arg(long)]
        replace: bool,
    },
    /// Check, back up or move what this node knows: networks, tickets, records, settings.
    #[command(subcommand, after_help = "Example: mesh-node state check")]
    State(State),
    /// Print what a shell needs to complete commands.
    #[command(after_help = "Example: mesh-node completions bash")]
    Completions {
        /// Which shell.
        shell: clap_complete::Shell,
    },
    /// Write the pages of `man`, for packages.
    #[command(hide = true, after_help = "Example: mesh-node man-pages ./man")]
    ManPages {
        /// Into this folder.
        #[arg(value_parser = path())]
        folder: PathBuf,
    },
    /// Show the version.
    #[command(after_help = "Example: mesh-node version --json")]
    Version,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Service {
    /// Have the system run the node, with the settings of its `config.toml`. Run it again after an
    /// upgrade: the node hands over its answers, and the new program takes its place.
    #[command(after_help = "Example: mesh-node service install")]
    Install {
        /// On Linux: run it before anybody logs in, too.
        #[arg(long)]
        before_login: bool,
    },
    /// Say whether the system runs the node, and where its log is.
    #[command(after_help = "Example: mesh-node service status")]
    Status,
    /// Stop the node, and do not start it again.
    #[command(after_help = "Example: mesh-node service uninstall")]
    Uninstall,
}

#[derive(Debug, Args)]
pub(crate) struct Uninstall {
    /// Confirm the removal.
    #[arg(long)]
    pub(crate) yes: bool,
    /// Remove the node's folder too: its key, networks, conversations and settings.
    #[arg(long)]
    pub(crate) data: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ConversationsCommand {
    /// List the conversations, the newest first.
    #[command(after_help = "Example: mesh-node conversations list --node NODE")]
    List {
        /// Ask another node, which has granted this one the role of an operator.
        #[arg(long, value_name = "ID")]
        node: Option<String>,
    },
    /// Show the messages of a conversation.
    #[command(after_help = "Example: mesh-node conversations show ID")]
    Show {
        /// Its id, as `list` shows it.
        id: String,
        /// Ask another node, which has granted this one the role of an operator.
        #[arg(long, value_name = "ID")]
        node: Option<String>,
    },
    /// Delete a conversation that this node keeps.
    #[command(after_help = "Example: mesh-node conversations delete ID")]
    Delete {
        /// Its id, as `list` shows it.
        id: String,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum ModelsCommand {
    /// List the models that Ollama, LM Studio, llama.cpp and the hub's own cache keep on this disk.
    #[command(after_help = "Example: mesh-node models find")]
    Find,
    /// Say how each model on this disk fits this computer now, and which ones to download.
    #[command(after_help = "Example: mesh-node models fit")]
    Fit,
    /// Take a model of this node out of memory, until it is loaded again or the node restarts.
    #[command(after_help = "Example: mesh-node models unload qwen3-8b")]
    Unload {
        /// Its name, as `mesh-node status` shows it.
        #[arg(value_name = "NAME")]
        model: String,
    },
    /// Load a model of this node again, or serve another one on this disk.
    #[command(after_help = "Example: mesh-node models load qwen3-8b")]
    Load {
        /// Its name, or its file.
        #[arg(value_name = "NAME")]
        model: String,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Admin {
    /// Let the owner of another node look into this one.
    #[command(after_help = "Example: mesh-node admin grant NODE --role viewer")]
    Grant {
        /// Its whole id, as `mesh-node identity show` prints it there.
        node: String,
        /// What it may do.
        #[arg(long, value_enum, default_value = "viewer")]
        role: RoleName,
    },
    /// List the nodes that have access to this one.
    #[command(after_help = "Example: mesh-node admin list")]
    List,
    /// End a node's access at once.
    #[command(after_help = "Example: mesh-node admin revoke NODE")]
    Revoke {
        /// Its id.
        node: String,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum RoleName {
    /// See what the console shows.
    Viewer,
    /// Also restart actors, end sessions, load and unload models, say whether members may use this
    /// node, and read the chats that it keeps.
    Operator,
}

#[derive(Debug, Args)]
pub(crate) struct Rewind {
    /// Its address, as `console` shows it.
    pub(crate) actor: String,
    /// Write the recording to this new file. If the actor has failed, the recording shows its last
    /// failure.
    #[arg(value_parser = path())]
    pub(crate) file: Option<PathBuf>,
    /// Begin to record.
    #[arg(long, conflicts_with_all = ["file", "end"])]
    pub(crate) begin: bool,
    /// Let the file hold prompts, answers and the secrets of tickets, which most actors receive.
    #[arg(long, requires = "begin")]
    pub(crate) private: bool,
    /// Stop recording, and delete the recording.
    #[arg(long, conflicts_with = "file")]
    pub(crate) end: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Console {
    /// Look into another node that has given this one access: its name or id, or a beginning.
    #[arg(long, value_name = "ID")]
    pub(crate) node: Option<String>,
    /// Only look: no key changes anything.
    #[arg(long)]
    pub(crate) read_only: bool,
    /// With --json: print one object and end. Without --once, an object is printed each second.
    #[arg(long)]
    pub(crate) once: bool,
    /// Open the console in a browser, and log that browser in: the link that is printed works once.
    #[arg(long, conflicts_with_all = ["node", "read_only", "once"])]
    pub(crate) open: bool,
}

fn rate(text: &str) -> Result<u32, String> {
    let wanted = "write tokens per second as a whole number, for example 50";
    text.parse().map_err(|_| wanted.to_owned())
}

#[derive(Debug, Default, Args)]
pub(crate) struct Serve {
    /// A model to serve; repeat for more: `builtin`, a .gguf path, a name in the models folder.
    #[arg(long = "model", value_name = "REF")]
    pub(crate) models: Vec<String>,
    /// A server whose models this node offers too, such as Ollama, LM Studio, vLLM or llama.cpp's:
    /// http://127.0.0.1:11434; repeat for more.
    #[arg(long = "upstream", value_name = "URL")]
    pub(crate) upstreams: Vec<String>,
    /// A file with the API key that this server wants. The key goes to that server alone.
    #[arg(long, value_name = "FILE", value_parser = path())]
    pub(crate) upstream_key_file: Option<PathBuf>,
    /// A ticket of a network to join, or a code from `ticket new --code`, elsewhere with its relay:
    /// 4821-9037@relay.example.org; repeat for more.
    #[arg(long, value_name = "TICKET")]
    pub(crate) join: Vec<String>,
    /// Where the OpenAI-compatible API listens [default: 127.0.0.1:9337, or the port in
    /// MESH_API_PORT].
    #[arg(long, value_name = "ADDR", value_parser = units::http_address)]
    pub(crate) api: Option<SocketAddr>,
    /// Where the management API listens [default: 127.0.0.1:3131, or the port in
    /// MESH_CONSOLE_PORT].
    #[arg(long, value_name = "ADDR", value_parser = units::http_address)]
    pub(crate) console: Option<SocketAddr>,
    /// Where peers connect, UDP; repeat for more [default: every interface, IPv4 and IPv6].
    #[arg(long, value_name = "ADDR", value_parser = units::address)]
    pub(crate) listen: Vec<SocketAddr>,
    /// A relay for this node's own network, as mesh-relay printed it; repeat for more, four at
    /// most. Members who do not reach each other meet there. `public` chooses the public relays of
    /// iroh's makers.
    #[arg(long = "relay", value_name = "URL")]
    pub(crate) relays: Vec<String>,
    /// Find members on the local network whose addresses have changed, and be found: this node
    /// announces its id and addresses to all computers there.
    #[arg(long)]
    pub(crate) mdns: bool,
    /// Ask the router to forward this node's UDP port (PCP, NAT-PMP, UPnP), so that members
    /// anywhere reach it directly. `--relay public` does so too.
    #[arg(long)]
    pub(crate) port_mapping: bool,
    /// Send traces of requests to this collector, by OTLP over HTTP.
    #[arg(long, value_name = "URL", value_parser = read_collector)]
    pub(crate) otlp: Option<String>,
    /// What runs the models [default: llama].
    #[arg(long, value_enum)]
    pub(crate) engine: Option<EngineKind>,
    /// Tokens per second of each job of the scripted engine; 0 is as fast as possible
    /// [default: 50].
    #[arg(long, value_name = "N", value_parser = rate)]
    pub(crate) scripted_rate: Option<u32>,
    /// A file whose one line clients must present as their API key.
    #[arg(long, value_name = "FILE", value_parser = path())]
    pub(crate) api_key_file: Option<PathBuf>,
    /// How logs are written to standard error [default: pretty]; `MESH_LOG` chooses which, as in
    /// `warn,job=info`.
    #[arg(long, value_enum)]
    pub(crate) log: Option<LogForm>,
    /// Write logs to this file and not to standard error: the newest 8 MiB at most, and the 8 MiB
    /// before those in FILE.old.
    #[arg(long, value_name = "FILE", value_parser = path())]
    pub(crate) log_file: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) llama: Llama,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum EngineKind {
    /// llama.cpp, in a child process.
    Llama,
    /// Deterministic tokens, for tests.
    Scripted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogForm {
    /// For people.
    Pretty,
    /// One object a line.
    Json,
}

#[derive(Debug, Args)]
pub(crate) struct Import {
    /// The old home: ~/.myownmesh, ~/.myownllm.
    #[arg(long, value_name = "DIR", value_parser = path())]
    pub(crate) from: PathBuf,
    /// Only say what would be done.
    #[arg(long)]
    pub(crate) dry_run: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Ticket {
    /// Make a ticket for a network of the running node and print only the ticket.
    #[command(after_help = "Example: mesh-node ticket new --name laptop --expires-in 7d")]
    New(NewTicket),
    /// List the tickets that this node issued.
    #[command(after_help = "Example: mesh-node ticket list")]
    List,
    /// Revoke a ticket: all nodes that joined by it lose their membership.
    #[command(after_help = "Example: mesh-node ticket revoke KEY")]
    Revoke {
        /// The ticket's key or name, as `ticket list` shows them, or the ticket itself.
        ticket: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct NewTicket {
    /// Let the nodes that join by this ticket issue and revoke tickets too, in this node's own
    /// network.
    #[arg(long)]
    pub(crate) controller: bool,
    /// A name for the ticket.
    #[arg(long, default_value = "")]
    pub(crate) name: String,
    /// How long the ticket and its memberships last: 90s, 30m, 12h, 7d. By default they never
    /// expire.
    #[arg(long, value_name = "TIME")]
    pub(crate) expires_in: Option<String>,
    /// Print a code of eight digits instead of the ticket, for a computer on the same local network
    /// or, with a relay, anywhere. The code is valid for one computer and ten minutes.
    #[arg(long)]
    pub(crate) code: bool,
    /// Let friends in other homes join: if this node has no relay, it uses the public relays of
    /// iroh's makers from now on, and asks your router to forward its port. The relays see who
    /// sends how much to whom, but never the content.
    #[arg(long, conflicts_with = "network")]
    pub(crate) anywhere: bool,
}

#[derive(Debug, Args)]
pub(crate) struct OfNetwork {
    /// The network's name or id [default: the network that the node has joined, if it has joined
    /// exactly one; otherwise its own].
    #[arg(long, value_name = "ID", global = true)]
    pub(crate) network: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Prompts {
    /// Add a prompt and print only its id.
    #[command(after_help = "Example: mesh-node prompts add --name Tutor --system 'Explain slowly'")]
    Add {
        /// The prompt's name.
        #[arg(long)]
        name: String,
        /// What the model is told first.
        #[arg(long)]
        system: Option<String>,
        /// What a user's first message begins with.
        #[arg(long)]
        user: Option<String>,
        /// Its id [default: a new, random one].
        #[arg(long)]
        id: Option<String>,
    },
    /// Change a prompt, also one of another member; what you leave out keeps its value.
    #[command(after_help = "Example: mesh-node prompts edit ID --name Coach")]
    Edit {
        /// Its id, as `prompts list` shows it.
        id: String,
        /// The prompt's name.
        #[arg(long)]
        name: Option<String>,
        /// What the model is told first.
        #[arg(long)]
        system: Option<String>,
        /// What a user's first message begins with.
        #[arg(long)]
        user: Option<String>,
    },
    /// Remove a prompt for all who trust this node.
    #[command(after_help = "Example: mesh-node prompts remove ID")]
    Remove {
        /// Its id.
        id: String,
    },
    /// List the prompts that are in force here.
    #[command(after_help = "Example: mesh-node prompts list --json")]
    List,
    /// Show a prompt in full.
    #[command(after_help = "Example: mesh-node prompts show ID")]
    Show {
        /// Its id.
        id: String,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Mode {
    /// Ask the user, except for commands that are always accepted.
    Ask,
    /// All commands run.
    AcceptAll,
    /// No command runs.
    Denied,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Permissions {
    /// Show what is in force, and why.
    #[command(after_help = "Example: mesh-node permissions show shell")]
    Show {
        /// The tool's name [default: every tool that has a setting].
        tool: Option<String>,
    },
    /// Change this node's setting; what you leave out keeps its value.
    #[command(after_help = "Example: mesh-node permissions set shell --mode ask \
                      --always-accept 'git status'")]
    Set {
        /// The tool's name: shell, write_file, …
        tool: String,
        /// What it may do.
        #[arg(long, value_enum)]
        mode: Option<Mode>,
        /// A command that runs without asking, exactly as it is typed; repeat for more. Replaces
        /// all that were set before.
        #[arg(long, value_name = "COMMAND")]
        always_accept: Vec<String>,
        /// Remove this node's setting.
        #[arg(long, conflicts_with_all = ["mode", "always_accept"])]
        unset: bool,
    },
    /// Show what happens to a command: run, ask or refuse.
    #[command(after_help = "Example: mesh-node permissions check shell 'git status'")]
    Check {
        /// The tool's name.
        tool: String,
        /// The command, exactly as it is typed.
        command: String,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum NetworkCommand {
    /// Join the network of a community whose operator has added your Nostr key. The node must be
    /// running. It serves nobody there until you allow it.
    #[command(after_help = "Example: mesh-node network add 'wss://203.0.113.7:8443/#…'")]
    Add {
        /// The community's address, as its relay printed it.
        #[arg(value_name = "URL")]
        address: String,
    },
    /// Show the settings.
    #[command(after_help = "Example: mesh-node network show --json")]
    Show,
    /// Change one: `auto-gossip on|off`, `trusted all|none|NODE,…`, `prompts newest|own`,
    /// `accepting available|limited|busy|when-idle` (whether members may use this node; limited is
    /// one job at a time on each device; when-idle holds for all networks), `when-idle on|off`,
    /// `share-files on|off` (whether members may copy its models). Owners also set `name NAME`,
    /// `members-invite on|off` and `relays none|public|URL,…` (relays that this computer adds).
    #[command(after_help = "Example: mesh-node network set accepting limited")]
    Set {
        /// The setting to change.
        setting: String,
        /// Its new value.
        value: String,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Config {
    /// Check config.toml for mistakes.
    #[command(after_help = "Example: mesh-node config check")]
    Check,
    /// Show the settings that the next start uses unless flags override them, and the flags of the
    /// running node.
    #[command(after_help = "Example: mesh-node config show --json")]
    Show,
    /// Change one key of config.toml, from the node's next start on. The rest of the file stays as
    /// it is.
    #[command(
        after_help = "Examples:\n  mesh-node config set api 127.0.0.1:9400\n  \
                      mesh-node config set listen 0.0.0.0:7337,[::]:7337"
    )]
    Set {
        /// The key to change.
        key: String,
        /// As in the file; quotes may be left out, and a list is written with commas.
        value: String,
    },
    /// Take one key out of config.toml: its default applies from the node's next start on.
    #[command(after_help = "Example: mesh-node config unset api")]
    Unset {
        /// The key to take out.
        key: String,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum Identity {
    /// Print only the node id.
    #[command(after_help = "Example: mesh-node identity show")]
    Show,
    /// Print the public Nostr key by which communities know you, and make one if this home has
    /// none.
    #[command(after_help = "Example: mesh-node identity nostr")]
    Nostr {
        /// Use this secret key instead of making one: a file with an nsec; `-` is standard input.
        #[arg(long, value_name = "FILE", value_parser = path())]
        import: Option<PathBuf>,
    },
    /// Write the node's secret key to a new file. Anybody who has that file can act as this node.
    #[command(after_help = "Example: mesh-node identity export node.identity")]
    Export {
        /// The file to write; `-` is standard output.
        #[arg(value_parser = path())]
        file: PathBuf,
    },
    /// Give this home the identity of an exported node. Never run two nodes with one identity,
    /// because peers cannot tell them apart.
    #[command(after_help = "Example: mesh-node identity import node.identity --home ./new")]
    Import {
        /// The file to read; `-` is standard input.
        #[arg(value_parser = path())]
        file: PathBuf,
        /// If the home belongs to another node, replace its identity and keep the old key beside
        /// the new one. You must join the old node's networks again.
        #[arg(long)]
        replace: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum State {
    /// Check the database for damage, and show what is in it. Nothing is written.
    #[command(after_help = "Example: mesh-node state check --json")]
    Check,
    /// Write the node's networks, tickets, records and rules to a new file, without its key.
    #[command(after_help = "Example: mesh-node state export node.state")]
    Export {
        /// The file to write; `-` is standard output.
        #[arg(value_parser = path())]
        file: PathBuf,
    },
    /// Add an export of this node to what its home has. The newer of two records stays, and so do
    /// the settings of this home.
    #[command(after_help = "Example: mesh-node state import node.state --home ./new")]
    Import {
        /// The file to read; `-` is standard input.
        #[arg(value_parser = path())]
        file: PathBuf,
    },
}

/// A path, also where a shell has left its `~` as it is.
fn path() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().map(below_home)
}

#[cfg(test)]
mod tests;
