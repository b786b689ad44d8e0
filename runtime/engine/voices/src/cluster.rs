//! Clusters a whole recording's windows by voice, so that speaker ids stay consistent.
//!
//! Hierarchical clustering proposes voices. Each window is then assigned to its nearest voice, and
//! similar voices are merged. The thresholds below are cosine similarities, tuned on the recordings
//! in `tools/bench/speakers.py`.

use crate::windows::{LONG, Window};
use crate::{SPEAKERS_MAX, Turn};
use kodama::{Method, linkage};
use ndarray::{Array1, Array2, ArrayView1, ArrayView2, Axis};
use std::cmp::Reverse;

/// Clusters with at least this average similarity merge into one candidate voice.
const WINDOWS_ALIKE: f32 = 0.67;
/// Voices whose centroids are at least this similar are merged.
const VOICES_ALIKE: f32 = 0.8;
/// Shorter windows are too unreliable to define a voice.
const RELIABLE_LENGTH: u32 = 100;
/// Clustering is quadratic, so it runs on an evenly spaced sample: 16 MB of similarities.
const SAMPLE_MAX: usize = 2_000;
/// A voice needs four windows (about 3 s) and 1/200 of the recording. Otherwise, every cough in a
/// long recording would become a speaker.
const WINDOWS_MIN: usize = 4;
const SHARE_MIN: usize = 200;
/// The similarity penalty for a speaker change, mid-speech and after a pause.
const CHANGE_COST: f32 = 0.05;
const CHANGE_COST_AFTER_PAUSE: f32 = 0.006;

/// The window indices of one voice.
type Group = Vec<usize>;

/// Assigns each window to one of `voices`, and merges the windows into speaker turns.
pub(crate) fn turns(
    windows: &[Window],
    vectors: ArrayView2<'_, f32>,
    voices: &Array2<f32>,
) -> Vec<Turn> {
    let speakers = match voices.nrows() {
        0 | 1 => vec![0; windows.len()],
        _ => assigned(windows, &vectors.dot(&voices.t())),
    };
    let mut turns: Vec<Turn> = Vec::new();
    for (window, speaker) in windows.iter().zip(speakers) {
        let (mut start, end) = (window.start, window.end);
        if let Some(last) = turns.last_mut() {
            if last.speaker == speaker {
                last.end = end;
                continue;
            } else if !window.follows_pause {
                start = start.midpoint(last.end);
                last.end = start;
            }
        }
        turns.push(Turn {
            start,
            end,
            speaker,
        });
    }
    turns
}

/// Finds the voices and returns their centroids.
pub(crate) fn voices(windows: &[Window], vectors: ArrayView2<'_, f32>) -> Array2<f32> {
    let is_reliable = |at: &usize| windows[*at].length() >= RELIABLE_LENGTH;
    let reliable: Group = (0..windows.len()).filter(is_reliable).collect();
    let step = reliable.len().div_ceil(SAMPLE_MAX).max(1);
    let sample: Group = reliable.iter().copied().step_by(step).collect();
    let mut voices = mean_vectors(proposed(&sample, vectors), vectors);
    // Every iteration except the last merges two voices.
    while voices.nrows() > 1 {
        let speakers = assigned(windows, &vectors.dot(&voices.t()));
        let mut groups = vec![Group::new(); voices.nrows()];
        for at in &reliable {
            groups[speakers[*at]].push(*at);
        }
        let mut groups = largest(groups);
        voices = mean_vectors(groups.clone(), vectors);
        let similar = voices.dot(&voices.t());
        let pairs = similar.indexed_iter().filter(|((a, b), _)| a < b);
        let alike = pairs.filter(|(_, it)| **it >= VOICES_ALIKE);
        let Some(((one, other), _)) = alike.max_by(|a, b| a.1.total_cmp(b.1)) else {
            break;
        };
        let merged = groups.remove(other);
        groups[one].extend(merged);
        voices = mean_vectors(groups, vectors);
    }
    voices
}

fn proposed(sample: &[usize], vectors: ArrayView2<'_, f32>) -> Vec<Group> {
    if sample.len() < 2 {
        return Vec::new();
    }
    let vectors = vectors.select(Axis(0), sample);
    let similar = vectors.dot(&vectors.t());
    let pairs = similar.indexed_iter().filter(|((a, b), _)| a < b);
    let mut distances: Vec<f32> = pairs.map(|(_, it)| 1.0 - it).collect();
    let tree = linkage(&mut distances, sample.len(), Method::Average);
    let mut groups: Vec<Group> = sample.iter().map(|at| vec![*at]).collect();
    let steps = tree.steps().iter();
    for step in steps.take_while(|it| it.dissimilarity <= 1.0 - WINDOWS_ALIKE) {
        let parts = [step.cluster1, step.cluster2].map(|at| std::mem::take(&mut groups[at]));
        groups.push(parts.concat());
    }
    largest(groups)
}

