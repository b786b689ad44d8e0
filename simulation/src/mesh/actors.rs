//! Support for application actors and custom invariants.

use super::Mesh;
use crate::builder::MeshBuilder;
use crate::event::NodeIndex;
use actor::runtime::{Registry, encode, state_of};
use actor::{Actor, ActorName, Name, Registration};
use messages::wire::actors::{Body, Envelope};
use messages::{Address, Message, app, roster};
use std::fmt;

type Check = dyn Fn(&Mesh) -> Result<(), String> + Send + Sync;

pub(crate) struct Invariant(pub(crate) &'static str, pub(crate) Box<Check>);

impl fmt::Debug for Invariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

impl MeshBuilder {
    /// Runs an actor on each of these nodes, on every boot.
    ///
    /// # Panics
    /// If a node already has an actor with that name, or has too many actors.
    pub fn actor(mut self, nodes: impl IntoIterator<Item = NodeIndex>, it: Registration) -> Self {
        for node in nodes {
            self.actors.entry(node).or_default().push(it.clone());
            drop(self.registry(node));
        }
        self
    }

    /// Adds a check that runs after each step or exit of an application actor. Errors are reported
    /// as violations. This also enables the built-in checkers.
    pub fn invariant(
        mut self,
        name: &'static str,
        check: impl Fn(&Mesh) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        self.invariants.push(Invariant(name, Box::new(check)));
        self.checked()
    }

    #[expect(clippy::panic, reason = "a test's own mistake ends the test")]
    pub(crate) fn registry(&self, node: NodeIndex) -> Registry {
        let actors = self.actors.get(&node).into_iter().flatten().cloned();
        Registry::new(actors).unwrap_or_else(|error| panic!("node {node}: {error}"))
    }
}

impl Mesh {
    /// Returns an actor's state, or `None` unless it has started and is running.
    #[must_use]
    pub fn actor<A: Actor>(&self, node: NodeIndex, name: Name<A>) -> Option<&A> {
        let executor = &self.boot(node)?.executor;
        state_of(executor.machine(Address::App(name.untyped()))?)
    }

    /// Sends a message to an actor, like `Handle::tell` on its node.
    ///
    /// # Errors
    /// The actor is not running, or the message cannot be encoded.
    pub fn tell_actor<A: Actor>(
        &mut self,
        node: NodeIndex,
        name: Name<A>,
        message: &A::Message,
    ) -> Result<(), actor::Error> {
        let (from, to) = (ActorName::HANDLE, name.untyped());
        let body = Body::Tell(encode(A::VERSION, message)?);
        let runs = self.boot(node).and_then(|it| it.live(Address::App(to)));
        runs.ok_or(actor::Error::NoActor)?;
        let input = app::Input::Deliver {
            node: self.id(node),
            person: messages::Name::default(),
            envelope: Box::new(Envelope { from, to, body }),
        };
        self.tell(node, Message::App(to, input));
        Ok(())
    }

    /// Crashes an actor, which its supervisor then restarts. Returns whether it was running.
    pub fn crash_actor<A>(&mut self, node: NodeIndex, name: Name<A>) -> bool {
        self.kill_actor(node, Address::App(name.untyped()))
    }

    #[expect(clippy::panic, reason = "a test's own mistake ends the test")]
    pub(super) fn app_seeds(&self, node: NodeIndex, networks: &[roster::Seed]) -> Vec<app::Seed> {
        let default = networks.first().map_or(self.network, |it| it.network);
        let seeds = self.world.plan.registry(node).seeds(networks, default);
        let mut seeds = seeds.unwrap_or_else(|error| panic!("node {node}: {error}"));
        // The simulator runs driver handlers inside ordinary steps.
        seeds.iter_mut().for_each(|seed| seed.is_driver = false);
        seeds
    }

    /// Checks the custom invariants if the last event changed an application actor.
    pub(super) fn check_invariants(&mut self) {
        let checks = self.world.trace.checks.as_mut();
        let Some(node) = checks.and_then(|checks| checks.app_changed.take()) else {
            return;
        };
        let all = self.world.plan.invariants.iter();
        let broken = all.filter_map(|Invariant(name, check)| Some((*name, check(self).err()?)));
        for (name, sentence) in Vec::from_iter(broken) {
            if let Some(checks) = &mut self.world.trace.checks {
                checks.report(self.world.time, node, name, sentence);
            }
        }
    }
}
