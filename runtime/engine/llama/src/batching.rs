//! Chooses the jobs and tokens for the next batch. Pure.

use super::job::Running;
use models::config::CHUNK_MAX;
use std::time::Duration;

/// Each job's index, with its number of tokens in the batch.
pub(super) type Parts = Vec<(usize, usize)>;

/// Plans a shared batch: one token for each running answer, plus up to `prompt` prefill tokens. The
/// oldest prompt gets at least half of those and the shortest prompts get the rest, so short
/// prompts finish quickly and long ones do not starve.
pub(super) fn together<'a>(
    jobs: impl Iterator<Item = (usize, &'a Running)>,
    prompt: usize,
    batch: usize,
) -> Parts {
    let jobs = jobs.filter(|(_, job)| job.pending() > 0);
    let (answers, mut prompts): (Vec<_>, Vec<_>) = jobs.partition(|(_, job)| job.pending() == 1);
    let mut parts: Parts = answers.iter().map(|(at, _)| (*at, 1)).take(batch).collect();
    let mut room = prompt.min(batch - parts.len());
    prompts.sort_by_key(|(_, job)| (job.pending(), job.order));
    let oldest = prompts.iter().min_by_key(|(_, job)| job.order);
    let Some((oldest, job)) = oldest.copied() else {
        return parts;
    };
    let mut reserved = job.prompt_part().min(room.div_ceil(2));
    for (at, job) in prompts {
        if at == oldest {
            reserved = 0;
        }
        let part = job.prompt_part().min(room.saturating_sub(reserved));
        if part > 0 {
            parts.push((at, part));
            room -= part;
        }
    }
    parts
}

/// Plans a batch for the least recently served job alone.
pub(super) fn alone<'a>(jobs: impl Iterator<Item = (usize, &'a Running)>, chunk: usize) -> Parts {
    let next = jobs.filter(|(_, job)| job.pending() > 0);
    let next = next.min_by_key(|(_, job)| (job.served, job.order));
    let part = next.map(|(at, job)| (at, job.exact_part(chunk)));
    part.into_iter().collect()
}

/// A model's prefill speed, measured on past batches.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    micros_per_token: f64,
    /// The minimum prefill batch when no answer is running.
    alone_min: usize,
}

impl Pace {
    /// A large GPU batch amortises a high fixed cost. If that cost is near [`HOLD_ALONE`], the
    /// measured speed alone would shrink the batch to nothing.
    pub(super) fn of(batch: usize, is_on_gpu: bool) -> Self {
        let is_large = is_on_gpu && batch > CHUNK_MAX as usize;
        Self {
            micros_per_token: UNKNOWN_MICROS,
            alone_min: if is_large { batch } else { ALONE_MIN },
        }
    }

    /// Records the duration of a batch.
    pub(super) fn learn(&mut self, tokens: usize, took: Duration) {
        // A few tokens take as long as one, so small batches do not reflect prefill speed.
        if tokens >= LEARN_FROM {
            let micros = took.as_micros() as f64 / tokens as f64;
            self.micros_per_token += (micros - self.micros_per_token) / 2.0;
        }
    }

    /// The prefill tokens per batch, limited by the acceptable delay for running answers or, if
    /// there are none, for commands.
    pub(super) fn prompt_tokens(self, beside_answers: bool) -> usize {
        let (hold, least) = match beside_answers {
            true => (HOLD, PROMPT_MIN),
            false => (HOLD_ALONE, self.alone_min),
        };
        let tokens = hold.as_micros() as f64 / self.micros_per_token.max(0.01);
        (tokens.round() as usize).clamp(least, usize::from(u16::MAX))
    }

    /// The prefill tokens per batch of background jobs. A new question waits for the batch to end.
    pub(super) fn background_tokens(self) -> usize {
        (self.prompt_tokens(true).max(BACKGROUND_MIN))
            .clamp(self.alone_min, self.prompt_tokens(false))
    }
}

