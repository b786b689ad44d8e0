//! Actor startup parameters. They are reused after a crash and contain no earlier state.

use crate::{
    catalog_publisher, gossip_store, inference_worker, peer_session, relay_signaler, request_proxy,
    roster,
};
use serde::{Deserialize, Serialize};

/// Startup parameters for a supervised child.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Seed {
    /// Manages one network's membership.
    Roster(roster::Seed),
    /// Replicates one network's records.
    GossipStore(gossip_store::Seed),
    /// Runs the protocol with one peer.
    Session(peer_session::Seed),
    /// Selects a provider for each request.
    Router,
    /// Handles one request, from arrival to completion.
    Proxy(Box<request_proxy::Seed>),
    /// Runs one device's jobs.
    Worker(inference_worker::Seed),
    /// Maintains the node's status snapshot.
    Observer,
    /// A driver, built by the host or the simulator rather than the supervision tree.
    Driver,
    /// Publishes this node's offers to one network.
    Publisher(catalog_publisher::Seed),
    /// Exchanges calls between members that have lost contact.
    Signaler(relay_signaler::Seed),
    /// Enforces this computer's lending rules.
    Lender,
    /// Tracks the models that this node stores and serves.
    Library(crate::library::Seed),
    /// Manages model downloads.
    Downloader,
    /// Finds helpers for this node's split models.
    Splitter(crate::splitter::Seed),
    /// Computes stages for other members.
    StageHost(crate::stage_host::Seed),
    /// Carries out multi-step membership changes.
    Steward(crate::steward::Seed),
    /// Routes messages between application actors.
    Exchange(crate::exchange::Seed),
    /// An application actor, built by the embedding program.
    App(crate::app::Seed),
    /// Decides which of a device's models are loaded.
    Scheduler(crate::scheduler::Seed),
    /// Controls who may use and manage this computer.
    Access,
    /// Wakes the computer that has a model.
    Waker,
    /// Finds lost members, and this node's public address.
    Locator,
    /// Keeps copies of models for the networks.
    Placer(crate::placer::Seed),
}
