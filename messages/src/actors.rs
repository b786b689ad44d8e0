//! Declares each actor and driver of a node: its address, input type, supervisor, mailbox and
//! restart policy. `runtime/core/tree` builds the actors for both production and simulation.

#[macro_use]
mod declare;

use crate::limits::{FRAMES_WAITING_BYTES_MAX, JOBS_PER_PEER_MAX};
use crate::ports::{
    access_store, control, engine, fetcher, gateway, idle_probe, lan, lending_store, model_store,
    monitor, nostr, split_store, stage_runner, store, stream, transport,
};
use crate::{
    ActorName, Class, DeviceId, Micros, NetworkId, NodeId, RequestId, StreamId, WrongActor, access,
    app, catalog_publisher, downloader, exchange, gossip_store, inference_worker, lender, library,
    locator, observer, peer_session, relay_signaler, request_proxy, roster, router, scheduler,
    splitter, stage_host, steward, waker,
};
use declare::{Part as _, Uniform as _};
use serde::{Deserialize, Serialize};
use std::fmt;

actors! {
    /// The database and the identity files.
    Store, "store": store::Command => Profile {
        stops: LAST_STOP,
        ..driver("Store", Branch::Store, OF_PEERS)
    };
    /// The endpoint that all networks share.
    Transport, "transport": transport::Command => Profile {
        restart_costs: "all peers connect again",
        ..driver("Transport", Branch::Transport, OF_PEERS)
    };
    /// One end of a job stream: a leaf of the transport that is addressed directly.
    Stream(stream: StreamId), "stream": stream::Command => Profile {
        stops: 4,
        restart: Restart::Temporary,
        ..driver("Stream", Branch::Transport, OF_STREAM)
    };
    /// The engine of one device.
    Engine(device: DeviceId), "engine": engine::Command => Profile {
        healthy: HEALTHY_ENGINE,
        restart_costs: "it reads its models again",
        ..driver("Engine", Branch::Inference, OF_JOBS)
    };
    /// Runs the jobs of one device.
    Worker(device: DeviceId), "worker": inference_worker::Input =>
        machine("InferenceWorker", Branch::Inference, OF_JOBS);
    /// Membership of one network.
    Roster(network: NetworkId), "roster": roster::Input =>
        machine("Roster", Branch::Network(network), OF_PEERS);
    /// The records of one network.
    GossipStore(network: NetworkId), "records": gossip_store::Input =>
        machine("GossipStore", Branch::Network(network), OF_RECORDS);
    /// The protocol with one peer in one network.
    Session(network: NetworkId, peer: NodeId), "session": peer_session::Input => Profile {
        stops: 1,
        restart: Restart::Transient,
        ..machine("PeerSession", Branch::Sessions(network), OF_SESSION)
    };
    /// Chooses a provider for each request.
    Router, "router": router::Input => Profile {
        is_private: false,
        ..machine("Router", Branch::Gateway, OF_JOBS)
    };
    /// Handles one request, from arrival to the end of the response.
    Proxy(request: RequestId), "request": request_proxy::Input => Profile {
        stops: 0,
        restart: Restart::Temporary,
        ..machine("RequestProxy", Branch::Requests, OF_STREAM)
    };
    /// The HTTP server.
    Gateway, "gateway": gateway::Command => Profile {
        stops: 1,
        restart_costs: "clients lose their answers",
        ..driver("HttpGateway", Branch::Gateway, OF_CLIENTS)
    };
    /// The control socket.
    Control, "control": control::Command => Profile {
        stops: 0,
        ..driver("ControlSocket", Branch::Gateway, OF_NODE)
    };
    /// Maintains the node's snapshot.
    Observer, "observer": observer::Input => Profile {
        stops: 4,
        is_private: false,
        ..machine("Observer", Branch::Node, OF_PEERS)
    };
    /// Publishes this node's offers to one network.
    Publisher(network: NetworkId), "publisher": catalog_publisher::Input => Profile {
        is_private: false,
        ..machine("CatalogPublisher", Branch::Network(network), OF_NODE)
    };
    /// Signalling between members of one network that have lost contact.
    Signaler(network: NetworkId), "signaler": relay_signaler::Input =>
        machine("RelaySignaler", Branch::Network(network), OF_NODE);
    /// The connections to one network's Nostr relays.
    Nostr(network: NetworkId), "nostr": nostr::Command =>
        driver("NostrClient", Branch::Network(network), OF_NODE);
    /// Enforces lending rules and tracks usage per account.
    Lender, "lender": lender::Input => Profile {
        // Stops after the gateway and the transport, which report to it.
        stops: 4,
        restart_costs: "up to five seconds of usage are not counted",
        ..machine("Lender", Branch::Node, OF_CLIENTS)
    };
    /// Stores the lending rules and usage.
    LendingStore, "lending-store": lending_store::Command => Profile {
        stops: LAST_STOP,
        ..driver("LendingStore", Branch::Store, OF_NODE)
    };
    /// Detects whether this computer is in use.
    IdleProbe, "idle-probe": idle_probe::Command => driver("IdleProbe", Branch::Node, OF_NODE);
    /// Tracks the models that this node stores and serves.
    Library, "library": library::Input => Profile {
        restart_costs: "commands that load or unload a model may have to be repeated",
        ..machine("Library", Branch::Node, OF_CLIENTS)
    };
    /// Model files, the `served` file and engine configurations.
    ModelStore, "model-store": model_store::Command => driver("ModelStore", Branch::Node, OF_NODE);
    /// Tracks model downloads and their sources.
    Downloader, "downloader": downloader::Input => machine("Downloader", Branch::Node, OF_NODE);
    /// Accesses the hub and writes downloaded files.
    Fetcher, "fetcher": fetcher::Command => driver("Fetcher", Branch::Node, OF_NODE);
    /// Assigns helpers to this node's split models.
    Splitter, "splitter": splitter::Input => Profile {
        restart_costs: "helpers load their stages again",
        ..machine("Splitter", Branch::Node, OF_PEERS)
    };
    /// Stores helper names and the stages that helpers fetch.
    SplitStore, "split-store": split_store::Command => driver("SplitStore", Branch::Node, OF_NODE);
    /// The stages that this node computes for members.
    StageHost, "stage-host": stage_host::Input => Profile {
        restart_costs: "the owners of split models connect again",
        ..machine("StageHost", Branch::Node, OF_PEERS)
    };
    /// The files and processes of hosted stages.
    StageRunner, "stage-runner": stage_runner::Command => Profile {
        restart_costs: "the owners of split models connect again",
        ..driver("StageRunner", Branch::Node, OF_NODE)
    };
    /// Carries out multi-step membership changes.
    Steward, "steward": steward::Input => machine("Steward", Branch::Node, OF_NODE);
    /// Tracks node readiness and members' last-seen times, and logs network events.
    Monitor, "monitor": monitor::Command => driver("Monitor", Branch::Node, OF_NODE);
    /// Routes application actors' messages, locally and to members.
    Exchange, "exchange": exchange::Input => Profile {
        restart_costs: "application actors lose the messages that are on their way",
        ..machine("Exchange", Branch::Node, OF_EXCHANGE)
    };
    /// An actor or a driver on the public runtime, or the handle that sends to them.
    App(name: ActorName), "app": app::Input => Profile {
        is_driver: name.is_handle(),
        supervisor: if name.is_child() { Branch::Children } else { Branch::Apps },
        stops: 0,
        restart_costs: "it loses what it has not saved",
        ..machine("Application", Branch::Apps, OF_APP)
    };
    /// Decides which of a device's models are loaded, and which one runs.
    Scheduler(device: DeviceId), "scheduler": scheduler::Input => Profile {
        restart_costs: "its engine reads its models again",
        ..machine("Scheduler", Branch::Inference, OF_JOBS)
    };
    /// Tracks who may use and manage this computer, and until when.
    Access, "access": access::Input => Profile {
        restart_costs: "clients with a key wait for a moment",
        ..machine("Access", Branch::Node, OF_CLIENTS)
    };
    /// Stores phones, guests and grants, and holds the table that authorises requests.
    AccessStore, "access-store": access_store::Command => Profile {
        restart_costs: "clients with a key wait for a moment",
        ..driver("AccessStore", Branch::Node, OF_CLIENTS)
    };
    /// Wakes a sleeping computer that has a requested model.
    Waker, "waker": waker::Input => Profile {
        restart_costs: "it forgets which computers did not wake",
        ..machine("Waker", Branch::Node, OF_PEERS)
    };
    /// Discovers lost members on the local network, and this node's public address.
    Locator, "locator": locator::Input => machine("Locator", Branch::Node, OF_PEERS);
    /// Network interfaces, broadcasts and STUN.
    Lan, "lan": lan::Command => driver("Lan", Branch::Node, OF_NODE);
    /// Decides which copies of models this node keeps for its networks.
    Placer, "placer": crate::placer::Input => Profile {
        restart_costs: "missing copies get a new grace time",
        ..machine("Placer", Branch::Node, OF_PEERS)
    };
}

