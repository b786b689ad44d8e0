//! Simulated KV cache transfer. A piece costs its full size on the network, but contains only a
//! description of its conversation.

use super::Engine;
use super::prefill::{Prefill, prefixes};
use crate::drivers::DriverOut;
use messages::ports::cache::{Command, Event, Export, Wanted};
use messages::ports::engine;
use messages::wire::cache::{Need, Offer, Piece, TOKENS_MIN};
use messages::{Digest, Job, JobId, RequestId, Token, read_whole};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// KV cache bytes per token, as for Qwen 3.5 4B.
pub(crate) const TOKEN_BYTES: u64 = 32 * 1024;

#[derive(Debug, Default)]
pub(super) struct Caches {
    /// The caches of ended jobs, keyed by tenant and request.
    kept: BTreeMap<(Digest, RequestId), State>,
    snapshots: BTreeMap<Token, State>,
}

/// The contents of a KV cache.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct State {
    /// The prompt's digest, independent of the tenant.
    prompt: Digest,
    tokens: u32,
}

/// A job's cache transfer state.
#[derive(Debug, Default)]
pub(super) struct TransferState {
    tenant: Digest,
    /// The tenant-independent digest and token count of each prompt prefix.
    prefixes: Vec<(Digest, u32)>,
    pub(super) follows: bool,
    pub(super) is_held: bool,
    is_announced: bool,
    arrived: Option<State>,
}

impl TransferState {
    fn state(&self, prefill: &Prefill, position: u32) -> Option<State> {
        let &(prompt, tokens) = self.prefixes.last()?;
        let tokens = match prefill.is_done() {
            true => prefill.read.max(tokens + position),
            false => prefill.read,
        };
        Some(State { prompt, tokens })
    }

    /// How many tokens of `state` this job can reuse. Generated tokens count only if the whole
    /// prompt matches.
    fn usable(&self, state: State) -> u32 {
        match self.prefixes.iter().rposition(|it| it.0 == state.prompt) {
            Some(at) if at + 1 == self.prefixes.len() => state.tokens,
            Some(at) => state.tokens.min(self.prefixes[at].1),
            None => 0,
        }
    }
}

impl Engine {
    pub(super) fn format(&self) -> Digest {
        Digest::of("simulated format", &[&[self.device.other_cache.into()]])
    }

    pub(super) fn moves_caches(&self) -> bool {
        self.device.token_us > 0 && self.split.is_none() && !self.device.no_token_ids
    }

    /// The number of tokens cached here by an earlier attempt of the same request.
    pub(super) fn left_for(&self, job: &Job) -> u32 {
        let kept = self.caches.kept.get(&(job.tenant, job.id.request));
        kept.map_or(0, |it| it.tokens)
    }

    pub(super) fn begin_moving(&mut self, job: &Job, out: &mut DriverOut) {
        let (format, moves) = (self.format(), self.moves_caches());
        let Some(it) = self.jobs.get_mut(&job.id).filter(|_| moves) else {
            return;
        };
        it.moving = TransferState {
            tenant: job.tenant,
            prefixes: prefixes(job, &[]),
            follows: job.options.transfer.follow.is_some(),
            is_held: job.options.transfer.source.is_some(),
            ..TransferState::default()
        };
        let wanted = Wanted {
            need: Need {
                format,
                known: it.prefill.read,
            },
            tokens: it.prefill.total,
            bytes_max: TOKEN_BYTES * u64::from(kernel::scripted::CONTEXT_TOKENS),
        };
        if it.moving.is_held {
            self.cache_event(Event::Wants(job.id, Some(wanted)), out);
        }
    }

    pub(super) fn announce_caches(&mut self, out: &mut DriverOut) {
        let mut due = Vec::new();
        for (job, it) in self.jobs.iter_mut().filter(|(_, it)| !it.moving.follows) {
            let state = it.moving.state(&it.prefill, it.position);
            if state.is_some_and(|it| it.tokens >= TOKENS_MIN)
                && !std::mem::replace(&mut it.moving.is_announced, true)
            {
                due.push(*job);
            }
        }
        due.into_iter()
            .for_each(|job| self.cache_event(Event::Keeps(job), out));
    }

