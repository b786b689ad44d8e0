//! Watches the nodes of a batch's graph while ggml computes it.
#![expect(unsafe_code, reason = "the graph callback of ggml")]

use crate::llama::{BatchToken, Fault, Llama};
use llama_cpp_sys_2 as sys;
use std::ffi::{CStr, c_void};
use std::ptr;

unsafe extern "C" {
    /// Returns the context's scheduler.
    pub(super) fn mesh_set_callback(
        context: *mut sys::llama_context,
        callback: sys::ggml_backend_sched_eval_callback,
        data: *mut c_void,
    ) -> sys::ggml_backend_sched_t;
}

pub(super) type Node = *mut sys::ggml_tensor;

/// Every `node` belongs to the running graph.
pub(super) trait Watcher {
    /// Whether the graph must pause after this node.
    unsafe fn before(&mut self, node: Node) -> bool;

    /// The graph has paused after this node. Returns whether it should continue.
    unsafe fn after(&mut self, node: Node) -> bool;
}

pub(super) fn decode<W: Watcher>(
    llama: &mut Llama,
    batch: &[BatchToken],
    watcher: &mut W,
) -> Result<(), Fault> {
    let context = llama.context.pointer().as_ptr();
    // SAFETY: the callback runs on this thread, and is removed while the watcher is still borrowed.
    unsafe {
        mesh_set_callback(context, Some(on_node::<W>), ptr::from_mut(watcher).cast());
        let decoded = llama.decode(batch);
        mesh_set_callback(context, None, ptr::null_mut());
        decoded
    }
}

unsafe extern "C" fn on_node<W: Watcher>(node: Node, asks: bool, watcher: *mut c_void) -> bool {
    // SAFETY: `decode` passed this pointer, and ggml passes a node of the running graph.
    unsafe {
        let watcher = &mut *watcher.cast::<W>();
        match asks {
            true => watcher.before(node),
            false => watcher.after(node),
        }
    }
}

/// # Safety
/// The tensor must outlive the name.
pub(super) unsafe fn name<'a>(tensor: Node) -> &'a str {
    // SAFETY: ggml terminates every name.
    let name = unsafe { CStr::from_ptr(sys::ggml_get_name(tensor)) };
    name.to_str().unwrap_or_default()
}

/// A copy of a tensor, if it holds contiguous 32-bit floats.
///
/// # Safety
/// The tensor must be allocated.
pub(super) unsafe fn floats(tensor: Node) -> Option<Vec<f32>> {
    // SAFETY: the buffer has the tensor's size.
    unsafe {
        ((*tensor).type_ == sys::GGML_TYPE_F32 && sys::ggml_is_contiguous(tensor)).then(|| {
            let bytes = sys::ggml_nbytes(tensor);
            let mut numbers = vec![0.0; bytes / size_of::<f32>()];
            sys::ggml_backend_tensor_get(tensor, numbers.as_mut_ptr().cast(), 0, bytes);
            numbers
        })
    }
}
