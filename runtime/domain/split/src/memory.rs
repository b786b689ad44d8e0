//! The memory that stages take.

use crate::PIECE_TOKENS;
use messages::splitter::{Costs, Layer};
use messages::wire::stage::{Offer, Span, Stage, TOKENS_MAX};

/// The sizes of all stages that have the same caches.
#[derive(Debug)]
pub(crate) struct Sizes<'a> {
    pub(crate) costs: &'a Costs,
    /// The settings of the stages. Its layers do not count.
    pub(crate) stage: Stage,
    /// The sums over the first 0, 1, 2, … layers.
    sums: Vec<Sum>,
    /// Bytes in which a stage computes a token, however many layers it has.
    working: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Sum {
    /// Weights and caches.
    bytes: u128,
    /// The weights that one token uses.
    active: u128,
}

impl<'a> Sizes<'a> {
    pub(crate) fn new(costs: &'a Costs, stage: Stage) -> Self {
        let (slots, batch) = (u64::from(stage.slots), TOKENS_MAX as u64);
        let (sharing, caches) = if stage.exact { (1, slots) } else { (slots, 1) };
        let cells = u64::from(stage.context).next_multiple_of(CELLS);
        let bytes_of = |layer: &Layer| {
            let seen = layer.window.map(|it| u64::from(it) * sharing + batch);
            let seen = seen.map_or(cells, |seen| seen.next_multiple_of(CELLS).min(cells));
            let states = product([layer.state, slots, u64::from(stage.snapshots) + 1]);
            sum([layer.bytes, product([seen, caches, layer.cell]), states])
        };
        let sums = costs.layers.iter().scan(Sum::default(), |sum, layer| {
            sum.bytes += u128::from(bytes_of(layer));
            sum.active += u128::from(layer.active);
            Some(*sum)
        });
        let rows = product([ROWS, u64::from(costs.width)]);
        let numbers = sum([product([WIDEST, costs.widest]), rows, cells]);
        Self {
            costs,
            stage,
            sums: [Sum::default()].into_iter().chain(sums).collect(),
            working: product([numbers, NUMBER]),
        }
    }

    fn sum_of(&self, span: Span, of: impl Fn(Sum) -> u128) -> u64 {
        let until = |layer: u32| of(self.sums[(layer as usize).min(self.sums.len() - 1)]);
        u64::try_from(until(span.end()) - until(span.first)).unwrap_or(u64::MAX)
    }

    /// Bytes of weights that a token uses in these layers.
    pub(crate) fn active(&self, span: Span) -> u64 {
        self.sum_of(span, |it| it.active)
    }

    /// Bytes of these layers with full caches.
    pub(crate) fn layers(&self, span: Span) -> u64 {
        self.sum_of(span, |it| it.bytes)
    }

    /// Bytes that a helper takes besides its layers.
    pub(crate) fn helper(&self, is_gpu: bool) -> u64 {
        let working = product([self.working, self.batch(is_gpu)]);
        sum([working, if is_gpu { GPU_DRIVER } else { PROCESS }])
    }

    /// The most tokens that a stage holds at once. A GPU reserves a whole batch, but main memory is
    /// taken only where it is written, and plain text comes in smaller pieces.
    fn batch(&self, is_gpu: bool) -> u64 {
        let stage = self.stage;
        let piece = PIECE_TOKENS as u64 + u64::from(stage.slots) + u64::from(GUESSES_MAX);
        let whole = (TOKENS_MAX as u64).min(u64::from(stage.context).next_multiple_of(CELLS));
        match is_gpu || stage.exact || self.costs.projector > 0 {
            true => whole,
            false => piece.min(whole),
        }
    }

    /// Bytes that the owner takes besides its layers.
    pub(crate) fn owner(&self, is_gpu: bool) -> u64 {
        let costs = self.costs;
        let rows = u64::from(self.stage.slots) + u64::from(GUESSES_MAX);
        let logits = product([costs.vocabulary, rows, NUMBER]);
        let in_main_memory = match is_gpu {
            true => 0,
            false => sum([costs.table, product([costs.vocabulary, TOKEN])]),
        };
        let weights = sum([costs.head, costs.projector]);
        sum([self.helper(is_gpu), weights, logits, in_main_memory])
    }
}

/// Bytes that a computer has for the states of ended requests, beside a stage that takes so many.
#[must_use]
pub fn state_cache(computer: Offer, taken: u64) -> u64 {
    if computer.is_gpu {
        return STATE_CACHE_MAX;
    }
    let half_of_rest = computer.room.saturating_sub(taken) / 2;
    half_of_rest.min(taken).min(STATE_CACHE_MAX)
}

/// Bytes as users read them, rounded up by 1 % at most from 100 MiB: `1.53 GiB`, `17.4 GiB`.
#[must_use]
pub fn size(bytes: u64) -> String {
    let hundredths = (u128::from(bytes) * 100).div_ceil(1 << 30);
    if bytes < 1 << 30 {
        format!("{} MiB", bytes.div_ceil(1 << 20))
    } else if hundredths < 1_000 && !hundredths.is_multiple_of(10) {
        format!("{}.{:02} GiB", hundredths / 100, hundredths % 100)
    } else {
        let tenths = hundredths.div_ceil(10);
        format!("{}.{} GiB", tenths / 10, tenths % 10)
    }
}

/// The numbers of a header may be anything.
pub(crate) fn sum(numbers: impl IntoIterator<Item = u64>) -> u64 {
    numbers.into_iter().fold(0, u64::saturating_add)
}

fn product(numbers: impl IntoIterator<Item = u64>) -> u64 {
    numbers.into_iter().fold(1, u64::saturating_mul)
}

/// Bytes of a number of a row.
const NUMBER: u64 = 4;
/// llama.cpp rounds the cells of a cache up to this.
const CELLS: u64 = 256;
/// Copies of the widest place that a computation holds at once: two factors and their product.
const WIDEST: u64 = 3;
/// Copies of the rows: within a layer, and on their way in and out.
const ROWS: u64 = 8;
/// The guessed tokens of a batch. Each has logits, as each request has.
pub const GUESSES_MAX: u32 = 32;
/// Bytes for each token of a vocabulary, in the tables of llama.cpp and of the engine.
const TOKEN: u64 = 400;
/// The program of an engine, its threads and its small tables.
const PROCESS: u64 = 32 << 20;
/// What the driver of a GPU takes for each process, by llama.cpp's own reserve for it.
const GPU_DRIVER: u64 = 512 << 20;
/// Some conversations of a large model. With GPUs they are in main memory.
const STATE_CACHE_MAX: u64 = 1 << 30;
