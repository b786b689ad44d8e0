//! Speaker diarization: who speaks when. It runs in an engine's sandbox.
//!
//! | module     | job |
//! |------------|-----|
//! | `spectrum` | samples to the mel spectrogram that the model reads |
//! | `windows`  | finds speech, and cuts it into windows of up to 1.6 s |
//! | `encoder`  | Resemblyzer's model: a vector for the voice in each window |
//! | `cluster`  | groups the vectors into speakers, and the windows into turns |
//!
//! All times are hundredths of a second.

mod cluster;
mod encoder;
mod spectrum;
mod windows;

pub use encoder::{Encoder, LoadError};

use ndarray::{Array2, ArrayView2};
use windows::{Cut, LONG, SHORT, Window};

/// The most speakers that a recording is divided among. The model confuses voices well before that.
pub const SPEAKERS_MAX: usize = 15;

/// A stretch in which one person speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Turn {
    /// When it begins.
    pub start: u32,
    /// When it ends.
    pub end: u32,
    /// The same number for the same voice, below [`SPEAKERS_MAX`].
    pub speaker: usize,
}

/// The voices of a recording, as far as it has been read. An hour takes about 13 MB.
#[derive(Debug, Default)]
pub struct Diarizer {
    long: Series,
    short: Series,
    read: u32,
}

/// The windows of one cut.
#[derive(Debug, Default)]
struct Series {
    windows: Vec<Window>,
    /// The vector of each window, one after the other.
    vectors: Vec<f32>,
}

impl Series {
    fn extend(&mut self, encoder: &Encoder, spectrum: &(Array2<f32>, Vec<f32>), cut: Cut, at: u32) {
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
    /// Reads the next samples, at 16 kHz. Half a minute is enough to tell speech from noise.
    pub fn push(&mut self, encoder: &Encoder, samples: &[f32]) {
        let spectrum = encoder.spectrum.of(samples);
        self.long.extend(encoder, &spectrum, LONG, self.read);
        self.short.extend(encoder, &spectrum, SHORT, self.read);
        self.read += spectrum.1.len() as u32;
    }

    /// How much of the recording has been read.
    #[must_use]
    pub const fn time_read(&self) -> u32 {
        self.read
    }

    /// The turns, in order. They do not overlap.
    #[must_use]
    pub fn turns(&self) -> Vec<Turn> {
        let Some((long, short)) = self.long.vectors().zip(self.short.vectors()) else {
            return Vec::new();
        };
        let voices = cluster::voices(&self.long.windows, long);
        cluster::turns(&self.short.windows, short, &voices)
    }
}
