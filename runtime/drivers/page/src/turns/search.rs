//! Finds the passages for a question: by words, and by vectors if an embedding model can be asked.

use super::model::nodes_in;
use super::{Turn, Turns, blocking};
use driver_api::server::{ApiError, Principal};
use lending::Account;
use messages::Digest;
use platform::Locked;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use transcript::{Passage, Plan, Transcript};

/// After this time words alone decide. The vectors so far are kept for the next question.
const EMBEDDING_WAIT: Duration = Duration::from_secs(60);
/// Texts in one request: as many as the gateway starts at once.
const BATCH: usize = 16;
/// The numbers in all kept vectors: 64 MiB, which hold those of the longest document.
const NUMBERS_MAX: usize = 16 << 20;

/// Vectors by the digest of their tenant, model and text. They are only in memory.
#[derive(Debug, Default)]
pub(super) struct Vectors {
    all: BTreeMap<Digest, Arc<[f32]>>,
    numbers: usize,
}

impl Vectors {
    fn insert(&mut self, key: Digest, vector: Arc<[f32]>) {
        if self.numbers > NUMBERS_MAX {
            *self = Self::default();
        }
        self.numbers += vector.len();
        self.all.insert(key, vector);
    }
}

/// Puts the passages into the answer's notes. Later requests of a turn keep those of the first.
pub(super) async fn find(
    of @ (turns, turn): (&Arc<Turns>, &Arc<Turn>),
    plan: Plan,
) -> Result<(), ApiError> {
    if plan.passage_tokens == 0 || !turn.view.borrow().answer.notes.passages.is_empty() {
        return Ok(());
    }
    turn.set_status("Searching the documents…");
    let (passages, query, mut ranking) = blocking(of, move |_, turn| {
        let transcript = Transcript::new(&turn.opened()?.history);
        let (passages, query) = (
            transcript::split(&transcript.searched(plan)),
            transcript.query(),
        );
        let ranking = transcript::by_words(&passages, &query);
        Ok((passages, query, ranking))
    })
    .await?;
    let who = Principal {
        only: turn.opened()?.only.clone(),
        ..turn.who.clone()
    };
    let models = turn.gate.front.models();
    // Guests may use chat models alone.
    let may_embed = who.account != Account::Guests && !query.is_empty();
    let mut ranked_by = String::new();
    let embedding = async {
        for model in models.iter().filter(|it| may_embed && it.lineage.embeds()) {
            if let Ok(other) = by_vectors((turns, turn), &who, &model.name, &passages, &query).await
            {
                (ranking, ranked_by) = (transcript::fuse(&ranking, &other), model.name.to_string());
                break;
            }
        }
    };
    let _ = timeout(EMBEDDING_WAIT, embedding).await;
    let found = transcript::choose(&passages, &ranking, plan.passage_tokens);
    turn.show(|view| {
        (view.answer.notes.passages, view.answer.notes.ranked_by) = (found, ranked_by)
    });
    Ok(())
}

async fn by_vectors(
    (turns, turn): (&Turns, &Turn),
    who: &Principal,
    model: &str,
    passages: &[Passage],
    query: &str,
) -> Result<Vec<usize>, ApiError> {
    let texts = Vec::from_iter(
        [query]
            .into_iter()
            .chain(passages.iter().map(|it| &*it.text)),
    );
    let key = |text: &str| {
        Digest::of(
            "mesh-node passage",
            &[&who.tenant.0, model.as_bytes(), text.as_bytes()],
        )
    };
    let known = |text: &&str| turns.vectors.locked().all.get(&key(text)).cloned();
    let mut vectors = Vec::from_iter(texts.iter().map(known));
    let missing = Vec::from_iter((0..texts.len()).filter(|at| vectors[*at].is_none()));
    for (done, some) in missing.chunks(BATCH).enumerate() {
        if done > 0 {
            turn.set_status(&format!(
                "Searching the documents, {} %",
                done * BATCH * 100 / missing.len()
            ));
        }
        let batch = Vec::from_iter(some.iter().map(|at| texts[*at]));
        let (found, headers) = turn.gate.front.embed_for(who, model, &batch).await?;
        turn.writers
            .locked()
            .embedders
            .extend(nodes_in(&headers, "x-mesh-seen-by"));
        for (at, vector) in some.iter().zip(found) {
            let vector = Arc::clone(vectors[*at].insert(vector.into()));
            turns.vectors.locked().insert(key(texts[*at]), vector);
        }
    }
    let vectors: Option<Vec<_>> = vectors.into_iter().collect();
    let (question, passages) = vectors
        .as_deref()
        .and_then(<[_]>::split_first)
        .ok_or_else(ApiError::lost)?;
    Ok(transcript::by_vectors(passages, question))
}