/// Keeps the groups that are large enough to be a voice.
fn largest(mut groups: Vec<Group>) -> Vec<Group> {
    let all: usize = groups.iter().map(Vec::len).sum();
    groups.retain(|it| it.len() >= WINDOWS_MIN.max(all / SHARE_MIN));
    groups.sort_by_key(|it| Reverse(it.len()));
    groups.truncate(SPEAKERS_MAX);
    groups
}

fn mean_vectors(groups: Vec<Group>, vectors: ArrayView2<'_, f32>) -> Array2<f32> {
    let mut means = Array2::zeros((groups.len(), vectors.ncols()));
    for (mut mean, group) in means.rows_mut().into_iter().zip(groups) {
        for at in group {
            mean += &vectors.row(at);
        }
        let length = mean.dot(&mean).sqrt().max(f32::MIN_POSITIVE);
        mean /= length;
    }
    means
}

/// Finds the speaker sequence that maximises similarity minus change penalties (Viterbi). `similar`
/// has one row per window and one column per voice.
fn assigned(windows: &[Window], similar: &Array2<f32>) -> Vec<usize> {
    let mut scores = Array1::<f32>::zeros(similar.ncols());
    let mut came_from = Array2::<usize>::zeros(similar.dim());
    for (at, window) in windows.iter().enumerate() {
        let cost = if window.follows_pause {
            CHANGE_COST_AFTER_PAUSE
        } else {
            CHANGE_COST
        };
        let (leader, weight) = (
            best(scores.view()),
            window.length() as f32 / LONG.length as f32,
        );
        // Normalise the scores towards zero to preserve precision.
        scores -= scores[leader];
        for (voice, score) in scores.iter_mut().enumerate() {
            came_from[[at, voice]] = if *score >= -cost { voice } else { leader };
            *score = score.max(-cost) + weight * similar[[at, voice]];
        }
    }
    let (mut speakers, mut speaker) = (vec![0; windows.len()], best(scores.view()));
    for at in (0..windows.len()).rev() {
        speakers[at] = speaker;
        speaker = came_from[[at, speaker]];
    }
    speakers
}

fn best(scores: ArrayView1<'_, f32>) -> usize {
    let best = scores.iter().enumerate().max_by(|a, b| a.1.total_cmp(b.1));
    best.map_or(0, |(at, _)| at)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Clusters contiguous windows. Each voice has its own axis, and each window adds noise along
    /// one of eight other axes.
    fn heard(speakers: &[usize]) -> Vec<Turn> {
        let windows = (0..speakers.len() as u32).map(|at| Window {
            start: at * 60,
            end: at * 60 + LONG.length,
            follows_pause: at == 0,
        });
        let vectors = Array2::from_shape_fn((speakers.len(), 32), |(at, axis)| match axis {
            _ if axis == speakers[at] => 0.96,
            _ if axis == 24 + at % 8 => 0.28,
            _ => 0.0,
        });
        let windows = Vec::from_iter(windows);
        turns(&windows, vectors.view(), &voices(&windows, vectors.view()))
    }

    #[test]
    fn speaker_ids_stay_stable_for_an_hour() {
        let voices = Vec::from_iter((0..6_000).map(|at| at / 10 % 3));
        let turns = heard(&voices);
        assert_eq!(turns.len(), 600);
        assert!(turns.windows(2).all(|it| it[0].end == it[1].start));
        assert!(turns.windows(4).all(|it| it[0].speaker == it[3].speaker));
        assert_eq!((turns[1].start, turns[1].end), (650, 1_250));
    }

    #[test]
    fn outliers_and_short_input_yield_one_speaker() {
        let mut voices = vec![0; 50];
        voices[20] = 1;
        for voices in [&voices[..], &[0], &[0, 1]] {
            assert_eq!(heard(voices).len(), 1);
        }
        assert_eq!(heard(&[]), []);
    }

    #[test]
    fn caps_number_of_speakers() {
        let turns = heard(&Vec::from_iter((0..200).map(|at| at / 10)));
        let highest = turns.iter().map(|it| it.speaker).max();
        assert_eq!(highest, Some(SPEAKERS_MAX - 1));
    }
}
