//! Multi-token prediction (MTP) layers. Given the model's hidden state at one token and the next
//! token, they predict the token after that and a new hidden state.
//!
//! llama.cpp's driver (`common/speculative.h`) runs them on every token and always drafts a fixed
//! number. Here hidden states are queued until a draft is needed, so an unprofitable head costs
//! nothing.
#![expect(unsafe_code, reason = "the C API of llama.cpp")]

use super::{DRAFT_BATCH, Drafter};
use crate::context::Context;
use crate::job::Running;
use crate::llama::{Llama, signed, wide};
use llama_cpp_2::context::params::{LlamaContextParams, LlamaContextType};
use llama_cpp_2::model::LlamaModel;
use llama_cpp_sys_2 as sys;
use models::config::rooms::GUESSED_ANSWERS;
use std::collections::{BTreeMap, VecDeque};
use std::ptr::{self, NonNull};

/// The most hidden states queued per job: 20 MiB for a wide model. Each summarises the text before
/// it, so older ones can be dropped.
const BACKLOG_MAX: usize = 1_024;

unsafe extern "C" {
    fn mesh_keep_hidden(context: *mut sys::llama_context);
    fn mesh_hidden(context: *mut sys::llama_context, row: i32) -> *const f32;
}

type Pointer = NonNull<sys::llama_context>;

pub(super) struct Head {
    context: Context,
    /// The head's context and the model's, which live as long as the process.
    own: Pointer,
    model: Pointer,
    /// The hidden state dimension.
    width: usize,
    /// Whether the head shares the model's KV cache, and so never needs to catch up.
    shares_cache: bool,
    /// Keyed by job slot, which is also the head's sequence id.
    backlogs: BTreeMap<usize, Backlog>,
    /// The hidden state after the last draft token.
    hidden: Vec<f32>,
}

/// The model's hidden states that the head has yet to process.
#[derive(Debug, Default)]
struct Backlog {
    /// The token index of the first state.
    first: usize,
    states: VecDeque<Vec<f32>>,
}

impl Head {
    pub(super) fn new(
        head: &'static LlamaModel,
        params: LlamaContextParams,
        model: &Llama,
        shares_cache: bool,
    ) -> Result<Self, String> {
        if head.n_embd_out() != model.model.n_embd_out() {
            return Err("it was made for a model of another size".to_owned());
        }
        let params = params.with_context_type(LlamaContextType::Mtp);
        // SAFETY: the model's context lives as long as the process.
        let context = unsafe { Context::beside(head, params, Some(&model.context)) };
        let context = context.ok_or("llama.cpp could not create a context for it")?;
        let width = usize::try_from(head.n_embd_out()).unwrap_or(0);
        let mut head = Self {
            own: context.pointer(),
            model: model.context.pointer(),
            context,
            width,
            shares_cache,
            backlogs: BTreeMap::new(),
            hidden: Vec::new(),
        };
        // SAFETY: both contexts are alive, and only this thread uses them.
        unsafe {
            mesh_keep_hidden(head.own.as_ptr());
            mesh_keep_hidden(head.model.as_ptr());
        }
        let is_computed = head.read(0, 0, &[0], &vec![0.0; width]).is_some();
        head.forget_from(0, 0);
        is_computed
            .then_some(head)
            .ok_or_else(|| "it failed to run".to_owned())
    }

    /// The hidden state in a row of a context's last batch.
    fn hidden_of(&self, context: Pointer, row: usize) -> Option<Vec<f32>> {
        // SAFETY: the context is alive. It returns null, or a row of its model's width, which is
        // copied before the context is used again.
        unsafe {
            let state = NonNull::new(mesh_hidden(context.as_ptr(), signed(row)).cast_mut())?;
            Some(std::slice::from_raw_parts(state.as_ptr(), self.width).to_vec())
        }
    }

