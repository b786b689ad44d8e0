//! The format of a batch's results, and their validation. Pure.
//!
//! Results hold a head, everything that the layers wrote to the cache, and their output. The engine
//! learns the layout from its own graph, so this code is architecture-independent.

use crate::comparison::distance;
use crate::state_layout::is_finite;
use crate::state_rows::floats;
use serde::Serialize;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Layout {
    pub(crate) layers: u32,
    /// Sorted, because GPU back ends reorder a graph's nodes.
    pub(super) writes: Vec<Write>,
    /// The size of one token's hidden state.
    pub(super) hidden: usize,
}

/// A write to one of a layer's cache tensors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Write {
    pub(super) layer: u32,
    /// A digest of the tensor's name.
    pub(super) tensor: u64,
    /// The ggml type, and the row size in bytes.
    pub(super) kind: u32,
    pub(super) row: usize,
    /// A recurrent state has one row per batch, and other caches one per token.
    pub(super) is_state: bool,
}

/// The start of a batch's results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) layers: u32,
    /// A digest of the builds and back ends that computed them.
    pub(crate) origin: u64,
}

impl Head {
    pub(crate) const BYTES: usize = size_of::<u32>() + size_of::<u64>();

    pub(super) fn write(self, results: &mut [u8]) {
        let bytes = [&self.layers.to_le_bytes()[..], &self.origin.to_le_bytes()];
        results[..Self::BYTES].copy_from_slice(&bytes.concat());
    }
}

impl Layout {
    /// The type and size of each part after the head.
    fn parts(&self, layers: u32, tokens: usize) -> impl Iterator<Item = (u32, usize)> {
        let writes = self.writes.iter().filter(move |it| it.layer < layers);
        let writes = writes.map(move |it| (it.kind, it.row * if it.is_state { 1 } else { tokens }));
        writes.chain([(F32, self.hidden * tokens)])
    }

    pub(crate) fn bytes(&self, layers: u32, tokens: usize) -> usize {
        Head::BYTES + self.parts(layers, tokens).map(|it| it.1).sum::<usize>()
    }

    /// Where a write starts in the results, if the graph has made these writes before it.
    pub(super) fn offset(&self, write: Write, earlier: &[Write], tokens: usize) -> Option<usize> {
        let repeats = earlier.iter().filter(|it| **it == write).count();
        let at = self.writes.partition_point(|it| *it < write) + repeats;
        let before = self.parts(u32::MAX, tokens).take(at).map(|it| it.1);
        (self.writes.get(at) == Some(&write)).then(|| Head::BYTES + before.sum::<usize>())
    }

    /// Returns the head if the results have this layout and only safe values.
    pub(crate) fn check(&self, results: &[u8], tokens: usize) -> Option<Head> {
        let (layers, rest) = results.split_first_chunk()?;
        let (origin, mut rest) = rest.split_first_chunk()?;
        let (layers, origin) = (u32::from_le_bytes(*layers), u64::from_le_bytes(*origin));
        let is_safe = |(kind, bytes)| match (kind, rest.split_off(..bytes)) {
            (_, None) => false,
            (F32, Some(part)) => is_moderate(part),
            (_, Some(part)) => is_finite(kind, part) == Some(true),
        };
        let is_valid =
            (1..self.layers).contains(&layers) && self.parts(layers, tokens).all(is_safe);
        (is_valid && rest.is_empty()).then_some(Head { layers, origin })
    }

    /// Whether two valid results of one batch differ by no more than rounding explains.
    pub(crate) fn agree(&self, results: [&[u8]; 2], layers: u32, tokens: usize) -> bool {
        let mut at = Head::BYTES;
        self.parts(layers, tokens).all(|(kind, bytes)| {
            let [own, other] = results.map(|it| floats(kind, &it[at..at + bytes]));
            at += bytes;
            distance(&own, &other) <= DISTANCE_MAX
        })
    }
}

/// Whether no later layer can overflow on these floats. An infinity would become NaN, and reach
/// other sequences through masked attention.
fn is_moderate(numbers: &[u8]) -> bool {
    let each = numbers.as_chunks().0.iter();
    each.fold(true, |all, it| {
        all & (f32::from_le_bytes(*it).abs() < MAGNITUDE_MAX)
    })
}

/// ggml's type for 32-bit floats.
pub(super) const F32: u32 = 0;
/// Gemma's activations, the largest known, stay below a million.
const MAGNITUDE_MAX: f32 = 1e12;
/// Back ends round differently, and a 4-bit cache adds about 0.1. Unrelated numbers give 1.4.
const DISTANCE_MAX: f64 = 0.3;
