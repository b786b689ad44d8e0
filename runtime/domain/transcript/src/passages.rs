//! Finds the passages of long documents that a question is about.
//!
//! A ranking is a list of places in the list of passages, the best first.

use crate::{Document, Passage, estimate};
use icu_normalizer::DecomposingNormalizerBorrowed;
use std::collections::BTreeMap;

/// A paragraph. In any script it fits the 512 tokens of small embedding models.
const PASSAGE_BYTES_MAX: usize = 900;
/// Where a passage may end, the best first.
const BREAKS: [&str; 5] = ["\n\n", "\n", ". ", "。", " "];
/// Words count as equal if they begin alike. That removes most endings, in any language.
const STEM_CHARS: usize = 5;
/// The usual parameters of BM25.
const K1: f64 = 1.2;
const B: f64 = 0.75;
/// How much less a lower rank counts in a fusion. It is small, because only a dozen passages fit.
const FUSION_K: f64 = 10.0;

/// The passages of these documents, in order.
#[must_use]
pub fn split(documents: &[Document<'_>]) -> Vec<Passage> {
    let mut all = Vec::new();
    for Document { name, text } in documents {
        let mut rest = text.trim_start();
        while !rest.is_empty() {
            let window = &rest[..rest.floor_char_boundary(PASSAGE_BYTES_MAX)];
            let ends = BREAKS
                .iter()
                .filter_map(|it| Some(window.rfind(it)? + it.len()));
            let end = ends
                .filter(|_| window.len() < rest.len())
                .find(|end| *end > window.len() / 3);
            let (piece, behind) = rest.split_at(end.unwrap_or(window.len()));
            all.push(Passage {
                document: (*name).to_owned(),
                percent: ((text.len() - rest.len()) * 100 / text.len()) as u8,
                text: piece.trim_end().to_owned(),
            });
            rest = behind.trim_start();
        }
    }
    all
}

/// Calls `take` with each word, without case and accents. Scripts without spaces give each
/// character, and each pair.
fn each_term(text: &str, mut take: impl FnMut(&str)) {
    let plain = DecomposingNormalizerBorrowed::new_nfkd().normalize_iter(text.chars());
    let plain = plain.filter(|it| !matches!(it, '\u{300}'..='\u{36f}' | '\u{ad}'));
    let (mut word, mut length, mut before) = (String::new(), 0, None);
    for letter in plain.flat_map(char::to_lowercase).chain([' ']) {
        let is_unspaced = matches!(letter, '\u{e00}'..='\u{eff}' | '\u{3040}'..='\u{9fff}');
        if letter.is_alphanumeric() && !is_unspaced {
            word.extend((length < STEM_CHARS || letter.is_numeric()).then_some(letter));
            length += 1;
        } else if length > 0 {
            take(&word);
            word.clear();
            length = 0;
        }
        if is_unspaced {
            take(letter.encode_utf8(&mut [0; 4]));
            if let Some(before) = before {
                take(&String::from_iter([before, letter]));
            }
        }
        before = is_unspaced.then_some(letter);
    }
}

/// Ranks the passages that have a word of the question, by BM25.
#[must_use]
pub fn by_words(passages: &[Passage], question: &str) -> Vec<usize> {
    // For each word: how often each passage has it.
    let mut counts: BTreeMap<String, BTreeMap<usize, f64>> = BTreeMap::new();
    each_term(question, |term| {
        drop(counts.insert(term.to_owned(), BTreeMap::new()))
    });
    let mut lengths = vec![0.0; passages.len()];
    for (at, passage) in passages.iter().enumerate() {
        each_term(&passage.text, |term| {
            lengths[at] += 1.0;
            if let Some(found) = counts.get_mut(term) {
                *found.entry(at).or_default() += 1.0;
            }
        });
    }
    let all = passages.len() as f64;
    let usual = lengths.iter().sum::<f64>() / all;
    let mut scores = BTreeMap::new();
    for found in counts.values() {
        let some = found.len() as f64;
        let rarity = ((all - some + 0.5) / (some + 0.5)).ln_1p();
        for (at, count) in found {
            let damping = K1 * (1.0 - B + B * lengths[*at] / usual);
            *scores.entry(*at).or_default() += rarity * count / (count + damping);
        }
    }
    ranking(scores)
}

/// Ranks passages by the cosine between their vectors and the question's.
#[must_use]
pub fn by_vectors(passages: &[impl AsRef<[f32]>], question: &[f32]) -> Vec<usize> {
    let dot = |a: &[f32], b: &[f32]| a.iter().zip(b).map(|(a, b)| f64::from(a * b)).sum::<f64>();
    let score = |it: &[f32]| dot(it, question) / dot(it, it).sqrt().max(f64::MIN_POSITIVE);
    ranking(passages.iter().map(|it| score(it.as_ref())).enumerate())
}

/// One ranking out of two, by reciprocal rank fusion.
#[must_use]
pub fn fuse(one: &[usize], other: &[usize]) -> Vec<usize> {
    let mut scores = BTreeMap::new();
    for (rank, at) in one.iter().enumerate().chain(other.iter().enumerate()) {
        *scores.entry(*at).or_default() += 1.0 / (FUSION_K + rank as f64);
    }
    ranking(scores)
}

fn ranking(scores: impl IntoIterator<Item = (usize, f64)>) -> Vec<usize> {
    let mut scores = Vec::from_iter(scores);
    scores.sort_by(|a, b| b.1.total_cmp(&a.1));
    scores.into_iter().map(|(at, _)| at).collect()
}

/// The best passages within so many estimated tokens, in the order of their documents. Room that
/// the ranking leaves goes to the beginning, which usually says what a document is about.
#[must_use]
pub fn choose(passages: &[Passage], ranking: &[usize], mut tokens: usize) -> Vec<Passage> {
    let mut chosen = BTreeMap::new();
    for at in ranking.iter().copied().chain(0..passages.len()) {
        if chosen.contains_key(&at) {
            continue;
        }
        let cost = estimate(&passages[at].text);
        if cost > tokens && !chosen.is_empty() {
            break;
        }
        tokens = tokens.saturating_sub(cost);
        chosen.insert(at, passages[at].clone());
    }
    chosen.into_values().collect()
}
