//! Plans which tokens of which jobs the next computation reads. Pure.

use super::job::Running;
use models::config::CHUNK_MAX;
use std::time::Duration;

/// The number of tokens to read for each job, by the job's index in the list.
pub(super) type Parts = Vec<(usize, usize)>;

/// One computation for all jobs of a model. It reads the next token of every running answer, and up
/// to `prompt` tokens of prompts. The oldest prompt gets at least half of them, and the shortest
/// ones the rest: so a short question is answered soon, and a long one makes progress.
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

/// One computation for one job: the one that was served least recently.
pub(super) fn alone<'a>(jobs: impl Iterator<Item = (usize, &'a Running)>, chunk: usize) -> Parts {
    let next = jobs.filter(|(_, job)| job.pending() > 0);
    let next = next.min_by_key(|(_, job)| (job.served, job.order));
    let part = next.map(|(at, job)| (at, job.exact_part(chunk)));
    part.into_iter().collect()
}

/// How fast a model reads prompts, measured on past computations.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    micros_per_token: f64,
    /// The minimum that is read at once if no answer waits.
    alone_min: usize,
}

impl Pace {
    /// A GPU has a large batch because each computation has a high fixed cost. If that is near
    /// [`HOLD_ALONE`], the pace alone would shrink the batch to nothing.
    pub(super) fn of(batch: usize, is_on_gpu: bool) -> Self {
        let is_large = is_on_gpu && batch > CHUNK_MAX as usize;
        Self {
            micros_per_token: UNKNOWN_MICROS,
            alone_min: if is_large { batch } else { ALONE_MIN },
        }
    }

    /// Records how long a number of tokens took.
    pub(super) fn learn(&mut self, tokens: usize, took: Duration) {
        // A few tokens take as long as one, so they do not show the pace of a prompt.
        if tokens >= LEARN_FROM {
            let micros = took.as_micros() as f64 / tokens as f64;
            self.micros_per_token += (micros - self.micros_per_token) / 2.0;
        }
    }

    /// The number of prompt tokens that a computation reads: as many as running answers can wait
    /// for, or as commands can if there is no answer.
    pub(super) fn prompt_tokens(self, beside_answers: bool) -> usize {
        let (hold, least) = match beside_answers {
            true => (HOLD, PROMPT_MIN),
            false => (HOLD_ALONE, self.alone_min),
        };
        let tokens = hold.as_micros() as f64 / self.micros_per_token.max(0.01);
        (tokens.round() as usize).clamp(least, usize::from(u16::MAX))
    }
}

/// The pace of a ten-year-old processor with a small model; it is corrected after the first
/// computation.
const UNKNOWN_MICROS: f64 = 5_000.0;
/// The minimum number of tokens of a computation that shows a prompt's pace.
const LEARN_FROM: usize = 8;
/// How long a running answer may pause while a prompt is read: less than a user notices.
const HOLD: Duration = Duration::from_millis(150);
/// How long another request may wait if only prompts are read. With a quarter of this time a long
/// prompt took a third longer on two cores: few tokens at once are read slowly.
const HOLD_ALONE: Duration = Duration::from_secs(2);
/// The minimum that a slow model reads at once: the pace is measured from this number on. With 32,
/// answers came five times slower while a prompt was read on a busy processor.
const PROMPT_MIN: usize = LEARN_FROM;
/// The same if no answer waits. llama.cpp's attention on a processor is five times slower for fewer
/// tokens. Deep in a prompt, a smaller batch would lower the pace and so shrink the next one too.
const ALONE_MIN: usize = 64;

#[cfg(test)]
mod tests {
    use super::super::job::tests::running;
    use super::*;

    /// The parts of jobs with these numbers of unread tokens, the oldest first.
    fn parts(pending: &[usize], prompt: usize, batch: usize) -> Parts {
        let jobs: Vec<Running> = (0..).zip(pending).map(|(n, p)| running(n, *p, 0)).collect();
        together(jobs.iter().enumerate(), prompt, batch)
    }

    #[test]
    fn every_answer_goes_on_whatever_is_read_beside_it() {
        assert_eq!(parts(&[1, 500, 1], 10, 512), [(0, 1), (2, 1), (1, 10)]);
        assert_eq!(parts(&[1, 1, 1], 10, 512), [(0, 1), (1, 1), (2, 1)]);
    }

    #[test]
    fn a_short_question_does_not_wait_for_a_long_one() {
        assert_eq!(parts(&[500, 7], 20, 512), [(1, 7), (0, 13)]);
        assert_eq!(parts(&[500, 400], 20, 512), [(1, 10), (0, 10)]);
        assert_eq!(parts(&[500, 15, 3], 20, 512), [(2, 3), (1, 7), (0, 10)]);
    }

    #[test]
    fn a_prompt_is_read_up_to_where_another_one_copies_it() {
        let mut jobs = [running(0, 500, 0), running(1, 500, 0)];
        jobs[0].lends_at = 7;
        assert_eq!(
            together(jobs.iter().enumerate(), 100, 512),
            [(0, 7), (1, 93)]
        );
    }

    #[test]
    fn no_computation_is_larger_than_the_batch() {
        assert_eq!(parts(&[1, 1, 500], 100, 8), [(0, 1), (1, 1), (2, 6)]);
        let many = parts(&[1; 9], 100, 8);
        assert_eq!(many.len(), 8);
    }

    #[test]
    fn each_job_has_its_turn_where_they_are_computed_alone() {
        let mut jobs = [running(0, 9, 0), running(1, 1, 0)];
        let next = |jobs: &[Running; 2]| alone(jobs.iter().enumerate(), 4);
        assert_eq!(next(&jobs), [(0, 4)]);
        jobs[0].served = 1;
        assert_eq!(next(&jobs), [(1, 1)]);
        jobs[1].waits = true;
        assert_eq!(next(&jobs), [(0, 4)]);
    }

    #[test]
    fn a_gpu_that_copies_experts_for_each_batch_keeps_its_batch_full() {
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
    fn a_slow_model_reads_less_at_once() {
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