impl Address {
    /// The actor's name, if it was spawned by an application actor.
    #[must_use]
    pub const fn as_child(self) -> Option<ActorName> {
        if let Self::App(name) = self
            && name.is_child()
        {
            return Some(name);
        }
        None
    }
}

/// Properties shared by all actors of a type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Profile {
    /// The type's name in the source code.
    pub kind: &'static str,
    pub supervisor: Branch,
    pub restart: Restart,
    /// Whether the actor does I/O. Otherwise it is a machine, which also runs in the simulator.
    pub is_driver: bool,
    pub mailbox: MailboxLimits,
    /// The uptime after which an incarnation counts as healthy and the restart budget resets.
    pub healthy: Micros,
    /// The position in the shutdown order, lowest first.
    pub stops: u8,
    /// Whether the actor receives prompts, responses or key material for ticket secrets.
    pub is_private: bool,
    /// The user-visible impact of a restart, apart from a brief delay.
    pub restart_costs: &'static str,
}

/// An actor's restart policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Restart {
    /// Always, unless it was stopped.
    Permanent,
    /// After an abnormal exit.
    Transient,
    /// Never.
    Temporary,
}

/// The limits of one mailbox. Steps take microseconds, so a mailbox is sized for what arrives
/// during one slow step of another actor, not for a backlog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MailboxLimits {
    /// The message limit across all classes. Data messages are rejected above it.
    pub messages: usize,
    /// Extra capacity above `messages`, reserved for Control and Coalesce messages.
    pub reserve: usize,
    /// The byte limit for data messages.
    pub data_bytes: usize,
    /// The byte limit for frames from peers.
    pub frame_bytes: usize,
}

