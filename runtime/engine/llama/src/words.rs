//! Groups a transcript's tokens into timestamped words. Pure.

use messages::{Segment, Word};

/// A Whisper token, which may contain a partial character.
#[derive(Clone, Debug)]
pub(super) struct TimedToken {
    pub(super) bytes: Vec<u8>,
    pub(super) start: u32,
    pub(super) end: u32,
}

/// Sets a segment's words and text from its tokens. `language` is the English name.
pub(super) fn set_words(segment: &mut Segment, tokens: &[TimedToken], language: &str) {
    let has_blanks = !WITHOUT_BLANKS.contains(&language);
    let mut words: Vec<TimedToken> = Vec::new();
    for token in tokens {
        let continues = |word: &&mut TimedToken| {
            let is_cut = token.bytes.first().is_some_and(|byte| byte & 0xc0 == 0x80);
            let begins_word = token.bytes.starts_with(b" ") || !has_blanks;
            let is_joined = is_cut || !begins_word || is_punctuation(&token.bytes);
            is_joined && word.bytes.len() < WORD_BYTES_MAX
        };
        match words.last_mut().filter(continues) {
            Some(word) => {
                word.bytes.extend(&token.bytes);
                // Punctuation absorbs the pause after a word, so it must not extend the word.
                if !is_punctuation(&token.bytes) {
                    word.end = token.end;
                }
            }
            None => words.push(token.clone()),
        }
    }
    (segment.text, segment.words) = Default::default();
    for TimedToken { bytes, start, end } in words {
        let text = String::from_utf8_lossy(&bytes);
        segment.text.push_str(&text);
        let bytes = text.len();
        segment.words.push(Word { bytes, start, end });
    }
}

/// Moves words out of a segment's pauses. whisper.cpp spreads words evenly, so a word after a long
/// pause would start inside it. `samples` is the segment's window.
pub(super) fn skip_pauses(segment: &mut Segment, samples: &[f32]) {
    let voiced = voiced_times(segment, samples);
    let is_fluent = |before: &u32, after: &u32| after - before < PAUSE_MIN;
    if voiced.chunk_by(is_fluent).count() < 2 {
        return;
    }
    let all: usize = segment.words.iter().map(|word| word.bytes).sum();
    let index = |bytes: usize| bytes * voiced.len() / all.max(1);
    let mut before = 0;
    for word in &mut segment.words {
        let share = &voiced[index(before)..index(before + word.bytes)];
        before += word.bytes;
        // A word that straddles a pause goes to the longer side.
        let spoken = share.chunk_by(is_fluent).max_by_key(|run| run.len());
        if let Some((first, last)) = spoken.and_then(|run| run.first().zip(run.last())) {
            (word.start, word.end) = (*first, last + 1);
        }
    }
}

/// The times of the segment's frames that exceed a fifth of its mean loudness.
fn voiced_times(segment: &Segment, samples: &[f32]) -> Vec<u32> {
    let frames = (0..).zip(samples.chunks(FRAME_SAMPLES));
    let frames = frames.filter(|(time, _)| (segment.start..segment.end).contains(time));
    let loudness = |frame: &[f32]| frame.iter().map(|it| f64::from(it.abs())).sum::<f64>();
    let frames: Vec<(u32, f64)> = frames.map(|(time, it)| (time, loudness(it))).collect();
    let sum: f64 = frames.iter().map(|(_, loudness)| loudness).sum();
    let quiet = sum / f64::from(segment.end.saturating_sub(segment.start).max(1)) / 5.0;
    let voiced = frames.into_iter().filter(|(_, loudness)| *loudness > quiet);
    voiced.map(|(time, _)| time).collect()
}

/// Shifts a segment's words by `offset`, keeping them ordered and within the segment.
pub(super) fn place_words(segment: &mut Segment, offset: u32) {
    let mut from = segment.start;
    for word in &mut segment.words {
        word.start = word.start.saturating_add(offset).clamp(from, segment.end);
        word.end = word
            .end
            .saturating_add(offset)
            .clamp(word.start, segment.end);
        from = word.end;
    }
}

