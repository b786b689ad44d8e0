//! Computes a range of a whole model's layers, for a prefill that several computers share.
//!
//! ggml skips graph nodes that lack a flag, and its callback sees each node first. The layers that
//! another computer has computed are skipped, and their cache writes and output are copied in. A
//! helper stops after its last layer, and copies the same out.
#![expect(unsafe_code, reason = "the graph callback of ggml")]

mod layout;

use crate::graph::{self, Node, Watcher, name};
use crate::llama::{BatchToken, Fault, Llama, wide};
use layout::{F32, Write};
use llama_cpp_sys_2 as sys;
use messages::Digest;
use std::collections::BTreeSet;
use std::ops::Range;

pub(super) use layout::{Head, Layout};

/// The layers to compute for a batch.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Layers<'a> {
    /// The number of layers to skip, and their results, which [`Layout::check`] has accepted.
    pub(super) after: Option<(u32, &'a [u8])>,
    /// The results to return.
    pub(super) wanted: Option<Head>,
    /// Whether to stop once those are complete, as a helper does.
    pub(super) stops: bool,
}

/// Evaluates one sequence's batch. Returns the wanted results. After a failure the caller must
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
    let mut layout = run(llama, batch, Layers::default(), None)?.seen;
    layout.writes.sort();
    Ok(layout)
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
        until: layers.wanted.map_or(0, |it| it.layers),
        stops: layers.stops,
        input,
        expected,
        tokens: batch.len(),
        slots: wide(llama.params.n_seq_max()),
        ..Tap::default()
    };
    if let Some((head, layout)) = layers.wanted.zip(expected) {
        tap.output = vec![0; layout.bytes(head.layers, batch.len())];
        head.write(&mut tap.output);
    }
    let decoded = graph::decode(llama, batch, &mut tap);
    // SAFETY: llama.cpp keeps the graph's nodes for the next batch.
    unsafe { tap.restore_flags() };
    decoded?;
    let last = tap.from.max(tap.until);
    let count = |it: &Layout| it.writes.iter().filter(|it| it.layer < last).count();
    let is_complete =
        tap.seen.layers >= last && expected.is_none_or(|it| count(it) == count(&tap.seen));
    match is_complete && !tap.is_broken {
        true => Ok(tap),
        false => Err(Fault::Failed(
            "this model's layers cannot be divided".to_owned(),
        )),
    }
}

#[derive(Debug, Default)]
struct Tap<'a> {
    /// The number of layers in the input, and in the output.
    from: u32,
    until: u32,
    stops: bool,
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

/// A transfer comes with its offset in the results.
#[derive(Clone, Copy, Debug)]
enum Action {
    Write(Write, usize),
    /// Transfer the output of this many layers.
    Output(u32, usize),
    Stop,
}

impl Watcher for Tap<'_> {
    unsafe fn before(&mut self, node: Node) -> bool {
        // SAFETY: the node belongs to the running graph.
        self.next = unsafe { self.action(node) };
        self.next.is_some()
    }

    unsafe fn after(&mut self, node: Node) -> bool {
        // SAFETY: the graph has run up to this node, and no later one has reused its memory.
        unsafe {
            self.restore_flags();
            match self.next.take().filter(|_| !self.is_broken) {
                Some(Action::Write(write, mut at)) => {
                    let ways = (write.layer < self.from, write.layer < self.until);
                    let places = self.places(node, write);
                    self.is_broken |= places.is_empty();
                    for place in places {
                        at += self.transfer((*node).view_src, place, at, ways);
                    }
                }
                Some(Action::Output(layers, at)) => {
                    let ways = (layers == self.from, layers == self.until);
                    self.transfer(node, 0..sys::ggml_nbytes(node), at, ways);
                }
                Some(Action::Stop) | None => return false,
            }
        }
        true
    }
}

/// Every `node` must belong to the running graph.
impl Tap<'_> {
    /// Decides whether a node is computed, and whether the graph must pause after it.
    unsafe fn action(&mut self, node: Node) -> Option<Action> {
        // SAFETY: the node and its sources are alive.
        unsafe {
            let (layer, sources) = (self.seen.layers, (*node).src);
            let sources = || sources.iter().filter(|it| !it.is_null());
            let is_undefined = sources().any(|it| self.skipped.contains(&it.addr()));
            let (write, is_replayed) = (self.write_of(node), layer < self.from);
            let offset = (write.zip(self.expected))
                .map(|(write, layout)| layout.offset(write, &self.seen.writes, self.tokens));
            let is_unexpected = offset == Some(None);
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
            (layer < self.from.max(self.until)).then_some(Action::Write(write?, offset??))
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
        self.is_over = self.stops && layers == self.until;
        let layout = (self.expected).filter(|_| layers == self.from || layers == self.until)?;
        self.is_broken |= !is_plain || layout.hidden * self.tokens != bytes;
        let at = layout.bytes(layers, self.tokens).saturating_sub(bytes);
        Some(Action::Output(layers, at))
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
                tensor: Digest::of("mesh-node tensor", &[name(cache).as_bytes()]).short(),
                kind: kind(cache),
                row,
                is_state,
            })
        }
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

    /// Fills a part of a tensor from the input, copies it to the output, or both. Returns its size.
    unsafe fn transfer(
        &mut self,
        tensor: Node,
        place: Range<usize>,
        at: usize,
        (is_in, is_out): (bool, bool),
    ) -> usize {
        let (start, length) = (place.start, place.len());
        let input = self.input.get(at..at + length).filter(|_| is_in);
        let output = self.output.get_mut(at..at + length).filter(|_| is_out);
        // SAFETY: the range is within the tensor, and each buffer has its length.
        unsafe {
            self.is_broken |= place.end > sys::ggml_nbytes(tensor)
                || (input.is_some(), output.is_some()) != (is_in, is_out);
            match (input, output) {
                _ if self.is_broken => {}
                (Some(input), output) => {
                    sys::ggml_backend_tensor_set(tensor, input.as_ptr().cast(), start, length);
                    output.into_iter().for_each(|it| it.copy_from_slice(input));
                }
                (None, Some(to)) => {
                    sys::ggml_backend_tensor_get(tensor, to.as_mut_ptr().cast(), start, length);
                }
                (None, None) => {}
            }
        }
        length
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
/// The tensor must be alive.
unsafe fn kind(tensor: Node) -> u32 {
    // SAFETY: guaranteed by the caller. The field is signed on Windows.
    u32::try_from(i64::from(unsafe { (*tensor).type_ })).unwrap_or(u32::MAX)
}

const COMPUTE: i32 = sys::GGML_TENSOR_FLAG_COMPUTE as i32;
