//! The supervision tree: a node's actors in start order.
//!
//! ```text
//! node
//! ├─ store        database, identity files; the lender's files
//! ├─ observer     the node's snapshot
//! ├─ lender       who may use this computer; its idle probe
//! ├─ library      which models it serves; their store
//! ├─ downloader   which models it fetches; its fetcher
//! ├─ placer       which copies of models it keeps for its networks
//! ├─ splitter     who helps with its split models; its store
//! ├─ stage-host   the stages that it computes for members; their runner
//! ├─ access       who may use and manage this computer, with access-store
//! ├─ steward      changes of membership that take several steps
//! ├─ waker        wakes the computer that has a model
//! ├─ locator      finds lost members and the public address; lan: the driver of both
//! ├─ exchange     the messages of application actors; apps: those actors and their drivers
//! ├─ children     [dynamic] the actors that those spawn
//! ├─ monitor      readiness, when members were last seen, the log about networks
//! ├─ transport    one endpoint for all networks
//! ├─ gateway      Router, HTTP server, control socket; requests [dynamic]: RequestProxy
//! ├─ inference    per device: engine, Scheduler and InferenceWorker
//! └─ network/<id> GossipStore, CatalogPublisher, Roster; sessions [dynamic]: PeerSession;
//!                 if its owner names relays of Nostr: RelaySignaler and its client
//! ```
//!
//! Production and the simulator both build their actors here. Children stop in reverse order.

use kernel::{Child, Ctx, DynMachine, Erased};
use messages::catalog_publisher::{self, Machine};
use messages::{Address, DeviceId, Seed, app, exchange, gossip_store, inference_worker, roster};

/// Builds the machine for a seed. The runtime builds drivers and application actors itself.
#[must_use]
pub fn build(seed: &Seed, ctx: Ctx) -> Option<Box<dyn DynMachine>> {
    fn erased(machine: impl kernel::Machine) -> Box<dyn DynMachine> {
        Box::new(Erased::new(machine))
    }
    Some(match seed {
        Seed::Roster(seed) => erased(::roster::Roster::new(seed.clone(), ctx)),
        Seed::GossipStore(seed) => erased(::gossip_store::GossipStore::new(seed.clone(), ctx)),
        Seed::Publisher(seed) => erased(::catalog_publisher::CatalogPublisher::new(
            seed.clone(),
            ctx,
        )),
        Seed::Signaler(seed) => erased(::relay_signaler::RelaySignaler::new(*seed, ctx)),
        Seed::Session(seed) => erased(::peer_session::PeerSession::new(seed.clone(), ctx)),
        Seed::Router => erased(::router::Router::new(ctx)),
        Seed::Proxy(seed) => erased(::request_proxy::RequestProxy::new((**seed).clone(), ctx)),
        Seed::Worker(seed) => erased(::inference_worker::InferenceWorker::new(seed.clone(), ctx)),
        Seed::Scheduler(seed) => erased(::scheduler::Scheduler::new(*seed, ctx)),
        Seed::Observer => erased(::observer::Observer::new(ctx)),
        Seed::Access => erased(::access::Access::default()),
        Seed::Lender => erased(::lender::Lender::new(ctx)),
        Seed::Waker => erased(::waker::Waker::default()),
        Seed::Locator => erased(::locator::Locator::default()),
        Seed::Placer(seed) => erased(::placer::Placer::new(*seed, ctx)),
        Seed::Library(seed) => erased(::library::Library::new(seed.clone(), ctx)),
        Seed::Downloader => erased(::downloader::Downloader::new(ctx)),
        Seed::Splitter(seed) => erased(::splitter::Splitter::new(seed.clone(), ctx)),
        Seed::StageHost(seed) => erased(::stage_host::StageHost::new(seed.clone(), ctx)),
        Seed::Steward(seed) => erased(::steward::Steward::new(seed.clone(), ctx)),
        Seed::Exchange(seed) => erased(::exchange::Exchange::new(seed.clone())),
        Seed::Driver | Seed::App(_) => return None,
    })
}

/// The configuration of a node's supervision tree.
#[derive(Clone, Debug, PartialEq)]
pub struct TreeConfig {
    /// One seed per network.
    pub networks: Vec<roster::Seed>,
    /// One seed per device.
    pub workers: Vec<inference_worker::Seed>,
    /// The software and hardware details that the node publishes.
    pub machine: Machine,
    /// Whether to run the control socket and monitor.
    pub control: bool,
    /// The address of the hub, if the node has a library of model files.
    pub library_hub: Option<String>,
    /// Whether the node can download models.
    pub downloads: bool,
    /// Whether the node can split its models across two computers.
    pub splits: bool,
    /// Whether members can ask the node to compute a stage.
    pub stages: bool,
    /// Whether to run the steward.
    pub steward: bool,
    /// Whether to run the access actor.
    pub access: bool,
    /// Whether to run the waker, the locator and their driver.
    pub lan: bool,
    /// Whether to run the placer.
    pub placer: bool,
    /// The application actors, including the handle if there is one.
    pub apps: Vec<app::Seed>,
}

