//! Speculative decoding: a batch appends draft tokens to an answer, and accepts them for as long as
//! they match what the model samples.
//!
//! Every token is still sampled from the model's own logits, so a rejected draft costs time but
//! changes nothing except rounding.
//!
//! Drafts come from n-gram matches in the text (`lookup`) or from a [`Drafter`]: a small model
//! (`draft_model`) or multi-token prediction layers (`head`). `policy` measures their cost and
//! benefit, and decides how many to verify per batch.

mod draft_model;
mod head;
mod lookup;
mod policy;
#[cfg(test)]
mod tests;

use super::heartbeat::now;
use super::job::Running;
use super::llama::{Llama, backend, devices, narrow, pick, wide};
use crate::sampling::Draw;
use llama_cpp_2::context::params::{KvCacheType, LlamaContextParams};
use llama_cpp_2::model::LlamaModel;
use llama_cpp_2::model::params::LlamaModelParams;
use models::config::rooms::{DRAFT_CELLS, GUESSED_ANSWERS};
use models::ipc::protocol::{DraftKind, DraftSetup, ModelSetup, Setup};
use models::plan::Speculation;
pub(super) use policy::TextKind;
use policy::{DraftToken, Drafting, GUESSES_MAX, Policy, Source};
use std::num::NonZeroU32;
use std::time::Duration;

/// The drafter's batch size. It is small because the answer stalls meanwhile.
const DRAFT_BATCH: usize = 64;
/// llama.cpp splits a batch whose sequences differ in length. A micro-batch with several sequences
/// moves recurrent states between cells without their snapshots, so an answer from an earlier
/// micro-batch would roll back to the wrong state. This cannot happen with two answers.
pub(super) const RECURRENT_ANSWERS: usize = 2;
const _: () = assert!(GUESSES_MAX <= split::GUESSES_MAX as usize);

/// A cheap network that predicts the main model's tokens.
trait Drafter {
    /// How many of a job's tokens it has yet to evaluate, or `None` if it cannot draft for the job.
    fn lag(&mut self, job: &Running) -> Option<usize>;
    /// Evaluates up to `DRAFT_BATCH` pending tokens, excluding the last. Returns how many.
    fn catch_up(&mut self, job: &Running) -> usize;
    /// The logits after the job's tokens and `guesses`, which grows by one token per call.
    fn logits(&mut self, job: &Running, guesses: &[i32]) -> Option<&[f32]>;
    /// Ends this round of drafting.
    fn finish(&mut self, job: &Running);
    /// Reports that the main model evaluated the job's tokens from `from`, starting at batch row
    /// `row`.
    fn on_read(&mut self, _job: &Running, _from: usize, _row: usize) {}
    fn release(&mut self, job: &Running);
}

/// One answer's draft tokens for one batch.
#[derive(Debug)]
pub(super) struct Drafts {
    /// The tokens sent for verification.
    pub(super) sent: Vec<i32>,
    /// Each source's proposal, best first. Both are scored against the answer.
    proposed: [Vec<DraftToken>; 2],
    kind: TextKind,
}

pub(super) struct Speculator {
    policy: Policy,
    drafter: Option<Box<dyn Drafter>>,
    /// The most draft tokens that one answer can roll back.
    depth: usize,
    /// The most answers to draft for at once.
    answers_max: usize,
    /// The main model's vocabulary size. A drafter's may be slightly larger.
    tokens: i32,
    guessed: u64,
    right: u64,
}

impl Speculator {
    /// Returns `None` if speculation is off. A drafter that fails to load is skipped.
    pub(super) fn new(llama: &mut Llama, setup: &ModelSetup, all: &Setup) -> Option<Self> {
        let depth = match llama.cuts {
            true => GUESSES_MAX,
            false => wide(setup.snapshots),
        };
        llama.placed.room.speculates &= depth > 0;
        if !llama.placed.room.speculates {
            return None;
        }
        let drafter = setup.draft.as_ref().and_then(|draft| {
            let name = draft.path.as_deref().unwrap_or("the model's MTP head");
            let log = |why: &String| super::sandbox::log(&format!("{name} is not used: {why}"));
            load(llama, draft, all).inspect_err(log).ok()
        });
        llama.placed.drafts = drafter.is_some();
        Some(Self {
            policy: Policy::new(setup.speculation == Speculation::Always),
            drafter,
            depth,
            answers_max: match llama.cuts {
                true => wide(GUESSED_ANSWERS),
                false => RECURRENT_ANSWERS,
            },
            tokens: llama.model.n_vocab(),
            guessed: 0,
            right: 0,
        })
    }

