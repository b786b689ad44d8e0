//! Assigns each job a sequence that holds the longest cached prefix of its prompt.
//!
//! A finished job's sequence stays in place, so the next turn needs no copy. But every batch scans
//! all used cells, so once another job runs, idle sequences move to memory if they fit. The rest
//! stay until their cells or slot are needed, then go to disk.

mod moves;
#[cfg(test)]
mod tests;

use super::job::Running;
use super::llama::{Llama, narrow, wide};
use super::state_cache::{
    Checkpoint, Conversation, Location, PrefixQuery, SHORT, StateCache, common,
};
use super::state_format::Format;
use super::swap::Swap;
use messages::ports::engine::Drawn;
use models::ipc::protocol::{FromChild, ModelSetup, Outline, Setup};

#[derive(Debug)]
pub(super) struct Sequences {
    cache: StateCache,
    pub(super) swap: Swap,
    /// `None` if conversations cannot be transferred to another computer.
    pub(super) format: Option<Format>,
    slots: usize,
    /// The prefill chunk size in exact mode.
    exact: Option<usize>,
    /// Whether a conversation has started or ended since the cache was last trimmed.
    has_changed: bool,
}

impl Sequences {
    pub(super) fn new(
        llama: &Llama,
        setup: &ModelSetup,
        all: &Setup,
        exact: Option<usize>,
        format: Option<Format>,
    ) -> Self {
        // A split model's helpers hold the rest of each state.
        let disk = llama.partner.as_ref().map_or(all.disk_cache, |_| 0);
        let layout = (llama.placed.room.cache_type, llama.placed.layers);
        Self {
            cache: StateCache::new(usize::try_from(setup.state_cache).unwrap_or(usize::MAX)),
            swap: Swap::new(disk, layout, format.as_ref().map(|it| it.digest)),
            format,
            slots: wide(setup.run.slots),
            exact,
            has_changed: false,
        }
    }

    /// Assigns a sequence to each job without one. If another job is prefilling the same prefix,
    /// the job waits to copy it.
    pub(super) fn assign(&mut self, llama: &mut Llama, jobs: &mut [&mut Running]) {
        jobs.iter_mut().for_each(|job| job.lends_at = usize::MAX);
        // Use a state just loaded from disk before another job can evict it.
        let mut order = Vec::from_iter(0..jobs.len());
        order.sort_by_key(|at| jobs[*at].awaits != Some(self.swap.arrived));
        for at in order {
            let awaits = jobs[at].awaits.is_some() && self.swap.is_fetching();
            if jobs[at].slot.is_some() || jobs[at].pending() == 0 || awaits {
                continue;
            }
            let ahead = read_by_another(jobs, at).filter(|_| llama.shares);
            if let Some((same, other)) = ahead.filter(|it| it.0 > self.in_memory(llama, jobs[at])) {
                // With a sliding window, the prefix may be gone if the other job runs past it.
                if llama.window.is_some() {
                    jobs[other].lends_at = jobs[other].lends_at.min(same);
                }
                jobs[at].read_for_it = jobs[other].read;
            } else if jobs.iter().filter(|job| job.slot.is_some()).count() < self.slots {
                self.refresh(llama, jobs);
                let cells = self.spare_cells(llama, jobs);
                self.start(llama, jobs[at], cells);
            }
        }
        for job in jobs.iter_mut() {
            let next = job.checkpoints.iter().find(|at| job.read < **at);
            job.lends_at = job.lends_at.min(next.copied().unwrap_or(usize::MAX));
        }
        if std::mem::take(&mut self.has_changed) {
            if jobs.iter().any(|job| job.slot.is_some()) {
                self.park_idle(llama);
            }
            self.trim();
        }
    }

    /// Updates the cache entries, since jobs have advanced and reused cells from old windows.
    fn refresh(&mut self, llama: &Llama, jobs: &[&mut Running]) {
        for it in &mut self.cache.all {
            let Some(slot) = it.slot() else { continue };
            if let Some(job) = jobs.iter().find(|job| job.slot == Some(slot)) {
                it.outline.tokens = job.tokens[..job.cached()].to_vec();
                // A running job's recurrent state is shared only through its checkpoints.
                it.outline.floor = llama.floor(slot, job.read) + usize::from(!llama.cuts);
            } else {
                let floor = llama.floor(slot, it.outline.tokens.len());
                it.outline.floor = it.outline.floor.max(floor);
            }
        }
    }

