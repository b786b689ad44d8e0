//! Gives the segments of a transcript their speakers, and cuts them where the speaker changes.

use super::words::place_words;
use messages::Segment;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::BufReader;
use voices::{Encoder, SPEAKERS_MAX, Turn};

/// Whisper's times are off by up to a second, so a line may begin that much earlier, with its turn.
const SLACK: u32 = 100;
/// How much further from a change of speaker a cut may be if it follows a sentence, or a clause.
const AFTER_SENTENCE: i64 = 90;
const AFTER_CLAUSE: i64 = 30;

/// A model without it still transcribes.
pub(super) fn read_encoder(path: &str) -> Option<Encoder> {
    let file = File::open(path).map_err(|error| error.to_string());
    let read =
        file.and_then(|file| Encoder::read(BufReader::new(file)).map_err(|why| why.to_string()));
    let advice = "Delete it, and run `mesh-node pull speakers`";
    read.inspect_err(|why| super::sandbox::log(&format!("cannot use {path}: {why}. {advice}")))
        .ok()
}

/// Who speaks when, and the labels that the client knows them by.
#[derive(Debug)]
pub(super) struct Speakers {
    turns: Vec<Turn>,
    /// The label of each voice that has had a line.
    labels: BTreeMap<usize, u8>,
    /// The next label that nobody has.
    unused: u8,
    /// The end of the last line.
    said: u32,
}

impl Speakers {
    /// `given` has the end and the label of each line that the client has from earlier providers.
    /// Their results may differ slightly from these turns, so each label goes to the voice that
    /// has most lines under it.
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
            // The time before its turn may be music, or a voice without a line.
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

    /// The turns of a segment. One in which no voice was found belongs to the nearest speaker.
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

    /// A segment that has the times of its words, in one part for each speaker.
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
            // It never ends later: another provider goes on from there.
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

    /// Labels are given in the order in which people first speak.
    fn label(&mut self, voice: usize) -> u8 {
        *self.labels.entry(voice).or_insert_with(|| {
            let label = self.unused.min(SPEAKERS_MAX as u8 - 1);
            self.unused = label + 1;
            label
        })
    }
}

/// How badly a cut before the word at this index fits a change of speaker.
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
    fn a_segment_is_cut_at_the_sentence_where_the_speaker_changes() {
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
    fn a_line_leaves_the_next_one_its_time() {
        let mut speakers = Speakers::new(turns(&[(0, 150, 0)]), &[]);
        assert_eq!(lines(&mut speakers, 0, "I see.")[0].1, 100);
        let next = [(100, 150, 0, " Right.".to_owned())];
        assert_eq!(lines(&mut speakers, 100, "Right."), next);
    }

    #[test]
    fn words_outside_all_turns_are_kept() {
        for all in [&[][..], &[(0, 100, 0), (5_000, 6_000, 1)]] {
            let said = lines(&mut Speakers::new(turns(all), &[]), 900, "Hello.");
            assert_eq!(said, [(900, 950, 0, " Hello.".to_owned())]);
        }
    }

    #[test]
    fn another_provider_keeps_the_labels_although_it_numbers_the_voices_differently() {
        // It begins with music, which has no line.
        let found = [(0, 400, 3), (400, 520, 2), (520, 990, 0), (1_000, 1_500, 1)];
        let later = [(1_500, 2_000, 0), (2_000, 2_500, 2)];
        let given = [(500, Some(0)), (1_000, Some(1)), (1_000, None)];
        let mut speakers = Speakers::new(turns(&[&found[..], &later].concat()), &given);
        let labels = [1_200, 1_700, 2_200].map(|at| lines(&mut speakers, at, "So.")[0].2);
        assert_eq!(labels, [2, 1, 0]);
    }
}
