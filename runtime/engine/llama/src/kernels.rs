//! Chooses between our CPU kernels and llama.cpp's. Ours live in the crate's `kernels` directory
//! and are compiled into ggml.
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

/// The digest of our kernel sources, or `None` if this build lacks them.
const DIGEST: Option<&str> = option_env!("MESH_KERNELS_DIGEST");

/// The optimisations that this build lacks for this CPU: our kernels or instruction sets.
#[must_use]
pub fn missing_optimisations() -> Vec<&'static str> {
    let instructions = native::instructions();
    let mut missing = missing(DIGEST.is_some(), &instructions);
    // Instruction sets are only listed by name on x86-64.
    if instructions.is_empty() && option_env!("MESH_GENERIC_CPU").is_some() {
        missing.push("the processor's optional instructions");
    }
    missing
}

fn missing(has_kernels: bool, instructions: &[native::Instructions]) -> Vec<&'static str> {
    let unused = instructions.iter().filter(|it| it.there && !it.built);
    let mut missing = Vec::from_iter(unused.map(|it| it.name));
    if !has_kernels || missing.contains(&"AVX2") {
        missing.insert(0, "mesh-node's kernels");
    }
    missing
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Chosen(Option<Timing>);

impl Chosen {
    /// Must be called before any computation.
    pub(super) fn new(setup: KernelSetup, is_exact: bool) -> Result<Self, String> {
        llama::backend()?;
        let revision = DIGEST.unwrap_or_default();
        let program = [env!("CARGO_PKG_VERSION"), revision, &native::build(&[])];
        let key = Digest::of("mesh-node kernels", &program.map(str::as_bytes)).short();
        let (allowed, timing) = choose(setup, is_exact, key, time);
        allow(allowed);
        Ok(Self(timing))
    }

    /// Adds the kernels in use and their timing, which the parent displays and stores.
    pub(super) fn report(self, placed: Placed) -> Placed {
        Placed {
            kernels: used(),
            timing: self.0,
            ..placed
        }
    }
}

/// The kernels enabled for each of `BATCHES`.
type Allowed = [KernelSet; 3];

/// Returns the kernels to enable, and the timing if it was just measured.
fn choose(
    setup: KernelSetup,
    is_exact: bool,
    key: u64,
    time: impl FnOnce() -> Option<Allowed>,
) -> (Allowed, Option<Timing>) {
    match (setup.choice, setup.timing.filter(|it| it.key == key)) {
        // Results must be bit-identical across computers and releases.
        _ if is_exact => (all(false), None),
        (Kernels::LlamaCpp, _) => (all(false), None),
        (Kernels::MeshNode, _) => (all(true), None),
        (Kernels::Auto, Some(known)) => (known.ours, None),
        (Kernels::Auto, None) => {
            let timing = time().map(|ours| Timing { key, ours });
            (timing.map_or(all(false), |it| it.ours), timing)
        }
    }
}

/// Returns `None` if this build or CPU variant has none of our kernels.
fn time() -> Option<Allowed> {
    let mut allowed = all(false);
    for (at, (tokens, least)) in BATCHES.into_iter().enumerate().rev() {
        // If prefill gets our kernel, no weights are repacked for llama.cpp's.
        let is_plain = allowed[2].matmul;
        let matmul = speedup(|is_ours| Trial::matmul(tokens, is_ours || is_plain));
        allowed[at] = KernelSet {
            attention: speedup(|_| Trial::attention(tokens))? > least,
            matmul: matmul.is_some_and(|it| it > least),
        };
    }
    Some(allowed)
}

/// Our kernel's speedup over llama.cpp's, or `None` if we have no kernel for the trial.
fn speedup(trial_for: impl Fn(bool) -> Option<Trial>) -> Option<f64> {
    let (mut own, mut other) = (trial_for(true)?, trial_for(false)?);
    let (mut theirs, mut ours) = (f64::MAX, f64::MAX);
    for _ in 0..ROUNDS {
        allow(all(true));
        ours = ours.min(own.seconds()?);
        (used() != KernelSet::default()).then_some(())?;
        allow(all(false));
        theirs = theirs.min(other.seconds()?);
    }
    Some(theirs / ours)
}

