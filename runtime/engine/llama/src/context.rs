//! An owned llama.cpp context, using the C API directly. The bindings hide the context pointer,
//! which MTP heads and image input for split models need.
#![expect(unsafe_code, reason = "the C API of llama.cpp")]

use super::llama::{BatchToken, Fault, signed, wide};
use super::pool::Pool;
use super::read_ahead;
use llama_cpp_2::LlamaStateSeqFlags;
use llama_cpp_2::context::params::LlamaContextParams;
use llama_cpp_2::model::LlamaModel;
use llama_cpp_2::mtmd::{MtmdContext, MtmdInputChunks};
use llama_cpp_sys_2 as sys;
use std::num::NonZeroU32;
use std::ptr::{self, NonNull};

/// The pointer is valid until drop, which is all that most calls require. Not `Sync`, because
/// llama.cpp mutates a context even on reads.
#[derive(Debug)]
pub(super) struct Context {
    pointer: NonNull<sys::llama_context>,
    /// Maximum number of rows with logits per batch.
    outputs: usize,
    _pool: Option<Pool>,
}

// SAFETY: a context is not tied to the thread that created it.
unsafe impl Send for Context {}

impl Context {
    /// Returns `None` if the context does not fit in memory.
    pub(super) fn new(model: &'static LlamaModel, params: LlamaContextParams) -> Option<Self> {
        // SAFETY: there is no other context.
        unsafe { Self::beside(model, params, None) }
    }

    /// Like `new`, for an MTP head that reads its model's context.
    ///
    /// # Safety
    /// The new context must not compute after `other` is dropped.
    pub(super) unsafe fn beside(
        model: &'static LlamaModel,
        params: LlamaContextParams,
        other: Option<&Self>,
    ) -> Option<Self> {
        // SAFETY: this is the wrapper's only field, and the compiler checks that the sizes match.
        let mut params: sys::llama_context_params = unsafe { std::mem::transmute(params) };
        params.ctx_other = other.map_or(ptr::null_mut(), |it| it.pointer.as_ptr());
        // SAFETY: the model wraps this pointer, and lives as long as the process.
        let make = || unsafe { sys::llama_init_from_model(inner(model), params) };
        let pointer = NonNull::new(super::pages::sparsely(make))?;
        let pool = Pool::new(params.n_threads.max(params.n_threads_batch));
        if let Some(pool) = &pool {
            // SAFETY: `drop` frees the context before the pool is dropped.
            unsafe { pool.attach(pointer) };
        }
        Some(Self {
            pointer,
            outputs: NonZeroU32::new(params.n_outputs_max).map_or(usize::MAX, |it| wide(it.get())),
            _pool: pool,
        })
    }

    pub(super) const fn pointer(&self) -> NonNull<sys::llama_context> {
        self.pointer
    }

    pub(super) fn cells(&self) -> u32 {
        // SAFETY: the context is alive.
        unsafe { sys::llama_n_ctx(self.pointer.as_ptr()) }
    }

    /// Maximum tokens per decode call.
    pub(super) fn batch(&self) -> u32 {
        // SAFETY: the context is alive.
        unsafe { sys::llama_n_batch(self.pointer.as_ptr()) }
    }

    /// Maximum tokens computed in one micro-batch.
    pub(super) fn micro_batch(&self) -> u32 {
        // SAFETY: the context is alive.
        unsafe { sys::llama_n_ubatch(self.pointer.as_ptr()) }
    }

    /// Waits for the GPU.
    pub(super) fn synchronize(&mut self) {
        // SAFETY: the context is alive.
        unsafe { sys::llama_synchronize(self.pointer.as_ptr()) }
    }

