//! The engine loop: drains pending commands, then runs one batch.

use super::chat::{Chat, ChatQuery};
use super::heartbeat::Heartbeat;
use super::job::{Asked, Running};
use super::llama::narrow;
use super::model::{Model, NO_SPEECH, Outcome, digest, failed, unsupported};
use super::pieces::Snapshots;
use super::prompt::Tokenizer;
use super::speech::{Heard, Listener};
use messages::ports::cache;
use messages::ports::engine::{Command, Drawn, Event, Stepped};
use messages::{Constraint, Job, JobId, MediaKind, Output, Prompt, Refusal};
use models::ipc::protocol::{FromChild, ToChild};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::sync::mpsc::{Receiver, Sender, SyncSender, TryRecvError};
use std::sync::{Arc, Weak};

#[cfg(test)]
pub(super) mod tests;

#[derive(Debug)]
pub(super) enum Input {
    Frame(ToChild),
    /// A job's chat has been rendered.
    Rendered(Arc<Job>, Box<Result<Asked, Refusal>>),
    /// A transcription job has made progress.
    Heard(Arc<Job>, Heard),
    /// Another computer requests a conversation.
    Export(cache::Export),
    /// A job's cache has arrived from another computer.
    Import(JobId, Vec<u8>),
    /// The job should stop waiting for its cache.
    Proceed(JobId),
    /// The job's cache will not arrive.
    Discard(JobId),
    /// The job's prefill is to be shared, in batches of this size.
    Share(JobId, u32),
    Bound(JobId, cache::Bounds),
    /// A helper's results have arrived for the batch that starts at this position.
    Feed(JobId, u32, Vec<u8>),
}

/// A chat queued for rendering. It is skipped if its job has ended.
pub(super) type Unrendered = (Weak<Job>, Arc<Tokenizer>);

pub(super) enum Served {
    Model(Box<Model>),
    /// A speech model, which runs on its own thread.
    Speech(Listener),
}

/// The state of this process's request for the device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Turn {
    Unasked,
    Asked,
    Granted,
}

pub(super) struct Engine {
    served: Served,
    /// The active transcription jobs.
    recordings: BTreeMap<JobId, Arc<Job>>,
    chat: Arc<Chat>,
    /// Renders chats in parallel with inference.
    templates: Sender<Unrendered>,
    /// Jobs whose chats are still being rendered.
    waiting: BTreeMap<JobId, Arc<Job>>,
    jobs: BTreeMap<JobId, Running>,
    /// Unanswered steps, oldest first.
    steps: VecDeque<Vec<JobId>>,
    /// Whether there is nothing to compute until the next command.
    idle: bool,
    /// Whether other models on the device have jobs.
    shares: bool,
    turn: Turn,
    computations: u64,
    begun: u64,
    heartbeat: Arc<Heartbeat>,
    pub(super) snapshots: Snapshots,
}

impl Engine {
    pub(super) fn new(
        served: Served,
        heartbeat: &Arc<Heartbeat>,
        chat: Arc<Chat>,
        templates: Sender<Unrendered>,
    ) -> Self {
        Self {
            served,
            recordings: BTreeMap::new(),
            chat,
            templates,
            waiting: BTreeMap::new(),
            jobs: BTreeMap::new(),
            steps: VecDeque::new(),
            idle: true,
            shares: false,
            turn: Turn::Unasked,
            computations: 0,
            begun: 0,
            heartbeat: Arc::clone(heartbeat),
            snapshots: Snapshots::default(),
        }
    }

