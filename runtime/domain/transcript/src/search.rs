//! Chooses the passages of long documents that a chat is about.
//!
//! A follow-up such as "Can you quote that?" cannot be told from a new subject by its wording. So
//! the last few questions each rank the passages, and share the room by how well they match.

use crate::pages::pages_in;
use crate::ranking::{by_vectors, by_words, fuse, ranking};
use crate::{Document, Passage, estimate, passages};
use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};

/// A higher BM25 score only means that the question is longer.
const SCORE_MAX: f64 = 12.0;
/// What a passage scores that only its vector has found.
const VECTOR_SCORE: f64 = 2.0;
/// What an overview of a document scores if no word of the question is in it.
const OVERVIEW_SCORE: f64 = 6.0;
/// The part of its score that a passage keeps if the question is about another document.
const ELSEWHERE: f64 = 0.15;
/// What a prompt has around a passage, besides the name of its document.
const LABEL_TOKENS: usize = 10;

/// A message that says what to look for.
#[derive(Clone, Debug)]
pub(crate) struct Query<'a> {
    pub(crate) text: &'a str,
    /// One for the question, and less for earlier messages.
    pub(crate) weight: f64,
    pub(crate) attached: &'a [Document<'a>],
}

#[derive(Debug)]
struct Ranked {
    text: String,
    weight: f64,
    /// The documents that it names, or else brings; and whether it names them.
    about: (BTreeSet<usize>, bool),
    pages: Vec<RangeInclusive<u32>>,
    ranking: Vec<(usize, f64)>,
}

/// The passages of a chat's long documents, ranked for its last messages.
#[derive(Debug)]
pub struct Search {
    passages: Vec<Passage>,
    /// The places of each document's passages.
    documents: Vec<Range<usize>>,
    queries: Vec<Ranked>,
}