    /// The numbers of verified and accepted draft tokens.
    pub(super) const fn counts(&self) -> (u64, u64) {
        (self.guessed, self.right)
    }

    /// Drafts at most `free` tokens across these answers, or none if there are too many answers.
    pub(super) fn guess(&mut self, jobs: &[&Running], free: usize) -> Vec<Drafts> {
        let answers = jobs.len();
        if answers > self.answers_max {
            return Vec::new();
        }
        if jobs.iter().any(|job| job.tokens.len() == job.prompt + 1) {
            self.policy.on_new_answer();
        }
        let share = free.min(GUESSES_MAX) / answers.max(1);
        let mut all: Vec<Drafts> = jobs
            .iter()
            .map(|job| self.propose(job, answers, share))
            .collect();
        let proposals = all.iter().map(|it| (it.kind, &it.proposed[0][..]));
        let counts = self.policy.to_send(&Vec::from_iter(proposals));
        for (guesses, count) in all.iter_mut().zip(counts) {
            guesses.sent = guesses.proposed[0][..count]
                .iter()
                .map(|it| it.token)
                .collect();
        }
        all
    }

    fn propose(&mut self, job: &Running, answers: usize, share: usize) -> Drafts {
        // An answer's last token is sampled, never drafted.
        let left = job.end.saturating_sub(job.tokens.len() + 1);
        let (kind, most) = (job.text_kind, left.min(share).min(self.depth));
        let found = lookup::guess(&job.tokens, most);
        let step = policy::Step {
            kind,
            answers,
            most,
        };
        let drafted = self.draft(job, step, &found);
        let proposed = match self.policy.prefers(step, &drafted, &found) {
            true => [drafted, found],
            false => [found, drafted],
        };
        Drafts {
            sent: Vec::new(),
            proposed,
            kind,
        }
    }

    /// Runs the drafter if it is expected to beat the lookup matches in `found`.
    fn draft(
        &mut self,
        job: &Running,
        step: policy::Step,
        found: &[DraftToken],
    ) -> Vec<DraftToken> {
        let Some(drafter) = self.drafter.as_mut().filter(|_| step.most > 0) else {
            return Vec::new();
        };
        let Some(lag) = drafter.lag(job) else {
            return Vec::new();
        };
        let left = job.end.saturating_sub(job.tokens.len());
        let drafting = self.policy.drafting(step, found, lag, left);
        if drafting == Drafting::No {
            return Vec::new();
        }
        let mut behind = lag;
        // Catch up one batch at a time, so that the answer keeps moving.
        if lag > GUESSES_MAX + 1 {
            let begin = now();
            let read = drafter.catch_up(job);
            self.policy.on_caught_up(drafting, read, begin.elapsed());
            behind -= read;
        }
        let (mut guesses, mut tokens) = (Vec::new(), Vec::new());
        while behind <= GUESSES_MAX + 1 && self.policy.drafts_on(drafting, step, &guesses) {
            let begin = now();
            // Use the main model's sampling noise, so that similar logits give the same token.
            let position = job.position() + narrow(tokens.len());
            let draw = Draw {
                position,
                ..job.draw
            };
            let guess = drafter
                .logits(job, &tokens)
                .and_then(|it| guess_of(it, draw));
            self.policy.on_drafted(drafting, begin.elapsed());
            let Some(guess) = guess.filter(|it| it.token < self.tokens) else {
                break;
            };
            tokens.push(guess.token);
            guesses.push(guess);
        }
        drafter.finish(job);
        guesses
    }

