//! A context of llama.cpp, owned through the C API. The bindings hide the pointer of theirs, which
//! MTP heads and the pictures of split models need.
#![expect(unsafe_code, reason = "the C API of llama.cpp")]

use super::llama::{Fault, Place, signed, wide};
use super::pool::Pool;
use llama_cpp_2::LlamaStateSeqFlags;
use llama_cpp_2::context::params::LlamaContextParams;
use llama_cpp_2::model::LlamaModel;
use llama_cpp_2::mtmd::{MtmdContext, MtmdInputChunks};
use llama_cpp_sys_2 as sys;
use std::num::NonZeroU32;
use std::ptr::{self, NonNull};

/// The pointer is valid until this is dropped, which is all that most calls need. It is not `Sync`,
/// because llama.cpp changes a context even when it is only read.
#[derive(Debug)]
pub(super) struct Context {
    pointer: NonNull<sys::llama_context>,
    /// The rows of a batch that may have logits.
    outputs: usize,
    _pool: Option<Pool>,
}

// SAFETY: a context is not bound to the thread that made it.
unsafe impl Send for Context {}

impl Context {
    /// `None` if it does not fit in memory.
    pub(super) fn new(model: &'static LlamaModel, params: LlamaContextParams) -> Option<Self> {
        // SAFETY: there is no other context.
        unsafe { Self::beside(model, params, None) }
    }

