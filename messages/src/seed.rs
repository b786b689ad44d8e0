//! What an actor is started from, also after a crash: all that it needs, and none of its earlier
//! state.

use crate::{
    catalog_publisher, gossip_store, inference_worker, peer_session, relay_signaler, request_proxy,
    roster,
};
use serde::{Deserialize, Serialize};

/// What a child is built from.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Seed {
    /// Membership of one network.
    Roster(roster::Seed),
    /// The records of one network.
    GossipStore(gossip_store::Seed),
    /// The protocol with one peer.
    Session(peer_session::Seed),
    /// The choice of a provider for each request.
    Router,
    /// One request, from its arrival to the end of its answer.
    Proxy(Box<request_proxy::Seed>),
    /// The jobs of one device.
    Worker(inference_worker::Seed),
    /// The node's snapshot.
    Observer,
    /// A driver: the host or the simulator builds it, not the supervision tree.
    Driver,
    /// What this node offers to one network.
    Publisher(catalog_publisher::Seed),
    /// Calls of members that have lost each other.
    Signaler(relay_signaler::Seed),
    /// Who may use this computer.
    Lender,
    /// Which models this node has and serves.
    Library(crate::library::Seed),
    /// Which models are being fetched.
    Downloader,
    /// Who helps with this node's split models.
    Splitter(crate::splitter::Seed),
    /// The stages that this node computes for members.
    StageHost(crate::stage_host::Seed),
    /// Changes of membership that take several steps.
    Steward(crate::steward::Seed),
    /// The messages of application actors.
    Exchange(crate::exchange::Seed),
    /// An application actor: the program that embeds the node builds it.
    App(crate::app::Seed),
    /// Which models of a device are in memory.
    Scheduler(crate::scheduler::Seed),
    /// Who may use and manage this computer.
    Access,
    /// Wakes the computer that has a model.
    Waker,
    /// Finds lost members, and this node's public address.
    Locator,
}