    /// Records that the model evaluated a job's tokens from `from`, starting at batch row `row`,
    /// and sampled the next ones.
    pub(super) fn on_read(
        &mut self,
        job: &Running,
        (from, row): (usize, usize),
        guesses: Option<&Drafts>,
    ) {
        if let Some(drafter) = &mut self.drafter {
            drafter.on_read(job, from, row);
        }
        let Some(guesses) = guesses else { return };
        let drawn = job.tokens.get(from + 1..).unwrap_or_default();
        self.guessed += guesses.sent.len() as u64;
        self.right += super::state_cache::common(&guesses.sent, drawn) as u64;
        for proposed in &guesses.proposed {
            self.policy.on_drawn(guesses.kind, proposed, drawn);
        }
    }

    /// Records the duration of a decode batch with these drafts.
    pub(super) fn on_step(&mut self, guesses: &[Drafts], took: Duration) {
        let sent = guesses.iter().map(|it| it.sent.len()).sum();
        self.policy.on_step(guesses.len(), sent, took);
    }

    pub(super) fn release(&mut self, job: &Running) {
        if let Some(drafter) = &mut self.drafter {
            drafter.release(job);
        }
    }
}

/// Samples a draft token from the drafter's logits, along with its probability.
fn guess_of(logits: &[f32], draw: Draw) -> Option<DraftToken> {
    let token = pick(logits, draw).ok()?;
    let own = *logits.get(usize::try_from(token).ok()?)?;
    // Lower logits contribute almost nothing to the sum.
    let rivals = logits.iter().filter(|logit| **logit > own - 8.0);
    let probability = 1.0 / rivals.map(|logit| (logit - own).exp()).sum::<f32>();
    Some(DraftToken {
        token,
        source: Source::Drafter(probability),
    })
}

/// Loads a drafter alongside its model and runs a smoke test.
fn load(llama: &mut Llama, draft: &DraftSetup, all: &Setup) -> Result<Box<dyn Drafter>, String> {
    let model = match &draft.path {
        None => llama.model,
        Some(path) => {
            let params = LlamaModelParams::default().with_devices(&devices(all)?);
            let params = (params.map_err(|error| error.to_string())?)
                .with_n_gpu_layers(if llama.placed.layers > 0 { 999 } else { 0 })
                .with_load_mtp(draft.kind != DraftKind::Model);
            let model = LlamaModel::load_from_file(backend()?, path, &params);
            let model = model.map_err(|_| super::native::why_unread())?;
            if !has_vocabulary_of(&model, llama.model) {
                return Err("its vocabulary differs from the main model's".to_owned());
            }
            Box::leak(Box::new(model))
        }
    };
    let cells = llama.placed.room.cells.min(DRAFT_CELLS);
    // llama.cpp aborts if the batch size is below the number of sequences.
    let batch = narrow(DRAFT_BATCH).max(llama.params.n_seq_max());
    let params: LlamaContextParams = (llama.params.clone())
        .with_n_rs_seq(0)
        .with_n_batch(batch)
        .with_n_ubatch(batch);
    let own_cache = (params.clone())
        .with_n_ctx(NonZeroU32::new(cells))
        .with_type_k(KvCacheType::F16)
        .with_type_v(KvCacheType::F16);
    Ok(match draft.kind {
        DraftKind::Model => Box::new(draft_model::DraftModel::new(model, own_cache)?),
        DraftKind::Head => Box::new(head::Head::new(model, own_cache, llama, false)?),
        DraftKind::SharingHead => {
            let params = params.with_n_ctx(NonZeroU32::new(llama.placed.room.cells));
            Box::new(head::Head::new(model, params, llama, true)?)
        }
    })
}

/// Whether two models share token ids. Sizes within a family differ in padding and a few special
/// tokens.
fn has_vocabulary_of(draft: &LlamaModel, model: &LlamaModel) -> bool {
    const DIFFERENT_MAX: usize = 128;
    let pairs = draft.tokens(true).zip(model.tokens(true));
    let different = pairs.filter(|(one, other)| one != other).count();
    different + wide(draft.n_vocab().abs_diff(model.n_vocab())) / 8 <= DIFFERENT_MAX
}
