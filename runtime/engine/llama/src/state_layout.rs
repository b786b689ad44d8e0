//! Validates a sequence state from another computer before llama.cpp loads it. Pure.
//!
//! llama.cpp trusts its input: some invalid positions abort it, others fail a whole batch, and a
//! NaN in one sequence can leak into others through masked attention. The layout is inferred from
//! this engine's own one-token state, so this code is architecture-independent.

pub(crate) mod conversion;
#[cfg(test)]
mod tests;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Layout {
    magic: u32,
    /// Whether each cell also stores image coordinates and its token.
    has_extension: bool,
    sections: Vec<Section>,
}

/// One of the model's caches: full attention, a sliding window, or a recurrent state.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Section {
    /// The number of streams, or `None` for a recurrent state, which has one cell.
    streams: Option<u32>,
    /// The words between the cell positions and the tensors.
    header: Vec<u32>,
    /// Each tensor's type and row size in bytes.
    tensors: Vec<(u32, usize)>,
}

/// The declared contents of a state.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    pub(super) tokens: usize,
    /// Whether it may contain images, whose tokens can share positions.
    pub(super) has_pictures: bool,
    /// The size of the vocabulary.
    pub(super) vocabulary: i32,
}

impl Layout {
    /// Infers the layout from a state with one token in the first sequence. Returns `None` for an
    /// unknown layout, which disables cache transfers.
    pub(super) fn learn(state: &[u8]) -> Option<Self> {
        [false, true].into_iter().find_map(|has_extension| {
            let mut input = Input(state);
            let [magic, _sequence] = input.words()?;
            let mut sections = Vec::new();
            while !input.0.is_empty() {
                sections.push(Section::learn(&mut input, has_extension)?);
            }
            Some(Self {
                magic,
                has_extension,
                sections,
            })
        })
    }

    /// The maximum size of a state with this many tokens.
    pub(super) fn bytes_max(&self, tokens: usize) -> u64 {
        let of_section = |it: &Section| {
            let cells = it.streams.map_or(1, |_| tokens);
            let cell: usize = CELL_BYTES_MAX + it.tensors.iter().map(|it| it.1).sum::<usize>();
            let words = 1 + it.streams.unwrap_or(0) as usize + it.header.len();
            cells as u64 * cell as u64 + (4 * (words + 3 * it.tensors.len())) as u64
        };
        8 + self.sections.iter().map(of_section).sum::<u64>()
    }

    /// The serialised layout, on which two engines must agree.
    pub(super) fn numbers(&self) -> Vec<u8> {
        let mut all = vec![u64::from(self.magic), self.has_extension.into()];
        for it in &self.sections {
            all.extend([it.streams.unwrap_or(0).into(), it.tensors.len() as u64]);
            all.extend(it.header.iter().copied().map(u64::from));
            all.extend(it.tensors.iter().flat_map(|it| [it.0.into(), it.1 as u64]));
        }
        all.into_iter().flat_map(u64::to_le_bytes).collect()
    }

    /// Whether a state has this layout, the claimed positions and only finite values.
    pub(super) fn accepts(&self, state: &[u8], claim: Claim) -> bool {
        self.check(&mut Input(state), claim).is_some()
    }

    fn check(&self, input: &mut Input<'_>, claim: Claim) -> Option<()> {
        let [magic, _sequence] = input.words()?;
        let mut end = None;
        for section in &self.sections {
            let mut positions = section.check(input, self.has_extension, claim)?;
            positions.sort_unstable();
            let last = *positions.last()? as usize;
            let is_run = positions.windows(2).all(|pair| pair[1] - pair[0] == 1);
            let is_valid = match self.has_extension && claim.has_pictures {
                true => last < claim.tokens,
                false => last + 1 == claim.tokens && is_run,
            };
            require(is_valid && *end.get_or_insert(last) == last)?;
        }
        require(magic == self.magic && input.0.is_empty())
    }
}