    /// Decodes a batch of tokens into their sequences. Waits for the GPU, so that the caller can
    /// time the batch.
    pub(super) fn decode(
        &mut self,
        places: impl IntoIterator<Item = BatchToken>,
    ) -> Result<(), Fault> {
        let columns = |it: BatchToken| {
            (
                it.token,
                signed(it.position),
                signed(it.slot),
                i8::from(it.wanted),
            )
        };
        let (mut tokens, mut positions, mut slots, mut wanted): (Vec<_>, Vec<_>, Vec<_>, Vec<_>) =
            places.into_iter().map(columns).collect();
        if tokens.len() > self.batch() as usize {
            return Err(Fault::Failed("too many tokens for a batch".to_owned()));
        }
        if wanted.iter().filter(|it| **it != 0).count() > self.outputs {
            return Err(Fault::Failed("too many logits for a batch".to_owned()));
        }
        let mut sequences = Vec::from_iter(slots.iter_mut().map(ptr::from_mut));
        let mut counts = vec![1; tokens.len()];
        let batch = sys::llama_batch {
            n_tokens: signed(tokens.len()),
            token: tokens.as_mut_ptr(),
            embd: ptr::null_mut(),
            pos: positions.as_mut_ptr(),
            n_seq_id: counts.as_mut_ptr(),
            seq_id: sequences.as_mut_ptr(),
            logits: wanted.as_mut_ptr(),
        };
        // SAFETY: each array has one entry per token and outlives the call.
        let code = unsafe { sys::llama_decode(self.pointer.as_ptr(), batch) };
        self.synchronize();
        outcome(code, "the model's computation failed")
    }

    /// Evaluates an image and appends it to a sequence at `position`.
    pub(super) fn look(
        &mut self,
        (picture, projector): (&MtmdInputChunks, &mut MtmdContext),
        slot: usize,
        position: usize,
    ) -> Result<(), Fault> {
        let (batch, mut end) = (self.batch().cast_signed(), 0);
        // SAFETY: both wrap these pointers, and are borrowed during the call.
        let code = unsafe {
            sys::mtmd_helper_eval_chunks(
                inner(projector),
                self.pointer.as_ptr(),
                inner(picture),
                signed(position),
                signed(slot),
                batch,
                false,
                &raw mut end,
            )
        };
        outcome(code, "a picture could not be read")
    }

    /// The logits for a row of the last batch. Empty if they were not requested.
    pub(super) fn logits(&self, row: usize) -> &[f32] {
        // SAFETY: a row has one logit per vocabulary token. It stays valid until the next
        // computation, which borrows the context mutably.
        unsafe {
            let vocabulary =
                sys::llama_model_get_vocab(sys::llama_get_model(self.pointer.as_ptr()));
            let count = sys::llama_vocab_n_tokens(vocabulary).cast_unsigned();
            numbers(
                sys::llama_get_logits_ith(self.pointer.as_ptr(), signed(row)),
                count,
            )
        }
    }

    /// The first sequence's embedding or rank scores. Empty if the model does not pool.
    pub(super) fn pooled(&self) -> &[f32] {
        let context = self.pointer.as_ptr();
        // SAFETY: llama.h documents these lengths. The values live as long as logits do.
        unsafe {
            let model = sys::llama_get_model(context);
            let count = match sys::llama_pooling_type(context) {
                sys::LLAMA_POOLING_TYPE_RANK => sys::llama_model_n_cls_out(model),
                _ => sys::llama_model_n_embd_out(model).cast_unsigned(),
            };
            numbers(sys::llama_get_embeddings_seq(context, 0), count)
        }
    }

    fn memory(&self) -> sys::llama_memory_t {
        // SAFETY: the context is alive. The functions that take the result accept null.
        unsafe { sys::llama_get_memory(self.pointer.as_ptr()) }
    }

    /// Removes positions `from` onwards. Returns false if the model does not support that.
    pub(super) fn truncate(&mut self, slot: usize, from: usize) -> bool {
        // SAFETY: the memory belongs to this context.
        unsafe { sys::llama_memory_seq_rm(self.memory(), signed(slot), signed(from), -1) }
    }

    pub(super) fn clear(&mut self, slot: usize) {
        // SAFETY: the memory belongs to this context. Removing a whole sequence always succeeds.
        unsafe { sys::llama_memory_seq_rm(self.memory(), signed(slot), -1, -1) };
    }

    /// Shares the first `count` positions of a sequence with another one.
    pub(super) fn copy(&mut self, from: usize, to: usize, count: usize) {
        // SAFETY: the memory belongs to this context.
        unsafe {
            sys::llama_memory_seq_cp(self.memory(), signed(from), signed(to), 0, signed(count))
        }
    }