    /// The cache lookup for a job.
    fn wanted_by<'a>(
        &self,
        job: &'a Running,
        whole: &'a dyn Fn(usize) -> usize,
    ) -> PrefixQuery<'a> {
        PrefixQuery {
            tenant: job.tenant,
            // Always evaluate the last token, since sampling needs its logits.
            tokens: &job.tokens[..job.tokens.len().saturating_sub(1)],
            unit: self.exact.unwrap_or(1),
            singly: self.exact.map(|_| job.prompt.saturating_sub(1)),
            whole,
        }
    }

    /// The number of a job's tokens that the in-memory cache can supply.
    fn in_memory(&self, llama: &Llama, job: &Running) -> usize {
        let whole = |count| job.pictures.whole(count);
        let wanted = self.wanted_by(job, &whole);
        let found = (self.cache).find(&wanted, |at, usable| self.may_use(llama, at, usable));
        found.map_or(0, |it| it.1)
    }

    /// Assigns a job a sequence, unless it must wait for the disk or for free cells.
    fn start(&mut self, llama: &mut Llama, job: &mut Running, cells: usize) {
        let whole = |count| job.pictures.whole(count);
        let wanted = self.wanted_by(job, &whole);
        let found = self
            .cache
            .find(&wanted, |at, usable| self.may_use(llama, at, usable));
        let saved = self.swap.find(&wanted, found.map_or(0, |it| it.1));
        job.awaits = None;
        job.waits = saved.is_some() && job.tokens.len() > cells;
        if job.waits {
            return;
        }
        if let Some(saved) = saved.filter(|it| it.outline.tokens.len() <= cells) {
            // Evict first, so that both states are never in memory at once.
            self.evict_beyond(
                llama,
                cells - job.tokens.len().max(saved.outline.tokens.len()),
            );
            self.trim();
            job.awaits = Some(self.swap.fetch(saved));
            return;
        }
        self.cache.clock += 1;
        self.has_changed = true;
        let (slot, mut checkpoints) = match found {
            Some((at, usable)) => {
                let source = self.cache.all.remove(at);
                let checkpoints = source.checkpoints.clone();
                (self.resume(llama, job, source, usable), checkpoints)
            }
            None => (self.free_slot(llama, None), Vec::new()),
        };
        let Some(slot) = slot else { return };
        checkpoints.retain(|it| it.tokens <= job.read);
        self.cache.all.push(Conversation {
            outline: Outline {
                tenant: job.tenant,
                ..Outline::default()
            },
            checkpoints,
            location: Location::Running(slot),
            used: self.cache.clock,
        });
        job.slot = Some(slot);
        job.checkpoints = self.plan_checkpoints(llama, job);
        // A preempted job finds its own tokens in the cache, which is not reuse.
        job.reused = Some(narrow(job.read)).filter(|read| *read > 0 && job.served == 0);
    }

    /// Whether a job may reuse a conversation's prefix. Exact sequences share no cells, and a short
    /// prefix does not justify evicting the rest.
    fn may_use(&self, llama: &Llama, at: usize, usable: usize) -> bool {
        let source = &self.cache.all[at];
        let Some(slot) = source.slot().filter(|_| self.exact.is_some()) else {
            return true;
        };
        let is_most = 2 * usable >= source.outline.prompt;
        source.is_idle() && (is_most || self.cache.has_room_for(at, llama.state_bytes(slot)))
    }

    /// Returns a sequence that holds a prefix of `source`. The source goes back into the cache,
    /// unless the job is its next turn.
    fn resume(
        &mut self,
        llama: &mut Llama,
        job: &mut Running,
        mut source: Conversation,
        usable: usize,
    ) -> Option<usize> {
        // A helper's incomplete cache cannot replace the source.
        let is_next_turn = job.assignment.is_none() && source.is_continued_by(usable);
        let checkpoint = source.checkpoint_for(usable).map(|it| it.state.clone());
        let checkpoint = checkpoint.as_deref();
        let from = source.slot();
        let is_in_place = from.is_some() && (is_next_turn || self.exact.is_some());
        let free = if is_in_place {
            None
        } else {
            self.free_slot(llama, from)
        };
        let slot = free.or(from)?;
        match &source.location {
            Location::Memory(state) => {
                // Using the lowest cells keeps each batch's scan short.
                self.park_idle(llama);
                loop {
                    job.set_read(usable, |keep| llama.load(slot, state, checkpoint, keep));
                    if job.read > 0 || self.exact.is_some() || !self.evict_one(llama) {
                        break;
                    }
                }
                // Running jobs hold the cells, so a new prefill would not fit either.
                let is_crowded = self
                    .cache
                    .all
                    .iter()
                    .any(|it| matches!(it.location, Location::Running(_)));
                job.waits = job.read == 0 && is_next_turn && is_crowded && self.exact.is_none();
            }
            Location::Running(from) | Location::Idle(from) if *from != slot => {
                job.set_read(usable, |keep| llama.fork(*from, slot, checkpoint, keep));
            }
            Location::Running(_) | Location::Idle(_) => {
                let room = self.swap.room.max(self.cache.room as u64);
                if !is_next_turn && llama.state_bytes(slot) as u64 <= room {
                    copy_out(llama, &mut source);
                }
                job.set_read(usable, |keep| llama.rewind(slot, checkpoint, keep));
            }
        }
        if source.slot() != Some(slot) && (!is_next_turn || job.waits) {
            self.cache.all.push(source);
        }
        (!job.waits).then_some(slot)
    }

    /// Finds an empty sequence other than `except`, evicting an idle one if necessary.
    pub(super) fn free_slot(&mut self, llama: &mut Llama, except: Option<usize>) -> Option<usize> {
        let is_free = |slot: &usize| Some(*slot) != except && self.cache.in_slot(*slot).is_none();
        (0..self.slots).find(is_free).or_else(|| {
            let slot = *self.cache.idle().first()?;
            self.move_out(llama, slot);
            Some(slot)
        })
    }

    /// Evicts the least valuable idle sequence. Returns whether there was one.
    pub(super) fn evict_one(&mut self, llama: &mut Llama) -> bool {
        let slot = self.cache.idle().first().copied();
        slot.map(|slot| self.move_out(llama, slot)).is_some()
    }

    /// Evicts idle sequences until the jobs' tokens are sure to fit. Needed for batches that cannot
    /// be retried when the cache is full.
    pub(super) fn reserve(&mut self, llama: &mut Llama, jobs: &[&mut Running]) {
        self.evict_beyond(llama, self.spare_cells(llama, jobs));
    }

    fn evict_beyond(&mut self, llama: &mut Llama, cells: usize) {
        while self.idle_cells() > cells && self.evict_one(llama) {}
    }

    /// A lower bound on the cells not needed by running jobs. Exact sequences do not compete for
    /// cells.
    fn spare_cells(&self, llama: &Llama, jobs: &[&mut Running]) -> usize {
        let all = self
            .exact
            .map_or_else(|| wide(llama.placed.room.cells), |_| usize::MAX);
        let holding = jobs.iter().filter(|job| job.slot.is_some());
        all.saturating_sub(holding.map(|it| it.tokens.len()).sum())
    }

    fn idle_cells(&self) -> usize {
        let idle = self.cache.all.iter().filter(|it| it.is_idle());
        idle.map(|it| it.outline.tokens.len()).sum()
    }

    fn park_idle(&mut self, llama: &mut Llama) {
        // Exact sequences have private cells, which other jobs do not scan.
        if self.exact.is_some() {
            return;
        }
        for slot in self.cache.idle().into_iter().rev() {
            let at = self.cache.in_slot(slot);
            if at.is_some_and(|at| self.cache.has_room_for(at, llama.state_bytes(slot))) {
                self.move_out(llama, slot);
            }
        }
    }

    /// Empties a sequence, moving its conversation to memory and possibly on to disk.
    fn move_out(&mut self, llama: &mut Llama, slot: usize) {
        if let Some(at) = self.cache.in_slot(slot) {
            let (bytes, tokens) = (
                llama.state_bytes(slot),
                self.cache.all[at].outline.tokens.len(),
            );
            let may_swap = tokens >= SHORT && bytes as u64 <= self.swap.room;
            let is_kept = may_swap || self.cache.has_room_for(at, bytes);
            if !is_kept || !copy_out(llama, &mut self.cache.all[at]) {
                self.cache.all.remove(at);
            }
        }
        llama.keep(slot, 0);
        self.has_changed = true;
    }

    fn trim(&mut self) {
        for evicted in self.cache.trim() {
            if evicted.outline.tokens.len() >= SHORT {
                self.swap.put(evicted);
            }
        }
    }

    /// The token counts at which to checkpoint a state that cannot be truncated later. The next
    /// prompt diverges at the start of this answer, because templates drop earlier reasoning.
    fn plan_checkpoints(&self, llama: &Llama, job: &Running) -> Vec<usize> {
        let mut margins = match (llama.window.is_some(), llama.cuts, self.exact) {
            (false, true, _) | (true, _, Some(_)) => return Vec::new(),
            // A short prompt's window is cheap to save, and the prompt may be repeated or extended.
            (true, true, None) if job.prompt < SHORT => vec![BEGIN_OF_ANSWER, 1, 0],
            _ => vec![BEGIN_OF_ANSWER],
        };
        if job.read < SHORT && job.prompt >= 2 * QUESTION {
            margins.insert(0, QUESTION);
        }
        let unit = self.exact.unwrap_or(1);
        let places = margins.into_iter().map(|margin| {
            let at = job.prompt.saturating_sub(margin) / unit * unit;
            // Include an image that precedes a short question.
            let cut = job
                .pictures
                .next(job.pictures.whole(at))
                .filter(|it| it.at < at);
            cut.map_or(at, |it| it.at + it.size.tokens)
        });
        places.filter(|at| *at >= WORTH_SHARING).collect()
    }

    /// Takes a checkpoint if the job's prefill has reached one.
    pub(super) fn on_read(&mut self, llama: &mut Llama, job: &Running) {
        if let Some(slot) = job.slot.filter(|_| job.checkpoints.contains(&job.read))
            && let Some(at) = self.cache.in_slot(slot)
            && (llama.partner.is_none() || llama.state_bytes(slot) <= self.cache.room)
            && let Some(state) = llama.checkpoint(slot)
        {
            let (tokens, state) = (job.read, state.into());
            self.cache.all[at].add_checkpoint(Checkpoint { tokens, state });
            self.trim();
        }
    }

    /// Releases a job's sequence, which stays cached for the tenant's next prompt.
    pub(super) fn release(&mut self, llama: &mut Llama, job: &Running) {
        let Some((slot, at)) = job.slot.and_then(|it| Some((it, self.cache.in_slot(it)?))) else {
            return;
        };
        let is_kept = job.cached() >= WORTH_SHARING && !matches!(job.over, Some(Drawn::Failed(_)));
        // A split model's helpers may be further ahead.
        if llama.keep(
            slot,
            job.pictures.position(if is_kept { job.read } else { 0 }),
        ) == 0
        {
            self.cache.all.remove(at);
            return;
        }
        let it = &mut self.cache.all[at];
        it.outline = outline_of(llama, job, slot);
        (it.location, it.used) = (Location::Idle(slot), self.cache.clock);
        self.has_changed = true;
    }

    /// Handles a chunk of a state being loaded from disk.
    pub(super) fn on_part(&mut self, part: &[u8]) {
        if let Some(arrived) = self.swap.on_part(part, self.cache.clock) {
            self.cache.all.push(arrived);
            self.has_changed = true;
        }
    }

    /// Writes as many conversations to disk as fit, most recently used first.
    pub(super) fn export(&mut self, llama: &mut Llama, mut send: impl FnMut(FromChild)) {
        self.cache.all.sort_by_key(|it| it.used);
        while let Some(mut it) = self.cache.all.pop() {
            copy_out(llama, &mut it);
            self.swap.room -= self.swap.put(it).unwrap_or(0);
            self.swap.frames.drain(..).for_each(&mut send);
        }
    }
}