/// A supervisor: an inner node of the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Branch {
    /// The root. A child's failure never terminates it.
    Node,
    /// Database and identity.
    Store,
    Transport,
    /// Engines and workers.
    Inference,
    /// One network's actors.
    Network(NetworkId),
    /// One network's sessions.
    Sessions(NetworkId),
    /// Router, HTTP server, control socket.
    Gateway,
    /// Requests in progress.
    Requests,
    Apps,
    /// Children of application actors. Separate, so that a burst of spawns delays no other restart.
    Children,
}

impl fmt::Display for Branch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node => f.write_str("node"),
            Self::Store => f.write_str("node/store"),
            Self::Transport => f.write_str("node/transport"),
            Self::Inference => f.write_str("node/inference"),
            Self::Network(network) => write!(f, "node/network/{}", network.short()),
            Self::Sessions(network) => write!(f, "node/network/{}/sessions", network.short()),
            Self::Gateway => f.write_str("node/gateway"),
            Self::Requests => f.write_str("node/gateway/requests"),
            Self::Apps => f.write_str("node/apps"),
            Self::Children => f.write_str("node/children"),
        }
    }
}

impl Branch {
    /// The parent branch, or `None` for the root.
    #[must_use]
    pub const fn parent(self) -> Option<Self> {
        match self {
            Self::Node => None,
            Self::Sessions(network) => Some(Self::Network(network)),
            Self::Requests => Some(Self::Gateway),
            Self::Store
            | Self::Apps
            | Self::Children
            | Self::Transport
            | Self::Inference
            | Self::Network(_)
            | Self::Gateway => Some(Self::Node),
        }
    }
}

/// The highest value of [`Profile::stops`].
pub const LAST_STOP: u8 = 5;

/// The uptime after which a failure counts as a new problem. It exceeds the maximum restart
/// backoff, so a child that fails while a sibling is backing off does not count as healthy.
const HEALTHY: Micros = Micros::from_secs(5);
/// The healthy uptime for engines. A large model takes minutes to load, and a failing load may
/// crash the engine only at the end.
const HEALTHY_ENGINE: Micros = Micros::from_secs(600);

/// One queued message per in-flight request or job on the node.
const OF_JOBS: MailboxLimits = mailbox(8_192, 8_192, 64 << 20);
/// Five messages for each of 4,096 requests that start and finish during one stall.
const OF_CLIENTS: MailboxLimits = mailbox(20_480, 8_192, 64 << 20);
/// One queued message per peer, link or stream.
const OF_PEERS: MailboxLimits = mailbox(4_096, 4_096, 32 << 20);
/// One message and one frame per job of a peer in each direction; twenty maximum-size prompts.
const OF_SESSION: MailboxLimits = mailbox(4 * JOBS_PER_PEER_MAX, 1_024, 32 << 20);
/// Senders report only changes local to this node.
const OF_NODE: MailboxLimits = mailbox(1_024, 1_024, 32 << 20);
/// The mailbox of a stream. Backpressure starts well before it fills.
const OF_STREAM: MailboxLimits = mailbox(512, 64, 4 << 20);
/// The reserve holds the windows of the actor streams of all 1,024 connections.
const OF_EXCHANGE: MailboxLimits = mailbox(16_384, 16_384, 64 << 20);
/// Sixteen messages from each of 256 neighbours. The reserve holds one report per node.
const OF_APP: MailboxLimits = mailbox(4_096, 4_096, 16 << 20);
/// Record frames from all neighbours combined. Rejected frames are recovered by sync.
const OF_RECORDS: MailboxLimits = MailboxLimits {
    frame_bytes: 16 * FRAMES_WAITING_BYTES_MAX,
    ..OF_PEERS
};

const fn mailbox(messages: usize, reserve: usize, data_bytes: usize) -> MailboxLimits {
    MailboxLimits {
        messages,
        reserve,
        data_bytes,
        frame_bytes: FRAMES_WAITING_BYTES_MAX,
    }
}

const fn machine(kind: &'static str, supervisor: Branch, mailbox: MailboxLimits) -> Profile {
    Profile {
        kind,
        supervisor,
        restart: Restart::Permanent,
        is_driver: false,
        mailbox,
        healthy: HEALTHY,
        stops: 2,
        is_private: true,
        restart_costs: "",
    }
}

const fn driver(kind: &'static str, supervisor: Branch, mailbox: MailboxLimits) -> Profile {
    Profile {
        is_driver: true,
        stops: 3,
        ..machine(kind, supervisor, mailbox)
    }
}