    /// Runs until the command channel is closed and no work remains.
    pub(super) fn run(&mut self, inputs: &Receiver<Input>) {
        loop {
            let is_queued = self.shares && self.turn == Turn::Asked;
            // The worker limits how long a shared prefill waits for another computer.
            let is_sharing = self.idle && self.jobs.values().any(|it| it.shared.is_some());
            let next = if is_queued || is_sharing {
                (self.heartbeat.waiting(|| inputs.recv())).map_err(|_| TryRecvError::Disconnected)
            } else if self.idle {
                inputs.recv().map_err(|_| TryRecvError::Disconnected)
            } else {
                inputs.try_recv()
            };
            match next {
                Ok(Input::Frame(frame)) => {
                    self.idle = false;
                    self.on_frame(frame);
                }
                Ok(Input::Rendered(job, asked)) => {
                    self.idle = false;
                    self.on_rendered(&job, *asked);
                }
                Ok(Input::Heard(job, heard)) => self.on_heard(&job, heard),
                Ok(Input::Export(export)) => self.offer(&export),
                Ok(Input::Import(job, bytes)) => self.import(job, bytes),
                Ok(Input::Discard(job)) => self.discard(job),
                Ok(Input::Proceed(job)) => {
                    self.idle = false;
                    self.jobs
                        .entry(job)
                        .and_modify(|it| it.is_held_for_copy = false);
                }
                Ok(Input::Share(job, batch)) => self.share(job, batch),
                Ok(Input::Bound(job, bounds)) => self.bound(job, bounds),
                Ok(Input::Feed(job, start, results)) => self.feed(job, start, results),
                Err(TryRecvError::Disconnected) if self.idle || is_queued => return,
                Err(TryRecvError::Empty | TryRecvError::Disconnected) => self.take_turn(),
            }
            self.answer();
        }
    }

    fn on_frame(&mut self, frame: ToChild) {
        match (frame, &mut self.served) {
            (ToChild::Command(command), _) => self.on_command(command),
            (ToChild::Shares(shares), _) => self.shares = shares,
            (ToChild::Turn, _) => self.turn = Turn::Granted,
            (ToChild::OnDisk(saved), Served::Model(model)) => model.sequences.swap.on_disk(saved),
            (ToChild::State(part), Served::Model(model)) => {
                model.sequences.on_part(&part);
                self.heartbeat.beat();
            }
            (ToChild::Export, _) => self.export(),
            _ => super::sandbox::log("ignored a frame that is not a command"),
        }
    }

    /// Ends all jobs and sends the cached conversations to the parent.
    fn export(&mut self) {
        for id in Vec::from_iter(self.jobs.keys().copied()) {
            self.end(id);
        }
        if let Served::Model(model) = &mut self.served {
            model.export(|frame| self.heartbeat.send(&frame));
        }
        self.heartbeat.send(&FromChild::Exported);
    }

    /// Takes a snapshot for another computer.
    fn offer(&mut self, export: &cache::Export) {
        let jobs = Vec::from_iter(self.jobs.values_mut());
        let snapshot = match &mut self.served {
            Served::Model(model) => self.heartbeat.during(|| model.snapshot(&jobs, export)),
            Served::Speech(_) => None,
        };
        let (offer, parts) = snapshot.unzip();
        (parts.into_iter()).for_each(|parts| self.snapshots.insert(export.token, parts, None));
        self.send(Event::Cache(cache::Event::Offered(export.token, offer)));
    }

    fn import(&mut self, job: JobId, bytes: Vec<u8>) {
        let at = self.jobs.keys().position(|id| *id == job);
        let (Some(at), Served::Model(model)) = (at, &mut self.served) else {
            return;
        };
        let mut jobs = Vec::from_iter(self.jobs.values_mut());
        let tokens = self.heartbeat.during(|| model.import(&mut jobs, at, bytes));
        self.idle = false;
        self.send(Event::Cache(cache::Event::Imported(job, tokens)));
        self.announce_sharing(job);
    }

    fn discard(&mut self, job: JobId) {
        if (self.jobs.get_mut(&job)).is_some_and(|it| std::mem::take(&mut it.expects_copy)) {
            self.announce_sharing(job);
        }
    }

    fn announce_sharing(&self, id: JobId) {
        if let (Some(job), Served::Model(model)) = (self.jobs.get(&id), &self.served)
            && let Some(cached) = model.shareable(job)
        {
            self.send(Event::Cache(cache::Event::Shares(id, cached)));
        }
    }

