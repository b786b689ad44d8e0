//! Rewrites this engine's own state for an engine with another KV cache type. Pure.

use super::{Input, Layout, Section};

/// How a tensor stores its numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Encoding {
    /// The ggml type.
    pub(crate) kind: u32,
    /// The size of the Hadamard transform that llama.cpp applies before quantising, or 0.
    pub(crate) rotation: u32,
}

/// The sections of one layout, and those that replace them.
#[derive(Debug)]
pub(crate) struct Conversion(Vec<(Section, Section)>);

impl Layout {
    /// Finds the same model's layout with another cache type. Its rotations depend on head sizes
    /// that a state does not show, so `is_wanted` is asked about each possibility.
    pub(crate) fn conversion(&self, is_wanted: impl Fn(&Self) -> bool) -> Option<Conversion> {
        // A cache without values (MLA) declares a rotation that llama.cpp does not apply.
        let lacks_values =
            |it: &Section| it.streams.is_some() && it.tensors.len() != 2 * it.header[1] as usize;
        if self.sections.len() > SECTIONS_MAX || self.sections.iter().any(lacks_values) {
            return None;
        }
        let with_type = |(kind, _)| {
            let mut all = vec![Vec::new()];
            for section in &self.sections {
                let choices = section.with_type(kind);
                let extend = |start: &Vec<Section>| {
                    let longer = |next: &Section| [start, std::slice::from_ref(next)].concat();
                    Vec::from_iter(choices.iter().map(longer))
                };
                all = all.iter().flat_map(extend).collect();
            }
            all
        };
        let mut all = BLOCK_BYTES.into_iter().flat_map(with_type);
        let found = all.find(|sections| {
            let sections = sections.clone();
            is_wanted(&Self { sections, ..*self })
        })?;
        let own = self.sections.iter().cloned();
        Some(Conversion(own.zip(found).collect()))
    }

    /// Converts a state of this layout. `recode` fills its last argument with the same rows in the
    /// second encoding.
    pub(crate) fn convert(
        &self,
        state: &[u8],
        conversion: &Conversion,
        recode: impl Fn([Encoding; 2], &[u8], &mut [u8]),
    ) -> Option<Vec<u8>> {
        let (mut input, mut output) = (Input(state), Vec::with_capacity(state.len()));
        let cell_bytes = if self.has_extension { 24 } else { 12 };
        output.extend(input.take(8)?);
        for from in &self.sections {
            let mut pairs = conversion.0.iter();
            let to = pairs.find(|it| it.0 == *from).map_or(from, |it| &it.1);
            output.extend(input.take(from.streams.map_or(0, |_| 4))?);
            for _ in 0..from.streams.unwrap_or(1) {
                let [cells] = input.words()?;
                output.extend(cells.to_le_bytes());
                let cells = cells as usize;
                if cells == 0 && from.streams.is_some() {
                    continue;
                }
                output.extend(input.take(cells * from.streams.map_or(8, |_| cell_bytes))?);
                input.take(4 * from.header.len())?;
                output.extend(to.header.iter().flat_map(|it| it.to_le_bytes()));
                for (at, (old, new)) in from.tensors.iter().zip(&to.tensors).enumerate() {
                    let rows = input.take(12 + old.1 * cells)?.get(12..)?;
                    output.extend(new.0.to_le_bytes());
                    output.extend((new.1 as u64).to_le_bytes());
                    let (start, encodings) = (output.len(), [from, to].map(|it| it.encoding(at)));
                    if encodings[0] == encodings[1] {
                        output.extend(rows);
                    } else {
                        output.resize(start + new.1 * cells, 0);
                        recode(encodings, rows, &mut output[start..]);
                    }
                }
            }
        }
        input.0.is_empty().then_some(output)
    }
}

impl Conversion {
    /// Whether a conversation of this length converts quickly enough.
    pub(crate) fn is_quick(&self, tokens: usize) -> bool {
        let caches = self.0.iter().filter(|it| it.0.streams.is_some());
        let rows = caches.flat_map(|it| &it.0.tensors);
        let blocks: usize = rows
            .filter_map(|(kind, row)| Some(row / block_bytes(*kind)?))
            .sum();
        blocks.saturating_mul(tokens) <= NUMBERS_MAX / BLOCK
    }
}

impl Section {
    /// The keys of all layers come first, and then the values.
    fn encoding(&self, tensor: usize) -> Encoding {
        let is_value = tensor >= self.header[1] as usize;
        let rotation = self.header.get(2 + usize::from(is_value));
        Encoding {
            kind: self.tensors[tensor].0,
            rotation: rotation.copied().unwrap_or(0),
        }
    }

    /// This section with another type, and each rotation that fits its rows.
    fn with_type(&self, kind: u32) -> Vec<Self> {
        if self.streams.is_none() {
            return vec![self.clone()];
        }
        let retyped = |keys: u32, values: u32| {
            let mut section = self.clone();
            section.header[2..].copy_from_slice(&[keys, values]);
            for at in 0..self.tensors.len() {
                let (old, row) = self.tensors[at];
                let (old, new) = (block_bytes(old)?, block_bytes(kind)?);
                let rotation = section.encoding(at).rotation as usize;
                let fits = (row / old).is_multiple_of(rotation.div_ceil(BLOCK).max(1));
                section.tensors[at] =
                    (row % old == 0 && fits).then_some((kind, row / old * new))?;
            }
            Some(section)
        };
        let all = ROTATIONS.map(|keys| [0, 64].map(|values| retyped(keys, values)));
        all.into_iter().flatten().flatten().collect()
    }
}

/// The bytes that [`BLOCK`] numbers take in a cache of this ggml type.
pub(crate) fn block_bytes(kind: u32) -> Option<usize> {
    BLOCK_BYTES.iter().find(|it| it.0 == kind).map(|it| it.1)
}

pub(crate) const BLOCK: usize = 32;
/// f16, q8_0 and q4_0.
const BLOCK_BYTES: [(u32, usize); 3] = [(1, 64), (8, 34), (2, 18)];
/// Keys are rotated by the largest power of two that divides their head, from 64 on.
const ROTATIONS: [u32; 5] = [0, 64, 128, 256, 512];
/// Full attention, a sliding window and a recurrent state. Each multiplies the search by ten.
const SECTIONS_MAX: usize = 3;
/// Other answers wait during a conversion, and the target gives up after ten seconds. This is
/// 32,000 tokens of Qwen 3.5 4B.
const NUMBERS_MAX: usize = 1 << 29;
