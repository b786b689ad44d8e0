//! The way of rows into a context, and out of it.
//!
//! llama.cpp calls back before and after each node of its graph. A [`Tap`] replaces the embeddings
//! that it has looked up, and reads the result of the last layer. So all stages compute ordinary
//! batches of tokens.
//!
//! llama.cpp computes a hybrid's batch in several graphs, with the sequences interleaved. Since no
//! stage uses its token ids, a hybrid's say which part of the batch each token is of.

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
    /// The name of the last layer's result, if that is wanted.
    last: Option<String>,
    /// Whether token ids are the indexes of parts.
    pub(crate) is_interleaved: bool,
    flow: Mutex<Flow>,
}

/// The rows of one batch.
#[derive(Debug, Default)]
struct Flow {
    input: Bytes,
    count: usize,
    /// The rows of each part that no graph has taken yet.
    parts: Vec<Range<usize>>,
    /// The index of each row that was taken.
    order: Vec<usize>,
    /// The results, in that order.
    output: Vec<u8>,
}

impl Tap {
    /// A tap for the context that is made with the returned parameters. It reads the result of this
    /// layer, if any.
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
        // SAFETY: the wrapper has this one field, and the compiler checks that it has its size.
        let mut raw: sys::llama_context_params = unsafe { std::mem::transmute(params) };
        raw.cb_eval = Some(on_node);
        raw.cb_eval_user_data = ptr::from_ref(tap).cast_mut().cast();
        // SAFETY: as above. The tap lives as long as the process, and may be used by all threads.
        (tap, unsafe {
            std::mem::transmute::<sys::llama_context_params, LlamaContextParams>(raw)
        })
    }

    /// Has the next batch begin with these rows. Its parts have so many tokens each. A batch
    /// without parts brings its own rows.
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

    /// Whether the batch has taken all rows. It does not if llama.cpp has cut it for lack of room.
    pub(crate) fn was_fed(&self) -> bool {
        let flow = self.flow.locked();
        flow.order.len() == flow.count
    }

    /// The rows that the last batch has ended with.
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
    /// The input of a graph of so many bytes: the next rows of these parts, or else all.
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

/// With `asks`, returns whether it wants to see a node once that is computed. Otherwise it is shown
/// the node, and returns whether the computation goes on.
unsafe extern "C" fn on_node(node: *mut sys::ggml_tensor, asks: bool, tap: *mut c_void) -> bool {
    // SAFETY: `install` has given this pointer, and a node has a name as long as it lives.
    let (tap, name) = unsafe {
        (
            &*tap.cast::<Tap>(),
            CStr::from_ptr(sys::ggml_get_name(node)),
        )
    };
    // Gemma and Qwen 3.5 give the same node other names.
    let is_first = [c"embd", c"inp_scaled", c"model.input_embed"].contains(&name);
    if asks {
        return is_first || (tap.last.as_ref()).is_some_and(|it| it.as_bytes() == name.to_bytes());
    }
    let mut flow = tap.flow.locked();
    // SAFETY: the node is computed, and each copy has exactly its bytes.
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

/// The token ids whose embeddings a node has just looked up; none if it is of another kind.
unsafe fn ids_of(node: &sys::ggml_tensor) -> Vec<i32> {
    if node.op != sys::GGML_OP_GET_ROWS {
        return Vec::new();
    }
    // SAFETY: the second source of such a node holds numbers of 32 bits, and no later node has
    // been computed in its place.
    unsafe {
        let mut ids = vec![0_i32; sys::ggml_nbytes(node.src[1]) / 4];
        sys::ggml_backend_tensor_get(node.src[1], ids.as_mut_ptr().cast(), 0, ids.len() * 4);
        ids
    }
}
