//! Injects hidden states into a context and captures its output.
//!
//! llama.cpp calls back before and after each graph node. A [`Tap`] overwrites the looked-up
//! embeddings and reads the last layer's output, so every stage runs ordinary token batches.
//!
//! llama.cpp runs a hybrid model's batch as several graphs with interleaved sequences. Stages do
//! not use token ids, so for hybrids the ids identify each token's part of the batch.

use bytes::Bytes;
use llama_cpp_2::context::params::LlamaContextParams;
use llama_cpp_sys_2 as sys;
use platform::Locked;
use std::ffi::{CStr, c_void};
use std::ops::Range;
use std::ptr;
use std::sync::Mutex;

#[derive(Debug)]
pub(crate) struct Tap {
    /// The name of the last layer's output node, if it should be captured.
    last: Option<String>,
    /// Whether token ids are part indices.
    pub(crate) is_interleaved: bool,
    flow: Mutex<Flow>,
}

/// The input and output rows of one batch.
#[derive(Debug, Default)]
struct Flow {
    input: Bytes,
    count: usize,
    /// Each part's rows not yet consumed by a graph.
    parts: Vec<Range<usize>>,
    /// The indices of the consumed rows.
    order: Vec<usize>,
    /// The output rows, in the same order.
    output: Vec<u8>,
}

impl Tap {
    /// Creates a tap and the context parameters that install it. It captures the output of `layer`,
    /// if given.
    pub(crate) fn install(
        params: LlamaContextParams,
        layer: Option<u32>,
        is_interleaved: bool,
    ) -> (&'static Self, LlamaContextParams) {
        let tap: &'static Self = Box::leak(Box::new(Self {
            last: layer.map(|layer| format!("l_out-{layer}")),
            is_interleaved,
            flow: Mutex::default(),
        }));
        // SAFETY: this is the wrapper's only field, and the compiler checks that the sizes match.
        let mut raw: sys::llama_context_params = unsafe { std::mem::transmute(params) };
        raw.cb_eval = Some(on_node);
        raw.cb_eval_user_data = ptr::from_ref(tap).cast_mut().cast();
        // SAFETY: as above. The tap lives as long as the process and is thread-safe.
        (tap, unsafe {
            std::mem::transmute::<sys::llama_context_params, LlamaContextParams>(raw)
        })
    }

    /// Sets the next batch's input rows and the length of each part. A batch without parts supplies
    /// its own rows.
    pub(crate) fn feed(&self, input: Bytes, lengths: impl IntoIterator<Item = usize>) {
        let mut count = 0;
        let parts = lengths.into_iter().map(|length| {
            count += length;
            count - length..count
        });
        let parts = parts.collect();
        *self.flow.locked() = Flow {
            input,
            count,
            parts,
            ..Flow::default()
        };
    }

    /// Whether the batch consumed all rows. False if llama.cpp split it for lack of cache space.
    pub(crate) fn was_fed(&self) -> bool {
        let flow = self.flow.locked();
        flow.order.len() == flow.count
    }

    pub(crate) fn rows(&self) -> Bytes {
        let Flow { order, output, .. } = std::mem::take(&mut *self.flow.locked());
        if order.is_sorted() || output.is_empty() {
            return output.into();
        }
        let mut rows = Vec::from_iter(order.iter().zip(output.chunks(output.len() / order.len())));
        rows.sort_unstable_by_key(|(index, _)| **index);
        rows.into_iter().flat_map(|(_, row)| row).copied().collect()
    }
}

impl Flow {
    /// Takes `bytes` of graph input: the next rows of the given parts, or all rows if `None`.
    fn take(&mut self, bytes: usize, parts: Option<Vec<i32>>) -> Option<Bytes> {
        let each = self.input.len().checked_div(self.count)?;
        let Some(parts) = parts else {
            let is_whole = self.order.is_empty() && bytes == self.input.len();
            self.order.extend((0..self.count).filter(|_| is_whole));
            return is_whole.then(|| self.input.clone());
        };
        let next = |part: i32| self.parts.get_mut(usize::try_from(part).ok()?)?.next();
        let taken: Vec<usize> = parts.into_iter().map(next).collect::<Option<_>>()?;
        let rows = taken.iter().map(|at| &self.input[at * each..][..each]);
        let rows = Some(Vec::from_iter(rows).concat()).filter(|rows| rows.len() == bytes)?;
        self.order.extend(taken);
        Some(rows.into())
    }
}

/// The graph callback. With `asks`, returns whether to observe the node once computed. Otherwise
/// handles the computed node and returns whether to continue.
unsafe extern "C" fn on_node(node: *mut sys::ggml_tensor, asks: bool, tap: *mut c_void) -> bool {
    // SAFETY: `install` passed this pointer, and a node's name lives as long as the node.
    let (tap, name) = unsafe {
        (
            &*tap.cast::<Tap>(),
            CStr::from_ptr(sys::ggml_get_name(node)),
        )
    };
    // Gemma and Qwen 3.5 use different names for this node.
    let is_first = [c"embd", c"inp_scaled", c"model.input_embed"].contains(&name);
    if asks {
        return is_first || (tap.last.as_ref()).is_some_and(|it| it.as_bytes() == name.to_bytes());
    }
    let mut flow = tap.flow.locked();
    // SAFETY: the node has been computed, and each copy matches its size exactly.
    unsafe {
        let bytes = sys::ggml_nbytes(node);
        if !is_first {
            let before = flow.output.len();
            flow.output.resize(before + bytes, 0);
            let place = flow.output[before..].as_mut_ptr();
            sys::ggml_backend_tensor_get(node, place.cast(), 0, bytes);
        } else if let Some(rows) = flow.take(bytes, tap.is_interleaved.then(|| ids_of(&*node))) {
            sys::ggml_backend_tensor_set(node, rows.as_ptr().cast(), 0, bytes);
        }
    }
    true
}

/// The token ids that an embedding lookup node just used. Empty for other nodes.
unsafe fn ids_of(node: &sys::ggml_tensor) -> Vec<i32> {
    if node.op != sys::GGML_OP_GET_ROWS {
        return Vec::new();
    }
    // SAFETY: this node's second source holds 32-bit ids, and no later node has overwritten it.
    unsafe {
        let mut ids = vec![0_i32; sys::ggml_nbytes(node.src[1]) / 4];
        sys::ggml_backend_tensor_get(node.src[1], ids.as_mut_ptr().cast(), 0, ids.len() * 4);
        ids
    }
}
