//! The actors and drivers of a node, each declared once: its address, what it is told, its
//! supervisor, its mailbox and its restarts. `runtime/core/tree` builds the actors, for both
//! worlds.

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
    /// One end of a job stream: a leaf of the transport, reached without passing through it.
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
    /// The jobs of one device.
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
    /// The choice of a provider for each request.
    Router, "router": router::Input => Profile {
        is_private: false,
        ..machine("Router", Branch::Gateway, OF_JOBS)
    };
    /// One request, from its arrival to the end of its answer.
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
    /// The node's snapshot.
    Observer, "observer": observer::Input => Profile {
        stops: 4,
        is_private: false,
        ..machine("Observer", Branch::Node, OF_PEERS)
    };
    /// What this node offers to one network.
    Publisher(network: NetworkId), "publisher": catalog_publisher::Input => Profile {
        is_private: false,
        ..machine("CatalogPublisher", Branch::Network(network), OF_NODE)
    };
    /// Calls of members of one network that have lost each other.
    Signaler(network: NetworkId), "signaler": relay_signaler::Input =>
        machine("RelaySignaler", Branch::Network(network), OF_NODE);
    /// The connections to one network's relays of Nostr.
    Nostr(network: NetworkId), "nostr": nostr::Command =>
        driver("NostrClient", Branch::Network(network), OF_NODE);
    /// Who may use this computer, and what each account has used.
    Lender, "lender": lender::Input => Profile {
        // After the gateway and the transport, which report to it.
        stops: 4,
        restart_costs: "up to five seconds of usage are not counted",
        ..machine("Lender", Branch::Node, OF_CLIENTS)
    };
    /// The files of the rules and the usage.
    LendingStore, "lending-store": lending_store::Command => Profile {
        stops: LAST_STOP,
        ..driver("LendingStore", Branch::Store, OF_NODE)
    };
    /// Measures whether somebody uses this computer.
    IdleProbe, "idle-probe": idle_probe::Command => driver("IdleProbe", Branch::Node, OF_NODE);
    /// Which models this node has and serves.
    Library, "library": library::Input => Profile {
        restart_costs: "commands that load or unload a model may have to be repeated",
        ..machine("Library", Branch::Node, OF_CLIENTS)
    };
    /// Model files, the file `served`, and the engines' configurations.
    ModelStore, "model-store": model_store::Command => driver("ModelStore", Branch::Node, OF_NODE);
    /// Which models are being fetched, and from whom.
    Downloader, "downloader": downloader::Input => machine("Downloader", Branch::Node, OF_NODE);
    /// The hub, and the files of downloads.
    Fetcher, "fetcher": fetcher::Command => driver("Fetcher", Branch::Node, OF_NODE);
    /// Who helps with this node's split models.
    Splitter, "splitter": splitter::Input => Profile {
        restart_costs: "helpers load their stages again",
        ..machine("Splitter", Branch::Node, OF_PEERS)
    };
    /// The names of helpers, and the stages that they fetch.
    SplitStore, "split-store": split_store::Command => driver("SplitStore", Branch::Node, OF_NODE);
    /// The stages that this node computes for members.
    StageHost, "stage-host": stage_host::Input => Profile {
        restart_costs: "the owners of split models connect again",
        ..machine("StageHost", Branch::Node, OF_PEERS)
    };
    /// The files and the processes of those stages.
    StageRunner, "stage-runner": stage_runner::Command => Profile {
        restart_costs: "the owners of split models connect again",
        ..driver("StageRunner", Branch::Node, OF_NODE)
    };
    /// Changes of membership that take several steps.
    Steward, "steward": steward::Input => machine("Steward", Branch::Node, OF_NODE);
    /// The node's readiness, when members were last seen, and the log's lines about networks.
    Monitor, "monitor": monitor::Command => driver("Monitor", Branch::Node, OF_NODE);
    /// Carries the messages of application actors, on this node and to members.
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
    /// Which models of a device are in memory, and which of them computes.
    Scheduler(device: DeviceId), "scheduler": scheduler::Input => Profile {
        restart_costs: "its engine reads its models again",
        ..machine("Scheduler", Branch::Inference, OF_JOBS)
    };
    /// Who may use and manage this computer, and until when.
    Access, "access": access::Input => Profile {
        restart_costs: "clients with a key wait for a moment",
        ..machine("Access", Branch::Node, OF_CLIENTS)
    };
    /// The files of phones, guests and grants, and the table that requests are checked against.
    AccessStore, "access-store": access_store::Command => Profile {
        restart_costs: "clients with a key wait for a moment",
        ..driver("AccessStore", Branch::Node, OF_CLIENTS)
    };
    /// Wakes the computer that has a model.
    Waker, "waker": waker::Input => Profile {
        restart_costs: "it forgets which computers did not wake",
        ..machine("Waker", Branch::Node, OF_PEERS)
    };
    /// Finds lost members on the local network, and this node's public address.
    Locator, "locator": locator::Input => machine("Locator", Branch::Node, OF_PEERS);
    /// Network cards, broadcasts and STUN.
    Lan, "lan": lan::Command => driver("Lan", Branch::Node, OF_NODE);
}