const fn all(are_ours: bool) -> Allowed {
    [KernelSet {
        attention: are_ours,
        matmul: are_ours,
    }; 3]
}

fn allow(allowed: Allowed) {
    let bits = allowed.iter().rev().fold(0, |bits, set| {
        bits << 2 | u32::from(set.matmul) << 1 | u32::from(set.attention)
    });
    mesh_kernel_choice().allowed.store(bits, Relaxed);
    mesh_kernel_choice().used.store(0, Relaxed);
}

fn used() -> KernelSet {
    let bits = mesh_kernel_choice().used.load(Relaxed);
    KernelSet {
        attention: bits & 1 != 0,
        matmul: bits & 2 != 0,
    }
}

/// Batch sizes for decode, for drafts or parallel answers, and for prefill, each with the speedup
/// required of our kernel. Unlike a trial, real single-token decode is memory-bound, so only a
/// clear slowdown counts there.
const BATCHES: [(i64, f64); 3] = [(1, 0.7), (8, 1.0), (64, 1.0)];
/// The fastest round counts, to filter out noise from other programs. All take 0.1 s in total.
const ROUNDS: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_auto_benchmarks_and_once_per_build_and_cpu() {
        let set = |attention, matmul| [KernelSet { attention, matmul }; 3];
        let timing = |key, ours| Some(Timing { key, ours });
        let (known, measured) = (set(false, true), set(true, false));
        let timed = (measured, timing(7, measured));
        let (none, every) = ((all(false), None), (all(true), None));
        for (choice, timing, is_exact, expected) in [
            (Kernels::Auto, None, false, timed),
            (Kernels::Auto, timing(8, known), false, timed),
            (Kernels::Auto, timing(7, known), false, (known, None)),
            (Kernels::Auto, timing(7, known), true, none),
            (Kernels::Auto, None, true, none),
            (Kernels::MeshNode, timing(7, known), false, every),
            (Kernels::MeshNode, None, true, none),
            (Kernels::LlamaCpp, timing(7, known), false, none),
        ] {
            let setup = KernelSetup { choice, timing };
            let chosen = choose(setup, is_exact, 7, || Some(measured));
            assert_eq!(chosen, expected, "{setup:?}, exact: {is_exact}");
        }
        assert_eq!(choose(KernelSetup::default(), false, 7, || None), none);
    }

    #[test]
    fn lists_missing_optimisations() {
        let set = |name, built, there| native::Instructions { name, built, there };
        let ours = "mesh-node's kernels";
        assert!(
            missing(
                true,
                &[set("AVX2", true, true), set("AVX-512", false, false)]
            )
            .is_empty()
        );
        assert_eq!(missing(true, &[set("AVX-512", false, true)]), ["AVX-512"]);
        assert_eq!(missing(true, &[set("AVX2", false, true)]), [ours, "AVX2"]);
        assert_eq!(missing(false, &[]), [ours]);
        assert!(!missing_optimisations().contains(&ours));
    }

    /// The selection is process-wide, so this test runs in a subprocess.
    #[test]
    fn trials_use_our_kernels_only_when_enabled() {
        const ALONE: &str = "--test-threads=1";
        if !std::env::args().any(|it| it == ALONE) {
            let name = std::thread::current().name().unwrap().to_owned();
            let mut own = std::process::Command::new(std::env::current_exe().unwrap());
            let run = own.args(["--exact", &name, ALONE]).output().unwrap();
            let said = String::from_utf8_lossy(&run.stdout);
            return assert!(said.contains("ok. 1 passed"), "{said}");
        }
        llama::backend().unwrap();
        for only in 0..BATCHES.len() {
            for (at, (tokens, _)) in BATCHES.into_iter().enumerate() {
                allow(std::array::from_fn(|index| all(index == only)[0]));
                Trial::attention(tokens).unwrap().seconds().unwrap();
                assert!(!used().matmul);
                Trial::matmul(tokens, true).unwrap().seconds().unwrap();
                let expected = KernelSet {
                    attention: at == only,
                    matmul: at == only && cfg!(target_arch = "x86_64"),
                };
                assert_eq!(used(), expected, "{tokens} tokens");
            }
        }
        assert!(time().is_some());
        allow(all(false));
    }
}
