//! Free-running nodes: real directories, supervisors and actors on top of simulated drivers.
//!
//! The world provides the network, disks, engines and clients. Each node's actors run as in
//! `mesh-node`, on a runtime with a paused clock that auto-advances when all are idle. The runtime
//! controls scheduling, so only client-visible results can be compared, not traces.

use crate::builder::MeshBuilder;
use crate::event::{NodeIndex, Time};
use crate::executor::Outlet;
use crate::mesh::Mesh;
use host::{
    ActorSystem, ActorSystemConfig, Directory, Driver, DriverFactory, Leaf, LeafPort, Port,
};
use kernel::{Child, Effect, Failure, Incarnation, Mail, Source, StepInput};
use messages::{Address, Digest, Message, Micros};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// A mesh with free-running actors.
pub struct FreeMesh {
    mesh: Mesh,
    runtime: Runtime,
    /// The runtime instant of world time zero.
    start: Instant,
    calls: UnboundedReceiver<Call>,
    caller: UnboundedSender<Call>,
    /// The actors of each node's latest boot.
    running: BTreeMap<NodeIndex, Rc<RefCell<Actors>>>,
    /// Actor systems still shutting down. They are never awaited.
    ending: JoinSet<()>,
}

/// A request from a node to the world. The queue is unbounded because the world drains it before
/// advancing time, and mailboxes limit what nodes can send.
struct Call {
    node: NodeIndex,
    boot: u64,
    at: Address,
    what: CallKind,
}

enum CallKind {
    /// A driver incarnation has started.
    Begin(Port),
    /// Mail for a driver incarnation or a transport leaf.
    Take(Option<Incarnation>, Mail),
    /// A driver incarnation has exited.
    End(Incarnation),
}

impl MeshBuilder {
    /// Starts the mesh with free-running actors.
    ///
    /// # Errors
    /// The runtime cannot be created.
    pub fn free_running(self) -> Result<FreeMesh, std::io::Error> {
        let here = self.present();
        let everybody: Vec<NodeIndex> = (0..self.nodes).collect();
        let mesh = self.absent(&everybody).build();
        let mut runtime = Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build()?;
        let start = runtime.block_on(async { Instant::now() });
        let (caller, calls) = unbounded_channel();
        let mut free = FreeMesh {
            mesh,
            runtime,
            start,
            calls,
            caller,
            running: BTreeMap::new(),
            ending: JoinSet::new(),
        };
        for node in here {
            free.start(node)?;
        }
        Ok(free)
    }
}

impl FreeMesh {
    /// The underlying mesh, for issuing requests and injecting disk, engine and path faults. Do not
    /// use it to advance time or to start or kill nodes and actors: use [`Self::start`],
    /// [`Self::kill`] and [`Self::kill_actor`] instead.
    pub const fn mesh(&mut self) -> &mut Mesh {
        &mut self.mesh
    }

    /// Boots a node that is down.
    ///
    /// # Errors
    /// The node is already up, or its actors could not be spawned.
    pub fn start(&mut self, node: NodeIndex) -> Result<(), std::io::Error> {
        let place = &self.mesh.world.nodes[node];
        if place.boot.is_some() {
            return Err(std::io::Error::other("the node runs"));
        }
        let boot = place.boots + 1;
        let of_boot = [self.mesh.world.plan.seed, node as u64, boot].map(u64::to_le_bytes);
        let entropy_seed = Digest::of("free mesh", &[of_boot.as_flattened()]).0;
        let sender = Sender {
            node,
            boot,
            world: self.caller.clone(),
        };
        let config = ActorSystemConfig {
            machines: tree::build,
            boot,
            entropy_seed,
            signer: Arc::clone(&place.signer) as _,
            drivers: Arc::new(sender.clone()),
        };
        let system = self
            .runtime
            .block_on(ActorSystem::start(config, Vec::new()));
        let actors = Rc::new(RefCell::new(Actors {
            system: system.map_err(std::io::Error::other)?,
            sender,
            ports: BTreeMap::new(),
            leaves: BTreeMap::new(),
        }));
        self.running.insert(node, Rc::clone(&actors));
        self.mesh.world.outlet = Some(Box::new(actors));
        self.mesh.start(node);
        Ok(())
    }

    /// Cuts a node's power. Any further messages from its actors are dropped.
    pub fn kill(&mut self, node: NodeIndex) {
        self.mesh.kill(node);
        if let Some(actors) = self.running.remove(&node).and_then(Rc::into_inner) {
            let Actors { system, .. } = actors.into_inner();
            self.ending.spawn_on(system.stop(), self.runtime.handle());
        }
    }

    /// Kills an actor on a node. Returns whether it was alive.
    pub fn kill_actor(&mut self, node: NodeIndex, who: Address) -> bool {
        let _entered = self.runtime.enter();
        let directory = self.directory(node);
        directory.is_some_and(|directory| directory.kill(who))
    }

    /// All addresses in use on a node.
    #[must_use]
    pub fn addresses(&self, node: NodeIndex) -> Vec<Address> {
        let directory = self.directory(node);
        directory.map_or_else(Vec::new, |directory| directory.addresses())
    }

    /// Advances time by `span`.
    pub fn run_for(&mut self, span: Micros) {
        self.run_until(span, |_| false);
    }

    /// Runs until the condition holds or `limit` elapses. Returns whether it holds.
    pub fn run_until(&mut self, limit: Micros, mut holds: impl FnMut(&Mesh) -> bool) -> bool {
        let end = self.mesh.world.time + limit.0;
        let start = self.start;
        let (mesh, calls, running) = (&mut self.mesh, &mut self.calls, &self.running);
        self.runtime.block_on(async {
            loop {
                let now = micros_since(start).min(end);
                while mesh.advance(now) {}
                if holds(mesh) {
                    return true;
                }
                if micros_since(start) >= end {
                    return false;
                }
                let next = mesh.next_at().map_or(end, |next| next.min(end));
                tokio::select! {
                    biased;
                    Some(call) = calls.recv() => answer(mesh, running, call),
                    () = sleep_until(start + Duration::from_micros(next)) => {}
                }
            }
        })
    }

