//! What a process that measures a model is asked, and what it reports.

use messages::limits::REASON_BYTES_MAX;
use messages::{Label, List};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Task {
    /// Its predictions, and then its speed.
    All,
    /// Only its predictions.
    Predictions,
}

/// The likeliest next tokens at one position of a fixed text, with their probabilities.
pub type Prediction = List<(u32, f32), LIKELIEST>;

/// A result, or a step towards one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// The build of llama.cpp, and what its back ends say about their devices.
    Backend(List<Label<{ 4 * REASON_BYTES_MAX }>, FEATURES_MAX>),
    /// Its predictions, after a prompt and after single tokens.
    Predictions(List<Prediction, POSITIONS>),
    /// So many percent of the next speed are measured.
    Progress(u8),
    /// The speed at a short context, and then at a long one.
    Speed(Speed),
    /// There are no more results.
    Done,
}

/// How fast a model is at one length of its context.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Speed {
    /// The tokens that it has read.
    pub context: u32,
    /// Tokens of the prompt a second, on the way there.
    pub reading: f32,
    /// Tokens of an answer a second, from there on.
    pub writing: f32,
}

/// How far two devices' predictions are apart, from 0 for the same to 1 for nothing in common: the
/// share of the probability that they give to different tokens.
#[must_use]
pub fn distance(one: &[Prediction], other: &[Prediction]) -> f32 {
    let mass = |all: &[Prediction]| all.iter().flatten().map(|it| it.1).sum::<f32>();
    let shared = one.iter().zip(other).flat_map(|(one, other)| {
        let of_other = |token| other.iter().find(|it| it.0 == token).map_or(0.0, |it| it.1);
        one.iter()
            .map(move |(token, own)| own.min(of_other(*token)))
    });
    let distance = 1.0 - 2.0 * shared.sum::<f32>() / (mass(one) + mass(other));
    // A device that has computed NaN agrees with nothing.
    if distance.is_finite() {
        distance.clamp(0.0, 1.0)
    } else {
        1.0
    }
}

/// Devices round differently, which moves a few percent. A fault moves nearly everything.
pub const DISTANCE_MAX: f32 = 0.2;
/// Tokens of a prediction. They have nearly all of the probability in an ordinary text.
pub const LIKELIEST: usize = 32;
/// Enough that one close call does not decide, and few enough for a large model on a processor.
pub const POSITIONS: usize = 16;
/// Metal has fifteen lines, and the others one for each GPU.
pub const FEATURES_MAX: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounding_is_a_small_distance_and_a_fault_a_large_one() {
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
