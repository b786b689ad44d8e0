//! Chooses between our kernels for the processor and llama.cpp's. Ours are in the crate's folder
//! `kernels`, and are compiled as a part of ggml.
#![expect(unsafe_code, reason = "the choice is shared with ggml")]

mod trial;

use super::{llama, native};
use messages::Digest;
use models::ipc::protocol::Placed;
use models::kernels::{KernelSet, KernelSetup, Timing};
use models::plan::Kernels;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use trial::Trial;

/// `mesh::Choice` of `kernels/choice.h`.
#[repr(C)]
struct Choice {
    allowed: AtomicU32,
    used: AtomicU32,
}

// SAFETY: it returns a static of this layout.
unsafe extern "C" {
    safe fn mesh_kernel_choice() -> &'static Choice;
}

/// The kernels of this process.
#[derive(Clone, Copy, Debug)]
pub(super) struct Chosen(Option<Timing>);

impl Chosen {
    /// Call it before anything computes.
    pub(super) fn new(setup: KernelSetup, is_exact: bool) -> Result<Self, String> {
        llama::backend()?;
        let program = [env!("CARGO_PKG_VERSION"), &native::build(&[])];
        let key = Digest::of("mesh-node kernels", &program.map(str::as_bytes)).short();
        let (allowed, timing) = choose(setup, is_exact, key, || KernelSet {
            attention: is_faster(ATTENTION, Trial::attention),
            matmul: is_faster(MATMUL, Trial::matmul),
        });
        allow(u32::from(allowed.attention) * ATTENTION + u32::from(allowed.matmul) * MATMUL);
        Ok(Self(timing))
    }

    /// Adds what the parent shows and remembers.
    pub(super) fn report(self, placed: Placed) -> Placed {
        let kernels = KernelSet {
            attention: was_used(ATTENTION),
            matmul: was_used(MATMUL),
        };
        Placed {
            kernels,
            timing: self.0,
            ..placed
        }
    }
}

/// The kernels that may compute, and the timing if there is a new one.
fn choose(
    setup: KernelSetup,
    is_exact: bool,
    key: u64,
    time: impl FnOnce() -> KernelSet,
) -> (KernelSet, Option<Timing>) {
    let both = |is_ours| KernelSet {
        attention: is_ours,
        matmul: is_ours,
    };
    match (setup.choice, setup.timing.filter(|it| it.key == key)) {
        // Another computer, or another release, must give the same bits.
        _ if is_exact => (both(false), None),
        (Kernels::LlamaCpp, _) => (both(false), None),
        (Kernels::MeshNode, _) => (both(true), None),
        (Kernels::Auto, Some(known)) => (known.faster, None),
        (Kernels::Auto, None) => {
            let faster = time();
            (faster, Some(Timing { key, faster }))
        }
    }
}

/// Whether this processor variant has a kernel, and the geometric mean of its speed is higher.
fn is_faster(kernel: u32, trial: fn(i64) -> Option<Trial>) -> bool {
    let ratio = |tokens| {
        let mut trial = trial(tokens)?;
        let (mut theirs, mut ours) = (f64::MAX, f64::MAX);
        for _ in 0..ROUNDS {
            allow(kernel);
            ours = ours.min(trial.seconds()?);
            was_used(kernel).then_some(())?;
            allow(0);
            theirs = theirs.min(trial.seconds()?);
        }
        Some(theirs / ours)
    };
    let ratios = BATCHES.into_iter().map(ratio);
    ratios.product::<Option<f64>>().is_some_and(|it| it > 1.0)
}

fn allow(kernels: u32) {
    mesh_kernel_choice().allowed.store(kernels, Relaxed);
    mesh_kernel_choice().used.store(0, Relaxed);
}

fn was_used(kernel: u32) -> bool {
    mesh_kernel_choice().used.load(Relaxed) & kernel != 0
}

const ATTENTION: u32 = 1;
const MATMUL: u32 = 2;
/// The tokens of an answer's step, of drafts or parallel answers, and of a prompt's chunk.
const BATCHES: [i64; 3] = [1, 8, 64];
/// The shortest round counts, so that another program does not decide. All take a tenth of a
/// second.
const ROUNDS: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_auto_times_and_only_once_for_each_program_and_processor() {
        let set = |attention, matmul| KernelSet { attention, matmul };
        let timing = |key, faster| Some(Timing { key, faster });
        let (known, measured) = (set(false, true), set(true, false));
        let timed = (measured, timing(7, measured));
        let (none, all) = ((set(false, false), None), (set(true, true), None));
        for (choice, timing, is_exact, expected) in [
            (Kernels::Auto, None, false, timed),
            (Kernels::Auto, timing(8, known), false, timed),
            (Kernels::Auto, timing(7, known), false, (known, None)),
            (Kernels::Auto, timing(7, known), true, none),
            (Kernels::Auto, None, true, none),
            (Kernels::MeshNode, timing(7, known), false, all),
            (Kernels::MeshNode, None, true, none),
            (Kernels::LlamaCpp, timing(7, known), false, none),
        ] {
            let setup = KernelSetup { choice, timing };
            let chosen = choose(setup, is_exact, 7, || measured);
            assert_eq!(chosen, expected, "{setup:?}, exact: {is_exact}");
        }
    }
}
