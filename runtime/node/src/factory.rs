//! Builds the drivers of one node, at each of their starts.

use crate::services::NodeServices;
use driver_api::{AccessStore, HttpGateway};
use driver_control::{ControlConfig, ControlSocket, Socket};
use driver_engine::{Engines, LlamaEngine, ModelStore, SplitStore, StageRunner, Stages};
use driver_handle::{BlockingDriver, HandleDriver, TaskDriver};
use driver_idle::IdleProbe;
use driver_iroh::{IrohConfig, IrohTransport};
use driver_lan::Lan;
use driver_nostr::NostrClient;
use driver_scripted::{ScriptedConfig, ScriptedEngine};
use driver_store::RedbStore;
use driver_store::lending::LendingStore;
use driver_upstream::{Upstream, UpstreamEngine};
use host::{Driver, DriverFactory, Port};
use hub::{Fetcher, FetcherConfig};
use kernel::{Child, Ctx, DynMachine, Failure, NewTree, StepInput};
use management::{Monitor, MonitorConfig};
use messages::{ActorName, Address, DeviceId, app};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The engines that compute on the node's devices.
pub(crate) enum EngineConfig {
    Scripted(ScriptedConfig),
    /// One for each device.
    Llama(Arc<Engines>),
}

/// Builds drivers from the state that outlives them.
pub(crate) struct Factory {
    pub(crate) node: Arc<NodeServices>,
    pub(crate) transport: IrohConfig,
    pub(crate) socket: Arc<Socket>,
    pub(crate) monitor: MonitorConfig,
    pub(crate) engine: Option<EngineConfig>,
    /// Nothing for the node of a community, which downloads nothing.
    pub(crate) fetcher: Option<Arc<FetcherConfig>>,
    pub(crate) stages: Arc<Stages>,
    /// Other servers, each in the place of a device.
    pub(crate) upstreams: BTreeMap<DeviceId, Upstream>,
    pub(crate) is_isolated: bool,
}

/// Replaces a driver that would reach other computers.
struct Unplugged;

impl Driver for Unplugged {
    fn on_input(&mut self, _: StepInput) -> Result<(), Failure> {
        Ok(())
    }
}

impl Factory {
    fn engines(&self) -> Result<Arc<Engines>, &'static str> {
        let engines = self.node.models.as_ref().map(|it| Arc::clone(&it.engines));
        engines.ok_or("this node has no model files")
    }

    /// A registered driver, or else the handle.
    fn app_driver(&self, name: ActorName, port: Port) -> Result<Box<dyn Driver>, Failure> {
        let apps = self
            .node
            .apps
            .as_ref()
            .ok_or("this node has no application actors")?;
        if let Some(handler) = apps.registry.handler(name) {
            return Ok(Box::new(TaskDriver::new(name, handler, port)));
        }
        let Some(function) = apps.registry.function(name) else {
            return Ok(Box::new(HandleDriver::new(
                apps.messenger.clone(),
                apps.network,
                port,
            )));
        };
        Ok(Box::new(BlockingDriver::new(name, function, port)))
    }

    fn engine(&self, device: DeviceId, port: Port) -> Result<Box<dyn Driver>, Failure> {
        if let Some(server) = self.upstreams.get(&device) {
            return Ok(Box::new(UpstreamEngine::new(server.clone(), device, port)));
        }
        Ok(match &self.engine {
            Some(EngineConfig::Scripted(config)) => Box::new(ScriptedEngine::new(*config, port)?),
            Some(EngineConfig::Llama(engines)) => {
                let assignment = engines.assignment(device);
                let assignment = assignment
                    .ok_or_else(|| Failure(format!("this node has no {}", port.address())))?;
                Box::new(LlamaEngine::new(assignment, port))
            }
            None => return Err("this node has no engine".into()),
        })
    }
}

impl DriverFactory for Factory {
    fn tree(&self) -> Option<NewTree> {
        Some(driver_gossip::tree)
    }

    fn app(&self, seed: &app::Seed, ctx: Ctx) -> Option<Box<dyn DynMachine>> {
        self.node.apps.as_ref()?.registry.build(seed, ctx)
    }

    fn build(&self, child: &Child, port: Port) -> Result<Box<dyn Driver>, Failure> {
        let (at, node) = (child.at, &self.node);
        Ok(match at {
            Address::Transport | Address::Nostr(_) | Address::Lan | Address::Fetcher
                if self.is_isolated =>
            {
                Box::new(Unplugged)
            }
            Address::Store => Box::new(RedbStore::new(node.database().clone(), port)),
            Address::Transport => Box::new(IrohTransport::new(self.transport.clone(), port)?),
            Address::Gateway => Box::new(HttpGateway::new(
                node.running.front.clone(),
                Arc::new(node.page.clone()),
                port,
            )),
            Address::Control => {
                let config = ControlConfig {
                    socket: Arc::clone(&self.socket),
                    actors: node.actors.clone(),
                    operations: Arc::new(node.operations.clone()),
                };
                Box::new(ControlSocket::new(config, port))
            }
            Address::AccessStore => Box::new(AccessStore::new(node.running.front.clone(), port)),
            Address::Monitor => Box::new(Monitor::new(self.monitor.clone(), port)),
            Address::Engine(device) => self.engine(device, port)?,
            Address::Nostr(_) => {
                let keys = &node.running.networks.config.nostr;
                let (own, user) = (keys.node(), keys.user());
                Box::new(NostrClient::new(own, user, driver_iroh::pinned_tls, port))
            }
            Address::LendingStore => Box::new(LendingStore::new(node.lending.clone(), port)),
            Address::IdleProbe => {
                let (node, stages) = (Arc::clone(node), Arc::clone(&self.stages));
                let is_computing = move || node.is_computing() || stages.are_running();
                Box::new(IdleProbe::new(Arc::new(is_computing), port))
            }
            Address::Lan => Box::new(Lan::new(&self.transport.secret_key, port)),
            Address::ModelStore => Box::new(ModelStore::new(self.engines()?, port)),
            Address::SplitStore => Box::new(SplitStore::new(self.engines()?, port)),
            Address::StageRunner => Box::new(StageRunner::new(Arc::clone(&self.stages), port)),
            Address::Fetcher => {
                let config = self.fetcher.clone().ok_or("this node downloads nothing")?;
                Box::new(Fetcher::new(config, port))
            }
            Address::App(name) => self.app_driver(name, port)?,
            Address::Stream(_)
            | Address::Exchange
            | Address::Downloader
            | Address::Library
            | Address::Splitter
            | Address::StageHost
            | Address::Steward
            | Address::Waker
            | Address::Placer
            | Address::Locator
            | Address::Access
            | Address::Lender
            | Address::Worker(_)
            | Address::Scheduler(_)
            | Address::Roster(_)
            | Address::GossipStore(_)
            | Address::Session(..)
            | Address::Router
            | Address::Proxy(_)
            | Address::Observer
            | Address::Publisher(_)
            | Address::Signaler(_) => return Err(Failure(format!("{at} is no driver"))),
        })
    }
}
