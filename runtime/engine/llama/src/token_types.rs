//! Tells a BERT reranker which tokens belong to the document.
//!
//! BERT adds one embedding to a query's tokens, and another to a document's. llama.cpp adds the
//! first to all of them, so the difference is added here, before the first layer.
#![expect(unsafe_code, reason = "the graph callback of ggml")]

use crate::context::inner;
use crate::graph::{self, Node, Watcher, floats, name};
use crate::llama::{BatchToken, Fault, Llama};
use llama_cpp_sys_2 as sys;

unsafe extern "C" {
    /// Returns null if the model has no such table.
    fn mesh_token_types(model: *const sys::llama_model) -> Node;
}

/// Evaluates a query and a document.
pub(super) fn decode(llama: &mut Llama, batch: &[BatchToken]) -> Result<(), Fault> {
    let vocab = llama.model.vocab();
    // SAFETY: the model wraps this pointer, and its tensors live as long as the process.
    let table = unsafe { mesh_token_types(inner(llama.model)).as_mut() };
    // SAFETY: as above. The bindings' own function knows no word pieces.
    let kind = unsafe { sys::llama_vocab_type(sys::llama_model_get_vocab(inner(llama.model))) };
    // RoBERTa's tokenisers give all tokens the first type, even if the table has two.
    let table = table.filter(|it| it.ne[1] > 1 && kind == sys::LLAMA_VOCAB_TYPE_WPM);
    let separator = batch.iter().position(|it| it.token == vocab.sep().0);
    let Some((table, separator)) = table.zip(separator) else {
        return llama.decode(batch);
    };
    let unsupported = || Fault::Failed("this reranker's token types are not supported".to_owned());
    let width = table.ne[0] as usize;
    // SAFETY: as above.
    let types = unsafe { floats(table) }.ok_or_else(unsupported)?;
    let difference = types.iter().zip(&types[width..]).take(width);
    let mut watcher = TokenTypes {
        difference: difference
            .map(|(query, document)| document - query)
            .collect(),
        document: separator + 1,
        is_applied: false,
    };
    graph::decode(llama, batch, &mut watcher)?;
    watcher.is_applied.then_some(()).ok_or_else(unsupported)
}

#[derive(Debug)]
struct TokenTypes {
    difference: Vec<f32>,
    /// The position of the document's first token.
    document: usize,
    is_applied: bool,
}

impl Watcher for TokenTypes {
    unsafe fn before(&mut self, node: Node) -> bool {
        // SAFETY: the node belongs to the running graph.
        unsafe { (*node).op == sys::GGML_OP_ADD && name(node) == "inp_embd" }
    }

    unsafe fn after(&mut self, node: Node) -> bool {
        // SAFETY: the node has just been computed.
        let Some(mut rows) = (unsafe { floats(node) }) else {
            return true;
        };
        for row in rows.chunks_mut(self.difference.len()).skip(self.document) {
            (row.iter_mut().zip(&self.difference)).for_each(|(it, more)| *it += more);
        }
        // SAFETY: the rows have the node's size.
        unsafe { sys::ggml_backend_tensor_set(node, rows.as_ptr().cast(), 0, size_of_val(&*rows)) };
        self.is_applied = true;
        true
    }
}
