//! Registration of application actors.

use crate::async_driver::Handler;
use crate::context::SAVED;
use crate::driver::Function;
use crate::hosted::Hosted;
use crate::payload::decode;
use crate::{Actor, AsyncDriver, Data, Driver, Name, Task};
use kernel::{Ctx, DynMachine, Erased};
use messages::wire::actors::ACTORS_MAX;
use messages::{ActorName, NetworkId, app, roster};
use std::any::type_name;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The type names of the children that an actor may spawn.
type Kinds = Arc<[&'static str]>;
type Constructor = dyn Fn(app::Seed, Ctx, Kinds) -> Box<dyn DynMachine> + Send + Sync;
type ChildConstructor = fn(&app::Seed, Ctx, Kinds) -> Option<Box<dyn DynMachine>>;

fn hosted<A: Actor>(actor: A, seed: app::Seed, ctx: Ctx, kinds: Kinds) -> Box<dyn DynMachine> {
    Box::new(Erased::new(Hosted::new(actor, seed, ctx.entropy, kinds)))
}

/// An actor's name, constructor and visibility. Pass it to a node or a simulated mesh.
#[derive(Clone)]
#[must_use]
pub struct Registration {
    name: ActorName,
    constructor: Arc<Constructor>,
    /// Builds a blocking driver's function.
    function: Option<Arc<dyn Fn() -> Function + Send + Sync>>,
    /// Builds an async driver's function.
    handler: Option<Arc<dyn Fn() -> Handler + Send + Sync>>,
    children: BTreeMap<&'static str, ChildConstructor>,
    kinds: Kinds,
    shares_children: bool,
    network: Option<NetworkId>,
    is_in_all_networks: bool,
    is_shared: bool,
}

impl Registration {
    /// Registers an actor that is reachable only from its own node. `new` builds each incarnation.
    pub fn new<A: Actor>(name: Name<A>, new: impl Fn() -> A + Send + Sync + 'static) -> Self {
        let constructor = move |seed, ctx, kinds| hosted(new(), seed, ctx, kinds);
        Self {
            name: name.untyped(),
            constructor: Arc::new(constructor),
            function: None,
            handler: None,
            children: BTreeMap::new(),
            kinds: Kinds::default(),
            shares_children: false,
            network: None,
            is_in_all_networks: false,
            is_shared: false,
        }
    }

    /// Registers a driver: a function that may block, available to local actors. It handles
    /// messages one at a time, in order. `new` is called at startup and after a panic.
    ///
    /// The simulator calls the function within a step, so give it an in-memory implementation.
    pub fn driver<M: Data, R: Data, F: FnMut(M) -> R + Send + 'static>(
        name: Name<Driver<M, R>>,
        new: impl Fn() -> F + Send + Sync + 'static,
    ) -> Self {
        let (new, simulated) = {
            let new = Arc::new(new);
            (Arc::clone(&new), new)
        };
        Self {
            function: Some(Arc::new(move || Driver::erase(new()))),
            ..Self::new(name, move || Driver::new(simulated()))
        }
    }

    /// Registers a driver that handles up to 256 concurrent requests, each as a future. `new` is
    /// called at startup and after a panic, which aborts all in-flight requests.
    ///
    /// The simulator has no tokio runtime, so give it an implementation that awaits only its
    /// [`Task`].
    pub fn async_driver<M: Data, R: Data, I: Data, F, W>(
        name: Name<AsyncDriver<M, R, I>>,
        new: impl Fn() -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: FnMut(M, Task<I>) -> W + Send + 'static,
        W: Future<Output = R> + Send + 'static,
    {
        Self {
            handler: Some(Arc::new(move || AsyncDriver::erase(new()))),
            ..Self::new(name, AsyncDriver::placeholder)
        }
    }

    /// Allows the actor and its descendants to spawn children of type `B`.
    pub fn child<B: Actor>(mut self) -> Self {
        self.children.insert(type_name::<B>(), |seed, ctx, kinds| {
            let state: B = decode(SAVED, &seed.spawned.as_ref()?.state).ok()?;
            Some(hosted(state, seed.clone(), ctx, kinds))
        });
        self.kinds = self.children.keys().copied().collect();
        self
    }

    /// Shares the actor, and also lets members message and watch its children. Grandchildren stay
    /// private.
    pub const fn shared_with_children(mut self) -> Self {
        (self.is_shared, self.shares_children) = (true, true);
        self
    }

    /// Adds the actor to all of the node's networks, including those joined later.
    pub const fn in_all_networks(mut self) -> Self {
        self.is_in_all_networks = true;
        self
    }

    /// Lets network members message the actor and discover it through its group.
    pub const fn shared(mut self) -> Self {
        self.is_shared = true;
        self
    }

    /// Places the actor in this network rather than the node handle's default.
    pub const fn network(mut self, network: NetworkId) -> Self {
        self.network = Some(network);
        self
    }

    /// The actor's name.
    #[must_use]
    pub const fn name(&self) -> ActorName {
        self.name
    }
}

impl fmt::Debug for Registration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Registration({})", self.name)
    }
}