/// Describes the contents of a job's sequence.
fn outline_of(llama: &Llama, job: &Running, slot: usize) -> Outline {
    Outline {
        tenant: job.tenant,
        tokens: job.tokens[..job.cached()].to_vec(),
        prompt: job.prompt.min(job.cached()),
        floor: llama.floor(slot, job.read),
        singly: job.prompt.saturating_sub(1),
        request: Some(job.request),
    }
}

/// Copies a conversation from the context to memory. Returns whether it succeeded.
fn copy_out(llama: &mut Llama, it: &mut Conversation) -> bool {
    let Some((slot, state)) = it.slot().and_then(|slot| Some((slot, llama.save(slot)?))) else {
        return false;
    };
    if !llama.is_whole(slot) {
        // llama.cpp saves only the last window.
        it.outline.floor = it.outline.floor.max(it.outline.tokens.len());
    }
    it.location = Location::Memory(state);
    true
}

/// Finds the older job that is prefilling the longest prefix of this job's prompt. Returns the
/// prefix length and that job's index.
fn read_by_another(jobs: &[&mut Running], at: usize) -> Option<(usize, usize)> {
    let me = &jobs[at];
    let prompt = &me.tokens[..me.prompt.saturating_sub(1)];
    let others = jobs.iter().enumerate().filter(|(_, other)| {
        let older = other.order < me.order && other.tenant == me.tenant;
        older && other.slot.is_some() && other.assignment.is_none() && other.pending() > 1
    });
    let same = others.filter_map(|(at, other)| {
        let same = (me.pictures).whole(common(&other.tokens[..other.prompt], prompt));
        (same >= other.read + WORTH_SHARING).then_some((same, at))
    });
    same.max()
}

/// The most tokens that a template uses to open an answer: a role and reasoning tags.
pub(super) const BEGIN_OF_ANSWER: usize = 16;
/// A typical maximum for a question that follows a document or an agent's instructions. A
/// checkpoint before it lets the next conversation reuse them.
const QUESTION: usize = 512;
/// Shorter prefixes are cheap to prefill in a shared batch, so they are not cached or awaited.
const WORTH_SHARING: usize = 32;