    /// Evaluates tokens from `position`, each with the previous token's hidden state. Returns the
    /// row of the last token's logits.
    fn read(
        &mut self,
        slot: usize,
        position: usize,
        tokens: &[i32],
        states: &[f32],
    ) -> Option<usize> {
        let last = tokens.len().checked_sub(1)?;
        if tokens.len() > DRAFT_BATCH || states.len() != tokens.len() * self.width {
            return None;
        }
        let mut sequence = signed(slot);
        let mut positions: Vec<i32> = (position..).take(tokens.len()).map(signed).collect();
        let mut counts = vec![1; tokens.len()];
        let mut sequences = vec![&raw mut sequence; tokens.len()];
        let batch = sys::llama_batch {
            n_tokens: signed(tokens.len()),
            token: tokens.as_ptr().cast_mut(),
            embd: states.as_ptr().cast_mut(),
            pos: positions.as_mut_ptr(),
            n_seq_id: counts.as_mut_ptr(),
            seq_id: sequences.as_mut_ptr(),
            // Only the last token has logits.
            logits: ptr::null_mut(),
        };
        // SAFETY: each array has an entry for each token and outlives the call, which only reads.
        if unsafe { sys::llama_decode(self.own.as_ptr(), batch) } != 0 {
            // The cache is most likely full. Clear it and continue from the next hidden states.
            Vec::from_iter(self.backlogs.keys().copied())
                .into_iter()
                .for_each(|it| self.forget_from(it, 0));
            return None;
        }
        Some(last)
    }

    fn forget_from(&mut self, slot: usize, position: usize) {
        if !self.shares_cache {
            // The head has no recurrent layers, so truncation always succeeds.
            self.context.truncate(slot, position);
        }
    }

    /// Evaluates the oldest states in a job's backlog.
    fn read_backlog(&mut self, job: &Running, count: usize) -> Option<usize> {
        let slot = job.slot?;
        let backlog = self.backlogs.get_mut(&slot)?;
        let from = backlog.first + 1;
        let tokens = job.tokens.get(from..from + count)?;
        let states: Vec<f32> = backlog.states.drain(..count).flatten().collect();
        backlog.first += count;
        self.read(slot, job.pictures.position(from), tokens, &states)
    }
}

impl Drafter for Head {
    fn lag(&mut self, job: &Running) -> Option<usize> {
        let backlog = self.backlogs.get(&job.slot?)?;
        let count = backlog.states.len();
        (count > 0 && backlog.first + count == job.read).then_some(count)
    }

    fn catch_up(&mut self, job: &Running) -> usize {
        let count = self.lag(job).map_or(0, |lag| (lag - 1).min(DRAFT_BATCH));
        self.read_backlog(job, count);
        self.context.synchronize();
        count
    }

    fn logits(&mut self, job: &Running, guesses: &[i32]) -> Option<&[f32]> {
        let row = match guesses.last() {
            None => {
                let lag = self.lag(job)?;
                self.read_backlog(job, lag)?
            }
            Some(guess) => {
                let ahead = if self.shares_cache { 0 } else { guesses.len() };
                let position = job.pictures.position(job.read) + ahead;
                let hidden = std::mem::take(&mut self.hidden);
                self.read(job.slot?, position, &[*guess], &hidden)?
            }
        };
        self.hidden = self.hidden_of(self.own, row)?;
        Some(self.context.logits(row)).filter(|it| !it.is_empty())
    }

    fn finish(&mut self, job: &Running) {
        if let Some(slot) = job.slot {
            self.forget_from(slot, job.pictures.position(job.read) + 1);
        }
    }

    fn on_read(&mut self, job: &Running, from: usize, row: usize) {
        let Some(slot) = job.slot else { return };
        let known = self.backlogs.remove(&slot);
        if known.is_none() && self.backlogs.len() >= wide(GUESSED_ANSWERS) {
            return;
        }
        let rows = row..row + job.read.saturating_sub(from);
        let states = rows.map_while(|row| self.hidden_of(self.model, row));
        let known = known.filter(|it| it.first + it.states.len() == from);
        let has_gap = known.is_none();
        let mut backlog = known.unwrap_or_else(|| Backlog {
            first: from,
            ..Backlog::default()
        });
        backlog.states.extend(states);
        let most = if self.shares_cache { 1 } else { BACKLOG_MAX };
        let dropped = backlog.states.len().saturating_sub(most);
        backlog.states.drain(..dropped);
        backlog.first += dropped;
        // llama.cpp does not allow gaps in a sequence.
        if has_gap || dropped > 0 {
            self.forget_from(slot, 0);
        }
        self.backlogs.insert(slot, backlog);
    }

    fn release(&mut self, job: &Running) {
        if let Some(slot) = job.slot {
            self.backlogs.remove(&slot);
            self.forget_from(slot, 0);
        }
    }
}