    fn share(&mut self, id: JobId, batch: u32) {
        let (Some(job), Served::Model(model)) = (self.jobs.get_mut(&id), &mut self.served) else {
            return self.send(Event::Cache(cache::Event::Terms(id, None)));
        };
        let terms = self.heartbeat.during(|| model.share(job, batch));
        self.idle = false;
        self.send(Event::Cache(cache::Event::Terms(id, terms)));
    }

    fn bound(&mut self, id: JobId, bounds: cache::Bounds) {
        if let Some(shared) = self.jobs.get_mut(&id).and_then(|it| it.shared.as_mut()) {
            (shared.bounds, self.idle) = (bounds, false);
        }
    }

    fn feed(&mut self, id: JobId, start: u32, results: Vec<u8>) {
        self.idle = false;
        if let (Some(job), Served::Model(model)) = (self.jobs.get_mut(&id), &self.served)
            && !model.feed(job, start, results)
        {
            self.send(Event::Cache(cache::Event::Terms(id, None)));
        }
    }

    fn on_command(&mut self, command: Command) {
        match command {
            Command::Begin(job) => {
                let id = job.id;
                if let Err(why) = self.begin(job) {
                    self.send(Event::Rejected { job: id, why });
                }
            }
            Command::Step(jobs) => self.steps.push_back(jobs),
            Command::End(job) => {
                self.end(job);
                if matches!(&self.served, Served::Model(model) if model.is_split()) {
                    self.heartbeat.send(&FromChild::Ended);
                }
            }
            // The parent handles these commands, except the last, which `Pieces` handles.
            Command::Attach | Command::Split(..) | Command::Processes(_) | Command::Cache(..) => {}
        }
    }

    fn begin(&mut self, job: Box<Job>) -> Result<(), Refusal> {
        self.end(job.id);
        let model = match &self.served {
            Served::Model(model) => model,
            Served::Speech(listener) => {
                let job: Arc<Job> = Arc::from(job);
                // The speech thread lives as long as this one.
                let _ = listener.send(Arc::downgrade(&job));
                self.recordings.insert(job.id, job);
                return Ok(());
            }
        };
        model.takes(&job)?;
        if job.options.media.kind().is_some_and(MediaKind::is_sound) {
            return Err(unsupported(NO_SPEECH));
        }
        if !matches!(job.prompt, Prompt::Chat(_)) {
            let ask = |question: &ChatQuery<'_>| self.chat.ask(question);
            let asked = model.tokenizer.prompt(&job, &ask)?;
            return self.start(&job, asked);
        }
        let job: Arc<Job> = Arc::from(job);
        let unrendered = (Arc::downgrade(&job), Arc::clone(&model.tokenizer));
        self.waiting.insert(job.id, job);
        // The rendering thread lives as long as this one.
        let _ = self.templates.send(unrendered);
        Ok(())
    }

    fn on_rendered(&mut self, job: &Arc<Job>, asked: Result<Asked, Refusal>) {
        // The job may have ended or restarted.
        if let Entry::Occupied(waiting) = self.waiting.entry(job.id)
            && Arc::ptr_eq(waiting.get(), job)
        {
            waiting.remove();
            if let Err(why) = asked.and_then(|asked| self.start(job, asked)) {
                self.send(Event::Rejected { job: job.id, why });
            }
        }
    }