impl TreeConfig {
    /// The static children in start order.
    #[must_use]
    pub fn children(&self) -> Vec<Child> {
        let mut children = vec![
            Child::driver(Address::Store),
            Child::new(Address::Observer, Seed::Observer),
            Child::driver(Address::Transport),
            // Must precede the router, which sends it the model list in its first step.
            Child::driver(Address::Gateway),
            Child::new(Address::Router, Seed::Router),
            Child::driver(Address::LendingStore),
            Child::driver(Address::IdleProbe),
            Child::new(Address::Lender, Seed::Lender),
        ];
        if self.access {
            children.push(Child::driver(Address::AccessStore));
            children.push(Child::new(Address::Access, Seed::Access));
        }
        if let Some(hub) = self.library_hub.clone() {
            children.push(Child::driver(Address::ModelStore));
            let scheduled = self.workers.iter().filter(|it| it.has_scheduler);
            let devices = scheduled.map(|it| it.device).collect();
            let seed = messages::library::Seed { hub, devices };
            children.push(Child::new(Address::Library, Seed::Library(seed)));
        }
        if self.downloads {
            children.push(Child::driver(Address::Fetcher));
            children.push(Child::new(Address::Downloader, Seed::Downloader));
        }
        children.extend(self.placer.then(|| self.placer_child()));
        let networks = || self.networks.iter().map(|it| it.network).collect();
        if self.splits {
            let seed = messages::splitter::Seed {
                networks: networks(),
            };
            children.push(Child::driver(Address::SplitStore));
            children.push(Child::new(Address::Splitter, Seed::Splitter(seed)));
        }
        if self.stages {
            let seed = messages::stage_host::Seed {
                networks: networks(),
            };
            children.push(Child::driver(Address::StageRunner));
            children.push(Child::new(Address::StageHost, Seed::StageHost(seed)));
        }
        if self.steward {
            let seed = messages::steward::Seed {
                networks: networks(),
            };
            children.push(Child::new(Address::Steward, Seed::Steward(seed)));
        }
        children.extend(self.lan.then(lan_children).into_iter().flatten());
        if self.control {
            children.push(Child::driver(Address::Monitor));
            children.push(Child::driver(Address::Control));
        }
        for worker in &self.workers {
            children.push(Child::driver(Address::Engine(worker.device)));
            if worker.has_scheduler {
                let seed = messages::scheduler::Seed {
                    device: worker.device,
                };
                children.push(Child::new(worker.engine(), Seed::Scheduler(seed)));
            }
            let at = Address::Worker(worker.device);
            children.push(Child::new(at, Seed::Worker(worker.clone())));
        }
        let devices: Vec<_> = self.workers.iter().map(|worker| worker.device).collect();
        children.extend(app_children(&self.apps));
        let of = |seed| network_children(seed, &devices, &self.machine, &self.apps);
        children.extend(self.networks.iter().cloned().flat_map(of));
        children
    }

    fn placer_child(&self) -> Child {
        let can_keep = self.downloads && self.library_hub.is_some();
        let holds = can_keep.then(|| self.machine.holds());
        Child::new(
            Address::Placer,
            Seed::Placer(messages::placer::Seed { holds }),
        )
    }
}

fn lan_children() -> [Child; 3] {
    [
        Child::driver(Address::Lan),
        Child::new(Address::Waker, Seed::Waker),
        Child::new(Address::Locator, Seed::Locator),
    ]
}

/// The exchange and the application actors, if there are any.
fn app_children(apps: &[app::Seed]) -> impl Iterator<Item = Child> {
    let exchange = apps.first().map(|app| exchange::Seed {
        me: app.me,
        actors: apps.to_vec(),
    });
    let exchange = exchange.map(|seed| Child::new(Address::Exchange, Seed::Exchange(seed)));
    let apps = apps
        .iter()
        .map(|app| match app.name.is_handle() || app.is_driver {
            true => Child::driver(Address::App(app.name)),
            false => Child::new(Address::App(app.name), Seed::App(app.clone())),
        });
    exchange.into_iter().chain(apps)
}

/// A network's static children. Also used when a running node joins a network.
#[must_use]
pub fn network_children(
    mut seed: roster::Seed,
    devices: &[DeviceId],
    machine: &Machine,
    apps: &[app::Seed],
) -> [Child; 3] {
    let network = seed.network;
    seed.has_actors = apps.iter().any(|app| app.is_in(network));
    let publisher = Seed::Publisher(catalog_publisher::Seed {
        network,
        devices: devices.to_vec(),
        machine: machine.clone(),
    });
    let records = Seed::GossipStore(gossip_store::Seed {
        network,
        me: seed.me,
        shares: true,
    });
    [
        // The roster sends it the member list once ready.
        Child::new(Address::GossipStore(network), records),
        Child::new(Address::Publisher(network), publisher),
        Child::new(Address::Roster(network), Seed::Roster(seed)),
    ]
}

/// The child that serves one request.
#[must_use]
pub fn request_child(seed: messages::request_proxy::Seed) -> Child {
    Child::new(Address::Proxy(seed.request), Seed::Proxy(Box::new(seed)))
}
