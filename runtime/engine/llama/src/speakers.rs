//! Assigns speakers to transcript segments, splitting them where the speaker changes.

use super::words::place_words;
use messages::Segment;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::BufReader;
use voices::{Encoder, SPEAKERS_MAX, Turn};

/// Whisper's timestamps are off by up to a second, so a line may move back that far to its turn's
/// start.
const SLACK: u32 = 100;
/// How much further a split may be from the speaker change if it ends a sentence or clause.
const AFTER_SENTENCE: i64 = 90;
const AFTER_CLAUSE: i64 = 30;

/// Loads the speaker encoder. Transcription still works without it.
pub(super) fn read_encoder(path: &str) -> Option<Encoder> {
    let file = File::open(path).map_err(|error| error.to_string());
    let read =
        file.and_then(|file| Encoder::read(BufReader::new(file)).map_err(|why| why.to_string()));
    let advice = "Delete it, and run `mesh-node pull speakers`";
    read.inspect_err(|why| super::sandbox::log(&format!("cannot use {path}: {why}. {advice}")))
        .ok()
}

/// The speaker turns, and the speaker labels sent to the client.
#[derive(Debug)]
pub(super) struct Speakers {
    turns: Vec<Turn>,
    /// The label of each voice that has spoken a line.
    labels: BTreeMap<usize, u8>,
    /// The next unused label.
    unused: u8,
    /// The end time of the last line.
    said: u32,
}

impl Speakers {
    /// `given` lists the end time and label of each line sent by earlier providers. Their turns may
    /// differ slightly from ours, so each label goes to the voice with the most lines under it.
    pub(super) fn new(turns: Vec<Turn>, given: &[(u32, Option<u8>)]) -> Self {
        let mut this = Self {
            turns,
            labels: BTreeMap::new(),
            unused: 0,
            said: 0,
        };
        let mut shared: BTreeMap<(usize, u8), u32> = BTreeMap::new();
        for (end, label) in given
            .iter()
            .copied()
            .filter_map(|(end, it)| Some((end, it?)))
        {
            let (start, end) = (this.said, end.max(this.said));
            // Use the last turn: earlier ones may be music or an untranscribed voice.
            if let Some(turn) = this.overlapping(start, end).last() {
                *shared.entry((turn.speaker, label)).or_default() += 1;
            }
            (this.said, this.unused) = (end, this.unused.max(label + 1));
        }
        let mut pairs = Vec::from_iter(shared);
        pairs.sort_by_key(|(_, lines)| Reverse(*lines));
        for ((voice, label), _) in pairs {
            if !this.labels.values().any(|it| *it == label) {
                this.labels.entry(voice).or_insert(label);
            }
        }
        this
    }

    fn overlapping(&self, start: u32, end: u32) -> &[Turn] {
        let from = self.turns.partition_point(|it| it.end <= start);
        let count = self.turns[from..].partition_point(|it| it.start < end);
        &self.turns[from..from + count]
    }

    /// The turns that overlap a segment. If there are none, it goes to the nearest speaker.
    fn turns_of(&self, segment: &Segment) -> Vec<Turn> {
        let (start, end) = (segment.start, segment.end);
        let within = self.overlapping(start, end);
        if !within.is_empty() {
            return within.to_vec();
        }
        let next = self.turns.partition_point(|it| it.end <= start);
        let around = self.turns[next.saturating_sub(1)..].iter().take(2);
        let nearest = around.min_by_key(|it| it.end.abs_diff(start).min(it.start.abs_diff(end)));
        let speaker = nearest.map_or(0, |it| it.speaker);
        vec![Turn {
            start,
            end,
            speaker,
        }]
    }

    /// Splits a segment with word timestamps into one part per speaker.
    pub(super) fn divide(&mut self, whole: &Segment) -> Vec<Segment> {
        let (turns, words) = (self.turns_of(whole), Vec::from_iter(whole.timed_words()));
        let (mut parts, mut from) = (Vec::new(), 0);
        for (at, turn) in turns.iter().enumerate() {
            let to = turns.get(at + 1).map_or(words.len(), |next| {
                let change = turn.end.midpoint(next.start);
                let cuts = from..=words.len();
                (cuts.min_by_key(|cut| cost(whole, &words, *cut, change))).unwrap_or(from)
            });
            let own = &words[std::mem::replace(&mut from, to)..to];
            if own.is_empty() {
                continue;
            }
            let is_near = turn.start + SLACK >= whole.start;
            let start = if is_near { turn.start } else { whole.start }.max(self.said);
            // Never extend the end, since another provider would resume from there.
            let end = turn.end.min(whole.end);
            self.said = end.max(start);
            let mut part = Segment {
                start,
                end: self.said,
                text: own.iter().map(|(text, _)| *text).collect(),
                words: own.iter().map(|(_, word)| *word).collect(),
                speaker: Some(self.label(turn.speaker)),
                ..whole.clone()
            };
            place_words(&mut part, 0);
            parts.push(part);
        }
        parts
    }

