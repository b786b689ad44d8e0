//! Has the CPU back end write a layer's values before its keys, as Vulkan and Metal do.
#![expect(
    unsafe_code,
    reason = "it patches ggml's private structure of a back end"
)]

use crate::graph::{mesh_set_callback, name};
use crate::llama::Llama;
use llama_cpp_sys_2 as sys;
use std::cell::Cell;
use std::ffi::c_void;

type Optimize = unsafe extern "C" fn(sys::ggml_backend_t, *mut sys::ggml_cgraph, *mut c_void);

/// The start of `ggml_backend` in `ggml-backend-impl.h`.
#[repr(C)]
struct Backend {
    guid_and_other_functions: [usize; 16],
    optimize: Option<Optimize>,
}

thread_local!(static SWAPS: Cell<usize> = const { Cell::new(0) });

pub(super) fn write_values_first(llama: &Llama) {
    // SAFETY: the context is idle, and its only back end is the CPU's.
    unsafe {
        let context = llama.context.pointer().as_ptr();
        let scheduler = mesh_set_callback(context, None, std::ptr::null_mut());
        let backend = sys::ggml_backend_sched_get_backend(scheduler, 0).cast::<Backend>();
        assert!((*backend).optimize.replace(swap).is_none());
    }
}

pub(super) fn take_swaps() -> usize {
    SWAPS.take()
}

unsafe extern "C" fn swap(_: sys::ggml_backend_t, graph: *mut sys::ggml_cgraph, _: *mut c_void) {
    // SAFETY: ggml lets a back end reorder the graph here. Only views lie between the two writes.
    unsafe {
        let count = sys::ggml_graph_n_nodes(graph) as usize;
        let nodes = std::slice::from_raw_parts_mut(sys::ggml_graph_nodes(graph), count);
        let mut keys = 0;
        for at in 0..count {
            if (*nodes[at]).op != sys::GGML_OP_SET_ROWS {
                continue;
            }
            let cache = name((*nodes[at]).view_src);
            if cache.starts_with("cache_k") {
                keys = at;
            } else if cache.starts_with("cache_v") {
                nodes[keys..=at].rotate_left(1);
                SWAPS.set(SWAPS.get() + 1);
            }
        }
    }
}