    fn on_heard(&mut self, job: &Arc<Job>, heard: Heard) {
        // The job may have ended or restarted.
        let known = self.recordings.get(&job.id);
        if !known.is_some_and(|known| Arc::ptr_eq(known, job)) {
            return;
        }
        match heard {
            Heard::Rejected(why) => {
                self.end(job.id);
                self.send(Event::Rejected { job: job.id, why });
            }
            Heard::Began(prompt_tokens) => {
                self.begun += 1;
                let running = Running::new(job, Asked::default(), self.begun);
                self.jobs.insert(job.id, running);
                let file = job.options.media.files.first();
                self.send(Event::Began {
                    job: job.id,
                    prompt: file.map(|file| file.digest()).unwrap_or_default(),
                    prompt_tokens,
                });
            }
            Heard::Drawn(drawn) => {
                if let Some(running) = self.jobs.get_mut(&job.id) {
                    running.drawn.extend(drawn);
                    let is_end = |last: &mut Drawn| !matches!(last, Drawn::Token(_));
                    running.over = running.drawn.pop_back_if(is_end);
                }
            }
        }
    }

    fn start(&mut self, job: &Job, asked: Asked) -> Result<(), Refusal> {
        let Served::Model(model) = &self.served else {
            return Err(Refusal::NoModel);
        };
        let output = job.options.output;
        let digest = digest(&asked.tokens);
        let mut form = job.options.form.clone();
        if let Constraint::Calls { several, .. } = &mut form {
            *several &= !asked.calls_singly;
        }
        self.begun += 1;
        let mut running = Running::new(job, asked, self.begun);
        let prompt_tokens = narrow(running.prompt);
        // Pooling needs no room for an answer, and counting tokens needs no context at all.
        let answer = u32::from(!model.tokenizer.purpose.pools());
        let room = model.tokenizer.context.saturating_sub(answer);
        if prompt_tokens > room && output != Output::Tokens {
            return Err(model.tokenizer.exceeded(prompt_tokens));
        }
        if job.expect.is_some_and(|expected| expected != digest) {
            return Err(Refusal::PromptMismatch);
        }
        // A model that puts calls in separate messages may write a different message instead. That
        // message is then constrained to the required call, in the generic format.
        let must_call = matches!(job.options.form, Constraint::Calls { required: true, .. });
        if running.calls.is_none() || must_call {
            running.form = model.hold(&form)?;
        }
        match output {
            Output::Text | Output::Scores(_) | Output::Words => {
                model.begin_controls(&mut running, job);
                model.resume(&mut running, job)?;
            }
            Output::Embedding | Output::Relevance => {
                running.end = usize::MAX;
                // Placeholders for the pieces already sent.
                running.tokens.resize(running.prompt + job.resume.len(), 0);
            }
            Output::Tokens => running.answer_with_prompt(job.resume.len()),
        }
        running.end_if_full();
        // Prefill starts only once the command queue is empty, so jobs cancelled immediately
        // usually cost nothing. Accept the job now, since the first token may take a long time.
        let wants = running.is_held_for_copy.then(|| model.wanted(&running));
        self.jobs.insert(job.id, running);
        self.send(Event::Began {
            job: job.id,
            prompt: digest,
            prompt_tokens,
        });
        if let Some(wanted) = wants {
            self.send(Event::Cache(cache::Event::Wants(job.id, wanted)));
        }
        self.announce_sharing(job.id);
        Ok(())
    }

    /// Runs one batch, or first requests the device. Two processes are slower in parallel than in
    /// turn, because their threads wait for each other.
    fn take_turn(&mut self) {
        let has_work = matches!(self.served, Served::Model(_))
            && self.jobs.values().any(|job| job.pending() > 0);
        if self.shares && has_work && self.turn == Turn::Unasked {
            self.turn = Turn::Asked;
            return self.heartbeat.send(&FromChild::WantsTurn);
        }
        self.compute();
        if self.turn == Turn::Granted {
            self.turn = Turn::Unasked;
            self.heartbeat.send(&FromChild::TurnOver);
        }
    }

