//! The engine's loop: first all waiting commands, then one computation of one model.

use super::chat::{Chat, Question};
use super::heartbeat::Heartbeat;
use super::job::{Asked, Running};
use super::llama::{Weights, narrow};
use super::model::{Model, NO_SPEECH, digest, failed, unsupported};
use super::native;
use super::prompt::Tokenizer;
use super::speech::{Heard, Listener};
use crate::protocol::{FromChild, Placed, Setup, ToChild};
use messages::ports::engine::{Command, Drawn, Event, Stepped};
use messages::{Form, Job, JobId, MediaKind, ModelId, Output, Prompt, Refusal};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::mpsc::{Receiver, Sender, SyncSender, TryRecvError};
use std::sync::{Arc, Weak};

#[cfg(test)]
pub(super) mod tests;

/// An input of the loop.
#[derive(Debug)]
pub(super) enum Input {
    /// A frame from the parent.
    Frame(ToChild),
    /// A model was read, or cannot be.
    Read {
        /// The index of the model.
        model: u16,
        weights: Result<Weights, String>,
        /// Dropped once the model has its context, or cannot get one.
        made: Sender<()>,
    },
    /// The chat of a job was rendered.
    Rendered(Arc<Job>, Result<Asked, Refusal>),
    /// The model for speech with this index is loaded, or cannot be.
    Listens(u16, Result<Listener, String>),
    /// A job with a recording has made progress.
    Heard(Arc<Job>, Heard),
}

/// A chat that is to be rendered if its job still exists then.
pub(super) type Unrendered = (Weak<Job>, Arc<Tokenizer>);

/// All that the process serves.
pub(super) struct Engine {
    setup: Arc<Setup>,
    /// The build, on which results depend besides the models.
    build: String,
    /// The loaded models, in the order in which they were read.
    models: Vec<Model>,
    /// The loaded models for speech.
    listeners: BTreeMap<ModelId, Listener>,
    /// The jobs that they hear.
    recordings: BTreeMap<JobId, Arc<Job>>,
    chat: Arc<Chat>,
    /// Renders chats in parallel to the computations.
    templates: Sender<Unrendered>,
    /// Has models read, by their indexes in the setup.
    reads: Sender<u16>,
    /// The models that are being read.
    reading: BTreeSet<u16>,
    /// The jobs of models that are read for them, with the indexes of those in the setup.
    held: BTreeMap<JobId, (Box<Job>, u16)>,
    /// The jobs whose chats are not rendered yet, with the indexes of their models.
    waiting: BTreeMap<JobId, (Arc<Job>, usize)>,
    jobs: BTreeMap<JobId, Running>,
    /// Steps that are not answered, the oldest first.
    steps: VecDeque<Vec<JobId>>,
    /// Whether there is nothing to compute until the next command.
    idle: bool,
    /// The number of computations so far, which also selects the next model.
    turn: u64,
    begun: u64,
    heartbeat: Arc<Heartbeat>,
}

impl Engine {
    /// An engine that has its models read, except for those that wait for a request.
    pub(super) fn new(
        setup: Arc<Setup>,
        heartbeat: &Arc<Heartbeat>,
        chat: Chat,
        (templates, reads): (Sender<Unrendered>, Sender<u16>),
    ) -> Self {
        let at_once = (0..).zip(&setup.models).filter(|(_, model)| !model.waits);
        let reading: BTreeSet<u16> = at_once.map(|(index, _)| index).collect();
        for index in &reading {
            // The thread that reads them lives as long as this one.
            let _ = reads.send(*index);
        }
        Self {
            reads,
            reading,
            held: BTreeMap::new(),
            build: native::build(&setup.gpus),
            setup,
            models: Vec::new(),
            listeners: BTreeMap::new(),
            recordings: BTreeMap::new(),
            chat: Arc::new(chat),
            templates,
            waiting: BTreeMap::new(),
            jobs: BTreeMap::new(),
            steps: VecDeque::new(),
            idle: true,
            turn: 0,
            begun: 0,
            heartbeat: Arc::clone(heartbeat),
        }
    }

    /// Serves a model that was read. A model that cannot be served is reported, and does not affect
    /// the others.
    pub(super) fn add(&mut self, index: u16, weights: Result<Weights, String>) {
        let setup = &self.setup.models[usize::from(index)];
        let make = |weights| Model::new(weights, setup, &self.setup, &self.chat);
        let made = self.heartbeat.during(|| weights.and_then(make));
        let placed = made.map(|model| {
            let placed = model.placed();
            self.models.push(model);
            placed
        });
        self.on_loaded(index, placed);
    }

