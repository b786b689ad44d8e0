//! Resamples audio to the rate that speech models expect.

use super::RATE;
use rubato::audioadapter_buffers::direct::InterleavedSlice;
use rubato::{
    Async, FixedAsync, Resampler, SincInterpolationParameters, SincInterpolationType,
    WindowFunction,
};

pub(super) struct Resampling {
    pub(super) rate: u32,
    filter: Async<f32>,
    /// Buffered input, shorter than one chunk.
    waiting: Vec<f32>,
}

impl Resampling {
    pub(super) fn new(rate: u32) -> Result<Self, String> {
        if !RATES.contains(&rate) {
            return Err(format!(
                "the recording's sample rate is {rate} Hz. Use 8,000 to 192,000 Hz"
            ));
        }
        let parameters = SincInterpolationParameters {
            interpolation: SincInterpolationType::Linear,
            ..SincInterpolationParameters::new(64, WindowFunction::Hann2)
        };
        let ratio = f64::from(RATE) / f64::from(rate);
        let filter = Async::new_sinc(ratio, 1.0, &parameters, CHUNK, 1, FixedAsync::Input);
        Ok(Self {
            rate,
            filter: filter.map_err(|error| error.to_string())?,
            waiting: Vec::new(),
        })
    }

    pub(super) fn push(&mut self, more: &[f32], samples: &mut Vec<f32>) -> Result<(), String> {
        self.waiting.extend(more);
        for chunk in self.waiting.chunks_exact(CHUNK) {
            let chunk = InterleavedSlice::new(chunk, 1, CHUNK).map_err(|it| it.to_string())?;
            let resampled = self.filter.process(&chunk, None);
            samples.extend(resampled.map_err(|it| it.to_string())?.take_data());
        }
        self.waiting.drain(..self.waiting.len() / CHUNK * CHUNK);
        Ok(())
    }

    /// Pads the last chunk with silence.
    pub(super) fn end(mut self, samples: &mut Vec<f32>) -> Result<(), String> {
        self.push(&vec![0.0; CHUNK - self.waiting.len()], samples)
    }
}

/// The number of samples resampled at a time.
const CHUNK: usize = 512;
/// Telephone to studio quality.
const RATES: std::ops::RangeInclusive<u32> = 8_000..=192_000;