    /// Runs one batch, if there is any work.
    fn compute(&mut self) {
        self.idle = true;
        let Served::Model(model) = &mut self.served else {
            return;
        };
        let answers = self.shares || self.jobs.values().any(Running::needs_short_steps);
        let mut jobs: Vec<&mut Running> = self.jobs.values_mut().collect();
        self.computations += 1;
        let turn = self.computations;
        self.idle = !(self.heartbeat).during(|| model.compute(&mut jobs, turn, answers));
        for frame in model.sequences.swap.frames.drain(..) {
            self.heartbeat.send(&frame);
            self.heartbeat.beat();
        }
        for (&job, running) in &mut self.jobs {
            running.end_if_followed();
            let keeps = model.sequences.format.is_some() && running.take_keeps();
            let preview =
                (running.served == turn).then(|| self.heartbeat.waiting(|| model.preview(running)));
            let shared = running.outcome.take().map(|outcome| match outcome {
                Outcome::Computed(batch, results) => {
                    if let Some(it) = running.assignment.filter(|_| batch.bytes > 0) {
                        let token = it.token_of(batch.start);
                        self.snapshots
                            .insert(token, vec![results.into()], Some(job));
                    }
                    cache::Event::Computed(job, batch)
                }
                Outcome::Failed => cache::Event::Terms(job, None),
            });
            let events = [
                shared.map(Event::Cache),
                running
                    .reused
                    .take()
                    .map(|tokens| Event::Reused { job, tokens }),
                running
                    .take_progress()
                    .map(|tokens| Event::Progress { job, tokens }),
                preview.flatten().map(|text| Event::Preview { job, text }),
                keeps.then_some(Event::Cache(cache::Event::Keeps(job))),
            ];
            for event in events.into_iter().flatten() {
                self.heartbeat.send(&FromChild::Event(event));
            }
        }
        if !self.idle {
            self.heartbeat.beat();
        }
    }

    /// Answers a step once one of its jobs has a result, or once a new job has its first result,
    /// which the worker can only request in the next step.
    fn answer(&mut self) {
        while let Some(ids) = self.steps.front() {
            let has_new = |id: &JobId| self.jobs.get(id).is_none_or(Running::has_new);
            let waits_for_a_step = |job: &Running| !job.asked && job.has_new();
            let is_due = ids.is_empty()
                || ids.iter().any(has_new)
                || self.jobs.values().any(waits_for_a_step);
            if !is_due {
                return;
            }
            // The next step will include each job, unless its consumer is stalled.
            for job in self.jobs.values_mut() {
                job.asked = true;
            }
            let ids = self.steps.pop_front().unwrap_or_default();
            let unknown = || Drawn::Failed(failed("the request was not started on this engine"));
            let stepped = ids.into_iter().map(|id| Stepped {
                job: id,
                drawn: self.jobs.get_mut(&id).map_or_else(unknown, Running::take),
            });
            let stepped = stepped.collect();
            self.idle = false;
            self.send(Event::Stepped(stepped));
        }
    }

    /// Removes a job. Its tokens stay cached for the same tenant.
    fn end(&mut self, id: JobId) {
        self.waiting.remove(&id);
        self.recordings.remove(&id);
        self.snapshots.end(id);
        let (Some(job), Served::Model(model)) = (self.jobs.remove(&id), &mut self.served) else {
            return;
        };
        model.release(&job);
        if let Some((all, right)) = model.guessed() {
            self.heartbeat.send(&FromChild::Guessed { all, right });
        }
        // Preempted jobs may fit now.
        for other in self.jobs.values_mut() {
            other.waits = false;
        }
    }

    fn send(&self, event: Event) {
        self.heartbeat.send(&FromChild::Event(event));
    }
}

/// Renders chats until the channel is closed.
pub(super) fn render_all(
    chat: &Chat,
    chats: &Receiver<Unrendered>,
    inputs: &SyncSender<Input>,
    heartbeat: &Heartbeat,
) {
    let ask = |question: &ChatQuery<'_>| heartbeat.waiting(|| chat.ask(question));
    for (job, tokenizer) in chats {
        if let Some(job) = job.upgrade() {
            // Large images take seconds.
            let asked = heartbeat.during(|| tokenizer.prompt(&job, &ask));
            if inputs.send(Input::Rendered(job, Box::new(asked))).is_err() {
                return;
            }
        }
    }
}
