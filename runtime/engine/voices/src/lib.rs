//! Speaker diarisation: determines who speaks when. Runs in the engine's sandbox.
//!
//! | module     | job |
//! |------------|-----|
//! | `spectrum` | samples to the mel spectrogram that the model reads |
//! | `windows`  | finds speech, and cuts it into windows of up to 1.6 s |
//! | `encoder`  | Resemblyzer's model: a vector for the voice in each window |
//! | `cluster`  | groups the vectors into speakers, and the windows into turns |
//!
//! All times are in hundredths of a second.

mod cluster;
mod encoder;
mod spectrum;
mod windows;

pub use encoder::{Encoder, LoadError};

use ndarray::{Array2, ArrayView2};
use windows::{LONG, SHORT, Window, Windowing};

/// The maximum number of speakers per recording. The model confuses voices well below this.
pub const SPEAKERS_MAX: usize = 15;

/// An interval in which one person speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Turn {
    /// The start time.
    pub start: u32,
    /// The end time.
    pub end: u32,
    /// The speaker id, which is consistent for a voice and less than [`SPEAKERS_MAX`].
    pub speaker: usize,
}

/// Accumulates speaker embeddings for a recording. An hour of audio takes about 13 MB.
#[derive(Debug, Default)]
pub struct Diarizer {
    long: Series,
    short: Series,
    read: u32,
}

/// The windows and embeddings for one window size.
#[derive(Debug, Default)]
struct Series {
    windows: Vec<Window>,
    /// The windows' embeddings, concatenated.
    vectors: Vec<f32>,
}

impl Series {
    fn extend(
        &mut self,
        encoder: &Encoder,
        spectrum: &(Array2<f32>, Vec<f32>),
        cut: Windowing,
        at: u32,
    ) {
        let (mel, power) = spectrum;
        let found = windows::find(power, cut);
        let inputs = found.iter().map(|it| it.levelled(mel, power));
        self.vectors.extend(&encoder.embed(&Vec::from_iter(inputs)));
        self.windows.extend(found.iter().map(|it| it.later(at)));
    }

    fn vectors(&self) -> Option<ArrayView2<'_, f32>> {
        ArrayView2::from_shape((self.windows.len(), encoder::WIDTH), &self.vectors).ok()
    }
}

impl Diarizer {
    /// Processes the next 16 kHz samples. Half a minute is enough to separate speech from noise.
    pub fn push(&mut self, encoder: &Encoder, samples: &[f32]) {
        let spectrum = encoder.spectrum.of(samples);
        self.long.extend(encoder, &spectrum, LONG, self.read);
        self.short.extend(encoder, &spectrum, SHORT, self.read);
        self.read += spectrum.1.len() as u32;
    }

    /// The duration processed so far.
    #[must_use]
    pub const fn time_read(&self) -> u32 {
        self.read
    }

    /// The speaker turns, in order and non-overlapping.
    #[must_use]
    pub fn turns(&self) -> Vec<Turn> {
        let Some((long, short)) = self.long.vectors().zip(self.short.vectors()) else {
            return Vec::new();
        };
        let voices = cluster::voices(&self.long.windows, long);
        cluster::turns(&self.short.windows, short, &voices)
    }
}
