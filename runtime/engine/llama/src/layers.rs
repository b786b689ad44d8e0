//! Computes a range of a whole model's layers, for a prefill that several computers share.
//!
//! ggml skips graph nodes that lack a flag, and its callback sees each node first. The layers that
//! another computer has computed are skipped, and their cache writes and output are copied in. A
//! helper stops after its last layer, and copies the same out.
#![expect(unsafe_code, reason = "the graph callback of ggml")]

mod layout;

use crate::llama::{BatchToken, Fault, Llama, wide};
use layout::{F32, Write};
use llama_cpp_sys_2 as sys;
use std::collections::BTreeSet;
use std::ffi::{CStr, c_void};
use std::ops::Range;
use std::ptr;

pub(super) use layout::Layout;

unsafe extern "C" {
    fn mesh_set_callback(
        context: *mut sys::llama_context,
        callback: sys::ggml_backend_sched_eval_callback,
        data: *mut c_void,
    );
}

type Node = *mut sys::ggml_tensor;

/// The layers to compute for a batch.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Layers<'a> {
    /// The number of layers to skip, and their results, which [`Layout::check`] has accepted.
    pub(super) after: Option<(u32, &'a [u8])>,
    /// The number of layers after which a helper stops.
    pub(super) until: Option<u32>,
}

/// Evaluates one sequence's batch. Returns a helper's results. After a failure the caller must
/// truncate the sequence.
pub(super) fn decode(
    llama: &mut Llama,
    batch: &[BatchToken],
    layers: Layers<'_>,
    layout: &Layout,
) -> Result<Vec<u8>, Fault> {
    Ok(run(llama, batch, layers, Some(layout))?.output)
}

/// Evaluates all layers, and returns what they write.
pub(super) fn learn(llama: &mut Llama, batch: &[BatchToken]) -> Result<Layout, Fault> {
    Ok(run(llama, batch, Layers::default(), None)?.seen)
}

fn run<'a>(
    llama: &mut Llama,
    batch: &[BatchToken],
    layers: Layers<'a>,
    expected: Option<&'a Layout>,
) -> Result<Tap<'a>, Fault> {
    let (from, input) = layers.after.unwrap_or_default();
    let mut tap = Tap {
        from,
        until: layers.until,
        input: input.get(size_of::<u32>()..).unwrap_or_default(),
        expected,
        tokens: batch.len(),
        slots: wide(llama.params.n_seq_max()),
        ..Tap::default()
    };
    if let Some((until, layout)) = layers.until.zip(expected) {
        tap.output.reserve_exact(layout.bytes(until, batch.len()));
        tap.output.extend(until.to_le_bytes());
    }
    let context = llama.context.pointer().as_ptr();
    // SAFETY: the callback runs on this thread and is removed before the tap moves. llama.cpp keeps
    // the graph's nodes for the next batch.
    let decoded = unsafe {
        mesh_set_callback(context, Some(on_node), (&raw mut tap).cast());
        let decoded = llama.decode(batch);
        mesh_set_callback(context, None, ptr::null_mut());
        tap.restore_flags();
        decoded
    };
    decoded?;
    let is_complete = tap.input.is_empty() && tap.is_over == tap.until.is_some();
    match is_complete && !tap.is_broken {
        true => Ok(tap),
        false => Err(Fault::Failed(
            "this model's layers cannot be divided".to_owned(),
        )),
    }
}

#[derive(Debug, Default)]
struct Tap<'a> {
    from: u32,
    until: Option<u32>,
    /// The rest of the earlier layers' results.
    input: &'a [u8],
    output: Vec<u8>,
    expected: Option<&'a Layout>,
    /// The layers and writes that the graph has had so far.
    seen: Layout,
    tokens: usize,
    /// The number of sequences. A recurrent cache's further rows are snapshots for drafts.
    slots: usize,
    /// The nodes whose values are undefined, by address.
    skipped: BTreeSet<usize>,
    /// The nodes whose flag has to be restored, since llama.cpp reuses graphs.
    cleared: Vec<Node>,
    /// What to do once the graph has run up to the last node.
    next: Option<Action>,
    is_over: bool,
    is_broken: bool,
}

