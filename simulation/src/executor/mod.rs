//! Executors, which run machines either directly or in real hosts.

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

/// Builds a built-in machine, or an application actor from `apps`.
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

/// The result of a step: its effects and the next deadline, or the incarnation's exit.
pub(crate) type Outcome = Result<(Vec<Effect>, Option<Deadline>), Exit>;

/// Runs the machines of one node.
pub(crate) trait Executor {
    fn spawn(&mut self, child: &Child, incarnation: Incarnation, ctx: Ctx) -> Result<(), Exit>;
    fn step(&mut self, instance: Instance, now: Now, input: StepInput) -> Outcome;
    /// The actor's console view, if this executor can inspect it.
    fn view(&self, who: Address) -> Option<View>;
    /// The actor's machine, if this executor can inspect it.
    fn machine(&self, _who: Address) -> Option<&dyn DynMachine> {
        None
    }
    fn halt(&mut self, instance: Instance);
}

/// A handle to a node's actors when they run outside the world, which hosts only the drivers.
pub(crate) trait Outlet {
    /// The live incarnation of a driver or leaf.
    fn live(&self, who: Address) -> Option<Incarnation>;
    /// Registers a leaf.
    fn leaf_up(&mut self, leaf: Address);
    /// Unregisters a leaf.
    fn leaf_down(&mut self, leaf: Address);
    /// Applies effects on behalf of a driver, a leaf or the world.
    fn apply(&mut self, from: Source, effects: Vec<Effect>);
}
