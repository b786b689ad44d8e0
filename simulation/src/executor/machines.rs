//! Tier 1: machines that are called directly.

use super::{Executor, Outcome};
use crate::event::Instance;
use actor::runtime::Registry;
use kernel::{Child, Ctx, Directory, DynMachine, Exit, Incarnation, Now, Outbox, StepInput, View};
use messages::Address;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The machines of one node.
#[derive(Default)]
pub(crate) struct Machines {
    incarnations: Directory<(Incarnation, Box<dyn DynMachine>)>,
    out: Outbox,
    apps: Registry,
    /// Whether their invariants are not asserted.
    trusted: bool,
    /// Whether the state of each is saved and read again after each of its steps.
    saved: bool,
}

impl Machines {
    /// Creates machines whose invariants are asserted after each step, unless they are trusted.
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
        // The list has no spare capacity: the outbox keeps its own for the next step.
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

/// Runs a world. If it panics, this is a failure in a sentence.
pub(crate) fn caught<T>(run: impl FnOnce() -> T) -> Result<T, String> {
    let ran = catch_unwind(AssertUnwindSafe(run));
    ran.map_err(|panic| format!("the world panicked: {}", panic_text(&*panic)))
}

/// The text of a panic.
pub(crate) fn panic_text(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "a panic without a text".to_owned())
}
