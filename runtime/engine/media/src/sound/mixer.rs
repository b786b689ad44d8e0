//! Mixes channels into one, so that none cancels another. A microphone on a balanced cable in a
//! stereo socket gives two channels that are each other's opposite, and their mean is silence.

/// The polarity of each channel, as far as it was heard.
#[derive(Debug, Default)]
pub(super) struct Mixer {
    channels: Vec<Polarity>,
}

/// Sums over the recent samples of a channel and of the mix of the channels before it.
#[derive(Clone, Copy, Debug, Default)]
struct Polarity {
    product: f32,
    own_energy: f32,
    mix_energy: f32,
    is_inverted: bool,
}

impl Mixer {
    /// The mean of interleaved channels.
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
        let kept = MEMORY / (MEMORY + mix.len() as f32);
        self.product *= kept;
        self.own_energy *= kept;
        self.mix_energy *= kept;
        for (own, mixed) in channel.zip(mix) {
            self.product += own * mixed;
            self.own_energy += own * own;
            self.mix_energy += mixed * mixed;
        }
        // Each change is a click, so unrelated channels keep the polarity that they have.
        if self.product.abs() > CORRELATED * (self.own_energy * self.mix_energy).sqrt() {
            self.is_inverted = self.product < 0.0;
        }
    }
}

/// A file of floating-point numbers may hold any.
const fn bounded(sample: f32) -> f32 {
    if sample.is_nan() {
        0.0
    } else {
        sample.clamp(-1.0, 1.0)
    }
}

/// Samples after which a sum has faded: a syllable or two at the usual rates.
const MEMORY: f32 = 8_192.0;
/// Below this correlation the mean loses at most 6 dB.
const CORRELATED: f32 = 0.5;