impl Address {
    /// The types of address that version 0.3 knows. Earlier releases name no other.
    pub const RELEASED_TYPES: u8 = 16;
    /// Earlier programs cannot decode the name of a child, so it counts as a type with this number.
    const CHILD_TYPE: u8 = AddressType::Lan as u8 + 1;

    /// The name of the actor, if an application actor has spawned it.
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

/// What holds for all actors of a type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Profile {
    /// The type, as the sources name it.
    pub kind: &'static str,
    /// The supervisor that starts the actor.
    pub supervisor: Branch,
    /// When it is started again.
    pub restart: Restart,
    /// Whether it owns something foreign. Otherwise it is a machine, which the simulator runs too.
    pub is_driver: bool,
    /// How much may wait in its mailbox.
    pub mailbox: MailboxLimits,
    /// The shortest healthy incarnation: after one, the whole budget of restarts is there again.
    pub healthy: Micros,
    /// When it stops with its node: the lowest first.
    pub stops: u8,
    /// Whether it is given prompts, answers, or what the secrets of tickets follow from.
    pub is_private: bool,
    /// What its restart costs users besides a moment.
    pub restart_costs: &'static str,
}

/// When an actor is started again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Restart {
    /// Always, unless it was stopped.
    Permanent,
    /// After an abnormal exit.
    Transient,
    /// Never.
    Temporary,
}

/// The limits of one mailbox. A step takes microseconds, so a mailbox holds what arrives during one
/// slow step of its neighbours, not a backlog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MailboxLimits {
    /// Messages of all classes. Data is rejected beyond it.
    pub messages: usize,
    /// Room above `messages` that only Control and Coalesce may take.
    pub reserve: usize,
    /// Bytes of data messages.
    pub data_bytes: usize,
    /// Bytes of frames, which come from a peer.
    pub frame_bytes: usize,
}

/// A supervisor: an inner node of the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Branch {
    /// The root. It never dies of a child.
    Node,
    /// Database and identity.
    Store,
    /// The endpoint.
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
    /// Application actors.
    Apps,
    /// The actors that those have spawned. A burst of spawns delays no other actor's restart.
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
    /// The branch above it; the root has none.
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

/// The last of [`Profile::stops`].
pub const LAST_STOP: u8 = 5;

/// An incarnation of this length was healthy: its end is a new problem. It is longer than the
/// longest wait before a restart: a child that dies while its neighbour waits for one is not
/// healthy.
const HEALTHY: Micros = Micros::from_secs(5);
/// The same for an engine: reading a large model takes minutes, and an engine whose model cannot be
/// read dies only after that.
const HEALTHY_ENGINE: Micros = Micros::from_secs(600);

/// One message per open request or job of the node at once.
const OF_JOBS: MailboxLimits = mailbox(8_192, 8_192, 64 << 20);
/// Five messages of each of 4,096 requests that begin and end during one stall.
const OF_CLIENTS: MailboxLimits = mailbox(20_480, 8_192, 64 << 20);
/// One message per peer, link or stream at once.
const OF_PEERS: MailboxLimits = mailbox(4_096, 4_096, 32 << 20);
/// One message per job of one peer, both ways, and as many frames; twenty of the largest prompts.
const OF_SESSION: MailboxLimits = mailbox(4 * JOBS_PER_PEER_MAX, 1_024, 32 << 20);
/// The neighbours report changes of this node alone.
const OF_NODE: MailboxLimits = mailbox(1_024, 1_024, 32 << 20);
/// One stream: a second of tokens at any speed, because its writer is told Full long before.
const OF_STREAM: MailboxLimits = mailbox(512, 64, 4 << 20);
/// The reserve holds the windows of the actor streams of all 1,024 connections.
const OF_EXCHANGE: MailboxLimits = mailbox(16_384, 16_384, 64 << 20);
/// Sixteen messages from each of 256 neighbours; the reserve has a report on every node.
const OF_APP: MailboxLimits = mailbox(4_096, 4_096, 16 << 20);
/// Frames about records from all neighbours together. What is rejected is synced again.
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
