//! Detects speech by loudness and splits it into windows without pauses.

use ndarray::{Array2, s};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Windowing {
    pub(crate) length: u32,
    step: usize,
    /// The longest silence that a window may span.
    pause: u32,
}

/// For identifying voices: the model's training length, bridging gaps within words.
pub(crate) const LONG: Windowing = Windowing {
    length: 160,
    step: 60,
    pause: 20,
};
/// For locating speaker changes: a quick "Yes" gets its own window.
pub(crate) const SHORT: Windowing = Windowing {
    length: 100,
    step: 50,
    pause: 8,
};
/// Shorter sounds are treated as clicks.
const SPEECH_MIN: u32 = 12;
/// The target power, -25 dBFS. Normalising keeps loudness from affecting the embedding.
const LEVEL: f32 = 0.003_162;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Window {
    pub(crate) start: u32,
    pub(crate) end: u32,
    /// If false, the window overlaps the previous one.
    pub(crate) follows_pause: bool,
}

impl Window {
    pub(crate) const fn length(self) -> u32 {
        self.end - self.start
    }

    pub(crate) const fn later(self, by: u32) -> Self {
        Self {
            start: self.start + by,
            end: self.end + by,
            ..self
        }
    }

    /// The window's spectrogram rows, normalised to the target loudness.
    pub(crate) fn levelled(self, mel: &Array2<f32>, power: &[f32]) -> Array2<f32> {
        let rows = self.start as usize..self.end as usize;
        let mean = power[rows.clone()].iter().sum::<f32>() / rows.len() as f32;
        &mel.slice(s![rows, ..]) * (LEVEL / mean)
    }
}

/// Finds the speech windows, given the mean power of each 10 ms frame.
pub(crate) fn find(power: &[f32], cut: Windowing) -> Vec<Window> {
    let mut sorted = power.to_vec();
    sorted.sort_by(f32::total_cmp);
    let percentile = |percent: usize| *sorted.get(sorted.len() * percent / 100).unwrap_or(&0.0);
    // Speech is within 30 dB of the peaks, 5 dB above the noise floor and above -70 dBFS.
    let quiet = (percentile(95) / 1e3).max(percentile(5) * 3.0).max(1e-7);
    let loud = (0..).zip(power).filter(|(_, it)| **it > quiet);
    let loud: Vec<u32> = loud.map(|(time, _)| time).collect();
    let stretches = loud.chunk_by(|before, after| after - before <= cut.pause);
    let stretches = stretches.map(|times| (times[0], times[times.len() - 1] + 1));
    let spoken = stretches.filter(|(from, to)| to - from >= SPEECH_MIN);
    let windows = spoken.flat_map(|(from, to)| {
        let last = to.saturating_sub(cut.length).max(from);
        let starts = (from..last).step_by(cut.step).chain([last]);
        starts.map(move |start| Window {
            start,
            end: to.min(start + cut.length),
            follows_pause: start == from,
        })
    });
    windows.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_skip_pauses_clicks_and_noise() {
        let (noise, speech) = (1e-4, 1e-2);
        let lengths = [100, 250, 50, 5, 50, 40, 10, 40, 100];
        let levels = [noise, speech].into_iter().cycle();
        let power = levels.zip(lengths).flat_map(|(it, count)| vec![it; count]);
        let power = Vec::from_iter(power);
        let last = find(&power, SHORT).pop().unwrap();
        assert_eq!((last.start, last.end), (505, 545));
        let found = find(&power, LONG).into_iter();
        let found = Vec::from_iter(found.map(|it| (it.start, it.end, it.follows_pause)));
        let long = [(100, 260, true), (160, 320, false), (190, 350, false)];
        assert_eq!(found, [&long[..], &[(455, 545, true)]].concat());
        for nothing in [&[][..], &[0.0; 500], &[noise; 500]] {
            assert_eq!(find(nothing, LONG), []);
        }
    }
}
