//! A program's own actors in the mesh, and its own invariants.

use super::Mesh;
use crate::builder::MeshBuilder;
use crate::event::NodeIndex;
use actor::runtime::{Registry, encode, state_of};
use actor::{Actor, ActorName, Name, Registration};
use messages::wire::latest::actors::{Body, Envelope};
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
    /// Runs an actor on these nodes, in each of their boots.
    ///
    /// # Panics
    /// If a node has that name already, or too many actors.
    pub fn actor(mut self, nodes: impl IntoIterator<Item = NodeIndex>, it: Registration) -> Self {
        for node in nodes {
            self.actors.entry(node).or_default().push(it.clone());
            drop(self.registry(node));
        }
        self
    }

    /// Adds a check that runs after every step and every end of an application actor. An error is a
    /// violation like those of the built-in checkers, which this turns on.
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
    /// The state of an actor; nothing unless it runs and has started.
    #[must_use]
    pub fn actor<A: Actor>(&self, node: NodeIndex, name: Name<A>) -> Option<&A> {
        let executor = &self.boot(node)?.executor;
        state_of(executor.machine(Address::App(name.untyped()))?)
    }

    /// Gives an actor a message, as the program on its node does with `Handle::tell`.
    ///
    /// # Errors
    /// The actor does not run, or the message cannot be encoded.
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

    /// Crashes an actor, which its supervisor then starts again. Returns whether it was running.
    pub fn crash_actor<A>(&mut self, node: NodeIndex, name: Name<A>) -> bool {
        self.kill_actor(node, Address::App(name.untyped()))
    }

    #[expect(clippy::panic, reason = "a test's own mistake ends the test")]
    pub(super) fn app_seeds(&self, node: NodeIndex, networks: &[roster::Seed]) -> Vec<app::Seed> {
        let default = networks.first().map_or(self.network, |it| it.network);
        let seeds = self.world.plan.registry(node).seeds(networks, default);
        let mut seeds = seeds.unwrap_or_else(|error| panic!("node {node}: {error}"));
        // The function of a driver runs within a step here.
        seeds.iter_mut().for_each(|seed| seed.is_driver = false);
        seeds
    }

    /// Checks the test's own invariants, if the last event has changed an application actor.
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
