//! Decides how much to draft, from measurements of this model on this machine. Pure.
//!
//! It learns the cost of a batch for each number of draft tokens, which is far from linear: a CPU
//! computes four rows faster than three. For each kind of text it also learns the acceptance rate,
//! by match length or drafter confidence. Each batch then verifies the drafts that maximise
//! expected tokens per second, possibly none.

#[cfg(test)]
mod tests;

use messages::Sampling;
use models::config::rooms::GUESSED_ANSWERS;
use std::time::Duration;

/// The most draft tokens per batch. Larger batches run at prefill speed, and drafts this long are
/// rarely accepted.
pub(super) const GUESSES_MAX: usize = 15;
/// The draft length when speculation is forced, as in llama.cpp's server.
const FORCED: usize = 3;
/// A smaller speedup is within measurement error.
const GAIN_MIN: f64 = 1.03;
/// One batch in this many runs without drafts, as a baseline.
const PLAIN_EVERY: u32 = 48;
/// Costs are measured again after this many batches, since the context or system load may have
/// changed.
const FORGET_EVERY: u32 = 4_096;
/// The fraction of time spent retrying an unprofitable drafter, in case the text has changed.
const TRYING: f64 = 0.01;
/// The most seconds of trial time that can accumulate.
const CREDIT_MAX: f64 = 2.0;
/// The assumed remaining length of an answer, when deciding whether a drafter should catch up.
const LEFT_USUAL: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Source {
    /// An n-gram match of this length.
    Lookup(usize),
    /// A drafter's prediction, with this probability.
    Drafter(f32),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct DraftToken {
    pub(super) token: i32,
    pub(super) source: Source,
}

/// Classifies an answer's recent text. Code and greedy output are easier to predict.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct TextKind {
    is_sampled: bool,
    /// The fraction of recent tokens that look like code.
    code: f32,
}

impl TextKind {
    pub(crate) const fn new(sampling: Sampling) -> Self {
        Self {
            is_sampled: sampling.temperature_e6 > 0,
            code: 0.0,
        }
    }

    /// Updates the classification with a token's text.
    pub(crate) fn add(&mut self, text: &[u8]) {
        let is_code = text.iter().any(|it| b"{}[]()<>=;_".contains(it)) || text.ends_with(b"  ");
        self.code += (f32::from(u8::from(is_code)) - self.code) / 16.0;
    }

    fn index(self) -> usize {
        usize::from(self.is_sampled) * 2 + usize::from(self.code > 0.1)
    }
}

/// One answer's share of a batch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) kind: TextKind,
    /// The number of answers in the batch. All are assumed to draft as much as this one.
    pub(super) answers: usize,
    /// The most draft tokens for this answer.
    pub(super) most: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Drafting {
    No,
    /// Draft one token, to check whether the drafter is still unprofitable.
    Trial,
    Yes,
}

/// A moving average that resists slow outliers.
#[derive(Clone, Copy, Debug, Default)]
struct Estimate {
    value: f64,
    samples: u8,
}

impl Estimate {
    fn learn(&mut self, sample: f64) {
        self.value = match self.samples {
            0 => sample,
            1 => self.value.min(sample),
            _ => self.value + (sample.min(self.value * 1.5) - self.value) / 6.0,
        };
        self.samples = self.samples.saturating_add(1);
    }

    fn known(self) -> Option<f64> {
        (self.samples >= 2).then_some(self.value)
    }
}

/// The acceptance rate over the last few dozen draft tokens.
#[derive(Clone, Copy, Debug)]
struct Odds {
    right: f64,
    tried: f64,
}

impl Odds {
    const fn assumed(chance: f64) -> Self {
        let tried = 4.0;
        let right = chance * tried;
        Self { right, tried }
    }

    fn learn(&mut self, is_right: bool) {
        const KEPT: f64 = 0.97;
        self.right = self.right * KEPT + f64::from(u8::from(is_right));
        self.tried = self.tried * KEPT + 1.0;
    }

    /// Capped below 1, since every run of accepted tokens ends eventually.
    fn chance(self) -> f64 {
        (self.right / self.tried).min(0.98)
    }
}

#[derive(Clone, Copy, Debug)]
struct AcceptanceRates {
    by_match: [Odds; 6],
    by_confidence: [Odds; 6],
    /// The drafter's overall rate, for tokens not yet drafted.
    drafter: Odds,
}

impl AcceptanceRates {
    fn new() -> Self {
        Self {
            by_match: [0.25, 0.4, 0.55, 0.7, 0.85, 0.93].map(Odds::assumed),
            by_confidence: [0.25, 0.4, 0.6, 0.75, 0.88, 0.95].map(Odds::assumed),
            drafter: Odds::assumed(0.7),
        }
    }

