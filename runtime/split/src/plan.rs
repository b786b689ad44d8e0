//! Where a model is cut: the memory that each side takes, and the speed to expect.

use messages::Micros;
use messages::splitter::{Costs, Layer, Plan, Requirements};
use messages::wire::stage::{Offer, Stage, TOKENS_MAX};
use std::ops::Range;

/// The arithmetic of a model with these costs.
#[derive(Clone, Copy, Debug)]
pub struct Planner<'a>(pub &'a Costs);

/// Why two computers cannot hold a model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// The owner has no room even for the fewest layers, which take so many bytes.
    Owner(u64),
    /// The helper needs at least so many bytes, for what the owner has no room for.
    Helper(u64),
}

impl Planner<'_> {
    /// Bytes that a helper takes for a stage when its context is full.
    #[must_use]
    pub fn helper(&self, stage: Stage, is_gpu: bool) -> u64 {
        let own = if is_gpu { GPU_DRIVER } else { PROCESS };
        sum([self.range(0..stage.layers, stage), own])
    }

    /// Bytes that the owner takes beside that stage.
    #[must_use]
    pub fn owner(&self, stage: Stage, is_gpu: bool) -> u64 {
        let rows = u64::from(stage.slots) + u64::from(GUESSES_MAX);
        let logits = product([self.0.vocabulary, rows, NUMBER]);
        let own = if is_gpu {
            sum([GPU_DRIVER, logits])
        } else {
            let vocabulary = product([self.0.vocabulary, TOKEN]);
            sum([PROCESS, self.0.table, vocabulary, logits])
        };
        let layers = self.range(stage.layers..self.count(), stage);
        sum([layers, self.0.head, own])
    }

    /// The plan with the longest context that fits. Of its cuts it takes one whose file the helper
    /// has, or else the one that leaves both the most room, among those that are about as fast as
    /// any. `trip` is the time that a row takes from the helper, with the way there.
    ///
    /// # Errors
    /// Which of the two lacks memory.
    pub fn plan(
        &self,
        wanted: Requirements,
        owner: Offer,
        helper: Offer,
        trip: Micros,
    ) -> Result<Plan, Shortage> {
        let plan_of = |stage: Stage| {
            let active = |layers: &[Layer]| sum(layers.iter().map(|layer| layer.active));
            let (first, last) = self.0.layers.split_at(stage.layers as usize);
            let first = time(active(first), helper.speed);
            let last = time(sum([active(last), self.0.head]), owner.speed);
            Plan {
                stage,
                owner: self.owner(stage, owner.is_gpu),
                helper: self.helper(stage, helper.is_gpu),
                token: Micros(sum([first, last, trip.0])),
            }
        };
        let mut shortage = Shortage::Owner(u64::MAX);
        for context in contexts(wanted) {
            let mut plans: Vec<Plan> = self.stages(wanted, context).map(plan_of).collect();
            let least = plans.iter().map(|plan| plan.owner).min();
            plans.retain(|plan| plan.owner <= owner.room);
            shortage = match plans.iter().map(|plan| plan.helper).min() {
                Some(bytes) => Shortage::Helper(bytes),
                None => Shortage::Owner(least.unwrap_or(u64::MAX)),
            };
            plans.retain(|plan| plan.helper <= helper.room);
            let fastest = plans.iter().map(|plan| plan.token.0).min().unwrap_or(0);
            let best = plans.into_iter().min_by_key(|plan| {
                let fullest = share(plan.owner, owner.room).max(share(plan.helper, helper.room));
                let is_slow = plan.token.0 - fastest > fastest / ABOUT;
                (helper.fetched != Some(plan.stage.layers), is_slow, fullest)
            });
            if let Some(best) = best {
                return Ok(best);
            }
        }
        Err(shortage)
    }

    fn count(&self) -> u32 {
        u32::try_from(self.0.layers.len()).unwrap_or(u32::MAX)
    }

    /// Each stage that leaves the owner a layer.
    fn stages(&self, wanted: Requirements, context: u32) -> impl Iterator<Item = Stage> {
        let period = self.0.period.max(1);
        let cuts = (period..self.count()).step_by(period as usize);
        cuts.map(move |layers| Stage {
            layers,
            context,
            slots: wanted.slots,
            exact: wanted.exact,
            bytes: 0,
        })
    }

    /// Bytes of some layers: their weights, their caches, and the room in which they compute.
    fn range(&self, layers: Range<u32>, stage: Stage) -> u64 {
        let (slots, batch) = (u64::from(stage.slots), TOKENS_MAX as u64);
        let (sharing, caches) = if stage.exact { (1, slots) } else { (slots, 1) };
        let cells = u64::from(stage.context).next_multiple_of(CELLS);
        let layers = self
            .0
            .layers
            .iter()
            .take(layers.end as usize)
            .skip(layers.start as usize);
        let one = |layer: &Layer| {
            let seen = layer.window.map(|it| u64::from(it) * sharing + batch);
            let seen = seen.map_or(cells, |seen| seen.next_multiple_of(CELLS).min(cells));
            sum([layer.bytes, product([seen, caches, self.0.cell])])
        };
        let rows = product([ROWS, u64::from(self.0.width)]);
        let numbers = sum([product([WIDEST, self.0.widest]), rows, cells]);
        sum([
            sum(layers.map(one)),
            product([numbers, batch.min(cells), NUMBER]),
        ])
    }
}

/// The contexts to try, the longest first.
fn contexts(wanted: Requirements) -> impl Iterator<Item = u32> {
    let longest = if wanted.keeps_context {
        wanted.context
    } else {
        wanted.context.min(CONTEXT_MOST)
    };
    let shorter = move |context: &u32| {
        let may_shrink = !wanted.keeps_context && *context > CONTEXT_LEAST;
        may_shrink.then(|| (context / 2).max(CONTEXT_LEAST))
    };
    std::iter::successors(Some(longest), shorter)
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

/// Microseconds for so many bytes of weights.
fn time(bytes: u64, speed: u64) -> u64 {
    let micros = u128::from(bytes) * 1_000_000 / u128::from(speed.max(1));
    u64::try_from(micros).unwrap_or(u64::MAX)
}

/// In millionths.
fn share(part: u64, all: u64) -> u128 {
    u128::from(part) * 1_000_000 / u128::from(all.max(1))
}

/// The numbers of a header may be anything.
fn sum(numbers: impl IntoIterator<Item = u64>) -> u64 {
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
/// Plans are about as fast if they differ by this part: so much do two measurements.
const ABOUT: u64 = 10;
/// The context that nobody chose. A longer one would take memory that the helper's user may need.
const CONTEXT_MOST: u32 = 32_768;
/// A shorter context is of no use for chats.
pub const CONTEXT_LEAST: u32 = 2_048;
/// Some conversations of a large model. With GPUs they are in main memory.
const STATE_CACHE_MAX: u64 = 1 << 30;
