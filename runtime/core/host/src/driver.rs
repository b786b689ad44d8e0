//! Drivers: actors that own a foreign resource.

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

/// A full mailbox empties in about this time.
const OFFER_AGAIN: std::time::Duration = std::time::Duration::from_millis(10);

/// The owner of an endpoint, a database, a child process or a socket.
///
/// A step never waits: work sits in a `JoinSet` in the driver's state, which aborts it when the
/// driver is dropped, and reports through a [`Port`]. Every await of that work has a deadline.
pub trait Driver: Send + 'static {
    /// Takes a message or a signal. Runs inside the runtime, so tasks can be spawned.
    ///
    /// # Errors
    /// The resource is lost: this incarnation ends and the supervisor decides.
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure>;

    /// What a console may show of it; nothing where that is nothing.
    fn view(&self) -> Option<View> {
        None
    }

    /// Gives the resource back gracefully. The host waits for it at a drained stop, so it
    /// bounds itself; a crash or a kill skips it.
    fn stop(&mut self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(std::future::ready(()))
    }
}

/// Builds drivers.
pub trait DriverFactory: Send + Sync {
    /// Builds the driver of a child, at each start.
    ///
    /// # Errors
    /// A sentence: the start failed and counts against the child's budget.
    fn build(&self, child: &Child, port: Port) -> Result<Box<dyn Driver>, String>;

    /// Builds an application actor, at each start, if the program has registered it.
    fn app(&self, _seed: &app::Seed, _ctx: Ctx) -> Option<Box<dyn DynMachine>> {
        None
    }

    /// What makes the broadcast trees of gossip stores, if the node takes part in any.
    fn tree(&self) -> Option<NewTree> {
        None
    }
}

/// How a driver and its tasks speak. Cheap to clone.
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

    /// Whose port it is.
    #[must_use]
    pub const fn address(&self) -> Address {
        self.at
    }

    /// Which incarnation's port it is: ids that a driver mints are unique with its boot.
    #[must_use]
    pub const fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// Both clocks.
    #[must_use]
    pub fn now(&self) -> Now {
        self.directory.clock().now()
    }

    /// Sends a message. What cannot be delivered comes back to the driver as a signal.
    pub fn tell(&self, message: Message) {
        self.directory.send(self.source(), message);
    }

    /// Sends a message that nothing may follow if it is rejected: a full mailbox gives it back
    /// at once. What cannot be delivered for another reason comes back as a signal.
    pub fn offer(&self, message: Message) -> Result<(), Box<Message>> {
        self.directory.offer(self.source(), message)
    }

    /// Sends a message as soon as its mailbox has room. The caller's task bounds the wait.
    pub async fn deliver(&self, message: Message) {
        let mut refused = self.offer(message);
        while let Err(message) = refused {
            tokio::time::sleep(OFFER_AGAIN).await;
            refused = self.offer(*message);
        }
    }

    /// Carries out effects in order.
    pub fn post(&self, mut effects: Vec<Effect>) {
        self.directory.apply(self.source(), &mut effects);
    }

    /// Ends this incarnation: the resource is lost.
    pub fn fail(&self, why: String) {
        if let Some(me) = self.me.get() {
            // An incarnation that already ended has nothing left to end.
            let _ = me.cast(Envelope::Crash(why));
        }
    }

    /// Wraps a task of the driver, so that its panic ends this incarnation.
    pub fn supervise<F: Future<Output = ()>>(&self, task: F) -> impl Future<Output = ()> + use<F> {
        let port = self.clone();
        async move {
            let _guard = FailsOnPanic(port);
            task.await;
        }
    }

    /// The node's directory, for those who show what its actors do.
    #[must_use]
    pub fn directory(&self) -> &Directory {
        &self.directory
    }

    /// Makes a leaf reachable until its port is dropped.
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

/// How a leaf speaks. Dropping it takes the leaf down, and its watchers learn that.
#[derive(Debug)]
pub struct LeafPort(Port);

impl LeafPort {
    /// Which incarnation's port it is.
    #[must_use]
    pub const fn incarnation(&self) -> Incarnation {
        self.0.incarnation
    }

    /// Sends a message. What cannot be delivered comes back to the leaf as a signal.
    pub fn tell(&self, message: Message) {
        self.0.tell(message);
    }

    /// Watches an actor: its Down is offered to the leaf.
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