    fn odds(&mut self, source: Source) -> &mut Odds {
        match source {
            Source::Lookup(length) => {
                &mut self.by_match[[3, 4, 6, 10, 20].partition_point(|it| *it <= length)]
            }
            Source::Drafter(probability) => {
                let bounds = [0.3, 0.5, 0.7, 0.85, 0.95];
                &mut self.by_confidence[bounds.partition_point(|it| *it <= probability)]
            }
        }
    }
}

/// The batch costs for a given number of answers.
#[derive(Clone, Copy, Debug, Default)]
struct Costs {
    /// Seconds per batch without drafts.
    plain: Estimate,
    /// The time for each number of draft tokens, relative to `plain`.
    ratios: [Estimate; GUESSES_MAX + 1],
    since_plain: u32,
    since_forgotten: u32,
}

impl Costs {
    /// Unmeasured sizes are assumed cheap so that they get tried, but at no less than half the
    /// lowest measured cost per row.
    fn ratio(&self, guesses: usize) -> f64 {
        if let Some(ratio) = self.ratios.get(guesses).and_then(|it| it.known()) {
            return ratio.max(1.0);
        }
        let known = (1..).zip(&self.ratios);
        let rows = known.filter_map(|(rows, it)| Some(it.known()? / f64::from(rows)));
        let least = rows.reduce(f64::min).unwrap_or(0.0) / 2.0 * (guesses + 1) as f64;
        if guesses == 0 {
            1.0
        } else {
            least.max(1.0 + 0.06 * guesses as f64)
        }
    }

    fn needs_plain(&self) -> bool {
        self.plain.known().is_none() || self.since_plain >= PLAIN_EVERY
    }
}

#[derive(Debug)]
pub(super) struct Policy {
    /// Whether to draft regardless of cost, which makes decisions independent of timing.
    is_forced: bool,
    costs: [Costs; GUESSED_ANSWERS as usize],
    records: [AcceptanceRates; 4],
    /// The drafter's seconds per draft token and per catch-up token.
    drafting: (Estimate, Estimate),
    /// The seconds available for trials.
    credit: f64,
}

impl Policy {
    pub(super) fn new(is_forced: bool) -> Self {
        Self {
            is_forced,
            costs: Default::default(),
            records: [AcceptanceRates::new(); 4],
            drafting: Default::default(),
            credit: 0.0,
        }
    }

    /// Resets the baseline, since speed depends on the context.
    pub(super) fn on_new_answer(&mut self) {
        (self.costs.iter_mut()).for_each(|costs| costs.plain = Estimate::default());
    }

    /// Records the duration of a batch with `answers` answers and `guesses` draft tokens in total.
    pub(super) fn on_step(&mut self, answers: usize, guesses: usize, took: Duration) {
        let (costs, took) = (&mut self.costs[answers - 1], took.as_secs_f64());
        if self.is_forced {
            return;
        }
        self.credit = (self.credit + took * TRYING).min(CREDIT_MAX);
        costs.since_plain = if guesses == 0 {
            0
        } else {
            costs.since_plain + 1
        };
        match costs.plain.known() {
            Some(plain) if guesses > 0 => costs.ratios[guesses].learn(took / plain.max(1e-9)),
            Some(_) | None => costs.plain.learn(took),
        }
        costs.since_forgotten = (costs.since_forgotten + 1) % FORGET_EVERY;
        if costs.since_forgotten == 0 {
            (costs.ratios.iter_mut()).for_each(|it| it.samples = it.samples.min(1));
        }
    }

    /// Scores drafts against the sampled tokens, even if they were never sent, so that unused
    /// sources are measured for free.
    pub(super) fn on_drawn(&mut self, kind: TextKind, guesses: &[DraftToken], drawn: &[i32]) {
        let record = &mut self.records[kind.index()];
        for (guess, drawn) in guesses.iter().zip(drawn) {
            let is_right = guess.token == *drawn;
            record.odds(guess.source).learn(is_right);
            if let Source::Drafter(_) = guess.source {
                record.drafter.learn(is_right);
            }
            if !is_right {
                break;
            }
        }
    }

    pub(super) fn on_drafted(&mut self, drafting: Drafting, took: Duration) {
        self.drafting.0.learn(took.as_secs_f64());
        self.pay(drafting, took);
    }

    pub(super) fn on_caught_up(&mut self, drafting: Drafting, tokens: usize, took: Duration) {
        (self.drafting.1).learn(took.as_secs_f64() / tokens.max(1) as f64);
        self.pay(drafting, took);
    }

    fn pay(&mut self, drafting: Drafting, took: Duration) {
        if drafting == Drafting::Trial {
            self.credit -= took.as_secs_f64();
        }
    }