impl Search {
    /// `whole` are the documents that the model sees anyway.
    pub(crate) fn new(
        searched: &[Document<'_>],
        whole: &[Document<'_>],
        queries: &[Query<'_>],
    ) -> Self {
        // Those have no passages, but a question can be about them.
        let whole = whole.iter().map(|it| Document { text: "", ..*it });
        let searched = Vec::from_iter(searched.iter().copied().chain(whole));
        let (mut passages, mut documents) = (Vec::new(), Vec::new());
        for document in &searched {
            let from = passages.len();
            passages.extend(passages::split(*document));
            documents.push(from..passages.len());
        }
        let names = Vec::from_iter(searched.iter().map(|it| it.name.to_lowercase()));
        let rank = |query: &Query<'_>| {
            let text = query.text.to_lowercase();
            let those =
                |is: &dyn Fn(usize) -> bool| (0..names.len()).filter(|at| is(*at)).collect();
            let named: BTreeSet<_> = those(&|at| names_file(&text, &names[at]));
            let brought = |at: usize| query.attached.iter().any(|it| it.name == searched[at].name);
            // A file's name says where to look, and not what for.
            let words = named
                .iter()
                .fold(text.clone(), |it, at| it.replace(&names[*at], " "));
            let is_named = !named.is_empty();
            let ranked = Ranked {
                text: query.text.to_owned(),
                weight: query.weight,
                about: (if is_named { named } else { those(&brought) }, is_named),
                pages: pages_in(&text),
                ranking: Vec::new(),
            };
            (ranked, words)
        };
        let (mut queries, words): (Vec<_>, Vec<_>) = queries.iter().map(rank).unzip();
        for (query, ranking) in queries.iter_mut().zip(by_words(&passages, &words)) {
            query.ranking = ranking;
        }
        Self {
            passages,
            documents,
            queries,
        }
    }

    /// What an embedding model can help with: the messages, and then the passages.
    pub fn texts(&self) -> impl Iterator<Item = &str> {
        let queries = self.queries.iter().map(|it| &*it.text);
        let queries = queries.filter(|it| !it.is_empty());
        queries.chain(self.passages.iter().map(|it| &*it.text))
    }

    /// Whether no message has any words.
    #[must_use]
    pub fn is_blank(&self) -> bool {
        self.queries.iter().all(|it| it.text.is_empty())
    }

    /// Ranks by meaning too, with a vector for each of [`Self::texts`].
    pub fn add_vectors(&mut self, vectors: &[impl AsRef<[f32]>]) {
        let (own, passages) = vectors.split_at(vectors.len().saturating_sub(self.passages.len()));
        let queries = self.queries.iter_mut().filter(|it| !it.text.is_empty());
        for (query, vector) in queries.zip(own) {
            let mut fused = fuse(&query.ranking, &by_vectors(passages, vector.as_ref()));
            // Only words show how much a message says about the document.
            for (rank, it) in fused.iter_mut().enumerate() {
                it.1 = query
                    .ranking
                    .get(rank)
                    .map_or(0.0, |it| it.1)
                    .max(VECTOR_SCORE);
            }
            query.ranking = fused;
        }
    }

    /// The best passages within so many estimated tokens, in the order of their documents.
    #[must_use]
    pub fn choose(&self, mut tokens: usize) -> Vec<Passage> {
        let mut chosen = BTreeSet::new();
        let found = ranking(
            self.priorities()
                .into_iter()
                .enumerate()
                .filter(|it| it.1 > 0.0),
        );
        let named = self.queries.first().map(|it| &it.about).filter(|it| it.1);
        let is_meant = |at: &usize| named.is_none_or(|it| it.0.contains(at));
        let all = Vec::from_iter((0..self.documents.len()).filter(is_meant));
        for at in found.into_iter().map(|it| it.0).chain(self.overview(&all)) {
            let cost = self.passages[at].tokens();
            if !chosen.is_empty() && cost > tokens && !chosen.contains(&at) {
                break;
            }
            if chosen.insert(at) {
                tokens = tokens.saturating_sub(cost);
            }
        }
        chosen
            .into_iter()
            .map(|at| self.passages[at].clone())
            .collect()
    }

    fn priorities(&self) -> Vec<f64> {
        let mut all = vec![0.0_f64; self.passages.len()];
        let named_now = self.queries.first().map(|it| &it.about).filter(|it| it.1);
        for (age, query) in self.queries.iter().enumerate() {
            let about = &named_now.unwrap_or(&query.about).0;
            let is_meant = |at: &usize| {
                let document = self.documents.partition_point(|it| it.end <= *at);
                about.is_empty() || about.contains(&document)
            };
            let mut offer = |found: &mut dyn Iterator<Item = (usize, f64)>| {
                for (rank, (at, score)) in found.enumerate() {
                    all[at] = all[at].max(query.weight * score / (rank + 1) as f64);
                }
            };
            let found = query.ranking.iter().map(|it| (it.0, it.1.min(SCORE_MAX)));
            let (meant, others): (Vec<_>, Vec<_>) = found.partition(|it| is_meant(&it.0));
            let overview = OVERVIEW_SCORE / (1.0 + meant.first().map_or(0.0, |it| it.1)).powf(1.5);
            offer(&mut meant.into_iter());
            offer(&mut others.into_iter().map(|it| (it.0, it.1 * ELSEWHERE)));
            let documents = Vec::from_iter(query.about.0.intersection(about).copied());
            offer(
                &mut self
                    .overview(&documents)
                    .into_iter()
                    .map(|at| (at, overview)),
            );
            // The pages that the question asks for come before everything else.
            let score = if age == 0 { 1_000.0 } else { SCORE_MAX };
            let is_asked = |at: &usize| {
                query
                    .pages
                    .iter()
                    .any(|it| it.contains(&self.passages[*at].page))
            };
            offer(
                &mut (0..self.passages.len())
                    .filter(is_asked)
                    .filter(is_meant)
                    .map(|at| (at, score)),
            );
        }
        all
    }

    /// The passages of these documents in turn: each one's beginning, middle, quarters and so on.
    fn overview(&self, documents: &[usize]) -> Vec<usize> {
        let mut all = Vec::new();
        for places in documents.iter().map(|at| self.documents[*at].clone()) {
            let (mut order, from) = (Vec::from_iter(places.clone()), places.start);
            order.sort_by_key(|at| (at - from).reverse_bits());
            all.extend(order.into_iter().enumerate());
        }
        all.sort_unstable();
        all.into_iter().map(|it| it.1).collect()
    }
}

impl Passage {
    /// Its estimated tokens.
    pub(crate) fn tokens(&self) -> usize {
        [&self.text, &self.headings, &self.document]
            .map(|it| estimate(it))
            .iter()
            .sum::<usize>()
            + LABEL_TOKENS
    }
}

/// Whether a text has a file's name, with or without its ending. Both are in lower case.
fn names_file(text: &str, name: &str) -> bool {
    let stem = name.rsplit_once('.').map_or(name, |it| it.0);
    let is_letter = |it: char| it.is_alphanumeric() && it < '\u{2e80}';
    let has = |name: &str| {
        let mut found = text.match_indices(name).map(|it| it.0);
        found.any(|at| {
            !text[..at].ends_with(is_letter) && !text[at + name.len()..].starts_with(is_letter)
        })
    };
    name != stem && has(name) || stem.len() > 3 && has(stem)
}
