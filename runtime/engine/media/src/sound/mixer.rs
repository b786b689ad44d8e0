//! Downmixes to mono without phase cancellation. A balanced microphone in a stereo socket produces
//! two channels of opposite polarity, which average to silence.

/// Tracks the estimated polarity of each channel.
#[derive(Debug, Default)]
pub(super) struct Mixer {
    channels: Vec<Polarity>,
}

/// Decaying sums that correlate a channel with the mix of the preceding channels.
#[derive(Clone, Copy, Debug, Default)]
struct Polarity {
    product: f32,
    own_energy: f32,
    mix_energy: f32,
    is_inverted: bool,
}

impl Mixer {
    /// Averages interleaved channels.
    pub(super) fn mix(&mut self, samples: &[f32], count: usize) -> Vec<f32> {
        self.channels.resize(count, Polarity::default());
        let mut mix = vec![0.0; samples.len() / count];
        for (index, polarity) in self.channels.iter_mut().enumerate() {
            let channel = samples
                .iter()
                .skip(index)
                .step_by(count)
                .map(|it| bounded(*it));
            if index > 0 {
                polarity.follow(channel.clone(), &mix);
            }
            let weight = if polarity.is_inverted { -1.0 } else { 1.0 } / count as f32;
            for (sum, sample) in mix.iter_mut().zip(channel) {
                *sum += sample * weight;
            }
        }
        mix
    }
}

impl Polarity {
    fn follow(&mut self, channel: impl Iterator<Item = f32>, mix: &[f32]) {
        let kept = DECAY_SAMPLES / (DECAY_SAMPLES + mix.len() as f32);
        self.product *= kept;
        self.own_energy *= kept;
        self.mix_energy *= kept;
        for (own, mixed) in channel.zip(mix) {
            self.product += own * mixed;
            self.own_energy += own * own;
            self.mix_energy += mixed * mixed;
        }
        // Each polarity flip causes a click, so uncorrelated channels keep their polarity.
        if self.product.abs() > CORRELATED * (self.own_energy * self.mix_energy).sqrt() {
            self.is_inverted = self.product < 0.0;
        }
    }
}

/// Floating-point files can contain NaN or out-of-range samples.
const fn bounded(sample: f32) -> f32 {
    if sample.is_nan() {
        0.0
    } else {
        sample.clamp(-1.0, 1.0)
    }
}

/// The decay time of the sums, in samples: a syllable or two at common rates.
const DECAY_SAMPLES: f32 = 8_192.0;
/// Below this correlation, averaging loses at most 6 dB.
const CORRELATED: f32 = 0.5;