/// Splits a segment between words, so that each part's text and timestamps fit in `room` bytes.
pub(super) fn split_at_words(whole: &Segment, room: usize) -> Vec<Segment> {
    let empty = |start| Segment {
        start,
        text: String::new(),
        words: Vec::new(),
        ..whole.clone()
    };
    let (mut parts, mut part) = (Vec::new(), empty(whole.start));
    for (text, word) in whole.timed_words() {
        if part.text.len() + text.len() + (part.words.len() + 1) * TIMES_BYTES > room {
            part.end = word.start;
            parts.push(std::mem::replace(&mut part, empty(word.start)));
        }
        part.text.push_str(text);
        part.words.push(word);
    }
    parts.push(part);
    parts
}

fn is_punctuation(token: &[u8]) -> bool {
    let is_mark = |it: char| !it.is_alphanumeric() && !it.is_whitespace();
    std::str::from_utf8(token).is_ok_and(|text| text.chars().all(is_mark))
}

/// In these languages each token is a word, as in OpenAI's Whisper.
const WITHOUT_BLANKS: [&str; 6] = ["cantonese", "chinese", "japanese", "lao", "myanmar", "thai"];
/// Keeps a word shorter than a line even if the model repeats a syllable endlessly.
const WORD_BYTES_MAX: usize = 128;
/// A hundredth of a second, the unit of all times here.
const FRAME_SAMPLES: usize = media::RATE as usize / 100;
/// Half a second. Shorter gaps occur within fluent speech.
const PAUSE_MIN: u32 = 50;
/// The space for a word's length and two timestamps. Three hours need seven digits.
const TIMES_BYTES: usize = 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(tokens: &[&[u8]], language: &str) -> Segment {
        let timed = (0..).zip(tokens).map(|(at, bytes)| TimedToken {
            bytes: bytes.to_vec(),
            start: at * 10,
            end: at * 10 + 10,
        });
        let mut segment = Segment {
            end: 10_000,
            ..Segment::default()
        };
        set_words(&mut segment, &timed.collect::<Vec<_>>(), language);
        segment
    }

    fn words(segment: &Segment) -> Vec<(&str, u32, u32)> {
        segment
            .timed_words()
            .map(|(text, it)| (text, it.start, it.end))
            .collect()
    }

    #[test]
    fn joins_tokens_into_words_without_splitting_characters() {
        let english = segment(&[b" Good", b" mor", b"ning", b"."], "english");
        assert_eq!(words(&english), [(" Good", 0, 10), (" morning.", 10, 30)]);
        let (first, second) = "語".as_bytes().split_at(1);
        let japanese = segment(
            &["日本".as_bytes(), first, second, "。".as_bytes()],
            "japanese",
        );
        assert_eq!(words(&japanese), [("日本", 0, 10), ("語。", 10, 30)]);
    }

    #[test]
    fn clamps_words_to_their_segment() {
        let mut segment = segment(&[b" a", b" b", b" c"], "english");
        (segment.start, segment.end) = (105, 115);
        place_words(&mut segment, 100);
        assert_eq!(
            words(&segment),
            [(" a", 105, 110), (" b", 110, 115), (" c", 115, 115)]
        );
    }

    #[test]
    fn moves_words_out_of_pauses() {
        let mut segment = segment(&[b" one", b" two", b" six"], "english");
        segment.end = 300;
        let fluent = segment.words.clone();
        skip_pauses(&mut segment, &vec![0.5; 300 * FRAME_SAMPLES]);
        assert_eq!(segment.words, fluent);
        let parts = [(0.5, 40), (0.0, 210), (0.5, 50)];
        let samples = parts.map(|(level, frames)| vec![level; frames * FRAME_SAMPLES]);
        skip_pauses(&mut segment, &samples.concat());
        assert_eq!(
            words(&segment),
            [(" one", 0, 30), (" two", 250, 270), (" six", 270, 300)]
        );
    }

    #[test]
    fn splits_long_segment_without_losing_words() {
        for token in [&b" word"[..], b"la"] {
            let whole = segment(&[token; 448], "english");
            let parts = split_at_words(&whole, 900);
            assert!(parts.len() > 1 && parts.iter().all(|it| it.to_string().len() < 950));
            assert!(parts.windows(2).all(|it| it[0].end == it[1].start));
            assert_eq!(
                parts.iter().flat_map(words).collect::<Vec<_>>(),
                words(&whole)
            );
        }
    }
}
