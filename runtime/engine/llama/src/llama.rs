//! One loaded model and its context, on the safe bindings of llama.cpp.
//!
//! llama.cpp checks the tokens, sequences and positions of a batch itself. It aborts the process if
//! a batch is larger than the context was made for, which the size of [`Llama`]'s own batch
//! prevents.
//!
//! Sequences are measured in positions. Each token has one, except those of some models' pictures.

mod rewind;

use super::heartbeat::Heartbeat;
use super::native;
use super::partner::{self, Helpers, Partner};
use super::sight::Sight;
use super::stage::{self, Tap, pictures};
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
use models::config::{CHUNK_MAX, Room};
use models::gguf::{CacheType, window_of};
use models::ipc::protocol::{ModelSetup, Placed, Purpose, Setup, StageSetup};
use split::{Mirror, Saved};
use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::{Arc, OnceLock};

/// A token's sequence, and its position there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) token: i32,
    pub(super) slot: usize,
    pub(super) position: usize,
    /// Whether the next token is to be drawn from its logits.
    pub(super) wanted: bool,
}

/// Why a batch was not computed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Fault {
    /// The cells are full. Nothing was read.
    #[error("the model's context is full")]
    Full,
    /// Another error. The sequences still hold what they held before.
    #[error("{0}")]
    Failed(String),
}

/// A model whose weights are in memory, and the parameters of its context, which fits beside them.
#[derive(Debug)]
pub(super) struct Weights {
    model: &'static LlamaModel,
    context: LlamaContextParams,
    room: Room,
    /// The number of layers that are wholly on GPUs.
    layers: u32,
    tap: Option<&'static Tap>,
    partner: Option<Partner>,
    /// The sequences of its context, and whether they are exact.
    sequences: (usize, bool),
    /// Its projector, if it has one that works.
    pub(super) sight: Option<Sight>,
}

/// The state of a sequence, which can be restored.
#[derive(Debug)]
pub(super) struct State {
    cells: Bytes,
    /// Its tokens, if a helper has the other part of it.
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

    /// Nothing if a helper has a part of it.
    pub(super) fn as_bytes(&self) -> Option<&Bytes> {
        self.tokens.is_none().then_some(&self.cells)
    }
}

