//! The model's side of a shared prefill. The worker decides when a batch stops waiting for a
//! helper's results.
//!
//! The provider computes the first batch of an unfamiliar build or back end itself, and compares.

mod origins;
mod self_test;
#[cfg(test)]
mod tests;

use super::{Model, digest, places};
use crate::heartbeat::now;
use crate::job::Running;
use crate::layers::{self, Head, Layers, Layout};
use crate::llama::{Fault, Llama, narrow, wide};
use crate::sandbox::log;
use crate::sequences::BEGIN_OF_ANSWER;
use messages::ports::cache::{Batch, Bounds, Terms};
use messages::wire::prefill::TOKENS_MIN;
use messages::{Digest, Micros};
use models::ipc::protocol::Setup;
use std::collections::BTreeMap;

pub(super) use origins::Origins;

/// Whether this model can share a prefill on this device.
#[derive(Debug)]
pub(super) enum Support {
    /// The self-test runs on first use, so that it costs nothing on a computer that works alone.
    Untested,
    Passed(Layout),
    No,
}

/// A job's shared prefill.
#[derive(Debug)]
pub(crate) struct Shared {
    batch: usize,
    end: usize,
    pub(crate) bounds: Bounds,
    /// Validated results of the previous node, by the batch's start.
    fed: BTreeMap<usize, (Head, Vec<u8>)>,
}

/// The outcome of a job's last shared batch.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// A helper's batch comes with its results.
    Computed(Batch, Vec<u8>),
    Failed,
}

impl Support {
    pub(super) fn of(llama: &Llama, all: &Setup, is_exact: bool) -> Self {
        // When a GPU borrows experts from main memory, ggml aborts on a skipped layer's choices.
        let is_in_one_place = all.gpus.is_empty() || llama.placed.layers >= llama.placed.layers_all;
        // The self-test needs a sequence of its own.
        match is_in_one_place && !is_exact && llama.params.n_seq_max() > 1 {
            true => Self::Untested,
            false => Self::No,
        }
    }
}

impl Model {
    /// The number of cached tokens, if helpers could share the rest of a new job's prefill.
    pub(crate) fn shareable(&self, job: &Running) -> Option<u32> {
        let is_long = |cached: u32| end_of(job) >= wide(cached.saturating_add(TOKENS_MIN));
        let is_wanted = job.follow.is_none() && !job.is_background && is_long(0);
        // A cache that is being copied may leave nothing to share.
        (is_wanted && !job.expects_copy && self.may_share(job)).then_some(())?;
        Some(self.wanted(job)?.need.known.max(narrow(job.read))).filter(|cached| is_long(*cached))
    }

    fn may_share(&self, job: &Running) -> bool {
        !matches!(self.support, Support::No) && job.over.is_none() && job.pictures.next(0).is_none()
    }

    /// Starts a job's shared prefill, or replaces it.
    pub(crate) fn share(&mut self, job: &mut Running, batch: u32) -> Option<Terms> {
        job.shared = None;
        let format = self.sequences.format.as_ref()?.digest;
        (self.may_share(job) && (1..=self.llama.batch_max).contains(&wide(batch))).then_some(())?;
        if matches!(self.support, Support::Untested) {
            let slot = self.sequences.free_slot(&mut self.llama, None)?;
            self.support = self_test::run(&mut self.llama, slot);
        }
        let Support::Passed(layout) = &self.support else {
            return None;
        };
        let bytes_max = layout.bytes(layout.layers - 1, wide(batch));
        (bytes_max <= RESULTS_BYTES_MAX).then_some(())?;
        let (prompt, end) = (digest(&job.tokens[..job.prompt]), end_of(job));
        job.shared = Some(Shared {
            batch: wide(batch),
            end,
            bounds: Bounds::default(),
            fed: BTreeMap::new(),
        });
        let layout = postcard::to_extend(layout, Vec::new()).ok()?;
        let parts = [&format.0[..], &prompt.0, &batch.to_le_bytes(), &layout];
        Some(Terms {
            key: Digest::of("mesh-node shared prefill v2", &parts),
            position: narrow(job.read),
            end: narrow(end),
            bytes_max: bytes_max as u64,
        })
    }

    /// Stores the previous node's results for a batch. Invalid ones end the sharing, and the
    /// function returns false.
    pub(crate) fn feed(&self, job: &mut Running, start: u32, results: Vec<u8>) -> bool {
        let (Support::Passed(layout), Some(shared)) = (&self.support, &mut job.shared) else {
            return true;
        };
        let (start, until) = (
            wide(start),
            job.assignment.map(|it| until(layout, it.depth)),
        );
        let tokens = shared.end.saturating_sub(start).min(shared.batch);
        let head = layout.check(&results, tokens);
        let Some(head) = head.filter(|it| until.is_none_or(|until| it.layers <= until)) else {
            log("a helper's results are invalid; reading the prompt without it");
            job.shared = None;
            return false;
        };
        shared.fed.retain(|at, _| *at >= job.read);
        shared.fed.insert(start, (head, results));
        true
    }

