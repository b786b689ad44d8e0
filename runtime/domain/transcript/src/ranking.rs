//! Ranks passages for one question. A ranking has their places and scores, the best first.

use crate::Passage;
use icu_normalizer::DecomposingNormalizerBorrowed;
use std::collections::{BTreeMap, BTreeSet};

/// Words count as equal if they begin alike. That removes most endings, in any language.
const STEM_CHARS: usize = 5;
/// The usual parameters of BM25.
const K1: f64 = 1.2;
const B: f64 = 0.75;
/// How much less a lower rank counts in a fusion. It is small, because only a dozen passages fit.
const FUSION_K: f64 = 10.0;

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

/// For each question, ranks the passages that have a word of it, by BM25.
pub(crate) fn by_words(
    passages: &[Passage],
    questions: &[impl AsRef<str>],
) -> Vec<Vec<(usize, f64)>> {
    let terms_of = |question: &str| {
        let mut terms = BTreeSet::new();
        each_term(question, |term| _ = terms.insert(term.to_owned()));
        terms
    };
    let questions = Vec::from_iter(questions.iter().map(|it| terms_of(it.as_ref())));
    // For each word: how often each passage has it.
    let terms = questions.iter().flatten();
    let mut counts = BTreeMap::from_iter(terms.map(|it| (&**it, BTreeMap::<usize, f64>::new())));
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
    let rank = |terms: &BTreeSet<String>| {
        let mut scores = BTreeMap::new();
        for found in terms.iter().map(|it| &counts[&**it]) {
            let some = found.len() as f64;
            let rarity = ((all - some + 0.5) / (some + 0.5)).ln_1p();
            for (at, count) in found {
                let damping = K1 * (1.0 - B + B * lengths[*at] / usual);
                *scores.entry(*at).or_default() += rarity * count / (count + damping);
            }
        }
        ranking(scores)
    };
    questions.iter().map(rank).collect()
}

/// Ranks passages by the cosine between their vectors and the question's.
pub(crate) fn by_vectors(passages: &[impl AsRef<[f32]>], question: &[f32]) -> Vec<(usize, f64)> {
    let dot = |a: &[f32], b: &[f32]| a.iter().zip(b).map(|(a, b)| f64::from(a * b)).sum::<f64>();
    let score = |it: &[f32]| dot(it, question) / dot(it, it).sqrt().max(f64::MIN_POSITIVE);
    ranking(passages.iter().map(|it| score(it.as_ref())).enumerate())
}

/// One ranking out of two, by reciprocal rank fusion.
pub(crate) fn fuse(one: &[(usize, f64)], other: &[(usize, f64)]) -> Vec<(usize, f64)> {
    let mut scores = BTreeMap::new();
    for (rank, (at, _)) in one.iter().enumerate().chain(other.iter().enumerate()) {
        *scores.entry(*at).or_default() += 1.0 / (FUSION_K + rank as f64);
    }
    ranking(scores)
}

pub(crate) fn ranking(scores: impl IntoIterator<Item = (usize, f64)>) -> Vec<(usize, f64)> {
    let mut scores = Vec::from_iter(scores);
    scores.sort_by(|a, b| b.1.total_cmp(&a.1));
    scores
}
