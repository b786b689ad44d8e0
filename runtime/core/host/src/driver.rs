//! Drivers: actors that own an external resource.

use crate::actor::Envelope;
use crate::directory::Directory;
use crate::recipient::Leaf;
use kernel::{
    Child, Ctx, DynMachine, Effect, Exit, Failure, Incarnation, NewTree, Now, Source, StepInput,
    View,
};
use messages::{Address, Message, app};
use ractor::ActorRef;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

/// The retry delay for a full mailbox, roughly the time it takes to drain.
const OFFER_AGAIN: std::time::Duration = std::time::Duration::from_millis(10);

/// An actor that owns an endpoint, database, child process or socket.
///
/// Steps never block. Async work runs in a `JoinSet` in the driver's state, so it is aborted when
/// the driver is dropped, and reports through a [`Port`]. Every await in that work has a timeout.
pub trait Driver: Send + 'static {
    /// Handles a message or signal. Runs inside the runtime, so it can spawn tasks.
    ///
    /// # Errors
    /// Fails if the resource is lost. The incarnation ends, and the supervisor decides whether to
    /// restart.
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure>;

    /// The state to show in consoles, if any.
    fn view(&self) -> Option<View> {
        None
    }

    /// Releases the resource gracefully. The host awaits this on a draining stop, so it needs its
    /// own timeout. It is skipped on a crash or kill.
    fn stop(&mut self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(std::future::ready(()))
    }
}

/// Builds drivers.
pub trait DriverFactory: Send + Sync {
    /// Builds a child's driver. Called at each start.
    ///
    /// # Errors
    /// Returns the reason for a failed start, which counts against the child's restart budget.
    fn build(&self, child: &Child, port: Port) -> Result<Box<dyn Driver>, Failure>;

    /// Builds an application actor, if it is registered. Called at each start.
    fn app(&self, _seed: &app::Seed, _ctx: Ctx) -> Option<Box<dyn DynMachine>> {
        None
    }

    /// The broadcast tree constructor for gossip stores, if the node uses broadcast trees.
    fn tree(&self) -> Option<NewTree> {
        None
    }
}

/// The handle through which a driver and its tasks send messages. Cheap to clone.
#[derive(Clone)]
pub struct Port {
    directory: Arc<Directory>,
    at: Address,
    incarnation: Incarnation,
    me: Arc<OnceLock<ActorRef<Envelope>>>,
}

impl Port {
    pub(crate) fn new(directory: Arc<Directory>, at: Address, incarnation: Incarnation) -> Self {
        Self {
            directory,
            at,
            incarnation,
            me: Arc::new(OnceLock::new()),
        }
    }

    pub(crate) fn bind(&self, me: ActorRef<Envelope>) {
        let _ = self.me.set(me);
    }

    const fn source(&self) -> Source {
        Source::Actor(self.at, self.incarnation)
    }

    /// The driver's address.
    #[must_use]
    pub const fn address(&self) -> Address {
        self.at
    }

    /// The driver's incarnation. Its boot number makes the driver's ids unique across restarts.
    #[must_use]
    pub const fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// Reads the monotonic and wall clocks.
    #[must_use]
    pub fn now(&self) -> Now {
        self.directory.clock().now()
    }

    /// Sends a message. An undeliverable message is returned to the driver as a signal.
    pub fn tell(&self, message: Message) {
        self.directory.send(self.source(), message);
    }

    /// Sends a message, or returns it immediately if the mailbox is full, so that the caller can
    /// hold back later ones. Other delivery failures arrive as a signal.
    pub fn offer(&self, message: Message) -> Result<(), Box<Message>> {
        self.directory.offer(self.source(), message)
    }

    /// Sends a message, retrying while the mailbox is full. The caller must apply a timeout.
    pub async fn deliver(&self, message: Message) {
        let mut refused = self.offer(message);
        while let Err(message) = refused {
            tokio::time::sleep(OFFER_AGAIN).await;
            refused = self.offer(*message);
        }
    }

    /// Applies effects in order.
    pub fn post(&self, mut effects: Vec<Effect>) {
        self.directory.apply(self.source(), &mut effects);
    }

    /// Fails this incarnation because its resource is lost.
    pub fn fail(&self, why: String) {
        if let Some(me) = self.me.get() {
            // Ignore the error if the incarnation has already exited.
            let _ = me.cast(Envelope::Crash(why));
        }
    }

    /// Wraps a driver task so that a panic in it fails this incarnation.
    pub fn supervise<F: Future<Output = ()>>(&self, task: F) -> impl Future<Output = ()> + use<F> {
        let port = self.clone();
        async move {
            let _guard = FailsOnPanic(port);
            task.await;
        }
    }

    /// The node's directory, for inspecting its actors.
    #[must_use]
    pub fn directory(&self) -> &Directory {
        &self.directory
    }

    /// Registers a leaf until the returned port is dropped.
    #[must_use]
    pub fn leaf(&self, at: Address, leaf: Arc<dyn Leaf>) -> LeafPort {
        let incarnation = self.directory.leaf_up(at, leaf);
        LeafPort(Self::new(Arc::clone(&self.directory), at, incarnation))
    }
}

struct FailsOnPanic(Port);

impl Drop for FailsOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fail("one of its tasks panicked".to_owned());
        }
    }
}

impl fmt::Debug for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Port({})", self.at)
    }
}

/// The handle through which a leaf sends messages. Dropping it removes the leaf and notifies its
/// watchers.
#[derive(Debug)]
pub struct LeafPort(Port);

impl LeafPort {
    /// The leaf's incarnation.
    #[must_use]
    pub const fn incarnation(&self) -> Incarnation {
        self.0.incarnation
    }

    /// Sends a message. An undeliverable message is returned to the leaf as a signal.
    pub fn tell(&self, message: Message) {
        self.0.tell(message);
    }

    /// Watches an actor. Its `Down` signal is delivered to the leaf.
    pub fn watch(&self, who: Address) {
        self.0.post(vec![Effect::Watch(who)]);
    }
}

impl Drop for LeafPort {
    fn drop(&mut self) {
        let port = &self.0;
        let exit = Exit::Normal;
        port.directory.exited(port.at, port.incarnation, exit);
    }
}