impl Section {
    fn learn(input: &mut Input<'_>, has_extension: bool) -> Option<Self> {
        let (streams, header) = match input.words()? {
            // One cell, at position 0 and without a sequence.
            [1, 0, 0] => (None, input.words::<2>()?.to_vec()),
            // One cell in the first stream, at position 0.
            [streams @ 1..=u32::MAX, 1, 0] => {
                input.take(if has_extension { 20 } else { 8 })?;
                (Some(streams), input.words::<4>()?.to_vec())
            }
            _ => return None,
        };
        let mut tensors = Vec::new();
        while let Some(tensor) = input.learn_tensor() {
            tensors.push(tensor);
        }
        input.take(4 * (streams.unwrap_or(1) as usize - 1))?;
        // Transposed values use a different format, which only llama.cpp's non-flash attention
        // needs.
        let (is_transposed, layers) = (header[0] != 0, header[1]);
        require(!is_transposed && tensors.is_empty() == (layers == 0))?;
        Some(Self {
            streams,
            header,
            tensors,
        })
    }

    /// Validates a section and returns its cell positions.
    fn check(&self, input: &mut Input<'_>, has_extension: bool, claim: Claim) -> Option<Vec<u32>> {
        let Some(streams) = self.streams else {
            let [1, position, 0] = input.words()? else {
                return None;
            };
            return self.check_tensors(input, 1).map(|()| vec![position]);
        };
        require(input.words()? == [streams])?;
        let mut positions = Vec::new();
        for _ in 0..streams {
            let [cells] = input.words()?.map(|it| it as usize);
            if cells == 0 {
                continue;
            }
            require(positions.is_empty() && cells <= claim.tokens)?;
            for _ in 0..cells {
                let [position, 1] = input.words()? else {
                    return None;
                };
                if has_extension {
                    let [x, y, token] = input.words()?;
                    let is_token = (-1..claim.vocabulary).contains(&token.cast_signed());
                    require(is_token && x.max(y) as usize <= claim.tokens)?;
                }
                let [_sequence] = input.words()?;
                positions.push(position);
            }
            self.check_tensors(input, cells)?;
        }
        Some(positions)
    }

    fn check_tensors(&self, input: &mut Input<'_>, cells: usize) -> Option<()> {
        for word in &self.header {
            require(input.words()? == [*word])?;
        }
        for (kind, row) in &self.tensors {
            require(input.words()? == [*kind, u32::try_from(*row).ok()?, 0])?;
            require(is_finite(*kind, input.take(row.checked_mul(cells)?)?)?)?;
        }
        Some(())
    }
}

#[derive(Clone, Copy)]
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, bytes: usize) -> Option<&'a [u8]> {
        self.0.split_off(..bytes)
    }

    fn words<const N: usize>(&mut self) -> Option<[u32; N]> {
        let (words, _) = self.take(4 * N)?.as_chunks();
        Some(std::array::from_fn(|at| u32::from_le_bytes(words[at])))
    }

    /// Consumes a one-row tensor, if one is next. It cannot be confused with the start of a
    /// section.
    fn learn_tensor(&mut self) -> Option<(u32, usize)> {
        let mut rest = *self;
        let [kind, row @ 2..=u32::MAX, 0] = rest.words()? else {
            return None;
        };
        is_finite(kind, rest.take(row as usize)?)?;
        *self = rest;
        Some((kind, row as usize))
    }
}

fn require(holds: bool) -> Option<()> {
    holds.then_some(())
}

/// Whether rows of this ggml type are free of NaN and infinity, or `None` for an invalid type or
/// length.
pub(super) fn is_finite(kind: u32, rows: &[u8]) -> Option<bool> {
    const HALF: u8 = 0x7c;
    match kind {
        0 => all_blocks::<4>(rows, |it| {
            u32::from_le_bytes(*it) & 0x7f80_0000 != 0x7f80_0000
        }),
        1 => all_blocks::<2>(rows, |it| it[1] & HALF != HALF),
        // Each block of q4_0 and q8_0 begins with its scale.
        2 => all_blocks::<18>(rows, |it| it[1] & HALF != HALF),
        8 => all_blocks::<34>(rows, |it| it[1] & HALF != HALF),
        _ => None,
    }
}

/// Has no early exit, so that the compiler can vectorise it.
fn all_blocks<const N: usize>(rows: &[u8], holds: impl Fn(&[u8; N]) -> bool) -> Option<bool> {
    let (blocks, rest) = rows.as_chunks();
    (rest.is_empty()).then(|| blocks.iter().fold(true, |all, it| all & holds(it)))
}

/// A cell's position, its sequence and its extension.
const CELL_BYTES_MAX: usize = 24;