#[derive(Clone, Copy, Debug)]
enum Action {
    Write(Write),
    /// Transfer the output of this many layers.
    Output(u32),
    Stop,
}

unsafe extern "C" fn on_node(node: Node, asks: bool, tap: *mut c_void) -> bool {
    // SAFETY: `run` passed this pointer, and ggml passes a node of the running graph.
    unsafe {
        let tap = &mut *tap.cast::<Tap<'_>>();
        if asks {
            tap.next = tap.before(node);
            tap.next.is_some()
        } else {
            tap.after(node)
        }
    }
}

/// Every `node` must belong to the running graph.
impl Tap<'_> {
    /// Decides whether a node is computed, and whether the graph must pause after it.
    unsafe fn before(&mut self, node: Node) -> Option<Action> {
        // SAFETY: the node and its sources are alive.
        unsafe {
            let (layer, sources) = (self.seen.layers, (*node).src);
            let sources = || sources.iter().filter(|it| !it.is_null());
            let is_undefined = sources().any(|it| self.skipped.contains(&it.addr()));
            let (write, is_replayed) = (self.write_of(node), layer < self.from);
            let known = (self.expected).map(|it| it.writes.get(self.seen.writes.len()).copied());
            let is_unexpected = write.is_some() && known.is_some_and(|it| it != write);
            self.is_broken |= !self.is_over && (is_unexpected || is_undefined && !is_replayed);
            if self.is_over || self.is_broken {
                self.clear_flag(node);
                return Some(Action::Stop);
            }
            let is_output = name(node)
                .strip_prefix("l_out-")
                .and_then(|it| it.parse().ok())
                == Some(layer);
            // Masks and positions use no layer's weights, and later layers still need them.
            let is_layer = is_undefined || sources().any(|it| name(*it).contains("blk."));
            if is_replayed && (is_layer || is_output || write.is_some()) {
                self.clear_flag(node);
                if !is_output || layer + 1 < self.from {
                    self.skipped.insert(node.addr());
                }
            }
            if is_output {
                return self.on_output(node);
            }
            self.seen.writes.extend(write);
            write
                .filter(|_| is_replayed || self.until.is_some())
                .map(Action::Write)
        }
    }

    unsafe fn on_output(&mut self, node: Node) -> Option<Action> {
        // SAFETY: the node is alive.
        let (bytes, is_plain) = unsafe {
            let is_plain = sys::ggml_is_contiguous(node) && kind(node) == F32;
            (sys::ggml_nbytes(node), is_plain)
        };
        if self.seen.layers == 0 {
            self.seen.hidden = bytes / self.tokens;
        }
        self.seen.layers += 1;
        let layers = self.seen.layers;
        self.is_over = self.until == Some(layers);
        if layers != self.from && !self.is_over {
            return None;
        }
        let is_expected = self
            .expected
            .is_some_and(|it| it.hidden * self.tokens == bytes);
        self.is_broken |= !(is_plain && is_expected);
        Some(Action::Output(layers))
    }

    /// Describes a node that writes this batch's tokens or state to the cache.
    unsafe fn write_of(&self, node: Node) -> Option<Write> {
        // SAFETY: the node and the tensor that it views are alive.
        unsafe {
            let (cache, is_state) = ((*node).view_src, (*node).op == sys::GGML_OP_CPY);
            if !(is_state || (*node).op == sys::GGML_OP_SET_ROWS) || cache.is_null() {
                return None;
            }
            let row = (*cache).nb[1];
            let is_write = name(cache).starts_with("cache_")
                && sys::ggml_nelements(node) > 0
                && !(is_state && (*node).view_offs >= self.slots * row);
            is_write.then(|| Write {
                layer: self.seen.layers,
                kind: kind(cache),
                row,
                is_state,
            })
        }
    }

    /// Returns whether the graph should continue.
    unsafe fn after(&mut self, node: Node) -> bool {
        // SAFETY: the graph has run up to this node, and no later one has reused its memory.
        unsafe {
            self.restore_flags();
            match self.next.take().filter(|_| !self.is_broken) {
                Some(Action::Write(write)) => {
                    let (is_in, is_out) = (write.layer < self.from, self.until.is_some());
                    let places = self.places(node, write);
                    self.is_broken |= places.is_empty();
                    for place in places {
                        self.transfer((*node).view_src, place, is_in, is_out);
                    }
                }
                Some(Action::Output(layers)) => {
                    let place = 0..sys::ggml_nbytes(node);
                    self.transfer(node, place, layers == self.from, self.is_over);
                }
                Some(Action::Stop) | None => return false,
            }
        }
        true
    }

    /// The byte ranges of the cache that a write covers. Empty if it has an unknown form.
    unsafe fn places(&self, node: Node, write: Write) -> Vec<Range<usize>> {
        // SAFETY: the second source of SET_ROWS holds row numbers, which are checked to be 64-bit.
        unsafe {
            let (first, indices) = ((*node).view_offs, (*node).src[1]);
            let mut rows = vec![0_u64; if write.is_state { 1 } else { self.tokens }];
            if !write.is_state {
                if (*indices).type_ != sys::GGML_TYPE_I64
                    || sys::ggml_nbytes(indices) != 8 * rows.len()
                {
                    return Vec::new();
                }
                sys::ggml_backend_tensor_get(indices, rows.as_mut_ptr().cast(), 0, 8 * rows.len());
            }
            let place = |run: &[u64]| {
                let start = first + run[0] as usize * write.row;
                start..start + run.len() * write.row
            };
            rows.chunk_by(|one, next| one + 1 == *next)
                .map(place)
                .collect()
        }
    }

    /// Fills a part of a tensor from the input, appends it to the output, or both.
    unsafe fn transfer(&mut self, tensor: Node, place: Range<usize>, is_in: bool, is_out: bool) {
        let (start, length) = (place.start, place.len());
        // SAFETY: the range is within the tensor, and each buffer has its length.
        unsafe {
            if place.end > sys::ggml_nbytes(tensor) || is_in && self.input.len() < length {
                self.is_broken = true;
            } else if is_in {
                let bytes;
                (bytes, self.input) = self.input.split_at(length);
                sys::ggml_backend_tensor_set(tensor, bytes.as_ptr().cast(), start, length);
                self.output
                    .extend_from_slice(if is_out { bytes } else { &[] });
            } else {
                let before = self.output.len();
                self.output.resize(before + length, 0);
                let to = self.output[before..].as_mut_ptr();
                sys::ggml_backend_tensor_get(tensor, to.cast(), start, length);
            }
        }
    }

    unsafe fn clear_flag(&mut self, node: Node) {
        // SAFETY: no back end is computing during the callback.
        let flags = unsafe { &mut (*node).flags };
        if *flags & COMPUTE != 0 {
            *flags &= !COMPUTE;
            self.cleared.push(node);
        }
    }

    unsafe fn restore_flags(&mut self) {
        for node in self.cleared.drain(..) {
            // SAFETY: these nodes belong to the last graph, which is not computing.
            unsafe { (*node).flags |= COMPUTE };
        }
    }
}

/// # Safety
/// The tensor must outlive the name.
unsafe fn name<'a>(tensor: Node) -> &'a str {
    // SAFETY: ggml terminates every name.
    let name = unsafe { CStr::from_ptr(sys::ggml_get_name(tensor)) };
    name.to_str().unwrap_or_default()
}

/// # Safety
/// The tensor must be alive.
unsafe fn kind(tensor: Node) -> u32 {
    // SAFETY: guaranteed by the caller. The field is signed on Windows.
    u32::try_from(i64::from(unsafe { (*tensor).type_ })).unwrap_or(u32::MAX)
}

const COMPUTE: i32 = sys::GGML_TENSOR_FLAG_COMPUTE as i32;
