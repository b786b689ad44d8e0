//! Test systems that run one real driver and stub the others with a callback.

use crate::{ActorSystemConfig, Driver, DriverFactory, Port};
use kernel::{Child, Failure, StepInput, no_signer};
use messages::Address;
use std::sync::Arc;

/// The callback that a probe runs for each input.
type Step = dyn Fn(&Port, StepInput) -> Result<(), Failure> + Send + Sync;
type Build = dyn Fn(Port) -> Result<Box<dyn Driver>, Failure> + Send + Sync;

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
    fn build(&self, child: &Child, port: Port) -> Result<Box<dyn Driver>, Failure> {
        match child.at == self.tested {
            true => (self.build)(port),
            false => Ok(Box::new(Probe(port, Arc::clone(&self.step)))),
        }
    }
}

impl ActorSystemConfig {
    /// A test-only configuration with a fixed random seed. `build` creates the driver at `tested`,
    /// and all other drivers are probes that call `step`.
    pub fn for_test(
        tested: Address,
        build: impl Fn(Port) -> Result<Box<dyn Driver>, Failure> + Send + Sync + 'static,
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
