//! Checks a sequence's state from another computer before llama.cpp reads it. Pure.
//!
//! llama.cpp trusts a state. It aborts on some wrong positions, fails a whole batch on others, and
//! a NaN in one sequence's cells can reach the others through masked attention. The layout is
//! learned from this engine's own state of one token, so nothing here depends on the architecture.

#[cfg(test)]
mod tests;

/// The shape of a model's states.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Layout {
    magic: u32,
    /// Whether each cell also has a picture's coordinates and its token.
    has_extension: bool,
    sections: Vec<Section>,
}

/// One of the model's caches: full attention, a sliding window, or a recurrent state.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Section {
    /// The number of its streams; `None` for a recurrent state, which has one cell.
    streams: Option<u32>,
    /// The numbers between its cells' positions and its tensors.
    header: Vec<u32>,
    /// The type and the bytes of a row, for each tensor.
    tensors: Vec<(u32, usize)>,
}

/// What a state claims to hold.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    pub(super) tokens: usize,
    /// Whether it may have pictures, whose tokens can share positions.
    pub(super) has_pictures: bool,
    /// The size of the vocabulary.
    pub(super) vocabulary: i32,
}

impl Layout {
    /// The layout of a state that holds one token in the first sequence. `None` if this code does
    /// not understand it: such a model's caches do not move.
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

    /// The most bytes of a state with so many tokens.
    pub(super) fn bytes_max(&self, tokens: usize) -> u64 {
        let of_section = |it: &Section| {
            let cells = it.streams.map_or(1, |_| tokens);
            let cell: usize = CELL_BYTES_MAX + it.tensors.iter().map(|it| it.1).sum::<usize>();
            let words = 1 + it.streams.unwrap_or(0) as usize + it.header.len();
            cells as u64 * cell as u64 + (4 * (words + 3 * it.tensors.len())) as u64
        };
        8 + self.sections.iter().map(of_section).sum::<u64>()
    }

    /// The numbers that two engines must agree on.
    pub(super) fn numbers(&self) -> Vec<u8> {
        let mut all = vec![u64::from(self.magic), self.has_extension.into()];
        for it in &self.sections {
            all.extend([it.streams.unwrap_or(0).into(), it.tensors.len() as u64]);
            all.extend(it.header.iter().copied().map(u64::from));
            all.extend(it.tensors.iter().flat_map(|it| [it.0.into(), it.1 as u64]));
        }
        all.into_iter().flat_map(u64::to_le_bytes).collect()
    }

    /// Whether a state has this layout, the positions of its claim, and only finite numbers.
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
        // Transposed values have another format, which only llama.cpp's old attention uses.
        let (is_transposed, layers) = (header[0] != 0, header[1]);
        require(!is_transposed && tensors.is_empty() == (layers == 0))?;
        Some(Self {
            streams,
            header,
            tensors,
        })
    }

    /// Returns the positions of its cells.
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

/// The bytes that are not read yet.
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

    /// Takes a tensor of one row, if one comes next. No section begins like one.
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

/// Whether rows of this ggml type have neither NaN nor infinity; `None` if they are no such rows.
fn is_finite(kind: u32, rows: &[u8]) -> Option<bool> {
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

/// It has no early exit, so that the compiler uses vectors.
fn all_blocks<const N: usize>(rows: &[u8], holds: impl Fn(&[u8; N]) -> bool) -> Option<bool> {
    let (blocks, rest) = rows.as_chunks();
    (rest.is_empty()).then(|| blocks.iter().fold(true, |all, it| all & holds(it)))
}

/// A cell's position, its sequence and its extension.
const CELL_BYTES_MAX: usize = 24;