    /// Ends a job and retains its KV cache.
    pub(super) fn end(&mut self, job: JobId) {
        if let Some(it) = self.jobs.remove(&job)
            && it.sharing.assignment.is_none()
            && let Some(state) = it.moving.state(&it.prefill, it.position)
        {
            self.caches
                .kept
                .insert((it.moving.tenant, job.request), state);
        }
    }

    pub(super) fn on_cache(&mut self, command: Command, out: &mut DriverOut) {
        let event = match command {
            Command::Export(export) => Event::Offered(export.token, self.snapshot(&export)),
            Command::Read(token, span) => {
                let state = self.caches.snapshots.get(&token);
                let batch = self
                    .jobs
                    .values()
                    .find_map(|it| it.sharing.ready.get(&token));
                let bytes = state.and_then(|it| postcard::to_stdvec(it).ok());
                let bytes = bytes.or_else(|| postcard::to_stdvec(batch?).ok());
                Event::Piece(token, span, Piece(bytes.unwrap_or_default().into()))
            }
            Command::Write {
                job, span, piece, ..
            } => {
                if let Some(it) = self.jobs.get_mut(&job) {
                    (it.moving.arrived, it.sharing.arrived) = (read_whole(&piece.0), piece.0);
                }
                Event::Written(job, span)
            }
            Command::Import(job) => {
                self.import(job, out);
                return self.announce_sharing(job, out);
            }
            Command::Proceed(job) => return self.proceed(job, out),
            Command::Release(token) => {
                self.jobs
                    .values_mut()
                    .for_each(|it| _ = it.sharing.ready.remove(&token));
                return self.caches.snapshots.retain(|it, _| *it != token);
            }
            Command::Share(job, batch) => Event::Terms(job, self.share(job, batch)),
            Command::Bound(job, bounds) => return self.bound(job, bounds, out),
            Command::Feed(job, start) => return self.feed(job, start, out),
            Command::Discard(job) => return self.announce_sharing(job, out),
        };
        self.cache_event(event, out);
    }

    fn snapshot(&mut self, export: &Export) -> Option<Offer> {
        let named = (export.tenant, export.request);
        let mut jobs = self
            .jobs
            .iter()
            .filter(|it| it.1.sharing.assignment.is_none());
        let running = jobs.find(|(id, it)| (it.moving.tenant, id.request) == named);
        let running = running.and_then(|(_, it)| it.moving.state(&it.prefill, it.position));
        let state = running.or_else(|| self.caches.kept.get(&named).copied())?;
        if export.need.format != self.format() || !export.need.is_met_by(state.tokens) {
            return None;
        }
        self.caches.snapshots.insert(export.token, state);
        Some(Offer {
            tokens: state.tokens,
            bytes: TOKEN_BYTES * u64::from(state.tokens),
        })
    }

    fn import(&mut self, job: JobId, out: &mut DriverOut) {
        let Some(it) = self.jobs.get_mut(&job) else {
            return;
        };
        let usable = it.moving.arrived.map_or(0, |state| it.moving.usable(state));
        if usable <= it.prefill.read {
            return self.cache_event(Event::Imported(job, 0), out);
        }
        if it.moving.follows {
            it.prefill.total = it.prefill.total.max(usable);
        }
        it.prefill.read = usable.min(it.prefill.total);
        let (tokens, is_helper) = (it.prefill.read, it.sharing.assignment.is_some());
        self.cached
            .extend(it.prefill.is_done().then_some(it.prefill.key));
        self.cache_event(Event::Imported(job, tokens), out);
        self.event(engine::Event::Reused { job, tokens }, out);
        if is_helper {
            // Like the real engine, it reports its position even if it now has to wait.
            self.event(engine::Event::Progress { job, tokens }, out);
        }
        self.proceed(job, out);
    }

    fn proceed(&mut self, job: JobId, out: &mut DriverOut) {
        self.jobs
            .entry(job)
            .and_modify(|it| it.moving.is_held = false);
        self.wake(out);
    }

    /// Runs the step that was deferred because all its jobs were held.
    pub(super) fn wake(&mut self, out: &mut DriverOut) {
        if let Some(jobs) = self.held_step.take() {
            self.step(jobs, out);
        }
    }

    pub(super) fn cache_event(&self, event: Event, out: &mut DriverOut) {
        self.event(engine::Event::Cache(event), out);
    }
}
