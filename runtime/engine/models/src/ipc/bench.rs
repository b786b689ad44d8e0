//! The requests and results of a benchmark process.

use messages::limits::REASON_BYTES_MAX;
use messages::{Label, List};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Task {
    /// Predictions first, then speed.
    All,
    /// Predictions only.
    Predictions,
}

/// The top tokens and their probabilities at one position in a fixed text.
pub type Prediction = List<(u32, f32), LIKELIEST>;

/// A benchmark result or progress update.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// The llama.cpp build and the device features that its backends report.
    Backend(List<Label<{ 4 * REASON_BYTES_MAX }>, FEATURES_MAX>),
    /// The predictions after prefill and after single-token decode steps.
    Predictions(List<Prediction, POSITIONS>),
    /// The progress of the current speed measurement, in percent.
    Progress(u8),
    /// A speed result, sent first for a short context and then for a long one.
    Speed(Speed),
    /// The benchmark has finished.
    Done,
}

/// A model's throughput at one context length.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Speed {
    /// The context length in tokens.
    pub context: u32,
    /// Prefill tokens per second, up to this length.
    pub reading: f32,
    /// Decode tokens per second, starting at this length.
    pub writing: f32,
}

/// The share of probability mass on which two devices' predictions disagree, from 0 (identical) to
/// 1 (disjoint).
#[must_use]
pub fn distance(one: &[Prediction], other: &[Prediction]) -> f32 {
    let mass = |all: &[Prediction]| all.iter().flatten().map(|it| it.1).sum::<f32>();
    let shared = one.iter().zip(other).flat_map(|(one, other)| {
        let of_other = |token| other.iter().find(|it| it.0 == token).map_or(0.0, |it| it.1);
        one.iter()
            .map(move |(token, own)| own.min(of_other(*token)))
    });
    let distance = 1.0 - 2.0 * shared.sum::<f32>() / (mass(one) + mass(other));
    // NaN counts as complete disagreement.
    if distance.is_finite() {
        distance.clamp(0.0, 1.0)
    } else {
        1.0
    }
}

/// Rounding differences shift a few percent of the mass; a fault shifts nearly all of it.
pub const DISTANCE_MAX: f32 = 0.2;
/// The tokens per prediction. In ordinary text, they cover nearly all the probability mass.
pub const LIKELIEST: usize = 32;
/// Enough positions to outweigh one near tie, and few enough for a large model on a CPU.
pub const POSITIONS: usize = 16;
/// Metal reports fifteen lines; other backends report one per GPU.
pub const FEATURES_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distance_separates_rounding_from_faults() {
        let of = |tokens: &[(u32, f32)]| vec![Prediction::truncated(tokens.iter().copied()); 2];
        let reference = of(&[(1, 0.5), (2, 0.45)]);
        for (name, other, expected) in [
            ("the same", reference.clone(), 0.0),
            ("a close call", of(&[(2, 0.5), (1, 0.45)]), 0.05),
            ("other tokens", of(&[(7, 0.9)]), 1.0),
            ("flat", of(&[(1, 0.001), (2, 0.001)]), 1.0),
            ("NaN", of(&[(1, f32::NAN), (2, f32::NAN)]), 1.0),
            ("nothing", Vec::new(), 1.0),
        ] {
            let found = [distance(&reference, &other), distance(&other, &reference)];
            assert!(
                found.iter().all(|it| (it - expected).abs() < 0.01),
                "{name}: {found:?}"
            );
        }
    }
}
