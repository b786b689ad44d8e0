//! Checks that dividing the layers gives the logits of an ordinary prefill. An architecture or a
//! GPU's fused operations could break that silently.

use super::Support;
use crate::layers::{self, Head, Layers, Layout};
use crate::llama::{BatchToken, Fault, Llama};
use crate::sandbox::log;

/// Runs the test in an empty sequence, and leaves it empty.
pub(super) fn run(llama: &mut Llama, slot: usize) -> Support {
    let result = compare(llama, slot);
    llama.keep(slot, 0);
    match result {
        Ok(layout) => Support::Passed(layout),
        Err(Fault::Full) => Support::Untested,
        Err(Fault::Failed(why)) => {
            log(&format!("shared prefill is off for this model: {why}"));
            Support::No
        }
    }
}

fn compare(llama: &mut Llama, slot: usize) -> Result<Layout, Fault> {
    let failed = |why: &str| Fault::Failed(why.to_owned());
    // GPUs have separate kernels for small batches.
    let size = if llama.placed.layers > 0 { 64 } else { 4 };
    let vocabulary = llama.model.n_vocab();
    let text = |step: i32| {
        let all = (0..=2 * size).zip(1..).map(|(position, n)| BatchToken {
            token: n * step % vocabulary,
            slot,
            position,
            wanted: position == 2 * size,
        });
        Vec::from_iter(all)
    };
    let (tokens, other) = (text(37), text(41));
    // The second batch attends to the first, and continues from its recurrent state.
    let (batches, last) = (
        [&tokens[..size], &tokens[size..2 * size]],
        &tokens[2 * size..],
    );

    let layout = layers::learn(llama, batches[0])?;
    llama.decode(batches[1])?;
    llama.decode(last)?;
    let (expected, half) = (llama.context.logits(0).to_vec(), layout.layers / 2);
    if half == 0 {
        return Err(failed("its graph does not name its layers"));
    }

    llama.keep(slot, 0);
    let first_half = Layers {
        after: None,
        wanted: Some(Head {
            layers: half,
            origin: 0,
        }),
        stops: true,
    };
    let results = batches.map(|it| layers::decode(llama, it, first_half, &layout));
    // Overwrite the cells, so that a missing write cannot find the right values in place.
    llama.keep(slot, 0);
    llama.decode(&other[..2 * size])?;
    llama.keep(slot, 0);

    for (batch, results) in batches.into_iter().zip(results) {
        let results = results?;
        (layout.check(&results, size)).ok_or_else(|| failed("its results are invalid"))?;
        let rest = Layers {
            after: Some((half, &results)),
            ..Layers::default()
        };
        layers::decode(llama, batch, rest, &layout)?;
    }
    llama.decode(last)?;
    let tolerance = expected.iter().fold(0.0, |most, it| it.abs().max(most)) * TOLERANCE;
    let mut pairs = llama.context.logits(0).iter().zip(&expected);
    match pairs.all(|(own, expected)| (own - expected).abs() <= tolerance) {
        true => Ok(layout),
        false => Err(failed(
            "its self-test gave other logits than a prefill alone",
        )),
    }
}

/// CPUs give identical logits. A GPU may round differently where a fused operation is interrupted.
const TOLERANCE: f32 = 0.002;