/// Why a set of registrations is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RegistrationError {
    /// The name is a duplicate, is `handle`, or is a child name.
    #[error("the name `{0}` is taken on this node: give the actor another one")]
    NameTaken(ActorName),
    /// Too many actors are registered.
    #[error("a node runs at most {} actors of a program", ACTORS_MAX - 1)]
    TooMany,
    /// The node is not a member of the actor's network.
    #[error("the actor `{0}` is registered for the network {1}, which this node has not joined")]
    NotAMember(ActorName, NetworkId),
}

/// A node's registered actors.
#[derive(Clone, Debug, Default)]
pub struct Registry(BTreeMap<ActorName, Registration>);

impl Registry {
    /// Validates the actors' names and count.
    pub fn new(all: impl IntoIterator<Item = Registration>) -> Result<Self, RegistrationError> {
        let mut named = BTreeMap::new();
        for registration in all {
            let name = registration.name;
            if name.is_handle() || name.is_child() || named.insert(name, registration).is_some() {
                return Err(RegistrationError::NameTaken(name));
            }
        }
        // The handle occupies one slot.
        match named.len() < ACTORS_MAX {
            true => Ok(Self(named)),
            false => Err(RegistrationError::TooMany),
        }
    }

    /// Builds the seeds of all registered actors for a node in these networks.
    pub fn seeds(
        &self,
        networks: &[roster::Seed],
        default: NetworkId,
    ) -> Result<Vec<app::Seed>, RegistrationError> {
        let seed = |it: &Registration| {
            let seed = Self::seed(it.name, networks, it.network.unwrap_or(default))?;
            let all = || networks.iter().map(|it| it.network).collect();
            let is_driver = it.function.is_some() || it.handler.is_some();
            Ok(app::Seed {
                all_networks: it.is_in_all_networks.then(all),
                // Drivers cannot see the caller, so they are never shared.
                is_shared: it.is_shared && !is_driver,
                is_driver,
                shares_children: it.shares_children,
                ..seed
            })
        };
        self.0.values().map(seed).collect()
    }

    /// Builds the seed of a private actor.
    pub fn seed(
        name: ActorName,
        networks: &[roster::Seed],
        network: NetworkId,
    ) -> Result<app::Seed, RegistrationError> {
        let roster = networks.iter().find(|it| it.network == network);
        let roster = roster.ok_or(RegistrationError::NotAMember(name, network))?;
        Ok(app::Seed {
            name,
            me: roster.me,
            network,
            person: roster.credential.person(),
            all_networks: None,
            is_shared: false,
            is_driver: false,
            shares_children: false,
            spawned: None,
        })
    }

    /// Builds the function of a registered driver.
    #[must_use]
    pub fn function(&self, name: ActorName) -> Option<Function> {
        Some(self.0.get(&name)?.function.as_ref()?())
    }

    /// Builds the function of a registered asynchronous driver.
    #[must_use]
    pub fn handler(&self, name: ActorName) -> Option<Handler> {
        Some(self.0.get(&name)?.handler.as_ref()?())
    }

    /// Builds an incarnation of a registered actor, or of one of its descendants.
    #[must_use]
    pub fn build(&self, seed: &app::Seed, ctx: Ctx) -> Option<Box<dyn DynMachine>> {
        let registration = self.0.get(&seed.name.root())?;
        let kinds = Arc::clone(&registration.kinds);
        match &seed.spawned {
            Some(spawned) => registration.children.get(&*spawned.kind)?(seed, ctx, kinds),
            None => Some((registration.constructor)(seed.clone(), ctx, kinds)),
        }
    }
}
