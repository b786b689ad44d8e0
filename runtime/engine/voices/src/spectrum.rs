//! Computes the mel spectrogram that the model was trained on: librosa's, 40 bands, no log.

use ndarray::{Array2, Axis, s};
use std::f64::consts::TAU;

pub(crate) const BANDS: usize = 40;
/// The hop length in samples.
const HOP: usize = 160;
/// The frame length in samples.
const FRAME: usize = 400;
const BINS: usize = FRAME / 2 + 1;
const NYQUIST_HZ: f64 = 8_000.0;

#[derive(Debug)]
pub(crate) struct Spectrum {
    /// The Hann-windowed DFT as a matrix: cosines, then sines. It costs a twentieth of the model's
    /// time and avoids an FFT dependency.
    transform: Array2<f32>,
    filters: Array2<f32>,
}

impl Spectrum {
    pub(crate) fn new() -> Self {
        let transform = Array2::from_shape_fn((FRAME, 2 * BINS), |(sample, column)| {
            let phase = TAU * sample as f64 / FRAME as f64;
            let (sin, cos) = (phase * (column % BINS) as f64).sin_cos();
            ((1.0 - phase.cos()) / 2.0 * if column < BINS { cos } else { sin }) as f32
        });
        let filters = Array2::from_shape_fn((BINS, BANDS), |(bin, band)| {
            let [low, peak, high] = [0, 1, 2].map(|step| edge_hz(band + step));
            let hz = NYQUIST_HZ * bin as f64 / (BINS - 1) as f64;
            let height = ((hz - low) / (peak - low)).min((high - hz) / (high - peak));
            (height.max(0.0) * 2.0 / (high - low)) as f32
        });
        Self { transform, filters }
    }

    /// Returns the mel bands and the mean power of each 10 ms frame.
    pub(crate) fn of(&self, samples: &[f32]) -> (Array2<f32>, Vec<f32>) {
        let frames = Array2::from_shape_fn((samples.len() / HOP, FRAME), |(frame, sample)| {
            let at = (frame * HOP + sample).checked_sub(FRAME / 2);
            // Floating-point files can contain NaN or out-of-range samples.
            let sample = at
                .and_then(|at| samples.get(at))
                .filter(|it| it.is_finite());
            sample.map_or(0.0, |it| it.clamp(-4.0, 4.0))
        });
        let squares = frames.dot(&self.transform).pow2();
        let bins = &squares.slice(s![.., ..BINS]) + &squares.slice(s![.., BINS..]);
        let middles = frames.slice(s![.., (FRAME - HOP) / 2..(FRAME + HOP) / 2]);
        let power = middles.pow2().sum_axis(Axis(1)) / HOP as f32;
        (bins.dot(&self.filters), power.to_vec())
    }
}

/// Band edges on the Slaney scale: linear up to 1 kHz and logarithmic above.
fn edge_hz(edge: usize) -> f64 {
    let (knee, step) = (15.0, 6.4_f64.ln() / 27.0);
    let top = knee + (NYQUIST_HZ / 1e3).ln() / step;
    match top * edge as f64 / (BANDS + 1) as f64 {
        mel if mel < knee => mel / knee * 1e3,
        mel => ((mel - knee) * step).exp() * 1e3,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tone_spectrum_matches_librosa() {
        let tone = (0..1_600).map(|at| (TAU * 1_000.0 * f64::from(at) / 16e3).sin() as f32);
        let (mel, power) = Spectrum::new().of(&Vec::from_iter(tone));
        assert!(power.len() == 10 && (power[5] - 0.5).abs() < 1e-3);
        for (band, expected) in [(11, 0.000), (12, 88.421), (13, 104.520), (14, 3.129)] {
            let found = mel[[5, band]];
            assert!((found - expected).abs() < 0.01, "{band}: {found}");
        }
    }

    #[test]
    fn non_finite_samples_do_not_propagate() {
        let (mel, power) = Spectrum::new().of(&[f32::NAN, f32::INFINITY, f32::MAX].repeat(200));
        assert!(mel.iter().chain(&power).all(|it| it.is_finite()));
    }
}
