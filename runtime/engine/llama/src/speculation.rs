//! Speculative decoding: a computation reads guessed tokens behind an answer's last one, and the
//! answer goes on for as long as the guesses are what the model draws.
//!
//! Each token is still drawn from the model's own logits, as if it had come alone. So a wrong guess
//! costs time, and changes nothing but rounding.
//!
//! Guesses come from the text itself (`lookup`), and from a [`Drafter`]: a small model
//! (`draft_model`) or layers for multi-token prediction (`head`). `policy` measures what they cost
//! and gain, and decides how many a computation reads.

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
use policy::{Drafting, GUESSES_MAX, Guess, Policy, Source};
use std::num::NonZeroU32;
use std::time::Duration;

/// The tokens that a drafter reads at once. Its answer pauses for that, so they are few.
const DRAFT_BATCH: usize = 64;
/// llama.cpp cuts a batch whose sequences differ in length. A part with several sequences moves
/// recurrent states between cells, and leaves their snapshots behind: an answer of an earlier part
/// would be rolled back to another one's state. With two answers, no such part follows another.
pub(super) const RECURRENT_ANSWERS: usize = 2;
const _: () = assert!(GUESSES_MAX <= split::GUESSES_MAX as usize);

/// A network that is much cheaper than its model, and tries to predict it.
trait Drafter {
    /// How many of a job's tokens it has yet to read; nothing if it cannot guess for the job.
    fn lag(&mut self, job: &Running) -> Option<usize>;
    /// Reads up to `DRAFT_BATCH` of them, but not the last one. Returns how many.
    fn catch_up(&mut self, job: &Running) -> usize;
    /// The logits behind the job's tokens and these guesses, which are one more at each call.
    fn logits(&mut self, job: &Running, guesses: &[i32]) -> Option<&[f32]>;
    /// No more guesses follow.
    fn finish(&mut self, job: &Running);
    /// The model has read a job's tokens from index `from` on, in the batch's rows from `row` on.
    fn on_read(&mut self, _job: &Running, _from: usize, _row: usize) {}
    /// The job has ended.
    fn release(&mut self, job: &Running);
}

/// The guesses for one answer in one computation.
#[derive(Debug)]
pub(super) struct Guesses {
    /// Those that the model reads.
    pub(super) sent: Vec<i32>,
    /// What each source has proposed, the better one first. All of it is compared with the answer.
    proposed: [Vec<Guess>; 2],
    kind: TextKind,
}

/// Guesses for one model.
pub(super) struct Speculator {
    policy: Policy,
    drafter: Option<Box<dyn Drafter>>,
    /// The guesses that one answer can take back.
    depth: usize,
    /// The most answers that are guessed for at once.
    answers_max: usize,
    /// The number of the model's tokens. A drafter may know a few more.
    tokens: i32,
    guessed: u64,
    right: u64,
}

impl Speculator {
    /// Nothing if the model does not guess. A drafter that does not load is left out.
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

    /// How many guesses the model has read, and how many of them were right.
    pub(super) const fn counts(&self) -> (u64, u64) {
        (self.guessed, self.right)
    }

    /// The guesses for each of these answers, at most `free` in all; none if there are too many
    /// answers.
    pub(super) fn guess(&mut self, jobs: &[&Running], free: usize) -> Vec<Guesses> {
        let answers = jobs.len();
        if answers > self.answers_max {
            return Vec::new();
        }
        if jobs.iter().any(|job| job.tokens.len() == job.prompt + 1) {
            self.policy.on_new_answer();
        }
        let share = free.min(GUESSES_MAX) / answers.max(1);
        let mut all: Vec<Guesses> = jobs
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

    fn propose(&mut self, job: &Running, answers: usize, share: usize) -> Guesses {
        // The last token of an answer is drawn, not guessed.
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
        Guesses {
            sent: Vec::new(),
            proposed,
            kind,
        }
    }

    /// Has the drafter guess, as far as that promises more than the guesses that were `found`.
    fn draft(&mut self, job: &Running, step: policy::Step, found: &[Guess]) -> Vec<Guess> {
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
        // One batch at a time, so that the answer goes on meanwhile.
        if lag > GUESSES_MAX + 1 {
            let begin = now();
            let read = drafter.catch_up(job);
            self.policy.on_caught_up(drafting, read, begin.elapsed());
            behind -= read;
        }
        let (mut guesses, mut tokens) = (Vec::new(), Vec::new());
        while behind <= GUESSES_MAX + 1 && self.policy.drafts_on(drafting, step, &guesses) {
            let begin = now();
            // With the noise of the model's own draw, similar logits give the same token.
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

    /// The model has read a job's tokens from an index on, in the batch's rows from another one on,
    /// and has drawn what follows.
    pub(super) fn on_read(
        &mut self,
        job: &Running,
        (from, row): (usize, usize),
        guesses: Option<&Guesses>,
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

    /// A computation for answers with these guesses has taken so long.
    pub(super) fn on_step(&mut self, guesses: &[Guesses], took: Duration) {
        let sent = guesses.iter().map(|it| it.sent.len()).sum();
        self.policy.on_step(guesses.len(), sent, took);
    }

    pub(super) fn release(&mut self, job: &Running) {
        if let Some(drafter) = &mut self.drafter {
            drafter.release(job);
        }
    }
}

/// The token that a drafter's logits give, and how sure the drafter is of it.
fn guess_of(logits: &[f32], draw: Draw) -> Option<Guess> {
    let token = pick(logits, draw).ok()?;
    let own = *logits.get(usize::try_from(token).ok()?)?;
    // The others add next to nothing.
    let rivals = logits.iter().filter(|logit| **logit > own - 8.0);
    let probability = 1.0 / rivals.map(|logit| (logit - own).exp()).sum::<f32>();
    Some(Guess {
        token,
        source: Source::Drafter(probability),
    })
}

/// Loads a drafter beside its model, and has it compute once as a test.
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
    // llama.cpp aborts if a batch has no row for each sequence.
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

/// Whether the ids of two models mean the same. Sizes of one family differ in their padding, and in
/// a few special tokens.
fn has_vocabulary_of(draft: &LlamaModel, model: &LlamaModel) -> bool {
    const DIFFERENT_MAX: usize = 128;
    let pairs = draft.tokens(true).zip(model.tokens(true));
    let different = pairs.filter(|(one, other)| one != other).count();
    different + wide(draft.n_vocab().abs_diff(model.n_vocab())) / 8 <= DIFFERENT_MAX
}