    /// Assigns labels in order of first appearance.
    fn label(&mut self, voice: usize) -> u8 {
        *self.labels.entry(voice).or_insert_with(|| {
            let label = self.unused.min(SPEAKERS_MAX as u8 - 1);
            self.unused = label + 1;
            label
        })
    }
}

/// The cost of splitting before word `cut` for a speaker change at time `change`.
fn cost(whole: &Segment, words: &[(&str, messages::Word)], cut: usize, change: u32) -> i64 {
    let before = cut.checked_sub(1).map(|at| words[at]);
    let (time, bonus) = match (before, words.get(cut)) {
        (None, _) => (whole.start, AFTER_SENTENCE),
        (_, None) => (whole.end, AFTER_SENTENCE),
        (Some((text, last)), Some((_, next))) => {
            let bonus = match text.trim_end_matches(['"', '”', '»']).chars().next_back() {
                Some('.' | '?' | '!' | '…' | '。' | '？' | '！' | '؟' | '।') => {
                    AFTER_SENTENCE
                }
                Some(',' | ';' | ':' | '，' | '、' | '،') => AFTER_CLAUSE,
                Some(_) | None => 0,
            };
            (last.end.midpoint(next.start), bonus)
        }
    };
    i64::from(time.abs_diff(change)) - bonus
}

#[cfg(test)]
mod tests {
    use super::*;
    use messages::Word;

    fn turns(all: &[(u32, u32, usize)]) -> Vec<Turn> {
        let turn = |&(start, end, speaker): &_| Turn {
            start,
            end,
            speaker,
        };
        all.iter().map(turn).collect()
    }

    /// Each word takes half a second.
    fn lines(speakers: &mut Speakers, start: u32, text: &str) -> Vec<(u32, u32, u8, String)> {
        let words = (0..).zip(text.split(' ')).map(|(at, word)| Word {
            bytes: word.len() + 1,
            start: start + at * 50,
            end: start + at * 50 + 50,
        });
        let words: Vec<Word> = words.collect();
        let parts = speakers.divide(&Segment {
            start,
            end: words.last().unwrap().end,
            text: format!(" {text}"),
            words,
            ..Segment::default()
        });
        let line = |it: Segment| (it.start, it.end, it.speaker.unwrap(), it.text);
        parts.into_iter().map(line).collect()
    }

    #[test]
    fn snaps_speaker_change_to_sentence_boundary() {
        let mut speakers = Speakers::new(turns(&[(10, 190, 4), (200, 380, 2), (390, 900, 4)]), &[]);
        let expected = [
            (10, 190, 0, " Are you sure?".to_owned()),
            (200, 380, 1, " Yes, I am quite sure.".to_owned()),
        ];
        let said = "Are you sure? Yes, I am quite sure.";
        assert_eq!(lines(&mut speakers, 0, said), expected);
        let next = [(390, 500, 0, " All right.".to_owned())];
        assert_eq!(lines(&mut speakers, 400, "All right."), next);
    }

    #[test]
    fn line_does_not_overlap_next_line() {
        let mut speakers = Speakers::new(turns(&[(0, 150, 0)]), &[]);
        assert_eq!(lines(&mut speakers, 0, "I see.")[0].1, 100);
        let next = [(100, 150, 0, " Right.".to_owned())];
        assert_eq!(lines(&mut speakers, 100, "Right."), next);
    }

    #[test]
    fn keeps_words_outside_all_turns() {
        for all in [&[][..], &[(0, 100, 0), (5_000, 6_000, 1)]] {
            let said = lines(&mut Speakers::new(turns(all), &[]), 900, "Hello.");
            assert_eq!(said, [(900, 950, 0, " Hello.".to_owned())]);
        }
    }

    #[test]
    fn keeps_speaker_labels_after_failover() {
        // The recording starts with music, which has no line.
        let found = [(0, 400, 3), (400, 520, 2), (520, 990, 0), (1_000, 1_500, 1)];
        let later = [(1_500, 2_000, 0), (2_000, 2_500, 2)];
        let given = [(500, Some(0)), (1_000, Some(1)), (1_000, None)];
        let mut speakers = Speakers::new(turns(&[&found[..], &later].concat()), &given);
        let labels = [1_200, 1_700, 2_200].map(|at| lines(&mut speakers, at, "So.")[0].2);
        assert_eq!(labels, [2, 1, 0]);
    }
}
