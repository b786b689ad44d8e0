//! Systems for tests: one driver is tested, and a function stands for each of the others.

use crate::{ActorSystemConfig, Driver, DriverFactory, Port};
use kernel::{Child, Failure, StepInput, no_signer};
use messages::Address;
use std::sync::Arc;

/// What a probe does with each step of its actor.
type Step = dyn Fn(&Port, StepInput) -> Result<(), Failure> + Send + Sync;
type Build = dyn Fn(Port) -> Result<Box<dyn Driver>, String> + Send + Sync;

struct Probe(Port, Arc<Step>);

impl Driver for Probe {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        (self.1)(&self.0, input)
    }
}

struct Probes {
    tested: Address,
    build: Box<Build>,
    step: Arc<Step>,
}

impl DriverFactory for Probes {
    fn build(&self, child: &Child, port: Port) -> Result<Box<dyn Driver>, String> {
        match child.at == self.tested {
            true => (self.build)(port),
            false => Ok(Box::new(Probe(port, Arc::clone(&self.step)))),
        }
    }
}

impl ActorSystemConfig {
    /// For tests alone, because its random numbers are known: a node whose driver at `tested` is
    /// built by `build`. All other drivers are probes, which do `step`.
    pub fn for_test(
        tested: Address,
        build: impl Fn(Port) -> Result<Box<dyn Driver>, String> + Send + Sync + 'static,
        step: impl Fn(&Port, StepInput) -> Result<(), Failure> + Send + Sync + 'static,
    ) -> Self {
        Self {
            boot: 1,
            entropy_seed: [1; 32],
            signer: no_signer(),
            machines: |_, _| None,
            drivers: Arc::new(Probes {
                tested,
                build: Box::new(build),
                step: Arc::new(step),
            }),
        }
    }
}
