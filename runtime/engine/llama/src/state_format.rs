//! The transfer format of a conversation: a header, its state and its last checkpoints. Engines
//! with equal digests are compatible, and a source converts to a target's cache type.

use super::llama::{Llama, State, wide};
use super::native;
use super::state_cache::{Checkpoint, Conversation, Location};
use super::state_layout::conversion::Conversion;
use super::state_layout::{Claim, Layout};
use super::state_rows::recode;
use super::swap::CHECKPOINTS_SAVED;
use bytes::Bytes;
use messages::{Digest, ModelId};
use models::ipc::protocol::{Head, ModelSetup, Outline, Setup};

#[derive(Debug)]
pub(super) struct Format {
    pub(super) digest: Digest,
    /// The digest's inputs besides the layout. `None` in exact mode, which converts nothing.
    convertible: Option<(ModelId, String)>,
    whole: Layout,
    /// The layout of a checkpoint.
    partial: Layout,
    /// The maximum conversation length, in tokens.
    context: usize,
    /// The most cells in a checkpoint, or `None` if the model needs no checkpoints.
    window: Option<usize>,
    vocabulary: i32,
}

impl Format {
    /// Derives the format from a model whose first sequence holds one token. Returns `None` if its
    /// caches cannot be transferred.
    pub(super) fn of(llama: &mut Llama, setup: &ModelSetup, all: &Setup) -> Option<Self> {
        // Helpers hold part of each state. A restored window lands in different cells, which
        // changes rounding.
        if llama.partner.is_some() || setup.run.exact && llama.window.is_some() {
            return None;
        }
        let whole = Layout::learn(llama.save(0)?.as_bytes()?)?;
        let partial = Layout::learn(llama.checkpoint(0)?.as_bytes()?)?;
        let context = llama.placed.room.context;
        // In exact mode, accept only states that this engine would have computed identically.
        let settings = [setup.run.threads, all.chunk, llama.placed.layers, context];
        let engine = match setup.run.exact {
            true => format!("{} {settings:?}", native::build(&all.gpus)),
            false => native::version(),
        };

        Some(Self {
            digest: digest_of(setup.id, &engine, &whole),
            convertible: (!setup.run.exact).then_some((setup.id, engine)),
            whole,
            partial,
            context: wide(context),
            window: llama
                .window
                .map(|it| it.size)
                .or_else(|| (!llama.cuts).then_some(1)),
            vocabulary: llama.model.n_vocab(),
        })
    }

    /// The conversion to a target's format, if that differs only in its cache type.
    pub(super) fn conversion(&self, target: Digest) -> Option<Conversion> {
        let (model, engine) = self.convertible.as_ref()?;
        (self.whole).conversion(|layout| digest_of(*model, engine, layout) == target)
    }

    /// Converts a conversation that is in memory, with the checkpoints that are transferred.
    pub(super) fn convert(&self, it: Conversation, to: &Conversion) -> Option<Conversation> {
        let convert = |layout: &Layout, state: &State| {
            Some(State::of_bytes(layout.convert(
                state.as_bytes()?,
                to,
                recode,
            )?))
        };
        let Location::Memory(state) = &it.location else {
            return None;
        };
        let older = it.checkpoints.len().saturating_sub(CHECKPOINTS_SAVED);
        let checkpoints = it.checkpoints[older..].iter().map(|it| {
            let (tokens, state) = (it.tokens, convert(&self.partial, &it.state)?.into());
            Some(Checkpoint { tokens, state })
        });
        Some(Conversation {
            checkpoints: checkpoints.collect::<Option<_>>()?,
            location: Location::Memory(convert(&self.whole, state)?),
            ..it
        })
    }

    /// The maximum size of an encoded conversation.
    pub(super) fn bytes_max(&self) -> u64 {
        let head = (TOKEN_BYTES * self.context + HEAD_BYTES) as u64;
        let all = self.whole.bytes_max(self.context) + head;
        self.window.map_or(all, |window| {
            let checkpoint = self.partial.bytes_max(window.min(self.context));
            let full = all.saturating_sub(self.partial.bytes_max(self.context));
            full + checkpoint * (1 + CHECKPOINTS_SAVED as u64)
        })
    }

    /// Parses and validates a conversation from another computer. Its tenant and request are left
    /// unset.
    pub(super) fn read(&self, bytes: Vec<u8>, has_pictures: bool) -> Option<Conversation> {
        let bytes = Bytes::from(bytes);
        let (head, rest): (Head, _) = postcard::take_from_bytes(&bytes).ok()?;
        let (mut state, length) = (bytes.slice_ref(rest), head.tokens.len());
        let checkpoints_max = self.window.map_or(0, |_| CHECKPOINTS_SAVED);
        // A follower may evaluate these tokens, and an invalid one would fail its whole batch.
        let is_known = head.tokens.iter().all(|it| *it < self.vocabulary);
        if !is_known || length > self.context || head.checkpoints.len() > checkpoints_max {
            return None;
        }
        let claim = |tokens| Claim {
            tokens,
            has_pictures,
            vocabulary: self.vocabulary,
        };
        let mut checkpoints: Vec<Checkpoint> = Vec::new();
        for (tokens, size) in head.checkpoints.into_iter().rev() {
            let part = state.split_off(state.len().checked_sub(size)?);
            let is_in_order = checkpoints
                .first()
                .map_or(tokens <= length, |it| tokens < it.tokens);
            if !is_in_order || !self.partial.accepts(&part, claim(tokens)) {
                return None;
            }
            // A slice would keep the whole state in memory.
            let state = State::of_bytes(part.to_vec()).into();
            checkpoints.insert(0, Checkpoint { tokens, state });
        }
        let is_cut = self.window.is_some_and(|window| length >= window);
        self.whole
            .accepts(&state, claim(length))
            .then(|| Conversation {
                outline: Outline {
                    tokens: head.tokens,
                    prompt: head.prompt.min(length),
                    floor: head.floor.max(if is_cut { length } else { 0 }),
                    singly: head.singly,
                    ..Outline::default()
                },
                checkpoints,
                location: Location::Memory(State::of_bytes(state)),
                used: 0,
            })
    }
}

fn digest_of(model: ModelId, engine: &str, layout: &Layout) -> Digest {
    let parts = [&model.0[..], engine.as_bytes(), &layout.numbers()];
    Digest::of("mesh-node moving state v1", &parts)
}

/// The maximum size of a postcard-encoded token.
const TOKEN_BYTES: usize = 5;
/// Space for the other header fields.
const HEAD_BYTES: usize = 256;
