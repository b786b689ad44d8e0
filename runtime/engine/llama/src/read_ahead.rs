//! Reads a sequence's state from a GPU in a few large transfers.
//!
//! llama.cpp makes one transfer for each run of cells and each tensor. Answers that ran side by
//! side alternate cell by cell, so that would be thousands, while the other answers wait. Like
//! `pages.rs`, this module patches ggml's private buffer structures.
#![expect(unsafe_code, reason = "it wraps functions of ggml's buffers")]

use super::pages::{Allocate, Buffer, BufferType, Read, is_making};
use llama_cpp_sys_2 as sys;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::c_void;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The functions that this module has replaced, by the address of their owner.
static ALLOCATORS: Mutex<BTreeMap<usize, Allocate>> = Mutex::new(BTreeMap::new());
static READERS: Mutex<BTreeMap<usize, Read>> = Mutex::new(BTreeMap::new());

/// A copy of a part of the tensor that was read last.
#[derive(Default)]
struct Window {
    tensor: usize,
    start: usize,
    bytes: Vec<u8>,
    counts: Counts,
}

/// The reads that llama.cpp has asked for, and the transfers that served them.
type Counts = (usize, usize);

thread_local! {
    /// Exists only while this thread copies a state, during which no tensor changes.
    static WINDOW: RefCell<Option<Window>> = const { RefCell::new(None) };
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Applies to the contexts that are created afterwards on these devices. Call it after a model has
/// loaded on them: Vulkan starts a device here otherwise, where nothing catches its exceptions.
pub(super) fn prepare(devices: &[usize]) {
    for at in devices {
        // SAFETY: the index is valid, and buffer types are mutable statics of their back ends.
        unsafe {
            let kind = sys::ggml_backend_dev_buffer_type(sys::ggml_backend_dev_get(*at));
            let kind = kind.cast::<BufferType>();
            let replace = || std::mem::replace(&mut (*kind).allocate, allocate);
            (locked(&ALLOCATORS).entry(kind.addr())).or_insert_with(replace);
        }
    }
}

/// Runs a call that only reads tensors.
pub(super) fn during<T>(copy: impl FnOnce() -> T) -> (T, Counts) {
    WINDOW.set(Some(Window::default()));
    (copy(), WINDOW.take().unwrap_or_default().counts)
}

unsafe extern "C" fn allocate(kind: *mut BufferType, size: usize) -> *mut Buffer {
    let usual = locked(&ALLOCATORS).get(&kind.addr()).copied();
    // SAFETY: ggml's arguments are forwarded unchanged, and the result is a ggml buffer or null.
    unsafe {
        let buffer = usual.map_or(std::ptr::null_mut(), |usual| usual(kind, size));
        let own = buffer.as_mut().filter(|it| is_making() && it.kind == kind);
        if let Some(usual) = own.and_then(|it| it.read.as_mut()) {
            locked(&READERS).insert(buffer.addr(), std::mem::replace(usual, read));
        }
        buffer
    }
}

unsafe extern "C" fn read(
    buffer: *mut Buffer,
    tensor: *const sys::ggml_tensor,
    to: *mut c_void,
    offset: usize,
    size: usize,
) {
    let Some(usual) = locked(&READERS).get(&buffer.addr()).copied() else {
        return;
    };
    // SAFETY: ggml has checked that the range is within the tensor, and the window ends with it.
    WINDOW.with_borrow_mut(|window| unsafe {
        let Some(window) = window else {
            return usual(buffer, tensor, to, offset, size);
        };
        window.counts.0 += 1;
        // A sequence that ran alone has one run in each tensor, which needs no window.
        let is_first = std::mem::replace(&mut window.tensor, tensor.addr()) != tensor.addr();
        if is_first || size >= WINDOW_BYTES {
            window.bytes.clear();
            window.counts.1 += 1;
            return usual(buffer, tensor, to, offset, size);
        }
        if offset < window.start || offset + size > window.start + window.bytes.len() {
            let length = WINDOW_BYTES.min(sys::ggml_nbytes(tensor) - offset);
            window.bytes.resize(length, 0);
            (window.start, window.counts.1) = (offset, window.counts.1 + 1);
            usual(
                buffer,
                tensor,
                window.bytes.as_mut_ptr().cast(),
                offset,
                length,
            );
        }
        let from = &window.bytes[offset - window.start..][..size];
        (to.cast::<u8>()).copy_from_nonoverlapping(from.as_ptr(), size);
    });
}

/// PCIe moves this much in about the time of five small transfers.
const WINDOW_BYTES: usize = 1 << 20;
