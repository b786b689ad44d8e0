//! Commits a context's memory lazily.
//!
//! llama.cpp zeroes a new context's caches, which commits all their memory although most requests
//! use little of it. This module allocates them as fresh system pages, which are already zero and
//! use no memory until written.
//!
//! ggml has no public API for this. [`Buffer`] and [`BufferType`] mirror its private structures
//! (`ggml-backend-impl.h`) at the pinned version, and [`prepare`] checks their layout before
//! patching one.
#![expect(unsafe_code, reason = "it allocates buffers for llama.cpp")]

use llama_cpp_sys_2 as sys;
use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::ffi::c_void;
use std::ptr;
use std::sync::OnceLock;

pub(super) type Read =
    unsafe extern "C" fn(*mut Buffer, *const sys::ggml_tensor, *mut c_void, usize, usize);
pub(super) type Allocate = unsafe extern "C" fn(*mut BufferType, usize) -> *mut Buffer;

/// The leading fields of `ggml_backend_buffer_type`.
#[repr(C)]
pub(super) struct BufferType {
    get_name: *const c_void,
    pub(super) allocate: Allocate,
}

/// The leading fields of `ggml_backend_buffer`.
#[repr(C)]
pub(super) struct Buffer {
    free: Option<unsafe extern "C" fn(*mut Self)>,
    before: [*const c_void; 4],
    pub(super) read: Option<Read>,
    after: [*const c_void; 3],
    clear: unsafe extern "C" fn(*mut Self, u8),
    reset: *const c_void,
    pub(super) kind: *mut BufferType,
    /// The allocation. ggml rounds the address up to its alignment.
    memory: *mut u8,
    size: usize,
}

/// ggml's original CPU buffer allocator.
static ALLOCATE: OnceLock<Allocate> = OnceLock::new();

thread_local! {
    /// Whether this thread is creating a context. No computation runs during that time.
    static IS_MAKING: Cell<bool> = const { Cell::new(false) };
}

/// Replaces ggml's CPU buffer allocator. Call it before any thread uses llama.cpp.
pub(super) fn prepare() {
    // SAFETY: the type is a mutable static in ggml that no other thread reads yet. The probe is a
    // ggml buffer, which is larger than `Buffer`.
    unsafe {
        let kind = sys::ggml_backend_cpu_buffer_type();
        let probe = sys::ggml_backend_buft_alloc_buffer(kind, ALIGNMENT);
        let is_known = probe.cast::<Buffer>().as_ref().is_some_and(|buffer| {
            let base = sys::ggml_backend_buffer_get_base(probe);
            (buffer.kind, buffer.memory, buffer.size) == (kind.cast(), base.cast(), ALIGNMENT)
        });
        sys::ggml_backend_buffer_free(probe);
        let kind = kind.cast::<BufferType>();
        if is_known && ALLOCATE.set((*kind).allocate).is_ok() {
            (*kind).allocate = allocate;
        }
    }
}

/// Creates a context whose large buffers are committed only when written.
pub(super) fn sparsely<T>(make: impl FnOnce() -> T) -> T {
    IS_MAKING.set(true);
    let made = make();
    IS_MAKING.set(false);
    made
}

pub(super) fn is_making() -> bool {
    IS_MAKING.get()
}

fn layout(size: usize) -> Option<Layout> {
    // With a larger alignment, the standard library writes the zeros itself.
    Layout::from_size_align(size.checked_add(ALIGNMENT)?, 1).ok()
}

unsafe extern "C" fn allocate(kind: *mut BufferType, size: usize) -> *mut Buffer {
    let Some(layout) = layout(size).filter(|_| IS_MAKING.get() && size >= LARGE) else {
        // SAFETY: ggml's arguments are forwarded unchanged.
        return (ALLOCATE.get()).map_or(ptr::null_mut(), |usual| unsafe { usual(kind, size) });
    };
    // SAFETY: the layout is non-empty and has `size` bytes after its first aligned address.
    // `prepare` has checked the buffer's fields.
    unsafe {
        let memory = System.alloc_zeroed(layout);
        if memory.is_null() {
            return ptr::null_mut();
        }
        let base = memory.add(memory.align_offset(ALIGNMENT));
        let buffer = sys::ggml_backend_cpu_buffer_from_ptr(base.cast(), size).cast::<Buffer>();
        (*buffer).kind = kind;
        (*buffer).memory = memory;
        (*buffer).free = Some(free);
        (*buffer).clear = clear;
        buffer
    }
}

unsafe extern "C" fn clear(buffer: *mut Buffer, value: u8) {
    if value != 0 || !IS_MAKING.get() {
        // SAFETY: `allocate` created this buffer with `size` bytes from its base.
        unsafe {
            let base = sys::ggml_backend_buffer_get_base(buffer.cast());
            base.cast::<u8>().write_bytes(value, (*buffer).size);
        }
    }
}

unsafe extern "C" fn free(buffer: *mut Buffer) {
    // SAFETY: `allocate` created this buffer with this layout, and ggml frees it only once.
    unsafe {
        if let Some(layout) = layout((*buffer).size) {
            System.dealloc((*buffer).memory, layout);
        }
    }
}

/// ggml's `TENSOR_ALIGNMENT`.
const ALIGNMENT: usize = 32;
/// Smaller buffers are left to ggml, since they share pages with other allocations.
const LARGE: usize = 4 << 20;

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    const SIZE: usize = 256 << 20;

    /// The peak resident memory of this process, in bytes.
    fn peak() -> usize {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let (_, rest) = status.split_once("VmHWM:").unwrap();
        let kibibytes = rest.split_whitespace().next().unwrap();
        kibibytes.parse::<usize>().unwrap() << 10
    }

    #[test]
    fn new_cache_is_lazily_zeroed_and_clearable() {
        prepare();
        let before = peak();
        // SAFETY: llama.cpp's caches make the same calls, and all accesses are in bounds.
        unsafe {
            let buffer = sparsely(|| {
                let kind = sys::ggml_backend_cpu_buffer_type();
                let buffer = sys::ggml_backend_buft_alloc_buffer(kind, SIZE);
                sys::ggml_backend_buffer_clear(buffer, 0);
                buffer
            });
            assert!(peak() - before < SIZE / 8, "{} bytes", peak() - before);
            let last = sys::ggml_backend_buffer_get_base(buffer).cast::<u8>();
            let last = last.add(SIZE - 1);
            assert_eq!(last.replace(7), 0);
            sys::ggml_backend_buffer_clear(buffer, 0);
            assert_eq!(last.read(), 0);
            sys::ggml_backend_buffer_free(buffer);
        }
    }
}