    /// Decides whether to run the drafter, given the lookup matches in `found`. It is `lag` tokens
    /// behind, and the answer has room for `left` more.
    pub(super) fn drafting(
        &self,
        step: Step,
        found: &[DraftToken],
        lag: usize,
        left: usize,
    ) -> Drafting {
        let costs = &self.costs[step.answers - 1];
        let Some(plain) = costs.plain.known().filter(|_| !costs.needs_plain()) else {
            return if self.is_forced {
                Drafting::Yes
            } else {
                Drafting::No
            };
        };
        let guess = self.guess_cost(step) * plain;
        let token = self.drafting.1.known().unwrap_or(plain * 0.03);
        let catching_up = lag.saturating_sub(1) as f64 * token;
        let by_lookup = self.best(step, found, false).1;
        let by_drafter = self.best(step, &[], true).1;
        let saved = (1.0 / by_lookup - 1.0 / by_drafter) * plain * left.min(LEFT_USUAL) as f64;
        // One sample is not enough, so a trial needs credit for several.
        let trial = catching_up + guess * if lag > 1 { 8.0 } else { 1.0 };
        if by_drafter > by_lookup * GAIN_MIN && saved > catching_up {
            Drafting::Yes
        } else if by_drafter <= GAIN_MIN && self.credit >= trial {
            Drafting::Trial
        } else {
            Drafting::No
        }
    }

    /// Whether to draft another token after these.
    pub(super) fn drafts_on(&self, drafting: Drafting, step: Step, guesses: &[DraftToken]) -> bool {
        match drafting {
            Drafting::No => false,
            Drafting::Trial => guesses.is_empty(),
            Drafting::Yes if self.is_forced => guesses.len() < step.most.min(FORCED),
            Drafting::Yes => self.best(step, guesses, true).0 > guesses.len(),
        }
    }

    /// Whether the drafter's tokens are expected to beat the lookup matches.
    pub(super) fn prefers(&self, step: Step, drafted: &[DraftToken], found: &[DraftToken]) -> bool {
        let [by_drafter, by_lookup] = [drafted, found].map(|it| self.best(step, it, false).1);
        !drafted.is_empty() && (self.is_forced || by_drafter >= by_lookup)
    }

    /// How many draft tokens to verify for each answer in the next batch.
    pub(super) fn to_send(&self, proposals: &[(TextKind, &[DraftToken])]) -> Vec<usize> {
        if self.is_forced {
            return proposals.iter().map(|(_, it)| it.len()).collect();
        }
        let mut counts = vec![0; proposals.len()];
        let costs = &self.costs[proposals.len().max(1) - 1];
        if costs.needs_plain() {
            return counts;
        }
        let reached = proposals.iter().enumerate();
        let reached = reached.flat_map(|(at, (kind, guesses))| {
            self.reached(*kind, guesses).map(move |chance| (chance, at))
        });
        let mut reached: Vec<(f64, usize)> = reached.collect();
        reached.sort_by(|one, other| other.0.total_cmp(&one.0));
        let (mut tokens, mut best) = (1.0, (0, GAIN_MIN));
        for (count, (chance, _)) in (1..).zip(&reached) {
            tokens += chance / proposals.len() as f64;
            if tokens / costs.ratio(count) > best.1 {
                best = (count, tokens / costs.ratio(count));
            }
        }
        reached[..best.0]
            .iter()
            .for_each(|(_, at)| counts[*at] += 1);
        counts
    }

    /// For each draft token, the probability that it and all earlier ones are accepted.
    fn reached(&self, kind: TextKind, guesses: &[DraftToken]) -> impl Iterator<Item = f64> {
        let mut record = self.records[kind.index()];
        guesses.iter().scan(1.0, move |chance, guess| {
            *chance *= record.odds(guess.source).chance();
            Some(*chance)
        })
    }

    /// The best draft length and its speedup. With `goes_on`, the drafter may extend `guesses`, and
    /// the drafting time is included.
    fn best(&self, step: Step, guesses: &[DraftToken], goes_on: bool) -> (usize, f64) {
        let costs = &self.costs[step.answers - 1];
        let (most, each) = match goes_on {
            true => (step.most, self.guess_cost(step) * step.answers as f64),
            false => (guesses.len(), 0.0),
        };
        let mut known = self.reached(step.kind, guesses);
        let unknown = self.records[step.kind.index()].drafter.chance();
        let (mut chance, mut tokens) = (1.0, 1.0);
        let mut best = (0, 1.0 / (1.0 + each * guesses.len() as f64));
        for count in 1..=most {
            chance = known.next().unwrap_or(chance * unknown);
            tokens += chance;
            let time = costs.ratio(count * step.answers) + each * count.max(guesses.len()) as f64;
            if tokens / time > best.1 {
                best = (count, tokens / time);
            }
        }
        best
    }

    /// The time to draft one token, relative to a batch without drafts.
    fn guess_cost(&self, step: Step) -> f64 {
        let both = self.drafting.0.known();
        let both = both.zip(self.costs[step.answers - 1].plain.known());
        both.map_or(0.05, |(guess, plain)| guess / plain.max(1e-9))
    }
}