    /// Runs the next batch of a shared prefill. Returns whether it did, or `None` if an ordinary
    /// batch should run. Shared batches are long, so they do not run beside other jobs.
    pub(super) fn compute_shared(
        &mut self,
        jobs: &mut [&mut Running],
        turn: u64,
        answers: bool,
    ) -> Option<bool> {
        let [job] = jobs else { return None };
        let (start, is_helper) = (job.read, job.assignment.is_some());
        job.shared.take_if(|it| start >= it.end && !is_helper);
        let is_ready = job.slot.is_some() && job.pending() > 0 && (is_helper || !answers);
        let shared = job.shared.as_mut().filter(|_| is_ready)?;
        shared.fed.retain(|at, _| *at >= start);
        let Bounds { alone, limit } = shared.bounds;
        if !is_helper && alone == u32::MAX && shared.fed.is_empty() {
            return None;
        }
        let (size, end, is_aligned) =
            (shared.batch, shared.end, start.is_multiple_of(shared.batch));
        let waits = is_aligned && start >= wide(alone) && !shared.fed.contains_key(&start);
        if waits || start >= end.min(wide(limit)) {
            return Some(false);
        }
        let input = shared.fed.remove(&start);
        // All nodes must cut their batches at the same positions.
        for at in job.checkpoints.iter_mut().filter(|at| **at < end) {
            *at -= *at % size;
        }
        let tokens = (start + 1).next_multiple_of(size).min(end) - start;
        let after = input.as_ref().map(|(head, it)| (*head, &it[..]));
        let outcome = self.run_shared(jobs, (tokens, turn), after);
        let job = &mut *jobs[0];
        job.outcome = Some(match outcome {
            Ok(None) => {
                log(
                    "a helper's results differ from this computer's; reading the prompt without it",
                );
                job.shared = None;
                Outcome::Failed
            }
            // Only whole batches are of use to the next node.
            Ok(Some((batch, _))) if !is_aligned => {
                Outcome::Computed(Batch { bytes: 0, ..batch }, Vec::new())
            }
            Ok(Some((batch, results))) => Outcome::Computed(batch, results),
            Err(fault) => {
                if let Fault::Failed(why) = fault {
                    log(&format!("shared prefill is off for this model: {why}"));
                    self.support = Support::No;
                }
                let slot = job.slot?;
                job.shared = None;
                job.set_read(start, |positions| self.llama.keep(slot, positions));
                Outcome::Failed
            }
        });
        Some(true)
    }

    /// Returns `None` if the input proved wrong. The batch is then computed without it.
    fn run_shared(
        &mut self,
        jobs: &mut [&mut Running],
        (tokens, turn): (usize, u64),
        input: Option<(Head, &[u8])>,
    ) -> Result<Option<(Batch, Vec<u8>)>, Fault> {
        let Support::Passed(layout) = &self.support else {
            return Err(Fault::Failed("an earlier batch has failed".to_owned()));
        };
        self.sequences.reserve(&mut self.llama, jobs);
        let (start, parts) = (jobs[0].read, vec![(0, tokens)]);
        let until = jobs[0].assignment.map(|it| until(layout, it.depth));
        let origin = self.origins.after(input.map(|it| it.0));
        let unverified = input.filter(|it| until.is_none() && !self.origins.trusts(it.0));
        let after = input.filter(|_| unverified.is_none());
        let layers = Layers {
            after: after.map(|(head, results)| (head.layers, results)),
            wanted: (until.map(|layers| Head { layers, origin })).or_else(|| Some(unverified?.0)),
            stops: until.is_some(),
        };
        let (batch, begin) = (places(jobs, &parts, &[]), now());
        let mut results = layers::decode(&mut self.llama, &batch, layers, layout)?;
        let (all, skipped) = (layout.layers, after.map_or(0, |it| it.0.layers));
        let each = begin.elapsed() / (until.unwrap_or(all) - skipped).max(1);
        let time = |layers: u32| Micros(u64::try_from((each * layers).as_micros()).unwrap_or(0));
        let is_faulty = unverified.is_some_and(|(head, theirs)| {
            let own = std::mem::take(&mut results);
            let agrees = layout.agree([&own, theirs], head.layers, tokens);
            !self.origins.judge(head, agrees)
        });
        match until {
            // A helper's hidden states are incomplete, so no drafter may see them.
            Some(_) => (jobs[0].read, jobs[0].served) = (start + tokens, turn),
            None => self.took(jobs, &parts, &[], turn),
        }
        if is_faulty {
            return Ok(None);
        }
        let batch = Batch {
            start: narrow(start),
            tokens: narrow(tokens),
            whole: time(all),
            saved: time(skipped),
            bytes: results.len() as u64,
        };
        Ok(Some((batch, results)))
    }
}

/// The provider prefills the last tokens alone: it needs their logits, and a checkpoint first.
const fn end_of(job: &Running) -> usize {
    job.prompt.saturating_sub(BEGIN_OF_ANSWER)
}

/// A helper's number of layers. The provider keeps the last one, whose output drafters need.
fn until(layout: &Layout, depth: u8) -> u32 {
    ((layout.layers * u32::from(depth) + 128) / 256).clamp(1, layout.layers - 1)
}

/// A node holds a few batches outside its model's budget. A 70B model's largest has 170 MiB.
const RESULTS_BYTES_MAX: usize = 256 << 20;
