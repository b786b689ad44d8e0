//! Finds the passages for a question: by words, and by vectors if an embedding model can be asked.

use super::{Input, Of, Turns, blocking};
use actor::{Audience, ChatEvent, Task};
use driver_api::server::{ApiError, Principal};
use lending::Account;
use messages::Digest;
use platform::Locked;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;
use transcript::{Passage, Plan, Transcript};
use turns::{Fault, Progress};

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

/// Tells the turn of its progress, of each computer that is sent a passage, and of the result.
pub(super) async fn find(
    of @ (turns, input): Of<'_>,
    (who, is_private): (&Principal, bool),
    plan: Plan,
    task: &mut Task<Progress>,
) -> Result<Vec<Passage>, Fault> {
    let status = ChatEvent::Status("Searching the documents…".to_owned());
    task.send(Progress::Search(status)).await?;
    let (mut search, networks) = blocking(of, move |_, input| {
        let search = Transcript::new(&input.opened()?.history).search(plan);
        let networks = input.gate.front.config().node.auto_networks();
        Ok((search, networks.unwrap_or_default()))
    })
    .await?;
    let mut who = who.clone();
    // The user has not chosen the embedding model, so the rule for `auto` applies to it.
    if !is_private {
        who.audience.narrow(&Audience::within(networks));
    }
    // Guests may use chat models alone.
    let may_embed = who.account != Account::Guests && !search.is_blank();
    let (models, (sender, mut events)) = (input.gate.front.models(), mpsc::channel(BATCH));
    let embedding = async {
        let sender = sender;
        let awake = models.iter().filter(|it| !it.compute.is_asleep());
        for model in awake.filter(|it| may_embed && it.lineage.embeds()) {
            let texts = Vec::from_iter(search.texts());
            if let Ok(all) = embed((turns, input), &who, &model.name, &texts, &sender).await {
                return Some((all, model.name.to_string()));
            }
        }
        None
    };
    let reporting = async {
        while let Some(event) = events.recv().await {
            task.send(Progress::Search(event)).await?;
        }
        Ok::<(), Fault>(())
    };
    let bounded = async { timeout(EMBEDDING_WAIT, embedding).await.ok().flatten() };
    let (embedded, reported) = tokio::join!(bounded, reporting);
    reported?;
    let (found, ranked_by) = blocking(of, move |_, _| {
        let (vectors, model) = embedded.unzip();
        if let Some(vectors) = vectors {
            search.add_vectors(&vectors);
        }
        Ok((
            search.choose(plan.passage_tokens),
            model.unwrap_or_default(),
        ))
    })
    .await?;
    (task.send(Progress::Found(
        serde_json::json!(found).to_string(),
        ranked_by,
    )))
    .await?;
    Ok(found)
}

async fn embed(
    (turns, input): (&Turns, &Input),
    who: &Principal,
    model: &str,
    texts: &[&str],
    events: &mpsc::Sender<ChatEvent>,
) -> Result<Vec<Arc<[f32]>>, ApiError> {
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
            let percent = done * BATCH * 100 / missing.len();
            let status = ChatEvent::Status(format!("Searching the documents, {percent} %"));
            events.send(status).await.map_err(|_| ApiError::lost())?;
        }
        let batch = Vec::from_iter(some.iter().map(|at| texts[*at]));
        let found = (input.gate.front).embed_passages(who, (model, &batch), events.clone());
        let found = found.await?;
        for (at, vector) in some.iter().zip(found) {
            let vector = Arc::clone(vectors[*at].insert(vector.into()));
            turns.vectors.locked().insert(key(texts[*at]), vector);
        }
    }
    let vectors: Option<Vec<_>> = vectors.into_iter().collect();
    vectors.ok_or_else(ApiError::lost)
}