/// The initial estimate: a small model on a ten-year-old CPU. The first batch corrects it.
const UNKNOWN_MICROS: f64 = 5_000.0;
/// The smallest batch that counts towards the prefill speed.
const LEARN_FROM: usize = 8;
/// How long prefill may stall a running answer. Users do not notice a pause this short.
const HOLD: Duration = Duration::from_millis(150);
/// How long a prefill-only batch may delay other requests. Small batches are inefficient: a quarter
/// of this made a long prompt a third slower on two cores.
const HOLD_ALONE: Duration = Duration::from_secs(2);
/// The minimum prefill batch, just large enough to measure the speed. With 32, answers were five
/// times slower during prefill on a busy CPU.
const PROMPT_MIN: usize = LEARN_FROM;
/// The minimum when no answer is running. llama.cpp's CPU attention is five times slower below this
/// size, so deep in a prompt each small batch would shrink the next.
const ALONE_MIN: usize = 64;
/// One tile of the CPU's matrix kernel. Smaller batches unpack the weights more often.
const BACKGROUND_MIN: usize = 128;

#[cfg(test)]
mod tests {
    use super::super::job::tests::running;
    use super::*;

    /// Plans a batch for jobs with these numbers of pending tokens, oldest first.
    fn parts(pending: &[usize], prompt: usize, batch: usize) -> Parts {
        let jobs: Vec<Running> = (0..).zip(pending).map(|(n, p)| running(n, *p, 0)).collect();
        together(jobs.iter().enumerate(), prompt, batch)
    }

    #[test]
    fn prefill_does_not_stall_decoding_sequences() {
        assert_eq!(parts(&[1, 500, 1], 10, 512), [(0, 1), (2, 1), (1, 10)]);
        assert_eq!(parts(&[1, 1, 1], 10, 512), [(0, 1), (1, 1), (2, 1)]);
    }

    #[test]
    fn short_prompt_does_not_wait_for_long_prompt() {
        assert_eq!(parts(&[500, 7], 20, 512), [(1, 7), (0, 13)]);
        assert_eq!(parts(&[500, 400], 20, 512), [(1, 10), (0, 10)]);
        assert_eq!(parts(&[500, 15, 3], 20, 512), [(2, 3), (1, 7), (0, 10)]);
    }

    #[test]
    fn prefill_stops_at_end_of_shared_prefix() {
        let mut jobs = [running(0, 500, 0), running(1, 500, 0)];
        jobs[0].lends_at = 7;
        assert_eq!(
            together(jobs.iter().enumerate(), 100, 512),
            [(0, 7), (1, 93)]
        );
    }

    #[test]
    fn never_exceeds_batch_size() {
        assert_eq!(parts(&[1, 1, 500], 100, 8), [(0, 1), (1, 1), (2, 6)]);
        let many = parts(&[1; 9], 100, 8);
        assert_eq!(many.len(), 8);
    }

    #[test]
    fn exact_mode_serves_jobs_round_robin() {
        let mut jobs = [running(0, 9, 0), running(1, 1, 0)];
        let next = |jobs: &[Running; 2]| alone(jobs.iter().enumerate(), 4);
        assert_eq!(next(&jobs), [(0, 4)]);
        jobs[0].served = 1;
        assert_eq!(next(&jobs), [(1, 1)]);
        jobs[1].waits = true;
        assert_eq!(next(&jobs), [(0, 4)]);
    }

    #[test]
    fn keeps_large_gpu_batch_despite_high_fixed_cost() {
        for (batch, is_on_gpu, expected) in
            [(2_048, true, 2_048), (512, true, 64), (2_048, false, 64)]
        {
            let mut pace = Pace::of(batch, is_on_gpu);
            for _ in 0..50 {
                pace.learn(pace.prompt_tokens(false), Duration::from_secs(3));
            }
            assert_eq!(pace.prompt_tokens(false), expected);
            assert!(pace.prompt_tokens(true) < 128, "answers still come first");
        }
    }

    #[test]
    fn slow_model_prefills_smaller_batches() {
        let mut pace = Pace::of(512, false);
        for _ in 0..20 {
            pace.learn(100, Duration::from_millis(200));
        }
        assert_eq!(pace.prompt_tokens(true), 75);
        assert_eq!(pace.prompt_tokens(false), 1_000);
        for _ in 0..20 {
            pace.learn(1, Duration::from_secs(1));
        }
        assert_eq!(pace.prompt_tokens(true), 75, "one token says nothing");
        for _ in 0..20 {
            pace.learn(16, Duration::from_secs(8));
        }
        assert_eq!(pace.prompt_tokens(true), 8, "more holds up answers");
        assert_eq!(pace.prompt_tokens(false), 64, "fewer are read slowly");
    }
}