/// The vocabulary of a model, which all threads may use.
#[derive(Clone, Copy, Debug)]
pub(super) struct Vocabulary(&'static LlamaModel);

/// The special tokens of a completion in the middle of code.
#[derive(Clone, Copy, Debug)]
pub(super) struct InfillTokens {
    pub(super) prefix: i32,
    pub(super) suffix: i32,
    pub(super) middle: i32,
    /// Before the name of the repository.
    pub(super) repository: Option<i32>,
    /// Before the name of each file.
    pub(super) file: Option<i32>,
}

/// The special tokens of a reranker's prompt.
#[derive(Clone, Copy, Debug)]
pub(super) struct PairTokens {
    /// After the query, and after the document.
    pub(super) end: Option<i32>,
    /// Before the document.
    pub(super) separator: Option<i32>,
}

/// The context of a loaded model. Both live as long as the process: a signal ends it, so that no
/// destructor of llama.cpp runs in parallel to a computation.
#[derive(Debug)]
pub(super) struct Llama {
    pub(super) model: &'static LlamaModel,
    pub(super) context: Context,
    /// What the context was made with.
    pub(super) params: LlamaContextParams,
    /// The maximum number of tokens that one computation reads.
    pub(super) batch_max: usize,
    /// Where the model is, and how long a request may be.
    pub(super) placed: Placed,
    /// Whether results must not depend on what was read before.
    exact: bool,
    /// Whether a sequence may begin with a part of another's cache, at no cost.
    pub(super) shares: bool,
    /// Whether a part of a sequence can be removed. A recurrent state covers all tokens that were
    /// read.
    pub(super) cuts: bool,
    /// The number of tokens that a layer with a sliding window sees, if there are any.
    pub(super) window: Option<Window>,
    /// Tokens that the model's author forbids.
    suppressed: Vec<usize>,
    /// The way of rows into a stage of a split model, and out of it.
    pub(super) tap: Option<&'static Tap>,
    /// Computes the layers before those of the owner's stage.
    pub(super) partner: Option<Partner>,
}

impl Weights {
    /// Reads a model from its file.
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
        // Some layers fit on the GPU only in part: a mixture's experts are left out first.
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
        Ok(Self {
            sight: sight_of(model, setup, all, &context),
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

    /// Its plan has room for all of it, on the GPUs if there are any.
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
            sight: sight_of(model, setup, all, &context),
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

    /// The same behind so many helpers.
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
        let room = Room {
            context: longest(setup, weights.room, context.cells()),
            cells: context.cells(),
            ..weights.room
        };
        // A context of few tokens takes no larger batch.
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

    /// Reads tokens into their sequences' caches.
    pub(super) fn decode(&mut self, places: &[Place]) -> Result<(), Fault> {
        let parts = || places.chunk_by(|one, next| one.slot == next.slot);
        let is_interleaved = self.tap.is_some_and(|tap| tap.is_interleaved);
        let batch = (0..).zip(parts()).flat_map(|(index, part)| {
            let token = move |place: &Place| if is_interleaved { index } else { place.token };
            part.iter().map(move |place| Place {
                token: token(place),
                ..*place
            })
        });
        if let Some((partner, tap)) = self.partner.as_mut().zip(self.tap) {
            tap.feed(partner.read(places)?, parts().map(<[Place]>::len));
        }
        let mut decoded = self.context.decode(batch);
        if decoded.is_ok() && self.tap.is_some_and(|tap| !tap.was_fed()) {
            // llama.cpp cuts a batch that finds no room as a whole.
            decoded = Err(Fault::Full);
        }
        if decoded.is_err() {
            // Some of the tokens may be in the caches: all are removed again.
            for part in parts() {
                self.keep(part[0].slot, part[0].position);
            }
        }
        decoded
    }

    /// Reads a picture into a sequence that ends before this position. After a fault the sequence
    /// may hold a part of it.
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

    /// Draws the next token from the logits of a row of the last batch.
    pub(super) fn draw(&self, row: usize, draw: Draw) -> Result<i32, String> {
        match self.suppressed.is_empty() {
            true => pick(self.context.logits(row), draw),
            false => pick(&self.logits(row), draw),
        }
    }

    /// The logits of a row of the last batch, without the tokens that the model's author forbids.
    pub(super) fn logits(&self, row: usize) -> Vec<f32> {
        let mut allowed = self.context.logits(row).to_vec();
        for token in &self.suppressed {
            if let Some(logit) = allowed.get_mut(*token) {
                *logit = f32::NEG_INFINITY;
            }
        }
        allowed
    }

    /// The numbers that the model makes of a whole text.
    fn pool(&mut self, tokens: &[i32]) -> Result<Vec<f32>, String> {
        let read = self.decode(&alone(tokens, true));
        let vector = read.map(|()| self.context.pooled().to_vec());
        self.keep(0, 0);
        let vector = vector.map_err(|fault| fault.to_string())?;
        Some(vector)
            .filter(|it| !it.is_empty())
            .ok_or_else(|| "the model returned no embedding".to_owned())
    }

    /// A reranker's score for the tokens of a query and a document.
    pub(super) fn score(&mut self, tokens: &[i32]) -> Result<f32, String> {
        let score = self.pool(tokens)?.first().copied();
        (score.filter(|it| it.is_finite())).ok_or_else(|| "the model returned no score".to_owned())
    }

    /// The vector of a text, of length 1.
    pub(super) fn embed(&mut self, tokens: &[i32]) -> Result<Vec<f32>, String> {
        let mut vector = self.pool(tokens)?;
        let length = vector.iter().map(|part| part * part).sum::<f32>().sqrt();
        if length > 0.0 {
            vector.iter_mut().for_each(|part| *part /= length);
        }
        Ok(vector)
    }

    /// Keeps the first `keep` tokens of a sequence, or none if the model cannot keep a part.
    /// Returns the number of tokens kept.
    pub(super) fn keep(&mut self, slot: usize, keep: usize) -> usize {
        // llama.cpp would take a recurrent state back to a snapshot, whichever batch that is from.
        let is_cut = !self.cuts && keep < self.length(slot);
        self.roll_back(slot, if is_cut { 0 } else { keep })
    }

    /// The same for guesses that the last batch has read. A recurrent model has snapshots for them.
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

    /// Whether a sequence surely has all of its tokens: llama.cpp reuses the cells of those that
    /// the window has passed.
    pub(super) fn is_whole(&self, slot: usize) -> bool {
        self.window
            .is_none_or(|window| self.length(slot) < window.size)
    }

    /// Copies the first `count` tokens of another sequence into a sequence. Returns the number of
    /// tokens that it has then.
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

    /// Restores the state of another sequence, and keeps the first `keep` tokens of it. Returns the
    /// number of tokens that the sequence has then.
    pub(super) fn restore(&mut self, slot: usize, state: &State, keep: usize) -> usize {
        self.keep(slot, 0);
        // If the cells are full, a part of the state may be there.
        let whole = LlamaStateSeqFlags::empty();
        let is_restored = self.context.set_state(slot, whole, &state.cells);
        // A recurrent state is lost if a computation fails, and the saved one is empty then.
        let length = self.length(slot);
        // llama.cpp saves only the tokens that the last one sees. Exact results need each token in
        // its cell.
        let first = self.context.first_position(slot);
        let first = usize::try_from(first).unwrap_or(0);
        let sees_enough = match self.window {
            // A recurrent state, which has one position, goes on only from its end.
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

    /// The number of tokens that a sequence has read.
    pub(super) fn length(&self, slot: usize) -> usize {
        let last = self.context.last_position(slot);
        usize::try_from(last + 1).unwrap_or(0)
    }
}

impl Vocabulary {
    pub(super) fn count(self) -> i32 {
        self.0.n_vocab()
    }

    /// The tokens of a text; names of special tokens in it count only if `special` is set.
    pub(super) fn tokenize(self, text: &str, special: bool) -> Vec<i32> {
        let tokens = self.0.vocab().tokenize(text.as_bytes(), false, special);
        tokens.into_iter().map(|token| token.0).collect()
    }

    /// The tokens of a text that is read alone, with those that the vocabulary adds around it.
    pub(super) fn tokenize_whole(self, text: &str) -> Vec<i32> {
        let tokens = self.0.vocab().tokenize(text.as_bytes(), true, false);
        tokens.into_iter().map(|token| token.0).collect()
    }

    /// The bytes that a token adds to the text; none for a special token unless `special` is set.
    pub(super) fn piece(self, token: i32, special: bool) -> Vec<u8> {
        if !self.knows(token) {
            return Vec::new();
        }
        let vocab = self.0.vocab();
        let bytes = vocab.token_to_piece(LlamaToken(token), special, None);
        // A token that is longer than a message allows adds nothing: published ones are under 300
        // bytes.
        match bytes.len() {
            0..=messages::limits::TOKEN_BYTES_MAX => bytes,
            _ => Vec::new(),
        }
    }

    /// Whether the vocabulary puts a blank before a text, which is not part of an answer.
    pub(super) fn begins_with_blank(self) -> bool {
        self.0.vocab().vocab_type() == VocabType::SPM
    }

    pub(super) fn ends(self, token: i32) -> bool {
        self.knows(token) && self.0.vocab().is_eog(LlamaToken(token))
    }

    /// The tokens that only a template may write, by their names.
    pub(super) fn specials(self) -> BTreeMap<String, i32> {
        let special = (0..self.count()).filter(|token| self.is_special(*token));
        special.map(|token| (self.name(token), token)).collect()
    }

    /// Whether only a template may write a token. llama.cpp classifies some of the tokens that
    /// structure a chat as user-defined, so that they are visible in answers; others of that kind
    /// are plain text.
    fn is_special(self, token: i32) -> bool {
        let attributes = self.0.vocab().attr(LlamaToken(token));
        if attributes.contains(LlamaTokenAttr::UserDefined) {
            let name = self.name(token);
            let marks = ["|", "think", "tool", "THINK"];
            return name.starts_with(['<', '[']) && marks.iter().any(|it| name.contains(it));
        }
        attributes.contains(LlamaTokenAttr::Control) || attributes.contains(LlamaTokenAttr::Unknown)
    }

    /// The token before every text, if the vocabulary demands one.
    pub(super) fn first(self) -> Option<i32> {
        let vocab = self.0.vocab();
        let begin = vocab.bos().0;
        (vocab.should_add_bos() && self.knows(begin)).then_some(begin)
    }

    /// The tokens that frame a gap in code, if it has them.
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

    /// The tokens that a reranker reads around a query and a document.
    pub(super) fn pair_tokens(self) -> PairTokens {
        let vocab = self.0.vocab();
        let separator = self.known(vocab.sep());
        let end = self.known(vocab.eos()).or(separator);
        PairTokens {
            end: end.filter(|_| vocab.should_add_eos()),
            separator: separator.filter(|_| vocab.should_add_sep()),
        }
    }

    /// A reranker's own prompt, with `{query}` and `{document}` in it.
    pub(super) fn rerank_template(self) -> Option<String> {
        self.0.meta_val_str("tokenizer.chat_template.rerank").ok()
    }

    fn known(self, token: LlamaToken) -> Option<i32> {
        self.knows(token.0).then_some(token.0)
    }

    /// The names of the tokens that begin and end a text, for templates.
    pub(super) fn edges(self) -> (String, String) {
        let vocab = self.0.vocab();
        (self.name(vocab.bos().0), self.name(vocab.eos().0))
    }

    fn knows(self, token: i32) -> bool {
        (0..self.count()).contains(&token)
    }

    /// A token as a template writes it.
    fn name(self, token: i32) -> String {
        String::from_utf8(self.piece(token, true)).unwrap_or_default()
    }
}

/// A projector that does not fit costs the model its sight, and nothing else.
fn sight_of(
    model: &LlamaModel,
    setup: &ModelSetup,
    all: &Setup,
    context: &LlamaContextParams,
) -> Option<Sight> {
    let path = setup.projector.as_ref()?;
    let sight = Sight::read(
        path,
        model,
        &all.gpus,
        // Some projectors take this as the size of a picture, which a large batch must not raise.
        (setup.run.threads, context.n_batch().min(CHUNK_MAX)),
    );
    let log = |why: &String| super::sandbox::log(&format!("{path} is not used: {why}"));
    sight.inspect_err(log).ok()
}

/// The parameters of a model and of its context for llama.cpp, if it can have this room.
fn attempt(
    setup: &ModelSetup,
    all: &Setup,
    room: Room,
) -> Result<Tried<(LlamaModelParams, LlamaContextParams, Room)>, String> {
    let places = devices(all)?;
    let attends = |at: &usize| native::attends_with(*at, room.cache_type, setup.heads);
    // Otherwise the processor would compute all attention, slowly. The user's own choice holds.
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

/// The tokens that a request may have in a context of so many cells.
fn longest(setup: &ModelSetup, room: Room, cells: u32) -> u32 {
    room.context.min(match setup.run.exact {
        true => cells / setup.run.slots.max(1),
        false => cells,
    })
}

/// The indexes of an engine's GPUs in llama.cpp's list.
pub(super) fn devices(all: &Setup) -> Result<Vec<usize>, String> {
    // If a driver does not start, the list is shorter, and another device would have its index.
    let places = all.gpus.iter().map(|name| {
        native::place_of(name).ok_or_else(|| format!("the driver of {name} could not start"))
    });
    places.collect()
}

fn context_params(setup: &ModelSetup, all: &Setup, room: Room) -> LlamaContextParams {
    let rounded = |tokens: u32| tokens.next_multiple_of(CELLS);
    let cells = match setup.run.exact {
        // Each sequence has cells of its own, so that its results never depend on where those of
        // others are.
        true => rounded(room.context).saturating_mul(setup.run.slots),
        false => rounded(room.cells.max(room.context)),
    };
    let batch = match setup.purpose.pools() {
        // Each token is computed together with all others of the text.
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
        // Layers with a sliding window keep the windows, and not the whole context.
        .with_swa_full(false)
        .with_embeddings(setup.purpose.pools())
}

/// The rows of a batch that may have logits: one for each answer and each guess. It is 0 where all
/// may, for a model that pools them and for a helper, which returns them.
fn outputs(setup: &ModelSetup) -> u32 {
    let is_helper = setup.stage.as_ref().is_some_and(|it| it.table.is_some());
    match setup.purpose.pools() || is_helper {
        true => 0,
        false => setup.run.slots + split::GUESSES_MAX,
    }
}

/// A batch of these tokens alone, in the first sequence.
pub(super) fn alone(tokens: &[i32], wanted: bool) -> Vec<Place> {
    let places = tokens.iter().enumerate().map(|(position, token)| Place {
        token: *token,
        slot: 0,
        position,
        wanted,
    });
    places.collect()
}

/// The number of layers that may be on a GPU: one more than the model has, for the output layer.
fn layers_of(model: &LlamaModel) -> u32 {
    model.n_layer() + 1
}

/// How many tokens a layer with a sliding window sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Window {
    pub(super) size: usize,
    /// Whether the text is cut into windows, instead of each token having its own.
    is_chunked: bool,
}

impl Window {
    /// The first position that the token at this one sees.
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

/// llama.cpp, started once in this process.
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

/// An index as llama.cpp takes it: all of them are small.
pub(super) fn signed(number: usize) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

pub(super) fn wide(number: u32) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

/// llama.cpp rounds the cells of a sequence up to this.
const CELLS: u32 = 256;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::forge::Home;

    #[test]
    fn a_context_has_logits_for_its_answers_and_guesses_and_refuses_more() {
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
    fn a_token_sees_its_window_or_the_part_of_the_text_that_it_is_in() {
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
