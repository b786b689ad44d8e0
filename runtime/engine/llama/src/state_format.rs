//! The form in which a conversation moves to another computer: its head, its state, and its last
//! checkpoints. Two engines with the same digest read each other's.

use super::llama::{Llama, State, wide};
use super::native;
use super::state_cache::{Checkpoint, Conversation, Location};
use super::state_layout::{Claim, Layout};
use super::swap::CHECKPOINTS_SAVED;
use bytes::Bytes;
use messages::Digest;
use models::ipc::protocol::{Head, ModelSetup, Outline, Setup};

#[derive(Debug)]
pub(super) struct Format {
    pub(super) digest: Digest,
    whole: Layout,
    /// That of a checkpoint.
    partial: Layout,
    /// The most tokens of a conversation.
    context: usize,
    /// The most that a checkpoint has cells for; `None` if the model needs no checkpoints.
    window: Option<usize>,
    vocabulary: i32,
}

impl Format {
    /// The format of a model whose first sequence holds one token; `None` if its caches cannot
    /// move.
    pub(super) fn of(llama: &mut Llama, setup: &ModelSetup, all: &Setup) -> Option<Self> {
        // Helpers have a part of each state. A restored window is in other cells, which rounds
        // differently.
        if llama.partner.is_some() || setup.run.exact && llama.window.is_some() {
            return None;
        }
        let whole = Layout::learn(llama.save(0)?.as_bytes()?)?;
        let partial = Layout::learn(llama.checkpoint(0)?.as_bytes()?)?;
        let context = llama.placed.room.context;
        // An exact engine takes only what it would have computed itself.
        let settings = [setup.run.threads, all.chunk, llama.placed.layers, context];
        let engine = match setup.run.exact {
            true => format!("{} {settings:?}", native::build(&all.gpus)),
            false => native::version(),
        };
        let parts = [&setup.id.0[..], engine.as_bytes(), &whole.numbers()];
        Some(Self {
            digest: Digest::of("mesh-node moving state v1", &parts),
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

    /// The size of the longest conversation.
    pub(super) fn bytes_max(&self) -> u64 {
        let head = (TOKEN_BYTES * self.context + HEAD_BYTES) as u64;
        let all = self.whole.bytes_max(self.context) + head;
        self.window.map_or(all, |window| {
            let checkpoint = self.partial.bytes_max(window.min(self.context));
            let full = all.saturating_sub(self.partial.bytes_max(self.context));
            full + checkpoint * (1 + CHECKPOINTS_SAVED as u64)
        })
    }

    /// Reads a conversation that has come from another computer; `None` if anything is wrong. It
    /// has neither a tenant nor a request yet.
    pub(super) fn read(&self, bytes: Vec<u8>, has_pictures: bool) -> Option<Conversation> {
        let bytes = Bytes::from(bytes);
        let (head, rest): (Head, _) = postcard::take_from_bytes(&bytes).ok()?;
        let (mut state, length) = (bytes.slice_ref(rest), head.tokens.len());
        let checkpoints_max = self.window.map_or(0, |_| CHECKPOINTS_SAVED);
        // A follower may read these tokens, and an unknown one would fail its whole batch.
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

/// The most that postcard needs for a token.
const TOKEN_BYTES: usize = 5;
/// Room for the other numbers of a head.
const HEAD_BYTES: usize = 256;