    fn add_listener(&mut self, index: u16, listener: Result<Listener, String>) {
        let setup = &self.setup.models[usize::from(index)];
        let placed = listener.map(|listener| {
            self.listeners.insert(setup.id, listener);
            Placed {
                context: setup.room.context,
                // It is on one GPU as a whole, or on none.
                layers: u32::from(!self.setup.gpus.is_empty()),
                layers_all: 1,
                memory: None,
                sees: false,
            }
        });
        self.on_loaded(index, placed);
    }

    /// Reports a model, and begins the jobs that have waited for it.
    fn on_loaded(&mut self, index: u16, mut placed: Result<Placed, String>) {
        if let Some(placed) = placed.as_mut().ok().filter(|it| it.layers > 0) {
            placed.memory = native::memory_of(&self.setup.gpus);
        }
        self.reading.remove(&index);
        let why = placed.as_ref().err().map(failed);
        self.heartbeat.loaded(index, placed, &self.build);
        let its = self.held.extract_if(.., |_, (_, model)| *model == index);
        let its: Vec<Box<Job>> = its.map(|(_, (job, _))| job).collect();
        for job in its {
            let id = job.id;
            let begun = match &why {
                Some(why) => Err(why.clone()),
                None => self.begin(job),
            };
            if let Err(why) = begun {
                self.send(Event::Rejected { job: id, why });
            }
        }
    }

    /// Serves until the command channel is closed and all begun jobs are computed.
    pub(super) fn run(&mut self, inputs: &Receiver<Input>) {
        loop {
            let next = if self.idle {
                inputs.recv().map_err(|_| TryRecvError::Disconnected)
            } else {
                inputs.try_recv()
            };
            match next {
                Ok(Input::Frame(ToChild::Command(command))) => {
                    self.idle = false;
                    self.on_command(command);
                }
                Ok(Input::Frame(_)) => {
                    super::sandbox::log("a frame that is no command is ignored");
                }
                Ok(Input::Read {
                    model,
                    weights,
                    made,
                }) => {
                    self.add(model, weights);
                    self.idle = false;
                    drop(made);
                }
                Ok(Input::Rendered(job, asked)) => {
                    self.idle = false;
                    self.on_rendered(&job, asked);
                }
                Ok(Input::Listens(model, listener)) => self.add_listener(model, listener),
                Ok(Input::Heard(job, heard)) => self.on_heard(&job, heard),
                Err(TryRecvError::Disconnected) if self.idle => return,
                Err(TryRecvError::Empty | TryRecvError::Disconnected) => self.compute(),
            }
            self.answer();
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
            Command::End(job) => self.end(job),
            // The parent takes these commands.
            Command::Attach | Command::Split(..) => {}
        }
    }

    fn begin(&mut self, job: Box<Job>) -> Result<(), Refusal> {
        self.end(job.id);
        if let Some(listener) = self.listeners.get(&job.model) {
            let job: Arc<Job> = Arc::from(job);
            // Its thread lives as long as this one.
            let _ = listener.send(Arc::downgrade(&job));
            self.recordings.insert(job.id, job);
            return Ok(());
        }
        let mut models = self.models.iter().enumerate();
        let found = models.find(|(_, model)| model.id == job.model);
        let Some((index, model)) = found else {
            return self.hold(job);
        };
        model.takes(&job)?;
        if job.options.media.kind() == Some(MediaKind::Sound) {
            return Err(unsupported(NO_SPEECH));
        }
        if !matches!(job.prompt, Prompt::Chat(_)) {
            let ask = |question: &Question<'_>| self.chat.ask(question);
            let asked = model.tokenizer.prompt(&job, &ask)?;
            return self.start(&job, index, asked);
        }
        let job: Arc<Job> = Arc::from(job);
        let unrendered = (Arc::downgrade(&job), Arc::clone(&model.tokenizer));
        self.waiting.insert(job.id, (job, index));
        // The thread that renders chats lives as long as this one.
        let _ = self.templates.send(unrendered);
        Ok(())
    }

    /// Keeps a job until its model is read.
    fn hold(&mut self, job: Box<Job>) -> Result<(), Refusal> {
        let mut models = (0..).zip(&self.setup.models);
        let found = models.find(|(_, model)| model.id == job.model);
        let (index, _) = found.ok_or(Refusal::NoModel)?;
        if self.reading.insert(index) {
            let _ = self.reads.send(index);
        }
        self.held.insert(job.id, (job, index));
        Ok(())
    }

    fn on_rendered(&mut self, job: &Arc<Job>, asked: Result<Asked, Refusal>) {
        // The job may have ended, or have begun again.
        if let Entry::Occupied(waiting) = self.waiting.entry(job.id)
            && Arc::ptr_eq(&waiting.get().0, job)
        {
            let (_, model) = waiting.remove();
            if let Err(why) = asked.and_then(|asked| self.start(job, model, asked)) {
                self.send(Event::Rejected { job: job.id, why });
            }
        }
    }