    /// The same for an MTP head, which reads its model's context.
    ///
    /// # Safety
    /// It must not compute after `other` is dropped.
    pub(super) unsafe fn beside(
        model: &'static LlamaModel,
        params: LlamaContextParams,
        other: Option<&Self>,
    ) -> Option<Self> {
        // SAFETY: the wrapper has this one field, and the compiler checks that it has its size.
        let mut params: sys::llama_context_params = unsafe { std::mem::transmute(params) };
        params.ctx_other = other.map_or(ptr::null_mut(), |it| it.pointer.as_ptr());
        // SAFETY: the model wraps this pointer, and lives as long as the process.
        let make = || unsafe { sys::llama_init_from_model(inner(model), params) };
        let pointer = NonNull::new(super::pages::sparsely(make))?;
        let pool = Pool::new(params.n_threads.max(params.n_threads_batch));
        if let Some(pool) = &pool {
            // SAFETY: `drop` frees the context before its fields go.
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

    /// The most tokens of one call.
    pub(super) fn batch(&self) -> u32 {
        // SAFETY: the context is alive.
        unsafe { sys::llama_n_batch(self.pointer.as_ptr()) }
    }

    /// The most tokens that are computed together.
    pub(super) fn micro_batch(&self) -> u32 {
        // SAFETY: the context is alive.
        unsafe { sys::llama_n_ubatch(self.pointer.as_ptr()) }
    }

    /// Waits for the GPU.
    pub(super) fn synchronize(&mut self) {
        // SAFETY: the context is alive.
        unsafe { sys::llama_synchronize(self.pointer.as_ptr()) }
    }

    /// Reads tokens into their sequences. It returns when a GPU has finished too, so that its
    /// caller can tell how long a batch takes.
    pub(super) fn decode(&mut self, places: impl IntoIterator<Item = Place>) -> Result<(), Fault> {
        let columns = |it: Place| {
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
        // SAFETY: each array has an entry for each token, and outlives the call.
        let code = unsafe { sys::llama_decode(self.pointer.as_ptr(), batch) };
        self.synchronize();
        outcome(code, "the model's computation failed")
    }

    /// Reads a picture into a sequence that ends before this position.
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

    /// The logits of a row of the last batch; none if they were not wanted.
    pub(super) fn logits(&self, row: usize) -> &[f32] {
        // SAFETY: a row has one for each token of the vocabulary. They stay until the next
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

    /// The embedding or the scores of the first sequence; none if the model does not pool.
    pub(super) fn pooled(&self) -> &[f32] {
        let context = self.pointer.as_ptr();
        // SAFETY: llama.h gives these lengths. The numbers stay as logits do.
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

    /// Removes a sequence from a position on. Returns whether the model can do that.
    pub(super) fn truncate(&mut self, slot: usize, from: usize) -> bool {
        // SAFETY: the memory is this context's.
        unsafe { sys::llama_memory_seq_rm(self.memory(), signed(slot), signed(from), -1) }
    }

    pub(super) fn clear(&mut self, slot: usize) {
        // SAFETY: the memory is this context's. Removing a whole sequence always succeeds.
        unsafe { sys::llama_memory_seq_rm(self.memory(), signed(slot), -1, -1) };
    }

    /// Shares the first `count` positions of a sequence with another one.
    pub(super) fn copy(&mut self, from: usize, to: usize, count: usize) {
        // SAFETY: the memory is this context's.
        unsafe {
            sys::llama_memory_seq_cp(self.memory(), signed(from), signed(to), 0, signed(count))
        }
    }

    /// -1 if the sequence is empty.
    pub(super) fn first_position(&self, slot: usize) -> i32 {
        // SAFETY: the memory is this context's.
        unsafe { sys::llama_memory_seq_pos_min(self.memory(), signed(slot)) }
    }

    /// -1 if the sequence is empty.
    pub(super) fn last_position(&self, slot: usize) -> i32 {
        // SAFETY: the memory is this context's.
        unsafe { sys::llama_memory_seq_pos_max(self.memory(), signed(slot)) }
    }

    pub(super) fn state_bytes(&self, slot: usize, flags: LlamaStateSeqFlags) -> usize {
        // SAFETY: the context is alive.
        unsafe {
            sys::llama_state_seq_get_size_ext(self.pointer.as_ptr(), signed(slot), flags.bits())
        }
    }

    pub(super) fn state(&self, slot: usize, flags: LlamaStateSeqFlags) -> Option<Vec<u8>> {
        let mut state = vec![0; self.state_bytes(slot, flags)];
        let (to, room) = (state.as_mut_ptr(), state.len());
        // SAFETY: it writes at most so many bytes.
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

    /// Gives a sequence a state of the same model. Returns whether it fits.
    pub(super) fn set_state(
        &mut self,
        slot: usize,
        flags: LlamaStateSeqFlags,
        state: &[u8],
    ) -> bool {
        let (from, bytes) = (state.as_ptr(), state.len());
        // SAFETY: llama.cpp checks each size in it against the slice and against its own cache.
        // What comes from the disk is authenticated, and `state_layout.rs` has checked what comes
        // from another computer.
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

/// The same parameters with logits for at most so many rows of a batch, or for all with 0.
/// llama.cpp reserves a vocabulary's worth of memory for each, and aborts if a batch wants more.
pub(super) fn with_outputs(params: LlamaContextParams, outputs: u32) -> LlamaContextParams {
    // SAFETY: the wrapper has this one field, and the compiler checks that it has its size.
    let mut raw: sys::llama_context_params = unsafe { std::mem::transmute(params) };
    raw.n_outputs_max = outputs;
    // SAFETY: as above.
    unsafe { std::mem::transmute::<sys::llama_context_params, LlamaContextParams>(raw) }
}

/// The result of a computation that has returned this code.
pub(super) fn outcome(code: i32, failure: &str) -> Result<(), Fault> {
    match code {
        0 => Ok(()),
        1 => Err(Fault::Full),
        _ => Err(Fault::Failed(format!("{failure}: error {code}"))),
    }
}

/// The pointer in a wrapper of the bindings.
///
/// # Safety
/// The wrapper has a field that points to a `T`. Its size shows that it has no other.
pub(super) const unsafe fn inner<Wrapper, T>(wrapper: &Wrapper) -> *mut T {
    const { assert!(size_of::<Wrapper>() == size_of::<*mut T>()) };
    // SAFETY: that field fills the wrapper.
    unsafe { *ptr::from_ref(wrapper).cast() }
}

/// # Safety
/// `first` is null, or points to so many numbers that do not change during `'a`.
const unsafe fn numbers<'a>(first: *const f32, count: u32) -> &'a [f32] {
    match first.is_null() {
        true => &[],
        // SAFETY: the caller's promise.
        false => unsafe { std::slice::from_raw_parts(first, count as usize) },
    }
}
