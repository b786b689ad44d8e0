//! The format of a batch's results, and their validation. Pure.
//!
//! Results hold the number of layers as four bytes, everything that those layers wrote to the
//! cache, and their output. The engine learns the layout from its own graph, so this code is
//! architecture-independent.

use crate::state_layout::is_finite;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Layout {
    pub(crate) layers: u32,
    /// In graph order.
    pub(super) writes: Vec<Write>,
    /// The size of one token's hidden state.
    pub(super) hidden: usize,
}

/// A write to one of a layer's cache tensors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Write {
    pub(super) layer: u32,
    /// The ggml type, and the row size in bytes.
    pub(super) kind: u32,
    pub(super) row: usize,
    /// A recurrent state has one row per batch, and other caches one per token.
    pub(super) is_state: bool,
}

impl Layout {
    /// The type and size of each part after the header.
    fn parts(&self, layers: u32, tokens: usize) -> impl Iterator<Item = (u32, usize)> {
        let writes = self.writes.iter().filter(move |it| it.layer < layers);
        let writes = writes.map(move |it| (it.kind, it.row * if it.is_state { 1 } else { tokens }));
        writes.chain([(F32, self.hidden * tokens)])
    }

    pub(crate) fn bytes(&self, layers: u32, tokens: usize) -> usize {
        size_of::<u32>() + self.parts(layers, tokens).map(|it| it.1).sum::<usize>()
    }

    /// Returns the number of layers if the results have this layout and only safe values.
    pub(crate) fn check(&self, results: &[u8], tokens: usize) -> Option<u32> {
        let (layers, mut rest) = results.split_first_chunk()?;
        let layers = u32::from_le_bytes(*layers);
        let is_safe = |(kind, bytes)| match (kind, rest.split_off(..bytes)) {
            (_, None) => false,
            (F32, Some(part)) => is_moderate(part),
            (_, Some(part)) => is_finite(kind, part) == Some(true),
        };
        let is_valid =
            (1..self.layers).contains(&layers) && self.parts(layers, tokens).all(is_safe);
        (is_valid && rest.is_empty()).then_some(layers)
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
