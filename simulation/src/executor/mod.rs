//! What runs the machines: the world itself, or real hosts.

mod async_driver;
#[cfg(feature = "conformance")]
pub(crate) mod hosts;
pub(crate) mod machines;

use crate::event::Instance;
use actor::runtime::Registry;
use kernel::{
    Child, Ctx, Deadline, DynMachine, Effect, Exit, Incarnation, Now, Source, StepInput, View,
};
use messages::{Address, Seed};

/// Builds a machine of the node, or one of these application actors.
pub(crate) fn build(apps: &Registry, seed: &Seed, ctx: Ctx) -> Option<Box<dyn DynMachine>> {
    if let Seed::App(seed) = seed {
        let Some(handler) = apps.handler(seed.name) else {
            return apps.build(seed, ctx);
        };
        let driver = async_driver::Simulated::new(seed.clone(), handler);
        return Some(Box::new(kernel::Erased::new(driver)));
    }
    tree::build(seed, ctx)
}

/// The effects of a machine's step and the deadline of its next one, or how its incarnation ended.
pub(crate) type Outcome = Result<(Vec<Effect>, Option<Deadline>), Exit>;

/// Runs the machines of one node.
pub(crate) trait Executor {
    /// Begins an incarnation.
    fn spawn(&mut self, child: &Child, incarnation: Incarnation, ctx: Ctx) -> Result<(), Exit>;
    /// Runs one step of an incarnation that has started and has not ended.
    fn step(&mut self, instance: Instance, now: Now, input: StepInput) -> Outcome;
    /// What a console would show of an actor, if the world can inspect it.
    fn view(&self, who: Address) -> Option<View>;
    /// The machine of an actor, if the world can inspect it.
    fn machine(&self, _who: Address) -> Option<&dyn DynMachine> {
        None
    }
    /// Ends an incarnation.
    fn halt(&mut self, instance: Instance);
}

/// The actors of a node that run outside of the world, while the world has only its drivers.
pub(crate) trait Outlet {
    /// The incarnation of a driver or a leaf.
    fn live(&self, who: Address) -> Option<Incarnation>;
    /// Makes a leaf reachable.
    fn leaf_up(&mut self, leaf: Address);
    /// Takes a leaf down.
    fn leaf_down(&mut self, leaf: Address);
    /// Carries out effects in the name of a driver, a leaf or the world.
    fn apply(&mut self, from: Source, effects: Vec<Effect>);
}