    /// Returns -1 if the sequence is empty.
    pub(super) fn first_position(&self, slot: usize) -> i32 {
        // SAFETY: the memory belongs to this context.
        unsafe { sys::llama_memory_seq_pos_min(self.memory(), signed(slot)) }
    }

    /// Returns -1 if the sequence is empty.
    pub(super) fn last_position(&self, slot: usize) -> i32 {
        // SAFETY: the memory belongs to this context.
        unsafe { sys::llama_memory_seq_pos_max(self.memory(), signed(slot)) }
    }

    pub(super) fn state_bytes(&self, slot: usize, flags: LlamaStateSeqFlags) -> usize {
        // SAFETY: the context is alive.
        unsafe {
            sys::llama_state_seq_get_size_ext(self.pointer.as_ptr(), signed(slot), flags.bits())
        }
    }

    pub(super) fn state(&self, slot: usize, flags: LlamaStateSeqFlags) -> Option<Vec<u8>> {
        read_ahead::during(|| self.copy_state(slot, flags)).0
    }

    pub(super) fn copy_state(&self, slot: usize, flags: LlamaStateSeqFlags) -> Option<Vec<u8>> {
        let mut state = vec![0; self.state_bytes(slot, flags)];
        let (to, room) = (state.as_mut_ptr(), state.len());
        // SAFETY: it writes at most `room` bytes.
        let written = unsafe {
            sys::llama_state_seq_get_data_ext(
                self.pointer.as_ptr(),
                to,
                room,
                signed(slot),
                flags.bits(),
            )
        };
        (written > 0 && written == room).then_some(state)
    }

    /// Restores a sequence from a state saved with the same model. Returns true on success.
    pub(super) fn set_state(
        &mut self,
        slot: usize,
        flags: LlamaStateSeqFlags,
        state: &[u8],
    ) -> bool {
        let (from, bytes) = (state.as_ptr(), state.len());
        // SAFETY: llama.cpp checks every size in the state against the slice and its own cache.
        // States from disk are authenticated, and `state_layout.rs` validates those from other
        // computers.
        unsafe {
            sys::llama_state_seq_set_data_ext(
                self.pointer.as_ptr(),
                from,
                bytes,
                signed(slot),
                flags.bits(),
            ) > 0
        }
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        // SAFETY: nothing else owns it.
        unsafe { sys::llama_free(self.pointer.as_ptr()) }
    }
}

/// Limits the rows with logits per batch; 0 means all. llama.cpp reserves one vocabulary-sized
/// buffer per row, and aborts if a batch requests more.
pub(super) fn with_outputs(params: LlamaContextParams, outputs: u32) -> LlamaContextParams {
    // SAFETY: this is the wrapper's only field, and the compiler checks that the sizes match.
    let mut raw: sys::llama_context_params = unsafe { std::mem::transmute(params) };
    raw.n_outputs_max = outputs;
    // SAFETY: as above.
    unsafe { std::mem::transmute::<sys::llama_context_params, LlamaContextParams>(raw) }
}

pub(super) fn outcome(code: i32, failure: &str) -> Result<(), Fault> {
    match code {
        0 => Ok(()),
        1 => Err(Fault::Full),
        _ => Err(Fault::Failed(format!("{failure}: error {code}"))),
    }
}

/// Extracts the raw pointer from one of the bindings' wrappers.
///
/// # Safety
/// The wrapper must have a field that points to a `T`. The size check rules out other fields.
pub(super) const unsafe fn inner<Wrapper, T>(wrapper: &Wrapper) -> *mut T {
    const { assert!(size_of::<Wrapper>() == size_of::<*mut T>()) };
    // SAFETY: that field fills the wrapper.
    unsafe { *ptr::from_ref(wrapper).cast() }
}

/// # Safety
/// `first` must be null or point to `count` values that do not change during `'a`.
const unsafe fn numbers<'a>(first: *const f32, count: u32) -> &'a [f32] {
    match first.is_null() {
        true => &[],
        // SAFETY: guaranteed by the caller.
        false => unsafe { std::slice::from_raw_parts(first, count as usize) },
    }
}