    fn on_heard(&mut self, job: &Arc<Job>, heard: Heard) {
        // The job may have ended, or have begun again.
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
                let running = Running::new(job, Asked::default(), None, self.begun);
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

    fn start(&mut self, job: &Job, index: usize, asked: Asked) -> Result<(), Refusal> {
        let model = &self.models[index];
        let output = job.options.output;
        let digest = digest(&asked.tokens);
        let mut form = job.options.form.clone();
        if let Form::Calls { several, .. } = &mut form {
            *several &= !asked.calls_singly;
        }
        self.begun += 1;
        let mut running = Running::new(job, asked, Some(index), self.begun);
        let prompt_tokens = narrow(running.prompt);
        // A vector takes no room after the prompt, and counting tokens takes no room at all.
        let answer = u32::from(!model.tokenizer.purpose.pools());
        let room = model.tokenizer.context.saturating_sub(answer);
        if prompt_tokens > room && output != Output::Tokens {
            return Err(model.tokenizer.exceeded(prompt_tokens));
        }
        if job.expect.is_some_and(|expected| expected != digest) {
            return Err(Refusal::PromptMismatch);
        }
        // A model that writes calls into messages of their own may write another message instead.
        // Then that message is constrained to the required call, in the general format.
        let must_call = matches!(job.options.form, Form::Calls { required: true, .. });
        if running.calls.is_none() || must_call {
            running.form = model.hold(&form)?;
        }
        match output {
            Output::Text | Output::Scores(_) | Output::Words => model.resume(&mut running, job)?,
            Output::Embedding | Output::Relevance => {
                running.end = usize::MAX;
                // These are the pieces that were sent already.
                running.tokens.resize(running.prompt + job.resume.len(), 0);
            }
            Output::Tokens => running.answer_with_prompt(job.resume.len()),
        }
        running.end_if_full();
        // The prompt is read when no command waits, so most jobs that are cancelled at once cost
        // nothing. The job is accepted before that, because a client may wait long for the first
        // token.
        self.jobs.insert(job.id, running);
        self.send(Event::Began {
            job: job.id,
            prompt: digest,
            prompt_tokens,
        });
        Ok(())
    }

    /// Runs one computation of the next model that needs one.
    fn compute(&mut self) {
        let count = u64::try_from(self.models.len()).unwrap_or(1);
        let answers = self.jobs.values().any(Running::is_answering);
        for _ in 0..count {
            self.turn += 1;
            let at = usize::try_from(self.turn % count).unwrap_or(0);
            let model = &mut self.models[at];
            let mine = self.jobs.values_mut().filter(|job| job.model == Some(at));
            let mut mine: Vec<&mut Running> = mine.collect();
            let turn = self.turn;
            let heartbeat = Arc::clone(&self.heartbeat);
            let computed = heartbeat.during(|| model.compute(&mut mine, turn, answers));
            for (id, job) in &mut self.jobs {
                if let Some(tokens) = job.reused.take() {
                    let reused = Event::Reused { job: *id, tokens };
                    self.heartbeat.send(&FromChild::Event(reused));
                }
            }
            if computed {
                return self.heartbeat.beat();
            }
        }
        self.idle = true;
    }

    /// Answers a step as soon as there is a result: for one of its jobs, or the first one of a job
    /// that the worker can only name in the next step.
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
            // The next step names each job, or its consumer takes nothing.
            for job in self.jobs.values_mut() {
                job.asked = true;
            }
            let ids = self.steps.pop_front().unwrap_or_default();
            let unknown = || Drawn::Failed(failed("the job was not begun at this engine"));
            let stepped = ids.into_iter().map(|id| Stepped {
                job: id,
                drawn: self.jobs.get_mut(&id).map_or_else(unknown, Running::take),
            });
            let stepped = stepped.collect();
            self.idle = false;
            self.send(Event::Stepped(stepped));
        }
    }

    /// Forgets a job. The tokens that it has read stay cached for the same tenant.
    fn end(&mut self, id: JobId) {
        self.waiting.remove(&id);
        self.held.remove(&id);
        self.recordings.remove(&id);
        let Some(job) = self.jobs.remove(&id) else {
            return;
        };
        if let Some(model) = job.model {
            self.models[model].release(&job);
        }
        // Now there is room for the jobs that lost their cells.
        for other in self.jobs.values_mut().filter(|it| it.model == job.model) {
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
    let ask = |question: &Question<'_>| heartbeat.waiting(|| chat.ask(question));
    for (job, tokenizer) in chats {
        if let Some(job) = job.upgrade() {
            // Large pictures take seconds.
            let asked = heartbeat.during(|| tokenizer.prompt(&job, &ask));
            if inputs.send(Input::Rendered(job, asked)).is_err() {
                return;
            }
        }
    }
}
