//! Tier 1: the world calls machines directly.

use super::{Executor, Outcome};
use crate::event::Instance;
use actor::runtime::Registry;
use kernel::{Child, Ctx, Directory, DynMachine, Exit, Incarnation, Now, Outbox, StepInput, View};
use messages::Address;
use std::panic::{AssertUnwindSafe, catch_unwind};

#[derive(Default)]
pub(crate) struct Machines {
    incarnations: Directory<(Incarnation, Box<dyn DynMachine>)>,
    out: Outbox,
    apps: Registry,
    /// Whether to skip invariant checks.
    trusted: bool,
    /// Whether to save and restore each machine's state after every step.
    saved: bool,
}

impl Machines {
    /// Creates the executor. Invariants are checked after each step unless `trusted` is set.
    pub(crate) fn new(apps: Registry, trusted: bool, saved: bool) -> Self {
        Self {
            apps,
            trusted,
            saved,
            ..Self::default()
        }
    }
}

impl Executor for Machines {
    fn spawn(&mut self, child: &Child, incarnation: Incarnation, ctx: Ctx) -> Result<(), Exit> {
        let machine = super::build(&self.apps, &child.seed, ctx)
            .ok_or_else(|| Exit::StartFailed(format!("{} is no machine", child.at)))?;
        self.incarnations.insert(child.at, (incarnation, machine));
        Ok(())
    }

    fn step(&mut self, (who, incarnation): Instance, now: Now, input: StepInput) -> Outcome {
        let Some((of, machine)) = self.incarnations.get_mut(&who) else {
            return Ok(Default::default());
        };
        assert_eq!(*of, incarnation, "a step of an incarnation that is over");
        let (out, trusted, saved) = (&mut self.out, self.trusted, self.saved);
        let result = catch_unwind(AssertUnwindSafe(|| {
            let result = machine.step(now, input, out);
            if result.is_ok() && !trusted {
                machine.invariants();
            }
            if saved {
                let state = machine.save();
                machine.restore(&state)?;
                assert_eq!(machine.save(), state, "a state is saved as it was read");
            }
            result
        }));
        // Drain into an exactly sized list, so the outbox keeps its capacity for the next step.
        let effects = self.out.effects_mut().drain(..).collect();
        let exit = match result {
            Ok(Ok(())) => return Ok((effects, machine.deadline())),
            Ok(Err(failure)) => Exit::Failed(failure.0),
            Err(panic) => Exit::Panicked(panic_text(&*panic)),
        };
        self.incarnations.remove(&who);
        Err(exit)
    }

    fn view(&self, who: Address) -> Option<View> {
        self.incarnations
            .get(&who)
            .map(|(_, machine)| machine.view())
    }

    fn machine(&self, who: Address) -> Option<&dyn DynMachine> {
        self.incarnations.get(&who).map(|(_, machine)| &**machine)
    }

    fn halt(&mut self, (who, incarnation): Instance) {
        let found = self.incarnations.get(&who);
        if found.is_some_and(|(of, _)| *of == incarnation) {
            self.incarnations.remove(&who);
        }
    }
}

/// Runs a simulation, converting a panic into an error message.
pub(crate) fn caught<T>(run: impl FnOnce() -> T) -> Result<T, String> {
    let ran = catch_unwind(AssertUnwindSafe(run));
    ran.map_err(|panic| format!("the world panicked: {}", panic_text(&*panic)))
}

pub(crate) fn panic_text(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "a panic without a text".to_owned())
}
