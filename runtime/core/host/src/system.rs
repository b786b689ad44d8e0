//! A node's actor system, started and stopped as a unit.

use crate::actor::{Body, Envelope, HostArgs, Post};
use crate::clock::Clock;
use crate::directory::{Directory, gauge_of};
use crate::driver::{DriverFactory, Port};
use crate::panics::guard;
use crate::recipient::Gauge;
use crate::supervisor::{ActorFactory, Supervise, Supervisor};
use kernel::{
    Child, Ctx, Effect, Entropy, Exit, Failure, How, Incarnation, Origin, Signer, Source,
};
use messages::{Address, Branch, LAST_STOP, Message, Seed};
use platform::Locked;
use ractor::{Actor, ActorRef};
use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinSet;

/// How long shutdown waits for each group of actors before moving on.
const STOP_WAIT: Duration = Duration::from_secs(3);
/// How often shutdown polls for a group to exit.
const STOP_POLL: Duration = Duration::from_millis(5);

/// The configuration of an actor system.
pub struct ActorSystemConfig {
    /// The node's durable boot counter.
    pub boot: u64,
    /// The secret seed for all of this node's randomness, regenerated at each start.
    pub entropy_seed: [u8; 32],
    /// The node's signer.
    pub signer: Arc<dyn Signer>,
    /// The driver factory.
    pub drivers: Arc<dyn DriverFactory>,
    /// Builds the node's built-in machines. Injected so that drivers do not depend on actor crates.
    pub machines: fn(&Seed, Ctx) -> Option<Box<dyn kernel::DynMachine>>,
}

impl fmt::Debug for ActorSystemConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ActorSystemConfig")
            .field("boot", &self.boot)
            .finish_non_exhaustive()
    }
}

/// A running node's actors.
#[derive(Debug)]
pub struct ActorSystem {
    directory: Arc<Directory>,
    root: ActorRef<Supervise>,
    _timer: JoinSet<()>,
}

type StartFuture = Pin<Box<dyn Future<Output = Result<ActorSystem, String>> + Send>>;

impl ActorSystem {
    /// Starts the root, then the children in order.
    pub fn start(config: ActorSystemConfig, children: Vec<Child>) -> StartFuture {
        // A future is compiled in the crate that awaits it, which would pull in all actor code.
        // Boxing keeps that code in this crate, which is built with optimisations.
        Box::pin(Self::begin(config, children))
    }

    async fn begin(config: ActorSystemConfig, children: Vec<Child>) -> Result<Self, String> {
        let directory = Arc::new(Directory::new(
            config.signer.node(),
            config.boot,
            Clock::start(),
        ));
        let factory = Arc::new(NodeActors {
            config,
            directory: Arc::clone(&directory),
            starting: Mutex::default(),
        });
        let supervisor = Supervisor {
            branch: Branch::Node,
            factory,
        };
        let (root, _task) = Supervisor::spawn(None, supervisor, Arc::default())
            .await
            .map_err(|error| error.to_string())?;
        directory.bind(root.clone());
        let mut timer = JoinSet::new();
        timer.spawn(Arc::clone(&directory).keep_time());
        let system = Self {
            directory,
            root,
            _timer: timer,
        };
        for child in children {
            system.start_child(child);
        }
        Ok(system)
    }

    /// The node's directory.
    #[must_use]
    pub const fn directory(&self) -> &Arc<Directory> {
        &self.directory
    }

    /// Starts an additional child.
    pub fn start_child(&self, child: Child) {
        self.directory
            .apply(Source::World, &mut vec![Effect::Start(Arc::new(child))]);
    }

    /// Sends a message from outside the node. Undeliverable messages are dropped.
    pub fn tell(&self, message: Message) {
        self.directory.send(Source::World, message);
    }

    /// Drains and stops all actors group by group, in reverse start order.
    pub async fn stop(self) {
        self.stop_with(|_, _| {}).await;
    }

    /// Like [`Self::stop`], but calls `before` ahead of each group. The group drains its mailboxes,
    /// so it still handles messages that `before` sends.
    pub async fn stop_with(self, before: impl Fn(&Self, u8)) {
        for group in 0..=LAST_STOP {
            before(&self, group);
            let in_group = |who: &Address| who.profile().stops == group;
            let mut stops: Vec<Effect> = self
                .directory
                .addresses()
                .into_iter()
                .filter(in_group)
                .map(|who| Effect::Stop(who, How::Drain))
                .collect();
            self.directory.apply(Source::World, &mut stops);
            let gone = async {
                while self.directory.has_any(in_group) {
                    tokio::time::sleep(STOP_POLL).await;
                }
            };
            if tokio::time::timeout(STOP_WAIT, gone).await.is_err() {
                tracing::warn!(group, "some actors did not stop in time");
            }
        }
        self.root.stop(None);
    }
}

struct NodeActors {
    config: ActorSystemConfig,
    directory: Arc<Directory>,
    starting: Mutex<BTreeMap<Incarnation, Starting>>,
}

/// State held for an incarnation until it has started. Only drivers have a port.
type Starting = (Arc<Gauge>, Option<Port>);

impl ActorFactory for NodeActors {
    fn build(&self, child: &Child, incarnation: Incarnation) -> Result<HostArgs, Failure> {
        let at = child.at;
        let (mut own_port, mut recording) = (None, None);
        let body = if child.seed == Seed::Driver {
            let port = Port::new(Arc::clone(&self.directory), at, incarnation);
            let driver = self.config.drivers.build(child, port.clone())?;
            own_port = Some(port);
            Body::Driver(driver)
        } else {
            let ctx = Ctx {
                entropy: Entropy::of(&self.config.entropy_seed, at, incarnation),
                signer: Arc::clone(&self.config.signer),
                tree: self.config.drivers.tree(),
            };
            let machine = if let Seed::App(seed) = &child.seed {
                // A panicking constructor must not take down the supervisor and its other actors.
                let built = guard(|| self.config.drivers.app(seed, ctx));
                built.map_err(|place| Failure(format!("its constructor panicked {place}")))?
            } else {
                (self.config.machines)(&child.seed, ctx)
            };
            let machine = machine.ok_or_else(|| Failure(format!("{at} is no machine")))?;
            recording = self.directory.recorder().start(at, || Origin {
                node: self.config.signer.node(),
                at,
                incarnation,
                seed: child.seed.clone(),
                entropy: Entropy::seed_of(&self.config.entropy_seed, at, incarnation),
            });
            Body::Machine(machine)
        };
        let gauge = gauge_of(at);
        let kept = (Arc::clone(&gauge), own_port);
        self.starting.locked().insert(incarnation, kept);
        let post = Arc::clone(&self.directory) as Arc<dyn Post>;
        Ok(HostArgs {
            body,
            at,
            incarnation,
            gauge,
            post,
            recording,
        })
    }

    fn started(&self, who: Address, incarnation: Incarnation, actor: ActorRef<Envelope>) {
        let kept = self.starting.locked().remove(&incarnation);
        let (gauge, port) = kept.unwrap_or_else(|| (gauge_of(who), None));
        if let Some(port) = port {
            port.bind(actor.clone());
        }
        self.directory.started(who, incarnation, actor, gauge);
    }

    fn exited(&self, who: Address, incarnation: Incarnation, exit: Exit) {
        self.starting.locked().remove(&incarnation);
        self.directory.exited(who, incarnation, exit);
    }
}
