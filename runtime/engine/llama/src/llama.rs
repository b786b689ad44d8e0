//! A loaded model and its context, built on llama.cpp's safe bindings.
//!
//! llama.cpp validates a batch's tokens, sequences and positions itself. It aborts if a batch
//! exceeds the context's batch size, which [`Llama`]'s own batch limit prevents.
//!
//! Sequences are measured in positions: one per token, except for images in some models.

mod rewind;

use super::heartbeat::Heartbeat;
use super::native;
use super::partner::{self, Helpers, Partner};
use super::stage::{self, Tap, pictures};
use super::vision::Vision;
use crate::context::{Context, with_outputs};
use crate::sampling::{Draw, sample};
use bytes::Bytes;
use llama_cpp_2::LlamaStateSeqFlags;
use llama_cpp_2::context::params::{KvCacheType, LlamaContextParams, LlamaPoolingType};
use llama_cpp_2::llama_backend::LlamaBackend;
use llama_cpp_2::model::LlamaModel;
use llama_cpp_2::model::params::LlamaModelParams;
use llama_cpp_2::mtmd::{MtmdContext, MtmdInputChunks};
use llama_cpp_2::token::LlamaToken;
use llama_cpp_2::token_type::LlamaTokenAttr;
use llama_cpp_2::vocab::VocabType;
use models::config::rooms::Tried;
use models::config::{Allocation, CHUNK_MAX};
use models::gguf::{CacheType, window_of};
use models::ipc::protocol::{ModelSetup, Placed, Purpose, Setup, StageSetup};
use split::{Mirror, Saved};
use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::{Arc, OnceLock};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BatchToken {
    pub(super) token: i32,
    pub(super) slot: usize,
    pub(super) position: usize,
    /// Whether its logits are needed for sampling.
    pub(super) wanted: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Fault {
    /// The KV cache is full. No tokens were evaluated.
    #[error("the model's context is full")]
    Full,
    /// Any other error. The sequences are unchanged.
    #[error("{0}")]
    Failed(String),
}

/// A model with loaded weights, and the parameters of a context that fits alongside them.
#[derive(Debug)]
pub(super) struct Weights {
    model: &'static LlamaModel,
    context: LlamaContextParams,
    room: Allocation,
    /// The number of layers fully offloaded to GPUs.
    layers: u32,
    tap: Option<&'static Tap>,
    partner: Option<Partner>,
    /// The number of sequences, and whether exact mode is on.
    sequences: (usize, bool),
    /// The vision projector, if there is a working one.
    pub(super) vision: Option<Vision>,
}

/// A restorable snapshot of a sequence.
#[derive(Debug)]
pub(super) struct State {
    cells: Bytes,
    /// The sequence's tokens, if a helper holds the rest of the state.
    tokens: Option<Saved>,
}

impl State {
    pub(super) fn bytes(&self) -> usize {
        self.cells.len() + self.tokens.as_ref().map_or(0, Saved::bytes)
    }

    pub(super) fn of_bytes(cells: impl Into<Bytes>) -> Self {
        let (cells, tokens) = (cells.into(), None);
        Self { cells, tokens }
    }

    /// Returns `None` if a helper holds part of the state.
    pub(super) fn as_bytes(&self) -> Option<&Bytes> {
        self.tokens.is_none().then_some(&self.cells)
    }
}

/// A model's vocabulary, usable from any thread.
#[derive(Clone, Copy, Debug)]
pub(super) struct Vocabulary(&'static LlamaModel);

#[derive(Clone, Copy, Debug)]
pub(super) struct InfillTokens {
    pub(super) prefix: i32,
    pub(super) suffix: i32,
    pub(super) middle: i32,
    /// Precedes the repository name.
    pub(super) repository: Option<i32>,
    /// Precedes each file name.
    pub(super) file: Option<i32>,
}

/// The special tokens of a reranker's prompt.
#[derive(Clone, Copy, Debug)]
pub(super) struct PairTokens {
    /// Follows the query and the document.
    pub(super) end: Option<i32>,
    /// Precedes the document.
    pub(super) separator: Option<i32>,
}

/// A loaded model and its context. Both live until a signal ends the process, so llama.cpp's
/// destructors never race with a computation.
#[derive(Debug)]
pub(super) struct Llama {
    pub(super) model: &'static LlamaModel,
    pub(super) context: Context,
    pub(super) params: LlamaContextParams,
    /// The maximum batch size, in tokens.
    pub(super) batch_max: usize,
    /// The model's placement and context limit.
    pub(super) placed: Placed,
    /// Whether results must be independent of earlier requests.
    exact: bool,
    /// Whether sequences can share a cached prefix at no cost.
    pub(super) shares: bool,
    /// Whether a sequence can be truncated. A recurrent state cannot: it covers all tokens so far.
    pub(super) cuts: bool,
    pub(super) window: Option<Window>,
    /// Tokens that the model's author forbids.
    suppressed: Vec<usize>,
    /// Injects and captures the hidden states of a split model's stage.
    pub(super) tap: Option<&'static Tap>,
    /// The helpers that run the layers before the owner's stage.
    pub(super) partner: Option<Partner>,
}

impl Weights {
    pub(super) fn read(
        setup: &ModelSetup,
        all: &Setup,
        heartbeat: &Arc<Heartbeat>,
    ) -> Result<Self, String> {
        let backend = backend()?;
        if let Some(stage) = &setup.stage {
            return Self::read_stage(stage, setup, all, heartbeat);
        }
        let (params, context, room) = setup.rooms.choose(|room| attempt(setup, all, room))?;
        let layers = u32::try_from(params.n_gpu_layers()).unwrap_or(u32::MAX);
        // Some layers are only partly offloaded: MoE experts are the first to stay on the CPU.
        let parted = narrow(params.tensor_buft_override_patterns().len());
        let loading = Arc::clone(heartbeat);
        let params = params.with_progress_callback(move |part| {
            loading.loading((part.clamp(0.0, 1.0) * 1_000.0) as u16);
            true
        });
        let model = LlamaModel::load_from_file(backend, &setup.parts[0], &params)
            .map_err(|_| native::why_unread())?;
        let model: &'static LlamaModel = Box::leak(Box::new(model));
        if model.n_vocab() <= 0 {
            return Err("the model has no vocabulary".to_owned());
        }
        if layers > 0 {
            super::read_ahead::prepare(&devices(all)?);
        }
        Ok(Self {
            vision: sight_of(model, setup, all, &context),
            layers: match all.gpus.is_empty() {
                true => 0,
                false => layers.min(layers_of(model)).saturating_sub(parted),
            },
            model,
            context,
            room,
            tap: None,
            partner: None,
            sequences: (wide(setup.run.slots), setup.run.exact),
        })
    }

    /// Loads a stage. The plan guarantees that all of it fits, on the GPUs if there are any.
    fn read_stage(
        stage: &StageSetup,
        setup: &ModelSetup,
        all: &Setup,
        heartbeat: &Heartbeat,
    ) -> Result<Self, String> {
        let model = stage::load(&stage.view, &setup.parts, &devices(all)?, heartbeat)?;
        let model: &'static LlamaModel = Box::leak(Box::new(model));
        let layer = stage.table.and_then(|_| model.n_layer().checked_sub(1));
        let room = setup.rooms.planned();
        let context = context_params(setup, all, room);
        let (tap, context) = Tap::install(context, layer, model.is_hybrid());
        Ok(Self {
            vision: sight_of(model, setup, all, &context),
            model,
            context,
            room,
            layers: if all.gpus.is_empty() {
                0
            } else {
                layers_of(model)
            },
            tap: Some(tap),
            partner: None,
            sequences: (wide(setup.run.slots), setup.run.exact),
        })
    }

    /// Attaches a chain of `count` helpers.
    pub(super) fn helped_by(self, chain: Helpers, count: u32) -> Self {
        let (slots, exact) = self.sequences;
        let rewinds = !self.model.is_hybrid() && window(self.model).is_none();
        let partner = Some(Partner {
            mirror: Mirror::new(slots, exact, rewinds),
            chain,
            count: wide(count),
        });
        Self { partner, ..self }
    }

    pub(super) const fn vocabulary(&self) -> Vocabulary {
        Vocabulary(self.model)
    }
}

impl Llama {
    pub(super) fn new(weights: Weights, setup: &ModelSetup) -> Result<Self, String> {
        let (model, batch) = (weights.model, weights.context.n_batch());
        let params = weights.context;
        let context = Context::new(model, params.clone());
        let context = context.ok_or("the model's context does not fit in memory")?;
        let room = Allocation {
            context: longest(setup, weights.room, context.cells()),
            cells: context.cells(),
            ..weights.room
        };
        // A small context caps the batch size.
        let batch_max = wide(batch.min(context.batch()));
        let vocab = model.vocab();
        let cuts = !model.is_recurrent() && !model.is_hybrid();
        let suppressed = vocab.suppress_tokens().iter();
        let suppressed = suppressed.filter_map(|token| usize::try_from(token.0).ok());
        Ok(Self {
            batch_max,
            placed: Placed {
                room,
                layers: weights.layers,
                layers_all: layers_of(model),
                ..Placed::default()
            },
            exact: setup.run.exact,
            shares: !setup.run.exact && cuts,
            cuts,
            window: window(model),
            suppressed: suppressed.collect(),
            tap: weights.tap,
            partner: weights.partner,
            model,
            params,
            context,
        })
    }

    /// Evaluates a batch, extending each sequence's KV cache.
    pub(super) fn decode(&mut self, places: &[BatchToken]) -> Result<(), Fault> {
        let parts = || places.chunk_by(|one, next| one.slot == next.slot);
        let is_interleaved = self.tap.is_some_and(|tap| tap.is_interleaved);
        let batch = (0..).zip(parts()).flat_map(|(index, part)| {
            let token = move |place: &BatchToken| if is_interleaved { index } else { place.token };
            part.iter().map(move |place| BatchToken {
                token: token(place),
                ..*place
            })
        });
        if let Some((partner, tap)) = self.partner.as_mut().zip(self.tap) {
            tap.feed(partner.read(places)?, parts().map(<[BatchToken]>::len));
        }
        let mut decoded = self.context.decode(batch);
        if decoded.is_ok() && self.tap.is_some_and(|tap| !tap.was_fed()) {
            // llama.cpp splits a batch that does not fit in the cache in one piece.
            decoded = Err(Fault::Full);
        }
        if decoded.is_err() {
            // Roll back any tokens that reached the cache.
            for part in parts() {
                self.keep(part[0].slot, part[0].position);
            }
        }
        decoded
    }

    /// Evaluates an image at `position`, the end of the sequence. On failure, part of the image may
    /// remain in the cache.
    pub(super) fn look(
        &mut self,
        picture: &MtmdInputChunks,
        projector: &mut MtmdContext,
        slot: usize,
        position: usize,
    ) -> Result<(), Fault> {
        if self.partner.is_some() {
            return pictures::look(self, (picture, projector), slot, position);
        }
        self.context.look((picture, projector), slot, position)
    }

    /// Samples the next token from a row of the last batch.
    pub(super) fn draw(&self, row: usize, draw: Draw) -> Result<i32, String> {
        match self.suppressed.is_empty() {
            true => pick(self.context.logits(row), draw),
            false => pick(&self.logits(row), draw),
        }
    }

    /// The logits for a row of the last batch, with suppressed tokens masked out.
    pub(super) fn logits(&self, row: usize) -> Vec<f32> {
        let mut allowed = self.context.logits(row).to_vec();
        for token in &self.suppressed {
            if let Some(logit) = allowed.get_mut(*token) {
                *logit = f32::NEG_INFINITY;
            }
        }
        allowed
    }

    /// The model's pooled output for a whole text.
    fn pool(
        &mut self,
        tokens: &[i32],
        decode: fn(&mut Self, &[BatchToken]) -> Result<(), Fault>,
    ) -> Result<Vec<f32>, String> {
        let read = decode(self, &alone(tokens, true));
        let vector = read.map(|()| self.context.pooled().to_vec());
        self.keep(0, 0);
        let vector = vector.map_err(|fault| fault.to_string())?;
        Some(vector)
            .filter(|it| !it.is_empty())
            .ok_or_else(|| "the model returned no embedding".to_owned())
    }

    /// A reranker's score for the tokens of a query and a document.
    pub(super) fn score(&mut self, tokens: &[i32]) -> Result<f32, String> {
        let score = self
            .pool(tokens, super::token_types::decode)?
            .first()
            .copied();
        (score.filter(|it| it.is_finite())).ok_or_else(|| "the model returned no score".to_owned())
    }

    /// The normalised embedding of a text.
    pub(super) fn embed(&mut self, tokens: &[i32]) -> Result<Vec<f32>, String> {
        let mut vector = self.pool(tokens, Self::decode)?;
        let length = vector.iter().map(|part| part * part).sum::<f32>().sqrt();
        if length > 0.0 {
            vector.iter_mut().for_each(|part| *part /= length);
        }
        Ok(vector)
    }

    /// Truncates a sequence to `keep` tokens, or clears it if the model cannot truncate. Returns
    /// the number of tokens kept.
    pub(super) fn keep(&mut self, slot: usize, keep: usize) -> usize {
        // llama.cpp would roll a recurrent state back to a snapshot, even one from another batch.
        let is_cut = !self.cuts && keep < self.length(slot);
        self.roll_back(slot, if is_cut { 0 } else { keep })
    }

    /// Like `keep`, but for the last batch's draft tokens, for which recurrent models have
    /// snapshots.
    pub(super) fn roll_back(&mut self, slot: usize, keep: usize) -> usize {
        let kept = if self.context.truncate(slot, keep) {
            keep
        } else {
            self.context.clear(slot);
            0
        };
        if let Some(partner) = &mut self.partner {
            partner.mirror.keep(partner::slot(slot), narrow(kept));
        }
        kept
    }

    /// Whether all of a sequence's tokens are certain to be cached. llama.cpp reuses cells that
    /// have left the sliding window.
    pub(super) fn is_whole(&self, slot: usize) -> bool {
        self.window
            .is_none_or(|window| self.length(slot) < window.size)
    }

    /// Copies the first `count` tokens from one sequence to another. Returns the new length.
    pub(super) fn copy(&mut self, from: usize, to: usize, count: usize) -> usize {
        self.keep(to, 0);
        self.context.copy(from, to, count);
        if let Some(partner) = &mut self.partner {
            partner
                .mirror
                .copy(partner::slot(from), partner::slot(to), narrow(count));
        }
        count
    }

    pub(super) fn save(&mut self, slot: usize) -> Option<State> {
        let cells = self.context.state(slot, LlamaStateSeqFlags::empty())?;
        let tokens = self
            .partner
            .as_mut()
            .map(|it| it.mirror.save(partner::slot(slot)));
        Some(State {
            cells: cells.into(),
            tokens,
        })
    }

    /// Restores a saved state into a sequence and truncates it to `keep` tokens. Returns the new
    /// length.
    pub(super) fn restore(&mut self, slot: usize, state: &State, keep: usize) -> usize {
        self.keep(slot, 0);
        // If the cache is full, the state may be only partly restored.
        let whole = LlamaStateSeqFlags::empty();
        let is_restored = self.context.set_state(slot, whole, &state.cells);
        // A failed batch destroys a recurrent state, so the saved one may be empty.
        let length = self.length(slot);
        // llama.cpp saves only the last token's window. Exact mode needs each token in its original
        // cell.
        let first = self.context.first_position(slot);
        let first = usize::try_from(first).unwrap_or(0);
        let sees_enough = match self.window {
            // A recurrent state has a single position and can only continue from its end.
            _ if length == keep => true,
            Some(window) => first <= window.first_seen(keep),
            None => length == keep + 1,
        };
        let has_enough = first == 0 || sees_enough && !(self.exact && self.window.is_some());
        let is_usable = is_restored && length >= keep && has_enough;
        let kept = self.keep(slot, if is_usable { keep } else { 0 });
        if let Some((partner, tokens)) = self.partner.as_mut().zip(state.tokens.as_ref()) {
            partner
                .mirror
                .restore(partner::slot(slot), tokens, narrow(kept));
        }
        kept
    }

    /// The length of a sequence, in positions.
    pub(super) fn length(&self, slot: usize) -> usize {
        let last = self.context.last_position(slot);
        usize::try_from(last + 1).unwrap_or(0)
    }
}

impl Vocabulary {
    pub(super) fn count(self) -> i32 {
        self.0.n_vocab()
    }

    /// Tokenises a text, parsing special tokens only if `special` is set.
    pub(super) fn tokenize(self, text: &str, special: bool) -> Vec<i32> {
        let tokens = self.0.vocab().tokenize(text.as_bytes(), false, special);
        tokens.into_iter().map(|token| token.0).collect()
    }

    /// Tokenises a standalone text, adding the vocabulary's start and end tokens.
    pub(super) fn tokenize_whole(self, text: &str) -> Vec<i32> {
        let tokens = self.0.vocab().tokenize(text.as_bytes(), true, false);
        tokens.into_iter().map(|token| token.0).collect()
    }

    /// A token's bytes. Special tokens are empty unless `special` is set.
    pub(super) fn piece(self, token: i32, special: bool) -> Vec<u8> {
        if !self.knows(token) {
            return Vec::new();
        }
        let vocab = self.0.vocab();
        let bytes = vocab.token_to_piece(LlamaToken(token), special, None);
        // Drop tokens too long for a message. Published vocabularies stay under 300 bytes.
        match bytes.len() {
            0..=messages::limits::TOKEN_BYTES_MAX => bytes,
            _ => Vec::new(),
        }
    }

    /// Whether the tokeniser adds a leading space, which is not part of an answer.
    pub(super) fn begins_with_blank(self) -> bool {
        self.0.vocab().vocab_type() == VocabType::SPM
    }

    pub(super) fn ends(self, token: i32) -> bool {
        self.knows(token) && self.0.vocab().is_eog(LlamaToken(token))
    }

    /// The special tokens, by name. Only templates may emit them.
    pub(super) fn specials(self) -> BTreeMap<String, i32> {
        let special = (0..self.count()).filter(|token| self.is_special(*token));
        special.map(|token| (self.name(token), token)).collect()
    }

    /// Whether only templates may emit a token. llama.cpp marks some chat structure tokens as
    /// user-defined to keep them visible in answers; other user-defined tokens are plain text.
    fn is_special(self, token: i32) -> bool {
        let attributes = self.0.vocab().attr(LlamaToken(token));
        if attributes.contains(LlamaTokenAttr::UserDefined) {
            let name = self.name(token);
            let marks = ["|", "think", "tool", "THINK"];
            return name.starts_with(['<', '[']) && marks.iter().any(|it| name.contains(it));
        }
        attributes.contains(LlamaTokenAttr::Control) || attributes.contains(LlamaTokenAttr::Unknown)
    }

    /// The BOS token, if the vocabulary requires one.
    pub(super) fn first(self) -> Option<i32> {
        let vocab = self.0.vocab();
        let begin = vocab.bos().0;
        (vocab.should_add_bos() && self.knows(begin)).then_some(begin)
    }

    pub(super) fn infill_tokens(self) -> Option<InfillTokens> {
        let vocab = self.0.vocab();
        Some(InfillTokens {
            prefix: self.known(vocab.fim_pre())?,
            suffix: self.known(vocab.fim_suf())?,
            middle: self.known(vocab.fim_mid())?,
            repository: self.known(vocab.fim_rep()),
            file: self.known(vocab.fim_sep()),
        })
    }

    /// The tokens that delimit a reranker's query and document.
    pub(super) fn pair_tokens(self) -> PairTokens {
        let vocab = self.0.vocab();
        let separator = self.known(vocab.sep());
        let end = self.known(vocab.eos()).or(separator);
        PairTokens {
            end: end.filter(|_| vocab.should_add_eos()),
            separator: separator.filter(|_| vocab.should_add_sep()),
        }
    }

    /// A reranker's prompt template, with `{query}` and `{document}` placeholders.
    pub(super) fn rerank_template(self) -> Option<String> {
        self.0.meta_val_str("tokenizer.chat_template.rerank").ok()
    }

    fn known(self, token: LlamaToken) -> Option<i32> {
        self.knows(token.0).then_some(token.0)
    }

    /// The text of the BOS and EOS tokens, for templates.
    pub(super) fn edges(self) -> (String, String) {
        let vocab = self.0.vocab();
        (self.name(vocab.bos().0), self.name(vocab.eos().0))
    }

    fn knows(self, token: i32) -> bool {
        (0..self.count()).contains(&token)
    }

    /// A token's text as it appears in templates.
    fn name(self, token: i32) -> String {
        String::from_utf8(self.piece(token, true)).unwrap_or_default()
    }
}

/// Loads the vision projector. If that fails, the model still runs without vision.
fn sight_of(
    model: &LlamaModel,
    setup: &ModelSetup,
    all: &Setup,
    context: &LlamaContextParams,
) -> Option<Vision> {
    let path = setup.projector.as_ref()?;
    let vision = Vision::read(
        path,
        model,
        &all.gpus,
        // Some projectors use this as the image size, which must not grow with the batch size.
        (setup.run.threads, context.n_batch().min(CHUNK_MAX)),
    );
    let log = |why: &String| super::sandbox::log(&format!("{path} is not used: {why}"));
    vision.inspect_err(log).ok()
}

/// Computes llama.cpp's model and context parameters for `room`, if it fits.
fn attempt(
    setup: &ModelSetup,
    all: &Setup,
    room: Allocation,
) -> Result<Tried<(LlamaModelParams, LlamaContextParams, Allocation)>, String> {
    let places = devices(all)?;
    let attends = |at: &usize| native::attends_with(*at, room.cache_type, setup.heads);
    // Otherwise all attention would fall back to the slow CPU. An explicit user setting still wins.
    let is_chosen = setup
        .rooms
        .all
        .iter()
        .any(|it| it.cache_type == CacheType::F16);
    if room.cache_type != CacheType::F16 && is_chosen && !places.iter().all(attends) {
        return Err("a GPU does not support this cache type".to_owned());
    }
    let draft = setup.draft.as_ref().filter(|_| room.speculates);
    let model = || {
        let params = LlamaModelParams::default().with_devices(&places);
        let params = params.map_err(|error| error.to_string())?;
        Ok(params.with_load_mtp(draft.is_some_and(|it| it.path.is_none())))
    };
    let context = context_params(setup, all, room);
    let layers = match all.gpus.is_empty() {
        true => Some(0),
        false => setup.run.gpu_layers,
    };
    let spare = setup.spare.saturating_add(draft.map_or(0, |it| it.bytes));
    let (params, context) = match layers {
        Some(layers) => (model()?.with_n_gpu_layers(layers), context),
        None => super::fit::fit(setup, (room, spare), model, context)?,
    };
    let is_all = params.n_gpu_layers() < 0 && params.tensor_buft_override_patterns().is_empty();
    Ok(Tried {
        context: longest(
            setup,
            room,
            context.n_ctx().map_or(u32::MAX, NonZeroU32::get),
        ),
        is_whole: layers.is_some() || is_all,
        result: (params, context, room),
    })
}

/// The maximum request length for a cache with this many cells.
fn longest(setup: &ModelSetup, room: Allocation, cells: u32) -> u32 {
    room.context.min(match setup.run.exact {
        true => cells / setup.run.slots.max(1),
        false => cells,
    })
}

/// The indices of the engine's GPUs in llama.cpp's device list.
pub(super) fn devices(all: &Setup) -> Result<Vec<usize>, String> {
    // Look up by name: a driver that fails to start shifts the indices of other devices.
    let places = all
        .gpus
        .iter()
        .map(|name| native::place_of(name).ok_or_else(|| native::no_driver(name)));
    places.collect()
}

fn context_params(setup: &ModelSetup, all: &Setup, room: Allocation) -> LlamaContextParams {
    let rounded = |tokens: u32| tokens.next_multiple_of(CELLS);
    let cells = match setup.run.exact {
        // Give each sequence its own cells, so that results do not depend on the cache layout.
        true => rounded(room.context).saturating_mul(setup.run.slots),
        false => rounded(room.cells.max(room.context)),
    };
    let batch = match setup.purpose.pools() {
        // Pooling needs the whole text in one batch.
        true => room.context,
        false => all.chunk.max(setup.run.slots),
    };
    let threads = i32::try_from(setup.run.threads).unwrap_or(i32::MAX);
    let pooling = match setup.purpose {
        Purpose::Rerank => LlamaPoolingType::Rank,
        Purpose::Generate | Purpose::Embed => LlamaPoolingType::Unspecified,
    };
    let cache_type = KvCacheType::from(native::type_of(room.cache_type));
    with_outputs(LlamaContextParams::default(), outputs(setup))
        .with_type_k(cache_type)
        .with_type_v(cache_type)
        .with_n_rs_seq(setup.snapshots * u32::from(room.speculates))
        .with_pooling_type(pooling)
        .with_n_ctx(NonZeroU32::new(cells))
        .with_n_batch(batch)
        .with_n_ubatch(batch)
        .with_n_seq_max(setup.run.slots)
        .with_n_threads(threads)
        .with_n_threads_batch(threads)
        .with_kv_unified(!setup.run.exact)
        // Sliding-window layers cache only their window, not the whole context.
        .with_swa_full(false)
        .with_embeddings(setup.purpose.pools())
}

/// The most rows per batch that may have logits: one per answer and draft token. 0 means all rows,
/// which pooling models and helpers need.
fn outputs(setup: &ModelSetup) -> u32 {
    let is_helper = setup.stage.as_ref().is_some_and(|it| it.table.is_some());
    match setup.purpose.pools() || is_helper {
        true => 0,
        false => setup.run.slots + split::GUESSES_MAX,
    }
}

/// A batch with only these tokens, in sequence 0.
pub(super) fn alone(tokens: &[i32], wanted: bool) -> Vec<BatchToken> {
    let places = tokens
        .iter()
        .enumerate()
        .map(|(position, token)| BatchToken {
            token: *token,
            slot: 0,
            position,
            wanted,
        });
    places.collect()
}

/// The number of offloadable layers, including the output layer.
fn layers_of(model: &LlamaModel) -> u32 {
    model.n_layer() + 1
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Window {
    pub(super) size: usize,
    /// Whether attention uses fixed chunks instead of a window per token.
    is_chunked: bool,
}

impl Window {
    /// The first position visible from `position`.
    const fn first_seen(self, position: usize) -> usize {
        match self.is_chunked {
            true => position / self.size * self.size,
            false => (position + 1).saturating_sub(self.size),
        }
    }
}

fn window(model: &LlamaModel) -> Option<Window> {
    let name = model.meta_val_str("general.architecture").ok()?;
    let stated = model.meta_val_str(&format!("{name}.attention.sliding_window"));
    let stated = stated.ok().and_then(|window| window.parse().ok());
    window_of(&name, model.n_layer(), stated).map(|size| Window {
        size: wide(size),
        is_chunked: name == "llama4",
    })
}

pub(super) fn pick(logits: &[f32], draw: Draw) -> Result<i32, String> {
    let token = sample(logits, draw).ok_or("the model returned NaN")?;
    i32::try_from(token).map_err(|_| "a token is not in the vocabulary".to_owned())
}

/// The llama.cpp backend, initialised once per process.
pub(super) fn backend() -> Result<&'static LlamaBackend, String> {
    static BACKEND: OnceLock<Option<LlamaBackend>> = OnceLock::new();
    let started = BACKEND.get_or_init(|| {
        native::log_warnings();
        LlamaBackend::init().ok()
    });
    started
        .as_ref()
        .ok_or_else(|| "llama.cpp could not start".to_owned())
}

pub(super) fn narrow(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// Converts an index for llama.cpp. Indices are always small.
pub(super) fn signed(number: usize) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

pub(super) fn wide(number: u32) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

/// llama.cpp rounds a sequence's cell count up to a multiple of this.
const CELLS: u32 = 256;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::forge::Home;

    #[test]
    fn limits_logit_rows_to_answers_and_draft_tokens() {
        let home = Home::new("outputs");
        let mut setup = crate::serve::tests::model(&home.put("tiny.gguf", 1));
        let all = Setup {
            chunk: 512,
            ..Setup::default()
        };
        let (_parent, pipe) = std::io::pipe().unwrap();
        let weights = Weights::read(&setup, &all, &Arc::new(Heartbeat::new(pipe))).unwrap();
        let mut llama = Llama::new(weights, &setup).unwrap();
        let most = wide(outputs(&setup));
        assert_eq!(most, 4 + 32);
        assert!(llama.decode(&alone(&vec![1; most + 1], true)).is_err());
        llama.decode(&alone(&vec![1; most], true)).unwrap();
        assert!(!llama.logits(most - 1).is_empty());
        setup.purpose = Purpose::Embed;
        assert_eq!(outputs(&setup), 0);
    }

    #[test]
    fn computes_start_of_sliding_and_chunked_windows() {
        let first = |is_chunked, position| {
            let window = Window {
                size: 4,
                is_chunked,
            };
            window.first_seen(position)
        };
        assert_eq!([0, 3, 4, 9].map(|at| first(false, at)), [0, 0, 1, 6]);
        assert_eq!([0, 3, 4, 9].map(|at| first(true, at)), [0, 0, 4, 8]);
    }
}