    fn directory(&self, node: NodeIndex) -> Option<Arc<Directory>> {
        let actors = self.running.get(&node)?.borrow();
        Some(Arc::clone(actors.system.directory()))
    }
}

/// Handles a node's request, ignoring those from an earlier boot.
fn answer(mesh: &mut Mesh, running: &BTreeMap<NodeIndex, Rc<RefCell<Actors>>>, call: Call) {
    let (node, at) = (call.node, call.at);
    let actors = running.get(&node);
    let Some(actors) = actors.filter(|_| mesh.is_up(node) && mesh.boot_of(node) == call.boot)
    else {
        return;
    };
    match call.what {
        CallKind::Begin(port) => {
            let incarnation = port.incarnation();
            actors.borrow_mut().ports.insert(at, port);
            mesh.world.renew_driver(node, at, incarnation);
        }
        CallKind::Take(incarnation, mail) => {
            let live = actors.borrow().live(at);
            if live.is_some_and(|live| incarnation.is_none_or(|of| of == live)) {
                mesh.world.drive_mail(node, at, mail);
            }
        }
        CallKind::End(incarnation) => actors.borrow_mut().end(at, incarnation),
    }
}

fn micros_since(start: Instant) -> Time {
    u64::try_from(start.elapsed().as_micros()).unwrap_or(Time::MAX)
}

/// The channel from a node's drivers to the world.
#[derive(Clone)]
struct Sender {
    node: NodeIndex,
    boot: u64,
    world: UnboundedSender<Call>,
}

impl Sender {
    fn call(&self, at: Address, what: CallKind) {
        // The send fails only if the world was dropped, in which case the request is moot.
        let _ = self.world.send(Call {
            node: self.node,
            boot: self.boot,
            at,
            what,
        });
    }
}

impl DriverFactory for Sender {
    fn build(&self, child: &Child, port: Port) -> Result<Box<dyn Driver>, Failure> {
        let (at, incarnation) = (child.at, port.incarnation());
        self.call(at, CallKind::Begin(port));
        let sender = self.clone();
        Ok(Box::new(ForwardingDriver {
            at,
            incarnation,
            sender,
        }))
    }
}

struct ForwardingDriver {
    at: Address,
    incarnation: Incarnation,
    sender: Sender,
}

impl Driver for ForwardingDriver {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        let mail = match input {
            StepInput::Message(message) => Mail::Message(message),
            StepInput::Signal(signal) => Mail::Signal(signal),
            StepInput::Deadline => return Ok(()),
        };
        self.sender
            .call(self.at, CallKind::Take(Some(self.incarnation), mail));
        Ok(())
    }
}

impl Drop for ForwardingDriver {
    fn drop(&mut self) {
        self.sender.call(self.at, CallKind::End(self.incarnation));
    }
}

/// One end of a stream.
struct End {
    at: Address,
    sender: Sender,
}

impl Leaf for End {
    fn offer(&self, mail: Mail) -> Result<(), Box<Message>> {
        self.sender.call(self.at, CallKind::Take(None, mail));
        Ok(())
    }
}

/// The world's handles to the actors of one boot.
struct Actors {
    system: ActorSystem,
    sender: Sender,
    ports: BTreeMap<Address, Port>,
    leaves: BTreeMap<Address, LeafPort>,
}

impl Actors {
    fn live(&self, who: Address) -> Option<Incarnation> {
        let leaf = self.leaves.get(&who).map(LeafPort::incarnation);
        leaf.or_else(|| self.ports.get(&who).map(Port::incarnation))
    }

    /// Removes a driver that has exited. Removing the transport also removes its streams.
    fn end(&mut self, at: Address, incarnation: Incarnation) {
        if self
            .ports
            .get(&at)
            .is_some_and(|port| port.incarnation() == incarnation)
        {
            self.ports.remove(&at);
            if at == Address::Transport {
                self.leaves.clear();
            }
        }
    }
}

impl Outlet for Rc<RefCell<Actors>> {
    fn live(&self, who: Address) -> Option<Incarnation> {
        self.borrow().live(who)
    }

    fn leaf_up(&mut self, at: Address) {
        let actors = &mut *self.borrow_mut();
        if let Some(transport) = actors.ports.get(&Address::Transport) {
            let sender = actors.sender.clone();
            let leaf = transport.leaf(at, Arc::new(End { at, sender }));
            actors.leaves.insert(at, leaf);
        }
    }

    fn leaf_down(&mut self, leaf: Address) {
        self.borrow_mut().leaves.remove(&leaf);
    }

    fn apply(&mut self, from: Source, mut effects: Vec<Effect>) {
        let actors = self.borrow();
        let Source::Actor(who, _) = from else {
            return actors.system.directory().apply(from, &mut effects);
        };
        if let Some(leaf) = actors.leaves.get(&who) {
            for effect in effects {
                match effect {
                    Effect::Tell(message) => leaf.tell(message),
                    Effect::Watch(who) => leaf.watch(who),
                    Effect::Start(_) | Effect::Stop(..) | Effect::Unwatch(_) => {}
                }
            }
        } else if let Some(port) = actors.ports.get(&who) {
            port.post(effects);
        }
    }
}

impl fmt::Debug for FreeMesh {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FreeMesh")
            .field("mesh", &self.mesh)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
